//! Tracks the copies of all keys in the keyspace that the playground shows, for the numbers on its nodes and charts.
//!
//! An owner *lacks* a write from the moment when a client gets the confirmation until the owner's copy has that write.
//! If this takes clearly longer than a message does, the owner is *behind*. The inventory counts for each node how many
//! keys it stores, and for how many it is behind.
//!
//! [`Inventory::renew`] runs about once per simulated second. Reading all copies each time would be too slow. So a copy
//! is read only after its key was written or has got other owners, and only until it is up to date. A node without
//! power keeps the numbers that it had.
//!
//! The *reader* is the person who uses the playground.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::id::{Epoch, PartitionId};
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::{Micros, Mono};
use kv_sim::{Action, OperationRecord, Verb, World};

use super::answer_anomalies::misses;
use super::cluster::Cluster;

/// How much longer than the slowest message a write may take to reach an owner, before that owner is behind.
const GRACE: Micros = Micros::from_millis(300);

#[derive(Clone, Default)]
pub(crate) struct Inventory {
    /// What is known about each key of the keyspace that is shown. Clones of the inventory share an entry until one of
    /// them changes it.
    entries: BTreeMap<Bytes, Rc<Entry>>,
    /// The writes that were confirmed up to this time are in the entries.
    renewed_at: Mono,
    /// The epoch of the layout from which the entries have their owners.
    epoch: Epoch,
    /// The counts of each node, by its index.
    counts_by_node: Vec<KeyCounts>,
    /// The latest write of each key in any keyspace. When the reader turns to another keyspace, `entries` is rebuilt
    /// from these writes, because the simulator forgets old operations.
    latest_writes: BTreeMap<(Keyspace, Bytes), Rc<OperationRecord>>,
}

/// The keys of one node.
#[derive(Clone, Copy, Default)]
pub(crate) struct KeyCounts {
    /// The number of keys for which the node has a value.
    pub(crate) keys: u64,
    /// The number of keys for which the node is behind.
    pub(crate) behind: u64,
}

/// The sums over all keys.
#[derive(Default)]
pub(crate) struct Summary {
    pub(crate) keys: u64,
    /// The keys for which some owner is behind.
    pub(crate) keys_behind: u64,
    /// The age of the oldest write that an owner lacks.
    pub(crate) lag: Micros,
    pub(crate) keys_with_siblings: u64,
}

/// What is known about the copies of a key.
#[derive(Clone)]
struct Entry {
    /// The latest confirmed write of the key, or else the first one that has failed.
    latest: Rc<OperationRecord>,
    /// Whether the key may appear or vanish without another confirmed write, so that each renewal must read its copies.
    ///
    /// A failed put of a new key and a failed delete put the key in doubt, because they may still take effect. So does
    /// a value that expires.
    is_in_doubt: bool,
    owners: Vec<u16>,
    missing_writes: Vec<MissingWrite>,
    /// The nodes that have a value, which may be old.
    stored_on: Vec<u16>,
    /// The number of values of an eventual key, in the copy that was read last.
    siblings: u64,
}

/// An owner that is not known to have the latest write of a key.
#[derive(Clone)]
struct MissingWrite {
    node: u16,
    /// The first write that the owner may lack.
    write: Rc<OperationRecord>,
    /// The time from which the owner should have had that write.
    since: Mono,
}

impl Inventory {
    /// Must be called before each action. Before a crash, this reads the copies while that is still possible. Before a
    /// wipe, it forgets the copies on that disk.
    pub(crate) fn before_action(&mut self, cluster: &Cluster, action: &Action) {
        if matches!(action, Action::Crash { .. } | Action::Kill { .. }) {
            self.renew(cluster);
        }

        let Action::Wipe { node } = *action else { return };
        for entry in self.entries.values_mut() {
            Rc::make_mut(entry).wipe(node, cluster.world.now());
        }
        if let Some(counts) = self.counts_by_node.get_mut(usize::from(node)) {
            counts.keys = 0;
        }
    }

