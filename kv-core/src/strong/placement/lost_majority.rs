//! How a shard goes on after it has lost its majority.
//!
//! An operator starts such a recovery. The layout then gives the shard a new *era*, and names a *survivor*. That
//! replica keeps its whole log, because any entry may have been acknowledged, and becomes the only voter. It then adds
//! the assigned members like any leader. Once they all vote, the era has *settled*.
//!
//! All other replicas of the old era are *outdated*. They serve nothing, and the messages of their era are dropped, so
//! they can never form a majority again. But a second recovery may need an outdated replica. So it is kept until its
//! node has received a whole snapshot of the new era, or until that era has settled.
//!
//! The file also has `report_replicas`, from which a node learns which shards need a recovery, and `first_commands`,
//! which keeps the new era from reusing revisions.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use super::{FOUNDING_ENTRY, Placement};
use crate::format::check::StoppedReplica;
use crate::model::auth::KeyRange;
use crate::model::event::EventKind;
use crate::model::id::{Index, Replica, Revision, ShardId};
use crate::model::message::cluster::ReplicaReport;
use crate::model::message::raft::{EntryId, Membership, RaftMessage};
use crate::model::request::ReplyLimit;
use crate::model::request::strong::{
    Compare, Detail, Lifetime, Operand, Relation, Scope, Step, Transaction,
};
use crate::model::time::{LogTime, Wall};
use crate::raft::Group;
use crate::raft::groups::Groups;
use crate::storage::Batch;
use crate::strong::Env;
use crate::strong::command::{Change, Command};
use crate::strong::requests::Requests;
use crate::strong::shard::Shards;
use crate::strong::state::WorkLimit;

impl Placement {
    /// Passes a message of the leader to a replica that [`must_be_replaced`], which collects a snapshot from such
    /// messages. Once the snapshot is complete, a new replica takes the place of the old one.
    pub(crate) fn replace(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
        shard: ShardId,
        from: Replica,
        message: &RaftMessage,
    ) {
        let Some(old) = env.groups.touch(shard.group()) else { return };
        // Nothing more happens until the snapshot is complete.
        let Some(received) = old.receive_other_history(from, message) else { return };

        let mut batch = Batch::default();
        // The old replica may have been stopped for disagreeing with its group. That must not stop the new one.
        batch.remove(StoppedReplica::key(shard.group()));
        let mut new = self.empty_copy(env, shard, EntryId::default(), &mut batch);

        // The new replica takes over the received snapshot, and is written to the store. If either fails, the leader
        // sends the last chunk again.
        let has_snapshot = new.group.succeed(env.now.mono, received, from, message.clone());
        if has_snapshot && new.write(env, batch) {
            // The batch above has already replaced the old replica in the store, so this batch is never written.
            self.forget_shard(env, shards, requests, shard, &mut Batch::default());
            shards.add_empty(shard, new.stream);
            env.groups.insert(new.group);
        }
    }

    /// Begins the era of the layout if this node is the survivor. Deletes an outdated replica once the era has settled.
    pub(super) fn follow_era(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
        shard: ShardId,
    ) {
        let Some(placement) = env.layout.shards.get(shard.0 as usize) else { return };
        let era_has_settled = placement.survivor.is_none() && placement.settled;
        // A node is *refilling* if it has lost its folder, and is still getting its partitions back. It keeps all its
        // shards until that is over, even outdated ones, because the assigned members may have lost their folders too.
        if era_has_settled && is_outdated(env, shard) && !env.layout.is_refilling(env.me.node) {
            return self.discard(env, shards, requests, shard);
        }

        let era = placement.era;
        let has_begun = env.groups.get(shard.group()).is_some_and(|group| group.era() >= era);
        // The survivor may have begun the era, and then given the shard away. It then has no group, but must not begin
        // the era a second time. `promises` keeps the era and the vote of a replica that has left this node.
        let has_begun_and_left =
            self.promises.get(&shard).is_some_and(|promises| promises.era >= era);
        if is_survivor(env, shard) && !has_begun && !has_begun_and_left {
            self.begin_era(env, shards, requests, shard);
        }
    }

    /// Makes this node the only voter of a shard. Without an intact replica, the shard starts empty.
    fn begin_era(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
        shard: ShardId,
    ) {
        let intact = env.groups.get(shard.group()).filter(|group| has_state(shards, shard, group));
        let is_empty = intact.is_none();
        let commands = first_commands(intact, env.now.wall);
        let era = env.layout.era_of(shard);
        let now = env.now.mono;
        let take_over = |group: &mut Group| group.take_over(now, era, commands);

        if is_empty {
            self.discard(env, shards, requests, shard);
            let is_created = self.create_copy(env, shards, shard, FOUNDING_ENTRY, take_over);
            if !is_created {
                return;
            }
        } else if let Some(group) = env.groups.touch(shard.group()) {
            // Taking over writes the log to the store again, because applied entries may have been trimmed there. The
            // entries whose effects are in tables are not needed for that, so drop them first.
            let stream = shards.get(shard).map(|replica| replica.state().stream());
            let in_tables = stream.and_then(|stream| env.store.flushed_position(stream)).map(Index);
            group.compact_to(in_tables.unwrap_or_default().min(group.applied()));
            take_over(group);
        }

        // Forget any report that the old group has removed this node.
        self.dismissed.remove(&shard);
        env.out.event(EventKind::ShardRecovered { shard, is_empty });
    }

