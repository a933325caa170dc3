//! Plays a lesson for the page.

use kv_sim::lesson::{self, Lesson, LessonError, Tape};
use kv_sim::share_link;
use wasm_bindgen::prelude::*;

use crate::refusal;

/// A lesson that is being played. The methods are those of [`Tape`].
#[wasm_bindgen]
pub struct LessonTape(Tape);

#[wasm_bindgen]
impl LessonTape {
    /// Opens the text of a lesson at its first step.
    #[wasm_bindgen(constructor)]
    pub fn new(text: &str) -> Result<Self, JsValue> {
        Lesson::parse(text).and_then(Tape::new).map(Self).map_err(mistake)
    }

    /// Goes to the beginning of a step, counted from 0.
    pub fn open(&mut self, step: u32) -> Result<(), JsValue> {
        self.0.open(step as usize).map_err(mistake)
    }

    /// Presses the button of the step.
    pub fn go(&mut self) {
        self.0.go();
    }

    /// Carries out a command of the reader.
    pub fn act(&mut self, command: &str) -> Result<(), JsError> {
        self.0.act(command).map_err(refusal)
    }

    /// Plays at most this many frames.
    pub fn play(&mut self, frames: u32) -> Result<(), JsValue> {
        self.0.play(frames).map_err(mistake)
    }

    /// Goes to a frame that was played before.
    pub fn seek(&mut self, frame: u32) -> Result<(), JsValue> {
        self.0.seek(frame).map_err(mistake)
    }

    /// The last frame that was played.
    pub fn length(&self) -> u32 {
        self.0.length()
    }

    /// What the reader sees.
    pub fn scene(&self) -> Result<JsValue, JsError> {
        Ok(serde_wasm_bindgen::to_value(&self.0.player().scene())?)
    }

    /// Explains the mark with this index; `undefined` if there is none.
    pub fn why_mark(&self, index: usize) -> Result<JsValue, JsError> {
        Ok(serde_wasm_bindgen::to_value(&self.0.player().why_mark(index))?)
    }

    /// Explains the answer of the client with this index, or why it has none.
    pub fn why_client(&self, index: usize) -> Result<JsValue, JsError> {
        Ok(serde_wasm_bindgen::to_value(&self.0.player().why_client(index))?)
    }

    /// The run up to the current frame as text for a share link.
    pub fn link(&self) -> Result<String, JsError> {
        share_link::share(&self.0.player().world().run()).map_err(refusal)
    }
}

/// Writes the run in a share link as a lesson.
#[wasm_bindgen]
pub fn draft_lesson(link: &str) -> Result<String, JsError> {
    lesson::draft(&share_link::decode(link)?.run).map_err(refusal)
}

/// An `Error` whose `cause` is the number of the line to correct, if there is one.
fn mistake(error: LessonError) -> JsValue {
    let thrown = js_sys::Error::new(&error.to_string());
    thrown.set_cause(&error.line.into());
    thrown.into()
}
