<script lang="ts">
  // A server with the values that it holds. A click breaks or repairs it, and its handle opens the rest.
  import type { Server } from 'kv-wasm';
  import { ACTS, clickOn, type Hand } from './acts';

  interface Props {
    server: Server;
    node: number;
    hand: Hand | undefined;
    /** The quorums that it was part of. */
    quorums?: string;
    isMarked?: boolean;
    /** Whether it is one of the crowd of a large cluster, and shows only its number. */
    isSmall?: boolean;
  }
  const { server, node, hand, quorums = '', isMarked = false, isSmall = false }: Props = $props();
  const { name, zone, state, chips, badges, timer } = $derived(server);
  const note = $derived(
    [state === 'up' ? '' : state === 'down' ? 'crashed' : state, server.note || quorums].filter(Boolean).join(', '),
  );
  const values = $derived(chips.map(({ text, tone }) => `has ${text}${tone === 'old' ? ' (old)' : ''}`));
  const label = $derived([name, zone, ...values, note, ...badges].filter(Boolean).join(', '));
  const verb = $derived(hand?.can(clickOn(state), name) ? clickOn(state) : null);
  const action = $derived(verb ? ACTS[verb].label : 'Inspect');
  const inspect = () => hand?.inspect({ server: node });
</script>

<div class="server {state}" class:leads={server.leads} class:marked={isMarked} class:small={isSmall}>
  <button
    class="press"
    aria-label="{label}. {action}"
    title="{action} {name}"
    data-move={verb && `${verb} ${name}`}
    onclick={() => (verb ? hand?.make(verb, name) : inspect())}></button>
  <div class="box" aria-hidden="true">
    <b>
      {#if verb && !isSmall}<svg viewBox="0 0 16 16"><path d="M8 1.5v6M4.5 4a5.6 5.6 0 1 0 7 0" /></svg>{/if}
      {isSmall ? (/\d{1,3}$/.exec(name) ?? node + 1) : name}
    </b>
    {#if !isSmall}
      <span class="disk">
        {#each chips.slice(0, chips.length > 3 ? 2 : 3) as { text, tone }, index (index + text)}<span
            class="chip {tone}">
            {text}
          </span>{/each}
        {#if chips.length > 3}+{chips.length - 2}{/if}
      </span>
      {#if note || zone}<small>{[zone, note].filter(Boolean).join(' · ')}</small>{/if}
      {#if badges.length > 0}<small class="fault">
          {badges.length > 1 ? `${badges.length} faults` : badges[0]}
        </small>{/if}
      {#if timer !== undefined}<i style:scale="{timer / 1_000} 1"></i>{/if}
    {/if}
  </div>
  {#if hand && !isSmall}<button class="handle" aria-label="Inspect {name}" onclick={inspect}>···</button>{/if}
</div>

<style>
  .server {
    --head: var(--slate);
    position: relative;
    color: #fff;
  }
  .leads {
    --head: #2356d0;
  }
  .box {
    position: relative;
    display: grid;
    width: max-content;
    min-width: 6.2em;
    max-width: 8.8em;
    overflow: hidden;
    border: 0.1em solid var(--head);
    border-radius: 0.6em;
    background: var(--card);
    box-shadow: var(--shadow);
    text-align: center;
    transition: scale 100ms;
  }
  .press {
    position: absolute;
    z-index: 1;
    width: 100%;
    height: 100%;
    border-radius: 0.6em;
  }
  .press:hover + .box {
    scale: 1.04;
  }
  .marked .box {
    box-shadow: 0 0 0 0.3em color-mix(in srgb, var(--new) 35%, transparent);
  }
  b {
    padding: 0.2em 1.5em 0.25em 0.4em;
    overflow: hidden;
    background: var(--head);
    text-align: left;
    text-overflow: ellipsis;
    white-space: nowrap;
  }
  svg {
    width: 0.95em;
    fill: none;
    stroke: currentColor;
    stroke-width: 1.8;
    stroke-linecap: round;
    vertical-align: -0.1em;
  }
  .handle {
    z-index: 1;
    position: absolute;
    top: 0;
    right: 0;
    width: max(1.9em, 24px);
    height: max(1.75em, 24px);
    font-weight: 700;
    text-align: center;
  }
  .disk {
    display: flex;
    flex-wrap: wrap;
    justify-content: center;
    gap: 0.2em;
    min-height: 2em;
    padding: 0.3em;
    color: var(--soft);
  }
  .chip {
    padding: 0.05em 0.4em;
    border: 1px solid transparent;
    border-radius: 0.35em;
    background: var(--new-soft);
    color: var(--tone);
    font-weight: 640;
  }
  .chip.old {
    border: 1px dashed;
    background: var(--old-soft);
  }
  small {
    margin-top: -0.15em;
    padding: 0 0.3em 0.3em;
    color: var(--soft);
    font-size: 0.88em;
  }
  .fault {
    color: var(--old);
  }
  i {
    position: absolute;
    inset: auto 0 0;
    height: 0.2em;
    background: var(--new);
    transform-origin: left;
  }
  .server:not(.up) {
    --head: var(--field);
    color: var(--soft);
  }
  .server:not(.up) .box {
    border: 0.1em dashed var(--muted);
    background: var(--field);
    box-shadow: none;
  }
  .small .box {
    min-width: 24px;
    font-size: 11px;
  }
  .small b {
    padding: 3px 1px;
    text-align: center;
  }
</style>
