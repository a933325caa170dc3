//! The further faults of a varied cluster: planned stops, hung disks, lost zones, and slow or narrow links.

use alloc::vec::Vec;

use kv_core::model::time::Micros;
use kv_core::rng::Rng;

use crate::testbed::action::Action;
use crate::testbed::config::{NetworkConfig, SimConfig};
use crate::world::World;

/// A sync that takes this long does not end during an attack.
const HUNG: Micros = SimConfig::DELAY_MAX;

/// Removes the limit on bandwidth.
pub(super) const UNLIMITED: Action = Action::Bandwidth { per_second: 0, queue: 0 };

/// Draws the actions of a round, if it has any.
pub(super) fn draw(rng: &mut Rng, world: &World) -> Vec<Action> {
    let node = rng.below(world.nodes().into()) as u16;
    match rng.below(48) {
        0 => [Action::Stop { node }].into(),
        1 => [Action::Slow { node, wait: HUNG }].into(),
        2 if !world.zone(node).is_empty() => {
            let zone = (0..world.nodes()).filter(|other| world.zone(*other) == world.zone(node));
            zone.map(|node| Action::Crash { node }).collect()
        }
        3 => {
            let latency_max = Micros::from_millis(rng.between(1, 300));
            let latency_min = Micros(latency_max.0 / 2);
            [Action::Network(NetworkConfig { latency_min, latency_max, ..world.network() })].into()
        }
        4 | 5 => {
            let per_second = 1 << rng.between(10, 18);
            [Action::Bandwidth { per_second, queue: per_second / rng.between(1, 20) as u32 }].into()
        }
        6..=11 => repairs(world),
        _ => Vec::new(),
    }
}

/// The actions that end these faults. A node that is stopping, or whose disk hangs, has to be restarted.
pub(super) fn repairs(world: &World) -> Vec<Action> {
    let latest = |wanted: &dyn Fn(&Action) -> bool| {
        world.actions().iter().rposition(|it| wanted(&it.action))
    };
    let mut repairs = Vec::new();
    for node in 0..world.nodes() {
        let began = latest(&|action| {
            *action == Action::Stop { node } || *action == Action::Slow { node, wait: HUNG }
        });
        let repair = Action::Slow { node, wait: world.config().sync };
        if began > latest(&|action| *action == repair) {
            repairs.extend([repair, Action::Crash { node }, Action::Restart { node }]);
        }
    }
    if latest(&|action| matches!(action, Action::Bandwidth { .. }))
        > latest(&|action| *action == UNLIMITED)
    {
        repairs.push(UNLIMITED);
    }
    repairs
}
