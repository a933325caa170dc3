//! Newtypes for ids and counters, so that no two of them can be mixed up.
//!
//! A node has three identities. Its [`NodeId`] follows from its name and survives a wiped disk. Its [`Incarnation`] is
//! created when its data folder is formatted, and names the node as the author of writes. Its [`BootCount`] says how
//! often that folder has been opened.
//!
//! Most ids are plain numbers. Two pack several values into one: a [`MessageId`] also says how much of the sender's log
//! was durable, and a [`FileId`] combines the kind of a file with its number.

use alloc::format;
use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

use crate::model::time::Wall;
use crate::primitives::hash;

macro_rules! identifiers {
    ($($(#[$doc:meta])* $name:ident($inner:ty);)*) => {$(
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
        pub struct $name(pub $inner);
    )*};
}

identifiers! {
    /// A node. The id is a stable hash of the node's name, so nobody has to assign ids.
    NodeId(u64);
    /// A formatted data folder: a random number, new after every wipe or restore.
    Incarnation(u64);
    /// How often a data folder has been opened, counted from 1.
    BootCount(u64);
    /// A cluster: a random number, drawn by the node that founds it.
    ClusterId(u64);
    /// The version of a cluster's layout, counted from 1.
    Epoch(u64);
    /// A partition of the eventual keyspace, counted from 0.
    PartitionId(u16);
    /// A shard of the strong keyspace, counted from 0.
    ShardId(u32);
    /// A client request, unique among the open requests of one node.
    RequestId(u64);
    /// A message, unique among the last 4,096 of its sender. The low 12 bits count messages, and the upper bits say how
    /// far the sender's log was durable.
    MessageId(u64);
    /// A background job of the store, such as a flush, unique among the jobs of one node since it was opened.
    JobId(u64);
    /// A read of a block in the background, unique among those of one node since it was opened.
    PrefetchId(u64);
    /// A file on a node's disk: its [`FileKind`], and its number among files of that kind.
    FileId(u64);
    /// An event, unique among the events of one node since it was opened.
    EventId(u64);
    /// A Raft group. Group 0 is the metadata group, and each shard has one of its own.
    GroupId(u64);
    /// A term of a Raft group, counted from 1. Zero stands for the time before the first election.
    Term(u64);
    /// The position of an entry in a Raft log, counted from 1. Zero stands before the first entry.
    Index(u64);
    /// Counts the changes of a shard of the strong keyspace. An empty shard has revision 1.
    Revision(u64);
    /// A lease of the strong keyspace. The lease belongs to the shard `id % number of shards`.
    LeaseId(u64);
    /// The version of the sharding of the causal keyspace. Zero stands for the time before its first use.
    Generation(u64);
    /// A period in the life of a Raft group. A new era begins when the group is recovered from a lost majority, and is
    /// named by the epoch of that recovery. The first era is zero. Replicas of different eras ignore each other.
    Era(u64);
}

impl MessageId {
    /// The number of low bits that count messages.
    const COUNT_BITS: u32 = 12;

    /// The id of a node's `count`th message.
    ///
    /// `durable_seq` is the sequence number of a batch up to which the node's log is durable. The receiver remembers
    /// that number. If the sender later has a shorter log, its data folder has gone back in time.
    #[must_use]
    pub const fn new(durable_seq: u64, count: u64) -> Self {
        Self(durable_seq << Self::COUNT_BITS | (count % (1 << Self::COUNT_BITS)))
    }

    /// The sequence number of a batch that the sender had made durable.
    #[must_use]
    pub const fn durable_seq(self) -> u64 {
        self.0 >> Self::COUNT_BITS
    }
}

impl Generation {
    /// The first generation. No write precedes it.
    pub const FIRST: Self = Self(1);
}

impl Term {
    /// The next term.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }
}

impl Index {
    /// The next position.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// The previous position. Zero stays zero.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

impl Revision {
    /// The revision of an empty shard.
    pub const FIRST: Self = Self(1);

    /// The next revision.
    #[must_use]
    pub const fn next(self) -> Self {
        Self(self.0.saturating_add(1))
    }

    /// JavaScript holds a number exactly only below this one, and would confuse later revisions with each other.
    pub const EXACT_END: Self = Self(1 << 53);

    /// A shard may jump only to a revision below this one, which leaves room for 10¹⁵ changes below [`Self::EXACT_END`].
    pub const JUMP_END: Self = Self(8_000_000_000_000_000);

    /// Like [`Self::after_loss`], but a shard that is below [`Self::EXACT_END`] keeps at least half of its room.
    #[must_use]
    pub fn after_restore(self, now: Wall) -> Self {
        let revision = self.after_loss(Self::usable_clock(now));
        if self < Self::EXACT_END {
            revision.min(Self((self.0 + Self::EXACT_END.0).div_ceil(2)))
        } else {
            revision
        }
    }

    /// The time to pass to [`Self::after_loss`]: `now`, or zero if a jump to that time would leave too little room.
    #[must_use]
    pub const fn usable_clock(now: Wall) -> Wall {
        if now.0 < Self::JUMP_END.0 { now } else { Wall(0) }
    }

    /// The revision with which a shard continues after a restore or a recovery. `self` is the last revision that has
    /// survived. Clients may have seen later revisions, so the shard must not use those again for other values.
    ///
    /// The new revision is the time in microseconds. No shard changes once per microsecond, so the clock is ahead of
    /// every revision used before, even by an earlier restore of the same backup. If the clock is too early or absurdly
    /// late, a fixed number of revisions is skipped instead.
    #[must_use]
    pub const fn after_loss(self, now: Wall) -> Self {
        /// The year 2255, in microseconds since 1970.
        const ABSURDLY_LATE: u64 = 1 << 53;
        const SKIPPED_REVISIONS: u64 = 1 << 40;

        let is_clock_usable = self.0 < now.0 && now.0 < ABSURDLY_LATE;
        if is_clock_usable { Self(now.0) } else { Self(self.0.saturating_add(SKIPPED_REVISIONS)) }
    }

    /// The previous revision. Zero stays zero.
    #[must_use]
    pub const fn previous(self) -> Self {
        Self(self.0.saturating_sub(1))
    }
}

/// A node with one data folder, as a Raft group identifies it. A node that returns with an empty folder is
/// another replica: it has forgotten its votes and its log, and must not pass for the one that had them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Replica {
    /// Derived from the node's name, so it stays the same when the disk is replaced.
    pub node: NodeId,
    /// The identity of the node's data folder.
    pub incarnation: Incarnation,
}

impl NodeId {
    /// The id of the node with this name.
    #[must_use]
    pub fn of_name(name: &str) -> Self {
        Self(hash::of(name.as_bytes()))
    }
}

/// The purpose of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum FileKind {
    /// A segment of the write-ahead log.
    Log,
    /// A sorted table.
    Table,
    /// One of the two slots of the manifest, which records the tables of the store.
    Manifest,
    /// Space that is kept free for when the disk is full.
    Reserve,
}

