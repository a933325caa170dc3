//! The statements that the web page can make about a simulated cluster, such as "n2 crashed" or "Ann saved eggs".
//!
//! A *claim* is one such statement as data, and `wording.rs` turns it into a sentence. The page shows the sentences
//! below the drawing of the cluster, on the timeline and in the list of events. `tests/truth/claims.rs` compares each
//! kind of claim with the run, so a new kind needs a check there.
//!
//! A *server* is a node, given by its index, and a *cable* is the link between two servers. Clients are given by their
//! names.

use kv_core::model::error::RequestError;

/// One statement. A claim about the past is kept, and one about the present is made anew in each frame.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Claim {
    /// The same happened to these servers.
    Servers(Vec<u16>, Change),

    /// The cable between two servers was cut or repaired, maybe only from the first to the second.
    Cable { ends: (u16, u16), is_cut: bool, is_one_way: bool },

    /// The listed servers were cut off from all others.
    Split(Vec<u16>),

    /// All cables were repaired.
    Healed,

    /// A server got a fault of its clock or disk. The text is the label of the fault.
    Fault(u16, &'static str),

    /// The slider with this label was moved to the value with this text.
    Setting { label: String, value: String },

    /// A change of members or copies failed.
    ChangeFailed(RequestError),

    /// A change of members or copies gave `moved` of all `keys` an owner that they did not have before.
    Moved { moved: u64, keys: u64 },

    /// These members are in no shard of `causal`.
    Shardless(Vec<u16>),

    /// Gossip has carried this heartbeat of `origin`, or a later one, to `informed` servers. That took `rounds` rounds.
    News { origin: u16, heartbeat: u64, informed: u64, rounds: u64 },

    /// A client froze (`true`), or woke up (`false`).
    ClientFrozen(String, bool),

    /// A client was cut off (`true`), or reconnected (`false`).
    ClientCut(String, bool),

    /// A client got the answer to the operation with this number.
    Answered { client: String, operation: u64, told: Told },

    /// A client has no answer yet to the operation with this number.
    Waiting { client: String, operation: u64 },

    /// A server did something by itself.
    Reported(u16, Event),

    /// A server committed a value at an index of its log.
    Committed { node: u16, value: String, index: u64 },

    /// No server has committed this value.
    NeverCommitted(String),

    /// Which running servers have which values. Each pair has some servers, and the values that they all hold.
    Copies(Vec<(Vec<u16>, Vec<String>)>),

    /// The servers that believe that they lead, each with its term.
    Leaders(Vec<(u16, u64)>),

    /// The `voters` have refused their votes to a `candidate`.
    Refused { candidate: u16, voters: Vec<u16> },

    /// A key, and the servers that should have it.
    Owners(String, Vec<u16>),

    /// The servers that another server suspects.
    Suspects(Vec<u16>),

    /// A server holds this many causal writes back, because it lacks writes that they depend on.
    Withheld(u16, u64),

    /// Where a server stores a key. The server has `tables` tables, of which `found` contain the key. A lookup reads
    /// `in_vain` more, which lack the key. `in_memory` is whether the memtable has the key.
    Lookup { node: u16, key: String, in_memory: bool, found: u64, in_vain: u64, tables: u64 },

    /// The results of the clients that run a small application, such as filling a cart.
    Tally(Tally),

    /// A checker found a broken guarantee.
    Broken(Violation),
}

/// What can happen to a server.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "the names say it")]
pub enum Change {
    Crashed,
    Started,
    FailedToStart,
    Froze,
    Woke,
    Wiped,
    /// The faults of the server's clock and disk were ended.
    Repaired,
    /// Some cables of the server were repaired, while other cables stay cut.
    Reconnected,
    /// The server's election timer was made to run out.
    TimedOut,
    Added,
    AskedToLeave,
    Left,
}

/// The answer that a client got. A `value` of `None` stands for a delete.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Told {
    /// The client read `values`, with " + " between siblings, `from` these servers. If the read is stale, `missed` has
    /// the write that it should have returned: `Some(Some(value))` for a put, and `Some(None)` for a delete.
    Read { values: String, from: Vec<u16>, missed: Option<Option<String>> },

    /// The write was confirmed `by` these servers, if the answer names any. The `unsynced` ones lacked it on disk.
    Saved { value: Option<String>, by: Vec<u16>, unsynced: Vec<u16> },

    /// The condition of the write did not hold.
    TooLate { value: Option<String> },

    /// The read failed.
    ReadFailed(RequestError),

    /// The write failed, or may have.
    WriteFailed { value: Option<String>, error: RequestError },
}

