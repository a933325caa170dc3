//! What the user can inspect: a node, the settings, a share link.
//!
//! These are plain objects, made from [`kv_core::node::NodeView`] and stored objects. Ids appear as names.
//! 64-bit numbers that are not counts appear as text.

use kv_core::collections::Set;
use kv_core::model::Keyspace;
use kv_core::model::id::{FileId, FileKind};
use kv_core::model::ring::layout::Layout;
use kv_core::model::settings::{Kind, TABLE};
use kv_core::model::status::NodeStatus;
use kv_core::model::version::{Dot, Object};
use kv_core::node::NodeView;
use kv_core::node::metadata::METADATA;
use kv_core::raft::GroupView;
use kv_core::storage::disk::Disk;
use kv_core::storage::disk::memory::MemoryDisk;
use kv_core::text::of_bytes as text;
use kv_sim::share_link::Link;
use kv_sim::{Action, World};
use serde::Serialize;
use tsify::Tsify;

use crate::comparisons::{ComparisonObject, comparisons};
use crate::lines::Names;

/// The most keys of a node that are shown.
const KEYS_SHOWN: usize = 200;

/// A row of the settings table.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct SettingRow {
    /// The name of the setting, the same in every interface.
    pub name: String,
    /// Whether the setting is a switch, rather than a number.
    pub switch: bool,
    /// Whether only powers of two are allowed.
    pub powers: bool,
    /// The smallest value.
    pub min: u64,
    /// The largest value.
    pub max: u64,
    /// The default value.
    pub default: u64,
    /// The unit; empty if there is none.
    pub unit: String,
    /// What the setting does.
    pub meaning: String,
    /// The benefits and costs of a larger value.
    pub trade_off: String,
}

/// The values of a setting in the cluster.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct SettingState {
    /// The name of the setting.
    pub name: String,
    /// The value on the running node with the latest settings.
    pub value: u64,
    /// The value on each node; `None` for nodes that are down.
    pub nodes: Vec<Option<u64>>,
}

/// A running node at the current moment: its status, and what the simulator reads from its disk.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct NodeObject {
    /// The status, as a real node reports it.
    pub status: NodeStatus,
    /// The first comparisons that have found a difference which still exists.
    pub comparisons: Vec<ComparisonObject>,
    /// The number of keys with a live value.
    pub keys_live: u64,
    /// The first keys that the node stores, in order.
    pub keys: Vec<KeyCopy>,
    /// How many more keys the node stores.
    pub keys_more: u64,
}

/// The machine of a node, whether the node is running or not.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Tsify)]
pub struct MachineObject {
    /// How much too fast the clocks run, in parts per million; negative if they run slow.
    pub drift_ppm: i32,
    /// How far wall-clock time was set ahead, in milliseconds; negative if it was set back.
    pub ahead_ms: i32,
    /// How long each sync takes, in microseconds.
    pub sync_us: u64,
    /// Whether the size of the disk is limited.
    pub limited: bool,
    /// Why the node could not start from its disk, if that happened.
    pub failure: Option<String>,
    /// The files with contents: log segments, tables and roots.
    pub files: Vec<FileObject>,
}

/// A file on a node's disk.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Tsify)]
pub struct FileObject {
    /// The id of the file.
    pub file: u64,
    /// The name of the file, such as "log segment 1".
    pub name: String,
    /// Whether the file is a table.
    pub table: bool,
    /// The size in bytes. For the log, without the preallocated space at the end.
    pub bytes: u64,
}

/// What one node stores under one key.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct KeyCopy {
    /// The key that the copy belongs to.
    pub key: String,
    /// The concurrent values, which no later write has replaced.
    pub siblings: Vec<SiblingObject>,
    /// The version vector: the latest write seen from each incarnation.
    pub clock: Vec<(String, u64)>,
    /// A digest, which is equal for equal copies.
    pub digest: String,
}

impl KeyCopy {
    fn is_live(&self) -> bool {
        self.siblings.iter().any(|sibling| sibling.value.is_some())
    }
}

/// One of several concurrent values.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct SiblingObject {
    /// The node that coordinated the write.
    pub actor: String,
    /// The write's number at that coordinator.
    pub counter: u64,
    /// The value; `None` if the write was a delete.
    pub value: Option<String>,
}

/// The contents of a share link, before it is replayed.
#[derive(Clone, Debug, Serialize, Tsify)]
pub struct LinkObject {
    /// The build of the core that made the link.
    pub build: String,
    /// Whether this is the same build.
    pub same_build: bool,
    /// The seed of the run, in hexadecimal.
    pub seed: String,
    /// The number of nodes.
    pub nodes: u16,
    /// The number of actions.
    pub actions: u64,
    /// The simulated time at which the run ends, in microseconds.
    pub until_us: u64,
    /// The hash that the run should end with, in hexadecimal.
    pub hash: String,
}

