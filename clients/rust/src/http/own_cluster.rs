//! The one cluster that a client uses, whatever its addresses lead to.
//!
//! A response names its cluster in the header `KV-Cluster`. The client keeps the first name, and sends it with each
//! request. A node of another cluster refuses such a request, and the client passes over that node.
//!
//! A restore from a backup, or a merge, puts another cluster at the same addresses. The client *follows* to that
//! cluster if no address leads to the old one, most lead to the new one, and one of those has led to the old one. A
//! mere failure of nodes never meets the last condition, and one emptied node of several never meets the second.

use std::sync::{Arc, Mutex};

use super::Address;
use crate::client::lock;

/// The cluster of a client. Keep it, to hold a later client to the same cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KnownCluster {
    /// The value of the header `KV-Cluster`.
    pub id: String,
    /// The addresses at which the cluster has answered. A client changes to another cluster only if one of these leads
    /// there, as after a restore. So with an empty list, it never leaves a cluster that it has not reached.
    pub nodes: Vec<Address>,
}

/// What a client knows about the clusters at its addresses.
pub(crate) struct OwnCluster {
    state: Mutex<State>,
    inherited: Inherited,
}

/// The cluster with which a client begins, in the process that creates it and in each forked child.
///
/// Nobody waits for this lock, because a thread that held it during a fork does not exist in the child.
pub(crate) type Inherited = Arc<Mutex<Option<KnownCluster>>>;

struct State {
    own: Option<KnownCluster>,
    nodes: Vec<Sighting>,
}

/// The result of the latest request to an address.
struct Sighting {
    address: Address,
    /// `None` if there was no response, or it named no cluster.
    cluster: Option<String>,
}

impl OwnCluster {
    pub(crate) fn new(addresses: &[Address], inherited: Inherited) -> Self {
        let own = inherited.try_lock().ok().and_then(|own| own.clone());
        let unseen = |address: &Address| Sighting { address: address.clone(), cluster: None };
        let nodes = addresses.iter().map(unseen).collect();
        Self { state: Mutex::new(State { own, nodes }), inherited }
    }

    pub(crate) fn known(&self) -> Option<KnownCluster> {
        lock(&self.state).own.clone()
    }

    pub(crate) fn id(&self) -> Option<String> {
        lock(&self.state).own.as_ref().map(|own| own.id.clone())
    }

    /// Notes which cluster an address has just named, if any. If that is not the client's own, the error has the id of
    /// the own one.
    pub(super) fn note(&self, address: &Address, named: Option<&str>) -> Result<(), String> {
        let mut state = lock(&self.state);
        for node in state.nodes.iter_mut().filter(|node| node.address == *address) {
            if node.cluster.as_deref() != named {
                node.cluster = named.map(String::from);
            }
        }

        let Some(named) = named else { return Ok(()) };
        let own = state.own.get_or_insert_with(|| KnownCluster { id: named.into(), nodes: vec![] });
        if own.id != named {
            return Err(own.id.clone());
        }
        if !own.has_answered_at(address) {
            own.nodes.push(address.clone());
            self.pass_to_children(own);
        }
        Ok(())
    }

    /// Follows to a cluster that has replaced the own one, if there is one. Call it after all nodes have failed.
    pub(crate) fn follow_replacement(&self) {
        let mut state = lock(&self.state);
        if let Some(replacement) = state.replacement() {
            self.pass_to_children(&replacement);
            state.own = Some(replacement);
        }
    }

    fn pass_to_children(&self, own: &KnownCluster) {
        if let Ok(mut inherited) = self.inherited.try_lock() {
            *inherited = Some(own.clone());
        }
    }
}

impl State {
    fn replacement(&self) -> Option<KnownCluster> {
        let own = self.own.as_ref()?;
        if !self.addresses_of(&own.id).is_empty() {
            return None;
        }

        let former_nodes = self.nodes.iter().filter(|node| own.has_answered_at(&node.address));
        former_nodes
            .filter_map(|node| node.cluster.as_ref())
            .map(|id| KnownCluster { id: id.clone(), nodes: self.addresses_of(id) })
            .find(|cluster| 2 * cluster.nodes.len() > self.nodes.len())
    }

    fn addresses_of(&self, id: &str) -> Vec<Address> {
        let nodes = self.nodes.iter().filter(|node| node.cluster.as_deref() == Some(id));
        nodes.map(|node| node.address.clone()).collect()
    }
}

impl KnownCluster {
    /// The scheme does not count, because an address loses it when it is saved as text.
    fn has_answered_at(&self, address: &Address) -> bool {
        self.nodes.iter().any(|node| node.host == address.host && node.port == address.port)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The cluster of a client after some rounds. A round has a letter for the cluster at each address, or `-`.
    fn cluster_after(rounds: &[&str]) -> String {
        let address = |port| format!("db:{port}").parse().unwrap();
        let addresses: Vec<Address> = (1..=rounds[0].len()).map(address).collect();
        let inherited = Inherited::default();
        let own = OwnCluster::new(&addresses, Arc::clone(&inherited));

        for round in rounds {
            for (address, letter) in addresses.iter().zip(round.chars()) {
                let named = (letter != '-').then(|| letter.to_string());
                let _ = own.note(address, named.as_deref());
            }
            own.follow_replacement();
        }

        assert_eq!(OwnCluster::new(&addresses, inherited).known(), own.known());
        own.id().unwrap()
    }

    #[test]
    fn a_client_leaves_its_cluster_only_for_one_that_has_replaced_it() {
        for stays in [["xy", "-y"], ["xyy", "-yy"], ["xxx", "y--"], ["xxx", "yyx"], ["xxx", "yz-"]]
        {
            assert_eq!(cluster_after(&stays), "x", "{stays:?}");
        }
        for follows in [["x", "y"], ["x-", "yy"], ["x--", "yy-"], ["xxx", "zyy"]] {
            assert_eq!(cluster_after(&follows), "y", "{follows:?}");
        }
    }
}
