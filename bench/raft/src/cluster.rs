//! A Raft group of three replicas in one process, for either implementation.
//!
//! The replicas take turns. In its turn, a replica handles the messages in its inbox and puts new ones into
//! the inboxes of the others. No message is lost or delayed, and every sync succeeds immediately.

/// A replica of a Raft group.
pub(crate) trait Node: Sized {
    type Message;

    /// The name of the implementation.
    const NAME: &'static str;

    /// Creates replica `me` of a group with [`REPLICAS`] replicas.
    fn new(group: u64, me: usize, options: Options) -> Self;

    /// Starts an election.
    fn campaign(&mut self);

    fn propose(&mut self, command: Vec<u8>);

    /// Proposes several commands in the way that sends them to the other replicas together.
    fn propose_together(&mut self, commands: Vec<Vec<u8>>);

    /// Handles a message from replica `from`.
    fn step(&mut self, from: usize, message: Self::Message);

    /// Ends a turn: writes entries, sends messages and applies commands. Returns the number of applied
    /// commands.
    fn turn(&mut self, send: impl FnMut(usize, Self::Message)) -> u64;

    /// Sets the current time, in microseconds.
    fn set_time(&mut self, now: u64);

    /// Handles everything that is due at the current time.
    fn tick(&mut self);

    /// The time at which [`Self::tick`] must be called next, in microseconds.
    fn next_deadline(&self) -> u64;

    fn is_leader(&self) -> bool;
}

/// The options of a measurement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Options {
    /// Lets raft-rs add entries to a message that has not been sent yet. kv always does.
    pub(crate) batch_append: bool,
}

pub(crate) const REPLICAS: usize = 3;

/// The heartbeat interval of both implementations, in microseconds.
pub(crate) const HEARTBEAT: u64 = 100_000;

/// The shortest election timeout of both implementations, in heartbeats. The longest is twice that.
pub(crate) const ELECTION_TIMEOUT: u64 = 10;

/// The maximum size of the entries in one message, in bytes, for both implementations.
pub(crate) const MESSAGE_BYTES: u64 = 256 << 10;

/// The number of applied entries after which both implementations compact their logs. The latest [`TRAILING`]
/// entries are kept.
pub(crate) const COMPACT_EVERY: u64 = 8_192;

pub(crate) const TRAILING: u64 = 1_024;

/// A Raft group whose leader is replica 0.
pub(crate) struct Cluster<N: Node> {
    nodes: Vec<N>,
    inboxes: Vec<Vec<(usize, N::Message)>>,
    applied: Vec<u64>,
}

impl<N: Node> Cluster<N> {
    pub(crate) fn new(options: Options) -> Self {
        let nodes = (0..REPLICAS).map(|me| N::new(1, me, options)).collect();
        let inboxes = (0..REPLICAS).map(|_| Vec::new()).collect();
        let mut cluster = Self { nodes, inboxes, applied: vec![0; REPLICAS] };
        cluster.nodes[0].campaign();
        cluster.finish();
        assert!(cluster.leader().is_leader(), "no other replica starts an election");
        cluster
    }

    pub(crate) fn leader(&mut self) -> &mut N {
        &mut self.nodes[0]
    }

    /// Runs until the leader has applied `applied` commands in total.
    pub(crate) fn drain(&mut self, applied: u64) {
        while self.applied[0] < applied {
            (0..REPLICAS).for_each(|me| self.turn(me));
        }
    }

    /// Runs until no messages are left. Returns how many commands each replica has applied.
    pub(crate) fn finish(&mut self) -> &[u64] {
        loop {
            (0..REPLICAS).for_each(|me| self.turn(me));
            if self.inboxes.iter().all(Vec::is_empty) {
                return &self.applied;
            }
        }
    }

    fn turn(&mut self, me: usize) {
        let mut inbox = std::mem::take(&mut self.inboxes[me]);
        let node = &mut self.nodes[me];
        for (from, message) in inbox.drain(..) {
            node.step(from, message);
        }
        self.inboxes[me] = inbox;
        let inboxes = &mut self.inboxes;
        self.applied[me] += node.turn(|to, message| inboxes[to].push((me, message)));
    }
}
