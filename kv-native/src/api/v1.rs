//! The native API: `/v1`, and the paths for monitoring and documentation.

pub(crate) mod auth;
pub(crate) mod batch;
#[allow(dead_code, reason = "the handlers do not use all bodies yet")]
pub(crate) mod bodies;
pub(crate) mod causal;
pub(crate) mod docs;
pub(crate) mod eventual;
pub(crate) mod members;
pub(crate) mod metrics;
pub(crate) mod moves;
pub(crate) mod plan;
pub(crate) mod ready;
pub(crate) mod settings;
pub(crate) mod shards;
pub(crate) mod status;
pub(crate) mod strong;
