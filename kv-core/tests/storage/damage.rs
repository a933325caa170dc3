//! Damage to durable data is always reported: no value is silently wrong or missing.
//!
//! These tests damage every byte of a small store in turn. [`super::log_damage`] tests the log alone.

use bytes::Bytes;
use kv_core::model::id::{FileId, FileKind};
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::disk::{Disk, DiskError};
use kv_core::storage::{
    Direction, Job, JobResult, OpenError, Outcome, Store, StoreError, StoreOptions, Suspect,
    TableMeta, Unreadable,
};

use super::history::{
    Change, Contents, Entry, History, SMALL, Step, any_changes, batch, contents_of, entries, work,
};
use super::image::{Image, disk_of, image_of};

/// The result of reading a damaged store.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
enum Verdict {
    /// Every answer was correct.
    Correct,
    /// Every answer was correct or an error that names the damaged file.
    Reported,
    /// An answer was silently wrong or missing.
    Silent,
}

/// A closed store with tables in three levels, some of them compressed, and with batches that are only in the
/// log. Without `with_ranges`, no ranges are removed, because damage below a removed range may go unnoticed.
fn closed_store(with_ranges: bool) -> (Image, Contents) {
    let mut rng = Rng::new(63);
    let mut history = History::new(SMALL);
    let levels = |history: &History| {
        history.store.view().levels.iter().filter(|level| !level.tables.is_empty()).count()
    };
    while levels(&history) < 3 || history.store.view().memtable.versions < 5 {
        let number = history.batches();
        let wide = Change::Put(format!("k{:03}", number % 400).into(), vec![number as u8; 30]);
        let mut changes = [any_changes(&mut rng, 'k'), vec![wide]].concat();
        changes.retain(|change| with_ranges || !matches!(change, Change::RemoveRange(..)));
        let step = Step::Batch(changes);
        if history.step(&step) == Err(StoreError::Busy) || number.is_multiple_of(9) {
            history.settle();
        }
        history.contents.drain(..history.contents.len() - 1);
        history.contents.resize(number + 2, Contents::new());
        history.contents.swap(0, number + 1);
    }
    history.settle();
    history.close();
    let compressed = |level: usize| !history.store.view().levels[level].tables.is_empty();
    assert!(compressed(2) || compressed(3), "some blocks are compressed");
    assert_eq!(history.read().as_ref(), Ok(&history.expected()));
    (image_of(&history.disk), history.expected())
}

/// Reads all keys, in every way.
fn read_all(store: &mut Store, disk: &MemoryDisk, expected: &Contents, damaged: FileId) -> Verdict {
    let mut verdict = Verdict::Correct;
    let mut note = |right: Result<bool, Unreadable>| {
        verdict = verdict.max(match right {
            Ok(true) => Verdict::Correct,
            Ok(false) => Verdict::Silent,
            Err(unreadable) if unreadable.file == damaged => Verdict::Reported,
            Err(_) => Verdict::Silent,
        });
    };
    let absent = [&b"k"[..], b"k40", b"k999", b"z"];
    for key in expected.keys().map(Vec::as_slice).chain(absent) {
        let found = store.get(key, disk);
        note(
            found.map(|found| found.map(|(value, _)| value.to_vec()).as_ref() == expected.get(key)),
        );
    }
    for direction in [Direction::Forward, Direction::Backward] {
        let scanned = entries(store.scan(b"", None, direction), disk);
        note(scanned.map(|entries| entries.into_iter().collect::<Contents>() == *expected));
    }
    verdict
}

/// Opens a store after a byte was changed, and reads everything.
fn verdict_of(disk: &mut MemoryDisk, expected: &Contents, file: FileId, offset: u64) -> Verdict {
    match Store::open(SMALL, disk) {
        Ok((mut store, _)) => read_all(&mut store, disk, expected, file),
        Err(OpenError::Damaged(damage)) => {
            if damage.at.segment == file && damage.at.offset <= offset {
                Verdict::Reported
            } else {
                Verdict::Silent
            }
        }
        Err(_) => Verdict::Silent,
    }
}

/// Merges all tables, opens the store again, and reads everything.
fn verdict_after_compaction(mut disk: MemoryDisk, expected: &Contents, file: FileId) -> Verdict {
    let (mut store, _) = Store::open(SMALL, &mut disk).unwrap();
    store.compact_everything();
    work(&mut store, &mut disk);
    let (mut store, _) = Store::open(SMALL, &mut disk).unwrap();
    read_all(&mut store, &disk, expected, file)
}

