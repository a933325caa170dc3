//! Writes a stream of records in large requests, for `kv import`, `kv restore` and `kv delete --prefix`.
//!
//! A *record* is a key with all its values. Several values are *siblings*, left by concurrent writes, and each needs a
//! write of its own. The `Loader` gathers the writes into a request, while the `Writer` sends the previous request on
//! another thread. With only one request under way, memory stays bounded, and a later record of a key wins. A record is
//! never divided among requests, so the node can check all its siblings before it replaces anything.
//!
//! If a node fails, its writes are repeated at the next node, even if their outcome is unknown. That is harmless,
//! because a record replaces all values of its key. One risk remains: the first attempt may arrive late, and overwrite
//! a later record of the same key. The command then fails at the end, and lists such keys as unknown.

use std::collections::{BTreeSet, HashSet, VecDeque};
use std::sync::mpsc::{self, SyncSender};
use std::time::{Duration, Instant};
use std::{mem, panic, thread};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use indicatif::{HumanCount, ProgressBar};
use kv_client::http::{Method, Request};
use kv_client::{Error, ErrorKind};
use kv_core::model::request::strong::{OPERATIONS_MAX, TTL_MAX};
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::command_client::CommandClient;
use super::present_keys::Incoming;
use crate::api::http::query::encoded;
use crate::api::v1::bodies::auth::KeyspaceName;
use crate::cli::{Exit, Kind};

/// The most bytes of keys and values in one request, unless it has only one record.
const REQUEST_BYTES_MAX: usize = 256 << 10;

/// The pause before failed writes are sent again.
const REPEAT_PAUSE: Duration = Duration::from_millis(100);

/// How many keys with an unknown outcome the message lists.
const UNKNOWN_KEYS_SHOWN_MAX: usize = 10;

/// Gathers records into requests.
pub(crate) struct Loader {
    /// The way to the [`Writer`].
    requests: SyncSender<Batch>,
    /// The request that is being gathered.
    batch: Batch,
    /// The keys in that request. A second record of one of them begins a new request.
    keys: HashSet<Bytes>,
    /// The size of the keys and values in that request.
    bytes: usize,
}

/// The writes of one request.
struct Batch {
    keyspace: KeyspaceName,
    operations: Vec<Operation>,
}

/// One write, as `/v1/KEYSPACE/import` takes it.
#[derive(Clone, Serialize)]
struct Operation {
    action: &'static str,
    key: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    value_base64: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_ms: Option<u64>,
    /// Whether the write joins the earlier ones of its record, instead of replacing the present values.
    sibling: bool,
    /// The line of the input from which the record comes.
    #[serde(skip)]
    line: Option<u64>,
    /// Whether this is the first record of its key.
    #[serde(skip)]
    is_new_key: bool,
}

