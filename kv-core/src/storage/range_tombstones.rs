//! The ranges of keys that a memtable or table has removed, and when.
//!
//! Removing a range does not touch its keys. It is recorded here with its *serial number*, which orders all changes,
//! and hides every older version in the range. A snapshot is a serial number too, and sees no later removal.
//!
//! Overlapping ranges are split into *pieces*, so a lookup is one binary search. Removing `a..m` at 5 and `g..z` at 9
//! gives `a..g [5]`, `g..m [9, 5]` and `m..z [9]`. The 5 in the middle is kept only if a snapshot lies between the two
//! removals. Otherwise the last two pieces have the same numbers, and are joined into `g..z [9]`. Each truncation of
//! the front of a Raft log covers the earlier ones, so without snapshots a thousand of them leave one piece.

use alloc::vec::Vec;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::ANY_SERIAL;

/// Removed ranges, split into pieces that do not overlap, in ascending order.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Ranges {
    pieces: Vec<Piece>,
}

/// The keys from `start` up to but not including `end`, and the serial numbers of their removals, newest first.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Piece {
    pub(super) start: Bytes,
    pub(super) end: Bytes,
    pub(super) serials: Vec<u64>,
}

impl Ranges {
    pub(super) fn is_empty(&self) -> bool {
        self.pieces.is_empty()
    }

    pub(super) fn pieces(&self) -> &[Piece] {
        &self.pieces
    }

    /// Whether the pieces are sorted, do not overlap and are not empty.
    pub(super) fn is_valid(&self) -> bool {
        let is_sorted = self.pieces.windows(2).all(|pair| pair[0].end <= pair[1].start);
        is_sorted && self.pieces.iter().all(Piece::is_valid)
    }

    /// Whether any of these keys was removed.
    pub(super) fn overlaps(&self, start: &[u8], end: &[u8]) -> bool {
        let first_candidate = self.pieces.partition_point(|piece| piece.end.as_ref() <= start);
        self.pieces.get(first_candidate).is_some_and(|piece| piece.start.as_ref() < end)
    }

    /// The newest serial number, at most `upto`, at which a removal covered the key.
    pub(super) fn newest_removal(&self, key: &[u8], upto: u64) -> Option<u64> {
        self.piece_containing(key)?.serials.iter().copied().find(|serial| *serial <= upto)
    }

    /// Whether removals at `serial` or later cover every key from `start` up to but not including `end`.
    pub(super) fn cover(&self, start: &[u8], end: &[u8], serial: u64) -> bool {
        cover([self], start, end, serial, ANY_SERIAL)
    }

    /// Whether a removal at `upto` or earlier hides the version of a key that has this serial number.
    pub(super) fn hides(&self, key: &[u8], serial: u64, upto: u64) -> bool {
        self.newest_removal(key, upto).is_some_and(|removal| serial < removal)
    }

    /// If a removal with a number from `serial` to `upto` covers the key, returns the end of the key's piece.
    fn covered_to(&self, key: &[u8], serial: u64, upto: u64) -> Option<&[u8]> {
        let piece = self.piece_containing(key)?;
        let newest = piece.serials.iter().find(|at| **at <= upto)?;
        (serial <= *newest).then_some(piece.end.as_ref())
    }

    fn piece_containing(&self, key: &[u8]) -> Option<&Piece> {
        let after = self.pieces.partition_point(|piece| piece.start.as_ref() <= key);
        let piece = self.pieces.get(after.checked_sub(1)?)?;
        (key < piece.end.as_ref()).then_some(piece)
    }

    /// Adds a removal. Older removals under it are kept only if one of the `snapshots`, which must be
    /// ascending, needs them. Returns the memory use of the affected pieces before and after the change.
    pub(super) fn add(
        &mut self,
        start: &Bytes,
        end: &Bytes,
        serial: u64,
        snapshots: &[u64],
    ) -> (u64, u64) {
        if end <= start {
            return (0, 0);
        }

        // Find the pieces that overlap the new one, or are adjacent to it and so may be joined with it.
        let from = self.pieces.partition_point(|piece| piece.end < *start);
        let to = self.pieces.partition_point(|piece| piece.start <= *end);
        let new = Piece { start: start.clone(), end: end.clone(), serials: alloc::vec![serial] };
        let changed = merged(&self.pieces[from..to], &[new], snapshots);

        let bytes = |pieces: &[Piece]| pieces.iter().map(Piece::bytes).sum();
        let before = bytes(&self.pieces[from..to]);
        let after = bytes(&changed);
        self.pieces.splice(from..to, changed);
        debug_assert!(self.is_valid());
        (before, after)
    }

