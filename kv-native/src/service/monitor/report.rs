//! One report on the health of the whole cluster, for `/v1/cluster`.
//!
//! In a *round*, this node asks every member for a report on itself. A member that does not answer soon is also asked
//! through a *relay*: another member that has links to both. The core then *diagnoses* the cluster, by comparing these
//! reports with the *topology*, which describes the members and what they should store.
//!
//! A round sends a message to every member, so all clients that ask within a short time share its result.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use kv_core::cluster::health::{Diagnosis, MemberReport, Topology, diagnose};
use kv_core::cluster::preview::preview;
use kv_core::model::error::{Invalid, RequestError};
use kv_core::model::message::cluster::ClusterCommand;
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use serde::{Deserialize, Serialize};
use tokio::time::timeout_at;
use utoipa::ToSchema;

use super::{Monitor, QUESTION_TIMEOUT, Question, now_ms};
use crate::service::Error;

const USUAL_TIMING: Timing =
    Timing { wait: Duration::from_millis(500), lifetime: Duration::from_secs(1) };
/// A large cluster closes the connections of idle links, so a round must first reopen most of them.
const LARGE_TIMING: Timing =
    Timing { wait: Duration::from_millis(1_500), lifetime: Duration::from_secs(5) };

/// The time limits of a round.
struct Timing {
    /// How long the round waits for answers.
    wait: Duration,
    /// For how long clients share its report.
    lifetime: Duration,
}

/// How a member is asked.
#[derive(Clone, Copy)]
enum Route {
    Direct,
    ThroughRelay,
}

/// A finished round of questions.
pub(super) struct Round {
    began: Instant,
    report: Arc<ClusterReport>,
}

/// The whole cluster, as far as one member can find out.
#[derive(Clone, Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct ClusterReport {
    /// When the members were asked, in milliseconds since 1970.
    pub(crate) at_ms: u64,
    /// The member that asked them.
    pub(crate) seen_by: String,
    pub(crate) topology: Topology,
    pub(crate) diagnosis: Diagnosis,
    /// What each member has answered, beginning with the one that asked.
    pub(crate) reports: Vec<MemberReport>,
}

impl Monitor<'_> {
    /// The report that all clients share, and its age.
    pub(crate) async fn report(self) -> Result<(Arc<ClusterReport>, Duration), Error> {
        self.service.check_view()?;

        let status = self.service.status();
        let is_large =
            status.layout.as_ref().is_some_and(|layout| layout.is_large(&status.settings));
        let timing = if is_large { LARGE_TIMING } else { USUAL_TIMING };

        // The lock is held during a round, so that other clients wait for its report instead of starting their own.
        let mut latest = self.state().latest_round.lock().await;
        let round = match latest.take() {
            Some(round) if round.began.elapsed() < timing.lifetime => round,
            _ => {
                let began = Instant::now();
                let report = Arc::new(self.fresh_report(timing.wait).await?);
                Round { began, report }
            }
        };

        let round = latest.insert(round);
        Ok((Arc::clone(&round.report), round.began.elapsed()))
    }

    /// A report that is not older than this call.
    pub(crate) async fn fresh_report(self, wait: Duration) -> Result<ClusterReport, Error> {
        let (own_report, layout) = self.own_report().await?;
        self.service.check_view()?;

        let at_ms = now_ms(own_report.clock_error_ms);
        let seen_by = own_report.name.clone();
        let topology = Topology::of(&layout, &self.service.status().settings);
        let reports = self.collect_reports(own_report, &topology, wait.min(QUESTION_TIMEOUT)).await;
        let diagnosis = diagnose(&topology, &reports);
        Ok(ClusterReport { at_ms, seen_by, topology, diagnosis, reports })
    }

    /// What a report would say if a setting had another value, once all data has moved.
    pub(crate) async fn supposing(
        self,
        report: &ClusterReport,
        setting: Setting,
        value: u64,
    ) -> Result<ClusterReport, Error> {
        let settings = self.service.status().settings.with(&[(setting, value)]);
        let settings = settings.map_err(|error| RequestError::from(Invalid::Setting(error)))?;

        let (_, mut layout) = self.own_report().await?;
        let mut reports = report.reports.clone();
        if setting == Setting::Replicas {
            // Only this setting moves data. Apply the change to a copy of the layout, and skip the move.
            let (changed, _) = preview(&layout, &ClusterCommand::SetReplicas(value))?;
            layout = Layout { moving: None, ..changed };
            for report in &mut reports {
                report.assume_placement(&layout);
            }
        }

        let topology = Topology {
            progress: report.topology.progress.clone(),
            ..Topology::of(&layout, &settings)
        };
        Ok(ClusterReport { diagnosis: diagnose(&topology, &reports), topology, ..report.clone() })
    }

    /// Asks all members. After half of the time, those that have not answered are also asked through a relay. Returns
    /// this node's own report first, and the others in the order of their names.
    async fn collect_reports(
        self,
        own_report: MemberReport,
        topology: &Topology,
        wait: Duration,
    ) -> Vec<MemberReport> {
        let start = Instant::now();
        let mut reports = vec![own_report];
        let mut answers = FuturesUnordered::new();
        let ask =
            async |member: String, question| self.ask::<MemberReport>(&member, question).await;

        // Both limits count from `start`. Direct questions stay in `answers`, so late answers count in the second pass.
        for (route, time_limit) in [(Route::Direct, wait / 2), (Route::ThroughRelay, wait)] {
            for name in topology.members.iter().map(|member| &member.name) {
                if reports.iter().any(|report| report.name == *name) {
                    continue;
                }
                match route {
                    Route::Direct => answers.push(ask(name.clone(), Question::Report)),
                    Route::ThroughRelay => {
                        if let Some(relay) = relay_for(name, &reports) {
                            answers.push(ask(relay.into(), Question::Report.relayed(name)));
                        }
                    }
                }
            }

            while reports.len() < topology.members.len()
                && let Ok(Some(answer)) =
                    timeout_at((start + time_limit).into(), answers.next()).await
            {
                // A member may answer twice: directly, and through a relay.
                if let Some(new) = answer
                    && reports.iter().all(|known| known.name != new.name)
                {
                    reports.push(new);
                }
            }
        }

        reports[1..].sort_by(|one, other| one.name.cmp(&other.name));
        reports
    }
}

/// Finds a relay: another member that has links both to `member` and to this node, whose report must come first.
pub(super) fn relay_for<'a>(member: &String, reports: &'a [MemberReport]) -> Option<&'a str> {
    let (own_report, others) = reports.split_first()?;
    let is_between = |relay: &&MemberReport| {
        relay.name != *member
            && !relay.unlinked.contains(member)
            && !own_report.unlinked.contains(&relay.name)
    };
    others.iter().find(is_between).map(|relay| relay.name.as_str())
}
