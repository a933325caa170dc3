//! A store together with its expected contents. Tests choose every step, and when jobs run.

use std::collections::BTreeMap;

use kv_core::format::keys::{SHARDS, shard};
use kv_core::model::id::{JobId, LogPosition};
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::disk::{Disk, DiskError};
use kv_core::storage::{
    Batch, Direction, Job, JobResult, Outcome, Scan, Store, StoreError, StoreOptions, Unreadable,
};

/// Sizes so small that even a short history has many segments, tables and levels.
pub(crate) const SMALL: StoreOptions = StoreOptions {
    segment_bytes: 1_000,
    memtable_bytes: 1_200,
    table_bytes: 1_500,
    level_bytes: 2_500,
    level_0_tables: 4,
    block_bytes: 200,
    filter_bits: 10,
    compressed_from: 2,
    cache_bytes: 4_000,
    jump_keys: 1,
    reserve_bytes: 2_000,
};

/// The id of the log from which unlogged batches can be repeated.
pub(crate) const STREAM: u64 = 7;

pub(crate) type Contents = BTreeMap<Vec<u8>, Vec<u8>>;

/// A change in a batch.
#[derive(Clone, Debug)]
pub(crate) enum Change {
    Put(Vec<u8>, Vec<u8>),
    Remove(Vec<u8>),
    RemoveRange(Vec<u8>, Vec<u8>),
}

/// A step of a store.
#[derive(Clone, Debug)]
pub(crate) enum Step {
    Batch(Vec<Change>),
    Unlogged(Vec<Change>),
    Sync,
    Marker,
    Flush,
    /// All tables are merged.
    CompactEverything,
    /// Each table is swept for dead data.
    Reclaim,
    /// Runs one of the pending jobs.
    Run(u64),
    /// Reports the result of one of the finished jobs to the store.
    Report(u64),
}

/// The steps of a store so far, and its expected contents. Only unlogged batches have the keys for
/// which [`is_unlogged`] holds.
#[derive(Clone)]
pub(crate) struct History {
    pub(crate) options: StoreOptions,
    pub(crate) disk: MemoryDisk,
    pub(crate) store: Store,
    /// The contents after each logged batch.
    pub(crate) contents: Vec<Contents>,
    /// Where the log ended after each logged batch.
    pub(crate) ends: Vec<LogPosition>,
    /// The number of synced logged batches.
    pub(crate) synced: usize,
    /// The contents after each unlogged batch. The position of a batch is its number.
    pub(crate) unlogged: Vec<Contents>,
    /// The last mark that the store returned.
    pub(crate) marked: u64,
    /// Jobs that have not run yet.
    due: Vec<(JobId, Job)>,
    /// Results that were not reported to the store yet.
    done: Vec<(JobId, Result<JobResult, DiskError>)>,
    /// The outcomes of jobs.
    pub(crate) outcomes: Vec<Outcome>,
}

impl History {
    pub(crate) fn new(options: StoreOptions) -> Self {
        Self::on(MemoryDisk::default(), options)
    }

    /// Opens a store on a disk with existing contents.
    pub(crate) fn on(mut disk: MemoryDisk, options: StoreOptions) -> Self {
        let (store, _) = Store::open(options, &mut disk).unwrap();
        let marked = store.flushed_position(STREAM).unwrap_or(0);
        let mut history = Self {
            options,
            disk,
            contents: vec![Contents::new()],
            ends: vec![store.end()],
            store,
            synced: 0,
            unlogged: vec![Contents::new(); marked as usize + 1],
            marked,
            due: Vec::new(),
            done: Vec::new(),
            outcomes: Vec::new(),
        };
        let (unlogged, logged) =
            history.read().unwrap().into_iter().partition(|(key, _)| is_unlogged(key));
        history.contents[0] = logged;
        history.unlogged[marked as usize] = unlogged;
        history
    }

    pub(crate) fn batches(&self) -> usize {
        self.contents.len() - 1
    }

    /// The expected contents now.
    pub(crate) fn expected(&self) -> Contents {
        let mut expected = self.contents[self.batches()].clone();
        expected.extend(self.unlogged[self.unlogged.len() - 1].clone());
        expected
    }

    /// The actual contents.
    pub(crate) fn read(&self) -> Result<Contents, Unreadable> {
        contents_of(&self.store, &self.disk)
    }

    /// The value of a key.
    pub(crate) fn get(&mut self, key: &[u8]) -> Result<Option<Vec<u8>>, Unreadable> {
        Ok(self.store.get(key, &self.disk)?.map(|(value, _)| value.to_vec()))
    }

