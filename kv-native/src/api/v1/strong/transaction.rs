//! `/v1/strong/transaction`: conditions, reads and writes on one shard, which take effect together or not at all.
//!
//! In JSON, transactions and their results are nested. The core takes a flat list of steps, in which each condition is
//! followed by the steps of its two branches, and returns a flat list of effects. This module converts both ways.
//!
//! For example, "if C then A, B else D" becomes the steps `If`, A, B, D. The `If` has C and the lengths of the two
//! branches. If C holds, the effects are `Then` and those of A and B. The branch that is not taken has no effects.

use std::vec::IntoIter;

use axum::Json;
use axum::body::Body;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::Code;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Compare, Detail, Effect, Freshness, Lifetime, Operand, Range, Relation, STEPS_MAX, Step,
    Transaction,
};
use kv_core::model::time::Micros;

use super::options::Options;
use super::{invalid_body, leases, parse_body, session};
use crate::api::http::json::Shape;
use crate::api::http::{Answer, Failure, HttpCall, WriteErrors, body};
use crate::api::v1::batch::value_of;
use crate::api::v1::bodies::EncodedKey;
use crate::api::v1::bodies::transaction::{
    StrongCompare, StrongDeleteStep, StrongGetStep, StrongOutcome, StrongPutStep, StrongRelation,
    StrongResult, StrongStep, StrongTransaction,
};
use crate::api::v1::params;
use crate::service::Error;

/// The most containers, that is, JSON objects and lists, in a body. No step needs more than five, nor does the
/// transaction itself.
const CONTAINERS_MAX: usize = 5 * (STEPS_MAX + 1);

/// How many transactions may be nested in the outermost one, each in the one before.
const LEVELS_MAX: usize = 40;

/// How many containers may enclose each other: three for each level, and four around the fields of an outermost step.
const CONTAINER_DEPTH_MAX: usize = 3 * LEVELS_MAX + 4;

/// The memory that each object or list may take once it is parsed.
const BYTES_PER_CONTAINER: u64 = 1_024;

const EXAMPLE: &str = r#"{"if": [{"key": "a", "version": 0}], "then": [{"put": {"key": "a", "value": "b"}}], "else": []}"#;

/// Tests keys of one shard, and then carries out one of two lists of steps atomically.
#[utoipa::path(
    post, path = "/v1/strong/transaction", operation_id = "strong_transaction", tag = "strong",
    params(params::Session, params::Freshness, params::Timeout),
    request_body(content = StrongTransaction, example = json!({
        "if": [{"key": "{cart7}paid", "version": 0}],
        "then": [
            {"put": {"key": "{cart7}items", "value": "tea", "previous": true}},
            {"delete": {"prefix": "{cart7}coupon"}},
        ],
        "else": [{"get": {"prefix": "{cart7}"}}],
    })),
    responses(
        WriteErrors,
        (status = 200, body = StrongOutcome, description = "One branch was carried out, and a majority has its changes on disk"),
        (status = 400, description = "The body is malformed, writes a key twice, or uses several shards; nothing was changed"),
        (status = 404, description = "A lease, or a key to touch, does not exist; nothing was changed"),
        (status = 409, description = "It touches too much data, reads a future revision, or its session refuses it; this request changed nothing"),
        (status = 410, description = "It reads a revision that has been compacted; nothing was changed"),
        (status = 413, description = "A value is larger than `value_bytes_max`"),
    ),
)]
pub(super) async fn transact(call: HttpCall, body: Body) -> Answer<StrongOutcome> {
    let Options { freshness, timeout, .. } = Options::of(&call)?;
    let session = session::of(&call)?;
    let transaction = parse(&call, &body::batch(&call, body).await?).await?;
    if freshness == Freshness::Stale && transaction.writes() {
        let message = "a transaction that may write cannot be stale; nothing was changed. Send it without read=stale";
        return Err(Failure::new(Code::InvalidOption, message));
    }

    // The core consumes the transaction, but its shape is needed to nest the results.
    let branches: Vec<_> = transaction.0.iter().map(branches_of).collect();
    let outcome = call.service.strong().transact(transaction, session, freshness, timeout).await?;

    // The whole transaction is one condition with its branches, so there is a single result at the top.
    let outermost =
        nest_results(&branches, &mut outcome.effects.into_iter()).pop().unwrap_or_default();
    Ok(Json(StrongOutcome {
        revision: outcome.revision.0,
        succeeded: outermost.succeeded.unwrap_or_default(),
        results: outermost.results.unwrap_or_default(),
    }))
}

