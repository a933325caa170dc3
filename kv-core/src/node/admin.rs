//! What operators ask of a node: changes of the cluster and its settings, recoveries, upgrades and backups.
//!
//! [`Admin::on_request`] checks a request ([`removal`], [`upgrade`]), and passes it to the part that will answer it.
//! For most, that is `Cluster`, which proposes the change to the metadata group.
//!
//! Only two kinds wait here, for the answers of other members. A *survey* asks all members about their replicas, to
//! find the shards that have lost their majority ([`lost_majority`]). An *export* fetches a page of a backup
//! ([`backup_pages`]).

mod backup_pages;
mod lost_majority;
mod removal;
mod upgrade;

use self::backup_pages::Exports;
use self::lost_majority::{Purpose, Surveys};
use super::{SettingsInForce, StoreMaintenance, settings};
use crate::cluster::{Cluster, PendingChange};
use crate::io::outbox::Outbox;
use crate::model::error::{Conflict, RequestError};
use crate::model::id::RequestId;
use crate::model::message::CorrelationId;
use crate::model::request::admin::AdminRequest;
use crate::model::request::export::ExportCursor;
use crate::model::request::{Reply, ReplyLimit};
use crate::model::time::Now;
use crate::peers::Peers;
use crate::raft::consistency_checks::Checks;
use crate::raft::groups::Groups;
use crate::storage::disk::Disk;
use crate::storage::pinned_snapshots::Pins;
use crate::storage::{Store, Waits};
use crate::strong::Strong;

/// The requests of operators that wait for other members.
#[derive(Clone, Debug)]
pub(super) struct Admin {
    pub(super) exports: Exports,
    pub(super) surveys: Surveys,
    /// The last id of a request that an export or a survey has sent. Each start of the node counts from a very
    /// different number, so that a late answer from before a restart matches no new request.
    last_correlation: CorrelationId,
}

/// The parts of the node that an operator's requests concern.
pub(super) struct Env<'a> {
    pub now: Now,
    pub settings: &'a mut SettingsInForce,
    pub cluster: &'a mut Cluster,
    pub peers: &'a mut Peers,
    pub groups: &'a mut Groups,
    pub replica_checks: &'a mut Checks,
    pub strong: &'a Strong,
    pub maintenance: &'a mut StoreMaintenance,
    pub pins: &'a mut Pins,
    pub store: &'a mut Store,
    pub disk: &'a mut dyn Disk,
    pub out: &'a mut Outbox,
}

impl Env<'_> {
    /// Proposes a change of the cluster. The client is answered once a layout fulfils it.
    fn request_change(&mut self, id: RequestId, change: PendingChange) {
        self.cluster.request_change(self.now, id, change, self.out);
    }
}

impl Admin {
    pub(super) fn new(last_correlation: CorrelationId) -> Self {
        Self { exports: Exports::default(), surveys: Surveys::default(), last_correlation }
    }

    /// Handles an operator's request. If that returns an error, the caller must send it to the client.
    pub(super) fn on_request(
        &mut self,
        env: &mut Env<'_>,
        id: RequestId,
        request: AdminRequest,
    ) -> Result<(), RequestError> {
        let layout = env.cluster.layout_as_member();
        let reachable = env.peers.reachable();
        let mut begin_survey =
            |env, purpose| self.surveys.begin(env, &mut self.last_correlation, purpose);

        match request {
            AdminRequest::Set { changes } => {
                let Env { now, settings, cluster, peers, groups, store, disk, out, .. } = env;
                let env = &mut settings::Env { now: *now, cluster, peers, groups, store, out };
                settings.set(env, id, &changes, *disk)?;
            }
            AdminRequest::AddPeer { peer } => env.request_change(id, PendingChange::Merge(peer)),
            // If a shard has lost its majority, it may still need the member that is to be removed. A survey finds out.
            AdminRequest::RemoveMember { node, force: true }
                if lost_majority::may_have_lost_shards(layout, reachable) =>
            {
                begin_survey(env, Purpose::Remove(id, node));
            }
            AdminRequest::RemoveMember { node, force } => {
                if !force
                    && let Some(layout) = layout
                    && let Some(conflict) = removal::obstacle(layout, reachable, node)
                {
                    return Err(conflict.into());
                }
                env.request_change(id, removal::change(layout, node, force));
            }
            AdminRequest::FindLostShards => begin_survey(env, Purpose::Find(id)),
            AdminRequest::RecoverShards(shards) => begin_survey(env, Purpose::Recover(id, shards)),
            AdminRequest::ChangeAuth(change) => env.request_change(id, PendingChange::Auth(change)),
            // This request asks only to wait until the node's users are up to date. `Requests` has held it back until
            // then, so only the reply is left to send.
            AdminRequest::CheckUsers(_) => env.out.reply_at_once(id, Ok(Reply::Done)),
            AdminRequest::FinalizeUpgrade => {
                let version = upgrade::version_to_finalize(env.cluster, reachable)?;
                env.request_change(id, PendingChange::Version(version));
            }
            // No majority of the group's replicas has the same state, and the operator chooses that of this node.
            AdminRequest::TrustReplica(group) => {
                if !env.replica_checks.trust(group, env.groups, env.out) {
                    return Err(Conflict::NotDisputed { group }.into());
                }
                env.out.reply_at_once(id, Ok(Reply::Done));
            }
            AdminRequest::Compact => env.maintenance.compact(id, env.store, env.disk),
        }
        Ok(())
    }

    /// Handles the request for a page of a backup.
    pub(super) fn export(
        &mut self,
        env: &mut Env<'_>,
        id: RequestId,
        cursor: ExportCursor,
        reply_limit: ReplyLimit,
        waits: &mut Waits,
    ) {
        self.exports.read(env, &mut self.last_correlation, id, cursor, reply_limit, waits);
    }

    /// Forgets the request of a client that has left, so that it gets no answer. Its survey is dropped, but a change
    /// that was already proposed may still happen, and a compaction goes on.
    pub(super) fn forget_client(&mut self, env: &mut Env<'_>, id: RequestId) {
        env.cluster.forget_change(id);
        env.maintenance.cancel(id);
        self.surveys.cancel(id);
    }

    /// Does the periodic work: repeats and times out what waits, and completes a recovery of the metadata group.
    pub(super) fn review(&mut self, env: &mut Env<'_>) {
        self.exports.review(env);
        let must_finish_recovery = self.surveys.review(env);
        if must_finish_recovery {
            self.surveys.begin(env, &mut self.last_correlation, Purpose::FinishRecovery);
        }
    }
}
