//! `kv backup`: saves all keys of a cluster, page by page.
//!
//! Its scans are complete: they reflect everything that was acknowledged before they began, or they fail.
//! Clients can write meanwhile, so a backup is not a snapshot: if a key changes while the backup is made, it
//! contains the old or the new value.

use std::collections::BTreeMap;
use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use indicatif::ProgressBar;
use kv_core::model::request::strong::TTL_MAX;
use serde::Deserialize;
use serde_json::json;

use super::{FORMAT, KeyFile, Manifest, Record, Summary, file_of, styled};
use crate::api::v1::bodies::leases::LeaseState;
use crate::cli::client::args::AtArgs;
use crate::cli::client::{Client, Request};
use crate::cli::{Exit, Kind, confirm};
use crate::server::disk::{make_folder, sync_folder};

/// The lifetime that a stale backup gives a key whose lease cannot be read without a majority.
const UNKNOWN_LEASE_MS: u64 = 3_600_000;

/// Runs `kv backup`.
pub(crate) fn backup(at: &AtArgs, folder: &Path, stale: bool) -> Result<(), Exit> {
    Client::run(at, |client| {
        prepare(folder)?;
        let bar = styled(ProgressBar::no_length(), "{spinner} {human_pos} keys saved");
        let saved = save(client, folder, stale, &bar);
        bar.finish_and_clear();
        let name = folder.to_string_lossy();
        let saved = saved.map_err(|exit| match exit.kind() {
            Kind::Unavailable if !stale => exit.also("--stale saves what can be reached"),
            _ => exit,
        });
        let manifest = saved.map_err(|exit| match prepare(folder) {
            Ok(()) => exit.also("nothing was saved"),
            Err(_) => exit.into_kind(Kind::Partial).also(&format!(
                "the backup is incomplete; delete {name} before you run the command again"
            )),
        })?;
        let message = format!("saved {} in {name}{}", manifest.totals(), manifest.warning());
        confirm(&json!({ "folder": name, "keys": manifest.counts(), "stale": stale }), &message)
    })
}

/// Creates the folder if necessary, and checks that it is empty.
fn prepare(folder: &Path) -> Result<(), Exit> {
    let entries = make_folder(folder).and_then(|()| fs::read_dir(folder));
    match entries.map_err(|error| cannot_write(folder, &error))?.next() {
        None => Ok(()),
        Some(_) => Err(Exit::misuse(format!(
            "{} is not empty; nothing was changed. Choose a new folder, or delete this one if it contains only an interrupted backup",
            folder.display()
        ))),
    }
}

/// Saves all keyspaces, and then the manifest.
fn save(client: &Client, folder: &Path, stale: bool, bar: &ProgressBar) -> Result<Manifest, Exit> {
    let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let save = |keyspace, fresh| {
        save_keys(client, folder, (keyspace, if stale { "stale" } else { fresh }), bar)
    };
    let manifest = Manifest {
        format: FORMAT,
        started_s: started.as_secs(),
        stale,
        eventual: save("eventual", "complete")?,
        strong: save("strong", "linearizable")?,
        causal: Some(save("causal", "complete")?),
    };
    let written = manifest.write(folder).and_then(|()| sync_folder(folder));
    written.map_err(|error| cannot_write(folder, &error))?;
    Ok(manifest)
}

fn save_keys(
    client: &Client,
    folder: &Path,
    (keyspace, read): (&str, &str),
    bar: &ProgressBar,
) -> Result<Summary, Exit> {
    let path = file_of(folder, keyspace);
    let failed = |error: io::Error| cannot_write(&path, &error);
    let read_page = |after: Option<String>| {
        let request = Request::get(format!("/v1/{keyspace}/keys"))
            .option("read", Some(read))
            .option("after", after);
        client.call_with_retries(&request)?.parse::<Page>()
    };
    // Read before the file is created: if the node cannot be asked at all, the folder stays empty.
    let mut page = read_page(None)?;
    let mut file = KeyFile::create(&path).map_err(failed)?;
    loop {
        replace_leases(client, &mut page.records, read == "stale")?;
        file.add(&page.records).map_err(failed)?;
        bar.inc(page.records.len() as u64);
        let Some(next) = page.next else { break };
        page = read_page(Some(next))?;
    }
    file.finish().map_err(failed)
}

