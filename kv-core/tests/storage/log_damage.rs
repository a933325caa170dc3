//! Damage to the log, which must be distinguished from a torn write at its end.

use kv_core::model::id::{FileId, LogPosition};
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::DiskError;
use kv_core::storage::{
    Damage, Fault, Job, JobResult, OpenError, Outcome, Recovery, Store, StoreOptions,
    verify_segment,
};

use super::history::{History, Step, any_changes, batch, contents_of, work};
use super::image::{Image, disk_of, image_of};

/// No memtable is flushed, so everything stays in the log.
const LOG: StoreOptions = StoreOptions { reserve_bytes: 0, ..StoreOptions::SERVER };

/// A history whose log has segments of this size.
fn log(segment_bytes: u64) -> History {
    History::new(StoreOptions { segment_bytes, ..LOG })
}

/// This size is so small that even a short history has many segments.
const SEGMENT_BYTES: u64 = 400;

/// A closed log with random batches.
fn closed_log(segment_bytes: u64, batches: u64) -> History {
    let mut rng = Rng::new(3);
    let mut history = log(segment_bytes);
    for _ in 0..batches {
        history.step(&Step::Batch(any_changes(&mut rng, 'k'))).unwrap();
    }
    history.close();
    history
}

/// Opens a disk image that must be refused as damaged.
fn damage(image: &Image) -> Damage {
    let mut disk = disk_of(image);
    let Err(OpenError::Damaged(damage)) = Store::open(LOG, &mut disk) else {
        panic!("the damage was not noticed")
    };
    assert_eq!(image_of(&disk), *image, "a refused disk is not changed");
    damage
}

fn at(segment: u64, offset: u64) -> LogPosition {
    LogPosition { segment: FileId::log(segment), offset }
}

fn flip(image: &mut Image, at: LogPosition, mask: u8) {
    image.get_mut(&at.segment).unwrap()[at.offset as usize] ^= mask;
}

/// Where the records of a segment end.
fn written(history: &History, segment: FileId) -> u64 {
    let segments = history.store.view().segments;
    segments.iter().find(|(file, _)| *file == segment).map_or(0, |(_, bytes)| *bytes)
}

/// Flips bits of a byte, and opens the store. The contents must be correct, or an error must name a place at
/// or before the byte. Returns whether there was an error.
fn flip_is_reported(history: &History, place: LogPosition, mask: u8) -> bool {
    let mut disk = history.disk.clone();
    for bit in (0..8).filter(|bit| mask >> bit & 1 == 1) {
        disk.flip(place.segment, place.offset, bit).unwrap();
    }
    match Store::open(history.options, &mut disk) {
        Ok((store, _)) => {
            assert_eq!(contents_of(&store, &disk).as_ref(), Ok(&history.expected()), "{place:?}");
            false
        }
        Err(OpenError::Damaged(damage)) => {
            assert_eq!(damage.at.segment, place.segment, "{damage}");
            assert!(damage.at.offset <= place.offset, "{damage}");
            true
        }
        Err(other) => panic!("{place:?}: {other}"),
    }
}

#[test]
#[ignore = "slow"]
fn every_flipped_byte_of_a_closed_log_is_harmless_or_reported() {
    let history = closed_log(SEGMENT_BYTES, 24);
    let last = *history.ends.last().unwrap();
    let mut reported = 0;
    for (segment, bytes) in image_of(&history.disk) {
        for offset in 0..bytes.len() as u64 {
            for mask in [0x01, 0x80, 0xff] {
                let place = LogPosition { segment, offset };
                let is_reported = flip_is_reported(&history, place, mask);
                // Only the marker at the end of the log and preallocated space can be damaged without loss.
                let matters = offset < written(&history, segment) && place < last;
                assert_eq!(is_reported, matters, "{place:?}");
                reported += u64::from(is_reported);
            }
        }
    }
    assert!(reported > 3 * 2_000, "{reported}");
}

#[test]
#[ignore = "slow"]
fn flipped_bytes_around_the_ends_of_blocks_are_harmless_or_reported() {
    let mut history = log(1 << 20);
    for batch in 0_u8..40 {
        history.put(&format!("k{batch}"), vec![batch; 3_333]);
    }
    history.put("big", vec![1; 70_000]);
    history.close();
    let segment = history.store.end().segment;
    let near_block_end = |offset: &u64| (offset + 80) % 32_768 < 160 || offset.is_multiple_of(211);
    for offset in (0..history.store.end().offset).filter(near_block_end) {
        flip_is_reported(&history, LogPosition { segment, offset }, 0x10);
    }
}

