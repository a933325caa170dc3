//! The handle by which the rest of the program reaches the node.
//!
//! One task, the *driver*, owns the node. All others have a [`Handle`], which puts requests, messages of peers and
//! other events into the driver's queues, and waits for the answers. A handle also names the caller, whose rights are
//! checked, and a *reservation*: the caller's share of a limited pool of memory, towards which its replies count.
//!
//! What is needed often can be read without waiting: the driver publishes it as the *status*, a [`PublishedState`].

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use kv_core::cluster::health::MemberReport;
use kv_core::io::Input;
use kv_core::model::error::{RequestError, Unavailable, Unknown};
use kv_core::model::id::{NodeId, RequestId, ShardId, Term};
use kv_core::model::message::Hello;
use kv_core::model::request::{Reply, ReplyLimit, Request};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::{Setting, Settings};
use kv_core::model::time::Mono;
use kv_core::node::{Node, NodeView};
use kv_core::shell::admission::RetryPolicy;
use tokio::sync::mpsc::{self, Sender, UnboundedSender};
use tokio::sync::{Semaphore, oneshot, watch};
use tokio::time::timeout;

use super::Caller;
use super::inquiries::Inquiries;
use super::links::Links;
use super::published::Published;
use super::queues::{Arrival, ClientRequest, Control, Queues};
use super::users::CurrentUntil;
use crate::server::clock::{SystemClock, duration};
use crate::server::limits::{LargeReplyQueue, Limits, Reservation, Windows};
use crate::server::meter::Meter;

/// The capacity of a bounded queue. When it is full, the sender waits.
const QUEUE_CAPACITY: usize = 1024;

/// How long a stopping node waits for the other members to take over.
const HAND_OVER_MAX: Duration = Duration::from_secs(2);

/// The sending ends of the node's queues, on behalf of one caller. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Handle {
    pub(super) shared: Arc<Shared>,
    pub(super) caller: Caller,
    /// The memory of the caller's request. Replies count towards it.
    pub(super) reservation: Reservation,
}

/// The part of a [`Handle`] that is the same for all callers.
pub(super) struct Shared {
    /// Events that never wait for room in a queue, such as the results of worker threads and cancellations.
    control: UnboundedSender<Control>,
    /// New connections, and small urgent messages of peers.
    urgent: Sender<Arrival>,
    /// All other messages of peers.
    bulk: Sender<Arrival>,
    /// Requests of clients, apart from watches.
    pub(super) clients: Sender<ClientRequest>,
    pub(super) watches: Sender<ClientRequest>,
    next_request: AtomicU64,
    pub(super) status: Published<PublishedState>,
    /// Until when the users and roles in the status may be relied on.
    pub(super) users_current_until: Arc<CurrentUntil>,
    /// The limits on how many requests of each kind the node works on at a time.
    pub(super) windows: Arc<Windows>,
    /// Makes large replies take turns at being encoded, so that the runtime can poll its sockets in between.
    pub(super) large_replies: LargeReplyQueue,
    /// Questions to other members that bypass the core, for example about their health.
    inquiries: Inquiries,
    /// What the process measures about itself, such as how long requests take.
    meter: Arc<Meter>,
}

/// The state of the node that other tasks read without asking it, as of the last change.
#[derive(Debug)]
pub(crate) struct PublishedState {
    /// How this node introduces itself to a peer: its name, address and cluster.
    pub(crate) hello: Hello,
    /// The settings in force.
    pub(crate) settings: Settings,
    /// The members and what each owns; `None` until the node is a member of a cluster.
    pub(crate) layout: Option<Layout>,
    /// The other members and their addresses, to keep links to.
    pub(crate) addresses: Vec<(NodeId, String)>,
    /// The linked nodes, each with its hello.
    pub(crate) linked: BTreeMap<NodeId, Hello>,
    /// The linked nodes that must be dialled, because their dormant links are needed again.
    pub(crate) waking: Vec<NodeId>,
    /// The number of dormant links: those that have closed their connection because it was unused.
    pub(crate) dormant: usize,
    /// Who leads the first shard of `strong`, if this node has a replica of it. The etcd API reports this term as that
    /// of the whole cluster.
    pub(crate) first_shard: Option<ShardLeadership>,
    /// Whether this node's disk or links have lately been much slower than those of most other members. Watches of
    /// `eventual` use this to decide whether to end when they fall behind.
    pub(crate) is_slower_than_others: bool,
}

/// The term of a shard, and its leader if one is known.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct ShardLeadership {
    pub(crate) term: Term,
    pub(crate) leader: Option<NodeId>,
}