/// The rows of the settings table.
#[must_use]
pub fn settings_rows() -> Vec<SettingRow> {
    let row = |spec: &kv_core::model::settings::Spec| {
        let (switch, min, max) = match spec.kind {
            Kind::Number { min, max } | Kind::PowerOfTwo { min, max } => (false, min, max),
            Kind::Switch => (true, 0, 1),
        };
        SettingRow {
            name: spec.name.into(),
            switch,
            powers: matches!(spec.kind, Kind::PowerOfTwo { .. }),
            min,
            max,
            default: spec.default,
            unit: spec.unit.into(),
            meaning: spec.meaning.into(),
            trade_off: spec.trade_off.into(),
        }
    };
    TABLE.iter().map(row).collect()
}

/// The values of all settings on all nodes.
#[must_use]
pub fn settings(world: &World) -> Vec<SettingState> {
    let views: Vec<Option<NodeView>> = (0..world.nodes()).map(|index| world.view(index)).collect();
    let latest = views.iter().flatten().max_by_key(|view| {
        (view.choices.latest(), view.layout.as_ref().map(|layout| layout.epoch))
    });
    let state = |spec: &kv_core::model::settings::Spec| SettingState {
        name: spec.name.into(),
        value: latest.map_or(spec.default, |view| view.settings.get(spec.setting)),
        nodes: views.iter().map(|view| Some(view.as_ref()?.settings.get(spec.setting))).collect(),
    };
    TABLE.iter().map(state).collect()
}

/// A node at the current moment; `None` if it is down.
#[must_use]
pub fn node(world: &World, index: u16, names: &Names) -> Option<NodeObject> {
    let view = world.view(index)?;
    let keys = known_keys(world);
    let mut copies: Vec<KeyCopy> =
        keys.iter().filter_map(|key| Some(copy(key, &world.object(index, key)?, names))).collect();
    let keys_live = copies.iter().filter(|copy| copy.is_live()).count() as u64;
    let keys_more = copies.len().saturating_sub(KEYS_SHOWN) as u64;
    copies.truncate(KEYS_SHOWN);
    let comparisons = comparisons(world, &view, &keys, names);
    Some(NodeObject { status: view.status(), comparisons, keys_live, keys: copies, keys_more })
}

/// The machine of a node; `None` if there is no such node.
#[must_use]
pub fn machine(world: &World, index: u16) -> Option<MachineObject> {
    let (clocks, disk) = (world.clocks(index)?, world.disk(index)?);
    Some(MachineObject {
        drift_ppm: clocks.drift(),
        // The value fits, because clocks are at most a day ahead.
        ahead_ms: (clocks.ahead() / 1_000) as i32,
        sync_us: world.sync_time(index)?.0,
        limited: disk.capacity().is_some(),
        failure: world.failure(index).map(str::to_owned),
        files: disk.list().into_iter().flatten().filter_map(|file| file_of(disk, file)).collect(),
    })
}

fn file_of(disk: &MemoryDisk, file: FileId) -> Option<FileObject> {
    let kind = file.kind()?;
    let bytes = match kind {
        FileKind::Reserve => return None,
        FileKind::Log => written(disk, file)?,
        // Tables are not read, because a read would use up a pending misread fault, and inspecting a disk
        // must not change the run.
        FileKind::Table | FileKind::Root => disk.len(file).ok()?,
    };
    let table = kind == FileKind::Table;
    (bytes > 0).then(|| FileObject { file: file.0, name: file.to_string(), table, bytes })
}

/// The length of a file without the zeros at its end.
fn written(disk: &MemoryDisk, file: FileId) -> Option<u64> {
    const CHUNK: u64 = 4_096;
    let mut end = disk.len(file).ok()?;
    while end > 0 {
        let length = end.min(CHUNK);
        let chunk = disk.read_at(file, end - length, length).ok()?;
        if let Some(last) = chunk.iter().rposition(|byte| *byte != 0) {
            return Some(end - length + last as u64 + 1);
        }
        end -= length;
    }
    Some(0)
}

/// The keys whose owners store different values at the current moment. Tombstones are ignored, and so are
/// nodes that are down or cannot read their copy.
#[must_use]
pub fn different_keys(world: &World) -> Vec<String> {
    let Some(layout) = latest_layout(world) else { return Vec::new() };
    let is_different = |key: &Vec<u8>| {
        let owners = layout.owners(layout.ring.partition_of(key));
        let mut copies = (0..world.nodes())
            .filter(|node| world.is_up(*node) && owners.contains(&world.node_id(*node)))
            .filter(|node| !world.is_lost(*node, key))
            .map(|node| live_writes(world, node, key));
        copies.next().is_some_and(|first| copies.any(|other| other != first))
    };
    known_keys(world).iter().filter(|key| is_different(key)).map(|key| text(key)).collect()
}

