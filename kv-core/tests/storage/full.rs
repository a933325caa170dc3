//! A full disk refuses writes and changes nothing. A disk that fails stops the store for good.

use kv_core::model::id::{FileId, FileKind};
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::{Disk, DiskError};
use kv_core::storage::{Batch, Store, StoreError, StoreOptions, StoreView};

use super::history::{Change, History, SMALL, Step, any_changes, any_step, batch, contents_of};
use super::image::{image_of, of_kind};

/// The disk has room for every possible number of bytes, so it fills up within a segment and at the start of
/// one.
#[test]
fn a_batch_that_does_not_fit_changes_nothing() {
    let options = StoreOptions { segment_bytes: 400, memtable_bytes: 1 << 20, ..SMALL };
    for room in 0..1_500 {
        let mut history = History::new(options);
        history.put("before", "1");
        history.disk.limit(Some(history.disk.used() + room));
        let mut number = 0;
        let refused = loop {
            let key = format!("key{number}");
            let before = history.store.view();
            match history.store.apply(&batch(&key, vec![5; 90]), &mut history.disk) {
                Ok(_) => number += 1,
                Err(StoreError::Full) => {
                    let full = StoreView { full: true, ..before };
                    assert_eq!(history.store.view(), full, "nothing else changed");
                    break key;
                }
                Err(failed) => panic!("{failed}"),
            }
        };
        assert!(history.store.is_full());
        assert_eq!(history.get(refused.as_bytes()), Ok(None));
        assert_eq!(history.get(b"before").unwrap().as_deref(), Some(&b"1"[..]), "reads go on");

        let mut disk = history.disk.clone();
        let (reopened, recovery) = Store::open(options, &mut disk).unwrap();
        assert_eq!(recovery.cut, None, "{room}: no partial record is left");
        assert_eq!(contents_of(&reopened, &disk), history.read());

        history.disk.limit(None);
        history.store.apply(&batch(&refused, "fits now"), &mut history.disk).unwrap();
        assert!(!history.store.is_full());
        let (reopened, recovery) = Store::open(options, &mut history.disk).unwrap();
        assert_eq!(recovery.cut, None, "{room}: the log continues without a gap");
        assert_eq!(contents_of(&reopened, &history.disk), history.read());
    }
}

/// A small batch may fit where a large one did not.
#[test]
fn every_batch_tries_the_full_disk_again() {
    let mut history = History::new(SMALL);
    history.put("before", "1");
    history.disk.limit(Some(history.disk.used() + 100));
    let refused = history.store.apply(&batch("large", vec![0; 2_000]), &mut history.disk);
    assert_eq!(refused, Err(StoreError::Full));
    history.put("small", "2");
    assert!(!history.store.is_full());
}

/// Reserved space stays available for the next write, even if the rest of the disk fills up.
#[test]
fn space_can_be_reserved_for_a_large_batch() {
    let mut history = History::new(SMALL);
    history.put("before", "1");
    let bytes = 4 * SMALL.segment_bytes;
    history.disk.limit(Some(history.disk.used()));
    assert_eq!(history.store.ensure_space(bytes, &mut history.disk), Err(StoreError::Full));
    history.put("small", "2");
    history.disk.limit(None);
    assert_eq!(history.store.ensure_space(bytes, &mut history.disk), Ok(()));
    history.disk.limit(Some(history.disk.used()));
    let large = batch("large", vec![0; bytes as usize]);
    history.store.apply(&large, &mut history.disk).unwrap();
}

