//! Tracks whether the users and roles that this node knows may be relied on.
//!
//! Users and roles are part of the *layout*, the cluster's configuration, whose versions are numbered by *epochs*.
//! [`access`](super::access) checks rights against this node's layout, so a node that has missed a layout could honour
//! a right that was revoked. There are three degrees of certainty:
//!
//! | the users are | if | needed for |
//! | --- | --- | --- |
//! | current | no member that this node can reach has a later layout | every request |
//! | recent | they were also confirmed within the rights delay, or authentication is off | keys |
//! | confirmed | the metadata group had committed nothing later when the check began | tokens, and changes of the cluster |
//!
//! A node in touch with its cluster gets each layout at once, so its users stay current at no cost. After it has
//! started, joined, been paused or been cut off, it may have missed a layout: its users are then *in doubt*. It waits
//! to hear from the members: each sends its epoch when a link comes up, and its layout if that is later. This needs no
//! leader, so a cluster without users serves as soon as it has started. A member that cannot be reached is not awaited.
//!
//! A linearizable read of the metadata group, the Raft group that decides the layout, confirms the users and ends any
//! doubt. A node makes these [`confirmations`] while a request waits, and regularly while authentication is on. The
//! *rights delay* is the option that says for how long a confirmation counts.
//!
//! In the code, the users are in doubt while [`KnownUsers`] awaits some member, or expects old messages. After a pause,
//! the first messages on an old link may have been queued for a long time, so their epochs may be out of date.

mod confirmations;

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use self::confirmations::Confirmations;
use crate::model::id::{Epoch, NodeId, Replica};
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono, Now};

/// How long to wait for a member that is being dialled, or is about to send its layout.
const DIAL_WAIT: Micros = Micros::from_millis(7_000);

/// How long a message may take on a working link. A node that is late by more than this was paused.
const LINK_WAIT: Micros = Micros::from_millis(1_000);

/// The longest that a doubt lasts, unless a further pause, a new link or an announced epoch starts a wait anew.
pub(super) const DOUBT_MAX: Micros = Micros(DIAL_WAIT.0 + LINK_WAIT.0);

/// What a node knows about the age of its users.
#[derive(Clone, Debug, Default)]
pub(crate) struct KnownUsers {
    /// The other members. Empty unless this node is a member.
    others: BTreeSet<NodeId>,

    /// The epoch of this node's layout.
    epoch: Epoch,

    /// The nodes that may have a later layout.
    awaited: BTreeMap<NodeId, Awaited>,

    /// Until when the messages that arrive may be old ones, which have piled up during a pause or a network partition.
    old_messages_until: Option<Mono>,

    /// A node that has handled no input by this time was paused.
    counts_as_paused_after: Mono,

    /// The reads of the metadata group, which are numbered in the order in which they begin.
    confirmations: Confirmations,

    /// The number of the last read that began before the current doubt. Such a read may have missed the same layout as
    /// this node, so only a read with a higher number can end the doubt.
    last_begun_before_doubt: u64,
}

/// The wait for one node's epoch or layout.
#[derive(Clone, Copy, Debug)]
struct Awaited {
    until: Mono,

    /// The later epoch that the node has announced, if any.
    epoch: Option<Epoch>,
}

/// How certain the users are at one moment. The table at the top of this file defines *current* and *recent*.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct UsersStatus {
    pub is_current: bool,
    pub is_recent: bool,

    /// The number of the last read of the metadata group that has confirmed the users.
    pub last_confirmation: u64,
}

impl UsersStatus {
    /// Whether the users are certain enough for reading and writing keys.
    pub(crate) fn serves_keys(self) -> bool {
        self.is_current && self.is_recent
    }
}

impl KnownUsers {
    pub(crate) fn new(rights_delay: Micros) -> Self {
        Self { confirmations: Confirmations::new(rights_delay), ..Self::default() }
    }

    // The status of the users, and the layouts that bring them.

    pub(crate) fn status(&self) -> UsersStatus {
        UsersStatus {
            is_current: self.is_current(),
            is_recent: self.confirmations.are_recent(),
            last_confirmation: self.confirmations.succeeded(),
        }
    }

