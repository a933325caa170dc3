//! Passes messages, changes of links and requests to the parts that they are for, and drops or refuses the rest.
//!
//! A link reaches the protocols only after the [witness](crate::witness) has checked it.

use alloc::boxed::Box;
use alloc::string::ToString;
use alloc::vec::Vec;

use super::metadata::{self, METADATA};
use super::surveys::{self, Purpose};
use super::{Halt, Node, inputs, removal, upgrade};
use crate::causal;
use crate::cluster::{BadClaim, PendingChange};
use crate::format::keys::PROMISE;
use crate::gossip::Digest;
use crate::injected_bugs::{Bug, is_injected};
use crate::io::Input;
use crate::model::error::{Conflict, RequestError, Unavailable};
use crate::model::event::{DropReason, EventKind, raft};
use crate::model::id::{ClusterId, Epoch, Incarnation, LogPosition, NodeId, Replica, RequestId};
use crate::model::message::cluster::{ClusterCommand, ClusterMessage, ReplicaReport};
use crate::model::message::export::ExportMessage;
use crate::model::message::gossip::{Condition, GossipMessage, Heartbeat};
use crate::model::message::{Envelope, Hello, Message};
use crate::model::release::ClusterVersion;
use crate::model::request::admin::AdminRequest;
use crate::model::request::export::ExportCursor;
use crate::model::request::{Reply, Request, Room};
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono, Now};
use crate::raft::RaftEvent;
use crate::storage::Batch;
use crate::storage::disk::Disk;

