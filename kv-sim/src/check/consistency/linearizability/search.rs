//! Searches for an order that explains all operations on one key.
//!
//! This is the algorithm of Wing and Gong ("Testing and verifying concurrent objects", 1993) with the cache
//! of Lowe ("Testing for linearizability", 2017). The next operation in the order must have been called
//! before any of the remaining ones returned. A combination of placed operations and current value that was
//! already reached in another way is not tried again.
//!
//! A key has only one value at a time, which allows rules that keep the search tree small. None of them
//! misses an order:
//!
//! - An operation that may come next, finds the current value and does not change it is placed immediately.
//! - A write whose value no remaining operation can find is placed directly before the next write, if it
//!   may be there. No operation then sees it. All such writes are placed in one step together with that
//!   next write.
//! - If no remaining operation can find the current value, the next one is a write whose readers may all
//!   follow it directly, if there is one.
//! - A value that a remaining answer needs is not overwritten if no remaining operation can write it again.
//! - A write with an unknown outcome is used only if a remaining operation expects its value.
//!
//! An operation cannot find a value if it was called after that value had certainly been replaced.

use alloc::collections::BTreeSet;
use alloc::vec;
use alloc::vec::Vec;

use kv_core::model::time::Mono;

use super::Bounds;
use super::item::{Item, Value, replaced_by};
use super::linked_lists::Rings;
use super::placed::Placed;

/// The result of a search.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Found {
    /// There is an order.
    Order,
    /// There is no order.
    NoOrder,
    /// The search reached its limit of steps.
    OutOfSteps,
    /// The search reached its limit of memory.
    OutOfMemory,
}

/// Searches for an order of these operations, which must be sorted by their calls. The steps that it uses
/// are subtracted from `bounds`.
pub(super) fn search(items: &[Item], bounds: &mut Bounds) -> Found {
    let mut search = Search::new(items, *bounds);
    let found = search.run();
    bounds.steps = search.bounds.steps;
    found
}

struct Search {
    items: Vec<Item>,
    bounds: Bounds,
    /// The remaining operations, in the order of their calls. `left` has one list with all of them;
    /// `expecting` has one list per value, with the operations that expect it.
    left: Rings,
    expecting: Rings,
    /// For each operation, the time by which its value has certainly been replaced. An operation that is
    /// called later cannot find the value.
    replaced_by: Vec<Mono>,
    sure_left: usize,
    value: Value,
    /// For each value, how many remaining operations expect or write it.
    counts: Vec<ValueCounts>,
    placed: Placed,
    /// The order found so far.
    order: Vec<usize>,
    choices: Vec<Choice>,
    tried: BTreeSet<Vec<u64>>,
}

/// How many remaining operations expect or write a value.
#[derive(Clone, Copy, Debug, Default)]
struct ValueCounts {
    /// Operations that expect the value.
    expect: u32,
    /// Those of them that were certainly carried out.
    need: u32,
    /// Operations that write the value.
    write: u32,
}

/// A point in the search at which several operations may come next.
struct Choice {
    candidates: Vec<usize>,
    /// The number of candidates that were tried.
    tried: usize,
    /// The length of the order at this point.
    placed: usize,
    value: Value,
}

impl Search {
    fn new(items: &[Item], bounds: Bounds) -> Self {
        let values = items.iter().flat_map(|item| [item.expects, item.writes]).flatten().max();
        let mut counts = vec![ValueCounts::default(); values.unwrap_or(0) as usize + 1];
        for item in items {
            count(&mut counts, item, |number| *number += 1);
        }
        let useful = |item: &&Item| {
            item.is_sure() || item.writes.is_some_and(|value| counts[value as usize].expect > 0)
        };
        let (useful, useless): (Vec<&Item>, Vec<&Item>) = items.iter().partition(useful);
        for item in useless {
            count(&mut counts, item, |number| *number -= 1);
        }
        let items: Vec<Item> = useful.into_iter().copied().collect();
        let (mut left, mut expecting) =
            (Rings::new(items.len(), 1), Rings::new(items.len(), counts.len()));
        for (index, item) in items.iter().enumerate() {
            left.append(0, index);
            if let Some(value) = item.expects {
                expecting.append(value as usize, index);
            }
        }
        Self {
            bounds,
            left,
            expecting,
            replaced_by: replaced_by(&items),
            sure_left: items.iter().filter(|item| item.is_sure()).count(),
            value: Item::ABSENT,
            counts,
            placed: Placed::new(&items),
            order: Vec::new(),
            choices: Vec::new(),
            tried: BTreeSet::new(),
            items,
        }
    }

