//! Profiles: what an attack prefers to do.
//!
//! Some bugs need three or four events in a row, which rarely happen by chance. Each seed therefore also
//! draws a profile, which makes some events more likely and others less.

use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;
use kv_core::raft::Limits;

use super::TIMEOUT;
use super::actions::Action;

/// The preferences of an attack.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Profile {
    /// No preference.
    Balanced,
    /// The current leader is isolated or crashes. It returns when the next leader is hit.
    Leaders,
    /// All members are replaced at once, and the leader fails halfway.
    Membership,
    /// Logs are compacted immediately, while their entries are still in flight.
    Compaction,
    /// Messages arrive again much later, while replicas restart and leadership changes.
    Duplicates,
}

impl Profile {
    pub(crate) const ALL: [Self; 5] =
        [Self::Balanced, Self::Leaders, Self::Membership, Self::Compaction, Self::Duplicates];

    pub(super) fn draw(rng: &mut Rng) -> Self {
        Self::ALL[rng.below(Self::ALL.len() as u64) as usize]
    }

    /// The name under which its attacks are counted.
    pub(super) fn name(self) -> &'static str {
        match self {
            Self::Balanced => "attacks without preference",
            Self::Leaders => "attacks on leaders",
            Self::Membership => "attacks on membership changes",
            Self::Compaction => "attacks on compaction",
            Self::Duplicates => "attacks with late duplicates",
        }
    }

    /// The percentages of writes, reads and actions of the nemesis among all steps. Other steps do nothing.
    pub(super) fn percentages(self) -> (u64, u64, u64) {
        match self {
            Self::Balanced => (45, 25, 12),
            Self::Leaders => (45, 40, 8),
            Self::Membership => (35, 20, 18),
            Self::Compaction => (60, 10, 10),
            Self::Duplicates => (40, 40, 6),
        }
    }

    /// How many of the hosts found the groups.
    pub(super) fn founders(self, rng: &mut Rng, hosts: u64) -> u64 {
        let likely = match self {
            Self::Membership => [1, 1, 2, 2, 3],
            Self::Balanced => [1, 3, 3, 3, 5],
            Self::Leaders => [3, 3, 3, 5, 5],
            // A minority must have confirmed entries that are then replaced.
            Self::Duplicates => [3, 3, 5, 5, 5],
            Self::Compaction => [2, 3, 3, 3, 3],
        };
        hosts.min(likely[rng.below(5) as usize])
    }

    /// The maximum number of voters in a requested membership.
    pub(super) fn voters_max(self) -> u64 {
        match self {
            Self::Membership => 3,
            Self::Balanced | Self::Leaders | Self::Compaction | Self::Duplicates => 5,
        }
    }

    pub(super) fn limits(self, rng: &mut Rng) -> Limits {
        let limits = Limits {
            election_timeout: TIMEOUT,
            heartbeat: Micros::from_millis(rng.between(20, 50)),
            append_bytes_max: rng.between(30, 400),
            in_flight_max: rng.between(1, 8) as usize,
            in_flight_bytes_max: rng.between(200, 2_000),
            uncommitted_bytes_max: rng.between(200, 5_000),
            command_bytes_max: 500,
            chunks_in_flight: rng.between(1, 4) as u32,
            chunk_timeout: 1,
            log_bytes_max: rng.between(200, 4_000),
            trailing_entries: rng.below(12),
            may_sleep: false,
        };
        match self {
            Self::Compaction => Limits {
                append_bytes_max: rng.between(30, 1_000),
                log_bytes_max: rng.between(30, 200),
                ..limits
            },
            Self::Balanced | Self::Leaders | Self::Membership | Self::Duplicates => limits,
        }
    }

    /// The maximum delay of a message.
    pub(super) fn delay_max(self, rng: &mut Rng) -> Micros {
        match self {
            Self::Membership => Micros(rng.between(1_000, 30_000)),
            Self::Compaction => Micros(rng.between(5_000, 100_000)),
            Self::Balanced | Self::Leaders | Self::Duplicates => Micros(rng.between(1_000, 10_000)),
        }
    }

    /// The maximum duration of a sync on one host.
    pub(super) fn sync_max(self, rng: &mut Rng) -> Micros {
        match self {
            Self::Duplicates if rng.below(2) == 0 => Micros(rng.between(20_000, 200_000)),
            Self::Balanced
            | Self::Leaders
            | Self::Membership
            | Self::Compaction
            | Self::Duplicates => Micros(rng.between(500, 8_000)),
        }
    }

    /// The size of a snapshot chunk, in bytes.
    pub(super) fn chunk_bytes(self, rng: &mut Rng) -> usize {
        match self {
            // With few chunks, the last one is sent soon.
            Self::Compaction => 64 << rng.between(2, 6),
            Self::Balanced | Self::Leaders | Self::Membership | Self::Duplicates => {
                64 << rng.below(3)
            }
        }
    }

    /// The size of a command, in bytes.
    pub(super) fn bytes(self, rng: &mut Rng) -> u64 {
        match self {
            Self::Compaction => rng.below(20),
            _ if rng.below(10) == 0 => 400,
            _ => rng.below(60),
        }
    }

    /// The limits for network faults, per thousand messages: how many are lost or duplicated, how many are
    /// late, and how many arrive again much later.
    pub(super) fn network_faults_max(self, rng: &mut Rng) -> (u64, u64, u64) {
        let worst = [0, 50, 300][rng.below(3) as usize];
        match self {
            Self::Balanced | Self::Membership => (worst, worst, worst / 10),
            Self::Leaders => (worst / 10, worst, 300),
            Self::Compaction => (worst / 5, 400, 200),
            Self::Duplicates => (worst / 10, worst, 300),
        }
    }

    /// The weight of each action.
    pub(super) fn action_weights(self) -> [(Action, u64); Action::COUNT] {
        let weight = |action| match (self, action) {
            // This profile leaves the other replicas alone, so that there is always a leader to isolate.
            (Self::Leaders, Action::IsolateLeader) => 8,
            (Self::Leaders, Action::Start | Action::Repair) => 4,
            (Self::Leaders, Action::Crash | Action::CrashLeader | Action::InterruptChange) => 0,
            (Self::Leaders, Action::Partition | Action::CutOneWay | Action::Pause) => 0,
            (Self::Leaders, _) => 1,
            (Self::Membership, Action::Change) => 6,
            (Self::Membership, Action::InterruptChange) => 10,
            (Self::Membership, Action::Restart) => 3,
            // A leader must lead long enough for its log to outgrow a snapshot that it is sending.
            (Self::Compaction, Action::Start | Action::Repair | Action::DegradeNetwork) => 4,
            (Self::Compaction, Action::Restart | Action::DiskFault) => 3,
            (Self::Compaction, Action::CutOneWay | Action::Pause | Action::Heal) => 2,
            (
                Self::Compaction,
                Action::CrashLeader | Action::IsolateLeader | Action::InterruptChange,
            ) => 0,
            (Self::Compaction, Action::Transfer) => 0,
            (Self::Compaction, _) => 1,
            (Self::Duplicates, Action::Restart) => 9,
            (Self::Duplicates, Action::Transfer) => 5,
            (Self::Duplicates, Action::IsolateLeader) => 4,
            (Self::Duplicates, Action::CrashLeader | Action::Change | Action::DegradeNetwork) => 2,
            (_, Action::IsolateLeader | Action::InterruptChange) => 1,
            (_, Action::CrashLeader | Action::Pause) => 1,
            (
                _,
                Action::Restart | Action::Partition | Action::CutOneWay | Action::DegradeNetwork,
            ) => 2,
            (_, Action::Transfer | Action::Wipe | Action::DamageDisk) => 2,
            (_, Action::Crash | Action::Repair) => 3,
            (_, Action::Start | Action::Heal) => 4,
            (_, Action::Change | Action::DiskFault) => 5,
        };
        Action::ALL.map(|action| (action, weight(action)))
    }
}
