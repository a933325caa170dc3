//! Dotted version vectors: which writes a value has seen, and which values are concurrent.
//!
//! Each write in `eventual` has a unique name, a [`Dot`]. It consists of an *actor*, which stands for the write's
//! coordinator, and a counter. A [`Clock`] is a version vector: its entry `(a, 5)` *covers* the writes of the actor `a`
//! up to the counter 5. An [`Object`] is what a replica stores under a key: a clock of all writes that it has seen, and
//! a *sibling* for each write that no later one has replaced. Each sibling carries its own dot, which is the explicit
//! form of Preguiça et al., "Dotted Version Vectors" (2010).
//!
//! So an object that covers a write but has no sibling for it knows that the write was replaced. For example, an object
//! with the clock `(a, 5)` and the only sibling `a:5` knows that a copy with the sibling `a:3` is outdated. That is
//! sound because an actor writes one after the other, and objects travel whole: the object in which `a` wrote `a:5`
//! already had `a:3`, or whatever had replaced it.
//!
//! Counters come from a durable reservation of the coordinator ([`crate::eventual`]), never from the object's clock. So
//! a new write never looks old, even if entries were pruned from that clock.
//!
//! Two cases need more than the clock of the object:
//!
//! - A client may make the write `a:7` without having seen `a:6`. No clock can say "7, but not 6". So a [`Context`] is
//!   a clock plus the dot of the client's last write. The client's next write replaces `a:7`, even on a replica that
//!   has not received it yet. The object then keeps a *placeholder* for `a:7`: an entry among its siblings that its
//!   clock does not cover, and that only says "this write was replaced".
//! - A replica removes the objects of deleted keys. It still remembers those writes in its *partition clock*, which
//!   covers what it has seen of all keys in the partition. Several methods of [`Object`] take that clock into account.
//!
//! Left out: automatic resolution of siblings.

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::id::{ClusterId, Incarnation};
use crate::model::time::{ExpiryTime, Stamp, Wall};
use crate::primitives::codec;
use crate::primitives::hash;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::primitives::pairs::Pairs;

/// The unique name of one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Dot {
    /// The write's coordinator, identified by the incarnation of its data folder.
    pub actor: Incarnation,
    /// The number of the write among those of the actor in one partition, counted from 1.
    pub counter: u64,
}

/// How far the writes of one actor are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockEntry {
    /// All writes up to this counter are known.
    pub counter: u64,
    /// When the last of them happened. It only decides which entry is pruned first.
    pub stamp: Stamp,
}

/// A version vector: for each actor, how far its writes on one key are known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock(Pairs<Incarnation, ClockEntry>);

