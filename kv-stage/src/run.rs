//! The state of one simulated run on the web page: a [`Cluster`], and the *observers* that each follow one aspect of
//! it. For example, [`Clients`] follows the requests of the clients that are drawn, and [`Messages`] the network.
//!
//! Each observer owns its state, and learns what happens by looking at the cluster. The `Stage` in `play/stage.rs` owns
//! all observers, and calls them in order as time passes. An observer may return a `Claim`: a statement such as "n2
//! crashed", which the page prints below the cluster. All other code reads the observers through a [`RunState`].

pub(crate) mod answer;
pub(crate) mod answer_anomalies;
pub(crate) mod automatic_reads;
mod calls;
pub(crate) mod checkers;
pub(crate) mod click_actions;
pub(crate) mod clients;
mod cluster;
pub(crate) mod commits;
pub(crate) mod copies;
mod disks;
pub(crate) mod events;
mod experiments;
pub(crate) mod faults;
mod first_reads;
mod flow;
mod habits;
mod held_messages;
mod inventory;
pub(crate) mod keyspace;
mod labels;
mod loader;
mod members;
mod messages;
pub(crate) mod meter;
mod news;
mod objects;
mod pace;
mod pinned_sliders;
mod promises;
pub(crate) mod purposes;
mod regions;
pub(crate) mod rules;
mod run_state;
pub(crate) mod setup;
mod slider_definitions;
mod sliders;
mod startup;
mod story;
pub(crate) mod terminal;

pub(crate) use self::automatic_reads::AutomaticReads;
pub(crate) use self::calls::{ApplicationCall, Calls};
pub(crate) use self::checkers::Checkers;
pub(crate) use self::clients::{Client, Clients};
pub(crate) use self::cluster::{Cluster, SMALL_CLUSTER_MAX};
pub(crate) use self::commits::Commits;
pub(crate) use self::disks::{Disks, Holdings};
pub(crate) use self::experiments::Experiment;
pub(crate) use self::faults::{Fault, Faults};
pub(crate) use self::held_messages::Handling;
pub(crate) use self::inventory::Inventory;
pub(crate) use self::labels::{Interest, ShownMessage};
pub(crate) use self::loader::Loader;
pub(crate) use self::members::Members;
pub(crate) use self::messages::Messages;
pub(crate) use self::meter::Meter;
pub(crate) use self::news::News;
pub(crate) use self::pace::Pace;
pub(crate) use self::pinned_sliders::{Pin, Pins};
pub(crate) use self::promises::Promises;
pub(crate) use self::purposes::{ClientFaults, GuardedWrites, Order, Purposes};
pub(crate) use self::run_state::{AttackProgress, RunState};
pub(crate) use self::setup::Extra;
pub(crate) use self::slider_definitions::SliderDefinition;
pub(crate) use self::story::Story;
pub(crate) use self::terminal::Terminal;
