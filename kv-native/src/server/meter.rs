//! What a node measures about itself: how long requests and syncs take, how requests end, and how busy it is.
//!
//! The [`Meter`] keeps [`Totals`] since the start of the process, from which the metrics and the status are derived. It
//! also keeps *notable* requests: the slowest success, and the slowest request with each error code. The monitor takes
//! these every few seconds, for its recording of the last hour.

use std::future::poll_fn;
use std::pin::pin;
use std::sync::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::{Duration, Instant};

use kv_core::model::Keyspace;
use kv_core::model::error::{Code, RequestError};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use super::mutex::lock;

/// The upper bounds of the buckets of a histogram, in microseconds.
pub(crate) const BOUNDS_US: [u64; 16] = [
    250,
    500,
    1_000,
    2_000,
    4_000,
    8_000,
    16_000,
    32_000,
    64_000,
    125_000,
    250_000,
    500_000,
    1_000_000,
    2_500_000,
    10_000_000,
    u64::MAX,
];

pub(crate) const KEYSPACES: [&str; 3] = ["eventual", "causal", "strong"];
pub(crate) const OPERATIONS: [&str; 3] = ["read", "write", "scan"];

/// What a request does, in the order of [`OPERATIONS`].
pub(crate) enum OperationLabel {
    Read,
    Write,
    Scan,
}

/// The names of the ways in which a request can end, in the order of [`Outcome`].
pub(crate) const OUTCOMES: [&str; 4] = ["ok", "rejected", "failed", "unknown"];

/// How a request has ended.
enum Outcome {
    Ok,
    /// The request itself is at fault.
    Rejected,
    /// The cluster could not serve the request.
    Failed,
    /// The request may have taken effect.
    Unknown,
}

impl Outcome {
    fn of(error: Option<&RequestError>) -> Self {
        let Some(error) = error else { return Self::Ok };
        match error {
            RequestError::Invalid(_) | RequestError::Conflict(_) | RequestError::Denied(_) => {
                Self::Rejected
            }
            RequestError::Unavailable(_) | RequestError::Busy | RequestError::Full => Self::Failed,
            RequestError::Unknown(_) => Self::Unknown,
        }
    }
}

/// The measurements of one process.
#[derive(Debug, Default)]
pub(crate) struct Meter {
    state: Mutex<State>,
    busy_ns: AtomicU64,
}

#[derive(Debug, Default)]
struct State {
    totals: Totals,
    /// The slowest success, and the slowest request with each error, since they were last taken.
    notable: Vec<NotableRequest>,
}

/// The measurements since the process started. They are indexed like [`KEYSPACES`], [`OPERATIONS`] and [`OUTCOMES`].
#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    /// By keyspace and operation.
    pub(crate) requests: [[Histogram; 3]; 3],
    /// By keyspace and outcome.
    pub(crate) outcomes: [[u64; 4]; 3],
    pub(crate) syncs: Histogram,
    /// The time in which the driver, the task that owns the node, did not wait for an event.
    pub(crate) busy: Duration,
}

/// Durations, counted in the buckets of [`BOUNDS_US`].
///
/// The status needs percentiles, and the histograms of the Prometheus library cannot be read back. Hence this type.
#[derive(Clone, Debug, Default)]
pub(crate) struct Histogram {
    pub(crate) counts: [u64; BOUNDS_US.len()],
    pub(crate) sum_us: u64,
}

/// The slowest of the requests that ended in the same way.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct NotableRequest {
    pub(crate) keyspace: String,
    /// `read`, `write` or `scan`.
    pub(crate) operation: String,
    pub(crate) duration_us: u64,
    /// The code of its error, if it had one.
    #[schema(value_type = Option<String>)]
    pub(crate) error: Option<Code>,
    /// How many requests ended in this way.
    pub(crate) count: u64,
}

