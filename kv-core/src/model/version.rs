//! Dotted version vectors: which writes a value has seen, and which values are concurrent.
//!
//! Every write is an event, named by a [`Dot`]: the incarnation of its coordinator (the *actor*) and a
//! counter. An [`Object`] is what a replica stores under a key: a [`Clock`] that covers all events it
//! has seen, and one sibling for each event that no later one has replaced. Each sibling carries its own
//! dot, which is the explicit form of Preguiça et al., "Dotted Version Vectors" (2010).
//!
//! Counters come from a durable reservation of the coordinator ([`crate::eventual`]) and never from the
//! clock, so a new write never looks old, even if the clock was pruned. A clock entry `(a, c)` means "all
//! events of `a` on this key up to `c`". This holds because `a` writes one after the other, and objects
//! travel whole.
//!
//! A client that writes beside values it has not seen knows its own write, but not the earlier ones of
//! the same actor. No clock can say that, so a [`Context`] is a clock plus the dot of the client's last
//! write. The client's next write replaces that one, even on a replica that has not received it yet: the
//! object then keeps the dot as *replaced* until its clock covers it.
//!
//! A replica may know more than its object says: it may have seen a write and no longer hold it, because the
//! write was deleted. What it has seen of the whole partition is another [`Clock`], which
//! [`Object::without_replaced`] and [`Object::lacks`] take into account.
//!
//! Left out: dropping entries that all replicas have, and automatic resolution of siblings.

use alloc::borrow::Cow;
use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::id::{ClusterId, Incarnation};
use crate::model::time::{Stamp, Wall};
use crate::primitives::codec;
use crate::primitives::collections::pairs::Pairs;
use crate::primitives::hash;
use crate::primitives::injected_bugs::{Bug, is_injected};

/// The unique name of one write.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Dot {
    /// The incarnation of the write's coordinator.
    pub actor: Incarnation,
    /// The number of the write among those of the actor in one partition, counted from 1.
    pub counter: u64,
}

/// How far the events of one actor are known.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClockEntry {
    /// All events up to this counter are known.
    pub counter: u64,
    /// When the last of them happened. It only decides which entry is pruned first.
    pub stamp: Stamp,
}

/// A version vector: for each actor, how far its events on one key are known.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Clock(Pairs<Incarnation, ClockEntry>);

impl Clock {
    /// Whether the clock covers an event.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.0.get(dot.actor).is_some_and(|entry| dot.counter <= entry.counter)
    }

    /// Adds all events of another clock. Returns whether any of them was new.
    pub fn merge(&mut self, other: &Self) -> bool {
        let mut has_changed = false;
        for (actor, theirs) in other.entries() {
            has_changed |= self.learn(actor, theirs);
        }
        has_changed
    }

    /// Adds an event and, with it, all earlier ones of its actor.
    pub fn advance(&mut self, dot: Dot, stamp: Stamp) {
        self.learn(dot.actor, ClockEntry { counter: dot.counter, stamp });
    }

    fn learn(&mut self, actor: Incarnation, theirs: ClockEntry) -> bool {
        let is_new = self.0.get(actor).is_none_or(|mine| mine.counter < theirs.counter);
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

    /// Whether the clock covers no event at all.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether this clock covers every event that the other one covers.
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

    /// The latest event that was seen of each actor, and the client's own last write.
    pub fn latest(&self) -> impl Iterator<Item = Dot> + '_ {
        let latest =
            |(actor, entry): (Incarnation, ClockEntry)| Dot { actor, counter: entry.counter };
        self.clock.entries().map(latest).chain(self.write)
    }

    /// Whether the client has seen an event.
    #[must_use]
    pub fn covers(&self, dot: Dot) -> bool {
        self.write == Some(dot) || self.clock.covers(dot)
    }

    /// This context, but only with events from a set. A context may also cover writes of other keys in the same
    /// partition, and checkers leave them out.
    #[must_use]
    pub fn within(&self, events: &BTreeSet<Dot>) -> Self {
        let mut clock = Clock::default();
        for (actor, entry) in self.clock.entries() {
            let known = Dot { actor, counter: 0 }..=Dot { actor, counter: entry.counter };
            if let Some(latest) = events.range(known).next_back() {
                clock.advance(*latest, entry.stamp);
            }
        }
        Self { clock, ..self.clone() }
    }

    /// Whether the context may be used with this key.
    #[must_use]
    pub fn is_of(&self, key: &[u8]) -> bool {
        self.latest().next().is_none() || self.key == hash::of(key)
    }

    /// Ties a context to a cluster before it goes to a client, or unties one that comes back. In any other cluster, such
    /// as one that was restored from a backup, the result is not [of](Self::is_of) its key.
    pub fn toggle_cluster(&mut self, cluster: ClusterId) {
        self.key ^= cluster.0;
    }

    /// Encodes the context as text for a header.
    #[must_use]
    pub fn to_text(&self) -> String {
        let Self { clock, key, write } = self;
        URL_SAFE_NO_PAD.encode(match write {
            None => codec::encode(&(CONTEXT_VERSION, clock, key)),
            Some(write) => codec::encode(&(CONTEXT_VERSION, clock, key, write)),
        })
    }

    /// Decodes a text made by [`Context::to_text`]. Returns `None` for any other text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        let (version, bytes) = bytes.split_first()?;
        if *version != CONTEXT_VERSION {
            return None;
        }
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
        self.value.as_ref().filter(|_| self.expires.is_none_or(|end| now < end))
    }
}

