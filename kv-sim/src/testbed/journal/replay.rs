//! Replays a journal with a new node. The recorded answers take the place of its disk.

use alloc::collections::VecDeque;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::cell::RefCell;
use core::fmt;

use kv_core::codec;
use kv_core::hash::Rolling;
use kv_core::model::id::FileId;
use kv_core::node::Node;
use kv_core::storage::disk::{Disk, DiskError};
use kv_core::text::of_bytes;

use super::frame::{self, Found};
use super::recording_disk::{
    APPEND, CREATE, Call, IS_CACHED, LEN, LIST, READ, REMOVE, TRUNCATE, WRITE,
};
use super::{Answer, Frame, Notes, Step, describe};
use crate::BUILD;

/// The result of a replay.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Replayed {
    /// The recorded name of the node.
    pub name: String,
    /// The number of inputs, without the opening.
    pub inputs: u64,
    /// The rolling hash after the last input. It is equal to the recorded one.
    pub hash: u64,
    /// How the journal ends.
    pub end: End,
}

/// How a journal ends.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum End {
    /// With a frame that marks it as complete.
    Complete,
    /// After an input. It may have been cut off there, or may still be growing.
    Open,
    /// Within the frame that begins at this byte, because writing it was interrupted.
    Torn(u64),
    /// At its size limit.
    Full,
}

/// Why a journal cannot be replayed, or not to its end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JournalError {
    /// The data is not a journal.
    NoJournal,
    /// The journal ends before the node was opened.
    Empty,
    /// The journal has a format that this release does not know.
    Format(u8),
    /// The journal was recorded by another build, and this one cannot decode it.
    Build(String),
    /// The frame that begins at this byte is damaged.
    Damaged(u64),
    /// The node behaved differently than in the recording.
    Differs {
        /// The number of the input after which it did, counted from 1; 0 is the opening.
        input: u64,
        /// A description of this input.
        description: String,
        /// The build that recorded the journal.
        build: String,
    },
}

impl fmt::Display for JournalError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::NoJournal => f.write_str("this is not the journal of a node"),
            Self::Empty => f.write_str(
                "the journal ends before the node was opened, so there is nothing to replay",
            ),
            Self::Format(format) => write!(
                f,
                "the journal has format {format}, but this release reads format {}; replay it with the release that recorded it",
                frame::FORMAT
            ),
            Self::Build(build) => write!(
                f,
                "the journal was recorded by build {} and cannot be read by this build ({BUILD}); replay it with the release that recorded it",
                of_bytes(build.as_bytes())
            ),
            Self::Damaged(position) => {
                write!(f, "the journal is damaged at byte {position}; copy it again")
            }
            Self::Differs { input, description, build } => {
                write!(
                    f,
                    "after input {input}, {description}, the node behaves differently than recorded"
                )?;
                match build == BUILD {
                    true => f.write_str(
                        "; this build also recorded the journal, so this is a bug in kv; please report it with the journal",
                    ),
                    false => write!(
                        f,
                        "; the journal was recorded by build {}, but this is {BUILD}; replay it with the release that recorded it",
                        of_bytes(build.as_bytes())
                    ),
                }
            }
        }
    }
}

impl core::error::Error for JournalError {}

/// Replays a journal, and compares the behaviour of the node with the recording after every input.
pub fn replay(bytes: &[u8]) -> Result<Replayed, JournalError> {
    let (version, first) = frame::version(bytes).ok_or(JournalError::NoJournal)?;
    if version != frame::FORMAT {
        return Err(JournalError::Format(version));
    }
    let (build, mut position) = match frame::at(bytes, first) {
        Found::Complete(content, next) => {
            let build = codec::decode::<String>(content);
            (build.map_err(|_| JournalError::Damaged(first as u64))?, next)
        }
        Found::Torn | Found::End => return Err(JournalError::Empty),
        Found::Damaged => return Err(JournalError::Damaged(first as u64)),
    };
    let mut player = Player::default();
    let end = loop {
        match frame::at(bytes, position) {
            Found::End => break End::Open,
            Found::Torn => break End::Torn(position as u64),
            Found::Damaged => return Err(JournalError::Damaged(position as u64)),
            Found::Complete(content, next) => {
                let damaged = || match build == BUILD {
                    true => JournalError::Damaged(position as u64),
                    false => JournalError::Build(build.clone()),
                };
                match codec::decode(content).map_err(|_| damaged())? {
                    Frame::Full => break End::Full,
                    Frame::End => break End::Complete,
                    Frame::Step { step, answers, hash } => {
                        let description = describe(&step);
                        if player.play(step, answers) != Some(hash) {
                            let input = player.steps - 1;
                            return Err(JournalError::Differs { input, description, build });
                        }
                    }
                }
                position = next;
            }
        }
    };
    let inputs = player.steps.checked_sub(1).ok_or(JournalError::Empty)?;
    Ok(Replayed { name: player.name, inputs, hash: player.hash.value(), end })
}

#[derive(Default)]
struct Player {
    name: String,
    node: Option<Node>,
    steps: u64,
    hash: Rolling,
}

