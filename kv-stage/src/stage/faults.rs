//! The faults of a node's clock and disk: the badge that shows each, what to expect, and how to provoke it.

use kv_core::model::Keyspace;
use kv_core::model::id::{FileId, FileKind};
use kv_core::model::time::Micros;
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_sim::action::command::number;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused};

use super::Stage;
use crate::scene::{Offer, State};
use crate::words::name;

/// In texts and commands, `{n}` stands for the node, and `{key}` for an eventual key that it owns.
pub(crate) struct Fault {
    pub(crate) name: &'static str,
    /// The label of its button, and its badge.
    pub(crate) label: &'static str,
    /// The action that injects it. That of a flipped bit depends on the files.
    action: &'static str,
    expectation: &'static str,
    /// The label of the button that provokes it, and its commands.
    provocation: (&'static str, &'static [&'static str]),
}

const TIMEOUT: (&str, &[&str]) = (
    "Make {n} wait 2 s in vain",
    &["show eventual {key}", "partition {n}", "phone: put {n} {key} eggs", "until quiet", "heal"],
);
const EXPIRY: (&str, &[&str]) = (
    "Save a key for one minute at {n}",
    &[
        "show strong offer",
        "phone: strong_put {n} offer open ttl=60s",
        "until quiet",
        "run 1s",
        "phone: strong_get {n} offer",
    ],
);
const WRITE: (&str, &[&str]) =
    ("Write at {n}", &["show eventual {key}", "phone: put {n} {key} eggs"]);
const FILL: (&str, &[&str]) = (
    "Write 200 kB to {n}",
    &["show eventual {key}", "load {n} 50 bytes=4000", "run 1s", "phone: put {n} {key} eggs"],
);

pub(crate) const FAULTS: [Fault; 10] = [
    Fault {
        name: "fast",
        label: "fast clock",
        action: "drift {n} fast=100000",
        expectation: "The clock of {n} now runs 10 % fast. Its timeouts will end early.",
        provocation: TIMEOUT,
    },
    Fault {
        name: "slow",
        label: "slow clock",
        action: "drift {n} slow=100000",
        expectation: "The clock of {n} now runs 10 % slow. Its timeouts will end late.",
        provocation: TIMEOUT,
    },
    Fault {
        name: "ahead",
        label: "clock ahead",
        action: "jump {n} ahead=1h",
        expectation: "The clock of {n} jumped an hour ahead. It will notice, and no key should expire early.",
        provocation: EXPIRY,
    },
    Fault {
        name: "behind",
        label: "clock behind",
        action: "jump {n} back=1h",
        expectation: "The clock of {n} jumped an hour back. It will notice, and keys should live as long as ever.",
        provocation: EXPIRY,
    },
    Fault {
        name: "slow_disk",
        label: "slow disk",
        action: "slow {n} 250ms",
        expectation: "Each sync on {n} now takes 250 ms. Writes that wait for its disk will be slow.",
        provocation: WRITE,
    },
    Fault {
        name: "failing_sync",
        label: "failing sync",
        action: "failsync {n}",
        expectation: "The next sync on {n} will fail. It will halt rather than guess what is on its disk.",
        provocation: WRITE,
    },
    Fault {
        name: "full",
        label: "full disk",
        action: "fill {n} free=0",
        expectation: "The disk of {n} is now full. It will refuse writes once its log needs another file.",
        provocation: FILL,
    },
    Fault {
        name: "no_files",
        label: "no new files",
        action: "exhaust {n}",
        expectation: "{n} can no longer create files. It cannot flush, and will refuse writes once its memory is full.",
        provocation: FILL,
    },
    Fault {
        name: "misread",
        label: "misread",
        action: "misread {n}",
        expectation: "The next read of a table on {n} will return the wrong bytes. A checksum should catch that.",
        provocation: ("Read the tables of {n}", &["reread {n}"]),
    },
    Fault {
        name: "flip",
        label: "flipped bit",
        action: "",
        expectation: "A bit flipped on the disk of {n}. A checksum should catch it at the next read.",
        provocation: (
            "Restart {n} and read everything",
            &["power {n}", "power {n}", "run 2s", "reread {n}"],
        ),
    },
];

impl Fault {
    fn named(name: &str) -> Result<&'static Self, ActionRefused> {
        let found = FAULTS.iter().find(|fault| fault.name == name);
        found.ok_or_else(|| ActionRefused(format!("there is no fault named {name}")))
    }
}

impl Stage {
    /// The commands that inject a fault. One that needs a table first writes enough for one.
    pub(crate) fn preparation(
        &self,
        node: u16,
        fault: &str,
        file: &str,
    ) -> Result<Vec<String>, ActionRefused> {
        let needs_table =
            ["misread", "flip"].contains(&Fault::named(fault)?.name) && file.is_empty();
        let (n, mut commands) = (name(node), Vec::new());
        if needs_table
            && (self.loaded == 0 || !self.world.disk(node).is_some_and(MemoryDisk::has_tables))
        {
            if self.state(node) != State::Up {
                return refuse(format!(
                    "{n} has to write a table first, but is not running; start it"
                ));
            }
            let key = self.key_owned_by(node);
            commands.extend([format!("show eventual {key}"), format!("load {n} 40 bytes=2000")]);
            commands.push(format!("hurry until loaded and tables {n}"));
        }
        commands.push(format!("inject {n} {fault} {file}"));
        Ok(commands)
    }

