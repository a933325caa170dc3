/**
 * The buttons in the playground's long list: faults, orders for clients, regions, and the choice of a diagram ("view").
 *
 * Each is a `Row`. Most rows give commands to the simulator, in the language of `docs/lessons.md`. `$1` and `$2` in a
 * command stand for the servers or clients that the reader chooses beside the button.
 */
import type { Overview, View } from 'kv-wasm';
import type { Figure } from '../figure/state.svelte';
import { ACTS } from '../stage/acts';
import { VIEWS } from '../state/demo';
import { capitalized } from '../state/format';

export interface Row {
  label: string;
  help?: string;
  /** What the reader chooses for `$1` and `$2` in its commands. */
  on?: ('server' | 'client')[];
  commands?: string[];
  /** What the row's button does, if that is not a command. */
  press?: () => void;
}

/** A row about one server. */
function serverRow(label: string, command: string, help = ''): Row {
  return { on: ['server'], label, help, commands: [command] };
}

/** A row that gives its command for both directions of a cable. `@` in the command stands for the two ends. */
function cableRow(label: string, command: string, help: string): Row {
  const commands = [command.replace('@', '$1 $2'), command.replace('@', '$2 $1')];
  return { on: ['server', 'server'], label, help, commands };
}

export const REMOVE = serverRow('Remove', 'dismiss $1', 'It hands its keys over first.');

export const CABLE_FAULTS: Row[] = [
  {
    on: ['server', 'server'],
    label: 'Cut one way',
    help: 'No message gets from the first server to the second.',
    commands: ['cut $1 $2'],
  },
  cableRow('Slow cable', 'link @ latency=500ms', 'Each message takes 500 ms.'),
  cableRow('Very slow cable', 'link @ latency=2s', 'Each message takes 2 s.'),
  cableRow('Lossy cable', 'link @ lose=0.5', 'Half of the messages are lost.'),
  cableRow('Usual cable', 'unlink @', 'It becomes like the others again.'),
];

/** A task that all clients carry out together. */
interface Task {
  label: string;
  help: string;
  /** The keyspace and the keys that the stage shows. */
  keys: string;
  /** The order for the first client, and the one for all others. */
  firstOrder: string;
  otherOrder: string;
}

const TASKS: Task[] = [
  {
    label: 'Count',
    help: 'Each client adds 1 to a counter. Conditional writes keep it right.',
    keys: 'strong clicks',
    firstOrder: 'count',
    otherOrder: 'count',
  },
  {
    label: 'Fill a cart',
    help: 'Each client adds items. Siblings keep them all.',
    keys: 'eventual cart',
    firstOrder: 'shop 12',
    otherOrder: 'shop 12',
  },
  {
    label: 'Transfer money',
    help: 'The total of two bank accounts must stay the same.',
    keys: 'strong left right',
    firstOrder: 'transfer',
    otherOrder: 'transfer',
  },
  {
    label: 'Take a lock',
    help: 'Freeze its holder until another has written. Fencing helps.',
    keys: 'strong lock file',
    firstOrder: 'lock',
    otherOrder: 'lock',
  },
  {
    label: 'Watch',
    help: 'The first client must see each change. Cut it off for a while.',
    keys: 'strong clicks',
    firstOrder: 'watch',
    otherOrder: 'count 60',
  },
];

/** The faults of a server's clock and disk. The simulator says which there are. */
export function machineFaults(overview: Overview | null): Row[] {
  return (overview?.faults ?? []).map(([name, label, help]) => serverRow(capitalized(label), `fault $1 ${name}`, help));
}

/** Shows a diagram. If possible, it is about a running server that owns the key which the reader follows. */
export function showView({ run }: Figure, view: View | null): void {
  // `findIndex` gives -1 if no owner is running. The diagram is then about the first server.
  const owner = run.scene?.picture.servers.findIndex(({ owns, state }) => owns && state === 'up') ?? 0;
  run.focus(view, { node: Math.max(owner, 0) });
}

/** The rows by their topics. */
export function rowsOf(figure: Figure, servers: string[], clients: string[]): Record<string, Row[]> {
  const { run } = figure;
  return {
    Views: [
      ...Object.entries(VIEWS).map(([view, label]) => ({ label, press: () => showView(figure, view as View) })),
      { label: 'No view', press: () => showView(figure, null) },
    ],
    'Faults of servers': [
      ...[ACTS.freeze, ACTS.split, ACTS.wipe].map(({ label, command }) => serverRow(label, command)),
      ...machineFaults(run.overview),
    ],
    'Faults of cables': CABLE_FAULTS,
    Members: [REMOVE],
    Clients: clientRows(clients),
    Regions: [
      { label: 'Two regions', commands: [regionsCommand(['east', 'west'], servers)] },
      { label: 'Three regions', commands: [regionsCommand(['east', 'west', 'south'], servers)] },
      { label: 'Zones as regions', commands: ['regions zones'] },
      { label: 'No regions', commands: ['regions'] },
    ],
  };
}

/** The rows that give orders to these clients. Without any, the only row adds one. */
function clientRows(clients: string[]): Row[] {
  if (clients.length === 0) return [serverRow('Add a phone', 'clients phone@$1')];

  // Each key is an order that a client understands, and each value begins the label of its button.
  const orderLabels = {
    freeze: ACTS.freeze.label,
    wake: ACTS.wake.label,
    cut: ACTS.split.label,
    reconnect: 'Reconnect',
  };
  const orderRows = Object.entries(orderLabels).map(([order, label]): Row => ({
    on: ['client'],
    label: `${label} a client`,
    commands: [`$1: ${order}`],
  }));

  // A task first stops whatever the clients were doing.
  const stops = clients.map((name) => `${name}: stop`);
  const taskRows = TASKS.map(({ label, help, keys, firstOrder, otherOrder }) => {
    const orders = clients.map((name, index) => `${name}: ${index === 0 ? firstOrder : otherOrder}`);
    return { label, help, commands: [...stops, `show ${keys}`, ...orders] };
  });

  return [
    { on: ['client', 'server'], label: 'Connect', commands: ['clients $1@$2'] },
    { on: ['client'], label: ACTS.delete.label, commands: [ACTS.delete.command] },
    ...orderRows,
    ...taskRows,
    { label: 'Stop the clients', commands: stops },
  ];
}

/** The command that divides the servers evenly among regions, such as `regions east=n1-n2 west=n3`. */
function regionsCommand(regions: string[], servers: string[]): string {
  const regionOf = (server: number) => Math.floor((server * regions.length) / servers.length);
  const assignments = regions.map((name, region) => {
    const members = servers.filter((_, server) => regionOf(server) === region);
    return `${name}=${members.join('-')}`;
  });
  return `regions ${assignments.join(' ')}`;
}