/// The disk fills up at any moment of a random history, and has room again some time later.
#[test]
#[ignore = "slow"]
fn a_store_survives_a_full_disk_and_continues_when_there_is_room() {
    let mut refused = 0;
    let mut starved = 0;
    let mut spent = 0;
    for seed in 0..150 {
        let mut rng = Rng::new(seed);
        let mut history = History::new(SMALL);
        for _ in 0..rng.between(20, 150) {
            let _ = history.step(&any_step(&history, &mut rng));
        }
        let context = format!("seed {seed}");
        history.disk.limit(Some(history.disk.used() + rng.below(3_000)));
        let mut full = false;
        for _ in 0..150 {
            match history.step(&any_step(&history, &mut rng)) {
                Ok(()) | Err(StoreError::Busy) => {}
                Err(StoreError::Full) => {
                    refused += 1;
                    full = true;
                    assert!(history.store.is_full(), "{context}");
                }
                Err(error) => panic!("{context}: {error}"),
            }
            assert_eq!(history.read().as_ref(), Ok(&history.expected()), "{context}: reads go on");
            if rng.below(20) == 0 {
                history.store.retry(&mut history.disk);
            }
            if history.disk.len(FileId::RESERVE).is_err() {
                spent += 1;
                assert!(history.store.is_full(), "{context}: a store without its reserve is full");
            }
        }
        starved += u64::from(full && !history.store.is_settled());

        // Crash, and open the store while the disk is still full.
        let mut crashed = history.disk.clone();
        crashed.crash(&mut rng);
        let (store, _) =
            Store::open(SMALL, &mut crashed).unwrap_or_else(|error| panic!("{context}: {error}"));
        let mut found = contents_of(&store, &crashed).unwrap();
        found.retain(|key, _| key.starts_with(b"k"));
        assert!(history.contents[history.synced..].contains(&found), "{context}");

        // Jobs that failed for lack of space may be reported only now.
        history.disk.limit(None);
        history.settle();
        history.store.retry(&mut history.disk);
        history.settle();
        history.step(&Step::Batch(any_changes(&mut rng, 'k'))).unwrap();
        history.settle();
        assert!(!history.store.is_full(), "{context}");
        assert!(history.disk.len(FileId::RESERVE).is_ok(), "{context}: the reserve is restored");
        assert_eq!(history.read().as_ref(), Ok(&history.expected()), "{context}");
        history.reopen();
    }
    println!(
        "{refused} refused, {starved} histories with waiting jobs, {spent} steps without reserve"
    );
    assert!(refused > 1_000 && starved > 10 && spent > 500, "{refused} {starved} {spent}");
}

/// The reserve is space for jobs on a full disk. Ordinary writes are refused. Unlogged batches are accepted,
/// because another log already holds them, and they take no space.
#[test]
fn the_reserve_allows_a_flush_on_a_full_disk() {
    let mut history = History::new(StoreOptions { memtable_bytes: 1 << 20, ..SMALL });
    for number in 0..10 {
        history.put(&format!("k{number}"), vec![number; 100]);
    }
    history.disk.limit(Some(history.disk.used()));
    history.finish(&Step::Flush);
    assert_eq!(history.store.view().levels[0].tables.len(), 1, "the flush had room");
    assert!(history.disk.len(FileId::RESERVE).is_err(), "the flush has used the reserve");
    let write = Step::Batch(vec![Change::Put(b"k".to_vec(), vec![1])]);
    assert_eq!(history.step(&write), Err(StoreError::Full));
    let unlogged = Step::Unlogged(vec![Change::Put(b"u".to_vec(), vec![1])]);
    assert_eq!(history.step(&unlogged), Ok(()));
    assert_eq!(history.read().as_ref(), Ok(&history.expected()));
    history.disk.limit(None);
    history.step(&write).unwrap();
    assert!(history.disk.len(FileId::RESERVE).is_ok() && !history.store.is_full());
}

/// Writes notice by themselves that there is room again. A compaction waits until it is retried.
#[test]
fn a_compaction_without_space_waits_for_a_retry() {
    for reserve_bytes in [0, 2_000] {
        let options = StoreOptions { reserve_bytes, memtable_bytes: 1 << 20, ..SMALL };
        let mut history = History::new(options);
        for key in ["a", "b"] {
            history.put(key, vec![1; 100]);
            history.finish(&Step::Flush);
        }
        history.step(&Step::CompactEverything).unwrap();
        history.disk.limit(Some(0));
        history.settle();
        let tables = of_kind(&image_of(&history.disk), FileKind::Table).count();
        assert_eq!(tables, 2, "the partial output of the compaction is removed");
        history.disk.limit(None);
        history.put("k", "there is room");
        history.settle();
        assert!(history.store.wants_retry() && !history.store.is_full());
        history.store.retry(&mut history.disk);
        history.settle();
        assert!(!history.store.wants_retry() && history.store.is_settled());
        assert_eq!(history.store.view().levels[0].tables.len(), 0, "{reserve_bytes}");
    }
}

