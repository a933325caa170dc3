//! Plain objects for the page: how a run begins, and the current settings of its network and clients.
//!
//! The types mirror [`kv_sim::config`] within the limits of JavaScript: settings have names, seeds are
//! text, and probabilities are in thousandths. Left out: validation, which the core does.

use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::rng::Ratio;
use kv_sim::{ActionRefused, LinkConfig, NetworkConfig, SimConfig, Workload};
use serde::{Deserialize, Serialize};
use tsify::Tsify;

/// The state in which a run begins.
#[derive(Clone, Debug, Serialize, Deserialize, Tsify)]
pub struct RunConfig {
    /// The seed of everything random in the run: up to 16 hexadecimal digits. If empty, it is chosen at
    /// random.
    pub seed: String,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of partitions of the `eventual` keyspace: a power of two.
    pub partitions: u16,
    /// The number of shards of the `strong` keyspace.
    pub shards: u32,
    /// The initial settings of the network.
    pub network: Network,
    /// How long a sync takes, in microseconds.
    pub sync_us: u64,
    /// The initial settings of the cluster that differ from their defaults.
    pub settings: Vec<SettingValue>,
    /// The initial workload of the generated clients.
    pub workload: Clients,
}

/// The network settings of all links. A link may have its own latency and loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Tsify)]
pub struct Network {
    /// The shortest latency of a message, in microseconds.
    pub latency_min_us: u64,
    /// The longest latency of a message that is not a straggler, in microseconds.
    pub latency_max_us: u64,
    /// How many of a thousand messages are lost.
    pub loss_per_mille: u32,
    /// How many of a thousand messages are stragglers, which take longer than the others.
    pub stragglers_per_mille: u32,
    /// How many times longer a straggler takes at most.
    pub straggle: u32,
    /// How many of a thousand messages arrive twice.
    pub duplication_per_mille: u32,
    /// How many of a thousand messages may overtake others, or be overtaken.
    pub reordering_per_mille: u32,
}

/// The settings of one direction of one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Tsify)]
pub struct LinkSettings {
    /// The shortest latency of a message, in microseconds.
    pub latency_min_us: u64,
    /// The longest latency of a message that is not a straggler, in microseconds.
    pub latency_max_us: u64,
    /// How many of a thousand messages are lost.
    pub loss_per_mille: u32,
}

/// What the generated clients do.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, Tsify)]
pub struct Clients {
    /// The number of clients. Each does one operation at a time.
    pub clients: u16,
    /// How many operations all clients together begin per simulated second, on average.
    pub per_second: u32,
    /// The number of keys.
    pub keys: u32,
    /// How many of a thousand operations write.
    pub writes_per_mille: u32,
    /// The quorum of every operation in `eventual`. If zero or absent, the quorums of the settings apply.
    #[serde(default)]
    pub quorum: u32,
    /// How many of a thousand operations use the `strong` keyspace. If absent, none do.
    #[serde(default)]
    pub strong_per_mille: u32,
}

/// A setting and a value for it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, Tsify)]
pub struct SettingValue {
    /// The name of the setting.
    pub name: String,
    /// The value; 0 or 1 for a switch.
    pub value: u64,
}

impl RunConfig {
    /// Converts this to the type of the core. The error says what to change.
    pub fn to_core(&self) -> Result<SimConfig, ActionRefused> {
        let seed = match self.seed.as_str() {
            "" => getrandom::u64()
                .map_err(|error| ActionRefused(format!("no seed can be chosen: {error}")))?,
            digits => u64::from_str_radix(digits, 16).map_err(|_| {
                ActionRefused(format!(
                    "the seed must be 1 to 16 hexadecimal digits, not \"{digits}\""
                ))
            })?,
        };
        Ok(SimConfig {
            seed,
            nodes: self.nodes,
            partitions: self.partitions,
            shards: self.shards,
            network: self.network.to_core(),
            sync: Micros(self.sync_us),
            settings: settings_to_core(&self.settings)?,
            workload: self.workload.to_core(),
        })
    }

