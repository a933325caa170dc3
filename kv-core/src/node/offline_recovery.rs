//! Recovers the metadata group, or a damaged log, in the data folder of a stopped node.
//!
//! `kv recover` uses this when a majority of the metadata group is lost for good, so that no command can be committed.
//! [`Survivor::read`] finds what is left in the folder, [`Survivor::plan`] shows the operator the resulting layout, and
//! [`Survivor::recover`] writes it.
//!
//! The group then begins a new *era*, in which this node, the *survivor*, is the only voter. All members that the
//! operator does not keep are removed. The store makes all of that durable in one step, by replacing its *manifest*,
//! the list of its files. So an interrupted recovery has changed nothing. When the node runs again, it recovers the
//! shards that need it.
//!
//! A folder is *outdated* if it has lost durable data. Its node must then go on under a new identity, or *incarnation*,
//! because under the old one it could vote twice. There are three such cases:
//!
//! - The log is damaged, and is cut off there.
//! - The log is an old copy, which does not continue the tables.
//! - The folder was [renewed](super::renewal): the node has noticed a loss earlier, and has given up its incarnation.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use thiserror::Error;

use super::OpenError;
use super::metadata::{self, METADATA};
use super::opening::{check_version, read};
use super::renewal::{self, SeenWrites};
use crate::cluster::recovery;
use crate::format::check::{StopReason, StoppedReplica};
use crate::format::keys::{IDENTITY, LAYOUT};
use crate::format::node::Identity;
use crate::model::error::RequestError;
use crate::model::id::{Incarnation, Index, LogPosition, NodeId, Replica, ShardId};
use crate::model::message::raft::{EntryId, Membership};
use crate::model::release::Release;
use crate::model::ring::layout::{Layout, Member};
use crate::model::time::Mono;
use crate::raft::{self, Group, Limits, Opened};
use crate::storage::disk::{Disk, DiskError, JobDisk};
use crate::storage::{Batch, Damage, Store, StoreOptions};

/// What is left in a data folder. Reading it changes nothing.
#[derive(Debug)]
pub struct Survivor {
    /// The layout after all entries in the log of the metadata group. Any of them may have been acknowledged.
    pub layout: Layout,
    /// Who votes in that group.
    pub membership: Membership,
    /// The node that the folder belongs to.
    pub me: Replica,
    /// The shards of `strong` whose keys the folder has.
    pub shards: Vec<ShardId>,
    /// The first damage in the node's log, and the number of durable batches from there on.
    pub damage: Option<(Damage, u64)>,
    /// Whether the folder has lost durable data, so that the node needs a new incarnation.
    is_outdated: bool,
    /// The shards in which this node has another history than the other members.
    diverged_shards: Vec<ShardId>,
    store: Store,
    identity: Identity,
    /// The end of the log of the metadata group, with the latest term that the node knows.
    log_end: EntryId,
}

/// The state of the metadata group after all entries in the node's log.
struct ReplayedMetadata {
    layout: Layout,
    membership: Membership,
    log_end: EntryId,
}

/// The shards of `strong` in a data folder.
#[derive(Default)]
struct StoredShards {
    with_keys: Vec<ShardId>,
    diverged_shards: Vec<ShardId>,
}

