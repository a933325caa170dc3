//! Keeps clients from being served by old users and roles. The node decides whether its own are current.
//!
//! A request can wait between the check of its rights and its turn, and between its turn and its answer. So it names
//! the users by which it was checked, and the driver returns it unless these are still current. The answer to a read
//! is checked in the same way.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use kv_core::model::auth::Auth;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::admin::{AdminRequest, Certainty};
use kv_core::model::request::{Reply, ReplyLimit, Request};
use kv_core::model::time::Mono;
use kv_core::node::Node;

use super::{Caller, Handle};
use crate::server::clock::SystemClock;

/// Until when the published users are current. It is a time, because a paused driver cannot say that it was paused.
pub(super) struct CurrentUntil {
    clock: SystemClock,
    micros: AtomicU64,
}

impl CurrentUntil {
    pub(super) fn new(clock: SystemClock) -> Self {
        Self { clock, micros: AtomicU64::new(0) }
    }

    /// Call it after the layout is published.
    pub(super) fn set(&self, until: Option<Mono>) {
        self.micros.store(until.map_or(0, |until| until.0), Ordering::Release);
    }

    fn holds(&self) -> bool {
        self.clock.mono().0 < self.micros.load(Ordering::Acquire)
    }
}

/// The users by which a request was checked.
#[derive(Clone)]
pub(super) enum CheckedBy {
    /// The node itself makes the request, and needs no rights.
    Nothing,
    /// Those of the layout, if there was one.
    Users(Option<Arc<Auth>>),
}

impl CheckedBy {
    /// Whether the check still holds for a node.
    pub(super) fn holds(&self, node: &Node, clock: &SystemClock) -> bool {
        let Self::Users(users) = self else { return true };
        node.users_current_until().is_some_and(|until| clock.mono() <= until)
            && node.layout().map(|layout| &layout.auth) == users.as_ref()
    }
}

impl Handle {
    /// Whether the published users are current.
    pub(crate) fn users_are_current(&self) -> bool {
        self.shared.current_until.holds()
    }

    /// Waits until the published users are as certain as this.
    pub(crate) async fn await_users(&self, certainty: Certainty) -> Result<(), RequestError> {
        if certainty == Certainty::Current && self.users_are_current() {
            return Ok(());
        }
        let (request, queue) = (AdminRequest::CheckUsers(certainty).into(), &self.shared.clients);
        // Boxed, so that the future of every other request stays small.
        Box::pin(self.ask(queue, (&request, &CheckedBy::Nothing), ReplyLimit::ANY)).await.map(drop)
    }

    /// Checks the caller's rights for a request, by the published users.
    pub(super) fn checked(&self, request: &Request) -> Result<CheckedBy, RequestError> {
        let checked_by = self.published_users();
        self.permissions().check(request).map(|()| checked_by)
    }

    /// Whether the node has returned a request, which must then be checked and sent again. If so, waits until the
    /// users are current.
    pub(super) async fn was_returned(
        &self,
        result: &Result<Reply, RequestError>,
    ) -> Result<bool, RequestError> {
        if !matches!(result, Err(RequestError::Unavailable(Unavailable::UsersOutdated))) {
            return Ok(false);
        }
        self.await_users(Certainty::Current).await.map(|()| true)
    }

    /// Checks a read again before its answer leaves, if the users may have changed.
    pub(super) async fn check_again(
        &self,
        request: &Request,
        checked_by: &CheckedBy,
    ) -> Result<(), RequestError> {
        let CheckedBy::Users(before) = checked_by else { return Ok(()) };
        self.await_users(Certainty::Current).await?;
        let is_same =
            self.shared.status.borrow().layout.as_ref().map(|it| &it.auth) == before.as_ref();
        if is_same { Ok(()) } else { self.permissions().check(request) }
    }

    fn published_users(&self) -> CheckedBy {
        if matches!(self.caller, Caller::Node) {
            return CheckedBy::Nothing;
        }
        let status = self.shared.status.borrow();
        CheckedBy::Users(status.layout.as_ref().map(|layout| Arc::clone(&layout.auth)))
    }
}
