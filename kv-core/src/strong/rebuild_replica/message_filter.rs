//! Filters Raft messages before the groups of the shards get them.
//!
//! Entries, and the *chunks* of a snapshot, are dropped if this node has no room for them. To make room for a snapshot,
//! the node may delete the state that the snapshot will replace. Messages of a past *era*, from before the shard was
//! recovered from a lost majority, are dropped too.

use alloc::vec::Vec;

use crate::model::event::EventKind;
use crate::model::id::{Index, Replica, ShardId};
use crate::model::message::raft::{RaftBody, RaftMessage};
use crate::strong::full_disk::{fits_without_state, has_space_for, note_replaced_chunks};
use crate::strong::placement::lost_majority::must_be_replaced;
use crate::strong::prefetch::has_backlog;
use crate::strong::shard::Failed;
use crate::strong::{Env, Strong};

impl Strong {
    /// Removes the messages that the Raft groups must not get: those of a past era, those for which there is no room,
    /// and those for a replica whose log conflicts with the leader's, for example because it is from a past era.
    pub fn filter_raft_messages(
        &mut self,
        env: &mut Env<'_>,
        from: Replica,
        messages: &mut Vec<RaftMessage>,
    ) {
        self.shards.set_now(env.now.mono);
        let mut pending_bytes = 0;
        messages.retain(|message| self.admit_message(env, from, message, &mut pending_bytes));
    }

    /// Returns whether a message goes to its Raft group. `pending_bytes` adds up the payloads of the earlier messages
    /// in the same list. They are not in the store yet, but will need room there.
    fn admit_message(
        &mut self,
        env: &mut Env<'_>,
        from: Replica,
        message: &RaftMessage,
        pending_bytes: &mut u64,
    ) -> bool {
        // An offer of a newer snapshot makes the chunks received so far useless. Let the store reclaim their space.
        note_replaced_chunks(env, message);
        // Messages of the metadata group, which is no shard, always pass.
        let Some(shard) = ShardId::of_group(message.group) else { return true };
        let era = env.layout.era_of(shard);
        if message.era < era {
            return false;
        }

        if message.era == era && must_be_replaced(env, shard) {
            // This replica's log conflicts with the leader's, so its group gets no messages. The replica only collects
            // the leader's snapshot, and is replaced as a whole once that is complete.
            let is_chunk = matches!(message.body, RaftBody::Chunk { .. });
            if !is_chunk || has_space_for(env, message, message.payload_bytes(), pending_bytes) {
                self.placement.replace(
                    env,
                    &mut self.shards,
                    &mut self.requests,
                    shard,
                    from,
                    message,
                );
            }
            return false;
        }

        self.admit_payload(env, shard, message, pending_bytes)
    }

    /// Whether the entries or the chunk in a message fit, after the `pending_bytes` of earlier messages. If not, the
    /// leader sends them again, as if the network had lost them. A chunk that does not fit may make this node delete
    /// the shard's old state.
    fn admit_payload(
        &mut self,
        env: &mut Env<'_>,
        shard: ShardId,
        message: &RaftMessage,
        pending_bytes: &mut u64,
    ) -> bool {
        let payload_bytes = message.payload_bytes();
        if payload_bytes == 0 {
            return true;
        }

        // Accept no further entries while too many already wait for the disk.
        if matches!(message.body, RaftBody::Append { .. })
            && self.shards.get(shard).is_some_and(|replica| has_backlog(env, replica))
        {
            return false;
        }

        let fits = has_space_for(env, message, payload_bytes, pending_bytes);
        self.set_refuses_entries(env, shard, !fits);
        if !fits && let RaftBody::Chunk { number, bytes, .. } = &message.body {
            self.make_space_for_snapshot(env, shard, *number, bytes);
        }
        fits
    }

    /// Handles a chunk that does not fit. Deletes the state of the shard and its applied entries, if the snapshot that
    /// replaces them would then fit.
    ///
    /// Only a voter does that. A voter that needs a snapshot lacks committed entries, so a majority has newer data, and
    /// the voter cannot be elected. A learner keeps its state: after a lost majority, that may be the only copy besides
    /// the leader's.
    fn make_space_for_snapshot(
        &mut self,
        env: &mut Env<'_>,
        shard: ShardId,
        number: u32,
        chunk: &[u8],
    ) {
        let has_state = self.applied(shard).is_some_and(|applied| applied > Index(0));
        let is_voter =
            env.groups.get(shard.group()).is_some_and(|group| group.membership().is_voter(env.me));
        let would_help = has_state && is_voter && fits_without_state(env, shard, number, chunk);
        if !would_help || !self.clear_state(env, shard) {
            return;
        }

        self.stop_serving(env, shard);
        // The missing entries may still arrive before the snapshot, and let this replica win an election. Marked as
        // damaged, it then hands the leadership on.
        self.shards.damage.mark(shard);
        env.groups.request_snapshot(shard.group());

        // Drop the applied entries from the Raft log, and let the store reclaim their space.
        if let Some(group) = env.groups.touch(shard.group()) {
            group.compact_to(group.applied());
        }
        env.store.note_dead_range();
        env.out.event(EventKind::ShardOutdated(shard));
    }

    /// Records whether the latest entries of a shard were refused for lack of space. While they are, this replica
    /// cannot catch up, so its reads are sent to the leader.
    fn set_refuses_entries(&mut self, env: &mut Env<'_>, shard: ShardId, refuses: bool) {
        let Some(replica) = self.shards.get_mut(shard) else { return };
        replica.set_refuses_entries(refuses);
        if refuses {
            let leader = replica.leader();
            for read in replica.reads.take_all() {
                self.requests.on_failed_attempt(
                    env,
                    &mut self.shards,
                    read,
                    Failed::WithoutEffect,
                    leader,
                );
            }
        }
    }
}
