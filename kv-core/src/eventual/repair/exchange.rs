//! The last stage of hinted handoff and of anti-entropy: two nodes find out which objects differ, and transfer them.
//!
//! 1. One node sends `Versions`: a list of its objects in a partition, with their version vectors but without values.
//! 2. The receiver compares the list with its own objects ([`on_versions`]). It sends `Objects` that the first node
//!    lacks, and names the keys that it lacks itself in `Missing`.
//! 3. The first node sends those objects ([`send_objects`]).
//!
//! The list of anti-entropy is complete for a range of keys, so a key that it leaves out counts, too. The list of a
//! hint is only about the keys that it names.
//!
//! A node's *clock* of a partition sums up the writes that it has seen there. A write that this clock covers, but that
//! the node does not hold, was replaced or deleted. An object is *widened* by merging the clock into its version
//! vector. The object then tells its receiver of those writes, too. For example, if n1's clock covers write 5 of n2 and
//! n1 no longer holds that value, then n1's widened object makes any node that still holds the value drop it.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use crate::eventual::objects::load;
use crate::eventual::replica::{Page, Replica, merkle};
use crate::eventual::{Env, UNAWAITED};
use crate::model::event::EventKind;
use crate::model::id::NodeId;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Versions};
use crate::model::version::Object;
use crate::primitives::hash;
use crate::storage::Waits;

/// The most objects of this node to compare with one list. The list itself is shorter, but this node may hold more
/// objects in the list's range than the sender does.
const COMPARED_OBJECTS_MAX: usize = 4_096;

/// How many bytes of values to send at once. The next comparison finds the rest.
const SENT_BYTES_MAX: usize = 1 << 20;

/// Compares the versions of another node with those of this one. Sends what the other one lacks, and asks
/// for what this one lacks. The error is a key that this node cannot read, and must first get back from other owners.
pub(super) fn on_versions(
    env: &mut Env<'_>,
    replica: &mut Replica,
    from: NodeId,
    versions: Versions,
    waits: &mut Waits,
) -> Result<(), Bytes> {
    let Some(Page { objects: mine, next: end }) =
        read_counterparts(env, replica, &versions, waits)?
    else {
        // There is nothing to compare now. A list that only waits for the disk is passed in again later.
        return Ok(());
    };
    let Versions { correlation, partition, seen: their_clock, objects, covers } = versions;

    // A sender that does not own the partition wants to get rid of its copies, and removes only those that have not
    // changed since it listed them. If this node sent it newer versions, it would keep a busy key for ever.
    let is_sender_giving_up_copies =
        covers.is_none() && !env.layout.writers(partition).contains(&from);

    // If this node has stopped reading before the end of the list's range, `end` is where its next page would begin.
    // The keys from there on are left out, or this node would seem to lack them.
    let is_compared = |key: &Bytes| end.as_ref().is_none_or(|end| key < end);
    let theirs: BTreeMap<Bytes, Object> =
        objects.into_iter().filter(|(key, _)| is_compared(key)).collect();
    let my_clock = replica.full_clock(partition);

    let mut keys_to_request = Vec::new();
    let mut objects_to_send = Vec::new();
    let mut bytes = 0;
    let keys: BTreeSet<&Bytes> = mine.keys().chain(theirs.keys()).collect();
    for key in keys {
        // A node that lacks the key counts as holding an empty object.
        let my_copy = mine.get(key).cloned().unwrap_or_default();
        let their_copy = theirs.get(key).cloned().unwrap_or_default();

        // A copy lacks something if merging the other one into it would change it.
        let i_lack_something =
            my_copy.would_change(&their_copy.clone().widened(&their_clock), &my_clock);
        if i_lack_something {
            keys_to_request.push(key.clone());
        }

        let my_copy = my_copy.widened(&my_clock);
        let may_send = !is_sender_giving_up_copies && bytes < SENT_BYTES_MAX;
        if may_send && their_copy.would_change(&my_copy, &their_clock) {
            bytes += my_copy.value_bytes();
            objects_to_send.push((key.clone(), my_copy));
        }
    }

    // The sender may remove its copies because of the answer, so all that this node holds must be durable first.
    let after = env.store.end();
    if !objects_to_send.is_empty() {
        report_repairs(env, replica, from, &objects_to_send);
        replica.traffic.send(
            env,
            from,
            Some(partition),
            after,
            AntiEntropy::Objects(objects_to_send),
        );
    }

    // The sender of a hint waits for the answer even if nothing is missing: an empty answer confirms the delivery.
    let is_answer_awaited = correlation != UNAWAITED;
    if !keys_to_request.is_empty() || is_answer_awaited {
        let message = AntiEntropy::Missing { correlation, keys: keys_to_request };
        replica.traffic.send(env, from, Some(partition), after, message);
    }
    Ok(())
}

/// Sends objects that another node lacks.
pub(super) fn send_objects(env: &mut Env<'_>, replica: &mut Replica, to: NodeId, keys: &[Bytes]) {
    let mut objects = Vec::new();
    let mut bytes = 0;
    for key in keys {
        let partition = env.layout.ring.partition_of(key);
        if bytes < SENT_BYTES_MAX
            && let Ok(found) = load(env, partition, key)
        {
            // If the key is gone, an empty object with this node's clock tells the other node that it was deleted.
            let object = found.map(|(object, _)| object).unwrap_or_default();
            bytes += object.value_bytes();
            // On a node that is no owner, this clock leaves out the node's own writes.
            let my_clock = replica.clock_for_owners(env.layout, partition);
            objects.push((key.clone(), object.widened(&my_clock)));
        }
    }

    if !objects.is_empty() {
        report_repairs(env, replica, to, &objects);
        let after = env.store.end();
        replica.traffic.send(env, to, None, after, AntiEntropy::Objects(objects));
    }
}

/// Reads this node's objects that correspond to another node's list: those in the range that the list covers, or else
/// those under the listed keys.
///
/// Returns `None` if the list is invalid, or if its range is damaged or waits for the disk. The error is a listed key
/// that cannot be read.
fn read_counterparts(
    env: &mut Env<'_>,
    replica: &Replica,
    versions: &Versions,
    waits: &mut Waits,
) -> Result<Option<Page>, Bytes> {
    let partition = versions.partition;
    let keys = versions.objects.iter().map(|(key, _)| key);
    if !keys.clone().all(|key| env.layout.ring.partition_of(key) == partition) {
        return Ok(None);
    }

    if let Some(covered) = &versions.covers {
        if !merkle::is_valid_bucket_count(covered.buckets as usize) {
            return Ok(None);
        }
        let page = replica.read_range(env, partition, covered, COMPARED_OBJECTS_MAX, waits);
        return Ok(match page {
            Poll::Ready(page) => page,
            Poll::Pending => None,
        });
    }

    let mut held = BTreeMap::new();
    for key in keys {
        let found = load(env, partition, key).map_err(|_| key.clone())?;
        if let Some((object, _)) = found {
            held.insert(key.clone(), object);
        }
    }
    Ok(Some(Page { objects: held, next: None }))
}

/// Records that these objects repair another node: as events, and in the feed of changed keys that watches read.
fn report_repairs(
    env: &mut Env<'_>,
    replica: &mut Replica,
    to: NodeId,
    objects: &[(Bytes, Object)],
) {
    for (key, object) in objects {
        env.out.event(EventKind::Repaired { replica: to, key: hash::of(key) });
        replica.feed.push_repaired(env, key, object);
    }
}
