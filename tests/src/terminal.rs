//! Types the `console` blocks of a document into a shell, and compares what it prints with what they show.

use std::io::Write;
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use kv_native::local::{Log, Signal};
use rustix::process::{Pid, kill_process_group};

use crate::{eventually, kv_path};

/// A command, and the output that a document shows for it.
pub type Step = (String, String);

/// The steps in the `console` blocks of some Markdown. Commands follow `$ `.
pub fn steps(document: &str) -> Vec<Step> {
    let blocks = document.split("```").filter_map(|block| block.strip_prefix("console"));
    let step = |text: &str| {
        let (command, output) = text.split_once('\n').unwrap_or((text, ""));
        (command.to_owned(), output.trim().to_owned())
    };
    let steps: Vec<Step> = blocks.flat_map(|block| block.split("\n$ ").skip(1)).map(step).collect();
    assert!(!steps.is_empty(), "there are no commands in:\n{document}");
    steps
}

/// A running shell. Dropping it kills its jobs, too.
pub struct Terminal {
    shell: Child,
    output: Log,
    commands: usize,
}

impl Terminal {
    /// Starts a shell in a folder. Its only variables are `PATH`, and `KV` with the path of the program.
    pub fn open(shell: &mut Command, folder: &Path) -> Self {
        let output = Log(folder.join("terminal"));
        let path = std::env::var_os("PATH").unwrap_or_default();
        shell.env_clear().env("PATH", path).env("KV", kv_path()).current_dir(folder);
        let shell = output.capture(shell.stdin(Stdio::piped()).process_group(0));
        Self {
            shell: shell.and_then(Command::spawn).expect("the shell starts"),
            output,
            commands: 0,
        }
    }

    /// Runs a command that must succeed, and returns all that it prints.
    #[track_caller]
    pub fn run(&mut self, command: &str) -> String {
        let input = self.shell.stdin.as_mut().expect("a pipe");
        writeln!(input, "{{ {command}\n}} </dev/null; printf '\\037%s\\036' $?")
            .expect("the shell reads");
        let result = eventually(command, || {
            let all = self.output.text();
            let own = all.split_inclusive('\x1e').nth(self.commands).unwrap_or_default();
            own.strip_suffix('\x1e').map(str::to_owned).ok_or_else(|| own.to_owned())
        });
        self.commands += 1;
        let (output, code) = result.rsplit_once('\x1f').expect("the exit code follows the output");
        assert_eq!(code, "0", "$ {command}\n{output}");
        output.trim().to_owned()
    }

    /// Runs commands, and requires their output. In it, `…` stands for any text.
    #[track_caller]
    pub fn follow(&mut self, steps: &[Step]) {
        for (command, shown) in steps {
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

fn matches(pattern: &str, text: &str) -> bool {
    let Some((start, rest)) = pattern.split_once('…') else { return pattern == text };
    let Some(text) = text.strip_prefix(start) else { return false };
    (0..=text.len()).filter_map(|at| text.get(at..)).any(|end| matches(rest, end))
}
