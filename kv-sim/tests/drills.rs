//! Drills: simulated incidents that check what a cluster promises beyond correct reads.
//!
//! A [trial](kv_sim::trial) attacks at random, and asks whether any answer was wrong. A cluster that serves nothing
//! passes that. A drill stages one incident, and requires that the cluster keeps serving, keeps its copies, cleans up,
//! and tells the truth about itself. Its seed chooses the number of nodes, their zones and weights, the shards, the
//! latency and the victim. It aims its actions itself, often beyond what a random [fault](kv_sim::fault_table) may do.
//!
//! [`DRILLS`] lists all drills, each with the promise that it checks and with its function. That function gets a
//! healthy cluster, and returns an error with a description if the cluster breaks the promise.

mod access;
mod admission;
mod advice;
mod agreement;
mod backup;
mod bad_member;
mod calls;
mod catch_up;
mod cleanup;
mod cluster;
mod copies;
mod emptied_founder;
mod folder_backup;
mod healthy;
mod keyspace;
mod last_delete;
mod ledger;
mod link_cuts;
mod long_history;
mod long_range;
mod lost_folders;
mod moving_reads;
mod namesake;
mod open_watch;
mod progress;
mod ready;
mod recovery;
mod repair;
mod rights;
mod rollback;
mod runs;
mod safe_to_stop;
mod sequential_model;
mod sessions;
mod setup;
mod status;
mod stray_copy;
mod succession;
mod time;
mod timed_load;
mod true_health;
mod unfinished_move;
mod upgrade;
mod watch_backlog;
mod watches;

use bad_member::Flaw;
use cluster::Cluster;
use setup::Setup;

use kv_core::model::Keyspace;
use kv_core::model::release::ClusterVersion;
use kv_core::model::time::Mono;
use kv_sim::TraceEntry;
use kv_sim::checker::{Guarantee, Violation};

/// An incident, with the checks that follow it.
#[derive(Clone, Copy, Debug)]
struct Drill {
    /// The name of the promise that the drill checks, such as "progress". Many drills share one promise.
    promise: &'static str,

    /// The name of the incident, such as "hung disk".
    name: &'static str,

    /// The function that stages the incident and checks the outcome.
    stage: Procedure,
}

