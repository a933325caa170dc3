//! Watches of the `strong` keyspace, across all shards.
//!
//! Each shard is asked repeatedly for changes after the last revision that was reported. An event contains
//! everything that one revision has changed, so a client never sees part of a batch. A position has one revision
//! per shard. A client that continues from its last position misses nothing and sees nothing twice.
//!
//! A slow client costs at most one answer per shard. If it falls so far behind that the history no longer has
//! the changes, the watch ends with this reason. It also ends if this node can report no more changes: it is stopping,
//! was removed, or finds no replica of a shard that follows a leader. The client can then continue at another node.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use kv_core::model::auth::KeyRange;
use kv_core::model::error::Unavailable;
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{Freshness, KeyChange};
use kv_core::model::time::Micros;
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::{Followed, Follower, SHARDS_AT_ONCE, Strong, revisions};
use crate::server::limits::Standing;
use crate::service::watch::{Event, Watch};
use crate::service::{Error, Service};

/// How often progress is reported.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// How long a shard waits for a change before it is asked again. The position advances this way even without
/// changes.
const WAIT: Micros = Micros::from_millis(10_000);
/// The least wait per shard. With many shards, each is asked less often.
const WAIT_PER_SHARD: Micros = Micros::from_millis(250);

/// What one revision has changed.
pub(crate) struct Changes {
    /// The shard that counts the revision.
    pub(crate) shard: ShardId,
    /// The revision of all these changes.
    pub(crate) revision: Revision,
    /// One for each watched key that it has changed.
    pub(crate) changes: Vec<KeyChange>,
}

/// The state of one client's watch.
pub(crate) struct StrongWatch {
    service: Service,
    keys: KeyRange,
    /// For each shard, the revision up to which everything was reported.
    position: Vec<Revision>,
    requests: FuturesUnordered<BoxFuture<'static, Result<Followed, Error>>>,
    /// The answer whose changes are being reported.
    current: Option<Followed>,
    heartbeat: Interval,
    /// The memory for the open requests.
    _memory: Standing,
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
        let (keys, memory) =
            (KeyRange::of_prefix(&prefix), self.reserve_followers(shards.len()).await?);
        let begin = |(shard, after)| start(follower(self.0, shard, &keys), after, timeout);
        let each = stream::iter(shards.into_iter().zip(given)).map(begin);
        let position = each.buffered(SHARDS_AT_ONCE).try_collect().await?;
        Ok(StrongWatch::new(self.0.clone(), keys, position, memory))
    }
}

fn follower(service: &Service, shard: ShardId, keys: &KeyRange) -> Follower {
    Follower { service: service.clone(), shard, keys: keys.clone(), previous: false }
}

/// The revision after which the watch of a shard begins.
async fn start(
    follower: Follower,
    after: Option<Revision>,
    timeout: Option<Micros>,
) -> Result<Revision, Error> {
    let latest = follower.check(None, timeout).await?;
    let Some(after) = after else { return Ok(latest) };
    // Either that replica lags, or the id is from another cluster, and the watch would be deaf until the shard reaches
    // it. A linearizable read tells which.
    let service = follower.service.for_step(0);
    if latest < after
        && service.strong().revision(follower.shard, Freshness::Linearizable, None).await? < after
    {
        return Err(Error::InvalidPosition);
    }
    follower.check(Some(after), timeout).await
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
        revisions::text(self.position.iter().map(|revision| revision.0))
    }
}

impl StrongWatch {
    fn new(service: Service, keys: KeyRange, position: Vec<Revision>, _memory: Standing) -> Self {
        let mut heartbeat = interval(HEARTBEAT);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let requests = FuturesUnordered::new();
        let mut watch =
            Self { service, keys, position, requests, current: None, heartbeat, _memory };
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
        let Some(revision) = answer.changes.first().map(|change| change.revision) else {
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
        let after = self.position.get(shard.0 as usize).copied().unwrap_or_default();
        self.requests
            .push(follower(&self.service, shard, &self.keys).next(after, Some(wait)).boxed());
    }

    fn advance(&mut self, shard: ShardId, revision: Revision) {
        if let Some(position) = self.position.get_mut(shard.0 as usize) {
            *position = revision.max(*position);
        }
    }

    /// How long each shard waits for a change.
    fn wait(&self) -> Micros {
        WAIT.max(Micros(WAIT_PER_SHARD.0 * self.position.len() as u64))
    }
}

fn parse_position(text: &str, shards: usize) -> Result<Vec<Revision>, Error> {
    revisions::parse(text, Revision)
        .filter(|position| position.len() == shards)
        .ok_or(Error::InvalidPosition)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_position_has_one_revision_per_shard() {
        assert_eq!(parse_position("3.0", 2).unwrap(), [Revision(3), Revision(0)]);
        for wrong in ["3", "3.0.1", "", "x.y"] {
            assert!(parse_position(wrong, 2).is_err(), "{wrong}");
        }
    }
}
