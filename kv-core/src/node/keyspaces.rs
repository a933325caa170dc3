//! The three keyspaces as one part of the node: which of them gets an input, and what each borrows for it.
//!
//! A request or a message goes to one keyspace. Timers, lost links and new layouts go to all three. A keyspace keeps no
//! reference to the rest of the node: [`Env`] lends it the store, the outbox and the layout for one call. So
//! `env.eventual(|env| ...)` builds the narrower `Env` of `eventual`, and runs the closure with it.
//!
//! This file also serves `Requests`, which holds a request until it may begin: [`lookups`] names the keys to load from
//! the disk first, and [`Withdraw`] takes back writes that have had no effect yet.

use alloc::vec::Vec;

use crate::causal::{self, Causal};
use crate::cluster::Cluster;
use crate::eventual::{self, Eventual};
use crate::io::outbox::Outbox;
use crate::model::Keyspace;
use crate::model::id::{FileId, NodeId, PrefetchId, RequestId};
use crate::model::message::Message;
use crate::model::request::Request;
use crate::model::ring::layout::Layout;
use crate::model::settings::Settings;
use crate::model::time::{HybridClock, Mono, Now};
use crate::model::timers::earliest;
use crate::peers::Peers;
use crate::peers::clock_jumps::ClockJumps;
use crate::peers::outdated_folders::FolderChecks;
use crate::primitives::rng::Rng;
use crate::raft::consistency_checks::Checks;
use crate::raft::groups::Groups;
use crate::requests::{ClientCall, Forward, Lookups, UnappliedWrite, Whose, Withdraw, Work};
use crate::storage::disk::Disk;
use crate::storage::pinned_snapshots::Pins;
use crate::storage::{Store, Waits};
use crate::strong::{self, Strong};

#[derive(Clone, Debug)]
pub(super) struct Keyspaces {
    pub eventual: Eventual,
    pub causal: Causal,
    pub strong: Strong,
}

/// What the keyspaces borrow from the node. Each sees only a part of it.
pub(super) struct Env<'a> {
    pub now: Now,
    pub cluster: &'a Cluster,
    pub settings: &'a Settings,
    pub peers: &'a Peers,
    /// Finds out whether this node's data folder has gone back in time, for example to an old snapshot of the disk.
    pub folder_checks: &'a mut FolderChecks,
    /// Whether this node's disk hangs.
    pub stalled: bool,
    /// This node's replicas of Raft groups.
    pub groups: &'a mut Groups,
    /// The comparisons by which the replicas of a Raft group notice that their data differs.
    pub replica_checks: &'a mut Checks,
    pub rng: &'a mut Rng,
    pub clock: &'a mut HybridClock,
    pub clock_jumps: &'a ClockJumps,
    /// The snapshots of the store that are kept readable for backups.
    pub pins: &'a mut Pins,
    pub store: &'a mut Store,
    pub disk: &'a mut dyn Disk,
    pub out: &'a mut Outbox,
}

impl Keyspaces {
    // Inputs for one keyspace.

    /// Begins a request that has passed all checks.
    pub(super) fn on_request(&mut self, env: &mut Env<'_>, call: ClientCall) {
        let ClientCall { id, request, reply_limit: limit, .. } = call;
        match *request {
            Request::Eventual(request) => {
                env.eventual(|env| self.eventual.on_request(env, id, request, limit))
            }
            Request::Causal { request, timeout } => {
                env.causal(|env| self.causal.on_request(env, id, request, timeout, limit))
            }
            Request::Strong { request, timeout } => {
                env.strong(|env| self.strong.on_request(env, id, request, timeout, limit))
            }
            Request::Admin(_) | Request::Export(_) => unreachable!("these are for no keyspace"),
        }
    }

