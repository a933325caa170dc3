//! The quorum rules of `eventual`: which owners of a partition must answer a request, and how many of them.
//!
//! Reads, writes, scans and `kv status` all use these rules, so the status says what requests get. They are generic
//! over the name of a member, because requests know members by their ids, and the status by their positions in a list.
//!
//! Usually, a request needs R or W of the owners. While a partition [moves](super::moves), it may need that many of two
//! sets of owners.
//!
//! A [majority](QuorumSize::Majority) is taken of each set's own N. While N goes from 3 to 5, a request needs two of the
//! three old owners, and in the second phase also three of the five new ones. So every read meets every write, however
//! often N changes, and no set tolerates fewer failures than it does at rest.

use alloc::vec::Vec;

use crate::model::settings::QuorumSize;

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
    /// The members that count for a write if it needs fewer than W readers, as after the loss of a disk, or while N
    /// rises. This keeps the write on W disks. Empty if the readers are enough for any write.
    pub reserve: Vec<Member>,
    /// N, the number of replicas.
    pub replicas: u64,
    /// The N under which the readers were written to. It differs from `replicas` while a move changes N.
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
    pub fn for_read(self, read_quorum: QuorumSize, write_quorum: QuorumSize) -> Needs<Member> {
        let of_readers = self.answers_of_readers(read_quorum, write_quorum);
        let of_others = read_quorum.among(self.replicas);
        let has_others = !self.others.is_empty();
        Needs {
            of_readers: Need::at_most(of_readers, self.readers),
            of_others: has_others.then(|| Need::at_most(of_others, self.others)),
        }
    }

    /// What a write needs, apart from the read that a write without a context begins with.
    #[must_use]
    pub fn for_write(self, write_quorum: QuorumSize) -> Needs<Member> {
        let disks = write_quorum.among(self.replicas);
        let of_readers = Need::at_most(write_quorum.among(self.replicas_before), self.readers);
        let uses_reserve = self.others.is_empty() && of_readers.answers < disks;
        let others = if uses_reserve { self.reserve } else { self.others };
        let has_others = !others.is_empty();
        Needs { of_readers, of_others: has_others.then(|| Need::at_most(disks, others)) }
    }

    /// The least that the read before a put needs. If W < R, it settles for W answers, because a value that it misses
    /// is not lost, but stays as a sibling.
    #[must_use]
    pub fn for_read_before_put(
        self,
        read_quorum: QuorumSize,
        write_quorum: QuorumSize,
    ) -> Needs<Member> {
        let disks = write_quorum.among(self.replicas);
        let is_cut_short = disks < read_quorum.among(self.replicas);

        let mut needs = self.for_read(read_quorum, write_quorum);
        if is_cut_short {
            for need in core::iter::once(&mut needs.of_readers).chain(&mut needs.of_others) {
                need.answers = need.answers.min(disks);
            }
        }
        needs
    }

    /// How many of the readers must answer a read. Usually that is the read quorum.
    ///
    /// While a move lowers N, the readers are the larger set of old owners. If the quorums are meant to overlap, more
    /// of those must answer. For example, from 5 to 3 replicas with a chosen W of 2, a write may be on only two of
    /// five, so a read needs four.
    #[must_use]
    pub fn answers_of_readers(&self, read_quorum: QuorumSize, write_quorum: QuorumSize) -> u64 {
        let Self { replicas, replicas_before, .. } = *self;
        let usual = read_quorum.among(replicas_before);

        let quorums_overlap =
            read_quorum.among(replicas).saturating_add(write_quorum.among(replicas)) > replicas;
        if quorums_overlap && replicas_before > replicas {
            let written = write_quorum.among(replicas_before);
            usual.max(replicas_before.saturating_add(1).saturating_sub(written))
        } else {
            usual
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::settings::QuorumSize::Majority;

    /// The owners while N changes, in the first phase of the move. The smaller set is a part of the larger one.
    fn learning(replicas_before: u64, replicas: u64) -> CountedOwners<u64> {
        let reserve = if replicas_before < replicas { (0..replicas).collect() } else { Vec::new() };
        let readers = (0..replicas_before).collect();
        CountedOwners { readers, others: Vec::new(), reserve, replicas, replicas_before }
    }

    #[test]
    fn majorities_of_the_old_owners_meet_whatever_the_new_number_of_replicas_is() {
        for before in 1..=9 {
            for replicas in 1..=9 {
                let read = learning(before, replicas).for_read(Majority, Majority);
                let write = learning(before, replicas).for_write(Majority);
                assert_eq!(read.of_readers.answers, before / 2 + 1);
                assert_eq!(write.of_readers.answers, before / 2 + 1);

                let disks = write.each().map(|need| need.answers).max();
                assert!(disks > Some(replicas / 2), "from {before} to {replicas}");
            }
        }
    }
}
