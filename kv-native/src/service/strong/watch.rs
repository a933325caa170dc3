//! Watches of the `strong` keyspace, across all shards.
//!
//! Each shard is asked repeatedly for changes after the last revision that was reported. An event contains
//! everything that one revision has changed, so a client never sees part of a batch. A position has one revision
//! per shard. A client that continues from its last position misses nothing and sees nothing twice.
//!
//! A slow client costs at most one answer per shard. If it falls so far behind that the log no longer has the
//! changes, the watch ends with this reason. It also ends if this node can report no more changes: it is stopping,
//! was removed, or finds no replica of a shard that follows a leader. The client can then continue at another node.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{Index, ShardId};
use kv_core::model::request::strong::{Freshness, KeyChange, StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::{SHARDS_AT_ONCE, Strong, revisions};
use crate::server::driver::WATCH_BYTES;
use crate::server::limits::{Reservation, Standing};
use crate::service::watch::{Event, Watch};
use crate::service::{Error, Service};

/// How often progress is reported.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// How long a shard waits for a change before it is asked again. The position advances this way even without
/// changes.
const WAIT: Micros = Micros::from_millis(10_000);
/// The least wait per shard. With many shards, each is asked less often.
const WAIT_PER_SHARD: Micros = Micros::from_millis(250);
/// The most changes in one answer of a shard.
const CHANGES: u32 = 100;

/// What one revision has changed.
pub(crate) struct Changes {
    /// The shard that counts the revision.
    pub(crate) shard: ShardId,
    /// The revision of all these changes.
    pub(crate) revision: Index,
    /// One for each watched key that it has changed.
    pub(crate) changes: Vec<KeyChange>,
}

/// The state of one client's watch.
pub(crate) struct StrongWatch {
    service: Service,
    prefix: Bytes,
    /// For each shard, the revision up to which everything was reported.
    position: Vec<Index>,
    requests: FuturesUnordered<BoxFuture<'static, Result<Answer, Error>>>,
    /// The answer whose changes are being reported.
    current: Option<Answer>,
    heartbeat: Interval,
    /// The memory for the open requests.
    _memory: Standing,
}

/// The changes in a shard up to a revision, oldest first.
struct Answer {
    shard: ShardId,
    changes: VecDeque<KeyChange>,
    upto: Index,
    _reservation: Reservation,
}

impl Strong<'_> {
    /// Watches the keys with a prefix, from now on or `after` a [`Watch::position`]. `timeout` limits how long
    /// each shard may take to confirm the start.
    pub(crate) async fn watch(
        self,
        prefix: Bytes,
        after: Option<&str>,
        timeout: Option<Micros>,
    ) -> Result<StrongWatch, Error> {
        let shards = self.shards()?;
        let given = match after {
            None => vec![None; shards.len()],
            Some(text) => parse_position(text, shards.len())?.into_iter().map(Some).collect(),
        };
        let bytes = WATCH_BYTES * shards.len() as u64;
        let memory = self.0.reservation().for_watch(bytes).await.ok_or(Error::TooManyWatches)?;
        let begin = |(shard, after)| start(self.0.clone(), shard, prefix.clone(), after, timeout);
        let each = stream::iter(shards.into_iter().zip(given)).map(begin);
        let position = each.buffered(SHARDS_AT_ONCE).try_collect().await?;
        Ok(StrongWatch::new(self.0.clone(), prefix, position, memory))
    }
}

/// The revision after which the watch of a shard begins.
async fn start(
    service: Service,
    shard: ShardId,
    prefix: Bytes,
    after: Option<Index>,
    timeout: Option<Micros>,
) -> Result<Index, Error> {
    // With a limit of 0 changes, the answers come at once.
    let latest = ask(service.clone(), shard, prefix.clone(), None, 0, timeout).await?.upto;
    let Some(after) = after else { return Ok(latest) };
    if after > latest {
        // Either that replica lags, or the id is from another cluster, and the watch would be deaf until the shard
        // reaches it. A linearizable read tells which.
        let (prefix, freshness) = (prefix.clone(), Freshness::Linearizable);
        let scan = StrongRequest::Scan { shard, prefix, after: None, limit: 1, freshness };
        match service.for_step(0).strong().request(scan, timeout).await? {
            StrongReply::Page { revision, .. } if after <= revision => {}
            StrongReply::Page { .. } => return Err(Error::InvalidPosition),
            other => return Err(Error::unexpected(&other)),
        }
    }
    ask(service, shard, prefix, Some(after), 0, timeout).await.map(|_| after)
}

