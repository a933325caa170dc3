//! The changes of the cluster that clients wait for. Each is proposed again until a layout fulfils it.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{CHANGE_TIMEOUT, Cluster};
use crate::collections::Set;
use crate::model::auth::AuthChange;
use crate::model::error::Unknown;
use crate::model::id::{Epoch, Incarnation, LogPosition, NodeId, RequestId};
use crate::model::message::cluster::ClusterCommand;
use crate::model::release::ClusterVersion;
use crate::model::request::Reply;
use crate::model::request::admin::LostShard;
use crate::model::ring::layout::{Layout, Stage};
use crate::model::time::Now;
use crate::outbox::Outbox;

/// The change that a client waits for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PendingChange {
    /// This node and the given one are members of the same cluster.
    Merge(NodeId),
    /// A node is no longer a member. Unless it was removed by force, every key also has its full number
    /// of copies without it.
    Remove {
        /// The node to remove.
        node: NodeId,
        /// Its data folder. If the node returns with another folder, it is a new member.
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
    /// These shards have a new era.
    Recover {
        /// The shards, with their survivors.
        lost: Vec<LostShard>,
        /// The epoch in which they were found to have lost their majority.
        since: Epoch,
    },
}

impl PendingChange {
    fn reply(&self) -> Reply {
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
                lost.iter().map(|it| (it.shard, it.survivor)).collect(),
            )),
            Self::Version(version) => Some(ClusterCommand::Finalize(*version)),
        }
    }
}

impl Cluster {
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
        match change.command().map_or(Ok(()), |command| self.propose(command, out)) {
            Ok(()) => {
                self.pending.insert(id, (change, now.mono + CHANGE_TIMEOUT));
                self.answer_fulfilled(out);
                self.update_retry_timer(now.mono);
            }
            Err(error) => out.reply(id, LogPosition::START, Err(error)),
        }
    }

    /// Forgets the change of a client that no longer waits. The change may still happen.
    pub fn forget_change(&mut self, id: RequestId) {
        self.pending.remove(&id);
    }

    pub(super) fn answer_fulfilled(&mut self, out: &mut Outbox) {
        let Some(layout) = &self.layout else { return };
        let (mut begun, mut answers) = (Set::new(), Vec::new());
        for (&id, (change, _)) in &self.pending {
            match self.is_in_force(layout, change) {
                true if self.is_done(layout, change) => answers.push((id, Ok(change.reply()))),
                true => drop(begun.insert(id)),
                // If it were proposed again, two changes would take turns in undoing each other.
                false if self.begun.contains(&id) => {
                    answers.push((id, Err(Unknown::Superseded.into())))
                }
                false => {}
            }
        }
        self.begun = begun;
        for (id, answer) in answers {
            self.pending.remove(&id);
            out.reply(id, self.layout_at, answer);
        }
    }

    /// Whether the layout contains the requested change, so that the rest follows by itself.
    pub(super) fn is_in_force(&self, layout: &Layout, change: &PendingChange) -> bool {
        match change {
            PendingChange::Merge(peer) => {
                layout.members.contains_key(peer) && layout.members.contains_key(&self.me.node)
            }
            PendingChange::Remove { node, incarnation, force } => {
                let member = layout.members.get(node);
                member.is_none_or(|member| {
                    member.incarnation != *incarnation || (member.leaving && !force)
                })
            }
            PendingChange::Replicas(replicas) => layout.replicas == *replicas,
            PendingChange::Auth(change) => layout.auth.is_after(change),
            PendingChange::Recover { lost, since } => {
                lost.iter().all(|it| since.0 < layout.era_of(it.shard).0)
            }
            PendingChange::Version(version) => *version <= layout.version,
        }
    }

    /// Whether a change that is in force has also been completed.
    fn is_done(&self, layout: &Layout, change: &PendingChange) -> bool {
        match change {
            // Two nodes are together once reads find the keys that either of them had stored.
            PendingChange::Merge(_) => {
                layout.moving.as_ref().is_none_or(|moving| moving.stage != Stage::Copy)
            }
            // A removed node no longer learns who votes, so it does not wait to lose its own vote.
            &PendingChange::Remove { node, force, .. } => {
                let is_free = layout.is_settled() && (node == self.me.node || !self.votes(node));
                force || (!layout.members.contains_key(&node) && is_free)
            }
            PendingChange::Replicas(_) => layout.is_settled(),
            PendingChange::Auth(_) | PendingChange::Version(_) | PendingChange::Recover { .. } => {
                true
            }
        }
    }

    /// Answers changes of users and roles that have become impossible because of later ones by others.
    pub(super) fn refuse_auth_changes(&mut self, out: &mut Outbox) {
        let Some(auth) = self.layout.as_ref().map(|layout| Arc::clone(&layout.auth)) else {
            return;
        };
        let refusal = |change: &PendingChange| match change {
            PendingChange::Auth(change) if !auth.is_after(change) => auth.after(change).err(),
            _ => None,
        };
        for (id, (change, _)) in self.pending.extract(|_, (change, _)| refusal(change).is_some()) {
            if let Some(error) = refusal(&change) {
                out.reply(id, self.layout_at, Err(error));
            }
        }
    }
}
