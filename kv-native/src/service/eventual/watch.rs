//! Opens watches of the `eventual` keyspace.

use bytes::Bytes;
use kv_core::model::error::Unavailable;
use kv_core::model::request::eventual::{Record, ScanRequest};
use kv_core::shell::watch::{EventualWatch, REMEMBERED_BYTES};

use super::Eventual;
use crate::service::Error;
use crate::service::watch::{Current, PAGE_KEYS, Runner, Watch, reserve, stream_pages};

impl Eventual<'_> {
    /// Watches the keys with a prefix, from now on or `after` a [`Watch::position`].
    pub(crate) async fn watch(
        self,
        prefix: Bytes,
        after: Option<&str>,
    ) -> Result<Watch<EventualWatch>, Error> {
        let status = self.service.status();
        let layout = status.layout.as_ref().ok_or(Unavailable::NotMember)?;
        let watcher = EventualWatch::open(layout, prefix, after)?;

        let memory = reserve(self.service, layout.members.len(), REMEMBERED_BYTES).await?;
        Watch::begin(Runner::new(self.service, watcher), EventualWatch::position, memory).await
    }

    /// Lists the current records of the keys with a prefix. A watch that has begun earlier reports what changes
    /// meanwhile.
    pub(crate) fn current(self, prefix: Bytes) -> Current<Record> {
        let first =
            ScanRequest { prefix, limit: PAGE_KEYS, values: true, ..ScanRequest::default() };
        stream_pages(self.service, first, |service, scan| async move {
            let page = service.eventual().scan(scan.clone()).await?;
            let next_scan = page.next.map(|key| ScanRequest { after: Some(key), ..scan });
            Ok((page.records, next_scan))
        })
    }
}
