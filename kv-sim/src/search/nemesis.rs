//! The nemesis: a seeded adversary that injects every kind of fault the simulator knows, and repairs them
//! again.
//!
//! It acts on a [`World`] only through actions, as a person on the page does. Every fault ends at some time,
//! but any number of them may overlap, so a cluster may lose every node at once. [`run`] plays a whole run
//! under attack, which is the same on every platform for a given seed.
//!
//! In a third of the runs, disks lose nothing that was synced. In another third, nodes lose their disks. In
//! the last third, the tables of one node are damaged: bits flip, and reads return bytes from the wrong
//! place. In a varied cluster, disks that may be lost also go back in time ([`rollback`]), and tables also lose their
//! ends. Runs that move partitions do not damage tables.
//!
//! Left out: what the protocol is not meant to survive, which is damage to a second disk before the first one
//! is restored.

mod incidents;
mod rollback;
mod sharding;

use alloc::vec::Vec;

use kv_core::collections::Map;
use kv_core::model::id::{FileKind, Incarnation, NodeId, ShardId};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::Setting;
use kv_core::model::time::{Micros, Mono};
use kv_core::node::NodeView;
use kv_core::raft::{GroupView, RaftRole};
use kv_core::rng::{Ratio, Rng};
use kv_core::storage::disk::Disk;

use crate::search::fault::{Fault, Faults};
use crate::testbed::action::Action;
use crate::testbed::clock::Clocks;
use crate::testbed::config::{LinkConfig, NetworkConfig, RandomSource, SimConfig, Workload};
use crate::world::World;

/// The permanent damage that disks may suffer in a run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum DiskDamage {
    /// No permanent damage. Disks may still be slow or full, or fail to sync.
    None,
    /// Nodes lose their disks.
    Loss,
    /// The tables of one node are damaged.
    Tables,
}

/// The adversary, with its random number generator and its memory of earlier faults.
#[derive(Clone, Debug)]
pub struct Nemesis {
    rng: Rng,
    /// The largest number of replicas that it sets. The smallest is [`REPLICAS`].
    replicas_max: u64,
    /// Whether clients choose their own quorums, so that the quorum settings may have any value.
    clients_choose: bool,
    /// The kinds of faults that it uses.
    faults: Faults,
    /// The permanent damage to disks in this run.
    disk_damage: DiskDamage,
    /// The node whose tables are damaged, once there is one.
    damaged_node: Option<u16>,
    /// The incarnation that each node had when it was last wiped.
    wiped: Map<u16, Incarnation>,
    /// Draws the changes of shards, if the run uses the `causal` keyspace.
    sharding: Option<Rng>,
    /// Draws the further faults, if the cluster is varied.
    incidents: Option<Rng>,
    /// How long nothing more happens, so that a node which has gone back in time hears of that.
    calm: Micros,
}

impl Nemesis {
    /// Creates the nemesis for a seed.
    #[must_use]
    pub fn new(seed: u64) -> Self {
        let mut rng = RandomSource::Nemesis.generator(seed);
        let clients_choose = rng.below(3) == 0;
        let disk_damage =
            [DiskDamage::Tables, DiskDamage::Loss, DiskDamage::None][rng.below(3) as usize];
        Self {
            rng,
            replicas_max: REPLICAS,
            clients_choose,
            faults: Faults::ALL,
            disk_damage,
            damaged_node: None,
            wiped: Map::new(),
            sharding: None,
            incidents: None,
            calm: Micros(0),
        }
    }

    /// Creates a nemesis that also changes the number of replicas, from 3 to `replicas_max`, which moves
    /// partitions.
    #[must_use]
    pub fn moving_partitions(seed: u64, replicas_max: u64) -> Self {
        let mut nemesis = Self::new(seed);
        if nemesis.disk_damage == DiskDamage::Tables {
            nemesis.disk_damage = DiskDamage::Loss;
        }
        Self { replicas_max: replicas_max.max(REPLICAS), ..nemesis }
    }

    /// Lets clients use the `causal` keyspace, too, and changes its shards.
    #[must_use]
    pub fn with_causal(self, seed: u64) -> Self {
        Self { sharding: Some(RandomSource::Sharding.generator(seed)), ..self }
    }

