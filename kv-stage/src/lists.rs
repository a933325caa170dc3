//! Sorts lists with little code. Each use of the standard sort would add kilobytes to the page.

use kv_core::primitives::collections;

/// The items of a list in ascending order, each once.
pub(crate) fn distinct<T: Ord>(mut items: Vec<T>) -> Vec<T> {
    collections::sort(&mut items);
    items.dedup();
    items
}

/// Sorts a short list, and keeps the order of equal items.
pub(crate) fn sort_stably<T, K: Ord>(items: &mut [T], key: impl Fn(&T) -> K) {
    for mut place in 1..items.len() {
        while place > 0 && key(&items[place - 1]) > key(&items[place]) {
            items.swap(place - 1, place);
            place -= 1;
        }
    }
}
