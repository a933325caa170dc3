//! Reads the files of the log, its *segments*, in order, and applies their batches to a memtable.
//!
//! Batches are counted by their sequence number (`seq`), and single changes by their serial number. Each record states
//! the newest batch that was durable when the record was written.
//!
//! A *fault* is a place where a record is invalid or missing. No batch after the first fault is applied. Reading goes
//! on, however, because a later record may prove that the broken part had been durable. The fault is then *damage*.
//! Otherwise it is a *torn end*, a write that a crash has interrupted.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use super::{Damage, Fault, SegmentFile, apply};
use crate::model::id::{FileId, LogPosition};
use crate::storage::batch::Changes;
use crate::storage::disk::{Disk, DiskError};
use crate::storage::log_reader::{Item, RawBatch, Reader};
use crate::storage::log_record::{BLOCK, SegmentStart};
use crate::storage::log_writer::Segment;
use crate::storage::manifest::Manifest;
use crate::storage::memtable::Memtable;

/// The state while the log is being read.
pub(super) struct Replay {
    pub(super) memtable: Memtable,
    /// The newest serial number. It continues from the newest one in tables.
    pub(super) serial: u64,
    /// Batches up to this one are already in tables.
    flushed_seq: u64,
    pub(super) segments: BTreeMap<FileId, Segment>,
    /// The number of valid batches before any fault.
    pub(super) records: u64,
    /// The end of the last valid record before any fault.
    pub(super) end: LogPosition,
    /// The last valid batch before any fault.
    pub(super) last_seq: u64,
    /// The last of these batches that is not empty.
    pub(super) last_change_seq: u64,
    /// The newest durable batch according to the record of the batch `last_seq`.
    pub(super) recorded_durable_seq: u64,
    /// The newest batch that the manifest or any record states to be durable, even a record after the fault.
    pub(super) durable_seq: u64,
    /// The batches that no record has stated to be durable, oldest first. `rewrite_unproven` writes them again.
    unproven: VecDeque<UnprovenBatch>,
    /// The end of the last valid batch. Unlike `end`, it does not move past the record that starts a segment.
    batch_end: LogPosition,
    /// The first fault. After it, no batch is applied: reading only finds out what was durable, and what is lost.
    pub(super) fault: Option<Broken>,
    /// Each batch up to this one has either been read, or been added to `lost`.
    pub(super) accounted_seq: u64,
    /// The first and last sequence number of each gap between the batches that were read.
    lost: Vec<(u64, u64)>,
}

/// A batch that may not be durable.
struct UnprovenBatch {
    seq: u64,
    /// The end of the batch before it.
    start: LogPosition,
}

/// The first fault in the log, which is either damage or a torn end.
pub(super) struct Broken {
    fault: Fault,
    at: LogPosition,
    /// The batch that was expected next.
    pub(super) expected_seq: u64,
}

impl Replay {
    pub(super) fn new(manifest: &Manifest) -> Self {
        let previous_seq = manifest.log_start.first_seq.saturating_sub(1);
        Self {
            memtable: Memtable::default(),
            serial: manifest.serial,
            flushed_seq: manifest.flushed_seq,
            segments: BTreeMap::new(),
            records: 0,
            end: LogPosition::START,
            last_seq: previous_seq,
            last_change_seq: previous_seq,
            recorded_durable_seq: 0,
            durable_seq: manifest.durable_seq(),
            unproven: VecDeque::new(),
            batch_end: LogPosition::START,
            fault: None,
            accounted_seq: previous_seq,
            lost: Vec::new(),
        }
    }

    /// Notes a fault unless the log still contains the newest batch that the manifest knows to be durable.
    pub(super) fn note_missing_end(&mut self, manifest: &Manifest) {
        if self.last_seq < manifest.durable_seq() && self.fault.is_none() {
            let has_read_nothing = self.end == LogPosition::START;
            if has_read_nothing {
                let segment = manifest.log_start.segment;
                self.note_fault(Fault::Missing, LogPosition { segment, offset: 0 });
            } else {
                self.note_fault(Fault::Short, self.end);
            }
        }
    }

    pub(super) fn read_segment(
        &mut self,
        file: &SegmentFile,
        disk: &dyn Disk,
    ) -> Result<(), DiskError> {
        let segment = file.segment;
        let readable_bytes = file.readable_bytes();
        let mut reader = Reader::new(segment, readable_bytes);
        loop {
            match reader.next(disk)? {
                Item::Start { start, seq, end: record_end } => {
                    let found =
                        Segment { bytes: readable_bytes, file_bytes: file.bytes, first_seq: seq };
                    self.segments.insert(segment, found);
                    self.on_segment_start(segment, start, seq, record_end);
                }
                Item::Batch(batch) => self.on_batch(segment, &batch),
                // This space was never written. If the segment should be longer, the start of the next one
                // reveals it.
                Item::Bad { zeros: true, .. } => return Ok(()),
                Item::Bad { at, .. } if reader.ends_in_batch(self.last_seq + 1) => {
                    self.on_file_ending_in_batch(
                        LogPosition { segment, offset: at },
                        reader.durable_seq(),
                    );
                }
                Item::Bad { at, .. } => {
                    self.note_fault(Fault::Bad, LogPosition { segment, offset: at });
                }
                Item::End => return Ok(()),
            }
            self.durable_seq = self.durable_seq.max(reader.durable_seq());
        }
    }

