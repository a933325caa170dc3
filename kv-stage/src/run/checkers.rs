//! Checks a simulated run on the web page for broken guarantees, here called *properties*, once per frame.
//!
//! The checks run during a *challenge*, a puzzle in which the reader tries to break a property, and once a safety rule
//! of the core has been switched off. A property that was broken once stays broken.
//!
//! The simulator's own checkers read the *history*: what the clients asked and were told. Four more read the state of
//! the nodes, but only for the key that the page shows:
//!
//! - *Election safety*: a Raft term has at most one leader (Ongaro and Ousterhout 2014, figure 3).
//! - *Leader completeness*: a leader has all entries that were committed in earlier terms (the same figure).
//! - *Stable leader*: no leader is deposed without need.
//! - *Durability*: each write of `eventual` that a client saw acknowledged, or *saved*, is still on some node.

mod tenure;

use std::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::model::id::{GroupId, Term};
use kv_core::model::message::raft::EntryId;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::model::version::Dot;
use kv_core::raft::{Group, RaftRole};
use kv_sim::checker::{self, Property};
use kv_sim::config::refuse;
use kv_sim::{ActionRefused, History};

use self::tenure::Tenure;
use super::clients::Clients;
use super::cluster::Cluster;
use super::commits::Commits;
use super::messages::Messages;
use crate::claim::Violation;
use crate::words::text;

const ELECTION_SAFETY: &str = "election_safety";
const LEADER_COMPLETENESS: &str = "leader_completeness";
const STABLE_LEADER: &str = "stable_leader";
const DURABILITY: &str = "durability";
/// How often durability is checked. Looking on all disks takes too long to do it in every frame.
const DURABILITY_CHECK_INTERVAL: Micros = Micros::from_millis(250);
/// How often the history is checked while background traffic runs. An answer to a named client also causes a check.
const HISTORY_CHECK_INTERVAL: Micros = Micros::from_millis(5_000);

#[derive(Clone, Default)]
pub(crate) struct Checkers {
    /// A challenge checks more often, and also the properties that the store's settings do not guarantee.
    is_challenge: bool,
    /// The broken properties, in the order in which they were found.
    broken: Vec<BrokenProperty>,
    /// The [`Self::history_version`] that was last checked.
    checked_history: u64,
    /// When durability is next checked, except in a challenge.
    next_durability_check: Mono,
    /// How far the world had come when the nodes were last checked.
    checked_progress: Progress,
    /// The Raft group that `leaders`, `committed` and `tenure` describe.
    group: Option<GroupId>,
    /// The first leader that was seen in each term.
    leaders: BTreeMap<Term, u16>,
    /// For each term, the last entry that a replica in that term knew to be committed.
    committed: BTreeMap<Term, EntryId>,
    /// Finds out whether a leader is deposed without need.
    tenure: Tenure,
    /// The values that were saved or committed, and then lost. The page marks them as lost.
    lost: Vec<String>,
}

#[derive(Clone)]
struct BrokenProperty {
    property: &'static str,
    /// `None` if the answers of the clients show the violation.
    evidence: Option<Violation>,
}

/// The state of the nodes can only change if one of these counts does.
#[derive(Clone, Copy, Default, PartialEq)]
struct Progress {
    /// The events that the simulator has run.
    steps: u64,
    /// The requests, faults and other actions that it was given.
    actions: usize,
}

/// Whether the property with this name is broken. Refuses an unknown name, and a run without checkers.
pub(crate) fn is_broken(
    checkers: Option<&Checkers>,
    property: &str,
) -> Result<bool, ActionRefused> {
    let is_checked_here =
        [ELECTION_SAFETY, LEADER_COMPLETENESS, STABLE_LEADER, DURABILITY].contains(&property);
    if !is_checked_here && Property::of_name(property).is_none() {
        return refuse(format!("there is no checker named {property}"));
    }

    match checkers {
        Some(checkers) => Ok(checkers.has_found(property)),
        None => refuse(
            "checkers run only after `without`, and during the moves and the attacks of a challenge",
        ),
    }
}

