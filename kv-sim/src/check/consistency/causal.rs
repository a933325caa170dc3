//! Checks causal consistency with convergence, across all keys (Bouajjani et al., "On Verifying Causal Consistency",
//! 2017). This includes the four session guarantees: read your writes, monotonic reads, monotonic writes, and writes
//! follow reads.
//!
//! The *past* of an operation consists of the writes that its client had made or read before calling it, and of the
//! pasts of those writes. The checker derives this from the history, and never trusts the store's contexts. It has two
//! steps:
//!
//! 1. It goes through all calls and answers in order. A read must not return a write that another write in the read's
//!    past has replaced. A read also proves that the returned write has won over all other writes of the key in its
//!    past.
//! 2. It checks that one order of all writes agrees with every past and every such proof: they must form no cycle.
//!
//! For example, `a` and `b` are concurrent writes of one key. A client that reads `a` and then `b` proves that `b` has
//! won. If another client reads `b` and then `a`, each write must come before the other, which is a cycle.
//!
//! The checker recognizes a write by its value, so each value may be written only once to a key. It recognizes a delete
//! by its *dot*, the unique name that an answer gives to a write. If a read finds nothing and has no dot, any delete
//! that was not overwritten in the reader's past may explain it.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::time::Mono;
use kv_core::model::version::Dot;

use super::history::value_text;
use super::{Guarantee, Kind, Operation, Verdict, Violation, list};

/// Checks that no client sees an effect without its cause, and that all agree on the order of writes.
#[must_use]
pub fn check(history: &[Operation]) -> Verdict {
    let mut checker = match Checker::new(history) {
        Ok(checker) => checker,
        Err(reason) => return Verdict::Undecided(reason),
    };

    for Event { at, is_answer, index, .. } in events(history) {
        if !is_answer {
            checker.on_call(index);
        } else if let Err(violation) = checker.on_answer(index, at) {
            return Verdict::Wrong(violation);
        }
    }
    checker.find_cycle().map_or(Verdict::Holds, Verdict::Wrong)
}

/// The call of an operation, or its answer.
///
/// Events are sorted by their fields, in this order. So at the same instant, the answer to an earlier call comes before
/// a new call, and an operation's own call comes before its answer.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Event {
    at: Mono,
    /// When the operation was called.
    called: Mono,
    /// The unique number of the operation.
    number: u64,
    is_answer: bool,
    /// The index of the operation in the history.
    index: usize,
}

/// The events of all operations that may have taken effect, in order.
fn events(history: &[Operation]) -> Vec<Event> {
    let mut events = Vec::new();
    for (index, operation) in history.iter().enumerate() {
        if operation.failed() {
            continue;
        }

        let Operation { called, number, .. } = *operation;
        let call = Event { at: called, called, number, is_answer: false, index };
        events.push(call);
        if let Some((at, _)) = operation.done() {
            events.push(Event { at, is_answer: true, ..call });
        }
    }
    events.sort_unstable();
    events
}

/// A set of writes, stored compactly as the number of writes that it contains of each *chain*.
///
/// A chain is a sequence of writes of one client, each of which has the previous one in its past. So a past always
/// contains a beginning of a chain, and a length is enough to describe that. A chain is named by the index of its first
/// write: `{4: 2}` contains the first two writes of the chain that begins with operation 4. A client begins a new chain
/// if its last write has not been acknowledged, and so is not in its past.
type Past = BTreeMap<Chain, usize>;

/// The index of the first write of a chain.
type Chain = usize;

/// Goes through the events of a history. Operations are named by their index in the history.
struct Checker<'a> {
    history: &'a [Operation],
    /// What is known about each operation.
    facts: Vec<Facts>,
    /// The writes of each key and value. The value `None` stands for deletes.
    writes_by_value: BTreeMap<(&'a Bytes, Option<&'a Bytes>), Vec<usize>>,
    /// For each key and each chain, the chain's writes of that key, in order.
    writes_by_chain: BTreeMap<&'a Bytes, BTreeMap<Chain, Vec<usize>>>,
    clients: BTreeMap<u64, Client>,
}

