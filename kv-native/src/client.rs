//! The one way to call a node.
//!
//! A command builds a `Request`. The `Client` chooses a node for it and decides whether another one may be tried,
//! and `node` makes one attempt over its [`Connections`], which tests use directly. [`probe`] asks one particular
//! node about itself.

mod address;
mod connections;
mod failover;
mod node;
pub mod probe;
mod request;
pub(crate) mod with_secret;

use std::time::Duration;

use ureq::Agent;
use ureq::config::ConfigBuilder;
pub use ureq::http::HeaderMap;
use ureq::typestate::AgentScope;

pub(crate) use self::address::NodeAddress;
pub use self::connections::{Connections, NoResponse};
pub(crate) use self::failover::{Client, PAUSE, ROUNDS};
pub(crate) use self::node::CONNECTIONS_MAX;
pub(crate) use self::request::{Request, Response, encoded, exit_of, parse};

/// What every HTTP client of a node begins with. Errors have bodies that must be read, and the status 300 lists
/// siblings instead of redirecting.
fn config() -> ConfigBuilder<AgentScope> {
    Agent::config_builder().http_status_as_error(false).max_redirects(0).proxy(None)
}

/// A client that keeps no connections, because their nodes may be killed at any time.
pub(crate) fn direct(timeout: Duration) -> Agent {
    config().max_idle_connections(0).timeout_global(Some(timeout)).build().into()
}
