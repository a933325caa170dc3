//! Checks that no message claims more than its sender's disk can prove after a crash.
//!
//! A replica that confirms a write, returns a value, votes or confirms entries promises that no power failure
//! will make it forget that. For each such message, the checker takes the durable part of the sender's disk,
//! opens a store on it, and looks for what the message claims. It knows what each message promises, but
//! nothing about how a node keeps the promise.
//!
//! In `eventual`, an *object* is what a replica stores under a key: one or more concurrent values, its *siblings*. Each
//! has a *dot*, the unique name of its write. An answer such as "stored" does not repeat what it confirms, so the
//! checker remembers each request, and finds it again by the *correlation id* that both messages carry.
//!
//! | message | must be on the sender's disk |
//! | --- | --- |
//! | returns, compares, hands off or confirms a value | all its siblings, or what replaced them |
//! | sends a write to be stored | those siblings that the sender itself has written, if it owns the key |
//! | reports a write as done, also to a client | that write, if the sender itself has made it |
//! | answers that a write of `causal` has two copies | that write, on another replica's disk ([`causal`]) |
//! | a message of Raft | see the table in [`kv_core::raft::groups`] |
//!
//! Left out:
//! - answers about the `strong` keyspace, which contain only committed data, already confirmed by a quorum
//! - the first copy of a write of `causal`: trials check instead that crashes lose no write that a client has seen
//! - parts of snapshots, because snapshots in the simulation have one part, and storing it also confirms
//!   entries
//! - damaged disks, where missing data would prove nothing
//! - objects sent by anti-entropy: the sender may no longer own them, and may have removed them since
//! - messages that promise nothing, such as heartbeats

mod causal;
mod raft;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::causality::Seen;
use kv_core::model::id::{GroupId, NodeId};
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::message::{CorrelationId, Envelope, Message};
use kv_core::model::request::causal::KeyReply;
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::time::Mono;
use kv_core::model::version::{Dot, Object};
use kv_core::raft::GroupView;

use crate::check::consistency::{Guarantee, Violation};
use crate::testbed::durable_disk::Image;
use crate::testbed::machine::Machine;
use causal::SecondCopies;
use raft::RaftClaims;

/// Checks the messages of one world.
#[derive(Clone, Debug, Default)]
pub(crate) struct DurabilityChecker {
    partitions: u16,
    /// The requests between nodes that have not been answered yet.
    requests: BTreeMap<RequestName, OpenRequest>,
    raft: RaftClaims,
    second_copies: SecondCopies,
    /// The durable part of each node's disk, as it was last read.
    images: BTreeMap<u16, Image>,
    violation: Option<Violation>,
}

/// Names a request between nodes, so that its answer can be matched with it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RequestName {
    asked: u16,
    asker: u16,
    correlation: CorrelationId,
}

/// An unanswered request between nodes. Its answer claims that the requested data is durable.
#[derive(Clone, Debug)]
enum OpenRequest {
    /// Asks for the object under this key. The asker may send a digest of its own copy, whose writes are `offered`.
    /// The replica can then simply answer that it has the same, and so claims those writes.
    Fetch { key: Bytes, offered: Vec<Dot> },
    /// Asks to store these objects.
    Store(Vec<(Bytes, Object)>),
    /// Forwards a client's write of this key to an owner.
    Write(Bytes),
}

/// The most unanswered requests to remember. Some answers are lost, so at this limit all requests are
/// forgotten.
const REQUESTS_MAX: usize = 4_096;

/// The correlation id that all read repairs share, because nobody waits for their answers.
const READ_REPAIR: CorrelationId = 0;

impl DurabilityChecker {
    pub(crate) fn new(partitions: u16) -> Self {
        Self { partitions, ..Self::default() }
    }

    /// The first message that claimed too much.
    pub(crate) fn violation(&self) -> Option<&Violation> {
        self.violation.as_ref()
    }

    /// Forgets what is known about a node that has started, because it may have another disk now.
    pub(crate) fn started(&mut self, node: u16, id: NodeId) {
        self.images.remove(&node);
        self.raft.started(id);
    }

    /// Checks a message from one node to another.
    pub(crate) fn sent(&mut self, to: u16, envelope: &Envelope, from: Sender<'_>) {
        match &envelope.message {
            Message::Eventual(message) => self.check_eventual(to, envelope, message, from),
            Message::Causal(CausalMessage::Stored(claimed)) => {
                self.note_second_copies(envelope.to, claimed, from);
            }
            Message::Raft(messages) => {
                let needs_disk_check = self.raft.note(envelope, messages);
                if !needs_disk_check || from.has_damaged_disk() {
                    return;
                }

                let image = current_image(&mut self.images, from);
                let claim =
                    self.raft.unproven_claim(envelope, messages, |id| from.group(id), image);
                if let Some(claim) = claim {
                    self.report(from, &claim);
                }
            }
            _ => {}
        }
    }

