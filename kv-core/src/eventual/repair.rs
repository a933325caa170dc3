//! Repair of a damaged disk: an owner gets back from the others what it can no longer read.
//!
//! A [`key`] that a request needs is restored at once. Its whole [`partition`] is recovered in the background.

pub(super) mod key;
pub(super) mod partition;
