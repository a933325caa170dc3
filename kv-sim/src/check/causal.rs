//! Checks the `causal` keyspace at the end of a run with faults: no write is lost, and replicas agree.
//!
//! Each write has a *rank*, which orders all writes of its key. The write with the highest rank wins, and in the end
//! every replica must store it. The check first finds the winner of each key on the nodes. Then it compares the winners
//! with the writes that clients have made or read.

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality::{CausalDot, Version, partition_of};
use kv_core::model::error::RequestError;
use kv_core::model::ring::layout::Layout;
use kv_core::model::time::Stamp;

use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::History;
use crate::testbed::Testbed;
use crate::testbed::action::ClientOperation;

/// What [`Version::rank`] returns.
type Rank = (Stamp, CausalDot);

/// Checks that exactly the replicas of each key store it, and that they agree. Also checks that no client has seen a
/// write with a higher rank than the stored one, because such a write would be lost.
pub(crate) fn check(testbed: &Testbed, history: &History) -> Option<Violation> {
    let violation =
        |guarantee, why| Some(Violation::new(guarantee, Vec::new(), testbed.now(), why));
    let layout = testbed.view(0)?.layout?;
    if !layout.causal.is_settled() {
        return violation(Guarantee::Recovery, "the causal shards have not settled".into());
    }

    // The rank of the winning write of each key; `None` if no node stores a value for it.
    let mut winners = BTreeMap::new();
    for key in history.keys(Keyspace::Causal) {
        let winner = (0..testbed.nodes()).filter_map(|node| stored_rank(testbed, node, &key)).max();
        if let Some(problem) = wrong_copy(testbed, &layout, &key, winner) {
            return violation(Guarantee::Convergence, problem);
        }
        winners.insert(key, winner);
    }

    // The guarantee does not cover a write that was lost with the only disk that had it.
    for record in history.covered_in(Keyspace::Causal) {
        // An operation that has failed or found nothing shows no write.
        let Some((version, _)) = record.causal_version() else { continue };
        let is_gone = match winners.get(record.operation.key()).copied().flatten() {
            Some(winner) => version.rank() > winner,
            None => !may_be_deleted(history, record.operation.key(), version),
        };
        if is_gone {
            let problem = format!("the write of #{} ({}) is gone", record.number, record.operation);
            return violation(Guarantee::NoLostWrite, problem);
        }
    }
    None
}

/// The rank of the value that a node stores. Each replica removes a tombstone in its own time, so a tombstone counts as
/// nothing.
fn stored_rank(testbed: &Testbed, node: u16, key: &[u8]) -> Option<Rank> {
    let version = testbed.causal_version(node, key)?;
    if version.value.is_some() { Some(version.rank()) } else { None }
}

/// Describes a replica of the key that does not store the `winner`, or another node that stores the key.
fn wrong_copy(
    testbed: &Testbed,
    layout: &Layout,
    key: &[u8],
    winner: Option<Rank>,
) -> Option<String> {
    let replicas: Vec<_> = layout.causal.replicas(partition_of(key)).collect();
    for node in 0..testbed.nodes() {
        let is_replica = replicas.contains(&testbed.node_id(node));
        let expected = if is_replica { winner } else { None };
        let found = stored_rank(testbed, node, key);

        // A damaged disk may lack a key. The node finds damage that no read has met only later, in the background.
        let is_damaged = testbed.disk(node).is_some_and(|disk| disk.is_damaged());
        let is_excused = is_damaged && found.is_none();
        if found != expected && !is_excused {
            let what = if is_replica { "lacks the last write of" } else { "still stores" };
            return Some(format!("n{} {what} causal key {}", node + 1, key.escape_ascii()));
        }
    }
    None
}

/// Whether the history has a delete that explains why a write is no longer stored. The delete must be the write itself,
/// have a higher rank, or have an unknown outcome and therefore any rank.
fn may_be_deleted(history: &History, key: &Bytes, write: &Version) -> bool {
    let delete = ClientOperation::delete(Keyspace::Causal, key.clone());
    let mut deletes = history.records().filter(|record| record.operation == delete);
    deletes.any(|record| match record.causal_version() {
        Some((delete, _)) => write.rank() <= delete.rank(),
        None => matches!(record.outcome, None | Some((_, Err(RequestError::Unknown(_))))),
    })
}
