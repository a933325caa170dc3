//! What the `causal` keyspace knows about writes: their names, their order, and who has seen which.
//!
//! Keys belong to fixed partitions, and a shard is a [`Span`] of consecutive partitions. Each replica of a shard writes
//! as an [`Actor`], which numbers its writes without gaps. An actor and a counter together are a *dot*, the name of one
//! write. So a [`Vector`] with one counter for each actor describes a whole set of writes. A client carries such a set
//! in its [`CausalContext`], and a node keeps one for each partition in [`Seen`].
//!
//! For example, the vector `{A: 3, B: 1}` is the set of the writes A1, A2, A3 and B1.
//!
//! An actor names its span, not its shard. So anybody can tell from a vector alone which of its entries concern a
//! partition, even after resharding.
//!
//! Every change of shards or members begins a new *generation*, with new actors. Vectors would grow for ever that way.
//! So once all replicas have all writes of earlier generations, a single number replaces their entries: the *floor*.
//! A vector with the floor 3 contains every write of the generations 1 and 2.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::id::Generation;
use crate::model::time::Stamp;
use crate::primitives::hash;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::pairs::Pairs;

/// The number of partitions. Even the 100 shards of the largest cluster get almost equal shares.
pub const PARTITIONS: u16 = 4_096;

/// The partition of a key: the top bits of its hash.
#[must_use]
pub fn partition_of(key: &[u8]) -> u16 {
    (hash::of(key) >> (64 - PARTITIONS.ilog2())) as u16
}

/// A write, as replicas store it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Version {
    /// The name of the write.
    pub dot: CausalDot,
    /// The write itself, and everything that it depends on.
    pub context: CausalContext,
    /// The value, or `None` for a delete.
    pub value: Option<Bytes>,
}

impl Version {
    /// Of two writes of a key, the one with the higher rank wins. A write has a later stamp than all writes that it
    /// depends on, so it outranks them. The dot breaks ties.
    #[must_use]
    pub fn rank(&self) -> (Stamp, CausalDot) {
        (self.context.stamp, self.dot)
    }
}

/// What a client has seen, of all keys. The client sends it with each request.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct CausalContext {
    /// The writes, except for those that all their replicas are known to have.
    pub writes: Vector,
    /// The latest stamp that the client has seen.
    pub stamp: Stamp,
}

impl CausalContext {
    /// Whether merging another context would add nothing.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        other.stamp <= self.stamp
            && other.writes.floor <= self.writes.floor
            && other.writes.latest().all(|dot| self.writes.covers(dot))
    }

    /// Adds everything in another context.
    pub fn merge(&mut self, other: &Self) {
        self.writes.merge(&other.writes);
        self.stamp = self.stamp.max(other.stamp);
    }
}

/// The unique name of a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct CausalDot {
    /// The replica that took the write.
    pub actor: Actor,
    /// The number of the write among those of the actor, counted from 1.
    pub counter: u64,
}

/// A writer: one replica of one shard, during one generation.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Actor {
    /// The generation in which the actor writes. In the next one, the replica is another actor.
    pub generation: Generation,
    /// The partitions of the shard.
    pub span: Span,
    /// The position of the replica among those of the shard, in the low byte. The high byte is zero, except for a
    /// [temporary](Self::temporary) actor.
    pub replica: u16,
}

impl Actor {
    /// Picks one of 255 other actors of the same replica. After a start, a replica may have lost writes of its usual
    /// actor. It then writes as a temporary actor, so that it does not use their counters again.
    #[must_use]
    pub fn temporary(self, random: u64) -> Self {
        let high_byte = 1 + (random % 255) as u16;
        Self { replica: self.replica | (high_byte << 8), ..self }
    }

    /// The actor of the same replica that is not temporary.
    #[must_use]
    pub fn usual(self) -> Self {
        Self { replica: self.replica & 0xff, ..self }
    }
}

/// Consecutive partitions.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Span {
    /// The first partition.
    pub start: u16,
    /// The partition after the last one.
    pub end: u16,
}

impl Span {
    /// All partitions.
    pub const ALL: Self = Self { start: 0, end: PARTITIONS };

    /// Whether the span contains a partition.
    #[must_use]
    pub fn contains(self, partition: u16) -> bool {
        self.start <= partition && partition < self.end
    }

    /// The partitions that are in both spans.
    #[must_use]
    pub fn intersection(self, other: Self) -> Self {
        let start = self.start.max(other.start);
        let end = self.end.min(other.end);
        if start < end { Self { start, end } } else { Self::default() }
    }
}

