//! The replicas and the leader of each shard of the `strong` keyspace.

use futures_util::{StreamExt, stream};
use kv_core::model::id::{NodeId, ShardId};
use kv_core::model::status::GroupStatus;
use kv_core::node::NodeView;
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

/// The most shards whose leaders are looked up at once.
const SHARDS_AT_ONCE: usize = 16;

/// The shards of the `strong` keyspace, as one node knows them.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ShardList {
    /// The version of the cluster's layout, if the node has joined a cluster.
    pub(crate) epoch: Option<u64>,
    /// All shards, in order.
    pub(crate) shards: Vec<ShardStatus>,
}

/// One shard of the `strong` keyspace.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, ToSchema)]
pub(crate) struct ShardStatus {
    /// The number of the shard, counted from 0.
    pub(crate) shard: u32,
    /// The number of its Raft group.
    pub(crate) group: u64,
    /// The names of the members that are assigned the shard.
    pub(crate) replicas: Vec<String>,
    /// The name of its leader, if that could be found out.
    pub(crate) leader: Option<String>,
    /// The replica on the node that answers, if it has one.
    pub(crate) here: Option<GroupStatus>,
}

impl ShardList {
    /// The shards that a node knows. `leader_of` looks up the leader of one.
    pub(crate) async fn of<Lookup>(view: &NodeView, leader_of: impl Fn(ShardId) -> Lookup) -> Self
    where
        Lookup: Future<Output = Option<NodeId>>,
    {
        let Some(layout) = &view.layout else { return Self::default() };

        let shards = (0..).map(ShardId).take(layout.shards.len());
        let leaders = stream::iter(shards.clone()).map(leader_of).buffered(SHARDS_AT_ONCE);
        let leaders: Vec<Option<NodeId>> = leaders.collect().await;

        let groups = view.group_statuses();
        let shards = shards.zip(leaders).map(|(shard, leader)| ShardStatus {
            shard: shard.0,
            group: shard.group().0,
            replicas: layout.holders(shard).map(|node| layout.name_of(node)).collect(),
            leader: leader.map(|node| layout.name_of(node)),
            here: groups.iter().find(|group| group.shard == Some(shard.0)).cloned(),
        });
        Self { epoch: Some(layout.epoch.0), shards: shards.collect() }
    }
}
