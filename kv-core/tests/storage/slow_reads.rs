//! Work on a slow disk gets to its end, and reads that disk itself only if it cannot fit the memory.

use std::task::Poll;

use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::Disk;
use kv_core::storage::{Direction, Store, StoreOptions, Unreadable, Waits};

use super::history::{Change, History, Step};

const KEYS: usize = 1_000;

/// A store whose tables hold a megabyte.
fn filled(cache_bytes: u64) -> History {
    let mut history = History::new(StoreOptions { cache_bytes, ..StoreOptions::SIMULATED });
    let mut rng = Rng::new(1);
    for first in (0..KEYS).step_by(20) {
        let puts = (first..first + 20).map(|number| {
            let value = (0..125).flat_map(|_| rng.any().to_le_bytes()).collect();
            Change::Put(format!("k{number:04}").into_bytes(), value)
        });
        history.finish(&Step::Batch(puts.collect()));
    }
    history.finish(&Step::CompactEverything);
    history.disk.set_slow_reads(true);
    history
}

/// What has become of a scan.
struct Scanned {
    keys: usize,
    waits: usize,
    /// The reads that the scan has waited for itself.
    blocking_reads: u64,
}

/// Attempts a scan of up to `limit` keys from `start` on, until it ends. `meanwhile` runs after each wait, and gets the
/// number of that wait.
fn scan(
    history: &mut History,
    start: &[u8],
    limit: impl Fn(Waits) -> usize,
    mut meanwhile: impl FnMut(&mut History, usize),
) -> Scanned {
    let mut waits = Waits::default();
    for number in 0..1_000 {
        let limit = limit(waits);
        let count_keys = |store: &mut Store, disk: &dyn Disk| {
            let mut scan = store.scan(start, None, Direction::Forward);
            let mut keys = 0;
            while keys < limit && scan.next(disk)?.is_some() {
                keys += 1;
            }
            Ok::<_, Unreadable>(keys)
        };
        let before = history.disk.reads();
        let result = history.store.attempt(&mut waits, &history.disk, count_keys);
        if let Poll::Ready(keys) = result {
            let blocking_reads = history.disk.reads() - before;
            return Scanned { keys: keys.unwrap(), waits: number, blocking_reads };
        }

        while let Some((id, read)) = history.store.next_prefetch() {
            history.store.prefetched(id, read.run(&history.disk).as_ref());
        }
        meanwhile(history, number);
    }
    panic!("the scan does not end");
}

/// Writes the first key again, so that a new table takes part in the scan.
fn add_table(history: &mut History) {
    history.put("k0000", "again");
    history.finish(&Step::Flush);
}

#[test]
fn a_page_shrinks_if_other_work_takes_the_memory() {
    let read_elsewhere = |history: &mut History, wait| {
        if wait == 0 {
            scan(history, b"k0300", |_| 150, |_, _| {});
            scan(history, b"k0600", |_| 150, |_, _| {});
        }
    };
    let scanned = scan(&mut filled(64 << 10), b"", |waits| waits.step_size(KEYS), read_elsewhere);
    assert!((1..KEYS).contains(&scanned.keys));
    assert_eq!(scanned.blocking_reads, 0);
}

#[test]
fn a_page_waits_for_more_new_tables_than_it_can_halve_its_size() {
    let add_tables = |history: &mut History, wait| {
        if wait < 40 {
            add_table(history);
        }
    };
    let scanned = scan(&mut filled(4 << 20), b"", |waits| waits.step_size(KEYS), add_tables);
    assert!(40 <= scanned.waits && 1 <= scanned.keys);
    assert_eq!(scanned.blocking_reads, 0);
}

#[test]
fn a_page_ends_even_if_new_tables_never_stop_coming() {
    let endless = |history: &mut History, _| add_table(history);
    assert_ne!(scan(&mut filled(64 << 10), b"", |waits| waits.step_size(KEYS), endless).keys, 0);
}

#[test]
fn work_that_can_neither_shrink_nor_fit_the_memory_still_ends() {
    assert_eq!(scan(&mut filled(64 << 10), b"", |_| KEYS, |_, _| {}).keys, KEYS);
}

#[test]
fn work_keeps_what_it_has_fetched_if_other_work_ends_first() {
    let alone = scan(&mut filled(256 << 10), b"", |_| 300, |_, _| {});

    let end_other_work = |history: &mut History, _| _ = scan(history, b"", |_| 0, |_, _| {});
    let shared = scan(&mut filled(256 << 10), b"", |_| 300, end_other_work);

    assert_eq!(shared.waits, alone.waits);
    assert_eq!(shared.blocking_reads, 0);
}
