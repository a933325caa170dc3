//! `kv restore`: writes all keys of a backup to a running cluster, each as a new write.
//!
//! Keys that were deleted since the backup therefore exist again, and keys that it does not contain keep
//! their values. The backup is read several times. The first pass checks it and makes a `Summary`, which is compared with the
//! limits of the cluster, so that nothing is written unless everything fits. If the cluster has keys, the user must
//! then confirm a `Forecast`. The last pass writes the keys.
//!
//! Keys of `eventual` may have *siblings*: several values from concurrent writes, which are all restored. *Leases*,
//! the lifetimes that keys of `strong` share, are not restored. Each such key gets the time that its lease had left.

use std::collections::BTreeMap;
use std::env;
use std::path::Path;
use std::time::Duration;

use bytes::Bytes;
use indicatif::ProgressBar;
use kv_client::Record;
use kv_client::http::Request;
use kv_core::backup::Item;
use kv_core::model::id::{LeaseId, Revision, ShardId};
use kv_core::model::request::SIBLINGS_BYTES_MAX;
use kv_core::model::time::{LogTime, Micros};
use serde_json::json;

use super::forecast::Forecast;
use super::manifest::Counts;
use super::pages::{Backup, Progress};
use super::{revisions, with_template};
use crate::api::http::query::encoded;
use crate::api::v1::bodies::auth::KeyspaceName::{self, Causal, Eventual, Strong};
use crate::cli::client::args::TargetArgs;
use crate::cli::client::command_client::CommandClient;
use crate::cli::client::loader::{Loader, load};
use crate::cli::client::present_keys::{Incoming, PresentKeys};
use crate::cli::client::settings::current_values;
use crate::cli::{Exit, Kind, ask_to_continue, report_done, tell};
use crate::service::status::Status;

/// What the first pass over a backup finds.
#[derive(Default)]
struct Summary {
    /// The id of its cluster.
    cluster: String,
    /// Whether the backup was made without a quorum, so that it may lack acknowledged writes.
    stale: bool,
    counts: Counts,
    /// The highest revision of any shard.
    highest_revision: Revision,
    /// The size of the largest value.
    largest_value_bytes: u64,
    /// The key of that value, as `KEYSPACE/KEY`.
    key_of_largest_value: String,
    /// The size of the longest key in `strong`.
    longest_key_bytes: u64,
    /// The most siblings that a key has.
    most_siblings: u64,
    /// The most bytes that the siblings of a key have together.
    most_sibling_bytes: usize,
    /// The time at which each shard was saved, by its own clock.
    shard_clocks: BTreeMap<ShardId, LogTime>,
    /// When each lease ends, by the clock of its shard.
    lease_ends: BTreeMap<LeaseId, LogTime>,
}

/// Runs `kv restore`. With `yes`, it does not ask for a confirmation.
pub(in crate::cli) fn import(target: &TargetArgs, folder: &Path, yes: bool) -> Result<(), Exit> {
    target.run(|client| {
        let backup = Backup::open(folder, &env::temp_dir())?;
        let summary = summarize(&backup)?;
        check_limits(client, &summary)?;

        let status: Status = client.call_with_retries(&Request::get("/v1/status"))?.parse()?;
        let cluster = status.core.cluster.as_ref();
        let other_cluster = cluster.filter(|cluster| cluster.id != summary.cluster);
        if !yes && has_keys(client)? {
            confirm(client, &backup, &summary, other_cluster.is_some())?;
        }

        match other_cluster {
            None => write_all(client, &backup, &summary)?,
            Some(cluster) => {
                // A revision that a client remembers from the backup's cluster must match no value here.
                revisions::skip(client, cluster.shards as u32, summary.highest_revision)?;
                write_all(client, &backup, &summary).map_err(|exit| {
                    exit.into_kind(Kind::Partial).advise("The revisions of strong were skipped")
                })?;
            }
        }

        let warning = backup.manifest().warning();
        let message = format!("restored {}{warning}", summary.counts.keys());
        report_done(
            &json!({ "keys": summary.counts.by_keyspace(), "stale": summary.stale }),
            &message,
        )
    })
}

fn summarize(backup: &Backup) -> Result<Summary, Exit> {
    let mut summary = Summary { stale: backup.manifest().origin.stale, ..Summary::default() };
    let description = backup.read_items(Progress::Checking, |items| {
        summary.counts.add(&items);
        for item in items {
            summary.add(item);
        }
        Ok(())
    })?;
    Ok(Summary { cluster: description.cluster.to_string(), ..summary })
}

impl Summary {
    fn add(&mut self, item: Item<'_>) {
        if let Item::Strong { key, .. } = &item {
            self.longest_key_bytes = self.longest_key_bytes.max(key.len() as u64);
        }

        match item {
            Item::Shard { shard, revision, clock } => {
                self.highest_revision = self.highest_revision.max(revision);
                self.shard_clocks.insert(shard, clock);
            }
            Item::Lease { id, expires } => {
                self.lease_ends.insert(id, expires);
            }
            item => {
                if let Some((keyspace, record)) = self.record_of(item) {
                    self.note_sizes(keyspace, &record);
                }
            }
        }
    }

