//! The pages of a backup, read from the data folder of a stopped node. Nothing in the folder changes.
//!
//! This is the last resort if no cluster runs. The node need not be a member any more, and its files may be damaged.
//! The pages contain what can be read, and [`Contents`] says what is known to be missing.
//!
//! A backup consists of *pages*: a description of the cluster, and then the keys of each *part*. A part is a shard of
//! `strong`, or all of `causal` or `eventual`. `open` examines the folder, applies the Raft logs of `strong` in memory,
//! and plans the backup as a queue of [`Step`]s. `next_page` then works through that queue. If the folder has lost the
//! cluster's layout, the description is guessed from the keys that are found.

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};
use core::ops::Range;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use thiserror::Error;

use super::position::{Progress, saved_keys};
use crate::causal::stored::key_at;
use crate::eventual::{object_key, parse_object_key, record_of};
use crate::format::backup::{Description, Page, Part};
use crate::format::keys::{self, CLOCK_JUMPS, IDENTITY, LAYOUT, SETTINGS};
use crate::format::node::Identity;
use crate::format::{self, Entry, key_record};
use crate::model::auth::Auth;
use crate::model::causality::PARTITIONS;
use crate::model::error::ReadFault;
use crate::model::id::{
    ClusterId, FileId, FileKind, Incarnation, NodeId, PartitionId, Replica, ShardId,
};
use crate::model::release::{ClusterVersion, Release};
use crate::model::request::eventual::Record;
use crate::model::ring;
use crate::model::ring::layout::{Layout, SHARDS};
use crate::model::settings::{Setting, Settings, SettingsDocument};
use crate::model::time::{ExpiryTime, Now, Wall};
use crate::peers::clock_jumps::ClockJumps;
use crate::storage::disk::{Disk, DiskError};
use crate::storage::{self, Direction, Store, StoreOptions};
use crate::strong::ReplayedShard;

/// The size after which a page ends, in bytes.
const PAGE_BYTES: usize = 1 << 20;

/// The number of partitions if the layout is lost. The keys of `eventual` fit any number.
const ASSUMED_PARTITIONS: u16 = 64;

/// A size that the memtable never reaches.
const UNLIMITED_MEMTABLE_BYTES: u64 = 1 << 56;

const WITHOUT_LAYOUT: &str = "the layout is lost, so the backup has NO USERS OR ROLES, and the numbers of shards, \
    partitions and replicas are guesses. A cluster that is restored from it needs no token until kv auth enable";

/// The data folder of a stopped node, while a backup reads it.
#[derive(Debug)]
pub struct StoppedNode {
    store: Store,
    /// The time from which the remaining lifetimes in `eventual` are counted.
    now: Now,
    clock_jumps: ClockJumps,
    steps: VecDeque<Step>,
    contents: Contents,
}

/// What a backup of a data folder is known to lack. The texts are for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The name of the node.
    pub node: String,
    /// The shards and partitions of which the folder has no keys, because the node was no replica of them.
    pub missing_parts: Vec<String>,
    /// The damage that was found, and the writes that are in doubt.
    pub caveats: Vec<String>,
}

/// Why a folder cannot be saved.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Unusable {
    /// Not even the list of its tables can be read.
    #[error(transparent)]
    Store(#[from] storage::OpenError),
    /// The *manifest*, which is the list of its tables, is gone.
    #[error(
        "0.root and 1.root, which list its tables, are missing; put one of them back, or use the folder of another node"
    )]
    NoManifest,
    /// Too little can be read, for this reason.
    #[error("{0}; use the folder of another node")]
    Unreadable(String),
    /// The folder has no layout.
    #[error("its node has never been in a cluster, or its log is lost, so it has no keys")]
    NoCluster,
    /// This release does not know its formats.
    #[error(
        "its cluster has version {0}, which this release does not support; use the release that the node ran"
    )]
    Version(ClusterVersion),
}

/// The layout of a folder that can be saved.
enum FoundLayout {
    Intact(Box<Layout>),
    /// The layout cannot be read, but there are keys to save.
    Lost(ReadFault),
}

/// Something that the backup has yet to return.
#[derive(Debug)]
enum Step {
    /// A page that is already encoded.
    Page(Bytes),
    /// The keys of a part that lie between two store keys: from the first up to but not including the second.
    Range(Part, Vec<u8>, Vec<u8>),
}

