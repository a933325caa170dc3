//! Access: no request begins, and no answer to a read leaves, unless the caller's rights allow it at that moment.
//!
//! `Requests` asks [`Access::check`] before a request begins, and passes all outputs through [`Access::poll`]. A write
//! is never refused once it may have taken effect.
//!
//! The node checks rights by its own copy of the users, which may be out of date. So at both points, a request waits
//! until that copy is [certain enough](super::known_users) for it:
//!
//! - *current*: no reachable member has a later version of the users. Every request needs this much.
//! - *recent*: in addition, the node has lately checked its copy by a read of the metadata group, the Raft group that
//!   stores the users. Reading and writing keys needs this.
//! - *confirmed*: such a read began after the request arrived. Tokens and changes of the cluster need this.
//!
//! Elsewhere in this file, a *read* is a client's request that reads keys. `Work` is what can wait for the users: among
//! other things a client's request (`Work::Call`), and the answer to a read (`Work::Answer`).
//!
//! Left out: which rights a request needs.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::sync::Arc;

use super::known_users::{DOUBT_MAX, UsersStatus};
use super::work::{ClientCall, ConfirmedBy, Work};
use crate::io::Output;
use crate::io::outbox::Outbox;
use crate::model::auth::{Auth, Caller};
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::RequestId;
use crate::model::request::admin::{AdminRequest, Certainty};
use crate::model::request::permission::Lack;
use crate::model::request::{Permissions, Reply, Request};
use crate::model::settings::{Setting, Settings};
use crate::model::time::{Micros, Mono, Now};

/// The users by which rights are checked, and the callers of the requests that have begun.
#[derive(Clone, Debug, Default)]
pub(super) struct Access {
    /// Whether the nodes authenticate each other with a cluster secret.
    has_secret: bool,
    now: Now,
    users: Option<Arc<Auth>>,
    users_status: UsersStatus,
    open: BTreeMap<RequestId, Open>,

    /// The answers that have waited for the users, and may now leave.
    answers: VecDeque<Output>,
}

/// The result of checking a caller's rights.
#[derive(PartialEq, Eq)]
pub(super) enum Rights {
    Granted,
    /// This node's users may be out of date, so the work must wait.
    Uncertain,
    Denied(RequestError),
}

/// A request that has begun, and has not been answered.
#[derive(Clone, Debug)]
enum Open {
    Read(Read),
    /// A request that reads no keys, such as a write. Its answer is not checked again.
    Other(Caller),
}

/// What it takes to check the rights for a read again.
#[derive(Clone, Debug)]
pub(crate) struct Read {
    caller: Caller,

    /// A copy of the request, if the caller is a user, whose rights depend on the keys. Any other caller may do either
    /// everything or nothing, so no copy is needed.
    request: Option<Box<Request>>,
}

impl Open {
    fn of(call: &ClientCall) -> Self {
        let caller = call.caller.clone();
        if !call.request.reads_keys() {
            return Self::Other(caller);
        }

        let request = match caller {
            Caller::User(_) => Some(call.request.clone()),
            _ => None,
        };
        Self::Read(Read { caller, request })
    }
}

impl Access {
    pub(super) fn new(has_secret: bool) -> Self {
        Self { has_secret, ..Self::default() }
    }

    /// Replaces the users. Returns whether they differ from the previous ones.
    pub(super) fn set_users(&mut self, users: &Arc<Auth>) -> bool {
        let previous = self.users.replace(Arc::clone(users));
        previous.as_ref() != Some(users)
    }

    /// Stores the time and how certain the users now are. Returns the previous status.
    pub(super) fn update(&mut self, now: Now, users_status: UsersStatus) -> UsersStatus {
        self.now = now;
        core::mem::replace(&mut self.users_status, users_status)
    }

    /// Checks whether the caller of some work has the right to it.
    pub(super) fn check(&self, work: &Work, confirmed_by: ConfirmedBy) -> Rights {
        let call = match work {
            Work::Call(call) if needs_rights_check(call) => call,
            // The answer to a read that was held back. Its rights are checked when it leaves.
            Work::Answer(..) if !self.users_status.serves_keys() => return Rights::Uncertain,
            _ => return Rights::Granted,
        };

        let is_certain = self.is_certain(call.request.needs_users(), confirmed_by);
        // A refusal needs only recent users, not confirmed ones. So a request that waits for the users to be confirmed
        // is checked already now. Otherwise, a caller without rights could keep the metadata group busy with reads.
        let may_refuse = is_certain || self.users_status.serves_keys();
        if may_refuse && let Err(error) = self.permissions(&call.caller).check(&call.request) {
            return Rights::Denied(error);
        }
        if is_certain { Rights::Granted } else { Rights::Uncertain }
    }

