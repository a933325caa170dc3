<script lang="ts">
  // Draws one server: a box with its name and the values on its disk ("chips"), and below that a note, its faults
  // ("badges") and the progress of the quorum that it waits for ("slots"). The colour shows its Raft term, if any.
  //
  // A click crashes or starts the server, and its handle (···) opens the inspector. With less room, the server shows
  // less instead of shrinking its text, so most of this script decides what fits.
  import type { Server } from 'kv-wasm';
  import { count, fitted, widthOf } from '../state/format';
  import { ACTS, clickVerbFor, type Hand } from './acts';
  import { termClass } from './scenery';
  import type { Detail } from './fitted-plan';
  import Icon from './Icon.svelte';
  import Stats from './Stats.svelte';

  interface Props {
    server: Server;
    /** The index of the server in the cluster. */
    node: number;
    /** Carries out the reader's gestures. Without it, the server can only be looked at. */
    hand: Hand | undefined;
    /**
     * How much is shown: everything (`all`), one `value`, or a small numbered `tile`. Beside a diagram, a server has
     * only its `name` or its `number`.
     */
    detail?: Detail | 'name' | 'number';
    /** The server's own colour, in place of that of a term. */
    colour?: string | undefined;
    /** The highest load of any server. */
    highestLoad?: number;
    /** The key whose values the servers show. */
    followed?: string;
    hasDisk?: boolean;
    /** Whether the server was part of the latest write quorum, and of the latest read quorum. */
    isWritten?: boolean;
    isRead?: boolean;
    /** Whether the server is highlighted. */
    isMarked?: boolean;
  }
  const {
    server,
    node,
    hand,
    detail = 'all',
    colour,
    highestLoad = 1,
    followed = '',
    hasDisk = true,
    isWritten = false,
    isRead = false,
    isMarked = false,
  }: Props = $props();
  const { name, zone, state, chips, proposed, term, slots, badges, timer, leads, stats } = $derived(server);

  /** How many letters fit into a row of values. */
  const ROW_ROOM = { all: 11.5, value: 6.5, tile: 0, name: 0, number: 0 };
  /** The room around a value, and the room of the "+2" that stands for further values. Both are counted in letters. */
  const CHIP_PADDING = 1.9;
  const MORE_ROOM = 2.6;
  /** The most boxes that show the answers to a quorum. */
  const SLOTS_MAX = 5;
  /** The most letters of a name and of a zone that fit side by side. */
  const HEAD_ROOM = { name: 3, zone: 7 };

  const rowRoom = $derived(ROW_ROOM[detail]);
  /** Whether there is room for values, notes and a handle. */
  const isLarge = $derived(rowRoom > 0);
  const isNumbered = $derived(detail === 'number' || detail === 'tile');
  /** The digits at the end of the name, or else the server's position. */
  const number = $derived(/\d{1,3}$/.exec(name)?.[0] ?? node + 1);

  /** The word for the server's state, or empty if it is up. */
  const stateWord = $derived.by(() => {
    if (state === 'up') return '';
    return state === 'down' ? 'crashed' : state;
  });
  const quorumText = $derived(joinNonEmpty([isWritten && 'written', isRead && 'read'], ' + '));
  const values = $derived([...chips, ...proposed.map((text) => ({ text, tone: 'proposed' }))]);

  /** Everything about the server in words, for screen readers and for the tooltip of a tile. */
  const description = $derived.by(() => {
    const parts = [name, stateWord, zone, ...values.map(describeValue), server.note];
    if (term !== undefined) parts.push(`term ${term}`);
    parts.push(quorumText);
    if (slots) parts.push(`${slots.filled} of ${slots.needed} ${slots.goal}`);
    parts.push(...badges);

    if (stats && state !== 'removed') {
      if (stats.keys !== null) parts.push(count(stats.keys, 'key'));
      if (stats.behind) parts.push(`${stats.behind} behind`);
    }
    if (stats?.load.length) parts.push(`${count(stats.load.at(-1)!, 'request')} per second`);
    return joinNonEmpty(parts, ', ');
  });

  /** The small text beside the name. */
  const subtitle = $derived.by(() => {
    if (stateWord) return stateWord;
    if (term !== undefined) return `term ${term}`;

    const doesZoneFit = zone.length <= HEAD_ROOM.zone && name.length <= HEAD_ROOM.name;
    return doesZoneFit ? zone : '';
  });

  /** The text below the server. */
  const note = $derived(detail === 'all' ? fullNote() : shortNote());

  /** The values that fit, and at least one. Long ones are shortened. */
  const shownValues = $derived.by(() => {
    const fitting = values.slice(0, countFitting());
    const hasMore = fitting.length < values.length;

    // The label "+2" for the hidden values needs room. With three or more values, the last one gives way to it. With
    // fewer, the last one is only shortened.
    const kept = hasMore && fitting.length > 2 ? fitting.slice(0, -1) : fitting;
    return kept.map(({ text, tone }, index) => {
      const sharesRoom = hasMore && index === fitting.length - 1;
      return { tone, text: fitted(text, sharesRoom ? rowRoom - MORE_ROOM : rowRoom) };
    });
  });

  /**
   * The key before a single value, as in "cart: milk", if that fits. The key is needed if the cluster has many keys,
   * which shows in its servers having `stats`. It is also needed before a bare number, to say what the number counts.
   */
  const keyPrefix = $derived.by(() => {
    const value = shownValues[0]?.text ?? '';
    const needsKey = stats || /^\d+$/.test(value);
    const fits = shownValues.length === 1 && widthOf(`${followed}: ${value}`) <= rowRoom + 1;
    return followed && needsKey && fits ? `${followed}: ` : '';
  });

  /** What a click does, or null if it inspects the server. It always inspects a tile, which has no handle for that. */
  const clickVerb = $derived(detail !== 'tile' && hand?.can(clickVerbFor(state), name) ? clickVerbFor(state) : null);
  const clickLabel = $derived(clickVerb ? ACTS[clickVerb].label : 'Inspect');

  /** Joins the parts that are neither false nor empty. */
  function joinNonEmpty(parts: (string | false)[], separator: string): string {
    return parts.filter(Boolean).join(separator);
  }

  function describeValue({ text, tone }: { text: string; tone: string }): string {
    if (tone === 'proposed') return `proposed ${text}`;
    return tone === 'old' ? `has ${text} (old)` : `has ${text}`;
  }

  function fullNote(): string {
    // While a server of Raft has a quorum to show, that takes the place of its note.
    const hasRaftQuorum = slots && term !== undefined;
    // The zone is left out if it already stands beside the name.
    return joinNonEmpty([zone !== subtitle && zone, !hasRaftQuorum && server.note, quorumText], ' · ');
  }

  /** The most important thing to say about a small server, in a word or two. */
  function shortNote(): string {
    if (stats?.behind) return `${stats.behind} behind`;
    if (stateWord) return stateWord;
    if (stats?.hints) return count(stats.hints, 'hint');
    // Without Raft, the note is shortened: this drops the word "writes", and whatever follows "suspected".
    if (stats && term === undefined) return server.note.replace(/ writes?|(?<=suspected).*/, '');
    // A leader needs no note, because it has its crown.
    if (term === undefined || leads) return '';

    // Only one word of the note is kept: "refused by n2" becomes "refused".
    const words = server.note.replace(/ by .*/, '').split(' ');
    return words.at(-1)!;
  }

  /** How many of the values fit. Only a server of full size without statistics has two rows for them. */
  function countFitting(): number {
    const rowsMax = detail === 'all' && !stats ? 2 : 1;
    let rows = 1;
    let usedInRow = 0;

    for (const [index, { text }] of values.entries()) {
      if (usedInRow > 0 && usedInRow + widthOf(text) > rowRoom) {
        rows += 1;
        usedInRow = 0;
      }
      if (rows > rowsMax) return index;
      usedInRow += widthOf(text) + CHIP_PADDING;
    }
    return values.length;
  }

  function inspect() {
    hand?.inspect({ server: node });
  }

  function press() {
    if (clickVerb) hand?.make(clickVerb, name);
    else inspect();
  }
