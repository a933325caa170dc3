//! The parts of a stage. Each owns its state, and learns what happens by looking at the [`cluster::Cluster`].
//!
//! None of them knows the stage, which calls them in turn and passes on what they return.

pub(crate) mod answer;
pub(crate) mod checkers;
pub(crate) mod clients;
pub(crate) mod cluster;
mod copies;
pub(crate) mod explanation;
pub(crate) mod faults;
pub(crate) mod finding;
pub(crate) mod gate;
pub(crate) mod knobs;
mod labels;
pub(crate) mod members;
pub(crate) mod messages;
pub(crate) mod meter;
pub(crate) mod pace;
pub(crate) mod setup;
pub(crate) mod sliders;
pub(crate) mod story;
