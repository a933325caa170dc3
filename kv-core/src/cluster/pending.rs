//! The changes of the cluster that the clients of this node wait for.
//!
//! A change is proposed again and again until it is *in force*, which means that the layout contains it. Some changes
//! then take longer to be *done*: a removal, for example, until the member's data has moved. The client is answered
//! when its change is done. If its time runs out first, it learns whether the change is at least in force.
//!
//! `Cluster` calls [`PendingChanges::answer_fulfilled`] with each new layout, and repeats and expires changes with its
//! timer. One change, switching authentication on, also waits for all members: see [`enable_auth`].

mod enable_auth;

use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::CHANGE_TIMEOUT;
use crate::io::outbox::Outbox;
use crate::model::auth::AuthChange;
use crate::model::error::Unknown;
use crate::model::id::{Epoch, Incarnation, LogPosition, NodeId, RequestId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::message::raft::Membership;
use crate::model::release::ClusterVersion;
use crate::model::request::Reply;
use crate::model::request::admin::LostShard;
use crate::model::ring::layout::Layout;
use crate::model::time::Mono;

/// The change that a client waits for. Each variant describes the state that fulfils it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PendingChange {
    /// This node and the given one are members of the same cluster.
    Merge(NodeId),
    /// A node is no longer a member. Unless it was removed by force, every key also has its full number
    /// of copies without it.
    Remove {
        /// The node to remove.
        node: NodeId,
        /// The node's data folder. If the node returns with another folder, it is a new member.
        incarnation: Incarnation,
        /// Whether to remove it at once, before it has handed over what it holds.
        force: bool,
    },
    /// Every key has this many replicas.
    Replicas(u64),
    /// A change of users or roles is in force.
    Auth(AuthChange),
    /// The cluster has at least this version.
    Version(ClusterVersion),
    /// The listed shards have a new *era*: each has started over from a surviving replica.
    Recover {
        /// The shards, with their survivors.
        lost: Vec<LostShard>,
        /// The epoch in which they were found to have lost their majority.
        since: Epoch,
    },
}

impl PendingChange {
    fn reply_when_done(&self) -> Reply {
        match self {
            Self::Recover { lost, .. } => Reply::LostShards(lost.clone()),
            _ => Reply::Done,
        }
    }

    /// The command that fulfils the change, if a single command can.
    pub(super) fn command(&self) -> Option<ClusterCommand> {
        match self {
            Self::Merge(_) => None,
            &Self::Remove { node, force, .. } => Some(ClusterCommand::RemoveMember { node, force }),
            Self::Replicas(replicas) => Some(ClusterCommand::SetReplicas(*replicas)),
            Self::Auth(change) => Some(ClusterCommand::ChangeAuth(change.clone())),
            Self::Recover { lost, .. } => Some(ClusterCommand::RecoverShards(
                lost.iter().map(|lost| (lost.shard, lost.survivor)).collect(),
            )),
            Self::Version(version) => Some(ClusterCommand::Finalize(*version)),
        }
    }

    /// Whether the layout contains the requested change, so that the rest follows by itself.
    fn is_in_force(&self, layout: &Layout, me: NodeId) -> bool {
        match self {
            Self::Merge(peer) => {
                layout.members.contains_key(peer) && layout.members.contains_key(&me)
            }
            Self::Remove { node, incarnation, force } => {
                layout.members.get(node).is_none_or(|member| {
                    let was_replaced = member.incarnation != *incarnation;
                    // A forced removal is in force only when the member is gone.
                    was_replaced || (member.leaving && !force)
                })
            }
            Self::Replicas(replicas) => layout.replicas == *replicas,
            Self::Auth(change) => layout.auth.is_after(change),
            Self::Recover { lost, since } => {
                // An era is named by the epoch in which it began.
                lost.iter().all(|lost| since.0 < layout.era_of(lost.shard).0)
            }
            Self::Version(version) => *version <= layout.version,
        }
    }

    /// Whether a change that is in force has also been completed.
    fn is_done(&self, layout: &Layout, me: NodeId, metadata_membership: &Membership) -> bool {
        match self {
            // A merge is done once reads find the keys that either node had stored before. They do when the partitions
            // have been copied to their new owners.
            Self::Merge(_) => layout.moving.is_none() || layout.is_switching(),
            // A member that is not removed by force must be gone, with its data moved and its vote taken away. If this
            // node removes itself, it no longer learns who votes, so it does not wait to lose its own vote.
            &Self::Remove { node, force, .. } => {
                let is_unneeded =
                    layout.is_settled() && (node == me || !votes(metadata_membership, node));
                force || (!layout.members.contains_key(&node) && is_unneeded)
            }
            Self::Replicas(_) => layout.is_settled(),
            Self::Auth(_) | Self::Version(_) | Self::Recover { .. } => true,
        }
    }
}

/// The change that one client waits for, and until when.
#[derive(Clone, Debug)]
struct Waiting {
    change: PendingChange,
    deadline: Mono,
}

