//! Disks that go back in time, and what a server does when its node finds that out.

use kv_core::model::id::FileId;
use kv_core::storage::disk::memory::MemoryDisk;

use super::Machine;
use crate::world::World;

impl World {
    /// The files that a node has set aside, because its data folder was outdated.
    #[must_use]
    pub fn outdated_files(&self, node: u16) -> Option<&MemoryDisk> {
        self.machines.get(usize::from(node))?.outdated.as_ref()
    }

    pub(crate) fn has_image(&self, node: u16) -> bool {
        self.machines.get(usize::from(node)).is_some_and(|machine| machine.image.is_some())
    }

    pub(crate) fn take_image(&mut self, node: u16) {
        if let Some(machine) = self.machines.get_mut(usize::from(node)) {
            machine.image = Some(machine.disk.clone());
        }
    }

    pub(crate) fn revert(&mut self, node: u16, file: Option<FileId>) {
        self.lose_data(node, |Machine { disk, image, .. }| {
            image.iter().for_each(|image| disk.revert(file, image));
        });
    }

    pub(crate) fn shorten(&mut self, node: u16, file: FileId, offset: u64, zeros: bool) {
        self.lose_data(node, |machine| machine.disk.lose_end(file, offset, zeros));
    }

    /// Sets the files of a node aside, and starts it as a new incarnation.
    pub(crate) fn renew(&mut self, node: u16) {
        self.lose_data(node, |machine| {
            let files = machine.disk.clone();
            machine.wipe();
            machine.outdated = Some(files);
        });
        self.start(node);
    }

    /// Returns the files that a stopped node has set aside to their place, as `kv recover` does.
    pub(crate) fn put_back(&mut self, node: u16) {
        if let Some(machine) = self.machines.get_mut(usize::from(node))
            && let Some(files) = machine.outdated.take()
        {
            machine.disk = files;
        }
    }

    fn lose_data(&mut self, node: u16, lose: impl FnOnce(&mut Machine)) {
        if self.is_up(node) {
            self.crash(node);
        }
        self.mark(&(self.now(), node, "lose data"));
        self.note_disk_loss(node);
        if let Some(machine) = self.machines.get_mut(usize::from(node)) {
            lose(machine);
        }
    }
}
