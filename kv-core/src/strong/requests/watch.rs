//! An open watch: which changes it asks for, how far it has come, and where it waits.
//!
//! A watch waits at a replica of its shard, on this node or another one, until one of its keys changes or its time is
//! up. Each try at finding such a replica is an *attempt*. This file has only the data of one watch. The table in
//! `watches.rs` moves it from place to place.

use alloc::boxed::Box;
use alloc::vec::Vec;

use super::validation;
use crate::model::auth::KeyRange;
use crate::model::error::RequestError;
use crate::model::id::{NodeId, Revision, ShardId};
use crate::model::message::CorrelationId;
use crate::model::request::ReplyLimit;
use crate::model::request::strong::{StrongReply, StrongRequest};
use crate::model::time::{Micros, Mono};
use crate::requests::{OpenRequest, Origin, rules};
use crate::storage::Waits;
use crate::strong::Env;

/// A request for the next changes of some keys. A client that follows a stream sends one after another.
#[derive(Clone, Debug)]
pub(super) struct Watch {
    pub(super) origin: Origin,
    pub(super) shard: ShardId,
    pub(super) keys: KeyRange,
    /// Whether each change comes with the record that it has replaced.
    with_previous: bool,
    /// Whether the client wants to wait if there is no change yet.
    waits_for_change: bool,
    /// The revision up to which the watch has seen all changes. `None` if it only asks for the current revision.
    pub(super) seen_upto: Option<Revision>,
    /// The most changes in the answer.
    limit: u32,
    pub(super) deadline: Mono,
    /// The most bytes that the answer may have.
    pub(super) reply_limit: ReplyLimit,
    pub(super) place: Place,
    /// How many attempts have failed. The pause before the next one depends on this number.
    pub(super) tries: u32,
    /// The node to ask next, such as the one that a refusal has named. Without a hint, the table searches for one.
    pub(super) hint: Option<NodeId>,
    /// Which disk read the watch waits for, and how it has waited so far.
    pub(super) disk_waits: Waits,
}

/// Where a watch waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Place {
    /// The last attempt has failed, and the next one begins at `until`.
    Pausing { until: Mono },
    /// At the replica on this node.
    Here,
    /// At another node, which got the watch under the id `attempt`.
    Forwarded { to: NodeId, attempt: CorrelationId },
}

impl Watch {
    /// Creates a watch from a [`StrongRequest::Watch`], or returns why that is invalid.
    pub(super) fn new(
        env: &Env<'_>,
        origin: Origin,
        request: StrongRequest,
        timeout: Option<Micros>,
        reply_limit: ReplyLimit,
    ) -> Result<Self, RequestError> {
        validation::check(env, &request)?;
        let shard = validation::shard_of(env, &request)?;
        let StrongRequest::Watch { keys, previous, waits, after, limit, .. } = request else {
            unreachable!("other requests become operations");
        };

        Ok(Self {
            origin,
            shard,
            keys,
            with_previous: previous,
            waits_for_change: waits,
            seen_upto: after,
            limit,
            deadline: env.now.mono + rules::timeout(timeout, env.settings),
            reply_limit,
            place: Place::Here,
            tries: 0,
            hint: None,
            disk_waits: Waits::default(),
        })
    }

    /// The request for the changes that the watch has not seen yet.
    pub(super) fn request(&self) -> StrongRequest {
        StrongRequest::Watch {
            shard: self.shard,
            keys: self.keys.clone(),
            previous: self.with_previous,
            waits: self.waits_for_change,
            after: self.seen_upto,
            limit: self.limit,
        }
    }

    /// Whether a client of this node has sent the watch, and not another node.
    pub(super) fn is_from_client(&self) -> bool {
        matches!(self.origin, Origin::Client(_))
    }

    pub(super) fn forwarded_to(&self) -> Option<NodeId> {
        match self.place {
            Place::Forwarded { to, .. } => Some(to),
            Place::Pausing { .. } | Place::Here => None,
        }
    }

    /// Whether the watch asks for no changes, but only whether those after `seen_upto` are still kept. A stream begins
    /// with such a watch.
    pub(super) fn only_checks_revision(&self) -> bool {
        self.limit == 0
    }

    /// Whether the watch goes on waiting if there are no changes, instead of getting an empty answer.
    pub(super) fn may_wait(&self) -> bool {
        let asks_for_changes = self.seen_upto.is_some() && !self.only_checks_revision();
        self.waits_for_change && asks_for_changes
    }
}

impl OpenRequest for Box<Watch> {
    fn origin(&self) -> Origin {
        self.origin
    }

    fn origin_mut(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }
}

/// The reply that nothing has changed up to a revision. The client then asks again.
pub(super) fn no_changes(upto: Revision) -> StrongReply {
    StrongReply::Changes { changes: Vec::new(), upto }
}
