//! The table of live settings, and the document through which nodes agree on their values.
//!
//! A *live* setting can be changed on any node while the cluster runs. This file has three parts:
//!
//! - [`TABLE`] defines the name, range, default, unit, meaning and trade-off of each setting. Validation, the sliders
//!   of the page, the CLI, `/config` and its documentation are all derived from it.
//! - [`Settings`] is one consistent set of values. A request keeps the set with which it has started.
//! - [`SettingsDocument`] is what nodes exchange by gossip: the value, time stamp and author of each changed setting.
//!   When documents merge, the greater (stamp, author) wins. So every order of delivery ends in the same values.
//!
//! `replicas` is in the table but not in the document. It decides which nodes own a key, so only a command of the
//! metadata group changes it. Left out: settings of a single keyspace or node.

mod error;
#[cfg(test)]
mod tests;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use serde::{Deserialize, Serialize};

use crate::model::id::NodeId;
use crate::model::limit::{Limit, Scale};
use crate::model::memory::Share;
use crate::model::release::ClusterVersion;
use crate::model::time::{Micros, Stamp, Wall};
use crate::primitives::codec;
use crate::primitives::hash;
pub use error::SettingError;

/// A live setting. Its discriminant is its index in [`TABLE`] and its encoding on the wire.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum Setting {
    /// N: how many nodes store each key.
    Replicas,
    /// R: how many replicas must answer a read.
    ReadQuorum,
    /// W: how many replicas must confirm a write.
    WriteQuorum,
    /// Whether a read waits until a read quorum holds what it returns.
    BlockingReadRepair,
    /// How long a request may take, in milliseconds.
    RequestTimeoutMs,
    /// How often a node gossips, in milliseconds.
    GossipIntervalMs,
    /// After this many milliseconds without a new heartbeat, a node is suspected to be down.
    GossipAllowedMs,
    /// How many entries the version vector of a key keeps before the oldest are pruned.
    ClockThreshold,
    /// The maximum size of a value, in bytes.
    ValueBytesMax,
    /// How long a replica of a Raft group waits for its leader before it stands for election, in
    /// milliseconds.
    ElectionTimeoutMs,
    /// How often the leader of a Raft group sends heartbeats, in milliseconds.
    RaftHeartbeatMs,
    /// Whether a node keeps the writes that another owner misses, and delivers them when it returns.
    HintedHandoff,
    /// Whether other nodes stand in for owners that are down.
    SloppyQuorum,
    /// How often a node compares its copies with those of another owner, in milliseconds.
    AntiEntropyIntervalMs,
    /// The number of buckets in the Merkle tree of a partition.
    MerkleBuckets,
    /// Whether reads repair the stale replicas that they find.
    ReadRepair,
    /// How fast each node exchanges data for hinted handoff and anti-entropy.
    RepairBytesPerSecond,
    /// How fast each node copies partitions to their new owners.
    MoveBytesPerSecond,
    /// How many missed writes a node remembers for each unreachable owner.
    HintsMax,
    /// How many concurrent values a key may have before further ones are refused.
    SiblingsMax,
    /// How many new tables a node collects before it merges them.
    CompactionTables,
    /// For how long a shard of the strong keyspace keeps its history, in milliseconds.
    HistoryMs,
    /// How many bytes of history a node keeps at most.
    HistoryBytes,
    /// The maximum size of a key in the strong keyspace, in bytes.
    KeyBytesMax,
    /// How many keys a transaction may examine.
    TransactionKeysMax,
    /// Whether a write of the causal keyspace waits for a second disk.
    CausalSecondDisk,
}

/// The values that a setting accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the names of plain fields say what they are")]
pub enum Kind {
    /// A whole number in a range, both ends included.
    Number { min: u64, max: u64 },
    /// A power of two in a range, both ends included.
    PowerOfTwo { min: u64, max: u64 },
    /// Off (0) or on (1).
    Switch,
}

