//! The core of kv: every protocol and the storage, as values without I/O.
//!
//! A [`node::Node`] is a state machine: inputs and the time go in, outputs come out ([`io`]). It reads no
//! clock, opens no socket, starts no thread and asks for no entropy; each call lends it a [`storage::disk::Disk`].
//! So the same inputs give the same outputs and the same bytes on disk, on a server and in a browser tab,
//! and a whole cluster fits into one value: the simulator in `kv-core/sim` builds on this.
//!
//! Modules have levels, and each uses only lower ones. `xtask/src/tidy/levels.rs` lists them, and
//! `cargo xtask tidy` enforces them. ARCHITECTURE.md says in which order to read.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
// Only the code that this feature derives uses it.
#[cfg(feature = "openapi")]
extern crate std;

pub mod codec;
pub mod collections;
pub mod hash;
pub mod injected_bugs;
pub mod rng;
pub mod text;

pub mod model;

pub mod io;
pub mod outbox;
mod requests;
pub mod storage;
pub mod timers;

pub mod raft;

pub mod causal;
pub mod cluster;
pub mod eventual;
pub mod gossip;
pub mod strong;

pub mod node;

/// A stamp of the sources this core was built from. Nodes report it in their status.
pub const BUILD: &str = env!("KV_BUILD");
