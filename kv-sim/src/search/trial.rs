//! Trials: runs that attack a cluster and then check that it kept its guarantees.
//!
//! A trial has two phases. In the first, anything may break. Then all faults end, and by a deadline every
//! node must run, know the others and agree with them. If one disk is full at the end of the first phase, it
//! first stays full for a while as the only fault, and the `strong` keyspace must remain available. Finally,
//! every key is read on two different nodes, and the checkers look at three things: the history of the
//! clients, whether nodes claimed anything that was not yet durable, and whether all replicas are equal.
//! Without `Requirements::recovers`, a trial skips the second phase and the checks of the nodes' state.
//!
//! The first phase is described by a [`Schedule`]. A schedule is plain data, so a failing one can be shrunk
//! ([`crate::shrink`]), shared as a link and kept as a regression test.
//!
//! [`of_seed`] lets the *nemesis*, which picks faults at random, choose the first phase. [`of_schedule`] repeats a
//! first phase. Two kinds of simulated clients create the load: *generated* clients read and write single keys, and
//! *mixed* clients send batches, conditional writes, scans and watches.

mod full_disk;
mod recovery;

use alloc::collections::BTreeMap;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::time::{Micros, Mono};

use crate::check::answer_deadlines::ANSWER_LIMIT;
use crate::check::consistency::{Guarantee, Property, Verdict, Violation};
use crate::check::violation_priority::Findings;
use crate::check::{self, Check, Evidence};
use crate::clients::history::History;
use crate::clients::mixed;
use crate::clients::operations::OperationRecord;
use crate::search::fault_table;
use crate::search::nemesis::Nemesis;
pub use crate::search::plan::{Plan, Requirements};
use crate::testbed::action::{ACTIONS_MAX, Action, Run, TimedAction};
use crate::testbed::config::{ActionRefused, SimConfig};
use crate::world::World;

/// What is done to a cluster in the first phase, before all faults end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Schedule {
    /// The state in which the run begins.
    pub config: SimConfig,

    /// The actions in the order of their times. Those that are not possible at their time are skipped.
    pub actions: Vec<TimedAction>,

    /// When the first phase ends.
    pub until: Mono,
}

/// The result of a trial.
#[derive(Clone, Debug)]
pub struct Report {
    /// What was done in the first phase. Skipped actions are left out.
    pub schedule: Schedule,

    /// The whole run, including the final reads.
    pub run: Run,

    /// The guarantees that were checked.
    pub requirements: Requirements,

    /// The violation that was found, if any.
    pub violation: Option<Violation>,

    /// What the checkers could not decide, and why, if they found no violation.
    pub undecided: Option<String>,

    /// The key of the violation, if it is about one key.
    pub key: Option<Bytes>,

    /// The number of operations that clients began.
    pub operations: u64,

    /// The operations of the generated clients, as actions.
    pub(crate) generated: Vec<TimedAction>,

    /// How often each fault occurred in the first phase. Those that did not occur have 0.
    pub faults: BTreeMap<&'static str, u64>,

    /// How many requests of each kind the mixed clients sent with success. Empty if the run had none of them.
    pub requests: BTreeMap<&'static str, u64>,
}

/// How long the cluster may take to recover after all faults have ended.
const RECOVERY_LIMIT: Micros = Micros::from_millis(8_000);

/// A wait of the second phase usually ends once its condition holds. But some bugs show only long after a recovery, so
/// if the seed is a multiple of this number, every wait takes its full time.
const FULL_WAITS_EVERY: u64 = 8;

/// How often a wait checks whether it can end.
const LOOK_INTERVAL: Micros = Micros::from_millis(250);

/// How often new operations are copied to the history. The world drops old ones, so this must be short enough
/// to miss none.
const HISTORY_INTERVAL: Micros = Micros::from_millis(50);

/// How often the stored values are checked, also while faults last.
const VALUE_CHECK_INTERVAL: Micros = Micros::from_millis(1_000);

