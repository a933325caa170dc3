//! The pairs API: `/set`, `/fetch`, `/query` and `/locate` take many typed keys in one request.
//!
//! An *element* is a key or a value together with its encoding, and a *pair* is a key with its value. Nodes and proxies
//! serve these paths with the same code. They differ only in where the keys are ([`PairStore`]): in the `eventual`
//! keyspace of the node's cluster ([`keyspace`]), or on the servers behind the proxy ([`crate::proxy`]).
//!
//! The body of a request is a JSON list of any length. The list is handled in *batches* as it arrives, and the memory
//! of each batch is given back to the request's *reservation*, its account in the node's memory budget. If the values
//! of a batch do not fit into memory together, its keys are read in smaller *groups*.
//!
//! A failure of some keys does not affect the others: the answer then has the status 206 and names them, and
//! the header `KV-Error` contains the first reason. The answer to `/set` has the reason for each key.
//! If all keys fail because the node is busy, the answer is 503.

mod element;
mod incoming;
mod keyspace;
mod listing;

use std::collections::{BTreeMap, BTreeSet};
use std::future::Future;

use axum::body::Body;
use axum::http::{HeaderName, HeaderValue, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

pub(crate) use element::{Element, Encoding, Pair, Values};
use incoming::{Incoming, Refusal};
pub(crate) use keyspace::routes;
pub(crate) use listing::{Page, Position, list};

use crate::api::http::{Failure, Query};
use crate::server::limits::{Reservation, with_copies};

/// The response header that says why the first of the failed keys failed.
pub(crate) const ERROR: HeaderName = HeaderName::from_static("kv-error");

/// The most bytes of JSON in the answer to a read of given keys. Such an answer is built in memory before it is sent.
pub(crate) const ANSWER_BYTES_MAX: usize = 128 << 20;

/// A group of keys that has taken less memory than this, in bytes, is followed by a larger one.
const SMALL_GROUP_BYTES: u64 = 2 << 20;

/// The values of each key after a read, or why the key could not be read. A key without a value has no entry.
pub(crate) type Found = BTreeMap<Element, Result<Values, Failure>>;

/// The place where the pairs are stored. Its methods are given only valid elements.
pub(crate) trait PairStore: Send + Sync {
    /// The memory of the request, towards which all results count.
    fn reservation(&self) -> &Reservation;

    /// Stores pairs whose keys all differ. Returns the keys whose writes have failed, or have an unknown outcome.
    fn put(&self, pairs: Vec<Pair>) -> impl Future<Output = BTreeMap<Element, Failure>> + Send;

    /// Reads keys that all differ. A key whose value does not fit into memory beside the other values fails with
    /// [`Code::BodyTooLarge`].
    fn get(&self, keys: Vec<Element>) -> impl Future<Output = Found> + Send;

    /// Divides a listing of all pairs into parts that are read one after the other. Returns the first position of each
    /// part, or the reason why that part cannot be read now.
    fn parts(&self) -> impl Future<Output = Vec<Result<Position, Failure>>> + Send;

    /// Lists some pairs from a position on.
    fn page(&self, from: Position) -> impl Future<Output = Result<Page, Failure>> + Send;
}

/// Stores the pairs in a body.
pub(crate) async fn set(store: &impl PairStore, body: Body) -> Result<Response, Failure> {
    let mut incoming = Incoming::<Pair>::new(body, store.reservation());
    let mut outcome = Outcome::default();
    loop {
        match incoming.next().await {
            Ok(Some(pairs)) => {
                let failed_before = outcome.failed_bytes;
                outcome.put(store, pairs).await;

                // The failed keys and their reasons stay in memory, because the answer names them.
                incoming.release(with_copies(outcome.failed_bytes - failed_before));
            }
            Ok(None) => return outcome.answer(),
            Err(refusal) => return Err(outcome.failure_after_partial_list(&refusal)),
        }
    }
}

/// The outcome of storing pairs.
#[derive(Default, Serialize, ToSchema)]
#[schema(as = SetOutcome)]
struct Outcome {
    keys_added: u64,
    /// All keys that are not certainly stored.
    keys_failed: Vec<Element>,
    /// The failed keys that may be stored nevertheless.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    keys_unknown: Vec<Element>,
    /// Why the first key failed.
    #[serde(skip)]
    failure: Option<Failure>,
    /// Why the keys have failed. Each failed key is under one reason.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    reasons: Vec<Reason>,
    /// The position in `reasons` of each message.
    #[serde(skip)]
    positions: BTreeMap<String, usize>,
    /// About how many bytes the failures take in the answer.
    #[serde(skip)]
    failed_bytes: u64,
}

/// Why some keys were not stored.
#[derive(Serialize, Deserialize, ToSchema)]
#[schema(as = SetReason)]
pub(crate) struct Reason {
    /// What happened and what to do.
    pub(crate) error: String,
    /// The stable name of the cause.
    #[schema(value_type = String, example = "value_too_large")]
    pub(crate) code: Code,
    pub(crate) keys: Vec<Element>,
}

impl Outcome {
    /// Stores pairs. If a key occurs several times, its last value counts.
    async fn put(&mut self, store: &impl PairStore, pairs: Vec<Pair>) {
        let mut keys = Vec::new();
        let mut latest = BTreeMap::new();
        for Pair { key, value, .. } in pairs {
            match key.why_invalid().or_else(|| value.why_invalid()) {
                Some(reason) => self.fail(key, invalid(reason)),
                None => {
                    keys.push(key.clone());
                    latest.insert(key, value);
                }
            }
        }

        let latest =
            latest.into_iter().map(|(key, value)| Pair { key, value, siblings: Vec::new() });
        let failed = store.put(latest.collect()).await;
        for key in keys {
            match failed.get(&key) {
                Some(failure) => self.fail(key, failure.clone()),
                None => self.keys_added += 1,
            }
        }
    }

    fn fail(&mut self, key: Element, failure: Failure) {
        if failure.is_unknown() {
            self.keys_unknown.push(key.clone());
        }

        let position = *self.positions.entry(failure.message().into()).or_insert_with(|| {
            let error = failure.message().to_owned();
            self.failed_bytes += error.len() as u64;
            self.reasons.push(Reason { error, code: failure.code(), keys: Vec::new() });
            self.reasons.len() - 1
        });
        self.reasons[position].keys.push(key.clone());

        // The answer names the key twice.
        self.failed_bytes += 2 * json(&key).len() as u64;
        self.keys_failed.push(key);
        self.failure.get_or_insert(failure);
    }

    fn answer(mut self) -> Result<Response, Failure> {
        let failure = self.failure.take();
        let may_have_stored = self.keys_added > 0 || !self.keys_unknown.is_empty();
        respond(json(&[&self]), failure, may_have_stored)
    }

    /// The failure to report if the rest of the list cannot be read. Earlier batches may have been stored already, so
    /// the message says what became of them.
    fn failure_after_partial_list(&self, refusal: &Refusal) -> Failure {
        let Refusal { code, message } = refusal;
        // `read_failure` says that nothing was changed, which is true if no key can have been stored.
        if self.keys_added == 0 && self.keys_unknown.is_empty() && *code == Code::Busy {
            return read_failure(refusal);
        }
        if self.keys_added == 0 && self.keys_failed.is_empty() {
            return Failure::new(
                *code,
                format!(
                    "{message}; nothing was changed. Send a list like [{{\"key\": {{\"encoding\": \"string\", \"data\": \"foo\"}}, \"value\": …}}]"
                ),
            );
        }

        let advice = if *code == Code::Busy {
            "Send it again shortly"
        } else {
            "Correct the list and send it again"
        };
        let message = format!(
            "{message}; of the keys before that, {} were stored and {} failed. {advice}",
            self.keys_added,
            self.keys_failed.len(),
        );
        // Part of the list may be stored, so the answer must not claim that nothing was changed.
        Failure::new(*code, message).unknown()
    }
}

/// What a read returns about each key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wanted {
    /// The value of the key.
    Values,
    /// Whether the key has a value.
    Presence,
}

