//! A twin: the same cluster with one slider at another value or with all rules, to which the same things are done at the
//! same times.
//!
//! Its nodes send other messages, so latencies and losses fall differently, and a single difference may be a race that
//! went the other way.

use super::picture::picture;
use crate::claim::Claim;
use crate::run::{Knob, Sight, rules};
use crate::scene::{Comparison, Traffic};

/// A stage and its twin, side by side.
pub(crate) struct Twins<'a> {
    pub(crate) original: Sight<'a>,
    pub(crate) twin: Sight<'a>,
    /// The slider in which they differ; `None` if they differ in their rules.
    pub(crate) knob: Option<&'static Knob>,
}

impl Twins<'_> {
    pub(crate) fn comparison(&self, traffic: Traffic, claims: &[Claim]) -> Comparison {
        let mut picture = picture(&self.twin, traffic);
        // A client of the twin gets its request only when that reaches the node.
        for (theirs, ours) in picture.clients.iter_mut().zip(self.original.clients.iter()) {
            if ours.is_sending() {
                theirs.message = ours.device().message;
            }
        }
        let captions = [&self.original, &self.twin].map(|sight| match self.knob {
            Some(knob) => knob.at(sight.sliders().value(knob)),
            None => rules::caption(sight.world),
        });
        Comparison {
            picture,
            settings: captions.into(),
            sentence: claims.iter().map(Claim::sentence).collect(),
        }
    }
}
