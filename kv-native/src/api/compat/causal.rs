//! The causal API: the keys, shards and view of the `causal` keyspace in JSON.

pub(crate) mod error;
mod shards;
mod store;

use crate::api::Api;

/// Registers all paths of this dialect.
pub(crate) fn register(api: Api) -> Api {
    shards::register(store::register(api))
}
