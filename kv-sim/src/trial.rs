//! Trials: runs that attack a cluster and then check that it kept its guarantees.
//!
//! A trial has two phases. In the first, anything may break. Then all faults end, and by a deadline every
//! node must run, know the others and agree with them. If one disk is full at the end of the first phase, it
//! first stays full for a while as the only fault, and the `strong` keyspace must remain available. Finally,
//! every key is read on two different nodes, and the checkers look at three things: the history of the
//! clients, whether nodes claimed anything that was not yet durable, and whether all replicas are equal.
//!
//! The first phase is described by a [`Schedule`]. A schedule is plain data, so a failing one can be shrunk
//! ([`crate::shrink`]), shared as a link and kept as a regression test.

mod causal;
mod end_state;
mod expiry;
mod full_disk;
mod last_write;
mod mixed;
mod receipts;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::{Map, Set};
use kv_core::model::Keyspace;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::storage::disk::memory::MemoryDisk;

use crate::action::{Action, ClientOperation, TimedAction};
use crate::checker::{Guarantee, Property, Verdict, Violation};
use crate::config::{ActionRefused, Run, SimConfig, Workload};
use crate::fault::count::{self, Kind};
use crate::fault::{Fault, Faults};
use crate::history::History;
use crate::nemesis::Nemesis;
use crate::perform::ACTIONS_MAX;
use crate::shrink;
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
    /// How often each kind of fault occurred in the first phase. Kinds that did not occur have 0.
    pub faults: Map<Kind, u64>,
    /// How many requests of each kind the mixed clients sent with success. Empty if the run had none of them.
    pub requests: Map<&'static str, u64>,
}

/// The guarantees that a run must keep.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Requirements {
    /// The consistency guarantees that the history is checked against.
    pub properties: Vec<Property>,
    /// Whether to run the second phase. It checks that the cluster recovers, that every request is answered
    /// in time, and that the state of all nodes is consistent.
    pub recovers: bool,
}

impl Default for Requirements {
    fn default() -> Self {
        Self { properties: Property::ALL.to_vec(), recovers: true }
    }
}

/// How to attack a cluster, and what to check. The nemesis chooses every value that is `None`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Plan {
    /// The number of rounds: how many times the nemesis injects or repairs faults. It stops early if the run
    /// would have too many actions.
    pub rounds: u32,
    /// The kinds of faults to use.
    pub faults: Faults,
    /// The number of nodes; `None` draws it from the seed.
    pub nodes: Option<u16>,
    /// The number of client operations per second; `None` uses the nemesis's choice.
    pub per_second: Option<u32>,
    /// Whether to change the number of replicas during the run, which moves partitions.
    pub moves: bool,
    /// Whether the seed also chooses zones, weights and lower limits, and the run has mixed clients and further faults.
    pub varied: bool,
    /// How often to change a setting between the rounds; `None` changes settings only in rounds.
    pub settings_every: Option<Micros>,
    /// Settings that stay fixed for the whole run; `None` draws them from the seed and lets them change.
    pub settings: Option<Vec<(Setting, u64)>>,
    /// The guarantees to check.
    pub requirements: Requirements,
}

impl Default for Plan {
    fn default() -> Self {
        let requirements = Requirements::default();
        let (rounds, faults, settings) = (60, Faults::ALL, None);
        Self {
            rounds,
            faults,
            nodes: None,
            per_second: None,
            moves: false,
            varied: false,
            settings_every: None,
            settings,
            requirements,
        }
    }
}

/// How long the cluster may take to recover after all faults have ended.
const RECOVERY: Micros = Micros::from_millis(8_000);
/// How long background work of a node may take.
const GRACE: Micros = Micros::from_millis(500);
/// The longest time that a request may take under attack: a timeout of two seconds on a clock that runs 10%
/// slow, then two syncs at the slowest speed before the answer is sent.
const ANSWER_LIMIT: Micros = Micros::from_millis(2_700);
/// Like [`ANSWER_LIMIT`], after all faults have ended, so that clocks and disks run at their normal speed.
const ANSWER_LIMIT_AT_REST: Micros = Micros::from_millis(2_500);
/// How often new operations are copied to the history. The world drops old ones, so this must be short enough
/// to miss none.
const HISTORY_INTERVAL: Micros = Micros::from_millis(50);
/// The largest number of replicas while partitions move.
const REPLICAS_MAX: u64 = 5;

