//! The simulator of kv for the browser: the interface between the page's JavaScript and `kv-stage`.
//!
//! [`Simulation`] wraps a [`Tape`], which plays a script on a simulated cluster frame by frame, and can rewind.
//! [`search::Search`] looks for runs that break a guarantee. Both only convert data: plain objects in, plain objects
//! out.
//!
//! A script has *steps*. The *reader* is the person who uses the page. A *twin* is a copy of the run under another
//! setting. A *branch* is one version of the run, and a reader who rewinds and acts differently may begin another.
//! A *slider* is the control for one setting, and the reader *pins* it to hold it at a value.
//!
//! Some methods, such as `seek`, only set a goal. The page then calls `work` in short slices, and so stays responsive.
//! What is refused throws an `Error` with a message for the reader. A panic, which is a bug, throws a plain string.
//!
//! JavaScript's numbers are floats. So 64-bit integers, such as the numbers of messages, are passed as `f64`.

#![forbid(unsafe_code)]

pub mod challenge;
pub mod search;
#[cfg(all(test, target_arch = "wasm32"))]
mod tests;

use kv_core::model::Keyspace;
use kv_sim::{ActionRefused, share_link};
use kv_stage::challenge::Game;
use kv_stage::controls::Controls;
use kv_stage::details::Details;
use kv_stage::diagram::{Diagram, Focus};
use kv_stage::inspection::{Inspected, Inspection};
use kv_stage::lesson::{self, LessonError};
use kv_stage::notice::Notices;
use kv_stage::scene::{Overview, Scene, Words};
use kv_stage::{Recording, SavedTape, Tape};
use serde::Serialize;
use serde::de::DeserializeOwned;
use tsify::{Ts, Tsify};
use wasm_bindgen::prelude::*;
use web_sys::{Performance, WorkerGlobalScope};

/// A script or a challenge that is being played. The methods are those of [`Tape`] and [`Game`].
#[wasm_bindgen]
pub struct Simulation(Played);

enum Played {
    Script(Tape),
    Challenge(Game),
}

#[wasm_bindgen]
impl Simulation {
    /// Opens a script at the beginning of a step, counted from 0.
    ///
    /// # Errors
    ///
    /// If the script has a mistake, or no such step.
    #[wasm_bindgen(constructor)]
    pub fn new(source: &str, step: usize) -> Result<Self, JsValue> {
        Tape::new(source, step).map(Played::Script).map(Self).map_err(mistake)
    }

    /// Opens a recording, which [`Self::work`] then plays to its end.
    ///
    /// # Errors
    ///
    /// If the recording is damaged, or its script has a mistake.
    pub fn load(recording: Ts<Recording>) -> Result<Self, JsValue> {
        let recording = from_js(recording).map_err(|_| JsError::new("the recording is damaged"))?;
        Tape::load(recording).map(Played::Script).map(Self).map_err(mistake)
    }

    /// Opens a saved tape, which [`Self::work`] then plays to its frame.
    ///
    /// # Errors
    ///
    /// If the tape is damaged, or its script has a mistake.
    pub fn resume(saved: Ts<SavedTape>) -> Result<Self, JsValue> {
        let saved = from_js(saved).map_err(|_| JsError::new("the run is damaged"))?;
        Tape::resume(saved).map(Played::Script).map(Self).map_err(mistake)
    }

    /// Goes to the beginning of a step, and forgets what the reader has done.
    ///
    /// # Errors
    ///
    /// If there is no such step, or the script fails on the way to it.
    pub fn open(&mut self, step: usize) -> Result<(), JsValue> {
        self.tape(|tape| tape.open(step)).map_err(mistake)
    }

    /// Carries out a command of the reader.
    ///
    /// # Errors
    ///
    /// If the command is invalid or not possible now. Nothing changes then.
    pub fn act(&mut self, command: &str) -> Result<(), JsError> {
        self.tape(|tape| tape.act(command)).map_err(refusal)
    }

    /// Passes a request of the JavaScript client to a simulated node. [`Self::take_notices`] returns the answer.
    ///
    /// # Errors
    ///
    /// If the call is malformed. Nothing changes then.
    pub fn call(&mut self, call: &str) -> Result<(), JsError> {
        self.tape(|tape| tape.call(call)).map_err(refusal)
    }

