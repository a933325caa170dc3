//! Deletes the values whose lifetime has ended. The background repairs call [`delete_expired`] in small steps.
//!
//! A value carries the time at which it ends, so every node hides it from then on, even if it can reach no other node.
//! Later, the first owner that can be reached deletes the value, like a client that reads the key and then deletes what
//! it has read. So writes that this owner has not seen survive, and the tombstone is removed like any other.
//!
//! A key may also have a sibling that has not expired. A delete would then be shown to clients as a conflict with that
//! sibling. So the owner only drops the expired value from its own copy, whose version vector then says that the value
//! was replaced. Hints or anti-entropy bring that copy to the other owners.
//!
//! Lifetimes are compared with the time that the members agree on, so one wrong clock expires nothing early. With
//! too few members for that, each node [notices the jumps](crate::peers::clock_jumps) of its own clock. The Merkle
//! tree of each partition lists the keys that expire, so no step has to search the store.

use alloc::vec::Vec;

use bytes::Bytes;

use crate::eventual::Env;
use crate::eventual::coordinator::Coordinator;
use crate::eventual::objects::{load, poll_keys};
use crate::eventual::replica::Replica;
use crate::model::id::PartitionId;
use crate::model::limit::Limit;
use crate::model::request::ReplyLimit;
use crate::model::request::eventual::{Basis, EventualRequest, QuorumOptions};
use crate::model::settings::Setting;
use crate::model::time::{ExpiryTime, Micros};
use crate::model::version::Context;
use crate::requests::Origin;
use crate::storage::Waits;

/// How long after its end a value is deleted. Until then, a node whose clock is slow still returns it.
const GRACE_PERIOD: Micros = Micros::from_millis(10_000);

/// How many keys to delete in one step.
const KEYS_PER_STEP: Limit = Limit { usual: 64, lowest: 1 };

/// Deletes some of the values that have expired. Returns whether there may be more.
pub(super) fn delete_expired(
    env: &mut Env<'_>,
    replica: &mut Replica,
    coordinator: &mut Coordinator,
    waits: &mut Waits,
) -> bool {
    // There is no certain time until this node has compared its wall clock with those of the others.
    let Some(now) = env.certain_time() else { return false };
    let cutoff = now.before(GRACE_PERIOD);
    let expired = choose_expired(env, replica, cutoff);

    // A tree remembers only a limited number of expiring keys. If one that it has left out may have expired, the tree
    // is built again to find that key.
    let trees_to_rebuild: Vec<PartitionId> = replica
        .trees()
        .iter()
        .filter(|(_, tree)| tree.needs_rebuild_for_expiry(cutoff.agreed))
        .map(|(partition, _)| partition)
        .collect();
    for partition in trees_to_rebuild {
        replica.rebuild_tree(partition);
    }

    // If the keys must first be fetched from the disk, the next step tries again.
    if poll_keys(env, expired.iter().map(|(_, key)| key), waits).is_pending() {
        return true;
    }
    for (partition, key) in &expired {
        remove_expired(env, replica, coordinator, *partition, key, cutoff);
    }

    let was_full_step = expired.len() == env.settings.limit(KEYS_PER_STEP);
    if !was_full_step {
        return false;
    }

    // If the first key could not be deleted, for example because the disk is full, the next step would fail in the same
    // way. So stop until the next round of repairs.
    let first_remains = expired.first().is_some_and(|(partition, first)| {
        let tree = replica.trees().get(*partition);
        tree.is_some_and(|tree| tree.expired(cutoff).any(|key| key == first))
    });
    !first_remains
}

/// The expired keys for one step, from the partitions in which this node is the first reachable owner and a write
/// quorum is reachable.
fn choose_expired(
    env: &Env<'_>,
    replica: &Replica,
    cutoff: ExpiryTime<'_>,
) -> Vec<(PartitionId, Bytes)> {
    let write_quorum = env.settings.get(Setting::WriteQuorum);
    let mut expired = Vec::new();

    // Most partitions have no expired keys, so their owners need not be computed.
    let trees = replica.trees().iter().filter(|(_, tree)| tree.expired(cutoff).next().is_some());
    for (partition, tree) in trees {
        let mut owners = env.layout.serving_owners(partition);
        let needed = write_quorum.min(owners.len() as u64);
        owners.retain(|owner| env.peers.reachable().contains(owner));
        let is_first_reachable_owner = owners.first() == Some(&replica.id());
        let has_write_quorum = owners.len() as u64 >= needed;
        if is_first_reachable_owner && has_write_quorum {
            let keys = tree.expired(cutoff).take(env.settings.limit(KEYS_PER_STEP) - expired.len());
            expired.extend(keys.map(|key| (partition, key.clone())));
        }
        if expired.len() == env.settings.limit(KEYS_PER_STEP) {
            break;
        }
    }
    expired
}

/// Removes the values of one key that have ended by `cutoff`. After a failure, a later step tries again.
fn remove_expired(
    env: &mut Env<'_>,
    replica: &mut Replica,
    coordinator: &mut Coordinator,
    partition: PartitionId,
    key: &Bytes,
    cutoff: ExpiryTime<'_>,
) {
    let Ok(Some((stored, _))) = load(env, partition, key) else { return };
    let mut unexpired = stored.clone();
    unexpired.drop_expired(cutoff);

    // If no value is left, the key is deleted as by a client. The context names the stored values, so the delete
    // replaces only those. Nobody waits for the reply.
    if !unexpired.is_live() {
        let basis = Basis::Context(Context::of(key, stored.clock().clone()));
        let options = QuorumOptions::default();
        let delete = EventualRequest::Delete { key: key.clone(), basis, options };
        coordinator.with(env, replica).start(Origin::Nobody, delete, ReplyLimit::ANY);
        return;
    }

    // Otherwise this node drops the expired values from its copy, and hints bring that to the other owners.
    if replica.store_unexpired(env, partition, key, &stored, &unexpired).is_ok() {
        for owner in env.layout.writers(partition) {
            if owner != replica.id() {
                coordinator.hints.remember(env, owner, partition, core::slice::from_ref(key));
            }
        }
    }
}
