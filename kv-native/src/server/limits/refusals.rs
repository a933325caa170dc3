//! Counts and logs what was refused or cut off because of a limit.

use std::collections::BTreeMap;
use std::sync::Mutex;
use std::time::{Duration, Instant};

use super::Client;
use crate::server::mutex::lock;

/// The shortest time between two log lines about the same cause.
const LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Which limit was reached.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Cause {
    Connections,
    Requests,
    Memory,
    Overload,
    Logins,
    Headers,
    SlowUpload,
    SlowDownload,
}

/// For each [`Cause`], in the same order, its name in the metrics and its text in the log.
const CAUSES: [(&str, &str); 8] = [
    ("connections", "closed a connection to make room for another (--max-connections, --memory)"),
    (
        "requests",
        "refused a request, because its client has too many open (--max-connections, --memory)",
    ),
    ("memory", "refused a request, because there is no memory for it (--memory)"),
    ("overload", "refused a request, because more arrive than can be done in time"),
    ("logins", "refused a login, because too many have failed"),
    ("headers", "refused a request, because its headers are too large"),
    ("slow_upload", "gave up on a request, because it arrives too slowly"),
    ("slow_download", "gave up on an answer, because its client does not read it"),
];

/// The refusals of a process since its start.
#[derive(Debug, Default)]
pub(crate) struct Refusals(Mutex<[CauseCount; CAUSES.len()]>);

/// The refusals with one cause.
#[derive(Debug, Default)]
struct CauseCount {
    count: u64,
    /// When the last line was logged.
    logged_at: Option<Instant>,
    /// The count at that time.
    logged_count: u64,
}

impl Refusals {
    /// Counts a refusal, and logs it unless one with the same cause was logged lately.
    pub(crate) fn count(&self, cause: Cause, client: &Client) {
        let to_log = self.add(cause, Instant::now());
        if let Some(count) = to_log {
            let (_name, text) = CAUSES[cause as usize];
            tracing::warn!(%client, count, "{text}");
        }
    }

    /// The number of refusals, by the name of their cause.
    pub(crate) fn counts(&self) -> BTreeMap<String, u64> {
        let by_cause = lock(&self.0);
        let names = CAUSES.iter().map(|(name, _text)| name.to_string());
        names.zip(by_cause.iter().map(|of_cause| of_cause.count)).collect()
    }

    /// Counts a refusal. If a log line is due, returns the number of refusals since the last line.
    fn add(&self, cause: Cause, now: Instant) -> Option<u64> {
        let of_cause = &mut lock(&self.0)[cause as usize];
        of_cause.count += 1;
        if of_cause.logged_at.is_some_and(|at| now < at + LOG_INTERVAL) {
            return None;
        }

        let unlogged = of_cause.count - of_cause.logged_count;
        of_cause.logged_at = Some(now);
        of_cause.logged_count = of_cause.count;
        Some(unlogged)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_refusal_is_counted_but_few_are_logged() {
        let refusals = Refusals::default();
        let start = Instant::now();
        let add = |seconds| refusals.add(Cause::SlowDownload, start + Duration::from_secs(seconds));
        assert_eq!([0, 1, 9, 10, 11].map(add), [Some(1), None, None, Some(3), None]);
        assert_eq!(refusals.counts()["slow_download"], 5);
    }
}
