//! The safety *rules* of the core that the web page can switch off, to show what goes wrong without them.
//!
//! A build with the feature `bugs` contains known bugs that a simulation can inject into its nodes. A rule is off while
//! the nodes have all the bugs that [`RULES`] lists for it. The simulator's set of `Bugs` is thus the only state.

use kv_core::primitives::injected_bugs::{Bug, Bugs};
use kv_sim::{Action, ActionRefused, World};

use crate::words::{count, listed};

/// A safety rule, with the texts that the page shows for it.
pub(crate) struct Rule {
    /// The rule's name in scripts.
    pub(crate) name: &'static str,
    /// The label of the rule's switch.
    pub(crate) title: &'static str,
    /// What the rule says.
    pub(crate) text: &'static str,
    /// What a reader can do to make the rule matter.
    pub(crate) hint: &'static str,
    /// The injected bugs that together switch the rule off.
    bugs: &'static [Bug],
}

pub(crate) static RULES: [Rule; 16] = [
    Rule {
        name: "sync_before_ok",
        title: "Syncing before “ok”",
        text: "A replica says “ok” only once the write is on its disk.",
        hint: "Give two owners slow disks, and save at the third. Crash all three as soon as the client is told “saved”.",
        bugs: &[Bug::AcknowledgeBeforeSync],
    },
    Rule {
        name: "whole_quorum",
        title: "Whole write quorums",
        text: "A write waits for W copies, not for one fewer.",
        hint: "Set W to 3, give one owner a slow disk, and save.",
        bugs: &[Bug::QuorumOneTooSmall],
    },
    Rule {
        name: "siblings",
        title: "Siblings",
        text: "Concurrent writes are all kept. The last write does not win.",
        hint: "Let the clients fill a cart. Compare how many items are saved, and how many are found.",
        bugs: &[Bug::LastWriteWins],
    },
    Rule {
        name: "tombstones",
        title: "Lasting deletes",
        text: "A tombstone is removed only when something else remembers the delete.",
        hint: "Turn hints off. Save at an owner, and crash it at once. Delete the key, wait for a round of comparisons, and start the owner.",
        bugs: &[Bug::TombstoneRemovedEarly],
    },
    Rule {
        name: "consistent_hashing",
        title: "Consistent hashing",
        text: "When the members change, each keeps its partitions, up to its share. They are not dealt out anew.",
        hint: "Open the ring, write some keys, and add a node.",
        bugs: &[Bug::PartitionsByModulo],
    },
    Rule {
        name: "read_index",
        title: "Confirmed reads",
        text: "Before a read is answered, a majority must confirm that the leader still leads.",
        hint: "Cut a server off, save at another one, and read at the first.",
        bugs: &[Bug::ReadUnconfirmed],
    },
    Rule {
        name: "majority",
        title: "Majorities",
        text: "Elections and commits need more than half of the voters.",
        hint: "Cut the leader off, and save on both sides.",
        bugs: &[Bug::MajorityOneTooSmall],
    },
    Rule {
        name: "own_term",
        title: "Commits by term",
        text: "A leader commits an older entry only together with one of its own term.",
        hint: "This takes five voters and exact timing: see the challenge on Figure 8.",
        bugs: &[Bug::OldTermCommitted],
    },
    Rule {
        name: "pre_vote",
        title: "Pre-vote",
        text: "A server can force an election only if a majority has lost the leader, too.",
        hint: "Cut the cable between the leader and one follower.",
        bugs: &[Bug::PreVoteSkipped, Bug::LeaderUnprotected],
    },
    Rule {
        name: "check_quorum",
        title: "Check-quorum",
        text: "A leader that hears from no majority steps down.",
        hint: "Cut the leader off, and count the leaders.",
        bugs: &[Bug::LeaderWithoutQuorum],
    },
    Rule {
        name: "log_check",
        title: "Log checks",
        text: "A server votes only for a log whose last term is at least as late as its own.",
        hint: "Cut the leader off, and save there several times. Save once on the other side. Then crash the new leader, and repair the cables.",
        bugs: &[Bug::LongerLogIsNewer],
    },
    Rule {
        name: "stored_vote",
        title: "Stored votes",
        text: "A server remembers its vote when it restarts.",
        hint: "Let two servers stand in one term, and restart the third between their requests.",
        bugs: &[Bug::VoteForgotten],
    },
    Rule {
        name: "random_timers",
        title: "Random timers",
        text: "Each server waits for a random time before it starts an election.",
        hint: "Freeze the leader. The more alike the latencies, the longer the votes stay split.",
        bugs: &[Bug::TimeoutsEqual],
    },
    Rule {
        name: "sync_entries",
        title: "Synced entries",
        text: "A follower confirms an entry only once it is on its disk.",
        hint: "Slow the followers’ disks, and save. Then crash all servers, and start the followers.",
        bugs: &[Bug::EntriesUnsynced],
    },
    Rule {
        name: "joint_majority",
        title: "Joint consensus",
        text: "While the voters change, a decision needs a majority of the old ones and of the new ones.",
        hint: "Remove a voter, and split the cluster during the change.",
        bugs: &[Bug::JointDecidedByHalf],
    },
    Rule {
        name: "sync_errors",
        title: "Halting on a failed sync",
        text: "A server whose sync fails halts, because it cannot know what is on its disk.",
        hint: "Let the next sync of each owner fail, and save. Then crash and start them.",
        bugs: &[Bug::SyncErrorIgnored],
    },
];

impl Rule {
    pub(crate) fn named(name: &str) -> Result<&'static Self, ActionRefused> {
        // Stored lessons and links may call this rule `write_quorum`, which is also the name of a setting.
        let name = if name == "write_quorum" { "whole_quorum" } else { name };
        RULES.iter().find(|rule| rule.name == name).ok_or_else(|| {
            let all = listed(&RULES.each_ref().map(|rule| rule.name.into()));
            ActionRefused(format!("there is no rule named {name}; there are {all}"))
        })
    }

    pub(crate) fn is_off(&self, bugs: Bugs) -> bool {
        self.bugs.iter().all(|bug| bugs.contains(*bug))
    }
}

/// The rules that are off.
pub(crate) fn switched_off(bugs: Bugs) -> Vec<&'static Rule> {
    if bugs == Bugs::default() {
        return Vec::new();
    }
    RULES.iter().filter(|rule| rule.is_off(bugs)).collect()
}

/// The `Bugs` with which exactly these rules are off, and all others are on.
///
/// `Bugs` also holds altered constants of the core, such as the size of Bloom filters. These are kept from `before`.
pub(crate) fn bugs_for_rules_off(before: Bugs, rules: &[&Rule]) -> Bugs {
    before.with_only(rules.iter().flat_map(|rule| rule.bugs).map(|bug| *bug as u8))
}

/// Switches these rules off, and all others on.
pub(crate) fn run_without(world: &mut World, rules: &[&Rule]) -> Result<(), ActionRefused> {
    let bugs = bugs_for_rules_off(world.bugs(), rules);
    if bugs == world.bugs() { Ok(()) } else { world.act(Action::Bugs(bugs)) }
}

/// A caption such as "Without pre-vote".
pub(crate) fn caption(world: &World) -> String {
    let titles: Vec<String> =
        switched_off(world.bugs()).iter().map(|rule| rule.title.to_ascii_lowercase()).collect();
    match titles.len() {
        0 => "With all rules".into(),
        1..=3 => format!("Without {}", listed(&titles)),
        many => format!("Without {}", count(many as u64, "rule")),
    }
}
