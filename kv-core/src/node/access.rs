//! Access: no request begins, and no answer to a read leaves, unless the caller's rights allow it at that moment.
//!
//! At both points, a request waits until the users are [certain enough](super::known_users) for it. A write is never
//! refused once it may have taken effect. But one that still waits in its keyspace is recalled when the users change
//! or come into doubt, and begins again here.
//!
//! Left out: which rights a request needs, and limits on the number of requests.

#[cfg(test)]
mod tests;

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::known_users::{DOUBT_MAX, KnownUsers, READ_AGAIN, Standing};
use crate::io::Output;
use crate::io::outbox::Outbox;
use crate::model::auth::{Auth, Caller};
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::RequestId;
use crate::model::request::admin::{AdminRequest, Certainty};
use crate::model::request::{Permissions, Reply, ReplyLimit, Request};
use crate::model::settings::{Setting, Settings};
use crate::model::time::{Micros, Mono, Now};
use crate::util::injected_bugs::{Bug, is_injected};

/// A request that has not begun.
#[derive(Clone, Debug)]
pub(super) struct Call {
    pub id: RequestId,
    pub caller: Caller,
    pub request: Box<Request>,
    pub reply_limit: ReplyLimit,
}

/// The requests whose rights are still to be checked, for the first time or again.
#[derive(Clone, Debug, Default)]
pub(super) struct Access {
    has_secret: bool,
    now: Now,
    users: Option<Arc<Auth>>,
    standing: Standing,
    /// Whether the checks of the open writes no longer hold.
    must_recall: bool,
    open: BTreeMap<RequestId, Open>,
    waiting: BTreeMap<RequestId, Waiting>,
    /// When those that wait are looked at again.
    review_at: Mono,
    /// The answers that have waited, and may leave.
    answers: VecDeque<Output>,
}

/// A request that has begun.
#[derive(Clone, Debug)]
enum Open {
    Read(Read),
    Other(Caller),
}

#[derive(Clone, Debug)]
struct Read {
    caller: Caller,
    /// Only that of a user is kept: without a token, either everything is allowed or nothing.
    request: Option<Box<Request>>,
}

#[derive(Clone, Debug)]
struct Waiting {
    what: Held,
    needs: Certainty,
    since: Mono,
    /// The last read of the metadata group that began before.
    after_read: u64,
}

#[derive(Clone, Debug)]
enum Held {
    Call(Call),
    Answer(Read, Box<Reply>),
}

impl Access {
    pub(super) fn new(has_secret: bool) -> Self {
        Self { has_secret, ..Self::default() }
    }

    /// Takes in the users of a new layout.
    pub(super) fn set_users(&mut self, users: &Arc<Auth>) {
        self.must_recall |= self.users.replace(Arc::clone(users)).as_ref() != Some(users);
    }

    /// Takes in how certain the users are. Returns whether the waiting writes must be [recalled](Self::take_back).
    pub(super) fn update(&mut self, now: Now, standing: Standing) -> bool {
        let before = core::mem::replace(&mut self.standing, standing);
        self.now = now;
        if before != standing {
            self.review_at = now.mono;
        }
        let is_lost = before.serves_keys() && !standing.serves_keys();
        (core::mem::take(&mut self.must_recall) || is_lost) && recalls()
    }

    /// Returns a call if it may begin now. Otherwise it is refused, or waits.
    pub(super) fn admit(
        &mut self,
        call: Call,
        known: &mut KnownUsers,
        out: &mut Outbox,
    ) -> Option<Call> {
        let is_check = matches!(*call.request, Request::Admin(AdminRequest::CheckUsers(_)));
        if call.caller == Caller::Node && !is_check {
            return Some(call);
        }
        let (needs, after_read) = (call.request.needs_users(), known.reads_begun());
        if self.is_certain(needs, after_read) {
            return self.begin(call, out);
        }
        // A caller without rights must not keep the metadata group busy.
        if self.standing.serves_keys() && !self.check(&call, out) {
            return None;
        }
        if needs == Certainty::Confirmed || self.waiting.is_empty() {
            known.hurry();
        }
        let (id, since) = (call.id, self.now.mono);
        self.waiting.insert(id, Waiting { what: Held::Call(call), needs, since, after_read });
        None
    }

    /// The requests that have begun, and whose answers are not checked, in ascending order.
    pub(super) fn open_writes(&self) -> Vec<RequestId> {
        let writes = self.open.iter().filter(|(_, open)| matches!(open, Open::Other(_)));
        writes.map(|(id, _)| *id).collect()
    }

    /// Takes back a write that its keyspace has given up without any effect.
    pub(super) fn take_back(&mut self, id: RequestId, request: Request, reply_limit: ReplyLimit) {
        let Some(Open::Other(caller)) = self.open.remove(&id) else { return };
        self.hold(id, Held::Call(Call { id, caller, request: Box::new(request), reply_limit }));
        self.review_at = self.now.mono;
    }

