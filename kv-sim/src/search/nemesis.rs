//! The nemesis: a seeded adversary that injects the faults of [the table](crate::fault_table), and repairs them again.
//!
//! It attacks in *rounds*. In each, some time passes, and then it calls *draws*: functions from the table that return
//! the actions of a fault or a repair. A round has one main draw, chosen by weight, and by chance some further ones.
//! A fault may ask for a *calm period*, in which nothing more is drawn. The seed also decides the *shape* of the run:
//! the cluster, its load, and which faults it must survive.
//!
//! The nemesis acts on a [`World`] only through actions, as a person on the page does. Every fault ends at some time,
//! but any number of them may overlap, so a cluster may lose every node at once. [`run`] plays a whole run
//! under attack, which is the same on every platform for a given seed. A *trial*, a run that also checks the cluster's
//! guarantees, plays the rounds one by one. It then uses `end_faults` and `readmit` to let the cluster recover.

use alloc::collections::BTreeMap;
use alloc::vec::Vec;
use core::iter;

use kv_core::model::time::{Micros, Mono};
use kv_core::primitives::rng::{Ratio, Rng};
use kv_core::storage::disk::memory::READ_ERROR;

use crate::search::fault_table::{self, Chance, Draw, FAULTS, Memory, Round};
use crate::search::plan::Plan;
use crate::search::shape::{DiskDamage, Shape, one_of};
use crate::testbed::action::Action;
use crate::testbed::config::{RandomSource, SimConfig, Workload};
use crate::world::World;

/// The number of rounds for a run of a few thousand events.
pub const ROUNDS: u32 = 40;

/// How long a cluster gets to form and to store data, if its disks will be lost or damaged.
const HEAD_START: Micros = Micros::from_millis(4_000);

/// Lets the clients use the `causal` keyspace for 30 % of their operations.
const USE_CAUSAL: Action = Action::CausalShare(Ratio { numerator: 300, denominator: 1_000 });

/// The adversary of one run.
pub struct Nemesis {
    shape: Shape,
    rng: Rng,
    /// What the draws keep from one round to the next, such as a calm period and the actions planned for later.
    memory: Memory,

    /// The choices for the main draw of a round, each as often as its weight says.
    main_draws: Vec<Draw>,

    /// The draws that may come before the main one.
    further_draws: Vec<FurtherDraw>,
}

/// A draw with a [`Chance::OneRoundIn`].
#[derive(Clone, Copy)]
struct FurtherDraw {
    one_in: u64,
    draw: Draw,
}

impl Nemesis {
    /// Creates the nemesis for a seed.
    #[must_use]
    pub fn new(seed: u64, plan: &Plan) -> Self {
        let mut rng = RandomSource::Nemesis.generator(seed);
        let shape = Shape::draw(seed, plan, &mut rng);

        let mut main_draws = Vec::new();
        let mut further_draws = Vec::new();
        for fault in FAULTS.iter().filter(|fault| (fault.occurs_in)(&shape)) {
            let is_kind_wanted = shape.faults.contains(fault.kind);
            for &(chance, draw) in fault.draws {
                // A repair is drawn even if the user has left out its kind, because other faults may need it.
                let is_used = is_kind_wanted || matches!(chance, Chance::Repair(_));
                if !is_used {
                    continue;
                }
                match chance {
                    Chance::Weight(weight) | Chance::Repair(weight) => {
                        main_draws.extend(iter::repeat_n(draw, weight as usize));
                    }
                    Chance::OneRoundIn(one_in) => further_draws.push(FurtherDraw { one_in, draw }),
                }
            }
        }

        let mut memory = Memory::default();
        if shape.disk_damage != DiskDamage::None {
            memory.calm_period = Some(HEAD_START);
        }
        Self { shape, rng, memory, main_draws, further_draws }
    }

    /// The cluster to attack.
    #[must_use]
    pub fn config(&self) -> SimConfig {
        self.shape.config.clone()
    }

    /// Plays this many rounds, then a second without faults.
    pub fn attack(mut self, world: &mut World, rounds: u32) {
        for _ in 0..rounds {
            self.play_round(world);
        }
        end_faults(world, Ending::All);
        world.advance_to(world.now() + Micros::from_millis(1_000));
    }

    /// Lets some time pass, then injects or repairs faults.
    pub fn play_round(&mut self, world: &mut World) {
        let round_at = self.schedule_next_round(world.now());
        self.run_until(world, round_at);
        self.act_now(world);
    }

    /// Lets time pass between two rounds, and carries out what earlier draws have planned for that time.
    pub(super) fn run_until(&mut self, world: &mut World, until: Mono) {
        self.memory.agenda.run_until(world, until);
    }

