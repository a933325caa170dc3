//! Records the journals of a run: the inputs of each node, in one file for each time that it started.

use std::fs;
use std::path::Path;

use kv_core::model::time::Mono;
use kv_sim::journal::Recorder;
use kv_sim::{Run, TimedAction, World};
use rustix::fs::{Access, access};
use serde_json::json;

use super::refused;
use crate::cli::{Exit, report};

/// The most bytes that all journals of a run may have together.
const BYTES_MAX: u64 = 1 << 30;
/// The size of the journals is checked after this many events.
const STEPS: u64 = 100_000;

/// Creates the folder if necessary, and checks that files can be written to it.
pub(crate) fn create_folder(folder: &Path) -> Result<(), Exit> {
    let created = fs::create_dir_all(folder);
    let writable = created.and_then(|()| Ok(access(folder, Access::WRITE_OK | Access::EXEC_OK)?));
    writable.map_err(|error| {
        Exit::misuse(format!("cannot write to {}: {error}; no run was started", folder.display()))
    })
}

/// Replays a run and writes a journal to the folder for each start of each node, beginning with
/// `n1-1.journal`.
pub(crate) fn record(run: &Run, folder: &Path) -> Result<World, Exit> {
    let mut world = World::recorded(run.config.clone()).map_err(refused)?;
    for TimedAction { at, action } in &run.actions {
        if !go_on(&mut world, run, *at)? {
            return Err(Exit::misuse(
                "the run has more events than its link says, so another build created it; no journal was written",
            ));
        }
        world.act(action.clone()).map_err(refused)?;
    }
    // The run may end before all events of its last moment, so the result does not matter.
    go_on(&mut world, run, run.until)?;
    let mut written = Vec::new();
    for node in 0..world.nodes() {
        for (number, journal) in (1..).zip(world.journals(node)) {
            let file = folder.join(format!("{}-{number}.journal", super::name_of(node)));
            fs::write(&file, journal.ended()).map_err(|error| {
                Exit::misuse(format!("cannot write {}: {error}", file.display()))
            })?;
            let full = if journal.is_full() {
                "; the journal was full, so later inputs are missing"
            } else {
                ""
            };
            let (file, hash) = (file.display().to_string(), format!("{:016x}", journal.hash()));
            let data = json!({ "type": "journal", "file": file, "hash": hash, "complete": !journal.is_full() });
            written.push((data, format!("{file}  hash {hash}{full}\n")));
        }
    }
    written.iter().try_for_each(|(data, text)| report(data, text))?;
    Ok(world)
}

/// Replays up to a time, but no more events than the run has. Returns whether it reached that time.
fn go_on(world: &mut World, run: &Run, until: Mono) -> Result<bool, Exit> {
    loop {
        let left = run.steps.saturating_sub(world.steps());
        if world.run_until(until, left.min(STEPS)) {
            return Ok(true);
        }
        if left <= STEPS {
            return Ok(false);
        }
        let journals = (0..world.nodes()).flat_map(|node| world.journals(node));
        if journals.map(Recorder::bytes).map(<[u8]>::len).sum::<usize>() as u64 > BYTES_MAX {
            return Err(Exit::misuse(format!(
                "the journals of this run are larger than {BYTES_MAX} bytes; none was written"
            )));
        }
    }
}