/// Attacks a cluster with the faults that follow from this seed, and checks it.
///
/// # Errors
///
/// If the plan leads to an invalid configuration. Violations are part of the report.
///
/// # Panics
///
/// If the trial has missed an operation, which would be a bug in the trial itself.
pub fn of_seed(seed: u64, plan: &Plan) -> Result<Report, ActionRefused> {
    let mut nemesis = Nemesis::new(seed, plan);
    let mut trial = Trial::begin(nemesis.config(), &plan.requirements)?;
    if plan.varied {
        // The seed then also chooses zones, weights and lower limits for the nodes, and the mixed clients join in.
        trial.act(Action::Vary);
        trial.act(Action::MixedClients(true));
    }

    // If the plan asks for it, a setting changes at every multiple of an interval. These changes may use up a quarter
    // of the actions that a run can have.
    let multiples = |every: Micros| (1..ACTIONS_MAX / 4).map(move |number| Mono(number * every.0));
    let mut setting_times = plan.settings_every.into_iter().flat_map(multiples).peekable();

    for _ in 0..plan.rounds {
        if trial.world.actions().len() as u64 > ACTIONS_MAX / 2 {
            break; // Leaves room for the actions that end all faults and read all keys.
        }

        let round_at = nemesis.schedule_next_round(trial.world.now());
        // The changes of settings that are due before the round come first.
        while let Some(at) = setting_times.next_if(|at| *at < round_at) {
            trial.wait_with(at, |world, until| nemesis.run_until(world, until));
            nemesis.change_setting(&mut trial.world);
        }
        trial.wait_with(round_at, |world, until| nemesis.run_until(world, until));
        nemesis.act_now(&mut trial.world);
    }

    let mut report = trial.finish();
    report.faults.extend(nemesis.fault_counts());
    Ok(report)
}

/// Carries out a schedule and checks the cluster.
///
/// # Errors
///
/// If the schedule's configuration is invalid. Violations are part of the report.
///
/// # Panics
///
/// If the trial has missed an operation, which would be a bug in the trial itself.
pub fn of_schedule(
    schedule: &Schedule,
    requirements: &Requirements,
) -> Result<Report, ActionRefused> {
    Ok(Trial::begin(schedule.config.clone(), requirements)?.play(schedule))
}

/// Like [`of_schedule`] with all requirements, but no wait ends early, whatever the seed is.
///
/// # Errors
///
/// As for [`of_schedule`].
#[doc(hidden)]
pub fn with_full_waits(schedule: &Schedule) -> Result<Report, ActionRefused> {
    let trial = Trial::begin(schedule.config.clone(), &Requirements::default())?;
    Ok(Trial { waits_in_full: true, ..trial }.play(schedule))
}

impl Schedule {
    /// The schedule whose first phase repeats a whole run.
    #[must_use]
    pub fn of(run: &Run) -> Self {
        Self { config: run.config.clone(), actions: run.actions.clone(), until: run.until }
    }
}

/// Runs a world, and keeps its history and the findings of the checks up to date.
struct Trial {
    world: World,
    history: History,
    requirements: Requirements,
    findings: Findings,

    /// Whether every wait takes its full time, even if its condition holds earlier.
    waits_in_full: bool,
    next_value_check: Mono,
}

impl Trial {
    fn begin(config: SimConfig, requirements: &Requirements) -> Result<Self, ActionRefused> {
        let waits_in_full = config.seed.is_multiple_of(FULL_WAITS_EVERY);
        let mut world = World::new(config)?;
        if requirements.recovers {
            // From now on, the world checks that nodes claim only what is durable.
            world.check_durability();
        }
        Ok(Self {
            world,
            history: History::default(),
            requirements: requirements.clone(),
            findings: Findings::default(),
            waits_in_full,
            next_value_check: Mono(0),
        })
    }

    /// Plays a schedule as the first phase, and then the rest of the trial.
    fn play(mut self, schedule: &Schedule) -> Report {
        for TimedAction { at, action } in &schedule.actions {
            self.wait_until(*at);
            // A shrunk schedule may contain a repair without its fault, which the world refuses.
            self.act(action.clone());
        }
        self.wait_until(schedule.until);
        self.finish()
    }

    // Acting and checking.

    /// Copies new operations to the history, and checks the state of the nodes.
    fn observe(&mut self) {
        self.history.follow(&self.world);
        if !self.requirements.recovers {
            return;
        }

        self.check(check::OF_NODES);
        if self.next_value_check <= self.world.now() {
            self.next_value_check = self.world.now() + VALUE_CHECK_INTERVAL;
            self.check(check::OF_STORED_VALUES);
        }
    }

