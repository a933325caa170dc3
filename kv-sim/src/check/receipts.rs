//! Checks the receipts of the `eventual` keyspace: that quorums were real, and that read repair ends.

use alloc::collections::BTreeSet;
use alloc::format;

use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::History;

/// Checks that each answer rests on as many different nodes as its quorum needed.
pub(super) fn check_quorums(run: &Evidence<'_>) -> Option<Violation> {
    run.history.records().find_map(|record| {
        let (at, Ok(reply)) = record.outcome.as_ref()? else { return None };
        let (receipt, found_nothing) = match reply {
            Reply::Eventual(EventualReply::Read { receipt, context, .. }) => {
                (receipt, context.latest().next().is_none())
            }
            Reply::Eventual(EventualReply::Written { receipt, .. }) => (receipt, false),
            _ => return None,
        };
        // Only an owner can tell that a key was never written.
        let counts = |node: &NodeId| !found_nothing || !receipt.stand_ins.contains(node);
        let nodes: BTreeSet<NodeId> = receipt.acknowledged.iter().copied().filter(counts).collect();
        let (counted, needed) = (nodes.len() as u64, receipt.needed);
        (counted < needed).then(|| {
            let (number, operation) = (record.number, &record.operation);
            let text =
                format!("#{number} ({operation}) needed {needed} nodes, but had only {counted}");
            Violation::new(Guarantee::Quorum, [number].into(), *at, text)
        })
    })
}

/// Whether any of the final reads has asked fewer nodes than this.
pub(crate) fn has_asked_fewer(history: &History, final_reads: u64, nodes: u64) -> bool {
    history.records().filter(|record| record.number >= final_reads).any(|record| {
        matches!(&record.outcome, Some((_, Ok(Reply::Eventual(EventualReply::Read { receipt, .. })))) if (receipt.asked.len() as u64) < nodes)
    })
}

/// Checks that the second of the final reads of each key has nothing left to repair.
pub(crate) fn check_repairs_end(history: &History, final_reads: u64) -> Option<Violation> {
    let mut read = BTreeSet::new();
    history.records().filter(|record| record.number >= final_reads).find_map(|record| {
        let (at, Ok(Reply::Eventual(EventualReply::Read { receipt, .. }))) =
            record.outcome.as_ref()?
        else {
            return None;
        };
        let is_second = !read.insert(record.operation.key().clone());
        (is_second && !receipt.repaired.is_empty()).then(|| {
            let (number, operation) = (record.number, &record.operation);
            let text = format!(
                "#{number} ({operation}) had to repair a key that the read before it had repaired"
            );
            Violation::new(Guarantee::Convergence, [number].into(), *at, text)
        })
    })
}
