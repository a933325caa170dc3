//! The pages of a backup, read from the data folder of a stopped node. Nothing in the folder changes.
//!
//! The node need not be a member any more, and its files may be damaged. The pages contain what can be read, and
//! [`Contents`] says what is known to be missing.

use alloc::collections::VecDeque;
use alloc::string::String;
use alloc::vec::Vec;
use alloc::{format, vec};

use bytes::Bytes;
use serde::de::DeserializeOwned;
use thiserror::Error;

use super::position::{Progress, saved};
use crate::causal::stored::key_at;
use crate::eventual::{object_key, parse_object_key, values_of};
use crate::format::backup::{Page, Part};
use crate::format::keys::{IDENTITY, LAYOUT, SETTINGS};
use crate::format::node::Identity;
use crate::format::{self, Entry};
use crate::model::causality::PARTITIONS;
use crate::model::error::ReadFault;
use crate::model::id::{NodeId, PartitionId, Replica, ShardId};
use crate::model::release::{ClusterVersion, Release};
use crate::model::request::eventual::Record;
use crate::model::ring::layout::Layout;
use crate::model::time::Wall;
use crate::storage::disk::Disk;
use crate::storage::{self, Direction, Store, StoreOptions};
use crate::strong::Remains;

/// The size after which a page ends, in bytes.
const PAGE_BYTES: usize = 1 << 20;

/// The data folder of a stopped node, while a backup reads it.
#[derive(Debug)]
pub struct StoppedNode {
    store: Store,
    /// The time from which the remaining lifetimes in `eventual` are counted.
    now: Wall,
    steps: VecDeque<Step>,
    contents: Contents,
}

/// What is known about the backup of a data folder. The texts are for people.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Contents {
    /// The name of the node.
    pub node: String,
    /// The shards and partitions of which the folder has no keys, because the node was no replica of them.
    pub gaps: Vec<String>,
    /// The damage that was found, and the writes that are in doubt.
    pub caveats: Vec<String>,
}

/// Why a folder cannot be saved.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Unusable {
    /// Not even the list of its tables can be read.
    #[error(transparent)]
    Store(#[from] storage::OpenError),
    /// A record that every backup needs is damaged.
    #[error("{}; use the folder of another node", describe(.0))]
    Unreadable(ReadFault),
    /// It has no layout.
    #[error("its node has never been in a cluster, or its log is lost, so it has no keys")]
    NoCluster,
    /// This release does not know its formats.
    #[error(
        "its cluster has version {0}, which this release does not support; use the release that the node ran"
    )]
    Version(ClusterVersion),
}

#[derive(Debug)]
enum Step {
    Page(Bytes),
    /// The keys of a part in the store, from the first up to but not including the second.
    Range(Part, Vec<u8>, Vec<u8>),
}

impl StoppedNode {
    /// Reads a folder through once, to find out what it contains.
    pub fn open(options: StoreOptions, now: Wall, disk: &impl Disk) -> Result<Self, Unusable> {
        // No job runs, so the memtable must take all that the Raft logs add.
        let options = StoreOptions { memtable_bytes: 1 << 56, ..options };
        let (store, damage) = Store::open_remains(options, disk)?;
        let identity: Option<Identity> = read(&store, IDENTITY, "the identity of the node", disk)?;
        let layout: Option<Layout> = read(&store, LAYOUT, "the layout", disk)?;
        let (Identity { name, incarnation, .. }, layout) =
            identity.zip(layout).ok_or(Unusable::NoCluster)?;
        if !Release::default().supports(layout.version) {
            return Err(Unusable::Version(layout.version));
        }
        let me = Replica { node: NodeId::of_name(&name), incarnation };
        let mut contents = Contents { node: name, ..Contents::default() };
        contents.caveats.extend(
            damage.map(|(damage, _)| format!("{damage}; everything after that place is missing")),
        );
        let settings = read(&store, SETTINGS, "the settings", disk).unwrap_or_else(|fault| {
            contents
                .caveats
                .push(format!("{}; all settings have their defaults", describe(&fault)));
            None
        });
        let first = Progress::first(&layout, &settings.unwrap_or_default()).page;
        let mut node = Self { store, now, steps: [Step::Page(first)].into(), contents };
        node.add_strong(&layout, me, disk);
        node.add_causal(&layout, me, disk);
        node.add_eventual(&layout, me, disk);
        Ok(node)
    }

    /// What the pages lack.
    #[must_use]
    pub fn contents(&self) -> &Contents {
        &self.contents
    }

    /// The next encoded [`Page`]; `None` if the backup is complete.
    pub fn next_page(&mut self, disk: &impl Disk) -> Result<Option<Bytes>, Unusable> {
        let (part, start, end) = match self.steps.pop_front() {
            None => return Ok(None),
            Some(Step::Page(page)) => return Ok(Some(page)),
            Some(Step::Range(part, start, end)) => (part, start, end),
        };
        let mut scan = self.store.scan(&start, Some(&end), Direction::Forward).skipping_damage();
        let (mut found, mut bytes) = (Vec::new(), 0);
        while let Some(item) = scan.next(disk).map_err(ReadFault::from)? {
            if PAGE_BYTES <= bytes {
                self.steps.push_front(Step::Range(part, item.key.to_vec(), end));
                break;
            }
            bytes += item.key.len() + item.value.len();
            found.push((item.key.to_vec(), item.value.to_vec()));
        }
        let entries = found.iter().map(|(key, value)| Entry { key, value });
        let page = match part {
            Part::Eventual => Page::Keys(saved(live_records(entries, self.now)?)),
            Part::Strong(_) | Part::Causal(_) => Page::Entries(entries.collect()),
        };
        Ok(Some(format::encode(&page).into()))
    }

