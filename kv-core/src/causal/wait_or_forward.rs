//! Decides where a request of the causal keyspace goes: it is served here, waits here, or is forwarded to a replica.
//!
//! A replica can serve a request only once it has the writes in the client's context. [`Router::serve_or_choose_route`]
//! tries that, or chooses what else to do, and [`Router::route`] acts on the result. A request that waits is routed
//! again whenever something may have changed, and in each *tick* of the timer. The keyspace has no shards until its
//! first read or write, which therefore waits for them.
//!
//! Only the node that is connected to the client forwards a request. It tries again if the other node was not a replica
//! after all, but never repeats a write that may have taken effect.
//!
//! A *complete* scan must show every acknowledged write. It first passes a *barrier*: it asks the other replicas what
//! they have, and waits for that. A *pin* takes the snapshot for a backup, and is routed like a scan.
//!
//! A write that waits has had no effect yet. So the node can *withdraw* it, for example to check its caller's rights
//! again. Once it is in the log, only its answer waits, for a [second disk](super::second_disk).

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::replica::Replica;
use super::scan_barrier::Barrier;
use super::second_disk::{Unconfirmed, Written};
use super::state::Claims;
use super::stored::version_key;
use super::timers::BUSY_TICK;
use super::{CHANGES_MAX, Env, OPERATIONS_MAX, send};
use crate::io::outbox::Outbox;
use crate::model::causality::{PARTITIONS, Seen, Vector, partition_of};
use crate::model::error::{RequestError, Unavailable, Unknown};
use crate::model::id::{LogPosition, NodeId, PrefetchId, RequestId};
use crate::model::message::CorrelationId;
use crate::model::message::causal::CausalMessage;
use crate::model::request::causal::{Access, CausalPage, CausalReply, CausalRequest, Cursor};
use crate::model::request::{Coverage, Reply, check_sizes};
use crate::model::request::{ReplyLimit, Request};
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::peers::Size;
use crate::requests::{
    Answer, Forward, InFlight, OpenRequest, Origin, UnappliedWrite, Whose, rules,
};
use crate::storage::Waits;

/// How long a forwarded request waits at most at its replica. The replica does not learn when the client of a read
/// gives up, so it needs a limit of its own.
const FORWARDED_TIMEOUT_MAX: Micros = Micros::from_millis(20_000);

/// A request of a client, or one that another member has forwarded.
pub(super) struct NewOperation {
    pub(super) origin: Origin,
    pub(super) request: CausalRequest,
    pub(super) timeout: Micros,
    pub(super) reply_limit: ReplyLimit,
}

/// A request that has not been answered yet.
#[derive(Clone, Debug)]
struct Operation {
    origin: Origin,
    request: CausalRequest,
    partition: u16,
    deadline: Mono,
    reply_limit: ReplyLimit,
    awaited: WaitsFor,

    /// Only for a complete scan, on the replica that serves it.
    barrier: Option<Barrier>,

    /// Whether the request has waited before. Its key was in memory when it began, but may have left the cache since.
    has_waited: bool,

    /// The disk read that the request waits for, if any.
    disk_waits: Waits,
}

impl OpenRequest for Operation {
    fn origin(&self) -> Origin {
        self.origin
    }

    fn origin_mut(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn is_unwritten(&self) -> bool {
        self.is_write() && self.waits_here()
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }

    fn bytes(&self) -> u64 {
        value_bytes(&self.request)
    }
}

/// What an operation waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum WaitsFor {
    /// The first shards, or agreement on the current ones.
    Shards,

    /// Writes that this replica lacks, or its disk.
    Writes,

    /// The answer of the replica to which the request was forwarded.
    Answer(NodeId),
}

/// What becomes of an operation.
enum Route {
    /// This node has served it. The reply may leave once the log is durable up to the position.
    Served(Reply, LogPosition),

    /// The operation is a scan of a keyspace that nobody has used yet, so there is nothing to return.
    NothingStored,

    /// The operation waits on this node.
    Wait(WaitsFor),

    /// The operation is forwarded to this replica.
    Forward(NodeId),

    /// This node is no replica, and cannot forward the operation.
    NoReplica,

    Refuse(RequestError),
}

