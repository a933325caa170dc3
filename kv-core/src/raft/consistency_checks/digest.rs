//! Computes the *digests*, or hashes, by which the replicas of a Raft group notice that their data differs.
//!
//! From time to time, the leader asks all replicas for a *check*. The check names an entry of the Raft log, `at`. When
//! a replica has applied exactly that entry, it computes two digests: one of its latest entries ([`of_log`]), and one
//! of its state ([`Hashing`]).
//!
//! The state is all keys of the shard in the store, which is too much for one check. So a check covers one *part*: the
//! keys from `check.from` on, until their size reaches `check.bytes`. Even a part would hold up the node for too long,
//! so it is hashed in short *steps*.
//!
//! Equal replicas must get equal digests. So only the existing keys and their values decide where a part ends. Where a
//! step ends may differ between nodes, for example because one store still has to skip over removed keys.

use alloc::vec::Vec;
use core::task::Poll;

use bytes::Bytes;

use crate::model::id::Index;
use crate::model::limit::Limit;
use crate::model::message::check::Check;
use crate::model::settings::Settings;
use crate::primitives::hash::Rolling;
use crate::raft::log::Log;
use crate::storage::disk::Disk;
use crate::storage::{Direction, PASSED_MAX, Snapshot, Step, Store, Unreadable, Waits};

/// The most entries in the digest of a log. All nodes must use the same value, whatever their release.
pub(super) const LOG_ENTRIES_MAX: u64 = 1_000;

/// The digest of a log takes no further entry once it covers this many bytes. All nodes must use the same value.
const LOG_BYTES_MAX: u64 = 256 << 10;

/// What each key adds to the size of a part, besides its own bytes and its value. All nodes must use the same value.
const OVERHEAD_PER_KEY: u64 = 64;

/// A step ends once it has hashed this many bytes.
const STEP_BYTES: Limit = Limit { usual: 256 << 10, lowest: 1 << 10 };

/// The digest of the latest entries after `since`, up to and including `at`. `None` if the log lacks one of them.
pub(super) fn of_log(log: &Log, Check { at, since, .. }: &Check) -> Option<u64> {
    let mut rolling = Rolling::default();
    // The term of `at` always counts, even if there are no entries between `since` and `at`.
    rolling.add_value(&log.term(*at)?);

    // The newest entry comes first, so that the limits leave out the oldest ones.
    let mut bytes = 0;
    for previous in (since.0..at.0).rev().take(LOG_ENTRIES_MAX as usize) {
        let entry = log.get(Index(previous + 1))?;
        rolling.add_value(entry);
        bytes += entry.bytes();
        if LOG_BYTES_MAX <= bytes {
            break;
        }
    }
    Some(rolling.value())
}

/// The digest of a part of a state.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct PartDigest {
    pub(super) digest: u64,
    /// The key at which the next part begins. Empty if this part has reached the end of the state.
    pub(super) next: Bytes,
}

/// The digest of a part, while it is being computed.
#[derive(Clone, Debug)]
pub(super) struct Hashing {
    /// The store as it was when the checked entry was applied. The replica goes on applying entries between the steps.
    snapshot: Snapshot,
    /// The key at which the next step begins.
    from: Vec<u8>,
    /// The key before which the whole state ends.
    end: Vec<u8>,
    /// How many more bytes belong to the part.
    bytes_left: u64,
    /// The hash of the keys and values so far.
    rolling: Rolling,
    /// The store's note of how often the current step has waited for the disk, and for which read it waits now.
    disk_waits: Waits,
}

impl Hashing {
    /// Begins with the part that a check names. The whole state is the keys from `start` up to but not including `end`.
    pub(super) fn begin(check: &Check, start: &[u8], end: &[u8], store: &mut Store) -> Self {
        // For the first part, `check.from` is empty, and so lies before `start`.
        let requested_key: &[u8] = &check.from;
        let first_key = requested_key.max(start).min(end);

        Self {
            snapshot: store.snapshot(),
            from: first_key.into(),
            end: end.into(),
            bytes_left: check.bytes.into(),
            rolling: Rolling::default(),
            disk_waits: Waits::default(),
        }
    }

    /// Hashes the next few keys. Returns the digest once the part is complete, and `None` if more steps are needed.
    pub(super) fn step(
        &mut self,
        settings: &Settings,
        store: &mut Store,
        disk: &dyn Disk,
    ) -> Result<Option<PartDigest>, Unreadable> {
        // The node must not wait for the disk. If the step needs data that is not in memory, `attempt` asks for that
        // data and returns `Pending`. The step is then repeated later, so it works on a copy until it has succeeded.
        let mut disk_waits = self.disk_waits;
        let attempt = store.attempt(&mut disk_waits, disk, |store, disk| {
            let mut copy = self.clone();
            let digest = copy.advance(settings, store, disk);
            digest.map(|digest| (copy, digest))
        });

        let digest = match attempt? {
            Poll::Ready((advanced, digest)) => {
                *self = advanced;
                digest
            }
            Poll::Pending => None,
        };
        self.disk_waits = disk_waits;
        Ok(digest)
    }

