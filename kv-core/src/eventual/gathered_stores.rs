//! Stores the objects that coordinators send to this replica, several at a time where possible.
//!
//! A [frame](crate::io::Input::Frame) is a group of messages from one node that have arrived together. While the node
//! handles a frame, [`Gathered`] collects the objects of its `Store` messages. At the end, they share one record in the
//! log and one confirmation, which costs less than storing and confirming each by itself. Any other object takes the
//! plain path, [`store_alone`].

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Env;
use super::coordinator::Coordinator;
use super::replica::Replica;
use super::replica::answers::{Sender, answer_store, confirmed_after, send_layout};
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::version::Object;

/// An object whose values have at least this many bytes is stored alone. A record must stay far smaller than a
/// memtable.
const LARGE_BYTES: usize = 4 << 10;

/// The most objects in one record.
const OBJECTS_MAX: usize = 128;

/// The objects of the current frame that wait to be stored.
#[derive(Clone, Debug, Default)]
pub(super) struct Gathered {
    is_in_frame: bool,
    /// The sender of each object, at the same index. All are the same node, with different correlation ids.
    senders: Vec<Sender>,
    objects: Vec<(Bytes, Object)>,
    /// The keys of `objects`.
    keys: BTreeSet<Bytes>,
}

impl Gathered {
    pub(super) fn begin_frame(&mut self) {
        self.is_in_frame = true;
    }

    /// Keeps an object for [`Self::end_frame`] if it can share the frame's record. Otherwise, stores it at once.
    pub(super) fn add(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        coordinator: &mut Coordinator,
        sender: Sender,
        key: Bytes,
        object: Object,
    ) {
        // A message for outdated owners must be refused, which `store_alone` does.
        let partition = env.layout.ring.partition_of(&key);
        let may_share_record = self.is_in_frame
            && !sender.has_outdated_owners(replica, partition)
            && self.senders.first().is_none_or(|first| first.from == sender.from)
            && self.objects.len() < OBJECTS_MAX
            && object.value_bytes() < LARGE_BYTES;
        if !may_share_record {
            return store_alone(env, replica, coordinator, sender, &[(key, object)]);
        }

        // Each object is merged with what the store holds, but not with the other objects of the record. Of two objects
        // with one key, the second would therefore overwrite the first.
        let is_new_key = self.keys.insert(key.clone());
        if !is_new_key {
            return store_alone(env, replica, coordinator, sender, &[(key, object)]);
        }

        self.senders.push(sender);
        self.objects.push((key, object));
    }

    /// Stores the gathered objects, and answers their sender.
    pub(super) fn end_frame(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        coordinator: &mut Coordinator,
    ) {
        self.is_in_frame = false;

        if self.senders.len() > 1
            && let Ok(at) = replica.store_merged(env, &self.objects)
        {
            let from = self.senders[0].from;
            let correlations = self.senders.iter().map(|sender| sender.correlation).collect();
            let confirmation = EventualMessage::StoredAll { correlations };
            env.out.send_unordered(from, confirmed_after(at), confirmation);
        } else {
            // There is at most one object, or the shared record was refused. That record is all or nothing, so try each
            // object alone: one that is refused must not fail the others.
            for (sender, object) in self.senders.iter().zip(self.objects.chunks(1)) {
                store_alone(env, replica, coordinator, *sender, object);
            }
        }

        self.senders.clear();
        self.objects.clear();
        self.keys.clear();
    }
}

/// Stores the objects of one message, and answers it. Refuses a message whose sender has missed a change of the owners.
pub(super) fn store_alone(
    env: &mut Env<'_>,
    replica: &mut Replica,
    coordinator: &mut Coordinator,
    sender: Sender,
    objects: &[(Bytes, Object)],
) {
    let partition = objects.first().map(|(key, _)| env.layout.ring.partition_of(key));
    let is_outdated =
        partition.is_some_and(|partition| sender.has_outdated_owners(replica, partition));
    let stored = if is_outdated {
        send_layout(env, sender.from);
        Err(Refusal::StaleEpoch)
    } else {
        // If this node's copy of a key is unreadable, storing fails, and the coordinator begins to restore that copy.
        coordinator.with(env, replica).store_or_restore(objects)
    };
    answer_store(env, sender, partition, stored);
}
