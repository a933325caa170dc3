//! `kv upgrade`: shows how far a rolling upgrade has come, and ends it.

use clap::Subcommand;
use kv_client::http::Method;
use kv_client::http::Request;

use super::args::AtArgs;
use super::status::members_text;
use crate::api::v1::bodies::cluster::Finalized;
use crate::cli::{Exit, confirm, report};
use crate::service::status::MemberList;

/// The subcommands of `kv upgrade`. Without one, it shows the releases of the members.
#[derive(Subcommand, Debug)]
pub(crate) enum UpgradeCommand {
    /// Let the cluster use what the new release adds; the earlier release cannot return afterwards
    Finalize,
}

/// Runs `kv upgrade`.
pub(crate) fn upgrade(at: &AtArgs, command: Option<&UpgradeCommand>) -> Result<(), Exit> {
    at.run( |client| {
        let Some(UpgradeCommand::Finalize) = command else {
            let list: MemberList = client.fetch(&Request::get("/v1/members"))?;
            let idle = format!(
                "\nthe cluster has version {}, and no upgrade is in progress\n",
                list.version
            );
            return report(
                &list,
                &(members_text(&list) + if list.upgrade().is_none() { &idle } else { "" }),
            );
        };
        let done: Finalized = client
            .call_with_retries(&Request::new(Method::POST, "/v1/upgrade/finalize"))?
            .parse()?;
        let message = match done.raised {
            true => format!("the cluster has version {} now", done.version),
            false => format!(
                "the cluster already has version {}, the newest that its members support; nothing was changed",
                done.version
            ),
        };
        confirm(&done, &message)
    })
}