    /// What the nodes have answered to calls. Take this after each command and each frame, because the next frame drops
    /// it.
    ///
    /// # Errors
    ///
    /// If the result cannot be converted for JavaScript.
    pub fn take_notices(&mut self) -> Result<Ts<Notices>, JsError> {
        to_js(&self.tape(Tape::take_notices))
    }

    /// Whether a condition of the script language, such as `leads n1`, holds now.
    ///
    /// # Errors
    ///
    /// If there is no such condition.
    pub fn holds(&mut self, condition: &str) -> Result<bool, JsError> {
        self.tape(|tape| tape.holds(condition)).map_err(refusal)
    }

    /// Holds a slider at a value from the beginning of the step. [`Self::work`] then plays to the outcome.
    ///
    /// # Errors
    ///
    /// If the slider is unknown, or cannot have this value. Nothing changes then.
    pub fn pin(&mut self, slider: &str, value: f64) -> Result<(), JsError> {
        self.tape(|tape| tape.pin(slider, value as u64)).map_err(refusal)
    }

    /// Gives the run a twin in which a slider has this value. Without a slider, ends the twin.
    ///
    /// # Errors
    ///
    /// If the slider is unknown, or cannot have this value. Nothing changes then.
    pub fn set_twin(&mut self, slider: Option<String>, value: f64) -> Result<(), JsError> {
        let twin = slider.map(|slider| (slider, value as u64));
        self.tape(|tape| tape.set_twin(twin)).map_err(refusal)
    }

    /// Shows another branch. [`Self::work`] then plays it to the current frame, or to its end.
    pub fn switch(&mut self, branch: usize) {
        self.tape(|tape| tape.switch(branch));
    }

    /// Goes to a frame that was played before. [`Self::work`] then plays until it is there.
    pub fn seek(&mut self, frame: u32) {
        self.tape(|tape| tape.seek(frame));
    }

    /// Plays towards what was requested, for at most this much real time. Returns whether there is more to do.
    ///
    /// # Errors
    ///
    /// If a command or a claim of the script fails.
    pub fn work(&mut self, budget_ms: f64) -> Result<bool, JsValue> {
        let stop_at = real_time_ms() + budget_ms;
        while self.tape(Tape::work).map_err(mistake)? {
            if real_time_ms() >= stop_at {
                return Ok(true);
            }
        }
        Ok(false)
    }

    /// Plays the script from its beginning, with the sliders that the reader holds.
    ///
    /// # Errors
    ///
    /// If a pinned slider or the twin is refused.
    pub fn play_script(&mut self) -> Result<(), JsError> {
        self.tape(Tape::play_script).map_err(refusal)
    }

    /// Plays at most this many frames, for at most this much real time. Stops at the next mark: an event on the
    /// timeline.
    ///
    /// # Errors
    ///
    /// If a command or a claim of the script fails.
    pub fn play(&mut self, frames: u32, budget_ms: f64) -> Result<(), JsValue> {
        let stop_at = real_time_ms() + budget_ms;
        let marks_before = self.tape(|tape| tape.marks());

        for _ in 0..frames {
            let is_moving = self.tape(Tape::play).map_err(mistake)?;
            let has_new_mark = self.tape(|tape| tape.marks()) != marks_before;
            if !is_moving || has_new_mark || real_time_ms() >= stop_at {
                break;
            }
        }
        Ok(())
    }

    /// The current frame.
    pub fn frame(&mut self) -> u32 {
        self.tape(|tape| tape.frame())
    }

    /// What the reader sees.
    ///
    /// # Errors
    ///
    /// If the result cannot be converted for JavaScript.
    pub fn scene(&mut self) -> Result<Ts<Scene>, JsError> {
        to_js(&self.tape(|tape| tape.scene()))
    }

    /// The timeline and the sliders.
    ///
    /// # Errors
    ///
    /// If the result cannot be converted for JavaScript.
    pub fn overview(&mut self) -> Result<Ts<Overview>, JsError> {
        to_js(&self.tape(|tape| tape.overview()))
    }

    /// The diagram that shows one mechanism in detail. `focus` says which.
    ///
    /// # Errors
    ///
    /// If the argument or the result cannot be converted.
    pub fn diagram(&mut self, focus: Ts<Focus>) -> Result<Ts<Diagram>, JsError> {
        let focus = from_js(focus)?;
        to_js(&self.tape(|tape| tape.diagram(&focus)))
    }