    /// Notes what a replica of `causal` really has on disk, as it confirms writes to their author.
    fn note_second_copies(&mut self, author: NodeId, claimed: &Seen, from: Sender<'_>) {
        if !self.second_copies.is_news(author, claimed) {
            return;
        }

        if from.has_damaged_disk() {
            self.second_copies.note(author, claimed);
        } else if let Some(on_disk) = current_image(&mut self.images, from).causal_writes() {
            self.second_copies.note(author, &on_disk);
        }
    }

    /// Checks the reply that a node gives to a client of `causal`, for an operation on this key.
    pub(crate) fn replied_in_causal(&mut self, key: &Bytes, reply: &KeyReply, from: Sender<'_>) {
        if !self.second_copies.bear_out(key, reply) {
            let problem = format!(
                "says that a write of {} has two copies, but no second disk had it",
                key.escape_ascii()
            );
            self.blame(from, &problem);
        }
    }

    /// Checks a message of the `eventual` keyspace, and remembers it if it is a request.
    fn check_eventual(
        &mut self,
        to: u16,
        envelope: &Envelope,
        message: &EventualMessage,
        from: Sender<'_>,
    ) {
        match message {
            EventualMessage::Fetch { .. }
            | EventualMessage::Fetched { .. }
            | EventualMessage::FetchedEqual { .. } => self.check_read(to, message, from),
            EventualMessage::Store { correlation, key, object, .. } => {
                let objects = [(key.clone(), object.clone())].into();
                self.check_store(from.request_to(to, *correlation), objects, envelope, from);
            }
            EventualMessage::StoreBatch { correlation, objects, .. } => {
                self.check_store(
                    from.request_to(to, *correlation),
                    objects.clone(),
                    envelope,
                    from,
                );
            }
            EventualMessage::HandOff { correlation, objects, .. } => {
                let request = OpenRequest::Store(objects.clone());
                self.remember(from.request_to(to, *correlation), request);
                for (key, object) in objects {
                    self.check_durable(from, "hands off", key, dots(object));
                }
            }
            EventualMessage::AntiEntropy(AntiEntropy::Versions(versions)) => {
                for (key, object) in versions.objects.iter().filter(|(key, _)| from.owns(key)) {
                    self.check_durable(from, "compares", key, dots(object));
                }
            }
            EventualMessage::Stored { correlation, refused: None }
            | EventualMessage::HandedOff { correlation } => {
                self.check_confirmation(from.request_from(to, *correlation), from);
            }
            EventualMessage::StoredAll { correlations } => {
                for correlation in correlations {
                    self.check_confirmation(from.request_from(to, *correlation), from);
                }
            }
            EventualMessage::Forward { correlation, request, .. } => {
                if let Some(key) = written_key(request) {
                    let write = OpenRequest::Write(key.clone());
                    self.remember(from.request_to(to, *correlation), write);
                }
            }
            EventualMessage::Forwarded { correlation, result: Ok(reply) } => {
                let request = self.requests.remove(&from.request_from(to, *correlation));
                if let Some(OpenRequest::Write(key)) = request {
                    self.replied(&key, reply, from);
                }
            }
            _ => {}
        }
    }

    /// Remembers the request of a read, or checks the answer to one.
    fn check_read(&mut self, to: u16, message: &EventualMessage, from: Sender<'_>) {
        match message {
            EventualMessage::Fetch { correlation, key, digest, .. } => {
                // Find the writes that the digest stands for. They are those in the sender's copy of the key. If that
                // copy has changed since the digest was made, they are unknown, and nothing is checked.
                let mut offered = Vec::new();
                if let Some(digest) = digest
                    && let Some(object) = from.object(key)
                    && object.digest() == *digest
                {
                    offered.extend(dots(&object));
                }

                let request = OpenRequest::Fetch { key: key.clone(), offered };
                self.remember(from.request_to(to, *correlation), request);
            }
            EventualMessage::FetchedEqual { correlation, .. } => {
                let request = self.requests.remove(&from.request_from(to, *correlation));
                if let Some(OpenRequest::Fetch { key, offered }) = request {
                    self.check_durable(from, "confirms", &key, offered.into_iter());
                }
            }
            EventualMessage::Fetched { correlation, object: Ok(Some(object)), .. } => {
                let request = self.requests.remove(&from.request_from(to, *correlation));
                if let Some(OpenRequest::Fetch { key, .. }) = request {
                    self.check_durable(from, "returns", &key, dots(object));
                }
            }
            _ => {}
        }
    }

    /// Checks that an owner has its own writes on disk before it asks others to store them. Remembers the request.
    fn check_store(
        &mut self,
        request: RequestName,
        objects: Vec<(Bytes, Object)>,
        envelope: &Envelope,
        from: Sender<'_>,
    ) {
        // A node that does not own a key may have removed its copy, so only owners are checked.
        for (key, object) in objects.iter().filter(|(key, _)| from.owns(key)) {
            // A dot's `actor` is the *incarnation*, the identity of the data folder, of the node that made the write.
            let own_writes = dots(object).filter(|dot| dot.actor == envelope.incarnation);
            self.check_durable(from, "sends", key, own_writes);
        }
        self.remember(request, OpenRequest::Store(objects));
    }

