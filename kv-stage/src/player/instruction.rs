//! Reads the commands that take time, or that stand for several others. `docs/lessons.md` says what each does.

use kv_sim::ActionRefused;
use kv_sim::action::command::node_of;

use crate::parts::faults::Fault;
use crate::words::first_word;

pub(super) enum Instruction<'a> {
    Cluster(&'a str),
    Begin(&'a str),
    Name {
        roles: Vec<&'a str>,
        order: &'a str,
        among: Option<&'a str>,
    },
    Run(&'a str),
    Hurry(&'a str),
    Until(&'a str),
    Check(&'a str),
    Fail(&'a str),
    Attack(&'a str),
    Fault {
        node: u16,
        fault: &'static Fault,
        file: String,
    },
    Provoke(u16, &'static Fault),
    /// A [`crate::command::Command`] of the stage. Its first word may name a client.
    Other(&'a str),
}

impl<'a> Instruction<'a> {
    pub(super) fn parse(line: &'a str) -> Result<Self, ActionRefused> {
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
            ("run", [span]) => Self::Run(span),
            ("hurry", ["until", ..]) => Self::Hurry(first_word(rest).1),
            ("until", _) => Self::Until(rest),
            ("check", _) => Self::Check(rest),
            ("fail", _) => Self::Fail(rest),
            ("attack", _) => Self::Attack(rest),
            ("fault", [node, fault, file @ ..]) => Self::Fault {
                node: node_of(node)?,
                fault: Fault::named(fault)?,
                file: file.concat(),
            },
            ("provoke", [node, fault]) => Self::Provoke(node_of(node)?, Fault::named(fault)?),
            _ => Self::Other(word.trim_end_matches(':')),
        })
    }
}
