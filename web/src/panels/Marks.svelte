<script lang="ts">
  // The marks above the timeline: actions, elections, a violation, and the first difference from the twin. Each is a
  // button that asks "Why?". Together they are one stop for the Tab key, and the arrow keys move between them.
  import type { Board } from '../board/board';
  import { formatClock, nodeName } from '../state/format';
  import { violationTitle } from '../state/properties';

  const { board, length }: { board: Board; length: number } = $props();

  /** The most actions with a button: those nearest to the moment shown. */
  const ACTIONS_MAX = 100;

  interface Pin {
    at: number;
    kind: string;
    text: string;
    press: () => unknown;
  }

  const pins = $derived([...actions(), ...elections(), ...findings()].sort((a, b) => a.at - b.at));

  function actions(): Pin[] {
    const { view } = board.playback.clock;
    const nearest = board.monitor.marksShown().sort((a, b) => Math.abs(a.at_us - view) - Math.abs(b.at_us - view));
    return nearest.slice(0, ACTIONS_MAX).map((mark) => ({
      at: mark.at_us,
      kind: mark.kind,
      text: `Why? ${mark.text}`,
      press: () => board.why.askAbout(mark),
    }));
  }

  function elections(): Pin[] {
    return board.monitor.leaders().map(({ from, node, term }, index, all) => ({
      at: from,
      kind: 'election',
      text: `Why? ${nodeName(node)} wins term ${term}`,
      press: () => board.why.ask({ previousLeader: all[index - 1]?.node }, from),
    }));
  }

  function findings(): Pin[] {
    const found: Pin[] = [];
    const broken = board.verdicts.result?.verdicts.find(({ result }) => result === 'wrong');
    if (broken) {
      const press = () => (broken.why ? board.why.show(broken.why) : board.verdicts.toggle(broken));
      found.push({ at: broken.at_us, kind: 'violation', text: `Why? ${violationTitle(broken.guarantee)}`, press });
    }
    const [first] = board.twin.differences;
    if (first)
      found.push({
        at: first.at_us,
        kind: 'difference',
        text: 'First difference',
        press: () => board.showDifference(first),
      });
    return found;
  }

  function onKey(event: KeyboardEvent & { currentTarget: HTMLElement }) {
    if (event.key !== 'ArrowLeft' && event.key !== 'ArrowRight') return;
    const { previousElementSibling, nextElementSibling } = event.currentTarget;
    ((event.key === 'ArrowLeft' ? previousElementSibling : nextElementSibling) as HTMLElement | null)?.focus();
    event.stopPropagation();
  }
</script>

<div role="toolbar" aria-label="Marks">
  {#each pins as { at, kind, text, press }, index (index)}
    <button
      data-kind={kind}
      style:left="{((100 * at) / length).toFixed(1)}%"
      tabindex={index === pins.length - 1 ? 0 : -1}
      title="{text} at {formatClock(at)}"
      onkeydown={onKey}
      onclick={press}>
      <span aria-hidden="true">{kind === 'difference' ? '≠' : '?'}</span>
    </button>
  {/each}
</div>

<style>
  div {
    position: relative;
    height: 18px;
    margin-inline: 8px;
  }
  button {
    position: absolute;
    width: 18px;
    height: 18px;
    margin-left: -9px;
    padding: 0;
    border: 1px solid var(--strong-line);
    border-radius: 50%;
    background: var(--card);
    color: var(--soft);
    font-size: 11px;
    font-weight: 700;
    line-height: 1;
    cursor: pointer;
  }
  [data-kind='fault'] {
    border-color: var(--ink);
    color: var(--ink);
  }
  [data-kind='violation'],
  [data-kind='difference'] {
    z-index: 1;
    border: 0;
    background: var(--old);
    color: var(--background);
  }
  [data-kind='difference'] {
    background: var(--new);
  }
  button:hover,
  button:focus-visible {
    z-index: 2;
    scale: 1.25;
  }
</style>
