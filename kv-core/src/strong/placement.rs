//! Which shards this node holds, and who votes in their Raft groups.
//!
//! The layout assigns each shard to some members, its *holders*. The shard's leader changes the membership of the Raft
//! group until exactly these members vote. It then reports that the placement has *settled*. A node that is assigned a
//! shard starts with an empty log and installs a snapshot. A node that is no longer assigned a shard deletes its copy
//! once the group no longer needs it. This file also opens the stored shards at startup, and creates those of a new
//! cluster.
//!
//! - The *promises* of a replica are what others rely on, such as its term and its vote. They outlast a deleted copy.
//! - The *stream* of a copy is a random number, under which the store records how much of its state is durable.
//! - An *era* is the period since a shard was last recovered from a [lost majority](lost_majority).
//! - In a *review*, each leader compares the voters of its group with the holders of the shard, and starts a change.

pub(super) mod limits;
pub(super) mod lost_majority;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use self::lost_majority::is_outdated;
use super::Env;
use super::requests::Requests;
use super::shard::{Shards, commits, state_location};
use crate::format;
use crate::format::keys::{PROMISES, PROMISES_END};
use crate::model::error::ReadFault;
use crate::model::event::EventKind;
use crate::model::id::{Epoch, GroupId, LogPosition, Replica, ShardId, Term};
use crate::model::message::raft::{EntryId, Membership};
use crate::model::ring::layout::FOUNDED_AT;
use crate::raft::{Group, OpenError, Opened, Promises, RaftEvent};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store};

/// The founder's log of a new shard begins after this entry. No log contains the entry, so the leader cannot send it,
/// and every further replica has to begin with a snapshot.
const FOUNDING_ENTRY: EntryId = EntryId { term: Term(1), index: FOUNDED_AT };

/// A new shard on this node. It is added once its first record is written.
#[derive(Debug)]
pub struct NewShard {
    group: Group,
    stream: u64,
}

impl NewShard {
    /// Writes the shard's Raft group together with a batch. Returns false if the disk refuses that.
    fn write(&mut self, env: &mut Env<'_>, mut batch: Batch) -> bool {
        self.group.write(&mut batch);
        let Ok(at) = env.store.apply_always(&batch, env.disk) else { return false };
        self.group.written(at);
        true
    }
}

/// Adds and removes the [`Shards`] of this node, so that they follow the layout.
#[derive(Clone, Debug, Default)]
pub(super) struct Placement {
    /// For the shards that this node has left, what their replicas had promised.
    promises: BTreeMap<ShardId, Promises>,
    /// Whether the leaders of shards must review who votes in their groups.
    review_due: bool,
    /// The shards whose Raft groups have removed this node, according to other replicas.
    dismissed: BTreeSet<ShardId>,
}

