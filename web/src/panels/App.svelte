<script lang="ts">
  // The Lab: the header, the stage with its story and controls, and the drawer beside it.
  import type { Board } from '../board/board';
  import { formatSpeed } from '../state/format';
  import Drawer from './Drawer.svelte';
  import Halted from './Halted.svelte';
  import Header from './Header.svelte';
  import Help from './Help.svelte';
  import StagePanel from './StagePanel.svelte';
  import Transport from './Transport.svelte';
  import VerdictStrip from './VerdictStrip.svelte';

  const { board }: { board: Board } = $props();

  /** Whether the focused element got the focus by keyboard. */
  let isFocusByKey = true;
  let latestInput: 'key' | 'pointer' = 'key';

  function onPointerDown() {
    latestInput = 'pointer';
    // A click on the focused element causes no focus event.
    isFocusByKey = false;
  }

  function onFocusIn() {
    isFocusByKey = latestInput === 'key';
  }

  /** Space activates a control that was reached by keyboard. After a click, it plays or pauses instead of repeating
      the click. */
  function onSpace(event: KeyboardEvent) {
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    latestInput = 'key';
    const target = event.target as HTMLElement;
    if (event.key !== ' ') return;
    if (target.closest('input:not([type=range], [type=checkbox]), select, textarea, dialog')) return;
    const pressable = target.closest<HTMLElement>('button, [role="button"], a, summary, [type=checkbox]');
    if (pressable !== null && isFocusByKey) return;
    board.playback.toggle();
    // Some browsers activate a button only when the key is released.
    pressable?.blur();
    event.preventDefault();
    event.stopPropagation();
  }

  function onShortcut(event: KeyboardEvent) {
    const { playback } = board;
    const target = event.target as HTMLElement;
    if (event.ctrlKey || event.metaKey || event.altKey) return;
    if (target.closest('input:not([type=range]), select, textarea, dialog')) return;
    // A slider needs the arrow keys for itself.
    const isOnSlider = target.closest('input') !== null;
    if (event.key === '.') playback.step();
    else if (event.key === ',') void playback.stepBack();
    else if (event.key === 'ArrowLeft' && !isOnSlider) playback.skip(event.shiftKey ? -1_000_000 : -100_000);
    else if (event.key === 'ArrowRight' && !isOnSlider) playback.skip(event.shiftKey ? 1_000_000 : 100_000);
    else if (event.key === '[') playback.switchTo(playback.tracks.shown - 1);
    else if (event.key === ']') playback.switchTo(playback.tracks.shown + 1);
    else if (event.key === '+' || event.key === '=') playback.changeSpeed(1);
    else if (event.key === '-') playback.changeSpeed(-1);
    else if (event.key === 'Escape' && board.why.shown) void board.why.close();
    else if (event.key === 'm') void board.selectNextMessage();
    else if (event.key === 'k') void board.killLeader();
    else if (event.key === '?') board.panels.help = true;
    else if (event.key === 's') void board.sharing.share();
    else if (/^[1-9]$/.test(event.key)) goToNode(Number(event.key) - 1);
    else return;
    event.preventDefault();
  }

  function goToNode(node: number) {
    const { frame } = board.playback;
    if (frame === null || node >= frame.nodes.count) return;
    board.inspect(node);
    board.focusNode(node);
  }
</script>

<svelte:window
  onkeydowncapture={onSpace}
  onkeydown={onShortcut}
  onpointerdowncapture={onPointerDown}
  onfocusincapture={onFocusIn}
  onhashchange={() => void board.enter()} />

<div class="page">
  <div class="skip">
    <button class="button" onclick={() => board.focusNode(0)}>Skip to the nodes</button>
    <button class="button" onclick={() => document.getElementById(`tab-${board.panels.tab}`)?.focus()}>
      Skip to the panels
    </button>
  </div>
  <Header {board} />
  <main>
    <h1 class="hidden-text">kv Lab: a simulated key-value cluster</h1>
    <div class="middle">
      {#if board.playback.halt}<Halted {board} halt={board.playback.halt} />{/if}
      <VerdictStrip {board} />
      <StagePanel {board} />
      <Transport {board} />
    </div>
    <Drawer {board} />
  </main>
  <p class="hidden-text" aria-live="polite">
    {board.playback.clock.playing ? `Playing at ${formatSpeed(board.playback.clock.speed)}` : 'Paused'}
  </p>
</div>
{#if board.panels.help}<Help close={() => (board.panels.help = false)} />{/if}

<style>
  .page {
    display: grid;
    grid-template: auto minmax(0, 1fr) / minmax(0, 1fr);
    height: 100%;
  }
  main {
    display: grid;
    grid-template: minmax(0, 1fr) / minmax(0, 1fr) clamp(304px, 33vw, 372px);
    gap: 12px;
    padding: 0 12px 12px;
  }
  .middle {
    display: flex;
    flex-direction: column;
    min-width: 0;
  }
  .skip {
    position: absolute;
  }
  .skip button {
    position: absolute;
    left: 12px;
    top: -60px;
    z-index: 30;
  }
  .skip button:focus {
    top: 11px;
  }
  @media (max-width: 760px) {
    .page {
      height: auto;
      min-height: 100%;
      grid-template-rows: auto auto;
    }
    main {
      display: flex;
      flex-direction: column;
      gap: 10px;
      padding: 0 10px 12px;
    }
    .middle {
      display: contents;
    }
  }
</style>
