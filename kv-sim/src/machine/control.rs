//! Actions on a machine and its process: pausing, resuming, wiping, and changing its clocks.

use alloc::format;
use alloc::string::String;
use alloc::vec::Vec;

use kv_core::model::id::{Index, NodeId, Revision, ShardId};
use kv_core::model::limit::Scale;
use kv_core::model::ring::Placement;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::NodeView;
use kv_core::rng::Rng;

use crate::clock::Clocks;
use crate::config::{LinkConfig, RandomSource};
use crate::machine::Machine;
use crate::scheduled::Scheduled;
use crate::world::World;

/// The most events that may wait for paused nodes. Each node has an equal share of this limit. Once the share
/// is used up, further requests of clients are dropped.
const WAITING_MAX: usize = 100_000;

impl World {
    /// Whether a node is paused.
    #[must_use]
    pub fn is_paused(&self, index: u16) -> bool {
        self.machines.get(usize::from(index)).is_some_and(|machine| machine.paused)
    }

    /// The clocks of a node, running or not.
    #[must_use]
    pub fn clocks(&self, index: u16) -> Option<&Clocks> {
        self.machines.get(usize::from(index)).map(|machine| &machine.clocks)
    }

    /// How long each sync and each job of a node takes.
    #[must_use]
    pub fn sync_time(&self, index: u16) -> Option<Micros> {
        self.machines.get(usize::from(index)).map(|machine| machine.disk_delay)
    }

    /// The state of a node for display, as of its own clock, if it is running.
    #[must_use]
    pub fn view(&self, index: u16) -> Option<NodeView> {
        let machine = self.machines.get(usize::from(index))?;
        Some(machine.node()?.view(machine.clocks.at(self.now()).mono))
    }

    /// The shards that a node has, each with the index of the last applied entry and a digest of its state.
    #[must_use]
    pub fn shards(&self, index: u16) -> Vec<(ShardId, Index, u64)> {
        let machine = self.machines.get(usize::from(index));
        machine.and_then(|machine| Some(machine.node()?.shards(&machine.disk))).unwrap_or_default()
    }

    /// The index of the node with this id.
    #[must_use]
    pub fn index_of(&self, id: NodeId) -> Option<u16> {
        self.indices.get(&id).copied()
    }

    /// The settings of one direction of a link, if it has its own.
    #[must_use]
    pub fn link_config(&self, from: u16, to: u16) -> Option<LinkConfig> {
        self.network.own(from, to)
    }

    /// The revision and the value that a running node has applied under a key of the `strong` keyspace.
    #[must_use]
    pub fn strong_value(&self, index: u16, key: &[u8]) -> Option<(Revision, Vec<u8>)> {
        self.disk(index)?.inspect(|disk| self.node(index)?.strong_value(key, disk))
    }

    /// The zone of a node; empty if it has none.
    #[must_use]
    pub fn zone(&self, index: u16) -> &str {
        self.machines.get(usize::from(index)).map_or("", |machine| &machine.placement.zone)
    }

    /// Gives the machines a random weight each, or three zones in turn. This takes effect when their nodes start.
    pub(crate) fn place(&mut self, weighted: bool, zoned: bool, rng: &mut Rng) {
        for (index, machine) in self.machines.iter_mut().enumerate() {
            let weight = if weighted { rng.between(1, 3) as u8 } else { 1 };
            let zone = if zoned { format!("zone-{}", index % 3) } else { String::new() };
            machine.placement = Placement { weight, zone };
        }
    }

    pub(crate) fn vary(&mut self) {
        let mut rng = RandomSource::Shape.generator(self.config().seed);
        self.place(rng.below(3) == 0, rng.below(3) > 0, &mut rng);
        let scale = if rng.below(4) == 0 { Scale::Full } else { Scale::Random(rng.any()) };
        self.machines.iter_mut().for_each(|machine| machine.scale = scale);
        self.network.has_dormant_links = true;
        self.is_varied = true;
        let running: Vec<u16> = (0..self.nodes()).filter(|node| self.is_up(*node)).collect();
        running.iter().for_each(|node| self.crash(*node));
        running.iter().for_each(|node| self.start(*node));
    }

    pub(crate) fn add_machine(&mut self) {
        let index = self.nodes();
        let is_recorded = !self.journals(0).is_empty();
        self.machines.push(Machine::new(index, self.config(), is_recorded));
        self.indices.insert(self.node_id(index), index);
        self.start(index);
    }

