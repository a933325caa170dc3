//! Watches of the `eventual` keyspace: what a member is asked, what it answers, and where a client continues.
//!
//! No log orders the writes of this keyspace. Instead, each member has a *feed*: the latest keys whose values have
//! changed in its own store. A watch follows the feeds of all members. Feeds are in memory, so a restart leaves a
//! gap. But every write reaches all owners of its key, so a watch misses nothing as long as each partition has one
//! owner without a gap. Once the feeds of those owners have been read to their ends, the gap is forgotten, and the
//! next member may restart.

use alloc::string::String;
use alloc::vec::Vec;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use bytes::Bytes;
use serde::{Deserialize, Serialize};

use crate::codec;
use crate::collections::{Map, Set};
use crate::injected_bugs::{Bug, is_injected};
use crate::model::id::{NodeId, PartitionId};
use crate::model::ring::layout::Layout;
use crate::model::time::Micros;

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
    feeds: Map<NodeId, (FeedPosition, Coverage)>,
    /// The members whose feeds were read to their ends after the latest gap was found.
    #[serde(skip)]
    read: Set<NodeId>,
}

/// Which changes of a member's partitions a client has been told about. Clients store this, so the order is fixed.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Coverage {
    /// All since the watch began.
    Whole,
    /// Some may be missing.
    Gap,
    /// All since the member joined. It knows nothing of the keys that were deleted before.
    Joined,
}

impl Cursor {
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

    /// Moves past the answer of a member. After an answer that [needs cover](Self::needs_cover), `is_last` counts only
    /// in the answers to later requests, so the caller must clear it in the others.
    pub fn advance(&mut self, member: NodeId, answer: &ChangedKeys) {
        if self.needs_cover(member, answer) {
            self.read = Set::new();
        }
        let coverage = if answer.gap { Some(Coverage::Gap) } else { self.coverage(member) };
        self.feeds.insert(member, (answer.upto, coverage.unwrap_or(Coverage::Joined)));
        if answer.is_last {
            self.read.insert(member);
        }
    }

    /// Whether other owners must report what came before an answer: it has a gap, or is the first of a new member.
    #[must_use]
    pub fn needs_cover(&self, member: NodeId, answer: &ChangedKeys) -> bool {
        answer.gap || !self.feeds.contains_key(&member)
    }

    /// Whether a gap was found in a member's feed, and is not covered yet.
    #[must_use]
    pub fn has_gap(&self, member: NodeId) -> bool {
        self.coverage(member) == Some(Coverage::Gap)
    }

    /// Whether a member should answer without waiting for a change, because that may cover a gap.
    #[must_use]
    pub fn is_needed_now(&self, member: NodeId) -> bool {
        !self.read.contains(&member) && !self.is_whole()
    }

    /// Forgets the gaps that other owners have covered, and the members that have left.
    pub fn forget_covered_gaps(&mut self, layout: &Layout) {
        self.feeds.retain(|member, _| layout.members.contains_key(member));
        if self.is_whole() || is_injected(Bug::GapNeverForgotten) {
            return;
        }
        let owners = (0..layout.ring.partitions()).map(|at| layout.owners(PartitionId(at)));
        let is_read = |owner: &NodeId| self.read.contains(owner);
        let is_covered = |owners: &[NodeId]| {
            self.has_whole_feed(owners, is_read)
                || self.has_no_gaps(owners) && owners.iter().all(is_read)
        };
        let uncovered: Set<NodeId> =
            owners.filter(|owners| !is_covered(owners)).flatten().collect();
        for (member, (_, coverage)) in self.feeds.iter_mut() {
            if !uncovered.contains(member) {
                *coverage = Coverage::Whole;
            }
        }
    }

    /// Whether no change can have been missed: each partition has an owner without a gap. An owner that does
    /// not answer, or has just joined, cannot make up for the gaps of others.
    #[must_use]
    pub fn is_complete(&self, layout: &Layout, silent: &Set<NodeId>) -> bool {
        let mut partitions = (0..layout.ring.partitions()).map(PartitionId);
        partitions.all(|partition| {
            let owners = layout.owners(partition);
            self.has_no_gaps(&owners) || self.has_whole_feed(&owners, |it| !silent.contains(it))
        })
    }

    /// Encodes the cursor as text for clients.
    #[must_use]
    pub fn to_text(&self) -> String {
        URL_SAFE_NO_PAD.encode(codec::encode(self))
    }

    /// Decodes a text made by [`Self::to_text`]. Returns `None` for any other text.
    #[must_use]
    pub fn from_text(text: &str) -> Option<Self> {
        codec::decode(&URL_SAFE_NO_PAD.decode(text).ok()?).ok()
    }

    fn coverage(&self, member: NodeId) -> Option<Coverage> {
        self.feeds.get(&member).map(|(_, coverage)| *coverage)
    }

    fn is_whole(&self) -> bool {
        self.feeds.values().all(|(_, coverage)| *coverage == Coverage::Whole)
    }

    /// An owner that has never answered does not count yet, unless none has.
    fn has_no_gaps(&self, owners: &[NodeId]) -> bool {
        owners.iter().any(|owner| self.feeds.contains_key(owner))
            && !owners.iter().any(|&owner| self.has_gap(owner))
    }

    fn has_whole_feed(&self, owners: &[NodeId], counts: impl Fn(&NodeId) -> bool) -> bool {
        owners.iter().any(|owner| counts(owner) && self.coverage(*owner) == Some(Coverage::Whole))
    }
}
