//! `kv backup`: saves all keys of a cluster, page by page.
//!
//! Clients can write meanwhile, so a backup is not a snapshot: if a key changes while the backup is made, it
//! contains the old or the new value.

use std::path::Path;
use std::time::{SystemTime, UNIX_EPOCH};
use std::{fs, io};

use indicatif::ProgressBar;
use serde::Deserialize;

use super::{FORMAT, KeyFile, Manifest, Record, Summary, file_of, styled};
use crate::cli::client::node::Node;
use crate::cli::client::retry::{call, retry};
use crate::cli::{AtArgs, Exit, say};
use crate::server::disk::{make_folder, sync_folder};

/// Runs `kv backup`.
pub(crate) fn backup(at: &AtArgs, folder: &Path) -> Result<(), Exit> {
    let node = Node::from_args(at)?;
    prepare(folder)?;
    let bar = styled(ProgressBar::no_length(), "{spinner} {human_pos} keys saved");
    let saved = save(&node, folder, &bar);
    bar.finish_and_clear();
    let manifest = saved.map_err(|exit| {
        exit.also(&format!(
            "the backup is incomplete; delete {} before you run the command again",
            folder.display()
        ))
    })?;
    say(&format!("kv: saved {} in {}", manifest.totals(), folder.display()));
    Ok(())
}

/// Creates the folder if necessary, and checks that it is empty.
fn prepare(folder: &Path) -> Result<(), Exit> {
    let entries = make_folder(folder).and_then(|()| fs::read_dir(folder));
    match entries.map_err(|error| cannot_write(folder, &error))?.next() {
        None => Ok(()),
        Some(_) => Err(Exit::misuse(format!(
            "{} is not empty; nothing was changed. Choose a new folder, or delete this one if it contains only an interrupted backup",
            folder.display()
        ))),
    }
}

/// Saves all keyspaces, and then the manifest.
fn save(node: &Node, folder: &Path, bar: &ProgressBar) -> Result<Manifest, Exit> {
    let started = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    let manifest = Manifest {
        format: FORMAT,
        started_s: started.as_secs(),
        eventual: save_keys(node, folder, "eventual", bar)?,
        strong: save_keys(node, folder, "strong", bar)?,
        causal: Some(save_keys(node, folder, "causal", bar)?),
    };
    let written = manifest.write(folder).and_then(|()| sync_folder(folder));
    written.map_err(|error| cannot_write(folder, &error))?;
    Ok(manifest)
}

fn save_keys(
    node: &Node,
    folder: &Path,
    keyspace: &str,
    bar: &ProgressBar,
) -> Result<Summary, Exit> {
    let path = file_of(folder, keyspace);
    let failed = |error: io::Error| cannot_write(&path, &error);
    let first = node.url(&format!("/v1/{keyspace}/keys"));
    // Read before the file is created: if the node cannot be asked at all, the folder stays empty.
    let mut page = read_page(node, &first)?;
    let mut file = KeyFile::create(&path).map_err(failed)?;
    loop {
        file.add(&page.records).map_err(failed)?;
        bar.inc(page.records.len() as u64);
        let Some(next) = page.next else { break };
        page = read_page(node, &format!("{first}?after={next}"))?;
    }
    file.finish().map_err(failed)
}

/// A page of a scan.
#[derive(Deserialize)]
struct Page {
    records: Vec<Record>,
    /// The key after which the next page begins. The last page has none.
    next: Option<String>,
}

fn read_page(node: &Node, url: &str) -> Result<Page, Exit> {
    let answer = retry(|| call(node, "GET", url, None, &[]))?;
    serde_json::from_slice(&answer.body).map_err(|error| {
        Exit::failed(format!(
            "the node's answer cannot be read: {error}; use the same version of kv as the node"
        ))
    })
}

fn cannot_write(path: &Path, error: &io::Error) -> Exit {
    Exit::misuse(format!("{} cannot be written: {error}", path.display()))
}