    fn run(&mut self) -> Found {
        let from_nowhere = |value: &ValueCounts| value.need > 0 && value.write == 0;
        if self.counts.iter().skip(1).any(from_nowhere) {
            return Found::NoOrder;
        }
        loop {
            self.place_what_fits();
            if self.sure_left == 0 {
                return Found::Order;
            }
            if self.bounds.steps == 0 {
                return Found::OutOfSteps;
            }
            if !self.remember() {
                return Found::OutOfMemory;
            }
            if !self.go_on() {
                return Found::NoOrder;
            }
        }
    }

    /// Places every operation that may come next, finds the current value and does not change it.
    fn place_what_fits(&mut self) {
        let value = Some(self.value);
        self.walk(|search, index, item| {
            let fits = item.expects == value && (item.writes.is_none() || item.writes == value);
            if fits && item.is_sure() {
                search.place(index);
            }
            fits && item.is_sure()
        });
    }

    /// Adds a choice, unless this state was tried before. Returns false if the memory is used up.
    fn remember(&mut self) -> bool {
        let (candidates, found) = self.candidates();
        // Values that no remaining operation can find are equivalent.
        let key = self.placed.key(if found { self.value } else { Value::MAX });
        self.bounds.steps = self.bounds.steps.saturating_sub(key.len() as u64 / 8);
        let bytes = 8 * (key.len() + candidates.len()) as u64 + 128;
        if self.tried.insert(key) {
            let (placed, value) = (self.order.len(), self.value);
            self.choices.push(Choice { candidates, tried: 0, placed, value });
            let Some(left) = self.bounds.memory.checked_sub(bytes) else { return false };
            self.bounds.memory = left;
        }
        true
    }

    /// Tries the next candidate of the latest choice that has one. Returns false if there is none.
    fn go_on(&mut self) -> bool {
        while let Some(choice) = self.choices.last_mut() {
            let candidate = choice.candidates.get(choice.tried).copied();
            choice.tried += 1;
            let (placed, value) = (choice.placed, choice.value);
            while self.order.len() > placed {
                self.take_back();
            }
            self.value = value;
            if let Some(candidate) = candidate {
                self.take(candidate);
                return true;
            }
            self.choices.pop();
        }
        false
    }

    /// The writes that may come next and are worth trying, most urgent first. Also returns whether a
    /// remaining operation concerns the current value. Operations that only read it were already placed, so
    /// this means operations that replace it or write it again.
    fn candidates(&mut self) -> (Vec<usize>, bool) {
        let mut worthwhile = Vec::new();
        // For each expected value, the time by which it must be present.
        let mut expected: Vec<(Value, Mono)> = Vec::new();
        let mut found = false;
        let deadline = self.walk(|search, index, item| {
            expected.extend(item.expects.map(|value| (value, item.deadline())));
            found |= [item.expects, item.writes].contains(&Some(search.value));
            if search.is_worth_trying(item) {
                worthwhile.push(index);
            }
            false
        });
        if !found
            && let Some(next) =
                worthwhile.iter().find(|index| self.is_read_at_once(**index, deadline))
        {
            return (vec![*next], found);
        }
        expected.sort_unstable();
        expected.dedup_by_key(|(value, _)| *value);
        let mut keyed: Vec<_> =
            worthwhile.iter().map(|index| self.urgency(*index, &expected)).collect();
        keyed.sort_unstable();
        // Writes that no operation sees are equivalent, and so are equal writes without a deadline. Try one
        // of each.
        keyed.dedup_by_key(|(unseen, _, twin, index)| (*unseen, twin.ok_or(*index)));
        (keyed.into_iter().map(|(.., index)| index).collect(), found)
    }

    /// Whether a write has readers that may all directly follow it, and no other operation can find its
    /// value. Returns false if the steps are used up.
    fn is_read_at_once(&mut self, index: usize, deadline: Mono) -> bool {
        let item = self.items[index];
        let Some(value) = item.writes.filter(|_| item.is_plain_write()) else { return false };
        let mut readers = self.expecting.iter(value as usize).map(|reader| self.items[reader]);
        let (mut some, mut next, mut steps) = (false, None, self.bounds.steps);
        while steps > 0
            && let Some(reader) = readers.next()
        {
            steps -= 1;
            if reader.called > deadline || reader.writes.is_some() {
                next = Some(reader.called);
                break;
            }
            some = true;
        }
        drop(readers);
        self.bounds.steps = steps;
        some && steps > 0 && next.is_none_or(|next| next > deadline.max(self.replaced_by[index]))
    }

