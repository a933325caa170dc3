//! The links to other nodes, each over exactly one connection unless it is [`dormant`].
//!
//! A link connects two node ids. Both nodes may dial at once, and one may dial again before the other
//! notices that the old connection is dead. Then both must keep the same connection. [`replaces`] decides
//! from what both know: who dialled.
//!
//! A data folder belongs to one process. If another process claims the folder of a linked one, either the
//! old process has ended, or the folder was copied. If the old process answers a ping that was
//! sent after the claim, the folder is a copy, and the new process is refused ([`Challenge`]).
//!
//! The core finds [outdated folders](kv_core::outdated_detection). A node of an earlier release takes no part in that, so it is
//! refused here if its boot count is lower than before.
//!
//! The same challenge decides between two data folders with one name, except that a member never has to wait.

mod dormant;
mod sending;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use kv_core::io::Input;
use kv_core::model::id::{BootCount, Incarnation, NodeId, Replica};
use kv_core::model::message::{Envelope, Hello};
use kv_core::outdated_detection::checks_folders;
use tokio::sync::{mpsc, oneshot};
use tracing::debug;

use crate::server::link::{Backlog, CloseReason, Gathered, Pings, Process, Queued};

/// After this long without an answer to a ping, the process behind a link is considered dead.
const PONG_WAIT: Duration = Duration::from_secs(3);

/// The most nodes whose boot counts are remembered.
const SEEN_MAX: usize = 10_000;

/// Identifies a connection within this process.
pub(crate) type ConnectionId = u64;

/// A connection over which the peer has sent its hello, as the driver sees it.
pub(crate) struct Connection {
    pub(crate) id: ConnectionId,
    pub(crate) peer: Hello,
    /// Whether the peer was a member when it sent its hello.
    pub(crate) is_member: bool,
    /// The node that has answered at the address which the peer states, if that was dialled.
    pub(crate) at_address: Option<Replica>,
    pub(crate) process: Process,
    /// The pings that show whether that process still runs.
    pub(crate) pings: Arc<Pings>,
    pub(crate) dialled_by_peer: bool,
    /// The lane for frames that must not wait behind large ones.
    pub(crate) urgent: mpsc::UnboundedSender<Queued>,
    /// The lane for all other frames.
    pub(crate) bulk: mpsc::UnboundedSender<Queued>,
    /// The part of the bulk lane for large frames that others may overtake.
    pub(crate) large: mpsc::UnboundedSender<Queued>,
    /// What waits in these three queues.
    pub(crate) backlog: Arc<Backlog>,
    /// The next frame for the bulk lane.
    pub(crate) gathered: Gathered,
    /// Dropping it ends the connection at once. Sending on it first tells the peer that it was unused.
    pub(crate) open: oneshot::Sender<()>,
    /// When the connection was last seen to carry a message.
    pub(crate) used: Instant,
}

/// The decision about a new connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Verdict {
    /// The connection is now the link.
    Kept,
    /// Another connection remains the link, at least until the next dial; this one closes.
    Duplicate,
    /// The peer must not use this name or data folder. The connection closes with this reason.
    Refused(CloseReason),
}

/// A new process that claims the name of a linked one. Open until it is known whether the linked
/// process still answers.
struct Challenge {
    by: Process,
    since: Instant,
    /// The last ping sent before the claim.
    after: u64,
}

/// All links of the node.
#[derive(Default)]
pub(crate) struct Links {
    links: BTreeMap<NodeId, Connection>,
    dormant: BTreeMap<NodeId, dormant::Dormant>,
    challenges: BTreeMap<NodeId, Challenge>,
    /// The data folder of each node linked so far, and its boot count.
    seen: BTreeMap<NodeId, (Incarnation, BootCount)>,
    /// The messages that waited for dormant links which have gone down.
    unsent: Vec<Envelope>,
    /// The share of the memory budget for the backlogs of all links, in bytes.
    bytes_max: u64,
    /// The links with a large backlog, each with whether the node takes it for congested.
    backed_up: BTreeMap<NodeId, bool>,
    /// The links that may have gathered messages.
    gathering: Vec<NodeId>,
}

impl Links {
    pub(crate) fn new(bytes_max: u64) -> Self {
        Self { bytes_max, ..Self::default() }
    }

