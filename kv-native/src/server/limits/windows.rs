//! The [`Admission`] of a node, which tasks share and wait for.
//!
//! A *window* limits how many requests of one kind the node works on at a time. The core decides who gets a place in
//! it. This file adds the lock, wakes the waiting tasks, and frees a place when its request ends.
//!
//! A [`Gate`] names a window, and a [`Ticket`] describes a request that wants to enter. A window also learns how large
//! its replies are, so that the next request can reserve enough memory at its first attempt.

use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::{Arc, Mutex};

use kv_core::model::request::ReplyLimit;
use kv_core::model::time::Micros;
use kv_core::shell::admission::{Admission, Client, Gate, Place, Ticket};
use tokio::sync::oneshot::Sender;

use super::waiting::{Waiting, now};
use crate::server::mutex::lock;

/// The windows of one node.
#[derive(Default)]
pub(crate) struct Windows {
    admission: Mutex<Admission<Sender<Admitted>>>,
    /// Whether [`Self::guess`] has ever had a result. Until then, a request takes the lock only to enter and to leave.
    has_guessed: AtomicBool,
}

/// A place in a window. Dropping this gives it up.
pub(crate) struct Admitted {
    windows: Arc<Windows>,
    place: Place,
    /// The size of the reply, once the request has succeeded.
    reply_bytes: Option<u64>,
}

impl Windows {
    /// The size that the next reply in this window probably has; `None` if the smallest reservation will do.
    pub(crate) fn guess(&self, gate: Gate) -> Option<ReplyLimit> {
        if !self.has_guessed.load(Relaxed) {
            return None;
        }
        lock(&self.admission).guess(gate)
    }

    /// Waits for a place; `None` if the request is refused.
    pub(crate) async fn enter(
        self: &Arc<Self>,
        client: &Client,
        ticket: Ticket,
    ) -> Option<Admitted> {
        // The closure runs if the request gives up waiting. Its channel is closed by then, which is how `withdraw`
        // finds it in the queue. Removing it may let others in.
        let mut waiting = Waiting::new(|| {
            let admitted =
                lock(&self.admission).withdraw(ticket.gate, client, now(), Sender::is_closed);
            self.wake(admitted);
        });

        let (decision, wait) = {
            let mut admission = lock(&self.admission);
            let decision = admission.enter(client, ticket, now(), || waiting.begin());
            (decision, admission.wait(&ticket))
        };
        waiting.end(decision.map(|place| self.guard_of(place)), wait).await
    }

    fn guard_of(self: &Arc<Self>, place: Place) -> Admitted {
        Admitted { windows: Arc::clone(self), place, reply_bytes: None }
    }

    /// Hands their places to the requests that have waited for them.
    fn wake(self: &Arc<Self>, admitted: Vec<(Sender<Admitted>, Place)>) {
        for (waiter, place) in admitted {
            // If the request has ended meanwhile, this gives up the place.
            let _ = waiter.send(self.guard_of(place));
        }
    }
}

impl Admitted {
    /// The longest pause before the request is offered again to a busy node.
    pub(crate) fn longest_pause(&self) -> Micros {
        lock(&self.windows.admission).longest_pause(&self.place)
    }

    /// Notes the size of the reply, which the window learns when the place is given up.
    pub(crate) fn note_reply_size(&mut self, reply_bytes: u64) {
        self.reply_bytes = Some(reply_bytes);
    }
}

impl Drop for Admitted {
    fn drop(&mut self) {
        let mut admission = lock(&self.windows.admission);
        let admitted = admission.leave(&self.place, self.reply_bytes, now());
        if admission.guess(self.place.gate()).is_some() {
            self.windows.has_guessed.store(true, Relaxed);
        }
        drop(admission);

        // The lock must be free here: `wake` may drop another `Admitted`, which takes the lock again.
        self.windows.wake(admitted);
    }
}
