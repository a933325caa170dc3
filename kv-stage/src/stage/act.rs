//! Carries out a [`Command`]: turns it into actions of the simulator, and tells of them.

use kv_core::model::Keyspace;
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_sim::action::command::{node_of, settings_of};
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, ClientOperation, World};

use super::{Stage, Twin};
use crate::command::Command;
use crate::measure::measure;
use crate::parts::cluster::SMALL;
use crate::parts::faults::{Fault, is_faulty};
use crate::parts::knobs::Knob;
use crate::parts::meter::Tally;
use crate::parts::{faults, sliders};
use crate::scene::State;
use crate::why;
use crate::words::{name, names, pairs, sentence};

impl Stage {
    /// Carries out a command, also in the twin.
    pub(crate) fn act(&mut self, line: &str) -> Result<(), ActionRefused> {
        self.carry_out(&Command::parse(line)?)
    }

    fn carry_out(&mut self, command: &Command<'_>) -> Result<(), ActionRefused> {
        let setup = &mut self.cluster.setup;
        match *command {
            Command::Request { client, request } => {
                return self.clients.request(&self.cluster, client, request);
            }
            Command::Twin { slider, value } => return self.start_twin(slider, value),
            Command::Compare { quantity } => return self.compare(quantity),
            Command::Show(keyspace, ref keys) => self.show(keyspace, keys),
            Command::With(ref extras) => setup.extras.clone_from(extras),
            Command::Sliders(ref names) => setup.sliders.clone_from(names),
            Command::View(view) => setup.view = view,
            Command::Speed(pace) => setup.quiet_pace = pace,
            Command::ClientsStay => setup.clients_stay = true,
            Command::Clients(ref clients) => {
                for client in clients {
                    let (client, node) = client.split_once('@').unwrap_or((client, "n1"));
                    self.clients.place(&self.cluster, client, node_of(node)?)?;
                }
            }
            Command::Repeat(ref name) => self.clients.start_repeating(self.clients.index_of(name)?),
            Command::Power(node) => self.power(node)?,
            Command::Toggle(a, b) => self.toggle(a, b)?,
            Command::Slide(knob, value) => self.slide(knob, value)?,
            Command::SetAll(pairs) => self.set_all(pairs)?,
            Command::Load { owner, keys, bytes } => self.load(owner, keys, bytes)?,
            Command::Reread(node) => self.reread(node)?,
            Command::Inject { node, fault, file } => self.inject(node, fault, file)?,
            Command::Repair(node) => self.repair(node)?,
            Command::RepairEverything => self.repair_everything()?,
            Command::Dismiss(node) => self.dismiss(node)?,
            Command::Reshard(shards) => self.reshard(shards)?,
            Command::Action(line) | Command::OnMessage(line) => {
                self.perform(Action::parse(self.world(), line)?)?
            }
        }
        self.members.choose_operator(&self.cluster);
        self.observe();
        // In the twin, the number of a message belongs to another message.
        if let Some(twin) = &mut self.twin
            && !matches!(command, Command::OnMessage(_))
        {
            // What is impossible there is left out.
            drop(twin.stage.carry_out(command));
        }
        Ok(())
    }

    /// Carries out an action, and tells of it.
    fn perform(&mut self, action: Action) -> Result<(), ActionRefused> {
        self.members.before(&self.cluster.world, &action);
        self.logs.remember(&self.cluster, &action);
        let has_old_files =
            |world: &World| action.node().and_then(|it| world.outdated_files(it)).is_some();
        let had_old_files = has_old_files(&self.cluster.world);
        self.cluster.world.act(action.clone())?;
        let begins_anew = has_old_files(&self.cluster.world) && !had_old_files;
        match action {
            Action::Crash { node } => self.tell_of_node(node, "off", "lost power"),
            Action::Pause { node } => self.tell_of_node(node, "frozen", "froze"),
            Action::Resume { node } => self.tell_of_node(node, "awake", "woke up"),
            Action::Wipe { node } => self.tell_of_node(node, "wiped", "lost all data"),
            _ => {}
        }
        let (label, clause) = match action {
            Action::Restart { node } if begins_anew => (
                "begins anew",
                format!("{} found its files damaged, and set them aside", name(node)),
            ),
            Action::Restart { node } => match self.world().failure(node) {
                Some(reason) => ("cannot start", format!("{} cannot start: {reason}", name(node))),
                None => return Ok(()),
            },
            Action::Cut { .. } => ("cable cut", why::clause(&action)),
            Action::Reconnect { .. } => ("cable repaired", why::clause(&action)),
            Action::Partition { .. } => ("cables cut", why::clause(&action)),
            Action::Heal => ("cables repaired", why::clause(&action)),
            Action::Link { .. } => ("cable changed", why::clause(&action)),
            Action::Lose { .. } => ("dropped", "a message was dropped".into()),
            Action::Delay { .. } => ("delayed", "a message was delayed".into()),
            Action::Add => ("joining", format!("{} was started", name(self.world().nodes() - 1))),
            Action::Remove { node, .. } => {
                ("leaving", format!("{} was asked to leave", name(node)))
            }
            Action::Reshard { shards, .. } => {
                ("reshard", format!("{shards} shards were requested"))
            }
            _ => return Ok(()),
        };
        let index = self.world().actions().len() - 1;
        self.tell_action(index, label.into(), sentence(&clause));
        Ok(())
    }