/// What a server does by itself. A `u16` is the index of the server that the event is about. That is another server,
/// except that `Repaired` may name the reporting server itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[expect(missing_docs, reason = "each stands for the event of the core with a like name")]
pub enum Event {
    /// The server has started, and has read this many records back from its log.
    Recovered {
        records: u64,
    },
    /// A read has found a stale copy on this server, and updated it.
    Repaired(u16),
    /// This many counters were dropped from a version vector that had grown too long.
    Pruned {
        pairs: u64,
    },
    /// Writes that an owner had missed were delivered to that owner.
    HandedOver {
        to: u16,
        writes: u64,
    },
    /// Anti-entropy has found that the Merkle trees of two servers differ in this many buckets.
    Differs {
        from: u16,
        buckets: u64,
    },
    Suspected(u16),
    Trusted(u16),
    AskedForPreVotes,
    /// The server has become a candidate in an election.
    Stood {
        term: u64,
    },
    Elected {
        term: u64,
    },
    SteppedDown,
    /// The server has installed a snapshot that reaches up to this index of the Raft log.
    Installed {
        index: u64,
    },
    Flushed,
    Compacted,
    DiskFull,
    DiskFreed,
    Halted,
    FoundDamage,
    ClockWrong {
        is_ahead: bool,
    },
}

/// The result of a small application that clients run, such as filling a cart. `found` is what running servers have.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Tally {
    /// The numbers under `keys` add up to `found`. Writes with an unknown outcome make a range of sums correct, and
    /// `expected` is the sum in that range that is nearest to `found`.
    Sum { keys: Vec<String>, found: i64, expected: i64 },

    /// The items that clients have saved in a cart, and how many of them are found.
    Cart { key: String, saved: Vec<String>, found: u64 },

    /// How many clients believe that they hold a lock, and how many writes of former holders were accepted or refused.
    Lock { holders: u64, accepted: u64, refused: u64 },

    /// How many changes a watcher has seen, and how many it has skipped.
    Watch { seen: u64, skipped: u64 },
}

/// A broken guarantee, such as that a saved write is never lost.
#[derive(Clone, Debug, PartialEq)]
#[expect(missing_docs, reason = "each variant explains its fields")]
pub enum Violation {
    /// This value was saved, and no server had it any more.
    LostWrite(String),

    /// Two servers were elected in one term.
    TwoLeaders { nodes: [u16; 2], term: u64 },

    /// A `leader` lacked a committed entry, which had this `index` and `term`. `value` is what the entry wrote, if
    /// known.
    LostCommit { leader: u16, index: u64, term: u64, value: Option<String> },

    /// Two clients were told "saved" for a key that only one may have.
    UsedTwice { clients: [String; 2], key: String },

    /// A `rival` that could not reach the `leader` forced it to step down, although the leader still reached a
    /// majority.
    Deposed { rival: u16, leader: u16 },
}

impl Claim {
    /// Whether the claim tells of something that a reader or a script did, and not of a consequence. The answer to a
    /// write counts as such an act, but the answer to a read does not. The headline tells acts and their effects apart.
    pub(crate) fn is_act(&self) -> bool {
        match self {
            Self::Servers(_, change) => *change != Change::Left,
            Self::Answered { told, .. } => !matches!(told, Told::Read { .. } | Told::ReadFailed(_)),
            Self::Cable { .. } | Self::Split(_) | Self::Healed | Self::Fault(..) => true,
            Self::Setting { .. } | Self::ClientFrozen(..) | Self::ClientCut(..) => true,
            _ => false,
        }
    }

    /// Whether something was lost, missed or done twice. A refusal is no harm.
    pub fn is_harm(&self) -> bool {
        match self {
            Self::Answered { told: Told::Read { missed, .. }, .. } => missed.is_some(),
            Self::Tally(tally) => !tally.is_intact(),
            _ => matches!(self, Self::Broken(_)),
        }
    }
}

impl Tally {
    /// Whether the application has worked correctly. Two holders of a lock are no failure, because nothing can keep a
    /// frozen client from believing that it still holds the lock. Only an accepted write of a former holder is one.
    pub(crate) fn is_intact(&self) -> bool {
        match self {
            Self::Sum { found, expected, .. } => found == expected,
            Self::Cart { saved, found, .. } => *found == saved.len() as u64,
            Self::Lock { accepted, .. } => *accepted == 0,
            Self::Watch { skipped, .. } => *skipped == 0,
        }
    }
}
