//! The one way to run a cluster on this machine: start its nodes, signal them, and wait until they have settled.
//!
//! `kv play`, `kv sandbox` and `kv mgmt` use it, and so do the tests and the benchmarks. [`relay`] adds faults
//! to the links.

mod child_process;
mod log;
pub mod relay;
mod settled;

use std::thread::sleep;
use std::time::{Duration, Instant};

pub use rustix::process::Signal;

pub use self::child_process::{Process, processes_using};
pub use self::log::Log;
pub use self::settled::{has_all_voters, settled};

/// The first and the longest pause between two attempts.
const FIRST_PAUSE: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(20);

/// The name of the node with this index, counted from 0: n1, n2, …
pub fn name_at(index: usize) -> String {
    format!("n{}", index + 1)
}

/// The value of `--cluster` for nodes that reach each other at these addresses.
pub fn cluster_list(addresses: &[String]) -> String {
    let entry = |(index, address)| format!("{}@{address}", name_at(index));
    addresses.iter().enumerate().map(entry).collect::<Vec<_>>().join(",")
}

/// Repeats an attempt until it succeeds, with growing pauses.
///
/// # Errors
///
/// The error of the last attempt, once the timeout has passed.
pub fn retry<T, E>(timeout: Duration, mut attempt: impl FnMut() -> Result<T, E>) -> Result<T, E> {
    let deadline = Instant::now() + timeout;
    let mut pause = FIRST_PAUSE;

    loop {
        match attempt() {
            Err(_) if Instant::now() < deadline => sleep(pause),
            result => return result,
        }
        pause = PAUSE_MAX.min(2 * pause);
    }
}
