//! The commands that the stage carries out at once. Scripts and readers give the same ones.

use kv_core::model::Keyspace;
use kv_core::model::time::Micros;
use kv_sim::action::command::{node_of, number, words};
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, ClientOperation, World};

use super::{Client, Extra, FRAME, Knob, Stage};
use crate::diagram::View;
use crate::scene::State;
use crate::words::{first_word, name, names};

/// The most keys that one `load` writes, and the largest of its values.
const LOAD_MAX: (u32, usize) = (2_000, 8_000);

impl Stage {
    /// Carries out a command, also in the twin.
    pub(crate) fn act(&mut self, line: &str) -> Result<(), ActionRefused> {
        let (word, rest) = first_word(line);
        if let Some(client) = word.strip_suffix(':') {
            return self.request(client, rest);
        }
        let arguments: Vec<&str> = rest.split_whitespace().collect();
        match (word, arguments.as_slice()) {
            ("twin", [slider, value]) => return self.start_twin(slider, number(value)?),
            ("compare", [quantity]) => return self.compare(quantity),
            ("show" | "with" | "sliders" | "view" | "speed" | "clients" | "repeat", _) => {
                self.set_up(word, rest)?;
            }
            ("power", [node]) => self.power(node_of(node)?)?,
            ("toggle", [a, b]) => self.toggle(node_of(a)?, node_of(b)?)?,
            ("slide", [slider, value]) => self.slide(Knob::named(slider)?, number(value)?)?,
            ("set", ["all", ..]) => self.set_all(first_word(rest).1)?,
            ("load", [node, keys, size @ ..]) => self.load(node, number(keys)?, size)?,
            ("reread", [node]) => self.reread(node_of(node)?)?,
            ("inject", [node, fault, file @ ..]) => self.inject(node_of(node)?, fault, file)?,
            ("repair", [node]) => self.repair(node_of(node)?)?,
            ("repair", []) => self.repair_everything()?,
            ("dismiss", [node]) => self.dismiss(node_of(node)?)?,
            ("reshard", [shards]) => self.reshard(number(shards)?)?,
            _ => self.perform(Action::parse(&self.world, line)?)?,
        }
        self.choose_operator();
        self.observe();
        // In the twin, the number of a message belongs to another message.
        if let Some(twin) =
            self.twin.as_mut().filter(|_| !["lose", "delay", "reschedule"].contains(&word))
        {
            // What is impossible there is left out.
            drop(twin.stage.act(line));
        }
        Ok(())
    }

