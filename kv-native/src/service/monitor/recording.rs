//! The last hour of a cluster: the records of all members that answer, merged by time and diagnosed.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use kv_core::cluster::health::{Diagnosis, MemberReport, Topology, Vitals, diagnose};
use serde::{Deserialize, Serialize};
use tokio::time::timeout;
use utoipa::ToSchema;

use super::report::relay_for;
use super::{ClusterReport, Monitor, Question};
use crate::server::limits::with_copies;
use crate::server::meter::NotableRequest;
use crate::server::recorder::{INTERVAL_MS, RECORDS_MAX, Record, RecordedEvent};
use crate::service::Error;

/// The number of the format of a [`Recording`].
const FORMAT: u32 = 1;
/// How long a member may take to send its records.
const WAIT: Duration = Duration::from_secs(5);
/// The most bytes of records from all members together, for each MiB of the memory budget, and in any case.
const BYTES_MAX: (usize, usize) = (32 << 10, 32 << 20);
/// The clocks of members differ a little, so the latest records may not all exist yet.
const SETTLING_MS: u64 = 1_200;

/// The recent past of a cluster, without keys, values or secrets. The console opens it.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Recording {
    /// The number of this format: 1.
    pub(crate) kv_report: u32,
    /// The cluster when the records were collected.
    pub(crate) latest: ClusterReport,
    /// The members whose records could not be collected.
    pub(crate) missing: Vec<String>,
    /// The cluster every five seconds, oldest first.
    pub(crate) moments: Vec<Moment>,
}

/// The cluster at one time.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
pub(crate) struct Moment {
    /// Milliseconds since 1970.
    pub(crate) at_ms: u64,
    /// Null if it is that of the previous moment.
    topology: Option<Topology>,
    /// Null if it is that of the previous moment.
    diagnosis: Option<Diagnosis>,
    members: Vec<MemberActivity>,
}

/// What a member did in the five seconds before a moment.
#[derive(Debug, Serialize, Deserialize, ToSchema)]
struct MemberActivity {
    name: String,
    vitals: Vitals,
    events: Vec<RecordedEvent>,
    requests: Vec<NotableRequest>,
}

impl Monitor<'_> {
    /// The moments of the last hour that are later than `after_ms`.
    pub(crate) async fn recording(self, after_ms: u64) -> Result<Recording, Error> {
        let latest = ClusterReport::clone(&*self.report().await?.0);
        let after_ms = after_ms.max(latest.at_ms.saturating_sub(RECORDS_MAX as u64 * INTERVAL_MS));
        let whole = (self.0.handle.limits().budget.mib as usize * BYTES_MAX.0).min(BYTES_MAX.1);
        // A few moments need little memory.
        let moments = (latest.at_ms.saturating_sub(after_ms) / INTERVAL_MS + 2) as usize;
        let bytes_max = (whole / latest.reports.len()).min(moments << 18);
        self.0
            .reservation()
            .grow_for_reply(with_copies((bytes_max * latest.reports.len()) as u64))
            .await?;
        let members = latest.topology.members.iter().map(|member| &member.name);
        let lines = join_all(
            members.clone().map(|name| self.records_of(name, &latest.reports, after_ms, bytes_max)),
        )
        .await;
        let missing: Vec<String> = members
            .zip(&lines)
            .filter(|(_, it)| it.is_none())
            .map(|(name, _)| name.clone())
            .collect();
        let merging = move || Recording {
            kv_report: FORMAT,
            moments: merge(&lines, &missing, &latest),
            latest,
            missing,
        };
        tokio::task::spawn_blocking(merging).await.map_err(|error| Error::System(error.to_string()))
    }

    async fn records_of(
        self,
        name: &String,
        reports: &[MemberReport],
        after_ms: u64,
        bytes_max: usize,
    ) -> Option<Bytes> {
        let question = Question::Records { after_ms, bytes_max };
        let answer = match reports.iter().position(|report| report.name == *name)? {
            0 => return Some(self.state().recorder.lines_after(after_ms, bytes_max).into()),
            _ if reports[0].unlinked.contains(name) => {
                self.ask_for_bytes(relay_for(name, reports)?, question.relayed(name))
            }
            _ => self.ask_for_bytes(name, question),
        };
        timeout(WAIT, answer).await.ok()?
    }
}

fn merge(lines: &[Option<Bytes>], missing: &[String], latest: &ClusterReport) -> Vec<Moment> {
    let mut by_time: BTreeMap<u64, Vec<Record>> = BTreeMap::new();
    for record in lines.iter().flatten().flat_map(|lines| Record::parse_all(lines)) {
        // Before a node joined, it may have been in a cluster of its own.
        let is_ours =
            record.topology.as_ref().is_some_and(|it| it.cluster == latest.topology.cluster);
        if is_ours && record.at_ms <= latest.at_ms.saturating_sub(SETTLING_MS) {
            by_time.entry(record.at_ms).or_default().push(record);
        }
    }
    let mut previous = (Topology::default(), Diagnosis::default());
    let moment = |(at_ms, records): (u64, Vec<Record>)| {
        let topology = records
            .iter()
            .filter_map(|it| it.topology.as_deref())
            .max_by_key(|it| it.epoch)?
            .clone();
        let (mut reports, mut members) = (Vec::new(), Vec::new());
        for Record { report, vitals, events, requests, .. } in records {
            let mut report =
                MemberReport { vitals: Some(vitals.clone()), ..MemberReport::clone(&*report?) };
            // Without the records of its other end, a cut link would look like a silent member.
            report.unlinked.retain(|name| !missing.contains(name));
            members.push(MemberActivity { name: report.name.clone(), vitals, events, requests });
            reports.push(report);
        }
        let diagnosis = if_changed(&mut previous.1, diagnose(&topology, &reports));
        Some(Moment { at_ms, topology: if_changed(&mut previous.0, topology), diagnosis, members })
    };
    by_time.into_iter().filter_map(moment).collect()
}

fn if_changed<T: Clone + PartialEq>(previous: &mut T, next: T) -> Option<T> {
    Some(next).filter(|next| next != previous).inspect(|next| previous.clone_from(next))
}
