//! The checkers that follow a challenge, or a run whose rules were switched. A property that was broken once stays broken.
//!
//! Those of the simulator read what the clients were told. Four more read the state of the nodes: two safety
//! properties of Raft (Ongaro and Ousterhout 2014, figure 3), whether a leader is deposed without need, and whether a
//! saved write still exists.

mod tenure;

use std::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::model::id::{GroupId, Term};
use kv_core::model::message::raft::EntryId;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::raft::RaftRole;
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
/// Looking for all saved writes on all disks takes too long for every frame.
const SEARCH_PAUSE: Micros = Micros::from_millis(250);
/// How often a history with generated clients is checked, besides whenever a named client gets an answer.
const HISTORY_PAUSE: Micros = Micros::from_millis(5_000);

#[derive(Clone, Default)]
pub(crate) struct Checkers {
    /// A challenge may be about a property that the store does not guarantee.
    is_challenge: bool,
    /// The names of the broken properties, each with its evidence unless the answers of clients show it.
    broken: Vec<(&'static str, Option<Violation>)>,
    /// What had ended when the history was last checked: a number of operations, or the time of an answer.
    ended: u64,
    /// When the saved writes are next looked for, except in a challenge.
    search_at: Mono,
    /// The steps and the actions of the world when it was last checked.
    checked: (u64, usize),
    /// The group that the leaders and the committed entries belong to.
    group: Option<GroupId>,
    leaders: BTreeMap<Term, u16>,
    /// For each term, the last entry that a replica in that term knew to be committed.
    committed: BTreeMap<Term, EntryId>,
    tenure: Tenure,
    /// The values that were saved or committed, and then lost.
    lost: Vec<String>,
}

pub(crate) fn is_broken(
    checkers: Option<&Checkers>,
    property: &str,
) -> Result<bool, ActionRefused> {
    let is_own =
        [ELECTION_SAFETY, LEADER_COMPLETENESS, STABLE_LEADER, DURABILITY].contains(&property);
    match checkers {
        _ if !is_own && Property::of_name(property).is_none() => {
            refuse(format!("there is no checker named {property}"))
        }
        Some(checkers) => Ok(checkers.has_found(property)),
        None => refuse(
            "checkers run only after `without`, and during the moves and the attacks of a challenge",
        ),
    }
}

/// Whether every read quorum overlaps every write quorum, by the settings of a running node.
pub(crate) fn quorums_overlap(cluster: &Cluster) -> bool {
    let node = cluster.nodes().find_map(|node| cluster.world.node(node));
    node.map(|node| node.settings()).is_none_or(|it| {
        checker::quorums_overlap(it.get(Setting::ReadQuorum), it.get(Setting::WriteQuorum), it)
    })
}

impl Checkers {
    pub(crate) fn for_challenge() -> Self {
        Self { is_challenge: true, ..Self::default() }
    }

    /// The evidence against the first property that was broken.
    pub(crate) fn first_evidence(&self) -> Option<&Violation> {
        self.broken.iter().find_map(|(_, evidence)| evidence.as_ref())
    }

    pub(crate) fn lost(&self) -> &[String] {
        &self.lost
    }

    /// Whether a leader was deposed without need.
    pub(crate) fn has_needless_election(&self) -> bool {
        self.has_found(STABLE_LEADER)
    }

    /// Checks all properties, unless nothing has happened since the last call. Returns the evidence that is news.
    pub(crate) fn check(
        &mut self,
        cluster: &Cluster,
        messages: &Messages,
        clients: &Clients,
        commits: &Commits,
    ) -> Vec<Violation> {
        let (now, known) =
            ((cluster.world.steps(), cluster.world.actions().len()), self.broken.len());
        // A history with generated clients is too long to check after each of their requests.
        let ended = match self.is_challenge || cluster.world.workload().per_second == 0 {
            true => cluster.world.operations().filter(|it| it.outcome.is_some()).count() as u64,
            false => {
                let answers = clients.iter().filter_map(|it| Some(it.answer.as_ref()?.ended.0));
                answers.sum::<u64>() + cluster.world.now().0 / HISTORY_PAUSE.0
            }
        };
        if std::mem::replace(&mut self.ended, ended) != ended {
            self.check_history(cluster);
        }
        if std::mem::replace(&mut self.checked, now) != now {
            match cluster.setup.keyspace {
                Keyspace::Eventual => self.check_durability(cluster, messages),
                Keyspace::Strong => self.check_raft(cluster, commits),
                Keyspace::Causal => {}
            }
        }
        self.broken[known..].iter().filter_map(|(_, evidence)| evidence.clone()).collect()
    }

