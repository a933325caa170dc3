//! Queries about the copies of the keys that the web page shows of a simulated cluster.
//!
//! The page draws each value that a node holds as a `Word`, a short coloured text, whose colour shows whether the value
//! is old. One rule serves all keyspaces: a value is old if a running node or a client knows of a write that has
//! replaced it.
//!
//! The later methods tell which nodes own a key and, for a strong key, how its Raft group stands. Two of them return a
//! `Claim`: a statement for the page, such as "n1 leads term 3". "The shown key" is the first of the keys that are
//! shown.

pub(crate) mod vectors;

use bytes::Bytes;
use kv_core::model::id::{GroupId, NodeId, Revision};
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::ring::layout::Layout;
use kv_core::model::version::{Dot, Object};
use kv_core::model::{Keyspace, causality};
use kv_core::raft::{Group, GroupView, RaftRole};
use kv_sim::{Action, OperationRecord};

use super::cluster::Cluster;
use crate::claim::Claim;
use crate::lists::distinct;
use crate::scene::{Tone, Word};
use crate::words::text;

/// The most keys of the background traffic that `known_keys` lists.
const GENERATED_KEYS_MAX: u32 = 1_000;

impl Cluster {
    // The values on the nodes.

    /// Like `shown_values`, but if several keys are shown, each value names its key, or the values would look like
    /// siblings.
    pub(crate) fn labelled_values(&self, node: u16) -> Vec<Word> {
        self.labelled(|key| self.values_of_key(node, key))
    }

    /// Like `labelled_values`, for values that come from `values_of`, and not from a running node.
    pub(super) fn labelled(&self, values_of: impl Fn(&[u8]) -> Vec<Word>) -> Vec<Word> {
        if let [key] = self.setup.keys.as_slice() {
            return values_of(key.as_bytes());
        }

        let mut words = Vec::new();
        for key in &self.setup.keys {
            let label = text(key.as_bytes());
            for word in values_of(key.as_bytes()) {
                words.push(Word { text: format!("{label}: {}", word.text), tone: word.tone });
            }
        }
        words
    }

    /// Whether a node's copy of the shown key is only a record of a delete. Always false outside `eventual`.
    pub(crate) fn has_tombstone(&self, node: u16) -> bool {
        self.setup.keyspace == Keyspace::Eventual
            && self
                .objects
                .get(&self.world, node, self.key())
                .is_some_and(|object| !object.is_live())
    }

    /// Whether a running node has this value under the first key that is shown, old or not.
    pub(crate) fn stores(&self, node: u16, value: &str) -> bool {
        if self.setup.keyspace != Keyspace::Eventual {
            return self.values_of_key(node, self.key()).iter().any(|word| word.text == value);
        }

        let Some(object) = self.objects.get(&self.world, node, self.key()) else {
            return false;
        };
        let mut values = object.siblings().filter_map(|(_, sibling)| sibling.value.as_ref());
        values.any(|stored| text(stored) == value)
    }

    /// The values that a node holds under all keys that are shown.
    pub(crate) fn shown_values(&self, node: u16) -> Vec<Word> {
        self.setup.keys.iter().flat_map(|key| self.values_of_key(node, key.as_bytes())).collect()
    }

    /// The values that a node holds under a key of the keyspace that is shown.
    pub(crate) fn values_of_key(&self, node: u16, key: &[u8]) -> Vec<Word> {
        match self.setup.keyspace {
            Keyspace::Eventual => match self.objects.get(&self.world, node, key) {
                Some(object) => self.values_in_copy(key, &object),
                None => Vec::new(),
            },
            Keyspace::Causal => Vec::from_iter(self.causal_word(node, key)),
            Keyspace::Strong => match self.world.strong_value(node, key) {
                Some((revision, value)) => vec![self.strong_word(key, revision, &value)],
                None => Vec::new(),
            },
        }
    }

    fn causal_word(&self, node: u16, key: &[u8]) -> Option<Word> {
        let this_copy = self.world.causal_version(node, key)?;

        let on_nodes = self.nodes().filter_map(|other| self.world.causal_version(other, key));
        let told_to_clients = self.operations_on(key).filter_map(OperationRecord::causal_version);
        let stored_ranks = on_nodes.map(|version| version.rank());
        let told_ranks = told_to_clients.map(|(version, _)| version.rank());
        // Of two causal versions, the one with the higher rank wins.
        let is_old = stored_ranks.chain(told_ranks).any(|rank| rank > this_copy.rank());

        // A delete has no value, so nothing is drawn.
        let value = this_copy.value.as_ref()?;
        Some(value_word(value, is_old))
    }

    pub(super) fn strong_word(&self, key: &[u8], own_revision: Revision, own_value: &[u8]) -> Word {
        let on_nodes = self.nodes().filter_map(|other| self.world.strong_value(other, key));
        let told_to_clients = self.operations_on(key).filter_map(|record| match record.outcome {
            Some((_, Ok(Reply::Strong(StrongReply::Written { revision, .. })))) => {
                let value = record.operation.value().cloned().unwrap_or_default();
                Some((revision, value.into()))
            }
            _ => None,
        });
        let latest = on_nodes.chain(told_to_clients).max();

        // If the latest write has stored the same value again, this copy looks up to date, and so is not marked.
        let is_old =
            latest.is_some_and(|(revision, value)| revision > own_revision && value != own_value);
        value_word(own_value, is_old)
    }