/// Damage after the last record that is proven to be durable looks like a torn write. It is cut off, and
/// reported.
#[test]
fn unproven_damage_is_cut_and_reported() {
    let mut history = log(1 << 20);
    for number in 1..=20 {
        history.put(&format!("key{number}"), "value");
    }
    history.sync();
    let mut image = image_of(&history.disk);
    flip(&mut image, history.ends[9], 0x04);
    let mut disk = disk_of(&image);
    let (store, recovery) = Store::open(history.options, &mut disk).unwrap();
    assert_eq!(contents_of(&store, &disk).as_ref(), Ok(&history.contents[9]));
    let cut = recovery.cut.expect("the cut is reported");
    // A record is padded with zeros, which look like preallocated space.
    let length = history.store.end().offset - history.ends[9].offset;
    assert_eq!(cut.at, history.ends[9]);
    assert!(cut.bytes <= length && length < cut.bytes + 8, "{} of {length}", cut.bytes);
}

#[test]
fn every_lost_batch_is_reported() {
    let history = closed_log(1 << 20, 30);
    let mut image = image_of(&history.disk);
    for batch in [4, 5, 17] {
        flip(&mut image, history.ends[batch], 0x40);
    }
    let damage = damage(&image);
    assert_eq!(damage.lost, [(5, 6), (18, 18)]);
    assert_eq!(
        damage.to_string(),
        format!(
            "segment 1 of the log is damaged at offset {}, and the durable batches with these numbers are lost: 5 to 6, 18",
            history.ends[4].offset
        )
    );
    let message = OpenError::Damaged(damage).to_string();
    assert!(
        message.contains("Nothing was changed") && message.contains("an empty one"),
        "{message}"
    );
}

#[test]
fn a_wiped_block_loses_its_batches_and_no_other() {
    let mut history = log(1 << 20);
    for number in 0..1_000 {
        history.put(&format!("key{number:04}"), vec![9; 100]);
    }
    history.close();
    let mut image = image_of(&history.disk);
    image.get_mut(&FileId::log(1)).unwrap()[32_768..65_536].fill(0);
    let first = history.ends.iter().position(|end| end.offset > 32_768).unwrap() as u64;
    let last = history.ends.iter().position(|end| end.offset > 65_536).unwrap() as u64;
    // The batch that crosses the end of the block is lost too.
    assert_eq!(damage(&image).lost, [(first, last)]);
}

#[test]
fn a_missing_segment_is_reported() {
    let history = closed_log(SEGMENT_BYTES, 24);
    let batches_of = |segment: u64| {
        let inside = |end: &LogPosition| end.segment == FileId::log(segment);
        let first = history.ends.iter().position(inside).unwrap() as u64;
        (first, history.ends.iter().rposition(inside).unwrap() as u64)
    };
    for segment in [1, 3] {
        let mut image = image_of(&history.disk);
        image.remove(&FileId::log(segment));
        let expected =
            Damage { fault: Fault::Missing, at: at(segment, 0), lost: vec![batches_of(segment)] };
        assert_eq!(damage(&image), expected);
    }
}

/// A segment with at least two batches, and the number of its last batch.
fn segment_with_several_batches(history: &History) -> (FileId, usize) {
    let found = history
        .ends
        .windows(3)
        .position(|ends| ends[0].segment == ends[1].segment && ends[1].segment != ends[2].segment);
    let last = found.expect("some segment holds several batches") + 1;
    (history.ends[last].segment, last)
}

#[test]
fn a_segment_that_ends_too_early_or_in_zeros_is_reported() {
    let history = closed_log(SEGMENT_BYTES, 24);
    let (segment, last) = segment_with_several_batches(&history);
    let from = history.ends[last - 1];
    let lost = vec![(last as u64, last as u64)];
    let expected = Damage { fault: Fault::Short, at: from, lost };
    let mut short = image_of(&history.disk);
    short.get_mut(&segment).unwrap().truncate(from.offset as usize);
    assert_eq!(damage(&short), expected);
    let mut zeros = image_of(&history.disk);
    zeros.get_mut(&segment).unwrap()[from.offset as usize..].fill(0);
    assert_eq!(damage(&zeros), expected);
}

