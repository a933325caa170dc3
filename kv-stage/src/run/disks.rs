//! Finds out which values a simulated node without power has on its disk, so that the web page can still draw them.
//!
//! If the node had synced everything, its values are noted just before the crash. Otherwise, only a restart tells what
//! has survived, so the node is restarted in a clone of the cluster. That is slow, so it happens only when somebody
//! asks for the values, and the result is cached.
//!
//! A Raft replica that restarts has forgotten how much of its log is committed, and must apply those entries again.
//! They are on its disk all the same, and are not mere proposals. So what it had applied is noted before the crash.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use kv_core::model::id::{GroupId, Index, Revision};
use kv_core::model::message::raft::Payload;
use kv_core::strong;
use kv_sim::Action;

use super::cluster::Cluster;
use super::commits::values_after;
use crate::scene::{State, Word};

/// The values of the shown keys on one node.
#[derive(Clone, Default)]
pub(crate) struct Holdings {
    /// The values in the node's store.
    pub(crate) applied: Vec<Word>,
    /// The values that are only in the node's Raft log.
    pub(crate) proposed: Vec<String>,
}

/// What is known about the nodes without power, by node.
#[derive(Clone, Default)]
pub(crate) struct Disks {
    holdings: RefCell<BTreeMap<u16, Holdings>>,
    applied: BTreeMap<u16, Rc<AppliedLog>>,
}

/// What a replica had made of its log when it crashed.
struct AppliedLog {
    group: GroupId,
    /// The last entry that was applied.
    index: Index,
    /// What each key that the log writes was left with. The reader may turn to any of these keys later.
    values: BTreeMap<Bytes, Option<(Revision, Vec<u8>)>>,
}

impl Disks {
    /// Notes what a crash will leave, or forgets what is no longer true. Must be called before each action.
    pub(crate) fn before_action(&mut self, cluster: &Cluster, action: &Action) {
        let (Action::Crash { node } | Action::Kill { node } | Action::Wipe { node }) = *action
        else {
            return;
        };
        self.holdings.get_mut().remove(&node);
        self.applied.remove(&node);
        if matches!(action, Action::Wipe { .. }) {
            return;
        }

        if cluster.is_synced(node) {
            self.holdings.get_mut().insert(node, read_holdings(cluster, node));
        }
        if let Some(applied) = AppliedLog::of(cluster, node) {
            self.applied.insert(node, Rc::new(applied));
        }
    }

    /// Must be called when other keys are shown.
    pub(crate) fn forget_holdings(&mut self) {
        self.holdings.get_mut().clear();
    }

    /// What a node holds or, without power, has on its disk.
    pub(crate) fn holdings(&self, cluster: &Cluster, node: u16) -> Holdings {
        if cluster.state(node) != State::Down || cluster.key().is_empty() {
            return read_holdings(cluster, node);
        }

        let mut holdings = self.holdings.borrow_mut();
        holdings.entry(node).or_insert_with(|| self.read_after_restart(cluster, node)).clone()
    }

    /// Starts a node in a copy of the cluster, and reads it there.
    fn read_after_restart(&self, cluster: &Cluster, node: u16) -> Holdings {
        let mut copy = cluster.clone();
        if copy.world.act(Action::Restart { node }).is_err() {
            // A node that cannot be started is drawn without values.
            return Holdings::default();
        }

        match self.applied.get(&node) {
            Some(applied) if applied.has_survived(&copy, node) => applied.holdings(&copy, node),
            _ => read_holdings(&copy, node),
        }
    }
}

impl AppliedLog {
    /// `None` unless the node runs a replica of the shown key's group.
    fn of(cluster: &Cluster, node: u16) -> Option<Self> {
        let group = cluster.shown_group_id()?;
        let replica = cluster.replica(node)?;
        let log = replica.log();

        let mut keys: Vec<Bytes> = cluster.setup.keys.iter().cloned().map(Bytes::from).collect();
        for entry in log.from(Index(log.base().index.0 + 1)) {
            if let Payload::Command(command) = &entry.payload {
                keys.extend(strong::writes_in(command).into_iter().map(|write| write.key));
            }
        }

        let mut values = BTreeMap::new();
        for key in keys {
            values.entry(key).or_insert_with_key(|key| cluster.world.strong_value(node, key));
        }
        Some(Self { group, index: replica.applied(), values })
    }

    /// Whether the restarted node belongs to the shown group, and its log still has all entries that were applied.
    fn has_survived(&self, restarted: &Cluster, node: u16) -> bool {
        restarted.shown_group_id() == Some(self.group)
            && restarted
                .replica(node)
                .is_some_and(|replica| replica.log().last().index >= self.index)
    }

    /// What the restarted node holds once it has applied these entries again.
    fn holdings(&self, restarted: &Cluster, node: u16) -> Holdings {
        let applied = restarted.labelled(|key| match self.values.get(key) {
            Some(Some((revision, value))) => vec![restarted.strong_word(key, *revision, value)],
            Some(None) => Vec::new(),
            None => restarted.values_of_key(node, key),
        });
        Holdings { applied, proposed: values_after(restarted, node, self.index) }
    }
}

fn read_holdings(cluster: &Cluster, node: u16) -> Holdings {
    let applied_index = cluster.replica(node).map(|replica| replica.applied());
    let proposed = applied_index.map_or_else(Vec::new, |index| values_after(cluster, node, index));
    Holdings { applied: cluster.labelled_values(node), proposed }
}