    /// Checks that a node has on disk what it confirms to have stored.
    fn check_confirmation(&mut self, request: RequestName, from: Sender<'_>) {
        if let Some(OpenRequest::Store(objects)) = self.requests.remove(&request) {
            for (key, object) in &objects {
                self.check_durable(from, "confirms", key, dots(object));
            }
        }
    }

    /// Checks the reply that a node gives to a client or to another node, for an operation on this key. Only the node
    /// that has made a write must have it on disk. Another one may just be passing the reply on.
    pub(crate) fn replied(&mut self, key: &Bytes, reply: &EventualReply, from: Sender<'_>) {
        if let EventualReply::Written { dot, .. } = reply
            && from.coordinated(*dot)
        {
            self.check_durable(from, "acknowledges", key, [*dot].into_iter());
        }
    }

    fn remember(&mut self, name: RequestName, request: OpenRequest) {
        if name.correlation == READ_REPAIR {
            return;
        }

        if self.requests.len() >= REQUESTS_MAX {
            self.requests.clear();
        }
        self.requests.insert(name, request);
    }

    /// Checks that these writes of a key, or later ones that replaced them, are durable on the sender's disk. `claim`
    /// is the verb for the report, such as "confirms".
    fn check_durable(
        &mut self,
        from: Sender<'_>,
        claim: &str,
        key: &Bytes,
        mut dots: impl Iterator<Item = Dot>,
    ) {
        // Reading the disk is slow, so it is skipped if nothing is claimed.
        let Some(first) = dots.next() else { return };
        if from.has_damaged_disk() {
            return;
        }

        let image = current_image(&mut self.images, from);
        let is_durable = |dot: Dot| image.has_seen(self.partitions, key, dot);
        if !is_durable(first) || !dots.all(is_durable) {
            self.report(from, &format!("{claim} a version of {}", key.escape_ascii()));
        }
    }

    fn report(&mut self, from: Sender<'_>, claim: &str) {
        self.blame(from, &format!("{claim}, which is not durable on its disk yet"));
    }

    /// Keeps the first violation. `problem` says what the sender does wrong.
    fn blame(&mut self, from: Sender<'_>, problem: &str) {
        if self.violation.is_some() {
            return;
        }

        let node = u32::from(from.node) + 1;
        let description = format!("n{node} {problem}");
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
    /// The name of a request that the sender makes.
    fn request_to(self, asked: u16, correlation: CorrelationId) -> RequestName {
        RequestName { asked, asker: self.node, correlation }
    }

    /// The name of a request that the sender answers.
    fn request_from(self, asker: u16, correlation: CorrelationId) -> RequestName {
        RequestName { asked: self.node, asker, correlation }
    }

    /// On a damaged disk, missing data proves nothing, because the node may still have it in memory.
    fn has_damaged_disk(self) -> bool {
        self.machine.disk.is_damaged()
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
fn current_image<'a>(images: &'a mut BTreeMap<u16, Image>, from: Sender<'_>) -> &'a Image {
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

    /// Whether the checker accepts two requests from node 1 to node 0, and then the answer of node 0.
    fn accepts(world: &World, messages: [EventualMessage; 3]) -> bool {
        let mut checker = DurabilityChecker::new(world.config().partitions);
        for (node, message) in [1, 1, 0].into_iter().zip(messages.map(Message::Eventual)) {
            let envelope = Envelope {
                id: Default::default(),
                cluster: None,
                from: Default::default(),
                incarnation: Default::default(),
                to: Default::default(),
                message,
            };
            let sender = Sender { now: world.now(), node, machine: &world.machines()[0] };
            checker.sent(1 - node, &envelope, sender);
        }
        checker.violation().is_none()
    }

    #[test]
    fn the_reply_to_a_forwarded_batch_is_not_taken_for_that_to_an_older_write() {
        let world = world();
        let outcome = &world.operations().last().unwrap().outcome;
        let Some((_, Ok(Reply::Eventual(reply)))) = outcome else { panic!("{outcome:?}") };
        let options = Default::default();
        let forward = |request| Forward {
            correlation: 1,
            epoch: Default::default(),
            request: From::from(request),
            timeout: Default::default(),
        };

        // Both requests have the same correlation id. Only `k` is on the disk, so only an answer about `k` is right.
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
        let world = world();
        let correlation = 1;
        let epoch = Default::default();
        let object = || world.object(0, b"k").unwrap();
        for (old, new) in [("lost", "k"), ("k", "lost")] {
            let old = Store { correlation, epoch, key: old.into(), object: object() };
            let batch = StoreBatch { correlation, epoch, objects: [(new.into(), object())].into() };
            let answer = Stored { correlation, refused: None };
            assert_eq!(accepts(&world, [old, batch, answer]), new == "k");
        }
    }
}
