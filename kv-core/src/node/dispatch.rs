//! Gives *work* that has passed the checks of [`Requests`] to the part of the node that it is for. Work is a client's
//! request, or a message that may have to wait for the disk.
//!
//! No part blocks on the disk. If it needs a block that is not in memory, it notes the read in the work's `Waits` and
//! returns. The work then goes back to `Requests`, and begins again when the read has ended.

use super::metadata::METADATA;
use super::{Node, inputs};
use crate::model::message::Message;
use crate::model::request::Request;
use crate::model::time::Now;
use crate::raft::ReadId;
use crate::requests::{Pending, Requests, Work};
use crate::storage::Waits;
use crate::storage::disk::Disk;

impl Node {
    /// Begins the work whose wait is over. Also begins a read of the metadata group if one is due, to confirm that this
    /// node has the latest users. Returns whether any work began.
    pub(super) fn resume_waiting_work(&mut self, now: Now, disk: &mut dyn Disk) -> bool {
        // If the users have become current, this wakes the work that waits for them. If they are no longer trusted,
        // this checks the open writes again.
        self.requests.follow_users_status(now, &mut self.keyspaces, &mut self.out);
        let mut has_begun = false;
        while !self.requests.is_idle()
            && let Some(ready) = self.with_requests(now, disk, Requests::next_ready)
        {
            has_begun = true;
            match ready.work {
                // The sender is not checked, because nodes outside the cluster may send these, for example to join it.
                Work::Message { message: Message::Cluster(_), .. } => {
                    self.begin_work(now, ready, disk)
                }
                // The sender may have been removed while its message waited. The message is then dropped.
                Work::Message { cluster, sender, .. } if !self.check_sender(cluster, sender) => {}
                _ => self.begin_work(now, ready, disk),
            }
        }

        // The read that confirms the users. `settle_groups` reports its end to `Requests`.
        if let Some(read) = self.requests.begin_due_confirmation()
            && let Some(group) = self.groups.touch(METADATA)
        {
            group.read(now.mono, ReadId(read));
        }
        has_begun
    }

    /// Begins work that is ready, or puts it back if it turns out that it must wait for the disk.
    ///
    /// Two kinds of work may still have to wait: work that does not name all its keys, such as an export, and work that
    /// may take this node into another cluster (see `search_keys_before_leaving`).
    pub(super) fn begin_work(&mut self, now: Now, mut ready: Pending, disk: &mut dyn Disk) {
        let awaits_key_search = self.search_keys_before_leaving(&mut ready, disk);

        if ready.work.reads_unnamed_keys() {
            // The part gets a copy, because the work may have to begin again.
            self.hand_to_part(now, ready.work.clone(), &mut ready.waits, disk);
        } else if !awaits_key_search {
            return self.hand_to_part(now, ready.work, &mut ready.waits, disk);
        }
        // Work that awaits a read goes back to `Requests`. Any other work is done, and `put_back` drops it.
        self.with_requests(now, disk, |requests, env| requests.put_back(env, ready));
    }

    /// If the work may take this node into another cluster, finds out whether the node holds keys that it would lose.
    /// Returns whether the work must wait until the disk has shown that.
    fn search_keys_before_leaving(&mut self, ready: &mut Pending, disk: &dyn Disk) -> bool {
        let Self { cluster, store, keyspaces, .. } = self;
        if !cluster.layout().is_some_and(|mine| ready.work.may_leave_cluster(mine.cluster)) {
            return false;
        }

        let search =
            inputs::look_for_keys(cluster, store, &keyspaces.strong, &mut ready.waits, disk);
        search.is_pending() && cluster.is_member()
    }

    fn hand_to_part(&mut self, now: Now, work: Work, waits: &mut Waits, disk: &mut dyn Disk) {
        match work {
            Work::Call(call) => match *call.request {
                Request::Admin(request) => {
                    let result = self.with_admin(now, disk, |admin, env| {
                        admin.on_request(env, call.id, request)
                    });
                    if let Err(error) = result {
                        self.out.refuse(call.id, error);
                    }
                }
                Request::Export(cursor) => {
                    self.with_admin(now, disk, |admin, env| {
                        admin.export(env, call.id, cursor, call.reply_limit, waits)
                    });
                }
                _ => {
                    self.with_keyspaces(now, disk, |keyspaces, env| keyspaces.on_request(env, call))
                }
            },
            Work::Message { cluster, sender, message } => match message {
                Message::Cluster(message) => {
                    self.on_cluster_message(now, cluster, sender, message, disk)
                }
                Message::Export(read) => self.with_admin(now, disk, |admin, env| {
                    admin.exports.on_message(env, sender.node, read, waits)
                }),
                _ => self.with_keyspaces(now, disk, |keyspaces, env| {
                    keyspaces.on_message(env, sender.node, message, waits)
                }),
            },
            Work::Answer(..) => unreachable!("an answer leaves as soon as it may"),
        }
    }
}
