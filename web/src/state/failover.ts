/**
 * The story after a crash of the leader: how the metadata group elects a new leader.
 *
 * It replaces the normal story until the next fault or repair, or until the user goes back to a moment
 * before the crash.
 */
import type { Mark } from 'kv-wasm';
import { NodeFlag, Role, type Frame } from '../sim/frame';
import { formatSpan, nodeName } from './format';
import { leaderOf, type LeaderPeriod } from './raft';
import { listed, nodesDown, type Story } from './story';

/** A leader of the metadata group that the user killed. */
export interface KilledLeader {
  readonly node: number;
  /** The term that it led. */
  readonly term: number;
  /** The simulated time of the crash, in microseconds. */
  readonly at: number;
}

/** The leader that the latest fault up to a moment has killed; null if that fault was something else. */
export function killedLeader(
  marks: readonly Mark[],
  leaders: readonly LeaderPeriod[],
  now: number,
): KilledLeader | null {
  const fault = marks.findLast(({ kind, at_us }) => kind === 'fault' && at_us <= now);
  const leader = fault && leaders.findLast(({ from }) => from <= fault.at_us);
  if (!fault || !leader || fault.text !== `crash ${nodeName(leader.node)}`) return null;
  return { node: leader.node, term: leader.term, at: fault.at_us };
}

/** The story of the election; null if it is over. `electedAt` is when the current leader was elected. */
export function failoverStory(
  frame: Frame,
  killed: KilledLeader | null,
  playing: boolean,
  electedAt: number | null,
): Story | null {
  if (killed === null || frame.now < killed.at || (frame.nodes.flags[killed.node]! & NodeFlag.up) !== 0) return null;
  const name = nodeName(killed.node);
  const down = nodesDown(frame);
  const suggestion = {
    label: down.length > 1 ? 'Bring them back' : `Bring ${name} back`,
    commands: down.map((node) => `restart ${nodeName(node)}`),
  };
  const leader = leaderOf(frame);
  if (leader !== null && frame.nodes.term[leader]! > killed.term) {
    return { text: newLeaderText(frame, leader, killed, electedAt), suggestion };
  }
  const rivals = [...frame.nodes.role].flatMap((role, node) => (role === Role.candidate ? nodeName(node) : []));
  if (rivals.length > 1) {
    return { text: `${listed(rivals)} are candidates at once. If the vote is split, a new term begins.`, suggestion };
  }
  const candidate = [...frame.nodes.role].findIndex((role) => role === Role.candidate || role === Role.preCandidate);
  if (candidate >= 0) {
    const standing = nodeName(candidate);
    const text =
      frame.nodes.role[candidate] === Role.preCandidate
        ? `${standing} has waited long enough. Before it starts a new term, it asks whether it would be elected.`
        : `${standing} is a candidate in term ${frame.nodes.term[candidate]} and needs the votes of a majority.`;
    return { text, suggestion };
  }
  const crash = `${name} led the metadata group in term ${killed.term} and is down.`;
  const canElect = frame.nodes.election.some((at) => at >= 0);
  if (!canElect) {
    return { text: `${crash} No running node can vote, so membership changes wait until it is back.`, suggestion };
  }
  const hint = playing ? '' : ' Press play.';
  return {
    text: `${crash} Watch the arcs: the first node whose timer runs out asks for votes.` + hint,
    suggestion,
  };
}

function newLeaderText(frame: Frame, leader: number, killed: KilledLeader, electedAt: number | null): string {
  const delay =
    electedAt === null || electedAt < killed.at
      ? ''
      : `, ${formatSpan(electedAt - killed.at)} after ${nodeName(killed.node)} crashed`;
  const text = `${nodeName(leader)} leads in term ${frame.nodes.term[leader]}${delay}.`;
  const commit = frame.nodes.commit[leader]!;
  return commit === frame.nodes.last[leader]!
    ? `${text} Its log is committed up to entry ${commit}, so members can join and leave again.`
    : `${text} Membership changes wait until a majority has stored its first entry.`;
}
