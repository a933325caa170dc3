//! Finds and runs programs, above all `kv`, and checks what they print.

use std::io::Write as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Output, Stdio};
use std::sync::OnceLock;

/// The environment variables that configure `kv`, besides those that begin with `KV_` or `DKV_`.
const ALIASES: [&str; 5] = ["PORT", "SOCKET_ADDRESS", "VIEW", "SHARD_COUNT", "SHARD_FORMAT"];

/// Where commands keep their state unless a test sets `KV_HOME`, instead of the user's home folder.
const STATE_HOME: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../target/test-state");

/// How a program has ended.
#[derive(Debug)]
pub struct Ran {
    /// The exit code; `None` after a signal.
    pub code: Option<i32>,
    /// Standard output.
    pub out: String,
    /// Standard error.
    pub err: String,
}

impl Ran {
    /// Requires this exit code.
    #[track_caller]
    pub fn exits(self, code: i32) -> Self {
        self.says(code, "")
    }

    /// Requires success, and returns the output.
    #[track_caller]
    pub fn ok(self) -> String {
        self.exits(0).out
    }

    /// Like [`Self::ok`], and requires that there is no message.
    #[track_caller]
    pub fn quiet(self) -> String {
        assert_eq!(self.err, "");
        self.ok()
    }

    /// Requires this exit code and no output, and returns the message.
    #[track_caller]
    pub fn message(self, code: i32) -> String {
        assert_eq!(self.out, "", "{}", self.err);
        self.exits(code).err
    }

    /// Requires this exit code, and a message that contains this text.
    #[track_caller]
    pub fn says(self, code: i32, text: &str) -> Self {
        assert!(
            self.code == Some(code) && self.err.contains(text),
            "not {code}, {text:?}: {self:?}"
        );
        self
    }

    /// Like [`Self::says`], for the output.
    #[track_caller]
    pub fn prints(self, code: i32, text: &str) -> Self {
        assert!(
            self.code == Some(code) && self.out.contains(text),
            "not {code}, {text:?}: {self:?}"
        );
        self
    }

    /// The output after success, and otherwise all that was printed.
    pub fn result(self) -> Result<String, String> {
        if self.code == Some(0) { Ok(self.out) } else { Err(self.out + &self.err) }
    }
}

impl From<Output> for Ran {
    fn from(Output { status, stdout, stderr }: Output) -> Self {
        let out = String::from_utf8_lossy(&stdout).into_owned();
        let err = String::from_utf8_lossy(&stderr).into_owned();
        Self { code: status.code(), out, err }
    }
}

/// Runs a command to its end.
pub trait Execute {
    /// Runs the command without input, unless it was given some before.
    fn run(&mut self) -> Ran;
    /// Runs the command with this text on its standard input.
    fn run_with(&mut self, input: &str) -> Ran;
}

impl Execute for Command {
    fn run(&mut self) -> Ran {
        self.output().unwrap_or_else(|error| panic!("{self:?}: {error}")).into()
    }

    fn run_with(&mut self, input: &str) -> Ran {
        let mut child = self
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .expect("the program starts");
        // This fails if the program ends without reading all its input.
        let _ = child.stdin.take().expect("a pipe").write_all(input.as_bytes());
        child.wait_with_output().expect("the program ends").into()
    }
}

/// Runs `kv`.
pub fn kv(arguments: &[&str]) -> Ran {
    command(arguments).run()
}

/// Creates a file with a cluster secret, and returns its path.
pub fn new_secret(folder: &Path, name: &str) -> String {
    let path = folder.join(name).display().to_string();
    kv(&["secret", &path]).ok();
    path
}

/// A command that runs `kv` with these arguments, without the environment variables that would configure it.
pub fn command<S: AsRef<str>>(arguments: &[S]) -> Command {
    command_of(kv_path(), arguments)
}

/// Like [`command`], for another build of `kv`.
pub fn command_of<S: AsRef<str>>(program: &Path, arguments: &[S]) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars() {
        if name.starts_with("KV_") || name.starts_with("DKV_") || ALIASES.contains(&name.as_str()) {
            command.env_remove(name);
        }
    }

    command.env("XDG_STATE_HOME", STATE_HOME);

    // A small memory budget has no room for eight threads.
    let has_budget = arguments.iter().any(|argument| argument.as_ref().starts_with("--memory"));
    if runs_like_a_server() && !has_budget {
        command.env("KV_THREADS", "8");
    }
    command.args(arguments.iter().map(AsRef::as_ref));
    command
}

/// Whether the nodes of this test get eight threads, however few processors there are. Half of the tests do, chosen by
/// the length of their names.
fn runs_like_a_server() -> bool {
    std::thread::current().name().is_some_and(|test| test.len() % 2 == 0)
}

/// The path of `kv`. If `KV_BIN` is not set, as in a plain `cargo test`, it is linked from the libraries of the tests.
pub fn kv_path() -> &'static Path {
    static KV: OnceLock<PathBuf> = OnceLock::new();
    KV.get_or_init(|| std::env::var_os("KV_BIN").map_or_else(build, PathBuf::from))
}

/// Builds `kv` with the profile of the tests, and returns its path.
fn build() -> PathBuf {
    let mut build = cargo("build --workspace --bin kv --message-format json-render-diagnostics");
    if !cfg!(debug_assertions) {
        build.arg("--release");
    }

    let messages = build.run().ok();
    let path = messages
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .find_map(|message| message["executable"].as_str().map(PathBuf::from));
    path.expect("cargo returns the path of the program")
}

/// Python with the packages that `tests/python` needs.
pub fn python() -> Command {
    let advice =
        "this test needs Python packages; run it with `cargo xtask test --full nodes NAME`";
    Command::new(std::env::var_os("KV_PYTHON").expect(advice))
}

/// Cargo in the workspace, with arguments that are separated by spaces.
pub fn cargo(arguments: &str) -> Command {
    let mut cargo = Command::new(std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/..")).args(arguments.split(' '));

    // These variables describe the package of the tests. Some build scripts watch them, and would run again.
    for (name, _) in std::env::vars() {
        if name.starts_with("CARGO_PKG_") || name.starts_with("CARGO_MANIFEST_") {
            cargo.env_remove(name);
        }
    }
    cargo
}
