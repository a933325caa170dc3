//! The proxy's knowledge of which servers a key belongs to.
//!
//! The user names some servers when starting the proxy; these are the *listed* ones. The proxy regularly asks each
//! server for its *ring*, which names its cluster, the members, and the owners of each partition of the keys.
//! [`Placement::updated`] turns the answers into a new placement.
//!
//! In front of a cluster, the ring decides, and any owner of a key can serve it. An outdated ring does no harm,
//! because nodes pass requests on to the owners.
//!
//! Servers that form no cluster share the keys by rendezvous hashing (Thaler and Ravishankar, "A Name-Based
//! Mapping Scheme for Rendezvous", 1996), a form of consistent hashing. Every server has a score for each
//! key, the hash of both, and the key's home is the server with the highest score. So homes depend on the
//! list of servers alone, all proxies agree on them, and a new server takes over only its own share.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::sync::Arc;

use axum::http::HeaderValue;
use kv_core::model::ring::partition_of;
use kv_core::primitives::hash;

use super::channel::Channels;
use super::server::Server;
use crate::api::http::Failure;
use crate::server::config::normalized;
use crate::service::status::{PartitionOwners, Ring};

/// Where the keys are.
#[derive(Debug)]
pub(super) enum Placement {
    /// No server has said yet whether it is in a cluster, or the keys of standalone servers are moving. The failure
    /// says why.
    Unknown(Failure),
    /// On the members of a cluster.
    Cluster(Cluster),
    /// On servers that form no cluster, each with its own keys.
    Separate(Separate),
}

/// Standalone servers that have settled on one list.
#[derive(Debug)]
pub(super) struct Separate {
    pub(super) servers: Vec<Arc<Server>>,
    /// The tag of that list. A server refuses a request with the tag of another.
    pub(super) tag: HeaderValue,
    /// Why a key that its home lacks is not known to be absent: some server has never handed over its keys.
    pub(super) missing: Option<Failure>,
}

/// A cluster, as of one epoch.
#[derive(Debug)]
pub(super) struct Cluster {
    id: String,
    pub(super) members: Vec<Arc<Server>>,
    /// The owners of each partition.
    owners: Vec<Vec<Arc<Server>>>,
}

/// A server's answer to the request for its ring.
pub(super) struct RingAnswer {
    pub(super) server: Arc<Server>,
    pub(super) ring: Ring,
}

impl Placement {
    pub(super) fn is_known(&self) -> bool {
        !matches!(self, Self::Unknown(_))
    }

    /// The servers that can serve a key now: its owners in a cluster, or else its home.
    pub(super) fn servers_of(&self, key: &[u8]) -> Vec<Arc<Server>> {
        match self {
            Self::Unknown(_) => Vec::new(),
            Self::Cluster(Cluster { owners, .. }) => {
                // A node sends no ring with more partitions than a `u16` can count.
                let partitions = u16::try_from(owners.len()).unwrap_or_default();
                let partition = usize::from(partition_of(key, partitions));
                owners.get(partition).cloned().unwrap_or_default()
            }
            Self::Separate(Separate { servers, .. }) => {
                let key_hash = hash::of(key);
                let home = servers.iter().max_by_key(|server| score(server.hash, key_hash));
                home.cloned().into_iter().collect()
            }
        }
    }

    /// All known servers: those that the user has named, and the other members of their cluster.
    pub(super) fn all_servers(&self, listed: &[Arc<Server>]) -> Vec<Arc<Server>> {
        let mut all = listed.to_vec();
        if let Self::Cluster(Cluster { members, .. }) = self {
            let is_listed =
                |member: &Arc<Server>| listed.iter().any(|server| Arc::ptr_eq(server, member));
            all.extend(members.iter().filter(|member| !is_listed(member)).cloned());
        }
        all
    }

    /// How many parts [`Self::servers_of_part`] has.
    pub(super) fn part_count(&self) -> usize {
        match self {
            Self::Unknown(_) | Self::Cluster(_) => 1,
            Self::Separate(separate) => separate.servers.len(),
        }
    }

    /// The servers that can list one part of all keys. A cluster is a single part, and each separate server is a part
    /// of its own.
    pub(super) fn servers_of_part(&self, number: usize) -> Vec<Arc<Server>> {
        match self {
            Self::Unknown(_) => Vec::new(),
            Self::Cluster(cluster) => cluster.members.clone(),
            Self::Separate(separate) => separate.servers.get(number).cloned().into_iter().collect(),
        }
    }

    /// The placement after the servers have answered; `None` if no member of a cluster has. `listed` are the servers
    /// that the user has named.
    pub(super) fn updated(
        &self,
        listed: &[Arc<Server>],
        answers: &[RingAnswer],
        channels: &Channels,
    ) -> Option<Self> {
        let current_cluster_id = match self {
            Self::Cluster(cluster) => Some(&cluster.id),
            Self::Unknown(_) | Self::Separate(_) => None,
        };
        let is_current = |ring: &Ring| {
            current_cluster_id.is_some() && ring.cluster.as_ref() == current_cluster_id
        };

        // A ring with a single member is that of a separate server, unless the current cluster has shrunk to it. If the
        // user has named members of several clusters, the current one wins, and otherwise the one with the lowest id,
        // so that all proxies choose the same. Of its rings, the latest counts.
        let newest = answers
            .iter()
            .map(|answer| &answer.ring)
            .filter(|ring| ring.members.len() > 1 || is_current(ring))
            .max_by_key(|ring| (is_current(ring), Reverse(&ring.cluster), ring.epoch));
        Some(Self::Cluster(self.cluster_of(newest?, listed, answers, channels)))
    }

