//! The command line as a script uses it: JSON, exit codes, failover, and options that cannot take effect.

mod failed_nodes;
mod failover;
mod files;
mod json;
pub(crate) mod lost_responses;
mod many_keys;
mod options;
mod previews;
mod remembering;
mod replacing;
pub(crate) mod scripted_node;
mod transcript;

use std::process::Command;

use kv_tests::{Execute, command};
use serde_json::Value;

/// An address at which nothing listens.
const NOBODY: &str = "127.0.0.1:1";

/// What a command printed with `--json`.
#[derive(Debug)]
struct JsonRun {
    code: Option<i32>,
    results: Vec<Value>,
    messages: Vec<Value>,
}

/// Runs `kv --json` with these addresses, and with the words of `line` as its arguments.
fn kv(addresses: &str, line: &str) -> JsonRun {
    JsonRun::of(&mut json_command(addresses, line))
}

fn json_command(addresses: &str, line: &str) -> Command {
    let mut command = command(&line.split(' ').collect::<Vec<_>>());
    command.arg("--json").env("KV_ADDR", addresses);
    command
}

impl JsonRun {
    /// Runs a command, and checks that it prints nothing but JSON objects, one per line.
    fn of(command: &mut Command) -> Self {
        let output = command.run();
        let objects = |text: String| {
            let object = |line: &str| Value::Object(serde_json::from_str(line).expect(line));
            text.lines().map(object).collect()
        };
        Self { code: output.code, results: objects(output.out), messages: objects(output.err) }
    }

    /// The only result of a command that must succeed.
    #[track_caller]
    fn done(&self) -> Value {
        assert_eq!((self.code, self.results.len()), (Some(0), 1), "{self:?}");
        self.results[0].clone()
    }

    /// The error of a command that must fail in this way.
    #[track_caller]
    fn failed(&self, exit_code: i32, code: &str, outcome: &str) -> Value {
        assert_eq!(self.code, Some(exit_code), "{self:?}");
        let error = self.messages.last().unwrap();
        assert!(
            error["exit_code"] == exit_code && error["code"] == code && error["outcome"] == outcome,
            "{error}"
        );
        error.clone()
    }
}
