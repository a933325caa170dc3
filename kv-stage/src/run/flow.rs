//! Counts the traffic of a simulated cluster for the playground's charts, and picks some messages to draw as dots.
//!
//! [`Flow::observe`] sees each message as it is sent. It classifies the messages of the keyspace that is shown, say as
//! a write or a heartbeat, and counts them for each simulated second. It also counts each node's *load*: the requests
//! that the node gets from clients, or from other nodes on their behalf.
//!
//! There are far too many messages to draw, and each takes only a frame or two. So only a sample is drawn, and each dot
//! travels for [`DOT_TRAVEL_TIME`], however fast its message was.

use std::collections::{BTreeMap, VecDeque};

use kv_core::model::Keyspace;
use kv_core::model::message::Message;
use kv_core::model::message::causal::CausalMessage;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::eventual::anti_entropy::AntiEntropy;
use kv_core::model::message::raft::RaftBody;
use kv_core::model::message::strong::StrongMessage;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::request::strong::{StrongReply, StrongRequest};
use kv_core::model::time::{Micros, Mono};
use kv_core::node::metadata::METADATA;
use kv_core::primitives::hash;
use kv_sim::{InFlight, World};

use crate::scene::{Dot, DotKind};

/// For how much simulated time a dot is on its way.
const DOT_TRAVEL_TIME: Micros = Micros::from_millis(700);
/// The progress of a dot that has arrived. Progress is given in thousandths of the way.
const FULL_PROGRESS: u64 = 1_000;
/// The most dots at a time.
const DOTS_MAX: usize = 120;
/// For how many seconds the load of each node is kept.
const PAST_SECONDS_MAX: usize = 8;

#[derive(Clone, Default)]
pub(crate) struct Flow {
    picked: VecDeque<PickedMessage>,
    this_second: TrafficCounts,
    /// The earlier seconds, oldest first.
    past: VecDeque<TrafficCounts>,
    /// The number of the first client operation that has not been added to the load of its node.
    next_operation: u64,
}

/// A message that is drawn as a dot.
#[derive(Clone)]
struct PickedMessage {
    from: u16,
    to: u16,
    kind: DotKind,
    sent: Mono,
}

/// The messages of one second.
#[derive(Clone, Default)]
pub(crate) struct TrafficCounts {
    /// The messages that the network lost on their way to a running node.
    pub(crate) lost: u64,
    /// How often anti-entropy began to compare two nodes.
    pub(crate) comparisons: u64,
    /// The keys that these comparisons listed.
    pub(crate) keys_compared: u64,
    kinds: BTreeMap<DotKind, u64>,
    /// The requests that each node got.
    loads: BTreeMap<u16, u32>,
}

/// What a message is for, and whether it asks its receiver for work on behalf of a client.
#[derive(Clone, Copy)]
struct MessageClass {
    kind: DotKind,
    is_request: bool,
}

impl TrafficCounts {
    pub(crate) fn of_kind(&self, kind: DotKind) -> u64 {
        self.kinds.get(&kind).copied().unwrap_or(0)
    }

    fn load_of(&self, node: u16) -> u32 {
        self.loads.get(&node).copied().unwrap_or(0)
    }
}

impl Flow {
    /// Counts a message that has just been sent. With `may_become_dot`, the message may also be picked for drawing.
    pub(crate) fn observe(
        &mut self,
        world: &World,
        keyspace: Keyspace,
        info: &InFlight,
        message: &Message,
        may_become_dot: bool,
    ) {
        if info.lost && world.is_up(info.to) {
            self.this_second.lost += 1;
        }
        self.count_comparison(message);

        let Some(MessageClass { kind, is_request }) = classify(keyspace, message) else { return };
        *self.this_second.kinds.entry(kind).or_default() += 1;
        if info.lost || !world.is_up(info.to) {
            return;
        }

        if is_request {
            *self.this_second.loads.entry(info.to).or_default() += 1;
        }
        if may_become_dot {
            self.maybe_pick(info, kind);
        }
    }

