//! Compares the store with a map, over long random histories with snapshots and restarts, and with jobs in
//! any order.

use std::task::Poll;

use kv_core::model::id::LogPosition;
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::Disk;
use kv_core::storage::{Batch, Direction, Snapshot, Store, StoreError, StoreOptions, Waits};

use super::history::{Change, Contents, History, SMALL, Step, any_step, entries, value_key};

/// A snapshot with its expected contents.
struct Held {
    snapshot: Snapshot,
    contents: Contents,
}

#[test]
#[ignore = "slow"]
fn a_store_behaves_like_a_map() {
    let (deepest, refused, snapshots) = compare_with_map(24);
    assert!(deepest >= 2 && refused > 0 && snapshots > 100, "{deepest} {refused} {snapshots}");
}

#[test]
fn the_first_history_is_like_that_of_a_map() {
    let (deepest, _, snapshots) = compare_with_map(1);
    assert!(deepest > 0 && snapshots > 0, "{deepest} {snapshots}");
}

/// Returns the deepest level that was reached, and the numbers of refused writes and of snapshots.
fn compare_with_map(seeds: u64) -> (usize, u32, u32) {
    let mut deepest = 0;
    let mut refused = 0;
    let mut snapshots = 0;
    for seed in 0..seeds {
        let mut rng = Rng::new(seed);
        let options = StoreOptions {
            segment_bytes: rng.between(1, 5_000),
            memtable_bytes: rng.between(300, 3_000),
            block_bytes: rng.between(1, 600),
            cache_bytes: rng.between(0, 5_000) << (4 * ((seed + 1) % 2)),
            compressed_from: rng.below(4),
            filter_bits: rng.below(12),
            ..SMALL
        };
        let mut history = History::new(options);
        let mut held: Vec<Held> = Vec::new();
        for number in 0..1_500 {
            match rng.below(100) {
                0..3 if held.len() < 4 => {
                    let snapshot = history.store.snapshot();
                    held.push(Held { snapshot, contents: history.expected() });
                    snapshots += 1;
                }
                3..6 if !held.is_empty() => {
                    let at = rng.below(held.len() as u64) as usize;
                    history.store.release(held.swap_remove(at).snapshot);
                }
                6 => {
                    held.clear();
                    history.reopen();
                }
                7 => history.settle(),
                _ => match history.step(&any_step(&history, &mut rng)) {
                    Ok(()) => {}
                    Err(StoreError::Busy) => refused += 1,
                    Err(error) => panic!("seed {seed}, step {number}: {error}"),
                },
            }
            let context = format!("seed {seed}, step {number}");
            let expected = history.expected();
            assert_reads_like(&mut history, None, &expected, &mut rng, &context);
            for held in &held {
                assert_reads_like(
                    &mut history,
                    Some(&held.snapshot),
                    &held.contents,
                    &mut rng,
                    &context,
                );
            }
            if number % 100 == 0 {
                assert_eq!(history.read().as_ref(), Ok(&expected), "{context}");
            }
        }
        let levels = history.store.view().levels;
        deepest =
            deepest.max(levels.iter().rposition(|level| !level.tables.is_empty()).unwrap_or(0));
    }
    (deepest, refused, snapshots)
}

