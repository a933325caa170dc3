//! Converts actions to and from commands of scenario scripts (`kv-sim/tests/scripts`).
//!
//! A command has a name, arguments and pairs, as in `link n1 n2 latency=5ms lose=1/10`. Nodes are counted
//! from n1. When a command such as `link` or `network` is read, settings without a pair keep their current values. When
//! it is written, it contains all of them.
//!
//! The `Display` of an action writes its command, and [`Action::parse`] reads one. The pairs also describe the
//! [`SimConfig`] with which a script begins. Most helpers come in twos: `network_pairs` writes what `change_network`
//! reads, and `name` writes what `node_of` reads. A *share* is a fraction between 0 and 1.

mod arrangement;
mod bugs;
mod encoded;
mod lexer;
mod operation;

use alloc::collections::BTreeMap;
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;
use core::fmt;

use kv_core::model::id::{FileId, GroupId};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Ratio;
use kv_core::storage::disk::memory::BadSector;
pub use lexer::{Word, words};
use operation::operation_of;
pub use operation::{is_operation, quoted};

use crate::testbed::action::Action;
use crate::testbed::arrangement::Arrangement;
use crate::testbed::config::{
    ActionRefused, LinkConfig, Mix, NetworkConfig, SimConfig, Workload, refuse,
};
use crate::world::World;

/// The `name=value` pairs of a command.
pub type Pairs<'a> = [(&'a str, &'a str)];

/// The command for this action. Long keys and values are shortened.
impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&match self {
            Self::Crash { node } => format!("crash {}", name(*node)),
            Self::Restart { node } => format!("restart {}", name(*node)),
            Self::Pause { node } => format!("pause {}", name(*node)),
            Self::Resume { node } => format!("resume {}", name(*node)),
            Self::Wipe { node } => format!("wipe {}", name(*node)),
            Self::Cut { from, to } => format!("cut {} {}", name(*from), name(*to)),
            Self::RefuseDial { node, other } => format!("refuse {} {}", name(*node), name(*other)),
            Self::Silence { from, to } => format!("silence {} {}", name(*from), name(*to)),
            Self::Reconnect { from, to } => format!("reconnect {} {}", name(*from), name(*to)),
            Self::Partition { groups } => {
                format!("partition {}", partition_sides(groups).join(" "))
            }
            Self::Heal => String::from("heal"),
            Self::Network(network) => format!("network {}", network_pairs(network).join(" ")),
            Self::Link { from, to, own: Some(own) } => {
                format!("link {} {} {}", name(*from), name(*to), link_pairs(own).join(" "))
            }
            Self::Link { from, to, own: None } => format!("unlink {} {}", name(*from), name(*to)),
            Self::Lose { message } => format!("lose {message}"),
            Self::Delay { message, by } => format!("delay {message} by={by}"),
            Self::Reschedule { message, after } => format!("reschedule {message} after={after}"),
            Self::Set { node, changes } => {
                format!("set {} {}", name(*node), setting_pairs(changes).join(" "))
            }
            Self::Fill { node, free } => format!("fill {} free={free}", name(*node)),
            Self::Exhaust { node } => format!("exhaust {}", name(*node)),
            Self::Free { node } => format!("free {}", name(*node)),
            Self::Slow { node, wait } => format!("slow {} {wait}", name(*node)),
            Self::Flip { node, file, offset, bit } => {
                format!("flip {} file={} offset={offset} bit={bit}", name(*node), file.0)
            }
            Self::TakeImage { node } => format!("image {}", name(*node)),
            Self::Revert { node, file } => revert_command(*node, *file),
            Self::Shorten { node, file, offset, zeros } => {
                shorten_command(*node, *file, *offset, *zeros)
            }
            Self::FailSync { node } => format!("failsync {}", name(*node)),
            Self::FailWrite { node } => format!("failwrite {}", name(*node)),
            Self::Kill { node } => format!("kill {}", name(*node)),
            Self::Spoil { node, file, offset, how } => spoil_command(*node, *file, *offset, *how),
            Self::Misread { node } => format!("misread {}", name(*node)),
            Self::Drift { node, ppm } => drift_command(*node, *ppm),
            Self::TimeOut { node, group } => format!("time_out {} {}", name(*node), group.0),
            Self::Jump { node, by } => jump_command(*node, *by),
            Self::Remove { node, by, force } => {
                let force = if *force { " force" } else { "" };
                format!("remove {} {}{force}", name(*node), name(*by))
            }
            Self::CausalShare(ratio) => format!("causal share={}", share_text(*ratio)),
            Self::Vary => String::from("vary"),
            Self::Arrange(arrangement) => format!("arrange {arrangement}"),
            Self::Add => String::from("add"),
            Self::LowerLimits(divisor) => format!("lower_limits {divisor}"),
            Self::Memory { mib } => format!("memory mib={mib}"),
            Self::Memtable { node, bytes } => format!("memtable {} bytes={bytes}", name(*node)),
            Self::Bugs(injected) => bugs::command(*injected),
            Self::WorstCrashes => String::from("worst_crashes"),
            Self::MixedClients(on) => format!("mixed {}", if *on { "on" } else { "off" }),
            Self::Bandwidth { per_second, queue } => {
                format!("bandwidth {per_second} queue={queue}")
            }
            Self::Stop { node } => format!("stop {}", name(*node)),
            Self::Reshard { node, shards } => format!("reshard {} {shards}", name(*node)),
            Self::AddReplica { node, by, shard } => {
                format!("add_replica {} {} shard={shard}", name(*node), name(*by))
            }
            Self::Workload(workload) => format!("workload {}", workload_pairs(workload).join(" ")),
            Self::Mix(Mix { hot_keys, hot_share, removes }) => {
                format!(
                    "mix hot={hot_keys} share={} removes={}",
                    share_text(*hot_share),
                    u8::from(*removes)
                )
            }
            Self::Scan { node, scan } => format!("scan {} {}", name(*node), quoted(&scan.prefix)),
            Self::Ask { node, .. } => format!("ask {}", name(*node)),
            Self::Client { client, node, operation }
            | Self::ClientWith { client, node, operation, .. } => {
                let client = client.map_or_else(String::new, |client| format!(" as={client}"));
                // For example, `put n1 cart milk as=2` is a put that client 2 sends to n1.
                format!("{} {} {}{client}", operation.name(), name(*node), operation.arguments())
            }
        })
    }
}

