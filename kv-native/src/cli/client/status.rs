//! `kv status`, and the table of members that it shares with `kv members`.
//!
//! The command asks one node for three things: its own status, the members as it sees them, and a *diagnosis*, which
//! lists the problems that the members report together. With `--json`, it prints these as one object. Otherwise, each
//! `…_text` function below writes the lines for one topic, with a label such as `storage` in the first column.

use kv_client::ErrorKind;
use kv_client::http::{Address, Request};
use kv_core::cluster::health::Diagnosis;
use kv_core::model::status::{
    CausalStatus, ClusterStatus, GroupStatus, MemberCondition, NodeIdentity, Quotient,
    RepairStatus, SettingsStatus, StorageStatus,
};
use kv_core::primitives::text::count;
use serde::Serialize;

use super::args::TargetArgs;
use super::command_client::CommandClient;
use super::health::{diagnosis_text, fresh_report};
use crate::cli::table::{Table, format_bytes};
use crate::cli::{Exit, report};
use crate::service::monitor::ClusterReport;
use crate::service::status::{MemberList, MemberStatus, ServerStatus, Status};

/// Runs `kv status`.
pub(crate) fn status(target: &TargetArgs) -> Result<(), Exit> {
    #[derive(Serialize)]
    struct StatusJson<'a> {
        #[serde(flatten)]
        status: &'a Status,
        #[serde(flatten)]
        members: &'a MemberList,
        diagnosis: Option<&'a Diagnosis>,
    }
    target.run(|client| {
        let NodeView { node, status, members } = view_of_one_node(client, target.addr.len())?;
        // A node that is no member, or runs an earlier release, has no report. The command still prints the rest.
        let cluster = client.fetch::<ClusterReport>(&fresh_report().only_at(&node));

        let findings = match &cluster {
            Ok(cluster) => diagnosis_text(&cluster.diagnosis),
            Err(error) => format!("\nThe other members could not be asked: {error}\n"),
        };
        let text = status_text(&status, &members) + &findings;
        let diagnosis = cluster.as_ref().ok().map(|cluster| &cluster.diagnosis);
        report(&StatusJson { status: &status, members: &members, diagnosis }, &text)
    })
}

/// The state of the cluster as one node sees it.
struct NodeView {
    node: Address,
    status: Status,
    members: MemberList,
}

/// Asks one node for its status and its members. If that node fails between the two requests, this starts over at
/// another node, up to `attempts` times in all, so that both answers come from the same node.
fn view_of_one_node(client: &CommandClient, mut attempts: usize) -> Result<NodeView, Exit> {
    loop {
        let response = client.call(&Request::get("/v1/status"))?;
        let status = response.parse()?;
        let node = response.node;

        attempts -= 1;
        match client.fetch(&Request::get("/v1/members").only_at(&node)) {
            Ok(members) => return Ok(NodeView { node, status, members }),
            Err(error) if error.kind() == ErrorKind::Unavailable && attempts > 0 => {
                // Make the next attempt begin at another node.
                client.for_reads().avoid(&node);
            }
            Err(error) => return Err(error.into()),
        }
    }
}

/// A table of the members, followed by any warning and any note about an upgrade.
///
/// The columns for weights (shares of the data) and zones (such as racks) appear only if some member differs from the
/// defaults: weight 1, and no zone.
pub(super) fn members_text(list: &MemberList) -> String {
    let has_placements =
        list.members.iter().any(|member| member.weight != 1 || !member.zone.is_empty());
    let mut heading = vec!["MEMBER", "ADDRESS", "STATE", "LAST HEARTBEAT", "RELEASE"];
    if has_placements {
        heading.extend(["WEIGHT", "ZONE"]);
    }

    let mut table = Table::new(&heading);
    for member in &list.members {
        let mut cells = member_cells(member);
        if has_placements {
            cells.extend([member.weight.to_string(), member.zone.clone()]);
        }
        table.row(cells);
    }

    let mut text = table.to_string();
    if let Some(warning) = &list.warning {
        text += &format!("\n{warning}\n");
    }
    if let Some(upgrade) = list.upgrade() {
        text += &format!("\n{upgrade}\n");
    }
    text
}

