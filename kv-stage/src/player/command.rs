//! The commands that take time, or that stand for several others.

use kv_core::model::time::{Micros, Mono};
use kv_sim::ActionRefused;
use kv_sim::action::command::{duration, node_of};
use kv_sim::config::refuse;

use super::{Player, Progress};
use crate::stage::Stage;
use crate::words::{first_word, name};

/// When a script ends at the latest: after a day.
const END: Mono = Mono(86_400_000_000);
/// How much time `hurry` skips at once, and at most.
const HURRY: (Micros, u32) = (Micros::from_millis(100), 600);

impl Player {
    /// Carries out a command, or goes on with it. It was first tried at `since`.
    pub(super) fn carry_out(&mut self, line: &str, since: Mono) -> Result<Progress, ActionRefused> {
        let (word, rest) = first_word(line);
        let arguments: Vec<&str> = rest.split_whitespace().collect();
        let stage = &mut self.stage;
        match (word, arguments.as_slice()) {
            ("cluster", _) => {
                return Ok(Progress::Becomes(vec![
                    format!("begin {rest}"),
                    "hurry until ready".into(),
                ]));
            }
            ("begin", _) => {
                let (frame, pins) = (stage.frame, std::mem::take(&mut stage.pins));
                *stage = Stage::new(rest)?;
                (stage.frame, stage.pins) = (frame, pins);
            }
            ("name", [roles @ .., "by", order]) => {
                for (role, node) in roles.iter().zip(nodes_by(stage, order)?) {
                    self.assign(role, name(node));
                }
            }
            ("run", [span]) => return run(stage.world.now(), since, span),
            ("hurry", ["until", ..]) => hurry(stage, first_word(rest).1)?,
            ("until", _) if !stage.holds(rest)? => return Ok(Progress::Waits),
            ("check", _) if !stage.holds(rest)? => {
                return refuse(format!("`{rest}` is false. {}", stage.headline(false).0));
            }
            ("until" | "check", _) => {}
            ("attack", _) => return self.go_on_attacking(rest),
            ("fault", [node, fault, file @ ..]) => {
                return Ok(Progress::Becomes(stage.preparation(
                    node_of(node)?,
                    fault,
                    &file.concat(),
                )?));
            }
            ("provoke", [node, fault]) => {
                return Ok(Progress::Becomes(stage.provoke(node_of(node)?, fault)?));
            }
            _ if stage.is_repeating(word.trim_end_matches(':')) => return Ok(Progress::Waits),
            _ => stage.act(line)?,
        }
        Ok(Progress::Done)
    }
}

fn run(now: Mono, since: Mono, span: &str) -> Result<Progress, ActionRefused> {
    let until = match span.strip_prefix("until=") {
        Some(at) => Mono(duration(at)?.0),
        None => Mono(since.0.saturating_add(duration(span)?.0)),
    };
    if until > END {
        return refuse("a lesson can last at most one simulated day");
    }
    Ok(if now < until { Progress::WaitsUntil(until) } else { Progress::Done })
}

/// Lets time pass within one frame until a condition holds.
fn hurry(stage: &mut Stage, condition: &str) -> Result<(), ActionRefused> {
    for _ in 0..HURRY.1 {
        if stage.holds(condition)? {
            return Ok(());
        }
        stage.skip(HURRY.0);
    }
    refuse(format!("`{condition}` is still false after a minute"))
}

/// All nodes, in an order by which a script can name them.
fn nodes_by(stage: &Stage, order: &str) -> Result<Vec<u16>, ActionRefused> {
    let owners = stage.owners();
    let rank = |node: u16| match order {
        "owner" => Ok(u64::from(!owners.contains(&node))),
        // A leader has no timer, and comes first.
        "timer" => Ok(stage
            .group(node)
            .map_or(u64::MAX, |group| stage.time_left(node, &group).map_or(0, |left| left.0 + 1))),
        _ => refuse(format!("nodes can be named by owner or by timer, not by {order}")),
    };
    let ranked = stage.nodes().map(|node| Ok((rank(node)?, node)));
    let mut ranked = ranked.collect::<Result<Vec<_>, ActionRefused>>()?;
    ranked.sort_unstable();
    Ok(ranked.into_iter().map(|(_, node)| node).collect())
}
