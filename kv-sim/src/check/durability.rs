//! Checks that no message claims more than its sender's disk can prove after a crash.
//!
//! A replica that confirms a write, returns a value, votes or confirms entries promises that no power failure
//! will make it forget that. For each such message, the checker takes the durable part of the sender's disk,
//! opens a store on it, and looks for what the message claims. It knows what each message promises, but
//! nothing about how a node keeps the promise.
//!
//! | message | must be on the sender's disk |
//! | --- | --- |
//! | returns, compares, hands off or confirms a value | all its siblings, or what replaced them |
//! | sends a write to be stored | those siblings that the sender itself has written, if it owns the key |
//! | reports a write as done, also to a client | the same |
//! | a message of Raft | see the table in [`kv_core::raft::groups`] |
//!
//! Left out:
//! - answers about the `strong` keyspace, which contain only committed data, already confirmed by a quorum
//! - the `causal` keyspace, whose trials check instead that crashes lose no write that a client has seen
//! - parts of snapshots, because snapshots in the simulation have one part, and storing it also confirms
//!   entries
//! - damaged disks, where missing data would prove nothing
//! - objects sent by anti-entropy: the sender may no longer own them, and may have removed them since
//! - messages that promise nothing, such as heartbeats

mod raft;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::id::{GroupId, NodeId};
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::message::{CorrelationId, Envelope, Message};
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::time::Mono;
use kv_core::model::version::{Dot, Object};
use kv_core::raft::GroupView;

use crate::check::consistency::{Guarantee, Violation};
use crate::testbed::durable_disk::Image;
use crate::testbed::machine::Machine;
use raft::Sent;

/// Checks the messages of one world.
#[derive(Clone, Debug, Default)]
pub(crate) struct DurabilityChecker {
    partitions: u16,
    /// The unanswered requests between nodes, by receiver, sender and correlation id.
    requests: BTreeMap<((u16, u16), CorrelationId), OpenRequest>,
    sent: Sent,
    images: BTreeMap<u16, Image>,
    violation: Option<Violation>,
}

/// An unanswered request between nodes. Its answer claims that the requested data is durable.
#[derive(Clone, Debug)]
enum OpenRequest {
    /// Returns the object stored under this key, or says that it has the same writes as the coordinator's copy.
    Fetch(Bytes, Vec<Dot>),
    /// Stores these objects.
    Store(Vec<(Bytes, Object)>),
    /// Writes this key.
    Write(Bytes),
}

/// The most unanswered requests to remember. Some answers are lost, so at this limit all requests are
/// forgotten.
const REQUESTS_MAX: usize = 4_096;

impl DurabilityChecker {
    pub(crate) fn new(partitions: u16) -> Self {
        Self { partitions, ..Self::default() }
    }

    /// The first message that claimed too much.
    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// A node has started, possibly on another disk.
    pub(crate) fn started(&mut self, node: u16, id: NodeId) {
        self.images.remove(&node);
        self.sent.started(id);
    }

    /// Checks a message from one node to another.
    pub(crate) fn sent(&mut self, to: u16, envelope: &Envelope, from: Sender<'_>) {
        match &envelope.message {
            Message::Eventual(message) => self.sent_eventual(to, envelope, message, from),
            Message::Raft(messages) if self.sent.note(envelope, messages) && from.is_intact() => {
                let image = image(&mut self.images, from);
                let claim =
                    self.sent.unproven_claim(envelope, messages, |id| from.group(id), image);
                if let Some(claim) = claim {
                    self.report(from, &claim);
                }
            }
            _ => {}
        }
    }

    fn sent_read(&mut self, to: u16, message: &EventualMessage, from: Sender<'_>) {
        let (as_request, as_answer) = ((to, from.node), (from.node, to));
        match message {
            EventualMessage::Fetch { correlation, key, digest, .. } => {
                let offered =
                    digest.and_then(|digest| from.object(key).filter(|it| it.digest() == digest));
                let offered = offered.iter().flat_map(dots).collect();
                self.remember(as_request, *correlation, OpenRequest::Fetch(key.clone(), offered));
            }
            EventualMessage::FetchedEqual { correlation, .. } => {
                if let Some(OpenRequest::Fetch(key, offered)) = self.take(as_answer, *correlation) {
                    self.check_versions(from, "confirms", &key, offered.into_iter());
                }
            }
            EventualMessage::Fetched { correlation, object: Ok(Some(object)), .. } => {
                if let Some(OpenRequest::Fetch(key, _)) = self.take(as_answer, *correlation) {
                    self.check_versions(from, "returns", &key, dots(object));
                }
            }
            _ => {}
        }
    }

