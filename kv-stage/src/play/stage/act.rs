//! Carries out a [`Command`] of a script or of the reader, such as `power n1`, on the stage's simulated cluster.
//!
//! Most commands become actions of the simulator. Many also yield a [`Claim`]: a statement such as "n1 crashed", which
//! `tell` adds to the timeline and to the sentence below the figure, the *headline*.
//!
//! This file also starts the *twin*, a copy of the stage that gets the same commands for comparison. The twin differs
//! in a slider or in its [`Rule`]s: safeguards of the core, such as pre-vote, that can be switched off.
//!
//! The reader can *pin* a slider, so that the script cannot move it.

use kv_core::model::Keyspace;
use kv_core::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions};
use kv_core::model::time::Micros;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused};

use super::{Role, Stage, Twin, store_upkeep};
use crate::claim::{Change, Claim};
use crate::run::faults::faulty_nodes;
use crate::run::rules::{self, Rule};
use crate::run::{
    Checkers, Fault, Loader, News, Promises, SliderDefinition, click_actions, events,
};
use crate::scene::State;
use crate::script::command::{Command, KEYS_MAX};
use crate::view::measure::measure;

/// The most keys that are shown at once.
const SHOWN_KEYS_MAX: usize = 4;

/// How long a moved slider waits at most until the copies have moved, and how often it looks.
const COPIES_WAIT_MAX: Micros = Micros::from_millis(30_000);
const COPIES_POLL_INTERVAL: Micros = Micros::from_millis(100);
/// How long a moved slider waits at most until the nodes have applied its setting, and how often it looks.
const SETTINGS_WAIT_MAX: Micros = Micros::from_millis(100);
const SETTINGS_POLL_INTERVAL: Micros = Micros::from_millis(1);

impl Stage {
    /// Carries out a command, also in the twin.
    pub(crate) fn act(&mut self, command: &Command<'_>) -> Result<(), ActionRefused> {
        let claim = match *command {
            // The next four commands return early, because they are not passed on to the twin. The twin does get a
            // request, but later, when the request reaches the node: see `Stage::send`.
            Command::Request(client, request) => {
                // A client that is frozen or cut off can send no request.
                self.purposes.check_can_send(&self.clients, client)?;
                return self.clients.request(&self.cluster, client, request);
            }
            Command::Twin(ref sliders) => return self.start_twin(sliders),
            Command::TwinWithRules => return self.start_twin_with_rules(),
            Command::Without(ref rules) => return self.run_without(rules),
            _ => self.act_without_twin(command)?,
        };

        self.tell(claim);
        self.temporary.follow(&self.cluster.world);
        // Changes of members and settings go to one node, the *operator's*. The command may have crashed that node or
        // cut it off, so choose again.
        self.members.choose_operator(&self.cluster);
        self.observe();

        // A command on a message is not passed on, because in the twin its number belongs to another message.
        if let Role::Original(twin) = &mut self.role
            && !matches!(command, Command::OnMessage(_))
        {
            // A command that is impossible in the twin is left out there.
            drop(twin.stage.act(command));
        }
        Ok(())
    }

