//! Tests of the disk in memory and of its faults.

use alloc::collections::BTreeSet;

use super::*;

const LOG: FileId = FileId::log(1);
const TABLE: FileId = FileId::table(1);

fn upto(offset: u64) -> LogPosition {
    LogPosition { segment: LOG, offset }
}

fn read_all(disk: &MemoryDisk, file: FileId) -> Option<Vec<u8>> {
    disk.len(file).ok().map(|length| disk.read_at(file, 0, length).unwrap())
}

/// What crashes leave of a file, and how often. What survives one crash also survives the next.
fn left_of(disk: &MemoryDisk, file: FileId) -> BTreeMap<Option<Vec<u8>>, u32> {
    let mut left = BTreeMap::new();
    for seed in 0..600 {
        let mut disk = disk.clone();
        disk.crash(&mut Rng::new(seed));
        let now = read_all(&disk, file);
        assert_eq!(disk.used(), disk.files.values().map(|file| file.now().len()).sum::<u64>());
        disk.crash(&mut Rng::new(seed + 1));
        assert_eq!(read_all(&disk, file), now);
        *left.entry(now).or_insert(0) += 1;
    }
    left
}

/// Builds a run of sectors, each filled with one of the given bytes.
fn sectors(bytes: &[u8]) -> Vec<u8> {
    bytes.iter().flat_map(|byte| [*byte; SECTOR as usize]).collect()
}

#[test]
fn writes_lost_in_a_crash_are_counted() {
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 3 * SECTOR).unwrap();
    disk.sync(LOG).unwrap();
    disk.crash(&mut Rng::new(0));
    assert_eq!(disk.crash_damage(), CrashDamage::default(), "everything was synced");
    // The first write does not count as lost, because the second one replaced it.
    disk.write_at(LOG, 0, &sectors(b"xyz")).unwrap();
    disk.write_at(LOG, 0, &sectors(b"abc")).unwrap();
    let written = sectors(b"abc");
    let mut kinds = BTreeSet::new();
    for seed in 0..200 {
        let mut disk = disk.clone();
        disk.crash(&mut Rng::new(seed));
        let left = read_all(&disk, LOG).unwrap();
        let pairs = written.chunks(SECTOR as usize).zip(left.chunks(SECTOR as usize));
        let kept = pairs.filter(|(written, found)| written == found).count();
        let damage = match kept {
            3 => CrashDamage::default(),
            0 => CrashDamage { torn: 0, lost: 2 },
            _ => CrashDamage { torn: 2, lost: 0 },
        };
        assert_eq!(disk.crash_damage(), damage, "seed {seed}");
        disk.wipe();
        assert_eq!((disk.crash_damage(), disk.used()), (damage, 0));
        kinds.insert(kept);
    }
    assert_eq!(kinds.into_iter().collect::<Vec<_>>(), [0, 1, 2, 3]);
    let mut new = MemoryDisk::default();
    new.create(LOG, 0).unwrap();
    new.append(LOG, b"never there").unwrap();
    let damage = (0..50).find_map(|seed| {
        let mut disk = new.clone();
        disk.crash(&mut Rng::new(seed));
        read_all(&disk, LOG).is_none().then_some(disk.crash_damage())
    });
    assert_eq!(damage, Some(CrashDamage { torn: 0, lost: 1 }));
}

#[test]
fn impossible_operations_fail() {
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 3).unwrap();
    assert_eq!(disk.create(LOG, 0), Err(DiskError::Exists));
    assert_eq!(disk.append(TABLE, b"x"), Err(DiskError::NotFound));
    assert_eq!(disk.sync(TABLE), Err(DiskError::NotFound));
    assert_eq!(disk.read_at(LOG, 1, 3), Err(DiskError::OutOfBounds));
    assert_eq!(disk.read_at(LOG, u64::MAX, 2), Err(DiskError::OutOfBounds));
    assert_eq!(disk.truncate(LOG, 4), Err(DiskError::OutOfBounds));
    disk.remove(LOG).unwrap();
    assert_eq!(disk.remove(LOG), Err(DiskError::NotFound));
    assert_eq!(disk.list(), Ok(Vec::new()));
}

#[test]
fn any_subset_of_the_unsynced_sectors_may_survive_a_crash() {
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 4 * SECTOR).unwrap();
    disk.write_at(LOG, 0, &sectors(b"abcd")).unwrap();
    disk.sync_log(upto(4 * SECTOR)).unwrap();
    disk.write_at(LOG, SECTOR, &sectors(b"BCD")).unwrap();
    let left = left_of(&disk, LOG);
    let possible = ["abcd", "abcD", "abCd", "abCD", "aBcd", "aBcD", "aBCd", "aBCD"];
    for possible in possible {
        assert!(left.contains_key(&Some(sectors(possible.as_bytes()))), "{possible}");
    }
    assert_eq!(left.len(), possible.len());
}