    /// Adds planned stops, hung disks, lost zones, and slow or narrow links.
    #[must_use]
    pub fn with_incidents(self, seed: u64) -> Self {
        Self { incidents: Some(RandomSource::Incidents.generator(seed)), ..self }
    }

    /// Restricts the nemesis to some kinds of faults.
    #[must_use]
    pub fn with_faults(self, faults: Faults) -> Self {
        Self { faults, ..self }
    }

    /// Chooses the cluster to attack: from 1 to 7 nodes and a few clients.
    pub fn config(&mut self, seed: u64) -> SimConfig {
        let nodes = [1, 2, 3, 3, 4, 5, 5, 6, 7][self.rng.below(9) as usize];
        let partitions = 8 << self.rng.below(3);
        let network = self.network();
        let plain = !self.faults.contains(Fault::Loss);
        let mut settings = alloc::vec![
            (Setting::RequestTimeoutMs, 500),
            (Setting::ReadQuorum, self.majority()),
            (Setting::WriteQuorum, self.majority()),
            (Setting::AntiEntropyIntervalMs, 500),
        ];
        if partitions == 8 {
            // With these short timeouts, a new leader is elected before the requests of clients time out.
            settings.extend([(Setting::ElectionTimeoutMs, 150), (Setting::RaftHeartbeatMs, 25)]);
        }
        SimConfig {
            seed,
            nodes,
            partitions,
            shards: self
                .incidents
                .as_mut()
                .map_or_else(|| u32::from(partitions / 8).min(2), |rng| rng.between(1, 4) as u32),
            network: if plain { NetworkConfig::default() } else { network },
            sync: Micros(self.rng.between(0, 20_000)),
            settings,
            workload: Workload {
                clients: self.rng.between(1, 20) as u16,
                // Tables can only be damaged once enough was written to create them.
                per_second: if self.disk_damage == DiskDamage::Tables { 240 } else { 80 },
                // With many keys, some stay deleted until their tombstones are gone.
                keys: [1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 80][self.rng.below(12) as usize],
                writes: Ratio::per_mille(600),
                quorum: if self.clients_choose { self.majority() as u32 } else { 0 },
                strong: Ratio::per_mille(400),
            },
        }
    }

    /// Lets some time pass, then injects or repairs a fault. The world refuses actions that are not possible
    /// at that moment.
    pub fn play_round(&mut self, world: &mut World) {
        world.run_until(self.next_round(world.now()), u64::MAX);
        self.act_now(world);
    }

    /// The time of the next round. If disks will be lost or damaged, the cluster first gets time to form and
    /// to store data.
    pub(crate) fn next_round(&mut self, now: Mono) -> Mono {
        let calm = if self.disk_damage != DiskDamage::None && now == Mono::default() {
            CALM
        } else {
            core::mem::take(&mut self.calm)
        };
        now + calm + Micros(self.rng.between(1, 300_000))
    }

    /// Injects or repairs a fault now.
    pub(crate) fn act_now(&mut self, world: &mut World) {
        if self.roll_back(world).is_some() {
            return;
        }
        let change = self.sharding.as_mut().and_then(|rng| sharding::draw(rng, world));
        let incident = self.incidents.as_mut().map(|rng| incidents::draw(rng, world));
        let is_allowed = |actions: &Vec<Action>| actions.iter().all(|it| self.faults.allow(it));
        let change = change.filter(|action| self.faults.allow(action));
        for action in change.into_iter().chain(incident.filter(is_allowed).unwrap_or_default()) {
            drop(world.act(action));
        }
        for _ in 0..DRAWS {
            let drawn = self.draw(world);
            let allowed = drawn.iter().filter(|action| self.faults.allow(action)).cloned();
            let actions: Vec<Action> = allowed.collect();
            if actions.is_empty() && !drawn.is_empty() {
                continue; // This kind of fault is switched off.
            }
            for action in actions {
                // The world refuses what is not possible now, and nothing changes.
                drop(world.act(action));
            }
            return;
        }
    }

