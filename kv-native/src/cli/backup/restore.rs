//! `kv node --restore`: loads a backup into the data folder, before the node listens.

use std::path::Path;

use kv_core::backup::{LoadError, Loader};
use kv_core::io::Boot;
use kv_core::model::time::Wall;
use tracing::{info, warn};

use super::manifest::Manifest;
use super::{pages, unusable};
use crate::cli::Exit;
use crate::client::probe;
use crate::server::disk::FileDisk;

/// Checks the backup in a folder, and loads it. The node then founds a new cluster when it is opened.
pub(in crate::cli) fn restore(
    folder: &Path,
    (boot, peers): (&Boot, &[String]),
    now: Wall,
    (data, disk): (&Path, &mut FileDisk),
) -> Result<(), Exit> {
    let manifest = Manifest::read(folder)?;
    if let Some(member) = probe::members_at(peers.iter().map(String::as_str)).first() {
        return Err(Exit::misuse(format!(
            "{} is a member of a running cluster, which a restore would split; nothing was restored. To join that cluster, start the node without --restore. To replace it, stop all its nodes first",
            member.name
        )));
    }
    let failed = |error| match error {
        LoadError::NotEmpty | LoadError::Open(_) => not_empty(data),
        LoadError::Malformed(error) => unusable(&pages::path_in(folder), &error.to_string()),
        LoadError::Disk(error) => Exit::failed(format!(
            "{} cannot be written: {error}. It contains only part of the backup; start the node with --restore again when that is solved",
            data.display()
        )),
    };
    info!(
        "restoring {} from {}, saved at {}",
        manifest.counts.keys(),
        folder.display(),
        manifest.started()
    );
    // From here on, the node cannot start on this folder until a restore has succeeded.
    let mut loader = Loader::begin(boot.storage, now, !boot.entropy, disk).map_err(failed)?;
    pages::check(folder, &manifest)?;
    pages::read(folder, &manifest, Some("restored"), |page| {
        loader.load(page, disk).map_err(failed)
    })?;
    let description = loader.finish(disk).map_err(failed)?;
    info!(
        "restored the backup of cluster {}; remove --restore before the next start",
        description.cluster
    );
    if manifest.origin.stale {
        warn!("the backup may be incomplete{}", manifest.warning());
    }
    Ok(())
}

/// The refusal of `--restore` on a folder that has been used.
pub(in crate::cli) fn not_empty(data: &Path) -> Exit {
    Exit::misuse(format!(
        "{} already contains the data of a node; nothing was restored. Choose an empty folder with --data. If the backup was restored before, start the node without --restore",
        data.display()
    ))
}
