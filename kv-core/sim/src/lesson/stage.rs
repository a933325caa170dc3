//! A simulated cluster as a lesson shows it: a few keys, a few named clients, and a pace that eyes can follow.
//!
//! Time slows down while a message that matters is under way, and stands still while a request or an answer
//! travels between a client and its node, which takes no simulated time.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use kv_core::model::Keyspace;
use kv_core::model::time::{Micros, Mono};

use super::client::Client;
use super::command::pairs;
use super::story::Story;
use super::words::Messages;
use crate::config::{ActionRefused, SimConfig, refuse};
use crate::world::World;

/// How long a frame is on the screen.
pub(super) const FRAME: Micros = Micros(16_667);
/// The most nodes that fit on the stage.
pub(super) const NODES_MAX: u16 = 9;
/// For how many frames slow motion outlasts its last message. This bridges the sync before an answer.
const LINGER: u32 = 12;

#[derive(Clone, Debug)]
pub(super) struct Stage {
    pub(super) world: World,
    pub(super) keyspace: Keyspace,
    /// The keys whose values are shown.
    pub(super) keys: Vec<String>,
    pub(super) extras: Vec<Extra>,
    pub(super) clients: Vec<Client>,
    pub(super) messages: Messages,
    pub(super) story: Story,
    /// Whether an attack in this step has found nothing.
    pub(super) survived: bool,
    /// The number of frames since the step began.
    pub(super) frame: u32,
    /// The simulated time that passes in this frame.
    pub(super) pace: Micros,
    /// The pace while no message is shown.
    pub(super) quiet_pace: Micros,
    /// For how many more frames the pace stays slow.
    pub(super) lingering: u32,
}

/// Something that is hidden unless a lesson asks for it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Extra {
    Sliders,
    Quorums,
    Heartbeats,
    Elections,
    Hints,
    Comparisons,
}

impl Extra {
    pub(super) fn parse(name: &str) -> Result<Self, ActionRefused> {
        Ok(match name {
            "sliders" => Self::Sliders,
            "quorums" => Self::Quorums,
            "heartbeats" => Self::Heartbeats,
            "elections" => Self::Elections,
            "hints" => Self::Hints,
            "comparisons" => Self::Comparisons,
            _ => return refuse(format!("the stage cannot show {name}")),
        })
    }
}

impl Stage {
    /// Starts a cluster. Unless the pairs say otherwise, all messages take equally long, so that a lesson
    /// does not change if the core sends one more.
    pub(super) fn new(text: &str) -> Result<Self, ActionRefused> {
        let defaults = [("nodes", "3"), ("partitions", "8"), ("latency", "20ms")];
        let config = SimConfig::default().with_pairs(&defaults)?.with_pairs(&pairs(text)?)?;
        if config.nodes > NODES_MAX {
            return refuse(format!("a lesson can show at most {NODES_MAX} nodes"));
        }
        Ok(Self {
            world: World::new(config)?,
            keyspace: Keyspace::Eventual,
            keys: Vec::new(),
            extras: Vec::new(),
            clients: Vec::new(),
            messages: Messages::default(),
            story: Story::default(),
            survived: false,
            frame: 0,
            pace: FRAME,
            quiet_pace: FRAME,
            lingering: 0,
        })
    }

    /// Turns to other keys. What the clients were told about the previous ones disappears.
    pub(super) fn show(&mut self, keyspace: Keyspace, keys: &[&str]) {
        self.keyspace = keyspace;
        self.keys = keys.iter().map(|key| String::from(*key)).collect();
        self.clients.iter_mut().for_each(Client::forget);
    }

    pub(super) fn shows(&self, key: &[u8]) -> bool {
        self.keys.iter().any(|shown| shown.as_bytes() == key)
    }

    pub(super) fn has(&self, extra: Extra) -> bool {
        self.extras.contains(&extra)
    }

    pub(super) fn begin_step(&mut self) {
        (self.frame, self.survived, self.messages.keys_listed) = (0, false, 0);
        self.story = Story::beginning(self.world.trace_len());
    }

    /// Whether simulated time stands still.
    pub(super) fn is_held(&self) -> bool {
        self.clients.iter().any(Client::has_message)
    }

    /// Whether all clients have their answers, and all messages that matter have arrived.
    pub(super) fn is_quiet(&self) -> bool {
        self.lingering == 0
            && self.messages.pace(&self.world).is_none()
            && !self.clients.iter().any(Client::is_busy)
    }

    /// Plays one frame, but not beyond `limit`.
    pub(super) fn advance(&mut self, limit: Option<Mono>) {
        self.frame += 1;
        if self.is_held() {
            self.move_client_messages();
            self.observe();
            return;
        }
        match self.messages.pace(&self.world) {
            Some(pace) => (self.pace, self.lingering) = (pace, LINGER),
            None if self.lingering > 0 => self.lingering -= 1,
            None => self.pace = self.quiet_pace,
        }
        let end = self.world.now() + self.pace;
        let end = limit.map_or(end, |limit| limit.min(end));
        // The frame ends early if something appears, which would otherwise be over before it is seen.
        while let Some(due) = self.world.next_due().filter(|due| *due <= end) {
            self.world.run_until(due, u64::MAX);
            if self.observe() {
                return;
            }
        }
        self.world.run_until(end, u64::MAX);
    }

    /// Takes note of what has happened. Returns whether a message has appeared.
    pub(super) fn observe(&mut self) -> bool {
        self.observe_events();
        self.observe_answers();
        self.observe_messages() || self.is_held()
    }
}