    /// Perhaps takes an image of a disk, or takes a disk back in time. Returns `None` unless it has done the latter.
    fn roll_back(&mut self, world: &mut World) -> Option<()> {
        let is_wanted =
            self.disk_damage == DiskDamage::Loss && self.faults.contains(Fault::Rollback);
        let rng = self.incidents.as_mut().filter(|_| is_wanted)?;
        let node = rng.below(world.nodes().into()) as u16;
        if !world.has_image(node) || rng.below(8) == 0 {
            return world.act(Action::TakeImage { node }).ok().and(None);
        }
        let rollback = (rng.below(3) == 0).then(|| rollback::draw(rng, world, node))??;
        if rollback.is_outdated && !self.may_lose_disk(world, node)? {
            return None;
        }
        rollback.actions.into_iter().for_each(|action| drop(world.act(action)));
        self.calm = CHECK;
        Some(())
    }

    /// Changes a setting through one of the nodes.
    pub(crate) fn change_setting(&mut self, nodes: u16) -> Action {
        Action::Set { node: self.rng.below(nodes.into()) as u16, changes: self.settings() }
    }

    /// Draws the next actions.
    fn draw(&mut self, world: &World) -> Vec<Action> {
        let nodes = u64::from(world.nodes());
        let node = self.rng.below(nodes) as u16;
        let other = self.rng.below(nodes) as u16;
        let everyone = || 0..world.nodes();
        match self.rng.below(if self.disk_damage == DiskDamage::None { 38 } else { 43 }) {
            0..=2 => alloc::vec![Action::Crash { node }],
            3 | 4 => everyone().map(|node| Action::Crash { node }).collect(),
            5..=7 => alloc::vec![Action::Restart { node }],
            8 | 9 => everyone().map(|node| Action::Restart { node }).collect(),
            10 | 11 => alloc::vec![Action::Cut { from: node, to: other }],
            12 | 13 => alloc::vec![Action::Reconnect { from: node, to: other }],
            14 => alloc::vec![Action::Partition { groups: self.groups(nodes) }],
            15..=17 => alloc::vec![Action::Heal],
            18 | 19 => alloc::vec![Action::Network(self.network())],
            20 => alloc::vec![self.shortage(node)],
            21 | 22 => everyone().map(|node| Action::Free { node }).collect(),
            23 => alloc::vec![Action::Slow { node, wait: Micros(self.rng.between(0, 200_000)) }],
            24 => alloc::vec![Action::Set { node, changes: self.settings() }],
            25 | 26 => alloc::vec![Action::Pause { node }],
            27..=29 => everyone().map(|node| Action::Resume { node }).collect(),
            30 => alloc::vec![self.link(node, other)],
            31 => self.message_fault(world).into_iter().collect(),
            32 => alloc::vec![Action::FailSync { node }],
            33 => alloc::vec![self.drift(node)],
            34 => alloc::vec![self.jump(node)],
            35 => self.remove(world, node, other).into_iter().collect(),
            36 | 37 => replace_removed(world),
            _ if self.disk_damage == DiskDamage::Tables => {
                self.damage_table(world, node).unwrap_or_default()
            }
            _ => self.wipe(world, node, other),
        }
    }

    /// Ends all faults and the load of the clients: all nodes run, and all messages arrive.
    pub fn end_faults(world: &mut World) {
        Self::end_faults_except(world, None);
    }

    /// Like [`Self::end_faults`], but leaves the disk of one node as full as it is.
    pub fn end_faults_except(world: &mut World, full: Option<u16>) {
        let nodes = world.nodes();
        let workload = Workload { per_second: 0, ..world.workload() };
        let network = Action::Network(NetworkConfig::default());
        let mut calm = incidents::repairs(world);
        calm.extend([Action::Heal, network, Action::Workload(workload)]);
        let links = (0..nodes).flat_map(|from| (0..nodes).map(move |to| (from, to)));
        calm.extend(links.map(|(from, to)| Action::Link { from, to, own: None }));
        let wait = world.config().sync;
        for node in 0..nodes {
            let by = -world.clocks(node).map_or(0, Clocks::ahead);
            calm.push(Action::Free { node });
            if let Some(disk) = world.disk(node).filter(|_| full == Some(node)) {
                let left = disk.capacity().map(|max| max.saturating_sub(disk.used()));
                calm.extend(left.map(|free| Action::Fill { node, free }));
            }
            calm.extend([
                Action::Slow { node, wait },
                Action::Drift { node, ppm: 0 },
                Action::Jump { node, by },
                Action::Resume { node },
            ]);
        }
        for action in calm {
            // The world refuses this if there is nothing to end.
            drop(world.act(action));
        }
        for node in 0..nodes {
            // A node halts for good when its disk fails, so an operator has to restart it.
            if world.node(node).is_some_and(|node| node.halted().is_some()) {
                drop(world.act(Action::Crash { node }));
            }
            drop(world.act(Action::Restart { node }));
        }
    }