/// Runs `feed`, and writes the records that it adds. Returns the number of their keys, which `bar` counts, too.
///
/// If `feed` fails, what it has added before is still written. A failure says how many keys were written, with the word
/// in `past_participle`, such as "imported".
pub(crate) fn load(
    client: &CommandClient,
    bar: &ProgressBar,
    past_participle: &str,
    feed: impl FnOnce(&mut Loader) -> Result<(), Exit>,
) -> Result<u64, Exit> {
    // The channel has no buffer, so the loader waits until the writer has finished the previous request.
    let (requests, received) = mpsc::sync_channel::<Batch>(0);
    let mut writer = Writer {
        client,
        bar,
        unknown: BTreeSet::new(),
        repeated: HashSet::new(),
        has_written_part: false,
    };
    let result = thread::scope(|scope| {
        let written =
            scope.spawn(|| received.into_iter().try_for_each(|batch| writer.write(batch)));

        // Any keyspace will do for the empty batch, because `add` sets the right one.
        let batch = Batch { keyspace: KeyspaceName::Eventual, operations: Vec::new() };
        let mut loader = Loader { requests, batch, keys: HashSet::new(), bytes: 0 };
        let fed = feed(&mut loader);
        let sent = loader.pass_to_writer();

        // Closing the channel ends the writer. Its failure comes first, because it makes the loader fail, too.
        drop(loader);
        let written = written.join().unwrap_or_else(|cause| panic::resume_unwind(cause));
        written.and(fed).and(sent)
    });

    let count = bar.position();
    bar.finish_and_clear();

    let unknown = Vec::from_iter(writer.unknown);
    // A failure of the load and keys with an unknown outcome each make the command fail.
    let exit = match (result, unknown_outcome_failure(&unknown)) {
        (Ok(()), None) => return Ok(count),
        (Ok(()), Some(exit)) | (Err(exit), None) => exit,
        (Err(exit), Some(other)) => exit.and(Some(&other)).into_kind(Kind::Unknown),
    };

    let fix = if exit.kind() == Kind::Usage { "correct that and " } else { "" };
    let exit =
        if count > 0 || writer.has_written_part { exit.into_kind(Kind::Partial) } else { exit };
    let summary = format!(
        "In all, {} {past_participle}. You can safely {fix}run the command again",
        keys_with_verb(count)
    );
    Err(exit.with(past_participle, count).with("unknown_keys", unknown).advise(&summary))
}

/// A number of keys, in words.
pub(crate) fn keys(count: u64) -> String {
    format!("{} {}", HumanCount(count), if count == 1 { "key" } else { "keys" })
}

/// A number of keys with its verb, such as "1 key was" or "2 keys were".
fn keys_with_verb(count: u64) -> String {
    format!("{} {}", keys(count), if count == 1 { "was" } else { "were" })
}

/// The failure that lists the keys with an unknown outcome, if there are any.
fn unknown_outcome_failure(keys: &[String]) -> Option<Exit> {
    if keys.is_empty() {
        return None;
    }

    let mut list = keys[..keys.len().min(UNKNOWN_KEYS_SHOWN_MAX)].join(", ");
    if UNKNOWN_KEYS_SHOWN_MAX < keys.len() {
        list += &format!(" and {} more, which --json lists", keys.len() - UNKNOWN_KEYS_SHOWN_MAX);
    }
    let message = format!("it is unknown whether these keys were written: {list}");
    Some(Exit::new(Kind::Unknown, message))
}

impl Loader {
    /// Replaces the values of a key by those of the record, or deletes the key if there are none.
    pub(crate) fn add(&mut self, incoming: Incoming) -> Result<(), Exit> {
        let is_new_key = true;
        self.push(incoming, is_new_key)
    }

    /// Like [`Self::add`], for a key that has been added before, and so is not counted again.
    pub(super) fn add_again(&mut self, incoming: Incoming) -> Result<(), Exit> {
        let is_new_key = false;
        self.push(incoming, is_new_key)
    }

    fn push(
        &mut self,
        Incoming { keyspace, record, line }: Incoming,
        is_new_key: bool,
    ) -> Result<(), Exit> {
        // Each write is a value with its lifetime, or a delete if it has no value. The first write replaces all present
        // values, and the others become its siblings. A record lists its newest value first, so the values are written
        // in reverse, which keeps that value the newest.
        // `concurrent_delete` means that a client has deleted the key without seeing these values. That delete is then
        // the first write.
        let mut writes = Vec::new();
        if record.values.is_empty() || record.concurrent_delete {
            writes.push((None, None));
        }
        for (value, lifetime) in record.values.iter().zip(&record.lifetimes).rev() {
            writes.push((Some(value), *lifetime));
        }

        let value_bytes: usize = record.values.iter().map(Bytes::len).sum();
        let bytes = writes.len() * record.key.len() + value_bytes;
        let is_full = OPERATIONS_MAX < self.batch.operations.len() + writes.len()
            || REQUEST_BYTES_MAX < self.bytes + bytes;
        if is_full || keyspace != self.batch.keyspace || self.keys.contains(&record.key) {
            self.pass_to_writer()?;
        }

        self.bytes += bytes;
        self.batch.keyspace = keyspace;
        for (position, (value, lifetime)) in writes.iter().enumerate() {
            self.batch.operations.push(Operation {
                action: if value.is_some() { "put" } else { "delete" },
                key: encoded(&record.key),
                value_base64: value.map(|value| STANDARD.encode(value)),
                ttl_ms: lifetime.map(accepted_millis),
                sibling: position > 0,
                line,
                is_new_key,
            });
        }

        self.keys.insert(record.key);
        Ok(())
    }

