//! Readiness: whether calls can succeed on this node now, and waiting until it is in a cluster.

use kv_core::model::error::Code;
use kv_core::model::id::PartitionId;
use kv_core::model::settings::Setting;
use kv_core::node::NodeView;

use super::Cluster;
use crate::service::Error;

impl Cluster<'_> {
    /// What keeps calls from succeeding, if anything. Anybody may ask, because load balancers have no token.
    pub(crate) async fn not_ready_reason(self) -> Result<Option<(Code, String)>, Error> {
        Ok(not_ready_reason(&self.0.as_node().view().await?))
    }

    /// Waits until this node is in a cluster, but no longer than a call may take.
    pub(crate) async fn when_member(self) {
        self.0.handle.when_member().await;
    }
}

fn not_ready_reason(view: &NodeView) -> Option<(Code, String)> {
    if let Some(reason) = &view.waits_for {
        return Some((
            Code::NotMember,
            format!("this node is not a member of a cluster yet; {reason}"),
        ));
    }
    let layout = view.layout.as_ref()?;
    if !layout.is_member(view.node, view.incarnation) {
        return Some((
            Code::NotMember,
            "this node was removed from its cluster; use another node".into(),
        ));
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
                let message = format!(
                    "only {reached} of {} replicas of some keys can be reached, and {what} need {need}",
                    nodes.len()
                );
                return Some((Code::NoQuorum, message));
            }
        }
    }
    let leaderless = view.groups.iter().find(|group| group.leader.is_none())?;
    let message =
        format!("this node does not know the leader of Raft group {}", leaderless.group.0);
    Some((Code::NoQuorum, message))
}
