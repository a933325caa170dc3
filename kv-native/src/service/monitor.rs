//! The monitor: what the servers of a cluster tell each other about themselves. It needs no quorum.
//!
//! | part | question |
//! | --- | --- |
//! | [`report`] | How is the cluster now? |
//! | [`recording`] | How was it in the last hour? |
//!
//! Each member can give a *report* on its own state. That includes its *vitals*: rates and latencies, computed from the
//! running totals of the node's *meter*. At a fixed interval, the member also stores its report as a *record*.
//!
//! This file is one member's side: it makes the reports and records, and answers the *questions* in which other members
//! ask for them. Questions and answers are JSON, so that they can gain fields between releases. Nothing is sent unless
//! somebody asks.

mod recording;
mod report;

use std::path::PathBuf;
use std::time::{Duration, Instant, SystemTime, UNIX_EPOCH};

use bytes::Bytes;
use kv_core::cluster::health::{MemberReport, OutdatedFolder, Topology, Vitals};
use kv_core::model::id::NodeId;
use kv_core::model::ring::layout::Layout;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use tokio::sync::Mutex;
use tokio::time::{sleep, timeout};

pub(crate) use self::recording::Recording;
pub(crate) use self::report::ClusterReport;
use self::report::Round;
use super::{Error, Service};
use crate::server::clock::SystemClock;
use crate::server::disk::OutdatedFiles;
use crate::server::driver::Inquiry;
use crate::server::meter::Totals;
use crate::server::recorder::{INTERVAL_MS, Record, Recorder};

/// The longest time for which a member works on a question.
const QUESTION_TIMEOUT: Duration = Duration::from_secs(30);

/// The shortest time over which a rate is meaningful.
const MEASURING_MIN: Duration = Duration::from_secs(2);

/// How long a report waits for the disk to say whether it has outdated files.
const DISK_TIMEOUT: Duration = Duration::from_millis(200);

/// The calls of the monitor.
#[derive(Clone, Copy)]
pub(crate) struct Monitor<'a> {
    pub(super) service: &'a Service,
}

/// What the monitor keeps between calls.
pub(crate) struct MonitorState {
    pub(super) recorder: Recorder,
    /// The node's data folder.
    pub(super) data: PathBuf,
    pub(super) started: SystemTime,
    baselines: Mutex<Baselines>,
    /// The latest report on the whole cluster. The lock is held while all members are asked for a new one, so that
    /// concurrent clients wait for that report instead of asking again.
    latest_round: Mutex<Option<Round>>,
}

/// The meter's totals at the last two records. Vitals cover the time since the newer one, or since the older one if
/// the newer one is too recent for a meaningful rate.
struct Baselines {
    older: Baseline,
    newer: Baseline,
}

/// The totals of the meter at one time.
#[derive(Clone)]
struct Baseline {
    at: Instant,
    totals: Totals,
}

/// What one member asks another.
#[derive(Clone, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Question {
    /// Answered with a [`MemberReport`].
    Report,
    /// Answered with the lines of [`Record`]s.
    Records { after_ms: u64, bytes_max: usize },
    /// Passed on to the member `to`, which the asker cannot reach. Answered with that member's answer.
    Relay { to: String, question: Box<Self> },
}

impl MonitorState {
    pub(crate) fn new(recorder: Recorder, data: PathBuf) -> Self {
        let start = Baseline { at: Instant::now(), totals: Totals::default() };
        let baselines = Mutex::new(Baselines { older: start.clone(), newer: start });
        Self {
            recorder,
            data,
            started: SystemTime::now(),
            baselines,
            latest_round: Mutex::default(),
        }
    }
}

impl<'a> Monitor<'a> {
    /// Records the state of this node regularly, and answers the questions of other members. Never returns.
    pub(crate) async fn run(self) {
        tokio::join!(self.keep_answering(), self.keep_recording());
    }

    /// Answers each question of another member in a task of its own.
    async fn keep_answering(self) {
        let mut inquiries = self.service.handle.inquiries().questions();
        while let Some(inquiry) = inquiries.recv().await {
            let service = self.service.clone();
            tokio::spawn(async move { service.monitor().send_answer(&inquiry).await });
        }
    }

    /// After a failure or a timeout, the asker gets an empty answer.
    async fn send_answer(self, inquiry: &Inquiry) {
        let answer = timeout(QUESTION_TIMEOUT, self.answer(inquiry)).await.ok().flatten();
        self.service.handle.inquiries().answer(inquiry, &answer.unwrap_or_default());
    }

    /// The answer to another member's question. `None` if the question is not understood, or cannot be answered.
    async fn answer(self, inquiry: &Inquiry) -> Option<Bytes> {
        let json = match serde_json::from_slice(&inquiry.content).ok()? {
            Question::Report => {
                let (report, _) = self.own_report().await.ok()?;
                serde_json::to_vec(&report)
            }
            Question::Records { after_ms, bytes_max } => {
                Ok(self.state().recorder.lines_after(after_ms, bytes_max))
            }
            Question::Relay { to, question } => return self.ask_for_bytes(&to, *question).await,
        };
        json.ok().map(Bytes::from)
    }

