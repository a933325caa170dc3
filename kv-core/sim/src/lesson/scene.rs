//! What the reader of a lesson sees in one frame, as plain data. `web/src/lessons/scene.ts` has the same types.

use alloc::string::String;
use alloc::sync::Arc;
use alloc::vec::Vec;

use serde::Serialize;

/// One frame of a lesson.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Scene {
    /// The text of the step.
    pub text: Text,
    /// The cluster and its clients.
    pub picture: Picture,
    /// The most important thing that has happened lately.
    pub sentence: String,
    /// What has happened in this step.
    pub marks: Vec<Mark>,
    /// The number of frames since the step began.
    pub frame: u32,
    /// Whether time passes without the reader doing anything.
    pub moving: bool,
    /// The simulated microseconds that pass in this frame.
    pub pace: u64,
}

/// The text of a step, with the names of nodes filled in.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Text {
    pub(super) title: String,
    pub(super) step: usize,
    pub(super) steps: usize,
    pub(super) phase: Phase,
    pub(super) introduction: Vec<String>,
    pub(super) question: String,
    pub(super) choices: Vec<String>,
    /// The choice that came true.
    pub happened: Option<usize>,
    pub(super) button: String,
    /// The node that the button crashes. A click on that node presses the button.
    pub(super) target: Option<u16>,
    pub(super) explanation: Vec<String>,
    pub(super) takeaway: String,
    /// Whether the reader has changed the run, so that the explanation may not fit it.
    pub changed: bool,
}

/// How far a step has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Phase {
    Asking,
    Playing,
    Done,
}

/// The cluster and its clients.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Picture {
    pub(super) servers: Vec<Server>,
    /// The clients, in the order in which the lesson has placed them.
    pub clients: Vec<Device>,
    pub(super) messages: Vec<Flight>,
    /// The directions of links that are cut.
    pub(super) cuts: Vec<(u16, u16)>,
    /// The nodes that confirmed the latest write, if quorums are drawn.
    pub(super) written: Vec<u16>,
    /// The nodes that answered the latest read, if quorums are drawn.
    pub(super) read: Vec<u16>,
    /// For each bucket of the Merkle trees that were last compared, whether it differed.
    pub(super) buckets: Vec<bool>,
    pub(super) sliders: Option<Sliders>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Server {
    pub(super) state: &'static str,
    pub(super) chips: Vec<Word>,
    pub(super) note: String,
    pub(super) leads: bool,
    /// How much of its timer is left, in thousandths.
    pub(super) timer: Option<u64>,
}

/// A client, and what it was told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Device {
    pub(super) name: String,
    pub(super) node: u16,
    pub(super) told: Option<Word>,
    pub(super) note: String,
    /// Its request or answer, and how far that is from the client, in thousandths of the way to the node.
    pub(super) message: Option<(Word, u32)>,
    /// What the reader may ask if its answer is old, refused, late or missing.
    pub question: Option<String>,
}

/// The answer to "Why?".
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Reason {
    /// What happened and why.
    pub sentence: String,
    /// The nodes that had a part in it.
    pub nodes: Vec<u16>,
    /// The links that had a part in it. The smaller node comes first.
    pub links: Vec<(u16, u16)>,
    /// The stage when it happened.
    pub picture: Picture,
    /// The simulated time of the picture, as sentences state it.
    pub(super) time: String,
    /// The index of its mark, if it has one.
    pub(super) mark: Option<usize>,
}

/// A message between two nodes.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Flight {
    pub(super) number: u64,
    pub(super) from: u16,
    pub(super) to: u16,
    pub(super) word: Word,
    /// How far it has come, in thousandths.
    pub(super) progress: u64,
    pub(super) lost: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Sliders {
    pub(super) replicas: u64,
    pub(super) read_quorum: u64,
    pub(super) write_quorum: u64,
    pub(super) latency_ms: u64,
}

/// Something that happened in a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub struct Mark {
    pub(super) frame: u32,
    pub(super) label: Word,
    /// What happened, in the past tense, so that it stays true.
    pub sentence: String,
    #[serde(skip)]
    pub(super) reason: Arc<Reason>,
    /// The index of the action that it stands for, if any.
    #[serde(skip)]
    pub(super) action: Option<usize>,
}

/// A word or two on the stage.
#[derive(Clone, Debug, PartialEq, Eq, Serialize)]
pub(super) struct Word {
    pub(super) text: String,
    pub(super) tone: Tone,
}

/// What the colour of a word means.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Tone {
    Plain,
    /// The newest value, or a success.
    New,
    /// A value that a later write has replaced.
    Old,
    Failed,
}

impl Tone {
    pub(super) fn word(self, text: impl Into<String>) -> Word {
        Word { text: text.into(), tone: self }
    }

    pub(super) fn is_wrong(self) -> bool {
        matches!(self, Self::Old | Self::Failed)
    }
}
