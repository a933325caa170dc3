//! Time travel: every moment of a run can be visited again, and acting in the past starts a new branch.
//!
//! A run is determined by its configuration and its actions, so any moment can be reached by replaying from
//! an earlier one. A [`Timeline`] keeps evenly spaced clones of the [`World`] as checkpoints. When there are
//! too many, it drops every second one, so replays stay short however long the run is. Clones share what did
//! not change between them.
//!
//! An action in the past begins a new [`Branch`] and leaves the old one as it was. A branch includes the past
//! of its parent, so a branch and a time identify a moment.

use alloc::format;
use alloc::vec::Vec;

use kv_core::collections::Map;
use kv_core::model::time::Mono;

use crate::action::{Action, TimedAction};
use crate::config::{ActionRefused, Run, SimConfig, refuse};
use crate::world::World;

/// A simulated cluster, its complete past, and the moment that is being viewed.
#[derive(Clone, Debug)]
pub struct Timeline {
    branches: Vec<Branch>,
    /// The index of the branch that `world` belongs to.
    branch: usize,
    /// The moment being viewed.
    world: World,
    /// The moment that `world` is being replayed to, if it is not there yet.
    seeking: Option<Goal>,
}

/// One course of events, from the beginning of the run to the latest moment played.
#[derive(Clone, Debug)]
pub struct Branch {
    parent: Option<Parent>,
    actions: Vec<TimedAction>,
    end: Target,
    /// Checkpoints, beginning where this branch does.
    checkpoints: Map<Place, World>,
    /// The number of events between two checkpoints.
    spacing: u64,
}

/// Where a branch left its parent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Parent {
    /// The index of the parent in [`Timeline::branches`].
    pub branch: usize,
    /// The simulated time at which the branch begins.
    pub at: Mono,
    place: Place,
}

/// The numbers of events and of actions before a moment.
type Place = (u64, usize);

/// A moment within a branch. It includes the number of events, because a run can stop between two events of
/// the same time.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Target {
    at: Mono,
    steps: u64,
}

/// The moment to replay to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Goal {
    Moment(Target),
    /// The moment before the event or action that led to this place.
    Before(Place),
}

/// The most checkpoints of all branches together: the end of this range, or its start if they take a lot of
/// memory ([`WEIGHT_SOFT_LIMIT`]).
const CHECKPOINTS: core::ops::RangeInclusive<usize> = 8..=64;

/// If all checkpoints together weigh more than this ([`World::weight`]), only the smaller number of them is
/// kept. Larger clusters take more memory, and more time to copy.
const WEIGHT_SOFT_LIMIT: usize = 640;

/// If all checkpoints together weigh more than this, about 1 GB, only the first one of each branch is kept.
const WEIGHT_LIMIT: usize = 10_000;

/// The initial number of events between two checkpoints, for every ten nodes.
const SPACING: u64 = 512;

/// The most branches of a timeline.
pub const BRANCHES_MAX: usize = 32;

impl Branch {
    /// The parent of this branch, and when it left it; `None` for the first branch.
    #[must_use]
    pub fn parent(&self) -> Option<Parent> {
        self.parent
    }

    /// Every action of this branch, from the beginning of the run.
    #[must_use]
    pub fn actions(&self) -> &[TimedAction] {
        &self.actions
    }

    /// How many of the actions come from the parent.
    #[must_use]
    pub fn inherited(&self) -> usize {
        self.parent.map_or(0, |parent| parent.place.1)
    }

    /// The latest moment that was played.
    #[must_use]
    pub fn end(&self) -> Mono {
        self.end.at
    }

    fn of(world: &World, parent: Option<Parent>) -> Self {
        let mut checkpoints = Map::new();
        checkpoints.insert(place(world), world.clone());
        let (actions, end) = (world.actions().to_vec(), Target::of(world));
        let spacing = SPACING * u64::from(world.nodes().div_ceil(10));
        Self { parent, actions, end, checkpoints, spacing }
    }

    /// The total number of events at which the next checkpoint is due.
    fn due(&self, world: &World) -> u64 {
        let before = self.checkpoints.range(..=place(world)).next_back();
        before.map_or(0, |((steps, _), _)| *steps) + self.spacing
    }

    /// Drops every second checkpoint, but never the first.
    fn thin_out(&mut self) {
        let mut place = 0;
        self.checkpoints.retain(|_, _| {
            place += 1;
            place % 2 == 1
        });
        self.spacing *= 2;
    }
}

impl Target {
    fn of(world: &World) -> Self {
        Self { at: world.now(), steps: world.steps() }
    }
}

