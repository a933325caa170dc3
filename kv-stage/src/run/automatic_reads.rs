//! Decides when a client on the web page reads the shown key by itself.
//!
//! The *reader* is the person in front of the page. After the reader has acted, say by crashing a node, a client reads
//! the key, so that the effect becomes visible. The client reads again as long as its answer is stale or an error, and
//! whenever the nodes' copies of the key have changed. Its pauses are counted in *quiet* frames: frames of the
//! animation in which no request is under way.

use kv_sim::action::ACTIONS_MAX;

use super::clients::Client;
use super::cluster::Cluster;
use crate::scene::Word;

/// For how many quiet frames the client waits after an act.
const FRAMES_AFTER_ACT: u32 = 20;
/// For how many quiet frames the client waits between two reads.
const FRAMES_BETWEEN_READS: u32 = 120;

#[derive(Clone, Default)]
pub(crate) struct AutomaticReads {
    /// The client that reads all the time, if a script names one.
    repeating_client: Option<usize>,
    state: State,
    quiet_frames: u32,
}

#[derive(Clone, Default, PartialEq)]
enum State {
    #[default]
    Idle,
    /// The reader has acted, and the client has not read since.
    Prompted,
    /// The client last read while the nodes held these values. There is one list for each node.
    HasRead(Vec<Vec<Word>>),
}

/// Why a client reads by itself.
#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Reason {
    /// Somebody has acted, or the copies have changed.
    Change,
    /// Nothing has changed, but the last answer was wrong, or the client reads all the time. The page plays such a read
    /// at full speed, unless its answer differs.
    Repetition,
}

impl AutomaticReads {
    /// Lets a client read all the time.
    pub(crate) fn repeat(&mut self, client: usize) {
        self.repeating_client = Some(client);
        self.state = State::Prompted;
    }

    /// The index of the client that reads: unless a script says otherwise, the last one.
    pub(crate) fn client(&self, clients: &[Client]) -> Option<usize> {
        self.repeating_client.or_else(|| clients.len().checked_sub(1))
    }

    /// Lets the client read soon, because the reader has acted.
    pub(crate) fn prompt(&mut self) {
        self.state = State::Prompted;
        self.quiet_frames = 0;
    }

    /// Keeps the client from reading until the next `prompt`.
    pub(crate) fn stop(&mut self) {
        self.state = State::Idle;
        self.quiet_frames = 0;
    }

    pub(crate) fn is_active(&self) -> bool {
        self.state != State::Idle
    }

    pub(crate) fn is_prompted(&self) -> bool {
        self.state == State::Prompted
    }

    /// Counts a quiet frame. Returns why the client should read now, if it should.
    pub(crate) fn count_quiet_frame(
        &mut self,
        cluster: &Cluster,
        client: Option<&Client>,
    ) -> Option<Reason> {
        self.quiet_frames += 1;
        let pause = if self.is_prompted() { FRAMES_AFTER_ACT } else { FRAMES_BETWEEN_READS };
        if self.quiet_frames < pause {
            return None;
        }

        let next_state =
            State::HasRead(cluster.nodes().map(|node| cluster.shown_values(node)).collect());
        let is_wrong =
            client.and_then(Client::answer_word).is_some_and(|word| word.tone.is_wrong());
        // A run has a limited number of actions, and each read is one. Half of them are kept for the reader.
        let has_actions_to_spare = (cluster.world.actions().len() as u64) < ACTIONS_MAX / 2;
        let wants_to_repeat = is_wrong || self.repeating_client.is_some();
        // The states differ if the reader has acted, or if the copies have changed since the last read.
        let has_changed = self.state != next_state;

        self.state = next_state;
        self.quiet_frames = 0;

        let shows_no_key = cluster.key().is_empty();
        if shows_no_key {
            None
        } else if has_changed {
            Some(Reason::Change)
        } else if wants_to_repeat && has_actions_to_spare {
            Some(Reason::Repetition)
        } else {
            None
        }
    }
}
