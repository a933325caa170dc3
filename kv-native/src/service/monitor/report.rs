//! One report for the whole cluster: a round of questions to all members, and the diagnosis of their answers.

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

/// How long a round waits for answers, and for how long viewers share it.
const ROUND: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(1));
/// The same in a large cluster, in which most links must be woken first.
const LARGE_ROUND: (Duration, Duration) = (Duration::from_millis(1_500), Duration::from_secs(5));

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
    /// The report that all viewers share, and its age.
    pub(crate) async fn report(self) -> Result<(Arc<ClusterReport>, Duration), Error> {
        self.0.check_view()?;
        let status = self.0.status();
        let is_large =
            status.layout.as_ref().is_some_and(|layout| layout.is_large(&status.settings));
        let (wait, lifetime) = if is_large { LARGE_ROUND } else { ROUND };
        let mut round = self.state().round.lock().await;
        let (began, report) = match round.take().filter(|(began, _)| began.elapsed() < lifetime) {
            Some(recent) => round.insert(recent),
            None => round.insert((Instant::now(), self.fresh_report(wait).await?.into())),
        };
        Ok((Arc::clone(report), began.elapsed()))
    }

    /// A report that is not older than this call.
    pub(crate) async fn fresh_report(self, wait: Duration) -> Result<ClusterReport, Error> {
        let (own, layout) = self.own_report().await?;
        self.0.check_view()?;
        let (at_ms, seen_by) = (now_ms(own.clock_error_ms), own.name.clone());
        let topology = Topology::of(&layout, &self.0.status().settings);
        let reports = self.collect(own, &topology, wait.min(QUESTION_TIMEOUT)).await;
        Ok(ClusterReport {
            at_ms,
            seen_by,
            diagnosis: diagnose(&topology, &reports),
            topology,
            reports,
        })
    }

    /// What a report would say if a setting had another value, once all data has moved.
    pub(crate) async fn supposing(
        self,
        report: &ClusterReport,
        setting: Setting,
        value: u64,
    ) -> Result<ClusterReport, Error> {
        let settings = self.0.status().settings.with(&[(setting, value)]);
        let settings = settings.map_err(|error| RequestError::from(Invalid::Setting(error)))?;
        let (mut layout, mut reports) = (self.own_report().await?.1, report.reports.clone());
        if setting == Setting::Replicas {
            layout =
                Layout { moving: None, ..preview(&layout, &ClusterCommand::SetReplicas(value))?.0 };
            reports.iter_mut().for_each(|report| report.assume_placement(&layout));
        }
        let topology = Topology {
            progress: report.topology.progress.clone(),
            ..Topology::of(&layout, &settings)
        };
        Ok(ClusterReport { diagnosis: diagnose(&topology, &reports), topology, ..report.clone() })
    }

    /// Asks all members. After half of the time, those that have not answered are also asked through another one.
    async fn collect(
        self,
        own: MemberReport,
        topology: &Topology,
        wait: Duration,
    ) -> Vec<MemberReport> {
        let (start, mut reports, mut answers) =
            (Instant::now(), vec![own], FuturesUnordered::new());
        let ask =
            async |member: String, question| self.ask::<MemberReport>(&member, question).await;
        for (is_relayed, end) in [(false, wait / 2), (true, wait)] {
            for name in topology.members.iter().map(|member| &member.name) {
                match relay_for(name, &reports) {
                    _ if reports.iter().any(|report| report.name == *name) => {}
                    _ if !is_relayed => answers.push(ask(name.clone(), Question::Report)),
                    Some(relay) => answers.push(ask(relay.into(), Question::Report.relayed(name))),
                    None => {}
                }
            }
            while reports.len() < topology.members.len()
                && let Ok(Some(answer)) = timeout_at((start + end).into(), answers.next()).await
            {
                let new = answer.filter(|new| reports.iter().all(|known| known.name != new.name));
                reports.extend(new);
            }
        }
        reports[1..].sort_by(|one, other| one.name.cmp(&other.name));
        reports
    }
}

/// A member that has links to this one, and to the author of the first report.
pub(super) fn relay_for<'a>(member: &String, reports: &'a [MemberReport]) -> Option<&'a str> {
    let (own, others) = reports.split_first()?;
    let is_between = |it: &&MemberReport| {
        it.name != *member && !it.unlinked.contains(member) && !own.unlinked.contains(&it.name)
    };
    others.iter().find(is_between).map(|relay| relay.name.as_str())
}