/// Opening the folder, and returning its pages.
impl StoppedNode {
    /// Reads a folder through once, to find out what it contains.
    ///
    /// # Errors
    ///
    /// If too little can be read, the node was never in a cluster, or this release does not support its version.
    pub fn open(options: StoreOptions, now: Wall, disk: &dyn Disk) -> Result<Self, Unusable> {
        // Nothing may be flushed to the folder, so the memtable must hold all that applying the Raft logs adds.
        let options = StoreOptions { memtable_bytes: UNLIMITED_MEMTABLE_BYTES, ..options };
        let (store, damage) = Store::open_despite_damage(options, disk)?;
        let now = Now { wall: now, ..Now::default() };
        let clock_jumps = ClockJumps::default();
        let mut node =
            Self { store, now, clock_jumps, steps: VecDeque::new(), contents: Contents::default() };

        let damage =
            damage.map(|(damage, _)| format!("{damage}; everything after that place is missing"));
        node.contents.caveats.extend(damage.clone());

        let layout = node.find_layout(damage, disk)?;
        let (name, me) = node.find_identity(disk);
        node.contents.node = name;

        let settings = read(&node.store, SETTINGS, "the settings", disk).unwrap_or_else(|fault| {
            node.add_caveat(&fault, "all settings have their defaults", disk);
            None
        });
        match read(&node.store, CLOCK_JUMPS, "the jumps of the clock", disk) {
            Ok(jumps) => node.clock_jumps = ClockJumps::resume(&jumps.unwrap_or_default(), now),
            Err(fault) => node.add_caveat(&fault, "lifetimes in eventual may be too short", disk),
        }
        match layout {
            FoundLayout::Intact(layout) => {
                let first = Progress::first(&layout, &settings.unwrap_or_default());
                node.steps.push_back(Step::Page(first.page));
                node.add_strong(0..layout.shards.len() as u32, me, disk);
                node.note_missing_parts(&layout, me, disk);
            }
            FoundLayout::Lost(fault) => {
                node.add_caveat(&fault, WITHOUT_LAYOUT, disk);
                node.begin_without_layout(settings.unwrap_or_default(), me, disk);
            }
        }

        // Each range covers all partitions that the keyspace can have. `causal` is saved as a single part, number 0.
        let causal = key_at(0, &[]).into_vec()..key_at(PARTITIONS, &[]).into_vec();
        node.add_keyspace("causal", Part::Causal(0), causal, disk);
        let eventual = start_of(0)..start_of(*ring::PARTITIONS.end());
        node.add_keyspace("eventual", Part::Eventual, eventual, disk);
        Ok(node)
    }

    /// Reads the layout. `damage` describes what was found while the store was opened, if anything.
    fn find_layout(
        &self,
        damage: Option<String>,
        disk: &dyn Disk,
    ) -> Result<FoundLayout, Unusable> {
        match read::<Layout>(&self.store, LAYOUT, "the layout", disk) {
            Ok(None) if has_lost_manifest(disk) => Err(Unusable::NoManifest),
            Ok(None) => Err(damage.map_or(Unusable::NoCluster, Unusable::Unreadable)),
            Ok(Some(layout)) if !Release::default().supports(layout.version) => {
                Err(Unusable::Version(layout.version))
            }
            Ok(Some(layout)) => Ok(FoundLayout::Intact(Box::new(layout))),
            Err(fault @ ReadFault::Unreadable(_)) if self.has_data(disk) => {
                Ok(FoundLayout::Lost(fault))
            }
            Err(fault) => Err(Unusable::Unreadable(describe(&fault, disk))),
        }
    }

    /// The node's name and identity, or placeholders if they cannot be read.
    fn find_identity(&self, disk: &dyn Disk) -> (String, Replica) {
        let identity = read::<Identity>(&self.store, IDENTITY, "the identity", disk).ok().flatten();
        let (name, incarnation) = match identity {
            Some(identity) => (identity.name, identity.incarnation),
            None => ("its node".into(), Incarnation(0)),
        };
        let me = Replica { node: NodeId::of_name(&name), incarnation };
        (name, me)
    }

    /// What the pages lack.
    #[must_use]
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// The next encoded [`Page`]; `None` if the backup is complete.
    ///
    /// # Errors
    ///
    /// If a record cannot be read or decoded. The backup must then end, as later pages would leave keys out.
    pub fn next_page(&mut self, disk: &dyn Disk) -> Result<Option<Bytes>, Unusable> {
        let (part, start, end) = match self.steps.pop_front() {
            None => return Ok(None),
            Some(Step::Page(page)) => return Ok(Some(page)),
            Some(Step::Range(part, start, end)) => (part, start, end),
        };

        let mut scan = self.store.scan(&start, Some(&end), Direction::Forward).skipping_damage();
        let unusable = |fault: ReadFault| Unusable::Unreadable(describe(&fault, disk));
        let mut found = Vec::new();
        let mut bytes = 0;
        while let Some(item) = scan.next(disk).map_err(|fault| unusable(fault.into()))? {
            if PAGE_BYTES <= bytes {
                // The page is full. The next call continues with this key.
                self.steps.push_front(Step::Range(part, item.key.to_vec(), end));
                break;
            }
            let value = self.saved_value(item.key, item.value, disk).map_err(unusable)?;
            bytes += item.key.len() + value.len();
            found.push((item.key.to_vec(), value));
        }

        let entries = found.iter().map(|(key, value)| Entry { key, value });
        let page = match part {
            Part::Eventual => {
                let now = self.clock_jumps.expiry_time(self.now, self.now.wall);
                Page::Keys(saved_keys(live_records(entries, now).map_err(unusable)?))
            }
            Part::Strong(_) | Part::Causal(_) => Page::Entries(entries.collect()),
        };
        Ok(Some(format::encode(&page).into()))
    }

