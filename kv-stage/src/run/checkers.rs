//! The checkers that follow a challenge while it is played. A property that was broken once stays broken.
//!
//! Those of the simulator read what the clients were told. Three more read the state of the nodes: two safety
//! properties of Raft (Ongaro and Ousterhout 2014, figure 3), and whether a saved write still exists.

use std::collections::BTreeMap;

use kv_core::model::Keyspace;
use kv_core::model::id::Term;
use kv_core::model::message::raft::EntryId;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::raft::RaftRole;
use kv_sim::checker::Property;
use kv_sim::config::refuse;
use kv_sim::{ActionRefused, History};

use super::cluster::Cluster;
use super::messages::Messages;
use crate::words::{name, names, text};

const ELECTION_SAFETY: &str = "election_safety";
const LEADER_COMPLETENESS: &str = "leader_completeness";
const DURABILITY: &str = "durability";

#[derive(Clone, Default)]
pub(crate) struct Checkers {
    /// The names of the broken properties, each with a sentence on the evidence.
    broken: Vec<(&'static str, String)>,
    /// How many operations had ended when the history was last checked.
    ended: usize,
    /// The steps and the actions of the world when it was last checked.
    checked: (u64, usize),
    leaders: BTreeMap<Term, u16>,
    /// For each term, the last entry that a replica in that term knew to be committed.
    committed: BTreeMap<Term, EntryId>,
}

/// The evidence against a property; `None` if it has held so far.
pub(crate) fn violation<'a>(
    checkers: Option<&'a Checkers>,
    property: &str,
) -> Result<Option<&'a String>, ActionRefused> {
    let is_own = [ELECTION_SAFETY, LEADER_COMPLETENESS, DURABILITY].contains(&property);
    match checkers {
        _ if !is_own && Property::of_name(property).is_none() => {
            refuse(format!("there is no checker named {property}"))
        }
        Some(checkers) => Ok(checkers.evidence(property)),
        None => refuse("checkers run only during the moves and the attacks of a challenge"),
    }
}

impl Checkers {
    /// Checks all properties, unless nothing has happened since the last call.
    pub(crate) fn check(&mut self, cluster: &Cluster, messages: &Messages) {
        let now = (cluster.world.steps(), cluster.world.actions().len());
        if std::mem::replace(&mut self.checked, now) == now {
            return;
        }
        self.check_history(cluster);
        match cluster.setup.keyspace {
            Keyspace::Eventual => self.check_durability(cluster, messages),
            Keyspace::Strong => self.check_raft(cluster),
            Keyspace::Causal => {}
        }
    }

    fn check_history(&mut self, cluster: &Cluster) {
        let ended = cluster.world.operations().filter(|it| it.outcome.is_some()).count();
        if std::mem::replace(&mut self.ended, ended) == ended {
            return;
        }
        let mut history = History::default();
        history.follow(&cluster.world);
        let can_check = |it: &Property| history.is_complete() || it.allows_partial_history();
        for property in Property::ALL.into_iter().filter(can_check) {
            if let Some(violation) = property.check(&history.operations(property)).violation() {
                let evidence = format!("The answers violate “{}”.", violation.guarantee);
                self.report(property.name(), evidence);
            }
        }
    }

    fn check_durability(&mut self, cluster: &Cluster, messages: &Messages) {
        let (world, key) = (&cluster.world, cluster.key());
        if messages.under_way().iter().any(|(info, _)| !info.lost) {
            return;
        }
        for record in world.operations().filter(|it| it.operation.key() == key) {
            let (Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, .. })))), Some(value)) =
                (&record.outcome, record.operation.value())
            else {
                continue;
            };
            let is_running_with_it = |node| match (world.node(node), world.disk(node)) {
                (Some(running), Some(disk)) => disk.inspect(|it| running.has_seen(key, *dot, it)),
                _ => false,
            };
            let would_start_with_it =
                |node| !world.is_up(node) && world.is_on_disk(node, key, *dot);
            if !cluster.nodes().any(is_running_with_it) && !cluster.nodes().any(would_start_with_it)
            {
                let evidence =
                    format!("“{}” was saved, but no server has it any more.", text(value));
                self.report(DURABILITY, evidence);
            }
        }
    }

    fn check_raft(&mut self, cluster: &Cluster) {
        let Some(id) = cluster.group_id() else { return };
        for node in cluster.nodes() {
            let Some(group) = cluster.world.node(node).and_then(|it| it.raft_group(id)) else {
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
                let both = names(&[first, node]);
                self.report(ELECTION_SAFETY, format!("{both} were both elected in term {term}."));
            }
            let mut earlier = self.committed.range(..view.term).map(|(_, entry)| *entry);
            if let Some(lost) =
                earlier.find(|it| it.index > view.base.index && log.term(it.index) != Some(it.term))
            {
                let (leader, index) = (name(node), lost.index.0);
                let evidence = format!(
                    "{leader} leads term {term} without the entry that was committed at index {index}."
                );
                self.report(LEADER_COMPLETENESS, evidence);
            }
        }
    }

    fn report(&mut self, property: &'static str, evidence: String) {
        self.broken.extend(self.evidence(property).is_none().then_some((property, evidence)));
    }

    fn evidence(&self, property: &str) -> Option<&String> {
        self.broken.iter().find(|(name, _)| *name == property).map(|(_, evidence)| evidence)
    }
}
