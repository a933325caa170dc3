//! One file of the simulated disk: what reads return, what is durable, and the *pending* changes in between.
//!
//! A sync makes pending changes durable. A crash draws at random which of them survive, by the following rules.
//!
//! A device writes whole sectors, in any order. After a crash, each sector therefore contains the first few
//! of the unsynced writes that touch it, from none to all. A file that was growing may end anywhere between
//! its old length and its new one, and bytes that were lost within it are zeros. Truncations survive in the
//! order in which they happened. If one is lost, so is every change after it.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::ops::RangeInclusive;

use bytes::Bytes;

use super::CrashDamage;
use super::content::Content;
use crate::primitives::rng::Rng;

/// The unit that a device writes completely or not at all, in bytes.
pub(super) const SECTOR: u64 = 512;

/// A file with its unsynced changes.
#[derive(Clone, Debug, Default)]
pub(super) struct File {
    /// The contents that reads return.
    now: Content,
    /// The contents that survive every crash; `None` if the file itself may be missing afterwards.
    durable: Option<Content>,
    /// The changes since the last sync, oldest first.
    pending: Vec<Change>,
    /// Whether a sync has failed. `now` may then have bytes that are neither in `pending` nor in `durable`.
    sync_failed: bool,
}

#[derive(Clone, Debug)]
enum Change {
    Write { offset: u64, bytes: Bytes },
    Grow { length: u64 },
    Truncate { length: u64 },
}

impl File {
    /// A new file of `bytes` zeros.
    pub(super) fn new(bytes: u64) -> Self {
        let mut file = Self::default();
        file.now.grow(bytes);
        file.pending.push(Change::Grow { length: bytes });
        file
    }

    /// A file as a crash has left it.
    pub(super) fn after_crash(content: Content) -> Self {
        Self { now: content.clone(), durable: Some(content), ..Self::default() }
    }

    pub(super) fn now(&self) -> &Content {
        &self.now
    }

    /// The contents that survive every crash; `None` if the file itself may be missing afterwards.
    pub(super) fn durable(&self) -> Option<&Content> {
        self.durable.as_ref()
    }

    /// Whether a sync would have nothing to do.
    pub(super) fn is_durable(&self) -> bool {
        self.durable.is_some() && self.pending.is_empty()
    }

    /// The bytes of the writes since the last sync.
    pub(super) fn pending_bytes(&self) -> u64 {
        let bytes_of = |change: &Change| match change {
            Change::Write { bytes, .. } => bytes.len() as u64,
            Change::Grow { .. } | Change::Truncate { .. } => 0,
        };
        self.pending.iter().map(bytes_of).sum()
    }

    /// Whether the file was created or truncated since the last sync.
    pub(super) fn is_resized(&self) -> bool {
        self.pending.iter().any(|change| !matches!(change, Change::Write { .. }))
    }

    pub(super) fn write_at(&mut self, offset: u64, bytes: &[u8]) {
        self.now.write_at(offset, bytes);
        self.pending.push(Change::Write { offset, bytes: Bytes::copy_from_slice(bytes) });
    }

    pub(super) fn truncate(&mut self, length: u64) {
        self.now.truncate(length);
        self.pending.push(Change::Truncate { length });
    }

    /// Flips a bit, in the durable contents too if they reach that far.
    pub(super) fn flip(&mut self, offset: u64, bit: u8) {
        self.now.flip(offset, bit);
        if let Some(durable) = &mut self.durable {
            durable.flip(offset, bit);
        }
    }

