//! The state machine of a shard. It applies the entries of the shard's log in order.
//!
//! The state depends only on the entries, so replicas that have applied the same entries are equal byte for
//! byte. Time is the clock of the log (`shard/clock.rs`).
//!
//! [`State::apply`] takes two steps. First, `carry_out` reads the store through a [`View`], and collects the changes of
//! the command in a [`Draft`]. Then `commit` writes the draft to the store. Nothing has changed before that, so the
//! first step can be repeated after a wait for the disk, and a refused command simply drops its draft.
//!
//! Clients send [transactions](transaction), and commands for [`leases`] and sessions. The leader adds two kinds of
//! entries by itself. A *tick* deletes what has [expired](key_and_lease_expiry), and removes old [`history`]. The other
//! kind continues a [*large delete*](deletions), whose keys are too many for one entry.
//!
//! Each change of keys advances the shard's *revision*, and the history records it as an *event*. A client numbers its
//! writes within a *session*, which keeps their answers, so that a repeated write is not carried out twice.
//!
//! The state is written to the node's store in batches that are not logged ([`Store::apply_unlogged`]), because the
//! shard's own log already contains the changes. The store knows that log by a number, its *stream*. After a crash the
//! store reports how far it got in the stream, and the later entries are applied again.
//! Each entry writes its changes as one part of a batch. [`State::end_batch`] then completes the batch with the index
//! of the last entry, so that the changes and that index survive a crash together.

mod deletions;
mod failure;
mod history;
mod key_and_lease_expiry;
mod known_records;
mod large_values;
mod leases;
mod paused_scans;
mod pending_effects;
mod read_at_revision;
mod replaced;
mod selection;
mod session_writes;
#[cfg(test)]
mod tests;
mod transaction;
mod work_limit;

use alloc::sync::Arc;
use alloc::vec::Vec;
use core::task::Poll;

use self::pending_effects::Draft;

pub(super) use self::failure::Failure;
pub(crate) use self::failure::NotApplied;
pub(super) use self::history::Bounds;
pub(super) use self::known_records::KnownRecords;
pub(super) use self::read_at_revision::View;
pub(super) use self::transaction::Deferral;
pub(super) use self::work_limit::WorkLimit;
use super::command::{Change, Command, Decoded, Retention};
use super::prefetch::EntryPrefetch;
use super::sessions::Sessions;
use super::store_key;
use crate::format;
use crate::format::strong::{CheckedSession, Deletions, EventPlace, History, Info};
use crate::model::auth::KeyRange;
use crate::model::error::{ReadFault, RequestError};
use crate::model::id::{Index, Revision, ShardId};
use crate::model::message::raft::{Entry, Payload};
use crate::model::request::ReplyLimit;
use crate::model::request::strong::{KeyChange, Scope, StrongReply, Transaction};
use crate::model::time::LogTime;
use crate::model::timers::earliest;
use crate::primitives::invariant;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store};

/// The part of a shard's state that is kept in memory. Records are in the store only.
#[derive(Clone, Debug)]
pub(crate) struct State {
    shard: ShardId,
    /// Identifies the shard's log in [`Store::apply_unlogged`].
    stream: u64,
    /// The shard's *position*: its last applied entry, its revision and its clock.
    info: Info,
    sessions: Sessions,
    /// The large deletes that are in progress, or have recently ended.
    deletions: Arc<Deletions>,
    /// Nothing expires before this time, and nothing at all if it is `None`. The next real expiry may be later, until a
    /// tick makes this time exact again.
    next_expiry: Option<LogTime>,
    /// Where the next tick begins to scan the history. No event is before this place, and starting here spares the scan
    /// the events that earlier ticks have removed.
    first_event: EventPlace,
    /// Set by each applied command, and taken by `end_batch`.
    open_batch: Option<OpenBatch>,
}

/// What [`State::end_batch`] must tell the store about the entries that were applied since its last call.
#[derive(Clone, Copy, Debug)]
struct OpenBatch {
    info: Info,
    /// By how many bytes these entries have shrunk the state.
    freed: u64,
}

