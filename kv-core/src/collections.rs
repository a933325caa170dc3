//! Sorted maps and sets that need little code for each type that they contain.
//!
//! The trees of the standard library are compiled again for every entry type. With about fifty types, they
//! made up a third of the module that browsers load. Here, sorted entries are stored in *chunks* of limited
//! length, and the chunks in a list. A lookup is one binary search in the list and one in the chunk.
//! Inserting and removing move entries within a chunk, and rarely the chunks after it. This is fast up to
//! some hundred thousand entries, and a small map needs two allocations. Methods, order and encoding are
//! the same as those of the standard library's trees.
//!
//! Left out: merging chunks that have become short. Apart from one that an empty map may keep, chunks are
//! never empty, so there are never more chunks than entries.

mod encoding;
mod iter;
pub mod pairs;
mod set;
mod sort;
#[cfg(test)]
mod tests;

use alloc::vec::Vec;
use core::borrow::Borrow;
use core::fmt;
use core::ops::{Bound, Index, RangeBounds};

pub use iter::{IntoIter, Iter};
pub use set::Set;
pub use sort::{sort, sort_by, sort_by_key};

/// The most entries in a chunk.
const CHUNK: usize = 32;

/// A sorted map.
#[derive(Clone)]
pub struct Map<K, V> {
    /// No chunk is empty, unless it is the only one. Many maps repeatedly have one entry and then none, so
    /// an empty map keeps its memory.
    chunks: Vec<Vec<(K, V)>>,
}

/// The index of a chunk, and the index of an entry in it.
type Place = (usize, usize);

impl<K, V> Map<K, V> {
    /// Creates an empty map.
    #[must_use]
    pub const fn new() -> Self {
        Self { chunks: Vec::new() }
    }

    /// The number of entries.
    #[must_use]
    pub fn len(&self) -> usize {
        self.chunks.iter().map(Vec::len).sum()
    }

    /// Whether the map is empty.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.chunks.first().is_none_or(Vec::is_empty)
    }

    /// Removes all entries.
    pub fn clear(&mut self) {
        self.chunks.truncate(1);
        self.chunks.iter_mut().for_each(Vec::clear);
    }

    /// The entries in ascending order.
    #[must_use]
    pub fn iter(&self) -> Iter<'_, K, V> {
        Iter::of(&self.chunks)
    }

    /// The entries in ascending order, with mutable values.
    pub fn iter_mut(&mut self) -> impl DoubleEndedIterator<Item = (&K, &mut V)> {
        self.chunks.iter_mut().flatten().map(|(key, value)| (&*key, value))
    }

    /// The keys in ascending order.
    #[must_use]
    pub fn keys(&self) -> impl DoubleEndedIterator<Item = &K> + ExactSizeIterator + Clone {
        self.iter().map(|(key, _)| key)
    }

    /// The values, in the order of their keys.
    #[must_use]
    pub fn values(&self) -> impl DoubleEndedIterator<Item = &V> + ExactSizeIterator + Clone {
        self.iter().map(|(_, value)| value)
    }

    /// The mutable values, in the order of their keys.
    pub fn values_mut(&mut self) -> impl DoubleEndedIterator<Item = &mut V> {
        self.chunks.iter_mut().flatten().map(|(_, value)| value)
    }

    /// Converts the map into its keys, in ascending order.
    pub fn into_keys(self) -> impl DoubleEndedIterator<Item = K> {
        self.into_iter().map(|(key, _)| key)
    }

    /// Converts the map into its values, in the order of their keys.
    pub fn into_values(self) -> impl DoubleEndedIterator<Item = V> {
        self.into_iter().map(|(_, value)| value)
    }

    /// The entry with the smallest key.
    #[must_use]
    pub fn first_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.first()?.first().map(|(key, value)| (key, value))
    }

    /// The entry with the greatest key.
    #[must_use]
    pub fn last_key_value(&self) -> Option<(&K, &V)> {
        self.chunks.last()?.last().map(|(key, value)| (key, value))
    }

    /// Removes and returns the entry with the smallest key.
    pub fn pop_first(&mut self) -> Option<(K, V)> {
        (!self.is_empty()).then(|| self.remove_at((0, 0)))
    }

    /// Removes and returns the entry with the greatest key.
    pub fn pop_last(&mut self) -> Option<(K, V)> {
        let entry = self.chunks.last_mut()?.pop();
        if self.chunks.len() > 1 {
            self.chunks.pop_if(|chunk| chunk.is_empty());
        }
        entry
    }

    /// Removes all entries for which `stays` returns false.
    pub fn retain(&mut self, mut stays: impl FnMut(&K, &mut V) -> bool) {
        for chunk in &mut self.chunks {
            chunk.retain_mut(|(key, value)| stays(key, value));
        }
        self.drop_empty();
    }

    /// Removes the entries for which `leaves` returns true, and returns them in ascending order.
    pub fn extract(&mut self, mut leaves: impl FnMut(&K, &mut V) -> bool) -> Vec<(K, V)> {
        let mut left = Vec::new();
        for chunk in &mut self.chunks {
            left.extend(chunk.extract_if(.., |(key, value)| leaves(key, value)));
        }
        self.drop_empty();
        left
    }

    fn drop_empty(&mut self) {
        if self.chunks.len() > 1 {
            self.chunks.retain(|chunk| !chunk.is_empty());
        }
    }

    fn remove_at(&mut self, (chunk, at): Place) -> (K, V) {
        let entries = &mut self.chunks[chunk];
        let entry = entries.remove(at);
        if entries.is_empty() && self.chunks.len() > 1 {
            self.chunks.remove(chunk);
        }
        entry
    }
}