    /// Adds all removals of another collection.
    pub(super) fn add_all(&mut self, other: &Self, snapshots: &[u64]) {
        self.pieces = merged(&self.pieces, &other.pieces, snapshots);
        debug_assert!(self.is_valid());
    }

    /// The parts from `start` up to but not including `end`. Without `end`, there is no upper limit.
    pub(super) fn within(&self, start: &Bytes, end: Option<&Bytes>) -> Self {
        let clipped = self.pieces.iter().filter_map(|piece| {
            let from = start.max(&piece.start).clone();
            let to = end.map_or(&piece.end, |end| end.min(&piece.end)).clone();
            (from < to).then(|| Piece { start: from, end: to, serials: piece.serials.clone() })
        });
        Self { pieces: clipped.collect() }
    }

    /// Drops the removals up to `serial`, except in the pieces that are still needed. Call this only if the versions
    /// that they hide are dropped too.
    pub(super) fn drop_upto(&mut self, serial: u64, is_needed: impl Fn(&Piece) -> bool) {
        for piece in &mut self.pieces {
            if !is_needed(piece) {
                piece.serials.retain(|at| *at > serial);
            }
        }
        self.pieces.retain(|piece| !piece.serials.is_empty());
    }
}

/// Whether the removals of all collections together cover every key from `start` up to but not including
/// `end`. Only removals from `serial` up to `upto` count.
pub(super) fn cover<'a>(
    all: impl IntoIterator<Item = &'a Ranges> + Clone,
    start: &[u8],
    end: &[u8],
    serial: u64,
    upto: u64,
) -> bool {
    // All keys from `start` up to `reached` are covered. Each pass jumps to the end of a piece that covers `reached`.
    let mut reached = start;
    while reached < end {
        let ranges = all.clone().into_iter();
        let farthest = ranges.filter_map(|ranges| ranges.covered_to(reached, serial, upto)).max();
        let Some(farthest) = farthest else { return false };
        reached = farthest;
    }
    true
}

impl Piece {
    fn is_valid(&self) -> bool {
        let is_descending = self.serials.windows(2).all(|pair| pair[0] > pair[1]);
        self.start < self.end && !self.serials.is_empty() && is_descending
    }

    /// The approximate memory use in bytes, computed so that it is the same on every machine.
    fn bytes(&self) -> u64 {
        const SERIAL_BYTES: usize = 8;
        const OVERHEAD_BYTES: usize = 32;
        let serials = SERIAL_BYTES * self.serials.len();
        (self.start.len() + self.end.len() + serials + OVERHEAD_BYTES) as u64
    }
}

/// The pieces of one collection that are not merged yet. `merged` advances through them from boundary to
/// boundary.
struct Rest<'a> {
    /// The start of the first piece, or of what is left of it.
    start: Bytes,
    pieces: &'a [Piece],
}

impl<'a> Rest<'a> {
    fn of(pieces: &'a [Piece]) -> Self {
        Self { start: pieces.first().map(|piece| piece.start.clone()).unwrap_or_default(), pieces }
    }

    fn start(&self) -> Option<&Bytes> {
        self.pieces.first().map(|_| &self.start)
    }

    /// The next position after `at` where a piece begins or ends.
    fn next_boundary(&self, at: &Bytes) -> Option<&Bytes> {
        let piece = self.pieces.first()?;
        Some(if *at < self.start { &self.start } else { &piece.end })
    }

    /// The serial numbers of the removals that cover the key `at`.
    fn serials(&self, at: &Bytes) -> &[u64] {
        match self.pieces.first() {
            Some(piece) if self.start <= *at => &piece.serials,
            _ => &[],
        }
    }

    fn advance_to(&mut self, at: &Bytes) {
        let Some((piece, rest)) = self.pieces.split_first() else { return };
        if piece.end <= *at {
            *self = Self::of(rest);
        } else if self.start < *at {
            self.start = at.clone();
        }
    }
}

