//! Why a store cannot be opened, and what the operator is told then.
//!
//! The log of a store is a chain of files called *segments*. Its records hold batches of changes, which are counted by
//! their sequence number. The *manifest* lists the store's tables, and has two copies, its *slots*.

use alloc::vec::Vec;
use core::fmt;

use crate::model::id::{FileId, LogPosition};
use crate::storage::disk::DiskError;
use crate::storage::log_record::FORMAT;

/// Damage to durable data: records are missing or invalid that a later record proves to have been durable.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// What is wrong at the first damaged place.
    pub fault: Fault,
    /// The first damaged place.
    pub at: LogPosition,
    /// The lost batches, as the first and last sequence number of each gap, ascending. Empty if a record is
    /// damaged but every batch can still be read.
    pub lost: Vec<(u64, u64)>,
}

/// What can be wrong at a place in the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fault {
    /// A record is incomplete or invalid.
    Bad,
    /// The segment ends here, but earlier than it should.
    Short,
    /// The whole segment is missing.
    Missing,
}

/// Why a store could not be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// The disk failed.
    Disk(DiskError),
    /// Durable data is damaged. Nothing on the disk was changed.
    Damaged(Damage),
    /// Both slots of the manifest are damaged. Nothing on the disk was changed.
    ManifestDamaged,
    /// A file has a format that this release does not know. Nothing on the disk was changed.
    Format {
        /// The first file that was found in this format.
        file: FileId,
        /// The version of its format.
        found: u32,
    },
}

impl From<DiskError> for OpenError {
    fn from(error: DiskError) -> Self {
        Self::Disk(error)
    }
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Disk(error) => {
                write!(f, "the log cannot be read: {error}; check the disk, then restart the node")
            }
            Self::Damaged(damage) => {
                write!(f, "{damage}. Nothing was changed. {ADVICE}. {LAST_RESORT}")
            }
            Self::ManifestDamaged => {
                write!(f, "both copies of the manifest are damaged. Nothing was changed. {ADVICE}")
            }
            Self::Format { file, found } => write!(
                f,
                "{file} has format {found}, but this release reads only format {FORMAT}; \
                 nothing was changed. Start the release that wrote the file"
            ),
        }
    }
}

impl core::error::Error for OpenError {}

const ADVICE: &str = "Restore an undamaged copy of the file, or move the data folder away and start the \
     node under the same name with an empty one: the cluster then admits it as a new incarnation, and \
     the other replicas send it its data";

const LAST_RESORT: &str =
    "If most other members are lost or damaged too, kv recover saves what is left";

impl fmt::Display for Damage {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let LogPosition { segment, offset } = self.at;
        match self.fault {
            Fault::Bad => {
                write!(f, "segment {} of the log is damaged at offset {offset}", segment.0)?
            }
            Fault::Short => {
                write!(f, "segment {} of the log ends too early, at offset {offset}", segment.0)?
            }
            Fault::Missing => write!(f, "segment {} of the log is missing", segment.0)?,
        }

        if self.lost.is_empty() {
            return f.write_str(", but every batch can still be read");
        }

        f.write_str(", and the durable batches with these numbers are lost:")?;
        for (index, (first, last)) in self.lost.iter().take(GAPS_SHOWN).enumerate() {
            let comma = if index == 0 { "" } else { "," };
            if first == last {
                write!(f, "{comma} {first}")?;
            } else {
                write!(f, "{comma} {first} to {last}")?;
            }
        }
        match self.lost.len().checked_sub(GAPS_SHOWN) {
            None | Some(0) => Ok(()),
            Some(more) => write!(f, " and {more} more gaps"),
        }
    }
}

/// The number of gaps that an error message lists.
const GAPS_SHOWN: usize = 8;