#[test]
#[ignore = "slow"]
fn every_flipped_byte_of_a_closed_store_is_harmless_or_reported() {
    let (flips, reported) = flip_each_byte(true);
    assert!(reported > 6_000 && flips - reported < flips / 8, "{reported} of {flips}");
}

#[test]
#[ignore = "slow"]
fn every_flipped_byte_of_a_table_is_reported_without_removed_ranges() {
    let (flips, reported) = flip_each_byte(false);
    assert!(
        flips > 3_000 && reported == flips,
        "every byte of a table matters: {reported} of {flips}"
    );
}

/// Damages every byte of a closed store in turn. Returns how many damages were in tables, and how many of
/// those were reported.
fn flip_each_byte(with_ranges: bool) -> (u64, u64) {
    let (image, expected) = closed_store(with_ranges);
    let disk = disk_of(&image);
    let mut reported = std::collections::BTreeMap::new();
    for (&file, bytes) in &image {
        if file.kind() == Some(FileKind::Reserve) {
            continue;
        }
        for offset in 0..bytes.len() as u64 {
            let bits =
                if offset % 61 == 0 { 0..8 } else { (offset % 8) as u8..(offset % 8) as u8 + 1 };
            for bit in bits {
                let mut damaged = disk.clone();
                damaged.flip(file, offset, bit).unwrap();
                let unread = damaged.clone();
                let verdict = verdict_of(&mut damaged, &expected, file, offset);
                let context = format!("{file}, offset {offset}, bit {bit}");
                assert_ne!(verdict, Verdict::Silent, "{context}");
                if file.kind() == Some(FileKind::Table) && offset % 29 == 0 {
                    let merged = verdict_after_compaction(unread, &expected, file);
                    assert_eq!(merged, verdict, "{context}, then a compaction");
                }
                let (flips, reports): &mut (u64, u64) = reported.entry(file.kind()).or_default();
                *flips += 1;
                *reports += u64::from(verdict == Verdict::Reported);
            }
        }
    }
    assert_eq!(reported[&Some(FileKind::Manifest)].1, 0, "one intact slot is enough");
    assert!(reported[&Some(FileKind::Log)].1 > 500);
    reported[&Some(FileKind::Table)]
}

/// A log that ends at the first invalid record would silently lose the other 990 records.
#[test]
fn a_flipped_byte_in_record_10_of_1000_is_reported() {
    let mut history = History::new(StoreOptions { segment_bytes: 1 << 20, ..StoreOptions::SERVER });
    for number in 1..=1_000 {
        history.put(&format!("key{number}"), "value");
        history.sync();
    }
    let expected = history.expected();
    let start = history.ends[9];
    let end = history.ends[10];
    for offset in start.offset..end.offset {
        let mut disk = history.disk.clone();
        disk.flip(start.segment, offset, 2).unwrap();
        let verdict = verdict_of(&mut disk, &expected, start.segment, offset);
        assert_eq!(verdict, Verdict::Reported, "offset {offset}");
        let error = Store::open(history.options, &mut disk).unwrap_err().to_string();
        assert!(error.contains(&format!("offset {}", start.offset)), "{error}");
        assert!(error.contains("are lost: 10."), "{error}");
    }
    // Simulate a recovery that cuts the log there. This test must notice the loss.
    let mut cut = history.disk.clone();
    cut.truncate(start.segment, start.offset).unwrap();
    let (_, recovery) = Store::open(history.options, &mut cut.clone()).unwrap();
    assert_eq!(recovery.records, 9);
    assert_eq!(verdict_of(&mut cut, &expected, start.segment, start.offset), Verdict::Silent);
}

/// A history with 20 keys in its memtable. Each block of a table holds two of them.
fn unflushed() -> History {
    let mut history = History::new(StoreOptions { memtable_bytes: 1 << 20, ..SMALL });
    (0..20).for_each(|number| history.put(&format!("k{number:02}"), vec![number; 150]));
    history
}

/// The same after a flush, and its single table.
fn store_with_table() -> (History, FileId) {
    let mut history = unflushed();
    history.finish(&Step::Flush);
    let table = deepest_table(&history);
    (history, table)
}

fn deepest_table(history: &History) -> FileId {
    let view = history.store.view();
    let tables = view.levels.iter().rev().find_map(|level| level.tables.first());
    tables.expect("there is a table").file
}

