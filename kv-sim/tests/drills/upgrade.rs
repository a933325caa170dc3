//! The drill of an upgrade: two releases share a cluster under faults, and no node gets a message that it cannot
//! understand.
//!
//! The *cluster version* decides which formats the members use. It stays at the old value while nodes change their
//! release, so each can still go back. Once all run the new release, an operator *finalizes* the upgrade, which raises
//! the version. A *session* of `strong`, in which each numbered write takes effect at most once, must survive that.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::{Code, RequestError};
use kv_core::model::release::ClusterVersion;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::strong::{
    Action as WriteAction, Condition, Session, SessionSeq, StrongReply, StrongRequest,
    WriteOperation,
};
use kv_core::model::request::{Reply, Request};

use super::cluster::Cluster;
use super::keyspace::{KEYSPACES, key, put};
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::clients::mixed::one_of;
use kv_sim::clients::operations::strong;
use kv_sim::testbed::machine;

const NEW: ClusterVersion = ClusterVersion::NEWEST;

/// The number of a write in its session.
#[derive(Clone, Copy)]
struct Seq(u64);

const SESSION_KEY: &str = "in a session";

/// Nodes crash, and return with either release, while links are cut. Then all are upgraded, and that is finalized.
pub(super) fn rolling(cluster: &mut Cluster) -> Verdict {
    let earlier_versions = Vec::from_iter((ClusterVersion::BASELINE.0..NEW.0).map(ClusterVersion));
    let old = one_of(&earlier_versions, &mut cluster.rng);
    cluster.start_over_with_release(cluster.setup.clone(), old)?;
    let nodes = cluster.setup.nodes;
    let mut written = Vec::new();

    // One node, the *laggard*, keeps the old release during these rounds, so the upgrade cannot be finalized.
    let laggard = cluster.any_node();
    for round in 0..8 {
        // Any node other than `laggard` changes its release.
        let distance = 1 + cluster.rng.below(u64::from(nodes) - 1) as u16;
        let node = (laggard + distance) % nodes;
        // The first round upgrades a node. Later, one round in three gives a node the old release.
        let release = if round > 0 && cluster.rng.below(3) == 0 { old } else { NEW };
        cluster.act(Action::Cut { from: laggard, to: node })?;
        restart_with_release(cluster, node, release)?;
        write_new_keys(cluster, &mut written)?;
        let session = open_session(cluster)?;
        cluster.call_with_retries(&put_in_session(&session, Seq(1), "mixed"))?;

        cluster.act(Action::Heal)?;
        let outcome = cluster.call(node, AdminRequest::FinalizeUpgrade.into())?;
        require!(cluster.layout()?.version == old, "the version was raised too early");
        if release == NEW {
            require!(outcome.is_err(), "a mixed cluster does not refuse to finalize");
        }
    }

    // All nodes get the new release, and a session goes on across the finalization.
    for node in (0..nodes).filter(|node| *node != laggard) {
        restart_with_release(cluster, node, NEW)?;
    }
    restart_with_release(cluster, laggard, NEW)?;
    let session = open_session(cluster)?;
    let first_answer = cluster.call_with_retries(&put_in_session(&session, Seq(1), "before"))?;
    finalize(cluster)?;
    continue_session(cluster, &session, &first_answer)?;
    write_new_keys(cluster, &mut written)?;

    let misunderstood = cluster.world.monitor().misunderstood();
    require!(
        misunderstood.is_none(),
        "a release was sent a message that it does not know: {misunderstood:?}"
    );
    for (keyspace, key) in &written {
        cluster.require_value(*keyspace, key, Some(key))?;
    }

    // After the finalization, there is no way back: a node with the old release must refuse to start.
    restart_with_release(cluster, laggard, old)?;
    let refusal = cluster.world.failure(laggard).unwrap_or_default();
    require!(
        refusal.contains("was upgraded"),
        "the earlier release opens an upgraded folder: {refusal:?}"
    );
    Ok(())
}

