//! `kv restore`: writes all keys of a backup to a cluster, each as a new write.
//!
//! Keys that were deleted since the backup therefore exist again, and keys that it does not contain stay as
//! they are.
//!
//! A write with an unknown outcome is not repeated. The restore continues with the other keys, and names that key
//! at the end.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Lines};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::{slice, thread};

use indicatif::{HumanCount, ProgressBar};
use kv_core::model::version::Context;
use serde_json::json;
use ureq::http::Method;

use super::{Manifest, Record, file_of, styled};
use crate::api::http::names::CONTEXT;
use crate::cli::client::args::AtArgs;
use crate::cli::client::node::CONNECTIONS_MAX;
use crate::cli::client::{Client, Request};
use crate::cli::{Exit, Kind, confirm};

/// The restore stops after this many writes with an unknown outcome. A node that fails causes at most one for each
/// connection.
const UNKNOWN_MAX: usize = 4 * CONNECTIONS_MAX;

/// Runs `kv restore`.
pub(crate) fn restore(at: &AtArgs, folder: &Path) -> Result<(), Exit> {
    Client::run(at, |client| run(client, folder))
}

fn run(client: &Client, folder: &Path) -> Result<(), Exit> {
    let manifest = Manifest::read(folder)?;
    let keys = manifest.keyspaces().map(|(_, file)| file.keys).fold(0, u64::saturating_add);
    let bar = styled(ProgressBar::new(keys), "{wide_bar} {human_pos} of {human_len} keys checked");
    let checked = manifest.check(folder, &bar);
    bar.finish_and_clear();
    checked?;

    let template = "{wide_bar} {human_pos} of {human_len} keys restored, {eta} left";
    let bar = styled(ProgressBar::new(keys), template);
    let mut unknown = Vec::new();
    let written = manifest.keyspaces().try_for_each(|(keyspace, _)| {
        write_keys(client, &file_of(folder, keyspace), &bar, &mut unknown)
    });
    // Read first, because the end of a progress bar sets its position.
    let restored = bar.position();
    bar.finish_and_clear();
    let in_doubt = (!unknown.is_empty()).then(|| {
        Exit::new(
            Kind::Unknown,
            format!("it is unknown whether these keys were written: {}", unknown.join(", ")),
        )
    });
    let exit = match (written, in_doubt) {
        (Ok(()), None) => {
            let message = format!("restored {}{}", manifest.totals(), manifest.warning());
            return confirm(
                &json!({ "keys": manifest.counts(), "stale": manifest.stale }),
                &message,
            );
        }
        (Ok(()), Some(exit)) | (Err(exit), None) => exit,
        (Err(exit), Some(in_doubt)) => exit.and(Some(&in_doubt)).into_kind(Kind::Unknown),
    };
    let exit = if restored > 0 { exit.into_kind(Kind::Partial) } else { exit };
    Err(exit.with("restored", restored).with("unknown_keys", unknown).also(&format!(
        "{} keys were restored. You can safely run the command again, which restores all keys",
        HumanCount(restored)
    )))
}

/// What the threads share.
struct Work<'a> {
    /// The keys whose write has an unknown outcome, as `KEYSPACE/KEY`.
    unknown: &'a mut Vec<String>,
    lines: Lines<BufReader<File>>,
    /// The first failure. After it, no thread begins another key.
    failure: Option<Exit>,
}

/// Writes all keys of a file, many at a time, because each waits for the disks of several nodes.
fn write_keys(
    client: &Client,
    path: &Path,
    bar: &ProgressBar,
    unknown: &mut Vec<String>,
) -> Result<(), Exit> {
    let unreadable =
        |error: io::Error| Exit::misuse(format!("{} cannot be read: {error}", path.display()));
    let lines = BufReader::new(File::open(path).map_err(unreadable)?).lines();
    let work = Mutex::new(Work { unknown, lines, failure: None });
    let next_line = || {
        let mut work = lock(&work);
        if work.failure.is_some() { None } else { work.lines.next() }
    };
    let write_line = |line: io::Result<String>| {
        let record = line.and_then(|line| Ok(serde_json::from_str::<Record>(&line)?));
        let record = record.map_err(unreadable)?;
        let Err(exit) = write(client, &record) else {
            bar.inc(1);
            return Ok(());
        };
        if exit.kind() == Kind::Unknown {
            let mut work = lock(&work);
            work.unknown.push(format!("{}/{}", record.keyspace(), record.key()));
            if work.unknown.len() < UNKNOWN_MAX {
                return Ok(());
            }
        }
        Err(exit.during(&format!("writing the key {}", record.key())))
    };
    thread::scope(|scope| {
        for _ in 0..CONNECTIONS_MAX {
            scope.spawn(|| {
                while let Some(line) = next_line() {
                    if let Err(exit) = write_line(line) {
                        lock(&work).failure.get_or_insert(exit);
                    }
                }
            });
        }
    });
    let failure = lock(&work).failure.take();
    failure.map_or(Ok(()), Err)
}

fn lock<T>(work: &Mutex<T>) -> MutexGuard<'_, T> {
    work.lock().unwrap_or_else(PoisonError::into_inner)
}

/// Writes a key with all its values.
fn write(client: &Client, record: &Record) -> Result<(), Exit> {
    let (values, ttl_ms) = match record {
        Record::Eventual { values_base64, ttl_ms, .. } => (values_base64.as_slice(), *ttl_ms),
        Record::Strong { value_base64, ttl_ms, .. } => (slice::from_ref(value_base64), *ttl_ms),
        Record::Causal { value_base64, .. } => (slice::from_ref(value_base64), None),
    };
    let path = format!("/v1/{}/keys/{}", record.keyspace(), record.key());
    // Less than a millisecond may be left, but zero is not a valid lifetime.
    let put = Request::new(Method::PUT, path).option("ttl_ms", ttl_ms.map(|ttl| ttl.max(1)));
    // Without a context, the first value replaces all present ones. With an empty context, the others become its
    // siblings. The newest comes last, so that it is the newest again.
    for (number, value) in values.iter().rev().enumerate() {
        let context = (number > 0).then(|| Context::default().to_text());
        client.call_with_retries(&put.clone().header(CONTEXT, context).body(value.0.clone()))?;
    }
    Ok(())
}