/// The reads, writes and scans that wait on this node. It borrows the node's own replica to serve them.
#[derive(Clone, Debug, Default)]
pub(super) struct Router {
    operations: InFlight<Operation>,
    /// The writes that are done, except for their answers.
    unconfirmed: Unconfirmed,
}

impl Router {
    pub(super) fn len(&self) -> usize {
        self.operations.len() + self.unconfirmed.len()
    }

    /// When [`Self::answer_overdue_writes`] is due. All other deadlines are checked in the tick.
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.unconfirmed.next_deadline()
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.operations.cancel(id);
        self.unconfirmed.cancel(id);
    }

    /// Removes and returns the writes that `whose` selects, if they wait here and have changed nothing yet.
    pub(super) fn withdraw(&mut self, whose: Whose) -> Vec<UnappliedWrite> {
        let unwritten = self.operations.unwritten(whose);
        unwritten
            .iter()
            .filter_map(|id| Some(self.operations.remove(id)?.as_unapplied_write()))
            .collect()
    }

    /// Finds the open write of a client, so that it can be withdrawn. If it was forwarded, also returns where it went.
    pub(super) fn find_write(&self, id: RequestId) -> Option<(UnappliedWrite, Option<Forward>)> {
        let (correlation, operation) = self.operations.of_client(id)?;
        if !operation.is_write() {
            return None;
        }

        let forward = match operation.awaited {
            WaitsFor::Answer(to) => Some(Forward { to, correlation, about: None }),
            WaitsFor::Shards | WaitsFor::Writes => None,
        };
        Some((operation.as_unapplied_write(), forward))
    }

    pub(super) fn check_invariants(&self) {
        self.operations.check_invariants();
        self.unconfirmed.check_invariants();
    }

    pub(super) fn give_up_all(&mut self, out: &mut Outbox) {
        self.unconfirmed.answer_all(out);
        for operation in self.operations.take_all() {
            operation.give_up(out);
        }
    }

    /// Starts a request. Returns true if the caller must propose the first shards: there are none, this request needs
    /// them, and no earlier one is waiting for them.
    pub(super) fn start(
        &mut self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
        operation: NewOperation,
    ) -> bool {
        let NewOperation { origin, request, timeout, reply_limit } = operation;
        let partition = match &request {
            CausalRequest::Key { key, .. } => {
                if let Err(error) = check_sizes(key, value_bytes(&request), env.settings) {
                    fail(env.out, origin, error);
                    return false;
                }
                partition_of(key)
            }
            CausalRequest::Scan(scan) | CausalRequest::ScanAfter(scan, _) => scan.start.partition,
            CausalRequest::Pin { partition, .. } => *partition,
            // No member forwards these.
            CausalRequest::Reshard(_) | CausalRequest::Change(_) => return false,
        };

        // A scan or a backup should not start a keyspace that nobody uses.
        let must_propose_shards = env.layout.causal.shards.is_empty()
            && !is_scan_or_pin(&request)
            && !self.needs_shards();

        let operation = Operation {
            origin,
            request,
            partition,
            deadline: env.now.mono + timeout,
            reply_limit,
            awaited: WaitsFor::Shards,
            barrier: None,
            has_waited: false,
            disk_waits: Waits::default(),
        };
        self.route(env, own_replica, operation);
        must_propose_shards
    }

    /// Tries again with the operations that wait on this node.
    pub(super) fn resume(&mut self, env: &mut Env<'_>, own_replica: &mut Replica) {
        for operation in self.operations.extract(&mut |operation| operation.waits_here()) {
            self.route(env, own_replica, operation);
        }
    }

    /// Tries again with the operations that have waited for a read of the disk.
    pub(super) fn on_prefetched(
        &mut self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
        read: PrefetchId,
    ) {
        let mut awaits_this_read = |operation: &mut Operation| {
            operation.waits_here() && operation.disk_waits.awaited() == Some(read)
        };
        for operation in self.operations.extract(&mut awaits_this_read) {
            self.route(env, own_replica, operation);
        }
    }

    /// Answers an operation, forwards it, or lets it wait.
    fn route(&mut self, env: &mut Env<'_>, own_replica: &mut Replica, mut operation: Operation) {
        let origin = operation.origin;
        let correlation = own_replica.new_correlation();

        operation.awaited = match self.serve_or_choose_route(env, own_replica, &mut operation) {
            Route::Wait(awaited) => awaited,
            Route::Forward(replica) => {
                operation.forward(env, replica, correlation);
                WaitsFor::Answer(replica)
            }
            Route::Served(Reply::Causal(CausalReply::Key(reply)), logged_at)
                if operation.is_write() =>
            {
                let Operation { partition, deadline, .. } = operation;
                let write = Written { origin, reply, partition, logged_at, deadline };
                return self.unconfirmed.add(env, own_replica.claims(), write);
            }
            Route::Served(reply, after) => {
                origin.limit_wait(env.out, after, operation.deadline, env.settings);
                return Answer::Causal(Ok(reply)).send_after(env.out, origin, None, after);
            }
            // The scan continues after the last partition, so it is over.
            Route::NothingStored => return operation.skip_to(env.out, PARTITIONS),
            Route::NoReplica => return operation.end_without_replica(env),
            Route::Refuse(error) => return fail(env.out, origin, error),
        };

        operation.has_waited = true;
        // Each routing files the operation under a new correlation, so a late answer to an earlier forward is ignored.
        self.operations.insert(correlation, operation);
        own_replica.timers.tick_soon(env.now.mono);
    }

    /// Serves an operation if this node can do so now. Otherwise, decides what else becomes of it.
    fn serve_or_choose_route(
        &self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
        operation: &mut Operation,
    ) -> Route {
        let partition = operation.partition;
        let sharding = &env.layout.causal;
        let has_shards = !sharding.shards.is_empty();
        let is_replica = sharding.replicas(partition).any(|node| node == own_replica.claims().me());

        // Without shards, a scan finds nothing. But the keyspace may have begun without this node knowing, so a
        // complete scan asks the other members first.
        if !has_shards && is_scan_or_pin(&operation.request) && !operation.context_names_writes() {
            match operation.poll_barrier(env, own_replica) {
                Ok(true) => return Route::NothingStored,
                Ok(false) => {} // Some members have yet to answer, so the scan waits below.
                Err(cause) => return Route::Refuse(cause.into()),
            }
        }

        // Try to serve the operation here. If that is not possible, look for a replica that is better placed.
        let other_replica = if own_replica.serves(partition) {
            // The answer to a write may stay open after the write is served.
            if operation.is_write() && !self.has_room_for(operation, env.settings) {
                return Route::Refuse(RequestError::Busy);
            }
            match operation.try_to_serve(env, own_replica) {
                Ok(Some((reply, after))) => return Route::Served(reply, after),
                Err(error) => return Route::Refuse(error),
                // The operation waits for the disk, so it stays here.
                Ok(None) if operation.awaits_disk() => None,
                // Writes are missing, which another replica may have.
                Ok(None) => replica_far_ahead(env, own_replica, partition),
            }
        } else {
            choose_replica(env, own_replica.claims(), partition, is_replica)
        };

        // From here on, the operation stays open on this node, even if it is forwarded.
        if !self.has_room_for(operation, env.settings) {
            return Route::Refuse(RequestError::Busy);
        }
        if !has_shards {
            return Route::Wait(WaitsFor::Shards);
        }

        // Only the client's node forwards. A request that a peer has forwarded waits here, or goes back to that peer.
        if let Origin::Client(_) = operation.origin
            && let Some(replica) = other_replica
        {
            if !rules::may_forward(env.peers, replica, operation.bytes()) {
                return Route::Refuse(RequestError::Busy);
            }
            return Route::Forward(replica);
        }

        if is_replica { Route::Wait(WaitsFor::Writes) } else { Route::NoReplica }
    }

    /// Whether a read or write is open. Unlike scans, those need the keyspace to have shards.
    pub(super) fn needs_shards(&self) -> bool {
        self.operations.iter().any(|(_, operation)| !is_scan_or_pin(&operation.request))
    }

    /// Handles another replica's answer to the barrier of a complete scan: the writes that it has `seen`.
    pub(super) fn on_latest(
        &mut self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
        from: NodeId,
        correlation: CorrelationId,
        seen: &Seen,
    ) {
        let span = own_replica.claims().span();
        let mut has_barrier =
            |operation: &mut Operation| operation.barrier.is_some() && operation.waits_here();
        for mut operation in self.operations.extract(&mut has_barrier) {
            if let Some(barrier) = &mut operation.barrier {
                barrier.on_latest(from, correlation, seen, span);
            }
            self.route(env, own_replica, operation);
        }
    }

    /// Whether a request that this node has forwarded waits for the answer of a member.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.operations.iter().any(|(_, operation)| operation.awaited == WaitsFor::Answer(node))
    }

    /// Whether there is room for another open operation. Some is reserved for changes of the shards.
    fn has_room_for(&self, operation: &Operation, settings: &Settings) -> bool {
        self.len() < OPERATIONS_MAX - CHANGES_MAX
            && self.operations.fits(operation.bytes(), settings)
            && self.unconfirmed.fits(operation.bytes(), settings)
    }

    /// Answers the writes that another replica has `stored`.
    pub(super) fn on_stored(&mut self, env: &mut Env<'_>, stored: &Seen) {
        self.unconfirmed.on_confirmation(env, stored);
    }

    /// Answers the writes that no other replica has confirmed in time.
    pub(super) fn answer_overdue_writes(&mut self, env: &mut Env<'_>) {
        self.unconfirmed.answer_overdue(env);
    }

    /// Handles the answer to a forwarded request. `None` means that the other node has not taken the request.
    pub(super) fn on_answer(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        correlation: CorrelationId,
        result: Option<Box<Result<Reply, RequestError>>>,
    ) {
        let Some(operation) = self.operations.get_mut(&correlation) else { return };
        // A late answer is ignored: the operation has ended, or no longer waits for this node.
        if operation.awaited != WaitsFor::Answer(from) {
            return;
        }

        if let Some(result) = result {
            Answer::Causal(*result).send(env.out, operation.origin);
            self.operations.remove(&correlation);
        } else {
            // The two nodes disagree about the shards. The operation waits here again, until it is next routed.
            operation.awaited = WaitsFor::Shards;
        }
    }

    /// Stops waiting for the answers of a replica, because the link to it was lost.
    pub(super) fn on_link_down(
        &mut self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
        peer: NodeId,
    ) {
        self.unconfirmed.answer_lonely(env, own_replica.claims());
        for operation in
            self.operations.extract(&mut |operation| operation.awaited == WaitsFor::Answer(peer))
        {
            self.route_again_or_give_up(env, own_replica, operation);
        }
    }

    /// Ends the waits that took too long, and those for replicas that have fallen silent.
    pub(super) fn expire(&mut self, env: &mut Env<'_>, own_replica: &mut Replica) {
        self.unconfirmed.answer_lonely(env, own_replica.claims());

        let is_silent = |node| !env.peers.may_answer(node);
        let mut is_over = |operation: &mut Operation| {
            operation.deadline <= env.now.mono
                || matches!(operation.awaited, WaitsFor::Answer(node) if is_silent(node))
        };
        for operation in self.operations.extract(&mut is_over) {
            self.route_again_or_give_up(env, own_replica, operation);
        }
    }

    /// Routes a read again while there is time. A write is given up: either its time is up, or it was forwarded and may
    /// have taken effect.
    fn route_again_or_give_up(
        &mut self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
        operation: Operation,
    ) {
        if operation.is_write() || operation.deadline <= env.now.mono {
            operation.give_up(env.out);
        } else {
            self.route(env, own_replica, operation);
        }
    }
}

