//! What can be done to machines and links: starts, crashes, pauses, lost data, wrong clocks, cuts and delayed messages.
//!
//! Most methods carry out the `Action` of the same name, after the world has checked that it is possible. After any
//! change to who can reach whom, `update_links` opens and closes the links to match.
//! The `listener` of a method stands for the layers above the testbed, which learn at once what the nodes do.
//!
//! - A run is *varied* after `vary` has given it random zones, weights and limits, and some harder conditions.
//! - To *dial* is to open a connection. A *dormant* link has closed its unused connection, and dials when needed.
//! - In a *silence check*, a node checks whether it still hears another one. The simulator schedules these checks
//!   only where they can fail, such as after a *silent* cut, which also loses pings.

use alloc::format;
use alloc::string::{String, ToString};
use alloc::sync::Arc;
use alloc::vec::Vec;

use kv_core::model::error::Unknown;
use kv_core::model::id::{FileId, NodeId};
use kv_core::model::limit::Scale;
use kv_core::model::ring::Placement;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::offline_recovery::{RecoveryError, Survivor};
use kv_core::node::{Halt, Node};
use kv_core::peers::links::{AddressCheck, Liveness};
use kv_core::primitives::rng::Rng;
use kv_core::storage::{Job, StoreOptions};

use crate::testbed::arrangement::Arrangement;
use crate::testbed::config::{ActionRefused, RandomSource, refuse};
use crate::testbed::machine::{Ending, Machine};
use crate::testbed::network::{Endpoint, Hearing, Network};
use crate::testbed::scheduled::Scheduled;
use crate::testbed::steps::AMPLE_CACHE_BYTES;
use crate::testbed::{Listener, Testbed};

/// The number of zones in a run that has zones.
const ZONES: usize = 3;

/// For how long a node in a varied run may serve keys by old users and roles. The delay is short enough to end while
/// the faults of the run still last.
const VARIED_RIGHTS_DELAY: Micros = Micros::from_millis(1_000);

impl Testbed {
    /// All machines, for changes that no action makes.
    pub fn machines_mut(&mut self) -> &mut [Machine] {
        &mut self.machines
    }

    /// The machine of a node, which must exist. Actions that name an unknown node are refused before they get here.
    pub(crate) fn machine_mut(&mut self, node: u16) -> &mut Machine {
        &mut self.machines[usize::from(node)]
    }

    /// The network, for changes that no action makes.
    pub fn links_mut(&mut self) -> &mut Network {
        &mut self.network
    }

    /// The indices of all nodes but this one.
    fn others(&self, node: u16) -> impl Iterator<Item = u16> + use<> {
        (0..self.nodes()).filter(move |other| *other != node)
    }

    // Starting, ending and pausing processes.

    /// Starts a node from its disk, and connects it to the others.
    pub(crate) fn start(&mut self, node: u16, listener: &mut dyn Listener) {
        // The *founders* are the nodes with which the run began, and each is told of all founders. A node that was
        // added later is told of all nodes up to itself.
        let known_count = usize::from(self.founders.max(node + 1));
        let known_machines = self.machines.iter().take(known_count);
        let names = known_machines.map(|machine| machine.name().into()).collect();
        let now = self.now;
        // The hash sums up what happens in a run, so that two runs can be compared.
        self.hash.add_value(&(now, node, "start"));

        let machine = &mut self.machines[usize::from(node)];
        let is_folder_outdated = machine.start(&self.config, names, machine.clocks.at(now));
        if is_folder_outdated {
            return self.renew(node, listener);
        }

        // A new process remembers nothing of the checks that the previous one has made.
        if let Some(check) = &mut machine.address_check {
            *check = AddressCheck::default();
            self.queue.enter(now + AddressCheck::PAUSE, Scheduled::AddressCheck { node });
        }
        self.network.reset_silence_checks(node);

        listener.started(node, self.node_id(node));
        self.process_outputs(node, listener);
        self.update_links(node);
    }

    /// Adds a machine with the next free index, and starts its node.
    pub(crate) fn add_machine(&mut self, listener: &mut dyn Listener) {
        let index = self.nodes();
        let mut machine = Machine::new(index, self.config());
        if let Some(mib) = self.memory_mib {
            machine.scale = Scale::Budget(mib);
        }

        self.machines.push(machine);
        self.network.add(self.node_id(index));
        self.indices.insert(self.node_id(index), index);
        self.start(index, listener);
    }

