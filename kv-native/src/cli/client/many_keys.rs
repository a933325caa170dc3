//! `kv export` and `kv delete --prefix`: commands that go through many keys, with a progress bar.
//!
//! An export prints one *record*, a key with all its values, as a line of JSON. Deleting a prefix takes one transaction
//! if all its keys are in one shard of `strong`. Otherwise, the keys are scanned and passed to the `Loader` without
//! values, which deletes them.

use std::collections::BTreeMap;
use std::ffi::OsStr;
use std::io::{self, IsTerminal};
use std::time::Duration;

use indicatif::ProgressBar;
use kv_client::http::{Method, Request, encoded};
use kv_client::{Client, ErrorKind, Outcome, Record, Step, Transaction};
use serde::Serialize;
use serde_json::json;

use super::args::{KeyArgs, PrefixArgs};
use super::command_client::CommandClient;
use super::get_put_delete::wildcard_advice;
use super::loader::{keys, load};
use super::present_keys::Incoming;
use super::record::AsJson;
use super::scan::{ALL_RECORDS, first_page_request, for_each_page, read_page};
use crate::api::v1::bodies::auth::KeyspaceName::{self, Causal, Strong};
use crate::api::v1::bodies::leases::LeaseState;
use crate::cli::{Exit, Kind, is_json, json_line, output, report_done, tell, with_template};

/// One line of an export.
#[derive(Serialize)]
struct Exported<'a> {
    keyspace: KeyspaceName,
    #[serde(flatten)]
    record: AsJson<'a>,
}

/// Runs `kv export`.
pub(crate) fn export(args: &PrefixArgs) -> Result<(), Exit> {
    args.target.run(|client| {
        // On a terminal, the records themselves show the progress.
        let bar = if io::stdout().is_terminal() {
            ProgressBar::hidden()
        } else {
            key_counter("exported")
        };

        // One replica of `causal` alone may lack acknowledged writes.
        let needs_all_replicas = args.keyspace == Causal && !args.stale;
        let first =
            first_page_request(args).option("read", needs_all_replicas.then_some("complete"));
        let read = |request: &Request| read_page(client, args, request);
        let line = |record: &Record| {
            json_line(&Exported { keyspace: args.keyspace, record: AsJson(record) })
        };

        let exported = for_each_page(&first, ALL_RECORDS, read, |mut page| {
            replace_leases_by_lifetimes(client.for_reads(), &mut page)?;
            bar.inc(page.len() as u64);
            let lines: String = page.iter().map(line).collect();
            output(lines.as_bytes())
        });
        exported.map_err(|exit| match exit.kind() {
            Kind::Unavailable if !args.stale && !exit.is_unanswered() => {
                exit.advise("With --stale, the nodes that can be reached are enough")
            }
            _ => exit,
        })?;

        bar.finish_and_clear();
        let count = bar.position();
        let advice = if count == 0 { prefix_advice(&args.prefix) } else { String::new() };
        tell(&format!("exported {} from {}{advice}", keys(count), args.keyspace.name()));
        Ok(())
    })
}

/// What to add to the message of an export that has found no key with its prefix.
fn prefix_advice(prefix: &OsStr) -> String {
    if prefix.is_empty() {
        return String::new();
    }

    let advice = match wildcard_advice(prefix) {
        "" => ". The argument is a prefix of keys; to write a file, run kv export > FILE",
        advice => advice,
    };
    format!(", because no key begins with {prefix:?}{advice}")
}

/// Gives each key with a lease a lifetime: the time that the lease has left. An import creates no leases, so such a
/// key, for example a lock, would otherwise stay for ever.
fn replace_leases_by_lifetimes(client: &Client, page: &mut [Record]) -> Result<(), Exit> {
    let mut leases = BTreeMap::new();
    for record in page {
        let Some(id) = record.lease.clone() else { continue };
        if !leases.contains_key(&id) {
            leases.insert(id.clone(), time_left(client, &id)?);
        }
        record.lifetimes = vec![Some(leases[&id])];
    }
    Ok(())
}

/// How much longer a lease lives; zero if it has ended.
fn time_left(client: &Client, lease: &str) -> Result<Duration, Exit> {
    match client.call_with_retries(&Request::get(format!("/v1/strong/leases/{lease}"))) {
        Ok(response) => Ok(Duration::from_millis(response.parse::<LeaseState>()?.ttl_ms)),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(Duration::ZERO),
        Err(error) => Err(error.into()),
    }
}

/// Runs `kv delete --prefix`. `may_be_empty` is the option `--all`, which allows the empty prefix.
pub(crate) fn delete_prefix(args: &KeyArgs, may_be_empty: bool) -> Result<(), Exit> {
    let keyspace = args.keyspace;
    let prefix = args.key.as_encoded_bytes();
    if prefix.is_empty() && !may_be_empty {
        return Err(Exit::misuse(format!(
            "the empty prefix stands for every key of the {} keyspace; nothing was changed. If you mean that, add --all",
            keyspace.name()
        )));
    }

    args.target.run(|client| {
        let deleted_atomically =
            if keyspace == Strong { delete_atomically(client, prefix)? } else { None };
        let count = match deleted_atomically {
            Some(count) => count,
            None => delete_one_by_one(client, keyspace, prefix)?,
        };

        let how = match deleted_atomically {
            Some(_) => "atomically",
            None => "one by one, so a key that was written meanwhile may remain",
        };
        let advice = if count == 0 { wildcard_advice(&args.key) } else { "" };
        let message = format!("deleted {} from {}, {how}{advice}", keys(count), keyspace.name());
        report_done(&json!({ "deleted": count, "atomic": deleted_atomically.is_some() }), &message)
    })
}

/// Deletes the keys in one transaction, and returns their number. `None` if they may be in several shards.
fn delete_atomically(client: &CommandClient, prefix: &[u8]) -> Result<Option<u64>, Exit> {
    let delete = Transaction::default().then(Step::delete_prefix(prefix));
    let request = Request::new(Method::POST, "/v1/strong/transaction").json(&delete);
    let outcome: Outcome = match client.call_with_retries(&request) {
        Ok(response) => response.parse()?,
        // The node refuses a transaction whose keys may be in several shards.
        Err(error) if error.code() == "invalid_batch" => return Ok(None),
        Err(error) => return Err(error.into()),
    };
    Ok(Some(outcome.results.iter().map(|result| result.count).sum()))
}

fn delete_one_by_one(
    client: &CommandClient,
    keyspace: KeyspaceName,
    prefix: &[u8],
) -> Result<u64, Exit> {
    let first = Request::get(format!("/v1/{}/keys", keyspace.name()))
        .option("prefix", Some(encoded(prefix)))
        .option("values", Some(false))
        // One replica alone may lack keys that were written a moment ago.
        .option("read", (keyspace == Causal).then_some("complete"));

    load(client, &key_counter("deleted"), "deleted", |loader| {
        let read = |request: &Request| client.read(keyspace, request);
        for_each_page(&first, ALL_RECORDS, read, |page| {
            for Record { key, .. } in page {
                let without_values = Record { key, ..Record::default() };
                loader.add(Incoming { keyspace, record: without_values, line: None })?;
            }
            Ok(())
        })?;
        Ok(())
    })
}

/// A progress bar that counts keys. `done` says what happens to them, such as "imported".
pub(super) fn key_counter(done: &str) -> ProgressBar {
    let bar = if is_json() { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
    with_template(bar, &format!("{{spinner}} {{human_pos}} keys {done}"))
}
