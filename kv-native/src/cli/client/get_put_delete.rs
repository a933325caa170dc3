//! `kv get`, `kv put` and `kv delete`: each builds an HTTP request for one key, sends it, and prints the response.
//!
//! In the `eventual` keyspace, a put or delete replaces what a read returns at that moment. In `strong` it replaces the
//! present value, unless `--if-match` or `--if-absent` sets a condition that fails. Two options add to a request:
//!
//! - `--context FILE` keeps the *context*, a record of the writes that the user has seen, from one command to the next.
//!   In `eventual`, a write then replaces only those writes. In `causal`, it takes the place of the user's `Past`.
//! - `--receipt` asks for a *receipt*: the node's report on how it carried out the request, such as which replicas
//!   answered. The receipt goes to standard error, or into the result of `--json`.

use std::ffi::OsStr;
use std::io::{self, IsTerminal};

use kv_client::http::{Method, Request, Response, encoded};
use kv_client::{ErrorKind, Record};
use kv_core::model::settings::{self, Setting};
use kv_core::model::version::Context;
use serde::Serialize;
use serde_json::Value;
use ureq::http::header::{IF_MATCH, IF_NONE_MATCH};

use super::args::{KeyArgs, PutArgs, check_option};
use super::command_client::CommandClient;
use super::context_file::ContextFile;
use super::record::AsJson;
use crate::api::http::names::{CONTEXT, RECEIPT};
use crate::api::v1::bodies::auth::KeyspaceName::{Causal, Eventual, Strong};
use crate::cli::{Exit, Kind, input, is_json, output, report, say, tell, warn};

/// The time limit of the read with which `kv delete` checks whether its key exists.
const EXISTENCE_CHECK_MS: u64 = 250;

/// Runs `kv get`.
pub(crate) fn get(args: &KeyArgs, stale: bool, revision: Option<u64>) -> Result<(), Exit> {
    if stale {
        check_option("--stale", args.keyspace, &[Strong, Causal])?;
    }
    if stale && args.context.is_some() {
        return Err(Exit::misuse("--stale ignores what you have seen; leave out it or --context"));
    }
    if revision.is_some() {
        check_option("--revision", args.keyspace, &[Strong])?;
    }

    let request = base_request(args, Method::GET)?
        .option("read", (stale && args.keyspace == Strong).then_some("stale"))
        .option("revision", revision);
    let memory = if stale { Memory::None } else { Memory::of(args)? };
    run_exchange(args, memory, &request, |response, receipt| {
        let record = Record::of_response(args.key.as_encoded_bytes(), response)?;
        if is_json() {
            report(&WithReceipt { result: AsJson(&record), receipt }, "")?;
        } else {
            print_values(&record)?;
        }

        // A key without a value never gets here, because the node answers with an error. Several values get an exit
        // code of their own, so that a script does not take them for one value.
        match record.values.len() {
            1 => Ok(()),
            count => Err(Exit::new(
                Kind::Siblings,
                format!(
                    "concurrent writes left {count} values under the key {:?}; the next kv put replaces them all",
                    args.key
                ),
            )),
        }
    })
}

/// Prints the values of a key, each followed by a line break.
///
/// A single value gets no line break if it already ends with one, or if the output is not a terminal. So
/// `kv get photo > photo.jpg` writes exactly the bytes that were stored.
fn print_values(record: &Record) -> Result<(), Exit> {
    // A delete was concurrent with the writes of these values, so it has not removed them.
    if record.concurrent_delete {
        warn("a client has deleted this key without having seen what follows");
    }

    if let [value] = record.values.as_slice()
        && (!io::stdout().is_terminal() || value.ends_with(b"\n"))
    {
        return output(value);
    }
    for value in &record.values {
        output(&[value, &b"\n"[..]].concat())?;
    }
    Ok(())
}

