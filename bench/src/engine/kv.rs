//! kv's storage engine, with the files and threads of a node.
//!
//! The calling thread owns the store and never waits for the disk. After every write, it starts the jobs that
//! are due, as a node does. The log is synced when a write requires it, and during each flush, because the
//! root may refer to the new table only after that part of the log is durable.

use std::collections::VecDeque;
use std::ops::Range;
use std::path::Path;
use std::sync::mpsc::{self, Receiver, Sender};
use std::thread;
use std::time::{Duration, Instant};

use anyhow::{Context, Result, anyhow, bail, ensure};
use kv_core::io::Input;
use kv_core::model::id::LogPosition;
use kv_core::storage::{Batch, Direction, Job, Store, StoreError, StoreOptions};
use kv_native::server::disk::FileDisk;
use kv_native::server::workers::Workers;

use super::{BLOCK_BYTES, CACHE_BYTES, Engine, FILTER_BITS, MEMTABLE_BYTES, by_threads, entry};

pub(crate) struct Kv {
    store: Store,
    disk: FileDisk,
    workers: Workers,
    events: Receiver<Event>,
    /// Cloned for clients in other threads.
    sender: Sender<Event>,
    /// The writes of these clients that are not durable yet, oldest first.
    unanswered: VecDeque<(LogPosition, Sender<()>)>,
    /// Whether a sync is running.
    syncing: bool,
    /// The position up to which the log must become durable.
    sync_goal: LogPosition,
    /// Reused for every single write, to avoid allocations.
    batch: Batch,
    times: Times,
}

enum Event {
    /// A worker has finished a sync or a job.
    Done(Input),
    /// A client writes a batch. It gets an answer when the batch is durable.
    Write(Batch, Sender<()>),
    /// All clients have finished.
    ClientsDone,
}

/// How long the owning thread was busy with other things than requests.
#[derive(Default)]
struct Times {
    /// Waiting for jobs, because the store refused writes until then.
    busy: Duration,
    /// Starting and finishing jobs.
    jobs: Duration,
    longest_job: Duration,
    syncs: u64,
}

impl Kv {
    pub(crate) fn open(folder: &Path) -> Result<Self> {
        let options = StoreOptions {
            memtable_bytes: MEMTABLE_BYTES as u64,
            cache_bytes: CACHE_BYTES as u64,
            block_bytes: u64::from(BLOCK_BYTES),
            filter_bits: u64::from(FILTER_BITS),
            compressed_from: 2,
            ..StoreOptions::SERVER
        };
        let mut disk = FileDisk::open(folder)?;
        let (store, _) =
            Store::open(options, &mut disk).map_err(|error| anyhow!("cannot open: {error}"))?;
        let (sender, events) = mpsc::channel();
        let results = sender.clone();
        let workers = Workers::start(&disk, move |input| results.send(Event::Done(input)).is_ok())?;
        let sync_goal = store.end();
        let mut kv = Self {
            store,
            disk,
            workers,
            events,
            sender,
            unanswered: VecDeque::new(),
            syncing: false,
            sync_goal,
            batch: Batch::default(),
            times: Times::default(),
        };
        kv.sync();
        kv.start_jobs();
        Ok(kv)
    }

    /// Applies a batch. If the store is busy, waits for its jobs first.
    fn apply(&mut self, batch: &Batch) -> Result<LogPosition> {
        loop {
            match self.store.apply(batch, &mut self.disk) {
                Ok(at) => {
                    self.start_jobs();
                    return Ok(at);
                }
                Err(StoreError::Busy) => {
                    let start = Instant::now();
                    self.wait()?;
                    self.times.busy += start.elapsed();
                }
                Err(error) => bail!("the store refuses a write: {error}"),
            }
        }
    }

    fn start_jobs(&mut self) {
        let start = Instant::now();
        let mut any = false;
        while let Some((id, job)) = self.store.next_job() {
            if matches!(job, Job::Flush { .. }) {
                self.sync_goal = self.store.end();
            }
            self.workers.job(id, job);
            any = true;
        }
        if any {
            self.sync();
            self.add_job_time(start);
        }
    }

    fn add_job_time(&mut self, start: Instant) {
        let time = start.elapsed();
        self.times.jobs += time;
        self.times.longest_job = self.times.longest_job.max(time);
    }

    /// Starts a sync if one is needed and none is running.
    fn sync(&mut self) {
        if !self.syncing && self.store.durable() < self.sync_goal {
            self.workers.sync(self.store.end());
            self.syncing = true;
            self.times.syncs += 1;
        }
    }

    fn wait(&mut self) -> Result<()> {
        let event = self.events.recv().context("the worker threads have stopped")?;
        self.handle(event)
    }

