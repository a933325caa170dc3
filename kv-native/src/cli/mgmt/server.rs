//! The `server` commands of `kv mgmt`: start, stop and list nodes in the background.
//!
//! The *home* is the folder with the data and logs of these nodes. Its *registry* is a file with an entry for each
//! node: its name, its address, and its *seeds*, the members through which it joins the cluster.
//!
//! A node enters the registry before its process starts, so no process is ever without an entry, even if
//! `kv mgmt` is killed. The registry is locked only while it changes and processes start, never while
//! waiting for a node.

mod home;
mod list;
mod process;
mod registry;

use std::collections::BTreeSet;
use std::net::{TcpListener, TcpStream};
use std::process::Child;
use std::time::Duration;

use kv_core::model::status::NodeStatus;
use rustix::process::Signal;
use serde_json::json;

use self::home::Home;
use self::registry::{Entry, Registry};
use super::MgmtArgs;
use crate::cli::run_node::keep_files_private;
use crate::cli::{self, Exit, Kind, say};
use crate::client::probe;
use crate::local::{has_all_voters, retry};
use crate::server::config::{Address, default_name};

/// How long a node may take to become a member.
const START_WAIT: Duration = Duration::from_secs(60);
/// How long the Raft groups may take to adapt to a new member.
const SETTLE_WAIT: Duration = Duration::from_secs(15);
/// How long a node may take to end after a signal.
const STOP_WAIT: Duration = Duration::from_secs(15);
/// The most members that a new node gets in its `--join` list.
const SEEDS_MAX: usize = 3;
/// How many lines of its log are shown when a node fails to start.
const LOG_LINES: usize = 3;

/// Runs one of these commands. The caller has checked the name, so the only one not listed below is `restart`.
pub(super) fn run(command: &str, args: &MgmtArgs) -> Result<(), Exit> {
    keep_files_private();
    if command == "list" {
        return list::list(&Home::open(args.home.as_deref())?);
    }

    let host = args.host()?;
    let home = Home::open(args.home.as_deref())?;
    match command {
        "start" => start(&home, &host),
        "join" => join(&home, &host),
        "stop" => stop(&home, &host, Signal::TERM, "stopped"),
        "kill" => stop(&home, &host, Signal::KILL, "killed"),
        _ => restart(&home, &host),
    }
}

/// Starts a node that founds a cluster. If a data folder without a registry entry is left, the node uses its
/// data.
fn start(home: &Home, host: &Address) -> Result<(), Exit> {
    let mut has_data = false;
    let (entry, child) = Registry::change(home, |registry, lock| {
        check_address_free(home, registry, host)?;
        let name = registry.free_name(&default_name(host.port));
        has_data = home.data(&name).exists();

        let entry = Entry { name, address: host.clone(), join: Vec::new() };
        registry.nodes.push(entry.clone());
        registry.save(home, lock)?;
        // A failed start is passed on as a value, so that `await_new_member` removes the entry again.
        Ok((entry.clone(), process::start(home, &entry)))
    })?;

    let members = await_new_member(home, &entry, child)?;
    let data = if has_data { " with its existing data" } else { "" };
    report(&entry, &format!("is running{data} in a cluster of {}", node_count(members)))
}

/// Starts a node that joins a cluster.
///
/// If a member runs at `host`, the node joins through it, and gets a free address. Otherwise the node itself gets that
/// address, and joins through the running nodes of the registry.
fn join(home: &Home, host: &Address) -> Result<(), Exit> {
    let through = host.reachable();
    // If a member runs at `host`, it is the only seed, and `seeds` is `None`. Otherwise, the registry provides them.
    let seeds = match probe::status(&through.to_string()).ok() {
        Some(status) if status.cluster.is_none() => {
            return Err(Exit::failed(format!(
                "{} at {host} is not a member of a cluster yet; nothing was changed. Try again shortly",
                status.node.name
            )));
        }
        Some(_) => None,
        None => Some(choose_seeds(home)?),
    };

    let (entry, child) = Registry::change(home, |registry, lock| {
        let (address, join) = match seeds {
            None => (free_address(registry, &through)?, vec![through.to_string()]),
            Some(seeds) => (host.clone(), seeds),
        };
        check_address_free(home, registry, &address)?;

        let name = registry.free_name(&default_name(address.port));
        let data = home.data(&name);
        if data.exists() {
            return Err(Exit::failed(format!(
                "{} contains the data of an earlier node; nothing was changed. Start that node again with kv mgmt -r server -c start -h {address}, or move the folder away so that a new node can join",
                data.display()
            )));
        }

        let entry = Entry { name, address, join };
        registry.nodes.push(entry.clone());
        registry.save(home, lock)?;
        // As in `start`, a failed start is passed on as a value.
        Ok((entry.clone(), process::start(home, &entry)))
    })?;

    let members = await_new_member(home, &entry, child)?;
    if !await_voters(&entry.join, members) {
        say(&format!(
            "{} has joined, but the cluster has not finished adding it to the replicas; until then, losing another node may stop writes",
            entry.name
        ));
    }
    report(&entry, &format!("is running in a cluster of {}", node_count(members)))
}

