//! Checks the `causal` keyspace after an attack: no write is lost, replicas agree, and no client still waits.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Map;
use kv_core::model::Keyspace;
use kv_core::model::causality::{Version, partition_of};
use kv_core::model::error::RequestError;
use kv_core::model::time::Micros;

use super::{Trial, end_state};
use crate::checker::{Guarantee, Property};
use crate::{Action, ClientOperation};

/// How long a healthy replica may take for a request. A write takes much longer than this to become stable.
const PROMPTLY: Micros = Micros::from_millis(100);

impl Trial {
    /// Checks that a client can write in one shard and then read in another without a wait. A replica that waited
    /// for the other shard would answer only when the write is stable, and never while a node there is down.
    pub(super) fn check_shards_are_independent(&mut self) {
        let replicas = |key: &Bytes| self.world.replicas(Keyspace::Causal, key).first().copied();
        let keys = self.keys(Keyspace::Causal).into_iter();
        let key_on: Map<u16, Bytes> = keys.filter_map(|key| Some((replicas(&key)?, key))).collect();
        let mut shards = key_on.into_iter();
        let (Some(written), Some(read)) = (shards.next(), shards.next()) else { return };
        // Otherwise, the write below could hide that an earlier one was lost.
        if end_state::is_damaged(&self.world) || self.check_causal_replicas().is_err() {
            return;
        }
        let put = ClientOperation::Put { key: written.1, value: Bytes::from_static(b"final") };
        for (node, operation) in [(written.0, put), (read.0, ClientOperation::Get { key: read.1 })]
        {
            self.act(Action::Client { client: Some(0), node, operation: operation.in_causal() });
            self.pass(PROMPTLY);
        }
        let last = self.history.records().last().filter(|record| record.outcome.is_none());
        if let Some(record) = last {
            let problem =
                format!("#{} ({}) waits for another shard", record.number, record.operation);
            self.report_violation(Guarantee::AnswersInTime, problem);
        }
    }

    /// Lets every client read once more with its context, which no replica may keep waiting now.
    pub(super) fn read_with_contexts(&mut self) {
        let records = self.history.covered_by(Property::Causal);
        let last: Map<u16, Bytes> =
            records.filter_map(|it| Some((it.client?, it.operation.key().clone()))).collect();
        for (client, key) in last {
            let (node, operation) =
                (client % self.world.nodes(), ClientOperation::Get { key }.in_causal());
            self.act(Action::Client { client: Some(client), node, operation });
        }
    }

    /// Checks that exactly the replicas of each key store it, that they agree, and that no write which a client
    /// has seen outranks theirs.
    pub(super) fn check_causal_replicas(&self) -> Result<(), (Guarantee, String)> {
        let world = &self.world;
        let Some(layout) = world.view(0).and_then(|view| view.layout) else { return Ok(()) };
        if !layout.causal.is_settled() {
            return Err((Guarantee::Recovery, "the causal shards have not settled".into()));
        }
        let mut winners = Map::new();
        for key in self.keys(Keyspace::Causal) {
            let replicas: Vec<_> = layout.causal.replicas(partition_of(&key)).collect();
            let is_replica = |node: u16| replicas.contains(&world.node_id(node));
            // Each replica removes a tombstone in its own time.
            let stored = |node| {
                world
                    .causal_version(node, &key)
                    .filter(|it| it.value.is_some())
                    .as_ref()
                    .map(Version::rank)
            };
            let winner = (0..world.nodes()).filter_map(stored).max();
            let is_wrong = |node: &u16| {
                // Damage that no read has met yet is found only later, in the background.
                let is_damaged = world.disk(*node).is_some_and(|disk| disk.is_damaged());
                let found = stored(*node);
                found != winner.filter(|_| is_replica(*node)) && !(is_damaged && found.is_none())
            };
            if let Some(node) = (0..world.nodes()).find(is_wrong) {
                let what =
                    if is_replica(node) { "lacks the last write of" } else { "still stores" };
                let problem = format!("n{} {what} causal key {}", node + 1, key.escape_ascii());
                return Err((Guarantee::Convergence, problem));
            }
            winners.insert(key, winner);
        }
        for record in self.history.covered_by(Property::Causal) {
            let Some((version, _)) = record.causal_version() else { continue };
            let is_gone = match winners.get(record.operation.key()).copied().flatten() {
                Some(winner) => version.rank() > winner,
                None => !self.may_be_deleted(record.operation.key(), version),
            };
            if is_gone {
                let problem =
                    format!("the write of #{} ({}) is gone", record.number, record.operation);
                return Err((Guarantee::NoLostWrite, problem));
            }
        }
        Ok(())
    }

    /// Whether a write is a delete, or some delete may have outranked it.
    fn may_be_deleted(&self, key: &Bytes, write: &Version) -> bool {
        let delete = ClientOperation::Delete { key: key.clone() }.in_causal();
        let mut deletes = self.history.records().filter(|record| record.operation == delete);
        deletes.any(|record| match record.causal_version() {
            Some((delete, _)) => write.rank() <= delete.rank(),
            None => matches!(record.outcome, None | Some((_, Err(RequestError::Unknown(_))))),
        })
    }
}
