//! The dialects that existing clients speak, each on top of one keyspace.

pub(crate) mod causal;
pub(crate) mod dkv;
pub(crate) mod etcd;
pub(crate) mod items;
pub(crate) mod pairs;
