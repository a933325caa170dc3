//! Moves each key of standalone servers to its home, while their list is moving and no client is served.
//!
//! A key is written at its home before it is deleted elsewhere, so the proxy may die at any step. The servers accept
//! these writes only while they have the moving list, so a proxy that lags behind another cannot undo anything.
//!
//! No value is dropped. If several servers have a key, as a proxy of release 0.5.0 or a direct write can leave it,
//! their values become siblings. The newest is then the one that clients have last seen: that on the server with the
//! highest score in the former list.

use std::cmp::Reverse;
use std::sync::Arc;

use futures_util::{StreamExt, stream};
use kv_core::primitives::hash;

use super::Proxy;
use super::own_calls::{OwnCalls, Value};
use super::placement::{address_hash, score};
use super::server::Server;
use super::server_list::{Entry, ServerList};
use crate::api::compat::pairs::{Element, json};
use crate::api::http::Failure;
use crate::api::http::server_list::tag_of;

/// How many keys move at the same time.
const MOVES_AT_ONCE: usize = 32;

/// How often a key is tried again by itself. It may have lacked memory, or another proxy may have been moving it.
const RETRIES_MAX: usize = 3;

/// Deletes and expired values count as siblings too, although no read shows them. The last retry allows for so many.
const HIDDEN_SIBLINGS_MAX: usize = 1_000;

/// A server that has answered, and may have keys.
pub(super) struct Holder {
    pub(super) server: Arc<Server>,
    pub(super) entry: Entry,
}

/// The moves for one list.
pub(super) struct Migration<'a> {
    pub(super) proxy: &'a Proxy,
    pub(super) list: &'a ServerList,
    /// The listed and the drained servers, except the missing ones.
    pub(super) holders: &'a [&'a Holder],
}

/// A key that is not at its home.
#[derive(Clone, Copy)]
struct Misplaced<'a> {
    key: &'a [u8],
    at: &'a Holder,
    home: &'a Holder,
    /// How many more siblings the home may have than a read shows.
    spare: usize,
}

