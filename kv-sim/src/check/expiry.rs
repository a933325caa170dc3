//! Checks that sessions do not expire too early, and that values do not outlive their time to live.
//!
//! Values that expire too early are found by the checker for linearizability, because the history says when
//! each value may expire ([`History::operations`]). Expiry needs a leader, so values can only be
//! overdue while the cluster is healthy.

use alloc::format;
use alloc::vec::Vec;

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
const GRACE: Micros = Micros::from_millis(500);

/// Finds a session that expired too early, or a value that outlived its time to live although the cluster was
/// healthy.
pub(super) fn check(&Evidence { history, healthy_since, .. }: &Evidence<'_>) -> Option<Violation> {
    history.records().find_map(|record| {
        let (at, outcome) = record.outcome.as_ref()?;
        let (problem, operations) = match outcome {
            // Before this time, no session can have expired, even if its client has been silent since the
            // beginning.
            Err(RequestError::Conflict(problem))
                if record.operation.is_strong() && *at < Mono(Clocks::shortest(SESSION_TTL).0) =>
            {
                (format!("a session expired too early: {problem}"), [record.number; 2])
            }
            Ok(Reply::Strong(StrongReply::Value { record: Some(found), .. }))
                if healthy_since < record.called =>
            {
                let (put, ttl) = put_of(history, record, &found.value)?;
                let expected_end =
                    put.outcome.as_ref().map_or(put.called, |(at, _)| *at).max(healthy_since) + ttl;
                if record.called <= expected_end + GRACE {
                    return None;
                }
                let problem = format!(
                    "{} had a time to live of {} ms, but still existed at {} µs",
                    found.value.escape_ascii(),
                    ttl.as_millis(),
                    record.called.0
                );
                (problem, [put.number, record.number])
            }
            _ => return None,
        };
        Some(Violation::new(Guarantee::TimeToLive, Vec::from(operations), *at, problem))
    })
}

/// The write of a value that was read, if it has a time to live.
fn put_of<'a>(
    history: &'a History,
    read: &OperationRecord,
    found: &[u8],
) -> Option<(&'a OperationRecord, Micros)> {
    history.records().find_map(|record| match record.operation.verb() {
        Verb::PutFor(value, ttl)
            if record.operation.key() == read.operation.key() && value == found =>
        {
            Some((record, *ttl))
        }
        _ => None,
    })
}
