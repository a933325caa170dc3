//! The driver: the task that owns the node.
//!
//! Other tasks put events into five queues. In each *turn*, the driver takes them, urgent ones first, but only a
//! bounded number from each queue so that none starves. It passes each event to the node with the current time, and
//! delivers the outputs. Then it waits for more events, or for the node's next deadline.
//!
//! The driver shares the threads of the sockets, so no thread must be woken for input or output. Whenever it wakes, it
//! first lets all other ready tasks run, so that one turn takes in what they have queued. The messages with values that
//! a turn sends to one peer are *gathered*, so that they share frames.
//!
//! The driver also publishes a *status* that other tasks read without asking the node, takes the node through the
//! phases of a stop, and decides which connections become *links*. A link is the one connection that is used for a
//! peer. In a large cluster, an unused link becomes *dormant*: it closes its connection until it is needed again.
//!
//! | queue | carries | bounded by |
//! | --- | --- | --- |
//! | control | syncs, jobs, prefetches, cancellations, lost links, views, inquiries | what is open |
//! | urgent | new links and small messages | count: the peer waits |
//! | bulk | messages with values | count and bytes: the peer waits |
//! | clients | requests | the [windows](super::limits::Windows) |
//! | watches | watches, which are not urgent | the memory that each has reserved |
//!
//! A *view* is a request for the node's state. An *inquiry* is a question or an answer between two servers, which
//! bypasses the core. A *parcel* is what is sent on a link: a message of the node, or the frame of an inquiry.
//!
//! Left out: any decision about keys, members or messages.

mod admission;
mod events;
mod handle;
mod inquiries;
mod links;
mod published;
mod queues;
mod users;

pub(crate) use admission::WATCH_BYTES;
pub(crate) use handle::{Handle, PublishedState};
pub(crate) use inquiries::Inquiry;
pub(crate) use kv_core::Caller;
pub(crate) use links::{Connection, Outlet};
pub(crate) use queues::{Arrival, Control};

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use kv_core::cluster::health::NearLimit;
use kv_core::io::{Input, Output};
use kv_core::model::error::Unavailable;
use kv_core::model::event::EventKind;
use kv_core::model::id::{NodeId, RequestId};
use kv_core::model::message::cluster::ClusterMessage;
use kv_core::model::message::{Hello, Message};
use kv_core::model::time::{Micros, Mono};
use kv_core::node::{BadClaim, Halt, Node, claims_place};
use kv_core::peers::links::{
    BacklogLimits, CloseReason, ConnectionId, FirstDials, Parcel, Verdict,
};
use tokio::sync::oneshot;
use tokio::time::Instant;
use tracing::warn;

use super::clock::SystemClock;
use super::disk::FileDisk;
use super::limits::Limits;
use super::meter::Meter;
use super::recorder::Recorder;
use super::workers::{Readers, Workers};
use events::EventLog;
use links::{Framer, Links};
use published::Publisher;
use queues::{AnswerSender, ClientRequest, Queues};
use users::CurrentUntil;

/// The most items that one turn takes from each queue.
const ITEMS_PER_TURN: usize = 256;

/// After this time, a turn moves on from a queue with slow items, so that heartbeats are not late.
const TURN_TIME: Micros = Micros::from_millis(10);

/// In a long turn, gathered messages are sent after this time.
const GATHER_TIME: Micros = Micros::from_millis(1);

/// How long a stopping node waits for open requests and syncs.
const STOP_WAIT: Duration = Duration::from_secs(3);