impl PublishedState {
    pub(super) fn of(node: &Node, links: &Links, now: Mono) -> Self {
        let view = node.view(now);
        Self {
            hello: node.hello(),
            settings: view.settings,
            layout: view.layout,
            addresses: node.addresses(),
            linked: links.hellos().map(|peer| (peer.node, peer.clone())).collect(),
            waking: links.waking().collect(),
            dormant: links.dormant_count(),
            first_shard: Self::first_shard_of(node),
            is_slower_than_others: node.inspect().is_slower_than_others(),
        }
    }

    /// Whether this status is out of date in a field whose change the node does not announce with an event.
    pub(super) fn has_unannounced_change(&self, node: &Node) -> bool {
        self.first_shard != Self::first_shard_of(node)
            || self.is_slower_than_others != node.inspect().is_slower_than_others()
    }

    fn first_shard_of(node: &Node) -> Option<ShardLeadership> {
        let group = node.inspect().raft_group(ShardId(0).group())?;
        let leader = group.leader().map(|leader| leader.node);
        Some(ShardLeadership { term: group.term(), leader })
    }

    /// Whether this node is a member: from when it has joined a cluster until it is removed.
    pub(crate) fn is_member(&self) -> bool {
        self.has_member(&self.hello)
    }

    /// Whether the node with this hello is a member of this node's cluster.
    pub(crate) fn has_member(&self, hello: &Hello) -> bool {
        self.layout.as_ref().is_some_and(|layout| layout.is_member(hello.node, hello.incarnation))
    }

    pub(crate) fn requires_tokens(&self) -> bool {
        self.layout.as_ref().is_some_and(|layout| layout.auth.enabled)
    }

    /// The name of a node if it is known, else its id.
    pub(crate) fn name_of(&self, node: NodeId) -> String {
        if node == self.hello.node {
            return self.hello.name.clone();
        }
        match (self.linked.get(&node), &self.layout) {
            (Some(hello), _) => hello.name.clone(),
            (None, Some(layout)) => layout.name_of(node),
            (None, None) => node.to_string(),
        }
    }
}

impl Handle {
    pub(super) fn new(
        status: Published<PublishedState>,
        limits: &Arc<Limits>,
        clock: SystemClock,
    ) -> (Self, Queues) {
        let (control, control_out) = mpsc::unbounded_channel();
        let (urgent, urgent_out) = mpsc::channel(QUEUE_CAPACITY);
        let (bulk, bulk_out) = mpsc::channel(QUEUE_CAPACITY);
        let (clients, clients_out) = mpsc::channel(QUEUE_CAPACITY);
        // This queue is unbounded in effect. A watch is polled only while its client reads. If the queue could fill up,
        // a freed place might go to a watch that is not being polled, and no other watch could use that place.
        let (watches, watches_out) = mpsc::channel(Semaphore::MAX_PERMITS);

        let inquiries = Inquiries::new(control.clone(), status.changes());
        let shared = Shared {
            control,
            urgent,
            bulk,
            clients,
            watches,
            next_request: AtomicU64::new(1),
            status,
            users_current_until: Arc::new(CurrentUntil::new(clock)),
            windows: Arc::default(),
            large_replies: LargeReplyQueue::default(),
            inquiries,
            meter: Arc::default(),
        };
        let reservation = Reservation::own(limits);
        let handle = Self { shared: Arc::new(shared), caller: Caller::Node, reservation };

        let queues = Queues {
            control: control_out,
            urgent: urgent_out,
            bulk: bulk_out,
            clients: clients_out,
            watches: watches_out,
        };
        (handle, queues)
    }

    /// The same handle on behalf of another caller.
    pub(crate) fn on_behalf_of(self, caller: Caller) -> Self {
        Self { caller, ..self }
    }

    /// The same handle, whose replies count towards another reservation.
    pub(crate) fn reserving(self, reservation: Reservation) -> Self {
        Self { reservation, ..self }
    }

    pub(crate) fn reservation(&self) -> &Reservation {
        &self.reservation
    }

    pub(crate) fn limits(&self) -> &Limits {
        self.reservation.limits()
    }

    pub(crate) fn inquiries(&self) -> &Inquiries {
        &self.shared.inquiries
    }

    pub(crate) fn meter(&self) -> &Arc<Meter> {
        &self.shared.meter
    }