/// Parses a body. Short steps take far more memory than their text, so that memory is reserved first.
async fn parse(call: &HttpCall, body: &[u8]) -> Result<Transaction, Failure> {
    let shape = Shape::of(body);
    if CONTAINERS_MAX < shape.containers {
        let message = format!(
            "a transaction may have at most {STEPS_MAX} steps and compares; nothing was changed. Split it"
        );
        return Err(Failure::new(Code::InvalidBatch, message));
    }
    if CONTAINER_DEPTH_MAX < shape.depth {
        return Err(invalid_body(&nested_too_deeply()));
    }
    shape.check_strings().map_err(|problem| invalid_body(&problem))?;

    call.service
        .reservation()
        .grow(BYTES_PER_CONTAINER * shape.containers as u64)
        .await
        .map_err(Error::from)?;
    transaction_of(parse_body(body, EXAMPLE)?, LEVELS_MAX).map_err(|message| invalid_body(&message))
}

fn nested_too_deeply() -> String {
    format!("a transaction may nest at most {LEVELS_MAX} levels of others")
}

/// Converts a transaction, in which `levels` further levels may be nested.
fn transaction_of(body: StrongTransaction, levels: usize) -> Result<Transaction, String> {
    let compares = body.compares.into_iter().map(compare_of).collect::<Result<_, _>>()?;
    Ok(Transaction::branch(
        compares,
        steps_of(body.then, levels)?,
        steps_of(body.otherwise, levels)?,
    ))
}

fn steps_of(steps: Vec<StrongStep>, levels: usize) -> Result<Transaction, String> {
    let mut all = Vec::new();
    for StrongStep { get, put, touch, delete, transaction } in steps {
        match (get, put, touch, delete, transaction) {
            (Some(get), None, None, None, None) => all.push(get_of(get)?),
            (None, Some(put), None, None, None) => all.push(put_of(put)?),
            // A touch is a put that keeps the value and the lifetime of an existing key.
            (None, None, Some(touch), None, None) => all.push(Step::Put {
                key: touch.key.0,
                value: None,
                lifetime: Lifetime::Unchanged,
                previous: Detail::Count,
            }),
            (None, None, None, Some(delete), None) => {
                let StrongDeleteStep { key, prefix, start, end, previous } = delete;
                let keys = keys_of(key, prefix, start, end)?;
                all.push(Step::Delete { keys, previous: detail_of_replaced(previous) });
            }
            (None, None, None, None, Some(nested)) => {
                let levels = levels.checked_sub(1).ok_or_else(nested_too_deeply)?;
                all.extend(transaction_of(nested, levels)?.0);
            }
            _ => {
                return Err(
                    "a step needs exactly one of get, put, touch, delete and transaction".into()
                );
            }
        }
    }
    Ok(Transaction(all))
}

fn compare_of(compare: StrongCompare) -> Result<Compare, String> {
    let StrongCompare { key, is, revision, created, version, lease, value, value_base64 } = compare;
    // The core compares signed numbers, so a larger number becomes the greatest of them.
    let signed = |number: u64| i64::try_from(number).unwrap_or(i64::MAX);
    let has_value = value.is_some() || value_base64.is_some();
    let operand = match (revision, created, version, lease, has_value) {
        (Some(number), None, None, None, false) => Operand::Revision(signed(number)),
        (None, Some(number), None, None, false) => Operand::Created(signed(number)),
        (None, None, Some(number), None, false) => Operand::Version(signed(number)),
        (None, None, None, Some(id), false) => Operand::Lease(leases::id_of(&id)?.0.cast_signed()),
        (None, None, None, None, true) if value.is_none() || value_base64.is_none() => {
            Operand::Value(value_of(value, value_base64)?)
        }
        _ => {
            return Err("a compare needs exactly one of revision, created, version, lease, value and value_base64".into());
        }
    };

    let relation = match is {
        None | Some(StrongRelation::Equal) => Relation::Equal,
        Some(StrongRelation::NotEqual) => Relation::NotEqual,
        Some(StrongRelation::Less) => Relation::Less,
        Some(StrongRelation::Greater) => Relation::Greater,
    };
    Ok(Compare { keys: KeyRange::of_key(&key.0), relation, operand })
}

