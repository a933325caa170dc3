//! What the shards of a node do when its disk is full.
//!
//! Terms, votes and the entries of new leaders are small, and may use some of the reserved space. Commands
//! of clients may not. They are refused before they are appended to a log, because they cannot be removed
//! from it again. A leader without free space transfers its leadership.
//!
//! Deletes are the way out, so they may borrow from the reserve. They must not get stuck in the log behind puts
//! that the followers cannot store. So a follower borrows a little for puts, too, and tells the others that it is
//! full; the leader refuses puts once no majority has room. When the follower can borrow no more, it drops new
//! entries, as if the network had lost them, and meanwhile sends its reads to the leader.
//!
//! Such a follower cannot reach later deletes through the log. So when the leader removes deleted values from its
//! log, it does not wait for stuck ones, and they get a snapshot instead. A follower deletes its outdated state if
//! that makes room for the snapshot.

use alloc::vec::Vec;

use super::command::Command;
use super::leaders::transfer_leadership;
use super::shard::NotProposed;
use super::snapshot::CHUNK_BYTES;
use super::{Env, Strong};
use crate::hash;
use crate::model::event::EventKind;
use crate::model::id::{Index, NodeId, ShardId, Term};
use crate::model::message::raft::{Entry, Payload, RaftBody, RaftMessage};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::raft::Group;
use crate::storage::disk::Disk;
use crate::storage::{Loan, StoreError};

/// The maximum size of an entry in the log without its command, in bytes.
const ENTRY_HEAD: u64 = 128;

/// If the leadership of a shard returns within this time, the successor has no free space either.
const RETURN_WINDOW: Micros = Micros::from_millis(5_000);

/// The latest attempt to pass on the leadership of a shard for lack of space.
#[derive(Clone, Debug)]
pub(super) struct Transferred {
    at: Mono,
    term: Term,
    /// Its successor, and those of the attempts just before it.
    successors: Vec<NodeId>,
}

impl Strong {
    /// Checks that there is space for a command to a shard that this node leads. `pending` is the size of
    /// the commands of this turn so far, and is increased if there is space.
    pub(super) fn check_space<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        command: &[u8],
        pending: &mut u64,
    ) -> Result<(), NotProposed> {
        let Some(group) = env.groups.get(shard.group()).filter(|group| group.is_leader()) else {
            return Ok(()); // The group refuses the command, and names the leader.
        };
        if lacks_majority_with_space(env, group) && !Command::only_deletes(command) {
            return Err(NotProposed::Full);
        }
        let bytes = *pending + command.len() as u64 + ENTRY_HEAD;
        let space = match env.store.ensure_space(bytes, env.disk) {
            Err(StoreError::Full) if Command::only_deletes(command) => {
                env.store.borrow_space(bytes, Loan::ForDeletes, env.disk)
            }
            space => space,
        };
        match space {
            Ok(()) => {
                *pending = bytes;
                Ok(())
            }
            Err(StoreError::Full) if self.transfer_leadership_once(env, shard) => {
                Err(NotProposed::Busy)
            }
            Err(StoreError::Full) => Err(NotProposed::Full),
            Err(StoreError::Busy | StoreError::Failed(_)) => Err(NotProposed::Busy),
        }
    }

    /// Transfers the leadership of a shard to a replica that has not just returned it. Returns false if no other
    /// replica has free space either.
    fn transfer_leadership_once<D>(&mut self, env: &mut Env<'_, D>, shard: ShardId) -> bool {
        let Some(group) = env.groups.get(shard.group()) else { return false };
        let timeout = env.settings.span(Setting::ElectionTimeoutMs);
        let (now, term) = (env.now.mono, group.term());
        let mut successors = match self.shards.transferred.get(&shard) {
            Some(last) if last.term == term && now < last.at + timeout => return true,
            Some(last) if last.term < term && now < last.at + timeout + RETURN_WINDOW => {
                last.successors.clone()
            }
            // If the term is still the same after the timeout, the transfer has failed, and is tried again.
            _ => Vec::new(),
        };
        let has_room = |node| {
            env.reachable.contains(&node)
                && !env.full.contains(&node)
                && !successors.contains(&node)
        };
        let Some(next) = group.successor(has_room) else { return false };
        successors.push(next.node);
        self.shards.transferred.insert(shard, Transferred { at: now, term, successors });
        transfer_leadership(env, shard, |node| node == next.node)
    }

    /// Drops the entries and snapshot chunks for which there is no space. The senders repeat them.
    pub fn drop_entries_without_space<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        messages: &mut Vec<RaftMessage>,
    ) {
        self.now = env.now.mono;
        let mut bytes = 0;
        messages.retain(|message| {
            note_replaced_chunks(env, message);
            let payload_bytes = message.payload_bytes();
            let Some(shard) = ShardId::of_group(message.group).filter(|_| payload_bytes > 0) else {
                return true;
            };
            bytes += payload_bytes + ENTRY_HEAD;
            let fits = env.store.ensure_space(bytes, env.disk) != Err(StoreError::Full)
                || loan_for(env, message, bytes)
                    .is_some_and(|loan| env.store.borrow_space(bytes, loan, env.disk).is_ok());
            self.set_refuses_entries(env, shard, fits);
            if !fits && let RaftBody::Chunk { number, bytes, .. } = &message.body {
                self.make_room_for_snapshot(env, shard, *number, bytes);
            }
            fits
        });
    }

    /// Handles a chunk that does not fit. Deletes the state of the shard and its applied entries, if the snapshot that
    /// replaces them would then fit.
    ///
    /// This replica lacks committed entries, so a majority has newer data, and it cannot be elected.
    fn make_room_for_snapshot<D: Disk>(
        &mut self,
        env: &mut Env<'_, D>,
        shard: ShardId,
        number: u32,
        chunk: &[u8],
    ) {
        let Some(group) = env.groups.get(shard.group()) else { return };
        let Some((manifest, received)) = group.incoming() else { return };
        let count = manifest.chunks.len() as u64;
        // The last chunk says nothing about the size of the others.
        let usual = if count == 1 { 0 } else { env.settings.limit(CHUNK_BYTES) };
        // The chunks stay until the state that they contain is in tables, too.
        let needed = (2 * count - u64::from(received)) * chunk.len().max(usual) as u64;
        let helps = number == received
            && group.log().last().index < manifest.last.index
            && self.replicas.get(&shard).is_some_and(|replica| Index(0) < replica.state.applied())
            && needed <= Self::bytes_in_tables(shard, env.store) + group.log().bytes()
            && manifest.chunks.get(number as usize) == Some(&hash::of(chunk));
        if !helps || !self.clear_state(env, shard) {
            return;
        }
        self.stop_serving(env, shard);
        // It may get the missing entries before the snapshot, and must then pass on any leadership.
        self.shards.damaged.insert(shard);
        env.groups.request_snapshot(shard.group());
        if let Some(group) = env.groups.touch(shard.group()) {
            group.compact_to(group.applied());
        }
        env.store.note_dead_range();
        env.out.event(EventKind::ShardOutdated(shard));
    }

    /// Records whether there was space for the latest entries of a shard. While entries are refused, this
    /// replica cannot catch up, so its reads are sent to the leader.
    fn set_refuses_entries<D: Disk>(&mut self, env: &mut Env<'_, D>, shard: ShardId, fits: bool) {
        let Some(replica) = self.replicas.get_mut(&shard) else { return };
        replica.refuses_entries = !fits;
        if !fits {
            let leader = replica.leader;
            for correlation in replica.take_reads() {
                self.on_failed_attempt(env, correlation, false, leader);
            }
        }
    }
}

