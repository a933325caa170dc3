//! Counts how often each kind of fault occurred in a run, for reports.
//!
//! Most faults are actions. The disks themselves count what crashes did to unsynced writes ([`CrashDamage`]).
//! One action sets all faults of the network, so each of them is counted separately.

use alloc::vec::Vec;

use kv_core::collections::{Map, Set};
use kv_core::model::limit::Scale;
use kv_core::storage::disk::memory::CrashDamage;

use crate::testbed::action::{Action, TimedAction};
use crate::testbed::config::{NetworkConfig, SimConfig};
use crate::world::World;

named_kinds! {
    /// A kind of fault as reports list it, in their order.
    #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
    #[expect(missing_docs, reason = "the names say what they are")]
    pub enum Kind {
        Crash = "crash",
        TornWrite = "torn write, by a crash",
        LostWrite = "lost unsynced write, by a crash",
        Restart = "restart",
        Pause = "pause",
        Wipe = "wipe",
        OneWayCut = "cut, one way",
        TwoWayCut = "cut, both ways",
        Partition = "partition by groups",
        Latency = "network: latency",
        Loss = "network: loss",
        Duplication = "network: duplication",
        Reordering = "network: reordering",
        SlowLink = "slow link",
        LossyLink = "lossy link",
        LostMessage = "message dropped",
        DelayedMessage = "message delayed",
        SlowDisk = "slow disk",
        FullDisk = "full disk",
        NoDescriptors = "no file descriptors",
        FailedSync = "failed sync",
        FlippedBit = "flipped bit",
        MisdirectedRead = "misdirected read",
        ClockDrift = "clock drift",
        ClockJump = "clock jump",
        Settings = "changed settings",
        RemovedMember = "removed member",
        Resharding = "change of causal shards",
        PlannedStop = "planned stop",
        HungDisk = "hung disk",
        LostZone = "loss of a zone",
        Bandwidth = "limited bandwidth",
        FullQueue = "full queue of a link",
        DormantLink = "message for a dead node on a dormant link",
        LoweredLimits = "lowered limits",
        RevertedFolder = "folder returned to an earlier image",
        RevertedFile = "file returned to an earlier image",
        TruncatedFile = "file cut short",
        ZeroedFile = "end of a file zeroed",
    }
}

/// How often each kind of fault occurred in a run with this initial configuration, these actions and this
/// damage to unsynced writes. Kinds that did not occur have 0.
pub(crate) fn of(
    config: &SimConfig,
    actions: &[TimedAction],
    harms: impl Iterator<Item = CrashDamage>,
) -> Map<Kind, u64> {
    let mut tally = Map::new();
    tally.extend(Kind::ALL.map(|kind| (kind, 0)));
    let mut count = |kind: Kind, times: u64| *tally.entry(kind).or_default() += times;
    network(&config.network, &mut count);
    let mut cuts = Set::new();
    for TimedAction { action, .. } in actions {
        match action {
            Action::Network(config) => network(config, &mut count),
            Action::Cut { from, to } => {
                let both = cuts.contains(&(*to, *from));
                count(if both { Kind::TwoWayCut } else { Kind::OneWayCut }, 1);
                cuts.insert((*from, *to));
            }
            Action::Reconnect { from, to } => drop(cuts.remove(&(*from, *to))),
            Action::Heal => cuts = Set::new(),
            Action::Link { own: Some(own), .. } => {
                let slow = own.latency_max > NetworkConfig::default().latency_max;
                count(Kind::SlowLink, slow.into());
                count(Kind::LossyLink, (own.loss.numerator > 0).into());
            }
            _ => count_one(action, &mut count),
        }
    }
    for harm in harms {
        count(Kind::TornWrite, harm.torn);
        count(Kind::LostWrite, harm.lost);
    }
    tally
}

/// How often the faults have occurred that depend on the state of a world, so that its actions do not show them.
pub(crate) fn in_world(world: &World) -> [(Kind, u64); 4] {
    let zone = |timed: &TimedAction| match timed.action {
        Action::Crash { node } => Some(world.zone(node)),
        _ => None,
    };
    let is_one_zone = |same_time: &&[TimedAction]| {
        let zones: Vec<&str> = same_time.iter().filter_map(zone).collect();
        zones.len() > 1 && zones.iter().all(|zone| !zone.is_empty() && *zone == zones[0])
    };
    let lost_zones = world.actions().chunk_by(|one, next| one.at == next.at).filter(is_one_zone);
    [
        (Kind::LostZone, lost_zones.count() as u64),
        (Kind::FullQueue, world.links().overflows),
        (Kind::DormantLink, world.links().unsent),
        (Kind::LoweredLimits, world.machines().iter().any(|it| it.scale != Scale::Full).into()),
    ]
}