// Messages.
impl Node {
    pub(super) fn on_message(&mut self, now: Now, envelope: Envelope, disk: &mut dyn Disk) {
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
                    // Each group checks the senders itself, because a new member and the others may not know each
                    // other yet.
                    for _ in 0..self.groups.step(now.mono, sender, messages) {
                        self.drop_raft(sender);
                    }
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
        disk: &mut dyn Disk,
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
                    let reports = self.own_reports(now, disk);
                    let answer = ClusterMessage::Replicas { correlation, reports };
                    self.out.send(from, None, self.store.end(), answer);
                }
            }
            ClusterMessage::Replicas { correlation, reports } => {
                self.with_surveys(now, |it, env| it.on_reports(env, sender, correlation, reports));
            }
            ClusterMessage::Propose { epoch, command } => {
                if self.is_from_member(cluster, from, incarnation) {
                    self.on_propose(from, epoch, command);
                }
            }
        }
    }

    /// Adopts a later layout. A sender that has missed a recovery gets this node's layout instead.
    fn on_layout(&mut self, now: Now, sender: Replica, layout: Layout, disk: &mut dyn Disk) {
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
    fn write_promise(&mut self, disk: &mut dyn Disk) {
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

    fn on_gossip(&mut self, now: Now, from: NodeId, message: GossipMessage, disk: &mut dyn Disk) {
        match message {
            GossipMessage::Heartbeats { beats, epoch, interval, allowed, settings, wall } => {
                let digest = Digest { interval, allowed, settings, wall };
                self.on_heartbeats(now, from, &beats, epoch, digest);
                self.release(from);
            }
            GossipMessage::Released => self.condition.on_released(from),
            GossipMessage::SettingsAre { document, answer } => {
                if self.gossip.on_settings(now, from, &document, answer, &mut self.out) {
                    self.with_settings(now, |settings, env| settings.write(env, disk));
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
        if metadata::is_leader(&self.groups) {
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

    fn send_layout(&mut self, to: NodeId) {
        if let Some(layout) = self.cluster.layout().filter(|_| !self.checks.is_stopped(METADATA)) {
            let message = ClusterMessage::Adopt(Box::new(layout.clone()));
            self.out.send(to, None, LogPosition::START, message);
        }
    }

    /// Records a message from another cluster, or for a group that is not here. It has no other effect.
    fn drop_raft(&mut self, from: Replica) {
        let event = RaftEvent::Dropped { from, reason: raft::DropReason::Misdirected };
        self.out.event(EventKind::Raft { group: METADATA, event });
    }

    /// Releases a member that is stopping, unless a request still waits for it.
    fn release(&mut self, node: NodeId) {
        if self.gossip.condition(node) == Condition::Stopping
            && !(self.eventual.awaits(node) || self.strong.awaits(node) || self.causal.awaits(node))
        {
            self.out.send(node, None, LogPosition::START, GossipMessage::Released);
        }
    }

    /// Halts because a message of another node has proved that the data folder is outdated.
    pub(super) fn halt_as_outdated(&mut self, by: NodeId) {
        let (event, layout) = (EventKind::Outdated { by }, self.cluster.layout());
        let name = |node: NodeId| match self.witness.peer(node) {
            Some(peer) => crate::text::line(&peer.name),
            None => layout.map_or_else(|| node.to_string(), |it| it.name_of(node)),
        };
        self.halt(Halt::Outdated, event.describe(name), event);
    }

    fn on_export_message(
        &mut self,
        now: Now,
        from: NodeId,
        message: ExportMessage,
        disk: &dyn Disk,
    ) {
        match message {
            ExportMessage::Read { correlation, cursor, room } => {
                let Self { pins, settings, store, .. } = self;
                let read = pins.read(now.mono, (&cursor, room), settings, store, disk);
                let at = read.as_ref().map_or(LogPosition::START, |(_, at)| *at);
                let result = Box::new(read.map(|(page, _)| page));
                let page = ExportMessage::Page { correlation, result };
                self.out.send_unordered(from, at, Message::Export(page));
            }
            ExportMessage::Page { correlation, result } => {
                if let Some(id) = self.exports.take(correlation) {
                    self.out.reply(id, LogPosition::START, result.map(Reply::Exported));
                }
            }
        }
    }
}

// Links.
impl Node {
    /// Says how long running members need to link to this node, including those that its folder does not know. After
    /// a restart, it waits that long for a proof that the folder is outdated. Call this before the first input.
    pub fn expect_links_within(&mut self, now: Now, wait: Micros) {
        self.with_witness(now, |witness, env| witness.wait_at_start(env, wait));
    }

    pub(super) fn on_link(&mut self, now: Now, peer: Hello, up: bool, disk: &mut dyn Disk) {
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
    pub(super) fn continue_after_checks(&mut self, now: Now, disk: &mut dyn Disk) {
        while let Some(peer) = self.witness.next_link() {
            self.on_link_up(now, peer, disk);
        }
        while let Some((id, request, room)) =
            self.early_requests.next_ready(|request| self.witness.holds_up(request))
        {
            self.on_request(now, id, request, room, disk);
        }
    }

    fn on_link_up(&mut self, now: Now, peer: Hello, disk: &mut dyn Disk) {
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

    fn on_link_down(&mut self, now: Now, node: NodeId, disk: &mut dyn Disk) {
        self.gossip.link(node, false);
        self.groups.doubt_leader(now.mono, node);
        self.exports.on_link_down(node, &mut self.out);
        self.with_eventual(now, disk, |eventual, env| eventual.on_link_down(env, node));
        self.with_strong(now, disk, |strong, env| strong.on_link_down(env, node));
        self.with_causal(now, disk, |causal, env| causal.on_link_down(env, node));
    }

    /// Handles the change of a link, before gossip knows of it.
    fn doubt_users_at_link(&mut self, now: Now, peer: &Hello, up: bool) {
        match up {
            false => self.known_users.on_link_down(now.mono, peer.node),
            true if peer.cluster != self.cluster.hello().cluster => {
                self.known_users.give_up(peer.node)
            }
            true => self.known_users.on_link_up(now.mono, peer.node, self.is_in_touch()),
        }
    }

    /// Gives the requests in a message that never left to other nodes.
    pub(super) fn on_unsent(&mut self, now: Now, envelope: Envelope, disk: &mut dyn Disk) {
        let Envelope { to, message, .. } = envelope;
        self.gossip.link(to, false);
        match message {
            _ if forgets_unsent() => {}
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

#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// Whether a peer may have a link. If it [claims the place](super::claims_place) of a member, the shell first dials
    /// the address that it states, and passes the node that it has `found` there.
    pub fn check_claim(
        &mut self,
        now: Mono,
        peer: &Hello,
        found: Option<Replica>,
    ) -> Result<(), BadClaim> {
        self.cluster.check_claim(now, peer, found)
    }

    /// Tells the node that a member has refused it as [`BadClaim::Unproven`]. It says so, and founds no cluster.
    pub fn note_unreached(&mut self) {
        self.cluster.note_unreached();
    }

    /// Tells the node that the shell has refused a link, because another machine with the same name still answers. The
    /// node reports that, and does not let the peer take the place of that member.
    pub fn note_namesake(&mut self, now: Mono, peer: &Hello) {
        self.cluster.note_namesake(now, peer);
    }
}

// Requests.
impl Node {
    pub(super) fn on_request(
        &mut self,
        now: Now,
        id: RequestId,
        request: Request,
        room: Room,
        disk: &mut dyn Disk,
    ) {
        let operation = inputs::operation_of(&request);
        self.out.event(EventKind::Requested { request: id, operation });
        if let Some(error) = inputs::reason_to_refuse(&request, &self.cluster, &self.checks) {
            self.out.reply(id, LogPosition::START, Err(error));
            return;
        }
        match request {
            Request::Eventual(request) => {
                self.with_eventual(now, disk, |eventual, env| {
                    eventual.on_request(env, id, request, room);
                });
            }
            Request::Admin(request) => {
                if let Err(error) = self.on_admin_request(now, id, request, disk) {
                    self.out.reply(id, LogPosition::START, Err(error));
                }
            }
            Request::Export(cursor) => self.export(now, id, cursor, room, &*disk),
            Request::Causal { request, timeout } => {
                self.with_causal(now, disk, |causal, env| {
                    causal.on_request(env, id, request, timeout, room);
                });
            }
            Request::Strong { request, timeout } => {
                self.with_strong(now, disk, |strong, env| {
                    strong.on_request(env, id, request, timeout, room);
                });
            }
        }
    }

    fn on_admin_request(
        &mut self,
        now: Now,
        id: RequestId,
        request: AdminRequest,
        disk: &mut dyn Disk,
    ) -> Result<(), RequestError> {
        let (layout, reachable) = (self.cluster.membership(), self.gossip.reachable());
        match request {
            AdminRequest::Set { changes } => {
                self.with_settings(now, |settings, env| settings.set(env, id, &changes, disk))?
            }
            AdminRequest::AddPeer { peer } => {
                self.update_holds_keys(&*disk);
                self.request_change(now, id, PendingChange::Merge(peer));
            }
            AdminRequest::RemoveMember { node, force: true }
                if surveys::may_have_lost_shards(layout, reachable) =>
            {
                self.survey(now, Purpose::Remove(id, node), disk);
            }
            AdminRequest::RemoveMember { node, force } => {
                if !force
                    && let Some(conflict) =
                        layout.and_then(|it| removal::obstacle(it, reachable, node))
                {
                    return Err(RequestError::Conflict(conflict));
                }
                self.request_change(now, id, removal::change(layout, node, force));
            }
            AdminRequest::FindLostShards => self.survey(now, Purpose::Find(id), disk),
            AdminRequest::RecoverShards(shards) => {
                self.survey(now, Purpose::Recover(id, shards), disk)
            }
            AdminRequest::ChangeAuth(change) => {
                self.request_change(now, id, PendingChange::Auth(change))
            }
            AdminRequest::CheckUsers(certainty) => {
                // An election may have to end first.
                let election = 2 * self.settings.get(Setting::ElectionTimeoutMs);
                let timeout = election + self.settings.get(Setting::RequestTimeoutMs);
                self.known_users.check(now.mono, id, certainty, Micros::from_millis(timeout));
            }
            AdminRequest::FinalizeUpgrade => {
                let version = upgrade::version_to_finalize(&self.cluster, reachable)?;
                self.request_change(now, id, PendingChange::Version(version));
            }
            AdminRequest::TrustReplica(group) => match self.checks.trust(group, &mut self.out) {
                true => self.out.reply(id, LogPosition::START, Ok(Reply::Done)),
                false => return Err(Conflict::NotDisputed { group }.into()),
            },
            AdminRequest::Compact => self.upkeep.compact(id, &mut self.store, disk),
        }
        Ok(())
    }

    fn request_change(&mut self, now: Now, id: RequestId, change: PendingChange) {
        self.cluster.request_change(now, id, change, &mut self.out);
    }

    /// Tells the cluster machine whether this node would lose keys by joining another cluster.
    fn update_holds_keys(&mut self, disk: &dyn Disk) {
        // If the store cannot be read, it may contain a key.
        let uses_causal = self.cluster.layout().is_some_and(|it| !it.causal.shards.is_empty());
        let holds_keys = self.strong.has_keys(&self.store, disk).unwrap_or(true)
            || (uses_causal && causal::stored::has_keys(&self.store, disk));
        self.cluster.set_holds_keys(holds_keys);
    }

    /// Reads a page of a backup from a pin of this node, or asks the member that has the pin.
    fn export(
        &mut self,
        now: Now,
        id: RequestId,
        cursor: ExportCursor,
        room: Room,
        disk: &dyn Disk,
    ) {
        let member = cursor.node;
        if member == self.cluster.hello().node {
            match self.pins.read(now.mono, (&cursor, room), &self.settings, &mut self.store, disk) {
                Ok((page, at)) => self.out.reply(id, at, Ok(Reply::Exported(page))),
                Err(error) => self.out.reply(id, LogPosition::START, Err(error)),
            }
        } else if self.gossip.reachable().contains(&member) {
            self.correlation += 1;
            self.exports.wait(now.mono, self.correlation, id, member);
            let read = ExportMessage::Read { correlation: self.correlation, cursor, room };
            self.out.send_unordered(member, LogPosition::START, Message::Export(read));
        } else {
            self.out.reply(id, LogPosition::START, Err(Unavailable::PinLost.into()));
        }
    }

    pub(super) fn survey(&mut self, now: Now, purpose: Purpose, disk: &mut dyn Disk) {
        if let Some(id) = purpose.client()
            && !surveys::are_supported(self.cluster.membership())
        {
            let error = Conflict::NotFinalized { version: ClusterVersion::RECOVERY };
            return self.out.reply(id, LogPosition::START, Err(error.into()));
        }
        self.correlation += 1;
        let (correlation, own) = (self.correlation, self.own_reports(now, disk));
        self.with_surveys(now, |surveys, env| surveys.begin(env, correlation, purpose, own));
    }

    fn own_reports(&mut self, now: Now, disk: &mut dyn Disk) -> Vec<ReplicaReport> {
        self.with_strong(now, disk, |strong, env| strong.report_replicas(env)).unwrap_or_default()
    }

    pub(super) fn answer_user_checks(&mut self, now: Now) {
        for (id, result) in self.known_users.take_answers(now.mono) {
            let result = result.map(|()| Reply::Done).map_err(Into::into);
            self.out.reply(id, LogPosition::START, result);
        }
    }

    /// A halted node refuses requests and ignores all other inputs.
    pub(super) fn refuse(&mut self, input: Input) {
        if let Input::Request { id, .. } = input {
            let reason = self.halted().unwrap_or_default().into();
            self.out.reply(id, LogPosition::START, Err(Unavailable::Halted { reason }.into()));
        }
    }

    /// Refuses the requests that have not begun, so that the shell checks their rights again.
    pub(super) fn recall(&mut self, now: Now, disk: &mut dyn Disk) {
        self.early_requests.recall(&mut self.out);
        self.with_strong(now, disk, |strong, env| strong.recall(env));
    }

    pub(super) fn on_cancel(&mut self, id: RequestId) {
        self.early_requests.cancel(id);
        self.cluster.forget_change(id);
        self.strong.cancel(id);
        self.causal.cancel(id);
        self.eventual.cancel(id);
        self.upkeep.cancel(id);
        self.known_users.cancel(id);
        self.surveys.cancel(id);
    }
}

fn forgets_unsent() -> bool {
    is_injected(Bug::UnsentReportedAsUnknown)
}
