//! Finds out whether a client's read is stale, so that the web page can point that out.
//!
//! The simulator records each operation with its outcome. A read is stale if it misses a write that another operation,
//! the *witness*, had made or returned before the read began.
//!
//! [`sources`] and [`receipt`] tell which nodes an answer came from.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::{EventualReply, Receipt};
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Mono;
use kv_sim::{Action, OperationRecord, Verb, World};

/// A write that a read should have returned.
#[derive(Clone, Copy)]
pub(crate) enum MissedWrite<'a> {
    Put(&'a Bytes),
    Delete,
}

impl<'a> MissedWrite<'a> {
    /// The write that has left a key with this value, or without one.
    fn leaving(value: Option<&'a Bytes>) -> Self {
        value.map_or(Self::Delete, Self::Put)
    }
}

pub(crate) fn is_read(record: &OperationRecord) -> bool {
    matches!(record.operation.verb(), Verb::Get | Verb::Watch(..))
}

/// The write that a read misses, if any.
///
/// If it misses several, this is the latest one that was acknowledged to its writer. Without such a write, it is the
/// first missed one that an earlier read has returned.
pub(crate) fn missed_write<'a>(
    world: &'a World,
    record: &OperationRecord,
) -> Option<MissedWrite<'a>> {
    if !is_read(record) {
        return None;
    }

    let mut latest_acknowledged = None;
    let mut first_returned = None;
    for witness in world.operations().take_while(|earlier| earlier.number < record.number) {
        let Some(missed) = write_missed_by(record, witness) else { continue };
        if is_rewritten_after_total_loss(world, witness, record) {
            continue;
        }

        if !is_read(witness) {
            latest_acknowledged = Some(missed);
        } else if first_returned.is_none() {
            first_returned = Some(missed);
        }
    }
    latest_acknowledged.or(first_returned)
}

/// Whether all disks were wiped after the `witness` had ended, and the read reflects a write that began even later.
///
/// Such a write belongs to a new cluster, so its version says nothing about the old one. It is the latest all the same.
fn is_rewritten_after_total_loss(
    world: &World,
    witness: &OperationRecord,
    read: &OperationRecord,
) -> bool {
    let Some((witness_ended, _)) = witness.outcome else { return false };
    let Some(lost_at) = total_loss_after(world, witness_ended) else { return false };

    let mut later_writes = world.operations().filter(|write| {
        let is_confirmed = matches!(write.outcome, Some((ended, Ok(_))) if ended <= read.called);
        let has_same_key = write.operation.key() == read.operation.key();
        is_confirmed && has_same_key && !is_read(write) && write.called >= lost_at
    });
    later_writes.any(|write| write_missed_by(read, write).is_none())
}

/// The first time by which every node has been wiped since `start`.
fn total_loss_after(world: &World, start: Mono) -> Option<Mono> {
    let mut wiped = BTreeSet::new();
    for timed in world.actions().iter().filter(|timed| timed.at >= start) {
        let Action::Wipe { node } = timed.action else { continue };
        wiped.insert(node);
        if wiped.len() == usize::from(world.nodes()) {
            return Some(timed.at);
        }
    }
    None
}

/// Whether a read has returned what a write would have given it: the same value, or nothing for a delete.
pub(crate) fn has_returned(read: &OperationRecord, written: MissedWrite<'_>) -> bool {
    let values = values_read(read);
    match written {
        MissedWrite::Put(value) => values.contains(&value),
        MissedWrite::Delete => values.is_empty(),
    }
}

/// For a lesson in which each key is a post in a chat: whether a client that reads a post has already seen a comment on
/// that post. A comment is any write whose author had read the post before.
///
/// For example, Bob reads Ann's post and writes a comment. If Carol has read that comment and now reads the post, the
/// result is true.
pub(crate) fn has_seen_comment(world: &World, read: &OperationRecord) -> bool {
    // The earlier reads of the client that made `later`, without those that found nothing.
    let reads_before = |later: &OperationRecord| -> Vec<&OperationRecord> {
        world
            .operations()
            .filter(|earlier| earlier.number < later.number && earlier.client == later.client)
            .filter(|earlier| !values_read(earlier).is_empty())
            .collect()
    };

    let earlier_reads = reads_before(read);
    let post = read.operation.key();
    world.operations().any(|write| {
        let Some(value) = write.operation.value() else { return false };
        let is_seen = earlier_reads.iter().any(|seen| values_read(seen).contains(&value));
        let is_comment = || reads_before(write).iter().any(|seen| seen.operation.key() == post);
        is_seen && is_comment()
    })
}

