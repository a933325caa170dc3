//! The drill of reads during a move. Each partition moves by itself, so new layouts may follow each other faster than a
//! message travels. A request must not start again for each of them.

use kv_core::model::Keyspace;
use kv_core::model::request::admin::AdminRequest;
use kv_core::model::request::causal::Cursor;
use kv_core::model::request::eventual::ScanRequest;

use super::calls::describe_failure;
use super::cluster::{Cluster, FIRST_NODE};
use super::keyspace::{ValueBytes, get, key};
use super::{Verdict, require};
use kv_sim::clients::mixed::scans::page_request;

/// The number of partitions. Their move must last longer than a request may.
const PARTITIONS: u16 = 64;

const KEYS: u64 = 200;

/// A node joins, or a member leaves. Meanwhile, all gets and scans of `eventual` at the other members must succeed.
pub(super) fn during_move(cluster: &mut Cluster) -> Verdict {
    let mut setup = cluster.setup.clone();
    setup.partitions = PARTITIONS;
    // With a single causal shard, enough replicas are left after a removal.
    setup.causal_shards = 1;
    cluster.start_over_with(setup)?;
    cluster.put_keys(Keyspace::Eventual, 0..KEYS, ValueBytes(20))?;

    if cluster.rng.below(2) == 0 {
        cluster.start_spare(FIRST_NODE)?;
    } else {
        let node = cluster.world.node_id(cluster.setup.nodes - 1);
        cluster.send(FIRST_NODE, AdminRequest::RemoveMember { node, force: false }.into());
    }

    let is_moving =
        |cluster: &Cluster| cluster.layout().is_ok_and(|layout| layout.moving.is_some());
    let limit = cluster.world.now() + cluster.millis(60_000).plus_latencies(600);
    while !is_moving(cluster) {
        require!(cluster.world.step() < limit, "the move does not begin");
    }

    let mut exchanges = Vec::new();
    while is_moving(cluster) {
        require!(cluster.world.now() < limit, "the move does not end");
        // The last node may be leaving.
        let node = cluster.rng.below((cluster.setup.nodes - 1).into()) as u16;
        let get = get(Keyspace::Eventual, key(cluster.rng.below(KEYS)));
        exchanges.push(cluster.send(node, get));

        let page = ScanRequest { limit: 10, ..ScanRequest::default() };
        let scan = page_request(Keyspace::Eventual, Cursor::default(), page);
        exchanges.push(cluster.send(node, scan));
        cluster.run_for(cluster.millis(20).plus_latencies(2));
    }

    for number in exchanges {
        if let Err(error) = cluster.await_outcome(number)? {
            let exchange = cluster.exchange(number);
            return Err(describe_failure(exchange.node, &exchange.request, &error));
        }
    }
    Ok(())
}
