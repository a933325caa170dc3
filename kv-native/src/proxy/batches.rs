//! Spreads the keys of a client's request over their servers, and sends each server its keys in one *batch*.
//!
//! A client of the proxy sends a list of *items*: key-value pairs to store, or keys to read. Keys and values are both
//! `Element`s. The outcome is a `Found`, which maps each key to its value or its failure, and leaves out the keys that
//! were stored or are absent.
//!
//! An item that fails is sent to the next server that can serve its key, if there is one: a read always, and a write
//! only if it has certainly not taken effect. What a busy server refuses is not sent again, because that would
//! multiply the load just when there is too much.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use axum::http::Method;
use futures_util::future::join_all;
use kv_core::model::error::Code;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::time::Instant;

use super::placement::Placement;
use super::remote::RemotePairs;
use super::server::{Answer, Load, Server};
use crate::api::compat::pairs::{Element, Encoding, Found, Pair, Reason, Values, Wanted, json};
use crate::api::http::Failure;

/// For how long failed keys are sent to other servers. It counts from the end of the first attempt, because a
/// silent server takes longer than this to fail.
const FAILOVER_TIME: Duration = Duration::from_secs(3);

/// An entry in a client's list: a pair to store, or a key to read.
pub(super) trait Item: Serialize + Send + Sync {
    /// The method and path of the request for a list of such items. `wanted` matters only for reads.
    fn request(wanted: Wanted) -> (Method, &'static str);

    fn key(&self) -> &Element;

    /// Whether another server may get the same item after this failure.
    fn may_repeat(failure: &Failure) -> bool;

    /// What an answer says about each key; `None` if it is not an answer to such a request.
    fn parse(answer: &Answer, wanted: Wanted) -> Option<Found>;
}

/// A list of pairs is a write.
impl Item for Pair {
    fn request(_: Wanted) -> (Method, &'static str) {
        (Method::PUT, "/set")
    }

    fn key(&self) -> &Element {
        &self.key
    }

    fn may_repeat(failure: &Failure) -> bool {
        // "Unknown" means that the write may have taken effect.
        !failure.is_unknown() && !is_same_everywhere(failure)
    }

    fn parse(answer: &Answer, _: Wanted) -> Option<Found> {
        /// The answer to `/set` is an array with one such object.
        #[derive(Deserialize)]
        struct Stored {
            keys_failed: Vec<Element>,
            #[serde(default)]
            keys_unknown: Vec<Element>,
            #[serde(default)]
            reasons: Vec<Reason>,
        }

        let [stored]: [Stored; 1] = serde_json::from_slice(&answer.body).ok()?;
        let failure = answer.partial_failure();

        let failed = stored.keys_failed.into_iter().map(|key| (key, Err(failure.clone())));
        let mut found: Found = failed.collect();

        for Reason { error, code, keys } in stored.reasons {
            let failure = Failure::new(code, error);
            found.extend(keys.into_iter().map(|key| (key, Err(failure.clone()))));
        }

        // A key in `keys_unknown` may have been stored.
        for key in stored.keys_unknown {
            let reason = found.remove(&key).and_then(Result::err);
            found.insert(key, Err(reason.unwrap_or_else(|| failure.clone()).unknown()));
        }
        Some(found)
    }
}

/// A list of keys is a read.
impl Item for Element {
    fn request(wanted: Wanted) -> (Method, &'static str) {
        (Method::POST, if wanted == Wanted::Values { "/fetch" } else { "/query" })
    }

    fn key(&self) -> &Element {
        self
    }

    fn may_repeat(failure: &Failure) -> bool {
        !is_same_everywhere(failure)
    }