/// All drills.
const DRILLS: &[Drill] = &[
    drill("answers", "strong model", sequential_model::strong_model),
    drill("answers", "transactions", sequential_model::transactions),
    drill("answers", "large deletes", sequential_model::large_deletes),
    drill("answers", "long range", long_range::long_range),
    drill("answers", "scan past tombstones", sequential_model::scan_past_tombstones),
    drill("answers", "watch across restarts", sequential_model::watch_across_restarts),
    drill("watches", "watch that is cut off", watches::cut_off),
    drill("watches", "watch that is partly cut", watches::partly_cut),
    drill("watches", "watch with a bad disk", watches::bad_disk),
    drill("watches", "watch over slow links", watches::slow_links),
    drill("watches", "watch with a backlog", watch_backlog::at_slow_node),
    drill("watches", "watch at a removed node", watches::removed),
    drill("watches", "watch across elections", watches::elections),
    drill("progress", "hung disk", progress::hung_disk),
    drill("progress", "lost zone", progress::lost_zone),
    drill("progress", "killed leader", succession::killed_leader),
    drill("progress", "false hints", succession::false_hints),
    drill("progress", "one-way link", progress::one_way_link),
    drill("progress", "silent reader", progress::silent_reader),
    drill("progress", "rolling restart", progress::rolling_restart),
    drill("progress", "removal under load", progress::removal_under_load),
    drill("progress", "dormant links", progress::dormant_links),
    drill("progress", "catching up under load", catch_up::under_load),
    drill("progress", "catching up with large values", catch_up::with_large_values),
    drill("one bad member", "member with a slow disk", |cluster| Flaw::SlowDisk.drill(cluster)),
    drill("one bad member", "member with a stuttering disk", |cluster| {
        Flaw::StutteringDisk.drill(cluster)
    }),
    drill("one bad member", "slow sync beside a slow disk", bad_member::slow_disk_and_a_slow_sync),
    drill("one bad member", "member with slow links", |cluster| Flaw::SlowLinks.drill(cluster)),
    drill("one bad member", "member with narrow links", |cluster| Flaw::NarrowLinks.drill(cluster)),
    drill("one bad member", "member with lossy links", |cluster| Flaw::LossyLinks.drill(cluster)),
    drill("one bad member", "member with flapping links", |cluster| {
        Flaw::FlappingLinks.drill(cluster)
    }),
    drill("one bad member", "member with repeated pauses", |cluster| Flaw::Pauses.drill(cluster)),
    drill("one bad member", "member with a crash loop", |cluster| Flaw::CrashLoop.drill(cluster)),
    drill("one bad member", "member without file descriptors", |cluster| {
        Flaw::NoFiles.drill(cluster)
    }),
    drill("one bad member", "all alike", bad_member::all_alike),
    drill("one bad member", "idle hung disk", bad_member::idle_hung_disk),
    drill("one bad member", "one slow link", bad_member::one_slow_link),
    drill("one bad member", "one lossy link", bad_member::one_lossy_link),
    drill("one bad member", "distant member", bad_member::distant_member),
    drill("admission", "flood of strong", |cluster| admission::flood(cluster, Keyspace::Strong)),
    drill("admission", "flood of eventual", |cluster| {
        admission::flood(cluster, Keyspace::Eventual)
    }),
    drill("admission", "flood of causal", |cluster| admission::flood(cluster, Keyspace::Causal)),
    drill("admission", "flood of reads", admission::flood_of_reads),
    drill("admission", "renewal behind a value", admission::renewal_behind_value),
    drill("admission", "flood of sessions", sessions::flood),
    drill("admission", "burst", admission::burst),
    drill("ready", "partial partition", ready::partial_partition),
    drill("ready", "cut of dormant links", ready::dormant_links),
    drill("ready", "links too slow for a request", ready::slow_links),
    drill("copies", "replacement", copies::replacement),
    drill("copies", "unconfirmed copies", copies::unconfirmed),
    drill("copies", "outage of reads", copies::outage_of_reads),
    drill("copies", "bulk load", copies::bulk_load),
    drill("copies", "rollback among witnesses", rollback::among_witnesses),
    drill("copies", "rollback without a witness", rollback::without_witness),
    drill("repair", "any folders lost", lost_folders::any_folders),
    drill("repair", "lagging witness", repair::lagging_witness),
    drill("repair", "slow causal copy", repair::slow_causal_copy),
    drill("repair", "survivor lost", repair::survivor_lost),
    drill("repair", "stray copy", stray_copy::in_place_of_original),
    drill("repair", "two histories", repair::two_histories),
    drill("repair", "two recoveries", repair::two_recoveries),
    drill("repair", "second cluster", repair::second_cluster),
    drill("repair", "emptied founder", emptied_founder::among_members),
    drill("repair", "emptied founder alone", emptied_founder::before_members),
    drill("agreement", "wrong replica", agreement::wrong_replica),
    drill("agreement", "wrong layout", agreement::wrong_layout),
    drill("agreement", "no majority agrees", agreement::no_majority),
    drill("clean-up", "mass delete", cleanup::mass_delete),
    drill("clean-up", "history", cleanup::history),
    drill("clean-up", "last delete", last_delete::frees_its_space),
    drill("clean-up", "full disks", cleanup::full_disks),
    drill("clean-up", "one full replica", cleanup::one_full_replica),
    drill("clean-up", "delete after replacement", cleanup::after_replacement),
    drill("clean-up", "delete after a lost disk", cleanup::after_lost_disk),
    drill("clean-up", "causal tombstones", cleanup::causal_tombstones),
    drill("long histories", "many restarts", long_history::restarts),
    drill("long histories", "many restarts alone", long_history::restarts_alone),
    drill("long histories", "outage after a rollback", long_history::repeated_after_rollback),
    drill("long histories", "many joins", long_history::joins),
    drill("long histories", "many settings", long_history::settings),
    drill("status", "catching up", status::catching_up),
    drill("status", "healthy after changes", healthy::after_changes),
    drill("status", "firewall", healthy::firewall),
    drill("status", "backup", status::backup),
    drill("status", "missed users", rights::missed_users),
    drill("access", "long cut", access::long_cut),
    drill("access", "waiting requests", access::waiting_requests),
    drill("access", "forwarded writes", access::forwarded_writes),
    drill("access", "switching off and on", access::off_and_on),
    drill("access", "scan while users change", access::scan_while_users_change),
    drill("time", "wrong clock", time::wrong_clock),
    drill("time", "expired siblings", time::expired_siblings),
    drill("time", "lifetime across leaders", time::across_leaders),
    drill("status", "safe to stop", safe_to_stop::random_states),
    drill("operations", "upgrade", upgrade::rolling),
    drill("operations", "restore", backup::restore),
    drill("operations", "stopped folder", folder_backup::restore),
    drill("operations", "folder with a snapshot", folder_backup::during_snapshot),
    drill("operations", "namesake", namesake::during_restart),
    drill("operations", "lost majority", recovery::lost_majority),
    drill("operations", "deposed survivor", recovery::deposed_survivor),
    drill("operations", "damaged logs", recovery::damaged_logs),
    drill("progress", "reads during a move", moving_reads::during_move),
    drill("progress", "failed join", unfinished_move::failed_join),
    drill("status", "move with members down", unfinished_move::with_members_down),
];

const fn drill(promise: &'static str, name: &'static str, stage: Procedure) -> Drill {
    Drill { promise, name, stage }
}

type Procedure = fn(&mut Cluster) -> Verdict;

/// The outcome of a step of a drill. The error becomes the description of the [`Violation`].
type Verdict<T = ()> = Result<T, String>;

impl Drill {
    /// Runs the drill. The same seed gives the same run.
    ///
    /// # Errors
    ///
    /// If the cluster breaks the drill's promise, or its alarms are wrong. `trace` then gets the latest events of all
    /// nodes, unless the cluster could not even be founded.
    fn run(&self, seed: u64, trace: impl FnMut(&TraceEntry)) -> Result<(), Violation> {
        let setup = Setup::of(seed);
        let broken = |at, why| {
            let description = format!("{}, {setup:?}: {why}", self.name);
            Violation::new(Guarantee::Promise(self.promise), Vec::new(), at, description)
        };

        let founded = Cluster::found(setup.clone(), ClusterVersion::NEWEST);
        let mut cluster = founded.map_err(|why| broken(Mono(0), why))?;
        if let Err(why) = self.stage_and_check_alarms(&mut cluster) {
            cluster.world.trace_since(0).for_each(trace);
            return Err(broken(cluster.world.now(), why));
        }
        Ok(())
    }

    /// Stages the incident. An *alarm* is a node's report that replicas differ, and must not occur without a cause.
    fn stage_and_check_alarms(&self, cluster: &mut Cluster) -> Verdict {
        (self.stage)(cluster)?;
        cluster.world.monitor().check_alarms(cluster.world.actions())
    }
}

/// Ends a check with a message, unless a condition holds.
macro_rules! require {
    ($condition:expr, $($message:tt)+) => {
        if !$condition {
            return Err(format!($($message)+));
        }
    };
}
use require;
