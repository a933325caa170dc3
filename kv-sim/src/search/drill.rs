//! Drills: simulated incidents that check what a cluster promises beyond correct reads.
//!
//! A [trial](crate::trial) attacks at random, and asks whether any answer was wrong. A cluster that serves nothing
//! passes that. A drill stages one incident, and requires that the cluster keeps serving, keeps its copies, cleans up,
//! and tells the truth about itself. Its seed chooses the number of nodes, their zones and weights, the shards, the
//! latency and the victim.

mod agreement;
mod answers;
mod backup;
mod catch_up;
mod cleanup;
mod cluster;
mod copies;
mod folder;
mod keyspace;
mod namesake;
mod progress;
mod recovery;
mod rights;
mod rollback;
mod safe_to_stop;
mod status;
mod time;
mod upgrade;

use alloc::format;
use alloc::string::String;

use cluster::{Cluster, Shape};

use crate::testbed::TraceEntry;
use kv_core::model::release::ClusterVersion;

/// One incident, with the checks that follow it.
#[derive(Clone, Copy, Debug)]
pub struct Drill {
    /// The promise that it checks.
    pub promise: &'static str,
    /// What happens.
    pub name: &'static str,
    stage: fn(&mut Cluster) -> Verdict,
}

/// All drills.
pub const DRILLS: [Drill; 40] = [
    Drill { promise: "answers", name: "strong model", stage: answers::strong_model },
    Drill { promise: "answers", name: "transactions", stage: answers::transactions },
    Drill {
        promise: "answers",
        name: "scan past tombstones",
        stage: answers::scan_past_tombstones,
    },
    Drill {
        promise: "answers",
        name: "watch across restarts",
        stage: answers::watch_across_restarts,
    },
    Drill { promise: "progress", name: "hung disk", stage: progress::hung_disk },
    Drill { promise: "progress", name: "lost zone", stage: progress::lost_zone },
    Drill { promise: "progress", name: "one-way link", stage: progress::one_way_link },
    Drill { promise: "progress", name: "silent reader", stage: progress::silent_reader },
    Drill { promise: "progress", name: "rolling restart", stage: progress::rolling_restart },
    Drill { promise: "progress", name: "removal under load", stage: progress::removal_under_load },
    Drill { promise: "progress", name: "dormant links", stage: progress::dormant_links },
    Drill { promise: "progress", name: "catching up under load", stage: catch_up::under_load },
    Drill { promise: "copies", name: "replacement", stage: copies::replacement },
    Drill { promise: "copies", name: "unconfirmed copies", stage: copies::unconfirmed },
    Drill { promise: "copies", name: "bulk load", stage: copies::bulk_load },
    Drill { promise: "copies", name: "rollback among witnesses", stage: rollback::among_witnesses },
    Drill {
        promise: "copies",
        name: "rollback without a witness",
        stage: rollback::without_witness,
    },
    Drill { promise: "agreement", name: "wrong replica", stage: agreement::wrong_replica },
    Drill { promise: "agreement", name: "wrong layout", stage: agreement::wrong_layout },
    Drill { promise: "agreement", name: "no majority agrees", stage: agreement::no_majority },
    Drill { promise: "clean-up", name: "mass delete", stage: cleanup::mass_delete },
    Drill { promise: "clean-up", name: "history", stage: cleanup::history },
    Drill { promise: "clean-up", name: "full disks", stage: cleanup::full_disks },
    Drill { promise: "clean-up", name: "one full replica", stage: cleanup::one_full_replica },
    Drill {
        promise: "clean-up",
        name: "delete after replacement",
        stage: cleanup::after_replacement,
    },
    Drill { promise: "clean-up", name: "causal tombstones", stage: cleanup::causal_tombstones },
    Drill { promise: "status", name: "catching up", stage: status::catching_up },
    Drill { promise: "status", name: "backup", stage: status::backup },
    Drill { promise: "status", name: "missed users", stage: rights::missed_users },
    Drill { promise: "time", name: "wrong clock", stage: time::wrong_clock },
    Drill { promise: "time", name: "lifetime across leaders", stage: time::across_leaders },
    Drill { promise: "status", name: "safe to stop", stage: safe_to_stop::random_states },
    Drill { promise: "operations", name: "upgrade", stage: upgrade::rolling },
    Drill { promise: "operations", name: "restore", stage: backup::restore },
    Drill { promise: "operations", name: "stopped folder", stage: folder::restore },
    Drill { promise: "operations", name: "folder with a snapshot", stage: folder::during_snapshot },
    Drill { promise: "operations", name: "namesake", stage: namesake::during_restart },
    Drill { promise: "operations", name: "lost majority", stage: recovery::lost_majority },
    Drill { promise: "operations", name: "deposed survivor", stage: recovery::deposed_survivor },
    Drill { promise: "operations", name: "damaged logs", stage: recovery::damaged_logs },
];

/// The outcome of a check. The error says how the promise was broken.
pub type Verdict<T = ()> = Result<T, String>;

impl Drill {
    /// Runs the drill. The same seed gives the same run. If it fails, `trace` gets the latest events of all nodes.
    pub fn run(&self, seed: u64, trace: impl FnMut(&TraceEntry)) -> Verdict {
        let shape = Shape::of(seed);
        let failed = |why: String| format!("{}, {shape:?}: {why}", self.name);
        let mut cluster = Cluster::found(shape.clone(), ClusterVersion::NEWEST).map_err(failed)?;
        let staged = (self.stage)(&mut cluster);
        let world = &cluster.world;
        staged.and_then(|()| world.monitor().check_alarms(world.actions())).map_err(|why| {
            world.trace_since(0).for_each(trace);
            failed(format!("at {} ms, {why}", cluster.world.now().0 / 1_000))
        })
    }
}

/// Ends a check with a message, unless a condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(alloc::format!($($message)+));
        }
    };
}
use require;