/// Scans in both directions return all keys before the suspect ones, and then an error.
fn scans_end_at_the_suspect(store: &Store, disk: &MemoryDisk, suspect: &Suspect) {
    for direction in [Direction::Forward, Direction::Backward] {
        let mut scan = store.scan(b"", None, direction);
        let mut passed = 0;
        let fault = loop {
            match scan.next(disk) {
                Ok(item) => {
                    let key = item.expect("the scan reaches the suspect keys").key;
                    let forward = direction == Direction::Forward;
                    assert!(
                        if forward { key < &suspect.start[..] } else { &suspect.end[..] <= key },
                        "{key:?}"
                    );
                    passed += 1;
                }
                Err(fault) => break fault,
            }
        };
        assert_eq!(fault.file, suspect.file);
        assert!(passed > 2, "only {passed} keys before the suspect ones");
    }
}

/// Writes lost values again, as a repair from another replica does. They can be read at once.
fn write_again<'a>(
    store: &mut Store,
    disk: &mut MemoryDisk,
    lost: impl Iterator<Item = (&'a Vec<u8>, &'a Vec<u8>)>,
) {
    for (key, value) in lost {
        store.apply(&batch(key, value), disk).unwrap();
        let found = store.get(key, disk).unwrap().map(|(value, _)| value.to_vec());
        assert_eq!(found.as_ref(), Some(value), "a newer value can be read");
    }
}

#[test]
fn unreadable_keys_stay_suspect_until_they_are_repaired() {
    let (mut history, table) = store_with_table();
    history.disk.flip(table, 700, 3).unwrap();
    history.put("k00", "newer");
    // The damaged block has older versions of these two keys.
    let known = [&b"k04"[..], b"k05"];
    history.put("k04", "newer, too");
    history.step(&Step::Batch(vec![Change::Remove(b"k05".to_vec())])).unwrap();
    history.finish(&Step::CompactEverything);
    let suspects = history.store.view().suspects;
    assert_eq!(suspects.len(), 1);
    assert_eq!(suspects[0].file, table);
    assert!(suspects[0].offset <= 700);
    let lost = history
        .outcomes
        .iter()
        .any(|outcome| matches!(outcome, Outcome::Compacted { lost, .. } if *lost == suspects));
    assert!(lost, "the loss is reported to the node");
    assert!(history.disk.len(table).is_ok(), "the damaged file is kept for inspection");

    let start = suspects[0].start.clone();
    let end = suspects[0].end.clone();
    let expected = history.expected();
    let is_suspect = |key: &[u8]| start.as_ref() <= key && key < end.as_ref();
    assert!(known.iter().all(|key| is_suspect(key)));
    let count = expected.keys().filter(|key| is_suspect(key)).count();
    assert!((2..5).contains(&count), "{count} of 20 keys are suspect");
    let mut disk = history.disk.clone();
    let (mut store, _) = Store::open(history.options, &mut disk).unwrap();
    assert_eq!(store.view().suspects, suspects, "suspect keys survive a restart");
    assert!(disk.len(table).is_ok(), "the damaged file survives a restart");
    assert_eq!(store.get(b"k05", &disk), Ok(None), "the removal is newer than the suspect version");
    for (key, value) in &expected {
        match store.get(key, &disk) {
            Ok(found) => {
                assert!(!is_suspect(key) || known.contains(&&key[..]));
                assert_eq!(found.map(|(value, _)| value.to_vec()).as_ref(), Some(value));
            }
            Err(unreadable) => {
                assert!(is_suspect(key));
                assert_eq!((unreadable.file, unreadable.error), (table, None));
            }
        }
    }
    scans_end_at_the_suspect(&store, &disk, &suspects[0]);

    write_again(&mut store, &mut disk, expected.iter().filter(|(key, _)| is_suspect(key)));
    store.compact_everything();
    work(&mut store, &mut disk);
    assert_eq!(store.get(b"k05", &disk), Ok(None), "the removal survives the next compaction");
    for (key, value) in &expected {
        let found = store.get(key, &disk).unwrap().map(|(value, _)| value.to_vec());
        assert_eq!(found.as_ref(), Some(value), "new values survive the next compaction");
    }
    assert!(store.has_suspects(b"", &end) && !store.has_suspects(&end, b"z"));
    store.mark_repaired(&start, b"k05");
    work(&mut store, &mut disk);
    let rest: Vec<_> =
        store.view().suspects.into_iter().map(|suspect| (suspect.start, suspect.end)).collect();
    assert_eq!(rest, [(Bytes::from("k05"), end.clone())], "the other keys stay suspect");
    store.mark_repaired(&start, &end);
    work(&mut store, &mut disk);
    assert!(store.view().suspects.is_empty());
    assert!(disk.len(table).is_err(), "the damaged file is gone");
    assert_eq!(contents_of(&store, &disk).as_ref(), Ok(&expected));
    disk.crash(&mut Rng::new(1));
    let (store, _) = Store::open(history.options, &mut disk).unwrap();
    assert!(store.view().suspects.is_empty());
    assert_eq!(contents_of(&store, &disk).as_ref(), Ok(&expected));
}

