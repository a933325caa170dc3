//! The outbox of a node: every output passes through here, and is held until the data that it depends on is durable.
//!
//! A node must not confirm a write that a power failure could still undo. So the protocols give each message and reply
//! a log position, `after`, and the outbox holds the output until a sync has covered that position. Events, jobs,
//! prefetches and requests to sync are never held. The shell may carry out whatever [`Outbox::poll`] returns at once.
//!
//! Held outputs leave in the order of their positions, and then in the order of their arrival. Within a *flow*, a
//! message also never overtakes an earlier one. A flow is the messages to one peer, about one partition, in one *lane*
//! (a link has a lane for urgent messages and one for bulk data).
//!
//! If the disk hangs, the outbox replaces held replies by errors. It also numbers messages, counts events, and collects
//! the tables in which reads have met damage, until the node passes them to the store to be checked.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;
use core::mem::{Discriminant, discriminant};
use core::ops::RangeInclusive;

use crate::io::Output;
use crate::model::error::{ReadFault, RequestError, Unknown};
use crate::model::event::{Cause, DropReason, Event, EventKind};
use crate::model::id::{
    ClusterId, EventId, FileId, Incarnation, JobId, LogPosition, MessageId, NodeId, PartitionId,
    PrefetchId, RequestId,
};
use crate::model::message::{Envelope, Lane, Message};
use crate::model::request::Reply;
use crate::model::settings::{Setting, Settings};
use crate::model::time::{Micros, Mono, Now};
use crate::primitives::invariant;
use crate::storage::{Job, Prefetch};

/// How long a reply may still wait for its sync after its request has timed out.
const GRACE_PERIOD: Micros = Micros::from_millis(200);

/// The outputs of one node, ready to leave or held.
#[derive(Clone, Debug)]
pub struct Outbox {
    /// This node, the identity of its data folder, and its cluster. Every message names all three as its sender.
    from: NodeId,
    incarnation: Incarnation,
    cluster: Option<ClusterId>,
    /// Where the log has saved the three fields above. No message leaves before that position is durable.
    sender_saved_at: LogPosition,
    /// The time and the cause with which events are recorded.
    now: Now,
    cause: Cause,
    /// The position up to which the log is durable.
    durable: LogPosition,
    /// The outputs that may leave.
    ready: VecDeque<Output>,
    /// The outputs that wait for the log, by the position that they wait for and then by their order of arrival.
    held: BTreeMap<(LogPosition, u64), Output>,
    /// When held replies time out, and the position that each of these replies waits for.
    deadlines: BTreeMap<ReplyDeadline, LogPosition>,
    /// For each flow with held messages, the position that its last message waits for.
    flows: BTreeMap<Flow, LogPosition>,
    /// How many outputs have ever been held. This gives each its place in the order of arrival.
    held_so_far: u64,
    /// How many messages have left.
    sent_messages: u64,
    /// How far the log is durable, as the id of each message tells its receiver. See [`Self::announce`].
    announced_seq: u64,
    /// How many events have been recorded.
    events: u64,
    counters: Vec<EventCounter>,
    /// The tables in which reads have met damage, and of which the store has not been told yet.
    damaged_tables: BTreeSet<FileId>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ReplyDeadline {
    at: Mono,
    request: RequestId,
}

/// How often one kind of event has happened.
#[derive(Clone, Debug)]
struct EventCounter {
    variant: Discriminant<EventKind>,
    name: &'static str,
    count: u64,
}

/// A sequence of messages that keep their order.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct Flow {
    to: NodeId,
    lane: Lane,
    about: Option<PartitionId>,
}

// Taking in outputs.
impl Outbox {
    /// Creates an empty outbox.
    #[must_use]
    pub fn new(from: NodeId, incarnation: Incarnation, now: Now) -> Self {
        Self {
            from,
            incarnation,
            cluster: None,
            sender_saved_at: LogPosition::START,
            now,
            cause: Cause::Boot,
            durable: LogPosition::START,
            ready: VecDeque::new(),
            held: BTreeMap::new(),
            deadlines: BTreeMap::new(),
            flows: BTreeMap::new(),
            held_so_far: 0,
            sent_messages: 0,
            announced_seq: 0,
            events: 0,
            counters: Vec::new(),
            damaged_tables: BTreeSet::new(),
        }
    }

