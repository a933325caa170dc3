//! Passes the messages of other nodes to the parts that they are for, and drops the rest.
//!
//! Most protocols listen only to members of this node's cluster. The exceptions are Raft, *detours* (paths through
//! other members around a cut link), the messages that get a node into a cluster, and the *folder check*, by which the
//! ends of a new link find out whether either has lost durable data.
//!
//! This file also spreads layouts. Heartbeats state the *epoch*, or version, of their sender's layout, and the node
//! with the later layout sends it to the other. The layout contains the users, so the node also tracks who may have a
//! later one: requests wait while its own users may be out of date.
//!
//! A *recovery* restarts the metadata group by force after it has lost its majority, and begins a new *era*. Epochs
//! tell which layout is later only within one era.

use alloc::boxed::Box;

use super::metadata::{self, METADATA};
use super::{Node, halt, layout_switch};
use crate::eventual::OBJECTS;
use crate::io::Frame;
use crate::model::event::{Cause, DropReason, EventKind, raft};
use crate::model::id::{ClusterId, Epoch, NodeId, Replica};
use crate::model::message::cluster::ClusterMessage;
use crate::model::message::gossip::{Condition, GossipMessage};
use crate::model::message::{Envelope, Hello, Message};
use crate::model::ring::layout::Layout;
use crate::model::time::Now;
use crate::raft::RaftEvent;
use crate::requests::{ForwardId, Work};
use crate::storage::disk::Disk;

/// How the eras of a received layout relate to those of this node's layout.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Eras {
    /// The eras are the same, the received layout has a later one, or there is no layout of its cluster here.
    NoObstacle,
    SenderMissedRecovery,
    /// Both sides were recovered separately, so neither layout replaces the other.
    Forked,
}

impl Node {
    /// Handles one message, or drops it if its sender has no right to send it.
    pub(super) fn on_message(&mut self, now: Now, envelope: Envelope, disk: &mut dyn Disk) {
        let me = self.cluster.hello();
        if envelope.to != me.node || envelope.from == me.node {
            self.out.dropped(envelope.from, DropReason::Misdirected);
            return;
        }

        // Until the folder check of a link has passed, only that check may use the link. `accepts` also records how far
        // the sender's log was durable, for later folder checks.
        let is_link_checked = self.folder_checks.accepts(now.mono, &envelope);
        let Envelope { cluster, from, incarnation, message, .. } = envelope;
        if !is_link_checked && !matches!(message, Message::Folder(_)) {
            return;
        }

        let sender = Replica { node: from, incarnation };
        let is_own_cluster = cluster == self.cluster.hello().cluster;
        if is_own_cluster
            && let Message::Gossip(gossip) = &message
            && let Some(epoch) = gossip.epoch()
        {
            self.on_epoch(now, sender, epoch);
        }

        match message {
            Message::Folder(check) => {
                self.with_folder_checks(now, |folder_checks, env| {
                    folder_checks.on_check(env, sender, &check)
                });
                halt::if_folder_is_bad(self, now);
            }
            Message::Cluster(_) => {
                // `submit` begins the work or lets it wait. This message then arrives in `on_cluster_message`.
                self.submit_work(now, Work::Message { cluster, sender, message }, disk);
            }
            Message::Raft(mut messages) if is_own_cluster && cluster.is_some() => {
                self.with_strong(now, disk, |strong, env| {
                    strong.filter_raft_messages(env, sender, &mut messages)
                });
                // Each group checks the senders itself: a new member and the others may not know each other yet.
                let misdirected_count = self.groups.step(now.mono, sender, messages);
                for _ in 0..misdirected_count {
                    self.out.event(misdirected(sender));
                }
            }
            Message::Raft(_) => self.out.event(misdirected(sender)),
            // The sender need not be a member: a node on a detour's path may have been removed since the detour opened.
            // Like a link, the detour stays open then.
            Message::Detour(message) if is_own_cluster && cluster.is_some() => {
                self.with_detours(|detours, env| detours.on_message(env, from, *message));
            }
            Message::Detour(_) => self.out.dropped(from, DropReason::ForeignCluster),
            // The other protocols accept messages only from members.
            _ if !self.check_sender(cluster, sender) => {}
            Message::Check(message) => {
                self.with_replica_checks(now, disk, |replica_checks, env| {
                    replica_checks.on_message(env, sender, *message)
                });
            }
            Message::Gossip(message) => {
                // A member's gossip disproves any earlier sign that it has another cluster or another history.
                self.cluster.note_same_cluster(sender);
                self.folder_checks.set_forked(from, false);
                self.on_gossip(now, from, message, disk);
            }
            // The sender has a write of this node that this node lacks, so this node's data folder is an old copy.
            Message::Causal(message) if self.keyspaces.causal.proves_loss(&message) => {
                halt::as_outdated(self, from);
            }
            Message::Eventual(_) | Message::Causal(_) | Message::Export(_) => {
                self.submit_work(now, Work::Message { cluster, sender, message }, disk);
            }
            Message::Withdraw { keyspace, correlation } => {
                let forward = ForwardId { keyspace, from: sender, correlation };
                self.requests.on_withdraw(forward, &mut self.keyspaces, &mut self.out);
            }
            Message::Strong(messages) => {
                self.with_strong(now, disk, |strong, env| strong.on_messages(env, from, messages));
            }
        }
    }

