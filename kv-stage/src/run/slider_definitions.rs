//! Defines the sliders with which a reader of the web page changes a simulated cluster.
//!
//! A [`SliderDefinition`] has what never changes about a slider: its name, its label and its *scale*, the values that
//! it can ever have. A `Slider` is what the page draws at one moment. For a setting of the cluster, the scale and the
//! help come from the core. The other sliders bring their own. They control the network, the background traffic, the
//! clients' applications, and two things in the core that only a simulation can change. A *rule* is a part of a
//! protocol that the reader can switch off to see what breaks. A *constant* is a fixed number, such as the size of a
//! Bloom filter.

use kv_core::model::settings::{Kind, Setting};
use kv_core::model::time::Micros;
use kv_core::primitives::injected_bugs::Constant;
use kv_sim::{Action, ActionRefused, World};
use std::sync::LazyLock;

use super::rules::{RULES, Rule};
use crate::lists::distinct;
use crate::scene::Slider;
use crate::words::span;

/// A setting whose values go no higher than this gets a step for each number.
const SHORT_RANGE_MAX: u64 = 16;

const MINUTE_MS: u64 = 60_000;
const HOUR_MS: u64 = 60 * MINUTE_MS;

/// The definition of a slider.
pub(crate) struct SliderDefinition {
    /// The name in commands. For a setting, a rule or a constant, the core knows it by the same name.
    pub(crate) name: &'static str,
    pub(crate) label: &'static str,
    /// The heading under which the page lists the slider.
    pub(crate) topic: &'static str,
    /// `None` for a setting of the cluster, which the core describes.
    description: Option<Description>,
}

#[derive(Clone, Copy)]
struct Description {
    scale: Scale,
    /// What the slider does.
    help: &'static str,
}

#[derive(Clone, Copy)]
struct Scale {
    unit: &'static str,
    values: &'static [u64],
}

/// A slider for the setting of the cluster with this name.
const fn setting(topic: &'static str, name: &'static str, label: &'static str) -> SliderDefinition {
    SliderDefinition { name, label, topic, description: None }
}

/// A slider for anything else, such as the network or the clients.
const fn non_setting(
    topic: &'static str,
    name: &'static str,
    label: &'static str,
    scale: Scale,
    help: &'static str,
) -> SliderDefinition {
    SliderDefinition { name, label, topic, description: Some(Description { scale, help }) }
}

/// Percentages for mishaps of the network, with fine steps at the low end.
const RARE_PERCENT: Scale = Scale { unit: "%", values: &[0, 1, 2, 5, 10, 20, 40, 60] };
const SHARE_PERCENT: Scale = Scale { unit: "%", values: &[0, 10, 25, 50, 75, 90, 100] };
const SWITCH: Scale = Scale { unit: "switch", values: &[0, 1] };

