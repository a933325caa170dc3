//! Opens watches of the `strong` keyspace, or waits for a single change.

use bytes::Bytes;
use kv_core::model::id::Revision;
use kv_core::model::request::Reply;
use kv_core::model::request::strong::StrongReply;
use kv_core::model::time::Micros;
use kv_core::requests::watch::{StrongWatch, Subject};

use super::{Strong, revisions};
use crate::server::driver::WATCH_BYTES;
use crate::service::Error;
use crate::service::watch::{Running, Watch, reserve};

impl Strong<'_> {
    /// Watches the keys with a prefix, from now on or `after` a [`Watch::position`]. `timeout` limits how long
    /// each shard may take to confirm the start.
    pub(crate) async fn watch(
        self,
        prefix: Bytes,
        after: Option<&str>,
        timeout: Option<Micros>,
    ) -> Result<Watch<StrongWatch>, Error> {
        let shards = self.shards()?.len();
        let parse = |text| revisions::parse(text, Revision).ok_or(Error::InvalidPosition);
        let after = after.map(parse).transpose()?;
        let follower = StrongWatch::open(shards as u32, &prefix, after.as_deref(), timeout)?;
        let memory = reserve(self.0, shards, 0).await?;
        let running = Running::new(self.0, follower);
        Watch::begin(running, |it| revisions::text(it.position().map(|at| at.0)), memory).await
    }

    /// The revision of the first change after another, or of a large one that may be none. `None` if there is none in
    /// time.
    pub(crate) async fn next_change(
        self,
        subject: &Subject,
        after: Revision,
    ) -> Result<Option<Revision>, Error> {
        let _memory = reserve(self.0, 1, 0).await?;
        match self.0.for_step(WATCH_BYTES).handle.watch(&subject.changes(after, true)).await? {
            Reply::Strong(StrongReply::Changes { changes, .. }) => {
                Ok(changes.first().map(|change| change.revision))
            }
            Reply::Strong(StrongReply::Divided(revision)) => Ok(Some(revision)),
            other => Err(Error::unexpected(&other)),
        }
    }
}
