//! The names of kv's own HTTP headers, and the paths that several layers must know.

use axum::http::HeaderName;

/// A mark on every response, so that a client can tell a node from another service at the same address.
pub(crate) const API: HeaderName = HeaderName::from_static("kv-api");

/// In a response, the cluster of the node. In a request, the only cluster that may carry it out.
pub(crate) const CLUSTER: HeaderName = HeaderName::from_static("kv-cluster");

/// The context that a read or write returns, for the next request.
pub(crate) const CONTEXT: HeaderName = HeaderName::from_static("kv-context");

/// Details of how the request was carried out, in JSON.
pub(crate) const RECEIPT: HeaderName = HeaderName::from_static("kv-receipt");

/// The remaining lifetime of a value, in milliseconds.
pub(crate) const TTL: HeaderName = HeaderName::from_static("kv-ttl");

/// The revision that created a strong key.
pub(crate) const CREATED: HeaderName = HeaderName::from_static("kv-created");

/// How often a strong key was written since it was created.
pub(crate) const VERSION: HeaderName = HeaderName::from_static("kv-version");

/// The id of the lease with which a strong key ends.
pub(crate) const LEASE: HeaderName = HeaderName::from_static("kv-lease");

/// The number of siblings under the key, if there is more than one.
pub(crate) const SIBLINGS: HeaderName = HeaderName::from_static("kv-siblings");

/// Present if a client has deleted the key without having seen its values.
pub(crate) const CONCURRENT_DELETE: HeaderName = HeaderName::from_static("kv-concurrent-delete");

/// The leader of the metadata group, if the node knows one.
pub(crate) const METADATA_LEADER: HeaderName = HeaderName::from_static("kv-metadata-leader");

/// The cluster and the epoch of the node's layout, as `ID:EPOCH`.
pub(crate) const LAYOUT: HeaderName = HeaderName::from_static("kv-layout");

/// What a stale backup leaves out at this page, because no replica can be reached.
pub(crate) const GAP: HeaderName = HeaderName::from_static("kv-gap");

/// The cursor of the next page of a backup, if there is one.
pub(crate) const NEXT: HeaderName = HeaderName::from_static("kv-next");

/// Marks the requests of a proxy. Its value is [`REMOTE`] if the proxy asks for a client on another machine.
pub(crate) const PROXY: HeaderName = HeaderName::from_static("kv-proxy");

/// A value of [`PROXY`]. The node then treats the request as one from another machine. That only takes rights away, so
/// the node can believe the value without proof.
pub(crate) const REMOTE: &str = "remote";

/// The tag of the list of servers by which a proxy has chosen this standalone node for a request.
pub(crate) const SERVER_LIST: HeaderName = HeaderName::from_static("kv-server-list");

/// The path at which clients open a WebSocket.
pub(crate) const SOCKET: &str = "/v1/socket";

/// The path of `kv auth reset`. It exists only on connections that are authenticated with the cluster secret.
pub(crate) const PASSWORD_RESET: &str = "/secret/password";
