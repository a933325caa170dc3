//! The shape of a trial: what its plan and its seed decide before it begins.
//!
//! The *plan* is what the user has asked for. [`Shape::draw`] chooses the rest at random: the cluster, its network, its
//! load, and the damage that disks may suffer. Each fault looks at the shape to see whether it may occur in this run.
//! The file also has the random choices that several faults share.

use alloc::{vec, vec::Vec};

use kv_core::model::settings::{QUORUMS, Setting};
use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::rng::{Ratio, Rng};

use crate::check::consistency::Property;
use crate::search::plan::{Faults, Plan};
use crate::testbed::config::{NetworkConfig, SimConfig, Workload};

/// The smallest number of replicas in a trial, which is also the default.
pub(super) const REPLICAS: u64 = 3;

/// The largest number of replicas while partitions move.
const REPLICAS_MAX: u64 = 5;

/// The sizes of large clusters. Above twelve members, gossip and links work differently. A cluster of 13 also tests the
/// change between the two ways, when it loses a member.
const LARGE_SIZES: [u16; 4] = [13, 13, 14, 16];

/// The sizes of the rare huge clusters, in which anything that goes from member to member takes too long.
const HUGE_SIZES: [u16; 4] = [30, 30, 40, 50];

/// With these short timeouts, a new leader is elected before the requests of clients time out.
const FAST_ELECTIONS: [(Setting, u64); 2] =
    [(Setting::ElectionTimeoutMs, 150), (Setting::RaftHeartbeatMs, 25)];

/// The cluster to attack, and which faults it must survive.
pub(super) struct Shape {
    pub(super) config: SimConfig,
    pub(super) faults: Faults,
    pub(super) disk_damage: DiskDamage,

    /// The largest number of replicas (N) that a change of settings may choose.
    pub(super) replicas_max: u64,

    /// The smallest quorum in the settings with which reads still see earlier writes.
    pub(super) quorum_min: u64,

    /// Whether the rarer faults occur too, such as flapping links and rollbacks. [`Plan::varied`] asks for them.
    pub(super) has_extra_faults: bool,

    /// Whether clients use the `causal` keyspace.
    pub(super) uses_causal: bool,

    /// When all clients fall silent for the rest of the attack, if they do.
    pub(super) idle_from: Option<Mono>,
}

/// The permanent damage that disks may suffer. Each kind applies to a third of the runs, unless partitions move.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum DiskDamage {
    /// No permanent damage. Disks may still be slow or full, or fail to sync.
    None,

    /// Nodes lose their disks. In a run with extra faults, disks also go back in time.
    Loss,

    /// The tables of one node are damaged. Runs that move partitions lose disks instead.
    Tables,
}

