//! The status of a node, as far as `kv mgmt` needs it.

use std::time::Duration;

use serde_json::Value;
use ureq::http::StatusCode;

use crate::cli::client::node::Node;

/// How long to wait for the status.
const WAIT: Duration = Duration::from_secs(3);
/// The most voters that the metadata group has.
const VOTERS_MAX: u64 = 5;

/// The status of a node.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct NodeStatus {
    /// The node's name.
    pub(super) name: String,
    /// The cluster it is a member of, if any.
    pub(super) cluster: Option<Membership>,
    /// The names of the other members.
    pub(super) peers: Vec<String>,
    /// The Raft groups it takes part in.
    pub(super) groups: Vec<Group>,
}

/// A cluster as a member knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Membership {
    /// The cluster's id.
    pub(super) cluster: String,
    /// The number of members.
    pub(super) members: u64,
    /// The number of replicas of each key.
    replicas: u64,
}

/// A Raft group as one of its replicas knows it.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Group {
    id: u64,
    /// Whether this node leads the group.
    pub(super) leads: bool,
    voters: u64,
    changing: bool,
}

/// Asks the node at `HOST:PORT` for its status; `None` if there is no valid answer.
pub(super) fn fetch(address: &str) -> Option<NodeStatus> {
    let node = Node::with_timeout(address, WAIT);
    let answer = node.send("GET", &node.url("/v1/status"), None, &[]).ok()?;
    if answer.status == StatusCode::OK { NodeStatus::parse(&answer.json()) } else { None }
}

impl NodeStatus {
    fn parse(status: &Value) -> Option<Self> {
        let name = status["node"]["name"].as_str()?.to_owned();
        let cluster = &status["cluster"];
        let cluster = cluster["id"].as_str().map(|id| Membership {
            cluster: id.to_owned(),
            members: cluster["members"].as_u64().unwrap_or_default(),
            replicas: cluster["replicas"].as_u64().unwrap_or_default(),
        });
        let count = |list: &Value| list.as_array().map_or(0, Vec::len) as u64;
        let group = |group: &Value| {
            Some(Group {
                id: group["id"].as_u64()?,
                leads: group["role"] == "leader",
                voters: count(&group["voters"]),
                changing: count(&group["outgoing"]) > 0,
            })
        };
        let groups = status["groups"].as_array()?.iter().map(group).collect::<Option<_>>()?;
        let peers = status["peers"].as_array().into_iter().flatten();
        let peers = peers.filter_map(|peer| Some(peer["name"].as_str()?.to_owned())).collect();
        Some(Self { name, cluster, peers, groups })
    }

    /// Whether each Raft group has the voters it should have in a cluster of at least `members` members.
    pub(super) fn settled(&self, members: u64) -> bool {
        let Some(cluster) = self.cluster.as_ref().filter(|it| members <= it.members) else {
            return false;
        };
        let members = cluster.members;
        self.groups.iter().all(|group| {
            let voters = match group.id {
                // An odd number: one voter more would not make the group tolerate more failures.
                0 => members.min(VOTERS_MAX).saturating_sub(1) / 2 * 2 + 1,
                _ => members.min(cluster.replicas),
            };
            group.voters == voters && !group.changing
        })
    }

    /// The node's shards of the `strong` keyspace.
    pub(super) fn shards(&self) -> impl Iterator<Item = &Group> {
        self.groups.iter().filter(|group| !group.is_metadata())
    }
}

impl Group {
    /// Whether this is the metadata group and not a shard.
    pub(super) fn is_metadata(&self) -> bool {
        self.id == 0
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde_json::json;

    fn status(members: u64, voters: &[usize], outgoing: usize) -> NodeStatus {
        let groups = voters.iter().enumerate().map(|(id, voters)| {
            json!({ "id": id, "role": "follower", "voters": vec!["n"; *voters], "outgoing": vec!["n"; outgoing] })
        });
        let groups: Vec<Value> = groups.collect();
        let cluster = json!({ "id": "c", "members": members, "replicas": 3 });
        let status = json!({ "node": { "name": "n" }, "cluster": cluster, "groups": groups });
        NodeStatus::parse(&status).unwrap()
    }

    #[test]
    fn a_cluster_is_settled_once_all_expected_members_vote() {
        for (members, voters) in
            [(1, [1, 1]), (2, [1, 2]), (3, [3, 3]), (4, [3, 3]), (5, [5, 3]), (99, [5, 3])]
        {
            assert!(status(members, &voters, 0).settled(members));
            assert!(
                !status(members, &voters, 1).settled(members),
                "a voter is still being removed"
            );
            assert!(!status(members, &voters, 0).settled(members + 1), "a member is still missing");
            assert!(!status(members, &[voters[0], voters[1] - 1], 0).settled(members));
        }
        assert!(status(4, &[3], 0).settled(4), "this node has no shard");
    }

    #[test]
    fn an_answer_without_a_node_status_is_ignored() {
        for other in [json!(null), json!({ "node": 1 }), json!({ "node": { "name": "n" } })] {
            assert_eq!(NodeStatus::parse(&other), None);
        }
        let alone = json!({ "node": { "name": "n" }, "cluster": null, "groups": [] });
        assert_eq!(NodeStatus::parse(&alone).unwrap().cluster, None);
    }
}
