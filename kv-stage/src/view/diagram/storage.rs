//! The data for the web page's diagram of one node's store: its log, its memtables and its tables.
//!
//! A figure follows one key, called "the key" here. The diagram shows how a lookup of that key fares in each table:
//! whether the table's range or Bloom filter rules the key out, or the table has to be read.
//!
//! [`storage`] builds the whole diagram. [`storage_outline`] leaves out the entries, and is fast enough for the
//! conditions of scripts. [`whereabouts`] sums the lookup up for the sentence below the figure.

pub mod entries;

use kv_core::model::id::{FileId, FileKind};
use kv_core::storage::Probe;
use kv_sim::config::refuse;
use kv_sim::{Action, ActionRefused};
use serde::Serialize;
use tsify::Tsify;

use self::entries::{Entries, Reader};
use crate::claim::Claim;
use crate::run::RunState;
use crate::run::answer_anomalies::is_read;
use crate::run::faults::{files, written_bytes};
use crate::words::joined;

/// The most bytes of a Bloom filter that are shown. Those of simulated tables are smaller.
const FILTER_BYTES_MAX: usize = 2_048;
/// If a node has more tables than this, only those that a lookup may try are listed with their entries.
const TABLES_LISTED: usize = 6;

/// One node's store.
#[derive(Default, Serialize, Tsify)]
pub struct Storage {
    /// The index of the node.
    pub node: u16,
    /// The value of the key that a lookup finds; empty if there is none.
    pub value: String,
    /// What the node has in memory; `None` while it is down.
    pub memory: Option<Memory>,
    /// The writes in its commit log that are not in a table yet, in the order of their arrival.
    pub log: Entries,
    /// Whether the way of a lookup is shown, because a client has just read the key.
    pub shows_read: bool,
    /// The tables, in the order in which a lookup tries them.
    pub tables: Vec<Table>,
}

/// The memtables.
#[derive(Serialize, Tsify)]
pub struct Memory {
    /// The entries of all memtables, sorted.
    pub entries: Entries,
    /// How full the active memtable is, in percent.
    pub percent_full: u64,
    /// Whether a memtable has the key.
    pub has_key: bool,
    /// The bytes of the log that a power cut could lose.
    pub unsynced_bytes: u64,
}

