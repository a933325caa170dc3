//! The manifest of a backup: a JSON file that says where the backup comes from, what it contains, and what it lacks.
//!
//! `kv backup` writes the manifest last, beside the file with the *pages*, which hold the keys. A folder without a
//! manifest is therefore an incomplete backup. The manifest has the digest of the pages, and `manifest.sha256` has the
//! digest of the manifest, so a restore notices damage to either.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::path::{Path, PathBuf};
use std::time::{Duration, UNIX_EPOCH};

use indicatif::HumanCount;
use kv_core::backup::Item;
use ring::digest::{self, SHA256};
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use super::{create_private, hexadecimal, unusable};
use crate::cli::{Exit, input};

/// The format of the backups that this release writes and reads.
pub(super) const FORMAT: u64 = 2;

/// No manifest is larger than this.
pub(super) const MANIFEST_BYTES_MAX: u64 = 16 << 20;

/// The latest time that is shown, in seconds since 1970. It is well before the year 10000, where `httpdate` panics.
const STARTED_SECONDS_MAX: u64 = 200_000_000_000;

/// The path of the manifest in the folder of a backup.
pub(super) fn path_in(folder: &Path) -> PathBuf {
    folder.join("manifest.json")
}

/// The path of the manifest's checksum in the folder of a backup.
pub(super) fn checksum_path_in(folder: &Path) -> PathBuf {
    folder.join("manifest.sha256")
}

/// What a backup contains. Later releases may add fields.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Manifest {
    pub(super) format: u64,
    /// The release of the program that has saved it.
    pub(super) release: String,
    /// The id of the cluster.
    pub(super) cluster: String,
    /// When the backup was started, in seconds since 1970.
    pub(super) started_s: u64,
    #[serde(flatten)]
    pub(super) origin: Origin,
    pub(super) counts: Counts,
    /// The size of the file with the pages.
    pub(super) bytes: u64,
    /// The SHA-256 digest of that file.
    pub(super) sha256: String,
}

/// How a backup was made, and what it lacks as a result.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Origin {
    /// Whether it was made without a quorum, so that acknowledged writes may be missing.
    pub(super) stale: bool,
    /// The node from whose data folder it was made, unless a running cluster has sent it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub(super) node: Option<String>,
    /// The shards and partitions of which it has no keys, because none of their replicas could be read.
    #[serde(default, rename = "gaps")]
    pub(super) missing_parts: Vec<String>,
    /// Other warnings, such as about damage in the node's data folder, or about writes that are in doubt.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub(super) caveats: Vec<String>,
}

/// The number of keys in each keyspace, and of leases.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Counts {
    pub(super) eventual: u64,
    pub(super) strong: u64,
    pub(super) causal: u64,
    pub(super) leases: u64,
}

impl Manifest {
    /// Writes the checksum and then the manifest to a folder, and makes them durable.
    pub(super) fn write(&self, folder: &Path) -> io::Result<()> {
        let json = serde_json::to_vec_pretty(self)?;
        for (path, content) in
            [(checksum_path_in(folder), checksum(&json)), (path_in(folder), json)]
        {
            let mut file = create_private(&path)?;
            file.write_all(&content)?;
            file.sync_all()?;
        }
        Ok(())
    }

    /// Reads the manifest in a folder, unless it is damaged or of a release that cannot be restored.
    pub(super) fn read(folder: &Path) -> Result<Self, Exit> {
        let path = path_in(folder);
        // The first reading takes any JSON, because the manifest of another release may have other fields.
        let json: Value = read_as(folder)?;
        if !json["format"].is_u64() {
            return Err(unusable(&path, "it is not the manifest of a backup of kv"));
        }
        check_release(&json, &path)?;
        read_as(folder)
    }

    /// When the backup was started, for people.
    pub(super) fn started(&self) -> String {
        let seconds = Duration::from_secs(self.started_s.min(STARTED_SECONDS_MAX));
        httpdate::fmt_http_date(UNIX_EPOCH + seconds)
    }

    /// Says what the backup may lack, to be appended to a sentence about it. Empty if there is nothing to warn of.
    pub(super) fn warning(&self) -> String {
        let Origin { stale, node, missing_parts, caveats } = &self.origin;
        let mut text = String::new();
        if *stale {
            text += "; it is marked as stale, because acknowledged writes may be missing";
        }
        if let Some(node) = node {
            text += &format!(
                ". It has the keys, users and settings as {} last stored them, and nothing that only other nodes have",
                kv_core::primitives::text::line(node)
            );
        }
        if !missing_parts.is_empty() {
            text += &format!(". It has NO KEYS of {}", missing_parts.join(", "));
        }
        for caveat in caveats {
            text += &format!(". Note: {caveat}");
        }
        text
    }
}

