//! A block: a few kilobytes of sorted versions, and the unit in which tables are read.
//!
//! A *version* is one value or removal of a key, with a serial number that says how new it is. The newest version of a
//! key comes first. `Builder` encodes a block, `Block` finds one key in it, and `Walk` reads it in order.
//!
//! ```text
//! version  = shared | rest | tag | serial number | key bytes after the shared prefix | value
//! block    = versions | offset of each restart, u32 each | number of restarts, u32
//! ```
//!
//! The numbers of a version are varints. `shared` is the length of the prefix that the key shares with the
//! previous one, and `rest` is the number of key bytes after it. `tag` is twice the length of the value
//! plus one, or 0 for a removal. For example, `cart` after `cab` has `shared` 2 and `rest` 2, and stores only `rt`.
//!
//! Every eighth version is a *restart*: it stores its whole key, so decoding can begin there. A search finds the
//! right restart by binary search, and then compares the versions after it one by one. It never assembles their keys:
//! `shared` mostly shows whether a key is less or greater than the searched one.

use alloc::vec::Vec;
use core::cmp::Ordering;
use core::ops::Range;

use bytes::Bytes;

use super::super::memtable::Version;
use super::super::varint;
use super::section::TRAILER;
use crate::storage::ANY_SERIAL;

/// The number of versions from one restart to the next.
const RESTART_INTERVAL: u64 = 8;

/// Builds a block.
#[derive(Default)]
pub(super) struct Builder {
    bytes: Vec<u8>,
    restarts: Vec<u32>,
    versions: u64,
    last_key: Vec<u8>,
}

impl Builder {
    pub(super) fn is_empty(&self) -> bool {
        self.versions == 0
    }

    /// The size of the block so far, in bytes.
    pub(super) fn len(&self) -> u64 {
        // Each restart takes four bytes, and so does their number.
        (self.bytes.len() + self.restarts.len() * 4 + 4) as u64
    }

    /// The key of the last version.
    pub(super) fn last_key(&self) -> &[u8] {
        &self.last_key
    }

    /// Adds a version. Keys must come in ascending order, and the versions of one key from newest to oldest.
    pub(super) fn add(&mut self, version: Version<'_>) {
        let key = version.key;
        let shared = if self.versions.is_multiple_of(RESTART_INTERVAL) {
            // The offset fits into 32 bits. A block is finished after a few kilobytes, so even a huge value begins at a
            // small offset.
            self.restarts.push(self.bytes.len() as u32);
            0
        } else {
            common_prefix_len(&self.last_key, key)
        };

        varint::put(&mut self.bytes, shared as u64);
        varint::put(&mut self.bytes, (key.len() - shared) as u64);
        let tag = version.value.map_or(0, |value| value.len() as u64 * 2 + 1);
        varint::put(&mut self.bytes, tag);
        varint::put(&mut self.bytes, version.serial);
        self.bytes.extend_from_slice(&key[shared..]);

        let value = version.value.unwrap_or_default();
        // Also reserve room for the restarts and the checksum, so that appending them does not copy a large value.
        self.bytes.reserve(value.len() + 4 * (self.restarts.len() + 1) + TRAILER as usize);
        self.bytes.extend_from_slice(value);

        self.last_key.truncate(shared);
        self.last_key.extend_from_slice(&key[shared..]);
        self.versions += 1;
    }

    /// Returns the encoded block, and resets the builder.
    pub(super) fn finish(&mut self) -> Vec<u8> {
        for restart in &self.restarts {
            self.bytes.extend_from_slice(&restart.to_le_bytes());
        }
        self.bytes.extend_from_slice(&(self.restarts.len() as u32).to_le_bytes());
        self.restarts.clear();
        self.versions = 0;
        core::mem::take(&mut self.bytes)
    }
}

/// A block that was read from a table. Although its checksum was valid, its content is not trusted: invalid
/// bytes end the block.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Block {
    bytes: Bytes,
    /// The end of the versions, where the restarts begin.
    end: usize,
}

/// The result of a search in a block.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Search {
    /// The newest version of the key up to the given serial number: its own serial number, and its value, which is
    /// `None` for a removal.
    Found(u64, Option<Bytes>),
    /// The key is neither in this block nor in a later one.
    Absent,
    /// The block contains no greater key, so later blocks may contain the key.
    Later,
}

/// A decoded version. Its key and value are ranges of the block.
struct Entry {
    /// The length of the prefix that the key shares with the previous one.
    shared: usize,
    /// The bytes of the key after that prefix.
    rest: Range<usize>,
    serial: u64,
    value: Option<Range<usize>>,
    /// The offset of the next version.
    next: usize,
}