/// The writes whose values a node holds under a key, in order. Empty while the node is down.
pub(crate) fn live_writes(world: &World, node: u16, key: &[u8]) -> Vec<Dot> {
    world.object(node, key).iter().flat_map(Object::live).collect()
}

pub(crate) fn latest_layout(world: &World) -> Option<Layout> {
    let views = (0..world.nodes()).filter_map(|index| world.view(index));
    views.filter_map(|view| view.layout).max_by_key(|layout| layout.epoch)
}

/// The contents of a share link.
#[must_use]
pub fn link(link: &Link) -> LinkObject {
    LinkObject {
        build: link.build.clone(),
        same_build: link.build == kv_sim::BUILD,
        seed: format!("{:x}", link.run.config.seed),
        nodes: link.run.config.nodes,
        actions: link.run.actions.len() as u64,
        until_us: link.run.until.0,
        hash: format!("{:016x}", link.run.hash),
    }
}

/// All keys that may have been written: those of generated clients, and those of the user.
#[must_use]
pub fn known_keys(world: &World) -> Set<Vec<u8>> {
    let asked = world.actions().iter().filter_map(|timed| match &timed.action {
        Action::Client { operation, .. } => Some(operation),
        _ => None,
    });
    let recent = world.operations().map(|record| &record.operation);
    let mut keys: Set<Vec<u8>> = Set::new();
    let eventual =
        asked.chain(recent).filter(|operation| operation.keyspace() == Keyspace::Eventual);
    keys.extend(eventual.map(|operation| operation.key().to_vec()));
    let workloads = world.actions().iter().filter_map(|timed| match &timed.action {
        Action::Workload(workload) => Some(workload.keys),
        _ => None,
    });
    let generated = workloads.chain([world.config().workload.keys]).max().unwrap_or(0);
    keys.extend((1..=generated.min(1_000)).map(|number| format!("k{number}").into_bytes()));
    keys
}

pub(crate) fn copy(key: &[u8], object: &Object, names: &Names) -> KeyCopy {
    KeyCopy {
        key: text(key),
        siblings: object
            .siblings()
            .map(|(dot, sibling)| SiblingObject {
                actor: names.replace_ids(dot.actor),
                counter: dot.counter,
                value: sibling.value.as_deref().map(text),
            })
            .collect(),
        clock: object
            .clock()
            .entries()
            .map(|(actor, entry)| (names.replace_ids(actor), entry.counter))
            .collect(),
        digest: format!("{:016x}", object.digest()),
    }
}

/// A node's replica of the metadata group, which puts changes of the cluster in order.
#[must_use]
pub fn metadata(view: &NodeView) -> Option<&GroupView> {
    view.groups.iter().find(|group| group.group == METADATA)
}

#[cfg(test)]
mod tests {
    use kv_core::model::time::Mono;
    use kv_core::rng::Ratio;
    use kv_sim::{SimConfig, Workload};

    use super::*;

    #[test]
    fn a_key_differs_until_an_owner_gets_the_write_that_it_missed() {
        let mut world = World::new(SimConfig { nodes: 3, ..SimConfig::default() }).unwrap();
        let play = |world: &mut World, seconds: u64| {
            world.run_until(Mono(world.now().0 + seconds * 1_000_000), u64::MAX);
        };
        let act = |world: &mut World, command: &str| {
            let action = Action::parse(world, command).unwrap();
            world.act(action).unwrap();
        };
        play(&mut world, 5);
        act(&mut world, "crash n3");
        play(&mut world, 5);
        act(&mut world, "put n1 ours new");
        play(&mut world, 5);
        assert!(different_keys(&world).is_empty(), "n3 is down");
        act(&mut world, "restart n3");
        assert_eq!(different_keys(&world), ["ours"]);
        play(&mut world, 30);
        assert!(different_keys(&world).is_empty());
    }

    #[test]
    fn inspecting_a_disk_does_not_change_the_run() {
        let writes = Ratio::per_mille(500);
        let workload = Workload { clients: 20, per_second: 200, writes, ..Workload::default() };
        let mut world =
            World::new(SimConfig { nodes: 3, workload, ..SimConfig::default() }).unwrap();
        let mut until = Mono(0);
        while world.act(Action::Misread { node: 0 }).is_err() {
            until = Mono(until.0 + 100_000);
            world.run_until(until, u64::MAX);
        }
        let mut seen = world.clone();
        let files = machine(&seen, 0).unwrap().files;
        assert!(files.iter().any(|file| file.table) && files.iter().any(|file| !file.table));
        for world in [&mut world, &mut seen] {
            world.run_until(Mono(until.0 + 5_000_000), u64::MAX);
        }
        assert_eq!(seen.hash(), world.hash());
    }
}
