<script lang="ts">
  // What is wrong, and what to do. The effects of each cause, and the observations behind it, are folded below it.
  import type { Finding } from 'kv-wasm';
  import { count } from '../state/format';

  interface Props {
    findings: Finding[];
    /** Whether a headline above has said what the first finding is. */
    omitsFirstSummary?: boolean;
    /** Shows only what concerns one of these members. */
    about?: number[];
  }
  const { findings, omitsFirstSummary = false, about }: Props = $props();

  /** The findings that have no cause themselves, each with its effects. `cause` is an index in `findings`. */
  const rootCauses = $derived(
    findings
      .map((finding, index) => ({ ...finding, effects: findings.filter(({ cause }) => cause === index) }))
      .filter((finding) => finding.cause == null && [finding, ...finding.effects].some(isRelevant)),
  );

  function isRelevant({ members }: Finding): boolean {
    return about === undefined || about.some((member) => members.includes(member));
  }
</script>

<ul aria-label="Findings">
  {#each rootCauses as { summary, consequence, advice, evidence, effects }, index (index)}
    <li>
      <details>
        <summary>
          {#if index > 0 || !omitsFirstSummary}<b>{summary}</b>{/if}
          {consequence}
          {advice}
          <span class="link">{effects.length > 0 ? `${count(effects.length, 'effect')}, and why` : 'Why?'}</span>
        </summary>
        {#each effects as effect, index (index)}
          <p class="effect">
            <b>{effect.summary}</b>
            {effect.consequence} <span class="hint">{effect.evidence.join(' ')}</span>
          </p>
        {/each}
        {#each evidence as line, index (index)}<p>{line}</p>{/each}
      </details>
    </li>
  {:else}
    {#if about}<li class="hint">No finding concerns it.</li>{/if}
  {/each}
</ul>

<style>
  li {
    margin-top: 6px;
    color: var(--soft);
  }
  summary {
    display: block;
    padding-block: 0;
    font-weight: 400;
    cursor: pointer;
  }
  .link {
    white-space: nowrap;
  }
  b {
    color: var(--old);
    font-weight: 600;
  }
  p {
    padding: 2px 10px;
    border-left: 2px solid var(--line);
  }
  .effect {
    border-color: var(--old);
  }
</style>
