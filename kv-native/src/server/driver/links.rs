//! Puts messages into frames, and queues these on the links that [the core](kv_core::peers::links) keeps.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kv_core::model::id::NodeId;
use kv_core::model::message::{Envelope, Lane};
use kv_core::model::time::Mono;
use kv_core::peers::links::{self, Parcel, Wire};
use kv_core::primitives::codec;
use tokio::sync::mpsc::UnboundedSender;
use tokio::sync::oneshot;
use tracing::warn;

use crate::server::link::{
    Backlog, Gathered, MESSAGE_BYTES_MAX, Outgoing, PART_BYTES, Queued, Signs,
};

pub(super) type Links = links::Links<Outlet>;
pub(crate) type Connection = links::Connection<Outlet>;

/// The driver's end of a connection.
pub(crate) struct Outlet {
    /// One for each [`Queue`].
    queues: [UnboundedSender<Queued>; 3],
    backlog: Arc<Backlog>,
    /// The next frame for the bulk lane.
    gathered: Gathered,
    signs: Arc<Signs>,
    /// Dropping it ends the connection at once. Sending on it first tells the peer that it was unused.
    open: oneshot::Sender<()>,
}

enum Queue {
    /// For frames that must not wait behind large ones.
    Urgent,
    Bulk,
    /// The part of the bulk lane for large frames that others may overtake.
    Large,
}

impl Outlet {
    pub(crate) fn new(
        queues: [UnboundedSender<Queued>; 3],
        signs: Arc<Signs>,
        open: oneshot::Sender<()>,
    ) -> Self {
        Self { queues, backlog: Arc::default(), gathered: Gathered::default(), signs, open }
    }
}

impl Wire for Outlet {
    fn ping(&mut self) -> u64 {
        let before = self.signs.pings.load(Relaxed);
        self.signs.ping_wanted.notify_one();
        before
    }

    fn answered(&self) -> u64 {
        self.signs.answered.load(Relaxed)
    }

    fn take_received(&mut self) -> bool {
        self.signs.has_received.swap(false, Relaxed)
    }

    fn backlog(&mut self, _: Mono) -> links::Backlog {
        self.backlog.counts()
    }

    fn close_as_unused(self) {
        // If the connection has just ended, the peer dials again.
        let _ = self.open.send(());
    }
}

/// Sends on links, and knows those that may have gathered messages.
#[derive(Default)]
pub(super) struct Framer(Vec<NodeId>);

impl Framer {
    /// Queues something for a peer. A message of the bulk lane may wait for [`Self::flush`].
    pub(super) fn send(&mut self, links: &mut Links, now: Mono, peer: NodeId, what: Parcel) {
        let Some(outlet) = links.wire(now, peer) else { return links.hold(now, peer, what) };
        let single = |frame: Bytes, of: &Envelope| Outgoing::single(frame, of.message.is_copy());
        let (to, frame) = match what {
            // A small inquiry overtakes values, so that a busy node can be watched.
            Parcel::Frame(frame) => {
                let to = if frame.len() <= PART_BYTES { Queue::Urgent } else { Queue::Large };
                (to, Outgoing::single(frame, false))
            }
            Parcel::Message(Lane::Urgent, envelope) => {
                (Queue::Urgent, single(codec::encode_frame(&envelope).into(), &envelope))
            }
            Parcel::Message(Lane::Bulk, envelope) => {
                if outlet.gathered.is_empty() {
                    self.0.push(peer);
                }
                let large = outlet.gathered.add(&envelope, PART_BYTES);
                if large.is_some() || outlet.gathered.is_full() {
                    queue_gathered(links, now, peer);
                }
                let Some(frame) = large else { return };
                let to = if envelope.message.is_independent() { Queue::Large } else { Queue::Bulk };
                (to, single(frame, &envelope))
            }
        };
        queue(links, now, peer, to, frame);
    }

    /// Queues all gathered messages. Returns whether there may have been any.
    pub(super) fn flush(&mut self, links: &mut Links, now: Mono) -> bool {
        let had_any = !self.0.is_empty();
        self.0.drain(..).for_each(|peer| queue_gathered(links, now, peer));
        had_any
    }
}