    /// Sets the time and the cause of the events that follow.
    pub fn begin(&mut self, now: Now, cause: Cause) {
        self.now = now;
        self.cause = cause;
    }

    /// Holds all later messages until the log is durable up to `at`, where the node has saved its identity.
    pub fn hold_messages_until(&mut self, at: LogPosition) {
        self.sender_saved_at = self.sender_saved_at.max(at);
    }

    /// From now on, sends all messages as a member of this cluster, once the log is durable up to `at`.
    pub fn send_as_member_of(&mut self, cluster: ClusterId, at: LogPosition) {
        self.cluster = Some(cluster);
        self.hold_messages_until(at);
    }

    /// Sends a message once the log is durable up to `after`.
    ///
    /// `about` is the partition that the message concerns. Messages of one lane to one peer keep their order if they
    /// are about the same partition, or all about none.
    pub fn send(
        &mut self,
        to: NodeId,
        about: Option<PartitionId>,
        after: LogPosition,
        message: impl Into<Message>,
    ) {
        let message = message.into();
        let flow = Flow { to, lane: message.lane(), about };

        // The message must not overtake one of its flow that is still held.
        let flow_waits_for = self.flows.get(&flow).copied().unwrap_or_default();
        let after = after.max(flow_waits_for).max(self.sender_saved_at);
        if self.durable < after {
            self.flows.insert(flow, after);
        }
        self.queue(after, self.wrap(to, message));
    }

    /// Like [`Self::send`], for a message that concerns no partition.
    pub fn send_after(&mut self, to: NodeId, after: LogPosition, message: impl Into<Message>) {
        self.send(to, None, after, message);
    }

    /// Like [`Self::send`], for a message that concerns no partition and depends on no write.
    pub fn send_without_sync(&mut self, to: NodeId, message: impl Into<Message>) {
        self.send_after(to, LogPosition::START, message);
    }

    /// Sends a message once the log is durable up to `after`, even if that overtakes earlier messages. For protocols
    /// that tolerate messages out of order.
    pub fn send_unordered(&mut self, to: NodeId, after: LogPosition, message: impl Into<Message>) {
        self.queue(after.max(self.sender_saved_at), self.wrap(to, message.into()));
    }

    /// Sends a message that depends on no write, in the given lane instead of the one for its kind.
    pub fn send_in(&mut self, lane: Lane, to: NodeId, message: Message) {
        let mut output = self.wrap(to, message);
        if let Output::Send { lane: usual, .. } = &mut output {
            *usual = lane;
        }
        self.queue(self.sender_saved_at, output);
    }

    /// Answers a client once the log is durable up to `after`. The event for the answer is recorded at once.
    pub fn reply(
        &mut self,
        id: RequestId,
        after: LogPosition,
        result: Result<Reply, RequestError>,
    ) {
        let error = result.as_ref().err().cloned();
        self.queue(after, Output::Reply { id, result });
        self.event(EventKind::Answered { request: id, error });
    }

    /// Sets a deadline for a reply that is held until `after`. If the sync has not ended shortly after the request's
    /// own `deadline`, [`Self::on_timer`] answers with an error instead. The reply itself is still given to `reply`.
    ///
    /// The node also fails all held replies once a sync has hung for a whole request timeout. That alone would be too
    /// late for a request that had used up most of its time before the sync began.
    ///
    /// For example, with a timeout of 2 s, a request may begin its sync after 1.9 s. Its client then gets the error
    /// after about 2.2 s, and not after 3.9 s.
    pub fn limit_wait(
        &mut self,
        id: RequestId,
        after: LogPosition,
        deadline: Mono,
        settings: &Settings,
    ) {
        if after <= self.durable {
            return;
        }

        // The reply needs a deadline of its own only if that comes before the timeout of a sync that begins now.
        let reply_times_out = deadline.max(self.now.mono) + GRACE_PERIOD;
        let sync_times_out = self.now.mono + settings.span(Setting::RequestTimeoutMs);
        if reply_times_out < sync_times_out {
            self.deadlines.insert(ReplyDeadline { at: reply_times_out, request: id }, after);
        }
    }