impl Placement {
    /// Opens the shards that are in the store, and returns their Raft groups, which `start` makes of the stored logs.
    /// A shard whose state is missing or unreadable waits for a snapshot.
    pub(super) fn open(
        &mut self,
        shards: &mut Shards,
        me: Replica,
        store: &mut Store,
        disk: &dyn Disk,
        mut start: impl FnMut(Opened) -> Group,
    ) -> Result<Vec<Group>, OpenError> {
        self.promises = read_promises(store, disk)?;

        let mut groups = Vec::new();
        for id in Opened::list(store, disk)? {
            let Some(shard) = ShardId::of_group(id) else { continue };
            let opened = Opened::read(id, me, store, disk)?;
            let stream = state_location::stream_of(shard, store, disk)?;
            let mut opened = opened.ok_or(OpenError::Malformed("a shard"))?;
            let stream = stream.ok_or(OpenError::Malformed("a shard"))?;
            if let Some(promises) = self.promises.get(&shard) {
                // This node has held the shard before, and is still bound by what it promised then.
                opened.keep(*promises);
            }

            // The state is complete if it can be read, and reaches the point from which the Raft log continues.
            let is_in_tables = state_location::has_state_in_tables(&opened, stream, store);
            let is_only_replica = opened.log().membership().is_sole_voter(me);
            let is_complete = match shards.add(shard, stream, store, disk) {
                Ok(()) => is_in_tables,
                // Another replica can replace a state that is unreadable here.
                Err(_) if !is_only_replica => false,
                Err(ReadFault::Unreadable(fault)) => return Err(fault.into()),
                Err(ReadFault::Undecodable(what)) => return Err(OpenError::Malformed(what)),
            };

            // If the chunks of a received snapshot are still stored, a missing state can be installed from them.
            let is_installing = opened.installed().is_some();
            let mut group = start(opened);
            if is_complete {
                let applied = shards.get(shard).map(|replica| replica.state().applied());
                group.resume_at(applied.unwrap_or_default());
                // Entries without a command leave no trace in the stored state. So the log may begin after the last
                // entry that the state knows of, and the state must skip the entries in between.
                if !is_installing && FOUNDED_AT < group.applied() {
                    shards.skip_to(shard, group.applied());
                }
                // Begin with the commit index that was last stored, without waiting for a leader to name it.
                let stored_commit = commits::noted(shard, store, disk);
                group.resume_commit(stored_commit);
            } else {
                shards.add_without_state(shard, stream);
                // Without stored chunks, the state must come from another replica.
                if !is_installing {
                    group.request_snapshot();
                    shards.damage.mark(shard);
                }
            }
            groups.push(group);
        }
        Ok(groups)
    }

    /// Creates the shards that the layout newly assigns to this node, and follows the new eras of recovered shards.
    pub(super) fn follow_layout(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
    ) {
        if !env.layout.is_member(env.me.node, env.me.incarnation) {
            return;
        }

        for shard in (0..env.layout.shards.len() as u32).map(ShardId) {
            self.follow_era(env, shards, requests, shard);

            let is_missing =
                is_assigned_here(env, shard) && env.groups.get(shard.group()).is_none();
            if is_missing {
                let no_base = EntryId::default();
                let leave_unchanged = |_: &mut Group| ();
                let is_created = self.create_copy(env, shards, shard, no_base, leave_unchanged);
                if !is_created {
                    // The disk is full. This is tried again with the next layout or timer.
                    return;
                }
            }
        }
        self.review_due = true;
    }

    /// Creates an empty replica in the current era, whose log begins after `base`. `prepare` may change its group
    /// before that is written. Returns false if the disk refuses it.
    fn create_copy(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        shard: ShardId,
        base: EntryId,
        prepare: impl FnOnce(&mut Group),
    ) -> bool {
        let mut batch = Batch::default();
        Group::remove(shard.group(), &mut batch);
        let mut new = self.empty_copy(env, shard, base, &mut batch);
        prepare(&mut new.group);

        let is_written = new.write(env, batch);
        if is_written {
            shards.add_empty(shard, new.stream);
            env.groups.insert(new.group);
        }
        is_written
    }

    /// Prepares an empty replica whose log begins after `base`. The batch removes the state of any earlier copy, but
    /// not its Raft log.
    fn empty_copy(
        &self,
        env: &mut Env<'_>,
        shard: ShardId,
        base: EntryId,
        batch: &mut Batch,
    ) -> NewShard {
        state_location::remove_state(shard, batch);
        batch.remove(commits::commit_key(shard));

        let no_voters = Membership::default();
        let mut opened =
            Opened::starting_after(shard.group(), env.me, base, no_voters, env.store.end())
                .in_era(env.layout.era_of(shard));
        if let Some(promises) = self.promises.get(&shard) {
            opened.keep(*promises);
        }
        create_shard(env, opened, shard, batch)
    }

