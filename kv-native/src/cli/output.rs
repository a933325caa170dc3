//! What commands print: results on standard output, everything else on standard error.
//!
//! With `--json`, every line on both is one JSON object. So most functions take both forms of what they print, and
//! commands need not test the format. Keys and values come from other users, so control characters are escaped before
//! they reach a terminal. This file also asks for confirmations, and styles progress bars.

use std::borrow::Cow;
use std::io::{self, IsTerminal, Write};
use std::process::{self, ExitCode};
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;

use indicatif::{ProgressBar, ProgressStyle};
use kv_core::primitives::text;
use rustix::event::{PollFd, PollFlags, poll};
use rustix::io::retry_on_intr;
use serde::Serialize;
use serde_json::{Value, json};

use super::{Exit, input};

/// Whether `--json` was given. Like the two streams, it belongs to the whole process.
static JSON: AtomicBool = AtomicBool::new(false);

/// Chooses the format, before anything is printed.
pub(super) fn set_json(is_json: bool) {
    JSON.store(is_json, Ordering::Relaxed);
}

/// Whether `--json` was given.
pub(crate) fn is_json() -> bool {
    JSON.load(Ordering::Relaxed)
}

/// Prints a result: `data` with `--json`, otherwise `text`.
pub(crate) fn report(data: &impl Serialize, text: &str) -> Result<(), Exit> {
    if is_json() { output(json_line(data).as_bytes()) } else { output(text.as_bytes()) }
}

/// Reports a completed change: with `data` as the result for `--json`, otherwise with a message on standard error.
pub(crate) fn report_done(data: &impl Serialize, message: &str) -> Result<(), Exit> {
    if !is_json() {
        tell(message);
    }
    // Without `--json`, the empty text leaves standard output empty.
    report(data, "")
}

/// One line of JSON, with its line break. It contains no control characters.
pub(crate) fn json_line(data: &impl Serialize) -> String {
    let mut line = String::new();
    for char in json!(data).to_string().chars() {
        // JSON allows the control characters above ASCII in strings, but a terminal would obey them.
        if char.is_control() {
            line.push_str(&format!("\\u{:04x}", u32::from(char)));
        } else {
            line.push(char);
        }
    }
    line + "\n"
}

/// Writes the result to standard output. On a terminal, control characters are escaped.
pub(crate) fn output(bytes: &[u8]) -> Result<(), Exit> {
    let mut out = io::stdout().lock();
    let escaped = if out.is_terminal() && !is_json() {
        Cow::Owned(text::lines(&String::from_utf8_lossy(bytes)).into_bytes())
    } else {
        Cow::Borrowed(bytes)
    };

    let written = out.write_all(&escaped).and_then(|()| out.flush());
    written.map_err(|error| Exit::output_failed(&error))
}

/// Ends the process as soon as nobody reads its output. Otherwise a command that rarely prints would keep a pipeline
/// such as `kv watch | head -1` waiting.
pub(crate) fn exit_when_output_closes() {
    thread::spawn(|| {
        let out = io::stdout();
        // `poll` is asked for no event, so only an error or a hang-up ends the wait. A pipe without a reader gives
        // `ERR`.
        let mut polled = [PollFd::new(&out, PollFlags::empty())];
        let has_returned = retry_on_intr(|| poll(&mut polled, None)).is_ok();
        if has_returned && polled[0].revents().contains(PollFlags::ERR) {
            let exit = Exit::output_failed(&io::ErrorKind::BrokenPipe.into());
            process::exit(exit.status().into());
        }
    });
}

/// Asks a question on the terminal, unless it `is_preapproved`, as by `--yes`. Fails unless the answer is yes.
pub(crate) fn ask_to_continue(question: &str, is_preapproved: bool) -> Result<(), Exit> {
    if is_preapproved {
        return Ok(());
    }
    if !io::stdin().is_terminal() {
        return Err(Exit::misuse(
            "this needs confirmation; nothing was changed. Add --yes, or run the command in a terminal",
        ));
    }

    say(&format!("{question} Type yes to continue:"));
    let line = input::read_line(io::stdin().lock()).map_err(|error| {
        Exit::failed(format!("the answer cannot be read: {error}; nothing was changed"))
    })?;
    if line.trim() == "yes" { Ok(()) } else { Err(Exit::failed("nothing was changed")) }
}

/// Prints a message that is not part of the result to standard error.
pub(crate) fn say(message: &str) {
    write_to_stderr(&json!({ "message": message }), message);
}

/// Like [`say`], but the text begins with `kv: `.
pub(crate) fn tell(message: &str) {
    write_to_stderr(&json!({ "message": message }), &format!("kv: {message}"));
}

/// Reports a problem that does not stop the command.
pub(crate) fn warn(message: &str) {
    write_to_stderr(&json!({ "warning": message }), &format!("kv: warning: {message}"));
}

/// Prints why a command has failed, and returns its exit code.
pub(super) fn failure(exit: Exit) -> ExitCode {
    let message = exit.message().to_owned();
    let (code, data) = exit.into_parts();
    // A failure without a message, such as a closed pipe, only sets the exit code.
    if !message.is_empty() {
        write_to_stderr(&data, &format!("kv: {message}"));
    }
    code
}

/// Prints a line to standard error: `data` with `--json`, otherwise `text`.
pub(super) fn write_to_stderr(data: &Value, text: &str) {
    let line = if is_json() { json_line(data) } else { text::lines(text) + "\n" };
    // There is nowhere left to report this failure, and the exit code must stay that of the command.
    let _ = io::stderr().write_all(line.as_bytes());
}

/// Gives a progress bar its style. It is visible only if standard error is a terminal.
pub(crate) fn with_template(bar: ProgressBar, template: &str) -> ProgressBar {
    let style = ProgressStyle::with_template(template);
    bar.with_style(style.unwrap_or_else(|_| ProgressStyle::default_bar()))
        .with_finish(indicatif::ProgressFinish::AndClear)
}
