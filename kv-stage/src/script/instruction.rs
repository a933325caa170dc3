//! Parses one line of a figure's script into an [`Instruction`], which the player then carries out.
//!
//! This file knows the commands that take time, such as `until quiet`, or that stand for several others, such as
//! `crash n1-n2`. Any other line is a [`Command`], which acts on the simulated cluster at once.

use kv_core::model::time::{Micros, Mono};
use kv_sim::ActionRefused;
use kv_sim::action::command::{duration, node_of};

use super::command::Command;
use crate::run::{Experiment, Fault};
use crate::words::{after_first_word, first_word};

/// A parsed line of a script.
pub(crate) enum Instruction<'a> {
    /// Starts a cluster from pairs such as `nodes=3`, and waits until it is ready.
    Cluster(&'a str),
    /// Starts a cluster without waiting for it.
    Begin(&'a str),
    /// Sorts the nodes by an `order`, and lets the placeholders stand for the first ones. After `name a b by owner`,
    /// `{a}` and `{b}` are owners of the shown key. `among` limits the choice to nodes such as `n1-n2`.
    Name { placeholders: Vec<&'a str>, order: &'a str, among: Option<&'a str> },
    /// Lets a random time between `min` and `max` pass.
    Run { min: Micros, max: Micros },
    /// Lets time pass up to this moment.
    RunUntil(Mono),
    /// Waits for a condition, and skips the time until then.
    Hurry(&'a str),
    /// Waits for a condition while the reader watches.
    Until(&'a str),
    /// Fails unless a condition holds.
    Check(&'a str),
    /// In a challenge that tests the reader's settings: declares them to have failed if a condition holds.
    Fail(&'a str),
    /// Searches for faults that lead to a stale read, and plays them.
    Attack(&'a str),
    /// Gives a command to each of several nodes, as in `crash n1-n2`.
    ForEach(&'a str, &'a str),
    /// Prepares a node for a fault of its clock or disk, and injects the fault. `file` is the number of the file to
    /// damage, or empty.
    Fault { node: u16, fault: &'static Fault, file: String },
    /// Makes a fault of a node show its effect.
    Provoke(u16, &'static Fault),
    /// Causes the faults that a button of the playground offers, as in `experiment crash_leader`.
    Experiment(Experiment),
    /// Starts a node again with an empty disk. It must be awake, so that this never ends a crash or a freeze.
    ReplaceDisk(u16),
    /// A command that the stage carries out at once.
    Stage(Command<'a>),
}

impl<'a> Instruction<'a> {
    pub(crate) fn parse(line: &'a str) -> Result<Self, ActionRefused> {
        let (word, rest) = first_word(line);
        let arguments: Vec<&str> = rest.split_whitespace().collect();

        Ok(match (word, arguments.as_slice()) {
            ("cluster", _) => Self::Cluster(rest),
            ("begin", _) => Self::Begin(rest),
            ("name", [placeholders @ .., "by", order]) => {
                Self::Name { placeholders: placeholders.into(), order, among: None }
            }
            ("name", [placeholders @ .., "by", order, "among", nodes]) => {
                Self::Name { placeholders: placeholders.into(), order, among: Some(nodes) }
            }
            ("run", [time]) => Self::parse_run(time)?,
            ("hurry", ["until", ..]) => Self::Hurry(after_first_word(rest)),
            ("until", _) => Self::Until(rest),
            ("check", _) => Self::Check(rest),
            ("fail", _) => Self::Fail(rest),
            ("crash" | "restart", [nodes]) if nodes.contains('-') => Self::ForEach(word, nodes),
            ("attack", _) => Self::Attack(rest),
            ("fault", [node, fault, file @ ..]) => Self::Fault {
                node: node_of(node)?,
                fault: Fault::named(fault)?,
                file: file.concat(),
            },
            ("provoke", [node, fault]) => Self::Provoke(node_of(node)?, Fault::named(fault)?),
            ("experiment", [name]) => Self::Experiment(Experiment::named(name)?),
            ("replace_disk", [node]) => Self::ReplaceDisk(node_of(node)?),
            _ => Self::Stage(Command::parse(line)?),
        })
    }

    /// Reads the argument of `run`, such as `2s`, `1s..3s` or `until=5s`.
    fn parse_run(time: &str) -> Result<Self, ActionRefused> {
        if let Some(end) = time.strip_prefix("until=") {
            return Ok(Self::RunUntil(Mono(duration(end)?.0)));
        }

        let (min, max) = time.split_once("..").unwrap_or((time, time));
        Ok(Self::Run { min: duration(min)?, max: duration(max)? })
    }
}
