/**
 * Says what a cluster gives up by a change of its settings or its members.
 *
 * The nodes' own forecast covers only a single setting, and finds nothing wrong with one copy if that is what the
 * settings ask for.
 */
import type { Topology } from 'kv-wasm';
import type { Values } from './setting-changes';

/** The names of the members that are not leaving. */
export function stayingMembers({ members }: Topology): string[] {
  return members.filter(({ leaving }) => !leaving).map(({ name }) => name);
}

/** The names of the members that store nothing of `causal`. Until its first use, it has no shards. */
export function membersInNoShard({ members, causal }: Topology): string[] {
  if (causal.length === 0) return [];

  const inShards = new Set(causal.flat());
  return members.filter(({ leaving }, index) => !leaving && !inShards.has(index)).map(({ name }) => name);
}

/** What is lost if the cluster gets this number of replicas; empty if nothing is. */
export function lossByReplicas(topology: Topology, replicas: number): string {
  const members = stayingMembers(topology).length;
  return lossOfCopies(Math.min(topology.settings['replicas']!, members), Math.min(replicas, members));
}

/** What is lost if `name` leaves a cluster of these members; empty if nothing is. */
export function lossByRemoval(members: string[], name: string, replicas: number): string {
  const others = members.filter((member) => member !== name);
  if (others.length === 1) {
    const risks = 'If its disk fails, all keys are lost for good. While it is down, nothing can be read or written.';
    return `Only ${others[0]} will be left, with the only copy of every key. ${risks}`;
  }
  return lossOfCopies(Math.min(replicas, others.length + 1), Math.min(replicas, others.length));
}

/** What is lost with these quorums; empty if they overlap. */
export function lossByQuorums({ replicas, read_quorum, write_quorum }: Values): string {
  if (read_quorum! + write_quorum! > replicas!) return '';
  return `A read may miss the latest write, because R + W is not above N = ${replicas}.`;
}

function lossOfCopies(before: number, after: number): string {
  if (after >= before || after === 0) return '';

  const change = `Each key of eventual and strong will have ${after === 1 ? 'one copy' : `${after} copies`}`;
  const fewer = `${change} instead of ${before}.`;
  if (after === 1) {
    return `${fewer} If a disk fails, its keys are lost for good. While a member is down, its keys are unavailable.`;
  }
  if (after === 2) return `${fewer} A shard of strong then stops while either of its replicas is down.`;
  return fewer;
}