impl Meter {
    /// Counts a request that has ended.
    pub(crate) fn count_request(
        &self,
        keyspace: Keyspace,
        operation: OperationLabel,
        took: Duration,
        error: Option<&RequestError>,
    ) {
        // The positions in `KEYSPACES`, `OPERATIONS` and `OUTCOMES`.
        let keyspace = match keyspace {
            Keyspace::Eventual => 0,
            Keyspace::Causal => 1,
            Keyspace::Strong => 2,
        };
        let operation = operation as usize;
        let outcome = Outcome::of(error) as usize;

        let duration_us = took.as_micros() as u64;
        let error = error.map(RequestError::code);

        let mut state = lock(&self.state);
        state.totals.requests[keyspace][operation].add(duration_us);
        state.totals.outcomes[keyspace][outcome] += 1;

        // Of all requests that end in the same way, only the slowest is kept.
        let notable = |count| NotableRequest {
            keyspace: KEYSPACES[keyspace].into(),
            operation: OPERATIONS[operation].into(),
            duration_us,
            error,
            count,
        };
        match state.notable.iter_mut().find(|slowest| slowest.error == error) {
            Some(slowest) if duration_us <= slowest.duration_us => slowest.count += 1,
            Some(slowest) => *slowest = notable(slowest.count + 1),
            None => state.notable.push(notable(1)),
        }
    }

    /// Counts a sync of the log that has ended.
    pub(crate) fn count_sync(&self, duration_us: u64) {
        lock(&self.state).totals.syncs.add(duration_us);
    }

    /// Runs the driver, and counts the time in which it does not wait for an event.
    pub(crate) async fn count_busy_time<T>(&self, driver: impl Future<Output = T>) -> T {
        let mut driver = pin!(driver);
        // The driver works only while it is polled, and waits between two polls. So the polls add up to its busy time.
        poll_fn(|context| {
            let began = Instant::now();
            let progress = driver.as_mut().poll(context);
            self.busy_ns.fetch_add(began.elapsed().as_nanos() as u64, Ordering::Relaxed);
            progress
        })
        .await
    }

    pub(crate) fn totals(&self) -> Totals {
        let busy = Duration::from_nanos(self.busy_ns.load(Ordering::Relaxed));
        Totals { busy, ..lock(&self.state).totals.clone() }
    }

    pub(crate) fn take_notable(&self) -> Vec<NotableRequest> {
        std::mem::take(&mut lock(&self.state).notable)
    }
}

impl Totals {
    /// The durations of all requests.
    pub(crate) fn all_requests(&self) -> Histogram {
        let mut all = Histogram::default();
        for histogram in self.requests.iter().flatten() {
            for (total, count) in all.counts.iter_mut().zip(histogram.counts) {
                *total += count;
            }
            all.sum_us += histogram.sum_us;
        }
        all
    }

    /// The number of requests that have failed, or whose outcome is unknown.
    pub(crate) fn failures(&self) -> u64 {
        self.outcomes.iter().map(|[_, _, failed, unknown]| failed + unknown).sum()
    }
}

impl Histogram {
    pub(crate) fn count(&self) -> u64 {
        self.counts.iter().sum()
    }

    /// The durations that were added since `earlier`, an older copy of this histogram.
    pub(crate) fn since(&self, earlier: &Self) -> Self {
        let counts = std::array::from_fn(|bucket| self.counts[bucket] - earlier.counts[bucket]);
        Self { counts, sum_us: self.sum_us - earlier.sum_us }
    }

    /// The 99th percentile, interpolated within its bucket as Prometheus does. `None` if there are no durations.
    pub(crate) fn p99_us(&self) -> Option<u64> {
        // Walk through the buckets. `rank` is how many more durations lie below the percentile, and `low` is the lower
        // bound of the current bucket.
        let mut rank = self.count() as f64 * 0.99;
        let mut low = 0;
        for (&count, high) in self.counts.iter().zip(BOUNDS_US) {
            if count > 0 && rank <= count as f64 {
                // The last bucket has no upper bound, so its lower bound is reported.
                let width = if high == u64::MAX { 0 } else { high - low };
                let interpolated = low + (width as f64 * rank / count as f64) as u64;
                // The estimate can exceed every real duration: a single one of 1,100 µs gives 1,990 µs. No duration is
                // longer than the sum of all, so the sum is a safe cap.
                return Some(interpolated.min(self.sum_us));
            }
            rank -= count as f64;
            low = high;
        }
        None
    }

    fn add(&mut self, duration_us: u64) {
        self.counts[BOUNDS_US.partition_point(|bound| *bound < duration_us)] += 1;
        self.sum_us += duration_us;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_percentile_ignores_one_slow_request_in_two_hundred() {
        let mut histogram = Histogram::default();
        assert_eq!(histogram.p99_us(), None);
        (0..199).for_each(|_| histogram.add(1_500));
        let before = histogram.clone();
        histogram.add(60_000_000);
        assert_eq!(histogram.p99_us(), Some(1_994));
        assert_eq!(histogram.since(&before).p99_us(), Some(10_000_000));
    }
}
