//! Twins: the same run with one setting changed, and where its clients get other answers.
//!
//! A twin has the seed and the actions of its original, and its generated clients send the same requests.
//! Its nodes send other messages, though, so latencies and losses fall differently. A single difference may
//! therefore be a race that went the other way.

use alloc::string::String;
use alloc::vec::Vec;

use kv_core::collections;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};

use crate::timeline::Timeline;
use crate::{Action, ActionRefused, OperationRecord, SimConfig, World, why};

/// A run that follows one branch of another run, with its own value for one setting.
#[derive(Clone, Debug)]
pub struct Twin {
    setting: Setting,
    timeline: Timeline,
    /// The original run, as far as the twin has been played.
    original: World,
    differences: Vec<Difference>,
    left_out: u64,
}

/// A request that got different answers in the two runs.
#[derive(Clone, Debug)]
pub struct Difference {
    /// When both runs had answered.
    pub at: Mono,
    /// The operation in the original run.
    pub original: OperationRecord,
    /// What the client was told in the twin.
    pub answer: String,
}

/// How far both runs are played between two comparisons. A world keeps only its latest operations.
const SLICE: Micros = Micros::from_millis(500);
/// The most keys for which a difference is kept.
const DIFFERENCES_MAX: usize = 64;

impl Twin {
    /// Starts a twin in which the setting has this value from the beginning, whatever the original sets it to.
    pub fn new(config: &SimConfig, setting: Setting, value: u64) -> Result<Self, ActionRefused> {
        let mut changed = config.clone();
        changed.settings.retain(|(other, _)| *other != setting);
        changed.settings.push((setting, value));
        let (timeline, original) = (Timeline::new(changed)?, World::new(config.clone())?);
        Ok(Self { setting, timeline, original, differences: Vec::new(), left_out: 0 })
    }

    /// Goes to the moment of the original, which must always be on the same branch.
    pub fn follow(&mut self, original: &World) -> Result<(), ActionRefused> {
        let new = original.actions().get(self.original.actions().len()..).unwrap_or_default();
        self.timeline.seek(0, original.now())?;
        self.timeline.go_on(u64::MAX)?;
        for timed in new {
            self.extend(timed.at)?;
            self.repeat(&timed.action)?;
        }
        self.extend(original.now())
    }

    /// The twin at the moment of the original.
    #[must_use]
    pub fn world(&self) -> &World {
        self.timeline.world()
    }

    /// The first difference for each key, earliest first. It includes those after the current moment.
    #[must_use]
    pub fn differences(&self) -> &[Difference] {
        &self.differences
    }

    /// How many actions of the original were impossible in the twin.
    #[must_use]
    pub fn left_out(&self) -> u64 {
        self.left_out
    }

    fn extend(&mut self, until: Mono) -> Result<(), ActionRefused> {
        while self.original.now() < until {
            let from = self.original.now();
            let next = until.min(from + SLICE);
            self.original.run_until(next, u64::MAX);
            self.timeline.run_until(next, u64::MAX)?;
            self.compare(from);
        }
        Ok(())
    }

    fn repeat(&mut self, action: &Action) -> Result<(), ActionRefused> {
        self.original.act(action.clone())?;
        let mut action = action.clone();
        if let Action::Set { changes, .. } = &mut action {
            changes.retain(|(setting, _)| *setting != self.setting);
            if changes.is_empty() {
                return Ok(());
            }
        }
        // In the twin, the number of a message belongs to another message.
        let names_message = matches!(action, Action::Lose { .. } | Action::Delay { .. });
        if names_message || self.timeline.act(action).is_err() {
            self.left_out += 1;
        }
        self.compare(self.original.now());
        Ok(())
    }

    /// Compares the requests that either run has answered since a time.
    fn compare(&mut self, since: Mono) {
        let (original, twin) = (&self.original, self.timeline.world());
        let is_new =
            |one: &&OperationRecord| one.outcome.as_ref().is_some_and(|(at, _)| *at >= since);
        let answered = original.operations().chain(twin.operations()).filter(is_new);
        let mut found: Vec<_> =
            answered.filter_map(|one| difference(original, twin, one)).collect();
        collections::sort_by_key(&mut found, |difference| difference.at);
        for new in found {
            let key = new.original.operation.key();
            let is_first = self.differences.iter().all(|old| old.original.operation.key() != key);
            if is_first && self.differences.len() < DIFFERENCES_MAX {
                self.differences.push(new);
            }
        }
    }
}

fn difference(original: &World, twin: &World, request: &OperationRecord) -> Option<Difference> {
    let is_same = |one: &&OperationRecord| {
        (one.called, one.client, one.node, &one.operation)
            == (request.called, request.client, request.node, &request.operation)
    };
    let (ours, theirs) = (original.operations().find(is_same)?, twin.operations().find(is_same)?);
    let at = ours.outcome.as_ref()?.0.max(theirs.outcome.as_ref()?.0);
    let answer = why::answer(theirs)?;
    (why::answer(ours)? != answer).then(|| Difference { at, original: ours.clone(), answer })
}
