//! Reads a range of one shard at one revision, in parts that each take only a short step of the node.
//!
//! The node keeps nothing between two parts. If the revision is compacted meanwhile, the next one fails.

use std::time::{Duration, Instant};

use kv_core::admission::PAUSE_MAX;
use kv_core::model::error::RequestError;
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{
    Detail, Freshness, Listing, Range, StrongReply, StrongRequest,
};
use kv_core::model::time::Micros;
use tokio::time::sleep;

use super::Strong;
use crate::server::clock::duration;
use crate::service::Error;

/// For how long a part is asked for again while the node is busy. Other ranges may be the reason, and a refusal would
/// waste all earlier parts.
const BUSY_WAIT: Duration = Duration::from_secs(10);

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
        let (shard, freshness, mut refused_at) = (self.shard, self.freshness, None);
        let reply = loop {
            let request = StrongRequest::Range { shard, range: rest.clone().into(), freshness };
            match strong.request(request, self.timeout).await {
                Err(Error::Request(RequestError::Busy))
                    if rest.keys.only_key().is_none()
                        && refused_at.get_or_insert_with(Instant::now).elapsed() < BUSY_WAIT => {}
                reply => break reply?,
            }
            Box::pin(sleep(duration(PAUSE_MAX))).await;
        };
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

    pub(super) fn have_ended(&self) -> bool {
        self.rest.is_none()
    }
}
