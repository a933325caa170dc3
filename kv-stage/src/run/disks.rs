//! Finds out which values a simulated node without power has on its disk, so that the web page can still draw them.
//!
//! If the node had synced everything, its values are noted just before the crash. Otherwise, only a restart tells what
//! has survived, so the node is restarted in a clone of the cluster. That is slow, so it happens only when somebody
//! asks for the values, and the result is cached.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kv_sim::Action;

use super::cluster::Cluster;
use super::commits::proposed;
use crate::scene::{State, Word};

/// The values of the shown keys on one node.
#[derive(Clone, Default)]
pub(crate) struct Holdings {
    /// The values in the node's store.
    pub(crate) applied: Vec<Word>,
    /// The values that are only in the node's Raft log.
    pub(crate) proposed: Vec<String>,
}

/// The known holdings of nodes without power, by node.
#[derive(Clone, Default)]
pub(crate) struct Disks(RefCell<BTreeMap<u16, Holdings>>);

impl Disks {
    /// Notes what a crash will leave, or forgets what is no longer true. Must be called before each action.
    pub(crate) fn before_action(&mut self, cluster: &Cluster, action: &Action) {
        match *action {
            Action::Crash { node } if cluster.is_synced(node) => {
                self.0.get_mut().insert(node, read_holdings(cluster, node));
            }
            Action::Crash { node } | Action::Wipe { node } => {
                self.0.get_mut().remove(&node);
            }
            _ => {}
        }
    }

    /// What a node holds or, without power, would start with.
    pub(crate) fn holdings(&self, cluster: &Cluster, node: u16) -> Holdings {
        if cluster.state(node) != State::Down || cluster.key().is_empty() {
            return read_holdings(cluster, node);
        }

        self.0.borrow_mut().entry(node).or_insert_with(|| read_after_restart(cluster, node)).clone()
    }
}

/// Starts a node in a copy of the cluster, and reads it there.
fn read_after_restart(cluster: &Cluster, node: u16) -> Holdings {
    let mut copy = cluster.clone();
    match copy.world.act(Action::Restart { node }) {
        Ok(()) => read_holdings(&copy, node),
        // A node that cannot be started is drawn without values.
        Err(_) => Holdings::default(),
    }
}

fn read_holdings(cluster: &Cluster, node: u16) -> Holdings {
    Holdings { applied: cluster.labelled_values(node), proposed: proposed(cluster, node) }
}
