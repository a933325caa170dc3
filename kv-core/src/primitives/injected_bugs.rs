//! Known bugs that tests can inject, to prove that the checkers find them.
//!
//! A checker that has never found anything proves nothing. With the cargo feature `bugs`, a test can inject bugs into
//! its own thread, and the page switches off rules with them. The affected code calls
//! [`is_injected`]. Unless the build [supports them](IS_SUPPORTED), that is `false` at compile time, and the bugs
//! are not in it.
//!
//! To add a bug, append it to [`Bug`] and to one of its lists, and check [`is_injected`] in the code that
//! it affects. `bugs.rs` and `drills.rs` in `kv-sim/tests`, and `kv-core/tests/raft/bugs.rs`, then
//! require that a search finds it. Bugs that are in no list are only for the page, whose tests show their effect.

#[cfg(feature = "bugs")]
extern crate std;

use serde::{Deserialize, Serialize};

/// A known bug.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Bug {
    /// A replica confirms a write that is not durable yet.
    AcknowledgeBeforeSync,
    /// A replica returns a value that is not durable yet.
    ReadBeforeSync,
    /// A write is acknowledged with one confirmation too few.
    QuorumOneTooSmall,
    /// A confirmation that arrives twice counts twice.
    DuplicateReplyCounts,
    /// A write that may still take effect is reported as failed.
    UnknownReportedAsFailed,
    /// After a restart, dots are counted from the start of the reservation again.
    DotsReused,
    /// A request reads its quorum from the settings again, although they may have changed since it began.
    SettingsReadTwice,
    /// Recovery cuts off the whole last block of a torn log, including durable records.
    RecoveryCutsTooMuch,
    /// Outputs that wait for a sync are released by an earlier sync.
    OutputsReleasedEarly,
    /// Raft: a vote is sent before it is durable.
    VoteUnsynced,
    /// Raft: a candidate requests votes before its own vote is durable.
    CandidacyUnsynced,
    /// Raft: a candidate counts its own vote before that is durable.
    OwnVoteUnsynced,
    /// Raft: entries are acknowledged before they are durable.
    EntriesUnsynced,
    /// Raft: entries are applied before they are durable.
    AppliedUnsynced,
    /// Raft: a late sync marks entries as durable that have replaced the ones it covered.
    LateSyncCoversNewEntries,
    /// Raft: an entry of an earlier term is committed by counting replicas (Raft paper, figure 8).
    OldTermCommitted,
    /// Raft: a new leader serves reads before it knows what is committed.
    ReadBeforeFirstCommit,
    /// Raft: any heartbeat reply confirms the waiting reads, even a late one.
    LateReplyConfirmsRead,
    /// Raft: a restarted replica numbers its reads from the beginning again.
    ReadNumbersRestart,
    /// Raft: a restarted replica has forgotten its vote.
    VoteForgotten,
    /// Raft: entries that the log already has remove the ones after them.
    MatchingSuffixCut,
    /// Raft: an acknowledgement from an earlier term counts.
    OldAcknowledgementCounts,
    /// Raft: a snapshot replaces the log, but the old entries stay on disk.
    SnapshotKeepsEntries,
    /// Raft: a snapshot replaces a log in which later entries are already committed.
    SnapshotOverCommitted,
    /// Raft: the leader keeps offering a snapshot to which its log no longer connects.
    OutdatedSnapshotOffered,
    /// Raft: a new leader does not end a joint membership that an earlier leader started.
    JointNeverLeft,
    /// Raft: a membership takes effect only when it is committed.
    MembershipOnCommit,
    /// Raft: in a joint membership, a majority of the new voters is enough.
    JointDecidedByHalf,
    /// Raft: learners count for quorums.
    LearnersCount,
    /// Raft: a majority has one voter too few.
    MajorityOneTooSmall,
    /// Raft: the longer log counts as the newer one, whatever its terms.
    LongerLogIsNewer,
    /// Raft: a probe whose reply was lost is never repeated.
    ProbeNeverRepeated,
    /// Raft: lost messages count as in flight forever.
    WindowNeverDrains,
    /// Raft: leadership is transferred to a replica that lacks entries.
    SuccessorBehind,
    /// Raft: a leader that hears from no quorum does not step down.
    LeaderWithoutQuorum,
    /// Raft: a voter that an uncommitted membership removes does not start elections.
    DepartingVoterNeverStands,
    /// Raft: a membership change starts before the previous one is committed.
    ChangesOverlap,
    /// Raft: a replica that misses its leader starts an election without a pre-vote.
    PreVoteSkipped,
    /// Damage to durable records is taken for a torn end of the log, and cut off.
    DamageCutOff,
    /// Strong: a repeated write of a session is carried out again.
    SessionForgotten,
    /// Strong: an installed snapshot lacks the sessions.
    SessionsNotInSnapshot,
    /// Strong: a write without a session is repeated although its outcome is unknown.
    WriteWithoutSessionRepeated,
    /// Strong: a linearizable read is answered from the local state, without asking the leader.
    ReadUnconfirmed,
    /// Strong: a write is acknowledged although another entry took its index in the log.
    IndexReuseAcknowledged,
    /// A coordinator sends and acknowledges a write before its own copy is durable.
    WriteSentUnsynced,
    /// A new owner confirms handed-over objects before they are durable.
    HandOffUnsynced,
    /// An answered operation that waits for a silent replica is never removed.
    AnsweredNeverRemoved,
    /// Strong: the clock of a log shows the leader's wall-clock time.
    WallClockInLog,
    /// A tombstone is removed although an old copy of the value may still exist.
    TombstoneRemovedEarly,
    /// An object kept for other nodes is removed before they have it on disk.
    HintRemovedEarly,
    /// The counter of a write comes from the clock of its key, which may have been pruned.
    CounterFromClock,
    /// A version vector drops pairs that the clock of its partition does not cover, so a deleted value returns.
    PruningForgets,
    /// One node stands in for several owners, and counts for each of them.
    StandInCountsTwice,
    /// A stand-in that has nothing under a key counts for the read quorum.
    EmptyStandInCounts,
    /// Anti-entropy compares a write that is not durable yet.
    ComparedDuringWrite,
    /// Causal: a context from before a change of shards or members counts as empty.
    ContextResetOnViewChange,
    /// Causal: a replica must have exactly the writes in a context, and no later ones.
    ClocksComparedForEquality,
    /// Causal: a replica waits for writes of other shards, which it never receives.
    OtherShardAwaited,
    /// Causal: of two concurrent writes, the one that arrives later wins.
    ArbitrationByArrival,
    /// Causal: contexts drop a write as soon as the replicas that can be reached have it.
    StableWithoutAllReplicas,
    /// A node without a replica ignores the answer to a request that it has repeated since.
    LateAnswerIgnored,
    /// A node whose disk hangs neither says so nor gives up its leaderships.
    HungDiskIgnored,
    /// A node stops without handing over its work.
    StopWithoutHandOver,
    /// A key that expires produces no change for watches that are waiting.
    ExpiryUnreported,
    /// A nested compare sees the writes of its own transaction.
    CompareSeesOwnWrites,
    /// A lease expires at the time that it had before it was renewed.
    RenewedLeaseExpires,
    /// Compacting the history leaves the old values on disk.
    OldValuesKept,
    /// Shards and voters are placed without regard to zones.
    ZonesIgnored,
    /// A causal shard gets no other replica for one that leaves.
    CausalReplicaNotReplaced,
    /// A copy that was sent but never confirmed leaves no hint.
    UnconfirmedCopyForgotten,
    /// A former owner does not tell the new ones which writes it has coordinated.
    OwnWritesNotHandedOver,
    /// Deleted data stays on the disk until a level grows too large.
    DeadDataKept,
    /// A replica counts as caught up as soon as it hears from its leader.
    ReadyWhileBehind,
    /// A complete scan is answered by whichever replicas are at hand.
    IncompleteScan,
    /// A node trusts its own wall clock, whatever the others show.
    OwnClockTrusted,
    /// The leader of a shard moves the clock of an idle log only every ten seconds.
    LogClockLags,
    /// A replica of `causal` never removes a tombstone.
    CausalTombstonesKept,
    /// A replica of `causal` removes a tombstone without having heard from the others.
    CausalTombstoneRemovedEarly,
    /// A replica of `causal` that is copying drops the new writes that it cannot hold back.
    HeldWritesDropped,
    /// A leader compacts the entries that a replica needs after its snapshot.
    LogCompactedDuringTransfer,
    /// A request that never left its node is reported with an unknown outcome.
    UnsentReportedAsUnknown,
    /// A watch of `eventual` never forgets a gap.
    GapNeverForgotten,
    /// A watch of `eventual` goes on however many members are silent.
    SilentFeedsIgnored,
    /// A watch of `eventual` stays at a slow node for as long as it has a backlog.
    BacklogExcusesSlowNode,
    /// A watch of `strong` waits at a replica without checking that it still gets changes.
    WatchedReplicaTrusted,
    /// Writes do not wait for a replica whose link or disk is behind.
    SlowReplicaIgnored,
    /// Writes wait for one slow replica for as long as it is slow.
    StragglerHoldsWrites,
    /// A member leads however badly it works.
    SlowLeaderStays,
    /// A slow member counts as impaired even if the others are just as slow.
    SlownessNotCompared,
    /// A node syncs only after a write.
    IdleDiskNotProbed,
    /// A reader that was not asked counts as if it had answered.
    SpareReaderCounts,
    /// A replica answers that its copy equals that of the coordinator, without comparing them.
    DifferentCopyCalledEqual,
    /// A read never asks its spare readers.
    LateReadNotHedged,
    /// A node sends a new kind of message before the upgrade is finalized.
    VersionIgnored,
    /// The pages of a backup show the current state, and not the pinned one.
    PinIgnored,
    /// After a recovery, a shard goes on counting from the last revision that its survivor knows.
    RevisionsReused,
    /// A replica from before a recovery is taken for a current one.
    OutdatedReplicaServes,
    /// A recovery continues with the replica that is furthest behind.
    WorstSurvivorChosen,
    /// A recovery keeps the revisions of uncommitted entries, which may have named other values.
    DoubtfulRevisionsKept,
    /// A node at another address takes the place of a silent member with the same name.
    NamesakeAdmitted,
    /// Two members without a link do not reach each other through others.
    NoDetours,
    /// A detour stays in use although one of its links is down.
    BrokenDetourKept,
    /// A backup of a data folder leaves out the entries that are only in the Raft log.
    RaftLogNotSaved,
    /// A backup of a damaged shard keeps the indexes, which name keys that are lost.
    DamagedIndexesSaved,
    /// A diagnosis counts replicas towards a quorum although they cannot reach each other.
    CutLinksIgnored,
    /// Nodes do not compare a data folder with what they remember of it.
    MarksIgnored,
    /// A node with an outdated folder begins with an empty one.
    OutdatedDataDropped,
    /// A replica of `causal` keeps the values of an outdated folder that the others have deleted.
    OutdatedValuesReturn,
    /// A node believes a peer that says its folder is outdated, although it can prove the same of the peer's.
    StrayBelieved,
    /// After a start, a node claims to have seen all counters that it had reserved, without asking the other owners.
    LostWritesClaimed,
    /// A node writes as its old actor, although a member that is down may know of writes that it has lost.
    LostDotsReused,
    /// A node calls its users current although it may have missed a change.
    OldUsersTrusted,
    /// A check finds all replicas equal.
    DigestsNotCompared,
    /// A replica of a shard stores another value than its entry has. Tests inject this into single nodes.
    PutMisapplied,
    /// A replica of the metadata group skips changes of users and roles. Tests inject this into single nodes.
    AuthChangeSkipped,
    /// A node that is cut off serves keys by its old users for ever.
    ConfirmationNeverEnds,
    /// The answer to a read leaves although the caller has lost the right to it.
    AnswerNotChecked,
    /// A write that waits in its keyspace is not checked again when the users change.
    WaitingWriteNotRecalled,
    /// The diagnosis does not look at the zones of the shards of `causal`.
    CausalZonesUnchecked,
    /// Nothing evens out or reports what the members store.
    SharesIgnored,
    /// A finding advises a recovery as soon as a majority is silent.
    RecoveryAdvisedEarly,
    /// The effects of an outage are findings of their own.
    EffectsListedApart,
    /// A window admits two mebibytes at once, whatever the links can carry.
    WindowIgnoresLink,
    /// The renewal of a lease and its answer wait behind the values on a link.
    RenewalBehindValues,
    /// A member that nobody can dial counts as healthy.
    AddressesUnchecked,
    /// Messages wait for a dormant link that is cut for longer than their requests may take.
    WakeOutlastsRequests,
    /// A node is ready although its link to a leader is too slow for any request.
    ReadyBehindSlowLink,
    /// Of concurrent writes, only the one with the latest stamp is kept.
    LastWriteWins,
    /// A failed sync counts as a successful one.
    SyncErrorIgnored,
    /// Raft: all replicas wait equally long before an election.
    TimeoutsEqual,
    /// Raft: a request for votes deposes a leader that is still heard.
    LeaderUnprotected,
    /// A partition belongs to the member whose position is its number modulo the number of members.
    PartitionsByModulo,
    /// Reads show the keys of a large delete until they are removed.
    DeletedKeysShown,
    /// Watches report the revision of a large delete before all of its keys are removed.
    DeletionReportedEarly,
    /// Each part of a range is read at the latest revision, instead of that of the first part.
    PartsAtLatestRevision,
    /// A failed read counts as damage even if the device can read nothing at all.
    OutageTakenForDamage,
    /// A forwarded write goes on waiting at another node after its client has left, or the users have changed.
    ForwardNotWithdrawn,
    /// Causal: a scan does not wait for the writes in its context.
    ScanIgnoresContext,
    /// The removal of applied Raft entries is logged, although their effects are not.
    TrimLogged,
    /// Scans go on jumping over a range of removed keys after one of them was written again.
    GapHidesNewKey,
    /// Merkle trees leave out the deletes that stand beside values.
    DeletesNotCompared,
    /// While a member is down, a node writes as a new actor after each start.
    ActorForEachStart,
    /// Strong: a different request with a used number gets the answer that the session remembers.
    DigestIgnored,
}

