//! The two storage engines behind a common trait.
//!
//! Both use the same limits:
//!
//! | what | limit |
//! | --- | --- |
//! | block cache | 64 MiB |
//! | memtable | 64 MiB |
//! | blocks | 4 KiB, uncompressed on levels 0 and 1, LZ4 on the others |
//! | filter | Bloom, 10 bits per key, on every level |
//!
//! Everything else has the engine's default value. One default differs: fjall passes every log
//! record to the operating system immediately, but kv only at a sync or after 64 KiB. With `buffered`,
//! fjall does the same as kv.

mod fjall;
mod kv;

use std::ops::Range;
use std::path::Path;
use std::thread;
use std::time::Instant;

use anyhow::{Result, anyhow};
use clap::ValueEnum;

use crate::workload;

pub(crate) const CACHE_BYTES: usize = 64 << 20;
pub(crate) const MEMTABLE_BYTES: usize = 64 << 20;
pub(crate) const BLOCK_BYTES: u32 = 4 << 10;
pub(crate) const FILTER_BITS: u8 = 10;

/// A storage engine.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Kind {
    /// The engine of this project.
    Kv,
    Fjall,
}

/// An open engine. Each method returns when its work is done.
pub(crate) trait Engine {
    /// Writes one entry without a sync.
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()>;

    /// Writes the entries with these numbers as one atomic batch. The batch is durable when this returns.
    fn put_synced(&mut self, numbers: Range<u64>) -> Result<()>;

    /// Lets several clients write entries until `until`. Each client waits until an entry is durable before it
    /// writes the next. Returns the number of entries that were written.
    fn put_synced_by(&mut self, clients: u64, until: Instant) -> Result<u64>;

    /// Passes the value of a key to `show`. Returns whether there is one.
    fn get(&mut self, key: &[u8], show: &mut dyn FnMut(&[u8])) -> Result<bool>;

    /// Passes all entries to `show`, in the order of their keys.
    fn scan(&mut self, show: &mut dyn FnMut(&[u8], &[u8])) -> Result<()>;

    /// Waits until no flush or compaction is running or due.
    fn settle(&mut self) -> Result<()>;

    /// Flushes the memtable, then compacts everything.
    fn compact(&mut self) -> Result<()>;

    /// Additional measurements that only this engine has, with their names.
    fn own_numbers(&mut self) -> Vec<(&'static str, f64)> {
        Vec::new()
    }

    /// Stops all threads and closes all files.
    fn close(self: Box<Self>) -> Result<()>;
}

impl Kind {
    /// The name in tables and on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Kv => "kv",
            Self::Fjall => "fjall",
        }
    }

    /// Opens the database in a folder, or creates one.
    pub(crate) fn open(self, folder: &Path, buffered: bool) -> Result<Box<dyn Engine>> {
        match self {
            Self::Kv => Ok(Box::new(kv::Kv::open(folder)?)),
            Self::Fjall => Ok(Box::new(fjall::Fjall::open(folder, buffered)?)),
        }
    }
}

/// Runs each client in its own thread, with its own entries, until `until`. Returns the number of entries
/// that they have written.
fn by_threads(clients: u64, until: Instant, put: impl Fn(u64) -> Result<()> + Sync) -> Result<u64> {
    let client = &|number: u64| -> Result<u64> {
        let first = number << 32;
        let mut next = first;
        while Instant::now() < until {
            put(next)?;
            next += 1;
        }
        Ok(next - first)
    };
    thread::scope(|scope| {
        let threads: Vec<_> =
            (0..clients).map(|number| scope.spawn(move || client(number))).collect();
        let counts = threads
            .into_iter()
            .map(|thread| thread.join().map_err(|_| anyhow!("a client's thread panicked"))?);
        counts.sum()
    })
}

/// The entry with this number.
fn entry(number: u64) -> (workload::Key, workload::Value) {
    (workload::key(number), workload::value(number))
}
