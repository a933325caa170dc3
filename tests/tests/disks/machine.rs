//! The real disk and the simulated one behind a common trait, with crashes.

use kv_core::model::id::LogPosition;
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::disk::{DiskError, JobDisk};
use kv_native::server::disk::{FileDisk, LogSync};

/// A machine with a disk.
pub(crate) trait Machine {
    type Disk: JobDisk;

    /// The disk as the node uses it.
    fn disk(&mut self) -> &mut Self::Disk;

    /// The disk as background jobs use it.
    fn job_disk(&mut self) -> &mut Self::Disk;

    /// Syncs the log, as the shell does for the node.
    fn sync_log(&mut self, upto: LogPosition) -> Result<(), DiskError>;

    /// Simulates a crash, and opens the files again.
    fn crash(&mut self);
}

impl Machine for MemoryDisk {
    type Disk = Self;

    fn disk(&mut self) -> &mut Self {
        self
    }

    fn job_disk(&mut self) -> &mut Self {
        self
    }

    fn sync_log(&mut self, upto: LogPosition) -> Result<(), DiskError> {
        self.sync_log(upto)
    }

    fn crash(&mut self) {
        self.crash(&mut Rng::new(self.operations()));
    }
}

/// A process with a real disk in a temporary folder.
pub(crate) struct Process {
    /// `None` only during a crash.
    handles: Option<Handles>,
    folder: tempfile::TempDir,
}

struct Handles {
    node: FileDisk,
    job: FileDisk,
    sync: LogSync,
}

impl Process {
    pub(crate) fn new() -> Self {
        let mut process = Self { handles: None, folder: tempfile::tempdir().unwrap() };
        process.crash();
        process
    }

    fn handles(&mut self) -> &mut Handles {
        self.handles.as_mut().expect("the process is running")
    }
}

impl Machine for Process {
    type Disk = FileDisk;

    fn disk(&mut self) -> &mut FileDisk {
        &mut self.handles().node
    }

    fn job_disk(&mut self) -> &mut FileDisk {
        &mut self.handles().job
    }

    fn sync_log(&mut self, upto: LogPosition) -> Result<(), DiskError> {
        self.handles().sync.sync(upto).map(drop)
    }

    fn crash(&mut self) {
        // Only one process can use the folder, so close it first.
        self.handles = None;
        let node = FileDisk::open(self.folder.path()).unwrap();
        self.handles = Some(Handles { job: node.another(), sync: node.log_sync(), node });
    }
}
