//! The state of a run, in parts. Each owns its state, and learns what happens by looking at the [`Cluster`].
//!
//! None of them knows the stage, which calls them in turn and tells the claims that they return.

pub(crate) mod answer;
pub(crate) mod answer_anomalies;
mod asking;
pub(crate) mod checkers;
pub(crate) mod click_actions;
pub(crate) mod clients;
mod cluster;
pub(crate) mod commits;
mod copies;
mod disks;
pub(crate) mod events;
pub(crate) mod faults;
mod first_reads;
mod founding;
mod habits;
mod held_messages;
pub(crate) mod keyspace;
mod labels;
mod loader;
mod members;
mod messages;
pub(crate) mod meter;
mod objects;
mod pace;
mod pinned_sliders;
mod promises;
pub(crate) mod purposes;
mod regions;
pub(crate) mod rules;
pub(crate) mod setup;
mod sight;
mod slider_definitions;
mod sliders;
mod story;

pub(crate) use self::asking::Asking;
pub(crate) use self::checkers::Checkers;
pub(crate) use self::clients::{Client, Clients};
pub(crate) use self::cluster::{Cluster, SMALL};
pub(crate) use self::commits::Commits;
pub(crate) use self::disks::{Disks, Holdings};
pub(crate) use self::faults::{Fault, Faults};
pub(crate) use self::held_messages::Handling;
pub(crate) use self::loader::Loader;
pub(crate) use self::members::Members;
pub(crate) use self::messages::Messages;
pub(crate) use self::meter::Meter;
pub(crate) use self::pace::Pace;
pub(crate) use self::pinned_sliders::{Pin, Pins};
pub(crate) use self::promises::Promises;
pub(crate) use self::purposes::{Order, Purposes};
pub(crate) use self::setup::Extra;
pub(crate) use self::sight::Sight;
pub(crate) use self::slider_definitions::Knob;
pub(crate) use self::story::Story;
