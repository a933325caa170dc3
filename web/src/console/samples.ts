/**
 * The charts of the console, and the numbers in them.
 *
 * A `Sample` is one point in time of all charts. It is computed from a `Moment`, the state of a real cluster at one
 * time. The console takes a sample of each report that it receives, and fills the times between them from the
 * "recording", the history that the cluster keeps. Under `kv play`, generated clients send requests and measure them.
 *
 * The charts are shared with the simulator, so their time axis counts frames of 1/60 s.
 */
import type { Act, MemberReport } from 'kv-wasm';
import { OUTDATED, share, STALE, SUCCESS, type Chart, type Period } from '../playground/charts';
import { FRAMES_PER_SECOND } from '../source/source';
import { count, fitted } from '../state/format';
import { duration, perSecond } from './format';
import type { Keyspace } from './keys';
import { INTERVAL_MS, isTroubled, type Moment } from './recording';

/** What the generated clients of `kv play` have got in the last seconds. */
export interface Measurement {
  span_ms: number;
  answered: number;
  failed: number;
  reads: number;
  stale: number;
  p99_us: number | null;
}

/** The state of a cluster at one time. Requests are counted per minute. Null stands for what is unknown. */
export interface Sample extends Period {
  answered: number;
  failed: number;
  /** Only the generated clients know which of their reads were stale. Without them, both are zero. */
  reads: number;
  stale: number;
  /** The keyspace of those reads. */
  keyspace?: Keyspace;
  /** The period that the generated clients have measured. Absent if the numbers of requests are the members'. */
  loadSpanMs?: number;
  p99_us: number | null;
  partitions: number;
  /** The number of partitions with an owner that does not work. */
  underReplicatedPartitions: number | null;
  /** The most writes of `causal` that a replica lacks. The recording does not keep it. */
  causalLag: number | null;
  /** The highest term in any shard of `strong`. The recording does not keep it. */
  term: number | null;
  /** The requests per second of each member that has reported, by its name. */
  ratesByMember: Map<string, number>;
}

/** The widest label of a mark, in letters. */
const LABEL_WIDTH = 26;

/** The place of a time on the axis of the charts. */
export function frameAt(ms: number): number {
  return Math.round((ms * FRAMES_PER_SECOND) / 1_000);
}

/**
 * The sample of a moment. `reports` and `load` exist only for the present.
 *
 * If generated clients are at work, their numbers replace those that the members report. A member that is cut off
 * reports nothing, but the clients still count their requests to it.
 */
export function sampleOf(
  moment: Moment,
  reports: MemberReport[] = [],
  load?: { keyspace: Keyspace; measured: Measurement },
): Sample {
  const sample: Sample = {
    ...unknownAt(frameAt(moment.at_ms)),
    partitions: moment.topology.owners.length,
    underReplicatedPartitions: moment.diagnosis.under_replicated_partitions ?? null,
  };

  for (const { name, vitals } of moment.members) {
    sample.answered += Math.max(vitals.requests_per_minute - vitals.failures_per_minute, 0);
    sample.failed += vitals.failures_per_minute;
    sample.p99_us = higher(sample.p99_us, vitals.request_p99_us);
    sample.ratesByMember.set(name, Math.round(vitals.requests_per_minute / 60));
  }

  for (const report of reports) {
    sample.causalLag = higher(sample.causalLag, report.causal_lag ?? 0);
    for (const group of report.groups ?? []) {
      if (group.shard != null) sample.term = higher(sample.term, group.term);
    }
  }

  const areClientsSending = load !== undefined && load.measured.answered + load.measured.failed > 0;
  if (areClientsSending) {
    const { keyspace, measured } = load;
    const perMinute = 60_000 / measured.span_ms;
    sample.answered = measured.answered * perMinute;
    sample.failed = measured.failed * perMinute;
    sample.reads = measured.reads;
    sample.stale = measured.stale;
    sample.keyspace = keyspace;
    sample.loadSpanMs = measured.span_ms;
    sample.p99_us = measured.p99_us;
  }
  return sample;
}

/**
 * Merges the live samples, which the console has taken itself, with the recorded ones, which fill the times between
 * them. A time without either gets an unknown sample, so that the charts stay empty there.
 */
export function merged(live: Sample[], recorded: Sample[]): Sample[] {
  const framesPerInterval = frameAt(INTERVAL_MS);
  const intervalOf = ({ frame }: Sample) => Math.floor(frame / framesPerInterval);

  // Time is cut into intervals of the recording. A recorded sample is used only if its interval has no live one.
  const liveIntervals = new Set(live.map(intervalOf));
  const gapFillers = recorded.filter((sample) => !liveIntervals.has(intervalOf(sample)));
  const all = [...live, ...gapFillers].sort((one, other) => one.frame - other.frame);

  const samples: Sample[] = [];
  for (const sample of all) {
    const previous = samples.at(-1);
    const followsEmptyTime = !previous || sample.frame - previous.frame > 2 * framesPerInterval;
    if (followsEmptyTime) samples.push(unknownAt(sample.frame - framesPerInterval));
    samples.push(sample);
  }
  return samples;
}

/**
 * A label for the time axis at each moment in which something began to fail.
 *
 * A node can miss its leader some seconds before it suspects a member. So the label comes from the first moment of the
 * outage that names a member, if there is one.
 */