// The commands that take more than one line to write, and the parser of one of their arguments.

/// `ppm` is by how many parts per million the node's clock runs too fast, or too slow if it is negative.
fn drift_command(node: u16, ppm: i32) -> String {
    let direction = if ppm < 0 { "slow" } else { "fast" };
    format!("drift {} {direction}={}", name(node), ppm.unsigned_abs())
}

/// `by` is how many microseconds the node's clock jumps ahead, or back if it is negative.
fn jump_command(node: u16, by: i64) -> String {
    let direction = if by < 0 { "back" } else { "ahead" };
    format!("jump {} {direction}={}", name(node), Micros(by.unsigned_abs()))
}

fn spoil_command(node: u16, file: FileId, offset: u64, how: BadSector) -> String {
    let how = match how {
        BadSector::Unreadable => "unreadable",
        BadSector::Zeros => "zeros",
        BadSector::Misplaced => "misplaced",
    };
    format!("spoil {} {how} file={} offset={offset}", name(node), file.0)
}

fn bad_sector_of(how: &str) -> Result<BadSector, ActionRefused> {
    match how {
        "unreadable" => Ok(BadSector::Unreadable),
        "zeros" => Ok(BadSector::Zeros),
        "misplaced" => Ok(BadSector::Misplaced),
        _ => refuse(format!("a sector can be unreadable, zeros or misplaced, but not {how}")),
    }
}

fn revert_command(node: u16, file: Option<FileId>) -> String {
    let file = file.map_or_else(String::new, |file| format!(" file={}", file.0));
    format!("revert {}{file}", name(node))
}

fn shorten_command(node: u16, file: FileId, offset: u64, zeros: bool) -> String {
    let command = if zeros { "zero" } else { "truncate" };
    format!("{command} {} file={} offset={offset}", name(node), file.0)
}

