//! The causal API: the keys, shards and view of the `causal` keyspace in JSON.

mod bodies;
pub(crate) mod error;
mod shards;
mod store;

use crate::api::http::openapi::{Routes, complete};

/// All operations of this dialect.
pub(crate) fn routes() -> Routes {
    complete::<error::StoreError>([store::all(), shards::all()].concat())
}
