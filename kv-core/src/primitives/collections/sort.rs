//! Sorting with little code: an in-place heapsort that takes O(n log n) steps.
//!
//! The sorts of the standard library are several times as fast, but need fifteen times as much code for
//! each type. Use these functions for lists that are short or rarely sorted.
//!
//! Left out: stability. Equal entries may change their order, but they do so in the same way on every
//! machine.

use core::cmp::Ordering;

/// Sorts in ascending order.
pub fn sort<T: Ord>(items: &mut [T]) {
    sort_by(items, T::cmp);
}

/// Sorts in ascending order of a key.
pub fn sort_by_key<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    sort_by(items, |one, other| key(one).cmp(&key(other)));
}

/// Sorts in ascending order, as defined by `order`.
pub fn sort_by<T>(items: &mut [T], order: impl Fn(&T, &T) -> Ordering) {
    let count = items.len();
    for root in (0..count / 2).rev() {
        sink(items, root, &order);
    }
    for end in (1..count).rev() {
        items.swap(0, end);
        sink(&mut items[..end], 0, &order);
    }
}

/// Moves an entry down the heap until no entry below it is greater.
fn sink<T>(items: &mut [T], mut place: usize, order: &impl Fn(&T, &T) -> Ordering) {
    loop {
        let mut greater = 2 * place + 1;
        if items.len() <= greater {
            return;
        }
        if greater + 1 < items.len() && order(&items[greater], &items[greater + 1]).is_lt() {
            greater += 1;
        }
        if order(&items[place], &items[greater]).is_ge() {
            return;
        }
        items.swap(place, greater);
        place = greater;
    }
}
