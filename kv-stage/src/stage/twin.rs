//! A twin: the same cluster with one slider at another value, to which the same things are done at the same times.
//!
//! Its generated clients send the same requests. Its nodes send other messages, though, so latencies and losses fall
//! differently, and a single difference may be a race that went the other way.

use kv_core::model::id::PartitionId;
use kv_core::model::time::Mono;
use kv_sim::ActionRefused;
use kv_sim::config::refuse;

use super::{Knob, Stage};
use crate::scene::{Comparison, State, Traffic};
use crate::words::{count, listed};

#[derive(Clone, Debug)]
pub(crate) struct Twin {
    pub(crate) stage: Stage,
    knob: &'static Knob,
    /// What is measured in both clusters.
    quantity: Option<String>,
}

impl Twin {
    /// Plays up to the frame and the time of the original.
    pub(super) fn follow(&mut self, frame: u32, now: Mono) {
        self.stage.frame = frame;
        self.stage.move_client_messages();
        self.stage.run_until(now, false);
        self.stage.end_frame();
    }
}

impl Stage {
    pub(crate) fn start_twin(&mut self, slider: &str, value: u64) -> Result<(), ActionRefused> {
        let mut stage = Self { twin: None, ..self.clone() };
        stage.story.is_twin = true;
        stage.pins.retain(|(pinned, _)| pinned != slider);
        stage.hold(slider, value)?;
        self.twin = Some(Box::new(Twin { stage, knob: Knob::named(slider)?, quantity: None }));
        Ok(())
    }

    pub(super) fn compare(&mut self, quantity: &str) -> Result<(), ActionRefused> {
        self.measure(quantity)?;
        let Some(twin) = &mut self.twin else { return refuse("there is no twin to compare with") };
        twin.quantity = Some(quantity.into());
        Ok(())
    }

    pub(crate) fn comparison(&self, traffic: Traffic) -> Option<Comparison> {
        let Twin { stage, knob, quantity } = self.twin.as_deref()?;
        let result = |stage: &Self| {
            let measured = quantity.as_ref().and_then(|it| stage.measure(it).ok());
            measured.map_or_else(String::new, |(_, text)| text)
        };
        Some(Comparison {
            picture: stage.picture(traffic),
            settings: (knob.at(self.value(knob)), knob.at(stage.value(knob))),
            results: (result(self), result(stage)),
        })
    }

    /// Says how the twin has fared so far, compared with the original.
    pub(crate) fn verdict_on_twin(&self) -> Option<String> {
        let Comparison { settings: (own, other), results, .. } =
            self.comparison(Traffic::Hidden)?;
        let twin = &self.twin.as_ref()?.stage;
        let mut answers = self.clients.iter().zip(&twin.clients).rev();
        let differing = answers.find_map(|(ours, theirs)| {
            let (word, twin) = ours.told().zip(theirs.told()).filter(|(a, b)| a.text != b.text)?;
            Some([word, twin].map(|word| format!("{} got “{}”", ours.called(), word.text)))
        });
        let effects = twin.meter.total.effects(&self.meter.total);
        let [ours, theirs] = match (results, differing) {
            ((ours, theirs), _) if !ours.is_empty() => [ours, theirs],
            (_, Some(answers)) => answers,
            _ if self.world.workload().per_second > 0 && !effects.is_empty() => {
                return Some(format!("{other}: {}.", listed(&effects)));
            }
            _ if self.situation() != twin.situation() => {
                [self, twin].map(|stage| stage.situation().trim_end_matches('.').into())
            }
            _ => return Some("So far, the twin has done the same as the original.".into()),
        };
        Some(format!("{own}: {ours}. {other}: {theirs}."))
    }

    /// A quantity of this step: its number, and a text with that number.
    pub(super) fn measure(&self, quantity: &str) -> Result<(u64, String), ActionRefused> {
        let counted = |number: u64, noun: &str, rest: &str| {
            (number, format!("{}{rest}", count(number, noun)))
        };
        Ok(match quantity {
            "messages" => counted(self.messages.sent, "message", ""),
            "overtaking" => counted(self.messages.overtaking, "message", " out of order"),
            "listed" => counted(self.messages.keys_listed, "key", " listed"),
            "failures" => counted(self.meter.total.failed, "failed request", ""),
            "stale" => counted(self.meter.total.stale, "stale read", ""),
            "suspicions" => counted(self.meter.events("suspected"), "suspicion", ""),
            "missing" => counted(self.missing_copies(), "copy", " missing"),
            "owners" => counted(self.owners().len() as u64, "owner", ""),
            "moved" => {
                let ring = self.ring();
                let text = format!("{} of {} moved", ring.moved_keys, count(ring.keys, "key"));
                (100 * ring.moved_keys / ring.keys.max(1), text)
            }
            "unmerged" => {
                let levels =
                    self.world.node(0).map(|node| node.store().view().levels).unwrap_or_default();
                counted(
                    levels.first().map_or(0, |level| level.tables.len() as u64),
                    "unmerged table",
                    " on n1",
                )
            }
            "history" => {
                let kept = self.world.node(0).and_then(|node| node.revisions_kept(self.key()));
                counted(kept.unwrap_or(0), "revision", " kept on n1")
            }
            "pairs" => {
                let copy = self.world.object(0, self.key());
                counted(copy.map_or(0, |copy| copy.clock().pairs()), "pair", " on n1")
            }
            "waiting" => {
                let answer = self.clients.first().and_then(|client| client.answer.as_ref());
                let millis = answer.map_or(0, |it| (it.ended - it.record.called).as_millis());
                (millis, format!("{millis} ms of waiting"))
            }
            "latency" => {
                let slowest =
                    self.meter.samples.iter().map(|sample| sample.p99_ms).max().unwrap_or(0);
                (slowest, format!("{slowest} ms for the slowest request"))
            }
            _ => return refuse(format!("{quantity} cannot be measured")),
        })
    }

    /// How many eventual keys the running owners lack, each compared with the node that has the most.
    fn missing_copies(&self) -> u64 {
        let Some(layout) = self.world.layout() else { return 0 };
        let partitions = (0..layout.ring.partitions()).map(PartitionId);
        let missing = partitions.map(|partition| {
            let keys = |node| self.keys_in(node, partition);
            let most = self.nodes().map(keys).max().unwrap_or(0);
            let owners = self.indices(&layout.owners(partition)).into_iter();
            owners
                .filter(|node| self.state(*node) == State::Up)
                .map(|node| most - keys(node))
                .sum::<u64>()
        });
        missing.sum()
    }
}
