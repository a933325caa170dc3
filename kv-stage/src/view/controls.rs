//! The definitions of the web playground's sliders and of its command line, without the state of any cluster.
//!
//! The *console* is the same page connected to real nodes. It does not load this crate as WebAssembly, so it gets these
//! definitions at build time.

use kv_core::model::version::Context;
use serde::Serialize;
use tsify::Tsify;

use crate::run::SliderDefinition;
use crate::run::terminal::{COMMANDS, FLAGS, HELP};
use crate::scene::{Slider, Spelling};

/// The definitions of the controls.
#[derive(Debug, Serialize, Tsify)]
pub struct Controls {
    /// Each slider with all values that it ever offers.
    pub sliders: Vec<Slider>,
    /// The commands of the command line.
    pub commands: Vec<Spelling>,
    /// The options that take no value.
    pub flags: Vec<&'static str>,
    /// What `kv help` prints.
    pub help: &'static str,
    /// The context of a client that has seen nothing of a key in `eventual`.
    pub empty_context: String,
}

/// Collects the definitions.
#[must_use]
pub fn controls() -> Controls {
    Controls {
        sliders: SliderDefinition::all().map(|slider| slider.offering(&slider.scale())).collect(),
        commands: COMMANDS.into(),
        flags: FLAGS.into(),
        help: HELP,
        empty_context: Context::default().to_text(),
    }
}
