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
    feeds: Map<NodeId, (FeedPosition, bool)>,
    /// The members whose feeds were read to their ends after the latest gap was found.
    #[serde(skip)]
    read: Set<NodeId>,
}

impl Cursor {
    /// Where to continue in a member's feed. A member that is new to the cursor will report a gap, unless it still
    /// has all changes since its data folder was created.
    #[must_use]
    pub fn position(&self, member: NodeId) -> FeedPosition {
        self.feeds.get(&member).map(|(position, _)| *position).unwrap_or_default()
    }

    /// Moves past the answer of a member. After a gap, `is_last` counts only in the answers to later requests, so the
    /// caller must clear it in the others.
    pub fn advance(&mut self, member: NodeId, answer: &ChangedKeys) {
        let (position, gap) = self.feeds.entry(member).or_default();
        *position = answer.upto;
        *gap |= answer.gap;
        if answer.gap {
            self.read = Set::new();
        }
        if answer.is_last {
            self.read.insert(member);
        }
    }

    /// Whether a gap was found in a member's feed, and is not covered yet.
    #[must_use]
    pub fn has_gap(&self, member: NodeId) -> bool {
        self.feeds.get(&member).is_some_and(|(_, gap)| *gap)
    }

    /// Whether a member should answer without waiting for a change, because that may cover a gap.
    #[must_use]
    pub fn is_needed_now(&self, member: NodeId) -> bool {
        !self.read.contains(&member) && self.feeds.values().any(|(_, gap)| *gap)
    }

    /// Forgets the gaps that other owners have covered, and the members that have left.
    pub fn forget_covered_gaps(&mut self, layout: &Layout) {
        self.feeds.retain(|member, _| layout.members.contains_key(member));
        if !self.feeds.values().any(|(_, gap)| *gap) || is_injected(Bug::GapNeverForgotten) {
            return;
        }
        let covers = |owner: &NodeId| {
            self.read.contains(owner) && self.feeds.get(owner).is_some_and(|(_, gap)| !gap)
        };
        let owners = (0..layout.ring.partitions()).map(|at| layout.owners(PartitionId(at)));
        let uncovered: Set<NodeId> =
            owners.filter(|owners| !owners.iter().any(covers)).flatten().collect();
        for (member, (_, gap)) in self.feeds.iter_mut() {
            *gap &= uncovered.contains(member);
        }
    }

    /// Whether no change can have been missed: each partition has an owner without a gap. An owner that does
    /// not answer cannot make up for the gaps of others.
    #[must_use]
    pub fn is_complete(&self, layout: &Layout, silent: &Set<NodeId>) -> bool {
        let has_no_gap = |owner: &NodeId| self.feeds.get(owner).is_some_and(|(_, gap)| !gap);
        let mut partitions = (0..layout.ring.partitions()).map(PartitionId);
        partitions.all(|partition| {
            let owners = layout.owners(partition);
            owners.iter().all(has_no_gap)
                || owners.iter().any(|owner| has_no_gap(owner) && !silent.contains(owner))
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
}
