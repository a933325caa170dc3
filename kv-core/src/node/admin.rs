//! Requests that change the cluster or its settings.

use super::Node;
use super::survey::Purpose;
use crate::causal;
use crate::cluster::{PendingChange, change};
use crate::format::keys::SETTINGS;
use crate::model::error::{Conflict, Invalid, RequestError, Unavailable};
use crate::model::event::{EventKind, Operation};
use crate::model::id::{LogPosition, NodeId, RequestId, ShardId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::request::admin::AdminRequest;
use crate::model::request::causal::{Access, CausalRequest};
use crate::model::request::eventual::EventualRequest;
use crate::model::request::strong::StrongRequest;
use crate::model::request::{Reply, Request};
use crate::model::ring::layout::Shard;
use crate::model::settings::{Setting, SettingsDocument};
use crate::model::time::{Micros, Now, Stamp};
use crate::storage::disk::Disk;
use crate::storage::{Batch, StoreError};

impl Node {
    pub(super) fn on_admin_request(
        &mut self,
        now: Now,
        id: RequestId,
        request: AdminRequest,
        disk: &mut impl Disk,
    ) {
        match request {
            AdminRequest::Set { changes } => self.set(now, id, &changes, disk),
            AdminRequest::AddPeer { peer } => {
                self.update_holds_keys(&*disk);
                self.request_change(now, id, PendingChange::Merge(peer));
            }
            AdminRequest::RemoveMember { node, force: true } if self.may_have_lost_shards() => {
                self.survey(now, Purpose::Remove(id, node), disk);
            }
            AdminRequest::RemoveMember { node, force } => self.remove_member(now, id, node, force),
            AdminRequest::FindLostShards => self.survey(now, Purpose::Find(id), disk),
            AdminRequest::RecoverShards(shards) => {
                self.survey(now, Purpose::Recover(id, shards), disk)
            }
            AdminRequest::ChangeAuth(change) => {
                self.request_change(now, id, PendingChange::Auth(change))
            }
            AdminRequest::CheckUsers(certainty) => {
                // An election may have to end first.
                let election = 2 * self.settings.get(Setting::ElectionTimeoutMs);
                let patience = election + self.settings.get(Setting::RequestTimeoutMs);
                self.known_users.check(now.mono, id, certainty, Micros::from_millis(patience));
            }
            AdminRequest::FinalizeUpgrade => self.finalize_upgrade(now, id),
            AdminRequest::TrustReplica(group) => self.trust_replica(id, group),
            AdminRequest::Compact => {
                self.compactions.insert(id);
                self.store.end_segment(disk);
                self.store.reclaim_everything();
            }
        }
    }

    /// Answers the requests to compact, once the store has finished.
    pub(super) fn answer_compactions(&mut self) {
        if !self.compactions.is_empty() && !self.store.is_reclaiming() {
            for id in core::mem::take(&mut self.compactions) {
                self.out.reply(id, LogPosition::START, Ok(Reply::Done));
            }
        }
    }

    /// Changes settings, all or none. N is changed by a command of the cluster.
    fn set(&mut self, now: Now, id: RequestId, changes: &[(Setting, u64)], disk: &mut impl Disk) {
        if let Err(error) = self.settings.with(changes) {
            self.out.reply(id, LogPosition::START, Err(Invalid::Setting(error).into()));
            return;
        }
        let current = self.settings.get(Setting::Replicas);
        let replicas = changes.iter().rev().find(|(setting, _)| *setting == Setting::Replicas);
        // Setting the same number again waits until there are that many copies.
        let moving = self.cluster.layout().is_some_and(|layout| !layout.is_settled());
        let change = replicas.filter(|(_, value)| *value != current || moving);
        if let Some(&(_, replicas)) = change
            && let Err(error) = self.cluster.check(&ClusterCommand::SetReplicas(replicas))
        {
            self.out.reply(id, LogPosition::START, Err(error));
            return;
        }
        let at = match self.change_settings(now, changes, disk) {
            Ok(at) => at,
            Err(error) => {
                self.out.reply(id, LogPosition::START, Err(error));
                return;
            }
        };
        match change {
            Some(&(_, replicas)) => self.request_change(now, id, PendingChange::Replicas(replicas)),
            None => self.out.reply(id, at, Ok(Reply::Done)),
        }
    }

    /// Removes a member. Without force, the member must be reachable to hand over what it holds, and no
    /// shard may be left without a majority of reachable replicas.
    pub(super) fn remove_member(&mut self, now: Now, id: RequestId, node: NodeId, force: bool) {
        let reason = if force { None } else { self.reason_against_removal(node) };
        let member = self.cluster.membership().and_then(|layout| layout.members.get(&node));
        let incarnation = member.map(|member| member.incarnation).unwrap_or_default();
        match reason {
            None => {
                self.request_change(now, id, PendingChange::Remove { node, incarnation, force })
            }
            Some(reason) => {
                self.out.reply(id, LogPosition::START, Err(RequestError::Conflict(reason)));
            }
        }
    }

    fn reason_against_removal(&self, node: NodeId) -> Option<Conflict> {
        let member = self.cluster.membership()?.members.get(&node)?;
        if member.leaving {
            return None; // The removal has already begun. A repeated request waits for its end.
        }
        if !self.gossip.reachable().contains(&node) {
            return Some(Conflict::CannotHandOver { member: member.name.as_str().into() });
        }
        let shard = self.stuck_without(node)?;
        Some(Conflict::NeededForMajority { member: member.name.as_str().into(), shard })
    }

    /// A shard that cannot be moved off a member that is to be removed, or that would have no majority of
    /// reachable replicas afterwards.
    fn stuck_without(&self, leaving: NodeId) -> Option<ShardId> {
        let layout = self.cluster.membership()?;
        let removal = ClusterCommand::RemoveMember { node: leaving, force: false };
        let after = change::apply(layout, &removal).ok()??;
        let reachable = self.gossip.reachable();
        let has_majority = |shard: &Shard| {
            let up = shard.replicas.iter().filter(|node| reachable.contains(node)).count();
            up > shard.replicas.len() / 2
        };
        let mut pairs = layout.shards.iter().zip(&after.shards);
        let stuck = pairs.position(|(now, then)| !has_majority(now) || !has_majority(then))?;
        u32::try_from(stuck).ok().map(ShardId)
    }

    /// Tells the cluster machine whether this node would lose keys by joining another cluster.
    pub(super) fn update_holds_keys(&mut self, disk: &impl Disk) {
        // If the store cannot be read, it may contain a key.
        let uses_causal = self.cluster.layout().is_some_and(|it| !it.causal.shards.is_empty());
        let holds_keys = self.strong.has_keys(&self.store, disk).unwrap_or(true)
            || (uses_causal && causal::stored::has_keys(&self.store, disk));
        self.cluster.set_holds_keys(holds_keys);
    }

    /// Asks the cluster machine to make a change.
    pub(super) fn request_change(&mut self, now: Now, id: RequestId, change: PendingChange) {
        self.cluster.request_change(now, id, change, &mut self.out);
    }

    /// Writes the settings document to the log after it has changed.
    pub(super) fn write_settings(&mut self, now: Now, disk: &mut impl Disk) {
        // If the disk is full, the change stays in memory until a later document can be written.
        let document = self.gossip.document().clone();
        if let Ok(at) = self.log_settings(&document, disk) {
            self.gossip.document_written(at);
        }
        self.refresh_settings(now);
    }

    fn change_settings(
        &mut self,
        now: Now,
        changes: &[(Setting, u64)],
        disk: &mut impl Disk,
    ) -> Result<LogPosition, RequestError> {
        let me = self.cluster.hello().node;
        let mut document = self.gossip.document().clone();
        // A new choice is later than those it replaces, even if the clock was set back.
        let stamp = Stamp::at(self.gossip.agreed_time(now).earliest).max(document.latest().next());
        document.choose(changes, stamp, me);
        if document == *self.gossip.document() {
            return Ok(LogPosition::START);
        }
        let at = self.log_settings(&document, disk)?;
        self.gossip.replace_document(document);
        self.gossip.document_written(at);
        self.refresh_settings(now);
        for &(setting, value) in changes.iter().filter(|(setting, _)| *setting != Setting::Replicas)
        {
            self.out.event(EventKind::SettingChanged { setting, value, author: me });
        }
        self.gossip.spread_settings(&mut self.out);
        Ok(at)
    }

    fn log_settings(
        &mut self,
        document: &SettingsDocument,
        disk: &mut impl Disk,
    ) -> Result<LogPosition, RequestError> {
        let mut batch = Batch::default();
        batch.put_record(SETTINGS, document);
        self.store.apply(&batch, disk).map_err(|error| match error {
            StoreError::Busy => RequestError::Busy,
            // After a failed write the node halts, so this answer never leaves.
            StoreError::Full | StoreError::Failed(_) => RequestError::Full,
        })
    }

    /// The error for requests to a node that is not a member yet, or not any more.
    pub(super) fn not_serving(&self) -> RequestError {
        match self.cluster.layout() {
            None => Unavailable::Joining { waits_for: self.cluster.waits_for().into() }.into(),
            Some(_) => Unavailable::Removed.into(),
        }
    }
}

/// The kind of a request, for events.
pub(super) fn operation_of(request: &Request) -> Operation {
    match request {
        Request::Eventual(request) => match request {
            EventualRequest::Get { .. } => Operation::Get,
            EventualRequest::Put { .. } => Operation::Put,
            EventualRequest::Delete { .. } => Operation::Delete,
            EventualRequest::Batch { .. } => Operation::Write,
            EventualRequest::Watch(_) => Operation::Watch,
            EventualRequest::Scan(_) => Operation::Scan,
        },
        Request::Export(_) => Operation::Backup,
        Request::Admin(request) => match request {
            AdminRequest::Set { .. } => Operation::Set,
            AdminRequest::AddPeer { .. } => Operation::AddPeer,
            AdminRequest::RemoveMember { .. } => Operation::RemoveMember,
            AdminRequest::ChangeAuth(_) => Operation::ChangeAuth,
            AdminRequest::CheckUsers(_) => Operation::CheckUsers,
            AdminRequest::Compact => Operation::Compact,
            AdminRequest::FinalizeUpgrade => Operation::Upgrade,
            AdminRequest::FindLostShards
            | AdminRequest::RecoverShards(_)
            | AdminRequest::TrustReplica(_) => Operation::Recover,
        },
        Request::Causal { request, .. } => match request {
            CausalRequest::Key { access: Access::Get, .. } => Operation::Get,
            CausalRequest::Key { access: Access::Put(_), .. } => Operation::Put,
            CausalRequest::Key { access: Access::Delete, .. } => Operation::Delete,
            CausalRequest::Scan(_) => Operation::Scan,
            CausalRequest::Pin { .. } => Operation::Backup,
            CausalRequest::Reshard(_) | CausalRequest::Change(_) => Operation::Reshard,
        },
        Request::Strong { request, .. } => match request {
            StrongRequest::Get { .. } => Operation::Get,
            StrongRequest::Write { .. } => Operation::Write,
            StrongRequest::Scan { .. } | StrongRequest::Range { .. } => Operation::Scan,
            StrongRequest::Watch { .. } => Operation::Watch,
            StrongRequest::OpenSession { .. } => Operation::OpenSession,
            StrongRequest::Pin { .. } => Operation::Backup,
            StrongRequest::Leader { .. } | StrongRequest::MoveLeader { .. } => Operation::Leader,
            StrongRequest::Transact { .. } => Operation::Transact,
            StrongRequest::Lease { .. } | StrongRequest::Leases { .. } => Operation::Lease,
            StrongRequest::Compact { .. } | StrongRequest::Advance { .. } => Operation::Compact,
        },
    }
}
