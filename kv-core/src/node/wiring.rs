//! Lends each part of the node what it needs for one call. No part keeps a reference to another.
//!
//! Each `with_` method calls `run` with one part and with that part's `Env`, which borrows other fields of the node.
//! So a part can use the store or the outbox while the node owns all of them. The fields of `Node` say what each part
//! is for.

use super::admin::Admin;
use super::keyspaces::Keyspaces;
use super::metadata::Metadata;
use super::settings::SettingsInForce;
use super::{Node, admin, inputs, keyspaces, metadata, settings};
use crate::model::time::Now;
use crate::peers::detours::{self, Detours};
use crate::peers::outdated_folders::{self, FolderChecks};
use crate::peers::{self, Peers};
use crate::raft::consistency_checks::{self, Checks};
use crate::requests::{self, Requests};
use crate::storage::disk::Disk;
use crate::strong::{self, Strong};

impl Node {
    pub(super) fn with_keyspaces<Outcome>(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Keyspaces, &mut keyspaces::Env<'_>) -> Outcome,
    ) -> Outcome {
        let mut env = keyspaces::Env {
            now,
            cluster: &self.cluster,
            settings: &self.settings,
            peers: &self.peers,
            folder_checks: &mut self.folder_checks,
            stalled: self.watchdog.is_stalled(),
            groups: &mut self.groups,
            replica_checks: &mut self.replica_checks,
            rng: &mut self.rng,
            clock: &mut self.clock,
            clock_jumps: &self.clock_jumps,
            pins: &mut self.pins,
            store: &mut self.store,
            disk,
            out: &mut self.out,
        };
        run(&mut self.keyspaces, &mut env)
    }

    /// Runs only the keyspace `strong`, with its own `Env`. Does nothing if this node was never in a cluster.
    pub(super) fn with_strong(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Strong, &mut strong::Env<'_>),
    ) {
        self.with_keyspaces(now, disk, |keyspaces, env| {
            env.strong(|env| run(&mut keyspaces.strong, env))
        });
    }

    pub(super) fn with_requests<Outcome>(
        &mut self,
        now: Now,
        disk: &dyn Disk,
        run: impl FnOnce(&mut Requests, &mut requests::Env<'_>) -> Outcome,
    ) -> Outcome {
        let Self { requests, cluster, replica_checks, folder_checks, settings, store, out, .. } =
            self;
        let mut env = requests::Env {
            now: now.mono,
            settings,
            store,
            disk,
            out,
            // These three callbacks let `Requests` consult other parts of the node without knowing them. They say
            // whether a request must wait for the checks of data folders, why it must be refused, and which keys must
            // be in memory before it begins.
            awaits_folders: &|request| {
                folder_checks.holds_up(request) || cluster.holds_up_requests()
            },
            refusal: &|request| inputs::reason_to_refuse(request, cluster, replica_checks),
            lookups: &|work| {
                cluster
                    .layout_as_member()
                    .map(|layout| keyspaces::lookups(layout, work))
                    .unwrap_or_default()
            },
        };
        run(requests, &mut env)
    }

    /// Runs the routing of messages through other members. Its `Env` has a layout only while this node is a member.
    pub(super) fn with_detours(&mut self, run: impl FnOnce(&mut Detours, &mut detours::Env<'_>)) {
        let Self { detours, cluster, out, .. } = self;
        run(
            detours,
            &mut detours::Env { me: cluster.hello(), layout: cluster.layout_as_member(), out },
        );
    }

    /// Runs the comparison of Raft replicas. Does nothing if this node was never in a cluster.
    pub(super) fn with_replica_checks(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Checks, &mut consistency_checks::Env<'_>),
    ) {
        if self.cluster.layout().is_none() {
            return;
        }
        let now = now.mono;
        let me = self.cluster.hello().replica();
        let reachable = self.peers.reachable();
        let Self { replica_checks, settings, groups, store, out, .. } = self;
        run(
            replica_checks,
            &mut consistency_checks::Env { now, me, settings, reachable, groups, store, disk, out },
        );
    }

    /// Runs the checks that find outdated data folders.
    pub(super) fn with_folder_checks<Outcome>(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut FolderChecks, &mut outdated_folders::Env<'_>) -> Outcome,
    ) -> Outcome {
        let Self { folder_checks, cluster, store, out, .. } = self;
        let me = cluster.hello();
        let layout = cluster.layout();
        run(folder_checks, &mut outdated_folders::Env { now: now.mono, me, layout, store, out })
    }

    pub(super) fn with_peers(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut Peers, &mut peers::Env<'_>),
    ) {
        let Self { peers, cluster, settings, out, .. } = self;
        run(peers, &mut peers::Env { now, epoch: cluster.epoch(), settings, out });
    }

    pub(super) fn with_settings<Outcome>(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut SettingsInForce, &mut settings::Env<'_>) -> Outcome,
    ) -> Outcome {
        let Self { settings, cluster, peers, groups, store, out, .. } = self;
        run(settings, &mut settings::Env { now, cluster, peers, groups, store, out })
    }

    pub(super) fn with_metadata<Outcome>(
        &mut self,
        now: Now,
        run: impl FnOnce(&mut Metadata, &mut metadata::Env<'_>) -> Outcome,
    ) -> Outcome {
        let now = now.mono;
        let reachable = self.peers.reachable();
        let Self { metadata, settings, cluster, groups, replica_checks, store, out, .. } = self;
        run(
            metadata,
            &mut metadata::Env {
                now,
                settings,
                reachable,
                cluster,
                groups,
                replica_checks,
                store,
                out,
            },
        )
    }

    pub(super) fn with_admin<Outcome>(
        &mut self,
        now: Now,
        disk: &mut dyn Disk,
        run: impl FnOnce(&mut Admin, &mut admin::Env<'_>) -> Outcome,
    ) -> Outcome {
        let mut env = admin::Env {
            now,
            settings: &mut self.settings,
            cluster: &mut self.cluster,
            peers: &mut self.peers,
            groups: &mut self.groups,
            replica_checks: &mut self.replica_checks,
            maintenance: &mut self.maintenance,
            pins: &mut self.pins,
            store: &mut self.store,
            out: &mut self.out,
            strong: &self.keyspaces.strong,
            disk,
        };
        run(&mut self.admin, &mut env)
    }
}