impl Action {
    /// The command for this action, if parsing it gives the same action again.
    ///
    /// Returns `None` if a key or value is long or is not text. Also returns `None` for `ClientWith`, `Scan` and `Ask`,
    /// which only the command line and applications use, and whose text leaves out details. These have only an
    /// [encoded command](Self::encoded_command).
    #[must_use]
    pub fn command(&self) -> Option<String> {
        let is_exact = match self {
            Self::Client { operation, .. } => operation.fits_in_command(),
            Self::ClientWith { .. } | Self::Scan { .. } | Self::Ask { .. } => false,
            _ => true,
        };
        if is_exact { Some(self.to_string()) } else { None }
    }

    /// Parses a line such as `put n1 "two words" 5 as=2`. Values that it leaves out are taken from the current
    /// state of `world`.
    ///
    /// # Errors
    ///
    /// If the line has no command, or [`words`] or [`Self::of_command`] refuses it.
    pub fn parse(world: &World, line: &str) -> Result<Self, ActionRefused> {
        let words = words(line)?;
        let mut arguments = Vec::new();
        let mut pairs = Vec::new();
        for Word { name, text } in &words {
            match name {
                Some(name) => pairs.push((name.as_str(), text.as_str())),
                None => arguments.push(text.as_str()),
            }
        }

        match arguments.split_first() {
            Some((name, arguments)) => Self::of_command(world, name, arguments, &pairs),
            None => refuse("a command begins with its name"),
        }
    }

    /// Parses a command. Values that it leaves out are taken from the current state of `world`.
    ///
    /// # Errors
    ///
    /// If the command is unknown, or its arguments do not fit it.
    pub fn of_command(
        world: &World,
        name: &str,
        arguments: &[&str],
        pairs: &Pairs<'_>,
    ) -> Result<Self, ActionRefused> {
        // A pattern that lists its pairs matches only if the command has exactly these, in this order.
        Ok(match (name, arguments, pairs) {
            ("crash", [node], []) => Self::Crash { node: node_of(node)? },
            ("restart", [node], []) => Self::Restart { node: node_of(node)? },
            ("pause", [node], []) => Self::Pause { node: node_of(node)? },
            ("resume", [node], []) => Self::Resume { node: node_of(node)? },
            ("wipe", [node], []) => Self::Wipe { node: node_of(node)? },
            ("cut", [from, to], []) => Self::Cut { from: node_of(from)?, to: node_of(to)? },
            ("reconnect", [from, to], []) => {
                Self::Reconnect { from: node_of(from)?, to: node_of(to)? }
            }
            ("refuse", [node, other], []) => {
                Self::RefuseDial { node: node_of(node)?, other: node_of(other)? }
            }
            ("partition", sides, []) => {
                Self::Partition { groups: groups_of(world.nodes(), sides)? }
            }
            ("heal", [], []) => Self::Heal,
            ("remove", [node, by], []) => {
                Self::Remove { node: node_of(node)?, by: node_of(by)?, force: false }
            }
            ("remove", [node, by, "force"], []) => {
                Self::Remove { node: node_of(node)?, by: node_of(by)?, force: true }
            }
            ("network", [], pairs) => {
                let mut network = world.network();
                for (name, value) in pairs {
                    change_network(&mut network, name, value)?;
                }
                Self::Network(network)
            }
            ("link", [from, to], pairs) => {
                let from = node_of(from)?;
                let to = node_of(to)?;
                // A link without its own settings starts from those of the network.
                let mut own = world.link_config(from, to).unwrap_or_else(|| world.network().link());
                for (name, value) in pairs {
                    change_link(&mut own, name, value)?;
                }
                Self::Link { from, to, own: Some(own) }
            }
            ("unlink", [from, to], []) => {
                Self::Link { from: node_of(from)?, to: node_of(to)?, own: None }
            }
            ("lose", [message], []) => Self::Lose { message: number(message)? },
            ("delay", [message], [("by", by)]) => {
                Self::Delay { message: number(message)?, by: duration(by)? }
            }
            ("reschedule", [message], [("after", after)]) => {
                Self::Reschedule { message: number(message)?, after: duration(after)? }
            }
            ("set", [node], pairs) => {
                Self::Set { node: node_of(node)?, changes: settings_of(pairs)? }
            }
            ("workload", [], pairs) => {
                let mut workload = world.workload();
                for (name, value) in pairs {
                    change_workload(&mut workload, name, value)?;
                }
                Self::Workload(workload)
            }
            ("causal", [], [("share", share)]) => Self::CausalShare(share_of(share)?),
            ("reshard", [node, shards], []) => {
                Self::Reshard { node: node_of(node)?, shards: number(shards)? }
            }
            ("add_replica", [node, by], [("shard", shard)]) => {
                Self::AddReplica { node: node_of(node)?, by: node_of(by)?, shard: number(shard)? }
            }
            // The requests of clients, such as `put` and `get`.
            _ if is_operation(name) => operation_of(name, arguments, pairs)?,
            _ => return other_command(name, arguments, pairs),
        })
    }
}

