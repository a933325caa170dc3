//! etcd's service KV, apart from [ranges and their deletes](super::range): puts, transactions and compaction.
//!
//! An etcd transaction is a tree: if all its *compares* hold, it runs its `success` operations, and otherwise its
//! `failure` operations, and an operation may be another transaction. The core takes a flat list of *steps* instead, in
//! which a condition is followed by the steps of its two branches. It returns one *effect* for each step that has run.
//!
//! The functions named `…_of` turn etcd's requests into steps. Those named `…_response` turn effects back into etcd's
//! responses, and [`ResponseBuilder`] restores their nesting.

use std::vec::IntoIter;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Compare, DEPTH_MAX, Detail, Effect, Freshness, Lifetime, Listing, Operand, Order, Outcome,
    REVISION_KEYS_MAX, Range, Relation, Step, Transaction,
};
use kv_core::model::settings::Setting;
use tonic::Status;

use super::client::{
    Client, NO_LEASE, SHARD, key_range, key_value, lease_id_of, requested_revision, revision_number,
};
use super::decoding::decode;
use super::error::{self, grpc_status};
use super::proto::compare::{CompareResult, CompareTarget, TargetUnion};
use super::proto::range_request::{SortOrder, SortTarget};
use super::proto::request_op::Request;
use super::proto::response_op::Response;
use super::proto::{
    self, CompactionRequest, DeleteRangeRequest, DeleteRangeResponse, Done, PutRequest,
    PutResponse, RangeRequest, RangeResponse, RequestOp, ResponseHeader, ResponseOp, TxnRequest,
    TxnResponse,
};
use crate::service::{DEFAULT_TIMEOUT, NO_SESSION};

/// The most compares or operations in a list, as in etcd by default. The lists of a nested transaction count together
/// with those around it. The limit grows with the setting `transaction_keys_max`.
const OPERATIONS_MAX: u64 = 128;

/// The memory that a step or compare takes, with its copies and its result.
const STEP_BYTES: u64 = 1_024;

type Header = Option<ResponseHeader>;

pub(super) async fn put(client: Client, request: PutRequest) -> Result<PutResponse, Status> {
    let (header, replaced) = write_one_step(&client, put_of(request)?).await?;
    Ok(put_response(header, replaced))
}

pub(super) async fn txn(client: Client, request: TxnRequest) -> Result<TxnResponse, Status> {
    // If the operator has raised the keys per transaction above `REVISION_KEYS_MAX`, this limit grows in proportion.
    let keys_max = client.service.status().settings.get(Setting::TransactionKeysMax);
    let operations_max = OPERATIONS_MAX * keys_max.max(REVISION_KEYS_MAX) / REVISION_KEYS_MAX;
    let transaction = transaction_of(request, operations_max as usize, DEPTH_MAX)?;

    // Refuse at once if this memory is not free. The decoded steps already occupy a part of it, even while waiting.
    let reservation = client.service.reservation();
    if let Err(shortage) = reservation.try_grow(STEP_BYTES * transaction.length() as u64) {
        reservation.count_refusal();
        return Err(grpc_status(shortage));
    }

    let Outcome { revision, effects } = transact(&client, transaction.clone()).await?;

    // A transaction that changes anything creates exactly one revision. The responses of the steps before the first
    // change still name the revision before it.
    let before = if effects.iter().any(is_change) { revision.previous() } else { revision };
    let mut builder =
        ResponseBuilder { effects: effects.into_iter(), visible_revision: before, revision };

    // The whole transaction is one condition with its branches, so there is one response.
    let outermost = builder.responses_to(&transaction.0).pop();
    match outermost.and_then(|operation| operation.response) {
        Some(Response::ResponseTxn(response)) => {
            Ok(TxnResponse { header: client.header(revision), ..response })
        }
        _ => Err(grpc_status(crate::service::Error::UnexpectedReply)),
    }
}

pub(super) async fn compact(client: Client, request: CompactionRequest) -> Result<Done, Status> {
    let oldest = requested_revision(request.revision).ok_or(error::COMPACTED)?;
    let current = client.strong()?.compact(SHARD, oldest).await.map_err(grpc_status)?;
    Ok(Done { header: client.header(current) })
}

pub(super) async fn transact(client: &Client, transaction: Transaction) -> Result<Outcome, Status> {
    client
        .strong()?
        .transact(transaction, NO_SESSION, Freshness::Linearizable, DEFAULT_TIMEOUT)
        .await
        .map_err(grpc_status)
}