    /// The value of an entry of the store as a backup has it, which is with any large value inside its record.
    fn saved_value(&self, key: &[u8], value: &[u8], disk: &dyn Disk) -> Result<Bytes, ReadFault> {
        let Some(value_key) = key_record::value_key_of(key, value) else {
            return Ok(Bytes::copy_from_slice(value));
        };
        key_record::with_value(value, self.store.peek_despite_damage(&value_key, disk).as_deref())
    }
}

/// Planning the pages, and noting what they lack.
impl StoppedNode {
    /// Plans the first page and the shards of `strong` if the layout is lost. The number of shards is guessed.
    fn begin_without_layout(&mut self, settings: SettingsDocument, me: Replica, disk: &dyn Disk) {
        // Shards are numbered from 0, so a folder with shard 5 is from a cluster with at least 6.
        let highest = (0..*SHARDS.end())
            .rfind(|shard| ReplayedShard::exists(ShardId(*shard), &self.store, disk));
        let found = highest.unwrap_or(0) + 1;
        self.add_strong(0..found, me, disk);

        // The cluster may have had more shards. A key's hash and the number of shards determine the key's shard, so the
        // keys found here rule out numbers that are too small. The further shards have no keys in this folder.
        let lower_bounds =
            (0..found).map(|shard| ReplayedShard::fewest_shards(ShardId(shard), &self.store, disk));
        let shards = lower_bounds.fold(found, u32::max);
        self.add_strong(found..shards, me, disk);

        let description = Description {
            cluster: ClusterId(0),
            partitions: ASSUMED_PARTITIONS,
            shards,
            replicas: Settings::default().get(Setting::Replicas),
            settings,
            auth: Auth::default(),
        };
        // The description is planned last, because it needs the number of shards, but it must be the first page.
        self.steps.push_front(Step::Page(format::encode(&Page::Cluster(description)).into()));
    }

    /// Applies the logs of these shards of `strong`, and plans their pages. Notes the shards that are missing or
    /// damaged, and how many of the applied writes are doubtful, because the node did not know them to be committed.
    fn add_strong(&mut self, shards: Range<u32>, me: Replica, disk: &dyn Disk) {
        let mut all_doubtful = 0;
        for shard in shards.map(ShardId) {
            let name = format!("shard {} of strong", shard.0);
            let mut ranges = ReplayedShard::ranges(shard);
            match ReplayedShard::of(shard, me, self.now.wall, &mut self.store, disk) {
                ReplayedShard::Nothing => {
                    self.contents.missing_parts.push(name);
                    // The part still gets its `Begin` page, because a backup must have every shard of `strong`.
                    ranges.clear();
                }
                ReplayedShard::Intact { doubtful } => all_doubtful += doubtful,
                ReplayedShard::Damaged(fault) => {
                    self.note_damage(&format!("{name}, and its leases are missing"), &fault, disk);
                }
            }
            self.add_part(Part::Strong(shard), ranges);
        }

        if all_doubtful > 0 {
            self.contents.caveats.push(format!(
                "the backup includes writes of strong that the node did not know to be committed \
                 ({all_doubtful}); the cluster may have discarded them"
            ));
        }
    }

    /// Notes the shards of `causal` and the partitions of `eventual` whose keys may be on other nodes only: those that
    /// are empty here, and that this node was no replica of.
    fn note_missing_parts(&mut self, layout: &Layout, me: Replica, disk: &dyn Disk) {
        let is_member = layout.is_member(me.node, me.incarnation);
        let mut parts = Vec::new();
        for (shard, replicas) in layout.causal.shards.iter().enumerate() {
            let span = layout.causal.span(shard);
            let is_replica = is_member && replicas.contains(&me.node);
            if !is_replica && self.is_empty(&key_at(span.start, &[]), &key_at(span.end, &[]), disk)
            {
                parts.push(format!("shard {shard} of causal"));
            }
        }

        let is_missing = |partition: &u16| {
            let is_replica =
                is_member && layout.readers(PartitionId(*partition)).contains(&me.node);
            !is_replica && self.is_empty(&start_of(*partition), &start_of(partition + 1), disk)
        };
        let all = layout.ring.partitions();
        let missing = (0..all).filter(is_missing).count();
        if missing > 0 {
            parts.push(format!("{missing} of {all} partitions of eventual"));
        }

        if is_member {
            self.contents.missing_parts.extend(parts);
        } else if !parts.is_empty() {
            self.contents.caveats.push(format!(
                "the folder no longer says what its node was a replica of, so these are either empty or on other nodes: {}",
                parts.join(", ")
            ));
        }
    }

