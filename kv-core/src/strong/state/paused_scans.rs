//! The scans of an entry that pauses in a long run of removed keys.
//!
//! Replicas drop removed keys at different times, so their number must not decide what an entry does. Instead, an entry
//! that has passed too many lets the node turn to other work, and is then applied again. The state has not changed
//! meanwhile, so each scan repeats what it has found, and goes on where it was.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use bytes::Bytes;

use super::Failure;
use crate::model::auth::KeyRange;
use crate::storage::disk::Disk;
use crate::storage::{Direction, Step, Store};

/// How far each scan has come, by its bounds and whether it runs forward.
#[derive(Clone, Debug, Default)]
pub(in crate::strong) struct PausedScans {
    scans: BTreeMap<(Bytes, Option<Bytes>, bool), Progress>,
    /// How many more removed keys they may pass. `None` if they never pause.
    budget: Option<usize>,
    steps: usize,
}

#[derive(Clone, Debug, Default)]
struct Progress {
    found: Vec<(Bytes, Bytes)>,
    /// The last key that was found or passed.
    last: Option<Bytes>,
    has_ended: bool,
}

impl PausedScans {
    /// Lets them pass this many removed keys before they pause again.
    pub(in crate::strong) fn allow(&mut self, keys: usize) {
        self.budget = Some(keys);
    }

    /// A number that grows whenever a scan comes further.
    pub(in crate::strong) fn steps(&self) -> usize {
        self.steps
    }

    /// Visits keys of the store with their values, until the visitor returns false.
    pub(super) fn scan(
        &mut self,
        (store, disk): (&Store, &dyn Disk),
        (keys, direction): (KeyRange, Direction),
        visit: &mut dyn FnMut(&Bytes, &Bytes) -> bool,
    ) -> Result<(), Failure> {
        let is_forward = direction == Direction::Forward;
        let Progress { found, last, has_ended } =
            self.scans.entry((keys.from.clone(), keys.to.clone(), is_forward)).or_default();
        if !found.iter().all(|(key, value)| visit(key, value)) || *has_ended {
            return Ok(());
        }
        let rest = match last {
            Some(last) if is_forward => keys.after(last),
            Some(last) => KeyRange { to: Some(last.clone()), ..keys },
            None => keys,
        };
        let (mut scan, mut unlimited) =
            (store.scan(&rest.from, rest.to.as_deref(), direction), usize::MAX);
        while let Some(step) = scan.step(disk, self.budget.as_mut().unwrap_or(&mut unlimited))? {
            self.steps += 1;
            let (key, value) = match step {
                Step::Found(item) => [item.key, item.value].map(Bytes::copy_from_slice).into(),
                Step::Passed(key) => {
                    *last = Some(Bytes::copy_from_slice(key));
                    return Err(Failure::Paused);
                }
            };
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