/// What the checker has found out about one operation.
#[derive(Clone, Default)]
struct Facts {
    /// The past of the operation. That of a write includes the write.
    past: Past,
    /// Where a write is in its chain. A read is in none.
    place: Option<Place>,
    /// The writes that must come before this one.
    predecessors: Vec<Dependency>,
}

impl Facts {
    /// Whether the operation is a write in this past.
    fn is_in(&self, past: &Past) -> bool {
        let Some(Place { chain, position }) = self.place else { return false };
        past.get(&chain).is_some_and(|length| position <= *length)
    }
}

#[derive(Clone, Copy)]
struct Place {
    chain: Chain,
    /// The position in the chain, counted from 1.
    position: usize,
}

/// A write that must come before something else, with the operation that proves this. The `proof` is the write itself,
/// or a read that shows the order.
#[derive(Clone, Copy)]
struct Dependency {
    write: usize,
    proof: usize,
}

#[derive(Default)]
struct Client {
    past: Past,
    last_write: Option<usize>,
    /// The latest writes in the client's past, each with the operation that made or read it. All other writes in the
    /// client's past are in the past of one of these.
    nearest: Vec<Dependency>,
}

/// How far the search for a cycle has got with a write.
#[derive(Clone, Copy, Default)]
struct Visit {
    is_on_path: bool,
    /// How many predecessors have been followed.
    followed: usize,
}

impl<'a> Checker<'a> {
    /// Collects the writes of a history. The error says why the history cannot be checked.
    fn new(history: &'a [Operation]) -> Result<Self, String> {
        let mut writes_by_value: BTreeMap<_, Vec<usize>> = BTreeMap::new();
        for (index, operation) in history.iter().enumerate() {
            if operation.failed() {
                continue;
            }
            if let Kind::CompareAndSet { .. } = operation.kind {
                return Err(format!("causality: #{} is a conditional write", operation.number));
            }

            let Some(value) = operation.written() else { continue };
            let equal_writes = writes_by_value.entry((&operation.key, value)).or_default();
            equal_writes.push(index);
            // Deletes may repeat, because their dots tell them apart.
            let is_delete = value.is_none();
            if !is_delete && equal_writes.len() > 1 {
                let key = value_text(Some(&operation.key));
                return Err(format!("causality: {} was written to {key} twice", value_text(value)));
            }
        }

        let facts = vec![Facts::default(); history.len()];
        Ok(Self {
            history,
            facts,
            writes_by_value,
            writes_by_chain: BTreeMap::new(),
            clients: BTreeMap::new(),
        })
    }

    // Step 1: the calls and answers, in order.

    /// Gives an operation the past of its client. A write also gets its place in a chain.
    fn on_call(&mut self, index: usize) {
        let operation = &self.history[index];
        let client = self.clients.entry(operation.client).or_default();
        let mut past = client.past.clone();

        if operation.written().is_some() {
            // The write continues the chain of the client's previous write if it can, and otherwise begins a new one.
            let mut place = Place { chain: index, position: 1 };
            if let Some(previous) = client.last_write
                && self.facts[previous].is_in(&past)
                && let Some(Place { chain, position }) = self.facts[previous].place
            {
                place = Place { chain, position: position + 1 };
            }
            client.last_write = Some(index);

            past.insert(place.chain, place.position);
            let chains_of_key = self.writes_by_chain.entry(&operation.key).or_default();
            chains_of_key.entry(place.chain).or_default().push(index);
            self.facts[index].place = Some(place);
            self.facts[index].predecessors.extend(&client.nearest);
        }
        self.facts[index].past = past;
    }

