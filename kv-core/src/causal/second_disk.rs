//! Holds back the answer to a causal write until a second disk has the write.
//!
//! The replica that takes a write, its *author*, syncs it and then broadcasts it. Each replica that stores it tells
//! the author what it has on disk now ([`confirm`]). One such *confirmation* covers all writes that arrived together,
//! and the first one releases their answers.
//!
//! The keyspace must stay writable without a second replica. So the author answers alone if none can take the write,
//! or if none has confirmed it in time. The answer then says that there is one copy.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::state::Claims;
use super::{Env, send};
use crate::io::outbox::Outbox;
use crate::model::causality::{CausalDot, Seen};
use crate::model::id::{LogPosition, NodeId, RequestId};
use crate::model::message::causal::CausalMessage;
use crate::model::request::Reply;
use crate::model::request::causal::{CausalReply, KeyReply};
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::requests::{Answer, InFlight, OpenRequest, Origin};

/// The longest time for which a write waits for a second disk.
const WAIT_MAX: Micros = Micros::from_millis(1_000);

/// A write that is in this node's log, and has not been answered yet.
#[derive(Clone, Debug)]
pub(super) struct Written {
    pub(super) origin: Origin,
    pub(super) reply: Box<KeyReply>,
    pub(super) partition: u16,
    /// The write is on this node's disk once the log is durable up to here.
    pub(super) logged_at: LogPosition,
    /// When the request times out.
    pub(super) deadline: Mono,
}

impl Written {
    fn dot(&self) -> CausalDot {
        self.reply.version.as_ref().expect("the reply to a write has its version").dot
    }

    /// Answers once the write is on this node's own disk, or with an error if that disk hangs past the deadline.
    fn answer(self, out: &mut Outbox, settings: &Settings) {
        self.origin.limit_wait(out, self.logged_at, self.deadline, settings);
        self.answer_when_durable(out);
    }

    fn answer_when_durable(self, out: &mut Outbox) {
        let reply = Reply::Causal(CausalReply::Key(self.reply));
        Answer::Causal(Ok(reply)).send_after(out, self.origin, None, self.logged_at);
    }
}

/// A write that waits for a confirmation.
#[derive(Clone, Debug)]
struct Waiting {
    write: Written,
    /// When the write is answered without one.
    until: Mono,
}

impl OpenRequest for Waiting {
    fn origin(&self) -> Origin {
        self.write.origin
    }

    fn origin_mut(&mut self) -> &mut Origin {
        &mut self.write.origin
    }

    fn deadline(&self) -> Mono {
        self.until
    }

    fn bytes(&self) -> u64 {
        self.write.reply.value().map_or(0, |value| value.len() as u64)
    }
}

/// The writes of this replica that no other disk is known to have, in the order in which they were made.
#[derive(Clone, Debug, Default)]
pub(super) struct Unconfirmed {
    writes: InFlight<Waiting>,
}

impl Unconfirmed {
    pub(super) fn len(&self) -> usize {
        self.writes.len()
    }

    /// Whether there is memory for another value of this size.
    pub(super) fn fits(&self, bytes: u64, settings: &Settings) -> bool {
        self.writes.fits(bytes, settings)
    }

    /// When [`Self::answer_overdue`] is due.
    pub(super) fn next_deadline(&self) -> Option<Mono> {
        self.writes.next_deadline()
    }

    /// Lets a new write wait for a second disk, or answers it if there is none to wait for.
    pub(super) fn add(&mut self, env: &mut Env<'_>, claims: &Claims, write: Written) {
        if !is_in_use(env) || !has_second_disk(env, claims, write.partition) {
            return write.answer(env.out, env.settings);
        }

        // The write has happened, so its client must learn that before the request times out.
        let until = write.deadline.min(env.now.mono + WAIT_MAX);
        let id = self.writes.new_correlation();
        self.writes.insert(id, Waiting { write, until });
    }

    /// Answers the writes that another replica has on disk, according to its confirmation.
    pub(super) fn on_confirmation(&mut self, env: &mut Env<'_>, stored: &Seen) {
        let mut confirmed = Vec::new();
        for (id, Waiting { write, .. }) in self.writes.iter() {
            let dot = write.dot();
            if stored.at(write.partition).covers(dot) {
                confirmed.push(id);
            } else if dot.actor.generation == env.layout.causal.generation {
                // Within a generation, a replica stores an author's writes in order, so it lacks the later ones too.
                break;
            }
        }

        for id in confirmed {
            let mut write = self.writes.remove(&id).expect("the write was just listed").write;
            write.reply.has_second_copy = true;
            write.answer(env.out, env.settings);
        }
    }

    /// Answers the writes that have waited for long enough.
    pub(super) fn answer_overdue(&mut self, env: &mut Env<'_>) {
        while let Some(id) = self.writes.pop_expired(env.now.mono) {
            let waiting = self.writes.remove(&id).expect("only open writes expire");
            waiting.write.answer(env.out, env.settings);
        }
    }

    /// Answers the writes for which no second disk is left to wait for.
    pub(super) fn answer_lonely(&mut self, env: &mut Env<'_>, claims: &Claims) {
        let mut is_lonely =
            |waiting: &mut Waiting| !has_second_disk(env, claims, waiting.write.partition);
        for waiting in self.writes.extract(&mut is_lonely) {
            waiting.write.answer(env.out, env.settings);
        }
    }

    /// Answers all writes, because this node is no longer a member, and will get no confirmation.
    pub(super) fn answer_all(&mut self, out: &mut Outbox) {
        for waiting in self.writes.take_all() {
            waiting.write.answer_when_durable(out);
        }
    }

    /// Forgets a client that no longer waits. Its write spreads all the same.
    pub(super) fn cancel(&mut self, id: RequestId) {
        self.writes.cancel(id);
    }

    pub(super) fn check_invariants(&self) {
        self.writes.check_invariants();
    }
}

/// Tells a member which writes this node has, once they are all on its disk.
pub(super) fn confirm(env: &mut Env<'_>, claims: &Claims, author: NodeId) {
    if !is_in_use(env) || !env.peers.is_linked(author) {
        return;
    }

    let after =
        if is_injected(Bug::SecondDiskUnsynced) { LogPosition::START } else { claims.state_at() };
    send(env.out, author, after, CausalMessage::Stored(Box::new(claims.state().seen.clone())));
}

/// Whether the writes of this cluster wait for a second disk.
fn is_in_use(env: &Env<'_>) -> bool {
    env.settings.wants_second_disk(env.layout.version)
}

/// Whether another replica of a partition can take a write: it is linked and not suspected, and its disk has room.
fn has_second_disk(env: &Env<'_>, claims: &Claims, partition: u16) -> bool {
    let can_store = |node: NodeId| env.peers.can_reach(node) && !env.peers.full().contains(&node);
    env.layout.causal.replicas(partition).any(|node| node != claims.me() && can_store(node))
}
