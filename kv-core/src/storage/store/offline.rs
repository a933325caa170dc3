//! Reading and changing a store while no node runs on it. Unlike a node, the callers may wait for the disk.
//!
//! - Restoring a backup fills a new store with `load`.
//! - Backing up or recovering a stopped node begins with `open_despite_damage`. That store is changed only in memory,
//!   and `replace_log` can then save the result.
//! - The simulator keeps a second store on the durable part of a disk, and updates it with `follow_log`.
//! - `log_lacks` searches the files of the log, its *segments*, and `first_damage` checks a range of keys.
//!
//! A store keeps its latest changes in a *memtable*, and *flushes* them to files called *tables*. Its *manifest* lists
//! the tables, and says where the log begins.

use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::scheduler::Work;
use super::{Store, orphan_files};
use crate::model::id::{FileId, FileKind};
use crate::storage::batch::{Change, Changes};
use crate::storage::disk::{Disk, DiskError, JobDisk};
use crate::storage::log_reader::{Item, Reader};
use crate::storage::log_recovery::{Chain, SegmentFile};
use crate::storage::log_writer::Log;
use crate::storage::manifest::{self, AddedTable, Edit, Flushed, LogStart, Manifest};
use crate::storage::table::successor;
use crate::storage::{
    Batch, Damage, Direction, Flush, OpenError, StoreOptions, Unreadable, log_recovery,
};