impl Operation {
    /// Like [`Replica::serve`], but a complete scan must pass its barrier first, all replicas must keep up with a
    /// write, and what is read must fit the reply limit. Returns `None` if the operation must wait.
    fn try_to_serve(
        &mut self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
    ) -> Result<Option<(Reply, LogPosition)>, RequestError> {
        let has_passed_barrier = self.poll_barrier(env, own_replica)?;
        if !has_passed_barrier {
            return Ok(None);
        }
        if self.is_write() && self.must_refuse_as_busy(env, own_replica) {
            return Err(RequestError::Busy);
        }

        // If the key has left the memory while the request waited, fetch it again first.
        if self.has_waited
            && let CausalRequest::Key { key, .. } = &self.request
        {
            let fetch = env.store.poll_keys([version_key(key)], &mut self.disk_waits, &*env.disk);
            if fetch.is_pending() {
                return Ok(None);
            }
        }

        let served = own_replica.serve(env, &self.request, self.partition, &mut self.disk_waits)?;
        if !self.is_write()
            && let Some((reply, _)) = &served
        {
            self.reply_limit.check(reply.bytes())?;
        }
        Ok(served)
    }

    /// Starts or continues the barrier of a complete scan, and returns whether the scan may go on. Other requests
    /// always may.
    fn poll_barrier(
        &mut self,
        env: &mut Env<'_>,
        own_replica: &mut Replica,
    ) -> Result<bool, Unavailable> {
        if self.coverage() != Coverage::Complete {
            return Ok(true);
        }

        // After a change of the shards or the members, the scan needs a new barrier.
        self.barrier.take_if(|barrier| barrier.generation() != env.layout.causal.generation);
        let new_barrier =
            || Barrier::new(env, own_replica.claims().me(), own_replica.new_correlation());
        let barrier = self.barrier.get_or_insert_with(new_barrier);
        barrier.poll(env, own_replica.claims(), own_replica.copies())
    }

