/** Tests the story after the leader was killed, from the crash to the next leader. */
import { describe, expect, it } from 'vitest';
import { NodeFlag, Role, type Frame } from '../sim/frame';
import { emptyFrame } from '../sim/sample';
import { failoverStory, killedLeader } from './failover';

const killed = { node: 0, term: 2, at: 5e6 };

function frame(roles: number[], { term = 2, commit = 9, now = 6e6 } = {}): Frame {
  const empty = emptyFrame(roles.length);
  roles.forEach((role, node) => {
    empty.nodes.flags[node] = (role === Role.none ? 0 : NodeFlag.up) | (role === Role.leader ? NodeFlag.leader : 0);
    empty.nodes.role[node] = role;
    empty.nodes.election[node] = role === Role.follower ? 7e6 : -1;
    empty.nodes.term[node] = term;
    empty.nodes.last[node] = 9;
    empty.nodes.commit[node] = commit;
  });
  return { ...empty, now };
}

const { none, follower, learner, preCandidate, candidate, leader } = Role;
const text = (shown: Frame, playing = true, electedAt: number | null = null) =>
  failoverStory(shown, killed, playing, electedAt)?.text;

describe('killing the leader', () => {
  it('is recognized from the run alone', () => {
    const leaders = [{ node: 0, term: 2, from: 1e6, to: 9e6 }];
    const after = (text: string, now: number) =>
      killedLeader([{ index: 0, at_us: 5e6, kind: 'fault', text }], leaders, now);
    expect(after('crash n1', 6e6)).toEqual(killed);
    expect(after('crash n1', 4e6)).toBeNull();
    expect(after('crash n2', 6e6)).toBeNull();
  });

  it('names all candidates of a split vote', () => {
    expect(text(frame([none, candidate, candidate]))).toContain('n2 and n3 are candidates');
  });

  it('is followed by a story of the election', () => {
    expect(text(frame([none, follower, follower]))).toMatch(/Watch the arcs.*votes\.$/);
    expect(text(frame([none, follower, follower]), false)).toContain('Press play');
    expect(text(frame([none, preCandidate, follower]))).toContain('n2 has waited long enough');
    expect(text(frame([none, follower, candidate], { term: 3 }))).toContain('n3 is a candidate in term 3');
    const fresh = frame([none, follower, leader], { term: 3, commit: 8 });
    expect(text(fresh, true, 6.5e6)).toMatch(/^n3 leads in term 3, 1.5 s after n1 crashed\..*wait/);
    expect(text(frame([none, follower, leader], { term: 3 }))).toContain('join and leave again');
  });

  it('says so if no running node can vote', () => {
    expect(text(frame([none, learner]))).toContain('No running node can vote');
  });

  it('does not mistake a leader of the same term for a new one', () => {
    expect(text(frame([none, leader, follower], { term: 2 }))).toContain('Watch the arcs');
  });

  it('suggests restarting the node, and has no story once it runs or before it crashed', () => {
    expect(failoverStory(frame([none, follower]), killed, true, null)?.suggestion?.commands).toEqual(['restart n1']);
    expect(failoverStory(frame([follower, leader], { term: 3 }), killed, true, null)).toBeNull();
    expect(failoverStory(frame([none, follower], { now: 4e6 }), killed, true, null)).toBeNull();
    expect(failoverStory(frame([none, follower]), null, true, null)).toBeNull();
  });
});