/// The result of an entry.
#[derive(Debug, Default)]
pub(super) struct Applied {
    /// The answer for the client. `None` if no client asked for the entry.
    pub(super) answer: Option<Result<StrongReply, RequestError>>,
    /// The changed keys, in the order of their revisions.
    pub(super) changes: Vec<KeyChange>,
    /// The large deletes that the entry has begun. `changes` has only their first keys.
    pub(super) deferred: Vec<Deferred>,
    /// By how many bytes the current values and the history have shrunk.
    pub(super) freed: u64,
    /// Whether the entry has come close to its [`WorkLimit`].
    pub(super) is_near_limit: bool,
}

/// Keys that a large delete has deleted at this revision. Reads no longer see them, and later entries remove them.
#[derive(Clone, Debug)]
pub(super) struct Deferred {
    pub(super) revision: Revision,
    pub(super) keys: KeyRange,
}

/// An entry that was carried out, but whose changes are not in the store yet.
struct Prepared {
    draft: Draft,
    answer: Option<Result<StrongReply, RequestError>>,
    is_near_limit: bool,
}

impl State {
    /// The state before the first entry.
    pub(super) fn empty(shard: ShardId, stream: u64) -> Self {
        let info = Info {
            applied: Index(0),
            clock: LogTime(0),
            revision: Revision::FIRST,
            history: History::default(),
            session_base: 0,
            expiries_from: LogTime(0),
        };
        Self {
            shard,
            stream,
            info,
            sessions: Sessions::default(),
            deletions: Arc::default(),
            next_expiry: None,
            first_event: EventPlace::default(),
            open_batch: None,
        }
    }

    /// Reads the state from a store. It is empty if the store has none.
    pub(super) fn open(
        shard: ShardId,
        stream: u64,
        store: &Store,
        disk: &dyn Disk,
    ) -> Result<Self, ReadFault> {
        let mut state = Self::empty(shard, stream);
        if let Some(bytes) = store.peek(&store_key::kind(shard, store_key::INFO), disk)? {
            state.info = format::decode(&bytes)
                .map_err(|_| ReadFault::Undecodable("the position of a shard"))?;
        }

        if let Some(bytes) = store.peek(&store_key::kind(shard, store_key::DELETIONS), disk)? {
            let undecodable = |_| ReadFault::Undecodable("the deletions of a shard");
            state.deletions = Arc::new(format::decode(&bytes).map_err(undecodable)?);
        }

        if let Some(bytes) = store.peek(&store_key::kind(shard, store_key::DISCARDED), disk)? {
            let undecodable = |_| ReadFault::Undecodable("the discarded revision of a shard");
            state.info.history.discarded = format::decode(&bytes).map_err(undecodable)?;
        }

        let prefix = store_key::kind(shard, store_key::SESSIONS);
        let mut scan = store.scan_prefix(&prefix, &prefix);
        while let Some(item) = scan.next(disk)? {
            let undecodable = || ReadFault::Undecodable("a session of a shard");
            let id = item.key.get(prefix.len()..).and_then(|id| id.try_into().ok());
            let id = Index(u64::from_be_bytes(id.ok_or_else(undecodable)?));
            let session = CheckedSession::decode(item.value).map_err(|_| undecodable())?;
            state.sessions.restore(id, session);
        }

        state.next_expiry =
            key_and_lease_expiry::first(shard, state.info.expiries_from, store, disk)?;
        Ok(state)
    }

    pub(super) fn shard(&self) -> ShardId {
        self.shard
    }

    /// The last applied entry.
    pub(super) fn applied(&self) -> Index {
        self.info.applied
    }

    /// The revision of the last change.
    pub(super) fn revision(&self) -> Revision {
        self.info.revision
    }

    /// How many revisions can be read.
    pub(super) fn revisions_kept(&self) -> u64 {
        self.info.revision.0 + 1 - self.info.history.oldest.max(Revision::FIRST).0
    }

