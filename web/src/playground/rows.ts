/** Everything in the playground's long list that is not a slider: faults, clients and views. */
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
  /** What it does, if that is not a command. */
  press?: () => void;
}

const row = (on: Row['on'] & {}, label: string, help: string, ...commands: string[]): Row => ({
  on,
  label,
  help,
  commands,
});
const cable = (label: string, help: string, command: string) =>
  row(['server', 'server'], label, help, command.replace('@', '$1 $2'), command.replace('@', '$2 $1'));

export const REMOVE = row(['server'], 'Remove', 'It hands its keys over first.', 'dismiss $1');

export const CABLE_FAULTS = [
  row(['server', 'server'], 'Cut one way', 'No message gets from the first server to the second.', 'cut $1 $2'),
  cable('Slow cable', 'Each message takes 500 ms.', 'link @ latency=500ms'),
  cable('Very slow cable', 'Each message takes 2 s.', 'link @ latency=2s'),
  cable('Lossy cable', 'Half of the messages are lost.', 'link @ lose=0.5'),
  cable('Usual cable', 'It becomes like the others again.', 'unlink @'),
];

/** Each has its label, its keys, the order of the first client and that of the others, and its help. */
const PURPOSES = [
  ['Count', 'strong clicks', 'count', 'count', 'Each client adds 1 to a counter. Conditional writes keep it right.'],
  ['Fill a cart', 'eventual cart', 'shop 12', 'shop 12', 'Each client adds items. Siblings keep them all.'],
  ['Transfer money', 'strong left right', 'transfer', 'transfer', 'The total of two bank accounts must stay the same.'],
  ['Take a lock', 'strong lock file', 'lock', 'lock', 'Freeze its holder until another has written. Fencing helps.'],
  ['Watch', 'strong clicks', 'watch', 'count 60', 'The first client must see each change. Cut it off for a while.'],
] as const;

export function machineFaults(overview: Overview | null): Row[] {
  return (overview?.faults ?? []).map(([name, label, help]) =>
    row(['server'], capitalized(label), help, `fault $1 ${name}`),
  );
}

/** Shows a view, of a running server that has the key if there is one. */
export function showView({ run }: Figure, view: View | null): void {
  const owner = run.scene?.picture.servers.findIndex(({ owns, state }) => owns && state === 'up') ?? 0;
  run.focus(view, { node: Math.max(owner, 0) });
}

/** The rows by their topics. */
export function rowsOf(figure: Figure, servers: string[], clients: string[]): Record<string, Row[]> {
  const { run } = figure;
  const stops = clients.map((name) => `${name}: stop`);
  const regions = (...names: string[]) =>
    names
      .map(
        (name, at) =>
          `${name}=${servers.filter((_, node) => Math.floor((node * names.length) / servers.length) === at).join('-')}`,
      )
      .join(' ');
  return {
    Views: [
      ...Object.entries(VIEWS).map(([view, label]) => ({ label, press: () => showView(figure, view as View) })),
      { label: 'No view', press: () => showView(figure, null) },
    ],
    'Faults of servers': [
      ...[ACTS.freeze, ACTS.split, ACTS.wipe].map(({ label, command }) => row(['server'], label, '', command)),
      ...machineFaults(run.overview),
    ],
    'Faults of cables': CABLE_FAULTS,
    Members: [REMOVE],
    Clients:
      clients.length === 0
        ? [row(['server'], 'Add a phone', '', 'clients phone@$1')]
        : [
            row(['client', 'server'], 'Connect', '', 'clients $1@$2'),
            row(['client'], ACTS.delete.label, '', ACTS.delete.command),
            ...Object.entries({
              freeze: ACTS.freeze.label,
              wake: ACTS.wake.label,
              cut: ACTS.split.label,
              reconnect: 'Reconnect',
            }).map(([order, label]) => row(['client'], `${label} a client`, '', `$1: ${order}`)),
            ...PURPOSES.map(([label, keys, first, other, help]) =>
              row(
                [],
                label,
                help,
                ...stops,
                `show ${keys}`,
                ...clients.map((name, at) => `${name}: ${at ? other : first}`),
              ),
            ),
            row([], 'Stop the clients', '', ...stops),
          ],
    Regions: [
      row([], 'Two regions', '', `regions ${regions('east', 'west')}`),
      row([], 'Three regions', '', `regions ${regions('east', 'west', 'south')}`),
      row([], 'Zones as regions', '', 'regions zones'),
      row([], 'No regions', '', 'regions'),
    ],
  };
}
