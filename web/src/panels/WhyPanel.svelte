<script lang="ts">
  // The steps of an explanation. A click on one shows its moment on the stage.
  import type { Board } from '../board/board';
  import { formatClock } from '../state/format';

  const { board }: { board: Board } = $props();

  let heading: HTMLElement;

  $effect(() => {
    // The button that asked may be gone by now.
    if (board.why.shown) heading.focus({ preventScroll: true });
  });
</script>

<h2 tabindex="-1" bind:this={heading}>Step by step</h2>
<p class="muted">Click a step to see the cluster at that moment.</p>
<ol>
  {#each board.why.shown?.steps ?? [] as [at, text], index (index)}
    <li class:reached={at <= board.playback.clock.view}>
      <button onclick={() => board.playback.seek(at)}>
        <span class="muted number">{formatClock(at)}</span>
        {text}
      </button>
    </li>
  {/each}
</ol>

<style>
  h2 {
    outline: none;
  }
  ol {
    margin: 14px 0 0 5px;
  }
  li {
    position: relative;
    padding-left: 8px;
    border-left: 2px solid;
    color: var(--strong-line);
  }
  li::before {
    content: '';
    position: absolute;
    left: -6px;
    top: 11px;
    width: 10px;
    height: 10px;
    border-radius: 50%;
    background: currentcolor;
  }
  .reached {
    color: var(--accent);
  }
  button {
    display: grid;
    width: 100%;
    padding: 6px 8px;
    border: 0;
    border-radius: 8px;
    background: none;
    color: var(--ink);
    font-size: 15px;
    text-align: left;
    overflow-wrap: anywhere;
    cursor: pointer;
  }
  button:hover {
    background: var(--sunken);
  }
  span {
    font-size: 13px;
  }
</style>
