//! Lists the keys of `strong` across all its shards, page by page.
//!
//! Records are ordered by key, but keys are spread over the shards by their hashes. So each page asks all shards,
//! and merges their answers up to the key that all of them have reached. Say that one shard answers `a c` and has more,
//! while another answers `b f`. The page is then `a b c`, because the first shard may also have `d`.
//!
//! Pages are read one after the other, so together they are not a snapshot.

use bytes::Bytes;
use futures_util::{StreamExt, stream};
use kv_core::model::error::RequestError;
use kv_core::model::request::strong::{Freshness, Record, StrongReply, StrongRequest};
use kv_core::model::time::Micros;

use super::{SHARDS_AT_ONCE, Strong};
use crate::server::limits::with_copies;
use crate::service::Error;

/// A page ends once its keys and values have this many bytes.
const PAGE_BYTES: usize = 1 << 20;

/// How many records a shard is asked for beyond its share of a page, because keys are not spread evenly.
const EXTRA_RECORDS: u32 = 32;

/// Asks for one page.
#[derive(Clone)]
pub(crate) struct Scan {
    /// Only keys with this prefix are listed.
    pub(crate) prefix: Bytes,
    /// [`Page::next`] of the previous page.
    pub(crate) after: Option<Bytes>,
    /// Only keys before this one are listed.
    pub(crate) end: Option<Bytes>,
    /// The most records in the page, at least 1. A page may have fewer although more follow.
    pub(crate) limit: u32,
    /// Whether the records may be stale.
    pub(crate) freshness: Freshness,
    /// How long to wait for each shard.
    pub(crate) timeout: Option<Micros>,
}

/// Some keys with their records.
pub(crate) struct Page {
    /// Ordered by key.
    pub(crate) records: Vec<(Bytes, Record)>,
    /// The key after which to continue; `None` on the last page.
    pub(crate) next: Option<Bytes>,
}

impl Strong<'_> {
    /// Reads one page.
    pub(crate) async fn scan(self, scan: Scan) -> Result<Page, Error> {
        let Scan { prefix, after, end, limit, freshness, timeout } = scan;
        let shards = self.shards()?;

        // Each shard is asked for its even share of the page, plus a quarter and a few more records.
        let even_share = limit / shards.len().max(1) as u32;
        let share = limit.min(even_share * 5 / 4 + EXTRA_RECORDS);
        let request_for = |shard| StrongRequest::Scan {
            shard,
            prefix: prefix.clone(),
            after: after.clone(),
            limit: share,
            freshness,
        };

        // Each answer has its own reservation of memory, which lasts until the loop below has merged the answer.
        let ask = |shard| {
            let service = self.service.with_own_reservation();
            let request = request_for(shard);
            async move {
                let answer = service.strong().request(request, timeout).await;
                (answer, service.reservation().clone())
            }
        };

        // After each merge, this request's own reservation is resized to include the records that the page has kept.
        let reservation = self.service.reservation();
        let reserved_before = reservation.bytes();
        let mut page = Page { records: Vec::new(), next: None };
        let mut is_busy = false;
        let mut answers = stream::iter(shards.clone()).map(ask).buffer_unordered(SHARDS_AT_ONCE);
        while let Some((answer, _answer_memory)) = answers.next().await {
            if let Err(Error::Request(RequestError::Busy)) = answer {
                is_busy = true;
                break;
            }
            page.merge(answer?, limit as usize)?;
            reservation.resize(reserved_before + page.bytes());
        }
        drop(answers);

        // "Busy" may mean that the answers did not all fit into memory at once. So the shards are asked again, one by
        // one. The page is dropped first, because other scans may be waiting for its memory.
        if is_busy {
            page.records = Vec::new();
            reservation.resize(reserved_before);
            let one_by_one = || async {
                let mut page = Page { records: Vec::new(), next: None };
                for &shard in &shards {
                    page.merge(self.request(request_for(shard), timeout).await?, limit as usize)?;
                    reservation.resize(reserved_before + page.bytes());
                }
                Ok::<_, Error>(page)
            };
            page = self.service.handle.in_steps(one_by_one).await?;
        }

        // The caller will encode the page, which takes further copies.
        reservation.resize(reserved_before + with_copies(page.bytes()));

        // The shards know nothing of `end`, so the page is cut here. A page that reaches `end` is the last one.
        if let Some(end) = end {
            page.records.retain(|(key, _)| *key < end);
            page.next.take_if(|next| *next >= end);
        }
        Ok(page)
    }
}

impl Page {
    /// Adds the page of a shard, and drops the records that must wait for a later page.
    fn merge(&mut self, reply: StrongReply, limit: usize) -> Result<(), Error> {
        let StrongReply::Page { records, next, .. } = reply else {
            return Err(Error::unexpected(&reply));
        };

        // The page ends at the smallest key at which a shard has stopped, because that shard's later keys are unknown.
        // A shard without a `next` has no further keys, and sets no such bound.
        self.next = self.next.take().into_iter().chain(next).min();
        self.records.extend(records);
        self.records.retain(|(key, _)| self.next.as_ref().is_none_or(|next| key <= next));
        self.records.sort_by(|(one, _), (other, _)| one.cmp(other));

        let fitting = self.fitting_records(limit);
        if fitting < self.records.len() {
            self.records.truncate(fitting);
            self.next = self.records.last().map(|(key, _)| key.clone());
        }
        Ok(())
    }

    /// How many of the first records fit into a page, which ends once it has `limit` records, or `PAGE_BYTES`.
    fn fitting_records(&self, limit: usize) -> usize {
        let mut bytes = 0;
        let mut fitting = 0;
        for (key, record) in self.records.iter().take(limit) {
            if PAGE_BYTES <= bytes {
                break;
            }
            bytes += key.len() + record.value.len();
            fitting += 1;
        }
        fitting
    }

    fn bytes(&self) -> u64 {
        self.records.iter().map(|(key, record)| (key.len() + record.value.len()) as u64).sum()
    }
}
