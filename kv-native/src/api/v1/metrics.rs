//! `/metrics`: counters and gauges in the text format of Prometheus.

use std::collections::BTreeMap;
use std::fmt::{Display, Write};
use std::sync::atomic::Ordering;

use axum::http::{HeaderValue, Method, header};
use axum::response::{IntoResponse, Response};
use kv_core::eventual::RepairView;
use kv_core::raft::GroupView;
use kv_core::storage::{LevelView, StoreView};

use crate::api::http::error::{Failure, Style};
use crate::api::{Api, App, Body, Operation};

/// Registers this path.
pub(crate) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/metrics",
        summary: "Counters and gauges for Prometheus",
        query: &[],
        headers: &[],
        body: Body::None,
        answers: &[(200, "text/plain; version=0.0.4")],
    };
    api.on(operation, metrics)
}

async fn metrics(app: App) -> Result<Response, Failure> {
    let view = app.handle.view().await.map_err(|error| Failure::of(Style::Error, &error))?;
    let mut text = Families::default();
    let audit_counts = app.audit_log.counts();
    let events: Vec<_> = view
        .counters
        .iter()
        .map(|(kind, count)| (*kind, *count))
        .chain(audit_counts)
        .map(|(kind, count)| (format!("{{kind=\"{kind}\"}}"), count))
        .collect();
    text.family("kv_events_total", "counter", "Events on this node since it started.", &events);
    let counters = app.transport.counters();
    for (name, help, counter) in [
        ("kv_links_total", "Connections that became links.", &counters.links),
        (
            "kv_nonsense_total",
            "Connections closed because the peer violated the protocol.",
            &counters.protocol_errors,
        ),
        (
            "kv_dials_failed_total",
            "Connection attempts that reached no node.",
            &counters.dials_failed,
        ),
    ] {
        text.one(name, "counter", help, counter.load(Ordering::Relaxed));
    }
    let usage = app.connections.usage();
    let help = "Requests refused because of the limits on connections or bodies.";
    text.one("kv_requests_refused_total", "counter", help, usage.refused);
    let linked = view.peers.iter().filter(|peer| peer.linked).count() as u64;
    let alive = view.peers.iter().filter(|peer| peer.alive).count() as u64;
    let members = view.layout.as_ref().map_or(0, |layout| layout.members.len() as u64);
    for (name, help, value) in [
        ("kv_members", "Members of the cluster.", members),
        ("kv_peers_linked", "Other members with a link.", linked),
        (
            "kv_links_dormant",
            "Links without a connection, because nothing is being sent on them.",
            app.handle.status().dormant as u64,
        ),
        ("kv_peers_alive", "Other members that are not suspected.", alive),
        ("kv_requests_open", "Client requests in progress.", view.requests_open),
        ("kv_connections_open", "Incoming connections.", usage.open),
        ("kv_connections_busy", "Incoming connections with a request or a link.", usage.busy),
        ("kv_body_bytes", "Bytes of request and response bodies in memory.", usage.body_bytes),
        ("kv_outputs_held", "Outputs waiting for a sync.", view.outputs_held),
    ] {
        text.one(name, "gauge", help, value);
    }
    repairs(&view.repairs, &mut text);
    groups(&view.groups, &mut text);
    storage(&view.storage, &mut text);
    let kind = HeaderValue::from_static("text/plain; version=0.0.4");
    Ok(([(header::CONTENT_TYPE, kind)], text.0).into_response())
}

fn repairs(repairs: &RepairView, text: &mut Families) {
    for (name, help, value) in [
        ("missed_writes", "Writes waiting for owners that missed them.", repairs.missed_writes()),
        ("unowned_keys", "Keys stored here for other owners.", repairs.unowned_keys),
        (
            "under_replicated_keys",
            "Keys here with fewer reachable copies than owners.",
            repairs.under_replicated_keys,
        ),
        ("tombstones", "Deleted keys that still have a tombstone.", repairs.tombstones),
        (
            "differences",
            "Copies of partitions on other owners that differ from those here.",
            repairs.differences,
        ),
    ] {
        text.one(&format!("kv_repair_{name}"), "gauge", help, value);
    }
    let help = "Bytes sent and received for hinted handoff and anti-entropy.";
    text.one("kv_repair_traffic_bytes_total", "counter", help, repairs.traffic_bytes);
    let oldest = repairs.oldest_difference.unwrap_or_default().as_millis() as f64 / 1_000.0;
    let help = "Age of the oldest of these differences; 0 if there is none.";
    text.one("kv_repair_oldest_difference_seconds", "gauge", help, oldest);
}