/// Parses the commands that [`Action::of_command`] leaves over. None of them depends on the state of the world.
fn other_command(
    name: &str,
    arguments: &[&str],
    pairs: &Pairs<'_>,
) -> Result<Action, ActionRefused> {
    Ok(match (name, arguments, pairs) {
        ("mix", [], [("hot", keys), ("share", share), ("removes", removes)]) => Action::Mix(Mix {
            hot_keys: number(keys)?,
            hot_share: share_of(share)?,
            removes: number::<u8>(removes)? > 0,
        }),
        ("fill", [node], [("free", free)]) => {
            Action::Fill { node: node_of(node)?, free: number(free)? }
        }
        ("silence", [from, to], []) => Action::Silence { from: node_of(from)?, to: node_of(to)? },
        ("encoded", [text], []) => encoded::parse(text)?,
        ("vary", [], []) => Action::Vary,
        ("arrange", [], pairs) => Action::Arrange(Arrangement::parse(pairs)?.into()),
        ("add", [], []) => Action::Add,
        ("lower_limits", [divisor], []) => Action::LowerLimits(number(divisor)?),
        ("memory", [], [("mib", mib)]) => Action::Memory { mib: number(mib)? },
        ("memtable", [node], [("bytes", bytes)]) => {
            Action::Memtable { node: node_of(node)?, bytes: number(bytes)? }
        }
        ("bugs", numbers, constants) => Action::Bugs(bugs::parse(numbers, constants)?),
        ("worst_crashes", [], []) => Action::WorstCrashes,
        ("mixed", [state @ ("on" | "off")], []) => Action::MixedClients(*state == "on"),
        ("bandwidth", [per_second], [("queue", queue)]) => {
            Action::Bandwidth { per_second: number(per_second)?, queue: number(queue)? }
        }
        ("stop", [node], []) => Action::Stop { node: node_of(node)? },
        ("exhaust", [node], []) => Action::Exhaust { node: node_of(node)? },
        ("free", [node], []) => Action::Free { node: node_of(node)? },
        ("slow", [node, wait], []) => Action::Slow { node: node_of(node)?, wait: duration(wait)? },
        ("flip", [node], [("file", file), ("offset", offset), ("bit", bit)]) => Action::Flip {
            node: node_of(node)?,
            file: FileId(number(file)?),
            offset: number(offset)?,
            bit: number(bit)?,
        },
        ("image", [node], []) => Action::TakeImage { node: node_of(node)? },
        ("revert", [node], []) => Action::Revert { node: node_of(node)?, file: None },
        ("revert", [node], [("file", file)]) => {
            Action::Revert { node: node_of(node)?, file: Some(FileId(number(file)?)) }
        }
        ("truncate" | "zero", [node], [("file", file), ("offset", offset)]) => Action::Shorten {
            node: node_of(node)?,
            file: FileId(number(file)?),
            offset: number(offset)?,
            zeros: name == "zero",
        },
        ("failsync", [node], []) => Action::FailSync { node: node_of(node)? },
        ("failwrite", [node], []) => Action::FailWrite { node: node_of(node)? },
        ("kill", [node], []) => Action::Kill { node: node_of(node)? },
        ("spoil", [node, how], [("file", file), ("offset", offset)]) => Action::Spoil {
            node: node_of(node)?,
            file: FileId(number(file)?),
            offset: number(offset)?,
            how: bad_sector_of(how)?,
        },
        ("misread", [node], []) => Action::Misread { node: node_of(node)? },
        ("drift", [node], [("fast", ppm)]) => {
            Action::Drift { node: node_of(node)?, ppm: number(ppm)? }
        }
        ("drift", [node], [("slow", ppm)]) => {
            Action::Drift { node: node_of(node)?, ppm: -number::<i32>(ppm)? }
        }
        ("time_out", [node, group], []) => {
            Action::TimeOut { node: node_of(node)?, group: GroupId(number(group)?) }
        }
        ("jump", [node], [("ahead", by)]) => {
            Action::Jump { node: node_of(node)?, by: duration(by)?.0.cast_signed() }
        }
        ("jump", [node], [("back", by)]) => {
            let by = duration(by)?.0.cast_signed();
            Action::Jump { node: node_of(node)?, by: by.saturating_neg() }
        }
        _ => return refuse(format!("{name} is not a command, or its arguments are wrong")),
    })
}

