//! A twin: the same cluster with one slider at another value, to which the same things are done at the same times.
//!
//! Its generated clients send the same requests. Its nodes send other messages, though, so latencies and losses fall
//! differently, and a single difference may be a race that went the other way.

use super::measure::measure;
use super::picture::picture;
use crate::run::{Knob, Sight};
use crate::scene::{Comparison, Traffic};
use crate::words::listed;

/// A stage and its twin, side by side.
pub(crate) struct Twins<'a> {
    pub(crate) original: Sight<'a>,
    pub(crate) twin: Sight<'a>,
    pub(crate) knob: &'static Knob,
    /// What is measured in both clusters.
    pub(crate) quantity: Option<&'a str>,
}

impl Twins<'_> {
    pub(crate) fn comparison(&self, traffic: Traffic) -> Comparison {
        let Self { original, twin, knob, quantity } = self;
        let result = |sight: &Sight<'_>| {
            let measured = quantity.and_then(|it| measure(sight, it).ok());
            measured.map_or_else(String::new, |(_, text)| text)
        };
        let setting = |sight: &Sight<'_>| knob.at(sight.sliders().value(knob));
        Comparison {
            picture: picture(twin, traffic),
            settings: (setting(original), setting(twin)),
            results: (result(original), result(twin)),
        }
    }

    /// Says how the twin has fared so far, compared with the original.
    pub(crate) fn verdict(&self) -> String {
        let Comparison { settings: (own, other), results, .. } = self.comparison(Traffic::Hidden);
        let Self { original, twin, .. } = self;
        let mut answers = original.clients.iter().zip(twin.clients.iter()).rev();
        let differing = answers.find_map(|(ours, theirs)| {
            let (word, twin) = ours.told().zip(theirs.told()).filter(|(a, b)| a.text != b.text)?;
            Some([word, twin].map(|word| format!("{} got “{}”", ours.called(), word.text)))
        });
        let effects = twin.meter.total().effects(original.meter.total());
        let [ours, theirs] = match (results, differing) {
            ((ours, theirs), _) if !ours.is_empty() => [ours, theirs],
            (_, Some(answers)) => answers,
            _ if original.world.workload().per_second > 0 && !effects.is_empty() => {
                return format!("{other}: {}.", listed(&effects));
            }
            _ if original.cluster.situation() != twin.cluster.situation() => {
                [original, twin].map(|sight| sight.cluster.situation().trim_end_matches('.').into())
            }
            _ => return "So far, the twin has done the same as the original.".into(),
        };
        format!("{own}: {ours}. {other}: {theirs}.")
    }
}
