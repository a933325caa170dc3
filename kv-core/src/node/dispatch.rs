//! Passes messages, changes of links and requests to the parts that they are for, and drops or refuses the rest.
//!
//! A link reaches the protocols only after the [check of folders](crate::peers::outdated_folders) has checked it. They do not
//! know whether it is a [detour](detours).

use alloc::boxed::Box;

use bytes::Bytes;

use super::cold_inputs::{self, ColdInputs, Progress, Work};
use super::metadata::{self, METADATA};
use super::{Call, Node, halt, inputs, layout_switch};
use crate::cluster::BadClaim;
use crate::eventual::{Eventual, OBJECTS};
use crate::io::Frame;
use crate::model::event::{Cause, DropReason, EventKind, raft};
use crate::model::id::{ClusterId, Epoch, LogPosition, NodeId, PrefetchId, Replica, RequestId};
use crate::model::message::causal::CausalMessage;
use crate::model::message::cluster::ClusterMessage;
use crate::model::message::eventual::EventualMessage;
use crate::model::message::gossip::{Condition, GossipMessage};
use crate::model::message::{Envelope, Hello, Message};
use crate::model::request::Request;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono, Now};
use crate::peers::detours::{self, Change, Detours};
use crate::raft::RaftEvent;
use crate::storage::Waits;
use crate::storage::disk::Disk;
use crate::util::injected_bugs::{Bug, is_injected};

// Messages.
impl Node {
    pub(super) fn on_message(&mut self, now: Now, envelope: Envelope, disk: &mut dyn Disk) {
        let me = self.cluster.hello();
        if envelope.to != me.node || envelope.from == me.node {
            self.out.dropped(envelope.from, DropReason::Misdirected);
            return;
        }
        let is_accepted = self.folder_checks.accepts(now.mono, &envelope);
        let Envelope { cluster, from, incarnation, message, .. } = envelope;
        if !is_accepted && !matches!(message, Message::Folder(_)) {
            return; // For the protocols, the link is not up yet.
        }
        let sender = Replica { node: from, incarnation };
        let is_own_cluster = cluster == self.cluster.hello().cluster;
        if is_own_cluster
            && let Message::Gossip(peers) = &message
            && let Some(epoch) = peers.epoch()
        {
            self.on_epoch(now, sender, epoch);
        }
        match message {
            Message::Folder(check) => {
                self.with_folder_checks(now, |it, env| it.on_check(env, sender, &check));
                halt::follow_verdict(self, now);
            }
            Message::Cluster(message) => {
                let work = Work::Message { cluster, sender, message: Message::Cluster(message) };
                match self.cluster.membership() {
                    Some(mine) if work.may_leave(mine.cluster) => self.begin(now, work, disk),
                    _ => self.hand_to_part(now, work, Progress::default(), disk),
                }
            }
            Message::Raft(mut messages) if is_own_cluster && cluster.is_some() => {
                self.with_strong(now, disk, |it, env| {
                    it.filter_raft_messages(env, sender, &mut messages)
                });
                // Each group checks the senders itself, because a new member and the others may not know each other yet.
                for _ in 0..self.groups.step(now.mono, sender, messages) {
                    self.out.event(misdirected(sender));
                }
            }
            Message::Raft(_) => self.out.event(misdirected(sender)),
            // Like a link, a detour outlasts the removal of a member on its path.
            Message::Detour(message) if is_own_cluster && cluster.is_some() => {
                self.with_detours(|it, env| it.on_message(env, from, *message));
            }
            Message::Detour(_) => self.out.dropped(from, DropReason::ForeignCluster),
            // The other protocols accept messages only from members.
            _ if !self.is_from_member(cluster, sender) => {}
            Message::Check(message) => {
                self.with_checks(now, disk, |it, env| it.on_message(env, sender, *message));
            }
            Message::Gossip(message) => {
                self.cluster.note_same_cluster(sender);
                self.folder_checks.set_forked(from, false);
                self.on_gossip(now, from, message, disk);
            }
            Message::Causal(message) if self.causal.proves_loss(&message) => {
                halt::as_outdated(self, from, false);
            }
            Message::Eventual(_) | Message::Causal(_) | Message::Export(_) => {
                if self.is_first_arrival(from, &message) {
                    self.begin(now, Work::Message { cluster, sender, message }, disk);
                }
            }
            Message::Strong(messages) => {
                self.with_strong(now, disk, |it, env| it.on_messages(env, from, messages));
            }
        }
    }

