//! Sweeps rewrite only the tables that are dead enough.

use kv_core::storage::{Job, StoreOptions};

use super::history::{Change, History, SMALL, Step, batch, work};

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

/// Fills one table, and then puts the removals of the keys for which `is_removed` holds into another.
fn with_removed_keys(is_removed: impl Fn(&u64) -> bool) -> History {
    let mut history = History::new(StoreOptions { memtable_bytes: 1 << 20, ..SMALL });
    let puts = (0..KEYS).map(|number| Change::Put(key(number), vec![7; 200]));
    history.step(&Step::Batch(puts.collect())).unwrap();
    history.finish(&Step::Flush);

    let removals = (0..KEYS).filter(is_removed).map(|number| Change::Remove(key(number)));
    history.step(&Step::Batch(removals.collect())).unwrap();
    history.finish(&Step::Flush);
    history
}

fn pass_after_removing(is_removed: impl Fn(&u64) -> bool) -> Pass {
    let mut history = with_removed_keys(is_removed);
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

#[test]
fn a_full_disk_frees_what_an_ordinary_pass_has_spared() {
    let mut history = with_removed_keys(|number| *number < KEYS / 4);
    history.store.note_dead_range();
    history.store.reclaim_if_due();
    history.settle();
    assert!(!history.store.is_reclaiming());

    history.disk.limit(Some(history.disk.used()));
    assert!(history.store.apply(&batch("more", vec![0; 5_000]), &mut history.disk).is_err());
    history.store.reclaim_if_due();
    assert!(history.store.is_reclaiming());
}

#[test]
fn sweeps_get_their_turn_although_a_compaction_is_always_due() {
    let History { mut store, mut disk, .. } = with_removed_keys(|number| *number < KEYS / 2);
    store.set_level_0_tables(2);
    store.note_dead_range();
    store.reclaim_if_due();

    // Two more tables reach level 0 during each long job.
    let mut long_job = None;
    for round in 0..100 {
        if let Some((id, job)) = long_job.take() {
            store.job_done(id, Job::run(&job, &mut disk), &mut disk);
        }
        while let Some((id, job)) = store.next_job() {
            if matches!(job, Job::Compact(_) | Job::Sweep(_)) {
                long_job = Some((id, job));
            } else {
                store.job_done(id, job.run(&mut disk), &mut disk);
            }
        }
        if matches!(long_job, Some((_, Job::Sweep(_)))) {
            return;
        }

        for _ in 0..2 {
            store.apply(&batch("other", [round]), &mut disk).unwrap();
            store.flush();
            work(&mut store, &mut disk);
        }
    }
    panic!("no sweep has had its turn");
}

#[test]
fn suspect_keys_that_were_removed_since_are_forgotten() {
    let mut history = with_removed_keys(|number| *number == 0);
    let oldest = history.store.view().levels[0].tables[1].file;
    history.disk.flip(oldest, 1_000, 0).unwrap();
    history.finish(&Step::CompactEverything);

    history.store.forget_removed_suspects(b"k", b"l");
    history.settle();
    assert!(history.store.has_suspects(b"k", b"l"), "nothing was removed yet");

    history.step(&Step::Batch(vec![Change::RemoveRange("k".into(), "l".into())])).unwrap();
    history.store.forget_removed_suspects(b"k", b"l");
    history.settle();
    assert_eq!(history.store.view().suspects, []);
}
