//! The causal API: serves the `causal` keyspace to existing clients that use the `/key-value-store` paths instead of
//! kv's own `/v1/causal`. Those clients fix the paths, the JSON fields, and even the wording of the messages.
//!
//! `store` reads and writes keys. `shards` lists and changes the shards and the *view*, which is the list of the nodes
//! that are up. `docs/causal.md` shows the API in use.

mod bodies;
pub(crate) mod error;
mod shards;
mod store;

use crate::api::http::openapi::{Routes, documented_routes};

/// The routes of this API, with their OpenAPI descriptions. All report errors as a `StoreError`.
pub(crate) fn routes() -> Routes {
    documented_routes::<error::StoreError>([store::operations(), shards::operations()].concat())
}
