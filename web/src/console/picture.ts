/** Puts a real cluster on the stage, with the user's last request. */
import type { Picture, Problem, Server } from 'kv-wasm';
import type { Cluster } from './cluster.svelte';
import { duration } from './format';
import type { Moment } from './recording';

const BADGES: Partial<Record<Problem, string>> = {
  disk_hangs: 'disk hangs',
  disk_full: 'disk full',
  disk_nearly_full: 'disk nearly full',
  slow_disk: 'slow disk',
  saturated: 'at its limit',
  impaired: 'impaired',
  damaged: 'damaged',
  lagging: 'lags',
  cannot_be_dialled: 'cannot be dialled',
  name_conflict: 'namesake',
  clock_wrong: 'wrong clock',
  certificate_expires: 'certificate',
  near_limit: 'near a limit',
  stopping: 'stopping',
  unconfirmed: 'no report',
};

/** In `kv play`, the stage shows a fault at once, before the other members notice it. */
const PROCESSES = { running: null, paused: 'frozen', stopped: 'down' } as const;

/** What is wrong with a member, in a word or two each. */
export function badgesOf({ diagnosis }: Moment, member: number): string[] {
  return diagnosis.findings.flatMap(({ problem, members }) =>
    members.includes(member) && Object.hasOwn(BADGES, problem) ? [BADGES[problem]!] : [],
  );
}

export function pictureOf(moment: Moment, live: Pick<Cluster, 'request' | 'playground'> | null): Picture {
  const { topology, diagnosis } = moment;
  const place = (name: string) => topology.members.findIndex((member) => member.name === name);
  const request = live?.request && place(live.request.node) >= 0 ? live.request : null;
  const places = (names: string[] = []) => names.map(place).filter((it) => it >= 0);
  const [written, read] = [places(request?.written), places(request?.read)];
  const servers = topology.members.map(({ name, zone, leaving }, index): Server => {
    const { presence, leads } = diagnosis.members[index]!;
    const role = leads === 0 ? '' : topology.strong.length === 1 ? 'leader' : `leads ${leads}`;
    return {
      name,
      zone: zone.length > 16 ? `${zone.slice(0, 15)}…` : zone,
      state: PROCESSES[live?.playground?.nodes[name] ?? 'running'] ?? (presence === 'silent' ? 'silent' : 'up'),
      owns: written.includes(index) || read.includes(index),
      chips: [],
      proposed: [],
      term: undefined,
      slots: undefined,
      note: leaving ? 'leaving' : role,
      badges: badgesOf(moment, index),
      leads: leads > 0,
      timer: undefined,
      stats: undefined,
    };
  });
  const cuts = live?.playground?.links.filter(({ fault }) => fault.cut).map(({ between }) => between.map(place));
  const delayed = live?.playground?.links.filter(({ fault }) => fault.delay_ms > 0) ?? [];
  return {
    servers,
    has_keys: false,
    clients: request
      ? [
          {
            name: 'you',
            node: place(request.node),
            receipt: [
              {
                text: request.told,
                status: '',
                verdict: request.failed ? 'refused' : 'plain',
                icon: undefined,
                count: undefined,
              },
            ],
            note: duration(request.took_us),
            message: undefined,
            frozen: false,
            cut_off: false,
          },
        ]
      : [],
    messages: [],
    cuts: (cuts ?? diagnosis.cuts).flatMap(([a = 0, b = 0]): Picture['cuts'] => [
      [a, b],
      [b, a],
    ]),
    tuned: delayed.map(({ between: [a = '', b = ''], fault }) => [place(a), place(b), `+${fault.delay_ms} ms`]),
    traffic: [],
    shards: [],
    written,
    read,
    figures: [],
    distances: [],
  };
}