    pub(super) fn on_frame(&mut self, now: Now, Frame(envelopes): Frame, disk: &mut dyn Disk) {
        self.with_eventual(now, disk, |it, _| it.gather_stores());
        for envelope in envelopes {
            self.out.begin(now, Cause::Message { from: envelope.from, id: envelope.id });
            self.on_message(now, *envelope, disk);
        }
        self.with_eventual(now, disk, Eventual::store_gathered);
    }

    /// Whether a message is no repetition of a forwarded request. This must be decided before others can overtake it.
    fn is_first_arrival(&mut self, from: NodeId, message: &Message) -> bool {
        let Some(layout) = self.cluster.membership() else { return false };
        match message {
            Message::Eventual(EventualMessage::Forward { correlation, .. }) => {
                self.eventual.accept_forwarded(layout, from, *correlation)
            }
            Message::Causal(CausalMessage::Forward { correlation, .. }) => {
                self.causal.accept_forwarded(layout, from, *correlation)
            }
            _ => true,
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
                    self.peers.settings().send(from, false, &mut self.out);
                }
            }
            ClusterMessage::JoinRefused(reason) => {
                self.cluster.on_join_refused(from, cluster, reason, &mut self.out);
            }
            ClusterMessage::Invite { size } => {
                self.cluster.on_invite(now, from, cluster, size, &mut self.out);
            }
            ClusterMessage::Found { round, list } => {
                if self.cluster.on_found(from, round, list, &mut self.out) {
                    self.cluster.write_promise(&mut self.store, disk, &mut self.out);
                }
            }
            ClusterMessage::Promised { round } => {
                self.cluster.on_promised(now.mono, from, round, &mut self.out);
            }
            ClusterMessage::Released { round } => {
                if self.cluster.on_released(from, round) {
                    self.cluster.write_promise(&mut self.store, disk, &mut self.out);
                }
            }
            ClusterMessage::Adopt(layout) => self.on_layout(now, sender, *layout, disk),
            ClusterMessage::Replicas { correlation, reports } => {
                self.with_admin(now, disk, |it, env| {
                    it.surveys.on_reports(env, sender, correlation, reports)
                });
            }
            _ if !self.is_from_member(cluster, sender) => {}
            ClusterMessage::Survey { correlation } => {
                let reports = self.strong.report_replicas(&self.groups);
                let answer = ClusterMessage::Replicas { correlation, reports };
                self.out.send(from, None, self.store.end(), answer);
            }
            ClusterMessage::Propose { epoch, command } if metadata::is_leader(&self.groups) => {
                self.cluster.on_propose(epoch, command);
            }
            ClusterMessage::Propose { .. } => self.out.dropped(from, DropReason::Misdirected),
        }
    }

    /// Adopts a later layout. A sender that has missed a recovery gets this node's layout instead.
    fn on_layout(&mut self, now: Now, sender: Replica, layout: Layout, disk: &mut dyn Disk) {
        let is_before_recovery = self.cluster.layout().is_some_and(|mine| {
            mine.cluster == layout.cluster
                && mine.eras != layout.eras
                && mine.replaces(&layout, sender)
        });
        let is_rival = self.cluster.layout().is_some_and(|mine| {
            mine.cluster == layout.cluster
                && mine.eras != layout.eras
                && !layout.replaces(mine, self.replica())
        });
        self.folder_checks.set_forked(sender.node, is_rival && !is_before_recovery);
        let has_same_users = self.cluster.layout().is_some_and(|mine| mine.auth == layout.auth);
        let (epoch, mut lacks_users) = (layout.epoch, false);
        let has_objects = || !matches!(self.store.scan_prefix(OBJECTS, &[]).next(&*disk), Ok(None));
        if is_before_recovery {
            self.send_layout(sender.node);
        } else if self.cluster.note_other_cluster(now.mono, sender.node, &layout, has_objects) {
            return;
        } else if let Some(adoption) = self.cluster.consider(layout) {
            // A later incarnation has run at this address, so the machine has returned to an earlier folder.
            let me = self.cluster.hello();
            let listed = adoption.layout.members.get(&me.node);
            if listed.is_some_and(|it| it.incarnation != me.incarnation && it.address == me.address)
            {
                return halt::as_outdated(self, sender.node, false);
            }
            // While layouts are in doubt, the greater epoch proves nothing. A recovery ends the doubt.
            let is_new_era = self.cluster.layout().is_none_or(|it| it.eras != adoption.layout.eras);
            let may_adopt = is_new_era || !self.checks.is_stopped(METADATA);
            let is_adopted = may_adopt && layout_switch::adopt(self, now, adoption, disk);
            lacks_users = !is_adopted && !has_same_users;
        }
        if !lacks_users {
            self.known_users.on_layout(sender.node, epoch);
        }
        // The sender may wait for all members to require tokens.
        if self.cluster.has_member(sender)
            && self.cluster.layout().is_some_and(|it| it.auth.enabled && epoch <= it.epoch)
        {
            self.with_peers(now, |it, env| it.send_heartbeats(env, sender.node));
        }
    }

    /// Takes in the epoch in the heartbeats of any node of this cluster.
    ///
    /// This node drops them if it has missed the layout that admits the sender, or that admits itself again. If
    /// nobody else will send that layout, it answers all the same, and its answer shows that it lags.
    fn on_epoch(&mut self, now: Now, sender: Replica, epoch: Epoch) {
        let is_dropped = match self.cluster.membership() {
            None => self.cluster.layout().is_some(),
            Some(_) => !self.cluster.has_member(sender) && !self.is_in_touch(),
        };
        let (from, mine) = (sender.node, self.epoch());
        if is_dropped && mine < epoch {
            self.with_peers(now, |it, env| it.send_heartbeats(env, from));
        }
        if !is_dropped && !self.peers.gossip().is_trusted(from) && !self.is_in_touch() {
            self.known_users.on_return(now.mono, from);
        }
        self.known_users.on_epoch(now.mono, from, epoch);
        self.cluster.on_epoch(sender, epoch, &mut self.out);
    }

    fn on_gossip(&mut self, now: Now, from: NodeId, message: GossipMessage, disk: &mut dyn Disk) {
        self.peers.on_heartbeats(now, from, &message, &mut self.out);
        match message {
            GossipMessage::Heartbeats { beats, epoch, .. }
            | GossipMessage::TimedHeartbeats { beats, epoch, .. } => {
                self.with_detours(|it, env| it.on_heartbeats(env, from, &beats));
                let mine = self.epoch();
                if epoch > mine {
                    // The sender then sees that this node lags, and sends the layout.
                    self.with_peers(now, |it, env| it.send_heartbeats(env, from));
                } else if epoch < mine {
                    self.send_layout(from);
                }
                self.release(from);
            }
            GossipMessage::Released => self.condition.on_released(from),
            GossipMessage::SettingsAre { document, answer } => {
                let (time, answer_to) =
                    (self.peers.agreed_time(now).latest, answer.then_some(from));
                if self.peers.settings_mut().merge(time, &document, answer_to, &mut self.out) {
                    self.with_settings(now, |it, env| it.write(env, disk));
                }
            }
        }
    }

    /// If not, records that the message is dropped. A sender in this cluster then gets the layout.
    fn is_from_member(&mut self, cluster: Option<ClusterId>, sender: Replica) -> bool {
        let from = sender.node;
        match self.cluster.membership().map(|mine| Some(mine.cluster) == cluster) {
            None => self.out.dropped(from, DropReason::NotAMember),
            Some(false) => self.out.dropped(from, DropReason::ForeignCluster),
            Some(true) if self.cluster.has_member(sender) => return true,
            Some(true) => {
                self.out.dropped(from, DropReason::NotAMember);
                self.send_layout(from);
            }
        }
        false
    }

    fn send_layout(&mut self, to: NodeId) {
        if let Some(layout) = self.cluster.layout().filter(|_| !self.checks.is_stopped(METADATA)) {
            let message = ClusterMessage::Adopt(Box::new(layout.clone()));
            self.out.send(to, None, LogPosition::START, message);
        }
    }

    /// Releases a member that is stopping, unless a request still waits for it.
    fn release(&mut self, node: NodeId) {
        if self.peers.gossip().condition(node) == Condition::Stopping
            && !(self.eventual.awaits(node) || self.strong.awaits(node) || self.causal.awaits(node))
        {
            self.out.send(node, None, LogPosition::START, GossipMessage::Released);
        }
    }
}