    /// Deletes the shards that are no longer assigned to this node and whose groups no longer need it.
    pub(super) fn leave_shards(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
    ) {
        if !env.layout.is_member(env.me.node, env.me.incarnation) {
            return;
        }
        // A node that gets its data back after a lost folder keeps all shards until that refill has ended. The assigned
        // members may have lost their folders, too, and the refill ends only once they are back.
        if env.layout.is_refilling(env.me.node) {
            return;
        }

        let to_leave: Vec<_> = shards.ids().filter(|shard| has_moved_away(env, *shard)).collect();
        for shard in to_leave {
            let Some(group) = env.groups.touch(shard.group()) else { continue };
            let may_still_vote =
                !self.dismissed.contains(&shard) && group.membership().is_voter(group.me());
            if may_still_vote {
                // The entry that removed this node may never have arrived here. So ask the holders that are not voters
                // as far as this node knows. They have joined the group since, and know of that entry. Their answer
                // puts the shard into `dismissed`, and a later call deletes it.
                for holder in env.layout.replicas_of(shard) {
                    if !group.membership().is_voter(holder) {
                        group.ask_whether_removed(holder);
                    }
                }
                continue;
            }

            // What the replica has promised must outlast it, in case the shard returns to this node.
            let promises = group.promises();
            let mut batch = Batch::default();
            batch.put_record([PROMISES, &shard.0.to_be_bytes()].concat(), &promises);
            if env.store.apply_always(&batch, env.disk).is_err() {
                continue;
            }
            self.promises.insert(shard, promises);

            // If a crash restores the shard, the other replicas report again that this node has left.
            self.discard(env, shards, requests, shard);
            env.out.event(EventKind::ShardLeft(shard));
        }
    }

    /// Removes all shards, because this node joins or founds another cluster. The caller writes the batch.
    pub(super) fn forget_shards(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
        batch: &mut Batch,
    ) {
        if !core::mem::take(&mut self.promises).is_empty() {
            batch.remove_range(PROMISES, PROMISES_END);
        }
        for shard in shards.ids().collect::<Vec<_>>() {
            self.forget_shard(env, shards, requests, shard, batch);
        }
    }

    /// Removes a shard from memory, and adds its removal from the store to a batch.
    fn forget_shard(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        requests: &mut Requests,
        shard: ShardId,
        batch: &mut Batch,
    ) {
        Group::remove(shard.group(), batch);
        batch.remove(state_location::stream_key(shard));
        batch.remove(commits::commit_key(shard));
        env.groups.remove(shard.group());
        env.checks.forget(shard.group(), batch);
        state_location::remove_state(shard, batch);
        // Let the store reclaim the space.
        env.store.note_handed_over_range();
        self.dismissed.remove(&shard);

        // The requests that wait at this replica must try another one.
        requests.watches.save_positions(shards, shard);
        let waiting = shards.drop_work(shard, env.store);
        shards.remove(shard);
        for (correlation, failed) in waiting {
            requests.on_failed_attempt(env, shards, correlation, failed, None);
        }
    }

    /// If a review is due, changes the voters of each shard that this node leads to the assigned members. Returns the
    /// shards whose placement has now settled, each with the epoch of that placement.
    pub(super) fn review_voters(
        &mut self,
        env: &mut Env<'_>,
        shards: &Shards,
    ) -> Vec<(ShardId, Epoch)> {
        let mut settled = Vec::new();
        if !core::mem::take(&mut self.review_due) {
            return settled;
        }

        for shard in shards.ids() {
            let Some(group) = env.groups.get(shard.group()) else { continue };
            // A replica from before the latest recovery of its shard must not change the group.
            if !group.is_leader() || is_outdated(env, shard) {
                continue;
            }

            let voters = env.layout.replicas_of(shard);
            let membership = group.membership();
            // The change is complete once the group has left the joint phase, in which old and new voters both decide,
            // and has no learners, which are replicas that still catch up.
            let is_as_assigned = !membership.is_joint()
                && membership.voters == voters
                && membership.learners.is_empty();

            if is_as_assigned {
                if let Some(placement) = env.layout.shards.get(shard.0 as usize)
                    && !placement.settled
                {
                    if group.committed_membership().is_some() {
                        settled.push((shard, placement.since));
                    } else {
                        // The membership is right, but not committed yet, so look again.
                        self.review_due = true;
                    }
                }
            } else if !voters.is_empty()
                && let Some(group) = env.groups.touch(shard.group())
            {
                // If the change is refused now, the next review tries it again.
                let no_learners = BTreeSet::new();
                let _ = group.change(env.now.mono, voters, no_learners);
            }
        }
        settled
    }

