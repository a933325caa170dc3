//! Limits three kinds of calls on connections with HTTP/2, which may have thousands of calls (*streams*) open at once.
//!
//! Each type here is a guard that counts one call until it is dropped:
//!
//! - [`Lasting`]: a call that may never end, such as a watch. Once a connection has reached its
//!   [limit](crate::server::limits::Limits::streams_max), the client queues further calls without any error. So lasting
//!   calls are refused earlier, which leaves streams for short ones.
//! - [`Unstarted`]: a call that has not asked for a *slot* yet. A slot is a place among the open requests, and pays for
//!   the call's memory. Nothing pays for an unstarted call, so there may be only few.
//! - [`UnsentRefusal`]: the answer to a call that got no slot. Nothing pays for that either.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use super::{Connection, Connections};
use crate::server::limits::{Cause, Client, Permit};

/// How many refusals may wait for their client with a body, on one connection.
const REFUSALS_WITH_BODY: u64 = 4;

/// How many refusals may wait on one connection, with or without a body. With more, a client that does not read is soon
/// disconnected.
const REFUSALS_MAX: u64 = 100;

/// The most [`Unstarted`] requests. Each may have a small frame unread, and the HTTP library
/// [allows few of those](super::backlogs).
const UNSTARTED_MAX: u64 = 512;

/// A request that the HTTP library has taken in, and whose task has not run yet.
pub(super) struct Unstarted(Arc<Connections>);

/// A call that may stay open for any time.
pub(super) struct Lasting {
    connection: Arc<Connection>,
    /// The call's part of the lasting streams that its client may have.
    share: Option<Permit>,
}

/// An answer without a slot. Its connection counts as idle, so it may be closed to make room.
pub(super) struct UnsentRefusal(Arc<Connection>);

impl Unstarted {
    pub(super) fn on(connection: &Connection) -> Self {
        connection.all.unstarted_requests.fetch_add(1, Relaxed);
        Self(Arc::clone(&connection.all))
    }

    /// Whether other tasks should run before any connection takes in more streams.
    pub(super) fn are_many(all: &Connections) -> bool {
        all.limits.streams_max().min(UNSTARTED_MAX) < all.unstarted_requests.load(Relaxed)
    }
}

impl Lasting {
    /// Begins a lasting call; `None` if it would take one of the streams that are kept for short calls, on its
    /// connection or for its client.
    pub(super) fn on(connection: &Arc<Connection>, client: &Client) -> Option<Self> {
        let limits = &connection.all.limits;
        // If the call is refused, dropping `lasting` takes back the count.
        let earlier_count = connection.activity.lasting.fetch_add(1, Relaxed);
        let lasting = Self {
            connection: Arc::clone(connection),
            share: limits.try_take_lasting_stream(client),
        };

        let kept_for_short_calls = limits.streams_max() / 8;
        let connection_has_room = earlier_count < limits.streams_max() - kept_for_short_calls;
        if lasting.share.is_some() && connection_has_room {
            return Some(lasting);
        }
        limits.refusals.count(Cause::Requests, &connection.address);
        None
    }
}

impl UnsentRefusal {
    /// Counts a refusal on a connection. Also returns whether the refusal may have a body.
    pub(super) fn on(connection: &Arc<Connection>) -> (Self, bool) {
        let earlier_count = connection.activity.refusals.fetch_add(1, Relaxed);
        (Self(Arc::clone(connection)), earlier_count < REFUSALS_WITH_BODY)
    }

    /// Whether a connection has more refusals than it may leave unread.
    pub(super) fn are_many(connection: &Connection) -> bool {
        REFUSALS_MAX < connection.activity.refusals.load(Relaxed)
    }

    pub(super) fn connection(&self) -> &Connection {
        &self.0
    }
}

impl Drop for Unstarted {
    fn drop(&mut self) {
        self.0.unstarted_requests.fetch_sub(1, Relaxed);
    }
}

impl Drop for Lasting {
    fn drop(&mut self) {
        self.connection.activity.lasting.fetch_sub(1, Relaxed);
    }
}

impl Drop for UnsentRefusal {
    fn drop(&mut self) {
        self.0.activity.refusals.fetch_sub(1, Relaxed);
    }
}
