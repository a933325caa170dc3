//! Finds keys that are not at home yet, and moves them there.
//!
//! After a server has been added, some keys are still on their old home, which now comes second in the order
//! of each of these keys. A key is written at its new home before it is deleted elsewhere, so it is never
//! lost. If somebody writes it at the same time, their value stays.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::{HeaderValue, Method, StatusCode};
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kv_core::model::version::Context;
use tracing::debug;

use super::placement::Placement;
use super::remote::RemotePairs;
use super::server::{Answer, Server};
use crate::api::pairs::{Element, Found};
use crate::api::{CONTEXT, Failure, SIBLINGS, TTL, query};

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
        // A task of its own goes on if the client disconnects. Half a move could leave the moved value beside a
        // newer one, and hide it.
        let pairs = self.clone();
        let moving = tokio::spawn(async move {
            if let Err(failure) = pairs.move_key(&key, &other, &home).await {
                // The next client that reads the key tries again.
                debug!("could not move a key from {}: {}", other.address, failure.message());
            }
        });
        // The task fails only if the proxy stops.
        let _ = moving.await;
    }

    async fn move_key(
        &self,
        key: &[u8],
        from: &Arc<Server>,
        home: &Arc<Server>,
    ) -> Result<(), Failure> {
        let path = format!("/v1/eventual/keys/{}", query::encoded(key));
        let old = self.call(from, Method::GET, &path, Bytes::new()).await?;
        // Several concurrent values, or none any more. A later write replaces them at home.
        if old.status != StatusCode::OK {
            return Ok(());
        }
        let nothing_seen = HeaderValue::from_str(&Context::default().to_text()).ok();
        let value = old.body.clone();
        let ttl = old.headers.get(TTL).and_then(|ttl| ttl.to_str().ok()?.parse::<u64>().ok());
        let target = match ttl {
            Some(ttl) => format!("{path}?ttl_ms={}", ttl.max(1)),
            None => path.clone(),
        };
        let new = self.call_with(home, Method::PUT, &target, nothing_seen, value).await?;
        if new.status != StatusCode::OK {
            return Err(new.failure(home));
        }
        // Deletes count as siblings, too, so only a read shows whether there is another value.
        if new.headers.contains_key(SIBLINGS)
            && self.call(home, Method::GET, &path, Bytes::new()).await?.status
                == StatusCode::MULTIPLE_CHOICES
        {
            // Somebody has written the key meanwhile. Only the value that was moved is deleted again.
            self.delete(home, &path, &new).await?;
        }
        self.delete(from, &path, &old).await
    }

    /// Deletes what a client has seen if it got this answer.
    async fn delete(&self, server: &Arc<Server>, path: &str, seen: &Answer) -> Result<(), Failure> {
        let context = seen.headers.get(CONTEXT).cloned();
        let answer = self.call_with(server, Method::DELETE, path, context, Bytes::new()).await?;
        if answer.status.is_success() { Ok(()) } else { Err(answer.failure(server)) }
    }
}