    /// Records whether this node is a member of a cluster that checks rights. If so, even a sole member must confirm
    /// its users: after a crash, its log may hold a change that its layout has lost.
    pub(super) fn set_checks_rights(&mut self, now: Now, checks_rights: bool) {
        self.confirmations.set_time(now);
        self.confirmations.set_needed(checks_rights);
    }

    /// Until when the users are current, unless an input changes that. `None` if they are in doubt.
    pub(crate) fn current_until(&self) -> Option<Mono> {
        if !self.is_current() {
            None
        } else if self.others.is_empty() {
            // Without other members, no layout can be missed, even during a pause.
            Some(Mono::NEVER)
        } else {
            Some(self.counts_as_paused_after)
        }
    }

    /// Takes in a new layout, which may be the first since a start or a join.
    pub(super) fn follow_layout(&mut self, now: Now, layout: &Layout, me: Replica, is_first: bool) {
        let is_member = layout.is_member(me.node, me.incarnation);
        let is_other = |node: &NodeId| is_member && *node != me.node;
        let others = layout.members.keys().copied().filter(is_other).collect();

        if is_first {
            self.begin(now.mono, layout.epoch, others);
        } else {
            self.adopt(now.mono, layout.epoch, others);
        }

        self.set_checks_rights(now, is_member && layout.auth.enabled);
    }

    /// Takes in the first layout of a cluster, after a start or a join. Every member may have a later one.
    pub(super) fn begin(&mut self, now: Mono, epoch: Epoch, others: BTreeSet<NodeId>) {
        self.last_begun_before_doubt = self.confirmations.begun();
        self.confirmations.forget();
        self.awaited.clear();

        for &node in &others {
            self.await_node(node, now + DIAL_WAIT);
        }
        self.epoch = epoch;
        self.others = others;
    }

    /// Takes in a later layout of the same cluster.
    pub(super) fn adopt(&mut self, now: Mono, epoch: Epoch, others: BTreeSet<NodeId>) {
        // During a doubt, a new member may have a later layout too.
        if !self.is_current() {
            let added: Vec<NodeId> =
                others.iter().copied().filter(|node| !self.others.contains(node)).collect();
            for node in added {
                self.await_node(node, now + DIAL_WAIT);
            }
        }

        // Stop waiting for former members, and for those whose announced epoch has been reached.
        self.awaited.retain(|node, awaited| {
            let may_still_be_ahead = awaited.epoch.is_none_or(|theirs| epoch < theirs);
            others.contains(node) && may_still_be_ahead
        });
        if others.is_empty() {
            self.old_messages_until = None;
        }

        self.epoch = epoch;
        self.others = others;
    }

    // Pauses and links, which may begin a doubt.

    /// Records that a timer of the node is due at this time. If no input has come soon after, the node was paused.
    pub(crate) fn expect_input(&mut self, at: Mono) {
        self.counts_as_paused_after = at + LINK_WAIT;
    }

    /// Notices a pause. Call it before each input.
    pub(crate) fn on_input(&mut self, time: Now) {
        self.confirmations.set_time(time);
        let now = time.mono;
        let was_paused = self.counts_as_paused_after < now;
        if !was_paused {
            return;
        }

        // The node was paused, so no read that it began before can end the doubt.
        self.expect_input(now);
        self.last_begun_before_doubt = self.confirmations.begun();

        // Each wait that was under way begins again, because the pause has used up its time. A member that is not
        // awaited may have old messages queued on its link.
        for awaited in self.awaited.values_mut() {
            awaited.until = now + DIAL_WAIT;
        }
        if self.others.iter().any(|node| !self.awaited.contains_key(node)) {
            self.expect_old_messages(now);
        }
    }

    /// Records that a node which was cut off hears a suspected member again. Unless the member is awaited on a new
    /// link, its first messages may be old ones.
    pub(crate) fn on_return(&mut self, now: Mono, node: NodeId) {
        if self.others.contains(&node) && !self.awaited.contains_key(&node) {
            self.expect_old_messages(now);
        }
    }

