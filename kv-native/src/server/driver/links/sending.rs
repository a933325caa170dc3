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
use tokio::sync::mpsc::UnboundedSender;
use tracing::warn;

use super::{Connection, Links};
use crate::server::link::{MESSAGE_BYTES_MAX, Outgoing, PART_BYTES, Queued};

/// Even a link that still sends is closed if its backlog exceeds both the share of all links and this many bytes. The
/// windows of the protocols keep it far below that.
const MOVING_BYTES_MAX: u64 = 256 << 20;

/// Selects one of the queues of a link.
type QueueOf = fn(&Connection) -> &UnboundedSender<Queued>;

impl Links {
    /// Queues a message. One of the bulk lane may wait for [`Self::flush`]. Without a link it is lost, as in any network.
    /// If a link goes down, the returned input notifies the node.
    pub(crate) fn send(&mut self, lane: Lane, envelope: &Envelope) -> Option<Input> {
        let (peer, message) = (envelope.to, &envelope.message);
        let Some(link) = self.links.get_mut(&peer) else { return self.hold(lane, envelope) };
        if lane == Lane::Urgent {
            let frame = codec::encode_frame(envelope).into();
            return self.queue(
                peer,
                |link| &link.urgent,
                Outgoing::single(frame, message.is_copy()),
            );
        }
        if link.gathered.is_empty() {
            link.used = Instant::now();
            self.gathering.push(peer);
        }
        match link.gathered.add(envelope, PART_BYTES) {
            None if link.gathered.is_full() => self.queue_gathered(peer),
            None => None,
            Some(frame) => {
                let queue_of: QueueOf =
                    if message.is_independent() { |link| &link.large } else { |link| &link.bulk };
                self.queue_gathered(peer).or_else(|| {
                    self.queue(peer, queue_of, Outgoing::single(frame, message.is_copy()))
                })
            }
        }
    }

    /// Queues the frame of an inquiry. A small one overtakes values, so that a busy node can be watched.
    pub(crate) fn send_inquiry(&mut self, peer: NodeId, frame: Bytes) -> Option<Input> {
        if let Some(link) = self.dormant.get_mut(&peer) {
            link.hold_inquiry(frame);
            return None;
        }
        let queue_of: QueueOf =
            if frame.len() <= PART_BYTES { |link| &link.urgent } else { |link| &link.large };
        self.queue(peer, queue_of, Outgoing::single(frame, false))
    }

    /// Queues all gathered messages. If a link goes down, it stops early, and the returned input notifies the node.
    pub(crate) fn flush(&mut self) -> Option<Input> {
        while let Some(peer) = self.gathering.pop() {
            if let Some(down) = self.queue_gathered(peer) {
                return Some(down);
            }
        }
        None
    }

    fn queue_gathered(&mut self, peer: NodeId) -> Option<Input> {
        let frame = self.links.get_mut(&peer)?.gathered.take()?;
        self.queue(peer, |link| &link.bulk, frame)
    }

    fn queue(&mut self, peer: NodeId, queue_of: QueueOf, frame: Outgoing) -> Option<Input> {
        let (link, now) = (self.links.get_mut(&peer)?, Instant::now());
        link.used = now;
        if frame.bytes.len() > MESSAGE_BYTES_MAX {
            warn!(
                peer = link.peer.name,
                bytes = frame.bytes.len(),
                "closed the link, because a message is larger than {MESSAGE_BYTES_MAX} bytes; overwrite the key whose siblings are too numerous or too large"
            );
            return self.take_down(peer);
        }
        if queue_of(link).send(link.backlog.add(frame)).is_err() {
            return self.take_down(peer);
        }
        if !link.backlog.is_large() {
            return None;
        }
        self.backed_up.entry(peer).or_default();
        self.close_if_overfull(peer, now)
    }

    /// The next change in the congestion of a link, as an input for the node.
    pub(crate) fn next_congestion(&mut self) -> Option<Input> {
        if self.backed_up.is_empty() { None } else { self.congestion_at(Instant::now()) }
    }

    fn congestion_at(&mut self, now: Instant) -> Option<Input> {
        let mut change = None;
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

    use bytes::Bytes;
    use kv_core::model::id::{Epoch, Incarnation, MessageId};
    use kv_core::model::message::eventual::EventualMessage;
    use kv_core::model::version::Object;
    use tokio::sync::mpsc;

    use super::super::tests::connection;
    use super::*;
    use crate::server::link::FRAME_MESSAGES_MAX;

    #[test]
    fn messages_share_frames_and_keep_their_order() {
        let (mut links, (bulk, mut sent)) = (Links::new(4 << 20), mpsc::unbounded_channel());
        links.admit(Connection { bulk, ..connection(1, 2, 1, false) }, NodeId(1));
        let sizes = [1; FRAME_MESSAGES_MAX + 2].into_iter().chain([PART_BYTES, PART_BYTES, 1]);
        let messages: Vec<Envelope> = (0..)
            .zip(sizes)
            .map(|(correlation, bytes)| {
                let (epoch, key) = (Epoch(1), Bytes::from(vec![0; bytes]));
                envelope(EventualMessage::Fetch {
                    correlation,
                    epoch,
                    key,
                    reply_limit: None,
                    digest: None,
                })
            })
            .collect();
        assert!(messages.iter().all(|message| links.send(Lane::Bulk, message).is_none()));
        assert_eq!(links.flush(), None);
        let decode =
            |frame: Queued| codec::decode_frame_of_many(&frame.bytes, FRAME_MESSAGES_MAX).unwrap();
        let frames: Vec<Vec<Envelope>> =
            std::iter::from_fn(|| sent.try_recv().ok()).map(decode).collect();
        assert_eq!(
            frames.iter().map(Vec::len).collect::<Vec<_>>(),
            [FRAME_MESSAGES_MAX, 2, 1, 1, 1]
        );
        assert!(frames.concat() == messages);
    }

    fn envelope(message: EventualMessage) -> Envelope {
        let (id, from, incarnation) = (MessageId(1), NodeId(1), Incarnation(1));
        Envelope { id, cluster: None, from, incarnation, to: NodeId(2), message: message.into() }
    }

    #[test]
    fn a_link_whose_peer_stops_reading_is_first_congested_and_then_closed() {
        let (mut links, peer) = (Links::new(4 << 20), NodeId(2));
        let (large, _unread) = mpsc::unbounded_channel();
        links.admit(Connection { large, ..connection(1, 2, 1, false) }, NodeId(1));
        let (key, object) = (Bytes::from(vec![0; 3 << 20]), Object::default());
        let envelope =
            envelope(EventualMessage::Store { correlation: 1, epoch: Epoch(1), key, object });
        let before = Instant::now();
        let later = before + Duration::from_secs(3_600);
        assert_eq!(links.send(Lane::Bulk, &envelope), None);
        assert_eq!(links.congestion_at(before), Some(Input::Congested { peer, congested: true }));
        assert_eq!(links.close_if_overfull(peer, later), None, "there is still room");
        let down =
            links.send(Lane::Bulk, &envelope).or_else(|| links.close_if_overfull(peer, later));
        assert!(matches!(down, Some(Input::Link { up: false, .. })));
    }
}
