//! Asks one shard for the changes of some keys. Every kind of watch is a loop around this.

use kv_core::model::auth::KeyRange;
use kv_core::model::error::RequestError;
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{KeyChange, StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;

use super::Strong;
use crate::server::driver::WATCH_BYTES;
use crate::server::limits::{Reservation, Standing};
use crate::service::{Error, Service};

/// The most changes in one answer of a shard.
const CHANGES: u32 = 100;

/// What to follow.
#[derive(Clone)]
pub(crate) struct Follower {
    pub(crate) service: Service,
    pub(crate) shard: ShardId,
    pub(crate) keys: KeyRange,
    /// Whether each change comes with the record that it has replaced.
    pub(crate) previous: bool,
}

/// The changes in a shard up to a revision, oldest first.
pub(crate) struct Followed {
    pub(crate) shard: ShardId,
    pub(crate) changes: Vec<KeyChange>,
    pub(crate) upto: Revision,
    _reservation: Reservation,
}

impl Strong<'_> {
    /// Reserves the memory that this many followers take while they wait.
    pub(crate) async fn reserve_followers(self, count: usize) -> Result<Standing, Error> {
        self.0
            .reservation()
            .for_watch(WATCH_BYTES * count as u64)
            .await
            .ok_or(Error::TooManyWatches)
    }
}

impl Follower {
    /// Checks that the caller may follow the keys after a revision. Without one, returns the latest that a replica has.
    pub(crate) async fn check(
        &self,
        after: Option<Revision>,
        timeout: Option<Micros>,
    ) -> Result<Revision, Error> {
        Ok(self.ask(after, (0, false), timeout).await?.upto)
    }

    /// The next changes after a revision. If there are none, waits for them as long as `wait` says.
    pub(crate) async fn next(
        self,
        after: Revision,
        wait: Option<Micros>,
    ) -> Result<Followed, Error> {
        self.ask(Some(after), (CHANGES, wait.is_some()), wait).await
    }

    async fn ask(
        &self,
        after: Option<Revision>,
        (limit, waits): (u32, bool),
        timeout: Option<Micros>,
    ) -> Result<Followed, Error> {
        let (shard, previous, service) =
            (self.shard, self.previous, self.service.for_step(WATCH_BYTES));
        let request =
            StrongRequest::Watch { shard, keys: self.keys.clone(), previous, waits, after, limit };
        match service.handle.watch(&Request::Strong { request, timeout }).await {
            Ok(Reply::Strong(StrongReply::Changes { changes, upto })) => {
                Ok(Followed { shard, changes, upto, _reservation: service.reservation().clone() })
            }
            Ok(other) => Err(Error::unexpected(&other)),
            Err(RequestError::Busy) => Err(Error::TooManyWatches),
            Err(error) => Err(error.into()),
        }
    }
}
