//! Lets the proxy list the key-value pairs on all its servers, page by page, for `GET /fetch`.
//!
//! A listing consists of numbered *parts*. A cluster is a single part, which any member can list. Without a cluster,
//! each server is a part of its own. A `Position` names a part, and the key after which to continue there.
//!
//! A standalone server may have keys whose home is elsewhere, because somebody has written them there directly. Reads
//! do not find those, so the listing leaves them out too.

use axum::http::Method;
use bytes::Bytes;
use futures_util::future::join_all;
use kv_core::model::error::Code;
use serde::Deserialize;

use super::batches::{is_same_everywhere, no_server};
use super::placement::Placement;
use super::remote::RemotePairs;
use super::server::Answer;
use crate::api::compat::pairs::{Element, Page, Pair, Position, Values};
use crate::api::http::{Failure, query};
use crate::api::v1::bodies::EncodedKey;
use crate::api::v1::bodies::eventual::EventualRecord;

/// The most pairs in a page.
const PAGE_PAIRS_MAX: u32 = 1_000;

/// A page of the keys of a node, as in `/v1/eventual/keys`.
#[derive(Deserialize)]
pub(super) struct Records {
    pub(super) records: Vec<EventualRecord>,
    /// The key after which the next page begins, if there is one.
    pub(super) next: Option<EncodedKey>,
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

        let is_at_home = |record: &&EventualRecord| match &*placement {
            Placement::Separate(separate) => {
                let home = placement.servers_of(&record.key.0).pop().map(|home| home.hash);
                home == separate.servers.get(from.part).map(|server| server.hash)
            }
            Placement::Unknown(_) | Placement::Cluster(_) => true,
        };
        let pairs = page.records.iter().filter(is_at_home).filter_map(pair_of).collect();
        let next = page.next.map(|key| Position { part: from.part, after: Some(key.0) });
        Ok(Page { pairs, next })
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
            last_failure =
                match self.call(placement, &server, Method::GET, path, Bytes::new()).await {
                    Ok(answer) if answer.status.is_success() => return Ok(answer),
                    Ok(answer) => answer.failure(&server),
                    Err(failure) => failure,
                };
            if is_same_everywhere(&last_failure) {
                break;
            }
        }
        Err(last_failure)
    }
}

/// The pair in a record. `None` if the record has no value, or the pairs API cannot express its key as an `Element`.
fn pair_of(record: &EventualRecord) -> Option<Pair> {
    let key = Element::of_key(&record.key.0)?;
    let siblings = record.siblings.iter().flatten().map(|sibling| &sibling.value_base64);
    let values = record.value_base64.iter().chain(siblings).map(|value| &value.0);
    Some(Values::of(values)?.with_key(key))
}