/// Whether every read quorum overlaps every write quorum, by the settings of a running node. True if none runs.
pub(crate) fn quorums_overlap(cluster: &Cluster) -> bool {
    let Some(node) = cluster.nodes().find_map(|node| cluster.world.node(node)) else { return true };
    let settings = node.settings();
    let read_quorum = settings.get(Setting::ReadQuorum);
    let write_quorum = settings.get(Setting::WriteQuorum);
    checker::quorums_overlap(read_quorum, write_quorum, settings)
}

impl Checkers {
    pub(crate) fn for_challenge() -> Self {
        Self { is_challenge: true, ..Self::default() }
    }

    /// The evidence of the first broken property that has any.
    pub(crate) fn first_evidence(&self) -> Option<&Violation> {
        self.broken.iter().find_map(|broken| broken.evidence.as_ref())
    }

    pub(crate) fn lost(&self) -> &[String] {
        &self.lost
    }

    /// Whether a leader was deposed without need.
    pub(crate) fn has_needless_election(&self) -> bool {
        self.has_found(STABLE_LEADER)
    }

    /// Checks all properties, unless nothing has happened since the last call. Returns the new evidence.
    pub(crate) fn check(
        &mut self,
        cluster: &Cluster,
        messages: &Messages,
        clients: &Clients,
        commits: &Commits,
    ) -> Vec<Violation> {
        let broken_before = self.broken.len();

        let history = self.history_version(cluster, clients);
        if history != self.checked_history {
            self.checked_history = history;
            self.check_history(cluster);
        }

        let progress =
            Progress { steps: cluster.world.steps(), actions: cluster.world.actions().len() };
        if progress != self.checked_progress {
            self.checked_progress = progress;
            match cluster.setup.keyspace {
                Keyspace::Eventual => self.check_durability(cluster, messages),
                Keyspace::Strong => self.check_raft(cluster, commits),
                Keyspace::Causal => {}
            }
        }

        self.broken[broken_before..].iter().filter_map(|broken| broken.evidence.clone()).collect()
    }

    /// A number that changes whenever the history should be checked again.
    fn history_version(&self, cluster: &Cluster, clients: &Clients) -> u64 {
        let world = &cluster.world;
        if self.is_challenge || world.workload().per_second == 0 {
            // The number of answered operations, so that each answer causes a check.
            return world.operations().filter(|record| record.outcome.is_some()).count() as u64;
        }

        // With background traffic, a check after each answer would take too long. This sum has no meaning of its own.
        // It changes when a named client gets an answer, and after each `HISTORY_CHECK_INTERVAL`.
        let answer_times: u64 = clients
            .iter()
            .filter_map(|client| client.answer.as_ref())
            .map(|answer| answer.ended.0)
            .sum();
        answer_times + world.now().0 / HISTORY_CHECK_INTERVAL.0
    }

    /// Runs the simulator's checkers on what the clients were told.
    fn check_history(&mut self, cluster: &Cluster) {
        let mut history = History::default();
        // Fill the new history with all operations that the simulator still remembers.
        history.follow(&cluster.world);
        let overlap = quorums_overlap(cluster);

        for property in Property::ALL {
            // The history is incomplete once the simulator has forgotten old operations.
            let can_check = history.is_complete() || property.allows_partial_history();
            let must_hold = self.is_challenge || property.is_guaranteed(overlap);
            if !can_check || !must_hold {
                continue;
            }

            if property.check(&history.operations(property)).violation().is_some() {
                // The answers on the clients' screens already show the violation.
                let evidence = None;
                self.report(property.name(), evidence);
            }
        }
    }

