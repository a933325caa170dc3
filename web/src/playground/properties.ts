/**
 * The properties that the user can check, and how the page describes them and their violations.
 *
 * The core checks them (`kv-sim/src/check/consistency`). Properties and guarantees are identified by its names.
 */

export const PROPERTIES: Readonly<Record<string, string>> = {
  latest: 'Reads see the latest write',
  sessions: 'Clients see their own writes',
  sound: 'Nothing is made up',
  linearizable: 'Strong keys act like a single copy',
  causal: 'Causes come before effects',
};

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