fn get_of(get: StrongGetStep) -> Result<Step, String> {
    let StrongGetStep { key, prefix, start, end, revision, limit } = get;
    if revision == Some(0) {
        return Err("a revision must be at least 1".into());
    }
    let keys = keys_of(key, prefix, start, end)?;
    Ok(Step::Read(Range { revision: revision.map(Revision), limit, ..Range::of(keys) }))
}

fn put_of(put: StrongPutStep) -> Result<Step, String> {
    let lifetime = match (put.ttl_ms, put.lease) {
        (None, None) => Lifetime::Unlimited,
        (Some(ttl_ms), None) => Lifetime::Ttl(Micros::from_millis(ttl_ms)),
        (None, Some(id)) => Lifetime::Lease(leases::id_of(&id)?),
        _ => return Err("a put may have ttl_ms or lease, but not both".into()),
    };
    let value = Some(value_of(put.value, put.value_base64)?);
    Ok(Step::Put { key: put.key.0, value, lifetime, previous: detail_of_replaced(put.previous) })
}

fn keys_of(
    key: Option<EncodedKey>,
    prefix: Option<EncodedKey>,
    start: Option<EncodedKey>,
    end: Option<EncodedKey>,
) -> Result<KeyRange, String> {
    match (key, prefix, start, end) {
        (Some(key), None, None, None) => Ok(KeyRange::of_key(&key.0)),
        (None, Some(prefix), None, None) => Ok(KeyRange::of_prefix(&prefix.0)),
        (None, None, Some(start), Some(end)) if end.0 < start.0 => {
            Err("the end of a range must not be before its start".into())
        }
        (None, None, Some(start), end) => Ok(KeyRange { from: start.0, to: end.map(|end| end.0) }),
        _ => Err("a get or delete needs a key, a prefix, or a start with an optional end".into()),
    }
}

/// What a put or delete returns about the records that it replaces: all of each, or only their number.
fn detail_of_replaced(has_records: bool) -> Detail {
    if has_records { Detail::Values } else { Detail::Count }
}

/// The lengths of the two branches that follow a step. Both are zero unless the step is a condition.
#[derive(Default)]
struct Branches {
    then: usize,
    otherwise: usize,
}

fn branches_of(step: &Step) -> Branches {
    match step {
        Step::If { then, otherwise, .. } => {
            Branches { then: *then as usize, otherwise: *otherwise as usize }
        }
        Step::Read(_) | Step::Put { .. } | Step::Delete { .. } => Branches::default(),
    }
}

/// Nests the effects as their steps were nested. `steps` has an entry for each step, but `effects` has none for the
/// steps of a branch that was not taken.
fn nest_results(mut steps: &[Branches], effects: &mut IntoIter<Effect>) -> Vec<StrongResult> {
    let mut all = Vec::new();
    while let Some((branches, following)) = steps.split_first()
        && let Some(effect) = effects.next()
    {
        let (then, after_then) = following.split_at(branches.then);
        let (otherwise, rest) = after_then.split_at(branches.otherwise);
        let succeeded = effect == Effect::Then;
        let taken = if succeeded { then } else { otherwise };

        all.push(match effect {
            Effect::Then | Effect::Otherwise { .. } => StrongResult {
                succeeded: Some(succeeded),
                results: Some(nest_results(taken, effects)),
                ..StrongResult::default()
            },
            Effect::Read(listing) | Effect::Put(listing) | Effect::Delete(listing) => {
                StrongResult {
                    count: Some(listing.count),
                    records: Some(listing.records.into_iter().map(Into::into).collect()),
                    ..StrongResult::default()
                }
            }
        });
        steps = rest;
    }
    all
}