/// If a removal may be lost, the removed value must not return.
#[test]
fn a_lost_removal_does_not_restore_the_value() {
    for seed in 0..30 {
        let mut rng = Rng::new(seed);
        let mut history = store_with_table().0;
        history.finish(&Step::CompactEverything);
        for _ in 0..12 {
            history.step(&Step::Batch(any_changes(&mut rng, 'k'))).unwrap();
        }
        history.finish(&Step::Flush);
        let newest = history.store.view().levels[0].tables[0].clone();
        let offset = rng.below(newest.bytes);
        history.disk.flip(newest.file, offset, rng.below(8) as u8).unwrap();
        let expected = history.expected();
        let disk = history.disk.clone();
        let verdict = verdict_after_compaction(disk, &expected, newest.file);
        assert_eq!(verdict, Verdict::Reported, "seed {seed}, offset {offset}");
    }
}

/// Data that a newer removal hides does not have to be readable, in memory or in any table.
#[test]
fn damage_below_a_removed_range_is_ignored() {
    let (whole, table) = store_with_table();
    let from = &b"k03"[..];
    let until = &b"k15"[..];
    let shown = |history: &History| -> Result<Vec<Entry>, Unreadable> {
        let scan = |way| entries(history.store.scan(from, Some(until), way), &history.disk);
        let mut backward = scan(Direction::Backward)?;
        backward.reverse();
        assert_eq!(
            scan(Direction::Forward).as_ref(),
            Ok(&backward),
            "both directions return the same entries"
        );
        Ok(backward)
    };
    for offset in (0..whole.disk.len(table).unwrap()).step_by(61) {
        let mut history = store_with_table().0;
        history
            .step(&Step::Batch(vec![
                Change::RemoveRange(from.to_vec(), until.to_vec()),
                Change::Put(b"k07".to_vec(), b"new".to_vec()),
            ]))
            .unwrap();
        history.disk.flip(table, offset, 3).unwrap();
        assert!(
            !history.store.uses_file(table, from, until)
                && history.store.uses_file(table, b"a", b"z")
        );
        let expected = Ok(vec![(b"k07".to_vec(), b"new".to_vec())]);
        assert_eq!(shown(&history), expected, "in memory, offset {offset}");
        history.finish(&Step::Flush);
        assert_eq!(shown(&history), expected, "in tables, offset {offset}");
        history.finish(&Step::CompactEverything);
        assert_eq!(shown(&history), expected, "merged, offset {offset}");
        history.sync();
        let (store, _) = Store::open(history.options, &mut history.disk).unwrap();
        history.store = store;
        assert_eq!(shown(&history), expected, "opened again, offset {offset}");
        assert_eq!(history.get(b"k08"), Ok(None), "offset {offset}");
        assert!(!history.store.has_suspects(from, until), "offset {offset}");
    }
}

/// A snapshot from before the removal still needs the data.
#[test]
fn damage_that_a_snapshot_sees_is_reported() {
    let (mut history, table) = store_with_table();
    let snapshot = history.store.snapshot();
    history.disk.flip(table, 700, 3).unwrap();
    history.step(&Step::Batch(vec![Change::RemoveRange(b"k".to_vec(), b"l".to_vec())])).unwrap();
    let seen = |history: &History| {
        let scan = history.store.scan_at(&snapshot, b"", None, Direction::Forward);
        (entries(scan, &history.disk).is_err(), contents_of(&history.store, &history.disk))
    };
    assert_eq!(seen(&history), (true, Ok(Contents::new())));
    history.finish(&Step::CompactEverything);
    assert_eq!(history.store.view().suspects.len(), 1);
    assert_eq!(seen(&history), (true, Ok(Contents::new())));
}