/// Gives each key with a lease the time that this has left, so that a restored lock still ends.
fn replace_leases(client: &Client, records: &mut [Record], stale: bool) -> Result<(), Exit> {
    let mut known = BTreeMap::new();
    let mut time_left = |id: &str| {
        if let Some(left) = known.get(id) {
            return Ok(*left);
        }
        let left =
            match client.fetch::<LeaseState>(&Request::get(format!("/v1/strong/leases/{id}"))) {
                Ok(lease) => Some(lease.ttl_ms.min(TTL_MAX.as_millis())),
                Err(exit) if exit.kind() == Kind::NotFound => None,
                Err(exit) if stale && exit.kind() == Kind::Unavailable => Some(UNKNOWN_LEASE_MS),
                Err(exit) => return Err(exit),
            };
        known.insert(id.to_owned(), left);
        Ok(left)
    };
    let read_again = |key: &str| {
        let request =
            Request::get("/v1/strong/keys").option("prefix", Some(key)).option("limit", Some(1));
        let page = client.call_with_retries(&request)?.parse::<Page>()?;
        Ok(page.records.into_iter().find(|record| record.key() == key))
    };
    records.iter_mut().try_for_each(|record| replace_lease(record, &mut time_left, read_again))
}

/// If the lease of a record has ended meanwhile, its key may have moved to another one before, and must not be lost.
fn replace_lease(
    record: &mut Record,
    mut time_left: impl FnMut(&str) -> Result<Option<u64>, Exit>,
    mut read_again: impl FnMut(&str) -> Result<Option<Record>, Exit>,
) -> Result<(), Exit> {
    while let Record::Strong { key, lease, ttl_ms, .. } = record
        && let Some(id) = lease.take()
    {
        let left = time_left(&id)?;
        *ttl_ms = Some(left.unwrap_or(0));
        let has_moved =
            |it: &Record| !matches!(it, Record::Strong { lease: Some(other), .. } if *other == id);
        if left.is_none()
            && let Some(current) = read_again(key)?.filter(has_moved)
        {
            *record = current;
        }
    }
    Ok(())
}

/// A page of a scan.
#[derive(Deserialize)]
struct Page {
    records: Vec<Record>,
    /// The key after which the next page begins. The last page has none.
    next: Option<String>,
}

fn cannot_write(path: &Path, error: &io::Error) -> Exit {
    Exit::misuse(format!("{} cannot be written: {error}", path.display()))
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};

    use super::*;

    /// What is saved of a key whose lease 1 has ended, if this is its record now. Lease 2 has 500 ms left.
    fn saved(current_lease: Option<Value>) -> Value {
        let record = |lease: Value| {
            let fields = json!({ "key": "k", "value_base64": "", "revision": 2, "lease": lease });
            serde_json::from_str::<Record>(&fields.to_string()).unwrap()
        };
        let mut scanned = record(json!("1"));
        let time_left = |id: &str| Ok((id == "2").then_some(500));
        assert!(
            replace_lease(&mut scanned, time_left, |_| Ok(current_lease.clone().map(record)))
                .is_ok()
        );
        serde_json::to_value(scanned).unwrap()["ttl_ms"].take()
    }

    #[test]
    fn a_key_that_has_left_its_lease_is_saved_although_the_lease_has_ended() {
        assert_eq!(saved(Some(json!("2"))), 500);
        assert_eq!(saved(Some(Value::Null)), Value::Null);
        assert_eq!(saved(None), 0);
    }
}