fn network(network: &NetworkConfig, count: &mut impl FnMut(Kind, u64)) {
    let plain = NetworkConfig::default().link();
    let NetworkConfig { loss, stragglers, duplication, reordering, .. } = *network;
    let NetworkConfig { latency_min, latency_max, .. } = *network;
    let late = (latency_min, latency_max) != (plain.latency_min, plain.latency_max);
    count(Kind::Latency, (late || stragglers.numerator > 0).into());
    count(Kind::Loss, (loss.numerator > 0).into());
    count(Kind::Duplication, (duplication.numerator > 0).into());
    count(Kind::Reordering, (reordering.numerator > 0).into());
}

/// Counts an action that is exactly one fault, or none.
fn count_one(action: &Action, count: &mut impl FnMut(Kind, u64)) {
    let kind = match action {
        Action::Crash { .. } => Kind::Crash,
        Action::Restart { .. } => Kind::Restart,
        Action::Pause { .. } => Kind::Pause,
        Action::Wipe { .. } => Kind::Wipe,
        Action::Partition { .. } => Kind::Partition,
        Action::Lose { .. } => Kind::LostMessage,
        Action::Delay { .. } | Action::Reschedule { .. } => Kind::DelayedMessage,
        Action::Slow { wait: SimConfig::DELAY_MAX, .. } => Kind::HungDisk,
        Action::Slow { .. } => Kind::SlowDisk,
        Action::Stop { .. } => Kind::PlannedStop,
        Action::Bandwidth { per_second: 1.., .. } => Kind::Bandwidth,
        Action::Fill { .. } => Kind::FullDisk,
        Action::Exhaust { .. } => Kind::NoDescriptors,
        Action::FailSync { .. } => Kind::FailedSync,
        Action::Flip { .. } => Kind::FlippedBit,
        Action::Revert { file: None, .. } => Kind::RevertedFolder,
        Action::Revert { .. } => Kind::RevertedFile,
        Action::Shorten { zeros: false, .. } => Kind::TruncatedFile,
        Action::Shorten { .. } => Kind::ZeroedFile,
        Action::Misread { .. } => Kind::MisdirectedRead,
        Action::Drift { .. } => Kind::ClockDrift,
        Action::Jump { .. } => Kind::ClockJump,
        Action::Set { .. } => Kind::Settings,
        Action::Remove { .. } => Kind::RemovedMember,
        Action::Reshard { .. } | Action::AddReplica { .. } => Kind::Resharding,
        Action::Resume { .. }
        | Action::Cut { .. }
        | Action::Reconnect { .. }
        | Action::Heal
        | Action::Network(_)
        | Action::Link { .. }
        | Action::Free { .. }
        | Action::Workload(_)
        | Action::CausalShare(_)
        | Action::Vary
        | Action::Add
        | Action::Arrange(_)
        | Action::MixedClients(_)
        | Action::TakeImage { .. }
        | Action::WorstCrashes
        | Action::Bandwidth { per_second: 0, .. }
        | Action::Client { .. } => return,
    };
    count(kind, 1);
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::{Micros, Mono};
    use kv_core::rng::Ratio;

    use super::*;
    use crate::testbed::config::LinkConfig;

    #[test]
    fn each_fault_is_counted_by_its_effect() {
        let lossy = NetworkConfig { loss: Ratio::per_mille(1), ..NetworkConfig::default() };
        let plain = NetworkConfig::default().link();
        let slow = LinkConfig { latency_max: Micros(90_000), ..plain };
        let actions = [
            Action::Cut { from: 0, to: 1 },
            Action::Cut { from: 1, to: 0 },
            Action::Reconnect { from: 1, to: 0 },
            Action::Heal,
            Action::Cut { from: 1, to: 0 },
            Action::Network(lossy),
            Action::Network(NetworkConfig::default()),
            Action::Link { from: 0, to: 1, own: Some(slow) },
            Action::Link { from: 0, to: 1, own: Some(plain) },
            Action::Link { from: 0, to: 1, own: None },
            Action::Restart { node: 0 },
        ];
        let timed = |action| TimedAction { at: Mono(0), action };
        let actions: Vec<_> = actions.into_iter().map(timed).collect();
        let harms = [CrashDamage { torn: 1, lost: 2 }, CrashDamage { torn: 3, lost: 4 }];
        let config = SimConfig { network: lossy, ..SimConfig::default() };
        let tally = of(&config, &actions, harms.into_iter());
        assert_eq!(tally.iter().map(|(kind, _)| *kind).collect::<Vec<_>>(), Kind::ALL);
        let some = tally.into_iter().filter(|(_, times)| *times > 0).collect::<Vec<_>>();
        let expected = [
            (Kind::TornWrite, 4),
            (Kind::LostWrite, 6),
            (Kind::Restart, 1),
            (Kind::OneWayCut, 2),
            (Kind::TwoWayCut, 1),
            (Kind::Loss, 2),
            (Kind::SlowLink, 1),
        ];
        assert_eq!(some, expected);
    }
}
