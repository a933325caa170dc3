//! The timeouts and limits of a Raft group. The code that runs the group chooses them, and may replace them later.

use crate::model::time::Micros;

/// The timeouts and limits of a Raft group.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// The minimum election timeout. Each replica draws a random timeout between this and twice this. A
    /// leader that has not heard from a quorum for this long steps down. Must be at least five heartbeats.
    pub election_timeout: Micros,
    /// The time between two heartbeats of a leader.
    pub heartbeat: Micros,
    /// The maximum bytes of entries in one message. A single entry may exceed it.
    pub append_bytes_max: u64,
    /// The maximum number of unacknowledged messages with entries per replica.
    pub in_flight_max: usize,
    /// The maximum bytes of unacknowledged entries per replica. One message may exceed it.
    pub in_flight_bytes_max: u64,
    /// The maximum bytes of uncommitted entries on the leader. A single entry may exceed it.
    pub uncommitted_bytes_max: u64,
    /// The maximum bytes of one command.
    pub command_bytes_max: u64,
    /// The maximum number of unacknowledged snapshot chunks per replica.
    pub chunks_in_flight: u32,
    /// After how many heartbeats without an acknowledgement these chunks are sent again.
    pub chunk_timeout: u32,
    /// The size in bytes at which the log is compacted.
    pub log_bytes_max: u64,
    /// How many applied entries compaction keeps for replicas that are slightly behind. It keeps fewer if
    /// they take more than half of `log_bytes_max`.
    pub trailing_entries: u64,
    /// Whether the leader sends heartbeats only rarely while the group has nothing to do.
    pub may_sleep: bool,
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            election_timeout: Micros::from_millis(1_000),
            heartbeat: Micros::from_millis(100),
            append_bytes_max: 256 << 10,
            in_flight_max: 16,
            in_flight_bytes_max: 4 << 20,
            uncommitted_bytes_max: 64 << 20,
            command_bytes_max: 9 << 20,
            chunks_in_flight: 4,
            chunk_timeout: 1,
            log_bytes_max: 16 << 20,
            trailing_entries: 5_000,
            may_sleep: false,
        }
    }
}
