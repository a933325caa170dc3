//! The data that all protocols share: names, time, versions, placement, requests, messages and events.
//!
//! These modules define values and pure functions on them. Nothing here sends, stores or waits.

pub mod auth;
pub mod causality;
pub mod error;
pub mod event;
pub mod id;
mod keyspace;
pub mod limit;
pub mod memory;
pub mod message;
pub(crate) mod rate;
pub mod release;
pub(crate) mod replication_lag;
pub mod request;
pub mod ring;
pub mod settings;
pub mod status;
pub mod time;
pub(crate) mod timers;
pub mod version;

pub use keyspace::Keyspace;
