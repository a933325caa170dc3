//! Lists the entries of a node's commit log, memtable and tables for the web page's diagram of its store. Keys and
//! values are decoded, so that they read as a client wrote them.
//!
//! Each list is a column with room for a few rows. The log shows its latest entries. A memtable or table shows those
//! around the *followed* key, the one that the figure is about. A [`Window`] selects them.
//!
//! A store also has the node's own records, such as its members and its Raft logs. Those are left out, and so are the
//! keys of other keyspaces than the one that is shown.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;

use kv_core::model::Keyspace;
use kv_core::model::causality::Version;
use kv_core::model::id::{FileId, ShardId};
use kv_core::model::version::Object;
use kv_core::node::Node;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::storage::{Change, Unreadable, inspect};
use kv_core::{causal, eventual, format, strong};
use serde::Serialize;
use tsify::Tsify;

use crate::run::Cluster;
use crate::words::text;

/// The most entries that fit into one column.
const ROWS: usize = 7;
/// The most entries of a column in the playground, whose panel is low.
const PLAYGROUND_ROWS: usize = 3;

/// Neighbouring entries of a log, a memtable or a table.
#[derive(Default, Serialize, Tsify)]
pub struct Entries {
    /// The latest entries of a log, and otherwise those around the key that is shown.
    pub rows: Vec<Entry>,
    /// Whether entries before them are left out.
    pub has_earlier: bool,
    /// Whether entries after them are left out.
    pub has_later: bool,
}

/// One version of a key.
#[derive(Serialize, Tsify)]
pub struct Entry {
    /// The key, as its client wrote it.
    pub key: String,
    /// The value; `None` for a tombstone.
    pub value: Option<String>,
    /// Whether the node has a newer version.
    pub is_replaced: bool,
    /// Whether this is the key that is shown.
    pub is_followed: bool,
}

/// A version as the store has it. Only those that are listed are decoded.
struct Stored {
    key: Vec<u8>,
    /// `None` if the store has removed the key.
    value: Option<Vec<u8>>,
}

/// Reads one node's store without changing it.
pub(super) struct Reader<'a> {
    cluster: &'a Cluster,
    disk: &'a MemoryDisk,
    /// `None` while the node is down.
    running: Option<&'a Node>,
    /// The followed key, as the store has it; empty while the node is down.
    followed: Vec<u8>,
    /// The writes of clients that are not in a table yet, oldest first.
    logged: Vec<Stored>,
    /// The most entries that fit into one column.
    pub(super) rows_max: usize,
}

impl<'a> Reader<'a> {
    pub(super) fn new(cluster: &'a Cluster, node: u16, disk: &'a MemoryDisk) -> Self {
        let keyspace = cluster.setup.keyspace;
        let running = cluster.world.node(node);
        let followed = running.and_then(|node| node.inspect().store_key(keyspace, cluster.key()));

        let mut logged = Vec::new();
        // A log that cannot be read has no entries to show.
        let _ = inspect::dump_log(disk, &mut |entry: Result<inspect::Entry<'_>, Unreadable>| {
            logged.extend(client_version(keyspace, entry));
            ControlFlow::Continue(())
        });

        let rows_max = if cluster.is_whole() { PLAYGROUND_ROWS } else { ROWS };
        Self { cluster, disk, running, followed: followed.unwrap_or_default(), logged, rows_max }
    }

    /// Lists the latest entries of the log, oldest first. They are collected from the newest backwards.
    pub(super) fn log(&self) -> Entries {
        let mut rows: Vec<Entry> = Vec::new();
        let mut has_earlier = false;

        for stored in self.logged.iter().rev() {
            let mut entry = self.decode(stored);
            // `rows` has the newest first, so `rfind` returns the version that directly follows this one.
            let newer = rows.iter().rfind(|newer| newer.key == entry.key);
            // A delete is logged again when the node allows its store to forget the key. One row stands for both.
            let is_repeated_delete =
                entry.value.is_none() && newer.is_some_and(|newer| newer.value.is_none());
            if is_repeated_delete {
                continue;
            }
            if rows.len() == self.rows_max {
                has_earlier = true;
                break;
            }
            entry.is_replaced = newer.is_some();
            rows.push(entry);
        }

        rows.reverse();
        Entries { rows, has_earlier, has_later: false }
    }

    /// Lists the memtables; empty while the node is down.
    pub(super) fn memtable(&self) -> Entries {
        let Some(running) = self.running else { return Entries::default() };
        let keyspace = self.cluster.setup.keyspace;
        let store = running.store();

        // A memtable cannot be listed, so it is asked for each key that it may have: the keys in the commit log. Strong
        // keys reach it from their Raft log instead, so all known strong keys are tried too.
        let mut keys: Vec<Vec<u8>> = self.logged.iter().map(|stored| stored.key.clone()).collect();
        if keyspace == Keyspace::Strong {
            let known = self.cluster.known_keys(keyspace);
            keys.extend(known.iter().filter_map(|key| running.inspect().store_key(keyspace, key)));
        }

        let mut sorted = BTreeMap::new();
        for key in keys.into_iter().filter(|key| store.is_in_memory(key)) {
            let value = store.peek(&key, self.disk).ok().flatten();
            sorted.insert(key, value.map(|value| value.to_vec()));
        }

        let mut window = Window::around(&self.followed, self.rows_max);
        for (key, value) in sorted {
            if window.add(Stored { key, value }).is_break() {
                break;
            }
        }

        // No version is newer than one in memory.
        self.list(&window, |_| false)
    }

    /// Lists a table. An entry counts as replaced if its key is also in memory, or in one of the `newer` tables.
    pub(super) fn table(&self, file: FileId, newer: &[FileId], rows_max: usize) -> Entries {
        let keyspace = self.cluster.setup.keyspace;
        let mut window = Window::around(&self.followed, rows_max);
        let mut visit =
            |entry: Result<inspect::Entry<'_>, Unreadable>| match client_version(keyspace, entry) {
                Some(stored) => window.add(stored),
                None => ControlFlow::Continue(()),
            };
        // The result only says whether the visit stopped early. Entries that cannot be read are left out.
        let _ = inspect::dump_table(file, self.disk, &mut visit);

        let has_newer = |key: &[u8]| {
            // A node that is down cannot look keys up.
            let Some(store) = self.running.map(Node::store) else { return false };
            if store.is_in_memory(key) {
                return true;
            }
            let probes = store.probe(key, self.disk);
            probes.iter().any(|probe| probe.has_key && newer.contains(&probe.file))
        };
        self.list(&window, has_newer)
    }

    /// Decodes the entries of a window. `has_newer` says whether a key has a newer version elsewhere.
    fn list(&self, window: &Window<'_>, has_newer: impl Fn(&[u8]) -> bool) -> Entries {
        let mut rows = Vec::new();
        let mut previous_key = None;

        for stored in &window.rows {
            // A table may have several versions of a key in a row, the newest first, if a snapshot needs older ones.
            let is_replaced = previous_key == Some(&stored.key) || has_newer(&stored.key);
            rows.push(Entry { is_replaced, ..self.decode(stored) });
            previous_key = Some(&stored.key);
        }

        // The store sorts by partition first. The page does not show partitions, so that order would look random.
        rows.sort_by_key(|entry| entry.key.clone());
        Entries { rows, has_earlier: window.has_earlier, has_later: window.has_later }
    }

    fn decode(&self, stored: &Stored) -> Entry {
        let keyspace = self.cluster.setup.keyspace;
        let key = client_key(keyspace, &stored.key).unwrap_or_default();
        Entry {
            key: text(key),
            value: client_value(keyspace, stored),
            is_replaced: false,
            is_followed: key == self.cluster.key(),
        }
    }
}

