<script lang="ts">
  // A whole diagnosis in a few lines, as `kv status` prints it.
  import type { Diagnosis } from 'kv-wasm';
  import Findings from './Findings.svelte';

  const { diagnosis }: { diagnosis: Diagnosis } = $props();
  const { headline, findings, members } = $derived(diagnosis);
  const isHeadlineAFinding = $derived(findings.some(({ summary }) => headline.startsWith(summary)));
  const safeToStop = $derived(
    members.filter((member) => member.safe_to_stop && member.presence !== 'silent').map(({ name }) => name),
  );
</script>

<p><b>{headline}</b></p>
<Findings {findings} omitsFirstSummary={isHeadlineAFinding} />
<p>
  {#if safeToStop.length === 0}
    No running member is safe to stop.
  {:else if safeToStop.length === members.length}
    Any one member is safe to stop.
  {:else}
    Safe to stop, one at a time: {safeToStop.join(', ')}.
  {/if}
</p>