impl SimConfig {
    /// The configuration as pairs. The network and the workload are left out if they have their defaults.
    #[must_use]
    pub fn pairs(&self) -> Vec<String> {
        let defaults = Self::default();
        let mut pairs = alloc::vec![format!("nodes={}", self.nodes), format!("seed={}", self.seed)];
        pairs.push(format!("partitions={}", self.partitions));
        pairs.push(format!("shards={}", self.shards));
        pairs.push(format!("sync={}", self.sync));
        if self.network != defaults.network {
            pairs.extend(network_pairs(&self.network));
        }
        if self.workload != defaults.workload {
            pairs.extend(workload_pairs(&self.workload));
        }
        pairs.extend(setting_pairs(&self.settings));
        pairs
    }

    /// Applies pairs to the configuration.
    ///
    /// # Errors
    ///
    /// If a name is unknown, or a value cannot be parsed.
    pub fn with_pairs(mut self, pairs: &Pairs<'_>) -> Result<Self, ActionRefused> {
        for &(name, value) in pairs {
            match name {
                "nodes" => self.nodes = number(value)?,
                "seed" => self.seed = number(value)?,
                "partitions" => self.partitions = number(value)?,
                "shards" => self.shards = number(value)?,
                "sync" => self.sync = duration(value)?,
                "clients" | "per_second" | "keys" | "writes" | "quorum" | "strong" => {
                    change_workload(&mut self.workload, name, value)?;
                }
                "latency" | "lose" | "late" | "times" | "twice" | "overtake" => {
                    change_network(&mut self.network, name, value)?;
                }
                // Any other name must be that of a setting of the cluster, such as `replicas`.
                _ => self.settings.extend(settings_of(&[(name, value)])?),
            }
        }
        Ok(self)
    }
}

// Pairs: each function that writes them is followed by the one that reads them.

/// The settings of a network as pairs. The share `late` of the messages takes up to `times` as long as the others, the
/// share `twice` is duplicated, and the share `overtake` may be reordered.
fn network_pairs(network: &NetworkConfig) -> Vec<String> {
    let mut pairs = link_pairs(&network.link());
    let NetworkConfig { stragglers, straggle, duplication, reordering, .. } = network;
    pairs.push(format!("late={}", share_text(*stragglers)));
    pairs.push(format!("times={straggle}"));
    pairs.push(format!("twice={}", share_text(*duplication)));
    pairs.push(format!("overtake={}", share_text(*reordering)));
    pairs
}

/// Applies one pair to the settings of the network.
fn change_network(
    network: &mut NetworkConfig,
    name: &str,
    value: &str,
) -> Result<(), ActionRefused> {
    match name {
        "late" => network.stragglers = share_of(value)?,
        "times" => network.straggle = number(value)?,
        "twice" => network.duplication = share_of(value)?,
        "overtake" => network.reordering = share_of(value)?,
        // The remaining settings are those that a single link has too.
        _ => {
            let mut link = network.link();
            change_link(&mut link, name, value)?;
            let LinkConfig { latency_min, latency_max, loss } = link;
            *network = NetworkConfig { latency_min, latency_max, loss, ..*network };
        }
    }
    Ok(())
}

