//! Skips the revisions of another cluster, before its backup is restored into this one.
//!
//! A *revision* is the number of a change to a shard of `strong`. Clients use revisions in conditions and to continue
//! watches, and may remember those of the other cluster. Such a number must match nothing here by chance. So each shard
//! jumps past the old revisions, and each existing key is *touched*: it gets a new revision, and keeps its value.

use std::{panic, thread};

use indicatif::ProgressBar;
use kv_client::ErrorKind;
use kv_client::http::{Method, Request};
use kv_core::model::id::Revision;
use serde_json::json;

use super::with_template;
use crate::api::v1::bodies::strong::{HistoryChange, ShardRevision, StrongPage, StrongRecord};
use crate::cli::client::command_client::CommandClient;
use crate::cli::{Exit, Kind};
use crate::server::clock::SystemClock;

const KEYS_PATH: &str = "/v1/strong/keys";

/// How many keys are touched at a time. The client keeps as many connections to a node open.
const THREADS: usize = 16;

/// Skips the revisions of the other cluster: those up to `last`, where its backup ends, and any that it may have used
/// since the backup.
pub(super) fn skip(client: &CommandClient, shards: u32, last: Revision) -> Result<(), Exit> {
    // A user who may not list the keys is refused before anything changes.
    client.call_with_retries(&Request::get(KEYS_PATH).option("limit", Some(1)))?;

    // This revision is beyond any that the other cluster can have reached after its backup.
    let new_revision = last.after_loss(SystemClock::new().now().wall).0;
    for shard in 0..shards {
        advance(client, shard, new_revision)?;
    }

    // From here on, every write gets a later revision. So the scan need not be a snapshot.
    touch_up_to(client, new_revision).map_err(|exit| {
        exit.during("giving the existing keys new revisions").into_kind(Kind::Partial).advise(
            "Revisions were skipped, but no keys were restored. You can safely run the command again",
        )
    })
}

/// Raises the revision of a shard, and discards its history.
fn advance(client: &CommandClient, shard: u32, new_revision: u64) -> Result<(), Exit> {
    let post_to_history = |name: &str, revision| {
        let body = HistoryChange { revision, shard: Some(shard) };
        client.call_with_retries(
            &Request::new(Method::POST, format!("/v1/strong/history/{name}")).json(&body),
        )
    };

    let ShardRevision { revision, .. } = post_to_history("advance", new_revision)?.parse()?;
    // `Compacted` means that the history is gone already.
    match post_to_history("compact", revision) {
        Err(error) if error.kind() != ErrorKind::Compacted => Err(error.into()),
        _ => Ok(()),
    }
}

/// Touches all keys that have at most this revision, many at a time.
fn touch_up_to(client: &CommandClient, revision: u64) -> Result<(), Exit> {
    let bar =
        with_template(ProgressBar::no_length(), "{spinner} {human_pos} keys got a new revision");
    let mut after = None;
    loop {
        let request = Request::get(KEYS_PATH).option("after", after);
        let StrongPage { mut records, next } = client.call_with_retries(&request)?.parse()?;
        records.retain(|record| record.revision <= revision);
        touch_all(client, &records)?;
        bar.inc(records.len() as u64);

        if next.is_none() {
            return Ok(());
        }
        after = next;
    }
}

/// Divides the records among several threads, which touch them.
fn touch_all(client: &CommandClient, records: &[StrongRecord]) -> Result<(), Exit> {
    let per_thread = records.len().div_ceil(THREADS).max(1);
    thread::scope(|scope| {
        let mut threads = Vec::new();
        for share in records.chunks(per_thread) {
            threads.push(scope.spawn(|| share.iter().try_for_each(|record| touch(client, record))));
        }

        for thread in threads {
            thread.join().unwrap_or_else(|cause| panic::resume_unwind(cause))?;
        }
        Ok(())
    })
}

/// Gives a key a new revision, unless it was written or deleted since the scan.
fn touch(
    client: &CommandClient,
    StrongRecord { key, revision, .. }: &StrongRecord,
) -> Result<(), Exit> {
    let body = json!({
        "if": [{ "key": key, "revision": revision }],
        "then": [{ "touch": { "key": key } }],
    });
    let request = Request::new(Method::POST, "/v1/strong/transaction").json(&body);
    client.call_with_retries(&request)?;
    Ok(())
}
