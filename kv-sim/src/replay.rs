//! Replays a recorded run.

use kv_core::model::time::Mono;

use crate::action::TimedAction;
use crate::config::{ActionRefused, Run, refuse};
use crate::world::World;

impl World {
    /// Replays a run. Compare the hash of the world with that of the run to see whether it took the same
    /// course; with another build of the core, it may take a different one. Fails if an action is not
    /// possible at its time.
    pub fn replay(run: &Run) -> Result<Self, ActionRefused> {
        let mut world = Self::new(run.config.clone())?;
        world.go_on_replaying(run, u64::MAX)?;
        Ok(world)
    }

    /// Replays at most `steps_max` more events of the run with which this world began. Returns whether the run has
    /// ended.
    pub fn go_on_replaying(&mut self, run: &Run, steps_max: u64) -> Result<bool, ActionRefused> {
        let last = self.steps().saturating_add(steps_max).min(run.steps);
        let play =
            |world: &mut Self, to: Mono| world.run_until(to, last.saturating_sub(world.steps()));
        while let Some(TimedAction { at, action }) = run.actions.get(self.actions.len()) {
            if *at < self.now || *at > run.until {
                return refuse("the actions of the run are not sorted by time");
            }
            match play(self, *at) {
                true => self.act(action.clone())?,
                false if last < run.steps => return Ok(false),
                false => {
                    return refuse("the run has more events before its actions than it declares");
                }
            }
        }
        // A run can stop between two events of the same time, so the number of events matters too.
        let has_ended = play(self, run.until) || last == run.steps;
        if has_ended {
            self.now = run.until;
        }
        Ok(has_ended)
    }
}