/// Carries out one step, and returns what it has replaced.
pub(super) async fn write_one_step(
    client: &Client,
    step: Step,
) -> Result<(Header, Listing), Status> {
    let Outcome { revision, mut effects } = transact(client, Transaction(vec![step])).await?;
    match effects.pop() {
        Some(Effect::Put(listing) | Effect::Delete(listing)) => {
            Ok((client.header(revision), listing))
        }
        _ => Err(grpc_status(crate::service::Error::UnexpectedReply)),
    }
}

/// Converts a transaction whose lists may have `operations_max` items, and which may be `depth_max` levels deep.
///
/// A nested transaction gets what the longest list leaves over: inside a list of 100 out of 128, its lists may have 28.
fn transaction_of(
    request: TxnRequest,
    operations_max: usize,
    depth_max: usize,
) -> Result<Transaction, Status> {
    let depth_left = depth_max.checked_sub(1).ok_or(error::TOO_MANY_OPERATIONS)?;
    let longest = request.compare.len().max(request.success.len()).max(request.failure.len());
    let operations_left = operations_max.checked_sub(longest).ok_or(error::TOO_MANY_OPERATIONS)?;

    let compares = request.compare.into_iter().map(compare_of).collect::<Result<_, _>>()?;
    let success = branch_of(request.success, operations_left, depth_left)?;
    let failure = branch_of(request.failure, operations_left, depth_left)?;
    Ok(Transaction::branch(compares, success, failure))
}

/// Converts the operations of one branch. The limits apply to the transactions that are nested in it.
fn branch_of(
    operations: Vec<RequestOp>,
    operations_max: usize,
    depth_max: usize,
) -> Result<Transaction, Status> {
    let mut steps = Vec::with_capacity(operations.len());
    for operation in operations {
        // etcd, too, answers an empty operation with "key not found".
        match operation.request.ok_or(error::KEY_NOT_FOUND)? {
            Request::RequestRange(request) => steps.push(Step::Read(range_of(request)?)),
            Request::RequestPut(request) => steps.push(put_of(request)?),
            Request::RequestDeleteRange(request) => steps.push(delete_of(request)?),
            Request::RequestTxn(encoded) => {
                let Transaction(nested) =
                    transaction_of(decode(encoded)?, operations_max, depth_max)?;
                steps.extend(nested);
            }
        }
    }
    Ok(Transaction(steps))
}

fn compare_of(compare: proto::Compare) -> Result<Compare, Status> {
    let relation = match compare.result() {
        CompareResult::Equal => Relation::Equal,
        CompareResult::Greater => Relation::Greater,
        CompareResult::Less => Relation::Less,
        CompareResult::NotEqual => Relation::NotEqual,
    };

    // A request names the field to compare, and separately has an operand for some field. If these two differ, the
    // operand counts as zero or empty.
    let operand = match (compare.target(), compare.target_union) {
        (CompareTarget::Version, Some(TargetUnion::Version(given))) => Operand::Version(given),
        (CompareTarget::Version, _) => Operand::Version(0),
        (CompareTarget::Create, Some(TargetUnion::CreateRevision(given))) => {
            Operand::Created(given)
        }
        (CompareTarget::Create, _) => Operand::Created(0),
        (CompareTarget::Mod, Some(TargetUnion::ModRevision(given))) => Operand::Revision(given),
        (CompareTarget::Mod, _) => Operand::Revision(0),
        (CompareTarget::Lease, Some(TargetUnion::Lease(given))) => Operand::Lease(given),
        (CompareTarget::Lease, _) => Operand::Lease(0),
        (CompareTarget::Value, Some(TargetUnion::Value(given))) => Operand::Value(given),
        (CompareTarget::Value, _) => Operand::Value(Bytes::new()),
    };
    Ok(Compare { keys: required_key_range(compare.key, compare.range_end)?, relation, operand })
}

pub(super) fn range_of(request: RangeRequest) -> Result<Range, Status> {
    let keys = required_key_range(request.key, request.range_end)?;
    let order = match SortTarget::try_from(request.sort_target).map_err(|_| error::INVALID_SORT)? {
        SortTarget::Key => Order::Key,
        SortTarget::Version => Order::Version,
        SortTarget::Create => Order::Created,
        SortTarget::Mod => Order::Revision,
        SortTarget::Value => Order::Value,
    };
    let sort_order = SortOrder::try_from(request.sort_order).map_err(|_| error::INVALID_SORT)?;
    let detail = if request.count_only {
        Detail::Count
    } else if request.keys_only {
        Detail::Keys
    } else {
        Detail::Values
    };

    // The first and the last revision that a filter accepts. A maximum of zero means that there is none.
    let bounds = |min, max| {
        let (_, unbounded) = Range::ALWAYS;
        let first = requested_revision(min).unwrap_or_default();
        let last = if max == 0 { unbounded } else { requested_revision(max).unwrap_or_default() };
        (first, last)
    };

    Ok(Range {
        keys,
        revision: requested_revision(request.revision),
        limit: u64::try_from(request.limit).ok().filter(|limit| *limit > 0),
        detail,
        order,
        descending: sort_order == SortOrder::Descend,
        written: bounds(request.min_mod_revision, request.max_mod_revision),
        created: bounds(request.min_create_revision, request.max_create_revision),
        counts: true,
    })
}