/// Why the driver has ended.
#[derive(Debug)]
pub(crate) enum Ending {
    /// The driver was asked to stop, and every acknowledged write is on disk.
    Stopped,
    /// The node has halted for good, for this reason.
    Halted(String),
    /// The node must not serve, for this reason.
    Refused(&'static str),
    /// The data folder lacks something that the node has acknowledged. `has_diverged` says that the node has run on the
    /// outdated folder, so that its Raft logs may contradict what it has lost.
    Outdated { reason: String, has_diverged: bool },
    /// The node cannot join, because another machine has this name.
    NameTaken(String),
}

/// How far the driver has come towards its end.
enum Phase {
    Serving,
    /// The node still serves, while the other members take over. The sender reports when they have.
    HandingOver(oneshot::Sender<()>),
    /// New requests are refused, and open ones are answered until this deadline.
    Draining(Instant),
    /// The node has logged that it stops cleanly, and waits until this deadline for that record to become durable.
    SyncingStop(Instant),
    /// The node must not serve, and ends at once.
    Refused(Ending),
}

impl Phase {
    fn deadline(&self) -> Option<Instant> {
        match self {
            Self::Draining(deadline) | Self::SyncingStop(deadline) => Some(*deadline),
            Self::Serving | Self::HandingOver(_) | Self::Refused(_) => None,
        }
    }
}

/// The node, and everything that connects it to the outside.
pub(crate) struct Driver {
    node: Node,
    disk: FileDisk,
    clock: SystemClock,
    /// When the last input was passed to the node.
    handled_at: Mono,
    /// When the first input since the last [flush](Self::flush) was passed to the node.
    gathering_since: Option<Mono>,
    queues: Queues,
    links: Links,
    /// Puts messages into frames, and gathers those that can share one.
    framer: Framer,
    /// After the start, requests of clients wait until the other members have been dialled. Only those members can tell
    /// whether this node runs on a copy of a data folder that is in use elsewhere.
    first_dials: FirstDials,
    /// Whether the server takes the calls of other nodes yet. The node's waits for them begin with its first timer, so
    /// it gets none before that.
    takes_calls: bool,
    /// Where the answers to the open requests go.
    open_requests: BTreeMap<RequestId, AnswerSender>,
    workers: Workers,
    /// The threads that read blocks for the node.
    readers: Readers,
    /// `None` unless a sync is in progress.
    sync_requested_at: Option<Mono>,
    meter: Arc<Meter>,
    limits: Arc<Limits>,
    events: EventLog,
    status: Publisher<PublishedState>,
    /// Whether the status must be published again.
    is_status_stale: bool,
    /// Until when the users and roles in the published status may be relied on.
    users_current_until: Arc<CurrentUntil>,
    phase: Phase,
}

/// Starts the driver of an opened node on the caller's runtime. The receiver gets the reason why it ended,
/// and closes without one only if the driver panicked.
pub(crate) fn start(
    node: Node,
    disk: FileDisk,
    clock: SystemClock,
    limits: &Arc<Limits>,
    recorder: Recorder,
) -> io::Result<(Handle, oneshot::Receiver<Ending>)> {
    let links = Links::new(node.hello().node, BacklogLimits::of_share(limits.budget.outgoing()));
    let (status, published_status) =
        Publisher::new(PublishedState::of(&node, &links, clock.now().mono));
    let (handle, queues) = Handle::new(published_status, limits, clock);
    let workers = Workers::start(&disk, handle.reporter())?;
    let readers = Readers::new(&disk, handle.reporter());

    let mut driver = Driver {
        links,
        handled_at: clock.now().mono,
        gathering_since: None,
        framer: Framer::default(),
        first_dials: FirstDials::to(
            clock.mono(),
            node.addresses().into_iter().map(|(member, _)| member),
        ),
        takes_calls: false,
        node,
        disk,
        clock,
        queues,
        open_requests: BTreeMap::new(),
        workers,
        readers,
        sync_requested_at: None,
        meter: Arc::clone(handle.meter()),
        limits: Arc::clone(limits),
        events: EventLog::new(recorder),
        status,
        is_status_stale: false,
        users_current_until: Arc::clone(&handle.shared.users_current_until),
        phase: Phase::Serving,
    };

    let (report_end, ended) = oneshot::channel();
    tokio::spawn(async move {
        let meter = Arc::clone(&driver.meter);
        let ending = meter.count_busy_time(driver.run()).await;
        let _ = report_end.send(ending);
    });
    Ok((handle, ended))
}

impl Driver {
    // The turns.

    async fn run(&mut self) -> Ending {
        // Opening the node may already have produced outputs.
        self.deliver();
        loop {
            self.flush();
            self.publish();

            if let Some(ending) = self.advance_phase() {
                return ending;
            }

            self.wait().await;
            tokio::task::yield_now().await;
            self.handle_queued();

            if self.next_deadline().is_some_and(|deadline| deadline <= self.clock.mono()) {
                self.handle(Input::Timer);
                self.review_links();
            }
        }
    }

