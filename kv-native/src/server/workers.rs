//! The worker threads of a node: one syncs the log, one does short jobs, one does long ones, and a pool reads blocks.
//!
//! The node must never wait for the disk, so the driver passes all slow work to these threads through channels. They
//! report the results as inputs for the node, and end when the driver drops its side.
//!
//! A *job* writes tables of the store. A short one, such as flushing recent writes to a table, must not wait for a long
//! one, such as merging tables, or writes would pile up in memory. A *prefetch* reads a block that a request is about
//! to need. A failed sync is reported once and never retried.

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
    short_jobs: Sender<QueuedJob>,
    long_jobs: Sender<QueuedJob>,
}

/// A job on its way to a thread.
struct QueuedJob {
    id: JobId,
    job: Job,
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
        let syncs = start_sync_thread(disk, report.clone())?;
        let short_jobs = start_job_thread("kv-jobs", disk.for_jobs(), report.clone())?;
        let long_jobs = start_job_thread("kv-long-jobs", disk.for_jobs(), report)?;
        Ok(Self { syncs, short_jobs, long_jobs })
    }

    /// Asks the sync thread to make the log durable up to a position, and returns at once.
    pub fn sync(&self, upto: LogPosition) {
        // The thread keeps running after a failed sync, so sending fails only while the process ends.
        let _ = self.syncs.send(upto);
    }

    /// Runs a job on the thread for its kind.
    pub fn job(&self, id: JobId, job: Job) {
        let jobs = if job.is_long() { &self.long_jobs } else { &self.short_jobs };
        let _ = jobs.send(QueuedJob { id, job });
    }
}

/// Reads blocks on the runtime's pool for blocking work. If all threads of the pool are busy, it starts another one.
pub(crate) struct Readers(Arc<RunPrefetch>);

/// Carries out a prefetch into a buffer, and reports the result.
type RunPrefetch = dyn Fn(PrefetchId, Prefetch, Vec<u8>) + Send + Sync;

impl Readers {
    /// Creates the readers. `report` is the same as for [`Workers::start`].
    pub(crate) fn new(
        disk: &FileDisk,
        report: impl Fn(Input) -> bool + Send + Sync + 'static,
    ) -> Self {
        let disk = disk.for_prefetches();
        Self(Arc::new(move |id, prefetch, buffer| {
            let (file, offset, length) = prefetch.range();
            let bytes = disk.read_into(file, offset, length, buffer).ok().map(Bytes::from);
            report(Input::Prefetched { id, bytes });
        }))
    }

    /// Starts a read in the background.
    pub(crate) fn read(&self, id: PrefetchId, prefetch: Prefetch) {
        // The buffer is allocated here, and not in the pool, because of how the allocator works. Memory that one thread
        // allocates and another frees is reused only after the first has made a hundred further allocations. So each
        // thread of the pool would keep a hundred buffers.
        let (_file, _offset, length) = prefetch.range();
        let buffer = Vec::with_capacity(length as usize);

        let run = Arc::clone(&self.0);
        tokio::task::spawn_blocking(move || run(id, prefetch, buffer));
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

/// Starts the thread that syncs the log.
fn start_sync_thread(
    disk: &FileDisk,
    report: impl Fn(Input) -> bool + Send + 'static,
) -> io::Result<Sender<LogPosition>> {
    let (syncs, requests) = mpsc::channel();
    let mut log = disk.log_sync();
    let mut file_check = disk.file_check();
    thread::Builder::new().name("kv-sync".into()).spawn(move || {
        for requested in requests {
            let synced = catch_panic(|| log.sync(requested));
            // A sync may cover more than was requested.
            let upto = *synced.as_ref().unwrap_or(&requested);
            // If somebody has deleted or moved a file of the node, this waits until the file is back. The report
            // waits too, so the node acknowledges no write meanwhile.
            file_check.await_files(upto.segment);

            let node_runs = report(Input::Synced { upto, result: synced.map(drop) });
            if !node_runs {
                break;
            }
            // This may wait for the file system, so it comes after the report.
            log.prepare_next_segment(upto);
        }
    })?;
    Ok(syncs)
}

/// Starts a thread that runs one job at a time.
fn start_job_thread(
    name: &str,
    mut disk: FileDisk,
    report: impl Fn(Input) -> bool + Send + 'static,
) -> io::Result<Sender<QueuedJob>> {
    let (jobs, requests) = mpsc::channel();
    thread::Builder::new().name(name.into()).spawn(move || {
        for QueuedJob { id, job } in requests {
            let result = catch_panic(|| job.run(&mut disk));
            // The memtable of a flush is large. It is freed here, so that the node does not have to.
            drop(job);
            let node_runs = report(Input::JobDone { id, result });
            if !node_runs {
                break;
            }
        }
    })?;
    Ok(jobs)
}