    fn handle(&mut self, event: Event) -> Result<()> {
        match event {
            Event::Done(Input::Synced { upto, result }) => {
                result.map_err(|error| anyhow!("a sync failed: {error}"))?;
                self.store.synced(upto);
                self.syncing = false;
                while let Some((_, client)) =
                    self.unanswered.pop_front_if(|(at, _)| *at <= self.store.durable())
                {
                    // The client may have stopped already.
                    let _ = client.send(());
                }
            }
            Event::Done(Input::JobDone { id, result }) => {
                let start = Instant::now();
                self.store.job_done(id, result, &mut self.disk);
                self.add_job_time(start);
                if let Some(error) = self.store.failure() {
                    bail!("a job failed: {error}");
                }
            }
            Event::Write(batch, client) => {
                let at = self.apply(&batch)?;
                self.unanswered.push_back((at, client));
                self.sync_goal = at;
            }
            Event::Done(_) | Event::ClientsDone => bail!("unexpected event"),
        }
        self.start_jobs();
        self.sync();
        Ok(())
    }

    /// Handles the events that have arrived, without waiting for more.
    fn catch_up(&mut self) -> Result<()> {
        while let Ok(event) = self.events.try_recv() {
            self.handle(event)?;
        }
        Ok(())
    }

    fn wait_durable(&mut self, at: LogPosition) -> Result<()> {
        self.sync_goal = self.sync_goal.max(at);
        self.sync();
        while self.store.durable() < at {
            self.wait()?;
        }
        Ok(())
    }

    /// Handles events until all clients have finished. All writes that have arrived go to the log before the
    /// next sync starts.
    fn serve(&mut self) -> Result<()> {
        loop {
            let mut event = self.events.recv().context("the clients have stopped")?;
            loop {
                if matches!(event, Event::ClientsDone) {
                    return Ok(());
                }
                self.handle(event)?;
                match self.events.try_recv() {
                    Ok(next) => event = next,
                    Err(_) => break,
                }
            }
        }
    }
}

impl Engine for Kv {
    fn put(&mut self, key: &[u8], value: &[u8]) -> Result<()> {
        self.catch_up()?;
        let mut batch = std::mem::take(&mut self.batch);
        batch.clear();
        batch.put(key, value);
        self.apply(&batch)?;
        self.batch = batch;
        Ok(())
    }

    fn put_synced(&mut self, numbers: Range<u64>) -> Result<()> {
        let at = self.apply(&batch_of(numbers))?;
        self.wait_durable(at)
    }

    fn put_synced_by(&mut self, clients: u64, until: Instant) -> Result<u64> {
        let sender = self.sender.clone();
        thread::scope(|scope| {
            let clients = scope.spawn(move || {
                let written = by_threads(clients, until, |number| {
                    let (answer, durable) = mpsc::channel();
                    sender.send(Event::Write(batch_of(number..number + 1), answer))?;
                    durable.recv().context("a write was not answered")
                });
                sender.send(Event::ClientsDone)?;
                written
            });
            self.serve()?;
            clients.join().map_err(|_| anyhow!("the clients' thread has panicked"))?
        })
    }

    fn get(&mut self, key: &[u8], show: &mut dyn FnMut(&[u8])) -> Result<bool> {
        self.catch_up()?;
        let found = self.store.get(key, &self.disk);
        let found = found.map_err(|error| anyhow!("a read failed: {error:?}"))?;
        if let Some((value, _)) = &found {
            show(value);
        }
        Ok(found.is_some())
    }

    fn scan(&mut self, show: &mut dyn FnMut(&[u8], &[u8])) -> Result<()> {
        let mut scan = self.store.scan(&[], None, Direction::Forward);
        loop {
            let item = scan.next(&self.disk);
            match item.map_err(|error| anyhow!("a scan failed: {error:?}"))? {
                Some(item) => show(item.key, &item.value),
                None => return Ok(()),
            }
        }
    }

    fn settle(&mut self) -> Result<()> {
        self.wait_durable(self.store.end())?;
        while !self.store.is_settled() {
            self.wait()?;
        }
        Ok(())
    }

    fn compact(&mut self) -> Result<()> {
        self.store.compact_everything();
        self.start_jobs();
        self.settle()?;
        let levels =
            self.store.view().levels.iter().filter(|level| !level.tables.is_empty()).count();
        ensure!(levels <= 1, "a full compaction left {levels} levels instead of one");
        Ok(())
    }

    fn own_numbers(&mut self) -> Vec<(&'static str, f64)> {
        let view = self.store.view();
        let share = |part: u64, rest: u64| part as f64 / (part + rest).max(1) as f64;
        vec![
            ("false positives", share(view.filter.false_positives, view.filter.spared)),
            ("cache hits", share(view.cache.hits, view.cache.misses)),
            ("busy s", self.times.busy.as_secs_f64()),
            ("job s", self.times.jobs.as_secs_f64()),
            ("longest job us", self.times.longest_job.as_secs_f64() * 1e6),
            ("syncs", self.times.syncs as f64),
        ]
    }

    fn close(mut self: Box<Self>) -> Result<()> {
        // Like a node that stops, record in the log that everything is durable.
        self.wait_durable(self.store.end())?;
        let marked = self.store.mark_durable(&mut self.disk);
        if let Some(at) = marked.map_err(|error| anyhow!("cannot close: {error}"))? {
            self.wait_durable(at)?;
        }
        Ok(())
    }
}

fn batch_of(numbers: Range<u64>) -> Batch {
    let mut batch = Batch::default();
    for number in numbers {
        let (key, value) = entry(number);
        batch.put(key, value);
    }
    batch
}
