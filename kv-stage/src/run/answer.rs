//! Describes the outcome of a client's request for the web page.
//!
//! The page draws a `Word`, a short coloured text such as "saved" or "not sure", on each request and answer that
//! travels between a client and its node. It also prints a `Claim`, a statement such as "the phone saved eggs". An
//! [`Answer`] holds both. It also reveals what the client cannot see: that a read has missed a write, or that a
//! confirmed write is not on disk.

use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Mono;
use kv_sim::{ClientOperation, OperationRecord, Outcome};

use super::answer_anomalies::{
    MissedWrite, has_returned, has_seen_comment, is_read, missed_write, sources,
};
use super::cluster::Cluster;
use super::setup::Extra;
use crate::claim::{Claim, Told};
use crate::scene::{Tone, Word};
use crate::words::{count, joined, text};

/// The outcome of a client's operation, as the stage shows it.
#[derive(Clone)]
pub(crate) struct Answer {
    pub(crate) record: OperationRecord,
    pub(crate) ended: Mono,
    /// The nodes whose replies made up the answer.
    pub(crate) quorum: Vec<u16>,
    /// The answer in a word, such as "saved".
    pub(crate) word: Word,
    /// The answer as a whole statement.
    pub(crate) claim: Claim,
}

impl Answer {
    /// The number of concurrent values that an eventual read has returned.
    pub(crate) fn siblings(&self) -> usize {
        match &self.record.outcome {
            Some((_, Ok(Reply::Eventual(EventualReply::Read { values, .. })))) => values.len(),
            _ => 0,
        }
    }

    /// Describes the outcome of an operation. Returns `None` while there is no outcome.
    pub(crate) fn new(cluster: &Cluster, client: &str, record: &OperationRecord) -> Option<Self> {
        let (ended, outcome) = record.outcome.as_ref()?;
        let quorum = cluster.indices(&sources(record));
        let value = record.operation.value().map(|bytes| text(bytes));
        let mut word = outcome_word(is_read(record), outcome);

        let told = match outcome {
            Err(error) if is_read(record) => Told::ReadFailed(error.clone()),
            Err(error) => Told::WriteFailed { value, error: error.clone() },
            // `Unmet` means that the condition of a conditional write did not hold.
            Ok(Reply::Strong(StrongReply::Unmet { .. })) => Told::TooLate { value },
            Ok(_) if is_read(record) => Told::Read {
                values: word.text.clone(),
                from: if quorum.is_empty() { vec![record.node] } else { quorum.clone() },
                missed: missed_value(cluster, record),
            },
            Ok(_) => Told::Saved {
                value,
                by: quorum.clone(),
                unsynced: nodes_without_durable_copy(cluster, record, &quorum),
            },
        };

        // `outcome_word` sees only the reply. It cannot tell that a write was a delete, or that a read was stale.
        match &told {
            Told::Saved { value: None, .. } => word.text = "deleted".into(),
            Told::Read { missed: Some(_), .. } => word.tone = Tone::Old,
            _ => {}
        }

        let claim = Claim::Answered { client: client.into(), operation: record.number, told };
        Some(Self { record: record.clone(), ended: *ended, quorum, word, claim })
    }
}

/// The write that a stale read should have returned: `Some(Some(value))` for a put, and `Some(None)` for a delete.
/// Returns `None` if the read is good enough.
fn missed_value(cluster: &Cluster, read: &OperationRecord) -> Option<Option<String>> {
    // In a lesson about a chat, a missing post does harm only if the client has already seen a comment on that post.
    if cluster.has(Extra::Chat) && !has_seen_comment(&cluster.world, read) {
        return None;
    }

    let write = missed_write(&cluster.world, read)?;
    // If the same value was saved twice, the older copy is as good as the newer one.
    if has_returned(read, write) {
        return None;
    }

    Some(match write {
        MissedWrite::Put(value) => Some(text(value)),
        MissedWrite::Delete => None,
    })
}

/// Which of these nodes would lose an eventual write if the power failed now.
fn nodes_without_durable_copy(
    cluster: &Cluster,
    record: &OperationRecord,
    nodes: &[u16],
) -> Vec<u16> {
    let Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, .. })))) = &record.outcome else {
        return Vec::new();
    };
    let world = &cluster.world;
    let key = record.operation.key();

    // `is_on_disk` opens the store on the disk, which is slow. So a quicker test comes first: a node that has seen the
    // write, and has synced its log, cannot lose the write.
    let has_synced_write = |node| {
        cluster.is_synced(node)
            && world.node(node).zip(world.disk(node)).is_some_and(|(running, disk)| {
                disk.inspect(|disk| running.inspect().has_seen(key, *dot, disk))
            })
    };

    nodes
        .iter()
        .copied()
        .filter(|node| !has_synced_write(*node) && !world.is_on_disk(*node, key, *dot))
        .collect()
}

/// The word on a request that travels to its node.
pub(crate) fn request_word(operation: &ClientOperation) -> Word {
    match operation.value() {
        Some(value) => Tone::New.word(format!("save {}", text(value))),
        None if operation.name().ends_with("delete") => Tone::New.word("delete"),
        None => Tone::Plain.word(format!("{}?", text(operation.key()))),
    }
}

/// The word on an answer that travels to its client.
pub(crate) fn outcome_word(is_read: bool, outcome: &Outcome) -> Word {
    let value = |bytes: &[u8]| Tone::New.word(text(bytes));
    match outcome {
        Ok(Reply::Eventual(EventualReply::Read { values, .. })) => {
            let mut values: Vec<Word> =
                values.iter().map(|sibling| value(&sibling.value)).collect();
            values.sort_by(|one, other| one.text.cmp(&other.text));
            joined(values)
        }
        Ok(Reply::Strong(StrongReply::Value { record, .. })) => {
            joined(record.iter().map(|found| value(&found.value)).collect())
        }
        Ok(Reply::Causal(CausalReply::Key(reply))) if is_read => {
            joined(reply.value().iter().map(|bytes| value(bytes)).collect())
        }
        Ok(Reply::Strong(StrongReply::Changes { changes, .. })) => {
            Tone::Plain.word(count(changes.len() as u64, "change"))
        }
        Ok(Reply::Strong(StrongReply::Unmet { .. })) => Tone::Failed.word("too late"),
        Ok(_) => Tone::New.word("saved"),
        // A write with an unknown outcome may have taken effect. For a read, that makes no difference.
        Err(RequestError::Unknown(_)) if !is_read => Tone::Failed.word("not sure"),
        Err(_) => Tone::Failed.word("error"),
    }
}
