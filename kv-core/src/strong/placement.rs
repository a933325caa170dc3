//! Which shards this node holds, and who votes in their Raft groups.
//!
//! The layout assigns each shard to members. The shard's leader changes the membership of the Raft group
//! until exactly these members vote. A node that is assigned a shard starts with an empty log and installs
//! a snapshot. A node that is no longer assigned a shard deletes it once the group no longer needs this
//! node.
//!
//! The store records how much of a shard's state is in tables, under a *stream*: a random number that is
//! drawn for each new copy of the shard. A record about an earlier copy therefore never counts for this
//! one.

use alloc::vec::Vec;

use super::shard::ShardReplica;
use super::{Env, Strong, commits};
use crate::collections::Map;
use crate::format;
use crate::format::keys::{PROMISES, STREAMS};
use crate::format::strong::Stream;
use crate::model::error::ReadFault;
use crate::model::event::EventKind;
use crate::model::id::{Epoch, GroupId, LogPosition, ShardId, Term};
use crate::model::limit::Limit;
use crate::model::memory;
use crate::model::message::raft::{EntryId, Membership};
use crate::model::ring::layout::{FOUNDED_AT, Layout};
use crate::model::settings::{Setting, Settings};
use crate::raft::{Group, Limits, OpenError, Opened, Promises, RaftEvent};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store, Unreadable};

/// The log of a single shard may always reach [`memory::LOGS`] divided by this.
const LOG_SHARES_MAX: usize = 16;

/// How much a command may exceed the maximum size of a value, in bytes: for keys, conditions and names.
const COMMAND_EXTRA: u64 = 1 << 20;

/// The size of the entries in one message, in bytes.
const APPEND_BYTES: Limit = Limit { usual: 256 << 10, lowest: 1 << 10 };

/// How many snapshot chunks travel at once: 4 MiB, as for entries.
const CHUNKS_IN_FLIGHT: u32 = 16;

/// After how many heartbeats unacknowledged chunks are sent again. A round trip may take several.
const CHUNK_PATIENCE: u32 = 5;

/// The timeouts and limits of the shards' Raft groups.
#[must_use]
pub fn limits(settings: &Settings, layout: Option<&Layout>) -> Limits {
    let shards = layout.map_or(1, |layout| layout.shards.len());
    Limits {
        election_timeout: settings.span(Setting::ElectionTimeoutMs),
        heartbeat: settings.span(Setting::RaftHeartbeatMs),
        log_bytes_max: (settings.share(memory::LOGS) / shards.clamp(1, LOG_SHARES_MAX)) as u64,
        command_bytes_max: settings.get(Setting::ValueBytesMax) + COMMAND_EXTRA,
        append_bytes_max: settings.limit(APPEND_BYTES) as u64,
        in_flight_bytes_max: settings.limit(APPEND_BYTES) as u64 * u64::from(CHUNKS_IN_FLIGHT),
        chunks_in_flight: CHUNKS_IN_FLIGHT,
        chunk_patience: CHUNK_PATIENCE,
        may_sleep: layout.is_some_and(|layout| layout.is_large(settings)),
        ..Limits::default()
    }
}

/// A new shard on this node. It is added once its first record is written.
#[derive(Debug)]
pub struct NewShard {
    group: Group,
    stream: u64,
}