/// What a replica stores under one key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Object {
    clock: Clock,
    /// The siblings by dot. An entry that the clock does not cover is not a sibling: it marks a write
    /// that is known to be replaced, although earlier writes of its actor are unknown.
    siblings: Pairs<Dot, Sibling>,
}

impl Object {
    /// Records the write of a client that has seen `seen`. The write replaces the siblings that `seen`
    /// covers, and stands beside the others. It also replaces a sibling with the same value, because that is
    /// most likely the same write, repeated after its outcome was unknown.
    pub fn write(&mut self, seen: &Context, dot: Dot, sibling: Sibling) {
        debug_assert!(!self.knows(dot), "a dot is used only once");
        let Self { clock, siblings } = self;
        // The clock is about to cover all earlier events of the actor. Those that are only known to be
        // replaced must not turn into siblings by that.
        let stays = |known: Dot| known.actor != dot.actor || clock.covers(known);
        let repeats = |known: &Sibling| {
            known.value.is_some()
                && known.value == sibling.value
                && known.expires.is_some() == sibling.expires.is_some()
        };
        siblings.retain(|dot, known| !seen.covers(dot) && stays(dot) && !repeats(known));
        clock.merge(&seen.clock);
        clock.advance(dot, sibling.stamp);
        if let Some(replaced) = seen.write.filter(|replaced| !clock.covers(*replaced)) {
            let stamp = sibling.stamp;
            siblings.insert(replaced, Sibling { stamp, value: None, expires: None });
        }
        siblings.insert(dot, sibling);
        self.resolve_conflicts();
    }

    /// Concurrent writes all stay, until a client that has seen them replaces them.
    fn resolve_conflicts(&mut self) {
        if is_injected(Bug::LastWriteWins) {
            let last = self.siblings().map(|(dot, sibling)| (sibling.stamp, dot)).max();
            let Self { clock, siblings } = self;
            siblings.retain(|dot, it| !clock.covers(dot) || Some((it.stamp, dot)) == last);
        }
    }

    /// Merges another copy into this one. A sibling stays if both copies have it, or if the copy without
    /// it has not seen its write. Merging is commutative, associative and idempotent. Returns whether
    /// this copy changed, stamps aside.
    pub fn merge(&mut self, other: &Self) -> bool {
        let is_new = |dot: Dot| !self.knows(dot);
        let new: Vec<(Dot, &Sibling)> =
            other.siblings.iter().filter(|(dot, _)| is_new(*dot)).collect();
        let before = self.siblings.len();
        let Self { clock, siblings } = self;
        siblings.retain(|dot, _| {
            let in_both = other.siblings.contains(dot) && clock.covers(dot);
            other.clock.covers(dot) == in_both
        });
        let changed = siblings.len() < before || !new.is_empty();
        for (dot, sibling) in new {
            siblings.insert(dot, sibling.clone());
        }
        let changed = clock.merge(&other.clock) || changed;
        self.resolve_conflicts();
        changed
    }