impl Migration<'_> {
    /// Moves all keys, and returns how many were not at their homes.
    pub(super) async fn run(&self) -> Result<usize, Failure> {
        let mut moved = 0;
        for holder in self.holders {
            let mut after = None;
            loop {
                let page = self.calls().keys(&holder.server, after.as_deref()).await?;
                let keys = page.records.iter().map(|record| &record.key.0[..]);
                let misplaced: Vec<_> =
                    keys.filter_map(|key| self.misplaced(key, holder)).collect();
                self.move_all(&misplaced).await?;
                moved += misplaced.len();

                let Some(next) = page.next else { break };
                after = Some(next.0);
            }
        }
        Ok(moved)
    }

    /// `None` if the key stays: it is at home, its home is missing, or clients of the proxy cannot name it.
    fn misplaced<'a>(&'a self, key: &'a [u8], at: &'a Holder) -> Option<Misplaced<'a>> {
        Element::of_key(key)?;
        let home = self.holder_of(by_score(&self.list.servers, key).first()?)?;
        // Two addresses may lead to one server.
        if home.entry.is_same_server(&at.entry) {
            None
        } else {
            Some(Misplaced { key, at, home, spare: 0 })
        }
    }

    fn holder_of(&self, entry: &Entry) -> Option<&Holder> {
        let mut holders = self.holders.iter().copied();
        // Servers may have swapped their addresses, so the cluster counts first.
        let by_cluster = holders.clone().find(|holder| holder.entry.cluster == entry.cluster);
        by_cluster.or_else(|| holders.find(|holder| holder.entry.address == entry.address))
    }

    async fn move_all(&self, keys: &[Misplaced<'_>]) -> Result<(), Failure> {
        let moves: Vec<_> = keys.iter().map(|key| self.move_home(*key)).collect();
        let results: Vec<_> = stream::iter(moves).buffered(MOVES_AT_ONCE).collect().await;

        for (key, mut result) in keys.iter().zip(results) {
            for retry in 1..=RETRIES_MAX {
                if result.is_err() {
                    let spare = if retry == RETRIES_MAX { HIDDEN_SIBLINGS_MAX } else { 0 };
                    result = self.move_home(Misplaced { spare, ..*key }).await;
                }
            }
            result?;
        }
        Ok(())
    }

    /// Moves a key home, after those of its copies that clients have seen in preference to this one.
    async fn move_home(&self, misplaced: Misplaced<'_>) -> Result<(), Failure> {
        let Misplaced { key, at, home, .. } = misplaced;
        let former = self.list.moving.as_ref().map_or(&[][..], |moving| &moving.former);

        for (rank, entry) in by_score(former, key).into_iter().enumerate() {
            // The server may be abandoned or missing.
            let Some(holder) = self.holder_of(entry) else { continue };
            if !holder.entry.is_same_server(&home.entry) {
                let is_former_home = rank == 0;
                self.merge(Misplaced { at: holder, ..misplaced }, is_former_home).await?;
            }
            if holder.entry.is_same_server(&at.entry) {
                return Ok(());
            }
        }
        self.merge(misplaced, false).await
    }

    /// Adds the values of a copy to those at home, as the newer or the older ones, and deletes the copy.
    async fn merge(&self, copy: Misplaced<'_>, is_newer: bool) -> Result<(), Failure> {
        let Misplaced { key, at: from, home, spare } = copy;
        let calls = self.calls();
        let at_home = calls.read(&home.server, key).await?;
        let moving = calls.read(&from.server, key).await?;
        if moving.values.is_empty() {
            return Ok(());
        }

        // A single value is written even if the home has it. Otherwise, a proxy that has just copied it from there, for
        // an earlier list, could still delete it. Siblings are not, because proxies would disturb each other's order.
        let merged = oldest_first(&at_home.values, &moving.values, is_newer);
        let present = at_home.values.iter().rev().map(|value| &value.bytes);
        if merged.len() > 1 && present.eq(merged.iter().map(|value| &value.bytes)) {
            return calls.delete(&from.server, key, moving).await;
        }

        for (written, value) in merged.iter().enumerate() {
            // The home's own values are replaced only by the last write, when all of them are there a second time. The
            // limit on siblings refuses the write if another proxy has been faster.
            let is_last = written + 1 == merged.len();
            let replaces = is_last || at_home.values.is_empty();
            let kept = if replaces { 0 } else { at_home.values.len() + spare };
            let context = replaces.then_some(&at_home.context);
            calls.put(&home.server, key, value, context, kept + written + 1).await?;
        }
        calls.delete(&from.server, key, moving).await
    }

    fn calls(&self) -> OwnCalls {
        OwnCalls::new(self.proxy, Some(tag_of(&json(self.list))))
    }
}

/// The servers by descending score for a key, so that its home comes first.
fn by_score<'a>(servers: &'a [Entry], key: &[u8]) -> Vec<&'a Entry> {
    let key_hash = hash::of(key);
    let mut servers: Vec<&Entry> = servers.iter().collect();
    servers.sort_by_cached_key(|entry| Reverse(score(address_hash(&entry.address), key_hash)));
    servers
}

/// The different values of two lists, each of which has its newest value first.
fn oldest_first<'a>(at_home: &'a [Value], moving: &'a [Value], is_newer: bool) -> Vec<&'a Value> {
    let only_at_home =
        at_home.iter().filter(|own| moving.iter().all(|other| other.bytes != own.bytes));
    let mut values: Vec<&Value> = if is_newer {
        moving.iter().chain(only_at_home).collect()
    } else {
        at_home.iter().chain(moving).collect()
    };

    // Of equal values, the oldest counts. The others may be from an interrupted move, which has made them look new.
    values.reverse();
    let mut different: Vec<&Value> = Vec::new();
    for value in values {
        if !different.iter().any(|other| other.bytes == value.bytes) {
            different.push(value);
        }
    }
    different
}
