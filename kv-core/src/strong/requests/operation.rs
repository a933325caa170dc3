//! An open read or write: where it came from, when it times out, and what it waits for.
//!
//! An [`Operation`] may need several *attempts*, on this node or on others, for example while the leader changes. An
//! attempt is *in doubt* if it may have taken effect although no answer says so. The methods here tell the rest of the
//! node which replica an operation needs, whether it may be repeated after such an attempt, and whether an error is
//! certain enough to be the client's answer.
//!
//! `change_of` turns a write into the change that enters the shard's log.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::deleting::Deleting;
use super::validation;
use crate::model::error::{Conflict, Invalid, RequestError, Unavailable, Unknown};
use crate::model::id::{NodeId, ShardId};
use crate::model::message::CorrelationId;
use crate::model::release::ClusterVersion;
use crate::model::request::strong::{
    Action, Freshness, LeaseAction, SessionOwner, SessionSeq, StrongRequest, WriteOperation,
};
use crate::model::request::{ReplyLimit, Request};
use crate::model::time::{Micros, Mono};
use crate::primitives::injected_bugs::{Bug, is_injected};
use crate::requests::{OpenRequest, Origin, UnappliedWrite, rules};
use crate::storage::Waits;
use crate::strong::Env;
use crate::strong::command::{Change, WriteId};

/// A reply counts as large from this size on.
const LARGE_REPLY_BYTES: u32 = 8 << 10;

/// An open read or write.
#[derive(Clone, Debug)]
pub(super) struct Operation {
    pub(super) origin: Origin,
    pub(super) request: StrongRequest,
    pub(super) shard: ShardId,
    pub(super) timeout: Micros,
    pub(super) deadline: Mono,
    /// The size of the write, with keys and values.
    pub(super) bytes: u64,
    /// The most bytes that the reply may have. The shell has reserved that much memory for it.
    pub(super) reply_limit: ReplyLimit,
    pub(super) phase: Phase,
    /// How many attempts have failed.
    pub(super) tries: u32,
    /// The ids of the earlier attempts whose answers are overdue. A late answer is as good as any other.
    pub(super) overdue: Vec<CorrelationId>,
    /// The node that another replica has named as the leader, when it last turned an attempt away.
    pub(super) hint: Option<NodeId>,
    /// How many earlier attempts have an unknown outcome.
    pub(super) attempts_in_doubt: u32,
    /// When the read began, if it is a [`Probe`].
    pub(super) probe_began: Option<Mono>,
    /// Set while the operation asks how many keys a large delete has removed. The delete itself has taken effect, and
    /// this field keeps its answer, which lacks only those counts.
    pub(super) deleting: Option<Box<Deleting>>,
    /// Which disk read the operation waits for, and how it has waited so far.
    pub(super) waits: Waits,
}

impl OpenRequest for Box<Operation> {
    fn origin(&self) -> Origin {
        self.origin
    }

    fn origin_mut(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn is_unwritten(&self) -> bool {
        self.has_effect() && !self.may_take_effect()
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }

    fn bytes(&self) -> u64 {
        self.bytes
    }
}

/// How far an operation has come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Phase {
    /// No node could carry out the operation. It is tried again after a pause.
    Pausing { until: Mono },
    /// The operation waits at the replica on this node. Nothing has happened yet.
    Here,
    /// The operation's entry is in this node's log, and waits to be committed.
    InLog,
    /// Another node got the operation under the id `attempt`. Without an answer by `retry_at`, the attempt is overdue,
    /// and another one begins. Only an operation that can be repeated has a `retry_at`.
    Forwarded { to: NodeId, attempt: CorrelationId, retry_at: Option<Mono> },
}

/// A read that this node makes for its watches, only to find out which replica is [up to date](super::watch_sources).
#[derive(Clone, Copy, Debug)]
pub(super) struct Probe {
    pub(super) shard: ShardId,
    pub(super) began: Mono,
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
    KnownLeader,
}

