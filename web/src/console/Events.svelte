<script lang="ts">
  // What the members have recorded up to a time, the newest first: events, and requests that failed or were slow.
  import { duration, timeOf } from './format';
  import type { Activity, Moment } from './recording';

  const { moments, until }: { moments: Moment[]; until: number } = $props();
  const [LINES_MAX, SLOW_US] = [200, 100_000];
  let onlyWarnings = $state(false);

  function linesOf({ name, events, requests }: Activity) {
    const notable = requests.filter(({ error, duration_us }) => error || duration_us >= SLOW_US);
    const described = notable.map(({ keyspace, operation, duration_us, error, count }) => ({
      text: `a ${operation} in ${keyspace} ${error ? `ended with ${error} after` : 'took'} ${duration(duration_us)}`,
      warns: error !== null,
      count: error ? count : 1,
    }));
    return [...events, ...described].filter(({ warns }) => warns || !onlyWarnings).map((line) => ({ ...line, name }));
  }

  const all = $derived(
    moments.flatMap(({ at_ms, members }) => members.flatMap(linesOf).map((line) => ({ ...line, at_ms }))),
  );
  const lines = $derived(
    all
      .filter(({ at_ms }) => at_ms <= until)
      .slice(-LINES_MAX)
      .reverse(),
  );
</script>

<label class="row"><input type="checkbox" bind:checked={onlyWarnings} /> Only warnings and errors</label>
<ol>
  {#each lines as { at_ms, name, text, warns, count }, index (index)}
    <li class:bad={warns}>
      {#if at_ms !== lines[index - 1]?.at_ms}<p class="hint divided">Before {timeOf(at_ms)}</p>{/if}
      <b>{name}</b>
      {text}{count > 1 ? ` (${count} times)` : ''}
    </li>
  {:else}
    <li class="hint">Nothing has been recorded. Events appear after about ten seconds.</li>
  {/each}
</ol>

<style>
  li {
    margin-bottom: 4px;
    font-size: 13px;
  }
  p {
    margin-top: 8px;
    padding-top: 6px;
  }
</style>
