//! `kv backup` for the playground's command line.
//!
//! A backup is a sequence of *pages*. The core's [`Position`] names the request for each, as it does for the real
//! program. That program writes the pages to a folder. Here, they stay in memory.

use std::rc::Rc;

use bytes::Bytes;
use kv_core::backup::{Position, Progress};
use kv_sim::config::refuse;
use kv_sim::{ActionRefused, World};

use crate::run::cluster::send;

/// The pages of a complete backup. The run is cloned for rewinding, and the clones share the pages.
pub(super) type Pages = Rc<[Bytes]>;

/// A backup that is being made.
#[derive(Clone)]
pub(super) struct Backup {
    node: u16,
    /// The number of shards in `strong`.
    shards: u32,
    pages: Vec<Bytes>,
    /// The position of the page that is awaited.
    position: Position,
    /// The simulator's number for the request of that page.
    request: usize,
}

/// What has become of a backup since the last look.
pub(super) enum BackupStep {
    Waits,
    AskedForPage,
    Complete(Pages),
}

impl Backup {
    /// Saves the page that describes the cluster, and asks the node for the next one.
    pub(super) fn begin(world: &mut World, node: u16) -> Result<Self, ActionRefused> {
        let Some(view) = world.view(node) else { return refuse("the server is not running") };
        let Some(layout) = &view.layout else { return refuse("the server is not a member yet") };
        let shards = layout.shards.len() as u32;

        let Progress { page, next } = Progress::first(layout, &view.choices);
        let position = next.expect("keys follow the first page");
        let request = ask_for_page(world, node, &position)?;
        Ok(Self { node, shards, pages: vec![page], position, request })
    }

    /// Takes a page if it has come, and asks for the next one. An error ends the backup.
    pub(super) fn follow(&mut self, world: &mut World) -> Result<BackupStep, ActionRefused> {
        let reply = match world.answer(self.request) {
            None => return Ok(BackupStep::Waits),
            Some(Ok(reply)) => reply.clone(),
            Some(Err(error)) => return refuse(error.to_string()),
        };
        let Some(Progress { page, next }) = self.position.advance(reply, self.shards) else {
            return refuse("the server's reply does not fit the request");
        };
        self.pages.push(page);

        let Some(position) = next else {
            return Ok(BackupStep::Complete(self.pages.as_slice().into()));
        };
        self.request = ask_for_page(world, self.node, &position)?;
        self.position = position;
        Ok(BackupStep::AskedForPage)
    }
}

fn ask_for_page(world: &mut World, node: u16, position: &Position) -> Result<usize, ActionRefused> {
    let accepts_stale = false;
    send(world, node, position.request(accepts_stale))
}
