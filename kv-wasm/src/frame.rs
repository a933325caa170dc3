//! The frame: everything the page draws, as one packed little-endian buffer.
//!
//! It has a versioned header of 64 bytes, followed by columns of numbers. The widest numbers come first, so
//! every column is aligned. `web/src/sim/frame.ts` reads this format, and both sides are tested with the same
//! bytes.
//!
//! | header | | |
//! | --- | --- | --- |
//! | 0 u32 version | 4 u32 nodes (n) | 8 u32 messages (m) |
//! | 12 u32 operations (o) | 16 u32 partitions (p) | 20 u32 replicas |
//! | 24 u32 hints (h) | 28 u32 trace entries so far | 32 f64 time in µs |
//! | 40 f64 steps | 48 u64 trace hash | 56 u32 epoch | 60 u32 election timeout in ms |
//!
//! | columns of | in this order |
//! | --- | --- |
//! | f64 | deadline, election n (-1: none); number, sent, arrives m; number, called, answered o (-1: none) |
//! | u32 | epoch, keys, requests, held, unsynced, term, base, last, durable, commit n; writes h |
//! | u16 | suspected by n; from, to m; node o; owner p (65,535: none); keeper, owner h |
//! | u8 | flags, role n; kind, flags m; operation, outcome o; cuts, own settings (a bit per from · n + to) |

/// The version of the frame's format.
pub const VERSION: u32 = 4;
/// Flag of a node: it is running.
pub const UP: u8 = 1;
/// Flag of a node: it has halted and must be restarted.
pub const HALTED: u8 = 2;
/// Flag of a node: it leads the metadata group, in the highest term of all running nodes.
pub const LEADER: u8 = 4;
/// Flag of a node: another running node knows later settings.
pub const BEHIND: u8 = 8;
/// Flag of a node: its disk is full.
pub const FULL: u8 = 16;
/// Flag of a node: its process is paused.
pub const PAUSED: u8 = 32;
/// Flag of a node: it is down and cannot start from its disk.
pub const DAMAGED: u8 = 64;
/// Flag of a message: it is lost and will not arrive.
pub const LOST: u8 = 1;
/// Flag of a message: it uses the urgent lane.
pub const URGENT: u8 = 2;

/// The contents of a frame.
#[derive(Clone, Debug, Default)]
pub struct Frame {
    /// The simulated time, in microseconds.
    pub now: u64,
    /// The number of simulator events so far.
    pub steps: u64,
    /// The hash of the run ([`kv_sim::World::hash`]).
    pub hash: u64,
    /// The number of replicas of each key.
    pub replicas: u32,
    /// The latest epoch that a running node knows.
    pub epoch: u32,
    /// The shortest election timeout, in milliseconds. Nodes draw theirs from this up to twice as long.
    pub election_timeout: u32,
    /// The number of trace entries so far.
    pub trace: u32,
    /// All nodes, running or not.
    pub nodes: Vec<NodeColumn>,
    /// The messages under way.
    pub messages: Vec<MessageColumn>,
    /// Operations that are open or have just finished.
    pub operations: Vec<OperationColumn>,
    /// The node that claimed each partition.
    pub owners: Vec<u16>,
    /// The hints that nodes keep for owners that have missed writes.
    pub hints: Vec<HintColumn>,
    /// The directions that are cut, as pairs of sender and receiver.
    pub cuts: Vec<(u16, u16)>,
    /// The directions that have their own settings, as pairs of sender and receiver.
    pub own: Vec<(u16, u16)>,
}

/// A node in a frame.
#[derive(Clone, Debug, Default)]
pub struct NodeColumn {
    /// The node's next deadline, in microseconds.
    pub deadline: Option<u64>,
    /// The latest epoch that the node knows.
    pub epoch: u32,
    /// The number of keys with a live value.
    pub keys: u32,
    /// The number of open client requests.
    pub requests: u32,
    /// The number of outputs waiting for a sync.
    pub held: u32,
    /// The number of bytes in the log that are not durable yet.
    pub unsynced: u32,
    /// How many running nodes suspect this one.
    pub suspected_by: u16,
    /// The flags of the node, such as [`UP`].
    pub flags: u8,
    /// The node's replica of the metadata group.
    pub raft: RaftColumn,
}

/// A node's replica of the metadata group in a frame.
#[derive(Clone, Debug, Default)]
pub struct RaftColumn {
    /// The role: 0 none, 1 follower, 2 learner, 3 pre-candidate, 4 candidate, 5 leader.
    pub role: u8,
    /// The current term.
    pub term: u32,
    /// The index of the last entry that was compacted.
    pub base: u32,
    /// The index of the last entry.
    pub last: u32,
    /// The index of the last durable entry.
    pub durable: u32,
    /// The index of the last entry that the replica knows to be committed.
    pub commit: u32,
    /// When the replica starts an election unless it hears from a leader, in microseconds.
    pub election: Option<u64>,
}