    /// Handles a message for `eventual` or `causal`. If the keyspace must first read a block from the disk, it notes
    /// that in `waits`. The caller must then hand in the message again once the block is read.
    ///
    /// Messages of `strong` never wait in this way, so they do not come here.
    pub(super) fn on_message(
        &mut self,
        env: &mut Env<'_>,
        from: NodeId,
        message: Message,
        waits: &mut Waits,
    ) {
        match message {
            Message::Eventual(message) => {
                env.eventual(|env| self.eventual.on_message(env, from, message, waits))
            }
            Message::Causal(message) => {
                env.causal(|env| self.causal.on_message(env, from, message, waits))
            }
            _ => unreachable!("other messages never wait"),
        }
    }

    /// Takes back a message that certainly never left, so that the requests in it can go to another node.
    pub(super) fn on_unsent(&mut self, env: &mut Env<'_>, to: NodeId, message: Message) {
        match message {
            Message::Eventual(message) => {
                env.eventual(|env| self.eventual.on_unsent(env, to, message))
            }
            Message::Causal(message) => env.causal(|env| self.causal.on_unsent(env, to, &message)),
            Message::Strong(message) => env.strong(|env| self.strong.on_unsent(env, to, &message)),
            // The other protocols repeat their messages.
            _ => {}
        }
    }

    // Inputs for all three keyspaces.

    pub(super) fn on_timer(&mut self, env: &mut Env<'_>) {
        env.eventual(|env| self.eventual.on_timer(env));
        env.strong(|env| self.strong.on_timer(env));
        env.causal(|env| self.causal.on_timer(env));
    }

    /// Continues what has waited for this read of a block.
    pub(super) fn on_prefetched(&mut self, env: &mut Env<'_>, read: PrefetchId) {
        env.strong(|env| self.strong.on_prefetched(env, read));
        env.eventual(|env| self.eventual.on_prefetched(env, read));
        env.causal(|env| self.causal.on_prefetched(env, read));
    }

    pub(super) fn on_link_down(&mut self, env: &mut Env<'_>, peer: NodeId) {
        env.eventual(|env| self.eventual.on_link_down(env, peer));
        env.strong(|env| self.strong.on_link_down(env, peer));
        env.causal(|env| self.causal.on_link_down(env, peer));
    }

    /// Lets each keyspace repair the keys that it had in a damaged table.
    pub(super) fn on_damaged_file(&mut self, env: &mut Env<'_>, file: FileId) {
        self.strong.mark_damaged_file(file, env.store);
        self.eventual.check_file(file, env.store);
        env.causal(|env| self.causal.on_damaged_file(env, file));
    }

    /// Continues under a new layout, or ends all requests if this node is no longer a member.
    pub(super) fn on_layout(&mut self, env: &mut Env<'_>) {
        if env.cluster.is_member() {
            env.eventual(|env| self.eventual.on_layout(env));
            env.causal(|env| self.causal.on_layout(env));
            env.strong(|env| self.strong.on_layout(env));
        } else {
            self.eventual.leave(env.out);
            self.strong.leave(env.out);
            self.causal.leave(env.out);
        }
    }

    /// Tells the keyspaces that the client of a request has left, so that they send it no answer.
    pub(super) fn forget_client(&mut self, id: RequestId) {
        self.eventual.cancel(id);
        self.causal.cancel(id);
        self.strong.cancel(id);
    }

    // What the node asks.

    /// Whether a request waits for the answer of a member.
    pub(super) fn awaits(&self, node: NodeId) -> bool {
        self.eventual.awaits(node) || self.causal.awaits(node) || self.strong.awaits(node)
    }

    pub(super) fn next_deadline(&self, cluster: &Cluster) -> Option<Mono> {
        // `Env::strong` does nothing without a layout, so a timer could not act on a deadline of `strong` then.
        let strong = if cluster.layout().is_some() { self.strong.next_deadline() } else { None };
        earliest(earliest(self.eventual.next_deadline(), self.causal.next_deadline()), strong)
    }
}