    /// A function by which worker threads pass their results to the node. It returns whether the driver still runs.
    pub(super) fn reporter(&self) -> impl Fn(Input) -> bool + Clone + Send + Sync + 'static {
        let control = self.shared.control.clone();
        move |input| control.send(Control::Input(input)).is_ok()
    }

    /// Sends a request that is answered once. Dropping the future cancels it. A request that could not be
    /// carried out and changed nothing is retried until its time limit, because links come back.
    pub(crate) fn request(
        &self,
        request: Request,
    ) -> impl Future<Output = Result<Reply, RequestError>> {
        self.log_change(&request);
        self.request_with(request, RetryPolicy::Timeout)
    }

    /// Waits until this node is in a cluster, but no longer than a request may take.
    pub(crate) async fn await_membership(&self) {
        if self.shared.status.latest().layout.is_some() {
            return;
        }

        let mut status = self.shared.status.changes();
        let member = status.wait_for(|status| status.layout.is_some());
        // After a timeout, the request itself fails, and the client gets that error.
        let _ = timeout(self.default_time_limit(), member).await;
    }

    /// The time limit of a request that does not set one.
    pub(super) fn default_time_limit(&self) -> Duration {
        duration(self.shared.status.latest().settings.span(Setting::RequestTimeoutMs))
    }

    /// Like [`Self::request`], but without retries.
    pub(crate) async fn request_without_retries(
        &self,
        request: Request,
    ) -> Result<Reply, RequestError> {
        self.log_change(&request);
        self.request_with(request, RetryPolicy::None).await
    }

    /// Puts a request into a queue, and waits for its answer.
    pub(super) async fn ask(
        &self,
        queue: &Sender<ClientRequest>,
        request: &Request,
        reply_limit: ReplyLimit,
    ) -> Result<Reply, RequestError> {
        let id = RequestId(self.shared.next_request.fetch_add(1, Ordering::Relaxed));
        let (sender, answer) = oneshot::channel();
        let place = match queue.try_reserve() {
            Ok(place) => place,
            // Waits are rare. They are boxed, so that the future of every request stays small.
            Err(_) => Box::pin(queue.reserve()).await.map_err(|_| Unavailable::Stopped)?,
        };
        place.send(ClientRequest {
            id,
            caller: self.caller.clone(),
            request: request.clone(),
            reply_limit,
            answer: sender,
        });

        // If the caller drops this future during the wait, the guard cancels the request.
        let mut cancel_guard = OpenRequest { handle: self, id, answer, is_answered: false };
        let answer = (&mut cancel_guard.answer).await;
        cancel_guard.is_answered = true;
        // The node has received the request, so its outcome is unknown if the node stops.
        answer.map_err(|_| Unknown::Stopped)?
    }

    /// The current state of the node.
    pub(crate) async fn view(&self) -> Result<NodeView, RequestError> {
        self.permissions().check_view()?;

        let (sender, view) = oneshot::channel();
        self.shared.control.send(Control::View(sender)).map_err(|_| Unavailable::Stopped)?;
        let view = view.await.map_err(|_| Unavailable::Stopped)?;

        // Check again: during the wait, the node may have joined a cluster with users.
        self.permissions().check_view()?;
        Ok(view)
    }

    /// The report of the node with its layout. No rights are checked.
    pub(crate) async fn report(&self) -> Result<(MemberReport, Layout), RequestError> {
        let (sender, report) = oneshot::channel();
        self.control(Control::Report(sender));
        match report.await.map_err(|_| Unavailable::Stopped)? {
            Some(report) => Ok(report),
            None if self.status().layout.is_some() => Err(Unavailable::Removed.into()),
            None => Err(Unavailable::NotMember.into()),
        }
    }

    /// Lets the other members take over before a stop. The node serves its clients meanwhile.
    pub(crate) async fn hand_over(&self) {
        let (report_done, done) = oneshot::channel();
        self.control(Control::HandOver(report_done));
        // The others also cope with a node that just disappears.
        let _ = timeout(HAND_OVER_MAX, done).await;
    }

    /// What the node last published about itself. This does not wait for the node.
    pub(crate) fn status(&self) -> Arc<PublishedState> {
        Arc::clone(&self.shared.status.latest())
    }

    /// A receiver that is notified whenever [`Self::status`] changes.
    pub(crate) fn status_watch(&self) -> watch::Receiver<Arc<PublishedState>> {
        self.shared.status.changes()
    }

    /// Queues a new connection or a small urgent message of a peer. Waits while the queue is full.
    pub(crate) async fn queue_urgent(&self, arrival: Arrival) {
        // The queue is closed only when the process ends.
        let _ = self.shared.urgent.send(arrival).await;
    }

    /// Like [`Self::queue_urgent`], for all other messages.
    pub(crate) async fn queue_bulk(&self, arrival: Arrival) {
        let _ = self.shared.bulk.send(arrival).await;
    }

    /// Sends an event that bypasses the bounded queues.
    pub(crate) fn control(&self, control: Control) {
        let _ = self.shared.control.send(control);
    }
}

/// An open request that is answered once. Dropping it before the answer cancels it.
struct OpenRequest<'a> {
    handle: &'a Handle,
    id: RequestId,
    answer: oneshot::Receiver<Result<Reply, RequestError>>,
    is_answered: bool,
}

impl Drop for OpenRequest<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            // The channel is closed first: if the request is still in the queue, the driver sees that and skips it.
            self.answer.close();
            self.handle.control(Control::Input(Input::Cancel { id: self.id }));
        }
    }
}
