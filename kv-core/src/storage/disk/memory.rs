//! An in-memory disk for simulations and tests. It loses unsynced writes in a crash, and fails on demand.
//!
//! The store uses it through the traits `Disk` and `JobDisk`. The other methods are for the simulator, which syncs the
//! log, injects faults, and asks what a crash would leave. The browser also uses this disk, without faults, for real
//! nodes.
//!
//! After a crash, any set of the unsynced sectors may survive ([`mod@file`]), a new file may be missing, and a removed
//! one may be back. The disk can also run out of space or power, flip bits, fail to sync or read, and *misread*: return
//! bytes from the wrong place. Clones share the contents of files, so copying a disk copies no data.
//!
//! Left out: time. The simulator decides how long syncs, jobs and prefetches take.

mod content;
mod faults;
mod file;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::cell::Cell;

use content::Content;
use faults::Faults;
pub use faults::{BadSector, READ_ERROR};
use file::{File, SECTOR};

use crate::model::id::{FileId, FileKind, LogPosition};
use crate::primitives::hash::Rolling;
use crate::primitives::rng::Rng;
use crate::storage::disk::{Disk, DiskError, JobDisk};

/// An offset after the end of every file.
const WHOLE_FILE: u64 = u64::MAX;

/// The files of one simulated node, and the faults of its disk.
#[derive(Clone, Debug, Default)]
pub struct MemoryDisk {
    files: BTreeMap<FileId, File>,
    /// Files that were removed, but may come back after a crash because the removal is not durable.
    removed: BTreeMap<FileId, Content>,
    /// The total size of all files, in bytes.
    used: u64,
    faults: Faults,
    /// The number of operations so far that changed or synced a file. Reads do not count.
    operations: u64,
    syncs: u64,
    reads: Cell<u64>,
    durable_version: DurableVersion,
    /// A hash of all changes so far.
    written: Rolling,
    crash_damage: CrashDamage,
}

/// Counts the changes of what is durable on a disk.
///
/// An observer, such as a check of the simulator, may keep its own store open on the durable files. If only `records`
/// has grown since it last looked, it can read the new records of the log, and need not open the store again.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd)]
pub struct DurableVersion {
    /// All changes that `records` does not count, such as new tables, removed files and crashes.
    pub files: u64,
    /// The syncs that have only made more records durable in an existing file of the log.
    pub records: u64,
}

/// What crashes have done so far to writes that were not synced.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CrashDamage {
    /// The number of writes of which only a part survived.
    pub torn: u64,
    /// The number of writes of which nothing survived.
    pub lost: u64,
}

/// The kinds of changes, as they enter the hash of all changes. Recorded hashes depend on these numbers.
#[derive(Clone, Copy)]
enum ChangeKind {
    Create = 1,
    Write = 3,
    Truncate = 4,
    Remove = 5,
}

// Syncs, crashes and restarts.
impl MemoryDisk {
    /// Makes the log durable up to a position: all earlier segments, and the bytes before the position in
    /// its own segment. Newly created segments become durable too.
    ///
    /// # Errors
    ///
    /// If an injected fault makes the disk fail. Some segments may have become durable. After [`DiskError::Full`] from a
    /// disk that [copies on write](Self::copy_on_write), nothing is lost.
    pub fn sync_log(&mut self, upto: LogPosition) -> Result<(), DiskError> {
        self.begin_operation()?;

        let covered: Vec<FileId> = self
            .files
            .range(..=upto.segment)
            .filter(|(id, file)| id.kind() == Some(FileKind::Log) && !file.is_durable())
            .map(|(id, _)| *id)
            .collect();
        for id in covered {
            self.check_room_for_copy(|| self.files[&id].pending_bytes())?;
            let end = if id < upto.segment { WHOLE_FILE } else { upto.offset };
            self.sync_file(id, end)?;
        }
        Ok(())
    }