    pub(super) fn request_review(&mut self) {
        self.review_due = true;
    }

    pub(super) fn wants_review(&self) -> bool {
        self.review_due
    }

    /// Asks for a review if the leader or the membership of a shard has changed.
    pub(super) fn on_raft_event(&mut self, group: GroupId, event: RaftEvent) {
        let Some(shard) = ShardId::of_group(group) else { return };
        if let RaftEvent::Elected { .. }
        | RaftEvent::Changed { .. }
        | RaftEvent::ChangeFailed
        | RaftEvent::Removed = event
        {
            self.review_due = true;
        }
        if event == RaftEvent::Removed {
            self.dismissed.insert(shard);
        }
    }
}

fn is_assigned_here(env: &Env<'_>, shard: ShardId) -> bool {
    env.layout.holders(shard).any(|node| node == env.me.node)
}

/// Whether a shard is assigned to other members, and that placement has settled. Before it has, an entry that has not
/// arrived here yet may still have made this node a voter.
fn has_moved_away(env: &Env<'_>, shard: ShardId) -> bool {
    let placement = env.layout.shards.get(shard.0 as usize);
    !is_assigned_here(env, shard) && placement.is_some_and(|placement| placement.settled)
}

/// Creates the shards of a cluster that this node founds. The caller writes the batch, then passes the
/// shards to [`Strong::insert_shards`](super::Strong::insert_shards).
pub fn create_shards(env: &mut Env<'_>, batch: &mut Batch) -> Vec<NewShard> {
    let shards = env.layout.shards.len() as u32;
    let create = |shard: ShardId| {
        let voters = Membership::of([env.me]);
        let opened =
            Opened::starting_after(shard.group(), env.me, FOUNDING_ENTRY, voters, env.store.end());
        let mut new = create_shard(env, opened, shard, batch);
        // The founder is the only voter, so it need not wait for an election timeout.
        new.group.campaign(env.now.mono);
        new.group.write(batch);
        new
    };
    (0..shards).map(ShardId).map(create).collect()
}

/// Adds the shards from [`create_shards`], once their batch is written. `at` is the log position after that batch.
pub(super) fn insert_shards(
    env: &mut Env<'_>,
    shards: &mut Shards,
    new: Vec<NewShard>,
    at: LogPosition,
) {
    for NewShard { mut group, stream } in new {
        let Some(shard) = ShardId::of_group(group.id()) else { continue };
        // A new shard is empty, so nothing in it can be unreadable.
        let _ = shards.add(shard, stream, env.store, env.disk);
        group.written(at);
        env.groups.insert(group);
    }
}

/// Creates a new copy of a shard with its own stream, and adds its records to a batch.
fn create_shard(env: &mut Env<'_>, opened: Opened, shard: ShardId, batch: &mut Batch) -> NewShard {
    let stream = state_location::new_stream(shard, env.rng, batch);
    let limits = limits::limits(env.settings, Some(env.layout));
    NewShard { group: Group::open(opened, limits, env.rng.any(), env.now.mono), stream }
}

/// Reads the promises of the shards that this node has left.
fn read_promises(store: &Store, disk: &dyn Disk) -> Result<BTreeMap<ShardId, Promises>, OpenError> {
    let mut all = BTreeMap::new();
    let mut scan = store.scan_prefix(PROMISES, &[]);
    while let Some(item) = scan.next(disk)? {
        let malformed = || OpenError::Malformed("the last vote in a shard");
        let shard = item.key[PROMISES.len()..].try_into().map_err(|_| malformed())?;
        let promises = format::decode(item.value).map_err(|_| malformed())?;
        all.insert(ShardId(u32::from_be_bytes(shard)), promises);
    }
    Ok(all)
}
