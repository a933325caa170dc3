//! The `kv` program: sockets, files, HTTP and a command line around `kv-core`.
//!
//! [`kv_core::node::Node`] makes every decision. This crate feeds it inputs and carries out its outputs:
//!
//! ```text
//! main → cli → config → serve → driver (one thread owns the node)
//!                                ↑            ↑          ↕
//!                            transport      api/*     disk, workers
//!                        (links to nodes) (HTTP API) (files, syncs, jobs)
//! ```
//!
//! Left out: protocol rules, and any state outside the data folder that must survive a restart.

#![forbid(unsafe_code)]

pub mod cli;
pub mod server;

mod api;
mod proxy;
mod service;
