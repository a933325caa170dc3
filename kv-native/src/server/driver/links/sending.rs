//! Queues messages on links, and keeps their backlogs within the memory budget.
//!
//! Writes wait for a link that is slow, so its backlog stays small. They do not wait for one whose peer has stopped
//! reading. That link is closed once the backlogs need the room, because a link must not skip messages.

use std::time::Instant;

use bytes::Bytes;
use kv_core::codec;
use kv_core::io::Input;
use kv_core::model::id::NodeId;
use kv_core::model::message::{Envelope, Lane};
use tracing::warn;

use super::Links;
use crate::server::link::{MESSAGE_BYTES_MAX, PART_BYTES};

/// Even a link that still sends is closed if its backlog exceeds both the share of all links and this many bytes. The
/// windows of the protocols keep it far below that.
const MOVING_BYTES_MAX: u64 = 256 << 20;

impl Links {
    /// Queues a message. Without a link it is lost, as in any network. If a link goes down, the returned input notifies
    /// the node.
    pub(crate) fn send(&mut self, lane: Lane, envelope: &Envelope) -> Option<Input> {
        let Some(link) = self.links.get_mut(&envelope.to) else { return self.hold(lane, envelope) };
        let now = Instant::now();
        link.used = now;
        let frame = Bytes::from(codec::encode_frame(envelope));
        if frame.len() > MESSAGE_BYTES_MAX {
            warn!(
                peer = link.peer.name,
                bytes = frame.len(),
                "closed the link, because a message is larger than {MESSAGE_BYTES_MAX} bytes; overwrite the key whose siblings are too numerous or too large"
            );
            return self.take_down(envelope.to);
        }
        let queue = match lane {
            Lane::Urgent => &link.urgent,
            Lane::Bulk if frame.len() > PART_BYTES && envelope.message.is_independent() => {
                &link.large
            }
            Lane::Bulk => &link.bulk,
        };
        if queue.send(link.backlog.add(frame, envelope.message.is_copy())).is_err() {
            return self.take_down(envelope.to);
        }
        if !link.backlog.is_large() {
            return None;
        }
        self.backed_up.entry(envelope.to).or_default();
        self.close_if_overfull(envelope.to, now)
    }

    /// The next change in the congestion of a link, as an input for the node.
    pub(crate) fn next_congestion(&mut self) -> Option<Input> {
        if self.backed_up.is_empty() {
            return None;
        }
        let (mut change, now) = (None, Instant::now());
        let bytes_max = self.bytes_max / 2 / self.backed_up.len() as u64;
        self.backed_up.retain(|peer, congested| {
            let backlog = self.links.get(peer).map(|link| &link.backlog).filter(|it| it.is_large());
            if change.is_none()
                && backlog.is_some_and(|it| it.is_congested(now, bytes_max)) != *congested
            {
                *congested = !*congested;
                change = Some(Input::Congested { peer: *peer, congested: *congested });
            }
            *congested || backlog.is_some()
        });
        change
    }

    fn close_if_overfull(&mut self, peer: NodeId, now: Instant) -> Option<Input> {
        let link = self.links.get(&peer)?;
        let backlogs = self.backed_up.keys().filter_map(|peer| self.links.get(peer));
        let is_overfull = match link.backlog.is_stuck(now) {
            true => backlogs.map(|link| link.backlog.bytes()).sum::<u64>() > self.bytes_max,
            false => link.backlog.bytes() > self.bytes_max.max(MOVING_BYTES_MAX),
        };
        if !is_overfull {
            return None;
        }
        warn!(
            peer = link.peer.name,
            "closed the link, because the other node is reading too slowly; it will be dialled again"
        );
        self.take_down(peer)
    }
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use kv_core::model::id::{Epoch, Incarnation, MessageId};
    use kv_core::model::message::eventual::EventualMessage;
    use kv_core::model::version::Object;
    use tokio::sync::mpsc;

    use super::super::Connection;
    use super::super::tests::connection;
    use super::*;

    #[test]
    fn a_link_whose_peer_stops_reading_is_first_congested_and_then_closed() {
        let (mut links, peer) = (Links::new(4 << 20), NodeId(2));
        let (large, _unread) = mpsc::unbounded_channel();
        links.admit(Connection { large, ..connection(1, 2, 1, false) }, NodeId(1));
        let (key, object) = (Bytes::from(vec![0; 3 << 20]), Object::default());
        let envelope = Envelope {
            id: MessageId(1),
            cluster: None,
            from: NodeId(1),
            incarnation: Incarnation(1),
            to: peer,
            message: EventualMessage::Store { correlation: 1, epoch: Epoch(1), key, object }.into(),
        };
        let later = Instant::now() + Duration::from_secs(3_600);
        assert_eq!(links.send(Lane::Bulk, &envelope), None);
        assert_eq!(links.next_congestion(), Some(Input::Congested { peer, congested: true }));
        assert_eq!(links.close_if_overfull(peer, later), None, "there is still room");
        let down =
            links.send(Lane::Bulk, &envelope).or_else(|| links.close_if_overfull(peer, later));
        assert!(matches!(down, Some(Input::Link { up: false, .. })));
    }
}