    /// Converts this from the type of the core.
    #[must_use]
    pub fn of(config: &SimConfig) -> Self {
        let setting = |&(setting, value): &(Setting, u64)| SettingValue {
            name: setting.spec().name.into(),
            value,
        };
        Self {
            seed: format!("{:x}", config.seed),
            nodes: config.nodes,
            partitions: config.partitions,
            shards: config.shards,
            network: Network::of(config.network),
            sync_us: config.sync.0,
            settings: config.settings.iter().map(setting).collect(),
            workload: Clients::of(config.workload),
        }
    }
}

impl Network {
    fn to_core(self) -> NetworkConfig {
        NetworkConfig {
            latency_min: Micros(self.latency_min_us),
            latency_max: Micros(self.latency_max_us),
            loss: Ratio::per_mille(self.loss_per_mille),
            stragglers: Ratio::per_mille(self.stragglers_per_mille),
            straggle: self.straggle,
            duplication: Ratio::per_mille(self.duplication_per_mille),
            reordering: Ratio::per_mille(self.reordering_per_mille),
        }
    }

    /// Converts this from the type of the core.
    #[must_use]
    pub fn of(network: NetworkConfig) -> Self {
        Self {
            latency_min_us: network.latency_min.0,
            latency_max_us: network.latency_max.0,
            loss_per_mille: per_mille(network.loss),
            stragglers_per_mille: per_mille(network.stragglers),
            straggle: network.straggle,
            duplication_per_mille: per_mille(network.duplication),
            reordering_per_mille: per_mille(network.reordering),
        }
    }
}

impl LinkSettings {
    /// Converts this from the type of the core.
    #[must_use]
    pub fn of(link: LinkConfig) -> Self {
        Self {
            latency_min_us: link.latency_min.0,
            latency_max_us: link.latency_max.0,
            loss_per_mille: per_mille(link.loss),
        }
    }
}

impl Clients {
    fn to_core(self) -> Workload {
        Workload {
            clients: self.clients,
            per_second: self.per_second,
            keys: self.keys,
            writes: Ratio::per_mille(self.writes_per_mille),
            quorum: self.quorum,
            strong: Ratio::per_mille(self.strong_per_mille),
        }
    }

    /// Converts this from the type of the core.
    #[must_use]
    pub fn of(workload: Workload) -> Self {
        Self {
            clients: workload.clients,
            per_second: workload.per_second,
            keys: workload.keys,
            writes_per_mille: per_mille(workload.writes),
            quorum: workload.quorum,
            strong_per_mille: per_mille(workload.strong),
        }
    }
}

/// Converts changes of settings to the type of the core. The error names an unknown setting.
pub fn settings_to_core(changes: &[SettingValue]) -> Result<Vec<(Setting, u64)>, ActionRefused> {
    let known = |change: &SettingValue| {
        let setting = Setting::of_name(&change.name).ok_or_else(|| {
            ActionRefused(format!("there is no setting named \"{}\"", change.name))
        })?;
        Ok((setting, change.value))
    };
    changes.iter().map(known).collect()
}

fn per_mille(ratio: Ratio) -> u32 {
    let denominator = u64::from(ratio.denominator.max(1));
    (u64::from(ratio.numerator) * 1_000 / denominator).min(1_000) as u32
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_configuration_is_the_same_after_conversion_and_back() {
        let mut config = SimConfig { seed: 0xfeed_0123_4567_89ab, ..SimConfig::default() };
        config.network.loss = Ratio::per_mille(35);
        config.network.stragglers = Ratio::per_mille(3);
        config.network.straggle = 40;
        config.network.duplication = Ratio::per_mille(20);
        config.network.reordering = Ratio::per_mille(7);
        config.workload.clients = 17;
        config.settings = vec![(Setting::ReadQuorum, 1), (Setting::GossipIntervalMs, 200)];
        config.workload.per_second = 7;
        config.workload.strong = Ratio::per_mille(250);
        assert_eq!(RunConfig::of(&config).to_core(), Ok(config));
    }

    #[test]
    fn an_invalid_configuration_is_refused_with_a_reason() {
        let mut config = RunConfig::of(&SimConfig::default());
        config.seed = "twelve".into();
        assert!(config.to_core().unwrap_err().0.contains("hexadecimal"));
        let unknown = SettingValue { name: "replicaz".into(), value: 3 };
        let error = settings_to_core(&[unknown]).unwrap_err().0;
        assert_eq!(error, "there is no setting named \"replicaz\"");
    }
}
