//! Power fails at every disk operation, of the store and of its jobs. What remains is a prefix of the batches
//! that contains everything acknowledged.

use kv_core::model::id::{FileId, FileKind};
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::{Job, Recovery, Store, StoreOptions};

use super::history::{
    Change, Contents, History, SMALL, STREAM, Step, after, any_changes, any_step, contents_of,
    is_unlogged,
};
use super::image::{image_of, of_kind};

/// How often each event happened, to notice a test that tests nothing.
#[derive(Debug, Default)]
struct Seen {
    crashes: u64,
    in_jobs: u64,
    cuts: u64,
    lost_batches: u64,
    lost_unlogged: u64,
    tables: u64,
    /// The crashes in a flush that writes value tables.
    in_flushes_of_values: u64,
    recoveries_interrupted: u64,
}

/// The contents that are allowed after a crash: any state from the last acknowledged batch to the one that
/// was being appended.
struct Allowed<'a> {
    history: &'a History,
    /// The contents after the changes that were in progress when power failed.
    logged: Option<Contents>,
    unlogged: Option<Contents>,
}

impl<'a> Allowed<'a> {
    fn during(history: &'a History, step: &Step) -> Self {
        let logged = match step {
            Step::Batch(changes) => Some(after(&history.contents[history.batches()], changes)),
            _ => None,
        };
        let unlogged = match step {
            Step::Unlogged(changes) => {
                Some(after(&history.unlogged[history.unlogged.len() - 1], changes))
            }
            _ => None,
        };
        Self { history, logged, unlogged }
    }

    /// Checks the contents of a store. Returns how many logged and unlogged batches were lost.
    fn check(&self, store: &Store, disk: &MemoryDisk, context: &str) -> (usize, usize) {
        let history = self.history;
        let found = contents_of(store, disk).unwrap_or_else(|error| panic!("{context}: {error}"));
        let (unlogged, logged): (Contents, Contents) =
            found.into_iter().partition(|(key, _)| is_unlogged(key));
        let mut prefixes = history.contents[history.synced..].iter().chain(&self.logged).rev();
        let lost = prefixes.position(|contents| *contents == logged);
        let lost = lost.unwrap_or_else(|| panic!("{context}: not a prefix with everything synced"));
        let mark = store.flushed_position(STREAM).unwrap_or(0);
        assert!(history.marked <= mark, "{context}: the mark decreased");
        let batches = history.unlogged.iter().chain(&self.unlogged);
        let expected = batches.clone().nth(mark as usize);
        assert_eq!(Some(&unlogged), expected, "{context}: unlogged batches up to {mark}");
        (lost, batches.count() - 1 - mark as usize)
    }
}

/// Whatever is cut off the log is reported with its place, and nothing else is removed.
fn check_cut(
    crashed: &MemoryDisk,
    recovered: &MemoryDisk,
    store: &Store,
    recovery: &Recovery,
    context: &str,
) {
    let end = store.end();
    let view = store.view();
    let first = view.segments.first().map_or(FileId::log(0), |(file, _)| *file);
    let before = image_of(crashed);
    let after_end = |(file, bytes): (FileId, &Vec<u8>)| -> Vec<u8> {
        match file.cmp(&end.segment) {
            std::cmp::Ordering::Less => Vec::new(),
            std::cmp::Ordering::Equal => bytes[end.offset as usize..].to_vec(),
            std::cmp::Ordering::Greater => bytes.clone(),
        }
    };
    // Preallocated space does not count.
    let written = |file| after_end(file).iter().rposition(|byte| *byte != 0).map_or(0, |at| at + 1);
    let log = |image| -> u64 {
        of_kind(image, FileKind::Log)
            .filter(|(file, _)| first <= *file)
            .map(|(file, bytes)| written((file, bytes)) as u64)
            .sum()
    };
    let torn = of_kind(&before, FileKind::Log)
        .filter(|(file, _)| first <= *file)
        .any(|file| after_end(file).iter().any(|byte| *byte != 0));
    assert_eq!(recovery.cut.is_some(), torn, "{context}: {recovery:?}, the log ends at {end:?}");
    let removed = log(&before) - log(&image_of(recovered));
    if let Some(cut) = recovery.cut {
        assert_eq!(
            (cut.at, cut.bytes),
            (end, removed),
            "{context}: only the reported part was removed"
        );
    }
}

