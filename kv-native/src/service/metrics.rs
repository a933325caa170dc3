//! The status of a node as metrics for Prometheus. `docs/reference/metrics.md` lists them.
//!
//! The core and the server do their own counting, so no metric is kept here: each scrape encodes one status. The
//! encoder adds `_total` to the names of counters.
//!
//! A *counter* only grows, while a *gauge* may also fall. A *family* is all samples with one name, which differ in
//! their labels. For a node, `NodeMetrics` calls `encode_status`, and adds the server's measurements.

mod measured;

use std::fmt;

use kv_core::model::status::{
    Agreement, GroupStatus, NodeStatus, Quotient, RaftRole, RepairStatus, StorageStatus,
};
use prometheus_client::collector::Collector;
use prometheus_client::encoding::{
    DescriptorEncoder, EncodeGaugeValue, EncodeLabelValue, EncodeMetric, MetricEncoder,
};
use prometheus_client::metrics::MetricType;
use prometheus_client::metrics::counter::ConstCounter;

use super::status::{ServerStatus, Status};
use crate::server::connections::ConnectionUsage;
pub(crate) use measured::NodeMetrics;

// A proxy has no node, so it reports only its limits.
impl Collector for ConnectionUsage {
    fn encode(&self, encoder: DescriptorEncoder<'_>) -> fmt::Result {
        encode_limits(self, &mut Families(encoder))
    }
}

fn encode_status(status: &Status, out: &mut Families<'_>) -> fmt::Result {
    let events = status.core.events.iter().chain(&status.server.refusals);
    let events = events.map(|(kind, count)| (kind, *count));
    out.counters("kv_events", "Events on this node since it started.", "kind", events)?;

    encode_node(&status.core, out)?;
    encode_server(&status.server, out)?;
    encode_repairs(&status.core.repairs, out)?;
    encode_groups(&status.core.groups, out)?;
    encode_storage_sizes(&status.core.storage, out)?;
    encode_storage_work(&status.core.storage, out)
}

fn encode_node(node: &NodeStatus, out: &mut Families<'_>) -> fmt::Result {
    let members = node.cluster.as_ref().map_or(0, |cluster| cluster.members);
    let linked = node.peers.iter().filter(|peer| peer.linked).count();
    let alive = node.peers.iter().filter(|peer| peer.alive).count();

    let help = "The release that the node runs.";
    out.gauges("kv_build_info", help, "version", [(&node.node.version, 1)])?;

    let help = "The cluster version.";
    let version = node.cluster.as_ref().map_or(0, |cluster| u64::from(cluster.version));
    out.gauge("kv_cluster_version", help, version)?;

    let help = "1 while the node is ready for clients.";
    out.gauge("kv_ready", help, u64::from(node.not_ready.is_none()))?;

    let help = "How far the clock is ahead of those of the other members; 0 unless it is wrong.";
    out.gauge("kv_clock_error_seconds", help, node.clock_error_ms.unwrap_or(0) as f64 / 1_000.0)?;

    let help = "Causal writes that this node lacks.";
    out.gauge("kv_causal_lag", help, node.causal.as_ref().map_or(0, |causal| causal.lag))?;

    out.gauge("kv_members", "Members of the cluster.", members)?;
    out.gauge("kv_peers_linked", "Other members with a link.", linked)?;
    out.gauge("kv_peers_alive", "Other members that are not suspected.", alive)?;
    out.gauge("kv_requests_open", "Client requests in progress.", node.requests_open)?;
    out.gauge("kv_outputs_held", "Outputs waiting for a sync.", node.outputs_held)
}

fn encode_server(server: &ServerStatus, out: &mut Families<'_>) -> fmt::Result {
    out.counter("kv_links", "Connections that became links.", server.links_opened)?;

    let help = "Links without a connection, because nothing is being sent on them.";
    out.gauge("kv_links_dormant", help, server.links_dormant)?;

    let help = "Connections closed because the peer violated the protocol.";
    out.counter("kv_nonsense", help, server.protocol_errors)?;

    let help = "Connection attempts that reached no node.";
    out.counter("kv_dials_failed", help, server.dials_failed)?;

    encode_limits(&server.connections, out)
}

