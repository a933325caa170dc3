//! Plays scripts as the page does, and checks what a reader would see.
//!
//! The tests are one program, so that they are linked once and run side by side.

mod calls;
mod cards;
mod challenges;
mod commands;
mod demos;
mod diagrams;
mod experiments;
mod faults;
mod inspector;
mod keyspaces;
mod lessons;
mod pictures;
mod playground;
mod purposes;
mod recordings;
mod requirements;
mod rules;
mod sliders;
mod truth;

use std::fs;
use std::path::Path;

use kv_core::model::Keyspace;
use kv_core::primitives::rng::Rng;
use kv_stage::scene::{Phase, Scene};
use kv_stage::{Tape, lesson};

/// What a reader does with a tape.
trait Reader {
    fn look(&mut self) -> Scene;
    /// Waits until the tape has reached the frame or the outcome that was requested.
    fn catch_up(&mut self) -> Scene;
    /// Presses the button, and waits for the end of the step.
    fn finish(&mut self) -> Scene;
    /// Lets this many simulated milliseconds pass, and waits until no client has a message.
    fn wait(&mut self, millis: u64) -> Scene;
    /// Gives commands, separated by semicolons, and lets this many simulated milliseconds pass after each.
    fn give(&mut self, commands: &str, millis: u64) -> Scene;
    /// The sentences of all marks, one on each line.
    fn story(&self) -> String;
}

impl Reader for Tape {
    fn look(&mut self) -> Scene {
        self.scene()
    }

    fn catch_up(&mut self) -> Scene {
        while self.work().unwrap() {}
        self.look()
    }

    fn finish(&mut self) -> Scene {
        self.act("go").unwrap();
        while self.phase() == Phase::Playing {
            self.play().unwrap();
        }
        self.look()
    }

    fn wait(&mut self, millis: u64) -> Scene {
        let end = self.world().now().0 + 1_000 * millis;
        while self.world().now().0 < end && self.play().unwrap() {}
        self.look()
    }

    fn give(&mut self, commands: &str, millis: u64) -> Scene {
        for command in commands.split("; ") {
            self.act(command).unwrap_or_else(|error| panic!("{command}: {error}"));
            self.wait(millis);
        }
        self.look()
    }

    fn story(&self) -> String {
        self.overview().marks.iter().map(|mark| format!("{}\n", mark.sentence.text)).collect()
    }
}

/// The sentence below the stage.
fn said(scene: &Scene) -> String {
    scene.sentence.iter().map(|part| &*part.text).collect::<Vec<_>>().join(" ")
}

fn one_key(nodes: u16) -> Tape {
    Tape::new(&lesson::one_key(nodes, 1), 0).unwrap()
}

/// A tab of the playground, with as many servers as the page gives it.
fn tab(keyspace: Keyspace, seed: u64) -> Tape {
    let nodes = if keyspace == Keyspace::Causal { 6 } else { 5 };
    Tape::new(&lesson::playground(keyspace, nodes, seed), 0).unwrap()
}

/// The names and texts of the scripts in a folder below `web`.
fn scripts(folder: &str) -> Vec<(String, String)> {
    let files = fs::read_dir(Path::new(env!("CARGO_MANIFEST_DIR")).join("../web").join(folder));
    let paths = files.unwrap().map(|file| file.unwrap().path()).filter(|path| path.is_file());
    let name = |path: &Path| path.file_stem().unwrap().to_str().unwrap().to_owned();
    let mut scripts: Vec<_> =
        paths.map(|path| (name(&path), fs::read_to_string(path).unwrap())).collect();
    assert!(!scripts.is_empty());
    scripts.sort();
    scripts
}

/// The text of the script in a folder whose name ends like this.
fn script(folder: &str, name: &str) -> String {
    scripts(folder).into_iter().find(|(file, _)| file.ends_with(name)).unwrap().1
}

/// The first example in a guide.
fn example(guide: &str) -> &str {
    guide.split_once("```text\n").unwrap().1.split_once("```").unwrap().0
}

fn pick<'a, T>(rng: &mut Rng, items: &'a [T]) -> &'a T {
    &items[rng.below(items.len() as u64) as usize]
}

/// A step of one of the page's lessons, counted from 1.
fn step(lesson: &str, step: usize) -> Tape {
    Tape::new(&script("lessons", lesson), step - 1).unwrap()
}

/// Checks that a text has a line with this pattern, in which ` … ` stands for any text.
#[track_caller]
fn assert_has(text: &str, pattern: &str) {
    let matches = |line| {
        pattern.split(" … ").try_fold(line, |rest: &str, part| Some(rest.split_once(part)?.1))
    };
    assert!(text.lines().any(|line| matches(line).is_some()), "no `{pattern}` in:\n{text}");
}

/// Chooses the size of a test: a small one for `cargo xtask test`, or a large one for `cargo xtask soak`.
fn test_or_soak<T>(small: T, full: T) -> T {
    if std::env::var_os("KV_SOAK").is_some() { full } else { small }
}
