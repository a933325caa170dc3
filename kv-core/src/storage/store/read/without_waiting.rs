//! Lets any read of the store avoid waiting for the disk.
//!
//! A node is a single task, so it must not wait for the device. Work that knows its keys calls `Store::prefetch` before
//! it reads, and other work runs inside `Store::attempt`. Both ask the shell to read the missing blocks on another
//! thread, and tell the caller to come back later. The caller keeps a `Waits`, which records what it is waiting for.
//!
//! Such a background read is a *prefetch*, and a `PrefetchId` names it. An *attempt* is one run of some work with a
//! disk that fails instead of waiting. The work is repeated after each prefetch, until it finds all its bytes.

use core::task::Poll;

use bytes::Bytes;

use super::Layers;
use crate::model::id::{FileId, PrefetchId};
use crate::storage::cache::Cache;
use crate::storage::disk::Disk;
use crate::storage::fetched::{NonBlocking, WOULD_WAIT};
use crate::storage::prefetcher::{Prefetcher, Waits};
use crate::storage::prefetches::Prefetch;
use crate::storage::table::reader::{Unreadable, unseal};
use crate::storage::{ANY_SERIAL, Store, bloom_filter};

impl Store {
    /// Asks for the blocks that lookups of these keys would have to wait for. Returns the prefetch after which to call
    /// this again, with the same `waits`, or `None` if the lookups should go ahead.
    ///
    /// `waits` allows only so many rounds. After those, the lookups go ahead even if they must wait for the disk.
    pub fn prefetch(
        &mut self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
        waits: &mut Waits,
        disk: &dyn Disk,
    ) -> Option<PrefetchId> {
        if !self.prefetcher.still_awaits(waits)
            && !waits.are_used_up()
            && let Some(read) = self.ask_for_blocks(keys, disk)
        {
            waits.wait_for(read);
        }
        waits.awaited()
    }

    /// Like [`Self::prefetch`], for callers that poll and need not know which prefetch they wait for. Resets `waits`
    /// when the lookups may go ahead, so that it can be used for the next keys.
    pub fn poll_keys(
        &mut self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
        waits: &mut Waits,
        disk: &dyn Disk,
    ) -> Poll<()> {
        if self.prefetch(keys, waits, disk).is_some() {
            return Poll::Pending;
        }
        *waits = Waits::default();
        Poll::Ready(())
    }

    /// Runs `work`, which must only read, with a disk that fails instead of waiting. If the work misses some bytes, its
    /// result is dropped, the bytes are requested, and this returns `Pending`. Call it again with the same `waits`, at
    /// the earliest after the prefetch [`Waits::awaited`]. `Ready` resets `waits`.
    ///
    /// # Errors
    ///
    /// The errors of `work`, unless it has failed only because it would have to wait.
    pub fn attempt<T, E>(
        &mut self,
        waits: &mut Waits,
        disk: &dyn Disk,
        mut work: impl FnMut(&mut Self, &dyn Disk) -> Result<T, E>,
    ) -> Poll<Result<T, E>> {
        if self.prefetcher.still_awaits(waits) {
            return Poll::Pending;
        }

        // The store remembers ranges in which scans have found no keys. Only the node's own scans may use and extend
        // that list, because a test that looks on must not affect the run. `is_in_attempt` marks the node's scans, so
        // this wrapper sets it around each run of the work.
        let mut work = |store: &mut Self, disk: &dyn Disk| {
            let was_in_attempt = core::mem::replace(&mut store.is_in_attempt, true);
            let result = work(store, disk);
            store.is_in_attempt = was_in_attempt;
            result
        };

        if self.has_tables() {
            // `fetched` are the bytes that were prefetched so far. The work is complete if it has missed no others.
            let fetched = self.prefetcher.begin_attempt(*waits);
            let non_blocking = NonBlocking::new(disk, &fetched);
            let result = work(self, &non_blocking);
            let failed_on_prefetched_bytes = result.is_err() && non_blocking.has_used_fetched();
            let missed = non_blocking.into_missed();
            let is_complete = self.prefetcher.end_attempt(fetched, &missed, waits, disk);

            if is_complete && failed_on_prefetched_bytes {
                // The prefetch may have returned wrong bytes. Drop them all, and repeat the work with the real disk.
                self.prefetcher.forget(|_| true, &mut self.cache);
            } else if is_complete {
                *waits = Waits::default();
                return Poll::Ready(result);
            } else if waits.awaited().is_some() {
                return Poll::Pending;
            }
        }

        // Prefetching is not needed or cannot help, so the work reads the disk itself.
        *waits = Waits::default();
        Poll::Ready(work(self, disk))
    }

