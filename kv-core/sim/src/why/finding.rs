//! What a client was told, and whether anything is wrong with that.

use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections;
use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::{EventualReply, Receipt};
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Mono;
use kv_core::model::version::Dot;
use kv_core::text;

use super::listed;
use crate::{CausalOperation, ClientOperation, OperationRecord, World};

/// What is wrong with an answer, if anything.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Finding {
    /// Nothing is wrong.
    Fine,
    /// There is no answer yet.
    Waiting,
    /// The answer misses a write that some client knew of before the request was sent.
    Old,
    /// The request changed nothing.
    Refused,
    /// The client cannot know whether its request was carried out.
    Unknown,
    /// The answer took longer than any does on the network that the run began with.
    Late,
}

/// The most messages that an answer waits for in a row: a round trip each to forward, read, repair and write.
const HOPS_MAX: u64 = 8;

/// What is wrong with the answer to an operation of this world.
#[must_use]
pub fn finding(world: &World, record: &OperationRecord) -> Finding {
    match &record.outcome {
        None => Finding::Waiting,
        Some((_, Err(RequestError::Unknown(_)))) => Finding::Unknown,
        Some((_, Err(_) | Ok(Reply::Strong(StrongReply::Unmet { .. })))) => Finding::Refused,
        Some(_) if missed_write(world, record).is_some() => Finding::Old,
        Some(_) if is_overdue(world, record) => Finding::Late,
        Some(_) => Finding::Fine,
    }
}

/// Whether an answer was late, or will be if it still comes.
pub(crate) fn is_overdue(world: &World, record: &OperationRecord) -> bool {
    let hop = world.config().network.latency_max.0 + world.config().sync.0;
    let end = record.outcome.as_ref().map_or_else(|| world.now(), |(at, _)| *at);
    (end - record.called).0 > HOPS_MAX * hop
}

/// What a client was told, in a word or two, such as "milk" or "saved". `None` while it waits.
#[must_use]
pub fn answer(record: &OperationRecord) -> Option<String> {
    Some(match &record.outcome.as_ref()?.1 {
        Ok(Reply::Eventual(EventualReply::Read { values, .. })) if !values.is_empty() => {
            let mut texts: Vec<_> = values.iter().map(|one| text::of_bytes(&one.value)).collect();
            collections::sort(&mut texts);
            listed(&texts)
        }
        Ok(Reply::Strong(StrongReply::Value { record: Some(found), .. })) => {
            text::of_bytes(&found.value)
        }
        Ok(
            Reply::Eventual(EventualReply::Read { .. }) | Reply::Strong(StrongReply::Value { .. }),
        ) => "nothing".into(),
        Ok(Reply::Causal(CausalReply::Key(reply)))
            if matches!(record.operation, ClientOperation::Causal(CausalOperation::Get { .. })) =>
        {
            reply.value().map_or_else(|| "nothing".into(), |value| text::of_bytes(value))
        }
        Err(RequestError::Unknown(_)) => "no answer".into(),
        Err(_) | Ok(Reply::Strong(StrongReply::Unmet { .. })) => "refused".into(),
        Ok(_) if record.operation.value().is_some() => "saved".into(),
        Ok(_) => "deleted".into(),
    })
}

/// A write that an answer should have included.
pub(super) struct MissedWrite<'a> {
    pub(super) dot: Dot,
    /// `None` for a delete.
    pub(super) value: Option<&'a Bytes>,
    /// The write itself, or a read that returned it.
    pub(super) witness: &'a OperationRecord,
    /// When the witness was answered.
    pub(super) known: Mono,
    /// The receipt of the witness.
    pub(super) receipt: &'a Receipt,
}

/// The latest acknowledged write that an answer misses, or else one that an earlier read has returned.
pub(super) fn missed_write<'a>(
    world: &'a World,
    record: &OperationRecord,
) -> Option<MissedWrite<'a>> {
    let seen = match &record.outcome {
        Some((_, Ok(Reply::Eventual(EventualReply::Read { context, .. })))) => context,
        Some((_, Ok(Reply::Eventual(EventualReply::Written { context, .. }))))
            if !record.by_context =>
        {
            context
        }
        _ => return None,
    };
    let (mut written, mut read) = (None, None);
    for witness in world.operations() {
        let Some((known, Ok(reply))) = &witness.outcome else { continue };
        if *known >= record.called || witness.operation.key() != record.operation.key() {
            continue;
        }
        let missed =
            |dot, value, receipt| MissedWrite { dot, value, witness, known: *known, receipt };
        match reply {
            Reply::Eventual(EventualReply::Written { dot, receipt, .. }) if !seen.covers(*dot) => {
                written = Some(missed(*dot, witness.operation.value(), receipt));
            }
            Reply::Eventual(EventualReply::Read { values, receipt, .. }) if read.is_none() => {
                let unseen = values.iter().find(|one| !seen.covers(one.dot));
                read = unseen.map(|one| missed(one.dot, Some(&one.value), receipt));
            }
            _ => {}
        }
    }
    written.or(read)
}

/// The receipt of an operation that a quorum has answered.
pub(super) fn receipt(record: &OperationRecord) -> Option<&Receipt> {
    match &record.outcome {
        Some((
            _,
            Ok(
                Reply::Eventual(EventualReply::Read { receipt, .. })
                | Reply::Eventual(EventualReply::Written { receipt, .. }),
            ),
        )) => Some(receipt),
        _ => None,
    }
}
