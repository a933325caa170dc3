//! The drill of a client that opens far more sessions of `strong` than a shard keeps.

use bytes::Bytes;
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::ShardId;
use kv_core::model::request::strong::{
    Action, Condition, Session, SessionOwner, SessionSeq, StrongReply, StrongRequest,
    WriteOperation,
};
use kv_core::model::request::{Reply, Request};

use super::cluster::Cluster;
use super::keyspace::strong;
use super::sequential_model::lower_limits;
use super::{Verdict, require};

const KEY: Bytes = Bytes::from_static(b"written in sessions");

/// Three times as many as a shard keeps with the lowest limits.
const FLOOD_SESSIONS: u64 = 96;

const FLOODER: SessionOwner = SessionOwner(100);

/// A few clients write in their sessions. Another then floods the shard with sessions, while nodes restart. Only its own
/// may end, so every node must still answer a repetition of the other clients' writes as it did at first.
pub(super) fn flood(cluster: &mut Cluster) -> Verdict {
    lower_limits(cluster)?;
    let shard = cluster.layout()?.shard_of(&KEY).ok_or("the key has no shard")?;

    let mut answered = Vec::new();
    for owner in (1..=3).map(SessionOwner) {
        let write = open_for_write(cluster, shard, owner)?;
        let reply = cluster.call_with_retries(&write)?;
        answered.push((write, reply));
    }

    // The flooder uses none of its sessions, some, or all.
    let used_of_two = cluster.rng.below(3);
    let first_of_flood = open_for_write(cluster, shard, FLOODER)?;
    for _ in 0..FLOOD_SESSIONS {
        let write = open_for_write(cluster, shard, FLOODER)?;
        if cluster.rng.below(2) < used_of_two {
            // Even this write may find its session ended, if restarts have delayed it.
            let node = cluster.any_node();
            let _ = cluster.call(node, write)?;
        }
        if cluster.rng.below(30) == 0 {
            let node = cluster.any_node();
            cluster.crash_and_restart(node)?;
            cluster.wait_until_settled()?;
        }
    }

    for node in cluster.running() {
        for (write, first) in &answered {
            let again = cluster.call_with_retries_at(node, write)?;
            require!(again == *first, "a repeated write gets {again:?} instead of {first:?}");
        }
    }

    let node = cluster.leader(shard.group())?;
    let outcome = cluster.call(node, first_of_flood)?;
    let has_ended = outcome == Err(RequestError::Conflict(Conflict::SessionExpired));
    require!(has_ended, "the flood has not ended its own first session: {outcome:?}");
    Ok(())
}

/// Opens a session, and returns a first write in it.
fn open_for_write(cluster: &mut Cluster, shard: ShardId, owner: SessionOwner) -> Verdict<Request> {
    let reply =
        cluster.call_with_retries(&strong(StrongRequest::OpenSessionFor { shard, owner }))?;
    let Reply::Strong(StrongReply::Session(name)) = reply else {
        return Err("a session is not opened".into());
    };

    // A session has a name for each shard, but only that of the key's shard matters here.
    let session = Session(vec![name; cluster.setup.shards as usize]);
    let action = Action::Put { value: format!("{}", name.0).into(), ttl: None };
    Ok(strong(StrongRequest::Write {
        operations: vec![WriteOperation { key: KEY, condition: Condition::Any, action }],
        session: Some(SessionSeq { session, seq: 1, acknowledged: 0 }),
    }))
}
