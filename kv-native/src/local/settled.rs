//! Tells from the status of a node whether its cluster has settled: all expected members have joined, no data is
//! moving, and each Raft group has its voters. Whoever starts a local cluster polls these checks before using it.

use kv_core::model::status::NodeStatus;

use crate::client::probe;

/// The most voters that the metadata group has.
const METADATA_VOTERS_MAX: u64 = 5;

/// The status of the node at `HOST:PORT`, if it counts this many members and no data is moving.
///
/// # Errors
///
/// If the node gives no status, or has not settled. The text then shows what it knows of the cluster.
pub fn settled(address: &str, members: usize) -> Result<NodeStatus, String> {
    let status = probe::status(address)?;
    let has_settled = status.cluster.as_ref().is_some_and(|cluster| {
        cluster.members == members as u64 && cluster.moving.is_none() && cluster.moving_shards == 0
    });
    if has_settled { Ok(status) } else { Err(format!("{:?}", status.cluster)) }
}

/// How many voters the metadata group has: an odd number, because one more would tolerate no more failures.
fn metadata_voters(members: u64) -> u64 {
    let tolerated_failures = members.min(METADATA_VOTERS_MAX).saturating_sub(1) / 2;
    2 * tolerated_failures + 1
}

/// Whether each Raft group has the voters it should have in a cluster of at least `members` members.
pub fn has_all_voters(status: &NodeStatus, members: u64) -> bool {
    let Some(cluster) = status.cluster.as_ref().filter(|cluster| members <= cluster.members) else {
        return false;
    };

    status.groups.iter().all(|group| {
        let expected_voters = match group.shard {
            // A group without a shard is the metadata group.
            None => metadata_voters(cluster.members),
            Some(_) => cluster.members.min(cluster.replicas),
        };
        let is_changing_voters = !group.outgoing.is_empty();
        group.voters.len() as u64 == expected_voters && !is_changing_voters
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
            assert!(has_all_voters(&status(members, &voters, 0), members));
            assert!(
                !has_all_voters(&status(members, &voters, 1), members),
                "a voter is still being removed"
            );
            assert!(
                !has_all_voters(&status(members, &voters, 0), members + 1),
                "a member is still missing"
            );
            assert!(!has_all_voters(&status(members, &[voters[0], voters[1] - 1], 0), members));
        }
        assert!(has_all_voters(&status(4, &[3], 0), 4), "this node has no shard");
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
