/**
 * The properties that the user can check, and how the page describes them and their violations.
 *
 * The core checks them (`kv-core/sim/src/checker`). Properties and guarantees are identified by its names.
 */
import type { VerdictObject } from 'kv-wasm';

/** The properties in the verdict strip. */
export const PROPERTIES: Readonly<Record<string, { label: string; meaning: string }>> = {
  latest: {
    label: 'Reads see the latest write',
    meaning:
      'Every operation sees everything that was written or read before it began. '
      + 'This includes writes, because they read the key first.',
  },
  sessions: {
    label: 'Clients see their writes',
    meaning: 'No client sees less than it wrote or saw before, whichever node it asks.',
  },
  sound: {
    label: 'Nothing is made up',
    meaning: 'Each version belongs to one write, failed writes have no effect, and valid requests are accepted.',
  },
  linearizable: {
    label: 'Acts like a single copy',
    meaning:
      'In the strong keyspace, a single order of all operations explains every answer, '
      + 'and each operation takes effect between its request and its answer.',
  },
  causal: {
    label: 'Causes come before effects',
    meaning:
      'In the causal keyspace, a client that has seen a write also sees everything that its writer had seen, '
      + 'and all clients agree on the order of writes.',
  },
};

/** A property that only a search can check, because all faults must have ended. */
export const RECOVERS = {
  label: 'The cluster recovers',
  meaning:
    'A few seconds after the last fault has ended, the cluster is healthy, every request was answered, '
    + 'and all copies agree.',
};

/** The verdicts to show. A property that was checked on no operations holds trivially, so it is left out. */
export function relevantVerdicts(verdicts: readonly VerdictObject[]): VerdictObject[] {
  return verdicts.filter(({ checked, result }) => checked > 0 || result === 'wrong');
}

const VIOLATIONS: Readonly<Record<string, string>> = {
  'no lost update': 'A client missed the latest write',
  'no lost write': 'An acknowledged write is gone',
  'no resurrection': 'A replaced value came back',
  'read your writes': 'A client did not see its own write',
  'monotonic reads': 'A client saw less than it had seen before',
  'monotonic writes': 'A client’s writes took effect out of order',
  'writes follow reads': 'A write took effect before what its client had read',
  'one value per dot': 'One version has two values',
  'failed writes have no effect': 'A failed write took effect',
  'valid requests are accepted': 'A valid request was refused',
  durability: 'A node claimed to have stored what its disk did not hold',
  'answers in time': 'A request was not answered in time',
  'time to live': 'A value or session expired too early or too late',
  linearizability: 'No single order explains the answers',
  quorum: 'Too few nodes took part in an answer',
  recovery: 'The cluster did not recover',
  convergence: 'Copies of a key stayed different',
  'bounded queues': 'A queue grew without bound',
};

/** The headline for the violation of a guarantee. */
export function violationTitle(guarantee: string): string {
  return VIOLATIONS[guarantee] ?? `Broken guarantee: ${guarantee}`;
}
