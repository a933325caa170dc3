//! `kv scan`: prints many keys, one per line.
//!
//! A node returns the keys in *pages*, one for each request. The command prints each page as it arrives, except with
//! `--separator`, which lists one level of a tree: with `/`, the keys `a/1`, `a/2` and `b` are printed as `a/` and `b`.
//!
//! In `causal`, the scan carries a *context*, the record of what the user has seen, which `--context` keeps in a file.
//! `kv export` shares the functions that read the pages.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_client::http::{Request, encoded};
use kv_client::{Client, Record, Scan};
use serde_json::json;

use super::args::{PrefixArgs, ScanArgs, check_option};
use super::context_file;
use super::get_put_delete::wildcard_advice;
use super::record::{AsJson, lines, printed, text_or_base64_field};
use crate::api::v1::bodies::auth::KeyspaceName::{Causal, Eventual, Strong};
use crate::cli::{Exit, is_json, json_line, output, report, warn};

/// The most keys that are asked for at once.
const PAGE_KEYS: u32 = 1_000;

/// The `limit` of a scan that runs to its end.
pub(super) const ALL_RECORDS: Option<u32> = None;

/// Runs `kv scan`.
pub(crate) fn scan(args: &ScanArgs) -> Result<(), Exit> {
    check_options(args)?;

    // A small limit needs only a small page. With a separator, however, the limit counts printed lines, and not keys.
    let page_keys =
        if args.separator.is_none() { args.limit.filter(|limit| *limit < PAGE_KEYS) } else { None };
    let needs_no_values = args.count || args.keys_only || args.separator.is_some();
    let first = first_page_request(&args.keys)
        .option("end", args.end.as_ref().map(|end| encoded(end.as_encoded_bytes())))
        .option("revision", args.revision)
        .option("local", args.local.then_some(true))
        .option("limit", page_keys)
        .option("values", needs_no_values.then_some(false));

    let context = args.context.as_deref().map(context_file::load).transpose()?;
    args.keys.target.run(|client| {
        let client = client.for_reads();
        let causal = client.causal().with_context(&context.unwrap_or_default());
        let scan = start_scan(client, &causal, &args.keys, first);
        let printed = match &args.separator {
            Some(separator) => print_level(args, scan, separator),
            None => print_records(args, scan),
        };

        // The context is stored even after a failure, because the user has seen the pages before it.
        let stored = match &args.context {
            Some(path) => context_file::store(path, &causal.context()),
            None => Ok(()),
        };
        printed.and(stored)
    })
}

/// Refuses the options that do not fit the keyspace or the addresses.
fn check_options(args: &ScanArgs) -> Result<(), Exit> {
    let keyspace = args.keys.keyspace;
    if args.end.is_some() {
        check_option("--end", keyspace, &[Strong])?;
    }
    if args.revision.is_some() {
        check_option("--revision", keyspace, &[Strong])?;
    }
    if args.local {
        check_option("--local", keyspace, &[Eventual])?;
    }
    if args.context.is_some() {
        check_option("--context", keyspace, &[Causal])?;
    }

    if args.local && args.keys.target.addr.len() > 1 {
        return Err(Exit::misuse(
            "--local lists the keys of one node; give --addr only one address",
        ));
    }
    Ok(())
}

/// The request for the first page of these keys.
pub(super) fn first_page_request(
    PrefixArgs { keyspace, stale, prefix, .. }: &PrefixArgs,
) -> Request {
    Request::get(format!("/v1/{}/keys", keyspace.name()))
        .option("prefix", Some(encoded(prefix.as_encoded_bytes())))
        .option("read", stale.then_some("stale"))
}

/// The scan that begins with the request `first`. In the `causal` keyspace, the scan sends and updates the context that
/// the argument `causal` holds, unless the user has allowed stale reads.
pub(super) fn start_scan(
    client: &Client,
    causal: &kv_client::Causal,
    keys: &PrefixArgs,
    first: Request,
) -> Scan {
    let scan = Scan::new(client, first);
    if keys.keyspace == Causal && !keys.stale { causal.scan_with(scan) } else { scan }
}

/// Passes the pages of a scan to `take`, up to a limit, and returns the number of records.
pub(super) fn for_each_page(
    mut scan: Scan,
    limit: Option<u32>,
    mut take: impl FnMut(Vec<Record>) -> Result<(), Exit>,
) -> Result<usize, Exit> {
    let limit = limit.map_or(usize::MAX, |limit| limit as usize);
    let mut count = 0;
    while count < limit {
        let mut records = match scan.next_page() {
            Ok(Some(records)) => records,
            Ok(None) => break,
            Err(error) if count > 0 => return Err(Exit::from(error).also("the scan is incomplete")),
            Err(error) => return Err(error.into()),
        };

        records.truncate(limit - count);
        count += records.len();
        take(records)?;
    }
    Ok(count)
}

fn print_records(args: &ScanArgs, scan: Scan) -> Result<(), Exit> {
    let print = |page: Vec<Record>| {
        let text: String = page.iter().map(|record| record_text(args, record)).collect();
        output(text.as_bytes())
    };
    let count = for_each_page(scan, args.limit, print)?;

    // There is advice only if the prefix ends in `*`, which the user may have meant as a wildcard.
    let advice = wildcard_advice(&args.keys.prefix);
    if count == 0 && !advice.is_empty() {
        warn(&format!("no key begins with {:?}{advice}", args.keys.prefix));
    }
    if args.count { report(&json!({ "count": count }), &format!("{count}\n")) } else { Ok(()) }
}

/// What the options print for one record.
fn record_text(args: &ScanArgs, record: &Record) -> String {
    if args.count {
        return String::new();
    }
    if args.keys_only {
        return key_line(&record.key);
    }
    if is_json() {
        return json_line(&AsJson(record));
    }

    if record.concurrent_delete {
        warn(&format!("a concurrent write has deleted {}", printed(&record.key)));
    }
    lines(record).collect()
}

/// Prints one level of the tree: each key is cut after the first separator that follows the prefix, and each result is
/// printed once, in ascending order. This reads all keys first, because only `strong` lists them in order.
fn print_level(args: &ScanArgs, scan: Scan, separator: &str) -> Result<(), Exit> {
    let prefix_bytes = args.keys.prefix.len();
    let beginning_of = |Record { key, .. }: Record| {
        let after_prefix = key.get(prefix_bytes..).unwrap_or_default();
        match memchr::memmem::find(after_prefix, separator.as_bytes()) {
            Some(offset) => key.slice(..prefix_bytes + offset + separator.len()),
            None => key,
        }
    };

    let mut beginnings = BTreeSet::new();
    for_each_page(scan, ALL_RECORDS, |page| {
        beginnings.extend(page.into_iter().map(beginning_of));
        Ok(())
    })?;

    let limit = args.limit.map_or(usize::MAX, |limit| limit as usize);
    let text: String = beginnings.iter().take(limit).map(key_line).collect();
    output(text.as_bytes())
}

fn key_line(key: &Bytes) -> String {
    if is_json() { json_line(&text_or_base64_field("key", key)) } else { printed(key) + "\n" }
}
