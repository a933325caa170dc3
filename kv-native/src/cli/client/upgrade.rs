//! `kv upgrade`: shows how far a rolling upgrade has come, and ends it.

use clap::Subcommand;
use kv_client::http::{Method, Request};

use super::args::TargetArgs;
use super::command_client::CommandClient;
use super::status::members_text;
use crate::api::v1::bodies::cluster::Finalized;
use crate::cli::{Exit, report, report_done};
use crate::service::status::MemberList;

/// The subcommands of `kv upgrade`. Without one, it shows the releases of the members.
#[derive(Subcommand, Debug)]
pub(crate) enum UpgradeCommand {
    /// Let the cluster use what the new release adds; the earlier release cannot return afterwards
    Finalize,
}

/// Runs `kv upgrade`.
pub(crate) fn upgrade(target: &TargetArgs, command: Option<&UpgradeCommand>) -> Result<(), Exit> {
    target.run(|client| match command {
        None => show_releases(client),
        Some(UpgradeCommand::Finalize) => finalize(client),
    })
}

fn show_releases(client: &CommandClient) -> Result<(), Exit> {
    let list: MemberList = client.fetch(&Request::get("/v1/members"))?;

    let mut text = members_text(&list);
    if list.upgrade().is_none() {
        text +=
            &format!("\nthe cluster has version {}, and no upgrade is in progress\n", list.version);
    }
    report(&list, &text)
}

fn finalize(client: &CommandClient) -> Result<(), Exit> {
    let request = Request::new(Method::POST, "/v1/upgrade/finalize");
    let done: Finalized = client.call_with_retries(&request)?.parse()?;

    let version = done.version;
    let message = if done.raised {
        format!("the cluster has version {version} now")
    } else {
        format!(
            "the cluster already has version {version}, the newest that its members support; nothing was changed"
        )
    };
    report_done(&done, &message)
}
