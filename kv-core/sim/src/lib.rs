//! Deterministic simulation of a whole cluster, with virtual time and simulated networks, disks and clients.
//!
//! A [`World`] is determined by its configuration and the actions done to it, on every platform. A rolling
//! hash over all inputs and outputs of all nodes verifies that. To go back in time, keep a clone of the
//! world. The simulator drives nodes only through the interface that every shell uses.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;

pub mod action;
pub mod checker;
pub mod clock;
pub mod config;
pub mod fault;
pub mod journal;
pub mod lesson;
pub mod nemesis;
pub mod scenario;
pub mod share_link;
pub mod shrink;
pub mod timeline;
pub mod transcript;
pub mod trial;
pub mod twin;
pub mod why;

mod causal;
mod clients;
mod durability;
mod history;
mod keys;
mod machine;
mod network;
mod perform;
mod queue;
mod recent_log;
mod scheduled;
mod verdicts;
mod world;

pub use action::{Action, CausalOperation, ClientOperation, StrongOperation, TimedAction};
pub use clients::{OperationRecord, Outcome};
pub use config::{ActionRefused, LinkConfig, NetworkConfig, Run, SimConfig, Workload};
pub use history::History;
pub use network::InFlight;
pub use perform::ACTIONS_MAX;
pub use verdicts::Verdicts;
pub use world::{TraceEntry, World};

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