impl Withdraw for Keyspaces {
    fn withdraw(&mut self, whose: Whose) -> Vec<UnappliedWrite> {
        let Self { eventual, causal, strong } = self;
        // A write that another node has forwarded belongs to a known keyspace. A client or a peer may have writes in
        // all three.
        match whose {
            Whose::Forward(Keyspace::Eventual, ..) => eventual.withdraw(whose),
            Whose::Forward(Keyspace::Causal, ..) => causal.withdraw(whose),
            Whose::Forward(Keyspace::Strong, ..) => strong.withdraw(whose),
            Whose::Client(_) | Whose::Peer(_) => {
                let all =
                    [eventual.withdraw(whose), causal.withdraw(whose), strong.withdraw(whose)];
                all.into_iter().flatten().collect()
            }
        }
    }

    fn find_write(&self, id: RequestId) -> Option<(UnappliedWrite, Option<Forward>)> {
        let Self { eventual, causal, strong } = self;
        eventual.find_write(id).or_else(|| causal.find_write(id)).or_else(|| strong.find_write(id))
    }
}

/// The keys that must be in memory before work begins. `strong` names none: each of its shards fetches its own keys,
/// because only the shard knows which replica will read them.
pub(super) fn lookups(layout: &Layout, work: &Work) -> Lookups {
    let mut lookups = Lookups::default();
    eventual::lookups::visit(work, |key, bytes| {
        lookups.add(eventual::object_key(layout.ring.partition_of(key), key), bytes);
    });
    causal::lookups::visit(work, |key, bytes| lookups.add(causal::stored::version_key(key), bytes));
    lookups
}

impl Env<'_> {
    /// Calls `run` with what `eventual` borrows. Does nothing unless this node is a member.
    pub(super) fn eventual(&mut self, run: impl FnOnce(&mut eventual::Env<'_>)) {
        let Some(layout) = self.cluster.layout_as_member() else { return };
        run(&mut eventual::Env {
            now: self.now,
            layout,
            settings: self.settings,
            settings_stamp: self.peers.settings().document().latest(),
            time: self.peers.agreed_time(self.now),
            clock_jumps: self.clock_jumps,
            peers: self.peers.view(),
            // `Some` until all members have checked that this node's data folder is not outdated.
            unchecked: self.folder_checks.unchecked_start(layout),
            store: self.store,
            disk: self.disk,
            clock: self.clock,
            out: self.out,
        });
    }

    /// Calls `run` with what `causal` borrows. Does nothing unless this node is a member.
    pub(super) fn causal(&mut self, run: impl FnOnce(&mut causal::Env<'_>)) {
        let Some(layout) = self.cluster.layout_as_member() else { return };
        run(&mut causal::Env {
            now: self.now,
            linked: self.cluster.linked(),
            layout,
            settings: self.settings,
            peers: self.peers.view(),
            unchecked_start: self.folder_checks.unchecked_start(layout).map(|start| start.id),
            store: self.store,
            disk: self.disk,
            clock: self.clock,
            pins: self.pins,
            out: self.out,
        });
    }

    /// Calls `run` with what `strong` borrows. Does nothing if this node was never in a cluster. A node that was
    /// removed must still hand its shards on.
    pub(super) fn strong(&mut self, run: impl FnOnce(&mut strong::Env<'_>)) {
        if let Some(layout) = self.cluster.layout() {
            run(&mut self.strong_in(layout));
        }
    }

    /// What `strong` borrows under a layout, which may be that of a cluster which this node is about to join or found.
    pub(super) fn strong_in<'a>(&'a mut self, layout: &'a Layout) -> strong::Env<'a> {
        strong::Env {
            now: self.now,
            me: self.cluster.hello().replica(),
            layout,
            settings: self.settings,
            peers: self.peers.view(),
            stalled: self.stalled,
            groups: self.groups,
            checks: self.replica_checks,
            rng: self.rng,
            pins: self.pins,
            store: self.store,
            disk: self.disk,
            out: self.out,
        }
    }
}
