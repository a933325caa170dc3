//! A transfer: gives one receiver what it lacks of one moving partition.
//!
//! The sender finds that out as [anti-entropy](crate::eventual::repair::anti_entropy) does, but has each step
//! confirmed. It makes two *passes*. Each begins by comparing Merkle trees, and then goes through the buckets that
//! differ:
//!
//! 1. **Objects.** The sender lists its versions page by page, and sends the objects that the receiver asks for.
//! 2. **Deletes.** A delete whose tombstone is gone exists only in the sender's
//!    [partition clock](crate::eventual::replica::partition_clock). So the receiver adopts that clock, and gets the
//!    list once more. It [removes](super::receiving) each value that the clock covers, but that the list lacks.
//!
//! The clock must come second, or the receiver would take all that it still lacks for deleted. It is the clock from
//! before the first pass, because that pass may have missed later writes.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use super::RETRY_INTERVAL;
use crate::eventual::Env;
use crate::eventual::replica::merkle::{LEAVES, Tree, bucket_of};
use crate::eventual::replica::{OBJECTS_PER_STEP, Page, Replica};
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::eventual::anti_entropy::{AntiEntropy, Covered, Versions};
use crate::model::ring::moves::PhaseId;
use crate::model::time::{Micros, Mono};
use crate::model::version::{Clock, Object};
use crate::storage::{RETRY_WHILE_READING, Waits};

/// The size at which a message with objects is full, in bytes.
const BATCH_BYTES: usize = 256 << 10;

/// A comparison uses a bucket for about this many keys, so its hashes cost far less than a list of the keys.
const KEYS_PER_BUCKET: u64 = 16;

/// How long a request may stay unanswered before it is sent again. Each further [`BATCH_BYTES`] add as much time.
const RESEND_TIMEOUT: Micros = Micros::from_millis(1_000);

/// However large a request is, it gets at most this many times [`RESEND_TIMEOUT`].
const RESEND_FACTOR_MAX: u64 = 60;

/// The state of one transfer.
#[derive(Clone, Debug)]
pub(super) struct Transfer {
    phase: PhaseId,
    receiver: NodeId,
    /// This node's partition clock when the transfer began.
    clock: Clock,
    /// Into how many buckets the comparisons divide the partition.
    buckets: usize,
    pass: Pass,
    step: Step,
    /// The buckets that have differed in every comparison of this pass, ascending.
    differing: Vec<u32>,
    /// The request that waits for its answer.
    request: Option<Request>,
    /// When to take the next step, or to repeat the request.
    continue_at: Mono,
    /// Whether the receiver has answered yet, and so knows of the move.
    has_answered: bool,
    sent_objects: u64,
    /// The disk read that the next page waits for, if any.
    waits: Waits,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pass {
    Objects,
    Deletes,
}

/// What a transfer does next, once its request is answered.
#[derive(Clone, Debug)]
enum Step {
    Compare,
    /// List the page that begins with this key.
    List(Bytes),
    /// Send the objects of a page, and then list the next page if there is one. Until the receiver has answered the
    /// list, these are all its objects, and afterwards those that it lacks.
    Send {
        objects: BTreeMap<Bytes, Object>,
        next: Option<Bytes>,
    },
    EndPass,
    Complete,
}

#[derive(Clone, Debug)]
struct Request {
    correlation: CorrelationId,
    message: EventualMessage,
    /// The log must be durable up to here before the message leaves.
    after: LogPosition,
    /// The size of the objects in the message, in bytes.
    bytes: u64,
    /// Whether the message had to be sent again.
    is_overdue: bool,
}

/// What a receiver says to a request.
pub(in crate::eventual) enum Answer {
    /// These buckets differ.
    Differing(Vec<u32>),
    /// The receiver lacks the objects of these keys.
    Missing(Vec<Bytes>),
    /// The receiver has stored the objects or the clock.
    Stored,
}

impl Transfer {
    /// Begins a transfer. `tree` is this node's Merkle tree of the partition.
    pub(super) fn new(
        env: &Env<'_>,
        replica: &Replica,
        tree: &Tree,
        phase: PhaseId,
        receiver: NodeId,
    ) -> Self {
        let wanted_buckets = (tree.live_keys() / KEYS_PER_BUCKET).min(LEAVES as u64) as usize;
        let mut transfer = Self {
            phase,
            receiver,
            clock: replica.full_clock(phase.partition),
            buckets: wanted_buckets.next_power_of_two(),
            pass: Pass::Objects,
            step: Step::Compare,
            differing: Vec::new(),
            request: None,
            continue_at: env.now.mono,
            has_answered: false,
            sent_objects: 0,
            waits: Waits::default(),
        };
        transfer.begin_pass(Pass::Objects);
        transfer
    }

    pub(super) fn phase(&self) -> PhaseId {
        self.phase
    }

    pub(super) fn receiver(&self) -> NodeId {
        self.receiver
    }

