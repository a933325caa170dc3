//! The sliders: every setting of the cluster, of its network and of its generated clients.
//!
//! A slider offers only the values that would be accepted now. The number of copies takes the quorums along.

use kv_core::model::settings::{Setting, Settings};
use kv_core::rng::Ratio;
use kv_sim::Action;

use super::cluster::Cluster;
use super::knobs::{KNOBS, Knob};
use super::members::Members;
use crate::scene::{Slider, State};
use crate::words::names;

/// Reads the positions of the sliders from a cluster.
pub(crate) struct Sliders<'a> {
    cluster: &'a Cluster,
    members: &'a Members,
}

impl<'a> Sliders<'a> {
    pub(crate) fn new(cluster: &'a Cluster, members: &'a Members) -> Self {
        Self { cluster, members }
    }

    pub(crate) fn all(&self) -> Vec<Slider> {
        let operator =
            self.members.operator(self.cluster).ok().and_then(|node| self.cluster.world.node(node));
        let slider = |knob: &'static Knob| {
            // Copies and quorums shrink to fit a cluster that has lost members.
            let counts_nodes = ["replicas", "read_quorum", "write_quorum"].contains(&knob.name);
            let most = if counts_nodes { self.members_count() } else { u64::MAX };
            let value = self.value(knob).min(most);
            let mut values = knob.scale();
            values.retain(|value| {
                let is_valid =
                    |settings: &Settings| settings.with(&changes(settings, knob, *value)).is_ok();
                let has_nodes = match knob.name {
                    "read_quorum" | "write_quorum" => {
                        self.members.requested_replicas().is_none_or(|it| *value <= it)
                    }
                    "clock_threshold" => {
                        self.members.requested_replicas().is_none_or(|it| *value >= it + 2)
                    }
                    _ => true,
                };
                *value <= most && has_nodes && operator.is_none_or(|node| is_valid(node.settings()))
            });
            values.push(value);
            values.sort_unstable();
            values.dedup();
            let meaning = || knob.setting().map_or("", |setting| setting.spec().meaning);
            Slider {
                name: knob.name,
                label: knob.label,
                topic: knob.topic,
                help: knob.own.map_or_else(meaning, |own| own.1),
                position: values.partition_point(|it| *it < value),
                values: values.into_iter().map(|value| (value, knob.text(value))).collect(),
                obstacle: self.obstacle(knob, operator.is_some()),
            }
        };
        KNOBS.iter().map(slider).collect()
    }

    fn members_count(&self) -> u64 {
        self.cluster
            .world
            .layout()
            .map_or_else(|| self.cluster.world.nodes().into(), |it| it.staying().count() as u64)
    }

    /// Why a slider cannot be moved now; empty if it can.
    fn obstacle(&self, knob: &Knob, has_operator: bool) -> String {
        match knob.setting() {
            Some(_) if !has_operator => "No node is running.".into(),
            Some(Setting::Replicas)
                if !self.members.is_settled(self.cluster)
                    || self.members.requested_replicas().is_some() =>
            {
                let is_absent =
                    |node: &u16| !matches!(self.cluster.state(*node), State::Up | State::Removed);
                match self.cluster.nodes().filter(is_absent).collect::<Vec<_>>().as_slice() {
                    [] => "N cannot change while copies are moving.".into(),
                    absent => format!(
                        "N cannot change while copies are moving. Bring {} back.",
                        names(absent)
                    ),
                }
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

    /// The current value of a slider. For a setting, it is that of the node which an operator would ask.
    pub(crate) fn value(&self, knob: &Knob) -> u64 {
        let (network, workload) = (self.cluster.world.network(), self.cluster.world.workload());
        let percent = |it: Ratio| 100 * u64::from(it.numerator) / u64::from(it.denominator.max(1));
        if let ("replicas", Some(requested)) = (knob.name, self.members.requested_replicas()) {
            return requested;
        }
        match knob.name {
            "latency" => (network.latency_min.0 + network.latency_max.0) / 2_000,
            "loss" => percent(network.loss),
            "duplication" => percent(network.duplication),
            "reordering" => percent(network.reordering),
            "stragglers" => percent(network.stragglers),
            "straggle" => network.straggle.into(),
            "requests" => workload.per_second.into(),
            "writes" => percent(workload.writes),
            "strong" => percent(workload.strong),
            "causal" => self
                .cluster
                .world
                .actions()
                .iter()
                .rev()
                .find_map(|timed| match timed.action {
                    Action::CausalShare(share) => Some(percent(share)),
                    _ => None,
                })
                .unwrap_or(0),
            _ => knob.setting().map_or(0, |setting| {
                let node = self
                    .members
                    .operator(self.cluster)
                    .ok()
                    .and_then(|node| self.cluster.world.node(node));
                node.map_or_else(|| setting.spec().default, |node| node.settings().get(setting))
            }),
        }
    }
}

/// The changes that give a slider a value. There are none unless it is a setting.
pub(crate) fn changes(settings: &Settings, knob: &Knob, value: u64) -> Vec<(Setting, u64)> {
    let mut changes = Vec::from_iter(knob.setting().map(|setting| (setting, value)));
    if knob.setting() == Some(Setting::Replicas) {
        let quorums = [Setting::ReadQuorum, Setting::WriteQuorum].into_iter();
        changes.extend(quorums.filter(|it| settings.get(*it) > value).map(|it| (it, value)));
        let threshold = value.saturating_add(2);
        changes.extend(
            (settings.get(Setting::ClockThreshold) < threshold)
                .then_some((Setting::ClockThreshold, threshold)),
        );
    }
    changes
}