    /// Within an [attempt](Self::attempt), names keys that the work is going to look up. Their blocks are then read in
    /// parallel, instead of one per attempt.
    ///
    /// # Errors
    ///
    /// If the attempt must wait for the blocks.
    pub fn expect_lookups(
        &mut self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
        disk: &dyn Disk,
    ) -> Result<(), Unreadable> {
        if self.prefetcher.expects_lookups() && self.ask_for_blocks(keys, disk).is_some() {
            // This error only ends the work early. `attempt` drops it, so its file and offset mean nothing.
            return Err(Unreadable { file: FileId::table(0), offset: 0, error: Some(WOULD_WAIT) });
        }
        Ok(())
    }

    /// Whether a key can be looked up without waiting for the disk.
    pub fn is_at_hand(&mut self, key: &[u8], disk: &dyn Disk) -> bool {
        let Self { active, frozen, tables, cache, .. } = self;
        let layers = Layers { active, frozen, tables };
        layers.missing_block(key, cache, disk).is_none()
    }

    /// Whether any read can need the disk.
    #[must_use]
    pub fn has_tables(&self) -> bool {
        self.tables.levels.iter().any(|level| !level.is_empty())
    }

    /// What is being read in the background.
    pub(crate) fn prefetcher(&self) -> &Prefetcher {
        &self.prefetcher
    }

    /// Returns the next prefetch for the shell. Report its result with [`Self::prefetched`].
    pub fn next_prefetch(&mut self) -> Option<(PrefetchId, Prefetch)> {
        self.prefetcher.start(&mut self.cache)
    }

    /// Takes in the result of a prefetch. `bytes` is `None` if it has failed.
    pub fn prefetched(&mut self, id: PrefetchId, bytes: Option<&Bytes>) {
        self.prefetcher.end(id, bytes, &mut self.cache);
    }

    /// Requests the first missing block of each key. Returns the last of these prefetches, if there are any.
    fn ask_for_blocks(
        &mut self,
        keys: impl IntoIterator<Item: AsRef<[u8]>>,
        disk: &dyn Disk,
    ) -> Option<PrefetchId> {
        if !self.has_tables() {
            return None;
        }

        let Self { active, frozen, tables, cache, prefetcher, .. } = self;
        let layers = Layers { active, frozen, tables };
        let missing =
            keys.into_iter().filter_map(|key| layers.missing_block(key.as_ref(), cache, disk));
        prefetcher.ask_for_blocks(missing)
    }
}

impl Layers<'_> {
    /// The first block that a lookup of this key would have to wait for.
    ///
    /// To learn whether an older table is needed, this may look into the block of a newer one. It then adds that block
    /// to the cache, so that the lookup need not read it again.
    fn missing_block(self, key: &[u8], cache: &mut Cache, disk: &dyn Disk) -> Option<Prefetch> {
        let hash = bloom_filter::hash(key);
        // One block for each table whose filter lets the key through, from the newest table to the oldest.
        let reads = || {
            self.tables.spanning(key).filter_map(move |table| {
                let span = table.block_of(key, hash)?;
                Some(Prefetch::of_block(table.meta.file, span))
            })
        };

        // The lookup does not wait if all these blocks are cached, or if it ends in a memtable.
        if reads().all(|read| cache.peek(read.file, read.offset).is_some()) {
            return None;
        }
        let mut memtables = self.frozen.iter().map(|frozen| &*frozen.memtable).chain([self.active]);
        if memtables.any(|memtable| memtable.get(key, ANY_SERIAL).is_some()) {
            return None;
        }

        let mut reads = reads().peekable();
        while let Some(read @ Prefetch { file, offset, length, .. }) = reads.next() {
            let cached = cache.peek(file, offset).cloned();
            if cached.is_none() && !disk.is_cached(file, offset, length) {
                return Some(read);
            }
            let is_oldest_table = reads.peek().is_none();
            if is_oldest_table {
                break;
            }

            // An older table matters only if this block lacks the key. If the block is unreadable, the lookup reports
            // that.
            let block = match cached {
                Some(block) => block,
                // The system has these bytes in memory, so the read does not wait. `unseal` checks and decodes them.
                None => unseal(file, offset, &read.run(disk)?)?,
            };
            cache.add_early(file, offset, block.clone());
            if block.contains(key) {
                break;
            }
        }
        None
    }
}
