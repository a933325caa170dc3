//! Ready-made faults that a reader of the playground can start with one button, such as "Crash the leader".
//!
//! Many settings make no visible difference in a healthy cluster. So a group of sliders may offer an *experiment* that
//! makes them matter. An experiment chooses its victims when it starts, and expands into commands of the script
//! language, such as `temporarily pause n3`, `run 4s` and `undo`. The reader may act in the meantime, and `undo` leaves
//! those acts in force.

use kv_core::model::settings::Setting;
use kv_sim::ActionRefused;
use kv_sim::config::refuse;

use super::cluster::Cluster;
use crate::scene::Offer;
use crate::words::name;

/// How many nodes get a new disk in `ReplaceDisks`.
const REPLACED_DISKS_MAX: usize = 3;

/// A fault, and its end if it has one.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Experiment {
    Freeze,
    LoseWrites,
    ReplaceDisks,
    CutReplica,
    CrashLeader,
    CutFollower,
}

impl Experiment {
    const ALL: [Self; 6] = [
        Self::Freeze,
        Self::LoseWrites,
        Self::ReplaceDisks,
        Self::CutReplica,
        Self::CrashLeader,
        Self::CutFollower,
    ];

    pub(crate) fn named(name: &str) -> Result<Self, ActionRefused> {
        let found = Self::ALL.into_iter().find(|experiment| experiment.name() == name);
        found.ok_or_else(|| ActionRefused(format!("there is no experiment named {name}")))
    }

    /// The button that starts the experiment.
    pub(crate) fn offer(self) -> Offer {
        let label = match self {
            Self::Freeze => "Freeze a server",
            Self::LoseWrites => "Miss writes",
            Self::ReplaceDisks => "Replace disks",
            Self::CutReplica => "Cut a cable",
            Self::CrashLeader => "Crash the leader",
            Self::CutFollower => "Cut off a follower",
        };
        let command = format!("experiment {}", self.name());
        Offer { label: label.into(), help: self.help(), command }
    }

    /// The commands that carry out the experiment now.
    pub(crate) fn commands(self, cluster: &Cluster) -> Result<Vec<String>, ActionRefused> {
        let leader = cluster.leader();

        // Background traffic writes k1 most often. But a follower must be in the shown shard, which may not hold k1.
        let key: &[u8] = if self == Self::CutFollower { cluster.key() } else { b"k1" };

        // The victims are running owners of that key. The leader is spared.
        let mut victims = cluster.owners_of(key);
        victims.retain(|node| cluster.is_awake(*node) && Some(*node) != leader);
        let victims: Vec<String> = victims.into_iter().map(name).collect();

        // Each pattern also demands enough victims: `[.., node]` needs one, and `[_, .., node]` needs two.
        Ok(match (self, victims.as_slice()) {
            (Self::CrashLeader, _) => {
                let Some(leader) = leader else {
                    return refuse(
                        "there was no leader at that moment; try again after the election",
                    );
                };
                vec![format!("crash {}", name(leader))]
            }
            (Self::Freeze, [.., node]) => for_seconds(4, &format!("pause {node}")),
            // This shows anti-entropy at work. Hints would repair the copies first, so they are switched off.
            (Self::LoseWrites, [_, .., node]) => {
                let fault = for_seconds(3, &format!("partition {node}"));
                let off = 0;
                with_setting(Setting::HintedHandoff, off, fault)
            }
            // A wiped node writes under a new name, which adds a counter to version vectors. A counter can be pruned
            // only after anti-entropy has shown that all owners have its writes, so anti-entropy runs more often here.
            (Self::ReplaceDisks, [_, _, ..]) => {
                let mut fault = Vec::new();
                for node in victims.iter().take(REPLACED_DISKS_MAX) {
                    fault.push(format!("replace_disk {node}"));
                    fault.push("run 4s".into());
                }
                fault.push("run 4s".into());
                let interval_ms = 200;
                with_setting(Setting::AntiEntropyIntervalMs, interval_ms, fault)
            }
            (Self::CutReplica, [one, .., other]) => for_seconds(5, &format!("cut {one} {other}")),
            (Self::CutFollower, [.., node]) => for_seconds(5, &format!("partition {node}")),
            _ => return refuse("too few servers are running for that; start one, or add one"),
        })
    }

    fn help(self) -> &'static str {
        match self {
            Self::Freeze => "Stops a server for four seconds. See how soon the others suspect it.",
            Self::LoseWrites => {
                "Cuts a server off for three seconds, with hints switched off. Only anti-entropy and reads repair it."
            }
            Self::ReplaceDisks => {
                "Gives three servers new disks, one after the other. Each then writes under a new name, so vector \
                 clocks grow, until the threshold prunes them."
            }
            Self::CutReplica => "Cuts the cable between two replicas of a shard for five seconds.",
            Self::CrashLeader => "Crashes the leader. See how long the others take to elect one.",
            Self::CutFollower => {
                "Cuts a follower off for five seconds. Without pre-vote, its term rises and deposes the leader."
            }
        }
    }

    fn name(self) -> &'static str {
        match self {
            Self::Freeze => "freeze",
            Self::LoseWrites => "lose_writes",
            Self::ReplaceDisks => "replace_disks",
            Self::CutReplica => "cut_replica",
            Self::CrashLeader => "crash_leader",
            Self::CutFollower => "cut_follower",
        }
    }
}

/// Causes a fault, and ends it after some seconds.
fn for_seconds(seconds: u32, fault: &str) -> Vec<String> {
    vec![format!("temporarily {fault}"), format!("run {seconds}s"), "undo".into()]
}

/// Wraps commands in a change of a setting, which is undone after them.
fn with_setting(setting: Setting, value: u64, commands: Vec<String>) -> Vec<String> {
    let name = setting.spec().name;
    // The change must be on the disks before the fault begins.
    let change = vec![format!("temporarily slide {name} {value}"), "run 200ms".into()];
    [change, commands, vec!["undo".into()]].concat()
}
