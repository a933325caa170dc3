//! How a task waits in a queue of the core's [`admission`](kv_core::shell::admission), for example for memory.
//!
//! The core cannot block. It grants a request, refuses it, or queues it with a value that the caller supplies. Here,
//! that value is the sender of a channel. Whoever later frees the resource gets the sender back from the core, and
//! sends the grant through it.

use std::sync::LazyLock;

use kv_core::model::time::{Micros, Mono};
use kv_core::shell::admission::Decision;
use tokio::sync::oneshot::{self, Receiver, Sender};
use tokio::time::timeout;

use crate::server::clock::{SystemClock, duration};

/// The time for all limits of the process. They have their own clock, because a proxy runs no node.
pub(crate) fn now() -> Mono {
    static CLOCK: LazyLock<SystemClock> = LazyLock::new(SystemClock::new);
    CLOCK.mono()
}

/// A request that may have to wait for a grant. If it is dropped while it waits, it closes its channel, and then calls
/// `withdraw` to leave the queue.
pub(super) struct Waiting<Grant, Withdraw: Fn()> {
    /// Receives the grant; `None` unless the request is queued.
    granted: Option<Receiver<Grant>>,
    withdraw: Withdraw,
}

impl<Grant, Withdraw: Fn()> Waiting<Grant, Withdraw> {
    pub(super) fn new(withdraw: Withdraw) -> Self {
        Self { granted: None, withdraw }
    }

    /// Begins to wait. The returned sender stands for the request in its queue.
    pub(super) fn begin(&mut self) -> Sender<Grant> {
        let (sender, granted) = oneshot::channel();
        self.granted = Some(granted);
        sender
    }

    /// Returns the grant, at once or within `wait`; `None` if the request was refused or has waited in vain.
    pub(super) async fn end(mut self, decision: Decision<Grant>, wait: Micros) -> Option<Grant> {
        if let Decision::Granted(value) = decision {
            return Some(value);
        }

        // A refused request has no receiver.
        let granted = self.granted.as_mut()?;
        // The wait is boxed, so that the future of every other request stays small.
        let received = Box::pin(timeout(duration(wait), granted)).await.ok()?;
        self.granted = None;
        received.ok()
    }
}

impl<Grant, Withdraw: Fn()> Drop for Waiting<Grant, Withdraw> {
    fn drop(&mut self) {
        if let Some(granted) = self.granted.take() {
            // The channel is closed first, because `withdraw` recognizes the request by its closed channel.
            drop(granted);
            (self.withdraw)();
        }
    }
}
