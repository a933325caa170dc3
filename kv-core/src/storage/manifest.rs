//! The manifest: the list of a store's tables, and where its log begins. This file encodes it, and applies edits to it.
//!
//! The manifest is kept in two *slots*, the files `0.root` and `1.root`. An update writes one slot, syncs it, and then
//! writes the other. One slot is therefore always valid, and once both are written, damage to either does no harm. When
//! the store is opened, the valid slot with the greater *generation*, or count of updates, wins. Files that the new
//! manifest no longer lists are removed only after the update. If a crash leaves them behind, they are *orphan files*.
//!
//! The manifest also records what damage has destroyed (`Suspect`). Its *sequence numbers* (`seq`) count the batches of
//! the log, and its *serial numbers* count single changes.
//!
//! ```text
//! slot = magic | format u32 | length u64 | checksum u64 | payload
//! ```
//!
//! Left out: a list of edits. A manifest lists a few thousand tables at most, and each background change
//! rewrites it completely.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::log_recovery::OpenError;
use super::table::section::checksum;
use super::table::{KeyRange, TableMeta};
use crate::model::id::{FileId, FileKind};
use crate::primitives::codec;
use crate::primitives::invariant;
use crate::storage::disk::{Disk, DiskError, JobDisk};

/// The files that belong to a store, and where its log begins.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Manifest {
    /// Incremented by every update.
    pub(super) generation: u64,
    /// The tables of each level: in level 0 the newest first, in deeper levels in order of their keys.
    pub(super) levels: Vec<Vec<TableMeta>>,
    /// The number that the next new table gets.
    pub(super) next_table: u64,
    pub(super) log_start: LogStart,
    /// The newest batch that is in tables. All earlier ones are in tables too.
    pub(super) flushed_seq: u64,
    /// The newest serial number in any table.
    pub(super) serial: u64,
    /// Changes that come from a Raft log skip the store's own log ([`super::Store::apply_unlogged`]). For each such
    /// *stream*, this is the position up to which its changes are in tables.
    pub(super) stream_positions: BTreeMap<u64, u64>,
    /// The ranges of keys whose versions may have been lost with a damaged table.
    pub(super) suspects: Vec<Suspect>,
    /// Damaged tables that are in no level any more. Their files are kept for investigation, until none of their keys
    /// are suspect.
    pub(super) damaged: Vec<FileId>,
}

/// Where the part of the log begins that is still needed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogStart {
    pub(super) segment: FileId,
    /// The sequence number of the first batch in that segment.
    pub(super) first_seq: u64,
}

/// A range of suspect keys: a table was damaged, so versions up to a serial number may be lost. Reads of these
/// keys fail until their values have been restored from another replica.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Suspect {
    /// The first key of the range.
    pub start: Bytes,
    /// The end of the range, exclusive.
    pub end: Bytes,
    /// The newest serial number that may be lost.
    pub serial: u64,
    /// The damaged file.
    pub file: FileId,
    /// The offset of the damage in the file.
    pub offset: u64,
}

impl Suspect {
    /// What is left of the range without the keys from `start` up to but not including `end`.
    fn without(self, start: &Bytes, end: &Bytes) -> impl Iterator<Item = Self> + use<> {
        let before = Self { end: self.end.clone().min(start.clone()), ..self.clone() };
        let after = Self { start: self.start.clone().max(end.clone()), ..self };
        [before, after].into_iter().filter(|rest| rest.start < rest.end)
    }
}

/// A change of the manifest.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Edit {
    /// Tables that are removed.
    pub(super) remove: Vec<FileId>,
    pub(super) add: Vec<AddedTable>,
    pub(super) replace: Option<Replacement>,
    /// Keys that have become suspect.
    pub(super) lost: Vec<Suspect>,
    /// Keys that were repaired, and are no longer suspect.
    pub(super) repaired: Option<KeyRange>,
    pub(super) flushed: Option<Flushed>,
    /// The last batch of the log, recorded at a clean stop.
    pub(super) durable_seq: Option<u64>,
}

