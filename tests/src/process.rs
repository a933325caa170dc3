//! Runs the built program `kv`: nodes that tests start, stop, kill and inspect.

use std::fs::{self, File};
use std::net::TcpListener;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, ExitStatus, Stdio};
use std::sync::OnceLock;
use std::sync::atomic::{AtomicU16, AtomicU64, Ordering};
use std::thread::sleep;
use std::time::{Duration, Instant};

use crate::http::{Answer, call, call_within};

/// How long a test waits for a condition before it fails.
pub const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause between two attempts.
const RETRY_PAUSE: Duration = Duration::from_millis(20);

/// The path of `kv`. If `KV_BIN` is not set, the program is built once, with the same profile as the tests.
///
/// # Panics
///
/// If the program cannot be built.
pub fn kv() -> &'static Path {
    static KV: OnceLock<PathBuf> = OnceLock::new();
    KV.get_or_init(|| match std::env::var_os("KV_BIN") {
        Some(path) => path.into(),
        None => build(),
    })
}

fn build() -> PathBuf {
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    command.args([
        "build",
        "--package",
        "kv-native",
        "--bin",
        "kv",
        "--message-format",
        "json-render-diagnostics",
    ]);
    if !cfg!(debug_assertions) {
        command.arg("--release");
    }
    let output = command.stderr(Stdio::inherit()).output().expect("cargo runs");
    assert!(output.status.success(), "kv cannot be built");
    let messages = String::from_utf8_lossy(&output.stdout).into_owned();
    let path = messages
        .lines()
        .filter_map(|line| serde_json::from_str::<serde_json::Value>(line).ok())
        .find_map(|message| message["executable"].as_str().map(PathBuf::from));
    path.expect("cargo returns the path of the program")
}

/// The path of a Python interpreter with the packages that `tests/python` needs. If `KV_PYTHON` is not set,
/// the packages are installed once.
///
/// # Panics
///
/// If the packages cannot be installed.
pub fn python() -> PathBuf {
    if let Some(path) = std::env::var_os("KV_PYTHON") {
        return path.into();
    }
    let cargo = std::env::var_os("CARGO").unwrap_or_else(|| "cargo".into());
    let mut command = Command::new(cargo);
    command.current_dir(concat!(env!("CARGO_MANIFEST_DIR"), "/.."));
    command.args(["run", "--quiet", "--package", "xtask", "--", "python"]);
    let output = command.stderr(Stdio::inherit()).output().expect("cargo runs");
    assert!(output.status.success(), "the Python packages cannot be installed");
    let output = String::from_utf8_lossy(&output.stdout).into_owned();
    output.lines().last().expect("xtask prints the path of the interpreter").into()
}

/// Repeats an attempt until it succeeds. If it never does, the test fails with the last error.
///
/// # Panics
///
/// If no attempt succeeds within [`TIMEOUT`].
pub fn eventually<T>(what: &str, attempt: impl FnMut() -> Result<T, String>) -> T {
    while_progressing(what, &AtomicU64::new(0), attempt)
}

/// Like [`eventually`], for an attempt that waits for much work, which takes longer on a slower machine. `progress`
/// counts the parts of that work that are done.
///
/// # Panics
///
/// If no attempt succeeds within [`TIMEOUT`] of the last progress.
pub fn while_progressing<T>(
    what: &str,
    progress: &AtomicU64,
    mut attempt: impl FnMut() -> Result<T, String>,
) -> T {
    let (mut done, mut since) = (progress.load(Ordering::Relaxed), Instant::now());
    loop {
        let error = match attempt() {
            Ok(result) => return result,
            Err(error) => error,
        };
        let now_done = progress.load(Ordering::Relaxed);
        if now_done != done {
            (done, since) = (now_done, Instant::now());
        }
        assert!(since.elapsed() <= TIMEOUT, "{what}: not within {TIMEOUT:?}: {error}");
        sleep(RETRY_PAUSE);
    }
}

/// A port that no program listens on.
pub fn free_port() -> u16 {
    free_ports(1)
}

/// The first of `count` consecutive ports that no program listens on. They are below the range that the system
/// uses for outgoing connections, so none is taken while its node is down.
pub fn free_ports(count: u16) -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    // Tests that run at the same time begin at different ports.
    let begin = u16::try_from(std::process::id() * 61 % 10_000).unwrap_or_default();
    loop {
        let port = 20_000 + (begin + NEXT.fetch_add(count, Ordering::Relaxed)) % 10_000;
        if (port..port + count).all(|port| TcpListener::bind(("0.0.0.0", port)).is_ok()) {
            return port;
        }
    }
}

/// A node as a process. Dropping it kills it.
pub struct NodeProcess {
    /// The name of the node.
    pub name: String,
    /// The address of the node, as `HOST:PORT`.
    pub address: String,
    /// The data folder of the node.
    pub data: PathBuf,
    program: PathBuf,
    arguments: Vec<String>,
    variables: Vec<(String, String)>,
    log: PathBuf,
    child: Option<Child>,
}

