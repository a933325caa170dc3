//! Checks whether an action is possible, and carries it out.

use alloc::format;

use kv_core::io::Input;
use kv_core::model::id::FileId;
use kv_core::model::request::Request;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::CausalRequest;
use kv_core::model::ring::sharding::ShardingChange;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::MemoryDisk;

use crate::clients::requests::{Call, Purpose};
use crate::testbed::action::{ACTIONS_MAX, Action, ClientOperation};
use crate::testbed::arrangement::Arrangement;
use crate::testbed::clock::Clocks;
use crate::testbed::config::{
    ActionRefused, LinkConfig, SimConfig, check_delay, check_disk_delay, check_ratio, refuse,
};
use crate::world::World;

impl World {
    /// Checks whether an action is possible now. The error says why not.
    pub fn check_action(&self, action: &Action) -> Result<(), ActionRefused> {
        if self.actions().len() as u64 >= ACTIONS_MAX {
            return refuse(format!(
                "a run can have at most {ACTIONS_MAX} actions; start a new one"
            ));
        }
        match action {
            Action::Crash { node } => self.check_up(*node, "is already down"),
            Action::Restart { node } if self.is_up(*node) => {
                refuse(format!("{} is running; crash it first", self.name(*node)?))
            }
            Action::Pause { node } => self.check_pause(*node),
            Action::Resume { node } if self.name(*node).is_ok() && !self.is_paused(*node) => {
                refuse(format!("{} is not suspended", self.name(*node)?))
            }
            Action::Wipe { node } => self.check_wipe(*node),
            Action::Cut { from, to } | Action::Reconnect { from, to } => {
                self.check_link(*from, *to, matches!(action, Action::Cut { .. }))
            }
            Action::Partition { groups } => self.check_groups(groups),
            Action::Heal
            | Action::Vary
            | Action::MixedClients(_)
            | Action::WorstCrashes
            | Action::Bandwidth { .. } => Ok(()),
            Action::Arrange(arrangement) => self.check_arrangement(arrangement),
            Action::Add => SimConfig { nodes: self.nodes() + 1, ..SimConfig::default() }.check(),
            Action::Stop { node } if self.is_paused(*node) => {
                refuse(format!("{} is suspended; resume it first", self.name(*node)?))
            }
            Action::Stop { node } => self.check_up(*node, "is already down"),
            Action::Network(network) => network.check(),
            Action::Link { from, to, own } => self.check_own(*from, *to, *own),
            Action::Lose { message } => self.links().find(self.now(), *message).map(drop),
            Action::Delay { message, by } | Action::Reschedule { message, after: by } => {
                self.links().find(self.now(), *message)?;
                check_delay(*by)
            }
            Action::Set { node, changes } => self.check_settings(*node, changes),
            Action::Slow { node, wait } => {
                self.name(*node)?;
                check_disk_delay(*wait)
            }
            Action::Flip { node, file, offset, bit } => {
                self.check_flip(*node, *file, *offset, *bit)
            }
            Action::Shorten { node, file, offset, .. } => self.check_flip(*node, *file, *offset, 0),
            Action::Revert { node, .. } => self.check_image(*node),
            Action::FailSync { node } => self.check_up(*node, "is down, so no sync can fail"),
            Action::Misread { node } => self.check_misread(*node),
            Action::Drift { node, ppm } => self.check_drift(*node, *ppm),
            Action::Jump { node, by } => self.check_jump(*node, *by),
            Action::Workload(workload) => workload.check(),
            Action::CausalShare(share) => check_ratio("causal", *share),
            Action::Reshard { node, .. } => self.check_up(*node, "is down; ask a running node"),
            Action::Remove { node, by, .. } | Action::AddReplica { node, by, .. } => {
                self.name(*node)?;
                self.check_up(*by, "is down; ask a running node")
            }
            Action::Restart { node }
            | Action::Resume { node }
            | Action::Fill { node, .. }
            | Action::Exhaust { node }
            | Action::TakeImage { node }
            | Action::Free { node }
            | Action::Client { node, .. } => self.name(*node).map(drop),
        }
    }

    fn check_up(&self, node: u16, problem: &str) -> Result<(), ActionRefused> {
        let name = self.name(node)?;
        if self.is_up(node) { Ok(()) } else { refuse(format!("{name} {problem}")) }
    }

    fn check_pause(&self, node: u16) -> Result<(), ActionRefused> {
        match self.is_paused(node) {
            true => refuse(format!("{} is already suspended", self.name(node)?)),
            false => self.check_up(node, "is down; only running nodes can be suspended"),
        }
    }

    fn check_image(&self, node: u16) -> Result<(), ActionRefused> {
        let name = self.name(node)?;
        if self.has_image(node) {
            Ok(())
        } else {
            refuse(format!("there is no image of the disk of {name}"))
        }
    }

