//! The objects that one frame asks a replica to store. They share a record in the log, and a confirmation.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Env;
use super::coordinator::Coordinator;
use super::replica::Replica;
use super::replica::answers::{Sender, answer_store, confirmed_after, refuses_epoch};
use crate::model::message::eventual::{EventualMessage, Refusal};
use crate::model::version::Object;

/// The size from which on an object is stored alone, in bytes. A record must stay far smaller than a memtable.
const LARGE_BYTES: usize = 4 << 10;

/// The most objects in one record.
const OBJECTS_MAX: usize = 128;

#[derive(Clone, Debug, Default)]
pub(super) struct Gathered {
    /// Whether a frame is being handled.
    is_open: bool,
    senders: Vec<Sender>,
    objects: Vec<(Bytes, Object)>,
    keys: BTreeSet<Bytes>,
}

impl Gathered {
    pub(super) fn open(&mut self) {
        self.is_open = true;
    }

    /// Keeps an object for [`Self::store`], or else stores it at once.
    pub(super) fn add(
        &mut self,
        env: &mut Env<'_>,
        parts: (&mut Replica, &mut Coordinator),
        sender: Sender,
        (key, object): (Bytes, Object),
    ) {
        let joins = self.is_open
            && env.layout.epoch <= sender.epoch
            && self.senders.first().is_none_or(|first| first.from == sender.from)
            && self.objects.len() < OBJECTS_MAX
            && object.value_bytes() < LARGE_BYTES
            // Each object is merged with what the store holds, not with another one of the record.
            && self.keys.insert(key.clone());
        if !joins {
            return store_alone(env, parts, sender, &[(key, object)]);
        }
        self.senders.push(sender);
        self.objects.push((key, object));
    }

    /// Ends the frame.
    pub(super) fn store(
        &mut self,
        env: &mut Env<'_>,
        (replica, coordinator): (&mut Replica, &mut Coordinator),
    ) {
        self.is_open = false;
        if let [Sender { from, .. }, _, ..] = self.senders[..]
            && let Ok(at) = replica.store_merged(env, &self.objects)
        {
            let correlations = self.senders.iter().map(|sender| sender.correlation).collect();
            let confirmation = EventualMessage::StoredAll { correlations };
            env.out.send_unordered(from, confirmed_after(at), confirmation);
        } else {
            // One that is refused must not take the others with it.
            for (sender, object) in self.senders.iter().zip(self.objects.chunks(1)) {
                store_alone(env, (replica, coordinator), *sender, object);
            }
        }
        self.senders.clear();
        self.objects.clear();
        self.keys.clear();
    }
}

/// Stores the objects of one message, and answers it.
pub(super) fn store_alone(
    env: &mut Env<'_>,
    (replica, coordinator): (&mut Replica, &mut Coordinator),
    sender: Sender,
    objects: &[(Bytes, Object)],
) {
    let partition = objects.first().map(|(key, _)| env.layout.ring.partition_of(key));
    let stored = match refuses_epoch(env, sender.from, sender.epoch) {
        true => Err(Refusal::StaleEpoch),
        false => coordinator.with(env, replica).store_or_restore(objects),
    };
    answer_store(env, sender, partition, stored);
}
