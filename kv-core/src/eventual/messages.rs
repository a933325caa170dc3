//! Passes each message that another member sends about the eventual keyspace to the part that handles it.
//!
//! | message | meaning |
//! | --- | --- |
//! | `Store`, `Fetch` | A coordinator asks this node to merge an object into its copy, or to return its copy. |
//! | `Stored`, `Fetched` | A replica answers an operation that this node coordinates. |
//! | `StoreBatch`, `StoredAll` | Like `Store` for several keys, and like `Stored` for several requests. |
//! | `FetchedEqual` | Replaces `Fetched` if the replica's copy matches the digest in the request. |
//! | `Forward`, `Forwarded` | A node passes on a client's request, and gets the result back. |
//! | `Compare`, `Compared` | A member asks a new owner in which buckets their copies of a partition differ. |
//! | `HandOff`, `HandedOff` | A member sends objects to a new owner of their partition, which confirms them. |
//! | `HandOffClock` | After the objects, the member lists what it holds, so that the new owner learns of deletes. |
//! | `AntiEntropy`, `Scanning` | These belong to the background repairs, and to scans of the keyspace. |
//!
//! A *correlation id* matches an answer with its request. The *epoch* is the number of the sender's layout. A method
//! that ends in `_or_restore` also starts to fetch a key from the other owners if this node's copy is damaged.

use super::coordinator::Timeout;
use super::gathered_stores::store_alone;
use super::partition_handoff::{Answer, receiving};
use super::replica::answers::Sender;
use super::{Env, Eventual};
use crate::model::id::NodeId;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::AntiEntropy;
use crate::model::message::eventual::scan::Scanning;
use crate::model::request::ReplyLimit;
use crate::model::ring::moves::PhaseId;
use crate::requests::Origin;
use crate::storage::Waits;

impl Eventual {
    /// Handles a message from a member.
    ///
    /// If `waits` [awaits](Waits::awaited) a disk read afterwards, the caller must pass the message again once that
    /// read has ended.
    pub fn on_message(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        message: EventualMessage,
        waits: &mut Waits,
    ) {
        let Self { replica, coordinator, repairs, handoff, gathered, .. } = self;
        let mut active_coordinator = coordinator.with(env, replica);
        match message {
            EventualMessage::Store { correlation, epoch, key, object } => {
                let sender = Sender { from, correlation, epoch };
                // Within a frame (see `gather_stores`), the object waits to share a log record with the others.
                gathered.add(env, replica, coordinator, sender, key, object);
            }
            EventualMessage::StoreBatch { correlation, epoch, objects } => {
                let sender = Sender { from, correlation, epoch };
                store_alone(env, replica, coordinator, sender, &objects);
            }
            EventualMessage::Stored { correlation, refused } => {
                active_coordinator.on_stored(from, correlation, refused)
            }
            EventualMessage::StoredAll { correlations } => {
                let no_refusal = None;
                for correlation in correlations {
                    active_coordinator.on_stored(from, correlation, no_refusal);
                }
            }
            EventualMessage::Fetch { correlation, epoch, key, reply_limit, digest } => {
                let sender = Sender { from, correlation, epoch };
                active_coordinator.fetch_or_restore(sender, &key, reply_limit, digest)
            }
            EventualMessage::Fetched { correlation, object, seen } => {
                active_coordinator.on_fetched(from, correlation, object, seen);
            }
            EventualMessage::FetchedEqual { correlation, seen } => {
                active_coordinator.on_fetched_equal(from, correlation, seen);
            }
            EventualMessage::Forward { correlation, request, timeout, .. } => {
                active_coordinator.start_with_timeout(
                    Origin::Peer(from, correlation),
                    *request,
                    Timeout::Remaining(timeout),
                    ReplyLimit::ANY,
                );
            }
            EventualMessage::Forwarded { correlation, result } => {
                active_coordinator.on_forwarded(from, correlation, result.map(|reply| *reply));
            }
            EventualMessage::Compare { correlation, phase, hashes, seen } => {
                receiving::compare(env, replica, from, correlation, phase, &hashes, &seen);
            }
            EventualMessage::Compared { correlation, differing } => {
                handoff.on_answer(env, replica, from, correlation, Answer::Differing(differing));
            }
            EventualMessage::HandOff { correlation, epoch, objects } => {
                // Objects of several partitions, or none at all, come only while all partitions move together.
                let first = objects.first().map(|(key, _)| env.layout.ring.partition_of(key));
                let phase = PhaseId { partition: first.unwrap_or_default(), since: epoch };
                if !receiving::is_current(env, phase) {
                    return;
                }
                if let Ok(at) = coordinator.with(env, replica).store_or_restore(&objects) {
                    let confirmation = EventualMessage::HandedOff { correlation };
                    env.out.send(from, None, at, confirmation);
                }
            }
            EventualMessage::HandOffClock { epoch, versions } => {
                self.arriving_clocks.on_clock(env, replica, from, epoch, versions, waits)
            }
            EventualMessage::HandedOff { correlation } => {
                handoff.on_answer(env, replica, from, correlation, Answer::Stored);
            }
            EventualMessage::AntiEntropy(AntiEntropy::Missing { correlation, keys })
                if handoff.awaits(correlation) =>
            {
                handoff.on_answer(env, replica, from, correlation, Answer::Missing(keys));
            }
            EventualMessage::AntiEntropy(message) => {
                repairs.on_message(env, replica, coordinator, from, message, waits)
            }
            EventualMessage::Scanning(message) => self.on_scanning(env, from, message, waits),
        }
    }

    /// Handles a message of a scan. The recovery of a damaged partition uses the same messages as the scans of clients.
    fn on_scanning(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        message: Scanning,
        waits: &mut Waits,
    ) {
        let Self { replica, scans, repairs, .. } = self;
        match message {
            Scanning::Scan { correlation, epoch, range } => {
                replica.on_scan(env, Sender { from, correlation, epoch }, &range, waits);
            }
            Scanning::Scanned { correlation, part: Ok(part) }
                if repairs.recoveries.has_asked(correlation) =>
            {
                repairs.recoveries.on_scanned(env, replica, from, part);
            }
            Scanning::Scanned { correlation, part } => {
                scans.on_scanned(env, replica, from, correlation, part)
            }
        }
    }

    /// Begins a *frame*: a group of messages that have arrived together. The objects in its `Store` messages wait for
    /// [`Self::store_gathered`], so that they share one log record.
    pub fn gather_stores(&mut self) {
        self.gathered.begin_frame();
    }

    /// Ends a frame, and stores the objects that its messages have brought.
    pub fn store_gathered(&mut self, env: &mut Env<'_>) {
        self.gathered.end_frame(env, &mut self.replica, &mut self.coordinator);
    }
}