/// Attacks a cluster with the faults that follow from this seed, and checks it.
///
/// # Panics
///
/// If the trial has missed an operation, which would be a bug in the trial itself.
pub fn of_seed(seed: u64, plan: &Plan) -> Result<Report, ActionRefused> {
    let mut nemesis = match plan.moves {
        true => Nemesis::moving_partitions(seed, REPLICAS_MAX),
        false => Nemesis::new(seed),
    };
    let faults = match plan.settings {
        Some(_) => plan.faults.without(Fault::Settings),
        None => plan.faults,
    };
    nemesis = nemesis.with_faults(faults);
    if plan.requirements.properties.contains(&Property::Causal) {
        nemesis = nemesis.with_causal(seed);
    }
    if plan.varied {
        nemesis = nemesis.with_incidents(seed);
    }
    let mut config = nemesis.config(seed);
    config.nodes = plan.nodes.unwrap_or(config.nodes);
    config.workload.per_second = plan.per_second.unwrap_or(config.workload.per_second);
    if let Some(settings) = &plan.settings {
        config.settings = settings.clone();
        config.workload.quorum = 0;
    }
    let mut trial = Trial::begin(config, &plan.requirements)?;
    if plan.varied {
        trial.act(Action::Vary);
        trial.act(Action::MixedClients(true));
    }
    let times = |every: Micros| (1..ACTIONS_MAX / 4).map(move |number| Mono(number * every.0));
    let mut changes = plan.settings_every.into_iter().flat_map(times).peekable();
    for _ in 0..plan.rounds {
        if trial.world.actions().len() as u64 > ACTIONS_MAX / 2 {
            break; // Leaves room for the actions that end all faults and read all keys.
        }
        let round = nemesis.next_round(trial.world.now());
        while let Some(at) = changes.next_if(|at| *at < round) {
            trial.pass_until(at);
            trial.act(nemesis.change_setting(trial.world.nodes()));
        }
        trial.pass_until(round);
        nemesis.act_now(&mut trial.world);
    }
    Ok(trial.finish())
}

/// Carries out a schedule and checks the cluster.
///
/// # Panics
///
/// If the trial has missed an operation, which would be a bug in the trial itself.
pub fn of_schedule(
    schedule: &Schedule,
    requirements: &Requirements,
) -> Result<Report, ActionRefused> {
    let mut trial = Trial::begin(schedule.config.clone(), requirements)?;
    for TimedAction { at, action } in &schedule.actions {
        trial.pass_until(*at);
        // A shrunk schedule may contain a repair without its fault, which the world refuses.
        trial.act(action.clone());
    }
    trial.pass_until(schedule.until);
    Ok(trial.finish())
}

impl Schedule {
    /// The schedule that repeats a run. The trial reads all keys after its end.
    #[must_use]
    pub fn of(run: &Run) -> Self {
        Self { config: run.config.clone(), actions: run.actions.clone(), until: run.until }
    }
}

struct Trial {
    world: World,
    history: History,
    requirements: Requirements,
    violation: Option<Violation>,
    undecided: Option<String>,
}

impl Trial {
    fn begin(config: SimConfig, requirements: &Requirements) -> Result<Self, ActionRefused> {
        let mut world = World::new(config)?;
        if requirements.recovers {
            world.check_durability();
        }
        let (history, requirements) = (History::default(), requirements.clone());
        Ok(Self { world, history, requirements, violation: None, undecided: None })
    }

    fn follow(&mut self) {
        self.history.follow(&self.world);
        if !self.requirements.recovers {
            return;
        }
        if let Err(problem) = end_state::bounded(&self.world) {
            self.report_violation(Guarantee::BoundedQueues, problem);
        }
        if let Err(problem) = end_state::renewals_are_needed(&self.world) {
            self.report_violation(Guarantee::Recovery, problem);
        }
    }

    /// Carries out an action if it is possible, then updates the history, because a world keeps only recent
    /// operations.
    fn act(&mut self, action: Action) {
        drop(self.world.act(action));
        self.history.follow(&self.world);
    }

    fn pass_until(&mut self, until: Mono) {
        while self.world.now() < until {
            self.world.run_until(until.min(self.world.now() + HISTORY_INTERVAL), u64::MAX);
            self.follow();
        }
    }

    fn pass(&mut self, span: Micros) {
        self.pass_until(self.world.now() + span);
    }

    /// Records a violation, unless there already is one.
    fn report_violation(&mut self, guarantee: Guarantee, description: String) {
        let at = self.world.now();
        self.violation
            .get_or_insert_with(|| Violation::new(guarantee, Vec::new(), at, description));
    }