    /// When [`Self::on_timer`] is due, if the disk hangs.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        self.deadlines.first_key_value().map(|(deadline, _)| deadline.at)
    }

    /// Answers the clients who have waited for the disk for too long.
    pub fn on_timer(&mut self, now: Mono) {
        while let Some(first) = self.deadlines.first_entry()
            && first.key().at <= now
        {
            let (ReplyDeadline { request: late, .. }, after) = first.remove_entry();

            // An error takes the place of the held reply.
            let is_late = |_: &_, output: &mut Output| match output {
                Output::Reply { id, .. } => *id == late,
                _ => false,
            };
            let was_held = self.held.extract_if(waiting_for(after), is_late).next().is_some();
            if was_held {
                self.refuse(late, Unknown::DiskStalled);
            }
        }
    }

    /// Answers a client without waiting for a sync.
    pub fn reply_at_once(&mut self, id: RequestId, result: Result<Reply, RequestError>) {
        self.reply(id, LogPosition::START, result);
    }

    /// Answers a client with an error, at once.
    pub fn refuse(&mut self, id: RequestId, error: impl Into<RequestError>) {
        self.reply_at_once(id, Err(error.into()));
    }

    /// Records an event.
    pub fn event(&mut self, kind: EventKind) {
        self.count_event(&kind);
        self.events += 1;
        let event = Event { id: EventId(self.events), at: self.now, cause: self.cause, kind };
        self.ready.push_back(Output::Event(event));
    }

    /// Records that a read has failed. If a table is damaged, keeps its id for [`Self::take_damaged_table`].
    pub fn read_fault(&mut self, fault: &ReadFault) {
        self.event(fault.into());
        if let ReadFault::Unreadable(place) = fault
            && fault.is_damage()
        {
            self.damaged_tables.insert(place.file);
        }
    }

    /// Takes one of the tables in which reads have met damage. The node then has the store check that whole table.
    pub fn take_damaged_table(&mut self) -> Option<FileId> {
        self.damaged_tables.pop_first()
    }

    /// Records that an input was dropped, and why.
    pub fn dropped(&mut self, from: NodeId, reason: DropReason) {
        self.event(EventKind::Dropped { from, reason });
    }

    /// Hands a job to the shell.
    pub fn job(&mut self, id: JobId, job: Job) {
        self.ready.push_back(Output::Job { id, job: Box::new(job) });
    }

    /// Hands the read of a block to the shell.
    pub fn prefetch(&mut self, id: PrefetchId, read: Prefetch) {
        self.ready.push_back(Output::Prefetch { id, read });
    }

    /// Requests a sync. The caller makes sure that only one is outstanding.
    pub fn sync(&mut self, upto: LogPosition) {
        self.ready.push_back(Output::Sync { upto });
    }
}

// Letting outputs leave, or giving them up.
impl Outbox {
    /// Releases the outputs that waited until the log was durable up to this position.
    pub fn release(&mut self, durable: LogPosition) {
        self.durable = self.durable.max(durable);
        while let Some(((position, _), _)) = self.held.first_key_value()
            && *position <= self.durable
        {
            self.ready.extend(self.held.pop_first().map(|(_, output)| output));
        }

        // Forget the flows and the deadlines whose outputs have just been released.
        let durable = self.durable;
        self.flows.retain(|_, position| *position > durable);
        self.deadlines.retain(|_, position| *position > durable);
    }

    /// Sets how far this node's log is durable, as the sequence number of a batch. The id of every message carries this
    /// number, and the receivers remember it. If the node later comes back with a shorter log, for example from an old
    /// copy of its disk, they can tell that it has lost data.
    pub fn announce(&mut self, durable_seq: u64) {
        self.announced_seq = durable_seq;
    }