/// A constant of the core that the page can alter, to show what it is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Constant {
    /// The most by which an election timer exceeds the election timeout, in percent of that.
    TimerSpread,
    /// The bits per key in the Bloom filter of a table.
    FilterBits,
}

impl Constant {
    /// All of them, each with its name in commands.
    pub const ALL: [(Self, &str); 2] =
        [(Self::TimerSpread, "timer_spread"), (Self::FilterBits, "filter_bits")];
}

/// Whether this build can inject bugs. A native release build never can, even if another package of the workspace has
/// enabled the feature.
pub const IS_SUPPORTED: bool =
    cfg!(all(feature = "bugs", any(debug_assertions, target_arch = "wasm32")));

/// A set of bugs, and the constants that are altered. Only the build that has encoded it can interpret it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Bugs {
    bits: [u64; 4],
    constants: [Option<u8>; Constant::ALL.len()],
}

impl Bugs {
    /// The same constants with other bugs, each given by its position in [`Bug`].
    #[must_use]
    pub fn with_only(self, positions: impl IntoIterator<Item = u8>) -> Self {
        let mut bits = [0; 4];
        for position in positions {
            bits[usize::from(position / 64)] |= 1 << (position % 64);
        }
        Self { bits, ..self }
    }

    /// The positions of its bugs in [`Bug`], ascending.
    pub fn positions(self) -> impl Iterator<Item = u8> {
        (0..=u8::MAX).filter(move |position| self.has(*position))
    }