    /// Handles messages that have arrived together. `eventual` gathers their writes, and stores them at the end.
    pub(super) fn on_frame(&mut self, now: Now, Frame(envelopes): Frame, disk: &mut dyn Disk) {
        self.with_keyspaces(now, disk, |keyspaces, env| {
            env.eventual(|_| keyspaces.eventual.gather_stores())
        });
        for envelope in envelopes {
            self.out.begin(now, Cause::Message { from: envelope.from, id: envelope.id });
            self.on_message(now, *envelope, disk);
        }
        self.with_keyspaces(now, disk, |keyspaces, env| {
            env.eventual(|env| keyspaces.eventual.store_gathered(env))
        });
    }

    /// Handles a message about joining, founding or changing a cluster. `cluster` is the one that its sender is in.
    pub(super) fn on_cluster_message(
        &mut self,
        now: Now,
        cluster: Option<ClusterId>,
        sender: Replica,
        message: ClusterMessage,
        disk: &mut dyn Disk,
    ) {
        let from = sender.node;
        match message {
            ClusterMessage::Join { who, .. } if !is_authentic(&who, sender) => {
                self.out.dropped(from, DropReason::ProtocolViolation);
            }
            ClusterMessage::Join { who, size } => {
                self.cluster.on_join(now.mono, &who, size, self.peers.reachable(), &mut self.out);
                if self.cluster.has_member(sender) {
                    // Sent right behind the layout, so that the new member does not serve requests under
                    // other settings.
                    self.peers.settings().send(from, &mut self.out);
                }
            }
            ClusterMessage::JoinRefused(reason) => {
                self.cluster.on_join_refused(from, cluster, reason, &mut self.out);
            }
            ClusterMessage::Invite { size } => {
                self.cluster.on_invite(now, from, cluster, size, &mut self.out);
            }
            // A node may found a cluster once a majority has *promised* to let it (see `cluster/founding.rs`). A node
            // stores its promise when it gives it, and again when the would-be founder releases it from that promise.
            ClusterMessage::Found { round, list } => {
                let has_promised =
                    self.cluster.on_request_to_found(from, round, list, &mut self.out);
                if has_promised {
                    self.cluster.write_promise(&mut self.store, disk, &mut self.out);
                }
            }
            ClusterMessage::Promised { round } => {
                self.cluster.on_promised(now.mono, from, round, &mut self.out);
            }
            ClusterMessage::Released { round } => {
                let is_released = self.cluster.on_released(from, round);
                if is_released {
                    self.cluster.write_promise(&mut self.store, disk, &mut self.out);
                }
            }
            ClusterMessage::Adopt(layout) => self.on_layout(now, sender, *layout, disk),
            // The answer to a `Survey`, which asks a member to describe its replicas of strong shards.
            ClusterMessage::Replicas { correlation, reports } => {
                self.with_admin(now, disk, |admin, env| {
                    admin.surveys.on_reports(env, sender, correlation, reports)
                });
            }
            // All other messages are accepted only from members.
            _ if !self.check_sender(cluster, sender) => {}
            ClusterMessage::Survey { correlation } => {
                let reports = self.keyspaces.strong.report_replicas(&self.groups);
                let answer = ClusterMessage::Replicas { correlation, reports };
                self.out.send_after(from, self.store.end(), answer);
            }
            ClusterMessage::Propose { epoch, command } if metadata::is_leader(&self.groups) => {
                self.cluster.on_propose(epoch, command);
            }
            ClusterMessage::Propose { .. } => self.out.dropped(from, DropReason::Misdirected),
        }
    }