/// Runs `kv put`.
pub(crate) fn put(args: &KeyArgs, value: &OsStr, options: &PutArgs) -> Result<(), Exit> {
    if options.if_absent {
        check_option("--if-absent", args.keyspace, &[Strong])?;
    }
    if options.lease.is_some() {
        check_option("--lease", args.keyspace, &[Strong])?;
    }
    if options.ttl.is_some() {
        check_option("--ttl", args.keyspace, &[Eventual, Strong])?;
    }

    let request = write_request(args, Method::PUT, options.if_match)?
        .header(IF_NONE_MATCH, options.if_absent.then_some("*"))
        .option("lease", options.lease)
        .option("ttl_ms", options.ttl.map(|ttl| ttl.as_millis()));
    let memory = Memory::of(args)?;
    let value = if value == "-" { read_value()? } else { value.as_encoded_bytes().to_vec() };
    run_exchange(args, memory, &request.body(value), print_written)
}

/// Reads all of standard input, unless that is more than any cluster accepts.
fn read_value() -> Result<Vec<u8>, Exit> {
    if io::stdin().is_terminal() {
        tell("reading the value from the terminal; end it with Ctrl-D");
    }

    let settings::Kind::Number { max, .. } = Setting::ValueBytesMax.spec().kind else {
        unreachable!("a size is a number");
    };
    let value = input::read_bytes(io::stdin(), max).map_err(|error| {
        Exit::misuse(format!(
            "the value cannot be read from standard input: {error}; nothing was changed"
        ))
    })?;

    // In `program | kv put key -`, a program that fails usually prints nothing. That must not erase the key's value.
    if value.is_empty() {
        return Err(Exit::misuse(
            "standard input is empty; nothing was changed. To store an empty value, give '' in place of -",
        ));
    }
    Ok(value)
}

/// Runs `kv delete`.
///
/// A delete also succeeds if there is no value, so that it can be repeated. That hides a mistyped key or a forgotten
/// keyspace, so the command reads first, and warns.
pub(crate) fn delete(args: &KeyArgs, if_match: Option<u64>) -> Result<(), Exit> {
    let request = write_request(args, Method::DELETE, if_match)?;
    let memory = Memory::of(args)?;
    args.target.run(|client| {
        let was_absent = !is_json() && is_absent(client, args, &memory);
        exchange(client, args, memory, &request, print_written)?;

        if was_absent {
            let keyspace = args.keyspace.name();
            let is_folder = args.key.as_encoded_bytes().ends_with(b"/");
            let advice = if is_folder {
                "; --prefix deletes the keys that begin with it"
            } else {
                wildcard_advice(&args.key)
            };
            warn(&format!(
                "the {keyspace} keyspace had no value under the key {:?}{advice}",
                args.key
            ));
        }
        Ok(())
    })
}

/// Whether a quick read finds no value. A read that fails tells nothing.
fn is_absent(client: &CommandClient, args: &KeyArgs, memory: &Memory) -> bool {
    let read = Request::get(path_of(args)).timeout_ms(Some(EXISTENCE_CHECK_MS));
    memory.call(client, args, &read).is_err_and(|error| error.kind() == ErrorKind::NotFound)
}

/// What to add to a message about a key or a prefix that matched nothing. Empty unless it looks like a pattern.
pub(super) fn wildcard_advice(key: &OsStr) -> &'static str {
    if key.as_encoded_bytes().ends_with(b"*") {
        "; * is not a wildcard. Leave it out: kv scan and kv delete --prefix take the beginning of keys"
    } else {
        ""
    }
}

/// The output of `--json`.
#[derive(Serialize)]
struct WithReceipt<T> {
    #[serde(flatten)]
    result: T,
    #[serde(skip_serializing_if = "Option::is_none")]
    receipt: Option<Value>,
}

/// Prints the node's response to a write if `--json` was given. Otherwise, a successful write prints nothing, unless
/// it has fewer copies than usual.
fn print_written(response: &Response, receipt: Option<Value>) -> Result<(), Exit> {
    let result: serde_json::Map<String, Value> = response.parse()?;

    // Only `causal` has these fields.
    let number = |name| result.get(name).and_then(Value::as_u64);
    if let (Some(copies), Some(wanted)) = (number("copies"), number("copies_wanted"))
        && copies < wanted
    {
        warn("the write has only one copy so far, because no other replica has confirmed it");
    }
    report(&WithReceipt { result, receipt }, "")
}

