//! The kinds of faults, so that users can choose which ones a search injects.

/// Declares an enum from a table of its variants and their names, so that a new kind is one line.
macro_rules! named_kinds {
    ($(#[$meta:meta])* pub enum $type:ident { $($(#[$doc:meta])* $kind:ident = $name:literal,)* }) => {
        $(#[$meta])*
        pub enum $type { $($(#[$doc])* $kind,)* }

        impl $type {
            /// All kinds, in the order in which they are listed for users.
            pub const ALL: [Self; [$($name),*].len()] = [$(Self::$kind),*];

            /// The name that users see.
            #[must_use]
            pub fn name(self) -> &'static str {
                match self { $(Self::$kind => $name,)* }
            }
        }
    };
}

pub mod count;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::str::FromStr;

use crate::testbed::action::Action;

named_kinds! {
    /// A kind of fault that a search can include or leave out.
    #[derive(Clone, Copy, Debug, PartialEq, Eq)]
    pub enum Fault {
        /// Nodes lose power and restart.
        Crash = "crash",
        /// Processes stop for a while.
        Pause = "pause",
        /// Nodes lose their disks.
        Wipe = "wipe",
        /// Links are cut, or the network is partitioned.
        Cut = "cut",
        /// Messages are lost, delayed, duplicated or reordered, on some links or on all.
        Loss = "loss",
        /// Disks are full or slow, create no files, fail to sync, flip bits, or read from the wrong place.
        Disk = "disk",
        /// Clocks run too fast or too slow, or jump.
        Drift = "drift",
        /// An operator changes settings.
        Settings = "settings",
        /// Members are removed from the cluster and replaced by new ones.
        Members = "members",
        /// Folders or files return to earlier images, or files lose their ends.
        Rollback = "rollback",
    }
}

impl Fault {
    /// The kind of fault that an action injects; `None` for repairs and requests of clients.
    #[must_use]
    pub fn of(action: &Action) -> Option<Self> {
        match action {
            Action::Crash { .. } | Action::Stop { .. } => Some(Self::Crash),
            Action::Pause { .. } => Some(Self::Pause),
            Action::Wipe { .. } => Some(Self::Wipe),
            Action::Cut { .. } | Action::Partition { .. } => Some(Self::Cut),
            Action::Network(_)
            | Action::Link { own: Some(_), .. }
            | Action::Bandwidth { per_second: 1.., .. }
            | Action::Lose { .. }
            | Action::Delay { .. }
            | Action::Reschedule { .. } => Some(Self::Loss),
            Action::Fill { .. }
            | Action::Exhaust { .. }
            | Action::Slow { .. }
            | Action::Flip { .. }
            | Action::FailSync { .. }
            | Action::Misread { .. } => Some(Self::Disk),
            Action::Drift { .. } | Action::Jump { .. } => Some(Self::Drift),
            Action::TakeImage { .. } | Action::Revert { .. } | Action::Shorten { .. } => {
                Some(Self::Rollback)
            }
            Action::Set { .. } => Some(Self::Settings),
            Action::Remove { .. } | Action::Reshard { .. } | Action::AddReplica { .. } => {
                Some(Self::Members)
            }
            Action::Restart { .. }
            | Action::Resume { .. }
            | Action::Reconnect { .. }
            | Action::Heal
            | Action::Link { own: None, .. }
            | Action::Free { .. }
            | Action::Workload(_)
            | Action::CausalShare(_)
            | Action::Vary
            | Action::Add
            | Action::Arrange(_)
            | Action::MixedClients(_)
            | Action::WorstCrashes
            | Action::Bandwidth { per_second: 0, .. }
            | Action::Client { .. } => None,
        }
    }
}

/// A set of kinds of faults. Its text form is a list of names, separated by commas.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Faults(u16);

impl Faults {
    /// All kinds of faults.
    pub const ALL: Self = Self(u16::MAX);

    /// Whether the set includes this kind.
    #[must_use]
    pub fn contains(self, fault: Fault) -> bool {
        self.0 >> (fault as u16) & 1 == 1
    }

    /// The same set without this kind.
    #[must_use]
    pub fn without(self, fault: Fault) -> Self {
        Self(self.0 & !(1 << (fault as u16)))
    }

    /// Whether an action is allowed: it injects a fault of this set, or none.
    #[must_use]
    pub fn allow(self, action: &Action) -> bool {
        Fault::of(action).is_none_or(|fault| self.contains(fault))
    }
}

impl FromIterator<Fault> for Faults {
    fn from_iter<T: IntoIterator<Item = Fault>>(faults: T) -> Self {
        Self(faults.into_iter().fold(0, |all, fault| all | 1 << (fault as u16)))
    }
}

impl FromStr for Faults {
    type Err = String;

    fn from_str(text: &str) -> Result<Self, String> {
        let kind = |name: &str| {
            let found = Fault::ALL.into_iter().find(|fault| fault.name() == name);
            found.ok_or_else(|| {
                let known: Vec<&str> = Fault::ALL.iter().map(|fault| fault.name()).collect();
                format!("{name:?} is not a kind of fault; the kinds are {}", known.join(", "))
            })
        };
        text.split(',').map(|name| kind(name.trim())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unknown_kind_is_refused_with_a_list_of_all_kinds() {
        let faults: Faults = "crash, wipe".parse().unwrap();
        let chosen = Fault::ALL.into_iter().filter(|fault| faults.contains(*fault));
        assert_eq!(chosen.collect::<Vec<_>>(), [Fault::Crash, Fault::Wipe]);
        assert!(Fault::ALL.into_iter().all(|fault| Faults::ALL.contains(fault)));
        for wrong in ["", "crash,", "flood", "20"] {
            let error = wrong.parse::<Faults>().unwrap_err();
            assert!(error.contains("the kinds are crash, pause, wipe, cut, loss, disk"), "{error}");
        }
    }
}
