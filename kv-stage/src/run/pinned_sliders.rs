//! Applies the sliders of the web page to a simulated cluster, and remembers which of them are pinned.
//!
//! A lesson's script may move sliders, say to set the read quorum. To see what would happen with another value, the
//! reader *pins* a slider to that value. The script's later changes to that slider are then ignored.

use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_sim::action::command::settings_of;
use kv_sim::{Action, ActionRefused};

use super::cluster::Cluster;
use super::members::Members;
use super::rules;
use super::rules::Rule;
use super::slider_definitions::SliderDefinition;
use super::sliders::{Sliders, changes};
use crate::claim::Claim;

/// The name of a pinned slider, and its value.
pub(crate) type Pin = (String, u64);

#[derive(Clone, Default)]
pub(crate) struct Pins(Vec<Pin>);

impl Pins {
    pub(crate) fn all(&self) -> &[Pin] {
        &self.0
    }

    /// Moves a slider and pins it there.
    pub(crate) fn pin(
        &mut self,
        cluster: &mut Cluster,
        members: &mut Members,
        slider: &SliderDefinition,
        value: u64,
    ) -> Result<(), ActionRefused> {
        let current = Sliders { cluster, members }.value(slider);
        if current != value {
            set_value(cluster, members, slider, value)?;
        }
        self.0.push((slider.name.into(), value));
        Ok(())
    }

    /// Moves a slider for a script. If the slider has moved, returns the statement that the page prints, such as "R was
    /// set to 2".
    pub(crate) fn move_unless_pinned(
        &self,
        cluster: &mut Cluster,
        members: &mut Members,
        slider: &SliderDefinition,
        value: u64,
    ) -> Result<Option<Claim>, ActionRefused> {
        let current = Sliders { cluster, members }.value(slider);
        if current == value || self.is_pinned(slider.name) {
            return Ok(None);
        }

        set_value(cluster, members, slider, value)?;
        Ok(Some(Claim::Setting { label: slider.label.into(), value: slider.value_text(value) }))
    }

    /// Parses settings such as `read_quorum=1`, and leaves out those whose sliders are pinned.
    pub(crate) fn unpinned_settings(
        &self,
        pairs: &[(&str, &str)],
    ) -> Result<Vec<(Setting, u64)>, ActionRefused> {
        let unpinned: Vec<_> =
            pairs.iter().copied().filter(|(name, _)| !self.is_pinned(name)).collect();
        settings_of(&unpinned)
    }

    fn is_pinned(&self, name: &str) -> bool {
        self.0.iter().any(|(pinned, _)| pinned == name)
    }
}

/// Changes whatever a slider controls.
fn set_value(
    cluster: &mut Cluster,
    members: &mut Members,
    slider: &SliderDefinition,
    value: u64,
) -> Result<(), ActionRefused> {
    // A habit is an option of the clients, such as the number of retries.
    let is_habit = cluster.setup.habits.get(slider.name).is_some();

    if is_habit {
        cluster.setup.habits.set(slider.name, value);
        Ok(())
    } else if let Some(rule) = slider.rule() {
        let is_on = value != 0;
        switch_rule(cluster, rule, is_on)
    } else if slider.name == "shards" {
        let shards = u32::try_from(value).unwrap_or(u32::MAX);
        members.reshard(cluster, shards)
    } else if slider.name == "distance" {
        set_distance_between_all_regions(cluster, value)
    } else if let Some(command) = slider.command(&cluster.world, value) {
        // The slider controls the network, the background traffic or a constant of the core.
        cluster.world.act(Action::parse(&cluster.world, &command)?)?;
        if slider.name == "loss" {
            // The links between regions have their own loss, which must follow that of the network.
            cluster.setup.regions.spread_loss(&mut cluster.world)?;
        }
        Ok(())
    } else {
        // The slider controls a setting of the cluster. There are no settings only if no node runs, and `set` then
        // refuses the change.
        let changes = members.settings(cluster).map(|settings| changes(settings, slider, value));
        members.set(cluster, changes.unwrap_or_default())
    }
}

/// Switches one safety rule of the core, such as pre-vote, on or off. The other rules stay as they are.
fn switch_rule(
    cluster: &mut Cluster,
    rule: &'static Rule,
    is_on: bool,
) -> Result<(), ActionRefused> {
    let mut rules_off = rules::switched_off(cluster.world.bugs());
    rules_off.retain(|other| other.name != rule.name);
    if !is_on {
        rules_off.push(rule);
    }
    rules::run_without(&mut cluster.world, &rules_off)
}

fn set_distance_between_all_regions(
    cluster: &mut Cluster,
    latency_ms: u64,
) -> Result<(), ActionRefused> {
    let latency = Micros(latency_ms.saturating_mul(1_000));
    let only_pair = None;
    cluster.setup.regions.set_distance(&mut cluster.world, only_pair, latency)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_slider_that_is_pinned_does_not_move() {
        let cluster = &mut Cluster::new("").unwrap();
        let members = &mut Members::default();
        let mut pins = Pins::default();
        let loss = SliderDefinition::named("loss").unwrap();
        let pinned_percent = 10;
        let scripted_percent = 20;

        pins.pin(cluster, members, loss, pinned_percent).unwrap();
        assert!(
            pins.move_unless_pinned(cluster, members, loss, scripted_percent).unwrap().is_none()
        );
        assert_eq!(Sliders { cluster, members }.value(loss), pinned_percent);
    }
}