    fn finish(mut self) -> Report {
        let schedule = Schedule {
            config: self.world.config().clone(),
            actions: self.world.actions().to_vec(),
            until: self.world.now(),
        };
        let disks = (0..self.world.nodes()).filter_map(|node| self.world.disk(node));
        let mut faults =
            count::of(&schedule.config, &schedule.actions, disks.map(MemoryDisk::crash_damage));
        faults.extend(count::in_world(&self.world));
        if self.requirements.recovers {
            self.recover();
        } else {
            self.pass(ANSWER_LIMIT);
            self.check_history();
        }
        let run = self.world.run();
        let first = self.violation.as_ref().and_then(|violation| violation.operations.first());
        let mut records = self.history.records();
        let key = records.find(|record| Some(&record.number) == first);
        let key = key.map(|record| record.operation.key().clone());
        let attacked = self.history.records().filter(|record| record.called <= schedule.until);
        let generated = shrink::as_actions(attacked);
        Report {
            schedule,
            run,
            requirements: self.requirements,
            violation: self.violation,
            undecided: self.undecided,
            key,
            operations: self.history.end(),
            generated,
            faults,
            requests: self.world.mixed.map(|mixed| mixed.succeeded).unwrap_or_default(),
        }
    }

    /// Runs the second phase.
    fn recover(&mut self) {
        self.serve_with_full_disk();
        Nemesis::end_faults(&mut self.world);
        let deadline = self.world.now() + RECOVERY;
        self.continue_mixed_load();
        let mut recovered = self.recovers_by(deadline);
        // A removal may have waited for a new member, so there can be another node to readmit afterwards.
        for _ in 0..self.world.nodes() {
            if !Nemesis::readmit(&mut self.world) {
                break;
            }
            recovered = self.recovers_by(self.world.now() + RECOVERY);
        }
        // Nodes work in the background at regular times, so one look could always meet them at it.
        let limit = self.world.now() + GRACE;
        while recovered.is_ok() && end_state::idle(&self.world).is_err() && self.world.now() < limit
        {
            self.pass(HISTORY_INTERVAL);
        }
        recovered = recovered.and_then(|()| end_state::idle(&self.world));
        match recovered {
            Err(problem) => self.report_violation(Guarantee::Recovery, problem),
            Ok(()) => {
                self.drain();
                self.converge();
                self.check_shards_are_independent();
            }
        }
        let (healthy_since, final_reads) = (self.world.now(), self.history.end());
        self.read_with_contexts();
        let keys = self.read_all();
        self.check_answers(final_reads);
        let expired = expiry::check(&self.history, healthy_since);
        let violation = expired
            .or_else(|| last_write::check(&self.history, final_reads))
            .or_else(|| receipts::check_quorums(&self.history))
            .or_else(|| self.check_repairs_end(final_reads, &keys));
        if let Some(violation) = violation {
            self.violation.get_or_insert(violation);
        }
        self.check_history();
        if let Err((guarantee, problem)) = self.check_causal_replicas() {
            self.report_violation(guarantee, problem);
        }
        let equal = end_state::equal(&self.world, &keys);
        let shards = equal.and_then(|()| end_state::equal_shards(&self.world));
        let shards = shards.and_then(|()| self.world.check_alarms());
        if let Err(problem) = shards.and_then(|()| end_state::repaired(&self.world)) {
            self.report_violation(Guarantee::Convergence, problem);
        }
        self.check_mixed_clients();
    }

    /// Runs until a deadline, and checks that the cluster is healthy. A healthy cluster may be handing a shard over to
    /// its preferred leader just then, so it also counts if it is healthy a moment before and a moment after.
    fn recovers_by(&mut self, deadline: Mono) -> Result<(), String> {
        self.pass_until(Mono(deadline.0 - GRACE.0));
        let earlier = end_state::healthy(&self.world);
        self.pass_until(deadline);
        if earlier.is_ok() && end_state::healthy(&self.world).is_err() {
            self.pass(GRACE);
        }
        end_state::healthy(&self.world)
    }

    /// Checks that read repair ends. Background work may have changed a copy between the two final reads of a key,
    /// so a repair by the second one counts only if two more reads show the same.
    ///
    /// A busy node does not ask all replicas, and so cannot repair all. So the further reads require all.
    fn check_repairs_end(&mut self, final_reads: u64, keys: &[Bytes]) -> Option<Violation> {
        let replicas = self
            .world
            .layout()
            .map_or(0, |layout| layout.replicas.min(layout.members.len() as u64));
        let has_spared = receipts::has_asked_fewer(&self.history, final_reads, replicas);
        if !has_spared || end_state::equal(&self.world, keys).is_ok() {
            receipts::check_repairs_end(&self.history, final_reads)?;
        }
        // The clients' own quorum takes precedence over the setting.
        let workload = self.world.workload();
        self.act(Action::Workload(Workload { quorum: replicas as u32, ..workload }));
        let more_reads = self.history.end();
        self.read_all();
        self.act(Action::Workload(workload));
        receipts::check_repairs_end(&self.history, more_reads)
    }