/// No orphan files remain. If the slots of the manifest differ, orphan files are removed once both are equal.
fn check_no_orphans(store: &Store, disk: &MemoryDisk, context: &str) {
    let mut store = store.clone();
    let mut disk = disk.clone();
    store.synced(store.end());
    while let Some((id, job)) = store.next_job() {
        let result = job.run(&mut disk);
        store.job_done(id, result, &mut disk);
    }
    let view = store.view();
    for file in disk.list().unwrap() {
        let belongs = match file.kind() {
            Some(FileKind::Log) => view.segments.iter().any(|(segment, _)| *segment == file),
            Some(FileKind::Table) => {
                view.levels.iter().flat_map(|level| &level.tables).any(|table| table.file == file)
            }
            Some(FileKind::Manifest | FileKind::Reserve) => true,
            None => false,
        };
        assert!(belongs, "{context}: {file} is an orphan file");
    }
}

/// Power fails at each disk operation of a recovery, and the recovery is repeated.
fn check_interrupted(
    crashed: &MemoryDisk,
    options: StoreOptions,
    expected: &Contents,
    rng: &mut Rng,
    context: &str,
) -> u64 {
    for operations in 0.. {
        let mut disk = crashed.clone();
        disk.fail_power_after(operations);
        let interrupted = Store::open(options, &mut disk).is_err();
        disk.crash(rng);
        let context = format!("{context}, then after {operations} operations of the recovery");
        let (again, _) =
            Store::open(options, &mut disk).unwrap_or_else(|error| panic!("{context}: {error}"));
        assert_eq!(contents_of(&again, &disk).as_ref(), Ok(expected), "{context}");
        if !interrupted {
            return operations;
        }
    }
    unreachable!("the recovery ends")
}

/// The store continues to work, and another crash loses nothing that was acknowledged since.
fn check_continues(disk: MemoryDisk, options: StoreOptions, rng: &mut Rng, context: &str) {
    let mut history = History::on(disk, options);
    for _ in 0..4 {
        let _ = history.step(&Step::Batch(any_changes(rng, 'k')));
        let _ = history.step(&Step::Unlogged(any_changes(rng, 'u')));
    }
    history.finish(&Step::Flush);
    let _ = history.step(&Step::Batch(any_changes(rng, 'k')));
    let mut disk = history.disk.clone();
    disk.crash(rng);
    let (store, _) =
        Store::open(options, &mut disk).unwrap_or_else(|error| panic!("{context}: {error}"));
    Allowed { history: &history, logged: None, unlogged: None }.check(&store, &disk, context);
}

/// Lets power fail during a step, and checks the contents after the restart.
fn crash_within(
    history: &History,
    step: &Step,
    operations: u64,
    rng: &mut Rng,
    context: &str,
    seen: &mut Seen,
) {
    let mut during = history.clone();
    during.disk.fail_power_after(operations);
    let _ = during.step(step);
    // A step counts as done only if it was reported before power failed.
    let allowed = Allowed::during(history, step);
    let mut crashed = during.disk;
    crashed.crash(rng);
    let mut disk = crashed.clone();
    let (store, recovery) = Store::open(history.options, &mut disk)
        .unwrap_or_else(|error| panic!("{context}: {error}"));
    let (lost, lost_unlogged) = allowed.check(&store, &disk, context);
    check_cut(&crashed, &disk, &store, &recovery, context);
    check_no_orphans(&store, &disk, context);
    let found = contents_of(&store, &disk).unwrap();
    let recovered = image_of(&disk);
    let mut again = disk.clone();
    let (reopened, recovery_again) = Store::open(history.options, &mut again).unwrap();
    assert_eq!(recovery_again.cut, None, "{context}: a second recovery cuts nothing");
    assert_eq!(
        contents_of(&reopened, &again).as_ref(),
        Ok(&found),
        "{context}: a second recovery finds the same"
    );
    assert_eq!(image_of(&again), recovered, "{context}: a second recovery changes nothing");
    if rng.below(4) == 0 {
        seen.recoveries_interrupted +=
            check_interrupted(&crashed, history.options, &found, rng, context);
        check_continues(disk, history.options, rng, context);
    }
    seen.crashes += 1;
    seen.in_jobs += u64::from(matches!(step, Step::Run(_)));
    let writes_value_tables =
        |job: &Job| matches!(job, Job::Flush(flush) if flush.has_value_tables());
    seen.in_flushes_of_values +=
        u64::from(history.job_run_by(step).is_some_and(writes_value_tables));
    seen.cuts += u64::from(recovery.cut.is_some());
    seen.lost_batches += lost as u64;
    seen.lost_unlogged += lost_unlogged as u64;
    seen.tables += store.view().levels.iter().map(|level| level.tables.len() as u64).sum::<u64>();
}

