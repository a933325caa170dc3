//! Backpressure: a store refuses writes while too much data waits for flushes or compactions.

use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::{Batch, Job, Store, StoreError};

use super::history::{SMALL, batch, work};

#[test]
fn an_overfull_store_recovers_after_it_is_opened_again() {
    let mut disk = MemoryDisk::default();
    let (mut store, _) = Store::open(SMALL, &mut disk).unwrap();
    let mut compactions = Vec::new();
    let full = (0..10_000_u64).find_map(|number| {
        let refused = store.apply(&batch(number.to_be_bytes(), [7; 500]), &mut disk).err();
        disk.sync_log(store.end()).unwrap();
        store.synced(store.end());
        while let Some((id, job)) = store.next_job() {
            match job {
                // This compaction never ends.
                Job::Compact(_) => compactions.push(id),
                _ => drop(store.job_done(id, job.run(&mut disk), &mut disk)),
            }
        }
        refused
    });
    assert_eq!(full, Some(StoreError::Busy));
    assert_eq!(compactions.len(), 1);
    drop(store);

    let (mut store, _) = Store::open(SMALL, &mut disk).unwrap();
    let mut batch = Batch::default();
    batch.put("boot", "1");
    assert_eq!(store.apply(&batch, &mut disk), Err(StoreError::Busy));
    store.apply_always(&batch, &mut disk).unwrap();
    work(&mut store, &mut disk);
    store.apply(&batch, &mut disk).unwrap();
    assert!(store.view().levels[0].tables.len() < 4);
}

/// Writes that must not be refused are accepted despite pending jobs, but not without limit.
#[test]
fn mandatory_writes_are_refused_only_when_memory_runs_out() {
    let mut disk = MemoryDisk::default();
    let (mut store, _) = Store::open(SMALL, &mut disk).unwrap();
    let write = |store: &mut Store, disk: &mut MemoryDisk, number: u64| {
        let refused = store.apply_always(&batch(number.to_be_bytes(), [7; 500]), disk).err();
        disk.sync_log(store.end()).unwrap();
        store.synced(store.end());
        refused
    };
    let full = (0..10_000).find_map(|number| Some((number, write(&mut store, &mut disk, number)?)));
    let (first, refused) = full.expect("the limit is reached");
    assert_eq!(refused, StoreError::Busy);
    store.flush();
    assert!(write(&mut store, &mut disk, first).is_some(), "memory is freed only by jobs");
    work(&mut store, &mut disk);
    assert_eq!(write(&mut store, &mut disk, first), None);
}

/// Each of these memtables has a single value, which is much larger than the intended size of a memtable.
#[test]
fn waiting_memtables_are_limited_by_their_size() {
    let mut disk = MemoryDisk::default();
    let (mut store, _) = Store::open(SMALL, &mut disk).unwrap();
    let value = vec![7; 3 * SMALL.memtable_bytes as usize];
    let refused = (0..10_u64).find_map(|number| {
        Some((number, store.apply(&batch(number.to_be_bytes(), &value), &mut disk).err()?))
    });
    assert_eq!(refused, Some((2, StoreError::Busy)));
}

#[test]
fn the_pressure_rises_step_by_step_before_the_store_is_behind() {
    for compactions_hang in [true, false] {
        let mut disk = MemoryDisk::default();
        let (mut store, _) = Store::open(SMALL, &mut disk).unwrap();
        let mut pressures = vec![store.pressure().percent];
        for number in 0..10_000_u64 {
            store.apply(&batch(number.to_be_bytes(), [7; 50]), &mut disk).unwrap();
            disk.sync_log(store.end()).unwrap();
            store.synced(store.end());
            // Otherwise, the flushes hang.
            while compactions_hang && let Some((id, job)) = store.next_job() {
                if !matches!(job, Job::Compact(_)) {
                    store.job_done(id, job.run(&mut disk), &mut disk);
                }
            }
            pressures.push(store.pressure().percent);
            if store.pressure().is_behind {
                break;
            }
        }
        pressures.dedup();
        assert!(pressures.is_sorted_by(|a, b| a < b && *b <= a + 15), "{pressures:?}");
        assert_eq!((pressures[0], pressures.last()), (0, Some(&100)));
    }
}
