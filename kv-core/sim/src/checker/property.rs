//! Properties: what a person can choose to check. Each property selects a checker, which checks one or more
//! guarantees.
//!
//! With some settings, the store does not guarantee every property ([`Property::is_guaranteed`]). Only the
//! strong keyspace can be linearizable, because the eventual one returns concurrent writes as siblings.

use kv_core::model::auth::Keyspace;

use super::{Operation, Verdict, causal, linearizability, sessions, versions};

/// A property of histories that can be checked.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Property {
    /// An operation sees everything that was known before it began ([`versions::check_overlapping`]).
    Latest,
    /// No client sees less than it wrote or saw before ([`sessions::check`]).
    Sessions,
    /// Dots are unique, failed writes have no effect, and valid requests are accepted ([`versions::check`]).
    Sound,
    /// A single order of all operations on a key explains every answer ([`linearizability::check`]).
    Linearizable,
    /// No client sees an effect without its cause ([`causal::check`]).
    Causal,
}

impl Property {
    /// All properties.
    pub const ALL: [Self; 5] =
        [Self::Latest, Self::Sessions, Self::Sound, Self::Linearizable, Self::Causal];

    /// The name of the property in all user interfaces.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Latest => "latest",
            Self::Sessions => "sessions",
            Self::Sound => "sound",
            Self::Linearizable => "linearizable",
            Self::Causal => "causal",
        }
    }

    /// The property with this name.
    #[must_use]
    pub fn of_name(name: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|property| property.name() == name)
    }

    /// Whether the store guarantees this property. `quorums_overlap` says whether R + W > N.
    #[must_use]
    pub fn is_guaranteed(self, quorums_overlap: bool) -> bool {
        match self {
            Self::Latest | Self::Sessions => quorums_overlap,
            Self::Sound | Self::Linearizable | Self::Causal => true,
        }
    }

    /// Whether a check of only the latest operations is meaningful. The other properties may depend on much
    /// older operations.
    #[must_use]
    pub fn allows_partial_history(self) -> bool {
        matches!(self, Self::Latest | Self::Sessions)
    }

    /// The keyspace that it applies to.
    #[must_use]
    pub fn keyspace(self) -> Keyspace {
        match self {
            Self::Latest | Self::Sessions | Self::Sound => Keyspace::Eventual,
            Self::Linearizable => Keyspace::Strong,
            Self::Causal => Keyspace::Causal,
        }
    }

    /// Checks whether a history has this property.
    #[must_use]
    pub fn check(self, history: &[Operation]) -> Verdict {
        match self {
            Self::Latest => versions::check_overlapping(history),
            Self::Sessions => sessions::check(history),
            Self::Sound => versions::check(history),
            Self::Causal => causal::check(history),
            Self::Linearizable => {
                linearizability::check(history, linearizability::Bounds::default())
            }
        }
    }
}
