//! The rules of the core that a challenge can switch off. That takes a build with the feature `bugs`.

use kv_core::injected_bugs::Bug;
use kv_sim::ActionRefused;
use serde::Deserialize;
use tsify::Tsify;

use crate::words::listed;

/// The core against which a challenge is played.
#[derive(Clone, Copy, Debug, PartialEq, Deserialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Core {
    /// The one that the challenge asks for, which may lack a rule.
    AsWritten,
    /// One with all rules.
    Correct,
}

pub(super) struct Rule {
    name: &'static str,
    pub(super) text: &'static str,
    /// The bug that switches it off.
    pub(super) bug: Bug,
}

static RULES: [Rule; 5] = [
    Rule {
        name: "sync_before_ok",
        text: "A replica says “ok” only once the write is on its disk.",
        bug: Bug::AcknowledgeBeforeSync,
    },
    Rule {
        name: "write_quorum",
        text: "A write waits for W copies, not for one fewer.",
        bug: Bug::QuorumOneTooSmall,
    },
    Rule {
        name: "read_index",
        text: "Before a read is answered, a majority must confirm that the leader still leads.",
        bug: Bug::ReadUnconfirmed,
    },
    Rule {
        name: "majority",
        text: "Elections and commits need more than half of the voters.",
        bug: Bug::MajorityOneTooSmall,
    },
    Rule {
        name: "own_term",
        text: "A leader commits an older entry only together with one of its own term.",
        bug: Bug::OldTermCommitted,
    },
];

impl Rule {
    pub(super) fn named(name: &str) -> Result<&'static Self, ActionRefused> {
        RULES.iter().find(|rule| rule.name == name).ok_or_else(|| {
            let all = listed(&RULES.each_ref().map(|rule| rule.name.into()));
            ActionRefused(format!("there is no rule named {name}; there are {all}"))
        })
    }
}

/// Injects a bug, if any, into all nodes that run during some work.
#[cfg(feature = "bugs")]
pub(super) fn with_bug<T>(bug: Option<Bug>, work: impl FnOnce() -> T) -> T {
    kv_core::injected_bugs::inject(bug);
    let result = work();
    kv_core::injected_bugs::inject(None);
    result
}

#[cfg(not(feature = "bugs"))]
pub(super) fn with_bug<T>(bug: Option<Bug>, work: impl FnOnce() -> T) -> T {
    assert!(bug.is_none(), "a game with a bug does not begin in this build");
    work()
}
