//! Lessons: text files that ask a question, and let a simulated cluster answer it. This file parses them, and a
//! [`crate::Tape`] plays them. It also generates the scripts of the *playground*, where the reader experiments freely.
//!
//! A lesson is a `title` and a list of *steps*. Each line begins with a keyword (see `docs/lessons.md`):
//!
//! ```text
//! cluster nodes=3                 commands before `do` prepare the step unseen
//! ask Will the write succeed?     a question
//! = Yes | told phone saved        the right answer, with the condition that proves it; `-` marks a wrong one
//! do Save eggs                    the label of the button
//! phone: save eggs                commands after `do` play when the button is pressed
//! take Two copies suffice.        the conclusion, which ends the step; `lab` ends a step that runs for ever
//! ```
//!
//! Two more keywords are common: `say` adds text for the reader, and `try` suggests an experiment.

mod draft;
mod recorded;

use std::{fmt, mem};

use kv_core::model::Keyspace;
use kv_sim::ActionRefused;
use kv_sim::action::command::number;
use kv_sim::config::refuse;

pub use self::draft::draft;
pub(crate) use self::recorded::{Recorded, caption_lines, cue_line};
use super::variable::Variables;
use crate::scene::References;
use crate::words::first_word;

/// The keywords of the lines that describe a lesson as a whole for the book, such as its index terms and sources.
const REFERENCE_KEYWORDS: [&str; 8] =
    ["term", "about", "unlike", "textbook", "paper", "source", "$", ">"];

/// How many copies of each key the playground keeps, if it has enough nodes.
const USUAL_REPLICAS: u16 = 3;
const RAFT_REPLICAS: u16 = 5;

/// The most nodes of a ring that begins with [`RING_PAST`]. Its wait grows with the square of their number.
const RING_PAST_NODES_MAX: u16 = 30;

/// Gives the vectors of the two hot keys the pairs of six former servers, as in a cluster that has run for years.
///
/// A new cluster has one pair for each owner, and the threshold cannot go that low. With nine pairs, the slider has
/// something to prune. A threshold of ten is reached by the experiment that replaces disks, and only a vector that has
/// reached the threshold makes its owners find out which pairs they may prune.
const RING_PAST: &str = "slide clock_threshold 10
temporarily slide anti_entropy_interval_ms 100
show k1 k2
inherit 6
hurry until loaded
hurry until not tombstone any
show k2
hurry until not tombstone any
undo
";

/// What differs between the tabs of the playground.
struct Tab {
    title: &'static str,
    /// The diagram with which the tab opens.
    view: &'static str,
    /// What else the stage draws, as arguments of the command `with`.
    extras: &'static str,
}

/// The script of a tab of the playground: a whole cluster with several hundred keys and steady traffic.
///
/// Half of all requests go to two hot keys. Otherwise, a read would hardly ever meet a write that is still under way.
/// The servers have a small memory budget, because one browser tab holds all of them, and also the copies of the
/// cluster that it keeps for rewinding.
#[must_use]
pub fn playground(keyspace: Keyspace, nodes: u16, seed: u64) -> String {
    let Tab { title, view, extras } = match keyspace {
        Keyspace::Eventual => {
            Tab { title: "Dynamo ring", view: "ring", extras: "hints suspicions" }
        }
        Keyspace::Causal => Tab { title: "Causal shards", view: "ring", extras: "suspicions" },
        Keyspace::Strong => Tab { title: "Raft", view: "log", extras: "elections" },
    };

    let is_raft = keyspace == Keyspace::Strong;
    let replicas = nodes.min(if is_raft { RAFT_REPLICAS } else { USUAL_REPLICAS });
    let quorum = replicas / 2 + 1;
    // At least two partitions for each node, rounded up to a power of two.
    let partitions_wanted = 2 * nodes.min(1_000);
    let partitions = partitions_wanted.next_power_of_two().max(32);

    // A node of `eventual` needs room to keep a hint, a write for an unreachable owner, about each key.
    let memory_mib = if keyspace == Keyspace::Eventual { 16 } else { 4 };
    // A client waits for each answer before its next request. Raft's answers take longest, so it needs more clients.
    let clients = if is_raft { 200 } else { 100 };
    let per_second = if is_raft { 20 } else { 50 };

    // Each client of Raft first opens a session, which takes an entry in the log. Two seconds of fast traffic get that
    // done, so that the diagram of the log begins with ordinary writes.
    let sessions = if is_raft { "workload per_second=200\nrun 2s\n" } else { "" };

    // The shards of `causal` get one node for each copy.
    let shards = nodes / USUAL_REPLICAS;
    let sharding = if keyspace == Keyspace::Causal && shards >= 2 {
        format!("slide shards {shards}\nhurry until settled\n")
    } else {
        String::new()
    };

    let has_past = keyspace == Keyspace::Eventual && nodes <= RING_PAST_NODES_MAX;
    let past = if has_past { RING_PAST } else { "" };

    // `begin` starts the cluster, and `hurry until` skips the time until a condition holds. `load all` writes each key
    // once. `mix` and `workload` set up the steady traffic.
    format!(
        "title {title}
begin nodes={nodes} seed={seed} partitions={partitions} latency=25ms..75ms clients={clients} keys=600 \
replicas={replicas} read_quorum={quorum} write_quorum={quorum}
memory mib={memory_mib}
hurry until ready
{past}show {keyspace} tea
with cluster {extras}
view {view}
{sharding}load all
hurry until loaded
mix hot=2 share=0.5 removes=0
{sessions}workload per_second={per_second}
kv put tea green
run 5s
lab
",
        keyspace = keyspace.name(),
    )
}

