//! Gives commands to either client. A command is a list of words, in which each character stands for one byte.
//!
//! `in_rust.rs` and `tests/python/client_driver.py` carry them out.

use std::io::{BufRead, BufReader, Write};
use std::process::{Child, Stdio};
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;

use kv_tests::TIMEOUT;
use serde_json::{Value, json};

use super::in_rust::InRust;
use super::{ROOT, python_with_client};

#[derive(Clone, Copy)]
pub(super) enum Language {
    Rust,
    Python,
}

/// The options of a client.
#[derive(Clone, Copy)]
pub(super) struct Options<'a> {
    pub(super) timeout_seconds: u64,
    pub(super) token_file: Option<&'a str>,
    pub(super) ca_file: Option<&'a str>,
}

pub(super) const PATIENT: Options<'_> =
    Options { timeout_seconds: 60, token_file: None, ca_file: None };
pub(super) const IMPATIENT: Options<'_> = Options { timeout_seconds: 2, ..PATIENT };

/// One client, in a thread or a process of its own, so that a call which hangs fails the test.
pub(super) struct Driver {
    commands: Sender<Vec<String>>,
    replies: Receiver<Value>,
    process: Option<Child>,
}

impl Language {
    pub(super) fn client(self, addresses: &str) -> Driver {
        self.client_with(addresses, PATIENT)
    }

    pub(super) fn client_with(self, addresses: &str, options: Options<'_>) -> Driver {
        match self {
            Self::Rust => {
                let mut client = InRust::new(addresses, options);
                Driver::start(None, move |words| client.reply(words))
            }
            Self::Python => {
                let mut python = python_with_client();
                python.arg(format!("{ROOT}/tests/python/client_driver.py"));
                python.args([addresses, &options.timeout_seconds.to_string()]);
                python.envs(options.token_file.map(|file| ("KV_TOKEN_FILE", file)));
                python.envs(options.ca_file.map(|file| ("KV_CA_FILE", file)));
                let mut child =
                    python.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn().unwrap();
                let mut input = child.stdin.take().unwrap();
                let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
                Driver::start(Some(child), move |words| {
                    writeln!(input, "{}", json!(words)).unwrap();
                    serde_json::from_str(&lines.next().expect("Python replies").unwrap()).unwrap()
                })
            }
        }
    }
}

impl Driver {
    fn start(
        process: Option<Child>,
        mut reply: impl FnMut(&[String]) -> Value + Send + 'static,
    ) -> Self {
        let (commands, received) = mpsc::channel::<Vec<String>>();
        let (sender, replies) = mpsc::channel();
        thread::spawn(move || received.iter().try_for_each(|words| sender.send(reply(&words))));
        Self { commands, replies, process }
    }

    /// Begins a command, after all earlier ones.
    pub(super) fn send(&self, words: &[&str]) {
        self.commands.send(words.iter().map(|&word| word.to_owned()).collect()).unwrap();
    }

    /// The result of the oldest command. An error has the form `Kind code: message`.
    #[track_caller]
    pub(super) fn receive(&self) -> Result<Value, String> {
        let mut reply = self.replies.recv_timeout(TIMEOUT).expect("the call ends");
        let result = reply["ok"].take();
        reply["error"].as_str().map_or(Ok(result), |error| Err(error.to_owned()))
    }

    #[track_caller]
    pub(super) fn call(&self, words: &[&str]) -> Result<Value, String> {
        self.send(words);
        self.receive()
    }

    /// Requires success.
    #[track_caller]
    pub(super) fn ok(&self, words: &[&str]) -> Value {
        self.call(words).unwrap()
    }

    /// Requires an error that begins like this.
    #[track_caller]
    pub(super) fn fails(&self, words: &[&str], beginning: &str) {
        let error = self.call(words).unwrap_err();
        assert!(error.starts_with(beginning), "not {beginning}: {error}");
    }

    /// Repeats a write that does no harm twice, while its outcome is unknown.
    #[track_caller]
    pub(super) fn surely(&self, words: &[&str]) -> Value {
        let is_known =
            |it: &Result<Value, String>| !it.as_ref().is_err_and(|it| it.starts_with("Unknown"));
        kv_tests::wait_until("the outcome is known", || self.call(words), is_known).unwrap()
    }
}

impl Drop for Driver {
    fn drop(&mut self) {
        if let Some(process) = &mut self.process {
            drop(process.kill().and_then(|()| process.wait()));
        }
    }
}
