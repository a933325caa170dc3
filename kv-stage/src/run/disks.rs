//! What the servers without power have on their disks.
//!
//! Only a start tells what a crash has left, so a copy of the cluster starts the server. That is slow, so it is done
//! once, and only if somebody looks.

use std::cell::RefCell;
use std::collections::BTreeMap;

use kv_sim::Action;

use super::cluster::Cluster;
use super::commits::proposed;
use crate::scene::{State, Word};

/// The values of the shown keys on one server.
#[derive(Clone, Default)]
pub(crate) struct Holdings {
    pub(crate) applied: Vec<Word>,
    /// Those that are only in its Raft log.
    pub(crate) proposed: Vec<String>,
}

#[derive(Clone, Default)]
pub(crate) struct Disks(RefCell<BTreeMap<u16, Holdings>>);

impl Disks {
    /// Must be called when a server crashes or is wiped.
    pub(crate) fn forget(&mut self, node: u16) {
        self.0.get_mut().remove(&node);
    }

    /// What a server holds or, without power, would start with.
    pub(crate) fn holdings(&self, cluster: &Cluster, node: u16) -> Holdings {
        let read = |cluster: &Cluster| Holdings {
            applied: cluster.labelled_chips(node),
            proposed: proposed(cluster, node),
        };
        if cluster.state(node) != State::Down || cluster.key().is_empty() {
            return read(cluster);
        }
        let start = || {
            let mut copy = cluster.clone();
            copy.world.act(Action::Restart { node }).map(|()| read(&copy)).unwrap_or_default()
        };
        self.0.borrow_mut().entry(node).or_insert_with(start).clone()
    }
}
