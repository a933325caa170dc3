//! The client commands, such as `kv get`: they call the `/v1` API of a cluster, through [`crate::client`].

pub(crate) mod args;
mod auth;
mod compact;
mod health;
mod keys;
mod members;
pub(crate) mod record;
mod recovery;
mod scan;
mod settings;
mod status;
mod strong;
mod trust;
mod upgrade;
mod watch;

pub(crate) use auth::auth;
pub(crate) use compact::compact;
pub(crate) use health::save_report;
pub(crate) use keys::{delete, get, put};
pub(crate) use members::members;
pub(crate) use scan::{each_page, scan};
pub(crate) use settings::settings;
pub(crate) use status::status;
pub(crate) use strong::{HistoryCommand, LeaseCommand, history, lease, txn};
pub(crate) use trust::trust;
pub(crate) use upgrade::{UpgradeCommand, upgrade};
pub(crate) use watch::watch;
