//! What a tape shows of its current frame.

use kv_core::model::Keyspace;
use kv_sim::checker::Property;

use super::Tape;
use crate::details::{Check, Details, Panel, event_lines, machine, message_lines};
use crate::diagram::{self, Diagram, Focus};
use crate::parts::meter::merged;
use crate::picture::picture;
use crate::player::Player;
use crate::reasons::{why_client, why_mark};
use crate::scene::{Overview, Phase, Reason, Scene, Subject, Traffic};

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
        let (stage, (sentence, slider)) = (self.player.stage(), self.player.sentence());
        Scene {
            text,
            picture: picture(&stage.sight(), traffic),
            twin: stage.twins().map(|twins| twins.comparison(traffic)),
            sentence,
            slider: slider.map(String::from),
            questions: self.player.questions(),
            offer: (self.player.phase() == Phase::Free).then(|| stage.offer()).flatten(),
            frame: self.frame(),
            length: self.current().length,
            moving: self.is_moving(),
            pace: stage.sight().pace.current().0,
            now_us: stage.world().now().0,
            hash: format!("{:016x}", stage.world().hash()),
        }
    }

    /// The timeline and the sliders.
    #[must_use]
    pub fn overview(&self) -> Overview {
        let (stage, latest) = (self.player.stage(), self.latest().stage());
        Overview {
            marks: latest.story().entries().iter().map(|entry| entry.mark.clone()).collect(),
            samples: merged(latest.sight().meter.samples(), SAMPLES_MAX),
            twin_samples: latest
                .twins()
                .map_or_else(Vec::new, |it| merged(it.twin.meter.samples(), SAMPLES_MAX)),
            sliders: stage.sight().sliders().all(),
            keyspace: match stage.cluster().setup.keyspace {
                Keyspace::Eventual => "eventual",
                Keyspace::Causal => "causal",
                Keyspace::Strong => "strong",
            },
            key: stage.cluster().setup.keys.first().cloned().unwrap_or_default(),
            branches: self.branches.iter().map(|branch| (branch.from, branch.length)).collect(),
            branch: self.branch,
        }
    }

    /// One mechanism in detail.
    #[must_use]
    pub fn diagram(&self, focus: &Focus) -> Diagram {
        let stage = self.player.stage();
        diagram::draw(&stage.sight(), stage.logs(), focus)
    }

    /// The contents of a panel.
    pub fn details(&mut self, panel: Panel) -> Details {
        let stage = self.player.stage();
        match panel {
            Panel::Node(node) => Details::Node(machine(stage.cluster(), node)),
            Panel::Messages => Details::Messages(message_lines(&stage.sight())),
            Panel::Events => Details::Events(event_lines(stage.cluster())),
            Panel::Health => {
                Details::Health(stage.sight().members.diagnosis(stage.cluster()).map(Box::new))
            }
            Panel::Checks => {
                let branch = &mut self.branches[self.branch];
                let checks = Property::ALL
                    .map(|it| Check::of(stage.cluster(), it, branch.check(&self.player, it)));
                Details::Checks(checks.into_iter().flatten().collect())
            }
        }
    }

    /// Answers "Why?". `None` if the subject is no longer known.
    #[must_use]
    pub fn why(&self, subject: Subject) -> Option<Reason> {
        match subject {
            Subject::Mark(number) => why_mark(&self.latest().stage().sight(), number),
            Subject::Client(index) => why_client(&self.player.stage().sight(), index),
        }
    }

    /// The latest known frame of the branch.
    fn latest(&self) -> &Player {
        let last = self.current().checkpoint(u32::MAX);
        if last.stage().frame() > self.frame() { last } else { &self.player }
    }
}
