//! Known bugs that tests can inject, to prove that the checkers find them.
//!
//! A checker that has never found anything proves nothing. With the cargo feature `bugs`, a test can inject bugs into
//! its own thread. The affected code calls [`is_injected`], and then misbehaves. Unless the build
//! [supports bugs](IS_SUPPORTED), that call is `false` at compile time, and the wrong code is left out.
//!
//! The web playground, *the page*, uses the same switches to show what a rule of a protocol is for. It can also alter a
//! few [`Constant`]s.
//!
//! The bugs are kept few, because each one puts wrong code inside right code. There is one for each rule that the page
//! can switch off. There is also about one for each checker, and for each family of *drills*, which are simulated
//! incidents with a required outcome.
//!
//! To add a bug:
//!
//! 1. Append it to [`Bug`] with the next number, and check [`is_injected`] in the code that it affects.
//! 2. Add it to one of the lists, such as [`Bug::RAFT`]. `bugs.rs` and `drills/runs.rs` in `kv-sim/tests`, and
//!    `kv-core/tests/raft/bugs.rs`, then require that a search finds it. A bug that is in no list is only for the page
//!    or for a single test.

#[cfg(feature = "bugs")]
extern crate std;

use serde::{Deserialize, Serialize};

/// A known bug.
///
/// Share links and scripts store a bug by its number. So a number never changes and is never reused, and the number of
/// a bug that was removed has no effect.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A replica confirms a write that is not durable yet.
    AcknowledgeBeforeSync = 0,
    /// A write is acknowledged with one confirmation too few.
    QuorumOneTooSmall = 2,
    /// A write that may still take effect is reported as failed.
    UnknownReportedAsFailed = 4,
    /// After a restart, dots are counted from the start of the reservation again.
    DotsReused = 5,
    /// Raft: entries are acknowledged before they are durable.
    EntriesUnsynced = 12,
    /// Raft: an entry of an earlier term is committed by counting replicas (Raft paper, figure 8).
    OldTermCommitted = 15,
    /// Raft: a new leader serves reads before it knows what is committed.
    ReadBeforeFirstCommit = 16,
    /// Raft: a restarted replica has forgotten its vote.
    VoteForgotten = 19,
    /// Raft: entries that the log already has remove the ones after them.
    MatchingSuffixCut = 20,
    /// Raft: a new leader does not end a joint membership that an earlier leader started.
    JointNeverLeft = 25,
    /// Raft: in a joint membership, a majority of the new voters is enough.
    JointDecidedByHalf = 27,
    /// Raft: a majority has one voter too few.
    MajorityOneTooSmall = 29,
    /// Raft: the longer log counts as the newer one, whatever its terms.
    LongerLogIsNewer = 30,
    /// Raft: a leader that hears from no quorum does not step down.
    LeaderWithoutQuorum = 34,
    /// Raft: a replica that misses its leader starts an election without a pre-vote.
    PreVoteSkipped = 37,
    /// Damage to durable records is taken for a torn end of the log, and cut off.
    DamageCutOff = 38,
    /// Strong: a repeated write of a session is carried out again.
    SessionForgotten = 39,
    /// Strong: an installed snapshot lacks the sessions.
    SessionsNotInSnapshot = 40,
    /// Strong: a linearizable read is answered from the local state, without asking the leader.
    ReadUnconfirmed = 42,
    /// An operation that was answered, but still waits for a silent replica, is never removed from memory.
    AnsweredNeverRemoved = 46,
    /// Strong: the clock of a log shows the leader's wall-clock time.
    WallClockInLog = 47,
    /// A tombstone is removed although an old copy of the value may still exist.
    TombstoneRemovedEarly = 48,
    /// An object that a node keeps for other owners is removed before they have it on disk.
    HintRemovedEarly = 49,
    /// A node stands in for several owners, and counts for each of them.
    StandInCountsTwice = 52,
    /// Causal: a replica waits for writes of other shards, which it never receives.
    OtherShardAwaited = 57,
    /// Causal: of two concurrent writes, the one that arrives later wins.
    ArbitrationByArrival = 58,
    /// Causal: contexts drop a write as soon as the replicas that can be reached have it.
    StableWithoutAllReplicas = 59,
    /// A node stops without handing over its work.
    StopWithoutHandOver = 62,
    /// A key that expires produces no change for watches that are waiting.
    ExpiryUnreported = 63,
    /// A write that was sent to an owner but never confirmed is not remembered for later delivery.
    UnconfirmedCopyForgotten = 69,
    /// Deleted data stays on the disk until a level grows too large.
    DeadDataKept = 71,
    /// A node trusts its own wall clock, whatever the others show.
    OwnClockTrusted = 74,
    /// A watch of `eventual` goes on, no matter how many members are silent.
    SilentFeedsIgnored = 82,
    /// A member keeps leading, no matter how badly it works.
    SlowLeaderStays = 87,
    /// A node at another address takes the place of a silent member with the same name.
    NamesakeAdmitted = 99,
    /// Two members without a link do not reach each other through others.
    NoDetours = 100,
    /// A diagnosis counts replicas towards a quorum although they cannot reach each other.
    CutLinksIgnored = 104,
    /// A node believes a peer that calls the node's data folder outdated, although the peer's own folder provably is.
    StrayBelieved = 108,
    /// The consistency check of a Raft group always finds all replicas equal.
    DigestsNotCompared = 112,
    /// A replica of a shard stores another value than its entry has. Tests inject this into single nodes.
    PutMisapplied = 113,
    /// A replica of the metadata group skips changes of users and roles. Tests inject this into single nodes.
    AuthChangeSkipped = 114,
    /// A node that is cut off serves keys by its old users for ever.
    ConfirmationNeverEnds = 115,
    /// Admission control lets in two mebibytes at once, whatever the links can carry.
    WindowIgnoresLink = 122,
    /// Of concurrent writes, only the one with the latest stamp is kept.
    LastWriteWins = 127,
    /// A failed sync counts as a successful one.
    SyncErrorIgnored = 128,
    /// Raft: all replicas wait equally long before an election.
    TimeoutsEqual = 129,
    /// Raft: a request for votes deposes a leader that is still heard.
    LeaderUnprotected = 130,
    /// A partition belongs to the member whose position is its number modulo the number of members.
    PartitionsByModulo = 131,
    /// Causal: a scan does not wait for the writes in its context.
    ScanIgnoresContext = 137,
    /// Merkle trees leave out the deletes that stand beside values.
    DeletesNotCompared = 140,
    /// While a member is down, a node names its writes after a new writer id at each start, so version vectors grow.
    ActorForEachStart = 141,
    /// Strong: a session reuses a number for a different request, and gets the answer of the earlier request.
    DigestIgnored = 142,
    /// A large value of `strong` stays when its record leaves the history.
    OldValueKept = 143,
    /// Causal: a replica confirms another one's write before it is durable.
    SecondDiskUnsynced = 150,
}

