//! The `strong` keyspace: linearizable reads, transactions, leases and history.
//!
//! The handlers of all APIs call these methods. Most of them send one request to the core, and unpack its reply. Any
//! node accepts any call; the core finds the key's *shard*, the Raft group that stores it, and that shard's leader.
//!
//! Each shard numbers its changes as *revisions*. The `freshness` of a read says whether it may return stale data. A
//! write in a *session* has a number, so that a repeated write takes effect only once. Where a timeout is `None`, the
//! cluster's setting applies.

mod large_reads;
mod leases;
mod parts;
mod range;
mod read_at_revision;
mod revisions;
mod scan;
mod session;
mod watch;

use bytes::Bytes;
use futures_util::FutureExt;
use kv_core::cluster::health::NearLimit;
use kv_core::model::error::{Conflict, RequestError, Unavailable, Unknown};
use kv_core::model::id::{NodeId, Revision, ShardId};
use kv_core::model::request::strong::{
    Action, Freshness, Outcome, Record, Scope, SessionSeq, Step, StrongReply, StrongRequest,
    Transaction, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;
use kv_core::node::NodeView;

use super::{DEFAULT_TIMEOUT, Error, Service};
pub(crate) use parts::Parts;
pub(crate) use range::{BegunRange, CountCache, DeferredRecords, RangeRead};
pub(crate) use scan::Scan;

/// The most shards that one call asks at once.
const SHARDS_AT_ONCE: usize = 16;

/// Keys up to this length never count as close to the limit, so most writes need not look the limit up.
const SHORT_KEY_BYTES: u64 = 256;

/// How long another node may take to say who leads a shard.
const LEADER_WAIT: Micros = Micros::from_millis(1_000);

/// The calls of this keyspace.
#[derive(Clone, Copy)]
pub(crate) struct Strong<'a> {
    pub(super) service: &'a Service,
}

/// The result of a read.
pub(crate) struct Read {
    /// `None` if the key is absent.
    pub(crate) record: Option<Record>,
    /// The revision that the shard had reached when the key was read.
    pub(crate) applied: Revision,
}

/// A write that is durable on a majority of its shard.
pub(crate) struct Written {
    /// The revision of all values that it wrote.
    pub(crate) revision: Revision,
    /// For each operation, the revision of the value that it found.
    pub(crate) replaced: Vec<Option<Revision>>,
}

