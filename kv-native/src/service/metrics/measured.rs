//! The metrics that are not in the status: durations, outcomes, and the resources of the process.

use std::time::UNIX_EPOCH;
use std::{fmt, fs};

use prometheus_client::collector::Collector;
use prometheus_client::encoding::{DescriptorEncoder, EncodeMetric, MetricEncoder, NoLabelSet};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;
use rustix::process::{Resource, getrlimit};

use super::Families;
use crate::server::clock::SystemClock;
use crate::server::disk::OutdatedFiles;
use crate::server::meter::{BOUNDS_US, Histogram, KEYSPACES, OPERATIONS, OUTCOMES, Totals};
use crate::server::recorder::DiskSpace;
use crate::service::Service;
use crate::service::status::Status;

/// Where `/proc/self/stat` has the processor times in user and in kernel mode. The words are counted from 0, after the
/// program's name in parentheses, because that name may contain spaces.
const USER_TIME_WORD: usize = 11;
const KERNEL_TIME_WORD: usize = 12;

/// The unit of those times.
const TICKS_PER_SECOND: f64 = 100.0;

/// What is reported as the limit of open files if there is none.
const UNLIMITED_FILES: u64 = 1 << 32;

/// Everything that a node exports.
#[derive(Debug)]
pub(crate) struct NodeMetrics {
    status: Status,
    totals: Totals,
    space: DiskSpace,
    /// When the certificate for clients expires, in seconds since 1970.
    certificate_expires: Option<u64>,
    /// The number of users whose token or client certificate expires soon.
    expiring_tokens: u64,
    started_s: u64,
    has_outdated_files: bool,
}

impl NodeMetrics {
    /// Adds the measurements of the server to a status.
    pub(crate) fn of(service: &Service, status: Status) -> Self {
        let monitor = &service.shared.monitor;
        let expiring_tokens =
            service.shared.expiring_tokens.seconds_left_by_user(SystemClock::wall());
        Self {
            status,
            totals: service.handle.meter().totals(),
            space: monitor.recorder.space(),
            certificate_expires: service.shared.security.certificate_expires(),
            expiring_tokens: expiring_tokens.len() as u64,
            has_outdated_files: OutdatedFiles::latest(&monitor.data).is_some(),
            started_s: monitor.started.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs(),
        }
    }
}

impl Collector for NodeMetrics {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        let out = &mut Families(encoder);
        super::encode_status(&self.status, out)?;
        encode_requests(&self.totals, out)?;

        let help = "Time from the request for a sync of the log to its end.";
        let family = out.family("kv_sync_duration_seconds", help, MetricType::Histogram)?;
        encode_histogram(&self.totals.syncs, family)?;

        let help = "Time in which the one serial task of the node was at work.";
        let family = out.family("kv_serial_busy_seconds", help, MetricType::Counter)?;
        ConstCounter::new(self.totals.busy.as_secs_f64()).encode(family)?;

        out.gauge("kv_disk_free_bytes", "Free space for the data folder.", self.space.free)?;
        let help = "Size of the file system with the data folder.";
        out.gauge("kv_disk_size_bytes", help, self.space.total)?;
        let help = "1 while the data folder contains the copy of an outdated one.";
        out.gauge("kv_storage_outdated", help, u64::from(self.has_outdated_files))?;

        let expires = self.certificate_expires.map_or(f64::NAN, |at| at as f64);
        let help = "When the certificate for clients expires; NaN without one.";
        out.gauge("kv_certificate_expiry_timestamp_seconds", help, expires)?;
        let help = "Users whose token or client certificate is in use, and expires within 14 days.";
        out.gauge("kv_expiring_tokens", help, self.expiring_tokens)?;

        out.gauge("process_start_time_seconds", "When the process started.", self.started_s)?;
        encode_process(out)
    }
}

fn encode_requests(totals: &Totals, out: &mut Families<'_>) -> fmt::Result {
    let help = "Time of requests for keys, including waits and retries inside the node.";
    let mut family = out.family("kv_request_duration_seconds", help, MetricType::Histogram)?;
    for (keyspace, histograms) in KEYSPACES.into_iter().zip(&totals.requests) {
        for (operation, durations) in OPERATIONS.into_iter().zip(histograms) {
            let labels = [("keyspace", keyspace), ("operation", operation)];
            encode_histogram(durations, family.encode_family(&labels)?)?;
        }
    }

    let help = "Requests for keys. A rejected one is at fault; a failed one has changed nothing.";
    let mut family = out.family("kv_requests", help, MetricType::Counter)?;
    for (keyspace, counts) in KEYSPACES.into_iter().zip(totals.outcomes) {
        for (outcome, count) in OUTCOMES.into_iter().zip(counts) {
            let labels = [("keyspace", keyspace), ("outcome", outcome)];
            ConstCounter::new(count).encode(family.encode_family(&labels)?)?;
        }
    }
    Ok(())
}

fn encode_histogram(histogram: &Histogram, mut out: MetricEncoder<'_>) -> fmt::Result {
    // Prometheus wants seconds. The last bucket has no upper bound, which `BOUNDS_US` writes as `u64::MAX`.
    let seconds = |us: u64| if us == u64::MAX { f64::INFINITY } else { us as f64 / 1e6 };
    let buckets: Vec<(f64, u64)> =
        BOUNDS_US.map(seconds).into_iter().zip(histogram.counts).collect();
    let no_exemplars = None;
    out.encode_histogram::<NoLabelSet>(
        seconds(histogram.sum_us),
        histogram.count(),
        &buckets,
        no_exemplars,
    )
}

/// The usual metrics of a process. Those that come from `/proc` are 0 on systems without it.
fn encode_process(out: &mut Families<'_>) -> fmt::Result {
    let read = |name| fs::read_to_string(format!("/proc/self/{name}")).unwrap_or_default();

    let stat = read("stat");
    let user_time = number_after(&stat, ")", USER_TIME_WORD).unwrap_or(0);
    let kernel_time = number_after(&stat, ")", KERNEL_TIME_WORD).unwrap_or(0);
    let seconds = (user_time + kernel_time) as f64 / TICKS_PER_SECOND;
    let family =
        out.family("process_cpu_seconds", "Processor time; only on Linux.", MetricType::Counter)?;
    ConstCounter::new(seconds).encode(family)?;

    let help = "Resident memory; only on Linux.";
    let resident_kib = number_after(&read("status"), "VmRSS:", 0).unwrap_or(0);
    out.gauge("process_resident_memory_bytes", help, resident_kib * 1_024)?;

    let help = "Open files and sockets; only on Linux.";
    out.gauge("process_open_fds", help, fs::read_dir("/proc/self/fd").map_or(0, Iterator::count))?;

    let help = "The limit of open files and sockets.";
    out.gauge(
        "process_max_fds",
        help,
        getrlimit(Resource::Nofile).current.unwrap_or(UNLIMITED_FILES),
    )
}

/// Parses a word that follows the last `marker` in a text. `index` counts the words after the marker from 0.
fn number_after(text: &str, marker: &str, index: usize) -> Option<u64> {
    let (_, rest) = text.rsplit_once(marker)?;
    rest.split_whitespace().nth(index)?.parse().ok()
}