    fn forward(&self, env: &mut Env<'_>, replica: NodeId, correlation: CorrelationId) {
        // The replica notices a deadline only at its next tick, so it gets one tick less than is left.
        let left = self.deadline - (env.now.mono + BUSY_TICK);
        let timeout = rules::forwarded_timeout(left).min(FORWARDED_TIMEOUT_MAX);
        let request = Box::new(self.request.clone());
        let message =
            CausalMessage::Forward { correlation, request, timeout, reply_limit: self.reply_limit };
        send(env.out, replica, LogPosition::START, message);
    }

    fn as_unapplied_write(&self) -> UnappliedWrite {
        let &Self { origin, deadline, reply_limit, .. } = self;
        let request = Request::Causal { request: self.request.clone(), timeout: None };
        UnappliedWrite { origin, request, deadline, reply_limit }
    }

    /// Ends the operation with an error that says what it has waited for.
    fn give_up(self, out: &mut Outbox) {
        let error = match self.awaited {
            WaitsFor::Shards => Unavailable::NoShards.into(),
            WaitsFor::Writes if self.awaits_disk() => RequestError::Busy,
            WaitsFor::Writes => Unavailable::DependenciesMissing.into(),
            WaitsFor::Answer(_) if self.is_write() => Unknown::ReplicaTimeout.into(),
            WaitsFor::Answer(_) => Unavailable::ShardDown.into(),
        };
        fail(out, self.origin, error);
    }

