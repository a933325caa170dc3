/** Says in a sentence what the requests that the page sends to a whole cluster have got, and in which seconds. */
import type { Overview, Sample } from 'kv-wasm';
import { percent, unbroken } from '../state/format';

export interface Summary {
  text: string;
  /** What follows the text in red; may be empty. */
  harm: string;
}

export type Outcomes = Pick<Sample, 'span_ms' | 'answered' | 'failed' | 'reads' | 'stale'>;

/**
 * The sentence is in the past tense, because the one before it tells of the present. A cluster that has just recovered
 * has still failed the requests of the last seconds.
 */
export function summaryOf(recent: Outcomes, keyspace: Overview['keyspace'], hasLoad: boolean): Summary {
  const { span_ms, answered, failed, reads, stale } = recent;
  if (answered + failed === 0 && !hasLoad) return { text: '', harm: '' };

  const seconds = Math.max(1, Math.round(span_ms / 1_000));
  const clause = unbroken(`In the last ${seconds} s, ${fateOf(recent)}`);

  // `causal` promises no client the latest writes of others.
  if (stale === 0 || keyspace === 'causal') return { text: `${clause}.`, harm: '' };

  const conjunction = failed === 0 ? 'but' : 'and';
  return { text: `${clause}, ${conjunction}`, harm: unbroken(`${percent(stale, reads)} of reads were stale.`) };
}

function fateOf({ answered, failed }: Outcomes): string {
  if (answered + failed === 0) return 'none of this page’s requests was answered';
  if (answered === 0) return 'all of this page’s requests failed';
  if (failed === 0) return 'all of this page’s requests succeeded';
  return `${percent(failed, answered + failed)} of this page’s requests failed`;
}
