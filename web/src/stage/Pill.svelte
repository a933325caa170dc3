<script lang="ts">
  // A word in a rounded box: a message under way, or a note or a fault on a server.
  import type { Word } from 'kv-wasm';
  import type { Point } from './layout';

  const {
    at,
    word,
    kind,
    opacity = 1,
  }: { at: Point; word: Word; kind: 'message' | 'note' | 'badge'; opacity?: number } = $props();
  const width = $derived(word.text.length * 0.53 + 1.4);
</script>

<g class="{kind} {word.tone}" transform="translate({at.x} {at.y})" {opacity} aria-hidden="true">
  <rect x="{-width / 2}em" y="-0.82em" width="{width}em" height="1.64em" rx="0.82em" />
  <text>{word.text}</text>
</g>

<style>
  g {
    font-size: var(--stage-small);
    pointer-events: none;
  }
  rect {
    fill: var(--tone);
    stroke: var(--ground);
    stroke-width: 2;
  }
  text {
    fill: var(--ground);
  }
  .note rect {
    fill: var(--card);
    stroke: var(--ink);
  }
  .badge rect {
    fill: var(--old-soft);
    stroke: var(--old);
  }
  .badge text {
    fill: var(--old);
  }
  .note text {
    fill: var(--ink);
  }
</style>