fn encode_limits(usage: &ConnectionUsage, out: &mut Families<'_>) -> fmt::Result {
    let help = "Requests and connections that were refused or cut off because of a limit.";
    let refused = usage.refused.iter().map(|(cause, count)| (cause, *count));
    out.counters("kv_requests_refused", help, "cause", refused)?;

    out.gauge("kv_memory_budget_bytes", "The memory budget of the process.", usage.memory_budget)?;
    out.gauge("kv_connections_open", "Incoming connections.", usage.open)?;
    out.gauge("kv_connections_busy", "Incoming connections with a request or a link.", usage.busy)?;
    out.gauge("kv_body_bytes", "Memory reserved for request and response bodies.", usage.body_bytes)
}

fn encode_repairs(repairs: &RepairStatus, out: &mut Families<'_>) -> fmt::Result {
    let help = "Writes waiting for owners that missed them.";
    out.gauge("kv_repair_missed_writes", help, repairs.missed_writes)?;

    let help = "Keys stored here for other owners.";
    out.gauge("kv_repair_unowned_keys", help, repairs.unowned_keys)?;

    let help = "Keys here with fewer reachable copies than owners.";
    out.gauge("kv_repair_under_replicated_keys", help, repairs.under_replicated_keys)?;

    let help = "Deleted keys that still have a tombstone.";
    out.gauge("kv_repair_tombstones", help, repairs.tombstones)?;

    let help = "Copies of partitions on other owners that differ from those here.";
    out.gauge("kv_repair_differences", help, repairs.differences)?;

    let seconds = repairs.oldest_difference_ms.unwrap_or(0) as f64 / 1_000.0;
    let help = "Age of the oldest difference between copies; 0 if there is none.";
    out.gauge("kv_repair_oldest_difference_seconds", help, seconds)?;

    let help = "Bytes sent and received for hinted handoff and anti-entropy.";
    out.counter("kv_repair_traffic_bytes", help, repairs.traffic_bytes)
}

fn encode_follower_lags(groups: &[GroupStatus], out: &mut Families<'_>) -> fmt::Result {
    let help = "Entries that a follower lacks, in the groups that this node leads.";
    let mut family = out.family("kv_raft_follower_lag", help, MetricType::Gauge)?;
    for group in groups {
        let id = group.id.to_string();
        for replica in &group.replicas {
            let labels = [("group", id.as_str()), ("follower", replica.name.as_str())];
            family.encode_family(&labels)?.encode_gauge(&replica.lag)?;
        }
    }
    Ok(())
}

fn encode_groups(groups: &[GroupStatus], out: &mut Families<'_>) -> fmt::Result {
    encode_follower_lags(groups, out)?;

    let mut gauge_per_group = |name, help, value: fn(&GroupStatus) -> u64| {
        out.gauges(name, help, "group", groups.iter().map(|group| (group.id, value(group))))
    };

    gauge_per_group("kv_raft_term", "Current term of the group.", |group| group.term)?;
    let help = "1 while this node leads the group.";
    gauge_per_group("kv_raft_leading", help, |group| (group.role == RaftRole::Leader).into())?;
    let help = "1 while this node knows the leader of the group.";
    gauge_per_group("kv_raft_leader_known", help, |group| group.leader.is_some().into())?;

    gauge_per_group("kv_raft_commit_index", "Index of the last committed entry.", |group| {
        group.commit
    })?;
    let help = "Index of the last entry that this node has applied.";
    gauge_per_group("kv_raft_applied_index", help, |group| group.applied)?;
    let help = "Committed entries that this node has not applied yet.";
    gauge_per_group("kv_raft_apply_lag", help, |group| group.lag)?;

    let help = "1 while this replica serves nothing, because it differs from others.";
    gauge_per_group("kv_raft_replica_stopped", help, |group| {
        (!matches!(group.agreement, Agreement::Agrees | Agreement::Rebuilt)).into()
    })?;
    let help =
        "1 for an hour after this replica was rebuilt, because it differed from the majority.";
    gauge_per_group("kv_raft_replica_rebuilt", help, |group| {
        (group.agreement == Agreement::Rebuilt).into()
    })?;

    gauge_per_group("kv_raft_voters", "Voters of the group.", |group| group.voters.len() as u64)?;
    gauge_per_group("kv_raft_log_entries", "Entries in the Raft log.", |group| {
        // Both `first` and `last` are indexes of entries in the log, so the count includes both ends.
        group.last.saturating_add(1).saturating_sub(group.first)
    })
}