/// Bytes of a log that were written to the wrong place are not accepted there.
#[test]
fn misplaced_bytes_are_noticed() {
    let history = closed_log(SEGMENT_BYTES, 24);
    let mut swapped = image_of(&history.disk);
    let second = swapped[&FileId::log(2)].clone();
    let third = swapped.insert(FileId::log(3), second).unwrap();
    swapped.insert(FileId::log(2), third);
    assert_eq!(damage(&swapped).at, at(2, 0));

    let mut history = log(1 << 20);
    for number in 1..=9 {
        history.put(&format!("key{number}"), "value");
    }
    history.close();
    let [from, end, to] = [3, 4, 6].map(|batch| history.ends[batch].offset as usize);
    let mut moved = image_of(&history.disk);
    moved.get_mut(&FileId::log(1)).unwrap().copy_within(from..end, to);
    assert_eq!(damage(&moved).lost, [(7, 7)]);
}

/// A crash loses batch 2, but batch 3 survives, so both are cut off. Then a new batch 2 of the same length is
/// written, and the disk brings the old batch 3 back, at the right place and with the right number.
#[test]
fn a_batch_that_was_cut_off_does_not_return() {
    for segment_bytes in [1 << 20, 100] {
        let mut history = log(segment_bytes);
        history.put("a", "1");
        history.sync();
        for key in ["b", "c", "d", "e"] {
            history.put(key, "old");
        }
        let mut crashed = image_of(&history.disk);
        let lost = history.ends[2];
        crashed.get_mut(&lost.segment).unwrap()[lost.offset as usize - 8] ^= 1;

        let mut disk = disk_of(&crashed);
        let (mut store, recovery) = Store::open(history.options, &mut disk).unwrap();
        assert_eq!((recovery.records, recovery.cut.is_some()), (1, true));
        store.apply(&batch("b", "new"), &mut disk).unwrap();

        let mut image = image_of(&disk);
        for (file, old) in &crashed {
            let now = image.entry(*file).or_default();
            let length = now.len();
            now.extend(old.get(length..).unwrap_or_default());
        }
        let mut again = disk_of(&image);
        let (reopened, recovery) = Store::open(history.options, &mut again).unwrap();
        assert_eq!((recovery.records, recovery.cut), (2, None), "{segment_bytes}");
        assert_eq!(contents_of(&reopened, &again), contents_of(&store, &disk), "{segment_bytes}");
    }
}

#[test]
fn an_earlier_or_later_format_is_refused_by_its_number() {
    for found in [1_u32, 3] {
        let history = closed_log(1 << 20, 3);
        let mut image = image_of(&history.disk);
        let bytes = image.get_mut(&FileId::log(1)).unwrap();
        bytes[36..40].copy_from_slice(&found.to_le_bytes());
        seal(1, 0, &mut bytes[..56]);
        let mut disk = disk_of(&image);
        let error = Store::open(history.options, &mut disk).unwrap_err();
        assert_eq!(error, OpenError::Format { file: FileId::log(1), found });
        assert_eq!(image_of(&disk), image);
    }
}

/// Updates the checksum of a record.
fn seal(segment: u64, offset: u64, record: &mut [u8]) {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(&segment.to_le_bytes());
    hasher.update(&offset.to_le_bytes());
    hasher.update(&record[4..]);
    record[..4].copy_from_slice(&hasher.finalize().to_le_bytes());
}

#[test]
fn a_part_of_another_batch_is_not_accepted() {
    let mut history = log(1 << 20);
    history.put("a", vec![1; 40_000]);
    history.put("b", "2");
    history.close();
    let mut image = image_of(&history.disk);
    let bytes = image.get_mut(&FileId::log(1)).unwrap();
    let end = history.ends[1].offset as usize;
    bytes[32_768 + 8] += 1;
    seal(1, 32_768, &mut bytes[32_768..end]);
    assert_eq!(damage(&image).lost, [(1, 1)]);
}

#[test]
fn the_number_of_changes_in_a_batch_is_checked() {
    let mut history = log(1 << 20);
    history.put("a", "1");
    history.close();
    let mut image = image_of(&history.disk);
    let bytes = image.get_mut(&FileId::log(1)).unwrap();
    bytes[56 + 18] += 1;
    seal(1, 56, &mut bytes[56..history.ends[1].offset as usize]);
    assert_eq!(damage(&image).lost, [(1, 1)]);
}

