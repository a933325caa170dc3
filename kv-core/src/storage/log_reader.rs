//! Reads one file of the log, a *segment*, and continues after invalid data. Recovery and the checks for damage use it.
//!
//! A segment consists of blocks of 32 KiB. A batch is stored as one record, or as several *fragments* if it crosses the
//! end of a block, and the reader joins these. Each record has the sequence number of its batch (`seq`), and that of
//! the newest batch which was durable when it was written (`durable_seq`). Unused space is filled with zeros.
//!
//! After an invalid record, the reader looks for the next valid one at every offset where a record may
//! begin. The checksum covers the offset, so data in the wrong place is never accepted. A damaged length
//! therefore cannot hide the records after it.

use alloc::vec::Vec;

use super::log_record::{self, ALIGNMENT, BLOCK, Header, Kind, RECORD_MIN, SegmentStart};
use crate::model::id::FileId;
use crate::storage::disk::{Disk, DiskError};

/// The next part of a segment.
#[derive(Debug)]
pub(super) enum Item {
    /// The start of the segment. This is the first item of an undamaged segment.
    Start {
        start: SegmentStart,
        /// The sequence number of the segment's first batch.
        seq: u64,
        /// The end of the record.
        end: u64,
    },
    /// A complete batch.
    Batch(RawBatch),
    /// Invalid or incomplete data. Reading can continue after it.
    Bad {
        /// The offset where it begins.
        at: u64,
        /// Whether everything from there to the end of the segment is zeros, that is, unused space.
        zeros: bool,
    },
    /// The end of the segment.
    End,
}

/// A batch whose changes are still encoded.
#[derive(Debug)]
pub(super) struct RawBatch {
    pub(super) seq: u64,
    pub(super) durable_seq: u64,
    /// The number of changes according to the headers of its records.
    pub(super) changes: u64,
    pub(super) payload: Vec<u8>,
    /// The offset of its first fragment.
    pub(super) start: u64,
    /// The end of its last fragment.
    pub(super) end: u64,
}

/// A position in a segment. The reader holds one block in memory.
pub(super) struct Reader {
    segment: FileId,
    /// The end of the segment: the length of its file, or the end that the start record of the next segment states.
    limit: u64,
    offset: u64,
    block: Vec<u8>,
    /// The offset of `block`, or `None` if no block was read yet.
    block_start: Option<u64>,
    /// The greatest `durable_seq` of all records so far.
    durable_seq: u64,
    /// If the reader has found that the segment ends in the middle of a batch, the sequence number of that batch.
    cut_off_seq: Option<u64>,
}

impl Reader {
    /// Starts at the beginning of a segment that ends at `limit`.
    pub(super) fn new(segment: FileId, limit: u64) -> Self {
        Self {
            segment,
            limit,
            offset: 0,
            block: Vec::new(),
            block_start: None,
            durable_seq: 0,
            cut_off_seq: None,
        }
    }

    /// Reads the batch that begins at `offset`, if there is one. Unlike [`Self::next`], this does not search the rest
    /// of the segment when it finds no record there.
    pub(super) fn batch_after(
        &mut self,
        offset: u64,
        disk: &dyn Disk,
    ) -> Result<Option<RawBatch>, DiskError> {
        self.offset = offset;
        if self.skip_block_end()
            && self.peek_record(disk)?.is_some()
            && let Item::Batch(batch) = self.next(disk)?
        {
            return Ok(Some(batch));
        }
        Ok(None)
    }

    /// The greatest `durable_seq` of all records so far, including fragments of incomplete batches.
    pub(super) fn durable_seq(&self) -> u64 {
        self.durable_seq
    }

    /// Whether the segment has turned out to end in the middle of this batch.
    pub(super) fn ends_in_batch(&self, seq: u64) -> bool {
        self.cut_off_seq == Some(seq)
    }