    /// Adds a keyspace whose store keys are in one range, and notes any damage there.
    fn add_keyspace(&mut self, name: &str, part: Part, keys: Range<Vec<u8>>, disk: &dyn Disk) {
        if let Some(fault) = self.store.first_damage(&keys.start, &keys.end, disk) {
            self.note_damage(name, &fault.into(), disk);
        }
        self.add_part(part, vec![(keys.start, keys.end)]);
    }

    /// Plans the page that begins a part, and then the pages for these ranges of store keys.
    fn add_part(&mut self, part: Part, ranges: Vec<(Vec<u8>, Vec<u8>)>) {
        self.steps.push_back(Step::Page(format::encode(&Page::Begin(part)).into()));
        self.steps.extend(ranges.into_iter().map(|(start, end)| Step::Range(part, start, end)));
    }

    fn note_damage(&mut self, part: &str, fault: &ReadFault, disk: &dyn Disk) {
        self.add_caveat(fault, &format!("keys may be missing or outdated in {part}"), disk);
    }

    /// Adds a caveat that names a fault, and what it means for the backup.
    fn add_caveat(&mut self, fault: &ReadFault, consequence: &str, disk: &dyn Disk) {
        self.contents.caveats.push(format!("{}; {consequence}", describe(fault, disk)));
    }

    /// Whether anything of a keyspace can be read.
    fn has_data(&self, disk: &dyn Disk) -> bool {
        let has_key = |prefix: &[u8]| {
            let mut scan = self.store.scan_prefix(prefix, prefix).skipping_damage();
            matches!(scan.next(disk), Ok(Some(_)))
        };
        // The keys of `eventual`, the Raft logs, the states of `strong`, and the keys of `causal`.
        let prefixes: [&[u8]; 4] =
            [keys::OBJECTS, keys::GROUPS, &[keys::SHARDS], &[keys::VERSIONS]];
        prefixes.into_iter().any(has_key)
    }

    fn is_empty(&self, start: &[u8], end: &[u8], disk: &dyn Disk) -> bool {
        matches!(self.store.scan(start, Some(end), Direction::Forward).next(disk), Ok(None))
    }
}

/// The first store key of a partition of `eventual`.
fn start_of(partition: u16) -> Vec<u8> {
    object_key(PartitionId(partition), &[]).into_vec()
}

/// Whether the folder has tables, but neither of the two files that list them.
fn has_lost_manifest(disk: &dyn Disk) -> bool {
    let files = disk.list().unwrap_or_default();
    files.iter().any(|file| file.kind() == Some(FileKind::Table))
        && !FileId::MANIFEST_SLOTS.iter().any(|slot| files.contains(slot))
}

/// The keys of `eventual` that have a value.
fn live_records<'a>(
    entries: impl Iterator<Item = Entry<'a>>,
    now: ExpiryTime<'_>,
) -> Result<Vec<Record>, ReadFault> {
    let mut records = Vec::new();
    for Entry { key, value } in entries {
        let undecodable = || ReadFault::Undecodable("a key of the eventual keyspace");
        let (_, key) = parse_object_key(key).ok_or_else(undecodable)?;
        let object = format::decode(value).map_err(|_| undecodable())?;
        records.push(record_of(Bytes::copy_from_slice(key), &object, now));
    }
    records.retain(|record| !record.values.is_empty());
    Ok(records)
}

/// Reads and decodes one record of the store. `what` names it in the error.
fn read<T: format::Record + DeserializeOwned>(
    store: &Store,
    key: &[u8],
    what: &'static str,
    disk: &dyn Disk,
) -> Result<Option<T>, ReadFault> {
    let decode = |bytes: Bytes| format::decode(&bytes).map_err(|_| ReadFault::Undecodable(what));
    store.peek(key, disk)?.map(decode).transpose()
}

fn describe(fault: &ReadFault, disk: &dyn Disk) -> String {
    match fault {
        ReadFault::Unreadable(fault) if disk.len(fault.file) == Err(DiskError::NotFound) => {
            format!("{} is missing", fault.file)
        }
        ReadFault::Unreadable(fault) => format!("{fault}"),
        ReadFault::Undecodable(what) => format!("{what} cannot be read"),
    }
}
