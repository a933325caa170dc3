<script lang="ts">
  // The slider of a setting, or a switch if the setting is only on or off. `adjuster` carries out its moves.
  //
  // `slider.values` has the values that are accepted now, each with its label, and a "position" is an index into them.
  // Other settings may rule out further values: the read quorum R cannot exceed the number of copies N, for example.
  // Such refused values keep their room at both ends of the track, so that the scale does not jump. The thumb can be
  // dragged there, but springs back.
  import type { Slider } from 'kv-wasm';
  import type { Adjuster } from './adjuster';

  interface Props {
    adjuster: Adjuster;
    slider: Slider;
    /** Whether it is one row of a card, whose heading says the rest of its name. */
    isRow?: boolean;
  }
  const { adjuster, slider, isRow = false }: Props = $props();

  const SHORT_LABELS: Record<string, string> = {
    gossip_interval_ms: 'Interval',
    anti_entropy_interval_ms: 'Interval',
    raft_heartbeat_ms: 'Interval',
    election_timeout_ms: 'Timeout',
    clock_threshold: 'Threshold',
  };
  /** The words that explain N, R and the write quorum W: in the row of a card, and elsewhere. */
  const ROW_MEANINGS: Record<string, string> = { replicas: 'copies', read_quorum: 'to read', write_quorum: 'to write' };
  const MEANINGS: Record<string, string> = { replicas: 'in all', read_quorum: 'to read', write_quorum: 'to save' };

  /** The value that the reader has chosen, until the run has taken it over. Null at other times. */
  let chosenValue = $state<number | null>(null);
  let isDragged = $state(false);
  /** The position of the thumb during a drag. Over a refused value, it is negative or beyond the last position. */
  let thumbPosition = $state(0);

  const chosenPosition = $derived(slider.values.findIndex(([value]) => value === chosenValue));
  const position = $derived(chosenPosition < 0 ? slider.position : chosenPosition);
  /** The length of the whole track, with the refused values. */
  const trackLength = $derived(slider.refused_below + slider.values.length - 1 + slider.refused_above);
  const valueLabel = $derived(slider.values[position]?.[1]);
  const meaning = $derived(MEANINGS[slider.name]);
  /**
   * Why the slider cannot be moved; empty if it can. A "live" adjuster changes the running cluster, which may be unable
   * to take the change. Any other begins the run anew with the new value, so nothing is in its way.
   */
  const obstacle = $derived(adjuster.isLive ? slider.obstacle : '');

  // Once the move has been carried out, the slider shows the run's own value again. Reading `slider` makes the effect
  // run whenever a new one arrives.
  $effect(() => {
    if (slider && !isDragged && !adjuster.isAdjusting) chosenValue = null;
  });

  /** Handles `input`, which comes during a drag, and `change`, which comes when the reader lets go. */
  function onMove({ type, currentTarget: input }: Event & { currentTarget: HTMLInputElement }) {
    if (obstacle) {
      // The browser has already moved the control, so it is put back.
      input.value = String(slider.position);
      input.checked = valueLabel === 'on';
      return adjuster.refuse(obstacle);
    }

    isDragged = type === 'input';
    if (isDragged) {
      chooseNearestValue(input);
    } else if (input.type === 'range') {
      // The thumb springs back. The keyboard sends `input` and `change` with no render between them, so Svelte would
      // not notice that it has to move the thumb.
      input.valueAsNumber = position;
    }

    // A live adjuster gets the value once, when the reader lets go. Any other gets each value during the drag.
    if (chosenValue === null) return;
    const isDue = adjuster.isLive ? !isDragged : isDragged;
    if (isDue) adjuster.slide(slider.name, chosenValue);
  }

  /** Takes the accepted value that is nearest to the reader's finger. */
  function chooseNearestValue(input: HTMLInputElement) {
    if (input.type !== 'range') {
      chosenValue = Number(input.checked);
      return;
    }

    thumbPosition = input.valueAsNumber;
    const nearest = Math.min(Math.max(thumbPosition, 0), slider.values.length - 1);
    const [value] = slider.values[nearest]!;
    chosenValue = value;
  }
</script>

{#if valueLabel === 'on' || valueLabel === 'off'}
  <label class="switch">
    <input
      type="checkbox"
      role="switch"
      name={slider.name}
      checked={valueLabel === 'on'}
      aria-label={slider.label}
      oninput={onMove}
      onchange={onMove} />
    <b>{slider.label}: {valueLabel}</b>
  </label>
{:else}
  <label class="range" class:row={isRow} title={isRow ? obstacle || slider.help : undefined}>
    <span>
      {#if isRow && meaning}
        <b>{slider.label}</b> {ROW_MEANINGS[slider.name]}
      {:else if isRow}
        {SHORT_LABELS[slider.name] ?? slider.label}
      {:else if meaning}
        <b>{slider.label} = {valueLabel}</b> {valueLabel === '1' ? 'copy' : 'copies'} {meaning}
      {:else}
        {slider.label} <b>{valueLabel}</b>
      {/if}
    </span>
    <input
      type="range"
      name={slider.name}
      min={-slider.refused_below}
      max={slider.values.length - 1 + slider.refused_above}
      value={isDragged ? thumbPosition : position}
      aria-label={meaning ? `${slider.label}, copies ${meaning}` : slider.label}
      aria-valuetext={valueLabel}
      aria-disabled={obstacle !== '' || slider.values.length < 2}
      style:--filled={isRow ? (slider.refused_below + position) / Math.max(trackLength, 1) : undefined}
      oninput={onMove}
      onchange={onMove} />
    {#if isRow}<b aria-hidden="true">{valueLabel}</b>{/if}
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
  .row {
    grid-template-columns: 7.8em minmax(0, 1fr) 4em;
    align-items: center;
    gap: 2px;
    > b {
      text-align: right;
    }
    input {
      background:
        linear-gradient(var(--new) 0 0) left / calc(8px + var(--filled) * (100% - 16px)) 3px no-repeat,
        linear-gradient(var(--cable) 0 0) center / 100% 3px no-repeat;
    }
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
  [aria-disabled='true'] {
    opacity: 0.35;
  }
</style>
