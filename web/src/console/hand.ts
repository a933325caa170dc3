/**
 * Carries out what the user does in the console's picture of a cluster, such as crashing a server with a click.
 *
 * That works only under `kv play`, whose gateway controls the processes and the links of its nodes. On any other
 * cluster, a click only inspects.
 */
import type { Hand, Verb } from '../stage/acts';
import type { Attempt } from './attempt.svelte';
import type { Cluster } from './cluster.svelte';

/** The words of `kv play` for the acts on a single process. */
const GATEWAY_ORDERS: Partial<Record<Verb, string>> = {
  crash: 'kill',
  start: 'restart',
  freeze: 'pause',
  wake: 'resume',
};

/** The acts that `kv play` can carry out, each with its word in the charts. */
const CHART_LABELS: Partial<Record<Verb, string>> = {
  crash: 'killed',
  start: 'started',
  freeze: 'frozen',
  wake: 'woken',
  split: 'cut off',
  cut: 'cut',
  repair: 'repaired',
};

/** The fault that `kv play` causes between two nodes. */
export function faultOf({ gateway }: Cluster, ends: string[]) {
  const link = gateway?.links.find(({ between }) => between.every((name) => ends.includes(name)));
  return link?.fault ?? { cut: false, delay_ms: 0 };
}

export function handOf(cluster: Cluster, attempt: Attempt, inspect: Hand['inspect']): Hand {
  const changeLink = (between: string[], change: { cut: boolean }) =>
    cluster.tellGateway({ link: { between, ...faultOf(cluster, between), ...change } });

  /** The operands are one node, or the two ends of a link. A split has one operand for a side, such as "n1-n2". */
  async function make(verb: Verb, operands: string[]) {
    const order = GATEWAY_ORDERS[verb];
    if (order) await cluster.tellGateway({ [order]: operands[0] });
    else if (verb === 'split') await cutOffFromOthers(operands[0]!.split('-'));
    else await changeLink(operands, { cut: verb === 'cut' });

    cluster.mark(`${operands.join('–')} ${CHART_LABELS[verb]}`);
  }

  async function cutOffFromOthers(side: string[]) {
    const others = Object.keys(cluster.gateway!.nodes).filter((name) => !side.includes(name));
    for (const one of side) {
      for (const other of others) await changeLink([one, other], { cut: true });
    }
  }

  return {
    can: (verb) => cluster.isLive && cluster.gateway !== null && verb in CHART_LABELS,
    make: (verb, ...operands) => void attempt.run(() => make(verb, operands)),
    inspect,
  };
}
