<script lang="ts">
  // A request, hop by hop. The numbers are those on the stage.
  import { duration } from './format';
  import type { Hop, Keyspace, Trace } from './keys';

  const { trace, told, failed, keyspace }: { trace: Trace; told: string; failed: boolean; keyspace: Keyspace } =
    $props();

  const describe = ({ kind, to }: Hop) =>
    ({
      forward: `forwarded it to ${to}`,
      read: `asked ${to} for its copy`,
      write: `sent ${to} a copy to store`,
      sync: 'synced it to its disk',
      confirm: `asked ${to} to confirm the leader`,
    })[kind];

  const end = $derived(Math.max(trace.total_us, ...trace.hops.map((hop) => hop.start_us + (hop.duration_us ?? 0))));
  const unasked = $derived(
    trace.replicas.filter((name) => name !== trace.node && trace.hops.every(({ to }) => to !== name)),
  );
</script>

<h2 class="divided" class:bad={failed}>{trace.node} answered “{told}” in {duration(trace.total_us)}</h2>
<ol aria-label="Hops">
  {#each trace.hops as hop, index (index)}
    <li class={hop.duration_us === null || hop.refusal ? 'failed' : 'new'}>
      <i>{index + 1}</i>
      <span><b>{hop.from}</b> {describe(hop)}{hop.refusal ? `, but ${hop.refusal}` : ''}</span>
      <span>{hop.duration_us === null ? 'no answer' : duration(hop.duration_us)}</span>
      <div>
        <div style:margin-left="{(100 * hop.start_us) / end}%" style:width="{(100 * (hop.duration_us ?? end)) / end}%">
        </div>
      </div>
    </li>
  {/each}
</ol>
<p class="hint">
  {#if trace.replicas.length > 0}The key belongs on {trace.replicas.join(', ')}.{/if}
  {#if keyspace === 'causal'}One replica answers, and the others get a write afterwards.
  {:else if unasked.length > 0}<b class:bad={failed || told === 'saved' || told === 'deleted'}>
      Not asked: {unasked.join(', ')}.
    </b>{/if}
</p>

<style>
  li {
    display: grid;
    grid-template-columns: 20px 1fr auto;
    gap: 1px 8px;
    margin-bottom: 6px;
    font-size: 13px;
  }
  i {
    border-radius: 10px;
    background: var(--tone);
    color: var(--ground);
    font-style: normal;
    font-weight: 600;
    text-align: center;
    align-self: start;
  }
  div {
    grid-column: 2 / -1;
    height: 5px;
    overflow: hidden;
    border-radius: 3px;
    background: var(--line);
  }
  div div {
    min-width: 3px;
    background: var(--tone);
  }
</style>
