//! What the reader of the web page sees, as plain data. The TypeScript types of the page are generated from this file.
//!
//! A lesson is a script with several *steps*, each of which plays a simulated cluster frame by frame. A [`Scene`] has
//! what is drawn in one frame, and an [`Overview`] what changes less often. The comments use these terms:
//!
//! - The *stage* is the drawing of the cluster. An *act* is something that the reader or the script does to the
//!   cluster.
//! - A *twin* is a copy of the run that gets the same commands under another setting, and is drawn beside the original.
//! - A *rule* is a safety rule of the core, such as pre-vote, which a simulation can switch off.
//! - A *branch* is one version of the run. A reader who rewinds and acts differently may begin another.
//! - A *demo* is a script with a recorded run and captions.
//! - A *mark* is an event on the timeline, such as a crash or an answer to a client.
//! - A *slider* lets the reader change a setting, and a *view* is a diagram of one mechanism, such as the Raft log.

mod picture;
mod sample;

use kv_sim::ActionRefused;
use serde::{Deserialize, Serialize};
use tsify::Tsify;

pub use self::picture::{
    ClientRequest, Device, Dot, DotKind, Flight, Icon, Line, Picture, Server, Slots, State, Stats,
    Verdict,
};
pub use self::sample::Sample;
use crate::claim::Claim;

/// Everything that the page draws in one frame.
#[derive(Debug, PartialEq, Serialize, Tsify)]
pub struct Scene {
    /// The text of the step.
    pub text: Text,
    /// The cluster and its clients.
    pub picture: Picture,
    /// The same run with one setting changed or with all rules, if there is a twin.
    pub twin: Option<Comparison>,
    /// A caption such as "Without pre-vote", if any rule of the core is off.
    pub without: Option<String>,
    /// The latest act, and what has come of it.
    pub sentence: Vec<Word>,
    /// The slider that the reader has last held in place, with its value, such as "N = 3".
    pub held: Option<String>,
    /// The value that a client saves next. `None` if the script has other uses for the key.
    pub value: Option<String>,
    /// How many marks, or events on the timeline, there have been up to this frame.
    pub marks: u32,
    /// What the reader could try next, while no script is playing.
    pub offer: Option<Offer>,
    /// The number of frames since the step began.
    pub frame: u32,
    /// The last frame that has been played.
    pub length: u32,
    /// Whether time passes without the reader doing anything.
    pub moving: bool,
    /// The simulated microseconds that pass in this frame.
    pub pace: u64,
    /// The simulated time, in microseconds.
    pub now_us: u64,
    /// The hash of the run so far, in hexadecimal.
    pub hash: String,
}

/// The text of a step, with the names of nodes filled in.
#[derive(Debug, PartialEq, Serialize, Tsify)]
pub struct Text {
    /// The title of the lesson.
    pub title: String,
    /// The number of the step, counted from 0.
    pub step: usize,
    /// The number of steps.
    pub steps: usize,
    /// How far the step has come.
    pub phase: Phase,
    /// The paragraphs before the question.
    pub introduction: Vec<String>,
    /// What the reader should guess; empty if the step asks nothing.
    pub question: String,
    /// The answers to choose from.
    pub choices: Vec<String>,
    /// The index of the choice that came true.
    pub happened: Option<usize>,
    /// The label of the button.
    pub button: String,
    /// The node that the button crashes. The page invites the reader to click it.
    pub target: Option<u16>,
    /// What the reader could try now; may be empty.
    pub advice: String,
    /// The paragraphs that explain the outcome. Empty until then, and if the reader has changed the run.
    pub explanation: Vec<String>,
    /// The conclusion. Empty whenever the explanation is withheld.
    pub takeaway: String,
    /// Where to read on. Only the end of the last step has this.
    pub references: Option<References>,
    /// Whether the reader has changed the run.
    pub changed: bool,
    /// The names of the sliders below the stage.
    pub sliders: Vec<String>,
    /// The diagram that the step shows, and the node that it is about.
    pub view: Option<(View, u16)>,
    /// Whether that view gets more room than the stage.
    pub diagram_first: bool,
    /// Whether the servers say nothing, and are drawn only in outline.
    pub outline: bool,
    /// Whether the storage view shows a Bloom filter without a click on it.
    pub filters: bool,
}

/// What connects a lesson to books, to the code and to real nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Tsify)]
pub struct References {
    /// What the field calls the lesson's subjects, the main one first.
    pub terms: Vec<String>,
    /// The paragraphs with which its section of the book begins.
    pub about: Vec<String>,
    /// How kv differs from the textbook; may be empty.
    pub unlike: String,
    /// The number of the matching chapter of *Designing Data-Intensive Applications*, and a heading in it.
    pub textbook: Option<(u8, String)>,
    /// Citations, each with its `https` address or an empty text.
    pub papers: Vec<(String, String)>,
    /// Paths of files in kv's source.
    pub sources: Vec<String>,
    /// Shell commands, each with some lines of its output.
    pub commands: Vec<(String, Vec<String>)>,
}