impl<K: Ord, V> Map<K, V> {
    /// The value of a key, if it has one.
    #[must_use]
    pub fn get<Q: Ord + ?Sized>(&self, key: &Q) -> Option<&V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.place(key).ok()?;
        Some(&self.chunks[chunk][at].1)
    }

    /// The mutable value of a key, if it has one.
    pub fn get_mut<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<&mut V>
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.place(key).ok()?;
        Some(&mut self.chunks[chunk][at].1)
    }

    /// Whether the map contains the key.
    #[must_use]
    pub fn contains_key<Q: Ord + ?Sized>(&self, key: &Q) -> bool
    where
        K: Borrow<Q>,
    {
        self.place(key).is_ok()
    }

    /// Sets the value of a key, and returns the previous one.
    pub fn insert(&mut self, key: K, value: V) -> Option<V> {
        match self.place(&key) {
            Ok((chunk, at)) => Some(core::mem::replace(&mut self.chunks[chunk][at].1, value)),
            Err(place) => {
                self.insert_at(place, (key, value));
                None
            }
        }
    }

    /// Removes a key, and returns its value.
    pub fn remove<Q: Ord + ?Sized>(&mut self, key: &Q) -> Option<V>
    where
        K: Borrow<Q>,
    {
        let place = self.place(key).ok()?;
        Some(self.remove_at(place).1)
    }

    /// The entry of a key, for inserting a value if there is none.
    pub fn entry(&mut self, key: K) -> Entry<'_, K, V> {
        Entry { map: self, key }
    }

    /// The entries whose keys are in a range, in ascending order.
    #[must_use]
    pub fn range<Q: Ord + ?Sized>(&self, keys: impl RangeBounds<Q>) -> Iter<'_, K, V>
    where
        K: Borrow<Q>,
    {
        let from = match keys.start_bound() {
            Bound::Unbounded => (0, 0),
            Bound::Included(key) => self.place(key).unwrap_or_else(|place| place),
            Bound::Excluded(key) => self.place_after(key),
        };
        let to = match keys.end_bound() {
            Bound::Unbounded => (self.chunks.len(), 0),
            Bound::Included(key) => self.place_after(key),
            Bound::Excluded(key) => self.place(key).unwrap_or_else(|place| place),
        };
        Iter::between(&self.chunks, from, to)
    }

    /// Removes all entries from this key on, and returns them.
    pub fn split_off<Q: Ord + ?Sized>(&mut self, key: &Q) -> Self
    where
        K: Borrow<Q>,
    {
        let (chunk, at) = self.place(key).unwrap_or_else(|place| place);
        let Some(cut) = self.chunks.get_mut(chunk) else { return Self::new() };
        let first = cut.split_off(at);
        let mut chunks = self.chunks.split_off(chunk + 1);
        chunks.insert(0, first);
        self.chunks.retain(|chunk| !chunk.is_empty());
        chunks.retain(|chunk| !chunk.is_empty());
        Self { chunks }
    }

    /// The place of a key, or as an error the place where it would be inserted.
    fn place<Q: Ord + ?Sized>(&self, key: &Q) -> Result<Place, Place>
    where
        K: Borrow<Q>,
    {
        let begins = |chunk: &Vec<(K, V)>| chunk.first().is_some_and(|(k, _)| k.borrow() <= key);
        let chunk = match self.chunks.len() {
            0 => return Err((0, 0)),
            1 => 0,
            _ => self.chunks.partition_point(begins).saturating_sub(1),
        };
        match self.chunks[chunk].binary_search_by(|(other, _)| other.borrow().cmp(key)) {
            Ok(at) => Ok((chunk, at)),
            Err(at) => Err((chunk, at)),
        }
    }

    /// The place after a key.
    fn place_after<Q: Ord + ?Sized>(&self, key: &Q) -> Place
    where
        K: Borrow<Q>,
    {
        self.place(key).map_or_else(|place| place, |(chunk, at)| (chunk, at + 1))
    }

    /// Inserts an entry at a place that [`Map::place`] returned. Returns its place after the insertion.
    fn insert_at(&mut self, (mut chunk, mut at): Place, entry: (K, V)) -> Place {
        let Some(there) = self.chunks.get_mut(chunk) else {
            let mut only = Vec::with_capacity(CHUNK / 8);
            only.push(entry);
            self.chunks.push(only);
            return (chunk, 0);
        };
        if there.len() < CHUNK {
            there.insert(at, entry);
            return (chunk, at);
        }
        // Keys are often inserted in ascending order, so an entry after a full chunk starts a new one.
        let cut = if at == CHUNK { CHUNK } else { CHUNK / 2 };
        let mut next = there.split_off(cut);
        if at >= cut {
            at -= cut;
            next.insert(at, entry);
            chunk += 1;
            self.chunks.insert(chunk, next);
        } else {
            there.insert(at, entry);
            self.chunks.insert(chunk + 1, next);
        }
        (chunk, at)
    }
}

