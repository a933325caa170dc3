<script lang="ts">
  // A setting or a rule, with the values that would be accepted now. One that is only on or off is a switch.
  import type { Slider } from 'kv-wasm';
  import type { Figure } from './state.svelte';

  const { figure, slider }: { figure: Figure; slider: Slider } = $props();
  const MEANINGS: Record<string, string> = { replicas: 'in all', read_quorum: 'to read', write_quorum: 'to save' };

  /** The value under the reader's finger, until the run has it. */
  let wanted = $state<number | null>(null);
  let isDragged = $state(false);
  const found = $derived(slider.values.findIndex(([value]) => value === wanted));
  const position = $derived(found < 0 ? slider.position : found);
  const text = $derived(slider.values[position]?.[1]);
  const meaning = $derived(MEANINGS[slider.name]);
  /** Elsewhere, the run begins anew, so nothing that has happened is in the way. */
  const isLive = $derived(figure.isFree || figure.game !== null);
  const obstacle = $derived(isLive ? slider.obstacle : '');

  $effect(() => {
    if (slider && !isDragged && !figure.game?.pending && !figure.run.isWorking) wanted = null;
  });

  /** A live setting changes when the reader lets go, and any other while it is dragged. */
  function move({ type, currentTarget: input }: Event & { currentTarget: HTMLInputElement }) {
    if (obstacle) {
      [input.value, input.checked] = [String(slider.position), text === 'on'];
      return figure.run.refuse(obstacle);
    }
    isDragged = type === 'input';
    if (isDragged) wanted = input.type === 'range' ? slider.values[input.valueAsNumber]![0] : Number(input.checked);
    if (wanted !== null && isDragged !== isLive) figure.slide(slider.name, wanted);
  }
</script>

{#if text === 'on' || text === 'off'}
  <div>
    <label class="switch">
      <input
        type="checkbox"
        role="switch"
        name={slider.name}
        checked={text === 'on'}
        aria-label={slider.label}
        oninput={move}
        onchange={move} />
      <b>{slider.label}: {text}</b>
    </label>
    {#if slider.rule}<code class={text} title="kv-core/src/{slider.rule[0]}">{slider.rule[1]}</code>{/if}
  </div>
{:else}
  <label class="range">
    <span>
      {#if meaning}<b>{slider.label} = {text}</b> {text === '1' ? 'copy' : 'copies'} {meaning}{:else}{slider.label}
        <b>{text}</b>{/if}
    </span>
    <input
      type="range"
      name={slider.name}
      max={slider.values.length - 1}
      value={position}
      aria-label={meaning ? `${slider.label}, copies ${meaning}` : slider.label}
      aria-valuetext={text}
      aria-disabled={obstacle !== '' || slider.values.length < 2}
      oninput={move}
      onchange={move} />
  </label>
{/if}

<style>
  label {
    color: var(--soft);
    font-size: var(--small);
  }
  .range {
    display: grid;
    flex: auto;
    min-width: 11.5em;
    white-space: nowrap;
  }
  .switch {
    display: flex;
    align-items: center;
    gap: 8px;
    cursor: pointer;
  }
  b {
    color: var(--ink);
    font-weight: 600;
  }
  code {
    display: block;
    color: var(--soft);
    font: 11.5px/1.4 var(--mono);
    overflow-wrap: anywhere;
  }
  .off {
    text-decoration: line-through;
  }
  [aria-disabled='true'] {
    opacity: 0.35;
  }
</style>
