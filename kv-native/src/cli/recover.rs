//! `kv recover`: lets a stopped node go on without the majority of its cluster, or with a damaged log.
//!
//! The command reads the folder of this *survivor*, and asks the other members what they still have. It refuses a
//! recovery that is needless or dangerous. Otherwise it tells what will be lost, asks, saves a copy of the folder, and
//! only then lets [`Survivor`] rewrite it. The survivor then leads the cluster, and the members that are not kept are
//! removed.
//!
//! The *layout* lists the members and what each owns, and its *epoch* counts its changes. The *metadata group* is the
//! Raft group that decides those changes, and needs a majority. A folder is *outdated* if it lacks something that its
//! node has acknowledged, and has *diverged* if the node has run on it since.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::thread;

use clap::Args;
use kv_core::model::id::{NodeId, PartitionId, ShardId};
use kv_core::model::release::Release;
use kv_core::model::ring::layout::Layout;
use kv_core::node::offline_recovery::{RecoveryError, Survivor};
use kv_core::storage::StoreOptions;
use kv_core::storage::disk::Disk;
use rustix::process::geteuid;
use serde_json::json;

use super::run_node::{allow_many_files, keep_files_private, random};
use super::{Exit, Kind, ask_to_continue, outdated_restart, report_done, tell};
use crate::client::probe::{self, Running};
use crate::server::disk::{FileDisk, FolderError, save_copy};