    /// The commands that make a fault show its effect.
    pub(crate) fn provoke(&mut self, node: u16, fault: &str) -> Result<Vec<String>, ActionRefused> {
        let (key, commands) = (self.key_owned_by(node), Fault::named(fault)?.provocation.1);
        self.provocation = None;
        Ok(commands
            .iter()
            .map(|it| it.replace("{n}", &name(node)).replace("{key}", &key))
            .collect())
    }

    pub(super) fn inject(
        &mut self,
        node: u16,
        fault: &str,
        file: &[&str],
    ) -> Result<(), ActionRefused> {
        let (fault, n) = (Fault::named(fault)?, name(node));
        let fill_in = |text: &str| text.replace("{n}", &n);
        let action = match fault.action {
            "" => self.flip(node, file.first().map(|it| number(it)).transpose()?)?,
            action => Action::parse(&self.world, &fill_in(action))?,
        };
        self.world.act(action)?;
        let label = format!("{n}: {}", fault.label);
        self.tell_action(self.world.actions().len() - 1, label, fill_in(fault.expectation));
        let command = format!("provoke {n} {}", fault.name);
        self.provocation = Some(Offer { label: fill_in(fault.provocation.0), command });
        Ok(())
    }

    /// Flips a bit of a file: by default, of the largest table.
    fn flip(&self, node: u16, file: Option<u64>) -> Result<Action, ActionRefused> {
        let found = self.world.disk(node).and_then(|disk| {
            let files = disk.list().unwrap_or_default().into_iter();
            let file = file.map(FileId).or_else(|| {
                files
                    .filter(|it| it.kind() == Some(FileKind::Table))
                    .max_by_key(|it| disk.len(*it).ok())
            })?;
            Some(Action::Flip { node, file, offset: written_bytes(disk, file)? * 2 / 3, bit: 0 })
        });
        found.map_or_else(|| refuse(format!("{} has no such file", name(node))), Ok)
    }

    /// The first key that is shown, if the node owns it in the eventual keyspace, or else one that it does own.
    fn key_owned_by(&self, node: u16) -> String {
        let shown =
            self.setup.keys.iter().filter(|key| key.chars().all(|it| it.is_ascii_alphanumeric()));
        let mut keys = shown.cloned().chain((2..2_000).map(|number| format!("cart{number}")));
        let owned = keys
            .find(|key| self.world.replicas(Keyspace::Eventual, key.as_bytes()).contains(&node));
        owned.unwrap_or_else(|| "cart".into())
    }

