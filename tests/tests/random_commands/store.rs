//! The model of a cluster's data: the states in which each key may be.
//!
//! A key has the values of its last confirmed write. A write whose outcome is unknown may take effect at any later
//! time, so it stays possible for the rest of the run. All values differ, so that hides few faults.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::{self, Debug, Formatter};
use std::ops::Not;

/// A keyspace, or other data that the model treats like one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Space {
    Eventual,
    Causal,
    Strong,
    /// The keys are the names of the settings.
    Settings,
    /// The keys are the ids of the leases, and their values are empty.
    Leases,
}

impl Space {
    pub(super) const KEYSPACES: [Self; 3] = [Self::Eventual, Self::Causal, Self::Strong];

    pub(super) fn name(self) -> String {
        format!("{self:?}").to_lowercase()
    }

    pub(super) fn at(self, key: &str) -> Place {
        Place { space: self, key: key.to_owned() }
    }
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Place {
    pub(super) space: Space,
    pub(super) key: String,
}

impl Debug for Place {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        write!(formatter, "{:?} in {}", self.key, self.space.name())
    }
}

/// What ends a value. No lifetime is short enough to pass during a run.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Lifetime {
    Unlimited,
    Limited,
    Lease(String),
}

#[derive(Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Value {
    pub(super) text: String,
    pub(super) lifetime: Lifetime,
}

impl Value {
    pub(super) fn expires(&self) -> bool {
        self.lifetime != Lifetime::Unlimited
    }
}

impl Debug for Value {
    fn fmt(&self, formatter: &mut Formatter<'_>) -> fmt::Result {
        match &self.lifetime {
            Lifetime::Unlimited => write!(formatter, "{:?}", self.text),
            Lifetime::Limited => write!(formatter, "{:?} with a lifetime", self.text),
            Lifetime::Lease(id) => write!(formatter, "{:?} with lease {id}", self.text),
        }
    }
}

/// The state of a key: no value, one, or siblings.
pub(super) type Values = BTreeSet<Value>;

/// The keys that a read has found.
pub(super) type Contents = BTreeMap<Place, Values>;

/// The state of a key with this one value, which lasts for ever.
pub(super) fn just(text: &str) -> Values {
    Values::from([Value { text: text.to_owned(), lifetime: Lifetime::Unlimited }])
}

/// The values as an import or a restore writes them: a lease becomes a lifetime.
pub(super) fn without_leases(values: &Values) -> Values {
    let detach = |value: &Value| match value.lifetime {
        Lifetime::Lease(_) => Value { text: value.text.clone(), lifetime: Lifetime::Limited },
        Lifetime::Unlimited | Lifetime::Limited => value.clone(),
    };
    values.iter().map(detach).collect()
}

/// Whether something holds in none, some or all of the possible states.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Truth {
    #[default]
    No,
    Maybe,
    Yes,
}

impl From<bool> for Truth {
    fn from(holds: bool) -> Self {
        if holds { Self::Yes } else { Self::No }
    }
}

impl Not for Truth {
    type Output = Self;

    fn not(self) -> Self {
        match self {
            Self::No => Self::Yes,
            Self::Maybe => Self::Maybe,
            Self::Yes => Self::No,
        }
    }
}

/// A change of one key. Without values, it is a delete.
#[derive(Clone, Debug)]
pub(super) struct Write {
    pub(super) place: Place,
    pub(super) values: Values,
    /// The values that a context has seen, which are then the only ones to be replaced.
    pub(super) replaces_only: Option<Values>,
    /// False if the model cannot tell whether the write happens.
    pub(super) is_certain: bool,
}

impl Write {
    pub(super) fn new(place: Place, values: Values) -> Self {
        Self { place, values, replaces_only: None, is_certain: true }
    }

    pub(super) fn delete(place: Place) -> Self {
        Self::new(place, Values::new())
    }

    pub(super) fn uncertain(self) -> Self {
        Self { is_certain: false, ..self }
    }
}

/// The possible states of one key.
#[derive(Clone, Debug, Default)]
struct Entry {
    confirmed: Values,
    unconfirmed: BTreeSet<Values>,
}

impl Entry {
    fn states(&self) -> impl Iterator<Item = &Values> {
        [&self.confirmed].into_iter().chain(&self.unconfirmed)
    }

