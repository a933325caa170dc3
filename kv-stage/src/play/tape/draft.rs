//! Writes a free run as a lesson, in the commands that the reader gave.

use kv_core::model::time::{Micros, Mono};
use kv_sim::Action;

use super::{Recording, Tape};
use crate::script::lesson::{self, LessonError, lines};
use crate::words::first_word;

/// The text of a lesson that ends with this run. Unlike [`lesson::draft`], it keeps the clients, their purposes and
/// the twin.
pub(super) fn draft(recording: Recording) -> Result<String, LessonError> {
    let Recording { source, step, twin, inputs, length, .. } = &recording;
    let (inputs, length) = (inputs.clone(), *length);
    let mut text = up_to_step(source, *step);
    text.extend(twin.iter().map(|(slider, value)| format!("twin {slider} {value}")));
    let mut tape = Tape::load(recording)?;
    let mut has_button = false;
    for input in &inputs {
        let now = reach(&mut tape, input.frame)?;
        if !std::mem::replace(&mut has_button, true) {
            text.push(lesson::BLANKS.into());
        }
        text.extend([wait(now), input.command.clone()]);
        if first_word(&input.command).0 == "show" {
            text.extend(steering(&tape, now));
        }
    }
    let end = reach(&mut tape, length)?;
    text.extend((!has_button).then(|| lesson::BLANKS.into()));
    text.extend([wait(end), "take\n".into()]);
    text.dedup();
    Ok(text.join("\n"))
}

/// The lines of a script up to the end of a step. If that step is free, it is left open.
fn up_to_step(source: &str, step: usize) -> Vec<String> {
    let mut ends = lines(source).filter(|it| matches!(first_word(&it.text).0, "take" | "lab"));
    let kept = ends.nth(step).map_or(0, |end| end.number - u32::from(end.text == "lab"));
    source.lines().take(kept as usize).map(String::from).collect()
}

/// The actions by which the generated clients have followed the keyspace at this time. A lesson must name them.
fn steering(tape: &Tape, at: Mono) -> Vec<String> {
    let actions = tape.world().actions().iter().filter(|it| it.at == at).map(|it| &it.action);
    let steers = actions.filter(|it| matches!(it, Action::Workload(_) | Action::CausalShare(_)));
    steers.filter_map(Action::command).collect()
}

fn reach(tape: &mut Tape, frame: u32) -> Result<Mono, LessonError> {
    tape.seek(frame);
    while tape.work()? {}
    Ok(tape.world().now())
}

fn wait(until: Mono) -> String {
    format!("run until={}", Micros(until.0))
}
