//! Changing a store while no node runs on it. The caller waits for the disk.

use super::Store;
use crate::storage::Batch;
use crate::storage::disk::{DiskError, JobDisk};

impl Store {
    /// Applies a batch without logging it, and runs the jobs that are due. With `flush`, it is durable afterwards.
    /// A crash leaves the batches up to some point. After an error, the store must be opened again.
    pub(crate) fn load(
        &mut self,
        batch: &Batch,
        flush: bool,
        disk: &mut impl JobDisk,
    ) -> Result<(), DiskError> {
        if self.durable() < self.end() {
            self.log.segments.keys().try_for_each(|segment| disk.sync(*segment))?;
            self.synced(self.end());
        }
        self.apply_to_memtable(batch);
        if flush {
            self.flush();
        }
        while let Some((id, job)) = self.next_job() {
            let result = job.run(disk)?;
            self.job_done(id, Ok(result), disk);
        }
        self.failure.clone().map_or(Ok(()), Err)
    }
}