    /// Ends an operation that this node can neither serve nor forward.
    fn end_without_replica(self, env: &mut Env<'_>) {
        // The member that has forwarded it chooses another replica.
        if let Origin::Peer(node, correlation) = self.origin {
            let answer = CausalMessage::Answer { correlation, result: None };
            return send(env.out, node, LogPosition::START, answer);
        }

        let sharding = &env.layout.causal;
        let first_replica =
            sharding.replicas(self.partition).find_map(|node| env.layout.members.get(&node));
        let cause = match (self.coverage(), first_replica) {
            // A scan that settles for what can be reached skips this shard, and continues with the next.
            (Coverage::Reachable, _) => {
                let shard = sharding.shard_at(self.partition);
                let next = (self.partition..PARTITIONS).find(|at| sharding.shard_at(*at) != shard);
                return self.skip_to(env.out, next.unwrap_or(PARTITIONS));
            }
            (Coverage::Complete, Some(member)) => {
                Unavailable::ReplicaMissing { member: member.name.as_str().into() }
            }
            _ => Unavailable::ShardDown,
        };
        fail(env.out, self.origin, cause.into());
    }

    /// Answers a scan or a pin with an empty result, which says that it continues at the partition `end`.
    fn skip_to(&self, out: &mut Outbox, end: u16) {
        let page = CausalPage { records: Vec::new(), next: Cursor::at(end) };
        let reply = match &self.request {
            CausalRequest::Pin { .. } => CausalReply::Pinned { cursor: None, end },
            CausalRequest::ScanAfter(_, context) => CausalReply::PageAfter(page, context.clone()),
            _ => CausalReply::Page(page),
        };
        Answer::Causal(Ok(Reply::Causal(reply))).send(out, self.origin);
    }

