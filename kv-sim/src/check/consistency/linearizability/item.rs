//! Operations in the form that the search uses: with times, and with numbers instead of values.

use alloc::vec;
use alloc::vec::Vec;

use kv_core::model::time::Mono;

/// The number of a value; [`Item::ABSENT`] if the key is absent.
pub(super) type Value = u32;

/// An operation on the key.
#[derive(Clone, Copy, Debug)]
pub(super) struct Item {
    pub(super) called: Mono,
    /// `None` if the outcome is unknown: it may take effect at any time after the call, or never.
    pub(super) returned: Option<Mono>,
    /// The value that must be present when it takes effect, if that matters.
    pub(super) expects: Option<Value>,
    /// The value that it writes, if it writes one.
    pub(super) writes: Option<Value>,
}

impl Item {
    /// The number that stands for an absent key, which is also the initial state.
    pub(super) const ABSENT: Value = 0;

    /// The operation as it was known at a moment, or `None` if it did not matter yet.
    pub(super) fn known_at(&self, at: Mono) -> Option<Self> {
        let returned = self.returned.filter(|returned| *returned <= at);
        let matters = self.called <= at && (returned.is_some() || self.writes.is_some());
        matters.then_some(Self { returned, ..*self })
    }

    pub(super) fn is_sure(&self) -> bool {
        self.returned.is_some()
    }

    /// The operation must take effect by this time.
    pub(super) fn deadline(&self) -> Mono {
        self.returned.unwrap_or(Mono(u64::MAX))
    }

    pub(super) fn is_plain_write(&self) -> bool {
        self.expects.is_none() && self.writes.is_some()
    }
}

/// For each operation, the time by which its value has certainly been replaced: the earliest answer of a
/// write of a different value that was called after the operation was answered. If there is none, or if the
/// operation has no answer, this is the end of time.
pub(super) fn replaced_by(items: &[Item]) -> Vec<Mono> {
    const NEVER: Mono = Mono(u64::MAX);
    // For the operations from each index on: the earliest answer of a write, and the earliest answer of a
    // write of a different value.
    let mut earliest = vec![(NEVER, NEVER, None); items.len() + 1];
    for (index, item) in items.iter().enumerate().rev() {
        let (first, second, value) = earliest[index + 1];
        earliest[index] = match item.returned.filter(|_| item.writes.is_some()) {
            None => (first, second, value),
            Some(at) if item.writes == value => (first.min(at), second, value),
            Some(at) if at < first => (at, first, item.writes),
            Some(at) => (first, second.min(at), value),
        };
    }
    let of = |item: &Item| {
        let Some(returned) = item.returned else { return NEVER };
        let after = items.partition_point(|other| other.called <= returned);
        let (first, second, value) = earliest[after];
        if item.writes == value { second } else { first }
    };
    items.iter().map(of).collect()
}
