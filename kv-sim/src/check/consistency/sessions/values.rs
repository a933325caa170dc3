//! Checks the four session guarantees on one key, using only the values in the answers.
//!
//! A *session* is the sequence of operations of one client. The guarantees (read your writes, monotonic reads,
//! monotonic writes, writes follow reads) together say that a session never goes back to an older state of the key.
//! The checker numbers the writes, and calls each number a *version*.
//!
//! Two consecutive operations of a client form a *pair*: they show that the version of the first comes before that of
//! the second, for example because the client wrote the first and read the second. If all four guarantees hold, the
//! pairs are consistent with one order of the writes. If they form a cycle, at least one guarantee is violated. The
//! verdict names the guarantee of the pair that completed the cycle.
//!
//! For example, a client writes `x` and then `y`, so `x` comes before `y`. Later, another client reads `y` and then
//! `x`, so `y` comes before `x`. The second pair completes a cycle, and violates monotonic reads.
//!
//! Some operations are skipped because it is unclear which write they saw: a read or compare-and-set that
//! found a value which was written twice, a read that found nothing on a key that was deleted, and a read
//! that found several values. The verdict is then undecided, unless the other operations show a violation.
//! A write with an unknown outcome comes after the earlier operations of its client, but no operation comes
//! after it, because it may take effect at any later time.
//!
//! To report a violation, the checker finds the first moment with a cycle, and takes the shortest cycle then. It
//! removes operations as long as the others still form a cycle, but never so that a read would match another write.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::format;
use alloc::string::String;
use alloc::vec;
use alloc::vec::Vec;
use core::fmt;

use bytes::Bytes;
use kv_core::model::time::Mono;

use super::{clients, guarantee_of};
use crate::check::consistency::counterexample::{first_moment, shrink};
use crate::check::consistency::history::{Kind, Operation, value_text};
use crate::check::consistency::{Guarantee, Verdict, Violation, list};

/// The budget for shortening the report of a violation. Each try costs one step per operation and version in it.
const STEPS_MAX: u64 = 20_000_000;

/// The version of a key before its first write.
const INITIAL: usize = 0;

/// Checks the sessions on one key. The operations must be in the order of their calls.
pub(super) fn check(key: &Bytes, operations: &[&Operation]) -> Verdict {
    // Look at the whole history first. The search for the moment of a violation is needed only if there is a cycle.
    let view = View::at(Mono(u64::MAX), operations);
    if view.order().has_cycle()
        && let Some(violation) = find_violation(key, operations)
    {
        return Verdict::Wrong(violation);
    }

    match view.skipped {
        None => Verdict::Holds,
        Some(number) => Verdict::Undecided(format!(
            "sessions: on key {}, several writes could explain what #{number} found, so it and similar operations were skipped; write every value once",
            value_text(Some(key)),
        )),
    }
}

/// The sessions on a key, as they were known at a moment.
struct View<'a> {
    /// Grouped by client, in the order of their calls.
    accesses: Vec<Access<'a>>,
    /// The number of versions, without the initial absence of the key.
    version_count: usize,
    /// The first operation that was skipped because it is unclear which write it saw.
    skipped: Option<u64>,
}

/// An operation and the versions that it read or wrote.
#[derive(Clone)]
struct Access<'a> {
    operation: &'a Operation,
    /// The versions in order. A compare-and-set has two.
    versions: Vec<VersionUse>,
    /// When it became known that the operation read or wrote these versions.
    at: Mono,
    /// Whether the operation is known to have been carried out, so that later operations of its client come after it.
    /// False means that its outcome is unknown: a `View` leaves out the operations that have failed.
    done: bool,
}

/// A version that an operation read or wrote.
#[derive(Clone, Copy)]
struct VersionUse {
    version: usize,
    is_write: bool,
}

impl<'a> View<'a> {
    /// The operations must be in the order of their calls. Those without an answer at that moment have an
    /// unknown outcome.
    fn at(moment: Mono, operations: &[&'a Operation]) -> Self {
        let operations: Vec<&Operation> = operations
            .iter()
            .copied()
            .filter(|operation| operation.called <= moment && !has_failed_by(operation, moment))
            .collect();

        let mut writes = Writes::of(&operations);
        let mut accesses = Vec::new();
        for operation in clients(&operations).flatten() {
            let done_at = operation.done().map(|(at, _)| at).filter(|at| *at <= moment);
            let done = done_at.is_some();
            let versions = writes.accessed(operation, done);
            let at = done_at.unwrap_or(operation.called);
            accesses.push(Access { operation, versions, at, done });
        }
        Self { accesses, version_count: writes.version_count, skipped: writes.skipped }
    }

    fn order(&self) -> Order<'a> {
        Order::of(&self.accesses, self.version_count)
    }