    /// Performs a step. A refused batch does not become part of the history.
    pub(crate) fn step(&mut self, step: &Step) -> Result<(), StoreError> {
        let stepped = self.do_step(step);
        while let Some(job) = self.store.next_job() {
            self.due.push(job);
        }
        self.store.check_invariants();
        self.marked = self.store.flushed_position(STREAM).unwrap_or(0);
        stepped
    }

    fn do_step(&mut self, step: &Step) -> Result<(), StoreError> {
        match step {
            Step::Batch(changes) => {
                let end = self.store.apply(&batch_of(changes), &mut self.disk)?;
                self.contents.push(after(&self.contents[self.batches()], changes));
                self.ends.push(end);
            }
            Step::Unlogged(changes) => {
                let position = self.unlogged.len() as u64;
                self.store.apply_unlogged(&batch_of(changes), STREAM, position)?;
                self.unlogged.push(after(&self.unlogged[position as usize - 1], changes));
            }
            Step::Sync => {
                let end = self.store.end();
                self.disk.sync_log(end).map_err(StoreError::Failed)?;
                self.store.synced(end);
                self.synced = self.batches();
            }
            Step::Marker => {
                self.store.mark_durable(&mut self.disk)?;
            }
            Step::Flush => self.store.flush(),
            Step::CompactEverything => self.store.compact_everything(),
            Step::Reclaim => self.store.reclaim_everything(),
            Step::Run(which) if !self.due.is_empty() => {
                let (id, job) = self.due.remove(*which as usize % self.due.len());
                self.done.push((id, job.run(&mut self.disk)));
            }
            Step::Report(which) if !self.done.is_empty() => {
                let (id, result) = self.done.remove(*which as usize % self.done.len());
                self.outcomes.extend(self.store.job_done(id, result, &mut self.disk));
            }
            Step::Run(_) | Step::Report(_) => {}
        }
        Ok(())
    }

    /// The job that a step would run, if any.
    pub(crate) fn job_run_by(&self, step: &Step) -> Option<&Job> {
        let Step::Run(which) = step else { return None };
        let index = (*which as usize).checked_rem(self.due.len())?;
        Some(&self.due[index].1)
    }

    /// Writes a key. The store must accept it.
    pub(crate) fn put(&mut self, key: &str, value: impl Into<Vec<u8>>) {
        self.step(&Step::Batch(vec![Change::Put(key.into(), value.into())])).unwrap();
    }

    pub(crate) fn sync(&mut self) {
        self.step(&Step::Sync).unwrap();
    }

    /// Syncs twice with a marker in between. All damage to earlier records can then be detected.
    pub(crate) fn close(&mut self) {
        self.sync();
        self.step(&Step::Marker).unwrap();
        self.sync();
    }

    /// Whether any job has not run or was not reported.
    pub(crate) fn is_busy(&self) -> bool {
        !self.due.is_empty() || !self.done.is_empty()
    }

    /// Syncs, and runs jobs until none is due.
    pub(crate) fn settle(&mut self) {
        self.sync();
        while self.is_busy() {
            self.step(&Step::Run(0)).unwrap();
            self.step(&Step::Report(0)).unwrap();
        }
        assert!(self.store.is_settled() || self.store.wants_retry());
    }

    /// Performs a step, and runs the jobs that follow from it.
    pub(crate) fn finish(&mut self, step: &Step) {
        self.step(step).unwrap();
        self.settle();
    }

    /// Opens the store again on the same disk, and checks that nothing was lost.
    pub(crate) fn reopen(&mut self) {
        let reopened = Self::on(self.disk.clone(), self.options);
        let contents = reopened.contents[0].clone();
        let unlogged = reopened.marked as usize;
        assert_eq!(contents, self.contents[self.batches()], "nothing is lost without a crash");
        assert_eq!(
            reopened.unlogged[unlogged], self.unlogged[unlogged],
            "unlogged batches up to the mark are kept"
        );
        assert!(self.marked <= reopened.marked);
        *self = reopened;
    }
}

/// Whether a key belongs to unlogged batches: it begins with `u`, or is that of a large value.
pub(crate) fn is_unlogged(key: &[u8]) -> bool {
    matches!(key.first(), Some(&(b'u' | SHARDS)))
}

/// The key of a large value of a shard. The keys ascend with `position`.
pub(crate) fn value_key(shard: u64, position: u64) -> Vec<u8> {
    let prefix = [SHARDS, 0, 0, 0, shard as u8, shard::VALUES];
    [&prefix[..], &position.to_be_bytes()].concat()
}

/// Reads all entries, forward and backward.
pub(crate) fn contents_of(store: &Store, disk: &MemoryDisk) -> Result<Contents, Unreadable> {
    let forward = entries(store.scan(b"", None, Direction::Forward), disk)?;
    let mut backward = entries(store.scan(b"", None, Direction::Backward), disk)?;
    backward.reverse();
    assert_eq!(forward, backward, "both directions return the same entries");
    assert!(forward.windows(2).all(|pair| pair[0].0 < pair[1].0), "the entries are in order");
    Ok(forward.into_iter().collect())
}

