/**
 * Fills the playground's cards with measurements of real nodes.
 *
 * A card has sliders for related settings, and one line on their "effect", such as "n1 suspects n3." That line is empty
 * if the reports measure nothing about those settings.
 */
import type { Card, MemberReport, Topology, Word } from 'kv-wasm';
import { cards } from 'virtual:controls';
import { count } from '../state/format';
import type { Cluster } from './cluster.svelte';
import { duration, perSecond } from './format';
import type { Keyspace } from './keys';
import { scopeOf } from './request-sentences';
import { forKeyspace, type Sample } from './samples';
import { SERVERS_PER_SHARD_MIN } from './settings.svelte';

const plain = (text: string): Word => ({ text, tone: 'plain' });

export function cardsOf(cluster: Cluster, keyspace: Keyspace): Card[] {
  const effects = effectsOf(cluster, keyspace);
  return cards[keyspace].map((card) => {
    const effect = effects[card.sliders[0]!] ?? plain('');
    // In the playground, a card may also offer a fault that makes its sliders matter. Here, none does.
    return { ...card, effect, offer: undefined };
  });
}

/** The effects by the name of the first slider of a card. Only the present has the reports for them. */
function effectsOf({ isLive, isOld, latest, liveSamples }: Cluster, keyspace: Keyspace): Record<string, Word> {
  const sample = liveSamples.at(-1);
  if (!isLive || isOld || !latest || !sample) return {};

  return {
    replicas: describeRequests(forKeyspace(sample, keyspace)),
    gossip_interval_ms: describeSuspicion(latest.reports),
    shards: describeResharding(latest.topology),
    election_timeout_ms: describeLeadership(latest.reports),
    requests: plain(`${scopeOf(sample)}: ${perSecond(sample.answered)} answers/s.`),
  };
}

function describeRequests(sample: Sample): Word {
  const { stale, reads, p99_us } = sample;
  const scope = scopeOf(sample);

  if (stale > 0) return { text: `${scope}: ${stale} of ${count(reads, 'read')} stale.`, tone: 'old' };
  return plain(p99_us === null ? `${scope}: no answers.` : `${scope}: p99 ${duration(p99_us)}.`);
}

function describeResharding({ members, progress }: Topology): Word {
  if (progress) return plain('Keys are moving.');
  return plain(members.length < 2 * SERVERS_PER_SHARD_MIN ? 'Two shards need four servers.' : '');
}

function describeSuspicion(reports: MemberReport[]): Word {
  for (const { name, suspected = {} } of reports) {
    const suspects = Object.keys(suspected);
    if (suspects.length > 0) return plain(`${name} suspects ${suspects.join(', ')}.`);
  }
  return plain('No member is suspected.');
}

function describeLeadership(reports: MemberReport[]): Word {
  const leaders: { name: string; term: number }[] = [];
  for (const { name, groups = [] } of reports) {
    for (const { shard, leader, term } of groups) {
      const isStrongShard = shard != null;
      if (isStrongShard && leader === name) leaders.push({ name, term });
    }
  }

  const [first] = leaders;
  if (!first) return plain('No member that reports leads.');
  if (leaders.length > 1) return plain(`${count(leaders.length, 'leader')}.`);
  return plain(`${first.name} leads in term ${first.term}.`);
}