    /// Adopts a later layout. A sender that has missed a recovery gets this node's layout instead.
    fn on_layout(&mut self, now: Now, sender: Replica, layout: Layout, disk: &mut dyn Disk) {
        let eras = self.compare_eras(sender, &layout);
        let is_forked = eras == Eras::Forked;
        self.folder_checks.set_forked(sender.node, is_forked);

        let has_same_users = self.cluster.layout().is_some_and(|mine| mine.auth == layout.auth);
        let epoch = layout.epoch;
        let mut lacks_later_users = false;
        let has_eventual_keys =
            || !matches!(self.store.scan_prefix(OBJECTS, &[]).next(&*disk), Ok(None));
        if eras == Eras::SenderMissedRecovery {
            self.send_layout(sender.node);
        } else if self.cluster.note_other_cluster(now.mono, sender.node, &layout, has_eventual_keys)
        {
            return; // The layout only says which cluster the sender has.
        } else if let Some(adoption) = self.cluster.decide_adoption(layout) {
            if lists_later_incarnation(&adoption.layout, self.cluster.hello()) {
                return halt::as_outdated(self, sender.node);
            }

            // The metadata group stops if the members' layouts disagree. A greater epoch then proves nothing, and only
            // a recovery is adopted.
            let is_new_era =
                self.cluster.layout().is_none_or(|mine| mine.eras != adoption.layout.eras);
            let may_adopt = is_new_era || !self.replica_checks.is_stopped(METADATA);
            let is_adopted = may_adopt && layout_switch::adopt(self, now, adoption, disk);
            lacks_later_users = !is_adopted && !has_same_users;
        }

        // Requests may have waited for the sender's layout, in case it has later users. That wait is over, unless the
        // layout does have other users and this node could not adopt it.
        if !lacks_later_users {
            self.requests.users_mut().on_layout(sender.node, epoch);
        }

        // A client that switches authentication on waits at the sender until all members have that layout. So confirm
        // it at once, with heartbeats, which state this node's epoch.
        if self.cluster.has_member(sender)
            && self.cluster.layout().is_some_and(|mine| mine.auth.enabled && epoch <= mine.epoch)
        {
            self.with_peers(now, |peers, env| peers.send_heartbeats(env, sender.node));
        }
    }

    fn compare_eras(&self, sender: Replica, theirs: &Layout) -> Eras {
        let is_of_other_era =
            |mine: &&Layout| mine.cluster == theirs.cluster && mine.eras != theirs.eras;
        match self.cluster.layout().filter(is_of_other_era) {
            Some(mine) if mine.replaces(theirs, sender) => Eras::SenderMissedRecovery,
            Some(mine) if !theirs.replaces(mine, self.cluster.hello().replica()) => Eras::Forked,
            _ => Eras::NoObstacle,
        }
    }

    /// Takes in the epoch in the heartbeats of any node of this cluster, even if the heartbeats will be dropped.
    ///
    /// Heartbeats count only between members. But this node may have missed the layout that makes the sender a member,
    /// or that makes this node one again after its removal. If this node cannot get that layout from the leader, it
    /// answers with heartbeats of its own. The sender sees their lower epoch, and sends the layout.
    fn on_epoch(&mut self, now: Now, sender: Replica, epoch: Epoch) {
        // A node that is in touch with the leader of the metadata group gets new layouts from there.
        let gets_layouts =
            metadata::is_in_touch(&self.groups, &self.cluster, self.peers.reachable());
        let may_have_missed_admission = match self.cluster.layout_as_member() {
            None => self.cluster.layout().is_some(), // This node was a member before.
            Some(_) => !self.cluster.has_member(sender) && !gets_layouts,
        };

        let from = sender.node;
        if may_have_missed_admission && self.epoch() < epoch {
            self.with_peers(now, |peers, env| peers.send_heartbeats(env, from));
        }
        // This node has no contact with the leader, and now hears a member that it suspects. So it was probably cut
        // off, and may have missed a change of the users.
        if !may_have_missed_admission && !self.peers.gossip().is_trusted(from) && !gets_layouts {
            self.requests.users_mut().on_return(now.mono, from);
        }

        self.requests.users_mut().on_epoch(now.mono, from, epoch);
        self.cluster.on_epoch(sender, epoch, &mut self.out);
    }

