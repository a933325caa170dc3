//! Injects every known bug, and checks that a search finds it.
//!
//! `bugs.txt` records the attack and the seed that found each bug. `cargo xtask test --full` tries these first, and
//! shrinks the runs of two bugs. `cargo xtask soak` searches from the first seed, and shrinks all runs. An
//! outdated record only makes the test slower; `UPDATE=1` renews it. `BUG=NAME` selects one bug.

use std::fs;
use std::path::Path;

use kv_core::model::settings::Setting;
use kv_core::model::time::Mono;
use kv_core::primitives::injected_bugs::{Bug, inject};
use kv_sim::checker::{Guarantee, Property};
use kv_sim::shrink::Shrinking;
use kv_sim::trial::{self, Plan, Report, Requirements, Schedule};
use kv_sim::{Action, SimConfig, TimedAction, World, scenario, share_link};

use crate::script_runner::ScriptRunner;
use crate::test_or_soak;

/// A Raft bug that lets a message promise too much. The checker of durability finds it in a complete cluster, too.
const PROMISED_TOO_EARLY: Bug = Bug::EntriesUnsynced;

/// The number of seeds within which a bug must be found.
const SEEDS_MAX: u64 = 300;

/// The bugs whose runs even `cargo xtask test --full` shrinks.
const SAMPLE: [Bug; 2] = [Bug::QuorumOneTooSmall, Bug::AcknowledgeBeforeSync];

/// Has a line for each bug: its name, a position in [`plans_for`], and a seed.
const RECORD: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/bugs.txt");

/// Finds a run with a violation. Returns the position of its plan, its seed and its report.
fn search(bug: Bug) -> Option<(usize, u64, Report)> {
    let plans = plans_for(bug);
    let all = (0..plans.len()).flat_map(|plan| (0..SEEDS_MAX).map(move |seed| (plan, seed)));
    test_or_soak(recorded(bug), None).into_iter().chain(all).find_map(|(plan, seed)| {
        let report =
            trial::of_seed(seed, plans.get(plan)?).expect("the nemesis chooses valid runs");
        report.violation.is_some().then_some((plan, seed, report))
    })
}

fn recorded(bug: Bug) -> Option<(usize, u64)> {
    let record = fs::read_to_string(RECORD).expect("the record can be read");
    let line = record.lines().find_map(|line| line.strip_prefix(&format!("{bug:?} ")))?;
    let (plan, seed) = line.split_once(' ')?;
    Some((plan.parse().ok()?, seed.parse().ok()?))
}

/// Shrinks a failing run to less than half its size. Returns the last two cells of its row in the report.
fn shrink(bug: Bug, report: Report) -> String {
    let before = report.schedule.actions.len() as u64 + report.operations;
    let mut shrinking = Shrinking::new(report).expect("the run fails");
    while !shrinking.is_done() && shrinking.trials() < 400 {
        shrinking.step();
    }
    let best = shrinking.best();
    let after = best.schedule.actions.len() as u64;
    assert!(best.violation.is_some(), "{bug:?}: the shrunk run does not fail");
    assert!(after * 2 < before, "{bug:?}: {after} of {before} are left");
    if best.requirements == Requirements::default() {
        // A script checks all properties, and sloppy quorums do not have them.
        check_script(best);
    }
    if let Some(folder) = std::env::var_os("KV_LINKS") {
        save_link(Path::new(&folder), bug, best);
    }
    format!("{before} | {after} on {} nodes", best.schedule.config.nodes)
}

fn trial_of(schedule: &Schedule) -> Report {
    trial::of_schedule(schedule, &Requirements::default()).expect("the schedule is valid")
}

/// Commands at their times. All times are in milliseconds.
fn schedule(config: SimConfig, commands: &[(u64, impl AsRef<str>)], until: u64) -> Schedule {
    let world = World::new(config.clone()).unwrap();
    let actions = commands.iter().map(|(millis, command)| TimedAction {
        at: Mono(millis * 1_000),
        action: Action::parse(&world, command.as_ref()).unwrap(),
    });
    Schedule { config, actions: actions.collect(), until: Mono(until * 1_000) }
}

/// The leader of the shard is cut off with two writes in its log. The next leader's first entry and another
/// client's write take their places in the log. Then the network heals.
#[test]
#[ignore = "slow"]
fn overwritten_entries_are_not_acknowledged() {
    let settings = vec![
        (Setting::RequestTimeoutMs, 2_000),
        (Setting::ElectionTimeoutMs, 150),
        (Setting::RaftHeartbeatMs, 25),
    ];
    let config = SimConfig { nodes: 3, settings, ..SimConfig::default() };
    let commands = [
        (4_000, "partition n1 n2-n3"),
        (4_001, "strong_put n1 a v"),
        (4_002, "strong_put n1 b v"),
        (4_700, "strong_put n2 c v"),
        (5_000, "heal"),
    ];
    assert_eq!(trial_of(&schedule(config, &commands, 6_500)).violation, None);
}

/// The wall clock of the only node is an hour ahead for a moment. Afterwards, a client reads a value with a
/// time to live of a minute, and another one continues its session.
fn clock_ahead() -> [(Guarantee, Schedule); 2] {
    let expiry = [
        (4_000, "strong_put n1 k v ttl=60s"),
        (4_100, "jump n1 ahead=1h"),
        (4_200, "strong_put n1 other 1 as=1"),
        (4_300, "jump n1 back=1h"),
        (4_400, "strong_get n1 k"),
    ];
    // The first write opens the session, and the others use it.
    let session = [
        (4_000, "strong_put n1 other 1 as=1"),
        (4_200, "strong_put n1 other 2 as=1"),
        (4_300, "jump n1 ahead=1h"),
        (4_400, "strong_put n1 other 3 as=1"),
    ];
    let schedule = |seed| schedule(SimConfig { nodes: 1, ..SimConfig::default() }, seed, 5_000);
    [(Guarantee::Linearizability, schedule(&expiry)), (Guarantee::TimeToLive, schedule(&session))]
}

