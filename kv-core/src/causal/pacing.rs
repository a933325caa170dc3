//! Lets large causal writes through a few at a time, while the link to another replica is *narrow*: too slow for them.
//!
//! A large write is refused as busy while such a link is full, and tried again later. But a write is sent to the other
//! replicas only after the next sync of the log. Until then, the link still seems to have room, so all writes that have
//! waited would pass at once and flood it. So while a link is narrow, the unsynced bytes of the log are limited, too.

use crate::model::id::LogPosition;
use crate::model::time::{Micros, Mono};

/// A link is narrow if it stays full for this long.
const NARROW_AFTER: Micros = Micros::from_millis(100);

/// A link stops being narrow once it has not been full for this long.
const STAYS_NARROW_FOR: Micros = Micros::from_millis(1_000);

/// While a link is narrow, large writes wait if this many bytes of the log are not yet durable.
const UNSYNCED_BYTES_MAX: u64 = 64 << 10;

/// What a replica remembers about the links to the others of its shard.
#[derive(Clone, Debug, Default)]
pub(super) struct Pacing {
    full_since: Option<Mono>,
    narrow_until: Mono,
}

impl Pacing {
    /// Notes whether a link is full, and returns whether a large write must wait. The log is durable up to `durable`,
    /// and ends at `end`.
    pub(super) fn delays_write(
        &mut self,
        now: Mono,
        is_link_full: bool,
        durable: LogPosition,
        end: LogPosition,
    ) -> bool {
        let is_narrow = now < self.narrow_until;
        if is_link_full {
            let since = *self.full_since.get_or_insert(now);
            if is_narrow || NARROW_AFTER <= now - since {
                self.narrow_until = now + STAYS_NARROW_FOR;
            }
            return true;
        }

        self.full_since = None;
        // Positions compare by segment first, so a log that has moved on to a new segment also exceeds this limit.
        let unsynced_limit = LogPosition { offset: durable.offset + UNSYNCED_BYTES_MAX, ..durable };
        is_narrow && unsynced_limit <= end
    }
}
