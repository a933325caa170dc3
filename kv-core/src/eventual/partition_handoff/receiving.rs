//! The receiver's side of a [transfer](super::transfer): it compares Merkle trees, and adopts the sender's partition
//! clock.
//!
//! A *partition clock* says which writes of a partition a node has seen. It *covers* those writes.
//!
//! Suppose that member A has deleted a key and removed the tombstone, so that only its clock knows of the delete.
//! Member B missed the delete, and has handed the old value to the new owner. So A's clock comes with a list of A's
//! objects. A value that the clock covers, but that the list lacks, was deleted. The new owner compares its own objects
//! with the list, page by page, and removes such values.
//!
//! If a page must wait for the disk, the node handles the same message again later. [`ArrivingClocks`] remembers how
//! far each message has got, so that it continues with that page.

use alloc::borrow::Cow;
use alloc::collections::{BTreeMap, VecDeque};
use core::task::Poll;

use bytes::Bytes;

use crate::eventual::Env;
use crate::eventual::replica::changes::{Changes, ClockChange};
use crate::eventual::replica::merkle::{Summary, is_valid_bucket_count};
use crate::eventual::replica::{OBJECTS_PER_STEP, Page, Replica};
use crate::model::id::{Epoch, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::{Covered, Versions};
use crate::model::ring::moves::PhaseId;
use crate::model::version::{Clock, Dot, Object};
use crate::storage::Waits;

/// The most messages whose progress is kept. If there are more, the oldest begins again with its first page.
const MESSAGES_MAX: usize = 256;

/// Adopts the clock `seen`, and tells the sender which buckets of a moving partition differ from its `hashes`. Sends
/// nothing if the node does not know of this phase, or cannot adopt the clock now. The sender then asks again.
pub(in crate::eventual) fn compare(
    env: &mut Env<'_>,
    replica: &mut Replica,
    from: NodeId,
    correlation: CorrelationId,
    phase: PhaseId,
    hashes: &[u64],
    seen: &Clock,
) {
    let partition = phase.partition;
    if !is_current(env, phase) || !is_valid_bucket_count(hashes.len()) {
        return;
    }

    let differing = match replica.trees().get(partition) {
        Some(tree) => tree.differing_buckets(hashes),
        // Without a tree, any bucket may differ. The cause may be damage, so lost objects must not become deleted ones.
        None if seen.is_empty() => (0..hashes.len() as u32).collect(),
        None => return,
    };
    if !seen.is_empty() {
        replica.add_to_stored_clock(env, partition, seen);
        if !replica.stored_clock_includes(partition, seen) {
            return; // The disk is full.
        }
    }

    env.out.send(from, None, env.store.end(), EventualMessage::Compared { correlation, differing });
}

/// Whether the move of a partition is in this phase. Only then does a node keep all that a sender gives it. Before, it
/// would believe that it does not own the partition, and would remove the objects again.
pub(in crate::eventual) fn is_current(env: &Env<'_>, phase: PhaseId) -> bool {
    phase.partition.0 < env.layout.ring.partitions()
        && env.layout.sending_since(phase.partition) == Some(phase.since)
}

/// The messages with clocks that are partly handled.
#[derive(Clone, Debug, Default)]
pub(crate) struct ArrivingClocks {
    /// The latest comes last.
    unfinished: VecDeque<Progress>,
}

/// How far the handling of one message has got.
#[derive(Clone, Debug)]
struct Progress {
    message: ClockMessageId,
    /// The first key of the first page that is not done.
    next_key: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct ClockMessageId {
    from: NodeId,
    epoch: Epoch,
    correlation: CorrelationId,
}

impl ArrivingClocks {
    /// Adopts the clock in `versions` and confirms it to the sender, unless the disk prevents that for now. `epoch`
    /// names the phase of the move for which the clock was sent.
    pub(in crate::eventual) fn on_clock(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        from: NodeId,
        epoch: Epoch,
        mut versions: Versions,
        waits: &mut Waits,
    ) {
        let correlation = versions.correlation;
        // The message names the range of keys for which its list is complete. Otherwise, a missing key proves nothing.
        let Some(mut remaining_keys) = versions.covers.take() else { return };

        let phase = PhaseId { partition: versions.partition, since: epoch };
        if !is_current(env, phase) || !is_valid_bucket_count(remaining_keys.buckets as usize) {
            return;
        }

        // If this message was handled before and had to wait for the disk, continue at the page where it stopped.
        let message = ClockMessageId { from, epoch, correlation };
        if let Some(progress) = self.take_progress(message) {
            remaining_keys.start = progress.next_key;
        }

        // Adopting the clock is safe only if this node still holds the objects that the member sent before the clock.
        // The check of the epoch ensures this: had this node lost its disk since, the copying would have begun anew, in
        // another epoch.
        let is_adopted = adopt(env, replica, versions, &mut remaining_keys, waits);
        if is_adopted {
            env.out.send(from, None, env.store.end(), EventualMessage::HandedOff { correlation });
        } else {
            self.keep_progress(Progress { message, next_key: remaining_keys.start });
        }
    }

    fn take_progress(&mut self, message: ClockMessageId) -> Option<Progress> {
        let index = self.unfinished.iter().position(|progress| progress.message == message)?;
        self.unfinished.remove(index)
    }

    /// Forgets the oldest message first if the list is full.
    fn keep_progress(&mut self, progress: Progress) {
        let excess = self.unfinished.len().saturating_sub(MESSAGES_MAX - 1);
        self.unfinished.drain(..excess);
        self.unfinished.push_back(progress);
    }
}

/// Adopts a clock, and removes the values that it shows to be deleted from the range of keys `remaining_keys`. Returns
/// false if the disk prevents this. `remaining_keys` then begins at the first page that is not done.
fn adopt(
    env: &mut Env<'_>,
    replica: &mut Replica,
    versions: Versions,
    remaining_keys: &mut Covered,
    waits: &mut Waits,
) -> bool {
    let Versions { partition, seen: their_clock, objects, .. } = versions;
    let theirs: BTreeMap<Bytes, Object> = objects.into_iter().collect();
    let mut merged_clock = replica.full_clock(partition);
    merged_clock.merge(&their_clock);

    loop {
        // Pages get smaller if this message has had to wait for the disk many times.
        let limit = waits.step_size(env.settings.limit(OBJECTS_PER_STEP));
        let page = replica.read_range(env, partition, remaining_keys, limit, waits);
        let Poll::Ready(Some(Page { objects: mine, next })) = page else { return false };

        let mut changes = Changes::default();
        for (key, object) in &mine {
            let is_deleted = |dot| {
                their_clock.covers(dot)
                    && !theirs.get(key).is_some_and(|listed| must_stay(dot, object, listed))
            };
            // `without` returns `Cow::Owned` only if it has taken out a value.
            if let Cow::Owned(kept) = object.without(is_deleted) {
                changes.put(partition, key, Summary::of(key, Some(object)), &kept);
            }
        }

        let clock_change = ClockChange::set(merged_clock.clone());
        if replica.write_with_clock(env, changes, partition, clock_change).is_err() {
            return false;
        }

        let Some(next) = next else { return true };
        remaining_keys.start = next;
    }
}

/// Whether a value stays in `mine`, although the member's clock covers it. `dot` names the write of that value, and
/// `listed` is the member's copy of the same key.
///
/// The value stays if the member holds it, too. It also stays if the member has replaced it by a write that this node
/// has yet to receive. Otherwise, the key would look deleted until that write arrives.
fn must_stay(dot: Dot, mine: &Object, listed: &Object) -> bool {
    listed.knows(dot) && listed.siblings().any(|(theirs, _)| theirs == dot || !mine.knows(theirs))
}
