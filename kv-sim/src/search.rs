//! The search for violations.
//!
//! In a [`trial`], the [`nemesis`] injects [faults](fault_table) at random. [`shrink`] makes a failed trial small, and
//! [`scenario`] turns it into a script.

mod agenda;
pub mod fault_table;
pub mod nemesis;
pub(crate) mod plan;
pub mod scenario;
mod shape;
pub mod shrink;
pub mod trial;