#[test]
fn a_missing_or_swapped_table_is_reported() {
    let (mut history, table) = store_with_table();
    let expected = history.expected();
    let mut missing = history.disk.clone();
    missing.remove(table).unwrap();
    assert_eq!(verdict_of(&mut missing, &expected, table, 0), Verdict::Reported);
    let mut short = history.disk.clone();
    short.truncate(table, 1_000).unwrap();
    assert_eq!(verdict_of(&mut short, &expected, table, 0), Verdict::Reported);

    history.put("k00", "newer");
    history.finish(&Step::CompactEverything);
    let other = deepest_table(&history);
    let image = image_of(&history.disk);
    let mut swapped = image_of(&missing);
    swapped.insert(table, image[&other].clone());
    assert_eq!(verdict_of(&mut disk_of(&swapped), &expected, table, 0), Verdict::Reported);
}

/// Files that somebody has added to the folder are removed. The store does not continue their numbers.
#[test]
fn orphan_files_with_the_largest_numbers_are_harmless() {
    let mut history = store_with_table().0;
    for orphan in [FileId::log(FileId::NUMBERS - 1), FileId::table(FileId::NUMBERS - 1)] {
        history.disk.create(orphan, 0).unwrap();
        history.disk.append(orphan, b"orphan").unwrap();
        history.reopen();
        assert_eq!(history.disk.len(orphan), Err(DiskError::NotFound));
        history.put("k00", vec![1; 3_000]);
        history.finish(&Step::CompactEverything);
        history.reopen();
    }
}

#[test]
fn one_damaged_manifest_slot_is_repaired_and_two_are_an_error() {
    let history = store_with_table().0;
    let [first, second] = FileId::MANIFEST_SLOTS;
    for (damaged, other) in [(first, second), (second, first)] {
        let mut disk = history.disk.clone();
        disk.flip(damaged, 40, 0).unwrap();
        let (mut store, _) = Store::open(history.options, &mut disk).unwrap();
        work(&mut store, &mut disk);
        disk.flip(other, 40, 0).unwrap();
        let (store, _) = Store::open(history.options, &mut disk).unwrap();
        assert_eq!(contents_of(&store, &disk).as_ref(), Ok(&history.expected()));
        disk.flip(damaged, 40, 0).unwrap();
        let before = image_of(&disk);
        let error = Store::open(history.options, &mut disk).unwrap_err();
        assert_eq!(error, OpenError::ManifestDamaged);
        assert!(error.to_string().contains("Nothing was changed"));
        assert_eq!(image_of(&disk), before);
    }
}

/// Flushes the memtable of a history by hand. Returns the new table.
fn flushed_table(history: &mut History) -> TableMeta {
    history.store.flush();
    let (_, job) = history.store.next_job().expect("a flush is due");
    match job.run(&mut history.disk) {
        Ok(JobResult::Flushed(flushed)) => flushed.table.expect("the memtable has changes"),
        other => panic!("{other:?}"),
    }
}

#[test]
fn table_verification_reports_the_first_damaged_section() {
    let mut history = unflushed();
    let table = flushed_table(&mut history);
    let verify = |disk: &mut MemoryDisk| match (Job::VerifyTable { table: table.clone() }).run(disk)
    {
        Ok(JobResult::Verified { records, damaged_at }) => (records, damaged_at),
        other => panic!("{other:?}"),
    };
    assert_eq!(verify(&mut history.disk), (10, None), "a block holds two keys");
    let mut places = std::collections::BTreeSet::new();
    for offset in 0..table.bytes {
        let mut disk = history.disk.clone();
        disk.flip(table.file, offset, (offset % 8) as u8).unwrap();
        let (_, damaged_at) = verify(&mut disk);
        let place =
            damaged_at.unwrap_or_else(|| panic!("the damage at offset {offset} was not found"));
        assert!(place <= offset && offset - place < 450, "{place} for {offset}");
        places.insert(place);
        // If two places are damaged, the first one is reported, or the one that makes everything unreadable.
        disk.flip(table.file, table.bytes - 1, 0).unwrap();
        assert!(verify(&mut disk).1.is_some() || offset == table.bytes - 1);
    }
    assert_eq!(places.len(), 10 + 4, "blocks, filter, index, properties and footer");
}

