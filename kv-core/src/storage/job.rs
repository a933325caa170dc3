//! Jobs: long work on files that runs in the background.
//!
//! A job describes the work completely. A shell calls [`Job::run`] on another thread, with a separate
//! [`JobDisk`], and reports the result to the store. Jobs read immutable files, and write files that
//! nothing refers to yet. The node can therefore continue in the meantime, and if a crash interrupts a job,
//! the next start removes the unfinished files. A repeated job writes the same bytes.

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::Serialize;

use super::compaction::{Compaction, Flush, FlushedTables};
use super::manifest::{self, Suspect};
use super::scrub;
use super::sweep::Sweep;
use super::table::TableMeta;
use super::table::reader::TableEnd;
use crate::model::id::FileId;
use crate::storage::disk::{DiskError, JobDisk};

/// The work to be done.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum Job {
    /// Write a memtable to tables.
    Flush(Flush),
    /// Merge tables into tables of a deeper level.
    Compact(Compaction),
    /// Write a table again without its deleted and replaced data, if there is enough of that.
    Sweep(Sweep),
    /// Write a new manifest, which lists the tables that make up the store.
    Install {
        /// The encoded manifest, which is written to both of its files.
        manifest: Bytes,
        /// The tables that the new manifest adds. The job reads their filters and indexes, so that the node can open
        /// them without waiting for the disk.
        added: Vec<TableMeta>,
    },
    /// Remove files that nothing refers to.
    Remove { files: Vec<FileId> },
    /// Read a finished file of the log and verify every checksum.
    VerifySegment {
        segment: FileId,
        /// The end of its last record.
        length: u64,
    },
    /// Read a table and verify every checksum.
    VerifyTable { table: TableMeta },
}

/// The result of a job.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub enum JobResult {
    /// The result of [`Job::Flush`].
    Flushed(Box<FlushedTables>),
    /// The result of [`Job::Compact`], and of a [`Job::Sweep`] that has replaced its table.
    Compacted {
        /// The tables that replace the inputs.
        tables: Vec<TableMeta>,
        /// The key ranges that may have lost changes, because blocks of the inputs could not be read.
        lost: Vec<Suspect>,
    },
    /// The result of [`Job::Install`]: the filters and indexes of the added tables.
    Installed(Vec<TableEnd>),
    /// The result of [`Job::Remove`].
    Removed,
    /// The result of [`Job::VerifySegment`] and [`Job::VerifyTable`].
    Verified {
        /// The number of valid records or blocks.
        records: u64,
        /// The offset of the first damage, if any.
        damaged_at: Option<u64>,
    },
    /// The result of a [`Job::Sweep`] that has left its table as it is.
    Kept,
}

impl Job {
    /// Runs the job.
    ///
    /// # Errors
    ///
    /// If the disk fails. After any error but [`DiskError::Full`] and [`DiskError::Exhausted`], the disk can no longer
    /// be trusted.
    pub fn run(&self, disk: &mut dyn JobDisk) -> Result<JobResult, DiskError> {
        match self {
            Self::Flush(flush) => {
                flush.run(disk).map(|tables| JobResult::Flushed(Box::new(tables)))
            }
            Self::Compact(compaction) => compaction.run(disk),
            Self::Sweep(sweep) => sweep.run(disk),
            Self::Install { manifest, added } => {
                manifest::install(manifest, disk)?;
                // The *end* of a table holds its filter and index. An end that cannot be read is left out, and the
                // node reads it itself when it opens the table.
                let ends = added.iter().filter_map(|table| TableEnd::read(table, disk));
                Ok(JobResult::Installed(ends.collect()))
            }
            Self::Remove { files } => {
                // Files that cannot be removed now are removed at the next start.
                for file in files {
                    let _ = disk.remove(*file);
                }
                Ok(JobResult::Removed)
            }
            Self::VerifySegment { segment, length } => {
                scrub::verify_segment(disk, *segment, *length)
            }
            Self::VerifyTable { table } => scrub::verify_table(disk, table),
        }
    }

    /// Whether the job may take seconds. The server runs long and short jobs on different threads, so that a flush
    /// need not wait for a compaction.
    #[must_use]
    pub fn is_long(&self) -> bool {
        match self {
            Self::Compact(_)
            | Self::Sweep(_)
            | Self::VerifySegment { .. }
            | Self::VerifyTable { .. } => true,
            Self::Flush(_) | Self::Install { .. } | Self::Remove { .. } => false,
        }
    }
}
