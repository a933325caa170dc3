//! What a node offers to its clients, without HTTP.

pub(crate) mod metrics;
pub(crate) mod status;
