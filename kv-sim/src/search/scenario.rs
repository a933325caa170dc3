//! Turns a trial into a scenario script, so that a failure can be read and kept as a regression test.
//!
//! The script uses the language of `kv-sim/tests/scripts`: the initial configuration, each action with
//! its time, the answers that clients got, and the verdict of the checkers. It includes the transcript that
//! the test runner would write with the same core, so the test passes at first. Once the bug is fixed, the
//! last line of the transcript changes.

use alloc::format;
use alloc::string::String;

use kv_core::model::time::Mono;

use crate::check::consistency::Violation;
use crate::record::transcript::{self, Names};
use crate::search::trial::{self, Report, Requirements, Schedule};
use crate::testbed::action::TimedAction;
use crate::world::World;

/// The script of a trial with its transcript; `None` if it contains data that cannot be written as text, or
/// more operations than a world keeps.
#[must_use]
pub fn of(report: &Report) -> Option<String> {
    let Schedule { config, actions, until } = &report.schedule;
    let mut script = String::new();
    if let Some(violation) = &report.violation {
        script += &format!("# {}\n", violation.guarantee);
    }
    script += &format!("begin {}\n", config.pairs().join(" "));

    // The run is played again, to get the answers for the transcript. A node that loses its disk gets a new
    // incarnation, so the names for ids and incarnations are collected at every step.
    let mut world = World::new(config.clone()).ok()?;
    let mut names = Names::default();
    for TimedAction { at, action } in actions {
        script += &format!("{}: {}\n", exact_time(*at), action.command()?);
        names.learn(&world);
        world.advance_to(*at);
        world.act(action.clone()).ok()?;
    }

    script += &format!("run until={}\nanswers\ncheck\n---\n", exact_time(*until));
    names.learn(&world);
    world.advance_to(*until);
    names.learn(&world);
    script += &answers(&world, &names)?;
    script += &verdict(report.violation.as_ref());
    Some(script)
}

/// Lists the operations so far with their answers, one per line; `None` if there were more operations than a world
/// keeps.
#[must_use]
pub fn answers(world: &World, names: &Names) -> Option<String> {
    let is_complete = world.operations().next().is_none_or(|first| first.number == 0);
    if !is_complete {
        return None;
    }
    Some(world.operations().map(|record| transcript::operation(names, record)).collect())
}

/// The verdict of the checkers on a run, assuming that all faults end now.
#[must_use]
pub fn check(world: &World) -> String {
    match trial::of_schedule(&Schedule::of(&world.run()), &Requirements::default()) {
        Ok(report) => verdict(report.violation.as_ref()),
        Err(refused) => format!("{refused}\n"),
    }
}

fn verdict(violation: Option<&Violation>) -> String {
    violation.map_or_else(|| String::from("no violation\n"), |violation| format!("{violation}\n"))
}

fn exact_time(at: Mono) -> String {
    format!("{}.{:06}s", at.0 / 1_000_000, at.0 % 1_000_000)
}