impl Operation {
    /// Creates an operation for a request, or returns why the request is invalid.
    pub(super) fn new(
        env: &Env<'_>,
        origin: Origin,
        request: StrongRequest,
        timeout: Option<Micros>,
        reply_limit: ReplyLimit,
    ) -> Result<Self, RequestError> {
        validation::check(env, &request)?;
        let shard = validation::shard_of(env, &request)?;
        // The request may be forwarded to a node of an earlier release, which knows no owners.
        let request = match request {
            StrongRequest::OpenSessionFor { shard, .. }
                if env.layout.version < ClusterVersion::FAIR_SESSIONS =>
            {
                StrongRequest::OpenSession { shard }
            }
            request => request,
        };
        let bytes = bytes_of(&request);
        let timeout = rules::timeout(timeout, env.settings);

        Ok(Self {
            origin,
            request,
            shard,
            timeout,
            deadline: env.now.mono + timeout,
            bytes,
            reply_limit,
            phase: Phase::Here,
            tries: 0,
            overdue: Vec::new(),
            hint: None,
            attempts_in_doubt: 0,
            probe_began: None,
            deleting: None,
            waits: Waits::default(),
        })
    }

    /// The operation as an [`UnappliedWrite`]: the form, common to all keyspaces, of a write that was withdrawn before
    /// it had any effect.
    pub(super) fn as_write(&self) -> UnappliedWrite {
        let &Self { origin, deadline, reply_limit, .. } = self;
        let request = Request::Strong { request: self.request.clone(), timeout: None };
        UnappliedWrite { origin, request, deadline, reply_limit }
    }

    pub(super) fn probe(&self) -> Option<Probe> {
        self.probe_began.map(|began| Probe { shard: self.shard, began })
    }

    pub(super) fn forwarded_to(&self) -> Option<NodeId> {
        match self.phase {
            Phase::Forwarded { to, .. } => Some(to),
            Phase::Pausing { .. } | Phase::Here | Phase::InLog => None,
        }
    }

    pub(super) fn need(&self) -> Need {
        match &self.request {
            request if request.writes() => Need::Leader,
            StrongRequest::MoveLeader { .. } => Need::Leader,
            StrongRequest::Get { freshness: Freshness::Stale, .. }
            | StrongRequest::Scan { freshness: Freshness::Stale, .. }
            | StrongRequest::Range { freshness: Freshness::Stale, .. }
            | StrongRequest::Transact { freshness: Freshness::Stale, .. }
            | StrongRequest::Pin { freshness: Freshness::Stale, .. } => Need::Replica,
            StrongRequest::Leader { .. } => Need::KnownLeader,
            _ if is_injected(Bug::ReadUnconfirmed) && self.probe_began.is_none() => Need::Replica,
            _ => Need::Fresh,
        }
    }

    /// Whether the operation may be sent again if its outcome is unknown. That is so if a second copy does no harm, or
    /// if a session recognizes it.
    pub(super) fn is_repeatable(&self) -> bool {
        if !self.has_effect() {
            return true;
        }

        match &self.request {
            StrongRequest::Write { session, .. } | StrongRequest::Transact { session, .. } => {
                session.is_some()
            }
            StrongRequest::Lease { action, .. } => *action == LeaseAction::Renew,
            // Raising a shard to the same revision twice does no more than doing so once.
            StrongRequest::Advance { .. } => true,
            _ => false,
        }
    }

    /// Whether this error of one attempt is the answer, whatever becomes of the other attempts.
    ///
    /// For a write, that is rare. Suppose that a "put if absent" is applied, but its answer is lost. A later attempt
    /// may fail, but the client must not conclude that nothing was written.
    pub(super) fn is_final(&self, error: &RequestError) -> bool {
        match (&self.request, error) {
            // The lease is gone, so it no longer matters whether another attempt has renewed it.
            (StrongRequest::Lease { action: LeaseAction::Renew, .. }, error) => {
                matches!(error, RequestError::Conflict(Conflict::NoLease { .. }))
            }
            // The session has used this write's number for another request, so it refuses every attempt.
            (_, RequestError::Invalid(Invalid::ReusedSeq { .. })) => true,
            // No other attempt of a read can have changed anything.
            (_, error) => is_refusal(error) && !self.has_effect(),
        }
    }

