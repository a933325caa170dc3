//! How a node switches to a new layout, and passes it to its protocols.

use alloc::sync::Arc;
use alloc::vec::Vec;

use super::{Node, metadata};
use crate::cluster::Adoption;
use crate::format::keys;
use crate::model::event::EventKind;
use crate::model::id::NodeId;
use crate::model::ring::layout::{FOUNDED_AT, Layout};
use crate::model::time::Now;
use crate::raft::Group;
use crate::storage::Batch;
use crate::storage::disk::Disk;
use crate::strong::{self, NewShard, Strong};

impl Node {
    /// Switches to a new layout: writes it to the log, and then passes it to every protocol. Returns false
    /// if the disk is full. The layout will arrive again.
    pub(super) fn adopt(&mut self, now: Now, adoption: Adoption, disk: &mut impl Disk) -> bool {
        if !self.check_version(adoption.layout.version) {
            return false;
        }
        let mut batch = Batch::default();
        batch.put_record(keys::LAYOUT, &adoption.layout);
        let leaves = adoption.switched && self.cluster.layout().is_some();
        if leaves {
            batch.remove(keys::SETTINGS);
        }
        if adoption.switched {
            batch.remove(keys::PROMISE);
            batch.remove(keys::RESTORE);
        }
        let is_new_era =
            self.cluster.layout().is_some_and(|known| known.eras != adoption.layout.eras);
        let group = (adoption.switched || is_new_era)
            .then(|| self.begin_metadata(now, &adoption.layout, &mut batch));
        let shards = match adoption.switched {
            true => self.begin_shards(now, &adoption.layout, &mut batch, disk),
            false => Vec::new(),
        };
        let Ok(at) = self.store.apply_always(&batch, disk) else { return false };
        if let Some(mut group) = group {
            group.written(at);
            self.groups.remove(metadata::METADATA);
            self.groups.insert(group);
        }
        self.with_strong_in(now, Some(&adoption.layout), disk, |strong, env| {
            strong.insert_shards(env, shards, at);
        });
        let (layout, switched) = (adoption.layout.clone(), adoption.switched);
        let newcomers = self.newcomers(&layout);
        self.out.send_as_member_of(layout.cluster, at);
        if leaves {
            self.gossip.replace_document(crate::model::settings::SettingsDocument::default());
        }
        if adoption.switched && layout.founder != self.cluster.hello().node {
            self.out.event(EventKind::Joined(layout.cluster));
        }
        self.out.event(EventKind::LayoutChanged {
            epoch: layout.epoch,
            members: layout.members.len() as u64,
            moving: layout.moving.is_some(),
        });
        self.report_changes(&layout);
        self.cluster.adopted(now, adoption, at, &mut self.out);
        self.note_users(now, switched);
        for node in newcomers {
            // Sent right behind the layout, so that the new member uses no other settings.
            self.gossip.send_settings(node, false, &mut self.out);
        }
        self.voters_due = true;
        self.refresh_settings(now);
        self.gossip.adopt(now, &layout, &self.settings);
        if self.cluster.membership().is_some() {
            self.with_eventual(now, disk, |eventual, env| eventual.on_layout(env));
            self.with_causal(now, disk, |causal, env| causal.on_layout(env));
            self.with_strong(now, disk, |strong, env| {
                strong.on_layout(env);
                strong.follow_layout(env);
            });
        } else {
            self.gossip.stop();
            self.eventual.leave(&mut self.out);
            self.strong.leave(&mut self.out);
            self.causal.leave(&mut self.out);
        }
        true
    }

    /// Removes the shards of the previous cluster, and creates those of a cluster that this node founds.
    /// The caller writes the batch.
    fn begin_shards(
        &mut self,
        now: Now,
        layout: &Layout,
        batch: &mut Batch,
        disk: &mut impl Disk,
    ) -> Vec<NewShard> {
        self.with_strong(now, disk, |strong, env| strong.forget_shards(env, batch));
        let founds = layout.at == FOUNDED_AT && layout.founder == self.cluster.hello().node;
        let found =
            |strong: &mut Strong, env: &mut strong::Env<'_, _>| strong.create_shards(env, batch);
        match founds {
            true => self.with_strong_in(now, Some(layout), disk, found).unwrap_or_default(),
            false => Vec::new(),
        }
    }

    /// Reports what a layout changes besides the members.
    fn report_changes(&mut self, layout: &Layout) {
        if self.cluster.layout().is_some_and(|known| known.version < layout.version) {
            self.out.event(EventKind::Upgraded(layout.version));
        }
        let known = self.cluster.layout().map(|known| &known.auth);
        let before = known.map_or_else(Default::default, Arc::clone);
        if before != layout.auth {
            let (users, enabled) = (layout.auth.users.len() as u64, layout.auth.enabled);
            self.out.event(EventKind::AuthChanged { users, enabled });
        }
    }

    /// The members that a layout adds, if this node leads the metadata group and is linked to them.
    fn newcomers(&self, layout: &Layout) -> Vec<NodeId> {
        let leads = self.groups.get(metadata::METADATA).is_some_and(Group::is_leader);
        let linked = self.cluster.linked();
        let new = |node: &NodeId, incarnation| {
            linked.contains_key(node)
                && self.cluster.layout().is_some_and(|known| !known.is_member(*node, incarnation))
        };
        let members = layout.members.iter().filter(|_| leads);
        let new = members.filter(|(node, member)| new(node, member.incarnation));
        new.map(|(node, _)| *node).collect()
    }
}