    /// Loses power and restarts. What survives depends only on `rng` and the files.
    pub fn crash(&mut self, rng: &mut Rng) {
        self.durable_version.files += 1;
        let seed = rng.any();
        let before = core::mem::take(&mut self.files);
        let mut removed = core::mem::take(&mut self.removed);

        for (id, file) in before {
            // Each file has its own generator, so what happens to one file does not affect another.
            let mut rng = Rng::stream(seed, id.0);
            let earlier = removed.remove(&id); // A removed file that had the same id.
            // A file that was never synced has an even chance to exist.
            let is_kept = file.durable().is_some() || toss_coin(&mut rng);
            let left = if is_kept { Some(file.crash(&mut rng)) } else { None };
            file.add_damage(left.as_ref(), &mut self.crash_damage);

            if let Some(left) = left {
                self.files.insert(id, File::after_crash(left));
            } else if let Some(earlier) = earlier
                && toss_coin(&mut rng)
            {
                // The new file is lost, and so is the removal of an earlier file with the same id.
                self.files.insert(id, File::after_crash(earlier));
            }
        }

        // A removal that was not durable may be undone.
        for (id, content) in removed {
            if toss_coin(&mut Rng::stream(seed, id.0)) {
                self.files.insert(id, File::after_crash(content));
            }
        }

        self.used = self.files.values().map(|file| file.now().len()).sum();
        self.restart_device();
    }

    /// Passes the files to a new process, without a loss of power. Only the manifests become durable, as a shell must
    /// ensure before it opens a store.
    pub fn reopen(&mut self) {
        // A failed sync has lost data for good, but the next sync must still make the length of that file durable.
        self.files.values_mut().for_each(File::keep_length);
        // Replacing a file by its own content makes that content durable.
        for manifest in FileId::MANIFEST_SLOTS {
            self.replace(manifest, self.files.get(&manifest).map(|file| file.now().clone()));
        }
        self.restart_device();
    }

    /// Brings the power back, lets a device that was given up work again, and cancels pending failures.
    fn restart_device(&mut self) {
        self.faults.operations_until_power_loss = None;
        self.faults.is_given_up.set(false);
        self.faults.cancel_pending();
    }

    /// Replaces the disk with an empty one, but keeps the record of what crashes did.
    pub fn wipe(&mut self) {
        *self = Self { crash_damage: self.crash_damage, ..Self::default() };
    }
}

// Slow reads, and what an observer can ask.
impl MemoryDisk {
    /// Sets whether reads would wait for the device, so that a node prefetches what it can.
    pub fn set_slow_reads(&mut self, are_slow: bool) {
        self.faults.slow_reads = are_slow;
    }

    /// What [`Self::set_slow_reads`] has set.
    #[must_use]
    pub fn has_slow_reads(&self) -> bool {
        self.faults.slow_reads
    }

    /// The number of reads so far.
    #[must_use]
    pub fn reads(&self) -> u64 {
        self.reads.get()
    }

    /// What crashes have done to this disk and to those it replaced.
    #[must_use]
    pub fn crash_damage(&self) -> CrashDamage {
        self.crash_damage
    }

    /// The number of operations so far that changed or synced a file.
    #[must_use]
    pub fn operations(&self) -> u64 {
        self.operations
    }

    /// How often a file was synced.
    #[must_use]
    pub fn syncs(&self) -> u64 {
        self.syncs
    }

    /// Whether the disk has any tables.
    #[must_use]
    pub fn has_tables(&self) -> bool {
        self.files.keys().any(|file| file.kind() == Some(FileKind::Table))
    }

    /// A hash of all changes ever made to the files, in order.
    #[must_use]
    pub fn written(&self) -> u64 {
        self.written.value()
    }

    /// A version that grows whenever [`Self::durable`] may return something else. A wipe resets it.
    #[must_use]
    pub fn durable_version(&self) -> DurableVersion {
        self.durable_version
    }

    /// A fault-free disk with exactly what a crash at this moment could not destroy.
    #[must_use]
    pub fn durable(&self) -> Self {
        let kept = self.files.iter().filter_map(|(id, file)| Some((*id, file.durable()?.clone())));
        // A file whose removal is not durable yet still counts, unless a durable file has taken its id.
        let files = self.removed.clone().into_iter().chain(kept);
        let files = files.map(|(id, content)| (id, File::after_crash(content))).collect();
        let mut disk = Self { files, ..Self::default() };
        disk.used = disk.files.values().map(|file| file.now().len()).sum();
        disk
    }
}

