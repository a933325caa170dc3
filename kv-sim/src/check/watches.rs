//! Checks that all watches catch up once the cluster is healthy, and that the one of `eventual` has then reported every
//! write since it began.
//!
//! Left out: what the watches of `strong` report ([`super::strong`]).

use alloc::collections::BTreeSet;
use alloc::format;
use alloc::vec::Vec;

use kv_core::model::Keyspace;
use kv_core::model::request::eventual::watch::WatchRequest;
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::request::{Reply, Request};

use crate::check::consistency::{Guarantee, Violation};
use crate::check::{Evidence, scans};
use crate::clients::history::{Exchange, History};
use crate::clients::mixed::strong_watch::{COMPLETE, PLAIN};

pub(crate) fn check(run: &Evidence<'_>) -> Option<Violation> {
    if run.world.now() < run.healthy_since {
        return None;
    }
    let mut requests: Vec<_> = eventual_requests(run.history).collect();
    // Only the next request tells whether an answer has ended the watch.
    let goes_on = requests.pop().is_some_and(|(request, _)| request.after.is_some());
    let first = requests.iter().rposition(|(request, _)| request.after.is_none()).unwrap_or(0);
    let (mut reported, mut read) = (BTreeSet::new(), BTreeSet::new());
    for (request, exchange) in &requests[first..] {
        if let Ok(Reply::Eventual(EventualReply::Changed(changed))) = &exchange.outcome {
            reported.extend(&changed.keys);
            let is_current = changed.is_last && run.healthy_since <= exchange.called;
            read.extend(is_current.then_some(request.member));
        }
    }
    let has_read_all = run.world.layout()?.members.keys().all(|member| read.contains(member));
    let keyspaces = [("eventual", goes_on && has_read_all), ("strong", has_strong_caught_up(run))];
    if let Some((keyspace, _)) = keyspaces.iter().find(|(_, has_caught_up)| !has_caught_up) {
        let why = format!("a watch of {keyspace} neither catches up nor ends");
        return run.violation(Guarantee::AnswersInTime, why);
    }
    let began = requests[first].1.ended;
    let mut writes = scans::writes(run.history, Keyspace::Eventual);
    writes.retain(|it| began <= it.put.called && it.put.has_succeeded_by(run.healthy_since));
    let key = writes.iter().flat_map(|write| &write.keys).find(|key| !reported.contains(*key))?;
    let why = format!("a watch from {} µs on has not ended, but misses {key:?}", began.0);
    run.violation(Guarantee::NoLostUpdate, why)
}

/// Whether a watch of `eventual` has ended, so that another one had to begin.
pub(crate) fn has_ended(history: &History) -> bool {
    !eventual_requests(history).is_sorted_by_key(|(request, _)| request.after.is_some())
}

fn eventual_requests(history: &History) -> impl Iterator<Item = (&WatchRequest, &Exchange)> {
    history.exchanges().iter().filter_map(|exchange| match &exchange.request {
        Request::Eventual(EventualRequest::Watch(request)) => Some((request, &**exchange)),
        _ => None,
    })
}

/// Whether both watches have passed every revision that was known when the cluster became healthy.
fn has_strong_caught_up(run: &Evidence<'_>) -> bool {
    let earlier = run.history.exchanges().iter().filter(|it| it.ended <= run.healthy_since);
    let reached = earlier.filter_map(|it| it.revision()).max().unwrap_or_default();
    let has_passed = |kind| run.history.of_kind(kind).any(|it| Some(reached) <= it.revision());
    has_passed(PLAIN) && has_passed(COMPLETE)
}