    /// The labels of the faults that a node has.
    pub(crate) fn badges(&self, node: u16) -> Vec<String> {
        let Some((clocks, disk)) = self.world.clocks(node).zip(self.world.disk(node)) else {
            return Vec::new();
        };
        let present = [
            clocks.drift() > 0,
            clocks.drift() < 0,
            clocks.ahead() > 0,
            clocks.ahead() < 0,
            self.world.sync_time(node) > Some(self.world.config().sync),
            disk.will_fail_sync(),
            disk.capacity().is_some(),
            disk.is_exhausted(),
            disk.will_misread(),
            disk.is_damaged(),
        ];
        FAULTS
            .iter()
            .zip(present)
            .filter(|(_, is)| *is)
            .map(|(fault, _)| fault.label.into())
            .collect()
    }

    /// Ends the faults of a node's clock and disk, and restarts it if it has halted. A flipped bit stays.
    pub(super) fn repair(&mut self, node: u16) -> Result<(), ActionRefused> {
        self.repair_silently(node)?;
        if self.state(node) == State::Halted && self.world.failure(node).is_none() {
            self.power(node)?;
        }
        let sentence = format!("The clock and the disk of {} were repaired.", name(node));
        self.tell_action(
            self.world.actions().len() - 1,
            format!("{} repaired", name(node)),
            sentence,
        );
        Ok(())
    }

    fn repair_silently(&mut self, node: u16) -> Result<(), ActionRefused> {
        let by = -self.world.clocks(node).map_or(0, |clocks| clocks.ahead());
        let wait: Micros = self.world.config().sync;
        self.provocation = None;
        [
            Action::Drift { node, ppm: 0 },
            Action::Jump { node, by },
            Action::Slow { node, wait },
            Action::Free { node },
        ]
        .into_iter()
        .try_for_each(|action| self.world.act(action))
    }

    pub(super) fn repair_everything(&mut self) -> Result<(), ActionRefused> {
        for node in self.nodes().filter(|node| self.is_faulty(*node)).collect::<Vec<_>>() {
            self.repair_silently(node)?;
            if self.world.failure(node).is_some() {
                self.world.act(Action::Wipe { node })?;
            }
            if self.state(node) != State::Up {
                self.power(node)?;
            }
        }
        self.world.act(Action::Heal)?;
        self.tell_action(
            self.world.actions().len() - 1,
            "repaired".into(),
            "All faults were repaired.".into(),
        );
        Ok(())
    }

    fn is_faulty(&self, node: u16) -> bool {
        match self.state(node) {
            State::Removed => false,
            State::Up => self.badges(node).iter().any(|badge| badge != "flipped bit"),
            State::Down | State::Frozen | State::Halted | State::Silent => true,
        }
    }

    /// What the reader could try next: to provoke the latest fault, to repair all, or to cause one that matters.
    pub(crate) fn offer(&self) -> Option<Offer> {
        let offer = |label: String, command: String| Some(Offer { label, command });
        if self.provocation.is_some() {
            return self.provocation.clone();
        }
        if self.nodes().any(|node| self.is_faulty(node)) || !self.cuts().is_empty() {
            return offer("Repair everything".into(), "repair".into());
        }
        let (node, role) = match self.leader() {
            Some(leader) => (leader, "the leader, "),
            None => (*self.owners().last()?, ""),
        };
        offer(format!("Pull the plug on {role}{}", name(node)), format!("power {}", name(node)))
    }
}

/// The length of a file. For the log, without the space at its end that is reserved for later writes.
pub(crate) fn written_bytes(disk: &MemoryDisk, file: FileId) -> Option<u64> {
    const CHUNK: u64 = 4_096;
    let mut end = disk.len(file).ok()?;
    while end > 0 && file.kind() == Some(FileKind::Log) {
        let start = end.saturating_sub(CHUNK);
        let chunk = disk.read_at(file, start, end - start).ok()?;
        match chunk.iter().rposition(|byte| *byte != 0) {
            Some(last) => return Some(start + last as u64 + 1),
            None => end = start,
        }
    }
    Some(end)
}
