//! Decides which node founds the cluster, when several nodes are started with the same list of founders.
//!
//! A node that wants to found begins a numbered *round*, and sends `Found` to the others. Each may answer `Promised`.
//! With the promises of a majority, the node founds the cluster, and the others join it. Before that, it is
//! [`listening`] for an earlier cluster, as is a node without a list. [`second_cluster`] notices a cluster that was
//! founded by mistake all the same, and [`waiting`] explains what a node without a cluster waits for.
//!
//! Silence never means that there is no cluster. A listed node founds one only when a majority of the
//! list, itself included, has no data and has promised to let it. A promise is durable before it is
//! sent, and names one node and one round. A node gives only one promise at a time. Only the named node can release it,
//! by saying that it has founded nothing and that promises of this round will never count. Any two majorities share a
//! node, so two nodes never both have one, whatever is lost or restarted in between.
//!
//! The first node of a list asks first, so it is the first leader if all lists begin with the same node. If
//! that node is not running, the others ask one after the other, and the founder later transfers leadership
//! to the first node of its list. Of two nodes that ask at the same time, the one with the greater id gives
//! way, whatever the order of their lists.
//!
//! If a majority of the list has lost its disks and all other nodes are silent, that majority founds a new
//! cluster. No node can tell that there was one before. So its nodes keep their promises on disk, as a sign that the
//! cluster is new, until all listed nodes have joined. If one of these turns out to have the older cluster, the nodes
//! of the new one stop serving keys.
//!
//! A node whose folder turns out to be outdated has lost only some data. It keeps the rest in a *renewed* folder, with
//! its last layout, and waits until its cluster admits it again. Such a *renewed node* proves that there is a cluster,
//! so nobody who has heard from it founds one.

mod listening;
mod second_cluster;
mod waiting;

use alloc::collections::BTreeSet;
use alloc::string::String;
use alloc::vec::Vec;

pub(super) use self::listening::Listening;
use super::{Adoption, Cluster, RETRY_INTERVAL};
use crate::format::keys::PROMISE;
use crate::format::node::Promise;
use crate::io::Founding;
use crate::io::outbox::Outbox;
use crate::model::error::JoinConflict;
use crate::model::id::{Epoch, LogPosition, NodeId, Replica};
use crate::model::message::cluster::ClusterMessage;
use crate::model::ring::layout::Layout;
use crate::model::time::{Micros, Mono};
use crate::primitives::codec;
use crate::primitives::hash;
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store};

/// The head start that the first node of a list gets, before the others try to found the cluster.
const HEAD_START: Micros = Micros::from_millis(1_000);

/// A node in the list of founders.
#[derive(Clone, Debug)]
struct ListedNode {
    id: NodeId,
    name: String,
}

/// An attempt of this node to collect the promises of a majority.
#[derive(Clone, Debug)]
struct Round {
    number: u64,
    /// The other nodes that have promised in this round.
    promised: BTreeSet<NodeId>,
}

/// A node that waits with a renewed folder. Such nodes are ordered by the epochs of their last layouts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
struct RenewedNode {
    epoch: Epoch,
    node: NodeId,
}

/// The progress in founding a listed cluster, as one of its nodes sees it.
#[derive(Clone, Debug, Default)]
pub(super) struct Ballot {
    /// The list in its order; empty if this node was given none.
    nodes: Vec<ListedNode>,
    /// The listed nodes that were in a cluster at their latest hello, even if their links have gone down since.
    in_cluster: BTreeSet<NodeId>,
    /// Since when this node reaches a majority of the list that is in no cluster.
    has_majority_since: Option<Mono>,
    /// The number of the last round. Each start begins at a random number, so that a promise from before a restart
    /// does not count for a new round.
    last_round: u64,
    /// The round in which this node asks for promises, if it does.
    own_round: Option<Round>,
    /// The promise that this node has made, if any.
    promise: Option<Promise>,
    /// The log position at which the promise becomes durable, once it is written.
    promise_at: Option<LogPosition>,
    /// The nodes that have sent the layout of another cluster since their latest hello.
    in_other_cluster: BTreeSet<NodeId>,
    /// Whether this process has seen a majority of the list without data. A new node takes this as a sign that its
    /// cluster has only just been founded, and so may be a second one.
    saw_empty_majority: bool,
    /// The nodes that are in an older cluster. If there is one, this node's cluster was founded by mistake.
    in_older_cluster: BTreeSet<NodeId>,
    /// Whether this node was alone and empty when it heard of the older cluster, and so loses nothing by joining that.
    may_return: bool,
    /// The renewed node with the latest layout, among those that have sent theirs.
    latest_renewed: Option<RenewedNode>,
    /// The last explanation of what this node waits for, so that it is recorded only once.
    last_reported_wait: String,
}

