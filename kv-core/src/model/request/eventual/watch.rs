//! Watches of the `eventual` keyspace: what a member is asked, what it answers, and where a client continues.
//!
//! No log orders the writes of this keyspace. Instead, each member has a *feed*: the latest keys whose values have
//! changed in its own store. A watch follows the feeds of all members, and its [`Cursor`] has a position in each. Feeds
//! are in memory, so a member that restarts loses some changes. Its feed then has a *gap*.
//!
//! Most of this file decides whether a watch has missed a change because of gaps, or whether other feeds *cover* them:
//!
//! 1. Every write reaches all owners of its key. So an owner that has never had a gap covers the other owners of its
//!    partitions, once the watch has read its feed to the end.
//! 2. After a rolling restart, every owner has had a gap, so the first rule no longer helps. A write may be lost in the
//!    gaps of the owners A and B, and not have reached C yet. When A repairs C, the key appears in two feeds: A's as
//!    the sender, and C's as the receiver. One further gap can hide only one of these. So a watch survives further
//!    gaps, but only one at a time.
//! 3. While partitions *move* to new owners, only the receiver records a key. So the second rule does not apply then.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::model::id::{Epoch, NodeId, PartitionId};
use crate::model::ring::layout::Layout;
use crate::model::time::Micros;
use crate::primitives::codec;

/// Asks a member for the next keys in its feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct WatchRequest {
    /// The member. Any node passes the request on to it.
    pub member: NodeId,
    /// Only keys with this prefix are reported.
    pub prefix: Bytes,
    /// Where to continue. If `None`, the member answers at once with the end of its feed.
    pub after: Option<FeedPosition>,
    /// How long the member waits for a change before it answers without one.
    pub wait: Micros,
}

/// A part of a member's feed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ChangedKeys {
    /// The keys, oldest change first. The changes are durable on the member.
    pub keys: Vec<Bytes>,
    /// Where to continue.
    pub upto: FeedPosition,
    /// Whether changes may be missing between the requested position and these keys.
    pub gap: bool,
    /// Whether the feed has no later changes yet.
    pub is_last: bool,
}

/// A position in the feed of one member.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct FeedPosition {
    /// Identifies the feed. A node has a new one after each start.
    pub feed: u64,
    /// The number of changes before this position.
    pub changes: u64,
}

/// How far a client has followed the feed of each member, and whether it has found a gap there.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Cursor {
    /// Where to continue in each member's feed, and which of its changes the client has been told about.
    feeds: BTreeMap<NodeId, (FeedPosition, Coverage)>,
    /// The members whose feeds were read to their ends after the latest gap was found. A cursor that is decoded from
    /// text lacks this field and the next, so the feeds are then read to their ends again.
    #[serde(skip)]
    read_to_end: BTreeSet<NodeId>,
    /// The [`settled_ring`] under which the feeds in `read_to_end` were read.
    #[serde(skip)]
    ring: Option<Epoch>,
}

/// Which changes of a member's partitions a client has been told about. Clients store cursors, so the order of the
/// variants must not change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Coverage {
    /// The client knows all changes since the watch began.
    Whole,
    /// Some changes may be missing.
    Gap,
    /// The client knows all changes since the member joined. The member knows nothing of keys that were deleted before.
    Joined,
    /// The feed had a gap, which other members have covered under this [`settled_ring`], or during a move if it is
    /// `None`. The client knows all changes except those that have yet to reach some owner.
    Covered(Option<Epoch>),
}

impl Cursor {
    // Following the feeds.

    /// Where to continue in a member's feed. A member that is new to the cursor will report a gap, unless it still
    /// has all changes since its data folder was created.
    #[must_use]
    pub fn position(&self, member: NodeId) -> FeedPosition {
        self.feeds.get(&member).map(|(position, _)| *position).unwrap_or_default()
    }

    /// Begins at the end of a member's feed.
    pub fn begin(&mut self, member: NodeId, end: FeedPosition) {
        self.feeds.insert(member, (end, Coverage::Whole));
    }