#[test]
#[ignore = "slow"]
fn a_crash_at_any_operation_loses_nothing_acknowledged() {
    let mut seen = Seen::default();
    for seed in 0..SEEDS {
        let mut rng = Rng::new(seed);
        // Segments with a few batches, with one batch, and with several blocks of the log.
        let segment_bytes = [1_000, 1, 40_000][seed as usize % 3];
        let mut history = History::new(StoreOptions { segment_bytes, ..SMALL });
        for number in 0..STEPS {
            let step = any_step(&history, &mut rng);
            let mut done = history.clone();
            let _ = done.step(&step);
            let operations = done.disk.operations() - history.disk.operations();
            for operation in 0..operations {
                for subset in 0..SUBSETS {
                    let context = format!(
                        "seed {seed}, step {number}, operation {operation}, subset {subset}"
                    );
                    crash_within(&history, &step, operation, &mut rng, &context, &mut seen);
                }
            }
            history = done;
        }
        assert_eq!(history.read().as_ref(), Ok(&history.expected()), "seed {seed}");
        if seed % 3 == 0 {
            assert!(history.store.view().levels.len() > 1, "seed {seed}");
        }
    }
    println!("{seen:?}");
    assert!(seen.crashes > 5_000 && seen.in_jobs > 1_000 && seen.cuts > 500, "{seen:?}");
    assert!(seen.in_flushes_of_values > 200, "{seen:?}");
    assert!(seen.lost_batches > 500 && seen.lost_unlogged > 500 && seen.tables > 5_000, "{seen:?}");
}

const SEEDS: u64 = 6;
const STEPS: u64 = 600;
const SUBSETS: u64 = 3;

/// Repeated crashes, each in the state that the previous one has left.
#[test]
fn repeated_crashes_lose_nothing_acknowledged() {
    for seed in 0..40 {
        let mut rng = Rng::new(1_000 + seed);
        let mut history = History::new(SMALL);
        for life in 0..25 {
            for _ in 0..rng.between(5, 60) {
                let _ = history.step(&any_step(&history, &mut rng));
            }
            let mut disk = history.disk.clone();
            disk.crash(&mut rng);
            let context = format!("seed {seed}, life {life}");
            let (store, _) =
                Store::open(SMALL, &mut disk).unwrap_or_else(|error| panic!("{context}: {error}"));
            Allowed { history: &history, logged: None, unlogged: None }
                .check(&store, &disk, &context);
            history = History::on(disk, SMALL);
        }
    }
}

/// A batch that spans several blocks of the log survives completely or not at all.
#[test]
fn a_large_batch_is_atomic() {
    let mut history = History::new(StoreOptions::SIMULATED);
    history.put("before", "1");
    history.sync();
    let changes =
        vec![Change::Put(b"big".to_vec(), vec![7; 100_000]), Change::Remove(b"before".to_vec())];
    history.step(&Step::Batch(changes)).unwrap();
    let mut whole = 0;
    let mut nothing = 0;
    for seed in 0..200 {
        let mut disk = history.disk.clone();
        disk.crash(&mut Rng::new(seed));
        let (store, _) = Store::open(history.options, &mut disk).unwrap();
        match contents_of(&store, &disk).unwrap() {
            found if found == history.contents[1] => nothing += 1,
            found if found == history.contents[2] => whole += 1,
            found => panic!("{:?}", found.keys()),
        }
    }
    assert!(nothing > 0, "{whole} complete, {nothing} lost");
}

/// The process crashes, but the machine does not: everything it wrote is there, but may not be synced.
#[test]
fn recovered_data_is_not_durable_until_the_next_sync() {
    use kv_core::model::id::LogPosition;
    let mut history = History::new(StoreOptions::SIMULATED);
    let required =
        |history: &mut History| history.store.get(b"a", &history.disk).unwrap().unwrap().1;
    history.put("a", "1");
    history.sync();
    assert_eq!(required(&mut history), LogPosition::START);
    history.reopen();
    assert_eq!(required(&mut history), history.store.end());
    assert_eq!(history.store.mark_durable(&mut history.disk), Ok(None), "nothing is durable yet");
    history.sync();
    assert_eq!(required(&mut history), LogPosition::START);
    assert!(history.store.mark_durable(&mut history.disk).unwrap().is_some());
    history.sync();
    assert_eq!(history.store.mark_durable(&mut history.disk), Ok(None), "one marker is enough");
}
