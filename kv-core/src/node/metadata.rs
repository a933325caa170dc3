//! The metadata group: the Raft group that puts changes of the cluster in order.
//!
//! It is group 0 and exists on every member. Its commands are those of [`crate::cluster`], its state is
//! the layout, and its snapshots consist of one chunk. The leader makes sure that an odd number of
//! members vote, at most five, and that all others get the log, too.
//!
//! The log of the founder begins as if its first entry had been compacted already. No leader can send that entry, so
//! every node that joins first receives a snapshot. A node that joins another cluster deletes the log of its previous
//! one.
//!
//! After an input, `node/raft_groups.rs` calls [`Metadata::submit`] to give the group its work, lets Raft run, and
//! collects the results: committed entries, a received snapshot, and finished reads. The node then switches to the new
//! layout, which concerns all protocols. A layout can also arrive in a message, so it may be ahead of the node's log.
//!
//! The members regularly compare digests of their layouts (`Checks`). A replica that *differs* from the majority
//! *stops* until a snapshot has corrected it. If no majority agrees, the group is *disputed*, and all replicas stop.

use alloc::collections::BTreeSet;
use alloc::vec::Vec;

use bytes::Bytes;

use crate::cluster::{Cluster, MetadataRoles};
use crate::format;
use crate::format::node::Proposal;
use crate::io::outbox::Outbox;
use crate::model::error::ReadFault;
use crate::model::id::{GroupId, Index, LogPosition, NodeId, Replica, Term};
use crate::model::limit::Limit;
use crate::model::message::cluster::ClusterCommand;
use crate::model::message::raft::{Entry, EntryId, Manifest, Membership, Payload};
use crate::model::ring::layout::{FOUNDED_AT, Layout};
use crate::model::settings::{Setting, Settings};
use crate::model::status::Agreement;
use crate::model::time::Mono;
use crate::primitives::hash;
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::raft::consistency_checks::Checks;
use crate::raft::groups::Groups;
use crate::raft::{Group, Limits, OpenError, Opened, ReadId};
use crate::storage::disk::Disk;
use crate::storage::{Batch, Store};

/// The id of the metadata group.
pub const METADATA: GroupId = GroupId(0);

/// The size at which the log of the metadata group is compacted, in bytes.
const LOG_BYTES_MAX: Limit = Limit { usual: 256 << 10, lowest: 2 << 10 };

/// How many entries compaction keeps.
const TRAILING_ENTRIES: u64 = 200;

/// The term in which the log of a founder begins.
pub(super) const FOUNDING_TERM: Term = Term(1);

/// The term in which a founder elects itself.
const FIRST_ELECTED_TERM: Term = Term(2);

/// The timeouts and limits of the metadata group. In a large cluster, the group may *sleep*: its leader sends
/// heartbeats only rarely while there is nothing to do.
pub(super) fn limits(settings: &Settings, layout: Option<&Layout>) -> Limits {
    Limits {
        election_timeout: settings.span(Setting::ElectionTimeoutMs),
        heartbeat: settings.span(Setting::RaftHeartbeatMs),
        log_bytes_max: settings.limit(LOG_BYTES_MAX) as u64,
        trailing_entries: TRAILING_ENTRIES,
        may_sleep: layout.is_some_and(|layout| layout.is_large(settings)),
        ..Limits::default()
    }
}

/// A snapshot of the metadata group. Its only chunk is the encoded layout.
#[derive(Clone, Debug)]
struct Snapshot {
    manifest: Manifest,
    chunk: Bytes,
}

/// What a node keeps beside its replica of the metadata group.
#[derive(Clone, Debug, Default)]
pub(super) struct Metadata {
    /// The latest snapshot, for replicas that lack entries.
    snapshot: Option<Snapshot>,
    /// Whether the leader must review who votes.
    must_review_voters: bool,
    /// The entry or snapshot that was last reported as undecodable.
    undecodable_at: Option<Index>,
}

/// What the metadata group borrows from the node.
pub(super) struct Env<'a> {
    pub now: Mono,
    pub settings: &'a Settings,
    pub reachable: &'a BTreeSet<NodeId>,
    pub cluster: &'a mut Cluster,
    pub groups: &'a mut Groups,
    pub replica_checks: &'a mut Checks,
    pub store: &'a mut Store,
    pub out: &'a mut Outbox,
}

