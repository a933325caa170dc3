//! Checks that clients get their answers in time.

use alloc::format;

use kv_core::model::error::{Conflict, Invalid, RequestError, Unavailable};
use kv_core::model::id::NodeId;
use kv_core::model::request::strong::{LeaseAction, Step, StrongRequest};
use kv_core::model::time::Micros;

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::{Exchange, NEVER};
use crate::clients::mixed::strong_watch::{COMPLETE, PLAIN};
use crate::clients::operations::OperationRecord;
use crate::testbed::Testbed;
use crate::testbed::action::Action;

/// The longest time that a request may take under attack: a timeout of two seconds on a clock that runs 10%
/// slow, then two syncs at the slowest speed before the answer is sent.
pub(crate) const ANSWER_LIMIT: Micros = Micros::from_millis(2_700);

/// Like [`ANSWER_LIMIT`], after all faults have ended, so that clocks and disks run at their normal speed.
const ANSWER_LIMIT_AT_REST: Micros = Micros::from_millis(2_500);

/// Checks that every operation ended in time, unless its node was paused. The final reads
/// began after all faults had ended, so they must also succeed.
pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    let Evidence { world, history, final_reads: from, .. } = *run;
    let limit = |number: u64| if number < from { ANSWER_LIMIT } else { ANSWER_LIMIT_AT_REST };
    let record = history.records().find(|record| match &record.outcome {
        None => true,
        Some((at, outcome)) => {
            let late =
                *at - record.called > limit(record.number) && !could_not_answer(world, record);
            late || (record.number >= from && outcome.is_err())
        }
    })?;
    let node = u32::from(record.node) + 1;
    let what = &record.operation;
    let problem = match &record.outcome {
        Some((at, Err(error))) if *at - record.called <= limit(record.number) => {
            format!("all faults had ended, but n{node} did not {what}: {error}")
        }
        _ => format!(
            "n{node} was asked to {what} at {} µs, but did not answer in time",
            record.called.0
        ),
    };
    Some(Violation::new(Guarantee::AnswersInTime, [record.number].into(), world.now(), problem))
}

/// Checks that no request of a mixed client is called invalid, and that none fails once the cluster is healthy.
pub(super) fn check_failures(run: &Evidence<'_>) -> Option<Violation> {
    let is_damaged = |name: &str| {
        let node = run.world.index_of(NodeId::of_name(name));
        run.world.actions().iter().any(|it| it.action.damages_table() && it.action.node() == node)
    };
    run.history.exchanges().iter().filter(|it| it.kind != Exchange::OF_DRILL).find_map(|it| {
        let (error, kind) = (it.outcome.as_ref().err()?, it.kind);
        let is_excused = match error {
            // `numbered_writes` knows which of these refusals are right.
            RequestError::Invalid(Invalid::ReusedSeq { .. }) | RequestError::Conflict(_)
                if it.shares_session() && it.number().is_some() =>
            {
                return None;
            }
            RequestError::Conflict(Conflict::Compacted { .. }) => true,
            // The model knows which conflicts are right.
            RequestError::Conflict(_) => {
                it.strong().is_some() && ![PLAIN, COMPLETE].contains(&kind)
            }
            RequestError::Busy => is_revocation_behind_delete(run, it),
            // A complete scan may be the first to find damage, and must then fail.
            RequestError::Unavailable(Unavailable::ReplicaMissing { member }) => is_damaged(member),
            // So may any scan that needs all replicas, until the lost keys are restored.
            _ => it.has_met_lost_keys,
        };
        let guarantee = match error {
            RequestError::Invalid(_) => Guarantee::ValidRequestsAreAccepted,
            _ if is_excused || it.ended <= run.healthy_since || it.ended == NEVER => return None,
            _ => Guarantee::AnswersInTime,
        };
        run.violation(guarantee, format!("n{} fails with \"{error}\" ({kind})", it.node + 1))
    })
}

/// Whether a request revokes a lease while a delete of many keys runs from its beginning to its end. A shard refuses
/// that as busy as long as it finds only keys of the lease that the delete has yet to remove.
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
fn could_not_answer(world: &Testbed, record: &OperationRecord) -> bool {
    let end = record.outcome.as_ref().map_or_else(|| world.now(), |(at, _)| *at);
    let own = world.actions().iter().filter(|it| it.action.node() == Some(record.node));
    own.filter(|it| it.at <= end).fold(false, |paused, timed| match timed.action {
        Action::Pause { .. } => true,
        Action::Resume { .. }
        | Action::Crash { .. }
        | Action::Wipe { .. }
        | Action::Kill { .. } => paused && record.called <= timed.at,
        _ if timed.action.rolls_back() => paused && record.called <= timed.at,
        _ => paused,
    })
}