    fn check_wipe(&self, node: u16) -> Result<(), ActionRefused> {
        let name = self.name(node)?;
        match self.disk(node).map(Disk::list) {
            Some(Ok(files)) if files.is_empty() => {
                refuse(format!("the disk of {name} is already empty"))
            }
            _ => Ok(()),
        }
    }

    fn check_groups(&self, groups: &[u8]) -> Result<(), ActionRefused> {
        if groups.len() == usize::from(self.nodes()) {
            return Ok(());
        }
        refuse(format!(
            "a partition must name a group for each of the {} nodes, not for {}",
            self.nodes(),
            groups.len()
        ))
    }

    fn check_misread(&self, node: u16) -> Result<(), ActionRefused> {
        let name = self.name(node)?;
        if self.disk(node).is_some_and(MemoryDisk::has_tables) {
            return Ok(());
        }
        refuse(format!("{name} has no tables yet; write more data first"))
    }

    fn check_drift(&self, node: u16, ppm: i32) -> Result<(), ActionRefused> {
        self.name(node)?;
        let max = Clocks::DRIFT_MAX;
        if (-max..=max).contains(&ppm) {
            return Ok(());
        }
        refuse(format!("a clock can drift by at most {max} parts per million"))
    }

    fn check_jump(&self, node: u16, by: i64) -> Result<(), ActionRefused> {
        let name = self.name(node)?;
        let ahead = self.clocks(node).map_or(0, Clocks::ahead);
        let max = Clocks::AHEAD_MAX;
        if (-max..=max).contains(&ahead.saturating_add(by)) {
            return Ok(());
        }
        refuse(format!("the clock of {name} can be at most a day off"))
    }

    fn check_own(&self, from: u16, to: u16, own: Option<LinkConfig>) -> Result<(), ActionRefused> {
        let (source, target) = (self.name(from)?, self.name(to)?);
        if from == to {
            return refuse(format!("{source} has no link to itself"));
        }
        match own {
            Some(own) => own.check(),
            None if self.link_config(from, to).is_none() => refuse(format!(
                "the link from {source} to {target} already uses the settings of the network"
            )),
            None => Ok(()),
        }
    }

    fn name(&self, node: u16) -> Result<&str, ActionRefused> {
        match self.machines().get(usize::from(node)) {
            Some(machine) => Ok(machine.name()),
            None => refuse(format!(
                "there is no node number {node}; the numbers go from 0 to {}",
                self.nodes() - 1
            )),
        }
    }

    fn check_link(&self, from: u16, to: u16, cuts: bool) -> Result<(), ActionRefused> {
        let (source, target) = (self.name(from)?, self.name(to)?);
        if from == to {
            return refuse(format!("{source} has no link to itself"));
        }
        match (cuts, self.is_cut(from, to), self.links().is_partitioned(from, to)) {
            (true, true, _) => refuse(format!("the link from {source} to {target} is already cut")),
            (false, false, _) => refuse(format!("the link from {source} to {target} is not cut")),
            (false, true, true) => refuse(format!(
                "a partition separates {source} and {target}; heal the network instead"
            )),
            (true, false, _) | (false, true, false) => Ok(()),
        }
    }

    fn check_settings(&self, node: u16, changes: &[(Setting, u64)]) -> Result<(), ActionRefused> {
        let name = self.name(node)?;
        match self.node(node) {
            None => refuse(format!("{name} is down; change settings on a running node")),
            Some(node) => node
                .settings()
                .with(changes)
                .map(drop)
                .map_err(|error| ActionRefused(format!("{error}"))),
        }
    }

    fn check_flip(
        &self,
        node: u16,
        file: FileId,
        offset: u64,
        bit: u8,
    ) -> Result<(), ActionRefused> {
        let name = self.name(node)?;
        match self.disk(node).map(|disk| disk.len(file)) {
            Some(Ok(length)) if offset < length && bit < 8 => Ok(()),
            Some(Ok(length)) => refuse(format!(
                "{file} of {name} has no bit {bit} in byte {offset}: it has {length} bytes of 8 bits, both counted from 0"
            )),
            Some(Err(_)) | None => refuse(format!("{name} has no such file: {file}")),
        }
    }

    /// Checks that the cluster can be given an arrangement now.
    fn check_arrangement(&self, arrangement: &Arrangement) -> Result<(), ActionRefused> {
        if !self.actions().is_empty() || self.operations().next().is_some() {
            return refuse("arrange must come before all other actions and requests");
        }
        self.testbed.clone().arrange(arrangement, &mut self.listeners.clone())
    }

