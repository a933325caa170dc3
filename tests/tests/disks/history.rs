//! Runs the same random operations on both disks. Every result must be the same, and so must the files at the
//! end.

use std::fmt::Debug;

use kv_core::model::id::{FileId, LogPosition};
use kv_core::primitives::hash;
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::disk::{Disk, DiskError, JobDisk};

use super::machine::{Machine, Process};

#[test]
#[ignore = "slow"]
fn random_operations_have_the_same_results_on_both_disks() {
    for seed in 0..5 {
        let mut simulated = History::new(seed, MemoryDisk::default());
        let mut real = History::new(seed, Process::new());
        for step in 0..400 {
            let expected = simulated.step();
            let found = real.step();
            assert!(expected == found, "seed {seed}, step {step}: {expected:?}, not {found:?}");
        }
        assert!(simulated.contents() == real.contents(), "seed {seed}");
    }
}

/// Some files of each kind.
const FILES: [FileId; 7] = [
    FileId::log(1),
    FileId::log(2),
    FileId::log(3),
    FileId::table(1),
    FileId::table(2),
    FileId::MANIFEST_SLOTS[0],
    FileId::RESERVE,
];

struct History<M> {
    rng: Rng,
    machine: M,
    /// The position after the last record in the first log segment, where a store would write the next one.
    end: u64,
    crashes: u64,
}

impl<M: Machine> History<M> {
    fn new(seed: u64, machine: M) -> Self {
        Self { rng: Rng::new(seed), machine, end: 0, crashes: 0 }
    }

    /// Runs a random operation and returns its result as text.
    fn step(&mut self) -> String {
        let file = FILES[self.rng.below(FILES.len() as u64) as usize];
        let at = self.rng.below(150_000);
        let room = self.rng.below(150_000);
        let short = self.rng.below(400);
        let long = [short, short, short, short * 300][self.rng.below(4) as usize];
        let record = vec![self.rng.below(255) as u8 + 1; long as usize];
        let choice = self.rng.below(40);
        let disk = match self.rng.below(2) {
            0 => self.machine.disk(),
            _ => self.machine.job_disk(),
        };
        // The store leaves no holes in its reserve, and a real disk takes a reserve with holes for an empty one.
        let at = if file == FileId::RESERVE { at.min(disk.len(file).unwrap_or(0)) } else { at };
        match choice {
            0..=3 => described("create", disk.create(file, room)),
            4..=6 => described("append", disk.append(file, &record)),
            7..=10 => described("write", disk.write_at(file, at, &record)),
            11..=24 => {
                let at = self.end;
                self.end = (at + long) % 140_000;
                described("follow", self.machine.disk().write_at(FILES[0], at, &record))
            }
            25..=28 => {
                described("read", disk.read_at(file, at, long).map(|bytes| hash::of(&bytes)))
            }
            29 => described("length", disk.len(file)),
            30 => described("truncate", disk.truncate(file, at)),
            31 => described("remove", disk.remove(file)),
            32 => described("list", disk.list()),
            33 => described("sync", disk.sync(file)),
            34..=38 => {
                let upto = LogPosition { segment: FILES[short as usize % 3], offset: at };
                described("sync log", self.machine.sync_log(upto))
            }
            _ => {
                self.sync_all();
                self.machine.crash();
                described("crash", Ok(self.contents()))
            }
        }
    }

    fn sync_all(&mut self) {
        let everything = LogPosition { segment: FILES[2], offset: u64::MAX };
        self.machine.sync_log(everything).unwrap();
        for file in self.machine.disk().list().unwrap() {
            self.machine.job_disk().sync(file).unwrap();
        }
        // A removed file cannot reappear after a new file has been synced.
        self.crashes += 1;
        let new = FileId::table(100 + self.crashes);
        self.machine.disk().create(new, 0).unwrap();
        self.machine.job_disk().sync(new).unwrap();
    }

    fn contents(&mut self) -> Vec<(FileId, Vec<u8>)> {
        let disk = self.machine.disk();
        let content =
            |file: FileId| (file, disk.read_at(file, 0, disk.len(file).unwrap()).unwrap());
        disk.list().unwrap().into_iter().map(content).collect()
    }
}

fn described(what: &str, result: Result<impl Debug, DiskError>) -> String {
    format!("{what} {result:?}")
}