    /// Returns the next output that may leave.
    pub fn poll(&mut self) -> Option<Output> {
        let mut output = self.ready.pop_front();
        if let Some(Output::Send { envelope, .. }) = &mut output {
            self.sent_messages += 1;
            envelope.id = MessageId::new(self.announced_seq, self.sent_messages);
        }

        if self.ready.is_empty() {
            // Clearing rewinds the ring buffer to its first slot. Each turn then reuses the same few slots, which stay
            // in the processor's cache.
            self.ready.clear();
        }
        output
    }

    /// Whether all outputs that may leave have been polled.
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.ready.is_empty()
    }

    /// Answers the clients whose replies are held with an error instead, because the disk hangs.
    pub fn fail_held_replies(&mut self, error: &RequestError) {
        self.deadlines.clear();
        let replies = self.held.extract_if(.., |_, output| matches!(output, Output::Reply { .. }));
        for (_, output) in replies.collect::<Vec<_>>() {
            if let Output::Reply { id, .. } = output {
                self.refuse(id, error.clone());
            }
        }
    }

    /// Drops all held outputs, because the log will never become durable.
    pub fn drop_held(&mut self) {
        self.held.clear();
        self.deadlines.clear();
        self.flows.clear();
    }

    /// The number of outputs waiting for a sync.
    #[must_use]
    pub fn held(&self) -> u64 {
        self.held.len() as u64
    }

    /// How often each kind of event has happened, by name.
    #[must_use]
    pub fn counters(&self) -> BTreeMap<&'static str, u64> {
        self.counters.iter().map(|counter| (counter.name, counter.count)).collect()
    }

    fn count_event(&mut self, kind: &EventKind) {
        // Comparing discriminants is cheap, and rules out almost all counters. But all events of Raft groups are the
        // one variant `EventKind::Raft`, with different names, so the name must match too.
        let variant = discriminant(kind);
        let name = kind.name();
        match self
            .counters
            .iter_mut()
            .find(|counter| counter.variant == variant && counter.name == name)
        {
            Some(counter) => counter.count += 1,
            None => self.counters.push(EventCounter { variant, name, count: 1 }),
        }
    }

    /// Puts a message into an envelope from this node, and chooses the lane for its kind.
    fn wrap(&self, to: NodeId, message: Message) -> Output {
        debug_assert!(to != self.from, "a node does not send messages to itself");
        let envelope = Box::new(Envelope {
            // The id is set when the message leaves.
            id: MessageId::default(),
            cluster: self.cluster,
            from: self.from,
            incarnation: self.incarnation,
            to,
            message,
        });
        Output::Send { lane: envelope.message.lane(), envelope }
    }

    /// Makes an output ready at once if the log is durable up to `after`. Otherwise, holds it until then.
    fn queue(&mut self, after: LogPosition, output: Output) {
        if after <= self.durable {
            self.ready.push_back(output);
        } else {
            self.held_so_far += 1;
            self.held.insert((after, self.held_so_far), output);
        }
    }

    pub(crate) fn check_invariants(&self) {
        invariant!(
            self.held.keys().all(|(after, _)| self.durable < *after),
            "an output is held only until the log is durable"
        );
        invariant!(
            self.held
                .values()
                .all(|output| matches!(output, Output::Send { .. } | Output::Reply { .. })),
            "only messages and replies are held"
        );
        let is_held = |at: &LogPosition| self.held.range(waiting_for(*at)).next().is_some();
        invariant!(self.flows.values().all(is_held), "a flow waits only behind a held output");
        invariant!(
            self.deadlines.values().all(|after| self.durable < *after),
            "a reply that was released cannot time out"
        );
    }
}