    pub(super) fn sent_objects(&self) -> u64 {
        self.sent_objects
    }

    pub(super) fn is_complete(&self) -> bool {
        matches!(self.step, Step::Complete)
    }

    pub(super) fn next_deadline(&self) -> Mono {
        self.continue_at
    }

    pub(super) fn continue_at(&mut self, at: Mono) {
        self.continue_at = at;
    }

    pub(super) fn awaits(&self, correlation: CorrelationId) -> bool {
        self.request.as_ref().is_some_and(|request| request.correlation == correlation)
    }

    /// Whether the receiver has not answered the request in time.
    pub(super) fn is_overdue(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.is_overdue)
    }

    /// Whether the first request is still unanswered.
    pub(super) fn is_ignored(&self) -> bool {
        self.request.is_some() && !self.has_answered
    }

    /// Whether the next step sends objects.
    pub(super) fn has_objects_to_send(&self) -> bool {
        self.request.is_none() && matches!(self.step, Step::Send { .. })
    }

    pub(super) fn awaits_confirmation_of_objects(&self) -> bool {
        self.request.as_ref().is_some_and(|request| request.bytes > 0)
    }
}

// The steps.
impl Transfer {
    /// Sends the next request, or repeats the one that is unanswered. Returns the bytes of the objects in a new one.
    pub(super) fn take_step(&mut self, env: &mut Env<'_>, replica: &mut Replica) -> u64 {
        if let Some(request) = &mut self.request {
            request.is_overdue = true;
            self.send_request(env);
            return 0;
        }

        // A node that loses objects discards its clock. The earlier clock would make the lost objects look deleted.
        let present_clock = replica.full_clock(self.phase.partition);
        if !present_clock.includes(&self.clock) {
            self.clock = present_clock;
            self.begin_pass(Pass::Objects);
        }

        self.continue_at = env.now.mono;
        let correlation = replica.new_correlation();
        let message = match &self.step {
            Step::Compare => self.compare(env, replica, correlation),
            Step::List(start) => self.list(env, replica, correlation, start.clone()),
            Step::Send { .. } => self.next_batch(correlation),
            Step::EndPass | Step::Complete => {
                self.end_pass();
                None
            }
        };
        let Some(message) = message else { return 0 };

        let bytes = match &message {
            EventualMessage::HandOff { objects, .. } => objects.iter().map(bytes_of).sum(),
            _ => 0,
        };
        // The message may show any write so far, so the whole log must be durable before it leaves.
        let after = env.store.end();
        self.request =
            Some(Request { correlation, message, after, bytes: bytes as u64, is_overdue: false });
        self.send_request(env);
        bytes as u64
    }

    fn begin_pass(&mut self, pass: Pass) {
        self.pass = pass;
        self.step = Step::Compare;
        self.differing = self.all_buckets();
    }

    fn end_pass(&mut self) {
        if self.pass == Pass::Objects && !self.clock.is_empty() {
            self.begin_pass(Pass::Deletes);
        } else {
            self.step = Step::Complete;
        }
    }

    fn all_buckets(&self) -> Vec<u32> {
        (0..self.buckets as u32).collect()
    }

    fn compare(
        &mut self,
        env: &Env<'_>,
        replica: &Replica,
        correlation: CorrelationId,
    ) -> Option<EventualMessage> {
        let Some(tree) = replica.trees().get(self.phase.partition) else {
            self.continue_at = env.now.mono + RETRY_INTERVAL;
            return None;
        };
        let seen = match self.pass {
            Pass::Objects => Clock::default(),
            Pass::Deletes => self.clock.clone(),
        };
        let hashes = tree.buckets(self.buckets);
        Some(EventualMessage::Compare { correlation, phase: self.phase, hashes, seen })
    }

    /// Lists the versions in the next page of the differing buckets.
    fn list(
        &mut self,
        env: &mut Env<'_>,
        replica: &mut Replica,
        correlation: CorrelationId,
        start: Bytes,
    ) -> Option<EventualMessage> {
        let partition = self.phase.partition;
        let numbers = self.differing.clone();
        let covered = Covered { start, end: None, buckets: self.buckets as u32, numbers };
        let limit = self.waits.step_size(env.settings.limit(OBJECTS_PER_STEP));
        let page = replica.read_range(env, partition, &covered, limit, &mut self.waits);
        let Poll::Ready(page) = page else {
            self.continue_at = env.now.mono + RETRY_WHILE_READING;
            return None;
        };
        let Some(Page { objects, next }) = page else {
            // Building the tree again finds the damage, and has the partition recovered.
            replica.rebuild_tree(partition);
            self.continue_at = env.now.mono + RESEND_TIMEOUT;
            return None;
        };

        // An outline is the versions of an object, without its values.
        let outlines = objects.iter().map(|(key, object)| (key.clone(), object.outline()));
        let seen = self.clock.clone();
        let versions =
            Versions { correlation, partition, seen, objects: outlines.collect(), covers: None };

        match self.pass {
            Pass::Objects if objects.is_empty() => {
                self.step = list_from(next);
                None
            }
            Pass::Objects => {
                self.step = Step::Send { objects, next };
                let seen = replica.clock_for_owners(env.layout, partition);
                let list = AntiEntropy::Versions(Versions { seen, ..versions });
                Some(EventualMessage::AntiEntropy(list))
            }
            Pass::Deletes => {
                self.step = list_from(next.clone());
                let covers = Some(Covered { end: next, ..covered });
                let versions = Versions { covers, ..versions };
                Some(EventualMessage::HandOffClock { epoch: self.phase.since, versions })
            }
        }
    }

