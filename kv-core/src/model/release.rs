//! Releases of kv, and the cluster versions that they support.
//!
//! A *release* is a version of the program. The [`ClusterVersion`] is a number that all members share, and that decides
//! which formats they use. A node reads everything that its release knows, but writes and sends only what the cluster
//! version allows. So two releases can share a cluster during an upgrade, and a node can go back to the earlier release
//! until an operator raises the cluster version.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

/// The formats and commands that the members of a cluster may use. It never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterVersion(pub u16);

/// Each feature has a constant for the first version in which nodes may use it.
impl ClusterVersion {
    /// Lets an owner of `eventual` ask all members what they hold of a partition.
    pub const CENSUS: Self = Self(5);
    /// Lets a session of `strong` remember a digest of each request, and answers of any size. Also lets a shard end an
    /// old session to make room for a new one.
    pub const CHECKED_SESSIONS: Self = Self(5);
    /// Lets a replica of `causal` copy its new partitions from one source, and only their keys from the others.
    pub const COPIES_WITH_KEYS: Self = Self(5);
    /// Lets a shard of `strong` store a large value apart from the record of its key.
    pub const LARGE_VALUES: Self = Self(5);
    /// Lets the event ids of `strong` and the cursors of backups name their cluster.
    pub const MARKED_POSITIONS: Self = Self(5);
    /// Lets each partition of `eventual` move by itself, and its sender compare Merkle trees with the receiver.
    pub const PARTITION_MOVES: Self = Self(5);
    /// Lets the scans and watches of `eventual` send each value only once. The proxy of 0.4.0 needs a second copy.
    pub const VALUES_ONCE: Self = Self(5);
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
    /// The oldest version that this release supports.
    pub const OLDEST: Self = Self(4);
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
