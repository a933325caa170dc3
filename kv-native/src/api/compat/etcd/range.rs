//! etcd's calls Range and `DeleteRange`, whose [answers](super::listing) may have any size.
//!
//! gRPC needs the length of an answer in advance. So a large range is read twice at the same revision, that is, from
//! the same state of the store: once to measure it, and again while it is sent. `begin_range` makes the first read. It
//! returns either the records, or a [`DeferredRecords`] with their size and the means to read them again.
//!
//! An [`Answer`] is therefore a response with the first records, and optionally the [`Rest`] as a stream. A large
//! delete lists its records in the same way, at the revision before the delete.
//!
//! In etcd, a *serializable* read is one that accepts stale data, and so works without a leader.

use std::fmt::Debug;

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Conflict, RequestError, Unavailable};
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    Detail, Effect, Freshness, Listing, Outcome, Range, Record, Step, Transaction,
};
use tonic::Status;

use super::client::{Client, SHARD, key_value};
use super::error::grpc_status;
use super::keys::{delete_of, delete_response, range_of, range_response};
use super::listing::{Answer, Rest};
use super::proto::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, RangeRequest, RangeResponse,
};
use super::transport::until_stop;
use crate::service::strong::{BegunRange, DeferredRecords, RangeRead, Strong};
use crate::service::{DEFAULT_TIMEOUT, Error, NO_SESSION};

/// The number of the protobuf field that lists the records. The number matters only for the size of a record's tag,
/// which is one byte for all numbers below 16. So this one serves for both kinds of response.
const RECORDS_FIELD: u32 = 2;

pub(super) async fn read(client: Client, request: RangeRequest) -> Answer<RangeResponse> {
    let is_serializable = request.serializable;
    let range = range_of(request)?;
    let strong = client.strong()?;

    let begin = |freshness, timeout| {
        let read = RangeRead { shard: SHARD, range: &range, freshness, timeout };
        strong.begin_range(read, Some(measure))
    };
    let begun = if is_serializable {
        client.read_serializable(begin).await
    } else {
        begin(Freshness::Linearizable, DEFAULT_TIMEOUT).await
    };
    let BegunRange { listing, current, deferred } = begun.map_err(grpc_status)?;

    let response = range_response(client.header(current), listing);
    let Some(deferred) = deferred else { return Ok((response, None)) };
    let (kvs, rest) = Box::pin(first_and_rest(client, deferred, is_serializable)).await?;
    Ok((RangeResponse { kvs, ..response }, Some(rest)))
}

pub(super) async fn delete(
    client: Client,
    request: DeleteRangeRequest,
) -> Answer<DeleteRangeResponse> {
    let step = delete_of(request)?;
    let strong = client.strong()?;

    let result = run_delete(strong, step.clone()).await;
    let (revision, removed) = match (result, step) {
        // The old records are wanted, but are too many for one reply. The refused step has deleted nothing.
        (Err(error), Step::Delete { keys, previous: Detail::Values })
            if is_result_too_large(&error) =>
        {
            return Box::pin(delete_and_list(&client, keys)).await;
        }
        (result, _) => result.map_err(grpc_status)?,
    };
    Ok((delete_response(client.header(revision), removed), None))
}

/// Deletes a range that has too many records to return in one step. The delete only counts them. They are then read
/// from the revision before the delete.
async fn delete_and_list(client: &Client, keys: KeyRange) -> Answer<DeleteRangeResponse> {
    let strong = client.strong()?;
    let counting = Step::Delete { keys: keys.clone(), previous: Detail::Count };
    let (revision, removed) = run_delete(strong, counting).await.map_err(grpc_status)?;
    if removed.count == 0 {
        return Ok((delete_response(client.header(revision), removed), None));
    }

    let before = Range { revision: Some(revision.previous()), ..Range::of(keys) };
    let read = RangeRead {
        shard: SHARD,
        range: &before,
        freshness: Freshness::Linearizable,
        timeout: DEFAULT_TIMEOUT,
    };
    let begun = strong.begin_range(read, Some(measure));
    let listing_failed = |cause: &dyn Debug| {
        Status::unavailable(format!(
            "the keys were deleted at revision {}, but cannot be listed ({cause:?})",
            revision.0
        ))
    };
    let BegunRange { listing, deferred, .. } =
        begun.await.map_err(|error| listing_failed(&error.code()))?;

    let response =
        delete_response(client.header(revision), Listing { count: removed.count, ..listing });
    let Some(deferred) = deferred else { return Ok((response, None)) };
    let is_serializable = false;
    let (prev_kvs, rest) = first_and_rest(client.clone(), deferred, is_serializable)
        .await
        .map_err(|status| listing_failed(&status.code()))?;
    Ok((DeleteRangeResponse { prev_kvs, ..response }, Some(rest)))
}