    /// Cuts the power of a machine, so that writes which were not synced may be lost.
    pub(crate) fn crash(&mut self, node: u16, listener: &mut dyn Listener) {
        self.end_process(node, Ending::PowerLoss, listener);
    }

    /// Ends only the process of a node. Its machine keeps running, with the writes that were not synced.
    pub(crate) fn kill(&mut self, node: u16, listener: &mut dyn Listener) {
        self.end_process(node, Ending::Kill, listener);
    }

    /// From now on, a crash loses everything that is not durable.
    pub(crate) fn worsen_crashes(&mut self) {
        self.has_worst_crashes = true;
    }

    fn end_process(&mut self, node: u16, ending: Ending, listener: &mut dyn Listener) {
        self.hash.add_value(&(self.now, node, "crash"));

        // Collect the node's unfinished background jobs. The crash leaves a random part of their writes on the disk.
        let job_of = |event: &Scheduled| match event {
            Scheduled::Job { node: owner, job, .. } if *owner == node => Some(Job::clone(job)),
            _ => None,
        };
        let mut jobs: Vec<Job> = self.queue.entries().filter_map(job_of).collect();
        jobs.extend(self.take_waiting_events(node).iter().filter_map(job_of));

        let machine = &mut self.machines[usize::from(node)];
        // In the worst case, nothing survives that was not synced, not even a part of a job.
        if self.has_worst_crashes && ending == Ending::PowerLoss {
            machine.disk = machine.disk.durable();
            jobs.clear();
        }
        machine.crash(ending, jobs.iter());
        self.queue.withdraw_all(|event| event.is_lost_in_crash(node));

        // The other nodes see their links go down. But on a server, an unused link would be dormant and have no
        // connection to lose, so the other end of such a link must not notice the crash.
        for other in self.others(node) {
            self.network.hide_crash_if_unused(self.now, node, other);
        }
        self.network.drop_links_of(node);
        listener.stopped(self, node, &Unknown::Crashed);
        self.update_links(node);
    }

    /// Removes and returns the events that have waited for a node while it was paused. Called when the node crashes.
    fn take_waiting_events(&mut self, node: u16) -> Vec<Scheduled> {
        let waiting = core::mem::take(&mut self.machine_mut(node).waiting);
        for event in &waiting {
            // The network still lists a message that has waited. Remove it there, without delivering it.
            if let Scheduled::Arrival { number, .. } = event {
                drop(self.network.arrive(*number));
            }
        }
        waiting
    }

    pub(crate) fn pause(&mut self, node: u16) {
        self.machine_mut(node).is_paused = true;

        // Varied runs also simulate that a paused node answers no pings, so that the others close their links to it.
        if self.is_varied {
            for other in self.others(node) {
                self.begin_silence_checks(node, other);
            }
        }
    }

    /// Handles everything that has arrived since the node was paused, in order.
    pub(crate) fn resume(&mut self, node: u16, listener: &mut dyn Listener) {
        let machine = self.machine_mut(node);
        machine.is_paused = false;
        let waiting = core::mem::take(&mut machine.waiting);

        // Some runs deliver a message in one batch with all others that are due now. Switch that off for the loop.
        // Otherwise, if A and B have waited and C is due now, C would join the batch of A, and overtake B.
        let batched_before = self.batches_messages;
        self.batches_messages = false;
        for event in waiting {
            self.handle_event(event, listener);
        }
        self.batches_messages = batched_before;

        self.set_timer(node);
        self.update_links(node);
    }

    // Changing the conditions under which nodes run.

    /// Gives each machine a random weight if `weighted`, and one of the [`ZONES`] if `zoned`. This takes effect when
    /// its node starts.
    pub fn place(&mut self, weighted: bool, zoned: bool, rng: &mut Rng) {
        for (index, machine) in self.machines.iter_mut().enumerate() {
            let weight = if weighted { rng.between(1, 3) as u8 } else { 1 };
            let zone = if zoned { format!("zone-{}", index % ZONES) } else { String::new() };
            machine.placement = Placement { weight, zone };
        }
    }