/// What a received snapshot means for the known layout.
pub(super) enum ReceivedSnapshot {
    /// The known layout differs from those of the other replicas, so this one replaces it.
    Correction(Layout),
    /// The snapshot has a later layout than the known one.
    Newer(Layout),
    /// The known layout covers the snapshot already.
    Covered,
}

impl Metadata {
    /// Has the next `submit` check whether the right members vote.
    pub(super) fn request_review(&mut self) {
        self.must_review_voters = true;
    }

    pub(super) fn wants_review(&self) -> bool {
        self.must_review_voters
    }

    /// Gives the group its work: proposals, a change of its voters, compaction of its log, and snapshots to send.
    pub(super) fn submit(&mut self, env: &mut Env<'_>) {
        propose(env);
        if self.must_review_voters {
            self.review_voters(env);
        }

        let Some(group) = env.groups.get(METADATA) else { return };
        let is_log_long = group.log_is_long();
        let wants_snapshot = group.has_snapshot_requests();
        // `touch` borrows a group for a change, and has its outputs collected at the end of the turn.
        if is_log_long && let Some(group) = env.groups.touch(METADATA) {
            // Every applied entry may go, without waiting for a sync. The node has already appended the resulting
            // layout to its own log, and the removal comes later in that log. So a crash that keeps the removal also
            // keeps the layout.
            let durable = Index(u64::MAX);
            let keeps_entries_for_laggards = false;
            group.compact(env.now, durable, keeps_entries_for_laggards);
        }
        if wants_snapshot && !env.replica_checks.is_stopped(METADATA) {
            self.send_snapshot(env);
        }
    }

    /// As the leader, makes sure that the right members vote. If the group refuses the change, the next `submit` tries
    /// again.
    ///
    /// While this replica is stopped, the voters stay as they are: in a dispute, an operator compares their data, and
    /// can choose only among them.
    fn review_voters(&mut self, env: &mut Env<'_>) {
        let may_change_voters =
            |group: &&Group| group.is_leader() && !env.replica_checks.is_stopped(METADATA);
        let Some(group) = env.groups.get(METADATA).filter(may_change_voters) else {
            self.must_review_voters = false;
            return;
        };

        let membership = group.membership();
        let MetadataRoles { voters, learners } =
            env.cluster.choose_metadata_roles(&membership.voters, env.reachable);
        let is_as_wanted = !membership.is_joint()
            && membership.voters == voters
            && membership.learners == learners;
        if is_as_wanted {
            self.must_review_voters = false;
        } else if let Some(group) = env.groups.touch(METADATA)
            && group.change(env.now, voters, learners).is_ok()
        {
            self.must_review_voters = false;
        }
    }

    /// Takes all committed entries. Also returns the layout after the last of them, if any of them changes the layout.
    /// If a hundred nodes join at once, the node thus writes one layout and not a hundred.
    pub(super) fn take_committed(&mut self, env: &mut Env<'_>) -> (Vec<Entry>, Option<Layout>) {
        let mut entries = Vec::new();
        let mut new_layout = None;
        while let Some(entry) = env.groups.next_committed(METADATA) {
            let latest = new_layout.as_ref().or_else(|| env.cluster.layout());
            match latest.map_or(Ok(None), |latest| layout_after(latest, &entry)) {
                Ok(Some(changed)) => new_layout = Some(changed),
                Ok(None) => {}
                // This entry and the later ones wait until the leader has sent a layout that includes its effect.
                Err(fault) => {
                    self.report_undecodable(entry.id.index, &fault, env.out);
                    env.groups.put_back(env.now, METADATA, entry);
                    break;
                }
            }
            entries.push(entry);
        }
        (entries, new_layout)
    }

    /// What the snapshot that waits to be installed means for the layout. `None` if there is none, or it is unreadable.
    pub(super) fn read_received_snapshot(
        &mut self,
        env: &mut Env<'_>,
        disk: &dyn Disk,
    ) -> Option<ReceivedSnapshot> {
        let group = env.groups.get(METADATA)?;
        let known = env.cluster.layout();
        let last = group.to_install()?.last.index;
        // An unreadable chunk is read again with the next input. Until then, nothing is applied.
        let only_chunk = 0;
        let chunk = group.received_chunk(only_chunk, env.store, disk).ok()?;

        let differs = env.replica_checks.agreement(METADATA) == Agreement::Differs;
        let is_newer = |new: &Layout| {
            known.is_some_and(|known| known.cluster == new.cluster && known.at < new.at)
        };
        match chunk.map(|bytes| format::decode::<Layout>(&bytes)) {
            Some(Ok(layout)) if differs => Some(ReceivedSnapshot::Correction(layout)),
            Some(Ok(layout)) if is_newer(&layout) => Some(ReceivedSnapshot::Newer(layout)),
            // An undecodable snapshot matters only if the known layout does not cover it.
            Some(Err(_)) if known.is_none_or(|known| known.at < last) => {
                let fault = ReadFault::Undecodable("a snapshot of the metadata group");
                self.report_undecodable(last, &fault, env.out);
                None
            }
            _ => Some(ReceivedSnapshot::Covered),
        }
    }

