<script lang="ts">
  // What is wrong, what follows, and what to do. "Why?" lists the observations behind it.
  import type { Finding } from 'kv-wasm';

  /** With `isHeaded`, a headline above has said what the first finding is. */
  const { findings, isHeaded = false }: { findings: Finding[]; isHeaded?: boolean } = $props();
</script>

<ul aria-label="Findings">
  {#each findings as { summary, consequence, advice, evidence }, index (index)}
    <li>
      <details>
        <summary>
          {#if index > 0 || !isHeaded}<b>{summary}</b>{/if}
          {consequence}
          {advice}
          <span class="link">Why?</span>
        </summary>
        {#each evidence as line, index (index)}<p>{line}</p>{/each}
      </details>
    </li>
  {/each}
</ul>

<style>
  li {
    margin-top: 6px;
    color: var(--soft);
  }
  summary {
    display: block;
    cursor: pointer;
  }
  b {
    color: var(--old);
    font-weight: 620;
  }
  p {
    padding: 2px 10px;
    border-left: 2px solid var(--line);
  }
</style>