/// A set of writes: all from the generations before its floor, and those of each actor up to a counter.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Vector {
    floor: Generation,
    counters: Pairs<Actor, u64>,
}

impl Vector {
    /// Whether the set contains a write.
    #[must_use]
    pub fn covers(&self, dot: CausalDot) -> bool {
        dot.actor.generation < self.floor || dot.counter < self.next(dot.actor).counter
    }

    /// Whether the set contains all writes of another one that may concern a partition. Other writes never
    /// reach the replicas of that partition, so nobody may wait for them there.
    #[must_use]
    pub fn includes(&self, other: &Self, partition: u16) -> bool {
        let mut needed = other.latest().filter(|dot| concerns(*dot, partition));
        other.floor <= self.floor && needed.all(|dot| self.covers(dot))
    }

    /// The first generation of which the set may lack writes.
    #[must_use]
    pub fn floor(&self) -> Generation {
        self.floor
    }

    /// The write of an actor that follows those in the set.
    #[must_use]
    pub fn next(&self, actor: Actor) -> CausalDot {
        let counter = self.counters.get(actor).map_or(1, |counter| counter.saturating_add(1));
        CausalDot { actor, counter }
    }

    /// The last write of each actor that the floor does not cover.
    pub fn latest(&self) -> impl Iterator<Item = CausalDot> + '_ {
        self.counters.iter().map(|(actor, &counter)| CausalDot { actor, counter })
    }

    /// Adds a write and, with it, all earlier ones of its actor.
    pub fn add(&mut self, dot: CausalDot) {
        if !self.covers(dot) {
            self.counters.insert(dot.actor, dot.counter);
        }
    }

    /// Adds all writes of the generations before `floor`, and drops their entries.
    pub fn raise(&mut self, floor: Generation) {
        if self.floor < floor {
            self.floor = floor;
            self.counters.retain(|actor, _| floor <= actor.generation);
        }
    }

    /// Drops the entries of the actors whose writes are all in another set.
    pub fn drop_covered_by(&mut self, other: &Self) {
        self.counters.retain(|actor, &counter| !other.covers(CausalDot { actor, counter }));
    }

    /// Adds all writes of another set.
    pub fn merge(&mut self, other: &Self) {
        self.raise(other.floor);
        for dot in other.latest() {
            self.add(dot);
        }
    }
}

/// The writes that a node has seen in each partition. The node either stores such a write, or has replaced it with one
/// of a higher rank.
///
/// Neighbouring partitions almost always have the same vector. So the partitions are divided into *runs* of
/// consecutive ones, and each run stores its vector once.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// The vector of the partitions before the first run in `later`.
    first: Vector,
    /// The vector of each further run, by its first partition. A run ends where the next one begins.
    later: BTreeMap<u16, Vector>,
    /// The latest stamp of any delete whose tombstone the node has removed.
    pub forgotten: Stamp,
}

impl Seen {
    /// The writes in one partition.
    #[must_use]
    pub fn at(&self, partition: u16) -> &Vector {
        self.later.range(..=partition).next_back().map_or(&self.first, |(_, vector)| vector)
    }

    /// Whether the node has a write of a key.
    #[must_use]
    pub fn covers(&self, key: &[u8], dot: CausalDot) -> bool {
        self.at(partition_of(key)).covers(dot)
    }

    /// For a write that the node does not store: whether a delete may have replaced it, and the tombstone of that
    /// delete is gone.
    ///
    /// Such a delete would have a later stamp than the write. Suppose that the node has seen a write with the stamp 7,
    /// and `forgotten` is 5. No removed tombstone can have replaced that write, so it was lost with a disk.
    #[must_use]
    pub fn may_have_deleted(&self, key: &[u8], version: &Version) -> bool {
        version.context.stamp <= self.forgotten && self.covers(key, version.dot)
    }

    /// The lowest floor in a span.
    #[must_use]
    pub fn floor(&self, span: Span) -> Generation {
        self.starts(span).map(|start| self.at(start).floor).min().unwrap_or_default()
    }

    /// Whether the node has everything in a span that another one has.
    #[must_use]
    pub fn includes(&self, other: &Self, span: Span) -> bool {
        // Neither vector changes within a run, so it is enough to compare them where a run of either node begins.
        let mut starts = self.starts(span).chain(other.starts(span));
        starts.all(|start| self.at(start).includes(other.at(start), start))
    }

