//! Works out how each slider of the web page stands: its value, the values that it offers, and why it may be locked.
//!
//! A slider controls a setting of the simulated cluster, its network or its clients. Its `SliderDefinition` defines the
//! *scale* of all possible values, but the slider offers only those that would be accepted now. For example, a quorum
//! cannot exceed N, the number of copies. Lowering N is allowed all the same, because [`changes`] lowers the quorums
//! with it.
//!
//! The *reader* is the person who uses the page. A node is *awake* if it runs, and is neither frozen nor halted.

use kv_core::model::Keyspace;
use kv_core::model::settings::{QUORUMS, Setting, Settings};
use kv_core::primitives::rng::Ratio;
use kv_sim::Action;

use super::cluster::Cluster;
use super::members::Members;
use super::slider_definitions::SliderDefinition;
use crate::lists::distinct;
use crate::scene::{Slider, State};
use crate::words::names;

/// The core requires that version vectors have room for this many more counters than there are copies. That room is the
/// setting `ClockThreshold`.
const SPARE_COUNTERS: u64 = 2;

// The values of the core's two alterable constants, unless the reader has altered them.
const UNALTERED_TIMER_SPREAD_PERCENT: u64 = 100;
const UNALTERED_FILTER_BITS: u64 = 10;

/// Reads the positions of the sliders from a cluster.
pub(crate) struct Sliders<'a> {
    pub(super) cluster: &'a Cluster,
    pub(super) members: &'a Members,
}