    fn check_history(&mut self, cluster: &Cluster) {
        let mut history = History::default();
        history.follow(&cluster.world);
        let (is_challenge, overlap) = (self.is_challenge, quorums_overlap(cluster));
        let can_check = |it: &Property| {
            (history.is_complete() || it.allows_partial_history())
                && (is_challenge || it.is_guaranteed(overlap))
        };
        for property in Property::ALL.into_iter().filter(can_check) {
            if property.check(&history.operations(property)).violation().is_some() {
                self.report(property.name(), None);
            }
        }
    }

    fn check_durability(&mut self, cluster: &Cluster, messages: &Messages) {
        let (world, key) = (&cluster.world, cluster.key());
        let is_due = self.is_challenge || self.search_at <= world.now();
        if !is_due || messages.under_way().iter().any(|(info, _)| !info.lost) {
            return;
        }
        self.search_at = world.now() + SEARCH_PAUSE;
        for record in world.operations().filter(|it| it.operation.key() == key) {
            let (Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, .. })))), Some(value)) =
                (&record.outcome, record.operation.value())
            else {
                continue;
            };
            let is_running_with_it = |node| match (world.node(node), world.disk(node)) {
                (Some(running), Some(disk)) => {
                    disk.inspect(|it| running.inspect().has_seen(key, *dot, it))
                }
                _ => false,
            };
            let would_start_with_it =
                |node| !world.is_up(node) && world.is_on_disk(node, key, *dot);
            if !cluster.nodes().any(is_running_with_it) && !cluster.nodes().any(would_start_with_it)
            {
                self.note_loss(&text(value));
                let evidence = Some(Violation::LostWrite(text(value)));
                self.report(DURABILITY, evidence);
            }
        }
    }

    fn check_raft(&mut self, cluster: &Cluster, commits: &Commits) {
        let Some(id) = cluster.group_id() else { return };
        if self.group.replace(id) != Some(id) {
            (self.leaders, self.committed, self.tenure) = Default::default();
        }
        if let Some(evidence) = self.tenure.follow(cluster) {
            self.report(STABLE_LEADER, Some(evidence));
        }
        for node in cluster.nodes() {
            let Some(group) = cluster.world.node(node).and_then(|it| it.inspect().raft_group(id))
            else {
                continue;
            };
            let (view, log) = (group.view(), group.log());
            if let Some(term) = log.term(view.commit) {
                let entry = EntryId { term, index: view.commit };
                let latest = self.committed.entry(view.term).or_insert(entry);
                *latest = entry.max(*latest);
            }
            if view.role != RaftRole::Leader {
                continue;
            }
            let (first, term) = (*self.leaders.entry(view.term).or_insert(node), view.term.0);
            if first != node {
                self.report(
                    ELECTION_SAFETY,
                    Some(Violation::TwoLeaders { nodes: [first, node], term }),
                );
            }
            let lacks =
                |it: &EntryId| it.index > view.base.index && log.term(it.index) != Some(it.term);
            let mut earlier = self.committed.range(..view.term).map(|(_, entry)| *entry);
            if let Some(last) = earlier.find(lacks) {
                let is_lost =
                    |id: &EntryId| id.index <= last.index && id.term <= last.term && lacks(id);
                let writes: Vec<_> = commits.latest().iter().filter(|it| is_lost(&it.0)).collect();
                writes.iter().for_each(|(_, value)| self.note_loss(value));
                let (lost, value) =
                    writes.last().map_or((last, None), |it| (it.0, Some(it.1.clone())));
                let (index, term) = (lost.index.0, lost.term.0);
                let evidence = Some(Violation::LostCommit { leader: node, index, term, value });
                self.report(LEADER_COMPLETENESS, evidence);
            }
        }
    }

    fn report(&mut self, property: &'static str, evidence: Option<Violation>) {
        self.broken.extend((!self.has_found(property)).then_some((property, evidence)));
    }

    fn note_loss(&mut self, value: &str) {
        self.lost.extend(self.lost.iter().all(|it| it != value).then(|| value.into()));
    }

    fn has_found(&self, property: &str) -> bool {
        self.broken.iter().any(|(name, _)| *name == property)
    }
}
