//! Opens a node on its data folder for `kv node`, after loading a backup if `--restore` names one.
//!
//! A node without a cluster either *founds* a new one or joins an existing one. Founding by mistake would put an empty
//! cluster beside the real one, so this module forbids it in three cases: another node restores the backup, the options
//! say to only join, or the folder was *outdated*, which means that it lacked something that the node had acknowledged.
//! Such a folder is *renewed* first: it keeps its data, but gets a new identity.

use std::path::{Path, PathBuf};

use kv_core::io::{Boot, Founding};
use kv_core::node::{Node, OpenError, check_release};
use kv_core::peers::links::LINKED_WITHIN;
use tracing::info;

use super::backup::Restore;
use super::{Exit, outdated_restart};
use crate::server::clock::SystemClock;
use crate::server::config::NodeConfig;
use crate::server::disk::{FileDisk, FolderError, OutdatedFiles};

/// All that a thread needs to open a node.
pub(super) struct Opening {
    boot: Boot,
    /// Whether the user has chosen the node's name. If not, the name in the folder counts, because the default name
    /// may change between starts, as the host name of a container does.
    has_chosen_name: bool,
    /// Whether the node must never found a cluster.
    only_joins: bool,
    data: PathBuf,
    restore: Option<Restore>,
    /// The addresses of the other nodes that the options name.
    peers: Vec<String>,
}

impl Opening {
    pub(super) fn new(
        boot: Boot,
        config: &NodeConfig,
        data: &Path,
        own_addresses: &[String],
        backup: Option<PathBuf>,
    ) -> Self {
        Self {
            boot,
            has_chosen_name: config.name.is_some(),
            only_joins: config.only_joins,
            data: data.to_owned(),
            restore: backup.map(|backup| Restore::new(backup, data)),
            peers: config
                .seeds
                .iter()
                .filter(|seed| !own_addresses.contains(seed))
                .cloned()
                .collect(),
        }
    }

    /// The other node that restores the backup. Of the nodes that `--cluster` lists, only the first one does that, and
    /// the rest join it. `None` if there is no restore, or if this node does it.
    pub(super) fn restorer(&self) -> Option<String> {
        let Founding::Listed { nodes } = &self.boot.founding else { return None };
        let first = nodes.first()?;
        if self.restore.is_some() && *first != self.boot.name { Some(first.clone()) } else { None }
    }

    /// Prepares the folder, decides whether the node may found a cluster, and opens it.
    pub(super) fn open(mut self, clock: &SystemClock) -> Result<(Node, FileDisk), Exit> {
        let mut disk = FileDisk::open(&self.data).map_err(|error| match error {
            // The message ends in "choose another folder", and this adds how.
            FolderError::InUse(_) => Exit::failed(format!("{error} with --data DIR")),
            _ => Exit::failed(error.to_string()),
        })?;

        // A renewal and a restore change the folder before the node is opened. So check first that this program's
        // release may use the folder.
        if OutdatedFiles::is_announced(&self.data) || self.restore.is_some() {
            check_release(&self.boot, &disk).map_err(|error| self.unusable(&error))?;
        }
        outdated_restart::renew_if_announced(&self.data, &mut disk)?;

        let restorer = self.restorer();
        // A note in the folder says which backup was restored, so that `--restore` may stay for later starts. A start
        // without the option removes the note.
        if self.restore.is_none() {
            Restore::forget(&self.data);
        }
        let restore = self.restore.take().filter(|restore| !restore.was_done(&disk));
        if restorer.is_some() {
            // While the restorer loads the backup, this node and the other listed ones must not found an empty cluster.
            self.boot.founding = Founding::Join;
        } else if let Some(restore) = &restore {
            restore.load(&self.boot, &self.peers, clock.now().wall, &mut disk)?;
        }

        if self.only_joins {
            self.boot.founding = Founding::Join;
        }
        let outdated = OutdatedFiles::latest(&self.data);
        if outdated.is_some() {
            // The folder was renewed, so its cluster exists. Several renewed nodes must not found a second, empty one.
            self.boot.founding = Founding::Rejoin;
        }

        let mut node = self.open_node(clock, &mut disk)?;
        // Other members may know that this folder is outdated, so the node gives them time to connect and say so.
        node.expect_links_within(clock.now(), LINKED_WITHIN);

        if let Some(files) = outdated
            && node.layout().is_none()
        {
            outdated_restart::explain(&files);
        }
        if let Some(restorer) = restorer
            && let Some(restore) = restore
        {
            // A layout means that the folder still belongs to the old cluster, which this node would keep alive.
            if node.layout().is_some() {
                return Err(restore.not_empty());
            }
            restore.remember()?;
            info!(
                "waiting for {restorer} to restore the backup. If that node is gone, take it out of the --cluster list of all others"
            );
        }
        Ok((node, disk))
    }

    /// Opens the node, under the name in its folder unless the user has chosen one. If the folder turns out to be
    /// outdated, the process restarts to renew it.
    fn open_node(&self, clock: &SystemClock, disk: &mut FileDisk) -> Result<Node, Exit> {
        let opened = match Node::open(self.boot.clone(), clock.now(), disk) {
            Err(OpenError::OtherNode { found, .. }) if !self.has_chosen_name => {
                Node::open(Boot { name: found, ..self.boot.clone() }, clock.now(), disk)
            }
            opened => opened,
        };
        opened.map_err(|error| match error {
            OpenError::Outdated(reason) => {
                // `Node::open` has refused the folder, so the node has not run on it.
                let has_diverged = false;
                outdated_restart::restart_to_renew(&self.data, &reason, has_diverged)
            }
            _ => self.unusable(&error),
        })
    }

    fn unusable(&self, error: &OpenError) -> Exit {
        // The error names a segment by its number, which is also the name of its file.
        Exit::failed(format!("the data folder {} cannot be used: {error}", self.data.display()))
    }
}