    /// Passes the gathered request to the writer. Fails if the writer has stopped, whose own failure is then reported.
    fn pass_to_writer(&mut self) -> Result<(), Exit> {
        let batch = Batch { operations: mem::take(&mut self.batch.operations), ..self.batch };
        self.keys.clear();
        self.bytes = 0;

        if batch.operations.is_empty() {
            return Ok(());
        }
        self.requests.send(batch).map_err(|_| Exit::failed("stopped"))
    }
}

/// The nearest lifetime that a node accepts. Less than a millisecond may be left, but zero is not a valid lifetime.
fn accepted_millis(lifetime: Duration) -> u64 {
    lifetime.as_millis().clamp(1, TTL_MAX.as_millis().into()) as u64
}

/// Sends one request after the other. Its sets name keys as `KEYSPACE/KEY`, percent-encoded.
struct Writer<'a> {
    client: &'a CommandClient,
    bar: &'a ProgressBar,
    /// The keys that may or may not have the values of their last records.
    unknown: BTreeSet<String>,
    /// The keys whose write was repeated after an unknown outcome. The first attempt may still take effect.
    repeated: HashSet<String>,
    /// Whether a record has failed after its first write, which has replaced the values of its key.
    has_written_part: bool,
}

impl Writer<'_> {
    /// Writes one batch, and notes the keys whose outcome stays unknown.
    fn write(&mut self, Batch { keyspace, mut operations }: Batch) -> Result<(), Exit> {
        // Say that the write `a = 1` was repeated, and this batch has `a = 2`. The first attempt of `a = 1` may still
        // arrive, and overwrite the 2. So the outcome for `a` is unknown, even if this batch succeeds.
        if !self.repeated.is_empty() {
            let records = operations.iter().filter(|operation| !operation.sibling);
            let names = records.map(|operation| operation.name_in(keyspace));
            self.unknown.extend(names.filter(|name| self.repeated.contains(name)));
        }

        let Err(error) = self.write_until_timeout(keyspace, &mut operations) else { return Ok(()) };

        // Only the unconfirmed operations are left. Those with an earlier attempt may have been written all the same.
        let names = operations.iter().map(|operation| operation.name_in(keyspace));
        self.unknown.extend(names.filter(|name| self.repeated.contains(name)));

        let Some(Operation { key, line, .. }) = operations.first() else {
            return Err(error.into());
        };
        let what = line.map_or_else(|| format!("the key {key}"), |line| format!("line {line}"));
        let exit = Exit::from(error).during(&format!("writing {what}"));
        Err(exit.advise("Other keys of the same request may have been written, also later ones"))
    }

    /// Sends the operations, and repeats those that find their node unavailable, until the client's timeout. After a
    /// failure, `operations` holds those that were not confirmed.
    fn write_until_timeout(
        &mut self,
        keyspace: KeyspaceName,
        operations: &mut Vec<Operation>,
    ) -> kv_client::Result<()> {
        let began = Instant::now();
        loop {
            let errors = send(self.client, keyspace, operations)?;
            let Err(error) = self.keep_failed(keyspace, operations, errors) else { return Ok(()) };
            if error.kind() != ErrorKind::Unavailable
                || began.elapsed() >= self.client.for_reads().timeout()
            {
                return Err(error);
            }
            thread::sleep(REPEAT_PAUSE);
        }
    }

    /// Removes the operations of the keys that were written, and counts those keys. `errors` has an entry for each
    /// operation. If one operation of a key has failed, all operations of that key stay.
    ///
    /// Returns the failure of the first key that stays. An unknown outcome counts as [`ErrorKind::Unavailable`], so
    /// that the key is written again.
    fn keep_failed(
        &mut self,
        keyspace: KeyspaceName,
        operations: &mut Vec<Operation>,
        mut errors: VecDeque<Option<Error>>,
    ) -> kv_client::Result<()> {
        let mut failed_keys = Vec::new();
        for of_key in operations.chunk_by(|one, next| one.key == next.key) {
            let mut errors_of_key = errors.drain(..of_key.len()).enumerate();
            let failure = errors_of_key.find_map(|(position, error)| Some((position, error?)));
            let Some((position, mut error)) = failure else {
                self.bar.inc(u64::from(of_key[0].is_new_key));
                continue;
            };

            let name = of_key[0].name_in(keyspace);
            if position > 0 {
                // The key has only some of its siblings, and is listed as unknown unless a repetition completes it.
                self.has_written_part = true;
                self.repeated.insert(name.clone());
            }
            if error.kind() == ErrorKind::Unknown {
                self.repeated.insert(name);
                error = Error::new(ErrorKind::Unavailable, error.code(), error.to_string());
            }
            failed_keys.push((error, of_key.to_vec()));
        }

        // Failures that a repetition cannot cure come first, so that the caller gives up and reports one of them.
        failed_keys.sort_by_key(|(error, _)| error.kind() == ErrorKind::Unavailable);
        let failure = failed_keys.first().map(|(error, _)| error.clone());
        *operations = failed_keys.into_iter().flat_map(|(_, operations)| operations).collect();
        failure.map_or(Ok(()), Err)
    }
}

