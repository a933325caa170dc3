//! `kv members`: lists, adds, removes and replaces members, and changes the shards of `causal`.
//!
//! Such a change copies data between members, which can take long. A removal or a change of shards therefore waits,
//! and reports the progress. With `--dry-run`, the cluster only returns a *plan* of what it would copy.
//!
//! A member can be removed in three ways. Normally, its data is first copied to the others. `--force` removes a member
//! that is down, unless it has the last copy of some keys. `--accept-data-loss` removes it even then (`force_remove`).

use std::io::{self, IsTerminal};
use std::thread;
use std::time::Duration;

use kv_client::http::{Request, Response, encoded};
use serde_json::json;
use ureq::http::{Method, StatusCode};

use super::args::TargetArgs;
use super::command_client::CommandClient;
use super::operator_args::MembersCommand;
use super::status::members_text;
use super::{force_remove, health, newcomer};
use crate::api::v1::bodies::cluster::{MemberAdded, NewMember, Plan, Resharding};
use crate::cli::table::Table;
use crate::cli::{Exit, Kind, ask_to_continue, report, report_done, tell};
use crate::service::status::{MemberList, MemberStatus};
use kv_core::primitives::text::count;

const MEMBERS_PATH: &str = "/v1/members";

/// The pause between two checks of the members.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// Runs `kv members`.
pub(crate) fn members(target: &TargetArgs, command: Option<&MembersCommand>) -> Result<(), Exit> {
    let plan =
        |change, member: &String| Request::get("/v1/plan").option(change, Some(encoded(member)));
    // Adding a member is what makes two clusters one, so its addresses may still be of both.
    let builder = match command {
        Some(MembersCommand::Add { .. }) => target.access()?.builder(target.addr.clone())?,
        _ => target.builder()?,
    };
    TargetArgs::run_with(builder, |client| match command {
        None => {
            let list = list(client)?;
            let text = members_text(&list) + &paragraph(list.moving.as_deref());
            report(&list, &text)
        }
        Some(MembersCommand::SafeToStop { name, wait }) => {
            health::safe_to_stop(client, name, *wait)
        }
        Some(&MembersCommand::Reshard { shards }) => {
            let request = Request::new(Method::POST, "/v1/reshard").json(&Resharding { shards });
            await_completion(client, &request, client.call(&request)?)?;
            report_done(&json!({ "shards": shards }), "the shards of causal serve their keys")
        }
        Some(MembersCommand::Add { address, dry_run: true, weight, zone }) => {
            let request = plan("add", address).option("weight", *weight);
            let plan = client.fetch(&request.option("zone", zone.as_ref().map(encoded)))?;
            let may_start_later = weight.is_some() || zone.is_some();
            newcomer::check(target, client, address, may_start_later)?;
            preview(&plan)
        }
        Some(MembersCommand::Add { address, .. }) => {
            let member = NewMember { address: address.clone() };
            let added: MemberAdded =
                client.fetch(&Request::new(Method::POST, MEMBERS_PATH).json(&member))?;
            report_done(&json!({ "added": added.name }), &format!("{} is now a member", added.name))
        }
        Some(MembersCommand::Remove { names, accept_data_loss: true, yes, .. }) => {
            force_remove::remove_lost(client, names, *yes)
        }
        Some(MembersCommand::Remove { names, force, dry_run, yes, .. }) => match &names[..] {
            [name] if *dry_run => preview(&client.fetch(&plan("remove", name))?),
            [name] if *force => remove_dead(client, name, *yes),
            [name] => remove(client, name),
            _ => Err(Exit::misuse("remove one member at a time; nothing was changed")),
        },
        Some(MembersCommand::Replace { old, new }) => replace(client, old, new),
    })
}

/// Waits until the new node has joined, and then removes the old member.
fn replace(client: &CommandClient, old: &str, new: &str) -> Result<(), Exit> {
    if old == new {
        return Err(Exit::misuse(format!(
            "{old} cannot replace itself; nothing was changed. Give the new node another name"
        )));
    }
    if !list(client)?.members.iter().any(|member| member.name == old) {
        let message = format!("{old} is not a member; nothing was changed. See kv members");
        return Err(Exit::new(Kind::NotFound, message));
    }

    await_member(client, new)?;
    remove(client, old)
}

/// Waits until a change that copies data is complete, and reports its progress. `response` is the first one to
/// `request`. With the status 202, the node invites the client to wait by sending it the same request again.
pub(super) fn await_completion(
    client: &CommandClient,
    request: &Request,
    mut response: Response,
) -> Result<Response, Exit> {
    // The change was accepted, so a repetition only waits for it. The repetition is marked as a read, so that a lost
    // response is not reported as a write with an unknown outcome.
    let request = request.clone().read_only().only_at(&response.node);

    let mut reported = None;
    while response.status == StatusCode::ACCEPTED {
        // The change continues even if its progress cannot be read.
        if let Ok(list) = list(client) {
            report_progress(&list, &mut reported);
        }

        response = client.call(&request).map_err(|error| {
            Exit::from(error)
                .during("waiting for data to be copied (kv members shows the progress)")
        })?;
    }
    Ok(response)
}

pub(super) fn list(client: &CommandClient) -> Result<MemberList, Exit> {
    Ok(client.fetch(&Request::get(MEMBERS_PATH))?)
}

/// Shows what a change would copy.
fn preview(plan: &Plan) -> Result<(), Exit> {
    report(plan, &format!("{}{}", plan_table(plan), paragraph(plan.warning.as_deref())))?;
    tell("this is only a preview; nothing was changed");
    Ok(())
}