/// An `SSTable`.
#[derive(Serialize, Tsify)]
pub struct Table {
    #[serde(skip)]
    file: FileId,
    /// The name of its file.
    pub name: String,
    /// The size of the file.
    pub bytes: u64,
    /// The entries, sorted; `None` if this is one of many tables that do not matter to the key.
    pub entries: Option<Entries>,
    /// What a lookup of the key finds here.
    pub lookup: Lookup,
    /// Whether a bit of the file was flipped.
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

/// Says where a node finds the key. `None` if the node is down or finds a tombstone, or if no key is shown.
pub(crate) fn whereabouts(run: &RunState<'_>, node: u16) -> Option<Claim> {
    let Storage { memory, tables, value, .. } = storage_outline(run, node);
    let memory = memory?;
    let tables_with = |lookup| tables.iter().filter(|table| table.lookup == lookup).count() as u64;

    // The newest version is a tombstone if the store has a version of the key, but the lookup yields no value.
    let has_version = memory.has_key || tables_with(Lookup::Found) > 0;
    let finds_tombstone = has_version && value.is_empty();
    if finds_tombstone {
        return None;
    }
    Some(Claim::Lookup {
        node,
        key: run.cluster.setup.keys.first()?.clone(),
        in_memory: memory.has_key,
        found: tables_with(Lookup::Found),
        in_vain: tables_with(Lookup::FalsePositive),
        tables: tables.len() as u64,
    })
}

/// A node's store with its entries.
pub(crate) fn storage(run: &RunState<'_>, node: u16) -> Storage {
    let mut storage = storage_outline(run, node);
    let Some(disk) = run.world.disk(node) else { return storage };

    disk.inspect(|disk| {
        let reader = Reader::new(run.cluster, node, disk);
        storage.log = reader.log();
        if let Some(memory) = &mut storage.memory {
            memory.entries = reader.memtable();
        }

        let has_few_tables = storage.tables.len() <= TABLES_LISTED;
        // In a figure about one server, a single table has room for two columns.
        let is_wide = run.world.nodes() == 1 && storage.tables.len() == 1;
        let rows_max = if is_wide { 2 * reader.rows_max } else { reader.rows_max };

        let files: Vec<FileId> = storage.tables.iter().map(|table| table.file).collect();
        // There is no room for the entries of many tables, so those that a lookup would try are preferred.
        for (place, table) in storage.tables.iter_mut().enumerate() {
            let is_listed = match table.lookup {
                Lookup::Unknown => place < TABLES_LISTED,
                Lookup::OutOfRange => has_few_tables,
                Lookup::RuledOut | Lookup::FalsePositive | Lookup::Found => true,
            };
            if is_listed || table.is_damaged {
                // The tables before this one are newer, and may have replaced its entries.
                table.entries = Some(reader.table(table.file, &files[..place], rows_max));
            }
        }
    });

    // The playground, which shows the whole cluster, always draws the lookup. A figure waits until a client has read.
    let mut answers = run.clients.iter().filter_map(|client| client.answer.as_ref());
    storage.shows_read = run.cluster.is_whole() || answers.any(|answer| is_read(&answer.record));
    storage
}

/// A node's store without its entries, which take much longer to read.
pub(crate) fn storage_outline(run: &RunState<'_>, node: u16) -> Storage {
    let RunState { cluster, world, .. } = *run;
    let Some(disk) = world.disk(node) else { return Storage { node, ..Storage::default() } };
    let Some(running) = world.node(node) else {
        // Of a node that is down, only the files are known. The newest comes first, as in a lookup.
        let no_probe = None;
        let unopened = |file| table(file, written_bytes(disk, file).unwrap_or(0), no_probe);
        let mut tables: Vec<Table> = files(disk, FileKind::Table).map(unopened).collect();
        tables.reverse();
        return Storage { node, tables, ..Storage::default() };
    };

    let store = running.store();
    let key =
        running.inspect().store_key(cluster.setup.keyspace, cluster.key()).unwrap_or_default();
    let view = store.view();
    let memory = Memory {
        entries: Entries::default(),
        percent_full: 100 * view.memtable.bytes / view.memtable.limit_bytes.max(1),
        has_key: store.is_in_memory(&key),
        unsynced_bytes: view.unsynced_bytes,
    };

    let probes = disk.inspect(|disk| store.probe(&key, disk));
    let mut tables = Vec::new();
    for stored in view.levels.iter().flat_map(|level| &level.tables) {
        let probe = probes.iter().find(|probe| probe.file == stored.file);
        let is_damaged = was_flipped(run, node, stored.file);
        tables.push(Table { is_damaged, ..table(stored.file, stored.bytes, probe) });
    }

    let values = cluster.values_of_key(node, cluster.key());
    let value = if values.is_empty() { String::new() } else { joined(values).text };
    Storage { node, value, memory: Some(memory), tables, ..Storage::default() }
}

/// Whether a fault has flipped a bit in this file of a node.
fn was_flipped(run: &RunState<'_>, node: u16, file: FileId) -> bool {
    run.world.actions().iter().any(|timed| match timed.action {
        Action::Flip { node: hit_node, file: hit_file, .. } => hit_node == node && hit_file == file,
        _ => false,
    })
}

/// A table without its entries. The `probe` is the result of looking the key up in it.
fn table(file: FileId, bytes: u64, probe: Option<&Probe>) -> Table {
    let is_set = |probe: &Probe, bit: u64| {
        let mask = 1 << (bit % 8);
        probe.bits.get(bit as usize / 8).is_some_and(|byte| byte & mask != 0)
    };
    let lookup = match probe {
        None => Lookup::Unknown,
        Some(probe) if !probe.in_range => Lookup::OutOfRange,
        Some(probe) if probe.has_key => Lookup::Found,
        // The filter lets a key pass if all bits at the key's positions are set.
        Some(probe) if probe.positions.iter().all(|bit| is_set(probe, *bit)) => {
            Lookup::FalsePositive
        }
        Some(_) => Lookup::RuledOut,
    };

    let (filter, positions) = match probe {
        Some(probe) if probe.bits.len() <= FILTER_BYTES_MAX => {
            (probe.bits.to_vec(), probe.positions.clone())
        }
        _ => (Vec::new(), Vec::new()),
    };
    let name = file.to_string();
    Table { file, name, bytes, entries: None, lookup, is_damaged: false, filter, positions }
}