/// Reads one key, and scans a range of keys in one direction.
fn assert_reads_like(
    history: &mut History,
    snapshot: Option<&Snapshot>,
    contents: &Contents,
    rng: &mut Rng,
    context: &str,
) {
    let letter = if rng.below(3) == 0 { 'u' } else { 'k' };
    let key = match rng.below(3) {
        0 => value_key(rng.below(2), rng.below(history.unlogged.len() as u64)),
        _ => format!("{letter}{:02}", rng.below(42)).into_bytes(),
    };
    let History { store, disk, .. } = history;
    let found = match snapshot {
        Some(snapshot) => store.get_at(snapshot, &key, disk),
        None => store.get(&key, disk),
    };
    let found = found.unwrap().map(|(value, _)| value.to_vec());
    assert_eq!(found.as_ref(), contents.get(&key), "{context}, key {key:?}");
    if snapshot.is_none() {
        let peeked = store.peek(&key, disk).unwrap().map(|value| value.to_vec());
        assert_eq!(peeked.as_ref(), contents.get(&key), "{context}, key {key:?}, peeked");
    }
    let end = (rng.below(4) > 0).then(|| format!("{letter}{:02}", rng.below(42)).into_bytes());
    let direction = [Direction::Forward, Direction::Backward][rng.below(2) as usize];
    let scan = |store: &mut Store, disk: &dyn Disk| match snapshot {
        Some(snapshot) => entries(store.scan_at(snapshot, &key, end.as_deref(), direction), disk),
        None => entries(store.scan(&key, end.as_deref(), direction), disk),
    };
    // As in a node, so that the scan jumps over the removed keys that earlier ones have passed.
    let Poll::Ready(Ok(scanned)) = store.attempt(&mut Waits::default(), disk, scan) else {
        panic!("{context}: the scan has failed, or waits");
    };
    let within = |at: &Vec<u8>| key <= *at && end.as_ref().is_none_or(|end| at < end);
    let expected = contents.iter().filter(|(at, _)| within(at));
    let mut expected: Vec<_> = expected.map(|(key, value)| (key.clone(), value.clone())).collect();
    if direction == Direction::Backward {
        expected.reverse();
    }
    assert_eq!(scanned, expected, "{context}, {key:?} to {end:?}, {direction:?}");
}

#[test]
fn a_prefix_scan_begins_at_a_start_key() {
    let mut history = History::new(SMALL);
    for key in ["a", "b", "b1", "b2", "b\u{ff}", "c"] {
        history.put(key, key);
    }
    history.finish(&Step::Flush);
    let keys = |prefix: &[u8], start: &[u8]| -> Vec<Vec<u8>> {
        let scan = history.store.scan_prefix(prefix, start);
        entries(scan, &history.disk).unwrap().into_iter().map(|(key, _)| key).collect()
    };
    assert_eq!(keys(b"b", b""), [&b"b"[..], b"b1", b"b2", "b\u{ff}".as_bytes()]);
    assert_eq!(keys(b"b", b"b11"), [&b"b2"[..], "b\u{ff}".as_bytes()]);
    assert_eq!(keys(b"", b"b2"), [&b"b2"[..], "b\u{ff}".as_bytes(), b"c"]);
    assert!(keys(b"b", b"c").is_empty() && keys(b"\xff", b"").is_empty());
}

/// A value may be shown once a sync covers its batch. Later batches must not be shown, even if they change
/// older keys.
#[test]
fn a_value_requires_the_position_of_its_own_batch() {
    let mut history = History::new(StoreOptions { segment_bytes: 200, ..SMALL });
    history.put("a", "1");
    let first = history.store.end();
    history.put("b", "2");
    history.put("a", "3");
    let last = history.store.end();
    let required = |history: &mut History, key: &str| {
        history.store.get(key.as_bytes(), &history.disk).unwrap().unwrap().1
    };
    assert_eq!(required(&mut history, "a"), last);
    history.store.synced(first);
    assert_eq!(required(&mut history, "a"), last, "the sync does not cover the value");
    assert_eq!(history.store.durable(), first);
    assert!(0 < history.store.unsynced_bytes());
    history.store.synced(last);
    assert_eq!(required(&mut history, "a"), LogPosition::START);
    assert_eq!(required(&mut history, "b"), LogPosition::START);
    assert_eq!(history.store.unsynced_bytes(), 0);
    history.store.synced(first);
    assert_eq!(history.store.durable(), last, "the durable position never decreases");
}

/// Tables that lie completely within a removed range are dropped unread, once no snapshot can see them.
#[test]
fn data_of_a_snapshot_is_removed_after_its_release() {
    let mut history = History::new(SMALL);
    for number in 0..60 {
        history.put(&format!("k{number:02}"), vec![number; 100]);
        history.settle();
    }
    history.finish(&Step::CompactEverything);
    let bytes = history.store.view().table_bytes();
    let snapshot = history.store.snapshot();
    history.step(&Step::Batch(vec![Change::RemoveRange(b"k".into(), b"l".into())])).unwrap();
    history.finish(&Step::Flush);
    assert_eq!(history.read(), Ok(Contents::new()));
    let found = history.store.get_at(&snapshot, b"k07", &history.disk).unwrap();
    assert_eq!(found.map(|(value, _)| value.to_vec()), Some(vec![7; 100]));
    assert!(bytes < history.store.view().table_bytes());
    history.store.release(snapshot);
    history.settle();
    let view = history.store.view();
    assert!(view.table_bytes() < bytes / 10 && view.versions == 0, "{view:?}");
}

