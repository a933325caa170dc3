//! Lets a scan pause in a long run of removed keys, while an entry of a shard's log is being applied.
//!
//! A removed key leaves a tombstone in the store, and a scan must step over it. Replicas drop tombstones at different
//! times, so their number must not decide what an entry does: the entry cannot be refused because of them. Instead, it
//! *pauses* when it has stepped over too many, and the node turns to other work.
//!
//! The entry is then applied again from its start, which is its next *attempt*. The state has not changed meanwhile, so
//! each scan first repeats from memory what it has found, and then continues in the store where it has stopped.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Failure;
use crate::model::auth::KeyRange;
use crate::storage::disk::Disk;
use crate::storage::{Direction, Step, Store};

/// How far each scan of an entry has come.
#[derive(Clone, Debug, Default)]
pub(in crate::strong) struct PausedScans {
    scans: BTreeMap<ScanId, Progress>,
    /// How many more removed keys the scans may step over, all together. `None` if they never pause.
    budget: Option<usize>,
    /// How many steps the scans have made in all attempts. A step ends at a key that was found, or at a pause.
    steps: usize,
}

/// What makes a scan the same as one of an earlier attempt.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct ScanId {
    from: Bytes,
    to: Option<Bytes>,
    is_forward: bool,
}

#[derive(Clone, Debug, Default)]
struct Progress {
    /// The keys that were found so far, each with its value.
    found: Vec<(Bytes, Bytes)>,
    /// The key after which the scan continues: the last one that it has found, or the removed one at which it paused.
    last: Option<Bytes>,
    /// Whether the scan has reached the end of its range, so that `found` is complete.
    has_ended: bool,
}

impl PausedScans {
    /// Lets the scans step over this many removed keys before they pause again.
    pub(in crate::strong) fn allow(&mut self, keys: usize) {
        self.budget = Some(keys);
    }

    /// A number that grows whenever a scan comes further, so that the caller can tell whether an attempt made progress.
    pub(in crate::strong) fn steps(&self) -> usize {
        self.steps
    }

    /// Visits keys of the store with their values, until `visit` returns false. Fails with `Failure::Paused` when the
    /// budget is used up.
    pub(super) fn scan(
        &mut self,
        store: &Store,
        disk: &dyn Disk,
        keys: KeyRange,
        direction: Direction,
        visit: &mut dyn FnMut(&Bytes, &Bytes) -> bool,
    ) -> Result<(), Failure> {
        let is_forward = direction == Direction::Forward;
        let id = ScanId { from: keys.from.clone(), to: keys.to.clone(), is_forward };
        let Progress { found, last, has_ended } = self.scans.entry(id).or_default();

        // Repeat what earlier attempts have found.
        for (key, value) in found.iter() {
            if !visit(key, value) {
                return Ok(());
            }
        }
        if *has_ended {
            return Ok(());
        }

        // Continue where the last attempt has stopped. A range excludes its end, so a backward scan skips `last` too.
        let rest = match last {
            Some(last) if is_forward => keys.after(last),
            Some(last) => KeyRange { to: Some(last.clone()), ..keys },
            None => keys,
        };
        let mut scan = store.scan(&rest.from, rest.to.as_deref(), direction);
        let mut unlimited = usize::MAX;
        let budget = self.budget.as_mut().unwrap_or(&mut unlimited);
        while let Some(step) = scan.step(disk, budget)? {
            self.steps += 1;
            let item = match step {
                Step::Found(item) => item,
                Step::Paused(key) => {
                    // The budget has run out at this removed key.
                    *last = Some(Bytes::copy_from_slice(key));
                    return Err(Failure::Paused);
                }
            };

            let key = Bytes::copy_from_slice(item.key);
            let value = Bytes::copy_from_slice(item.value);
            let goes_on = visit(&key, &value);
            *last = Some(key.clone());
            found.push((key, value));
            if !goes_on {
                return Ok(());
            }
        }
        *has_ended = true;
        Ok(())
    }
}
