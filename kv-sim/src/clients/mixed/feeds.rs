//! The mixed client that watches `eventual`. Like a server, it follows the feeds of all members, but one at a time.
//!
//! A watch may end, and then a new one begins. Otherwise, it must report every write that was made after it began.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::{Map, Set};
use kv_core::model::id::NodeId;
use kv_core::model::request::eventual::watch::{Cursor, WatchRequest};
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::ring::layout::Layout;
use kv_core::model::time::{Micros, Mono};

use super::Problem;
use super::unique_keys::{PREFIX, UniqueKeys};
use crate::checker::Guarantee;
use crate::clients::requests::Outcome;

/// The current watch.
#[derive(Clone, Debug, Default)]
pub(crate) struct Watcher {
    /// How many watches have ended because they may have missed a change.
    pub(crate) ended: u64,
    /// When it had asked all members for the ends of their feeds.
    began: Option<Mono>,
    cursor: Cursor,
    layout: Option<Layout>,
    /// The members that are still to be asked in this round. The last one has the open request.
    round: Vec<NodeId>,
    asked: Mono,
    silent: Set<NodeId>,
    /// When each member was last asked and had no further changes.
    read: Map<NodeId, Mono>,
    reported: Set<Bytes>,
}

impl Watcher {
    /// Asks the next member for changes.
    pub(super) fn ask(&mut self, now: Mono, layout: &Layout) -> (&'static str, Request) {
        self.round.retain(|member| layout.members.contains_key(member));
        if self.round.is_empty() {
            self.round = layout.members.keys().copied().collect();
        }
        if self.layout.as_ref().is_none_or(|known| known.at != layout.at) {
            self.layout = Some(layout.clone());
        }
        self.asked = now;
        let member = self.round.last().copied().unwrap_or_default();
        let after = self.began.map(|_| self.cursor.position(member));
        let request = WatchRequest { member, prefix: PREFIX.into(), after, wait: Micros(0) };
        ("eventual: watch", Request::Eventual(EventualRequest::Watch(request)))
    }

    pub(super) fn end(&mut self, now: Mono, outcome: &Outcome) {
        let (Some(member), Some(layout)) = (self.round.pop(), &self.layout) else { return };
        if let Ok(Reply::Eventual(EventualReply::Changed(changed))) = outcome {
            self.silent.remove(&member);
            self.reported.extend(changed.keys.iter().cloned());
            match self.began {
                Some(_) => self.cursor.advance(member, changed),
                None => self.cursor.begin(member, changed.upto),
            }
            self.cursor.forget_covered_gaps(layout);
            match changed.is_last {
                true => drop(self.read.insert(member, self.asked)),
                false => self.round.push(member),
            }
        } else {
            self.silent.insert(member);
        }
        let is_due = if self.began.is_some() { outcome.is_ok() } else { self.round.is_empty() };
        if is_due && self.cursor.is_complete(layout, &self.silent) {
            self.began.get_or_insert(now);
        } else if is_due {
            *self = Self { ended: self.ended + u64::from(self.began.is_some()), ..Self::default() };
        }
    }

    /// Whether all feeds were read to their ends after this time.
    pub(super) fn has_read_since(&self, at: Mono) -> bool {
        let is_read = |member| self.read.get(member).is_some_and(|asked| at <= *asked);
        self.began.is_some()
            && self.layout.as_ref().is_some_and(|layout| layout.members.keys().all(is_read))
    }

    /// Checks that the watch has reported the writes that were acknowledged until this time.
    pub(super) fn check(&self, keys: &UniqueKeys, until: Mono) -> Result<(), Problem> {
        let Some(began) = self.began else { return Ok(()) };
        match keys.written(began, until).find(|key| !self.reported.contains(*key)) {
            Some(key) => Err((
                Guarantee::NoLostUpdate,
                format!("a watch from {} µs on has not ended, but misses {key:?}", began.0),
            )),
            None => Ok(()),
        }
    }
}