fn encode_storage_sizes(store: &StorageStatus, out: &mut Families<'_>) -> fmt::Result {
    let help = "Versions of keys, including removals and replaced versions.";
    out.gauge("kv_storage_versions", help, store.entries)?;
    out.gauge("kv_storage_bytes", "Bytes of the keys and values of all versions.", store.bytes)?;

    out.gauge("kv_storage_memtable_bytes", "Bytes in the active memtable.", store.memtable.bytes)?;
    let help = "Memtables waiting to be written to tables.";
    out.gauge("kv_storage_memtables_waiting", help, store.memtable.waiting)?;

    out.gauge("kv_storage_log_segments", "Segments of the log.", store.segments.len())?;
    out.gauge("kv_storage_log_bytes", "Bytes in the log.", store.log_bytes)?;
    let help = "Bytes of the log waiting for a sync.";
    out.gauge("kv_storage_unsynced_bytes", help, store.unsynced_bytes)?;

    let help = "Bytes of filters and indexes in memory.";
    out.gauge("kv_storage_index_bytes", help, store.index_bytes)?;
    out.gauge("kv_storage_cache_bytes", "Bytes in the block cache.", store.cache.bytes)?;

    let help = "1 while writes are refused because the disk is full.";
    out.gauge("kv_storage_full", help, u64::from(store.full))?;
    let help = "Key ranges that may have lost a change.";
    out.gauge("kv_storage_suspects", help, store.suspects.len())?;

    let tables = store.levels.iter().map(|level| level.tables.len() as u64);
    out.gauges("kv_storage_tables", "Tables by level.", "level", tables.enumerate())?;
    let bytes = store.levels.iter().map(|level| level.bytes);
    out.gauges("kv_storage_table_bytes", "Bytes of tables by level.", "level", bytes.enumerate())
}

fn encode_storage_work(store: &StorageStatus, out: &mut Families<'_>) -> fmt::Result {
    let StorageStatus { filter, cache, written, .. } = store;
    out.gauge("kv_storage_jobs", "Jobs in progress.", store.jobs)?;
    out.gauge("kv_storage_snapshots", "Open snapshots.", store.snapshots)?;

    let help = "Table lookups by result: avoided by the filter, false positive, or version found.";
    let lookups = [
        ("spared", filter.spared),
        ("false_positive", filter.false_positives),
        ("found", filter.found),
    ];
    out.counters("kv_storage_filter_lookups", help, "result", lookups)?;

    let help = "Block lookups in the cache by result.";
    let lookups = [("hit", cache.hits), ("miss", cache.misses)];
    out.counters("kv_storage_cache_lookups", help, "result", lookups)?;

    let help = "Bytes in batches, and bytes written to the log and to tables.";
    let bytes = [
        ("batches", written.user_bytes),
        ("log", written.log_bytes),
        ("tables", written.table_bytes),
    ];
    out.counters("kv_storage_written_bytes", help, "to", bytes)?;

    let or_nan = |factor: Option<Quotient>| factor.map_or(f64::NAN, f64::from);
    let help = "Bytes written to disk per byte in batches.";
    out.gauge("kv_storage_write_amplification", help, or_nan(store.write_amplification))?;
    let help = "Bytes of all tables per byte of the deepest level and the value tables.";
    out.gauge("kv_storage_space_amplification", help, or_nan(store.space_amplification))
}

/// Encodes one metric family per call: a single sample, or one for each value of a label.
struct Families<'a>(DescriptorEncoder<'a>);

impl Families<'_> {
    fn family<'s>(
        &'s mut self,
        name: &'s str,
        help: &str,
        kind: MetricType,
    ) -> Result<MetricEncoder<'s>, fmt::Error> {
        self.0.encode_descriptor(name, help, None, kind)
    }

    fn gauge(&mut self, name: &str, help: &str, value: impl EncodeGaugeValue) -> fmt::Result {
        self.family(name, help, MetricType::Gauge)?.encode_gauge(&value)
    }

    fn counter(&mut self, name: &str, help: &str, count: u64) -> fmt::Result {
        let sample = self.family(name, help, MetricType::Counter)?;
        ConstCounter::new(count).encode(sample)
    }

    fn gauges(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (impl EncodeLabelValue, u64)>,
    ) -> fmt::Result {
        let mut family = self.family(name, help, MetricType::Gauge)?;
        for (label_value, value) in samples {
            family.encode_family(&[(label, label_value)])?.encode_gauge(&value)?;
        }
        Ok(())
    }

    fn counters(
        &mut self,
        name: &str,
        help: &str,
        label: &str,
        samples: impl IntoIterator<Item = (impl EncodeLabelValue, u64)>,
    ) -> fmt::Result {
        let mut family = self.family(name, help, MetricType::Counter)?;
        for (label_value, count) in samples {
            ConstCounter::new(count).encode(family.encode_family(&[(label, label_value)])?)?;
        }
        Ok(())
    }
}