    /// Takes as many of the missing objects as fit into one message.
    fn next_batch(&mut self, correlation: CorrelationId) -> Option<EventualMessage> {
        let Step::Send { objects: missing, next } = &mut self.step else { return None };

        let mut objects = Vec::new();
        let mut bytes = 0;
        while bytes < BATCH_BYTES
            && let Some(entry) = missing.pop_first()
        {
            bytes += bytes_of(&entry);
            objects.push(entry);
        }
        if missing.is_empty() {
            self.step = list_from(next.take());
        }

        self.sent_objects += objects.len() as u64;
        Some(EventualMessage::HandOff { correlation, epoch: self.phase.since, objects })
    }

    /// Sends the request if the receiver has a link, and plans its repetition.
    fn send_request(&mut self, env: &mut Env<'_>) {
        let Some(request) = &self.request else { return };
        let factor = (1 + request.bytes / BATCH_BYTES as u64).min(RESEND_FACTOR_MAX);
        self.continue_at = env.now.mono + Micros(RESEND_TIMEOUT.0 * factor);
        if env.peers.is_linked(self.receiver) {
            env.out.send(self.receiver, None, request.after, request.message.clone());
        }
    }
}

// The answers.
impl Transfer {
    /// Takes in the answer to the request. An answer of the wrong kind is dropped.
    pub(super) fn on_answer(&mut self, env: &Env<'_>, replica: &Replica, answer: &Answer) {
        let Some(request) = &self.request else { return };
        match (&request.message, answer) {
            (EventualMessage::Compare { .. }, Answer::Differing(differing)) => {
                self.on_compared(env, replica, differing);
            }
            (EventualMessage::AntiEntropy(_), Answer::Missing(keys)) => self.on_missing(keys),
            (
                EventualMessage::HandOff { .. } | EventualMessage::HandOffClock { .. },
                Answer::Stored,
            ) => {}
            _ => return,
        }

        self.request = None;
        self.has_answered = true;
        self.continue_at = env.now.mono;
    }

    /// Keeps the buckets that still differ. Under load, some differ only because a write is on its way. So the trees
    /// are compared again for as long as that helps, which is cheaper than reading the partition.
    fn on_compared(&mut self, env: &Env<'_>, replica: &Replica, differing: &[u32]) {
        let count_before = self.differing.len();
        self.differing.retain(|bucket| differing.contains(bucket));
        let may_shrink_further = (1..count_before).contains(&self.differing.len());
        if may_shrink_further {
            return;
        }

        if self.pass == Pass::Objects {
            self.add_buckets_with_tombstones(env, replica);
        }
        self.step =
            if self.differing.is_empty() { Step::EndPass } else { Step::List(Bytes::new()) };
    }

    /// Tombstones are not in the hashes of a tree, but the receiver needs them: another owner may still have the value.
    fn add_buckets_with_tombstones(&mut self, env: &Env<'_>, replica: &Replica) {
        let tree = replica.trees().get(self.phase.partition);
        let Some(tree) = tree.filter(|tree| !tree.has_unlisted_tombstones()) else {
            self.differing = self.all_buckets();
            return;
        };

        let partitions = env.layout.ring.partitions();
        let bucket = |key: &Bytes| bucket_of(key, partitions, self.buckets) as u32;
        let mut buckets: BTreeSet<u32> = tree.tombstones().iter().map(bucket).collect();
        buckets.extend(&self.differing);
        self.differing = buckets.into_iter().collect();
    }

    fn on_missing(&mut self, keys: &[Bytes]) {
        let Step::Send { objects, next } = &mut self.step else { return };
        let missing: BTreeSet<&Bytes> = keys.iter().collect();
        objects.retain(|key, _| missing.contains(key));
        if objects.is_empty() {
            self.step = list_from(next.take());
        }
    }
}

/// The step after a page. `next` is the first key of the following page, if there is one.
fn list_from(next: Option<Bytes>) -> Step {
    next.map_or(Step::EndPass, Step::List)
}

/// About the size of a key and its object in a message.
fn bytes_of((key, object): &(Bytes, Object)) -> usize {
    key.len() + object.value_bytes()
}
