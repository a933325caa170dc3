//! The memory and the disk of one node, and the way of a lookup of the key that is shown.

use kv_core::model::id::{FileId, FileKind};
use kv_core::storage::Probe;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused};
use serde::Serialize;
use tsify::Tsify;

use crate::claim::Claim;
use crate::run::Sight;
use crate::run::faults::{files, written_bytes};
use crate::words::joined;

/// The most bytes of a Bloom filter that are shown. Those of simulated tables are smaller.
const FILTER_MAX: usize = 2_048;

/// One node's store.
#[derive(Serialize, Tsify)]
pub struct Storage {
    /// The index of the node.
    pub node: u16,
    /// The value of the key that a lookup finds; empty if there is none.
    pub value: String,
    /// What it has in memory; `None` while it is down.
    pub memory: Option<Memory>,
    /// The name and the bytes of each segment of its commit log.
    pub log: Vec<(String, u64)>,
    /// Its tables, in the order in which a lookup tries them.
    pub tables: Vec<Table>,
}

/// The memtables.
#[derive(Serialize, Tsify)]
pub struct Memory {
    /// The number of versions in the active one.
    pub versions: u64,
    /// Its size in bytes, and the size at which it is flushed.
    pub bytes: (u64, u64),
    /// How many full ones wait for a flush.
    pub waiting: u64,
    /// Whether one of them has the key.
    pub has_key: bool,
    /// The bytes of the log that a power cut could lose.
    pub unsynced_bytes: u64,
    /// The number of flushes and of compactions in this step.
    pub jobs: (u64, u64),
}

/// An `SSTable`.
#[derive(Serialize, Tsify)]
pub struct Table {
    /// The name of its file.
    pub name: String,
    /// Its size.
    pub bytes: u64,
    /// Its level; `None` while the node is down.
    pub level: Option<usize>,
    /// What a lookup of the key finds here.
    pub lookup: Lookup,
    /// Whether it has a version of the key that a newer one hides.
    pub is_hidden: bool,
    /// Whether a bit of it was flipped.
    pub is_damaged: bool,
    /// The bits of its Bloom filter, the lowest bit of each byte first.
    pub filter: Vec<u8>,
    /// The positions of the bits that the key sets.
    pub positions: Vec<u64>,
}

/// What a lookup finds in one table.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Tsify)]
#[serde(rename_all = "snake_case")]
pub enum Lookup {
    /// Nothing is known, because the node is down or cannot read the table.
    Unknown,
    /// The key is outside of the table's range.
    OutOfRange,
    /// The Bloom filter rules the key out.
    RuledOut,
    /// The filter lets the key pass, but the table does not have it.
    FalsePositive,
    /// The table has a version of the key.
    Found,
}

impl Lookup {
    pub(crate) fn parse(name: &str) -> Result<Self, ActionRefused> {
        match name {
            "found" => Ok(Self::Found),
            "ruled_out" => Ok(Self::RuledOut),
            "false_positive" => Ok(Self::FalsePositive),
            _ => refuse(format!("a lookup is found, ruled_out or false_positive, not {name}")),
        }
    }
}

/// Where a running node has the key that is shown.
pub(crate) fn whereabouts(sight: &Sight<'_>, node: u16) -> Option<Claim> {
    let Storage { memory, tables, .. } = storage(sight, node);
    let number = |lookup| tables.iter().filter(|it| it.lookup == lookup).count() as u64;
    Some(Claim::Lookup {
        node,
        key: sight.cluster.setup.keys.first()?.clone(),
        in_memory: memory?.has_key,
        found: number(Lookup::Found),
        in_vain: number(Lookup::FalsePositive),
        tables: tables.len() as u64,
    })
}

pub(crate) fn storage(sight: &Sight<'_>, node: u16) -> Storage {
    let Sight { cluster, world, meter, .. } = *sight;
    let Some(disk) = world.disk(node) else {
        return Storage {
            node,
            value: String::new(),
            memory: None,
            log: Vec::new(),
            tables: Vec::new(),
        };
    };
    let sized = |file: FileId| (file.to_string(), written_bytes(disk, file).unwrap_or(0));
    let log = files(disk, FileKind::Log).map(sized).filter(|(_, bytes)| *bytes > 0).collect();
    let Some(running) = world.node(node) else {
        let tables = files(disk, FileKind::Table).map(|file| table(sized(file), None, None));
        let mut tables: Vec<_> = tables.collect();
        tables.reverse();
        return Storage { node, value: String::new(), memory: None, log, tables };
    };
    let store = running.store();
    let key =
        running.inspect().store_key(cluster.setup.keyspace, cluster.key()).unwrap_or_default();
    let (view, probes) = (store.view(), disk.inspect(|disk| store.probe(&key, disk)));
    let levels = view.levels.iter().enumerate();
    let tables = levels.flat_map(|(level, it)| it.tables.iter().map(move |table| (level, table)));
    let memory = Memory {
        versions: view.memtable.versions,
        bytes: (view.memtable.bytes, view.memtable.limit_bytes),
        waiting: view.memtable.waiting,
        has_key: store.is_in_memory(&key),
        unsynced_bytes: view.unsynced_bytes,
        jobs: (meter.events_of(node, "flushed"), meter.events_of(node, "compacted")),
    };
    let tables = tables.map(|(level, view)| {
        let probe = probes.iter().find(|it| it.file == view.file);
        let hits = |it: &Action| matches!(*it, Action::Flip { node: at, file, .. } if (at, file) == (node, view.file));
        let is_damaged = world.actions().iter().any(|it| hits(&it.action));
        Table { is_damaged, ..table((view.file.to_string(), view.bytes), Some(level), probe) }
    });
    let mut tables: Vec<Table> = tables.collect();
    let with_key = tables.iter_mut().filter(|it| it.lookup == Lookup::Found);
    with_key.skip(usize::from(!memory.has_key)).for_each(|it| it.is_hidden = true);
    let values = cluster.copy(node, cluster.key());
    let value = if values.is_empty() { String::new() } else { joined(values).text };
    Storage { node, value, memory: Some(memory), log, tables }
}

fn table((name, bytes): (String, u64), level: Option<usize>, probe: Option<&Probe>) -> Table {
    let is_set = |probe: &Probe, bit: u64| {
        probe.bits.get(bit as usize / 8).is_some_and(|byte| byte >> (bit % 8) & 1 == 1)
    };
    let lookup = match probe {
        None => Lookup::Unknown,
        Some(probe) if !probe.in_range => Lookup::OutOfRange,
        Some(probe) if probe.has_key => Lookup::Found,
        Some(probe) if probe.positions.iter().all(|bit| is_set(probe, *bit)) => {
            Lookup::FalsePositive
        }
        Some(_) => Lookup::RuledOut,
    };
    let probe = probe.filter(|probe| probe.bits.len() <= FILTER_MAX);
    let (filter, positions) =
        probe.map(|it| (it.bits.to_vec(), it.positions.clone())).unwrap_or_default();
    Table { name, bytes, level, lookup, is_hidden: false, is_damaged: false, filter, positions }
}
