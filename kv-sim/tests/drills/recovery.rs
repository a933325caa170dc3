//! Drills of recovery: a Raft group has lost its majority for good, and an operator lets it go on with what the
//! *survivors* have.
//!
//! Writes that only the lost nodes had are gone. But clients still remember revisions and sessions from those writes
//! ([`Memories`]), and the recovered group must never take them for current ones.
//!
//! There are two ways to recover. While the metadata group works, a request recovers the shards. Otherwise, the
//! operator stops one node and runs `kv recover` on its folder.
//!
//! Nodes are named by their index in the simulator, a `u16`: n1 is 0. A time such as `millis(500).plus_latencies(4)` is
//! 500 ms plus four times the longest latency of a message, so that the drills also work in slow networks.

use std::collections::BTreeSet;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Code, Conflict, RequestError};
use kv_core::model::id::{GroupId, NodeId, Revision, ShardId};
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::strong::{
    Action as KeyAction, Condition, Session, SessionSeq, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::metadata::METADATA;
use kv_core::node::offline_recovery::Survivor;
use kv_core::storage::{StoreOptions, inspect};

use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::{KEYSPACES, get, key, put, strong};
use super::{Verdict, require};
use kv_sim::action::Action;

/// The shard that loses its majority.
pub(super) const SHARD: ShardId = ShardId(0);

/// A recovered shard must skip at least this many revisions.
const SKIPPED_REVISIONS_MIN: u64 = 1_000;

/// What a recovery does with the members that were lost.
#[derive(Clone, Copy, PartialEq, Eq)]
enum LostMembers {
    Removed,
    Kept,
}

/// The majority of a shard takes writes that the other replicas miss, and is then lost. An operator recovers the shard,
/// or the metadata group if that has lost its majority too. Later, the lost nodes return.
pub(super) fn lost_majority(cluster: &mut Cluster) -> Verdict {
    // Half of the large clusters use five replicas, so that there are two survivors to choose from.
    if cluster.setup.nodes >= 5 && cluster.rng.below(2) == 0 {
        let changes = [(Setting::Replicas, 5)].into();
        cluster.call_until_done(FIRST_NODE, &AdminRequest::Set { changes }.into())?;
        cluster.wait_until_settled()?;
    }

    // A random majority of the voters is lost, and the rest survive.
    let mut lost = voters_of(cluster, SHARD.group())?;
    let first = cluster.rng.below(lost.len() as u64) as usize;
    lost.rotate_left(first);
    let survivors = lost.split_off(lost.len() / 2 + 1);

    // The survivors stop one after the other, so each has more keys than the one before. All keys in `kept` must
    // outlast the recovery, which therefore has to choose the survivor that stopped last.
    let mut kept = Vec::new();
    for &node in &survivors {
        kept.extend(write_keys(cluster, kept.len())?);
        cluster.act(Action::Crash { node })?;
    }

    // Only the nodes that are about to be lost still have a running replica, so no survivor gets these writes.
    let memories = Memories::write_and_remember(cluster)?;
    cluster.crash_each(&lost)?;
    cluster.start_each(&survivors)?;

    let lost_members = recover_groups(cluster, &lost)?;
    if lost_members == LostMembers::Kept {
        cluster.start_each(&lost)?;
    }
    cluster.wait_until_settled()?;
    memories.require_refused(cluster)?;
    // Removed nodes return only now, because the cluster does not count as settled while they run.
    if lost_members == LostMembers::Removed {
        restart_removed(cluster, &lost)?;
    }
    require_kept(cluster, &kept)?;
    require_service(cluster)
}

/// A leader takes a write that reaches nobody. Its successor gives the same revision to another value. Then the
/// successor is lost, and the deposed leader is the survivor.
pub(super) fn deposed_survivor(cluster: &mut Cluster) -> Verdict {
    let key = write_keys(cluster, 0)?.remove(0);
    let survivor = cluster.leader(SHARD.group())?;
    let mut lost = voters_of(cluster, SHARD.group())?;
    lost.retain(|node| *node != survivor);

    for &to in &lost {
        cluster.act(Action::Cut { from: survivor, to })?;
    }
    let outcome = cluster.call(survivor, put(Keyspace::Strong, key.clone(), "doubtful".into()))?;
    require!(outcome.is_err(), "a leader without followers has confirmed a write");
    cluster.act(Action::Crash { node: survivor })?;
    cluster.act(Action::Heal)?;

    let revision = put_strong(cluster, &key)?;
    cluster.crash_each(&lost)?;
    cluster.act(Action::Restart { node: survivor })?;
    recover_groups(cluster, &lost)?;

    // A client that knows the lost revision must not be able to delete the survivor's value with it.
    match cluster.call_with_retries(&strong(delete_if(key, Condition::Revision(revision), None)))? {
        Reply::Strong(StrongReply::Unmet { found: Some(_), .. }) => Ok(()),
        other => Err(format!("a write that requires a lost revision ends with {other:?}")),
    }
}

/// No node can go on, as if each had a damaged log. An operator recovers one, and empties the others. Only the log of
/// the recovered node is really damaged, because the others never start with their old disks.
pub(super) fn damaged_logs(cluster: &mut Cluster) -> Verdict {
    let nodes = cluster.running();
    let node = voters_of(cluster, SHARD.group())?[0];
    let kept = write_keys(cluster, 0)?;
    let log = cluster.world.disk(node).and_then(|disk| inspect::inspect(disk).ok()?.log.ok());
    let intact_end = log.ok_or("the log cannot be read")?.end;

    let memories = Memories::write_and_remember(cluster)?;
    cluster.run_for(cluster.millis(3_000).plus_latencies(4));
    let old_incarnation = cluster.world.view(node).map(|view| view.incarnation);
    cluster.crash_each(&nodes)?;

    // A bit is flipped where the log ended before `write_and_remember`, so that the node loses those writes. The flip
    // hits the checksum of the next record, unless the block or the segment has ended there. So it may do no damage.
    let flip = Action::Flip { node, file: intact_end.segment, offset: intact_end.offset, bit: 0 };
    let is_damaged = cluster.act(flip).is_ok();
    cluster.act(Action::Restart { node })?;
    // A node that finds its log damaged *renews* its folder: it sets a copy of its files aside, and goes on without the
    // end of the log. The log is then *cut*.
    let is_cut = is_damaged && cluster.has_renewed_folder(node);
    cluster.act(Action::Crash { node })?;

    let no_other_member = BTreeSet::new();
    recover(cluster, node, &no_other_member)?;
    if is_cut {
        // The node has forgotten writes that it had confirmed, so it must count as a new data folder.
        let incarnation = cluster.world.view(node).map(|view| view.incarnation);
        require!(incarnation != old_incarnation, "a node with a cut log keeps its incarnation");
    }
    cluster.wait_until_settled()?;

    for &other in nodes.iter().filter(|other| **other != node) {
        cluster.act(Action::Wipe { node: other })?;
    }
    cluster.join_one_by_one(&nodes)?;
    memories.require_refused(cluster)?;
    require_kept(cluster, &kept)?;
    require_service(cluster)
}

/// What clients remember of the first shard, from writes that are about to be lost.
pub(super) struct Memories {
    key: Bytes,
    revision: Revision,
    session: Session,
}

impl Memories {
    /// Writes a key three times, and opens a session.
    pub(super) fn write_and_remember(cluster: &mut Cluster) -> Verdict<Self> {
        // No other part of a drill uses a key this far down the sequence.
        let key = keys_of_shard(cluster)?.nth(1_000).ok_or("the shard has no keys")?;
        let mut revision = Revision::FIRST;
        for _ in 0..3 {
            revision = put_strong(cluster, &key)?;
        }

        let Reply::Strong(StrongReply::Session(name)) =
            cluster.call_with_retries(&strong(StrongRequest::OpenSession { shard: SHARD }))?
        else {
            return Err("a session is not opened".into());
        };
        // A session has a name for each shard, but only that of the key's shard matters here.
        let session = Session(vec![name; cluster.setup.shards as usize]);
        Ok(Self { key, revision, session })
    }

    /// Requires that the shard has skipped far beyond the lost revision, so that no other value ever gets that
    /// revision. A watch from the lost revision and a write in the old session must both be refused.
    pub(super) fn require_refused(self, cluster: &mut Cluster) -> Verdict {
        let Self { key, revision, session } = self;
        let lost = revision.0;
        let next = put_strong(cluster, &key)?.0;
        require!(
            lost + SKIPPED_REVISIONS_MIN < next,
            "revision {lost} was lost, and the next one is {next}"
        );

        let watch = StrongRequest::Watch {
            shard: SHARD,
            keys: KeyRange::ALL,
            previous: false,
            waits: false,
            after: Some(revision),
            limit: 10,
        };
        let session = SessionSeq { session, seq: 1, acknowledged: 0 };
        let write = delete_if(key, Condition::Any, Some(session));
        for (request, expected) in [(watch, Code::Compacted), (write, Code::SessionExpired)] {
            let mut ask = || cluster.call(cluster.leader(SHARD.group())?, strong(request.clone()));
            // If the leader is just handing over, a write may end without a result.
            let outcome = match ask()? {
                Err(RequestError::Unknown(_)) => ask()?,
                outcome => outcome,
            };
            let code = outcome.as_ref().err().map(RequestError::code);
            require!(code == Some(expected), "{outcome:?} instead of {expected}");
        }
        Ok(())
    }
}

/// Recovers whatever has lost its majority. After a recovery of shards, random nodes crash and restart.
fn recover_groups(cluster: &mut Cluster, lost: &[u16]) -> Verdict<LostMembers> {
    // The voters of the metadata group may have changed until the last moment. So the drill does what an operator would
    // do: it waits, and sees whether that group gets a leader.
    cluster.run_for(cluster.millis(15_000).plus_latencies(40));
    if cluster.leader(METADATA).is_err() {
        // This keeps only the running nodes as members, so it removes the lost ones.
        recover_metadata(cluster)?;
        return Ok(LostMembers::Removed);
    }

    let lost_members =
        if cluster.rng.below(3) > 0 { LostMembers::Removed } else { LostMembers::Kept };
    recover_shards(cluster, lost[0])?;
    for &node in lost {
        let victim = cluster.any_node();
        cluster.crash_and_restart(victim)?;
        if lost_members == LostMembers::Removed {
            let asked = cluster.any_node();
            cluster.run_for(cluster.millis(1_000).plus_latencies(10));
            cluster.call_until_done(asked, &forced_removal(cluster, node))?;
        }
    }
    Ok(lost_members)
}

fn forced_removal(cluster: &Cluster, node: u16) -> Request {
    AdminRequest::RemoveMember { node: cluster.world.node_id(node), force: true }.into()
}

/// Recovers the shards as `kv members remove` does when it is asked to remove a lost node.
fn recover_shards(cluster: &mut Cluster, lost_node: u16) -> Verdict {
    // A forced removal is refused while shards lack their majority.
    let node = cluster.any_node();
    let outcome = cluster.call(node, forced_removal(cluster, lost_node))?;
    require!(
        matches!(outcome, Err(RequestError::Conflict(Conflict::MajorityLost { .. }))),
        "a forced removal ends with {outcome:?}"
    );

    // A recovery is refused too if it names no survivor (`None`) for a shard that has one.
    let reply = cluster.call_with_retries(&AdminRequest::FindLostShards.into())?;
    let Reply::LostShards(shards) = reply else { return Err("no lost shards are listed".into()) };
    require!(
        shards.iter().all(|shard| !shard.is_empty),
        "a shard with a survivor would start empty"
    );
    let emptied = AdminRequest::RecoverShards([(SHARD, None)].into());
    let outcome = cluster.call(node, Request::Admin(emptied))?;
    require!(
        matches!(outcome, Err(RequestError::Conflict(Conflict::SurvivorChanged { .. }))),
        "a recovery with another survivor ends with {outcome:?}"
    );

    // With the survivors that the cluster has listed, the recovery succeeds.
    let shards = shards.iter().map(|lost| (lost.shard, lost.source())).collect();
    cluster.call_with_retries(&Request::Admin(AdminRequest::RecoverShards(shards)))?;
    Ok(())
}

/// Stops a node and recovers the metadata group on it. The other running nodes are kept.
fn recover_metadata(cluster: &mut Cluster) -> Verdict {
    let node = cluster.any_node();
    super::advice::recover_at(cluster, node)
}

/// Runs `kv recover` on a stopped node, and starts the node. Power failures interrupt up to two earlier runs of the
/// tool. The nodes in `keep` stay members. The node crashes once more while it recovers the shards.
pub(super) fn recover(cluster: &mut Cluster, node: u16, keep: &BTreeSet<NodeId>) -> Verdict {
    let release = cluster.world.machines()[usize::from(node)].release.clone();
    cluster.with_power_failures(node, |disk, entropy| {
        Survivor::read(StoreOptions::SIMULATED, &release, &*disk)?.recover(keep, entropy, disk)
    })?;

    cluster.act(Action::Restart { node })?;
    let failure = cluster.world.failure(node);
    require!(cluster.world.is_up(node), "a recovered node does not start: {failure:?}");

    let until_crash = Micros::from_millis(cluster.rng.below(700));
    cluster.run_for(until_crash);
    cluster.crash_and_restart(node)
}

/// Starts nodes that were removed. They must learn that, and refuse all requests.
fn restart_removed(cluster: &mut Cluster, lost: &[u16]) -> Verdict {
    cluster.start_each(lost)?;
    // Each node's own layout must show its removal.
    let all_know = |cluster: &Cluster| lost.iter().all(|node| cluster.is_removed(*node, *node));
    cluster.wait_until(
        cluster.millis(30_000).plus_latencies(60),
        "the lost nodes know that they were removed",
        all_know,
    )?;
    cluster.run_for(cluster.millis(5_000).plus_latencies(20));

    for &node in lost {
        let outcome = cluster.call(node, get(Keyspace::Strong, key(0)))?;
        require!(outcome.is_err(), "n{} was removed, but answers", node + 1);
        cluster.act(Action::Crash { node })?;
    }
    cluster.wait_until_settled()
}

/// Requires that all keyspaces take writes, and that the replicas of each shard end up equal.
pub(super) fn require_service(cluster: &mut Cluster) -> Verdict {
    for keyspace in KEYSPACES {
        for key in (0..8).map(key) {
            cluster.call_with_retries(&put(keyspace, key, Bytes::from_static(b"new")))?;
        }
    }

    let layout = cluster.layout()?;
    let replica_count: usize = layout.shards.iter().map(|shard| shard.replicas.len()).sum();
    let are_equal = |cluster: &Cluster| {
        let replicas: Vec<_> =
            cluster.running().into_iter().flat_map(|node| cluster.world.shards(node)).collect();
        // Equal replicas have the same digest, so each shard must have exactly one entry in this set.
        let states: BTreeSet<_> =
            replicas.iter().map(|(shard, _, digest)| (*shard, *digest)).collect();
        states.len() == layout.shards.len() && replicas.len() == replica_count
    };
    cluster.wait_until(
        cluster.millis(30_000).plus_latencies(60),
        "each shard has equal replicas, and no others",
        are_equal,
    )
}

/// Requires that each of these keys of `strong` still has the value that `put_strong` gave it: the key itself.
fn require_kept(cluster: &mut Cluster, keys: &[Bytes]) -> Verdict {
    keys.iter().try_for_each(|key| cluster.require_value(Keyspace::Strong, key, Some(key)))
}

/// The voters of a Raft group, as its leader sees them.
pub(super) fn voters_of(cluster: &Cluster, group: GroupId) -> Verdict<Vec<u16>> {
    let view = cluster.world.view(cluster.leader(group)?).ok_or("the leader is down")?;
    let voters = view
        .groups
        .iter()
        .filter(|state| state.group == group)
        .flat_map(|state| &state.membership.voters);
    Ok(voters.map(|voter| cluster.index_of(voter.node)).collect())
}

/// An endless sequence of keys that belong to [`SHARD`].
pub(super) fn keys_of_shard(cluster: &Cluster) -> Verdict<impl Iterator<Item = Bytes> + use<>> {
    let layout = cluster.layout()?;
    Ok((100..).map(key).filter(move |key| layout.shard_of(key) == Some(SHARD)))
}

/// Writes the five keys of the shard that follow the first `written` ones, and gives all running replicas time to get
/// them.
fn write_keys(cluster: &mut Cluster, written: usize) -> Verdict<Vec<Bytes>> {
    let keys: Vec<Bytes> = keys_of_shard(cluster)?.skip(written).take(5).collect();
    for key in &keys {
        put_strong(cluster, key)?;
    }
    cluster.run_for(cluster.millis(2_000).plus_latencies(8));
    Ok(keys)
}

fn delete_if(key: Bytes, condition: Condition, session: Option<SessionSeq>) -> StrongRequest {
    let operation = WriteOperation { key, condition, action: KeyAction::Delete };
    StrongRequest::Write { operations: [operation].into(), session }
}

/// Writes a key as its own value, and returns the revision.
fn put_strong(cluster: &mut Cluster, key: &Bytes) -> Verdict<Revision> {
    match cluster.call_with_retries(&put(Keyspace::Strong, key.clone(), key.clone()))? {
        Reply::Strong(StrongReply::Written { revision, .. }) => Ok(revision),
        other => Err(format!("a put is answered with {other:?}")),
    }
}
