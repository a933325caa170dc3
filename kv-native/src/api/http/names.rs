//! The names of kv's own HTTP headers.

use axum::http::HeaderName;

/// The context that a read or write returns, for the next request.
pub(crate) const CONTEXT: HeaderName = HeaderName::from_static("kv-context");
/// Details of how the request was carried out, in JSON.
pub(crate) const RECEIPT: HeaderName = HeaderName::from_static("kv-receipt");
/// The remaining lifetime of a value, in milliseconds.
pub(crate) const TTL: HeaderName = HeaderName::from_static("kv-ttl");
/// The number of siblings under the key, if there is more than one.
pub(crate) const SIBLINGS: HeaderName = HeaderName::from_static("kv-siblings");
