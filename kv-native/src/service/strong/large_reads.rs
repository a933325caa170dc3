//! Read-only transactions that read more data than the shard returns in one reply.
//!
//! The shard first runs an *outline* of the transaction, which has the same conditions but almost no reads. That
//! decides the branches, at some revision. Each read on those branches is then made on its own, at that revision.

use std::slice::IterMut;

use kv_core::model::auth::KeyRange;
use kv_core::model::id::ShardId;
use kv_core::model::request::strong::{
    Detail, Effect, Freshness, Listing, Outcome, Range, Step, Transaction,
};
use kv_core::model::time::Micros;

use super::Strong;
use crate::service::{Error, NO_SESSION};

/// Carries out a read-only transaction of any size.
pub(super) async fn transact(
    strong: Strong<'_>,
    transaction: &Transaction,
    freshness: Freshness,
    timeout: Option<Micros>,
) -> Result<Outcome, Error> {
    let outline = Transaction(transaction.0.iter().map(outline).collect());
    let mut outcome = strong.transact_at_once(outline, NO_SESSION, freshness, timeout).await?;

    let mut reads = Vec::new();
    find_reads(&transaction.0, &mut outcome.effects.iter_mut(), &mut reads);
    for (range, listing) in reads {
        let shard = strong
            .service
            .status()
            .layout
            .as_ref()
            .and_then(|layout| layout.shard_of(&range.keys.from));
        // Only a node outside a cluster knows no shard, and that node refuses the read for any shard.
        let shard = shard.unwrap_or(ShardId(0));
        let revision = range.revision.unwrap_or(outcome.revision);
        let range = Range { revision: Some(revision), ..range.clone() };

        let (whole_listing, _) = strong.range(shard, &range, freshness, timeout).await?;
        *listing = whole_listing;
    }
    Ok(outcome)
}

/// The outline of a step: a read only counts its first key, and any other step stays as it is.
fn outline(step: &Step) -> Step {
    match step {
        Step::Read(range) if !range.keys.is_empty() => Step::Read(Range {
            keys: KeyRange::of_key(&range.keys.from),
            detail: Detail::Count,
            ..range.clone()
        }),
        other => other.clone(),
    }
}

/// Adds each read that was carried out to `reads`, with the place of its result.
///
/// Both lists are flat: a condition is followed by the steps of its two branches, but only the branch that was taken
/// has effects.
fn find_reads<'a>(
    mut steps: &'a [Step],
    effects: &mut IterMut<'a, Effect>,
    reads: &mut Vec<(&'a Range, &'a mut Listing)>,
) {
    while let Some((step, following)) = steps.split_first() {
        let Some(effect) = effects.next() else { return };
        let Some([then_steps, else_steps, rest]) = step.branches(following) else { return };

        match (step, effect) {
            (Step::Read(range), Effect::Read(listing)) => reads.push((range, listing)),
            (_, Effect::Then) => find_reads(then_steps, effects, reads),
            // A condition that did not hold, or a step that is no condition and so has empty branches.
            _ => find_reads(else_steps, effects, reads),
        }
        steps = rest;
    }
}