impl Ballot {
    pub(super) fn new(founding: &Founding, entropy: u64) -> Self {
        let names: &[String] = match founding {
            Founding::Listed { nodes } => nodes,
            Founding::Alone | Founding::First | Founding::Join | Founding::Rejoin => &[],
        };
        let nodes = names
            .iter()
            .map(|name| ListedNode { id: NodeId::of_name(name), name: name.clone() })
            .collect();
        Self { nodes, last_round: entropy, ..Self::default() }
    }

    fn listed_ids(&self) -> impl Iterator<Item = NodeId> {
        self.nodes.iter().map(|node| node.id)
    }

    fn is_listed(&self, node: NodeId) -> bool {
        self.listed_ids().any(|listed| listed == node)
    }

    fn is_first(&self, node: NodeId) -> bool {
        self.listed_ids().next() == Some(node)
    }

    /// For a node that is in a cluster: whether that cluster is still new. The node keeps its promise that long.
    fn marks_new_cluster(&self) -> bool {
        self.promise.is_some()
    }

    fn forget_promise(&mut self) {
        self.promise = None;
        self.promise_at = None;
    }

    /// The first node of the list asks at once. The others give it a head start, and then ask one after the other.
    fn delay_before_asking(&self, me: NodeId, listed_without_cluster: &[NodeId]) -> Micros {
        if self.is_first(me) {
            return Micros(0);
        }
        let nodes_ahead =
            listed_without_cluster.iter().take_while(|node| **node != me).count() as u64;
        Micros(HEAD_START.0 + RETRY_INTERVAL.0 * nodes_ahead)
    }

    fn majority(&self) -> usize {
        self.nodes.len() / 2 + 1
    }

    /// A hash that is equal for lists of the same nodes, in any order.
    fn digest(&self) -> u64 {
        let nodes: BTreeSet<NodeId> = self.listed_ids().collect();
        hash::of(&codec::encode(&nodes.iter().copied().collect::<Vec<_>>()))
    }

    /// Whether a majority, with this node itself, has promised to let this node found the cluster.
    fn is_won(&self) -> bool {
        self.own_round.as_ref().is_some_and(|round| round.promised.len() + 1 >= self.majority())
    }
}

// Deciding to found a cluster.
impl Cluster {
    /// Makes a node that has just started listen this long for an earlier cluster, if it may found one or is alone.
    pub fn listen_at_start(&mut self, now: Mono, wait: Micros) {
        let must_listen = match &self.layout {
            Some(layout) => layout.members.len() == 1,
            None => matches!(self.joining.founding, Founding::First | Founding::Listed { .. }),
        };
        if must_listen {
            self.joining.listening = Listening::begin(now, wait);
        }
    }

    /// Whether requests must wait, because an older cluster may yet turn out to have this node.
    #[must_use]
    pub fn holds_up_requests(&self) -> bool {
        self.is_member && !self.joining.listening.is_over()
    }

    /// Takes the next step towards founding a cluster. Returns whether this node founds it now.
    pub(super) fn seek_to_found(&mut self, now: Mono, out: &mut Outbox) -> bool {
        // Promises are collected while the node listens, so that the two waits do not add up.
        let may_found = self.means_to_be_alone() || self.seek_promises(now, out);
        may_found && self.joining.listening.is_over()
    }

    /// Whether this node was told of no others, and has not heard that any expect it. Such a node asks nobody to admit
    /// it: a linked node may merely have been given its address.
    pub(super) fn means_to_be_alone(&self) -> bool {
        match self.joining.founding {
            Founding::Alone => true,
            Founding::First => !self.knows_cluster() && self.joining.ballot.promise.is_none(),
            Founding::Join | Founding::Listed { .. } | Founding::Rejoin => false,
        }
    }

    /// Continues the founding of the listed cluster. Returns whether a majority has left it to this node.
    fn seek_promises(&mut self, now: Mono, out: &mut Outbox) -> bool {
        let me = self.me.node;
        let without_cluster = self.listed_without_cluster();
        let knows_cluster = self.knows_cluster();
        let ballot = &mut self.joining.ballot;

        if let Some((promise, at)) = ballot.promise.zip(ballot.promise_at) {
            // This node has promised, so it begins no round of its own. It repeats the promise in case that was lost.
            // If the promise no longer counts, the other node answers by releasing it.
            out.send_after(promise.founder, at, ClusterMessage::Promised { round: promise.round });
            return false;
        }
        if without_cluster.len() < ballot.majority() || knows_cluster {
            ballot.has_majority_since = None;
            return false;
        }

        let has_majority_since = *ballot.has_majority_since.get_or_insert(now);
        if now < has_majority_since + ballot.delay_before_asking(me, &without_cluster) {
            return false;
        }
        if ballot.is_won() {
            return true;
        }

        // Begin a round unless one is under way, and ask those who have not promised in it.
        let list_digest = ballot.digest();
        let round = ballot.own_round.get_or_insert_with(|| {
            ballot.last_round = ballot.last_round.wrapping_add(1);
            Round { number: ballot.last_round, promised: BTreeSet::new() }
        });
        for node in
            without_cluster.into_iter().filter(|node| *node != me && !round.promised.contains(node))
        {
            let message = ClusterMessage::Found { round: round.number, list: list_digest };
            out.send_without_sync(node, message);
        }
        // A node that is alone on its list has won already.
        ballot.is_won()
    }
}

