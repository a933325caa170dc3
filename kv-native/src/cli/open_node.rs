//! Opens a node on its data folder for `kv node`, after loading a backup if `--restore` names one.
//!
//! Two things can change the folder first:
//!
//! - A *renewal*. A folder is *outdated* if it lacks something that the node has acknowledged. A node that finds this
//!   out *announces* a renewal by a mark in the folder, and restarts. The next start keeps the data, but gives it a new
//!   identity, under which the node rejoins its cluster.
//! - A *restore*. One node, the *restorer*, loads the backup and founds a new cluster. The other nodes join it.
//!
//! To *found* a cluster is to create one. Founding by mistake would put an empty cluster beside the real one, so this
//! module also decides whether the node may do that.

use std::net::SocketAddr;
use std::path::{Path, PathBuf};

use kv_core::io::{Boot, Founding};
use kv_core::model::time::Micros;
use kv_core::node::{Node, OpenError, check_release};
use kv_core::peers::links::LINKED_WITHIN;
use tracing::info;

use super::backup::Restore;
use super::{Exit, outdated_restart};
use crate::server::clock::SystemClock;
use crate::server::config::NodeConfig;
use crate::server::disk::{FileDisk, FolderError, OutdatedFiles};
use crate::server::secure::is_local_name;

/// A machine that was off has refused no dial, so the next attempt may be the system's own, up to two seconds later.
const LINKED_ACROSS_MACHINES_WITHIN: Micros = Micros(LINKED_WITHIN.0 + 2_000_000);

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

    /// Prepares the folder, decides whether the node may found a cluster, and opens the node. Calls `on_restore`
    /// first if a restore is still to be done.
    pub(super) fn open(
        mut self,
        clock: &SystemClock,
        on_restore: impl FnOnce(),
    ) -> Result<(Node, FileDisk), Exit> {
        let mut disk = self.open_folder()?;
        outdated_restart::renew_if_announced(&self.data, &mut disk)?;

        let other_restorer = self.restorer();
        let pending_restore = self.take_pending_restore(&disk);
        if pending_restore.is_some() {
            on_restore();
        }
        if other_restorer.is_none()
            && let Some(restore) = &pending_restore
        {
            restore.load(&self.boot, &self.peers, clock.now().wall, &mut disk)?;
        }

        // Each renewal, in this start or an earlier one, leaves a copy of the outdated files.
        let copy_from_renewal = OutdatedFiles::latest(&self.data);
        if copy_from_renewal.is_some() {
            // The node's cluster exists. Several renewed nodes must not found a second, empty one.
            self.boot.founding = Founding::Rejoin;
        } else if self.only_joins || other_restorer.is_some() {
            // While a restorer loads the backup, the other listed nodes must not found an empty cluster.
            self.boot.founding = Founding::Join;
        } else if self.knows_no_other_node() {
            self.boot.founding = Founding::First;
        }

        let mut node = self.open_node(clock, &mut disk)?;
        // Other members may know that this folder is outdated or was lost, so the node gives them time to say so.
        node.expect_links_within(clock.now(), self.time_for_calls(&node));

        if let Some(copy) = copy_from_renewal
            && !is_member(&node)
        {
            outdated_restart::explain(&copy);
        }
        if let Some(restorer) = other_restorer
            && let Some(restore) = pending_restore
        {
            prepare_to_join_restorer(&node, &restorer, &restore)?;
        }
        Ok((node, disk))
    }

    fn knows_no_other_node(&self) -> bool {
        match &self.boot.founding {
            Founding::Alone | Founding::First => true,
            Founding::Listed { nodes } => nodes.len() == 1,
            Founding::Join | Founding::Rejoin => false,
        }
    }

    /// How long the members of the node's cluster may need to dial it, if it has one.
    fn time_for_calls(&self, node: &Node) -> Micros {
        let has_nobody_to_ask = self.boot.founding == Founding::First && !is_member(node);
        let is_for_other_machines =
            self.boot.access.has_secret && !is_on_loopback(&self.boot.address);
        if has_nobody_to_ask && is_for_other_machines {
            LINKED_ACROSS_MACHINES_WITHIN
        } else {
            LINKED_WITHIN
        }
    }

    fn open_folder(&self) -> Result<FileDisk, Exit> {
        let disk = FileDisk::open(&self.data).map_err(|error| match error {
            // The message ends in "choose another folder", and this adds how.
            FolderError::InUse(_) => Exit::failed(format!("{error} with --data DIR")),
            _ => Exit::failed(error.to_string()),
        })?;

        // A renewal and a restore change the folder before the node is opened. So check first that this program's
        // release may use the folder.
        let needs_renewal = OutdatedFiles::is_announced(&self.data);
        if needs_renewal || self.restore.is_some() {
            check_release(&self.boot, &disk).map_err(|error| self.unusable(&error))?;
        }
        Ok(disk)
    }

    /// The restore that `--restore` asks for, unless an earlier start has done it.
    ///
    /// The folder remembers which backup was restored, so that the option may stay for later starts. A start without
    /// the option makes the folder forget that.
    fn take_pending_restore(&mut self, disk: &FileDisk) -> Option<Restore> {
        let Some(restore) = self.restore.take() else {
            Restore::forget(&self.data);
            return None;
        };
        if restore.was_done(disk) { None } else { Some(restore) }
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
                // `Node::open` has refused the folder.
                let has_run_on_outdated_folder = false;
                outdated_restart::restart_to_renew(&self.data, &reason, has_run_on_outdated_folder)
            }
            _ => self.unusable(&error),
        })
    }

    fn unusable(&self, error: &OpenError) -> Exit {
        // The error names a segment by its number, which is also the name of its file.
        Exit::failed(format!("the data folder {} cannot be used: {error}", self.data.display()))
    }
}

/// Whether the node's folder belongs to a cluster. Only then does the node have a layout, the description of a cluster.
fn is_member(node: &Node) -> bool {
    node.layout().is_some()
}

fn is_on_loopback(address: &str) -> bool {
    match address.parse::<SocketAddr>() {
        Ok(address) => address.ip().is_loopback(),
        Err(_) => address.rsplit_once(':').is_some_and(|(host, _)| is_local_name(host)),
    }
}

/// Does this node's part of a restore that another node carries out.
fn prepare_to_join_restorer(node: &Node, restorer: &str, restore: &Restore) -> Result<(), Exit> {
    // A member of the old cluster would keep that cluster alive.
    if is_member(node) {
        return Err(restore.not_empty());
    }

    restore.remember()?;
    info!(
        "waiting for {restorer} to restore the backup. If that node is gone, take it out of the --cluster list of all others"
    );
    Ok(())
}