/// The keys in `Outbox::held` of all outputs that wait for exactly this position.
fn waiting_for(position: LogPosition) -> RangeInclusive<(LogPosition, u64)> {
    (position, 0)..=(position, u64::MAX)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::id::FileId;
    use crate::model::message::eventual::EventualMessage;
    use crate::primitives::injected_bugs::{Bug, Bugs, Constant};

    fn at(offset: u64) -> LogPosition {
        LogPosition { segment: FileId(1), offset }
    }

    fn poll_replies(outbox: &mut Outbox) -> Vec<u64> {
        core::iter::from_fn(|| outbox.poll())
            .filter_map(|output| match output {
                Output::Reply { id, .. } => Some(id.0),
                _ => None,
            })
            .collect()
    }

    #[test]
    #[cfg(debug_assertions)]
    #[should_panic(expected = "broken invariant: an output is held only until the log is durable")]
    fn a_forgotten_reply_breaks_an_invariant() {
        with_forgotten_reply().check_invariants();
    }

    #[test]
    fn invariants_are_silent_while_a_bug_is_injected_or_a_constant_altered() {
        let bug = Bugs::default().with_only([Bug::DotsReused as u8]);
        for bugs in [bug, Bugs::default().with_constant(Constant::FilterBits, 1)] {
            bugs.during(|| with_forgotten_reply().check_invariants());
        }
    }

    fn with_forgotten_reply() -> Outbox {
        let mut outbox = Outbox::new(NodeId(1), Incarnation(1), Now::default());
        outbox.reply(RequestId(1), at(10), Ok(Reply::Done));
        Outbox { durable: at(10), ..outbox }
    }

    #[test]
    fn outputs_leave_in_the_order_of_their_log_positions() {
        let mut outbox = Outbox::new(NodeId(1), Incarnation(1), Now::default());
        for (id, offset) in [(1, 30), (2, 10), (3, 20), (4, 10), (5, 0)] {
            outbox.reply(RequestId(id), at(offset), Ok(Reply::Done));
        }
        assert!(poll_replies(&mut outbox).is_empty());
        outbox.release(at(20));
        assert_eq!(poll_replies(&mut outbox), [5, 2, 4, 3]);
        outbox.release(at(30));
        assert_eq!(poll_replies(&mut outbox), [1]);
        assert_eq!(outbox.held(), 0);
    }

    #[test]
    fn a_request_that_has_used_its_time_does_not_wait_for_a_hung_sync() {
        let mut outbox = Outbox::new(NodeId(1), Incarnation(1), Now::default());
        let settings = Settings::default();
        // Requests 1 and 3 have almost no time left. Request 2 has a whole timeout, and so gets no deadline of its own.
        let fresh = Mono(0) + settings.span(Setting::RequestTimeoutMs);
        for (id, offset, deadline) in [(1, 10, Mono(1)), (2, 20, fresh), (3, 20, Mono(2))] {
            outbox.limit_wait(RequestId(id), at(offset), deadline, &settings);
            outbox.reply(RequestId(id), at(offset), Ok(Reply::Done));
        }
        outbox.release(at(10));
        assert_eq!(outbox.next_deadline(), Some(Mono(2) + GRACE_PERIOD));
        outbox.on_timer(Mono(2) + GRACE_PERIOD);
        assert_eq!((poll_replies(&mut outbox), outbox.next_deadline()), ([1, 3].into(), None));
        outbox.release(at(20));
        assert_eq!(poll_replies(&mut outbox), [2]);
    }

    #[test]
    fn messages_of_a_flow_stay_in_order() {
        let mut outbox = Outbox::new(NodeId(1), Incarnation(1), Now::default());
        outbox.release(at(5));
        for (to, correlation, after) in [(2, 1, at(10)), (2, 2, LogPosition::START), (3, 3, at(5))]
        {
            let message = Message::Eventual(EventualMessage::HandedOff { correlation });
            outbox.send(NodeId(to), None, after, message);
        }
        assert_eq!(poll_correlations(&mut outbox), [3]);
        outbox.release(at(10));
        assert_eq!(poll_correlations(&mut outbox), [1, 2]);
    }

    fn poll_correlations(outbox: &mut Outbox) -> Vec<u64> {
        let sent = core::iter::from_fn(|| outbox.poll()).filter_map(|output| match output {
            Output::Send { envelope, .. } => Some(envelope.message),
            _ => None,
        });
        let correlation = |message| match message {
            Message::Eventual(EventualMessage::HandedOff { correlation }) => Some(correlation),
            _ => None,
        };
        sent.filter_map(correlation).collect()
    }
}