/// Lets the store reclaim the chunks of an unfinished snapshot if the leader offers another one.
fn note_replaced_chunks<D>(env: &mut Env<'_, D>, message: &RaftMessage) {
    if let RaftBody::Offer(offered) = &message.body
        && let Some((manifest, 1..)) = env.groups.get(message.group).and_then(Group::incoming)
        && manifest.last.index < offered.last.index
    {
        env.store.note_dead_range();
    }
}

/// Whether a shard that this node leads accepts only deletes. It then keeps no history.
pub(super) fn is_out_of_space<D>(env: &Env<'_, D>, shard: ShardId) -> bool {
    let lacks_majority =
        || env.groups.get(shard.group()).is_some_and(|group| lacks_majority_with_space(env, group));
    env.store.is_full() || !env.full.is_empty() && lacks_majority()
}

fn lacks_majority_with_space<D>(env: &Env<'_, D>, group: &Group) -> bool {
    let voters = &group.membership().voters;
    2 * voters.iter().filter(|voter| env.full.contains(&voter.node)).count() >= voters.len()
}

/// What a full follower may borrow for a message. It keeps the room for its flushes, unless the shard cannot do
/// without it. A snapshot gets nothing, because it would not fit anyway.
fn loan_for<D>(env: &Env<'_, D>, message: &RaftMessage, bytes: u64) -> Option<Loan> {
    let group = env.groups.get(message.group)?;
    let RaftBody::Append { entries, commit, .. } = &message.body else { return None };
    let adds_values = |entry: &Entry| matches!(&entry.payload, Payload::Command(command) if !Command::only_deletes(command));
    if !entries.iter().any(adds_values) {
        return Some(Loan::ForDeletes);
    }
    let voters = &group.membership().voters;
    let full = voters.iter().filter(|it| **it == group.me() || env.full.contains(&it.node));
    // If these entries are committed already, the shard has done without this replica.
    let is_current = group.is_caught_up() && *commit <= group.log().last().index;
    let is_needed = 2 * full.count() >= voters.len() && is_current;
    // A value is stored twice: in its entry, and under its key.
    (is_needed || env.store.has_room_to_flush(2 * bytes)).then_some(Loan::ForAcceptedWrites)
}