/// The settings of a link as pairs. A latency is one value or a range, as in `2ms..10ms`.
fn link_pairs(link: &LinkConfig) -> Vec<String> {
    let LinkConfig { latency_min, latency_max, loss } = *link;
    let latency = if latency_min == latency_max {
        latency_min.to_string()
    } else {
        format!("{latency_min}..{latency_max}")
    };
    alloc::vec![format!("latency={latency}"), format!("lose={}", share_text(loss))]
}

fn change_link(link: &mut LinkConfig, name: &str, value: &str) -> Result<(), ActionRefused> {
    match name {
        "latency" => {
            let (min, max) = value.split_once("..").unwrap_or((value, value));
            link.latency_min = duration(min)?;
            link.latency_max = duration(max)?;
        }
        "lose" => link.loss = share_of(value)?,
        _ => return refuse(format!("a link has no setting {name}")),
    }
    Ok(())
}

fn workload_pairs(workload: &Workload) -> Vec<String> {
    let Workload { clients, per_second, keys, writes, quorum, strong } = workload;
    alloc::vec![
        format!("clients={clients}"),
        format!("per_second={per_second}"),
        format!("keys={keys}"),
        format!("writes={}", share_text(*writes)),
        format!("quorum={quorum}"),
        format!("strong={}", share_text(*strong)),
    ]
}

fn change_workload(workload: &mut Workload, name: &str, value: &str) -> Result<(), ActionRefused> {
    match name {
        "clients" => workload.clients = number(value)?,
        "per_second" => workload.per_second = number(value)?,
        "keys" => workload.keys = number(value)?,
        "writes" => workload.writes = share_of(value)?,
        "quorum" => workload.quorum = number(value)?,
        "strong" => workload.strong = share_of(value)?,
        _ => return refuse(format!("a workload has no setting {name}")),
    }
    Ok(())
}

fn setting_pairs(changes: &[(Setting, u64)]) -> Vec<String> {
    let pair = |(setting, value): &(Setting, u64)| format!("{}={value}", setting.spec().name);
    changes.iter().map(pair).collect()
}

/// Looks up settings by their names and parses their values.
///
/// # Errors
///
/// If a setting is unknown, or a value is not a number. Ranges are not checked.
pub fn settings_of(pairs: &Pairs<'_>) -> Result<Vec<(Setting, u64)>, ActionRefused> {
    let change = |(name, value): &(&str, &str)| match Setting::of_name(name) {
        Some(setting) => Ok((setting, number(value)?)),
        None => refuse(format!("there is no setting {name}")),
    };
    pairs.iter().map(change).collect()
}

// Single values: nodes, sides of a partition, numbers, durations and shares.

/// The name of a node in scripts.
#[must_use]
pub fn name(node: u16) -> String {
    format!("n{}", u32::from(node) + 1)
}

/// Parses the name of a node, and returns its index.
///
/// # Errors
///
/// Unless the name is `n` and a number from 1 to 65,535.
pub fn node_of(name: &str) -> Result<u16, ActionRefused> {
    // Names count from 1, and indices from 0.
    let number = name.strip_prefix('n').and_then(|digits| digits.parse::<u16>().ok());
    match number.and_then(|number| number.checked_sub(1)) {
        Some(node) => Ok(node),
        None => refuse(format!("{name} is not a node; nodes are named n1, n2, …")),
    }
}

/// The sides of a network partition, such as `n1-n2` and `n3`. `groups` has the group of each node.
fn partition_sides(groups: &[u8]) -> Vec<String> {
    let mut names_by_group = BTreeMap::<u8, Vec<String>>::new();
    for (node, group) in (0..).zip(groups) {
        names_by_group.entry(*group).or_default().push(name(node));
    }
    names_by_group.values().map(|names| names.join("-")).collect()
}