    /// Checks an answer, and adds the write that it shows to the past of its client.
    fn on_answer(&mut self, index: usize, at: Mono) -> Result<(), Violation> {
        let operation = &self.history[index];
        let is_write = operation.written().is_some();
        let seen = if is_write { Some(index) } else { self.check_read(index, at)? };

        let client = self.clients.entry(operation.client).or_default();
        if let Some(write) = seen
            && !self.facts[write].is_in(&client.past)
        {
            // The write becomes one of the client's nearest ones, and stands in for all writes in its own past.
            let past = &self.facts[write].past;
            client.nearest.retain(|other| !self.facts[other.write].is_in(past));
            client.nearest.push(Dependency { write, proof: index });

            for (chain, length) in past {
                let client_length = client.past.entry(*chain).or_default();
                *client_length = (*client_length).max(*length);
            }
        }
        Ok(())
    }

    /// Checks a read. Returns the write that it has found, if only one is possible.
    fn check_read(&mut self, index: usize, at: Mono) -> Result<Option<usize>, Violation> {
        let read = &self.history[index];
        // Nothing needs the past of a read after this, so it can be taken instead of cloned.
        let past = core::mem::take(&mut self.facts[index].past);
        let known = self.latest_writes_in(&past, &read.key);

        // The reader knows no write of the key, and has found neither a value nor a delete. That is always allowed.
        if known.is_empty() && read.found().is_empty() && dot(read).is_none() {
            return Ok(None);
        }

        // A read must not return a write that another one in its past has replaced.
        let replacement = |old: usize| {
            let replaces = |new: &usize| *new != old && self.is_in_past_of(old, *new);
            known.iter().copied().find(replaces)
        };
        let sources = self.possible_sources(read, at);
        let mut unreplaced =
            sources.iter().copied().filter(|source| replacement(*source).is_none());
        let Some(source) = unreplaced.next() else {
            // No write explains the answer. For the report, find the write that it shows, and the one that it misses.
            let old = sources.last().copied();
            let mut new = old.and_then(replacement);
            // A read that has found nothing has missed the writes that it knew. Name one of them.
            if new.is_none() && read.found().is_empty() {
                new = known.last().copied();
            }
            return Err(self.describe_missed_write(index, old, new));
        };

        // Several deletes may explain an absent key, and then the read proves nothing.
        let has_several_sources = unreplaced.next().is_some();
        if has_several_sources {
            return Ok(None);
        }

        // The write that was returned has won over all others that the reader knew.
        for &write in known.iter().filter(|write| **write != source) {
            self.facts[source].predecessors.push(Dependency { write, proof: index });
        }
        Ok(Some(source))
    }

    fn is_in_past_of(&self, write: usize, later: usize) -> bool {
        self.facts[write].is_in(&self.facts[later].past)
    }

    /// The writes of a key that are in a past, but only the latest of each chain.
    fn latest_writes_in(&self, past: &Past, key: &Bytes) -> Vec<usize> {
        let mut latest = Vec::new();
        for writes in self.writes_by_chain.get(&key).into_iter().flat_map(BTreeMap::values) {
            // A past contains a beginning of each chain, so a binary search finds where that ends.
            let count_in_past = writes.partition_point(|write| self.facts[*write].is_in(past));
            latest.extend(writes[..count_in_past].last());
        }
        latest
    }

    /// The writes that a read, which was answered `at` this time, may have returned.
    fn possible_sources(&self, read: &Operation, at: Mono) -> Vec<usize> {
        let writes =
            self.writes_by_value.get(&(&read.key, read.found().first())).into_iter().flatten();
        let mut sources: Vec<usize> =
            writes.copied().filter(|write| self.history[*write].called <= at).collect();

        // A dot narrows the choice. The read of an absent key has none if the store has removed the tombstone.
        if let Some(found) = dot(read) {
            // Only an answer tells the dot of a write. If no write is known to have this dot, it must belong to a write
            // without an answer, so those remain.
            let dot_of = |write: &usize| dot(&self.history[*write]);
            let is_known = sources.iter().any(|write| dot_of(write) == Some(found));
            let wanted = if is_known { Some(found) } else { None };
            sources.retain(|write| dot_of(write) == wanted);
        }
        sources
    }

