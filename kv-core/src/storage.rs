//! The storage engine of a node: a log-structured merge tree over the `Disk` trait.
//!
//! ```text
//! write   batch ─▶ log ─▶ memtable ─▶ frozen memtable ─▶ table in level 0 ─▶ … ─▶ last level
//! read    memtable, frozen memtables, then table by table: filter ─▶ index ─▶ block
//! ```
//!
//! A [`Batch`] of changes becomes one record at the end of the log, and is then applied to the memtable.
//! Background jobs write full memtables to tables, and merge tables. The manifest records which tables belong
//! to the store and where the log begins. A read may find a value that is not durable yet. So each value comes with a
//! position in the log, and may be shown only when the log is durable up to there. One sync covers everything that was
//! appended before it.
//!
//! # Example
//!
//! `a=1` is a value, and `a=†` a removal. Each pair of brackets is a table, with the newest on the left.
//!
//! ```text
//! step                    memtable     level 0               last level    get a
//! 1. put a=1, put b=2     a=1 b=2                                          1
//! 2. flush                             [a=1 b=2]                           1
//! 3. remove a, put b=3    a=† b=3      [a=1 b=2]                           absent
//! 4. flush                             [a=† b=3] [a=1 b=2]                 absent
//! 5. compact everything                                      [b=3]         absent
//! ```
//!
//! Step 3 leaves the first table as it is, and only step 5 frees the space of `a=1` and `b=2`. If the power fails
//! during step 4, before the manifest lists the new table, the store deletes that file and replays step 3 from the log.
//! A [`Snapshot`] from before step 3 would still read `a=1`, and step 5 would keep all four versions.
//!
//! # Invariants
//!
//! - **A crash leaves a prefix of the batches, which includes all that were durable.** Each logged batch is one
//!   numbered record with checksums. `kv-core/tests/storage/crash.rs` cuts the power at every disk operation.
//! - **The manifest never gets ahead of the durable log.** `store/scheduler/` waits for the sync before it lists a
//!   table.
//! - **Flushes and compactions change no answer,** not even that of a snapshot. `compaction/retention.rs` decides what
//!   stays, and `kv-core/tests/storage/model.rs` compares the store with a map.
//! - **A damaged table gives an error, never an older value.** The manifest records the keys of a lost block as
//!   [`Suspect`]. `kv-core/tests/storage/damage.rs` damages every byte of a small store in turn.
//!
//! # Parts
//!
//! The store numbers batches, and single changes too. The number of a batch is its sequence number (`seq`),
//! and the number of a change is its serial number (`serial`).
//!
//! Read in this order: `batch`, `log_record`, `log_writer`, `log_recovery`; `memtable`, `range_tombstones`; `table` and
//! its submodules; `merge`, `compaction`; `manifest`; `store` and its submodules.
//!
//! # The log
//!
//! The log is a chain of segment files. Each segment consists of blocks of 32 KiB. A record that does not
//! fit into the rest of its block is split into fragments, so every block begins with a header, as in
//! LevelDB's log. All numbers are little endian:
//!
//! ```text
//! crc32 | length u32 | seq u64 | kind u8 | flags u8 | changes u16 | durable_seq u64 | payload | zeros to 8
//! ```
//!
//! - The checksum covers everything after it. It also covers the segment's number and the record's offset,
//!   so a record that ended up in the wrong place is never accepted.
//! - `seq` counts batches from 1 without gaps. All fragments of a batch have the same `seq`.
//! - `durable_seq` is the newest batch that was known to be durable when the record was written.
//! - `kind` tells a whole batch from a fragment, and `changes` counts the changes that begin in the record.
//! - Zeros pad the record to a multiple of 8 bytes.
//! - The first record of a segment contains the format version and the end of the previous segment.
//!   Whatever a recovery cut off therefore stays cut off, even if it reappears on the disk after a crash.
//!
//! # Damage and torn tails
//!
//! A record may be bad because a crash has interrupted its write, a *torn tail*, or because the disk has damaged it.
//! To tell which, let D be the greatest `durable_seq` in any record of any segment. If a missing or bad record is newer
//! than D, it was still being written when the node died. Nobody had been told that it was durable, so the
//! log is cut there ([`Cut`]). If the record is not newer than D, durable data was damaged: opening fails
//! with [`Damage`] and changes nothing. With D = 7, for example, a bad batch 8 is cut off, but a bad batch 7 is damage.
//!
//! Only a later record can say that a batch is durable. So an idle node appends an empty batch as a marker
//! ([`Store::mark_durable`]), after which damage anywhere before it can be detected.
//!
//! If the end of the log is lost, D is lost with it. The store still notices the loss in two cases: if a file that has
//! been synced ends inside a record, and after a clean stop, which puts D into the manifest ([`Store::record_end`]).
//! Otherwise only other nodes can tell.
//!
//! Left out: transactions over several batches, and repairing lost data. The store can only report which
//! keys are affected ([`StoreView::suspects`]).

mod batch;
mod bloom_filter;
mod cache;
mod compaction;
pub mod disk;
mod fetched;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod inspect;
mod job;
mod log_reader;
mod log_record;
mod log_recovery;
mod log_writer;
mod manifest;
mod memtable;
mod merge;
mod options;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod pinned_snapshots;
mod prefetcher;
mod prefetches;
mod range_tombstones;
mod scrub;
mod store;
mod sweep;
mod table;
mod value_tables;
mod varint;

pub use batch::{Batch, Change, Key};
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub use compaction::{Compaction, Flush, FlushedTables};
pub use job::{Job, JobResult};
pub use log_recovery::{Cut, Damage, Fault, OpenError, Recovery};
pub use log_writer::StoreError;
pub use manifest::Suspect;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub use memtable::Memtable;
pub use merge::Direction;
pub use options::{StoreOptions, TableForm};
pub use prefetcher::{RETRY_WHILE_READING, Waits};
pub use prefetches::Prefetch;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub use scrub::verify_segment;
pub(crate) use store::Opening;
pub use store::{
    BorrowPurpose, Item, LEVEL_0_MAX, LevelView, MEMTABLES_HARD_LIMIT, Outcome, PASSED_MAX,
    Pressure, Probe, Scan, Snapshot, Step, Store, StoreView, TableTotals, TableView,
};
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub use sweep::Sweep;
pub use table::reader::{TableEnd, Unreadable};
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub use table::{Properties, TableMeta};

/// A reader sees the changes up to some serial number. With this one, it sees all of them.
const ANY_SERIAL: u64 = u64::MAX;
