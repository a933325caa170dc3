<script lang="ts">
  // The panel that shows the fields of a server, a cable or a message, with buttons for what can be done to it.
  // Time stands still while it is open. In a challenge (`game`), it offers only the moves that the challenge allows.
  import type { Inspected, Inspection, Scene } from 'kv-wasm';
  import { CABLE_FAULTS, machineFaults, REMOVE, type Row } from '../playground/rows';
  import { ACTS, clickVerbFor, fillIn, type Verb } from '../stage/acts';
  import { RING_SERVERS_MAX } from '../stage/layout';
  import { layer } from '../input/layers';
  import type { Figure } from './state.svelte';

  interface Props {
    figure: Figure;
    scene: Scene;
    /** The server, cable or message that the reader has chosen. */
    inspected: Inspected;
    /** What the simulator says about it. */
    inspection: Inspection;
  }
  const { figure, scene, inspected, inspection }: Props = $props();

  /** The most messages that "Time out now" steps through in search of a vote. */
  const STEPS_MAX = 20;
  /** A field whose value has more characters than this gets a wide cell. */
  const NARROW_VALUE_MAX = 8;

  // `hand` carries out an act, such as a crash: as a move in a challenge, and otherwise as a command.
  // `run.inspect(null)` closes this panel.
  const { run, hand, game, isInPlayground } = $derived(figure);
  const { title, subtitle, fields, verdict, messages } = $derived(inspection);
  const nameOf = (node: number) => scene.picture.servers[node]?.name ?? '';
  let panel: HTMLElement;

  /**
   * The acts that get a button. In a small cluster, a click on a server crashes or starts it. In a large one, a click
   * only opens this panel, so the panel adds a button for that.
   */
  function verbsFor(node: number) {
    const { servers } = scene.picture;
    const powerVerb = servers.length > RING_SERVERS_MAX ? [clickVerbFor(servers[node]!.state)] : [];
    const verbs: Verb[] = [...powerVerb, 'freeze', 'split', 'wipe'];
    return verbs.filter((verb) => hand.can(verb, nameOf(node)));
  }

  /** The other servers whose cables to this one the panel lists. In a large cluster, these are only the first few. */
  function peersOf(node: number): number[] {
    return [...scene.picture.servers.keys()].filter((other) => other !== node && other < RING_SERVERS_MAX);
  }

  function actOn(server: string, verb: Verb) {
    hand.make(verb, server);
    run.inspect(null);
  }

  /** Runs the commands of a fault, with the names of `nodes` in place of their placeholders. */
  function causeFault(commands: string[], nodes: number[]) {
    const names = nodes.map(nameOf);
    figure.runCommands(...commands.map((command) => fillIn(command, names)));
    run.inspect(null);
  }

  /** Inspects something else. The button that was pressed may disappear, so the panel takes the keyboard focus. */
  function inspectOther(subject: Inspected) {
    panel.focus({ preventScroll: true });
    run.inspect(subject);
  }

  /** Fires a server's election timer, and steps from message to message until one about a vote is inspected. */
  async function fireElectionTimer(server: string) {
    const { run } = figure;
    panel.focus({ preventScroll: true });
    figure.runCommands(`time_out ${server}`);

    for (let step = 0; step < STEPS_MAX; step += 1) {
      if (!run.inspection || run.inspection.title.endsWith('Vote')) return;
      await run.stepToMessage();
    }
  }
</script>

{#snippet faults(rows: Row[], nodes: number[])}
  {#each rows as { label, help, commands = [] } (label)}
    <button class="plain-button" title={help} onclick={() => causeFault(commands, nodes)}>
      {label}
    </button>
  {/each}
{/snippet}

<section
  class="panel inspector"
  aria-label="Inspector"
  tabindex="-1"
  bind:this={panel}
  {@attach layer(() => run.inspect(null), { takesFocus: true })}>
  <header>
    <h2 aria-live="polite">{title} <span>{subtitle}</span></h2>
    <button class="link" onclick={() => run.inspect(null)}>Close</button>
  </header>
  {#if verdict}
    {@const [outcome, reason] = verdict}
    <p><b class={outcome.tone}>On arrival: {outcome.text.toLowerCase()}.</b> {reason}</p>
  {/if}

  <dl>
    {#each fields as [name, value] (name)}
      <div class:wide={value.length > NARROW_VALUE_MAX}>
        <dt>{name}</dt>
        <dd>{value}</dd>
      </div>
    {/each}
  </dl>
  {#each messages as [message, text] (message)}
    <button class="link" onclick={() => inspectOther({ message })}>{text}</button>
  {/each}

  <div class="buttons">
    {#if scene.moving}<button class="plain-button" onclick={() => run.stepToMessage()}>Next message</button>{/if}
    {#if 'server' in inspected}
      {@const server = nameOf(inspected.server)}
      {#if inspection.has_timer && !game}
        <button class="plain-button" onclick={() => fireElectionTimer(server)}>Time out now</button>
      {/if}
      {#each verbsFor(inspected.server) as verb (verb)}
        <button class="plain-button" data-move="{verb} {server}" onclick={() => actOn(server, verb)}>
          {ACTS[verb].label}
        </button>
      {/each}
      {#if isInPlayground}{@render faults([REMOVE, ...machineFaults(run.overview)], [inspected.server])}{/if}
    {:else if 'cable' in inspected && !game}
      {@render faults(CABLE_FAULTS, inspected.cable)}
    {:else if 'message' in inspected && !game && !inspection.flight?.lost}
      <button class="plain-button" onclick={() => figure.runCommands(`lose ${inspected.message}`)}>Drop</button>
      <button class="plain-button" onclick={() => figure.runCommands(`delay ${inspected.message} by=1s`)}>Delay</button>
    {/if}
  </div>

  {#if 'server' in inspected && !game}
    <details>
      <summary>{isInPlayground ? 'Cables' : 'Clock, disk and cables'}</summary>
      <div class="buttons">
        {#if !isInPlayground}{@render faults(machineFaults(run.overview), [inspected.server])}{/if}
        {#each peersOf(inspected.server) as other (other)}
          <button class="plain-button" onclick={() => inspectOther({ cable: [inspected.server, other] })}>
            Cable to {nameOf(other)}…
          </button>
        {/each}
      </div>
    </details>
  {/if}
</section>

<style>
  section {
    right: 6px;
    bottom: 6px;
    max-height: calc(100% - 12px);
    outline: none;
  }
  /* In the playground, the faults come first, so that they need no scrolling. */
  :global(.playground) section {
    width: min(27em, 100% - 12px);
    header {
      order: -2;
    }
    > .buttons {
      order: -1;
    }
  }
  h2 {
    font-size: 1.1em;
  }
  h2 span,
  dt {
    color: var(--soft);
    font-weight: 400;
    white-space: nowrap;
  }
  b {
    color: var(--tone);
  }
  dl {
    display: grid;
    grid-auto-flow: dense;
    grid-template-columns: 1fr 1fr;
    column-gap: 1em;
  }
  dl div {
    display: flex;
    justify-content: space-between;
    gap: 0.5em;
    border-top: 1px solid var(--line);
  }
  .wide {
    grid-column: 1 / -1;
  }
  dd {
    font-weight: 600;
    text-align: right;
  }
</style>
