//! Chooses the new cluster version when an operator *finalizes* an upgrade.
//!
//! A *release* is the program that a member runs. The *cluster version* says which formats the members may use. So it
//! can be raised only to a version that the release of every member supports.

use alloc::collections::BTreeSet;

use crate::cluster::Cluster;
use crate::model::error::{Conflict, RequestError, Unavailable};
use crate::model::id::NodeId;
use crate::model::release::ClusterVersion;

/// The newest version that any member supports. Fails unless all members support it, or the cluster has it already.
///
/// A member states its release in the hello on each link, and the layout records the release a little later. Until the
/// two agree, the member counts as just restarted, and the request fails. It also fails if a member is unreachable,
/// because the release that this member runs is then unknown.
pub(super) fn version_to_finalize(
    cluster: &Cluster,
    reachable: &BTreeSet<NodeId>,
) -> Result<ClusterVersion, RequestError> {
    let layout = cluster.layout_as_member().ok_or(Unavailable::NotMember)?;
    let me = cluster.hello();
    let running_release = |node| {
        if !reachable.contains(&node) {
            return None;
        }
        let hello = if node == me.node { Some(me) } else { cluster.linked().get(&node) };
        hello.map(|hello| &hello.release)
    };

    let releases = layout.members.keys().filter_map(|node| running_release(*node));
    let version = releases.map(|release| release.newest).fold(layout.newest_version(), Ord::max);
    if version <= layout.version {
        return Ok(version);
    }

    for (node, listed) in &layout.members {
        let member = listed.name.as_str().into();
        match running_release(*node) {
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
