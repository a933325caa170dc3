/**
 * Makes the list in the console's panel Events from a cluster's history, which has one `Moment` every five seconds.
 *
 * Each moment in which something has happened becomes an `Interval`. That lists the cluster's new headline (its health
 * in one sentence) if its state has changed, then the events of the members, and last their failed or slow requests.
 */
import { duration } from './format';
import { isTroubled, type Activity, type Moment } from './recording';

export interface Line {
  /** The members that have recorded the event or request. */
  names: string[];
  text: string;
  warns: boolean;
  /** The most times that it happened on any one of those members. */
  count: number;
}

/** The five seconds before a moment. */
export interface Interval {
  at_ms: number;
  /** The headline, if the state of the cluster has changed. */
  change: Pick<Line, 'text' | 'warns'> | undefined;
  events: Line[];
  requests: Line[];
}

/** Once the list has this many lines, no older interval is added. */
const LINES_MAX = 200;
/** A request that takes this long counts as slow. */
const SLOW_US = 100_000;

/** The latest intervals in which something has happened. The newest come first, as do the events within each. */
export function intervalsOf(moments: Moment[], { onlyWarnings = false, withRequests = false } = {}): Interval[] {
  const isShown = ({ warns }: { warns: boolean }) => warns || !onlyWarnings;
  const intervals: Interval[] = [];
  let lines = 0;

  for (let index = moments.length - 1; index >= 0 && lines < LINES_MAX; index--) {
    const moment = moments[index]!;
    const headline = newHeadline(moment, moments[index - 1]);
    const change = headline && isShown(headline) ? headline : undefined;
    const events = eventsOf(moment).filter(isShown);
    const requests = withRequests ? moment.members.flatMap(requestsOf).filter(isShown) : [];

    const added = (change ? 1 : 0) + events.length + requests.length;
    if (added > 0) intervals.push({ at_ms: moment.at_ms, change, events, requests });
    lines += added;
  }
  return intervals;
}

/** The headline of a moment, if the state of the cluster has changed since the previous one. */
function newHeadline(moment: Moment, previous: Moment | undefined): Interval['change'] {
  const { diagnosis } = moment;

  // `unconfirmed` means that the records of some member are missing. That says nothing about the cluster at that time.
  if (diagnosis.findings[0]?.problem === 'unconfirmed') return undefined;
  if (previous && healthKeyOf(previous) === healthKeyOf(moment)) return undefined;

  return { text: diagnosis.headline, warns: isTroubled(diagnosis) };
}

/** What decides whether the state has changed. The headline would not do: it counts the seconds of a silence. */
function healthKeyOf({ diagnosis: { findings, services } }: Moment): string {
  const failing = services.map(({ unreadable, unwritable, leaderless }) => [unreadable, unwritable, leaderless]);
  return JSON.stringify([findings[0]?.problem, findings[0]?.members, failing]);
}

/** The events of a moment, the newest first. Equal events of several members are one line, at the earliest time. */
function eventsOf({ members }: Moment): Line[] {
  const all = members.flatMap(({ name, events }) => events.map((event) => ({ ...event, name })));
  const oldestFirst = all.sort((one, other) => (other.ago_ms ?? 0) - (one.ago_ms ?? 0));

  const lines = new Map<string, Line>();
  for (const { name, text, warns, count } of oldestFirst) {
    const earlier = lines.get(text) ?? { names: [], count };
    lines.set(text, { names: [...earlier.names, name].sort(), text, warns, count: Math.max(count, earlier.count) });
  }
  return [...lines.values()].reverse();
}

/** The requests of a member that have failed or were slow. Each entry is the slowest of `count` that ended alike. */
function requestsOf({ name, requests }: Activity): Line[] {
  return requests
    .filter(({ error, duration_us }) => error || duration_us >= SLOW_US)
    .map(({ keyspace, operation, duration_us, error, count }) => ({
      names: [name],
      text: `a ${operation} in ${keyspace} ${error ? `ended with ${error} after` : 'took'} ${duration(duration_us)}`,
      warns: error !== null,
      // Of the successful requests, only the slowest is known to have been slow.
      count: error ? count : 1,
    }));
}