    /// When the node gets its next timer.
    fn next_deadline(&self) -> Option<Mono> {
        if self.takes_calls { self.node.next_deadline() } else { None }
    }

    /// Waits for the next event or the deadline, and handles that one event.
    async fn wait(&mut self) {
        let deadline = self.next_deadline().map(|deadline| self.clock.instant(deadline).into());
        let until = [deadline, self.phase.deadline()].into_iter().flatten().min();
        let timer = async {
            match until {
                Some(until) => tokio::time::sleep_until(until).await,
                None => std::future::pending().await,
            }
        };

        // The senders live as long as the process, so a closed queue needs no branch.
        tokio::select! {
            biased;
            Some(control) = self.queues.control.recv() => self.on_control(control),
            Some(arrival) = self.queues.urgent.recv() => self.on_arrival(arrival),
            Some(arrival) = self.queues.bulk.recv() => self.on_arrival(arrival),
            Some(client) = self.queues.clients.recv(), if self.takes_requests() => self.on_request(client),
            Some(client) = self.queues.watches.recv() => self.on_request(client),
            () = timer => {}
        }
    }

    /// Handles what else has arrived, at most [`ITEMS_PER_TURN`] items from each queue.
    fn handle_queued(&mut self) {
        for _ in 0..ITEMS_PER_TURN {
            let Ok(control) = self.queues.control.try_recv() else { break };
            self.on_control(control);
        }
        for _ in 0..ITEMS_PER_TURN {
            let Ok(arrival) = self.queues.urgent.try_recv() else { break };
            self.on_arrival(arrival);
        }

        self.handle_slow_queue(|queues| queues.bulk.try_recv().ok(), Self::on_arrival);
        if self.takes_requests() {
            self.handle_slow_queue(|queues| queues.clients.try_recv().ok(), Self::on_request);
        }
        self.handle_slow_queue(|queues| queues.watches.try_recv().ok(), Self::on_request);
    }

    /// Handles the items of a queue whose items may take long: at most [`ITEMS_PER_TURN`], for at most [`TURN_TIME`].
    fn handle_slow_queue<T>(
        &mut self,
        take: impl Fn(&mut Queues) -> Option<T>,
        handle: impl Fn(&mut Self, T),
    ) {
        let mut end = None;
        for _ in 0..ITEMS_PER_TURN {
            let Some(item) = take(&mut self.queues) else { break };
            handle(self, item);

            // Handling an item sets `handled_at`, which saves reading the clock here. The first item fixes `end`.
            let end = *end.get_or_insert(self.handled_at + TURN_TIME);
            if end < self.handled_at {
                break;
            }
        }
    }

    /// Whether the requests of clients are taken from their queue.
    fn takes_requests(&self) -> bool {
        self.first_dials.have_ended(self.handled_at) && !matches!(self.phase, Phase::Refused(_))
    }

    // The control queue.

