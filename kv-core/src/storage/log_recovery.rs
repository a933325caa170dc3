//! Recovery: reads the log when a store is opened, and distinguishes a torn end from damage to durable data.
//!
//! A *fault* is a place where a record is invalid or missing. If a crash interrupted a write there, the log has a *torn
//! end*: nobody was told that the data was saved, so it is cut off. If the place had been synced, it is *damage*, and
//! opening fails. To tell which, each record states the newest batch that was durable when the record was written.
//! Batches are counted by their sequence number (`seq`), and single changes by their serial number.
//!
//! For example, batch 7 is unreadable. If batch 9 states that 8 was durable, then 7 was too, and this is damage. If no
//! record states more than 6, batches 7 to 9 may all have awaited the same sync, and are cut off.
//!
//! 1. [`Chain`] finds the files of the log, its *segments*. Each begins with a link to the end of the previous one.
//! 2. [`Replay`] applies their batches to a memtable, up to the first fault. It reads on after that fault, because a
//!    later record may prove that the broken part had been durable.
//! 3. If no record does, [`Repair`] cuts the log at the fault. It also rewrites the batches that may not be durable, so
//!    that the next sync covers them. Only this step changes the disk.

mod chain;
mod errors;
mod replay;

use alloc::collections::BTreeMap;

pub(super) use self::chain::{Chain, SegmentFile};
pub use self::errors::{Damage, Fault, OpenError};
use self::replay::{Broken, Replay};
use super::batch::Changes;
use super::log_writer::Segment;
use super::manifest::Manifest;
use super::memtable::Memtable;
use crate::model::id::{FileId, LogPosition};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::storage::disk::{Disk, DiskError};

/// What opening a store found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Recovery {
    /// The number of batches that were read from the log.
    pub records: u64,
    /// The torn end that was cut off, if there was one.
    pub cut: Option<Cut>,
}

/// The torn end of a log, which was cut off. Nothing in it was durable.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Cut {
    /// The new end of the log.
    pub at: LogPosition,
    /// The number of bytes after it that were cut off.
    pub bytes: u64,
}

/// The state of a log after recovery.
pub(super) struct Recovered {
    /// The changes that are not in tables yet.
    pub(super) memtable: Memtable,
    /// The newest serial number.
    pub(super) serial: u64,
    pub(super) recovery: Recovery,
    pub(super) segments: BTreeMap<FileId, Segment>,
    pub(super) end: LogPosition,
    /// Whether the last segment may grow. After a cut it may not: the next segment then records where the
    /// log was cut, so anything that reappears on the disk after that point is ignored.
    pub(super) may_extend_segment: bool,
    /// The number that the next segment gets.
    pub(super) next_segment: u64,
    // These have the same meaning as in `Replay`.
    pub(super) last_seq: u64,
    pub(super) last_change_seq: u64,
    pub(super) recorded_durable_seq: u64,
    pub(super) durable_seq: u64,
}

/// What recovery must still change on the disk, before anything is appended.
pub(super) struct Repair(Reading);

/// A log that was read and checked. Nothing on the disk has changed yet.
pub(super) struct Reading {
    chain: Chain,
    replay: Replay,
    /// The torn end of the log, which still has to be cut off.
    pub(super) cut: Option<Cut>,
}

/// Reads the log from the position that the manifest gives. Fails on damage, and notes a torn end.
pub(super) fn read(manifest: &Manifest, disk: &dyn Disk) -> Result<Reading, OpenError> {
    let (chain, mut replay) = read_segments(manifest, disk)?;
    let cut = match replay.fault.take() {
        None => None,
        Some(broken) if was_durable(&broken, &replay) => {
            return Err(OpenError::Damaged(replay.damage(broken)));
        }
        Some(_) => Some(Cut { at: replay.end, bytes: chain.bytes_after(replay.end, disk)? }),
    };

    // Whatever follows the last good record is not part of the log.
    replay.segments.retain(|segment, _| *segment <= replay.end.segment);
    if let Some(last) = replay.segments.values_mut().next_back() {
        last.bytes = replay.end.offset;
    }
    Ok(Reading { chain, replay, cut })
}

