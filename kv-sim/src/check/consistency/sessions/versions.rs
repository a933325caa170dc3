//! Checks session guarantees with the versions in the answers.
//!
//! Each client has a read vector and a write vector (section 4 of Terry et al.), which later answers must
//! cover. A reader that sees a write must also see what its client had seen before it, and must no longer
//! see an earlier write of that client. Answers to writes that did not ask a quorum are not checked,
//! because they reflect the knowledge of the client, not of the store.
//!
//! The verdict is meaningless if entries of a version vector were pruned, because it then covers less than
//! the client saw.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::id::Incarnation;
use kv_core::model::time::Mono;
use kv_core::model::version::Dot;

use super::{clients, guarantee_of};
use crate::check::consistency::history::{Kind, Operation, Versions, value_text};
use crate::check::consistency::{Guarantee, Verdict, Violation};

pub(super) fn check(key: &Bytes, operations: &[&Operation]) -> Verdict {
    let mut verdict = Verdict::Holds;
    let mut before: BTreeMap<Dot, (Vectors<'_>, Mono, &Operation)> = BTreeMap::new();
    for session in clients(operations) {
        let mut vectors = Vectors::default();
        for operation in session {
            let Some((at, versions)) = operation.versions() else { continue };
            let writes = operation.kind != Kind::Read;
            let missing = vectors.missed(versions).filter(|_| versions.is_latest);
            let missed = missing.map(|(dot, first_writes, first)| {
                let guarantee = guarantee_of(first_writes, writes);
                violation(key, guarantee, at, dot, &[first, operation])
            });
            verdict = missed.fold(verdict, |verdict, next| verdict.and(Verdict::Wrong(next)));
            if writes {
                let dots = versions.dots.iter();
                before.extend(dots.map(|dot| (*dot, (vectors.clone(), at, operation))));
            }
            vectors.add(versions, writes, operation);
        }
    }
    for reader in operations.iter().copied() {
        let Some((at, versions)) = reader.versions().filter(|(_, versions)| versions.is_latest)
        else {
            continue;
        };
        for (vectors, dot_known_at, write) in versions.dots.iter().filter_map(|dot| before.get(dot))
        {
            // The dot of the write is known only from its own answer, which may come later than the read.
            let at = at.max(*dot_known_at);
            // A write with a context marks the previous one as replaced. A reader's context cannot show such a mark.
            let is_marked = |dot: Dot| {
                write.versions().is_some_and(|(_, it)| !it.is_latest)
                    && vectors.last.is_some_and(|(last, _)| last == dot)
            };
            for (dot, first_writes, first) in
                vectors.missed(versions).filter(|(dot, ..)| !is_marked(*dot))
            {
                let guarantee = guarantee_of(first_writes, true);
                let violation = violation(key, guarantee, at, dot, &[first, write, reader]);
                verdict = verdict.and(Verdict::Wrong(violation));
            }
            if let Some(first) = vectors.still_returned(versions) {
                let numbers = [first, write, reader].map(|operation| operation.number).into();
                let key = value_text(Some(key));
                let description = format!(
                    "on key {key}, {first}, then {write}; {reader} includes both, although the later write replaced the earlier one"
                );
                let violation =
                    Violation::new(Guarantee::MonotonicWrites, numbers, at, description);
                verdict = verdict.and(Verdict::Wrong(violation));
            }
        }
    }
    verdict
}

/// The latest writes that a client has seen of each incarnation, and the operations that revealed them.
#[derive(Clone, Default)]
struct Vectors<'a> {
    read: BTreeMap<Incarnation, (u64, &'a Operation)>,
    wrote: BTreeMap<Incarnation, (u64, &'a Operation)>,
    /// The latest write of the client.
    last: Option<(Dot, &'a Operation)>,
}

impl<'a> Vectors<'a> {
    fn add(&mut self, versions: &Versions, writes: bool, operation: &'a Operation) {
        let vector = if writes { &mut self.wrote } else { &mut self.read };
        for dot in &versions.dots {
            if writes {
                self.last = Some((*dot, operation));
            }
            let known = vector.entry(dot.actor).or_insert((0, operation));
            if known.0 < dot.counter {
                *known = (dot.counter, operation);
            }
        }
    }

    /// The latest write of the client, if the read still returns its value.
    fn still_returned(&self, versions: &Versions) -> Option<&'a Operation> {
        let (dot, write) = self.last?;
        versions.dots.contains(&dot).then_some(write)
    }

    /// The writes that an answer has not seen, although the client had. Each comes with whether the client
    /// made it, and with the operation that revealed it.
    fn missed(&self, versions: &Versions) -> impl Iterator<Item = (Dot, bool, &'a Operation)> {
        let of = |vector: &BTreeMap<Incarnation, (u64, &'a Operation)>, writes: bool| {
            let writes_seen = vector.iter().map(move |(&actor, &(counter, operation))| {
                (Dot { actor, counter }, writes, operation)
            });
            let missed = writes_seen.filter(|(dot, ..)| !versions.context.covers(*dot));
            missed.collect::<Vec<_>>()
        };
        of(&self.wrote, true).into_iter().chain(of(&self.read, false))
    }
}

fn violation(
    key: &Bytes,
    guarantee: Guarantee,
    at: Mono,
    Dot { actor, counter }: Dot,
    operations: &[&Operation],
) -> Violation {
    let numbers = operations.iter().map(|operation| operation.number).collect();
    let problem = match operations {
        [first, then, reader] => {
            format!("{first}, then {then}; {reader} includes the later write, but")
        }
        _ => {
            let texts = operations.iter().map(|operation| format!("{operation}"));
            texts.collect::<Vec<_>>().join(", then ") + ", which"
        }
    };
    let key = value_text(Some(key));
    let description = format!("on key {key}, {problem} has not seen write {actor}:{counter}");
    Violation::new(guarantee, numbers, at, description)
}
