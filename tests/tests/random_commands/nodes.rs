//! The real side of a run: a cluster of three, its faults, and the other things that an address can lead to.
//!
//! The test reads the store over HTTP, so that no fault of the commands can hide another one.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;

use kv_native::local::retry;
use kv_tests::procedure::wait_until_healthy;
use kv_tests::{Cluster, NodeProcess, TIMEOUT, new_secret};
use percent_encoding::percent_decode_str;
use serde_json::{Value as Json, json};
use socket2::{Domain, Socket, Type};

use super::report::values_of;
use super::steps::{Address, End, Founding, MEMBERS};
use super::store::{Contents, Space, just};
use crate::clients::other_services::{RESPONSES, start_service};

pub(super) struct Nodes {
    cluster: Cluster,
    /// The members that are down on purpose.
    pub(super) down: Vec<usize>,
    /// A cluster of one.
    pub(super) other: NodeProcess,
    pub(super) others_contents: Contents,
    mock: String,
    /// It never listens, and keeps other programs from taking its port.
    dead: Socket,
}

impl Nodes {
    pub(super) fn start(founding: Founding) -> Self {
        let mut cluster = Cluster::listed(MEMBERS, str::to_owned);
        let secret = new_secret(cluster.folder.path(), "secret");
        let first = cluster.nodes[0].address.clone();
        for node in &mut cluster.nodes {
            node.add_arguments(&["--secret-file", &secret, "--partitions", "8"]);
            if founding == Founding::Joined {
                let address = node.address.clone();
                node.drop_argument("--cluster");
                node.add_arguments(&["--listen", &address]);
                if address != first {
                    node.add_arguments(&["--join", &first]);
                }
            }
        }
        cluster.start_all();

        let other = NodeProcess::single(&[]);
        for space in Space::KEYSPACES {
            other.store(&format!("/v1/{}/keys/app%2Fcolor", space.name()), b"of the other cluster");
        }
        let others_contents = read(&other).unwrap();

        let dead = Socket::new(Domain::IPV4, Type::STREAM, None).unwrap();
        dead.bind(&SocketAddr::from(([127, 0, 0, 1], 0)).into()).unwrap();

        // With this limit, a slow machine makes no node refuse a request.
        cluster.wait_settled(MEMBERS);
        cluster.configure(&json!({ "request_timeout_ms": 20_000 }));

        let mock = start_service(RESPONSES[0]);
        Self { cluster, down: Vec::new(), other, others_contents, mock, dead }
    }

    pub(super) fn folder(&self) -> &Path {
        self.cluster.folder.path()
    }

    pub(super) fn first(&self) -> &NodeProcess {
        &self.cluster.nodes[0]
    }

    pub(super) fn address(&self, address: Address) -> String {
        match address {
            Address::Member(node) => self.cluster.nodes[node].address.clone(),
            Address::Dead => self.dead.local_addr().unwrap().as_socket().unwrap().to_string(),
            Address::Mock => self.mock.clone(),
            Address::Other => self.other.address.clone(),
        }
    }

    pub(super) fn end(&mut self, node: usize, end: End) {
        match end {
            End::Stop => {
                assert!(self.cluster.nodes[node].stop().success(), "the node stops cleanly")
            }
            End::Kill => self.cluster.nodes[node].kill(),
        }
        self.down.push(node);
    }

    pub(super) fn remove_folder(&self, node: usize) {
        fs::remove_dir_all(&self.cluster.nodes[node].data).unwrap();
    }

    /// Starts a node with its first command, and does not wait for it.
    pub(super) fn restart(&mut self, node: usize) {
        self.cluster.nodes[node].start();
        self.down.retain(|down| *down != node);
    }

    pub(super) fn wait_listening(&self, node: usize) {
        self.cluster.nodes[node].fetch("/livez");
    }

    /// Waits until the cluster can bear the loss of any member and its folder.
    pub(super) fn wait_recovered(&self) {
        for node in &self.cluster.nodes {
            node.wait_ready();
            node.wait_settled(MEMBERS);
            wait_until_healthy(|| node.kv(&["status", "--json"]).out);
        }
    }

    /// The members that say that they are ready.
    pub(super) fn ready(&self) -> Vec<usize> {
        let is_ready = |node: &usize| self.cluster.nodes[*node].get("/ready").status == 200;
        self.running().filter(is_ready).collect()
    }

    /// The revision of a key of `strong`.
    pub(super) fn revision(&self, key: &str) -> Option<u64> {
        let node = &self.cluster.nodes[self.running().next().expect("a node runs")];
        let scan = node.fetch("/v1/strong/keys").json();
        let record = items(&scan["records"]).iter().find(|record| key_of(record) == key);
        record?["revision"].as_u64()
    }

    /// Waits until all running members show the same data, and returns it.
    pub(super) fn contents(&self) -> Result<Contents, String> {
        retry(TIMEOUT, || {
            let mut running = self.running().map(|node| &self.cluster.nodes[node]);
            let first = running.next().expect("a node runs");
            let contents = read(first)?;

            for node in running {
                let view = read(node)?;
                let mut places = contents.keys().chain(view.keys());
                if let Some(place) = places.find(|place| contents.get(place) != view.get(place)) {
                    return Err(format!(
                        "{} and {} keep disagreeing about {place:?}",
                        first.name, node.name
                    ));
                }
            }
            Ok(contents)
        })
    }

    pub(super) fn check_other_cluster(&self) -> Result<(), String> {
        if retry(TIMEOUT, || read(&self.other))? == self.others_contents {
            return Ok(());
        }
        Err("it has changed the other cluster".into())
    }

    fn running(&self) -> impl Iterator<Item = usize> {
        (0..MEMBERS).filter(|node| !self.down.contains(node))
    }
}

/// The keys, settings and leases that one node shows.
fn read(node: &NodeProcess) -> Result<Contents, String> {
    let get = |path: &str| match node.get(path).is(200) {
        Ok(answer) => Ok(answer.json()),
        Err(error) => Err(format!("{} does not serve {path}: {error}", node.name)),
    };
    let mut contents = Contents::new();

    for space in Space::KEYSPACES {
        let scan = get(&format!("/v1/{}/keys", space.name()))?;
        for record in items(&scan["records"]) {
            contents.insert(space.at(&key_of(record)), values_of(record));
        }
    }
    for setting in items(&get("/v1/settings")?["settings"]) {
        let name = setting["name"].as_str().unwrap();
        contents.insert(Space::Settings.at(name), just(&setting["value"].to_string()));
    }
    for id in items(&get("/v1/strong/leases")?["leases"]) {
        contents.insert(Space::Leases.at(id.as_str().unwrap()), just(""));
    }
    Ok(contents)
}

fn items(list: &Json) -> &[Json] {
    list.as_array().expect("a list")
}

fn key_of(record: &Json) -> String {
    percent_decode_str(record["key"].as_str().unwrap()).decode_utf8_lossy().into_owned()
}
