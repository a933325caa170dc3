//! Membership and ownership: the only state machine that creates new layouts.
//!
//! Every change is a command, and [`change`] applies commands as pure functions. A Raft group, the
//! *metadata group*, puts them in order: a member sends a command to the group's leader, the leader
//! appends it to the Raft log, and every replica applies it once it is committed ([`Cluster::apply`]).
//! The leader also sends each new layout to all members, because some may not have the entry yet. A
//! layout names the entry that produced it, so it is the same whether a node has computed or received it.
//!
//! A *layout* lists the members and the users, and says where data belongs. Its *epoch* is its version number. A node
//! *adopts* a layout when it stores the layout and switches to it.
//!
//! A command only says where data belongs. The members then move the data, and announce their progress with further
//! commands, the [`reports`]. For example, a member reports the partitions that it has sent to their new owners. A
//! shard of `strong` has *settled* once its assigned members vote in it. A leaving member is *drained* once all its
//! data has moved, and it no longer votes.
//!
//! Any message may be lost, so one timer repeats all proposals and reports until the layout shows their effect.
//!
//! # Example
//!
//! n4 joins n1, n2 and n3, whose layout has epoch 7. These commands move one partition of `eventual` from n3 to n4.
//! Those for other partitions and keyspaces are left out.
//!
//! ```text
//! committed command                       epoch   phase      senders
//! AddMember n4                            8       Learning   n3 n1 n2 n4
//! PartitionsSent since 8, from n4         8       Learning   n3 n1 n2
//! PartitionsSent since 8, from n3         8       Learning   n1 n2
//! PartitionsSent since 8, from n1, n2     8       Learning
//! BeginPhase Joint                        9       Joint      n3
//! PartitionsSent since 8, from n3 again   9       Joint      n3
//! PartitionsSent since 9, from n3         10      at rest
//! ```
//!
//! n4 is a sender too, in case it has brought keys along. Only a change of the quorums raises the epoch. Members repeat
//! their reports, so each names its phase: the second one from n3 must not count for `Joint`. If n3 were down, this
//! partition would stay in `Learning`, and its old owners would go on serving.
//!
//! # Invariants
//!
//! - **All members compute the same layouts.** Raft orders the commands, and [`change::apply`] uses nothing but the
//!   command and the layout before it.
//! - **A node never returns to an earlier layout of its cluster.** [`Cluster::decide_adoption`] refuses it. Only a
//!   forced recovery, which begins a new era, can undo changes.
//! - **A command has no effect if the epoch has risen since it was proposed,** unless it is a join or a report.
//!   [`Cluster::apply`] skips it.
//! - **A new owner counts only once the senders that it needs have reported.** `partition_moves::may_begin` refuses it
//!   before.
//! - **The last member never leaves.** [`change::has_effect`] refuses that, and `Layout::check_invariants` checks it.
//!
//! # Parts
//!
//! A node without a cluster founds one or asks others to admit it ([`joining`]). A request that changes
//! the cluster waits as a [`PendingChange`] until a layout fulfils it. One such change is a *merge*, in which one of
//! two clusters gives up its layout and joins the other.
//!
//! A Raft group that has lost its majority for good needs an operator ([`recovery`]).

pub mod change;
mod founding;
pub mod health;
mod joining;
mod namesakes;
mod partition_moves;
mod pending;
pub mod preview;
pub mod recovery;
mod reports;
mod shard_placement;

use alloc::boxed::Box;
use alloc::sync::Arc;
use alloc::vec::Vec;

pub use self::namesakes::{BadClaim, claims_place};
pub use self::pending::PendingChange;
pub use crate::format::node::Promise;

use alloc::collections::{BTreeMap, BTreeSet};

use crate::io::Boot;
use crate::io::outbox::Outbox;
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::{Epoch, Index, LogPosition, NodeId, Replica, RequestId};
use crate::model::message::Hello;
use crate::model::message::cluster::{ClusterCommand, ClusterMessage};
use crate::model::message::raft::Membership;
use crate::model::ring::layout::{Layout, voters_among};
use crate::model::ring::sharding::{ContextKey, ShardingChange};
use crate::model::ring::spread;
use crate::model::time::{Micros, Mono, Now};
use crate::model::timers::{Timer, earliest};
use crate::primitives::invariant;