    /// Moves past the answer of a member.
    ///
    /// Once an answer [needs cover](Self::needs_cover), all feeds must be read to their ends again. The answer to a
    /// request that was sent earlier may show an end from before the gap. So the caller must clear `is_last` in such
    /// answers.
    pub fn advance(&mut self, member: NodeId, answer: &ChangedKeys) {
        if self.needs_cover(member, answer) {
            self.read_to_end = BTreeSet::new();
        }

        let coverage = if answer.gap {
            Coverage::Gap
        } else {
            // A member without a coverage is new to the cursor: it has joined since the watch began.
            self.coverage(member).unwrap_or(Coverage::Joined)
        };
        self.feeds.insert(member, (answer.upto, coverage));
        if answer.is_last {
            self.read_to_end.insert(member);
        }
    }

    // Covering gaps.

    /// Whether changes before this answer may be missing, so that other owners must report them. That is the case if
    /// the answer has a gap, or is the first one of a new member.
    #[must_use]
    pub fn needs_cover(&self, member: NodeId, answer: &ChangedKeys) -> bool {
        answer.gap || !self.feeds.contains_key(&member)
    }

    /// Whether a gap was found in a member's feed, and is not covered yet.
    #[must_use]
    pub fn has_gap(&self, member: NodeId) -> bool {
        self.coverage(member) == Some(Coverage::Gap)
    }

    /// Returns a test for the members whose answer is needed now, because reading their feeds to the end may cover a
    /// gap. They should answer without waiting for a change.
    pub(crate) fn needed_now(&self) -> impl Fn(NodeId) -> bool {
        let needs_no_cover = self.are_all_gaps_covered();
        move |member| !needs_no_cover && !self.read_to_end.contains(&member)
    }

    /// Whether a move has begun or ended since the last [`Self::forget_covered_gaps`]. If so, all feeds must be read to
    /// their ends again, and the caller must clear `is_last` in the answers to older requests.
    #[must_use]
    pub fn is_behind(&self, layout: &Layout) -> bool {
        self.ring != settled_ring(layout)
    }

    /// Forgets the members that have left. Also marks the gaps as covered, once other members have covered all of them.
    pub fn forget_covered_gaps(&mut self, layout: &Layout) {
        // What was read under other owners covers nothing.
        if self.is_behind(layout) {
            self.ring = settled_ring(layout);
            self.read_to_end = BTreeSet::new();
        }

        // Keep the members that have left, so that `is_complete` still sees that changes may be lost.
        if self.has_lost_former_owners(layout) {
            return;
        }

        self.feeds.retain(|member, _| layout.members.contains_key(member));
        if self.are_all_gaps_covered() || !self.has_read_enough_to_cover_gaps(layout) {
            return;
        }

        // All gaps are covered. A feed that has had one is marked, because it covers others only by the second rule of
        // the module's documentation.
        for (_, coverage) in self.feeds.values_mut() {
            *coverage = match coverage {
                Coverage::Whole | Coverage::Joined => Coverage::Whole,
                Coverage::Gap | Coverage::Covered(_) => Coverage::Covered(self.ring),
            };
        }
    }

    /// Whether each partition has owners that make up for all gaps, and whose feeds were read to their ends.
    fn has_read_enough_to_cover_gaps(&self, layout: &Layout) -> bool {
        let is_read = |member: &NodeId| self.read_to_end.contains(member);
        // The sender of a repair could be any member, so all feeds must have been read, except the one with the gap.
        let senders_can_help = self.count_lost_feeds(layout) <= 1
            && layout.members.keys().all(|member| is_read(member) || self.has_gap(*member));
        let covers_others =
            |owner: &NodeId| is_read(owner) && self.covers(*owner, layout, senders_can_help);

        owners_by_partition(layout).all(|owners| {
            let are_all_complete = self.has_no_gaps(&owners) && owners.iter().all(is_read);
            are_all_complete || owners.iter().any(covers_others)
        })
    }

