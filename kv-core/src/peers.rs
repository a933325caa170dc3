//! How a node reaches the others, and what it knows of them.

pub(crate) mod detours;
pub mod gossip;
pub mod links;
pub mod outdated_folders;