fn place(world: &World) -> Place {
    (world.steps(), world.actions().len())
}

impl Timeline {
    /// Starts a new run.
    pub fn new(config: SimConfig) -> Result<Self, ActionRefused> {
        World::new(config).map(Self::of)
    }

    /// Continues a run from this world. Moments before it cannot be visited.
    #[must_use]
    pub fn of(world: World) -> Self {
        Self { branches: alloc::vec![Branch::of(&world, None)], branch: 0, world, seeking: None }
    }

    /// Loads a recorded run. The timeline stands at the beginning and replays towards the end: call
    /// [`Self::go_on`] until it is there. Another build of the core may take a different course.
    pub fn of_run(run: &Run) -> Result<Self, ActionRefused> {
        if !run.actions.is_sorted_by_key(|action| action.at)
            || run.actions.last().is_some_and(|action| action.at > run.until)
        {
            return refuse("the actions of the run are not sorted by time");
        }
        let mut timeline = Self::new(run.config.clone())?;
        let end = Target { at: run.until, steps: run.steps };
        let branch = &mut timeline.branches[0];
        (branch.actions, branch.end) = (run.actions.clone(), end);
        timeline.seeking = Some(Goal::Moment(end));
        Ok(timeline)
    }

    /// The moment being viewed, or one on the way to it while [`Self::is_seeking`].
    #[must_use]
    pub fn world(&self) -> &World {
        &self.world
    }

    /// All branches, in the order in which they began.
    #[must_use]
    pub fn branches(&self) -> &[Branch] {
        &self.branches
    }

    /// The index of the branch being viewed.
    #[must_use]
    pub fn branch(&self) -> usize {
        self.branch
    }

    /// Whether the requested moment has not been reached yet.
    #[must_use]
    pub fn is_seeking(&self) -> bool {
        self.seeking.is_some()
    }

    /// Whether the moment being viewed is the latest one of its branch.
    #[must_use]
    pub fn is_at_end(&self) -> bool {
        let end = self.branches[self.branch].end;
        self.seeking.is_none() && self.world.steps() >= end.steps && self.world.now() >= end.at
    }

    /// Goes to a moment of a branch, after all events and actions of that time. A time after the end means
    /// the end. If the moment is not close to a checkpoint, call [`Self::go_on`] until it is reached.
    pub fn seek(&mut self, branch: usize, at: Mono) -> Result<(), ActionRefused> {
        let Some(found) = self.branches.get(branch) else {
            return refuse(format!("there is no branch {branch}"));
        };
        let end = found.end;
        let target = if at < end.at { Target { at, steps: u64::MAX } } else { end };
        let before = |world: &World| {
            world.now() < target.at || (world.now() == target.at && world.steps() <= target.steps)
        };
        let Some(checkpoint) = self.checkpoint_before(branch, before) else {
            return refuse("the run begins after that time");
        };
        // The current world may be closer than any checkpoint.
        let here = self.branch == branch
            && self.seeking.is_none()
            && self.world.now() <= target.at
            && place(checkpoint) <= place(&self.world);
        if !here {
            self.world = checkpoint.clone();
        }
        self.branch = branch;
        self.seeking = Some(Goal::Moment(target));
        Ok(())
    }

    /// Goes to the moment before the latest event or action, in the same way as [`Self::seek`].
    pub fn step_back(&mut self) -> Result<(), ActionRefused> {
        self.go_on(u64::MAX)?;
        let here = place(&self.world);
        let Some(checkpoint) = self.checkpoint_before(self.branch, |world| place(world) < here)
        else {
            return refuse("this is the beginning of the run");
        };
        self.world = checkpoint.clone();
        self.seeking = Some(Goal::Before(here));
        Ok(())
    }

    /// Continues the replay towards the requested moment, for at most `steps_max` events. Returns whether it
    /// is reached. Fails if the run cannot be replayed, which happens only to runs from elsewhere; the
    /// timeline then stays at the last moment that it reached.
    pub fn go_on(&mut self, steps_max: u64) -> Result<bool, ActionRefused> {
        let Some(goal) = self.seeking else { return Ok(true) };
        let last = self.world.steps().saturating_add(steps_max);
        let played = match goal {
            Goal::Moment(target) => self.play_to(target, last),
            Goal::Before(place) => self.play_before(place, last),
        };
        if !matches!(played, Ok(false)) {
            self.seeking = None;
        }
        played
    }

