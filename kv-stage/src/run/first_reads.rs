//! Follows the read with which an eventual write begins. It is drawn, but never waits for the player of a challenge.

use kv_core::model::Keyspace;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::{CorrelationId, Message};
use kv_sim::{InFlight, World};

use super::cluster::Cluster;
use crate::scene::{Tone, Word};
use crate::words::joined;

/// How many of these messages are remembered.
const MESSAGES_MAX: usize = 24;

#[derive(Clone, Default)]
pub(crate) struct FirstReads(Vec<(InFlight, Word, CorrelationId)>);

impl FirstReads {
    /// The latest questions and answers, oldest first.
    pub(crate) fn messages(&self) -> impl Iterator<Item = (&InFlight, &Word)> {
        self.0.iter().map(|(info, word, _)| (info, word))
    }

    /// Looks at a message that the stage does not show.
    pub(super) fn observe(&mut self, cluster: &Cluster, info: &InFlight, message: &Message) {
        let (Message::Eventual(message), Keyspace::Eventual) = (message, cluster.setup.keyspace)
        else {
            return;
        };
        let was_asked = |id: &CorrelationId| {
            self.0.iter().any(|(it, _, other)| (it.to, it.from, other) == (info.from, info.to, id))
        };
        let (id, word) = match message {
            EventualMessage::Fetch { correlation, key, .. } if **key == *cluster.key() => {
                (correlation, Tone::Plain.word("read first"))
            }
            EventualMessage::Fetched { correlation, object: Ok(object), .. }
                if was_asked(correlation) =>
            {
                let values = object.iter().flat_map(|it| cluster.values(cluster.key(), it));
                (correlation, joined(values.collect()))
            }
            EventualMessage::FetchedEqual { correlation, .. } if was_asked(correlation) => {
                (correlation, Tone::Plain.word("same"))
            }
            _ => return,
        };
        self.0.push((info.clone(), word, *id));
        self.0.drain(..self.0.len().saturating_sub(MESSAGES_MAX));
    }

    /// Notes which of them were lost or delayed on their way.
    pub(super) fn follow(&mut self, world: &World) {
        for (info, ..) in self.0.iter_mut().filter(|it| it.0.arrives >= world.now()) {
            match world.message(info.number) {
                Some(now) => (info.lost, info.arrives) = (now.lost, now.arrives),
                None => info.lost |= !world.is_up(info.to),
            }
        }
    }
}