/// The script of a small scene of the playground: one key, two clients, and no other traffic.
#[must_use]
pub fn one_key(nodes: u16, seed: u64) -> String {
    let replicas = nodes.min(USUAL_REPLICAS);
    let quorum = nodes.min(2);
    // The line `name a b by owner` makes `{a}` and `{b}` stand for two owners of the key. The phone uses the first, and
    // the laptop the second, if there is one.
    let laptop = if nodes > 1 { "{b}" } else { "{a}" };
    format!(
        "title One key, two clients
cluster nodes={nodes} seed={seed} partitions=64 latency=50ms..150ms sync=8ms clients=100 keys=12 \
replicas={replicas} read_quorum={quorum} write_quorum={quorum}
show cart
with elections hints suspicions
sliders replicas read_quorum write_quorum
name a b by owner
clients phone@{{a}} laptop@{laptop}
phone: put {{a}} cart milk as=1001
until agree and quiet
run 2s
lab
"
    )
}

/// A title and at least one step.
#[derive(Default)]
pub(crate) struct Lesson {
    pub(crate) title: String,
    pub(crate) steps: Vec<Step>,
    pub(crate) references: Option<References>,
}

/// One press of the button, with what the reader is told before and after it.
#[derive(Clone, Default)]
pub(crate) struct Step {
    /// The commands that are carried out before the reader sees the step.
    pub(crate) preparation: Vec<Line>,
    /// The numbers in its lines that the reader can change.
    pub(crate) variables: Variables,
    pub(crate) introduction: Vec<String>,
    pub(crate) question: String,
    pub(crate) choices: Vec<Choice>,
    /// What the reader could try. The first advice whose condition holds is shown.
    pub(crate) advice: Vec<Conditional>,
    pub(crate) button: String,
    /// The commands that the reader watches.
    pub(crate) commands: Vec<Line>,
    pub(crate) explanation: Vec<String>,
    pub(crate) takeaway: String,
    /// What must hold for the takeaway to be true, besides the right answer.
    pub(crate) proof: Option<Line>,
    /// Whether the step ends with `lab`. It then has no button, and its time runs for ever.
    pub(crate) is_free: bool,
    /// The author's commands and captions that play when the step opens. Most steps have none.
    pub(crate) recorded: Recorded,
}

/// An answer that the reader can guess.
#[derive(Clone)]
pub(crate) struct Choice {
    pub(crate) text: String,
    pub(crate) is_right: bool,
    /// What holds at the end of the step if this is what happened. The right answer always has one.
    pub(crate) condition: Option<Line>,
}

/// A text with the condition that follows its `|`, as in `Milk | told phone milk`.
#[derive(Clone)]
pub(crate) struct Conditional {
    pub(crate) text: String,
    pub(crate) condition: Option<Line>,
}

/// A command or a condition. It stays text until it is due, because it may contain placeholders such as `{leader}`.
#[derive(Clone)]
pub(crate) struct Line {
    pub(crate) number: u32,
    pub(crate) text: String,
}

