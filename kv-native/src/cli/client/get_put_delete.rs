//! `kv get`, `kv put` and `kv delete`.
//!
//! In the `eventual` keyspace, a put or delete replaces what a read returns at that moment. In `strong` it
//! replaces the present value, unless a condition says otherwise.

use std::ffi::OsStr;
use std::fs::{self, File};
use std::io::{self, IsTerminal, Read};
use std::path::Path;

use serde::Serialize;
use serde_json::Value;
use ureq::http::Method;
use ureq::http::header::{IF_MATCH, IF_NONE_MATCH};

use super::args::{KeyArgs, PutArgs, check_options};
use super::record::Record;
use crate::api::http::names::{CONTEXT, RECEIPT};
use crate::api::v1::bodies::auth::KeyspaceName::{Causal, Eventual, Strong};
use crate::cli::{Exit, Kind, is_json, output, report, say};
use crate::client::{Request, Response, encoded, parse};

/// Runs `kv get`.
pub(crate) fn get(args: &KeyArgs, stale: bool, revision: Option<u64>) -> Result<(), Exit> {
    check_options(
        args.keyspace,
        &[("--stale", stale, &[Strong]), ("--revision", revision.is_some(), &[Strong])],
    )?;
    let request = request(args, Method::GET)?
        .option("read", stale.then_some("stale"))
        .option("revision", revision);
    call(args, &request, |response, receipt| {
        let record = Record::of_read(args.key.as_encoded_bytes(), response)?;
        match record.values.as_slice() {
            _ if is_json() => report(&WithReceipt { result: &record, receipt }, "")?,
            // A pipe gets only the bytes of the value.
            [value] if !io::stdout().is_terminal() || value.ends_with(b"\n") => output(value)?,
            values => values.iter().try_for_each(|value| output(&[value, &b"\n"[..]].concat()))?,
        }
        match record.values.len() {
            1 => Ok(()),
            count => Err(Exit::new(
                Kind::Siblings,
                format!("concurrent writes left {count} values; the next kv put replaces them all"),
            )),
        }
    })
}

/// Runs `kv put`.
pub(crate) fn put(args: &KeyArgs, value: Option<&OsStr>, options: &PutArgs) -> Result<(), Exit> {
    check_options(
        args.keyspace,
        &[
            ("--if-absent", options.if_absent, &[Strong]),
            ("--lease", options.lease.is_some(), &[Strong]),
            ("--ttl", options.ttl.is_some(), &[Eventual, Strong]),
        ],
    )?;
    let request = write_request(args, Method::PUT, options.if_match)?
        .header(IF_NONE_MATCH, options.if_absent.then_some("*"))
        .option("lease", options.lease)
        .option("ttl_ms", options.ttl.map(|seconds| seconds.saturating_mul(1_000)));
    let value = match value {
        Some(value) if value != "-" => value.as_encoded_bytes().to_vec(),
        _ => {
            let mut input = Vec::new();
            io::stdin().read_to_end(&mut input).map_err(|error| {
                Exit::misuse(format!("the value cannot be read from standard input: {error}"))
            })?;
            input
        }
    };
    call(args, &request.body(value), print_written)
}

/// Runs `kv delete`.
pub(crate) fn delete(args: &KeyArgs, if_match: Option<u64>) -> Result<(), Exit> {
    call(args, &write_request(args, Method::DELETE, if_match)?, print_written)
}

/// The output of `--json`.
#[derive(Serialize)]
struct WithReceipt<T> {
    #[serde(flatten)]
    result: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt: Option<Value>,
}

/// With `--json`, passes the node's confirmation on.
fn print_written(response: &Response, receipt: Option<Value>) -> Result<(), Exit> {
    let result: serde_json::Map<String, Value> = response.parse()?;
    report(&WithReceipt { result, receipt }, "")
}

fn write_request(args: &KeyArgs, method: Method, if_match: Option<u64>) -> Result<Request, Exit> {
    check_options(args.keyspace, &[("--if-match", if_match.is_some(), &[Strong])])?;
    Ok(request(args, method)?.header(IF_MATCH, if_match.map(|revision| format!("\"{revision}\""))))
}

/// A request with the options that reads and writes have in common.
fn request(args: &KeyArgs, method: Method) -> Result<Request, Exit> {
    check_options(
        args.keyspace,
        &[
            ("--quorum", args.quorum.is_some(), &[Eventual]),
            ("--context", args.context.is_some(), &[Causal]),
        ],
    )?;
    let context = args.context.as_ref().map(|path| {
        let file = File::options().read(true).append(true).create(true).open(path);
        file.and_then(io::read_to_string).map_err(unusable_context)
    });
    let quorum = if method == Method::GET { "r" } else { "w" };
    let key = encoded(args.key.as_encoded_bytes());
    Ok(Request::new(method, format!("/v1/{}/keys/{key}", args.keyspace.name()))
        .option(quorum, args.quorum)
        .option("receipt", args.receipt.then_some(1))
        .timeout_ms(args.timeout_ms)
        .header(CONTEXT, context.transpose()?.as_deref().map(str::trim)))
}

/// Replaces the file of a context in one step. An interrupted write would leave it empty, and the next command
/// would then depend on nothing.
fn store_context(path: &Path, context: &[u8]) -> io::Result<()> {
    // A link or a device must stay what it is.
    if fs::symlink_metadata(path).is_ok_and(|file| !file.is_file()) {
        return fs::write(path, context);
    }
    let new = path.with_added_extension(format!("{}.new", std::process::id()));
    fs::write(&new, context).and_then(|()| fs::rename(&new, path)).inspect_err(|_| {
        // The first error is the one to report.
        let _ = fs::remove_file(&new);
    })
}

/// Sends a request, stores the new context, and passes a successful response to `print` with its receipt.
fn call(
    args: &KeyArgs,
    request: &Request,
    print: impl FnOnce(&Response, Option<Value>) -> Result<(), Exit>,
) -> Result<(), Exit> {
    args.at.run(|client| {
        // A read that finds no value has a context and a receipt, too.
        let response = client.exchange(request)?;
        if let (Some(path), Some(context)) = (&args.context, response.header(CONTEXT)) {
            store_context(path, context.as_ref()).map_err(unusable_context)?;
        }
        let receipt = response.headers.get(RECEIPT).map(|text| parse::<Value>(text.as_bytes()));
        let receipt = receipt.transpose()?;
        if let (Some(receipt), false) = (&receipt, is_json()) {
            say(&receipt.to_string());
        }
        print(response.check(request).map_err(|exit| exit.with("receipt", &receipt))?, receipt)
    })
}

fn unusable_context(error: io::Error) -> Exit {
    Exit::misuse(format!("the --context file cannot be used: {error}"))
}
