//! The `kv` program: sockets, files, HTTP and a command line around `kv-core`.
//!
//! [`kv_core::node::Node`] makes every decision. This crate feeds it inputs and carries out its outputs. Each
//! layer uses only those below it, which `cargo xtask tidy` checks:
//!
//! ```text
//! cli       the commands; `run_node` puts a node together
//! local     starts nodes on this machine, signals them, and waits until they have settled
//! client    asks one node about itself; all other requests of commands go through the crate `kv-client`
//! exit      how a command has failed: its message and its exit code
//! proxy     one address in front of many nodes
//! api       v1, compat/{items,causal,dkv,pairs,etcd}    dialects, which never use each other
//!           http                                        what they share
//! service   typed calls, scans, sessions and watches, without HTTP
//! server    transport → driver → workers → disk         the driver's task owns the node
//!           connections, secure, auth, config, log
//! text      small text files, in whichever encoding an editor has saved them
//! units     durations and sizes, as people write them
//! ```
//!
//! A *dialect* is one HTTP API of the store: `v1` is kv's own, and the others exist for compatibility.
//!
//! Left out: protocol rules, which are in `kv-core`. All state that must survive a restart is in the data folder.

#![forbid(unsafe_code)]

pub mod cli;
pub mod client;
pub mod local;
pub mod server;

mod api;
mod exit;
mod proxy;
// Test code that this crate shares with the `tests` crate.
#[cfg(test)]
#[path = "../../tests/src/reference.rs"]
pub mod reference;
mod service;
mod text;
mod units;