// The steps behind reads, writes and syncs.
impl MemoryDisk {
    /// Reads the wrong place: the same offset of another table that is long enough, otherwise the beginning
    /// or the end of the same table.
    fn misread(&self, file: FileId, offset: u64, length: u64) -> Option<Vec<u8>> {
        let tables = || self.files.iter().filter(|(id, _)| id.kind() == Some(FileKind::Table));
        let later = tables().filter(|(id, _)| **id > file);
        let mut others = later.chain(tables().filter(|(id, _)| **id < file));
        if let Some(bytes) = others.find_map(|(_, other)| other.now().read_at(offset, length)) {
            return Some(bytes);
        }

        let content = self.files.get(&file)?.now();
        let last_offset = content.len().checked_sub(length)?;
        let wrong_offset = if offset == 0 { last_offset } else { 0 };
        content.read_at(wrong_offset, length)
    }

    fn sync_file(&mut self, id: FileId, upto: u64) -> Result<(), DiskError> {
        let file = self.files.get_mut(&id).ok_or(DiskError::NotFound)?;
        self.syncs += 1;
        let only_adds_records =
            id.kind() == Some(FileKind::Log) && file.durable().is_some() && !file.is_resized();
        if only_adds_records {
            self.durable_version.records += 1;
        } else {
            self.durable_version.files += 1;
        }

        if core::mem::take(&mut self.faults.fails_next_sync) {
            file.fail_sync();
            return Err(DiskError::Io("the device could not write".into()));
        }

        let is_new_file = file.durable().is_none();
        if is_new_file {
            // Syncing a new file includes its directory, so earlier removals become durable as well.
            self.removed.clear();
        }
        file.sync(upto);
        Ok(())
    }

    /// Counts an operation that is about to start. Fails if the power or the device is gone.
    fn begin_operation(&mut self) -> Result<(), DiskError> {
        self.check_usable()?;
        self.operations += 1;
        if let Some(left) = &mut self.faults.operations_until_power_loss {
            *left -= 1;
        }
        Ok(())
    }

    fn check_usable(&self) -> Result<(), DiskError> {
        if self.faults.operations_until_power_loss == Some(0) {
            return Err(DiskError::Io("the power has failed".into()));
        }
        if self.faults.is_given_up.get() {
            return Err(DiskError::Io(READ_ERROR.into()));
        }
        Ok(())
    }

    fn file(&self, file: FileId) -> Result<&File, DiskError> {
        self.check_usable()?;
        self.files.get(&file).ok_or(DiskError::NotFound)
    }

    /// How many of `bytes` more bytes fit on the disk.
    fn bytes_that_fit(&self, bytes: u64) -> u64 {
        let free = self.faults.capacity.map(|capacity| capacity.saturating_sub(self.used));
        free.map_or(bytes, |free| free.min(bytes))
    }

    /// Fails if the disk copies on write, and has no room for this many replaced bytes.
    fn check_room_for_copy(&self, replaced: impl FnOnce() -> u64) -> Result<(), DiskError> {
        let bytes = if self.faults.copies_on_write { replaced() } else { 0 };
        if self.bytes_that_fit(bytes) < bytes { Err(DiskError::Full) } else { Ok(()) }
    }

    fn write(&mut self, id: FileId, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        let length = self.file(id)?.now().len();
        if bytes.is_empty() {
            return Ok(());
        }

        if core::mem::take(&mut self.faults.fails_next_write) {
            self.write(id, offset, &bytes[..bytes.len() / 2])?;
            return Err(DiskError::Io("the device could not write".into()));
        }

        let end = offset.checked_add(bytes.len() as u64).ok_or(DiskError::OutOfBounds)?;
        if id.kind() != Some(FileKind::Log) {
            self.check_room_for_copy(|| end.min(length).saturating_sub(offset))?;
        }

        let growth = end.saturating_sub(length);
        let possible_growth = self.bytes_that_fit(growth);
        let fits = possible_growth == growth;
        self.begin_operation()?;

        // If there is not enough space, only the first bytes are written.
        let written = (bytes.len() as u64).saturating_sub(growth - possible_growth) as usize;
        // A write of which nothing fits must leave the file as it is.
        if written > 0 || fits {
            self.used += possible_growth;
            if let Some(file) = self.files.get_mut(&id) {
                file.write_at(offset, &bytes[..written]);
            }
        }
        self.record_change(ChangeKind::Write, id, offset, &bytes[..written]);
        if fits { Ok(()) } else { Err(DiskError::Full) }
    }