    /// The same with one more constant altered.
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

    const fn has(self, position: u8) -> bool {
        (self.bits[position as usize / 64] >> (position % 64)) & 1 == 1
    }

    /// Does some work with these bugs instead of those of the thread. An empty set changes nothing, and
    /// neither does any set in a build that does not support them.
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
    /// The bugs in the `eventual` keyspace, and in the outbox and storage below it.
    pub const ALL: [Self; 21] = [
        Self::AcknowledgeBeforeSync,
        Self::ReadBeforeSync,
        Self::QuorumOneTooSmall,
        Self::DuplicateReplyCounts,
        Self::UnknownReportedAsFailed,
        Self::DotsReused,
        Self::SettingsReadTwice,
        Self::RecoveryCutsTooMuch,
        Self::OutputsReleasedEarly,
        Self::WriteSentUnsynced,
        Self::HandOffUnsynced,
        Self::AnsweredNeverRemoved,
        Self::TombstoneRemovedEarly,
        Self::HintRemovedEarly,
        Self::CounterFromClock,
        Self::StandInCountsTwice,
        Self::EmptyStandInCounts,
        Self::ComparedDuringWrite,
        Self::SpareReaderCounts,
        Self::DifferentCopyCalledEqual,
        Self::DeletesNotCompared,
    ];