    /// Records a new link within the cluster, and waits for the peer's epoch unless this node has missed nothing.
    ///
    /// `was_in_touch` says that layouts could reach this node before the link came up.
    pub(crate) fn on_link_up(&mut self, now: Mono, node: NodeId, was_in_touch: bool) {
        let has_missed_nothing = was_in_touch && self.is_current();
        if !self.others.is_empty() && !has_missed_nothing {
            self.await_node(node, now + LINK_WAIT);
        }
    }

    /// Records a lost link. Right after a pause, the peer has probably closed it because of that pause, and will be
    /// back soon. The peer is then awaited.
    pub(crate) fn on_link_down(&mut self, now: Mono, node: NodeId) {
        if self.old_messages_until.is_some() && self.others.contains(&node) {
            self.await_node(node, now + DIAL_WAIT);
        }
    }

    /// Records that a node cannot be reached, or knows nothing of this cluster.
    pub(crate) fn stop_awaiting(&mut self, node: NodeId) {
        self.awaited.remove(&node);
    }

    // What other nodes say about their layouts.

    /// Takes in the epoch that a node of this cluster has announced.
    ///
    /// During a doubt, this node waits for the layout of a later epoch. Outside a doubt, it ignores a later epoch,
    /// because a node that is in touch gets the layout at once anyway.
    pub(crate) fn on_epoch(&mut self, now: Mono, node: NodeId, epoch: Epoch) {
        if epoch <= self.epoch {
            self.awaited.remove(&node);
        } else if !self.is_current() {
            self.awaited.insert(node, Awaited { until: now + DIAL_WAIT, epoch: Some(epoch) });
        }
    }

    /// Records that a node has sent its layout. The wait for that node ends, unless it has announced a later epoch.
    pub(crate) fn on_layout(&mut self, node: NodeId, epoch: Epoch) {
        let has_sent_what_it_announced =
            |awaited: &Awaited| awaited.epoch.is_none_or(|announced| announced <= epoch);
        if self.awaited.get(&node).is_some_and(has_sent_what_it_announced) {
            self.awaited.remove(&node);
        }
    }

    // The reads of the metadata group, which confirm the users.

    pub(super) fn confirmations_begun(&self) -> u64 {
        self.confirmations.begun()
    }

    /// Lets the next read for a waiting request begin at once.
    pub(super) fn hurry(&mut self) {
        self.confirmations.hurry();
    }

    /// Counts a read of the metadata group as begun and returns its number, if one is due. `is_awaited` says whether a
    /// request waits for the users.
    pub(super) fn begin_confirmation_if_due(&mut self, is_awaited: bool) -> Option<u64> {
        self.confirmations.begin(is_awaited)
    }

    /// Records that the layout contains everything that was committed when this read began.
    pub(crate) fn on_read(&mut self, read: u64) {
        self.confirmations.on_success(read);
        let began_during_doubt = self.last_begun_before_doubt < read;
        if began_during_doubt {
            self.awaited.clear();
            self.old_messages_until = None;
        }
    }

    /// Ends the waits that are over.
    pub(crate) fn expire(&mut self, now: Mono) {
        if !self.is_current() {
            self.awaited.retain(|_, awaited| now < awaited.until);
            self.old_messages_until.take_if(|until| *until <= now);
        }
    }

    /// When [`Self::begin_confirmation_if_due`] is due.
    pub(super) fn next_deadline(&self, is_awaited: bool) -> Option<Mono> {
        self.confirmations.due(is_awaited)
    }

    // The doubt itself.

    fn is_current(&self) -> bool {
        self.awaited.is_empty() && self.old_messages_until.is_none()
    }

    fn expect_old_messages(&mut self, now: Mono) {
        self.note_start_of_doubt();
        self.old_messages_until = Some(now + LINK_WAIT);
    }

    fn await_node(&mut self, node: NodeId, until: Mono) {
        self.note_start_of_doubt();
        let awaited = self.awaited.entry(node).or_insert(Awaited { until, epoch: None });
        awaited.until = awaited.until.max(until);
    }

    /// Keeps earlier reads from ending a doubt that begins now. Call it before the change that begins the doubt.
    fn note_start_of_doubt(&mut self) {
        if self.is_current() {
            self.last_begun_before_doubt = self.confirmations.begun();
        }
    }
}