/// A key and its value.
pub(crate) type Entry = (Vec<u8>, Vec<u8>);

/// Reads all entries of a scan in order.
pub(crate) fn entries(mut scan: Scan<'_>, disk: &dyn Disk) -> Result<Vec<Entry>, Unreadable> {
    let mut entries = Vec::new();
    while let Some(item) = scan.next(disk)? {
        entries.push((item.key.to_vec(), item.value.to_vec()));
    }
    Ok(entries)
}

/// Creates a batch of these changes.
pub(crate) fn batch_of(changes: &[Change]) -> Batch {
    let mut batch = Batch::default();
    for change in changes {
        match change {
            Change::Put(key, value) => batch.put(key, value),
            Change::Remove(key) => batch.remove(key),
            Change::RemoveRange(start, end) => batch.remove_range(start, end),
        }
    }
    batch
}

/// A batch with one put.
pub(crate) fn batch(key: impl AsRef<[u8]>, value: impl AsRef<[u8]>) -> Batch {
    batch_of(&[Change::Put(key.as_ref().into(), value.as_ref().into())])
}

/// Syncs, and runs jobs until none is due, for a store without a history.
pub(crate) fn work(store: &mut Store, disk: &mut MemoryDisk) {
    disk.sync_log(store.end()).unwrap();
    store.synced(store.end());
    while let Some((id, job)) = store.next_job() {
        store.job_done(id, job.run(disk), disk);
        store.check_invariants();
    }
}

/// The contents after these changes.
pub(crate) fn after(before: &Contents, changes: &[Change]) -> Contents {
    let mut contents = before.clone();
    for change in changes {
        match change {
            Change::Put(key, value) => {
                contents.insert(key.clone(), value.clone());
            }
            Change::Remove(key) => {
                contents.remove(key);
            }
            Change::RemoveRange(start, end) => {
                contents.retain(|key, _| key < start || end <= key);
            }
        }
    }
    contents
}

/// Random changes of keys that begin with `letter`.
pub(crate) fn any_changes(rng: &mut Rng, letter: char) -> Vec<Change> {
    let key = |rng: &mut Rng| format!("{letter}{:02}", rng.below(40)).into_bytes();
    let value = |rng: &mut Rng, length: u64| -> Vec<u8> {
        let byte = rng.any() as u8;
        // Half of the bytes are equal, so the value can be compressed.
        (0..length).map(|at| if at % 2 == 0 { byte } else { rng.any() as u8 }).collect()
    };
    (0..rng.between(1, 4))
        .map(|_| match rng.below(20) {
            0..12 => {
                let key = key(rng);
                let length = rng.below(60);
                Change::Put(key, value(rng, length))
            }
            12 => {
                let key = key(rng);
                let length = rng.between(200, 700);
                Change::Put(key, value(rng, length))
            }
            13..18 => Change::Remove(key(rng)),
            _ => {
                let start = key(rng);
                let end = key(rng);
                Change::RemoveRange(start.clone().min(end.clone()), start.max(end))
            }
        })
        .collect()
}

/// Random changes of the large values of two shards, for the unlogged batch at this position.
fn any_changes_of_values(rng: &mut Rng, position: u64) -> Vec<Change> {
    let shard = rng.below(2);
    let put = |rng: &mut Rng, position| {
        let value = (0..rng.between(20, 400)).map(|_| rng.any() as u8).collect();
        Change::Put(value_key(shard, position), value)
    };

    if rng.below(25) == 0 {
        // A snapshot replaces the shard's state, and brings back an earlier key.
        let everything = Change::RemoveRange(value_key(shard, 0), value_key(shard, u64::MAX));
        let earlier = rng.below(position);
        return vec![everything, put(rng, earlier)];
    }
    vec![put(rng, position), Change::Remove(value_key(shard, rng.below(position)))]
}

/// A random next step of a history. Together, these steps use every part of a store.
pub(crate) fn any_step(history: &History, rng: &mut Rng) -> Step {
    match rng.below(45) {
        40.. => Step::Unlogged(any_changes_of_values(rng, history.unlogged.len() as u64)),
        0..14 => Step::Batch(any_changes(rng, 'k')),
        14..17 => Step::Unlogged(any_changes(rng, 'u')),
        17..22 => Step::Sync,
        22 => Step::Marker,
        23 => Step::Flush,
        24 if rng.below(4) == 0 => Step::CompactEverything,
        25 if rng.below(2) == 0 => Step::Reclaim,
        24..32 => Step::Run(rng.any()),
        _ => Step::Report(rng.any()),
    }
}
