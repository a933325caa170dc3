//! Tells the parts of the node when a link comes up or goes down.
//!
//! A new link passes two stages. [Detours](crate::peers::detours) first hide whether it is direct or leads through
//! other members. Then its ends [check each other's data folders](crate::peers::outdated_folders) for lost data. Only
//! after that do the protocols get the link.
//!
//! A node that was cut off may have missed a change of the users, so links also decide whether requests must wait.
//!
//! The last methods serve the shell when a peer *claims the place* of a member: it has that member's name and address,
//! but another data folder. It may be that member with a new disk, or a *namesake* on another machine.

use super::metadata::{self};
use super::{Node, halt};
use crate::cluster::BadClaim;
use crate::model::event::{DropReason, EventKind};
use crate::model::id::{NodeId, Replica};
use crate::model::message::Hello;
use crate::model::time::{Micros, Mono, Now};
use crate::peers::detours::Change;
use crate::storage::disk::Disk;

impl Node {
    /// Says how long running members need to link to this node, including those that its folder does not know. After
    /// a restart, it waits that long for a proof that the folder is outdated. With an empty folder, it waits that long
    /// before it founds a cluster together with listed nodes, or as the first. Call this before the first input.
    pub fn expect_links_within(&mut self, now: Now, wait: Micros) {
        self.cluster.listen_at_start(now.mono, wait);
        self.with_folder_checks(now, |folder_checks, env| folder_checks.wait_at_start(env, wait));
    }

    /// Passes on what has happened on links and detours, and then the links that have passed their check.
    pub(super) fn pass_on_link_changes(&mut self, now: Now, disk: &mut dyn Disk) {
        while let Some(change) = self.detours.next_change() {
            match change {
                Change::Link { peer, up } => self.on_link(now, peer, up, disk),
                // A direct link has replaced a detour. The peer may take it for a new link, and then waits for this
                // node's part of the folder check. So send that again.
                Change::Direct(peer) => {
                    self.out.event(EventKind::LinkUp(peer));
                    self.with_folder_checks(now, |folder_checks, env| {
                        folder_checks.send_check(env, peer)
                    });
                    // New messages may now overtake those on the detour, so watches that wait at the peer begin again.
                    self.with_strong(now, disk, |strong, env| strong.on_new_path(env, peer));
                }
                Change::Load { peer, load, has_load } => self.peers.set_load(peer, load, has_load),
                // A member says that it cannot reach this node. Send it heartbeats, which test their link.
                Change::Doubt(to) => {
                    self.with_peers(now, |peers, env| peers.send_heartbeats(env, to));
                }
                Change::Arrived(envelope) => self.on_message(now, *envelope, disk),
            }
        }

        while self.halted.is_none()
            && let Some(peer) = self.folder_checks.next_link()
        {
            self.on_link_checked(now, peer, disk);
        }
    }

    fn on_link(&mut self, now: Now, peer: Hello, up: bool, disk: &mut dyn Disk) {
        if up {
            self.doubt_users_at_new_link(now, &peer);
        } else {
            self.requests.users_mut().on_link_down(now.mono, peer.node);
        }

        // No honest peer has this node's own id.
        if peer.node == self.cluster.hello().node {
            self.out.dropped(peer.node, DropReason::ProtocolViolation);
        } else if up {
            self.begin_folder_check(now, peer);
        } else {
            self.on_link_down(now, peer.node, disk);
        }
    }

    fn begin_folder_check(&mut self, now: Now, peer: Hello) {
        self.out.event(match self.detours.between(peer.node) {
            [] => EventKind::LinkUp(peer.node),
            [through, ..] => EventKind::Detour { to: peer.node, through: *through },
        });
        self.cluster.on_hello(&peer);
        self.with_folder_checks(now, |folder_checks, env| folder_checks.on_link_up(env, peer));
        halt::if_folder_is_bad(self, now);
    }

