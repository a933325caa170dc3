//! Checks that the last write of a key is not lost, whatever the quorums were.
//!
//! With sloppy quorums, a read may miss the latest write for a while. But once all nodes are back, every
//! acknowledged write must be there, unless a later one has replaced it. If a write began after all others
//! of its key had ended, none of them can have replaced it.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::operations::OperationRecord;
use crate::testbed::action::Verb;

/// Compares the last write of each key with the final reads.
pub(super) fn check(&Evidence { history, final_reads, .. }: &Evidence<'_>) -> Option<Violation> {
    let mut last: BTreeMap<&Bytes, &OperationRecord> = BTreeMap::new();
    for record in history.records().filter(|record| is_write(record)) {
        let latest = last.entry(record.operation.key()).or_insert(record);
        if latest.called <= record.called {
            *latest = record;
        }
    }
    for other in history.records().filter(|record| is_write(record)) {
        let key = other.operation.key();
        let overlaps = |last: &&OperationRecord| {
            let ended = match &other.outcome {
                // It may still take effect, for example when a paused node resumes.
                None | Some((_, Err(RequestError::Unknown(_)))) => false,
                Some((at, _)) => *at < last.called,
            };
            other.number != last.number && !ended
        };
        if last.get(key).is_some_and(overlaps) {
            last.remove(key);
        }
    }
    history.records().filter(|record| record.number >= final_reads).find_map(|read| {
        let write = last.get(read.operation.key())?;
        let value =
            write.operation.value().filter(|_| matches!(write.outcome, Some((_, Ok(_)))))?;
        let Some((at, Ok(Reply::Eventual(EventualReply::Read { values, .. })))) = &read.outcome
        else {
            return None;
        };
        let is_lost = values.iter().all(|found| found.value != *value);
        is_lost.then(|| {
            let operations = [write.number, read.number].into();
            Violation::new(Guarantee::NoLostWrite, operations, *at, describe(write))
        })
    })
}

fn is_write(record: &OperationRecord) -> bool {
    record.operation.keyspace() == Keyspace::Eventual && *record.operation.verb() != Verb::Get
}

fn describe(write: &OperationRecord) -> String {
    format!("#{} was the last write of its key ({}), but is gone", write.number, write.operation)
}