    /// Whether the node has all of these writes that may concern a span.
    #[must_use]
    pub fn includes_writes(&self, writes: &Vector, span: Span) -> bool {
        // The result can change only where a run begins, or where the writes of another actor begin to matter.
        let actor_starts = writes.latest().map(|dot| dot.actor.span.start);
        let actor_starts = actor_starts.filter(|start| span.contains(*start));
        let mut starts = self.starts(span).chain(actor_starts);
        starts.all(|start| self.at(start).includes(writes, start))
    }

    /// Adds a write and all earlier ones of its actor.
    pub fn add(&mut self, dot: CausalDot) {
        self.change(dot.actor.span, &|_, vector| vector.add(dot));
    }

    /// Adds all writes in a span from the generations before `floor`.
    pub fn raise(&mut self, floor: Generation, span: Span) {
        self.change(span, &|_, vector| vector.raise(floor));
    }

    /// Adds what another node has in a span.
    pub fn merge(&mut self, other: &Self, span: Span) {
        self.forgotten = self.forgotten.max(other.forgotten);

        // Split the runs wherever those of `other` begin, so that each run merges with a single vector.
        for start in other.starts(span) {
            self.split(start);
        }
        self.change(span, &|start, vector| vector.merge(other.at(start)));
    }

    /// Forgets everything outside a span, and joins neighbouring runs with equal vectors.
    pub fn keep_only(&mut self, span: Span) {
        let before = core::mem::take(self);
        self.forgotten = before.forgotten;

        for start in before.starts(span).filter(|start| span.contains(*start)) {
            // `self` is being rebuilt from left to right, so it still has the vector of the previous run here.
            if self.at(start) != before.at(start) {
                self.later.insert(start, before.at(start).clone());
            }
        }

        // An empty run covers all partitions after the span.
        self.later.insert(span.end, Vector::default());
    }

    /// Changes the vector of each run in a span. `change` also gets the first partition of the run.
    fn change(&mut self, span: Span, change: &dyn Fn(u16, &mut Vector)) {
        self.split(span.start);
        self.split(span.end);
        for (start, vector) in self.later.iter_mut().filter(|(start, _)| span.contains(**start)) {
            change(*start, vector);
        }
    }

    /// Lets a run begin at a partition, so that its vector can change without affecting the partitions before it.
    fn split(&mut self, partition: u16) {
        if !self.later.contains_key(&partition) {
            self.later.insert(partition, self.at(partition).clone());
        }
    }

    /// The first partition of a span, and the first partition of each run that begins in it.
    fn starts(&self, span: Span) -> impl Iterator<Item = u16> + '_ {
        let inner = self.later.keys().copied().filter(move |start| span.contains(*start));
        [span.start].into_iter().chain(inner)
    }
}

/// Whether a write, or an earlier one of its actor, may be in a partition.
fn concerns(dot: CausalDot, partition: u16) -> bool {
    dot.actor.span.contains(partition) || is_injected(Bug::OtherShardAwaited)
}

#[cfg(test)]
mod tests {
    use alloc::vec::Vec;

    use super::*;

    fn dot(generation: u64, partitions: core::ops::Range<u16>, counter: u64) -> CausalDot {
        let span = Span { start: partitions.start, end: partitions.end };
        CausalDot { actor: Actor { generation: Generation(generation), span, replica: 0 }, counter }
    }

    #[test]
    fn a_floor_replaces_the_entries_of_earlier_generations() {
        let old = dot(1, 0..8, 5);
        let new = dot(2, 0..8, 1);
        let mut vector = Vector::default();
        vector.add(old);
        vector.add(new);
        let before = vector.clone();
        vector.raise(Generation(2));
        assert_eq!(vector.latest().collect::<Vec<_>>(), [new]);
        assert!(vector.includes(&before, 0) && !before.includes(&vector, 0));
    }

    #[test]
    fn a_node_claims_writes_only_in_the_partitions_that_it_has_copied() {
        let write = dot(1, 0..8, 5);
        let mut source = Seen::default();
        let mut target = Seen::default();
        source.add(write);
        let claims =
            |seen: &Seen| (0..16).filter(|at| seen.at(*at).covers(write)).collect::<Vec<_>>();
        target.merge(&source, Span { start: 5, end: 12 });
        assert_eq!(claims(&target), [5, 6, 7]);
        assert!(!target.includes(&source, Span::ALL));
        target.keep_only(Span { start: 0, end: 7 });
        assert_eq!(claims(&target), [5, 6]);
    }
}
