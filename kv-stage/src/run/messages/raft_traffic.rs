//! Keeps the latest entries and votes that the shown Raft group of a whole cluster has sent.
//!
//! The playground labels messages only while the reader waits for an answer, because a labelled message slows time
//! down. The space-time diagram needs the others too, or it would be empty under load and through an election.

use std::collections::VecDeque;

use kv_core::model::message::Message;
use kv_core::model::message::raft::{Appended, RaftBody};
use kv_core::model::time::Mono;
use kv_sim::{InFlight, World};

use crate::run::cluster::Cluster;
use crate::run::labels::{ShownMessage, election_word};
use crate::scene::{Tone, Word};

/// How many messages of each kind are kept: enough for an election among five voters.
const MESSAGES_MAX: usize = 40;

#[derive(Clone, Default)]
pub(crate) struct RaftTraffic {
    /// Votes and refused entries. They are kept apart, or the entries of one second would displace an election.
    notable: VecDeque<ShownMessage>,
    routine: VecDeque<ShownMessage>,
}

impl RaftTraffic {
    /// The messages, in no particular order.
    pub(crate) fn messages(&self) -> impl Iterator<Item = &ShownMessage> {
        self.notable.iter().chain(&self.routine)
    }

    /// Since when all notable messages are known, if earlier ones may have been forgotten.
    pub(crate) fn known_since(&self) -> Option<Mono> {
        if self.notable.len() < MESSAGES_MAX {
            return None;
        }
        self.notable.front().map(|oldest| oldest.info.sent)
    }

    /// Keeps a message if it has entries or votes of the shown group, or answers them.
    pub(super) fn observe(&mut self, cluster: &Cluster, info: &InFlight, message: &Message) {
        let Message::Raft(batch) = message else { return };
        let Some(group) = cluster.shown_group_id() else { return };
        let mut parts = batch.iter().filter(|part| part.group == group);
        let Some(word) = parts.find_map(|part| word_for(&part.body)) else { return };

        let kept = if word.tone == Tone::Routine { &mut self.routine } else { &mut self.notable };
        if kept.len() == MESSAGES_MAX {
            kept.pop_front();
        }
        kept.push_back(ShownMessage { info: info.clone(), word });
    }

    /// Notes which messages were lost or delayed on their way.
    pub(super) fn refresh(&mut self, world: &World) {
        for message in self.notable.iter_mut().chain(&mut self.routine) {
            if message.info.arrives >= world.now() {
                message.refresh(world);
            }
        }
    }
}

/// Entries are routine, so that elections and the reader's own requests stand out.
fn word_for(body: &RaftBody) -> Option<Word> {
    match body {
        RaftBody::Append { entries, .. } => {
            let last = entries.last()?;
            Some(Tone::Routine.word(format!("entry {}", last.id.index.0)))
        }
        RaftBody::AppendReply(Appended::UpTo(_)) => Some(Tone::Routine.word("ok")),
        RaftBody::AppendReply(Appended::Missing { .. }) => Some(Tone::Failed.word("no match")),
        other => election_word(other),
    }
}
