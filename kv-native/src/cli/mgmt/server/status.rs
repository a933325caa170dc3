//! Fetches the status of a node, and tells from it whether its cluster has settled.

use std::time::Duration;

use kv_core::model::status::NodeStatus;

use crate::cli::client::{Client, Request};
use crate::server::config::Address;

/// How long to wait for the status.
const WAIT: Duration = Duration::from_secs(3);
/// The most voters that the metadata group has.
const VOTERS_MAX: u64 = 5;

/// Asks the node at `HOST:PORT` for its status; `None` if there is no valid answer.
pub(super) fn fetch(address: &str) -> Option<NodeStatus> {
    let at = Address::parse(address).ok()?.into();
    Client::session(&at, |client| client.fetch(&Request::get("/v1/status").wait(WAIT))).ok()
}

/// Whether each Raft group has the voters it should have in a cluster of at least `members` members.
pub(super) fn settled(status: &NodeStatus, members: u64) -> bool {
    let Some(cluster) = status.cluster.as_ref().filter(|it| members <= it.members) else {
        return false;
    };
    status.groups.iter().all(|group| {
        let voters = match group.shard {
            // An odd number: one voter more would not make the group tolerate more failures.
            None => cluster.members.min(VOTERS_MAX).saturating_sub(1) / 2 * 2 + 1,
            Some(_) => cluster.members.min(cluster.replicas),
        };
        group.voters.len() as u64 == voters && group.outgoing.is_empty()
    })
}

#[cfg(test)]
mod tests {
    use kv_core::model::status::{ClusterStatus, GroupStatus};
    use serde_json::json;

    use super::*;

    fn status(members: u64, voters: &[usize], outgoing: usize) -> NodeStatus {
        let groups = [None, Some(0)].into_iter().zip(voters).map(|(shard, voters)| GroupStatus {
            shard,
            voters: vec!["n".into(); *voters],
            outgoing: vec!["n".into(); outgoing],
            ..GroupStatus::default()
        });
        let cluster = Some(ClusterStatus { members, replicas: 3, ..ClusterStatus::default() });
        NodeStatus { cluster, groups: groups.collect(), ..NodeStatus::default() }
    }

    #[test]
    fn a_cluster_is_settled_once_all_expected_members_vote() {
        for (members, voters) in
            [(1, [1, 1]), (2, [1, 2]), (3, [3, 3]), (4, [3, 3]), (5, [5, 3]), (99, [5, 3])]
        {
            assert!(settled(&status(members, &voters, 0), members));
            assert!(
                !settled(&status(members, &voters, 1), members),
                "a voter is still being removed"
            );
            assert!(
                !settled(&status(members, &voters, 0), members + 1),
                "a member is still missing"
            );
            assert!(!settled(&status(members, &[voters[0], voters[1] - 1], 0), members));
        }
        assert!(settled(&status(4, &[3], 0), 4), "this node has no shard");
    }

    #[test]
    fn an_answer_without_a_node_status_is_ignored() {
        for other in [json!(null), json!({ "node": 1 }), json!({ "node": { "name": "n" } })] {
            assert!(serde_json::from_value::<NodeStatus>(other).is_err());
        }
        let alone = json!(NodeStatus::default());
        assert_eq!(serde_json::from_value::<NodeStatus>(alone).unwrap().cluster, None);
    }
}
