//! An open request: where it came from, when it times out, and what it waits for.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::Env;
use crate::collections::Set;
use crate::injected_bugs::{Bug, is_injected};
use crate::model::error::{Conflict, Invalid, RequestError, Unavailable, Unknown};
use crate::model::id::{NodeId, ShardId};
use crate::model::message::CorrelationId;
use crate::model::request::KEY_BYTES;
use crate::model::request::Room;
use crate::model::request::strong::{
    Action, Freshness, OPERATIONS_MAX, PAGE_MAX, StrongRequest, TTL_MAX, WriteOperation,
};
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
    /// The replicas that no longer keep the changes that a watch asks for.
    pub(super) tried_replicas: Set<NodeId>,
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
            tried_replicas: Set::new(),
        })
    }

    pub(super) fn need(&self) -> Need {
        match &self.request {
            StrongRequest::Write { .. } | StrongRequest::OpenSession { .. } => Need::Leader,
            StrongRequest::Get { freshness, .. } | StrongRequest::Scan { freshness, .. } => {
                match freshness {
                    Freshness::Linearizable => Need::Fresh,
                    Freshness::Stale => Need::Replica,
                }
            }
            StrongRequest::Watch { .. } => Need::Replica,
            StrongRequest::Leader { .. } => Need::Follower,
        }
    }

    /// Whether it may be sent again if its outcome is unknown.
    pub(super) fn is_repeatable(&self) -> bool {
        match &self.request {
            StrongRequest::Write { session, .. } => {
                session.is_some() || is_injected(Bug::WriteWithoutSessionRepeated)
            }
            _ => true,
        }
    }

    /// Whether it may have changed something, or may still do so.
    pub(super) fn may_take_effect(&self) -> bool {
        let is_in_progress = matches!(self.phase, Phase::InLog | Phase::Forwarded(..));
        matches!(self.request, StrongRequest::Write { .. }) && (self.in_doubt || is_in_progress)
    }

    /// Whether another node asked. That node tries others if this one cannot help.
    pub(super) fn is_from_peer(&self) -> bool {
        matches!(self.origin, Origin::Peer(..))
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
    let StrongRequest::Write { operations, .. } = request else { return 0 };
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

fn shard_of<D>(env: &Env<'_, D>, request: &StrongRequest) -> Result<ShardId, RequestError> {
    let shard = match request {
        StrongRequest::Get { key, .. } => env.layout.shard_of(key),
        StrongRequest::Write { operations, .. } => {
            let mut shards = operations.iter().map(|one| env.layout.shard_of(&one.key));
            let first = shards.next().flatten();
            if shards.any(|shard| shard != first) {
                return Err(Invalid::SeveralShards.into());
            }
            first
        }
        StrongRequest::Scan { shard, .. }
        | StrongRequest::Watch { shard, .. }
        | StrongRequest::OpenSession { shard }
        | StrongRequest::Leader { shard } => {
            Some(*shard).filter(|shard| (shard.0 as usize) < env.layout.shards.len())
        }
    };
    shard.ok_or_else(|| Invalid::UnknownShard { shards: env.layout.shards.len() as u64 }.into())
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
            let sessions = session.as_ref().map(|name| name.session.0.len());
            if sessions.is_some_and(|sessions| sessions != env.layout.shards.len()) {
                return Err(Conflict::ForeignSession.into());
            }
            check_operations(env, operations)
        }
        StrongRequest::Scan { limit, .. } if (1..=PAGE_MAX).contains(limit) => Ok(()),
        StrongRequest::Watch { limit, .. } if *limit <= PAGE_MAX => Ok(()),
        StrongRequest::Scan { limit, .. } | StrongRequest::Watch { limit, .. } => {
            Err(Invalid::PageLimit { limit: *limit, max: PAGE_MAX }.into())
        }
        StrongRequest::OpenSession { .. } | StrongRequest::Leader { .. } => Ok(()),
    }
}

fn check_operations<D>(
    env: &Env<'_, D>,
    operations: &[WriteOperation],
) -> Result<(), RequestError> {
    let max = env.settings.get(Setting::ValueBytesMax);
    let mut bytes = 0_u64;
    for operation in operations {
        check_key(&operation.key)?;
        bytes += operation.key.len() as u64;
        let Action::Put { value, ttl } = &operation.action else { continue };
        bytes += value.len() as u64;
        if ttl.is_some_and(|ttl| ttl.0 == 0 || TTL_MAX < ttl) {
            return Err(Invalid::Ttl.into());
        }
        if max < value.len() as u64 {
            return Err(Invalid::ValueSize { bytes: value.len() as u64, max }.into());
        }
    }
    if max + BATCH_EXTRA < bytes {
        return Err(Invalid::BatchSize { bytes, max: max + BATCH_EXTRA }.into());
    }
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