    /// Adds a change to the hash of all changes.
    fn record_change(&mut self, kind: ChangeKind, file: FileId, offset: u64, bytes: &[u8]) {
        self.written.add_value(&(kind as u8, file, offset));
        self.written.update(bytes);
    }
}

impl Disk for MemoryDisk {
    fn create(&mut self, file: FileId, bytes: u64) -> Result<(), DiskError> {
        self.begin_operation()?;
        if self.files.contains_key(&file) {
            return Err(DiskError::Exists);
        }
        if self.faults.exhausted {
            return Err(DiskError::Exhausted("too many open files".into()));
        }
        if self.bytes_that_fit(bytes) < bytes {
            return Err(DiskError::Full);
        }

        self.used += bytes;
        self.files.insert(file, File::new(bytes));
        self.record_change(ChangeKind::Create, file, bytes, &[]);
        Ok(())
    }

    fn append(&mut self, file: FileId, bytes: &[u8]) -> Result<(), DiskError> {
        let end = self.len(file)?;
        self.write(file, end, bytes)
    }

    fn write_at(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.write(file, offset, bytes)
    }

    fn is_cached(&self, _: FileId, _: u64, _: u64) -> bool {
        !self.faults.slow_reads
    }

    fn read_at(&self, file: FileId, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.reads.set(self.reads.get() + 1);
        let bytes = self.file(file)?.now().read_at(offset, length).ok_or(DiskError::OutOfBounds)?;

        let sectors = (file, offset / SECTOR)..(file, (offset + length).div_ceil(SECTOR));
        let is_table = file.kind() == Some(FileKind::Table);
        let meets_bad_sector =
            !bytes.is_empty() && self.faults.unreadable.range(sectors).next().is_some();
        if meets_bad_sector
            || self.faults.draw_read_failure()
            || (is_table && self.faults.fails_next_table_read.take())
        {
            return Err(DiskError::Io(READ_ERROR.into()));
        }

        if is_table && self.faults.misreads_next_table.take() {
            return Ok(self.misread(file, offset, length).unwrap_or(bytes));
        }
        Ok(bytes)
    }

    fn check_device(&self) {
        // The server's disk tests its device by reading both slots of the manifest. Here, only the two chances of a
        // failure are drawn. One failure makes the whole disk fail until a restart.
        if FileId::MANIFEST_SLOTS.iter().any(|_| self.faults.draw_read_failure()) {
            self.faults.is_given_up.set(true);
        }
    }

    fn len(&self, file: FileId) -> Result<u64, DiskError> {
        Ok(self.file(file)?.now().len())
    }

    fn truncate(&mut self, file: FileId, length: u64) -> Result<(), DiskError> {
        self.begin_operation()?;
        // The rest of the last sector is replaced by zeros.
        self.check_room_for_copy(|| length % SECTOR)?;
        let entry = self.files.get_mut(&file).ok_or(DiskError::NotFound)?;
        let before = entry.now().len();
        if length > before {
            return Err(DiskError::OutOfBounds);
        }

        entry.truncate(length);
        self.used -= before - length;
        self.record_change(ChangeKind::Truncate, file, length, &[]);
        Ok(())
    }

    fn remove(&mut self, file: FileId) -> Result<(), DiskError> {
        self.begin_operation()?;
        let removed = self.files.remove(&file).ok_or(DiskError::NotFound)?;
        self.used -= removed.now().len();
        // The removal is not durable yet, so keep what a crash could bring back.
        if let Some(durable) = removed.durable() {
            self.removed.insert(file, durable.clone());
            self.durable_version.files += 1;
        }

        self.faults.unreadable.retain(|(other, _)| *other != file);
        self.record_change(ChangeKind::Remove, file, 0, &[]);
        Ok(())
    }

    fn list(&self) -> Result<Vec<FileId>, DiskError> {
        self.check_usable()?;
        Ok(self.files.keys().copied().collect())
    }
}

impl JobDisk for MemoryDisk {
    fn sync(&mut self, file: FileId) -> Result<(), DiskError> {
        self.begin_operation()?;
        self.sync_file(file, WHOLE_FILE)
    }
}

fn toss_coin(rng: &mut Rng) -> bool {
    rng.below(2) == 0
}

#[cfg(test)]
mod tests;