export function onsetsOf(moments: Moment[]): Act[] {
  const namesMember = ({ diagnosis }: Moment) => diagnosis.findings[0]!.members.length > 0;

  return outagesOf(moments).map((outage) => {
    const first = outage[0]!;
    return { frame: frameAt(first.at_ms), label: labelOf(outage.find(namesMember) ?? first) };
  });
}

/**
 * Each unbroken series of moments in which something has failed. If the most urgent finding turns to a further member,
 * that begins a new outage.
 */
function outagesOf(moments: Moment[]): Moment[][] {
  const outages: Moment[][] = [];
  const named = new Set<number>();
  let wasTroubled = false;

  for (const moment of moments) {
    if (!isTroubled(moment.diagnosis)) {
      named.clear();
      wasTroubled = false;
      continue;
    }

    const { members } = moment.diagnosis.findings[0]!;
    const hasSpread = named.size > 0 && members.some((member) => !named.has(member));
    if (!wasTroubled || hasSpread) outages.push([]);
    outages.at(-1)!.push(moment);
    members.forEach((member) => named.add(member));
    wasTroubled = true;
  }
  return outages;
}

/** The most urgent finding in a few words, such as "n3: silent". */
function labelOf({ diagnosis, topology }: Moment): string {
  const { problem, members } = diagnosis.findings[0]!;
  const names = members.map((member) => topology.members[member]?.name).join(', ');
  const who = members.length > 2 ? count(members.length, 'member') : names;
  const what = problem.replaceAll('_', ' ');

  const label = names ? `${who}: ${what}` : what;
  // `fitted` measures the text again for each letter that it drops, so a very long label is cut roughly first.
  return fitted(label.slice(0, 2 * LABEL_WIDTH), LABEL_WIDTH);
}

const LATENCY: Chart<Sample> = {
  name: 'Latency, p99',
  shortName: 'Latency',
  colour: 'new',
  lines: [({ p99_us }) => (p99_us === null ? null : p99_us / 1_000)],
  scaleMin: 10,
  unit: 'ms',
  numberText: ({ p99_us }) => duration(p99_us),
};

const REQUESTS: Chart<Sample> = {
  name: 'Requests per second',
  shortName: 'Requests',
  colour: 'new',
  // Without any rates, no member has reported, so the rate is unknown and not zero.
  lines: [({ answered, failed, ratesByMember }) => (ratesByMember.size === 0 ? null : (answered + failed) / 60)],
  scaleMin: 10,
  unit: '/s',
  numberText: ({ answered, failed, ratesByMember }) => (ratesByMember.size === 0 ? '–' : perSecond(answered + failed)),
};

const MISSING_COPIES: Chart<Sample> = {
  name: 'Partitions short of a copy',
  shortName: 'Lack a copy',
  colour: 'old',
  lines: [
    ({ underReplicatedPartitions, partitions }) =>
      underReplicatedPartitions === null ? null : share(underReplicatedPartitions, partitions),
  ],
  scaleMin: 100,
  unit: '%',
  numberText: ({ underReplicatedPartitions, partitions }) =>
    underReplicatedPartitions === null ? '–' : `${underReplicatedPartitions} of ${partitions}`,
  warns: ({ underReplicatedPartitions }) => Boolean(underReplicatedPartitions),
};

const LAG: Chart<Sample> = {
  name: 'Writes that a replica lacks',
  shortName: 'Lag',
  colour: 'old',
  lines: [({ causalLag }) => causalLag],
  scaleMin: 10,
  unit: 'writes',
  numberText: ({ causalLag }) => String(causalLag ?? '–'),
  warns: ({ causalLag }) => Boolean(causalLag),
};

const TERM: Chart<Sample> = {
  name: 'Term',
  shortName: 'Term',
  colour: 'new',
  lines: [({ term }) => term],
  scaleMin: 4,
  unit: '',
  numberText: ({ term }) => String(term ?? '–'),
};

/** The charts of a keyspace. `hasClients` is whether generated clients can send requests, as under `kv play`. */
export function chartsOf(keyspace: Keyspace, hasClients: boolean): Chart<Sample>[] {
  const stale = keyspace === 'causal' ? OUTDATED : STALE;
  const ofKeyspace = { eventual: MISSING_COPIES, causal: LAG, strong: TERM };
  return [SUCCESS, LATENCY, hasClients ? stale : REQUESTS, ofKeyspace[keyspace]];
}

/** A sample for the charts of one keyspace. The reads of generated clients in another keyspace are left out. */
export function forKeyspace(sample: Sample, keyspace: Keyspace): Sample {
  return sample.keyspace === keyspace ? sample : { ...sample, reads: 0, stale: 0 };
}

/** A sample in which nothing is known. */
export function unknownAt(frame: number): Sample {
  return {
    frame,
    answered: 0,
    failed: 0,
    reads: 0,
    stale: 0,
    p99_us: null,
    partitions: 0,
    underReplicatedPartitions: null,
    causalLag: null,
    term: null,
    ratesByMember: new Map(),
  };
}

function higher(one: number | null, other: number | null | undefined): number | null {
  if (other == null) return one;
  return Math.max(one ?? 0, other);
}
