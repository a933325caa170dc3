//! The configuration of a simulated run.
//!
//! A run is its configuration plus a list of timed actions. Both are plain data, so a run fits into a short
//! text ([`crate::share_link`]).
//!
//! [`SimConfig`] describes the cluster, its network, and the [`Workload`] of the *generated clients*, which read and
//! write random keys. The values come from users, so each part has a `check` that explains what is wrong with it.
//! [`RandomSource`] derives all random number generators of a run from its seed.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::fmt;

use kv_core::model::ring::PARTITIONS;
use kv_core::model::ring::layout::SHARDS;
use kv_core::model::settings::{Setting, Settings};
use kv_core::model::time::Micros;
use kv_core::primitives::rng::{Ratio, Rng};
use serde::{Deserialize, Serialize};

/// The state in which a run begins.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct SimConfig {
    /// The seed of everything random in the run.
    pub seed: u64,
    /// The number of nodes, from 1 to [`Self::NODES_MAX`]. They are named n1, n2, ….
    pub nodes: u16,
    /// The number of partitions of the `eventual` keyspace: a power of two.
    pub partitions: u16,
    /// The number of shards of the `strong` keyspace.
    pub shards: u32,
    /// The initial settings of the network.
    pub network: NetworkConfig,
    /// How long each sync and each disk job takes.
    pub sync: Micros,
    /// The initial settings of the cluster that differ from their defaults.
    pub settings: Vec<(Setting, u64)>,
    /// The initial workload of the generated clients.
    pub workload: Workload,
}

impl SimConfig {
    /// The largest number of nodes in a run.
    pub const NODES_MAX: u16 = 200;
    /// The longest latency of a message, and the longest time that a sync may take.
    pub const DELAY_MAX: Micros = Micros::from_millis(60_000);

    /// Checks that a run can begin in this state.
    ///
    /// # Errors
    ///
    /// If a count or the sync delay is out of range, or the settings, the network or the workload are invalid.
    pub fn check(&self) -> Result<(), ActionRefused> {
        if !(1..=Self::NODES_MAX).contains(&self.nodes) {
            return refuse(format!(
                "a simulated cluster must have from 1 to {} nodes, not {}",
                Self::NODES_MAX,
                self.nodes
            ));
        }
        if !self.partitions.is_power_of_two() || !PARTITIONS.contains(&self.partitions) {
            return refuse(format!(
                "the number of partitions must be a power of two from {} to {}, not {}",
                PARTITIONS.start(),
                PARTITIONS.end(),
                self.partitions
            ));
        }
        if !SHARDS.contains(&self.shards) {
            return refuse(format!(
                "the number of shards must be from {} to {}, not {}",
                SHARDS.start(),
                SHARDS.end(),
                self.shards
            ));
        }
        check_disk_delay(self.sync)?;
        Settings::default()
            .with(&self.settings)
            .map_err(|error| ActionRefused(format!("{error}")))?;
        self.network.check()?;
        self.workload.check()
    }
}

impl Default for SimConfig {
    fn default() -> Self {
        Self {
            seed: 1,
            nodes: 5,
            partitions: 64,
            shards: 1,
            network: NetworkConfig::default(),
            sync: Micros(2_000),
            settings: Vec::new(),
            workload: Workload::default(),
        }
    }
}

/// The sources of randomness in a run. Each has its own random number generator, so a change to one does not
/// affect the others.
#[derive(Clone, Copy, Debug)]
pub enum RandomSource {
    /// The entropy that a node gets at each start.
    Entropy(u16),
    /// Which unsynced writes survive a crash of this node.
    Crash(u16),
    /// Latency and loss of messages from the first node to the second.
    Link(u16, u16),
    /// The pauses between a node's attempts to open a connection.
    Dials,
    /// The operations of a generated client.
    Client(u16),
    /// The *nemesis*, the attacker in a run with random faults. It draws the cluster's size and settings, and then the
    /// faults.
    Nemesis,
    /// The size and settings of the cluster in a *drill*, a run that stages one incident, and what the drill does.
    Drill,
    /// The zones, weights and limits of the nodes.
    Shape,
    /// The requests of the mixed clients, which send batches, transactions, scans and watches.
    Mixed,
}