    /// Deletes a replica. If a crash or a full disk undoes that, a later review deletes the replica again.
    pub(super) fn discard(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
        shard: ShardId,
    ) {
        let mut batch = Batch::default();
        self.forget_shard(env, shards, requests, shard, &mut batch);
        let _ = env.store.apply_always(&batch, env.disk);
    }
}

/// Describes the replicas on this node, so that another node can find out which shards have lost their majority.
pub(crate) fn report_replicas(groups: &Groups, shards: &Shards) -> Vec<ReplicaReport> {
    let report = |shard: ShardId| {
        let group = groups.get(shard.group())?;
        // A replica whose committed entries conflict with the leader's reports no voters, and counts as damaged.
        let membership =
            if group.has_conflict() { Membership::default() } else { group.membership().clone() };
        Some(ReplicaReport {
            shard,
            era: group.era(),
            last: group.log().last(),
            membership,
            has_state: has_state(shards, shard, group),
            is_damaged: shards.damage.contains(shard) || group.has_conflict(),
        })
    };
    shards.ids().filter_map(report).collect()
}

/// Whether a replica could serve its shard without getting a snapshot first.
fn has_state(shards: &Shards, shard: ShardId, group: &Group) -> bool {
    let is_intact = shards.get(shard).is_some_and(|replica| !replica.awaits_snapshot());
    Index(0) < group.log().last().index && (is_intact || group.is_installing())
}

/// The commands that begin an era. The first one skips all revisions that the lost majority may have used.
///
/// The others write each key of the survivor's uncommitted entries again, so that it gets a new revision. For example,
/// the survivor has an uncommitted put of `a`, which will get revision 7. The lost majority may have discarded that
/// entry, and written another value of `a` at revision 7. A client that has read that value must not find its revision
/// still current.
pub(crate) fn first_commands(survivor: Option<&Group>, now: Wall) -> Vec<Bytes> {
    let mut keys = BTreeSet::new();
    let mut portion = None;
    if let Some(group) = survivor {
        for bytes in group.uncommitted() {
            let Ok(decoded) = Command::decode_with_limits(bytes) else { continue };
            keys.extend(decoded.command.into_written_keys());
            // A *portion* limits how much of a large delete one entry does, and leaves the rest to later entries. Only
            // an entry with a portion may write a key of a large lease, so the new commands need one if any old command
            // had one.
            portion = portion.or(decoded.portion);
        }
    }

    // The clock of the log never goes back, so a stamp of zero leaves it as it is.
    let encode = |change| {
        Command { stamp: LogTime(0), keeps_history: true, change }
            .encode_with(portion, WorkLimit::USUAL)
    };
    let rewrites = keys.into_iter().map(rewrite);
    core::iter::once(Change::Resume(Revision::usable_clock(now)))
        .chain(rewrites)
        .map(encode)
        .collect()
}

/// Writes a key again as it is, if it exists.
fn rewrite(key: Bytes) -> Change {
    // An absent key has version 0, and a put without a value keeps the old one.
    let exists = Compare {
        keys: KeyRange::of_key(&key),
        relation: Relation::NotEqual,
        operand: Operand::Version(0),
    };
    let put =
        Step::Put { key, value: None, lifetime: Lifetime::Unchanged, previous: Detail::Count };
    let transaction =
        Transaction::branch([exists].into(), Transaction([put].into()), Transaction::default());
    Change::Transact { transaction, scope: Scope::ALL, reply_limit: ReplyLimit::ANY, id: None }
}

/// Whether this node has a replica of a shard from before its last recovery.
pub(crate) fn is_outdated(env: &Env<'_>, shard: ShardId) -> bool {
    let era = env.layout.era_of(shard);
    let was_recovered = era.0 > 0;
    was_recovered && env.groups.get(shard.group()).is_some_and(|group| group.era() < era)
}

/// Whether this node's replica of a shard cannot continue its log, and must be replaced with the leader's snapshot.
pub(crate) fn must_be_replaced(env: &Env<'_>, shard: ShardId) -> bool {
    // The second case is a log that an earlier incarnation of this node has left behind, and whose committed entries
    // conflict with the leader's.
    let has_other_history = is_outdated(env, shard)
        || env.groups.get(shard.group()).is_some_and(Group::has_inherited_conflict);
    has_other_history
        && env.layout.is_member(env.me.node, env.me.incarnation)
        && !is_survivor(env, shard)
}

fn is_survivor(env: &Env<'_>, shard: ShardId) -> bool {
    env.layout.shards.get(shard.0 as usize).is_some_and(|shard| shard.survivor == Some(env.me))
}
