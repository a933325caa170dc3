/** Tests which saved work gives way to newer work, and how stored entries are read. */
import fc from 'fast-check';
import { expect, test } from 'vitest';
import { BYTES_MAX, FORMAT, KINDS, readEntry, RUNS_MAX, surplusOf, type Entry } from './entry';

const ENTRY: Entry = {
  format: FORMAT,
  id: 'a',
  kind: 'run',
  title: 'Raft',
  detail: '',
  isBlank: false,
  fragment: '#play/raft',
  place: '#play/raft',
  savedAt: 1,
  bytes: 100,
};
const bytesOf = (entries: Entry[]) => entries.reduce((sum, { bytes }) => sum + bytes, 0);
const isWritten = ({ kind, isBlank }: Entry) => !isBlank && kind !== 'run' && kind !== 'challenge';

test('the oldest runs give way, and nothing that the visitor has written', () => {
  const entry = fc.record({
    kind: fc.constantFrom(...(Object.keys(KINDS) as Entry['kind'][])),
    isBlank: fc.boolean(),
    bytes: fc.oneof({ arbitrary: fc.nat(10_000), weight: 20 }, { arbitrary: fc.nat(BYTES_MAX / 2), weight: 1 }),
  });
  const check = (parts: Partial<Entry>[]) => {
    const entries = parts.map((part, age) => ({ ...ENTRY, ...part, id: String(age), savedAt: -age }));
    const surplus = surplusOf(entries);
    const staying = entries.filter((entry, age) => age === 0 || isWritten(entry));
    if (surplus === null) {
      expect(bytesOf(staying)).toBeGreaterThan(BYTES_MAX);
      return;
    }

    const rest = entries.filter((entry) => !surplus.includes(entry));
    expect(rest).toEqual(expect.arrayContaining(staying));
    expect(bytesOf(rest)).toBeLessThanOrEqual(BYTES_MAX);
    expect(rest.filter((entry) => !isWritten(entry)).length).toBeLessThanOrEqual(RUNS_MAX);

    const keptRuns = rest.filter((entry) => !staying.includes(entry));
    for (const gone of surplus.filter(({ isBlank }) => !isBlank)) {
      expect(keptRuns.filter((kept) => kept.isBlank || kept.savedAt < gone.savedAt)).toEqual([]);
    }
    if (entries.length <= RUNS_MAX && bytesOf(entries) <= BYTES_MAX) expect(surplus).toEqual([]);
  };
  fc.assert(fc.property(fc.array(entry, { maxLength: 150, size: 'max' }), check), { seed: 1 });
});

test('an unreadable entry is damaged, and one of a later release is left alone', () => {
  expect(readEntry('a', ENTRY)).toBe(ENTRY);
  expect(readEntry('a', { ...ENTRY, format: FORMAT + 1 })).toBeNull();
  for (const stored of [null, 'text', { ...ENTRY, kind: 'toString' }, { ...ENTRY, title: 7 }, { ...ENTRY, id: 'b' }]) {
    expect(readEntry('a', stored)).toMatchObject({ id: 'a', kind: 'damaged' });
  }
});