impl Store {
    /// Applies a batch without logging it, and runs the jobs that are due. With `flush`, the batch is durable
    /// afterwards. A crash keeps the batches up to some point, and loses the rest. After an error, the store must be
    /// opened again.
    pub(crate) fn load(
        &mut self,
        batch: &Batch,
        flush: bool,
        disk: &mut dyn JobDisk,
    ) -> Result<(), DiskError> {
        // A newly opened log does not count as durable, and no table enters the manifest until it does. So the log is
        // synced first, although `load` writes nothing to it.
        if self.durable() < self.end() {
            for segment in self.log.segments.keys() {
                disk.sync(*segment)?;
            }
            self.synced(self.end());
        }

        self.apply_to_memtable(batch);
        if flush {
            self.flush();
        }

        while let Some((id, job)) = self.next_job() {
            let result = job.run(disk)?;
            self.job_done(id, Ok(result), disk);
        }
        match &self.failure {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Opens a store for reading, even if its log is damaged, and changes nothing. It shows the state before the first
    /// damage. Also returns that damage, with the number of durable batches from there on, which the store leaves out.
    pub(crate) fn open_despite_damage(
        options: StoreOptions,
        disk: &dyn Disk,
    ) -> Result<(Self, Option<(Damage, u64)>), OpenError> {
        // The manifest is stored twice, in two files called *slots*.
        let slots = manifest::read(disk)?;
        let is_new = slots.manifest.is_none();
        let mut manifest = slots.manifest.unwrap_or_else(Manifest::empty);
        // A table from `replace_log` must not take the number of a leftover file. Those files are not removed here.
        let orphans = orphan_files::find(&manifest, is_new, disk)?;
        manifest.next_table = manifest.next_table.max(orphans.next_table);

        let readable = log_recovery::read_despite_damage(&manifest, disk)?;
        let log = Log {
            last_seq: readable.last_seq,
            next_segment: readable.next_segment,
            ..Log::default()
        };
        // The empty list means that this store has no leftover files to remove.
        let work = Work::new(&manifest, slots.agree, Vec::new());
        let store =
            Self::new(options, manifest, log, work, readable.memtable, readable.serial, disk);
        Ok((store, readable.damage))
    }

    /// Makes a store from [`Self::open_despite_damage`] show only its tables. The changes from the log are all in the
    /// active memtable, so that is emptied.
    pub(crate) fn ignore_log(&mut self) {
        self.active = Arc::default();
    }

    /// Applies a batch to a store from [`Self::open_despite_damage`], but not to its disk.
    pub(crate) fn apply_in_memory(&mut self, batch: &Batch) {
        log_recovery::apply(batch.changes(), Arc::make_mut(&mut self.active), &mut self.serial);
    }

    /// Catches up with another store, on a copy of whose disk this one was opened.
    ///
    /// Reads the batches that have been appended to the log since then, which is much faster than opening the store
    /// again. No other file may have changed, and this store must only be read.
    ///
    /// Returns false if the log does not simply go on in the same segment. The store must then be opened again.
    ///
    /// # Errors
    ///
    /// If the disk fails. Some batches may have been taken in.
    #[cfg_attr(not(internals), doc(hidden))]
    pub fn follow_log(&mut self, disk: &dyn Disk) -> Result<bool, DiskError> {
        let segment = self.log.end.segment;
        let last = disk.list()?.into_iter().rfind(|file| file.kind() == Some(FileKind::Log));
        if !self.log.may_extend_segment || last != Some(segment) {
            return Ok(false);
        }

        let mut reader = Reader::new(segment, disk.len(segment)?);
        while let Some(batch) = reader.batch_after(self.log.end.offset, disk)? {
            let Some(changes) = Changes::decode(&batch.payload, batch.changes) else {
                return Ok(false);
            };
            if batch.seq != self.log.last_seq + 1 {
                return Ok(false);
            }

            log_recovery::apply(changes, Arc::make_mut(&mut self.active), &mut self.serial);
            self.log.last_seq = batch.seq;
            self.log.end.offset = batch.end;
        }
        Ok(true)
    }

    /// Whether the log proves that no batch from the sequence number `from` on has a change that `is_wanted` accepts.
    ///
    /// False means only that there is no proof: such a change exists, or the log is unreadable, or batch `from` has not
    /// been flushed to a table yet, or the log no longer has that batch.
    pub(crate) fn log_lacks(
        &self,
        from: u64,
        is_wanted: impl Fn(Change<'_>) -> bool,
        disk: &dyn Disk,
    ) -> bool {
        let Manifest { log_start, flushed_seq, .. } = self.tables.manifest;
        if !(log_start.first_seq..=flushed_seq).contains(&from) {
            return false;
        }

        let segment_lacks = |file: &SegmentFile| {
            let mut reader = Reader::new(file.segment, file.readable_bytes());
            loop {
                match reader.next(disk) {
                    Ok(Item::Batch(batch)) if from <= batch.seq => {
                        let changes = Changes::decode(&batch.payload, batch.changes);
                        if changes.is_none_or(|mut changes| changes.any(&is_wanted)) {
                            return false;
                        }
                    }
                    Ok(Item::Start { .. } | Item::Batch(_)) => {}
                    // Zeros up to the end of the segment are unused space, and no damage.
                    Ok(Item::End | Item::Bad { zeros: true, .. }) => return true,
                    Ok(Item::Bad { .. }) | Err(_) => return false,
                }
            }
        };
        Chain::read(log_start.segment, disk)
            .is_ok_and(|chain| chain.files.iter().all(segment_lacks))
    }

    /// Reads all keys from `start` up to but not including `end`, and returns the first fault.
    pub(crate) fn first_damage(
        &self,
        start: &[u8],
        end: &[u8],
        disk: &dyn Disk,
    ) -> Option<Unreadable> {
        let mut scan = self.scan(start, Some(end), Direction::Forward);
        loop {
            match scan.next(disk) {
                Ok(Some(_)) => {}
                Ok(None) => return None,
                Err(unreadable) => return Some(unreadable),
            }
        }
    }

    /// Looks up a key as a scan that skips damage finds it. The value may be outdated, if a newer version is unreadable.
    pub(crate) fn peek_despite_damage(&self, key: &[u8], disk: &dyn Disk) -> Option<Vec<u8>> {
        let mut scan = self.scan(key, Some(&successor(key)), Direction::Forward).skipping_damage();
        scan.next(disk).ok()?.map(|item| item.value.to_vec())
    }

    /// Saves a store from [`Self::open_despite_damage`]: writes the readable changes of its log and `batch` to a table,
    /// and abandons the log. One new manifest does both, so a crash leaves either the old store or the new one.
    pub(crate) fn replace_log(
        mut self,
        batch: &Batch,
        disk: &mut dyn JobDisk,
    ) -> Result<(), DiskError> {
        self.apply_in_memory(batch);
        let mut manifest = self.tables.manifest.clone();
        let file = FileId::table(manifest.next_table);
        // All changes go into one table of level 0.
        let flush = Flush {
            memtable: Arc::clone(&self.active),
            table: file,
            form: self.options.form(0),
            value_tables: Vec::new(),
            value_form: self.options.form(0),
            snapshots: Vec::new(),
        };
        let table = flush.run(disk)?.table;

        // The log now begins in a segment that does not exist yet.
        let seq = self.log.last_seq;
        let log_start =
            LogStart { segment: FileId::log(self.log.next_segment), first_seq: seq + 1 };
        let flushed = Some(Flushed {
            log_start,
            seq,
            serial: self.serial,
            stream_positions: BTreeMap::new(),
        });
        let add = table.into_iter().map(|table| AddedTable { level: 0, table }).collect();

        // `apply` lists the files that are no longer needed. That list is dropped, because the next opening of the
        // store removes the old segments anyway.
        manifest.apply(Edit { add, flushed, ..Edit::default() }, &mut Vec::new());
        manifest.generation += 1;
        manifest.next_table += 1;
        manifest::install(&manifest.encode(), disk)
    }
}
