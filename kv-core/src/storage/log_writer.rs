//! The writing end of the log: appends batches of changes for the store, and tracks which of them are durable.
//!
//! The log is a chain of files called *segments*. A segment gets its full size when it is created, so an append can fail
//! for lack of space only if it begins a new one. The shell syncs the log later, and the store reports that with
//! `Log::synced`.
//!
//! Two counters appear here. A *sequence number* (`seq`) counts batches, and a *serial number* counts single changes:
//! batch 7 may hold changes 20 to 22. A read knows the serial number of its value, and asks which sync it must await.
//!
//! Each record also states the newest batch that was durable when it was written. Recovery needs that to tell damage
//! from an interrupted write. When writes stop, no later record states that the last batches have become durable. So
//! the store appends a *marker*: an empty batch that only carries this statement.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;
use core::fmt;

use super::batch::Batch;
use super::log_record::{FORMAT, SegmentStart, Writer};
use super::manifest::LogStart;
use crate::model::id::{FileId, LogPosition};
use crate::primitives::invariant;
use crate::storage::disk::{Disk, DiskError};

/// Why a batch was not appended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StoreError {
    /// The disk is full. Nothing was changed, and reads still work. The next batch tries again.
    Full,
    /// Flushes or compactions are behind, or no file can be opened at the moment. Nothing was changed; try
    /// again shortly.
    Busy,
    /// The disk failed. The log on disk may now differ from the state in memory, so the node must stop and
    /// open the store again. Every further batch fails with the same error.
    Failed(DiskError),
}

impl fmt::Display for StoreError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Full => f.write_str(
                "the disk is full; nothing was changed. Free some space on it and try again",
            ),
            Self::Busy => f.write_str(
                "the disk is too slow for the current writes; nothing was changed. Try again",
            ),
            Self::Failed(error) => write!(
                f,
                "the log cannot be written ({error}); check the disk, then restart the node"
            ),
        }
    }
}

impl core::error::Error for StoreError {}

/// A write-ahead log that is being written.
#[derive(Clone, Debug, Default)]
pub(super) struct Log {
    /// All segments that are still needed.
    pub(super) segments: BTreeMap<FileId, Segment>,
    /// Whether the next batch may go into the last segment. False if there is no segment yet, or if recovery has cut
    /// off the end of the log. The first record of the new segment then says where the log was cut, so the cut bytes
    /// can never count again.
    pub(super) may_extend_segment: bool,
    /// The number of the next segment. Numbers are never reused, even if creating the file failed.
    pub(super) next_segment: u64,
    /// The end of the newest record.
    pub(super) end: LogPosition,
    /// The newest batch.
    pub(super) last_seq: u64,
    /// The newest batch that is not empty.
    pub(super) last_change_seq: u64,
    /// The newest batch that a record in the log states to be durable. This lags behind `durable_seq`.
    pub(super) recorded_durable_seq: u64,
    /// The newest batch that is known to be durable.
    pub(super) durable_seq: u64,
    /// The position up to which the log is known to be durable.
    pub(super) durable: LogPosition,
    /// Batches that are not known to be durable, oldest first.
    pub(super) unsynced: VecDeque<Unsynced>,
    /// The bytes of these batches in the log.
    pub(super) unsynced_bytes: u64,
    /// The ends of the finished segments whose checksums a background job still has to verify, oldest first.
    pub(super) segments_to_verify: VecDeque<LogPosition>,
    /// Whether the last batch failed because the disk was full.
    pub(super) is_disk_full: bool,
    /// The error after which nothing can be appended.
    pub(super) failure: Option<DiskError>,
    /// All bytes appended since the store was opened.
    pub(super) appended_bytes: u64,
    /// A buffer that is reused for each record.
    pub(super) buffer: Vec<u8>,
}

/// A segment of the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Segment {
    /// The end of its last record.
    pub(super) bytes: u64,
    /// The size of its file, which is allocated when the segment is created.
    pub(super) file_bytes: u64,
    /// The sequence number of its first batch.
    pub(super) first_seq: u64,
}

/// A batch that is not known to be durable.
#[derive(Clone, Copy, Debug)]
pub(super) struct Unsynced {
    pub(super) seq: u64,
    pub(super) serials: Serials,
    pub(super) end: LogPosition,
    /// The bytes that it added to the log.
    pub(super) bytes: u64,
}

/// The serial numbers of the changes in a batch. If the batch has no changes, `last` is less than `first`.
#[derive(Clone, Copy, Debug)]
pub(super) struct Serials {
    pub(super) first: u64,
    pub(super) last: u64,
}

