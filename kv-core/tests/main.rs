//! The tests of the core that use only its public items.
//!
//! They are one program, so that they are linked once and run side by side.

mod boundary;
mod gossip;
mod protocol;
mod raft;
mod storage;
