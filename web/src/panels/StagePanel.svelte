<script lang="ts">
  // The stage, with the story above it, and the legend or the controls of the selection below it.
  import type { Board } from '../board/board';
  import { currentStory } from '../board/story';
  import { NodeFlag } from '../sim/frame';
  import { linkText } from '../stage/links';
  import { flightOf } from '../state/flights';
  import { count, formatShare, label, nodeName } from '../state/format';
  import { leaderOf } from '../state/raft';
  import Legend from './Legend.svelte';
  import LinkNotice from './LinkNotice.svelte';
  import LinkTuner from './LinkTuner.svelte';
  import MessagePicker from './MessagePicker.svelte';
  import StageView from './StageView.svelte';

  const { board }: { board: Board } = $props();

  const frame = $derived(board.playback.frame);
  const clock = $derived(board.playback.clock);
  const leader = $derived(frame && leaderOf(frame));
  const killTitle = $derived(
    leader === null ? 'There is no leader right now' : `Crash ${nodeName(leader)}, which leads the metadata group (k)`,
  );
  const story = $derived(frame && currentStory(board, frame));
  const twin = $derived(board.twin.change);
  const convergence = $derived(board.verdicts.result?.convergence ?? 1);
  /** The keys whose owners store different values; null until they were compared. */
  const differentKeys = $derived(board.verdicts.result?.differentKeys ?? null);
  /** Only running nodes are compared. */
  const agreement = $derived(
    frame?.nodes.flags.some((flags) => (flags & NodeFlag.up) === 0)
      ? 'all copies on running nodes agree'
      : 'all copies agree',
  );
  const message = $derived(frame && flightOf(frame, board.selection.message, clock.view));
  const link = $derived.by(() => {
    if (board.selection.link === null || frame === null) return null;
    const { from, to } = board.selection.link;
    const [forward, backward] = [frame.isCut(from, to), frame.isCut(to, from)];
    const own = frame.hasOwnSettings(from, to) || frame.hasOwnSettings(to, from);
    const text = linkText(from, to, forward, backward, own);
    return { from, to, forward, backward, own, text, a: nodeName(from), b: nodeName(to) };
  });
  const hashTitle = $derived(
    'A hash of all inputs and outputs of all nodes: identical runs have the same one. '
      + `Core build ${board.playback.build}, seed ${board.playback.config?.seed ?? ''}`,
  );
  let storyBox: HTMLElement;
  $effect(() => {
    // On a phone, the button that asked "Why?" may be far below the answer.
    if (board.why.shown) storyBox.scrollIntoView({ block: 'nearest' });
  });
  let isTunerOpen = $state(false);
  let opener: HTMLElement | undefined = $state();
  let group: HTMLElement | undefined = $state();
  $effect(() => {
    if (!board.selection.focusLink || !group || link === null) return;
    board.selection.focusLink = false;
    group.querySelector('button')?.focus({ preventScroll: true });
    group.scrollIntoView({ block: 'nearest' });
  });
</script>

