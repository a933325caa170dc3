//! The tests of the simulator, and those that run the core in it.
//!
//! They are one program, so that they are linked once and run side by side.

mod bugs;
mod checker;
mod disk_faults;
mod fault_kinds;
mod gossip;
mod journal;
mod large_clusters;
mod lessons;
mod links;
mod script_runner;
mod scripts;
mod timeline;
mod why;
mod world;
