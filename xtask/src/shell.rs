//! Runs other programs. Every command is printed, errors name the command that failed, and each step prints
//! its reason and how long it took.
//!
//! Commands get no standard input, so none can wait for an answer.

mod steps;

use std::cell::{Cell, RefCell};
use std::env;
use std::ffi::OsStr;
use std::fs::File;
use std::io::Write;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use anyhow::{Context, Result, bail};
use wait_timeout::ChildExt;

pub(crate) use steps::{print_times, step};

thread_local! {
    /// The file that gets the output of this thread's commands. Without one, the user sees the output.
    static LOG: RefCell<Option<File>> = const { RefCell::new(None) };
    /// How many cores the commands of this thread may use. Without a limit, they use all.
    static CORES: Cell<Option<usize>> = const { Cell::new(None) };
}

/// The variables that limit the threads of Cargo, of Rust's tests, of Vitest and of the page's bundler.
const THREAD_LIMITS: [&str; 4] =
    ["CARGO_BUILD_JOBS", "RUST_TEST_THREADS", "VITEST_MAX_WORKERS", "RAYON_NUM_THREADS"];

/// Runs a command to its end.
pub(crate) fn run(command: &mut Command) -> Result<()> {
    let status = start(command)?.wait()?;
    if !status.success() {
        bail!("`{}` ended with {status}", text(command));
    }
    Ok(())
}

/// Like [`run`], but kills the command after a time limit.
pub(crate) fn run_within(limit: Duration, command: &mut Command) -> Result<()> {
    let mut child = start(command)?;
    let Some(status) = child.wait_timeout(limit)? else {
        child.kill()?;
        child.wait()?;
        bail!("`{}` was still running after {} s and was killed", text(command), limit.as_secs());
    };
    if !status.success() {
        bail!("`{}` ended with {status}", text(command));
    }
    Ok(())
}

/// Runs a command silently and returns its standard output, trimmed.
pub(crate) fn output(command: &mut Command) -> Result<String> {
    let output = command
        .stdin(Stdio::null())
        .output()
        .with_context(|| format!("`{}` cannot be started", text(command)))?;
    if !output.status.success() {
        let errors = String::from_utf8_lossy(&output.stderr);
        bail!("`{}` ended with {}: {}", text(command), output.status, errors.trim());
    }
    Ok(String::from_utf8(output.stdout)?.trim().to_owned())
}

/// Sends the output of this thread's commands to a new file, so that it does not mix with that of other threads.
pub(crate) fn log_to(path: &Path) -> Result<()> {
    let file = File::create(path).with_context(|| format!("cannot create {}", path.display()))?;
    LOG.set(Some(file));
    Ok(())
}

/// Limits the builds and tests that this thread runs to a number of cores.
pub(crate) fn limit_cores(cores: usize) {
    CORES.set(Some(cores));
}

/// The same command with a low priority: it gets the processor time that others leave.
pub(crate) fn in_background(command: &Command) -> Command {
    let mut nice = Command::new("nice");
    nice.args(["-n", "19"]).arg(command.get_program()).args(command.get_args());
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

/// Finds the first of these programs that is on the PATH.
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
    // These describe xtask. Some build scripts watch them, so a build by hand would compile their packages again.
    for (name, _) in env::vars_os() {
        let text = name.to_string_lossy();
        if text.starts_with("CARGO_PKG_") || text.starts_with("CARGO_MANIFEST_") {
            command.env_remove(name);
        }
    }
    command
}

fn start(command: &mut Command) -> Result<Child> {
    match LOG.with_borrow(|log| log.as_ref().map(File::try_clone)).transpose()? {
        Some(mut log) => {
            writeln!(log, "$ {}", text(command))?;
            command.stdout(log.try_clone()?).stderr(log);
        }
        None => println!("    $ {}", text(command)),
    }
    if let Some(cores) = CORES.get() {
        command.envs(THREAD_LIMITS.map(|name| (name, cores.to_string())));
    }
    let child = command.stdin(Stdio::null()).spawn();
    child.with_context(|| format!("`{}` cannot be started", text(command)))
}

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
    fn a_command_is_killed_after_its_time_limit() {
        let limit = Duration::from_millis(50);
        let error = run_within(limit, Command::new("sh").args(["-c", "exec tail -f /dev/null"]))
            .unwrap_err()
            .to_string();
        assert!(error.contains("was still running after"), "{error}");
    }

    #[test]
    fn a_limit_on_cores_reaches_builds_and_tests_in_the_background() {
        let script = r#"[ "$CARGO_BUILD_JOBS $RUST_TEST_THREADS" = "77 77" ]"#;
        let check = || run(&mut in_background(Command::new("sh").args(["-c", script])));
        assert!(check().is_err());
        limit_cores(77);
        check().unwrap();
    }

    #[test]
    fn find_returns_the_first_program_that_exists() {
        assert!(find(&["no-such-program-here", "sh"]).is_some_and(|path| path.ends_with("sh")));
        assert!(find(&["no-such-program-here"]).is_none());
    }
}