impl Counts {
    pub(super) fn add(&mut self, items: &[Item<'_>]) {
        for item in items {
            match item {
                Item::Eventual(_) => self.eventual += 1,
                Item::Strong { .. } => self.strong += 1,
                Item::Causal { .. } => self.causal += 1,
                Item::Lease { .. } => self.leases += 1,
                // This item describes a shard, and is neither a key nor a lease.
                Item::Shard { .. } => {}
            }
        }
    }

    /// The number of all keys.
    pub(super) fn total(&self) -> u64 {
        self.eventual.saturating_add(self.strong).saturating_add(self.causal)
    }

    /// The numbers of keys, for people.
    pub(super) fn keys(&self) -> String {
        let eventual = HumanCount(self.eventual);
        let strong = HumanCount(self.strong);
        let causal = HumanCount(self.causal);

        let noun = if self.eventual == 1 { "key" } else { "keys" };
        let causal = if self.causal > 0 { format!(", {causal} in causal") } else { String::new() };
        format!("{eventual} {noun} in eventual{causal} and {strong} in strong")
    }

    /// The numbers of keys, for `--json`.
    pub(super) fn by_keyspace(&self) -> Value {
        serde_json::json!({ "eventual": self.eventual, "strong": self.strong, "causal": self.causal })
    }
}

/// Refuses the backup at `path` if its manifest shows that it is too old or too new.
pub(super) fn check_release(json: &Value, path: &Path) -> Result<(), Exit> {
    let Some(advice) = advice_for_other_release(json) else { return Ok(()) };
    Err(Exit::misuse(format!(
        "{} cannot be used: another release of kv made it; nothing was restored. {advice}",
        path.display()
    )))
}

/// What to do with the backup of this manifest, if it is too old or too new.
pub(super) fn advice_for_other_release(json: &Value) -> Option<&'static str> {
    let format = json["format"].as_u64()?;
    let release = json["release"].as_str().unwrap_or_default();

    // The format alone does not decide: backups of 0.2 and 0.3 are refused even if they have the current one.
    let is_too_old = format < FORMAT || release.starts_with("0.2.") || release.starts_with("0.3.");
    if FORMAT < format {
        Some("Use the release that made it, or a later one")
    } else if is_too_old {
        Some("docs/upgrades.md lists the releases to go through")
    } else {
        None
    }
}

/// Reads the manifest in a folder as a `T`, and verifies its checksum. Unlike `Manifest::read`, accepts any release.
pub(super) fn read_as<T: DeserializeOwned>(folder: &Path) -> Result<T, Exit> {
    let path = path_in(folder);
    let bytes = read_file(&path).map_err(|error| match error.kind() {
        ErrorKind::NotFound if !folder.exists() => Exit::misuse(format!(
            "{} does not exist; nothing was restored. Correct the path",
            folder.display()
        )),
        ErrorKind::NotFound => Exit::misuse(format!(
            "{} contains no complete backup: manifest.json is missing; nothing was restored. Either this is the wrong folder, or kv backup was interrupted",
            folder.display()
        )),
        _ => unusable(&path, &error.to_string()),
    })?;

    verify_checksum(folder, &bytes)?;
    serde_json::from_slice(&bytes).map_err(|_| unusable(&path, "it is damaged"))
}

fn read_file(path: &Path) -> io::Result<Vec<u8>> {
    input::read_bytes(File::open(path)?, MANIFEST_BYTES_MAX)
}

/// Compares a manifest with the checksum in its folder, if that has one.
fn verify_checksum(folder: &Path, json: &[u8]) -> Result<(), Exit> {
    let path = checksum_path_in(folder);
    match read_file(&path) {
        Ok(saved) if saved == checksum(json) => Ok(()),
        Ok(_) => Err(unusable(&path_in(folder), "it or manifest.sha256 is damaged")),
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        Err(error) => Err(unusable(&path, &error.to_string())),
    }
}

/// The content of `manifest.sha256` for a manifest. The line has the format that `sha256sum --check` reads.
fn checksum(json: &[u8]) -> Vec<u8> {
    let mut digest = digest::Context::new(&SHA256);
    digest.update(json);
    format!("{}  manifest.json\n", hexadecimal(digest)).into_bytes()
}
