//! The recorder: a node's reports, events and slowest requests of the last hour, without keys, values or secrets.
//!
//! The records are in memory. A thread also appends them to [`files`], from which the next process reads them. That
//! thread measures the free space, too, because both may block on a bad disk. Nothing waits for it.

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
/// How often the free space is measured.
const SPACE_INTERVAL: Duration = Duration::from_secs(2);

/// What a node knew at one time.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(default)]
pub(crate) struct Record {
    /// Milliseconds since 1970, by the clocks of most members: a multiple of [`INTERVAL_MS`].
    pub(crate) at_ms: u64,
    /// In JSON, this and the report are left out if they are those of the previous record.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) topology: Option<Arc<Topology>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) report: Option<Arc<MemberReport>>,
    pub(crate) vitals: Vitals,
    /// What has happened since the previous record.
    pub(crate) events: Vec<RecordedEvent>,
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
    unwritten: SyncSender<Record>,
}

#[derive(Default)]
struct State {
    /// Each with the size of its JSON.
    records: VecDeque<(Record, usize)>,
    bytes: usize,
    events: Vec<(Instant, RecordedEvent)>,
    space: (u64, u64),
}

impl Recorder {
    /// Starts the thread. The caller must hold the lock of the data folder.
    pub(crate) fn start(folder: PathBuf) -> io::Result<Self> {
        let (unwritten, queue) = mpsc::sync_channel(16);
        let state = Arc::new(Mutex::new(State { space: space_at(&folder), ..State::default() }));
        let shared = Arc::clone(&state);
        thread::Builder::new()
            .name("kv-recorder".into())
            .spawn(move || keep_files(&folder, &queue, &shared))?;
        Ok(Self { state, unwritten })
    }

    /// Notes an event for the next record.
    pub(crate) fn event(&self, text: String, warns: bool) {
        let events = &mut lock(&self.state).events;
        if let Some((_, same)) = events.iter_mut().find(|(_, event)| event.text == text) {
            same.count += 1;
        } else if events.len() < if warns { EVENTS_MAX } else { EVENTS_MAX / 2 } {
            events.push((Instant::now(), RecordedEvent { text, warns, count: 1, ago_ms: 0 }));
        }
    }

    /// Adds a record, with the events since the last one.
    pub(crate) fn add(&self, mut record: Record) {
        let mut state = lock(&self.state);
        let dated = |(at, event): (Instant, _)| RecordedEvent {
            ago_ms: at.elapsed().as_millis() as u64,
            ..event
        };
        record.events = state.events.drain(..).map(dated).collect();
        // If the disk hangs, the record is only in memory.
        let _ = self.unwritten.try_send(record.clone());
        state.push(record);
    }

    /// The latest records after a time, in about `bytes_max` of JSON lines. [`Record::parse_all`] reads them.
    pub(crate) fn lines_after(&self, after_ms: u64, mut bytes_max: usize) -> Vec<u8> {
        let state = lock(&self.state);
        let recent = state.records.iter().rev().filter(|(record, _)| after_ms < record.at_ms);
        let fitting: Vec<_> = recent
            .take_while(|(_, bytes)| {
                bytes_max.checked_sub(*bytes).map(|left| bytes_max = left).is_some()
            })
            .collect();
        let mut previous = None;
        fitting
            .into_iter()
            .rev()
            .flat_map(|(record, _)| record.line_after(previous.replace(record)))
            .collect()
    }

    /// The free and the total bytes of the file system with the data folder; zeros if they are unknown.
    pub(crate) fn space(&self) -> (u64, u64) {
        lock(&self.state).space
    }
}

impl Record {
    /// Reads JSON lines. A damaged line is skipped, and so are those that may depend on it.
    pub(crate) fn parse_all(lines: &[u8]) -> impl Iterator<Item = Self> {
        let (mut topology, mut report) = (None, None);
        lines.split(|byte| *byte == b'\n').filter_map(move |line| {
            let earlier = (topology.take(), report.take());
            let record: Self = serde_json::from_slice(line).ok()?;
            (topology, report) = (record.topology.or(earlier.0), record.report.or(earlier.1));
            Some(Self {
                topology: Some(topology.clone()?),
                report: Some(report.clone()?),
                ..record
            })
        })
    }

    fn line_after(&self, previous: Option<&Self>) -> Vec<u8> {
        let mut short = self.clone();
        short.topology.take_if(|_| previous.is_some_and(|it| it.topology == self.topology));
        short.report.take_if(|_| previous.is_some_and(|it| it.report == self.report));
        let mut line = serde_json::to_vec(&short).expect("a record has a JSON form");
        line.push(b'\n');
        line
    }
}

impl State {
    fn push(&mut self, mut record: Record) {
        let previous = self.records.back().map(|(record, _)| record);
        // Equal parts share their memory.
        if let Some(previous) = previous.filter(|it| it.topology == record.topology) {
            record.topology.clone_from(&previous.topology);
        }
        if let Some(previous) = previous.filter(|it| it.report == record.report) {
            record.report.clone_from(&previous.report);
        }
        let bytes = record.line_after(previous).len();
        self.bytes += bytes;
        self.records.push_back((record, bytes));
        while RECORDS_MAX < self.records.len() || BYTES_MAX < self.bytes {
            self.bytes -= self.records.pop_front().map_or(0, |(_, bytes)| bytes);
        }
    }
}

/// The work of the thread.
fn keep_files(folder: &Path, queue: &Receiver<Record>, shared: &Mutex<State>) {
    let mut loaded = State::default();
    let mut files = Files::open(folder, |record| loaded.push(record));
    {
        let mut state = lock(shared);
        state.records.drain(..).for_each(|(record, _)| loaded.push(record));
        (state.records, state.bytes) = (loaded.records, loaded.bytes);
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

/// Like `df`, this leaves out the blocks that are reserved for others.
fn space_at(folder: &Path) -> (u64, u64) {
    rustix::fs::statvfs(folder).map_or((0, 0), |it| {
        let usable = it.f_blocks.saturating_sub(it.f_bfree).saturating_add(it.f_bavail);
        (it.f_bavail.saturating_mul(it.f_frsize), usable.saturating_mul(it.f_frsize))
    })
}