</script>

<div
  class="server {state} shows-{detail} {colour ? 'term-none' : termClass(term)}"
  class:marked={isMarked}
  class:measured={stats}
  class:owner={detail === 'tile' && server.owns}
  class:outdated={detail === 'tile' && values.some(({ tone }) => tone === 'old')}
  style:--term={state === 'up' ? colour : undefined}>
  <button
    class="press"
    aria-label="{description}. {clickLabel}"
    title={detail === 'tile' ? description : `${clickLabel} ${name}`}
    data-move={clickVerb && `${clickVerb} ${name}`}
    data-toggles
    onclick={press}></button>
  <div class="box" class:written={isWritten} class:read={isRead} aria-hidden="true">
    <div class="head" class:alone={!hasDisk && !stats && detail !== 'tile'}>
      {#if clickVerb && (detail === 'all' || detail === 'name')}<Icon name="power" />{/if}
      <b class:long={name.length > 4 && !isNumbered}>
        {isNumbered ? number : name}
      </b>
      {#if detail === 'all'}<small>{subtitle}</small>{/if}
      {#if detail === 'name' && slots?.goal === 'to lead'}<small>{server.note}</small>{/if}
      {#if leads && !isLarge}<Icon name="crown" />{/if}
    </div>
    {#if stats && state !== 'removed' && detail !== 'name' && detail !== 'number'}
      <Stats {stats} {detail} {highestLoad} />
    {/if}
    {#if detail === 'tile' && (badges.length > 0 || stats?.hints)}
      <!-- A tile has room for only one letter: "!" for a fault, or "h" for hints. -->
      <i class="flag" class:fault={badges.length > 0}>{badges.length > 0 ? '!' : 'h'}</i>
    {/if}
    {#if isLarge && hasDisk}
      <div class="disk">
        {#each shownValues as { text, tone }, index (index + text)}<span class="chip {tone}">
            {keyPrefix}{text}
          </span>{/each}
        {#if values.length > shownValues.length}<small>+{values.length - shownValues.length}</small>{/if}
      </div>
      <!-- The bar shows how much of the election timer is left. `timer` is in thousandths. -->
      {#if timer !== undefined}<i class="timer moving" style:scale="{timer / 1_000} 1"></i>{/if}
    {/if}
  </div>
  {#if isLarge}
    {@const hasSpareRoom = !note && shownValues.length < 2}
    {#if leads}<span class="crown"><Icon name="crown" /></span>{/if}
    <div class="notes" aria-hidden="true">
      <!-- A quorum is shown while it is incomplete. A complete one stays only if there is room to spare. -->
      {#if slots && (slots.filled < slots.needed || hasSpareRoom)}
        {@const boxes = Math.min(slots.needed, SLOTS_MAX)}
        <small class="slots">
          {#each { length: boxes }, index (index)}<i class:filled={index < slots.filled}></i>{/each}
          {#if detail === 'all'}{slots.filled} of {slots.needed} {slots.goal}{/if}
        </small>
      {/if}
      {#if note}<small class:fault={detail !== 'all' && stats?.behind}>{note}</small>{/if}
      {#if badges.length > 0}
        <small class="fault">{badges.length > 1 ? `${badges.length} faults` : badges[0]}</small>
      {/if}
    </div>
    {#if hand}<button class="handle" aria-label="Inspect {name}" onclick={inspect}>···</button>{/if}
  {/if}
</div>

<style>
  .server {
    position: relative;
    width: max-content;
    color: #fff;
  }
  .shows-all {
    width: 8.6em;
  }
  .shows-value {
    width: 5.6em;
  }
  .measured.shows-all {
    width: 9.6em;
  }
  .measured.shows-value {
    width: 5.9em;
    .disk {
      min-height: 1.55em;
      padding: 0.1em 0.25em 0.15em;
      font-size: var(--fine);
    }
    .head {
      height: 1.45em;
    }
  }
  .measured .disk {
    font-size: max(11px, 0.92em);
    flex-wrap: nowrap;
  }
  .shows-tile {
    width: 2.75em;
    .box,
    .press {
      min-height: 2.1em;
      border-radius: 0.4em;
    }
    .box {
      box-shadow: none;
    }
    .head {
      justify-content: center;
      height: 1.15em;
      padding: 0;
      border-radius: 0.2em 0.2em 0 0;
      font-size: 0.95em;
    }
    b {
      min-width: 0;
    }
  }
  .owner .box {
    outline: 0.16em solid var(--ink);
  }
  .outdated .box {
    outline: 0.16em dashed var(--old);
  }
  .flag {
    position: absolute;
    top: -0.35em;
    right: -0.35em;
    width: 1.15em;
    border-radius: 50%;
    background: var(--card);
    box-shadow: 0 0 0 1px;
    color: var(--soft);
    font-size: 0.85em;
    font-style: normal;
    line-height: 1.15;
    text-align: center;
  }
  .box {
    position: relative;
    border: 0.12em solid var(--term);
    border-radius: 0.65em;
    background: var(--card);
    box-shadow: var(--shadow);
    transition:
      scale 120ms,
      border-color 250ms;
  }
  .press {
    position: absolute;
    z-index: 1;
    width: 100%;
    height: 100%;
    border-radius: 0.65em;
  }
  .press:hover + .box {
    scale: 1.04;
  }
  .press:active + .box {
    scale: 0.96;
  }
  .marked .box {
    box-shadow: 0 0 0 0.35em color-mix(in srgb, var(--new) 35%, transparent);
  }
  .written {
    box-shadow: 0 0 0 0.22em var(--good);
  }
  .read {
    outline: 0.2em dotted var(--new);
    outline-offset: 0.3em;
  }
  .head {
    display: flex;
    align-items: center;
    gap: 0.25em;
    height: 1.65em;
    padding: 0 1.25em 0 0.3em;
    border-radius: 0.45em 0.45em 0 0;
    background: var(--term);
    white-space: nowrap;
    transition: background 250ms;
    :global(svg) {
      flex: none;
      width: 0.9em;
      height: 0.9em;
      stroke-width: 2.8;
    }
  }
  .alone {
    border-radius: 0.45em;
    height: 2.6em;
  }
  .box:has(.alone) ~ .handle {
    height: 2.8em;
  }
  b {
    min-width: 1.2em;
  }
  .long {
    overflow: hidden;
    text-overflow: ellipsis;
  }
  small {
    font-size: var(--fine);
  }
  .handle {
    position: absolute;
    z-index: 1;
    top: 0;
    right: 0;
    width: max(1.9em, 24px);
    height: max(1.8em, 24px);
    padding: 0 0.35em 0.2em 0;
    font-weight: 700;
    letter-spacing: -0.02em;
    text-align: right;
  }
  .disk {
    display: flex;
    flex-wrap: wrap;
    align-items: center;
    gap: 0.2em;
    min-height: 2.1em;
    padding: 0.3em;
    color: var(--soft);
  }
  .timer {
    position: absolute;
    inset: auto 0.35em 0.08em;
    height: 0.18em;
    background: var(--term-ink);
    transform-origin: left;
  }
  .crown {
    position: absolute;
    bottom: calc(100% - 0.15em);
    left: calc(50% - 0.95em);
    height: 1.75em;
    animation: arrive var(--motion) ease-out;
    pointer-events: none;
    :global(svg) {
      width: 1.9em;
      height: 1.9em;
      fill: var(--gold);
      stroke: light-dark(#8a6100, #ffc933);
      stroke-width: 1.2;
    }
  }
  .notes {
    position: absolute;
    top: calc(100% + 0.12em);
    inset-inline: -1em;
    display: grid;
    justify-items: center;
    color: var(--soft);
    text-align: center;
    pointer-events: none;
    small {
      padding: 0 0.35em;
      border-radius: 0.7em;
      background: var(--field);
    }
  }
  .shows-value .notes {
    inset-inline: -0.5em;
  }
  .slots {
    display: flex;
    align-items: center;
    gap: 0.15em;
    white-space: nowrap;
    i {
      width: 0.75em;
      height: 0.75em;
      border: 0.13em solid var(--term-ink);
      border-radius: 50%;
      transition: background 200ms;
    }
    i:last-child {
      margin-right: 0.15em;
    }
    .filled {
      background: var(--term-ink);
    }
  }
  .fault {
    color: var(--old);
    font-weight: 600;
  }
  .server:not(.up) {
    --term: transparent;
    --term-ink: var(--soft);
    --term-soft: var(--line);
    color: var(--soft);
    .box {
      border: 0.12em dashed var(--muted);
      background: var(--field);
      box-shadow: none;
    }
    .chip {
      background: var(--line);
      color: var(--soft);
    }
  }
  /* The name changes its colour at once. If its ground faded in, it would be white on a pale tint for a while. */
  .measured .head {
    transition: none;
  }
  .frozen .box {
    border-style: dotted;
  }
  :is(.shows-name, .shows-number) .head {
    justify-content: center;
    min-width: 22px;
    height: 22px;
    padding: 0 0.4em;
    border-radius: 0.45em;
  }
  .shows-number .box {
    background: var(--term);
    box-shadow: none;
  }
  .shows-number .head {
    padding: 0 1px;
    font-size: 11px;
  }
</style>
