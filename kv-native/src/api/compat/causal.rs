//! The causal API: the keys, shards and view of the `causal` keyspace in JSON.

mod bodies;
pub(crate) mod error;
mod shards;
mod store;

use crate::api::http::openapi::{Routes, complete, endpoints};

/// All operations of this dialect.
pub(crate) fn routes() -> Routes {
    let keys = endpoints![store::get, store::put, store::delete];
    complete::<error::StoreError>([keys, shards::all()].concat())
}