/// Finds the segments, and reads all of them. The caller decides what a fault means.
fn read_segments(manifest: &Manifest, disk: &dyn Disk) -> Result<(Chain, Replay), OpenError> {
    let chain = Chain::read(manifest.log_start.segment, disk)?;
    let mut replay = Replay::new(manifest);
    for file in &chain.files {
        replay.read_segment(file, disk)?;
    }
    replay.note_missing_end(manifest);
    Ok((chain, replay))
}

/// What can be read of a log that may be damaged.
pub(super) struct ReadableLog {
    /// The changes before the first fault that are not in tables.
    pub(super) memtable: Memtable,
    /// The newest serial number.
    pub(super) serial: u64,
    /// The newest batch that the log has mentioned.
    pub(super) last_seq: u64,
    pub(super) next_segment: u64,
    /// The first damage, and the number of durable batches from there on.
    pub(super) damage: Option<(Damage, u64)>,
}

/// Reads the log up to its first fault, and returns damage as part of the result. This is for saving what is left of a
/// store.
pub(super) fn read_despite_damage(
    manifest: &Manifest,
    disk: &dyn Disk,
) -> Result<ReadableLog, OpenError> {
    let (chain, mut replay) = read_segments(manifest, disk)?;

    // A fault after the last durable batch is only a torn end.
    let broken = replay.fault.take().filter(|broken| broken.expected_seq <= replay.durable_seq);
    let lost_batches = replay.durable_seq.saturating_sub(replay.last_seq.max(manifest.flushed_seq));
    Ok(ReadableLog {
        memtable: core::mem::take(&mut replay.memtable),
        serial: replay.serial,
        last_seq: replay.accounted_seq.max(replay.durable_seq),
        next_segment: chain.next_segment(manifest),
        damage: broken.map(|broken| (replay.damage(broken), lost_batches)),
    })
}

/// Like [`read`], but splits the result into the state of the opened store, and the changes that the disk still needs.
pub(super) fn recover(
    manifest: &Manifest,
    disk: &dyn Disk,
) -> Result<(Recovered, Repair), OpenError> {
    let Reading { chain, mut replay, cut } = read(manifest, disk)?;
    let recovered = Recovered {
        memtable: core::mem::take(&mut replay.memtable),
        serial: replay.serial,
        recovery: Recovery { records: replay.records, cut },
        may_extend_segment: cut.is_none() && !replay.segments.is_empty(),
        segments: replay.segments.clone(),
        end: replay.end,
        next_segment: chain.next_segment(manifest),
        last_seq: replay.last_seq,
        last_change_seq: replay.last_change_seq,
        recorded_durable_seq: replay.recorded_durable_seq,
        durable_seq: replay.durable_seq,
    };
    Ok((recovered, Repair(Reading { chain, replay, cut })))
}

impl Repair {
    /// Cuts off a torn end, and prepares the rest for the first sync.
    pub(super) fn carry_out(self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        let Reading { chain, replay, cut } = self.0;
        chain.truncate(replay.end, cut, disk)?;
        replay.rewrite_unproven(disk)
    }
}

impl Reading {
    /// The segments of the log, oldest first.
    pub(super) fn segments(&self) -> impl Iterator<Item = (FileId, &Segment)> {
        self.replay.segments.iter().map(|(file, segment)| (*file, segment))
    }

    /// The end of the log.
    pub(super) fn end(&self) -> LogPosition {
        self.replay.end
    }

    /// The changes that are not in tables.
    pub(super) fn memtable(&self) -> &Memtable {
        &self.replay.memtable
    }

    /// The newest batch.
    pub(super) fn last_seq(&self) -> u64 {
        self.replay.last_seq
    }

    /// Later segment files that are not part of the log.
    pub(super) fn orphans(&self) -> &[FileId] {
        &self.chain.orphans
    }
}

/// Applies the changes of a batch to the memtable of a store that is not running, and so has no snapshots.
pub(super) fn apply(changes: Changes<'_>, memtable: &mut Memtable, serial: &mut u64) {
    let snapshots = [];
    // The tables are not consulted, so any key may have an older version, and every removal is kept.
    let may_be_older = |_: &[u8]| true;
    memtable.apply(changes, serial, &snapshots, may_be_older);
}

/// Whether the log is broken where it had been synced, so that no crash explains it.
fn was_durable(broken: &Broken, replay: &Replay) -> bool {
    broken.expected_seq <= replay.durable_seq && !is_injected(Bug::DamageCutOff)
}