    /// Waits until the queues of all nodes are empty. No client is active, so anything that stays is a leak.
    fn drain(&mut self) {
        const TIMES: u64 = 8;
        for _ in 0..TIMES {
            if end_state::drained(&self.world).is_ok() {
                return;
            }
            self.pass(GRACE);
        }
        if let Err(problem) = end_state::drained(&self.world) {
            let problem = format!("{problem}, although no client is active");
            self.report_violation(Guarantee::BoundedQueues, problem);
        }
    }

    /// Waits until all owners of each key hold the same values, although nobody reads the keys.
    fn converge(&mut self) {
        const TIMES: u64 = 40;
        let mut keys = self.keys(Keyspace::Eventual);
        keys.extend(self.world.mixed.iter().flat_map(|mixed| mixed.eventual_keys()));
        if end_state::is_damaged(&self.world) {
            return; // Partitions with unreadable keys are compared when these have been restored.
        }
        for _ in 0..TIMES {
            if end_state::equal(&self.world, &keys).is_ok() {
                return;
            }
            self.pass(GRACE);
        }
        if let Err(problem) = end_state::equal(&self.world, &keys) {
            let problem = format!("{problem}, although they had time to compare them");
            self.report_violation(Guarantee::Convergence, problem);
        }
    }

    /// The keys that were read or written in one of the keyspaces.
    fn keys(&self, keyspace: Keyspace) -> Vec<Bytes> {
        let records = self.history.records().map(|record| &record.operation);
        let some = records.filter(|operation| operation.keyspace() == keyspace);
        let keys: Set<Bytes> = some.map(|operation| operation.key().clone()).collect();
        keys.into_iter().collect()
    }

    /// Reads every key twice, each time on another node. Returns the keys of the `eventual` keyspace.
    fn read_all(&mut self) -> Vec<Bytes> {
        let (keys, strong) = (self.keys(Keyspace::Eventual), self.keys(Keyspace::Strong));
        let reads = keys.iter().map(|key| ClientOperation::Get { key: key.clone() });
        let strong = strong.into_iter().map(|key| ClientOperation::Get { key }.in_strong());
        let causal = self.keys(Keyspace::Causal).into_iter();
        let causal = causal.map(|key| ClientOperation::Get { key }.in_causal());
        let reads: Vec<ClientOperation> = reads.chain(strong).chain(causal).collect();
        for round in 0..2 {
            for (number, operation) in (0..).zip(&reads) {
                let node = (number + round) % self.world.nodes();
                let operation = operation.clone();
                // The world refuses this only if the run has reached its limit of actions.
                self.act(Action::Client { client: None, node, operation });
            }
            self.pass(ANSWER_LIMIT);
        }
        keys
    }

    /// Checks that every operation ended in time, unless its node was paused. Operations from number `from`
    /// on began after all faults had ended, so they must also succeed.
    fn check_answers(&mut self, from: u64) {
        let limit = |number: u64| if number < from { ANSWER_LIMIT } else { ANSWER_LIMIT_AT_REST };
        let failed = self.history.records().find(|record| match &record.outcome {
            None => true,
            Some((at, outcome)) => {
                let late = *at - record.called > limit(record.number)
                    && !end_state::could_not_answer(&self.world, record);
                late || (record.number >= from && outcome.is_err())
            }
        });
        let Some(record) = failed else { return };
        let node = u32::from(record.node) + 1;
        let what = &record.operation;
        let problem = match &record.outcome {
            Some((at, Err(error))) if *at - record.called <= limit(record.number) => {
                format!("all faults had ended, but n{node} did not {what}: {error}")
            }
            _ => format!(
                "n{node} was asked to {what} at {} µs, but did not answer in time",
                record.called.0
            ),
        };
        let numbers = alloc::vec![record.number];
        let at = self.world.now();
        self.violation
            .get_or_insert_with(|| Violation::new(Guarantee::AnswersInTime, numbers, at, problem));
    }

    fn check_history(&mut self) {
        if let Some(violation) = self.world.durability_violation() {
            self.violation.get_or_insert_with(|| violation.clone());
        }
        assert!(self.history.is_complete(), "the trial has missed an operation");
        let check = |property: &Property| property.check(&self.history.operations(*property));
        let verdicts = self.requirements.properties.iter().map(check);
        match verdicts.fold(Verdict::Holds, Verdict::and) {
            // A broken consistency guarantee is more useful to a reader than a cluster that did not recover,
            // so it replaces an earlier violation.
            Verdict::Wrong(violation) => self.violation = Some(violation),
            Verdict::Undecided(reason) => self.undecided = Some(reason),
            Verdict::Holds => {}
        }
    }
}
