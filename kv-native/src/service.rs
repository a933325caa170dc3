//! What a node does for its clients, as typed calls and streams. The handlers of all APIs, HTTP and gRPC, only
//! translate requests into these calls.
//!
//! | part | calls |
//! | --- | --- |
//! | [`strong`] | reads, transactions, leases, sessions, scans and watches across all shards |
//! | [`eventual`] | reads, writes, batches, scans, watches across all members |
//! | [`causal`] | reads and writes with signed contexts, scans, changes of the shards |
//! | [`cluster`] | settings, members, readiness |
//! | [`backup`] | the pages of a backup |
//! | [`users`] | users, roles and tokens |
//! | [`monitor`] | the health of the whole cluster, and its last hour |
//! | [`status`], [`metrics`] | the state of the node, for people and for monitoring |
//!
//! A call runs in the task of its caller, with the caller's rights. Dropping its future cancels it, but a write
//! may still take effect. Every call is subject to the [limits](crate::server::limits), and fails as busy if the node
//! has too much to do. What it returns counts towards the caller's [reservation](Service::reservation): the share of
//! the node's memory that is set aside for the request.
//!
//! HTTP, gRPC and the JSON of requests belong to the handlers, in [`crate::api`].

pub(crate) mod backup;
pub(crate) mod causal;
pub(crate) mod cluster;
mod cluster_mark;
pub(crate) mod decimal;
mod error;
pub(crate) mod eventual;
mod exposure;
pub(crate) mod import;
pub(crate) mod metrics;
pub(crate) mod monitor;
mod readiness;
pub(crate) mod status;
pub(crate) mod strong;
pub(crate) mod users;
pub(crate) mod watch;

use std::sync::Arc;
use std::sync::atomic::AtomicBool;
use std::time::Instant;

use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::SessionSeq;
use kv_core::model::ring::sharding::ShardingChange;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::NodeView;
use tokio::sync::watch::{Receiver, Sender};

use crate::server::auth::ExpiringTokens;
use crate::server::driver::{Caller, Handle, PublishedState};
use crate::server::limits::Reservation;
use crate::server::secure::Security;
use crate::server::transport::Transport;
pub(crate) use error::Error;

/// The `timeout` of a call whose client has chosen none, so that the node's own time limit applies.
pub(crate) const DEFAULT_TIMEOUT: Option<Micros> = None;

/// The `session` of a write that its client has not numbered. Repeating such a write carries it out again.
pub(crate) const NO_SESSION: Option<SessionSeq> = None;

/// A node, on behalf of one caller. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Service {
    /// The way to the task that owns the core, with the caller's rights and reservation.
    handle: Handle,
    shared: Arc<Shared>,
}

/// What is the same for all callers.
pub(crate) struct Shared {
    /// Dials the nodes that are to become members.
    pub(crate) transport: Transport,
    /// Holds the keys that sign causal contexts.
    pub(crate) security: Arc<Security>,
    /// The addresses that the node listens on and advertises, as `HOST:PORT`.
    pub(crate) own_addresses: Vec<String>,
    /// Whether other machines can connect to any address that it listens on.
    pub(crate) listens_to_others: bool,
    /// When a proxy that serves other machines last asked for the ring. Such a proxy lets those machines in even if the
    /// node listens only locally, so `exposure` warns of it.
    pub(crate) open_proxy_seen: Sender<Option<Instant>>,
    /// The first division of the `causal` keyspace into shards, if the options of this node ask for one.
    pub(crate) first_shards: Option<ShardingChange>,
    /// Becomes true when the node stops, which ends all watches.
    pub(crate) stopping: Receiver<bool>,
    /// How many keys remain in the paged reads of `strong` that are under way.
    pub(crate) counts: strong::CountCache,
    pub(crate) monitor: monitor::MonitorState,
    /// For each user, the token that expires first.
    pub(crate) expiring_tokens: ExpiringTokens,
    /// The name of another node that restores a backup, if this node was started to join that node afterwards.
    pub(crate) restorer: Option<String>,
    /// Set by `--admin-password-file`, until the node has made sure that its cluster requires tokens. The node does not
    /// report itself as ready before that.
    pub(crate) must_secure: AtomicBool,
}

/// How far a change of the cluster has come when its call returns.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Progress {
    /// The change is complete.
    Done,
    /// Data is still being copied, which completes by itself. Repeat the call to wait for the end.
    Copying,
}

