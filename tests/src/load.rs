//! Clients that put load on a cluster, even while its nodes fail, and record a history.
//!
//! `strong_load.rs` and `eventual_load.rs` say what the clients of each keyspace ask. Every request goes to a
//! random node.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::{Arc, Mutex, RwLock};
use std::thread::{self, JoinHandle};
use std::time::Duration;

use kv_core::primitives::rng::Rng;
use serde_json::json;

use crate::history::{History, Outcome};
use crate::{Answer, HttpClient, wait_until};

/// The number of clients. A multiple of 6 gives each kind the same number.
pub(crate) const CLIENTS: usize = 6;
/// How long a client pauses after a node has refused a request or could not be reached.
const PAUSE: Duration = Duration::from_millis(10);

/// The certificate that clients trust.
pub const CERTIFICATE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/certificates/node.pem");

/// The nodes that clients use.
#[derive(Clone)]
pub struct Target {
    /// Each as `HOST:PORT`.
    pub addresses: Vec<String>,
    /// With a token, clients use TLS.
    pub token: Option<String>,
}

impl From<Vec<String>> for Target {
    fn from(addresses: Vec<String>) -> Self {
        Self { addresses, token: None }
    }
}

/// Running clients. Dropping this stops them. `W` describes a write that is checked at the end.
pub struct Load<W> {
    pub(crate) shared: Arc<Shared<W>>,
    threads: Vec<JoinHandle<()>>,
}

/// The state that all clients share.
pub(crate) struct Shared<W> {
    stopped: AtomicBool,
    keyspace: &'static str,
    addresses: RwLock<Vec<String>>,
    token: Option<String>,
    /// The number of the current set of contended keys.
    keys: AtomicU64,
    pub(crate) history: History,
    /// The number of acknowledged writes.
    acknowledged: AtomicU64,
    /// The writes that are checked at the end.
    writes: Mutex<Vec<W>>,
    /// Responses that no client should ever get.
    unexpected: Mutex<Vec<String>>,
}

impl<W: Send + 'static> Load<W> {
    /// Starts clients that use the nodes at these addresses. `requests` gives each client what it repeats
    /// until the load ends.
    pub(crate) fn run<R: FnMut() + Send + 'static>(
        keyspace: &'static str,
        Target { addresses, token }: Target,
        seed: u64,
        requests: impl Fn(Client<W>) -> R,
    ) -> Self {
        let shared = Arc::new(Shared {
            stopped: AtomicBool::new(false),
            keyspace,
            addresses: RwLock::new(addresses),
            token,
            keys: AtomicU64::new(0),
            history: History::default(),
            acknowledged: AtomicU64::new(0),
            writes: Mutex::default(),
            unexpected: Mutex::default(),
        });
        let start = |number| {
            let mut request = requests(Client::new(&shared, number, seed));
            let shared = Arc::clone(&shared);
            thread::spawn(move || {
                while !shared.stopped.load(Ordering::Relaxed) {
                    request();
                }
            })
        };
        let threads = (0..CLIENTS).map(start).collect();
        Self { shared, threads }
    }
}

impl<W> Load<W> {
    /// Replaces the addresses of the nodes.
    pub fn use_addresses(&self, addresses: Vec<String>) {
        *self.shared.addresses.write().expect("no client has panicked") = addresses;
    }

    /// Replaces the contended keys with new ones.
    pub fn replace_keys(&self) {
        self.shared.keys.fetch_add(1, Ordering::Relaxed);
    }

    /// The number of acknowledged writes.
    pub fn acknowledged(&self) -> u64 {
        self.shared.acknowledged.load(Ordering::Relaxed)
    }

    /// Waits until `more` further writes are acknowledged. `what` describes the situation, for error
    /// messages.
    pub fn wait_for_writes(&self, what: &str, more: u64) {
        let goal = self.acknowledged() + more;
        let what = format!("{more} writes are acknowledged {what}");
        wait_until(&what, || self.acknowledged(), |count| *count >= goal);
    }

    /// The history of all clients.
    pub fn history(&self) -> &History {
        &self.shared.history
    }

    /// Stops the clients, and returns the writes to check.
    ///
    /// # Panics
    ///
    /// If a client got an unexpected response.
    pub(crate) fn stop(&mut self) -> Vec<W> {
        self.end().expect("no client has panicked");
        let unexpected = self.shared.unexpected.lock().expect("no client has panicked").join("\n");
        assert!(unexpected.is_empty(), "{unexpected}");
        std::mem::take(&mut *self.shared.writes.lock().expect("no client has panicked"))
    }