impl Strong {
    /// Opens the shards that are in the store.
    pub fn open<D: Disk>(&mut self, env: &mut Env<'_, D>) -> Result<(), OpenError> {
        self.promises = read_promises(env.store, env.disk)?;
        for id in Opened::list(env.store, env.disk)? {
            let Some(shard) = ShardId::of_group(id) else { continue };
            let opened = Opened::read(id, env.me, env.store, env.disk)?;
            let stream = stream_of(shard, env.store, env.disk)?;
            let (Some(mut opened), Some(stream)) = (opened, stream) else {
                return Err(OpenError::Malformed("a shard"));
            };
            if let Some(promises) = self.promises.get(&shard) {
                opened.keep(*promises);
            }
            let is_present = has_state_in_tables(&opened, stream, env.store);
            let is_only_replica = opened.log().membership().1.is_sole_voter(env.me);
            let is_complete = match self.add(shard, stream, env.store, env.disk) {
                // No other replica has the data that this node cannot read.
                Err(ReadFault::Unreadable(fault)) if is_only_replica => return Err(fault.into()),
                Err(ReadFault::Undecodable(what)) if is_only_replica => {
                    return Err(OpenError::Malformed(what));
                }
                added => is_present && added.is_ok(),
            };
            let is_installing = opened.installed().is_some();
            let mut group = open_group(env, opened);
            if is_complete {
                let applied = self.replicas.get(&shard).map(|replica| replica.state.applied());
                group.resume_at(applied.unwrap_or_default());
                group.resume_commit(commits::noted(shard, env.store, env.disk));
            } else {
                let replica = ShardReplica::without_state(shard, stream, self.now);
                self.replicas.insert(shard, replica);
                if !is_installing {
                    group.request_snapshot();
                    self.shards.damaged.insert(shard);
                }
            }
            env.groups.insert(group);
        }
        Ok(())
    }

    /// Creates the shards of a cluster that this node founds. The caller writes the batch, then passes the
    /// shards to [`Self::insert_shards`].
    pub fn create_shards<D: Disk>(&self, env: &mut Env<'_, D>, batch: &mut Batch) -> Vec<NewShard> {
        let first = EntryId { term: Term(1), index: FOUNDED_AT };
        let shards = env.layout.shards.len() as u32;
        let create = |shard: ShardId| {
            let (me, end) = (env.me, env.store.end());
            let opened =
                Opened::starting_after(shard.group(), me, first, Membership::of([me]), end);
            let mut new = create_shard(env, opened, shard, batch);
            new.group.campaign(env.now.mono);
            new.group.write(batch);
            new
        };
        (0..shards).map(ShardId).map(create).collect()
    }