    /// Keeps only these operations. Renumbers their versions without gaps, so that later searches for cycles are fast.
    fn restricted_to(self, operations: &[&Operation]) -> Self {
        let mut accesses = accesses_of(&self.accesses, operations);
        let mut renumbered = BTreeMap::from([(INITIAL, INITIAL)]);
        let mut highest = INITIAL;
        for used in accesses.iter_mut().flat_map(|access| &mut access.versions) {
            used.version = *renumbered.entry(used.version).or_insert_with(|| {
                highest += 1;
                highest
            });
        }
        Self { accesses, version_count: highest, skipped: self.skipped }
    }
}

/// The accesses of these operations.
fn accesses_of<'a>(accesses: &[Access<'a>], operations: &[&Operation]) -> Vec<Access<'a>> {
    let numbers: BTreeSet<u64> = operations.iter().map(|operation| operation.number).collect();
    accesses.iter().filter(|access| numbers.contains(&access.operation.number)).cloned().collect()
}

/// Maps values to the writes that they come from. A version is a write, the initial absence of the key, or
/// a value that nobody wrote.
struct Writes<'a> {
    /// The version of each write, by the number of its operation.
    by_number: BTreeMap<u64, usize>,
    /// The version of each value, or `None` if several writes have the same value.
    by_value: BTreeMap<Option<&'a Bytes>, Option<usize>>,
    /// The number of versions, without the initial absence of the key.
    version_count: usize,
    /// The first operation that was skipped because it is unclear which write it saw.
    skipped: Option<u64>,
}

impl<'a> Writes<'a> {
    fn of(operations: &[&'a Operation]) -> Self {
        // An absent key is the initial version, unless a delete makes that ambiguous.
        let by_value = BTreeMap::from([(None, Some(INITIAL))]);
        let mut writes =
            Self { by_number: BTreeMap::new(), by_value, version_count: 0, skipped: None };
        for operation in operations {
            let Some(value) = operation.written() else { continue };
            writes.version_count += 1;
            writes.by_number.insert(operation.number, writes.version_count);

            let is_ambiguous = writes.by_value.contains_key(&value);
            let version = if is_ambiguous { None } else { Some(writes.version_count) };
            writes.by_value.insert(value, version);
        }
        writes
    }

    /// The versions that an operation read or wrote, in order. An operation that is not `done` has read none.
    /// If it is unclear which version the operation found, the result is empty, and the operation is noted as skipped.
    fn accessed(&mut self, operation: &'a Operation, done: bool) -> Vec<VersionUse> {
        let mut accessed = Vec::new();
        if done && let Some(value) = found_value(operation) {
            let has_siblings = operation.kind == Kind::Read && operation.found().len() > 1;
            let found = if has_siblings { None } else { self.version_of(value) };
            let Some(version) = found else {
                self.skipped.get_or_insert(operation.number);
                return accessed;
            };
            accessed.push(VersionUse { version, is_write: false });
        }

        if let Some(&version) = self.by_number.get(&operation.number) {
            accessed.push(VersionUse { version, is_write: true });
        }
        accessed
    }

    /// The version of a value that was found; `None` if several writes have it. A value that nobody wrote gets a
    /// version of its own.
    fn version_of(&mut self, value: Option<&'a Bytes>) -> Option<usize> {
        *self.by_value.entry(value).or_insert_with(|| {
            self.version_count += 1;
            Some(self.version_count)
        })
    }
}

/// What is known about the order of the versions.
struct Order<'a> {
    /// The number of versions, without the initial absence of the key.
    version_count: usize,
    /// In the order in which they became known.
    pairs: Vec<Pair<'a>>,
}

/// Evidence that one version comes before another: two consecutive operations of a client. A compare-and-set is a pair
/// by itself, because it reads one version and writes another. It is then both `first` and `second`.
#[derive(Clone, Copy)]
struct Pair<'a> {
    before: usize,
    after: usize,
    guarantee: Guarantee,
    first: &'a Operation,
    second: &'a Operation,
    /// When this became known.
    at: Mono,
}

/// Pairs that contradict each other.
struct Cycle<'a> {
    /// The pair that completed the cycle.
    closing: Pair<'a>,
    /// The shortest path from the later version of that pair back to its earlier one.
    path_back: Vec<Pair<'a>>,
}