fn put_of(request: PutRequest) -> Result<Step, Status> {
    if request.key.is_empty() {
        return Err(error::EMPTY_KEY.into());
    }
    if request.ignore_value && !request.value.is_empty() {
        return Err(error::VALUE_PROVIDED.into());
    }
    if request.ignore_lease && request.lease != NO_LEASE {
        return Err(error::LEASE_PROVIDED.into());
    }

    let lifetime = if request.ignore_lease {
        Lifetime::Unchanged
    } else if request.lease == NO_LEASE {
        Lifetime::Unlimited
    } else {
        Lifetime::Lease(lease_id_of(request.lease))
    };
    Ok(Step::Put {
        key: request.key,
        value: if request.ignore_value { None } else { Some(request.value) },
        lifetime,
        previous: detail_of_replaced(request.prev_kv),
    })
}

pub(super) fn delete_of(request: DeleteRangeRequest) -> Result<Step, Status> {
    Ok(Step::Delete {
        keys: required_key_range(request.key, request.range_end)?,
        previous: detail_of_replaced(request.prev_kv),
    })
}

/// The keys that a request names by `key` and `range_end`. Refuses an empty `key`.
fn required_key_range(key: Bytes, end: Bytes) -> Result<KeyRange, Status> {
    if key.is_empty() { Err(error::EMPTY_KEY.into()) } else { Ok(key_range(key, end)) }
}

/// How much a write returns about the records that it replaces.
fn detail_of_replaced(is_wanted: bool) -> Detail {
    if is_wanted { Detail::Values } else { Detail::Count }
}

/// Turns the flat effects of a transaction into nested responses.
struct ResponseBuilder {
    effects: IntoIter<Effect>,
    /// The revision that the next step sees. It becomes `revision` with the first change.
    visible_revision: Revision,
    /// The revision of the whole transaction.
    revision: Revision,
}

impl ResponseBuilder {
    /// The responses to a list of steps. Each step that was carried out uses up one effect.
    fn responses_to(&mut self, mut steps: &[Step]) -> Vec<ResponseOp> {
        let mut responses = Vec::new();
        // `then` and `otherwise` are the branches of a condition, and empty for any other step.
        while let Some((step, following)) = steps.split_first()
            && let Some([then, otherwise, rest]) = step.branches(following)
            && let Some(effect) = self.effects.next()
        {
            if is_change(&effect) {
                self.visible_revision = self.revision;
            }

            let header = Some(ResponseHeader {
                revision: revision_number(self.visible_revision),
                ..ResponseHeader::default()
            });
            let mut branch = |succeeded, steps| TxnResponse {
                header: Some(ResponseHeader::default()),
                succeeded,
                responses: self.responses_to(steps),
            };
            let response = match effect {
                Effect::Then => Response::ResponseTxn(branch(true, then)),
                Effect::Otherwise { .. } => Response::ResponseTxn(branch(false, otherwise)),
                Effect::Read(listing) => Response::ResponseRange(range_response(header, listing)),
                Effect::Put(listing) => Response::ResponsePut(put_response(header, listing)),
                Effect::Delete(listing) => {
                    Response::ResponseDeleteRange(delete_response(header, listing))
                }
            };
            responses.push(ResponseOp { response: Some(response) });
            steps = rest;
        }
        responses
    }
}

/// Whether a step has changed the store. A delete that has found no key has not.
fn is_change(effect: &Effect) -> bool {
    matches!(effect, Effect::Put(_) | Effect::Delete(Listing { count: 1.., .. }))
}

pub(super) fn range_response(
    header: Header,
    Listing { records, count, more }: Listing,
) -> RangeResponse {
    RangeResponse {
        header,
        kvs: records.into_iter().map(key_value).collect(),
        more,
        count: count.cast_signed(),
    }
}

fn put_response(header: Header, mut replaced: Listing) -> PutResponse {
    PutResponse { header, prev_kv: replaced.records.pop().map(key_value) }
}

pub(super) fn delete_response(
    header: Header,
    Listing { records, count, .. }: Listing,
) -> DeleteRangeResponse {
    DeleteRangeResponse {
        header,
        deleted: count.cast_signed(),
        prev_kvs: records.into_iter().map(key_value).collect(),
    }
}
