//! The calls Range and `DeleteRange`, whose [answers](super::listing) may have any size.
//!
//! A large range is read twice at the same revision: to measure it, and while it is sent. The records that a large delete
//! returns are such a range, at the revision before it.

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
use super::error::failure;
use super::keys::{delete_of, deleted, listed, range_of};
use super::listing::{Answer, Rest};
use super::proto::{
    DeleteRangeRequest, DeleteRangeResponse, KeyValue, RangeRequest, RangeResponse,
};
use super::transport::until_stop;
use crate::service::Error;
use crate::service::strong::{Begun, Later, Strong};

/// The number of a field with records. All numbers below 16 take the same space.
const LIST: u32 = 2;

pub(super) async fn read(client: Client, request: RangeRequest) -> Answer<RangeResponse> {
    let (is_serializable, range) = (request.serializable, range_of(request)?);
    let strong = client.strong()?;
    let begin =
        |freshness, timeout| strong.begin_range(SHARD, &range, (freshness, timeout), Some(measure));
    let begun = match is_serializable {
        true => client.at_best(begin).await,
        false => begin(Freshness::Linearizable, None).await,
    };
    let Begun { listing, current, later } = begun.map_err(failure)?;
    let response = listed(client.header(current), listing);
    let Some(later) = later else { return Ok((response, None)) };
    let (kvs, rest) = Box::pin(first_and_rest(client, later, is_serializable)).await?;
    Ok((RangeResponse { kvs, ..response }, Some(rest)))
}

pub(super) async fn delete(
    client: Client,
    request: DeleteRangeRequest,
) -> Answer<DeleteRangeResponse> {
    let (step, strong) = (delete_of(request)?, client.strong()?);
    let (revision, removed) = match (carry_out(strong, step.clone()).await, step) {
        (Err(error), Step::Delete { keys, previous: Detail::Values }) if is_about_size(&error) => {
            return Box::pin(delete_and_list(&client, keys)).await;
        }
        (result, _) => result.map_err(failure)?,
    };
    Ok((deleted(client.header(revision), removed), None))
}

/// Deletes a range that has too many records to return in one step.
async fn delete_and_list(client: &Client, keys: KeyRange) -> Answer<DeleteRangeResponse> {
    let (strong, counting) =
        (client.strong()?, Step::Delete { keys: keys.clone(), previous: Detail::Count });
    let (revision, removed) = carry_out(strong, counting).await.map_err(failure)?;
    if removed.count == 0 {
        return Ok((deleted(client.header(revision), removed), None));
    }
    let before = Range { revision: Some(revision.previous()), ..Range::of(keys) };
    let begun = strong.begin_range(SHARD, &before, (Freshness::Linearizable, None), Some(measure));
    let unlisted = |cause: &dyn Debug| {
        Status::unavailable(format!(
            "the keys were deleted at revision {}, but cannot be listed ({cause:?})",
            revision.0
        ))
    };
    let Begun { listing, later, .. } = begun.await.map_err(|error| unlisted(&error.code()))?;
    let response = deleted(client.header(revision), Listing { count: removed.count, ..listing });
    let Some(later) = later else { return Ok((response, None)) };
    let (prev_kvs, rest) =
        first_and_rest(client.clone(), later, false).await.map_err(|it| unlisted(&it.code()))?;
    Ok((DeleteRangeResponse { prev_kvs, ..response }, Some(rest)))
}

async fn carry_out(strong: Strong<'_>, delete: Step) -> Result<(Revision, Listing), Error> {
    let Outcome { revision, mut effects } =
        strong.transact(Transaction(vec![delete]), None, Freshness::Linearizable, None).await?;
    match effects.pop() {
        Some(Effect::Delete(removed)) => Ok((revision, removed)),
        _ => Err(Error::UnexpectedReply),
    }
}

fn is_about_size(error: &Error) -> bool {
    matches!(
        error,
        Error::Request(
            RequestError::Conflict(Conflict::TooMuchData)
                | RequestError::Unavailable(Unavailable::ReplyTooLarge { .. })
        )
    )
}

/// Begins to read the records that were measured.
async fn first_and_rest(
    client: Client,
    later: Box<Later>,
    is_serializable: bool,
) -> Result<(Vec<KeyValue>, Rest), Status> {
    let first = next((client, later), is_serializable).await?;
    let (first, (client, later)) = first.expect("at least one record was measured");
    client.service.reservation().force(first.iter().map(encoded_bytes).sum());
    let (bytes, next) = (later.bytes, move |state| next(state, is_serializable));
    let parts = stream::try_unfold((client.clone(), later), next).boxed();
    Ok((first, Rest { bytes, parts: until_stop(&client, parts) }))
}

/// Reads the next records, and checks that they are those that were measured.
async fn next(
    (client, mut later): (Client, Box<Later>),
    is_serializable: bool,
) -> Result<Option<(Vec<KeyValue>, (Client, Box<Later>))>, Status> {
    let differs = || Status::internal("the range has changed while it was read; read it again");
    while later.bytes > 0 {
        let step = client.for_step();
        let read = |freshness, timeout| {
            let (mut parts, strong) = (later.parts.with(freshness, timeout), step.service.strong());
            async move { Ok((parts.next(strong).await?, parts)) }
        };
        let read = match is_serializable {
            true => client.at_best(read).await,
            false => read(Freshness::Linearizable, None).await,
        };
        let part;
        (part, later.parts) = read.map_err(failure)?;
        let kvs = Vec::from_iter(part.ok_or_else(differs)?.0.records.into_iter().map(key_value));
        if !kvs.is_empty() {
            let left = later.bytes.checked_sub(kvs.iter().map(encoded_bytes).sum());
            later.bytes = left.ok_or_else(differs)?;
            return Ok(Some((kvs, (client, later))));
        }
    }
    Ok(None)
}

fn measure(record: (Bytes, Record)) -> u64 {
    encoded_bytes(&key_value(record))
}

fn encoded_bytes(record: &KeyValue) -> u64 {
    prost::encoding::message::encoded_len(LIST, record) as u64
}
