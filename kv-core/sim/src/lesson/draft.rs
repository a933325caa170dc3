//! Writes a recorded run as a lesson, to which a teacher adds the words.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use kv_core::model::time::{Micros, Mono};

use super::client::CLIENTS_MAX;
use super::stage::NODES_MAX;
use crate::action::{Action, TimedAction};
use crate::config::{ActionRefused, NetworkConfig, Run, refuse};
use crate::trial::Schedule;

const CLIENTS: [&str; CLIENTS_MAX] = ["phone", "laptop", "tablet", "watch"];

/// The text of a lesson with one step, which repeats the run exactly.
pub fn draft(run: &Run) -> Result<String, ActionRefused> {
    let (preparation, actions) = commands(&Schedule::of(run))?;
    Ok(format!(
        "title What happens here?\n{}\n\n\
         say Describe the situation.\n\
         # ask What does the phone show?\n\
         # - An error | told phone error\n\
         # = Milk | told phone milk\n\
         do Play the run\n{}\n\
         take Say what to remember.\n",
        preparation.join("\n"),
        actions.join("\n"),
    ))
}

/// The commands that lead up to the first action of a schedule, and those that play the rest.
pub(super) fn commands(schedule: &Schedule) -> Result<(Vec<String>, Vec<String>), ActionRefused> {
    let Schedule { config, actions, until } = schedule;
    if config.nodes > NODES_MAX {
        return refuse(format!("a lesson can show at most {NODES_MAX} nodes; start a smaller run"));
    }
    let mut pairs = config.pairs();
    if config.network == NetworkConfig::default() {
        // Lessons have another default.
        pairs.push(format!(
            "latency={}..{}",
            config.network.latency_min, config.network.latency_max
        ));
    }
    let run = |until: Mono| format!("run until={}", Micros(until.0));
    let mut now = actions.first().map_or_else(Mono::default, |first| first.at);
    let preparation =
        [format!("begin {}", pairs.join(" ")), show(actions), "speed 400%".into(), run(now)];
    let (mut commands, mut clients) = (Vec::new(), Vec::new());
    for TimedAction { at, action } in actions {
        if *at > now {
            now = *at;
            commands.push(run(now));
        }
        let Some(mut command) = action.command() else {
            return refuse("the run has a key or value that is too long for a lesson");
        };
        if let Action::Client { client, .. } = action {
            if !clients.contains(client) {
                clients.push(*client);
            }
            if let Some((name, _)) = CLIENTS.iter().zip(&clients).find(|(_, id)| *id == client) {
                command = format!("{name}: {command}");
            }
        }
        commands.push(command);
    }
    commands.push(run(*until));
    Ok((preparation.into(), commands))
}

/// The command that shows the key of the last request.
fn show(actions: &[TimedAction]) -> String {
    let last = actions.iter().rev().find_map(|timed| match &timed.action {
        Action::Client { operation, .. } => Some(operation),
        _ => None,
    });
    last.map_or_else(
        || "show k1".into(),
        |operation| {
            let keyspace = operation.name().split_once('_').map(|(it, _)| format!("{it} "));
            let key = String::from_utf8_lossy(operation.key()).replace('\n', " ");
            format!("show {}{key}", keyspace.unwrap_or_default())
        },
    )
}