// Links.
impl Node {
    /// Says how long running members need to link to this node, including those that its folder does not know. After
    /// a restart, it waits that long for a proof that the folder is outdated. Call this before the first input.
    pub fn expect_links_within(&mut self, now: Now, wait: Micros) {
        self.with_folder_checks(now, |it, env| it.wait_at_start(env, wait));
    }

    pub(super) fn with_detours(&mut self, run: impl FnOnce(&mut Detours, &mut detours::Env<'_>)) {
        let Self { detours, cluster, out, .. } = self;
        run(detours, &mut detours::Env { me: cluster.hello(), layout: cluster.membership(), out });
    }

    /// Passes on what has happened on links and detours.
    pub(super) fn follow_detours(&mut self, now: Now, disk: &mut dyn Disk) {
        while let Some(change) = self.detours.next_change() {
            match change {
                Change::Link { peer, up } => self.on_link(now, peer, up, disk),
                // For the peer, the link may be a new one.
                Change::Direct(peer) => {
                    self.out.event(EventKind::LinkUp(peer));
                    self.with_folder_checks(now, |it, env| it.send_check(env, peer, false));
                    self.with_strong(now, disk, |it, env| it.on_new_path(env, peer));
                }
                Change::Load(peer, load, has) => self.peers.set_load(peer, load, has),
                Change::Doubt(to) => {
                    self.with_peers(now, |it, env| it.send_heartbeats(env, to));
                }
                Change::Arrived(envelope) => self.on_message(now, *envelope, disk),
            }
        }
    }

    fn on_link(&mut self, now: Now, peer: Hello, up: bool, disk: &mut dyn Disk) {
        let node = peer.node;
        self.doubt_users_at_link(now, &peer, up);
        if node == self.cluster.hello().node {
            self.out.dropped(node, DropReason::ProtocolViolation);
        } else if up {
            self.out.event(match self.detours.between(node) {
                [] => EventKind::LinkUp(node),
                [through, ..] => EventKind::Detour { to: node, through: *through },
            });
            self.cluster.on_hello(&peer);
            self.with_folder_checks(now, |it, env| it.on_link_up(env, peer));
            halt::follow_verdict(self, now);
        } else {
            self.out.event(EventKind::LinkDown(node));
            self.with_folder_checks(now, |it, env| it.on_link_down(env, node, disk));
            self.cluster.link(peer, false);
            self.peers.link(node, false);
            self.groups.doubt_leader(now.mono, node);
            self.cold_inputs.on_link_down(node);
            self.admin.exports.on_link_down(node, &mut self.out);
            self.with_eventual(now, disk, |it, env| it.on_link_down(env, node));
            self.with_strong(now, disk, |it, env| it.on_link_down(env, node));
            self.with_causal(now, disk, |it, env| it.on_link_down(env, node));
        }
    }

    /// Passes on the links that have passed their check, and then the requests that have waited for that.
    pub(super) fn continue_after_checks(&mut self, now: Now, disk: &mut dyn Disk) {
        while let Some(peer) = self.folder_checks.next_link() {
            self.on_link_up(now, peer, disk);
        }
        while let Some(call) =
            self.early_requests.next_ready(|request| self.folder_checks.holds_up(request))
        {
            self.update_access(now);
            self.on_request(now, call, disk);
        }
    }

    fn on_link_up(&mut self, now: Now, peer: Hello, disk: &mut dyn Disk) {
        let node = peer.node;
        // The check of the folders may have outlasted the wait for this node's epoch.
        self.doubt_users_at_link(now, &peer, true);
        self.peers.link(node, true);
        if !self.detours.between(node).is_empty() {
            self.groups.ask_again(now.mono, node);
        }
        let member = self.cluster.has_member(peer.replica());
        let is_elsewhere = peer.cluster != self.cluster.hello().cluster;
        if member && !is_elsewhere && !halt::check_version(self, peer.version) {
            return;
        }
        if self.is_in_other_cluster(&peer) && !member {
            self.send_layout(node); // So that both sides know which cluster is the older one.
        }
        self.cluster.link(peer, true);
        self.cluster.on_link_up(now.mono, node, &mut self.out);
        if member {
            self.with_peers(now, |it, env| it.send_heartbeats(env, node));
            if is_elsewhere {
                // It was admitted but does not know that yet, because one of the two nodes was not running
                // then.
                self.send_layout(node);
            }
            self.with_eventual(now, disk, |it, env| it.on_link_up(env, node));
        }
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
        self.peers.link(to, false);
        match message {
            _ if forgets_unsent() => {}
            Message::Eventual(message) => {
                self.with_eventual(now, disk, |it, env| it.on_unsent(env, to, message));
            }
            Message::Causal(message) => {
                self.with_causal(now, disk, |it, env| it.on_unsent(env, to, &message));
            }
            Message::Strong(messages) => {
                self.with_strong(now, disk, |it, env| it.on_unsent(env, to, &messages));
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
    ///
    /// # Errors
    ///
    /// If it claims the place of a member, but is not the node that was `found`. The failed claim is remembered.
    pub fn check_claim(
        &mut self,
        now: Mono,
        peer: &Hello,
        found: Option<Replica>,
    ) -> Result<(), BadClaim> {
        self.cluster.check_claim(now, peer, found)
    }

    /// Whether a peer that has dialled this node may have a link yet. If not, it must dial again.
    #[must_use]
    pub fn takes_call_from(&self, peer: &Hello) -> bool {
        self.cluster.takes_call_from(peer)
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
    pub(super) fn on_request(&mut self, now: Now, call: Call, disk: &mut dyn Disk) {
        if self.folder_checks.holds_up(&call.request) {
            return self.early_requests.push(call);
        }
        let operation = inputs::operation_of(&call.request);
        self.out.event(EventKind::Requested { request: call.id, operation });
        if !self.refuses(&call)
            && let Some(call) = self.access.admit(call, &mut self.known_users, &mut self.out)
        {
            self.begin(now, Work::Call(call), disk);
        }
    }

    /// Tells the check of rights how certain the users are. Call it before a keyspace can go on with a waiting write.
    pub(super) fn update_access(&mut self, now: Now) {
        if !self.access.update(now, self.known_users.standing()) {
            return;
        }
        let writes = self.access.open_writes();
        for call in self.cold_inputs.take_calls(now.mono, |id| writes.binary_search(&id).is_ok()) {
            self.access.take_back(call.id, *call.request, call.reply_limit);
        }
        for id in writes {
            let strong = self.strong.recall(now.mono, id);
            if let Some((request, limit)) = strong.or_else(|| self.causal.recall(now.mono, id)) {
                self.access.take_back(id, request, limit);
            }
        }
    }

    /// Begins the requests that have waited for the users, and the next confirmation. Returns whether any request began.
    pub(super) fn continue_with_users(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        self.update_access(now);
        let calls = self.access.review(&self.settings, &mut self.out);
        let has_calls = !calls.is_empty();
        for call in calls {
            if !self.refuses(&call) {
                self.begin(now, Work::Call(call), disk);
            }
        }
        if let Some(read) = self.known_users.next_read(self.access.is_waiting())
            && let Some(group) = self.groups.touch(METADATA)
        {
            group.read(now.mono, read);
        }
        has_calls
    }

    /// Refuses a request that this node serves for nobody. Returns whether it did.
    fn refuses(&mut self, call: &Call) -> bool {
        let reason = inputs::reason_to_refuse(&call.request, &self.cluster, &self.checks);
        reason.map(|error| self.out.refuse(call.id, error)).is_some()
    }

    /// Does nothing unless this node is a member.
    fn with_cold_inputs<R>(
        &mut self,
        now: Now,
        disk: &dyn Disk,
        run: impl FnOnce(&mut ColdInputs, &mut cold_inputs::Env<'_>) -> R,
    ) -> Option<R> {
        let Self { cold_inputs, cluster, settings, store, out, .. } = self;
        let (now, layout) = (now.mono, cluster.membership()?);
        Some(run(cold_inputs, &mut cold_inputs::Env { now, layout, settings, store, disk, out }))
    }

    /// Passes an input to its part, as soon as that need not wait for the disk.
    fn begin(&mut self, now: Now, work: Work, disk: &mut dyn Disk) {
        let ready = self.with_cold_inputs(now, disk, |it, env| it.admit(env, work)).flatten();
        if let Some(work) = ready {
            self.hand_to_part(now, work, Progress::default(), disk);
        }
    }

    pub(super) fn on_prefetched(
        &mut self,
        now: Now,
        id: PrefetchId,
        bytes: Option<&Bytes>,
        disk: &mut dyn Disk,
    ) {
        self.store.prefetched(id, bytes);
        self.with_strong(now, disk, |it, env| it.on_prefetched(env, id));
        self.with_eventual(now, disk, |it, env| it.on_prefetched(env, id));
        self.with_causal(now, disk, |it, env| it.on_prefetched(env, id));
        let ready = self.with_cold_inputs(now, disk, |it, env| it.on_prefetched(env, id));
        for (work, progress) in ready.into_iter().flatten() {
            let is_still_allowed = match &work {
                Work::Call(call) => !self.refuses(call),
                Work::Message { message: Message::Cluster(_), .. } => true,
                Work::Message { cluster, sender, .. } => self.is_from_member(*cluster, *sender),
            };
            if is_still_allowed {
                self.hand_to_part(now, work, progress, disk);
            }
        }
    }

    fn hand_to_part(&mut self, now: Now, work: Work, mut progress: Progress, disk: &mut dyn Disk) {
        if self.cluster.layout().is_some_and(|mine| work.may_leave(mine.cluster))
            && inputs::look_for_keys(self, &mut progress.waits, disk).is_pending()
            && self.cluster.membership().is_some()
        {
            self.with_cold_inputs(now, disk, |it, env| it.put_aside(env, work, progress));
            return;
        }
        let (copy, waits) = (work.reads_range().then(|| work.clone()), &mut progress.waits);
        match work {
            Work::Call(call) => self.carry_out(now, call, waits, disk),
            Work::Message { cluster, sender: sender @ Replica { node: from, .. }, message } => {
                match message {
                    Message::Cluster(it) => self.on_cluster_message(now, cluster, sender, it, disk),
                    Message::Eventual(message) => {
                        self.with_eventual(now, disk, |it, env| {
                            it.on_message(env, from, message, waits)
                        });
                    }
                    Message::Causal(message) => {
                        self.with_causal(now, disk, |it, env| {
                            it.on_message(env, from, message, waits)
                        });
                    }
                    Message::Export(read) => {
                        self.with_admin(now, disk, |it, env| {
                            it.exports.on_message(env, from, read, waits)
                        });
                    }
                    _ => unreachable!("other messages are passed on at once"),
                }
            }
        }
        if let Some(work) = copy {
            self.with_cold_inputs(now, disk, |it, env| it.put_aside(env, work, progress));
        }
    }

    fn carry_out(&mut self, now: Now, call: Call, waits: &mut Waits, disk: &mut dyn Disk) {
        let Call { id, request, reply_limit, .. } = call;
        match *request {
            Request::Eventual(request) => {
                self.with_eventual(now, disk, |it, env| {
                    it.on_request(env, id, request, reply_limit)
                });
            }
            Request::Admin(request) => {
                let result = self.with_admin(now, disk, |it, env| it.on_request(env, id, request));
                if let Err(error) = result {
                    self.out.refuse(id, error);
                }
            }
            Request::Export(cursor) => {
                self.with_admin(now, disk, |it, env| {
                    it.export(env, id, (cursor, reply_limit), waits)
                });
            }
            Request::Causal { request, timeout } => {
                self.with_causal(now, disk, |it, env| {
                    it.on_request(env, id, request, timeout, reply_limit)
                });
            }
            Request::Strong { request, timeout } => {
                self.with_strong(now, disk, |it, env| {
                    it.on_request(env, id, request, timeout, reply_limit)
                });
            }
        }
    }

    pub(super) fn on_cancel(&mut self, now: Now, id: RequestId) {
        self.cold_inputs.take_calls(now.mono, |it| it == id);
        self.early_requests.cancel(id);
        self.cluster.forget_change(id);
        self.strong.cancel(id);
        self.causal.cancel(id);
        self.eventual.cancel(id);
        self.upkeep.cancel(id);
        self.access.cancel(id);
        self.admin.surveys.cancel(id);
    }
}

fn forgets_unsent() -> bool {
    is_injected(Bug::UnsentReportedAsUnknown)
}

/// The event for a Raft message from another cluster, or for a group that is not here.
fn misdirected(from: Replica) -> EventKind {
    let event = RaftEvent::Dropped { from, reason: raft::DropReason::Misdirected };
    EventKind::Raft { group: METADATA, event }
}

fn is_authentic(who: &Hello, sender: Replica) -> bool {
    who.replica() == sender && NodeId::of_name(&who.name) == sender.node
}
