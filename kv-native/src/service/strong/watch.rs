//! Opens watches of the `strong` keyspace, or waits for a single change.
//!
//! The *position* of a watch is the revision that it has reached in each shard, such as `17.0.4` for three shards. A
//! *mark* with the cluster's id may follow, so that no other cluster mistakes these revisions for its own.

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::Reply;
use kv_core::model::request::strong::{Freshness, KeyChange, Record, StrongReply};
use kv_core::model::time::Micros;
use kv_core::shell::watch::{Changes, StrongWatch, Subject};

use super::{Scan, Strong, revisions};
use crate::server::driver::WATCH_BYTES;
use crate::service::Error;
use crate::service::watch::{Current, PAGE_KEYS, Runner, Watch, reserve, stream_pages};

/// A watch of `strong` needs memory only for its requests to the shards.
const NO_EXTRA_BYTES: u64 = 0;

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
        let parse = |text| {
            let list = self.service.without_mark(text).ok_or(Error::ChangesMissed)?;
            revisions::parse(list, Revision).ok_or(Error::InvalidPosition)
        };
        let after = after.map(parse).transpose()?;

        let watcher = StrongWatch::open(shards as u32, &prefix, after.as_deref(), timeout)?;
        let memory = reserve(self.service, shards, NO_EXTRA_BYTES).await?;
        let runner = Runner::new(self.service, watcher);

        let mark = self.service.cluster_mark();
        let format_position = move |watch: &StrongWatch| {
            revisions::text(watch.position().map(|revision| revision.0)) + &mark
        };
        Watch::begin(runner, format_position, memory).await
    }

    /// Lists the keys with a prefix as changes, reading each shard at the revision that a watch has reached.
    pub(crate) fn current(
        self,
        prefix: &Bytes,
        watch: &Watch<StrongWatch>,
        timeout: Option<Micros>,
    ) -> Current<Changes> {
        // A shard at revision 0 has never been written to.
        let shards = (0..).map(ShardId).zip(watch.watcher().position());
        let streams: Vec<Current<Changes>> = shards
            .filter(|(_, revision)| revision.0 > 0)
            .map(|(shard, revision)| self.current_of_shard(prefix, shard, revision, timeout))
            .collect();
        stream::iter(streams).flatten().boxed()
    }

    /// Lists the keys with a prefix in one shard at a revision. Each page that has keys becomes one event.
    fn current_of_shard(
        self,
        prefix: &Bytes,
        shard: ShardId,
        revision: Revision,
        timeout: Option<Micros>,
    ) -> Current<Changes> {
        let first = Scan {
            prefix: prefix.clone(),
            after: None,
            end: None,
            limit: PAGE_KEYS,
            freshness: Freshness::Linearizable,
            timeout,
        };
        stream_pages(self.service, first, move |service, scan: Scan| async move {
            let page = service.strong().scan_at(scan.clone(), shard, revision).await?;

            let changes: Vec<KeyChange> = page.records.into_iter().map(as_change).collect();
            let events = if changes.is_empty() {
                Vec::new()
            } else {
                vec![Changes { shard, revision, changes, more: page.next.is_some() }]
            };
            let next_scan = page.next.map(|key| Scan { after: Some(key), ..scan });
            Ok((events, next_scan))
        })
    }

    /// Waits for the first change of a subject after a revision, and returns the revision of that change. `None` if
    /// there is none in time.
    ///
    /// A revision that is too large for one reply counts as a change, even if it may not concern the subject.
    pub(crate) async fn next_change(
        self,
        subject: &Subject,
        after: Revision,
    ) -> Result<Option<Revision>, Error> {
        let shard_count = 1;
        let _memory = reserve(self.service, shard_count, NO_EXTRA_BYTES).await?;
        // `reserve` has just accounted for these bytes.
        let service = self.service.with_own_reservation_including(WATCH_BYTES);

        let waits_for_change = true;
        let request = subject.changes(after, waits_for_change);
        match service.handle.watch(&request).await? {
            Reply::Strong(StrongReply::Changes { changes, .. }) => {
                Ok(changes.first().map(|change| change.revision))
            }
            Reply::Strong(StrongReply::Divided(revision)) => Ok(Some(revision)),
            other => Err(Error::unexpected(&other)),
        }
    }
}

fn as_change((key, record): (Bytes, Record)) -> KeyChange {
    KeyChange { revision: record.revision, key, record: Some(record), previous: None }
}
