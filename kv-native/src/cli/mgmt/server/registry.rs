//! The registry: the nodes that `kv mgmt` has started, in one file.
//!
//! Readers take no lock. Writers hold one and replace the whole file, so a reader sees all of a change or
//! none of it, even after a power failure. The file says only how each node is started. Whether a node
//! runs, and as which process, is looked up each time.

use std::fs::{self, File};
use std::io::{ErrorKind, Write as _};
use std::path::Path;

use serde_json::{Value, json};

use super::home::{Home, Lock};
use crate::cli::Exit;
use crate::server::config::{Address, check_name};

/// The version of the file format.
const VERSION: u64 = 1;

/// All registered nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Registry {
    /// The nodes in the order they were added.
    pub(super) nodes: Vec<Entry>,
}

/// How a node is started.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Entry {
    /// The node's name, unique in the registry.
    pub(super) name: String,
    /// The address it listens on, unique in the registry.
    pub(super) address: Address,
    /// The members it joins through; empty if it founded its cluster.
    pub(super) join: Vec<String>,
}

impl Registry {
    /// Reads the registry; it is empty if there is no file.
    pub(super) fn load(home: &Home) -> Result<Self, Exit> {
        let path = home.registry();
        let damaged = |what: &str| {
            Exit::failed(format!(
                "the registry {} is damaged ({what}); nothing was changed. Repair it or move it away; neither affects the nodes or their data. To register a stopped node again, use kv mgmt -r server -c start -h HOST:PORT; to stop a running one, send it SIGTERM",
                path.display()
            ))
        };
        match fs::read(&path) {
            Ok(bytes) => Self::parse(&bytes).map_err(|what| damaged(&what)),
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(Self::default()),
            Err(error) => Err(Exit::failed(format!(
                "the registry {} cannot be read: {error}; nothing was changed",
                path.display()
            ))),
        }
    }

    /// Locks and loads the registry, and runs `change` on it. Nothing is written unless `change` calls [`Self::save`].
    pub(super) fn change<T>(
        home: &Home,
        change: impl FnOnce(&mut Self, &Lock) -> Result<T, Exit>,
    ) -> Result<T, Exit> {
        let lock = home.lock()?;
        change(&mut Self::load(home)?, &lock)
    }

    /// Writes the registry to its file, durably. The caller must hold the lock.
    pub(super) fn save(&self, home: &Home, _: &Lock) -> Result<(), Exit> {
        replace_file(&home.registry(), self.text().as_bytes(), home.path()).map_err(|error| {
            Exit::failed(format!(
                "the registry {} cannot be written: {error}; nothing was changed",
                home.registry().display()
            ))
        })
    }

    /// The node at an address.
    pub(super) fn at(&self, address: &Address) -> Option<&Entry> {
        self.nodes.iter().find(|entry| normalized(&entry.address) == normalized(address))
    }

    /// The node at an address; an error if there is none.
    pub(super) fn require(&self, address: &Address) -> Result<&Entry, Exit> {
        self.at(address).ok_or_else(|| {
            let addresses: Vec<String> = self.nodes.iter().map(|entry| entry.address.to_string()).collect();
            let all = if addresses.is_empty() { "is empty".to_owned() } else { format!("has {}", addresses.join(", ")) };
            Exit::failed(format!(
                "the registry has no node at {address}; it {all} (kv mgmt -r server -c list shows the details)"
            ))
        })
    }

    /// A name that no node has yet: `preferred` itself, or `preferred` with a number.
    pub(super) fn free_name(&self, preferred: &str) -> String {
        let mut name = preferred.to_owned();
        let mut number = 1;
        while self.nodes.iter().any(|entry| entry.name == name) {
            number += 1;
            name = format!("{preferred}-{number}");
        }
        name
    }

    fn text(&self) -> String {
        let mut nodes = Vec::new();
        for Entry { name, address, join } in &self.nodes {
            nodes.push(json!({ "name": name, "address": address.to_string(), "join": join }));
        }
        format!("{:#}\n", json!({ "version": VERSION, "nodes": nodes }))
    }

