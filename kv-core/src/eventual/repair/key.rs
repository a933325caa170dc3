//! Restoring: a replica that cannot read a key on its damaged disk gets it back from the other replicas.
//!
//! A replica that cannot read a key asks all other nodes that reads count. When every one of them has
//! answered, it writes the merged result. Only all of them together know as much as it once did,
//! whatever the quorums were. Until then it refuses to store the key, so it confirms nothing that their
//! answers could lack. If it can read the key again in between and has written it, the answers are void.
//! Coordinators that ask for the key meanwhile wait until it is restored, or until they time out.
//!
//! Meanwhile, the whole partition is examined and recovered in the background ([`super::partition`]).

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::eventual::operation::{Intent, Operation, Phase};
use crate::eventual::partition_clock::PartitionClocks;
use crate::eventual::replica::Changes;
use crate::eventual::{Env, Eventual, object_key};
use crate::hash;
use crate::model::event::EventKind;
use crate::model::id::{Epoch, LogPosition, NodeId, PartitionId};
use crate::model::message::CorrelationId;
use crate::model::message::eventual::Refusal;
use crate::model::request::Room;
use crate::model::request::eventual::{EventualRequest, QuorumOptions};
use crate::model::version::Object;
use crate::requests::Origin;
use crate::storage::disk::Disk;

/// A key that is being restored.
#[derive(Clone, Debug)]
pub(crate) struct Restoring {
    /// The operation that asks the other replicas.
    pub(crate) correlation: CorrelationId,
    /// The coordinators that wait for the key, with the correlation id and the epoch of each request.
    waiting: Vec<(NodeId, CorrelationId, Epoch)>,
}

/// The maximum number of keys that are restored at a time.
const RESTORING_MAX: usize = 64;

/// The maximum number of requests that wait for one of them.
const WAITING_MAX: usize = 64;

impl Eventual {
    /// Starts to restore a key that this node should hold but cannot read, unless that is in progress.
    pub(crate) fn restore<D: Disk>(&mut self, env: &mut Env<'_, D>, key: &Bytes) {
        if self.restoring.contains_key(key) || self.restoring.len() >= RESTORING_MAX {
            return;
        }
        let request = EventualRequest::Get { key: key.clone(), options: QuorumOptions::default() };
        let Ok(mut operation) =
            Operation::new(env, self.me, Origin::Nobody, &request, None, Room::ANY)
        else {
            return;
        };
        operation.intent = Intent::Restore;
        self.trees.rebuild(operation.partition);
        let correlation = self.operations.new_correlation();
        self.restoring.insert(key.clone(), Restoring { correlation, waiting: Vec::new() });
        self.operations.insert(correlation, Box::new(operation));
        self.begin_read(env, correlation);
    }

    /// Lets a coordinator wait for a key that is being restored. Returns false if it cannot wait.
    pub(crate) fn wait_for_restore(
        &mut self,
        key: &Bytes,
        from: NodeId,
        correlation: CorrelationId,
        epoch: Epoch,
    ) -> bool {
        let Some(restoring) = self.restoring.get_mut(key) else { return false };
        let may_wait = restoring.waiting.len() < WAITING_MAX;
        if may_wait {
            restoring.waiting.push((from, correlation, epoch));
        }
        may_wait
    }

    /// Voids the answers for a key that this node has written since, because they may lack that write.
    pub(crate) fn cancel_restore(&mut self, key: &Bytes) {
        self.restoring.remove(key);
    }

    /// Writes the merged answers of all other replicas.
    pub(in crate::eventual) fn end_restore<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        correlation: CorrelationId,
        merged: &Object,
    ) {
        let Some(operation) = self.operations.get(&correlation) else { return };
        let (key, partition) = (operation.key.clone(), operation.partition);
        let restoring =
            self.restoring.get(&key).filter(|restoring| restoring.correlation == correlation);
        let waiting = restoring.map(|restoring| restoring.waiting.clone());
        self.forget(correlation);
        let Some(waiting) = waiting else { return };
        let stored = match Self::load(env, partition, &key) {
            Ok(_) => self.store_merged(env, &[(key.clone(), merged.clone())]),
            Err(_) => self.replace_damaged(env, partition, &key, merged),
        };
        if stored.is_err() {
            return; // The disk is full. The next request for the key starts again.
        }
        for (from, correlation, epoch) in waiting {
            self.on_fetch(env, from, correlation, epoch, &key, (Some(Room::ANY), None));
        }
        self.resume_reads(env, &key);
    }

    /// Writes an object in place of one that cannot be read. That one may have contained writes that nobody
    /// else has, so this node no longer claims to have seen the whole partition.
    fn replace_damaged<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        partition: PartitionId,
        key: &Bytes,
        object: &Object,
    ) -> Result<LogPosition, Refusal> {
        let mut changes = Changes::default();
        let store_key = object_key(partition, key);
        match *object == Object::default() {
            // A removal is written as well, because a key that cannot be read is not known to be absent.
            true => changes.batch.remove(store_key),
            false => changes.batch.put_record(store_key, object),
        }
        PartitionClocks::remove(partition, &mut changes.batch);
        self.counters.renew(partition, &mut changes.batch);
        env.out.event(EventKind::Repaired { replica: self.me, key: hash::of(key) });
        let at = self.write_objects(env, &changes)?;
        self.feed.push(env, key);
        self.clocks.forget(partition);
        self.counters.confirm_renewal(partition);
        self.trees.rebuild(partition);
        Ok(at)
    }

    /// Continues the reads of this node that lack its own copy of a key.
    fn resume_reads<D: Disk>(&mut self, env: &mut Env<'_, D>, key: &Bytes) {
        let lacks_own_copy = |operation: &Operation| {
            operation.key == *key
                && !operation.answered
                && matches!(operation.phase, Phase::Read)
                && !matches!(operation.intent, Intent::Restore)
                && operation.nodes_asked().any(|node| node == self.me)
                && !operation.answers.contains(self.me)
        };
        for correlation in self.operations.select(|operation| lacks_own_copy(operation)) {
            let Some(operation) = self.operations.get(&correlation) else { continue };
            let Ok(found) = Self::load(env, operation.partition, key) else { return };
            self.answer_from_own_copy(correlation, found);
            self.check_read(env, correlation);
        }
    }
}