impl Shape {
    /// Draws everything that the plan leaves open. The order of the draws is part of every recorded run.
    pub(super) fn draw(seed: u64, plan: &Plan, rng: &mut Rng) -> Self {
        // If clients name a majority as the quorum of each request, the quorums in the settings are free to be small.
        let clients_choose_quorums = rng.below(3) == 0 && plan.settings.is_none();
        let tables_or_loss = if plan.moves { DiskDamage::Loss } else { DiskDamage::Tables };
        let disk_damage = one_of(rng, &[tables_or_loss, DiskDamage::Loss, DiskDamage::None]);
        let replicas_max = if plan.moves { REPLICAS_MAX } else { REPLICAS };
        // Any two quorums of this size overlap, for every number of replicas up to the maximum.
        let majority = replicas_max / 2 + 1;

        let is_large = plan.nodes.is_none() && has_large_cluster(seed);
        let sizes: &[u16] = if is_large && plan.varied && has_huge_cluster(seed) {
            &HUGE_SIZES
        } else if is_large {
            &LARGE_SIZES
        } else {
            &[1, 2, 3, 3, 4, 5, 5, 6, 7]
        };
        let nodes = one_of(rng, sizes);
        let (partitions, mut shards) = one_of(rng, &[(8, 1), (16, 2), (32, 2)]);
        if plan.varied {
            shards = rng.between(1, 4) as u32;
        }

        // The network is drawn even if it is not used, so that later draws do not depend on the kinds of faults.
        let bad_network = draw_network(rng);
        let network =
            if plan.faults.contains("loss") { bad_network } else { NetworkConfig::default() };

        // A third of the runs has 8 partitions, and these runs also get fast elections.
        let mut settings = basic_settings(majority);
        if partitions == 8 {
            settings.extend(FAST_ELECTIONS);
        }

        // Most runs that change the number of replicas set no quorums, which must then follow that number.
        if plan.moves && partitions != 16 {
            settings.retain(|(setting, _)| !QUORUMS.contains(setting));
        }

        // Tables can only be damaged once enough was written to create them.
        let per_second = if disk_damage == DiskDamage::Tables { 240 } else { 80 };
        let config = SimConfig {
            seed,
            nodes: plan.nodes.unwrap_or(nodes),
            partitions,
            shards,
            network,
            sync: Micros(rng.between(0, 20_000)),
            settings: plan.settings.clone().unwrap_or(settings),
            workload: Workload {
                clients: rng.between(1, 20) as u16,
                per_second: plan.per_second.unwrap_or(per_second),
                // With many keys, some stay deleted until their tombstones are gone.
                keys: one_of(rng, &[1, 2, 3, 4, 5, 6, 7, 8, 9, 10, 12, 80]),
                writes: Ratio::per_mille(600),
                // With 0, the requests name no quorum, so the settings of the cluster apply.
                quorum: if clients_choose_quorums { majority as u32 } else { 0 },
                strong: Ratio::per_mille(400),
            },
        };

        // Large clusters fall idle more often, as an idle cluster costs less to simulate.
        let idle_one_in = if is_large { 2 } else { 6 };
        let idle_from = if plan.varied { draw_idle_time(idle_one_in, rng) } else { None };

        // Settings that the user has chosen must stay, so the fault that changes settings is left out.
        let keeps_settings = plan.settings.is_some();
        Self {
            config,
            faults: if keeps_settings { plan.faults.without("settings") } else { plan.faults },
            disk_damage,
            replicas_max,
            quorum_min: if clients_choose_quorums { 1 } else { majority },
            has_extra_faults: plan.varied,
            uses_causal: plan.requirements.properties.contains(&Property::Causal),
            idle_from,
        }
    }
}

fn basic_settings(quorum: u64) -> Vec<(Setting, u64)> {
    vec![
        (Setting::RequestTimeoutMs, 500),
        (Setting::ReadQuorum, quorum),
        (Setting::WriteQuorum, quorum),
        (Setting::AntiEntropyIntervalMs, 500),
    ]
}

/// Some runs lose their load after 2 to 6 seconds, because only then do Raft groups sleep and links close. Returns that
/// time, in one of `one_in` runs.
fn draw_idle_time(one_in: u64, rng: &mut Rng) -> Option<Mono> {
    let falls_idle = rng.below(one_in) == 0;
    if falls_idle { Some(Mono(rng.between(2, 6) * 1_000_000)) } else { None }
}

/// Whether a seed has a large cluster, as one in ten does: those whose last two digits add up to 7 or 17, such as 7,
/// 16 and 25. These seeds end in different digits, so a search of only every second or tenth seed gets some, too.
fn has_large_cluster(seed: u64) -> bool {
    let last_digit = seed % 10;
    let digit_before = seed / 10 % 10;
    (last_digit + digit_before) % 10 == 7
}

/// Whether a seed with a large cluster has a huge one, as one seed in 200 does. The first is 398, because such a run
/// takes as long as dozens of others, and short searches begin with the lowest seeds.
fn has_huge_cluster(seed: u64) -> bool {
    seed > 200 && seed % 200 == 198
}

/// Draws the settings of a network that may be slow, and may lose, duplicate or reorder messages.
pub(super) fn draw_network(rng: &mut Rng) -> NetworkConfig {
    let latency_min = Micros(rng.between(0, 5_000));
    let latency_max = Micros(latency_min.0 + rng.between(0, 30_000));
    let loss = Ratio::per_mille(one_of(rng, &[0, 0, 10, 100, 300]));

    let mut rare = || Ratio::per_mille(one_of(rng, &[0, 0, 0, 20, 200]));
    let stragglers = rare();
    let duplication = rare();
    let reordering = rare();

    // A straggler is a message that takes up to `straggle` times as long as the others.
    let straggle = rng.between(1, 10) as u32;
    NetworkConfig { latency_min, latency_max, loss, stragglers, straggle, duplication, reordering }
}

/// The same items in a random order.
pub(super) fn shuffled<T>(rng: &mut Rng, mut items: Vec<T>) -> Vec<T> {
    // Drawing all items, one after the other, shuffles them.
    let count = items.len() as u64;
    rng.draw(&mut items, count)
}

/// A random choice. Listing a choice several times makes it more likely.
pub(super) fn one_of<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.below(choices.len() as u64) as usize]
}
