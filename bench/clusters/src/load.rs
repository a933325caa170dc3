//! Puts load on a cluster with many clients, and measures their rate, latency and processor time.
//!
//! A `Load` says what the clients do, how many there are, and for how long. Each client is a `Worker`, which chooses
//! random operations and keys, and sends its next request as soon as it has the response to the last. `measure` runs
//! the workers and returns the results as `Numbers`. A successful operation counts only if it ends after the warm-up
//! and before the time is over. Failures always count.
//!
//! The file also has what the benchmarks need to prepare data: `fill`, the names of the keys, and a random generator.
//! YCSB, from which some mixes of operations come, is the Yahoo! Cloud Serving Benchmark.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::time::{Duration, Instant};

use anyhow::{Context, Result};
use clap::ValueEnum;
use hdrhistogram::Histogram;
use tokio::task::LocalSet;

use crate::client::{Clients, Connector, VALUE_BYTES};
use crate::measure::processor_micros;
use crate::mixes;

/// The usual number of keys.
pub(crate) const KEYS: u64 = 100_000;
/// How long the clients run before the measurement begins.
const WARM_UP: Duration = Duration::from_millis(300);
/// The number of clients that write all keys before the first measurement.
const FILLERS: usize = 256;
/// The longest latency that can be recorded, in microseconds. Longer ones count as this.
const LONGEST: u64 = 60_000_000;
/// How often filling tries a key again before it gives up.
const FILL_RETRIES: u32 = 50;

/// What the clients do: one kind of operation, or a mix of two.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub(crate) enum OperationMix {
    /// Store a value under a key that already has one.
    Put,
    /// Store a value under a new key.
    PutNew,
    /// Read a value, and replace it unless it has changed, as Kubernetes does.
    Update,
    /// Read a value.
    Read,
    /// YCSB's mix A: half reads, half puts.
    MixA,
    /// YCSB's mix B: 95 % reads, 5 % puts.
    MixB,
    /// YCSB's mix C: only reads.
    MixC,
    /// YCSB's mix E: 95 % short scans, 5 % puts of new keys.
    MixE,
}

/// What a cluster holds during the measurements.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Data {
    pub(crate) keys: u64,
    pub(crate) value_bytes: usize,
}

impl Data {
    pub(crate) const USUAL: Self = Self { keys: KEYS, value_bytes: VALUE_BYTES };
}

/// What the clients of one measurement do.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Load {
    pub(crate) operation: OperationMix,
    pub(crate) data: Data,
    pub(crate) clients: usize,
    pub(crate) time: Duration,
    /// Determines the keys and values that the clients choose.
    pub(crate) seed: u64,
}

/// A client with its own sequence of keys and values.
pub(crate) struct Worker {
    client: Clients,
    load: Load,
    random: Random,
    /// The buffer for the next value.
    value: Vec<u8>,
}

/// The results of one measurement.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Numbers {
    pub(crate) per_second: f64,
    /// The median latency, in milliseconds.
    pub(crate) p50: f64,
    /// The 99th percentile of latencies, in milliseconds.
    pub(crate) p99: f64,
    /// The processor time of all servers for each operation, in microseconds.
    pub(crate) server_processor: f64,
    /// The processor time of the clients for each operation, in microseconds.
    pub(crate) client_processor: f64,
    /// The share of operations that failed.
    pub(crate) failed: f64,
    /// The busy time of the tasks that own kv's nodes, for each operation, in microseconds. Each node runs all of its
    /// protocols in one such task. `rounds.rs` fills in this field and the next two.
    pub(crate) serial: Option<f64>,
    /// How many elections have begun in kv's Raft groups.
    pub(crate) elections: Option<f64>,
    /// The 99th percentile of the latencies of another client that reads one cached key, in milliseconds.
    pub(crate) cached_p99: Option<f64>,
    /// The operations that have succeeded, including those before and after the measurement.
    pub(crate) total: f64,
}

/// The state that all clients share. They run in one thread.
struct Shared {
    /// Whether operations count at the moment.
    measuring: Cell<bool>,
    /// Whether the clients must stop.
    stopped: Cell<bool>,
    /// The latencies of the operations that count, in microseconds.
    latencies: RefCell<Histogram<u64>>,
    failed: Cell<u64>,
    /// All operations that have succeeded, whether they count or not.
    total: Cell<u64>,
    last_failure: RefCell<Option<anyhow::Error>>,
}

/// The duration of one measurement, and the processor time that was used during it.
struct Usage {
    seconds: f64,
    /// The processor time of all servers.
    server_micros: f64,
    /// The processor time of the clients.
    client_micros: f64,
}

/// Runs `clients` clients on the usual data, and measures them for `time`.
pub(crate) async fn run(
    connector: &Connector,
    servers: &[u32],
    operation: OperationMix,
    clients: usize,
    time: Duration,
    seed: u64,
) -> Result<Numbers> {
    measure(connector, servers, Load { operation, data: Data::USUAL, clients, time, seed }).await
}

