//! Reads a range of one shard at one revision, in parts that each take only a short step of the node.

use std::collections::VecDeque;
use std::sync::Mutex;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{
    Detail, Freshness, Listing, Range, StrongReply, StrongRequest,
};
use kv_core::model::time::Micros;

use super::Strong;
use crate::server::limits::with_copies;
use crate::server::mutex::lock;
use crate::service::Error;

/// How many paged reads may be under way before one has to count again.
const COUNTS_MAX: usize = 256;

/// No count is kept for a range with a longer end. That is twice the longest key.
const END_BYTES_MAX: usize = 2 << 10;

/// How many keys follow the latest pages. Each page states that number, and counting for each would take quadratic time.
#[derive(Default)]
pub(crate) struct Counts(Mutex<VecDeque<(Rest, u64)>>);

type Rest = (ShardId, Revision, KeyRange);

impl Strong<'_> {
    /// Returns the records of a range, and the current revision of the shard when the read began.
    pub(crate) async fn range(
        self,
        shard: ShardId,
        range: &Range,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<(Listing, Revision), Error> {
        let (counts, reservation) = (&self.0.shared.counts, self.0.reservation());
        let known =
            range.revision.and_then(|revision| counts.get(&(shard, revision, range.keys.clone())));
        let mut rest = Range { counts: range.counts && known.is_none(), ..range.clone() };
        let (mut all, mut current, reserved) = (Listing::default(), None, reservation.bytes());
        let mut revision_read;
        loop {
            let request = StrongRequest::Range { shard, range: rest.clone().into(), freshness };
            let reply = self.request(request, timeout).await.map_err(|error| match error {
                Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge { bytes })) => {
                    let bytes = u32::try_from(all.bytes() + u64::from(bytes)).unwrap_or(u32::MAX);
                    Unavailable::ReplyTooLarge { bytes }.into()
                }
                error => error,
            })?;
            let StrongReply::Part { listing, next, revision } = reply else {
                return Err(Error::unexpected(&reply));
            };
            current.get_or_insert(revision);
            revision_read = *rest.revision.get_or_insert(revision);
            let expected = all.records.len() + listing.records.len();
            all.append(range, listing);
            if all.records.len() < expected {
                reservation.resize(reserved + with_copies(all.bytes()));
            }
            let Some(next) = next.filter(|_| !all.is_complete(&rest)) else { break };
            rest.keys = rest.keys.after(&next);
            if range.is_in_key_order() {
                rest.limit =
                    range.limit.map(|limit| limit.saturating_sub(all.records.len() as u64));
                rest.detail = if all.more { Detail::Count } else { range.detail };
            }
        }
        let all = Listing { count: known.unwrap_or(all.count), ..all.finished(range) };
        let is_page = all.more
            && range.counts
            && range.is_in_key_order()
            && [range.written, range.created] == [Range::ALWAYS; 2];
        if let Some((last, _)) = all.records.last().filter(|_| is_page) {
            counts.add(
                (shard, revision_read, range.keys.after(last)),
                all.count - all.records.len() as u64,
            );
        }
        Ok((all, current.unwrap_or(revision_read)))
    }

    /// The revision of a shard. Any caller may know it.
    pub(crate) async fn revision(
        self,
        shard: ShardId,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Revision, Error> {
        let nothing = Range { detail: Detail::Count, ..Range::of(KeyRange::of_key(&[])) };
        Ok(self.0.as_node().strong().range(shard, &nothing, freshness, timeout).await?.1)
    }
}

impl Counts {
    fn get(&self, rest: &Rest) -> Option<u64> {
        lock(&self.0).iter().find(|(other, _)| other == rest).map(|(_, count)| *count)
    }

    fn add(&self, (shard, revision, keys): Rest, count: u64) {
        if keys.to.as_ref().is_some_and(|to| END_BYTES_MAX < to.len()) {
            return;
        }
        // The end of the range shares its memory with a whole request.
        let rest = (
            shard,
            revision,
            KeyRange { to: keys.to.as_deref().map(Bytes::copy_from_slice), ..keys },
        );
        let mut counts = lock(&self.0);
        counts.truncate(COUNTS_MAX - 1);
        counts.push_front((rest, count));
    }
}