impl Serials {
    /// The serial numbers of a batch with this many `changes`, if the change before it has the number `newest`.
    pub(super) fn after(newest: u64, changes: u64) -> Self {
        Self { first: newest + 1, last: newest + changes }
    }
}

/// Which segment a batch goes into.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Target {
    LastSegmentIfItFits,
    NewSegment,
}

impl Log {
    /// Appends a batch with these serial numbers, and returns the new end of the log. If the batch needs a new
    /// segment, the segment gets at least `segment_bytes`.
    pub(super) fn append(
        &mut self,
        batch: &Batch,
        serials: Serials,
        segment_bytes: u64,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        let target =
            if self.may_extend_segment { Target::LastSegmentIfItFits } else { Target::NewSegment };
        self.append_to(target, batch, serials, segment_bytes, disk)
    }

    /// Starts the next segment, of at least `segment_bytes`, with an empty batch. If there is no space for
    /// it, the log continues in the current segment.
    pub(super) fn begin_next(
        &mut self,
        serials: Serials,
        segment_bytes: u64,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        self.append_to(Target::NewSegment, &Batch::default(), serials, segment_bytes, disk)
    }

    fn append_to(
        &mut self,
        target: Target,
        batch: &Batch,
        serials: Serials,
        segment_bytes: u64,
        disk: &mut dyn Disk,
    ) -> Result<LogPosition, StoreError> {
        if let Some(error) = &self.failure {
            return Err(StoreError::Failed(error.clone()));
        }

        // Only the encoded batch shows whether it fits into the last segment.
        let buffer = core::mem::take(&mut self.buffer);
        let LogPosition { segment, offset } = self.end;
        let mut writer = Writer::new(segment, offset, buffer);
        writer.batch(self.last_seq + 1, self.durable_seq, batch);

        let file_bytes = self.segments.get(&segment).map_or(0, |segment| segment.file_bytes);
        let appended = if target == Target::LastSegmentIfItFits && writer.end() <= file_bytes {
            disk.write_at(segment, offset, writer.bytes()).map_err(StoreError::Failed)
        } else {
            writer = self.encode_for_new_segment(batch, writer.into_buffer());
            self.begin_segment(&writer, segment_bytes, disk)
        };

        match &appended {
            Ok(()) => self.note_appended(&writer, batch, serials),
            Err(StoreError::Failed(error)) => self.failure = Some(error.clone()),
            Err(StoreError::Full | StoreError::Busy) => {}
        }
        self.is_disk_full = appended == Err(StoreError::Full);
        self.buffer = writer.into_buffer();
        appended.map(|()| self.end)
    }

    /// Whether this many bytes fit into the last segment.
    pub(super) fn has_space(&self, bytes: u64) -> bool {
        let file_bytes =
            self.segments.get(&self.end.segment).map_or(0, |segment| segment.file_bytes);
        self.may_extend_segment && self.end.offset + bytes <= file_bytes
    }

    /// Whether the whole log is durable, but no record says so of the newest change. Empty batches do not count, or
    /// each marker would call for another one.
    pub(super) fn needs_marker(&self) -> bool {
        let is_all_durable = self.durable_seq == self.last_seq;
        is_all_durable && self.recorded_durable_seq < self.last_change_seq
    }

    /// Records that everything up to this position is durable.
    pub(super) fn synced(&mut self, upto: LogPosition) {
        self.durable = self.durable.max(upto.min(self.end));
        while let Some(oldest) = self.unsynced.pop_front_if(|oldest| oldest.end <= self.durable) {
            self.durable_seq = oldest.seq;
            self.unsynced_bytes -= oldest.bytes;
        }
    }

    /// The position up to which the log must be durable before a client may see the change with this serial number.
    /// Returns `LogPosition::START` if there is nothing to wait for.
    pub(super) fn position_to_await(&self, serial: u64) -> LogPosition {
        let is_durable = self.unsynced.front().is_none_or(|oldest| serial < oldest.serials.first);
        if is_durable {
            return LogPosition::START;
        }

        // Find the first batch that ends with this change or a later one.
        let at = self.unsynced.partition_point(|batch| batch.serials.last < serial);
        match self.unsynced.get(at) {
            Some(batch) if batch.serials.first <= serial => batch.end,
            // The change bypassed this log, because another log already had it (`Store::apply_unlogged`).
            _ => LogPosition::START,
        }
    }

