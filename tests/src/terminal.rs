//! Types the `console` blocks of a document into a shell, and compares what it prints with what they show.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kv_native::local::{Log, Signal};
use rustix::process::{Pid, kill_process_group};

use crate::{eventually, kv_path};

/// The control character that the shell prints between the output of a command and its exit code.
const BEFORE_CODE: char = '\x1f';
/// The control character that the shell prints after the exit code.
const AFTER_CODE: char = '\x1e';

/// A command in a document.
pub struct Step {
    /// The command, without its prompt.
    pub command: String,
    /// The output that the document shows for the command.
    pub output: String,
}

/// The steps in the `console` blocks of some Markdown. Commands follow `$ `.
pub fn steps(document: &str) -> Vec<Step> {
    let mut steps = Vec::new();
    for block in document.split("```").filter_map(|block| block.strip_prefix("console")) {
        for text in block.split("\n$ ").skip(1) {
            let (command, output) = text.split_once('\n').unwrap_or((text, ""));
            steps.push(Step { command: command.to_owned(), output: output.trim().to_owned() });
        }
    }
    assert!(!steps.is_empty(), "there are no commands in:\n{document}");
    steps
}

/// A running shell. Dropping it kills its jobs, too.
pub struct Terminal {
    shell: Child,
    /// All that the shell has printed.
    output: Log,
    /// The number of commands that have ended.
    commands: usize,
}

impl Terminal {
    /// Starts a shell in a folder. Its only variables are `PATH`, `KV` with the path of the program, and
    /// `XDG_STATE_HOME`, which keeps commands out of the user's home folder.
    pub fn open(shell: &mut Command, folder: &Path) -> Self {
        let output = Log(folder.join("terminal"));
        let path = std::env::var_os("PATH").unwrap_or_default();
        shell.env_clear().env("PATH", path).env("KV", kv_path()).current_dir(folder);
        shell.env("XDG_STATE_HOME", folder.join(".state"));

        // In a process group of its own, the shell can be killed together with its jobs.
        shell.stdin(Stdio::piped()).process_group(0);
        let shell = output.capture(shell).and_then(Command::spawn).expect("the shell starts");
        Self { shell, output, commands: 0 }
    }

    /// Runs a command that must succeed, and returns all that it prints.
    #[track_caller]
    pub fn run(&mut self, command: &str) -> String {
        let input = self.shell.stdin.as_mut().expect("a pipe");
        // In octal, 037 is `BEFORE_CODE`, and 036 is `AFTER_CODE`.
        writeln!(input, "{{ {command}\n}} </dev/null; printf '\\037%s\\036' $?")
            .expect("the shell reads");

        let result = eventually(command, || {
            let all = self.output.text();
            let own = all.split_inclusive(AFTER_CODE).nth(self.commands).unwrap_or_default();
            own.strip_suffix(AFTER_CODE).map(str::to_owned).ok_or_else(|| own.to_owned())
        });
        self.commands += 1;

        let (output, code) =
            result.rsplit_once(BEFORE_CODE).expect("the exit code follows the output");
        assert_eq!(code, "0", "$ {command}\n{output}");
        output.trim().to_owned()
    }

    /// Runs commands, and requires the output that the document shows. There, `…` stands for any text.
    #[track_caller]
    pub fn follow(&mut self, steps: &[Step]) {
        for Step { command, output: shown } in steps {
            let printed = self.run(command);
            assert!(matches(shown, &printed), "$ {command}\n{printed}\ninstead of\n{shown}");
        }
    }
}

impl Drop for Terminal {
    fn drop(&mut self) {
        // These fail only if everything has ended.
        let _ = kill_process_group(Pid::from_child(&self.shell), Signal::KILL);
        let _ = self.shell.wait();
    }
}

/// Whether a text fits a pattern in which `…` stands for any text.
fn matches(pattern: &str, text: &str) -> bool {
    let Some((prefix, rest_of_pattern)) = pattern.split_once('…') else { return pattern == text };
    let Some(rest_of_text) = text.strip_prefix(prefix) else { return false };

    // `get` skips the offsets that are inside a character.
    let mut suffixes = (0..=rest_of_text.len()).filter_map(|offset| rest_of_text.get(offset..));
    suffixes.any(|suffix| matches(rest_of_pattern, suffix))
}