    /// Adds new shards whose first records are in the log, which ended at `at` then.
    pub fn insert_shards<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shards: Vec<NewShard>,
        at: LogPosition,
    ) {
        for NewShard { mut group, stream } in shards {
            let Some(shard) = ShardId::of_group(group.id()) else { continue };
            // A new shard is empty, so nothing in it can be unreadable.
            let _ = self.add(shard, stream, env.store, env.disk);
            group.written(at);
            env.groups.insert(group);
        }
    }

    /// Creates the shards that the layout newly assigns to this node.
    pub fn follow_layout<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        if !env.layout.is_member(env.me.node, env.me.incarnation) {
            return;
        }
        let shards = (0..env.layout.shards.len() as u32).map(ShardId);
        for shard in shards {
            let is_here = env.layout.holders(shard).any(|node| node == env.me.node);
            self.follow_era(env, shard);
            // If the disk is full, this is tried again with the next layout or timer.
            if is_here
                && env.groups.get(shard.group()).is_none()
                && !self.create_copy(env, shard, EntryId::default(), |_| ())
            {
                return;
            }
        }
        self.review_due = true;
    }

    /// Creates an empty replica in the current era, whose log begins after `base`. `prepare` may change its group before
    /// that is written. Returns false if the disk refuses it.
    pub(super) fn create_copy<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        base: EntryId,
        prepare: impl FnOnce(&mut Group),
    ) -> bool {
        let mut batch = Batch::default();
        // The store may still contain data of an earlier copy.
        Self::remove(shard, &mut batch);
        Group::remove(shard.group(), &mut batch);
        batch.remove(commits::commit_key(shard));
        let opened = Opened::starting_after(
            shard.group(),
            env.me,
            base,
            Membership::default(),
            env.store.end(),
        );
        let mut opened = opened.in_era(env.layout.era_of(shard));
        if let Some(promises) = self.promises.get(&shard) {
            opened.keep(*promises);
        }
        let mut new = create_shard(env, opened, shard, &mut batch);
        prepare(&mut new.group);
        new.group.write(&mut batch);
        let written = env.store.apply_always(&batch, env.disk);
        written.map(|at| self.insert_shards(env, Vec::from([new]), at)).is_ok()
    }

    /// Deletes the shards that are no longer assigned to this node and whose groups no longer need it.
    pub fn leave_shards<D: Disk>(&mut self, env: &mut Env<'_, D>) {
        if !env.layout.is_member(env.me.node, env.me.incarnation) {
            return;
        }
        let to_leave = self.replicas.keys().copied().filter(|shard| {
            let is_assigned = env.layout.holders(*shard).any(|node| node == env.me.node);
            // The leader may have given this node a vote in an entry that has not arrived here yet. The
            // group then needs this node until the leader reports that only the assigned members vote.
            let placement = env.layout.shards.get(shard.0 as usize);
            !is_assigned && placement.is_some_and(|placement| placement.settled)
        });
        for shard in to_leave.collect::<Vec<_>>() {
            let Some(group) = env.groups.touch(shard.group()) else { continue };
            if !self.shards.dismissed.contains(&shard) && group.membership().is_voter(group.me()) {
                for holder in env.layout.replicas_of(shard) {
                    if !group.membership().is_voter(holder) {
                        group.ask_whether_removed(holder);
                    }
                }
                continue;
            }
            let (mut batch, promises) = (Batch::default(), group.promises());
            batch.put_record([PROMISES.0, &shard.0.to_be_bytes()].concat(), &promises);
            if env.store.apply_always(&batch, env.disk).is_err() {
                continue;
            }
            self.promises.insert(shard, promises);
            let mut batch = Batch::default();
            self.forget_shard(env, shard, &mut batch);
            // If a crash restores the shard, the other replicas report again that this node has left.
            let _ = env.store.apply_always(&batch, env.disk);
            env.out.event(EventKind::ShardLeft(shard));
        }
    }

    /// Removes all shards, because this node joins or founds another cluster. The caller writes the batch.
    pub fn forget_shards<D: Disk>(&mut self, env: &mut Env<'_, D>, batch: &mut Batch) {
        self.now = env.now.mono;
        if !core::mem::take(&mut self.promises).is_empty() {
            batch.remove_range(PROMISES.0, PROMISES.1);
        }
        for shard in self.replicas.keys().copied().collect::<Vec<_>>() {
            self.forget_shard(env, shard, batch);
        }
    }

    /// Removes a shard from memory, and adds its removal from the store to a batch.
    pub(super) fn forget_shard<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        batch: &mut Batch,
    ) {
        Group::remove(shard.group(), batch);
        batch.remove(stream_key(shard));
        batch.remove(commits::commit_key(shard));
        env.groups.remove(shard.group());
        Self::remove(shard, batch);
        env.store.note_dead_range();
        self.shards.remove(shard);
        self.save_watch_positions(shard);
        if let Some(mut replica) = self.replicas.remove(&shard) {
            replica.transfer.release(env.store);
            for (correlation, in_doubt) in replica.take_waiting() {
                self.on_failed_attempt(env, correlation, in_doubt, None);
            }
        }
    }

    /// As the leader of shards, makes sure that the assigned members vote in their groups. Returns the
    /// shards for which that is newly the case, each with the epoch of its placement.
    pub fn review_voters<D>(&mut self, env: &mut Env<'_, D>) -> Vec<(ShardId, Epoch)> {
        let mut settled = Vec::new();
        if !core::mem::take(&mut self.review_due) {
            return settled;
        }
        for shard in self.replicas.keys() {
            let group = env.groups.get(shard.group()).filter(|group| group.is_leader());
            let Some(group) = group.filter(|_| !super::era::is_outdated(env, *shard)) else {
                continue;
            };
            let voters = env.layout.replicas_of(*shard);
            let membership = group.membership();
            let is_settled = !membership.is_joint()
                && membership.voters == voters
                && membership.learners.is_empty();
            let placement = env.layout.shards.get(shard.0 as usize);
            if let Some(placement) = placement.filter(|placement| is_settled && !placement.settled)
            {
                if group.settled_membership().is_some() {
                    settled.push((*shard, placement.since));
                } else {
                    self.review_due = true;
                }
            }
            if is_settled || voters.is_empty() {
                continue;
            }
            if let Some(group) = env.groups.touch(shard.group()) {
                // If the change is refused now, the next review tries it again.
                let _ = group.change(env.now.mono, voters, [].into());
            }
        }
        settled
    }

    /// Makes [`Self::review_voters`] look at all shards.
    pub fn request_review(&mut self) {
        self.review_due = true;
    }

    /// Whether [`Self::review_voters`] has something to do.
    #[must_use]
    pub fn wants_review(&self) -> bool {
        self.review_due
    }

    /// Notes an event of a Raft group that concerns who votes in it.
    pub fn on_raft_event(&mut self, group: GroupId, event: RaftEvent) {
        let Some(shard) = ShardId::of_group(group) else { return };
        if let RaftEvent::Elected { .. }
        | RaftEvent::Changed { .. }
        | RaftEvent::ChangeFailed
        | RaftEvent::Removed = event
        {
            self.review_due = true;
        }
        if event == RaftEvent::Removed {
            self.shards.dismissed.insert(shard);
        }
    }

    /// Adds a shard whose state is in the store. `stream` identifies the shard's log in
    /// [`Store::apply_unlogged`].
    fn add(
        &mut self,
        shard: ShardId,
        stream: u64,
        store: &Store,
        disk: &impl Disk,
    ) -> Result<(), ReadFault> {
        let replica = ShardReplica::open(shard, stream, store, disk, self.now)?;
        if replica.state.next_expiry().is_some() {
            self.shards.ticking.insert(shard);
        }
        self.replicas.insert(shard, replica);
        Ok(())
    }
}