    /// As the leader, makes a snapshot for replicas that lack entries, and sends it.
    fn send_snapshot(&mut self, env: &mut Env<'_>) {
        let Some(layout) = env.cluster.layout() else { return };
        let Some(group) = env.groups.touch(METADATA) else { return };
        if group.take_snapshot_request() {
            let chunk = Bytes::from(format::encode(layout));
            let manifest = group.offer_snapshot(group.applied(), [hash::of(&chunk)].into());
            self.snapshot = manifest.map(|manifest| Snapshot { manifest, chunk });
        }

        group.send_chunks(|id, _only_chunk| {
            let offered = self.snapshot.as_ref().filter(|snapshot| snapshot.manifest.id() == id);
            offered.map(|snapshot| snapshot.chunk.clone()).into()
        });
    }

    /// Reports an entry or a snapshot that cannot be decoded, but only once.
    fn report_undecodable(&mut self, at: Index, fault: &ReadFault, out: &mut Outbox) {
        if self.undecodable_at != Some(at) {
            self.undecodable_at = Some(at);
            out.read_fault(fault);
        }
    }
}

/// Reads the metadata group of a node that knows a layout.
///
/// The group hands out its committed entries again, and does not skip ahead to `layout.at`. Skipping would treat the
/// node's own entries up to there as committed. But the layout may have come in a message, while those entries are ones
/// that a later leader has replaced.
pub(super) fn read(
    me: Replica,
    layout: &Layout,
    store: &Store,
    disk: &dyn Disk,
) -> Result<Opened, OpenError> {
    Ok(Opened::read(METADATA, me, store, disk)?
        .unwrap_or_else(|| empty_replica(me, layout, store.end())))
}

/// Creates the metadata group of a cluster that this node has just founded or joined, or of a new *era*: a fresh start
/// of the group after the loss of its majority. The batch removes the previous group, and writes the new one.
pub(super) fn begin(env: &Env<'_>, layout: &Layout, entropy: u64, batch: &mut Batch) -> Group {
    Group::remove(METADATA, batch);

    let me = env.cluster.hello().replica();
    let log_end = env.store.end();
    let is_founder = super::layout_switch::is_founder(layout, me);
    let opened = if is_founder {
        let founding_entry = EntryId { term: FOUNDING_TERM, index: FOUNDED_AT };
        Opened::starting_after(METADATA, me, founding_entry, Membership::of([me]), log_end)
            .in_era(layout.era())
    } else {
        empty_replica(me, layout, log_end)
    };

    let mut group = Group::open(opened, limits(env.settings, Some(layout)), entropy, env.now);
    if is_founder {
        group.campaign(env.now);
    }
    group.write(batch);
    group
}

/// A replica without entries, which waits for a snapshot. `log_end` is where the node's own log ends.
fn empty_replica(me: Replica, layout: &Layout, log_end: LogPosition) -> Opened {
    Opened::new(METADATA, me, Membership::default(), log_end).in_era(layout.era())
}

pub(super) fn is_leader(groups: &Groups) -> bool {
    groups.get(METADATA).is_some_and(Group::is_leader)
}

/// Whether new layouts reach this node: it reaches most members, and the leader among them. `reachable` includes
/// this node itself.
pub(super) fn is_in_touch(
    groups: &Groups,
    cluster: &Cluster,
    reachable: &BTreeSet<NodeId>,
) -> bool {
    let leader = groups.get(METADATA).and_then(Group::leader);
    let is_majority = |layout: &Layout| layout.members.len() < 2 * reachable.len();
    leader.is_some_and(|leader| reachable.contains(&leader.node))
        && cluster.layout().is_some_and(is_majority)
}

