//! The causal API: the keys, shards and view of the `causal` keyspace in JSON.

pub(crate) mod shards;
pub(crate) mod store;
