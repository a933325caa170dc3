//! Upgrades: how the cluster version is raised, and what a node does if its release is too old for it.

use alloc::format;

use super::{Halt, Node};
use crate::cluster::PendingChange;
use crate::model::error::{Conflict, RequestError, Unavailable};
use crate::model::id::{LogPosition, RequestId};
use crate::model::release::ClusterVersion;
use crate::model::time::Now;

impl Node {
    pub(super) fn finalize_upgrade(&mut self, now: Now, id: RequestId) {
        match self.version_to_finalize() {
            Ok(version) => self.request_change(now, id, PendingChange::Version(version)),
            Err(error) => self.out.reply(id, LogPosition::START, Err(error)),
        }
    }

    /// The newest version that any member supports, if all of them do. The layout learns of a restart a little later
    /// than the links do, so both must agree.
    fn version_to_finalize(&self) -> Result<ClusterVersion, RequestError> {
        let layout = self.cluster.membership().ok_or(Unavailable::NotMember)?;
        let me = self.cluster.hello();
        let running = |node| {
            let hello = if node == me.node { Some(me) } else { self.cluster.linked().get(&node) };
            hello.filter(|_| self.gossip.reachable().contains(&node)).map(|hello| &hello.release)
        };
        let releases = layout.members.keys().filter_map(|node| running(*node));
        let version =
            releases.map(|release| release.newest).fold(layout.newest_version(), Ord::max);
        for (node, listed) in layout.members.iter().filter(|_| layout.version < version) {
            let member = listed.name.as_str().into();
            match running(*node) {
                None => return Err(Conflict::ReleaseUnknown { member }.into()),
                Some(release) if !release.supports(version) => {
                    return Err(Conflict::NotUpgraded { member, version }.into());
                }
                Some(release) if *release != listed.release => {
                    return Err(Unavailable::JustRestarted { member }.into());
                }
                Some(_) => {}
            }
        }
        Ok(version)
    }

    /// Halts if the cluster has a version that this release does not know. That happens if a node returns to its
    /// earlier release while the upgrade is being finalized. Returns whether the node may go on.
    pub(super) fn check_version(&mut self, version: ClusterVersion) -> bool {
        let release = &self.cluster.hello().release;
        let is_supported = version <= release.newest;
        if !is_supported {
            self.halt_with(
                Halt::TooOld,
                &format!(
                    "the cluster has version {version}, which release {} does not support",
                    release.name
                ),
            );
        }
        is_supported
    }
}