    /// Does the work of one step. Returns the digest if the part or the whole state has ended.
    fn advance(
        &mut self,
        settings: &Settings,
        store: &Store,
        disk: &dyn Disk,
    ) -> Result<Option<PartDigest>, Unreadable> {
        // Skipping removed keys takes time too, so a step may skip only so many. `step_size` lowers that number if the
        // step has had to wait for the disk several times.
        let mut skips_left = self.disk_waits.step_size(settings.limit(PASSED_MAX));
        let bytes_max = self.bytes_left.min(settings.limit(STEP_BYTES) as u64);
        let mut hashed_bytes = 0;
        let mut scan =
            store.scan_at(&self.snapshot, &self.from, Some(&self.end), Direction::Forward);

        while let Some(progress) = scan.step(disk, &mut skips_left)? {
            let last_key_of_step = match progress {
                Step::Found(item) => {
                    self.rolling.update(item.key);
                    self.rolling.update(item.value);
                    hashed_bytes += OVERHEAD_PER_KEY + (item.key.len() + item.value.len()) as u64;
                    if hashed_bytes < bytes_max {
                        continue;
                    }
                    item.key
                }
                // The scan has used up its skips, and has found nothing more up to this key.
                Step::Paused(key) => key,
            };

            // Appending a zero byte gives the smallest key after the last one. The next step begins there.
            self.from = [last_key_of_step, &[0]].concat();
            self.bytes_left = self.bytes_left.saturating_sub(hashed_bytes);

            // A part must end after a key that exists. This matters if `check.bytes` is 0: without the guard, the part
            // would end wherever the skips ran out, and the removed keys differ between nodes.
            let has_hashed_a_key = hashed_bytes > 0;
            if has_hashed_a_key && self.bytes_left == 0 {
                let next_part = self.from.clone().into();
                return Ok(Some(self.result(next_part)));
            }
            return Ok(None);
        }

        // The state has no more keys, so this is its last part.
        Ok(Some(self.result(Bytes::new())))
    }

    /// Whether the last step was put aside until the disk has read something.
    pub(super) fn awaits_disk(&self) -> bool {
        self.disk_waits.awaited().is_some()
    }

    /// Releases the snapshot, so that the store can drop the old values that it has kept for this digest.
    pub(super) fn release(self, store: &mut Store) {
        store.release(self.snapshot);
    }

    fn result(&self, next: Bytes) -> PartDigest {
        PartDigest { digest: self.rolling.value(), next }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::limit::Scale;
    use crate::storage::disk::memory::MemoryDisk;
    use crate::storage::{Batch, StoreOptions};

    /// Hashes a store that has the even keys below 200. With `has_removals`, it also has removals of the odd ones.
    /// Returns the digests of all parts, and the number of steps.
    fn parts(scale: Scale, has_removals: bool) -> (Vec<PartDigest>, u32) {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk).unwrap();
        let mut batch = Batch::default();
        for number in 0..200_u8 {
            match number % 2 {
                0 => batch.put([1, number], [number; 10]),
                _ if has_removals => batch.remove([1, number]),
                _ => {}
            }
        }
        store.apply_always(&batch, &mut disk).unwrap();
        let settings = Settings::default().scaled(scale);
        let mut parts = Vec::<PartDigest>::new();
        let mut steps = 0;
        while parts.last().is_none_or(|part| !part.next.is_empty()) {
            let from = parts.last().map(|part| part.next.clone()).unwrap_or_default();
            let check = Check { id: 0, at: Index(0), since: Index(0), from, bytes: 3_000 };
            let mut hashing = Hashing::begin(&check, &[1], &[2], &mut store);
            parts.push(loop {
                steps += 1;
                if let Some(part) = hashing.step(&settings, &mut store, &disk).unwrap() {
                    break part;
                }
            });
            hashing.release(&mut store);
        }
        (parts, steps)
    }

    #[test]
    fn the_parts_do_not_depend_on_removed_keys_or_on_the_size_of_steps() {
        let (usual, few) = parts(Scale::Full, false);
        let (stepwise, many) = parts(Scale::Divided(u32::MAX), true);
        // Each of the 100 keys counts as 64 + 2 + 10 bytes. These 7,600 bytes make three parts of at most about 3,000.
        assert_eq!((usual.len(), few), (3, 3));
        assert!(usual == stepwise && many > 2 * few, "{many} steps");
    }
}
