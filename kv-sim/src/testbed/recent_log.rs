//! The latest entries of a growing log, in chunks that clones share.
//!
//! The simulator keeps its reported events and its operations in such logs. The playground keeps many clones of a
//! simulated world so that it can rewind, and the logs are the largest part of a world. With shared chunks, a clone
//! copies only pointers. A chunk itself is copied when one of the clones changes it.

use alloc::collections::VecDeque;
use alloc::sync::Arc;
use alloc::vec::Vec;

const CHUNK_ENTRIES: u64 = 64;

/// A log that forgets its oldest entries. An entry keeps its index, which counts from the beginning of the log.
#[derive(Clone, Debug)]
pub(crate) struct RecentLog<T> {
    chunks: VecDeque<Arc<Vec<T>>>,
    /// The index of the first entry that is still kept.
    first: u64,
    /// The index of the next entry.
    end: u64,
    /// The number of recent entries that are always kept.
    keep: u64,
}

impl<T: Clone> RecentLog<T> {
    /// An empty log that always keeps at least the latest `keep` entries.
    pub(crate) fn keeping(keep: u64) -> Self {
        Self { chunks: VecDeque::new(), first: 0, end: 0, keep }
    }

    pub(crate) fn push(&mut self, entry: T) {
        if self.end.is_multiple_of(CHUNK_ENTRIES) {
            self.chunks.push_back(Arc::new(Vec::with_capacity(CHUNK_ENTRIES as usize)));
        }
        if let Some(chunk) = self.chunks.back_mut() {
            Arc::make_mut(chunk).push(entry);
        }
        self.end += 1;
        self.drop_old_chunks(self.keep);
    }

    /// Drops the chunks that hold none of the latest `keep` entries.
    pub(crate) fn drop_old_chunks(&mut self, keep: u64) {
        // The oldest chunk can go if `keep` entries are left without it.
        while self.end - self.first >= keep + CHUNK_ENTRIES {
            self.chunks.pop_front();
            self.first += CHUNK_ENTRIES;
        }
    }

    /// The number of entries ever added, which is the index of the next one.
    pub(crate) fn end(&self) -> u64 {
        self.end
    }

    /// The entry with this index, if it is still kept.
    pub(crate) fn get_mut(&mut self, index: u64) -> Option<&mut T> {
        let offset = index.checked_sub(self.first)?;
        let chunk = self.chunks.get_mut((offset / CHUNK_ENTRIES) as usize)?;
        Arc::make_mut(chunk).get_mut((offset % CHUNK_ENTRIES) as usize)
    }

    /// The entries from an index on, as far as they are still kept.
    pub(crate) fn since(&self, index: u64) -> impl Iterator<Item = &T> {
        let offset = index.saturating_sub(self.first);
        let skipped_chunks = (offset / CHUNK_ENTRIES) as usize;
        let skipped_entries = (offset % CHUNK_ENTRIES) as usize;
        self.chunks.iter().skip(skipped_chunks).flat_map(|chunk| chunk.iter()).skip(skipped_entries)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_latest_entries_are_kept_and_found_by_index() {
        let mut recent = RecentLog::keeping(100);
        for index in 0..1_000_u64 {
            recent.push(index);
            assert!(recent.end() - recent.first <= 100 + CHUNK_ENTRIES);
            assert!(recent.end() < 100 || recent.end() - recent.first >= 100);
        }
        assert!(recent.since(900).copied().eq(900..1_000));
        assert!(recent.since(990).copied().eq(990..1_000));
        assert_eq!(recent.since(1_000).count(), 0);
        assert_eq!(recent.since(0).next(), Some(&recent.first));
        assert_eq!(recent.get_mut(0), None);
        assert_eq!(recent.get_mut(1_000), None);
    }

    #[test]
    fn changing_an_entry_does_not_change_clones() {
        let mut recent = RecentLog::keeping(100);
        recent.push(1);
        let before = recent.clone();
        *recent.get_mut(0).unwrap() = 2;
        recent.push(3);
        assert!(before.since(0).eq(&[1]));
        assert!(recent.since(0).eq(&[2, 3]));
    }
}