    /// Carries out a command on this stage only. Returns a claim that has yet to be told.
    fn act_without_twin(&mut self, command: &Command<'_>) -> Result<Option<Claim>, ActionRefused> {
        let Self { cluster, clients, members, pins, faults, .. } = self;
        let setup = &mut cluster.setup;
        let mut claim = None;

        match *command {
            Command::Order(to, order) => {
                claim = self.purposes.order(cluster, clients, to, order)?
            }
            Command::Regions(text) => setup.regions.divide(&mut cluster.world, text)?,
            Command::Distance(pair, time) => {
                setup.regions.set_distance(&mut cluster.world, Some(pair), time)?
            }
            Command::Compare(quantity) => {
                // Measure once, only to refuse a quantity that does not exist.
                measure(&self.run_state(), quantity)?;
                self.cluster.setup.quantity = Some(quantity.into());
            }
            Command::Request(..)
            | Command::Twin(..)
            | Command::TwinWithRules
            | Command::Without(_) => unreachable!("these are not passed on to the twin"),
            Command::Show(keyspace, ref keys) => self.show(keyspace, keys),
            Command::Typed(line) => self.terminal.enter(line)?,
            Command::Call(ref call) => self.calls.begin(&mut cluster.world, call),
            Command::Batch(node, ref values) => self.send_batch(node, values)?,
            Command::LoadAll => self.load_all()?,
            Command::Inherit(servers) => self.inherit(servers)?,
            Command::With(ref extras) => setup.extras.clone_from(extras),
            Command::Sliders(ref names) => setup.sliders.clone_from(names),
            Command::View(view) => setup.view = view,
            Command::Speed(pace) => setup.quiet_pace = pace,
            Command::ClientsStay => setup.clients_never_fail_over = true,
            Command::Clients(ref places) => {
                for (client, node) in places {
                    clients.place(cluster, client, *node)?;
                }
            }
            Command::Repeat(ref name) => self.automatic_reads.repeat(clients.index_of(name)?),
            Command::Power(node) => self.toggle_power(node)?,
            Command::TimeOut(node) => {
                self.perform(click_actions::time_out(&self.cluster, node)?)?
            }
            Command::Toggle(one, other) => {
                claim = Some(click_actions::toggle_cable(cluster, one, other)?)
            }
            Command::Slide(slider, value) => {
                claim = pins.move_unless_pinned(cluster, members, slider, value)?;
            }
            Command::Temporarily(change) => claim = self.change_temporarily(change)?,
            Command::Undo => claim = self.undo()?,
            Command::SetAll(ref pairs) => members.set(cluster, pins.unpinned_settings(pairs)?)?,
            Command::Load { owner, keys, bytes } => self.load(owner, keys, bytes)?,
            Command::Reread(node) => {
                for read in self.loader.reads(&cluster.world, node) {
                    self.send_unseen(read)?;
                }
            }
            Command::Flush(node) => store_upkeep::fill_memtable(self, node)?,
            Command::Compact(node) => store_upkeep::compact(self, node)?,
            Command::Inject(node, fault, file) => {
                claim = Some(faults.inject(cluster, node, fault, file)?)
            }
            Command::Repair(node) => claim = Some(self.repair(node)?),
            Command::RepairEverything => self.repair_everything()?,
            Command::News(node) => {
                self.news = Some(News::begin(cluster, node)?);
                self.story.forget_headline();
            }
            Command::Dismiss(node) => self.dismiss(node)?,
            Command::Reshard(shards) => members.reshard(cluster, shards)?,
            Command::Action(line) | Command::OnMessage(line) => {
                self.perform(Action::parse(self.world(), line)?)?
            }
        }
        Ok(claim)
    }

    /// Turns to other keys. What was told about the previous ones disappears.
    pub(super) fn show(&mut self, keyspace: Keyspace, keys: &[String]) {
        if self.cluster.setup.keyspace != keyspace {
            self.cluster.setup.keyspace = keyspace;
            self.inventory.follow_keyspace(&self.cluster);
        }
        self.cluster.setup.keys = keys.iter().take(SHOWN_KEYS_MAX).cloned().collect();

        self.clients.forget_requests();
        self.purposes.forget_ended();
        self.story.forget_headline();
        self.disks.forget_holdings();
        self.promises = Promises::default();
    }

    /// Carries out an action, and tells of it.
    pub(super) fn perform(&mut self, action: Action) -> Result<(), ActionRefused> {
        // These observers must see the cluster before the action changes it.
        self.members.before_action(&self.cluster.world, &action);
        self.cluster.before_action(&action);
        self.inventory.before_action(&self.cluster, &action);
        self.disks.before_action(&self.cluster, &action);
        self.logs.before_action(&self.cluster, &action);

        self.cluster.world.act(action.clone())?;
        self.tell(events::describe_action(&self.cluster, &action));
        Ok(())
    }

    /// Stops a node that runs, or starts any other, as a click on its power button does.
    fn toggle_power(&mut self, node: u16) -> Result<(), ActionRefused> {
        for action in click_actions::toggle_power(&self.cluster, node) {
            self.perform(action)?;
        }
        Ok(())
    }

    // Filling the cluster with keys.

    /// Writes new keys in the keyspace that is shown, one per millisecond. If a node is named, it owns them all.
    pub(super) fn load(
        &mut self,
        owner: Option<u16>,
        keys: u32,
        bytes: usize,
    ) -> Result<(), ActionRefused> {
        // The loader may come up with a key that belongs to other nodes, so it gets several attempts for each.
        const ATTEMPTS_PER_KEY_AND_NODE: u32 = 4;

        let attempts = keys * u32::from(self.world().nodes()) * ATTEMPTS_PER_KEY_AND_NODE;
        let mut written = 0;
        for _ in 0..attempts {
            if written == keys {
                break;
            }
            let Some(write) = self.loader.next_write(&self.cluster, owner, bytes) else { continue };
            self.send_unseen(write)?;
            written += 1;
        }

        if written == 0 && keys > 0 {
            refuse("no running node can take these keys")
        } else {
            Ok(())
        }
    }