/// Ends the process of a node with a signal.
fn stop(home: &Home, host: &Address, signal: Signal, past_participle: &str) -> Result<(), Exit> {
    let entry = Registry::load(home)?.require(host)?.clone();
    let process = process::find(home, &entry)?.ok_or_else(|| {
        Exit::failed(format!(
            "{} at {} is not running; start it with kv mgmt -r server -c restart -h {}",
            entry.name, entry.address, entry.address
        ))
    })?;
    end_process(&entry, &process, signal)?;
    report(&entry, &format!("was {past_participle}; it remains a member and keeps its data"))
}

/// Sends a signal to the process of a node, and waits until it has ended.
fn end_process(entry: &Entry, process: &process::Process, signal: Signal) -> Result<(), Exit> {
    process.signal(signal)?;
    if process.await_end(STOP_WAIT)? {
        return Ok(());
    }
    Err(Exit::new(
        Kind::Unknown,
        format!(
            "{} did not stop within {STOP_WAIT:?}; kill it with kv mgmt -r server -c kill -h {}",
            entry.name, entry.address
        ),
    ))
}

/// Starts a node again, after stopping it if it runs.
fn restart(home: &Home, host: &Address) -> Result<(), Exit> {
    let entry = Registry::load(home)?.require(host)?.clone();
    if let Some(process) = process::find(home, &entry)? {
        end_process(&entry, &process, Signal::TERM)?;
    }

    // The registry does not change, but its lock keeps two commands from starting the same node.
    let child = Registry::change(home, |_, _| {
        // Another `kv mgmt` may have started it meanwhile.
        if process::find(home, &entry)?.is_some() {
            return Ok(None);
        }
        process::start(home, &entry).map(Some)
    })?;

    let members = await_member(home, &entry, child).map_err(|error| match error {
        StartError::Ended(exit) | StartError::TimedOut(exit) => exit.into_kind(Kind::Partial),
    })?;
    report(&entry, &format!("is running again in a cluster of {}", node_count(members)))
}

/// Fails if the registry already has a node at this address.
fn check_address_free(home: &Home, registry: &Registry, address: &Address) -> Result<(), Exit> {
    let Some(entry) = registry.at(address) else { return Ok(()) };
    let state = if process::find(home, entry)?.is_some() {
        "is already running; kv mgmt -r server -c list shows all nodes"
    } else {
        "already exists but is not running; kv mgmt -r server -c restart starts it with its data"
    };
    Err(Exit::failed(format!("{} at {} {state}", entry.name, entry.address)))
}

/// Members to join through. Fails unless the running nodes of the registry form exactly one cluster.
fn choose_seeds(home: &Home) -> Result<Vec<String>, Exit> {
    // The first nodes of the registry are usually enough.
    let mut first = Registry::load(home)?.nodes;
    let mut others = first.split_off(SEEDS_MAX.min(first.len()));
    let mut statuses = list::fetch_all(&first);

    let members = statuses.iter().flatten().filter(|status| status.cluster.is_some()).count();
    if members == SEEDS_MAX {
        // There are enough seeds. The other nodes are asked only to detect a second cluster, so those that a seed
        // knows as its peers can be skipped.
        let knows = |seed: &NodeStatus, name: &str| seed.peers.iter().any(|peer| peer.name == name);
        others.retain(|entry| !statuses.iter().flatten().any(|seed| knows(seed, &entry.name)));
    }
    statuses.extend(list::fetch_all(&others));

    let mut seeds = Vec::new();
    let mut clusters = BTreeSet::new();
    for (entry, status) in first.iter().chain(&others).zip(statuses) {
        if let Some(cluster) = status.and_then(|status| status.cluster) {
            clusters.insert(cluster.id);
            seeds.push(entry.address.reachable().to_string());
        }
    }

    match clusters.len() {
        0 => Err(Exit::failed(
            "no registered node is running, so there is no cluster to join; nothing was changed. Start a cluster with kv mgmt -r server -c start; -c restart starts an existing node again",
        )),
        1 => {
            seeds.truncate(SEEDS_MAX);
            Ok(seeds)
        }
        count => Err(Exit::failed(format!(
            "the registered nodes belong to {count} clusters; nothing was changed. Choose the member to join through with -h"
        ))),
    }
}

