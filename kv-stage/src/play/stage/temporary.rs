//! Carries out `temporarily` and `undo`, with which an experiment makes a change and takes it back.
//!
//! The reader goes on acting while an experiment runs. So each change notes what it *owns*: a setting, the freeze of a
//! node, or some cut links. Whatever somebody else changes afterwards is no longer its own, and `undo` leaves it alone.

use std::mem;

use kv_core::model::settings::Setting;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, World};

use super::Stage;
use crate::claim::{Change, Claim};
use crate::run::SliderDefinition;
use crate::script::command::Temporary;
use crate::words::name;

/// One direction of a cable: its sender, and its receiver.
type Link = (u16, u16);

#[derive(Clone, Default)]
pub(super) struct TemporaryChanges {
    /// What each change still owns, the latest last. An experiment that interrupts another one also ends first.
    owned: Vec<Owned>,
    /// The settings that `undo` has yet to take back, because too few nodes were awake to change them.
    overdue: Vec<Owned>,
    /// How many of the world's actions have been looked at.
    actions_seen: usize,
}

/// What `undo` has to take back of one change.
#[derive(Clone)]
enum Owned {
    Nothing,
    /// The value of a setting, which was `before` until then.
    Setting {
        slider: &'static SliderDefinition,
        before: u64,
    },
    Freeze(u16),
    /// The links that the change has cut. `repaired` tells of their repair.
    Cuts {
        links: Vec<Link>,
        repaired: Claim,
    },
}

impl TemporaryChanges {
    /// Gives up what the actions since the last call have changed. Must be called after each command.
    pub(super) fn follow(&mut self, world: &World) {
        let first_new = mem::replace(&mut self.actions_seen, world.actions().len());
        for owned in self.owned.iter_mut().chain(&mut self.overdue) {
            for timed in &world.actions()[first_new..] {
                owned.yield_to(&timed.action);
            }

            // A click on one cable may heal all links and cut the others again. So only the result tells which link
            // the reader has repaired.
            if let Owned::Cuts { links, .. } = owned {
                links.retain(|(from, to)| world.is_cut(*from, *to));
            }
        }
    }
}

impl Owned {
    /// Gives up what somebody else's action has changed.
    fn yield_to(&mut self, action: &Action) {
        match (&mut *self, action) {
            (Self::Setting { slider, .. }, Action::Set { changes, .. }) => {
                let is_own = |(setting, _): &(Setting, u64)| slider.setting() == Some(*setting);
                if changes.iter().any(is_own) {
                    *self = Self::Nothing;
                }
            }
            (
                Self::Freeze(frozen),
                Action::Resume { node }
                | Action::Crash { node }
                | Action::Kill { node }
                | Action::Wipe { node },
            ) if frozen == node => *self = Self::Nothing,
            (Self::Cuts { links, .. }, Action::Partition { groups }) => {
                let group = |node: u16| groups.get(usize::from(node));
                links.retain(|(from, to)| group(*from) == group(*to));
            }
            _ => {}
        }
    }
}

impl Stage {
    /// Makes a change, and notes what it owns. Returns a claim that has yet to be told.
    pub(super) fn change_temporarily(
        &mut self,
        change: Temporary,
    ) -> Result<Option<Claim>, ActionRefused> {
        let outcome = match change {
            Temporary::Slide(slider, value) => self.slide_temporarily(slider, value),
            Temporary::Pause(node) => {
                self.perform(Action::Pause { node }).map(|()| (Owned::Freeze(node), None))
            }
            Temporary::CutOff(node) => self.cut_off(node),
            Temporary::CutCable(one, other) => self.cut_cable(one, other),
        };

        // The change's own actions concern only the changes before it.
        self.temporary.follow(&self.cluster.world);

        // A script may go on after a refusal, and its `undo` must not end an earlier change then.
        let owned = outcome.as_ref().map_or(Owned::Nothing, |(owned, _)| owned.clone());
        self.temporary.owned.push(owned);
        outcome.map(|(_, claim)| claim)
    }

    /// Takes back what the latest change still owns. Returns a claim that has yet to be told.
    pub(super) fn undo(&mut self) -> Result<Option<Claim>, ActionRefused> {
        // The command line may have changed a setting since the last command.
        self.temporary.follow(&self.cluster.world);
        let Some(owned) = self.temporary.owned.pop() else {
            return refuse("there is nothing to undo; `undo` ends what `temporarily` has begun");
        };

        self.take_back(owned)
    }