    /// Like [`Self::diagram`], for the twin; `undefined` if no twin is shown.
    ///
    /// # Errors
    ///
    /// If the argument or the result cannot be converted.
    pub fn twin_diagram(&mut self, focus: Ts<Focus>) -> Result<Option<Ts<Diagram>>, JsError> {
        let focus = from_js(focus)?;
        self.tape(|tape| tape.twin_diagram(&focus)).as_ref().map(to_js).transpose()
    }

    /// What the checkers and an operator would say.
    ///
    /// # Errors
    ///
    /// If the result cannot be converted for JavaScript.
    pub fn details(&mut self) -> Result<Ts<Details>, JsError> {
        to_js(&self.tape(Tape::details))
    }

    /// A close look at a server, a cable or a message; `undefined` if it does not exist in this frame.
    ///
    /// # Errors
    ///
    /// If the argument or the result cannot be converted.
    pub fn inspect(&mut self, inspected: Ts<Inspected>) -> Result<Option<Ts<Inspection>>, JsError> {
        let inspected = from_js(inspected)?;
        self.tape(|tape| tape.inspect(inspected)).as_ref().map(to_js).transpose()
    }

    /// Plays until the message after `current` is about to arrive, but not beyond the frame `last`. Returns the number
    /// of that message.
    ///
    /// # Errors
    ///
    /// If a command or a claim of the script fails.
    pub fn next_message(
        &mut self,
        current: Option<f64>,
        last: u32,
    ) -> Result<Option<f64>, JsValue> {
        let current = current.map(|number| number as u64);
        let next = self.tape(|tape| tape.next_message(current, last)).map_err(mistake)?;
        Ok(next.map(|number| number as f64))
    }

    /// What has been played on this branch.
    ///
    /// # Errors
    ///
    /// If the result cannot be converted for JavaScript.
    pub fn recording(&mut self) -> Result<Ts<Recording>, JsError> {
        to_js(&self.tape(|tape| tape.recording()))
    }

    /// The tape with all its branches, for [`Self::resume`].
    ///
    /// # Errors
    ///
    /// If the result cannot be converted for JavaScript.
    pub fn saved(&mut self) -> Result<Ts<SavedTape>, JsError> {
        to_js(&self.tape(|tape| tape.saved()))
    }

    /// The script with the current run, a title and captions written into it.
    ///
    /// # Errors
    ///
    /// If the captions are malformed.
    pub fn script_with(&mut self, words: Ts<Words>) -> Result<String, JsError> {
        let words = from_js(words)?;
        Ok(self.tape(|tape| tape.script_with(&words.title, &words.captions)))
    }

    /// Replaces the script of this simulation with the result of [`Self::script_with`].
    ///
    /// # Errors
    ///
    /// If the title is empty, or the captions are malformed or too many.
    pub fn keep_run(&mut self, words: Ts<Words>) -> Result<(), JsValue> {
        let words = from_js(words)?;
        self.tape(|tape| tape.keep_run(&words.title, &words.captions)).map_err(mistake)
    }

    /// Checks the run that the script has recorded for this step, by playing its commands on a copy.
    ///
    /// # Errors
    ///
    /// If one of its commands is refused, or a line of the step for the command line has a mistake.
    pub fn rehearse(&mut self) -> Result<(), JsValue> {
        self.tape(|tape| tape.rehearse()).map_err(mistake)
    }

    /// The run up to the current frame as the text of a share link, which `kv replay` understands.
    ///
    /// # Errors
    ///
    /// If the run is too long.
    pub fn link(&mut self) -> Result<String, JsError> {
        share_link::share(&self.tape(|tape| tape.world().run())).map_err(refusal)
    }
}

impl Simulation {
    /// Calls `work` with the tape. A challenge lends out the tape that shows its game.
    fn tape<T>(&mut self, work: impl FnOnce(&mut Tape) -> T) -> T {
        match &mut self.0 {
            Played::Script(tape) => work(tape),
            Played::Challenge(game) => game.watch(work),
        }
    }
}

/// What a share link says about its run.
#[derive(Serialize, Tsify)]
pub struct Origin {
    /// The build of the core that made the link.
    pub build: String,
    /// The hash that the run should end with, in hexadecimal.
    pub hash: String,
}

