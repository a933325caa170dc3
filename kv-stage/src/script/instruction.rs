//! Reads the commands that take time, or that stand for several others. `docs/lessons.md` says what each does.

use kv_core::model::time::{Micros, Mono};
use kv_sim::ActionRefused;
use kv_sim::action::command::{duration, node_of};

use super::command::Command;
use crate::run::{Experiment, Fault};
use crate::words::first_word;

pub(crate) enum Instruction<'a> {
    Cluster(&'a str),
    Begin(&'a str),
    Name {
        roles: Vec<&'a str>,
        order: &'a str,
        among: Option<&'a str>,
    },
    Run {
        min: Micros,
        max: Micros,
    },
    RunUntil(Mono),
    Hurry(&'a str),
    Until(&'a str),
    Check(&'a str),
    Fail(&'a str),
    Attack(&'a str),
    /// One command for each of several nodes, as in `crash n1-n2`.
    ForEach(&'a str, &'a str),
    Fault {
        node: u16,
        fault: &'static Fault,
        file: String,
    },
    Provoke(u16, &'static Fault),
    Experiment(Experiment),
    Stage(Command<'a>),
}

impl<'a> Instruction<'a> {
    pub(crate) fn parse(line: &'a str) -> Result<Self, ActionRefused> {
        let (word, rest) = first_word(line);
        let arguments: Vec<&str> = rest.split_whitespace().collect();
        Ok(match (word, arguments.as_slice()) {
            ("cluster", _) => Self::Cluster(rest),
            ("begin", _) => Self::Begin(rest),
            ("name", [roles @ .., "by", order]) => {
                Self::Name { roles: roles.into(), order, among: None }
            }
            ("name", [roles @ .., "by", order, "among", nodes]) => {
                Self::Name { roles: roles.into(), order, among: Some(nodes) }
            }
            ("run", [span]) => match (span.strip_prefix("until="), span.split_once("..")) {
                (Some(at), _) => Self::RunUntil(Mono(duration(at)?.0)),
                (None, Some((min, max))) => Self::Run { min: duration(min)?, max: duration(max)? },
                (None, None) => duration(span).map(|span| Self::Run { min: span, max: span })?,
            },
            ("hurry", ["until", ..]) => Self::Hurry(first_word(rest).1),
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
            _ => Self::Stage(Command::parse(line)?),
        })
    }
}