    /// Takes in the latest writes, and reads the copies that may have changed. Only a figure that shows the whole
    /// cluster, as the playground does, needs an inventory.
    pub(crate) fn renew(&mut self, cluster: &Cluster) {
        if !cluster.is_whole() {
            return;
        }

        self.update_owners(cluster);
        self.add_ended_writes(cluster);

        for (key, entry) in &mut self.entries {
            if entry.may_change(&cluster.world) {
                Rc::make_mut(entry).read_copies(&cluster.world, key);
            }
        }
        self.recount_keys(cluster);
    }

    /// Begins again with the keys of the keyspace that is now shown.
    pub(crate) fn follow_keyspace(&mut self, cluster: &Cluster) {
        self.entries.clear();
        self.counts_by_node.clear();

        let writes: Vec<Rc<OperationRecord>> = self.latest_writes.values().cloned().collect();
        for write in writes {
            self.add(cluster, write);
        }
        self.renew(cluster);
    }

    pub(crate) fn key_counts(&self, node: u16) -> KeyCounts {
        self.counts_by_node.get(usize::from(node)).copied().unwrap_or_default()
    }

    pub(crate) fn summary(&self, world: &World) -> Summary {
        let mut summary = Summary::default();
        for entry in self.entries.values() {
            if entry.has_value() {
                summary.keys += 1;
            }
            if entry.siblings > 1 {
                summary.keys_with_siblings += 1;
            }

            let oldest_missing = entry.missing_writes.iter().map(|missing| missing.since).min();
            if let Some(since) = oldest_missing {
                let lag = self.renewed_at - since;
                summary.lag = summary.lag.max(lag);
                if lag > allowed_lag(world) {
                    summary.keys_behind += 1;
                }
            }
        }
        summary
    }

    /// The keys that have a value on some node.
    pub(crate) fn keys(&self) -> impl Iterator<Item = &Bytes> {
        self.entries.iter().filter(|(_, entry)| entry.has_value()).map(|(key, _)| key)
    }

    /// Whether a read has missed the latest write of its key, even a write that the simulator has since forgotten.
    pub(crate) fn is_missed_by(&self, world: &World, read: &OperationRecord) -> bool {
        let entry = self.entries.get(read.operation.key());
        entry.is_some_and(|entry| misses(world, read, &entry.latest))
    }

    /// Updates the owners of all keys if the layout has changed.
    fn update_owners(&mut self, cluster: &Cluster) {
        let Some(layout) = cluster.layout() else { return };
        if layout.epoch == self.epoch {
            return;
        }
        self.epoch = layout.epoch;

        for (key, entry) in &mut self.entries {
            let owners = cluster.owners_of(key);
            if owners != entry.owners {
                Rc::make_mut(entry).change_owners(owners, cluster.world.now());
            }
        }
    }

    /// Takes in the writes that have ended since the last call.
    fn add_ended_writes(&mut self, cluster: &Cluster) {
        let previous_renewal = self.renewed_at;
        self.renewed_at = cluster.world.now();

        for record in cluster.world.operations() {
            let Some((ended, outcome)) = &record.outcome else { continue };
            // A write that has failed may have reached some copies all the same.
            let has_failed = is_lasting_write(record) && outcome.is_err();
            let may_have_changed =
                confirmed_at(record).is_some() || has_failed || is_expiring_put(record);
            if *ended <= previous_renewal || !may_have_changed {
                continue;
            }

            let write = Rc::new(record.clone());
            let full_key = (record.operation.keyspace(), record.operation.key().clone());
            self.latest_writes.insert(full_key, write.clone());
            self.add(cluster, write);
        }
    }

    /// Takes in a write that has ended, if its keyspace is shown.
    fn add(&mut self, cluster: &Cluster, write: Rc<OperationRecord>) {
        if write.operation.keyspace() != cluster.setup.keyspace {
            return;
        }

        let entry = self.entry_for(cluster, &write);
        match confirmed_at(&write) {
            Some(confirmed) => entry.add_write(write, confirmed),
            None if is_expiring_put(&write) => entry.is_in_doubt = true,
            None => entry.add_failed_write(&write),
        }
    }

