//! The state of a node: `/v1/status`, `/v1/ring`, `/health`.

use std::collections::BTreeMap;

use std::collections::BTreeSet;

use axum::Json;
use axum::http::Method;
use axum::response::{IntoResponse, Response};
use kv_core::collections::Set;
use kv_core::eventual::RepairView;
use kv_core::model::id::{NodeId, PartitionId};
use kv_core::model::ring::layout::Layout;
use kv_core::node::NodeView;
use kv_core::node::entry::{describe_key, describe_last_key};
use kv_core::storage::{LevelView, StoreView, Suspect, TableView};
use serde_json::{Value, json};

use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Body, Operation};
use crate::server::disk::file_name;
use crate::server::driver::Caller;
use crate::server::secure::Key;

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    let get = |path, summary, answers| Operation {
        method: Method::GET,
        path,
        summary,
        query: &[],
        headers: &[],
        body: Body::None,
        answers,
    };
    api
        .on(
            get(
                "/v1/status",
                "The current state of this node",
                &[(
                    200,
                    "node, cluster, peers, Raft groups, repairs of the copies in eventual, and storage: memtable, levels with their tables, filters, cache, amplification, suspects",
                )],
            ),
            status,
        )
        .on(
            get(
                "/v1/ring",
                "The owners of each partition",
                &[(
                    200,
                    "One row per partition, the name of this node, and the addresses of all members by name",
                )],
            ),
            ring,
        )
        .on(
            get(
                "/health",
                "Whether this node is a member of a cluster; /ready reports whether requests can succeed",
                &[
                    (200, "The node is a member of a cluster"),
                    (503, "The node is not a member, or it is stopping"),
                ],
            ),
            health,
        )
}

async fn view(app: &App) -> Result<NodeView, Failure> {
    app.handle.view().await.map_err(|error| Failure::of(Style::Error, &error))
}

async fn status(app: App) -> Result<Response, Failure> {
    let view = view(&app).await?;
    let status = app.handle.status();
    let proved = app.transport.authenticated_peers();
    let key_of =
        |name: &str| proved.iter().find(|(node, _)| node == name).map(|(_, key)| key.to_string());
    let ring = app.security.key_ring();
    let keys: Vec<String> = ring.iter().flat_map(|ring| ring.keys()).map(Key::to_string).collect();
    let peers: Vec<Value> = view
        .peers
        .iter()
        .map(|peer| {
            let name = status.name_of(peer.node);
            json!({
                "key": key_of(&name),
                "name": name,
                "linked": peer.linked,
                "alive": peer.alive,
                "silent_ms": peer.silent.map(|silent| silent.as_millis()),
            })
        })
        .collect();
    let group = |group| super::groups::status(group, |node| status.name_of(node));
    let body = json!({
        "node": {
            "name": view.name,
            "id": view.node.to_string(),
            "address": view.address,
            "incarnation": view.incarnation.to_string(),
            "boot": view.boot.0,
            "version": env!("CARGO_PKG_VERSION"),
            "core_build": kv_core::BUILD,
            "keys": keys,
        },
        "cluster": view.layout.as_ref().map(cluster),
        "settings": {
            "version": view.choices.latest().0,
            "digest": format!("{:016x}", view.choices.digest()),
        },
        "peers": peers,
        "groups": view.groups.iter().map(group).collect::<Vec<_>>(),
        "causal": view.layout.as_ref().map(causal),
        "repairs": repairs(&view.repairs),
        "storage": storage(&view.storage),
        "requests_open": view.requests_open,
        "outputs_held": view.outputs_held,
    });
    Ok(Json(body).into_response())
}

fn causal(layout: &Layout) -> Value {
    let names = |shard: &Set<NodeId>| shard.iter().map(|node| layout.name_of(*node)).collect();
    let shards: Vec<BTreeSet<String>> = layout.causal.shards.iter().map(names).collect();
    json!({ "shards": shards, "settled": layout.causal.is_settled() })
}

fn repairs(repairs: &RepairView) -> Value {
    json!({
        "missed_writes": repairs.missed_writes(),
        "unowned_keys": repairs.unowned_keys,
        "under_replicated_keys": repairs.under_replicated_keys,
        "traffic_bytes": repairs.traffic_bytes,
        "tombstones": repairs.tombstones,
        "differences": repairs.differences,
        "oldest_difference_ms": repairs.oldest_difference.map(|age| age.as_millis()),
    })
}