/// A table that an edit adds to a level.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct AddedTable {
    pub(super) level: u64,
    pub(super) table: TableMeta,
}

/// A table that takes the place of one of the tables that an edit removes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Replacement {
    pub(super) old: FileId,
    pub(super) new: TableMeta,
}

/// What the tables contain after a flush.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Flushed {
    pub(super) log_start: LogStart,
    pub(super) seq: u64,
    pub(super) serial: u64,
    pub(super) stream_positions: BTreeMap<u64, u64>,
}

pub(super) const LEVELS: usize = 7;
pub(super) const LAST_LEVEL: usize = LEVELS - 1;

/// The version of the format that this release writes, and the only one that it reads.
const FORMAT: u32 = 3;

/// A special key of `stream_positions`, under which a clean stop records the last batch of the store's own log.
///
/// If the log ends before that batch at the next start, the store knows that it has lost data. A field of its own would
/// change the format. No real stream has this number, and earlier releases keep the entry without reading it.
const OWN_LOG: u64 = u64::MAX;

const MAGIC: &[u8; 8] = b"kv root\n";

// Where the fields of a slot's header begin, and the size of the header, in bytes.
const FORMAT_AT: usize = 8;
const LENGTH_AT: usize = 12;
const CHECKSUM_AT: usize = 20;
const HEADER: usize = 28;

impl Manifest {
    pub(super) fn empty() -> Self {
        Self {
            levels: alloc::vec![Vec::new(); LEVELS],
            next_table: 1,
            log_start: LogStart { segment: FileId::log(0), first_seq: 1 },
            ..Self::default()
        }
    }

    /// Whether a decoded manifest is plausible. File numbers from `FileId::FOREIGN` on cannot be the store's own,
    /// because no disk lasts long enough to count that far.
    fn is_valid(&self) -> bool {
        let segment = self.log_start.segment;
        self.levels.len() == LEVELS
            && self.next_table < FileId::FOREIGN
            && segment.kind() == Some(FileKind::Log)
            && segment.number() < FileId::FOREIGN
    }

    /// The newest batch that is known to have been durable. Only durable batches are flushed to tables.
    pub(super) fn durable_seq(&self) -> u64 {
        self.flushed_seq.max(self.stream_positions.get(&OWN_LOG).copied().unwrap_or(0))
    }

    /// All tables, each with its level.
    pub(super) fn tables(&self) -> impl Iterator<Item = (usize, &TableMeta)> {
        self.levels
            .iter()
            .enumerate()
            .flat_map(|(level, tables)| tables.iter().map(move |table| (level, table)))
    }

    /// Whether a file belongs to the store. `installed` is false if no valid slot exists yet.
    pub(super) fn owns(&self, file: FileId, installed: bool) -> bool {
        match file.kind() {
            Some(FileKind::Log) => self.log_start.segment <= file,
            Some(FileKind::Table) => {
                self.damaged.contains(&file) || self.tables().any(|(_, table)| table.file == file)
            }
            // If the first update was interrupted, its slot is an orphan file.
            Some(FileKind::Manifest) => installed,
            Some(FileKind::Reserve) | None => true,
        }
    }