    /// Remembers the caller of work that is allowed, and returns the work. If the work is the answer to a read, it is
    /// queued for the next poll instead, and this returns `None`.
    pub(super) fn begin(&mut self, work: Work) -> Option<Work> {
        match work {
            Work::Answer(id, read, reply) => {
                self.answers.push_back(self.answer(id, &read, *reply));
                None
            }
            Work::Call(ref call) if needs_rights_check(call) => {
                self.open.insert(call.id, Open::of(call));
                Some(work)
            }
            _ => Some(work),
        }
    }

    /// The requests that have begun and read no keys, with their callers. `Requests` checks their rights again, and
    /// takes back the writes that fail the check and have had no effect yet.
    pub(super) fn open_writes(&self) -> impl Iterator<Item = (RequestId, &Caller)> {
        self.open.iter().filter_map(|(id, open)| match open {
            Open::Other(caller) => Some((*id, caller)),
            Open::Read(_) => None,
        })
    }

    /// Returns the next output that may leave.
    ///
    /// An answer that must wait for the users goes to `hold`, with the current time. It returns through `begin`.
    pub(super) fn poll(
        &mut self,
        out: &mut Outbox,
        mut hold: impl FnMut(Mono, Work),
    ) -> Option<Output> {
        loop {
            let (id, result) = match out.poll() {
                Some(Output::Reply { id, result }) => (id, result),
                None => return self.answers.pop_front(),
                other => return other,
            };

            // Only the results of reads are checked again.
            let (read, reply) = match (self.open.remove(&id), result) {
                (Some(Open::Read(read)), Ok(reply)) => (read, reply),
                (_, result) => return Some(Output::Reply { id, result }),
            };
            if self.users_status.serves_keys() {
                return Some(self.answer(id, &read, reply));
            }
            hold(self.now.mono, Work::Answer(id, read, Box::new(reply)));
        }
    }

    /// Drops the record of a request that has begun.
    pub(super) fn forget(&mut self, id: RequestId) {
        self.open.remove(&id);
    }

    /// The number of requests that have begun, and have not been answered.
    pub(super) fn len(&self) -> usize {
        self.open.len()
    }

    /// Whether the users are as certain as a request `needs` them to be.
    fn is_certain(&self, needs: Certainty, confirmed_by: ConfirmedBy) -> bool {
        if !self.users_status.is_current {
            return false;
        }
        match needs {
            Certainty::Current => true,
            Certainty::Recent => self.users_status.is_recent,
            Certainty::Confirmed => {
                confirmed_by.is_met(self.users_status.last_confirmation) || self.is_public()
            }
        }
    }

    /// Whether the cluster has neither a secret nor users. With a secret, even a layout without users must be
    /// confirmed: the cluster may have got its first ones since.
    fn is_public(&self) -> bool {
        !self.has_secret && self.users.as_ref().is_none_or(|auth| auth.users.is_empty())
    }

    /// For how long a request waits for the users, and how it fails after that.
    pub(super) fn wait_limit(&self, settings: &Settings) -> (Micros, RequestError) {
        // A read of the metadata group may have to wait for an election first.
        let election_ms = 2 * settings.get(Setting::ElectionTimeoutMs);
        let read_time = Micros::from_millis(election_ms + settings.get(Setting::RequestTimeoutMs));

        if self.users_status.is_current {
            (read_time, Unavailable::UsersUnconfirmed.into())
        } else {
            // The node doubts that it has the latest layout, which carries the users. The request waits at least for as
            // long as that doubt can last.
            (read_time.max(DOUBT_MAX), Unavailable::UsersOutdated.into())
        }
    }

    /// The answer to a read: its reply if the caller still has the right to it, and otherwise an error.
    fn answer(&self, id: RequestId, read: &Read, reply: Reply) -> Output {
        let checked = self.permissions(&read.caller).check_rights(|rights| match &read.request {
            Some(request) => request.check_rights(rights),
            // The caller is no user. One who may do everything passes without this closure, so this one may do nothing.
            None => Err(Lack::Role),
        });
        Output::Reply { id, result: checked.map(|()| reply) }
    }

    fn permissions<'a>(&self, caller: &'a Caller) -> Permissions<'a> {
        Permissions::new(caller, self.users.as_ref(), self.now.wall)
    }
}

/// Whether a request goes through the checks.
///
/// The shell's own requests, from `Caller::Node`, skip them. The exception is `CheckUsers`, whose purpose is to wait
/// until the users are certain enough.
fn needs_rights_check(call: &ClientCall) -> bool {
    call.caller != Caller::Node
        || matches!(*call.request, Request::Admin(AdminRequest::CheckUsers(_)))
}