/// A value does not become durable by moving to a table before its log is durable.
#[test]
fn a_table_is_installed_only_after_its_log_is_durable() {
    let mut history = History::new(SMALL);
    history.put("a", "1");
    history.step(&Step::Flush).unwrap();
    for _ in 0..9 {
        history.step(&Step::Run(0)).unwrap();
        history.step(&Step::Report(0)).unwrap();
    }
    assert!(history.store.view().levels[0].tables.is_empty());
    history.settle();
    assert_eq!(history.store.view().levels[0].tables.len(), 1);
    assert_eq!(history.get(b"a").unwrap().as_deref(), Some(&b"1"[..]));
}

/// The edits of the manifest are applied in order. A table that moves to another level may therefore wait behind
/// a flush that waits for the log. When the log is synced, both complete, and compaction continues.
#[test]
#[ignore = "slow"]
fn a_move_behind_a_waiting_flush_does_not_block_compaction() {
    let mut waited = 0;
    for seed in 0..30 {
        let mut rng = Rng::new(seed);
        let mut history = History::new(SMALL);
        for number in 0..200_u64 {
            // Ascending keys, so that nothing overlaps.
            let key = format!("k{number:05}").into_bytes();
            let _ = history.step(&Step::Batch(vec![Change::Put(key, vec![0; 100])]));
            for _ in 0..rng.below(4) {
                history.step(&Step::Run(rng.any())).unwrap();
                history.step(&Step::Report(rng.any())).unwrap();
            }
            if rng.below(12) == 0 {
                history.sync();
            }
            let view = history.store.view();
            let too_large = view.levels[1].target_bytes < view.levels[1].bytes();
            waited += u64::from(too_large && !history.is_busy());
        }
        history.settle();
        let view = history.store.view();
        assert!(history.store.is_settled());
        assert!(view.levels[1].bytes() <= view.levels[1].target_bytes, "seed {seed}");
        assert!(view.levels[0].tables.len() < 4, "seed {seed}");
        assert_eq!(history.read().as_ref(), Ok(&history.expected()), "seed {seed}");
    }
    assert!(waited > 10, "{waited}");
}

/// Otherwise a node that restarts often would read the same log again and again.
#[test]
fn a_large_recovered_memtable_is_flushed() {
    let mut history = History::new(SMALL);
    history.put("a", [0; 100]);
    history.reopen();
    history.settle();
    let view = history.store.view();
    assert_eq!((view.levels[0].tables.len(), view.memtable.versions), (1, 0));
    history.put("b", "1");
    history.reopen();
    history.settle();
    let view = history.store.view();
    assert_eq!((view.levels[0].tables.len(), view.memtable.versions), (1, 1));
}

#[test]
fn the_later_change_of_a_batch_wins() {
    let mut history = History::new(SMALL);
    let put = |key: &str, value: &str| Change::Put(key.into(), value.into());
    let remove = |key: &str| Change::Remove(key.into());
    let range = |start: &str, end: &str| Change::RemoveRange(start.into(), end.into());
    let changes = vec![
        put("a", "1"),
        remove("a"),
        remove("b"),
        put("b", "2"),
        put("c", "3"),
        range("c", "e"),
        put("d", "4"),
    ];
    history.step(&Step::Batch(changes)).unwrap();
    let keys = |history: &History| history.read().unwrap().into_keys().collect::<Vec<_>>();
    assert_eq!(keys(&history), [b"b", b"d"]);
    history.finish(&Step::Flush);
    assert_eq!(keys(&history), [b"b", b"d"], "from a table");
    history.reopen();
    assert_eq!(keys(&history), [b"b", b"d"], "after opening again");
}