    fn add_strong(&mut self, layout: &Layout, me: Replica, disk: &impl Disk) {
        let mut all_doubtful = 0;
        for shard in (0..layout.shards.len() as u32).map(ShardId) {
            let (name, mut ranges) =
                (format!("shard {} of strong", shard.0), Remains::ranges(shard));
            match Remains::of(shard, me, self.now, &mut self.store, disk) {
                Remains::Nothing => {
                    self.contents.gaps.push(name);
                    ranges.clear();
                }
                Remains::Intact { doubtful } => all_doubtful += doubtful,
                Remains::Damaged(fault) => {
                    self.note_damage(&format!("{name}, and its leases are missing"), &fault);
                }
            }
            self.add_part(Part::Strong(shard), ranges);
        }
        self.contents.caveats.extend((all_doubtful > 0).then(|| {
            format!(
                "the backup includes writes of strong that the node did not know to be committed \
                 ({all_doubtful}); the cluster may have discarded them"
            )
        }));
    }

    fn add_causal(&mut self, layout: &Layout, me: Replica, disk: &impl Disk) {
        let is_member = layout.is_member(me.node, me.incarnation);
        for (shard, replicas) in layout.causal.shards.iter().enumerate() {
            let span = layout.causal.span(shard);
            if !(is_member && replicas.contains(&me.node))
                && self.is_empty(&key_at(span.start, &[]), &key_at(span.end, &[]), disk)
            {
                self.contents.gaps.push(format!("shard {shard} of causal"));
            }
        }
        self.add_keyspace(
            "causal",
            Part::Causal(0),
            (key_at(0, &[]), key_at(PARTITIONS, &[])),
            disk,
        );
    }

    fn add_eventual(&mut self, layout: &Layout, me: Replica, disk: &impl Disk) {
        let (all, is_member) =
            (layout.ring.partitions(), layout.is_member(me.node, me.incarnation));
        let start = |partition| object_key(PartitionId(partition), &[]);
        let is_missing = |partition: &u16| {
            !(is_member && layout.readers(PartitionId(*partition)).contains(&me.node))
                && self.is_empty(&start(*partition), &start(partition + 1), disk)
        };
        let missing = (0..all).filter(is_missing).count();
        let gap = (missing > 0).then(|| format!("{missing} of {all} partitions of eventual"));
        self.contents.gaps.extend(gap);
        self.add_keyspace("eventual", Part::Eventual, (start(0), start(all)), disk);
    }

    fn add_keyspace(
        &mut self,
        name: &str,
        part: Part,
        range: (Vec<u8>, Vec<u8>),
        disk: &impl Disk,
    ) {
        if let Some(fault) = self.store.first_damage(&range.0, &range.1, disk) {
            self.note_damage(name, &fault.into());
        }
        self.add_part(part, vec![range]);
    }

    fn add_part(&mut self, part: Part, ranges: Vec<(Vec<u8>, Vec<u8>)>) {
        self.steps.push_back(Step::Page(format::encode(&Page::Begin(part)).into()));
        self.steps.extend(ranges.into_iter().map(|(start, end)| Step::Range(part, start, end)));
    }

    fn note_damage(&mut self, part: &str, fault: &ReadFault) {
        let fault = describe(fault);
        self.contents.caveats.push(format!("{fault}; keys may be missing or outdated in {part}"));
    }

    fn is_empty(&self, start: &[u8], end: &[u8], disk: &impl Disk) -> bool {
        matches!(self.store.scan(start, Some(end), Direction::Forward).next(disk), Ok(None))
    }
}

impl From<ReadFault> for Unusable {
    fn from(fault: ReadFault) -> Self {
        Self::Unreadable(fault)
    }
}

/// The keys of `eventual` that have a value.
fn live_records<'a>(
    entries: impl Iterator<Item = Entry<'a>>,
    now: Wall,
) -> Result<Vec<Record>, ReadFault> {
    let mut records = Vec::new();
    for Entry { key, value } in entries {
        let ((_, key), object) = parse_object_key(key)
            .zip(format::decode(value).ok())
            .ok_or(ReadFault::Undecodable("a key of the eventual keyspace"))?;
        records.push(Record { key: Bytes::copy_from_slice(key), values: values_of(&object, now) });
    }
    records.retain(|record| !record.values.is_empty());
    Ok(records)
}

fn read<T: format::Record + DeserializeOwned>(
    store: &Store,
    key: &[u8],
    what: &'static str,
    disk: &impl Disk,
) -> Result<Option<T>, ReadFault> {
    let decode = |bytes: Bytes| format::decode(&bytes).map_err(|_| ReadFault::Undecodable(what));
    store.peek(key, disk)?.map(decode).transpose()
}

fn describe(fault: &ReadFault) -> String {
    match fault {
        ReadFault::Unreadable(fault) => format!("{fault}"),
        ReadFault::Undecodable(what) => format!("{what} cannot be read"),
    }
}