impl<'a> Order<'a> {
    /// Derives the pairs from operations that are grouped by client.
    fn of(accesses: &[Access<'a>], version_count: usize) -> Self {
        let mut pairs = Vec::new();
        // The version that the current client has last read or written, and the operation that did so.
        let mut last: Option<(VersionUse, &Operation)> = None;
        for access in accesses {
            let second = access.operation;
            if last.is_some_and(|(_, first)| first.client != second.client) {
                last = None;
            }

            for &current in &access.versions {
                if let Some((previous, first)) = last
                    && previous.version != current.version
                {
                    pairs.push(Pair {
                        before: previous.version,
                        after: current.version,
                        guarantee: guarantee_of(previous.is_write, current.is_write),
                        first,
                        second,
                        at: access.at,
                    });
                }
                // A write with an unknown outcome may take effect at any later time, so nothing must come after it.
                if access.done {
                    last = Some((current, second));
                }
            }
        }

        pairs.sort_by_key(|pair| (pair.at, pair.second.number));
        Self { version_count, pairs }
    }

    fn has_cycle(&self) -> bool {
        self.has_cycle_up_to(self.pairs.len())
    }

    /// The cycle that is completed first. The order must have one.
    fn cycle(&self) -> Option<Cycle<'a>> {
        // Find the smallest number of pairs that contains a cycle. The last of those pairs completes it. `first_moment`
        // is a binary search, and works for counts as it does for times.
        let counts = (1..=self.pairs.len()).collect();
        let pair_count = first_moment(counts, |pair_count| self.has_cycle_up_to(pair_count));
        let closing = *self.pairs[..pair_count].last()?;
        Some(Cycle { closing, path_back: self.path(closing.after, closing.before, pair_count) })
    }

    /// Whether the first `pair_count` pairs contain a cycle.
    fn has_cycle_up_to(&self, pair_count: usize) -> bool {
        // The initial absence comes before all versions, so none can come before it.
        let pairs = &self.pairs[..pair_count];
        if pairs.iter().any(|pair| pair.after == INITIAL) {
            return true;
        }

        // This is a topological sort: a version is placed once all before it are. Those in a cycle never are.
        let outgoing = self.outgoing(pair_count);
        // For each version, how many versions before it are not placed yet. The initial absence needs one more slot.
        let mut waiting = vec![0_usize; self.version_count + 1];
        for pair in pairs {
            waiting[pair.after] += 1;
        }

        let mut free: Vec<usize> =
            (0..waiting.len()).filter(|version| waiting[*version] == 0).collect();
        let mut placed = 0;
        while let Some(version) = free.pop() {
            placed += 1;
            for pair in &outgoing[version] {
                waiting[pair.after] -= 1;
                if waiting[pair.after] == 0 {
                    free.push(pair.after);
                }
            }
        }
        placed < waiting.len()
    }

    /// The shortest path from one version to another that uses only the first `pair_count` pairs. It is empty
    /// from the initial absence, which comes before all versions anyway.
    fn path(&self, from: usize, to: usize, pair_count: usize) -> Vec<Pair<'a>> {
        // A breadth-first search notes the pair by which it first reaches each version.
        let outgoing = self.outgoing(pair_count);
        let mut reached: BTreeMap<usize, Option<Pair<'a>>> = BTreeMap::from([(from, None)]);
        let mut queue = VecDeque::from([from]);
        while let Some(version) = queue.pop_front() {
            for pair in &outgoing[version] {
                reached.entry(pair.after).or_insert_with(|| {
                    queue.push_back(pair.after);
                    Some(**pair)
                });
            }
        }

        // Follow the noted pairs back from `to`. Only `from` was reached without a pair.
        let mut path = Vec::new();
        let mut version = to;
        while let Some(Some(pair)) = reached.get(&version) {
            path.push(*pair);
            version = pair.before;
        }
        path.reverse();
        path
    }

    /// For each version, those of the first `pair_count` pairs that begin with it.
    fn outgoing(&self, pair_count: usize) -> Vec<Vec<&Pair<'a>>> {
        let mut outgoing = vec![Vec::new(); self.version_count + 1];
        for pair in &self.pairs[..pair_count] {
            outgoing[pair.before].push(pair);
        }
        outgoing
    }
}

impl fmt::Display for Pair<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.first)?;
        if self.first.number != self.second.number {
            write!(f, ", then {}", self.second)?;
        }
        Ok(())
    }
}

/// Describes the violation by operations whose versions have no consistent order.
fn find_violation(key: &Bytes, operations: &[&Operation]) -> Option<Violation> {
    let calls = operations.iter().map(|operation| operation.called);
    let ends = operations.iter().filter_map(|operation| Some(operation.end.as_ref()?.at));
    let moments = calls.chain(ends).collect();
    let at = first_moment(moments, |moment| View::at(moment, operations).order().has_cycle());

    let view = View::at(at, operations);
    let first_cycle = view.order().cycle()?;
    let candidates = relevant(operations, at, &first_cycle);
    let view = view.restricted_to(&candidates);
    let kept = needed_for_cycle(&view, candidates, at);

    let cycle = Order::of(&accesses_of(&view.accesses, &kept), view.version_count).cycle()?;
    let numbers = kept.iter().map(|operation| operation.number).collect();
    let description = describe(key, &cycle, &kept, at);
    Some(Violation::new(cycle.closing.guarantee, numbers, at, description))
}

