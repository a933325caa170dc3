<script lang="ts">
  // A change of settings that waits for Apply: what it would cause, and the command that does the same.
  import { controls } from 'virtual:controls';
  import Verdict from '../health/Verdict.svelte';
  import AttemptError from './AttemptError.svelte';
  import Command from './Command.svelte';
  import { layer } from '../input/layers';
  import { describe, typedValue, type Proposal, type Settings } from './settings.svelte';

  const { settings, proposal }: { settings: Settings; proposal: Proposal } = $props();
  const { attempt } = $derived(settings);

  const changes = $derived(Object.entries(proposal.values));
  const helps = $derived(controls.sliders.filter(({ name }) => name in proposal.values).map(({ help }) => help));

  /** The words of each command. The number of shards is not a setting, and has a command of its own. */
  const commands = $derived.by(() => {
    const { shards, ...others } = proposal.values;
    const pairs = Object.entries(others).flatMap(([name, value]) => [name, String(typedValue(name, value))]);

    const all = pairs.length > 0 ? [['settings', ...pairs]] : [];
    if (shards !== undefined) all.push(['members', 'reshard', String(shards)]);
    return all;
  });

  /** A change that was sent cannot be taken back, and its error must not get lost. */
  function cancel() {
    if (!settings.isApplying) settings.cancel();
  }
</script>

<section class="panel" aria-label="Consequences" {@attach layer(cancel)}>
  <header><h2>{changes.map(([name, value]) => describe(name, value)).join(', ')}</h2></header>
  {#each proposal.losses as loss (loss)}<p class="problem">{loss}</p>{/each}
  <div class="row">
    <button class="main" disabled={attempt.isBusy} onclick={() => settings.applyProposal()}>Apply</button>
    <button class="plain-button" disabled={settings.isApplying} onclick={cancel}>Cancel</button>
    {#if !attempt.isBusy && !attempt.error}<span class="hint">Nothing has changed yet.</span>{/if}
  </div>
  <AttemptError {attempt} />
  {#each helps as help, index (index)}<p class="hint">{help}</p>{/each}
  {#if proposal.forecast}
    <h2>If you apply this</h2>
    <Verdict diagnosis={proposal.forecast.diagnosis} />
  {/if}
  {#each commands as words, index (index)}<Command {words} />{/each}
</section>

<style>
  section {
    top: 6px;
    left: 6px;
    z-index: 3;
    width: min(27em, 100% - 12px);
    max-height: calc(100% - 12px);
  }
</style>