    /// The cluster that a ring describes. Known servers are reused, with their connections and statistics.
    fn cluster_of(
        &self,
        ring: &Ring,
        listed: &[Arc<Server>],
        answers: &[RingAnswer],
        channels: &Channels,
    ) -> Cluster {
        let previous_members = match self {
            Self::Cluster(cluster) => cluster.members.as_slice(),
            Self::Unknown(_) | Self::Separate(_) => &[],
        };
        let server_at = |address: &String| {
            let mut known = listed.iter().chain(previous_members);
            match known.find(|server| server.address == *address) {
                Some(server) => Arc::clone(server),
                None => Arc::new(Server::new(address.clone(), channels.to_member(address))),
            }
        };
        let mut members: BTreeMap<&String, Arc<Server>> =
            ring.members.iter().map(|(name, address)| (name, server_at(address))).collect();

        // Members may know each other by addresses that only they can reach, as in containers. So a member that has
        // answered is reached at the address at which it has answered.
        for answer in answers {
            if let Some(member) = members.get_mut(&answer.ring.node)
                && answer.ring.cluster == ring.cluster
            {
                *member = Arc::clone(&answer.server);
            }
        }

        let owners = |partition: &PartitionOwners| {
            partition
                .owners
                .iter()
                .filter_map(|name| members.get(name).cloned())
                .collect::<Vec<_>>()
        };
        Cluster {
            id: ring.cluster.clone().unwrap_or_default(),
            owners: ring.partitions.iter().map(owners).collect(),
            members: members.values().cloned().collect(),
        }
    }
}

/// The hash of `HOST:PORT`. All names of this machine, such as `localhost` and `127.0.0.1`, give the same hash.
pub(super) fn address_hash(address: &str) -> u64 {
    hash::of(normalized(address).as_bytes())
}

/// The score of a standalone server for a key. The server with the highest one is the key's home.
pub(super) fn score(address_hash: u64, key_hash: u64) -> u64 {
    hash::of_value(&(address_hash, key_hash))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::proxy::channel::Channel;
    use kv_core::model::error::Code;

    fn servers(numbers: std::ops::Range<u16>) -> Vec<Arc<Server>> {
        numbers
            .map(|number| Arc::new(Server::new(format!("127.0.0.1:{number}"), Channel::Plain)))
            .collect()
    }

    fn separate(servers: Vec<Arc<Server>>) -> Placement {
        Placement::Separate(Separate { servers, tag: 0.into(), missing: None })
    }

    fn home(placement: &Placement, key: u32) -> String {
        placement.servers_of(&key.to_le_bytes())[0].address.clone()
    }

    fn unknown() -> Placement {
        Placement::Unknown(Failure::new(Code::NodeUnreachable, "no answer"))
    }

    #[test]
    fn a_new_server_takes_over_only_its_share() {
        let before = separate(servers(1..4));
        let after = separate(servers(1..5));
        let mut moved = 0;
        for key in 0..10_000 {
            if home(&before, key) != home(&after, key) {
                moved += 1;
                assert_eq!(home(&after, key), "127.0.0.1:4");
            }
        }
        assert!((2_300..2_700).contains(&moved), "{moved}");
    }

    #[test]
    fn servers_without_a_cluster_get_equal_shares_in_whatever_order_they_are_listed() {
        let mut listed = servers(9_001..9_004);
        let placement = separate(listed.clone());
        listed.reverse();
        let other = separate(listed);
        let mut shares = BTreeMap::new();
        for key in 0..30_000 {
            assert_eq!(home(&placement, key), home(&other, key));
            *shares.entry(home(&placement, key)).or_insert(0) += 1;
        }
        assert!(shares.values().all(|share| (9_500..10_500).contains(share)), "{shares:?}");
        assert_eq!(address_hash("localhost:9001"), address_hash("127.0.0.1:9001"));
    }

    fn ring(json: &str) -> Ring {
        serde_json::from_str(json).unwrap()
    }

    #[test]
    fn the_ring_of_a_cluster_decides_as_soon_as_a_member_answers() {
        let listed = servers(1..3);
        let channels = Channels::new(&[], None).unwrap();
        let waiting = r#"{"node":"a","cluster":null,"epoch":null,"members":{},"partitions":[]}"#;
        let answers = [RingAnswer { server: Arc::clone(&listed[0]), ring: ring(waiting) }];
        assert!(
            unknown().updated(&listed, &answers, &channels).is_none(),
            "it is not in a cluster yet"
        );

        let members = r#"{"node":"a","cluster":"c","epoch":2,"members":{"a":"a:1","b":"b:1"},"partitions":[{"partition":0,"owners":["b","a"]}]}"#;
        let answers = [RingAnswer { server: Arc::clone(&listed[0]), ring: ring(members) }];
        let placement = unknown().updated(&listed, &answers, &channels).unwrap();
        let owners = placement.servers_of(b"k");
        let addresses: Vec<&str> = owners.iter().map(|owner| owner.address.as_str()).collect();
        assert_eq!(addresses, ["b:1", "127.0.0.1:1"], "the proxy has reached a at this address");
        assert!(placement.updated(&listed, &[], &channels).is_none());

        // A member that is left alone is still the cluster.
        let alone = r#"{"node":"a","cluster":"c","epoch":3,"members":{"a":"a:1"},"partitions":[{"partition":0,"owners":["a"]}]}"#;
        let answers = [RingAnswer { server: Arc::clone(&listed[0]), ring: ring(alone) }];
        assert!(matches!(
            placement.updated(&listed, &answers, &channels),
            Some(Placement::Cluster(_))
        ));
        assert!(unknown().updated(&listed, &answers, &channels).is_none());
    }
}
