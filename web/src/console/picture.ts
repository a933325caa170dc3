/**
 * Converts the state of a real cluster into the data that the page draws for a simulated one: a `Picture` of the
 * servers and their cables, and the `Ring` of partitions. Whatever real nodes do not report, such as keys and messages,
 * stays empty.
 *
 * A `Moment` is the cluster at one time, now or in the past. The present also shows which servers took part in the
 * user's last request, and the faults that `kv play` has caused. A "part" is a partition of `eventual`, or a shard of
 * another keyspace. Members are given by their index in the topology.
 */
import type { MemberReport, Picture, Problem, Ring, Server } from 'kv-wasm';
import { count, fitted } from '../state/format';
import type { Cluster } from './cluster.svelte';
import { preview } from './format';
import type { Answer, Keyspace } from './keys';
import { membersInNoShard } from './losses';
import { sampleOf } from './samples';
import type { Moment } from './recording';

/** Places on the ring go from 0 up to this. */
const RING_SIZE = 4_096;
/** The most bars in a server's chart of its load. Each bar stands for one report. */
const LOAD_BARS = 8;

/** The problems that are shown on a server, with their labels. */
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

/**
 * The state of a server for each state of its process, which `kv play` knows before the other members notice a fault.
 * A running process says nothing (null), so the reports of the members decide.
 */
const STATE_OF_PROCESS = { running: null, paused: 'frozen', stopped: 'down' } as const;

/** What is wrong with a member, in a word or two each. */
export function badgesOf({ diagnosis }: Moment, member: number): string[] {
  return diagnosis.findings.flatMap(({ problem, members }) =>
    members.includes(member) && Object.hasOwn(BADGES, problem) ? [BADGES[problem]!] : [],
  );
}

/** What the stage draws of a moment. `live` is null unless the moment is the present. */
export function pictureOf(moment: Moment, keyspace: Keyspace, live: Cluster | null): Picture {
  const { topology } = moment;

  const answer = live?.lastAnswer?.keyspace === keyspace ? live.lastAnswer : undefined;
  const owners = answer?.part === undefined ? [] : (ownersByPart(moment, keyspace)[answer.part] ?? []);

  const servers = topology.members.map((_, index) => {
    const server = serverOf(moment, index, keyspace, live);
    const notes = [server.note, roleIn(answer, server)];
    return { ...server, owns: owners.includes(index), note: notes.filter(Boolean).join(' · ') };
  });

  const { cuts, delayed } = linkFaultsOf(moment, live);

  return {
    servers,
    has_keys: false,
    clients: [],
    messages: [],
    traffic: [],
    shards: keyspace === 'causal' && topology.causal.length > 1 ? ownersByPart(moment, keyspace) : [],
    // A picture lists each direction of a cut cable.
    cuts: cuts.flatMap(([one = 0, other = 0]): Picture['cuts'] => [
      [one, other],
      [other, one],
    ]),
    tuned: delayed.map(({ ends, delay_ms }) => [ends[0]!, ends[1]!, `+${delay_ms} ms`]),
    written: [],
    read: [],
    figures: [],
    distances: [],
  };
}

/**
 * The links that are cut, and those that are delayed. Under `kv play`, these are the faults that it has caused, even
 * if the members have not noticed them yet. Otherwise, the cuts come from the diagnosis, and no delays are known.
 */
function linkFaultsOf({ topology, diagnosis }: Moment, live: Cluster | null) {
  if (!live?.gateway) return { cuts: diagnosis.cuts, delayed: [] };

  const indexOf = (name: string) => topology.members.findIndex((member) => member.name === name);
  const indexesOf = (names: string[]) => names.map(indexOf).filter((index) => index >= 0);
  const links = live.gateway.links.map(({ between, fault }) => ({ ends: indexesOf(between), ...fault }));
  const betweenMembers = links.filter(({ ends }) => ends.length === 2);

  return {
    cuts: betweenMembers.filter(({ cut }) => cut).map(({ ends }) => ends),
    delayed: betweenMembers.filter(({ delay_ms }) => delay_ms > 0),
  };
}

/**
 * The ring of a keyspace. `keyPart` is the part that has the shown key. The key's hash is unknown here, so the key is
 * drawn in the middle of that part.
 */