/// Removes operations as long as the others still form a cycle at this moment.
fn needed_for_cycle<'a>(
    view: &View<'a>,
    operations: Vec<&'a Operation>,
    at: Mono,
) -> Vec<&'a Operation> {
    let some_fail = operations.iter().any(|operation| fails_at(operation, at));
    let mut steps_left = STEPS_MAX;

    // `shrink` proposes a `part` of the `kept` operations to remove. Returning `None` keeps that part.
    shrink(operations, |kept, part| {
        // Once the steps are used up, nothing more is removed.
        steps_left = steps_left.checked_sub((kept.len() + view.version_count) as u64)?;
        let rest = [&kept[..part.start], &kept[part.end..]].concat();
        if !Order::of(&accesses_of(&view.accesses, &rest), view.version_count).has_cycle() {
            return None;
        }

        // A failed write can reveal a cycle. If two writes of `x` exist, a read of `x` is skipped. Once one write has
        // failed, the read must have seen the other, and counts. The report blames that failure, so the rest must not
        // have had a cycle just before it.
        if some_fail
            && let Some(just_before) = at.0.checked_sub(1)
            && View::at(Mono(just_before), &rest).order().has_cycle()
        {
            return None;
        }
        Some(rest)
    })
}

fn describe(key: &Bytes, cycle: &Cycle<'_>, kept: &[&Operation], at: Mono) -> String {
    let Cycle { closing, path_back } = cycle;
    let opposite = if path_back.is_empty() {
        String::from("a key is absent only before its first write")
    } else {
        let reasons: Vec<String> =
            path_back.iter().map(|pair| format!("{pair} ({})", pair.guarantee)).collect();
        format!("the opposite follows from {}", list(&reasons, "; "))
    };
    let mut description = format!("on key {}, {closing}; but {opposite}", value_text(Some(key)));

    let failing: Vec<_> = kept.iter().filter(|operation| fails_at(operation, at)).collect();
    if !failing.is_empty() {
        description += &format!("; nobody read the value of {}", list(&failing, "; "));
    }
    description
}

fn fails_at(operation: &Operation, at: Mono) -> bool {
    operation.failed_at() == Some(at)
}

fn has_failed_by(operation: &Operation, moment: Mono) -> bool {
    operation.failed_at().is_some_and(|failed| failed <= moment)
}

/// The operations that a report of a cycle may need.
///
/// Besides the operations of the cycle, some writes may matter. If two writes have the same value, a read of it
/// is skipped. When one of them fails `at` this moment, the read must have seen the other, which may complete a cycle.
/// The report then needs both writes.
fn relevant<'a>(operations: &[&'a Operation], at: Mono, cycle: &Cycle<'_>) -> Vec<&'a Operation> {
    let mut numbers = BTreeSet::new();
    let mut values = BTreeSet::new();
    for pair in cycle.path_back.iter().chain([&cycle.closing]) {
        for operation in [pair.first, pair.second] {
            numbers.insert(operation.number);
            values.extend(found_value(operation));
            values.extend(operation.written());
        }
    }

    // Until a write of such a value failed, it was unclear which write the value came from.
    let unclear: BTreeSet<Option<&Bytes>> = operations
        .iter()
        .filter(|operation| fails_at(operation, at))
        .filter_map(|operation| operation.written())
        .filter(|value| values.contains(value))
        .collect();
    for write in operations {
        // A write that fails exactly `at` this moment still counts, because its failure is what the report shows.
        let was_possible =
            write.called <= at && write.failed_at().is_none_or(|failed| at <= failed);
        if was_possible && write.written().is_some_and(|value| unclear.contains(&value)) {
            numbers.insert(write.number);
        }
    }

    operations.iter().copied().filter(|operation| numbers.contains(&operation.number)).collect()
}

/// The value that an operation has found if it was carried out, where the inner `None` stands for an absent key.
/// `None` for an unconditional write.
fn found_value(operation: &Operation) -> Option<Option<&Bytes>> {
    match &operation.kind {
        Kind::Read => Some(operation.found().first()),
        Kind::CompareAndSet { old, .. } => Some(old.as_ref()),
        Kind::Write(_) | Kind::Delete => None,
    }
}
