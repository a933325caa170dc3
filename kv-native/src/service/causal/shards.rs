//! Shows and changes the shards of the `causal` keyspace. Each shard is a group of members that store the same keys.
//!
//! The *view* lists the members that are up, except those that a client has hidden. Resharding divides the view into
//! new shards.
//!
//! The keyspace has no shards until it is *started*. A node that was launched with a choice of shards proposes that
//! choice. Otherwise, the first use starts the keyspace with all members in one shard.

use std::time::Duration;

use kv_core::model::error::Unavailable;
use kv_core::model::id::{Generation, NodeId};
use kv_core::model::request::Request;
use kv_core::model::request::causal::{CausalRequest, CausalScan, Cursor};
use kv_core::model::ring::layout::Layout;
use kv_core::model::ring::sharding::ShardingChange;
use kv_core::model::time::Micros;

use super::Causal;
use crate::service::{DEFAULT_TIMEOUT, Error, Progress};

/// The pause between two attempts to choose the first shards.
const RETRY_PAUSE: Duration = Duration::from_millis(100);

/// The shards and the view at one moment.
pub(crate) struct Shards {
    layout: Layout,
    /// The nodes in the view, with their addresses.
    pub(crate) view: Vec<(NodeId, String)>,
}

impl Causal<'_> {
    /// The current shards. Starts the keyspace if it has none yet.
    pub(crate) async fn shards(self) -> Result<Shards, Error> {
        self.service.check_view()?;
        self.ensure_shards().await?;

        let node_state = self.service.view().await?;
        let layout = node_state.layout.ok_or(Unavailable::NoShards)?;
        let with_address = |id: &NodeId| Some((*id, layout.members.get(id)?.address.clone()));
        let view = node_state.causal_view.iter().filter_map(with_address).collect();
        Ok(Shards { layout, view })
    }

    /// Counts the live keys in one of the shards. Checks no rights: [`Self::shards`] did that when it made `shards`.
    pub(crate) async fn count_keys(self, shards: &Shards, shard: usize) -> Result<usize, Error> {
        // A shard is a span of consecutive partitions. The scan has the node's rights, as the caller may not read keys.
        let span = shards.layout.causal.span(shard);
        let with_all_rights = self.service.as_node();

        let mut start = Cursor::at(span.start);
        let mut count = 0;
        while span.contains(start.partition) {
            let scan = CausalScan { start, limit: u32::MAX, ..CausalScan::default() };
            let page = with_all_rights.causal().scan(scan, DEFAULT_TIMEOUT).await?;
            start = page.next;
            count += page.records.len();
        }
        Ok(count)
    }

    /// Divides the view into `count` shards, and waits up to `wait` until they serve their keys.
    pub(crate) async fn reshard(self, count: u32, wait: Micros) -> Result<Progress, Error> {
        self.request_change(CausalRequest::Reshard(count), wait).await
    }

    /// Changes the view or the replicas of a shard, and waits up to `wait` until keys are copied.
    pub(crate) async fn change(
        self,
        change: ShardingChange,
        wait: Micros,
    ) -> Result<Progress, Error> {
        self.request_change(CausalRequest::Change(change), wait).await
    }

    /// Proposes the shards that the node was launched with, if any. Retries until the cluster has chosen shards.
    pub(crate) async fn choose_first_shards(self) {
        while self.service.shared.first_shards.is_some() && self.ensure_shards().await.is_err() {
            tokio::time::sleep(RETRY_PAUSE).await;
        }
    }

    /// Proposes the shards that this node was launched with, unless somebody has chosen shards already. A node without
    /// such a choice only starts the keyspace, if that has not happened yet.
    pub(super) async fn ensure_shards(self) -> Result<(), Error> {
        let status = self.service.status();
        let sharding = status.layout.as_ref().map(|layout| &layout.causal);
        let is_chosen = sharding.is_some_and(|sharding| sharding.chosen);
        let has_shards = sharding.is_some_and(|sharding| !sharding.shards.is_empty());

        let change = match &self.service.shared.first_shards {
            Some(first_shards) if !is_chosen => first_shards.clone(),
            // Generation 0 is the time before the keyspace has started, so ending that generation starts it.
            None if !has_shards => ShardingChange::EndGeneration(Generation(0)),
            _ => return Ok(()),
        };

        let request = Request::Causal { request: CausalRequest::Change(change), timeout: None };
        self.service.as_node().handle.request(request).await.map_err(|_| Unavailable::NoShards)?;
        Ok(())
    }

    /// Sends a change of the shards with the caller's rights, and waits up to `wait` for it to complete.
    async fn request_change(self, request: CausalRequest, wait: Micros) -> Result<Progress, Error> {
        let request = Request::Causal { request, timeout: Some(wait) };
        Progress::of(self.service.handle.request_without_retries(request).await?)
    }
}

impl Shards {
    /// How many shards there are. They are numbered from 0.
    pub(crate) fn count(&self) -> usize {
        self.layout.causal.shards.len()
    }

    /// The shard of which a node is a replica, if any.
    pub(crate) fn shard_of(&self, node: NodeId) -> Option<usize> {
        self.layout.causal.shard_of(node)
    }

    /// The node in the view that has this address.
    pub(crate) fn node_at(&self, address: &str) -> Option<NodeId> {
        self.view.iter().find(|(_, other)| other == address).map(|(node, _)| *node)
    }

    /// Whether an address is in the view, or was added for a node that has yet to join.
    pub(crate) fn is_listed(&self, address: &str) -> bool {
        let has_joined = self.layout.members.values().any(|member| member.address == address);
        // The layout lists addresses that were added to the view with `true`, and deleted ones with `false`.
        let was_added = self.layout.causal.view.contains(&(address.to_owned(), true));
        self.node_at(address).is_some() || (was_added && !has_joined)
    }
}
