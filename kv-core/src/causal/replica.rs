//! This node as a replica of its shard in the causal keyspace. [`Replica`] holds all parts, and calls them in order.
//!
//! The replica [serves](serve) requests and [exchanges](exchange) writes with other nodes. This file has what happens
//! on timers: at the end of each *turn* of the shell, it broadcasts new writes, and each *tick* repeats unfinished
//! work.
//!
//! Each change of the shards or the members begins a *generation*. The replica then forgets what it knew about the
//! other replicas, and copies its partitions from all members ([`Replica::follow_layout`]).
//!
//! The [`Claims`] are the stored record of which writes this node has. If a read finds damage, they are no longer true.
//! The replica then stops, *salvages* its store by rewriting what is still readable, and waits for the next generation.
//! A replica that reaches no other replica of its shard has nobody to copy from, and so serves what it can still read.

mod exchange;
mod serve;

use alloc::sync::Arc;

use super::broadcast::Broadcast;
use super::delivery::Delivery;
use super::inquiries::Inquiries;
use super::lag::Lag;
use super::pacing::Pacing;
use super::partition_transfer::{Copies, SentPages};
use super::stable_writes::Stability;
use super::state::Claims;
use super::timers::Timers;
use super::tombstones::Tombstones;
use super::{Env, stored};
use crate::model::causality::{Actor, Vector};
use crate::model::id::{Generation, NodeId, PrefetchId};
use crate::model::message::CorrelationId;
use crate::model::message::causal::Update;
use crate::model::time::Mono;
use crate::peers::Size;
use crate::storage::Waits;

/// The most writes by which this replica may get ahead of a much slower one. See `Replica::may_get_ahead_of`.
const WRITES_AHEAD_MAX: u64 = 256;

/// The data of one node, and the parts that keep it in step with the other replicas.
#[derive(Clone, Debug, Default)]
pub(super) struct Replica {
    claims: Claims,
    /// The latest writes of the shard, including those that are held until their causes arrive.
    broadcast: Broadcast,
    /// Whom to ask for the writes that this replica lacks.
    inquiries: Inquiries,
    /// The received writes that wait for the disk before they can be stored.
    delivery: Delivery,
    /// The copies of partitions that this replica is fetching.
    copies: Copies,
    /// The pages, or parts of a copy, that this node has sent to replicas that copy from it.
    sent_pages: SentPages,
    /// Which writes are *stable*: on the disks of all their replicas.
    stability: Stability,
    tombstones: Tombstones,
    /// How far this replica is behind the others.
    lag: Lag,

    /// The timers of the whole keyspace. Requests that wait are tried again in the same ticks.
    pub(super) timers: Timers,

    /// Limits large writes while the link to another replica is slow.
    pub(super) pacing: Pacing,
    /// The latest id that this node has given a request, to match the answer with it.
    last_correlation: CorrelationId,
}

impl Replica {
    // Construction and queries

    pub(super) fn new(me: NodeId, last_correlation: CorrelationId) -> Self {
        Self { claims: Claims::new(me), last_correlation, ..Self::default() }
    }

    pub(super) fn new_correlation(&mut self) -> CorrelationId {
        self.last_correlation += 1;
        self.last_correlation
    }

    pub(super) fn claims(&self) -> &Claims {
        &self.claims
    }

    pub(super) fn copies(&self) -> &Copies {
        &self.copies
    }

    pub(super) fn lag(&self) -> &Lag {
        &self.lag
    }

    /// The writes that have arrived before what they depend on.
    pub(super) fn held(&self) -> impl Iterator<Item = &Arc<Update>> {
        self.broadcast.held(self.claims.state())
    }

    pub(super) fn is_disk_behind(&self) -> bool {
        self.delivery.is_disk_behind()
    }

    /// Whether small writes may go on although the replica `node` does not keep up.
    ///
    /// Broadcasts usually leave out the *straggler*, the one member that is much slower than the others. They cannot if
    /// it is the only other replica in reach. Small writes then still go on, as long as the straggler's link has room
    /// and it lacks fewer than `WRITES_AHEAD_MAX` of this replica's writes.
    pub(super) fn may_get_ahead_of(&self, env: &Env<'_>, node: NodeId) -> bool {
        let is_straggler = env.peers.skipped(|straggler| straggler == node).is_some();
        if !is_straggler || !env.peers.link_has_room(node, Size::Large) {
            return false;
        }

        let Some(me) = self.claims.actor() else { return false };
        let Some(reported) = self.stability.report_of(node, me.generation) else { return false };
        writes_ahead(me, self.claims.shard_writes(), reported) < WRITES_AHEAD_MAX
    }

    // Layouts, turns and ticks

    /// Enters the generation of the layout. If that is not possible yet, the next tick tries again.
    pub(super) fn follow_layout(&mut self, env: &mut Env<'_>) {
        if self.claims.follows(env.layout) {
            return;
        }

        self.stop();
        let Some(previous_generation) = self.claims.enter(env) else {
            // Entering reads the stored state, and may have found it damaged.
            return self.stop_if_damaged(env.now.mono);
        };

        let me = self.claims.me();
        let generation = env.layout.causal.generation;
        // A node enters a generation that it was in before only after a restart.
        let was_restarted = previous_generation == generation;
        self.lag = Lag::new(was_restarted);

        // The floor is the first generation of which this replica may lack writes. Any member may hold those.
        let floor = self.claims.state().seen.floor(self.claims.span());
        let may_lack_earlier_writes = generation != Generation::FIRST && floor < generation;
        if may_lack_earlier_writes && self.claims.is_replica() {
            for &member in env.layout.members.keys().filter(|member| **member != me) {
                self.begin_copy(member);
            }
        }
        self.continue_copies(env);
    }