    /// The last segment and its first batch, if there is a segment.
    pub(super) fn last_segment(&self) -> Option<LogStart> {
        let (file, segment) = self.segments.last_key_value()?;
        Some(LogStart { segment: *file, first_seq: segment.first_seq })
    }

    /// Forgets the segments before `first`, whose changes are all in tables. Returns their files, to be removed.
    pub(super) fn release(&mut self, first: FileId) -> Vec<FileId> {
        let needed = self.segments.split_off(&first);
        let released = core::mem::replace(&mut self.segments, needed);
        self.segments_to_verify.retain(|end| first <= end.segment);
        released.into_keys().collect()
    }

    /// Takes the next segment number, and encodes the batch again as the first one of that segment. The bytes of the
    /// first attempt are useless, because a checksum covers the record's file and offset.
    fn encode_for_new_segment(&mut self, batch: &Batch, buffer: Vec<u8>) -> Writer {
        let segment = FileId::log(self.next_segment);
        self.next_segment = self.next_segment.saturating_add(1);

        let seq = self.last_seq + 1;
        let mut writer = Writer::new(segment, 0, buffer);
        writer.segment(seq, self.durable_seq, &SegmentStart { format: FORMAT, previous: self.end });
        writer.batch(seq, self.durable_seq, batch);
        writer
    }

    /// Creates the file of a new segment, and writes its first records.
    fn begin_segment(
        &mut self,
        writer: &Writer,
        segment_bytes: u64,
        disk: &mut dyn Disk,
    ) -> Result<(), StoreError> {
        let segment = writer.segment_id();
        let file_bytes = segment_bytes.max(writer.end());
        match disk.create(segment, file_bytes) {
            Ok(()) => {}
            Err(DiskError::Full) => return Err(StoreError::Full),
            Err(DiskError::Exhausted(_)) => return Err(StoreError::Busy),
            Err(error) => return Err(StoreError::Failed(error)),
        }
        disk.write_at(segment, 0, writer.bytes()).map_err(StoreError::Failed)?;

        // The previous segment is finished now, so a background job can verify its checksums.
        if let Some((&finished, &Segment { bytes, .. })) = self.segments.last_key_value() {
            self.segments_to_verify.push_back(LogPosition { segment: finished, offset: bytes });
        }
        self.segments
            .insert(segment, Segment { bytes: 0, file_bytes, first_seq: self.last_seq + 1 });
        self.may_extend_segment = true;
        Ok(())
    }

    /// Moves the end of the log past a batch that was written, and lets the batch wait for its sync.
    fn note_appended(&mut self, writer: &Writer, batch: &Batch, serials: Serials) {
        self.last_seq += 1;
        if !batch.is_empty() {
            self.last_change_seq = self.last_seq;
        }
        self.recorded_durable_seq = self.durable_seq;

        self.end = LogPosition { segment: writer.segment_id(), offset: writer.end() };
        if let Some(segment) = self.segments.get_mut(&self.end.segment) {
            segment.bytes = self.end.offset;
        }

        let bytes = writer.bytes().len() as u64;
        self.unsynced.push_back(Unsynced { seq: self.last_seq, serials, end: self.end, bytes });
        self.unsynced_bytes += bytes;
        self.appended_bytes += bytes;
    }

    pub(super) fn check_invariants(&self) {
        invariant!(self.durable <= self.end, "only written bytes are durable");
        invariant!(self.durable_seq <= self.last_seq, "only written batches are durable");
        invariant!(
            self.recorded_durable_seq <= self.durable_seq,
            "no record calls a batch durable too early"
        );
        invariant!(
            self.unsynced.iter().is_sorted_by(|a, b| a.seq + 1 == b.seq && a.end < b.end),
            "batches wait for their sync in order, without gaps"
        );
        invariant!(
            self.unsynced.back().map_or(self.durable, |batch| batch.end) == self.end,
            "each batch is durable or waits for a sync"
        );
        invariant!(
            self.unsynced_bytes == self.unsynced.iter().map(|batch| batch.bytes).sum::<u64>(),
            "the unsynced bytes are those of the unsynced batches"
        );
        if let Some((&segment, last)) = self.segments.last_key_value() {
            invariant!(
                self.end == LogPosition { segment, offset: last.bytes },
                "the log ends where its last segment does"
            );
            invariant!(segment.number() < self.next_segment, "no segment number is used twice");
        }
        invariant!(
            self.segments_to_verify.iter().all(|end| self.segments.contains_key(&end.segment)),
            "only segments of the log wait to be verified"
        );
    }
}