    /// The revision at which the shard last continued after a restore or a recovery; 0 if it never has.
    ///
    /// `Change::Resume` stores that revision as the base for the names of new sessions.
    pub(super) fn resumed_at(&self) -> u64 {
        self.info.session_base
    }

    /// The stream that identifies the shard's log in the store.
    pub(super) fn stream(&self) -> u64 {
        self.stream
    }

    /// Marks the entries up to `index` as applied without processing them, because they have no effect or a
    /// snapshot covers them.
    pub(super) fn skip_to(&mut self, index: Index) {
        self.info.applied = self.info.applied.max(index);
    }

    /// The earliest time at which a key or a lease may expire, by the clock of the log.
    pub(super) fn next_expiry(&self) -> Option<LogTime> {
        self.next_expiry
    }

    /// Whether deleted keys have yet to be removed.
    pub(super) fn is_deleting(&self) -> bool {
        !self.deletions.open.is_empty()
    }

    /// The reply to a client that waits for the large deletes of a revision: their counts, if they have all ended.
    pub(super) fn deletion_progress(&self, revision: Revision) -> StrongReply {
        self.deletions.progress(revision)
    }

    /// Whether something will expire, or a large delete is in progress. The leader must then append entries by itself.
    pub(super) fn needs_ticks(&self) -> bool {
        self.next_expiry.is_some() || self.is_deleting()
    }

    /// Whether so much of the history is beyond the `retention` that a tick should remove it now.
    pub(super) fn has_excess_history(&self, retention: Retention, now: LogTime) -> bool {
        self.info.history.has_excess(self.info.revision, retention, now)
    }

    /// Whether the latest revision is all that is left of the history, takes more than `kept_bytes_max`, and is beyond
    /// the `retention`. Ticks never remove it, so the leader should compact the history up to it.
    pub(super) fn has_excess_in_latest_revision(
        &self,
        retention: Retention,
        kept_bytes_max: u64,
        now: LogTime,
    ) -> bool {
        let Info { history, revision, .. } = self.info;
        // The watches of a large delete get its changes only once it has ended.
        !self.is_deleting()
            && history.bytes > kept_bytes_max
            && history.has_only_outdated(revision, retention, now)
    }

    /// The clock of the log as of the last applied entry.
    pub(super) fn clock(&self) -> LogTime {
        self.info.clock
    }

