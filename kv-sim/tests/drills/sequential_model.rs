//! Drills of answers that involve many keys: batches, transactions, scans and watches.
//!
//! Most of them let the simulator's *mixed clients* send such requests while nodes crash. All their keys of `strong`
//! begin with the same tag, and so are in one shard. [`check_history`] then carries out the writes on a sequential
//! model, in the order of their revisions, and requires that every answer fits that model.
//!
//! A key has a *lifetime* if it has a time to live or belongs to a lease. Such keys must be gone in the end.
//!
//! Many waits grow with the latency of the network: `cluster.millis(500).plus_latencies(4)` is 500 ms plus the time
//! that four messages take at most.

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::RequestError;
use kv_core::model::id::PartitionId;
use kv_core::model::limit::Scale;
use kv_core::model::request::Reply;
use kv_core::model::request::eventual::{EventualReply, EventualRequest, ScanRequest};
use kv_core::model::request::strong::{
    Action as Change, Condition, Freshness, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::time::{Micros, Mono};

use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::strong;
use super::{Verdict, require};
use kv_sim::action::Action;
use kv_sim::check::{self, Evidence, watches};
use kv_sim::clients::client::Client;
use kv_sim::clients::history::{History, NEVER};
use kv_sim::clients::mixed::batches::Batches;
use kv_sim::clients::mixed::strong_watch::Watcher;
use kv_sim::clients::mixed::transactions::{TAG, shard};

const ROUNDS: u64 = 40;

/// If this many keys expire together under lowered limits, the shard cannot remove them all at once.
const MANY_KEYS: u64 = 600;

/// Clients send conditional batches, deletes, lifetimes and reads, while the leader crashes and returns.
pub(super) fn strong_model(cluster: &mut Cluster) -> Verdict {
    let shard = shard(&cluster.world);
    let mut watcher = Watcher::complete();
    let mut crashed = None;
    for round in 0..ROUNDS {
        read_all_changes(cluster, &mut watcher)?;
        // Four batches are under way at a time.
        let sent: [Verdict<u64>; 4] = std::array::from_fn(|_| cluster.send_next(&mut Batches));

        // The leader is down for the middle third of the rounds. It crashes while these requests are under way.
        if round == ROUNDS / 3 {
            let delay = Micros(cluster.rng.below(cluster.millis(4).plus_latencies(4).0));
            cluster.run_for(delay);
            crashed = cluster.leader(shard.group()).ok();
            if let Some(node) = crashed {
                cluster.act(Action::Crash { node })?;
            }
        } else if round == 2 * ROUNDS / 3
            && let Some(node) = crashed
        {
            cluster.act(Action::Restart { node })?;
        }
        for exchange in sent {
            let _may_fail = cluster.await_outcome(exchange?)?;
        }
    }

    cluster.wait_until_settled()?;
    read_all_changes(cluster, &mut watcher)?;
    delete_many_expired_keys(cluster)?;

    // All lifetimes end, and the shard removes their values.
    cluster.run_for(cluster.millis(15_000).plus_latencies(10));
    require_no_lifetimes(cluster)?;
    read_all_changes(cluster, &mut watcher)?;
    check_history(cluster, NEVER).map(drop)
}

/// Clients send transactions, use leases and compact the history, while the leader crashes and returns. When they stop
/// renewing their leases, the keys of those leases must go.
pub(super) fn transactions(cluster: &mut Cluster) -> Verdict {
    let shard = shard(&cluster.world);
    cluster.act(Action::MixedClients(true))?;
    cluster.run_for(cluster.millis(4_000).plus_latencies(200));

    let node = cluster.leader(shard.group())?;
    cluster.act(Action::Crash { node })?;
    cluster.run_for(cluster.millis(4_000).plus_latencies(100));
    cluster.act(Action::Restart { node })?;
    cluster.wait_until_settled()?;
    cluster.run_for(cluster.millis(2_000).plus_latencies(100));

    cluster.act(Action::MixedClients(false))?;
    cluster.run_for(cluster.millis(10_000).plus_latencies(100));
    check_history(cluster, NEVER)?;
    require_no_lifetimes(cluster)
}

/// Like [`transactions`], with limits so low that a delete often takes several entries of the log, and the changes of
/// one revision take several answers.
pub(super) fn large_deletes(cluster: &mut Cluster) -> Verdict {
    lower_limits(cluster)?;
    transactions(cluster)
}

/// Restarts all nodes with tiny built-in limits, so that a few keys fill an entry or a page.
pub(super) fn lower_limits(cluster: &mut Cluster) -> Verdict {
    for node in cluster.running() {
        cluster.machine(node).scale = Scale::Divided(10_000);
        cluster.crash_and_restart(node)?;
    }
    cluster.wait_until_settled()
}

/// A scan of `eventual` meets more tombstones than it can pass within its timeout. It must return empty pages that
/// advance, instead of failing.
pub(super) fn scan_past_tombstones(cluster: &mut Cluster) -> Verdict {
    // Without anti-entropy, the tombstones stay.
    cluster.suspend_anti_entropy()?;
    cluster.run_for(Micros::from_millis(11_000));
    cluster.delete_keys(Keyspace::Eventual, 0..800)?;

    let node = cluster.any_node();
    // The timeout is so short that one request passes only some of the tombstones.
    let timeout = Some(cluster.millis(1).plus_latencies(3));
    let mut after = None;
    for _ in 0..100 {
        let scan = ScanRequest { after, limit: 1, timeout, ..ScanRequest::default() };
        match cluster.call_expecting_ok(node, EventualRequest::Scan(scan).into())? {
            Reply::Eventual(EventualReply::Page { records, next }) if records.is_empty() => {
                after = next
            }
            other => return Err(format!("a scan of deleted keys gives {other:?}")),
        }
        let was_last_page = after.is_none();
        if was_last_page {
            return Ok(());
        }
    }
    Err("a scan of deleted keys does not end".into())
}

/// The owners of a partition crash and return in turn, twice, under mixed load. A watch of `eventual` must go on.
pub(super) fn watch_across_restarts(cluster: &mut Cluster) -> Verdict {
    // The watch polls one member after the other. In one *cycle*, it polls each member once.
    let per_member = cluster.millis(100).plus_latencies(2);
    let two_cycles = Micros(per_member.0 * 2 * u64::from(cluster.setup.nodes));
    cluster.act(Action::MixedClients(true))?;
    cluster.run_for(two_cycles);

    for owner in cluster.layout()?.owners(PartitionId(0)).repeat(2) {
        let node = cluster.index_of(owner);
        cluster.act(Action::Crash { node })?;
        cluster.run_for(cluster.millis(500).plus_latencies(4));
        cluster.act(Action::Restart { node })?;
        cluster.wait_until_settled()?;
        cluster.run_for(Micros(2 * two_cycles.0));
    }

    let healthy_since = cluster.world.now();
    cluster.run_for(Micros(two_cycles.0 + cluster.millis(2_000).plus_latencies(20).0));
    let history = check_history(cluster, healthy_since)?;
    require!(!watches::has_ended(&history), "the watch has ended");
    Ok(())
}

/// Checks all answers so far, and returns them. The checks expect more of a cluster from `healthy_since` on, such as
/// watches that catch up. With `NEVER`, they only look for wrong answers.
fn check_history(cluster: &Cluster, healthy_since: Mono) -> Verdict<History> {
    let mut history = History::default();
    history.follow(&cluster.world);
    let evidence = Evidence::new(&cluster.world, &history, healthy_since);
    if let Some(violation) = evidence.first_violation(check::OF_EXCHANGES) {
        return Err(violation.to_string());
    }
    Ok(history)
}

/// Lets a watcher ask for changes until there are no more. `check_history` later compares them with the model.
fn read_all_changes(cluster: &mut Cluster, watcher: &mut Watcher) -> Verdict {
    for _ in 0..100 {
        let exchange = cluster.send_next(watcher)?;
        let outcome = cluster.await_outcome(exchange)?;
        watcher.take_answer(&outcome);
        match outcome {
            Ok(Reply::Strong(StrongReply::Changes { changes, .. })) if changes.is_empty() => {
                return Ok(());
            }
            Err(RequestError::Unavailable(_)) => cluster.run_for(Micros::from_millis(100)),
            other => require!(other.is_ok(), "a watch gives {other:?}"),
        }
    }
    Err("a watch neither delivers nor ends".into())
}

/// Writes many keys that live for 1 ms, and deletes them 1.5 ms later. By then they have expired, but the shard still
/// stores some of them.
fn delete_many_expired_keys(cluster: &mut Cluster) -> Verdict {
    let leader = cluster.leader(shard(&cluster.world).group())?;
    let put = Change::Put { value: Bytes::new(), ttl: Some(Micros(1_000)) };
    let mut sent = Vec::new();
    for action in [put, Change::Delete] {
        let keys = (0..MANY_KEYS).map(|number| format!("{TAG}{number}").into());
        let write = |key| WriteOperation { key, condition: Condition::Any, action: action.clone() };
        let batch = StrongRequest::Write { operations: keys.map(write).collect(), session: None };
        sent.push(cluster.send(leader, strong(batch)));
        cluster.run_for(Micros(1_500));
    }

    for exchange in sent {
        let _may_fail = cluster.await_outcome(exchange)?;
    }
    Ok(())
}

/// Reads all keys, and requires that none has a lease or a time to live.
fn require_no_lifetimes(cluster: &mut Cluster) -> Verdict {
    let shard = shard(&cluster.world);
    let mut after = None;
    loop {
        let scan = StrongRequest::Scan {
            shard,
            prefix: TAG.into(),
            after: after.clone(),
            limit: 50,
            freshness: Freshness::Linearizable,
        };
        let reply = cluster.call_expecting_ok(FIRST_NODE, strong(scan))?;
        let Reply::Strong(StrongReply::Page { records, next, .. }) = reply else {
            return Err(format!("a scan is answered with {reply:?}"));
        };

        let with_lifetime =
            records.iter().find(|(_, record)| record.lease.is_some() || record.ttl.is_some());
        require!(
            with_lifetime.is_none(),
            "all lifetimes should have ended, but there is {with_lifetime:?}"
        );
        if next.is_none() {
            return Ok(());
        }
        require!(after < next, "a scan does not advance from {after:?}");
        after = next;
    }
}
