/**
 * The text above the stage: what is going on, and one suggestion for what to do next.
 *
 * The story depends only on the frame and on the actions so far, never on time. If several things are broken at
 * once, it only names them.
 */
import type { ActionLine } from 'kv-wasm';
import { NodeFlag, type Frame } from '../sim/frame';
import { count, nodeName } from './format';
import { networkPartition, type NetworkPartition } from './partition';

export interface Story {
  readonly text: string;
  readonly suggestion: { readonly label: string; readonly commands: string[] } | null;
}

/** What the user has already tried on this branch, up to the moment shown. */
export interface PastActions {
  readonly crashed: boolean;
  readonly cut: boolean;
  /** The nodes that were wiped and not restarted since. */
  readonly wiped: readonly number[];
}

export const noActions: PastActions = { crashed: false, cut: false, wiped: [] };

/** The past actions after another one. */
export function withAction(past: PastActions, { node, text }: Pick<ActionLine, 'node' | 'text'>): PastActions {
  const others = past.wiped.filter((other) => other !== node);
  switch (text.split(' ')[0]) {
    case 'crash':
      return { ...past, crashed: true };
    case 'restart':
      return { ...past, wiped: others };
    case 'wipe':
      return { ...past, wiped: node === undefined ? others : [...others, node] };
    case 'cut':
    case 'partition':
      return { ...past, cut: true };
    default:
      return past;
  }
}

/** The current quorums of the cluster: R and W. */
export interface Quorums {
  readonly read: number;
  readonly write: number;
}

/** The story of this moment. */
export function story(frame: Frame, past: PastActions, quorums: Quorums): Story {
  const silent = silentNodes(frame, past);
  const partition = networkPartition(frame);
  if (silent.length > 0 && partition !== null) return silentAndPartitioned(silent, partition);
  if (silent.length > 1) return severalSilent(frame, silent, quorums);
  if (silent.length === 1) return oneSilent(frame, silent[0]!, quorums);
  if (partition !== null) return partitioned(frame, partition, quorums);
  return healthy(frame, past);
}

function healthy(frame: Frame, past: PastActions): Story {
  const nodes = frame.nodes.count;
  if (frame.replicas === 0) {
    const text =
      nodes === 1 ? 'One node starts a cluster.' : `${nodes} nodes form a cluster: n1 starts it, and the others join.`;
    return { text, suggestion: null };
  }
  if (!past.crashed) {
    const victim = Math.min(2, nodes - 1);
    const copies = replicasOf(frame);
    const where = copies < nodes ? `${copies} of them` : 'each of them';
    const text =
      nodes === 1
        ? 'Clients read and write on one node, which stores every key. Kill it and see what the clients get.'
        : `Clients read and write on ${nodes} nodes, and every key is stored on ${where}. Kill one and see who notices.`;
    const name = nodeName(victim);
    return { text, suggestion: { label: `Kill ${name} now`, commands: [`crash ${name}`] } };
  }
  if (!past.cut && nodes > 1) {
    return {
      text:
        'A restarted node recovers its data from its log, so no acknowledged write is lost. '
        + 'The other nodes then send it the writes that it missed. Now cut the link between two nodes.',
      suggestion: { label: 'Cut n1 from n2', commands: ['cut n1 n2', 'cut n2 n1'] },
    };
  }
  return {
    text:
      'Everything works again. Click any node or link, or drag any slider. '
      + 'Share copies a link that replays this run exactly.',
    suggestion: null,
  };
}

/** Why a node does not answer. */
type Reason = 'down' | 'damaged' | 'wiped' | 'halted' | 'suspended';

interface SilentNode {
  readonly node: number;
  readonly reason: Reason;
}

/** What to say about nodes that do not answer, after the name of one or several of them. */
const REASONS: Readonly<Record<Reason, { readonly one: string; readonly several: string }>> = {
  down: { one: 'has lost power', several: 'have lost power' },
  damaged: {
    one: 'cannot start because its disk is damaged',
    several: 'cannot start because their disks are damaged',
  },
  wiped: { one: 'has lost its disk', several: 'have lost their disks' },
  halted: { one: 'has halted because its disk failed', several: 'have halted because their disks failed' },
  suspended: { one: 'is suspended', several: 'are suspended' },
};