    fn parse(bytes: &[u8]) -> Result<Self, String> {
        let document: Value = serde_json::from_slice(bytes).map_err(|error| error.to_string())?;
        if document["version"] != VERSION {
            return Err(format!("its version is not {VERSION}"));
        }

        let nodes = document["nodes"].as_array().ok_or("it has no list of nodes")?;
        let mut registry = Self::default();
        for (number, node) in nodes.iter().enumerate() {
            let entry = Entry::parse(node).ok_or_else(|| format!("node {number} is malformed"))?;
            let is_duplicate = registry.nodes.iter().any(|other| other.name == entry.name);
            if is_duplicate || registry.at(&entry.address).is_some() {
                return Err(format!("node {number} has the name or address of another node"));
            }
            registry.nodes.push(entry);
        }
        Ok(registry)
    }
}

impl Entry {
    fn parse(node: &Value) -> Option<Self> {
        let text = |value: &Value| value.as_str().map(str::to_owned);
        let join = node["join"].as_array()?.iter().map(text).collect::<Option<_>>()?;
        let address = Address::parse(node["address"].as_str()?).ok()?;

        // The name becomes part of paths.
        let name = text(&node["name"])?;
        check_name(&name).ok()?;
        Some(Self { name, address, join })
    }
}

/// A common form for all ways to write the same address of this machine.
fn normalized(address: &Address) -> String {
    let host = address.reachable().host.to_ascii_lowercase();
    let host = if host == "localhost" { "127.0.0.1" } else { &host };
    format!("{host}:{}", address.port)
}

/// Replaces a file atomically and durably.
fn replace_file(path: &Path, bytes: &[u8], folder: &Path) -> std::io::Result<()> {
    let new = path.with_extension("new");
    let mut file = File::create(&new)?;
    file.write_all(bytes)?;
    file.sync_all()?;
    fs::rename(&new, path)?;
    // The rename is durable only once the folder is synced.
    File::open(folder)?.sync_all()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn entry(name: &str, address: &str) -> Entry {
        let address = Address::parse(address).unwrap();
        Entry { name: name.into(), address, join: vec!["127.0.0.1:7101".into()] }
    }

    #[test]
    fn a_saved_registry_can_be_loaded() {
        let folder = tempfile::tempdir().unwrap();
        let home = Home::open(Some(folder.path())).unwrap();
        assert_eq!(Registry::load(&home).unwrap(), Registry::default());
        let nodes = vec![entry("a", "127.0.0.1:1"), entry("b", "[::1]:1")];
        let saved = Registry { nodes };
        saved.save(&home, &home.lock().unwrap()).unwrap();
        assert_eq!(Registry::load(&home).unwrap(), saved);
    }

    #[test]
    fn a_damaged_registry_is_rejected() {
        let whole = Registry { nodes: vec![entry("a", "127.0.0.1:1"), entry("b", "127.0.0.1:2")] };
        let text = whole.text();
        assert_eq!(Registry::parse(text.as_bytes()).unwrap(), whole);
        let end = text.trim_end().len();
        for cut in 0..end {
            Registry::parse(&text.as_bytes()[..cut]).unwrap_err();
        }
        for (from, to) in [
            ("\"version\": 1", "\"version\": 2"),
            ("\"b\"", "\"a\""),
            ("\"b\"", "\"../b\""),
            ("127.0.0.1:2", "localhost:1"),
            ("127.0.0.1:2", "nowhere"),
            ("\"nodes\"", "\"node\""),
            ("\"join\"", "\"joins\""),
        ] {
            Registry::parse(text.replace(from, to).as_bytes()).unwrap_err();
        }
    }

    #[test]
    fn equivalent_addresses_find_the_same_node() {
        let registry = Registry { nodes: vec![entry("a", "0.0.0.0:7101")] };
        for same in ["127.0.0.1:7101", "LOCALHOST:7101", "0.0.0.0:7101"] {
            assert!(registry.at(&Address::parse(same).unwrap()).is_some(), "{same}");
        }
        for other in ["127.0.0.1:7102", "10.0.0.1:7101"] {
            assert!(registry.at(&Address::parse(other).unwrap()).is_none(), "{other}");
        }
        assert_eq!(registry.free_name("b"), "b");
        assert_eq!(registry.free_name("a"), "a-2");
    }
}