/// Reads the keys in a body, batch by batch, and answers with one row for each key.
pub(crate) async fn read(
    store: &impl PairStore,
    wanted: Wanted,
    body: Body,
) -> Result<Response, Failure> {
    let reservation = store.reservation();
    let mut incoming = Incoming::<Element>::new(body, reservation);
    let mut rows = Rows { wanted, text: vec![b'['], failure: None, has_read_any_key: false };
    // At first, a whole batch is one group. The limit falls only once a group has not fitted into memory.
    let mut group_keys_max = usize::MAX;

    while let Some(keys) = incoming.next().await.map_err(|refusal| read_failure(&refusal))? {
        let text_before = rows.text.len();
        let reserved_before = reservation.bytes();
        // How much the answer has grown in this batch.
        let batch_text_bytes = |rows: &Rows| (rows.text.len() - text_before) as u64;

        let mut unread_keys = &keys[..];
        while !unread_keys.is_empty() {
            let group = &unread_keys[..unread_keys.len().min(group_keys_max)];
            let valid: BTreeSet<&Element> =
                group.iter().filter(|key| key.why_invalid().is_none()).collect();
            let found = store.get(valid.into_iter().cloned().collect()).await;

            // Reading the values has reserved three times their size (`with_copies`), so the rows need not reserve
            // memory of their own at first. They may use half of what this batch has reserved and not yet spent on
            // rows.
            let value_memory = incoming.batch_memory().saturating_sub(batch_text_bytes(&rows));
            let text_reserved = rows.text.len() as u64 + value_memory / 2;
            let added = rows.add(group, &found, text_reserved, reservation).await?;

            // The next group is smaller if this one did not fit, and larger if it took little memory.
            let still_needed = reserved_before + batch_text_bytes(&rows);
            if added < group.len() {
                group_keys_max = smaller_group(group.len(), &found);
            } else if reservation.bytes().saturating_sub(still_needed) < SMALL_GROUP_BYTES {
                group_keys_max = group_keys_max.saturating_mul(2);
            }

            // Free the values, so that the next group has room. After the last group, `release` returns the memory.
            drop(found);
            unread_keys = &unread_keys[added..];
            if !unread_keys.is_empty() {
                reservation.resize(still_needed);
            }
        }
        incoming.release(batch_text_bytes(&rows));
    }

    rows.text.push(b']');
    respond(rows.text, rows.failure, rows.has_read_any_key)
}

