//! The proxy's side of the pairs API, which stores and reads lists of key-value pairs.
//!
//! The handlers of that API work on a [`PairStore`]. On a node, that is its own keyspace. On a proxy, it is
//! [`RemotePairs`], which is created for each request of a client and passes the work on to the servers.
//!
//! Among servers that form no cluster, each key belongs on one server, its *home*. Adding a server changes some homes,
//! so reads and writes also look at *former homes*, which may still have a copy.

use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::header::AUTHORIZATION;
use axum::http::request::Parts;
use axum::http::{HeaderMap, HeaderName, Method};
use bytes::Bytes;

use super::key_migration::{Moves, OldCopies};
use super::server::{Answer, Server};
use super::{Proxy, proxy_header};
use crate::api::compat::pairs::{Element, Found, Page, Pair, PairStore, Position, Wanted};
use crate::api::http::Failure;
use crate::api::http::names::CONTEXT;
use crate::server::connections::Peer;
use crate::server::limits::Reservation;
use crate::server::secure::Reach;

/// The rank of a key's home. Among servers that form no cluster, the home comes first, and possible former homes
/// follow. A cluster has only this rank, which stands for all owners.
pub(super) const HOME: usize = 0;

/// The pairs on all servers, for one request of a client.
#[derive(Clone)]
pub(super) struct RemotePairs {
    pub(super) proxy: Arc<Proxy>,
    /// The headers of the requests to servers: the proxy's own header, and the client's token, which the servers check.
    headers: HeaderMap,
    /// The memory of the client's request. The answers of servers count towards it.
    reservation: Reservation,
    /// Whether reads ask the servers for values, or only for the presence of keys.
    pub(super) wanted: Wanted,
}

impl FromRequestParts<Arc<Proxy>> for RemotePairs {
    type Rejection = Infallible;

    async fn from_request_parts(parts: &mut Parts, proxy: &Arc<Proxy>) -> Result<Self, Infallible> {
        // Tell the servers whether the client is on another machine. If its address is unknown, assume that it is.
        let peer = parts.extensions.get::<ConnectInfo<Peer>>();
        let is_remote = peer.is_none_or(|peer| peer.reach > Reach::Loopback);
        let mut headers = proxy_header(is_remote);
        // A node accepts a token in either of these headers.
        for name in [AUTHORIZATION, HeaderName::from_static("token")] {
            if let Some(token) = parts.headers.get(&name) {
                headers.insert(name, token.clone());
            }
        }

        let reservation = match parts.extensions.get::<Reservation>() {
            Some(reservation) => reservation.clone(),
            None => Reservation::own(&proxy.connections.limits),
        };
        Ok(Self { proxy: Arc::clone(proxy), headers, reservation, wanted: Wanted::Values })
    }
}

impl RemotePairs {
    /// Sends a request to a server, unless the server has stopped answering.
    pub(super) async fn call(
        &self,
        server: &Server,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Answer, Failure> {
        server.refuse_if_silent()?;
        server.call(method, path, &self.headers, body, &self.reservation).await
    }

    /// Sends a write that replaces only what `read`, an earlier answer of the same server, has seen. The write carries
    /// the context of that answer, so a value that was written since then survives.
    pub(super) async fn replace(
        &self,
        read: &Answer,
        server: &Server,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<(), Failure> {
        let context = read.headers.get(CONTEXT).ok_or_else(|| read.failure(server))?;
        let mut headers = self.headers.clone();
        headers.insert(CONTEXT, context.clone());

        let answer = server.call(method, path, &headers, body, &self.reservation).await?;
        if answer.status.is_success() { Ok(()) } else { Err(answer.failure(server)) }
    }
}

impl PairStore for RemotePairs {
    fn reservation(&self) -> &Reservation {
        &self.reservation
    }

    /// Writes the pairs, and returns the keys that have failed.
    async fn put(&self, pairs: Vec<Pair>) -> BTreeMap<Element, Failure> {
        let placement = self.proxy.placement().await;
        let moves = Moves { remote: self, placement: &placement };

        let OldCopies { mut copies, mut failed } = if placement.may_have_former_homes() {
            let keys = pairs.iter().map(|pair| &pair.key).collect();
            Box::pin(moves.find_copies(keys)).await
        } else {
            OldCopies::default()
        };

        let writable = pairs.iter().filter(|pair| !failed.contains_key(&pair.key)).collect();
        for (key, outcome) in self.send(writable, &placement, HOME).await {
            if let Err(failure) = outcome {
                failed.insert(key, failure);
            }
        }

        // An old copy is removed only once its key has been written at home.
        copies.retain(|copy| !failed.contains_key(&copy.key));
        if !copies.is_empty() {
            Box::pin(moves.remove_copies(copies)).await;
        }
        failed
    }

    async fn get(&self, keys: Vec<Element>) -> Found {
        let placement = self.proxy.placement().await;
        let mut found = self.send(keys.iter().collect(), &placement, HOME).await;

        if found.len() < keys.len() && placement.may_have_former_homes() {
            let moves = Moves { remote: self, placement: &placement };
            // Boxed, so that the future of every other request stays small.
            Box::pin(moves.find_and_move(&keys, &mut found)).await;
        }
        found
    }

    async fn parts(&self) -> Vec<Result<Position, Failure>> {
        self.list_parts().await
    }

    async fn page(&self, from: Position) -> Result<Page, Failure> {
        self.list_page(from).await
    }
}