/// How often proposals, reports and requests to join are repeated until they succeed.
const RETRY_INTERVAL: Micros = Micros::from_millis(300);

/// How long a change of the cluster may take before the client is told that its outcome is unknown.
const CHANGE_TIMEOUT: Micros = Micros::from_millis(10_000);

/// The part of a node in the membership protocol: its layout, and the changes and reports that it has under way.
#[derive(Clone, Debug)]
pub struct Cluster {
    /// How this node introduces itself. Its cluster and version follow the layout.
    me: Hello,
    /// The number of partitions of this node's data, or of the cluster that it would found.
    partitions: u16,
    /// The number of shards of the cluster that this node would found.
    shards: u32,
    /// The key with which that cluster would sign causal contexts.
    context_key: ContextKey,
    /// Whether this node may hold keys of `strong` or `causal`, which it would lose by joining another cluster.
    holds_keys: bool,
    layout: Option<Layout>,
    /// Whether the layout lists this node as a member. Cached, because almost every input needs it.
    is_member: bool,
    /// The log position of the layout. Nobody is told of the layout before it is durable.
    layout_at: LogPosition,
    joining: joining::Joining,
    /// The nodes that were refused because a member has their name.
    namesakes: namesakes::Namesakes,
    /// The hello of each node to which a link is up.
    linked: BTreeMap<NodeId, Hello>,
    /// The changes that clients of this node wait for.
    pending: pending::PendingChanges,
    /// The progress that this node has to report.
    reports: reports::Reports,
    /// The leader of the metadata group, as far as this node knows.
    leader: Option<NodeId>,
    /// The voters and learners of the metadata group, as last committed.
    metadata_membership: Arc<Membership>,
    /// The commands that this node is to append to the log as the leader, with the epochs they were
    /// proposed under.
    proposals: Vec<(Epoch, ClusterCommand)>,
    retry_timer: Timer,
}

/// A layout that this node is to switch to. The node writes it to its log, then calls [`Cluster::on_adoption_stored`].
#[derive(Clone, Debug)]
pub struct Adoption {
    /// The new layout.
    pub layout: Layout,
    /// Whether the layout is that of this node's first cluster, or of another cluster than before.
    pub enters_cluster: bool,
}

impl Adoption {
    /// The adoption of another layout of the cluster that this node is in.
    pub(crate) fn within_cluster(layout: Layout) -> Self {
        Self { layout, enters_cluster: false }
    }

    /// The adoption with which this node founds or joins a cluster.
    fn entering_cluster(layout: Layout) -> Self {
        Self { layout, enters_cluster: true }
    }
}

/// The members that should be in the metadata group, by their roles.
#[derive(Debug, Default)]
pub struct MetadataRoles {
    /// The members that vote.
    pub voters: BTreeSet<Replica>,
    /// All other members. They get the log, but do not vote.
    pub learners: BTreeSet<Replica>,
}

// The layout and the links of this node.
impl Cluster {
    /// Creates this part of a node that has just been opened, with the layout found in its data folder.
    ///
    /// `entropy` is a random number for founding a cluster together with listed nodes.
    #[must_use]
    pub fn new(now: Now, me: Hello, boot: &Boot, entropy: u64, layout: Option<Layout>) -> Self {
        let partitions = layout.as_ref().map_or(boot.partitions, |layout| layout.ring.partitions());
        let is_member =
            layout.as_ref().is_some_and(|layout| layout.is_member(me.node, me.incarnation));
        let mut joining = joining::Joining::new(now.mono, &boot.founding, entropy);
        if layout.is_some() {
            joining.on_joined();
        }

        Self {
            pending: pending::PendingChanges::new(me.node),
            me,
            partitions,
            shards: boot.shards,
            context_key: boot.context_key.clone(),
            holds_keys: false,
            layout,
            is_member,
            layout_at: LogPosition::START,
            joining,
            namesakes: namesakes::Namesakes::default(),
            linked: BTreeMap::new(),
            reports: reports::Reports::new(now.mono),
            leader: None,
            metadata_membership: Arc::default(),
            proposals: Vec::new(),
            retry_timer: Timer::at(now.mono + RETRY_INTERVAL),
        }
    }

    /// Whether the known layout lists this node, with its present data folder.
    #[must_use]
    pub fn is_member(&self) -> bool {
        self.is_member
    }

