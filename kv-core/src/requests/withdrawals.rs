//! *Withdraws* writes that have had no effect yet: takes them back from wherever they wait.
//!
//! A write may wait long after its rights were checked, for example for a quorum. If its client leaves meanwhile, it is
//! dropped. If the users change, or may have changed, the write is marked as *wanted* back.
//! [`Withdrawals::take_back_wanted`] then checks its rights again, and takes it back unless they certainly hold. A
//! write that was taken back goes through the checks of `Requests` like a new request.
//!
//! A write that waits in a keyspace of this node comes back at once. For a forwarded one, this node *asks back*, and
//! the other member *gives back* the write by answering it with `Busy`:
//!
//! ```text
//! node of the client ── Forward ──▶ other member: the write waits, for a quorum or for the disk
//!                    ── Withdraw ─▶ drops it, unless it has begun meanwhile
//!                    ◀─ Busy ──────
//! ```
//!
//! Only the answer to the write says what became of it, so a withdrawal that is lost or late changes no outcome.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::vec::Vec;

use super::work::{ClientCall, ConfirmedBy, Pending, Work};
use super::{Origin, Whose, forwarding};
use crate::io::outbox::Outbox;
use crate::model::Keyspace;
use crate::model::auth::Caller;
use crate::model::error::RequestError;
use crate::model::id::{LogPosition, NodeId, PartitionId, RequestId};
use crate::model::message::{CorrelationId, Message};
use crate::model::request::{Reply, ReplyLimit, Request};
use crate::model::time::{Micros, Mono};

/// After how long a member is asked again for a write that it has not answered.
const ASK_INTERVAL: Micros = Micros::from_millis(250);

/// The keyspaces, as far as [`Requests`](super::Requests) knows them.
pub(crate) trait Withdraw {
    /// Removes and returns the writes that `whose` selects, if they wait on this node and have had no effect yet.
    fn withdraw(&mut self, whose: Whose) -> Vec<UnappliedWrite>;

    /// The write of a client, if it has had no effect on this node. If it was forwarded, the second part says where to.
    /// Otherwise it waits here.
    fn find_write(&self, id: RequestId) -> Option<(UnappliedWrite, Option<Forward>)>;
}

/// A write that has had no effect on this node, in the form in which it can begin again.
pub(crate) struct UnappliedWrite {
    pub origin: Origin,
    pub request: Request,
    pub deadline: Mono,
    pub reply_limit: ReplyLimit,
}

/// Where a write was forwarded to, and under which id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Forward {
    pub to: NodeId,
    pub correlation: CorrelationId,

    /// The partition that the message was about. Messages about one partition keep their order, so a withdrawal that
    /// names it too cannot overtake the write.
    pub about: Option<PartitionId>,
}

/// The writes of this node's clients whose rights must be checked again, until they come back or are answered.
#[derive(Clone, Debug, Default)]
pub(super) struct Withdrawals {
    wanted: BTreeMap<RequestId, Wanted>,
}

#[derive(Clone, Debug)]
struct Wanted {
    caller: Caller,

    /// The latest attempt to get the write back from another member.
    asked: Option<Asked>,
}

#[derive(Clone, Debug)]
struct Asked {
    at: Mono,
    forward: Forward,

    /// A copy of the write, which begins again if the member gives the original back.
    write: Pending,
}

impl Withdrawals {
    /// Records that the write of a client must be checked again.
    pub(super) fn mark_as_wanted(&mut self, id: RequestId, caller: &Caller) {
        self.wanted.entry(id).or_insert_with(|| Wanted { caller: caller.clone(), asked: None });
    }

    /// Returns the wanted writes that wait on this node, and asks for those that wait on others. A write for which
    /// `is_allowed` holds stays where it is.
    pub(super) fn take_back_wanted(
        &mut self,
        now: Mono,
        is_allowed: impl Fn(&Work) -> bool,
        keyspaces: &mut dyn Withdraw,
        out: &mut Outbox,
    ) -> Vec<(RequestId, Pending)> {
        let mut returned = Vec::new();

        // The closure returns whether the write is still wanted.
        self.wanted.retain(|&id, wanted| {
            // A write that is being carried out cannot be taken back now. It stays wanted, because carrying it out may
            // fail without an effect, and the write then waits again.
            let Some((write, forward)) = keyspaces.find_write(id) else { return true };
            let keyspace = write.keyspace();
            let write = write.into_pending(id, &wanted.caller);

            // An allowed write is no longer wanted, unless another member was already asked to give it back. That
            // member may still answer `Busy`, and `on_reply` then needs this entry to begin the write again.
            if is_allowed(&write.work) {
                return wanted.asked.is_some();
            }

            let Some(forward) = forward else {
                // The write waits on this node. `write` is a copy of it, so the original is dropped.
                keyspaces.withdraw(Whose::Client(id));
                returned.push((id, write));
                return false;
            };

            let was_just_asked =
                |asked: &Asked| asked.forward == forward && now < asked.at + ASK_INTERVAL;
            if !wanted.asked.as_ref().is_some_and(was_just_asked) {
                ask_back(keyspace, forward, out);
                wanted.asked = Some(Asked { at: now, forward, write });
            }
            true
        });
        returned
    }

    /// Looks at the answer to any request. If the answer means that another member has given a wanted write back,
    /// returns that write.
    pub(super) fn on_reply(
        &mut self,
        id: RequestId,
        result: &Result<Reply, RequestError>,
    ) -> Option<Pending> {
        let wanted = self.wanted.remove(&id)?;
        match (wanted.asked, result) {
            (Some(asked), Err(RequestError::Busy)) => Some(asked.write),
            _ => None,
        }
    }

    /// Drops the write of a client that has left, whether it waits here or on another member.
    pub(super) fn cancel(&mut self, id: RequestId, keyspaces: &mut dyn Withdraw, out: &mut Outbox) {
        self.wanted.remove(&id);
        // The first call drops a write that waits here. A forwarded write remains, and the second call finds it.
        keyspaces.withdraw(Whose::Client(id));
        if let Some((write, Some(forward))) = keyspaces.find_write(id) {
            ask_back(write.keyspace(), forward, out);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.wanted.len()
    }
}

impl UnappliedWrite {
    fn keyspace(&self) -> Keyspace {
        match self.request {
            Request::Eventual(_) => Keyspace::Eventual,
            Request::Causal { .. } => Keyspace::Causal,
            Request::Strong { .. } => Keyspace::Strong,
            Request::Admin(_) | Request::Export(_) => unreachable!("these are for no keyspace"),
        }
    }

    /// Tells the member that has forwarded the write that it was dropped without any effect.
    pub(super) fn give_back(&self, out: &mut Outbox) {
        let Origin::Peer(from, id) = self.origin else { unreachable!("a member has forwarded it") };
        forwarding::refuse(out, self.keyspace(), from, id, RequestError::Busy);
    }

    /// Turns the write into a new request of its client, with the old deadline.
    fn into_pending(self, id: RequestId, caller: &Caller) -> Pending {
        let Self { request, deadline, reply_limit, .. } = self;
        let call =
            ClientCall { id, caller: caller.clone(), request: Box::new(request), reply_limit };
        Pending { deadline: Some(deadline), ..Pending::new(Work::Call(call), ConfirmedBy::AnyRead) }
    }
}

fn ask_back(keyspace: Keyspace, forward: Forward, out: &mut Outbox) {
    let Forward { to, correlation, about } = forward;
    out.send(to, about, LogPosition::START, Message::Withdraw { keyspace, correlation });
}
