//! Keeps the watches of this node's clients at replicas that are up to date.
//!
//! A watch waits at a replica until one of its keys changes, and a replica that is cut off would let it wait in vain.
//! So the node regularly sends a linearizable read, a *probe*, to each watched shard. The replica that has answered
//! last is the shard's *source*, and the watches move there. If no probe is answered for too long, the watches fail.
//!
//! `Operations` is the table of reads and writes, which carries out the probes.

use super::Watches;
use crate::model::error::Unavailable;
use crate::model::id::{NodeId, ShardId};
use crate::model::message::strong::StrongRefusal;
use crate::model::request::ReplyLimit;
use crate::requests::Origin;
use crate::strong::Env;
use crate::strong::requests::Answer;
use crate::strong::requests::operation::{Operation, Probe};
use crate::strong::requests::operations::Operations;
use crate::strong::requests::watch::Place;
use crate::strong::requests::watch_sources::{self, Contact};
use crate::strong::shard::Shards;

impl Watches {
    /// Probes the shards that are watched, and fails the watches of those that have not answered for too long.
    pub(in crate::strong::requests) fn probe_sources(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
    ) {
        let due = self.sources.take_due(env.now.mono, env.settings);

        if due.values().any(|contact| *contact == Contact::Lost) {
            let is_lost = |shard| due.get(&shard) == Some(&Contact::Lost);
            for id in self.open.select(|watch| watch.is_from_client() && is_lost(watch.shard)) {
                self.remove_from_replica(shards, id);
                self.fail(env, operations, id, Unavailable::OutOfTouch.into());
            }
        }

        for (shard, contact) in due {
            self.start_probe(env, shards, operations, shard, contact);
        }
    }

    /// Sends a probe to a shard, unless too many operations are open. `contact` says how the last probes went.
    fn start_probe(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        shard: ShardId,
        contact: Contact,
    ) {
        let request = watch_sources::probe_request(shard);
        // A probe is an ordinary read, but no client waits for its answer.
        let Ok(mut read) = Operation::new(env, Origin::Nobody, request, None, ReplyLimit::ANY)
        else {
            return;
        };
        if operations.is_full() {
            return;
        }

        let began = env.now.mono;
        let replica = shards.get(shard);
        read.probe_began = Some(began);
        read.hint = match (contact, replica) {
            // Without a replica on this node, ask the one that has answered last.
            (Contact::Recent { source }, None) => source,
            // Answers are missing, so bypass the replica on this node, and ask its leader.
            (Contact::Overdue | Contact::Lost, Some(replica)) => replica.leader(),
            _ => None,
        };

        // Count this replica among those without a leader. While most replicas of a shard have none, no key can change.
        // The watches then miss nothing, so an unanswered probe is no reason to fail them.
        if replica.is_some_and(|replica| replica.leader().is_none()) {
            self.sources.note_no_leader(env.layout, Probe { shard, began }, env.me.node);
        }
        operations.insert(env, shards, read);
    }

    /// Handles what another node has answered to a probe.
    pub(in crate::strong::requests) fn on_probe_answer(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        probe: Probe,
        from: NodeId,
        answer: &Answer,
    ) {
        match answer {
            Ok(_) => self.on_probe_served(env, shards, operations, probe, from),
            // The other replica knows no leader either.
            Err(StrongRefusal::NotHere(None)) => {
                self.sources.note_no_leader(env.layout, probe, from)
            }
            Err(_) => {}
        }
    }

    /// Makes the replica that has served a probe the source of its shard. The watches that wait at other replicas are
    /// answered, so that their clients ask again.
    pub(in crate::strong::requests) fn on_probe_served(
        &mut self,
        env: &mut Env<'_>,
        shards: &mut Shards,
        operations: &mut Operations,
        probe: Probe,
        source: NodeId,
    ) {
        let may_wait_elsewhere = self.sources.confirm(probe, source);
        if !may_wait_elsewhere {
            return;
        }

        for id in self.open.select(|watch| watch.is_from_client() && watch.shard == probe.shard) {
            match self.open.get(&id).map(|watch| watch.place) {
                Some(Place::Here) if source != env.me.node => {
                    self.end_here(env, shards, operations, id)
                }
                Some(Place::Forwarded { to, .. }) if source != to => {
                    self.end_forwarded(env, operations, id);
                }
                _ => {}
            }
        }
    }
}