    /// The layout, if this node is a member of it.
    #[must_use]
    pub fn layout_as_member(&self) -> Option<&Layout> {
        if self.is_member { self.layout.as_ref() } else { None }
    }

    /// The layout that this node knows, even if it is no longer a member.
    #[must_use]
    pub fn layout(&self) -> Option<&Layout> {
        self.layout.as_ref()
    }

    /// The epoch of the known layout, or zero without one.
    #[must_use]
    pub fn epoch(&self) -> Epoch {
        self.layout().map_or(Epoch(0), |layout| layout.epoch)
    }

    /// Whether both this node and `other`, with that data folder, are members.
    #[must_use]
    pub fn has_member(&self, other: Replica) -> bool {
        self.layout_as_member()
            .is_some_and(|layout| layout.is_member(other.node, other.incarnation))
    }

    /// What this node sends first on every link.
    #[must_use]
    pub fn hello(&self) -> &Hello {
        &self.me
    }

    /// The nodes to which a link is up.
    #[must_use]
    pub fn linked(&self) -> &BTreeMap<NodeId, Hello> {
        &self.linked
    }

    /// Records that a link has come up.
    pub fn add_link(&mut self, peer: Hello) {
        self.linked.insert(peer.node, peer);
    }

    /// Records that a link has gone down.
    pub fn remove_link(&mut self, peer: NodeId) {
        self.linked.remove(&peer);
        self.joining.listening.forget_caller(peer);
    }
}

