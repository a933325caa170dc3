//! Who makes a request, and the rules by which a node checks that.
//!
//! A shell verifies the signature of a token or certificate, and names the [`Caller`]. The core then looks up what
//! that caller may do.

use alloc::sync::Arc;

use serde::{Deserialize, Serialize};

use super::{Auth, Hidden};
use crate::model::time::{Micros, Wall};

/// On whose behalf a request is made.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum Caller {
    /// A client without a token.
    #[default]
    Anonymous,
    /// A user with a token or a certificate.
    User(Identity),
    /// The shell itself, which needs no rights.
    Node,
}

/// What a token or certificate with a correct signature says.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// The name of the user.
    pub name: Arc<str>,
    /// The user's signing key when the signature was verified. A new password replaces that key, and so makes this
    /// identity invalid.
    pub key: Hidden<[u8; 32]>,
    /// When the token or certificate expires.
    pub expires: Wall,
}

impl Identity {
    /// Whether the identity has not expired, and its user still has the same key.
    #[must_use]
    pub fn is_valid(&self, auth: &Auth, now: Wall) -> bool {
        auth.users.get(&*self.name).is_some_and(|user| user.key == self.key) && now < self.expires
    }
}

/// How a node enforces users and roles.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct AccessRules {
    /// For how long after a change of users or roles the node may still serve keys by the old ones.
    pub rights_delay: Micros,
    /// Whether links between nodes need the cluster secret. If not, the cluster cannot begin to require tokens.
    pub has_secret: bool,
}

impl AccessRules {
    /// The value of `rights_delay` that means no limit. The node then serves keys even if the metadata group has never
    /// confirmed that the node's copy of the users is current.
    pub const UNLIMITED: Micros = Micros(u64::MAX);
}

impl Default for AccessRules {
    fn default() -> Self {
        Self { rights_delay: Micros::from_millis(60_000), has_secret: true }
    }
}