impl Clock {
    /// Whether the clock covers a write.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.0.get(dot.actor).is_some_and(|entry| dot.counter <= entry.counter)
    }

    /// Adds all writes of another clock. Returns whether any of them was new.
    pub fn merge(&mut self, other: &Self) -> bool {
        let mut has_changed = false;
        for (actor, theirs) in other.entries() {
            has_changed |= self.learn(actor, theirs);
        }
        has_changed
    }

    /// Keeps only the writes that another clock covers, too.
    pub fn intersect(&mut self, other: &Self) {
        self.0.retain(|actor, _| other.0.contains(actor));
        for (actor, theirs) in other.entries() {
            self.limit(actor, theirs.counter);
        }
    }

    /// Forgets the writes of an actor that come after a counter.
    pub fn limit(&mut self, actor: Incarnation, counter: u64) {
        if let Some(entry) = self.0.get_mut(actor) {
            entry.counter = entry.counter.min(counter);
        }
    }

    /// Adds a write and, with it, all earlier ones of its actor.
    pub fn advance(&mut self, dot: Dot, stamp: Stamp) {
        self.learn(dot.actor, ClockEntry { counter: dot.counter, stamp });
    }

    /// Keeps the later of two entries of an actor. Returns whether `theirs` covers a new write.
    fn learn(&mut self, actor: Incarnation, theirs: ClockEntry) -> bool {
        let is_new = self.0.get(actor).is_none_or(|mine| mine.counter < theirs.counter);
        // Among entries with the same counter, the later stamp stays, so that the order of merges does not matter.
        let mine = self.0.get_or_insert(actor, theirs);
        if (theirs.counter, theirs.stamp) > (mine.counter, mine.stamp) {
            *mine = theirs;
        }
        is_new
    }

    /// The dot after the last known one of an actor.
    #[must_use]
    pub fn next(&self, actor: Incarnation) -> Dot {
        Dot { actor, counter: self.0.get(actor).map_or(1, |entry| entry.counter + 1) }
    }

    /// The \[actor:counter\] pairs, ordered by actor.
    pub fn entries(&self) -> impl Iterator<Item = (Incarnation, ClockEntry)> + '_ {
        self.0.iter().map(|(actor, entry)| (actor, *entry))
    }

    /// The number of pairs.
    #[must_use]
    pub fn pairs(&self) -> u64 {
        self.0.len() as u64
    }

    /// Whether the clock covers no write at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this clock covers every write that the other one covers.
    #[must_use]
    pub fn includes(&self, other: &Self) -> bool {
        other.entries().all(|(actor, entry)| self.covers(Dot { actor, counter: entry.counter }))
    }
}

/// What a client has seen of a key. It is opaque to the client, which sends it back with its next write.
///
/// A context belongs to one key: under another key of the partition, the same counters stand for writes
/// that the client has never seen.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Context {
    clock: Clock,
    /// The hash of the key. It means nothing while the context is empty.
    key: u64,
    /// The write that returned this context, if the clock does not cover it. What that write replaced
    /// need not be named, because every replica that knows the write knows that too.
    write: Option<Dot>,
}

impl Context {
    /// The context of a client that has read this clock under a key.
    #[must_use]
    pub fn of(key: &[u8], clock: Clock) -> Self {
        Self { clock, key: hash::of(key), write: None }
    }

    /// The context of a client after it has used this one for a write, named by `dot`.
    #[must_use]
    pub fn after_write(self, key: &[u8], dot: Dot) -> Self {
        Self { write: Some(dot), ..Self::of(key, self.clock) }
    }

    /// Counts the writes of a clock as seen, too.
    pub fn include(&mut self, clock: &Clock) {
        self.clock.merge(clock);
    }

    /// The latest write that was seen of each actor, and the client's own last write.
    pub fn latest(&self) -> impl Iterator<Item = Dot> + '_ {
        let latest =
            |(actor, entry): (Incarnation, ClockEntry)| Dot { actor, counter: entry.counter };
        self.clock.entries().map(latest).chain(self.write)
    }

    /// Whether the client has seen a write.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.write == Some(dot) || self.clock.covers(dot)
    }

    /// This context, reduced to the given writes. An actor counts its writes per partition, so a clock may also cover
    /// writes of other keys. The checkers of the simulator use this method to leave those out.
    #[must_use]
    pub fn within(&self, writes: &BTreeSet<Dot>) -> Self {
        let mut clock = Clock::default();
        for (actor, entry) in self.clock.entries() {
            let known = Dot { actor, counter: 0 }..=Dot { actor, counter: entry.counter };
            if let Some(latest) = writes.range(known).next_back() {
                clock.advance(*latest, entry.stamp);
            }
        }
        Self { clock, ..self.clone() }
    }

    /// Whether the context may be used with this key.
    #[must_use]
    pub fn is_of(&self, key: &[u8]) -> bool {
        let is_empty = self.latest().next().is_none();
        is_empty || self.key == hash::of(key)
    }

    /// Ties a context to a cluster before it goes to a client, or unties one that comes back. Both are the same
    /// operation, an XOR with the cluster's id. Another cluster, such as one that was restored from a backup, gets a
    /// wrong hash of the key that way, so the context fails [`Self::is_of`] there.
    pub fn toggle_cluster(&mut self, cluster: ClusterId) {
        self.key ^= cluster.0;
    }

    /// Encodes the context as text for a header.
    #[must_use]
    pub fn to_text(&self) -> String {
        let Self { clock, key, write } = self;
        let bytes = match write {
            None => codec::encode(&(CONTEXT_VERSION, clock, key)),
            Some(write) => codec::encode(&(CONTEXT_VERSION, clock, key, write)),
        };
        URL_SAFE_NO_PAD.encode(bytes)
    }

    /// Decodes a text made by [`Context::to_text`]. Returns `None` for any other text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (version, bytes) = bytes.split_first()?;
        if *version != CONTEXT_VERSION {
            return None;
        }

        // The client's own write is an optional last field.
        if let Ok((clock, key)) = codec::decode(bytes) {
            return Some(Self { clock, key, write: None });
        }
        let (clock, key, write) = codec::decode(bytes).ok()?;
        Some(Self { clock, key, write: Some(write) })
    }
}

