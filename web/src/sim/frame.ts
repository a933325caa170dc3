/**
 * Reads the frame: everything the stage draws at one moment, as one packed buffer.
 *
 * `kv-wasm/src/frame.rs` writes and documents the format, and both sides are tested with the same bytes. The
 * columns are views of the buffer, not copies.
 */

export const FRAME_VERSION = 4;
export const HEADER_BYTES = 64;

export const NodeFlag = { up: 1, halted: 2, leader: 4, behind: 8, full: 16, paused: 32, damaged: 64 } as const;
export const MessageFlag = { lost: 1, urgent: 2 } as const;
/** The kinds of client operations, indexed by their numbers. */
export const OPERATIONS = ['get', 'put', 'delete'] as const;
/** The outcomes of client operations. */
export const Outcome = { open: 0, done: 1, failed: 2 } as const;
/** The roles of a node in the metadata group, indexed by their numbers. */
export const ROLES = ['none', 'follower', 'learner', 'pre-candidate', 'candidate', 'leader'] as const;
export const Role = { none: 0, follower: 1, learner: 2, preCandidate: 3, candidate: 4, leader: 5 } as const;
/** The owner of a partition that no node has claimed. */
export const NO_OWNER = 0xffff;

/** Everything the stage draws at one moment. Times are in simulated microseconds. */
export interface Frame {
  readonly now: number;
  /** The number of simulator events so far. */
  readonly steps: number;
  /** The hash of all inputs and outputs of all nodes: 16 hexadecimal digits. */
  readonly hash: string;
  /** The number of replicas of each key (N); 0 until there is a layout. */
  readonly replicas: number;
  readonly epoch: number;
  /** The shortest election timeout, in milliseconds. Nodes draw theirs from this up to twice as long. */
  readonly electionTimeout: number;
  /** The number of trace entries so far. */
  readonly trace: number;
  readonly nodes: NodeColumns;
  readonly messages: MessageColumns;
  readonly operations: OperationColumns;
  /** The node that claimed each partition, or {@link NO_OWNER}. */
  readonly owners: Uint16Array;
  readonly hints: HintColumns;
  /** The names of the message kinds, indexed by their numbers. */
  readonly kinds: readonly string[];
  /** Whether messages from one node to another are cut off. */
  isCut(from: number, to: number): boolean;
  /** Whether this direction of a link has its own latency and loss. */
  hasOwnSettings(from: number, to: number): boolean;
}

export interface NodeColumns {
  readonly count: number;
  /** The next deadline; -1 if there is none. */
  readonly deadline: Float64Array;
  /** When the node starts an election unless it hears from a leader; -1 if it does not. */
  readonly election: Float64Array;
  readonly epoch: Uint32Array;
  /** The number of keys with a live value. */
  readonly keys: Uint32Array;
  /** The number of open client requests. */
  readonly requests: Uint32Array;
  /** The number of outputs waiting for a sync. */
  readonly held: Uint32Array;
  /** The number of bytes in the log that are not durable yet. */
  readonly unsynced: Uint32Array;
  /** The current term of the node's replica of the metadata group. */
  readonly term: Uint32Array;
  /** The index of the last compacted entry in the replica's Raft log. */
  readonly base: Uint32Array;
  /** The index of the last entry. */
  readonly last: Uint32Array;
  /** The index of the last durable entry. */
  readonly durable: Uint32Array;
  /** The index of the last entry that the replica knows to be committed. */
  readonly commit: Uint32Array;
  /** How many running nodes suspect this one. */
  readonly suspectedBy: Uint16Array;
  readonly flags: Uint8Array;
  readonly role: Uint8Array;
}

export interface MessageColumns {
  readonly count: number;
  readonly number: Float64Array;
  readonly sent: Float64Array;
  readonly arrives: Float64Array;
  readonly from: Uint16Array;
  readonly to: Uint16Array;
  readonly kind: Uint8Array;
  readonly flags: Uint8Array;
}

export interface OperationColumns {
  readonly count: number;
  readonly number: Float64Array;
  readonly called: Float64Array;
  /** -1 while the operation is open. */
  readonly answered: Float64Array;
  readonly node: Uint16Array;
  readonly operation: Uint8Array;
  readonly outcome: Uint8Array;
}

/** The writes that nodes keep for owners that have missed them. */
export interface HintColumns {
  readonly count: number;
  /** The node that keeps them. */
  readonly keeper: Uint16Array;
  readonly owner: Uint16Array;
  /** The number of writes. */
  readonly writes: Uint32Array;
}

