<script lang="ts">
  // The live settings. A slider only proposes a value: the console shows what would follow, and then asks.
  import { untrack } from 'svelte';
  import Verdict from '../health/Verdict.svelte';
  import { call } from './api';
  import { Attempt } from './attempt.svelte';
  import Command from './Command.svelte';
  import AttemptError from './AttemptError.svelte';
  import type { Report } from './recording';

  interface Setting
    extends
      Record<'default' | 'min' | 'max', number | boolean>,
      Record<'name' | 'unit' | 'meaning' | 'trade_off', string> {}

  const { latest }: { latest: Report } = $props();
  const attempt = new Attempt();

  let settings = $state.raw<Setting[]>([]);
  let proposal = $state.raw<{ name: string; value: number; forecast?: Report; isApplied?: boolean } | null>(null);

  const current = $derived(latest.topology.settings);
  const agreeing = $derived(
    latest.reports.filter((it) => it.settings_digest === latest.reports[0]?.settings_digest).map(({ name }) => name),
  );
  const others = $derived(latest.topology.members.map(({ name }) => name).filter((name) => !agreeing.includes(name)));

  $effect(() =>
    untrack(() => void attempt.run(async () => ({ settings } = await call<{ settings: Setting[] }>('v1/settings')))),
  );
  // Once the cluster has had the value, the slider follows the cluster again.
  $effect(() => {
    if (proposal?.isApplied && current[proposal.name] === proposal.value) proposal = null;
  });

  /** A number with its unit, such as "1 node" or "3 nodes". */
  function amount(value: number, unit: string): string {
    const isSingular = value === 1 && !['ms', 'bytes/s'].includes(unit);
    return `${value.toLocaleString('en')} ${isSingular ? unit.replace(/s$/, '') : unit}`;
  }

  /** Round numbers in the range of a setting, and its current value. */
  function stopsOf({ name, min, max, unit, default: usual }: Setting): number[] {
    const top = /^(read|write)_quorum$/.test(name) ? current['replicas']! : +max;
    const stop = (index: number) =>
      top <= 16
        ? index
        : /bytes|buckets/.test(name + unit)
          ? 2 ** index
          : [1, 2, 5][index % 3]! * 10 ** Math.floor(index / 3);
    const all = new Set([+min, top, +usual, current[name]!, ...Array.from({ length: 45 }, (_, index) => stop(index))]);
    return [...all].filter((value) => +min <= value && value <= top).sort((a, b) => a - b);
  }

  function propose(name: string, value: number) {
    const next = (proposal = value === current[name] ? null : { name, value });
    void attempt.run(async () => {
      const forecast = next && (await call<Report>(`v1/cluster?suppose=${name}:${value}`));
      if (forecast && proposal === next) proposal = { name, value, forecast };
    });
  }

  async function apply(name: string, value: number | boolean) {
    await call('v1/settings', 'PATCH', { [name]: value });
    if (proposal?.name === name) proposal = { name, value: +value, isApplied: true };
  }
</script>

<p class={others.length > 0 ? 'problem' : 'hint'}>
  {others.length > 0
    ? `These are the settings of ${latest.seen_by}. Not confirmed by: ${others.join(', ')}.`
    : 'All members have these settings.'}
  A slider changes nothing until you apply it.
</p>
{#if !proposal}<AttemptError {attempt} />{/if}
{#each settings as setting (setting.name)}
  {@const { name, unit, meaning, trade_off } = setting}
  {@const stops = stopsOf(setting)}
  {@const number = proposal?.name === name ? proposal.value : current[name]!}
  {@const value = typeof setting.default === 'boolean' ? number > 0 : number}
  {@const text = value === true ? 'on' : value === false ? 'off' : amount(value, unit)}
  <div title={meaning}>
    <p class="row"><span class="grow">{name}</span> <b>{text}</b></p>
    <input
      type="range"
      aria-label={name}
      aria-valuetext={text}
      max={stops.length - 1}
      value={stops.indexOf(number)}
      oninput={({ currentTarget }) => propose(name, stops[currentTarget.valueAsNumber]!)} />
  </div>
  {#if proposal?.name === name && !proposal.isApplied}
    <section class="stack" aria-label="Consequences">
      <p class="hint">{meaning} {trade_off}</p>
      {#if proposal.forecast}<h2>If you apply this</h2>
        <Verdict diagnosis={proposal.forecast.diagnosis} />{/if}
      <AttemptError {attempt} />
      <Command words={['settings', name, String(value)]} />
      <div class="row">
        <button
          class="main"
          disabled={!proposal.forecast || attempt.isBusy}
          onclick={() => attempt.run(() => apply(name, value))}>
          Apply
        </button>
        <button class="plain-button" onclick={() => propose(name, current[name]!)}>Cancel</button>
      </div>
    </section>
  {/if}
{/each}

<style>
  section {
    gap: 6px;
    padding: 12px;
    border: 1px solid var(--wire);
    border-radius: 10px;
  }
  input {
    display: block;
  }
</style>
