//! The network between the nodes of `kv play`: one latency for all links, and the faults of single links.
//!
//! Each node dials the others through a relay, which delays or closes its connections.

use std::collections::BTreeMap;
use std::io;
use std::net::SocketAddr;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::NODES_MAX;
use crate::local::name_at;
use crate::local::relay::{Link, Links};

/// The relays and their faults. Its methods take nodes by their indexes: n1 has index 0.
pub(super) struct Network {
    links: Links,
    /// The milliseconds that each message takes, in addition to those of this machine.
    latency_ms: u16,
    /// The links that have a fault, by the indexes of their ends, the smaller one first.
    faults: BTreeMap<[usize; 2], LinkFault>,
}

/// A link with a fault, as `GET /play` lists it.
#[derive(Serialize, Deserialize)]
pub(crate) struct FaultyLink {
    pub(crate) between: [String; 2],
    pub(crate) fault: LinkFault,
}

/// What is wrong with a link.
#[derive(Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct LinkFault {
    pub(crate) cut: bool,
    /// How much longer a round trip takes than on other links.
    pub(crate) delay_ms: u16,
}

impl Network {
    /// A network without latency or faults. `addresses` has the address of the node at each index.
    pub(super) fn new(addresses: Vec<String>) -> Self {
        Self { links: Links::new(addresses), latency_ms: 0, faults: BTreeMap::new() }
    }

    /// Starts a relay for each index, and returns their addresses.
    pub(super) fn start_relays(&self) -> io::Result<Vec<SocketAddr>> {
        (0..NODES_MAX).map(|index| self.links.start_relay(index)).collect()
    }

    pub(super) fn latency_ms(&self) -> u16 {
        self.latency_ms
    }

    pub(super) fn faulty_links(&self) -> Vec<FaultyLink> {
        self.faults
            .iter()
            .map(|(ends, fault)| FaultyLink { between: ends.map(name_at), fault: *fault })
            .collect()
    }

    pub(super) fn set_latency(&mut self, latency_ms: u16) {
        self.latency_ms = latency_ms;
        self.update_relays();
    }

    /// Replaces the fault of a link. The default fault repairs it.
    pub(super) fn set_fault(&mut self, one: usize, other: usize, fault: LinkFault) {
        let ends = [one.min(other), one.max(other)];
        if one == other || fault == LinkFault::default() {
            self.faults.remove(&ends);
        } else {
            self.faults.insert(ends, fault);
        }
        self.update_relays();
    }

    /// Repairs all links of a node.
    pub(super) fn repair(&mut self, index: usize) {
        self.faults.retain(|ends, _| !ends.contains(&index));
        self.update_relays();
    }

    /// Passes the latency and the fault of each link to the relays. A fault's delay is that of a round trip, so each
    /// direction gets half.
    fn update_relays(&self) {
        let base_latency = Duration::from_millis(self.latency_ms.into());

        for high in 0..NODES_MAX {
            for low in 0..high {
                let fault = self.faults.get(&[low, high]).copied().unwrap_or_default();
                let latency = base_latency + Duration::from_millis(fault.delay_ms.into()) / 2;
                self.links.set(low, high, Link { latency, is_cut: fault.cut, ..Link::default() });
            }
        }
    }
}