    /// Restarts the nodes under conditions that follow from the seed ([`Action::Vary`](crate::Action::Vary)).
    pub(crate) fn vary(&mut self, listener: &mut dyn Listener) {
        let mut rng = RandomSource::Shape.generator(self.config().seed);
        let weighted = rng.below(3) == 0;
        let zoned = rng.below(3) > 0;
        self.place(weighted, zoned, &mut rng);

        // Three in four runs lower the built-in limits, so that a small amount of data reaches them.
        let scale = if rng.below(4) == 0 { Scale::Full } else { Scale::Random(rng.any()) };
        let has_slow_reads = rng.below(3) == 0;
        self.batches_messages = rng.below(3) == 0;
        // An ample cache keeps what a node has prefetched. A check can then demand that no step waits for many reads.
        let has_ample_cache = has_slow_reads && rng.below(3) > 0;

        for machine in &mut self.machines {
            machine.scale = scale;
            machine.has_slow_reads = has_slow_reads;
            if has_ample_cache {
                machine.storage.cache_bytes = AMPLE_CACHE_BYTES;
            }
            machine.access.rights_delay = VARIED_RIGHTS_DELAY;
        }

        self.network.has_dormant_links = true;
        self.is_varied = true;
        self.restart_running(listener);
    }

    /// Restarts the running nodes with all built-in limits divided by `divisor`.
    pub(crate) fn lower_limits(&mut self, divisor: u32, listener: &mut dyn Listener) {
        for machine in &mut self.machines {
            machine.scale = Scale::Divided(divisor);
        }
        self.restart_running(listener);
    }

    /// Restarts the running nodes with a memory budget, which also applies to nodes that are added later.
    pub(crate) fn limit_memory(&mut self, mib: u32, listener: &mut dyn Listener) {
        self.memory_mib = Some(mib);
        for machine in &mut self.machines {
            machine.scale = Scale::Budget(mib);
        }
        self.restart_running(listener);
    }

    /// Crashes and starts all running nodes, because a node reads the settings of its machine only when it starts.
    fn restart_running(&mut self, listener: &mut dyn Listener) {
        let running: Vec<u16> = (0..self.nodes()).filter(|node| self.is_up(*node)).collect();
        for &node in &running {
            self.crash(node, listener);
        }
        for &node in &running {
            self.start(node, listener);
        }
    }

    /// Restarts all nodes with the layout of an [`Arrangement`].
    pub(crate) fn arrange(
        &mut self,
        arrangement: &Arrangement,
        listener: &mut dyn Listener,
    ) -> Result<(), ActionRefused> {
        let failed = |error: RecoveryError| ActionRefused(error.to_string());
        let ids: Vec<NodeId> = self.machines.iter().map(|machine| machine.id).collect();
        let layout = self.layout().cloned().and_then(|layout| arrangement.applied_to(layout, &ids));
        let Some(layout) = layout else {
            return refuse(
                "arrange needs a settled cluster, and a valid entry for each of its nodes, partitions and shards",
            );
        };

        for node in 0..self.nodes() {
            self.crash(node, listener);
        }

        // The tool for disaster recovery can write any layout into a node's folder. Use it on the first node, and let
        // it remove no member. The other nodes learn the layout from the first.
        let first = &mut self.machines[0];
        let mut survivor =
            Survivor::read(StoreOptions::SIMULATED, &first.release, &first.disk).map_err(failed)?;
        survivor.layout = layout;
        let kept_members = ids.into_iter().collect();
        // Any constant will do in place of the random number that a real recovery gets.
        let entropy = 0;
        survivor.recover(&kept_members, entropy, &mut first.disk).map_err(failed)?;

        for (node, placement) in (0..).zip(&arrangement.placements) {
            self.machines[usize::from(node)].placement = placement.clone();
            self.start(node, listener);
        }
        Ok(())
    }

    /// Lets the clocks of a node run too fast by `ppm` parts per million, or too slow if that is negative.
    pub(crate) fn drift(&mut self, node: u16, ppm: i32) {
        let now = self.now;
        self.machine_mut(node).clocks.set_drift(now, ppm);
        // The node's next deadline is now at another simulated time.
        self.set_timer(node);
    }