/// A message in a frame.
#[derive(Clone, Debug, Default)]
pub struct MessageColumn {
    /// The number of the message in the run.
    pub number: u64,
    /// When it was sent, in microseconds.
    pub sent: u64,
    /// When it arrives, in microseconds.
    pub arrives: u64,
    /// The index of the sending node.
    pub from: u16,
    /// The index of the receiving node.
    pub to: u16,
    /// The number of the message's kind.
    pub kind: u8,
    /// The flags of the message, such as [`LOST`].
    pub flags: u8,
}

/// An operation in a frame.
#[derive(Clone, Debug, Default)]
pub struct OperationColumn {
    /// The number of the operation in the run.
    pub number: u64,
    /// When the client sent the request, in microseconds.
    pub called: u64,
    /// When the client got the answer, in microseconds.
    pub answered: Option<u64>,
    /// The node that received the request.
    pub node: u16,
    /// The kind of operation: 0 get, 1 put, 2 delete.
    pub operation: u8,
    /// The outcome: 0 open, 1 done, 2 failed.
    pub outcome: u8,
}

/// The hints of one node for one owner in a frame.
#[derive(Clone, Debug, Default)]
pub struct HintColumn {
    /// The node that keeps them.
    pub keeper: u16,
    /// The owner that they are for.
    pub owner: u16,
    /// The number of writes that the owner has missed.
    pub writes: u32,
}

impl Frame {
    /// Encodes the frame.
    #[must_use]
    pub fn pack(&self) -> Vec<u8> {
        let (nodes, messages, operations) = (&self.nodes, &self.messages, &self.operations);
        let mut out = Columns(Vec::with_capacity(64 + 64 * (nodes.len() + messages.len())));
        self.pack_header(&mut out);
        out.f64(nodes.iter().map(|node| node.deadline));
        out.f64(nodes.iter().map(|node| node.raft.election));
        out.f64(messages.iter().map(|message| Some(message.number)));
        out.f64(messages.iter().map(|message| Some(message.sent)));
        out.f64(messages.iter().map(|message| Some(message.arrives)));
        out.f64(operations.iter().map(|operation| Some(operation.number)));
        out.f64(operations.iter().map(|operation| Some(operation.called)));
        out.f64(operations.iter().map(|operation| operation.answered));
        out.u32(nodes.iter().map(|node| node.epoch));
        out.u32(nodes.iter().map(|node| node.keys));
        out.u32(nodes.iter().map(|node| node.requests));
        out.u32(nodes.iter().map(|node| node.held));
        out.u32(nodes.iter().map(|node| node.unsynced));
        out.u32(nodes.iter().map(|node| node.raft.term));
        out.u32(nodes.iter().map(|node| node.raft.base));
        out.u32(nodes.iter().map(|node| node.raft.last));
        out.u32(nodes.iter().map(|node| node.raft.durable));
        out.u32(nodes.iter().map(|node| node.raft.commit));
        out.u32(self.hints.iter().map(|hint| hint.writes));
        out.u16(nodes.iter().map(|node| node.suspected_by));
        out.u16(messages.iter().map(|message| message.from));
        out.u16(messages.iter().map(|message| message.to));
        out.u16(operations.iter().map(|operation| operation.node));
        out.u16(self.owners.iter().copied());
        out.u16(self.hints.iter().map(|hint| hint.keeper));
        out.u16(self.hints.iter().map(|hint| hint.owner));
        out.0.extend(nodes.iter().map(|node| node.flags));
        out.0.extend(nodes.iter().map(|node| node.raft.role));
        out.0.extend(messages.iter().map(|message| message.kind));
        out.0.extend(messages.iter().map(|message| message.flags));
        out.0.extend(operations.iter().map(|operation| operation.operation));
        out.0.extend(operations.iter().map(|operation| operation.outcome));
        out.0.extend(self.bits(&self.cuts));
        out.0.extend(self.bits(&self.own));
        out.0
    }

    fn pack_header(&self, out: &mut Columns) {
        let counts = [
            VERSION,
            self.nodes.len() as u32,
            self.messages.len() as u32,
            self.operations.len() as u32,
            self.owners.len() as u32,
            self.replicas,
            self.hints.len() as u32,
            self.trace,
        ];
        out.u32(counts.into_iter());
        out.f64([Some(self.now), Some(self.steps)].into_iter());
        out.0.extend(self.hash.to_le_bytes());
        out.u32([self.epoch, self.election_timeout].into_iter());
    }

