//! The index of a table, which finds the block that may contain a key.
//!
//! For each block, the file has its length and a *separator*: a key that lies between that block and the next. The
//! block of a key is the first one whose separator is not less than the key.
//!
//! A binary search over all separators would miss the processor's cache at almost every step. So in memory, they form
//! *groups* of 32. A search first finds the group by its last separator, the *bound*. Within a group, all separators
//! share a prefix, and the eight bytes after it are kept as a number, the *head*. Comparing heads usually decides.
//! For example, with the prefix `user/`, the head of `user/alexandra` consists of the bytes of `alexandr`.

use alloc::vec::Vec;
use core::ops::Range;

use bytes::Bytes;

use super::super::varint;
use super::block::common_prefix_len;

/// The position of a section in its file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in super::super) struct Span {
    pub(in super::super) offset: u64,
    pub(in super::super) length: u64,
}

/// Builds the index of a table.
#[derive(Default)]
pub(super) struct Builder {
    bytes: Vec<u8>,
}

impl Builder {
    pub(super) fn add(&mut self, separator: &[u8], length: u64) {
        varint::put_bytes(&mut self.bytes, separator);
        varint::put(&mut self.bytes, length);
    }

    pub(super) fn finish(self) -> Vec<u8> {
        self.bytes
    }
}

/// A short separator between two blocks, from the `last` key of one and the `next` key after it. It is not less than
/// `last`, and less than `next` unless both are equal. For `apple` and `cherry`, it is `c`.
pub(super) fn separator<'a>(last: &'a [u8], next: &'a [u8]) -> &'a [u8] {
    let shared = common_prefix_len(last, next);
    // The shortest prefix of `next` that differs from `last`. It serves only if it lies strictly between the two.
    let cut = &next[..next.len().min(shared + 1)];
    if last < cut && cut < next { cut } else { last }
}

/// The number of separators in a group.
const GROUP: usize = 32;

/// An index that was read from a table.
#[derive(Clone, Debug, Default)]
pub(in super::super) struct Index {
    /// The last separator of each group, one after the other. These are few enough to stay in the processor's cache.
    bounds: Vec<u8>,
    groups: Vec<SeparatorGroup>,
    /// For each separator, the eight bytes after the prefix of its group.
    heads: Vec<u64>,
    /// The encoded index.
    bytes: Bytes,
    /// Where each separator is in `bytes`.
    keys: Vec<SeparatorPlace>,
    /// The offset of each block, and the end of the last one.
    offsets: Vec<u64>,
    /// The length of the largest block, in bytes.
    pub(in super::super) largest_block: u64,
}

#[derive(Clone, Copy, Debug)]
struct SeparatorPlace {
    offset: u32,
    length: u32,
}

/// Consecutive separators.
#[derive(Clone, Debug)]
struct SeparatorGroup {
    /// Where the last separator of the group, its *bound*, is in [`Index::bounds`].
    bound: Range<usize>,
    /// The length of the common prefix of this group's bound and the previous group's. Every key between the two
    /// bounds has that prefix too. For the first group, it is zero.
    shared: usize,
}

impl Index {
    /// Returns `None` if the bytes are not a valid index of blocks that end at `blocks_end`.
    pub(super) fn decode(bytes: Bytes, blocks_end: u64) -> Option<Self> {
        let mut index = Self { offsets: alloc::vec![0], ..Self::default() };
        let mut rest = &bytes[..];
        let mut offset = 0_u64;
        while !rest.is_empty() {
            let key = varint::take_bytes(&mut rest)?;
            // `rest` now begins right after the separator, which gives the separator's offset in `bytes`.
            let from = bytes.len() - rest.len() - key.len();
            let length = varint::take(&mut rest)?;
            offset = offset.checked_add(length).filter(|end| *end <= blocks_end)?;

            index.keys.push(SeparatorPlace {
                offset: u32::try_from(from).ok()?,
                length: u32::try_from(key.len()).ok()?,
            });
            index.offsets.push(offset);
            index.largest_block = index.largest_block.max(length);
        }

        index.bytes = bytes;
        index.form_groups();
        (offset == blocks_end).then_some(index)
    }

    /// Computes `bounds`, `groups` and `heads` from the separators.
    fn form_groups(&mut self) {
        let mut bounds = Vec::new();
        let mut groups = Vec::new();
        let mut heads = Vec::with_capacity(self.len());

        let mut previous: &[u8] = &[];
        for first in (0..self.len()).step_by(GROUP) {
            let blocks = first..self.len().min(first + GROUP);
            let last = self.separator(blocks.end - 1);
            let shared = common_prefix_len(previous, last);
            heads.extend(blocks.map(|block| head(self.separator(block), shared)));
            groups.push(SeparatorGroup { bound: bounds.len()..bounds.len() + last.len(), shared });
            bounds.extend_from_slice(last);
            previous = last;
        }

        self.bounds = bounds;
        self.groups = groups;
        self.heads = heads;
    }

    /// The number of blocks.
    pub(in super::super) fn len(&self) -> usize {
        self.keys.len()
    }