    fn entry_for(&mut self, cluster: &Cluster, write: &OperationRecord) -> &mut Entry {
        let key = write.operation.key();
        let entry = self.entries.entry(key.clone()).or_insert_with(|| {
            let owners = cluster.owners_of(key);
            Rc::new(Entry::new(Rc::new(write.clone()), owners))
        });
        Rc::make_mut(entry)
    }

    /// Computes the counts of each node from the entries.
    fn recount_keys(&mut self, cluster: &Cluster) {
        let mut counts_by_node = vec![KeyCounts::default(); cluster.nodes().len()];
        let allowed_lag = allowed_lag(&cluster.world);
        for entry in self.entries.values() {
            for node in &entry.stored_on {
                counts_by_node[usize::from(*node)].keys += 1;
            }
            for missing in &entry.missing_writes {
                if self.renewed_at - missing.since > allowed_lag {
                    counts_by_node[usize::from(missing.node)].behind += 1;
                }
            }
        }

        // For `eventual`, a node's own count is better. It includes the keys that the node holds for others, and those
        // of partitions that are still arriving.
        if cluster.setup.keyspace == Keyspace::Eventual {
            for node in cluster.nodes() {
                let is_up = cluster.world.is_up(node);
                let keys =
                    if is_up { eventual_keys(cluster, node) } else { self.key_counts(node).keys };
                counts_by_node[usize::from(node)].keys = keys;
            }
        }
        self.counts_by_node = counts_by_node;
    }
}

impl Entry {
    fn new(latest: Rc<OperationRecord>, owners: Vec<u16>) -> Self {
        Self {
            latest,
            is_in_doubt: false,
            owners,
            missing_writes: Vec::new(),
            stored_on: Vec::new(),
            siblings: 0,
        }
    }

    fn has_value(&self) -> bool {
        !self.stored_on.is_empty()
    }

    /// Notes a confirmed write. Each owner is taken to lack the write until its copy has been read.
    fn add_write(&mut self, write: Rc<OperationRecord>, confirmed: Mono) {
        self.latest = write;
        self.is_in_doubt = false;
        for node in self.owners.clone() {
            self.add_missing_write(node, confirmed);
        }
    }

    /// Notes a write that may or may not have taken effect. A put over an existing value leaves the counts of keys as
    /// they are either way, so only other writes put the key in doubt.
    fn add_failed_write(&mut self, write: &OperationRecord) {
        let is_delete = *write.operation.verb() == Verb::Delete;
        if is_delete || !self.has_value() {
            self.is_in_doubt = true;
        }
    }

    /// Notes that a node lacks the latest write, if that write was confirmed. If the node already lacks an earlier one,
    /// its lag goes on counting from that one.
    fn add_missing_write(&mut self, node: u16, since: Mono) {
        let is_confirmed = confirmed_at(&self.latest).is_some();
        if is_confirmed && self.missing_writes.iter().all(|missing| missing.node != node) {
            self.missing_writes.push(MissingWrite { node, write: self.latest.clone(), since });
        }
    }

    fn change_owners(&mut self, owners: Vec<u16>, now: Mono) {
        self.missing_writes.retain(|missing| owners.contains(&missing.node));
        for node in &owners {
            if !self.owners.contains(node) {
                self.add_missing_write(*node, now);
            }
        }
        self.owners = owners;
    }

    fn wipe(&mut self, node: u16, now: Mono) {
        self.stored_on.retain(|other| *other != node);
        if self.owners.contains(&node) {
            self.add_missing_write(node, now);
        }
    }

    /// The running nodes whose copies may have changed. These are the owners that lack a write, all owners if the key
    /// is in doubt, and former owners that still have a value, which they may drop.
    fn nodes_to_read(&self, world: &World) -> impl Iterator<Item = u16> {
        let may_get_write = |node: &u16| {
            self.is_in_doubt || self.missing_writes.iter().any(|missing| missing.node == *node)
        };
        let current = self.owners.iter().copied().filter(may_get_write);
        let former = self.stored_on.iter().copied().filter(|node| !self.owners.contains(node));
        current.chain(former).filter(|node| world.is_up(*node))
    }

    fn may_change(&self, world: &World) -> bool {
        self.nodes_to_read(world).next().is_some()
    }

