//! Calls of one particular node, which `kv-client` has no use for: [`probe`] asks it about itself, and `with_secret`
//! proves the cluster secret to it.

pub mod probe;
pub(crate) mod with_secret;