    fn sent_eventual(
        &mut self,
        to: u16,
        envelope: &Envelope,
        message: &EventualMessage,
        from: Sender<'_>,
    ) {
        let (as_request, as_answer) = ((to, from.node), (from.node, to));
        let mut store = |correlation, objects: Vec<(Bytes, Object)>| {
            for (key, object) in objects.iter().filter(|(key, _)| from.owns(key)) {
                let own = dots(object).filter(|dot| dot.actor == envelope.incarnation);
                self.check_versions(from, "sends", key, own);
            }
            self.remember(as_request, correlation, OpenRequest::Store(objects));
        };
        let confirm = |this: &mut Self, correlations: &[CorrelationId]| {
            for correlation in correlations {
                if let Some(OpenRequest::Store(objects)) = this.take(as_answer, *correlation) {
                    for (key, object) in &objects {
                        this.check_versions(from, "confirms", key, dots(object));
                    }
                }
            }
        };
        match message {
            EventualMessage::Fetch { .. }
            | EventualMessage::Fetched { .. }
            | EventualMessage::FetchedEqual { .. } => self.sent_read(to, message, from),
            EventualMessage::Store { correlation, key, object, .. } => {
                store(*correlation, [(key.clone(), object.clone())].into());
            }
            EventualMessage::StoreBatch { correlation, objects, .. } => {
                store(*correlation, objects.clone());
            }
            EventualMessage::HandOff { correlation, objects, .. } => {
                self.remember(as_request, *correlation, OpenRequest::Store(objects.clone()));
                for (key, object) in objects {
                    self.check_versions(from, "hands off", key, dots(object));
                }
            }
            EventualMessage::AntiEntropy(AntiEntropy::Versions(versions)) => {
                for (key, object) in versions.objects.iter().filter(|(key, _)| from.owns(key)) {
                    self.check_versions(from, "compares", key, dots(object));
                }
            }
            EventualMessage::Stored { correlation, refused: None }
            | EventualMessage::HandedOff { correlation } => confirm(self, &[*correlation]),
            EventualMessage::StoredAll { correlations } => confirm(self, correlations),
            EventualMessage::Forward { correlation, request, .. } => {
                if let Some(key) = written_key(request) {
                    self.remember(as_request, *correlation, OpenRequest::Write(key.clone()));
                }
            }
            EventualMessage::Forwarded { correlation, result: Ok(reply) } => {
                if let Some(OpenRequest::Write(key)) = self.take(as_answer, *correlation) {
                    self.replied(&key, reply, from);
                }
            }
            _ => {}
        }
    }

    /// Checks the reply that a node gives to a client or to another node, for an operation on this key.
    pub(crate) fn replied(&mut self, key: &Bytes, reply: &EventualReply, from: Sender<'_>) {
        if let EventualReply::Written { dot, .. } = reply
            && from.coordinated(*dot)
        {
            self.check_versions(from, "acknowledges", key, [*dot].into_iter());
        }
    }

    fn remember(&mut self, link: (u16, u16), correlation: CorrelationId, request: OpenRequest) {
        // Correlation id 0 is shared by all read repairs, whose answers nobody waits for.
        if correlation == 0 {
            return;
        }
        if self.requests.len() >= REQUESTS_MAX {
            self.requests.clear();
        }
        self.requests.insert((link, correlation), request);
    }

    fn take(&mut self, link: (u16, u16), correlation: CorrelationId) -> Option<OpenRequest> {
        self.requests.remove(&(link, correlation))
    }

    /// Checks that these writes of a key, or later ones that replaced them, are durable on the sender's disk.
    fn check_versions(
        &mut self,
        from: Sender<'_>,
        claim: &str,
        key: &Bytes,
        mut dots: impl Iterator<Item = Dot>,
    ) {
        let Some(first) = dots.next().filter(|_| from.is_intact()) else { return };
        let image = image(&mut self.images, from);
        let is_durable = |dot: Dot| image.has_seen(self.partitions, key, dot);
        if !is_durable(first) || !dots.all(is_durable) {
            self.report(from, &format!("{claim} a version of {}", key.escape_ascii()));
        }
    }

    fn report(&mut self, from: Sender<'_>, claim: &str) {
        if self.violation.is_some() {
            return;
        }
        let node = u32::from(from.node) + 1;
        let description = format!("n{node} {claim}, which is not durable on its disk yet");
        self.violation =
            Some(Violation::new(Guarantee::Durability, [].into(), from.now, description));
    }
}

/// The sender of a message, and when it was sent.
#[derive(Clone, Copy)]
pub(crate) struct Sender<'a> {
    pub(crate) now: Mono,
    pub(crate) node: u16,
    pub(crate) machine: &'a Machine,
}