/// A text after an empty line, if there is one.
fn paragraph(text: Option<&str>) -> String {
    text.map(|text| format!("\n{text}\n")).unwrap_or_default()
}

fn plan_table(plan: &Plan) -> Table {
    let mut table = Table::new(&["MEMBER", "PARTITIONS NOW", "AFTERWARDS", "TO COPY"]);
    for member in &plan.members {
        let of_all = |partitions| format!("{partitions} of {}", plan.partitions);
        let to_copy = match (member.partitions_to_copy, member.keys_to_copy) {
            (0, _) => "nothing".to_owned(),
            (partitions, None) => count(partitions, "partition"),
            (partitions, Some(keys)) => {
                format!("{}, about {}", count(partitions, "partition"), count(keys, "key"))
            }
        };
        table.row([
            member.name.clone(),
            of_all(member.partitions_before),
            of_all(member.partitions_after),
            to_copy,
        ]);
    }
    table
}

/// Waits until a node is a member and can be reached.
fn await_member(client: &CommandClient, name: &str) -> Result<(), Exit> {
    let mut is_reported = false;
    loop {
        let response = client.call(&Request::get(MEMBERS_PATH))?;
        let list: MemberList = response.parse()?;
        if list.members.iter().any(|member| member.name == name && member.alive) {
            return Ok(());
        }

        if !is_reported {
            tell(&format!("waiting for {name} to join; start it with --join {}", response.node));
            is_reported = true;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Removes a member, and waits until it can be switched off.
fn remove(client: &CommandClient, name: &str) -> Result<(), Exit> {
    let force = false;
    request_removal(client, name, force)?;
    report_done(&json!({ "removed": name }), &format!("{name} was removed"))
}

/// Removes a member by force. Only a user at a terminal is asked to confirm. A script is not, because the removal is
/// refused anyway if a shard or partition would lose its last copy.
fn remove_dead(client: &CommandClient, name: &str, yes: bool) -> Result<(), Exit> {
    if let Some(member) = list(client)?.members.iter().find(|member| member.name == name) {
        if let Some(loss) = describe_last_copies(member) {
            return Err(Exit::new(
                Kind::Conflict,
                format!(
                    "{loss}; nothing was changed. Start a member that has them. If all of those are permanently lost, add --accept-data-loss"
                ),
            ));
        }
        tell(&format!("writes that only {name} has confirmed will be lost"));
        let is_script = !io::stdin().is_terminal();
        ask_to_continue("Remove it anyway?", yes || is_script)?;
    }

    let force = true;
    request_removal(client, name, force)?;
    await_copies(client)?;
    report_done(&json!({ "removed": name }), &format!("{name} was removed"))
}

/// Asks the cluster to remove a member, and waits until it has.
pub(super) fn request_removal(client: &CommandClient, name: &str, force: bool) -> Result<(), Exit> {
    let request = Request::new(Method::DELETE, format!("{MEMBERS_PATH}/{}", encoded(name)))
        .option("force", force.then_some(1));
    let accepted = client.call(&request).map_err(Exit::from).inspect_err(|exit| {
        if force && exit.kind() == Kind::Unavailable {
            tell(
                "if most voters of the metadata group are permanently lost, see kv recover --help",
            );
        }
    })?;

    // The removal was accepted. If a repetition then gives `NotFound`, the member is gone, which is a success.
    if let Err(exit) = await_completion(client, &request, accepted)
        && exit.kind() != Kind::NotFound
    {
        return Err(exit);
    }
    Ok(())
}

/// Waits until every key has all its replicas again. Stops waiting if any member cannot be reached, because the copying
/// may need that member.
pub(super) fn await_copies(client: &CommandClient) -> Result<(), Exit> {
    let mut reported = None;
    loop {
        let list = list(client)?;
        if list.moving.is_none() {
            return Ok(());
        }

        report_progress(&list, &mut reported);
        if list.members.iter().any(|member| !member.alive) {
            tell(
                "some keys may still lack copies; kv status says \"healthy\" once all have arrived",
            );
            return Ok(());
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// Prints how far the copying is, and the unreachable members for which it waits. `reported` remembers the last text,
/// so that the same progress is not printed twice.
fn report_progress(list: &MemberList, reported: &mut Option<String>) {
    let Some(moving) = &list.moving else { return };
    if reported.as_ref() == Some(moving) {
        return;
    }
    tell(moving);
    *reported = Some(moving.clone());

    let unreachable: Vec<&str> = list
        .members
        .iter()
        .filter(|member| !member.alive)
        .map(|member| member.name.as_str())
        .collect();
    if !unreachable.is_empty() {
        tell(&format!(
            "waiting for {}, which cannot be reached; start it again, or remove it with --force if it is permanently lost",
            unreachable.join(", ")
        ));
    }
}

/// Describes the keys of `eventual` and `causal` that no other reachable member has, if there are any. For `strong`,
/// the cluster itself refuses a removal that loses data.
pub(super) fn describe_last_copies(
    MemberStatus { name, sole_holder_of: sole_copies, .. }: &MemberStatus,
) -> Option<String> {
    let mut parts = Vec::new();
    if sole_copies.partitions > 0 {
        parts.push(format!("{} of eventual", count(sole_copies.partitions, "partition")));
    }
    if sole_copies.causal_shards > 0 {
        parts.push(format!("{} of causal", count(sole_copies.causal_shards, "shard")));
    }

    if parts.is_empty() {
        return None;
    }
    Some(format!("without {name}, no reachable member has the keys of {}", parts.join(" and ")))
}