/// A mistake in the text of a lesson.
#[derive(Debug, PartialEq)]
pub struct LessonError {
    /// The line to correct, counted from 1. `None` if something is missing.
    pub line: Option<u32>,
    /// What is wrong.
    pub reason: String,
}

impl Lesson {
    /// Reads the text of a lesson. The error names the line to correct.
    pub(crate) fn parse(text: &str) -> Result<Self, LessonError> {
        let mut lesson = Self::default();
        let mut step = Step::default();
        // Whether the latest line of a step has ended that step.
        let mut is_complete = false;

        for line in lines(text) {
            match first_word(&line.text) {
                ("title", title) => lesson.title = title.into(),
                // Extra keywords for the search of the book. Playing a lesson does not need them.
                ("words", _) => {}
                ("rewind", to) => {
                    lesson.rewind(to, &mut step).map_err(|error| line.blame(&error))?;
                }
                (word, rest) if REFERENCE_KEYWORDS.contains(&word) => {
                    let references = lesson.references.get_or_insert_default();
                    references.add(word, rest).map_err(|error| line.blame(&error))?;
                }
                (word, _) => {
                    step.add(&line).map_err(|error| line.blame(&error))?;
                    is_complete = word == "take" || word == "lab";
                    if is_complete {
                        lesson.steps.push(mem::take(&mut step));
                    }
                }
            }
        }

        if lesson.title.is_empty() {
            return refuse("the lesson has no title; add a line that begins with `title`")?;
        }
        if !is_complete {
            return refuse("the last step has no end; add a line that begins with `take`")?;
        }
        Ok(lesson)
    }

    /// Handles a line such as `rewind 3`: `step` begins in the state in which step 3 began, and plays the commands of
    /// step 3 before its own.
    fn rewind(&self, to: &str, step: &mut Step) -> Result<(), ActionRefused> {
        // Steps are counted from 1, so `..3` ends with step 3, the target.
        // A number beyond the last step gives an empty list, which is refused like the number 0.
        let up_to_target = self.steps.get(..number(to)?).unwrap_or_default();
        let Some((target, earlier)) = up_to_target.split_last() else {
            return refuse(format!("no earlier step has the number {to}"));
        };

        // The new preparation replays all steps before the target, and then the target's own preparation. Lines before
        // the last one that creates a cluster no longer matter, and are left out.
        let earlier_lines =
            earlier.iter().flat_map(|step| step.preparation.iter().chain(&step.commands));
        let lines: Vec<_> = earlier_lines.chain(&target.preparation).collect();
        let start = lines.iter().rposition(|line| line.creates_cluster()).unwrap_or(0);
        step.preparation = lines[start..].iter().copied().cloned().collect();
        step.commands.clone_from(&target.commands);
        Ok(())
    }
}

impl Step {
    /// Adds a line. The line `do`, which labels the button, separates what comes before the press from what follows it.
    fn add(&mut self, line: &Line) -> Result<(), ActionRefused> {
        let (word, rest) = first_word(&line.text);
        let has_button = !self.button.is_empty();

        match word {
            // `try` gives advice, `at` and `pin` belong to a recorded run, and `vary` declares a variable.
            "try" => self.advice.push(Conditional::parse(rest, line.number)),
            "at" => self.recorded.add_cue(rest, line.number)?,
            "pin" => self.recorded.add_pin(rest)?,
            "vary" => self.variables.add(rest)?,
            "say" if has_button => self.explanation.push(rest.into()),
            "say" => self.introduction.push(rest.into()),
            "ask" | "-" | "=" | "do" if has_button => {
                return refuse("this step already has its button; end it with `take` first");
            }
            "ask" => self.question = rest.into(),
            "-" | "=" => {
                let is_right = word == "=";
                self.choices.push(Choice::parse(is_right, rest, line.number)?);
            }
            "do" => self.button = rest.into(),
            "take" if has_button => self.end_with_takeaway(rest, line.number)?,
            // A bare `take` ends a step that has no button.
            "take" if rest.is_empty() => {}
            "take" => return refuse("this step has no button; add `do` and a label"),
            "lab" if has_button => {
                return refuse("a step with a button ends with `take`, not with `lab`");
            }
            "lab" if !self.variables.is_empty() => {
                return refuse(
                    "a step that ends with `lab` is not played again, so it cannot `vary`",
                );
            }
            "lab" => self.is_free = true,
            // Any other line is a command for the cluster.
            _ if has_button => self.commands.push(line.clone()),
            _ => self.preparation.push(line.clone()),
        }
        Ok(())
    }