    fn parse(answer: &Answer, wanted: Wanted) -> Option<Found> {
        /// Without both fields, the key is absent.
        #[derive(Deserialize)]
        struct ValueFields {
            encoding: Option<Encoding>,
            data: Option<String>,
        }

        match wanted {
            Wanted::Values => parse_rows(answer, |value: ValueFields, siblings| {
                Some(Values { newest: Self::new(value.encoding?, value.data?), siblings })
            }),
            Wanted::Presence => {
                parse_rows(answer, |is_present: bool, _| is_present.then(Values::present))
            }
        }
    }
}

/// Whether another server would refuse a request too. A client's error is such a failure, but the channel differs.
pub(super) fn is_same_everywhere(failure: &Failure) -> bool {
    failure.status().is_client_error() && failure.code() != Code::InsecureConnection
}

/// Parses the answer to a read. `value_of` gets the value and the siblings of a row, and returns `None`
/// for an absent key.
fn parse_rows<T: DeserializeOwned>(
    answer: &Answer,
    value_of: impl Fn(T, Vec<Element>) -> Option<Values>,
) -> Option<Found> {
    #[derive(Deserialize)]
    struct Row<T> {
        key: Element,
        /// `null` if the server could not read the key.
        value: Option<T>,
        #[serde(default)]
        siblings: Vec<Element>,
    }

    let rows: Vec<Row<T>> = serde_json::from_slice(&answer.body).ok()?;
    // The `?` leaves out an absent key.
    let outcome_of = |Row { key, value, siblings }| match value {
        None => Some((key, Err(answer.partial_failure()))),
        Some(value) => Some((key, Ok(value_of(value, siblings)?))),
    };
    Some(rows.into_iter().filter_map(outcome_of).collect())
}

/// An item that has no outcome yet.
struct Waiting<I> {
    item: I,
    untried_servers: Vec<Arc<Server>>,
}

/// The items that one server gets.
struct Batch<I> {
    /// Names the server, and makes it look busier to other requests while the batch exists.
    load: Load,
    items: Vec<Waiting<I>>,
}

impl RemotePairs {
    /// Sends each item to one of its servers, asking all servers at the same time, and tries other servers after
    /// failures.
    pub(super) async fn send<I: Item>(&self, items: Vec<&I>, placement: &Placement) -> Found {
        let mut found = Found::new();
        let mut waiting = Vec::new();
        for item in items {
            let untried_servers = placement.servers_of(&item.key().to_key());
            if untried_servers.is_empty() {
                found.insert(item.key().clone(), Err(no_server(placement)));
            } else {
                waiting.push(Waiting { item, untried_servers });
            }
        }

        let mut deadline = None;
        while !waiting.is_empty() {
            let batches = assign_to_servers(std::mem::take(&mut waiting));
            let sent = batches.into_iter().map(|batch| self.send_batch(batch, placement));
            let answers = join_all(sent).await;
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + FAILOVER_TIME);

            for (batch, mut answer) in answers {
                for Waiting { item, untried_servers } in batch.items {
                    let outcome = match &mut answer {
                        Ok(found) => found.remove(item.key()),
                        Err(failure) => Some(Err(failure.clone())),
                    };
                    // An answer does not mention keys that were stored, or that are absent.
                    let Some(outcome) = outcome else { continue };

                    let tries_again = outcome.as_ref().is_err_and(|failure| {
                        !untried_servers.is_empty()
                            && I::may_repeat(failure)
                            && failure.code() != Code::Busy
                            && Instant::now() < deadline
                    });
                    if tries_again {
                        waiting.push(Waiting { item, untried_servers });
                    } else {
                        found.insert(item.key().clone(), outcome);
                    }
                }
            }
        }
        found
    }

    /// Sends a batch to its server. Returns the batch with the outcome, so that its items can be sent again.
    async fn send_batch<'a, I: Item>(
        &self,
        batch: Batch<&'a I>,
        placement: &Placement,
    ) -> (Batch<&'a I>, Result<Found, Failure>) {
        let server = &batch.load.server;
        let body = json(&batch.items.iter().map(|waiting| waiting.item).collect::<Vec<_>>());
        let (method, path) = I::request(self.wanted);

        let found = match self.call(placement, server, method, path, body.into()).await {
            Ok(answer) if answer.status.is_success() => {
                I::parse(&answer, self.wanted).ok_or_else(|| answer.failure(server))
            }
            Ok(answer) => Err(answer.failure(server)),
            Err(failure) => Err(failure),
        };
        (batch, found)
    }
}

/// Chooses a server for each item: the one that is likely to be done first, counting the items that it has
/// already been given here.
fn assign_to_servers<I>(waiting: Vec<Waiting<I>>) -> Vec<Batch<I>> {
    // A server is identified by its address in memory.
    let mut batches = BTreeMap::new();
    for mut pending in waiting {
        let cost = |server: &Arc<Server>| {
            let has_batch = batches.contains_key(&Arc::as_ptr(server));
            if has_batch { server.cost_in_open_batch() } else { server.cost_in_new_batch() }
        };
        let costs = pending.untried_servers.iter().map(cost).enumerate();
        // An item waits only while it has an untried server, so none is skipped here.
        let Some((best, _)) = costs.min_by_key(|(_, cost)| *cost) else { continue };
        // The server leaves the item's list, so that a repetition goes to another one.
        let server = pending.untried_servers.swap_remove(best);

        let batch = batches
            .entry(Arc::as_ptr(&server))
            .or_insert_with(|| Batch { load: Load::new(server), items: Vec::new() });
        batch.load.add_key();
        batch.items.push(pending);
    }
    batches.into_values().collect()
}

