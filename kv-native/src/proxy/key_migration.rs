//! Lets the proxy find keys that are still on another server than their home, and move them home.
//!
//! This concerns only servers that form no cluster. Each key ranks those servers in its own order ([`Placement`]).
//! The server of *rank* 0 is the key's *home*. After a server has been added, some keys have a new home, and their
//! values are still on the former one, which now has rank 1.
//!
//! A read that finds nothing at home therefore searches the next ranks, and moves what it finds. A write removes
//! the copies on former homes, which would otherwise return once the new value is deleted or expires.
//!
//! A key is written at its new home before it is deleted elsewhere, so the proxy may die at any step. Each write and
//! delete carries the *context* of an earlier read, and so replaces only the value which that read has seen. If a
//! client writes the key at the same time, the client's value stays.

use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::{Method, StatusCode};
use bytes::Bytes;
use futures_util::future::join_all;
use futures_util::{StreamExt, stream};
use kv_core::model::error::Code;
use tracing::debug;

use super::placement::Placement;
use super::remote::{HOME, RemotePairs};
use super::server::{Answer, Server};
use crate::api::compat::pairs::{Element, Found};
use crate::api::http::names::TTL;
use crate::api::http::{Failure, query};

/// How many servers after a key's home are searched for it. If more servers are added at once, some keys are
/// not found.
const SEARCHED_RANKS: usize = 4;

/// How many keys move at the same time.
const MOVES_AT_ONCE: usize = 64;

/// A value on a former home of its key.
pub(super) struct OldCopy {
    pub(super) key: Element,
    server: Arc<Server>,
    /// The answer with the value. A delete with its context removes only that value.
    read: Answer,
}

/// What [`Moves::find_copies`] has found out about keys that are about to be written.
#[derive(Default)]
pub(super) struct OldCopies {
    pub(super) copies: Vec<OldCopy>,
    /// The keys that must not be written now, because a server that may have a copy is busy.
    pub(super) failed: BTreeMap<Element, Failure>,
}

/// Searches for keys away from home and moves them, for one request and one placement.
pub(super) struct Moves<'a> {
    pub(super) remote: &'a RemotePairs,
    pub(super) placement: &'a Placement,
}

