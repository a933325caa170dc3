/**
 * Puts measured requests into sentences that say whose requests they were, and which seconds they cover.
 *
 * There are two sources, which can disagree. The "load" is the generated clients of `kv play`, which count all that they
 * send. The members count the requests of all clients, but only those that reach a member which reports.
 */
import { percent, unbroken } from '../state/format';
import type { Keyspace } from './keys';
import type { Measurement, Sample } from './samples';

/** What a member's rates and times cover. It measures from one of its last two records, which are 5 s apart. */
export const MEMBERS_PERIOD = '2–7 s';

/** The beginning of a line on a card, which has room for only a few words. */
export function scopeOf({ loadSpanMs }: Sample): string {
  return loadSpanMs === undefined ? `At members, last ${MEMBERS_PERIOD}` : `Load, last ${loadSpanMs / 1_000} s`;
}

/** What the generated clients have got. `harm` follows the text in red, and may be empty. */
export function describeLoad(measured: Measurement, keyspace: Keyspace): { text: string; harm: string } {
  const { span_ms, answered, failed, reads, stale } = measured;
  const period = `In the last ${span_ms / 1_000} s`;
  if (answered + failed === 0) return { text: unbroken(`${period}, no request of the load has ended.`), harm: '' };

  const text = `${period}, ${outcomeOf(answered, failed, 'of the load')}.`;
  // `causal` promises no client the latest writes of others.
  const harm = stale > 0 && keyspace !== 'causal' ? `${percent(stale, reads)} of its reads were stale.` : '';
  return { text: unbroken(text), harm: unbroken(harm) };
}

/** What the members have counted; empty if they have had no request. */
export function describeMembers({ answered, failed }: Sample): string {
  if (answered + failed === 0) return '';

  // A line could break at the dash.
  const period = MEMBERS_PERIOD.replace('–', ' to ');
  return unbroken(`In the last ${period}, ${outcomeOf(answered, failed, 'at the members that report')}.`);
}

function outcomeOf(answered: number, failed: number, whose: string): string {
  if (failed === 0) return `every request ${whose} succeeded`;
  if (answered === 0) return `every request ${whose} failed`;
  return `${percent(failed, answered + failed)} of the requests ${whose} failed`;
}