    // Losing data.

    /// Erases the disk of a node, and leaves the node down.
    pub(crate) fn wipe(&mut self, node: u16, listener: &mut dyn Listener) {
        if self.is_up(node) {
            self.crash(node, listener);
        }
        self.hash.add_value(&(self.now, node, "wipe"));
        self.machine_mut(node).wipe();
    }

    /// Puts a node's disk, or only one `file`, back to the image that was taken earlier. The node stays down.
    pub(crate) fn revert(&mut self, node: u16, file: Option<FileId>, listener: &mut dyn Listener) {
        self.lose_data(node, listener, |Machine { disk, image, .. }| {
            if let Some(image) = image {
                disk.revert(file, image);
            }
        });
    }

    /// Removes the end of a file from `offset` on. If `zeros` is set, zeros overwrite it instead. The node stays down.
    pub(crate) fn lose_file_end(
        &mut self,
        node: u16,
        file: FileId,
        offset: u64,
        zeros: bool,
        listener: &mut dyn Listener,
    ) {
        self.lose_data(node, listener, |machine| machine.disk.lose_end(file, offset, zeros));
    }

    /// Restarts a node whose folder is *outdated*: the folder lacks something that the node has acknowledged. As on a
    /// server, a copy of the folder is kept, and the node rejoins with a new identity.
    pub(super) fn renew(&mut self, node: u16, listener: &mut dyn Listener) {
        // The node has *diverged* if it has already run on that folder. Its Raft logs may then contradict what it lost.
        let cause = self.node(node).and_then(Node::halt_cause);
        let has_diverged = cause == Some(Halt::Outdated { has_diverged: true });
        self.lose_data(node, listener, |machine| machine.renew(has_diverged));
        self.start(node, listener);
    }

    /// Crashes a node if it is running, warns the listener, and then lets `lose` take data from its disk.
    pub(crate) fn lose_data(
        &mut self,
        node: u16,
        listener: &mut dyn Listener,
        lose: impl FnOnce(&mut Machine),
    ) {
        if self.is_up(node) {
            self.crash(node, listener);
        }
        self.hash.add_value(&(self.now, node, "lose data"));
        listener.loses_data(self, node);
        lose(self.machine_mut(node));
    }

    // Faults of the network.

    /// Changes when the message with this number arrives. `change` maps the old time to the new one.
    pub(crate) fn reschedule(&mut self, message: u64, change: impl FnOnce(Mono) -> Mono) {
        self.queue.withdraw_all(
            |event| matches!(event, Scheduled::Arrival { number, .. } if *number == message),
        );

        // Nothing is left to schedule if the message is lost or has arrived.
        let Ok(flight) = self.network.find(self.now, message) else { return };
        let to = flight.to;
        if let Some(at) = self.network.reschedule(message, change) {
            self.queue.enter(at, Scheduled::Arrival { to, number: message });
        }
    }

    /// Cuts one direction of a link including its pings, so that the receiver closes the link after a while.
    pub(crate) fn silence(&mut self, from: u16, to: u16) {
        // On a server, an unused link would be dormant by now. The simulator makes it dormant only just before a fault.
        self.make_dormant_if_unused(from, to);
        self.network.silence(self.now, from, to);
        self.begin_silence_checks(from, to);
    }

    /// Makes a link dormant if it is unused. Both ends must agree on that, so a cut or a pause prevents it.
    pub fn make_dormant_if_unused(&mut self, one: u16, other: u16) {
        let is_cut = self.network.is_cut_either_way(one, other);
        if !is_cut && !self.is_paused(one) && !self.is_paused(other) {
            self.network.make_dormant_if_unused(self.now, one, other);
        }
    }

    /// Closes a node's link to another one, and tells the node that its dial was refused, as if `other` had ended.
    pub(crate) fn refuse_dial(&mut self, node: u16, other: u16, listener: &mut dyn Listener) {
        self.network.close(self.now, node, other);
        let peer = self.network.id_of(other);
        self.network.links_of(node).on_dial_refused(peer);
        self.deliver_link_changes(node, listener);
        self.update_links(node);
    }