    /// Ends the waits that are over, and returns the calls that may begin.
    pub(super) fn review(&mut self, settings: &Settings, out: &mut Outbox) -> Vec<Call> {
        let (now, mut calls) = (self.now.mono, Vec::new());
        if self.waiting.is_empty() || now < self.review_at {
            return calls;
        }
        self.review_at = now + READ_AGAIN;
        let (patience, error) = self.patience(settings);
        for (id, waiting) in core::mem::take(&mut self.waiting) {
            if self.is_certain(waiting.needs, waiting.after_read) {
                match waiting.what {
                    Held::Call(call) => calls.extend(self.begin(call, out)),
                    Held::Answer(read, reply) => {
                        self.answers.push_back(self.answer(id, &read, *reply));
                    }
                }
            } else if now < waiting.since + patience {
                self.waiting.insert(id, waiting);
            } else {
                out.refuse(id, error.clone());
            }
        }
        calls
    }

    /// Returns the next output of the node. Answers to reads are checked on their way out.
    pub(super) fn poll(&mut self, out: &mut Outbox) -> Option<Output> {
        loop {
            let (id, result) = match out.poll() {
                Some(Output::Reply { id, result }) => (id, result),
                None => return self.answers.pop_front(),
                other => return other,
            };
            match (self.open.remove(&id).filter(|_| checks_answers()), result) {
                (Some(Open::Read(read)), Ok(reply)) if self.standing.serves_keys() => {
                    return Some(self.answer(id, &read, reply));
                }
                (Some(Open::Read(read)), Ok(reply)) => {
                    self.hold(id, Held::Answer(read, Box::new(reply)));
                }
                (_, result) => return Some(Output::Reply { id, result }),
            }
        }
    }

    pub(super) fn cancel(&mut self, id: RequestId) {
        self.open.remove(&id);
        self.waiting.remove(&id);
    }

    pub(super) fn on_halt(&mut self, reason: &str, out: &mut Outbox) {
        for id in core::mem::take(&mut self.waiting).into_keys() {
            out.refuse(id, Unavailable::Halted { reason: reason.into() });
        }
    }

    /// Whether anything waits for the users. Reads of the metadata group then wake the node regularly.
    pub(super) fn is_waiting(&self) -> bool {
        !self.waiting.is_empty()
    }

    pub(super) fn len(&self) -> usize {
        self.open.len() + self.waiting.len()
    }

    /// With a secret, even a layout without users must be confirmed: the cluster may have got its first ones since.
    fn is_certain(&self, needs: Certainty, after_read: u64) -> bool {
        let is_public =
            || !self.has_secret && self.users.as_ref().is_none_or(|it| it.users.is_empty());
        self.standing.is_current
            && match needs {
                Certainty::Current => true,
                Certainty::Recent => self.standing.is_recent,
                Certainty::Confirmed => after_read < self.standing.last_read || is_public(),
            }
    }

    /// For how long a request waits, and how it fails then.
    fn patience(&self, settings: &Settings) -> (Micros, RequestError) {
        // An election may have to end first.
        let election = 2 * settings.get(Setting::ElectionTimeoutMs);
        let read = Micros::from_millis(election + settings.get(Setting::RequestTimeoutMs));
        match self.standing.is_current {
            true => (read, Unavailable::UsersUnconfirmed.into()),
            false => (read.max(DOUBT_MAX), Unavailable::UsersOutdated.into()),
        }
    }

    fn begin(&mut self, call: Call, out: &mut Outbox) -> Option<Call> {
        if !self.check(&call, out) {
            return None;
        }
        let caller = call.caller.clone();
        let open = if call.request.reads_keys() {
            let request = matches!(caller, Caller::User(_)).then(|| call.request.clone());
            Open::Read(Read { caller, request })
        } else {
            Open::Other(caller)
        };
        self.open.insert(call.id, open);
        Some(call)
    }

    /// Returns whether the caller has the right, and refuses the call if not.
    fn check(&self, call: &Call, out: &mut Outbox) -> bool {
        let checked = self.permissions(&call.caller).check(&call.request);
        checked.map_err(|error| out.refuse(call.id, error)).is_ok()
    }

    fn answer(&self, id: RequestId, Read { caller, request }: &Read, reply: Reply) -> Output {
        let checked = self
            .permissions(caller)
            .check_rights(|rights| request.as_ref().is_some_and(|it| it.is_allowed_by(rights)));
        Output::Reply { id, result: checked.map(|()| reply) }
    }

    /// Lets a request for keys wait again.
    fn hold(&mut self, id: RequestId, what: Held) {
        let (needs, since) = (Certainty::Recent, self.now.mono);
        self.waiting.insert(id, Waiting { what, needs, since, after_read: 0 });
    }

    fn permissions<'a>(&self, caller: &'a Caller) -> Permissions<'a> {
        Permissions::new(caller, self.users.as_ref(), self.now.wall)
    }
}

fn recalls() -> bool {
    !is_injected(Bug::WaitingWriteNotRecalled)
}

fn checks_answers() -> bool {
    !is_injected(Bug::AnswerNotChecked)
}