/** The nodes that do not answer. */
function silentNodes(frame: Frame, past: PastActions): SilentNode[] {
  const silent: SilentNode[] = [];
  for (let node = 0; node < frame.nodes.count; node += 1) {
    const flags = frame.nodes.flags[node]!;
    if ((flags & NodeFlag.halted) !== 0) silent.push({ node, reason: 'halted' });
    else if ((flags & NodeFlag.damaged) !== 0) silent.push({ node, reason: 'damaged' });
    else if ((flags & NodeFlag.up) === 0) silent.push({ node, reason: past.wiped.includes(node) ? 'wiped' : 'down' });
    else if ((flags & NodeFlag.paused) !== 0) silent.push({ node, reason: 'suspended' });
  }
  return silent;
}

/** The commands that bring a node back. A halted node is still running, so it must crash first. */
function recovery({ node, reason }: SilentNode): string[] {
  const name = nodeName(node);
  if (reason === 'suspended') return [`resume ${name}`];
  if (reason === 'damaged') return [`wipe ${name}`, `restart ${name}`];
  return reason === 'halted' ? [`crash ${name}`, `restart ${name}`] : [`restart ${name}`];
}

/** On how many nodes each key is stored. A small cluster has fewer than N. */
function replicasOf({ nodes, replicas }: Frame): number {
  return Math.min(nodes.count, replicas);
}

function oneSilent(frame: Frame, silent: SilentNode, quorums: Quorums): Story {
  const { node, reason } = silent;
  const name = nodeName(node);
  const needed = Math.max(quorums.read, quorums.write);
  const copies = replicasOf(frame);
  const left = `${copies - 1} of ${copies} copies`;
  const others = frame.nodes.count - 1;
  const labels: Partial<Record<Reason, string>> = {
    suspended: `Resume ${name}`,
    damaged: 'Wipe its disk and restart',
  };
  const suggestion = { label: labels[reason] ?? `Bring ${name} back`, commands: recovery(silent) };
  const tell = (text: string): Story => ({ text: `${name} ${REASONS[reason].one}. ${text}`, suggestion });
  if (others === 0) return tell('No other node has the keys, so every request fails until it is back.');
  if (copies - needed < 1) {
    return tell(
      `A quorum of ${needed} out of ${copies} copies tolerates no failure: `
        + `requests for the keys of ${name} can fail until it is back or the quorum is lowered.`,
    );
  }
  if (reason === 'damaged') {
    return tell(
      'It may have lost acknowledged data. With an empty disk, it joins as a new node '
        + `and gets its data from the others, which still have ${left}.`,
    );
  }
  const suspects = frame.nodes.suspectedBy[node]!;
  if (suspects * 2 > others) {
    return tell(
      `${suspects} of ${count(others, 'other node')} suspect it is down, because they have not heard from `
        + `it for too long. It still owns its keys, and the others still have ${left}.`,
    );
  }
  if (reason === 'wiped') {
    return tell(
      'When it restarts, it is a new node with the same name and gets its data from the others, '
        + `which still have ${left}.`,
    );
  }
  return tell(
    `No other node has noticed yet, and none needs to: reads and writes need only ${needed} of ${copies} copies.`,
  );
}

function severalSilent(frame: Frame, silent: readonly SilentNode[], quorums: Quorums): Story {
  const needed = Math.max(quorums.read, quorums.write);
  const spare = Math.max(0, replicasOf(frame) - needed);
  const reasons = silentText(silent);
  const suggestion = { label: 'Bring them back', commands: silent.flatMap(recovery) };
  if (silent.length === frame.nodes.count) {
    return { text: `${reasons} No node is left to answer, so every request fails.`, suggestion };
  }
  if (silent.length <= spare) return { text: `${reasons} Every key still has a quorum.`, suggestion };
  const missing = spare === 0 ? 'a copy' : `more than ${count(spare, 'copy', 'copies')}`;
  return {
    text:
      `${reasons} Keys with ${missing} on these nodes have no quorum: requests for them fail, `
      + 'and a write is acknowledged only if it is safe.',
    suggestion,
  };
}