    /// Begins a step of a script. Forgets all but the last few seconds, because the script may just have filled the
    /// cluster with keys, and that burst would dwarf the steady load.
    pub(crate) fn begin_step(&mut self) {
        let excess = self.past.len().saturating_sub(PAST_SECONDS_MAX / 2);
        self.past.drain(..excess);
    }

    /// Ends a second, and returns its messages.
    pub(crate) fn end_second(&mut self, world: &World) -> TrafficCounts {
        // The requests of clients are not messages between nodes, so `observe` has not counted them as load.
        for record in world.operations_since(self.next_operation) {
            *self.this_second.loads.entry(record.node).or_default() += 1;
            self.next_operation = record.number + 1;
        }

        let counts = std::mem::take(&mut self.this_second);
        self.past.push_back(counts.clone());
        if self.past.len() > PAST_SECONDS_MAX {
            self.past.pop_front();
        }
        counts
    }

    /// The requests that a node got in each of the last seconds.
    pub(crate) fn load(&self, node: u16) -> Vec<u32> {
        self.past.iter().map(|second| second.load_of(node)).collect()
    }

    /// The dots under way. No dot travels on a cable that is cut by now, or to a node that is down.
    pub(crate) fn dots(&self, world: &World) -> Vec<Dot> {
        let mut dots = Vec::new();
        for &PickedMessage { from, to, kind, sent } in &self.picked {
            let age = world.now() - sent;
            let progress = age.0 * FULL_PROGRESS / DOT_TRAVEL_TIME.0;
            let can_arrive = world.is_up(to) && !world.is_cut(from, to);
            if progress < FULL_PROGRESS && can_arrive {
                dots.push(Dot { from, to, kind, progress });
            }
        }
        dots
    }

    fn count_comparison(&mut self, message: &Message) {
        let Message::Eventual(EventualMessage::AntiEntropy(message)) = message else { return };
        match message {
            AntiEntropy::Roots(_) => self.this_second.comparisons += 1,
            AntiEntropy::Versions(versions) => {
                self.this_second.keys_compared += versions.objects.len() as u64;
            }
            _ => {}
        }
    }

    /// Picks some messages to become dots. Of n messages of a kind per second, about 3 × √n are drawn: all of 9,
    /// but 30 of 100. So rare kinds show up, and more load still looks like more.
    fn maybe_pick(&mut self, info: &InFlight, kind: DotKind) {
        // Forget the dots that have arrived.
        while self.picked.front().is_some_and(|oldest| oldest.sent + DOT_TRAVEL_TIME <= info.sent) {
            self.picked.pop_front();
        }

        // The current second has only partly passed, so the previous one usually gives the better estimate of n.
        let last_rate = self.past.back().map_or(0, |second| second.of_kind(kind));
        let rate = last_rate.max(self.this_second.of_kind(kind));
        let wanted = 3 * rate.isqrt();

        // Choose the message with the probability `wanted / rate`. The hash serves as a random number. `rate` is at
        // least 1, because this message has been counted.
        let is_chosen = hash::of_value(&info.number) % rate < wanted;
        if is_chosen && self.picked.len() < DOTS_MAX {
            self.picked.push_back(PickedMessage {
                from: info.from,
                to: info.to,
                kind,
                sent: info.sent,
            });
        }
    }
}

/// A message that adds to the load of its receiver.
fn request(kind: DotKind) -> Option<MessageClass> {
    Some(MessageClass { kind, is_request: true })
}

/// An answer or a background message, which adds to no load.
fn non_request(kind: DotKind) -> Option<MessageClass> {
    Some(MessageClass { kind, is_request: false })
}

fn read_or_write(is_read: bool) -> DotKind {
    if is_read { DotKind::Read } else { DotKind::Write }
}