impl Service {
    /// The service for clients without a token.
    pub(crate) fn new(handle: Handle, shared: Shared) -> Self {
        Self { handle, shared: Arc::new(shared) }.on_behalf_of(Caller::Anonymous)
    }

    /// The same service with the rights of another caller.
    pub(crate) fn on_behalf_of(self, caller: Caller) -> Self {
        Self { handle: self.handle.on_behalf_of(caller), ..self }
    }

    /// The same service, whose results count towards another reservation.
    pub(crate) fn reserving(self, reservation: Reservation) -> Self {
        Self { handle: self.handle.reserving(reservation), ..self }
    }

    /// The memory that the results of calls take.
    pub(crate) fn reservation(&self) -> &Reservation {
        self.handle.reservation()
    }

    /// The same service with a new reservation, for results that a long call needs only for a while. Their memory is
    /// released when the returned service is dropped.
    pub(crate) fn with_own_reservation(&self) -> Self {
        self.clone().reserving(self.reservation().separate())
    }

    /// Like [`Self::with_own_reservation`], if the caller has already accounted for the first `included_bytes`.
    pub(crate) fn with_own_reservation_including(&self, included_bytes: u64) -> Self {
        self.clone().reserving(self.reservation().separate_including(included_bytes))
    }

    /// The same service with all rights.
    pub(crate) fn as_node(&self) -> Self {
        self.clone().on_behalf_of(Caller::Node)
    }

    pub(crate) fn strong(&self) -> strong::Strong<'_> {
        strong::Strong { service: self }
    }

    pub(crate) fn eventual(&self) -> eventual::Eventual<'_> {
        eventual::Eventual { service: self }
    }

    pub(crate) fn causal(&self) -> causal::Causal<'_> {
        causal::Causal { service: self }
    }

    pub(crate) fn cluster(&self) -> cluster::Cluster<'_> {
        cluster::Cluster { service: self }
    }

    pub(crate) fn monitor(&self) -> monitor::Monitor<'_> {
        monitor::Monitor { service: self }
    }

    /// The calls for users, roles and tokens.
    pub(crate) fn users(&self) -> users::Users<'_> {
        users::Users { service: self }
    }

    /// The calls that tell whether this node should get clients.
    pub(crate) fn readiness(&self) -> readiness::Readiness<'_> {
        readiness::Readiness { service: self }
    }

    /// Asks the node for its current state, if the caller may see it.
    pub(crate) async fn view(&self) -> Result<NodeView, RequestError> {
        let mut view = self.handle.view().await?;
        // The core knows that links are missing, but only the transport knows why a peer refuses them.
        if let Some((_, reason)) = self.shared.transport.refusals().pop_first() {
            view.explain_missing_links(&reason);
        }
        Ok(view)
    }

    /// What the node last published about itself. Unlike [`Self::view`], this neither waits nor checks rights.
    pub(crate) fn status(&self) -> Arc<PublishedState> {
        self.handle.status()
    }

    /// A receiver that is notified whenever [`Self::status`] changes.
    pub(crate) fn status_watch(&self) -> Receiver<Arc<PublishedState>> {
        self.handle.status_watch()
    }

    /// Refuses callers who may not see the state of the cluster.
    pub(crate) fn check_view(&self) -> Result<(), RequestError> {
        self.handle.permissions().check_view()
    }

    /// Refuses callers who may not change the cluster.
    pub(crate) fn check_administrator(&self) -> Result<(), RequestError> {
        self.handle.permissions().check_administrator()
    }

    /// The addresses that the node listens on and advertises, as `HOST:PORT`.
    pub(crate) fn own_addresses(&self) -> &[String] {
        &self.shared.own_addresses
    }

    /// How many bytes the values of one write may have together at the moment.
    pub(crate) fn value_bytes_max(&self) -> u64 {
        self.status().settings.get(Setting::ValueBytesMax)
    }

    fn check_value_bytes(&self, bytes: usize) -> Result<(), Error> {
        let limit = self.value_bytes_max();
        if bytes as u64 > limit { Err(Error::ValueTooLarge { limit }) } else { Ok(()) }
    }

    /// Completes when the node begins to stop.
    pub(crate) async fn stopping(&self) {
        // An error means that the sender is gone, because the node has ended.
        let _ = self.shared.stopping.clone().wait_for(|stopping| *stopping).await;
    }
}

impl Progress {
    fn of(reply: Reply) -> Result<Self, Error> {
        match reply {
            Reply::Done => Ok(Self::Done),
            Reply::InProgress => Ok(Self::Copying),
            other => Err(Error::unexpected(&other)),
        }
    }
}