// Changes: from a client's request to a committed command.
impl Cluster {
    /// When [`Self::on_timer`] is due.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Mono> {
        earliest(self.retry_timer.deadline(), self.joining.listening.next_deadline())
    }

    /// Repeats what has not succeeded yet, and gives up on changes that took too long.
    ///
    /// Returns a layout if this node has just founded a cluster. `entropy` then becomes the cluster's id, and
    /// `replicas` its N, the number of copies of each key. Neither is used otherwise.
    pub fn on_timer(
        &mut self,
        now: Now,
        entropy: u64,
        replicas: u64,
        out: &mut Outbox,
    ) -> Option<Adoption> {
        let has_listened = self.joining.listening.on_timer(now.mono);
        let is_retry_due = self.retry_timer.take_due(now.mono);
        if !has_listened && !is_retry_due {
            return None;
        }

        self.spread_enabled_auth(now.mono, out);
        self.pending.expire(now.mono, self.layout.as_ref(), self.layout_at, out);

        let adoption = if self.is_member {
            self.repeat_proposals(now, out);
            None
        } else {
            self.seek_membership(now, entropy, replicas, out)
        };
        self.update_retry_timer(now.mono);
        adoption
    }

    /// Proposes a change for a client, which is answered once a layout fulfils the change.
    pub fn request_change(
        &mut self,
        now: Now,
        id: RequestId,
        change: PendingChange,
        out: &mut Outbox,
    ) {
        if let PendingChange::Merge(peer) = change {
            return self.request_merge(now, id, peer, out);
        }
        if let Some(command) = change.command()
            && let Err(error) = self.propose(command, out)
        {
            return out.refuse(id, error);
        }

        self.pending.insert(now.mono, id, change);
        self.answer_fulfilled(out);
        self.update_retry_timer(now.mono);
    }

    /// Forgets the change of a client that no longer waits. The change may still happen.
    pub fn forget_change(&mut self, id: RequestId) {
        self.pending.remove(id);
    }

    /// Proposes a change: the leader appends it to the log, any other member sends it to the leader.
    ///
    /// # Errors
    ///
    /// As for [`Self::check_proposal`]. Nothing is proposed then.
    pub fn propose(
        &mut self,
        command: ClusterCommand,
        out: &mut Outbox,
    ) -> Result<(), RequestError> {
        let (leader, epoch) = self.check_proposal(&command)?;
        if leader == self.me.node {
            self.proposals.push((epoch, command));
        } else {
            out.send_after(leader, self.layout_at, ClusterMessage::Propose { epoch, command });
        }
        Ok(())
    }

    /// Checks whether a change can be proposed now. Returns the leader, and the epoch to propose it under.
    ///
    /// # Errors
    ///
    /// If this node knows no layout, its layout rules the change out, or no leader can be reached.
    pub fn check_proposal(
        &self,
        command: &ClusterCommand,
    ) -> Result<(NodeId, Epoch), RequestError> {
        let layout = self.layout.as_ref().ok_or(Unavailable::NotMember)?;
        change::has_effect(layout, command)?;

        let is_reachable =
            |leader: &NodeId| *leader == self.me.node || self.linked.contains_key(leader);
        let leader = self.leader.filter(is_reachable).ok_or(Unavailable::NoMetadataLeader)?;
        Ok((leader, layout.epoch))
    }

    /// Takes in a command that a member has sent to this node as the leader.
    pub fn on_propose(&mut self, epoch: Epoch, command: ClusterCommand) {
        let Some(layout) = &self.layout else { return };
        // The sender may not know that the newcomer is a namesake: another machine with the name of a member.
        let adds_namesake = match &command {
            ClusterCommand::AddMember { name, incarnation, address, .. } => {
                self.namesakes.is_namesake(layout, NodeId::of_name(name), *incarnation, address)
            }
            _ => false,
        };
        // Unlike `apply`, this makes no exception for a join: a sender with an older layout has checked the newcomer
        // against that layout. The newcomer asks again, and is then checked anew.
        if !Self::is_stale(layout, epoch, &command) && !adds_namesake {
            self.proposals.push((epoch, command));
        }
    }

    /// Sets the committed voters and learners of the metadata group. A leaving member is removed only once it no longer
    /// votes, so this may complete a removal.
    pub fn set_metadata_membership(
        &mut self,
        metadata_membership: &Arc<Membership>,
        out: &mut Outbox,
    ) {
        if !Arc::ptr_eq(&self.metadata_membership, metadata_membership) {
            self.metadata_membership = Arc::clone(metadata_membership);
            self.remove_drained_members(out);
            self.answer_fulfilled(out);
        }
    }

    /// Whether any command waits to be appended to the log.
    #[must_use]
    pub fn has_proposals(&self) -> bool {
        !self.proposals.is_empty()
    }

    /// Takes the commands to append to the log, with the epochs they were proposed under.
    pub fn take_proposals(&mut self) -> Vec<(Epoch, ClusterCommand)> {
        core::mem::take(&mut self.proposals)
    }

    /// Sets whether this node holds keys that it would lose by joining another cluster.
    pub fn set_holds_keys(&mut self, holds_keys: bool) {
        self.holds_keys = holds_keys;
    }

    /// Whether this node knows a leader of the metadata group.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.leader.is_some()
    }

    /// Sets the leader of the metadata group, as far as this node knows it.
    pub fn set_leader(&mut self, leader: Option<NodeId>) {
        self.leader = leader;
    }

    /// Applies a committed command, the entry `at` of the log. Returns the new layout, or `None` if
    /// nothing changes because the command is refused or was applied before.
    #[must_use]
    pub fn apply(
        before: &Layout,
        at: Index,
        epoch: Epoch,
        command: &ClusterCommand,
    ) -> Option<Layout> {
        // Several nodes may join at the same time, and each join raises the epoch. So a join stays valid under a later
        // epoch. Other changes were meant for the layout that their sender knew.
        let is_join = matches!(command, ClusterCommand::AddMember { .. });
        let was_applied = at <= before.at;
        let is_valid = is_join || !Self::is_stale(before, epoch, command);
        if was_applied || !is_valid {
            return None;
        }

        let Ok(Some(next)) = change::apply(before, command) else { return None };
        Some(Layout { at, ..next })
    }

    /// Whether a command that was proposed under `epoch` is *stale*, because the layout has changed since. A report
    /// never is: `change::has_effect` checks by its content whether it still applies.
    fn is_stale(layout: &Layout, epoch: Epoch, command: &ClusterCommand) -> bool {
        let is_report = matches!(
            command,
            ClusterCommand::MoveDone { .. }
                | ClusterCommand::PartitionsSent { .. }
                | ClusterCommand::BeginPhase { .. }
                | ClusterCommand::ShardSettled { .. }
                | ClusterCommand::MemberDrained { .. }
                | ClusterCommand::Sharding(ShardingChange::Report(..))
        );
        epoch < layout.epoch && !is_report
    }

    /// Chooses the voters and the learners of the metadata group, given its current voters and the nodes that this one
    /// can reach. The number of voters is odd. Members that stay and can be reached come first, in as many zones as
    /// possible. Those that already vote are preferred.
    #[must_use]
    pub fn choose_metadata_roles(
        &self,
        current_voters: &BTreeSet<Replica>,
        reachable: &BTreeSet<NodeId>,
    ) -> MetadataRoles {
        let Some(layout) = &self.layout else { return MetadataRoles::default() };
        let mut members: Vec<Replica> = layout
            .members
            .iter()
            .map(|(node, member)| Replica { node: *node, incarnation: member.incarnation })
            .collect();
        let voter_count = voters_among(layout.staying().count());

        // The best candidates come first, because `false` sorts before `true`.
        members.sort_by_key(|member| {
            let leaving = layout.members.get(&member.node).is_some_and(|member| member.leaving);
            let unreachable = !reachable.contains(&member.node);
            let is_no_voter = !current_voters.contains(member);
            let is_other_node = member.node != self.me.node;
            (leaving, unreachable, is_no_voter, is_other_node, *member)
        });

        // The members that stay and can be reached are spread over the zones. If they are too few, the best of the
        // others fill up. Whoever is left becomes a learner.
        let is_fit = |node: &NodeId| {
            reachable.contains(node)
                && layout.members.get(node).is_some_and(|member| !member.leaving)
        };
        let fit = members.iter().map(|member| member.node).filter(is_fit);
        let chosen = spread(&fit, voter_count, |one, other| layout.share_zone(one, other));
        let (mut ranked, others): (Vec<_>, Vec<_>) =
            members.into_iter().partition(|member| chosen.contains(&member.node));
        ranked.extend(others);

        let (voters, learners) = ranked.split_at(voter_count.min(ranked.len()));
        MetadataRoles {
            voters: voters.iter().copied().collect(),
            learners: learners.iter().copied().collect(),
        }
    }
}