impl RandomSource {
    /// The random number generator of this source in a run with this seed.
    pub fn generator(self, seed: u64) -> Rng {
        // Each source has its own stream, numbered by its kind and up to two indices. Recorded runs depend on these
        // numbers, so they must stay as they are, although they are not in order.
        let (kind, first, second) = match self {
            Self::Entropy(node) => (1_u64, node, 0),
            Self::Crash(node) => (2, node, 0),
            Self::Link(from, to) => (3, from, to),
            Self::Dials => (6, 0, 0),
            Self::Client(client) => (4, client, 0),
            Self::Nemesis => (5, 0, 0),
            Self::Drill => (7, 0, 0),
            Self::Shape => (8, 0, 0),
            Self::Mixed => (10, 0, 0),
        };
        Rng::stream(seed, kind << 32 | u64::from(first) << 16 | u64::from(second))
    }
}

/// The network settings of all links. A link may have its own latency and loss ([`LinkConfig`]).
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NetworkConfig {
    /// The shortest latency of a message.
    pub latency_min: Micros,
    /// The longest latency of a message that is not a straggler.
    pub latency_max: Micros,
    /// The share of messages that are lost.
    pub loss: Ratio,
    /// The share of messages that are *stragglers*, which take longer than the others. This applies to every link.
    pub stragglers: Ratio,
    /// How many times longer a straggler takes at most, from 1 to [`Self::STRAGGLE_MAX`].
    pub straggle: u32,
    /// The share of messages that arrive twice, on every link.
    pub duplication: Ratio,
    /// The share of messages that may overtake others, or be overtaken by them, on every link.
    pub reordering: Ratio,
}

/// The settings of one direction of one link.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LinkConfig {
    /// The shortest latency of a message.
    pub latency_min: Micros,
    /// The longest latency of a message that is not a straggler.
    pub latency_max: Micros,
    /// The share of messages that are lost.
    pub loss: Ratio,
}

impl Default for NetworkConfig {
    fn default() -> Self {
        Self {
            latency_min: Micros(2_000),
            latency_max: Micros(10_000),
            loss: Ratio::ZERO,
            stragglers: Ratio::ZERO,
            straggle: 10,
            duplication: Ratio::ZERO,
            reordering: Ratio::ZERO,
        }
    }
}

impl NetworkConfig {
    /// The largest value of [`Self::straggle`].
    pub const STRAGGLE_MAX: u32 = 1_000;

    /// The settings of a link that has none of its own.
    #[must_use]
    pub fn link(&self) -> LinkConfig {
        let Self { latency_min, latency_max, loss, .. } = *self;
        LinkConfig { latency_min, latency_max, loss }
    }

    /// Checks that these settings are possible.
    ///
    /// # Errors
    ///
    /// If a latency, a ratio or [`Self::straggle`] is out of range.
    pub fn check(&self) -> Result<(), ActionRefused> {
        self.link().check()?;
        if !(1..=Self::STRAGGLE_MAX).contains(&self.straggle) {
            return refuse(format!(
                "stragglers can take from 1 to {} times longer, not {}",
                Self::STRAGGLE_MAX,
                self.straggle
            ));
        }
        check_ratio("stragglers", self.stragglers)?;
        check_ratio("duplication", self.duplication)?;
        check_ratio("reordering", self.reordering)
    }
}

impl LinkConfig {
    /// Checks that these settings are possible.
    ///
    /// # Errors
    ///
    /// If the latencies are in the wrong order or too long, or the loss is not a valid ratio.
    pub fn check(&self) -> Result<(), ActionRefused> {
        if self.latency_min > self.latency_max {
            return refuse(
                "the shortest latency exceeds the longest; lower the first or raise the second",
            );
        }
        if self.latency_max > SimConfig::DELAY_MAX {
            let max = SimConfig::DELAY_MAX.as_millis();
            return refuse(format!("the longest latency can be at most {max} ms"));
        }
        check_ratio("loss", self.loss)
    }
}

