/**
 * What each kind of message looks like: the hue shows its family, the shape its kind, and replies are hollow.
 *
 * The hues come from the palette of Okabe and Ito, which colour-blind people can distinguish. Each theme uses those
 * with enough contrast. Raft messages are black, or white in the dark theme.
 */

export type Family = 'client' | 'replication' | 'gossip' | 'membership' | 'handoff' | 'raft';
export type Shape = 'dot' | 'circle' | 'square' | 'triangle' | 'diamond';

export interface Look {
  readonly family: Family;
  readonly shape: Shape;
  /** Whether it is a reply. Replies are drawn hollow. */
  readonly reply: boolean;
}

/** The families in the order of the legend. */
export const FAMILIES: readonly { family: Family; label: string; meaning: string }[] = [
  { family: 'client', label: 'Clients', meaning: 'Requests from clients, and the answers' },
  {
    family: 'replication',
    label: 'Replication',
    meaning: 'Squares write, circles read, and triangles forward a request; replies are hollow',
  },
  { family: 'gossip', label: 'Gossip', meaning: 'Heartbeats and settings' },
  { family: 'membership', label: 'Membership', meaning: 'Joining the cluster, and new layouts' },
  {
    family: 'raft',
    label: 'Raft',
    meaning:
      'Nodes agree on changes to the cluster and to strong keys: squares append entries, '
      + 'triangles ask for votes, and dots announce the leader; replies are hollow',
  },
  {
    family: 'handoff',
    label: 'Hand-off, repair',
    meaning:
      'Squares carry keys to new owners, and to owners that missed them. Circles find out which keys these are; '
      + 'replies are hollow',
  },
];

const LOOKS: Readonly<Record<string, Look>> = {
  store: { family: 'replication', shape: 'square', reply: false },
  stored: { family: 'replication', shape: 'square', reply: true },
  fetch: { family: 'replication', shape: 'circle', reply: false },
  fetched: { family: 'replication', shape: 'circle', reply: true },
  forward: { family: 'replication', shape: 'triangle', reply: false },
  forwarded: { family: 'replication', shape: 'triangle', reply: true },
  strong_ask: { family: 'replication', shape: 'triangle', reply: false },
  strong_answer: { family: 'replication', shape: 'triangle', reply: true },
  causal_forward: { family: 'replication', shape: 'triangle', reply: false },
  causal_answer: { family: 'replication', shape: 'triangle', reply: true },
  causal_updates: { family: 'replication', shape: 'square', reply: false },
  causal_have: { family: 'handoff', shape: 'circle', reply: false },
  causal_behind: { family: 'handoff', shape: 'circle', reply: true },
  causal_copy: { family: 'handoff', shape: 'circle', reply: false },
  causal_page: { family: 'handoff', shape: 'square', reply: true },
  causal_stable: { family: 'handoff', shape: 'circle', reply: false },
  causal_ask_latest: { family: 'handoff', shape: 'circle', reply: false },
  causal_latest: { family: 'handoff', shape: 'circle', reply: true },
  hand_off: { family: 'handoff', shape: 'square', reply: false },
  handed_off: { family: 'handoff', shape: 'square', reply: true },
  roots: { family: 'handoff', shape: 'circle', reply: false },
  buckets: { family: 'handoff', shape: 'circle', reply: true },
  versions: { family: 'handoff', shape: 'circle', reply: false },
  missing: { family: 'handoff', shape: 'circle', reply: true },
  objects: { family: 'handoff', shape: 'square', reply: false },
  heartbeats: { family: 'gossip', shape: 'dot', reply: false },
  settings_are: { family: 'gossip', shape: 'diamond', reply: false },
  join: { family: 'membership', shape: 'diamond', reply: false },
  join_refused: { family: 'membership', shape: 'diamond', reply: true },
  invite: { family: 'membership', shape: 'diamond', reply: false },
  found: { family: 'membership', shape: 'circle', reply: false },
  promised: { family: 'membership', shape: 'circle', reply: true },
  released: { family: 'membership', shape: 'dot', reply: false },
  propose: { family: 'membership', shape: 'triangle', reply: false },
  adopt: { family: 'membership', shape: 'square', reply: false },
};

/** The shapes of Raft messages. The name of a reply is that of its request with `_reply`. */
const RAFT: Readonly<Record<string, Shape>> = {
  pre_vote: 'triangle',
  vote: 'triangle',
  timeout_now: 'triangle',
  append: 'square',
  heartbeat: 'dot',
  commit: 'dot',
  stale: 'dot',
  read: 'circle',
  snapshot_offer: 'diamond',
  snapshot_chunk: 'diamond',
  snapshot_have: 'diamond',
  removed: 'diamond',
};

const UNKNOWN: Look = { family: 'membership', shape: 'diamond', reply: false };

/** How a kind of message is drawn. Unknown kinds are diamonds. */
export function lookOf(kind = ''): Look {
  const request = kind.replace(/_reply$/, '');
  const shape = RAFT[request];
  return shape === undefined ? (LOOKS[kind] ?? UNKNOWN) : { family: 'raft', shape, reply: kind !== request };
}

/** What the shapes of each family mean, in a word. */
const WORDS: Readonly<Record<Family, Partial<Record<Shape, string>>>> = {
  client: { diamond: 'request' },
  replication: { square: 'write', circle: 'read', triangle: 'forward' },
  gossip: { dot: 'heartbeat', diamond: 'settings' },
  membership: { diamond: 'join', circle: 'found', triangle: 'propose', square: 'layout', dot: 'release' },
  raft: { dot: 'heartbeat', square: 'append', triangle: 'vote', circle: 'read', diamond: 'snapshot' },
  handoff: { circle: 'compare', square: 'keys' },
};

/** The shapes of a family that these kinds of messages have, each with its word. Clients always have theirs. */
export function legendOf(family: Family, kinds: readonly string[]): [Shape, string][] {
  const shapes = kinds.map((kind) => lookOf(kind)).flatMap((look) => (look.family === family ? look.shape : []));
  const all = Object.entries(WORDS[family]) as [Shape, string][];
  return all.filter(([shape]) => family === 'client' || shapes.includes(shape));
}