/// How many keys to read at once after the values of a group did not fit: as many as did fit, but at most half.
fn smaller_group(length: usize, found: &Found) -> usize {
    let half = length / 2;
    let fitting = found.values().filter(|value| value.is_ok()).count();
    if fitting > 0 { fitting.min(half) } else { half }
}

/// The answer to a read so far.
struct Rows {
    wanted: Wanted,
    /// The JSON list, without its closing bracket.
    text: Vec<u8>,
    /// Why the first key failed.
    failure: Option<Failure>,
    /// Whether any key could be read.
    has_read_any_key: bool,
}

impl Rows {
    /// Adds one row for each key, and returns the number of added rows. Stops early at a key whose value did not fit
    /// beside the others, because the caller must read that key again in a smaller group.
    ///
    /// Memory is already reserved for a text of `text_reserved` bytes. Beyond that, the reservation grows.
    async fn add(
        &mut self,
        keys: &[Element],
        found: &Found,
        mut text_reserved: u64,
        reservation: &Reservation,
    ) -> Result<usize, Failure> {
        for (added, key) in keys.iter().enumerate() {
            let value = match (key.why_invalid().map(invalid), found.get(key)) {
                (Some(reason), _) => Err(reason),
                (None, Some(Err(error))) => Err(error.clone()),
                (None, Some(Ok(value))) => Ok(Some(value)),
                (None, None) => Ok(None),
            };
            if value.is_ok() {
                self.has_read_any_key = true;
            }

            let siblings = match (&value, self.wanted) {
                (Ok(Some(values)), Wanted::Values) => &values.siblings[..],
                _ => &[],
            };
            let is_too_large =
                value.as_ref().is_err_and(|failure| failure.code() == Code::BodyTooLarge);
            let value = match (value, self.wanted) {
                (Ok(value), Wanted::Presence) => Shown::Presence(value.is_some()),
                (Ok(Some(values)), Wanted::Values) => Shown::Value(&values.newest),
                (Ok(None), Wanted::Values) => Shown::Absent(NoValue {}),
                (Err(_), _) if is_too_large && keys.len() > 1 => return Ok(added),
                // The value does not fit even when it is read alone, so the whole request fails.
                (Err(error), Wanted::Values) if is_too_large => {
                    reservation.count_refusal();
                    return Err(error);
                }
                (Err(error), _) => {
                    self.failure.get_or_insert(error);
                    Shown::Unknown
                }
            };

            let has_rows = self.text.len() > "[".len();
            if has_rows {
                self.text.push(b',');
            }
            // Writing to memory cannot fail.
            let _ = serde_json::to_writer(&mut self.text, &Row { key, value, siblings });

            // The store limits the size of the values, but a key that is asked for many times repeats its value.
            if self.text.len() > ANSWER_BYTES_MAX {
                return Err(answer_too_large());
            }

            if text_reserved < self.text.len() as u64 {
                let more = self.text.len() as u64 - text_reserved;
                reservation.grow(more).await.map_err(|shortage| read_failure(&shortage.into()))?;
                text_reserved += more;
            }
        }
        Ok(keys.len())
    }
}

