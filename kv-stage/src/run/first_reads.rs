//! Follows the messages of the read with which an eventual write begins, so that the web page can draw them.
//!
//! A coordinator first asks the owners of a key which values the write replaces. The messages of this *first read* are
//! kept apart from the other messages that are drawn. In a challenge, a puzzle on the page, the others wait until the
//! reader delivers them, but those of a first read never do.

use kv_core::model::Keyspace;
use kv_core::model::message::eventual::EventualMessage;
use kv_core::model::message::{CorrelationId, Message};
use kv_sim::{InFlight, World};

use super::cluster::Cluster;
use super::labels::ShownMessage;
use crate::scene::Tone;
use crate::words::joined;

/// How many of these messages are remembered.
const MESSAGES_MAX: usize = 24;

#[derive(Clone, Default)]
pub(crate) struct FirstReads(Vec<ReadMessage>);

/// A request of such a read, or an answer to it.
#[derive(Clone)]
struct ReadMessage {
    shown: ShownMessage,
    correlation: CorrelationId,
}

impl FirstReads {
    /// The latest requests and answers, oldest first.
    pub(crate) fn messages(&self) -> impl Iterator<Item = &ShownMessage> {
        self.0.iter().map(|message| &message.shown)
    }

    /// Labels and keeps a message if it belongs to such a read of the shown key. The caller passes only messages that
    /// are not drawn otherwise.
    pub(super) fn observe(&mut self, cluster: &Cluster, info: &InFlight, message: &Message) {
        let Message::Eventual(message) = message else { return };
        if cluster.setup.keyspace != Keyspace::Eventual {
            return;
        }

        let was_asked = |correlation: &CorrelationId| {
            self.0.iter().any(|earlier| {
                let request = &earlier.shown.info;
                request.to == info.from
                    && request.from == info.to
                    && earlier.correlation == *correlation
            })
        };
        let (correlation, word) = match message {
            EventualMessage::Fetch { correlation, key, .. } if **key == *cluster.key() => {
                (correlation, Tone::Plain.word("read first"))
            }
            EventualMessage::Fetched { correlation, object: Ok(object), .. }
                if was_asked(correlation) =>
            {
                let values =
                    object.iter().flat_map(|object| cluster.values_in_copy(cluster.key(), object));
                (correlation, joined(values.collect()))
            }
            EventualMessage::FetchedEqual { correlation, .. } if was_asked(correlation) => {
                (correlation, Tone::Plain.word("same"))
            }
            _ => return,
        };

        let shown = ShownMessage { info: info.clone(), word };
        self.0.push(ReadMessage { shown, correlation: *correlation });
        self.0.drain(..self.0.len().saturating_sub(MESSAGES_MAX));
    }

    /// Notes which messages were lost or delayed on their way.
    pub(super) fn refresh(&mut self, world: &World) {
        for message in &mut self.0 {
            if message.shown.info.arrives >= world.now() {
                message.shown.refresh(world);
            }
        }
    }
}