impl Strong<'_> {
    /// Reads a key.
    pub(crate) async fn get(
        self,
        key: Bytes,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Read, Error> {
        match self.request(StrongRequest::Get { key, freshness }, timeout).await? {
            StrongReply::Value { record, revision } => Ok(Read { record, applied: revision }),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// Changes keys of one shard, all or none, and at most once if it has a session. Fails with
    /// [`Error::ConditionNotMet`] unless the conditions of all operations hold.
    pub(crate) async fn write(
        self,
        operations: Vec<WriteOperation>,
        session: Option<SessionSeq>,
        timeout: Option<Micros>,
    ) -> Result<Written, Error> {
        self.service.check_value_bytes(operations.iter().map(value_bytes).sum())?;
        let puts =
            operations.iter().filter(|operation| matches!(operation.action, Action::Put { .. }));
        self.note_long_keys(puts.map(|put| &put.key));

        Written::of(self.request(StrongRequest::Write { operations, session }, timeout).await?)
    }

    /// Carries out a transaction, at most once if it has a session. `freshness` matters only if it cannot write.
    pub(crate) async fn transact(
        self,
        transaction: Transaction,
        session: Option<SessionSeq>,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Outcome, Error> {
        self.note_long_keys(transaction.0.iter().filter_map(|step| match step {
            Step::Put { key, .. } => Some(key),
            _ => None,
        }));

        let read_only_copy = if transaction.writes() { None } else { Some(transaction.clone()) };
        let result = self.transact_at_once(transaction, session, freshness, timeout).await;

        // A transaction that only reads can be split if it reads too much for one reply.
        if let Err(Error::Request(RequestError::Conflict(Conflict::TooMuchData))) = result
            && let Some(transaction) = read_only_copy
        {
            let read = || large_reads::transact(self, &transaction, freshness, timeout);
            return self.service.handle.in_steps(read).await;
        }
        result
    }

    /// Sends a whole transaction to its shard in one request.
    async fn transact_at_once(
        self,
        transaction: Transaction,
        session: Option<SessionSeq>,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Outcome, Error> {
        // The right to use a lease depends on the keys that the lease has, and only the shard knows those keys. So
        // the request carries a *scope*, the keys that the caller may write, for the shard to check.
        let uses_leases = transaction.leases().next().is_some();
        let scope = if uses_leases {
            self.service.handle.permissions().scope(|grant| grant.write)
        } else {
            Scope::ALL
        };

        let request = StrongRequest::Transact { transaction, scope, session, freshness };
        match self.request(request, timeout).await? {
            StrongReply::Outcome(outcome) => Ok(outcome),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// Discards the history of a shard before a revision. Returns the current revision.
    pub(crate) async fn compact(
        self,
        shard: ShardId,
        revision: Revision,
    ) -> Result<Revision, Error> {
        self.change_history(StrongRequest::Compact { shard, revision }).await
    }

    /// Raises the revision of a shard to at least this one. Returns the current revision.
    pub(crate) async fn advance(
        self,
        shard: ShardId,
        revision: Revision,
    ) -> Result<Revision, Error> {
        self.change_history(StrongRequest::Advance { shard, revision }).await
    }

    /// Makes another replica the leader of a shard, and waits until it is.
    pub(crate) async fn move_leader(self, shard: ShardId, to: NodeId) -> Result<(), Error> {
        match self.request(StrongRequest::MoveLeader { shard, to }, DEFAULT_TIMEOUT).await? {
            StrongReply::Leader(leader) if leader == to => Ok(()),
            // The move has begun, and may still complete.
            _ => Err(RequestError::from(Unknown::ShardTimeout).into()),
        }
    }

    /// The leader of a shard, as this node knows it. If it does not know, it asks a replica of the shard.
    pub(crate) async fn leader(self, view: &NodeView, shard: ShardId) -> Option<NodeId> {
        let local_replica = view.groups.iter().find(|group| group.group == shard.group());
        if let Some(leader) = local_replica.and_then(|group| group.leader) {
            return Some(leader.node);
        }

        match self.request(StrongRequest::Leader { shard }, Some(LEADER_WAIT)).await {
            Ok(StrongReply::Leader(leader)) => Some(leader),
            _ => None,
        }
    }

    /// Fails unless this node knows a leader of the first shard, and that shard has not stopped. Any caller may ask.
    pub(crate) async fn check_leader(self) -> Result<(), Error> {
        let shard = ShardId(0);
        let with_all_rights = self.service.as_node();
        // A replica on this node may already know that there is no leader. `first_shard` is `None` without a replica.
        if self.service.status().first_shard.is_some_and(|shard| shard.leader.is_none()) {
            return Err(Unavailable::NoMajority { shard }.into());
        }
        with_all_rights
            .strong()
            .request(StrongRequest::Leader { shard }, Some(LEADER_WAIT))
            .await
            .map(drop)
    }

    /// Notes keys that use more than three quarters of the limit, so that operators learn of them before any is
    /// refused.
    fn note_long_keys<'k>(self, keys: impl Iterator<Item = &'k Bytes>) {
        let longest = keys.map(Bytes::len).max().unwrap_or(0) as u64;
        if longest <= SHORT_KEY_BYTES {
            return;
        }

        let limit = self.service.status().settings.get(Setting::KeyBytesMax);
        let exceeds_three_quarters = 3 * limit < 4 * longest;
        if exceeds_three_quarters {
            self.service.reservation().limits().note_near(NearLimit::Key);
        }
    }

    async fn change_history(self, request: StrongRequest) -> Result<Revision, Error> {
        match self.request(request, DEFAULT_TIMEOUT).await? {
            StrongReply::Revision(current) => Ok(current),
            other => Err(Error::unexpected(&other)),
        }
    }

    fn request(
        self,
        request: StrongRequest,
        timeout: Option<Micros>,
    ) -> impl Future<Output = Result<StrongReply, Error>> {
        self.service.handle.request(Request::Strong { request, timeout }).map(
            |reply| match reply? {
                Reply::Strong(reply) => Ok(reply),
                other => Err(Error::unexpected(&other)),
            },
        )
    }

    /// All shards, in order.
    pub(crate) fn shards(self) -> Result<Vec<ShardId>, Error> {
        let status = self.service.status();
        let layout = status.layout.as_ref().ok_or(Unavailable::NotMember)?;
        Ok((0..).map(ShardId).take(layout.shards.len()).collect())
    }
}

impl Written {
    fn of(reply: StrongReply) -> Result<Self, Error> {
        match reply {
            StrongReply::Written { revision, replaced } => Ok(Self { revision, replaced }),
            StrongReply::Unmet { operation, found } => {
                Err(Error::ConditionNotMet { operation, found })
            }
            other => Err(Error::unexpected(&other)),
        }
    }
}

fn value_bytes(operation: &WriteOperation) -> usize {
    match &operation.action {
        Action::Put { value, .. } => value.len(),
        Action::Delete | Action::Check => 0,
    }
}