#[test]
fn an_empty_batch_writes_nothing() {
    let mut history = History::new(SMALL);
    let operations = history.disk.operations();
    let end = history.store.apply(&Batch::default(), &mut history.disk).unwrap();
    assert_eq!((end, history.disk.operations()), (LogPosition::START, operations));
}

#[test]
fn empty_and_large_keys_and_values_are_kept() {
    // The bytes that wait to be flushed are limited to four memtables.
    let options = StoreOptions { segment_bytes: 1 << 20, memtable_bytes: 8 << 20, ..SMALL };
    let mut history = History::new(options);
    let batches = [
        vec![Change::Put(vec![], vec![])],
        vec![Change::Put(vec![0xff; 70_000], vec![1; 40_000]), Change::Remove(vec![1])],
        vec![Change::Put(b"huge".to_vec(), vec![0xa5; 16 << 20])],
        vec![Change::Remove(vec![]), Change::Put(b"zz".to_vec(), vec![2])],
    ];
    for batch in batches {
        history.step(&Step::Batch(batch)).unwrap();
        history.close();
    }
    history.reopen();
    assert!(history.read().unwrap() == history.expected(), "from the log");
    history.settle();
    history.finish(&Step::CompactEverything);
    assert!(history.read().unwrap() == history.expected(), "from tables");
    history.reopen();
}

/// The lengths in this test end a record just before, at, and just after the end of a block.
#[test]
fn records_at_the_end_of_a_block_are_kept() {
    let options = StoreOptions { segment_bytes: 1 << 20, memtable_bytes: 1 << 20, ..SMALL };
    for length in (32_768 - 56 - 28 - 120)..(32_768 - 56 - 28 + 40) {
        let mut history = History::new(options);
        history.put("k", vec![3; length]);
        history.put("next", "value");
        history.put("k2", vec![4; 2 * length]);
        history.close();
        history.reopen();
    }
}

#[test]
fn a_batch_can_have_more_than_65535_changes() {
    let options = StoreOptions::SIMULATED;
    let mut history = History::new(options);
    let changes = (0..70_000_u32).map(|key| Change::Put(key.to_be_bytes().to_vec(), vec![]));
    history.step(&Step::Batch(changes.collect())).unwrap();
    history.close();
    let (reopened, recovery) = Store::open(options, &mut history.disk).unwrap();
    assert_eq!((recovery.records, reopened.view().versions), (2, 70_000));
}

/// Neither of two clones sees the changes of the other.
#[test]
fn clones_are_independent() {
    let mut history = History::new(SMALL);
    history.put("a", "1");
    let mut fork = history.clone();
    fork.put("a", "2");
    fork.step(&Step::CompactEverything).unwrap();
    fork.settle();
    history.put("b", "3");
    assert_eq!(history.get(b"a").unwrap().as_deref(), Some(&b"1"[..]));
    assert_eq!(fork.get(b"b").unwrap(), None);
    assert_eq!(fork.get(b"a").unwrap().as_deref(), Some(&b"2"[..]));
}

/// Removing the first part of a range of keys, as a log does, leaves nothing behind.
#[test]
fn a_truncated_range_uses_no_more_space_than_its_rest() {
    let mut history = History::new(SMALL);
    let key = |index: u64| format!("k{index:06}").into_bytes();
    for index in 0..4_000_u64 {
        let put = Change::Put(key(index), vec![index as u8; 40]);
        let cut = Change::RemoveRange(key(0), key(index.saturating_sub(20)));
        let step = Step::Batch(if index % 10 == 9 { vec![put, cut] } else { vec![put] });
        while history.step(&step) == Err(StoreError::Busy) {
            history.settle();
        }
        history.contents.drain(..history.contents.len() - 1);
        if index % 7 == 0 {
            history.settle();
        }
    }
    history.finish(&Step::CompactEverything);
    let view = history.store.view();
    assert!(view.versions < 40, "{} versions", view.versions);
    assert!(history.disk.used() < 10_000, "{} bytes", history.disk.used());
    assert_eq!(history.read().unwrap().len(), 21);
}