    fn on_control(&mut self, control: Control) {
        match control {
            Control::Input(input) => {
                if matches!(input, Input::Synced { .. })
                    && let Some(since) = self.sync_requested_at.take()
                {
                    self.meter.count_sync((self.clock.mono() - since).0);
                }
                self.handle(input);
            }
            Control::Disconnected(connection) => {
                self.change_links(|links| links.on_closed(connection))
            }
            Control::Unused(connection) => {
                let now = self.clock.mono();
                self.change_links(|links| links.on_closed_as_unused(now, connection));
            }
            Control::DialFailed { member, nothing_listens } => {
                self.first_dials.failed(member);
                self.change_links(|links| links.on_dial_failed(member));
                if nothing_listens {
                    self.change_links(|links| links.on_dial_refused(member));
                }
            }
            Control::TakesCalls => self.takes_calls = true,
            Control::Unlink(peer) => self.change_links(|links| links.take_down(peer)),
            // A node without a layout has not joined a cluster yet, and cannot join under this name.
            Control::NameTaken if self.node.layout().is_none() => {
                self.phase = Phase::Refused(Ending::NameTaken(self.node.hello().name));
            }
            // A member ignores a peer's claim that its name is taken, and keeps dialling. The peer's list of members
            // may be outdated.
            Control::NameTaken => {}
            // This node has refused a peer that has the name of a member.
            Control::Namesake(peer) => self.node.note_namesake(self.clock.mono(), &peer),
            // A member has refused this node, because this node did not answer at its own address.
            Control::Unreached => self.node.note_unreached(),
            Control::View(asker) => {
                let _ = asker.send(self.node.view(self.clock.mono()));
            }
            Control::Report(asker) => {
                let report = self.node.inspect().report(self.clock.mono());
                let _ = asker.send(report.zip(self.node.layout().cloned()));
            }
            Control::Inquiry(peer, frame) => {
                self.send(self.clock.mono(), peer, Parcel::Frame(frame));
                self.report_links();
            }
            // The node is already stopping.
            Control::HandOver(_) | Control::Stop
                if !matches!(self.phase, Phase::Serving | Phase::HandingOver(_)) => {}
            Control::HandOver(waiting) => {
                self.phase = Phase::HandingOver(waiting);
                self.handle(Input::Stopping);
            }
            Control::Stop => {
                self.first_dials.end();
                self.phase = Phase::Draining(Instant::now() + STOP_WAIT);
            }
            Control::Refuse(ending) => self.phase = Phase::Refused(ending),
        }
    }

    // The links, and what is sent and received on them.

    /// Applies a change to the links, and tells the node what follows from it.
    fn change_links(&mut self, change: impl FnOnce(&mut Links)) {
        change(&mut self.links);
        self.report_links();
    }

    /// Tells the node what has happened to its links.
    fn report_links(&mut self) {
        while let Some(input) = self.links.poll() {
            self.is_status_stale |= matches!(input, Input::Link { .. });
            self.pass_to_node(input);
        }
    }

    fn send(&mut self, now: Mono, peer: NodeId, parcel: Parcel) {
        // If the link is dormant, this parcel makes it needed. The task that dials learns that from the status.
        self.is_status_stale |= self.links.is_unneeded(peer);
        self.framer.send(&mut self.links, now, peer, parcel);
    }

    /// Sends the messages that have gathered in this turn.
    fn flush(&mut self) {
        // Sending can take a link down. The node is told, and may then send further messages.
        while self.framer.is_gathering() {
            self.framer.flush(&mut self.links, self.handled_at);
            self.report_links();
        }
        self.gathering_since = None;
    }

    /// Closes unused connections in a large cluster, and gives up dormant links that are no longer of use.
    fn review_links(&mut self) {
        let now = self.handled_at;
        let status = Arc::clone(&self.status.latest());
        let Some(layout) = &status.layout else { return };

        let is_member = |peer: &Hello| layout.is_member(peer.node, peer.incarnation);
        let is_large = layout.is_large(self.node.settings()) && status.is_member();
        self.change_links(|links| links.review(now, is_large, is_member));
        self.is_status_stale |= status.dormant != self.links.dormant_count();
    }

    fn on_arrival(&mut self, arrival: Arrival) {
        match arrival {
            Arrival::Connected { connection, verdict } => {
                self.warn_of_foreign_cluster(&connection.peer);
                let now = self.clock.mono();
                let peer = connection.peer.node;
                let (decision, waiting_parcels) = self.admit(now, *connection);
                for parcel in waiting_parcels {
                    self.send(now, peer, parcel);
                }

                // The link is published at once: log lines name the peer, and the side that dialled looks for it.
                self.is_status_stale = true;
                self.publish();
                self.report_links();
                let _ = verdict.send(decision);
            }
            Arrival::Messages { connection, envelopes, permit } => {
                for input in Input::of_messages(envelopes) {
                    self.receive(connection, input);
                }
                // The messages no longer wait, so the transport may read more.
                drop(permit);
            }
        }
    }

    /// Passes messages to the node, if they have arrived on the current connection of their link.
    fn receive(&mut self, connection: ConnectionId, input: Input) {
        let Some(envelope) = input.first_message() else { return };
        if self.is_unchecked_claim(&envelope.message) {
            self.change_links(|links| links.on_closed(connection));
            return;
        }

        let current = self.links.connection(envelope.from);
        if current.is_some_and(|current| current.id == connection) {
            // A message shows that a peer has accepted this process, so clients need not wait for further dials.
            self.first_dials.end();
            self.handle(input);
        }
    }

