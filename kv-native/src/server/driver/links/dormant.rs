//! Dormant links: links of a large cluster that have no connection while nothing is sent on them.
//!
//! The node with the smaller id closes a connection that has been unused for a while, with a reason that says
//! so. Both sides remember the process at the other end, and their nodes are not told. The next message waits
//! for a new connection. If that fails, or leads to another process, the link goes down like any other, and the
//! node gets the waiting messages back.
//!
//! Only a connection that the smaller node has dialled wakes a link. The other node dials, too, but only to
//! ask for that. Otherwise both might send on connections of their own, one of which would then be closed.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use bytes::Bytes;
use kv_core::codec;
use kv_core::io::Input;
use kv_core::model::id::NodeId;
use kv_core::model::message::{Envelope, Hello, Lane};

use super::{Connection, ConnectionId, Links, Verdict};
use crate::server::link::Process;

/// How long a connection stays open without messages.
const UNUSED_MAX: Duration = Duration::from_secs(10);

/// How long messages wait for a connection before the link goes down.
const WAKE_WAIT: Duration = Duration::from_secs(5);

/// A link without a connection.
pub(super) struct Dormant {
    pub(super) peer: Hello,
    process: Process,
    /// Since when a connection is needed, if one is.
    needed: Option<Instant>,
    waiting: Vec<(Lane, Envelope)>,
    waiting_bytes: u64,
    inquiries: Vec<Bytes>,
}

impl Dormant {
    fn of(link: &Connection) -> Self {
        let (peer, process) = (link.peer.clone(), link.process);
        Self {
            peer,
            process,
            needed: None,
            waiting: Vec::new(),
            waiting_bytes: 0,
            inquiries: Vec::new(),
        }
    }

    pub(super) fn hold_inquiry(&mut self, frame: Bytes) {
        self.needed.get_or_insert_with(Instant::now);
        self.inquiries.push(frame);
    }
}

impl Links {
    /// Closes the unused connections to those peers that `may_close` accepts.
    pub(crate) fn close_unused(&mut self, now: Instant, may_close: impl Fn(&Hello) -> bool) {
        for link in self.links.values_mut() {
            let has_received = link.pings.has_received.swap(false, Ordering::Relaxed);
            if has_received || link.backlog.bytes() > 0 {
                link.used = now;
            }
        }
        let is_unused = |_: &NodeId, link: &mut Connection| {
            link.used + UNUSED_MAX <= now && may_close(&link.peer)
        };
        for (node, link) in self.links.extract_if(.., is_unused) {
            self.challenges.remove(&node);
            self.dormant.insert(node, Dormant::of(&link));
            // If the connection has just ended, the peer dials again.
            let _ = link.open.send(());
        }
    }

    /// Handles a connection that the peer has closed as unused. If this node has just used it, messages may be
    /// lost: the link then goes down, and the returned input notifies the node.
    pub(crate) fn closed_as_unused(&mut self, id: ConnectionId, now: Instant) -> Option<Input> {
        let (&node, link) = self.links.iter().find(|(_, link)| link.id == id)?;
        if now < link.used + UNUSED_MAX / 2 {
            return self.take_down(node);
        }
        self.dormant.insert(node, Dormant::of(link));
        self.challenges.remove(&node);
        self.links.remove(&node);
        None
    }

    /// The peers whose dormant links must go down: they did not wake in time, or are no longer members.
    pub(crate) fn overdue(&self, now: Instant, is_member: impl Fn(&Hello) -> bool) -> Vec<NodeId> {
        let is_late = |link: &Dormant| link.needed.is_some_and(|since| since + WAKE_WAIT <= now);
        let overdue = self.dormant.values().filter(|link| is_late(link) || !is_member(&link.peer));
        overdue.map(|link| link.peer.node).collect()
    }

    /// Takes down the link to a node that could not be dialled, if it is dormant.
    pub(crate) fn dial_failed(&mut self, node: NodeId) -> Option<Input> {
        self.dormant.remove(&node).map(|link| Input::Link { peer: self.give_up(link), up: false })
    }

    /// Takes the messages of the dormant links that have gone down. The node must get them before it is notified.
    pub(crate) fn take_unsent(&mut self) -> Vec<Envelope> {
        std::mem::take(&mut self.unsent)
    }

    /// Keeps the waiting messages of a link that goes down. Returns its peer.
    pub(super) fn give_up(&mut self, link: Dormant) -> Hello {
        self.unsent.extend(link.waiting.into_iter().map(|(_, envelope)| envelope));
        link.peer
    }

    /// The peers of the dormant links that need a connection.
    pub(crate) fn waking(&self) -> impl Iterator<Item = NodeId> {
        self.dormant.values().filter(|link| link.needed.is_some()).map(|link| link.peer.node)
    }

    /// The number of links without a connection.
    pub(crate) fn dormant_count(&self) -> usize {
        self.dormant.len()
    }

    /// Whether the link to a node is dormant, and nothing has asked for a connection yet.
    pub(crate) fn is_dormant(&self, node: NodeId) -> bool {
        self.dormant.get(&node).is_some_and(|link| link.needed.is_none())
    }