impl Operation {
    fn name_in(&self, keyspace: KeyspaceName) -> String {
        format!("{}/{}", keyspace.name(), self.key)
    }
}

/// Sends one request, and returns the failure of each operation, if it has one. Fails if nothing at all was changed.
fn send(
    client: &CommandClient,
    keyspace: KeyspaceName,
    operations: &[Operation],
) -> kv_client::Result<VecDeque<Option<Error>>> {
    #[derive(Serialize)]
    struct Import<'a> {
        operations: &'a [Operation],
    }

    #[derive(Deserialize)]
    struct Imported {
        failures: Vec<Value>,
    }

    let request = Request::new(Method::POST, format!("/v1/{}/import", keyspace.name()));
    let call = |request: &Request| client.without_write_tracking().call_with_retries(request);
    let response = match client.past().carry(keyspace, &request.json(&Import { operations }), call)
    {
        Ok(response) => response,
        Err(error) if error.kind() == ErrorKind::Unknown => {
            // The whole request has an unknown outcome, and so has each of its operations.
            return Ok(vec![Some(error); operations.len()].into());
        }
        Err(error) => return Err(error),
    };

    let Imported { failures } = match response.parse() {
        Ok(imported) => imported,
        Err(error) => {
            // The node has carried out the request, but it is unknown with which result.
            let unknown = Error::new(ErrorKind::Unknown, error.code(), error.to_string());
            return Ok(vec![Some(unknown); operations.len()].into());
        }
    };
    if !failures.is_empty() {
        // Another node may reach the replicas that this one cannot.
        client.for_reads().avoid(&response.node);
    }

    let mut errors = vec![None; operations.len()];
    for failure in &failures {
        if let Some(index) = failure["operation"].as_u64()
            && let Some(error) = errors.get_mut(index as usize)
        {
            let is_write = true;
            *error = Error::reported(failure, is_write);
        }
    }
    Ok(errors.into())
}