    /// Whether this is a write whose outcome matters to the client. Opening a session does not count, because a session
    /// that nobody knows of is harmless.
    pub(super) fn has_effect(&self) -> bool {
        let opens_session = matches!(
            self.request,
            StrongRequest::OpenSession { .. } | StrongRequest::OpenSessionFor { .. }
        );
        self.request.writes() && !opens_session
    }

    /// Whether the operation may have changed something, or may still do so.
    pub(super) fn may_take_effect(&self) -> bool {
        let is_in_progress = matches!(self.phase, Phase::InLog | Phase::Forwarded { .. });
        let is_in_doubt = self.has_effect() && (self.attempts_in_doubt > 0 || is_in_progress);
        is_in_doubt || self.deleting.is_some()
    }

    /// Whether the shell has reserved more memory for the reply than small ones need. Such an operation waits longer
    /// for another node's answer. `ReplyLimit::ANY` is no reservation, and says nothing about the size.
    pub(super) fn expects_large_answer(&self) -> bool {
        (LARGE_REPLY_BYTES..ReplyLimit::ANY.0).contains(&self.reply_limit.0)
    }

    /// The error for a request that this node cannot finish because it is no longer a member.
    pub(super) fn removal_error(&self) -> RequestError {
        if self.may_take_effect() {
            return unknown_outcome();
        }
        Unavailable::Removed.into()
    }
}

/// Whether an attempt has changed nothing, and repeating it would not help.
pub(super) fn is_refusal(error: &RequestError) -> bool {
    matches!(
        error,
        RequestError::Invalid(_)
            | RequestError::Conflict(_)
            | RequestError::Denied(_)
            | RequestError::Unavailable(Unavailable::ReplyTooLarge { .. })
    )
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

/// The change that an operation makes to its shard. `None` if it only reads.
pub(super) fn change_of(env: &Env<'_>, operation: &Operation) -> Option<Change> {
    let Operation { request, shard, reply_limit, .. } = operation;
    // A client's session consists of one session in each shard. Pick the one in this shard.
    let id_of = |id: &SessionSeq| WriteId {
        session: id.session.0.get(shard.0 as usize).copied().unwrap_or_default(),
        seq: id.seq,
        acknowledged: id.acknowledged,
    };

    Some(match request.clone() {
        StrongRequest::Write { operations, session } => {
            Change::Write { operations, id: session.as_ref().map(id_of) }
        }
        StrongRequest::Transact { transaction, scope, session, .. } => Change::Transact {
            transaction,
            scope,
            reply_limit: *reply_limit,
            id: session.as_ref().map(id_of),
        },
        StrongRequest::OpenSession { .. } => Change::open_session(env, SessionOwner::UNKNOWN),
        StrongRequest::OpenSessionFor { owner, .. } => Change::open_session(env, owner),
        StrongRequest::Lease { id, action, scope } => Change::Lease { id, action, scope },
        StrongRequest::Compact { revision, .. } => Change::compact(env, revision),
        StrongRequest::Advance { revision, .. } => Change::Advance(revision),
        StrongRequest::Get { .. }
        | StrongRequest::Scan { .. }
        | StrongRequest::Range { .. }
        | StrongRequest::Watch { .. }
        | StrongRequest::ChangesOf { .. }
        | StrongRequest::Deletion { .. }
        | StrongRequest::Leases { .. }
        | StrongRequest::Leader { .. }
        | StrongRequest::Pin { .. }
        | StrongRequest::MoveLeader { .. } => return None,
    })
}