/// Reads a share link without replaying it.
///
/// # Errors
///
/// If the link is invalid, or this build cannot read it.
#[wasm_bindgen]
pub fn read_link(text: &str) -> Result<Ts<Origin>, JsError> {
    let link = share_link::decode(text)?;
    to_js(&Origin { build: link.build, hash: format!("{:016x}", link.run.hash) })
}

/// Writes the run in a share link as a lesson.
///
/// # Errors
///
/// If the link cannot be read.
#[wasm_bindgen]
pub fn draft_lesson(link: &str) -> Result<String, JsError> {
    Ok(lesson::draft(&share_link::decode(link)?.run))
}

/// The script of a tab of the playground: `ring`, `causal` or `raft`. The seed is as for [`one_key_script`].
///
/// # Errors
///
/// If the tab or the seed is invalid, or the browser supplies no random number.
#[wasm_bindgen]
pub fn playground_script(tab: &str, nodes: u16, seed: &str) -> Result<String, JsError> {
    let keyspace = match tab {
        "ring" => Keyspace::Eventual,
        "causal" => Keyspace::Causal,
        "raft" => Keyspace::Strong,
        _ => return Err(JsError::new("the playground has the tabs ring, causal and raft")),
    };
    let seed = seed_of(seed)?;
    Ok(lesson::playground(keyspace, nodes, seed))
}

/// The script of a cluster with one key and two clients. The seed has up to 16 hexadecimal digits; if it is empty, it
/// is chosen at random.
///
/// # Errors
///
/// If the seed is invalid, or the browser supplies no random number.
#[wasm_bindgen]
pub fn one_key_script(nodes: u16, seed: &str) -> Result<String, JsError> {
    let seed = seed_of(seed)?;
    Ok(lesson::one_key(nodes, seed))
}

fn seed_of(digits: &str) -> Result<u64, JsError> {
    if digits.is_empty() {
        return match getrandom::u32() {
            Ok(random) => Ok(u64::from(random)),
            Err(error) => Err(JsError::new(&format!("no seed can be chosen: {error}"))),
        };
    }

    u64::from_str_radix(digits, 16)
        .map_err(|_| JsError::new("the seed must have 1 to 16 hexadecimal digits"))
}

/// The definitions of the playground's sliders and commands.
///
/// # Errors
///
/// Only if they cannot be converted, which is a bug.
#[wasm_bindgen]
pub fn controls() -> Result<Ts<Controls>, JsError> {
    to_js(&kv_stage::controls::controls())
}

/// Identifies the sources: those of the core, as in a share link, and then those of the stage.
#[wasm_bindgen]
pub fn build() -> String {
    kv_stage::build()
}

/// Lets a panic throw its message. Without this, JavaScript would only see "unreachable".
#[wasm_bindgen(start)]
pub fn start() {
    std::panic::set_hook(Box::new(|panic| {
        // The page distinguishes bugs from refusals by this type: a string, not an `Error`.
        wasm_bindgen::throw_val(JsValue::from_str(&panic.to_string()))
    }));
}

/// The real time. It decides only how long a call may take, and never what happens in a run.
fn real_time_ms() -> f64 {
    thread_local! {
        static CLOCK: Performance = {
            let worker: WorkerGlobalScope = js_sys::global().unchecked_into();
            worker.performance().expect("every worker has a clock")
        };
    }
    CLOCK.with(Performance::now)
}

fn to_js<T: Tsify + Serialize>(value: &T) -> Result<Ts<T>, JsError> {
    Ok(Ts::new_unchecked(serde_wasm_bindgen::to_value(value)?))
}

fn from_js<T: Tsify + DeserializeOwned>(object: Ts<T>) -> Result<T, JsError> {
    Ok(serde_wasm_bindgen::from_value(object.into())?)
}

/// An `Error` for a command that is invalid or not possible now.
fn refusal(refused: ActionRefused) -> JsError {
    JsError::new(&refused.0)
}

/// An `Error` for a mistake in a script. Its `cause` is the number of the line to correct, if there is one.
fn mistake(error: LessonError) -> JsValue {
    let thrown = js_sys::Error::new(&error.to_string());
    thrown.set_cause(&error.line.into());
    thrown.into()
}