/// A constant of the core that the page can alter, to show what it is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Constant {
    /// The most by which an election timer exceeds the election timeout, in percent of that timeout.
    TimerSpread,
    /// The bits per key in the Bloom filter of a table.
    FilterBits,
}

impl Constant {
    /// All constants, each with its name in commands.
    pub const ALL: [(Self, &str); 2] =
        [(Self::TimerSpread, "timer_spread"), (Self::FilterBits, "filter_bits")];
}

/// Whether this build can inject bugs. A native release build never can, even if another package of the workspace has
/// enabled the feature.
pub const IS_SUPPORTED: bool =
    cfg!(all(feature = "bugs", any(debug_assertions, target_arch = "wasm32")));

/// A set of bugs, and the constants that are altered.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bugs {
    /// A bit for each of the 256 possible numbers of a [`Bug`]. Bug 130 is bit 2 of `bits[2]`.
    bits: [u64; 4],
    /// The altered value of each [`Constant`], if it has one.
    constants: [Option<u8>; Constant::ALL.len()],
}

impl Bugs {
    /// Returns the same constants with other bugs, each given by its number in [`Bug`].
    #[must_use]
    pub fn with_only(self, numbers: impl IntoIterator<Item = u8>) -> Self {
        let mut bits = [0; 4];
        for number in numbers {
            bits[usize::from(number / 64)] |= 1 << (number % 64);
        }
        Self { bits, ..self }
    }

    /// The numbers of the bugs in the set, ascending.
    pub fn numbers(self) -> impl Iterator<Item = u8> {
        (0..=u8::MAX).filter(move |number| self.has(*number))
    }

    /// Returns the same set with one more constant altered.
    #[must_use]
    pub const fn with_constant(mut self, constant: Constant, value: u8) -> Self {
        self.constants[constant as usize] = Some(value);
        self
    }

    /// The value of a constant, if it is altered.
    #[must_use]
    pub const fn constant(self, constant: Constant) -> Option<u8> {
        self.constants[constant as usize]
    }

    /// Whether the bug is in the set.
    #[must_use]
    pub const fn contains(self, bug: Bug) -> bool {
        self.has(bug as u8)
    }

    /// Whether the set contains the bug with this number.
    const fn has(self, number: u8) -> bool {
        (self.bits[number as usize / 64] >> (number % 64)) & 1 == 1
    }

