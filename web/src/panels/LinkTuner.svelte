<script lang="ts">
  // Sets the latency and loss of one link, in both directions or only in one.
  import type { Board } from '../board/board';
  import type { Direction } from '../board/faults';
  import type { Ends } from '../sim/protocol';
  import { latencyRange, shareOf } from '../state/commands';
  import { nodeName } from '../state/format';
  import { latencyMs } from '../state/latency';
  import Slider from './Slider.svelte';

  const { board, link, close }: { board: Board; link: Ends; close: () => void } = $props();

  let selected = $state<Direction>('both');

  const a = $derived(nodeName(link.from));
  const b = $derived(nodeName(link.to));
  const directions = $derived<readonly { direction: Direction; label: string; title: string }[]>([
    { direction: 'both', label: 'Both directions', title: 'Messages in both directions' },
    { direction: 'forward', label: `${a} → ${b}`, title: `Only messages from ${a} to ${b}` },
    { direction: 'backward', label: `${b} → ${a}`, title: `Only messages from ${b} to ${a}` },
  ]);
  /** The selected direction's own settings. For both directions, the first that has any. */
  const own = $derived.by(() => {
    const settings = board.monitor.linkSettings(link);
    return (selected === 'both' ? (settings?.forward ?? settings?.backward) : settings?.[selected]) ?? null;
  });
  const shown = $derived(own ?? board.monitor.details?.network ?? null);

  const changeLink = (change: string) => board.faults.changeLink(link, selected, change);
</script>

<svelte:window onkeydown={(event) => event.key === 'Escape' && !board.panels.help && close()} />

<div class="tuner" role="group" aria-label="Latency and loss of {a} – {b}">
  <div class="directions" role="group" aria-label="Direction">
    {#each directions as { direction, label, title } (direction)}
      <button class="button small" {title} aria-pressed={selected === direction} onclick={() => (selected = direction)}>
        {label}
      </button>
    {/each}
    <button
      class="button small reset"
      disabled={own === null}
      title="Use the latency and loss of the network again"
      onclick={() => void board.faults.resetLink(link, selected)}>
      Reset
    </button>
  </div>
  <Slider
    name="link-latency"
    label="Link latency"
    value={shown ? latencyMs(shown) : 0}
    unit="ms"
    range={{ min: 1, max: 5000 }}
    help="How long a message takes on this link, plus or minus 50 %. Quorums do not wait for it if others are faster."
    commit={(ms) => changeLink(`latency=${latencyRange(ms)}`)} />
  <Slider
    name="link-loss"
    label="Link loss"
    value={shown ? shown.loss_per_mille / 10 : 0}
    unit="%"
    range={{ min: 0, max: 100 }}
    help="How many messages are lost on this link. At 100 %, it behaves like a cut link, but is not shown as one."
    commit={(percent) => changeLink(`lose=${shareOf(percent)}`)} />
</div>

<style>
  .tuner {
    position: absolute;
    right: 12px;
    bottom: calc(100% + 8px);
    z-index: 6;
    width: min(500px, calc(100% - 24px));
    display: grid;
    grid-template-columns: 1fr 1fr;
    align-items: start;
    gap: 10px 22px;
    padding: 12px 14px;
    background: var(--card);
    border: 1px solid var(--strong-line);
    border-radius: 12px;
    box-shadow:
      var(--shadow),
      0 18px 50px rgb(0 0 0 / 14%);
  }
  .directions {
    grid-column: 1 / -1;
    display: flex;
    flex-wrap: wrap;
    gap: 4px;
  }
  .reset {
    margin-left: auto;
  }
  @container (max-width: 460px) {
    .tuner {
      grid-template-columns: 1fr;
    }
  }
  @media (max-width: 760px) {
    .directions .button {
      min-height: 34px;
    }
  }
</style>