fn storage(store: &StoreView) -> Value {
    let (avoided, false_positives, found) = store.filter;
    let (cache_bytes, hits, misses) = store.cache;
    let (user, log, tables) = store.written;
    let thousandths = |value: Option<u64>| value.map(|value| value as f64 / 1_000.0);
    let suspect = |suspect: &Suspect| {
        json!({
            "first": describe_key(&suspect.start),
            "last": describe_last_key(&suspect.end),
            "file": file_name(suspect.file),
            "offset": suspect.offset,
        })
    };
    json!({
        "entries": store.versions,
        "bytes": store.bytes,
        "segments": store.segments.len(),
        "log_bytes": store.log_bytes(),
        "unsynced_bytes": store.unsynced_bytes,
        "full": store.full,
        "memtable": {
            "versions": store.memtable.0,
            "bytes": store.memtable.1,
            "limit_bytes": store.memtable_limit,
            "waiting": store.frozen.0,
            "waiting_bytes": store.frozen.1,
        },
        "table_bytes": store.table_bytes(),
        "levels": store.levels.iter().map(level).collect::<Vec<_>>(),
        "index_bytes": store.index_bytes,
        "filter": {
            "spared": avoided,
            "false_positives": false_positives,
            "found": found,
            "false_positive_rate":
                store.false_positives_per_million().map(|share| share as f64 / 1_000_000.0),
        },
        "cache": {
            "bytes": cache_bytes,
            "hits": hits,
            "misses": misses,
            "hit_rate": (hits + misses > 0).then(|| hits as f64 / (hits + misses) as f64),
        },
        "written": { "user_bytes": user, "log_bytes": log, "table_bytes": tables },
        "write_amplification": thousandths(store.write_amplification()),
        "space_amplification": thousandths(store.space_amplification()),
        "jobs": store.jobs,
        "snapshots": store.snapshots,
        "suspects": store.suspects.iter().map(suspect).collect::<Vec<_>>(),
    })
}

fn level(level: &LevelView) -> Value {
    let table = |table: &TableView| {
        json!({
            "file": file_name(table.file),
            "bytes": table.bytes,
            "raw_bytes": table.raw_bytes,
            "versions": table.versions,
            "removals": table.removals,
            "ranges": table.ranges,
            "filter_bytes": table.filter_bytes,
            "first": describe_key(&table.first),
            "last": describe_last_key(&table.end),
            "fault": table.fault.as_ref().map(ToString::to_string),
        })
    };
    json!({
        "bytes": level.bytes(),
        "target_bytes": level.target_bytes,
        "tables": level.tables.iter().map(table).collect::<Vec<_>>(),
    })
}

fn cluster(layout: &Layout) -> Value {
    let leaving: Vec<String> = layout.leaving().map(|node| layout.name_of(node)).collect();
    let shards = layout.shards.iter().filter(|shard| !shard.settled).count();
    json!({
        "id": layout.cluster.to_string(),
        "epoch": layout.epoch.0,
        "founder": layout.name_of(layout.founder),
        "members": layout.members.len(),
        "replicas": layout.replicas,
        "partitions": layout.ring.partitions(),
        "moving": super::moves::numbers(layout),
        "moving_shards": shards,
        "leaving": leaving,
        "progress": super::moves::description(layout),
    })
}

async fn ring(app: App) -> Result<Response, Failure> {
    let view = view(&app).await?;
    let rows = view.layout.as_ref().map(|layout| {
        let row = |number| {
            let partition = PartitionId(number);
            let names = |nodes: Vec<_>| -> Vec<String> {
                nodes.into_iter().map(|node| layout.name_of(node)).collect()
            };
            json!({
                "partition": number,
                "owners": names(layout.owners(partition)),
                "moving_from": layout.old_owners(partition).map(names),
            })
        };
        (0..layout.ring.partitions()).map(row).collect::<Vec<_>>()
    });
    let members = view.layout.iter().flat_map(|layout| layout.members.values());
    let members: BTreeMap<&str, &str> =
        members.map(|member| (member.name.as_str(), member.address.as_str())).collect();
    let body = json!({
        "node": view.name,
        "cluster": view.layout.as_ref().map(|layout| layout.cluster.to_string()),
        "epoch": view.layout.as_ref().map(|layout| layout.epoch.0),
        "members": members,
        "partitions": rows.unwrap_or_default(),
    });
    Ok(Json(body).into_response())
}

async fn health(app: App) -> Result<Response, Failure> {
    // Load balancers have no token.
    let app = App { handle: app.handle.on_behalf_of(Caller::Node), ..app };
    let view = view(&app).await?;
    if !app.handle.status().is_member() {
        let message = match &view.waits_for {
            Some(reason) => format!("this node is not a member of a cluster yet; {reason}"),
            None => "this node was removed from its cluster; use another node".to_owned(),
        };
        return Err(Failure::new(
            Style::Error,
            axum::http::StatusCode::SERVICE_UNAVAILABLE,
            message,
        ));
    }
    Ok(Json(json!({ "status": "ok", "node": view.name })).into_response())
}
