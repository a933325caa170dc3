//! Checks the answers to the writes that have the same number in a session of `strong`.
//!
//! In a session, each write has a number, and the store carries out each number at most once. Some simulated clients
//! share a session. They repeat each other's writes, and also send different writes with a number that is already used.
//!
//! Of the different requests with one number, at most one may succeed, and each repetition of it must get the same
//! reply. The store may refuse a number as reused only if a different request may have taken it.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::vec::Vec;

use kv_core::model::error::{Conflict, Invalid, RequestError};

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::Exchange;

pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    // Group the writes by their session and their number.
    let mut by_number: BTreeMap<_, Vec<&Exchange>> = BTreeMap::new();
    for write in run.history.exchanges().iter().filter(|exchange| exchange.shares_session()) {
        if let Some(number) = write.session_number() {
            by_number.entry((&number.session.0, number.seq)).or_default().push(write);
        }
    }

    for ((_, seq), writes) in &by_number {
        for write in writes {
            if let Some(Problem { guarantee, what }) = problem_of(write, writes) {
                let node = write.node + 1;
                let at = write.ended.0;
                let description = format!("at {at} µs, n{node} {what} (write {seq} of a session)");
                return run.violation(guarantee, description);
            }
        }
    }
    None
}

struct Problem {
    guarantee: Guarantee,
    /// What the node has done.
    what: &'static str,
}

/// What is wrong with the outcome of a write. `same_number` has all writes with its number, including itself.
fn problem_of(write: &Exchange, same_number: &[&Exchange]) -> Option<Problem> {
    let problem = |guarantee, what| Some(Problem { guarantee, what });
    let first_success =
        same_number.iter().filter(|other| other.outcome.is_ok()).min_by_key(|other| other.ended);

    match &write.outcome {
        Ok(_) if first_success.is_some_and(|first| first.request != write.request) => {
            problem(Guarantee::NoLostWrite, "confirms a different request with a used number")
        }
        Ok(_) if first_success.is_some_and(|first| first.outcome != write.outcome) => {
            problem(Guarantee::Linearizability, "gives a repeated request another answer")
        }
        Err(RequestError::Invalid(Invalid::ReusedSeq { .. })) => {
            // The refusal is wrong if this very request has succeeded with the number, or if no different request can
            // have taken the number before the refusal.
            let may_have_taken_it = |other: &&Exchange| {
                other.request != write.request && other.called <= write.ended && !other.has_failed()
            };
            let has_succeeded = first_success.is_some_and(|first| first.request == write.request);
            if has_succeeded || !same_number.iter().any(may_have_taken_it) {
                return problem(Guarantee::ValidRequestsAreAccepted, "refuses a number wrongly");
            }
            None
        }
        // These conflicts can be right. A later write may overtake a slow one, and tell the store to forget its number.
        // And the recovery of a shard ends all sessions.
        Err(RequestError::Conflict(
            Conflict::AlreadyAcknowledged { .. } | Conflict::SessionExpired,
        )) => None,
        Err(RequestError::Conflict(_)) => {
            problem(Guarantee::ValidRequestsAreAccepted, "reports a conflict where none can be")
        }
        _ => None,
    }
}