/// Why a folder was not recovered. Nothing changed, unless the disk has failed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum RecoveryError {
    /// What a recovery needs cannot be read.
    #[error(transparent)]
    Open(#[from] OpenError),
    /// The node has never been in a cluster, or was removed from it.
    #[error(
        "it does not belong to a member of a cluster; nothing was changed. Use the folder of another node, or save its keys with kv backup --from"
    )]
    NotMember,
    /// The members to keep cannot form a cluster.
    #[error(transparent)]
    Refused(#[from] RequestError),
    /// The result could not be written.
    #[error("{0}; check the disk, and run the command again")]
    Disk(#[from] DiskError),
}

impl Survivor {
    /// Reads a data folder, as far as its log is intact.
    ///
    /// # Errors
    ///
    /// If the folder is not that of a member, has an unsupported version, or a record that is needed cannot be read.
    pub fn read(
        options: StoreOptions,
        release: &Release,
        disk: &dyn Disk,
    ) -> Result<Self, RecoveryError> {
        let (mut store, damage) =
            Store::open_despite_damage(options, disk).map_err(OpenError::Storage)?;
        let identity: Option<Identity> =
            read(&mut store, disk, IDENTITY, "the identity of the node")?;
        let layout: Option<Layout> = read(&mut store, disk, LAYOUT, "the layout")?;
        check_version(layout.as_ref(), release)?;
        let (identity, layout) = identity.zip(layout).ok_or(RecoveryError::NotMember)?;

        let me =
            Replica { node: NodeId::of_name(&identity.name), incarnation: identity.incarnation };
        // A renewal marks the folder by replacing the node's incarnation in the stored layout with `GIVEN_UP`.
        let is_renewed = layout.is_member(me.node, Member::GIVEN_UP);

        let group = Opened::read(METADATA, me, &store, disk).map_err(OpenError::from)?;
        let ReplayedMetadata { mut layout, membership, log_end } =
            replay_metadata(layout, group.as_ref());
        if !is_renewed && !layout.is_member(me.node, me.incarnation) {
            return Err(RecoveryError::NotMember);
        }
        // The recovered layout names the release that recovers the folder, which may be newer than the stored one.
        if let Some(member) = layout.members.get_mut(&me.node) {
            member.release = release.clone();
        }

        let StoredShards { with_keys: shards, diverged_shards } =
            read_shards(me, is_renewed, &mut store, disk)?;
        let is_outdated =
            is_renewed || damage.is_some() || renewal::has_outdated_log(&mut store, disk);
        Ok(Self {
            layout,
            membership,
            me,
            shards,
            damage,
            is_outdated,
            diverged_shards,
            store,
            identity,
            log_end,
        })
    }

    /// Whether the node has added entries to a shard of `strong` while its folder was outdated. A recovery from this
    /// folder keeps that history of the shard, and discards that of the other members.
    #[must_use]
    pub fn has_diverged(&self) -> bool {
        !self.diverged_shards.is_empty()
    }

    /// Whether the node cannot go on as the incarnation that it was.
    #[must_use]
    pub fn is_outdated(&self) -> bool {
        self.is_outdated
    }

    /// Whether these members are a majority of the metadata group.
    #[must_use]
    pub fn is_majority(&self, nodes: &BTreeSet<NodeId>) -> bool {
        raft::is_quorum(&self.membership, |voter| {
            nodes.contains(&voter.node) && self.layout.is_member(voter.node, voter.incarnation)
        })
    }

    /// The layout that [`Self::recover`] would write. `keep` names the other members that stay. `entropy` is a random
    /// number, from which the new era is derived, and the new incarnation if the folder is outdated.
    ///
    /// # Errors
    ///
    /// If the members to keep cannot form a cluster.
    pub fn plan(&self, keep: &BTreeSet<NodeId>, entropy: u64) -> Result<Layout, RecoveryError> {
        let incarnation = if self.is_outdated { Incarnation(entropy) } else { self.me.incarnation };
        // In the diverged shards, the other members' history gives way to this node's.
        let layout = recovery::without_majority(
            &self.layout,
            Replica { incarnation, ..self.me },
            keep,
            &self.diverged_shards,
            entropy,
        )?;
        // The recovery counts as one more entry, after all those of the old log.
        Ok(Layout { at: self.log_end.index.next(), ..layout })
    }

    /// Makes the node the only voter of the metadata group, and removes all other members except those to keep.
    /// `entropy` must be random.
    ///
    /// # Errors
    ///
    /// If [`Self::plan`] fails, which changes nothing, or if the disk does. The recovery must then be repeated.
    pub fn recover(
        mut self,
        keep: &BTreeSet<NodeId>,
        entropy: u64,
        disk: &mut dyn JobDisk,
    ) -> Result<(), RecoveryError> {
        let layout = self.plan(keep, entropy)?;
        let me = Replica { incarnation: layout.members[&self.me.node].incarnation, ..self.me };
        let base = EntryId { term: self.log_end.term.next(), index: layout.at };
        let opened =
            Opened::starting_after(METADATA, me, base, Membership::of([me]), LogPosition::START);

        // Replace the metadata group with one whose log begins after the old one. The group is opened only to be
        // written, so its limits and its time do not matter.
        let mut batch = Batch::default();
        Group::remove(METADATA, &mut batch);
        Group::open(opened.in_era(layout.era()), Limits::default(), entropy, Mono(0))
            .write(&mut batch);
        if self.is_outdated {
            renewal::end_incarnation(&mut self.store, &*disk, SeenWrites::Keep, &mut batch)?;
        }

        batch.put_record(LAYOUT, &layout);
        batch.put_record(IDENTITY, &Identity { incarnation: me.incarnation, ..self.identity });
        // This writes the readable part of the log and the batch to a table, and abandons the log with any damage.
        Ok(self.store.replace_log(&batch, disk)?)
    }
}

/// Applies the whole log of the metadata group to the stored layout, committed or not, because any entry may have been
/// acknowledged. `group` is `None` if the folder has no replica of that group.
fn replay_metadata(mut layout: Layout, group: Option<&Opened>) -> ReplayedMetadata {
    let Some(group) = group else {
        // Without a replica, the node knows no voters, no entry after its layout, and no term after the first.
        let log_end = EntryId { term: metadata::FOUNDING_TERM, index: layout.at };
        return ReplayedMetadata { layout, membership: Membership::default(), log_end };
    };
    let log = group.log();

    // The log begins after the stored layout if a snapshot has arrived, but is not installed yet. The entries then do
    // not continue that layout.
    let continues_layout = log.base().index <= layout.at;
    if continues_layout {
        for entry in log.from(Index(0)) {
            match metadata::layout_after(&layout, entry) {
                Ok(Some(changed)) => layout = changed,
                Ok(None) => {}
                // Later entries build on this one, so they cannot be applied either. A running node stops here too.
                Err(_undecodable) => break,
            }
        }
    }

    let (term, _vote) = group.state();
    let log_end = EntryId { term, index: log.last().index.max(layout.at) };
    ReplayedMetadata { layout, membership: Membership::clone(log.membership()), log_end }
}

/// Finds the shards whose keys the folder has, and those among them whose history differs from that of other members.
fn read_shards(
    me: Replica,
    is_renewed: bool,
    store: &mut Store,
    disk: &dyn Disk,
) -> Result<StoredShards, RecoveryError> {
    let mut shards = StoredShards::default();
    for (shard, opened) in renewal::open_shards(me, store, disk)? {
        // A replica that has never received a snapshot has no keys.
        let has_keys = opened.is_some_and(|opened| Index(0) < opened.log().last().index);
        if !has_keys {
            continue;
        }
        shards.with_keys.push(shard);

        // A renewal stops a replica with the reason `Conflicts` if the node had added entries to its outdated log.
        let stopped = read(store, disk, &StoppedReplica::key(shard.group()), "a check")?;
        let has_conflicts =
            matches!(stopped, Some(StoppedReplica { reason: StopReason::Conflicts { .. }, .. }));
        if is_renewed && has_conflicts {
            shards.diverged_shards.push(shard);
        }
    }
    Ok(shards)
}
