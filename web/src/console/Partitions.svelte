<script lang="ts">
  // The partitions of `eventual` in a row. Each bar has one segment for each owner.
  import type { Moment } from './recording';

  const { moment }: { moment: Moment } = $props();
  const { owners } = $derived(moment.topology);
  const lacking = $derived(moment.diagnosis.under_replicated_partitions);
  const absent = $derived(
    moment.diagnosis.findings.flatMap(({ problem, members }) =>
      ['silent', 'disk_hangs', 'stopping'].includes(problem) ? members : [],
    ),
  );

  function segments(areAbsent: boolean): string {
    const bar = (all: number[], x: number) =>
      all.map((owner, y) =>
        absent.includes(owner) === areAbsent ? `M${x} ${y / all.length}h.8v${0.8 / all.length}h-.8z` : '',
      );
    return owners.flatMap(bar).join('');
  }
</script>

<div>
  <svg viewBox="0 0 {owners.length} 1" preserveAspectRatio="none" aria-hidden="true">
    <path d={segments(false)} fill="var(--line)" />
    <path d={segments(true)} fill="var(--old)" />
  </svg>
  <p class="hint">
    {lacking > 0
      ? `${lacking} of ${owners.length} partitions lack a replica.`
      : `All ${owners.length} partitions have all their owners.`}
  </p>
</div>

<style>
  svg {
    display: block;
    width: 100%;
    height: 20px;
  }
</style>
