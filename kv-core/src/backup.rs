//! Backups: which requests save a cluster, what the pages contain, and how they become a new cluster.
//!
//! Nothing here does I/O or knows a file format. A shell sends the requests of a [`Position`], and stores the
//! [pages](crate::format::backup) in any way it likes. A [`Reader`] checks them, and a [`Loader`] fills a data folder.
//! Without a cluster, a [`StoppedNode`] yields the pages.

mod loader;
mod position;
mod reader;
mod stopped_node;

pub use loader::{LoadError, Loader};
pub use position::{Position, Progress};
pub use reader::{Item, Malformed, Reader};
pub use stopped_node::{Contents, StoppedNode, Unusable};
