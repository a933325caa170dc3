//! Releases of kv, and the cluster versions that they support.
//!
//! A node reads everything that its release knows, but writes and sends only what the [`ClusterVersion`] allows. So
//! two releases can share a cluster, and the earlier one can return until an operator raises that version.

use alloc::string::String;
use core::fmt;

use serde::{Deserialize, Serialize};

/// The formats and commands that the members of a cluster may use. It never decreases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct ClusterVersion(pub u16);

impl ClusterVersion {
    /// The first version whose formats are stable.
    pub const FIRST: Self = Self(1);
    /// Adds the recovery from a lost majority.
    pub const RECOVERY: Self = Self(2);
    /// Evens out the shares of members that have the same weight.
    pub const EVEN_SHARES: Self = Self(2);
    /// Adds the checks that members make of each other's folders and replicas.
    pub const CROSS_CHECKS: Self = Self(3);
    /// Evens out what members store, whatever their zones and the number of replicas.
    pub const FAIR_SHARES: Self = Self(3);
    /// Confirms several writes of `eventual` in one message.
    pub const SHARED_CONFIRMATIONS: Self = Self(3);
    /// Deletes ranges and leases of any size.
    pub const LARGE_DELETES: Self = Self(3);
    /// Adds the settings `key_bytes_max` and `transaction_keys_max`.
    pub const LIMIT_SETTINGS: Self = Self(3);
    /// Passes on why a delete of `eventual` cannot find out what it removes.
    pub const DELETE_ERRORS: Self = Self(4);
    /// The oldest version that this release supports.
    pub const OLDEST: Self = Self::FIRST;
    /// The newest version that this release supports. New clusters begin with it.
    pub const NEWEST: Self = Self::DELETE_ERRORS;
}

/// The program that a node runs. The default is this one.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Release {
    /// Its number, such as `0.2.0`. It is only for people.
    pub name: String,
    /// The oldest cluster version that it supports.
    pub oldest: ClusterVersion,
    /// The newest cluster version that it supports.
    pub newest: ClusterVersion,
}

impl Release {
    /// The maximum length of a name, in bytes.
    const NAME_BYTES_MAX: usize = 64;

    /// Whether it can be a member of a cluster with this version.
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