impl Block {
    /// Returns `None` if the bytes are not a valid block.
    pub(in super::super) fn decode(bytes: Bytes) -> Option<Self> {
        let (rest, count) = bytes.split_last_chunk::<4>()?;
        let restarts = u32::from_le_bytes(*count) as usize;
        if restarts == 0 {
            return None;
        }

        let end = rest.len().checked_sub(restarts.checked_mul(4)?)?;
        Some(Self { end, bytes })
    }

    pub(in super::super) fn bytes(&self) -> &Bytes {
        &self.bytes
    }

    /// Whether the block has any version of a key.
    pub(in super::super) fn contains(&self, key: &[u8]) -> bool {
        matches!(self.find(key, ANY_SERIAL), Search::Found(..))
    }

    /// Finds the newest version of a key whose serial number is at most `upto`.
    pub(super) fn find(&self, key: &[u8], upto: u64) -> Search {
        let mut next_restart = self.restart_before(key);
        let mut at = self.restart(next_restart);

        // The number of bytes that the previous key shares with the searched one. No key so far was greater than the
        // searched one. The comments below follow a search for `cart` after the key `cab`, where two bytes are matched.
        let mut matched = 0;
        while let Some(entry) = self.entry(at) {
            // A restart stores its whole key, with `shared` 0, so the comparison begins again at the first byte.
            if at == self.restart(next_restart) {
                matched = 0;
                next_restart += 1;
            }
            at = entry.next;

            // `cabin` shares three bytes with `cab`. So it repeats the `b` that made `cab` too small.
            if entry.shared > matched {
                continue;
            }
            // `cow` shares only one byte with `cab`. Keys ascend, so its next byte is greater than the `a` of `cab`,
            // which is also that of `cart`. The search has passed the place where `cart` would be.
            if entry.shared < matched {
                return Search::Absent;
            }

            // This key has the matched bytes too, so the first byte that differs after them decides. A key that has
            // ended gives `None`, which is less than any byte. `Equal` means that both keys have ended.
            let rest = &self.bytes[entry.rest.clone()];
            let target = &key[matched..];
            let same = common_prefix_len(rest, target);
            match rest.get(same).cmp(&target.get(same)) {
                Ordering::Less => matched += same,
                Ordering::Greater => return Search::Absent,
                Ordering::Equal if entry.serial <= upto => {
                    let value = entry.value.map(|range| self.bytes.slice(range));
                    return Search::Found(entry.serial, value);
                }
                // The right key, but the version is too new.
                Ordering::Equal => matched += same,
            }
        }
        Search::Later
    }