    /// Turns to other keys. What the clients were told about the previous ones disappears.
    fn show(&mut self, keyspace: Keyspace, keys: &[String]) {
        self.cluster.setup.keyspace = keyspace;
        self.cluster.setup.keys = keys.iter().take(4).cloned().collect();
        self.clients.forget_requests();
        self.story.forget_headline();
    }

    /// What a click on a node does: it stops one that runs, and starts any other.
    fn power(&mut self, node: u16) -> Result<(), ActionRefused> {
        let (crash, restart) = (Action::Crash { node }, Action::Restart { node });
        let actions = match self.cluster.state(node) {
            State::Up => vec![crash],
            State::Frozen => vec![Action::Resume { node }],
            State::Removed => vec![Action::Wipe { node }, restart],
            State::Halted if self.world().is_up(node) => vec![crash, restart],
            State::Halted | State::Down | State::Silent => vec![restart],
        };
        actions.into_iter().try_for_each(|action| self.perform(action))
    }

    /// Cuts a link in both directions, or reconnects it. All other links stay as they are.
    fn toggle(&mut self, a: u16, b: u16) -> Result<(), ActionRefused> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.cluster.cuts().into_iter().partition(|cut| [(a, b), (b, a)].contains(cut));
        let (first, was_cut) = (self.world().actions().len(), !own.is_empty());
        let mut since_healed =
            self.world().actions().iter().rev().take_while(|it| it.action != Action::Heal);
        let cut = |(from, to)| Action::Cut { from, to };
        let actions: Vec<Action> = if !was_cut {
            [(a, b), (b, a)].map(cut).into()
        } else if since_healed.any(|it| matches!(it.action, Action::Partition { .. })) {
            if others.len() > 100 {
                return refuse(
                    "this cable is part of a large partition; repair all cables instead",
                );
            }
            // A partition can only be healed as a whole.
            [Action::Heal].into_iter().chain(others.into_iter().map(cut)).collect()
        } else {
            own.into_iter().map(|(from, to)| Action::Reconnect { from, to }).collect()
        };
        for action in actions {
            self.cluster.world.act(action)?;
        }
        let verb = if was_cut { "repaired" } else { "cut" };
        let sentence = format!("The cable between {} was {verb}.", names(&[a, b]));
        self.tell_action(first, format!("cable {verb}"), sentence);
        Ok(())
    }

    /// Writes new keys in the keyspace that is shown, one per millisecond. If a node is named, it owns them all.
    fn load(&mut self, wanted: Option<u16>, keys: u32, bytes: usize) -> Result<(), ActionRefused> {
        let (mut left, last) = (keys, self.loaded + keys * u32::from(self.world().nodes()) * 4);
        while left > 0 && self.loaded < last {
            let (item, key) = (self.loaded, format!("item{}", self.loaded));
            self.loaded += 1;
            let mut owners = self.world().replicas(self.cluster.setup.keyspace, key.as_bytes());
            owners = if owners.is_empty() { self.cluster.nodes().collect() } else { owners };
            owners.retain(|it| {
                self.cluster.state(*it) == State::Up && wanted.is_none_or(|node| node == *it)
            });
            let Some(&node) = owners.first() else { continue };
            let value = format!("{item:0bytes$}").into();
            let operation = ClientOperation::put(self.cluster.setup.keyspace, key.into(), value);
            self.send_unseen(node, operation)?;
            left -= 1;
        }
        if left == keys && keys > 0 {
            refuse("no running node can take these keys")
        } else {
            Ok(())
        }
    }

    /// Reads the latest keys that `load` has written to a node.
    fn reread(&mut self, node: u16) -> Result<(), ActionRefused> {
        let keys = (0..self.loaded).rev().map(|item| format!("item{item}"));
        let owned =
            |key: &String| self.world().node(node).is_some_and(|it| it.owns(key.as_bytes()));
        let keys: Vec<String> = keys.filter(owned).take(300).collect();
        keys.into_iter().try_for_each(|key| {
            self.send_unseen(node, ClientOperation::get(Keyspace::Eventual, key.into()))
        })
    }

    fn send_unseen(&mut self, node: u16, operation: ClientOperation) -> Result<(), ActionRefused> {
        self.cluster.world.act(Action::Client { client: None, node, operation })?;
        self.run_until(self.world().now() + Micros::from_millis(1), false);
        Ok(())
    }

    /// Adds a phone and a laptop, as far as there are fewer than two clients.
    pub(crate) fn complete_cast(&mut self) -> Result<(), ActionRefused> {
        let owners = self.cluster.owners();
        for (client, node) in [("phone", owners.first()), ("laptop", owners.last())] {
            if self.clients.len() < 2 && self.clients.index_of(client).is_err() {
                self.act(&format!("clients {client}@{}", name(node.copied().unwrap_or(0))))?;
            }
        }
        Ok(())
    }

    /// Removes a member after it has handed its keys over, and then switches it off.
    fn dismiss(&mut self, node: u16) -> Result<(), ActionRefused> {
        let Some(by) = self.members.best_operator(&self.cluster, Some(node)) else {
            return refuse("no other node is running; start one first");
        };
        self.perform(Action::Remove { node, by, force: false })?;
        self.members.dismiss(node);
        Ok(())
    }

    fn reshard(&mut self, shards: u32) -> Result<(), ActionRefused> {
        self.perform(Action::Reshard { node: self.members.operator(&self.cluster)?, shards })
    }

    /// The commands that inject a fault.
    pub(crate) fn preparation(
        &self,
        node: u16,
        fault: &Fault,
        file: &str,
    ) -> Result<Vec<String>, ActionRefused> {
        faults::preparation(&self.cluster, node, fault, file, self.loaded > 0)
    }

    fn inject(
        &mut self,
        node: u16,
        fault: &Fault,
        file: Option<&str>,
    ) -> Result<(), ActionRefused> {
        self.cluster.world.act(fault.action(&self.cluster, node, file)?)?;
        let (expectation, offer) = fault.announcement(node);
        let label = format!("{}: {}", name(node), fault.label);
        self.tell_action(self.world().actions().len() - 1, label, expectation);
        self.provocation = Some(offer);
        Ok(())
    }

    /// The commands that make a fault show its effect.
    pub(crate) fn provoke(&mut self, node: u16, fault: &Fault) -> Vec<String> {
        self.provocation = None;
        fault.provocation(&self.cluster, node)
    }

    /// Ends the faults of a node's clock and disk, and restarts it if it has halted. A flipped bit stays.
    fn repair(&mut self, node: u16) -> Result<(), ActionRefused> {
        self.repair_silently(node)?;
        if self.cluster.state(node) == State::Halted && self.world().failure(node).is_none() {
            self.power(node)?;
        }
        let sentence = format!("The clock and the disk of {} were repaired.", name(node));
        self.tell_action(
            self.world().actions().len() - 1,
            format!("{} repaired", name(node)),
            sentence,
        );
        Ok(())
    }

    fn repair_silently(&mut self, node: u16) -> Result<(), ActionRefused> {
        let by = -self.world().clocks(node).map_or(0, |clocks| clocks.ahead());
        let wait: Micros = self.world().config().sync;
        self.provocation = None;
        [
            Action::Drift { node, ppm: 0 },
            Action::Jump { node, by },
            Action::Slow { node, wait },
            Action::Free { node },
        ]
        .into_iter()
        .try_for_each(|action| self.cluster.world.act(action))
    }

    fn repair_everything(&mut self) -> Result<(), ActionRefused> {
        for node in
            self.cluster.nodes().filter(|node| is_faulty(&self.cluster, *node)).collect::<Vec<_>>()
        {
            self.repair_silently(node)?;
            if self.world().failure(node).is_some() {
                self.cluster.world.act(Action::Wipe { node })?;
            }
            if self.cluster.state(node) != State::Up {
                self.power(node)?;
            }
        }
        self.cluster.world.act(Action::Heal)?;
        self.tell_action(
            self.world().actions().len() - 1,
            "repaired".into(),
            "All faults were repaired.".into(),
        );
        Ok(())
    }

    /// Moves a slider, unless the reader holds it, and says what that does to the generated clients.
    fn slide(&mut self, knob: &'static Knob, value: u64) -> Result<(), ActionRefused> {
        let old = self.sight().sliders().value(knob);
        if old == value || self.is_pinned(knob.name) {
            return Ok(());
        }
        let is_measured = self.world().workload().per_second > 0 && knob.topic != "Other clients";
        let without = (is_measured && !self.is_twin).then(|| self.world().clone());
        self.turn(knob, value)?;
        let effects = without
            .map(|world| Tally::forecast(self.world().clone()).effects(&Tally::forecast(world)));
        let sentence = knob.report((old, value), effects, self.cluster.setup.keyspace);
        self.tell_change(knob.name, knob.at(value), sentence);
        Ok(())
    }

    /// Moves a slider and holds it there.
    fn hold(&mut self, name: &str, value: u64) -> Result<(), ActionRefused> {
        let knob = Knob::named(name)?;
        if self.sight().sliders().value(knob) != value {
            self.turn(knob, value)?;
        }
        self.pins.push((name.into(), value));
        Ok(())
    }

    /// Like [`Self::hold`], but lets time pass until the new value is in force.
    pub(crate) fn pin(&mut self, name: &str, value: u64) -> Result<(), ActionRefused> {
        self.hold(name, value)?;
        let end = self.world().now() + Micros::from_millis(30_000);
        let is_moving = |stage: &Self| {
            stage.members.requested_replicas().is_some()
                || !stage.members.is_settled(&stage.cluster)
        };
        while name == "replicas" && self.world().now() < end && is_moving(self) {
            self.skip(Micros::from_millis(100));
        }
        // Otherwise, a crash right afterwards would make the change fail.
        let end = self.world().now() + Micros::from_millis(100);
        while self.world().now() < end && self.world().awaits_settings() {
            self.skip(Micros::from_millis(1));
        }
        Ok(())
    }

    fn is_pinned(&self, name: &str) -> bool {
        self.pins.iter().any(|(pinned, _)| pinned == name)
    }

    fn turn(&mut self, knob: &Knob, value: u64) -> Result<(), ActionRefused> {
        if let Some(command) = knob.command(&self.cluster.world, value) {
            return self.cluster.world.act(Action::parse(&self.cluster.world, &command)?);
        }
        let Some(node) = self.world().node(self.members.operator(&self.cluster)?) else {
            return Ok(());
        };
        self.set(&sliders::changes(node.settings(), knob, value))
    }

    /// The command `set all`. It leaves the sliders alone that the reader holds.
    fn set_all(&mut self, text: &str) -> Result<(), ActionRefused> {
        let mut pairs = pairs(text)?;
        pairs.retain(|(name, _)| !self.is_pinned(name));
        self.set(&settings_of(&pairs)?)
    }

    /// Changes settings on all nodes of a small cluster at once. The others learn them by gossip.
    fn set(&mut self, changes: &[(Setting, u64)]) -> Result<(), ActionRefused> {
        let operator = self.members.operator(&self.cluster)?;
        let action = Action::Set { node: operator, changes: changes.into() };
        self.world().check_action(&action)?;
        let (replicas, changes): (Vec<_>, Vec<_>) =
            changes.iter().partition(|(it, _)| *it == Setting::Replicas);
        if let Some((_, number)) = replicas.last() {
            if !self.members.can_change_members(&self.cluster) {
                return refuse("too few nodes can agree on a change; repair the cluster first");
            }
            self.members.request_replicas(*number);
        }
        self.perform(action)?;
        let others = self
            .cluster
            .nodes()
            .filter(|it| *it != operator && self.cluster.state(*it) == State::Up);
        for node in
            others.take(if changes.is_empty() { 0 } else { SMALL.into() }).collect::<Vec<_>>()
        {
            // A node that has missed an earlier change may refuse this one, until gossip brings it both.
            drop(self.cluster.world.act(Action::Set { node, changes: changes.clone() }));
        }
        Ok(())
    }

    pub(crate) fn start_twin(&mut self, slider: &str, value: u64) -> Result<(), ActionRefused> {
        let mut stage = Self { twin: None, ..self.clone() };
        stage.is_twin = true;
        stage.pins.retain(|(pinned, _)| pinned != slider);
        stage.hold(slider, value)?;
        self.twin = Some(Box::new(Twin { stage, knob: Knob::named(slider)?, quantity: None }));
        Ok(())
    }

    fn compare(&mut self, quantity: &str) -> Result<(), ActionRefused> {
        measure(&self.sight(), quantity)?;
        let Some(twin) = &mut self.twin else { return refuse("there is no twin to compare with") };
        twin.quantity = Some(quantity.into());
        Ok(())
    }
}
