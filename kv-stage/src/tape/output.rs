//! What a tape shows of its current frame.

use kv_core::model::Keyspace;
use kv_sim::checker::Property;

use super::Tape;
use crate::details::{Check, Details, Panel};
use crate::diagram::{Diagram, Focus};
use crate::player::Player;
use crate::scene::{Overview, Phase, Reason, Scene, Subject, Traffic};
use crate::stage::merged;

/// The most points of a chart.
const SAMPLES_MAX: usize = 120;

impl Tape {
    /// What the reader sees.
    pub fn scene(&mut self, traffic: Traffic) -> Scene {
        let mut text = self.player.text();
        if self.player.is_refuted() {
            text.difference = self.difference.take().unwrap_or_else(|| self.find_difference());
            self.difference = Some(text.difference.clone());
        }
        let (stage, (sentence, slider)) = (&self.player.stage, self.player.sentence());
        Scene {
            text,
            picture: stage.picture(traffic),
            twin: stage.comparison(traffic),
            sentence,
            slider: slider.map(String::from),
            questions: self.player.questions(),
            offer: (self.player.phase == Phase::Free).then(|| stage.offer()).flatten(),
            frame: self.frame(),
            length: self.current().length,
            moving: self.is_moving(),
            pace: stage.pace.0,
            now_us: stage.world.now().0,
            hash: format!("{:016x}", stage.world.hash()),
        }
    }

    /// The timeline and the sliders.
    #[must_use]
    pub fn overview(&self) -> Overview {
        let (stage, latest) = (&self.player.stage, &self.latest().stage);
        Overview {
            marks: latest.story.entries.iter().map(|entry| entry.mark.clone()).collect(),
            samples: merged(&latest.meter.samples, SAMPLES_MAX),
            twin_samples: latest
                .twin
                .as_ref()
                .map_or_else(Vec::new, |it| merged(&it.stage.meter.samples, SAMPLES_MAX)),
            sliders: stage.sliders(),
            keyspace: match stage.setup.keyspace {
                Keyspace::Eventual => "eventual",
                Keyspace::Causal => "causal",
                Keyspace::Strong => "strong",
            },
            key: stage.setup.keys.first().cloned().unwrap_or_default(),
            branches: self.branches.iter().map(|branch| (branch.from, branch.length)).collect(),
            branch: self.branch,
        }
    }

    /// One mechanism in detail.
    #[must_use]
    pub fn diagram(&self, focus: &Focus) -> Diagram {
        self.player.stage.diagram(focus)
    }

    /// The contents of a panel.
    pub fn details(&mut self, panel: Panel) -> Details {
        let stage = &self.player.stage;
        match panel {
            Panel::Node(node) => Details::Node(stage.machine(node)),
            Panel::Messages => Details::Messages(stage.message_lines()),
            Panel::Events => Details::Events(stage.event_lines()),
            Panel::Health => Details::Health(stage.diagnosis().map(Box::new)),
            Panel::Checks => {
                let branch = &mut self.branches[self.branch];
                let checks =
                    Property::ALL.map(|it| Check::of(stage, it, branch.check(&self.player, it)));
                Details::Checks(checks.into_iter().flatten().collect())
            }
        }
    }

    /// Answers "Why?". `None` if the subject is no longer known.
    #[must_use]
    pub fn why(&self, subject: Subject) -> Option<Reason> {
        match subject {
            Subject::Mark(number) => self.latest().stage.why_mark(number),
            Subject::Client(index) => self.player.stage.why_client(index),
        }
    }

    /// The latest known frame of the branch.
    fn latest(&self) -> &Player {
        let last = self.current().checkpoint(u32::MAX);
        if last.stage.frame > self.frame() { last } else { &self.player }
    }
}
