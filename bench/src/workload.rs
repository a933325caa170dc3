//! The entries that every engine stores. Entry `n` is the same for all of them.
//!
//! Each key is a collision-free hash of its number. So keys arrive in random order, and higher numbers give
//! keys that are absent but lie between those that are present. Half of each value is random and the other
//! half constant, so that values can be compressed to about half their size.

pub(crate) const KEY_BYTES: usize = 16;
pub(crate) const VALUE_BYTES: usize = 100;

pub(crate) type Key = [u8; KEY_BYTES];
pub(crate) type Value = [u8; VALUE_BYTES];

/// The key of entry `number`.
pub(crate) fn key(number: u64) -> Key {
    let mut key = [0; KEY_BYTES];
    key[..8].copy_from_slice(&mixed(number).to_be_bytes());
    key[8..].copy_from_slice(&mixed(!number).to_be_bytes());
    key
}

/// The value of entry `number`.
pub(crate) fn value(number: u64) -> Value {
    let mut value = [b'v'; VALUE_BYTES];
    for (at, bytes) in value[..VALUE_BYTES / 2].chunks_mut(8).enumerate() {
        let random = mixed(number.wrapping_add((at as u64 + 1) << 40)).to_le_bytes();
        bytes.copy_from_slice(&random[..bytes.len()]);
    }
    value
}

/// An endless sequence of random numbers below `below`. Numbers can repeat.
pub(crate) fn random_numbers(seed: u64, below: u64) -> impl Iterator<Item = u64> {
    (0..).map(move |at: u64| {
        let wide = u128::from(mixed(seed.wrapping_mul(0x1_0000_0001).wrapping_add(at)));
        (wide * u128::from(below) >> 64) as u64
    })
}

/// One step of SplitMix64 (Steele, Lea, Flood 2014), which maps different numbers to different results.
fn mixed(number: u64) -> u64 {
    let mut x = number.wrapping_add(1).wrapping_mul(0x9e37_79b9_7f4a_7c15);
    x = (x ^ (x >> 30)).wrapping_mul(0xbf58_476d_1ce4_e5b9);
    x = (x ^ (x >> 27)).wrapping_mul(0x94d0_49bb_1331_11eb);
    x ^ (x >> 31)
}