    /// Gives access to the records. Their remaining time to live is counted from `now`.
    pub(super) fn view<'a>(
        &self,
        now: LogTime,
        store: &'a mut Store,
        disk: &'a dyn Disk,
    ) -> View<'a> {
        View {
            shard: self.shard,
            info: self.info,
            deletions: Arc::clone(&self.deletions),
            now,
            store,
            disk,
            known: None,
            work_limit: WorkLimit::USUAL,
        }
    }

    /// Applies the next entry. Nothing has changed if this fails.
    ///
    /// With `prefetch`, the entry never holds up the node, and fails with `Waiting` or `Paused` instead. Without it,
    /// the call blocks until the entry is done.
    ///
    /// Entries that are applied one after the other form a batch, which [`Self::end_batch`] must end.
    pub(super) fn apply(
        &mut self,
        entry: &Entry,
        prefetch: Option<&mut EntryPrefetch>,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Result<Applied, NotApplied> {
        let index = entry.id.index;
        assert!(self.info.applied < index, "each entry is applied once");
        // An entry without a command is only for Raft, such as the empty one with which a leader begins its term.
        let Payload::Command(bytes) = &entry.payload else {
            self.skip_to(index);
            return Ok(Applied::default());
        };

        // The entry itself says how much it may delete (`portion`), how much work it may do, and which rules hold for
        // sessions. So replicas with different settings or versions still get the same result.
        let Decoded { command, portion, work_limit, session_rules, small_bytes_max } =
            Command::decode_with_limits(bytes)?;
        let Command { stamp, keeps_history, change } = command;
        let info = Info { applied: index, clock: self.info.clock.max(stamp), ..self.info };

        let new_draft = || {
            let mut draft = Draft::new(self.shard, info, &self.deletions, keeps_history);
            draft.portion = portion;
            draft.session_rules = session_rules;
            draft.small_bytes_max = small_bytes_max;
            draft.ended_sessions = self.sessions.expired(info.clock);
            draft
        };

        // `work` runs again from the start whenever the entry has waited for the disk. `known` keeps the records that
        // its earlier runs have read. The result is `Ok(None)` if the entry's scan has paused.
        let work = |store: &mut Store, disk: &dyn Disk, known: &mut KnownRecords| {
            let mut draft = new_draft();
            let mut view =
                View { known: Some(known), work_limit, ..self.view(info.clock, store, disk) };
            let answer = match self.carry_out(&change, &mut draft, &mut view) {
                Ok(reply) => reply.map(Ok),
                Err(Failure::Refused(error)) => {
                    // A refused command changes no keys, but its entry still counts as applied.
                    draft = new_draft();
                    Some(Err(error))
                }
                Err(Failure::Unreadable(fault)) => return Err(fault),
                Err(Failure::Paused) => return Ok(None),
            };
            Ok(Some(Prepared { draft, answer, is_near_limit: view.work_limit.is_near_limit() }))
        };
        let attempt = match prefetch {
            Some(prefetch) => prefetch.attempt(self.shard, index, &change, store, disk, work),
            None => Poll::Ready(work(store, disk, &mut KnownRecords::default())),
        };

        match attempt {
            Poll::Ready(Ok(Some(prepared))) => self.commit(prepared, store),
            Poll::Ready(Ok(None)) => Err(NotApplied::Paused),
            Poll::Ready(Err(fault)) => Err(NotApplied::Unreadable(fault)),
            Poll::Pending => Err(NotApplied::Waiting),
        }
    }

    /// Writes the shard's `Info` once for all entries that were applied since the last call. `add_to_batch` gets the
    /// index of the last of these entries, and may add its own changes.
    pub(super) fn end_batch(
        &mut self,
        store: &mut Store,
        add_to_batch: impl FnOnce(Index, &mut Batch),
    ) {
        let Some(OpenBatch { info, freed }) = self.open_batch.take() else { return };
        let mut batch = Batch::default();
        batch.put_record(store_key::kind(self.shard, store_key::INFO), &info);
        add_to_batch(info.applied, &mut batch);

        let ended = store.apply_unlogged(&batch, self.stream, info.applied.0);
        // `commit` has written the earlier parts of this batch, and has dealt with a refusal.
        ended.expect("only the first part of a batch can be refused");
        // The store counts the freed bytes, to decide when reclaiming their disk space is worth the work.
        store.note_dead(freed);
    }

    /// Adds the effects of a change to a draft. Returns the reply, or `None` if no client has asked for the change.
    fn carry_out(
        &self,
        change: &Change,
        draft: &mut Draft,
        view: &mut View<'_>,
    ) -> Result<Option<StrongReply>, Failure> {
        Ok(Some(match *change {
            Change::Tick { retention, most } => {
                draft.remove_history(view, self.first_event, retention, most)?;
                draft.expire(view, most)?;
                return Ok(None);
            }
            Change::ContinueDeletion(portion) => {
                draft.continue_deletion(view, portion)?;
                return Ok(None);
            }
            Change::OpenSession => StrongReply::Session(self.open_session(draft)?),
            Change::OpenSessionFor { owner, sessions_max } => {
                StrongReply::Session(self.open_session_for(draft, owner, sessions_max))
            }
            Change::Write { ref operations, .. } => {
                self.at_most_once(change, draft, view, |draft, view| {
                    let outcome =
                        draft.transact(view, &Transaction::of_batch(operations), &Scope::ALL)?;
                    Ok(outcome.of_batch(operations))
                })?
            }
            Change::Transact { ref transaction, ref scope, reply_limit, .. } => {
                let reply = self.at_most_once(change, draft, view, |draft, view| {
                    Ok(StrongReply::Outcome(draft.transact(view, transaction, scope)?))
                })?;
                within_limit(reply, reply_limit)?
            }
            Change::Lease { id, action, ref scope } => {
                let lease = draft.change_lease(view, id, action, scope)?;
                StrongReply::Lease { lease, revision: draft.info.revision }
            }
            Change::Compact(revision) => {
                draft.info.history.compact(revision, draft.info.revision)?;
                StrongReply::Revision(draft.info.revision)
            }
            Change::CompactWhole { revision, kept_bytes_max } => {
                draft.compact_whole(view, revision, kept_bytes_max.into())?;
                StrongReply::Revision(draft.info.revision)
            }
            Change::Resume(now) => {
                // The shard was restored or recovered, so entries may be lost. Clients may have seen their revisions
                // and session names, which must therefore never be used again.
                let revision = draft.info.revision.after_loss(now);
                draft.info.revision = revision;
                draft.info.history.oldest = revision;
                draft.info.session_base = revision.0;
                // A session may have lost answers, and would then carry out a write twice.
                draft.ended_sessions = self.sessions.ids().collect();
                return Ok(None);
            }
            Change::Advance(revision) => {
                // An administrator raises the revision, for clients that remember the revisions of another store.
                draft.info.revision = draft.info.revision.max(revision);
                StrongReply::Revision(draft.info.revision)
            }
        }))
    }

    /// Writes a draft to the store, and then updates the state in memory.
    fn commit(&mut self, prepared: Prepared, store: &mut Store) -> Result<Applied, NotApplied> {
        let Prepared { mut draft, answer, is_near_limit } = prepared;
        invariant!(self.info.clock <= draft.info.clock, "the clock of a log never goes back");
        draft.complete(&self.deletions);
        self.store_sessions(&mut draft);
        store.apply_unlogged_part(&draft.batch, draft.shared).map_err(NotApplied::Refused)?;

        let freed = draft.freed + draft.removed_history;
        let freed_earlier = self.open_batch.map_or(0, |batch| batch.freed);
        self.open_batch = Some(OpenBatch { info: draft.info, freed: freed_earlier + freed });

        // The large deletes that this entry has begun. `self.info` still has the revision from before the entry.
        let deferred = draft
            .deletions
            .open
            .iter()
            .filter(|deletion| deletion.revision > self.info.revision)
            .map(|deletion| Deferred { revision: deletion.revision, keys: deletion.keys.clone() })
            .collect();

        self.info = draft.info;
        self.deletions = draft.deletions;
        self.first_event = self.first_event.max(draft.first_event);
        // An entry that has not looked at all expiries can only bring the next one forward.
        self.next_expiry = if draft.knows_all_expiries {
            draft.next_expiry
        } else {
            earliest(self.next_expiry, draft.next_expiry)
        };

        for id in draft.ended_sessions {
            self.sessions.remove(id);
        }
        if let Some((id, session)) = draft.session {
            self.sessions.put(id, session);
        }
        Ok(Applied { answer, changes: draft.changes, deferred, freed, is_near_limit })
    }

    pub(super) fn check_invariants(&self) {
        let Info { revision, history, clock, .. } = self.info;
        self.sessions.check_invariants(clock);
        invariant!(
            self.open_batch.is_none(),
            "a shard's position is stored together with its changes"
        );
        invariant!(history.oldest <= revision.next(), "only revisions that exist are compacted");
        // The revisions of the open deletes, followed by that of the shard, must not decrease.
        invariant!(
            self.deletions
                .open
                .iter()
                .map(|deletion| deletion.revision)
                .chain([revision])
                .is_sorted(),
            "large deletes are in order, and none is ahead of its shard"
        );
    }
}

/// Returns the reply, or a refusal if it is larger than `limit`.
pub(super) fn within_limit(
    reply: StrongReply,
    limit: ReplyLimit,
) -> Result<StrongReply, RequestError> {
    limit.check(reply.bytes())?;
    Ok(reply)
}