    /// Applies an edit. Files that are no longer needed are added to `garbage`.
    pub(super) fn apply(&mut self, edit: Edit, garbage: &mut Vec<FileId>) {
        // A replacement takes the position of the old table, because level 0 is ordered by age. `edit.remove` also
        // lists the old table, so the code below disposes of its file.
        if let Some(Replacement { old, new }) = edit.replace
            && let Some(table) = self.levels.iter_mut().flatten().find(|table| table.file == old)
        {
            *table = new;
        }
        for level in &mut self.levels {
            level.retain(|table| !edit.remove.contains(&table.file));
        }

        // A table that only moves to another level is both removed and added.
        let is_moved = |file: &FileId| edit.add.iter().any(|added| added.table.file == *file);
        for file in edit.remove.iter().filter(|file| !is_moved(file)) {
            let is_damaged = edit.lost.iter().any(|suspect| suspect.file == *file);
            if is_damaged {
                self.damaged.push(*file);
            } else {
                garbage.push(*file);
            }
        }
        for added in edit.add {
            self.add_table(added);
        }

        self.suspects.extend(edit.lost);
        if let Some(repaired) = edit.repaired {
            self.clear_suspects(&repaired, garbage);
        }

        if let Some(seq) = edit.durable_seq {
            self.stream_positions.insert(OWN_LOG, seq);
        }
        if let Some(flushed) = edit.flushed {
            self.log_start = flushed.log_start;
            self.flushed_seq = flushed.seq;
            self.serial = flushed.serial;
            self.stream_positions.extend(flushed.stream_positions);
        }
    }

    fn add_table(&mut self, AddedTable { level, table }: AddedTable) {
        invariant!(level < LEVELS as u64, "no compaction writes below the last level");
        let Some(tables) = self.levels.get_mut(level as usize) else { return };

        // Level 0 has the newest table first. Deeper levels are sorted by key.
        let at = if level == 0 {
            0
        } else {
            tables.partition_point(|other| other.properties.first < table.properties.first)
        };
        tables.insert(at, table);
    }

    /// Ends the suspicion of repaired keys. A damaged file becomes `garbage` once none of its keys are suspect.
    fn clear_suspects(&mut self, repaired: &KeyRange, garbage: &mut Vec<FileId>) {
        let suspects = core::mem::take(&mut self.suspects).into_iter();
        self.suspects =
            suspects.flat_map(|suspect| suspect.without(&repaired.start, &repaired.end)).collect();

        let has_suspects =
            |file: &&FileId| self.suspects.iter().any(|suspect| suspect.file == **file);
        let (kept, released): (Vec<FileId>, Vec<FileId>) =
            self.damaged.iter().partition(has_suspects);
        self.damaged = kept;
        garbage.extend(released);
    }

    pub(super) fn encode(&self) -> Bytes {
        Bytes::from(codec::encode(self))
    }

    pub(super) fn check_invariants(&self) {
        for tables in &self.levels[1..] {
            invariant!(
                tables.is_sorted_by(|a, b| a.properties.end <= b.properties.first),
                "below level 0, the tables of a level are sorted and do not overlap"
            );
        }
        for (_, table) in self.tables() {
            invariant!(table.file.number() < self.next_table, "no table number is used twice");
            invariant!(table.properties.newest <= self.serial, "tables have only flushed changes");
            invariant!(
                !self.damaged.contains(&table.file),
                "a table that was set aside is in no level"
            );
        }
        invariant!(
            self.log_start.first_seq <= self.flushed_seq + 1,
            "each batch is in a table or in the log"
        );
    }
}

/// The content of both slots.
pub(super) struct Slots {
    /// The current manifest, or `None` if none was ever completely written.
    pub(super) manifest: Option<Manifest>,
    /// Whether both slots contain the same manifest. Also true if there is no manifest yet.
    pub(super) agree: bool,
}

/// Reads both slots.
pub(super) fn read(disk: &dyn Disk) -> Result<Slots, OpenError> {
    let [first, second] = FileId::MANIFEST_SLOTS.map(|slot| read_slot(slot, disk));
    match (first?, second?) {
        (Slot::Valid(first), Slot::Valid(second)) => {
            let agree = first == second;
            let newer = if first.generation < second.generation { second } else { first };
            Ok(Slots { manifest: Some(*newer), agree })
        }
        (Slot::Valid(manifest), _) | (_, Slot::Valid(manifest)) => {
            Ok(Slots { manifest: Some(*manifest), agree: false })
        }
        // The second slot is written only after the first is durable, so an interrupted update cannot break
        // both.
        (Slot::Broken, Slot::Broken) => Err(OpenError::ManifestDamaged),
        // No slot is valid, and at least one is missing: the store is new, or its first update was interrupted.
        _ => Ok(Slots { manifest: None, agree: true }),
    }
}