/// The values that a read has returned.
fn values_read(record: &OperationRecord) -> Vec<&Bytes> {
    match &record.outcome {
        Some((_, Ok(Reply::Eventual(EventualReply::Read { values, .. })))) => {
            values.iter().map(|sibling| &sibling.value).collect()
        }
        Some((_, Ok(Reply::Causal(CausalReply::Key(reply))))) if is_read(record) => {
            reply.version.iter().filter_map(|version| version.value.as_ref()).collect()
        }
        Some((_, Ok(Reply::Strong(StrongReply::Value { record, .. })))) => {
            record.iter().map(|record| &record.value).collect()
        }
        _ => Vec::new(),
    }
}

/// Whether a read lacks a write that the `witness` had made or seen before that read began.
pub(crate) fn misses(world: &World, read: &OperationRecord, witness: &OperationRecord) -> bool {
    write_missed_by(read, witness).is_some() && !is_rewritten_after_total_loss(world, witness, read)
}

/// The write that a read lacks, although the `witness` had made or seen it before that read began.
fn write_missed_by<'a>(
    read: &OperationRecord,
    witness: &'a OperationRecord,
) -> Option<MissedWrite<'a>> {
    if witness.operation.key() != read.operation.key() {
        return None;
    }

    let Some((_, Ok(answer))) = &read.outcome else { return None };
    let Some((witness_ended, Ok(reply))) = &witness.outcome else { return None };
    // A read may rightly miss an operation that was still running when the read began.
    if *witness_ended > read.called {
        return None;
    }
    write_missing_from(answer, reply, witness)
}

/// The write that `answer` lacks, although `earlier`, the reply to the `witness`, shows it. Each keyspace has its own
/// test: whether the context covers the write's dot, which version ranks higher, or which revision is later.
fn write_missing_from<'a>(
    answer: &Reply,
    earlier: &'a Reply,
    witness: &'a OperationRecord,
) -> Option<MissedWrite<'a>> {
    match (answer, earlier) {
        (Reply::Eventual(EventualReply::Read { context, .. }), Reply::Eventual(earlier)) => {
            match earlier {
                EventualReply::Written { dot, .. } if !context.covers(*dot) => {
                    Some(MissedWrite::leaving(witness.operation.value()))
                }
                EventualReply::Read { values, .. } => {
                    let missed = values.iter().find(|sibling| !context.covers(sibling.dot))?;
                    Some(MissedWrite::Put(&missed.value))
                }
                _ => None,
            }
        }
        (Reply::Causal(CausalReply::Key(answer)), Reply::Causal(CausalReply::Key(earlier))) => {
            let version = earlier.version.as_ref()?;
            let is_older = match &answer.version {
                Some(answered) => answered.rank() < version.rank(),
                // The read has found no value. That is right if a later delete has removed the value, and its tombstone
                // is gone. So only a put counts as missed, and only if the read's context does not cover it.
                None => !answer.context.writes.covers(version.dot) && version.value.is_some(),
            };
            if is_older { Some(MissedWrite::leaving(version.value.as_ref())) } else { None }
        }
        (
            Reply::Strong(StrongReply::Value { revision: seen, .. }),
            Reply::Strong(StrongReply::Written { revision, .. }),
        ) if seen < revision => Some(MissedWrite::leaving(witness.operation.value())),
        _ => None,
    }
}

/// The nodes whose replies made up the answer to an eventual or causal operation.
pub(crate) fn sources(record: &OperationRecord) -> Vec<NodeId> {
    match &record.outcome {
        Some((_, Ok(Reply::Causal(CausalReply::Key(reply))))) => vec![reply.replica],
        _ => receipt(record).map_or_else(Vec::new, |receipt| receipt.acknowledged.clone()),
    }
}

/// The receipt of an eventual read or write, which lists the nodes that formed its quorum.
pub(crate) fn receipt(record: &OperationRecord) -> Option<&Receipt> {
    match &record.outcome {
        Some((
            _,
            Ok(Reply::Eventual(
                EventualReply::Read { receipt, .. } | EventualReply::Written { receipt, .. },
            )),
        )) => Some(receipt),
        _ => None,
    }
}