    /// The values in a copy of an eventual key, in alphabetical order.
    pub(crate) fn values_in_copy(&self, key: &[u8], object: &Object) -> Vec<Word> {
        let mut values = Vec::new();
        for (dot, sibling) in object.siblings() {
            if let Some(value) = &sibling.value {
                values.push(value_word(value, self.is_replaced(key, dot)));
            }
        }

        values.sort_by(|one, other| one.text.cmp(&other.text));
        values
    }

    /// The values of an eventual key that some running node holds, and that none has replaced.
    pub(crate) fn surviving_values(&self, key: &[u8]) -> Vec<Bytes> {
        let mut writes = Vec::new();
        for object in self.nodes().filter_map(|node| self.objects.get(&self.world, node, key)) {
            for (dot, sibling) in object.siblings() {
                if let Some(value) = &sibling.value {
                    writes.push((dot, value.clone()));
                }
            }
        }

        distinct(writes)
            .into_iter()
            .filter(|(dot, _)| !self.is_replaced_on_a_node(key, *dot))
            .map(|(_, value)| value)
            .collect()
    }

    /// Whether a running replica of an eventual key knows that a write was replaced. A `Dot` identifies one write.
    fn is_replaced_on_a_node(&self, key: &[u8], write: Dot) -> bool {
        let knows = |node| self.objects.knows_replaced(&self.world, node, key, write);
        self.world.replicas(Keyspace::Eventual, key).into_iter().any(knows)
    }

