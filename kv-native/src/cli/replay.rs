//! `kv replay`: replays the simulated run in a share link, and prints the events of runs, also for `kv sim --trace`.
//!
//! A *share link* encodes a run: its configuration, its *actions* (what was done to the cluster, such as a crash), and
//! a hash of what happened. The simulator is deterministic, so a replay by the same build must arrive at the same hash.
//! A `World` is the simulated cluster, and *events* are what its nodes report.

use std::fs::File;
use std::io::{self, BufWriter, ErrorKind, Read, Write};

use indicatif::{ProgressBar, ProgressStyle};
use kv_core::model::id::NodeId;
use kv_core::model::time::Mono;
use kv_core::primitives::text::count;
use kv_sim::share_link::{self, LinkError};
use kv_sim::trial::Schedule;
use kv_sim::{ActionRefused, BUILD, Run, World};
use serde_json::json;

use super::{Exit, is_json, json_line, report};

/// The largest file with a link. Comments may describe its run.
const FILE_BYTES_MAX: u64 = 64 << 20;

/// Runs `kv replay`.
pub(crate) fn run(link_or_file: &str, prints_events: bool) -> Result<(), Exit> {
    let file = read_file(link_or_file)?;
    let text =
        file.as_ref().map_or_else(|| link_or_file.into(), |bytes| String::from_utf8_lossy(bytes));
    let decoded = share_link::decode(link_in(&text)).map_err(|error| match error {
        LinkError::Damaged if file.is_none() => {
            Exit::misuse(format!("no file has this name, and it is not a valid link: {error}"))
        }
        _ if file.is_some() => Exit::misuse(format!("{link_or_file}: {error}")),
        _ => Exit::misuse(error.to_string()),
    })?;

    let run = &decoded.run;
    let is_same_build = decoded.build == BUILD;
    let replayed = if prints_events { trace(run) } else { replay_with_progress(run) };
    let world = replayed.map_err(|exit| {
        if is_same_build { exit } else { exit.also(&other_build_advice(&decoded.build)) }
    })?;

    let summary = format!(
        "{} of {}, {}, {} events; hash {:016x}",
        seconds(run.until),
        count(run.config.nodes, "node"),
        count(run.actions.len(), "action"),
        world.steps(),
        world.hash()
    );
    let result = json!({
        "type": "replay",
        "matches": world.hash() == run.hash,
        "hash": format!("{:016x}", world.hash()),
        "expected_hash": format!("{:016x}", run.hash),
        "nodes": run.config.nodes,
        "actions": run.actions.len(),
        "events": world.steps(),
        "simulated_us": run.until.0,
    });
    if world.hash() == run.hash {
        return report(&result, &format!("{summary}, as in the link\n"));
    }

    report(&result, "")?;
    let reason = if is_same_build {
        String::from(
            "this build also created the link, so either the link was altered or this is a bug in kv; please report it with the link",
        )
    } else {
        other_build_advice(&decoded.build)
    };
    Err(Exit::violation(format!("{summary}, but the link has {:016x}: {reason}", run.hash)))
}

/// Says what to do with a share link from another build.
fn other_build_advice(build: &str) -> String {
    format!(
        "the link was created by build {build}, but this is {BUILD}; replay it with the release that created it"
    )
}

/// Replays a run, and prints each event and each action on its own line.
pub(crate) fn trace(run: &Run) -> Result<World, Exit> {
    let mut out = BufWriter::new(io::stdout().lock());
    let mut events_printed = 0;
    let mut actions_printed = 0;
    let world = replay(run, |world| {
        let mut text = String::new();
        let name = |node: NodeId| {
            let index = (0..world.nodes()).find(|index| world.node_id(*index) == node);
            index.map_or_else(|| node.to_string(), name_of)
        };

        let mut actions = world.actions().iter().skip(actions_printed).peekable();
        for entry in world.trace_since(events_printed) {
            // Print the actions that precede this event. The order follows the time of the run, because the clocks of
            // nodes may be wrong. If the times are equal, the action comes first, since the event may be its effect.
            let at = entry.at;
            while let Some(timed) = actions.next_if(|timed| timed.at <= at) {
                text += &trace_line(timed.at, None, &timed.action.to_string());
            }
            let event = entry.event.kind.describe(name);
            text += &trace_line(at, Some(&name_of(entry.node)), &event);
        }
        for timed in actions {
            text += &trace_line(timed.at, None, &timed.action.to_string());
        }

        events_printed = world.trace_len();
        actions_printed = world.actions().len();
        out.write_all(text.as_bytes())
    })?;
    out.flush().map_err(|error| Exit::output_failed(&error))?;
    Ok(world)
}