/// The definition of a setting: one row of [`TABLE`].
#[derive(Clone, Copy, Debug)]
pub struct Spec {
    /// The setting that the row defines.
    pub setting: Setting,
    /// The name of the setting in the CLI, the API and messages.
    pub name: &'static str,
    /// The values that the setting accepts.
    pub kind: Kind,
    /// The value until somebody changes it. For the [`QUORUMS`], it is the one with the default number of replicas.
    pub default: u64,
    /// The unit of the value; empty if there is none.
    pub unit: &'static str,
    /// What the setting does, as the manual explains it.
    pub meaning: &'static str,
    /// What a greater value gains and costs.
    pub trade_off: &'static str,
}

/// All settings, each at the index of its discriminant.
pub const TABLE: [Spec; 26] = [
    Spec {
        setting: Setting::Replicas,
        name: "replicas",
        kind: Kind::Number { min: 1, max: 9 },
        default: 3,
        unit: "nodes",
        meaning: "N: how many nodes store each key of eventual and strong.",
        trade_off: "More copies survive more failures, but need more disk space and more messages \
             per write. The quorums follow N unless they were set. While N is being lowered, \
             requests may need more replicas than their quorums.",
    },
    Spec {
        setting: Setting::ReadQuorum,
        name: "read_quorum",
        kind: Kind::Number { min: 1, max: 9 },
        default: 2,
        unit: "nodes",
        meaning: "R: how many replicas must answer a read of eventual; all, if there are fewer. \
             Until it is set, it is a majority of N.",
        trade_off: "If R + W > N, a read sees the latest acknowledged write. With a smaller R, \
             reads are faster and work with more nodes down.",
    },
    Spec {
        setting: Setting::WriteQuorum,
        name: "write_quorum",
        kind: Kind::Number { min: 1, max: 9 },
        default: 2,
        unit: "nodes",
        meaning: "W: how many replicas must have a write of eventual on disk before it is \
             acknowledged; all, if there are fewer. Until it is set, it is a majority of N.",
        trade_off: "With a larger W, fewer writes are lost when disks fail. With a smaller W, \
             writes are faster and work with more nodes down.",
    },
    Spec {
        setting: Setting::BlockingReadRepair,
        name: "blocking_read_repair",
        kind: Kind::Switch,
        default: 1,
        unit: "",
        meaning: "Whether read repair comes before the answer: a read that finds stale replicas \
             first repairs enough of them for a quorum.",
        trade_off: "With read_repair, a get then never returns older data than an earlier one, as \
             long as R is a majority of N and at least W. If it is off, the first read \
             after a failure is faster.",
    },
    Spec {
        setting: Setting::RequestTimeoutMs,
        name: "request_timeout_ms",
        kind: Kind::Number { min: 10, max: 60_000 },
        default: 2_000,
        unit: "ms",
        meaning: "How long a request waits for its quorum.",
        trade_off: "A longer timeout tolerates slower nodes. With a shorter one, clients learn of \
             a failure sooner.",
    },
    Spec {
        setting: Setting::GossipIntervalMs,
        name: "gossip_interval_ms",
        kind: Kind::Number { min: 20, max: 60_000 },
        default: 500,
        unit: "ms",
        meaning: "How often each node sends the latest heartbeats to a few others.",
        trade_off: "With a shorter interval, failures are detected and settings spread sooner, but \
             more messages are sent.",
    },
    Spec {
        setting: Setting::GossipAllowedMs,
        name: "gossip_allowed_ms",
        kind: Kind::Number { min: 100, max: 600_000 },
        default: 2_500,
        unit: "ms",
        meaning: "The non-renewal allowed time: a node whose heartbeat has not increased for this \
             long is suspected.",
        trade_off: "With a longer time, fewer healthy nodes are suspected. With a shorter one, \
             dead nodes are detected sooner.",
    },
    Spec {
        setting: Setting::ClockThreshold,
        name: "clock_threshold",
        kind: Kind::Number { min: 3, max: 256 },
        default: 16,
        unit: "pairs",
        meaning: "How many [server:version] pairs a stored version vector keeps. The oldest are \
             dropped first, once the node's clock of the partition covers them.",
        trade_off: "Fewer pairs take less space, but owners must ask all members more often what \
             they hold.",
    },
    Spec {
        setting: Setting::ValueBytesMax,
        name: "value_bytes_max",
        kind: Kind::Number { min: 1, max: 64 << 20 },
        default: 8 << 20,
        unit: "bytes",
        meaning: "The maximum size of a value.",
        trade_off: "A higher limit accepts larger values, but each of them takes more memory and \
             keeps the disk busy for longer.",
    },
    Spec {
        setting: Setting::ElectionTimeoutMs,
        name: "election_timeout_ms",
        kind: Kind::Number { min: 100, max: 60_000 },
        default: 1_000,
        unit: "ms",
        meaning: "How long a replica waits for its leader before it starts an election. Each \
             replica waits for a random time between one and two times this long.",
        trade_off: "A longer timeout tolerates slow links and busy nodes. With a shorter one, a \
             dead leader is replaced sooner.",
    },
    Spec {
        setting: Setting::RaftHeartbeatMs,
        name: "raft_heartbeat_ms",
        kind: Kind::Number { min: 10, max: 10_000 },
        default: 100,
        unit: "ms",
        meaning: "How often a leader sends heartbeats to its followers.",
        trade_off: "With a shorter interval, lost messages are noticed sooner, but more messages \
             are sent. It must be well below the election timeout.",
    },
    Spec {
        setting: Setting::HintedHandoff,
        name: "hinted_handoff",
        kind: Kind::Switch,
        default: 1,
        unit: "",
        meaning: "Whether nodes remember the writes that an unreachable owner misses, and send them \
             as soon as it returns.",
        trade_off: "If it is off, a node that was down gets these writes only through read repair \
             or anti-entropy, which takes longer.",
    },
    Spec {
        setting: Setting::SloppyQuorum,
        name: "sloppy_quorum",
        kind: Kind::Switch,
        default: 0,
        unit: "",
        meaning: "Whether other nodes stand in for owners that are down. They count towards W, \
             and towards R for the keys that they hold. They hand the writes over when the \
             owners return.",
        trade_off: "If it is on, a key stays writable with most of its owners down, but a read may \
             miss the latest write even if R + W > N.",
    },
    Spec {
        setting: Setting::AntiEntropyIntervalMs,
        name: "anti_entropy_interval_ms",
        kind: Kind::Number { min: 100, max: 3_600_000 },
        default: 10_000,
        unit: "ms",
        meaning: "How often each node compares its copies with those of another owner, and repairs \
             what differs.",
        trade_off: "With a shorter interval, missed writes are repaired and deleted keys removed \
             sooner, but more messages are sent.",
    },
    Spec {
        setting: Setting::MerkleBuckets,
        name: "merkle_buckets",
        kind: Kind::PowerOfTwo { min: 1, max: 1_024 },
        default: 256,
        unit: "buckets",
        meaning: "How many buckets the keys of a partition are divided into for comparison.",
        trade_off: "With more buckets, fewer keys have to be compared when a difference is found, \
             but the message with the hashes of the buckets is larger.",
    },
    Spec {
        setting: Setting::ReadRepair,
        name: "read_repair",
        kind: Kind::Switch,
        default: 1,
        unit: "",
        meaning: "Whether reads repair the stale replicas that they find.",
        trade_off: "If it is off, reads send fewer messages, but stale replicas wait for \
             anti-entropy, and a read may return older data than an earlier read.",
    },
    Spec {
        setting: Setting::RepairBytesPerSecond,
        name: "repair_bytes_per_second",
        kind: Kind::Number { min: 1 << 10, max: 1 << 30 },
        default: 16 << 20,
        unit: "bytes/s",
        meaning: "How fast each node exchanges data for hinted handoff and anti-entropy.",
        trade_off: "At a higher rate, owners catch up sooner. A lower one leaves more of the \
             network and the disks to clients.",
    },
    Spec {
        setting: Setting::MoveBytesPerSecond,
        name: "move_bytes_per_second",
        kind: Kind::Number { min: 1 << 10, max: 1 << 30 },
        default: 64 << 20,
        unit: "bytes/s",
        meaning: "How fast each node copies partitions of eventual to their new owners.",
        trade_off: "At a higher rate, members join and leave sooner. A lower one leaves more of \
             the network and the disks to clients.",
    },
    Spec {
        setting: Setting::HintsMax,
        name: "hints_max",
        kind: Kind::Number { min: 1, max: 100_000 },
        default: 10_000,
        unit: "keys",
        meaning: "How many missed writes a node remembers for each unreachable owner.",
        trade_off: "More hints take more memory. Writes beyond the limit are left to \
             anti-entropy, which takes longer.",
    },
    Spec {
        setting: Setting::SiblingsMax,
        name: "siblings_max",
        kind: Kind::Number { min: 2, max: 1_000 },
        default: 100,
        unit: "values",
        meaning: "How many concurrent values and deletes a key may have before further ones are \
             refused. Together, they may have 8 MiB.",
        trade_off: "A higher limit refuses fewer writes, but every read and write of the key \
             carries all of its values.",
    },
    Spec {
        setting: Setting::CompactionTables,
        name: "compaction_tables",
        kind: Kind::Number { min: 2, max: 16 },
        default: 4,
        unit: "tables",
        meaning: "How many new tables a node collects before it merges them. If `strong` has \
             large values, the other tables are small, and it may collect three times as many.",
        trade_off: "With more tables, data is rewritten less often. With fewer, a read has fewer \
             tables to search.",
    },
    Spec {
        setting: Setting::HistoryMs,
        name: "history_ms",
        kind: Kind::Number { min: 100, max: 30 * 24 * 3_600_000 },
        default: 900_000,
        unit: "ms",
        meaning: "For how long earlier revisions of strong keys can be read and watched.",
        trade_off: "With a longer history, watchers may be away for longer. With a shorter one, \
             the space of replaced and deleted values returns sooner.",
    },
    Spec {
        setting: Setting::HistoryBytes,
        name: "history_bytes",
        kind: Kind::Number { min: 1 << 10, max: 1 << 40 },
        default: 4 << 30,
        unit: "bytes",
        meaning: "The most history that a node keeps. Each strong shard gets an equal part.",
        trade_off: "A higher limit keeps the history for its full time under more writes, but \
             needs more disk space.",
    },
    Spec {
        setting: Setting::KeyBytesMax,
        name: "key_bytes_max",
        kind: Kind::Number { min: 1, max: STRONG_KEY_BYTES_MAX },
        default: 1_024,
        unit: "bytes",
        meaning: "The maximum size of a key in the strong keyspace.",
        trade_off: "A higher limit accepts longer keys, but the indexes of tables keep some keys \
             in memory.",
    },
    Spec {
        setting: Setting::TransactionKeysMax,
        name: "transaction_keys_max",
        kind: Kind::Number { min: 0, max: 1_000_000 },
        default: 20_000,
        unit: "keys",
        meaning: "How many keys a transaction that writes may compare, read or return.",
        trade_off: "A higher limit accepts larger transactions, but a node does nothing else while \
             it applies one.",
    },
    Spec {
        setting: Setting::CausalSecondDisk,
        name: "causal_second_disk",
        kind: Kind::Switch,
        default: 1,
        unit: "",
        meaning: "Whether a write of causal waits up to a second for the disk of another replica, \
             while one can be reached. It takes effect from cluster version 6 on.",
        trade_off: "If it is off, writes are faster, above all between distant nodes, but the loss \
             of one disk can take acknowledged writes with it.",
    },
];