    /// Reads what follows `take`, and checks the question of the step, which is now complete.
    fn end_with_takeaway(&mut self, text: &str, line_number: u32) -> Result<(), ActionRefused> {
        let right_answers = self.choices.iter().filter(|choice| choice.is_right).count();
        let expected = if self.question.is_empty() { 0 } else { 1 };
        if right_answers != expected {
            return refuse("a question needs `ask`, and exactly one answer marked with `=`");
        }

        let takeaway = Conditional::parse(text, line_number);
        self.takeaway = takeaway.text;
        self.proof = takeaway.condition;
        Ok(())
    }
}

impl References {
    /// Adds a line that begins with `word`, one of the [`REFERENCE_KEYWORDS`]. `$` gives a shell command, and `>` its
    /// output.
    fn add(&mut self, word: &str, text: &str) -> Result<(), ActionRefused> {
        match word {
            "term" => self.terms.extend(text.split(';').map(|term| term.trim().into())),
            "about" => self.about.push(text.into()),
            "unlike" => self.unlike = text.into(),
            "textbook" => {
                let (chapter, heading) = first_word(text);
                self.textbook = Some((number(chapter)?, heading.into()));
            }
            "paper" => {
                let (citation, address) = text.split_once(" | ").unwrap_or((text, ""));
                if !address.is_empty() && !address.starts_with("https://") {
                    return refuse("the address of a paper must begin with https://");
                }
                self.papers.push((citation.into(), address.into()));
            }
            "source" => self.sources.push(text.into()),
            "$" => self.commands.push((text.into(), Vec::new())),
            // Only `>` is left, which adds a line to the output of the latest command.
            _ => {
                let Some((_, output)) = self.commands.last_mut() else {
                    return refuse("output needs a command; add a line that begins with `$`");
                };
                output.push(text.into());
            }
        }
        Ok(())
    }
}

impl Choice {
    fn parse(is_right: bool, text: &str, number: u32) -> Result<Self, ActionRefused> {
        let Conditional { text, condition } = Conditional::parse(text, number);
        if is_right && condition.is_none() {
            return refuse("the right answer needs a condition, as in `= Milk | told phone milk`");
        }
        Ok(Self { text, is_right, condition })
    }
}

impl Conditional {
    /// Splits a text at its `|`, if it has one. `number` is that of its line.
    pub(crate) fn parse(text: &str, number: u32) -> Self {
        match text.split_once('|') {
            Some((text, condition)) => Self {
                text: text.trim().into(),
                condition: Some(Line { number, text: condition.trim().into() }),
            },
            None => Self { text: text.into(), condition: None },
        }
    }
}

impl Line {
    /// The first word, which says what kind of line this is.
    pub(crate) fn keyword(&self) -> &str {
        let (keyword, _) = first_word(&self.text);
        keyword
    }

    pub(crate) fn creates_cluster(&self) -> bool {
        matches!(self.keyword(), "cluster" | "begin")
    }

    /// Adds the number of this line to an error.
    pub(crate) fn blame(&self, error: &ActionRefused) -> LessonError {
        LessonError { line: Some(self.number), reason: error.0.clone() }
    }
}

impl From<ActionRefused> for LessonError {
    fn from(error: ActionRefused) -> Self {
        Self { line: None, reason: error.0 }
    }
}

impl fmt::Display for LessonError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.line {
            Some(line) => write!(f, "line {line}: {}", self.reason),
            None => f.write_str(&self.reason),
        }
    }
}

impl std::error::Error for LessonError {}

/// The lines of a script, without empty ones, comments, and a leading byte order mark.
pub(crate) fn lines(text: &str) -> impl Iterator<Item = Line> {
    let all = (1..).zip(text.trim_start_matches('\u{feff}').lines().map(str::trim));
    all.filter(|(_, text)| !text.is_empty() && !text.starts_with('#'))
        .map(|(number, text)| Line { number, text: text.into() })
}
