//! An operator who does what the status says, and knows nothing else.

use alloc::string::{String, ToString};

use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::admin::AdminRequest;

use super::Verdict;
use super::cluster::Cluster;
use super::recovery::recover;
use crate::testbed::action::Action;

/// All advice that a node gives. One that is no member says what it waits for.
pub(super) fn at(cluster: &Cluster, node: u16) -> String {
    match cluster.world.diagnosis(node) {
        Some(diagnosis) => diagnosis.findings.into_iter().map(|it| it.advice).collect(),
        None => cluster
            .world
            .node(node)
            .and_then(|it| it.readiness().err())
            .map(|it| it.to_string())
            .unwrap_or_default(),
    }
}

/// Runs the command that a node names, if it names one for some seconds. Returns whether it did.
pub(super) fn follow(cluster: &mut Cluster, node: u16) -> Verdict<bool> {
    let advice = at(cluster, node);
    let between = |start: &str, end: &str| Some(advice.split_once(end)?.0.rsplit_once(start)?.1);
    cluster.run_for(cluster.span(2_000, 20));
    if advice != at(cluster, node) {
        return Ok(false);
    }
    if advice.contains("move their data folders away") {
        let id = |node: &u16| cluster.world.node(*node).map(|it| it.hello().cluster);
        let mut second = cluster.running();
        second.retain(|it| id(it) == id(&node));
        second.iter().try_for_each(|&node| cluster.act(Action::Wipe { node }))?;
        for node in second {
            cluster.act(Action::Restart { node })?;
            cluster.run_for(cluster.span(1_000, 10));
        }
    } else if let Some(name) = between("stop ", ", run kv recover") {
        recover_at(cluster, cluster.index_of(NodeId::of_name(name)))?;
    } else if let Some(name) = between("--accept-data-loss at ", ". It removes") {
        let node = cluster.index_of(NodeId::of_name(name));
        if let Ok(Reply::LostShards(lost)) =
            cluster.call(node, AdminRequest::FindLostShards.into())?
        {
            let shards = lost.iter().map(|lost| (lost.shard, lost.source())).collect();
            // If this fails, the advice stays.
            drop(cluster.call(node, AdminRequest::RecoverShards(shards).into())?);
        }
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// Stops a node and runs `kv recover` on it, which keeps the nodes that run.
pub(super) fn recover_at(cluster: &mut Cluster, node: u16) -> Verdict {
    let keep = cluster.running().into_iter().map(|node| cluster.world.node_id(node)).collect();
    cluster.act(Action::Crash { node })?;
    recover(cluster, node, &keep)
}
