//! Journals: recordings of one node, from which everything that it did can be replayed.
//!
//! A node is deterministic. Its boot values, its inputs with their times, and the answers of its disk are
//! therefore a complete recording. The journal contains the answers instead of a copy of the disk, because
//! a node reads little of a large store, and because damage, full disks and failed reads then need no
//! special treatment. The results of jobs arrive as inputs. After each input, the journal contains a
//! rolling hash of everything that the node has written to its disk and sent to its shell so far. If a
//! replay behaves differently, [`replay()`] can therefore name the first input after which it did.
//!
//! A journal consists of a header and frames ([`frame`]). It begins when a node is opened, and ends with
//! the process; a restart begins a new one.
//!
//! Left out: where the shell stores the journal.

mod frame;
mod recording_disk;
mod replay;

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;
use core::cell::RefCell;

use serde::{Deserialize, Serialize};

pub use frame::is_journal;
pub use recording_disk::RecordingDisk;
pub use replay::{End, JournalError, Replayed, replay};

use kv_core::codec;
use kv_core::hash::Rolling;
use kv_core::io::{Boot, Input, Output};
use kv_core::model::id::FileId;
use kv_core::model::time::Now;
use kv_core::storage::disk::DiskError;
use kv_core::text::of_bytes;

use crate::BUILD;

/// Records the journal of one node, from its opening on.
///
/// For the opening, create the recorder; for each input, call [`Self::input`]. Then pass the node a disk that
/// is wrapped in [`RecordingDisk`], call [`Self::output`] for each output that the node returns, and finally
/// call [`Self::done`].
#[derive(Clone, Debug)]
pub struct Recorder {
    bytes: Vec<u8>,
    limit: u64,
    full: bool,
    hash: Rolling,
    step: Option<Step>,
    notes: RefCell<Notes>,
}

/// The size limit for journals that are kept, in bytes.
pub const BYTES_MAX: u64 = 64 * 1_024 * 1_024;

/// The frames after the first one, which contains the name of the build.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[expect(clippy::large_enum_variant, reason = "there is one at a time")]
enum Frame {
    /// The opening of the node, or an input.
    Step {
        step: Step,
        /// The answers of the disk during this step, in order.
        answers: Vec<Answer>,
        /// The rolling hash after this step.
        hash: u64,
    },
    /// The journal reached its size limit. Later inputs were not recorded.
    Full,
    /// The journal is complete.
    End,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Step {
    Open { boot: Boot, now: Now },
    Input { now: Now, input: Input },
}

/// The answer of a disk to one call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
enum Answer {
    Done,
    Bytes(Vec<u8>),
    Length(u64),
    Files(Vec<FileId>),
    Failed(DiskError),
    Cached(bool),
}

/// What was recorded during the current step.
#[derive(Clone, Debug, Default)]
struct Notes {
    answers: Vec<Answer>,
    /// The calls to the disk and the outputs, encoded for hashing.
    effects: Vec<u8>,
}

impl Recorder {
    /// Creates a recorder for a node that is about to be opened. The journal has at most `limit` bytes,
    /// including the frame that marks it as full, but it always contains a header.
    #[must_use]
    pub fn new(boot: Boot, now: Now, limit: u64) -> Self {
        let mut recorder = Self {
            bytes: frame::header(),
            limit,
            full: false,
            hash: Rolling::default(),
            step: Some(Step::Open { boot, now }),
            notes: RefCell::default(),
        };
        frame::append(&mut recorder.bytes, &codec::encode(BUILD));
        recorder
    }

    /// Call this before passing an input to the node.
    pub fn input(&mut self, now: Now, input: &Input) {
        if !self.full {
            self.step = Some(Step::Input { now, input: input.clone() });
        }
    }

    /// Records an output of the node.
    pub fn output(&mut self, output: &Output) {
        if self.step.is_some() {
            codec::encode_onto(output, &mut self.notes.get_mut().effects);
        }
    }

    /// Records that the node could not be opened, and why.
    pub fn refused(&mut self, reason: &str) {
        codec::encode_onto(reason, &mut self.notes.get_mut().effects);
    }

    /// Ends the current step. Call this when the node has no more outputs.
    pub fn done(&mut self) {
        let Some(step) = self.step.take() else { return };
        let Notes { answers, effects } = core::mem::take(self.notes.get_mut());
        self.hash.update(&effects);
        let frame = Frame::Step { step, answers, hash: self.hash.value() };
        let bytes = codec::encode(&frame);
        let full = codec::encode(&Frame::Full);
        let length = self.bytes.len() + 2 * frame::HEAD + bytes.len() + full.len();
        self.full = self.limit < length as u64;
        match self.full {
            true => frame::append(&mut self.bytes, &full),
            false => frame::append(&mut self.bytes, &bytes),
        }
    }

    /// The journal so far. Later steps only append to it.
    #[must_use]
    pub fn bytes(&self) -> &[u8] {
        &self.bytes
    }

    /// The journal with a final frame that marks it as complete, which distinguishes it from one that was
    /// cut off.
    #[must_use]
    pub fn ended(&self) -> Vec<u8> {
        let mut bytes = self.bytes.clone();
        if !self.full {
            frame::append(&mut bytes, &codec::encode(&Frame::End));
        }
        bytes
    }

    /// The rolling hash so far.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash.value()
    }

    /// Whether the journal has reached its size limit, so that nothing more is recorded.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.full
    }
}

/// Describes a step for people.
fn describe(step: &Step) -> String {
    match step {
        Step::Open { boot, .. } => format!("the opening of {}", of_bytes(boot.name.as_bytes())),
        Step::Input { input, .. } => match input {
            Input::Message(envelope) => format!("message {} from {}", envelope.id.0, envelope.from),
            Input::Frame(_) => String::from("a frame of messages"),
            Input::Request { id, .. } => format!("request {}", id.0),
            Input::Cancel { id } => format!("the cancellation of request {}", id.0),
            Input::Link { peer, up } => {
                let change = if *up { "coming up" } else { "going down" };
                format!("the link to {} {change}", of_bytes(peer.name.as_bytes()))
            }
            Input::Synced { .. } => String::from("the end of a sync"),
            Input::JobDone { id, .. } => format!("the end of job {}", id.0),
            Input::Prefetched { id, .. } => format!("the end of prefetch {}", id.0),
            Input::Timer => String::from("a deadline"),
            Input::ElectionTimeout(_) => String::from("a forced election timeout"),
            Input::Stopping => String::from("the request to stop"),
            Input::Unreachable { peer } => format!("a failed attempt to reach {peer}"),
            Input::Unsent(_) => String::from("a message that was not sent"),
            Input::Congested { peer, .. } | Input::Crowded { peer, .. } => {
                format!("a change of congestion on the link to {peer}")
            }
        },
    }
}
