//! Finds keys that are not at home yet, and moves them there.
//!
//! After a server has been added, some keys are still on their old home, which now comes second in the order
//! of each of these keys. A key is written at its new home before it is deleted elsewhere, so it is never
//! lost. If somebody writes it at the same time, their value stays. A proxy may therefore die at any step.

use std::collections::BTreeMap;

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use tracing::debug;

use super::placement::Placement;
use super::remote::RemotePairs;
use super::server::Server;
use crate::api::compat::pairs::{Element, Found};
use crate::api::http::error::Failure;
use crate::api::http::names::TTL;
use crate::api::http::query;

/// How many servers after a key's home are searched for it. If more servers are added at once, some keys are
/// not found.
const NEXT_SERVERS: usize = 4;

/// How many keys move at the same time.
const MOVES_AT_ONCE: usize = 64;

impl RemotePairs {
    /// Looks for the keys that `found` does not contain on the next servers, and moves those that are there.
    pub(super) async fn find_and_move(
        &self,
        keys: &[Element],
        found: &mut Found,
        placement: &Placement,
    ) {
        let absent = |found: &Found| -> Vec<&Element> {
            keys.iter().filter(|key| !found.contains_key(*key)).collect()
        };
        let missing = absent(found);
        let next = 1..placement.positions().min(NEXT_SERVERS + 1);
        let searches = next.clone().map(|position| self.send(missing.clone(), placement, position));
        let (mut moves, mut unsure) = (Vec::new(), BTreeMap::new());
        for (position, others) in next.zip(join_all(searches).await) {
            for (key, value) in others {
                if found.contains_key(&key) {
                    continue;
                }
                match (value, unsure.get(&key)) {
                    // If no other server has the key, the answer of the home counts.
                    (Err(failure), _) => {
                        unsure.entry(key).or_insert(failure);
                    }
                    // A server before this one may have a newer value.
                    (Ok(_), Some(failure)) => {
                        found.insert(key, Err(Failure::clone(failure)));
                    }
                    (Ok(value), None) => {
                        moves.push((key.clone(), position));
                        found.insert(key, Ok(value));
                    }
                }
            }
        }
        // A read by another client may have moved a key home after this one had looked there.
        let arrived = self.send(absent(found), placement, 0).await;
        found.extend(arrived);
        stream::iter(moves)
            .for_each_concurrent(MOVES_AT_ONCE, |(key, position)| {
                self.move_home(key.to_key(), placement, position)
            })
            .await;
    }

    async fn move_home(&self, key: Bytes, placement: &Placement, position: usize) {
        let server = |position| placement.servers_of(&key, position).pop();
        let (Some(home), Some(other)) = (server(0), server(position)) else { return };
        if let Err(failure) = self.move_key(&key, &other, &home).await {
            // If the home still lacks the key, the next read tries again.
            debug!("cannot move a key from {}: {}", other.address, failure.message());
        }
    }

    async fn move_key(&self, key: &[u8], from: &Server, home: &Server) -> Result<(), Failure> {
        let path = format!("/v1/eventual/keys/{}", query::encoded(key));
        // The home is read first, so that its context covers nothing that is newer than the value that moves.
        let at_home = self.call(home, Method::GET, &path, Bytes::new()).await?;
        let old = self.call(from, Method::GET, &path, Bytes::new()).await?;
        // Siblings do not move, and a value at home is newer.
        if old.status != StatusCode::OK || at_home.status != StatusCode::NOT_FOUND {
            return Ok(());
        }
        let ttl = old.headers.get(TTL).and_then(|ttl| ttl.to_str().ok()?.parse::<u64>().ok());
        let ttl = ttl.map(|ttl| format!("&ttl_ms={}", ttl.max(1))).unwrap_or_default();
        // If somebody has written the key at home since then, this write would add a sibling, and is refused.
        let unless_written = format!("{path}?siblings_max=1{ttl}");
        self.replace(&at_home, home, Method::PUT, &unless_written, old.body.clone()).await?;
        self.replace(&old, from, Method::DELETE, &path, Bytes::new()).await
    }
}