impl NodeProcess {
    /// A node that is not started yet, with its data folder and log in `folder`.
    pub fn new(folder: &Path, name: &str, arguments: &[&str]) -> Self {
        let address = format!("127.0.0.1:{}", free_port());
        let mut node = Self::at(folder, name, &address, arguments);
        node.arguments.extend(["--listen".into(), address]);
        node
    }

    /// Like [`Self::new`], but the arguments or environment variables must make the node listen on `address`.
    pub fn at(folder: &Path, name: &str, address: &str, arguments: &[&str]) -> Self {
        let data = folder.join(name);
        let mut all = vec!["node".to_owned(), "--name".into(), name.into(), "--data".into()];
        all.push(data.display().to_string());
        all.extend(arguments.iter().map(|&argument| argument.to_owned()));
        Self {
            name: name.into(),
            address: address.into(),
            data,
            program: kv().into(),
            arguments: all,
            variables: Vec::new(),
            log: folder.join(format!("{name}.log")),
            child: None,
        }
    }

    /// A node that is configured only by environment variables, and runs a program such as a link to `kv`.
    pub fn with_program(program: &Path, folder: &Path, name: &str, address: &str) -> Self {
        let mut node = Self::at(folder, name, address, &[]);
        node.program = program.into();
        node.arguments.clear();
        node
    }

    /// A proxy in front of the servers at these addresses. It is not started yet.
    pub fn proxy(folder: &Path, servers: &[&str]) -> Self {
        let port = free_port().to_string();
        let (name, address) = (format!("proxy-{port}"), format!("127.0.0.1:{port}"));
        let mut proxy = Self::at(folder, &name, &address, &[]);
        let arguments = ["proxy", "-p", &port].into_iter().chain(servers.iter().copied());
        proxy.arguments = arguments.map(str::to_owned).collect();
        proxy
    }

    /// Sets an environment variable for the node.
    pub fn set(&mut self, variable: &str, value: &str) {
        self.variables.push((variable.into(), value.into()));
    }

    /// Removes an argument and its value from future starts.
    pub fn drop_argument(&mut self, name: &str) {
        if let Some(at) = self.arguments.iter().position(|argument| argument == name) {
            self.arguments.drain(at..at + 2);
        }
    }

    /// Adds arguments to future starts.
    pub fn add_arguments(&mut self, arguments: &[&str]) -> &mut Self {
        self.arguments.extend(arguments.iter().map(|&argument| argument.to_owned()));
        self
    }

    /// Runs another build of `kv` from the next start on.
    pub fn use_program(&mut self, program: &Path) -> &mut Self {
        self.program = program.into();
        self
    }

    /// Limits the number of files that the node can open.
    pub fn limit_files(&mut self, limit: u64) {
        let shell = format!("ulimit -n {limit}; exec \"$0\" \"$@\"");
        self.start_through("sh", &["-c", &shell]);
    }

    /// Makes another program start the node. It gets these arguments and then the command of the node, and
    /// must replace itself with the node.
    pub fn start_through(&mut self, program: &str, arguments: &[&str]) {
        let node = std::mem::replace(&mut self.program, program.into());
        let first = arguments.iter().map(|&argument| argument.to_owned());
        self.arguments.splice(0..0, first.chain([node.display().to_string()]));
    }

    /// The id of the node's process.
    ///
    /// # Panics
    ///
    /// If the node is not running.
    pub fn id(&self) -> u32 {
        self.child.as_ref().expect("the node is running").id()
    }

    /// Starts the node, for the first time or again.
    ///
    /// # Panics
    ///
    /// If the node is already running.
    pub fn start(&mut self) -> &mut Self {
        assert!(self.child.is_none(), "{} is already running", self.name);
        let log = File::options().create(true).append(true).open(&self.log).expect("a log");
        let child = command_of(&self.program, &self.arguments)
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .stdout(Stdio::null())
            .stderr(log)
            .spawn();
        self.child = Some(child.expect("kv starts"));
        self
    }

    /// Starts a node that must exit by itself. Returns its exit code and its error output.
    pub fn fails_to_start(&mut self) -> (Option<i32>, String) {
        let output = command_of(&self.program, &self.arguments)
            .envs(self.variables.iter().map(|(name, value)| (name, value)))
            .stdin(Stdio::null())
            .output()
            .expect("kv starts");
        (output.status.code(), String::from_utf8_lossy(&output.stderr).into_owned())
    }

    /// Waits until the node is a member of a cluster, or until the proxy knows where keys are.
    pub fn wait_healthy(&self) -> &Self {
        eventually(&format!("{} is healthy\n{}", self.name, self.log_tail()), || {
            match self.get("/health").status {
                200 => Ok(()),
                status => Err(format!("status {status}; its log: {}", self.log_tail())),
            }
        });
        self
    }

    /// Kills the node with SIGKILL.
    pub fn kill(&mut self) {
        if let Some(mut child) = self.child.take() {
            child.kill().expect("the node can be killed");
            child.wait().expect("the node ends");
        }
    }

    /// Pauses the process with SIGSTOP. Its connections stay open.
    pub fn pause(&self) {
        send_signal(self.child.as_ref().expect("the node is running").id(), "STOP");
    }