/// A process without file descriptors cannot open files. That is not a failure of the disk.
#[test]
#[ignore = "slow"]
fn a_store_survives_a_lack_of_file_descriptors() {
    let mut waited = 0;
    for seed in 0..100 {
        let context = format!("seed {seed}");
        let mut rng = Rng::new(seed);
        let mut history = History::new(SMALL);
        for _ in 0..rng.between(1, 100) {
            let _ = history.step(&any_step(&history, &mut rng));
        }
        history.disk.exhaust();
        let mut refused = false;
        for _ in 0..100 {
            match history.step(&any_step(&history, &mut rng)) {
                Ok(()) => {}
                Err(StoreError::Busy) => refused = true,
                Err(error) => panic!("{context}: {error}"),
            }
            assert_eq!(history.read().as_ref(), Ok(&history.expected()), "{context}: reads go on");
            if rng.below(20) == 0 {
                history.store.retry(&mut history.disk);
            }
        }
        waited += u64::from(refused && history.store.wants_retry());
        history.disk.clear_faults();
        // Jobs that could not open a file may be reported only now.
        history.settle();
        history.store.retry(&mut history.disk);
        history.settle();
        history.step(&Step::Batch(any_changes(&mut rng, 'k'))).unwrap();
        history.settle();
        assert!(!history.store.wants_retry() && history.store.is_settled(), "{context}");
        assert_eq!(history.read().as_ref(), Ok(&history.expected()), "{context}");
        history.reopen();
    }
    assert!(waited > 50, "{waited}");
}

#[test]
fn a_disk_that_fails_stops_the_store() {
    for segment_bytes in [1 << 20, 1] {
        let mut history = History::new(StoreOptions { segment_bytes, ..SMALL });
        history.put("before", "1");
        history.sync();
        history.disk.fail_power_after(0);
        let failed = StoreError::Failed(DiskError::Io("the power has failed".into()));
        let applied = history.store.apply(&batch("a", "2"), &mut history.disk);
        assert_eq!(applied, Err(failed.clone()));
        history.disk.crash(&mut Rng::new(0));
        let applied = history.store.apply(&batch("a", "2"), &mut history.disk);
        assert_eq!(applied, Err(failed.clone()), "for good");
        assert_eq!(history.store.mark_durable(&mut history.disk), Err(failed));
        assert_eq!(history.read().as_ref(), Ok(&history.contents[1]), "nothing changed in memory");
    }
}

/// Each delete on a full disk may flush a small table, and level 0 cannot be compacted without space.
#[test]
#[ignore = "slow"]
fn single_deletes_on_a_full_disk_do_not_use_up_level_0() {
    // With the usual reserve, a compaction of so few keys would fit.
    let reserve_bytes = StoreOptions::SIMULATED.reserve_bytes / 4;
    let mut history = History::new(StoreOptions { reserve_bytes, ..StoreOptions::SIMULATED });
    let mut rng = Rng::new(1);
    for number in 0..4_000 {
        let value: Vec<u8> = (0..100).map(|_| rng.any() as u8).collect();
        let key = format!("key{:04}", number * 997 % 4_000);
        history.store.apply(&batch(&key, value), &mut history.disk).unwrap();
        history.settle();
    }
    history.disk.limit(Some(history.disk.used()));
    for number in 0..200 {
        let large = batch("large", vec![0; 200_000]);
        assert_eq!(history.store.apply(&large, &mut history.disk), Err(StoreError::Full));
        let mut delete = Batch::default();
        delete.remove(format!("key{:04}", number * 997 % 4_000));
        let deleted = history.store.apply_deletes(&delete, &mut history.disk);
        assert!(deleted.is_ok(), "delete {number}: {deleted:?}");
        history.store.note_dead(100);
        assert_eq!(history.store.apply(&large, &mut history.disk), Err(StoreError::Full));
        history.store.reclaim_if_due();
        history.settle();
    }
    assert!(history.store.view().levels[0].tables.len() < 30);
}
