//! Checkers for the histories of a key-value store, and a deterministic simulation of kv clusters.
//!
//! A [`checker`] decides whether the answers that clients got keep a guarantee, such as linearizability. It
//! works for any store; `examples/check_history.rs` shows how.
//!
//! A [`trial`] runs nodes of `kv-core` with virtual time and simulated networks, disks and clients. It injects
//! faults, and then applies the checkers. A seed determines the whole run, on every platform:
//!
//! ```
//! use kv_sim::trial::{self, Plan};
//!
//! let plan = Plan { nodes: Some(3), rounds: 10, ..Plan::default() };
//! let report = trial::of_seed(7, &plan)?;
//! assert!(report.operations > 0);
//! assert_eq!(report.violation, None);
//! assert_eq!(report.run, trial::of_seed(7, &plan)?.run);
//! # Ok::<(), kv_sim::ActionRefused>(())
//! ```
//!
//! The API is what this documentation shows. All else may change in any release.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

// ARCHITECTURE.md describes these layers.
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod check;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod clients;
mod record;
mod search;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod testbed;
mod world;

#[doc(inline)]
pub use self::check::consistency as checker;
#[doc(inline)]
pub use self::{search::plan::Faults, search::trial, testbed::config::ActionRefused};

// Not part of the API: only for kv's own commands, page and tests.
// These may change in any release, and are documented only with `--cfg internals`.
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub use self::{
    clients::scan_pages::{SCANNING_CLIENT, ScanPage, ScanRecord},
    clients::{history::History, operations::OperationRecord, requests::Outcome},
    record::{share_link, transcript},
    search::{fault_table, nemesis, scenario, shrink},
    testbed::action::{
        ACTIONS_MAX, Action, Choices, ClientOperation, Run, Scan, TimedAction, Verb,
    },
    testbed::config::{LinkConfig, NetworkConfig, SimConfig, Workload},
    testbed::{Testbed, TraceEntry, arrangement::Arrangement, clock, network::InFlight},
    world::World,
};

/// What can be done to a world, as data and as commands.
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod action {
    pub use crate::{record::command, testbed::action::*};
}

/// What determines a run.
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod config {
    pub use crate::testbed::{action::Run, config::*};
}

/// A stamp of the sources of the simulator and of the core. Recordings and share links carry it, because
/// only the same sources repeat a run exactly.
pub const BUILD: &str = {
    // Eight digits from the stamp of each crate.
    const DIGITS: [[u8; 8]; 2] = [
        *kv_core::BUILD.as_bytes().first_chunk().unwrap(),
        *env!("KV_BUILD").as_bytes().first_chunk().unwrap(),
    ];
    match str::from_utf8(DIGITS.as_flattened()) {
        Ok(stamp) => stamp,
        Err(_) => panic!("a stamp consists of hexadecimal digits"),
    }
};