    /// Reads the copies that may have changed, and updates which writes the owners still lack.
    fn read_copies(&mut self, world: &World, key: &[u8]) {
        let nodes: Vec<u16> = self.nodes_to_read(world).collect();
        for node in nodes {
            self.stored_on.retain(|other| *other != node);
            let has_value = self.read_copy(world, node, key);
            if has_value {
                self.stored_on.push(node);
            }
        }

        let latest = &self.latest;
        self.missing_writes.retain(|missing| !has_write(world, missing.node, latest));

        // Under steady writes, an owner may always lack the very latest one, although it keeps up. For example, it
        // lacked write 1 at the last reading, and now has write 1 but lacks write 2. Its lag then counts from write 2.
        for missing in &mut self.missing_writes {
            let is_earlier_write = !Rc::ptr_eq(&missing.write, latest);
            if is_earlier_write && has_write(world, missing.node, &missing.write) {
                missing.write = latest.clone();
                missing.since = confirmed_at(latest).unwrap_or(missing.since);
            }
        }
    }

    /// Returns whether the copy has a value. For an eventual key, also updates `siblings`.
    fn read_copy(&mut self, world: &World, node: u16, key: &[u8]) -> bool {
        match self.latest.operation.keyspace() {
            Keyspace::Eventual => {
                let Some(object) = world.object(node, key) else { return false };
                self.siblings = object.live().count() as u64;
                object.is_live()
            }
            Keyspace::Causal => world.causal_value(node, key).is_some(),
            Keyspace::Strong => world.strong_value(node, key).is_some(),
        }
    }
}

/// The number of eventual keys on a running node.
fn eventual_keys(cluster: &Cluster, node: u16) -> u64 {
    let partitions = 0..cluster.world.config().partitions;
    partitions.map(|number| cluster.keys_in(node, PartitionId(number))).sum()
}

/// For how long an owner may lack a write without being behind.
fn allowed_lag(world: &World) -> Micros {
    Micros(world.network().latency_max.0 + GRACE.0)
}

/// Whether an operation is a put or a delete. A put of a value that expires does not count: see `is_expiring_put`.
fn is_lasting_write(record: &OperationRecord) -> bool {
    matches!(record.operation.verb(), Verb::Put(_) | Verb::PutIf(..) | Verb::Delete)
}

/// Whether an operation stores a value that vanishes without another write.
fn is_expiring_put(record: &OperationRecord) -> bool {
    matches!(record.operation.verb(), Verb::PutFor(..) | Verb::Claim(..))
}

/// When a write was confirmed. `None` for any other operation.
fn confirmed_at(record: &OperationRecord) -> Option<Mono> {
    let Some((ended, Ok(reply))) = &record.outcome else { return None };
    // A conditional write whose condition was not met is answered, but has written nothing.
    let is_unmet = matches!(reply, Reply::Strong(StrongReply::Unmet { .. }));
    if is_lasting_write(record) && !is_unmet { Some(*ended) } else { None }
}

/// Whether a node runs, and has a confirmed write or a later one.
fn has_write(world: &World, node: u16, write: &OperationRecord) -> bool {
    let Some(running) = world.node(node) else { return false };
    let Some(disk) = world.disk(node) else { return false };

    let key = write.operation.key();
    // A delete may leave no trace, so an absent key counts as having the delete.
    let is_delete = *write.operation.verb() == Verb::Delete;

    match &write.outcome {
        Some((_, Ok(Reply::Eventual(EventualReply::Written { dot, .. })))) => {
            // A dot identifies one write. A node that has seen the dot has that value, or one that has replaced it.
            let has_seen = disk.inspect(|disk| running.inspect().has_seen(key, *dot, disk));
            has_seen || (is_delete && world.object(node, key).is_none())
        }
        Some((_, Ok(Reply::Strong(StrongReply::Written { revision, .. })))) => {
            let Some((stored, _)) = world.strong_value(node, key) else { return is_delete };
            stored >= *revision
        }
        // What remains is a causal write. Of two causal versions, the one with the higher rank wins.
        _ => {
            let Some(stored) = world.causal_version(node, key) else { return is_delete };
            let Some((written, _)) = write.causal_version() else { return true };
            stored.rank() >= written.rank()
        }
    }
}