    /// The first block that may contain the key, or the number of blocks if none can.
    pub(in super::super) fn seek(&self, key: &[u8]) -> usize {
        let number = self.groups.partition_point(|group| self.bounds[group.bound.clone()] < *key);
        let Some(group) = self.groups.get(number) else { return self.len() };

        // The key lies between this group's bound and the previous one, so it has the group's prefix, and its head is
        // comparable. The separators before `low` have smaller heads, and those from `high` on have greater ones.
        // Counting lets the processor load all heads at once, whereas a binary search waits for each.
        let first = number * GROUP;
        let heads = &self.heads[first..self.len().min(first + GROUP)];
        let target = head(key, group.shared);
        let mut low = first + heads.iter().filter(|head| **head < target).count();
        let mut high = first + heads.iter().filter(|head| **head <= target).count();

        // Only the separators with the same head as the key must be compared in full.
        while low < high {
            let middle = usize::midpoint(low, high);
            if self.separator(middle) < key {
                low = middle + 1;
            } else {
                high = middle;
            }
        }
        low
    }

    /// A key that is not less than any key in the block, and not greater than any key after it. It equals the first key
    /// of the next block only if the versions of that key span both blocks.
    pub(in super::super) fn separator(&self, block: usize) -> &[u8] {
        match self.keys.get(block) {
            Some(place) => &self.bytes[place.offset as usize..][..place.length as usize],
            None => &[],
        }
    }

    /// The position of a block.
    pub(in super::super) fn span(&self, block: usize) -> Option<Span> {
        let offset = *self.offsets.get(block)?;
        let end = *self.offsets.get(block + 1)?;
        Some(Span { offset, length: end - offset })
    }

    /// The position of the block that contains the byte at this offset of the file.
    pub(super) fn span_at(&self, offset: u64) -> Option<Span> {
        let next_block = self.offsets.partition_point(|start| *start <= offset);
        self.span(next_block.checked_sub(1)?)
    }

    /// Where the first block that may contain the key begins, or where the blocks end.
    pub(in super::super) fn offset_of(&self, key: &[u8]) -> u64 {
        self.offsets.get(self.seek(key)).copied().unwrap_or(0)
    }

    /// The end of the last block.
    pub(in super::super) fn blocks_end(&self) -> u64 {
        self.offsets.last().copied().unwrap_or(0)
    }

    /// The approximate memory use in bytes.
    pub(in super::super) fn bytes(&self) -> u64 {
        // Each separator has a place, a head and an offset. A group is about as large.
        const ENTRY_BYTES: usize = 24;
        let entries = self.keys.len() + self.groups.len();
        (self.bytes.len() + self.bounds.len() + entries * ENTRY_BYTES) as u64
    }
}

/// The eight bytes of a key that follow a prefix of this length, padded with zeros. Big endian makes the numbers sort
/// like the bytes.
fn head(key: &[u8], shared: usize) -> u64 {
    let rest = key.get(shared..).unwrap_or_default();
    let length = rest.len().min(8);

    let mut first = [0; 8];
    first[..length].copy_from_slice(&rest[..length]);
    u64::from_be_bytes(first)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_separator_is_short_and_lies_between_the_blocks() {
        assert_eq!(separator(b"apple", b"banana"), b"b");
        assert_eq!(separator(b"apple", b"apricot"), b"apr");
        assert_eq!(separator(b"a", b"b"), b"a", "a prefix of the next key would be the key itself");
        assert_eq!(separator(b"a", b"aa"), b"a");
        assert_eq!(separator(b"same", b"same"), b"same");
    }

    #[test]
    fn a_search_finds_the_first_block_that_may_contain_the_key() {
        let mut builder = Builder::default();
        let separators = [&b"b"[..], b"longprefix-a", b"longprefix-a", b"longprefix-c", b"z"];
        for separator in separators {
            builder.add(separator, 10);
        }
        let bytes = Bytes::from(builder.finish());
        let index = Index::decode(bytes.clone(), 50).unwrap();
        for (key, block) in [
            (&b""[..], 0),
            (b"b", 0),
            (b"b\0", 1),
            (b"longprefix", 1),
            (b"longprefix-a", 1),
            (b"longprefix-b", 3),
            (b"longprefix-c", 3),
            (b"zz", 5),
        ] {
            assert_eq!(index.seek(key), block, "{key:?}");
        }
        assert_eq!(index.span(4), Some(Span { offset: 40, length: 10 }));
        assert_eq!(index.span(5), None);
        assert!(Index::decode(bytes.clone(), 51).is_none());
        assert!(Index::decode(bytes.slice(1..), 50).is_none());
    }

    #[test]
    fn a_search_among_many_blocks_agrees_with_a_linear_search() {
        // Long prefixes, which change within groups and between them.
        let key_of = |at: u64| {
            alloc::format!("/registry/{:02}/objects-of-it/{:03}", at / 150, at % 150).into_bytes()
        };
        let mut builder = Builder::default();
        let separators: Vec<_> = (0..1_000).map(|at| key_of(at / 3 * 7)).collect();
        for separator in &separators {
            builder.add(separator, 1);
        }
        let index = Index::decode(Bytes::from(builder.finish()), 1_000).unwrap();
        for key in 0..2_400 {
            let key = key_of(key);
            let expected = separators.iter().take_while(|separator| **separator < key).count();
            assert_eq!(index.seek(&key), expected);
        }
    }
}
