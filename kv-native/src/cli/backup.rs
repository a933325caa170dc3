//! Backups on disk, and the commands that make, check and use them.
//!
//! | file | content |
//! | --- | --- |
//! | `pages.bin` | the [pages](kv_core::format::backup) of the cluster, each compressed |
//! | `manifest.json` | where and when they were saved, what they contain, and their checksum |
//! | `manifest.sha256` | the checksum of the manifest, as `sha256sum` prints it |
//!
//! The manifest is written last, so a folder without one contains no complete backup. Instead of a folder, a backup can
//! also be one [stream].

mod create;
mod forecast;
mod import;
mod manifest;
mod pages;
mod restore;
mod revisions;
mod stream;

pub(super) use create::{create, create_from};
pub(super) use import::import;
pub(super) use restore::Restore;

use std::fs::{File, OpenOptions};
use std::io;
use std::os::unix::fs::OpenOptionsExt;
use std::path::Path;

use self::manifest::Counts;
use self::pages::{Backup, Progress};
use super::{Exit, Kind, report, with_template};

/// The name of standard input and output.
const STDIO: &str = "-";

/// Runs `kv backup --verify`.
pub(super) fn verify(folder: &Path) -> Result<(), Exit> {
    // `verify` reports a damaged backup with the exit code of a violation. But opening also fails if the folder has no
    // manifest, or if the backup is of another release. Neither is damage, so those failures keep their own exit code.
    // A manifest that exists but cannot be parsed does count as damage.
    let is_of_this_release = match manifest::read_as::<serde_json::Value>(folder) {
        Ok(json) => manifest::advice_for_other_release(&json).is_none() && json["format"].is_u64(),
        Err(_) => File::open(manifest::path_in(folder)).is_ok(),
    };
    let backup = Backup::open(folder, &std::env::temp_dir())
        .map_err(|exit| if is_of_this_release { exit.into_kind(Kind::Violation) } else { exit })?;

    let manifest = backup.manifest();
    let mut found = Counts::default();
    let read = backup.read_items(Progress::Checking, |items| {
        found.add(&items);
        Ok(())
    });
    let description = read.map_err(|exit| exit.into_kind(Kind::Violation))?;
    if found != manifest.counts {
        return Err(unusable(folder, "its manifest was changed").into_kind(Kind::Violation));
    }

    let text = format!(
        "the backup is intact{}\nsaved    from cluster {} by release {}, at {}\nkeys     {}\nbesides  leases: {}, users: {}, roles: {}, and the settings\n",
        manifest.warning(),
        manifest.cluster,
        manifest.release,
        manifest.started(),
        found.keys(),
        found.leases,
        description.auth.users.len(),
        description.auth.roles.len(),
    );
    report(manifest, &text)
}

/// The failure for a file that cannot be restored.
fn unusable(path: &Path, reason: &str) -> Exit {
    Exit::misuse(format!(
        "{} cannot be used: {reason}; nothing was restored. If you cannot repair it, use another backup",
        path.display()
    ))
}

/// Creates a file that other users of the machine cannot read.
fn create_private(path: &Path) -> io::Result<File> {
    OpenOptions::new().write(true).create_new(true).mode(0o600).open(path)
}

/// A SHA-256 digest in hexadecimal digits, as `sha256sum` prints it.
fn hexadecimal(digest: ring::digest::Context) -> String {
    digest.finish().as_ref().iter().map(|byte| format!("{byte:02x}")).collect()
}
