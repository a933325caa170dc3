//! The recorder keeps a node's last hour, so that an operator can later see what led to an incident.
//!
//! Every five seconds, the node's monitor adds a [`Record`]: the state of the node, and the events and slowest requests
//! since the previous record. Records contain no keys, values or secrets. They are stored and sent as JSON, one per
//! line, and a line leaves out the large parts that have not changed since the line before.
//!
//! The records are in memory. A thread also appends them to [`files`], from which the next process reads them. The same
//! thread measures the free space, because both tasks may block on a bad disk. Nothing waits for that thread.

mod files;

use std::collections::VecDeque;
use std::path::{Path, PathBuf};
use std::sync::mpsc::{self, Receiver, RecvTimeoutError, SyncSender};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};
use std::{io, thread};

use kv_core::cluster::health::{MemberReport, Topology, Vitals};
use serde::{Deserialize, Serialize};
use utoipa::ToSchema;

use self::files::Files;
use super::meter::NotableRequest;
use crate::server::mutex::lock;

/// The time between two records.
pub(crate) const INTERVAL_MS: u64 = 5_000;

/// The number of records in an hour.
pub(crate) const RECORDS_MAX: usize = 720;

/// The most bytes of records in memory, as JSON, and in each file.
const BYTES_MAX: usize = 4 << 20;

/// The most different events in a record. Half of the room is kept for warnings.
const EVENTS_MAX: usize = 40;

/// The most records that wait to be written. Further ones stay only in memory.
const UNWRITTEN_MAX: usize = 16;

/// How often the free space is measured.
const SPACE_INTERVAL: Duration = Duration::from_secs(2);

/// What a node knew at one time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// Milliseconds since 1970, by the clocks of most members: a multiple of [`INTERVAL_MS`].
    pub(crate) at_ms: u64,
    /// The members of the cluster, and what they own. In JSON, `topology` and `report` are each left out if they equal
    /// those of the previous record. [`Record::parse_all`] fills them in again.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) topology: Option<Arc<Topology>>,
    /// What the node says about itself for `kv status`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) report: Option<Arc<MemberReport>>,
    /// The node's measurements, which change with every record.
    pub(crate) vitals: Vitals,
    /// What has happened since the previous record.
    pub(crate) events: Vec<RecordedEvent>,
    /// The slowest success, and the slowest request with each error, since the previous record.
    pub(crate) requests: Vec<NotableRequest>,
}

/// A line of a node's log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, ToSchema)]
pub(crate) struct RecordedEvent {
    pub(crate) text: String,
    /// Whether it is a warning or an error.
    pub(crate) warns: bool,
    /// How often it happened.
    pub(crate) count: u64,
    /// How many milliseconds before the record it first happened.
    #[serde(default)]
    pub(crate) ago_ms: u64,
}

/// The recorder of one node. Cheap to clone.
#[derive(Clone)]
pub(crate) struct Recorder {
    state: Arc<Mutex<State>>,
    /// The queue of the thread that writes the files.
    unwritten: SyncSender<Record>,
}

#[derive(Default)]
struct State {
    records: VecDeque<SizedRecord>,
    /// The sum of the records' sizes.
    bytes: usize,
    /// The events since the last record.
    events: Vec<NotedEvent>,
    space: DiskSpace,
}

/// A record with the size of its JSON line.
struct SizedRecord {
    record: Record,
    bytes: usize,
}

/// An event that waits for the next record.
struct NotedEvent {
    first_at: Instant,
    event: RecordedEvent,
}

/// The size of a file system, in bytes. Both numbers are zero if they are unknown.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct DiskSpace {
    pub(crate) free: u64,
    pub(crate) total: u64,
}

impl Recorder {
    /// Creates a recorder and starts its thread. The caller must hold the lock of the data folder.
    pub(crate) fn start(folder: PathBuf) -> io::Result<Self> {
        let (unwritten, queue) = mpsc::sync_channel(UNWRITTEN_MAX);
        let state = Arc::new(Mutex::new(State { space: space_at(&folder), ..State::default() }));
        let shared = Arc::clone(&state);
        thread::Builder::new()
            .name("kv-recorder".into())
            .spawn(move || write_records_and_measure_space(&folder, &queue, &shared))?;
        Ok(Self { state, unwritten })
    }

    /// Notes an event for the next record. A repeated text is only counted, and one beyond the limit is dropped.
    pub(crate) fn event(&self, text: String, warns: bool) {
        let events_max = if warns { EVENTS_MAX } else { EVENTS_MAX / 2 };
        let events = &mut lock(&self.state).events;
        if let Some(same) = events.iter_mut().find(|noted| noted.event.text == text) {
            same.event.count += 1;
        } else if events.len() < events_max {
            let event = RecordedEvent { text, warns, count: 1, ago_ms: 0 };
            events.push(NotedEvent { first_at: Instant::now(), event });
        }
    }

