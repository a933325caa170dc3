//! The proxy's side of the pairs API, which stores and reads lists of key-value pairs.
//!
//! The handlers of that API work on a [`PairStore`]. On a node, that is its own keyspace. On a proxy, it is
//! [`RemotePairs`], which is created for each request of a client and passes the work on to the servers.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::convert::Infallible;
use std::sync::Arc;

use axum::extract::{ConnectInfo, FromRequestParts};
use axum::http::request::Parts;
use axum::http::{HeaderMap, Method};
use bytes::Bytes;

use super::placement::{Placement, Separate};
use super::server::{Answer, Server, TOKEN_HEADERS};
use super::{Proxy, proxy_header};
use crate::api::compat::pairs::{Element, Found, Page, Pair, PairStore, Position, Wanted};
use crate::api::http::Failure;
use crate::api::http::names::SERVER_LIST;
use crate::server::connections::Peer;
use crate::server::limits::Reservation;
use crate::server::secure::Reach;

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
        for name in &TOKEN_HEADERS {
            if let Some(token) = parts.headers.get(name) {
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
    /// Sends a request to a server of a placement, unless the server has stopped answering.
    pub(super) async fn call(
        &self,
        placement: &Placement,
        server: &Server,
        method: Method,
        path: &str,
        body: Bytes,
    ) -> Result<Answer, Failure> {
        server.refuse_if_silent()?;
        let mut headers = Cow::Borrowed(&self.headers);
        if let Placement::Separate(separate) = placement {
            headers.to_mut().insert(SERVER_LIST, separate.tag.clone());
        }
        server.call(method, path, &headers, body, &self.reservation).await
    }
}

impl PairStore for RemotePairs {
    fn reservation(&self) -> &Reservation {
        &self.reservation
    }

    /// Writes the pairs, and returns the keys that have failed.
    async fn put(&self, pairs: Vec<Pair>) -> BTreeMap<Element, Failure> {
        let placement = self.proxy.placement().await;
        let outcomes = self.send(pairs.iter().collect(), &placement).await;
        outcomes.into_iter().filter_map(|(key, outcome)| Some((key, outcome.err()?))).collect()
    }

    async fn get(&self, keys: Vec<Element>) -> Found {
        let placement = self.proxy.placement().await;
        let mut found = self.send(keys.iter().collect(), &placement).await;

        if let Placement::Separate(Separate { missing: Some(failure), .. }) = &*placement {
            for key in keys {
                found.entry(key).or_insert_with(|| Err(failure.clone()));
            }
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
