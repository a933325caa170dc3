//! Plays an operator who follows the advice in a node's status, and knows nothing else. The commands are taken from
//! the text of the advice, so drills also check that this text leads to a repair.
//!
//! A node's *diagnosis* is what `kv status` shows. It has a *finding* for each problem, each with its advice.

use kv_core::model::id::NodeId;
use kv_core::model::request::Reply;
use kv_core::model::request::admin::AdminRequest;

use super::Verdict;
use super::cluster::Cluster;
use super::recovery::recover;
use kv_sim::action::Action;

/// All advice that a node gives, as one text. A node that is not a member says instead why it is not ready.
/// The text is empty if the node is down or has nothing to say.
pub(super) fn given_by(cluster: &Cluster, node: u16) -> String {
    if let Some(diagnosis) = cluster.world.diagnosis(node) {
        return diagnosis.findings.into_iter().map(|finding| finding.advice).collect();
    }

    let reason = cluster.world.node(node).and_then(|node| node.readiness().err());
    reason.map(|reason| reason.to_string()).unwrap_or_default()
}

/// Runs the command that a node advises, if that advice stays the same for some seconds. Returns whether it ran one.
pub(super) fn follow(cluster: &mut Cluster, node: u16) -> Verdict<bool> {
    let advice = given_by(cluster, node);
    cluster.run_for(cluster.millis(2_000).plus_latencies(20));
    if advice != given_by(cluster, node) {
        return Ok(false);
    }

    // The last two kinds of advice name the node at which to run the command, as in "stop n3, run kv recover".
    if advice.contains("move their data folders away") {
        wipe_cluster_of(cluster, node)?;
    } else if let Some(name) = between(&advice, "stop ", ", run kv recover") {
        recover_at(cluster, cluster.index_of(NodeId::of_name(name)))?;
    } else if let Some(name) = between(&advice, "--accept-data-loss at ", ". It removes") {
        recover_lost_shards(cluster, cluster.index_of(NodeId::of_name(name)))?;
    } else {
        return Ok(false);
    }
    Ok(true)
}

/// The part of a text between the first `end` and the last `start` before it.
fn between<'a>(text: &'a str, start: &str, end: &str) -> Option<&'a str> {
    let (before_end, _) = text.split_once(end)?;
    let (_, middle) = before_end.rsplit_once(start)?;
    Some(middle)
}

/// Restarts with empty folders all nodes that have the same cluster id as this one. That ends a second cluster which
/// they have founded by mistake.
fn wipe_cluster_of(cluster: &mut Cluster, node: u16) -> Verdict {
    let cluster_id = |node: u16| cluster.world.node(node).map(|node| node.hello().cluster);
    let mut members = cluster.running();
    members.retain(|other| cluster_id(*other) == cluster_id(node));

    cluster.wipe_each(&members)?;
    for node in members {
        cluster.act(Action::Restart { node })?;
        cluster.run_for(cluster.millis(1_000).plus_latencies(10));
    }
    Ok(())
}

/// Asks a node for the shards that have lost their majority, and to recover them.
fn recover_lost_shards(cluster: &mut Cluster, node: u16) -> Verdict {
    let outcome = cluster.call(node, AdminRequest::FindLostShards.into())?;
    if let Ok(Reply::LostShards(lost)) = outcome {
        let shards = lost.iter().map(|lost| (lost.shard, lost.source())).collect();
        // If this fails, the advice stays.
        drop(cluster.call(node, AdminRequest::RecoverShards(shards).into())?);
    }
    Ok(())
}

/// Stops a node, runs `kv recover` on it, and starts it again. The nodes that were running stay members.
pub(super) fn recover_at(cluster: &mut Cluster, node: u16) -> Verdict {
    let staying_members =
        cluster.running().into_iter().map(|node| cluster.world.node_id(node)).collect();
    cluster.act(Action::Crash { node })?;
    recover(cluster, node, &staying_members)
}
