//! One simulated machine: its disk, its clocks, and the node that runs on it. The disk and the clocks survive
//! crashes.
//!
//! The testbed starts the node from the disk, passes inputs to it, and ends it by a crash. A node may find that its
//! data folder is *outdated*: the folder lacks something that the node has acknowledged, for example after a return to
//! an old snapshot. The machine then *renews* the folder as a server does, and the node rejoins with a new identity.

use alloc::boxed::Box;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use kv_core::AccessRules;
use kv_core::io::{Boot, Founding, Input, Output};
use kv_core::model::id::NodeId;
use kv_core::model::limit::Scale;
use kv_core::model::release::{ClusterVersion, Release};
use kv_core::model::ring::Placement;
use kv_core::model::ring::sharding::ContextKey;
use kv_core::model::time::{Micros, Now};
use kv_core::node::{Node, OpenError};
use kv_core::peers::links::{AddressCheck, LINKED_WITHIN};
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::{Job, StoreOptions};

use crate::testbed::clock::Clocks;
use crate::testbed::config::{RandomSource, SimConfig};
use crate::testbed::queue::Ticket;
use crate::testbed::scheduled::Scheduled;
use crate::testbed::steps::Step;

/// A simulated machine. Most of its settings are passed to the node when it starts.
#[derive(Clone, Debug)]
pub struct Machine {
    pub(crate) id: NodeId,
    name: String,
    /// The address that the node states at its next start.
    pub address: String,
    /// Whether a firewall drops the connections that others open.
    pub has_firewall: bool,
    /// Whether only the node's process was killed. The machine still runs, so it refuses connections at once.
    pub(crate) is_killed: bool,
    /// The node's regular check of whether other members answer at their addresses. It is `None` except in *drills*,
    /// the runs that stage one incident.
    pub address_check: Option<AddressCheck>,
    /// Whether the node is told of no others at its next start, like the first node of a cluster that others join.
    pub starts_as_first: bool,
    /// The zone and the weight of the node.
    pub placement: Placement,
    /// How far the node's built-in limits are lowered.
    pub scale: Scale,
    /// The sizes of the node's store, from the next start on.
    pub storage: StoreOptions,
    pub(crate) access: AccessRules,
    /// The program that the node runs at its next start.
    pub release: Release,
    pub(super) state: State,
    /// The node's data folder.
    pub disk: MemoryDisk,
    /// An earlier copy of the disk, to which it can be reverted.
    pub(super) image: Option<MemoryDisk>,
    /// The copy of the folder that the node has last found outdated. `start` also takes it as the sign of a renewal.
    pub(super) outdated_copy: Option<MemoryDisk>,
    /// How long each sync, job and prefetch takes.
    pub disk_delay: Micros,
    /// Whether reads take time, so that the node prefetches blocks. This applies from the next start on.
    pub(crate) has_slow_reads: bool,
    /// The most disk reads that the node has made for one input, and when. A check fails if those were too many.
    pub(crate) longest_step: Step,
    /// The machine's monotonic clock and its wall clock.
    pub clocks: Clocks,
    /// Whether the node's process is paused.
    pub(super) is_paused: bool,
    /// The events that have arrived since the node was paused, in order.
    pub(super) waiting: Vec<Scheduled>,
    /// The queue entry of the node's next deadline, if it has one.
    pub(super) timer: Option<Ticket>,
    /// The source of the entropy that the node gets at each start.
    entropy: Rng,
    /// Decides what is left of unsynced writes after a crash.
    crashes: Rng,
}

/// Whether a machine's node is running.
#[derive(Clone, Debug)]
pub(crate) enum State {
    Running(Box<Node>),
    Down,
    /// The node could not start from its disk, for this reason.
    Failed(String),
}

/// What ends a process without warning.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Ending {
    PowerLoss,
    Kill,
}

impl Machine {
    /// Creates a machine that is switched off.
    pub(crate) fn new(index: u16, config: &SimConfig) -> Self {
        let seed = config.seed;
        let name = format!("n{}", u32::from(index) + 1);
        Self {
            id: NodeId::of_name(&name),
            address: format!("{name}:7000"),
            name,
            has_firewall: false,
            is_killed: false,
            address_check: None,
            starts_as_first: false,
            placement: Placement::default(),
            scale: Scale::Full,
            storage: StoreOptions::SIMULATED,
            access: AccessRules::default(),
            release: release(ClusterVersion::NEWEST),
            state: State::Down,
            disk: MemoryDisk::default(),
            image: None,
            outdated_copy: None,
            disk_delay: config.sync,
            has_slow_reads: false,
            longest_step: Step::default(),
            clocks: Clocks::default(),
            is_paused: false,
            waiting: Vec::new(),
            timer: None,
            entropy: RandomSource::Entropy(index).generator(seed),
            crashes: RandomSource::Crash(index).generator(seed),
        }
    }

    pub(crate) fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn node(&self) -> Option<&Node> {
        match &self.state {
            State::Running(node) => Some(node),
            State::Down | State::Failed(_) => None,
        }
    }