    /// Makes the file's existence and its bytes before `upto` durable. Later bytes stay pending.
    pub(super) fn sync(&mut self, upto: u64) {
        let is_later = |change: &Change| match change {
            Change::Write { offset, bytes } => offset + bytes.len() as u64 > upto,
            Change::Grow { .. } | Change::Truncate { .. } => false,
        };
        // After a failed sync, `now` has bytes that must never become durable, so `sync_all` may not copy it.
        if !self.sync_failed && !self.pending.iter().any(is_later) {
            self.sync_all();
            return;
        }

        let durable = self.durable.get_or_insert_default();
        // Writes before the last truncation are synced completely, even beyond `upto`. If a part stayed pending, it
        // would be applied after the truncation, and could bring back bytes that the truncation has cut off.
        let last_truncation =
            self.pending.iter().rposition(|change| matches!(change, Change::Truncate { .. }));
        for (index, change) in core::mem::take(&mut self.pending).into_iter().enumerate() {
            match change {
                Change::Write { offset, mut bytes } => {
                    // The first `covered` bytes become durable, and the rest stays pending as a shorter write.
                    let covered = match last_truncation {
                        Some(truncation) if index < truncation => bytes.len() as u64,
                        _ => upto.saturating_sub(offset).min(bytes.len() as u64),
                    };
                    durable.write_at(offset, &bytes.split_to(covered as usize));
                    if !bytes.is_empty() {
                        self.pending.push(Change::Write { offset: offset + covered, bytes });
                    }
                }
                Change::Grow { length } => durable.grow(length),
                Change::Truncate { length } => durable.truncate(length),
            }
        }
    }

    /// Makes the current contents durable.
    fn sync_all(&mut self) {
        let is_resized = self.is_resized();
        match &mut self.durable {
            // Repeat the writes instead of cloning `now`. A `Content` is stored in chunks, which a clone shares until
            // one side changes them. After a clone, the next write to the log would have to copy a whole chunk.
            Some(durable) if !is_resized => {
                for change in &self.pending {
                    if let Change::Write { offset, bytes } = change {
                        durable.write_at(*offset, bytes);
                    }
                }
            }
            _ => self.durable = Some(self.now.clone()),
        }
        self.pending.clear();
    }

    /// Drops the pending changes after a failed sync. Reads return them until the next crash, but they
    /// never become durable.
    pub(super) fn fail_sync(&mut self) {
        self.sync_failed = true;
        self.pending.clear();
    }

    /// After a failed sync, lets the next one still make the file's length durable. File systems store the length apart
    /// from the data, so it is not lost with the data.
    pub(super) fn keep_length(&mut self) {
        if self.sync_failed {
            let length = self.now.len();
            // One of the two takes effect, depending on whether the durable file is shorter or longer.
            self.pending.extend([Change::Grow { length }, Change::Truncate { length }]);
        }
    }

    /// Draws the contents that a crash leaves.
    pub(super) fn crash(&self, rng: &mut Rng) -> Content {
        let kept = self.changes_before_lost_truncation(rng);
        let survivors = Survivors::draw(kept, rng);
        let mut left = self.durable.clone().unwrap_or_default();
        let lengths = survivors.replay(kept, &mut left);

        // The file ends with its surviving data, has its greatest possible length, or has any possible one.
        let length = match rng.below(3) {
            0 => left.len(),
            1 => *lengths.end(),
            _ => rng.between(*lengths.start(), *lengths.end()),
        };
        // One of the two takes effect, depending on whether the file is longer or shorter than that.
        left.truncate(length);
        left.grow(length);
        left
    }

    /// Counts the pending writes that a crash has lost, completely or in part: those whose bytes read
    /// differently afterwards. `left` is what remains of the file, if anything.
    pub(super) fn add_damage(&self, left: Option<&Content>, damage: &mut CrashDamage) {
        let is_lost = |piece: &Piece<'_>| {
            let read = |content: &Content| content.read_at(piece.offset, piece.bytes.len() as u64);
            // Bytes that were truncated since do not count as lost.
            let Some(before_crash) = read(&self.now) else { return false };
            left.and_then(read) != Some(before_crash)
        };

        for change in &self.pending {
            let lost_pieces = change.pieces().filter(is_lost).count();
            if lost_pieces == 0 {
                continue;
            }
            if lost_pieces == change.pieces().count() {
                damage.lost += 1;
            } else {
                damage.torn += 1;
            }
        }
    }

    /// Draws how many truncations survive, and returns the pending changes before the first one that is lost.
    fn changes_before_lost_truncation(&self, rng: &mut Rng) -> &[Change] {
        let is_truncation = |index: &usize| matches!(self.pending[*index], Change::Truncate { .. });
        let truncations = || (0..self.pending.len()).filter(is_truncation);

        let surviving = rng.below(truncations().count() as u64 + 1);
        let first_lost = truncations().nth(surviving as usize);
        &self.pending[..first_lost.unwrap_or(self.pending.len())]
    }
}