fn status_text(status: &Status, members: &MemberList) -> String {
    let Status { core, server } = status;
    let NodeIdentity { name, address, boot, version, .. } = &core.node;
    let mut text = format!("node     {name} at {address}, boot {boot}, version {version}\n");
    if let Some(cluster) = &core.cluster {
        text += &cluster_text(cluster);
    }
    if let Some(why) = &core.waits_for {
        text += &format!("cluster  not a member yet; {why}\n");
    } else if let Some(why) = &core.not_ready {
        text += &format!("ready    NO; {why}\n");
    }
    if let Some(error_ms) = core.clock_error_ms {
        text += &clock_text(error_ms);
    }

    let SettingsStatus { version, digest } = &core.settings;
    text += &format!("settings version {version}, digest {digest}\n");
    text += &secrets_text(server);
    text.extend(core.groups.iter().map(group_text));
    if let Some(causal) = &core.causal {
        text += &causal_text(causal);
    }
    text += &repairs_text(&core.repairs);
    text += &storage_text(&core.storage);
    text + "\n" + &members_text(members)
}

fn clock_text(error_ms: i64) -> String {
    let direction = if error_ms < 0 { "behind" } else { "ahead of" };
    format!(
        "clock    WRONG, {} s {direction} the other members; correct it\n",
        error_ms.unsigned_abs() / 1_000
    )
}

fn member_cells(member: &MemberStatus) -> Vec<String> {
    let state = member_state(member);
    let leaving = if member.leaving { ", being removed" } else { "" };
    let last_heartbeat = match member.silent_ms {
        Some(silent) => format!("{silent} ms ago"),
        None if member.this_node => String::new(),
        None => "none yet".into(),
    };
    vec![
        member.name.clone(),
        member.address.clone(),
        format!("{state}{leaving}"),
        last_heartbeat,
        member.release.clone(),
    ]
}

/// The column STATE. A member is "suspected" of being down if the node has not heard from it for too long. A "detour"
/// is a path through other members that replaces a failed link.
fn member_state(member: &MemberStatus) -> &'static str {
    if member.this_node {
        return "this node";
    }
    if !member.alive {
        return "suspected";
    }
    if !member.linked {
        return if member.detour { "no link, by detour" } else { "no link" };
    }

    match member.condition {
        MemberCondition::Stalled => "disk hangs",
        MemberCondition::Full => "disk full",
        MemberCondition::Stopping => "stopping",
        MemberCondition::Isolated => "hears nobody",
        MemberCondition::Impaired => "impaired",
        _ => "up",
    }
}

fn cluster_text(cluster: &ClusterStatus) -> String {
    let ClusterStatus { id, members, epoch, version, progress, .. } = cluster;
    let members = count(members, "member");
    let mut text =
        format!("cluster  {id} of {members}, epoch {epoch}, cluster version {version}\n");
    if let Some(progress) = progress {
        text += &format!("moving   {progress}\n");
    }
    text
}

/// The line about the secrets with which nodes authenticate each other. While a secret is being replaced, a node has
/// several keys. The line lists them, and the members whose links do not use the first key yet.
fn secrets_text(server: &ServerStatus) -> String {
    let Some(first) = server.keys.first() else { return String::new() };
    let members_on_other_secrets: Vec<&str> = server
        .link_keys
        .iter()
        .filter(|(_, key)| *key != first)
        .map(|(name, _)| name.as_str())
        .collect();
    let links = if members_on_other_secrets.is_empty() {
        "used by all links".to_owned()
    } else {
        format!("not used yet by {}", members_on_other_secrets.join(", "))
    };
    format!("secret   key {}; the first is {links}\n", server.keys.join(", "))
}

/// One Raft group on one line: its leader, and how far this node has applied the log.
fn group_text(group: &GroupStatus) -> String {
    let GroupStatus { term, applied, commit, .. } = group;
    let title = group.shard.map_or_else(|| "metadata".into(), |shard| format!("shard {shard}"));
    let leader = match &group.leader {
        Some(leader) => format!("led by {leader}"),
        None => "leader unknown".into(),
    };
    let role = group.role.name();
    let voters = group.voters.join(" ");
    format!(
        "{title:<8} {leader}, term {term}, this node is {role}, applied {applied} of {commit} committed; voters {voters}\n"
    )
}

/// A line for each shard of the causal keyspace.
fn causal_text(causal: &CausalStatus) -> String {
    let note = if causal.settled { "" } else { "; not settled yet" };
    let mut text = String::new();
    for (number, names) in causal.shards.iter().enumerate() {
        text += &format!("causal   shard {number} on {}{note}\n", names.join(", "));
    }
    if causal.lag > 0 {
        text += &format!("causal   this node lacks {}\n", count(causal.lag, "write"));
    }
    text
}

