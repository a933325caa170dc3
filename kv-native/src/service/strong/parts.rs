//! Reads a range of one shard at one revision, in parts that each take only a short step of the node.
//!
//! The node keeps nothing between two parts. If the revision is compacted meanwhile, the next one fails.

use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{
    Detail, Freshness, Listing, Range, StrongReply, StrongRequest,
};
use kv_core::model::time::Micros;

use super::Strong;
use crate::service::Error;

/// What is left to read of a range.
pub(crate) struct Parts {
    shard: ShardId,
    /// `None` after the last part.
    rest: Option<Range>,
    freshness: Freshness,
    /// For each part.
    timeout: Option<Micros>,
}

impl Parts {
    pub(crate) fn new(
        shard: ShardId,
        range: Range,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Self {
        Self { shard, rest: Some(range), freshness, timeout }
    }

    /// The next part in the order of the keys, which may be empty, and the current revision of the shard.
    pub(crate) async fn next(
        &mut self,
        strong: Strong<'_>,
    ) -> Result<Option<(Listing, Revision)>, Error> {
        let Some(rest) = &mut self.rest else { return Ok(None) };
        let (shard, range, freshness) = (self.shard, rest.clone().into(), self.freshness);
        let request = StrongRequest::Range { shard, range, freshness };
        let reply = strong.request(request, self.timeout).await?;
        let StrongReply::Part { listing, next, revision } = reply else {
            return Err(Error::unexpected(&reply));
        };
        match next.filter(|_| !listing.is_complete(rest)) {
            Some(next) => {
                rest.revision.get_or_insert(revision);
                rest.keys = rest.keys.after(&next);
                if rest.is_in_key_order() {
                    rest.limit =
                        rest.limit.map(|it| it.saturating_sub(listing.records.len() as u64));
                    rest.detail = if listing.more { Detail::Count } else { rest.detail };
                }
            }
            None => self.rest = None,
        }
        Ok(Some((listing, revision)))
    }

    /// A reader that continues at the same place, but reads in another way.
    pub(crate) fn with(&self, freshness: Freshness, timeout: Option<Micros>) -> Self {
        Self { shard: self.shard, rest: self.rest.clone(), freshness, timeout }
    }

    /// A second reader of the records that are still to come. `None` unless they follow the earlier ones in the answer.
    pub(super) fn fork(&self) -> Option<Self> {
        let rest = self.rest.as_ref().filter(|rest| rest.is_in_key_order())?;
        Some(Self { rest: Some(Range { counts: false, ..rest.clone() }), ..*self })
    }
}
