//! The administration of a cluster: its settings, its members, upgrades, and the recovery of shards.

mod plan;

use std::collections::BTreeMap;

use kv_core::model::error::RequestError;
use kv_core::model::id::{GroupId, NodeId, ShardId};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::admin::{AdminRequest, LostShard};
use kv_core::model::request::{Reply, Request};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;

use super::{Error, Progress, Service};
use crate::server::config::normalized;
use crate::server::driver::Control;
use crate::server::transport::DialError;
pub(crate) use plan::MemberChange;

/// The calls that inspect and change settings and members.
#[derive(Clone, Copy)]
pub(crate) struct Cluster<'a> {
    pub(super) service: &'a Service,
}

impl Cluster<'_> {
    /// Changes settings, all or none.
    pub(crate) async fn set(self, changes: Vec<(Setting, u64)>) -> Result<Progress, Error> {
        self.request(AdminRequest::Set { changes }).await
    }

    /// Merges this node's cluster with that of the node at `HOST:PORT`. Returns the name of that node.
    pub(crate) async fn add_member(self, address: &str) -> Result<String, Error> {
        // The core checks rights only when it gets the request, which is after the dial. Check them here too, or
        // anybody could use the errors of the dial to find out what runs at an address.
        self.service.users().confirm_administrator().await?;

        self.check_new_address(address)?;

        let peer = match self.service.shared.transport.dial(address).await {
            Ok(peer) => peer,
            Err(DialError::Myself) => return Err(Error::OwnAddress),
            Err(error) => return Err(Error::Dial(error)),
        };
        // A member may also answer at an address that the layout does not list.
        if self.is_member(peer.node) {
            return Err(Error::AlreadyMember { address: address.to_owned() });
        }

        let result = self.request(AdminRequest::AddPeer { peer: peer.node }).await;

        // If the cluster has refused the node, the new link is not needed.
        let is_refused = matches!(result, Err(Error::Request(RequestError::Conflict(_))));
        if is_refused && !self.is_member(peer.node) {
            self.service.handle.control(Control::Unlink(peer.node));
        }
        result.map(|_| peer.name)
    }

    /// Refuses the address of this node, or of another member.
    fn check_new_address(self, address: &str) -> Result<(), Error> {
        let is_same = |other: &String| normalized(other) == normalized(address);
        if self.service.own_addresses().iter().any(is_same) {
            return Err(Error::OwnAddress);
        }
        if let Some(layout) = &self.service.status().layout
            && layout.members.values().any(|member| is_same(&member.address))
        {
            return Err(Error::AlreadyMember { address: address.to_owned() });
        }
        Ok(())
    }

    /// Removes a member once it has handed over its data. With `force`, removes it at once, and loses what only it
    /// stores.
    pub(crate) async fn remove_member(self, name: &str, force: bool) -> Result<Progress, Error> {
        // Check the rights before `member_named`, whose error would tell anybody who is a member.
        self.service.check_administrator()?;
        let node = member_named(self.service.status().layout.as_ref(), name)?;
        self.request(AdminRequest::RemoveMember { node, force }).await
    }

    /// The shards of `strong` that have lost their majority.
    pub(crate) async fn lost_shards(self) -> Result<Vec<LostShard>, Error> {
        self.request_lost_shards(AdminRequest::FindLostShards).await
    }

    /// Lets each listed shard that has lost its majority go on with one replica. Returns the recovered shards.
    ///
    /// Each shard comes with the node whose replica the operator has accepted. If another replica has become the best
    /// one since, the request is refused.
    pub(crate) async fn recover_shards(
        self,
        shards: BTreeMap<ShardId, Option<NodeId>>,
    ) -> Result<Vec<LostShard>, Error> {
        self.request_lost_shards(AdminRequest::RecoverShards(shards)).await
    }

    /// Raises the cluster version to the newest one that the members support, and returns the version afterwards.
    pub(crate) async fn finalize_upgrade(self) -> Result<ClusterVersion, Error> {
        self.request(AdminRequest::FinalizeUpgrade).await?;
        // The request succeeds only on a member, which has a layout. So the default is never used.
        Ok(self.service.status().layout.as_ref().map(|layout| layout.version).unwrap_or_default())
    }

    /// Frees the disk space of deleted and replaced data on this node.
    pub(crate) async fn compact(self) -> Result<(), Error> {
        self.service.handle.request(AdminRequest::Compact.into()).await?;
        Ok(())
    }

    /// Lets a Raft group whose replicas disagree go on with the state of this node.
    pub(crate) async fn trust_replica(self, group: GroupId) -> Result<(), Error> {
        self.request(AdminRequest::TrustReplica(group)).await.map(drop)
    }

    /// Waits until this node is in a cluster, but no longer than a call may take.
    pub(crate) async fn when_member(self) {
        self.service.handle.await_membership().await;
    }

    /// Sends a change of the cluster to the node. Returns whether it is complete, or data is still being copied.
    pub(super) async fn request(self, request: AdminRequest) -> Result<Progress, Error> {
        Progress::of(self.service.handle.request(Request::Admin(request)).await?)
    }

    async fn request_lost_shards(self, request: AdminRequest) -> Result<Vec<LostShard>, Error> {
        match self.service.handle.request(Request::Admin(request)).await? {
            Reply::LostShards(shards) => Ok(shards),
            other => Err(Error::unexpected(&other)),
        }
    }

    fn is_member(self, node: NodeId) -> bool {
        self.service
            .status()
            .layout
            .as_ref()
            .is_some_and(|layout| layout.members.contains_key(&node))
    }
}

/// The member with this name.
fn member_named(layout: Option<&Layout>, name: &str) -> Result<NodeId, Error> {
    let mut members = layout.into_iter().flat_map(|layout| &layout.members);
    let found = members.find(|(_, member)| member.name == name);
    found.map(|(node, _)| *node).ok_or_else(|| Error::UnknownMember { name: name.to_owned() })
}
