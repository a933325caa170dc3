//! A cluster of nodes on this machine, in a temporary folder.

use std::path::Path;

use tempfile::TempDir;

use crate::process::{NodeProcess, eventually, free_port, kv};

/// Several nodes and their folder.
pub struct Cluster {
    /// The nodes, in the order of their names.
    pub nodes: Vec<NodeProcess>,
    /// The folder of their data and logs, removed with this value.
    pub folder: TempDir,
}

impl Cluster {
    /// Starts nodes n1, n2, … that list each other in `--cluster`, and waits until they form a cluster.
    /// `order` contains their indices in the order of their start.
    pub fn start(order: &[usize]) -> Self {
        Self::start_with(order, &[])
    }

    /// Like [`Self::start`], with more arguments for every node.
    pub fn start_with(order: &[usize], arguments: &[&str]) -> Self {
        let all = |_| arguments.iter().map(|&argument| argument.to_owned()).collect();
        Self::start_in(order, kv(), all)
    }

    /// Starts `count` nodes that list each other, each with its own arguments.
    pub fn start_each(count: usize, arguments: impl Fn(usize) -> Vec<String>) -> Self {
        Self::start_in(&(0..count).collect::<Vec<_>>(), kv(), arguments)
    }

    /// Starts `count` nodes that list each other, and run another build of `kv`.
    pub fn start_program(count: usize, program: &Path) -> Self {
        Self::start_in(&(0..count).collect::<Vec<_>>(), program, |_| Vec::new())
    }

    fn start_in(order: &[usize], program: &Path, arguments: impl Fn(usize) -> Vec<String>) -> Self {
        let folder = folder();
        let names: Vec<(String, String)> = (1..=order.len())
            .map(|number| (format!("n{number}"), format!("127.0.0.1:{}", free_port())))
            .collect();
        let list: Vec<String> =
            names.iter().map(|(name, address)| format!("{name}@{address}")).collect();
        let list = list.join(",");
        let node = |(index, (name, address)): (usize, &(String, String))| {
            let own = arguments(index);
            let arguments = ["--cluster", &list].into_iter().chain(own.iter().map(String::as_str));
            NodeProcess::at(folder.path(), name, address, &arguments.collect::<Vec<_>>())
        };
        let nodes = names.iter().enumerate().map(node).collect();
        let mut cluster = Self { nodes, folder };
        for &index in order {
            cluster.nodes[index].use_program(program).start();
        }
        cluster.wait_settled(order.len());
        cluster
    }

    /// Starts nodes that each found their own cluster.
    pub fn start_separately(count: usize) -> Self {
        let folder = folder();
        let mut nodes: Vec<NodeProcess> = (1..=count)
            .map(|number| NodeProcess::new(folder.path(), &format!("n{number}"), &[]))
            .collect();
        for node in &mut nodes {
            node.start();
        }
        for node in &nodes {
            node.wait_healthy();
        }
        Self { nodes, folder }
    }

    /// Adds a node that joins through the first one, and waits until it is healthy.
    pub fn join(&mut self) {
        let name = format!("n{}", self.nodes.len() + 1);
        let through = self.nodes[0].address.clone();
        let mut node = NodeProcess::new(self.folder.path(), &name, &["--join", &through]);
        node.start().wait_healthy();
        self.nodes.push(node);
    }

    /// Waits until all running nodes report `members` members and no data is moving.
    pub fn wait_settled(&mut self, members: usize) {
        for node in &mut self.nodes {
            if node.is_running() {
                node.wait_settled(members);
            }
        }
    }

    /// Waits until a node reports links to all of `others`.
    pub fn wait_linked(&self, index: usize, others: &[usize]) {
        let node = &self.nodes[index];
        eventually(&format!("{} has links to the others", node.name), || {
            let health = node.get("/peers/healthcheck").is(200)?.json();
            let up = |other: &usize| health[self.nodes[*other].url("")] == "success";
            if others.iter().all(up) { Ok(()) } else { Err(health.to_string()) }
        });
    }
}

fn folder() -> TempDir {
    tempfile::Builder::new().prefix("kv-test-").tempdir().expect("a temporary folder")
}