/// An id is `kind * NUMBERS + number`.
impl FileId {
    // The number of each `FileKind` in an id.
    const LOG_KIND: u64 = 0;
    const TABLE_KIND: u64 = 1;
    const MANIFEST_KIND: u64 = 2;
    const RESERVE_KIND: u64 = 3;

    /// The two slots of the manifest.
    pub const MANIFEST_SLOTS: [Self; 2] =
        [Self::of(Self::MANIFEST_KIND, 0), Self::of(Self::MANIFEST_KIND, 1)];
    /// The file that keeps space free for when the disk is full.
    pub const RESERVE: Self = Self::of(Self::RESERVE_KIND, 0);
    /// File numbers are smaller than this, so that JavaScript can represent every id exactly.
    pub const NUMBERS: u64 = 1 << 48;
    /// A file with this number or a higher one was not created by the store, because no disk lasts long enough to
    /// reach it. The store ignores such files when it looks for the next free number.
    pub const FOREIGN: u64 = Self::NUMBERS / 2;

    /// The log segment with this number.
    #[must_use]
    pub const fn log(number: u64) -> Self {
        Self::of(Self::LOG_KIND, number)
    }

    /// The table with this number.
    #[must_use]
    pub const fn table(number: u64) -> Self {
        Self::of(Self::TABLE_KIND, number)
    }

    /// The purpose of the file, or `None` if this release does not know it.
    #[must_use]
    pub fn kind(self) -> Option<FileKind> {
        match self.0 / Self::NUMBERS {
            Self::LOG_KIND => Some(FileKind::Log),
            Self::TABLE_KIND => Some(FileKind::Table),
            Self::MANIFEST_KIND => Some(FileKind::Manifest),
            Self::RESERVE_KIND => Some(FileKind::Reserve),
            _ => None,
        }
    }

    /// The number of the file among those of its kind.
    #[must_use]
    pub fn number(self) -> u64 {
        self.0 % Self::NUMBERS
    }

    /// The name of the file in a data folder.
    #[must_use]
    pub fn name(self) -> String {
        let number = self.number();
        match self.kind() {
            Some(FileKind::Log) => format!("{number:016}.log"),
            Some(FileKind::Table) => format!("{number:016}.sst"),
            Some(FileKind::Manifest) => format!("{number}.root"),
            Some(FileKind::Reserve) => "reserve".into(),
            None => format!("{}.file", self.0),
        }
    }

    const fn of(kind: u64, number: u64) -> Self {
        debug_assert!(number < Self::NUMBERS, "the number must fit into the id");
        Self(kind * Self::NUMBERS + number)
    }
}

impl fmt::Display for FileId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let number = self.number();
        match self.kind() {
            Some(FileKind::Log) => write!(f, "log segment {number}"),
            Some(FileKind::Table) => write!(f, "table {number}"),
            Some(FileKind::Manifest) => write!(f, "root {number}"),
            Some(FileKind::Reserve) => f.write_str("the reserve"),
            None => write!(f, "file {}", self.0),
        }
    }
}

impl fmt::Display for NodeId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for Incarnation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

impl fmt::Display for ClusterId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016x}", self.0)
    }
}

/// A position in the write-ahead log of a node. It covers everything appended before it. The positions
/// of a node only grow.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LogPosition {
    /// The file of the segment. Later segments have greater ids.
    pub segment: FileId,
    /// The offset in the segment, in bytes.
    pub offset: u64,
}

impl LogPosition {
    /// The position before everything. An output that depends on it may leave at once.
    pub const START: Self = Self { segment: FileId(0), offset: 0 };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_restore_leaves_room_below_the_end_of_exact_numbers() {
        let end = Revision::EXACT_END.0;
        let today = 1_800_000_000_000_000;
        assert_eq!(Revision(7).after_restore(Wall(today)), Revision(today));

        for saved in [7, today, Revision::JUMP_END.0, end - (1 << 40), end - 1_000] {
            for now in [0, today, Revision::JUMP_END.0, end - 1, u64::MAX] {
                let Revision(restored) = Revision(saved).after_restore(Wall(now));
                assert!(
                    saved < restored && end - saved <= 2 * (end - restored) + 1,
                    "{saved} {now}"
                );
            }
        }
    }
}
