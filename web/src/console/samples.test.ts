/** What the charts of real nodes are made of. */
import type { Vitals } from 'kv-wasm';
import { expect, test } from 'vitest';
import { frameAt, merged, onsetsOf, sampleOf } from './samples';
import type { Moment } from './recording';

/** A cluster in which only n1 has reported. It has served 600 requests per minute, of which 60 have failed. */
function momentAt(seconds: number, problems: string[] = []): Moment {
  const vitals = { requests_per_minute: 600, failures_per_minute: 60, request_p99_us: 900 } as Vitals;
  return {
    at_ms: 1_000 * seconds,
    topology: { members: [{ name: 'n1' }, { name: 'n2' }], owners: [[0, 1]] },
    diagnosis: { findings: problems.map((problem) => ({ problem, members: [1] })), under_replicated_partitions: 0 },
    members: [{ name: 'n1', vitals, events: [], requests: [] }],
  } as unknown as Moment;
}

test('the generated clients take the place of the members only while they send', () => {
  const idle = { span_ms: 3_000, answered: 0, failed: 0, reads: 0, stale: 0, p99_us: null };
  expect(sampleOf(momentAt(0), [], { keyspace: 'eventual', measured: idle })).toMatchObject({
    answered: 540,
    failed: 60,
    reads: 0,
    p99_us: 900,
  });

  const busy = { ...idle, answered: 20, failed: 10, reads: 8, stale: 1, p99_us: 70 };
  expect(sampleOf(momentAt(0), [], { keyspace: 'eventual', measured: busy })).toMatchObject({
    answered: 400,
    failed: 200,
    stale: 1,
    p99_us: 70,
  });
});

test('the recording fills the gaps of the live samples, and a time without either stays empty', () => {
  const samplesAt = (...times: number[]) => times.map((seconds) => sampleOf(momentAt(seconds)));
  const samples = merged(samplesAt(61, 62, 200), samplesAt(50, 55, 60, 65));

  const known = samples.filter(({ underReplicatedPartitions }) => underReplicatedPartitions !== null);
  expect(known.map(({ frame }) => frame)).toEqual([50, 55, 61, 62, 65, 200].map((seconds) => frameAt(1_000 * seconds)));
  expect(samples.at(-2)).toMatchObject({ frame: frameAt(195_000), underReplicatedPartitions: null, p99_us: null });
});

test('each outage is marked once, and a choice of the operator never', () => {
  const problems = [[], ['stale_reads'], ['disk_full'], ['disk_full'], [], ['silent']];
  const onsets = onsetsOf(problems.map((found, index) => momentAt(5 * index, found)));

  expect(onsets).toEqual([
    { frame: frameAt(10_000), label: 'n2: disk full' },
    { frame: frameAt(25_000), label: 'n2: silent' },
  ]);
});

test('an outage is named after the member that has failed, even if a missing leader was noticed first', () => {
  const withoutLeader = momentAt(5, ['no_leader']);
  withoutLeader.diagnosis.findings[0]!.members = [];
  const onset = frameAt(5_000);
  expect(onsetsOf([withoutLeader])).toEqual([{ frame: onset, label: 'no leader' }]);

  const moments = [withoutLeader, momentAt(10, ['silent']), momentAt(15, ['disk_full'])];
  expect(onsetsOf(moments)).toEqual([{ frame: onset, label: 'n2: silent' }]);
});

test('a member that fails during the trouble of another gets its own mark', () => {
  const slow = momentAt(5, ['disk_full']);
  slow.diagnosis.findings[0]!.members = [0];

  expect(onsetsOf([slow, momentAt(10, ['silent']), { ...slow, at_ms: 15_000 }])).toEqual([
    { frame: frameAt(5_000), label: 'n1: disk full' },
    { frame: frameAt(10_000), label: 'n2: silent' },
  ]);
});