    /// Writes each key that the generated background traffic uses, one per millisecond.
    fn load_all(&mut self) -> Result<(), ActionRefused> {
        let keys = self.world().workload().keys;
        if keys > KEYS_MAX {
            return refuse(format!("load writes at most {KEYS_MAX} keys"));
        }

        for number in 1..=keys {
            let Some(write) = Loader::background_key_write(&self.cluster, number) else {
                return refuse("no running node can take these keys");
            };
            self.send_unseen(write)?;
        }
        Ok(())
    }

    /// Lets the partitions of the shown keys look as if this many servers had written them, and had then left.
    fn inherit(&mut self, servers: u8) -> Result<(), ActionRefused> {
        if self.cluster.setup.keyspace != Keyspace::Eventual {
            return refuse("only the keys of `eventual` can inherit counters; show one first");
        }

        for key in self.cluster.setup.keys.clone() {
            let Some(delete) = Loader::delete_with_past(&self.cluster, key.as_bytes(), servers)
            else {
                return refuse("no running node can take these keys");
            };
            self.send_unseen(delete)?;
        }
        Ok(())
    }

    /// Writes one value to each key that is shown, in one request.
    fn send_batch(&mut self, node: u16, values: &[String]) -> Result<(), ActionRefused> {
        // The numbers of the whole cluster follow only writes of single keys, and would be wrong afterwards.
        if self.cluster.is_whole() {
            return refuse("a batch needs a figure without `with cluster`");
        }
        let setup = &self.cluster.setup;
        if setup.keyspace != Keyspace::Eventual || setup.keys.len() != values.len() {
            return refuse("a batch needs one value for each key of `eventual` that is shown");
        }

        let mut writes = Vec::new();
        for (key, value) in setup.keys.iter().zip(values) {
            let key = key.clone().into();
            let value = Some(value.clone().into());
            writes.push(KeyWrite { key, value, basis: Basis::ReadFirst, ttl: None });
        }

        let batch = EventualRequest::Batch { writes, options: QuorumOptions::default() };
        self.cluster.world.act(Action::Ask { node, request: Box::new(batch.into()) })
    }

    /// Sends a request that belongs to no client of the figure, and lets a millisecond pass.
    fn send_unseen(&mut self, request: Action) -> Result<(), ActionRefused> {
        self.cluster.world.act(request)?;
        self.run_until(self.world().now() + Micros::from_millis(1));
        Ok(())
    }

    // Clients, members and faults.

    /// Adds a phone and then a laptop, until there are two clients.
    pub(crate) fn ensure_two_clients(&mut self) -> Result<(), ActionRefused> {
        let owners = self.cluster.shown_key_owners();
        for (client, node) in [("phone", owners.first()), ("laptop", owners.last())] {
            if self.clients.len() < 2 && self.clients.index_of(client).is_err() {
                self.act(&Command::Clients(vec![(client.into(), node.copied().unwrap_or(0))]))?;
            }
        }
        Ok(())
    }

    /// Removes a member after it has handed its keys over, and then switches it off.
    fn dismiss(&mut self, node: u16) -> Result<(), ActionRefused> {
        let Some(by) = self.members.best_operator_except(&self.cluster, node) else {
            return refuse("no other node is running; start one first");
        };
        // `by` is the node that gets the request to remove the member. `observe_members` switches the member off later,
        // once it has left.
        self.perform(Action::Remove { node, by, force: false })?;
        self.members.dismiss(node);
        Ok(())
    }

    /// The commands that make a fault show its effect.
    pub(crate) fn provoke(&mut self, node: u16, fault: &Fault) -> Vec<String> {
        self.faults.provoke(&self.cluster, node, fault)
    }

    /// Ends the faults of a node's clock and disk. A node that has halted is restarted, unless it has failed to start.
    fn repair(&mut self, node: u16) -> Result<Claim, ActionRefused> {
        self.faults.repair(&mut self.cluster.world, node)?;
        let has_failed_to_start = self.world().failure(node).is_some();
        if self.cluster.state(node) == State::Halted && !has_failed_to_start {
            self.toggle_power(node)?;
        }
        Ok(Claim::Servers(vec![node], Change::Repaired))
    }