    /// Tells all parts that the link to a node is gone.
    fn on_link_down(&mut self, now: Now, node: NodeId, disk: &mut dyn Disk) {
        self.out.event(EventKind::LinkDown(node));
        self.with_folder_checks(now, |folder_checks, env| {
            folder_checks.on_link_down(env, node, disk)
        });
        self.cluster.remove_link(node);
        self.peers.link(node, false);
        self.groups.doubt_leader(now.mono, node);
        self.requests.on_link_down(node, &mut self.keyspaces, &mut self.out);
        self.admin.exports.on_link_down(node, &mut self.out);
        self.with_keyspaces(now, disk, |keyspaces, env| keyspaces.on_link_down(env, node));
    }

    /// Tracks which peers this node must hear from before it relies on its users and roles.
    ///
    /// A node that was cut off may have missed a layout that revokes a right. Requests then wait until the peer on a
    /// new link has sent its *epoch*, the version of its layout. A peer of another cluster is not awaited.
    ///
    /// Call this before `Peers::link`, because it needs to know who was reachable before the change.
    fn doubt_users_at_new_link(&mut self, now: Now, peer: &Hello) {
        // Whether new layouts have been reaching this node: it reaches most members, and the metadata group's leader.
        let is_in_touch =
            metadata::is_in_touch(&self.groups, &self.cluster, self.peers.reachable());
        let users = self.requests.users_mut();
        if peer.cluster == self.cluster.hello().cluster {
            users.on_link_up(now.mono, peer.node, is_in_touch);
        } else {
            users.stop_awaiting(peer.node);
        }
    }

    /// Gives the protocols a link that has passed the check of folders.
    fn on_link_checked(&mut self, now: Now, peer: Hello, disk: &mut dyn Disk) {
        let node = peer.node;
        // `on_link` has begun a wait for the peer's epoch, but that may have run out during the check of the folders.
        self.doubt_users_at_new_link(now, &peer);
        self.peers.link(node, true);
        if !self.detours.between(node).is_empty() {
            // This link is a detour. Elections that have failed without it can go on now, before their timeouts.
            self.groups.ask_again(now.mono, node);
        }

        let is_member = self.cluster.has_member(peer.replica());
        // Whether the peer names another cluster than this node does, or none.
        let is_elsewhere = peer.cluster != self.cluster.hello().cluster;
        if is_member && !is_elsewhere && halt::if_too_old(self, peer.version) {
            return;
        }
        if self.inspect().is_in_other_cluster(&peer) && !is_member {
            self.send_layout(node); // So that both sides know which cluster is the older one.
        }

        self.cluster.add_link(peer);
        self.cluster.on_link_up(now.mono, node, &mut self.out);
        if is_member {
            self.with_peers(now, |peers, env| peers.send_heartbeats(env, node));
            if is_elsewhere {
                // The peer was admitted but does not know that yet, because one of the two nodes was not running then.
                self.send_layout(node);
            }
            self.with_keyspaces(now, disk, |keyspaces, env| {
                env.eventual(|env| keyspaces.eventual.on_link_up(env, node))
            });
        }
    }
}

#[cfg_attr(all(doc, not(internals)), doc(hidden))]
impl Node {
    /// Whether a peer may have a link. If it [claims the place](super::claims_place) of a member, the shell first dials
    /// the address that it states, and passes the node that it has `found` there.
    ///
    /// # Errors
    ///
    /// If it claims the place of a member, but is not the node that was `found`. The failed claim is remembered.
    pub fn check_claim(
        &mut self,
        now: Mono,
        peer: &Hello,
        found: Option<Replica>,
    ) -> Result<(), BadClaim> {
        self.cluster.check_claim(now, peer, found)
    }

    /// Tells the node that a member has refused it as [`BadClaim::Unproven`], because it did not answer at its address.
    /// The node reports that while it waits, and founds no cluster.
    pub fn note_unreached(&mut self) {
        self.cluster.note_unreached();
    }

    /// Tells the node that the shell has refused a link, because another machine with the same name still answers. The
    /// node reports that, and does not let the peer take the place of that member.
    pub fn note_namesake(&mut self, now: Mono, peer: &Hello) {
        self.cluster.note_namesake(now, peer);
    }
}
