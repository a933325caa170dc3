//! Opens a store in two steps, so that a caller can look at it, and refuse it, before any file changes.

use alloc::collections::VecDeque;
use alloc::vec::Vec;

use super::scheduler::Work;
use super::{Store, orphan_files};
use crate::model::id::FileId;
use crate::storage::disk::Disk;
use crate::storage::log_recovery::{self, Repair};
use crate::storage::log_writer::{Log, Unsynced};
use crate::storage::root::{self, Root};
use crate::storage::{OpenError, Recovery, StoreError, StoreOptions};

/// A store whose files have been read, but not changed.
pub(crate) struct Opening {
    store: Store,
    recovery: Recovery,
    repair: Repair,
    /// The orphan files that may go at once.
    orphans: Vec<FileId>,
}

impl Opening {
    pub(crate) fn read(options: StoreOptions, disk: &dyn Disk) -> Result<Self, OpenError> {
        let slots = root::read(disk)?;
        let is_new = slots.root.is_none();
        let mut root = slots.root.unwrap_or_else(Root::empty);
        let (recovered, repair) = log_recovery::recover(&root, disk)?;
        let (orphans, next_table) = orphan_files::find(&root, is_new, disk)?;
        let (orphans, later) =
            if slots.agree { (orphans, Vec::new()) } else { (Vec::new(), orphans) };
        root.next_table = root.next_table.max(next_table);
        let unsynced = Unsynced {
            seq: recovered.last_seq,
            serials: (root.serial + 1, recovered.serial),
            end: recovered.end,
            bytes: 0,
        };
        let log = Log {
            segments: recovered.segments,
            appendable: recovered.appendable,
            next_segment: recovered.next_segment,
            end: recovered.end,
            last_seq: recovered.last_seq,
            last_change_seq: recovered.last_change_seq,
            recorded_durable_seq: recovered.recorded_durable_seq,
            durable_seq: recovered.durable_seq,
            unsynced: VecDeque::from([unsynced]),
            ..Log::default()
        };
        let work = Work::new(&root, slots.agree, later);
        let store =
            Store::new(options, (root, log, work), (recovered.memtable, recovered.serial), disk);
        Ok(Self { store, recovery: recovered.recovery, repair, orphans })
    }

    /// The store, which must only be read.
    pub(crate) fn store(&mut self) -> &mut Store {
        &mut self.store
    }

    /// Cuts off a torn end of the log, removes orphan files, and allocates the reserve.
    pub(crate) fn finish(self, disk: &mut dyn Disk) -> Result<(Store, Recovery), OpenError> {
        let Self { mut store, recovery, repair, orphans } = self;
        repair.carry_out(disk)?;
        orphans.into_iter().try_for_each(|file| disk.remove(file))?;
        if let Err(StoreError::Failed(error)) = store.reserve(disk) {
            return Err(OpenError::Disk(error));
        }
        if store.options.memtable_bytes / 16 < store.active.bytes() {
            // A table has a filter, and the next start does not have to replay these changes.
            store.freeze();
        }
        Ok((store, recovery))
    }
}