    /// Splits the network. `groups` has the group of each node, and only nodes of the same group reach each other.
    pub(crate) fn partition(&mut self, groups: Vec<u8>) {
        self.network.partition(self.now, groups);
        self.update_all_links();
    }

    /// Ends the cut of one direction of a link.
    pub(crate) fn reconnect(&mut self, from: u16, to: u16) {
        self.network.reconnect(from, to);
        self.update_links(from);
    }

    /// Ends all cuts and partitions.
    pub(crate) fn heal(&mut self) {
        let had_faults = self.network.heal();
        if had_faults {
            self.update_all_links();
        }
    }

    // Keeping the links in step with the faults.

    fn update_all_links(&mut self) {
        for node in 0..self.nodes() {
            self.update_links(node);
        }
    }

    /// Opens and closes the links of a node to match which nodes run and which links are cut.
    pub(super) fn update_links(&mut self, node: u16) {
        for other in self.others(node) {
            let own_end = self.endpoint(node);
            let other_end = self.endpoint(other);
            // The *hello* is the greeting with which a node introduces itself on a new connection.
            let hello_of = |index: u16| {
                let running = self.machines.get(usize::from(index))?.node()?;
                Some(Arc::new(running.hello()))
            };

            // A *notice* tells a node, at the time `at`, that its link has changed.
            for (at, notice) in self.network.connect(self.now, own_end, other_end, hello_of) {
                self.queue.enter(at, Scheduled::Notice(notice));
            }
        }
    }

    fn endpoint(&self, node: u16) -> Endpoint {
        Endpoint { node, is_running: self.is_up(node), is_paused: self.is_paused(node) }
    }

    // The regular checks that nodes make of each other.

    /// Lets a node dial the address of one member, to see whether that member answers there. The dial takes no time.
    /// Also schedules the node's next such check.
    pub(super) fn check_address(&mut self, node: u16) {
        self.queue.enter(self.now + AddressCheck::PAUSE, Scheduled::AddressCheck { node });

        let machine = &self.machines[usize::from(node)];
        // A node that is down or in no cluster has no members to check.
        let Some(layout) = machine.node().and_then(Node::layout) else { return };
        // Most runs do not check addresses.
        let Some(mut check) = machine.address_check else { return };

        let own_id = machine.id;
        let linked_peers = self.network.links_of(node).hellos();
        if let Some((member, address)) = check.target(own_id, layout, linked_peers) {
            let answering = (0..).zip(&self.machines).find(|(index, other)| {
                other.address == address
                    && other.accepts_dials()
                    && !self.network.is_cut_either_way(node, *index)
            });
            let answering_id = answering.map(|(_, other)| other.id);
            check.on_ended(member, answering_id);
        }
        self.machine_mut(node).address_check = Some(check);
    }

    /// From now on, lets `to` check regularly whether it still hears `from`.
    pub(super) fn begin_silence_checks(&mut self, from: u16, to: u16) {
        let needs_scheduling = self.network.begin_silence_checks(from, to);
        if needs_scheduling {
            self.schedule_silence_check(from, to);
        }
    }

    /// Schedules the next check of whether `to` hears `from`.
    pub(super) fn schedule_silence_check(&mut self, from: u16, to: u16) {
        self.queue.enter(self.now + Liveness::CHECK_EVERY, Scheduled::SilenceCheck { from, to });
    }

    /// Lets `to` check whether it hears `from`. The checks go on for as long as it does not.
    pub(super) fn check_silence(&mut self, from: u16, to: u16, listener: &mut dyn Listener) {
        // See `pause`: only in a varied run does a paused node stop answering pings.
        let ignores_pings = self.is_varied && self.is_paused(from);
        let hearing = self.network.check_silence(self.now, from, to, ignores_pings);
        if hearing == Hearing::NotYet {
            // The check may have closed the link, or failed a dial.
            self.deliver_link_changes(to, listener);
            self.update_links(to);
            self.schedule_silence_check(from, to);
        }
    }

    // The memory of the simulator itself.

    /// Frees memory by dropping old events that nodes have reported. At least the latest `keep` remain.
    pub(crate) fn shorten_trace(&mut self, keep: u64) {
        self.trace.drop_old_chunks(keep);
    }
}
