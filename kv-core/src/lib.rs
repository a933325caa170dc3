//! The core of kv, a distributed key-value store: its protocols and its storage engine, without I/O.
//!
//! A [`Node`] is a state machine: an [`Input`] and the time go in, [`Output`]s come out. It reads no clock,
//! opens no socket, starts no thread and asks for no entropy; each call lends it a
//! [`Disk`](storage::disk::Disk). So the same inputs give the same outputs and the same bytes on disk, on a
//! server and in a browser tab. The package `kv-sim` builds on this to simulate whole clusters.
//!
//! | to | begin with | example |
//! | --- | --- | --- |
//! | run nodes on your own network and disk | [`Node`], [`request`] | `examples/three_nodes.rs` |
//! | store ordered keys on one machine | [`storage::Store`] | `examples/storage.rs` |
//!
//! Nothing here waits for a device. The caller does, and reports back:
//!
//! ```
//! use kv_core::storage::disk::memory::MemoryDisk;
//! use kv_core::storage::{Batch, Store, StoreOptions};
//!
//! let mut disk = MemoryDisk::default();
//! let (mut store, _) = Store::open(StoreOptions::SIMULATED, &mut disk)?;
//! let mut batch = Batch::default();
//! batch.put("city", "Lisbon");
//! let end = store.apply(&batch, &mut disk)?;
//! assert!(store.durable() < end, "a power failure could still undo the write");
//!
//! disk.sync_log(end)?;
//! store.synced(end);
//! assert_eq!(store.durable(), end);
//! assert_eq!(store.peek(b"city", &disk)?, Some("Lisbon".into()));
//! # Ok::<(), Box<dyn core::error::Error>>(())
//! ```
//!
//! The API is what this documentation shows. All else may change in any release.

#![no_std]
#![forbid(unsafe_code)]

extern crate alloc;
// Only the code that the feature `openapi` derives uses `std`.
#[cfg(feature = "openapi")]
extern crate std;

pub mod storage;

#[doc(no_inline)]
pub use bytes::Bytes;

#[doc(inline)]
pub use self::{
    io::{Boot, Founding, Input, Output},
    model::auth::{AccessRules, Caller, Identity},
    model::event::Event,
    model::limit::Scale,
    model::message::{Envelope, Hello, Lane},
    model::release::{ClusterVersion, Release},
    model::ring::{Placement, sharding::ContextKey},
    model::settings::Setting,
    model::version::Context,
    model::{Keyspace, error, id, request, status, time},
    node::{Halt, Node, OpenError},
    primitives::codec::{DecodeError, decode_frame, encode_frame},
};

// Not part of the API: only for kv's own simulator, shells and tests.
// These may change in any release, and are documented only with `--cfg internals`.
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod backup;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod causal;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod cluster;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod eventual;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod format;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod io;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod model;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod node;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod peers;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod primitives;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod raft;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod requests;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod shell;
#[cfg_attr(all(doc, not(internals)), doc(hidden))]
pub mod strong;

/// A stamp of the sources this core was built from. Nodes report it in their status.
pub const BUILD: &str = env!("KV_BUILD");