    /// Prunes the clock to at most `threshold` pairs, the oldest first (DeCandia et al., "Dynamo", 2007,
    /// section 4.4). The pair of `newest` and those of siblings always stay. At most `threshold` writes
    /// that are only known to be replaced stay, too. Returns how many pairs were dropped.
    ///
    /// Only the coordinator of a client's write may prune. Otherwise, two copies would take turns in
    /// pruning and restoring each other's pairs.
    pub fn prune(&mut self, threshold: u64, newest: Dot) -> u64 {
        let mut dropped = 0;
        while self.clock.pairs() > threshold {
            let oldest = self
                .clock
                .entries()
                .filter(|(actor, _)| *actor != newest.actor && !self.has_sibling_of(*actor))
                .min_by_key(|(actor, entry)| (entry.stamp, *actor));
            let Some((actor, _)) = oldest else { break };
            self.clock.0.remove(actor);
            dropped += 1;
        }
        while self.replaced().count() as u64 > threshold {
            let oldest = self.replaced().min_by_key(|(dot, sibling)| (sibling.stamp, *dot));
            let Some((dot, _)) = oldest else { break };
            self.siblings.remove(dot);
        }
        dropped
    }

    /// This copy, without the siblings that a replica has seen but does not hold, because they were replaced.
    /// `held` is what the replica holds under the key, and `seen` what it has seen of the partition.
    #[must_use]
    pub fn without_replaced(&self, held: Option<&Self>, seen: &Clock) -> Cow<'_, Self> {
        let holds = |dot: Dot| held.is_some_and(|held| held.siblings.contains(dot));
        self.without(|dot| seen.covers(dot) && !holds(dot))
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

    /// Adds everything that the replica with this copy has seen of the partition. Whoever merges the result
    /// learns which siblings were replaced, even if this copy no longer says so.
    #[must_use]
    pub fn widened(mut self, seen: &Clock) -> Self {
        let Self { clock, siblings } = &mut self;
        // What is only known to be replaced must not turn into a sibling.
        siblings.retain(|dot, _| !seen.covers(dot) || clock.covers(dot));
        clock.merge(seen);
        self
    }

    /// Whether a replica that holds this copy, and has seen `seen` of the partition, would learn anything
    /// from another copy.
    #[must_use]
    pub fn lacks(&self, other: &Self, seen: &Clock) -> bool {
        let is_known = |(actor, entry): (Incarnation, ClockEntry)| {
            let latest = Dot { actor, counter: entry.counter };
            self.clock.covers(latest) || seen.covers(latest)
        };
        self.would_change(other, seen) || !other.clock.entries().all(is_known)
    }

    /// Whether another copy would change the siblings of a replica that holds this copy, and has seen `seen`
    /// of the partition.
    #[must_use]
    pub fn would_change(&self, other: &Self, seen: &Clock) -> bool {
        let knows = |dot: Dot| self.knows(dot) || seen.covers(dot);
        let is_sibling = |dot: Dot| other.clock.covers(dot) && other.siblings.contains(dot);
        let is_replaced = |dot: Dot| other.knows(dot) && !is_sibling(dot);
        !other.siblings.keys().all(knows) || self.siblings().any(|(dot, _)| is_replaced(dot))
    }

    /// Whether the copy holds no value, and says nothing that `seen` does not say as well.
    #[must_use]
    pub fn is_obsolete(&self, seen: &Clock) -> bool {
        let are_seen = || self.siblings.keys().all(|dot| seen.covers(dot));
        !self.is_live() && seen.includes(&self.clock) && are_seen()
    }

    /// This copy without its values: enough to compare it with another one.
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

    fn has_sibling_of(&self, actor: Incarnation) -> bool {
        self.siblings.keys().any(|dot| dot.actor == actor)
    }

    /// The events that this copy has seen.
    #[must_use]
    pub fn clock(&self) -> &Clock {
        &self.clock
    }

    /// Whether this copy knows of an event, even if only that it was replaced.
    #[must_use]
    pub fn knows(&self, dot: Dot) -> bool {
        self.clock.covers(dot) || self.siblings.contains(dot)
    }

    /// The values that no known write has replaced, ordered by dot. Deletes are among them.
    pub fn siblings(&self) -> impl Iterator<Item = (Dot, &Sibling)> {
        self.siblings.iter().filter(|(dot, _)| self.clock.covers(*dot))
    }

