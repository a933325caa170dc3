//! Switching authentication on: the one change whose client waits until *every* member has the new layout.
//!
//! A member that has missed this change goes on serving clients without any check. So after the change is committed,
//! the node of the waiting client does this:
//!
//! 1. With each retry timer, it sends the layout to the members that still lag.
//! 2. Each of those answers with heartbeats, which state the *epoch*, or version, of the layout on its disk.
//! 3. Once no member lags, the client is answered. If a lagging member has no link, or the time is up, the client gets
//!    an error that names that member.

use alloc::vec::Vec;

use super::{PendingChange, PendingChanges};
use crate::cluster::Cluster;
use crate::io::outbox::Outbox;
use crate::model::auth::AuthChange;
use crate::model::error::Unknown;
use crate::model::id::{Epoch, NodeId, Replica};
use crate::model::message::cluster::ClusterMessage;
use crate::model::ring::layout::Layout;
use crate::model::time::Mono;

const ENABLE_AUTH: PendingChange = PendingChange::Auth(AuthChange::Enabled(true));

impl Cluster {
    /// Step 1: sends the layout to the lagging members, or gives up on them.
    pub(in crate::cluster) fn spread_enabled_auth(&mut self, now: Mono, out: &mut Outbox) {
        let Some(layout) = &self.layout else { return };
        let pending = &mut self.pending;

        for (id, since) in &pending.in_force_since {
            let Some(waiting) = pending.waiting.get(id) else { continue };
            if waiting.change != ENABLE_AUTH {
                continue;
            }

            let lagging = pending.lagging_members(*since, layout);
            let is_given_up =
                |node: &NodeId| waiting.deadline <= now || !self.linked.contains_key(node);
            if let Some(member) = lagging.iter().copied().find(is_given_up) {
                let error = Unknown::StillOpen { member: layout.name_of(member).into() };
                out.reply(*id, self.layout_at, Err(error.into()));
                pending.waiting.remove(id);
                continue;
            }

            for node in lagging {
                out.send_after(node, self.layout_at, ClusterMessage::Adopt(layout.clone().into()));
            }
        }
    }

    /// Step 2: takes in the epoch that the heartbeats of a node of this cluster state.
    pub fn on_epoch(&mut self, sender: Replica, epoch: Epoch, out: &mut Outbox) {
        if !self.pending.contains(&ENABLE_AUTH) || !self.has_member(sender) {
            return;
        }

        let previous = self.pending.member_epochs.insert(sender.node, epoch);
        if previous != Some(epoch) {
            self.answer_fulfilled(out);
        }
    }
}

impl PendingChanges {
    /// Step 3: whether the answer to a change, which is in the layout from epoch `since` on, must wait for members.
    pub(super) fn awaits_members(
        &self,
        change: &PendingChange,
        since: Epoch,
        layout: &Layout,
    ) -> bool {
        *change == ENABLE_AUTH && !self.lagging_members(since, layout).is_empty()
    }

    /// The other members that are not known to have the layout of this epoch, or a later one.
    fn lagging_members(&self, epoch: Epoch, layout: &Layout) -> Vec<NodeId> {
        let lags =
            |node: &NodeId| self.member_epochs.get(node).is_none_or(|theirs| *theirs < epoch);
        layout.members.keys().copied().filter(|node| *node != self.me && lags(node)).collect()
    }
}