    /// Checks that a segment continues where the log has ended.
    fn on_segment_start(
        &mut self,
        segment: FileId,
        start: SegmentStart,
        first_seq: u64,
        start_record_end: u64,
    ) {
        let follows_last_batch = first_seq == self.last_seq + 1;
        if !follows_last_batch {
            // Batches are missing. If the segment links to the one that was just read, that one has lost its end.
            // Otherwise, the segment that it links to is gone.
            let previous = start.previous.segment;
            if previous == self.end.segment {
                self.note_fault(Fault::Short, self.end);
            } else {
                self.note_fault(Fault::Missing, LogPosition { segment: previous, offset: 0 });
            }
        }

        self.note_lost_upto(first_seq - 1);
        if self.fault.is_none() {
            self.end = LogPosition { segment, offset: start_record_end };
        }
    }

    /// Applies a batch, unless there has been a fault.
    fn on_batch(&mut self, segment: FileId, batch: &RawBatch) {
        let at = LogPosition { segment, offset: batch.start };
        if batch.seq != self.last_seq + 1 {
            self.note_fault(Fault::Bad, at);
        }
        let Some(changes) = Changes::decode(&batch.payload, batch.changes) else {
            self.note_fault(Fault::Bad, at);
            return;
        };

        self.note_lost_upto(batch.seq - 1);
        self.accounted_seq = self.accounted_seq.max(batch.seq);
        if self.fault.is_some() {
            return;
        }

        self.records += 1;
        self.end = LogPosition { segment, offset: batch.end };
        self.unproven.push_back(UnprovenBatch { seq: batch.seq, start: self.batch_end });
        self.batch_end = self.end;

        // The batches that are now proven durable need not be written again by `rewrite_unproven`.
        let proven_seq = self.durable_seq.max(batch.durable_seq);
        while self.unproven.front().is_some_and(|oldest| oldest.seq <= proven_seq) {
            self.unproven.pop_front();
        }

        self.last_seq = batch.seq;
        self.recorded_durable_seq = batch.durable_seq;
        if batch.changes > 0 {
            self.last_change_seq = batch.seq;
        }
        if self.flushed_seq < batch.seq {
            apply(changes, &mut self.memtable, &mut self.serial);
        }
    }

    /// Reads the records that may not be durable, and writes the same bytes back, so that the next sync covers them.
    ///
    /// A sync alone is not enough. If a sync of the previous process has failed, the operating system still serves
    /// these records from memory, but no longer tries to store them.
    pub(super) fn rewrite_unproven(&self, disk: &mut dyn Disk) -> Result<(), DiskError> {
        let from = self.unproven.front().map_or(self.batch_end, |oldest| oldest.start);
        for (&file, segment) in self.segments.range(from.segment..) {
            let start = if file == from.segment { from.offset } else { 0 };
            for offset in (start..segment.bytes).step_by(BLOCK as usize) {
                let bytes = disk.read_at(file, offset, BLOCK.min(segment.bytes - offset))?;
                disk.write_at(file, offset, &bytes)?;
            }
        }
        Ok(())
    }

    /// Handles a segment whose file ends inside the next batch. A file gets its full length when it is created, and its
    /// first sync makes that length durable. So if the segment has ever been synced, no crash explains the short file.
    /// The batch is then counted as durable, which makes the fault damage.
    fn on_file_ending_in_batch(&mut self, at: LogPosition, durable_seq: u64) {
        let was_synced =
            self.segments.get(&at.segment).is_some_and(|segment| segment.first_seq <= durable_seq);
        if was_synced && self.fault.is_none() {
            self.durable_seq = self.durable_seq.max(self.last_seq + 1);
        }
        self.note_fault(Fault::Short, at);
    }

    /// Records a fault. Only the first one counts.
    fn note_fault(&mut self, fault: Fault, at: LogPosition) {
        let expected_seq = self.last_seq + 1;
        self.fault.get_or_insert(Broken { fault, at, expected_seq });
    }

    /// Records the batches up to `seq` that have not been read as lost.
    fn note_lost_upto(&mut self, seq: u64) {
        if self.accounted_seq < seq {
            self.lost.push((self.accounted_seq + 1, seq));
            self.accounted_seq = seq;
        }
    }

    /// Describes a fault as damage. Of the lost batches, only the durable ones are listed.
    pub(super) fn damage(mut self, broken: Broken) -> Damage {
        self.note_lost_upto(self.durable_seq);
        let lost = self
            .lost
            .into_iter()
            .filter(|(first, _)| *first <= self.durable_seq)
            .map(|(first, last)| (first, last.min(self.durable_seq)))
            .collect();
        Damage { fault: broken.fault, at: broken.at, lost }
    }
}