    /// Advances to a time, for at most `steps_max` events. If the branch was already played further, its
    /// recorded actions are repeated, and only then does it continue. Returns whether it reached that time.
    pub fn run_until(&mut self, until: Mono, steps_max: u64) -> Result<bool, ActionRefused> {
        if !self.go_on(steps_max)? {
            return Ok(false);
        }
        let last = self.world.steps().saturating_add(steps_max);
        let end = self.branches[self.branch].end;
        if !self.is_at_end() {
            let target = if until < end.at { Target { at: until, steps: u64::MAX } } else { end };
            if !self.play_to(target, last)? {
                return Ok(false);
            }
        }
        let reached = self.world.now() >= until || self.extend(until, last);
        self.update_end();
        Ok(reached)
    }

    /// Runs only the next event, or repeats the next action.
    pub fn step(&mut self) -> Result<(), ActionRefused> {
        self.go_on(u64::MAX)?;
        match self.next_action() {
            Some(next) => self.act_again(next),
            None => {
                self.world.step();
                self.update_end();
                Ok(())
            }
        }
    }

    /// Carries out an action at the moment being viewed. If the branch continues after that moment, the
    /// action begins a new branch and the old one stays unchanged.
    pub fn act(&mut self, action: Action) -> Result<(), ActionRefused> {
        self.go_on(u64::MAX)?;
        let mut world = self.world.clone();
        world.act(action)?;
        if !self.is_at_end() {
            if self.branches.len() >= BRANCHES_MAX {
                return refuse(format!(
                    "a run can have at most {BRANCHES_MAX} branches; go to the end of a branch and act there"
                ));
            }
            let (at, place) = (self.world.now(), place(&self.world));
            let parent = Parent { branch: self.branch, at, place };
            self.branches.push(Branch::of(&self.world, Some(parent)));
            self.branch = self.branches.len() - 1;
        }
        self.world = world;
        let branch = &mut self.branches[self.branch];
        branch.actions = self.world.actions().to_vec();
        branch.end = Target::of(&self.world);
        Ok(())
    }

    /// The next recorded action of the branch, if it comes before the next event.
    fn next_action(&self) -> Option<TimedAction> {
        let next = self.branches[self.branch].actions.get(self.world.actions().len())?;
        self.world.next_due().is_none_or(|due| next.at < due).then(|| next.clone())
    }

    fn act_again(&mut self, action: TimedAction) -> Result<(), ActionRefused> {
        self.world.run_until(action.at, u64::MAX);
        self.world.act(action.action)
    }

    /// The last checkpoint of the branch or its ancestors for which `before` holds. `before` must hold for
    /// all moments up to some point, and for none after it.
    fn checkpoint_before(
        &self,
        mut branch: usize,
        before: impl Fn(&World) -> bool,
    ) -> Option<&World> {
        let mut last = (u64::MAX, usize::MAX);
        loop {
            let Branch { checkpoints, parent, .. } = self.branches.get(branch)?;
            let checkpoint = checkpoints
                .range(..=last)
                .rev()
                .map(|(_, world)| world)
                .find(|world| before(world));
            if checkpoint.is_some() {
                return checkpoint;
            }
            let parent = (*parent)?;
            last = last.min(parent.place);
            branch = parent.branch;
        }
    }

    /// Keeps the moment being viewed as a checkpoint, if the previous one is far enough away.
    fn keep(&mut self) {
        let branch = &mut self.branches[self.branch];
        if self.world.steps() < branch.due(&self.world) {
            return;
        }
        branch.checkpoints.insert(place(&self.world), self.world.clone());
        let checkpoints = || self.branches.iter().flat_map(|branch| branch.checkpoints.values());
        let (count, weight) =
            (checkpoints().count(), checkpoints().map(World::weight).sum::<usize>());
        let max = if weight <= WEIGHT_SOFT_LIMIT {
            *CHECKPOINTS.end()
        } else if weight <= WEIGHT_LIMIT {
            *CHECKPOINTS.start()
        } else {
            // The first checkpoint of each branch is never dropped.
            self.branches.len() + 1
        };
        if count > max
            && let Some(branch) =
                self.branches.iter_mut().max_by_key(|branch| branch.checkpoints.len())
        {
            branch.thin_out();
        }
    }

    /// Replays the branch up to a target, but stops when the world has had `last` events in all.
    fn play_to(&mut self, target: Target, last: u64) -> Result<bool, ActionRefused> {
        loop {
            let next = self.branches[self.branch].actions.get(self.world.actions().len());
            let next = next.filter(|next| next.at <= target.at).cloned();
            let until = next.as_ref().map_or(target.at, |next| next.at);
            if !self.play_until(until, last.min(target.steps)) && self.world.steps() < target.steps
            {
                return Ok(false);
            }
            match next {
                Some(next) if self.world.now() == next.at => self.world.act(next.action)?,
                Some(_) => {
                    return refuse("the run has more events before its actions than it declares");
                }
                None => {
                    self.world.arrive_at(target.at);
                    return Ok(true);
                }
            }
        }
    }