/// Runs a load, and measures it. `servers` are the ids of the processes whose processor time counts.
pub(crate) async fn measure(connector: &Connector, servers: &[u32], load: Load) -> Result<Numbers> {
    let shared = Rc::new(Shared {
        measuring: Cell::new(false),
        stopped: Cell::new(false),
        latencies: RefCell::new(latencies()?),
        failed: Cell::new(0),
        total: Cell::new(0),
        last_failure: RefCell::new(None),
    });

    let tasks = LocalSet::new();
    for worker in load.workers(connector).await? {
        tasks.spawn_local(run_client(worker, Rc::clone(&shared)));
    }
    let usage = tasks.run_until(time_clients(&shared, servers, load.time)).await?;
    // The clients still finish their open operations.
    tasks.await;

    let latencies = shared.latencies.borrow();
    let done = latencies.len() as f64;
    let failed = shared.failed.get() as f64;
    if let Some(error) = shared.last_failure.take() {
        eprintln!("    {failed} of {} failed, the last one: {error:#}", done + failed);
    }
    anyhow::ensure!(done > 0.0, "no operation succeeded within {:.1} s", usage.seconds);

    Ok(Numbers {
        per_second: done / usage.seconds,
        p50: latencies.value_at_quantile(0.5) as f64 / 1e3,
        p99: latencies.value_at_quantile(0.99) as f64 / 1e3,
        server_processor: usage.server_micros / done,
        client_processor: usage.client_micros / done,
        failed: failed / (done + failed),
        total: shared.total.get() as f64,
        ..Numbers::default()
    })
}

/// Lets the clients warm up, counts their operations for this time, and then tells them to stop.
async fn time_clients(shared: &Shared, servers: &[u32], time: Duration) -> Result<Usage> {
    let this_process = [std::process::id()];
    tokio::time::sleep(WARM_UP).await;

    let servers_before = processor_micros(servers)?;
    let clients_before = processor_micros(&this_process)?;
    let began = Instant::now();

    shared.measuring.set(true);
    tokio::time::sleep(time).await;
    shared.measuring.set(false);

    let usage = Usage {
        seconds: began.elapsed().as_secs_f64(),
        server_micros: processor_micros(servers)? - servers_before,
        client_micros: processor_micros(&this_process)? - clients_before,
    };
    shared.stopped.set(true);
    Ok(usage)
}

/// An empty histogram of latencies in microseconds, precise to three digits.
pub(crate) fn latencies() -> Result<Histogram<u64>> {
    Ok(Histogram::new_with_bounds(1, LONGEST, 3)?)
}

impl Load {
    /// Connects the clients.
    pub(crate) async fn workers(self, connector: &Connector) -> Result<Vec<Worker>> {
        let mut workers = Vec::new();
        for (number, client) in (1..).zip(connector.clients(self.clients).await?) {
            // Both numbers are scrambled, so that neighbouring seeds and clients get unrelated sequences.
            let seed = Random(self.seed).next().wrapping_add(Random(number).next());
            let value = vec![0; self.data.value_bytes];
            workers.push(Worker { client, load: self, random: Random(seed), value });
        }
        Ok(workers)
    }
}

impl Worker {
    /// Carries out the next operation. Returns the number of the chosen key, which a put of a new key does not use.
    pub(crate) async fn work(&mut self) -> Result<u64> {
        let Self { client, load, random, value } = self;
        // Choose the step. In a mix, the number is the percentage of the first of the two steps.
        let step = match load.operation {
            OperationMix::Put => Step::Put,
            OperationMix::PutNew => Step::PutNew,
            OperationMix::Update => Step::Update,
            OperationMix::Read => Step::Read,
            OperationMix::MixA => mixes::choose_step(random, 50, Step::Read, Step::Put),
            OperationMix::MixB => mixes::choose_step(random, 95, Step::Read, Step::Put),
            OperationMix::MixC => mixes::choose_step(random, 100, Step::Read, Step::Put),
            OperationMix::MixE => mixes::choose_step(random, 95, Step::Scan, Step::PutNew),
        };
        // Choose the key. The plain operations take all keys equally often, while the mixes prefer a few popular ones.
        let number = match load.operation {
            // A new key gets a random name below, and needs no number.
            OperationMix::PutNew => 0,
            OperationMix::Put | OperationMix::Update | OperationMix::Read => {
                random.next() % load.data.keys
            }
            OperationMix::MixA | OperationMix::MixB | OperationMix::MixC | OperationMix::MixE => {
                mixes::choose_key(random, load.data.keys)
            }
        };
        if !matches!(step, Step::Read | Step::Scan) {
            random.fill(value);
        }

        // The last argument of `put` says whether the key is new.
        let done = match step {
            Step::Put => client.put(&key(number), value, false).await,
            Step::PutNew => client.put(&format!("new{:016x}", random.next()), value, true).await,
            Step::Update => client.etcd()?.update(&key(number), value).await,
            Step::Read => client.read(&key(number)).await,
            Step::Scan => client.scan(&key(number), 1 + random.next() % mixes::SCAN_MAX).await,
        };
        done.map(|()| number)
    }
}