    /// The bugs in Raft, and in the log below it.
    pub const RAFT: [Self; 30] = [
        Self::VoteUnsynced,
        Self::CandidacyUnsynced,
        Self::OwnVoteUnsynced,
        Self::EntriesUnsynced,
        Self::AppliedUnsynced,
        Self::LateSyncCoversNewEntries,
        Self::OldTermCommitted,
        Self::ReadBeforeFirstCommit,
        Self::LateReplyConfirmsRead,
        Self::ReadNumbersRestart,
        Self::VoteForgotten,
        Self::MatchingSuffixCut,
        Self::OldAcknowledgementCounts,
        Self::SnapshotKeepsEntries,
        Self::SnapshotOverCommitted,
        Self::OutdatedSnapshotOffered,
        Self::JointNeverLeft,
        Self::MembershipOnCommit,
        Self::JointDecidedByHalf,
        Self::LearnersCount,
        Self::MajorityOneTooSmall,
        Self::LongerLogIsNewer,
        Self::ProbeNeverRepeated,
        Self::WindowNeverDrains,
        Self::SuccessorBehind,
        Self::LeaderWithoutQuorum,
        Self::DepartingVoterNeverStands,
        Self::ChangesOverlap,
        Self::PreVoteSkipped,
        Self::DamageCutOff,
    ];