    /// Ends all faults of nodes and cables. A node that cannot start from its disk is wiped.
    fn repair_everything(&mut self) -> Result<(), ActionRefused> {
        self.story.forget_headline();
        for node in faulty_nodes(&self.cluster) {
            self.faults.repair(&mut self.cluster.world, node)?;
            let has_failed_to_start = self.world().failure(node).is_some();
            if has_failed_to_start {
                self.cluster.before_action(&Action::Wipe { node });
                self.inventory.before_action(&self.cluster, &Action::Wipe { node });
                self.cluster.world.act(Action::Wipe { node })?;
            }
            if !self.cluster.is_awake(node) {
                self.toggle_power(node)?;
            }
        }

        if !self.cluster.cuts().is_empty() {
            self.perform(Action::Heal)?;
        }
        Ok(())
    }

    // Sliders, rules and the twin.

    /// Pins a slider to a value, and lets time pass until the value is in force. A twin gets the value too, unless
    /// this is the slider in which it differs.
    pub(crate) fn pin(&mut self, name: &str, value: u64) -> Result<(), ActionRefused> {
        let slider = SliderDefinition::named(name)?;
        self.pins.pin(&mut self.cluster, &mut self.members, slider, value)?;

        if let Role::Original(twin) = &mut self.role
            && !twin.differs_in(name)
        {
            let Self { pins, cluster, members, .. } = &mut twin.stage;
            // What is impossible in the twin is left out.
            drop(pins.pin(cluster, members, slider, value));
        }

        // Another number of replicas is in force once the copies have moved.
        if name == "replicas" {
            self.wait_until_copies_have_moved();
        }
        // Without this wait, a crash right afterwards would make the change fail.
        self.wait_until_settings_are_applied();
        Ok(())
    }

    fn wait_until_copies_have_moved(&mut self) {
        let end = self.world().now() + COPIES_WAIT_MAX;
        while self.world().now() < end && self.members.is_busy(&self.cluster) {
            self.skip(COPIES_POLL_INTERVAL);
        }
    }

    fn wait_until_settings_are_applied(&mut self) {
        let end = self.world().now() + SETTINGS_WAIT_MAX;
        while self.world().now() < end && self.world().awaits_settings() {
            self.skip(SETTINGS_POLL_INTERVAL);
        }
    }

    /// Starts a twin in which these sliders have these values. Its caption names the first of them.
    fn start_twin(
        &mut self,
        sliders: &[(&'static SliderDefinition, u64)],
    ) -> Result<(), ActionRefused> {
        // The twin is a copy of this stage at this moment. Its role keeps it from passing commands on.
        let mut stage = Self { role: Role::Twin, ..self.clone() };
        for &(slider, value) in sliders {
            stage.pins.pin(&mut stage.cluster, &mut stage.members, slider, value)?;
        }

        let slider = sliders.first().map(|&(slider, _)| slider);
        self.role = Role::Original(Box::new(Twin { stage, slider }));
        Ok(())
    }

    /// Switches these rules off and all others on, and starts the checkers. A twin keeps its rules.
    pub(crate) fn run_without(&mut self, rules: &[&Rule]) -> Result<(), ActionRefused> {
        self.checkers.get_or_insert_with(Checkers::default);
        rules::run_without(&mut self.cluster.world, rules)
    }

    /// Starts a twin in which all rules are on, and the checkers, which report the harm that a missing rule does.
    fn start_twin_with_rules(&mut self) -> Result<(), ActionRefused> {
        self.checkers.get_or_insert_with(Checkers::default);
        let mut stage = Self { role: Role::Twin, ..self.clone() };
        let no_rules_off = [];
        stage.run_without(&no_rules_off)?;
        self.role = Role::Original(Box::new(Twin { stage, slider: None }));
        Ok(())
    }
}

impl Twin {
    /// Whether the slider with this name sets the twin apart from the original.
    fn differs_in(&self, name: &str) -> bool {
        match self.slider {
            Some(slider) => slider.name == name,
            // The twin differs in its rules, each of which has a slider of the same name. `write_quorum` is the
            // exception: old scripts use that name for a rule, but the slider sets the size of the quorum.
            None => name != "write_quorum" && Rule::named(name).is_ok(),
        }
    }
}
