//! Asks other machines whether a member of a cluster runs there, before a command that could split that cluster.

use std::thread;
use std::time::Duration;

use serde_json::Value;

use crate::api::http::names::{LAYOUT, METADATA_LEADER};

/// How long a node may take to answer.
const WAIT: Duration = Duration::from_secs(3);

/// A node that belongs to a cluster.
pub(super) struct Running {
    pub(super) name: String,
    /// Whether it knows a leader of the metadata group.
    pub(super) has_leader: bool,
    /// The id of its cluster and its epoch, unless its release does not tell them.
    pub(super) layout: Option<(String, u64)>,
}

/// The members that answer at these addresses. A node that waits to be admitted fails the health check.
pub(super) fn members_at<'a>(addresses: impl Iterator<Item = &'a str>) -> Vec<Running> {
    thread::scope(|scope| {
        let probes: Vec<_> = addresses.map(|address| scope.spawn(|| member_at(address))).collect();
        probes.into_iter().filter_map(|probe| probe.join().ok().flatten()).collect()
    })
}

fn member_at(address: &str) -> Option<Running> {
    let agent: ureq::Agent =
        ureq::Agent::config_builder().timeout_global(Some(WAIT)).proxy(None).build().into();
    let mut answer = agent.get(format!("http://{address}/health")).call().ok()?;
    let health: Value = serde_json::from_slice(&answer.body_mut().read_to_vec().ok()?).ok()?;
    let has_leader = answer.headers().contains_key(METADATA_LEADER);
    let layout = answer.headers().get(LAYOUT).and_then(|layout| {
        let (cluster, epoch) = layout.to_str().ok()?.split_once(':')?;
        Some((cluster.into(), epoch.parse().ok()?))
    });
    Some(Running { name: health["node"].as_str()?.into(), has_leader, layout })
}