static SLIDERS: [SliderDefinition; 46] = [
    setting("Copies", "replicas", "N"),
    setting("Copies", "read_quorum", "R"),
    setting("Copies", "write_quorum", "W"),
    setting("Copies", "sloppy_quorum", "Sloppy quorum"),
    setting("Copies", "causal_second_disk", "Second disk"),
    setting("Copies", "request_timeout_ms", "Request timeout"),
    non_setting(
        "Shards",
        "shards",
        "Shard count",
        Scale { unit: "shards", values: &[1, 2, 3, 4, 5, 6, 8, 10, 12, 16, 20, 25, 33, 50] },
        "Into how many shards the causal keys are divided. Each needs at least two servers.",
    ),
    non_setting(
        "Network",
        "latency",
        "Latency",
        Scale { unit: "ms", values: &[2, 5, 10, 20, 50, 100, 200, 500, 1_200] },
        "How long a message takes.",
    ),
    non_setting("Network", "loss", "Loss", RARE_PERCENT, "How many messages are lost."),
    non_setting(
        "Network",
        "duplication",
        "Duplicates",
        RARE_PERCENT,
        "How many messages arrive twice.",
    ),
    non_setting(
        "Network",
        "reordering",
        "Reordering",
        RARE_PERCENT,
        "How many messages may overtake others.",
    ),
    non_setting(
        "Network",
        "stragglers",
        "Stragglers",
        RARE_PERCENT,
        "How many messages take far longer than others.",
    ),
    non_setting(
        "Network",
        "straggle",
        "Straggler delay",
        Scale { unit: "×", values: &[1, 2, 5, 10, 20, 50, 100, 1_000] },
        "How many times longer a straggler takes at most.",
    ),
    non_setting(
        "Other clients",
        "requests",
        "Requests",
        Scale { unit: "/s", values: &[0, 1, 2, 5, 10, 20, 50, 100, 200] },
        "How much traffic other clients send. They use the keys k1, k2, … on random nodes.",
    ),
    non_setting(
        "Other clients",
        "writes",
        "Writes",
        SHARE_PERCENT,
        "How many of their requests write.",
    ),
    non_setting(
        "Other clients",
        "strong",
        "Strong keys",
        SHARE_PERCENT,
        "How many use the strong keyspace.",
    ),
    non_setting(
        "Other clients",
        "causal",
        "Causal keys",
        SHARE_PERCENT,
        "How many use the causal keyspace.",
    ),
    non_setting(
        "Regions",
        "distance",
        "Between regions",
        Scale { unit: "ms", values: &[2, 10, 20, 40, 80, 150, 200, 300, 500] },
        "How long a message takes from one region to another.",
    ),
    non_setting(
        "Clients",
        "conditional",
        "Conditional writes",
        SWITCH,
        "Whether a client writes a strong key only if nobody has changed it since its read.",
    ),
    non_setting(
        "Clients",
        "retries",
        "Retries",
        Scale { unit: "retries", values: &[0, 1, 2, 3, 5, 8] },
        "How often a client tries a failed round again.",
    ),
    non_setting(
        "Clients",
        "idempotent",
        "Idempotent retries",
        SWITCH,
        "Whether a retry sends the same write again, instead of reading and changing the value anew.",
    ),
    non_setting(
        "Clients",
        "lease_ms",
        "Lease",
        Scale { unit: "ms", values: &[1_000, 2_000, 5_000, 10_000, 20_000] },
        "How long a lock lasts. Its holder works for 3 s.",
    ),
    non_setting(
        "Clients",
        "fencing",
        "Fencing",
        SWITCH,
        "Whether a write under a lock is refused if the resource has seen a higher token.",
    ),
    non_setting(
        "Clients",
        "resuming",
        "Resume watches",
        SWITCH,
        "Whether a watch that has failed continues at its last revision, instead of at the current one.",
    ),
    setting("Failure detection", "gossip_interval_ms", "Gossip interval"),
    setting("Failure detection", "gossip_allowed_ms", "Allowed silence"),
    setting("Repair", "read_repair", "Read repair"),
    setting("Repair", "blocking_read_repair", "Repair before answering"),
    setting("Repair", "hinted_handoff", "Hinted handoff"),
    setting("Repair", "hints_max", "Most hints"),
    setting("Repair", "anti_entropy_interval_ms", "Anti-entropy interval"),
    setting("Repair", "merkle_buckets", "Merkle buckets"),
    setting("Repair", "repair_bytes_per_second", "Repair speed"),
    setting("Versions", "clock_threshold", "Version vector threshold"),
    setting("Versions", "siblings_max", "Most siblings"),
    setting("Raft", "election_timeout_ms", "Election timeout"),
    setting("Raft", "raft_heartbeat_ms", "Heartbeat"),
    setting("Storage", "value_bytes_max", "Largest value"),
    setting("Storage", "key_bytes_max", "Longest key"),
    setting("Storage", "transaction_keys_max", "Keys per transaction"),
    setting("Storage", "compaction_tables", "Tables per compaction"),
    setting("Storage", "history_ms", "History length"),
    setting("Storage", "history_bytes", "History size"),
    setting("Storage", "move_bytes_per_second", "Moving speed"),
    non_setting(
        "Constants",
        "timer_spread",
        "Timer spread",
        Scale { unit: "%", values: &[0, 1, 2, 5, 10, 25, 50, 100] },
        "By how much chance can lengthen an election timer. Real nodes cannot change this.",
    ),
    non_setting(
        "Constants",
        "filter_bits",
        "Bits per key",
        Scale { unit: "bits", values: &[1, 2, 3, 5, 10, 20] },
        "The size of the Bloom filters of new tables. Real nodes cannot change this.",
    ),
];

/// Each rule of the core is a switch.
static RULE_SLIDERS: LazyLock<Vec<SliderDefinition>> = LazyLock::new(|| {
    RULES
        .iter()
        .map(|rule| non_setting("Rules", rule.name, rule.title, SWITCH, rule.text))
        .collect()
});

