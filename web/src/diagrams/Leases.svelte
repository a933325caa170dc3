<script lang="ts">
  // The time line of a lock, with one lane for each client. A lane shows when the store had the lock under the client's
  // name, when the client believed that it held the lock, when it was frozen, and its writes. A frozen client may go on
  // believing after its lease has expired.
  import type { Leases } from 'kv-wasm';
  import Icon from '../stage/Icon.svelte';

  const { leases, clients }: { leases: Leases; clients: string[] } = $props();

  /** A period, in milliseconds. */
  type Span = [from: number, to: number];

  /** A write is refused if its fencing token is too low, and stale if it is accepted after one with a higher token. */
  const ICONS = { saved: 'check', refused: 'ban', stale: 'zap' } as const;
  /** The time line shows at least this many milliseconds, and at most this many of the past. */
  const AXIS_MIN_MS = 10_000;
  const PAST_MAX_MS = 30_000;
  /** The free room after the present, as a share of the past that is shown. */
  const HEADROOM = 0.06;
  /** A bar has its label only if it is wider than this, in percent. */
  const LABEL_WIDTH = 16;

  const axisStartMs = $derived(Math.max(0, leases.now - PAST_MAX_MS));
  // This is `now + HEADROOM * (now - axisStartMs)`: the present, plus the free room.
  const axisEndMs = $derived(Math.max(AXIS_MIN_MS, (1 + HEADROOM) * leases.now - HEADROOM * axisStartMs));

  /** The place of a moment on the time line, in percent. */
  const percentAt = (time: number) => Math.max(0, (100 * (time - axisStartMs)) / (axisEndMs - axisStartMs));
</script>

{#snippet spans(kind: string, all: Span[] = [])}
  {#each all as [from, to], index (index)}
    {@const width = percentAt(to) - percentAt(from)}
    <span class="span {kind}" style:left="{percentAt(from)}%" style:width="{width}%">
      {width > LABEL_WIDTH && kind !== 'believed' ? kind : ''}
    </span>
  {/each}
{/snippet}

<div class="lanes">
  {#each clients as name, index (name)}
    {@const lane = leases.lanes[index]}
    {@const visibleWrites = lane?.writes.filter(([time]) => time >= axisStartMs) ?? []}
    <b>{name}</b>
    <div class="lane">
      {@render spans('believed', lane?.believed)}{@render spans('lease', lane?.leased)}
      {@render spans('frozen', lane?.frozen)}
      {#each visibleWrites as [time, result], index (index)}
        <span class="write {result}" style:left="{percentAt(time)}%" role="img" aria-label="{result} write">
          <Icon name={ICONS[result]} />
        </span>
      {/each}
    </div>
  {/each}
</div>
<ul aria-label="Legend">
  <li><i class="believed"></i> believes in its lease</li>
  <li><Icon name="check" /> write</li>
  <li><Icon name="zap" /> stale write</li>
  <li><Icon name="ban" /> refused</li>
</ul>

<style>
  .lanes {
    display: grid;
    grid-template-columns: auto 1fr;
    align-items: center;
    gap: 0.4em 0.9em;
    padding-inline: 6px;
  }
  .lane {
    position: relative;
    height: clamp(2.5em, 40cqw - 120px, 10vh);
    border-bottom: 1px solid var(--line);
  }
  .span {
    position: absolute;
    display: grid;
    place-items: center;
    height: 50%;
    border-radius: 0.35em;
    font-size: max(11px, 0.9em);
    font-weight: 600;
    line-height: 1;
  }
  .lease {
    background: var(--slate);
    color: #fff;
  }
  .believed {
    border: 1.5px dashed var(--soft);
  }
  .frozen {
    top: 50%;
    background: var(--new-soft);
    color: var(--new);
  }
  .write {
    position: absolute;
    top: 25%;
    display: grid;
    padding: 0.15em;
    border: 1.5px solid;
    border-radius: 50%;
    background: var(--card);
    color: var(--good);
    translate: -50% -50%;
  }
  .refused {
    color: var(--muted);
  }
  .stale {
    border-color: var(--harm-fill);
    background: var(--harm-fill);
    color: #fff;
    scale: 1.35;
  }
  :is(.write, li) :global(svg) {
    width: 1em;
    height: 1em;
    vertical-align: -0.15em;
    stroke-width: 2.6;
  }
  ul {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    column-gap: 0.8em;
    color: var(--soft);
    font-size: max(11px, 0.88em);
  }
  i {
    display: inline-block;
    width: 1.4em;
    height: 0.8em;
    border-radius: 0.25em;
  }
</style>