    fn allows(&self, space: Space, found: &Values) -> bool {
        if self.states().any(|state| state == found) {
            return true;
        }

        // In `eventual`, a late write may stand beside the values that it has not seen.
        let may_mix = space == Space::Eventual && !self.unconfirmed.is_empty();
        let is_known = |value| self.states().any(|state| state.contains(value));
        may_mix && !found.is_empty() && found.iter().all(is_known)
    }
}

#[derive(Clone, Debug, Default)]
pub(super) struct Store {
    entries: BTreeMap<Place, Entry>,
    /// A grant had an unknown outcome, so a lease may exist whose id nobody was told.
    pub(super) may_have_unnamed_lease: bool,
}

impl Store {
    pub(super) fn with(contents: Contents) -> Self {
        let mut store = Self::default();
        for (place, values) in contents {
            store.apply(Write::new(place, values));
        }
        store
    }

    pub(super) fn apply(&mut self, write: Write) {
        let entry = self.entries.entry(write.place).or_default();
        if !write.is_certain {
            entry.unconfirmed.insert(write.values);
            return;
        }
        let Some(replaced) = write.replaces_only else {
            entry.confirmed = write.values;
            return;
        };

        // A late write may have replaced the values that this one leaves.
        if !entry.unconfirmed.is_empty() {
            entry.unconfirmed.insert(write.values.clone());
        }
        entry.confirmed.retain(|value| !replaced.contains(value));
        entry.confirmed.extend(write.values);
    }

    /// Whether a key has a value that meets a condition.
    pub(super) fn has(&self, place: &Place, condition: impl Fn(&Value) -> bool) -> Truth {
        let entry = self.entry(place);
        let holds = |state: &Values| state.iter().any(&condition);
        if entry.states().all(holds) {
            Truth::Yes
        } else if entry.states().any(holds) {
            Truth::Maybe
        } else {
            Truth::No
        }
    }

    pub(super) fn exists(&self, place: &Place) -> Truth {
        self.has(place, |_| true)
    }

    pub(super) fn is_certain(&self, place: &Place) -> bool {
        self.entry(place).unconfirmed.is_empty()
    }

    /// Whether any keyspace has a key.
    pub(super) fn has_keys(&self) -> Truth {
        let keys = self.entries.keys().filter(|place| Space::KEYSPACES.contains(&place.space));
        keys.map(|place| self.exists(place)).max().unwrap_or(Truth::No)
    }

    /// The writes that copy all keys into another store.
    pub(super) fn copies(&self) -> Vec<Write> {
        let mut writes = Vec::new();
        for (place, entry) in &self.entries {
            for state in entry.states().filter(|state| !state.is_empty()) {
                let write = Write::new(place.clone(), without_leases(state));
                writes.push(Write { is_certain: self.is_certain(place), ..write });
            }
        }
        writes.retain(|write| Space::KEYSPACES.contains(&write.place.space));
        writes
    }

    /// Requires that a read of the keys in `range` can have found exactly these.
    pub(super) fn check(
        &self,
        found: &Contents,
        range: impl Fn(&Place) -> bool,
    ) -> Result<(), String> {
        if let Some(place) = found.keys().find(|place| !range(place)) {
            return Err(format!("{place:?} was not asked for"));
        }

        for place in self.entries.keys().filter(|place| range(place)).chain(found.keys()) {
            let is_unnamed = place.space == Space::Leases && !self.entries.contains_key(place);
            if is_unnamed && self.may_have_unnamed_lease {
                continue;
            }
            let entry = self.entry(place);
            let values = found.get(place).cloned().unwrap_or_default();
            if !entry.allows(place.space, &values) {
                let states: Vec<_> = entry.states().collect();
                return Err(format!("{place:?} is {values:?}, but can only be one of {states:?}"));
            }
        }
        Ok(())
    }

    /// Requires that `range` can have this many keys.
    pub(super) fn check_count(
        &self,
        count: usize,
        range: impl Fn(&Place) -> bool,
    ) -> Result<(), String> {
        let places = || self.entries.keys().filter(|place| range(place));
        let least = places().filter(|place| self.exists(place) == Truth::Yes).count();
        let most = places().filter(|place| self.exists(place) != Truth::No).count();
        if (least..=most).contains(&count) {
            return Ok(());
        }
        Err(format!("it counts {count} keys, but the model has {least} to {most}"))
    }

    fn entry(&self, place: &Place) -> Entry {
        self.entries.get(place).cloned().unwrap_or_default()
    }
}
