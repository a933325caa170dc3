//! How the node takes part in the [checks](crate::checks) of its Raft groups, and what it does while its replica of
//! the metadata group is stopped.

use super::Node;
use super::metadata::METADATA;
use crate::checks::{Checks, Env};
use crate::hash;
use crate::model::error::{Conflict, RequestError, Unavailable};
use crate::model::id::{GroupId, Index, LogPosition, RequestId};
use crate::model::release::ClusterVersion;
use crate::model::request::admin::{AdminRequest, Certainty};
use crate::model::request::{Reply, Request};
use crate::model::status::Agreement;
use crate::model::time::Now;
use crate::storage::disk::Disk;

impl Node {
    /// Runs the checks with what they need. Does nothing unless the version of the cluster has them.
    pub(super) fn with_checks<D: Disk>(
        &mut self,
        now: Now,
        disk: &mut D,
        run: impl FnOnce(&mut Checks, &mut Env<'_, D>),
    ) {
        if self.cluster.layout().is_none_or(|it| it.version < ClusterVersion::CROSS_CHECKS) {
            return;
        }
        let mut env = Env {
            now: now.mono,
            me: self.replica(),
            settings: &self.settings,
            reachable: self.gossip.reachable(),
            groups: &mut self.groups,
            store: &mut self.store,
            disk,
            out: &mut self.out,
        };
        run(&mut self.checks, &mut env);
    }

    /// Decides what becomes of a replica whose committed entries up to `at` differ from those of the others. It may have
    /// the only copy of acknowledged writes, so it stays as it is until an operator has saved them.
    pub(super) fn on_conflicting_entries(&mut self, group: GroupId, at: Index) {
        if let Some(group) = self.groups.get(group) {
            self.checks.on_conflict(group, at);
        }
    }

    /// Gives a check the digest of the layout, and replaces a layout that differs.
    pub(super) fn check_metadata(&mut self, now: Now) {
        let (Some(group), Some(layout)) = (self.groups.get(METADATA), self.cluster.layout()) else {
            return;
        };
        let is_settled = self.groups.unapplied(METADATA) == 0 && !group.is_installing();
        if let Some(at) = self.checks.wanted_at(METADATA)
            && is_settled
            && at <= group.applied()
        {
            // A layout that came in a message may be ahead of the log.
            let is_there = at == group.applied() && layout.at <= at;
            self.checks.digest_value(group, is_there.then(|| hash::of_value(layout)));
        }
        if self.checks.agreement(METADATA) != Agreement::Differs {
            return;
        }
        if !group.awaits_snapshot() && !group.is_installing() {
            self.groups.request_snapshot(METADATA);
        } else if let Some(successor) = self.checks.successor(group, self.gossip.reachable())
            && let Some(group) = self.groups.touch(METADATA).filter(|it| !it.is_handing_over())
        {
            group.hand_over(now.mono, successor);
        }
    }

    /// Why a request is refused, if it is. A wrong layout makes any answer doubtful. While nobody knows which layout
    /// is right, only changes of the cluster wait.
    pub(super) fn reason_to_refuse(&self, request: &Request) -> Option<RequestError> {
        if self.cluster.membership().is_none() {
            return Some(self.not_serving());
        }
        match (self.checks.agreement(METADATA), request) {
            (_, Request::Admin(AdminRequest::TrustReplica(_) | AdminRequest::Compact)) => None,
            // An operator must still be able to read the status, and to choose a replica.
            (_, Request::Admin(AdminRequest::CheckUsers(Certainty::Current)))
            | (Agreement::Disputed, Request::Admin(AdminRequest::CheckUsers(_))) => None,
            (Agreement::Differs | Agreement::Conflicts, _) => {
                Some(Unavailable::LayoutDiffers.into())
            }
            (Agreement::Disputed, Request::Admin(_)) => {
                Some(Unavailable::Disputed { group: METADATA }.into())
            }
            _ => None,
        }
    }

    pub(super) fn trust_replica(&mut self, id: RequestId, group: GroupId) {
        let result = match self.checks.trust(group, &mut self.out) {
            true => Ok(Reply::Done),
            false => Err(Conflict::NotDisputed { group }.into()),
        };
        self.out.reply(id, LogPosition::START, result);
    }
}