/// The first byte of a context as text. Clients may keep contexts for longer than a release lives.
const CONTEXT_VERSION: u8 = 1;

/// A value that no known write has replaced.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Sibling {
    /// When it was written, by the hybrid clock of its coordinator.
    pub stamp: Stamp,
    /// The value, or `None` if the write was a delete.
    pub value: Option<Bytes>,
    /// When the value ends, if it does.
    pub expires: Option<Wall>,
}

impl Sibling {
    /// The value, unless it has expired.
    #[must_use]
    pub fn value_at(&self, now: Wall) -> Option<&Bytes> {
        let has_expired = self.expires.is_some_and(|end| end <= now);
        if has_expired { None } else { self.value.as_ref() }
    }

    /// When the value expires. `None` for a delete, and for a value without a time to live.
    fn end(&self) -> Option<Wall> {
        if self.value.is_some() { self.expires } else { None }
    }
}

/// What a replica stores under one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    clock: Clock,
    /// The siblings and the placeholders, by dot. An entry is a sibling if the clock covers it. Otherwise, it is a
    /// placeholder for a write that is known to be replaced, although earlier writes of its actor are unknown.
    siblings: Pairs<Dot, Sibling>,
}

impl Object {
    /// Records the write of a client that has seen `seen`. The write replaces the siblings that `seen`
    /// covers, and stands beside the others. It also replaces a sibling with the same value, because that is
    /// most likely the same write, repeated after its outcome was unknown.
    pub fn write(&mut self, seen: &Context, dot: Dot, sibling: Sibling) {
        debug_assert!(!self.knows(dot), "a dot is used only once");
        let Self { clock, siblings } = self;

        // The clock is about to cover all earlier writes of this actor. That would turn the actor's placeholders into
        // siblings, so they must go. For example, the write `a:8` drops a placeholder for `a:7`. Nothing is lost: a
        // clock that covers `a:7` without a sibling also says that it was replaced.
        let stays = |known: Dot| known.actor != dot.actor || clock.covers(known);
        // A repeated write expires later than its first attempt, so the times themselves are not compared.
        let repeats = |known: &Sibling| {
            known.value.is_some()
                && known.value == sibling.value
                && known.expires.is_some() == sibling.expires.is_some()
        };
        siblings.retain(|dot, known| !seen.covers(dot) && stays(dot) && !repeats(known));
        clock.merge(&seen.clock);
        clock.advance(dot, sibling.stamp);

        // The clock cannot cover the client's last write without the earlier ones of its actor. So a placeholder
        // records that this write was replaced.
        if let Some(replaced) = seen.write
            && !clock.covers(replaced)
        {
            let stamp = sibling.stamp;
            siblings.insert(replaced, Sibling { stamp, value: None, expires: None });
        }

        siblings.insert(dot, sibling);
        self.resolve_conflicts();
    }

