//! The set of operations that are already in the order, with a compact encoding for states that were tried.

use alloc::vec;
use alloc::vec::Vec;

use super::item::{Item, Value};

/// The operations that are already in the order. Certain and uncertain ones have separate bit sets: each
/// kind is placed almost in order of the calls, so even a long history has short keys.
pub(super) struct Placed {
    sure: Bits,
    unsure: Bits,
    /// For each operation, whether it was certainly carried out, and the number of its bit.
    places: Vec<(bool, usize)>,
}

impl Placed {
    pub(super) fn new(items: &[Item]) -> Self {
        let (mut sure, mut unsure) = (0, 0);
        let places = items.iter().map(|item| {
            let bit = if item.is_sure() { &mut sure } else { &mut unsure };
            *bit += 1;
            (item.is_sure(), *bit - 1)
        });
        let places = places.collect();
        Self { sure: Bits::new(sure), unsure: Bits::new(unsure), places }
    }

    pub(super) fn toggle(&mut self, index: usize) {
        let (sure, bit) = self.places[index];
        let bits = if sure { &mut self.sure } else { &mut self.unsure };
        bits.toggle(bit);
    }

    /// Encodes the set and the current value. Leading full words and trailing empty words are omitted.
    pub(super) fn key(&mut self, value: Value) -> Vec<u64> {
        let mut key = vec![u64::from(value)];
        self.sure.append_to(&mut key);
        self.unsure.append_to(&mut key);
        key
    }
}

/// A bit set in which almost all low bits are set, and almost no high ones.
struct Bits {
    words: Vec<u64>,
    /// All words before this one are full.
    first: usize,
    /// All words from this one on are empty.
    end: usize,
}

impl Bits {
    fn new(bits: usize) -> Self {
        Self { words: vec![0; bits.div_ceil(64)], first: 0, end: 0 }
    }

    fn toggle(&mut self, bit: usize) {
        let word = bit / 64;
        self.words[word] ^= 1 << (bit % 64);
        self.first = self.first.min(word);
        self.end = self.end.max(word + 1);
    }

    fn append_to(&mut self, key: &mut Vec<u64>) {
        while self.first < self.end && self.words[self.first] == u64::MAX {
            self.first += 1;
        }
        while self.first < self.end && self.words[self.end - 1] == 0 {
            self.end -= 1;
        }
        key.push((self.first as u64) << 32 | (self.end - self.first) as u64);
        key.extend(&self.words[self.first..self.end]);
    }
}