    /// Adds a record at each multiple of the interval. All members use the same times, so that their records can be
    /// compared.
    async fn keep_recording(self) {
        let mut clock_error_ms = None;
        loop {
            sleep(time_until_next_record(now_ms(clock_error_ms))).await;

            // A node that is not a member has no report, and so nothing to record.
            let Ok((mut report, layout)) = self.own_report().await else { continue };
            clock_error_ms = report.clock_error_ms;

            let meter = self.service.handle.meter();
            let mut baselines = self.state().baselines.lock().await;
            baselines.older = baselines.newer.clone();
            baselines.newer = Baseline { at: Instant::now(), totals: meter.totals() };

            // Label the record with the nearest multiple of the interval, as the other members do.
            let nearest_interval = (now_ms(clock_error_ms) + INTERVAL_MS / 2) / INTERVAL_MS;
            self.state().recorder.add(Record {
                at_ms: nearest_interval * INTERVAL_MS,
                topology: Some(Topology::of(&layout, &self.service.status().settings).into()),
                vitals: report.vitals.take().unwrap_or_default(),
                report: Some(report.into()),
                // The recorder fills in the events.
                events: Vec::new(),
                requests: meter.take_notable(),
            });
        }
    }

    /// The core's report about this node, completed with what only the server knows.
    async fn own_report(self) -> Result<(MemberReport, Layout), Error> {
        let (report, layout) = self.service.handle.report().await?;

        let Baselines { older, newer } = &*self.state().baselines.lock().await;
        let baseline = if newer.at.elapsed() < MEASURING_MIN { older } else { newer };
        let vitals = Some(self.vitals_since(baseline, report.clock_error_ms));
        let outdated = self.outdated_folder().await;

        let transport = &self.service.shared.transport;
        // `cannot_dial` names linked members that do not answer a dial. `refused_dials` names the members at whose
        // address something answers, but makes no link.
        let cannot_dial = transport.address_check().failure(&layout).into_iter().collect();
        let refusals = transport.refusals();
        let refused_dials = layout
            .members
            .values()
            .filter_map(|member| {
                let reason = refusals.get(&member.address)?;
                Some((member.name.clone(), reason.clone()))
            })
            .collect();

        Ok((MemberReport { vitals, outdated, cannot_dial, refused_dials, ..report }, layout))
    }

    /// How this node has been doing since a baseline.
    fn vitals_since(self, baseline: &Baseline, clock_error_ms: Option<i64>) -> Vitals {
        let elapsed = baseline.at.elapsed();
        let per_minute = |count: u64| (count as f64 * 60.0 / elapsed.as_secs_f64()).round() as u64;

        let before = &baseline.totals;
        let now = self.service.handle.meter().totals();
        let requests = now.all_requests().since(&before.all_requests());
        // The *serial* task is the driver, the one task that owns the node.
        let serial_busy_percent = if elapsed < MEASURING_MIN {
            None
        } else {
            let busy = now.busy.saturating_sub(before.busy);
            Some((busy.div_duration_f64(elapsed) * 100.0) as u64)
        };

        let space = self.state().recorder.space();
        let now_s = (now_ms(clock_error_ms) / 1_000) as i64;
        let certificate_expires = self.service.shared.security.certificate_expires();

        Vitals {
            requests_per_minute: per_minute(requests.count()),
            failures_per_minute: per_minute(now.failures() - before.failures()),
            request_p99_us: requests.p99_us(),
            sync_p99_us: now.syncs.since(&before.syncs).p99_us(),
            serial_busy_percent,
            disk_bytes: space.total,
            disk_free_bytes: space.free,
            certificate_left_s: certificate_expires.map(|at| at as i64 - now_s),
            tokens_left_s: self
                .service
                .shared
                .expiring_tokens
                .seconds_left_by_user(SystemClock::wall()),
            open_to: self.service.exposure(),
            near_limits: self.service.reservation().limits().near_limits(),
        }
    }

    /// The files that this node has set aside after it found its data folder outdated, if they are still there.
    async fn outdated_folder(self) -> Option<OutdatedFolder> {
        let data = self.state().data.clone();
        let find_folder = move || {
            let files = OutdatedFiles::latest(&data)?;
            let path = std::path::absolute(&files.path).ok()?.display().to_string();
            Some(OutdatedFolder { path, reason: files.reason() })
        };

        // A disk that hangs must not hold up the report that says so.
        let finished =
            timeout(DISK_TIMEOUT, tokio::task::spawn_blocking(find_folder)).await.ok()?;
        finished.ok().flatten()
    }

    /// Asks a member. `None` if it has no answer, or one that this release does not understand. The caller sets the
    /// time limit.
    async fn ask<T: DeserializeOwned>(self, member: &str, question: Question) -> Option<T> {
        serde_json::from_slice(&self.ask_for_bytes(member, question).await?).ok()
    }

    async fn ask_for_bytes(self, member: &str, question: Question) -> Option<Bytes> {
        let json = serde_json::to_vec(&question).ok()?;
        self.service.handle.inquiries().ask(NodeId::of_name(member), &json).await
    }

    fn state(self) -> &'a MonitorState {
        &self.service.shared.monitor
    }
}

impl Question {
    /// The same question for a member that must pass it on.
    fn relayed(self, to: &str) -> Self {
        Self::Relay { to: to.into(), question: Box::new(self) }
    }
}

/// The time until the next multiple of the interval. If the last sleep has ended a little early, that multiple may be
/// the one just recorded. So a multiple that is at most a tenth of the interval away is skipped.
fn time_until_next_record(now_ms: u64) -> Duration {
    let margin = INTERVAL_MS / 10;
    let into_interval = (now_ms + margin) % INTERVAL_MS;
    Duration::from_millis(INTERVAL_MS + margin - into_interval)
}

/// Milliseconds since 1970, corrected by the known error of this node's clock.
fn now_ms(clock_error_ms: Option<i64>) -> u64 {
    let local_ms =
        SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis() as u64;
    local_ms.saturating_sub_signed(clock_error_ms.unwrap_or(0))
}
