//! The quorum rules of `eventual`: which owners of a partition must answer a request, and how many of them.
//!
//! Reads, writes, scans and `kv status` all use these rules, so the status says what requests get. They are generic
//! over the name of a member, because requests know members by their ids, and the status by their positions in a list.
//!
//! Usually, a request needs R or W of the owners. While a partition [moves](super::moves), it may need that many of two
//! sets of owners.

use alloc::vec::Vec;

/// Some members, of which a number must answer.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Need<Member> {
    /// The members whose answers count.
    pub members: Vec<Member>,
    /// How many of them must answer.
    pub answers: u64,
}

impl<Member> Need<Member> {
    /// Needs `wanted` answers, or those of all members if there are fewer.
    fn at_most(wanted: u64, members: Vec<Member>) -> Self {
        Self { answers: wanted.min(members.len() as u64), members }
    }
}

/// All that one request needs.
#[derive(Clone, Debug)]
pub struct Needs<Member> {
    /// What it needs of the [readers](CountedOwners::readers).
    pub of_readers: Need<Member>,
    /// What it needs in addition while the partition moves.
    pub of_others: Option<Need<Member>>,
}

impl<Member> Needs<Member> {
    /// The needs, one after the other.
    pub fn each(self) -> impl Iterator<Item = Need<Member>> {
        core::iter::once(self.of_readers).chain(self.of_others)
    }
}

/// The owners of one partition whose answers count.
#[derive(Clone, Debug)]
pub struct CountedOwners<Member> {
    /// The owners that hold the partition's keys. They count for every request.
    pub readers: Vec<Member>,
    /// While requests need both the old and the new owners: the set that is not `readers`. Otherwise empty.
    pub others: Vec<Member>,
    /// The members that count for a write if there are fewer than W readers, as after the loss of a disk. This keeps
    /// the write on W disks. Empty if the readers are enough for any write.
    pub reserve: Vec<Member>,
    /// N, the number of replicas.
    pub replicas: u64,
    /// The N under which the readers were written to. It exceeds `replicas` while a move lowers N.
    pub replicas_before: u64,
}

impl<Member> CountedOwners<Member> {
    /// The owners of a partition that is not moving.
    #[must_use]
    pub fn at_rest(owners: Vec<Member>, replicas: u64) -> Self {
        Self {
            readers: owners,
            others: Vec::new(),
            reserve: Vec::new(),
            replicas,
            replicas_before: replicas,
        }
    }

    /// Counts only the first owners of each set, for a request that limits N.
    #[must_use]
    pub fn limited_to(mut self, owners: usize) -> Self {
        self.readers.truncate(owners);
        self.others.truncate(owners);
        self.reserve.truncate(owners);
        self
    }

    /// What a read or a scan needs.
    #[must_use]
    pub fn for_read(self, read_quorum: u64, write_quorum: u64) -> Needs<Member> {
        let of_readers = self.answers_of_readers(read_quorum, write_quorum);
        let has_others = !self.others.is_empty();
        Needs {
            of_readers: Need::at_most(of_readers, self.readers),
            of_others: has_others.then(|| Need::at_most(read_quorum, self.others)),
        }
    }

    /// What a write needs, apart from the read that a write without a context begins with.
    #[must_use]
    pub fn for_write(self, write_quorum: u64) -> Needs<Member> {
        let has_too_few_readers = (self.readers.len() as u64) < write_quorum;
        let uses_reserve = self.others.is_empty() && has_too_few_readers;
        let others = if uses_reserve { self.reserve } else { self.others };
        let has_others = !others.is_empty();
        Needs {
            of_readers: Need::at_most(write_quorum, self.readers),
            of_others: has_others.then(|| Need::at_most(write_quorum, others)),
        }
    }

    /// The least that the read before a put needs. If W < R, it settles for W answers, because a value that it misses
    /// is not lost, but stays as a sibling.
    #[must_use]
    pub fn for_read_before_put(self, read_quorum: u64, write_quorum: u64) -> Needs<Member> {
        let mut needs = self.for_read(read_quorum, write_quorum);
        if write_quorum < read_quorum {
            for need in core::iter::once(&mut needs.of_readers).chain(&mut needs.of_others) {
                need.answers = need.answers.min(write_quorum);
            }
        }
        needs
    }

    /// How many of the readers must answer a read. Usually that is the read quorum.
    ///
    /// While a move lowers N, the readers are the larger set of old owners. If the quorums are meant to overlap, more
    /// of those must answer. For example, from 5 to 3 replicas with W = 2, a write may be on only two of five, so a
    /// read needs four.
    #[must_use]
    pub fn answers_of_readers(&self, read_quorum: u64, write_quorum: u64) -> u64 {
        let quorums_overlap = read_quorum.saturating_add(write_quorum) > self.replicas;
        if quorums_overlap && self.replicas_before > self.replicas {
            let overlapping_quorum =
                self.replicas_before.saturating_add(1).saturating_sub(write_quorum);
            read_quorum.max(overlapping_quorum)
        } else {
            read_quorum
        }
    }
}