/// The highest value of [`Setting::KeyBytesMax`]. Such a key still fits into a URL if every byte is escaped.
pub const STRONG_KEY_BYTES_MAX: u64 = 8 << 10;

/// [`Setting::ClockThreshold`] must exceed the number of replicas by at least this many *pairs*. A pair is an entry of
/// a version vector: a node that has written the key, and its counter.
const SPARE_CLOCK_PAIRS: u64 = 2;

/// The election timeout must last at least this many Raft heartbeats. Otherwise, a lost message could depose a leader.
const HEARTBEATS_PER_ELECTION_TIMEOUT: u64 = 5;

/// A node must be allowed at least this many gossip intervals of silence. Otherwise, healthy nodes would be suspected.
const SILENT_GOSSIP_INTERVALS: u64 = 2;

impl Setting {
    /// The definition of this setting.
    #[must_use]
    pub fn spec(self) -> &'static Spec {
        &TABLE[self as usize]
    }

    /// The setting with this name.
    #[must_use]
    pub fn of_name(name: &str) -> Option<Self> {
        TABLE.iter().find(|spec| spec.name == name).map(|spec| spec.setting)
    }

    /// The first cluster version whose nodes know this setting. In an earlier one, it cannot be changed.
    #[must_use]
    pub fn since(self) -> ClusterVersion {
        match self {
            Self::CausalSecondDisk => ClusterVersion::SECOND_DISK,
            _ => ClusterVersion::OLDEST,
        }
    }

    /// Checks that the setting accepts a value.
    ///
    /// # Errors
    ///
    /// [`SettingError::OutOfRange`], which says which values it accepts.
    pub fn check(self, value: u64) -> Result<(), SettingError> {
        let is_valid = match self.spec().kind {
            Kind::Number { min, max } => (min..=max).contains(&value),
            Kind::PowerOfTwo { min, max } => {
                value.is_power_of_two() && (min..=max).contains(&value)
            }
            Kind::Switch => value <= 1,
        };
        if is_valid { Ok(()) } else { Err(SettingError::OutOfRange { setting: self, value }) }
    }
}

