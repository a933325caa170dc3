//! Users and roles, and what they may do.
//!
//! [`Auth`] is part of the layout, the description of the cluster that every member has. So each change of the users
//! goes through the Raft group that keeps the layout, the metadata group.
//!
//! A user has roles, and a role is a list of [`Grant`]s for ranges of keys. This is the model of etcd, with a keyspace
//! added. Grants only allow something; none can forbid what another one allows. The module [`crate::model::request`]
//! defines which rights each request needs.

mod caller;
mod change;
mod range;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use serde::{Deserialize, Serialize};

pub use caller::{AccessRules, Caller, Identity};
pub use change::{AuthChange, BYTES_MAX, NAME_BYTES};
pub use range::KeyRange;

use crate::model::Keyspace;

/// The role that allows everything. It always exists.
pub const ROOT: &str = "root";

/// The role that allows viewing the state of the cluster: members, settings, status and metrics. It always
/// exists.
pub const VIEW: &str = "view";

/// The users and roles of a cluster.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Auth {
    /// Whether clients must authenticate. If not, a client without a token may do everything.
    pub enabled: bool,
    /// The users, by name.
    pub users: BTreeMap<String, User>,
    /// The roles, by name, except for [`ROOT`] and [`VIEW`].
    pub roles: BTreeMap<String, Vec<Grant>>,
}

/// A person or program that may use the cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct User {
    /// The hash of the password, as text that the core stores but does not interpret. Without a password, the user can
    /// only use tokens.
    pub password: Option<Hidden<String>>,
    /// The key that signs the user's tokens. A new key invalidates all earlier tokens.
    pub key: Hidden<[u8; 32]>,
    /// The roles of the user.
    pub roles: BTreeSet<String>,
}

/// A secret value, which `Debug` does not print.
#[derive(Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Hidden<T>(pub T);

impl<T> fmt::Debug for Hidden<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("hidden")
    }
}

/// What a role allows for a range of keys.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Grant {
    /// Where the grant applies. The same keys in other keyspaces are not covered.
    pub keyspace: Keyspace,
    /// The range of keys.
    pub keys: KeyRange,
    /// Whether the keys may be read.
    pub read: bool,
    /// Whether the keys may be written and deleted.
    pub write: bool,
}

/// What a user may do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Rights<'a> {
    /// Everything.
    All,
    /// What the roles of the user allow.
    Some {
        /// What is allowed for keys.
        grants: Vec<&'a Grant>,
        /// Whether viewing the state of the cluster is allowed.
        views: bool,
    },
}

impl Auth {
    /// What a user may do. An unknown user may do nothing.
    #[must_use]
    pub fn rights_of(&self, user: &str) -> Rights<'_> {
        let Some(user) = self.users.get(user) else { return Rights::none() };
        if user.roles.contains(ROOT) {
            return Rights::All;
        }
        Rights::Some {
            grants: user.roles.iter().filter_map(|role| self.roles.get(role)).flatten().collect(),
            views: user.roles.contains(VIEW),
        }
    }
}

impl Rights<'_> {
    /// No rights at all.
    #[must_use]
    pub const fn none() -> Self {
        Self::Some { grants: Vec::new(), views: false }
    }

    /// Whether changing settings, members, users and roles is allowed.
    #[must_use]
    pub fn administers(&self) -> bool {
        *self == Self::All
    }

    /// Whether viewing the state of the cluster is allowed.
    #[must_use]
    pub fn views(&self) -> bool {
        matches!(self, Self::All | Self::Some { views: true, .. })
    }

    /// Whether reading every key of a range is allowed.
    #[must_use]
    pub fn reads(&self, keyspace: Keyspace, keys: &KeyRange) -> bool {
        self.covers(keys, |grant| grant.keyspace == keyspace && grant.read)
    }

    /// Whether writing every key of a range is allowed.
    #[must_use]
    pub fn writes(&self, keyspace: Keyspace, keys: &KeyRange) -> bool {
        self.covers(keys, |grant| grant.keyspace == keyspace && grant.write)
    }

    /// Whether writing at least one key is allowed.
    #[must_use]
    pub fn writes_something(&self, keyspace: Keyspace) -> bool {
        match self {
            Self::All => true,
            Self::Some { grants, .. } => {
                grants.iter().any(|grant| grant.keyspace == keyspace && grant.write)
            }
        }
    }

    /// Whether reading or writing at least one key is allowed.
    #[must_use]
    pub fn uses(&self, keyspace: Keyspace) -> bool {
        let ranges = self.ranges(|grant| grant.keyspace == keyspace);
        // `None` stands for `Rights::All`.
        ranges.is_none_or(|ranges| !ranges.is_empty())
    }

    /// The key ranges of the grants for which `applies` is true. `None` if everything is allowed.
    pub fn ranges(&self, applies: impl Fn(&Grant) -> bool) -> Option<Vec<KeyRange>> {
        let Self::Some { grants, .. } = self else { return None };
        Some(grants.iter().filter(|grant| applies(grant)).map(|grant| grant.keys.clone()).collect())
    }

    /// Whether the grants for which `applies` is true together contain every key of a range.
    fn covers(&self, keys: &KeyRange, applies: impl Fn(&Grant) -> bool) -> bool {
        let Self::Some { grants, .. } = self else { return true };
        let ranges = grants.iter().filter(|grant| applies(grant)).map(|grant| &grant.keys);
        keys.is_covered_by(&ranges.collect::<Vec<_>>())
    }
}
