//! The client commands, such as `kv get`: they call the `/v1` API of a cluster.
//!
//! A command builds a [`Request`]. The [`Client`] chooses a node for it and decides whether another one may be
//! tried, and [`node`] makes one attempt.

pub(crate) mod args;
mod auth;
mod compact;
mod failover;
mod health;
mod keys;
mod members;
mod node;
pub(crate) mod record;
mod recovery;
mod request;
mod scan;
mod settings;
mod status;
mod strong;
mod trust;
mod upgrade;
mod watch;
mod with_secret;

pub(crate) use auth::auth;
pub(crate) use compact::compact;
pub(crate) use failover::Client;
pub(crate) use health::save_report;
pub(crate) use keys::{delete, get, put};
pub(crate) use members::members;
pub(crate) use node::CONNECTIONS_MAX;
pub(crate) use request::{Request, Response, encoded};
pub(crate) use scan::{each_page, scan};
pub(crate) use settings::settings;
pub(crate) use status::status;
pub(crate) use strong::{HistoryCommand, LeaseCommand, history, lease, txn};
pub(crate) use trust::trust;
pub(crate) use upgrade::{UpgradeCommand, upgrade};
pub(crate) use watch::watch;