/// How far a step has come.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Phase {
    /// The step waits for its button.
    Asking,
    /// The step's commands are being carried out.
    Playing,
    /// The step has ended.
    Done,
    /// The step has no script. Time passes for ever.
    Free,
}

/// A twin beside its original. Each pair has the original first.
#[derive(Debug, PartialEq, Serialize, Tsify)]
pub struct Comparison {
    /// The twin's cluster.
    pub picture: Picture,
    /// The two values of the setting, such as "R = 2".
    pub settings: (String, String),
    /// What the twin says.
    pub sentence: Vec<Word>,
}

/// A button that carries out a command.
#[derive(Clone, Debug, PartialEq, Serialize, Tsify)]
pub struct Offer {
    /// The text on the button.
    pub label: String,
    /// What the command does, and what to look for; empty if the label says all.
    pub help: &'static str,
    /// The command.
    pub command: String,
}

/// What changes less often than the picture: the timeline and the sliders.
#[derive(Debug, PartialEq, Serialize, Tsify)]
pub struct Overview {
    /// What has happened on this branch, also after the current frame.
    pub marks: Vec<Mark>,
    /// The acts on this branch, for the charts. They reach further back than the marks.
    pub acts: Vec<Act>,
    /// The data of the charts: each of the latest seconds, and longer periods before them.
    pub samples: Vec<Sample>,
    /// The data of the twin's charts.
    pub twin_samples: Vec<Sample>,
    /// The last five seconds before the current frame.
    pub recent: Sample,
    /// The last five seconds of the twin, if there is one.
    pub twin_recent: Option<Sample>,
    /// All sliders, with their current values.
    pub sliders: Vec<Slider>,
    /// The sliders that matter most to the keyspace that is shown.
    pub cards: Vec<Card>,
    /// The latest lines of the command line.
    pub printed: Vec<Printed>,
    /// Whether a command has yet to end.
    pub is_command_running: bool,
    /// The faults of a clock or a disk: the name, the label and the help of each.
    pub faults: Vec<[&'static str; 3]>,
    /// The keyspace that is shown.
    #[tsify(type = "'eventual' | 'causal' | 'strong'")]
    pub keyspace: &'static str,
    /// The first key that is shown.
    pub key: String,
    /// The first frame and the last one of each branch.
    pub branches: Vec<(u32, u32)>,
    /// The index of the branch that is shown.
    pub branch: usize,
    /// Whether the script has a recorded run for this step.
    pub is_recorded: bool,
    /// The captions of that run, in order.
    pub captions: Vec<Caption>,
    /// How many captions come before the reader's first change, and so still describe the run.
    pub true_captions: usize,
}

/// What an author adds to a run to make it a demo.
#[derive(Deserialize, Tsify)]
pub struct Words {
    /// The title of the script.
    pub title: String,
    /// The captions, in order.
    pub captions: Vec<Caption>,
}

/// What the author of a demo says at one moment.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, Tsify)]
pub struct Caption {
    /// The frame at which the caption appears.
    pub frame: u32,
    /// The text, with Markdown's bold and links.
    pub text: String,
    /// The diagram that opens with the caption.
    #[serde(default)]
    #[tsify(optional)]
    pub view: CaptionView,
}

/// What becomes of the diagram when a caption appears.
#[derive(Clone, Copy, Debug, Default, PartialEq, Serialize, Deserialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum CaptionView {
    /// The diagram stays as it is.
    #[default]
    Unchanged,
    /// No diagram is shown.
    Closed,
    /// This diagram is shown.
    Open(Focus),
}

/// Something that happened in a step.
#[derive(Clone, Debug, PartialEq, Serialize, Tsify)]
pub struct Mark {
    /// How many marks came before this one.
    pub number: u32,
    /// The frame in which it happened.
    pub frame: u32,
    /// The sentence that describes what happened.
    pub sentence: Word,
    /// The facts behind the sentence, which the page does not need.
    #[serde(skip)]
    pub claim: Claim,
}

/// Something that the reader or the script did, as the charts mark it.
#[derive(Clone, Debug, PartialEq, Serialize, Tsify)]
pub struct Act {
    /// The frame of the act.
    pub frame: u32,
    /// A few words, such as "n4 crashed" or "W = 1".
    pub label: String,
}

/// Some sliders that belong together, with what they do now.
#[derive(Debug, PartialEq, Serialize, Tsify)]
pub struct Card {
    /// The heading of the card.
    pub title: &'static str,
    /// The names of the card's sliders.
    pub sliders: Vec<&'static str>,
    /// One line of measurements.
    pub effect: Word,
    /// The diagram that shows the mechanism behind the sliders.
    pub view: Option<View>,
    /// A fault that makes the sliders matter.
    pub offer: Option<Offer>,
}

