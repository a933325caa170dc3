//! `kv members remove --force --accept-data-loss`: recovers the shards that have lost their majority, and removes the
//! lost members. Each step does nothing if it was done before, so the command can be repeated.
//!
//! A shard of `strong` stops if most of its replicas are gone for good. Recovery lets it go on from one remaining
//! replica, the *survivor*, which may lack acknowledged writes. So the command first asks the cluster what would be
//! lost, shows that to the operator, and acts only after a confirmation.

use kv_client::http::{Method, Request};
use serde_json::json;

use super::command_client::CommandClient;
use super::members::{await_copies, describe_last_copies, list, request_removal};
use crate::api::v1::bodies::cluster::{LostShard, LostShards};
use crate::cli::{Exit, Kind, ask_to_continue, report_done, tell};
use crate::service::status::MemberStatus;

const RECOVERY_PATH: &str = "/v1/recovery";

/// Runs the command for the members with these names. With `yes`, it does not ask for a confirmation.
pub(super) fn remove_lost(client: &CommandClient, names: &[String], yes: bool) -> Result<(), Exit> {
    // This request only asks which shards have lost their majority. It comes first because the node answers only once
    // it suspects the silent members. The list of members therefore shows them as down.
    let LostShards { shards } = client.fetch(&Request::get(RECOVERY_PATH))?;
    let members = list(client)?.members;
    let named: Vec<_> = members.iter().filter(|member| names.contains(&member.name)).collect();
    check_names(names, &members, &shards)?;

    for name in names {
        if !named.iter().any(|member| member.name == *name) {
            tell(&format!("{name} is not a member, or was removed before"));
        }
    }
    if shards.is_empty() && named.is_empty() {
        return report_done(
            &json!({ "recovered": [], "removed": [] }),
            "every shard has its majority; nothing was changed",
        );
    }

    tell_losses(&shards, &named);
    ask_to_continue("Accept the loss?", yes)?;

    // The recovery itself. The request lists the losses that the operator has accepted.
    let accepted = LostShards { shards };
    let recovered: LostShards =
        client.fetch(&Request::new(Method::POST, RECOVERY_PATH).json(&accepted))?;
    let force = true;
    for member in &named {
        request_removal(client, &member.name, force)?;
    }
    await_copies(client)?;

    let removed: Vec<&str> = named.iter().map(|member| member.name.as_str()).collect();
    let shards = match recovered.shards.len() {
        1 => "recovered 1 shard".to_owned(),
        count => format!("recovered {count} shards"),
    };
    let message = if removed.is_empty() {
        shards
    } else {
        format!("{shards}, and removed {}", removed.join(", "))
    };
    report_done(&json!({ "recovered": recovered.shards, "removed": removed }), &message)
}

/// Refuses the names if one is that of a running member, or if they lack a member for which a shard is waiting.
fn check_names(
    names: &[String],
    members: &[MemberStatus],
    shards: &[LostShard],
) -> Result<(), Exit> {
    let is_named = |member: &MemberStatus| names.contains(&member.name);
    if let Some(running) = members.iter().find(|member| is_named(member) && is_running(member)) {
        let message = format!(
            "{} is running, so it is not lost; nothing was changed. Leave out its name, or switch it off first",
            running.name
        );
        return Err(Exit::new(Kind::Conflict, message));
    }

    // The operator must name every stopped member that a shard waits for. If such a member is only restarting, it may
    // have the latest writes, which a recovery without it would lose.
    for member in members {
        let is_needed = shards.iter().any(|shard| shard.missing.contains(&member.name));
        if is_needed && !is_running(member) && !is_named(member) {
            let message = format!(
                "{} is down, too, and a shard is waiting for it; nothing was changed. Start it, or add its name if it is lost",
                member.name
            );
            return Err(Exit::new(Kind::Conflict, message));
        }
    }
    Ok(())
}

fn tell_losses(shards: &[LostShard], members: &[&MemberStatus]) {
    for shard in shards {
        tell(&describe(shard));
    }
    for member in members {
        match describe_last_copies(member) {
            Some(loss) => tell(&format!("{loss}; ALL THESE KEYS will be lost")),
            None => tell(&format!("writes that only {} has confirmed will be lost", member.name)),
        }
    }
    tell(
        "if the lost machines can be started again, do that instead. Otherwise, keep them switched off",
    );
}

/// Whether a member is not suspected, and can be reached: directly, or by a detour through other members.
fn is_running(member: &MemberStatus) -> bool {
    member.alive && (member.linked || member.detour)
}

fn describe(LostShard { shard, survivor, empty, missing }: &LostShard) -> String {
    if *empty {
        return format!("shard {shard} of strong has no replica left; ALL ITS KEYS will be lost");
    }

    let without = if missing.is_empty() { "" } else { " without " };
    let missing = missing.join(", ");
    format!(
        "shard {shard} of strong has no majority{without}{missing}; it will go on with the copy on {survivor}, and lose the acknowledged writes that this lacks"
    )
}
