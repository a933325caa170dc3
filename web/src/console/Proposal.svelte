<script lang="ts">
  // A change of settings that waits for Apply: what it would cause, and the command that does the same.
  import { controls } from 'virtual:controls';
  import Verdict from '../health/Verdict.svelte';
  import AttemptError from './AttemptError.svelte';
  import Command from './Command.svelte';
  import { describe, typedValue, type Proposal, type Settings } from './settings.svelte';

  const { settings, proposal }: { settings: Settings; proposal: Proposal } = $props();
  const { attempt } = $derived(settings);

  const changes = $derived(Object.entries(proposal.values));
  const help = $derived.by(() => {
    const [firstName] = changes[0]!;
    return controls.sliders.find(({ name }) => name === firstName)?.help;
  });
  const commandWords = $derived(
    'shards' in proposal.values
      ? ['members', 'reshard', String(proposal.values['shards'])]
      : ['settings', ...changes.flatMap(([name, value]) => [name, String(typedValue(name, value))])],
  );
</script>

<section class="panel" aria-label="Consequences">
  <header><h2>{changes.map(([name, value]) => describe(name, value)).join(', ')}</h2></header>
  <div class="row">
    <button class="main" disabled={attempt.isBusy} onclick={() => settings.applyProposal()}>Apply</button>
    <button class="plain-button" onclick={() => settings.cancel()}>Cancel</button>
    <span class="hint">Nothing has changed yet.</span>
  </div>
  <AttemptError {attempt} />
  <p class="hint">{help}</p>
  {#if proposal.forecast}
    <h2>If you apply this</h2>
    <Verdict diagnosis={proposal.forecast.diagnosis} />
  {/if}
  <Command words={commandWords} />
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
