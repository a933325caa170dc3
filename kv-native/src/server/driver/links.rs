//! The driver's side of sending to other nodes: encodes messages into *frames*, and queues these for the socket.
//!
//! [The core](kv_core::peers::links) keeps one *link* for each peer, and decides when it is up. For each connection, it
//! holds an [`Outlet`], whose queues the transport's task empties into the socket.
//!
//! A message travels in one of two *lanes*. An urgent one gets a frame at once. Small messages of the bulk lane are
//! *gathered*, and share a frame when the driver flushes at the end of its turn. A [`Parcel`] is either such a message,
//! or a finished frame with an *inquiry*: a question between servers that bypasses the core.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use bytes::Bytes;
use kv_core::model::id::NodeId;
use kv_core::model::message::Lane;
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
    /// The senders of frames, in the order of [`Queue`].
    queues: [UnboundedSender<Queued>; 3],
    /// Counts what waits in the queues, so that a slow peer is noticed.
    backlog: Arc<Backlog>,
    /// The next frame for the bulk lane.
    gathered: Gathered,
    /// The signs of life that the transport has seen on the connection.
    signs: Arc<Signs>,
    /// Dropping this sender ends the connection at once. Sending on it first tells the peer that the link was unused.
    open: oneshot::Sender<()>,
}

/// The three queues of a connection.
enum Queue {
    /// For frames that must not wait behind large ones.
    Urgent,
    /// For the frames of the bulk lane that must keep their order.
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
    /// Asks for a ping, and returns the number of the last one so far. An answer with a higher number proves that the
    /// peer was alive after this call.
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

/// Puts messages into frames, and sends them on links.
#[derive(Default)]
pub(super) struct Framer {
    /// The peers whose outlets may have gathered messages since the last flush.
    gathering: Vec<NodeId>,
}

impl Framer {
    /// Queues a parcel for a peer. A message of the bulk lane may wait for [`Self::flush`].
    pub(super) fn send(&mut self, links: &mut Links, now: Mono, peer: NodeId, parcel: Parcel) {
        let Some(outlet) = links.wire(now, peer) else {
            // There is no connection now. The core decides whether the parcel waits for one.
            links.hold(now, peer, parcel);
            return;
        };

        let (queue, frame) = match parcel {
            // A small inquiry overtakes the waiting values, so that `kv status` gets answers even from a busy node.
            Parcel::Frame(bytes) => {
                let queue = if bytes.len() <= PART_BYTES { Queue::Urgent } else { Queue::Large };
                // A *copy* is a replicated write or a forwarded request. The backlog counts copies separately: when too
                // many pile up, the node makes new writes wait. Nothing else limits their number.
                let is_copy = false;
                (queue, Outgoing::single(bytes, is_copy))
            }
            Parcel::Message(Lane::Urgent, envelope) => {
                let bytes = Bytes::from(codec::encode_frame(&envelope));
                (Queue::Urgent, Outgoing::single(bytes, envelope.message.is_copy()))
            }
            Parcel::Message(Lane::Bulk, envelope) => {
                if outlet.gathered.is_empty() {
                    self.gathering.push(peer);
                }

                // A large message gets a frame of its own, which is queued after the messages gathered so far.
                let own_frame = outlet.gathered.add(&envelope, PART_BYTES);
                if own_frame.is_some() || outlet.gathered.is_full() {
                    queue_gathered(links, now, peer);
                }
                let Some(bytes) = own_frame else { return };

                // Later messages may overtake a large one if their order does not matter.
                let queue =
                    if envelope.message.is_independent() { Queue::Large } else { Queue::Bulk };
                (queue, Outgoing::single(bytes, envelope.message.is_copy()))
            }
        };
        enqueue(links, now, peer, queue, frame);
    }

    /// Whether there may be gathered messages.
    pub(super) fn is_gathering(&self) -> bool {
        !self.gathering.is_empty()
    }

    /// Queues all gathered messages.
    pub(super) fn flush(&mut self, links: &mut Links, now: Mono) {
        for peer in self.gathering.drain(..) {
            queue_gathered(links, now, peer);
        }
    }
}

fn queue_gathered(links: &mut Links, now: Mono, peer: NodeId) {
    if let Some(outlet) = links.wire(now, peer)
        && let Some(frame) = outlet.gathered.take()
    {
        enqueue(links, now, peer, Queue::Bulk, frame);
    }
}

/// Queues a frame. Takes the link down if the frame is too large, the connection has ended, or too much waits.
fn enqueue(links: &mut Links, now: Mono, peer: NodeId, queue: Queue, frame: Outgoing) {
    let Some(Connection { wire, peer: hello, .. }) = links.connection(peer) else { return };
    if frame.bytes.len() > MESSAGE_BYTES_MAX {
        warn!(
            peer = hello.name,
            bytes = frame.bytes.len(),
            "closed the link, because a message is larger than {MESSAGE_BYTES_MAX} bytes; overwrite the key whose siblings are too numerous or too large"
        );
        links.take_down(peer);
        return;
    }

    let queued = wire.backlog.add(frame);
    let has_connection_ended = wire.queues[queue as usize].send(queued).is_err();
    if has_connection_ended {
        links.take_down(peer);
        return;
    }

    links.on_queued(now, peer);
    if links.is_overfull(now, peer) {
        warn!(
            peer = links.connection(peer).map(|connection| connection.peer.name.as_str()),
            "closed the link, because the other node is reading too slowly; it will be dialled again"
        );
        links.take_down(peer);
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::id::{BootCount, Epoch, Incarnation, MessageId};
    use kv_core::model::message::Envelope;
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
        let new = Connection {
            id: 0,
            peer,
            process: Default::default(),
            is_member: false,
            at_address: None,
            dialled_by_peer: false,
            wire,
        };
        let mut links = Links::new(NodeId(1), BacklogLimits::of_share(4 << 20));
        links.admit(Mono(0), new);
        links
    }

    fn fetch(correlation: u64, bytes: usize) -> Envelope {
        let key = Bytes::from(vec![0; bytes]);
        let message = EventualMessage::Fetch {
            correlation,
            epoch: Epoch(1),
            key,
            reply_limit: None,
            digest: None,
        };
        Envelope {
            id: MessageId(1),
            cluster: None,
            from: NodeId(1),
            incarnation: Incarnation(1),
            to: PEER,
            message: message.into(),
        }
    }

    #[test]
    fn messages_share_frames_and_keep_their_order() {
        let (queue, mut sent) = mpsc::unbounded_channel();
        let mut links = linked(&queue);
        let mut framer = Framer::default();
        let sizes = [1; FRAME_MESSAGES_MAX + 2].into_iter().chain([PART_BYTES, PART_BYTES, 1]);
        let messages: Vec<Envelope> =
            (0..).zip(sizes).map(|(number, bytes)| fetch(number, bytes)).collect();
        for message in messages.clone() {
            framer.send(&mut links, Mono(0), PEER, Parcel::Message(Lane::Bulk, message.into()));
        }
        assert!(framer.is_gathering());
        framer.flush(&mut links, Mono(0));
        let decode =
            |frame: Queued| codec::decode_frame_of_many(&frame.bytes, FRAME_MESSAGES_MAX).unwrap();
        let frames: Vec<Vec<Envelope>> =
            std::iter::from_fn(|| sent.try_recv().ok()).map(decode).collect();
        assert!(frames.iter().map(Vec::len).eq([FRAME_MESSAGES_MAX, 2, 1, 1, 1]));
        assert!(frames.concat() == messages);
    }
}
