<script lang="ts">
  // What has happened up to a time, the newest first: changes of state, events, and requests that failed or were slow.
  import { intervalsOf } from './event-list';
  import { timeOf } from './format';
  import type { Moment } from './recording';

  const { moments, until }: { moments: Moment[]; until: number } = $props();
  /** A line about more members than this gives only their number. */
  const NAMES_MAX = 4;

  let onlyWarnings = $state(false);
  let withRequests = $state(false);
  const past = $derived(moments.filter(({ at_ms }) => at_ms <= until));
</script>

<div>
  <label class="row"><input type="checkbox" bind:checked={onlyWarnings} /> Only warnings and errors</label>
  <label class="row"><input type="checkbox" bind:checked={withRequests} /> Also slow and failed requests</label>
</div>
<ol>
  {#each intervalsOf(past, { onlyWarnings, withRequests }) as { at_ms, change, events, requests }, index (index)}
    <li class="divided">
      <p class="hint">Before {timeOf(at_ms)}</p>
      {#if change}<p class:bad={change.warns}><strong>{change.text}</strong></p>{/if}
      {#each [...events, ...requests] as { names, text, warns, count }, index (index)}
        <p class:bad={warns}>
          <b>{names.length > NAMES_MAX ? `${names.length} members` : names.join(', ')}</b> ·
          {text}{count > 1 ? ` (${count} times)` : ''}
        </p>
      {/each}
    </li>
  {:else}
    <li class="hint">Nothing has been recorded. Events appear after about ten seconds.</li>
  {/each}
</ol>

<style>
  label {
    min-height: 26px;
  }
  li {
    padding-block: 6px 4px;
    font-size: 13px;
  }
  p {
    margin-bottom: 4px;
  }
  strong {
    font-size: 14px;
  }
</style>
