//! An open request: where it came from, when it times out, and what it waits for.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Env;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, Invalid, RequestError, Unavailable, Unknown};
use crate::model::id::{LeaseId, NodeId, ShardId};
use crate::model::message::CorrelationId;
use crate::model::request::KEY_BYTES;
use crate::model::request::Room;
use crate::model::request::strong::{
    Action, Freshness, LEASE_TTL_MAX, LeaseAction, Lifetime, OPERATIONS_MAX, PAGE_MAX, SessionSeq,
    Step, StrongRequest, TTL_MAX, Transaction, WriteOperation,
};
use crate::model::ring::tag;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::requests::{OpenRequest, Origin};

/// An open request.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) origin: Origin,
    pub(super) request: StrongRequest,
    pub(super) shard: ShardId,
    pub(super) deadline: Mono,
    /// The size of the write, with keys and values.
    pub(super) bytes: u64,
    pub(super) room: Room,
    pub(super) phase: Phase,
    /// How many attempts have failed.
    pub(super) tries: u32,
    /// The ids of the earlier attempts whose answers are overdue. A late answer is as good as any other.
    pub(super) overdue: Vec<CorrelationId>,
    /// The node that was named as leader by the last refusal.
    pub(super) hint: Option<NodeId>,
    /// Whether the outcome of an earlier attempt is unknown.
    pub(super) in_doubt: bool,
}

impl OpenRequest for Box<Operation> {
    fn origin(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// What an operation waits for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// A node that can carry it out. It is tried again at this time.
    Waiting(Mono),
    /// Its turn on this node. Nothing has happened yet.
    Here,
    /// The commit of its entry in this node's log.
    InLog,
    /// The answer of another node to the request with this correlation id. A request that can be repeated
    /// is tried again at the given time.
    Forwarded(NodeId, CorrelationId, Option<Mono>),
}

/// Which replicas can carry out a request.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Need {
    /// The leader of the shard.
    Leader,
    /// Any replica, after it has asked the leader which entry must be applied first.
    Fresh,
    /// Any replica, from what it has applied.
    Replica,
    /// Any replica that knows the leader.
    Follower,
}

impl Operation {
    /// Creates an operation for a request, or returns why the request is invalid.
    pub(super) fn new<D>(
        env: &Env<'_, D>,
        origin: Origin,
        request: StrongRequest,
        timeout: Option<Micros>,
        room: Room,
    ) -> Result<Self, RequestError> {
        check(env, &request)?;
        let shard = shard_of(env, &request)?;
        let bytes = bytes_of(&request);
        let default = env.settings.span(Setting::RequestTimeoutMs);
        let timeout = timeout.unwrap_or(default).min(TIMEOUT_MAX);
        Ok(Self {
            origin,
            request,
            shard,
            deadline: env.now.mono + timeout,
            bytes,
            room,
            phase: Phase::Here,
            tries: 0,
            overdue: Vec::new(),
            hint: None,
            in_doubt: false,
        })
    }

    pub(super) fn need(&self) -> Need {
        match &self.request {
            request if request.writes() => Need::Leader,
            StrongRequest::MoveLeader { .. } => Need::Leader,
            StrongRequest::Get { freshness: Freshness::Stale, .. }
            | StrongRequest::Scan { freshness: Freshness::Stale, .. }
            | StrongRequest::Range { freshness: Freshness::Stale, .. }
            | StrongRequest::Transact { freshness: Freshness::Stale, .. }
            | StrongRequest::Pin { freshness: Freshness::Stale, .. }
            | StrongRequest::Watch { .. } => Need::Replica,
            StrongRequest::Leader { .. } => Need::Follower,
            _ => Need::Fresh,
        }
    }

    /// Whether it may be sent again if its outcome is unknown.
    pub(super) fn is_repeatable(&self) -> bool {
        match &self.request {
            _ if !self.has_effect() => true,
            StrongRequest::Write { session, .. } | StrongRequest::Transact { session, .. } => {
                session.is_some() || is_injected(Bug::WriteWithoutSessionRepeated)
            }
            StrongRequest::Lease { action, .. } => *action == LeaseAction::Renew,
            request => matches!(request, StrongRequest::Advance { .. }),
        }
    }

    /// Whether this error of one attempt is the answer, whatever becomes of the other attempts.
    pub(super) fn is_final(&self, error: &RequestError) -> bool {
        match (&self.request, error) {
            // If another attempt has renewed the lease, nothing is left of that.
            (StrongRequest::Lease { action: LeaseAction::Renew, .. }, error) => {
                matches!(error, RequestError::Conflict(Conflict::NoLease { .. }))
            }
            (
                _,
                RequestError::Invalid(_)
                | RequestError::Conflict(_)
                | RequestError::Denied(_)
                | RequestError::Unavailable(Unavailable::NoRoom { .. }),
            ) => !self.has_effect(),
            _ => false,
        }
    }