/// If log entries contain wall-clock time, both schedules must have a violation.
fn check_clock_ahead(bug: Bug) {
    if bug != Bug::WallClockInLog {
        return;
    }
    for (guarantee, schedule) in clock_ahead() {
        inject(None);
        assert_eq!(trial_of(&schedule).violation, None);
        inject(Some(bug));
        let violation = trial_of(&schedule).violation.expect("the bug is found");
        assert_eq!(violation.guarantee, guarantee, "{violation}");
    }
}

/// Saves a run for `tests/links.rs`.
fn save_link(folder: &Path, bug: Bug, report: &Report) {
    let mut text = format!("# {bug:?}: {}\n", report.violation.as_ref().expect("the run fails"));
    for timed in &report.schedule.actions {
        text += &format!("# {:>9} µs  {}\n", timed.at.0, timed.action);
    }
    text += &format!("{}\n", share_link::encode(&report.run));
    fs::write(folder.join(format!("{bug:?}.link")), text).expect("the run can be written");
}

/// Checks that a shrunk run can be converted to a script that fails in the same way.
fn check_script(report: &Report) {
    let script = scenario::of(report).expect("all keys and values are text");
    let mut runner = ScriptRunner::default();
    let output = goldenscript::generate(&mut runner, &script).expect("the script can be run");
    assert_eq!(output, script);
    let violation = report.violation.as_ref().expect("the run fails").to_string();
    assert!(script.ends_with(&format!("\n{violation}\n")), "{script}");
    let run = runner.world.expect("the script starts a cluster").run();
    assert_eq!(trial_of(&Schedule::of(&run)).run.hash, report.run.hash, "{script}");
}

/// Other nodes stand in for owners that are down. Reads may then miss writes, so only the final state counts.
pub(crate) fn sloppy(write_quorum: u64) -> Plan {
    let settings = vec![
        (Setting::SloppyQuorum, 1),
        (Setting::WriteQuorum, write_quorum),
        (Setting::RequestTimeoutMs, 500),
        (Setting::AntiEntropyIntervalMs, 500),
    ];
    Plan {
        faults: "crash,cut,wipe".parse().expect("these kinds of faults exist"),
        nodes: Some(5),
        settings: Some(settings),
        requirements: Requirements { properties: Vec::new(), recovers: true },
        ..Plan::default()
    }
}

/// The attacks that search for a bug, in order. Some bugs show only if answers are lost. They are found
/// faster if little else goes wrong.
fn plans_for(bug: Bug) -> Vec<Plan> {
    let with_faults = |faults: &str| {
        let faults = faults.parse().expect("these kinds of faults exist");
        Plan { faults, per_second: Some(120), ..Plan::default() }
    };
    let mut plans = match bug {
        Bug::HintRemovedEarly => vec![sloppy(2)],
        Bug::StandInCountsTwice => vec![sloppy(3)],
        Bug::ConfirmationNeverEnds => {
            vec![Plan { varied: true, per_second: Some(10), ..with_faults("cut") }]
        }
        // Only varied runs have the client that scans.
        Bug::ScanIgnoresContext => vec![Plan { varied: true, ..with_faults("loss,cut,pause") }],
        Bug::DigestIgnored | Bug::OldValueKept => vec![Plan { varied: true, ..Plan::default() }],
        _ => vec![Plan::default(), with_faults("loss,cut,pause")],
    };
    if !Bug::CAUSAL.contains(&bug) {
        for plan in &mut plans {
            plan.requirements.properties.retain(|property| *property != Property::Causal);
        }
    }
    plans
}

#[test]
#[ignore = "slow"]
fn every_injected_bug_is_found_and_shrunk() {
    let mut missed = Vec::new();
    let mut record = String::new();
    let mut rows = String::from(
        "| bug | first seed | broken guarantee | actions and operations | after shrinking |\n\
         | --- | ---: | --- | ---: | ---: |\n",
    );
    let chosen = std::env::var("BUG").ok();
    let is_chosen = |bug: &Bug| chosen.as_ref().is_none_or(|name| format!("{bug:?}") == *name);
    let all = [
        Bug::EVENTUAL,
        Bug::STRONG,
        Bug::CAUSAL,
        &[PROMISED_TOO_EARLY, Bug::ConfirmationNeverEnds],
    ];
    for bug in all.concat().into_iter().filter(is_chosen) {
        check_clock_ahead(bug);
        inject(Some(bug));
        let Some((plan, seed, report)) = search(bug) else {
            missed.push(bug);
            continue;
        };
        record += &format!("{bug:?} {plan} {seed}\n");
        let violation = report.violation.clone().expect("the run fails");
        println!("{bug:?}: seed {seed}: {violation}");
        let guarantee = violation.guarantee;
        if bug == PROMISED_TOO_EARLY {
            assert_eq!(guarantee, Guarantee::Durability, "{bug:?}: {violation}");
        }
        if test_or_soak(SAMPLE.contains(&bug), true) {
            rows += &format!("| {bug:?} | {seed} | {guarantee} | {} |\n", shrink(bug, report));
        }
    }
    inject(None);
    if std::env::var_os("UPDATE").is_some() && chosen.is_none() {
        fs::write(RECORD, record).expect("the record can be written");
    }
    if let Some(folder) = std::env::var_os("KV_REPORT") {
        let file = Path::new(&folder).join("injected-bugs.md");
        fs::write(file, rows).expect("the report can be written");
    }
    assert!(missed.is_empty(), "not found in {SEEDS_MAX} seeds: {missed:?}");
}