    /// Decides whether a new connection becomes a link. Also returns the parcels that have waited for that link.
    fn admit(&mut self, now: Mono, new: Connection) -> (Verdict, Vec<Parcel>) {
        if new.dialled_by_peer && !self.node.inspect().takes_call_from(&new.peer) {
            // A node that waits to join takes no calls from a cluster that it has not reached itself. Despite its name,
            // this verdict only closes the connection without a reason. The peer dials again.
            return (Verdict::Duplicate, Vec::new());
        }

        // A peer with a member's address but another data folder *claims* that member's place. The claim holds only if
        // this peer is the one that answers at the address.
        let reason = match self.node.check_claim(now, &new.peer, new.at_address) {
            Ok(()) => return self.links.admit(now, new),
            Err(BadClaim::Unproven) => CloseReason::Unreached,
            Err(BadClaim::Disproven) => CloseReason::NameTaken,
        };
        (Verdict::Refused(reason), Vec::new())
    }

    /// Whether a message asks to join in the place of a member, and nobody has checked that its sender answers at that
    /// member's address. That happens if this node did not know the member when the link came up. The caller then
    /// closes the link, so that the claim is checked with the next connection.
    fn is_unchecked_claim(&self, message: &Message) -> bool {
        let Message::Cluster(ClusterMessage::Join { who, .. }) = message else { return false };
        let is_claim = self.node.layout().is_some_and(|layout| claims_place(layout, who));
        if !is_claim {
            return false;
        }

        let connection = self.links.connection(who.node);
        connection.is_none_or(|connection| connection.at_address != Some(who.replica()))
    }

    /// Warns if a member or a listed node belongs to another cluster. Usually, one of the two was started with an
    /// old data folder.
    fn warn_of_foreign_cluster(&self, peer: &Hello) {
        if let (Some(own), Some(theirs)) = (self.node.hello().cluster, peer.cluster)
            && self.node.inspect().is_in_other_cluster(peer)
        {
            warn!(
                peer = peer.name,
                "the node at {} belongs to another cluster ({theirs}; this one is {own}), so the two share no keys. Delete no data folder before you have run `kv status`, which says whether one of them has older data. See \"Two clusters\" in the runbook",
                peer.address
            );
        }
    }

    // The inputs and outputs of the node.

    /// Passes a client's request to the node, unless the client has left or the node is stopping.
    fn on_request(&mut self, client: ClientRequest) {
        if client.answer.is_closed() {
            return;
        }
        let is_stopping = matches!(self.phase, Phase::Draining(_) | Phase::SyncingStop(_));
        if is_stopping {
            let _ = client.answer.send(Err(Unavailable::Stopping.into()));
            return;
        }

        let ClientRequest { id, caller, request, reply_limit, answer } = client;
        self.open_requests.insert(id, answer);
        self.handle(Input::Request { id, caller, request: Box::new(request), reply_limit });
    }

    /// Passes one input to the node, delivers the outputs, and keeps the node informed about its links. In a long turn,
    /// this also sends the gathered messages.
    fn handle(&mut self, input: Input) {
        if let Input::Cancel { id } = &input {
            self.open_requests.remove(id);
        }
        // The queues of a link that was backed up may have drained since the last input.
        if self.links.is_backed_up() {
            self.links.review_backlogs(self.clock.mono());
            self.report_links();
        }

        self.pass_to_node(input);
        self.report_links();

        let gathering_since = *self.gathering_since.get_or_insert(self.handled_at);
        if gathering_since + GATHER_TIME < self.handled_at {
            self.flush();
        }
    }

    /// Passes one input to the node and delivers the outputs, without looking at the links.
    fn pass_to_node(&mut self, input: Input) {
        let now = self.clock.now();
        self.handled_at = now.mono;
        self.node.handle(now, input, &mut self.disk);
        self.deliver();

        // Other tasks check rights against the users in the status. If the node can no longer vouch for those users,
        // the tasks must learn that at once. Renewed trust waits for `publish`, which first puts the new users there.
        if self.node.users_current_until().is_none() {
            self.users_current_until.set(None);
        }
    }