    /// Replays the branch up to the last event or action before a place, but stops when the world has had
    /// `last` events in all.
    fn play_before(&mut self, (steps, actions): Place, last: u64) -> Result<bool, ActionRefused> {
        loop {
            let here = place(&self.world);
            if here == (steps, actions.saturating_sub(1))
                || here == (steps.saturating_sub(1), actions)
            {
                return Ok(true);
            }
            if let Some(next) = self.next_action() {
                self.act_again(next)?;
                continue;
            }
            if here.0 >= last {
                return Ok(false);
            }
            self.world.step();
            self.keep();
        }
    }

    /// Continues beyond the end of the branch.
    fn extend(&mut self, until: Mono, last: u64) -> bool {
        let reached = self.play_until(until, last);
        self.update_end();
        reached
    }

    /// Runs until a time and keeps checkpoints on the way, but stops when the world has had `last` events in
    /// all.
    fn play_until(&mut self, until: Mono, last: u64) -> bool {
        loop {
            let due = self.branches[self.branch].due(&self.world);
            let stop = due.max(self.world.steps() + 1).min(last);
            if self.world.run_until(until, stop.saturating_sub(self.world.steps())) {
                return true;
            }
            self.keep();
            if self.world.steps() >= last {
                return false;
            }
        }
    }

    /// Moves the end of the branch if it was played further.
    fn update_end(&mut self) {
        let here = Target::of(&self.world);
        let end = &mut self.branches[self.branch].end;
        if (here.at, here.steps) > (end.at, end.steps) {
            *end = here;
        }
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Micros;
    use kv_core::node::Node;
    use kv_core::rng::Ratio;

    use super::*;
    use crate::{NetworkConfig, Workload};

    #[test]
    fn larger_clusters_have_fewer_checkpoints() {
        let checkpoints = |nodes, until| {
            let config = SimConfig { nodes, ..SimConfig::default() };
            let mut timeline = Timeline::new(config).unwrap();
            while !timeline.run_until(Mono(until), 1_000).unwrap() {}
            timeline.branches[0].checkpoints.len()
        };
        assert!((33..=64).contains(&checkpoints(9, 120_000_000)));
        assert!((5..=8).contains(&checkpoints(100, 10_000_000)));
    }

    #[test]
    fn clusters_with_longer_logs_have_fewer_checkpoints() {
        let (strong, writes) = (Ratio::per_mille(1_000), Ratio::per_mille(1_000));
        let workload =
            Workload { clients: 100, per_second: 4_000, strong, writes, ..Workload::default() };
        let config = SimConfig { workload, ..SimConfig::default() };
        let mut timeline = Timeline::new(config).unwrap();
        while !timeline.run_until(Mono(20_000_000), 1_000).unwrap() {}
        let entries: u64 =
            (0..5).filter_map(|node| timeline.world.node(node)).map(Node::log_entries).sum();
        let checkpoints = &timeline.branches[0].checkpoints;
        assert!(
            entries > 50_000 && checkpoints.len() < 33,
            "{entries} entries, {} checkpoints",
            checkpoints.len()
        );
        let weight = checkpoints.values().map(World::weight).sum::<usize>();
        assert!(weight <= WEIGHT_SOFT_LIMIT + timeline.world.weight(), "{weight}");
    }

    #[test]
    fn clusters_with_more_messages_under_way_have_fewer_checkpoints() {
        let latency = Micros::from_millis(60_000);
        let network =
            NetworkConfig { latency_min: latency, latency_max: latency, ..Default::default() };
        let mut timeline = Timeline::new(SimConfig::default()).unwrap();
        while !timeline.run_until(Mono(200_000_000), 1_000).unwrap() {}
        let before = timeline.branches[0].checkpoints.len();
        timeline.act(Action::Network(network)).unwrap();
        let workload = Workload { clients: 1_000, per_second: 10_000, ..Workload::default() };
        timeline.act(Action::Workload(workload)).unwrap();
        while !timeline.run_until(Mono(320_000_000), 1_000).unwrap() {}
        let checkpoints = &timeline.branches[0].checkpoints;
        let weight = checkpoints.values().map(World::weight).sum::<usize>();
        assert!(before > 30 && checkpoints.len() < 30, "{before} and {}", checkpoints.len());
        assert!(weight <= WEIGHT_SOFT_LIMIT + timeline.world.weight(), "{weight}");
    }
}