/// A request for a put or delete. With `if_match`, the write succeeds only if the value still has that revision.
fn write_request(args: &KeyArgs, method: Method, if_match: Option<u64>) -> Result<Request, Exit> {
    if if_match.is_some() {
        check_option("--if-match", args.keyspace, &[Strong])?;
    }

    // HTTP requires the quotes around the value of `If-Match`.
    let etag = if_match.map(|revision| format!("\"{revision}\""));
    Ok(base_request(args, method)?.header(IF_MATCH, etag))
}

/// A request with the options that reads and writes have in common.
fn base_request(args: &KeyArgs, method: Method) -> Result<Request, Exit> {
    if args.quorum.is_some() {
        check_option("--quorum", args.keyspace, &[Eventual])?;
    }

    // `--timeout` and `--timeout-ms` set the same limit, and the parser allows only one of the two.
    let time_limit = args.timeout.or(args.timeout_ms);
    let quorum_parameter = if method == Method::GET { "r" } else { "w" };

    Ok(Request::new(method, path_of(args))
        .option(quorum_parameter, args.quorum)
        .option("receipt", args.receipt.then_some(1))
        .timeout_ms(time_limit.map(|limit| limit.as_millis() as u64)))
}

/// Where a command finds what the user has seen.
enum Memory {
    /// The file of `--context`.
    File(ContextFile),
    /// The past that the commands keep by themselves, which concerns only `causal`.
    Past,
    None,
}

impl Memory {
    fn of(args: &KeyArgs) -> Result<Self, Exit> {
        let Some(path) = &args.context else { return Ok(Self::Past) };
        check_option("--context", args.keyspace, &[Eventual, Causal])?;
        Ok(Self::File(ContextFile::open(path, args.keyspace)?))
    }

    /// Sends a request with its context.
    fn call(
        &self,
        client: &CommandClient,
        args: &KeyArgs,
        request: &Request,
    ) -> kv_client::Result<Response> {
        let call = |request: &Request| client.call(request);
        let file = match self {
            Self::File(file) => file,
            Self::Past => return client.past().carry(args.keyspace, request, call),
            Self::None => return call(request),
        };

        let context = match args.keyspace {
            // In `eventual`, a context only says what a write replaces. A read receives one, but sends none.
            Eventual if !request.is_write() => None,
            // A write without a context would replace all values. With an empty context, it replaces none.
            Eventual if file.context.is_empty() => Some(Context::default().to_text()),
            _ => Some(file.context.clone()),
        };
        call(&request.clone().header(CONTEXT, context))
    }
}

fn path_of(args: &KeyArgs) -> String {
    let key = encoded(args.key.as_encoded_bytes());
    format!("/v1/{}/keys/{key}", args.keyspace.name())
}

/// Runs a command that is one [`exchange`].
fn run_exchange(
    args: &KeyArgs,
    memory: Memory,
    request: &Request,
    print: impl FnOnce(&Response, Option<Value>) -> Result<(), Exit>,
) -> Result<(), Exit> {
    args.target.run(|client| exchange(client, args, memory, request, print))
}

/// Sends a request, stores the new context, and passes a successful response to `print` with its receipt.
fn exchange(
    client: &CommandClient,
    args: &KeyArgs,
    mut memory: Memory,
    request: &Request,
    print: impl FnOnce(&Response, Option<Value>) -> Result<(), Exit>,
) -> Result<(), Exit> {
    let result = memory.call(client, args, request);

    // A read that finds no value has a context and a receipt, too.
    let response = match &result {
        Ok(response) => Some(response),
        Err(error) => error.response(),
    };
    if let (Memory::File(file), Some(response)) = (&mut memory, response) {
        file.update(response)?;
    }

    let receipt = response.and_then(|response| response.header(RECEIPT));
    let receipt: Option<Value> = receipt.and_then(|text| text.parse().ok());
    if let Some(receipt) = &receipt
        && !is_json()
    {
        say(&receipt.to_string());
    }

    let response = result.map_err(|error| Exit::from(error).with("receipt", &receipt))?;
    print(&response, receipt)
}
