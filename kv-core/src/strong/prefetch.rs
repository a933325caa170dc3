//! Lets the entries and reads of a shard wait for the disk without holding up the node.
//!
//! Such work runs as an *attempt* ([`Store::attempt`]). If it needs a block that is not in memory, it has *missed*: the
//! store reads the block in the background, and the work runs again from its start. Missing one block after another
//! would be slow. So after a miss, the work names all keys that it will look up, and their blocks are read side by
//! side. The functions at the end of this file find these keys. An entry can also *pause*: if its scans step over too
//! many removed keys, it lets other work go first, and continues in its next attempt (`state/paused_scans.rs`).
//!
//! Entries must be applied in order, so one that waits holds up all later ones. [`EntryPrefetch`] uses that time to ask
//! for the blocks of the later entries, too. If too many entries pile up, the replica accepts no new ones.

use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use super::command::{Change, Command};
use super::shard::replica::ShardReplica;
use super::state::KnownRecords;
use super::{Env, store_key};
use crate::format::key_record;
use crate::model::error::ReadFault;
use crate::model::id::{Index, PrefetchId, ShardId};
use crate::model::memory;
use crate::model::message::raft::{Entry, Payload};
use crate::model::request::strong::{Detail, Operand, Step, StrongRequest, Transaction};
use crate::storage::disk::Disk;
use crate::storage::{Key, Store, Unreadable, Waits};

/// With this many committed entries that wait for the disk, a replica takes no new ones.
const BACKLOG_MAX: u64 = 4_096;

/// The disk reads that a replica has begun for its committed entries.
#[derive(Clone, Debug, Default)]
pub(crate) struct EntryPrefetch {
    /// Whether the next entry waits for a block.
    is_waiting: bool,
    /// Which disk read that entry waits for, and how it has waited so far.
    waits: Waits,
    /// The index of the entry to which `known` belongs.
    known_for: Index,
    /// The records that the entry has read in its earlier attempts. The next attempt need not read them again.
    known: KnownRecords,
    /// The last entry whose blocks were asked for.
    asked_upto: Index,
    /// How many removed keys the scans of an entry may step over in one attempt, before the entry pauses.
    removed_keys_max: usize,
}

impl EntryPrefetch {
    pub(super) fn is_waiting(&self) -> bool {
        self.is_waiting
    }

    /// Sets how many removed keys each of the following attempts may step over before it pauses.
    pub(super) fn pausing_after(&mut self, removed_keys_max: usize) -> &mut Self {
        self.removed_keys_max = removed_keys_max;
        self
    }

    /// Notes that a disk read has ended. If the next entry has waited for that read, it may be attempted again.
    pub(super) fn on_prefetched(&mut self, id: PrefetchId) {
        if self.waits.awaited() == Some(id) {
            self.is_waiting = false;
        }
    }

    /// Makes one attempt at the entry at `index`, whose command is `change`. `work` carries out the entry, and returns
    /// `None` if it has paused. The result is pending if the entry must wait for the disk. After a wait or a pause, the
    /// caller must attempt the same entry again.
    pub(super) fn attempt<T>(
        &mut self,
        shard: ShardId,
        index: Index,
        change: &Change,
        store: &mut Store,
        disk: &dyn Disk,
        mut work: impl FnMut(&mut Store, &dyn Disk, &mut KnownRecords) -> Result<Option<T>, ReadFault>,
    ) -> Poll<Result<Option<T>, ReadFault>> {
        let mut known = core::mem::take(&mut self.known);
        if self.known_for != index {
            known = KnownRecords::default();
        }
        let known_before = known.progress();
        known.scans().allow(self.removed_keys_max);

        let result = store.attempt(&mut self.waits, disk, |store, disk| {
            let result = work(store, disk, &mut known);
            if has_missed(&result) {
                known.expect_lookups(keys_of_change(shard, change), store, disk)?;
                let values = value_keys(shard, transaction_of(change), store, disk);
                known.expect_lookups(values.into_iter(), store, disk)?;
            }
            result
        });

        self.is_waiting = result.is_pending();
        if self.is_waiting && known_before < known.progress() {
            // The store makes work take smaller steps if it waits again and again. This entry has kept more records or
            // scanned further, so its earlier waits need not count.
            self.waits.note_progress();
        }

        // An entry that is not done continues with what it has found.
        if matches!(result, Poll::Pending | Poll::Ready(Ok(None))) {
            self.known_for = index;
            self.known = known;
        }
        result
    }

    /// Asks for the blocks of the entries behind the one that waits.
    pub(super) fn look_ahead(&mut self, env: &mut Env<'_>, shard: ShardId) {
        // Walk back from the newest entry to `asked_upto`, so that entries that were already handled cost nothing.
        let newest_first: Vec<&Entry> = env
            .groups
            .committed(shard.group())
            .rev()
            .take_while(|entry| entry.id.index > self.asked_upto)
            .collect();

        for entry in newest_first.into_iter().rev() {
            if !env.store.prefetcher().has_room() {
                // A later call continues with this entry, because `asked_upto` still lies before it.
                return;
            }
            self.asked_upto = entry.id.index;
            if let Payload::Command(bytes) = &entry.payload
                && let Ok(Command { change, .. }) = Command::decode(bytes)
            {
                // The entry does not wait for these reads yet, so it needs no lasting `Waits`.
                let values = value_keys(shard, transaction_of(&change), env.store, &*env.disk);
                let keys = keys_of_change(shard, &change).chain(values);
                env.store.prefetch(keys, &mut Waits::default(), &*env.disk);
            }
        }
    }
}