    /// The writes that are only known to be replaced.
    fn replaced(&self) -> impl Iterator<Item = (Dot, &Sibling)> {
        self.siblings.iter().filter(|(dot, _)| !self.clock.covers(*dot))
    }

    /// The size of all values, in bytes.
    #[must_use]
    pub fn value_bytes(&self) -> usize {
        self.siblings().map(|(_, sibling)| sibling.value.as_ref().map_or(0, Bytes::len)).sum()
    }

    /// Whether any sibling holds a value, and not a delete.
    #[must_use]
    pub fn is_live(&self) -> bool {
        self.live().next().is_some()
    }

    /// When the last of the values ends. `None` if one of them never does, or if there are none.
    #[must_use]
    pub fn expires(&self) -> Option<Wall> {
        let live = self.siblings().filter(|(_, sibling)| sibling.value.is_some());
        let ends = live.map(|(_, sibling)| sibling.expires);
        ends.reduce(|a, b| Some(a?.max(b?)))?
    }

    /// The writes whose values are still there.
    pub fn live(&self) -> impl Iterator<Item = Dot> {
        self.siblings.iter().filter(|(_, sibling)| sibling.value.is_some()).map(|(dot, _)| dot)
    }

    /// The deletes that stand beside a value.
    pub fn concurrent_deletes(&self) -> impl Iterator<Item = Dot> {
        let deletes = self.siblings().filter(|(_, it)| it.value.is_none() && self.is_live());
        deletes.map(|(dot, _)| dot)
    }

    /// Whether two copies have seen the same events and hold the same siblings. Stamps are ignored,
    /// because they may differ where nothing else does.
    #[must_use]
    pub fn is_equivalent_to(&self, other: &Self) -> bool {
        let counter = |(actor, entry): (Incarnation, ClockEntry)| (actor, entry.counter);
        self.siblings.keys().eq(other.siblings.keys())
            && self.clock.entries().map(counter).eq(other.clock.entries().map(counter))
    }

    /// A hash that is equal for equivalent copies. Its upper half depends only on which values they hold.
    #[must_use]
    pub fn digest(&self) -> u64 {
        let mut digest = hash::Rolling::default();
        digest.take(&self.clock.pairs());
        self.clock.entries().for_each(|(actor, entry)| digest.take(&(actor, entry.counter)));
        self.siblings.keys().for_each(|dot| digest.take(&dot));
        self.digest_of_values() << 32 | digest.value() >> 32
    }

    /// Whether the copy with this [digest](Self::digest) holds the same values, whatever its clock is. `None` stands for
    /// no copy.
    #[must_use]
    pub fn has_values_of(&self, digest: Option<u64>) -> bool {
        digest
            .map_or_else(|| self.live().next().is_none(), |it| it >> 32 == self.digest_of_values())
    }