/// A free address for a new node: the address from which this machine reaches the member, with a port above
/// the member's.
fn free_address(registry: &Registry, member: &Address) -> Result<Address, Exit> {
    // The connection is opened only to learn its local address.
    let own = TcpStream::connect(member.to_string()).and_then(|stream| stream.local_addr());
    let own = own.map_err(|error| {
        Exit::failed(format!("{member} can no longer be reached: {error}; nothing was changed"))
    })?;
    let host = if own.is_ipv6() { format!("[{}]", own.ip()) } else { own.ip().to_string() };

    let is_free = |port: &u16| {
        let address = Address { host: host.clone(), port: *port };
        registry.at(&address).is_none() && TcpListener::bind((own.ip(), *port)).is_ok()
    };
    let port = (member.port.saturating_add(1)..u16::MAX).find(is_free).ok_or_else(|| {
        Exit::failed(format!(
            "no port above {} is free on {host}; nothing was changed. Choose the address of the new node with -c join -h HOST:PORT",
            member.port
        ))
    })?;
    Ok(Address { host, port })
}

/// Why a started node is not a member.
enum StartError {
    /// The process has ended.
    Ended(Exit),
    /// The node did not become a member in time, and keeps trying.
    TimedOut(Exit),
}

/// Waits until a node just added to the registry is a member, and returns the number of members. If its
/// process ends, the entry is removed again.
fn await_new_member(home: &Home, entry: &Entry, child: Result<Child, Exit>) -> Result<u64, Exit> {
    let result =
        child.map_err(StartError::Ended).and_then(|child| await_member(home, entry, Some(child)));
    match result {
        Ok(members) => Ok(members),
        Err(StartError::TimedOut(exit)) => Err(exit),
        Err(StartError::Ended(exit)) => {
            Registry::change(home, |registry, lock| {
                registry.nodes.retain(|other| other != entry);
                registry.save(home, lock)
            })?;
            Err(exit)
        }
    }
}

/// Waits until a node is a member, and returns the number of members. `child` is the node's process, unless another
/// `kv mgmt` has started it.
fn await_member(home: &Home, entry: &Entry, mut child: Option<Child>) -> Result<u64, StartError> {
    let log = home.log(&entry.name);
    let address = entry.address.reachable().to_string();

    // The outer `Err` asks for another attempt, and the inner result is final.
    let outcome = retry(START_WAIT, || {
        if let Some(Ok(Some(status))) = child.as_mut().map(Child::try_wait) {
            return Ok(Err(StartError::Ended(Exit::failed(format!(
                "{} did not start ({status}); its log {} ends with:{}",
                entry.name,
                log.0.display(),
                log.tail(LOG_LINES)
            )))));
        }

        let status = probe::status(&address).map_err(drop)?;
        match status.cluster {
            // The name is compared because another node may be listening at this address.
            Some(cluster) if status.node.name == entry.name => Ok(Ok(cluster.members)),
            _ => Err(()),
        }
    });
    if let Ok(result) = outcome {
        return result;
    }

    let message = format!(
        "{} is running at {} but did not become a member within {START_WAIT:?}; it is still trying, but a majority of the cluster must be running (see kv mgmt -r server -c list and its log {})",
        entry.name,
        entry.address,
        log.0.display()
    );
    Err(StartError::TimedOut(Exit::new(Kind::Partial, message)))
}

/// Waits until a member sees that the Raft groups have adapted to `members` members; false on timeout.
fn await_voters(through: &[String], members: u64) -> bool {
    let sees_it =
        |seed: &&String| probe::status(seed).is_ok_and(|status| has_all_voters(&status, members));
    retry(SETTLE_WAIT, || through.iter().find(sees_it).ok_or(())).is_ok()
}

/// Prints what has happened to a node. If that fails, the command is partly done.
fn report(entry: &Entry, what: &str) -> Result<(), Exit> {
    let name = &entry.name;
    let address = entry.address.to_string();
    let message = format!("{name} at {address} {what}");
    let data = json!({ "name": name, "address": address, "message": message });
    cli::report(&data, &(message + "\n")).map_err(|exit| exit.into_kind(Kind::Partial))
}

fn node_count(members: u64) -> String {
    if members == 1 { "one node".into() } else { format!("{members} nodes") }
}