/// The size of a read or write quorum of `eventual`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QuorumSize {
    /// More than half of the replicas, however many those are. This holds until somebody chooses a number.
    Majority,
    /// This many nodes.
    Chosen(u64),
}

impl QuorumSize {
    /// The number of nodes, if a key has this many replicas.
    #[must_use]
    pub fn among(self, replicas: u64) -> u64 {
        match self {
            Self::Majority => replicas / 2 + 1,
            Self::Chosen(nodes) => nodes,
        }
    }
}

/// The settings whose default is a [majority](QuorumSize::Majority).
pub const QUORUMS: [Setting; 2] = [Setting::ReadQuorum, Setting::WriteQuorum];

/// A consistent set of values for all settings.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Settings {
    /// The value of each setting, at the index of its discriminant.
    values: [u64; TABLE.len()],
    /// Whether somebody has chosen each value, at the same index.
    is_chosen: [bool; TABLE.len()],
    /// How far the built-in limits are lowered.
    scale: Scale,
}

impl Default for Settings {
    fn default() -> Self {
        Self {
            values: TABLE.map(|spec| spec.default),
            is_chosen: [false; TABLE.len()],
            scale: Scale::Full,
        }
    }
}

impl Settings {
    /// The value of a setting.
    #[must_use]
    pub fn get(&self, setting: Setting) -> u64 {
        self.values[setting as usize]
    }