    /// Whether its client must know if it was carried out. A session that nobody knows of is harmless.
    pub(super) fn has_effect(&self) -> bool {
        self.request.writes() && !matches!(self.request, StrongRequest::OpenSession { .. })
    }

    /// Whether it may have changed something, or may still do so.
    pub(super) fn may_take_effect(&self) -> bool {
        let is_in_progress = matches!(self.phase, Phase::InLog | Phase::Forwarded(..));
        self.has_effect() && (self.in_doubt || is_in_progress)
    }

    pub(super) fn is_watch(&self) -> bool {
        matches!(self.request, StrongRequest::Watch { .. })
    }

    /// The error for a request that this node cannot finish because it is no longer a member.
    pub(super) fn removal_error(&self) -> RequestError {
        if self.may_take_effect() {
            return unknown_outcome();
        }
        Unavailable::Removed.into()
    }

    /// The error for a request that was not answered in time.
    pub(super) fn timeout_error(&self) -> RequestError {
        if self.may_take_effect() {
            return unknown_outcome();
        }
        Unavailable::NoMajority { shard: self.shard }.into()
    }
}

/// The size of the keys and values in a write. 0 for other requests.
pub(super) fn bytes_of(request: &StrongRequest) -> u64 {
    let operations = match request {
        StrongRequest::Write { operations, .. } => operations,
        StrongRequest::Transact { transaction, .. } => return transaction.bytes(),
        _ => return 0,
    };
    let bytes = |operation: &WriteOperation| match &operation.action {
        Action::Put { value, .. } => (operation.key.len() + value.len()) as u64,
        Action::Delete | Action::Check => operation.key.len() as u64,
    };
    operations.iter().map(bytes).sum()
}

/// The error for a write whose outcome is unknown.
pub(super) fn unknown_outcome() -> RequestError {
    Unknown::ShardTimeout.into()
}

/// The maximum timeout that a client may request.
const TIMEOUT_MAX: Micros = Micros::from_millis(10 * 60_000);

/// The least revision that cannot be skipped to. Clients of etcd count with signed numbers.
const REVISION_END: u64 = 1 << 62;

fn shard_of<D>(env: &Env<'_, D>, request: &StrongRequest) -> Result<ShardId, RequestError> {
    let count = env.layout.shards.len() as u64;
    let of_lease = |LeaseId(id)| id.checked_rem(count).map(|shard| ShardId(shard as u32));
    let shard = match request {
        StrongRequest::Get { key, .. } => env.layout.shard_of(key),
        StrongRequest::Write { operations, .. } => {
            common(operations.iter().map(|one| env.layout.shard_of(&one.key)))?
        }
        StrongRequest::Transact { .. } if count == 1 => Some(ShardId(0)),
        StrongRequest::Transact { transaction, .. } => {
            let of_range = |keys: KeyRange| {
                let prefix = keys.prefix();
                env.layout
                    .shard_of(&prefix)
                    .filter(|_| keys.only_key().is_some() || tag(&prefix).is_some())
            };
            let shards = transaction.ranges().map(|(keys, ..)| of_range(keys));
            Some(
                common(shards.chain(transaction.leases().map(of_lease)))?
                    .ok_or(Invalid::SeveralShards)?,
            )
        }
        StrongRequest::Lease { id, .. } => of_lease(*id),
        StrongRequest::Scan { shard, .. }
        | StrongRequest::Range { shard, .. }
        | StrongRequest::Watch { shard, .. }
        | StrongRequest::OpenSession { shard }
        | StrongRequest::Leases { shard, .. }
        | StrongRequest::Compact { shard, .. }
        | StrongRequest::Advance { shard, .. }
        | StrongRequest::MoveLeader { shard, .. }
        | StrongRequest::Pin { shard, .. }
        | StrongRequest::Leader { shard } => Some(*shard),
    };
    shard
        .filter(|shard| u64::from(shard.0) < count)
        .ok_or_else(|| Invalid::UnknownShard { shards: count }.into())
}

/// The shard that all parts of a request have in common. A request without parts goes to the first one.
fn common(mut shards: impl Iterator<Item = Option<ShardId>>) -> Result<Option<ShardId>, Invalid> {
    let first = shards.next().unwrap_or(Some(ShardId(0)));
    if shards.all(|shard| shard == first) { Ok(first) } else { Err(Invalid::SeveralShards) }
}