fn groups(groups: &[GroupView], text: &mut Families) {
    type Rows = Vec<(String, u64)>;
    let mut families: BTreeMap<(&str, &str), Rows> = BTreeMap::new();
    for group in groups {
        for (name, help, value) in super::groups::gauges(group) {
            let label = format!("{{group=\"{}\"}}", group.group.0);
            families.entry((name, help)).or_default().push((label, value));
        }
    }
    for ((name, help), rows) in families {
        text.family(&format!("kv_raft_{name}"), "gauge", help, &rows);
    }
}

fn storage(store: &StoreView, text: &mut Families) {
    for (name, help, value) in [
        ("versions", "Versions of keys, including removals and replaced versions.", store.versions),
        ("bytes", "Bytes of the keys and values of all versions.", store.bytes),
        ("memtable_bytes", "Bytes in the active memtable.", store.memtable.1),
        ("memtables_waiting", "Memtables waiting to be written to tables.", store.frozen.0),
        ("log_segments", "Segments of the log.", store.segments.len() as u64),
        ("log_bytes", "Bytes in the log.", store.log_bytes()),
        ("unsynced_bytes", "Bytes of the log waiting for a sync.", store.unsynced_bytes),
        ("index_bytes", "Bytes of filters and indexes in memory.", store.index_bytes),
        ("cache_bytes", "Bytes in the block cache.", store.cache.0),
        ("full", "1 while writes are refused because the disk is full.", store.full.into()),
        ("jobs", "Jobs in progress.", store.jobs),
        ("snapshots", "Open snapshots.", store.snapshots),
        ("suspects", "Key ranges that may have lost a change.", store.suspects.len() as u64),
    ] {
        text.one(&format!("kv_storage_{name}"), "gauge", help, value);
    }
    let levels = |value: fn(&LevelView) -> u64| -> Vec<_> {
        let row = |(level, view)| (format!("{{level=\"{level}\"}}"), value(view));
        store.levels.iter().enumerate().map(row).collect()
    };
    let tables = levels(|level| level.tables.len() as u64);
    text.family("kv_storage_tables", "gauge", "Tables by level.", &tables);
    let bytes = levels(LevelView::bytes);
    text.family("kv_storage_table_bytes", "gauge", "Bytes of tables by level.", &bytes);
    let (avoided, false_positives, found) = store.filter;
    let (_, hits, misses) = store.cache;
    let (user, log, tables) = store.written;
    for (name, label, help, rows) in [
        (
            "filter_lookups_total",
            "result",
            "Table lookups by result: avoided by the filter, false positive, or version found.",
            &[("spared", avoided), ("false_positive", false_positives), ("found", found)][..],
        ),
        (
            "cache_lookups_total",
            "result",
            "Block lookups in the cache by result.",
            &[("hit", hits), ("miss", misses)],
        ),
        (
            "written_bytes_total",
            "to",
            "Bytes in batches, and bytes written to the log and to tables.",
            &[("batches", user), ("log", log), ("tables", tables)],
        ),
    ] {
        let row = |(value, count): &(&str, u64)| (format!("{{{label}=\"{value}\"}}"), *count);
        let rows: Vec<_> = rows.iter().map(row).collect();
        text.family(&format!("kv_storage_{name}"), "counter", help, &rows);
    }
    let thousandths = |value: Option<u64>| value.map_or(f64::NAN, |value| value as f64 / 1_000.0);
    for (name, help, value) in [
        (
            "kv_storage_write_amplification",
            "Bytes written to disk per byte in batches.",
            store.write_amplification(),
        ),
        (
            "kv_storage_space_amplification",
            "Bytes of all tables per byte of the deepest level.",
            store.space_amplification(),
        ),
    ] {
        text.one(name, "gauge", help, thousandths(value));
    }
}

/// Metric families in the text format.
#[derive(Default)]
struct Families(String);

impl Families {
    fn family(&mut self, name: &str, kind: &str, help: &str, rows: &[(String, impl Display)]) {
        // Writing to a string cannot fail.
        let _ = writeln!(self.0, "# HELP {name} {help}\n# TYPE {name} {kind}");
        for (labels, value) in rows {
            let _ = writeln!(self.0, "{name}{labels} {value}");
        }
    }

    fn one(&mut self, name: &str, kind: &str, help: &str, value: impl Display) {
        self.family(name, kind, help, &[(String::new(), value)]);
    }
}
