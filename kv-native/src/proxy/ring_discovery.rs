//! The proxy's background task, which finds out where keys are.
//!
//! In each round, it asks all servers for their *ring*, which says whether the server is in a cluster, and which
//! members own which keys. From the answers it derives a new [`Placement`], and publishes that for the requests of
//! clients. If a server refuses the proxy itself, the task logs what the operator must do.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use futures_util::future::join_all;
use kv_core::model::error::Code;
use tokio::time::{sleep, timeout};
use tracing::{info, warn};

use super::Proxy;
use super::placement::{Placement, RingAnswer};
use super::server::Server;
use super::standalone::{Refusal, Standalone};
use crate::api::http::Failure;
use crate::server::limits::Reservation;

/// How long a server may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(1);
/// The pause before the servers are asked again.
const PAUSE: Duration = Duration::from_secs(2);
/// The pause as long as no server has said where keys are.
const PAUSE_WHILE_UNKNOWN: Duration = Duration::from_millis(100);

impl Proxy {
    /// Asks all servers again and again. Their answers also show which of them are up. Returns only if the proxy must
    /// end, with the reason.
    pub(super) async fn follow_servers(self: Arc<Self>) -> String {
        let mut logged_refusals = BTreeSet::new();
        let mut standalone = Standalone::new(&self);
        loop {
            let current = Arc::clone(&self.placement.borrow());
            let is_cluster = matches!(*current, Placement::Cluster(_));
            let asked = current.all_servers(&self.servers).into_iter();
            let answers = join_all(asked.map(|server| self.ring_of(server))).await;

            let failures = || answers.iter().filter_map(|answer| answer.as_ref().err());
            logged_refusals = log_new_refusals(&logged_refusals, failures());
            let still_unknown = failures().next().map(unknown_placement);
            let mut rings: Vec<RingAnswer> = answers.into_iter().flatten().collect();

            // A node that is alone in its cluster is a standalone server. A node without a cluster proves nothing,
            // because it is about to found or join one.
            let has_standalone = rings.iter().any(|answer| answer.ring.cluster.is_some());
            if let Some(cluster) = current.updated(&self.servers, &rings, &self.channels) {
                if !current.is_known() && self.drained.len() + self.abandoned.len() > 0 {
                    return "--drain and --abandon are for standalone servers, but these form a cluster. Use kv members remove".into();
                }
                self.publish(cluster);
            } else if has_standalone && !is_cluster {
                let drained = self.drained.iter().map(|server| self.ring_of(Arc::clone(server)));
                rings.extend(join_all(drained).await.into_iter().flatten());
                if let Err(Refusal(reason)) = standalone.follow(&rings).await {
                    return reason;
                }
            } else if !current.is_known()
                && let Some(unknown) = still_unknown
            {
                // Until a server has said where keys are, clients get an error that quotes a failure of this round.
                self.publish(unknown);
            }

            let is_known = self.placement.borrow().is_known();
            sleep(if is_known { PAUSE } else { PAUSE_WHILE_UNKNOWN }).await;
        }
    }

    /// Lets the requests of clients use a placement.
    pub(super) fn publish(&self, next: Placement) {
        let next = Arc::new(next);
        let before = self.placement.send_replace(Arc::clone(&next));
        log_change(&before, &next);
    }

    /// Asks one server for its ring.
    pub(super) async fn ring_of(&self, server: Arc<Server>) -> Result<RingAnswer, Failure> {
        let reservation = Reservation::own(&self.connections.limits);
        let call = server.call(Method::GET, "/v1/ring", &self.headers, Bytes::new(), &reservation);
        // The first `?` is for the timeout, and the second for a failure of the call.
        let answer = timeout(ANSWER_WAIT, call).await.map_err(|_| server.note_late_answer())??;

        match serde_json::from_slice(&answer.body) {
            Ok(ring) if answer.status == StatusCode::OK => Ok(RingAnswer { server, ring }),
            _ => Err(reworded_for_operator(answer.failure(&server), &server)),
        }
    }
}

/// Rewords a refusal of the proxy's own request. The server's advice is for clients, who can do nothing about it.
fn reworded_for_operator(failure: Failure, server: &Server) -> Failure {
    let advice = match failure.code() {
        Code::Unauthenticated | Code::TokenEnded | Code::PermissionDenied => {
            "start the proxy with --token-file and a valid token of a user with the role view"
        }
        Code::InsecureConnection => {
            "start the proxy with https:// before its servers, or let that node accept plain HTTP from it, with --plain-http-from"
        }
        _ => return failure,
    };

    let message = format!(
        "{} refuses the proxy itself; nothing was changed. The operator must {advice}",
        server.address
    );
    Failure::new(failure.code(), message)
}

/// Logs the refusals that are new since the last round, and returns all of this round. A *refusal* is a failure with a
/// status of 4xx.
fn log_new_refusals<'a>(
    before: &BTreeSet<String>,
    failures: impl Iterator<Item = &'a Failure>,
) -> BTreeSet<String> {
    let refusals = failures.filter(|failure| failure.status().is_client_error());
    let refusals: BTreeSet<String> = refusals.map(|failure| failure.message().into()).collect();
    for message in refusals.difference(before) {
        warn!("{message}");
    }
    refusals
}

/// The placement as long as no server has said where keys are, with the failure of one of them.
fn unknown_placement(failure: &Failure) -> Placement {
    let message = format!("the proxy does not yet know where keys are: {}", failure.message());
    Placement::Unknown(Failure::new(Code::NodeUnreachable, message))
}

fn log_change(before: &Placement, after: &Placement) {
    match (before, after) {
        (_, Placement::Unknown(_))
        | (Placement::Cluster(_), Placement::Cluster(_))
        | (Placement::Separate(_), Placement::Separate(_)) => {}
        (_, Placement::Cluster(_)) => info!("the servers are members of a cluster"),
        (_, Placement::Separate(_)) => {
            info!("the servers are standalone, so each stores its own share of the keys");
        }
    }
}
