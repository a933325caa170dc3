//! Lists every change in a table or in the log, for an operator who inspects a store that is not open.

use alloc::sync::Arc;
use core::ops::ControlFlow;

use super::super::batch::{Change, Changes};
use super::super::log_reader::{Item, Reader};
use super::super::log_recovery::{Chain, OpenError};
use super::super::manifest::{self, Manifest};
use super::super::table::iterator::{Extent, TableWalk};
use super::super::table::reader::{Table, Unreadable};
use crate::model::id::FileId;
use crate::storage::disk::Disk;

/// A change that a file contains.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Entry<'a> {
    /// In the log, the sequence number of its batch; in a table, its serial number. Of two changes of the same
    /// key, the one with the greater number counts.
    pub number: u64,
    /// The change itself.
    pub change: Change<'a>,
}

/// A callback that receives each entry, or the place that could not be read, and decides whether to
/// continue.
pub trait Visitor: FnMut(Result<Entry<'_>, Unreadable>) -> ControlFlow<()> {}

impl<T: FnMut(Result<Entry<'_>, Unreadable>) -> ControlFlow<()>> Visitor for T {}

/// Lists all versions of a table in order of their keys, then its removed ranges. Continues after blocks
/// that cannot be read.
pub fn dump_table(file: FileId, disk: &dyn Disk, visit: &mut impl Visitor) -> ControlFlow<()> {
    let table = match Table::open_file(file, disk) {
        Ok(table) => Arc::new(table),
        Err(fault) => return visit(Err(fault)),
    };

    let first_key = [];
    // `entered` says whether the walk could read the block that it has moved to. If not, `skip` leaves that block out.
    let (mut walk, mut entered) = TableWalk::forward(&table, &first_key, Extent::Whole, disk);
    loop {
        if let Err(fault) = entered {
            visit(Err(fault))?;
            walk.skip();
        } else if let Some(version) = walk.current() {
            let key = version.key;
            let change = match version.value {
                Some(value) => Change::Put { key, value },
                None => Change::Remove { key },
            };
            visit(Ok(Entry { number: version.serial, change }))?;
        } else {
            break;
        }
        entered = walk.step(disk);
    }

    // The ranges are loaded together with the index, so the walk above has already reported a failure to read them.
    let Ok(ranges) = table.ranges() else { return ControlFlow::Continue(()) };
    // A *piece* is a range of keys, with the serial number of each removal that covers it.
    for piece in ranges.pieces() {
        for number in &piece.serials {
            let change = Change::RemoveRange { start: &piece.start, end: &piece.end };
            visit(Ok(Entry { number: *number, change }))?;
        }
    }
    ControlFlow::Continue(())
}

/// Lists all changes in the log that are not in tables, oldest first. Continues after records that cannot be read.
///
/// # Errors
///
/// If the disk fails, or no valid manifest can be read.
pub fn dump_log(disk: &dyn Disk, visit: &mut impl Visitor) -> Result<ControlFlow<()>, OpenError> {
    let manifest = manifest::read(disk)?.manifest.unwrap_or_else(Manifest::empty);
    for file in &Chain::read(manifest.log_start.segment, disk)?.files {
        let mut reader = Reader::new(file.segment, file.readable_bytes());
        loop {
            let flow = match reader.next(disk)? {
                Item::Start { .. } => continue,
                // The zeros are the unused rest of the file.
                Item::End | Item::Bad { zeros: true, .. } => break,
                Item::Bad { at, .. } => {
                    visit(Err(Unreadable { file: file.segment, offset: at, error: None }))
                }
                Item::Batch(batch) if batch.seq <= manifest.flushed_seq => continue,
                Item::Batch(batch) => match Changes::decode(&batch.payload, batch.changes) {
                    Some(mut changes) => changes
                        .try_for_each(|change| visit(Ok(Entry { number: batch.seq, change }))),
                    None => visit(Err(Unreadable {
                        file: file.segment,
                        offset: batch.start,
                        error: None,
                    })),
                },
            };
            if flow.is_break() {
                return Ok(flow);
            }
        }
    }
    Ok(ControlFlow::Continue(()))
}
