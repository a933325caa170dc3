//! The timeouts and limits of the shards' Raft groups.

use crate::model::limit::Limit;
use crate::model::memory;
use crate::model::ring::layout::Layout;
use crate::model::settings::{Setting, Settings};
use crate::raft::Limits;

/// The log of a single shard may always reach [`memory::LOGS`] divided by this.
const LOG_SHARES_MAX: usize = 16;

/// How much a command may exceed the maximum size of a value, in bytes: for keys, conditions and names.
const COMMAND_EXTRA: u64 = 1 << 20;

/// The size of the entries in one message, in bytes.
const APPEND_BYTES: Limit = Limit { usual: 256 << 10, lowest: 1 << 10 };

/// How many snapshot chunks travel at once: 4 MiB, as for entries.
const CHUNKS_IN_FLIGHT: u32 = 16;

/// After how many heartbeats unacknowledged chunks are sent again. A round trip may take several.
const CHUNK_TIMEOUT_HEARTBEATS: u32 = 5;

/// The timeouts and limits of the shards' Raft groups.
#[must_use]
pub fn limits(settings: &Settings, layout: Option<&Layout>) -> Limits {
    let shards = layout.map_or(1, |layout| layout.shards.len());
    Limits {
        election_timeout: settings.span(Setting::ElectionTimeoutMs),
        heartbeat: settings.span(Setting::RaftHeartbeatMs),
        log_bytes_max: (settings.share(memory::LOGS) / shards.clamp(1, LOG_SHARES_MAX)) as u64,
        command_bytes_max: settings.get(Setting::ValueBytesMax) + COMMAND_EXTRA,
        append_bytes_max: settings.limit(APPEND_BYTES) as u64,
        in_flight_bytes_max: settings.limit(APPEND_BYTES) as u64 * u64::from(CHUNKS_IN_FLIGHT),
        chunks_in_flight: CHUNKS_IN_FLIGHT,
        chunk_timeout: CHUNK_TIMEOUT_HEARTBEATS,
        may_sleep: layout.is_some_and(|layout| layout.is_large(settings)),
        ..Limits::default()
    }
}