/// Appends the commands of this node, and those that it was sent as the leader, to the log.
fn propose(env: &mut Env<'_>) {
    for (epoch, command) in env.cluster.take_proposals() {
        let proposal = Proposal { epoch, command };
        if !env.replica_checks.is_stopped(METADATA)
            && let Some(group) = env.groups.touch(METADATA)
        {
            // If the command is refused, the member that needs it proposes it again.
            let _ = group.propose(env.now, Bytes::from(format::encode(&proposal)));
        }
    }
}

/// Hands the groups that this node has founded to the first node in the list of founders.
///
/// That node normally founds the cluster and leads every group. If it was late, this node has founded the cluster
/// instead. Each group is transferred as soon as the first node votes in it, unless the group has had another election
/// since its founding.
pub(super) fn transfer_to_first_listed(now: Mono, groups: &mut Groups, cluster: &Cluster) {
    let Some(first) = cluster.founded_instead_of() else { return };
    let founded =
        groups.iter().filter(|group| group.is_leader() && group.term() == FIRST_ELECTED_TERM);
    let first_as_voter = |group: &Group| {
        let mut voters = group.membership().voters.iter();
        Some((group.id(), *voters.find(|voter| voter.node == first)?))
    };

    for (id, voter) in founded.filter_map(first_as_voter).collect::<Vec<_>>() {
        if let Some(group) = groups.touch(id) {
            // A failed transfer is repeated.
            let _ = group.transfer(now, voter);
        }
    }
}

/// Takes part in the comparison of layouts: supplies the digest of this node's, and gets it replaced if it differs.
pub(super) fn take_part_in_comparison(env: &mut Env<'_>) {
    let Some(group) = env.groups.get(METADATA) else { return };
    let Some(layout) = env.cluster.layout() else { return };

    // A comparison wants the digest after the entry `at`. Answer once this replica has applied all that is committed.
    if let Some(at) = env.replica_checks.wanted_at(METADATA)
        && env.groups.unapplied(METADATA) == 0
        && !group.is_installing()
        && at <= group.applied()
    {
        // Digests are comparable only if they are of the layout right after the entry `at`. The replica may be past
        // that entry, and a layout that came in a message may be ahead of the log.
        let is_comparable = at == group.applied() && layout.at <= at;
        env.replica_checks.digest_value(group, is_comparable.then(|| hash::of_value(layout)));
    }

    if env.replica_checks.agreement(METADATA) != Agreement::Differs {
        return;
    }

    // This replica needs a snapshot, and first asks for one. A leader cannot send itself a snapshot, so if this replica
    // leads, a later call hands the group over.
    if !group.awaits_snapshot() && !group.is_installing() {
        env.groups.request_snapshot(METADATA);
    } else if let Some(successor) = env.replica_checks.successor(group, env.reachable)
        && let Some(group) = env.groups.touch(METADATA)
        && !group.is_handing_over()
    {
        group.hand_over(env.now, successor);
    }
}

/// Takes the finished linearizable reads, and calls `on_read` for each that proves the layout to be the latest. A read
/// proves nothing while committed entries wait to be applied.
pub(super) fn finish_reads(groups: &mut Groups, mut on_read: impl FnMut(ReadId)) {
    let is_applied = groups.unapplied(METADATA) == 0;
    while let Some((read, result)) = groups.next_read_of(METADATA) {
        if is_applied && result.is_ok() {
            on_read(read);
        }
    }
}

/// The layout after a committed entry, or `None` if the entry does not change it.
pub(super) fn layout_after(before: &Layout, entry: &Entry) -> Result<Option<Layout>, ReadFault> {
    let Payload::Command(command) = &entry.payload else { return Ok(None) };
    let is_already_applied = entry.id.index <= before.at;
    if is_already_applied {
        return Ok(None);
    }

    let Proposal { epoch, command } = format::decode(command)
        .map_err(|_| ReadFault::Undecodable("a command of the metadata group"))?;
    // `epoch` is that of the layout which the proposer knew. Most commands are refused if the layout has changed since.
    let after = Cluster::apply(before, entry.id.index, epoch, &command);
    if is_skipped_by_bug(&command) {
        return Ok(after.map(|after| Layout { auth: before.auth.clone(), ..after }));
    }
    Ok(after)
}

/// Always false, unless a test has injected the bug that a replica skips changes of the users.
fn is_skipped_by_bug(command: &ClusterCommand) -> bool {
    is_injected(Bug::AuthChangeSkipped) && matches!(command, ClusterCommand::ChangeAuth(_))
}
