//! Runs all Raft groups after an input, and passes on what they decide. The groups share one batch and one sync.
//!
//! [`Node::settle_groups`] has three steps. The metadata group and the shards of `strong` first submit their work.
//! `Groups::settle` then writes the new entries, and creates the messages. At last, the results are applied: `strong`
//! does that for its shards, and this file does it for the metadata group, whose state is the layout.

use alloc::vec::Vec;

use super::metadata::{METADATA, Metadata, ReceivedSnapshot};
use super::{Node, halt, layout_switch, metadata};
use crate::cluster::Adoption;
use crate::format::keys::LAYOUT;
use crate::model::event::{EventKind, raft};
use crate::model::ring::layout::Layout;
use crate::model::time::Now;
use crate::raft::RaftEvent;
use crate::storage::Batch;
use crate::storage::disk::Disk;
use crate::strong::Strong;

impl Node {
    /// Lets the Raft groups act on the latest input. Returns whether the cluster may have changed.
    pub(super) fn settle_groups(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        // If the node is stopping or its disk hangs, the groups that it leads get another leader.
        self.groups.hand_over(now.mono, self.peers.reachable());
        self.with_metadata(now, Metadata::submit);
        // The shards in which the assigned members have just become the voters, each with the epoch of that placement.
        let mut settled_shards = Vec::new();
        self.with_strong(now, disk, |strong, env| settled_shards = strong.submit(env));
        for (shard, since) in settled_shards {
            self.cluster.on_shard_settled(now, shard, since, &mut self.out);
        }

        self.groups.settle(now.mono, &mut self.store, disk, &mut self.out);
        self.report_group_events(now);

        let installed = self.install_metadata_snapshot(now, disk);
        let applied = self.apply_metadata_entries(now, disk);
        // A node confirms its copy of the users with a read of the metadata group. A finished read proves that the
        // layout, and so the users in it, were the latest when the read began.
        metadata::finish_reads(&mut self.groups, |read| self.requests.users_mut().on_read(read.0));
        // The replicas compare digests of their layouts, to notice if one differs.
        self.with_metadata(now, |_, env| metadata::take_part_in_comparison(env));
        self.with_strong(now, disk, Strong::process_results);
        installed || applied
    }

    /// Records the events of all groups, and passes on those that concern other parts. Also tells `Cluster` who leads
    /// and who votes in the metadata group.
    fn report_group_events(&mut self, now: Now) {
        while let Some((group, event)) = self.groups.next_event() {
            self.out.event(EventKind::Raft { group, event });
            self.keyspaces.strong.on_raft_event(group, event);
            // The sender has shown that this node has lost entries which it had acknowledged.
            if let RaftEvent::Dropped { from, reason: raft::DropReason::EntriesLost } = event {
                halt::as_outdated(self, from.node);
            }
            if let RaftEvent::Conflict { at } = event
                && let Some(group) = self.groups.get(group).filter(|group| group.has_conflict())
            {
                // The replica has committed other entries than its leader. It may have the only copy of acknowledged
                // writes, so it stops, and stays until an operator has saved them.
                self.replica_checks.on_conflict(group, at);
            }
            if let RaftEvent::Elected { .. } | RaftEvent::Changed { .. } | RaftEvent::ChangeFailed =
                event
            {
                // The metadata group then checks whether it has the right voters.
                self.metadata.request_review();
            }
            if let RaftEvent::Elected { .. } | RaftEvent::Removed = event {
                self.review_soon(now);
            }
        }

        let Some(group) = self.groups.get(METADATA) else { return };
        self.cluster.set_leader(group.leader().map(|leader| leader.node));
        if let Some(metadata_membership) = group.committed_membership() {
            self.cluster.set_metadata_membership(metadata_membership, &mut self.out);
        }
    }

    /// Switches to the layout after all committed entries. Returns whether anything was applied.
    fn apply_metadata_entries(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        let (entries, new_layout) = self.with_metadata(now, Metadata::take_committed);
        let Some(layout) = new_layout else { return !entries.is_empty() };
        let adopted = self.adopt_committed(now, layout, disk);
        if !adopted {
            // The disk is full, so the entries are applied again after a later input. Each goes back to the front of
            // the queue, hence the reverse order.
            for entry in entries.into_iter().rev() {
                self.groups.put_back(now.mono, METADATA, entry);
            }
        }
        adopted
    }

    /// Installs a received snapshot of the metadata group. Returns whether one was installed.
    fn install_metadata_snapshot(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        let received =
            self.with_metadata(now, |metadata, env| metadata.read_received_snapshot(env, disk));
        let is_installed = match received {
            // This node's layout differs from those of the other replicas, so the snapshot replaces it.
            Some(ReceivedSnapshot::Correction(layout)) => {
                let adopted =
                    layout_switch::adopt(self, now, Adoption::within_cluster(layout), disk);
                if adopted {
                    self.replica_checks.on_replaced(now.mono, METADATA, &mut self.out);
                }
                adopted
            }
            Some(ReceivedSnapshot::Newer(layout)) => self.adopt_committed(now, layout, disk),
            // The known layout contains everything in the snapshot, so there is nothing to store.
            Some(ReceivedSnapshot::Covered) => true,
            None => false,
        };

        if is_installed && let Some(group) = self.groups.touch(METADATA) {
            // Tell Raft that the snapshot is installed, and that the received pieces of it can be removed.
            group.installed();
            group.forget_chunks();
        }
        is_installed
    }

    /// Switches to a committed layout. Returns false if the disk is full.
    ///
    /// A layout with the same epoch as the known one only adds a member's report of progress. It needs no full switch:
    /// it is stored, and only `Cluster` and `causal` are told.
    fn adopt_committed(&mut self, now: Now, layout: Layout, disk: &mut dyn Disk) -> bool {
        if self.epoch() < layout.epoch {
            return layout_switch::adopt(self, now, Adoption::within_cluster(layout), disk);
        }

        let mut batch = Batch::default();
        batch.put_record(LAYOUT, &layout);
        let Ok(at) = self.store.apply_always(&batch, disk) else { return false };
        self.cluster.on_report_stored(layout, at, &mut self.out);
        self.with_keyspaces(now, disk, |keyspaces, env| {
            env.causal(|env| keyspaces.causal.on_layout(env))
        });
        true
    }
}
