//! Checks that clients get their answers in time, and that their requests succeed once the cluster is healthy.
//!
//! [`check`] covers *operations*, which read or write one key. While faults last, an operation may fail, but must end
//! in time. The *final reads* come after all faults have ended, when the cluster is healthy, and must also succeed.
//!
//! [`check_failures`] covers *exchanges*, which are batches, transactions, scans and watches. No node may refuse one as
//! invalid, and none may fail once the cluster is healthy, apart from the errors that even a healthy cluster may give.

use alloc::format;

use kv_core::model::error::{Conflict, Invalid, RequestError, Unavailable};
use kv_core::model::id::NodeId;
use kv_core::model::request::strong::{LeaseAction, Step, StrongRequest};
use kv_core::model::time::Micros;

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::{Exchange, NEVER};
use crate::clients::operations::OperationRecord;
use crate::testbed::Testbed;
use crate::testbed::action::Action;

/// The longest time that a request may take while faults last: a timeout of two seconds on a clock that runs 10%
/// slow, then two syncs at the slowest speed before the answer is sent.
pub(crate) const ANSWER_LIMIT: Micros = Micros::from_millis(2_700);

/// Like [`ANSWER_LIMIT`], after all faults have ended, so that clocks and disks run at their normal speed.
const ANSWER_LIMIT_WHEN_HEALTHY: Micros = Micros::from_millis(2_500);

/// Checks that every operation ended in time, unless its node was paused. The final reads
/// began after all faults had ended, so they must also succeed.
pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    run.history.records().find_map(|record| check_operation(run, record))
}

fn check_operation(run: &Evidence<'_>, record: &OperationRecord) -> Option<Violation> {
    let is_final_read = record.number >= run.first_final_read;
    let limit = if is_final_read { ANSWER_LIMIT_WHEN_HEALTHY } else { ANSWER_LIMIT };
    let is_late = record.outcome.as_ref().is_none_or(|(at, _)| *at - record.called > limit);

    // Only an operation with an answer can pass. One without any is a violation, even if its node was paused.
    if let Some((_, outcome)) = &record.outcome {
        let is_in_time = !is_late || was_paused_during(run.testbed, record);
        let has_failed_when_healthy = is_final_read && outcome.is_err();
        if is_in_time && !has_failed_when_healthy {
            return None;
        }
    }

    let node = u32::from(record.node) + 1;
    let what = &record.operation;
    let problem = match &record.outcome {
        Some((_, Err(error))) if !is_late => {
            format!("all faults had ended, but n{node} did not {what}: {error}")
        }
        _ => format!(
            "n{node} was asked to {what} at {} µs, but did not answer in time",
            record.called.0
        ),
    };
    Some(Violation::new(
        Guarantee::AnswersInTime,
        [record.number].into(),
        run.testbed.now(),
        problem,
    ))
}

/// Checks that no exchange is refused as invalid, and that none fails once the cluster is healthy. Drills check their
/// own requests.
pub(super) fn check_failures(run: &Evidence<'_>) -> Option<Violation> {
    run.history
        .exchanges()
        .iter()
        .filter(|exchange| exchange.kind != Exchange::OF_DRILL)
        .find_map(|exchange| check_failure(run, exchange))
}

fn check_failure(run: &Evidence<'_>, exchange: &Exchange) -> Option<Violation> {
    let Err(error) = &exchange.outcome else { return None };

    // The clients that share a session reuse the numbers of writes on purpose, so some refusals are right. The check in
    // `numbered_writes` decides which.
    let may_concern_number = matches!(
        error,
        RequestError::Invalid(Invalid::ReusedSeq { .. }) | RequestError::Conflict(_)
    );
    if may_concern_number && exchange.shares_session() && exchange.session_number().is_some() {
        return None;
    }

    // An exchange that is still open has an error as its outcome too, but has not failed.
    let has_ended = exchange.ended != NEVER;
    let has_failed_when_healthy = has_ended && run.healthy_since < exchange.ended;
    let guarantee = if matches!(error, RequestError::Invalid(_)) {
        Guarantee::ValidRequestsAreAccepted
    } else if has_failed_when_healthy && !is_excused(run, exchange, error) {
        Guarantee::AnswersInTime
    } else {
        return None;
    };

    let problem = format!("n{} fails with \"{error}\" ({})", exchange.node + 1, exchange.kind);
    run.violation(guarantee, problem)
}

/// Whether even a healthy cluster may answer a request with this error.
fn is_excused(run: &Evidence<'_>, exchange: &Exchange, error: &RequestError) -> bool {
    match error {
        // Clients ask for old revisions while others compact them away.
        RequestError::Conflict(Conflict::Compacted { .. }) => true,
        // Random requests to `strong` often conflict, and the check of that keyspace decides whether each conflict is
        // right. For a watcher, only the conflict above is excused.
        RequestError::Conflict(_) => {
            exchange.strong().is_some() && !exchange.is_of_strong_watcher()
        }
        RequestError::Busy => is_revocation_behind_delete(run, exchange),
        // A scan that needs all replicas may be the first to find a damaged table, and must then fail.
        RequestError::Unavailable(Unavailable::ReplicaMissing { member }) => {
            let node = run.testbed.index_of(NodeId::of_name(member));
            let mut actions = run.testbed.actions().iter().map(|timed| &timed.action);
            actions.any(|action| action.damages_table() && action.node() == node)
        }
        // A scan may time out while a node is still restoring the keys that it has lost to disk damage.
        _ => exchange.has_met_lost_keys,
    }
}

/// Whether a request revokes a lease, and a transaction with a delete was open during that whole request.
///
/// A shard removes the keys of a large delete in several steps. Revoking a lease deletes keys too. If the shard finds
/// only keys that the large delete has yet to remove, it refuses the revocation as busy.
fn is_revocation_behind_delete(run: &Evidence<'_>, revocation: &Exchange) -> bool {
    let Some(StrongRequest::Lease { action: LeaseAction::Revoke, .. }) = revocation.strong() else {
        return false;
    };

    run.history.exchanges().iter().any(|other| {
        let Some(StrongRequest::Transact { transaction, .. }) = other.strong() else {
            return false;
        };
        let deletes = transaction.0.iter().any(|step| matches!(step, Step::Delete { .. }));
        deletes && other.called <= revocation.called && revocation.ended <= other.ended
    })
}

/// Whether the node of an operation was paused while the client waited, so that it could not answer in time.
fn was_paused_during(testbed: &Testbed, record: &OperationRecord) -> bool {
    let end = record.outcome.as_ref().map_or_else(|| testbed.now(), |(at, _)| *at);

    let mut was_paused = false;
    for timed in testbed.actions() {
        if timed.action.node() != Some(record.node) || end < timed.at {
            continue;
        }

        if matches!(timed.action, Action::Pause { .. }) {
            was_paused = true;
        } else if ends_pause(&timed.action) && timed.at < record.called {
            // A pause that was over before the call is no excuse.
            was_paused = false;
        }
    }
    was_paused
}

/// Whether a paused node is no longer paused after this action, because it resumes or its process ends.
fn ends_pause(action: &Action) -> bool {
    match action {
        Action::Resume { .. }
        | Action::Crash { .. }
        | Action::Wipe { .. }
        | Action::Kill { .. } => true,
        // An action that takes synced data away from a node also stops the node.
        _ => action.rolls_back(),
    }
}