// The promise as the sign of a new cluster, and other signs of a cluster.
impl Cluster {
    /// Makes the batch that stores a new layout also store or remove the promise, as that layout requires.
    pub fn add_promise_to(
        &self,
        Adoption { layout, enters_cluster }: &Adoption,
        batch: &mut Batch,
    ) {
        let promise = self.promise_in(layout, *enters_cluster);
        if !enters_cluster && promise == self.joining.ballot.promise {
            return;
        }
        match promise {
            Some(promise) => batch.put_record(PROMISE, &promise),
            None => batch.remove(PROMISE),
        }
    }

    /// Follows a new layout, once the batch of [`Self::add_promise_to`] is written.
    pub(super) fn update_promise_for(&mut self, layout: &Layout, enters_cluster: bool) {
        self.joining.ballot.promise = self.promise_in(layout, enters_cluster);
        if enters_cluster {
            self.joining.ballot.in_older_cluster.clear();
        }
    }

    /// The promise that this node keeps under a layout. In a new cluster, it lasts until all listed nodes are members.
    /// The promise then only marks the cluster as new, so its round does not matter.
    fn promise_in(&self, layout: &Layout, enters_cluster: bool) -> Option<Promise> {
        let ballot = &self.joining.ballot;
        let is_new = if enters_cluster {
            self.layout.is_none() && !self.joining.has_data()
        } else {
            ballot.marks_new_cluster()
        };
        let lacks_listed = ballot.listed_ids().any(|node| !layout.members.contains_key(&node));
        (is_new && lacks_listed).then_some(Promise { founder: layout.founder, round: 0 })
    }

    /// Notes that a peer is in this node's cluster now.
    ///
    /// A hello is sent only when a link opens. If the peer has changed clusters since, its hello names the former one.
    pub fn note_same_cluster(&mut self, peer: Replica) {
        if let Some(hello) = self.linked.get_mut(&peer.node)
            && hello.replica() == peer
            && hello.cluster.is_some()
        {
            hello.cluster = self.me.cluster;
        }
    }

    /// Another node that has said that it is in a cluster.
    fn known_member(&self) -> Option<NodeId> {
        self.joining.known_member.or_else(|| self.joining.ballot.in_cluster.first().copied())
    }

    /// Whether there is any sign of an existing cluster, so that none may be founded.
    fn knows_cluster(&self) -> bool {
        self.known_member().is_some()
            || self.joining.ballot.latest_renewed.is_some()
            || self.waits_for_readmission()
            // A member has refused a link because it could not reach this node. So there is a member.
            || self.joining.is_unreached
    }

    /// The listed nodes that are in no cluster, as far as this node can see, in the order of the list.
    /// This node is among them.
    fn listed_without_cluster(&self) -> Vec<NodeId> {
        let has_no_cluster = |node: &NodeId| {
            let peer = self.linked.get(node);
            *node == self.me.node || peer.is_some_and(|peer| peer.cluster.is_none())
        };
        self.joining.ballot.listed_ids().filter(has_no_cluster).collect()
    }
}

// Links, and the messages about promises.
impl Cluster {
    /// Handles a new link of a node without a cluster. Asks the peer to admit this node if it may have a cluster, and
    /// lets the first listed node begin founding as soon as it reaches a majority.
    pub fn on_link_up(&mut self, now: Mono, peer: NodeId, out: &mut Outbox) {
        if self.layout.is_some() || self.means_to_be_alone() {
            return;
        }

        if self.joining.ballot.majority() <= self.listed_without_cluster().len() {
            self.joining.ballot.saw_empty_majority = true;
        }

        if self.linked.get(&peer).is_some_and(|peer| peer.cluster.is_some()) {
            self.joining.is_unreached = false;
            self.ask_to_join(peer, out);
        } else if self.waits_for_readmission() {
            self.ask_to_join(peer, out);
        }

        if let Some(round) = &mut self.joining.ballot.own_round {
            round.promised.remove(&peer); // The peer may have lost its disk since it promised.
        }
        let ballot = &self.joining.ballot;
        // If this link has just completed a majority, the first node need not wait for its timer.
        if ballot.is_first(self.me.node) && self.listed_without_cluster().len() == ballot.majority()
        {
            self.retry_timer.set(now);
        }
    }

