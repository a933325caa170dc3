//! `kv restore`: writes all keys of a backup to a cluster, each as a new write.
//!
//! Keys that were deleted since the backup therefore exist again, and keys that it does not contain stay as
//! they are.

use std::fs::File;
use std::io::{self, BufRead, BufReader, Lines};
use std::path::Path;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::thread;

use indicatif::{HumanCount, ProgressBar};
use kv_core::model::version::Context;

use super::{Manifest, Record, file_of, styled};
use crate::cli::client::node::{CONNECTIONS_MAX, Node};
use crate::cli::client::retry::{call, retry};
use crate::cli::{AtArgs, Exit, say};

/// Runs `kv restore`.
pub(crate) fn restore(at: &AtArgs, folder: &Path) -> Result<(), Exit> {
    let node = Node::from_args(at)?;
    let manifest = Manifest::read(folder)?;
    let keys = manifest.keyspaces().map(|(_, file)| file.keys).fold(0, u64::saturating_add);
    let bar = styled(ProgressBar::new(keys), "{wide_bar} {human_pos} of {human_len} keys checked");
    let checked = manifest.check(folder, &bar);
    bar.finish_and_clear();
    checked?;

    let template = "{wide_bar} {human_pos} of {human_len} keys restored, {eta} left";
    let bar = styled(ProgressBar::new(keys), template);
    let written = manifest
        .keyspaces()
        .try_for_each(|(keyspace, _)| write_keys(&node, &file_of(folder, keyspace), &bar));
    // Read first, because the end of a progress bar sets its position.
    let restored = HumanCount(bar.position());
    bar.finish_and_clear();
    written.map_err(|exit| {
        exit.also(&format!(
            "{restored} keys were restored. You can safely run the command again, which restores all keys"
        ))
    })?;
    say(&format!("kv: restored {}", manifest.totals()));
    Ok(())
}

/// What the threads share.
struct Work {
    lines: Lines<BufReader<File>>,
    /// The first failure. After it, no thread begins another key.
    failure: Option<Exit>,
}

/// Writes all keys of a file, many at a time, because each waits for the disks of several nodes.
fn write_keys(node: &Node, path: &Path, bar: &ProgressBar) -> Result<(), Exit> {
    let unreadable =
        |error: io::Error| Exit::misuse(format!("{} cannot be read: {error}", path.display()));
    let lines = BufReader::new(File::open(path).map_err(unreadable)?).lines();
    let work = Mutex::new(Work { lines, failure: None });
    let next_line = || {
        let mut work = lock(&work);
        if work.failure.is_some() { None } else { work.lines.next() }
    };
    let write_line = |line: io::Result<String>| {
        let record = line.and_then(|line| Ok(serde_json::from_str::<Record>(&line)?));
        write(node, &record.map_err(unreadable)?)
    };
    thread::scope(|scope| {
        for _ in 0..CONNECTIONS_MAX {
            scope.spawn(|| {
                while let Some(line) = next_line() {
                    match write_line(line) {
                        Ok(()) => bar.inc(1),
                        Err(exit) => {
                            lock(&work).failure.get_or_insert(exit);
                        }
                    }
                }
            });
        }
    });
    let failure = lock(&work).failure.take();
    failure.map_or(Ok(()), Err)
}

fn lock(work: &Mutex<Work>) -> MutexGuard<'_, Work> {
    work.lock().unwrap_or_else(PoisonError::into_inner)
}

/// The option that gives a value its remaining lifetime. That may be less than a millisecond, but zero is not a
/// valid lifetime.
fn lifetime(ttl_ms: Option<u64>) -> String {
    ttl_ms.map(|ttl| format!("?ttl_ms={}", ttl.max(1))).unwrap_or_default()
}

/// Writes a key with all its values.
fn write(node: &Node, record: &Record) -> Result<(), Exit> {
    let written = retry(|| match record {
        Record::Eventual { key, values_base64, ttl_ms } => {
            let url = node.url(&format!("/v1/eventual/keys/{key}{}", lifetime(*ttl_ms)));
            // Without a context, the first value replaces all present ones, including those of an earlier
            // attempt. With an empty context, the others become its siblings. The newest comes last, so
            // that it is the newest again.
            let mut headers = Vec::new();
            for value in values_base64.iter().rev() {
                call(node, "PUT", &url, Some(&value.0), &headers)?;
                headers = vec![("kv-context", Context::default().to_text())];
            }
            Ok(())
        }
        Record::Causal { key, value_base64 } => {
            let url = node.url(&format!("/v1/causal/keys/{key}"));
            call(node, "PUT", &url, Some(&value_base64.0), &[]).map(drop)
        }
        Record::Strong { key, value_base64, ttl_ms, .. } => {
            let url = node.url(&format!("/v1/strong/keys/{key}{}", lifetime(*ttl_ms)));
            call(node, "PUT", &url, Some(&value_base64.0), &[]).map(drop)
        }
    });
    written.map_err(|exit| exit.during(&format!("writing the key {}", record.key())))
}