    /// Whether no change can have been missed: each partition has an owner that can cover the gaps of the others. An
    /// owner that has just joined cannot, nor can one in `silent`, the members that do not answer.
    #[must_use]
    pub fn is_complete(&self, layout: &Layout, silent: &BTreeSet<NodeId>) -> bool {
        if self.has_lost_former_owners(layout) {
            return false;
        }

        let lost_feeds = self.count_lost_feeds(layout);

        // The usual case needs no look at single partitions.
        let follows_all_members = lost_feeds == 0 && self.feeds.len() == layout.members.len();
        if follows_all_members && layout.moving.is_none() {
            return true;
        }

        // Unlike `has_read_enough_to_cover_gaps`, this asks only whether the gaps can still be covered. So the feeds
        // need not have been read yet.
        let senders_can_help = lost_feeds <= 1;
        let covers_others = |owner: &NodeId| {
            !silent.contains(owner) && self.covers(*owner, layout, senders_can_help)
        };
        owners_by_partition(layout)
            .all(|owners| self.has_no_gaps(&owners) || owners.iter().any(covers_others))
    }

    // The text form.

    /// Encodes the cursor as text for clients.
    #[must_use]
    pub fn to_text(&self) -> String {
        let feeds = self.feeds.clone();
        URL_SAFE_NO_PAD.encode(codec::encode(&Self { feeds, ..Self::default() }))
    }

    /// Decodes a text made by [`Self::to_text`]. Returns `None` for any other text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        let bytes = URL_SAFE_NO_PAD.decode(text).ok()?;
        codec::decode(&bytes).ok()
    }

    // What the coverage of the feeds implies.

    fn coverage(&self, member: NodeId) -> Option<Coverage> {
        self.feeds.get(&member).map(|(_, coverage)| *coverage)
    }

    /// Whether no feed needs the help of the others any more.
    fn are_all_gaps_covered(&self) -> bool {
        self.feeds.values().all(|(_, coverage)| {
            *coverage == Coverage::Whole || *coverage == Coverage::Covered(self.ring)
        })
    }

    /// Whether a member has left, and so many feeds are lost that some partition may have lost all its earlier owners.
    /// Nobody else would know of the deletes in that partition. The layout does not say what a former member owned, so
    /// this only counts members.
    fn has_lost_former_owners(&self, layout: &Layout) -> bool {
        let has_member_left = self.feeds.keys().any(|member| !layout.members.contains_key(member));
        let earlier_members =
            self.feeds.values().filter(|(_, coverage)| *coverage != Coverage::Joined).count();
        // How many owners each partition had. A small cluster may have had fewer members than replicas.
        let earlier_owners = layout.replicas.min(earlier_members as u64);
        has_member_left && self.count_lost_feeds(layout) >= earlier_owners
    }

    /// The number of members that have a gap or have left.
    fn count_lost_feeds(&self, layout: &Layout) -> u64 {
        let is_lost =
            |member: &&NodeId| self.has_gap(**member) || !layout.members.contains_key(member);
        self.feeds.keys().filter(is_lost).count() as u64
    }

    /// Whether none of these owners has a gap, and the cursor has a position for at least one of them.
    fn has_no_gaps(&self, owners: &[NodeId]) -> bool {
        owners.iter().any(|owner| self.feeds.contains_key(owner))
            && !owners.iter().any(|&owner| self.has_gap(owner))
    }

    /// Whether an owner makes up for the gaps of the other owners.
    ///
    /// An owner that has had a gap itself does so only if `senders_can_help`: at most one feed is lost, so a repair
    /// still shows in the feed of its sender or of its receiver. The owners must also be the same as when that gap was
    /// covered.
    fn covers(&self, owner: NodeId, layout: &Layout, senders_can_help: bool) -> bool {
        match self.coverage(owner) {
            Some(Coverage::Whole) => true,
            Some(Coverage::Covered(Some(epoch))) => {
                senders_can_help && settled_ring(layout) == Some(epoch)
            }
            _ => false,
        }
    }
}

fn owners_by_partition(layout: &Layout) -> impl Iterator<Item = Vec<NodeId>> {
    (0..layout.ring.partitions()).map(|at| layout.serving_owners(PartitionId(at)))
}

/// Identifies the current assignment of partitions to owners, by the epoch in which it began. `None` during a move.
fn settled_ring(layout: &Layout) -> Option<Epoch> {
    if layout.moving.is_some() { None } else { Some(layout.ring_epoch) }
}
