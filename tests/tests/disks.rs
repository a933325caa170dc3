//! Checks that the real disk and the simulated one behave alike: with scripts, with long random histories, and
//! with a store on them.
//!
//! The effect of a crash on unsynced writes is not compared, because only the simulated disk can lose them.
//! Here, everything is synced before each crash.

mod history;
mod machine;
mod operations;
mod scripts;
mod store;