/// Parses the sides of a network partition into the group of each node. The nodes on no side form one more group.
fn groups_of(nodes: u16, sides: &[&str]) -> Result<Vec<u8>, ActionRefused> {
    // Group 0 is for the nodes on no side, so the sides are numbered from 1.
    let mut groups = alloc::vec![0; usize::from(nodes)];
    for (group, side) in (1..).zip(sides) {
        for node in side.split('-') {
            match groups.get_mut(usize::from(node_of(node)?)) {
                Some(group_of_node) => *group_of_node = group,
                None => return refuse(format!("there is no node {node}")),
            }
        }
    }
    Ok(groups)
}

/// Parses a whole number.
///
/// # Errors
///
/// If the text is not a number that fits `T`.
pub fn number<T: core::str::FromStr>(text: &str) -> Result<T, ActionRefused> {
    text.parse().or_else(|_| refuse(format!("{text} is not a number, or out of range")))
}

/// Parses a duration such as `20ms`.
///
/// # Errors
///
/// If the number or the unit is invalid.
pub fn duration(text: &str) -> Result<Micros, ActionRefused> {
    text.parse().or_else(|error| refuse(format!("{text}: {error}")))
}

/// Formats a share: thousandths as a decimal such as 0.05, and others as a fraction.
fn share_text(Ratio { numerator, denominator }: Ratio) -> String {
    match denominator {
        1_000 if numerator % 1_000 == 0 => format!("{}", numerator / 1_000),
        1_000 => {
            let text = format!("{}.{:03}", numerator / 1_000, numerator % 1_000);
            text.trim_end_matches('0').to_string()
        }
        _ => format!("{numerator}/{denominator}"),
    }
}

