//! The two ways in which `cargo xtask test` and `cargo xtask soak` divide the tests.
//!
//! An `Area` says what is tested, and a `Tier` says how thoroughly. A run has one tier, and one area or all of them.
//! The tier also decides how kv and the web playground (the *page*) are built for the tests.

use std::fmt;

use clap::ValueEnum;

use crate::page::{Optimization, Profile};

/// A part of the tests that can run by itself.
#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum Area {
    /// storage, Raft and the protocols of the core
    Core,
    /// simulated clusters, scripts, checkers and injected bugs
    Sim,
    /// lessons, sliders, sentences and diagrams, without a browser
    Stage,
    /// the unit tests and examples of all crates
    Unit,
    /// the core as WebAssembly
    Wasm,
    /// the TypeScript of the page
    Page,
    /// the JavaScript client, on simulated and scripted nodes
    Js,
    /// real nodes, their APIs and the command line
    Nodes,
    /// the built page in Chromium
    Browser,
}

/// How thorough a run is. Each tier includes the one before it.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Tier {
    /// The Rust tests that are not ignored, and the browser tests with the tag `@quick`, on the builds of `play`.
    Quick,
    /// All tests, with an optimized core and the page as it is published.
    Full,
    /// All tests with all their seeds, variants and data.
    Soak,
}

impl Area {
    /// Whether the area's tests wait for real timers. Such tests may fail if they must wait for the processor too.
    pub(super) fn uses_clocks(self) -> bool {
        matches!(self, Self::Unit | Self::Nodes | Self::Browser)
    }

    /// What the area tests, from the help of the command line.
    pub(super) fn subject(self) -> String {
        let help = self.to_possible_value().and_then(|value| value.get_help().cloned());
        help.unwrap_or_default().to_string()
    }

    /// Describes the tests that `tier` adds to this area, compared with the tier before it. The summary of a run prints
    /// this text for the next tier, to show what has not been tested.
    pub(super) fn added_by(self, tier: Tier) -> &'static str {
        let (full, soak) = match self {
            Self::Core => ("long attacks on storage and Raft", "a search for every Raft bug"),
            Self::Sim => ("many seeds, drills, injected bugs", "20,000 seeds, and the fuzzer"),
            Self::Stage => ("every lesson and slider", "more seeds and clicks"),
            Self::Unit => ("slow tests, generated code, linters", "the packed crates"),
            Self::Wasm => ("wasm-pack, Chromium, no_std", "200 runs instead of 40"),
            Self::Page => ("", ""),
            Self::Js => ("the simulator as it is published", ""),
            Self::Nodes => {
                ("faults, load, clients, Prometheus", "more data, an upgrade, containers")
            }
            Self::Browser => ("every screen, accessibility", "every lesson, size and theme"),
        };
        if tier == Tier::Soak { soak } else { full }
    }
}

impl fmt::Display for Area {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&format!("{self:?}").to_lowercase())
    }
}

impl Tier {
    /// The words after `cargo xtask` that run this tier.
    pub(crate) fn command(self) -> &'static str {
        match self {
            Self::Quick => "test",
            Self::Full => "test --full",
            Self::Soak => "soak",
        }
    }

    /// The next more thorough tier.
    pub(super) fn next(self) -> Option<Self> {
        match self {
            Self::Quick => Some(Self::Full),
            Self::Full => Some(Self::Soak),
            Self::Soak => None,
        }
    }

    /// The Cargo profile of `kv` and the Rust tests. `Search` is optimized, but keeps assertions and overflow checks.
    pub(super) fn profile(self) -> Profile {
        if self == Self::Quick { Profile::Debug } else { Profile::Search }
    }

    /// How the page is built.
    pub(super) fn optimization(self) -> Optimization {
        if self == Self::Quick { Optimization::Quick } else { Optimization::Full }
    }

    /// The environment variable that tells tests to run at their full size, if they should.
    pub(super) fn size_variable(self) -> Option<(&'static str, &'static str)> {
        (self == Self::Soak).then_some(("KV_SOAK", "1"))
    }
}