    /// Whether another node can open a connection to this one.
    pub(super) fn accepts_dials(&self) -> bool {
        self.node().is_some() && !self.is_paused && !self.has_firewall
    }

    /// Starts the node from its disk. `nodes` lists the names of all nodes of the cluster. Returns whether the
    /// node has found its folder outdated.
    pub(crate) fn start(&mut self, config: &SimConfig, nodes: Vec<String>, now: Now) -> bool {
        self.is_killed = false;
        self.disk.set_slow_reads(self.has_slow_reads);

        let was_renewed = self.outdated_copy.is_some();
        // After a renewal, the node does not found a cluster. It waits to join one.
        let founding = if was_renewed {
            Founding::Rejoin
        } else if self.starts_as_first {
            Founding::First
        } else {
            Founding::Listed { nodes }
        };
        let boot = Boot {
            name: self.name.clone(),
            address: self.address.clone(),
            entropy: self.entropy.any(),
            context_key: ContextKey::default(),
            partitions: config.partitions,
            shards: config.shards,
            founding,
            placement: self.placement.clone(),
            storage: self.storage,
            access: self.access,
            scale: self.scale,
            release: self.release.clone(),
        };

        let opened = Node::open(boot, now, &mut self.disk);
        let is_outdated = matches!(opened, Err(OpenError::Outdated(_)));
        self.state = match opened {
            Ok(mut node) => {
                if self.starts_as_first {
                    node.expect_links_within(now, LINKED_WITHIN);
                }
                State::Running(Box::new(node))
            }
            Err(error) => State::Failed(error.to_string()),
        };
        is_outdated
    }

    /// Passes an input to the node, if it is running.
    pub(crate) fn handle(&mut self, now: Now, input: Input) {
        let State::Running(node) = &mut self.state else { return };
        let reads_before = self.disk.reads();
        node.handle(now, input, &mut self.disk);
        if self.disk.has_slow_reads() {
            let step = Step { reads: self.disk.reads() - reads_before, at: now.mono };
            // `max` keeps the step with more reads.
            self.longest_step = self.longest_step.max(step);
        }
    }

    /// The next output of the node, if it is running and has one.
    pub(crate) fn poll(&mut self) -> Option<Output> {
        let State::Running(node) = &mut self.state else { return None };
        node.poll()
    }

    /// Keeps a copy of an outdated folder, and prepares the folder for a new incarnation of the node. `has_diverged`
    /// says that the node has already run on that folder, so that its Raft logs may contradict what it has lost.
    pub(crate) fn renew(&mut self, has_diverged: bool) {
        self.image = None;
        self.outdated_copy = Some(self.disk.clone());

        // A server exits if its disk fails during a renewal, and an operator must step in. The simulation imitates that
        // operator: it first ends all faults of the disk and lifts the limit on its size. If the renewal still fails,
        // it replaces the disk.
        self.disk.clear_faults();
        self.disk.limit(None);
        let entropy = self.entropy.any();
        if kv_core::node::renew(self.storage, has_diverged, entropy, &mut self.disk).is_err() {
            self.disk.wipe();
        }

        // The next start may rely only on what the renewal has synced. A crash of the disk puts that to the test.
        self.disk.crash(&mut self.crashes);
    }

    /// Changes the random numbers that the node gets at its next starts. A clone of this machine would otherwise get
    /// the same ones.
    pub fn reseed(&mut self) {
        self.entropy = Rng::new(self.entropy.any());
    }

    /// Replaces the disk with an empty one. The node stays down.
    pub(crate) fn wipe(&mut self) {
        self.state = State::Down;
        self.disk.wipe();
        self.image = None;
        self.outdated_copy = None;
    }

    /// Keeps a copy of the disk, to which it can be reverted.
    pub(crate) fn take_image(&mut self) {
        self.image = Some(self.disk.clone());
    }

    /// Ends the process. The given jobs were in progress, so the disk first gets a random part of their effects.
    pub(crate) fn crash<'a>(&mut self, ending: Ending, jobs: impl Iterator<Item = &'a Job>) {
        self.state = State::Down;
        self.is_killed = ending == Ending::Kill;
        self.timer = None;
        self.is_paused = false;

        for job in jobs {
            // Run the job on a copy of the disk, only to count its disk operations.
            let mut copy = self.disk.clone();
            drop(job.run(&mut copy));
            let operations = copy.operations() - self.disk.operations();

            // Run it on the real disk, whose power fails after anything from none to all of those operations.
            self.disk.fail_power_after(self.crashes.below(operations + 1));
            drop(job.run(&mut self.disk));
        }

        match ending {
            Ending::PowerLoss => self.disk.crash(&mut self.crashes),
            // A kill loses no unsynced writes, because the operating system still has them.
            Ending::Kill => self.disk.reopen(),
        }
    }
}

/// A release that supports the cluster versions up to `newest`. Its name omits the version of the package, so that a
/// new version does not change the hashes of runs.
pub fn release(newest: ClusterVersion) -> Release {
    Release { name: format!("simulated {newest}"), oldest: ClusterVersion::OLDEST, newest }
}