/// Parses a share, which is a fraction such as `1/3` or a decimal such as `0.05`.
fn share_of(text: &str) -> Result<Ratio, ActionRefused> {
    if let Some((numerator, denominator)) = text.split_once('/') {
        return Ok(Ratio { numerator: number(numerator)?, denominator: number(denominator)? });
    }

    let (whole, decimals) = text.split_once('.').unwrap_or((text, "0"));
    if decimals.len() > 3 {
        return refuse(format!("{text} has more than three decimals"));
    }
    // Zeros are appended up to three digits, so that `0.5` has 500 thousandths.
    let thousandths = number::<u32>(&format!("{decimals:0<3}"))?;
    Ok(Ratio::per_mille(number::<u32>(whole)?.saturating_mul(1_000).saturating_add(thousandths)))
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;
    use kv_core::model::id::Revision;

    use super::*;
    use crate::search::nemesis::Nemesis;
    use crate::search::plan::Plan;
    use crate::testbed::action::{ClientOperation, Verb};
    use kv_core::model::Keyspace;

    #[test]
    #[ignore = "slow"]
    fn actions_of_the_nemesis_are_the_same_after_conversion_to_commands_and_back() {
        let mut kinds = alloc::collections::BTreeSet::new();
        for seed in 0..100 {
            let mut nemesis = Nemesis::new(seed, &Plan { moves: true, ..Plan::default() });
            let config = nemesis.config();
            let pairs = config.pairs();
            let pairs: Vec<_> = pairs.iter().filter_map(|pair| pair.split_once('=')).collect();
            assert_eq!(SimConfig::default().with_pairs(&pairs), Ok(config.clone()));
            let mut world = World::new(config).unwrap();
            for _ in 0..60 {
                nemesis.play_round(&mut world);
            }
            for timed in world.actions() {
                let line = timed.action.command().unwrap();
                let again =
                    Action::parse(&world, &line).unwrap_or_else(|error| panic!("{line}: {error}"));
                assert_eq!(again.command().as_ref(), Some(&line));
                match &timed.action {
                    // The numbers of groups may differ, as long as the groups have the same nodes.
                    Action::Partition { .. } => {}
                    action => assert_eq!(again, *action, "{line}"),
                }
                kinds.insert(String::from(line.split(' ').next().unwrap()));
            }
        }
        assert!(kinds.len() > 18, "{kinds:?}");
    }

    #[test]
    fn other_actions_are_the_same_after_conversion_to_commands_and_back() {
        let world = World::new(SimConfig::default()).unwrap();
        let key = || Bytes::from("a/b-1");
        let value = Bytes::from("v.1");
        let ask = |client, operation| Action::Client { client, node: 1, operation };
        let strong = |verb| ClientOperation::strong(key(), verb);
        let actions = [
            Action::Flip { node: 2, file: FileId::table(7), offset: 9, bit: 3 },
            Action::TakeImage { node: 1 },
            Action::Revert { node: 1, file: None },
            Action::Revert { node: 1, file: Some(FileId::log(2)) },
            Action::Shorten { node: 1, file: FileId::log(2), offset: 9, zeros: false },
            Action::Shorten { node: 1, file: FileId::log(2), offset: 9, zeros: true },
            Action::Misread { node: 0 },
            Action::Kill { node: 0 },
            Action::RefuseDial { node: 0, other: 1 },
            Action::FailWrite { node: 0 },
            Action::LowerLimits(64),
            Action::Memory { mib: 16 },
            Action::Memtable { node: 0, bytes: 600 },
            Action::Mix(Mix { hot_keys: 3, hot_share: Ratio::per_mille(500), removes: false }),
            Action::TimeOut { node: 0, group: GroupId(1) },
            Action::Bugs(bugs::parse(&["3", "70"], &[("filter_bits", "2")]).unwrap()),
            Action::Spoil { node: 1, file: FileId::log(2), offset: 9, how: BadSector::Misplaced },
            Action::Workload(Workload { keys: 3, ..Workload::default() }),
            ask(None, ClientOperation::get(Keyspace::Eventual, key())),
            ask(Some(4), ClientOperation::put(Keyspace::Eventual, key(), value.clone())),
            ask(Some(4), strong(Verb::PutFor(value.clone(), Micros(1_500_000)))),
            ask(None, strong(Verb::PutIf(value.clone(), None))),
            ask(None, strong(Verb::Claim(value.clone(), Micros(1_500_000)))),
            ask(None, strong(Verb::Watch(kv_core::model::id::ShardId(1), Some(Revision(7))))),
            ask(None, strong(Verb::PutIf(value, Some(Revision(7))))),
        ];
        for action in actions {
            assert_eq!(Action::parse(&world, &action.command().unwrap()), Ok(action));
        }
    }

    #[test]
    fn keys_and_values_are_quoted_and_escaped_where_necessary() {
        let world = World::new(SimConfig::default()).unwrap();
        let put = |key: &'static [u8], value: &'static [u8]| {
            let operation = ClientOperation::put(Keyspace::Eventual, key.into(), value.into());
            Action::Client { client: None, node: 0, operation }
        };
        for (value, command) in [
            ("two words", r#"put n1 k "two words""#),
            ("", r#"put n1 k """#),
            ("a=b", r#"put n1 k "a=b""#),
            ("\"quoted\" \\", r#"put n1 k "\"quoted\" \\""#),
            ("\u{1b}[2J\u{202e}\n", r#"put n1 k "\u{1b}[2J\u{202e}\n""#),
        ] {
            let action = put(b"k", value.as_bytes());
            assert_eq!(action.command().as_deref(), Some(command));
            assert_eq!(Action::parse(&world, command), Ok(action));
        }
        assert_eq!(put(b"k", b"\xff").command(), None);
        assert_eq!(put(&[b'k'; 201], b"").command(), None);
        assert!(put(&[b'k'; 201], b"").to_string().len() < 220);

        let binary = put(&[b'k'; 201], b"\xff");
        assert_eq!(Action::parse(&world, &binary.encoded_command()), Ok(binary));
    }

    #[test]
    fn wrong_lines_are_refused_with_a_reason() {
        let world = World::new(SimConfig::default()).unwrap();
        for (line, reason) in [
            ("", "a command begins with its name"),
            ("crash", "crash is not a command, or its arguments are wrong"),
            ("crash 1", "1 is not a node; nodes are named n1, n2, …"),
            ("put n1 \"k", "a quote is not closed"),
            ("encoded ____", "the encoded action is damaged; copy the line again"),
            ("put n1 \"\\u{110000}\" 1", "\\u{110000} is not a character"),
            ("network lose=0.0025", "0.0025 has more than three decimals"),
        ] {
            assert_eq!(Action::parse(&world, line), Err(ActionRefused(reason.into())), "{line}");
        }
    }
}
