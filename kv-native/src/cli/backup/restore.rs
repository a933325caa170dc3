//! `kv node --restore`: loads a backup into the data folder, before the node is opened.
//!
//! A note in the folder then names that backup, so the option may stay for later starts. The first start without the
//! option removes the note, so that a later restore refuses a folder that the operator has forgotten to empty.
//!
//! A restore founds a new cluster, which must not run beside the old one. So it first waits until a majority of the
//! nodes in `--cluster` is known to have no cluster.

use std::fs::{self, File};
use std::io::Write;
use std::path::{Path, PathBuf};
use std::thread;
use std::time::Duration;

use kv_core::backup::{LoadError, Loader};
use kv_core::io::{Boot, Founding};
use kv_core::model::time::Wall;
use kv_core::storage::disk::Disk;
use tracing::{info, warn};

use super::STDIO;
use super::manifest::Manifest;
use super::pages::{Backup, Progress};
use crate::cli::Exit;
use crate::client::probe;
use crate::server::disk::{FileDisk, OutdatedFiles, sync_folder};

/// The name of the note. Its first line is the path of the backup. Its second line is a *fingerprint* that shows
/// whether the backup has changed: the digest for a folder, or the size and time of modification for a file.
const NOTE_FILE: &str = "restored-from";

const PROBE_INTERVAL: Duration = Duration::from_millis(250);

/// The request to restore a backup into a data folder.
pub(in crate::cli) struct Restore {
    backup: PathBuf,
    data: PathBuf,
}

impl Restore {
    pub(in crate::cli) fn new(backup: PathBuf, data: &Path) -> Self {
        Self { backup, data: data.to_owned() }
    }

    /// Whether an earlier start has restored the backup. The backup may be gone by now, but must not have changed.
    pub(in crate::cli) fn was_done(&self, disk: &FileDisk) -> bool {
        // Standard input has no fingerprint, and may bring another backup each time.
        if self.backup == Path::new(STDIO) {
            return false;
        }

        // A folder without the files of a node needs the restore, whatever its note says. The exception is a folder
        // whose files were set aside as outdated: that node must rejoin its cluster instead.
        let has_files = disk.list().is_ok_and(|files| !files.is_empty());
        if !has_files && OutdatedFiles::latest(&self.data).is_none() {
            return false;
        }

        let note = fs::read_to_string(self.data.join(NOTE_FILE));
        // If the backup is gone, `self.note_content()` has only the path, and so matches the beginning of the stored
        // note.
        let is_done = note.is_ok_and(|note| note.starts_with(&self.note_content()));
        if is_done {
            info!(
                "--restore has no effect: the data folder was already restored from {}",
                self.backup.display()
            );
        }
        is_done
    }

    /// Checks the backup, and loads it. The node then founds a new cluster when it is opened.
    pub(in crate::cli) fn load(
        &self,
        boot: &Boot,
        peers: &[String],
        now: Wall,
        disk: &mut FileDisk,
    ) -> Result<(), Exit> {
        if super::pages::is_stream(&self.backup) {
            info!("reading a backup from {}", self.backup.display());
        }
        let is_empty = disk.list().is_ok_and(|files| files.is_empty());
        let backup = Backup::open(&self.backup, &self.data).map_err(|exit| {
            if is_empty {
                exit
            } else {
                exit.advise("A node that already has its data starts without --restore")
            }
        })?;

        // A witness is another node that says that it has no cluster. Together with this node, the witnesses must be a
        // majority: five listed nodes need two. A folder with files needs no witnesses: it is refused below, or belongs
        // to an interrupted restore that has already waited.
        let witnesses_needed = match &boot.founding {
            Founding::Listed { nodes } if is_empty => nodes.len() / 2,
            _ => 0,
        };
        await_end_of_old_cluster(witnesses_needed, peers)?;

        let failed = |error| match error {
            LoadError::NotEmpty | LoadError::Open(_) => self.not_empty(),
            LoadError::Malformed(error) => backup.unusable(error),
            LoadError::Disk(error) => Exit::failed(format!(
                "{} cannot be written: {error}. It contains only part of the backup; start the node with --restore again when that is solved",
                self.data.display()
            )),
        };
        // The loader needs a random number of its own. Inverting the bits makes it differ from the node's.
        let entropy = !boot.entropy;
        // From here on, the node cannot start on this folder until a restore has succeeded.
        let mut loader = Loader::begin(boot.storage, now, entropy, disk).map_err(failed)?;
        Self::forget(&self.data);

        let manifest = backup.manifest();
        info!(
            "restoring {} from {}, saved at {}",
            manifest.counts.keys(),
            self.backup.display(),
            manifest.started()
        );
        backup.check_digest()?;
        backup.read_pages(Progress::Restoring, |page| loader.load(page, disk).map_err(failed))?;
        let description = loader.finish(disk).map_err(failed)?;

        self.remember()?;
        info!("restored the backup of cluster {}", description.cluster);
        if manifest.origin.stale {
            warn!("the backup may be incomplete{}", manifest.warning());
        }
        Ok(())
    }

