//! The faults of a node's clock and disk that a reader of the web page can inject into a simulated cluster.
//!
//! [`FAULTS`] lists them. A node with a fault gets a *badge* with the fault's label. Most faults have no visible effect
//! until the node does the right kind of work. So after a fault, the page offers a *provocation*: a button whose
//! commands make the node do that work. The commands are in the script language of `docs/lessons.md`.
//!
//! A *figure* is one simulated cluster on the page. It either follows a few keys, or shows the *whole* cluster under
//! background traffic.

use kv_core::model::Keyspace;
use kv_core::model::id::{FileId, FileKind};
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_sim::action::command::number;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused, World};

use super::cluster::Cluster;
use crate::claim::Claim;
use crate::scene::{Offer, State};
use crate::words::name;

/// A fault that the reader can inject.
///
/// In texts and commands, `{n}` stands for the node, and `{key}` for an eventual key that it owns.
pub(crate) struct Fault {
    /// The word for the fault in commands, as in `inject n1 slow_disk`.
    pub(crate) name: &'static str,
    /// The text of the fault's button and badge.
    pub(crate) label: &'static str,
    /// The command of the simulator that injects the fault. Empty for a flipped bit, which depends on the files.
    action: &'static str,
    pub(crate) help: &'static str,
    provocation: Provocation,
}

/// A button that makes a fault show its effect.
#[derive(PartialEq)]
struct Provocation {
    label: &'static str,
    commands: &'static [&'static str],
}

/// Cuts the node off and writes there, so that the reader sees how long the node's timeout really takes.
const AWAIT_TIMEOUT: Provocation = Provocation {
    label: "Make {n} wait 2 s in vain",
    commands: &[
        "show eventual {key}",
        "partition {n}",
        "phone: put {n} {key} eggs",
        "until quiet",
        "heal",
    ],
};

/// Saves a key with a lifetime and reads it a second later. That shows whether the wrong clock has made it expire.
const SAVE_EXPIRING_KEY: Provocation = Provocation {
    label: "Save a key for one minute at {n}",
    commands: &[
        "show strong offer",
        "phone: strong_put {n} offer open ttl=60s",
        "until quiet",
        "run 1s",
        "phone: strong_get {n} offer",
    ],
};

const WRITE_ONE_KEY: Provocation = Provocation {
    label: "Write at {n}",
    commands: &["show eventual {key}", "phone: put {n} {key} eggs"],
};

/// Writes so much that the node needs a new file.
const WRITE_MANY_KEYS: Provocation = Provocation {
    label: "Write 200 kB to {n}",
    commands: &[
        "show eventual {key}",
        "load {n} 50 bytes=4000",
        "run 1s",
        "phone: put {n} {key} eggs",
    ],
};

pub(crate) const FAULTS: [Fault; 10] = [
    Fault {
        name: "fast",
        label: "fast clock",
        action: "drift {n} fast=100000",
        help: "The clock runs 10 % fast, so timeouts end early.",
        provocation: AWAIT_TIMEOUT,
    },
    Fault {
        name: "slow",
        label: "slow clock",
        action: "drift {n} slow=100000",
        help: "The clock runs 10 % slow, so timeouts end late.",
        provocation: AWAIT_TIMEOUT,
    },
    Fault {
        name: "ahead",
        label: "clock ahead",
        action: "jump {n} ahead=1h",
        help: "The clock jumps an hour ahead.",
        provocation: SAVE_EXPIRING_KEY,
    },
    Fault {
        name: "behind",
        label: "clock behind",
        action: "jump {n} back=1h",
        help: "The clock jumps an hour back.",
        provocation: SAVE_EXPIRING_KEY,
    },
    Fault {
        name: "slow_disk",
        label: "slow disk",
        action: "slow {n} 250ms",
        help: "Each sync takes 250 ms.",
        provocation: WRITE_ONE_KEY,
    },
    Fault {
        name: "failing_sync",
        label: "failing sync",
        action: "failsync {n}",
        help: "The next sync fails.",
        provocation: WRITE_ONE_KEY,
    },
    Fault {
        name: "full",
        label: "full disk",
        action: "fill {n} free=0",
        help: "The disk has no room for another file of the log.",
        provocation: WRITE_MANY_KEYS,
    },
    Fault {
        name: "no_files",
        label: "no new files",
        action: "exhaust {n}",
        help: "The server cannot create files, so it cannot flush.",
        provocation: WRITE_MANY_KEYS,
    },
    Fault {
        name: "misread",
        label: "misread",
        action: "misread {n}",
        help: "The next read of a table returns the wrong bytes.",
        provocation: Provocation { label: "Read the tables of {n}", commands: &["reread {n}"] },
    },
    Fault {
        name: "flip",
        label: "flipped bit",
        action: "",
        help: "One bit of a table changes.",
        provocation: Provocation {
            label: "Restart {n} and read everything",
            // `power` toggles: the first one crashes the node, and the second one starts it.
            commands: &["power {n}", "power {n}", "run 2s", "reread {n}"],
        },
    },
];