/// Records with random contents and valid checksums: opening must end, successfully or with an error.
#[test]
#[ignore = "slow"]
fn forged_records_are_harmless() {
    let history = closed_log(SEGMENT_BYTES, 24);
    let image = image_of(&history.disk);
    let mut rng = Rng::new(11);
    let mut opened = 0;
    for _ in 0..5_000 {
        let mut image = image.clone();
        for _ in 0..rng.between(1, 3) {
            let batch = rng.below(history.batches() as u64) as usize;
            let start = history.ends[batch];
            let end = history.ends[batch + 1];
            if start.segment != end.segment {
                continue;
            }
            let bytes = image.get_mut(&start.segment).unwrap();
            let record = &mut bytes[start.offset as usize..end.offset as usize];
            for _ in 0..rng.between(1, 3) {
                let byte = rng.between(4, record.len() as u64 - 1) as usize;
                record[byte] = [0, 1, 2, 0x7f, 0x80, 0xff, rng.any() as u8][rng.below(7) as usize];
            }
            seal(start.segment.0, start.offset, record);
        }
        let mut disk = disk_of(&image);
        if let Ok((mut store, _)) = Store::open(history.options, &mut disk) {
            store.apply(&batch("still", "alive"), &mut disk).unwrap();
            let (reopened, _) = Store::open(history.options, &mut disk).unwrap();
            assert_eq!(contents_of(&reopened, &disk), contents_of(&store, &disk));
            opened += 1;
        }
    }
    assert!(opened > 250, "{opened}");
}

#[test]
fn a_folder_of_garbage_is_cut_or_refused() {
    let mut rng = Rng::new(12);
    for _ in 0..300 {
        let mut image = Image::new();
        for _ in 0..rng.between(1, 4) {
            let most = if rng.below(9) == 0 { 100_000 } else { 200 };
            let length = rng.between(1, most);
            let file = FileId::log([0, 1, 2, 7, FileId::NUMBERS - 1][rng.below(5) as usize]);
            image.insert(file, (0..length).map(|_| rng.any() as u8 | 1).collect());
        }
        let bytes: usize = image.values().map(Vec::len).sum();
        let mut disk = disk_of(&image);
        let (store, recovery) = Store::open(LOG, &mut disk).unwrap();
        assert_eq!(store.view().versions, 0);
        assert_eq!(recovery.cut.map_or(0, |cut| cut.bytes), bytes as u64);
    }
}

/// Preallocated space, or space that a crash has left after the log, is not damage.
#[test]
fn zeros_after_the_log_are_a_clean_end() {
    let mut history = log(1 << 20);
    history.put("a", "1");
    history.close();
    let mut image = image_of(&history.disk);
    for bytes in image.values_mut() {
        bytes.resize(bytes.len() + 100_001, 0);
    }
    image.insert(FileId::log(2), vec![0; 5_000]);
    let mut disk = disk_of(&image);
    let (mut store, recovery) = Store::open(history.options, &mut disk).unwrap();
    assert_eq!(recovery, Recovery { records: 2, cut: None });
    assert_eq!(store.end(), history.store.end());
    store.apply(&batch("b", "2"), &mut disk).unwrap();
    let (reopened, recovery) = Store::open(history.options, &mut disk).unwrap();
    assert_eq!((recovery.records, recovery.cut), (3, None));
    assert_eq!(contents_of(&reopened, &disk), contents_of(&store, &disk));
}

/// Runs the pending verifications of segments, and returns their outcomes.
fn verifications(history: &mut History) -> Vec<(FileId, Outcome)> {
    let mut found = Vec::new();
    while let Some((id, job)) = history.store.next_job() {
        let Job::VerifySegment { segment, .. } = job else { panic!("{job:?}") };
        let result = job.run(&mut history.disk);
        let outcome = history.store.job_done(id, result, &mut history.disk);
        found.push((segment, outcome.expect("a verification has an outcome")));
    }
    found
}

#[test]
fn full_segments_are_verified_once_they_are_durable() {
    let mut history = log(SEGMENT_BYTES);
    for number in 0..24 {
        history.store.apply(&batch([number], [0; 60]), &mut history.disk).unwrap();
    }
    let segments = history.store.view().segments;
    assert!(segments.len() > 3);
    assert_eq!(verifications(&mut history), []);
    let end = history.store.end();
    history.disk.sync_log(end).unwrap();
    history.store.synced(end);
    let found = verifications(&mut history);
    let (last, full) = segments.split_last().unwrap();
    assert!(found.iter().map(|(segment, _)| segment).eq(full.iter().map(|(file, _)| file)));
    let mut records = 0;
    for (_, outcome) in found {
        match outcome {
            Outcome::Verified { records: found, damaged_at: None, .. } => records += found,
            other => panic!("{other:?}"),
        }
    }
    assert_eq!(verifications(&mut history), [], "once");
    let found = verify_segment(&history.disk, last.0, last.1);
    assert_eq!(found, Ok(JobResult::Verified { records: 24 - records, damaged_at: None }));
}