    /// Reports a read that has returned the write `old`, although the write `new` was in its past. `old` is `None` if
    /// no write explains the answer. `new` is `None` if the read has missed no write, and is only unexplained.
    fn describe_missed_write(
        &self,
        read: usize,
        old: Option<usize>,
        new: Option<usize>,
    ) -> Violation {
        let Some(new) = new else {
            let problem = "no write that may have taken effect explains a read";
            return self.violation(Guarantee::FailedWritesHaveNoEffect, problem, [read].into());
        };

        // The write through which `new` came into the reader's past tells which session guarantee is broken.
        let reader = self.history[read].client;
        let mut nearest = self.clients.get(&reader).into_iter().flat_map(|client| &client.nearest);
        let link = nearest.find(|link| self.is_in_past_of(new, link.write));
        let Dependency { write, proof } =
            link.copied().unwrap_or(Dependency { write: new, proof: new });

        // The *author* is the client that has made the missed write. The reader depends on that write through `write`,
        // whose client is the *witness*. The two writes may be the same.
        let author = self.history[new].client;
        let witness = self.history[write].client;
        let guarantee = if author == reader {
            Guarantee::ReadYourWrites
        } else if witness == reader || write == new {
            // The reader had seen the missed write before, directly or through another one.
            Guarantee::MonotonicReads
        } else if author == witness {
            // The reader sees a later write of the same author, but not the earlier one.
            Guarantee::MonotonicWrites
        } else {
            // The witness had read the missed write before making its own.
            Guarantee::WritesFollowReads
        };

        let operations = old.into_iter().chain([new, write, proof, read]).collect();
        self.violation(guarantee, "a read misses a write that it depends on", operations)
    }

    // Step 2: one order of all writes.

    /// Searches, depth first, for writes that must each come before the next, in a circle.
    fn find_cycle(&self) -> Option<Violation> {
        // The visits are kept from one start to the next, so that each dependency is followed only once.
        let mut visits = vec![Visit::default(); self.facts.len()];
        for start in 0..self.facts.len() {
            // Each step of the path leads to a predecessor. The first step has no proof, so it names itself.
            let mut path = vec![Dependency { write: start, proof: start }];
            while let Some(&Dependency { write, .. }) = path.last() {
                let visit = &mut visits[write];
                let Some(&next) = self.facts[write].predecessors.get(visit.followed) else {
                    // No cycle leads through this write.
                    visit.is_on_path = false;
                    path.pop();
                    continue;
                };
                visit.is_on_path = true;
                visit.followed += 1;

                if visits[next.write].is_on_path {
                    return Some(self.describe_cycle(&path, next));
                }
                path.push(next);
            }
        }
        None
    }

    /// Describes the cycle that arises when `closing` leads back to a write on the path.
    fn describe_cycle(&self, path: &[Dependency], closing: Dependency) -> Violation {
        let cycle =
            path.iter().rev().take_while(|step| step.write != closing.write).chain([&closing]);
        let operations = cycle.flat_map(|step| [step.write, step.proof]).collect();
        self.violation(Guarantee::Convergence, "clients saw writes in different orders", operations)
    }

    fn violation(&self, guarantee: Guarantee, problem: &str, mut indexes: Vec<usize>) -> Violation {
        indexes.sort_unstable();
        indexes.dedup();

        let mut numbers = Vec::new();
        let mut texts = Vec::new();
        let mut last_answer = Mono(0);
        for index in indexes {
            let operation = &self.history[index];
            numbers.push(operation.number);
            texts.push(format!("key {}: {operation}", value_text(Some(&operation.key))));
            if let Some((at, _)) = operation.done() {
                last_answer = last_answer.max(at);
            }
        }

        let description = format!("{problem}: {}", list(&texts, "; "));
        Violation::new(guarantee, numbers, last_answer, description)
    }
}

/// The dot of the write that an operation has made or found, if its answer tells.
fn dot(operation: &Operation) -> Option<Dot> {
    let (_, versions) = operation.versions()?;
    versions.dots.first().copied()
}