    /// Notes in the data folder that it comes from this backup.
    pub(in crate::cli) fn remember(&self) -> Result<(), Exit> {
        let path = self.data.join(NOTE_FILE);
        let written = File::create(&path).and_then(|mut file| {
            file.write_all(self.note_content().as_bytes())?;
            file.sync_all()?;
            sync_folder(&self.data)
        });
        written
            .map_err(|error| Exit::failed(format!("{} cannot be written: {error}", path.display())))
    }

    /// Undoes [`Self::remember`].
    pub(in crate::cli) fn forget(data: &Path) {
        // A failure is ignored: usually there is no note, and one that stays matches only the same backup.
        drop(fs::remove_file(data.join(NOTE_FILE)));
    }

    /// The refusal for a folder that has been used.
    pub(in crate::cli) fn not_empty(&self) -> Exit {
        Exit::misuse(format!(
            "{} already contains the data of a node; nothing was restored. Choose an empty folder with --data. If the backup was restored before, start the node without --restore",
            self.data.display()
        ))
    }

    /// The content of the note. It has no fingerprint if the backup is absent, or a pipe.
    fn note_content(&self) -> String {
        let fingerprint = match self.backup.metadata() {
            Ok(file) if file.is_file() => format!("{} {:?}\n", file.len(), file.modified().ok()),
            Ok(folder) if folder.is_dir() => Manifest::read(&self.backup)
                .map_or_else(|_| String::new(), |manifest| manifest.sha256 + "\n"),
            _ => String::new(),
        };
        format!("{}\n{fingerprint}", self.backup.display())
    }
}

/// Waits until `witnesses_needed` peers say that they have no cluster, and fails if any peer is a member of one.
///
/// A silent peer does not count, because it may still have its data. The old cluster may be intact, while this node
/// has merely lost its disk and still has `--restore` among its options.
fn await_end_of_old_cluster(witnesses_needed: usize, peers: &[String]) -> Result<(), Exit> {
    let mut is_logged = false;
    loop {
        let witnesses = peers
            .iter()
            .filter(|peer| probe::is_without_cluster(peer))
            .take(witnesses_needed)
            .count();
        if let Some(member) = probe::members_at(peers.iter().map(String::as_str)).first() {
            return Err(Exit::misuse(format!(
                "{} is a member of a running cluster, which a restore would split; nothing was restored. To join that cluster, start the node without --restore. To replace it, stop all its nodes first",
                member.name
            )));
        }

        if witnesses == witnesses_needed {
            return Ok(());
        }
        if !is_logged {
            is_logged = true;
            info!(
                "the restore waits for {witnesses_needed} more of the listed nodes, to be sure that their cluster has ended; start them with --restore and empty folders"
            );
        }
        thread::sleep(PROBE_INTERVAL);
    }
}
