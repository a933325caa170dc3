//! Sweeps rewrite only the tables that are dead enough.

use kv_core::storage::StoreOptions;

use super::history::{Change, History, SMALL, Step};

/// The number of keys, each of which fills a block.
const KEYS: u64 = 2_000;

/// What an ordinary pass of sweeps has done.
struct Pass {
    freed_percent: u64,
    written_bytes: u64,
}

fn key(number: u64) -> Vec<u8> {
    format!("k{number:04}").into()
}

/// Fills one table, removes the keys for which `is_removed` holds, and lets the store reclaim their space.
fn pass_after_removing(is_removed: impl Fn(&u64) -> bool) -> Pass {
    let mut history = History::new(StoreOptions { memtable_bytes: 1 << 20, ..SMALL });
    let puts = (0..KEYS).map(|number| Change::Put(key(number), vec![7; 200]));
    history.step(&Step::Batch(puts.collect())).unwrap();
    history.finish(&Step::Flush);

    let removals = (0..KEYS).filter(is_removed).map(|number| Change::Remove(key(number)));
    history.step(&Step::Batch(removals.collect())).unwrap();
    history.finish(&Step::Flush);
    let before = history.store.view();

    history.store.note_dead_range();
    history.store.reclaim_if_due();
    history.settle();

    assert_eq!(history.read(), Ok(history.expected()));
    let after = history.store.view();
    Pass {
        freed_percent: 100 - 100 * after.table_bytes() / before.table_bytes(),
        written_bytes: after.written.table_bytes - before.written.table_bytes,
    }
}

#[test]
fn a_table_stays_until_two_fifths_of_it_are_dead() {
    assert_eq!(pass_after_removing(|number| number % 10 == 0).written_bytes, 0);
    assert_eq!(pass_after_removing(|number| *number < KEYS * 35 / 100).written_bytes, 0);

    assert!(pass_after_removing(|number| *number >= KEYS * 55 / 100).freed_percent >= 45);
    assert!(pass_after_removing(|number| number % 7 < 4).freed_percent >= 55);
}
