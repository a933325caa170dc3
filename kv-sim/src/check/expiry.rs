//! Checks that sessions of `strong` do not expire too early, and that values do not outlive their time to live.
//!
//! Values that expire too early are not checked here. The checker for linearizability finds them, because its history
//! says when each value may expire ([`History::operations`]). Only a leader removes expired values, so a value counts
//! as overdue only if the cluster has been healthy for its whole time to live.

use alloc::format;

use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{SESSION_TTL, StrongReply};
use kv_core::model::time::{Micros, Mono};

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::History;
use crate::clients::operations::OperationRecord;
use crate::testbed::action::Verb;
use crate::testbed::clock::Clocks;

/// How late a value may expire.
const LATENESS_MAX: Micros = Micros::from_millis(500);

/// Finds a session that expired too early, or a value that outlived its time to live although the cluster was
/// healthy.
pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    run.history
        .records()
        .find_map(|record| early_expiry(record).or_else(|| overdue_value(run, record)))
}

/// Checks whether an operation was told too early that its session has expired. That is the only conflict which a
/// simple read or write of `strong` can get.
fn early_expiry(record: &OperationRecord) -> Option<Violation> {
    let Some((at, Err(RequestError::Conflict(conflict)))) = &record.outcome else { return None };

    // Before this time, no session can have expired: not even one that was silent from the start of the run, measured
    // by the fastest clock that a node can have.
    let earliest_expiry = Mono(Clocks::shortest(SESSION_TTL).0);
    if !record.operation.is_strong() || earliest_expiry <= *at {
        return None;
    }

    let problem = format!("a session expired too early: {conflict}");
    Some(Violation::new(Guarantee::TimeToLive, [record.number].into(), *at, problem))
}

/// Checks whether a read in the healthy cluster has found a value that should have expired.
fn overdue_value(run: &Evidence<'_>, read: &OperationRecord) -> Option<Violation> {
    let Some((at, Ok(Reply::Strong(StrongReply::Value { record: Some(found), .. })))) =
        &read.outcome
    else {
        return None;
    };
    if read.called <= run.healthy_since {
        return None;
    }

    let ExpiringPut { put, ttl } = expiring_put_of(run.history, read, &found.value)?;
    // A put that was never answered counts from when it was sent.
    let written = put.outcome.as_ref().map_or(put.called, |(at, _)| *at);
    // Faults may delay an expiry, so the time to live counts from the recovery if that is later than the write.
    let expected_end = written.max(run.healthy_since) + ttl;
    if read.called <= expected_end + LATENESS_MAX {
        return None;
    }

    let problem = format!(
        "{} had a time to live of {} ms, but still existed at {} µs",
        found.value.escape_ascii(),
        ttl.as_millis(),
        read.called.0
    );
    Some(Violation::new(Guarantee::TimeToLive, [put.number, read.number].into(), *at, problem))
}

struct ExpiringPut<'a> {
    put: &'a OperationRecord,
    ttl: Micros,
}

/// The write of a value that was read, if it has a time to live.
fn expiring_put_of<'a>(
    history: &'a History,
    read: &OperationRecord,
    found: &[u8],
) -> Option<ExpiringPut<'a>> {
    for put in history.records() {
        if let Verb::PutFor(value, ttl) = put.operation.verb()
            && put.operation.key() == read.operation.key()
            && value == found
        {
            return Some(ExpiringPut { put, ttl: *ttl });
        }
    }
    None
}