    fn note_sizes(&mut self, keyspace: KeyspaceName, record: &Record) {
        let Record { key, values, concurrent_delete, .. } = record;

        // A concurrent delete is written as a sibling, too.
        let siblings = values.len() as u64 + u64::from(*concurrent_delete);
        if siblings > 1 {
            let bytes = values.iter().map(Bytes::len).sum();
            self.most_siblings = self.most_siblings.max(siblings);
            self.most_sibling_bytes = self.most_sibling_bytes.max(bytes);
        }

        let largest = values.iter().map(|value| value.len() as u64).max().unwrap_or_default();
        if self.largest_value_bytes < largest {
            self.largest_value_bytes = largest;
            self.key_of_largest_value = format!("{}/{}", keyspace.name(), encoded(key));
        }
    }

    /// The records to write for some items.
    fn records_of(&self, items: Vec<Item<'_>>) -> Vec<Incoming> {
        let records = items.into_iter().filter_map(|item| self.record_of(item));
        records.map(|(keyspace, record)| Incoming { keyspace, record, line: None }).collect()
    }

    /// The record to write for an item, with its keyspace. `None` if the item is no key.
    fn record_of(&self, item: Item<'_>) -> Option<(KeyspaceName, Record)> {
        let record_with_one_value = |key, value, lifetime| Record {
            key: Bytes::copy_from_slice(key),
            values: vec![value],
            lifetimes: vec![lifetime],
            ..Record::default()
        };

        match item {
            Item::Strong { shard, key, value, expires, lease } => {
                // A key with a lease gets the time that the lease had left, so that an imported lock still ends.
                // A lease that the backup lacks counts as ended.
                let end_of_lease =
                    lease.map(|id| self.lease_ends.get(&id).copied().unwrap_or_default());
                let saved_at = self.shard_clocks.get(&shard).copied().unwrap_or_default();
                let left = expires.or(end_of_lease).map(|end| lifetime_of(end - saved_at));
                Some((Strong, record_with_one_value(key, Bytes::copy_from_slice(value), left)))
            }
            Item::Causal { key, value, .. } => {
                Some((Causal, record_with_one_value(key, value, None)))
            }
            Item::Eventual(mut saved) => {
                // A backup saves a delete that was concurrent with the values as a last, special sibling.
                let concurrent_delete = saved.values.pop_if(|last| last.is_delete()).is_some();
                let mut record = Record { key: saved.key, concurrent_delete, ..Record::default() };
                for sibling in saved.values {
                    record.values.push(sibling.value);
                    record.lifetimes.push(sibling.ttl.map(lifetime_of));
                }
                Some((Eventual, record))
            }
            Item::Shard { .. } | Item::Lease { .. } => None,
        }
    }
}

fn lifetime_of(left: Micros) -> Duration {
    Duration::from_micros(left.0)
}

/// Refuses a backup that the settings of the cluster would not let in completely.
fn check_limits(client: &CommandClient, summary: &Summary) -> Result<(), Exit> {
    let Summary {
        largest_value_bytes: bytes, key_of_largest_value: key, longest_key_bytes, ..
    } = summary;
    let settings = current_values(client)?;

    if let Some(max) = settings["key_bytes_max"].as_u64().filter(|max| max < longest_key_bytes) {
        return Err(Exit::misuse(format!(
            "a key has {longest_key_bytes} bytes, but this cluster accepts only {max}; nothing was restored. First run kv settings key_bytes_max {longest_key_bytes}"
        )));
    }

    let require_at_least = |name: &str, least: u64| match settings[name].as_u64() {
        Some(value) if value < least => Err(Exit::misuse(format!(
            "the setting {name} is too low for this backup; nothing was restored. First run kv settings {name} {least}"
        ))),
        _ => Ok(()),
    };
    // The first sibling that is written deletes the key's present values. If the cluster then refused the other
    // siblings, the key would have neither its present values nor all of the saved ones.
    require_at_least("siblings_max", summary.most_siblings)?;
    // `revisions::skip` needs transactions, to give the existing keys new revisions.
    require_at_least("transaction_keys_max", 1)?;

    if SIBLINGS_BYTES_MAX < summary.most_sibling_bytes {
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

/// Whether any keyspace has keys, or might have some that the user may not list.
fn has_keys(client: &CommandClient) -> Result<bool, Exit> {
    let present = PresentKeys::new(client);
    for keyspace in [Eventual, Strong, Causal] {
        if !present.is_empty(keyspace)? {
            return Ok(true);
        }
    }
    Ok(false)
}

/// Says what the restore would do to the present keys, and asks whether to go on.
fn confirm(
    client: &CommandClient,
    backup: &Backup,
    summary: &Summary,
    is_of_other_cluster: bool,
) -> Result<(), Exit> {
    let mut forecast = Forecast::new(client);
    backup.read_items(Progress::Checking, |items| forecast.add(&summary.records_of(items)))?;

    tell(&format!(
        "this cluster has keys, and the backup has {}, saved at {}",
        summary.counts.keys(),
        backup.manifest().started()
    ));
    tell(&forecast.describe());
    if is_of_other_cluster {
        tell(
            "the backup is of another cluster, so strong would lose its history, and all its keys would get new revisions",
        );
    }

    let is_preapproved = false;
    ask_to_continue("Restore the backup?", is_preapproved)
}

fn write_all(client: &CommandClient, backup: &Backup, summary: &Summary) -> Result<(), Exit> {
    let template = "{wide_bar} {human_pos} of {human_len} keys restored, {eta} left";
    let bar = with_template(ProgressBar::new(summary.counts.total()), template);
    let feed = |loader: &mut Loader| {
        backup.read_items(Progress::Hidden, |items| {
            summary.records_of(items).into_iter().try_for_each(|incoming| loader.add(incoming))
        })?;
        Ok(())
    };
    load(client, &bar, "restored", feed).map(drop)
}
