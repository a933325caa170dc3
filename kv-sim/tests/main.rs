//! The tests of the simulator, and those that run the core in it.
//!
//! They are one program, so that they are linked once and run side by side.

mod bugs;
mod checker;
mod disk_faults;
mod drills;
mod fault_kinds;
mod gossip;
mod large_clusters;
mod links;
mod script_runner;
mod scripts;
mod silent_cuts;
mod snapshots;
mod world;

use kv_core::model::time::Micros;
use kv_sim::{Action, World};

fn pass(world: &mut World, millis: u64) {
    assert!(world.run_until(world.now() + Micros::from_millis(millis), u64::MAX));
}

/// Carries out commands that are separated by semicolons.
fn act(world: &mut World, commands: &str) {
    commands.split(';').for_each(|it| world.act(Action::parse(world, it).unwrap()).expect(it));
}

/// Chooses the size of a test: a small one for `cargo xtask test`, or a large one for `cargo xtask soak`.
fn test_or_soak<T>(small: T, full: T) -> T {
    if std::env::var_os("KV_SOAK").is_some() { full } else { small }
}