impl Fault {
    /// Whether this is the flipped bit. That fault has no fixed command, because the command must name a file.
    fn is_flipped_bit(&self) -> bool {
        self.action.is_empty()
    }

    pub(crate) fn named(name: &str) -> Result<&'static Self, ActionRefused> {
        let found = FAULTS.iter().find(|fault| fault.name == name);
        found.ok_or_else(|| ActionRefused(format!("there is no fault named {name}")))
    }
}

/// Injects and ends faults.
#[derive(Clone, Default)]
pub(crate) struct Faults {
    /// The button that provokes the latest fault, until it is pressed.
    provocation: Option<Offer>,
}

impl Faults {
    /// Injects a fault, and prepares the button that provokes it. `file` is the number of the file in which to flip a
    /// bit. Returns the statement that the page prints, such as "n1 got a fault: slow disk".
    pub(crate) fn inject(
        &mut self,
        cluster: &mut Cluster,
        node: u16,
        fault: &Fault,
        file: Option<&str>,
    ) -> Result<Claim, ActionRefused> {
        let node_name = name(node);
        let action = if fault.is_flipped_bit() {
            let file = file.map(number).transpose()?;
            flip_action(cluster, node, file)?
        } else {
            Action::parse(&cluster.world, &fault.action.replace("{n}", &node_name))?
        };
        cluster.world.act(action)?;

        let label = fault.provocation.label.replace("{n}", &node_name);
        let command = format!("provoke {node_name} {}", fault.name);

        // These three provocations only send a request or two. In a whole cluster, background traffic does that anyway.
        let needs_one_request =
            [AWAIT_TIMEOUT, SAVE_EXPIRING_KEY, WRITE_ONE_KEY].contains(&fault.provocation);
        if cluster.is_whole() && needs_one_request {
            self.provocation = None;
        } else {
            self.provocation = Some(Offer { label, help: "", command });
        }
        Ok(Claim::Fault(node, fault.label))
    }

    /// The commands that make a fault show its effect.
    pub(crate) fn provoke(&mut self, cluster: &Cluster, node: u16, fault: &Fault) -> Vec<String> {
        self.provocation = None;
        let node_name = name(node);
        let key = key_owned_by(cluster, node);

        let mut commands = Vec::new();
        for template in fault.provocation.commands {
            // A whole cluster is not narrowed down to one key, and its background traffic does the writing.
            let is_about_one_key = template.contains("{key}");
            if cluster.is_whole() && is_about_one_key {
                continue;
            }
            commands.push(template.replace("{n}", &node_name).replace("{key}", &key));
        }
        commands
    }

    /// Ends the faults of a node's clock and disk. A flipped bit stays.
    pub(crate) fn repair(&mut self, world: &mut World, node: u16) -> Result<(), ActionRefused> {
        // Jumping back by as much as the clock is ahead sets it right.
        let correction = -world.clocks(node).map_or(0, |clocks| clocks.ahead());
        self.provocation = None;

        world.act(Action::Drift { node, ppm: 0 })?;
        world.act(Action::Jump { node, by: correction })?;
        world.act(Action::Slow { node, wait: world.config().sync })?;
        // `Free` gives the disk room again, lets it create files, and cancels a pending failure of a sync or a read.
        world.act(Action::Free { node })
    }

    /// The button to offer next: the provocation of the latest fault, or else "Repair all". The second is offered only
    /// if the reader cannot repair the cluster by clicking on a cable or on nodes that are down.
    pub(crate) fn offer(&self, cluster: &Cluster) -> Option<Offer> {
        if self.provocation.is_some() {
            return self.provocation.clone();
        }

        // A click repairs one cable, or starts a node that is down. `cuts` lists both directions of a cable.
        let has_several_cut_cables = cluster.cuts().len() > 2;
        let needs_more_than_a_click = has_several_cut_cables
            || faulty_nodes(cluster).iter().any(|node| cluster.state(*node) != State::Down);
        if !needs_more_than_a_click {
            return None;
        }
        Some(Offer { label: "Repair all".into(), help: "", command: "repair".into() })
    }
}