/// The options of `kv recover`.
#[derive(Args, Debug)]
pub(super) struct RecoverArgs {
    /// Data folder of the node
    dir: PathBuf,
    /// Other members that still have their data, and are running; all the rest are removed
    #[arg(long, value_name = "NAME,…", value_delimiter = ',')]
    keep: Vec<String>,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

/// Runs `kv recover`.
pub(super) fn run(args: &RecoverArgs) -> Result<(), Exit> {
    keep_files_private();
    allow_many_files();

    let folder = args.dir.display();
    let unusable = |error| match error {
        FolderError::InUse(_) => Exit::misuse(format!(
            "a node is running on {folder}; nothing was changed. Stop it first"
        )),
        other => Exit::misuse(other.to_string()),
    };
    let failed =
        |error: RecoveryError| Exit::failed(format!("{folder} cannot be recovered: {error}"));

    // Opening to read comes first, because it creates no folder if the path is wrong.
    check_owner(&args.dir, &FileDisk::open_to_read(&args.dir).map_err(unusable)?)?;
    let mut disk = FileDisk::open(&args.dir).map_err(unusable)?;
    // An earlier start may have found the folder outdated, and left the rest of that work to the next start. Do it now.
    outdated_restart::renew_if_announced(&args.dir, &mut disk)?;
    let survivor =
        Survivor::read(StoreOptions::SERVER, &Release::default(), &disk).map_err(failed)?;

    let name = survivor.layout.name_of(survivor.me.node);
    let mut keep = members_named(&survivor.layout, &args.keep)?;
    keep.insert(survivor.me.node);
    let waiting = waiting_to_rejoin(&survivor.layout);
    keep.extend(&waiting);
    let lost: Vec<String> = member_names(&survivor.layout, |node| !keep.contains(&node));

    let is_sole_voter = survivor.membership.is_sole_voter(survivor.me);
    if !survivor.is_outdated() && lost.is_empty() && is_sole_voter {
        let message = format!(
            "{name} needs no recovery, or was recovered before; nothing was changed. Start it"
        );
        return report_done(&json!({ "node": name, "removed": lost, "copy": null }), &message);
    }

    // `check_others` refuses if a kept member does not answer. The waiting nodes cannot answer as members, so they are
    // left out of that check.
    let kept_members = &keep - &waiting;
    check_others(&survivor, &kept_members)?;

    // The plan is made here only to find out whether it fails, before the user is asked.
    let entropy = u64::from_le_bytes(random()?);
    survivor.plan(&keep, entropy).map_err(failed)?;

    if !waiting.is_empty() {
        tell(&format!(
            "these members wait to be admitted again, and will bring what their folders still hold: {}",
            member_names(&survivor.layout, |node| waiting.contains(&node)).join(", ")
        ));
    }
    for line in describe_losses(&survivor, &keep, &lost) {
        tell(&line);
    }
    ask_to_continue("Accept the loss?", args.yes)?;

    let no_copy = |error| {
        Exit::failed(format!(
            "{folder} cannot be copied: {error}; nothing was lost. Free some space, and try again"
        ))
    };
    let copy = save_copy(&args.dir, &disk, "before-recovery").map_err(no_copy)?;
    survivor.recover(&keep, entropy, &mut disk).map_err(|error| {
        failed(error)
            .into_kind(Kind::Partial)
            .also(&format!("its earlier state is in {}", copy.display()))
    })?;
    let message = format!(
        "recovered {name}; start it, and the members that you have kept. Its earlier state is in {}, which you can delete once the cluster works",
        copy.display()
    );
    report_done(&json!({ "node": name, "removed": lost, "copy": copy.to_string_lossy() }), &message)
}

/// The members that run on an empty or formerly outdated folder, and wait to be admitted to the cluster again.
fn waiting_to_rejoin(layout: &Layout) -> BTreeSet<NodeId> {
    let waits = |address| probe::is_without_cluster(address) && !probe::was_removed(address);
    thread::scope(|scope| {
        let mut probes = Vec::new();
        for (node, member) in &layout.members {
            probes.push((*node, scope.spawn(move || waits(&member.address))));
        }

        let mut waiting = BTreeSet::new();
        for (node, probe) in probes {
            if probe.join().unwrap_or(false) {
                waiting.insert(node);
            }
        }
        waiting
    })
}

/// Refuses to run as another user than the owner of the files, because the node could not read what this user writes.
fn check_owner(folder: &Path, disk: &dyn Disk) -> Result<(), Exit> {
    let files = disk.list().unwrap_or_default().into_iter();
    let mut owners = files.filter_map(|file| Some(folder.join(file.name()).metadata().ok()?.uid()));
    match owners.next().filter(|owner| *owner != geteuid().as_raw()) {
        None => Ok(()),
        Some(owner) => Err(Exit::misuse(format!(
            "the files in {} belong to another user; nothing was changed. Run the command as that user, for example with sudo -u '#{owner}'",
            folder.display()
        ))),
    }
}

fn members_named(layout: &Layout, wanted: &[String]) -> Result<BTreeSet<NodeId>, Exit> {
    let mut members = BTreeSet::new();
    for name in wanted {
        let node = NodeId::of_name(name);
        if !layout.members.contains_key(&node) {
            let all = member_names(layout, |_| true).join(", ");
            let message =
                format!("{name} is not a member; nothing was changed. The members are {all}");
            return Err(Exit::new(Kind::NotFound, message));
        }
        members.insert(node);
    }
    Ok(members)
}

/// The sorted names of some members.
fn member_names(layout: &Layout, is_wanted: impl Fn(NodeId) -> bool) -> Vec<String> {
    let members = layout.members.iter().filter(|(node, _)| is_wanted(**node));
    let mut names: Vec<String> = members.map(|(_, member)| member.name.clone()).collect();
    names.sort();
    names
}

/// Refuses a recovery that is not needed, would split the cluster, or could lose more than its plan says.
fn check_others(survivor: &Survivor, keep: &BTreeSet<NodeId>) -> Result<(), Exit> {
    let layout = &survivor.layout;
    let me = survivor.me.node;
    let refuse = |problem: String| Err(Exit::new(Kind::Conflict, problem));

    let others = layout.members.iter().filter(|(node, _)| **node != me);
    let mut found = probe::members_at(others.map(|(_, member)| member.address.as_str()));
    found.retain(|other| layout.members.contains_key(&NodeId::of_name(&other.name)));
    let running: BTreeSet<NodeId> =
        found.iter().map(|other| NodeId::of_name(&other.name)).collect();

    let cluster = layout.cluster.to_string();
    let is_foreign =
        |other: &&Running| other.layout.as_ref().is_some_and(|known| known.cluster != cluster);
    if let Some(Running { name, .. }) = found.iter().find(is_foreign) {
        return refuse(format!(
            "{name} belongs to another cluster, which does not have the keys in this folder; nothing was changed. Nodes with empty folders may have founded it. Stop its nodes, and try again"
        ));
    }

    // The members that could vote without a recovery. This node could, once it is started, unless it is outdated.
    let mut could_vote = running.clone();
    if !survivor.is_outdated() {
        could_vote.insert(me);
    }
    if survivor.is_majority(&could_vote) && !running.is_empty() {
        let next = if survivor.is_outdated() {
            "Start this node; it then joins as a new incarnation"
        } else {
            "Start this node, and remove lost members with kv members remove --force"
        };
        return refuse(format!(
            "the metadata group has its majority, because these members answer: {}; nothing was changed. {next}",
            member_names(layout, |node| running.contains(&node)).join(",")
        ));
    }

    if let Some(Running { name, .. }) = found.iter().find(|other| other.has_leader) {
        return refuse(format!(
            "{name} has a leader of the metadata group, so a second recovery would split the cluster; nothing was changed. Move this folder away, and start the node with an empty one and --join"
        ));
    }

    // A member with a later layout is the better survivor. The exception is a folder that has diverged: by recovering
    // it, the user chooses its history over that of the others.
    let epoch_of = |other: &Running| other.layout.as_ref().map(|known| known.epoch);
    if let Some(latest) = found.iter().max_by_key(|other| epoch_of(other))
        && epoch_of(latest).is_some_and(|epoch| layout.epoch.0 < epoch)
        && !survivor.has_diverged()
    {
        let name = &latest.name;
        return refuse(format!(
            "{name} knows later changes of members or users, which would be lost; nothing was changed. Start this node if it can run, and recover {name} instead"
        ));
    }

    let not_kept =
        member_names(layout, |node| running.contains(&node) && !keep.contains(&node)).join(",");
    if !not_kept.is_empty() {
        return refuse(format!(
            "these members answer, but would be removed: {not_kept}; nothing was changed. Add --keep {not_kept}, or switch them off"
        ));
    }

    let silent =
        member_names(layout, |node| node != me && keep.contains(&node) && !running.contains(&node));
    if !silent.is_empty() {
        return refuse(format!(
            "these members do not answer, so it is unknown what they still have: {}; nothing was changed. Start them with their data folders, or leave them out of --keep",
            silent.join(",")
        ));
    }
    Ok(())
}

/// What the recovery does and may lose, for people.
fn describe_losses(survivor: &Survivor, keep: &BTreeSet<NodeId>, lost: &[String]) -> Vec<String> {
    let layout = &survivor.layout;
    let name = layout.name_of(survivor.me.node);
    let mut lines = vec![format!(
        "{name} will lead cluster {} on its own, from epoch {}",
        layout.cluster, layout.epoch.0
    )];

    if let Some((damage, batches)) = &survivor.damage {
        let count = match batches {
            0 => "an unknown number of".into(),
            _ => format!("at least {batches}"),
        };
        lines.push(format!(
            "{damage}. The log will be cut there, which loses {count} durable batches"
        ));
    }
    if survivor.is_outdated() && survivor.damage.is_none() {
        lines.push("its files are outdated: they lack writes that it has acknowledged".into());
    }
    if survivor.has_diverged() {
        lines.push("it has run on them since. Its history of strong and of the users will replace that of the others; save theirs first with kv backup --from".into());
    }

    if !lost.is_empty() {
        lines.push(format!(
            "{} will be removed, and so will any member that has joined since that epoch. Acknowledged writes, and changes of members, settings and users, that only they have will be lost",
            lost.join(", ")
        ));
    }
    lines.extend(describe_lost_keys(survivor, keep));
    if !lost.is_empty() {
        lines.push("if the other machines can be started again, do that instead. Otherwise, keep them switched off".into());
    }
    lines
}

/// A line for each keyspace that has partitions or shards of which no kept member has a replica.
fn describe_lost_keys(survivor: &Survivor, keep: &BTreeSet<NodeId>) -> Vec<String> {
    let layout = &survivor.layout;
    let is_kept = |node: &NodeId| keep.contains(node);

    let partitions = (0..layout.ring.partitions())
        .map(PartitionId)
        .filter(|partition| !layout.writers_without_learners(*partition).iter().any(is_kept))
        .count();
    // For the survivor, the folder shows which shards it really has. For other members, only the layout can tell.
    let has_copy = |shard: &ShardId| {
        survivor.shards.contains(shard)
            || layout.holders(*shard).any(|node| is_kept(&node) && node != survivor.me.node)
    };
    let strong =
        (0..layout.shards.len() as u32).map(ShardId).filter(|shard| !has_copy(shard)).count();
    let causal = layout.causal_shards_where(|holders| !holders.iter().any(is_kept)) as usize;

    let mut lines = Vec::new();
    for (count, all, what) in [
        (partitions, layout.ring.partitions().into(), "partitions of eventual"),
        (strong, layout.shards.len(), "shards of strong"),
        (causal, layout.causal.shards.len(), "shards of causal"),
    ] {
        if count > 0 {
            lines.push(format!(
                "{count} of {all} {what} have no replica left; ALL THEIR KEYS will be lost"
            ));
        }
    }
    lines
}