/// Carries out a delete as a transaction of one step. Returns its revision, and what it has removed.
async fn run_delete(strong: Strong<'_>, delete: Step) -> Result<(Revision, Listing), Error> {
    let Outcome { revision, mut effects } = strong
        .transact(Transaction(vec![delete]), NO_SESSION, Freshness::Linearizable, DEFAULT_TIMEOUT)
        .await?;
    match effects.pop() {
        Some(Effect::Delete(removed)) => Ok((revision, removed)),
        _ => Err(Error::UnexpectedReply),
    }
}

/// Whether a request was refused because its result would be too large.
fn is_result_too_large(error: &Error) -> bool {
    matches!(
        error,
        Error::Request(
            RequestError::Conflict(Conflict::TooMuchData)
                | RequestError::Unavailable(Unavailable::ReplyTooLarge { .. })
        )
    )
}

/// Begins to read the records that were measured. Returns the first of them, and a stream of the rest.
async fn first_and_rest(
    client: Client,
    deferred: Box<DeferredRecords>,
    is_serializable: bool,
) -> Result<(Vec<KeyValue>, Rest), Status> {
    let mut second_read = SecondRead { client, deferred, is_serializable };
    let first = second_read.next().await?.expect("at least one record was measured");
    let client = second_read.client.clone();
    // `next` reserves memory only until it returns. These records stay in use until the response is sent, so charge
    // them to the whole call.
    client.service.reservation().force(first.iter().map(encoded_bytes).sum());

    // `next` has subtracted the first records, so this is the size of the rest.
    let bytes = second_read.deferred.bytes;
    let parts = stream::try_unfold(second_read, |mut second_read| async move {
        let part = second_read.next().await?;
        Ok(part.map(|records| (records, second_read)))
    });
    Ok((first, Rest { bytes, parts: until_stop(&client, parts.boxed()) }))
}

/// The second read of a range that was measured.
struct SecondRead {
    client: Client,
    /// The records that have yet to be read, and their size.
    deferred: Box<DeferredRecords>,
    is_serializable: bool,
}

impl SecondRead {
    /// Reads the next records, and checks that their size agrees with the measurement. `None` after the last ones.
    async fn next(&mut self) -> Result<Option<Vec<KeyValue>>, Status> {
        let range_changed =
            || Status::internal("the range has changed while it was read; read it again");
        while self.deferred.bytes > 0 {
            // `reader` reserves the memory for one part, and gives it back when it is dropped. Each attempt to read
            // advances its own copy of the position, `parts`, so that a failed one can be repeated.
            let reader = self.client.with_separate_memory();
            let read = |freshness, timeout| {
                let mut parts = self.deferred.parts.with(freshness, timeout);
                let strong = reader.service.strong();
                async move { Ok((parts.next(strong).await?, parts)) }
            };
            let result = if self.is_serializable {
                self.client.read_serializable(read).await
            } else {
                read(Freshness::Linearizable, DEFAULT_TIMEOUT).await
            };
            let (part, remaining) = result.map_err(grpc_status)?;
            self.deferred.parts = remaining;

            // The range must neither end before the measured bytes are used up, nor exceed them.
            let (listing, _) = part.ok_or_else(range_changed)?;
            let records: Vec<KeyValue> = listing.records.into_iter().map(key_value).collect();
            if !records.is_empty() {
                let bytes = records.iter().map(encoded_bytes).sum();
                self.deferred.bytes =
                    self.deferred.bytes.checked_sub(bytes).ok_or_else(range_changed)?;
                return Ok(Some(records));
            }
        }
        Ok(None)
    }
}

/// The bytes that a record adds to a response.
fn measure(record: (Bytes, Record)) -> u64 {
    encoded_bytes(&key_value(record))
}

fn encoded_bytes(record: &KeyValue) -> u64 {
    prost::encoding::message::encoded_len(RECORDS_FIELD, record) as u64
}
