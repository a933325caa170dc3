//! Dispatches messages: which machine each one is for, and which ones are dropped.

use alloc::boxed::Box;

use super::Node;
use super::metadata::METADATA;

use crate::format::keys::PROMISE;
use crate::gossip::Digest;
use crate::model::event::DropReason;
use crate::model::id::{ClusterId, Epoch, Incarnation, LogPosition, NodeId, Replica};
use crate::model::message::cluster::{ClusterCommand, ClusterMessage};
use crate::model::message::gossip::{GossipMessage, Heartbeat};
use crate::model::message::{Envelope, Hello, Message};
use crate::model::ring::layout::Layout;
use crate::model::time::Now;
use crate::raft::Group;
use crate::storage::Batch;
use crate::storage::disk::Disk;

impl Node {
    pub(super) fn on_message(&mut self, now: Now, envelope: Envelope, disk: &mut impl Disk) {
        let me = self.cluster.hello();
        if envelope.to != me.node || envelope.from == me.node {
            self.out.dropped(envelope.from, DropReason::Misdirected);
            return;
        }
        let is_accepted = self.witness.accepts(now.mono, &envelope);
        let Envelope { cluster, from, incarnation, message, .. } = envelope;
        if !is_accepted && !matches!(message, Message::Folder(_)) {
            return; // For the protocols, the link is not up yet.
        }
        let sender = Replica { node: from, incarnation };
        if let Message::Gossip(GossipMessage::Heartbeats { epoch, .. }) = message
            && cluster == self.cluster.hello().cluster
        {
            self.on_epoch(now, sender, epoch);
        }
        match message {
            Message::Folder(check) => {
                if self.with_witness(now, |witness, env| witness.on_check(env, sender, &check)) {
                    self.halt_as_outdated(from);
                }
            }
            Message::Cluster(message) => {
                self.on_cluster_message(now, cluster, sender, message, disk)
            }
            Message::Raft(mut messages) => {
                if cluster.is_some() && cluster == self.cluster.hello().cluster {
                    self.with_strong(now, disk, |strong, env| {
                        strong.sort_out_eras(env, &mut messages);
                        strong.drop_entries_without_space(env, &mut messages);
                    });
                    self.on_raft(now, sender, messages);
                } else {
                    self.drop_raft(sender);
                }
            }
            // The other protocols accept messages only from members.
            _ if !self.is_from_member(cluster, from, incarnation) => {}
            Message::Export(message) => self.on_export_message(now, from, message, &*disk),
            Message::Check(message) => {
                self.with_checks(now, disk, |checks, env| checks.on_message(env, sender, *message));
            }
            Message::Gossip(message) => self.on_gossip(now, from, message, disk),
            Message::Eventual(message) => {
                self.with_eventual(now, disk, |eventual, env| {
                    eventual.on_message(env, from, message)
                });
            }
            Message::Causal(message) if self.causal.proves_loss(&message) => {
                self.halt_as_outdated(from);
            }
            Message::Causal(message) => {
                self.with_causal(now, disk, |causal, env| causal.on_message(env, from, message));
            }
            Message::Strong(messages) => {
                self.with_strong(now, disk, |strong, env| {
                    strong.on_messages(env, from, messages);
                });
            }
        }
    }

    fn on_cluster_message(
        &mut self,
        now: Now,
        cluster: Option<ClusterId>,
        sender: Replica,
        message: ClusterMessage,
        disk: &mut impl Disk,
    ) {
        let Replica { node: from, incarnation } = sender;
        match message {
            ClusterMessage::Join { who, size } => {
                if !self.is_authentic(from, incarnation, &who) {
                    return;
                }
                let reachable = self.gossip.reachable().clone();
                self.cluster.on_join(now.mono, &who, size, &reachable, &mut self.out);
                let layout = self.cluster.membership();
                if layout.is_some_and(|layout| layout.is_member(from, incarnation)) {
                    // Sent right behind the layout, so that the new member does not serve requests under
                    // other settings.
                    self.gossip.send_settings(from, false, &mut self.out);
                }
            }
            ClusterMessage::JoinRefused(reason) => {
                self.cluster.on_join_refused(from, cluster, reason, &mut self.out);
            }
            ClusterMessage::Invite { size } => {
                self.update_holds_keys(&*disk);
                self.cluster.on_invite(now, from, cluster, size, &mut self.out);
            }
            ClusterMessage::Found { round, list } => {
                if self.cluster.on_found(from, round, list, &mut self.out) {
                    self.write_promise(disk);
                }
            }
            ClusterMessage::Promised { round } => {
                self.cluster.on_promised(now.mono, from, round, &mut self.out);
            }
            ClusterMessage::Released { round } => {
                if self.cluster.on_released(from, round) {
                    self.write_promise(disk);
                }
            }
            ClusterMessage::Adopt(layout) => self.on_layout(now, sender, *layout, disk),
            ClusterMessage::Survey { correlation } => {
                if self.is_from_member(cluster, from, incarnation) {
                    self.answer_survey(now, from, correlation, disk);
                }
            }
            ClusterMessage::Replicas { correlation, reports } => {
                self.on_reports(now, sender, correlation, reports);
            }
            ClusterMessage::Propose { epoch, command } => {
                if self.is_from_member(cluster, from, incarnation) {
                    self.on_propose(from, epoch, command);
                }
            }
        }
    }