    fn set(&mut self, setting: Setting, value: u64) {
        self.values[setting as usize] = value;
    }

    /// The value that a setting has until somebody chooses one. That of a quorum depends on the number of replicas.
    #[must_use]
    pub fn default_of(&self, setting: Setting) -> u64 {
        if QUORUMS.contains(&setting) {
            QuorumSize::Majority.among(self.get(Setting::Replicas))
        } else {
            setting.spec().default
        }
    }

    /// One of the [`QUORUMS`], for the rules that apply it to another number of replicas while data moves.
    #[must_use]
    pub fn quorum(&self, setting: Setting) -> QuorumSize {
        if self.is_chosen[setting as usize] {
            QuorumSize::Chosen(self.get(setting))
        } else {
            QuorumSize::Majority
        }
    }

    /// Records a choice. The quorums that nobody has chosen follow the number of replicas.
    fn choose(&mut self, setting: Setting, value: u64) {
        self.set(setting, value);
        self.is_chosen[setting as usize] = true;
        for quorum in QUORUMS {
            self.set(quorum, self.quorum(quorum).among(self.get(Setting::Replicas)));
        }
    }

    /// Changes a value to the nearest one within bounds.
    fn clamp(&mut self, setting: Setting, min: u64, max: u64) {
        self.set(setting, self.get(setting).max(min).min(max));
    }