/// Rejects a request that is invalid whatever the shard contains.
fn check<D>(env: &Env<'_, D>, request: &StrongRequest) -> Result<(), RequestError> {
    match request {
        StrongRequest::Get { key, .. } => check_key(key),
        StrongRequest::Write { operations, session } => {
            if !(1..=OPERATIONS_MAX).contains(&operations.len()) {
                return Err(Invalid::BatchLength {
                    operations: operations.len() as u64,
                    max: OPERATIONS_MAX as u64,
                }
                .into());
            }
            check_session(env, session.as_ref())?;
            check_operations(env, operations)
        }
        StrongRequest::Transact { transaction, session, .. } => {
            check_session(env, session.as_ref())?;
            check_transaction(env, transaction)
        }
        StrongRequest::Lease { id, action: LeaseAction::Grant(ttl), .. }
            if id.0 == 0 || ttl.0 == 0 || LEASE_TTL_MAX < *ttl =>
        {
            Err(Invalid::Lease.into())
        }
        StrongRequest::Advance { revision, .. } if REVISION_END <= revision.0 => {
            Err(Invalid::Revision.into())
        }
        StrongRequest::Scan { limit, .. } if (1..=PAGE_MAX).contains(limit) => Ok(()),
        StrongRequest::Watch { limit, .. } if *limit <= PAGE_MAX => Ok(()),
        StrongRequest::Scan { limit, .. } | StrongRequest::Watch { limit, .. } => {
            Err(Invalid::PageLimit { limit: *limit, max: PAGE_MAX }.into())
        }
        _ => Ok(()),
    }
}

fn check_session<D>(env: &Env<'_, D>, session: Option<&SessionSeq>) -> Result<(), RequestError> {
    match session {
        Some(name) if name.session.0.len() != env.layout.shards.len() => {
            Err(Conflict::ForeignSession.into())
        }
        _ => Ok(()),
    }
}

fn check_transaction<D>(env: &Env<'_, D>, transaction: &Transaction) -> Result<(), RequestError> {
    transaction.check_shape()?;
    for step in &transaction.0 {
        if let Step::Put { key, value, lifetime, .. } = step {
            let ttl = if let Lifetime::Ttl(ttl) = lifetime { Some(*ttl) } else { None };
            check_key(key)?;
            check_value(env, value.as_deref().unwrap_or_default(), ttl)?;
        }
    }
    check_total(env, transaction.bytes())
}

fn check_value<D>(env: &Env<'_, D>, value: &[u8], ttl: Option<Micros>) -> Result<(), RequestError> {
    let max = env.settings.get(Setting::ValueBytesMax);
    if ttl.is_some_and(|ttl| ttl.0 == 0 || TTL_MAX < ttl) {
        return Err(Invalid::Ttl.into());
    }
    if max < value.len() as u64 {
        return Err(Invalid::ValueSize { bytes: value.len() as u64, max }.into());
    }
    Ok(())
}

fn check_total<D>(env: &Env<'_, D>, bytes: u64) -> Result<(), RequestError> {
    let max = env.settings.get(Setting::ValueBytesMax) + BATCH_EXTRA;
    if max < bytes { Err(Invalid::BatchSize { bytes, max }.into()) } else { Ok(()) }
}

fn check_operations<D>(
    env: &Env<'_, D>,
    operations: &[WriteOperation],
) -> Result<(), RequestError> {
    let mut bytes = 0_u64;
    for operation in operations {
        check_key(&operation.key)?;
        bytes += operation.key.len() as u64;
        let Action::Put { value, ttl } = &operation.action else { continue };
        bytes += value.len() as u64;
        check_value(env, value, *ttl)?;
    }
    check_total(env, bytes)?;
    let mut keys: Vec<_> = operations.iter().map(|operation| &operation.key).collect();
    crate::collections::sort(&mut keys);
    if let Some([key, _]) =
        keys.windows(2).find(|pair| matches!(pair, [one, other] if one == other))
    {
        let last = operations.iter().rposition(|operation| operation.key == *key);
        return Err(Invalid::RepeatedKey { operation: last.unwrap_or_default() as u64 }.into());
    }
    Ok(())
}

/// How many bytes a batch may have beyond one value of the maximum size, mainly for its keys.
const BATCH_EXTRA: u64 = 64 << 10;

fn check_key(key: &[u8]) -> Result<(), RequestError> {
    if KEY_BYTES.contains(&key.len()) {
        return Ok(());
    }
    Err(Invalid::KeySize { bytes: key.len() as u64, max: *KEY_BYTES.end() as u64 }.into())
}