    /// Carries out all outputs of the node. Replies come last.
    fn deliver(&mut self) {
        let mut replies = Vec::new();
        while let Some(output) = self.node.poll() {
            match output {
                Output::Send { lane, envelope } => {
                    self.send(self.handled_at, envelope.to, Parcel::Message(lane, envelope));
                }
                Output::Reply { id, result } => replies.push((id, result)),
                Output::Sync { upto } => {
                    self.sync_requested_at = Some(self.handled_at);
                    self.workers.sync(upto);
                }
                Output::Job { id, job } => self.workers.job(id, *job),
                Output::Prefetch { id, read } => self.readers.read(id, read),
                Output::Event(event) => {
                    self.is_status_stale |= changes_status(&event.kind);
                    if event.kind == EventKind::LargeTransaction {
                        self.limits.note_near(NearLimit::Transaction);
                    }
                    self.events.write(&event, &self.status.latest(), self.handled_at);
                }
            }
        }

        if !replies.is_empty() {
            // The status is published first, so that clients see the changes they made.
            self.publish();
        }
        for (id, result) in replies {
            if let Some(client) = self.open_requests.remove(&id) {
                // A client that no longer waits needs no answer.
                let _ = client.send(result);
            }
        }
    }

    /// Publishes the status if it has changed.
    fn publish(&mut self) {
        self.is_status_stale |= self.status.latest().has_unannounced_change(&self.node);
        if self.is_status_stale {
            self.is_status_stale = false;
            let now = self.clock.mono();
            self.status.replace(PublishedState::of(&self.node, &self.links, now));
        }
        self.users_current_until.set(self.node.users_current_until());
    }

    /// Moves a stop on to its next phase, if that is due. Returns the reason if the driver must end now.
    fn advance_phase(&mut self) -> Option<Ending> {
        if let Some((cause, reason)) = self.node.halt_cause().zip(self.node.halted()) {
            return Some(ending_after_halt(cause, reason));
        }

        // Take the phase out, because sending on `waiting` consumes it. This leaves `Serving`, which is right after a
        // hand-over: the node serves until it is told to stop.
        match std::mem::replace(&mut self.phase, Phase::Serving) {
            Phase::Refused(ending) => return Some(ending),
            Phase::HandingOver(waiting) if self.node.has_handed_over() => {
                let _ = waiting.send(());
            }
            unchanged => self.phase = unchanged,
        }

        // Another machine has this node's name.
        if self.node.inspect().is_namesake() {
            return Some(Ending::NameTaken(self.node.hello().name));
        }

        // Only a node that is stopping has a deadline.
        let stop_at = self.phase.deadline()?;
        if matches!(self.phase, Phase::Draining(_)) && self.open_requests.is_empty() {
            self.phase = Phase::SyncingStop(stop_at);
            self.node.prepare_stop(self.clock.now(), &mut self.disk);
            self.deliver();
        }

        let is_stop_durable =
            matches!(self.phase, Phase::SyncingStop(_)) && self.node.has_recorded_stop();
        if is_stop_durable || stop_at <= Instant::now() { Some(Ending::Stopped) } else { None }
    }
}

fn ending_after_halt(cause: Halt, reason: &str) -> Ending {
    match cause {
        Halt::Disk => Ending::Halted(reason.to_owned()),
        Halt::Outdated { has_diverged } => {
            Ending::Outdated { reason: reason.to_owned(), has_diverged }
        }
        Halt::Stray => Ending::Refused(
            "this data folder is a copy that has run apart from the other members; no keys were changed. Start the node on its original folder. If there is none, see \"Stray copy\" in the runbook",
        ),
        Halt::TooOld => Ending::Refused(
            "the cluster was upgraded, and this release is too old for it; nothing was changed. Start the node with the release that the other members run",
        ),
    }
}

/// Whether [`PublishedState`] may have changed with an event.
fn changes_status(kind: &EventKind) -> bool {
    matches!(
        kind,
        EventKind::Founded(_)
            | EventKind::Joined(_)
            | EventKind::LayoutChanged { .. }
            | EventKind::SettingChanged { .. }
    )
}
