//! `kv restore`: writes all keys of a backup to a running cluster, each as a new write.
//!
//! Keys that were deleted since the backup therefore exist again, and keys that it does not contain keep
//! their values. A first pass checks the backup, so nothing is written if any of it cannot be.
//!
//! A write with an unknown outcome is not repeated. The import continues with the other keys, and names that key
//! at the end.

use std::collections::BTreeMap;
use std::path::Path;
use std::sync::mpsc::{self, SyncSender};
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{env, thread};

use bytes::Bytes;
use indicatif::{HumanCount, ProgressBar};
use kv_core::backup::Item;
use kv_core::model::id::{LeaseId, Revision, ShardId};
use kv_core::model::request::SIBLINGS_BYTES_MAX;
use kv_core::model::request::strong::TTL_MAX;
use kv_core::model::time::{LogTime, Micros};
use kv_core::model::version::Context;
use serde_json::{Value, json};
use ureq::http::Method;

use super::manifest::Counts;
use super::pages::Backup;
use super::{revisions, styled};
use crate::api::http::names::CONTEXT;
use crate::api::http::query::encoded;
use crate::cli::client::args::AtArgs;
use crate::cli::{Exit, Kind, confirm};
use crate::client::{CONNECTIONS_MAX, Client, Request};
use crate::service::status::Status;

/// The import stops after this many writes with an unknown outcome. A node that fails causes at most one for each
/// connection.
const UNKNOWN_MAX: usize = 4 * CONNECTIONS_MAX;

/// A key to write.
struct Write {
    keyspace: &'static str,
    /// Percent-encoded, as in a path.
    key: String,
    /// The siblings, newest first, each with its remaining lifetime in milliseconds.
    values: Vec<(Bytes, Option<u64>)>,
}

/// What the first pass over a backup finds.
#[derive(Default)]
struct Summary {
    /// The id of its cluster.
    cluster: String,
    stale: bool,
    counts: Counts,
    /// The highest revision of any shard.
    revision: Revision,
    /// The size of the largest value, and its key.
    largest: (u64, String),
    /// The size of the longest key in `strong`.
    longest_key: u64,
    /// The most siblings that a key has, and the most bytes that the siblings of a key have.
    siblings: (u64, usize),
    clocks: BTreeMap<ShardId, LogTime>,
    leases: BTreeMap<LeaseId, LogTime>,
}

/// Runs `kv restore`.
pub(in crate::cli) fn import(at: &AtArgs, folder: &Path) -> Result<(), Exit> {
    at.run(|client| {
        let backup = Backup::open(folder, &env::temp_dir())?;
        let summary = summarize(&backup)?;
        check_limit(client, &summary)?;
        skip_revisions(client, &summary)?;
        write_all(client, &backup, &summary)?;
        let warning = backup.manifest().warning();
        let message = format!("restored {}{warning}", summary.counts.keys());
        confirm(&json!({ "keys": summary.counts.by_keyspace(), "stale": summary.stale }), &message)
    })
}

fn summarize(backup: &Backup) -> Result<Summary, Exit> {
    let mut summary = Summary { stale: backup.manifest().origin.stale, ..Summary::default() };
    let description = backup.read_items(Some("checked"), |items| {
        summary.counts.add(&items);
        for item in items {
            if let Item::Strong { key, .. } = &item {
                summary.longest_key = summary.longest_key.max(key.len() as u64);
            }
            match item {
                Item::Shard { shard, revision, clock } => {
                    summary.revision = summary.revision.max(revision);
                    summary.clocks.insert(shard, clock);
                }
                Item::Lease { id, expires } => drop(summary.leases.insert(id, expires)),
                item => summary.write_of(item).iter().for_each(|write| summary.note(write)),
            }
        }
        Ok(())
    })?;
    Ok(Summary { cluster: description.cluster.to_string(), ..summary })
}

impl Summary {
    fn note(&mut self, write: &Write) {
        let bytes =
            write.values.iter().map(|(value, _)| value.len() as u64).max().unwrap_or_default();
        if write.values.len() > 1 {
            let (count, all) =
                (write.values.len() as u64, write.values.iter().map(|it| it.0.len()).sum());
            self.siblings = (self.siblings.0.max(count), self.siblings.1.max(all));
        }
        if self.largest.0 < bytes {
            self.largest = (bytes, write.name());
        }
    }

    /// A key with a lease gets the time that the lease had left, so that an imported lock still ends.
    fn write_of(&self, item: Item<'_>) -> Option<Write> {
        let millis = |ttl: Option<Micros>| ttl.map(|ttl| ttl.min(TTL_MAX).as_millis());
        let (keyspace, key, values) = match item {
            Item::Strong { shard, key, value, expires, lease } => {
                let end = expires
                    .or_else(|| lease.map(|id| self.leases.get(&id).copied().unwrap_or_default()));
                let ttl = end.map(|end| end - self.clocks.get(&shard).copied().unwrap_or_default());
                ("strong", encoded(key), vec![(Bytes::copy_from_slice(value), millis(ttl))])
            }
            Item::Causal { key, value, .. } => ("causal", encoded(key), vec![(value, None)]),
            Item::Eventual(saved) => {
                let values = saved.values.into_iter().map(|saved| (saved.value, millis(saved.ttl)));
                ("eventual", encoded(&saved.key), values.collect())
            }
            Item::Shard { .. } | Item::Lease { .. } => return None,
        };
        Some(Write { keyspace, key, values })
    }
}