    /// Wipes and restarts the nodes that are no longer members, so that they join again. Returns whether
    /// there were any.
    pub(crate) fn readmit(world: &mut World) -> bool {
        let is_outsider = |index: &u16| {
            let view = world.view(*index);
            let layout = view.as_ref().and_then(|view| Some((view.node, view.layout.as_ref()?)));
            layout.is_some_and(|(node, layout)| !layout.members.contains_key(&node))
        };
        let outsiders: Vec<u16> = (0..world.nodes()).filter(is_outsider).collect();
        for &node in &outsiders {
            drop(world.act(Action::Wipe { node }));
            drop(world.act(Action::Restart { node }));
        }
        !outsiders.is_empty()
    }

    fn network(&mut self) -> NetworkConfig {
        let latency_min = Micros(self.rng.between(0, 5_000));
        let latency_max = Micros(latency_min.0 + self.rng.between(0, 30_000));
        let loss = Ratio::per_mille([0, 0, 10, 100, 300][self.rng.below(5) as usize]);
        let mut rare = || Ratio::per_mille([0, 0, 0, 20, 200][self.rng.below(5) as usize]);
        let (stragglers, duplication, reordering) = (rare(), rare(), rare());
        let straggle = self.rng.between(1, 10) as u32;
        NetworkConfig {
            latency_min,
            latency_max,
            loss,
            stragglers,
            straggle,
            duplication,
            reordering,
        }
    }

    /// Makes a link slow or lossy, or removes its own settings.
    fn link(&mut self, from: u16, to: u16) -> Action {
        let latency_min = Micros(self.rng.between(0, 100_000));
        let latency_max = Micros(latency_min.0 + self.rng.between(0, 100_000));
        let loss = Ratio::per_mille(self.rng.below(500) as u32);
        let own = LinkConfig { latency_min, latency_max, loss };
        Action::Link { from, to, own: (self.rng.below(3) > 0).then_some(own) }
    }

    /// Drops or delays one of the messages under way.
    fn message_fault(&mut self, world: &World) -> Option<Action> {
        let place = self.rng.below(world.in_flight().count() as u64);
        let message = world.in_flight().nth(place as usize)?.number;
        Some(match self.rng.below(2) {
            0 => Action::Lose { message },
            _ => Action::Delay { message, by: Micros(self.rng.between(1, 1_000_000)) },
        })
    }

    /// Uses up the disk space or the file descriptors of a node.
    fn shortage(&mut self, node: u16) -> Action {
        match self.rng.below(2) {
            0 => Action::Fill { node, free: self.rng.below(4_000) },
            _ => Action::Exhaust { node },
        }
    }

    fn drift(&mut self, node: u16) -> Action {
        let max = Clocks::DRIFT_MAX;
        let ppm = self.rng.below(2 * max as u64 + 1) as i32 - max;
        Action::Drift { node, ppm }
    }

    fn jump(&mut self, node: u16) -> Action {
        let max = [10_000, 1_000_000, 7_200_000_000][self.rng.below(3) as usize];
        let by = self.rng.below(2 * max + 1) as i64 - max as i64;
        Action::Jump { node, by }
    }

    /// Wipes the disk of a node, if every other disk is complete. An acknowledged value may be on only two
    /// disks, and most voters must keep theirs.
    ///
    /// Sometimes an operator then considers the machine lost, and asks another node to remove it by force.
    fn wipe(&mut self, world: &World, node: u16, other: u16) -> Vec<Action> {
        let forced = self.rng.below(3) == 0;
        if !self.may_lose_disk(world, node).unwrap_or_default() {
            return Vec::new();
        }
        let mut actions = alloc::vec![Action::Wipe { node }];
        if forced && other != node {
            actions.push(Action::Remove { node, by: other, force: true });
        }
        actions
    }