    /// Keeps a message until its dormant link has a connection. If too much waits, the link goes down.
    pub(super) fn hold(&mut self, lane: Lane, envelope: &Envelope) -> Option<Input> {
        let link = self.dormant.get_mut(&envelope.to)?;
        if link.waiting_bytes > self.bytes_max {
            return self.take_down(envelope.to);
        }
        link.needed.get_or_insert_with(Instant::now);
        link.waiting_bytes += codec::encode(envelope).len() as u64;
        link.waiting.push((lane, envelope.clone()));
        None
    }

    /// Decides about a connection to the peer of a dormant link, which has been taken out of the table.
    pub(super) fn wake(
        &mut self,
        mut link: Dormant,
        new: Connection,
        own: NodeId,
    ) -> (Verdict, Vec<Input>) {
        let node = new.peer.node;
        if new.process == link.process && new.dialled_by_peer == (node < own) {
            self.links.insert(node, new);
            let sent = link.waiting.iter().map(|(lane, envelope)| self.send(*lane, envelope));
            let mut inputs: Vec<Input> = sent.flatten().collect();
            inputs.extend(
                link.inquiries.into_iter().filter_map(|frame| self.send_inquiry(node, frame)),
            );
            return (Verdict::Kept, inputs);
        }
        // A new process may run on a copy of the data folder. Only a dial shows whether the old one has ended.
        if new.process != link.process && !new.dialled_by_peer {
            let (verdict, mut inputs) = self.admit(new, own);
            inputs.insert(0, Input::Link { peer: self.give_up(link), up: false });
            return (verdict, inputs);
        }
        link.needed.get_or_insert_with(Instant::now);
        self.dormant.insert(node, link);
        (Verdict::Duplicate, Vec::new())
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::id::{Incarnation, MessageId};
    use kv_core::model::message::Message;
    use kv_core::model::message::eventual::EventualMessage;
    use tokio::sync::mpsc;

    use super::*;
    use crate::server::driver::links::tests::connection;

    const OWN: NodeId = NodeId(1);

    /// The links of node 1, with a dormant one to node 9.
    fn dormant() -> Links {
        let mut links = Links::new(1 << 20);
        links.admit(connection(1, 9, 1, false), OWN);
        links.close_unused(Instant::now() + UNUSED_MAX, |_| true);
        assert!(links.is_dormant(NodeId(9)) && links.remove(1).is_none());
        links
    }

    fn message(correlation: u64) -> Envelope {
        let (id, incarnation, message) = (
            MessageId(correlation),
            Incarnation(1),
            Message::Eventual(EventualMessage::HandedOff { correlation }),
        );
        Envelope { id, cluster: None, from: OWN, incarnation, to: NodeId(9), message }
    }

    #[test]
    fn messages_wait_in_order_for_the_connection_that_the_smaller_node_dials() {
        let mut links = dormant();
        assert_eq!(
            [1, 2].map(|correlation| links.send(Lane::Urgent, &message(correlation))),
            [None, None]
        );
        assert_eq!(links.admit(connection(2, 9, 1, true), OWN), (Verdict::Duplicate, Vec::new()));
        let (urgent, mut sent) = mpsc::unbounded_channel();
        let dialled = Connection { urgent, ..connection(3, 9, 1, false) };
        assert_eq!(links.admit(dialled, OWN), (Verdict::Kept, Vec::new()));
        for correlation in [1, 2] {
            assert_eq!(sent.try_recv().unwrap().bytes, codec::encode_frame(&message(correlation)));
        }
    }

    #[test]
    fn a_restarted_peer_gets_a_new_link_without_the_waiting_messages() {
        let mut links = dormant();
        links.send(Lane::Urgent, &message(1));
        let (urgent, mut sent) = mpsc::unbounded_channel();
        let (_, inputs) = links.admit(Connection { urgent, ..connection(2, 9, 2, false) }, OWN);
        assert!(matches!(
            inputs[..],
            [Input::Link { up: false, .. }, Input::Link { up: true, .. }]
        ));
        assert!(sent.try_recv().is_err());
        assert_eq!(links.take_unsent(), [message(1)]);
    }

    #[test]
    fn a_new_process_waits_until_the_old_one_cannot_be_dialled() {
        let mut links = dormant();
        assert_eq!(links.admit(connection(2, 9, 2, true), OWN).0, Verdict::Duplicate);
        assert!(links.waking().eq([NodeId(9)]));
        assert!(links.dial_failed(NodeId(9)).is_some());
        assert_eq!(links.admit(connection(3, 9, 2, true), OWN).0, Verdict::Kept);
    }

    #[test]
    fn a_link_goes_down_if_messages_may_be_lost() {
        let mut links = dormant();
        assert_eq!(links.overdue(Instant::now() + WAKE_WAIT, |_| true), []);
        links.send(Lane::Urgent, &message(1));
        assert_eq!(links.overdue(Instant::now() + WAKE_WAIT, |_| true), [NodeId(9)]);

        let just_used = connection(2, 7, 1, false);
        let now = just_used.used;
        links.admit(just_used, OWN);
        assert!(matches!(links.closed_as_unused(2, now), Some(Input::Link { up: false, .. })));
    }
}
