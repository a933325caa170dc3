//! Asks particular nodes about themselves, without a token and without failover.

use std::net::ToSocketAddrs;
use std::thread;
use std::time::Duration;

use kv_core::model::status::NodeStatus;
use kv_core::node::NotReady;
use serde_json::Value;
use ureq::http::{HeaderValue, Response};

use super::direct;
use crate::api::http::names::{LAYOUT, METADATA_LEADER};

/// The path that succeeds on any member, even if its cluster has no leader. The option's name comes from etcd.
pub const MEMBERSHIP: &str = "/health?serializable=true";

/// How long a node may take to answer.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

/// A node that belongs to a cluster.
pub(crate) struct Running {
    pub(crate) name: String,
    /// Whether the node knows a leader of the metadata group.
    pub(crate) has_leader: bool,
    /// `None` if the node runs a release that does not report its layout.
    pub(crate) layout: Option<KnownLayout>,
}

/// The latest layout that a member knows.
pub(crate) struct KnownLayout {
    /// The id of the cluster.
    pub(crate) cluster: String,
    pub(crate) epoch: u64,
}

impl KnownLayout {
    /// Parses a header of the form `CLUSTER:EPOCH`.
    fn parse(header: &HeaderValue) -> Option<Self> {
        let (cluster, epoch) = header.to_str().ok()?.split_once(':')?;
        Some(Self { cluster: cluster.into(), epoch: epoch.parse().ok()? })
    }
}

/// The members that answer at these addresses. A node that waits to be admitted fails the health check.
pub(crate) fn members_at<'a>(addresses: impl Iterator<Item = &'a str>) -> Vec<Running> {
    thread::scope(|scope| {
        // Ask all at once, so that silent nodes cost only one timeout together.
        let probes: Vec<_> = addresses.map(|address| scope.spawn(|| member_at(address))).collect();
        probes.into_iter().filter_map(|probe| probe.join().ok().flatten()).collect()
    })
}

/// The member that answers at this address, if any does.
pub(crate) fn member_at(address: &str) -> Option<Running> {
    let answer = get(address, MEMBERSHIP).ok()?;
    let health: Value = serde_json::from_str(answer.body()).ok()?;

    let has_leader = answer.headers().contains_key(METADATA_LEADER);
    let layout = answer.headers().get(LAYOUT).and_then(KnownLayout::parse);
    Some(Running { name: health["node"].as_str()?.into(), has_leader, layout })
}

/// Whether a node answers at this address, and says that it belongs to no cluster.
pub(crate) fn is_without_cluster(address: &str) -> bool {
    let Err(refusal) = get(address, MEMBERSHIP) else {
        // Only a member passes the health check.
        return false;
    };
    serde_json::from_str::<Value>(&refusal).is_ok_and(|error| error["code"] == "not_member")
}

/// Whether a node answers at this address, and says that it was removed from its cluster.
pub(crate) fn was_removed(address: &str) -> bool {
    get(address, MEMBERSHIP).is_err_and(|refusal| refusal.contains(&NotReady::Removed.to_string()))
}

/// The status of the node at `HOST:PORT`.
///
/// # Errors
///
/// If the node cannot be reached in time, or answers with anything but a status.
pub fn status(address: &str) -> Result<NodeStatus, String> {
    let response = get(address, "/v1/status")?;
    serde_json::from_str(response.body()).map_err(|error| error.to_string())
}

/// Sends a read. The error is the body of a refusal, or else says why there is no response.
fn get(address: &str, path: &str) -> Result<Response<String>, String> {
    // The name is resolved outside the time limit, because a slow lookup must not make a node count as down.
    let socket_addresses = address.to_socket_addrs().map_err(|error| error.to_string())?;

    // A name may have several addresses. The first that responds counts.
    let mut answer = Err(ureq::Error::HostNotFound);
    for socket_address in socket_addresses {
        answer = direct(ANSWER_WAIT).get(format!("http://{socket_address}{path}")).call();
        if answer.is_ok() {
            break;
        }
    }

    let (head, mut body) = answer.map_err(|error| error.to_string())?.into_parts();
    let body = body.read_to_string().map_err(|error| error.to_string())?;
    if head.status.is_success() { Ok(Response::from_parts(head, body)) } else { Err(body) }
}
