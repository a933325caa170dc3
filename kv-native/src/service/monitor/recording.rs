//! The last hour of a cluster, put together on request so that an operator can look back at an incident.
//!
//! Every five seconds, each member stores a *record* of its own state, as one line of text. All members use the same
//! times. This module fetches these lines from every member that answers, and groups the records by time into
//! *moments*. Each moment is then diagnosed as if its records were the members' answers right now.
//!
//! The *topology* of a moment describes the members and what they should store.

use std::collections::BTreeMap;
use std::sync::Arc;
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
const ANSWER_WAIT: Duration = Duration::from_secs(5);
/// The most bytes of records from all members together, for each MiB of the memory budget.
const BYTES_PER_MIB: usize = 32 << 10;
/// The most bytes of records from all members together, however large the budget is.
const BYTES_MAX: usize = 32 << 20;
/// The bytes that are allowed for each moment of one member.
const BYTES_PER_MOMENT: usize = 256 << 10;
/// Records younger than this are left out. Clocks differ a little, so some members may not have made theirs yet.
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
        let (report, _) = self.report().await?;
        let latest = Arc::unwrap_or_clone(report);
        let oldest_ms = latest.at_ms.saturating_sub(RECORDS_MAX as u64 * INTERVAL_MS);
        let after_ms = after_ms.max(oldest_ms);

        // Each member gets an equal share of the memory, or less if only a few moments are wanted.
        let budget_mib = self.service.handle.limits().budget.mib as usize;
        let member_share = (budget_mib * BYTES_PER_MIB).min(BYTES_MAX) / latest.reports.len();
        // The 2 is a margin, because the time span rarely begins and ends exactly at a moment.
        let moment_count = (latest.at_ms.saturating_sub(after_ms) / INTERVAL_MS + 2) as usize;
        let bytes_max = member_share.min(moment_count * BYTES_PER_MOMENT);
        let total_bytes = (bytes_max * latest.reports.len()) as u64;
        // Reserve the memory before fetching anything. `with_copies` allows for the decoded and re-encoded forms.
        self.service.reservation().grow_for_reply(with_copies(total_bytes)).await?;

        let names = latest.topology.members.iter().map(|member| &member.name);
        let questions =
            names.clone().map(|name| self.records_of(name, &latest.reports, after_ms, bytes_max));
        let lines = join_all(questions).await;
        let missing: Vec<String> = names
            .zip(&lines)
            .filter(|(_, lines)| lines.is_none())
            .map(|(name, _)| name.clone())
            .collect();

        // Parsing and diagnosing an hour of records takes long, so it runs on a thread that may block.
        let build_recording = move || Recording {
            kv_report: FORMAT,
            moments: diagnose_moments(&lines, &missing, &latest),
            latest,
            missing,
        };
        tokio::task::spawn_blocking(build_recording)
            .await
            .map_err(|error| Error::System(error.to_string()))
    }

    /// The lines with the records of one member. `None` if that member has no report, or does not answer in time.
    async fn records_of(
        self,
        name: &String,
        reports: &[MemberReport],
        after_ms: u64,
        bytes_max: usize,
    ) -> Option<Bytes> {
        // The first report is this node's own.
        let index = reports.iter().position(|report| report.name == *name)?;
        if index == 0 {
            return Some(self.state().recorder.lines_after(after_ms, bytes_max).into());
        }

        let question = Question::Records { after_ms, bytes_max };
        // If this node has no link to the member, another member that has links to both passes the question on.
        let answer = if reports[0].unlinked.contains(name) {
            self.ask_for_bytes(relay_for(name, reports)?, question.relayed(name))
        } else {
            self.ask_for_bytes(name, question)
        };
        timeout(ANSWER_WAIT, answer).await.ok()?
    }
}

/// Parses the records of all members, and groups them by their time in milliseconds.
fn records_by_time(lines: &[Option<Bytes>], latest: &ClusterReport) -> BTreeMap<u64, Vec<Record>> {
    let mut by_time: BTreeMap<u64, Vec<Record>> = BTreeMap::new();
    for record in lines.iter().flatten().flat_map(|lines| Record::parse_all(lines)) {
        // Before a node joined, it may have been in a cluster of its own.
        let is_of_this_cluster = record
            .topology
            .as_ref()
            .is_some_and(|topology| topology.cluster == latest.topology.cluster);
        let has_settled = record.at_ms <= latest.at_ms.saturating_sub(SETTLING_MS);
        if is_of_this_cluster && has_settled {
            by_time.entry(record.at_ms).or_default().push(record);
        }
    }
    by_time
}

/// Turns the records of all members into moments, each with its diagnosis. `lines` has one entry for each member, and
/// `missing` names the members whose entry is `None`.
fn diagnose_moments(
    lines: &[Option<Bytes>],
    missing: &[String],
    latest: &ClusterReport,
) -> Vec<Moment> {
    // A moment leaves out its topology and its diagnosis if they are the same as in the previous moment.
    let mut previous_topology = Topology::default();
    let mut previous_diagnosis = Diagnosis::default();
    let to_moment = |(at_ms, records): (u64, Vec<Record>)| {
        // Members may disagree while a change spreads. The latest topology counts.
        let topology = records
            .iter()
            .filter_map(|record| record.topology.as_deref())
            .max_by_key(|topology| topology.epoch)?
            .clone();

        let mut reports = Vec::new();
        let mut members = Vec::new();
        for Record { report, vitals, events, requests, .. } in records {
            // A record without a report drops the whole moment.
            let mut report = MemberReport::clone(&*report?);
            report.vitals = Some(vitals.clone());
            // A member whose records are missing may have been fine. If the other reports still listed it as unlinked,
            // the diagnosis would take it for a member that had gone silent.
            report.unlinked.retain(|name| !missing.contains(name));
            members.push(MemberActivity { name: report.name.clone(), vitals, events, requests });
            reports.push(report);
        }

        let diagnosis = if_changed(&mut previous_diagnosis, diagnose(&topology, &reports));
        let topology = if_changed(&mut previous_topology, topology);
        Some(Moment { at_ms, topology, diagnosis, members })
    };
    records_by_time(lines, latest).into_iter().filter_map(to_moment).collect()
}

/// Returns `next` if it differs from `previous`, and remembers it there.
fn if_changed<T: Clone + PartialEq>(previous: &mut T, next: T) -> Option<T> {
    if next == *previous {
        return None;
    }
    previous.clone_from(&next);
    Some(next)
}
