//! Releases of kv, and the cluster versions that they support.
//!
//! A *release* is a version of the program. The [`ClusterVersion`] is a number that all members share, and that decides
//! which formats they use. A node reads everything that its release knows, but writes and sends only what the cluster
//! version allows. So two releases can share a cluster during an upgrade, and a node can go back to the earlier release
//! until an operator raises the cluster version.
//!
//! Stored data lasts longer than that: a release opens every folder from [`ClusterVersion::OLDEST`] on, but has links
//! only to releases that know [`ClusterVersion::BASELINE`].

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

/// The formats and commands that the members of a cluster may use. It never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterVersion(pub u16);

/// Each feature has a constant for the first version in which nodes may use it.
impl ClusterVersion {
    /// Lets each partition of `eventual` move by itself.
    pub const PARTITION_MOVES: Self = Self(5);
    /// Lets a write of `causal` wait for a second disk, and adds the setting for that.
    pub const SECOND_DISK: Self = Self(6);
    /// Lets a full shard of `strong` choose the session to end by its use and by its client.
    pub const FAIR_SESSIONS: Self = Self(6);
    /// Lets a shard of `strong` drop what its latest revision has replaced.
    pub const WHOLE_COMPACTION: Self = Self(6);
    /// Lets responses name their cluster. Clients send that name back, in a header that release 0.5.0 refuses.
    pub const NAMED_CLUSTER: Self = Self(6);
    /// Lets a node store the jumps of its wall clock.
    pub const CLOCK_JUMPS: Self = Self(6);
    /// The oldest version whose data folders open. Users have such folders, so this number never rises.
    pub const OLDEST: Self = Self(4);
    /// The version that the release of every linked node must know. Nodes use its messages and commands without a
    /// check, and a cluster with an older version goes to this one by itself.
    pub const BASELINE: Self = Self(5);
    /// The newest version that this release supports. New clusters begin with it.
    pub const NEWEST: Self = Self(6);
}

/// The program that a node runs. The default describes this build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// The number of the release, such as `0.5.0`. It is only shown to people.
    pub name: String,
    /// The oldest cluster version that the release supports.
    pub oldest: ClusterVersion,
    /// The newest cluster version that the release supports.
    pub newest: ClusterVersion,
}

impl Release {
    /// The maximum length of a name, in bytes.
    const NAME_BYTES_MAX: usize = 64;

    /// Whether a node with this release can be a member of a cluster with this version. The name of the release comes
    /// from that node and goes into the layout, so an overlong name is refused here too.
    #[must_use]
    pub fn supports(&self, version: ClusterVersion) -> bool {
        (self.oldest..=self.newest).contains(&version) && self.name.len() <= Self::NAME_BYTES_MAX
    }

    /// Whether a node with this release may have a link. An older one could not decode what it would be sent.
    #[must_use]
    pub fn may_link(&self) -> bool {
        ClusterVersion::BASELINE <= self.newest
    }
}

impl Default for Release {
    fn default() -> Self {
        Self {
            name: env!("CARGO_PKG_VERSION").into(),
            oldest: ClusterVersion::OLDEST,
            newest: ClusterVersion::NEWEST,
        }
    }
}

impl fmt::Display for ClusterVersion {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", self.0)
    }
}