impl Sliders<'_> {
    pub(crate) fn all(&self) -> Vec<Slider> {
        SliderDefinition::all().map(|slider| self.as_drawn(slider)).collect()
    }

    /// A slider as the page draws it now.
    pub(crate) fn as_drawn(&self, slider: &SliderDefinition) -> Slider {
        // Copies and quorums shrink to fit a cluster that has lost members.
        let counts_nodes = ["replicas", "read_quorum", "write_quorum"].contains(&slider.name);
        let mut value = self.value(slider);
        if counts_nodes {
            value = value.min(self.members_count());
        }

        let value_max = if slider.name == "shards" {
            // Each shard needs at least two members.
            self.members_count() / 2
        } else if counts_nodes {
            self.members_count()
        } else {
            u64::MAX
        };
        let mut scale = slider.scale();
        scale.retain(|step| *step <= value_max);

        // The current value is always offered, so the list is never empty.
        let mut values = scale.clone();
        values.retain(|step| self.accepts(slider, *step));
        values.push(value);
        let values = distinct(values);

        let lowest = values[0];
        let highest = values[values.len() - 1];
        // The page also shows how many steps of the scale are out of reach at each end.
        let refused_below = scale.iter().filter(|step| **step < lowest).count();
        let refused_above = scale.iter().filter(|step| **step > highest).count();

        Slider {
            // `values` is sorted, so this is the index of the current value.
            position: values.partition_point(|offered| *offered < value),
            refused_below,
            refused_above,
            obstacle: self.obstacle(slider),
            ..slider.offering(&values)
        }
    }

    /// Whether a value fits the other settings. If the reader has requested a new N that is not in force yet, the value
    /// must fit that N too.
    fn accepts(&self, slider: &SliderDefinition, value: u64) -> bool {
        let fits_requested_copies = match (slider.setting(), self.members.requested_replicas()) {
            (Some(Setting::ReadQuorum | Setting::WriteQuorum), Some(copies)) => value <= copies,
            (Some(Setting::ClockThreshold), Some(copies)) => value >= copies + SPARE_COUNTERS,
            _ => true,
        };
        if !fits_requested_copies {
            return false;
        }

        // While no node is awake, there are no settings with which the value could conflict.
        let Some(settings) = self.members.settings(self.cluster) else { return true };
        settings.with(&changes(settings, slider, value)).is_ok()
    }

    /// The number of members that are not leaving. Before there is a layout, all nodes count.
    fn members_count(&self) -> u64 {
        let world = &self.cluster.world;
        match world.layout() {
            Some(layout) => layout.staying().count() as u64,
            None => world.nodes().into(),
        }
    }

    /// Why a slider cannot be moved now; empty if it can.
    fn obstacle(&self, slider: &SliderDefinition) -> String {
        let has_regions = self.cluster.setup.regions.longest().is_some();
        let is_some_node_awake = self.members.operator(self.cluster).is_ok();

        // `None` stands for a slider that controls something other than a setting of the store.
        match slider.setting() {
            None if slider.name == "shards" => self.obstacle_to_resharding().into(),
            None if slider.name == "distance" && !has_regions => {
                "Divide the nodes into regions first.".into()
            }
            Some(_) if !is_some_node_awake => "No node is running.".into(),
            Some(Setting::Replicas) if self.members.is_busy(self.cluster) => {
                let is_absent =
                    |node: &u16| !matches!(self.cluster.state(*node), State::Up | State::Removed);
                let absent: Vec<u16> = self.cluster.nodes().filter(is_absent).collect();
                let advice = if absent.is_empty() {
                    String::new()
                } else {
                    format!(" Bring {} back.", names(&absent))
                };
                format!("N cannot change while copies are moving.{advice}")
            }
            Some(Setting::Replicas) if !self.members.can_change_members(self.cluster) => {
                "Too few nodes can agree on a change.".into()
            }
            Some(Setting::Replicas) if !self.members.operator_has_leader(self.cluster) => {
                "N cannot change until the nodes have elected a leader.".into()
            }
            _ => String::new(),
        }
    }

    fn obstacle_to_resharding(&self) -> &'static str {
        if self.cluster.setup.keyspace != Keyspace::Causal {
            "Only causal keys have these shards."
        } else if !self.members.can_change_members(self.cluster) {
            "Too few nodes can agree on a change."
        } else if self.members.is_busy(self.cluster) {
            "The shards cannot change while copies are moving."
        } else {
            ""
        }
    }

    /// The current value of a slider. For a setting, it is that of the node which an operator would ask.
    pub(crate) fn value(&self, slider: &SliderDefinition) -> u64 {
        let world = &self.cluster.world;

        // The slider of N shows what the reader has requested, even before that is in force.
        if slider.name == "replicas"
            && let Some(requested) = self.members.requested_replicas()
        {
            return requested;
        }
        // A safety rule of the core, which the reader can switch off. The simulator calls such alterations bugs.
        if let Some(rule) = slider.rule() {
            return if rule.is_off(world.bugs()) { 0 } else { 1 };
        }
        // An option of the small applications that clients run, such as the number of retries.
        if let Some(value) = self.cluster.setup.habits.get(slider.name) {
            return value;
        }
        // A constant of the core, if the reader has altered it.
        if let Some(constant) = slider.constant()
            && let Some(value) = world.bugs().constant(constant)
        {
            return value.into();
        }

        let network = world.network();
        let workload = world.workload();
        match slider.name {
            "shards" => self.members.shards(self.cluster).into(),
            "timer_spread" => UNALTERED_TIMER_SPREAD_PERCENT,
            "filter_bits" => UNALTERED_FILTER_BITS,
            "distance" => {
                self.cluster.setup.regions.longest().map_or(0, |latency| latency.as_millis())
            }
            "latency" => {
                let mean_us = (network.latency_min.0 + network.latency_max.0) / 2;
                mean_us / 1_000
            }
            "loss" => percent(network.loss),
            "duplication" => percent(network.duplication),
            "reordering" => percent(network.reordering),
            "stragglers" => percent(network.stragglers),
            "straggle" => network.straggle.into(),
            "requests" => workload.per_second.into(),
            "writes" => percent(workload.writes),
            "strong" => percent(workload.strong),
            "causal" => self.causal_percent(),
            _ => slider.setting().map_or(0, |setting| self.setting_value(setting)),
        }
    }

    /// The share of causal requests, according to the latest action that has set it. Without one, it is 0.
    fn causal_percent(&self) -> u64 {
        for timed in self.cluster.world.actions().iter().rev() {
            if let Action::CausalShare(share) = timed.action {
                return percent(share);
            }
        }
        0
    }

    pub(crate) fn setting_value(&self, setting: Setting) -> u64 {
        match self.members.latest_settings(self.cluster) {
            Some(settings) => settings.get(setting),
            None => setting.spec().default,
        }
    }
}

fn percent(ratio: Ratio) -> u64 {
    100 * u64::from(ratio.numerator) / u64::from(ratio.denominator.max(1))
}

/// The changes of settings that move a slider to `value`. Empty if the slider controls no setting of the store.
pub(super) fn changes(
    settings: &Settings,
    slider: &SliderDefinition,
    value: u64,
) -> Vec<(Setting, u64)> {
    let Some(setting) = slider.setting() else { return Vec::new() };
    let mut changes = vec![(setting, value)];

    // The quorums and the threshold of version vectors must fit the new number of copies.
    if setting == Setting::Replicas {
        for quorum in QUORUMS {
            if settings.quorum(quorum).among(value) > value {
                changes.push((quorum, value));
            }
        }

        let threshold = value.saturating_add(SPARE_COUNTERS);
        if settings.get(Setting::ClockThreshold) < threshold {
            changes.push((Setting::ClockThreshold, threshold));
        }
    }
    changes
}
