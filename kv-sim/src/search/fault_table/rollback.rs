//! Takes disks back in time: a whole data folder or one file returns to an *image*, which is a copy from an earlier
//! moment, or a file loses its end or a sector. A folder that has lost something which its node has acknowledged or
//! announced is *outdated*.
//!
//! A cluster promises to survive that only if the loss can be detected. Either the folder itself shows the loss, or a
//! *witness* reports it when the node starts. A witness is a member that knows that the node had got further. This
//! fault is injected only if one of the two is certain. Drills cover the other cases.
//!
//! The `Fault` is an entry in the table of the nemesis. In every round, its draw gets a random node, `round.node`, and
//! returns the actions for that round. `statistics` counts the fault for the report.

use alloc::{vec, vec::Vec};

use kv_core::model::id::FileKind;
use kv_core::model::message::folder::Past;
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::BadSector;
use kv_core::storage::{Store, StoreOptions};

use super::Chance::OneRoundIn;
use super::disk_corruption_loss::{remember_lost_disk, survives_disk_loss};
use super::network::{UNLIMITED_BANDWIDTH, reset_link};
use super::{Fault, Round, count_actions};
use crate::search::shape::DiskDamage;
use crate::testbed::action::Action;
use crate::testbed::config::NetworkConfig;
use crate::world::World;

/// How long a member may need to send its first message on a new link.
const FIRST_MESSAGE_DELAY_MAX: Micros = Micros::from_millis(60);

/// How long the nemesis does nothing after a rollback, so that the witness's message can reach the node.
const CALM_PERIOD: Micros = Micros::from_millis(500);

pub(super) const ROLLBACK: Fault = Fault {
    kind: "rollback",
    occurs_in: |shape| shape.has_extra_faults && shape.disk_damage == DiskDamage::Loss,
    draws: &[(OneRoundIn(1), take_image_or_roll_back)],
    end: None, // The cluster has to restore the data from other replicas.
    statistics: &[
        ("folder returned to an earlier image", count_actions!(Action::Revert { file: None, .. })),
        ("file returned to an earlier image", count_actions!(Action::Revert { file: Some(_), .. })),
        ("file cut short", count_actions!(Action::Shorten { zeros: false, .. })),
        ("end of a file zeroed", count_actions!(Action::Shorten { zeros: true, .. })),
    ],
};

/// Takes an image if the node has none, and sometimes a newer one. Otherwise, tries a rollback in one round of three.
fn take_image_or_roll_back(round: &mut Round<'_>) -> Vec<Action> {
    if !round.world.has_image(round.node) || round.rng.below(8) == 0 {
        return vec![Action::TakeImage { node: round.node }];
    }
    let tries_rollback = round.rng.below(3) == 0;
    let rollback = if tries_rollback { roll_back(round) } else { None };
    // Without a rollback that the cluster must survive, the round does nothing.
    rollback.unwrap_or_default()
}

/// Returns the actions that take data away from a running node and restart it. Returns `None` if nobody could detect
/// the loss, or the cluster could not survive it.
fn roll_back(round: &mut Round<'_>) -> Option<Vec<Action>> {
    let world = round.world;
    let node = round.node;
    let damage = draw_damage(round.rng, world, node)?;
    let loss = predict_loss(world, node, &damage)?;

    let mut actions = Vec::new();
    if let Loss::Hidden { remaining } = &loss {
        let witness =
            (0..world.nodes()).find(|other| is_witness(world, *other, node, remaining))?;

        // The witness's message must get through, so everything that could lose or delay it is repaired first.
        let reset_network = Action::Network(NetworkConfig::default());
        actions.extend([reset_network, reset_link(witness, node), UNLIMITED_BANDWIDTH]);
    }

    // A node with an outdated folder sets it aside and rejoins empty. To the cluster, that is the loss of a whole disk.
    let is_outdated = matches!(loss, Loss::Evident | Loss::Hidden { .. });
    if is_outdated {
        if !survives_disk_loss(round) {
            return None;
        }
        remember_lost_disk(round);
    }

    // No other fault, not even one that is already planned, may disturb the witness.
    round.memory.calm_period = Some(CALM_PERIOD);
    round.memory.agenda.cancel();
    actions.extend([damage, Action::Restart { node }]);
    Some(actions)
}

/// What damage does to a data folder.
enum Loss {
    /// The folder keeps everything that its node has acknowledged or announced.
    Harmless,
    /// The folder is outdated, and shows that itself: its store cannot be opened.
    Evident,
    /// The folder is outdated, but looks intact. `remaining` is the part of its history that it still has.
    Hidden { remaining: Past },
}

