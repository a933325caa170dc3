//! The layer below the keyspaces, for the paths and options of `/v1` that have no method.
//!
//! Build a [`Request`], and send it with [`Client::call`](crate::Client::call), which chooses the node.

mod address;
mod connections;
mod node;
mod own_cluster;
mod request;
mod silence;

pub use ureq::http::{HeaderMap, HeaderName, Method, StatusCode};

pub use self::address::Address;
pub(crate) use self::connections::trusting;
pub(crate) use self::node::{Node, Options};
pub use self::own_cluster::KnownCluster;
pub(crate) use self::own_cluster::{Inherited, OwnCluster};
pub(crate) use self::request::CONTEXT;
pub use self::request::{Request, Response, encoded};
pub(crate) use self::silence::HEALTH_WAIT;

/// The path that succeeds on any member, even if its cluster has no leader.
pub(crate) const MEMBERSHIP: &str = "/health?serializable=true";