    fn bits(&self, directions: &[(u16, u16)]) -> Vec<u8> {
        let nodes = self.nodes.len();
        let mut bits = vec![0; (nodes * nodes).div_ceil(8)];
        for &(from, to) in directions {
            let bit = usize::from(from) * nodes + usize::from(to);
            if let Some(byte) = bits.get_mut(bit / 8) {
                *byte |= 1 << (bit % 8);
            }
        }
        bits
    }
}

struct Columns(Vec<u8>);

impl Columns {
    fn f64(&mut self, column: impl Iterator<Item = Option<u64>>) {
        for value in column {
            // JavaScript numbers are exact up to 2^53. In microseconds, that is 285 years.
            let value = value.map_or(-1.0, |value| value as f64);
            self.0.extend(value.to_le_bytes());
        }
    }

    fn u32(&mut self, column: impl Iterator<Item = u32>) {
        column.for_each(|value| self.0.extend(value.to_le_bytes()));
    }

    fn u16(&mut self, column: impl Iterator<Item = u16>) {
        column.for_each(|value| self.0.extend(value.to_le_bytes()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The page's unit tests read the same file.
    const RECORDED: &str = include_str!("../tests/frame.hex");

    fn sample() -> Frame {
        Frame {
            now: 1_234_567,
            steps: 890,
            hash: 0x0123_4567_89ab_cdef,
            replicas: 3,
            epoch: 3,
            election_timeout: 1_000,
            trace: 77,
            nodes: nodes(),
            messages: messages(),
            operations: operations(),
            owners: vec![0, 1, 2, 0, 1, 2, 0, u16::MAX],
            hints: vec![
                HintColumn { keeper: 0, owner: 1, writes: 4 },
                HintColumn { keeper: 2, owner: 1, writes: 1 },
            ],
            cuts: vec![(0, 1), (2, 0)],
            own: vec![(1, 2)],
        }
    }

    fn nodes() -> Vec<NodeColumn> {
        let up = NodeColumn {
            deadline: Some(1_500_000),
            epoch: 3,
            keys: 12,
            requests: 1,
            held: 2,
            unsynced: 4_096,
            suspected_by: 0,
            flags: UP | LEADER,
            raft: RaftColumn {
                role: 5,
                term: 4,
                base: 6,
                last: 11,
                durable: 10,
                commit: 9,
                election: None,
            },
        };
        let down = NodeColumn { suspected_by: 2, ..NodeColumn::default() };
        let waits = RaftColumn { role: 1, election: Some(2_500_000), ..up.raft.clone() };
        let behind = NodeColumn {
            deadline: Some(1_600_000),
            flags: UP | BEHIND | PAUSED,
            raft: waits,
            ..up.clone()
        };
        vec![up, down, behind]
    }

    fn messages() -> Vec<MessageColumn> {
        vec![
            MessageColumn {
                number: 41,
                sent: 1_200_000,
                arrives: 1_300_000,
                from: 0,
                to: 2,
                kind: 1,
                flags: URGENT,
            },
            MessageColumn {
                number: 42,
                sent: 1_210_000,
                arrives: 1_310_000,
                from: 2,
                to: 1,
                kind: 0,
                flags: LOST,
            },
        ]
    }

    fn operations() -> Vec<OperationColumn> {
        vec![
            OperationColumn {
                number: 9,
                called: 1_000_000,
                answered: Some(1_100_000),
                node: 2,
                operation: 1,
                outcome: 1,
            },
            OperationColumn {
                number: 10,
                called: 1_230_000,
                answered: None,
                node: 0,
                operation: 0,
                outcome: 0,
            },
        ]
    }

    #[test]
    fn the_format_matches_the_recorded_bytes() {
        let hex: String = sample().pack().iter().map(|byte| format!("{byte:02x}")).collect();
        assert_eq!(hex, RECORDED.split_whitespace().collect::<String>());
    }

    #[test]
    fn a_frame_contains_no_padding() {
        let mut frame = sample();
        frame.messages.truncate(1);
        frame.nodes.push(NodeColumn::default());
        let (n, m, o, p, h) = (4_usize, 1, 2, 8, 2);
        let bytes = 64 + 8 * (2 * n + 3 * m + 3 * o) + 4 * (10 * n + h);
        let bytes = bytes + 2 * (n + 2 * m + o + p + 2 * h);
        assert_eq!(frame.pack().len(), bytes + 2 * n + 2 * m + 2 * o + 2 * (n * n).div_ceil(8));
    }
}