// Switching to a new layout.
impl Cluster {
    /// Decides whether to switch to a layout that has arrived.
    #[must_use]
    pub fn decide_adoption(&self, layout: Layout) -> Option<Adoption> {
        if !layout.is_valid() {
            return None;
        }
        let mine = self.layout.as_ref();
        if mine.is_some_and(|mine| mine.ring.partitions() != layout.ring.partitions()) {
            return None; // The keys stored here would no longer be found.
        }

        if let Some(mine) = mine
            && mine.cluster == layout.cluster
        {
            let is_newer = layout.replaces(mine, self.me.replica());
            return is_newer.then_some(Adoption::within_cluster(layout));
        }

        // The layout is of another cluster. If it lists this node, the node has asked to join, although it may have
        // forgotten that in a restart. The node switches only if it leaves no other member, no keys and no users
        // behind.
        let is_admitted = layout.is_member(self.me.node, self.me.incarnation);
        let is_alone = self.layout_as_member().is_none_or(|mine| mine.members.len() == 1);
        let loses_keys = self.holds_keys && self.is_member;
        // Check for users again: a client may have created one here since this node asked to join.
        let loses_users = mine.is_some_and(|mine| !mine.auth.users.is_empty());
        // A node that has lost data rejoins only the cluster that it was in.
        let belongs_elsewhere = self
            .joining
            .former_layout
            .as_ref()
            .is_some_and(|former| former.cluster != layout.cluster);

        let may_adopt =
            is_admitted && is_alone && !loses_keys && !loses_users && !belongs_elsewhere;
        may_adopt.then_some(Adoption::entering_cluster(layout))
    }

    /// Takes in a layout that only adds a report. Such a layout keeps the epoch, and needs no [`Adoption`]. Its record
    /// ends at `at` in the node's log.
    pub fn on_report_stored(&mut self, layout: Layout, at: LogPosition, out: &mut Outbox) {
        self.set_layout(layout);
        self.layout_at = at;
        self.answer_fulfilled(out);
    }

    /// Switches to an adopted layout, whose record ends at `at` in the node's log. The leader sends the layout to all
    /// members, and clients whose changes it fulfils are answered.
    pub fn on_adoption_stored(
        &mut self,
        now: Now,
        adoption: Adoption,
        at: LogPosition,
        out: &mut Outbox,
    ) {
        let Adoption { layout, enters_cluster } = adoption;
        self.update_promise_for(&layout, enters_cluster);
        self.me.cluster = Some(layout.cluster);
        self.me.version = layout.version;
        self.partitions = layout.ring.partitions();
        self.layout_at = at;
        if enters_cluster {
            self.joining.on_joined();
            self.reports.on_other_cluster();
            self.proposals.clear();
        }

        // Send before `set_layout`: the removed members are found by comparing with the previous layout.
        if self.leader == Some(self.me.node) {
            self.send_to_members(&layout, enters_cluster, out);
        }

        self.release_claimants(&layout, out);
        self.set_layout(layout);
        if enters_cluster {
            // If this node has just founded the cluster, it invites the linked nodes that have none.
            self.invite_after_founding(out);
        }
        self.answer_fulfilled(out);
        self.update_retry_timer(now.mono);
    }