impl Sender<'_> {
    /// On a damaged disk, missing data proves nothing, because the node may still have it in memory.
    fn is_intact(self) -> bool {
        !self.machine.disk.is_damaged()
    }

    /// The sender's replica of a Raft group, if it has one.
    fn group(self, group: GroupId) -> Option<GroupView> {
        let view = self.machine.node()?.view(self.machine.clocks.at(self.now).mono);
        view.groups.into_iter().find(|held| held.group == group)
    }

    /// What the sender stores under a key.
    fn object(self, key: &[u8]) -> Option<Object> {
        self.machine.disk.inspect(|disk| self.machine.node()?.inspect().object(key, disk))
    }

    /// Whether the sender is an owner of the key. It may have removed its copy otherwise.
    fn owns(self, key: &[u8]) -> bool {
        self.machine.node().is_some_and(|node| node.inspect().owns(key))
    }

    /// Whether the sender's current incarnation coordinated this write.
    fn coordinated(self, dot: Dot) -> bool {
        self.machine.node().is_some_and(|node| node.hello().incarnation == dot.actor)
    }
}

/// The key that a request writes. The keys of a batch are stored together, so the first stands for all.
fn written_key(request: &EventualRequest) -> Option<&Bytes> {
    match request {
        EventualRequest::Put { key, .. } | EventualRequest::Delete { key, .. } => Some(key),
        EventualRequest::Batch { writes, .. } => writes.first().map(|write| &write.key),
        EventualRequest::Get { .. } | EventualRequest::Watch(_) | EventualRequest::Scan(_) => None,
    }
}

/// The durable part of a sender's disk. It is only read again if it has changed.
fn image<'a>(images: &'a mut BTreeMap<u16, Image>, from: Sender<'_>) -> &'a Image {
    let disk = &from.machine.disk;
    let image = images.entry(from.node).or_insert_with(|| Image::of(disk));
    image.update(disk);
    image
}

fn dots(object: &Object) -> impl Iterator<Item = Dot> {
    object.siblings().map(|(dot, _)| dot)
}

#[cfg(test)]
mod tests {
    use EventualMessage::{Forward, Forwarded, Store, StoreBatch, Stored};
    use kv_core::model::request::Reply;
    use kv_core::model::request::eventual::{Basis::ReadFirst, KeyWrite};

    use super::*;
    use crate::{Action, SimConfig, World};

    /// One node that has written `k`.
    pub(super) fn world() -> World {
        let mut world = World::new(SimConfig { nodes: 1, ..SimConfig::default() }).unwrap();
        world.run_until(Mono(3_000_000), u64::MAX);
        world.act(Action::parse(&world, "put n1 k v").unwrap()).unwrap();
        world.run_until(Mono(4_000_000), u64::MAX);
        world
    }

    /// Whether the checker accepts two requests to that node, and its answer.
    fn accepts(world: &World, messages: [EventualMessage; 3]) -> bool {
        let mut checker = DurabilityChecker::new(world.config().partitions);
        for (node, message) in [1, 1, 0].into_iter().zip(messages.map(Message::Eventual)) {
            let (id, cluster, from, incarnation, to) = Default::default();
            let sender = Sender { now: world.now(), node, machine: &world.machines()[0] };
            checker.sent(
                1 - node,
                &Envelope { id, cluster, from, incarnation, to, message },
                sender,
            );
        }
        checker.violation().is_none()
    }

    #[test]
    fn the_reply_to_a_forwarded_batch_is_not_taken_for_that_to_an_older_write() {
        let (world, (epoch, timeout, options)) = (world(), Default::default());
        let outcome = &world.operations().last().unwrap().outcome;
        let Some((_, Ok(Reply::Eventual(reply)))) = outcome else { panic!("{outcome:?}") };
        let forward = |it| Forward { correlation: 1, epoch, request: From::from(it), timeout };
        for (old, new) in [("lost", "k"), ("k", "lost")] {
            let old =
                forward(EventualRequest::Delete { key: old.into(), basis: ReadFirst, options });
            let write = KeyWrite { key: new.into(), value: None, basis: ReadFirst, ttl: None };
            let batch = forward(EventualRequest::Batch { writes: [write].into(), options });
            let answer = Forwarded { correlation: 1, result: Ok(reply.clone().into()) };
            assert_eq!(accepts(&world, [old, batch, answer]), new == "k");
        }
    }

    #[test]
    fn a_batch_to_store_replaces_an_unanswered_request_with_its_correlation_id() {
        let (world, correlation, epoch) = (world(), 1, Default::default());
        let object = || world.object(0, b"k").unwrap();
        for (old, new) in [("lost", "k"), ("k", "lost")] {
            let old = Store { correlation, epoch, key: old.into(), object: object() };
            let batch = StoreBatch { correlation, epoch, objects: [(new.into(), object())].into() };
            let answer = Stored { correlation, refused: None };
            assert_eq!(accepts(&world, [old, batch, answer]), new == "k");
        }
    }
}