    /// Does nothing on a real node, where concurrent writes all stay until a client that has seen them replaces them.
    /// With the injected bug, only the sibling with the latest stamp stays.
    fn resolve_conflicts(&mut self) {
        if is_injected(Bug::LastWriteWins) {
            let last = self.siblings().map(|(dot, sibling)| (sibling.stamp, dot)).max();
            let Self { clock, siblings } = self;
            siblings
                .retain(|dot, sibling| !clock.covers(dot) || Some((sibling.stamp, dot)) == last);
        }
    }

    /// Merges another copy into this one. A sibling stays if both copies have it, or if the copy without
    /// it has not seen its write. Merging is commutative, associative and idempotent. Returns whether
    /// this copy changed, stamps aside.
    pub fn merge(&mut self, other: &Self) -> bool {
        let is_new = |dot: Dot| !self.knows(dot);
        let new: Vec<(Dot, &Sibling)> =
            other.siblings.iter().filter(|(dot, _)| is_new(*dot)).collect();

        // Drop the entries that the other copy has made obsolete. If its clock covers an entry, the entry stays only if
        // it is a sibling in both copies. If its clock does not, the entry stays, unless it is a sibling here and a
        // placeholder there.
        let count_before = self.siblings.len();
        let Self { clock, siblings } = self;
        siblings.retain(|dot, _| {
            let in_both = other.siblings.contains(dot) && clock.covers(dot);
            other.clock.covers(dot) == in_both
        });
        let have_siblings_changed = siblings.len() < count_before || !new.is_empty();

        for (dot, sibling) in new {
            siblings.insert(dot, sibling.clone());
        }
        let has_clock_changed = clock.merge(&other.clock);
        self.resolve_conflicts();
        have_siblings_changed || has_clock_changed
    }

    /// Prunes the clock to `threshold` pairs, the oldest first (DeCandia et al., "Dynamo", 2007, section 4.4). Prunes
    /// the placeholders to the same number. Returns how many pairs of the clock were dropped.
    ///
    /// Unlike in Dynamo, nothing is forgotten: an entry goes only if the replica's partition clock covers it.
    /// Otherwise, a replaced or deleted value could return. The pairs of actors that have a sibling always stay.
    pub fn prune(&mut self, threshold: u64, partition_clock: &Clock) -> u64 {
        let mut dropped = 0;
        while self.clock.pairs() > threshold {
            let is_redundant = |(actor, entry): &(Incarnation, ClockEntry)| {
                let latest = Dot { actor: *actor, counter: entry.counter };
                partition_clock.covers(latest) && !self.has_sibling_of(*actor)
            };
            let redundant = self.clock.entries().filter(is_redundant);
            let oldest = redundant.min_by_key(|(actor, entry)| (entry.stamp, *actor));
            let Some((actor, _)) = oldest else { break };
            self.clock.0.remove(actor);
            dropped += 1;
        }

        while self.placeholders().count() as u64 > threshold {
            let redundant = self.placeholders().filter(|(dot, _)| partition_clock.covers(*dot));
            let oldest = redundant.min_by_key(|(dot, sibling)| (sibling.stamp, *dot));
            let Some((dot, _)) = oldest else { break };
            self.siblings.remove(dot);
        }
        dropped
    }

    /// Whether the clock or the siblings have at least `threshold` entries. One more entry would exceed the threshold,
    /// and so may need [pruning](Self::prune).
    #[must_use]
    pub fn reaches(&self, threshold: u64) -> bool {
        self.clock.pairs() >= threshold || self.siblings.len() as u64 >= threshold
    }

    /// A clock that covers every write that this copy mentions, including those of its placeholders.
    #[must_use]
    pub fn named_writes(&self) -> Clock {
        let mut writes = self.clock.clone();
        for (dot, sibling) in self.placeholders() {
            writes.advance(dot, sibling.stamp);
        }
        writes
    }

