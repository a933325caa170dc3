//! What the page shows of a simulated cluster, as plain data.
//!
//! A [`lesson`] is a script, and so are the Lab and a demo. A [`Tape`] plays a script frame by frame, records what the
//! reader does, and goes to any frame again. Each frame is a [`scene`], to which a [`diagram`] adds one mechanism.
//! The page only draws this data, so native tests see exactly what a reader sees.
//!
//! ```
//! use kv_stage::{Tape, lesson};
//!
//! let mut tape = Tape::new(&lesson::lab(3, 1), 0)?;
//! tape.act("power n2")?;
//! assert_eq!(tape.scene(Default::default()).sentence, "n2 lost power.");
//! # Ok::<(), Box<dyn std::error::Error>>(())
//! ```

#![forbid(unsafe_code)]

pub mod details;
pub mod diagram;
pub mod lesson;
pub mod scene;

mod player;
mod stage;
mod tape;
mod why;
mod words;

pub use tape::{Input, Recording, Tape};

/// A hash of the sources of this crate. With another one, a [`Recording`] may play differently.
pub const BUILD: &str = env!("KV_BUILD");