/// Creates a new copy of a shard with its own stream, and adds its records to a batch.
fn create_shard<D>(
    env: &mut Env<'_, D>,
    opened: Opened,
    shard: ShardId,
    batch: &mut Batch,
) -> NewShard {
    let stream = env.rng.any();
    batch.put_record(stream_key(shard), &Stream(stream));
    NewShard { group: open_group(env, opened), stream }
}

fn open_group<D>(env: &mut Env<'_, D>, opened: Opened) -> Group {
    let limits = limits(env.settings, Some(env.layout));
    Group::open(opened, limits, env.rng.any(), env.now.mono)
}

/// The key that contains the stream of a shard.
pub(super) fn stream_key(shard: ShardId) -> Vec<u8> {
    [STREAMS, &shard.0.to_be_bytes()].concat()
}

/// Whether the tables contain the state from which the log of a replica continues.
pub(super) fn has_state_in_tables(opened: &Opened, stream: u64, store: &Store) -> bool {
    let base = opened.log().base().index;
    let needed = opened.installed().map_or(base, |manifest| manifest.last.index);
    let in_tables = store.flushed_position(stream).unwrap_or_default();
    // The founder has applied nothing, and its log begins behind an entry that never existed.
    needed.0 <= in_tables || (needed <= FOUNDED_AT && base == needed)
}

pub(super) fn stream_of(
    shard: ShardId,
    store: &Store,
    disk: &impl Disk,
) -> Result<Option<u64>, Unreadable> {
    let found = store.peek(&stream_key(shard), disk)?;
    Ok(found.and_then(|bytes| format::decode(&bytes).ok()).map(|Stream(stream)| stream))
}

fn read_promises(store: &Store, disk: &impl Disk) -> Result<Map<ShardId, Promises>, OpenError> {
    let (mut all, mut scan) = (Map::new(), store.scan_prefix(PROMISES.0, &[]));
    while let Some(item) = scan.next(disk)? {
        let shard = item.key[PROMISES.0.len()..].try_into().map(u32::from_be_bytes);
        let (Ok(shard), Ok(promises)) = (shard, format::decode(item.value)) else {
            return Err(OpenError::Malformed("the last vote in a shard"));
        };
        all.insert(ShardId(shard), promises);
    }
    Ok(all)
}