/// Takes sorted entries, and keeps the few that surround the key `middle`, or the place where it would be.
struct Window<'a> {
    middle: &'a [u8],
    rows_max: usize,
    rows: VecDeque<Stored>,
    has_earlier: bool,
    has_later: bool,
}

impl<'a> Window<'a> {
    fn around(middle: &'a [u8], rows_max: usize) -> Self {
        Self { middle, rows_max, rows: VecDeque::new(), has_earlier: false, has_later: false }
    }

    /// Adds the next entry, and drops the first one if the window is full. Returns `Break` instead once the key of the
    /// middle row is at least `middle`: the window is then centred, and takes no more entries.
    fn add(&mut self, stored: Stored) -> ControlFlow<()> {
        if self.rows.len() == self.rows_max {
            let is_centred = self.rows[self.rows_max / 2].key.as_slice() >= self.middle;
            if is_centred {
                self.has_later = true;
                return ControlFlow::Break(());
            }
            self.rows.pop_front();
            self.has_earlier = true;
        }
        self.rows.push_back(stored);
        ControlFlow::Continue(())
    }
}

/// The version in an entry of a file, if that is readable and concerns a client's key in this keyspace.
fn client_version(
    keyspace: Keyspace,
    entry: Result<inspect::Entry<'_>, Unreadable>,
) -> Option<Stored> {
    let (key, value) = match entry.ok()?.change {
        Change::Put { key, value } => (key, Some(value)),
        Change::Remove { key } => (key, None),
        Change::RemoveRange { .. } => return None,
    };

    // The node's own keys, and those of other keyspaces, are not shown.
    let is_shown = client_key(keyspace, key).is_some();
    if !is_shown {
        return None;
    }
    Some(Stored { key: key.to_vec(), value: value.map(<[u8]>::to_vec) })
}

/// The client's key within a key of the store. `None` unless it belongs to this keyspace.
fn client_key(keyspace: Keyspace, store_key: &[u8]) -> Option<&[u8]> {
    match keyspace {
        Keyspace::Eventual => eventual::parse_object_key(store_key).map(|(_, key)| key),
        Keyspace::Causal => causal::stored::parse_key(store_key).map(|(_, key)| key),
        Keyspace::Strong => {
            // The key begins with a prefix that depends on its shard, whose number follows the first byte.
            let shard = u32::from_be_bytes(*store_key.get(1..)?.first_chunk()?);
            let prefix = strong::data_key(ShardId(shard), &[]);
            store_key.strip_prefix(&prefix[..])
        }
    }
}

/// The value as a client would read it. `None` for a tombstone.
fn client_value(keyspace: Keyspace, stored: &Stored) -> Option<String> {
    let bytes = stored.value.as_deref()?;
    match keyspace {
        Keyspace::Eventual => {
            let object: Object = format::decode(bytes).ok()?;
            let siblings = object.siblings().filter_map(|(_, sibling)| sibling.value.as_deref());
            let values: Vec<String> = siblings.map(value_text).collect();
            if values.is_empty() { None } else { Some(values.join(" + ")) }
        }
        Keyspace::Causal => format::decode::<Version>(bytes).ok()?.value.as_deref().map(value_text),
        Keyspace::Strong => Some(match strong::value_of(&stored.key, bytes)? {
            strong::ShownValue::Inline(value) => value_text(value),
            strong::ShownValue::Large(bytes) => format!("{bytes} B"),
        }),
    }
}

/// A value as text. A long value is described by its size instead.
fn value_text(value: &[u8]) -> String {
    const READABLE_BYTES: usize = 100;

    if value.len() > READABLE_BYTES { format!("{} B", value.len()) } else { text(value) }
}