    fn digest_of_values(&self) -> u64 {
        let mut digest = hash::Rolling::default();
        self.live().for_each(|dot| digest.take(&dot));
        digest.value() >> 32
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::primitives::rng::Rng;

    fn dot(actor: u64, counter: u64) -> Dot {
        Dot { actor: Incarnation(actor), counter }
    }

    fn value(text: &'static str, stamp: u64) -> Sibling {
        let value = Some(Bytes::from_static(text.as_bytes()));
        Sibling { stamp: Stamp(stamp), value, expires: None }
    }

    fn dots(object: &Object) -> Vec<Dot> {
        object.siblings().map(|(dot, _)| dot).collect()
    }

    /// The context of a client that has read the whole object.
    fn context_of(object: &Object) -> Context {
        Context::of(b"k", object.clock().clone())
    }

    #[test]
    fn a_write_replaces_the_writes_it_has_seen() {
        let mut object = Object::default();
        object.write(&Context::default(), dot(1, 1), value("a", 1));
        object.write(&context_of(&object), dot(1, 2), value("b", 2));
        assert_eq!(dots(&object), [dot(1, 2)]);
    }

    /// Two clients write, each with the context of its own last write, through replicas that receive each
    /// other's writes late.
    #[test]
    fn clients_that_know_their_own_writes_leave_one_sibling_each() {
        let mut rng = Rng::new(5);
        let mut copies = alloc::vec![Object::default(); 3];
        let mut seen = [Context::default(), Context::default()];
        let mut last = [dot(0, 0); 2];
        for counter in 1..500 {
            let (at, client) = (rng.below(3) as usize, rng.below(2) as usize);
            let new = dot(at as u64, counter);
            copies[at].write(&seen[client], new, value(["x", "y"][client], counter));
            seen[client] = seen[client].clone().after_write(b"k", new);
            last[client] = new;
            let from = copies[rng.below(3) as usize].clone();
            copies[rng.below(3) as usize].merge(&from);
        }
        let mut all = copies[0].clone();
        all.merge(&copies[1]);
        all.merge(&copies[2]);
        last.sort();
        assert_eq!(dots(&all), last);
    }

    #[test]
    fn a_write_replaced_before_it_arrives_does_not_reappear() {
        let (mut here, mut there) = (Object::default(), Object::default());
        here.write(&Context::default(), dot(1, 1), value("other", 1));
        here.write(&Context::default(), dot(1, 2), value("mine", 2));
        let seen = Context::default().after_write(b"k", dot(1, 2));
        there.write(&seen, dot(2, 1), value("mine again", 3));
        assert_eq!(dots(&there), [dot(2, 1)]);
        there.merge(&here);
        assert_eq!(dots(&there), [dot(1, 1), dot(2, 1)]);
        assert_eq!(there.siblings.len(), 2, "the clock covers the replaced write");
    }

    /// Both copies know of every write that the other one holds, but only one knows what was replaced.
    #[test]
    fn a_copy_would_lose_a_sibling_that_another_one_only_knows_to_be_replaced() {
        let [mut here, mut there, mut third] = [(); 3].map(|()| Object::default());
        here.write(&Context::default(), dot(1, 1), value("first", 1));
        let own = Context::default().after_write(b"k", dot(1, 1));
        there.write(&own, dot(2, 1), value("second", 2));
        third.write(&context_of(&there), dot(3, 1), value("third", 3));
        here.merge(&third);
        there.merge(&third);
        assert_eq!(
            (dots(&here), dots(&there)),
            ([dot(1, 1), dot(3, 1)].into(), [dot(3, 1)].into())
        );
        assert!(here.would_change(&there.outline(), &Clock::default()));
        here.merge(&there);
        assert_eq!(dots(&here), dots(&there));
    }

    #[test]
    fn a_write_concurrent_with_a_delete_survives_the_merge() {
        let mut base = Object::default();
        base.write(&Context::default(), dot(1, 1), value("a", 1));
        let (mut left, mut right) = (base.clone(), base.clone());
        let deleted = Sibling { stamp: Stamp(2), value: None, expires: None };
        left.write(&context_of(&base), dot(1, 2), deleted);
        right.write(&context_of(&base), dot(2, 1), value("b", 2));
        left.merge(&right);
        assert_eq!(dots(&left), [dot(1, 2), dot(2, 1)]);
        assert!(left.is_live());
    }

    #[test]
    fn a_replica_that_forgot_a_delete_still_rejects_the_deleted_value() {
        let mut old = Object::default();
        old.write(&Context::default(), dot(1, 1), value("a", 1));
        let mut seen = Clock::default();
        seen.advance(dot(1, 2), Stamp(2));
        let rest = old.without_replaced(None, &seen);
        assert!(!rest.is_live() && rest.is_obsolete(&seen));
        assert_eq!(*old.without_replaced(Some(&old), &seen), old, "the replica still holds it");
        // The other way round, the replica with the old value learns that it was deleted.
        let nothing = Object::default().widened(&seen);
        assert!(old.lacks(&nothing, &Clock::default()));
        old.merge(&nothing);
        assert!(!old.is_live());
        assert!(!Object::default().lacks(&old, &seen));
    }

    #[test]
    fn a_copy_lacks_another_one_if_merging_changes_its_siblings_or_its_clock() {
        let mut rng = Rng::new(13);
        for _ in 0..20_000 {
            let copies = random_copies(&mut rng);
            let mut merged = copies[0].clone();
            let changes = merged.merge(&copies[1]);
            let lacks = copies[0].lacks(&copies[1], &Clock::default());
            assert!(changes || !lacks);
            let same =
                dots(&merged) == dots(&copies[0]) && copies[0].clock().includes(merged.clock());
            assert!(lacks || same);
            let would_change = copies[0].would_change(&copies[1], &Clock::default());
            assert!(would_change || dots(&merged) == dots(&copies[0]));
            assert!(!copies[0].lacks(&copies[0], &Clock::default()));
            assert!(!merged.lacks(&copies[0], &Clock::default()));
            assert!(!merged.lacks(&copies[1].outline(), &Clock::default()));
        }
    }

    /// Random copies, made by writes of three actors and merges among them.
    fn random_copies(rng: &mut Rng) -> Vec<Object> {
        let mut copies = alloc::vec![Object::default(); 3];
        let mut counters = [0; 3];
        let mut last = Context::default();
        for step in 0..rng.between(1, 30) {
            let at = rng.below(3) as usize;
            if rng.below(3) == 0 {
                let from = copies[rng.below(3) as usize].clone();
                copies[at].merge(&from);
            } else {
                let seen = match rng.below(4) {
                    0 => context_of(&copies[at]),
                    1 => context_of(&copies[rng.below(3) as usize]),
                    2 => last.clone(),
                    _ => Context::default(),
                };
                counters[at] += 1;
                let new = dot(at as u64, counters[at]);
                copies[at].write(&seen, new, value("v", step));
                last = seen.after_write(b"k", new);
                if rng.below(4) == 0 {
                    copies[at].prune(2, new);
                }
            }
        }
        copies
    }

    #[test]
    fn merging_is_commutative_associative_and_idempotent() {
        let mut rng = Rng::new(11);
        let merged = |parts: &[&Object]| {
            let mut all = parts[0].clone();
            for part in &parts[1..] {
                all.merge(part);
            }
            all
        };
        for _ in 0..2_000 {
            let copies = random_copies(&mut rng);
            let [a, b, c] = [&copies[0], &copies[1], &copies[2]];
            assert_eq!(merged(&[a, b]).digest(), merged(&[b, a]).digest());
            assert_eq!(merged(&[a, a]), *a);
            assert!(merged(&[a, b]).is_equivalent_to(&merged(&[b, a])));
            assert_eq!(a.clone().merge(b), !merged(&[a, b]).is_equivalent_to(a));
            assert_eq!(a.is_equivalent_to(b), a.digest() == b.digest());
            let bc = merged(&[b, c]);
            assert_eq!(merged(&[a, b, c]).digest(), merged(&[a, &bc]).digest());
        }
    }

    #[test]
    fn pruning_drops_the_oldest_pair_but_never_that_of_a_live_value() {
        let mut object = Object::default();
        for actor in 1..=4 {
            object.write(&context_of(&object), dot(actor, 1), value("v", actor));
        }
        assert_eq!(object.prune(2, dot(4, 1)), 2);
        assert!(object.clock().covers(dot(3, 1)));
        assert!(!object.clock().covers(dot(1, 1)));
        assert_eq!(object.prune(0, dot(9, 1)), 1);
        assert_eq!(dots(&object), [dot(4, 1)]);
        assert!(object.clock().covers(dot(4, 1)));
    }

    #[test]
    fn a_context_of_an_earlier_release_is_accepted() {
        #[derive(Serialize)]
        struct Earlier {
            version: u8,
            clock: Clock,
            key: u64,
        }
        let mut clock = Clock::default();
        clock.advance(dot(7, 9), Stamp(3));
        let earlier = Earlier { version: 1, clock: clock.clone(), key: hash::of(b"k") };
        let text = URL_SAFE_NO_PAD.encode(codec::encode(&earlier));
        assert_eq!(Context::from_text(&text), Some(Context::of(b"k", clock)));
    }

    #[test]
    fn a_context_survives_encoding_and_invalid_text_is_rejected() {
        let mut clock = Clock::default();
        clock.advance(dot(7, 9), Stamp(3));
        let context = Context::of(b"k", clock);
        assert_eq!(Context::from_text(&context.to_text()).as_ref(), Some(&context));
        assert!(context.is_of(b"k") && !context.is_of(b"l"));
        assert!(Context::default().is_of(b"l"));
        let own = Context::default().after_write(b"k", dot(7, 9));
        assert_eq!(Context::from_text(&own.to_text()).as_ref(), Some(&own));
        assert!(own.is_of(b"k") && !own.is_of(b"l"));
        assert_eq!(Context::from_text("no context!"), None);
        assert_eq!(Context::from_text(""), None);
    }
}
