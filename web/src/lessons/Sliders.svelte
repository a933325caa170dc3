<script lang="ts">
  // The quorums and the latency, which the reader can change at any time.
  import type { Runner } from './runner.svelte';
  import type { Sliders } from './scene';

  const { runner, sliders }: { runner: Runner; sliders: Sliders } = $props();

  const LATENCIES_MS = [2, 5, 10, 20, 50, 100, 200, 500, 1_200];
  const QUORUMS = [
    { setting: 'read_quorum', letter: 'R', meaning: 'to read' },
    { setting: 'write_quorum', letter: 'W', meaning: 'to write' },
  ] as const;
</script>

<div class="sliders">
  {#each QUORUMS as { setting, letter, meaning } (setting)}
    <label>
      <span>
        <b>{letter} = {sliders[setting]}</b> <span class="noun">{sliders[setting] === 1 ? 'copy' : 'copies'}</span>
        {meaning}
      </span>
      <input
        type="range"
        min="1"
        max={sliders.replicas}
        value={sliders[setting]}
        oninput={(event) => runner.act(`set all ${setting}=${event.currentTarget.value}`)} />
    </label>
  {/each}
  <label>
    <span><b>{sliders.latency_ms} ms</b> latency</span>
    <input
      type="range"
      max={LATENCIES_MS.length - 1}
      value={LATENCIES_MS.findLastIndex((ms) => ms <= sliders.latency_ms)}
      aria-valuetext="{sliders.latency_ms} ms"
      oninput={(event) => runner.act(`network latency=${LATENCIES_MS[event.currentTarget.valueAsNumber]}ms`)} />
  </label>
</div>

<style>
  .sliders {
    display: grid;
    grid-template-columns: repeat(3, minmax(0, 160px));
    justify-content: center;
    gap: min(36px, 4vw);
    color: var(--muted);
    font-size: var(--small);
    white-space: nowrap;
  }
  label {
    display: grid;
  }
  b {
    color: var(--ink);
    font-weight: 620;
  }
  input {
    width: 100%;
    background: linear-gradient(var(--wire) 0 0) center / 100% 2px no-repeat;
  }
  @media (max-width: 520px) {
    .noun {
      display: none;
    }
  }
</style>
