//! Turns a simulated cluster into what the web page shows, as plain data.
//!
//! A [`lesson`] is a script of commands, such as `crash n2`, and so is each tab of the playground. A [`Tape`] plays a
//! script frame by frame, records what the page's reader does, and can return to any frame. Each frame yields a
//! [`scene`]: the servers, clients and messages to draw. A [`diagram`] adds one mechanism, such as the Raft logs. A
//! [`challenge`] is a puzzle in which the reader makes the moves.
//!
//! The page only draws this data, so native tests see exactly what a reader sees.
//!
//! ```
//! use kv_stage::{Tape, lesson};
//!
//! let mut tape = Tape::new(&lesson::one_key(3, 1), 0)?;
//! tape.act("power n2")?;
//! assert_eq!(tape.scene().sentence[0].text, "n2 crashed.");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![forbid(unsafe_code)]

pub mod claim;
pub mod notice;
pub mod scene;

mod lists;
mod play;
mod run;
mod script;
mod view;
mod wording;
mod words;

pub use play::challenge;
pub use play::tape::{Input, Recording, SavedBranch, SavedTape, Tape};
pub use script::lesson;
pub use view::{controls, details, diagram, inspection};

/// Identifies the source code of this build: the id of the core, which shared links also carry, and then the id of this
/// crate. With another build, a [`Recording`] or the solution of a challenge may play differently.
#[must_use]
pub fn build() -> String {
    format!("{}-{:.8}", kv_sim::BUILD, env!("KV_BUILD"))
}