/// How a command of the command line is written.
#[derive(Debug, Serialize, Tsify)]
pub struct Spelling {
    /// The word after `kv`.
    pub name: &'static str,
    /// Other words that mean the same.
    #[tsify(type = "string[]")]
    pub aliases: &'static [&'static str],
    /// The names of the command's options, without their two hyphens.
    #[tsify(type = "string[]")]
    pub options: &'static [&'static str],
}

/// A line of the command line.
#[derive(Clone, Debug, PartialEq, Serialize, Tsify)]
pub struct Printed {
    /// Who has printed the line.
    pub kind: PrintedKind,
    /// The text of the line, which may come from a reader or a link.
    pub text: String,
}

/// Where a line of the command line comes from.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum PrintedKind {
    /// The reader typed the line.
    Command,
    /// The program `kv` prints the line on standard output.
    Output,
    /// The program prints the line on standard error.
    Error,
    /// Only the playground prints the line.
    Remark,
}

/// A setting of the cluster, its network or its clients.
#[derive(Debug, PartialEq, Serialize, Tsify)]
pub struct Slider {
    /// The slider's name in commands.
    pub name: String,
    /// The slider's name for people.
    pub label: String,
    /// The heading under which the slider is listed.
    pub topic: &'static str,
    /// What the slider does.
    pub help: &'static str,
    /// The values that can be chosen unless there is an obstacle, ascending, each with its text.
    pub values: Vec<(u64, String)>,
    /// The position of the current value among them.
    pub position: usize,
    /// How many values at the low end of the scale are ruled out by other settings. The page leaves room for these
    /// values, so that the slider's handle does not jump when they come and go.
    pub refused_below: usize,
    /// How many values at the high end are ruled out.
    pub refused_above: usize,
    /// Why no other value can be chosen now; empty if one can.
    pub obstacle: String,
    /// For a rule of the core: what a reader can do to make it matter.
    pub rule_hint: Option<&'static str>,
}

/// A word or two on the stage.
#[derive(Clone, Debug, PartialEq, Serialize, Tsify)]
pub struct Word {
    /// The text, which may come from a reader or a link.
    pub text: String,
    /// What its colour means.
    pub tone: Tone,
}

/// What the colour of a word means.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Tone {
    /// The colour has no meaning.
    Plain,
    /// A heartbeat, or its answer.
    Routine,
    /// The newest value, or a success.
    New,
    /// A value that a later write has replaced.
    Old,
    /// A request that failed, or a fault.
    Failed,
}

impl Tone {
    pub(crate) fn word(self, text: impl Into<String>) -> Word {
        Word { text: text.into(), tone: self }
    }

    /// Whether the colour shows a problem: an outdated value or a failure.
    pub(crate) fn is_wrong(self) -> bool {
        matches!(self, Self::Old | Self::Failed)
    }
}

/// Which diagram the reader looks at, and which part of it.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, Tsify)]
pub struct Focus {
    /// The kind of diagram.
    pub view: View,
    /// The node whose storage or Merkle trees are shown.
    pub node: u16,
    /// The node whose Merkle trees are compared with those of `node`; by default, one that differs. In the
    /// gossip view, the node whose heartbeats are followed.
    #[tsify(optional)]
    pub peer: Option<u16>,
    /// The partition that is opened in these trees; by default, one that differs.
    #[tsify(optional)]
    pub partition: Option<u16>,
    /// The bucket that is opened in that partition; by default, one that differs.
    #[tsify(optional)]
    pub bucket: Option<u16>,
}

/// A kind of diagram.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize, Tsify)]
#[serde(rename_all = "snake_case")]
#[expect(missing_docs, reason = "each is described in `Diagram`")]
pub enum View {
    Log,
    SpaceTime,
    Versions,
    Storage,
    Ring,
    Merkle,
    Gossip,
    Leases,
}

impl View {
    const ALL: [Self; 8] = [
        Self::Log,
        Self::SpaceTime,
        Self::Versions,
        Self::Storage,
        Self::Ring,
        Self::Merkle,
        Self::Gossip,
        Self::Leases,
    ];

    pub(crate) fn parse(name: &str) -> Result<Self, ActionRefused> {
        let found = Self::ALL.into_iter().find(|view| view.name() == name);
        found.ok_or_else(|| ActionRefused(format!("there is no view named {name}")))
    }

    /// The name of the view in scripts.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Self::Log => "log",
            Self::SpaceTime => "space_time",
            Self::Versions => "versions",
            Self::Storage => "storage",
            Self::Ring => "ring",
            Self::Merkle => "merkle",
            Self::Gossip => "gossip",
            Self::Leases => "leases",
        }
    }
}
