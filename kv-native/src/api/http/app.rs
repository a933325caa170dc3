//! What every handler gets: the service on behalf of its user, and the parts of the server.

use std::sync::Arc;

use super::cross_origin::Origins;
use crate::server::config::ShardFormat;
use crate::server::connections::Connections;
use crate::server::log::AuditLog;
use crate::server::secure::Security;
use crate::server::transport::Transport;
use crate::service::Service;

/// The state that handlers work with.
#[derive(Clone)]
pub(crate) struct App {
    /// Carries out requests on the node. In the copy that a handler gets, it has the rights of the request's sender.
    pub(crate) service: Service,

    /// The node's connections to the other nodes.
    pub(crate) transport: Transport,

    /// The connections that others have opened to the node.
    pub(crate) connections: Arc<Connections>,

    /// The node's TLS certificate and cluster secret, and the rules for who may connect without them.
    pub(crate) security: Arc<Security>,

    /// Log entries about refused clients.
    pub(crate) audit_log: Arc<AuditLog>,

    /// Other host names by which browsers reach the node.
    pub(crate) hosts: Arc<Vec<String>>,

    /// The web applications that may use keys.
    pub(crate) origins: Origins,

    /// Whether `/key-value-store-shard` and `/key-value-store-view` write lists as JSON arrays or joined by commas.
    pub(crate) shard_format: ShardFormat,
}