#[test]
fn a_verification_that_lacks_file_descriptors_is_repeated() {
    let mut history = log(SEGMENT_BYTES);
    history.put("a", vec![0; 300]);
    history.put("b", vec![0; 300]);
    let History { store, disk, .. } = &mut history;
    disk.sync_log(store.end()).unwrap();
    store.synced(store.end());

    let (id, verification) = store.next_job().expect("a full segment is durable");
    store.job_done(id, Err(DiskError::Exhausted(String::new())), disk);
    store.retry(disk);
    assert_eq!(store.next_job().map(|(_, job)| job), Some(verification));
}

#[test]
fn verification_ignores_a_segment_that_was_removed_meanwhile() {
    let mut history = log(SEGMENT_BYTES);
    history.put("a", vec![0; 300]);
    history.put("b", vec![0; 300]);
    let History { store, disk, .. } = &mut history;
    disk.sync_log(store.end()).unwrap();
    store.synced(store.end());
    let (verification, verify) = store.next_job().expect("a full segment is durable");
    assert!(matches!(verify, Job::VerifySegment { segment, .. } if segment == FileId::log(1)));
    store.flush();
    work(store, disk);
    let result = verify.run(disk);
    assert_eq!(result, Err(DiskError::NotFound), "its batches are in a table");
    assert_eq!(store.job_done(verification, result, disk), None);
}

#[test]
fn verification_reports_the_first_damaged_record() {
    let history = closed_log(SEGMENT_BYTES, 24);
    let (segment, _) = segment_with_several_batches(&history);
    let bytes = written(&history, segment);
    let inside: Vec<_> =
        history.ends.iter().filter(|end| end.segment == segment).map(|end| end.offset).collect();
    for offset in 0..bytes {
        let mut disk = history.disk.clone();
        disk.flip(segment, offset, 5).unwrap();
        // Later damage must not be reported instead.
        disk.flip(segment, bytes - 1, 6).unwrap();
        let records = inside.partition_point(|end| *end <= offset) as u64;
        // The damaged record begins where the previous one ends. The first record begins at 56.
        let start = inside.iter().rev().find(|end| **end <= offset).copied();
        let damaged_at = Some(start.unwrap_or(if offset < 56 { 0 } else { 56 }));
        assert_eq!(
            verify_segment(&disk, segment, bytes),
            Ok(JobResult::Verified { records, damaged_at })
        );
    }
    let mut short = image_of(&history.disk);
    let mut zeros = image_of(&history.disk);
    short.get_mut(&segment).unwrap().truncate(inside[0] as usize);
    zeros.get_mut(&segment).unwrap()[inside[0] as usize..].fill(0);
    for image in [short, zeros] {
        assert_eq!(
            verify_segment(&disk_of(&image), segment, bytes),
            Ok(JobResult::Verified { records: 1, damaged_at: Some(inside[0]) })
        );
    }
    assert_eq!(verify_segment(&history.disk, FileId::log(99), 1), Err(DiskError::NotFound));
}

#[test]
fn a_synced_file_that_ends_inside_a_record_is_not_torn() {
    let mut history = log(100_000);
    let mut rng = Rng::new(3);
    for _ in 0..20 {
        history.step(&Step::Batch(any_changes(&mut rng, 'k'))).unwrap();
        history.step(&Step::Sync).unwrap();
    }
    let mut image = image_of(&history.disk);
    let start = history.ends[10];
    image.get_mut(&start.segment).unwrap().truncate(start.offset as usize + 20);
    assert_eq!(damage(&image), Damage { fault: Fault::Short, at: start, lost: vec![(11, 11)] });
}

#[test]
fn after_a_clean_stop_the_loss_of_whole_records_is_noticed() {
    let mut history = closed_log(100_000, 20);
    let store = &mut history.store;
    let disk = &mut history.disk;
    store.record_end();
    work(store, disk);
    assert!(!store.is_recording_end());
    Store::open(LOG, &mut disk.clone()).unwrap();
    for start in &history.ends[1..20] {
        let mut image = image_of(&history.disk);
        image.get_mut(&start.segment).unwrap()[start.offset as usize..].fill(0);
        assert_eq!(damage(&image).at, *start);
    }
}