/// Tries the damage on a copy of the world, to see what the node would lose. `None` if the damage is not possible, or
/// the node cannot be inspected because it does not run.
fn predict_loss(world: &World, node: u16, damage: &Action) -> Option<Loss> {
    let mut copy = world.clone();
    copy.act(damage.clone()).ok()?;

    let mut damaged_disk = copy.disk(node)?.clone();
    if Store::open(StoreOptions::SIMULATED, &mut damaged_disk).is_err() {
        return Some(Loss::Evident);
    }

    copy.act(Action::Restart { node }).ok()?;
    let remaining = copy.node(node)?.inspect().past();

    // A *mark* is a point in the history of a folder: a start of its node, and a position in the log. The node's own
    // mark is the point that its messages so far rely on, so the folder must still include it.
    //
    // Comparing log positions alone would not do. Suppose that an image has 60 unsynced writes, a crash undoes them,
    // and the node then acknowledges one new write. The image has the longer log, and still lacks that write.
    let promised_mark = world.node(node)?.inspect().own_mark()?;
    if remaining.includes(promised_mark) {
        Some(Loss::Harmless)
    } else {
        Some(Loss::Hidden { remaining })
    }
}

/// Draws an action that damages the whole folder, the log or the manifest of a node.
fn draw_damage(rng: &mut Rng, world: &World, node: u16) -> Option<Action> {
    let log_end = world.view(node)?.storage.end;
    let mut files = world.disk(node)?.list().ok()?;
    // Tables are damaged in other runs.
    files.retain(|file| matches!(file.kind(), Some(FileKind::Log | FileKind::Manifest)));

    // At least half of the draws hit the newest segment of the log.
    let any_file = *files.get(rng.below(files.len() as u64) as usize)?;
    let file = if rng.below(2) == 0 { any_file } else { log_end.segment };

    // At least half hit the last 400 bytes that were written to the file.
    let written_bytes =
        if file == log_end.segment { log_end.offset } else { world.disk(node)?.len(file).ok()? };
    let distance_max = if rng.below(2) == 0 { written_bytes } else { written_bytes.min(400) };
    let offset = written_bytes - rng.below(distance_max + 1);

    Some(match rng.below(7) {
        0 | 1 => Action::Revert { node, file: None },
        2 => Action::Revert { node, file: Some(file) },
        3 => Action::Spoil { node, file, offset, how: BadSector::Zeros },
        4 => Action::Spoil { node, file, offset, how: BadSector::Misplaced },
        5 => Action::Shorten { node, file, offset, zeros: true },
        _ => Action::Shorten { node, file, offset, zeros: false },
    })
}

/// Whether `candidate` knows that `node` had got beyond the `remaining` history of its folder, and can tell it in time.
fn is_witness(world: &World, candidate: u16, node: u16, remaining: &Past) -> bool {
    let Some(rolled_back) = world.node(node) else { return false };
    let Some(witness) = world.node(candidate) else { return false };
    if witness.halted().is_some() || world.is_paused(candidate) {
        return false;
    }

    // A member remembers a mark for each folder of the others: the latest point that it knows the folder to have had.
    let folder_id = rolled_back.hello().replica();
    let known_mark = witness.inspect().mark_of(folder_id);
    let knows_of_loss = known_mark.is_some_and(|mark| !remaining.includes(mark));
    let is_linked = !world.is_cut(candidate, node) && !world.is_cut(node, candidate);

    // The candidate's message may have to wait for a sync, and for earlier messages on the link.
    let mut queued =
        world.in_flight().filter(|message| message.from == candidate && message.to == node);
    let is_prompt = world.sync_time(candidate) <= Some(FIRST_MESSAGE_DELAY_MAX)
        && queued.all(|message| message.arrives <= world.now() + FIRST_MESSAGE_DELAY_MAX);
    knows_of_loss && is_linked && is_prompt
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::SimConfig;
    use crate::search::{fault_table::Memory, plan::Plan, shape::Shape};

    /// Whether `roll_back` ever returns a lone node to its image, after the commands of this script.
    fn may_revert_after(script: &str) -> bool {
        let mut world = World::new(SimConfig { nodes: 1, ..SimConfig::default() }).unwrap();
        for line in script.split(';') {
            match line.trim() {
                "wait" => world.advance_to(world.now() + CALM_PERIOD),
                line => world.act(Action::parse(&world, line).unwrap()).unwrap(),
            }
        }
        let rng = &mut Rng::new(1);
        let memory = &mut Memory::default();
        let shape = &Shape::draw(1, &Plan::default(), rng);
        let mut round = Round { world: &world, shape, rng, memory, node: 0, other: 0 };
        // Two draws in seven choose that damage, so 30 draws are enough to meet it.
        let mut drawn = (0..30).filter_map(|_| roll_back(&mut round)).flatten();
        drawn.any(|action| action == Action::Revert { node: 0, file: None })
    }

    #[test]
    fn the_only_copy_of_an_answered_write_is_never_rolled_back() {
        let put = "put n1 k v; wait";
        let restart = "crash n1; restart n1";

        // The image contains the answered write, so nothing would be lost.
        assert!(may_revert_after(&alloc::format!("wait; {put}; image n1")));

        // The image lacks the write. The node has answered nothing since its restart, but the earlier answer counts.
        assert!(!may_revert_after(&alloc::format!("wait; image n1; {put}; {restart}")));

        // The image lacks the last write, although it has the longer log: it contains many unsynced writes, which the
        // crash then undoes.
        let unsynced = "put n1 other v;".repeat(60);
        let script = alloc::format!("wait; {put}; {unsynced} image n1; {restart}; wait; {put}");
        assert!(!may_revert_after(&script));
    }
}
