//! Checks the receipts of the `eventual` keyspace: that quorums were real, and that read repair ends.
//!
//! A *receipt* is the part of an answer that says which nodes were asked, which have answered, and which were repaired.
//! Some of those may be *stand-ins*, which serve in place of an owner that is down. The *final reads* come after the
//! cluster has recovered, and read each key more than once. Operations are numbered in order, so the final
//! reads are those from the number `first_final_read` on.

use alloc::collections::BTreeSet;
use alloc::format;

use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::History;
use crate::clients::operations::OperationRecord;

/// Checks that each answer rests on as many different nodes as its quorum needed.
pub(super) fn check_quorums(run: &Evidence<'_>) -> Option<Violation> {
    run.history.records().find_map(check_quorum)
}

fn check_quorum(record: &OperationRecord) -> Option<Violation> {
    // Only a success in `eventual` has a receipt.
    let Some((at, Ok(Reply::Eventual(reply)))) = &record.outcome else { return None };
    let (receipt, found_nothing) = match reply {
        EventualReply::Read { receipt, context, .. } => {
            // An empty context means that the read has seen no write of the key at all.
            (receipt, context.latest().next().is_none())
        }
        EventualReply::Written { receipt, .. } => (receipt, false),
        _ => return None,
    };

    // A stand-in may simply not have the key. Only an owner can tell that a key was never written.
    let is_uninformed = |node: &NodeId| found_nothing && receipt.stand_ins.contains(node);
    let nodes: BTreeSet<NodeId> =
        receipt.acknowledged.iter().copied().filter(|node| !is_uninformed(node)).collect();
    let counted = nodes.len() as u64;
    let needed = receipt.needed;
    if counted >= needed {
        return None;
    }

    let OperationRecord { number, operation, .. } = record;
    let text = format!("#{number} ({operation}) needed {needed} nodes, but had only {counted}");
    Some(Violation::new(Guarantee::Quorum, [*number].into(), *at, text))
}

/// Whether any of the final reads has asked fewer than `nodes` nodes. Such a read cannot repair the replicas that it
/// has left out.
pub(crate) fn has_asked_fewer(history: &History, first_final_read: u64, nodes: u64) -> bool {
    let mut reads = history.records().filter(|record| record.number >= first_final_read);
    reads.any(|read| match &read.outcome {
        Some((_, Ok(Reply::Eventual(EventualReply::Read { receipt, .. })))) => {
            (receipt.asked.len() as u64) < nodes
        }
        _ => false,
    })
}

/// Checks that only the first of the final reads of each key has anything to repair.
pub(crate) fn check_repairs_end(history: &History, first_final_read: u64) -> Option<Violation> {
    let mut keys_read = BTreeSet::new();
    for record in history.records().filter(|record| record.number >= first_final_read) {
        let OperationRecord { number, operation, outcome, .. } = record;
        let Some((at, Ok(Reply::Eventual(EventualReply::Read { receipt, .. })))) = outcome else {
            continue;
        };

        let is_first_read = keys_read.insert(operation.key());
        if !is_first_read && !receipt.repaired.is_empty() {
            let text = format!(
                "#{number} ({operation}) had to repair a key that the read before it had repaired"
            );
            return Some(Violation::new(Guarantee::Convergence, [*number].into(), *at, text));
        }
    }
    None
}