    /// As the leader, sends a new layout to all linked members, and to those that it removes.
    fn send_to_members(&self, layout: &Layout, enters_cluster: bool, out: &mut Outbox) {
        let previous = if enters_cluster { None } else { self.layout.as_ref() };
        let previous_members = previous.into_iter().flat_map(|previous| &previous.members);
        let removed = previous_members.filter(|(node, _)| !layout.members.contains_key(node));

        for (&node, member) in layout.members.iter().chain(removed) {
            let is_linked =
                self.linked.get(&node).is_some_and(|hello| hello.incarnation == member.incarnation);
            if node != self.me.node && is_linked {
                let message = ClusterMessage::Adopt(Box::new(layout.clone()));
                out.send_after(node, self.layout_at, message);
            }
        }
    }

    fn set_layout(&mut self, layout: Layout) {
        self.is_member = layout.is_member(self.me.node, self.me.incarnation);
        self.layout = Some(layout);
        self.reports.request_review_of_move();
    }
}

// The repetition of all that the layout does not show yet.
impl Cluster {
    /// Answers the clients whose changes the layout now shows.
    fn answer_fulfilled(&mut self, out: &mut Outbox) {
        if let Some(layout) = &self.layout {
            self.pending.answer_fulfilled(layout, &self.metadata_membership, self.layout_at, out);
        }
    }

    /// Proposes again all changes and reports whose effect the layout does not show yet.
    fn repeat_proposals(&mut self, now: Now, out: &mut Outbox) {
        if let Some(layout) = &self.layout {
            self.pending.refuse_impossible_auth_changes(layout, self.layout_at, out);
        }
        self.repeat_merge(now, out);
        self.ask_to_return(out);
        self.update_own_entry(out);
        self.finalize_baseline(out);

        for command in self.pending.commands(self.layout.as_ref()) {
            // Errors are temporary: either the layout that fulfils the change is on its way, or the leader
            // cannot be reached.
            let _ = self.propose(command, out);
        }

        self.report_on_move(now.mono, out);
        self.reports.request_review_of_move();
        self.report_settled_shards(out);
        self.remove_drained_members(out);
    }

    /// Keeps the retry timer running as long as there is something to repeat.
    fn update_retry_timer(&mut self, now: Mono) {
        let must_repeat = match self.layout_as_member() {
            None => true, // The node keeps trying to join or found a cluster.
            Some(layout) => {
                layout.moving.is_some()
                    || layout.leaving().next().is_some()
                    || self.joining.is_merging()
                    || self.wants_to_return()
                    || !self.pending.is_empty()
                    || self.reports.has_settled_shards()
                    || self.has_outdated_entry(layout)
                    || self.awaits_baseline(layout)
            }
        };

        if !must_repeat {
            self.retry_timer.stop();
        } else if self.retry_timer.deadline().is_none() {
            self.retry_timer.set(now + RETRY_INTERVAL);
        }
    }

    pub(crate) fn check_invariants(&self) {
        let me = &self.me;
        invariant!(
            self.is_member
                == self.layout().is_some_and(|layout| layout.is_member(me.node, me.incarnation)),
            "a node is a member exactly if its layout says so"
        );

        let retries = self.retry_timer.deadline().is_some();
        invariant!(self.is_member || retries, "a node that is no member keeps its timer running");
        invariant!(
            self.pending.is_empty() || retries,
            "a change that a client waits for can time out"
        );

        if let Some(layout) = &self.layout {
            layout.check_invariants();
            invariant!(
                layout.moving.is_none() || retries,
                "reports are repeated until a move ends"
            );
            invariant!(
                (me.cluster, me.version) == (Some(layout.cluster), layout.version),
                "a node introduces itself with the cluster and version of its layout"
            );
            invariant!(
                self.partitions == layout.ring.partitions(),
                "the data and the ring have the same partitions"
            );
        }
    }
}
