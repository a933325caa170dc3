//! Loads a backup into an empty data folder. The node that opens it founds a new cluster with this data.
//!
//! The caller passes the *pages* of the backup to a [`Loader`], one by one and in order. The data goes straight into
//! tables, without the log. The record `RESTORE` says `Loading` from the first table on, and `Loaded` only in the last
//! one. So a node never serves part of a backup.
//!
//! The new cluster must not confuse its own writes with those of the old one. So each value of `eventual` and `causal`
//! gets a new *dot*, the unique name of a write. Its *stamp*, the time of the write, stays.
//!
//! | keyspace | what stays | what is new |
//! | --- | --- | --- |
//! | `strong` | values, their revisions, lifetimes and leases | the revision of each shard; no history, no sessions |
//! | `causal` | values and stamps | the dots |
//! | `eventual` | siblings, concurrent deletes, stamps and remaining lifetimes | the dots |

use bytes::Bytes;
use thiserror::Error;

use super::reader::{self, Item, Malformed, Reader};
use crate::causal;
use crate::eventual::{PartitionClocks, object_key};
use crate::format::backup::{Description, Page, Part, SavedKey};
use crate::format::keys::shard::INFO;
use crate::format::keys::{RESTORE, SETTINGS};
use crate::format::node::Restore;
use crate::format::strong::{History, Info};
use crate::model::causality::{Actor, CausalContext, CausalDot, Span, Version};
use crate::model::id::{Generation, Incarnation, Index, PartitionId, Revision, ShardId};
use crate::model::message::causal::Update;
use crate::model::ring::partition_of;
use crate::model::time::{LogTime, Stamp, Wall};
use crate::model::version::{Clock, Context, Dot, Object, Sibling};
use crate::storage::disk::{DiskError, JobDisk};
use crate::storage::{self, Batch, Store, StoreOptions};
use crate::strong::Strong;

/// The values for the `flush` argument of `Store::load`: whether the batch is durable when the call returns.
const FLUSH: bool = true;
const NO_FLUSH: bool = false;

/// A restore in progress.
#[derive(Debug)]
pub struct Loader {
    store: Store,
    reader: Reader,
    now: Wall,
    /// The last dot that was given to a value of `eventual`. All restored values share one actor, the made-up writer in
    /// their dots. That actor is a random number that belongs to no node.
    dot: Dot,
    /// The number of causal keys so far.
    causal_keys: u64,
}