impl SliderDefinition {
    pub(crate) fn all() -> impl Iterator<Item = &'static Self> {
        SLIDERS.iter().chain(RULE_SLIDERS.iter())
    }

    pub(crate) fn rule(&self) -> Option<&'static Rule> {
        RULES.iter().find(|rule| rule.name == self.name)
    }

    pub(crate) fn named(name: &str) -> Result<&'static Self, ActionRefused> {
        let found = Self::all().find(|slider| slider.name == name);
        found.ok_or_else(|| ActionRefused(format!("there is no slider named {name}")))
    }

    /// The label with a value, such as "R = 2".
    pub(crate) fn label_with_value(&self, value: u64) -> String {
        format!("{} = {}", self.label, self.value_text(value))
    }

    pub(crate) fn setting(&self) -> Option<Setting> {
        Setting::of_name(self.name)
    }

    pub(crate) fn constant(&self) -> Option<Constant> {
        Constant::ALL.into_iter().find(|(_, name)| *name == self.name).map(|(constant, _)| constant)
    }

    /// A value as the reader sees it, such as "2 s" or "on".
    pub(crate) fn value_text(&self, value: u64) -> String {
        let spec = self.setting().map(Setting::spec);
        let unit = match self.description {
            Some(description) => description.scale.unit,
            None => spec.map_or("", |spec| spec.unit),
        };

        let is_switch = unit == SWITCH.unit || spec.is_some_and(|spec| spec.kind == Kind::Switch);
        if is_switch {
            return if value == 0 { "off".into() } else { "on".into() };
        }

        match (unit, value) {
            ("ms", _) if value >= 2 * HOUR_MS => format!("{} h", value / HOUR_MS),
            ("ms", _) if value >= 2 * MINUTE_MS => format!("{} min", value / MINUTE_MS),
            ("ms", _) => span(Micros::from_millis(value)).replace(".0 s", " s"),
            ("bytes" | "bytes/s", 1_024..) => {
                // The power of 1,024 that fits the value.
                let power = (value.ilog2() / 10).min(4);
                let prefix = ["", "Ki", "Mi", "Gi", "Ti"][power as usize];
                let per_second = &unit["bytes".len()..];
                format!("{} {prefix}B{per_second}", value >> (10 * power))
            }
            // The label already says what is counted, so these units are left out.
            (
                "nodes" | "keys" | "values" | "buckets" | "tables" | "pairs" | "retries" | "bits"
                | "shards",
                _,
            ) => value.to_string(),
            _ => format!("{value} {unit}"),
        }
    }

    /// A slider that offers these ascending values. The caller fills in its position, and which values are refused.
    pub(crate) fn offering(&self, values: &[u64]) -> Slider {
        let help = match self.description {
            Some(description) => description.help,
            None => self.setting().map_or("", |setting| setting.spec().meaning),
        };

        Slider {
            name: self.name.into(),
            label: self.label.into(),
            topic: self.topic,
            help,
            values: values.iter().map(|value| (*value, self.value_text(*value))).collect(),
            position: 0,
            refused_below: 0,
            refused_above: 0,
            obstacle: String::new(),
            rule_hint: self.rule().map(|rule| rule.hint),
        }
    }

    /// All values that the slider ever offers, ascending.
    pub(crate) fn scale(&self) -> Vec<u64> {
        let Some(spec) = self.setting().map(Setting::spec) else {
            return self
                .description
                .map_or_else(Vec::new, |description| description.scale.values.into());
        };

        // A short range offers each number. A long one offers powers of 4 for bytes, and otherwise 1, 2, 5, 10, 20, ...
        let powers = |base: u64| (0..32).map_while(move |exponent| base.checked_pow(exponent));
        let (min, max, steps): (u64, u64, Vec<u64>) = match spec.kind {
            Kind::Switch => (0, 1, Vec::new()),
            Kind::PowerOfTwo { min, max } => (min, max, powers(2).collect()),
            Kind::Number { min, max } if max <= SHORT_RANGE_MAX => (min, max, (min..max).collect()),
            Kind::Number { min, max } if spec.unit.starts_with("bytes") => {
                (min, max, powers(4).collect())
            }
            Kind::Number { min, max } => (
                min,
                max,
                powers(10).take(8).flat_map(|power| [power, 2 * power, 5 * power]).collect(),
            ),
        };

        let between = steps.into_iter().filter(|step| (min..max).contains(step));
        distinct(between.chain([min, max, spec.default]).collect())
    }

    /// The command of the simulator that gives the slider a value. Only the network, the background traffic and the
    /// constants of the core have such commands.
    pub(crate) fn command(&self, world: &World, value: u64) -> Option<String> {
        if let Some(constant) = self.constant() {
            // Changed constants reach the core together with the injected bugs.
            let bugs = world.bugs().with_constant(constant, value.min(100) as u8);
            return Action::Bugs(bugs).command();
        }

        let network = world.network();
        Some(match self.name {
            "latency" if network.latency_min == network.latency_max => {
                format!("network latency={value}ms")
            }
            // If latencies vary, keep them varying: from half the value to one and a half times it, in microseconds.
            "latency" => format!(
                "network latency={}us..{}us",
                value.saturating_mul(500),
                value.saturating_mul(1_500)
            ),
            "loss" => format!("network lose={value}/100"),
            "duplication" => format!("network twice={value}/100"),
            "reordering" => format!("network overtake={value}/100"),
            "stragglers" => format!("network late={value}/100"),
            "straggle" => format!("network times={value}"),
            "requests" => format!("workload per_second={value}"),
            "writes" => format!("workload writes={value}/100"),
            "strong" => format!("workload strong={value}/100"),
            "causal" => format!("causal share={value}/100"),
            _ => return None,
        })
    }
}
