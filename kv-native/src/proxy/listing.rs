//! Lists the pairs on all servers, page by page.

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
const PAGE: u32 = 1_000;

/// A page of the keys of a node, as in `/v1/eventual/keys`.
#[derive(Deserialize)]
struct Records {
    records: Vec<Record>,
    /// The last key of the page, if more follow.
    next: Option<String>,
}

#[derive(Deserialize)]
struct Record {
    key: String,
    /// Absent if the key has siblings.
    value_base64: Option<String>,
    /// The newest comes first.
    #[serde(default)]
    siblings: Vec<Sibling>,
}

#[derive(Deserialize)]
struct Sibling {
    value_base64: String,
}

impl RemotePairs {
    /// The parts that can be listed: the whole cluster, or one server each.
    pub(super) async fn list_parts(&self) -> Vec<Result<Position, Failure>> {
        let placement = self.proxy.placement().await;
        join_all((0..placement.positions()).map(|part| self.begin(&placement, part))).await
    }

    /// Checks that a part can be read now.
    async fn begin(&self, placement: &Placement, part: usize) -> Result<Position, Failure> {
        self.read(placement, part, "/v1/eventual/keys?limit=1&values=false").await?;
        Ok(Position { part, after: None })
    }

    /// Some pairs of a part.
    pub(super) async fn list_page(&self, from: Position) -> Result<Page, Failure> {
        let placement = self.proxy.placement().await;
        let after = from.after.map(|key| format!("&after={}", query::encoded(&key)));
        let path = format!("/v1/eventual/keys?limit={PAGE}{}", after.unwrap_or_default());
        let answer = self.read(&placement, from.part, &path).await?;
        let page: Records = serde_json::from_slice(&answer.body).map_err(|error| {
            let message =
                format!("a server sent an invalid list of keys: {error}. Check its version of kv");
            Failure::new(Code::BadPeer, message)
        })?;
        let pairs = page.records.iter().filter_map(pair).collect();
        let pairs = self.newest(pairs, &placement, from.part).await?;
        let after = page.next.and_then(|key| query::decoded(&key)).map(Bytes::from);
        let next = after.map(|key| Position { part: from.part, after: Some(key) });
        Ok(Page { pairs, next })
    }

    /// Leaves out pairs that are also on a server that comes earlier in the order of their key, where they are newer.
    async fn newest(
        &self,
        pairs: Vec<Pair>,
        placement: &Placement,
        part: usize,
    ) -> Result<Vec<Pair>, Failure> {
        let Placement::Separate(servers) = placement else { return Ok(pairs) };
        let own = servers.get(part).map(|server| server.hash);
        let (mut newest, mut left) = (Vec::new(), pairs);
        for position in 0..servers.len() {
            let is_own = |pair: &Pair| {
                placement.servers_of(&pair.key.to_key(), position).first().map(|server| server.hash)
                    == own
            };
            newest.extend(left.extract_if(.., |pair| is_own(pair)));
            let earlier =
                self.send(left.iter().map(|pair| &pair.key).collect(), placement, position).await;
            if let Some(failure) = earlier.values().find_map(|value| value.as_ref().err()) {
                return Err(failure.clone());
            }
            left.retain(|pair| !earlier.contains_key(&pair.key));
        }
        Ok(newest)
    }

    /// Sends a read to the servers of a part, one after the other, until one of them can answer it.
    pub(super) async fn read(
        &self,
        placement: &Placement,
        part: usize,
        path: &str,
    ) -> Result<Answer, Failure> {
        let mut servers = placement.servers_of_part(part);
        servers.sort_by_cached_key(|server| server.cost(false));
        let mut last = no_server(placement);
        for server in servers {
            last = match self.call(&server, Method::GET, path, Bytes::new()).await {
                Ok(answer) if answer.status.is_success() => return Ok(answer),
                Ok(answer) if answer.status.is_client_error() => {
                    return Err(answer.failure(&server));
                }
                Ok(answer) => answer.failure(&server),
                Err(failure) => failure,
            };
        }
        Err(last)
    }
}

/// The pair in a record. `None` if the key cannot be written as an element.
fn pair(record: &Record) -> Option<Pair> {
    let key = Element::of_key(&query::decoded(&record.key)?)?;
    let newest_sibling = record.siblings.first().map(|sibling| &sibling.value_base64);
    let value = STANDARD.decode(record.value_base64.as_ref().or(newest_sibling)?).ok()?;
    Some(Pair { key, value: Element::of_value(&value) })
}