    /// The duration that a setting in milliseconds stands for.
    #[must_use]
    pub fn span(&self, setting: Setting) -> Micros {
        Micros::from_millis(self.get(setting))
    }

    /// How long a watch may go on while it cannot confirm that it hears of all changes. The time is enough for an
    /// election and one request.
    #[must_use]
    pub fn watch_grace_period(&self) -> Micros {
        // Allow 2.5 election timeouts: a replica waits for up to two before it starts an election, and the votes get
        // the remaining half.
        let election = self.get(Setting::ElectionTimeoutMs) * 5 / 2;
        Micros::from_millis(election + self.get(Setting::RequestTimeoutMs))
    }

    /// Whether a write of `causal` waits for a second disk, in a cluster with this version.
    #[must_use]
    pub fn wants_second_disk(&self, version: ClusterVersion) -> bool {
        Setting::CausalSecondDisk.since() <= version && self.is_on(Setting::CausalSecondDisk)
    }

    /// The value of a built-in limit. Such a limit is not a setting, but simulations lower it (see `model/limit.rs`).
    #[must_use]
    pub fn limit(&self, limit: Limit) -> usize {
        self.scale.of(limit) as usize
    }

    /// The size in bytes of a share of the node's memory budget. Simulations lower it like the built-in limits.
    #[must_use]
    pub fn share(&self, share: Share) -> usize {
        share.at(self.scale) as usize
    }

    /// How far the built-in limits are lowered.
    #[must_use]
    pub fn scale(&self) -> Scale {
        self.scale
    }

    /// The same values, with limits of another scale.
    #[must_use]
    pub fn scaled(self, scale: Scale) -> Self {
        Self { scale, ..self }
    }

    /// Whether a switch is on.
    #[must_use]
    pub fn is_on(&self, setting: Setting) -> bool {
        self.get(setting) != 0
    }

    /// Returns these values with some of them changed.
    ///
    /// # Errors
    ///
    /// If a value is out of range, or the resulting values do not fit together.
    pub fn with(&self, changes: &[(Setting, u64)]) -> Result<Self, SettingError> {
        let mut changed = self.clone();
        for &(setting, value) in changes {
            setting.check(value)?;
            changed.choose(setting, value);
        }
        changed.check_combination()?;
        Ok(changed)
    }

    /// Checks the rules that involve more than one setting.
    fn check_combination(&self) -> Result<(), SettingError> {
        let replicas = self.get(Setting::Replicas);
        for quorum in QUORUMS {
            let value = self.get(quorum);
            if value > replicas {
                let replicas = replicas as u32;
                return Err(SettingError::QuorumAboveReplicas { quorum, value, replicas });
            }
        }

        let threshold_min = replicas + SPARE_CLOCK_PAIRS;
        if self.get(Setting::ClockThreshold) < threshold_min {
            return Err(SettingError::ClockThreshold { min: threshold_min });
        }
        if self.get(Setting::ElectionTimeoutMs) < self.election_timeout_ms_min() {
            return Err(SettingError::ElectionTimeout);
        }
        if self.get(Setting::GossipAllowedMs) < self.gossip_allowed_ms_min() {
            return Err(SettingError::GossipAllowed);
        }
        Ok(())
    }

    fn election_timeout_ms_min(&self) -> u64 {
        HEARTBEATS_PER_ELECTION_TIMEOUT * self.get(Setting::RaftHeartbeatMs)
    }