    pub(crate) fn pause(&mut self, node: u16) {
        if let Some(machine) = self.machines.get_mut(usize::from(node)) {
            machine.paused = true;
        }
    }

    /// Handles everything that has arrived since the node was paused, in order.
    pub(crate) fn resume(&mut self, node: u16) {
        let Some(machine) = self.machines.get_mut(usize::from(node)) else { return };
        machine.paused = false;
        for event in core::mem::take(&mut machine.waiting) {
            self.handle_event(event);
        }
        self.set_timer(node);
        self.connect(node);
    }

    /// Removes the events that have waited for a paused node, because it crashes. Returns them.
    pub(crate) fn abandon(&mut self, node: u16) -> Vec<Scheduled> {
        let machine = self.machines.get_mut(usize::from(node));
        let waiting =
            machine.map_or_else(Vec::new, |machine| core::mem::take(&mut machine.waiting));
        for event in &waiting {
            if let Scheduled::Arrival { number, .. } = event {
                drop(self.network.arrive(*number));
            }
        }
        waiting
    }

    /// Keeps an event back if its node is paused; otherwise returns it.
    pub(crate) fn hold(&mut self, event: Scheduled) -> Option<Scheduled> {
        let max = WAITING_MAX / self.machines.len().max(1);
        let machine = event.node().and_then(|node| self.machines.get_mut(usize::from(node)));
        let Some(machine) = machine.filter(|machine| machine.paused) else { return Some(event) };
        match event {
            // The timer is set again when the node resumes.
            Scheduled::Timer { .. } => machine.timer = None,
            // The client gets no answer and gives up.
            Scheduled::Client { .. } if machine.waiting.len() >= max => {}
            event => machine.waiting.push(event),
        }
        None
    }

    pub(crate) fn wipe(&mut self, node: u16) {
        if self.is_up(node) {
            self.crash(node);
        }
        self.mark(&(self.now(), node, "wipe"));
        if !self.removed.remove(&node) {
            self.note_disk_loss(node);
        }
        if let Some(machine) = self.machines.get_mut(usize::from(node)) {
            machine.wipe();
        }
    }

    pub(crate) fn drift(&mut self, node: u16, ppm: i32) {
        let now = self.now();
        if let Some(machine) = self.machines.get_mut(usize::from(node)) {
            machine.clocks.run(now, ppm);
        }
        // The node's next deadline is now at another simulated time.
        self.set_timer(node);
    }

    /// Changes when a message arrives.
    pub(crate) fn reschedule(&mut self, message: u64, change: impl FnOnce(Mono) -> Mono) {
        self.queue.withdraw_all(
            |event| matches!(event, Scheduled::Arrival { number, .. } if *number == message),
        );
        let flight = self.network.find(self.now(), message);
        let Ok(to) = flight.map(|flight| flight.to) else { return };
        if let Some(at) = self.network.reschedule(message, change) {
            self.queue.enter(at, Scheduled::Arrival { to, number: message });
        }
    }
}

#[cfg(test)]
mod tests {
    use kv_core::model::settings::Setting;
    use kv_core::model::time::Mono;

    use super::*;
    use crate::{Action, SimConfig, Workload};

    #[test]
    fn only_a_limited_number_of_clients_wait_for_a_paused_node() {
        let workload = Workload { clients: 1_000, per_second: 10_000, ..Workload::default() };
        // The clients soon give up and send new requests.
        let settings = [(Setting::RequestTimeoutMs, 100)].into();
        let config = SimConfig { nodes: 5, workload, settings, ..SimConfig::default() };
        let mut world = World::new(config).unwrap();
        world.run_until(Mono(2_000_000), u64::MAX);
        for node in 0..5 {
            world.act(Action::Pause { node }).unwrap();
        }
        world.run_until(Mono(20_000_000), u64::MAX);
        let waiting = world.machines.iter().map(|machine| machine.waiting.len());
        assert_eq!(waiting.collect::<Vec<_>>(), [WAITING_MAX / 5; 5]);
        for node in 0..5 {
            world.act(Action::Resume { node }).unwrap();
        }
        world.run_until(Mono(23_000_000), u64::MAX);
        let mut last = world.operations().filter(|record| record.called > Mono(22_500_000));
        assert!(
            last.any(|record| matches!(record.outcome, Some((_, Ok(_))))),
            "no request succeeds after the nodes have resumed"
        );
    }
}
