//! Makes sure that the addresses of a command belong to one cluster. Otherwise, a failover would lead to other data,
//! and `kv put --if-absent` could succeed twice.
//!
//! A command with several addresses first asks all of them for their cluster, and refuses two different answers. A dead
//! node gives no answer, so a state file remembers the *sightings* for each list: the cluster that each address has
//! last named. The command also refuses to go on if a silent address was last seen in another cluster, unless
//!
//! - another address of that cluster now names the new one, as after a restore, or a new start of `kv sandbox`; or
//! - the new cluster has a member at the silent address, as after a merge.
//!
//! The client is then held to the cluster that was found, so a node that answers only later cannot mislead it. That
//! needs cluster version 6: earlier nodes refuse the header with which a client names its cluster.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use kv_client::http::{Address, Request, Response};
use kv_client::{Client, KnownCluster};
use serde::{Deserialize, Serialize};

use super::args::Access;
use crate::api::http::names::{CLUSTER, LAYOUT};
use crate::cli::Exit;
use crate::cli::state::StateFile;
use crate::client::probe::MEMBERSHIP;
use crate::server::config::normalized;
use crate::service::status::MemberList;

/// How long to wait for the first answer.
const ANSWER_WAIT: Duration = Duration::from_secs(3);

/// How long to wait for the others, after an answer that is the same as last time. A frozen node costs each command this.
const USUAL_GRACE: Duration = Duration::from_millis(25);

/// The same, after an answer that is news.
const NEWS_GRACE: Duration = Duration::from_millis(500);

/// For each address, the id of its cluster.
type Sightings = BTreeMap<String, String>;

/// What is known about a list of addresses.
#[derive(Default, PartialEq, Eq, Serialize, Deserialize)]
struct Knowledge {
    sightings: Sightings,
    /// The id to which a client can be held, if the cluster allows that.
    held_to: Option<String>,
}

/// Checks the addresses, and returns the cluster to which a client must be held, if there is one.
pub(super) fn find(access: &Access, addresses: &[Address]) -> Result<Option<KnownCluster>, Exit> {
    let names: BTreeSet<String> = addresses.iter().map(Address::to_string).collect();
    if names.len() < 2 {
        return Ok(None);
    }

    let file = StateFile::of("addresses", &Vec::from_iter(names).join(","));
    let earlier: Knowledge = serde_json::from_str(&file.read()).unwrap_or_default();
    let Knowledge { sightings: present, held_to } =
        ask_serving(access, addresses, &earlier.sightings)?;
    let Some(id) = present.values().next() else {
        // The command may still reach a node later, which must then be of the earlier cluster, if that was only one.
        if is_divided(&earlier.sightings) {
            return Err(refusal(&earlier.sightings, &present));
        }
        return Ok(earlier.held_to.map(|id| KnownCluster { id, nodes: Vec::new() }));
    };

    let has_answered = |address: &&Address| present.contains_key(&address.to_string());
    let nodes: Vec<Address> = addresses.iter().filter(has_answered).cloned().collect();

    let mut sightings = updated(&earlier.sightings, &present);
    if is_divided(&sightings) && !is_divided(&present) {
        let members = member_addresses(&access.builder(nodes.clone())?.build()?);
        sightings
            .retain(|address, cluster| cluster == id || !members.contains(&normalized(address)));
    }

    let known = Knowledge { sightings, held_to };
    if known != earlier {
        // Without the file, later commands still notice two clusters that both answer.
        drop(file.update(|_| serde_json::json!(known).to_string()));
    }
    if is_divided(&known.sightings) {
        return Err(refusal(&known.sightings, &present));
    }
    Ok(known.held_to.map(|id| KnownCluster { id, nodes }))
}

/// A request that any member answers without a token, and with the id of its cluster.
pub(super) fn identity_request(wait: Duration) -> Request {
    Request::get(MEMBERSHIP).wait(wait)
}

/// The id of the cluster in the response to an [`identity_request`].
pub(super) fn cluster_in(response: &Response) -> Option<String> {
    let (cluster, _epoch) = response.header(LAYOUT)?.split_once(':')?;
    Some(cluster.to_owned())
}

/// Like [`ask_all`]. If the answers differ, only the nodes that are ready count: a node that has lost its data folder
/// has a cluster of its own for a moment, but serves nothing until it has rejoined.
fn ask_serving(
    access: &Access,
    addresses: &[Address],
    earlier: &Sightings,
) -> Result<Knowledge, Exit> {
    let present = ask_all(access, addresses, earlier)?;
    if !is_divided(&present.sightings) {
        return Ok(present);
    }

    let mut ready = Vec::new();
    for address in addresses {
        let client = access.builder(vec![address.clone()])?.build()?;
        let has_answered = present.sightings.contains_key(&address.to_string());
        if has_answered && client.call(&Request::get("/ready").wait(ANSWER_WAIT)).is_ok() {
            ready.push(address.clone());
        }
    }
    if ready.is_empty() || ready.len() == present.sightings.len() {
        return Ok(present);
    }
    ask_all(access, &ready, earlier)
}