/// The lines that describe a schedule, one for each action.
pub(crate) fn schedule_lines(schedule: &Schedule) -> impl Iterator<Item = String> {
    let config = &schedule.config;
    let start = if config.nodes == 1 { "node starts" } else { "nodes start" };
    let first = format!("{}  {} {start}, seed {}", seconds(Mono(0)), config.nodes, config.seed);
    let actions = schedule.actions.iter();
    let actions = actions.map(|timed| format!("{}  {}", seconds(timed.at), timed.action));
    let last = format!("{}  all faults end", seconds(schedule.until));
    std::iter::once(first).chain(actions).chain([last])
}

/// An event of a node or, without a node, an action.
fn trace_line(at: Mono, node: Option<&str>, text: &str) -> String {
    let kind = if node.is_some() { "event" } else { "action" };
    if is_json() {
        json_line(&json!({ "type": kind, "at_us": at.0, "node": node, "text": text }))
    } else {
        format!("{}  {:<4} {text}\n", seconds(at), node.unwrap_or("--"))
    }
}

/// Replays a run with a progress bar, because a day of a large cluster takes minutes.
fn replay_with_progress(run: &Run) -> Result<World, Exit> {
    let bar = ProgressBar::new(run.steps);
    let style = ProgressStyle::with_template("{wide_bar} {percent} %, {eta} left");
    bar.set_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()));
    let world = replay(run, |world| {
        bar.set_position(world.steps());
        Ok(())
    });
    bar.finish_and_clear();
    world
}

/// Replays a run, and calls `observe` often enough that it misses no event.
fn replay(run: &Run, mut observe: impl FnMut(&World) -> io::Result<()>) -> Result<World, Exit> {
    /// The number of steps between two calls. The world keeps the events of more steps than this.
    const STEPS_PER_OBSERVATION: u64 = 100;
    let mut world = World::new(run.config.clone()).map_err(refused)?;
    loop {
        let has_reached_end = world.go_on_replaying(run, STEPS_PER_OBSERVATION).map_err(refused)?;
        observe(&world).map_err(|error| Exit::output_failed(&error))?;
        if has_reached_end {
            return Ok(world);
        }
    }
}

fn refused(refused: ActionRefused) -> Exit {
    Exit::misuse(format!("cannot replay the run: {}", refused.0))
}

/// The content of the file with this name; `None` if there is no such file.
fn read_file(name: &str) -> Result<Option<Vec<u8>>, Exit> {
    let mut bytes = Vec::new();
    let read =
        File::open(name).and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_end(&mut bytes));
    match read {
        Ok(_) if bytes.len() as u64 > FILE_BYTES_MAX => Err(Exit::misuse(format!(
            "{name} is too large to hold a share link; nothing was replayed"
        ))),
        Ok(_) => Ok(Some(bytes)),
        Err(error) if matches!(error.kind(), ErrorKind::NotFound | ErrorKind::InvalidFilename) => {
            Ok(None)
        }
        Err(error) => Err(Exit::misuse(format!("cannot read {name}: {error}"))),
    }
}

/// The share link in a text: on the first line that is not a comment, alone or as part of a URL.
fn link_in(text: &str) -> &str {
    let is_comment = |line: &str| line.starts_with('#') && !line.starts_with("#run=");
    let mut lines = text.lines().map(str::trim);
    let line = lines.find(|line| !line.is_empty() && !is_comment(line)).unwrap_or_default();

    let link = line.split_once("#run=").map_or(line, |(_, text)| text);
    // After an `&`, the web page adds parameters for how it shows the run.
    link.split_once('&').map_or(link, |(run, _)| run)
}

fn name_of(node: u16) -> String {
    format!("n{}", u32::from(node) + 1)
}

/// A time in seconds, aligned, with microseconds.
fn seconds(at: Mono) -> String {
    format!("{:>4}.{:06} s", at.0 / 1_000_000, at.0 % 1_000_000)
}
