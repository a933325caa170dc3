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

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::Env;
use super::command::Command;
use super::shard::leader_balancing::transfer_leadership;
use super::shard::proposals::NotProposed;
use super::shard::snapshot::CHUNK_BYTES;
use super::shard::state_location;
use crate::model::id::{NodeId, ShardId, Term};
use crate::model::message::raft::{Entry, Payload, RaftBody, RaftMessage};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::primitives::hash;
use crate::raft::Group;
use crate::storage::{Loan, StoreError};

/// The maximum size of an entry in the log without its command, in bytes.
const ENTRY_HEAD: u64 = 128;

/// If the leadership of a shard returns within this time, the successor has no free space either.
const RETURN_WINDOW: Micros = Micros::from_millis(5_000);

/// Admits commands to the logs that this node leads, or passes on the leadership.
#[derive(Clone, Debug, Default)]
pub(super) struct SpaceGuard {
    /// A shard stays here when it leaves this node, because this is about the disk.
    transferred: BTreeMap<ShardId, Transferred>,
}

/// The latest attempt to pass on the leadership of a shard for lack of space.
#[derive(Clone, Debug)]
struct Transferred {
    at: Mono,
    term: Term,
    /// Its successor, and those of the attempts just before it.
    successors: Vec<NodeId>,
}

impl SpaceGuard {
    /// Checks that there is space for a command to a shard that this node leads. `pending` is the size of
    /// the commands of this turn so far, and is increased if there is space.
    pub(super) fn check(
        &mut self,
        env: &mut Env<'_>,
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

    /// Transfers the leadership of a shard to a replica that has not just returned it, and if possible to one that is
    /// not impaired. Returns false if no other replica has free space either.
    fn transfer_leadership_once(&mut self, env: &mut Env<'_>, shard: ShardId) -> bool {
        let Some(group) = env.groups.get(shard.group()) else { return false };
        let timeout = env.settings.span(Setting::ElectionTimeoutMs);
        let (now, term) = (env.now.mono, group.term());
        let mut successors = match self.transferred.get(&shard) {
            Some(last) if last.term == term && now < last.at + timeout => return true,
            Some(last) if last.term < term && now < last.at + timeout + RETURN_WINDOW => {
                last.successors.clone()
            }
            // If the term is still the same after the timeout, the transfer has failed, and is tried again.
            _ => Vec::new(),
        };
        // An impaired member returns the leadership even if it has space.
        successors.retain(|node| env.peers.prefers(*node));
        let has_space = |node| {
            env.peers.can_reach(node)
                && !env.peers.full().contains(&node)
                && !successors.contains(&node)
        };
        let preferred = group.successor(|node| has_space(node) && env.peers.prefers(node));
        let Some(next) = preferred.or_else(|| group.successor(has_space)) else { return false };
        successors.push(next.node);
        self.transferred.insert(shard, Transferred { at: now, term, successors });
        transfer_leadership(env, shard, |node| node == next.node)
    }
}

/// Whether a follower has or can borrow the space for a message. Adds its size to `bytes`, that of the earlier ones.
pub(super) fn has_space_for(
    env: &mut Env<'_>,
    message: &RaftMessage,
    payload_bytes: u64,
    bytes: &mut u64,
) -> bool {
    *bytes += payload_bytes + ENTRY_HEAD;
    env.store.ensure_space(*bytes, env.disk) != Err(StoreError::Full)
        || loan_for(env, message, *bytes)
            .is_some_and(|loan| env.store.borrow_space(*bytes, loan, env.disk).is_ok())
}

/// Whether the snapshot with this chunk would fit without the state of the shard and its applied entries.
pub(super) fn fits_without_state(env: &Env<'_>, shard: ShardId, number: u32, chunk: &[u8]) -> bool {
    let Some(group) = env.groups.get(shard.group()) else { return false };
    let Some((manifest, received)) = group.incoming() else { return false };
    let count = manifest.chunks.len() as u64;
    // The last chunk says nothing about the size of the others.
    let usual = if count == 1 { 0 } else { env.settings.limit(CHUNK_BYTES) };
    // The chunks stay until the state that they contain is in tables, too.
    let needed = (2 * count - u64::from(received)) * chunk.len().max(usual) as u64;
    number == received
        && group.log().last().index < manifest.last.index
        && needed <= state_location::bytes_in_tables(shard, env.store) + group.log().bytes()
        && manifest.chunks.get(number as usize) == Some(&hash::of(chunk))
}

/// Lets the store reclaim the chunks of an unfinished snapshot if the leader offers another one.
pub(super) fn note_replaced_chunks(env: &mut Env<'_>, message: &RaftMessage) {
    if let RaftBody::Offer(offered) = &message.body
        && let Some((manifest, 1..)) = env.groups.get(message.group).and_then(Group::incoming)
        && manifest.last.index < offered.last.index
    {
        env.store.note_dead_range();
    }
}

/// Whether a shard that this node leads accepts only deletes. It then keeps no history.
pub(super) fn is_out_of_space(env: &Env<'_>, shard: ShardId) -> bool {
    let lacks_majority =
        || env.groups.get(shard.group()).is_some_and(|group| lacks_majority_with_space(env, group));
    env.store.is_full() || !env.peers.full().is_empty() && lacks_majority()
}

fn lacks_majority_with_space(env: &Env<'_>, group: &Group) -> bool {
    let voters = &group.membership().voters;
    2 * voters.iter().filter(|voter| env.peers.full().contains(&voter.node)).count() >= voters.len()
}

/// What a full follower may borrow for a message. It keeps the room for its flushes, unless the shard cannot do
/// without it. A snapshot gets nothing, because it would not fit anyway.
fn loan_for(env: &Env<'_>, message: &RaftMessage, bytes: u64) -> Option<Loan> {
    let group = env.groups.get(message.group)?;
    let RaftBody::Append { entries, commit, .. } = &message.body else { return None };
    let adds_values = |entry: &Entry| matches!(&entry.payload, Payload::Command(command) if !Command::only_deletes(command));
    if !entries.iter().any(adds_values) {
        return Some(Loan::ForDeletes);
    }
    let voters = &group.membership().voters;
    let full = voters.iter().filter(|it| **it == group.me() || env.peers.full().contains(&it.node));
    // If these entries are committed already, the shard has done without this replica.
    let is_current = group.is_caught_up() && *commit <= group.log().last().index;
    let is_needed = 2 * full.count() >= voters.len() && is_current;
    // A value is stored twice: in its entry, and under its key.
    (is_needed || env.store.has_room_to_flush(2 * bytes)).then_some(Loan::ForAcceptedWrites)
}
