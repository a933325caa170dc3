//! The mixed client that watches `eventual`. Like a server, it follows the feeds of all members, but one at a time.
//!
//! A watch ends if it may have missed a change, and then a new one begins.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::watch::{Cursor, WatchRequest};
use kv_core::model::request::eventual::{EventualReply, EventualRequest};
use kv_core::model::ring::layout::Layout;
use kv_core::model::time::Micros;
use kv_core::rng::Rng;

use super::unique_keys::PREFIX;
use crate::clients::client::{Client, Question, Situation};
use crate::clients::requests::Outcome;

#[derive(Clone, Debug, Default)]
pub(super) struct Watcher {
    /// Whether it has asked all members for the ends of their feeds.
    has_begun: bool,
    cursor: Cursor,
    layout: Option<Layout>,
    /// The members that are still to be asked in this round. The last one has the open request.
    round: Vec<NodeId>,
    silent: BTreeSet<NodeId>,
}

impl Client for Watcher {
    fn kinds(&self) -> &'static [&'static str] {
        &["eventual: watch"]
    }

    /// A watch ends if its node cannot reach the others, so it follows a load balancer.
    fn choose_node(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Option<u16> {
        let node = world.any_node(rng, |node| node.readiness().is_ok())?;
        let layout = world.testbed.node(node)?.layout()?;
        self.round.retain(|member| layout.members.contains_key(member));
        if self.round.is_empty() {
            self.round = layout.members.keys().copied().collect();
        }
        if self.layout.as_ref().is_none_or(|known| known.at != layout.at) {
            self.layout = Some(layout.clone());
        }
        Some(node)
    }

    fn next_request(&mut self, _: &Situation<'_>, _: &mut Rng) -> Question {
        let member = self.round.last().copied().unwrap_or_default();
        let after = self.has_begun.then(|| self.cursor.position(member));
        let request = WatchRequest { member, prefix: PREFIX.into(), after, wait: Micros(0) };
        Question::Other("eventual: watch", EventualRequest::Watch(request).into())
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        let (Some(member), Some(layout)) = (self.round.pop(), &self.layout) else { return };
        if let Ok(Reply::Eventual(EventualReply::Changed(changed))) = outcome {
            self.silent.remove(&member);
            match self.has_begun {
                true => self.cursor.advance(member, changed),
                false => self.cursor.begin(member, changed.upto),
            }
            self.cursor.forget_covered_gaps(layout);
            self.round.extend((!changed.is_last).then_some(member));
        } else {
            self.silent.insert(member);
        }
        let is_due = if self.has_begun { outcome.is_ok() } else { self.round.is_empty() };
        if is_due && self.cursor.is_complete(layout, &self.silent) {
            self.has_begun = true;
        } else if is_due {
            *self = Self::default();
        }
    }
}