    /// Checks that each saved write of the eventual key that is shown is still on some node.
    fn check_durability(&mut self, cluster: &Cluster, messages: &Messages) {
        let world = &cluster.world;
        let is_due = self.is_challenge || self.next_durability_check <= world.now();
        // A message that is under way may still bring a write to a node.
        let may_still_arrive = || messages.under_way().iter().any(|message| !message.info.lost);
        if !is_due || may_still_arrive() {
            return;
        }
        self.next_durability_check = world.now() + DURABILITY_CHECK_INTERVAL;

        for record in world.operations().filter(|record| record.operation.key() == cluster.key()) {
            if let Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, .. })))) =
                &record.outcome
                && let Some(value) = record.operation.value()
                && !is_on_some_node(cluster, *dot)
            {
                self.note_loss(&text(value));
                self.report(DURABILITY, Some(Violation::LostWrite(text(value))));
            }
        }
    }

    /// Checks the Raft group of the strong key that is shown.
    fn check_raft(&mut self, cluster: &Cluster, commits: &Commits) {
        let Some(id) = cluster.shown_group_id() else { return };
        // What was remembered about another group says nothing about this one.
        if self.group != Some(id) {
            self.group = Some(id);
            self.leaders.clear();
            self.committed.clear();
            self.tenure = Tenure::default();
        }

        if let Some(evidence) = self.tenure.follow(cluster) {
            self.report(STABLE_LEADER, Some(evidence));
        }

        for (node, group) in cluster.replicas() {
            let view = group.view();

            // Remember how far the log was known to be committed in this term. Leaders of later terms must have that.
            if let Some(term) = group.log().term(view.commit) {
                let entry = EntryId { term, index: view.commit };
                let latest = self.committed.entry(view.term).or_insert(entry);
                *latest = entry.max(*latest);
            }

            if view.role == RaftRole::Leader {
                self.check_election_safety(node, view.term);
                self.check_leader_completeness(node, group, commits);
            }
        }
    }

    /// Checks that a term has only one leader.
    fn check_election_safety(&mut self, leader: u16, term: Term) {
        let first = *self.leaders.entry(term).or_insert(leader);
        if first != leader {
            let evidence = Violation::TwoLeaders { nodes: [first, leader], term: term.0 };
            self.report(ELECTION_SAFETY, Some(evidence));
        }
    }

    /// Checks that a leader has all entries that were committed in earlier terms.
    fn check_leader_completeness(&mut self, leader: u16, group: &Group, commits: &Commits) {
        let view = group.view();
        // Entries up to the base have been compacted out of the log, and so cannot be compared.
        let lacks = |entry: &EntryId| {
            entry.index > view.base.index && group.log().term(entry.index) != Some(entry.term)
        };
        let mut committed_earlier = self.committed.range(..view.term).map(|(_, entry)| *entry);
        let Some(missing) = committed_earlier.find(lacks) else { return };

        // A lost value tells the reader more than an index. So name the latest lost write of a shown key, if any.
        let mut lost = missing;
        let mut value = None;
        for commit in commits.latest() {
            let entry = commit.entry;
            let is_no_later = entry.index <= missing.index && entry.term <= missing.term;
            if is_no_later && lacks(&entry) {
                self.note_loss(&commit.value);
                lost = entry;
                value = Some(&commit.value);
            }
        }

        let evidence = Violation::LostCommit {
            leader,
            index: lost.index.0,
            term: lost.term.0,
            value: value.cloned(),
        };
        self.report(LEADER_COMPLETENESS, Some(evidence));
    }

    /// Notes that a property is broken. Only its first evidence is kept.
    fn report(&mut self, property: &'static str, evidence: Option<Violation>) {
        if !self.has_found(property) {
            self.broken.push(BrokenProperty { property, evidence });
        }
    }

    fn note_loss(&mut self, value: &str) {
        if !self.lost.iter().any(|lost| lost == value) {
            self.lost.push(value.into());
        }
    }

    fn has_found(&self, property: &str) -> bool {
        self.broken.iter().any(|broken| broken.property == property)
    }
}

/// Whether a running node has seen a write of the key that is shown, or a stopped node has it on its disk.
fn is_on_some_node(cluster: &Cluster, write: Dot) -> bool {
    let world = &cluster.world;
    let key = cluster.key();

    let is_running_with_write = |node| match (world.node(node), world.disk(node)) {
        (Some(running), Some(disk)) => {
            disk.inspect(|disk| running.inspect().has_seen(key, write, disk))
        }
        _ => false,
    };
    let would_start_with_write = |node| !world.is_up(node) && world.is_on_disk(node, key, write);
    cluster.nodes().any(is_running_with_write) || cluster.nodes().any(would_start_with_write)
}