impl Moves<'_> {
    /// Completes a read. `found` has the keys that their homes have answered for. The other keys are searched on the
    /// next servers, added to `found`, and moved home. The read waits for these moves.
    pub(super) async fn find_and_move(&self, keys: &[Element], found: &mut Found) {
        let absent = |found: &Found| -> Vec<&Element> {
            keys.iter().filter(|key| !found.contains_key(*key)).collect()
        };
        let missing = absent(found);
        let mut moves = Vec::new();
        let mut failed_searches = BTreeMap::new();

        for (rank, found_at_rank) in self.search(missing).await {
            for (key, value) in found_at_rank {
                if found.contains_key(&key) {
                    continue;
                }
                match (value, failed_searches.get(&key)) {
                    (Err(failure), _) => {
                        failed_searches.entry(key).or_insert(failure);
                    }
                    // A server of an earlier rank has failed, and may have a newer value. Report that failure.
                    (Ok(_), Some(failure)) => {
                        found.insert(key, Err(Failure::clone(failure)));
                    }
                    (Ok(value), None) => {
                        moves.push((key.clone(), rank));
                        found.insert(key, Ok(value));
                    }
                }
            }
        }

        // Another client's read may have moved a key between this read's look at the home and its search. Both would
        // then have missed the key, so ask the home again.
        let arrived = self.remote.send(absent(found), self.placement, HOME).await;
        found.extend(arrived);

        // A server that cannot be asked may have a key that no other one has.
        for (key, failure) in failed_searches {
            found.entry(key).or_insert(Err(failure));
        }

        stream::iter(moves)
            .for_each_concurrent(MOVES_AT_ONCE, |(key, rank)| self.move_home(key.to_key(), rank))
            .await;
    }

    /// Asks the servers after each key's home for that key. Returns what was found at each rank.
    async fn search(&self, keys: Vec<&Element>) -> Vec<(usize, Found)> {
        let ranks = 1..self.placement.rank_count().min(SEARCHED_RANKS + 1);
        let searches =
            ranks.clone().map(|rank| self.remote.send(keys.clone(), self.placement, rank));
        ranks.zip(join_all(searches).await).collect()
    }

    /// Reads the copies of some keys on their former homes, before the keys are written.
    pub(super) async fn find_copies(&self, keys: Vec<&Element>) -> OldCopies {
        let mut copy_locations = Vec::new();
        let mut failed = BTreeMap::new();
        for (rank, found) in self.search(keys).await {
            for (key, value) in found {
                if let Err(failure) = value {
                    failed.insert(key, failure);
                } else if let Some(server) = self.placement.servers_of(&key.to_key(), rank).pop() {
                    copy_locations.push((server, key));
                }
            }
        }

        // The search returns no contexts, and `remove_copies` needs them. So read each copy again, on its own.
        let read_copy = |(server, key): (Arc<Server>, Element)| async move {
            let result =
                self.remote.call(&server, Method::GET, &path_of(&key.to_key()), Bytes::new()).await;
            (key, server, result)
        };
        let mut reads = stream::iter(copy_locations).map(read_copy).buffer_unordered(MOVES_AT_ONCE);
        let mut copies = Vec::new();
        while let Some((key, server, result)) = reads.next().await {
            match result {
                Ok(read) if read.status.is_server_error() => {
                    failed.insert(key, read.failure(&server));
                }
                Ok(read) => copies.push(OldCopy { key, server, read }),
                Err(failure) => {
                    failed.insert(key, failure);
                }
            }
        }

        // A busy server is up, so refuse the write: when the client tries again, the copy can be removed. After any
        // other failure, the write goes ahead, and the copy stays.
        failed.retain(|_, failure| failure.code() == Code::Busy);
        OldCopies { copies, failed }
    }

    /// Deletes copies whose keys have been written at home. Each delete covers only what was read before that write.
    /// The home and the former home may have joined one cluster without the proxy knowing, and a plain delete would
    /// then remove the new value.
    pub(super) async fn remove_copies(&self, copies: Vec<OldCopy>) {
        let remove = |OldCopy { key, server, read }| async move {
            let path = path_of(&key.to_key());
            if let Err(failure) =
                self.remote.replace(&read, &server, Method::DELETE, &path, Bytes::new()).await
            {
                // The value at home hides the copy, and the next write tries again.
                debug!("cannot remove an old copy from {}: {}", server.address, failure.message());
            }
        };
        stream::iter(copies).for_each_concurrent(MOVES_AT_ONCE, remove).await;
    }

    /// Moves a key home from the server that has this rank for it.
    async fn move_home(&self, key: Bytes, rank: usize) {
        let server_at = |rank| self.placement.servers_of(&key, rank).pop();
        // Either server is missing only if the placement is unknown, or has fewer servers than `rank` needs.
        let Some(home) = server_at(HOME) else { return };
        let Some(former_home) = server_at(rank) else { return };

        if let Err(failure) = self.move_key(&key, &former_home, &home).await {
            // If the home still lacks the key, the next read tries again.
            debug!("cannot move a key from {}: {}", former_home.address, failure.message());
        }
    }

    /// Writes the value on `from` to `home` with its remaining lifetime, and then deletes it on `from`.
    async fn move_key(&self, key: &[u8], from: &Server, home: &Server) -> Result<(), Failure> {
        let path = path_of(key);

        // Read the home first. The write below carries the context of this read, so it cannot replace anything that a
        // client writes at home from now on.
        let at_home = self.remote.call(home, Method::GET, &path, Bytes::new()).await?;
        let old = self.remote.call(from, Method::GET, &path, Bytes::new()).await?;

        // Only a single value moves, not the siblings that concurrent writes have left. And if the home has a value
        // by now, that value is newer.
        if old.status != StatusCode::OK || at_home.status != StatusCode::NOT_FOUND {
            return Ok(());
        }

        let ttl_ms = old.headers.get(TTL).and_then(|ttl| ttl.to_str().ok()?.parse::<u64>().ok());
        let ttl = ttl_ms.map(|ttl_ms| format!("&ttl_ms={}", ttl_ms.max(1))).unwrap_or_default();

        // If somebody has written the key at home since it was read there, this write would add a sibling. With
        // `siblings_max=1`, the server refuses it instead.
        let unless_written = format!("{path}?siblings_max=1{ttl}");
        self.remote.replace(&at_home, home, Method::PUT, &unless_written, old.body.clone()).await?;
        self.remote.replace(&old, from, Method::DELETE, &path, Bytes::new()).await
    }
}

fn path_of(key: &[u8]) -> String {
    format!("/v1/eventual/keys/{}", query::encoded(key))
}