impl Player {
    /// The hash after a step. `None` if the node is not open, or made fewer calls to its disk than
    /// recorded.
    fn play(&mut self, step: Step, answers: Vec<Answer>) -> Option<u64> {
        self.steps += 1;
        let mut disk =
            ReplayDisk { answers: RefCell::new(answers.into()), notes: RefCell::default() };
        let mut refused = None;
        match step {
            Step::Open { boot, now } => {
                self.name.clone_from(&boot.name);
                match Node::open(boot, now, &mut disk) {
                    Ok(node) => self.node = Some(node),
                    Err(error) => refused = Some(error.to_string()),
                }
            }
            Step::Input { now, input } => self.node.as_mut()?.handle(now, input, &mut disk),
        }
        let ReplayDisk { answers, notes } = disk;
        let mut effects = notes.into_inner().effects;
        if let Some(reason) = refused {
            codec::encode_onto(&reason, &mut effects);
        }
        while let Some(output) = self.node.as_mut().and_then(Node::poll) {
            codec::encode_onto(&output, &mut effects);
        }
        self.hash.update(&effects);
        answers.into_inner().is_empty().then_some(self.hash.value())
    }
}

/// A disk that returns the recorded answers in order, whatever the calls are.
struct ReplayDisk {
    answers: RefCell<VecDeque<Answer>>,
    notes: RefCell<Notes>,
}

impl ReplayDisk {
    /// Returns the next answer. Fails if it does not fit the call.
    fn next<T>(
        &self,
        call: Call<'_>,
        fits: impl FnOnce(Answer) -> Option<T>,
    ) -> Result<T, DiskError> {
        call.encode(&mut self.notes.borrow_mut().effects);
        match self.answers.borrow_mut().pop_front() {
            Some(Answer::Failed(error)) => Err(error),
            answer => answer
                .and_then(fits)
                .ok_or_else(|| DiskError::Io("the recording has no matching answer".into())),
        }
    }

    fn done(&self, call: Call<'_>) -> Result<(), DiskError> {
        self.next(call, |answer| matches!(answer, Answer::Done).then_some(()))
    }
}

impl Disk for ReplayDisk {
    fn create(&mut self, file: FileId, room: u64) -> Result<(), DiskError> {
        self.done(Call::of(CREATE, file, 0, room))
    }

    fn append(&mut self, file: FileId, bytes: &[u8]) -> Result<(), DiskError> {
        self.done(Call { bytes, ..Call::of(APPEND, file, 0, bytes.len() as u64) })
    }

    fn write_at(&mut self, file: FileId, offset: u64, bytes: &[u8]) -> Result<(), DiskError> {
        self.done(Call { bytes, ..Call::of(WRITE, file, offset, bytes.len() as u64) })
    }

    fn read_at(&self, file: FileId, offset: u64, length: u64) -> Result<Vec<u8>, DiskError> {
        self.next(Call::of(READ, file, offset, length), |answer| match answer {
            Answer::Bytes(bytes) if bytes.len() as u64 == length => Some(bytes),
            _ => None,
        })
    }

    fn is_cached(&self, file: FileId, offset: u64, length: u64) -> bool {
        let call = Call::of(IS_CACHED, file, offset, length);
        self.next(call, |answer| Some(answer == Answer::Cached(true))) == Ok(true)
    }

    /// It shows only in the answers to later calls, which are recorded.
    fn check_device(&self) {}

    fn len(&self, file: FileId) -> Result<u64, DiskError> {
        self.next(Call::of(LEN, file, 0, 0), |answer| match answer {
            Answer::Length(length) => Some(length),
            _ => None,
        })
    }

    fn truncate(&mut self, file: FileId, length: u64) -> Result<(), DiskError> {
        self.done(Call::of(TRUNCATE, file, 0, length))
    }

    fn remove(&mut self, file: FileId) -> Result<(), DiskError> {
        self.done(Call::of(REMOVE, file, 0, 0))
    }

    fn list(&self) -> Result<Vec<FileId>, DiskError> {
        self.next(Call::of(LIST, FileId(0), 0, 0), |answer| match answer {
            Answer::Files(files) => Some(files),
            _ => None,
        })
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Mono;
    use kv_core::rng::Rng;

    use super::*;
    use crate::testbed::config::SimConfig;
    use crate::world::World;

    /// Anyone who sends a journal can give it valid checksums.
    #[test]
    #[ignore = "slow"]
    fn a_journal_with_arbitrary_contents_is_refused_or_replayed() {
        let config = SimConfig { nodes: 3, partitions: 8, ..SimConfig::default() };
        let mut world = World::recorded(config).unwrap();
        world.run_until(Mono(1_500_000), u64::MAX);
        let journal = world.journals(1)[0].bytes();
        let (_, mut position) = frame::version(journal).unwrap();
        let mut frames = Vec::new();
        while let Found::Complete(content, next) = frame::at(journal, position) {
            frames.push(content.to_vec());
            position = next;
        }
        let mut refused = 0;
        for seed in 0..3_000 {
            let (mut rng, mut forged) = (Rng::new(seed), frames.clone());
            // The build, the opening, or an input.
            let among = if rng.below(2) == 0 { 2 } else { frames.len() as u64 };
            let which = rng.below(among);
            let frame = &mut forged[which as usize];
            for _ in 0..=rng.below(3) {
                let at = rng.below(frame.len() as u64) as usize;
                frame[at] = rng.any() as u8;
            }
            let mut bytes = frame::header();
            forged.iter().for_each(|frame| frame::append(&mut bytes, frame));
            refused += u32::from(replay(&bytes).is_err());
        }
        assert!(refused > 1_500, "only {refused} journals were refused");
    }
}
