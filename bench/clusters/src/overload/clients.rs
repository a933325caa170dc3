//! Clients that write as fast as they may, and remember what was acknowledged.
//!
//! Each value begins with a number that grows. No two clients write the same key at once, so a key must afterwards have
//! the number of its last acknowledged write, or a later one.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, VecDeque};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use tokio::task::LocalSet;
use tokio::time::{sleep, timeout};
use tonic::transport::{Channel, Endpoint};

use super::Target;
use crate::Keyspace;
use crate::client::etcd;
use crate::client::http::{self, Failure};
use crate::load::{Random, key};

/// The size of all values together, and the most keys. More are used if there are more clients.
const DATA_BYTES: usize = 256 << 20;
const KEYS_MAX: usize = 50_000;

const DIGITS: usize = 20;

/// A client gives up after this time. The outcome is then unknown.
const ANSWER_WAIT: Duration = Duration::from_secs(10);

/// The pause after a failure that names none.
const PAUSE: Duration = Duration::from_secs(1);

/// How many writes through each node show the latency of an idle cluster, and the pause after each.
const PROBES: usize = 10;
const PROBE_PAUSE: Duration = Duration::from_millis(20);

/// The clients of one cluster.
pub(super) struct Clients(Rc<Shared>);

/// The requests of one measurement. Failures count even if they end after it.
#[derive(Default)]
pub(super) struct Outcomes {
    /// The latency of each successful request.
    latencies: Vec<Duration>,
    time: Duration,
    /// Those that have changed nothing.
    pub(super) refused: u64,
    pub(super) unknown: u64,
}

struct Shared {
    target: Target,
    addresses: Vec<String>,
    /// etcd's clients share one connection to each node.
    channels: Vec<Channel>,
    value: Vec<u8>,
    /// The keys that nobody is writing, and how many there are in all.
    keys: RefCell<(VecDeque<u64>, u64)>,
    last_number: Cell<u64>,
    acknowledged: RefCell<BTreeMap<u64, u64>>,
    outcomes: RefCell<Outcomes>,
    etcd_term: Cell<u64>,
}

enum Client {
    Etcd(etcd::Client),
    Http(http::Client),
}

impl Clients {
    pub(super) fn new(target: Target, addresses: Vec<String>, bytes: usize) -> Self {
        let mut value = vec![0; bytes];
        Random(1).fill(&mut value);
        value.iter_mut().for_each(|byte| *byte = b'a' + *byte % 26);
        let keys = (DATA_BYTES / bytes).min(KEYS_MAX) as u64;
        let endpoints =
            addresses.iter().flat_map(|address| Endpoint::from_shared(format!("http://{address}")));
        Self(Rc::new(Shared {
            target,
            channels: endpoints.map(|endpoint| endpoint.tcp_nodelay(true).connect_lazy()).collect(),
            addresses,
            value,
            keys: RefCell::new(((0..keys).collect(), keys)),
            last_number: Cell::new(0),
            acknowledged: RefCell::default(),
            outcomes: RefCell::default(),
            etcd_term: Cell::new(0),
        }))
    }

    /// Lets this many clients write for a while.
    pub(super) async fn run(&mut self, count: usize, time: Duration) -> Outcomes {
        let (tasks, end) = (LocalSet::new(), Instant::now() + time);
        for number in 0..count {
            tasks.spawn_local(Rc::clone(&self.0).write_until(number, end));
        }
        tasks.await;
        Outcomes { time, ..self.0.outcomes.take() }
    }

    /// The median latency of a few writes through all nodes, in milliseconds. It is infinite if one fails.
    pub(super) async fn probe(&self) -> f64 {
        let (mut outcomes, mut value) = (Outcomes::default(), self.0.value.clone());
        for node in 0..self.0.addresses.len() {
            let Ok(mut client) = self.0.connect(node).await else { return f64::INFINITY };
            for _ in 0..PROBES {
                let start = Instant::now();
                if self.0.write(&mut client, &mut value).await.is_err() {
                    return f64::INFINITY;
                }
                outcomes.latencies.push(start.elapsed());
                sleep(PROBE_PAUSE).await;
            }
        }
        outcomes.latency(0.5)
    }

    /// Reads all keys, from the nodes in turn. Returns how many lack their last acknowledged write, and how many there
    /// are.
    pub(super) async fn count_lost(&self) -> Result<(u64, u64)> {
        let acknowledged = self.0.acknowledged.take();
        let mut clients = Vec::new();
        for node in 0..self.0.addresses.len() {
            clients.push(self.0.connect(node).await?);
        }
        let mut lost = 0;
        for (at, (number, written)) in acknowledged.iter().enumerate() {
            let value = match &mut clients[at % self.0.addresses.len()] {
                Client::Etcd(client) => client.value(&key(*number)).await,
                Client::Http(client) if self.0.target == Target::Proxy => {
                    client.pair(&key(*number)).await
                }
                Client::Http(client) => client.value(&key(*number)).await,
            };
            let value = value.with_context(|| format!("{} cannot be read", key(*number)))?;
            let found =
                value.get(..DIGITS).and_then(|it| str::from_utf8(it).ok()?.parse::<u64>().ok());
            lost += u64::from(found < Some(*written));
        }
        Ok((lost, acknowledged.len() as u64))
    }

