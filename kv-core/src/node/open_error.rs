//! Why a node cannot be opened, and what its operator should do then.
//!
//! Some errors mean that the data folder has lost durable data ([`OpenError::loss`]). If other members may still have
//! that data, `opening` reports the error as [`OpenError::Outdated`] instead.

use alloc::format;
use alloc::string::{String, ToString};
use core::fmt;

use crate::model::release::{ClusterVersion, Release};
use crate::{raft, storage};

const LOG_OUTDATED: &str = "the log is older than the tables";

/// Why a node cannot be opened.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum OpenError {
    /// The store cannot be opened.
    Storage(storage::OpenError),
    /// The folder belongs to a node with another name. Nothing changed.
    OtherNode {
        /// The name in the folder.
        found: String,
        /// The name under which it was opened.
        expected: String,
    },
    /// The boot parameters are invalid. Nothing changed.
    Invalid(String),
    /// A record about the node itself is intact but cannot be decoded, so it is from another release.
    Unreadable(&'static str),
    /// A record about the node itself is damaged. Nothing changed.
    Damaged(&'static str, storage::Unreadable),
    /// A segment of the log is a copy from before a crash, and the tables are newer.
    LogOutdated,
    /// The identity and this start could not be written to the log.
    Write(storage::StoreError),
    /// This release does not support the version of the folder's cluster. Nothing changed.
    Version {
        /// The version of the cluster.
        version: ClusterVersion,
        /// The release that was started.
        release: Release,
    },
    /// A backup was loaded only in part. Nothing changed.
    RestoreInterrupted,
    /// The folder has lost durable data, for this reason, and its node has other members. The shell must go on as
    /// after [`Halt::Outdated`](super::Halt::Outdated).
    Outdated(String),
}

impl fmt::Display for OpenError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Storage(error) => write!(f, "{error}"),
            Self::OtherNode { found, expected } => write!(
                f,
                "the data folder belongs to node {found}, not {expected}; nothing was changed. \
                 Start the node as {found}, or give {expected} its own folder"
            ),
            Self::Invalid(message) | Self::Outdated(message) => f.write_str(message),
            Self::Unreadable(what) => write!(
                f,
                "the data folder was written by another release ({what} cannot be read); nothing \
                 was changed. Start the release that wrote it"
            ),
            Self::Damaged(what, fault) => write!(
                f,
                "{what} cannot be read: {fault}. Nothing was changed. Restore an undamaged copy of \
                 the file, or move the data folder away and start the node under the same name \
                 with an empty one"
            ),
            Self::Version { version, release: Release { name, newest, .. } }
                if newest < version =>
            {
                write!(
                    f,
                    "its cluster was upgraded to version {version}, which release {name} does not \
                 support; nothing was changed. Start the release that the other members run"
                )
            }
            Self::Version { version, release: Release { oldest, .. } } => write!(
                f,
                "its cluster has version {version}, but this program needs at least version \
                 {oldest}; nothing was changed. docs/upgrades.md lists the releases to go through"
            ),
            Self::LogOutdated => write!(
                f,
                "{LOG_OUTDATED}, so it may lack acknowledged writes. Put the newer log back, or \
                 restore a backup. If there is neither, kv recover saves what is left"
            ),
            Self::RestoreInterrupted => f.write_str(
                "it contains only part of a backup; nothing was changed. Start the node with \
                 --restore again",
            ),
            Self::Write(error) => write!(f, "the data folder cannot be written: {error}"),
        }
    }
}

impl core::error::Error for OpenError {}

impl OpenError {
    /// What the folder has lost, if that is the problem. A disk that cannot be read at the moment has lost nothing.
    pub(super) fn loss(&self) -> Option<String> {
        match self {
            Self::Storage(storage::OpenError::Damaged(damage)) => Some(damage.to_string()),
            Self::Storage(storage::OpenError::ManifestDamaged) => {
                Some("both copies of the manifest are damaged".into())
            }
            Self::LogOutdated => Some(LOG_OUTDATED.into()),
            Self::Damaged(what, fault) if fault.error.is_none() => {
                Some(format!("{what} cannot be read: {fault}"))
            }
            _ => None,
        }
    }
}

impl From<raft::OpenError> for OpenError {
    fn from(error: raft::OpenError) -> Self {
        match error {
            raft::OpenError::Unreadable(fault) => Self::Damaged("a Raft log", fault),
            raft::OpenError::Malformed(what) => Self::Unreadable(what),
        }
    }
}
