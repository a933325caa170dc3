//! Scans across all shards, page by page.
//!
//! Records are ordered by shard, then by key. The last key of a page determines its shard, so a client
//! needs only this key to continue. Pages are read one after the other, so together they are not a
//! snapshot.

use bytes::Bytes;
use kv_core::model::request::strong::{Freshness, Record, StrongReply, StrongRequest};
use kv_core::model::time::Micros;

use super::Strong;
use crate::service::Error;

/// A page ends once its keys and values have this many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// Asks for one page.
pub(crate) struct Scan {
    /// Only keys with this prefix are listed.
    pub(crate) prefix: Bytes,
    /// [`Page::next`] of the previous page.
    pub(crate) after: Option<Bytes>,
    /// The most records, at least 1. A page may have fewer although more follow.
    pub(crate) limit: u32,
    /// Whether the records may be stale.
    pub(crate) freshness: Freshness,
    /// How long to wait for each shard.
    pub(crate) timeout: Option<Micros>,
}

/// Some keys with their records.
pub(crate) struct Page {
    /// Ordered by shard, then by key.
    pub(crate) records: Vec<(Bytes, Record)>,
    /// The key after which to continue; `None` on the last page.
    pub(crate) next: Option<Bytes>,
}

impl Strong<'_> {
    /// Reads one shard after the other, until a page is full.
    pub(crate) async fn scan(self, scan: Scan) -> Result<Page, Error> {
        let Scan { prefix, mut after, limit, freshness, timeout } = scan;
        let first = after.as_deref().map(|key| self.shard_of(key)).transpose()?;
        let mut shards =
            self.shards()?.into_iter().skip_while(|shard| Some(*shard) < first).peekable();
        let (mut found, mut bytes) = (Vec::<(Bytes, Record)>::new(), 0);
        while let Some(&shard) = shards.peek() {
            let limit = limit.saturating_sub(u32::try_from(found.len()).unwrap_or(u32::MAX));
            if limit == 0 || PAGE_BYTES <= bytes {
                let next = after.or_else(|| found.last().map(|(key, _)| key.clone()));
                return Ok(Page { records: found, next });
            }
            let prefix = prefix.clone();
            let request = StrongRequest::Scan { shard, prefix, after, limit, freshness };
            let (records, next) = match self.request(request, timeout).await? {
                StrongReply::Page { records, next, .. } => (records, next),
                other => return Err(Error::unexpected(&other)),
            };
            bytes += records.iter().map(|(key, it)| key.len() + it.value.len()).sum::<usize>();
            found.extend(records);
            after = next;
            if after.is_none() {
                shards.next();
            }
        }
        Ok(Page { records: found, next: None })
    }
}