    /// Adds a record, with the events since the last one.
    pub(crate) fn add(&self, mut record: Record) {
        let mut state = lock(&self.state);
        let with_age = |noted: NotedEvent| RecordedEvent {
            ago_ms: noted.first_at.elapsed().as_millis() as u64,
            ..noted.event
        };
        record.events = state.events.drain(..).map(with_age).collect();

        // If the disk hangs, the thread's queue fills up, and the record then stays only in memory.
        let _ = self.unwritten.try_send(record.clone());
        state.push(record);
    }

    /// The newest records after `after_ms` that fit into about `bytes_max`, as JSON lines with the oldest first.
    /// [`Record::parse_all`] reads them.
    pub(crate) fn lines_after(&self, after_ms: u64, bytes_max: usize) -> Vec<u8> {
        let state = lock(&self.state);

        // Choose from the newest record backwards.
        let mut fitting = Vec::new();
        let mut bytes_left = bytes_max;
        for SizedRecord { record, bytes } in state.records.iter().rev() {
            if record.at_ms <= after_ms {
                continue;
            }
            if *bytes > bytes_left {
                break;
            }
            bytes_left -= bytes;
            fitting.push(record);
        }

        // The first line is written in full, because the reader lacks its predecessor. So `bytes_max` may be exceeded.
        let mut lines = Vec::new();
        let mut previous = None;
        for record in fitting.into_iter().rev() {
            lines.extend(record.line_after(previous));
            previous = Some(record);
        }
        lines
    }

    /// The space of the file system with the data folder, as last measured.
    pub(crate) fn space(&self) -> DiskSpace {
        lock(&self.state).space
    }
}

impl Record {
    /// Reads JSON lines. A damaged line is skipped, and so are those that may depend on it.
    pub(crate) fn parse_all(lines: &[u8]) -> impl Iterator<Item = Self> {
        // The topology and the report of the previous line. A damaged line leaves both unknown.
        let mut topology = None;
        let mut report = None;
        lines.split(|byte| *byte == b'\n').filter_map(move |line| {
            let earlier_topology = topology.take();
            let earlier_report = report.take();
            let record: Self = serde_json::from_slice(line).ok()?;

            topology = record.topology.or(earlier_topology);
            report = record.report.or(earlier_report);
            let depends_on_lost_line = topology.is_none() || report.is_none();
            if depends_on_lost_line {
                return None;
            }
            Some(Self { topology: topology.clone(), report: report.clone(), ..record })
        })
    }

    /// The JSON line of this record, without the topology and the report if the previous record has the same.
    fn line_after(&self, previous: Option<&Self>) -> Vec<u8> {
        let mut abridged = self.clone();
        if let Some(previous) = previous {
            if previous.topology == self.topology {
                abridged.topology = None;
            }
            if previous.report == self.report {
                abridged.report = None;
            }
        }

        let mut line = serde_json::to_vec(&abridged).expect("a record has a JSON form");
        line.push(b'\n');
        line
    }
}

impl State {
    /// Adds a record, and drops the oldest ones beyond the limits.
    fn push(&mut self, mut record: Record) {
        // If a large part equals that of the previous record, use the same `Arc`, so that it is in memory only once.
        let previous = self.records.back().map(|last| &last.record);
        if let Some(previous) = previous {
            if previous.topology == record.topology {
                record.topology.clone_from(&previous.topology);
            }
            if previous.report == record.report {
                record.report.clone_from(&previous.report);
            }
        }

        let bytes = record.line_after(previous).len();
        self.bytes += bytes;
        self.records.push_back(SizedRecord { record, bytes });

        while RECORDS_MAX < self.records.len() || BYTES_MAX < self.bytes {
            self.bytes -= self.records.pop_front().map_or(0, |oldest| oldest.bytes);
        }
    }
}

/// The work of the thread: loads the records of earlier processes, and then writes new ones and measures the space.
fn write_records_and_measure_space(folder: &Path, queue: &Receiver<Record>, shared: &Mutex<State>) {
    let mut loaded = State::default();
    let mut files = Files::open(folder, |record| loaded.push(record));

    // Records that were added meanwhile follow the loaded ones.
    {
        let mut state = lock(shared);
        for added in state.records.drain(..) {
            loaded.push(added.record);
        }
        state.records = loaded.records;
        state.bytes = loaded.bytes;
    }

    loop {
        match queue.recv_timeout(SPACE_INTERVAL) {
            Ok(record) => files.append(record),
            Err(RecvTimeoutError::Timeout) => {}
            Err(RecvTimeoutError::Disconnected) => return,
        }
        let space = space_at(folder);
        lock(shared).space = space;
    }
}

/// Measures the file system of a folder. Like `df`, this leaves out the free blocks that are reserved for root.
fn space_at(folder: &Path) -> DiskSpace {
    let Ok(stats) = rustix::fs::statvfs(folder) else { return DiskSpace::default() };
    let used_blocks = stats.f_blocks.saturating_sub(stats.f_bfree);
    let usable_blocks = used_blocks.saturating_add(stats.f_bavail);
    DiskSpace {
        free: stats.f_bavail.saturating_mul(stats.f_frsize),
        total: usable_blocks.saturating_mul(stats.f_frsize),
    }
}