/// Returns `None` for the messages of other keyspaces, and for housekeeping.
fn classify(keyspace: Keyspace, message: &Message) -> Option<MessageClass> {
    match (keyspace, message) {
        (Keyspace::Eventual | Keyspace::Causal, Message::Gossip(_)) => {
            non_request(DotKind::Heartbeat)
        }
        (Keyspace::Eventual, Message::Eventual(message)) => classify_eventual(message),
        (Keyspace::Causal, Message::Causal(message)) => classify_causal(message),
        (Keyspace::Strong, Message::Strong(messages)) => classify_strong(messages.first()?),
        (Keyspace::Strong, Message::Raft(messages)) => {
            // A batch counts as one message. Of its kinds, the one that comes first in `DotKind` wins.
            messages
                .iter()
                .filter(|message| message.group != METADATA)
                .filter_map(|message| classify_raft(&message.body))
                .min_by_key(|class| class.kind)
        }
        _ => None,
    }
}

fn classify_eventual(message: &EventualMessage) -> Option<MessageClass> {
    use EventualMessage as Kind;
    match message {
        Kind::Store { .. } | Kind::StoreBatch { .. } => request(DotKind::Write),
        Kind::Stored { .. } | Kind::StoredAll { .. } => non_request(DotKind::Write),
        Kind::Fetch { .. } => request(DotKind::Read),
        Kind::Fetched { .. } | Kind::FetchedEqual { .. } | Kind::Scanning(_) => {
            non_request(DotKind::Read)
        }
        Kind::Forward { request: forwarded, .. } => {
            let is_read = matches!(**forwarded, EventualRequest::Get { .. });
            request(read_or_write(is_read))
        }
        Kind::Forwarded { result, .. } => {
            let is_read = matches!(result.as_deref(), Ok(EventualReply::Read { .. }));
            non_request(read_or_write(is_read))
        }
        Kind::HandOff { .. }
        | Kind::HandOffClock { .. }
        | Kind::HandedOff { .. }
        | Kind::Compare { .. }
        | Kind::Compared { .. } => non_request(DotKind::Move),
        Kind::AntiEntropy(_) => non_request(DotKind::Repair),
    }
}

fn classify_causal(message: &CausalMessage) -> Option<MessageClass> {
    match message {
        CausalMessage::Forward { request: forwarded, .. } => {
            let CausalRequest::Key { access, .. } = &**forwarded else { return None };
            request(read_or_write(*access == Access::Get))
        }
        CausalMessage::Updates(_) => request(DotKind::Write),
        CausalMessage::Stored(_) => non_request(DotKind::Write),
        CausalMessage::Have(..) => non_request(DotKind::Heartbeat),
        CausalMessage::Behind => non_request(DotKind::Repair),
        CausalMessage::Copy { .. }
        | CausalMessage::CopyWithKeys { .. }
        | CausalMessage::Page { .. }
        | CausalMessage::PageWithKeys { .. } => non_request(DotKind::Move),
        _ => None,
    }
}

fn classify_strong(message: &StrongMessage) -> Option<MessageClass> {
    match message {
        StrongMessage::Forward { request: forwarded, .. } => {
            let is_read = matches!(**forwarded, StrongRequest::Get { .. });
            request(read_or_write(is_read))
        }
        StrongMessage::Answer { result, .. } => {
            let is_read = matches!(result.as_deref(), Ok(StrongReply::Value { .. }));
            non_request(read_or_write(is_read))
        }
    }
}

fn classify_raft(body: &RaftBody) -> Option<MessageClass> {
    match body {
        RaftBody::Append { .. } => request(DotKind::Write),
        RaftBody::AppendReply(_) => non_request(DotKind::Write),
        RaftBody::Read { .. } => request(DotKind::Read),
        RaftBody::ReadReply { .. } => non_request(DotKind::Read),
        RaftBody::Heartbeat { .. } => non_request(DotKind::Heartbeat),
        RaftBody::PreVote { .. }
        | RaftBody::PreVoteReply { .. }
        | RaftBody::Vote { .. }
        | RaftBody::VoteReply { .. } => non_request(DotKind::Vote),
        RaftBody::Offer(_) | RaftBody::Chunk { .. } => non_request(DotKind::Move),
        _ => None,
    }
}
