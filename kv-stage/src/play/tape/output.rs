//! The methods with which the web page asks a [`Tape`] what to draw for the current frame. All return plain data.
//!
//! - A *claim* is a statement about the run, such as "n2 crashed". The sentence below the figure consists of claims.
//! - A *mark* is a claim on the timeline.
//! - A *twin* is a second cluster that gets the same commands under other settings.
//! - A *rule* is a safeguard of the protocols, such as pre-vote, that the reader can switch off.

use kv_sim::checker::Property;

use super::Tape;
use crate::claim::Claim;
use crate::play::player::Player;
use crate::run::faults::FAULTS;
use crate::run::meter::RECENT_SECONDS;
use crate::run::rules;
use crate::scene::{Overview, Phase, Scene, Text};
use crate::view::cards::cards;
use crate::view::details::{Check, Details};
use crate::view::diagram::{Diagram, Focus};
use crate::view::inspection::{Inspected, Inspection, inspect};
use crate::view::picture::picture;
use crate::view::twin::Twins;

impl Tape {
    /// What the reader sees.
    pub fn scene(&self) -> Scene {
        let run = self.player.run_state();
        let mut picture = self.player.stage().with_current_numbers(|run| picture(&run));
        for client in &mut picture.clients {
            client.requests = self.player.requests_of(&client.name);
        }

        let lacks_rules = !rules::switched_off(run.world.bugs()).is_empty();
        let without = if lacks_rules { Some(rules::caption(run.world)) } else { None };
        // A fault that the reader could try next. None is offered while the script is playing.
        let offer =
            if self.phase() == Phase::Playing { None } else { run.faults.offer(run.cluster) };

        Scene {
            text: Text { title: self.lesson.title.clone(), ..self.player.text() },
            picture,
            twin: self.twins().map(|twins| {
                let claims = self.player.claims(&twins.twin);
                twins.comparison(&claims)
            }),
            without,
            sentence: self.claims().iter().map(Claim::sentence).collect(),
            held: self
                .pins
                .last()
                .map(|(slider, value)| self.player.variables().describe(slider, *value)),
            value: self.player.next_value(),
            marks: self.marks(),
            offer,
            frame: self.frame(),
            length: self.current_branch().length,
            moving: self.is_moving(),
            pace: run.pace.current().0,
            now_us: run.world.now().0,
            hash: format!("{:016x}", run.world.hash()),
        }
    }

    /// What the page shows around the picture: the timeline, the charts, the sliders and the command line.
    #[must_use]
    pub fn overview(&self) -> Overview {
        let stage = self.player.stage();
        let run = self.player.run_state();
        // The timeline and the charts also cover the frames after the current one, if the tape was rewound.
        let latest = self.latest_player().stage();

        Overview {
            marks: latest.run_state().story.marks().cloned().collect(),
            acts: latest.run_state().story.timeline().cloned().collect(),
            samples: latest.with_current_numbers(|run| run.meter.chart()),
            recent: stage.with_current_numbers(|run| run.meter.last_seconds(RECENT_SECONDS)),
            twin_samples: latest.twins().map(|twins| twins.twin.meter.chart()).unwrap_or_default(),
            twin_recent: self.twins().map(|twins| twins.twin.meter.last_seconds(RECENT_SECONDS)),
            sliders: self.player.sliders(),
            cards: stage.with_current_numbers(|run| cards(&run)),
            printed: run.terminal.lines().cloned().collect(),
            is_command_running: run.terminal.is_busy(),
            faults: FAULTS.iter().map(|fault| [fault.name, fault.label, fault.help]).collect(),
            keyspace: run.cluster.setup.keyspace.name(),
            key: run.cluster.setup.keys.first().cloned().unwrap_or_default(),
            branches: self.branches.iter().map(|branch| (branch.from, branch.length)).collect(),
            branch: self.branch,
            is_recorded: !self.recorded().is_empty(),
            captions: self.recorded().captions.clone(),
            true_captions: self.true_captions(),
        }
    }

    /// One mechanism in detail.
    #[must_use]
    pub fn diagram(&self, focus: &Focus) -> Diagram {
        self.player.stage().diagram(focus)
    }

    /// The twin's diagram, if a twin is shown.
    #[must_use]
    pub fn twin_diagram(&self, focus: &Focus) -> Option<Diagram> {
        if self.twins().is_some() { self.player.stage().twin_diagram(focus) } else { None }
    }

    /// What the checkers and an operator would say.
    pub fn details(&mut self) -> Details {
        let run = self.player.run_state();
        let branch = &mut self.branches[self.branch];

        let mut checks = Vec::new();
        for property in Property::ALL {
            if property.keyspace() == run.cluster.setup.keyspace {
                let (verdict, checked) = branch.check(&self.player, property);
                checks.extend(Check::of(run.cluster, property, verdict, checked));
            }
        }
        Details { checks, health: run.members.diagnosis(run.cluster) }
    }

    /// The claims that make up the sentence below the figure.
    pub fn claims(&self) -> Vec<Claim> {
        self.player.claims(&self.player.run_state())
    }

    /// How many marks there have been up to this frame.
    pub fn marks(&self) -> u32 {
        self.player.run_state().story.mark_count()
    }

    /// A close look at a server, a cable or a message. `None` if it does not exist in this frame.
    #[must_use]
    pub fn inspect(&self, inspected: Inspected) -> Option<Inspection> {
        // To show what a message will do, `inspect` lets a copy of the receiver handle it. The copy must lack the same
        // rules as the receiver, so `during` switches on the injected bugs that stand for the missing rules.
        self.world().bugs().during(|| inspect(&self.player.run_state(), inspected))
    }

    /// The cluster and its twin, if the twin is shown.
    ///
    /// A twin that the script has started is hidden once the reader has given the original the same settings, which
    /// makes their captions equal. It stays in a free step, which has no script to follow.
    fn twins(&self) -> Option<Twins<'_>> {
        self.player.stage().twins().filter(|twins| {
            let (original, twin) = twins.captions();
            let is_readers_twin = self.twin.is_some();
            original != twin || is_readers_twin || self.phase() == Phase::Free
        })
    }

    /// The player at the latest known frame of the branch: the last checkpoint, or the current frame if that is later.
    fn latest_player(&self) -> &Player {
        let any_frame = u32::MAX;
        let last = self.current_branch().checkpoint(any_frame);
        if last.frame() > self.frame() { last } else { &self.player }
    }
}