impl Watch for StrongWatch {
    type Change = Changes;

    async fn next(&mut self) -> Result<Event<Changes>, Error> {
        loop {
            if let Some(changes) = self.next_revision() {
                return Ok(Event::Changed(changes));
            }
            tokio::select! {
                biased;
                () = self.service.stopping() => return Err(Error::from(Unavailable::Stopping).interrupts_watch()),
                Some(answer) = self.requests.next() => {
                    self.current = Some(answer.map_err(Error::interrupts_watch)?);
                }
                // The first tick comes at once, and gives the client its starting position.
                _ = self.heartbeat.tick() => return Ok(Event::Progress),
            }
        }
    }

    fn position(&self) -> String {
        revisions::text(&self.position)
    }
}

impl StrongWatch {
    fn new(service: Service, prefix: Bytes, position: Vec<Index>, _memory: Standing) -> Self {
        let mut heartbeat = interval(HEARTBEAT);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let requests = FuturesUnordered::new();
        let mut watch =
            Self { service, prefix, position, requests, current: None, heartbeat, _memory };
        // The first waits differ in length, so that later the shards are not all asked at once.
        let shards = watch.position.len() as u64;
        for (shard, number) in (0..).zip(1..=shards) {
            watch.ask(ShardId(shard), Micros(watch.wait().0 * number / shards));
        }
        watch
    }

    /// Takes the oldest revision from the current answer. Asks its shard again when none is left.
    fn next_revision(&mut self) -> Option<Changes> {
        let mut answer = self.current.take()?;
        let shard = answer.shard;
        let Some(revision) = answer.changes.front().map(|change| change.revision) else {
            self.advance(shard, answer.upto);
            self.ask(shard, self.wait());
            return None;
        };
        let count = answer.changes.partition_point(|change| change.revision == revision);
        let changes = answer.changes.drain(..count).collect();
        self.current = Some(answer);
        self.advance(shard, revision);
        Some(Changes { shard, revision, changes })
    }

    fn ask(&mut self, shard: ShardId, wait: Micros) {
        let after = self.position.get(shard.0 as usize).copied();
        let (service, prefix) = (self.service.clone(), self.prefix.clone());
        self.requests.push(ask(service, shard, prefix, after, CHANGES, Some(wait)).boxed());
    }

    fn advance(&mut self, shard: ShardId, revision: Index) {
        if let Some(position) = self.position.get_mut(shard.0 as usize) {
            *position = revision.max(*position);
        }
    }

    /// How long each shard waits for a change.
    fn wait(&self) -> Micros {
        WAIT.max(Micros(WAIT_PER_SHARD.0 * self.position.len() as u64))
    }
}

async fn ask(
    service: Service,
    shard: ShardId,
    prefix: Bytes,
    after: Option<Index>,
    limit: u32,
    timeout: Option<Micros>,
) -> Result<Answer, Error> {
    let request = StrongRequest::Watch { shard, prefix, after, limit };
    let service = service.for_step(WATCH_BYTES);
    match service.handle.watch(&Request::Strong { request, timeout }).await {
        Ok(Reply::Strong(StrongReply::Changes { changes, upto })) => Ok(Answer {
            shard,
            changes: changes.into(),
            upto,
            _reservation: service.reservation().clone(),
        }),
        Ok(other) => Err(Error::unexpected(&other)),
        Err(RequestError::Busy) => Err(Error::TooManyWatches),
        Err(error) => Err(error.into()),
    }
}

fn parse_position(text: &str, shards: usize) -> Result<Vec<Index>, Error> {
    revisions::parse(text).filter(|position| position.len() == shards).ok_or(Error::InvalidPosition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_has_one_revision_per_shard() {
        assert_eq!(parse_position("3.0", 2).unwrap(), [Index(3), Index(0)]);
        for wrong in ["3", "3.0.1", "", "x.y"] {
            assert!(parse_position(wrong, 2).is_err(), "{wrong}");
        }
    }
}