fn open_session(cluster: &mut Cluster) -> Verdict<Session> {
    let layout = cluster.layout()?;
    let shard = layout.shard_of(SESSION_KEY.as_bytes()).ok_or("the cluster has no shards")?;
    match cluster.call_with_retries(&strong(StrongRequest::OpenSession { shard }))? {
        // A session has an id in each shard. Only the shard of `SESSION_KEY` is used, so its id fills all places.
        Reply::Strong(StrongReply::Session(id)) => Ok(Session(vec![id; layout.shards.len()])),
        _ => Err("a session is not opened".into()),
    }
}

fn put_in_session(session: &Session, Seq(seq): Seq, value: &'static str) -> Request {
    let action = WriteAction::Put { value: value.into(), ttl: None };
    let operation = WriteOperation { key: SESSION_KEY.into(), condition: Condition::Any, action };
    // The client acknowledges no answer, so the shard must keep all of them for repeated writes.
    let number = SessionSeq { session: session.clone(), seq, acknowledged: 0 };
    strong(StrongRequest::Write { operations: vec![operation], session: Some(number) })
}

/// Requires that a session from before the upgrade still works. A repeated write must get its `first` answer again, and
/// a different write with a used number must be refused.
fn continue_session(cluster: &mut Cluster, session: &Session, first: &Reply) -> Verdict {
    cluster.call_with_retries(&put_in_session(session, Seq(2), "after"))?;
    let again = cluster.call_with_retries(&put_in_session(session, Seq(1), "before"))?;
    require!(again == *first, "a repeated write ends with {again:?} instead of {first:?}");

    let node = cluster.any_node();
    let outcome = cluster.call(node, put_in_session(session, Seq(2), "other"))?;
    require!(outcome.is_err(), "a reused number ends with {outcome:?}");
    Ok(())
}

/// Finalizes the upgrade. First checks that the cluster refuses to do so while a member is down.
fn finalize(cluster: &mut Cluster) -> Verdict {
    let request = Request::Admin(AdminRequest::FinalizeUpgrade);
    cluster.wait_until_settled()?;

    let down = cluster.any_node();
    cluster.act(Action::Crash { node: down })?;
    cluster.run_for(cluster.millis(10_000).plus_latencies(20));
    let node = cluster.any_node();
    let outcome = cluster.call(node, request.clone())?;
    let code = outcome.as_ref().err().map(RequestError::code);
    require!(
        code == Some(Code::UpgradeIncomplete),
        "finalizing without a member ends with {code:?}"
    );

    cluster.act(Action::Restart { node: down })?;
    cluster.call_with_retries(&request)?;
    cluster.wait_until(
        cluster.millis(30_000).plus_latencies(40),
        "all members know the new version",
        |cluster| {
            cluster
                .live_nodes()
                .filter_map(|node| node.layout())
                .all(|layout| layout.version == NEW)
        },
    )?;
    cluster.wait_until_settled()
}

/// Crashes a node, and starts it with the release that knows the cluster versions up to `newest`.
fn restart_with_release(cluster: &mut Cluster, node: u16, newest: ClusterVersion) -> Verdict {
    cluster.machine(node).release = machine::release(newest);
    cluster.crash_and_restart(node)
}

/// Writes a new key to each keyspace, and adds it to `written`. The value of each key is the key itself.
fn write_new_keys(cluster: &mut Cluster, written: &mut Vec<(Keyspace, Bytes)>) -> Verdict {
    for keyspace in KEYSPACES {
        let key = key(written.len() as u64);
        cluster.call_with_retries(&put(keyspace, key.clone(), key.clone()))?;
        written.push((keyspace, key));
    }
    // A read of `causal` without a context may miss the write until it has spread.
    cluster.run_for(cluster.millis(1_000).plus_latencies(4));
    Ok(())
}