    /// This copy, without the siblings that a certain replica knows to be replaced: those that its partition clock
    /// covers, but that it does not hold. `held` is what that replica holds under the key.
    #[must_use]
    pub fn without_replaced(&self, held: Option<&Self>, partition_clock: &Clock) -> Cow<'_, Self> {
        let holds = |dot: Dot| held.is_some_and(|held| held.siblings.contains(dot));
        self.without(|dot| partition_clock.covers(dot) && !holds(dot))
    }

    /// This copy, without some siblings that are known to be replaced. It is borrowed if there are none.
    #[must_use]
    pub fn without(&self, is_replaced: impl Fn(Dot) -> bool) -> Cow<'_, Self> {
        if !self.siblings.keys().any(&is_replaced) {
            return Cow::Borrowed(self);
        }
        let mut rest = self.clone();
        rest.siblings.retain(|dot, _| !is_replaced(dot));
        Cow::Owned(rest)
    }

    /// This copy, with the partition clock of its replica merged into its own clock. Whoever merges the result learns
    /// which siblings were replaced, even if this copy alone no longer says so.
    #[must_use]
    pub fn widened(mut self, partition_clock: &Clock) -> Self {
        let Self { clock, siblings } = &mut self;
        // A placeholder that the wider clock covers would turn into a sibling, so it must go.
        siblings.retain(|dot, _| {
            let would_turn_into_sibling = partition_clock.covers(dot) && !clock.covers(dot);
            !would_turn_into_sibling
        });
        clock.merge(partition_clock);
        self
    }

    /// Whether a replica with this copy and this partition clock would learn anything from another copy: about its
    /// siblings, or only about its clock.
    #[must_use]
    pub fn lacks(&self, other: &Self, partition_clock: &Clock) -> bool {
        let is_known = |(actor, entry): (Incarnation, ClockEntry)| {
            let latest = Dot { actor, counter: entry.counter };
            self.clock.covers(latest) || partition_clock.covers(latest)
        };
        self.would_change(other, partition_clock) || !other.clock.entries().all(is_known)
    }

    /// Whether another copy would add or remove entries among the siblings of a replica with this copy and this
    /// partition clock.
    #[must_use]
    pub fn would_change(&self, other: &Self, partition_clock: &Clock) -> bool {
        let is_known_here = |dot: Dot| self.knows(dot) || partition_clock.covers(dot);
        let is_sibling_there = |dot: Dot| other.clock.covers(dot) && other.siblings.contains(dot);
        let is_replaced_there = |dot: Dot| other.knows(dot) && !is_sibling_there(dot);

        let would_add = !other.siblings.keys().all(is_known_here);
        would_add || self.siblings().any(|(dot, _)| is_replaced_there(dot))
    }

    /// Whether the copy can be removed: it holds no value, and the partition clock covers every write that it mentions.
    #[must_use]
    pub fn is_obsolete(&self, partition_clock: &Clock) -> bool {
        let covers_siblings = || self.siblings.keys().all(|dot| partition_clock.covers(dot));
        !self.is_live() && partition_clock.includes(&self.clock) && covers_siblings()
    }

    /// This copy without its values: enough to compare it with another one. Every sibling then looks like a delete.
    #[must_use]
    pub fn outline(&self) -> Self {
        let mut outline = self.clone();
        for (_, sibling) in outline.siblings.iter_mut() {
            sibling.value = None;
        }
        outline
    }

    /// This copy, with all its values empty: enough to tell which keys exist.
    #[must_use]
    pub fn with_empty_values(mut self) -> Self {
        for (_, sibling) in self.siblings.iter_mut() {
            sibling.value = sibling.value.as_ref().map(|_| Bytes::new());
        }
        self
    }

    /// Whether the actor has a sibling or a placeholder here.
    fn has_sibling_of(&self, actor: Incarnation) -> bool {
        self.siblings.keys().any(|dot| dot.actor == actor)
    }

    /// The writes that this copy has seen.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Whether this copy knows of a write, even if only that it was replaced.
    #[must_use]
    pub fn knows(&self, dot: Dot) -> bool {
        self.clock.covers(dot) || self.siblings.contains(dot)
    }

    /// The values that no known write has replaced, ordered by dot. Deletes are among them.
    pub fn siblings(&self) -> impl Iterator<Item = (Dot, &Sibling)> {
        self.siblings.iter().filter(|(dot, _)| self.clock.covers(*dot))
    }

    /// The placeholders: the writes that are known to be replaced, but that the clock does not cover.
    fn placeholders(&self) -> impl Iterator<Item = (Dot, &Sibling)> {
        self.siblings.iter().filter(|(dot, _)| !self.clock.covers(*dot))
    }

    /// The size of all values, in bytes.
    #[must_use]
    pub fn value_bytes(&self) -> usize {
        self.siblings().map(|(_, sibling)| sibling.value.as_ref().map_or(0, Bytes::len)).sum()
    }

    /// Whether any sibling holds a value, and not a delete. An expired value counts until it is dropped.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.live().next().is_some()
    }

    /// When the first of the values expires, and the stamp of that value. `None` if none of them expires.
    #[must_use]
    pub fn first_end(&self) -> Option<(Wall, Stamp)> {
        self.siblings.values().filter_map(|sibling| Some((sibling.end()?, sibling.stamp))).min()
    }

    /// Drops the values that have expired by now. The clock still covers them, so they look replaced to every copy that
    /// merges this one. The older values that they had replaced do not return either.
    pub fn drop_expired(&mut self, now: ExpiryTime<'_>) {
        self.siblings.retain(|_, sibling| {
            sibling.end().is_none_or(|end| now.for_value(sibling.stamp) < end)
        });
    }

    /// The writes whose values are still there.
    pub fn live(&self) -> impl Iterator<Item = Dot> {
        self.siblings.iter().filter(|(_, sibling)| sibling.value.is_some()).map(|(dot, _)| dot)
    }

    /// The deletes that are siblings of a value, because neither write had seen the other.
    pub fn concurrent_deletes(&self) -> impl Iterator<Item = Dot> {
        self.siblings()
            .filter(|(_, sibling)| sibling.value.is_none() && self.is_live())
            .map(|(dot, _)| dot)
    }

    /// Whether two copies have seen the same writes and hold the same siblings. Stamps are ignored,
    /// because they may differ where nothing else does.
    #[must_use]
    pub fn is_equivalent_to(&self, other: &Self) -> bool {
        let counter = |(actor, entry): (Incarnation, ClockEntry)| (actor, entry.counter);
        self.siblings.keys().eq(other.siblings.keys())
            && self.clock.entries().map(counter).eq(other.clock.entries().map(counter))
    }

    /// A hash that is equal for equivalent copies. Its upper 32 bits depend only on which values the copy holds, so
    /// that [`Self::has_values_of`] can compare those alone. Its lower 32 bits cover the clock and all siblings.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let mut digest = hash::Rolling::default();
        digest.add_value(&self.clock.pairs());
        for (actor, entry) in self.clock.entries() {
            digest.add_value(&(actor, entry.counter));
        }
        for dot in self.siblings.keys() {
            digest.add_value(&dot);
        }
        (self.digest_of_values() << 32) | (digest.value() >> 32)
    }

    /// Whether the copy with this [digest](Self::digest) holds the same values, whatever its clock is. `None` stands
    /// for no copy.
    #[must_use]
    pub fn has_values_of(&self, digest: Option<u64>) -> bool {
        match digest {
            Some(digest) => digest >> 32 == self.digest_of_values(),
            None => !self.is_live(),
        }
    }

    /// A hash of 32 bits of the writes whose values are still there.
    fn digest_of_values(&self) -> u64 {
        let mut digest = hash::Rolling::default();
        for dot in self.live() {
            digest.add_value(&dot);
        }
        digest.value() >> 32
    }
}

#[cfg(test)]
mod tests;
