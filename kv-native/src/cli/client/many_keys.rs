//! `kv export`, `kv import` and `kv delete --prefix`: the commands that go through many keys, with a progress bar.
//!
//! An export prints one *record*, a key with all its values, as a line of JSON, and an import reads such lines. An
//! import passes its records to the `Loader`, which writes them in large requests. Deleting a prefix takes one
//! transaction if all its keys are in one shard of `strong`. Otherwise, the keys are scanned and passed to the loader
//! without values, which deletes them.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Read};
use std::path::Path;
use std::time::Duration;

use indicatif::ProgressBar;
use kv_client::http::{Method, Request, encoded};
use kv_client::{Client, ErrorKind, Outcome, Record, Scan, Step, Transaction};
use serde_json::json;

use super::args::{ImportArgs, KeyArgs, PrefixArgs};
use super::command_client::CommandClient;
use super::get_put_delete::wildcard_advice;
use super::loader::{Loader, keys, load};
use super::record::{AsJson, parse};
use super::scan::{ALL_RECORDS, first_page_request, for_each_page, start_scan};
use crate::api::v1::bodies::auth::KeyspaceName::{self, Causal, Strong};
use crate::api::v1::bodies::leases::LeaseState;
use crate::cli::{Exit, Kind, is_json, json_line, output, report_done, tell, with_template};

/// The mark with which some editors begin a file.
const BYTE_ORDER_MARK: &[u8] = "\u{feff}".as_bytes();

/// The longest line of an import, with room for the largest value if JSON escapes each of its bytes.
const LINE_BYTES_MAX: u64 = 400 << 20;

/// Runs `kv export`.
pub(crate) fn export(args: &PrefixArgs) -> Result<(), Exit> {
    args.target.run(|client| {
        let client = client.for_reads();

        // On a terminal, the records themselves show the progress.
        let bar = if io::stdout().is_terminal() {
            ProgressBar::hidden()
        } else {
            key_counter("exported")
        };
        let scan = start_scan(client, &client.causal(), args, first_page_request(args));
        let exported = for_each_page(scan, ALL_RECORDS, |mut page| {
            replace_leases_by_lifetimes(client, &mut page)?;
            bar.inc(page.len() as u64);
            let lines: String = page.iter().map(|record| json_line(&AsJson(record))).collect();
            output(lines.as_bytes())
        });
        exported.map_err(|exit| match exit.kind() {
            Kind::Unavailable if !args.stale && !exit.is_unanswered() => {
                exit.advise("With --stale, the nodes that can be reached are enough")
            }
            _ => exit,
        })?;

        bar.finish_and_clear();
        tell(&format!("exported {} from {}", keys(bar.position()), args.keyspace.name()));
        Ok(())
    })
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

/// Runs `kv import`.
pub(crate) fn import(ImportArgs { target, keyspace, file }: &ImportArgs) -> Result<(), Exit> {
    let is_piped = file == Path::new("-");
    let name = if is_piped { "standard input".into() } else { file.display().to_string() };
    let mut input: Box<dyn BufRead> = if is_piped {
        Box::new(io::stdin().lock())
    } else {
        let file = File::open(file).map_err(|error| unreadable(&name, &error))?;
        Box::new(BufReader::new(file))
    };
    if is_piped && io::stdin().is_terminal() {
        tell("reading records from the terminal, one per line; end them with Ctrl-D");
    }

    target.run(|client| {
        let feed = |loader: &mut Loader| add_lines(&mut input, &name, *keyspace, loader);
        let count = load(client, &key_counter("imported"), "imported", feed)?;
        let message = format!("imported {} into {}", keys(count), keyspace.name());
        report_done(&json!({ "imported": count }), &message)
    })
}

/// Passes the record in each line to the loader. Errors call the input `name`.
fn add_lines(
    input: &mut impl BufRead,
    name: &str,
    keyspace: KeyspaceName,
    loader: &mut Loader,
) -> Result<(), Exit> {
    let mut line = Vec::new();
    for number in 1.. {
        line.clear();
        let read = input.by_ref().take(LINE_BYTES_MAX).read_until(b'\n', &mut line);
        let length = read.map_err(|error| unreadable(name, &error))?;
        if length == 0 {
            break;
        }
        if line.trim_ascii().is_empty() {
            continue;
        }

        let refused = |reason| {
            Exit::misuse(format!("line {number} of {name} cannot be imported: {reason}"))
                .with("line", number)
        };
        let json = line.strip_prefix(BYTE_ORDER_MARK).unwrap_or(&line).trim_ascii_end();
        let record = parse(json).map_err(refused)?;
        check_fits(keyspace, &record).map_err(refused)?;
        loader.add(keyspace, record, Some(number))?;
    }
    Ok(())
}

fn unreadable(name: &str, error: &io::Error) -> Exit {
    Exit::misuse(format!("{name} cannot be read: {error}"))
}

/// Refuses a record of which the keyspace would lose a part.
fn check_fits(keyspace: KeyspaceName, record: &Record) -> Result<(), String> {
    match keyspace {
        Causal | Strong if record.values.len() > 1 || record.concurrent_delete => {
            Err("it has concurrent writes, which only the eventual keyspace keeps; merge them"
                .into())
        }
        Causal if record.lifetimes.iter().any(Option::is_some) => {
            Err("it has ttl_ms, but the causal keyspace has no lifetimes".into())
        }
        _ => Ok(()),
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
        for record in Scan::new(client.for_reads(), first) {
            let without_values = Record { key: record?.key, ..Record::default() };
            let input_line = None;
            loader.add(keyspace, without_values, input_line)?;
        }
        Ok(())
    })
}

/// A progress bar that counts keys. `done` says what happens to them, such as "imported".
fn key_counter(done: &str) -> ProgressBar {
    let bar = if is_json() { ProgressBar::hidden() } else { ProgressBar::new_spinner() };
    with_template(bar, &format!("{{spinner}} {{human_pos}} keys {done}"))
}