    /// Whether the cluster can survive the loss of a node's disk now. If so, remembers that the disk is lost.
    fn may_lose_disk(&mut self, world: &World, node: u16) -> Option<bool> {
        let founder = world.view(0)?;
        let layout = founder.layout.as_ref().filter(|layout| layout.moving.is_none())?;
        let filled = |index: u16| {
            let member = layout.members.get(&world.node_id(index))?;
            let known = self.wiped.get(&index);
            Some(known.is_none_or(|wiped| member.incarnation != *wiped))
        };
        let is_complete = (0..world.nodes()).all(|index| filled(index) == Some(true));
        let mine = layout.members.get(&world.node_id(node))?.incarnation;
        if !is_complete || !groups_survive_loss(world, &founder, layout, node) {
            return None;
        }
        self.wiped.insert(node, mine);
        Some(true)
    }

    /// An operator asks a node to remove another one, which first hands over its data. Not in runs that lose
    /// or damage disks, because one member fewer might leave too few good copies.
    fn remove(&mut self, world: &World, node: u16, by: u16) -> Option<Action> {
        let allowed = node != by && !world.is_removed(node) && self.disk_damage == DiskDamage::None;
        allowed.then_some(Action::Remove { node, by, force: false })
    }

    /// Flips some bits of a table, or misdirects the next read of one. This always happens on the same node,
    /// and only after all nodes have joined. A single flipped bit may cost the whole disk, if the node needs
    /// it to start.
    fn damage_table(&mut self, world: &World, node: u16) -> Option<Vec<Action>> {
        let (place, misreads) = (self.rng.any(), self.rng.below(3) == 0);
        let bits: [(u64, u8); BITS] =
            core::array::from_fn(|_| (self.rng.any(), self.rng.below(8) as u8));
        let founder = world.view(0)?;
        let layout = founder.layout.as_ref().filter(|layout| layout.moving.is_none())?;
        let is_complete = layout.members.len() == usize::from(world.nodes());
        let node = self.damaged_node.unwrap_or(node);
        if !is_complete || u64::from(world.nodes()) < REPLICAS {
            return None;
        }
        let disk = world.disk(node)?;
        let mut tables = disk.list().ok()?;
        tables.retain(|file| file.kind() == Some(FileKind::Table));
        let file = *tables.get(place.checked_rem(tables.len() as u64)? as usize)?;
        let length = disk.len(file).ok().filter(|length| *length > 0)?;
        let all_placed = layout.shards.iter().all(|shard| shard.settled);
        let may_be_lost = all_placed
            && layout.replicas > 2
            && voters_stay(&founder, layout)
            && !is_sole_voter(&founder, world.node_id(node));
        if !misreads && !may_be_lost {
            return None;
        }
        self.damaged_node = Some(node);
        let is_wanted = self.faults.contains(Fault::Rollback);
        let kind = self.incidents.as_mut().filter(|_| is_wanted).map(|rng| rng.below(8));
        Some(if misreads {
            alloc::vec![Action::Misread { node }]
        } else if let Some(kind @ (0 | 1)) = kind {
            let (offset, zeros) = (bits[0].0 % length, kind == 0);
            alloc::vec![Action::Shorten { node, file, offset, zeros }, Action::Restart { node }]
        } else {
            let flip = |(at, bit)| Action::Flip { node, file, offset: at % length, bit };
            bits.map(flip).into()
        })
    }

    fn groups(&mut self, nodes: u64) -> Vec<u8> {
        (0..nodes).map(|_| self.rng.below(2) as u8).collect()
    }

    /// Chooses settings for which R + W > N holds, so that reads see earlier writes. If clients choose their
    /// own quorums, any settings will do.
    fn settings(&mut self) -> Vec<(Setting, u64)> {
        let least = if self.clients_choose { 1 } else { self.majority() };
        let kinds = if self.replicas_max > REPLICAS { 14 } else { 10 };
        match self.rng.below(kinds) {
            0 => alloc::vec![(Setting::GossipIntervalMs, self.rng.between(50, 400))],
            1 => alloc::vec![(Setting::ClockThreshold, self.rng.between(8, 16))],
            2 => alloc::vec![(Setting::ReadQuorum, least), (Setting::WriteQuorum, least)],
            3 => alloc::vec![(Setting::ReadQuorum, REPLICAS)],
            4 => alloc::vec![(Setting::WriteQuorum, REPLICAS)],
            5 => alloc::vec![(Setting::AntiEntropyIntervalMs, self.rng.between(100, 1_000))],
            6 => alloc::vec![(Setting::MerkleBuckets, 1 << self.rng.below(11))],
            7 => alloc::vec![(Setting::HintedHandoff, self.rng.below(2))],
            8 => alloc::vec![(Setting::CompactionTables, self.rng.between(2, 16))],
            9 => alloc::vec![
                (Setting::HintsMax, self.rng.between(1, 20)),
                (Setting::RepairBytesPerSecond, 1 << self.rng.between(16, 24)),
                (Setting::MoveBytesPerSecond, 1 << self.rng.between(16, 24)),
            ],
            _ => alloc::vec![(Setting::Replicas, self.rng.between(REPLICAS, self.replicas_max))],
        }
    }

