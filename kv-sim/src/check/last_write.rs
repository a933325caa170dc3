//! Checks that the last write of a key in `eventual` is not lost, whatever the quorums were.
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
use crate::clients::history::History;
use crate::clients::operations::OperationRecord;
use crate::testbed::action::Verb;

/// Compares the last write of each key with the final reads, which were made after the cluster had recovered.
pub(super) fn check(run: &Evidence<'_>) -> Option<Violation> {
    let last_writes = last_writes(run.history);

    for read in run.history.records().filter(|record| record.number >= run.first_final_read) {
        let Some((at, Ok(Reply::Eventual(EventualReply::Read { values, .. })))) = &read.outcome
        else {
            continue;
        };

        // Only an acknowledged put leaves a value that must be there.
        if let Some(write) = last_writes.get(read.operation.key())
            && is_acknowledged(write)
            && let Some(value) = write.operation.value()
            && values.iter().all(|found| found.value != *value)
        {
            let operations = [write.number, read.number].into();
            return Some(Violation::new(Guarantee::NoLostWrite, operations, *at, describe(write)));
        }
    }
    None
}

/// The write of each key that began after all others had ended, for the keys that have one.
fn last_writes(history: &History) -> BTreeMap<&Bytes, &OperationRecord> {
    let writes = || history.records().filter(|record| is_eventual_write(record));

    // Take the write of each key that began last.
    let mut last_writes = BTreeMap::new();
    for write in writes() {
        let last = last_writes.entry(write.operation.key()).or_insert(write);
        if last.called <= write.called {
            *last = write;
        }
    }

    // Drop it if any other write of the key may have been concurrent.
    for other in writes() {
        let key = other.operation.key();
        if let Some(last) = last_writes.get(key)
            && other.number != last.number
            && !has_ended_before(other, last)
        {
            last_writes.remove(key);
        }
    }
    last_writes
}

fn has_ended_before(write: &OperationRecord, later: &OperationRecord) -> bool {
    match &write.outcome {
        // The write may still take effect, for example when a paused node resumes.
        None | Some((_, Err(RequestError::Unknown(_)))) => false,
        Some((at, _)) => *at < later.called,
    }
}

fn is_acknowledged(write: &OperationRecord) -> bool {
    matches!(write.outcome, Some((_, Ok(_))))
}

fn is_eventual_write(record: &OperationRecord) -> bool {
    record.operation.keyspace() == Keyspace::Eventual && *record.operation.verb() != Verb::Get
}

fn describe(write: &OperationRecord) -> String {
    format!("#{} was the last write of its key ({}), but is gone", write.number, write.operation)
}
