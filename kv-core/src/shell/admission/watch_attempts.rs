//! Decides when a shell sends a watch's request for changes to its node again.
//!
//! Unlike other requests, this one is not counted by admission control. It only needs memory for its reply, and its
//! *limit* is the size that the shell reserves. Each sending is an *attempt*, and the first has the smallest limit. If
//! the reply does not fit, another attempt follows with a larger limit. An attempt waits while its memory is not free.
//!
//! A watch that ends makes its client begin anew, which takes even more memory. So a watch waits for memory for longer
//! than other requests do.

use super::attempts::{Growth, larger_limit};
use super::{PAUSE_MAX, REPLY_LIMIT_MIN};
use crate::model::error::{RequestError, Unavailable};
use crate::model::request::ReplyLimit;
use crate::model::time::{Micros, Mono};

/// For how many request timeouts a watch waits for memory.
const WAIT_IN_TIMEOUTS: u64 = 5;

/// One request for changes, from its arrival to its last answer.
#[derive(Clone, Copy, Debug)]
pub struct WatchAttempts {
    limit: ReplyLimit,
    /// For how long the request may wait for memory.
    wait_max: Micros,
    /// When the request first found no memory.
    waits_since: Option<Mono>,
}

impl WatchAttempts {
    /// Begins the first attempt. `default_timeout` is the request timeout in the settings.
    #[must_use]
    pub fn new(default_timeout: Micros) -> Self {
        Self {
            limit: REPLY_LIMIT_MIN,
            wait_max: Micros(default_timeout.0 * WAIT_IN_TIMEOUTS),
            waits_since: None,
        }
    }

    /// How large the reply to the current attempt may be.
    #[must_use]
    pub fn limit(&self) -> ReplyLimit {
        self.limit
    }

    /// Notes that the memory for the reply is not free. Returns the pause before the shell looks for it again.
    ///
    /// # Errors
    ///
    /// [`Unavailable::ReplyTooLarge`] once the watch has waited too long, which ends it.
    pub fn pause_for_memory(&mut self, now: Mono) -> Result<Micros, Unavailable> {
        let waits_since = *self.waits_since.get_or_insert(now);
        if now <= waits_since + self.wait_max {
            Ok(PAUSE_MAX)
        } else {
            Err(Unavailable::ReplyTooLarge { bytes: self.limit.0 })
        }
    }

    /// Prepares another attempt with a larger limit, if the error calls for one. Otherwise, returns false, and the
    /// watch gets the error.
    pub fn next(&mut self, error: &RequestError) -> bool {
        let Some(larger) = larger_limit(self.limit, Growth::Twofold, error) else { return false };
        self.limit = larger;
        true
    }
}