/// For each sector, by its number, how many of the writes that touch it have reached the device. These are always the
/// oldest ones.
struct Survivors(BTreeMap<u64, u64>);

/// The rough outcome of a crash for a list of changes.
struct CrashPattern {
    /// The changes before this index survive.
    intact_until: usize,
    /// The changes from this index on are lost.
    lost_from: usize,
    /// Of the sectors that the changes in between touch, one in this many may lose writes. With 1, any sector may.
    one_in: u64,
}

impl Survivors {
    /// Draws the survivors. Drawing each sector independently would almost never give some outcomes that matter, such
    /// as losing everything. So a pattern is drawn first.
    fn draw(changes: &[Change], rng: &mut Rng) -> Self {
        let all = changes.len();
        let CrashPattern { intact_until, lost_from, one_in } = match rng.below(8) {
            // Nothing survives.
            0 => CrashPattern { intact_until: 0, lost_from: 0, one_in: 1 },
            // Everything survives.
            1 => CrashPattern { intact_until: all, lost_from: all, one_in: 1 },
            // The writes reach the device in order, and the crash interrupts one of them.
            2 | 3 => {
                let intact_until = rng.below(all as u64 + 1) as usize;
                CrashPattern { intact_until, lost_from: all.min(intact_until + 1), one_in: 1 }
            }
            // Only a few sectors are missing.
            4 => CrashPattern { intact_until: 0, lost_from: all, one_in: 16 },
            // Each sector is drawn independently.
            _ => CrashPattern { intact_until: 0, lost_from: all, one_in: 1 },
        };

        // Every write of the intact changes counts. Of the others, each sector gets all, or only the first few.
        let mut kept = Self::touches(&changes[..intact_until]);
        for (sector, count) in Self::touches(&changes[intact_until..lost_from]) {
            let may_lose_writes = rng.below(one_in) == 0;
            let reached = if may_lose_writes { rng.below(count + 1) } else { count };
            *kept.entry(sector).or_insert(0) += reached;
        }
        Self(kept)
    }

    /// How many writes touch each sector.
    fn touches(changes: &[Change]) -> BTreeMap<u64, u64> {
        let mut touches = BTreeMap::new();
        for change in changes {
            for piece in change.pieces() {
                *touches.entry(piece.offset / SECTOR).or_insert(0) += 1;
            }
        }
        touches
    }

    /// Applies the writes that have reached the device to the durable contents. Returns the range of
    /// lengths that the file may have.
    fn replay(mut self, changes: &[Change], left: &mut Content) -> RangeInclusive<u64> {
        // The shortest and the longest that the file can be after the changes so far.
        let mut low = left.len();
        let mut high = left.len();
        for change in changes {
            match change {
                Change::Write { offset, bytes } => high = high.max(offset + bytes.len() as u64),
                Change::Grow { length } => high = high.max(*length),
                Change::Truncate { length } => {
                    left.truncate(*length);
                    low = low.min(*length);
                    high = *length;
                }
            }

            // Each piece that is applied uses up one of the surviving writes of its sector.
            for piece in change.pieces() {
                if let Some(count @ 1..) = self.0.get_mut(&(piece.offset / SECTOR)) {
                    *count -= 1;
                    left.write_at(piece.offset, piece.bytes);
                }
            }
        }
        low..=high
    }
}

/// The part of a write that lies within one sector.
struct Piece<'a> {
    offset: u64,
    bytes: &'a [u8],
}

impl Change {
    /// Splits a write at the boundaries of sectors. Other changes have no pieces.
    fn pieces(&self) -> impl Iterator<Item = Piece<'_>> {
        let (mut offset, mut rest) = match self {
            Self::Write { offset, bytes } => (*offset, &bytes[..]),
            Self::Grow { .. } | Self::Truncate { .. } => (0, &[][..]),
        };

        core::iter::from_fn(move || {
            if rest.is_empty() {
                return None;
            }

            let fits = rest.len().min((SECTOR - offset % SECTOR) as usize);
            let piece = Piece { offset, bytes: &rest[..fits] };
            offset += fits as u64;
            rest = &rest[fits..];
            Some(piece)
        })
    }
}