#[test]
fn scrubbing_reads_all_tables_in_turn() {
    let mut history = History::new(StoreOptions { compressed_from: 7, ..SMALL });
    for number in 0..40 {
        history.put(&format!("k{number:02}"), vec![number; 150]);
        history.settle();
    }
    let view = history.store.view();
    let tables = view.levels.iter().flat_map(|level| &level.tables).map(|table| table.file);
    let tables: std::collections::BTreeSet<_> = tables.collect();
    assert!(tables.len() > 2);
    let History { store, disk, .. } = &mut history;
    for _ in 0..2 {
        for table in &tables {
            store.scrub();
            let (id, job) = store.next_job().expect("a table is due");
            let outcome = store.job_done(id, job.run(disk), disk);
            let whole = matches!(outcome, Some(Outcome::Verified { file, damaged_at: None, .. })
                if file == *table);
            assert!(whole, "{table}: {outcome:?}");
            assert_eq!(store.next_job(), None, "only one table is read at a time");
        }
    }
}

#[test]
fn unreadable_keys_are_errors_and_not_absent() {
    let (mut history, table) = store_with_table();
    let mut disk = history.disk.clone();
    let (mut store, _) = Store::open(history.options, &mut disk).unwrap();
    disk.fail_reads(table, 600);
    let failed = |error: &DiskError| matches!(error, DiskError::Io(_));
    let mut errors = 0;
    for (key, value) in &history.expected() {
        match store.get(key, &disk) {
            Ok(found) => assert_eq!(found.map(|(value, _)| value.to_vec()).as_ref(), Some(value)),
            Err(unreadable) => {
                assert!(unreadable.file == table && unreadable.error.as_ref().is_some_and(failed));
                errors += 1;
            }
        }
    }
    assert!((1..10).contains(&errors), "{errors} of 20 keys");
    assert!(contents_of(&store, &disk).is_err());
    store.compact_everything();
    store.apply(&batch("other", "1"), &mut disk).unwrap();
    store.flush();
    work(&mut store, &mut disk);
    assert_eq!(store.failure(), None, "a compaction skips the unreadable block");
    assert!(!store.view().suspects.is_empty());

    let log = history.store.end().segment;
    history.put("k", "in the log");
    history.disk.fail_reads(log.max(history.store.end().segment), 0);
    let error = Store::open(history.options, &mut history.disk).unwrap_err();
    assert!(matches!(&error, OpenError::Disk(error) if failed(error)), "{error}");
}

#[test]
fn a_failed_sync_of_a_job_stops_the_store_for_good() {
    for job in 0..2 {
        let mut history = store_with_table().0;
        history.put("k00", "newer");
        history.step(&Step::Flush).unwrap();
        history.sync();
        if job == 1 {
            // The second job installs what the first one has written.
            history.step(&Step::Run(0)).unwrap();
            history.step(&Step::Report(0)).unwrap();
        }
        history.disk.fail_next_sync();
        history.step(&Step::Run(0)).unwrap();
        history.step(&Step::Report(0)).unwrap();
        assert!(matches!(history.store.failure(), Some(DiskError::Io(_))), "job {job}");
        let refused = history.step(&Step::Batch(vec![Change::Remove(b"k01".to_vec())]));
        assert!(matches!(refused, Err(StoreError::Failed(DiskError::Io(_)))));
        assert!(!history.is_busy() && history.store.next_job().is_none());
        assert_eq!(history.read().as_ref(), Ok(&history.expected()), "reads go on");
        for seed in 0..20 {
            let mut disk = history.disk.clone();
            disk.crash(&mut Rng::new(seed));
            let (store, _) = Store::open(history.options, &mut disk).unwrap();
            assert_eq!(contents_of(&store, &disk).as_ref(), Ok(&history.expected()));
        }
    }
}

#[test]
fn a_failed_sync_makes_nothing_durable() {
    let mut history = History::new(SMALL);
    history.put("a", "1");
    history.sync();
    history.put("b", "2");
    history.disk.fail_next_sync();
    assert!(matches!(history.step(&Step::Sync), Err(StoreError::Failed(_))));
    assert_eq!(history.synced, 1);
    let mut lost = 0;
    for seed in 0..20 {
        let mut disk = history.disk.clone();
        disk.crash(&mut Rng::new(seed));
        let (store, _) = Store::open(history.options, &mut disk).unwrap();
        let found = contents_of(&store, &disk).unwrap();
        assert!(history.contents[1..].contains(&found));
        lost += u64::from(found.len() == 1);
    }
    assert!(lost > 0);
}
