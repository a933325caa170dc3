//! Draws a *twin*: a copy of a figure's cluster that gets the same commands at the same times, so that the reader can
//! compare the two. The twin has one slider at another value, or keeps the *rules* (safeguards such as pre-vote) that
//! the original has switched off.
//!
//! The nodes of a twin send other messages, so latencies and losses fall differently. A single difference between the
//! two may therefore be a race that went the other way.

use super::picture::picture;
use crate::claim::Claim;
use crate::run::{RunState, SliderDefinition, rules};
use crate::scene::Comparison;

/// A stage and its twin, side by side.
pub(crate) struct Twins<'a> {
    pub(crate) original: RunState<'a>,
    pub(crate) twin: RunState<'a>,
    /// The slider in which they differ; `None` if they differ in their rules.
    pub(crate) slider: Option<&'static SliderDefinition>,
}

impl Twins<'_> {
    /// What sets the original and the twin apart, such as "R = 2" or "Without pre-vote".
    pub(crate) fn captions(&self) -> (String, String) {
        let caption = |run: &RunState<'_>| {
            let Some(slider) = self.slider else { return rules::caption(run.world) };
            let value = run.sliders().value(slider);
            let label = slider.label.to_ascii_lowercase();
            match &*slider.value_text(value) {
                "on" => format!("With {label}"),
                "off" => format!("Without {label}"),
                _ => slider.label_with_value(value),
            }
        };
        (caption(&self.original), caption(&self.twin))
    }

    /// What the page draws of the twin. `claims` are the statements to print below it.
    pub(crate) fn comparison(&self, claims: &[Claim]) -> Comparison {
        let mut picture = picture(&self.twin);

        // A client of the twin learns of a request only when the request reaches the node. While the request is on its
        // way, the client shows the message of the original's client.
        for (in_twin, original) in picture.clients.iter_mut().zip(self.original.clients.iter()) {
            if original.is_sending() {
                in_twin.message = original.travelling_message();
            }
        }

        Comparison {
            picture,
            settings: self.captions(),
            sentence: claims.iter().map(Claim::sentence).collect(),
        }
    }
}
