//! The worker threads of a node: one syncs the log, one does short jobs, one does long ones, and a pool reads blocks.
//!
//! A flush must not wait for a compaction, or writes would pile up in memory. The threads receive their
//! work through channels, and report the results to the driver as inputs. They end when the driver drops
//! its side. A failed sync is reported once and never retried.

use std::panic::{self, AssertUnwindSafe};
use std::sync::Arc;
use std::sync::mpsc::{self, Sender};
use std::{io, thread};

use bytes::Bytes;
use kv_core::io::Input;
use kv_core::model::id::{JobId, LogPosition, PrefetchId};
use kv_core::storage::disk::DiskError;
use kv_core::storage::{Job, Prefetch};

use super::disk::FileDisk;

/// The driver's side of the worker threads.
#[derive(Debug)]
pub struct Workers {
    syncs: Sender<LogPosition>,
    short_jobs: Sender<(JobId, Job)>,
    long_jobs: Sender<(JobId, Job)>,
}

impl Workers {
    /// Starts the threads. `report` passes results to the node, and returns whether it still runs.
    ///
    /// # Errors
    ///
    /// If the operating system cannot start a thread.
    pub fn start(
        disk: &FileDisk,
        report: impl Fn(Input) -> bool + Clone + Send + 'static,
    ) -> io::Result<Self> {
        let (syncs, requested) = mpsc::channel();
        let (mut log, mut check) = (disk.log_sync(), disk.file_check());
        let report_sync = report.clone();
        thread::Builder::new().name("kv-sync".into()).spawn(move || {
            for upto in requested {
                let synced = catch_panic(|| log.sync(upto));
                let upto = *synced.as_ref().unwrap_or(&upto);
                check.await_files(upto.segment);
                if !report_sync(Input::Synced { upto, result: synced.map(drop) }) {
                    break;
                }
                log.prepare_next_segment(upto);
            }
        })?;
        let short_jobs = worker("kv-jobs", disk.for_jobs(), report.clone())?;
        let long_jobs = worker("kv-long-jobs", disk.for_jobs(), report)?;
        Ok(Self { syncs, short_jobs, long_jobs })
    }

    /// Makes the log durable up to a position. The thread keeps running after a failed sync, so sending
    /// fails only while the process ends.
    pub fn sync(&self, upto: LogPosition) {
        let _ = self.syncs.send(upto);
    }

    /// Runs a job on the thread for its kind.
    pub fn job(&self, id: JobId, job: Job) {
        let jobs = if job.is_long() { &self.long_jobs } else { &self.short_jobs };
        let _ = jobs.send((id, job));
    }
}

/// Reads blocks on the runtime's pool for blocking work, which starts a thread for each read that would have to wait.
pub(crate) struct Readers(Arc<Read>);

type Read = dyn Fn(PrefetchId, Prefetch, Vec<u8>) + Send + Sync;

impl Readers {
    /// `report` is the same as for [`Workers::start`].
    pub(crate) fn new(
        disk: &FileDisk,
        report: impl Fn(Input) -> bool + Send + Sync + 'static,
    ) -> Self {
        let disk = disk.for_prefetches();
        Self(Arc::new(move |id, read, buffer| {
            let (file, offset, length) = read.range();
            let bytes = disk.read_into(file, offset, length, buffer).ok().map(Bytes::from);
            report(Input::Prefetched { id, bytes });
        }))
    }

    pub(crate) fn read(&self, id: PrefetchId, read: Prefetch) {
        // The allocator takes back what another thread has freed only after a hundred further allocations of the thread
        // that made it. So each thread of the pool would keep a hundred buffers.
        let buffer = Vec::with_capacity(read.range().2 as usize);
        let run = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || run(id, read, buffer));
    }
}

/// Turns a panic into an error. The work may be half done, so the node must stop.
fn catch_panic<T>(work: impl FnOnce() -> Result<T, DiskError>) -> Result<T, DiskError> {
    panic::catch_unwind(AssertUnwindSafe(work)).unwrap_or_else(|_| {
        Err(DiskError::Io(String::from(
            "the code that writes to the disk panicked; this is a bug in kv",
        )))
    })
}

/// Starts a thread that runs one job at a time.
fn worker(
    name: &str,
    mut disk: FileDisk,
    report: impl Fn(Input) -> bool + Send + 'static,
) -> io::Result<Sender<(JobId, Job)>> {
    let (jobs, requested) = mpsc::channel::<(JobId, Job)>();
    thread::Builder::new().name(name.into()).spawn(move || {
        for (id, job) in requested {
            let result = catch_panic(|| job.run(&mut disk));
            // The memtable of a flush is large. It is freed here, so that the node does not have to.
            drop(job);
            if !report(Input::JobDone { id, result }) {
                break;
            }
        }
    })?;
    Ok(jobs)
}