    /// The latest term that etcd has reported.
    pub(super) fn etcd_term(&self) -> u64 {
        self.0.etcd_term.get()
    }
}

impl Shared {
    async fn connect(&self, number: usize) -> Result<Client> {
        let node = number % self.addresses.len();
        let keyspace = match self.target {
            Target::Etcd => {
                return Ok(Client::Etcd(etcd::Client::new(self.channels[node].clone())));
            }
            Target::Strong => Keyspace::Strong,
            Target::Causal => Keyspace::Causal,
            Target::Eventual | Target::Proxy => Keyspace::Eventual,
        };
        Ok(Client::Http(http::Client::connect(keyspace, &self.addresses[node]).await?))
    }

    async fn write_until(self: Rc<Self>, number: usize, end: Instant) {
        let (mut connection, mut value) = (None, self.value.clone());
        'connect: while Instant::now() < end {
            if let Some(Client::Http(client)) = &mut connection
                && client.is_closed().await
            {
                connection = None;
            }
            let mut client = match connection.take() {
                Some(client) => client,
                None => match self.connect(number).await {
                    Ok(client) => client,
                    Err(_) => {
                        self.outcomes.borrow_mut().refused += 1;
                        sleep(PAUSE).await;
                        continue;
                    }
                },
            };
            let error = loop {
                let start = Instant::now();
                match timeout(ANSWER_WAIT, self.write(&mut client, &mut value)).await {
                    Ok(Ok(())) if end <= Instant::now() => return,
                    Ok(Ok(())) => self.outcomes.borrow_mut().latencies.push(start.elapsed()),
                    Ok(Err(error)) => break error,
                    Err(elapsed) => break elapsed.into(),
                }
                if matches!(&client, Client::Http(client) if client.is_told_to_close()) {
                    continue 'connect;
                }
            };
            let failure = error.downcast_ref::<Failure>();
            if is_refusal(&error) {
                self.outcomes.borrow_mut().refused += 1;
            } else {
                let mut outcomes = self.outcomes.borrow_mut();
                outcomes.unknown += 1;
                if outcomes.unknown == 1 {
                    eprintln!("    the first unknown outcome: {error:#}");
                }
            }
            let is_over = matches!(&client, Client::Http(client) if client.is_told_to_close());
            connection = failure.filter(|_| !is_over).map(|_| client);
            sleep(failure.and_then(|failure| failure.retry_after).unwrap_or(PAUSE)).await;
        }
    }

    async fn write(&self, client: &mut Client, value: &mut [u8]) -> Result<()> {
        let number = {
            let (free, count) = &mut *self.keys.borrow_mut();
            free.pop_front().unwrap_or_else(|| std::mem::replace(count, *count + 1))
        };
        self.last_number.update(|last| last + 1);
        let (key, written) = (key(number), self.last_number.get());
        value[..DIGITS].copy_from_slice(format!("{written:0DIGITS$}").as_bytes());
        let result = match client {
            Client::Etcd(client) => {
                client.put(&key, value).await.map(|term| self.etcd_term.set(term))
            }
            Client::Http(client) if self.target == Target::Proxy => {
                client.put_pair(&key, value).await
            }
            Client::Http(client) => client.put(&key, value, false).await,
        };
        if result.is_ok() {
            self.acknowledged.borrow_mut().insert(number, written);
        }
        // A write with an unknown outcome may take effect after a later one, so its key is not used again.
        if result.as_ref().err().is_none_or(is_refusal) {
            self.keys.borrow_mut().0.push_back(number);
        }
        result
    }
}

/// Whether a failed request has certainly changed nothing.
fn is_refusal(error: &anyhow::Error) -> bool {
    let is_full = |status: &tonic::Status| status.code() == tonic::Code::ResourceExhausted;
    error.downcast_ref().is_some_and(Failure::is_refusal)
        || error.downcast_ref().is_some_and(is_full)
}

impl Outcomes {
    pub(super) fn add(&mut self, more: Self) {
        self.latencies.extend(more.latencies);
        self.time += more.time;
        self.refused += more.refused;
        self.unknown += more.unknown;
    }

    pub(super) fn per_second(&self) -> f64 {
        self.latencies.len() as f64 / self.time.as_secs_f64()
    }

    /// A quantile of the latencies of successful requests, in milliseconds.
    pub(super) fn latency(&self, quantile: f64) -> f64 {
        let mut sorted = self.latencies.clone();
        sorted.sort_unstable();
        let at = sorted.get((sorted.len() as f64 * quantile) as usize);
        at.map_or(f64::INFINITY, |latency| latency.as_secs_f64() * 1e3)
    }

    /// The share of this many requests among all.
    pub(super) fn share(&self, count: u64) -> f64 {
        count as f64 / (self.latencies.len() as u64 + self.refused + self.unknown).max(1) as f64
    }
}
