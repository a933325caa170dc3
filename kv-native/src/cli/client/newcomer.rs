//! `kv members add --dry-run`: refuses a node that the real command would refuse.
//!
//! Adding a node merges two clusters, of which one gives up its identity and *joins* the other. The nodes decide that
//! in a handshake which also carries it out. So a preview asks both sides through the HTTP API, and applies the rules
//! of `kv_core::cluster` to the answers.

use std::time::Duration;

use kv_client::http::{Address, Request};
use kv_client::{Client, ErrorKind, Scan};
use kv_core::model::error::{Code, JoinConflict};
use kv_core::model::release::ClusterVersion;
use kv_core::model::status::ClusterStatus;

use super::args::TargetArgs;
use super::command_client::CommandClient;
use super::members::list;
use crate::api::v1::bodies::auth::UsersAndRoles;
use crate::cli::{Exit, Kind, warn};
use crate::service::status::Status;

/// How long the new node may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(5);

/// One of the two clusters.
struct Side<'a> {
    client: &'a Client,
    /// The release of the node that was asked.
    release: &'a str,
    cluster: &'a ClusterStatus,
    has_users: bool,
}

/// Checks the node at `HOST:PORT`. If it `may_start_later`, nothing needs to answer there yet.
pub(super) fn check(
    target: &TargetArgs,
    client: &CommandClient,
    address: &str,
    may_start_later: bool,
) -> Result<(), Exit> {
    // The user's token is not for this node, which may be anybody's.
    let scheme = if target.addr.iter().any(Address::is_tls) { "https://" } else { "" };
    let addr = vec![format!("{scheme}{address}").parse().map_err(Exit::misuse)?];
    let other = TargetArgs { addr, token_file: None, ca_file: target.ca_file.clone() };
    let other = other.builder()?.timeout(ANSWER_WAIT).build()?;

    let theirs: Status = match other.fetch(&Request::get("/v1/status").wait(ANSWER_WAIT)) {
        Ok(status) => status,
        Err(error) if error.kind() == ErrorKind::Denied => {
            warn(&format!(
                "whether {address} can be added is unknown, as it does not let this command in: {error}"
            ));
            return Ok(());
        }
        Err(error) if may_start_later && error.code() == "no_connection" => return Ok(()),
        Err(error) => {
            return Err(Exit::from(error)
                .with("code", Code::BadPeer)
                .advise("To preview a node that does not run yet, give its --weight or --zone"));
        }
    };
    let ours: Status = client.fetch(&Request::get("/v1/status"))?;

    let name = &theirs.core.node.name;
    if list(client)?.members.iter().any(|member| member.name == *name) {
        let message = format!(
            "the node at {address} is named {name}, and so is a member; nothing was changed"
        );
        return Err(Exit::new(Kind::Conflict, message).with("code", Code::AlreadyMember));
    }

    let has_no_secret = ours.server.keys.is_empty() && theirs.server.keys.is_empty();
    if !has_no_secret && !ours.server.keys.iter().any(|key| theirs.server.keys.contains(key)) {
        let message = format!(
            "{address} and this cluster do not have the same secret; nothing was changed. Start both with the same --secret-file"
        );
        return Err(Exit::new(Kind::Unavailable, message).with("code", Code::BadPeer));
    }

    // A node without a cluster has nothing to lose.
    let sides = (Side::of(client.for_reads(), &ours)?, Side::of(&other, &theirs)?);
    let (Some(ours), Some(theirs)) = sides else { return Ok(()) };
    match conflict(&ours, &theirs)? {
        None => Ok(()),
        Some(conflict) => {
            Err(Exit::new(Kind::Conflict, conflict.to_string()).with("code", Code::JoinRefused))
        }
    }
}

/// Why two clusters cannot merge, if there is a reason.
fn conflict(ours: &Side<'_>, theirs: &Side<'_>) -> Result<Option<JoinConflict>, Exit> {
    if ours.cluster.partitions != theirs.cluster.partitions {
        return Ok(Some(JoinConflict::Partitions {
            newcomer: theirs.cluster.partitions,
            cluster: ours.cluster.partitions,
        }));
    }

    let do_they_join = match (ours.cluster.members, theirs.cluster.members) {
        (1, 1) if ours.has_users != theirs.has_users => ours.has_users,
        (1, 1) => ours.cluster.id < theirs.cluster.id,
        (_, 1) => true,
        (1, _) => false,
        _ => return Ok(Some(JoinConflict::SeveralMembers)),
    };
    let (joining, staying) = if do_they_join { (theirs, ours) } else { (ours, theirs) };

    if joining.has_users {
        return Ok(Some(JoinConflict::HasUsers));
    }
    if joining.holds_keys()? {
        return Ok(Some(JoinConflict::HoldsKeys));
    }
    if joining.cluster.newest_version < staying.cluster.version {
        let version = ClusterVersion(staying.cluster.version);
        return Ok(Some(JoinConflict::Release { release: joining.release.into(), version }));
    }
    Ok(None)
}

impl<'a> Side<'a> {
    /// `None` if the node belongs to no cluster.
    fn of(client: &'a Client, status: &'a Status) -> Result<Option<Self>, Exit> {
        let Some(cluster) = &status.core.cluster else { return Ok(None) };
        let auth: UsersAndRoles = client.fetch(&Request::get("/v1/auth"))?;
        let has_users = !auth.users.is_empty();
        Ok(Some(Self { client, release: &status.core.node.version, cluster, has_users }))
    }

    /// Whether it has keys that it would lose by joining. Those of `eventual` come along.
    fn holds_keys(&self) -> Result<bool, Exit> {
        for keyspace in ["strong", "causal"] {
            let first = Request::get(format!("/v1/{keyspace}/keys?limit=1&values=false"));
            if Scan::new(self.client, first).next().transpose()?.is_some() {
                return Ok(true);
            }
        }
        Ok(false)
    }
}