/// What one operation does.
#[derive(Clone, Copy)]
pub(crate) enum Step {
    Put,
    PutNew,
    Update,
    Read,
    Scan,
}

/// Carries out operations until the measurement stops, and records their outcomes.
async fn run_client(mut worker: Worker, shared: Rc<Shared>) {
    while !shared.stopped.get() {
        let start = Instant::now();
        let done = worker.work().await;
        let took = u64::try_from(start.elapsed().as_micros()).unwrap_or(LONGEST);

        match done {
            Ok(_) => {
                shared.total.update(|total| total + 1);
                if shared.measuring.get() {
                    shared.latencies.borrow_mut().saturating_record(took);
                }
            }
            Err(error) => {
                shared.failed.update(|count| count + 1);
                shared.last_failure.replace(Some(error));
                // Without a pause, a node that refuses requests immediately would be flooded with them.
                tokio::time::sleep(Duration::from_millis(1)).await;
            }
        }
    }
}

/// Remembers which keys have been written. Its clones share that knowledge.
#[derive(Clone)]
pub(crate) struct WrittenKeys {
    /// Whether the key of each number has a value.
    is_written: Rc<RefCell<Vec<bool>>>,
}

impl WrittenKeys {
    /// Begins with this many keys, none of which is written.
    pub(crate) fn none_of(keys: u64) -> Self {
        Self { is_written: Rc::new(RefCell::new(vec![false; keys as usize])) }
    }

    pub(crate) fn add(&self, number: u64) {
        self.is_written.borrow_mut()[number as usize] = true;
    }

    fn contains(&self, number: u64) -> bool {
        self.is_written.borrow()[number as usize]
    }
}

/// Writes every key once. This also warms up the servers.
pub(crate) async fn fill(connector: &Connector, data: Data) -> Result<()> {
    fill_gaps(connector, data, &WrittenKeys::none_of(data.keys)).await
}

/// Writes each key that has not been written yet.
pub(crate) async fn fill_gaps(
    connector: &Connector,
    data: Data,
    written: &WrittenKeys,
) -> Result<()> {
    let tasks = LocalSet::new();
    // The number of the next key that no client has taken yet.
    let next = Rc::new(Cell::new(0));
    let mut fillers = Vec::new();
    for mut client in connector.clients(FILLERS).await? {
        let next = Rc::clone(&next);
        let written = written.clone();
        fillers.push(tasks.spawn_local(async move {
            // This runs when the task starts. By then, each earlier task has taken a key, so each gets its own seed.
            let mut random = Random(next.get() << 32);
            let mut value = vec![0; data.value_bytes];
            loop {
                let number = next.replace(next.get() + 1);
                if number >= data.keys {
                    return Ok::<_, anyhow::Error>(());
                }
                if written.contains(number) {
                    continue;
                }

                random.fill(&mut value);
                put_with_retries(&mut client, &key(number), &value).await?;
            }
        }));
    }

    tasks.await;
    for filler in fillers {
        filler.await?.context("cannot write the keys")?;
    }
    Ok(())
}

/// Writes a key, and tries again if that fails. A node that has just started can refuse requests for a while.
/// The key does not count as new, because a failed attempt may have written it.
async fn put_with_retries(client: &mut Clients, key: &str, value: &[u8]) -> Result<()> {
    let mut tries = 0;
    loop {
        match client.put(key, value, false).await {
            Err(_) if tries < FILL_RETRIES => tries += 1,
            done => return done,
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
}

/// The key with this number. Keys sort as their numbers do.
pub(crate) fn key(number: u64) -> String {
    format!("key{number:08}")
}

/// The inverse of [`key`].
pub(crate) fn number_of(key: &str) -> u64 {
    key.trim_start_matches("key").parse().unwrap_or(0)
}

/// This key and the ones after it, `count` keys in all. After the last of the usual `KEYS`, the first one follows.
pub(crate) fn keys_from(first: &str, count: usize) -> Vec<String> {
    (number_of(first)..).take(count).map(|number| key(number % KEYS)).collect()
}

/// A fast random generator: SplitMix64 (Steele, Lea, Flood 2014).
pub(crate) struct Random(pub(crate) u64);

impl Random {
    pub(crate) fn next(&mut self) -> u64 {
        self.0 = self.0.wrapping_add(0x9E37_79B9_7F4A_7C15);
        let mixed = (self.0 ^ (self.0 >> 30)).wrapping_mul(0xBF58_476D_1CE4_E5B9);
        let mixed = (mixed ^ (mixed >> 27)).wrapping_mul(0x94D0_49BB_1331_11EB);
        mixed ^ (mixed >> 31)
    }

    pub(crate) fn fill(&mut self, bytes: &mut [u8]) {
        for chunk in bytes.chunks_mut(8) {
            chunk.copy_from_slice(&self.next().to_le_bytes()[..chunk.len()]);
        }
    }
}