    /// Adopts a later layout. A sender that has missed a recovery gets this node's layout instead.
    fn on_layout(&mut self, now: Now, sender: Replica, layout: Layout, disk: &mut impl Disk) {
        self.update_holds_keys(&*disk);
        let is_before_recovery = self.cluster.layout().is_some_and(|mine| {
            mine.cluster == layout.cluster
                && mine.eras != layout.eras
                && mine.replaces(&layout, sender)
        });
        let has_same_users = self.cluster.layout().is_some_and(|mine| mine.auth == layout.auth);
        let (epoch, mut lacks_users) = (layout.epoch, false);
        if is_before_recovery {
            self.send_layout(sender.node);
        } else if let Some(adoption) = self.cluster.consider(layout) {
            // A later incarnation has run at this address, so the machine has returned to an earlier folder.
            let me = self.cluster.hello();
            let listed = adoption.layout.members.get(&me.node);
            if listed.is_some_and(|it| it.incarnation != me.incarnation && it.address == me.address)
            {
                return self.halt_as_outdated(sender.node);
            }
            // While layouts are in doubt, the greater epoch proves nothing. A recovery ends the doubt.
            let is_new_era = self.cluster.layout().is_none_or(|it| it.eras != adoption.layout.eras);
            let may_adopt = is_new_era || !self.checks.is_stopped(METADATA);
            let is_adopted = may_adopt && self.adopt(now, adoption, disk);
            lacks_users = !is_adopted && !has_same_users;
        }
        if !lacks_users {
            self.known_users.on_layout(sender.node, epoch);
        }
    }

    /// Writes the node's promise to its log. The founder receives it once it is durable.
    fn write_promise(&mut self, disk: &mut impl Disk) {
        let mut batch = Batch::default();
        match self.cluster.promise() {
            Some(promise) => batch.put_record(PROMISE, &promise),
            None => batch.remove(PROMISE),
        }
        // If the disk is full, nothing is promised, and the other node asks again.
        if let Ok(at) = self.store.apply_always(&batch, disk) {
            self.cluster.promise_written(at, &mut self.out);
        }
    }

    /// Takes in the epoch in the heartbeats of any node of this cluster.
    ///
    /// This node drops them if it has missed the layout that admits the sender, or that admits itself again. If
    /// nobody else will send that layout, it answers all the same, and its answer shows that it lags.
    fn on_epoch(&mut self, now: Now, sender: Replica, epoch: Epoch) {
        let is_dropped = match self.cluster.membership() {
            None => self.cluster.layout().is_some(),
            Some(layout) => {
                !layout.is_member(sender.node, sender.incarnation) && !self.is_in_touch()
            }
        };
        let (from, mine) = (sender.node, self.epoch());
        if is_dropped && mine < epoch {
            self.gossip.send_heartbeats(now, from, mine, &self.settings, &mut self.out);
        }
        if !is_dropped && !self.gossip.is_trusted(from) && !self.is_in_touch() {
            self.known_users.on_return(now.mono, from);
        }
        self.known_users.on_epoch(now.mono, from, epoch);
    }

    fn on_gossip(&mut self, now: Now, from: NodeId, message: GossipMessage, disk: &mut impl Disk) {
        match message {
            GossipMessage::Heartbeats { beats, epoch, interval, allowed, settings, wall } => {
                let digest = Digest { interval, allowed, settings, wall };
                self.on_heartbeats(now, from, &beats, epoch, digest);
                self.release(from);
            }
            GossipMessage::Released => {
                if let Some(released_by) = &mut self.released_by {
                    released_by.insert(from);
                }
            }
            GossipMessage::SettingsAre { document, answer } => {
                if self.gossip.on_settings(now, from, &document, answer, &mut self.out) {
                    self.write_settings(now, disk);
                }
            }
        }
    }

    fn on_heartbeats(
        &mut self,
        now: Now,
        from: NodeId,
        beats: &[Heartbeat],
        epoch: Epoch,
        digest: Digest,
    ) {
        self.gossip.on_heartbeats(now, from, beats, digest, &mut self.out);
        let mine = self.epoch();
        if epoch > mine {
            // The sender then sees that this node lags, and sends the layout.
            self.gossip.send_heartbeats(now, from, mine, &self.settings, &mut self.out);
        } else if epoch < mine {
            self.send_layout(from);
        }
    }

    fn on_propose(&mut self, from: NodeId, epoch: Epoch, command: ClusterCommand) {
        if self.groups.get(METADATA).is_some_and(Group::is_leader) {
            self.cluster.on_propose(epoch, command);
        } else {
            self.out.dropped(from, DropReason::Misdirected);
        }
    }

    fn is_authentic(&mut self, from: NodeId, incarnation: Incarnation, who: &Hello) -> bool {
        let has_own_name = NodeId::of_name(&who.name) == from && who.node == from;
        let is_authentic = has_own_name && who.incarnation == incarnation;
        if !is_authentic {
            self.out.dropped(from, DropReason::ProtocolViolation);
        }
        is_authentic
    }

    fn is_from_member(
        &mut self,
        cluster: Option<ClusterId>,
        from: NodeId,
        incarnation: Incarnation,
    ) -> bool {
        let mine: Option<&Layout> = self.cluster.membership();
        if mine.map(|layout| layout.cluster) != cluster || mine.is_none() {
            let reason = match mine {
                Some(_) => DropReason::ForeignCluster,
                None => DropReason::NotAMember,
            };
            self.out.dropped(from, reason);
            return false;
        }
        let member = mine.is_some_and(|layout| layout.is_member(from, incarnation));
        if !member {
            self.out.dropped(from, DropReason::NotAMember);
            self.send_layout(from);
        }
        member
    }

    pub(super) fn send_layout(&mut self, to: NodeId) {
        if let Some(layout) = self.cluster.layout().filter(|_| !self.checks.is_stopped(METADATA)) {
            let message = ClusterMessage::Adopt(Box::new(layout.clone()));
            self.out.send(to, None, LogPosition::START, message);
        }
    }
}