/// Asks all addresses at once, and returns the answers that arrive in time.
fn ask_all(access: &Access, addresses: &[Address], earlier: &Sightings) -> Result<Knowledge, Exit> {
    let (sender, answers) = mpsc::channel();
    for address in addresses {
        let client = access.builder(vec![address.clone()])?.build()?;
        let sender = sender.clone();
        let ask = move || {
            if let Ok(response) = client.call(&identity_request(ANSWER_WAIT)) {
                // The command may have stopped waiting.
                drop(sender.send(response));
            }
        };
        // Nobody waits for the thread. If it cannot start, its address counts as silent.
        drop(thread::Builder::new().spawn(ask));
    }
    drop(sender);

    let mut present = Knowledge::default();
    let mut deadline = Instant::now() + ANSWER_WAIT;
    while let Ok(answer) = answers.recv_timeout(deadline.saturating_duration_since(Instant::now()))
    {
        let Some(cluster) = cluster_in(&answer) else { continue };
        let address = answer.node.to_string();

        if earlier.get(&address) != Some(&cluster) {
            deadline = Instant::now() + NEWS_GRACE;
        } else if present.sightings.is_empty() {
            deadline = Instant::now() + USUAL_GRACE;
        }
        present.sightings.insert(address, cluster);
        if let Some(id) = answer.header(CLUSTER) {
            present.held_to = Some(id.to_owned());
        }
    }
    Ok(present)
}

fn is_divided(sightings: &Sightings) -> bool {
    BTreeSet::from_iter(sightings.values()).len() > 1
}

/// The present sightings, and those earlier ones that still count. A cluster has ended if one of its addresses names
/// another cluster, and none names it.
fn updated(earlier: &Sightings, present: &Sightings) -> Sightings {
    let has_ended = |cluster: &String| {
        let was_left = present.keys().any(|address| earlier.get(address) == Some(cluster));
        was_left && !present.values().any(|named| named == cluster)
    };

    let mut sightings = earlier.clone();
    sightings.retain(|_, cluster| !has_ended(cluster));
    sightings.extend(present.clone());
    sightings
}

/// The addresses of the members. Empty if the user may not list them.
fn member_addresses(client: &Client) -> Vec<String> {
    let list = client.fetch::<MemberList>(&Request::get("/v1/members").wait(ANSWER_WAIT));
    let members = list.map(|list| list.members).unwrap_or_default();
    members.iter().map(|member| normalized(&member.address)).collect()
}

fn refusal(sightings: &Sightings, present: &Sightings) -> Exit {
    let mut places = Vec::new();
    for (address, cluster) in sightings {
        let verb = if present.contains_key(address) { "is" } else { "is silent, and was last" };
        places.push(format!("{address} {verb} in cluster {cluster}"));
    }

    Exit::misuse(format!(
        "the addresses belong to different clusters: {}; nothing was changed. Give --addr or KV_ADDR the nodes of one cluster, or merge them with kv members add",
        places.join("; ")
    ))
    .with("code", "other_cluster")
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The sightings after some commands. Each has a letter for the cluster at each address, or `-` for silence.
    fn after(commands: &[&str]) -> String {
        let mut sightings = Sightings::new();
        for answers in commands {
            let answers = answers.char_indices().filter(|(_, cluster)| *cluster != '-');
            let present = answers.map(|(index, cluster)| (index.to_string(), cluster.to_string()));
            sightings = updated(&sightings, &present.collect());
        }
        sightings.into_values().collect()
    }

    #[test]
    fn a_silent_address_keeps_its_cluster() {
        assert_eq!(after(&["a-", "-b"]), "ab");
        assert_eq!(after(&["ab", "-b"]), "ab");
        assert_eq!(after(&["aaa", "ba-"]), "baa");
        assert_eq!(after(&["aaa", "ba-", "b--"]), "baa");
    }

    #[test]
    fn a_cluster_that_was_replaced_is_forgotten() {
        assert_eq!(after(&["aaa", "-b-"]), "b");
        assert_eq!(after(&["aaa", "b--", "-bb"]), "bbb");
        assert_eq!(after(&["ab", "bb"]), "bb");
    }
}
