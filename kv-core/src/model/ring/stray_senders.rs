//! Which members have yet to send their stray keys, and of which partitions. [`super::moves`] says what these are.
//!
//! A member that joins is such a sender for every partition. When a large cluster is founded, nearly all members are,
//! and each of them stores every layout. So this takes one bit for each member and partition: 3 kB for 100 members and
//! 256 partitions, where a list of ids for each partition would take 240 kB.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::id::{NodeId, PartitionId};

/// For each member, the partitions of which it has yet to send stray keys.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct StraySenders {
    /// A member without any such partition is left out.
    unsent: BTreeMap<NodeId, PartitionSet>,
}

impl StraySenders {
    /// The members that have yet to send a partition, in the order of their ids.
    pub(crate) fn of(&self, partition: PartitionId) -> impl Iterator<Item = NodeId> {
        let senders = self.unsent.iter().filter(move |(_, unsent)| unsent.contains(partition));
        senders.map(|(sender, _)| *sender)
    }

    pub(crate) fn contains(&self, sender: NodeId, partition: PartitionId) -> bool {
        self.unsent.get(&sender).is_some_and(|unsent| unsent.contains(partition))
    }

    pub(crate) fn insert(&mut self, sender: NodeId, partition: PartitionId) {
        self.unsent.entry(sender).or_default().insert(partition);
    }

    pub(crate) fn remove(&mut self, sender: NodeId, partition: PartitionId) {
        let Some(unsent) = self.unsent.get_mut(&sender) else { return };
        unsent.remove(partition);
        if unsent.is_empty() {
            self.unsent.remove(&sender);
        }
    }
}

/// Partition `p` is in the set if bit `p % 64` of word `p / 64` is set. Missing words count as zero.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct PartitionSet {
    words: Vec<u64>,
}

impl PartitionSet {
    fn contains(&self, partition: PartitionId) -> bool {
        self.words.get(word_of(partition)).is_some_and(|word| word & bit_of(partition) != 0)
    }

    fn is_empty(&self) -> bool {
        self.words.iter().all(|word| *word == 0)
    }

    fn insert(&mut self, partition: PartitionId) {
        let index = word_of(partition);
        if self.words.len() <= index {
            self.words.resize(index + 1, 0);
        }
        self.words[index] |= bit_of(partition);
    }

    fn remove(&mut self, partition: PartitionId) {
        if let Some(word) = self.words.get_mut(word_of(partition)) {
            *word &= !bit_of(partition);
        }
    }
}

fn word_of(partition: PartitionId) -> usize {
    usize::from(partition.0 / 64)
}

fn bit_of(partition: PartitionId) -> u64 {
    1 << (partition.0 % 64)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sender_is_awaited_for_each_partition_until_it_has_sent_that_one() {
        let first = NodeId(1);
        let second = NodeId(2);
        let partitions = [0, 63, 64, 4_095].map(PartitionId);

        let mut strays = StraySenders::default();
        for partition in partitions {
            strays.insert(second, partition);
            strays.insert(first, partition);
        }
        assert!(!strays.contains(first, PartitionId(1)));
        assert!(!strays.contains(first, PartitionId(u16::MAX)));

        for partition in partitions {
            assert_eq!(Vec::from_iter(strays.of(partition)), [first, second]);
            strays.remove(first, partition);
            assert_eq!(Vec::from_iter(strays.of(partition)), [second]);
            strays.remove(second, partition);
        }
        assert_eq!(strays, StraySenders::default());
    }
}