/// The pieces of both collections, split where they overlap.
fn merged(left: &[Piece], right: &[Piece], snapshots: &[u64]) -> Vec<Piece> {
    let mut pieces = Vec::with_capacity(left.len() + right.len());
    let mut left = Rest::of(left);
    let mut right = Rest::of(right);

    // Each pass takes the keys from one boundary to the next. In between, neither side begins or ends a piece.
    while let Some(start) = least(left.start(), right.start()) {
        let Some(end) = least(left.next_boundary(&start), right.next_boundary(&start)) else {
            break;
        };
        let serials = union(left.serials(&start), right.serials(&start), snapshots);
        left.advance_to(&end);
        right.advance_to(&end);
        join(&mut pieces, Piece { start, end, serials });
    }
    pieces
}

/// The smaller of two keys, of which either may be missing.
fn least(left: Option<&Bytes>, right: Option<&Bytes>) -> Option<Bytes> {
    left.into_iter().chain(right).min().cloned()
}

/// Appends a piece, or extends the last one if it is adjacent and has the same serial numbers.
fn join(pieces: &mut Vec<Piece>, piece: Piece) {
    match pieces.last_mut() {
        Some(last) if last.end == piece.start && last.serials == piece.serials => {
            last.end = piece.end;
        }
        _ => pieces.push(piece),
    }
}

/// The serial numbers of both, newest first, without those that neither the latest state nor a snapshot needs.
fn union(left: &[u64], right: &[u64], snapshots: &[u64]) -> Vec<u64> {
    let mut all = [left, right].concat();
    // If only one side covers these keys, no removal gets a newer one on top of it, so all of them are kept.
    if left.is_empty() || right.is_empty() {
        return all;
    }

    all.sort_unstable_by(|left, right| right.cmp(left));
    all.dedup();

    let mut last_kept: Option<u64> = None;
    all.retain(|older| {
        let is_needed = last_kept.is_none_or(|newer| {
            // The newest removal is always kept. An older one is kept only for a snapshot that sees it and does not see
            // `newer`. With the removals 9 and 5, that is a snapshot from 5 to 8.
            let first_to_see_older = snapshots.partition_point(|snapshot| snapshot < older);
            snapshots.get(first_to_see_older).is_some_and(|snapshot| *snapshot < newer)
        });
        if is_needed {
            last_kept = Some(*older);
        }
        is_needed
    });
    all
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::rng::Rng;

    fn key(number: u64) -> Bytes {
        Bytes::copy_from_slice(&[number as u8])
    }

    #[test]
    fn a_lookup_agrees_with_a_list_of_all_removals() {
        let mut rng = Rng::new(3);
        for _ in 0..300 {
            let mut snapshots: Vec<u64> = (0..rng.below(3)).map(|_| rng.below(20)).collect();
            snapshots.sort_unstable();
            let mut ranges = Ranges::default();
            let mut all = Vec::new();
            // The same removals, distributed over two collections as if they were in two tables.
            let mut parts = [Ranges::default(), Ranges::default()];
            let mut bytes = 0;
            for serial in 1..=rng.below(20) {
                let start = key(rng.below(30));
                let end = key(rng.below(31));
                let (before, after) = ranges.add(&start, &end, serial, &snapshots);
                bytes = bytes + after - before;
                parts[rng.below(2) as usize].add(&start, &end, serial, &snapshots);
                all.push((start[0]..end[0], serial));
            }
            assert!(ranges.is_valid());
            assert_eq!(ranges.pieces().iter().map(Piece::bytes).sum::<u64>(), bytes);
            let [mut joined, other] = parts;
            joined.add_all(&other, &snapshots);
            assert_eq!(joined, ranges);
            for at in 0..31_u8 {
                for upto in snapshots.iter().copied().chain([u64::MAX]) {
                    let expected = all
                        .iter()
                        .filter(|(keys, serial)| keys.contains(&at) && *serial <= upto)
                        .map(|(_, serial)| *serial)
                        .max();
                    assert_eq!(ranges.newest_removal(&[at], upto), expected);
                }
            }
        }
    }

    #[test]
    fn repeated_truncation_of_a_log_leaves_one_range() {
        let mut ranges = Ranges::default();
        for index in 1..200 {
            ranges.add(&key(0), &key(index), index, &[]);
        }
        assert_eq!(ranges.pieces().len(), 1);
        assert!(ranges.cover(&key(0), &key(199), 199) && !ranges.cover(&key(0), &key(200), 1));
        let middle = ranges.within(&key(5), Some(&key(7)));
        assert_eq!(middle.newest_removal(&key(4), 999), None);
        assert_eq!(middle.newest_removal(&key(5), 999), Some(199));
    }
}