/// What the generated clients do: put, get and delete a few keys, through random nodes. Each client does one
/// operation at a time. Every value is written only once in a run, so a read shows which write it saw.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Workload {
    /// The number of clients, from 1 to [`Self::CLIENTS_MAX`].
    pub clients: u16,
    /// How many operations all clients together begin per simulated second, on average. Fewer begin if
    /// answers take longer than the pauses between operations. 0 switches the clients off.
    pub per_second: u32,
    /// The number of keys. They are named k1, k2, ….
    pub keys: u32,
    /// The share of operations that write.
    pub writes: Ratio,
    /// The quorum of every operation in `eventual`, even of one that an `Action::Client` asks for. With 0, the settings
    /// `read_quorum` and `write_quorum` apply.
    pub quorum: u32,
    /// The share of operations that use the `strong` keyspace.
    pub strong: Ratio,
}

/// Which keys generated clients prefer, and whether they remove any.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Mix {
    /// How many keys are *hot*, which means chosen more often than the others. They are k1, k2, and so on.
    pub hot_keys: u32,
    /// The share of operations that choose among the hot keys. The others choose among all.
    pub hot_share: Ratio,
    /// Whether some writes delete their key, or give it a time to live.
    pub removes: bool,
}

impl Default for Mix {
    fn default() -> Self {
        Self { hot_keys: 0, hot_share: Ratio::ZERO, removes: true }
    }
}

impl Default for Workload {
    fn default() -> Self {
        Self {
            clients: 4,
            per_second: 0,
            keys: 8,
            writes: Ratio::per_mille(500),
            quorum: 0,
            strong: Ratio::ZERO,
        }
    }
}

impl Workload {
    /// The largest number of clients.
    pub const CLIENTS_MAX: u16 = 1_000;
    /// The largest number of operations per second.
    pub const PER_SECOND_MAX: u32 = 10_000;
    /// The largest number of keys.
    pub const KEYS_MAX: u32 = 1_000_000;

    /// Checks that this workload is possible.
    ///
    /// # Errors
    ///
    /// If the number of clients or keys, the rate or a ratio is out of range.
    pub fn check(&self) -> Result<(), ActionRefused> {
        if !(1..=Self::CLIENTS_MAX).contains(&self.clients) {
            return refuse(format!("a workload must have from 1 to {} clients", Self::CLIENTS_MAX));
        }
        if self.per_second > Self::PER_SECOND_MAX {
            return refuse(format!(
                "a workload can have at most {} operations per second",
                Self::PER_SECOND_MAX
            ));
        }
        if !(1..=Self::KEYS_MAX).contains(&self.keys) {
            return refuse(format!("a workload must have from 1 to {} keys", Self::KEYS_MAX));
        }
        check_ratio("writes", self.writes)?;
        check_ratio("strong", self.strong)
    }
}

/// Why an action was not done, or why a run is not possible. Nothing was changed or logged.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ActionRefused(pub String);

impl fmt::Display for ActionRefused {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl core::error::Error for ActionRefused {}

/// Fails with a reason.
///
/// # Errors
///
/// Always.
pub fn refuse<T>(reason: impl Into<String>) -> Result<T, ActionRefused> {
    Err(ActionRefused(reason.into()))
}

/// Checks that a sync may take this long.
pub(crate) fn check_disk_delay(delay: Micros) -> Result<(), ActionRefused> {
    let max = SimConfig::DELAY_MAX;
    if delay > max {
        return refuse(format!("a sync can take at most {} ms", max.as_millis()));
    }
    Ok(())
}

/// Checks that a message may be delayed by this long.
pub(crate) fn check_delay(by: Micros) -> Result<(), ActionRefused> {
    let max = SimConfig::DELAY_MAX;
    if by > max {
        return refuse(format!("a message can be delayed by at most {} ms", max.as_millis()));
    }
    Ok(())
}

/// Checks that a ratio is a share from 0 to 1. `what` names the ratio in the error.
pub(crate) fn check_ratio(what: &str, ratio: Ratio) -> Result<(), ActionRefused> {
    if ratio.denominator == 0 || ratio.numerator > ratio.denominator {
        return refuse(format!(
            "{what} must be a share from 0 to 1, not {} of {}",
            ratio.numerator, ratio.denominator
        ));
    }
    Ok(())
}