/// The failure for keys whose values would take too much memory.
pub(crate) fn answer_too_large() -> Failure {
    let message = format!(
        "the values of these keys take more than {} MiB; ask for fewer keys at a time",
        ANSWER_BYTES_MAX >> 20
    );
    Failure::new(Code::BodyTooLarge, message)
}

/// A key in the answer to a read.
#[derive(Serialize, ToSchema)]
#[schema(as = ReadPair)]
struct Row<'a> {
    key: &'a Element,
    value: Shown<'a>,
    /// If concurrent writes have left several values: all of them, newest first.
    #[serde(skip_serializing_if = "<[Element]>::is_empty")]
    siblings: &'a [Element],
}

#[derive(Serialize, ToSchema)]
#[serde(untagged)]
#[schema(as = ReadValue)]
enum Shown<'a> {
    Value(&'a Element),
    Presence(bool),
    Absent(NoValue),
    /// `null`, because the key could not be read.
    Unknown,
}

/// An empty object, which stands for the value of an absent key.
#[derive(Serialize, ToSchema)]
#[serde(deny_unknown_fields)]
struct NoValue {}

/// The nodes that store a key.
#[derive(Serialize, ToSchema)]
pub(crate) struct KeyOwners {
    /// Each is `HOST:PORT`. The preferred one comes first.
    pub(crate) servers: Vec<String>,
}

/// The key in the query string of `/locate`.
pub(crate) fn key_to_locate(uri: &Uri) -> Result<Element, Failure> {
    let query = Query::parse(uri, &["key", "encoding"])?;
    let encoding = query.text("encoding").unwrap_or_else(|| "string".into());
    let key =
        query.text("key").ok_or_else(|| invalid("specify a key, as in /locate?key=foo".into()))?;
    let key = Element::new(encoding.into(), key);
    match key.why_invalid() {
        Some(reason) => Err(invalid(reason)),
        None => Ok(key),
    }
}

fn invalid(reason: String) -> Failure {
    Failure::new(Code::InvalidRequest, reason)
}

/// The failure for a list that could not be read to its end, with advice for the client.
fn read_failure(refusal: &Refusal) -> Failure {
    let Refusal { code, message } = refusal;
    let message = match code {
        Code::Busy => format!("{message}; nothing was changed. Try again shortly"),
        Code::BodyTooLarge => format!(
            "{message}; ask for fewer keys at a time, or read large values from /v1/eventual/keys"
        ),
        _ => {
            format!("{message}. Send a list like [{{\"encoding\": \"string\", \"data\": \"foo\"}}]")
        }
    };
    Failure::new(*code, message)
}

/// Answers with JSON: 200, or 206 if some keys failed. A client that may access none of the keys, or must try all of
/// them again later, gets only the refusal.
fn respond(
    json: Vec<u8>,
    failure: Option<Failure>,
    some_succeeded: bool,
) -> Result<Response, Failure> {
    let mut response =
        ([(header::CONTENT_TYPE, HeaderValue::from_static("application/json"))], json)
            .into_response();
    if let Some(failure) = failure {
        let is_denied =
            matches!(failure.status(), StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN);
        let is_refusal = is_denied || failure.code() == Code::Busy;
        if is_refusal && !some_succeeded {
            return Err(failure);
        }
        mark_partial(&mut response, &failure);
    }
    Ok(response)
}

/// Marks an answer from which something is missing.
fn mark_partial(response: &mut Response, failure: &Failure) {
    *response.status_mut() = StatusCode::PARTIAL_CONTENT;
    // A reason that cannot be in a header is left out.
    if let Ok(reason) = HeaderValue::from_str(failure.message()) {
        response.headers_mut().insert(ERROR, reason);
    }
}

/// The JSON text of a value that consists of strings, numbers and lists, which can always be written.
pub(crate) fn json(value: &impl Serialize) -> Vec<u8> {
    serde_json::to_vec(value).unwrap_or_default()
}