/// The commands that inject a fault. If the fault needs a table, they first write enough keys to fill one.
///
/// `file` is the number of the file to damage, or empty. `has_loaded` is whether the script command `load` has written
/// keys before. The provocation `reread` reads only keys that `load` has written. So a table from before any `load` is
/// of no use: nobody would read the damaged part.
pub(crate) fn commands_to_inject(
    cluster: &Cluster,
    node: u16,
    fault: &Fault,
    file: &str,
    has_loaded: bool,
) -> Result<Vec<String>, ActionRefused> {
    let node_name = name(node);
    let mut commands = Vec::new();

    let needs_table = ["misread", "flip"].contains(&fault.name) && file.is_empty();
    let has_table = || has_loaded && cluster.world.disk(node).is_some_and(MemoryDisk::has_tables);
    if needs_table && !has_table() {
        if !cluster.is_awake(node) {
            return refuse(format!(
                "{node_name} has to write a table first, but is not running; start it"
            ));
        }
        if !cluster.is_whole() {
            let key = key_owned_by(cluster, node);
            commands.push(format!("show eventual {key}"));
        }
        commands.push(format!("load {node_name} 40 bytes=2000"));
        commands.push(format!("hurry until loaded and tables {node_name}"));
    }

    commands.push(format!("inject {node_name} {} {file}", fault.name));
    Ok(commands)
}

/// The labels of the faults that a node has.
pub(crate) fn badges(cluster: &Cluster, node: u16) -> Vec<String> {
    let Some((clocks, disk)) = cluster.world.clocks(node).zip(cluster.world.disk(node)) else {
        return Vec::new();
    };

    // These are in the order of `FAULTS`.
    let present = [
        clocks.drift() > 0,
        clocks.drift() < 0,
        clocks.ahead() > 0,
        clocks.ahead() < 0,
        cluster.world.sync_time(node) > Some(cluster.world.config().sync),
        disk.will_fail_sync(),
        disk.capacity().is_some(),
        disk.is_exhausted(),
        disk.will_misread(),
        disk.is_damaged(),
    ];
    FAULTS
        .iter()
        .zip(present)
        .filter(|(_, is_present)| *is_present)
        .map(|(fault, _)| fault.label.into())
        .collect()
}

/// The members that are not awake, or have a fault that can be repaired.
pub(crate) fn faulty_nodes(cluster: &Cluster) -> Vec<u16> {
    let is_faulty = |node: &u16| match cluster.state(*node) {
        State::Removed => false,
        State::Up => badges(cluster, *node).iter().any(|badge| badge != "flipped bit"),
        State::Down | State::Frozen | State::Halted | State::Silent => true,
    };
    cluster.nodes().filter(is_faulty).collect()
}

/// The action that flips a bit of a file: by default, of the largest table.
fn flip_action(cluster: &Cluster, node: u16, file: Option<u64>) -> Result<Action, ActionRefused> {
    if let Some(disk) = cluster.world.disk(node)
        && let Some(file) = file.map(FileId).or_else(|| largest_table(disk))
        && let Some(length) = written_bytes(disk, file)
    {
        return Ok(Action::Flip { node, file, offset: length * 2 / 3, bit: 0 });
    }
    refuse(format!("{} has no such file", name(node)))
}

fn largest_table(disk: &MemoryDisk) -> Option<FileId> {
    files(disk, FileKind::Table).max_by_key(|file| disk.len(*file).ok())
}

/// An eventual key that the node owns: preferably one that is shown, or else one such as `cart2`. The key becomes a
/// part of commands, so it must consist of letters and digits.
fn key_owned_by(cluster: &Cluster, node: u16) -> String {
    let is_plain = |key: &&String| key.chars().all(|letter| letter.is_ascii_alphanumeric());
    let is_owned =
        |key: &String| cluster.world.replicas(Keyspace::Eventual, key.as_bytes()).contains(&node);

    let shown = cluster.setup.keys.iter().filter(is_plain).cloned();
    let invented = (2..2_000).map(|number| format!("cart{number}"));
    shown.chain(invented).find(is_owned).unwrap_or_else(|| "cart".into())
}

pub(crate) fn files(disk: &MemoryDisk, kind: FileKind) -> impl Iterator<Item = FileId> {
    disk.list().unwrap_or_default().into_iter().filter(move |file| file.kind() == Some(kind))
}

/// The length of a file. For the log, without the space at its end that is reserved for later writes.
pub(crate) fn written_bytes(disk: &MemoryDisk, file: FileId) -> Option<u64> {
    const CHUNK_BYTES: u64 = 4_096;

    let mut end = disk.len(file).ok()?;
    if file.kind() != Some(FileKind::Log) {
        return Some(end);
    }

    // The reserved space holds only zeros, so search backwards for the last other byte.
    while end > 0 {
        let start = end.saturating_sub(CHUNK_BYTES);
        let chunk = disk.read_at(file, start, end - start).ok()?;
        match chunk.iter().rposition(|byte| *byte != 0) {
            Some(last) => return Some(start + last as u64 + 1),
            None => end = start,
        }
    }
    Some(end)
}