fn queue_gathered(links: &mut Links, now: Mono, peer: NodeId) {
    if let Some(frame) = links.wire(now, peer).and_then(|outlet| outlet.gathered.take()) {
        queue(links, now, peer, Queue::Bulk, frame);
    }
}

fn queue(links: &mut Links, now: Mono, peer: NodeId, to: Queue, frame: Outgoing) {
    let Some(Connection { wire, peer: hello, .. }) = links.connection(peer) else { return };
    if frame.bytes.len() > MESSAGE_BYTES_MAX {
        warn!(
            peer = hello.name,
            bytes = frame.bytes.len(),
            "closed the link, because a message is larger than {MESSAGE_BYTES_MAX} bytes; overwrite the key whose siblings are too numerous or too large"
        );
        return links.take_down(peer);
    }
    if wire.queues[to as usize].send(wire.backlog.add(frame)).is_err() {
        return links.take_down(peer);
    }
    links.on_queued(now, peer);
    if links.is_overfull(now, peer) {
        warn!(
            peer = links.connection(peer).map(|it| it.peer.name.as_str()),
            "closed the link, because the other node is reading too slowly; it will be dialled again"
        );
        links.take_down(peer);
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::id::{BootCount, Epoch, Incarnation, MessageId};
    use kv_core::model::message::eventual::EventualMessage;
    use kv_core::peers::links::BacklogLimits;
    use kv_core::{ClusterVersion, Hello, Placement, Release};
    use tokio::sync::mpsc;

    use super::*;
    use crate::server::link::FRAME_MESSAGES_MAX;

    const PEER: NodeId = NodeId(2);

    fn linked(queue: &UnboundedSender<Queued>) -> Links {
        let peer = Arc::new(Hello {
            node: PEER,
            name: "n2".into(),
            address: String::new(),
            incarnation: Incarnation(2),
            boot: BootCount(1),
            cluster: None,
            placement: Placement::default(),
            release: Release::default(),
            version: ClusterVersion::NEWEST,
        });
        let wire = Outlet::new([queue; 3].map(Clone::clone), Arc::default(), oneshot::channel().0);
        let (id, process, is_member, at_address, dialled_by_peer) = Default::default();
        let new = Connection { id, peer, process, is_member, at_address, dialled_by_peer, wire };
        let mut links = Links::new(NodeId(1), BacklogLimits::of_share(4 << 20));
        links.admit(Mono(0), new);
        links
    }

    fn fetch((correlation, bytes): (u64, usize)) -> Envelope {
        let (epoch, key, reply_limit) = (Epoch(1), Bytes::from(vec![0; bytes]), None);
        let message = EventualMessage::Fetch { correlation, epoch, key, reply_limit, digest: None };
        let (id, from, incarnation) = (MessageId(1), NodeId(1), Incarnation(1));
        Envelope { id, cluster: None, from, incarnation, to: PEER, message: message.into() }
    }

    #[test]
    fn messages_share_frames_and_keep_their_order() {
        let (queue, mut sent) = mpsc::unbounded_channel();
        let (mut links, mut framer) = (linked(&queue), Framer::default());
        let sizes = [1; FRAME_MESSAGES_MAX + 2].into_iter().chain([PART_BYTES, PART_BYTES, 1]);
        let messages: Vec<Envelope> = (0..).zip(sizes).map(fetch).collect();
        for message in messages.clone() {
            framer.send(&mut links, Mono(0), PEER, Parcel::Message(Lane::Bulk, message.into()));
        }
        assert!(framer.flush(&mut links, Mono(0)));
        let decode =
            |frame: Queued| codec::decode_frame_of_many(&frame.bytes, FRAME_MESSAGES_MAX).unwrap();
        let frames: Vec<Vec<Envelope>> =
            std::iter::from_fn(|| sent.try_recv().ok()).map(decode).collect();
        assert!(frames.iter().map(Vec::len).eq([FRAME_MESSAGES_MAX, 2, 1, 1, 1]));
        assert!(frames.concat() == messages);
    }
}