    /// Whether no remaining operation can find the value of a write, wherever the write is placed.
    fn is_unseen(&self, index: usize) -> bool {
        let item = self.items[index];
        let Some(value) = item.writes.filter(|_| item.is_plain_write() && item.is_sure()) else {
            return false;
        };
        let first = self.expecting.iter(value as usize).next();
        first.is_none_or(|first| self.items[first].called > self.replaced_by[index])
    }

    fn is_worth_trying(&self, item: &Item) -> bool {
        let Some(writes) = item.writes else { return false };
        if item.expects.is_some_and(|value| value != self.value) {
            return false;
        }
        if !item.is_sure() {
            let own = u32::from(item.expects == Some(writes));
            if writes == self.value || self.counts[writes as usize].expect == own {
                return false;
            }
        }
        let here = self.counts[self.value as usize];
        let own = u32::from(item.is_sure() && item.expects.is_some());
        writes == self.value || here.need == own || here.write > 0
    }

    /// The sort key of a candidate: whether its value is never seen, the time by which it is needed, a
    /// number that equivalent candidates share, and its index.
    fn urgency(
        &self,
        index: usize,
        expected: &[(Value, Mono)],
    ) -> (bool, Mono, Option<Value>, usize) {
        let item = self.items[index];
        let writes = item.writes.unwrap_or(Item::ABSENT);
        let unseen = self.is_unseen(index);
        let by = expected.binary_search_by_key(&writes, |(value, _)| *value);
        let by = by.map_or(Mono(u64::MAX), |at| expected[at].1);
        let endless = (!item.is_sure() && item.is_plain_write()).then_some(writes);
        let twin = if unseen { Some(Value::MAX) } else { endless };
        (unseen, by.min(item.deadline()), twin, index)
    }

    /// Places a candidate. If it is a write, places all writes before it whose values are never seen.
    fn take(&mut self, candidate: usize) {
        let item = self.items[candidate];
        if item.is_plain_write() {
            self.walk(|search, index, _| {
                let is_unseen = index != candidate && search.is_unseen(index);
                if is_unseen {
                    search.place(index);
                }
                is_unseen
            });
        }
        self.place(candidate);
        self.value = item.writes.unwrap_or(self.value);
    }

    /// Visits all operations that may come next, in the order of their calls. `visit` returns whether it
    /// placed the operation, which then no longer limits the later ones. Returns the time by which one of
    /// the other operations must take effect.
    fn walk(&mut self, mut visit: impl FnMut(&mut Self, usize, &Item) -> bool) -> Mono {
        let mut deadline = Mono(u64::MAX);
        let mut next = self.left.first(0);
        while let Some(index) = next {
            let item = self.items[index];
            if item.called > deadline {
                break;
            }
            self.bounds.steps = self.bounds.steps.saturating_sub(1);
            next = self.left.after(index);
            if !visit(self, index, &item) {
                deadline = deadline.min(item.deadline());
            }
        }
        deadline
    }

    fn place(&mut self, index: usize) {
        self.left.take_out(index);
        self.expecting.take_out(index);
        let item = self.items[index];
        count(&mut self.counts, &item, |number| *number -= 1);
        self.sure_left -= usize::from(item.is_sure());
        self.placed.toggle(index);
        self.order.push(index);
    }

    fn take_back(&mut self) {
        let Some(index) = self.order.pop() else { return };
        self.left.put_back(index);
        self.expecting.put_back(index);
        let item = self.items[index];
        count(&mut self.counts, &item, |number| *number += 1);
        self.sure_left += usize::from(item.is_sure());
        self.placed.toggle(index);
    }
}

/// Updates the counters of the values that an operation expects and writes.
fn count(counts: &mut [ValueCounts], item: &Item, change: impl Fn(&mut u32)) {
    if let Some(value) = item.expects {
        let counts = &mut counts[value as usize];
        change(&mut counts.expect);
        if item.is_sure() {
            change(&mut counts.need);
        }
    }
    if let Some(value) = item.writes {
        change(&mut counts[value as usize].write);
    }
}