    /// Handles a member's heartbeats or settings, or its word that it no longer needs this stopping node.
    fn on_gossip(&mut self, now: Now, from: NodeId, message: GossipMessage, disk: &mut dyn Disk) {
        self.peers.on_heartbeats(now, from, &message, &mut self.out);
        match message {
            GossipMessage::Heartbeats { beats, epoch, .. }
            | GossipMessage::TimedHeartbeats { beats, epoch, .. } => {
                self.with_detours(|detours, env| detours.on_heartbeats(env, from, &beats));
                let mine = self.epoch();
                if epoch > mine {
                    // The sender then sees that this node lags, and sends the layout.
                    self.with_peers(now, |peers, env| peers.send_heartbeats(env, from));
                } else if epoch < mine {
                    self.send_layout(from);
                }

                // A stopping member waits until each peer says that none of its requests needs that member any more.
                if self.peers.gossip().condition(from) == Condition::Stopping
                    && !self.keyspaces.awaits(from)
                {
                    self.out.send_without_sync(from, GossipMessage::Released);
                }
            }
            GossipMessage::Released => self.watchdog.on_released(from),
            GossipMessage::SettingsAre { document, answer } => {
                let time = self.peers.agreed_time(now).latest;
                let answer_to = answer.then_some(from);
                let has_changed =
                    self.peers.settings_mut().merge(time, &document, answer_to, &mut self.out);
                if has_changed {
                    self.with_settings(now, |settings, env| settings.write(env, disk));
                }
            }
        }
    }

    /// Returns whether a message is from a member of this node's cluster. If not, records that it is dropped, and sends
    /// the layout to a sender that still counts itself in this cluster.
    pub(super) fn check_sender(&mut self, cluster: Option<ClusterId>, sender: Replica) -> bool {
        let from = sender.node;
        let Some(mine) = self.cluster.layout_as_member() else {
            self.out.dropped(from, DropReason::NotAMember);
            return false;
        };
        if Some(mine.cluster) != cluster {
            self.out.dropped(from, DropReason::ForeignCluster);
            return false;
        }
        if self.cluster.has_member(sender) {
            return true;
        }

        self.out.dropped(from, DropReason::NotAMember);
        self.send_layout(from);
        false
    }

    /// Sends this node's layout, unless the metadata group has stopped because the members' layouts disagree.
    pub(super) fn send_layout(&mut self, to: NodeId) {
        if let Some(layout) = self.cluster.layout()
            && !self.replica_checks.is_stopped(METADATA)
        {
            let message = ClusterMessage::Adopt(Box::new(layout.clone()));
            self.out.send_without_sync(to, message);
        }
    }
}

/// The event for a Raft message from another cluster, or for a group that is not here.
fn misdirected(from: Replica) -> EventKind {
    let event = RaftEvent::Dropped { from, reason: raft::DropReason::Misdirected };
    EventKind::Raft { group: METADATA, event }
}

/// Whether a newer layout lists this node at its own address, but with another data folder. If so, a later incarnation
/// has run here, and the machine has since returned to an earlier folder.
fn lists_later_incarnation(layout: &Layout, me: &Hello) -> bool {
    let listed = layout.members.get(&me.node);
    listed
        .is_some_and(|member| member.incarnation != me.incarnation && member.address == me.address)
}

/// Whether the hello in a request to join is that of its sender.
fn is_authentic(who: &Hello, sender: Replica) -> bool {
    who.replica() == sender && NodeId::of_name(&who.name) == sender.node
}
