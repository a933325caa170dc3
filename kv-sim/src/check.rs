//! Checks of a simulated cluster. They only read.
//!
//! The [`monitor`] watches nodes while they run. The others look at the nodes and the history after an attack.
//!
//! Left out: the checks that apply to the history of any store ([`crate::checker`]).

pub(crate) mod answers;
pub(crate) mod causal;
mod durability;
pub(crate) mod end_state;
pub(crate) mod expiry;
pub(crate) mod findings;
pub(crate) mod last_write;
pub(crate) mod monitor;
pub(crate) mod receipts;