    fn end(&mut self) -> thread::Result<()> {
        self.shared.stopped.store(true, Ordering::Relaxed);
        self.threads.drain(..).try_for_each(JoinHandle::join)
    }
}

impl<W> Drop for Load<W> {
    fn drop(&mut self) {
        // A load that is dropped early belongs to a test that has already failed.
        let _ = self.end();
    }
}

/// A client: its connections, and its random choices.
pub(crate) struct Client<W> {
    pub(crate) number: usize,
    pub(crate) rng: Rng,
    shared: Arc<Shared<W>>,
    http: HttpClient,
    values: u64,
}

/// The result of a read.
pub(crate) struct Found {
    pub(crate) value: Option<String>,
    pub(crate) tag: String,
}

impl<W> Client<W> {
    pub(crate) fn new(shared: &Arc<Shared<W>>, number: usize, seed: u64) -> Self {
        Self {
            number,
            rng: Rng::new(seed * 1_000 + number as u64),
            shared: Arc::clone(shared),
            http: HttpClient::new(Duration::from_secs(3)),
            values: 0,
        }
    }

    /// The history of all clients.
    pub(crate) fn history(&self) -> &History {
        &self.shared.history
    }

    /// The number of the current set of contended keys.
    pub(crate) fn keys(&self) -> u64 {
        self.shared.keys.load(Ordering::Relaxed)
    }

    /// A value that occurs only once in the history.
    pub(crate) fn new_value(&mut self) -> String {
        self.values += 1;
        format!("{}.{}", self.number, self.values)
    }

    /// Counts an acknowledged write.
    pub(crate) fn count_write(&self) {
        self.shared.acknowledged.fetch_add(1, Ordering::Relaxed);
    }

    /// Remembers a write that is checked at the end.
    pub(crate) fn remember(&self, write: W) {
        self.shared.writes.lock().expect("no client has panicked").push(write);
    }

    /// Reads a key. Returns `None` if the read fails.
    pub(crate) fn read(&mut self, key: &str) -> Option<Found> {
        let call = self.history().now();
        let found = match self.send("GET", &self.path(key), &[], "") {
            answer @ Answer { status: 200, .. } => {
                Found { value: Some(answer.text()), tag: answer.header("etag").into() }
            }
            Answer { status: 404, .. } => Found { value: None, tag: String::new() },
            other => {
                self.failed(key, other);
                return None;
            }
        };
        self.history().add(self.number, ("read", key, json!(found.value)), call, Outcome::Ok);
        Some(found)
    }

    pub(crate) fn path(&self, key: &str) -> String {
        format!("/v1/{}/keys/{key}", self.shared.keyspace)
    }

    /// Sends a request to a random node.
    pub(crate) fn send(
        &mut self,
        method: &str,
        path: &str,
        headers: &[(&str, String)],
        body: &str,
    ) -> Answer {
        let address = {
            let all = self.shared.addresses.read().expect("no client has panicked");
            all[self.rng.below(all.len() as u64) as usize].clone()
        };
        let mut headers: Vec<_> =
            headers.iter().map(|(name, value)| (*name, value.as_str())).collect();
        let bearer = self.shared.token.as_ref().map(|token| format!("Bearer {token}"));
        headers.extend(bearer.as_deref().map(|bearer| ("authorization", bearer)));
        let scheme = if bearer.is_some() { "https" } else { "http" };
        let body = matches!(method, "PUT" | "POST").then_some(body.as_bytes());
        self.http.call(method, &format!("{scheme}://{address}{path}"), &headers, body)
    }

    /// The outcome of an operation whose request has failed.
    pub(crate) fn failed(&self, what: &str, answer: Answer) -> Outcome {
        let outcome = match answer {
            Answer { was_sent: false, .. } | Answer { status: 503, .. } => Outcome::Failed,
            Answer { status: 0 | 504, .. } => Outcome::Unknown,
            Answer { status, .. } => {
                let body = answer.text();
                let message = format!("client {}, {what}: status {status}: {body}", self.number);
                self.shared.unexpected.lock().expect("no client has panicked").push(message);
                Outcome::Unknown
            }
        };
        // Without a pause, clients that retry would take processor time from the nodes.
        thread::sleep(PAUSE);
        outcome
    }
}

/// Stops the clients even if the test fails.
pub struct StopOnDrop<'a>(pub &'a AtomicBool);

impl Drop for StopOnDrop<'_> {
    fn drop(&mut self) {
        self.0.store(true, Ordering::Relaxed);
    }
}

/// Bytes that cannot be compressed.
pub fn noise(bytes: usize) -> Vec<u8> {
    let mut rng = Rng::new(1);
    (0..bytes).map(|_| rng.any() as u8).collect()
}