    /// The last restart whose key is less than `key`, or the first restart. A restart with an equal key would be too
    /// late, because newer versions of the key may come before it.
    fn restart_before(&self, key: &[u8]) -> usize {
        let mut low = 0;
        let mut high = self.restarts();
        while low < high {
            let middle = usize::midpoint(low, high);
            let is_smaller = self
                .entry(self.restart(middle))
                .is_some_and(|entry| self.bytes[entry.rest.clone()] < *key);
            if is_smaller {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low.saturating_sub(1)
    }

    /// The number of restarts.
    fn restarts(&self) -> usize {
        // Each number after the versions has four bytes. The last one is not a restart, but their count.
        (self.bytes.len() - self.end) / 4 - 1
    }

    /// The offset of a restart, or `usize::MAX` if it does not exist. No version is at that offset, so `entry` gives
    /// `None` for it.
    fn restart(&self, number: usize) -> usize {
        let place = self.bytes.get(self.end + number * 4..).and_then(|rest| rest.first_chunk());
        match place {
            Some(place) if number < self.restarts() => u32::from_le_bytes(*place) as usize,
            _ => usize::MAX,
        }
    }

    /// Decodes the version at this offset.
    fn entry(&self, at: usize) -> Option<Entry> {
        let all = self.bytes.get(at..self.end)?;
        let mut rest = all;
        let shared = usize::try_from(varint::take(&mut rest)?).ok()?;
        let key_length = usize::try_from(varint::take(&mut rest)?).ok()?;
        let tag = varint::take(&mut rest)?;
        let serial = varint::take(&mut rest)?;

        let key_at = at + all.len() - rest.len();
        let key_end = key_at.checked_add(key_length)?;
        let next = match tag {
            0 => key_end,
            tag => key_end.checked_add(usize::try_from(tag / 2).ok()?)?,
        };
        let is_valid_tag = tag == 0 || tag % 2 == 1;
        if self.end < next || !is_valid_tag {
            return None;
        }

        let value = (tag != 0).then_some(key_end..next);
        Some(Entry { shared, rest: key_at..key_end, serial, value, next })
    }
}

/// Reads the versions of a block in order. Call `step` first; `key`, `serial` and `value` then show one version.
#[derive(Clone, Debug, Default)]
pub(super) struct Walk {
    block: Block,
    /// The offset of the next version.
    at: usize,
    key: Vec<u8>,
    serial: u64,
    value: Option<Range<usize>>,
}

impl Walk {
    pub(super) fn new(block: Block) -> Self {
        Self { block, ..Self::default() }
    }

    /// Starts again at the beginning of another block.
    pub(super) fn enter(&mut self, block: Block) {
        self.block = block;
        self.at = 0;
        self.key.clear();
    }

    /// Advances to the next version. Returns false at the end of the block or at invalid bytes.
    pub(super) fn step(&mut self) -> bool {
        let Some(entry) = self.block.entry(self.at).filter(|entry| entry.shared <= self.key.len())
        else {
            return false;
        };

        self.key.truncate(entry.shared);
        self.key.extend_from_slice(&self.block.bytes[entry.rest]);
        self.serial = entry.serial;
        self.value = entry.value;
        self.at = entry.next;
        true
    }

    /// Whether the whole block was read. After `step` has returned false, this tells the end from invalid bytes.
    pub(super) fn is_done(&self) -> bool {
        self.at == self.block.end
    }

    pub(super) fn block(&self) -> &Block {
        &self.block
    }

    pub(super) fn key(&self) -> &[u8] {
        &self.key
    }

    pub(super) fn serial(&self) -> u64 {
        self.serial
    }

    /// `None` if this version is a removal.
    pub(super) fn value(&self) -> Option<&[u8]> {
        self.value.clone().map(|range| &self.block.bytes[range])
    }

    /// The range of the block that contains the value.
    pub(super) fn value_range(&self) -> Option<Range<usize>> {
        self.value.clone()
    }

    /// The value, which shares the memory of the block.
    pub(super) fn shared_value(&self) -> Option<Bytes> {
        self.value.clone().map(|range| self.block.bytes.slice(range))
    }
}

/// The length of the common prefix of two keys.
pub(super) fn common_prefix_len(left: &[u8], right: &[u8]) -> usize {
    left.iter().zip(right).take_while(|(left, right)| left == right).count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::rng::Rng;

    type Row = (Vec<u8>, u64, Option<Vec<u8>>);

    fn rows(rng: &mut Rng, count: u64) -> Vec<Row> {
        let mut rows: Vec<Row> = (0..count)
            .map(|serial| {
                let key = (0..rng.below(6)).map(|_| b'a' + rng.below(2) as u8).collect();
                let value = (rng.below(3) > 0).then(|| alloc::vec![7; rng.below(200) as usize]);
                (key, serial, value)
            })
            .collect();
        rows.sort_by_key(|(key, serial, _)| (key.clone(), core::cmp::Reverse(*serial)));
        rows
    }

    fn block(rows: &[Row]) -> Block {
        let mut builder = Builder::default();
        for (key, serial, value) in rows {
            builder.add(Version { key, serial: *serial, value: value.as_deref() });
        }
        Block::decode(Bytes::from(builder.finish())).unwrap()
    }

    #[test]
    fn a_block_contains_its_versions_and_finds_them() {
        let mut rng = Rng::new(4);
        for count in [1, 2, 15, 16, 17, 100, 400] {
            let rows = rows(&mut rng, count);
            let block = block(&rows);
            let mut walk = Walk::new(block.clone());
            for (key, serial, value) in &rows {
                assert!(walk.step());
                assert_eq!((walk.key(), walk.serial()), (&key[..], *serial));
                assert_eq!(walk.value(), value.as_deref());
            }
            assert!(!walk.step() && walk.is_done());
            for _ in 0..300 {
                let key: Vec<u8> = (0..rng.below(6)).map(|_| b'a' + rng.below(2) as u8).collect();
                let upto = rng.below(count + 2);
                let at = rows.partition_point(|(row_key, serial, _)| {
                    row_key.cmp(&key).then(upto.cmp(serial)) == Ordering::Less
                });
                let expected = match rows.get(at) {
                    Some((found, serial, value)) if *found == key => {
                        Search::Found(*serial, value.clone().map(Bytes::from))
                    }
                    Some(_) => Search::Absent,
                    None => Search::Later,
                };
                assert_eq!(block.find(&key, upto), expected, "{key:?} at {upto} of {count}");
            }
        }
    }

    #[test]
    fn invalid_bytes_end_a_block_without_a_panic() {
        let mut rng = Rng::new(5);
        let valid = block(&rows(&mut rng, 40)).bytes;
        for _ in 0..20_000 {
            let mut bytes = valid.to_vec();
            for _ in 0..=rng.below(3) {
                let at = rng.below(bytes.len() as u64) as usize;
                bytes[at] = rng.any() as u8;
            }
            bytes.truncate(rng.below(bytes.len() as u64 + 1) as usize);
            let Some(block) = Block::decode(Bytes::from(bytes)) else { continue };
            let _ = block.find(b"abab", 9);
            let mut walk = Walk::new(block);
            while walk.step() {}
        }
    }
}
