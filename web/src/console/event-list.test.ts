/** The order of the panel Events. */
import { expect, test } from 'vitest';
import { intervalsOf } from './event-list';
import type { Moment } from './recording';

/** `logs` has the events of each member, each with its age. Every member has also seen a slow write. */
function moment(headline: string, problems: string[], logs: Record<string, Record<string, number>>): Moment {
  const members = Object.entries(logs).map(([name, log]) => ({
    name,
    events: Object.entries(log).map(([text, ago_ms]) => ({ text, ago_ms, warns: false, count: 1 })),
    requests: [{ keyspace: 'strong', operation: 'write', duration_us: 182_000, error: null, count: 1 }],
  }));
  const findings = problems.map((problem) => ({ problem, members: [2] }));
  return { at_ms: 0, diagnosis: { headline, findings, services: [] }, members } as unknown as Moment;
}

test('an outage is listed once, with the events of all members by time', () => {
  const moments = [
    moment('Healthy.', [], { n1: {} }),
    moment('Silent for 4 s.', ['silent'], { n1: { down: 900, suspected: 100 }, n2: { down: 800, leads: 500 } }),
    moment('Silent for 9 s.', ['silent'], { n1: {} }),
  ];
  const intervals = intervalsOf(moments);
  expect(intervals.map(({ change }) => change?.text)).toEqual(['Silent for 4 s.', 'Healthy.']);
  expect(intervals[0]!.events.map((line) => `${line.names} ${line.text}`)).toEqual([
    'n1 suspected',
    'n2 leads',
    'n1,n2 down',
  ]);
  expect(intervalsOf(moments, { withRequests: true }).map(({ requests }) => requests.length)).toEqual([1, 2, 1]);
  expect(intervalsOf(moments, { onlyWarnings: true, withRequests: true })).toHaveLength(1);
});
