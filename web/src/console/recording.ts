/**
 * The types of what a real cluster says about itself, and the parser of its history.
 *
 * A `Report`, from `/v1/cluster`, describes the present. A `Recording` adds the past as a list of moments, five seconds
 * apart. It comes from a node, or from a file that `kv report` has saved. The user may open any file, so
 * `parseRecording` checks the shape of everything that the console reads.
 */
import type { Diagnosis, MemberReport, Topology, Vitals } from 'kv-wasm';

/** The present state of the cluster, as the member `seen_by` has gathered it. */
export interface Report {
  at_ms: number;
  seen_by: string;
  topology: Topology;
  diagnosis: Diagnosis;
  reports: MemberReport[];
}

/** What one member has measured and recorded in the interval before a moment. */
export interface Activity {
  name: string;
  vitals: Vitals;
  events: { text: string; warns: boolean; count: number; ago_ms?: number }[];
  requests: { keyspace: string; operation: string; duration_us: number; error: string | null; count: number }[];
}

/** The cluster at one time. */
export interface Moment extends Pick<Report, 'at_ms' | 'topology' | 'diagnosis'> {
  members: Activity[];
}

export interface Recording {
  latest: Report;
  /** The members whose records are incomplete. */
  missing: string[];
  moments: Moment[];
}

/** The time between two moments of a recording. */
export const INTERVAL_MS = 5_000;

// `hasShapeOf` checks a file against the following examples, which have only the fields that the console uses. Only the
// types of their values matter: 0 stands for any number, NaN for an optional number, and [''] for any list of strings.
const VITALS_SHAPE = {
  requests_per_minute: 0,
  failures_per_minute: 0,
  request_p99_us: NaN,
  sync_p99_us: NaN,
  disk_bytes: 0,
  disk_free_bytes: 0,
};
const STATE_SHAPE = {
  at_ms: 0,
  topology: {
    members: [{ name: '', address: '', zone: '', weight: 0, release: '' }],
    owners: [[0]],
    strong: [[0]],
    causal: [[0]],
    settings: {},
  },
  diagnosis: {
    headline: '',
    services: [{ name: '', parts: 0, unreadable: 0, unwritable: 0, leaderless: 0 }],
    findings: [{ problem: '', members: [0], summary: '', consequence: '', advice: '', evidence: [''], cause: NaN }],
    members: [{ name: '', presence: '', safe_to_stop: true, needed_by: '', leads: 0 }],
    cuts: [[0]],
    under_replicated_partitions: NaN,
  },
};
const ACTIVITY_SHAPE = {
  name: '',
  vitals: VITALS_SHAPE,
  events: [{ text: '', count: 0, ago_ms: NaN }],
  requests: [{ keyspace: '', operation: '', duration_us: 0, count: 0 }],
};
const RECORDING_SHAPE = {
  latest: { ...STATE_SHAPE, seen_by: '', reports: [{ name: '', vitals: VITALS_SHAPE }] },
  missing: [''],
  moments: [{ ...STATE_SHAPE, members: [ACTIVITY_SHAPE] }],
};

/** Reads a recording. A moment leaves out its topology or diagnosis if that has not changed, so this fills them in. */
export function parseRecording(text: string): Recording {
  // A report begins with the number of its format. Reading that before the JSON lets a truncated report be recognized.
  const format = /^\s*\{\s*"kv_report":\s*(\d+)/.exec(text)?.[1];
  if (format === undefined) throw new Error('this file is not a report of kv; save one with kv report');
  if (format !== '1') {
    throw new Error('another release of kv has saved this report; open it in the console of that release');
  }

  try {
    const recording: Recording = JSON.parse(text);
    recording.moments.forEach((moment, index, all) => {
      // If the first moment lacks one of these, this throws, and the report counts as damaged.
      moment.topology ??= all[index - 1]!.topology;
      moment.diagnosis ??= all[index - 1]!.diagnosis;
    });

    const hasRightShape = hasShapeOf(recording, RECORDING_SHAPE, new Set());
    if (hasRightShape && [...recording.moments, recording.latest].every(diagnosesEachMember)) return recording;
  } catch {
    // The advice is the same, whatever is wrong with it.
  }
  throw new Error('this report is damaged or incomplete; copy all of it again, or save a new one');
}

/** The present as a moment. A report has no events or requests. */
export function momentOf({ at_ms, topology, diagnosis, reports }: Report): Moment {
  const members = reports.flatMap(({ name, vitals }) => (vitals ? [{ name, vitals, events: [], requests: [] }] : []));
  return { at_ms, topology, diagnosis, members };
}

/** The problems that do not mean that something has failed. */
const HARMLESS = [
  'unconfirmed',
  'missed_writes',
  'settings_differ',
  'moving',
  'too_few_replicas',
  'not_spread',
  'uneven_shares',
  'open_access',
  'stale_reads',
  'shared_zone',
];

/** Whether something has failed: the diagnosis has a finding that is not `HARMLESS`. */
export function isTroubled({ findings }: Diagnosis): boolean {
  return findings.some(({ problem }) => !HARMLESS.includes(problem));
}

/** Whether a value has the shape of an example. Moments share objects, so those in `checked` are not checked again. */
function hasShapeOf(value: unknown, example: unknown, checked: Set<unknown>): boolean {
  if (typeof example !== 'object') {
    const isOptional = Number.isNaN(example);
    return typeof value === typeof example || (isOptional && value == null);
  }

  if (typeof value !== 'object' || value === null) return false;
  if (checked.has(value)) return true;
  checked.add(value);

  if (Array.isArray(example))
    return Array.isArray(value) && value.every((item) => hasShapeOf(item, example[0], checked));
  return Object.entries(example!).every(([name, part]) => hasShapeOf(Reflect.get(value, name), part, checked));
}

/** Whether there are members, and each has a diagnosis. The console uses the same index in both lists. */
function diagnosesEachMember({ topology: { members }, diagnosis }: Moment | Report): boolean {
  return members.length > 0 && members.length === diagnosis.members.length;
}
