//! The links of a node, from the shell by way of the [`Witness`] to the protocols.

use super::Node;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::event::{DropReason, EventKind};
use crate::model::id::NodeId;
use crate::model::message::{Envelope, Hello, Message};
use crate::model::time::{Micros, Now};
use crate::storage::disk::Disk;
use crate::witness::{self, Witness};

impl Node {
    /// Says how long running members need to link to this node, including those that its folder does not know. After
    /// a restart, it waits that long for a proof that the folder is outdated. Call this before the first input.
    pub fn expect_links_within(&mut self, now: Now, wait: Micros) {
        self.with_witness(now, |witness, env| witness.wait_at_start(env, wait));
    }

    /// Runs the machine that checks folders with what it needs.
    pub(super) fn with_witness<R>(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut Witness, &mut witness::Env<'_>) -> R,
    ) -> R {
        let mut env = witness::Env {
            now: now.mono,
            me: self.cluster.hello(),
            layout: self.cluster.layout(),
            store: &mut self.store,
            out: &mut self.out,
        };
        run(&mut self.witness, &mut env)
    }

    pub(super) fn on_link(&mut self, now: Now, peer: Hello, up: bool, disk: &mut impl Disk) {
        let node = peer.node;
        self.doubt_users_at_link(now, &peer, up);
        if node == self.cluster.hello().node {
            self.out.dropped(node, DropReason::ProtocolViolation);
        } else if up {
            self.out.event(EventKind::LinkUp(node));
            self.with_witness(now, |witness, env| witness.on_link_up(env, peer));
        } else {
            self.out.event(EventKind::LinkDown(node));
            self.with_witness(now, |witness, env| witness.on_link_down(env, node, disk));
            self.cluster.link(peer, false);
            self.on_link_down(now, node, disk);
        }
    }

    /// Passes on the links that have passed their check, and then the requests that have waited for that.
    pub(super) fn continue_after_checks(&mut self, now: Now, disk: &mut impl Disk) {
        while let Some(peer) = self.witness.next_link() {
            self.on_link_up(now, peer, disk);
        }
        while let Some(at) = self.early_requests.iter().position(|it| !self.witness.holds_up(&it.1))
            && let Some((id, request, room)) = self.early_requests.remove(at)
        {
            self.on_request(now, id, request, room, disk);
        }
    }

    fn on_link_up(&mut self, now: Now, peer: Hello, disk: &mut impl Disk) {
        let node = peer.node;
        // The check of the folders may have outlasted the wait for this node's epoch.
        self.doubt_users_at_link(now, &peer, true);
        self.gossip.link(node, true);
        let member = self
            .cluster
            .membership()
            .is_some_and(|layout| layout.is_member(node, peer.incarnation));
        let is_elsewhere = peer.cluster != self.cluster.hello().cluster;
        if member && !is_elsewhere && !self.check_version(peer.version) {
            return;
        }
        self.cluster.link(peer, true);
        self.cluster.on_link_up(now.mono, node, &mut self.out);
        if member {
            self.gossip.send_heartbeats(now, node, self.epoch(), &self.settings, &mut self.out);
            if is_elsewhere {
                // It was admitted but does not know that yet, because one of the two nodes was not running
                // then.
                self.send_layout(node);
            }
            self.with_eventual(now, disk, |eventual, env| eventual.on_link_up(env, node));
        }
    }

    fn on_link_down(&mut self, now: Now, node: NodeId, disk: &mut impl Disk) {
        self.gossip.link(node, false);
        self.groups.doubt_leader(now.mono, node);
        self.fail_exports_from(node);
        self.with_eventual(now, disk, |eventual, env| eventual.on_link_down(env, node));
        self.with_strong(now, disk, |strong, env| strong.on_link_down(env, node));
        self.with_causal(now, disk, |causal, env| causal.on_link_down(env, node));
    }

    /// Gives the requests in a message that never left to other nodes.
    pub(super) fn on_unsent<D: Disk>(&mut self, now: Now, envelope: Envelope, disk: &mut D) {
        let Envelope { to, message, .. } = envelope;
        self.gossip.link(to, false);
        match message {
            _ if is_injected(Bug::UnsentReportedAsUnknown) => {}
            Message::Eventual(message) => {
                self.with_eventual(now, disk, |eventual, env| eventual.on_unsent(env, to, message));
            }
            Message::Causal(message) => {
                self.with_causal(now, disk, |causal, env| causal.on_unsent(env, to, &message));
            }
            Message::Strong(messages) => {
                self.with_strong(now, disk, |strong, env| strong.on_unsent(env, to, &messages));
            }
            // The other protocols repeat their messages.
            _ => {}
        }
    }
}
