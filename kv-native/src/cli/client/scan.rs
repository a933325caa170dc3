//! `kv scan`: prints many keys, one per line.
//!
//! A node returns the keys in *pages*, one for each request. The command prints each page as it arrives, except with
//! `--separator`, which lists one level of a tree: with `/`, the keys `a/1`, `a/2` and `b` are printed as `a/` and `b`.
//!
//! In `causal`, the scan sees no less than the user's earlier commands, or than the file of `--context` says. Other
//! commands share the functions that read the pages.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_client::Record;
use kv_client::http::{Request, Response, encoded};
use serde::Deserialize;
use serde_json::json;

use super::args::{PrefixArgs, ScanArgs, check_option};
use super::command_client::CommandClient;
use super::context_file::ContextFile;
use super::get_put_delete::wildcard_advice;
use super::record::{AsJson, lines, printed, text_or_base64_field};
use crate::api::http::names::CONTEXT;
use crate::api::v1::bodies::auth::KeyspaceName::{Causal, Eventual, Strong};
use crate::cli::{Exit, is_json, json_line, output, report, warn};

/// The most keys that are asked for at once.
const PAGE_KEYS: u32 = 1_000;

/// The `limit` of a scan that runs to its end.
pub(super) const ALL_RECORDS: Option<u32> = None;

/// The response to one request of a scan.
#[derive(Deserialize)]
struct Page {
    records: Vec<Record>,
    /// Where the next page begins, if there is one.
    next: Option<String>,
}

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

    let open = |path| ContextFile::open(path, Causal);
    let mut file = args.context.as_deref().map(open).transpose()?;
    args.keys.target.run(|client| {
        let read = |request: &Request| {
            let Some(file) = &mut file else { return read_page(client, &args.keys, request) };
            let request = request.clone().header(CONTEXT, Some(&file.context));
            let response = client.call_with_retries(&request)?;
            file.update(&response)?;
            Ok(response)
        };
        match &args.separator {
            Some(separator) => print_level(args, &first, read, separator),
            None => print_records(args, &first, read),
        }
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

/// Reads a page of these keys. A stale one does not depend on the user's past.
pub(super) fn read_page(
    client: &CommandClient,
    keys: &PrefixArgs,
    request: &Request,
) -> Result<Response, Exit> {
    if keys.stale {
        Ok(client.call_with_retries(request)?)
    } else {
        client.read(keys.keyspace, request)
    }
}

/// Passes the pages of a scan to `take`, up to a limit, and returns the number of records. `read` sends the request
/// `first`, and those for the further pages.
pub(super) fn for_each_page(
    first: &Request,
    limit: Option<u32>,
    mut read: impl FnMut(&Request) -> Result<Response, Exit>,
    mut take: impl FnMut(Vec<Record>) -> Result<(), Exit>,
) -> Result<usize, Exit> {
    let limit = limit.map_or(usize::MAX, |limit| limit as usize);
    let mut count = 0;
    let mut request = first.clone();
    loop {
        let Page { mut records, next } = match read(&request).and_then(|page| Ok(page.parse()?)) {
            Ok(page) => page,
            Err(exit) if count > 0 => return Err(exit.also("the scan is incomplete")),
            Err(exit) => return Err(exit),
        };

        records.truncate(limit - count);
        count += records.len();
        take(records)?;

        if next.is_none() || count == limit {
            return Ok(count);
        }
        request = first.clone().option("after", next);
    }
}

fn print_records(
    args: &ScanArgs,
    first: &Request,
    read: impl FnMut(&Request) -> Result<Response, Exit>,
) -> Result<(), Exit> {
    let print = |page: Vec<Record>| {
        let text: String = page.iter().map(|record| record_text(args, record)).collect();
        output(text.as_bytes())
    };
    let count = for_each_page(first, args.limit, read, print)?;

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
fn print_level(
    args: &ScanArgs,
    first: &Request,
    read: impl FnMut(&Request) -> Result<Response, Exit>,
    separator: &str,
) -> Result<(), Exit> {
    let prefix_bytes = args.keys.prefix.len();
    let beginning_of = |Record { key, .. }: Record| {
        let after_prefix = key.get(prefix_bytes..).unwrap_or_default();
        match memchr::memmem::find(after_prefix, separator.as_bytes()) {
            Some(offset) => key.slice(..prefix_bytes + offset + separator.len()),
            None => key,
        }
    };

    let mut beginnings = BTreeSet::new();
    for_each_page(first, ALL_RECORDS, read, |page| {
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