/// The entry of a key, which may be vacant.
pub struct Entry<'a, K, V> {
    map: &'a mut Map<K, V>,
    key: K,
}

impl<'a, K: Ord, V> Entry<'a, K, V> {
    /// Returns the value. If there is none, inserts the result of `make` first.
    pub fn or_insert_with(self, make: impl FnOnce() -> V) -> &'a mut V {
        let (chunk, at) = match self.map.place(&self.key) {
            Ok(place) => place,
            Err(place) => self.map.insert_at(place, (self.key, make())),
        };
        &mut self.map.chunks[chunk][at].1
    }

    /// Returns the value. If there is none, inserts this one first.
    pub fn or_insert(self, value: V) -> &'a mut V {
        self.or_insert_with(|| value)
    }

    /// Returns the value. If there is none, inserts the default first.
    pub fn or_default(self) -> &'a mut V
    where
        V: Default,
    {
        self.or_insert_with(V::default)
    }
}

impl<K, V> Default for Map<K, V> {
    fn default() -> Self {
        Self::new()
    }
}

impl<K: PartialEq, V: PartialEq> PartialEq for Map<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Eq, V: Eq> Eq for Map<K, V> {}

impl<K: fmt::Debug, V: fmt::Debug> fmt::Debug for Map<K, V> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_map().entries(self.iter()).finish()
    }
}

impl<K: Ord + Borrow<Q>, V, Q: Ord + ?Sized> Index<&Q> for Map<K, V> {
    type Output = V;

    fn index(&self, key: &Q) -> &V {
        self.get(key).expect("the key exists")
    }
}

impl<K: Ord, V> Extend<(K, V)> for Map<K, V> {
    fn extend<T: IntoIterator<Item = (K, V)>>(&mut self, entries: T) {
        for (key, value) in entries {
            self.insert(key, value);
        }
    }
}

impl<K: Ord, V> FromIterator<(K, V)> for Map<K, V> {
    fn from_iter<T: IntoIterator<Item = (K, V)>>(entries: T) -> Self {
        let mut map = Self::new();
        map.extend(entries);
        map
    }
}

impl<K: Ord, V, const N: usize> From<[(K, V); N]> for Map<K, V> {
    fn from(entries: [(K, V); N]) -> Self {
        entries.into_iter().collect()
    }
}

impl<K, V> IntoIterator for Map<K, V> {
    type Item = (K, V);
    type IntoIter = IntoIter<K, V>;

    fn into_iter(self) -> IntoIter<K, V> {
        self.chunks.into_iter().flatten()
    }
}

impl<'a, K, V> IntoIterator for &'a Map<K, V> {
    type Item = (&'a K, &'a V);
    type IntoIter = Iter<'a, K, V>;

    fn into_iter(self) -> Iter<'a, K, V> {
        self.iter()
    }
}