/// Why there is no server for a key.
pub(super) fn no_server(placement: &Placement) -> Failure {
    match placement {
        Placement::Unknown(failure) => failure.clone(),
        Placement::Cluster(_) | Placement::Separate(_) => Failure::new(
            Code::NodeUnreachable,
            "the proxy knows of no server for this key; nothing was changed. Try again shortly",
        ),
    }
}

#[cfg(test)]
mod tests {
    use axum::http::{HeaderMap, StatusCode};

    use super::*;
    use crate::proxy::channel::Channel;

    fn answer(body: &'static str) -> Answer {
        Answer { status: StatusCode::OK, headers: HeaderMap::new(), body: body.into() }
    }

    fn key(data: &str) -> Element {
        Element::string(data.into())
    }

    #[test]
    fn the_answer_to_a_write_names_only_the_keys_that_failed() {
        let body = r#"[{"keys_added":3,"keys_failed":[{"encoding":"string","data":"a"},{"encoding":"string","data":"b"}],"keys_unknown":[{"encoding":"string","data":"b"}]}]"#;
        let found = Pair::parse(&answer(body), Wanted::Values).unwrap();
        let unknown = |data| found[&key(data)].as_ref().map_err(Failure::is_unknown);
        assert_eq!((found.len(), unknown("a"), unknown("b")), (2, Err(false), Err(true)));
        assert!(Pair::parse(&answer(r#"{"status":"ok"}"#), Wanted::Values).is_none());
    }

    #[test]
    fn the_answer_to_a_read_has_values_absent_keys_and_unknown_ones() {
        let body = r#"[{"key":{"encoding":"string","data":"a"},"value":{"encoding":"string","data":"1"}},{"key":{"encoding":"string","data":"b"},"value":{}},{"key":{"encoding":"string","data":"c"},"value":null}]"#;
        let found = Element::parse(&answer(body), Wanted::Values).unwrap();
        assert_eq!(found[&key("a")].as_ref().unwrap().newest, key("1"));
        assert!(!found.contains_key(&key("b")) && found[&key("c")].is_err());
    }

    #[test]
    fn the_answer_to_a_query_has_present_keys_absent_keys_and_unknown_ones() {
        let body = r#"[{"key":{"encoding":"string","data":"a"},"value":true},{"key":{"encoding":"string","data":"b"},"value":false},{"key":{"encoding":"string","data":"c"},"value":null}]"#;
        let found = Element::parse(&answer(body), Wanted::Presence).unwrap();
        assert!(found[&key("a")].is_ok() && found[&key("c")].is_err());
        assert!(!found.contains_key(&key("b")));
    }

    #[test]
    fn a_list_is_spread_over_all_servers_that_can_serve_it() {
        let servers: Vec<Arc<Server>> = (1..=3)
            .map(|number| Arc::new(Server::new(format!("127.0.0.1:{number}"), Channel::Plain)))
            .collect();
        let all = (0..300).map(|item| Waiting { item, untried_servers: servers.clone() });
        let batches = assign_to_servers(all.collect());
        assert_eq!(batches.iter().map(|batch| batch.items.len()).collect::<Vec<_>>(), [100; 3]);
        assert!(batches.iter().all(|batch| batch.items[0].untried_servers.len() == 2));
    }

    #[test]
    fn a_long_list_is_spread_over_the_near_servers() {
        let servers = [100, 800, 80_000].map(|micros| {
            let server = Arc::new(Server::new(format!("127.0.0.1:{micros}"), Channel::Plain));
            server.note_answer(Some(Duration::from_micros(micros)));
            server
        });
        let batches = assign_to_servers(
            (0..1_000).map(|item| Waiting { item, untried_servers: servers.to_vec() }).collect(),
        );
        let sizes: Vec<usize> = batches.iter().map(|batch| batch.items.len()).collect();
        assert!(matches!(sizes[..], [450..550, 450..550]), "{sizes:?}");
    }
}