    fn gossip_allowed_ms_min(&self) -> u64 {
        SILENT_GOSSIP_INTERVALS * self.get(Setting::GossipIntervalMs)
    }
}

/// A value that somebody chose for a setting.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Choice {
    /// When it was chosen.
    pub stamp: Stamp,
    /// The node on which it was chosen.
    pub author: NodeId,
    /// The chosen value.
    pub value: u64,
}

/// The choices made in the whole cluster, as far as one node knows them.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct SettingsDocument(BTreeMap<Setting, Choice>);

impl SettingsDocument {
    /// Records choices made on this node. Each gets a later stamp than the choice that it replaces, even
    /// if that one came from a node whose clock was ahead. [`Setting::Replicas`] is ignored.
    pub fn choose(&mut self, changes: &[(Setting, u64)], stamp: Stamp, author: NodeId) {
        for &(setting, value) in changes {
            if setting == Setting::Replicas {
                continue;
            }

            let stamp = match self.0.get(&setting) {
                Some(replaced) => stamp.max(replaced.stamp.next()),
                None => stamp,
            };
            self.0.insert(setting, Choice { stamp, author, value });
        }
    }

    /// Merges the choices of another node: for each setting, the later one stays. Ignores values outside
    /// the setting's range and stamps that are [implausible](Stamp::is_plausible) `now`. Returns the settings that
    /// changed.
    pub fn merge(&mut self, other: &Self, now: Wall) -> Vec<Setting> {
        let mut changed = Vec::new();
        for (&setting, choice) in &other.0 {
            // Choices compare by their stamps, and then by their authors.
            let is_later = self.0.get(&setting).is_none_or(|known| choice > known);
            let is_valid = choice.stamp.is_plausible(now) && setting.check(choice.value).is_ok();
            if is_later && is_valid && setting != Setting::Replicas {
                self.0.insert(setting, *choice);
                changed.push(setting);
            }
        }
        changed
    }

    /// The latest choice for a setting, or `None` if it was never changed.
    #[must_use]
    pub fn choice(&self, setting: Setting) -> Option<&Choice> {
        self.0.get(&setting)
    }

    /// The first cluster version whose nodes can read this document.
    #[must_use]
    pub fn version(&self) -> ClusterVersion {
        self.0.keys().map(|setting| setting.since()).max().unwrap_or(ClusterVersion::OLDEST)
    }

    /// Whether all chosen values are within their ranges.
    #[must_use]
    pub fn is_valid(&self) -> bool {
        self.0.iter().all(|(setting, choice)| setting.check(choice.value).is_ok())
    }

    /// The latest stamp among all choices.
    #[must_use]
    pub fn latest(&self) -> Stamp {
        self.0.values().map(|choice| choice.stamp).max().unwrap_or_default()
    }

    /// A hash that tells whether two nodes know the same choices.
    #[must_use]
    pub fn digest(&self) -> u64 {
        hash::of(&codec::encode(self))
    }

    /// The values that follow from the choices, in a cluster with this many replicas.
    ///
    /// Choices made independently may not fit together. For example, one node raises R to 3 while another lowers N
    /// to 2. Every node then uses the nearest value that fits, here R = 2. The choice itself stays in the document.
    #[must_use]
    pub fn values(&self, replicas: u64) -> Settings {
        let mut settings = Settings::default();
        for (&setting, choice) in &self.0 {
            settings.choose(setting, choice.value);
        }
        settings.choose(Setting::Replicas, replicas);

        // Enforce the rules of `Settings::check_combination`.
        settings.clamp(Setting::ReadQuorum, 1, replicas);
        settings.clamp(Setting::WriteQuorum, 1, replicas);
        settings.clamp(Setting::ClockThreshold, replicas + SPARE_CLOCK_PAIRS, u64::MAX);
        settings.clamp(Setting::GossipAllowedMs, settings.gossip_allowed_ms_min(), u64::MAX);
        settings.clamp(Setting::ElectionTimeoutMs, settings.election_timeout_ms_min(), u64::MAX);
        settings
    }
}