    fn coverage(&self) -> Coverage {
        match &self.request {
            CausalRequest::Scan(scan) | CausalRequest::ScanAfter(scan, _) => scan.coverage,
            CausalRequest::Pin { coverage, .. } => *coverage,
            _ => Coverage::Usual,
        }
    }

    /// Whether the request is a scan whose context names writes, which proves that the keyspace has shards.
    fn context_names_writes(&self) -> bool {
        let CausalRequest::ScanAfter(_, context) = &self.request else { return false };
        context.writes != Vector::default()
    }

    fn waits_here(&self) -> bool {
        !matches!(self.awaited, WaitsFor::Answer(_))
    }

    fn awaits_disk(&self) -> bool {
        self.disk_waits.awaited().is_some()
    }

    /// Whether a disk or a link of a replica is so far behind with earlier writes that this one must be refused. This
    /// also tells the pacing of large writes whether a link is full.
    fn must_refuse_as_busy(&self, env: &Env<'_>, own_replica: &mut Replica) -> bool {
        let size = Size::of(value_bytes(&self.request));

        // A much slower replica may be left out when a write is sent to the others. It then holds up no write.
        let skipped = own_replica.claims().skipped_replica(env);
        let receivers = || {
            env.layout.causal.replicas(self.partition).filter(move |node| Some(*node) != skipped)
        };

        // If the slow replica cannot be skipped, small writes may still get a little ahead of it.
        let must_keep_up = |node| {
            receivers().any(|receiver| receiver == node)
                && (size == Size::Large || !own_replica.may_get_ahead_of(env, node))
        };

        // `must_wait` is given `Size::Small` even for a large write. Whether the links have room for a large one is
        // left to the pacing below.
        if own_replica.is_disk_behind()
            || rules::must_wait(env.store, env.peers, Size::Small, must_keep_up)
        {
            return true;
        }

        if size == Size::Small {
            return false;
        }
        let is_link_full = !receivers().all(|node| env.peers.link_has_room(node, size));
        own_replica.pacing.delays_write(
            env.now.mono,
            is_link_full,
            env.store.durable(),
            env.store.end(),
        )
    }

    fn is_write(&self) -> bool {
        matches!(&self.request, CausalRequest::Key { access, .. } if *access != Access::Get)
    }
}

/// A replica from which this one is copying many pages. A request that lacks writes is forwarded there, because that
/// replica may already have them, and the copy would keep the client waiting for long.
fn replica_far_ahead(env: &Env<'_>, own_replica: &Replica, partition: u16) -> Option<NodeId> {
    let peers = own_replica.claims().peers(env, partition);
    peers.into_iter().find(|peer| own_replica.copies().is_far_behind(*peer))
}

/// Chooses the replica to forward a request to. The partition picks among equally good ones, so that different nodes
/// send requests for one key to the same replica.
fn choose_replica(
    env: &Env<'_>,
    claims: &Claims,
    partition: u16,
    is_replica: bool,
) -> Option<NodeId> {
    let mut peers = claims.peers(env, partition);

    // A replica has an entry in `progress` once it has copied its partitions. If none has, a request can still wait at
    // one of them. But if this node is a replica itself, the request may as well wait here.
    let serves = |node: &NodeId| env.layout.causal.progress.contains_key(node);
    if is_replica || peers.iter().any(serves) {
        peers.retain(serves);
    }
    env.peers.keep_preferred(&mut peers);

    if peers.is_empty() {
        return None;
    }
    Some(peers[usize::from(partition) % peers.len()])
}

fn fail(out: &mut Outbox, origin: Origin, error: RequestError) {
    Answer::Causal(Err(error)).send(out, origin);
}

/// Whether a request reads a range: a scan, or the pin with which a backup begins.
fn is_scan_or_pin(request: &CausalRequest) -> bool {
    request.scan().is_some() || matches!(request, CausalRequest::Pin { .. })
}

fn value_bytes(request: &CausalRequest) -> u64 {
    match request {
        CausalRequest::Key { access: Access::Put(value), .. } => value.len() as u64,
        _ => 0,
    }
}