    /// Carries out an action, and tells of it.
    pub(super) fn perform(&mut self, action: Action) -> Result<(), ActionRefused> {
        self.members.before(&self.world, &action);
        self.remember_log(&action);
        let has_old_files =
            |world: &World| action.node().and_then(|it| world.outdated_files(it)).is_some();
        let had_old_files = has_old_files(&self.world);
        self.world.act(action.clone())?;
        let begins_anew = has_old_files(&self.world) && !had_old_files;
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
            Action::Restart { node } => match self.world.failure(node) {
                Some(reason) => ("cannot start", format!("{} cannot start: {reason}", name(node))),
                None => return Ok(()),
            },
            Action::Cut { .. } => ("cable cut", crate::why::clause(&action)),
            Action::Reconnect { .. } => ("cable repaired", crate::why::clause(&action)),
            Action::Partition { .. } => ("cables cut", crate::why::clause(&action)),
            Action::Heal => ("cables repaired", crate::why::clause(&action)),
            Action::Link { .. } => ("cable changed", crate::why::clause(&action)),
            Action::Lose { .. } => ("dropped", "a message was dropped".into()),
            Action::Delay { .. } => ("delayed", "a message was delayed".into()),
            Action::Add => ("joining", format!("{} was started", name(self.world.nodes() - 1))),
            Action::Remove { node, .. } => {
                ("leaving", format!("{} was asked to leave", name(node)))
            }
            Action::Reshard { shards, .. } => {
                ("reshard", format!("{shards} shards were requested"))
            }
            _ => return Ok(()),
        };
        let index = self.world.actions().len() - 1;
        self.tell_action(index, label.into(), crate::words::sentence(&clause));
        Ok(())
    }

    fn set_up(&mut self, word: &str, rest: &str) -> Result<(), ActionRefused> {
        let arguments: Vec<String> = words(rest)?.into_iter().map(|(_, text)| text).collect();
        let arguments: Vec<&str> = arguments.iter().map(String::as_str).collect();
        match (word, arguments.as_slice()) {
            ("show", ["strong", keys @ ..]) if !keys.is_empty() => {
                self.show(Keyspace::Strong, keys)
            }
            ("show", ["causal", keys @ ..]) if !keys.is_empty() => {
                self.show(Keyspace::Causal, keys)
            }
            ("show", ["eventual", keys @ ..]) if !keys.is_empty() => {
                self.show(Keyspace::Eventual, keys)
            }
            ("show", keys) => self.show(Keyspace::Eventual, keys),
            ("with", extras) => {
                self.setup.extras =
                    extras.iter().map(|it| Extra::parse(it)).collect::<Result<_, _>>()?;
            }
            ("sliders", names) => {
                let names = names.iter().map(|name| Ok(Knob::named(name)?.name.into()));
                self.setup.sliders = names.collect::<Result<_, ActionRefused>>()?;
            }
            ("view", []) => self.setup.view = None,
            ("view", [view]) => self.setup.view = Some((View::parse(view)?, 0)),
            ("view", [view, node]) => self.setup.view = Some((View::parse(view)?, node_of(node)?)),
            ("speed", [percent]) => {
                let percent: u64 = number(percent.trim_end_matches('%'))?;
                self.setup.quiet_pace = Micros(FRAME.0 * percent.clamp(10, 150_000) / 100);
            }
            ("clients", ["stay"]) => self.setup.clients_stay = true,
            ("clients", clients) => {
                for client in clients {
                    let (client, node) = client.split_once('@').unwrap_or((client, "n1"));
                    self.place_client(client, node_of(node)?)?;
                }
            }
            ("repeat", [client]) => {
                let index = self.client_index(client)?;
                self.clients[index].repeats = true;
            }
            _ => return refuse(format!("the arguments of {word} are wrong")),
        }
        Ok(())
    }

    /// Turns to other keys. What the clients were told about the previous ones disappears.
    fn show(&mut self, keyspace: Keyspace, keys: &[&str]) {
        self.setup.keyspace = keyspace;
        self.setup.keys = keys.iter().take(4).map(|key| String::from(*key)).collect();
        self.clients.iter_mut().for_each(Client::forget);
        self.story.forget_headline();
    }

    /// What a click on a node does: it stops one that runs, and starts any other.
    pub(super) fn power(&mut self, node: u16) -> Result<(), ActionRefused> {
        let (crash, restart) = (Action::Crash { node }, Action::Restart { node });
        let actions = match self.state(node) {
            State::Up => vec![crash],
            State::Frozen => vec![Action::Resume { node }],
            State::Removed => vec![Action::Wipe { node }, restart],
            State::Halted if self.world.is_up(node) => vec![crash, restart],
            State::Halted | State::Down | State::Silent => vec![restart],
        };
        actions.into_iter().try_for_each(|action| self.perform(action))
    }

    /// Cuts a link in both directions, or reconnects it. All other links stay as they are.
    fn toggle(&mut self, a: u16, b: u16) -> Result<(), ActionRefused> {
        let (own, others): (Vec<_>, Vec<_>) =
            self.cuts().into_iter().partition(|cut| [(a, b), (b, a)].contains(cut));
        let (first, was_cut) = (self.world.actions().len(), !own.is_empty());
        let mut since_healed =
            self.world.actions().iter().rev().take_while(|it| it.action != Action::Heal);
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
            self.world.act(action)?;
        }
        let verb = if was_cut { "repaired" } else { "cut" };
        let sentence = format!("The cable between {} was {verb}.", names(&[a, b]));
        self.tell_action(first, format!("cable {verb}"), sentence);
        Ok(())
    }

    /// Writes new keys in the keyspace that is shown, one per millisecond. If a node is named, it owns them all.
    fn load(&mut self, node: &str, keys: u32, size: &[&str]) -> Result<(), ActionRefused> {
        let wanted = (node != "any").then(|| node_of(node)).transpose()?;
        let bytes: usize = match size {
            [] => 0,
            [pair] if pair.starts_with("bytes=") => number(&pair["bytes=".len()..])?,
            _ => return refuse("the arguments of load are wrong"),
        };
        if keys > LOAD_MAX.0 || bytes > LOAD_MAX.1 {
            return refuse(format!(
                "load writes at most {} keys of {} bytes",
                LOAD_MAX.0, LOAD_MAX.1
            ));
        }
        let (mut left, last) = (keys, self.loaded + keys * u32::from(self.world.nodes()) * 4);
        while left > 0 && self.loaded < last {
            let (item, key) = (self.loaded, format!("item{}", self.loaded));
            self.loaded += 1;
            let mut owners = self.world.replicas(self.setup.keyspace, key.as_bytes());
            owners = if owners.is_empty() { self.nodes().collect() } else { owners };
            owners
                .retain(|it| self.state(*it) == State::Up && wanted.is_none_or(|node| node == *it));
            let Some(&node) = owners.first() else { continue };
            let put =
                ClientOperation::Put { key: key.into(), value: format!("{item:0bytes$}").into() };
            let operation = match self.setup.keyspace {
                Keyspace::Eventual => put,
                Keyspace::Causal => put.in_causal(),
                Keyspace::Strong => put.in_strong(),
            };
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
        let owned = |key: &String| self.world.node(node).is_some_and(|it| it.owns(key.as_bytes()));
        let keys: Vec<String> = keys.filter(owned).take(300).collect();
        keys.into_iter()
            .try_for_each(|key| self.send_unseen(node, ClientOperation::Get { key: key.into() }))
    }

    fn send_unseen(&mut self, node: u16, operation: ClientOperation) -> Result<(), ActionRefused> {
        self.world.act(Action::Client { client: None, node, operation })?;
        self.run_until(self.world.now() + Micros::from_millis(1), false);
        Ok(())
    }
}
