//! Checks that all watches catch up once the cluster is healthy, and that the watch of `eventual` has then reported
//! every write since it began.
//!
//! One simulated client watches `eventual`, by asking each member in turn for its changes. Each such request is a
//! *poll*, and names the position up to which the client has read that member. If a watch may have missed a change, it
//! must end, and the client then begins a new one. So only the latest watch must be complete.
//!
//! Left out: what the watches of `strong` report ([`super::strong`]).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use kv_core::model::Keyspace;
use kv_core::model::id::NodeId;
use kv_core::model::request::eventual::watch::WatchRequest;
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Mono;

use crate::check::consistency::{Guarantee, Violation};
use crate::check::{Evidence, scans};
use crate::clients::history::{Exchange, History};
use crate::clients::mixed::strong_watch::{COMPLETE, PLAIN};

/// A request of the client that watches `eventual`, with its exchange.
struct Poll<'a> {
    request: &'a WatchRequest,
    exchange: &'a Exchange,
}

impl Poll<'_> {
    /// Whether the request continues a watch. The first requests of a watch have no position yet.
    fn continues(&self) -> bool {
        self.request.after.is_some()
    }
}

pub(crate) fn check(run: &Evidence<'_>) -> Option<Violation> {
    // No watch has to catch up before the cluster is healthy.
    if run.testbed.now() < run.healthy_since {
        return None;
    }

    // Only the next poll tells whether an answer has ended the watch, so the last poll is left out. If it has no
    // position, the client is just beginning a new watch, which has not caught up.
    let mut polls: Vec<_> = eventual_polls(run.history).collect();
    let last_poll = polls.pop();
    let is_open = last_poll.is_some_and(|poll| poll.continues());
    // A new watch first asks each member for a position. The watch counts as begun with the last of those polls.
    let start = polls.iter().rposition(|poll| !poll.continues()).unwrap_or(0);
    let latest_watch = &polls[start..];

    let layout = run.testbed.layout()?;
    let members_read = members_read_to_end(latest_watch, run.healthy_since);
    let has_caught_up = layout.members.keys().all(|member| members_read.contains(member));
    if !is_open || !has_caught_up {
        return stuck_watch(run, "eventual");
    }
    if !has_strong_caught_up(run) {
        return stuck_watch(run, "strong");
    }
    missed_put(run, latest_watch)
}

/// The members whose changes a watch has read to their end, by a poll that was sent at `since` or later.
fn members_read_to_end(watch: &[Poll<'_>], since: Mono) -> BTreeSet<NodeId> {
    let mut members = BTreeSet::new();
    for Poll { request, exchange } in watch {
        if let Ok(Reply::Eventual(EventualReply::Changed(changed))) = &exchange.outcome
            && changed.is_last
            && since <= exchange.called
        {
            members.insert(request.member);
        }
    }
    members
}

/// Checks that a watch of `eventual` has reported every put that was sent after the watch began, and acknowledged
/// before the cluster became healthy.
fn missed_put(run: &Evidence<'_>, watch: &[Poll<'_>]) -> Option<Violation> {
    let mut reported_keys = BTreeSet::new();
    for poll in watch {
        if let Ok(Reply::Eventual(EventualReply::Changed(changed))) = &poll.exchange.outcome {
            reported_keys.extend(&changed.keys);
        }
    }

    let began = watch[0].exchange.ended;
    let writes = scans::writes(run.history, Keyspace::Eventual);
    let missed = writes
        .iter()
        .filter(|write| began <= write.put.called && write.put.has_succeeded_by(run.healthy_since))
        .flat_map(|write| &write.keys)
        .find(|key| !reported_keys.contains(*key))?;
    let why = format!("a watch from {} µs on has not ended, but misses {missed:?}", began.0);
    run.violation(Guarantee::NoLostUpdate, why)
}

fn stuck_watch(run: &Evidence<'_>, keyspace: &str) -> Option<Violation> {
    let why = format!("a watch of {keyspace} neither catches up nor ends");
    run.violation(Guarantee::AnswersInTime, why)
}

/// Whether a watch of `eventual` has ended, so that another one had to begin.
pub fn has_ended(history: &History) -> bool {
    // Within one watch, all requests without a position come before those with one. So `continues` goes from `false`
    // to `true`, which is sorted, and returns to `false` only when a new watch begins.
    !eventual_polls(history).is_sorted_by_key(|poll| poll.continues())
}

fn eventual_polls(history: &History) -> impl Iterator<Item = Poll<'_>> {
    history.exchanges().iter().filter_map(|exchange| match &exchange.request {
        Request::Eventual(EventualRequest::Watch(request)) => Some(Poll { request, exchange }),
        _ => None,
    })
}

/// Whether both watches of `strong` have passed every revision that was known when the cluster became healthy.
///
/// The *plain* watch asks only for changes. The *complete* one also asks for the records that they have replaced.
fn has_strong_caught_up(run: &Evidence<'_>) -> bool {
    let known = run
        .history
        .exchanges()
        .iter()
        .filter(|exchange| exchange.ended <= run.healthy_since)
        .filter_map(|exchange| exchange.revision())
        .max()
        .unwrap_or_default();

    let has_passed = |kind| {
        run.history.of_kind(kind).filter_map(Exchange::revision).any(|reached| known <= reached)
    };
    has_passed(PLAIN) && has_passed(COMPLETE)
}