/// The changes that the clients of one node wait for.
///
/// In the methods, `at` is the log position at which the layout is durable. No answer leaves before that.
#[derive(Clone, Debug)]
pub(super) struct PendingChanges {
    me: NodeId,
    waiting: BTreeMap<RequestId, Waiting>,
    /// The waiting changes that are in force, each with the epoch of the first layout that contained it.
    in_force_since: BTreeMap<RequestId, Epoch>,
    /// The epochs of the other members' layouts, as far as [`enable_auth`] has needed them.
    member_epochs: BTreeMap<NodeId, Epoch>,
}

impl PendingChanges {
    pub(super) fn new(me: NodeId) -> Self {
        Self {
            me,
            waiting: BTreeMap::new(),
            in_force_since: BTreeMap::new(),
            member_epochs: BTreeMap::new(),
        }
    }

    pub(super) fn insert(&mut self, now: Mono, id: RequestId, change: PendingChange) {
        // These epochs were collected for clients that no longer wait.
        if self.waiting.is_empty() {
            self.member_epochs.clear();
        }
        self.waiting.insert(id, Waiting { change, deadline: now + CHANGE_TIMEOUT });
    }

    pub(super) fn remove(&mut self, id: RequestId) {
        self.waiting.remove(&id);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.waiting.is_empty()
    }

    pub(super) fn contains(&self, wanted: &PendingChange) -> bool {
        self.waiting.values().any(|waiting| waiting.change == *wanted)
    }

    /// Takes out the clients that wait for this change.
    pub(super) fn take(&mut self, wanted: &PendingChange) -> Vec<RequestId> {
        let taken = self.waiting.extract_if(.., |_, waiting| waiting.change == *wanted);
        taken.map(|(id, _)| id).collect()
    }

    /// The commands to propose again: those of the changes that are not in force yet.
    pub(super) fn commands(&self, layout: Option<&Layout>) -> Vec<ClusterCommand> {
        let changes = self.waiting.values().map(|waiting| &waiting.change);
        let not_in_force = changes
            .filter(|change| layout.is_none_or(|layout| !change.is_in_force(layout, self.me)));
        not_in_force.filter_map(PendingChange::command).collect()
    }

    /// Answers the changes that have taken too long.
    pub(super) fn expire(
        &mut self,
        now: Mono,
        layout: Option<&Layout>,
        at: LogPosition,
        out: &mut Outbox,
    ) {
        for (id, waiting) in self.waiting.extract_if(.., |_, waiting| waiting.deadline <= now) {
            if layout.is_some_and(|layout| waiting.change.is_in_force(layout, self.me)) {
                out.reply(id, at, Ok(Reply::InProgress));
            } else {
                // This error says nothing about the layout, so it need not wait for `at`.
                out.refuse(id, Unknown::ChangeTimeout);
            }
        }
    }

    /// Answers the changes that a layout has completed, and those that a later change has undone.
    pub(super) fn answer_fulfilled(
        &mut self,
        layout: &Layout,
        metadata_membership: &Membership,
        at: LogPosition,
        out: &mut Outbox,
    ) {
        let mut still_in_force = BTreeMap::new();
        let mut answers = Vec::new();
        for (&id, Waiting { change, .. }) in &self.waiting {
            // The epoch of the first layout with this change. If no earlier layout had it, that can only be this one.
            let since = self.in_force_since.get(&id).copied().unwrap_or(layout.epoch);
            let awaits_members = self.awaits_members(change, since, layout);
            if change.is_in_force(layout, self.me) {
                if change.is_done(layout, self.me, metadata_membership) && !awaits_members {
                    answers.push((id, Ok(change.reply_when_done())));
                } else {
                    still_in_force.insert(id, since);
                }
            } else if self.in_force_since.contains_key(&id) {
                // The change was in force, but a later one has undone it. If it were proposed again, the two could undo
                // each other again and again.
                answers.push((id, Err(Unknown::Superseded.into())));
            }
        }
        self.in_force_since = still_in_force;

        for (id, answer) in answers {
            self.waiting.remove(&id);
            out.reply(id, at, answer);
        }
    }

    /// Answers changes of users and roles that have become impossible because of later ones by others.
    pub(super) fn refuse_impossible_auth_changes(
        &mut self,
        layout: &Layout,
        at: LogPosition,
        out: &mut Outbox,
    ) {
        let auth = &layout.auth;
        // `is_after` says whether the change is in force, and `after` tries to apply it.
        let refusal = |change: &PendingChange| match change {
            PendingChange::Auth(change) if !auth.is_after(change) => auth.after(change).err(),
            _ => None,
        };

        let refused = self.waiting.extract_if(.., |_, waiting| refusal(&waiting.change).is_some());
        for (id, waiting) in refused {
            if let Some(error) = refusal(&waiting.change) {
                out.reply(id, at, Err(error));
            }
        }
    }
}

/// Whether a node votes in the metadata group, according to the committed membership. While the voters are being
/// changed, the `outgoing` ones still vote.
pub(super) fn votes(metadata_membership: &Membership, node: NodeId) -> bool {
    let Membership { voters, outgoing, .. } = metadata_membership;
    voters.iter().chain(outgoing).any(|voter| voter.node == node)
}