    /// How often those faults have occurred that cannot be recognized from the actions of the run.
    pub(super) fn fault_counts(&self) -> &BTreeMap<&'static str, u64> {
        self.memory.agenda.fault_counts()
    }

    /// Whether the clients should be silent by now. In some runs, they stop sending for the rest of the attack.
    fn is_idle(&self, now: Mono) -> bool {
        self.shape.idle_from.is_some_and(|from| from <= now)
    }

    /// Draws the time of the next round. If a fault has asked for a calm period, the round comes after that period,
    /// and the period is used up.
    pub(super) fn schedule_next_round(&mut self, now: Mono) -> Mono {
        // Without requests, only timers reveal a fault, so it has to last longer.
        let pause_max = Micros::from_millis(if self.is_idle(now) { 900 } else { 300 });
        let calm_period = self.memory.calm_period.take().unwrap_or_default();
        now + calm_period + Micros(self.rng.between(1, pause_max.0))
    }

    /// Plays the draws of one round.
    pub(super) fn act_now(&mut self, world: &mut World) {
        self.adjust_clients(world);

        for FurtherDraw { one_in, draw } in self.further_draws.clone() {
            if self.rng.below(one_in) == 0 {
                self.play_one_of(world, &[draw]);
            }
        }
        self.play_one_of(world, &self.main_draws.clone());
    }

    /// Makes the clients use `causal`, or fall silent, if the shape of the run asks for that and they do not yet.
    fn adjust_clients(&self, world: &mut World) {
        let has_begun_causal = || world.actions().iter().any(|timed| timed.action == USE_CAUSAL);
        if self.shape.uses_causal && !has_begun_causal() {
            act_if_possible(world, [USE_CAUSAL]);
        }

        if self.is_idle(world.now()) && world.workload().per_second > 0 {
            let silence = Workload { per_second: 0, ..world.workload() };
            act_if_possible(world, [Action::Workload(silence), Action::MixedClients(false)]);
        }
    }

    /// Changes a setting between two rounds.
    pub(super) fn change_setting(&mut self, world: &mut World) {
        self.play_one_of(world, &[fault_table::change_settings]);
    }

    /// Chooses two nodes and one of the draws, and carries out its actions. Does nothing during a calm period.
    fn play_one_of(&mut self, world: &mut World, draws: &[Draw]) {
        let Self { shape, rng, memory, .. } = self;
        // Only `schedule_next_round` clears the period, so the draw that asks for one is the last of its round.
        let is_calm = memory.calm_period.is_some();
        if is_calm {
            return;
        }

        // Most faults concern one node or one link, so every draw is offered two nodes. They may be the same.
        let node = rng.below(world.nodes().into()) as u16;
        let other = rng.below(world.nodes().into()) as u16;
        let draw = one_of(rng, draws);
        let actions = draw(&mut Round { world, shape, rng, memory, node, other });
        act_if_possible(world, actions);
    }
}

/// Plays the run of a seed: this many rounds, then a second without faults.
#[must_use]
pub fn run(seed: u64, rounds: u32) -> Option<World> {
    let nemesis = Nemesis::new(seed, &Plan::default());
    let mut world = World::new(nemesis.config()).ok()?;
    nemesis.attack(&mut world, rounds);
    Some(world)
}

/// Which faults [`end_faults`] ends.
#[derive(Clone, Copy)]
pub(super) enum Ending {
    All,
    /// The disk of this node gets no more space. All other faults end.
    AllButFullDisk(u16),
}

/// Ends the faults and the load of the generated clients: all nodes run, and all messages arrive.
pub(super) fn end_faults(world: &mut World, ending: Ending) {
    act_if_possible(world, [Action::Workload(Workload { per_second: 0, ..world.workload() })]);

    // The table begins with the crashes. It is read backwards, so that nodes restart when everything else works.
    for end in FAULTS.iter().rev().filter_map(|fault| fault.end) {
        let mut actions: Vec<_> = (0..world.nodes()).flat_map(|node| end(world, node)).collect();
        // An action for the whole network, such as `Heal`, is returned once for each node.
        actions.dedup();

        // `Free` ends several faults of a disk at once. So the disk that stays full is freed like the others, and is
        // then limited again to the space that it had left.
        if let Ending::AllButFullDisk(node) = ending
            && actions.contains(&Action::Free { node })
        {
            let disk = &world.machines()[usize::from(node)].disk;
            if let Some(capacity) = disk.capacity() {
                actions.push(Action::Fill { node, free: capacity.saturating_sub(disk.used()) });
            }
        }
        act_if_possible(world, actions);
    }
}

/// Does what an operator is advised to do with a node that is no longer a member, or that an unreadable sector keeps
/// from starting: wipes and restarts it, so that it joins again. Returns whether there was such a node.
pub(super) fn readmit(world: &mut World) -> bool {
    // An outsider runs, but its own layout no longer lists it as a member.
    let is_outsider = |node: u16| {
        let Some(view) = world.view(node) else { return false };
        view.layout.as_ref().is_some_and(|layout| !layout.members.contains_key(&view.node))
    };
    let cannot_read =
        |node| world.failure(node).is_some_and(|failure| failure.contains(READ_ERROR));
    let to_readmit: Vec<u16> =
        (0..world.nodes()).filter(|&node| is_outsider(node) || cannot_read(node)).collect();

    for &node in &to_readmit {
        act_if_possible(world, [Action::Wipe { node }, Action::Restart { node }]);
    }
    !to_readmit.is_empty()
}

/// Carries out those actions that are possible now. The others change nothing.
fn act_if_possible(world: &mut World, actions: impl IntoIterator<Item = Action>) {
    for action in actions {
        drop(world.act(action));
    }
}