    /// Lets a paused process continue.
    pub fn resume(&self) {
        send_signal(self.child.as_ref().expect("the node is running").id(), "CONT");
    }

    /// Sends a signal to the node, waits until it ends, and returns its exit status.
    ///
    /// # Panics
    ///
    /// If the node is not running, or does not end.
    pub fn stop(&mut self, signal: &str) -> ExitStatus {
        send_signal(self.id(), signal);
        self.wait_exit()
    }

    /// Waits until the node ends, and returns its exit status.
    ///
    /// # Panics
    ///
    /// If the node was not started, or does not end.
    pub fn wait_exit(&mut self) -> ExitStatus {
        let status = eventually(&format!("{} stops", self.name), || {
            match self.child.as_mut().expect("the node was started").try_wait() {
                Ok(Some(status)) => Ok(status),
                other => Err(format!("{other:?}; its log: {}", self.log_tail())),
            }
        });
        self.child = None;
        status
    }

    /// Whether the node's process is running.
    pub fn is_running(&mut self) -> bool {
        self.child.as_mut().is_some_and(|child| matches!(child.try_wait(), Ok(None)))
    }

    /// Waits until the node reports this many members, and that nothing is moving.
    pub fn wait_settled(&self, members: usize) {
        eventually(&format!("{} reports {members} members", self.name), || {
            let cluster = self.get("/v1/status").is(200)?.json()["cluster"].clone();
            let settled = cluster["members"] == members
                && cluster["moving"].is_null()
                && cluster["moving_shards"] == 0;
            if settled { Ok(()) } else { Err(cluster.to_string()) }
        });
    }

    /// The process's resident memory in bytes.
    ///
    /// # Panics
    ///
    /// If the node is not running.
    pub fn memory(&self) -> u64 {
        let ps = Command::new("ps").args(["-o", "rss=", "-p", &self.id().to_string()]).output();
        let kib = String::from_utf8_lossy(&ps.expect("ps runs").stdout).trim().parse::<u64>();
        kib.expect("the node is running") << 10
    }

    /// The last lines of the node's log.
    pub fn log_tail(&self) -> String {
        let log = self.log();
        let lines: Vec<&str> = log.lines().collect();
        lines[lines.len().saturating_sub(15)..].join("\n")
    }

    /// The whole log of the node.
    pub fn log(&self) -> String {
        fs::read_to_string(&self.log).unwrap_or_default()
    }

    /// The URL of a path on this node.
    pub fn url(&self, path: &str) -> String {
        format!("http://{}{path}", self.address)
    }

    /// Sends a GET request.
    pub fn get(&self, path: &str) -> Answer {
        call("GET", &self.url(path), &[], None)
    }

    /// Sends a PUT request with a body.
    pub fn put(&self, path: &str, body: &[u8]) -> Answer {
        call("PUT", &self.url(path), &[], Some(body))
    }

    /// Writes a key of `/v1`, with time enough for a large value or a slow machine. With the default time limit, such a
    /// write can fail after all its work is done, and each repetition then slows down the next.
    pub fn put_patiently(&self, path: &str, value: &[u8]) -> Answer {
        let url = self.url(&format!("{path}?timeout_ms={}", (TIMEOUT / 3 * 2).as_millis()));
        call_within(TIMEOUT, "PUT", &url, &[], Some(value))
    }

    /// Sends a POST request with a body.
    pub fn post(&self, path: &str, body: &[u8]) -> Answer {
        call("POST", &self.url(path), &[], Some(body))
    }

    /// Sends a DELETE request.
    pub fn delete(&self, path: &str) -> Answer {
        call("DELETE", &self.url(path), &[], None)
    }
}

impl Drop for NodeProcess {
    #[expect(clippy::print_stderr, reason = "the logs help to explain why a test has failed")]
    fn drop(&mut self) {
        if let Some(mut child) = self.child.take() {
            let _ = child.kill();
            let _ = child.wait();
        }
        if std::thread::panicking() {
            eprintln!("--- log of {}\n{}", self.name, self.log_tail());
        }
    }
}

/// A command that runs `kv` with these arguments, without the environment variables that would configure it.
pub fn command<S: AsRef<str>>(arguments: &[S]) -> Command {
    command_of(kv(), arguments)
}

/// Like [`command`], for another build of `kv`.
pub fn command_of<S: AsRef<str>>(program: &Path, arguments: &[S]) -> Command {
    let mut command = Command::new(program);
    for (name, _) in std::env::vars() {
        let aliases = ["PORT", "SOCKET_ADDRESS", "VIEW", "SHARD_COUNT", "SHARD_FORMAT"];
        if name.starts_with("KV_") || name.starts_with("DKV_") || aliases.contains(&name.as_str()) {
            command.env_remove(name);
        }
    }
    command.args(arguments.iter().map(AsRef::as_ref));
    command
}

/// Sends a signal such as `TERM` to a process.
///
/// # Panics
///
/// If there is no such process.
pub fn send_signal(process: u32, signal: &str) {
    let sent = Command::new("sh").arg("-c").arg(format!("kill -{signal} {process}")).status();
    assert!(
        sent.expect("sh can be started").success(),
        "cannot send {signal} to process {process}"
    );
}