/** Decodes a frame. Throws an error if the bytes are invalid, which means that the page and the core do not match. */
export function decodeFrame(buffer: ArrayBuffer, kinds: readonly string[]): Frame {
  if (buffer.byteLength < HEADER_BYTES) throw new Error('the frame is shorter than its header');
  const header = new DataView(buffer, 0, HEADER_BYTES);
  const u32At = (offset: number) => header.getUint32(offset, true);
  if (u32At(0) !== FRAME_VERSION) {
    throw new Error(`the frame has version ${u32At(0)}, but the page reads version ${FRAME_VERSION}; reload the page`);
  }
  // The numbers of nodes, messages, operations, partitions and hints.
  const [n, m, o, p, h] = [u32At(4), u32At(8), u32At(12), u32At(16), u32At(24)];
  const columns = new Columns(buffer);
  const f64 = {
    deadline: columns.f64(n),
    election: columns.f64(n),
    number: columns.f64(m),
    sent: columns.f64(m),
    arrives: columns.f64(m),
    operation: columns.f64(o),
    called: columns.f64(o),
    answered: columns.f64(o),
  };
  const u32 = {
    epoch: columns.u32(n),
    keys: columns.u32(n),
    requests: columns.u32(n),
    held: columns.u32(n),
    unsynced: columns.u32(n),
    term: columns.u32(n),
    base: columns.u32(n),
    last: columns.u32(n),
    durable: columns.u32(n),
    commit: columns.u32(n),
  };
  const writes = columns.u32(h);
  const u16 = {
    suspectedBy: columns.u16(n),
    from: columns.u16(m),
    to: columns.u16(m),
    node: columns.u16(o),
    owners: columns.u16(p),
    keeper: columns.u16(h),
    owner: columns.u16(h),
  };
  const u8 = {
    nodeFlags: columns.u8(n),
    role: columns.u8(n),
    kind: columns.u8(m),
    messageFlags: columns.u8(m),
    operation: columns.u8(o),
    outcome: columns.u8(o),
    cuts: columns.u8(Math.ceil((n * n) / 8)),
    own: columns.u8(Math.ceil((n * n) / 8)),
  };
  columns.end();
  return {
    now: header.getFloat64(32, true),
    steps: header.getFloat64(40, true),
    hash: header.getBigUint64(48, true).toString(16).padStart(16, '0'),
    replicas: u32At(20),
    epoch: u32At(56),
    electionTimeout: u32At(60),
    trace: u32At(28),
    nodes: {
      count: n,
      deadline: f64.deadline,
      election: f64.election,
      ...u32,
      suspectedBy: u16.suspectedBy,
      flags: u8.nodeFlags,
      role: u8.role,
    },
    messages: {
      count: m,
      number: f64.number,
      sent: f64.sent,
      arrives: f64.arrives,
      from: u16.from,
      to: u16.to,
      kind: u8.kind,
      flags: u8.messageFlags,
    },
    operations: {
      count: o,
      number: f64.operation,
      called: f64.called,
      answered: f64.answered,
      node: u16.node,
      operation: u8.operation,
      outcome: u8.outcome,
    },
    owners: u16.owners,
    hints: { count: h, keeper: u16.keeper, owner: u16.owner, writes },
    kinds,
    isCut: (from, to) => hasBit(u8.cuts, from * n + to),
    hasOwnSettings: (from, to) => hasBit(u8.own, from * n + to),
  };
}

function hasBit(bits: Uint8Array, bit: number): boolean {
  return (((bits[bit >> 3] ?? 0) >> (bit & 7)) & 1) === 1;
}

/** Reads the columns of a frame one after the other. */
class Columns {
  private at = HEADER_BYTES;

  constructor(private readonly buffer: ArrayBuffer) {}

  f64(count: number) {
    return new Float64Array(this.buffer, this.take(8 * count), count);
  }

  u32(count: number) {
    return new Uint32Array(this.buffer, this.take(4 * count), count);
  }

  u16(count: number) {
    return new Uint16Array(this.buffer, this.take(2 * count), count);
  }

  u8(count: number) {
    return new Uint8Array(this.buffer, this.take(count), count);
  }

  end() {
    if (this.at !== this.buffer.byteLength) throw new Error('the frame is longer than its columns');
  }

  private take(bytes: number): number {
    const at = this.at;
    this.at += bytes;
    if (this.at > this.buffer.byteLength) throw new Error('the frame is shorter than its columns');
    return at;
  }
}
