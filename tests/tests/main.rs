//! The tests of real nodes, real files and the `kv` program.
//!
//! They are one program, so that they are linked once and run side by side.

mod auth;
mod backup;
mod bad_input;
mod causal;
mod check_tool;
mod cli;
mod clients;
mod cluster;
mod containers;
mod disks;
mod dkv;
mod errors;
mod etcd;
mod eventual;
mod examples;
#[cfg(target_os = "linux")]
mod faults;
#[cfg(target_os = "linux")]
mod five_systems;
mod fixtures;
mod founding;
mod growing;
mod headers;
#[cfg(target_os = "linux")]
mod incidents;
mod items;
mod keyspaces;
mod lessons;
mod limits;
mod manual;
mod mgmt;
mod mixed_up;
mod monitoring;
mod node_crashes;
mod openapi;
mod parity;
mod play;
mod promises;
mod proxy;
mod random_commands;
mod replace;
mod rolling;
mod runbook;
mod scaling;
mod security;
mod settings;
mod sim_tools;
mod socket;
mod storage_tools;
mod store_crashes;
mod strong;
mod torture;

/// Chooses the size of a test: a small one for `cargo xtask test`, or a large one for `cargo xtask soak`.
fn test_or_soak<T>(small: T, full: T) -> T {
    if std::env::var_os("KV_SOAK").is_some() { full } else { small }
}