<section class="card" aria-label="Cluster">
  {#if board.sharing.status}<LinkNotice {board} status={board.sharing.status} />{/if}
  <div class="story" bind:this={storyBox}>
    <p aria-live="polite">{board.why.shown?.sentence ?? story?.text ?? 'Starting the cluster…'}</p>
    <div class="suggestions">
      {#if board.why.shown}
        <button class="button primary" onclick={() => void board.why.close()}>Back to the run</button>
      {:else}
        {#if story?.suggestion}
          {@const { label, commands } = story.suggestion}
          <button class="button primary" onclick={() => void board.act(...commands)}>{label}</button>
        {/if}
        {#if story?.why}
          {@const { why } = story}
          <button class="button" onclick={() => void board.why.show(why)}>Why?</button>
        {:else}
          <button
            class="button"
            disabled={leader === null || board.playback.halt !== null}
            title={killTitle}
            onclick={() => void board.killLeader()}>
            Kill the leader
          </button>{/if}{/if}
    </div>
  </div>
  <div class="scene">
    <figure>
      {#if twin}<figcaption><b>This run</b> · {label(twin.name)} {board.settings.value(twin.name)}</figcaption>{/if}
      <StageView {board} />
    </figure>
    {#if twin}
      <figure>
        <figcaption><b>Its twin</b> · {label(twin.name)} {twin.value}</figcaption>
        <StageView {board} isTwin />
      </figure>
    {/if}
    {#if differentKeys}
      {@const [first = null] = differentKeys}
      <p class="counts copies muted number">
        {#if board.selection.key !== null}<span class="key">
            Values of <b>{board.selection.key.name}</b>{board.selection.key.keyspace === 'eventual'
              ? ''
              : ` in ${board.selection.key.keyspace}`}
          </span>{/if}
        {#if (board.selection.key?.keyspace ?? 'eventual') === 'eventual'}<label>
            <meter value={convergence}></meter>
            {formatShare(convergence)} current, all keys
          </label>
          <button
            disabled={first === null}
            title={first === null ? 'All owners of a key store the same value' : `Show where ${first} is stored`}
            onclick={() => board.selection.selectKey(first)}>
            {first === null ? agreement : `copies of ${count(differentKeys.length, 'key')} differ`}
          </button>{/if}
      </p>
    {/if}
    {#if frame}
      <p class="counts muted number">
        <button
          title="Select one to drop or delay it (m)"
          disabled={board.playback.halt !== null}
          onclick={() => void board.selectNextMessage()}>
          {count(frame.messages.count, 'message')} in flight
        </button>
        <span class="hash mono" title={hashTitle}>hash {frame.hash.slice(0, 8)}</span>
      </p>
    {/if}
  </div>
  <div class="foot">
    <div class="row">
      {#if message}
        <MessagePicker {board} selected={message} />
      {:else if link}
        {@const { a, b, forward, backward } = link}
        <div class="link-controls" bind:this={group} role="group" aria-label="Link {a} to {b}">
          <span><strong>{a} – {b}</strong> <span class="link-state">{link.text}</span></span>
          <span class="buttons">
            <button
              class="button small"
              aria-pressed={forward && backward}
              onclick={() => void board.faults.setLink(link, true, true)}>
              Cut both
            </button>
            <button
              class="button small"
              aria-pressed={forward && !backward}
              aria-label="{a} ⇥ {b}: cut only from {a} to {b}"
              onclick={() => void board.faults.setLink(link, true, false)}>
              {a} ⇥ {b}
            </button>
            <button
              class="button small"
              aria-pressed={backward && !forward}
              aria-label="{b} ⇥ {a}: cut only from {b} to {a}"
              onclick={() => void board.faults.setLink(link, false, true)}>
              {b} ⇥ {a}
            </button>
            <button
              class="button small"
              aria-pressed={!forward && !backward}
              onclick={() => void board.faults.setLink(link, false, false)}>
              Cut none
            </button>
            <button
              class="button small"
              class:own={link.own}
              bind:this={opener}
              aria-expanded={isTunerOpen}
              onclick={() => (isTunerOpen = !isTunerOpen)}>
              Slow or lossy…
            </button>
            <button class="button small close" aria-label="Close" onclick={() => (board.selection.link = null)}>
              ×
            </button>
          </span>
          {#if isTunerOpen}<LinkTuner
              {board}
              {link}
              close={() => {
                isTunerOpen = false;
                opener?.focus();
              }} />{/if}
        </div>
      {:else}
        <Legend {board} />
      {/if}
    </div>
  </div>
</section>

<style>
  .card {
    flex: 1;
    display: flex;
    flex-direction: column;
  }
  .story {
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: 18px;
    padding: 0 8px;
    min-height: 78px;
  }
  .story p {
    font-size: clamp(14px, 1.2vw, 17px);
    line-height: 1.45;
    letter-spacing: -0.005em;
    max-width: 72ch;
    text-wrap: pretty;
  }
  .suggestions {
    flex: none;
    display: flex;
    gap: 6px;
  }
  .story .button {
    min-height: 36px;
    padding: 0 17px;
    font-size: 14px;
    border-radius: 10px;
  }
  .scene {
    position: relative;
    flex: 1;
    min-height: 260px;
    display: flex;
  }
  figure {
    flex: 1;
    min-width: 0;
    margin: 0;
    display: flex;
    flex-direction: column;
  }
  figure + figure {
    border-left: 1px solid var(--line);
  }
  figcaption {
    text-align: center;
  }
  .key {
    display: block;
    max-width: 24ch;
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
    font-size: 14px;
    color: var(--ink);
  }
  label {
    display: block;
  }
  meter {
    width: 48px;
    height: 12px;
    vertical-align: -1px;
  }
  meter::-webkit-meter-bar {
    border: 0;
    background: var(--old);
  }
  meter::-webkit-meter-optimum-value {
    background: var(--new);
  }
  meter::-moz-meter-bar {
    background: var(--new);
  }
  .counts {
    position: absolute;
    right: 8px;
    bottom: 4px;
    z-index: 4;
    pointer-events: none;
    text-align: right;
    font-size: 12px;
  }
  .copies {
    left: 8px;
    text-align: left;
    right: auto;
  }
  .copies button:enabled {
    color: var(--ink);
    font-weight: 600;
  }
  .hash {
    display: block;
  }
  .counts button {
    border: 0;
    padding: 3px 6px;
    margin: -3px -6px;
    border-radius: 6px;
    background: none;
    color: inherit;
    cursor: pointer;
    pointer-events: auto;
    text-decoration: underline dotted;
    text-underline-offset: 3px;
  }
  .counts button:hover {
    color: var(--accent);
  }
  .counts button:disabled {
    color: inherit;
    text-decoration: none;
    cursor: default;
  }
  .foot {
    position: relative;
    container-type: inline-size;
    display: grid;
    grid-template-columns: minmax(0, 1fr);
    padding: 0 8px;
    font-size: 12.5px;
  }
  /* The height is fixed: if the stage changed its size under the pointer, clicks would miss. */
  .row {
    height: 48px;
    display: flex;
    align-items: center;
  }
  .link-controls {
    flex: 1;
    display: flex;
    align-items: center;
    justify-content: space-between;
    gap: 6px 12px;
    min-width: 0;
  }
  .link-controls > span:first-child {
    overflow: hidden;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  .buttons {
    flex: none;
    display: flex;
    flex-wrap: wrap;
    gap: 4px;
  }
  .own {
    border-color: var(--accent);
    color: var(--accent);
  }
  .close {
    width: 26px;
    padding: 0;
    border-color: transparent;
    background: none;
  }
  @container (min-width: 500px) and (max-width: 640px) {
    .link-state {
      display: none;
    }
  }
  /* There is no room for everything in one line. */
  @container (max-width: 500px) {
    .row {
      height: 82px;
      align-items: flex-start;
    }
    .link-controls {
      flex-direction: column;
      align-items: flex-start;
    }
    .buttons {
      flex: initial;
    }
  }
  @media (max-width: 1180px) {
    .suggestions {
      display: grid;
    }
    .story {
      min-height: 84px;
    }
  }
  @media (max-width: 760px) {
    .card {
      order: 0;
      flex: none;
    }
    .story {
      flex-direction: column;
      align-items: stretch;
      gap: 10px;
      padding: 0 4px;
      min-height: 134px;
    }
    .story p {
      font-size: 15px;
    }
    .suggestions {
      grid-auto-flow: column;
      grid-auto-columns: 1fr;
    }
    .story .suggestions .button {
      padding: 0 8px;
    }
    .scene {
      flex: none;
      flex-direction: column;
    }
    figure + figure {
      border: 0;
    }
    .foot {
      padding: 9px 4px;
    }
    .row {
      height: 82px;
      align-items: flex-start;
    }
    .link-controls {
      flex-direction: column;
      align-items: flex-start;
      scroll-margin-bottom: 116px;
    }
    .buttons {
      flex: initial;
    }
  }
</style>