    /// Admits or refuses a connection. Also returns the inputs that notify the node.
    pub(crate) fn admit(&mut self, new: Connection, own: NodeId) -> (Verdict, Vec<Input>) {
        let mut inputs = Vec::new();
        let Hello { node, incarnation, boot, .. } = new.peer;
        let is_old =
            self.seen.get(&node).is_some_and(|seen| seen.0 == incarnation && boot < seen.1);
        if is_old && !checks_folders(&new.peer) {
            return (Verdict::Refused(CloseReason::Outdated), inputs);
        }
        if let Some(link) = self.dormant.remove(&node) {
            return self.wake(link, new, own);
        }
        if let Some(old) = self.links.get(&node) {
            if incarnation != old.peer.incarnation {
                let is_certain = new.is_member || new.process == old.process;
                if !is_certain && let Some(verdict) = challenge(&mut self.challenges, &new, old) {
                    return (verdict, inputs);
                }
            } else if new.process != old.process {
                if let Some(verdict) = challenge(&mut self.challenges, &new, old) {
                    return (verdict, inputs);
                }
            } else if !replaces(&new, old, own) {
                debug!(peer = new.peer.name, "closed a duplicate connection");
                return (Verdict::Duplicate, inputs);
            }
            debug!(peer = new.peer.name, "a new connection replaced the old one");
            inputs.push(Input::Link { peer: old.peer.clone(), up: false });
        }
        inputs.push(Input::Link { peer: new.peer.clone(), up: true });
        self.challenges.remove(&node);
        if self.seen.len() >= SEEN_MAX {
            self.seen.pop_first();
        }
        self.seen.insert(node, (incarnation, boot));
        self.backed_up.remove(&node);
        self.links.insert(node, new);
        (Verdict::Kept, inputs)
    }

    /// Removes a closed connection. If it was a link, returns the input that notifies the node.
    pub(crate) fn remove(&mut self, connection: ConnectionId) -> Option<Input> {
        let peer = *self.links.iter().find(|(_, link)| link.id == connection)?.0;
        self.take_down(peer)
    }

    /// Takes down the link to a node, and returns the input that notifies the node.
    pub(crate) fn take_down(&mut self, peer: NodeId) -> Option<Input> {
        let dormant = self.dormant.remove(&peer).map(|link| self.give_up(link));
        let hello = self.links.remove(&peer).map(|link| link.peer).or(dormant)?;
        self.challenges.remove(&peer);
        Some(Input::Link { peer: hello, up: false })
    }

    /// Whether a connection is currently the link to a node.
    pub(crate) fn is_current(&self, peer: NodeId, connection: ConnectionId) -> bool {
        self.links.get(&peer).is_some_and(|link| link.id == connection)
    }

    /// Whether a linked node has answered at the address that it states.
    pub(crate) fn is_at_address(&self, peer: &Hello) -> bool {
        self.links.get(&peer.node).is_some_and(|link| link.at_address == Some(peer.replica()))
    }

    /// The hello of every linked node.
    pub(crate) fn hellos(&self) -> BTreeMap<NodeId, Hello> {
        let dormant = self.dormant.values().map(|link| &link.peer);
        let peers = self.links.values().map(|link| &link.peer).chain(dormant);
        peers.map(|peer| (peer.node, peer.clone())).collect()
    }
}

/// Decides about a process that claims the name of a linked one; `None` if the linked process has
/// ended. Until that is known, the new process has to dial again.
fn challenge(
    challenges: &mut BTreeMap<NodeId, Challenge>,
    new: &Connection,
    old: &Connection,
) -> Option<Verdict> {
    let begin = || Challenge {
        by: new.process,
        since: Instant::now(),
        after: old.pings.sent.load(Ordering::Relaxed),
    };
    let challenge = challenges.entry(new.peer.node).or_insert_with(begin);
    if challenge.by != new.process {
        *challenge = begin();
    }
    if challenge.after < old.pings.answered.load(Ordering::Relaxed) {
        let is_copy = new.peer.incarnation == old.peer.incarnation;
        let reason = if is_copy { CloseReason::Copied } else { CloseReason::NameTaken };
        return Some(Verdict::Refused(reason));
    }
    old.pings.wanted.notify_one();
    (challenge.since.elapsed() < PONG_WAIT).then_some(Verdict::Duplicate)
}