    /// Applies checks to the run so far, and records the first violation.
    fn check(&mut self, checks: &[Check]) {
        let run = Evidence::new(&self.world, &self.history, self.world.now());
        self.findings.add(run.first_violation(checks));
    }

    /// Carries out an action if it is possible, then updates the history, because a world keeps only recent
    /// operations.
    fn act(&mut self, action: Action) {
        drop(self.world.act(action));
        self.history.follow(&self.world);
    }

    /// Records a violation, unless there already is one.
    fn report_violation(&mut self, guarantee: Guarantee, description: String) {
        let at = self.world.now();
        self.findings.add(Some(Violation::new(guarantee, Vec::new(), at, description)));
    }

    // Waiting, which lets simulated time pass.

    fn wait_until(&mut self, until: Mono) {
        self.wait_with(until, World::advance_to);
    }

    /// Lets time pass in short steps, and observes the world after each. `run_until` makes one step, so that the
    /// nemesis can act on the way.
    fn wait_with(&mut self, until: Mono, mut run_until: impl FnMut(&mut World, Mono)) {
        while self.world.now() < until {
            let next = until.min(self.world.now() + HISTORY_INTERVAL);
            run_until(&mut self.world, next);
            self.observe();
        }
    }

    fn wait(&mut self, span: Micros) {
        self.wait_until(self.world.now() + span);
    }

    /// Waits for `limit`, but stops early once `is_done` holds at two looks in a row. Returns whether it stopped for
    /// that reason, which it never does in a trial that waits in full.
    fn wait_at_most(&mut self, limit: Micros, is_done: fn(&Self) -> bool) -> bool {
        let deadline = self.world.now() + limit;
        let mut good_looks_in_a_row = 0;
        while self.world.now() < deadline {
            self.wait_until(deadline.min(self.world.now() + LOOK_INTERVAL));

            let may_stop = !self.waits_in_full && is_done(self);
            good_looks_in_a_row = if may_stop { good_looks_in_a_row + 1 } else { 0 };
            if good_looks_in_a_row == 2 {
                return true;
            }
        }
        false
    }

    // The end of the trial.

    /// Ends the first phase, plays the second if it is required, and writes the report.
    fn finish(mut self) -> Report {
        let schedule = Schedule::of(&self.world.run());
        let faults = fault_table::count(&self.world);

        if self.requirements.recovers {
            self.recover();
        } else {
            // The last requests get time for their answers.
            self.wait(ANSWER_LIMIT);
            self.check_history();
        }

        // Throughout the run, the world's monitor has compared each answer with the rights of the user who asked.
        if let Err(problem) = self.world.monitor().access().verdict() {
            self.report_violation(Guarantee::Promise("access"), problem);
        }

        let mut requests = mixed::successes(&self.history);
        requests.extend(self.world.monitor().access().counts());
        let run = self.world.run();
        let Findings { violation, undecided } = self.findings;

        // The key of a violation is that of the first operation which it names.
        let first_operation = violation.as_ref().and_then(|violation| violation.operations.first());
        let key = self
            .history
            .records()
            .find(|record| Some(&record.number) == first_operation)
            .map(|record| record.operation.key().clone());

        let in_first_phase =
            self.history.records().filter(|record| record.called <= schedule.until);
        let generated = as_actions(in_first_phase);

        Report {
            schedule,
            run,
            requirements: self.requirements,
            violation,
            undecided,
            key,
            operations: self.history.end(),
            generated,
            faults,
            requests,
        }
    }

    /// Records a violation of durability if there was one, and applies the required checkers to the history.
    fn check_history(&mut self) {
        self.findings.add(self.world.durability_violation().cloned());
        assert!(self.history.is_complete(), "the trial has missed an operation");

        let check = |property: &Property| property.check(&self.history.operations(*property));
        let verdicts = self.requirements.properties.iter().map(check);
        self.findings.add_verdict(verdicts.fold(Verdict::Holds, Verdict::and));
    }
}

/// The operations of the generated clients, as actions. These are the records that name a client.
fn as_actions<'a>(records: impl Iterator<Item = &'a OperationRecord>) -> Vec<TimedAction> {
    records
        .filter(|record| record.client.is_some())
        .map(|record| TimedAction {
            at: record.called,
            action: Action::Client {
                client: record.client,
                node: record.node,
                operation: record.operation.clone(),
            },
        })
        .collect()
}