    /// Reads the next item, and joins the fragments of a batch. A `Full` record holds a whole batch. Any other batch
    /// consists of a `First` fragment, any number of `Middle` ones, and a `Last` one.
    pub(super) fn next(&mut self, disk: &dyn Disk) -> Result<Item, DiskError> {
        // The batch of which some fragments have been read.
        let mut open: Option<RawBatch> = None;
        loop {
            let has_more = self.skip_block_end();
            if !has_more {
                self.cut_off_seq = open.as_ref().map(|batch| batch.seq);
                return Ok(match open {
                    Some(batch) => Item::Bad { at: batch.start, zeros: false },
                    None => Item::End,
                });
            }

            // Damage is reported from the first fragment of the open batch on, because that whole batch is unusable.
            let batch_start = open.as_ref().map_or(self.offset, |batch| batch.start);
            let Some(record) = self.peek_record(disk)? else {
                // No valid record is here. If the end of the file has cut one off, its header may still name its batch.
                self.cut_off_seq = log_record::cut_short(self.offset, self.rest_of_block());
                let only_zeros = self.skip_invalid(disk)?;
                return Ok(Item::Bad { at: batch_start, zeros: only_zeros && open.is_none() });
            };

            let header = record.header;
            self.durable_seq = self.durable_seq.max(header.durable_seq);
            let end = self.offset + record.length;
            let payload = &self.block[record.payload];
            let bad = Item::Bad { at: batch_start, zeros: false };
            let mut batch = match (header.kind, open.take()) {
                (Kind::Segment, None) => {
                    self.offset = end;
                    let Some(start) = SegmentStart::decode(payload) else { return Ok(bad) };
                    return Ok(Item::Start { start, seq: header.seq, end });
                }
                (Kind::Full | Kind::First, None) => RawBatch::begin(&header, batch_start),
                (Kind::Middle | Kind::Last, Some(batch)) if batch.seq == header.seq => batch,
                // A fragment without the ones before it.
                (Kind::Middle | Kind::Last, None) => {
                    self.offset = end;
                    return Ok(bad);
                }
                // A batch without its last fragments. The current record is read again by the next call.
                (_, Some(_)) => return Ok(bad),
            };

            self.offset = end;
            batch.add(&header, payload, end);
            if matches!(header.kind, Kind::Full | Kind::Last) {
                return Ok(Item::Batch(batch));
            }
            open = Some(batch);
        }
    }

    /// Skips the rest of a block if it is too short for a record. Returns false at the end of the segment.
    fn skip_block_end(&mut self) -> bool {
        let rest = BLOCK - self.offset % BLOCK;
        if rest < RECORD_MIN {
            self.offset = self.offset.saturating_add(rest);
        }
        self.offset < self.limit
    }

    /// Parses the record at the current offset, if it is valid and of a kind that may be there. Loads its block if
    /// necessary, but does not advance.
    fn peek_record(&mut self, disk: &dyn Disk) -> Result<Option<LocatedRecord>, DiskError> {
        let block_start = self.offset - self.offset % BLOCK;
        if self.block_start != Some(block_start) {
            let length = BLOCK.min(self.limit - block_start);
            self.block = disk.read_at(self.segment, block_start, length)?;
            self.block_start = Some(block_start);
        }

        let from = (self.offset - block_start) as usize;
        let Some(bytes) = self.block.get(from..) else { return Ok(None) };
        let Some(found) = log_record::parse(self.segment, self.offset, bytes) else {
            return Ok(None);
        };

        // The record that starts a segment is at offset 0, and nowhere else.
        if (self.offset == 0) != (found.header.kind == Kind::Segment) {
            return Ok(None);
        }

        let payload_start = from + log_record::HEADER as usize;
        let payload = payload_start..payload_start + found.payload.len();
        Ok(Some(LocatedRecord { header: found.header, payload, length: found.length }))
    }

    /// The bytes from the current offset to the end of its block, which `peek_record` has loaded.
    fn rest_of_block(&self) -> &[u8] {
        self.block.get((self.offset % BLOCK) as usize..).unwrap_or_default()
    }

    /// Advances to the next valid record or to the end of the segment. Returns whether all skipped bytes
    /// were zeros and nothing follows them.
    fn skip_invalid(&mut self, disk: &dyn Disk) -> Result<bool, DiskError> {
        let mut only_zeros = true;
        loop {
            let rest = self.rest_of_block();
            let zeros = leading_zeros(rest) as u64;
            let rest_length = rest.len() as u64;

            // A header is never all zeros, so a run of zeros can be skipped at once. But a header may begin with
            // zeros, so stop one header's length before the next other byte. Always advance by at least `ALIGNMENT`.
            let skippable =
                if zeros == rest_length { zeros } else { zeros.saturating_sub(log_record::HEADER) };
            let step = skippable.next_multiple_of(ALIGNMENT).max(ALIGNMENT);
            let skipped_bytes = step.min(rest_length);
            let skips_other_bytes = zeros < skipped_bytes;
            if skips_other_bytes {
                only_zeros = false;
            }

            self.offset = self.offset.saturating_add(step);
            let has_more = self.skip_block_end();
            if !has_more {
                return Ok(only_zeros);
            }
            if self.peek_record(disk)?.is_some() {
                return Ok(false);
            }
        }
    }
}