    /// The bugs in the `strong` keyspace, and in the storage below it.
    pub const STRONG: [Self; 9] = [
        Self::DigestIgnored,
        Self::SessionForgotten,
        Self::SessionsNotInSnapshot,
        Self::WriteWithoutSessionRepeated,
        Self::ReadUnconfirmed,
        Self::IndexReuseAcknowledged,
        Self::WallClockInLog,
        Self::TrimLogged,
        Self::GapHidesNewKey,
    ];

    /// The bugs in the `causal` keyspace.
    pub const CAUSAL: [Self; 6] = [
        Self::ContextResetOnViewChange,
        Self::ClocksComparedForEquality,
        Self::OtherShardAwaited,
        Self::ArbitrationByArrival,
        Self::StableWithoutAllReplicas,
        Self::ScanIgnoresContext,
    ];

    /// The bugs that break a promise without causing a wrong read. Drills find them.
    pub const PROMISES: [Self; 70] = [
        Self::LateAnswerIgnored,
        Self::HungDiskIgnored,
        Self::StopWithoutHandOver,
        Self::ExpiryUnreported,
        Self::CompareSeesOwnWrites,
        Self::RenewedLeaseExpires,
        Self::DeletedKeysShown,
        Self::DeletionReportedEarly,
        Self::PartsAtLatestRevision,
        Self::OutageTakenForDamage,
        Self::OldValuesKept,
        Self::DigestsNotCompared,
        Self::ZonesIgnored,
        Self::CausalReplicaNotReplaced,
        Self::UnconfirmedCopyForgotten,
        Self::OwnWritesNotHandedOver,
        Self::DeadDataKept,
        Self::ReadyWhileBehind,
        Self::ConfirmationNeverEnds,
        Self::AnswerNotChecked,
        Self::WaitingWriteNotRecalled,
        Self::ForwardNotWithdrawn,
        Self::IncompleteScan,
        Self::OwnClockTrusted,
        Self::LogClockLags,
        Self::CausalTombstonesKept,
        Self::CausalTombstoneRemovedEarly,
        Self::HeldWritesDropped,
        Self::LogCompactedDuringTransfer,
        Self::UnsentReportedAsUnknown,
        Self::GapNeverForgotten,
        Self::SilentFeedsIgnored,
        Self::BacklogExcusesSlowNode,
        Self::WatchedReplicaTrusted,
        Self::SlowReplicaIgnored,
        Self::StragglerHoldsWrites,
        Self::SlowLeaderStays,
        Self::SlownessNotCompared,
        Self::IdleDiskNotProbed,
        Self::WindowIgnoresLink,
        Self::RenewalBehindValues,
        Self::LateReadNotHedged,
        Self::VersionIgnored,
        Self::PinIgnored,
        Self::RevisionsReused,
        Self::OutdatedReplicaServes,
        Self::WorstSurvivorChosen,
        Self::DoubtfulRevisionsKept,
        Self::NamesakeAdmitted,
        Self::NoDetours,
        Self::BrokenDetourKept,
        Self::RaftLogNotSaved,
        Self::DamagedIndexesSaved,
        Self::CutLinksIgnored,
        Self::CausalZonesUnchecked,
        Self::SharesIgnored,
        Self::RecoveryAdvisedEarly,
        Self::EffectsListedApart,
        Self::MarksIgnored,
        Self::OutdatedDataDropped,
        Self::OutdatedValuesReturn,
        Self::StrayBelieved,
        Self::LostWritesClaimed,
        Self::LostDotsReused,
        Self::PruningForgets,
        Self::ActorForEachStart,
        Self::OldUsersTrusted,
        Self::AddressesUnchecked,
        Self::WakeOutlastsRequests,
        Self::ReadyBehindSlowLink,
    ];
}

#[cfg(feature = "bugs")]
std::thread_local! {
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
    INJECTED.get().constant(constant).filter(|_| IS_SUPPORTED).map_or(usual, u64::from)
}

/// The value of a constant. In this build, it is always the usual one.
#[cfg(not(feature = "bugs"))]
pub(crate) const fn altered(_: Constant, usual: u64) -> u64 {
    usual
}
