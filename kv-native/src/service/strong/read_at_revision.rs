//! Reads of a key, and pages of a scan, as of an earlier revision.

use kv_core::model::auth::KeyRange;
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{
    Effect, Freshness, Range, Step, StrongReply, StrongRequest, Transaction,
};
use kv_core::model::time::Micros;

use super::scan::Page;
use super::{Read, Scan, Strong};
use crate::service::{Error, NO_SESSION};

impl Strong<'_> {
    /// Reads a key at a revision of its shard.
    pub(crate) async fn get_at(
        self,
        key: &[u8],
        revision: Revision,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Read, Error> {
        let range = Range { revision: Some(revision), ..Range::of(KeyRange::of_key(key)) };
        let read = Transaction(vec![Step::Read(range)]);
        let mut outcome = self.transact(read, NO_SESSION, freshness, timeout).await?;

        match outcome.effects.pop() {
            Some(Effect::Read(mut listing)) => Ok(Read {
                record: listing.records.pop().map(|(_, record)| record),
                applied: outcome.revision,
            }),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// Reads one page of a shard at a revision. Together, the pages of one revision are a snapshot.
    pub(crate) async fn scan_at(
        self,
        scan: Scan,
        shard: ShardId,
        revision: Revision,
    ) -> Result<Page, Error> {
        let Scan { prefix, after, end, limit, freshness, timeout } = scan;

        let mut keys = KeyRange::of_prefix(&prefix);
        // The scan ends with its prefix or at `end`, whichever comes first. For both, `None` means no bound.
        keys.to = keys.to.into_iter().chain(end).min();
        if let Some(after) = after {
            keys = keys.after(&after);
        }

        let range = Box::new(Range {
            revision: Some(revision),
            limit: Some(limit.into()),
            counts: false,
            ..Range::of(keys)
        });

        match self.request(StrongRequest::Range { shard, range, freshness }, timeout).await? {
            StrongReply::Part { listing, next, .. } => {
                // If the limit has left out records, the next page begins after the last record that was returned.
                // Otherwise, it begins after the last key that the shard has examined.
                let next = match listing.records.last() {
                    Some((last_key, _)) if listing.more => Some(last_key.clone()),
                    _ => next,
                };
                Ok(Page { records: listing.records, next })
            }
            other => Err(Error::unexpected(&other)),
        }
    }
}
