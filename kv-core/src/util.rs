//! Small tools that know nothing of keys or clusters.

pub mod codec;
pub mod collections;
pub mod hash;
pub mod injected_bugs;
pub mod rng;
pub mod text;