/** Which nodes do not answer and why, as a sentence. */
function silentText(silent: readonly SilentNode[]): string {
  const first = silent[0]!;
  if (silent.length > 1 && silent.every(({ reason }) => reason === first.reason)) {
    return `${names(silent.map(({ node }) => node))} ${REASONS[first.reason].several}.`;
  }
  const parts = silent.map(({ node, reason }) => `${nodeName(node)} ${REASONS[reason].one}`);
  return `${listed(parts)}.`;
}

function silentAndPartitioned(silent: readonly SilentNode[], partition: NetworkPartition): Story {
  return {
    text:
      `${silentText(silent)} Also, ${partitionText(partition)}. `
      + 'Once the other nodes notice, they refuse requests that cannot reach a quorum.',
    suggestion: { label: 'Repair everything', commands: [...silent.flatMap(recovery), 'heal'] },
  };
}

function partitioned(frame: Frame, partition: NetworkPartition, quorums: Quorums): Story {
  const suggestion = { label: 'Heal the network', commands: ['heal'] };
  const cuts = capitalized(partitionText(partition));
  if (partition.sides.length < 2) {
    const detour = partition.links.length === 1 ? 'but the others reach both' : 'but every cut has a detour';
    const text = partition.oneWay
      ? `${cuts}. Because of failures like this, healthy nodes disagree about which nodes are up.`
      : `${cuts}, ${detour}. Gossip takes the detour, so no node is suspected for long.`;
    return { text, suggestion };
  }
  const copies = replicasOf(frame);
  const [least, most] = [Math.min(quorums.read, quorums.write), Math.max(quorums.read, quorums.write)];
  if (least < 2) {
    const operations = most < 2 ? 'reads and writes' : quorums.read < 2 ? 'reads' : 'writes';
    return {
      text:
        `${cuts}. One copy is enough for ${operations}, so each side keeps serving them `
        + 'for the keys that it stores, but misses what is written elsewhere.',
      suggestion,
    };
  }
  return {
    text:
      `${cuts}. A key can be read and written only on a side with ${most} of its ${copies} copies. `
      + 'Elsewhere, requests fail rather than return old data.',
    suggestion,
  };
}

/** The text with a capital letter, unless it begins with the name of a node. */
function capitalized(text: string): string {
  return /^n\d/.test(text) ? text : text.charAt(0).toUpperCase() + text.slice(1);
}

/** What the cuts of the network mean, as a clause. */
function partitionText({ links, sides, oneWay }: NetworkPartition): string {
  const { from, to } = links[0]!;
  const [a, b] = [nodeName(from), nodeName(to)];
  if (sides.length < 2 && links.length > 1) {
    return `${count(links.length, 'link')} are cut${oneWay ? ', some of them in one direction' : ''}`;
  }
  if (links.length === 1) {
    return oneWay
      ? `${b} no longer hears from ${a}, but ${a} still hears from ${b}`
      : `${a} and ${b} cannot reach each other`;
  }
  if (sides.length > 2) {
    return oneWay
      ? `the links between ${sides.length} parts of the network work in at most one direction`
      : `the network is split into ${sides.length} parts`;
  }
  const [smaller, larger] = [...sides].sort((one, other) => one.length - other.length);
  const others = `the other ${count(larger!.length, 'node')}`;
  if (oneWay) return `the links from ${names(smaller!)} to ${others} work in at most one direction`;
  return smaller!.length === 1
    ? `${names(smaller!)} is cut off from all others`
    : `${names(smaller!)} cannot reach ${others}`;
}

/** The names of the nodes, or only their number if there are many. */
function names(nodes: readonly number[]): string {
  return nodes.length > 6 ? count(nodes.length, 'node') : listed(nodes.map(nodeName));
}

/** Joins texts as in a sentence, such as "n1, n2 and n3". */
export function listed(texts: readonly string[]): string {
  return texts.length < 2 ? texts.join() : `${texts.slice(0, -1).join(', ')} and ${texts.at(-1)}`;
}

/** The indexes of the nodes that are down. */
export function nodesDown(frame: Frame): number[] {
  const nodes = Array.from({ length: frame.nodes.count }, (_, node) => node);
  return nodes.filter((node) => (frame.nodes.flags[node]! & NodeFlag.up) === 0);
}