#[test]
fn a_sector_may_survive_with_only_its_earlier_writes() {
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 8).unwrap();
    disk.sync_log(upto(0)).unwrap();
    disk.write_at(LOG, 0, b"one").unwrap();
    disk.write_at(LOG, 3, b"two").unwrap();
    let left = left_of(&disk, LOG);
    let possible = [&b"\0\0\0\0\0\0\0\0"[..], b"one\0\0\0\0\0", b"onetwo\0\0"];
    assert!(left.keys().flatten().eq(possible), "{left:?}");
}

#[test]
fn unsynced_growth_may_be_zeros_or_missing() {
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 0).unwrap();
    disk.append(LOG, b"durable").unwrap();
    disk.sync_log(upto(7)).unwrap();
    disk.append(LOG, b"lost").unwrap();
    let left = left_of(&disk, LOG);
    for left in left.keys().flatten() {
        let (durable, later) = left.split_at(7);
        assert_eq!(durable, b"durable");
        let lost = later.iter().all(|byte| *byte == 0);
        assert!(lost || b"lost".starts_with(later), "{later:?}");
    }
    assert_eq!(left.len(), 9, "every length, with zeros and without");
}

#[test]
fn a_log_sync_covers_all_earlier_bytes_but_no_tables() {
    let later = FileId::log(2);
    let mut disk = MemoryDisk::default();
    for file in [LOG, later, FileId::log(3), TABLE] {
        disk.create(file, 0).unwrap();
        disk.append(file, b"abcd").unwrap();
    }
    disk.sync_log(LogPosition { segment: later, offset: 2 }).unwrap();
    assert_eq!(left_of(&disk, LOG).len(), 1);
    let left = left_of(&disk, later);
    assert!(left.keys().all(|left| left.as_ref().unwrap().starts_with(b"ab")));
    assert_eq!(left.len(), 5, "abcd, and two lengths with zeros or without: {left:?}");
    assert!(left_of(&disk, FileId::log(3)).len() > 1);
    assert!(left_of(&disk, TABLE).contains_key(&None));
    disk.sync(TABLE).unwrap();
    assert_eq!(left_of(&disk, TABLE).len(), 1);
}

#[test]
fn a_crash_may_undo_the_creation_or_removal_of_a_file() {
    let mut disk = MemoryDisk::default();
    disk.create(TABLE, 0).unwrap();
    disk.append(TABLE, b"old").unwrap();
    assert!(left_of(&disk, TABLE).contains_key(&None));
    disk.sync(TABLE).unwrap();
    disk.remove(TABLE).unwrap();
    assert!(left_of(&disk, TABLE).into_keys().eq([None, Some(b"old".to_vec())]));
    disk.create(TABLE, 0).unwrap();
    disk.append(TABLE, b"new").unwrap();
    let left = left_of(&disk, TABLE);
    for possible in [None, Some(b"old".to_vec()), Some(b"new".to_vec())] {
        assert!(left.contains_key(&possible), "{possible:?}");
    }
    let other = FileId::table(2);
    disk.remove(TABLE).unwrap();
    disk.create(other, 0).unwrap();
    disk.sync(other).unwrap();
    assert!(left_of(&disk, TABLE).into_keys().eq([None]), "the folder was synced");
}

#[test]
fn truncated_bytes_can_reappear_until_the_next_sync() {
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 0).unwrap();
    disk.append(LOG, b"old tail").unwrap();
    disk.sync_log(upto(8)).unwrap();
    disk.truncate(LOG, 3).unwrap();
    disk.append(LOG, b" new").unwrap();
    let left = left_of(&disk, LOG);
    for possible in [&b"old tail"[..], b"old", b"old new"] {
        assert!(left.contains_key(&Some(possible.to_vec())), "{left:?}");
    }
    assert!(!left.contains_key(&Some(b"old tai".to_vec())), "no partial truncation: {left:?}");
    disk.sync_log(upto(7)).unwrap();
    assert!(left_of(&disk, LOG).into_keys().eq([Some(b"old new".to_vec())]));
}

#[test]
fn a_full_disk_writes_what_fits_and_recovers() {
    let mut disk = MemoryDisk::default();
    disk.limit(Some(10));
    disk.create(LOG, 6).unwrap();
    assert_eq!(disk.create(TABLE, 5), Err(DiskError::Full));
    disk.create(TABLE, 0).unwrap();
    assert_eq!(disk.append(TABLE, b"table"), Err(DiskError::Full));
    assert_eq!(read_all(&disk, TABLE), Some(b"tabl".to_vec()));
    disk.write_at(LOG, 2, b"room").unwrap();
    assert_eq!(disk.write_at(LOG, 3, b"more"), Err(DiskError::Full));
    assert_eq!(read_all(&disk, LOG), Some(b"\0\0rmor".to_vec()));
    assert_eq!(disk.used(), 10);
    disk.truncate(TABLE, 1).unwrap();
    disk.append(TABLE, b"hat").unwrap();
    disk.remove(TABLE).unwrap();
    disk.append(LOG, b"room").unwrap();
    disk.limit(None);
    disk.append(LOG, b"more").unwrap();
    assert_eq!((disk.used(), disk.len(LOG)), (14, Ok(14)));
}