/// The line about the writes and keys of `eventual` that have not reached all owners, and the traffic of repairs. Empty
/// if there is nothing to say.
fn repairs_text(repairs: &RepairStatus) -> String {
    let counted = |number: u64, one: &str, more: &str| match number {
        0 => None,
        1 => Some(format!("1 {one}")),
        _ => Some(format!("{number} {more}")),
    };

    let seconds = repairs.oldest_difference_ms.unwrap_or(0) / 1_000;
    let differences =
        counted(repairs.differences, "copy on another node has", "copies on other nodes have");
    let traffic = repairs.traffic_bytes;

    let clauses = [
        counted(
            repairs.missed_writes,
            "write waiting for an owner that missed it",
            "writes waiting for owners that missed them",
        ),
        counted(
            repairs.unowned_keys,
            "key waiting for its owners",
            "keys waiting for their owners",
        ),
        differences.map(|copies| format!("{copies} differed for up to {seconds} s")),
        counted(
            repairs.under_replicated_keys,
            "key has too few reachable copies",
            "keys have too few reachable copies",
        ),
        (traffic > 0).then(|| format!("{} exchanged so far", format_bytes(traffic))),
    ];
    let clauses: Vec<String> = clauses.into_iter().flatten().collect();
    if clauses.is_empty() { String::new() } else { format!("repairs  {}\n", clauses.join("; ")) }
}

fn storage_text(storage: &StorageStatus) -> String {
    let full = if storage.full { ", DISK FULL" } else { "" };
    let mut text = format!(
        "storage  {}, {} in {}, {} in memtables, {} in the log{full}\n",
        count(storage.entries, "version"),
        format_bytes(storage.table_bytes),
        count(storage.levels.iter().map(|level| level.tables.len()).sum::<usize>(), "table"),
        format_bytes(storage.memtable.bytes.saturating_add(storage.memtable.waiting_bytes)),
        format_bytes(storage.log_bytes),
    );

    // The second line has only the rates that are known.
    let percent = |what: &str, rate: Quotient| format!("{what} {:.1} %", f64::from(rate) * 100.0);
    let amplification = storage.write_amplification.map(f64::from);
    let known = [
        amplification.map(|times| format!("write amplification {times:.1}")),
        storage.cache.hit_rate.map(|rate| percent("cache hit rate", rate)),
        storage.filter.false_positive_rate.map(|rate| percent("filter false positives", rate)),
    ];
    let known: Vec<String> = known.into_iter().flatten().collect();
    if !known.is_empty() {
        text += &format!("         {}\n", known.join(", "));
    }

    let damaged_ranges = storage.suspects.len();
    if damaged_ranges > 0 {
        text += &format!(
            "         {damaged_ranges} DAMAGED KEY RANGES; the node repairs them from other replicas. If they remain, stop it and run kv storage verify for details\n"
        );
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn weights_and_zones_are_printed_if_a_member_has_stated_one() {
        let members = |weight: u8, zone: &str| {
            let member = MemberStatus { weight, zone: zone.into(), ..MemberStatus::default() };
            members_text(&MemberList { members: vec![member], ..MemberList::default() })
        };
        assert!(!members(1, "").contains("WEIGHT"));
        assert!(members(1, "rack-1").ends_with("1       rack-1\n"));
        assert!(members(2, "").ends_with("  2\n"));
    }

    #[test]
    fn only_repairs_that_are_waiting_are_printed() {
        let done = RepairStatus { tombstones: 7, ..RepairStatus::default() };
        assert_eq!(repairs_text(&done), "");
        let waiting = RepairStatus {
            missed_writes: 12,
            differences: 2,
            oldest_difference_ms: Some(4_200),
            ..done
        };
        assert_eq!(
            repairs_text(&waiting),
            "repairs  12 writes waiting for owners that missed them; 2 copies on other nodes have differed for up to 4 s\n"
        );
    }

    #[test]
    fn the_size_of_the_memtables_includes_the_frozen_ones() {
        let mut storage = StorageStatus::default();
        storage.memtable.bytes = 100;
        storage.memtable.waiting_bytes = 200;
        assert!(storage_text(&storage).contains(&format!("{} in memtables", format_bytes(300))));
    }
}