/// Writes both slots, one after the other, for [`super::Job::Install`].
///
/// If the slots differ, the older or broken one is overwritten first. The other slot has the manifest on which the
/// store is running, and a crash during the first write must leave that one intact.
pub(super) fn install(payload: &[u8], disk: &mut dyn JobDisk) -> Result<(), DiskError> {
    let mut slots = FileId::MANIFEST_SLOTS;
    let generation = |slot: FileId| match read_slot(slot, &*disk) {
        Ok(Slot::Valid(manifest)) => Some(manifest.generation),
        _ => None,
    };
    // `None`, for a broken or missing slot, is less than any generation.
    let is_second_older = generation(slots[1]) < generation(slots[0]);
    if is_second_older {
        slots.reverse();
    }

    for slot in slots {
        match disk.len(slot) {
            Ok(_) => {}
            Err(DiskError::NotFound) => disk.create(slot, 0)?,
            Err(error) => return Err(error),
        }

        let mut bytes = MAGIC.to_vec();
        bytes.extend_from_slice(&FORMAT.to_le_bytes());
        bytes.extend_from_slice(&(payload.len() as u64).to_le_bytes());
        // `checksum` mixes in a file and an offset. Passing the format as the offset lets the checksum cover it, too.
        bytes.extend_from_slice(&checksum(slot, u64::from(FORMAT), payload).to_le_bytes());
        bytes.extend_from_slice(payload);
        disk.write_at(slot, 0, &bytes)?;
        disk.sync(slot)?;
    }
    Ok(())
}

/// The state of one slot.
pub(super) enum Slot {
    /// The file does not exist.
    Missing,
    /// The slot is damaged, or a write to it was interrupted.
    Broken,
    /// The slot is valid.
    Valid(alloc::boxed::Box<Manifest>),
}

pub(super) fn read_slot(slot: FileId, disk: &dyn Disk) -> Result<Slot, OpenError> {
    let length = match disk.len(slot) {
        Ok(length) => length,
        Err(DiskError::NotFound) => return Ok(Slot::Missing),
        Err(error) => return Err(OpenError::Disk(error)),
    };

    let bytes = disk.read_at(slot, 0, length)?;
    Ok(match parse(slot, &bytes)? {
        Some(manifest) => Slot::Valid(alloc::boxed::Box::new(manifest)),
        None => Slot::Broken,
    })
}

/// Decodes a slot. Returns `None` if the slot is broken, and an error if it is intact but has another format.
///
/// Later formats may change everything after the header, so the format is checked before the payload is decoded.
fn parse(slot: FileId, bytes: &[u8]) -> Result<Option<Manifest>, OpenError> {
    let Some((format, payload)) = format_and_payload(slot, bytes) else { return Ok(None) };
    if format != FORMAT {
        return Err(OpenError::Format { file: slot, found: format });
    }

    let manifest = codec::decode::<Manifest>(payload).ok();
    Ok(manifest.filter(Manifest::is_valid))
}

/// Reads the header of a slot. Returns `None` if the slot is incomplete, or its checksum is wrong.
fn format_and_payload(slot: FileId, bytes: &[u8]) -> Option<(u32, &[u8])> {
    let (header, rest) = bytes.split_at_checked(HEADER)?;
    let format = u32::from_le_bytes(*header[FORMAT_AT..].first_chunk()?);
    let length = u64::from_le_bytes(*header[LENGTH_AT..].first_chunk()?);
    let stored_checksum = u64::from_le_bytes(*header[CHECKSUM_AT..].first_chunk()?);
    // A slot is overwritten in place, so bytes of an earlier, longer manifest may follow the payload.
    let payload = rest.get(..usize::try_from(length).ok()?)?;

    let is_valid =
        header.starts_with(MAGIC) && checksum(slot, u64::from(format), payload) == stored_checksum;
    is_valid.then_some((format, payload))
}
