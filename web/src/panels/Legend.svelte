<script lang="ts">
  // The legend: the families of messages, each of which can be hidden, with the shapes that were in flight lately.
  import type { Board } from '../board/board';
  import { FAMILIES, legendOf, type Shape } from '../stage/families';

  const { board }: { board: Board } = $props();

  /** How long a shape stays after its last message, in simulated microseconds, so that the legend does not flicker. */
  const LINGER_US = 8_000_000;
  const PATHS: Record<Shape, string> = {
    dot: 'M-3 0a3 3 0 1 0 6 0a3 3 0 1 0 -6 0',
    circle: 'M-5 0a5 5 0 1 0 10 0a5 5 0 1 0 -10 0',
    square: 'M-5 -5h10v10h-10Z',
    triangle: 'M0 -5.5 6 4.5H-6Z',
    diamond: 'M0 -6 6 0 0 6 -6 0Z',
  };

  const seenAt = new Map<string, number>();
  const kinds = $derived.by(() => {
    const { frame } = board.playback;
    if (frame === null) return [];
    for (const kind of frame.messages.kind) seenAt.set(frame.kinds[kind]!, frame.now);
    return [...seenAt].flatMap(([kind, at]) => (Math.abs(frame.now - at) < LINGER_US ? kind : []));
  });
</script>

<ul aria-label="Messages shown">
  {#each FAMILIES as { family, label, meaning } (family)}
    {@const shown = !board.selection.hidden.has(family)}
    {@const shapes = legendOf(family, kinds)}
    {#if shapes.length > 0}
      <li>
        <button
          aria-pressed={shown}
          title="{meaning}. Click to {shown ? 'hide' : 'show'} them."
          onclick={() => board.selection.showFamily(family, !shown)}>
          <b>{label}</b>
          {#each shapes as [shape, word] (shape)}
            <svg viewBox="-7 -7 14 14" width="12" height="12" aria-hidden="true">
              <path d={PATHS[shape]} fill="var(--{family})" />
            </svg>
            {word}
          {/each}
        </button>
      </li>
    {/if}
  {/each}
  <li class="muted">Replies are hollow.</li>
</ul>

<style>
  ul {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    align-content: start;
    gap: 0 16px;
    max-height: 100%;
    overflow-y: auto;
  }
  button {
    display: flex;
    align-items: center;
    gap: 3px;
    min-height: 24px;
    padding: 0;
    border: 0;
    background: none;
    color: var(--soft);
    cursor: pointer;
    outline-offset: -2px;
  }
  b {
    font-weight: 600;
  }
  svg {
    margin-left: 4px;
  }
  button:hover {
    color: var(--accent);
  }
  button[aria-pressed='false'] {
    text-decoration: line-through;
    color: var(--muted);
  }
</style>