export function ringOf(moment: Moment, keyspace: Keyspace, keyPart = 0): Ring {
  const parts = ownersByPart(moment, keyspace);
  const bound = (part: number) => (part * RING_SIZE) / parts.length;
  const oldOwners = keyspace === 'eventual' ? moment.topology.old_owners : undefined;

  const arcs = parts.map((owners, part): Ring['arcs'][number] => {
    const formerOwners = oldOwners?.[part] ?? [];
    return {
      span: [bound(part), bound(part + 1)],
      owners,
      moved: formerOwners.length > 0,
      taken_from: formerOwners[0] === owners[0] ? undefined : formerOwners[0],
      keys: 0,
    };
  });

  return {
    arcs,
    position: bound(keyPart + 0.5),
    hash: '',
    keys: 0,
    moved_keys: 0,
    modulo_percent: undefined,
    givers: 0,
    loads: [],
    members: [],
    moving: Boolean(moment.topology.progress),
  };
}

/** The members that store each part. In a damaged file, an index may match no member. Such indexes are left out. */
function ownersByPart({ topology }: Moment, keyspace: Keyspace): number[][] {
  const parts = keyspace === 'eventual' ? topology.owners : topology[keyspace];
  return parts.map((members) => members.filter((member) => member in topology.members));
}

function serverOf(moment: Moment, index: number, keyspace: Keyspace, live: Cluster | null): Server {
  const { name, zone, leaving } = moment.topology.members[index]!;
  const { presence, leads: shardsLed } = moment.diagnosis.members[index]!;
  const report = live?.latest?.reports.find((reported) => reported.name === name);
  const stateOfProcess = STATE_OF_PROCESS[live?.gateway?.nodes[name] ?? 'running'];
  const state = stateOfProcess ?? (presence === 'silent' ? 'silent' : 'up');

  // A server shows a term only if `strong` has a single shard, because each shard has a term of its own.
  const isRaft = keyspace === 'strong';
  const group = moment.topology.strong.length === 1 ? report?.groups?.find(({ shard }) => shard === 0) : undefined;

  return {
    name,
    zone: fitted(zone.slice(0, 40), 16),
    state,
    owns: false,
    chips: [],
    proposed: [],
    term: isRaft ? group?.term : undefined,
    slots: undefined,
    note: leaving ? 'leaving' : noteOf(moment, index, keyspace, report),
    badges: badgesOf(moment, index),
    leads: isRaft && shardsLed > 0 && state === 'up',
    timer: undefined,
    stats: { keys: null, behind: 0, hints: 0, load: state === 'up' ? loadOf(moment, name, live) : [] },
  };
}

/** The text below a server: the writes that wait to be copied, or in `strong` what it leads. */
function noteOf(moment: Moment, index: number, keyspace: Keyspace, report: MemberReport | undefined): string {
  const { topology, diagnosis } = moment;
  if (keyspace === 'eventual') return report?.missed_writes ? count(report.missed_writes, 'hint') : '';
  if (keyspace === 'causal') {
    if (membersInNoShard(topology).includes(topology.members[index]!.name)) return 'in no shard';
    return report?.causal_lag ? `lacks ${count(report.causal_lag, 'write')}` : '';
  }

  const shardsLed = diagnosis.members[index]!.leads;
  if (shardsLed === 0) return '';
  return topology.strong.length === 1 ? 'leader' : `leads ${count(shardsLed, 'shard')}`;
}

/** What a server has done for the user's last request. */
function roleIn(answer: Answer | undefined, { name, state }: Server): string {
  if (!answer || state !== 'up') return '';

  const key = fitted(preview(answer.key).slice(0, 20), 8);
  if (answer.written.includes(name)) return `wrote ${key}`;
  return answer.read.includes(name) ? `read ${key}` : '';
}

/** The requests per second of a member in its last reports, oldest first. */
function loadOf(moment: Moment, name: string, live: Cluster | null): number[] {
  const samples = live?.liveSamples.slice(-LOAD_BARS) ?? [sampleOf(moment)];
  return samples.flatMap(({ ratesByMember }) => ratesByMember.get(name) ?? []);
}
