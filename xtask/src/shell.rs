//! Runs other programs, such as Cargo and npm, for all commands of xtask. An error names the command that failed.
//!
//! `run` prints a command and lets the user see its output, while `output` is silent and returns the output. `step`
//! wraps some work in a heading with its reason, and prints how long it took. Within `with_log`, the commands of the
//! current thread print to a file instead of the terminal. Commands get no standard input, so none can wait for an
//! answer.

use std::cell::RefCell;
use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Output, Stdio};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, bail};

thread_local! {
    /// The file that gets the output of this thread's commands. Without one, the user sees the output.
    static LOG: RefCell<Option<File>> = const { RefCell::new(None) };
}

/// Announces a step with its reason, runs it, and prints how long it took.
pub(crate) fn step<T>(what: &str, why: &str, work: impl FnOnce() -> Result<T>) -> Result<T> {
    println!("==> {what}: {why}");
    let began = Instant::now();
    let result = work();
    let end = if result.is_ok() { "done in" } else { "FAILED after" };
    println!("    {what}: {end} {}", minutes(began.elapsed()));
    result.with_context(|| format!("step failed: {what}"))
}

/// A time as `MINUTES:SECONDS`.
pub(crate) fn minutes(time: Duration) -> String {
    format!("{}:{:02}", time.as_secs() / 60, time.as_secs() % 60)
}

/// Runs two functions at once, the first on a new thread, and returns both results.
pub(crate) fn side_by_side<A: Send, B>(
    first: impl FnOnce() -> A + Send,
    second: impl FnOnce() -> B,
) -> (A, B) {
    thread::scope(|scope| {
        let thread = scope.spawn(first);
        let second_result = second();
        let first_result = thread.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic));
        (first_result, second_result)
    })
}

/// Runs a command to its end.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = start(command)?.wait()?;
    if !status.success() {
        bail!("`{}` ended with {status}", text(command));
    }
    Ok(())
}

/// Runs a command silently and returns its standard output, trimmed.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = capture(command)?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("`{}` ended with {}: {}", text(command), output.status, errors.trim());
    }
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Runs a command silently. If it fails, the error has all that it printed.
pub(crate) fn run_silently(command: &mut Command) -> Result<()> {
    let output = capture(command)?;
    if !output.status.success() {
        let printed = [output.stdout, output.stderr].concat();
        let printed = String::from_utf8_lossy(&printed);
        bail!("`{}` ended with {}:\n{}", text(command), output.status, printed.trim());
    }
    Ok(())
}

/// Runs a command to its end, and collects what it prints.
fn capture(command: &mut Command) -> Result<Output> {
    let output = command.stdin(Stdio::null()).output();
    output.with_context(|| format!("`{}` cannot be started", text(command)))
}

/// Does some work whose commands print to a new file, so that their output does not mix with that of other threads.
pub(crate) fn with_log<T>(path: &Path, work: impl FnOnce() -> Result<T>) -> Result<T> {
    let file = File::create(path).with_context(|| format!("cannot create {}", path.display()))?;
    LOG.set(Some(file));
    let result = work();
    LOG.set(None);
    result
}

/// Copies a command and gives it a low priority, so that it gets the processor time that others leave.
///
/// The copy does not start or detach anything: `run` still waits for it. Its niceness is 10 rather than the maximum of
/// 19, with which the command would never end on a busy machine.
pub(crate) fn in_background(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "10"]).arg(command.get_program()).args(command.get_args());
    if let Some(folder) = command.get_current_dir() {
        nice.current_dir(folder);
    }
    for (name, value) in command.get_envs() {
        match value {
            Some(value) => nice.env(name, value),
            None => nice.env_remove(name),
        };
    }
    nice
}

/// Finds the first of these programs that is on the PATH. A name may also be an absolute path, which is tried as it is.
pub(crate) fn find(names: &[&str]) -> Option<PathBuf> {
    let path = env::var_os("PATH")?;
    names.iter().find_map(|name| {
        env::split_paths(&path)
            .map(|folder| folder.join(name))
            .find(|candidate| candidate.is_file())
    })
}

/// The PATH with these folders put before it.
pub(crate) fn path_with(folders: &[PathBuf]) -> Result<std::ffi::OsString> {
    let old = env::var_os("PATH").unwrap_or_default();
    let all = folders.iter().cloned().chain(env::split_paths(&old));
    env::join_paths(all).context("a folder's name cannot be part of PATH")
}

/// A command that runs in a folder.
pub(crate) fn command(program: impl AsRef<OsStr>, folder: &Path) -> Command {
    let mut command = Command::new(program);
    command.current_dir(folder);

    // Cargo has set these variables to describe the package xtask. Some build scripts watch them. If they were passed
    // on, Cargo would compile those packages again whenever builds with and without xtask alternate.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command
}

/// Prints a command and starts it. If this thread has a log, the command and its output go there.
fn start(command: &mut Command) -> Result<Child> {
    let log = LOG.with_borrow(|log| log.as_ref().map(File::try_clone)).transpose()?;
    match log {
        Some(mut log) => {
            writeln!(log, "$ {}", text(command))?;
            command.stdout(log.try_clone()?).stderr(log);
        }
        None => println!("    $ {}", text(command)),
    }

    let child = command.stdin(Stdio::null()).spawn();
    child.with_context(|| format!("`{}` cannot be started", text(command)))
}

/// The program and the arguments of a command, for messages.
fn text(command: &Command) -> String {
    let mut text = command.get_program().to_string_lossy().into_owned();
    for argument in command.get_args() {
        text.push(' ');
        text.push_str(&argument.to_string_lossy());
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_error_contains_the_command_and_its_error_output() {
        let error = output(Command::new("sh").args(["-c", "echo no such thing >&2; exit 3"]))
            .unwrap_err()
            .to_string();
        assert!(error.contains("exit 3") && error.contains("no such thing"), "{error}");
    }

    #[test]
    fn a_command_in_the_background_keeps_its_variables() {
        let mut check = Command::new("sh");
        assert!(run(&mut in_background(check.args(["-c", "test $KEPT"]))).is_err());
        run(&mut in_background(check.env("KEPT", "1"))).unwrap();
    }

    #[test]
    fn find_returns_the_first_program_that_exists() {
        assert!(find(&["no-such-program-here", "sh"]).is_some_and(|path| path.ends_with("sh")));
        assert!(find(&["no-such-program-here"]).is_none());
    }
}
