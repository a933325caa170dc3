//! Damage to durable data: flipped bits, unreadable sectors and misdirected reads.
//!
//! The store must notice damage. Before a bit is flipped, the harness therefore checks that the damaged disk
//! is either refused or complete. One case is left out, because no log can detect it: damage to the last
//! record looks like a torn write, unless a later record proves that it was durable.

use kv_core::model::id::{FileId, FileKind, LogPosition};
use kv_core::raft::Opened;
use kv_core::storage::Store;
use kv_core::storage::disk::Disk as _;
use kv_core::storage::disk::memory::MemoryDisk;

use super::host::Host;
use super::process::{ProcessError, STORE};
use super::state_machine::StateMachine;

/// A kind of damage.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Damage {
    /// A bit flips in the log.
    LogBit,
    /// A bit flips in a table.
    TableBit,
    /// A sector of the log or of a table becomes unreadable.
    Sector,
    /// The next read of a table returns bytes from another place.
    Misread,
}

impl Damage {
    /// The name under which it is counted.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::LogBit => "flipped bit in a log",
            Self::TableBit => "flipped bit in a table",
            Self::Sector => "unreadable sector",
            Self::Misread => "misdirected read",
        }
    }
}

/// How many bits to try until one is found that changes what can be read.
const BITS_TRIED: u32 = 8;

impl Host {
    /// Damages durable data. Returns false if there was none to damage.
    pub(crate) fn damage(&mut self, damage: Damage) -> bool {
        let done = match damage {
            Damage::LogBit => self.flip(FileKind::Log),
            Damage::TableBit => self.flip(FileKind::Table),
            Damage::Sector => match self.any_place(|_| true) {
                Some((file, offset)) => {
                    self.disk.fail_reads(file, offset);
                    true
                }
                None => false,
            },
            Damage::Misread if self.disk.has_tables() => {
                self.disk.misread_next_table();
                true
            }
            Damage::Misread => false,
        };
        self.damaged |= done;
        self.invalidate_image();
        done
    }

    /// Flips a bit in the middle of the log that is proven to be durable.
    pub(crate) fn flip_proven_bit(&mut self) {
        let LogPosition { segment, offset } = self.proven_durable;
        self.disk.flip(segment, offset / 2, 0).expect("part of the log is durable");
        self.damaged = true;
        self.invalidate_image();
    }

    /// Flips a bit, preferably one that changes what can be read.
    fn flip(&mut self, kind: FileKind) -> bool {
        let before = self.contents(self.disk.durable()).ok();
        let mut harmless = None;
        for _ in 0..BITS_TRIED {
            let Some((file, offset)) = self.any_place(|of| of == kind) else { return false };
            let bit = self.rng.below(8) as u8;
            let mut damaged = self.disk.durable();
            damaged.flip(file, offset, bit).expect("the file is long enough");
            match self.contents(damaged) {
                Err(_) => {
                    return self.disk.flip(file, offset, bit).is_ok();
                }
                Ok(after) if Some(&after) == before.as_ref() => {
                    harmless = Some((file, offset, bit));
                }
                Ok(_) => {
                    let at = LogPosition { segment: file, offset };
                    let noticed = kind != FileKind::Log || self.proven_durable <= at;
                    assert!(noticed, "damaged durable data was taken for a torn write, at {at:?}");
                }
            }
        }
        harmless.is_some_and(|(file, offset, bit)| self.disk.flip(file, offset, bit).is_ok())
    }

    /// A random place in the durable bytes of a log or table.
    fn any_place(&mut self, kind: impl Fn(FileKind) -> bool) -> Option<(FileId, u64)> {
        let disk = self.disk.durable();
        let mut files = disk.list().expect("the disk has power");
        files.retain(|file| {
            let of = file.kind().filter(|of| matches!(of, FileKind::Log | FileKind::Table));
            of.is_some_and(&kind) && self.disk.len(*file).is_ok()
        });
        let which = self.rng.any().checked_rem(files.len() as u64)?;
        let file = files[which as usize];
        let bytes = disk.len(file).ok()?.min(self.disk.len(file).ok()?);
        Some((file, self.rng.any().checked_rem(bytes)?))
    }

    /// Everything that a process would read from a disk, or the error that would stop it.
    fn contents(&self, mut disk: MemoryDisk) -> Result<String, ProcessError> {
        let (mut store, _) = Store::open(STORE, &mut disk).map_err(ProcessError::new)?;
        let mut contents = String::new();
        for id in Opened::list(&store, &disk).map_err(ProcessError::new)? {
            let opened = Opened::read(id, self.replica(), &store, &disk);
            let state_machine =
                store.get(&StateMachine::key(id), &disk).map_err(ProcessError::new)?;
            let opened = opened.map_err(ProcessError::new)?;
            contents += &format!("{opened:?} {:?}\n", state_machine.map(|(bytes, _)| bytes));
        }
        Ok(contents)
    }
}