#[test]
fn without_power_everything_fails_until_the_restart() {
    let no_power = || DiskError::Io("the power has failed".into());
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 8).unwrap();
    disk.fail_power_after(2);
    disk.write_at(LOG, 0, b"one").unwrap();
    disk.sync_log(upto(3)).unwrap();
    assert_eq!(disk.operations(), 3);
    assert_eq!(disk.write_at(LOG, 3, b"two"), Err(no_power()));
    assert_eq!(disk.sync_log(upto(6)), Err(no_power()));
    assert_eq!(disk.read_at(LOG, 0, 1), Err(no_power()));
    assert_eq!((disk.list(), disk.len(LOG)), (Err(no_power()), Err(no_power())));
    assert_eq!(disk.operations(), 3, "none of these was carried out");
    disk.crash(&mut Rng::new(1));
    assert_eq!(read_all(&disk, LOG), Some(b"one\0\0\0\0\0".to_vec()));
}

#[test]
fn writes_of_a_failed_sync_never_become_durable() {
    let mut disk = MemoryDisk::default();
    disk.create(LOG, 6).unwrap();
    disk.sync_log(upto(0)).unwrap();
    disk.write_at(LOG, 0, b"one").unwrap();
    disk.fail_next_sync();
    assert!(disk.sync_log(upto(3)).is_err());
    disk.write_at(LOG, 3, b"two").unwrap();
    disk.sync_log(upto(6)).unwrap();
    assert_eq!(read_all(&disk, LOG), Some(b"onetwo".to_vec()));
    assert!(left_of(&disk, LOG).into_keys().eq([Some(b"\0\0\0two".to_vec())]));
}

#[test]
fn bits_can_be_flipped_and_sectors_made_unreadable() {
    let mut disk = MemoryDisk::default();
    disk.create(TABLE, 0).unwrap();
    disk.append(TABLE, &sectors(b"abc")).unwrap();
    disk.sync(TABLE).unwrap();
    disk.flip(TABLE, SECTOR, 0).unwrap();
    assert_eq!(disk.flip(TABLE, 3 * SECTOR, 0), Err(DiskError::OutOfBounds));
    assert_eq!(disk.flip(LOG, 0, 0), Err(DiskError::NotFound));
    disk.crash(&mut Rng::new(1));
    assert_eq!(disk.read_at(TABLE, SECTOR, 2), Ok(b"cb".to_vec()));

    disk.fail_reads(TABLE, SECTOR + 100);
    assert!(matches!(disk.read_at(TABLE, SECTOR - 1, 2), Err(DiskError::Io(_))));
    assert!(matches!(disk.read_at(TABLE, 2 * SECTOR - 1, 1), Err(DiskError::Io(_))));
    assert_eq!(disk.read_at(TABLE, 0, SECTOR), Ok(sectors(b"a")));
    assert_eq!(disk.read_at(TABLE, 2 * SECTOR, SECTOR), Ok(sectors(b"c")));
}

#[test]
fn the_durable_contents_change_only_with_their_version() {
    for seed in 0..200 {
        let mut rng = Rng::new(seed);
        let mut disk = MemoryDisk::default();
        let contents = |disk: &MemoryDisk| {
            let files = disk.durable().files;
            let content = |file: &File| file.now().read_at(0, file.now().len());
            files.iter().map(|(id, file)| (*id, content(file))).collect::<Vec<_>>()
        };
        let mut version = disk.durable_version();
        let mut before = contents(&disk);
        for _ in 0..100 {
            let file = if rng.below(2) == 0 { LOG } else { FileId::table(rng.below(3)) };
            // The disk refuses operations that are not possible.
            drop(match rng.below(9) {
                0 => disk.create(file, rng.below(3) * SECTOR),
                1 | 2 => disk.append(file, &sectors(b"ab")),
                3 => disk.write_at(file, 0, b"begin"),
                4 => disk.truncate(file, SECTOR),
                5 => disk.sync(file),
                6 => disk.sync_log(upto(rng.below(4) * SECTOR)),
                7 => disk.remove(file),
                _ => disk.flip(file, 3, 1),
            });
            if rng.below(20) == 0 {
                disk.crash(&mut rng);
            }
            let now = contents(&disk);
            assert!(now == before || disk.durable_version() > version, "seed {seed}");
            (version, before) = (disk.durable_version(), now);
        }
    }
}
