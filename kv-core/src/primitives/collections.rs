//! What the core needs besides the ordered collections of the standard library.

pub mod pairs;
mod sort;

pub use sort::{sort, sort_by, sort_by_key};