    /// Takes back the settings that were left changed, once that is possible. Must be called in each frame.
    pub(super) fn undo_overdue(&mut self) {
        if self.temporary.overdue.is_empty() || !self.is_majority_awake() {
            return;
        }

        self.temporary.follow(&self.cluster.world);
        for owned in mem::take(&mut self.temporary.overdue) {
            if let Ok(claim) = self.take_back(owned) {
                self.tell(claim);
            }
        }
    }

    fn is_majority_awake(&self) -> bool {
        let awake = self.cluster.nodes().filter(|node| self.cluster.is_awake(*node)).count();
        2 * awake > self.cluster.nodes().count()
    }

    fn take_back(&mut self, owned: Owned) -> Result<Option<Claim>, ActionRefused> {
        match owned {
            Owned::Nothing => Ok(None),
            Owned::Setting { .. } if !self.is_majority_awake() => {
                self.temporary.overdue.push(owned);
                Ok(None)
            }
            Owned::Setting { slider, before } => {
                self.pins.move_unless_pinned(&mut self.cluster, &mut self.members, slider, before)
            }
            Owned::Freeze(node) => self.perform(Action::Resume { node }).map(|()| None),
            Owned::Cuts { links, .. } if links.is_empty() => Ok(None),
            Owned::Cuts { links, repaired } => self.repair_links(&links, repaired).map(Some),
        }
    }

    fn slide_temporarily(
        &mut self,
        slider: &'static SliderDefinition,
        value: u64,
    ) -> Result<(Owned, Option<Claim>), ActionRefused> {
        if slider.setting().is_none() {
            return refuse(format!(
                "only a setting can change temporarily, and {} is none",
                slider.name
            ));
        }

        let before = self.run_state().sliders().value(slider);
        let claim =
            self.pins.move_unless_pinned(&mut self.cluster, &mut self.members, slider, value)?;
        let has_moved = claim.is_some();
        Ok((if has_moved { Owned::Setting { slider, before } } else { Owned::Nothing }, claim))
    }

    /// Cuts those links of a node that are still whole.
    fn cut_off(&mut self, node: u16) -> Result<(Owned, Option<Claim>), ActionRefused> {
        let partition = Action::parse(self.world(), &format!("partition {}", name(node)))?;
        let mut links: Vec<Link> = self.cluster.links().collect();
        links
            .retain(|&(from, to)| (from == node) != (to == node) && !self.world().is_cut(from, to));

        // A partition is one action however large the cluster is, but it would replace an earlier one.
        if self.cluster.cuts().is_empty() {
            self.cluster.world.act(partition)?;
        } else {
            self.cut_links(&links)?;
        }

        let repaired = Claim::Servers(vec![node], Change::Reconnected);
        Ok((Owned::Cuts { links, repaired }, Some(Claim::Split(vec![node]))))
    }

    fn cut_cable(&mut self, one: u16, other: u16) -> Result<(Owned, Option<Claim>), ActionRefused> {
        let links = vec![(one, other), (other, one)];
        if links.iter().any(|(from, to)| self.world().is_cut(*from, *to)) {
            let ends = format!("{} and {}", name(one), name(other));
            return refuse(format!("the cable between {ends} is already cut; repair it first"));
        }
        self.cut_links(&links)?;

        let claim = |is_cut| Claim::Cable { ends: (one, other), is_cut, is_one_way: false };
        Ok((Owned::Cuts { links, repaired: claim(false) }, Some(claim(true))))
    }

    fn cut_links(&mut self, links: &[Link]) -> Result<(), ActionRefused> {
        for &(from, to) in links {
            self.cluster.world.act(Action::Cut { from, to })?;
        }
        Ok(())
    }

    /// Reconnects these links, and no others. Returns `repaired`, unless all cables are whole again after a partition.
    fn repair_links(&mut self, links: &[Link], repaired: Claim) -> Result<Claim, ActionRefused> {
        let repairs: Vec<Action> =
            links.iter().map(|&(from, to)| Action::Reconnect { from, to }).collect();
        if repairs.iter().all(|repair| self.world().check_action(repair).is_ok()) {
            for repair in repairs {
                self.cluster.world.act(repair)?;
            }
            return Ok(repaired);
        }

        // A partition can only be healed as a whole, so the other links are then cut again.
        let mut others = self.cluster.cuts();
        others.retain(|link| !links.contains(link));
        self.cluster.world.act(Action::Heal)?;
        self.cut_links(&others)?;
        Ok(if others.is_empty() { Claim::Healed } else { repaired })
    }
}