/// Why a backup was not loaded.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum LoadError {
    /// The folder has been used by a node. Nothing changed.
    #[error("the data folder is not empty")]
    NotEmpty,
    /// The folder cannot be opened. Nothing changed.
    #[error(transparent)]
    Open(#[from] storage::OpenError),
    /// A page is invalid. No node can start on the folder until a restore succeeds.
    #[error(transparent)]
    Malformed(#[from] Malformed),
    /// The disk failed or is full. No node can start on the folder until a restore succeeds.
    #[error(transparent)]
    Disk(#[from] DiskError),
}

impl Loader {
    /// Prepares a folder that is empty, or in which an earlier restore has not ended. `entropy` must be random.
    ///
    /// # Errors
    ///
    /// If a node has used the folder, the store cannot be opened, or the disk fails or is full.
    pub fn begin(
        options: StoreOptions,
        now: Wall,
        entropy: u64,
        disk: &mut dyn JobDisk,
    ) -> Result<Self, LoadError> {
        let (store, _) = Store::open(options, disk)?;
        let is_empty = matches!(store.scan_prefix(&[], &[]).next(&*disk), Ok(None));
        // Any record under `RESTORE` shows that a restore has filled the folder.
        let has_unfinished_restore = || matches!(store.peek(RESTORE, &*disk), Ok(Some(_)));
        if !is_empty && !has_unfinished_restore() {
            return Err(LoadError::NotEmpty);
        }

        let dot = Dot { actor: Incarnation(entropy), counter: 0 };
        let mut loader = Self { store, reader: Reader::default(), now, dot, causal_keys: 0 };

        let mut batch = Batch::default();
        if !is_empty {
            // Remove all that the earlier restore has loaded. This range covers every key of the store.
            batch.remove_range([0], [u8::MAX]);
        }
        batch.put_record(RESTORE, &Restore::Loading);
        loader.store.load(&batch, FLUSH, disk)?;
        Ok(loader)
    }

    /// Loads the next page.
    ///
    /// # Errors
    ///
    /// If the page is invalid, or the disk fails or is full. No node can start on the folder until a restore succeeds.
    pub fn load(&mut self, page: &[u8], disk: &mut dyn JobDisk) -> Result<(), LoadError> {
        let page = reader::decode(page)?;
        let mut batch = Batch::default();
        // The reader checks the page, and turns its content into *items*, such as a key with its value.
        let items = self.reader.items(page.clone())?;

        // The entries of a shard of `strong` are copied as they are. The other keyspaces are rebuilt from `items`.
        match (page, self.reader.part()) {
            // A shard begins. Give it a new revision now, because the reader yields no `Item::Shard` for an empty
            // shard. For any other shard, that item comes later and overwrites this record.
            (Page::Begin(Part::Strong(shard)), _) => {
                self.put_shard(shard, Revision::FIRST, LogTime(0), &mut batch)
            }
            (Page::Entries(entries), Some(Part::Strong(_))) => {
                for entry in &entries {
                    batch.put(entry.key, entry.value);
                }
            }
            _ => {}
        }

        for item in items {
            match item {
                Item::Shard { shard, revision, clock } => {
                    self.put_shard(shard, revision, clock, &mut batch)
                }
                Item::Causal { key, value, stamp } => {
                    self.put_causal(key, value, stamp, &mut batch)
                }
                Item::Eventual(saved) => self.put_eventual(saved, &mut batch),
                // These were copied above, as entries.
                Item::Strong { .. } | Item::Lease { .. } => {}
            }
        }
        Ok(self.store.load(&batch, NO_FLUSH, disk)?)
    }

    /// Completes the folder and makes it durable. Returns the cluster that the backup was made of.
    ///
    /// # Errors
    ///
    /// If the backup has ended early, or the disk fails or is full.
    pub fn finish(mut self, disk: &mut dyn JobDisk) -> Result<Description, LoadError> {
        let description = self.reader.finish()?;
        let mut batch = Batch::default();

        // Record in the clock of each partition that it has seen all the new dots. A replica may remove the object of a
        // deleted key only if this clock covers the object's writes. Otherwise, the object stays as a *tombstone*.
        let mut clock = Clock::default();
        clock.advance(self.dot, Stamp::at(self.now));
        let has_eventual_values = self.dot.counter > 0;
        if has_eventual_values {
            for partition in 0..description.partitions {
                PartitionClocks::put(PartitionId(partition), &clock, &mut batch);
            }
        }

        batch.put_record(SETTINGS, &description.settings);
        let has_causal_keys = self.causal_keys > 0;
        batch.put_record(
            RESTORE,
            &Restore::Loaded { description: description.clone(), has_causal_keys },
        );
        self.store.load(&batch, FLUSH, disk)?;
        Ok(description)
    }

    /// Writes the record that says how far a shard has come. The shard gets no history, and a revision far beyond the
    /// `saved` one. Clients may have seen later revisions of the old cluster, and those must not name other values now.
    fn put_shard(&self, shard: ShardId, saved: Revision, clock: LogTime, batch: &mut Batch) {
        let revision = saved.after_restore(self.now);
        let info = Info {
            applied: Index(0),
            clock,
            revision,
            history: History { oldest: revision, ..History::default() },
            // Sessions are named after this number plus a log index. The new log begins again, so the offset keeps a
            // new session from getting the name of an old one.
            session_base: revision.0,
            expiries_from: LogTime(0),
        };
        let (shard_prefix, _shard_end) = Strong::range(shard);
        let info_key = [&shard_prefix[..], &[INFO]].concat();
        batch.put_record(info_key, &info);
    }

    /// Stores a key of `causal` as a write that depends on no other. One actor makes all these writes, and numbers
    /// them.
    fn put_causal(&mut self, key: &[u8], value: Bytes, stamp: Stamp, batch: &mut Batch) {
        self.causal_keys += 1;
        let actor = Actor { generation: Generation::FIRST, span: Span::ALL, replica: 0 };
        let dot = CausalDot { actor, counter: self.causal_keys };
        let mut context = CausalContext { stamp, ..CausalContext::default() };
        context.writes.add(dot);
        let version = Version { dot, context, value: Some(value) };
        causal::stored::put(&Update { key: Bytes::copy_from_slice(key), version }, batch);
    }

    /// Stores a key of `eventual` with all its siblings, which stay concurrent because each has an empty context.
    fn put_eventual(&mut self, SavedKey { key, values }: SavedKey, batch: &mut Batch) {
        let mut object = Object::default();
        // The backup lists the newest sibling first, so write them in reverse.
        for saved in values.into_iter().rev() {
            self.dot.counter += 1;
            let expires = saved.ttl.map(|ttl| Wall(self.now.0.saturating_add(ttl.0)));
            let sibling = if saved.is_delete() {
                Sibling { stamp: saved.stamp, value: None, expires: None }
            } else {
                Sibling { stamp: saved.stamp, value: Some(saved.value), expires }
            };
            object.write(&Context::default(), self.dot, sibling);
        }

        // The reader yields keys only after the first page, so the description is always there.
        let partitions = self.reader.description().map_or(1, |description| description.partitions);
        let partition = PartitionId(partition_of(&key, partitions));
        batch.put_record(object_key(partition, &key), &object);
    }
}