    /// Carries out an action that has passed [`Self::check_action`].
    pub(super) fn perform(&mut self, action: Action) {
        let Self { testbed, listeners } = self;
        let now = testbed.now();
        match action {
            Action::Crash { node } => testbed.crash(node, listeners),
            Action::Restart { node } => testbed.start(node, listeners),
            Action::Pause { node } => testbed.pause(node),
            Action::Resume { node } => testbed.resume(node, listeners),
            Action::Wipe { node } => self.wipe(node),
            Action::Cut { from, to } => testbed.links_mut().cut(now, from, to),
            Action::Reconnect { from, to } => testbed.reconnect(from, to),
            Action::Partition { groups } => testbed.partition(groups),
            Action::Heal => testbed.heal(),
            Action::Network(network) => testbed.links_mut().config = network,
            Action::Link { from, to, own } => testbed.links_mut().set_own(from, to, own),
            Action::Lose { message } => testbed.links_mut().lose(message),
            Action::Delay { message, by } => testbed.reschedule(message, |arrives| arrives + by),
            Action::Reschedule { message, after } => {
                testbed.reschedule(message, |_| now + after.max(Micros(1)));
            }
            Action::Set { node, changes } => self.ask(Call::set(node, Purpose::Settings, changes)),
            Action::Fill { node, free } => {
                testbed
                    .change_disk(node, |disk| disk.limit(Some(disk.used().saturating_add(free))));
            }
            Action::Exhaust { node } => testbed.change_disk(node, MemoryDisk::exhaust),
            Action::Free { node } => testbed.change_disk(node, MemoryDisk::clear_faults),
            Action::Slow { node, wait } => testbed.change_machine(node, |it| it.disk_delay = wait),
            Action::Flip { node, file, offset, bit } => testbed.change_disk(node, |disk| {
                // `check_flip` has verified that the file is long enough.
                drop(disk.flip(file, offset, bit));
            }),
            Action::TakeImage { node } => testbed.take_image(node),
            Action::Revert { node, file } => testbed.revert(node, file, listeners),
            Action::Shorten { node, file, offset, zeros } => {
                testbed.shorten(node, file, offset, zeros, listeners)
            }
            Action::FailSync { node } => testbed.change_disk(node, MemoryDisk::fail_next_sync),
            Action::Misread { node } => testbed.change_disk(node, |disk| disk.misread_next_table()),
            Action::Drift { node, ppm } => testbed.drift(node, ppm),
            Action::Jump { node, by } => testbed.change_machine(node, |it| it.clocks.jump(by)),
            Action::Workload(workload) => listeners.clients.generate(testbed, workload),
            Action::CausalShare(share) => listeners.clients.set_causal_share(share),
            Action::Reshard { node, shards } => {
                self.ask_causal(node, CausalRequest::Reshard(shards))
            }
            Action::AddReplica { node, by, shard } => self.add_replica(node, by, shard),
            Action::Vary => testbed.vary(listeners),
            Action::Arrange(ref arrangement) => {
                testbed.arrange(arrangement, listeners).expect("it has worked on a copy")
            }
            Action::Add => testbed.add_machine(listeners),
            Action::WorstCrashes => testbed.worsen_crashes(),
            Action::MixedClients(on) => listeners.clients.switch_mixed(testbed, on),
            Action::Bandwidth { per_second, queue } => testbed.links_mut().limit(per_second, queue),
            Action::Stop { node } => testbed.deliver(node, Input::Stopping, listeners),
            Action::Remove { node, by, force } => self.remove(node, by, force),
            Action::Client { client, node, operation } => {
                self.send_operation(client, node, operation)
            }
        }
    }

    fn wipe(&mut self, node: u16) {
        self.testbed.wipe(node, &mut self.listeners);
        self.listeners.clients.note_wipe(&self.testbed, node);
    }

    fn send_operation(&mut self, client: Option<u16>, node: u16, operation: ClientOperation) {
        if let Some(call) = self.operate(client, None, node, operation) {
            self.ask(call);
        }
    }

    fn add_replica(&mut self, node: u16, by: u16, shard: u32) {
        let change = ShardingChange::AddReplica { shard, node: self.node_id(node) };
        self.ask_causal(by, CausalRequest::Change(change));
    }

    fn remove(&mut self, node: u16, by: u16, force: bool) {
        if force {
            self.listeners.clients.note_disk_loss(&self.testbed, node);
        }
        let request =
            Request::Admin(AdminRequest::RemoveMember { node: self.node_id(node), force });
        self.ask(Call { node: by, purpose: Purpose::Removal { node, force }, request });
    }

    fn ask_causal(&mut self, node: u16, request: CausalRequest) {
        let request = Request::Causal { request, timeout: None };
        self.ask(Call { node, purpose: Purpose::Settings, request });
    }
}