fn check_limit(
    client: &Client,
    Summary { largest: (bytes, key), longest_key, siblings, .. }: &Summary,
) -> Result<(), Exit> {
    let settings: Value = client.call_with_retries(&Request::get("/config"))?.parse()?;
    if let Some(max) = settings["key_bytes_max"].as_u64().filter(|max| max < longest_key) {
        return Err(Exit::misuse(format!(
            "a key has {longest_key} bytes, but this cluster accepts only {max}; nothing was restored. First run kv settings key_bytes_max {longest_key}"
        )));
    }
    // The first sibling replaces all present ones, so the others must not be refused. New revisions need transactions.
    for (name, least) in [("siblings_max", siblings.0), ("transaction_keys_max", 1)] {
        if settings[name].as_u64().is_some_and(|max| max < least) {
            return Err(Exit::misuse(format!(
                "the setting {name} is too low for this backup; nothing was restored. First run kv settings {name} {least}"
            )));
        }
    }
    if SIBLINGS_BYTES_MAX < siblings.1 {
        return Err(Exit::misuse(
            "the siblings of a key are too large to be written again; nothing was restored. Start a new cluster with kv node --restore instead",
        ));
    }
    match settings["value_bytes_max"].as_u64().filter(|max| max < bytes) {
        None => Ok(()),
        Some(max) => Err(Exit::misuse(format!(
            "the value of {key} has {bytes} bytes, but this cluster accepts only {max}; nothing was restored. First run kv settings value_bytes_max {bytes}"
        ))),
    }
}

/// Skips the revisions of the backup, unless it is of this cluster.
fn skip_revisions(client: &Client, summary: &Summary) -> Result<(), Exit> {
    let status: Status = client.call_with_retries(&Request::get("/v1/status"))?.parse()?;
    let Some(cluster) = status.core.cluster.filter(|cluster| cluster.id != summary.cluster) else {
        return Ok(());
    };
    revisions::skip(client, cluster.shards as u32, summary.revision)
}

/// What the writing threads share.
#[derive(Default)]
struct Outcome {
    /// The keys whose write has an unknown outcome.
    unknown: Vec<String>,
    /// The first failure. After it, no thread begins another key.
    failure: Option<Exit>,
}

/// Writes all keys, many at a time, because each waits for the disks of several nodes.
fn write_all(client: &Client, backup: &Backup, summary: &Summary) -> Result<(), Exit> {
    let template = "{wide_bar} {human_pos} of {human_len} keys restored, {eta} left";
    let bar = styled(ProgressBar::new(summary.counts.total()), template);
    let (sender, writes): (SyncSender<Write>, _) = mpsc::sync_channel(CONNECTIONS_MAX);
    let (writes, outcome) = (Mutex::new(writes), Mutex::new(Outcome::default()));
    let next = || lock(&writes).recv().ok();
    let read = thread::scope(|scope| {
        for _ in 0..CONNECTIONS_MAX {
            scope.spawn(|| {
                for write in std::iter::from_fn(next).filter(|_| lock(&outcome).failure.is_none()) {
                    match write.send(client) {
                        Ok(()) => bar.inc(1),
                        Err(exit) => lock(&outcome).note(&write, exit),
                    }
                }
            });
        }
        let sender = sender;
        let send = |write: Write| {
            let is_running = lock(&outcome).failure.is_none();
            (is_running && sender.send(write).is_ok())
                .then_some(())
                .ok_or_else(|| Exit::failed("stopped"))
        };
        backup.read_items(None, |items| {
            items.into_iter().filter_map(|item| summary.write_of(item)).try_for_each(send)
        })
    });
    let Outcome { unknown, failure } = std::mem::take(&mut *lock(&outcome));
    let in_doubt = (!unknown.is_empty()).then(|| {
        Exit::new(
            Kind::Unknown,
            format!("it is unknown whether these keys were written: {}", unknown.join(", ")),
        )
    });
    let exit = match (failure.or_else(|| read.err()), in_doubt) {
        (None, None) => return Ok(()),
        (None, Some(exit)) | (Some(exit), None) => exit,
        (Some(exit), Some(in_doubt)) => exit.and(Some(&in_doubt)).into_kind(Kind::Unknown),
    };
    let restored = bar.position();
    let exit = if restored > 0 { exit.into_kind(Kind::Partial) } else { exit };
    Err(exit.with("restored", restored).with("unknown_keys", unknown).also(&format!(
        "{} keys were restored. You can safely run the command again, which restores all keys",
        HumanCount(restored)
    )))
}

impl Outcome {
    fn note(&mut self, write: &Write, exit: Exit) {
        if exit.kind() == Kind::Unknown {
            self.unknown.push(write.name());
        }
        if exit.kind() != Kind::Unknown || UNKNOWN_MAX <= self.unknown.len() {
            self.failure
                .get_or_insert_with(|| exit.during(&format!("writing the key {}", write.key)));
        }
    }
}

impl Write {
    fn name(&self) -> String {
        format!("{}/{}", self.keyspace, self.key)
    }

    fn send(&self, client: &Client) -> Result<(), Exit> {
        let put = Request::new(Method::PUT, format!("/v1/{}/keys/{}", self.keyspace, self.key));
        // Without a context, the first value replaces all present ones. With an empty context, the others become its
        // siblings. The newest comes last, so that it is the newest again.
        for (number, (value, ttl_ms)) in self.values.iter().rev().enumerate() {
            let context = (number > 0).then(|| Context::default().to_text());
            // Less than a millisecond may be left, but zero is not a valid lifetime.
            let put = put.clone().option("ttl_ms", ttl_ms.map(|ttl| ttl.max(1)));
            client.call_with_retries(&put.header(CONTEXT, context).body(value.clone()))?;
        }
        Ok(())
    }
}

fn lock<T>(shared: &Mutex<T>) -> MutexGuard<'_, T> {
    shared.lock().unwrap_or_else(PoisonError::into_inner)
}
