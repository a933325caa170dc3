//! What a user asks of a search: how to attack, and what to check.
//!
//! A search runs one trial for each of many seeds, all with the same [`Plan`]. In the first phase of a trial, the
//! *nemesis*, the simulator's attacker, injects the chosen [`Faults`]. In the second, all faults end, and the cluster
//! must recover. The [`Requirements`] say which checks are applied.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::str::FromStr;

use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use crate::check::consistency::Property;

/// How to attack a cluster, and what to check. The nemesis chooses every value that is `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The number of rounds: how many times the nemesis injects or repairs faults. It stops early if the run
    /// would have too many actions.
    pub rounds: u32,

    /// The kinds of faults to use.
    pub faults: Faults,

    /// The number of nodes; `None` draws it from the seed.
    pub nodes: Option<u16>,

    /// The number of client operations per second; `None` uses the nemesis's choice.
    pub per_second: Option<u32>,

    /// Whether to change the number of replicas during the run, which moves partitions.
    pub moves: bool,

    /// Whether to vary more than the basics. The seed then also chooses zones, weights and lower built-in limits. The
    /// run gets rarer faults, and *mixed clients*, which send batches, conditional writes, scans and watches.
    pub varied: bool,

    /// How often to change a setting between the rounds; `None` changes settings only in rounds.
    pub settings_every: Option<Micros>,

    /// Settings that stay fixed for the whole run; `None` draws them from the seed and lets them change.
    pub settings: Option<Vec<(Setting, u64)>>,

    /// The guarantees to check.
    pub requirements: Requirements,
}

impl Default for Plan {
    fn default() -> Self {
        Self {
            rounds: 60,
            faults: Faults::ALL,
            nodes: None,
            per_second: None,
            moves: false,
            varied: false,
            settings_every: None,
            settings: None,
            requirements: Requirements::default(),
        }
    }
}

/// The guarantees that a run must keep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirements {
    /// The consistency guarantees that the history is checked against.
    pub properties: Vec<Property>,

    /// Whether to run the second phase. It checks that the cluster recovers, that every request is answered
    /// in time, and that the state of all nodes is consistent.
    pub recovers: bool,
}

impl Default for Requirements {
    fn default() -> Self {
        Self { properties: Property::ALL.to_vec(), recovers: true }
    }
}

/// The kinds of faults that a search can include or leave out. `docs/simulate.md` describes them.
pub const KINDS: [&str; 10] =
    ["crash", "pause", "wipe", "cut", "loss", "disk", "drift", "settings", "members", "rollback"];

/// A set of kinds of faults, with one bit for each kind. Its text form is a list of names, separated by commas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Faults(u16);

impl Faults {
    /// All kinds of faults.
    pub const ALL: Self = Self(u16::MAX);

    /// Whether the set includes the kind with this name.
    #[must_use]
    pub fn contains(self, kind: &str) -> bool {
        bit_of(kind).is_ok_and(|bit| self.0 & bit != 0)
    }

    /// The same set without the kind with this name. An unknown name removes nothing.
    #[must_use]
    pub fn without(self, kind: &str) -> Self {
        Self(self.0 & !bit_of(kind).unwrap_or(0))
    }
}

impl FromStr for Faults {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let mut bits = 0;
        for kind in text.split(',') {
            bits |= bit_of(kind.trim())?;
        }
        Ok(Self(bits))
    }
}

/// The bit that stands for a kind in `Faults`, by its place in `KINDS`.
fn bit_of(kind: &str) -> Result<u16, String> {
    match KINDS.iter().position(|known| *known == kind) {
        Some(place) => Ok(1 << place),
        None => Err(format!("{kind:?} is not a kind of fault; the kinds are {}", KINDS.join(", "))),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_kind_is_refused_with_a_list_of_all_kinds() {
        let faults: Faults = "crash, wipe".parse().unwrap();
        let chosen = KINDS.into_iter().filter(|kind| faults.contains(kind));
        assert_eq!(chosen.collect::<Vec<_>>(), ["crash", "wipe"]);
        assert!(KINDS.into_iter().all(|kind| Faults::ALL.contains(kind)));
        for wrong in ["", "crash,", "flood", "20"] {
            let error = wrong.parse::<Faults>().unwrap_err();
            assert!(error.contains("the kinds are crash, pause, wipe, cut, loss, disk"), "{error}");
        }
    }
}