    /// A majority of the largest number of replicas, so that any two quorums overlap.
    fn majority(&self) -> u64 {
        self.replicas_max / 2 + 1
    }
}

/// Replaces the machines whose removal was confirmed by new ones with empty disks.
fn replace_removed(world: &World) -> Vec<Action> {
    let removed = (0..world.nodes()).filter(|node| world.is_removed(*node));
    removed.flat_map(|node| [Action::Wipe { node }, Action::Restart { node }]).collect()
}

/// How many times to draw, if the drawn actions are of kinds that are switched off.
const DRAWS: u32 = 100;

/// How long to leave a cluster alone at first, if its disks will be lost or damaged.
const CALM: Micros = Micros::from_millis(4_000);

/// How long to leave a cluster alone after a rollback.
const CHECK: Micros = Micros::from_millis(300);

/// How many bits of a table are flipped at once.
const BITS: usize = 6;

/// The smallest number of replicas that the nemesis sets, which is also the default.
const REPLICAS: u64 = 3;

/// The number of rounds for a run of a few thousand events.
pub const ROUNDS: u32 = 40;

/// Plays the run of a seed: this many rounds, then a second without faults.
#[must_use]
pub fn run(seed: u64, rounds: u32) -> Option<World> {
    let mut nemesis = Nemesis::new(seed).with_causal(seed);
    let mut world = World::new(nemesis.config(seed)).ok()?;
    for _ in 0..rounds {
        nemesis.play_round(&mut world);
    }
    Nemesis::end_faults(&mut world);
    let end = Mono(world.now().0 + 1_000_000);
    world.run_until(end, u64::MAX);
    Some(world)
}

/// Whether no Raft group is changing its voters, and all voters are members, as the founder sees it.
fn voters_stay(founder: &NodeView, layout: &Layout) -> bool {
    founder.groups.iter().all(|group| {
        let mut voters = group.membership.voters.iter();
        !group.membership.is_joint()
            && group.membership_at <= group.commit
            && voters.all(|voter| layout.is_member(voter.node, voter.incarnation))
    })
}

/// Whether a node is the only voter of a Raft group, as the founder is at first.
fn is_sole_voter(founder: &NodeView, node: NodeId) -> bool {
    founder
        .groups
        .iter()
        .any(|group| group.membership.voters.iter().map(|voter| voter.node).eq([node]))
}

/// Whether all Raft groups survive the loss of a node's disk.
fn groups_survive_loss(world: &World, founder: &NodeView, layout: &Layout, node: u16) -> bool {
    let mut shards = (0..layout.shards.len() as u32).map(ShardId);
    voters_stay(founder, layout)
        && !is_sole_voter(founder, world.node_id(node))
        && shards.all(|shard| survives_loss(world, layout, shard, node))
}

/// Whether a shard survives the loss of a node's disk. Its voters must be those of the layout, and a majority
/// of them must keep their disks.
fn survives_loss(world: &World, layout: &Layout, shard: ShardId, node: u16) -> bool {
    let views = (0..world.nodes()).filter_map(|index| world.view(index));
    let groups = views.flat_map(|view| view.groups).filter(|group| group.group == shard.group());
    let settled = |group: &GroupView| {
        !group.membership.is_joint()
            && group.membership_at <= group.commit
            && group.membership.voters == layout.replicas_of(shard)
    };
    let mut leaders = groups.filter(|group| group.role == RaftRole::Leader);
    let holds = layout.holders(shard).any(|holder| holder == world.node_id(node));
    leaders.any(|leader| settled(&leader)) && (!holds || layout.holders(shard).count() > 2)
}
