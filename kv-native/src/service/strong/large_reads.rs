//! Transactions that only read, but more than one step may.
//!
//! The shard chooses the branches at some revision. Each read is then a range of its own at that revision.

use std::slice::IterMut;

use kv_core::model::auth::KeyRange;
use kv_core::model::id::ShardId;
use kv_core::model::request::strong::{
    Detail, Effect, Freshness, Listing, Outcome, Range, Step, Transaction,
};
use kv_core::model::time::Micros;

use super::Strong;
use crate::service::Error;

pub(super) async fn transact(
    strong: Strong<'_>,
    transaction: &Transaction,
    freshness: Freshness,
    timeout: Option<Micros>,
) -> Result<Outcome, Error> {
    let outline = Transaction(transaction.0.iter().map(outline).collect());
    let mut outcome = strong.transact_at_once(outline, None, freshness, timeout).await?;
    let mut reads = Vec::new();
    find_reads(&transaction.0, &mut outcome.effects.iter_mut(), &mut reads);
    for (range, listing) in reads {
        let shard = strong.0.status().layout.as_ref().and_then(|it| it.shard_of(&range.keys.from));
        let range = Range { revision: range.revision.or(Some(outcome.revision)), ..range.clone() };
        (*listing, _) =
            strong.range(shard.unwrap_or(ShardId(0)), &range, freshness, timeout).await?;
    }
    Ok(outcome)
}

/// A step that takes the same way through a transaction, but reads next to nothing.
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

/// Pairs each read that was carried out with its result.
fn find_reads<'a>(
    mut steps: &'a [Step],
    effects: &mut IterMut<'a, Effect>,
    reads: &mut Vec<(&'a Range, &'a mut Listing)>,
) {
    while let Some((step, following)) = steps.split_first()
        && let Some(([first, second, rest], effect)) = step.branches(following).zip(effects.next())
    {
        match (step, effect) {
            (Step::Read(range), Effect::Read(listing)) => reads.push((range, listing)),
            (_, Effect::Then) => find_reads(first, effects, reads),
            _ => find_reads(second, effects, reads),
        }
        steps = rest;
    }
}
