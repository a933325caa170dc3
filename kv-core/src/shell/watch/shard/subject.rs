//! What a watch follows in one shard of `strong`, and the requests with which it does that.
//!
//! Each change of a shard has a *revision*, and the latest one is the shard's *head*. `ShardWatch` decides when to make
//! which request.

use alloc::boxed::Box;

use crate::model::auth::KeyRange;
use crate::model::id::{Revision, ShardId};
use crate::model::request::Request;
use crate::model::request::strong::{Detail, Freshness, Range, StrongRequest};
use crate::model::time::Micros;

/// What to follow.
#[derive(Clone, Debug)]
#[allow(missing_docs, reason = "the other fields are described by their types")]
pub struct Subject {
    pub shard: ShardId,
    pub keys: KeyRange,
    /// Whether each change comes with the record that it has replaced.
    pub previous: bool,
    /// Whether a revision in several parts is first read as a [preview](super::News::Preview).
    pub previews: bool,
    /// The most changes in one answer.
    pub limit: u32,
    /// How long a request waits for a change. The position advances this often even without one.
    pub wait: Micros,
}

impl Subject {
    /// A subject without previous records and previews, and with the usual limit.
    #[must_use]
    pub fn new(shard: ShardId, keys: KeyRange, wait: Micros) -> Self {
        Self { shard, keys, previous: false, previews: false, limit: 100, wait }
    }

    /// The request for the changes after a revision. `waits` says whether it waits for a change if there is none yet.
    #[must_use]
    pub fn changes(&self, after: Revision, waits: bool) -> Request {
        let Self { shard, previous, limit, .. } = *self;
        let keys = self.keys.clone();
        let request =
            StrongRequest::Watch { shard, keys, previous, waits, after: Some(after), limit };
        let timeout = if waits { Some(self.wait) } else { None };
        Request::Strong { request, timeout }
    }

    /// The request for a part of a revision that is too large for one answer.
    pub(super) fn part(&self, revision: Revision, from: u32) -> Request {
        let Self { shard, previous, .. } = *self;
        let request =
            StrongRequest::ChangesOf { shard, keys: self.keys.clone(), previous, revision, from };
        Request::Strong { request, timeout: None }
    }

    /// A request that returns at once, without any changes. With `after`, it fails if the changes after that revision
    /// are no longer kept. Without, it returns the revision that the replica has applied.
    pub(super) fn probe(&self, after: Option<Revision>) -> StrongRequest {
        let Self { shard, previous, .. } = *self;
        let keys = self.keys.clone();
        StrongRequest::Watch { shard, keys, previous, waits: false, after, limit: 0 }
    }

    /// The read that finds the head. It counts one watched key, so it needs no other rights than the watch.
    pub(super) fn read_head(&self) -> StrongRequest {
        let range = Range { detail: Detail::Count, ..Range::of(KeyRange::of_key(&self.keys.from)) };
        StrongRequest::Range {
            shard: self.shard,
            range: Box::new(range),
            freshness: Freshness::Linearizable,
        }
    }
}