    /// Runs `work` with these bugs injected, and then restores the bugs that the thread had before. An empty set leaves
    /// the thread's bugs in place. In a build that does not support bugs, no set has any effect.
    pub fn during<T>(self, work: impl FnOnce() -> T) -> T {
        #[cfg(feature = "bugs")]
        if self != Self::default() {
            let before = INJECTED.replace(self);
            let result = work();
            INJECTED.set(before);
            return result;
        }
        work()
    }
}

impl Bug {
    /// The bugs in the `eventual` keyspace.
    pub const EVENTUAL: &[Self] = &[
        Self::AcknowledgeBeforeSync,
        Self::QuorumOneTooSmall,
        Self::UnknownReportedAsFailed,
        Self::DotsReused,
        Self::AnsweredNeverRemoved,
        Self::TombstoneRemovedEarly,
        Self::HintRemovedEarly,
        Self::StandInCountsTwice,
        Self::DeletesNotCompared,
    ];

    /// The bugs in Raft, and in the log below it.
    pub const RAFT: &[Self] = &[
        Self::EntriesUnsynced,
        Self::OldTermCommitted,
        Self::ReadBeforeFirstCommit,
        Self::VoteForgotten,
        Self::MatchingSuffixCut,
        Self::JointNeverLeft,
        Self::JointDecidedByHalf,
        Self::MajorityOneTooSmall,
        Self::LongerLogIsNewer,
        Self::LeaderWithoutQuorum,
        Self::PreVoteSkipped,
        Self::DamageCutOff,
    ];

    /// The bugs in the `strong` keyspace.
    pub const STRONG: &[Self] = &[
        Self::DigestIgnored,
        Self::SessionForgotten,
        Self::SessionsNotInSnapshot,
        Self::ReadUnconfirmed,
        Self::WallClockInLog,
        Self::OldValueKept,
    ];

    /// The bugs in the `causal` keyspace.
    pub const CAUSAL: &[Self] = &[
        Self::OtherShardAwaited,
        Self::ArbitrationByArrival,
        Self::StableWithoutAllReplicas,
        Self::ScanIgnoresContext,
        Self::SecondDiskUnsynced,
    ];

    /// The bugs that break a promise without causing a wrong read. Drills find them.
    pub const FOUND_BY_DRILLS: &[Self] = &[
        Self::StopWithoutHandOver,
        Self::ExpiryUnreported,
        Self::DigestsNotCompared,
        Self::UnconfirmedCopyForgotten,
        Self::DeadDataKept,
        Self::ConfirmationNeverEnds,
        Self::OwnClockTrusted,
        Self::SilentFeedsIgnored,
        Self::SlowLeaderStays,
        Self::WindowIgnoresLink,
        Self::NamesakeAdmitted,
        Self::NoDetours,
        Self::CutLinksIgnored,
        Self::StrayBelieved,
        Self::ActorForEachStart,
    ];
}

#[cfg(feature = "bugs")]
std::thread_local! {
    /// The bugs that are injected into this thread.
    static INJECTED: core::cell::Cell<Bugs> =
        const { core::cell::Cell::new(Bugs { bits: [0; 4], constants: [None; 2] }) };
}

/// Injects a bug into every node that this thread runs. It replaces the previous one.
#[cfg(feature = "bugs")]
pub fn inject(bug: Option<Bug>) {
    assert!(bug.is_none() || IS_SUPPORTED, "use `--profile search` instead of `--release`");
    INJECTED.set(Bugs::default().with_only(bug.map(|bug| bug as u8)));
}

/// Whether this bug is injected.
#[cfg(feature = "bugs")]
pub(crate) fn is_injected(bug: Bug) -> bool {
    IS_SUPPORTED && INJECTED.get().contains(bug)
}

/// Whether this bug is injected. In this build, it never is.
#[cfg(not(feature = "bugs"))]
pub(crate) const fn is_injected(_: Bug) -> bool {
    false
}

/// Whether any bug is injected, or any constant altered.
#[cfg(feature = "bugs")]
pub(crate) fn is_any_injected() -> bool {
    IS_SUPPORTED && INJECTED.get() != Bugs::default()
}

/// Whether any bug is injected, or any constant altered. In this build, none ever is.
#[cfg(not(feature = "bugs"))]
pub(crate) const fn is_any_injected() -> bool {
    false
}

/// The value of a constant: the usual one, unless it is altered.
#[cfg(feature = "bugs")]
pub(crate) fn altered(constant: Constant, usual: u64) -> u64 {
    if !IS_SUPPORTED {
        return usual;
    }
    INJECTED.get().constant(constant).map_or(usual, u64::from)
}

/// The value of a constant. In this build, it is always the usual one.
#[cfg(not(feature = "bugs"))]
pub(crate) const fn altered(_: Constant, usual: u64) -> u64 {
    usual
}