/// The number of zeros at the beginning, counted in chunks that the compiler can vectorize.
fn leading_zeros(bytes: &[u8]) -> usize {
    let (chunks, rest) = bytes.as_chunks::<32>();
    let zeros = |bytes: &[u8]| bytes.iter().take_while(|byte| **byte == 0).count();
    match chunks.iter().position(|chunk| *chunk != [0; 32]) {
        Some(place) => place * 32 + zeros(&chunks[place]),
        None => chunks.len() * 32 + zeros(rest),
    }
}

/// A valid record in the block that the reader holds.
struct LocatedRecord {
    header: Header,
    /// Where the payload is in the block.
    payload: core::ops::Range<usize>,
    /// The length of the whole record, with header and padding.
    length: u64,
}

impl RawBatch {
    fn begin(header: &Header, start: u64) -> Self {
        Self {
            seq: header.seq,
            durable_seq: header.durable_seq,
            changes: 0,
            payload: Vec::new(),
            start,
            end: start,
        }
    }

    fn add(&mut self, header: &Header, payload: &[u8], end: u64) {
        self.changes += u64::from(header.changes);
        self.payload.extend_from_slice(payload);
        self.end = end;
    }
}

#[cfg(test)]
mod tests {
    use super::super::batch::Batch;
    use super::super::log_record::Writer;
    use super::*;
    use crate::primitives::rng::Rng;
    use crate::storage::disk::memory::MemoryDisk;

    const SEGMENT: FileId = FileId::log(1);

    /// The offsets of all records, found by trying every possible offset.
    fn find_by_trying(bytes: &[u8]) -> Vec<u64> {
        let mut places = Vec::new();
        let mut at = ALIGNMENT;
        while at < bytes.len() as u64 {
            let end = (at - at % BLOCK + BLOCK).min(bytes.len() as u64);
            let found = log_record::parse(SEGMENT, at, &bytes[at as usize..end as usize]);
            places.extend(found.map(|_| at));
            at += found.map_or(ALIGNMENT, |found| found.length);
            if BLOCK - at % BLOCK < RECORD_MIN {
                at = at.next_multiple_of(BLOCK);
            }
        }
        places
    }

    #[test]
    fn records_are_found_among_zeros_and_garbage() {
        let mut found = 0;
        for seed in 0..300 {
            let mut rng = Rng::new(seed);
            let mut bytes = alloc::vec![0; rng.between(100, 3 * BLOCK) as usize];
            for number in 1..=rng.below(20) {
                let at = rng.below(bytes.len() as u64) / ALIGNMENT * ALIGNMENT;
                // The first bytes of a checksum may be zeros, and then so are those of the record.
                let mut writer = Writer::new(SEGMENT, at, Vec::new());
                let mut batch = Batch::default();
                batch.put([1], alloc::vec![7; rng.below(60) as usize]);
                writer.batch(number, 0, &batch);
                let place = bytes.get_mut(at as usize..at as usize + writer.bytes().len());
                if let Some(place) = place
                    && at % BLOCK + 200 < BLOCK
                {
                    place.copy_from_slice(writer.bytes());
                }
                let garbage = rng.below(bytes.len() as u64) as usize;
                bytes[garbage] = rng.below(3) as u8;
            }
            let mut disk = MemoryDisk::default();
            disk.create(SEGMENT, 0).unwrap();
            disk.append(SEGMENT, &bytes).unwrap();
            let mut reader = Reader::new(SEGMENT, bytes.len() as u64);
            let mut places = Vec::new();
            loop {
                match reader.next(&disk).unwrap() {
                    Item::Batch(batch) => places.push(batch.start),
                    Item::Bad { .. } => {}
                    Item::Start { .. } => unreachable!("the segment has no start record"),
                    Item::End => break,
                }
            }
            assert_eq!(places, find_by_trying(&bytes), "seed {seed}");
            found += places.len();
        }
        assert!(found > 1_000, "{found}");
    }
}