    /// Handles the request of a listed node to found the cluster. Returns whether the caller must write a promise,
    /// with `write_promise`.
    #[must_use]
    pub fn on_request_to_found(
        &mut self,
        from: NodeId,
        round: u64,
        list_digest: u64,
        out: &mut Outbox,
    ) -> bool {
        if self.layout.is_some() || self.knows_cluster() {
            return false; // There is a cluster to join. The other node asks to join it, too.
        }

        let ballot = &mut self.joining.ballot;
        if !ballot.nodes.is_empty() && ballot.digest() != list_digest {
            let refusal = ClusterMessage::JoinRefused(JoinConflict::DifferentFounders.into());
            out.send_without_sync(from, refusal);
            return false;
        }

        let requested = Promise { founder: from, round };
        let is_bound_to_other = ballot.promise.is_some_and(|promise| promise.founder != from);
        let is_already_written = ballot.promise == Some(requested) && ballot.promise_at.is_some();
        // Of two nodes that ask at the same time, the one with the smaller id goes on.
        let has_precedence =
            ballot.promise.is_none() && ballot.own_round.is_some() && self.me.node < from;
        if is_bound_to_other || is_already_written || has_precedence {
            return false;
        }

        // This node gives way, so the promises that it has collected will never count.
        if let Some(abandoned) = ballot.own_round.take() {
            for &node in &abandoned.promised {
                let release = ClusterMessage::Released { round: abandoned.number };
                out.send_without_sync(node, release);
            }
        }
        ballot.promise = Some(requested);
        ballot.promise_at = None;
        true
    }

    /// Handles a promise of another node. If it no longer counts, this node releases it.
    pub fn on_promised(&mut self, now: Mono, from: NodeId, round: u64, out: &mut Outbox) {
        if self.layout.is_some() {
            return; // This node has a cluster by now, and admits the other one when it asks.
        }
        let ballot = &mut self.joining.ballot;
        match &mut ballot.own_round {
            Some(current) if current.number == round => {
                current.promised.insert(from);
                if ballot.is_won() {
                    // The timer founds the cluster.
                    self.retry_timer.set(now);
                }
            }
            _ => out.send_without_sync(from, ClusterMessage::Released { round }),
        }
    }

    /// Handles the release of a promise, which will never count again. Returns whether the caller must remove the
    /// promise from the disk, with `write_promise`.
    #[must_use]
    pub fn on_released(&mut self, from: NodeId, round: u64) -> bool {
        let ballot = &mut self.joining.ballot;
        let is_released =
            self.layout.is_none() && ballot.promise == Some(Promise { founder: from, round });
        if is_released {
            ballot.forget_promise();
        }
        is_released
    }

    /// Continues with the promise that was found in the data folder. It and the layout are durable once the log is
    /// durable up to `at`.
    pub fn resume_promise(&mut self, promise: Option<Promise>, at: LogPosition) {
        let ballot = &mut self.joining.ballot;
        ballot.promise = promise;
        ballot.promise_at = promise.is_some().then_some(at);
        self.layout_at = at;
    }

    /// Writes the promise to the log, or removes it. The node that it names is told once that is durable.
    pub fn write_promise(&mut self, store: &mut Store, disk: &mut dyn Disk, out: &mut Outbox) {
        let ballot = &mut self.joining.ballot;
        let mut batch = Batch::default();
        match &ballot.promise {
            Some(promise) => batch.put_record(PROMISE, promise),
            None => batch.remove(PROMISE),
        }

        // If the disk is full, nothing is promised, and the other node asks again.
        let Ok(at) = store.apply_always(&batch, disk) else { return };
        if let Some(Promise { founder, round }) = ballot.promise {
            ballot.promise_at = Some(at);
            out.send_after(founder, at, ClusterMessage::Promised { round });
        }
    }

    /// The first listed node, if this node has founded the cluster instead of it.
    #[must_use]
    pub fn founded_instead_of(&self) -> Option<NodeId> {
        let first = self.joining.ballot.listed_ids().next()?;
        let founded = self.layout_as_member().is_some_and(|layout| layout.founder == self.me.node);
        (founded && first != self.me.node).then_some(first)
    }

    /// Invites the nodes that wait for the cluster which this one has just founded, so that they need
    /// not ask.
    pub(super) fn invite_after_founding(&self, out: &mut Outbox) {
        let is_new = self
            .layout_as_member()
            .is_some_and(|layout| layout.founder == self.me.node && layout.members.len() == 1);
        if !is_new {
            return;
        }
        for (&node, _) in self.linked.iter().filter(|(_, peer)| peer.cluster.is_none()) {
            out.send_after(node, self.layout_at, ClusterMessage::Invite { size: self.size() });
        }
    }
}