/// Whether a new connection replaces the old one to the same process.
///
/// If the same side dialled both, it has given up the old one. Otherwise both sides dialled at once, and
/// both keep the connection that the node with the smaller id dialled.
fn replaces(new: &Connection, old: &Connection, own: NodeId) -> bool {
    let peer_is_smaller = new.peer.node < own;
    new.dialled_by_peer == old.dialled_by_peer || new.dialled_by_peer == peer_is_smaller
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;
    use kv_core::model::id::{BootCount, Incarnation};
    use kv_core::model::release::ClusterVersion;
    use kv_core::model::release::Release;
    use kv_core::model::ring::Placement;

    pub(crate) fn connection(
        id: ConnectionId,
        peer: u64,
        boot: u64,
        dialled_by_peer: bool,
    ) -> Connection {
        let peer = Hello {
            node: NodeId(peer),
            name: format!("n{peer}"),
            address: String::new(),
            incarnation: Incarnation(peer),
            boot: BootCount(boot),
            cluster: None,
            placement: Placement::default(),
            release: Release::default(),
            version: ClusterVersion::NEWEST,
        };
        let (urgent, _) = mpsc::unbounded_channel();
        let (bulk, _) = mpsc::unbounded_channel();
        let (open, _) = oneshot::channel();
        Connection {
            id,
            peer,
            is_member: false,
            at_address: None,
            process: (boot, 0),
            pings: Arc::default(),
            dialled_by_peer,
            urgent,
            large: bulk.clone(),
            bulk,
            backlog: Arc::default(),
            gathered: Gathered::default(),
            open,
            used: Instant::now(),
        }
    }

    #[test]
    fn both_nodes_keep_the_same_connection_when_they_dial_each_other() {
        for first in [false, true] {
            // Nodes 1 and 2 have dialled each other. Each end sees the two connections in either order.
            let kept_by = |own: u64, first: bool| {
                let (peer, mut links) = (3 - own, Links::default());
                let own = NodeId(own);
                // A connection's id is that of the node that dialled it.
                let new = |by_peer: bool| {
                    connection(if by_peer { peer } else { own.0 }, peer, 1, by_peer)
                };
                links.admit(new(first), own);
                links.admit(new(!first), own);
                links.links[&NodeId(peer)].id
            };
            assert_eq!([kept_by(1, first), kept_by(2, first), kept_by(2, !first)], [1; 3]);
        }
    }

    #[test]
    fn a_restarted_node_is_linked_once_its_old_process_is_silent() {
        let mut links = Links::default();
        links.admit(connection(1, 9, 1, false), NodeId(1));
        let (verdict, _) = links.admit(connection(2, 9, 2, true), NodeId(1));
        assert_eq!(verdict, Verdict::Duplicate);
        links.challenges.get_mut(&NodeId(9)).unwrap().since -= PONG_WAIT;
        let (verdict, inputs) = links.admit(connection(2, 9, 2, true), NodeId(1));
        assert_eq!(verdict, Verdict::Kept);
        let ups: Vec<bool> =
            inputs.iter().map(|input| matches!(input, Input::Link { up: true, .. })).collect();
        assert_eq!(ups, [false, true]);
        assert!(links.remove(1).is_none());
        assert!(links.remove(2).is_some());
    }

    #[test]
    fn a_process_on_a_copied_folder_is_refused_while_the_first_still_answers() {
        let mut links = Links::default();
        let first = connection(1, 9, 1, false);
        let pings = Arc::clone(&first.pings);
        pings.sent.store(5, Ordering::Relaxed);
        links.admit(first, NodeId(1));
        // Neither an earlier answer nor the answer to an earlier ping proves anything.
        for answered in [4, 5] {
            pings.answered.store(answered, Ordering::Relaxed);
            let verdict = links.admit(connection(2, 9, 2, true), NodeId(1)).0;
            assert_eq!(verdict, Verdict::Duplicate);
        }
        pings.answered.store(6, Ordering::Relaxed);
        let verdict = links.admit(connection(3, 9, 2, true), NodeId(1)).0;
        assert_eq!(verdict, Verdict::Refused(CloseReason::Copied));
        assert!(links.is_current(NodeId(9), 1));
    }

    #[test]
    fn an_earlier_release_with_a_lower_boot_count_is_refused() {
        let mut links = Links::default();
        links.admit(connection(1, 9, 7, false), NodeId(1));
        links.remove(1);
        let mut old = connection(2, 9, 6, true);
        old.peer.release.newest = ClusterVersion::RECOVERY;
        let verdict = links.admit(old, NodeId(1)).0;
        assert_eq!(verdict, Verdict::Refused(CloseReason::Outdated));
    }

    /// A connection of another process, with the name of node 9 and another data folder.
    fn other_folder(id: ConnectionId) -> Connection {
        let mut connection = connection(id, 9, 5, true);
        connection.peer.incarnation = Incarnation(77);
        connection
    }

    #[test]
    fn a_second_node_with_the_same_name_does_not_disturb_the_first() {
        let (mut links, first) = (Links::default(), connection(1, 9, 1, false));
        let pings = Arc::clone(&first.pings);
        links.admit(first, NodeId(1));
        assert_eq!(links.admit(other_folder(2), NodeId(1)), (Verdict::Duplicate, Vec::new()));
        pings.answered.store(1, Ordering::Relaxed);
        let refusal = Verdict::Refused(CloseReason::NameTaken);
        assert_eq!(links.admit(other_folder(3), NodeId(1)), (refusal, Vec::new()));
        assert!(links.is_current(NodeId(9), 1));
    }

    #[test]
    fn a_node_with_a_new_folder_is_linked_once_its_old_process_is_silent() {
        let mut links = Links::default();
        links.admit(connection(1, 9, 1, false), NodeId(1));
        assert_eq!(links.admit(other_folder(2), NodeId(1)).0, Verdict::Duplicate);
        links.challenges.get_mut(&NodeId(9)).unwrap().since -= PONG_WAIT;
        assert_eq!(links.admit(other_folder(3), NodeId(1)).0, Verdict::Kept);
    }

    #[test]
    fn a_member_takes_its_link_back_from_a_namesake() {
        let mut links = Links::default();
        links.admit(other_folder(1), NodeId(1));
        let member = Connection { is_member: true, ..connection(2, 9, 1, true) };
        assert_eq!(links.admit(member, NodeId(1)).0, Verdict::Kept);
    }
}
