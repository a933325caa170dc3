//! Readiness: whether calls can succeed on this node now, and waiting until it is in a cluster.

use kv_core::model::id::PartitionId;
use kv_core::model::settings::Setting;
use kv_core::node::NodeView;

use super::Cluster;
use crate::service::Error;

impl Cluster<'_> {
    /// What keeps calls from succeeding, if anything. Anybody may ask, because load balancers have no token.
    pub(crate) async fn not_ready_reason(self) -> Result<Option<String>, Error> {
        Ok(not_ready_reason(&self.0.as_node().view().await?))
    }

    /// Waits until this node is in a cluster, but no longer than a call may take.
    pub(crate) async fn when_member(self) {
        self.0.handle.when_member().await;
    }
}

fn not_ready_reason(view: &NodeView) -> Option<String> {
    if let Some(reason) = &view.waits_for {
        return Some(format!("this node is not a member of a cluster yet; {reason}"));
    }
    let layout = view.layout.as_ref()?;
    if !layout.is_member(view.node, view.incarnation) {
        return Some("this node was removed from its cluster; use another node".into());
    }
    let reaches = |node| {
        let mut peers = view.peers.iter();
        node == view.node || peers.any(|peer| peer.node == node && peer.linked && peer.alive)
    };
    let [read, write] = [Setting::ReadQuorum, Setting::WriteQuorum].map(|of| view.settings.get(of));
    for partition in (0..layout.ring.partitions()).map(PartitionId) {
        let reads = (layout.readers(partition), layout.read_need(read, write));
        let writes = (layout.filled_owners(partition), write);
        for (what, (nodes, need)) in [("reads", reads), ("writes", writes)] {
            let reached = nodes.iter().filter(|node| reaches(**node)).count() as u64;
            if reached < need.min(nodes.len() as u64) {
                return Some(format!(
                    "only {reached} of {} replicas of some keys can be reached, and {what} need {need}",
                    nodes.len()
                ));
            }
        }
    }
    let leaderless = view.groups.iter().find(|group| group.leader.is_none())?;
    Some(format!("this node does not know the leader of Raft group {}", leaderless.group.0))
}