/// Whether an attempt has stopped at a block that is not in memory. The caller should then name all keys that it will
/// need, so that their blocks are read side by side.
pub(super) fn has_missed<T>(result: &Result<T, ReadFault>) -> bool {
    result.as_ref().is_err_and(|fault| !fault.is_damage())
}

/// Whether so many entries wait for the disk that a replica must take no new ones.
pub(super) fn has_backlog(env: &Env<'_>, replica: &ShardReplica) -> bool {
    if !replica.prefetch.is_waiting() {
        return false;
    }

    let group = replica.state().shard().group();
    let bytes = |entry: &Entry| match &entry.payload {
        Payload::Command(bytes) => bytes.len(),
        Payload::Empty | Payload::Membership(_) => 0,
    };
    env.groups.unapplied(group) >= BACKLOG_MAX
        || env.groups.committed(group).map(bytes).sum::<usize>()
            >= env.settings.share(memory::OPEN_WRITES)
}

/// Names all keys that a read looks up one by one: first its records, and once these are at hand, their large values.
pub(super) fn expect_lookups_of_read(
    shard: ShardId,
    request: &StrongRequest,
    store: &mut Store,
    disk: &dyn Disk,
) -> Result<(), Unreadable> {
    store.expect_lookups(keys_of_read(shard, request), disk)?;

    // A read of one key or range names its large values itself. A transaction would do so only step by step.
    let StrongRequest::Transact { transaction, .. } = request else { return Ok(()) };
    let values = value_keys(shard, Some(transaction), store, disk);
    store.expect_lookups(values, disk)
}

/// The keys of the large values that a transaction needs of its single keys, as far as their records are at hand.
fn value_keys(
    shard: ShardId,
    transaction: Option<&Transaction>,
    store: &mut Store,
    disk: &dyn Disk,
) -> Vec<Key> {
    let steps = transaction.into_iter().flat_map(|transaction| &transaction.0);

    let mut keys = Vec::new();
    for client_key in steps.flat_map(keys_whose_values_are_read) {
        let data_key = store_key::data(shard, client_key);
        if store.is_at_hand(&data_key, disk)
            && let Ok(Some((record, _))) = store.get(&data_key, disk)
            && let Some(value_key) = key_record::value_key_of(&data_key, &record)
        {
            keys.push(Key::from_slice(&value_key));
        }
    }
    keys
}

/// The single keys whose values a step compares, returns or keeps.
fn keys_whose_values_are_read(step: &Step) -> Vec<&Bytes> {
    match step {
        Step::If { compares, .. } => compares
            .iter()
            .filter(|compare| matches!(compare.operand, Operand::Value(_)))
            .filter_map(|compare| compare.keys.only_key())
            .collect(),
        Step::Read(range) if range.needs_values() => range.keys.only_key().into_iter().collect(),
        Step::Put { key, value: None, .. } | Step::Put { key, previous: Detail::Values, .. } => {
            Vec::from([key])
        }
        Step::Delete { keys, previous: Detail::Values } => keys.only_key().into_iter().collect(),
        Step::Read(_) | Step::Put { .. } | Step::Delete { .. } => Vec::new(),
    }
}

fn transaction_of(change: &Change) -> Option<&Transaction> {
    match change {
        Change::Transact { transaction, .. } => Some(transaction),
        _ => None,
    }
}

/// The keys in the store that a read looks up one by one.
fn keys_of_read(shard: ShardId, request: &StrongRequest) -> impl Iterator<Item = Key> {
    let (key, transaction) = match request {
        StrongRequest::Get { key, .. } => (Some(key), None),
        StrongRequest::Range { range, .. } => (range.keys.only_key(), None),
        StrongRequest::Transact { transaction, .. } => (None, Some(transaction)),
        _ => (None, None),
    };
    store_keys(shard, key.into_iter(), transaction)
}

/// The keys in the store that an entry looks up one by one.
fn keys_of_change(shard: ShardId, change: &Change) -> impl Iterator<Item = Key> {
    let (operations, transaction) = match change {
        Change::Write { operations, .. } => (&operations[..], None),
        Change::Transact { transaction, .. } => (&[][..], Some(transaction)),
        _ => (&[][..], None),
    };
    let changed_lease = match change {
        Change::Lease { id, .. } => Some(*id),
        _ => None,
    };
    let leases = transaction.into_iter().flat_map(Transaction::leases).chain(changed_lease);

    store_keys(shard, operations.iter().map(|operation| &operation.key), transaction)
        .chain(leases.map(move |id| store_key::lease(shard, id)))
}

/// The store keys for `keys`, and for the single keys that a transaction names in any of its branches.
fn store_keys<'a>(
    shard: ShardId,
    keys: impl Iterator<Item = &'a Bytes>,
    transaction: Option<&'a Transaction>,
) -> impl Iterator<Item = Key> {
    let single_keys_of = |step: &'a Step| {
        let (key, compares) = match step {
            Step::If { compares, .. } => (None, &compares[..]),
            Step::Read(range) => (range.keys.only_key(), &[][..]),
            Step::Put { key, .. } => (Some(key), &[][..]),
            Step::Delete { keys, .. } => (keys.only_key(), &[][..]),
        };
        key.into_iter().chain(compares.iter().filter_map(|compare| compare.keys.only_key()))
    };

    let steps = transaction.into_iter().flat_map(|transaction| &transaction.0);
    keys.chain(steps.flat_map(single_keys_of)).map(move |key| store_key::data(shard, key))
}
