//! Lets the proxy list the key-value pairs on all its servers, page by page, for `GET /fetch`.
//!
//! A listing consists of numbered *parts*. A cluster is a single part, which any member can list. Without a cluster,
//! each server is a part of its own. A `Position` names a part, and the key after which to continue there.
//!
//! Without a cluster, each key has its own order of the servers, and belongs on the first. After a server was added,
//! a later one may still have an old copy. The listing shows only the copy that comes first in the key's order. If
//! that order is C, A, B, and both C and A have the key, then the part of A leaves it out.

use axum::http::Method;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::join_all;
use kv_core::model::error::Code;
use serde::Deserialize;

use super::batches::no_server;
use super::placement::Placement;
use super::remote::RemotePairs;
use super::server::Answer;
use crate::api::compat::pairs::{Element, Page, Pair, Position};
use crate::api::http::{Failure, query};

/// The most pairs in a page.
const PAGE_PAIRS_MAX: u32 = 1_000;

/// A page of the keys of a node, as in `/v1/eventual/keys`.
#[derive(Deserialize)]
struct Records {
    records: Vec<Record>,
    /// The key after which the next page begins, if there is one.
    next: Option<String>,
}

#[derive(Deserialize)]
struct Record {
    key: String,
    /// Absent if the key has siblings, which are several values from concurrent writes.
    value_base64: Option<String>,
    /// The siblings, the newest first.
    #[serde(default)]
    siblings: Vec<Sibling>,
}

#[derive(Deserialize)]
struct Sibling {
    value_base64: String,
}

impl RemotePairs {
    /// The start of each part, or the reason why that part cannot be read now.
    pub(super) async fn list_parts(&self) -> Vec<Result<Position, Failure>> {
        let placement = self.proxy.placement().await;
        join_all((0..placement.part_count()).map(|part| self.start_of_part(&placement, part))).await
    }

    /// Checks that a part can be read now.
    async fn start_of_part(&self, placement: &Placement, part: usize) -> Result<Position, Failure> {
        self.read_from_part(placement, part, "/v1/eventual/keys?limit=1&values=false").await?;
        Ok(Position { part, after: None })
    }

    /// Reads the page that begins at a position.
    pub(super) async fn list_page(&self, from: Position) -> Result<Page, Failure> {
        let placement = self.proxy.placement().await;
        let after = from.after.map(|key| format!("&after={}", query::encoded(&key)));
        let path = format!("/v1/eventual/keys?limit={PAGE_PAIRS_MAX}{}", after.unwrap_or_default());
        let answer = self.read_from_part(&placement, from.part, &path).await?;
        let page: Records = serde_json::from_slice(&answer.body).map_err(|error| {
            let message =
                format!("a server sent an invalid list of keys: {error}. Check its version of kv");
            Failure::new(Code::BadPeer, message)
        })?;

        let pairs = page.records.iter().filter_map(pair_of).collect();
        let pairs = self.without_outdated(pairs, &placement, from.part).await?;

        let after = page.next.and_then(|key| query::decoded(&key)).map(Bytes::from);
        let next = after.map(|key| Position { part: from.part, after: Some(key) });
        Ok(Page { pairs, next })
    }

    /// Leaves out outdated pairs. A pair is outdated if its key is also on a server that comes before this part's
    /// server in the key's order.
    async fn without_outdated(
        &self,
        pairs: Vec<Pair>,
        placement: &Placement,
        part: usize,
    ) -> Result<Vec<Pair>, Failure> {
        let Placement::Separate(servers) = placement else { return Ok(pairs) };
        let part_server_hash = servers.get(part).map(|server| server.hash);

        // Go through each key's servers in order, until this part's server comes up or another one has the key.
        let mut up_to_date = Vec::new();
        let mut undecided = pairs;
        for rank in 0..servers.len() {
            let has_reached_part_server = |pair: &mut Pair| {
                let at_rank = placement.servers_of(&pair.key.to_key(), rank);
                at_rank.first().map(|server| server.hash) == part_server_hash
            };
            up_to_date.extend(undecided.extract_if(.., has_reached_part_server));

            // Look up each remaining key on its server of this rank. The result omits the keys that are absent.
            let keys = undecided.iter().map(|pair| &pair.key).collect();
            let earlier = self.send(keys, placement, rank).await;
            if let Some(failure) = earlier.values().find_map(|value| value.as_ref().err()) {
                return Err(failure.clone());
            }
            undecided.retain(|pair| !earlier.contains_key(&pair.key));
        }
        Ok(up_to_date)
    }

    /// Sends a read to the servers of a part, one after the other, until one of them can answer it.
    pub(super) async fn read_from_part(
        &self,
        placement: &Placement,
        part: usize,
        path: &str,
    ) -> Result<Answer, Failure> {
        let mut servers = placement.servers_of_part(part);
        servers.sort_by_cached_key(|server| server.cost_in_new_batch());

        let mut last_failure = no_server(placement);
        for server in servers {
            last_failure = match self.call(&server, Method::GET, path, Bytes::new()).await {
                Ok(answer) if answer.status.is_success() => return Ok(answer),
                Ok(answer) if answer.status.is_client_error() => {
                    return Err(answer.failure(&server));
                }
                Ok(answer) => answer.failure(&server),
                Err(failure) => failure,
            };
        }
        Err(last_failure)
    }
}

/// The pair in a record, with the newest of its siblings as the value. `None` if the record is malformed, or the pairs
/// API cannot express its key as an `Element`.
fn pair_of(record: &Record) -> Option<Pair> {
    let key = Element::of_key(&query::decoded(&record.key)?)?;
    let newest_sibling = record.siblings.first().map(|sibling| &sibling.value_base64);
    let value = STANDARD.decode(record.value_base64.as_ref().or(newest_sibling)?).ok()?;
    Some(Pair { key, value: Element::of_value(&value) })
}