    /// Broadcasts the writes of the turn that has just ended, and continues to salvage a damaged store.
    pub(super) fn end_turn(&mut self, env: &mut Env<'_>) {
        self.broadcast.end_turn(env, &self.claims);
        // The *backlogs* are the recent writes that `broadcast` keeps in memory. Keep them within their limit.
        self.trim_backlogs(env, &mut Waits::default());
        self.continue_salvage(env);
    }

    /// Continues the work that has waited for a background read of the disk.
    ///
    /// A write is *held* if it has arrived, but is not applied yet.
    ///
    /// Returns whether held writes were waiting for the read. Requests that depend on those writes may then go on.
    pub(super) fn on_prefetched(&mut self, env: &mut Env<'_>, read: PrefetchId) -> bool {
        if self.claims.salvage_awaits(read) {
            self.timers.wake_after_turn(env.now.mono);
        }
        let is_awaited = self.delivery.awaits(read);
        if is_awaited {
            self.apply_held(env);
        }
        is_awaited
    }

    /// Looks after the stored data, and repeats what has not succeeded yet.
    pub(super) fn tick(&mut self, env: &mut Env<'_>) {
        // A compaction may have found damage, which the store records as suspect ranges of keys.
        let (start, end) = stored::whole_range();
        if self.claims.takes_part() && env.store.has_suspects(&start, &end) {
            self.on_damage(env);
        }

        // Both calls do nothing unless work is left: a damaged store, or a generation that is yet to be entered.
        self.continue_salvage(env);
        self.follow_layout(env);
        if self.claims.takes_part() {
            // After an error, the next tick tries again.
            let _ = self.claims.remove_former_partitions(env);
        }

        self.continue_copies(env);
        self.apply_held(env);
        // While the disk is behind, the writes that wait for it would seem to be missing, and would be sent again.
        if !self.is_disk_behind() {
            let first_held = self.broadcast.first_held(self.claims.state());
            self.inquiries.ask(env, &self.claims, first_held);
        }

        self.stability.advance(env, &self.claims);
        // After an error, the next tick tries again.
        let _ =
            self.tombstones.remove_some(env, &mut self.claims, &self.stability, &mut self.timers);
        self.stop_if_damaged(env.now.mono);
    }

    // Damage and stopping

    /// Handles damage that was found outside a read of this replica.
    pub(super) fn on_damage(&mut self, env: &mut Env<'_>) {
        self.claims.on_damage(env);
        self.stop_if_damaged(env.now.mono);
    }

    /// Stops everything, because this node is no longer a member.
    pub(super) fn leave(&mut self) {
        self.stop();
        self.timers = Timers::default();
    }

    /// Stops taking part in the current generation.
    fn stop(&mut self) {
        self.claims.stop();
        self.broadcast.clear();
        self.delivery = Delivery::default();
        self.copies = Copies::default();
        self.sent_pages = SentPages::default();
        self.stability = Stability::default();
        self.tombstones.forget_reports();
        self.lag = Lag::default();
    }

    /// Stops if a read has found damage. Call this after every call that reads through [`Claims`].
    fn stop_if_damaged(&mut self, now: Mono) {
        if self.claims.are_given_up() {
            self.stop();
            self.timers.tick_soon(now);
        }
    }

    /// After damage, rewrites one page of the store in each turn.
    fn continue_salvage(&mut self, env: &mut Env<'_>) {
        let has_rewritten_page = self.claims.salvage(env);
        if has_rewritten_page {
            self.timers.wake_after_turn(env.now.mono);
        }
    }

    pub(super) fn check_invariants(&self) {
        self.claims.check_invariants();
        self.broadcast.check_invariants(self.claims.actor());
    }
}

/// How many of this replica's own writes another one lacks.
///
/// An *actor* is a name under which a replica numbers its writes. After a start, a replica uses a *temporary* actor
/// until all members have checked its data folder. The writes under such actors count too.
fn writes_ahead(me: Actor, mine: &Vector, theirs: &Vector) -> u64 {
    let own_actors = mine.latest().map(|dot| dot.actor).filter(|actor| actor.usual() == me);
    let lacked =
        own_actors.map(|actor| mine.next(actor).counter.saturating_sub(theirs.next(actor).counter));
    lacked.fold(0, u64::saturating_add)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::causality::{CausalDot, Span};

    #[test]
    fn the_lead_counts_the_writes_after_a_restart_but_not_those_of_others() {
        let me = Actor { generation: Generation::FIRST, span: Span::ALL, replica: 0 };
        let mut mine = Vector::default();
        let mut theirs = Vector::default();
        for (actor, counter) in [(me, 5), (me.temporary(7), 20), (Actor { replica: 1, ..me }, 100)]
        {
            mine.add(CausalDot { actor, counter });
        }
        theirs.add(CausalDot { actor: me, counter: 2 });
        assert_eq!(writes_ahead(me, &mine, &theirs), (5 - 2) + 20);
    }
}
