/** What the console says before a cluster gives up copies. */
import type { Topology } from 'kv-wasm';
import { expect, test } from 'vitest';
import { lossByQuorums, lossByRemoval, lossByReplicas, membersInNoShard } from './losses';

function topologyOf(names: string[], causal: number[][] = []): Topology {
  return { members: names.map((name) => ({ name })), causal, settings: { replicas: 3 } } as unknown as Topology;
}

test('a lower N loses only the copies that the members can hold', () => {
  expect(lossByReplicas(topologyOf(['a', 'b', 'c']), 1)).toMatch(/one copy instead of 3.*lost for good/);
  expect(lossByReplicas(topologyOf(['a', 'b', 'c']), 2)).toMatch(/2 copies instead of 3.*strong then stops/);
  expect(lossByReplicas(topologyOf(['a', 'b']), 2)).toBe('');
  expect(lossByReplicas(topologyOf(['a']), 1)).toBe('');
});

test('a removal loses copies if too few members are left', () => {
  expect(lossByRemoval(['a', 'b', 'c', 'd'], 'd', 3)).toBe('');
  expect(lossByRemoval(['a', 'b', 'c'], 'c', 3)).toContain('2 copies instead of 3');
  expect(lossByRemoval(['a', 'b'], 'b', 1)).toContain('Only a will be left');
});

test('quorums must overlap', () => {
  expect(lossByQuorums({ replicas: 3, read_quorum: 1, write_quorum: 3 })).toBe('');
  expect(lossByQuorums({ replicas: 3, read_quorum: 1, write_quorum: 2 })).toContain('may miss');
});

test('a member is in no shard only once causal has shards', () => {
  expect(membersInNoShard(topologyOf(['a', 'b', 'c']))).toEqual([]);
  expect(membersInNoShard(topologyOf(['a', 'b', 'c'], [[0, 1]]))).toEqual(['c']);
});