    /// Whether a running node or a client knows that an eventual write was replaced. A client knows it if the answer to
    /// another write has a context that covers `write`.
    fn is_replaced(&self, key: &[u8], write: Dot) -> bool {
        self.is_replaced_on_a_node(key, write)
            || self.operations_on(key).any(|record| match &record.outcome {
                Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, context, .. })))) => {
                    *dot != write && context.covers(write)
                }
                _ => false,
            })
    }

    fn operations_on<'a>(&'a self, key: &'a [u8]) -> impl Iterator<Item = &'a OperationRecord> {
        self.world.operations().filter(move |record| record.operation.key() == key)
    }

    // The owners of keys.

    /// The nodes that should have a copy of the first key that is shown, running or not.
    pub(crate) fn shown_key_owners(&self) -> Vec<u16> {
        self.owners_of(self.key())
    }

    /// The owners of any key of the keyspace that is shown, in ascending order.
    pub(crate) fn owners_of(&self, key: &[u8]) -> Vec<u16> {
        let ids = match self.layout() {
            Some(layout) => owners_in(layout, self.setup.keyspace, key),
            None => Vec::new(),
        };

        // The causal keyspace has no owners until its first request, which will put all nodes into one shard.
        if ids.is_empty() && self.setup.keyspace == Keyspace::Causal {
            return self.nodes().collect();
        }
        self.indices(&ids)
    }

    /// Whether `causal` is shown, and no shard has this node. That is so if it has joined after the shards were chosen.
    pub(crate) fn is_outside_shards(&self, id: NodeId) -> bool {
        let Some(layout) = self.layout() else { return false };
        self.setup.keyspace == Keyspace::Causal
            && layout.causal.chosen
            && !layout.causal.shards.iter().any(|shard| shard.contains(&id))
    }

    pub(crate) fn members_without_shard(&self) -> Vec<u16> {
        let Some(layout) = self.layout() else { return Vec::new() };
        let outside: Vec<NodeId> =
            layout.staying().filter(|id| self.is_outside_shards(*id)).collect();
        self.indices(&outside)
    }

    // The Raft group of a strong key.

    /// The Raft group of the first key that is shown, if that key is strong.
    pub(crate) fn shown_group_id(&self) -> Option<GroupId> {
        if self.setup.keyspace == Keyspace::Strong { self.group_of(self.key()) } else { None }
    }

    /// The Raft group of the shard that has a strong key.
    pub(crate) fn group_of(&self, key: &[u8]) -> Option<GroupId> {
        for node in self.nodes() {
            if let Some(running) = self.world.node(node)
                && let Some(layout) = running.layout()
                && let Some(shard) = layout.shard_of(key)
            {
                return Some(shard.group());
            }
        }

        // No running node knows the shard, but the last layout may.
        let shard = self.layout()?.shard_of(key)?;
        Some(shard.group())
    }

    /// The running replicas of the shown key's group, each with its node.
    pub(crate) fn replicas(&self) -> impl Iterator<Item = (u16, &Group)> {
        let id = self.shown_group_id();
        self.nodes().filter_map(move |node| {
            let running = self.world.node(node)?;
            let replica = running.inspect().raft_group(id?)?;
            Some((node, replica))
        })
    }

    /// A running node's replica of the shown key's group.
    pub(crate) fn replica(&self, node: u16) -> Option<&Group> {
        let running = self.world.node(node)?;
        running.inspect().raft_group(self.shown_group_id()?)
    }

    /// A running node's view of the shown key's group.
    pub(crate) fn group_view(&self, node: u16) -> Option<GroupView> {
        self.replica(node).map(Group::view)
    }

    /// The node that leads the shown key's group in the highest term.
    pub(crate) fn leader(&self) -> Option<u16> {
        let leaders = self.in_role(RaftRole::Leader);
        leaders.into_iter().max_by_key(|node| self.group_view(*node).map(|view| view.term))
    }

    /// Whether a leader of the shown key's group is awake, and reaches a majority that is in no later term.
    pub(crate) fn has_working_leader(&self) -> bool {
        for (node, group) in self.replicas() {
            if group.is_leader() && self.is_awake(node) && self.reaches_majority(node, group) {
                return true;
            }
        }
        false
    }

    /// Whether most voters can follow a leader: they are awake, connected to it both ways, and in no later term. The
    /// leader counts itself among them.
    fn reaches_majority(&self, leader: u16, leaders_replica: &Group) -> bool {
        let voters = &leaders_replica.membership().voters;
        let mut followers = 0;
        for (node, group) in self.replicas() {
            let id = self.world.node_id(node);
            let is_voter = voters.iter().any(|voter| voter.node == id);
            let is_connected = !self.world.is_cut(leader, node) && !self.world.is_cut(node, leader);
            let accepts_term = group.term() <= leaders_replica.term();
            if is_voter && is_connected && self.is_awake(node) && accepts_term {
                followers += 1;
            }
        }
        2 * followers > voters.len()
    }

    /// Whether the latest leader of a strong key's shard has applied all entries of its log.
    pub(crate) fn has_applied_log(&self, key: &[u8]) -> bool {
        let Some(id) = self.group_of(key) else { return false };
        let replicas =
            self.nodes().filter_map(|node| self.world.node(node)?.inspect().raft_group(id));
        // Among the replicas in the highest term, this picks the leader if there is one.
        let latest = replicas.max_by_key(|group| (group.term(), group.is_leader()));
        latest.is_some_and(|group| group.is_leader() && group.applied() == group.log().last().index)
    }

    /// The nodes that believe that they have a role in the shown key's group, in whichever term.
    pub(crate) fn in_role(&self, role: RaftRole) -> Vec<u16> {
        // The first test only saves work: it rules out most replicas without building their views.
        let has_role = |group: &Group| {
            group.is_leader() == (role == RaftRole::Leader) && group.view().role == role
        };
        self.replicas().filter(|(_, group)| has_role(group)).map(|(node, _)| node).collect()
    }

    // Summaries of the whole cluster.

    /// All keys of a keyspace that may have been written, in order.
    pub(crate) fn known_keys(&self, keyspace: Keyspace) -> Vec<Vec<u8>> {
        let written = self.world.actions().iter().filter_map(|timed| match &timed.action {
            Action::Client { operation, .. } | Action::ClientWith { operation, .. }
                if operation.keyspace() == keyspace && operation.value().is_some() =>
            {
                Some(operation.key().to_vec())
            }
            _ => None,
        });
        // Background traffic uses the keys k1, k2, and so on.
        let generated = (1..=self.world.workload().keys.min(GENERATED_KEYS_MAX))
            .map(|number| format!("k{number}").into());
        distinct(written.chain(generated).collect())
    }

    /// The claim that says who leads in which term.
    pub(crate) fn claim_about_leaders(&self) -> Claim {
        let leaders = self.replicas().filter(|(_, group)| group.is_leader());
        Claim::Leaders(leaders.map(|(node, group)| (node, group.term().0)).collect())
    }

    /// The claim that says who holds what. Nodes with the same values are named together.
    pub(crate) fn claim_about_copies(&self) -> Claim {
        // Each of these lists some nodes, and the values that all of them hold.
        let mut holdings: Vec<(Vec<u16>, Vec<String>)> = Vec::new();
        for node in self.nodes() {
            let values: Vec<_> =
                self.shown_values(node).into_iter().map(|word| word.text).collect();
            if values.is_empty() {
                continue;
            }

            match holdings.iter_mut().find(|(_, others)| *others == values) {
                Some((nodes, _)) => nodes.push(node),
                None => holdings.push((vec![node], values)),
            }
        }
        Claim::Copies(holdings)
    }
}

fn value_word(value: &[u8], is_old: bool) -> Word {
    let tone = if is_old { Tone::Old } else { Tone::New };
    tone.word(text(value))
}

/// The members to which a layout assigns a key.
fn owners_in(layout: &Layout, keyspace: Keyspace, key: &[u8]) -> Vec<NodeId> {
    match keyspace {
        Keyspace::Eventual => layout.owners(layout.ring.partition_of(key)),
        Keyspace::Causal => layout.causal.replicas(causality::partition_of(key)).collect(),
        Keyspace::Strong => match layout.shard_of(key) {
            Some(shard) => layout.holders(shard).collect(),
            None => Vec::new(),
        },
    }
}
