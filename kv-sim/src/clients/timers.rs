//! The timers of the simulated clients.
//!
//! A client's actions must have a fixed order among the events of the nodes, but the testbed knows nothing of clients.
//! So a timer has two halves. The testbed's event queue holds a *reminder*, which is only a time, and [`Reminders`]
//! holds what is then [`Due`]. Both are sorted by the same `Ticket`, so the earliest entries belong together.

use alloc::collections::BTreeMap;

use kv_core::model::id::RequestId;
use kv_core::model::time::Mono;

use crate::clients::client::ClientId;
use crate::testbed::Testbed;
use crate::testbed::queue::Ticket;

/// What a reminder is for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Due {
    /// A client gives up waiting for an answer.
    GiveUp(RequestId),
    /// A stage of a request ends: its pause before a retry, its wait for admission, or the time for which it may hold
    /// its admission.
    StageEnds(RequestId),
    /// A client sends its next request.
    Next(ClientId),
    /// The initial settings of the run are applied.
    FirstSettings,
}

/// The purpose of each reminder in the queue of the testbed, in the same order.
#[derive(Clone, Debug, Default)]
pub(super) struct Reminders(BTreeMap<Ticket, Due>);

impl Reminders {
    pub(super) fn set(&mut self, testbed: &mut Testbed, at: Mono, due: Due) -> Ticket {
        let ticket = testbed.remind(at);
        self.0.insert(ticket, due);
        ticket
    }

    pub(super) fn withdraw(&mut self, testbed: &mut Testbed, ticket: Ticket) {
        testbed.withdraw(ticket);
        self.0.remove(&ticket);
    }

    pub(super) fn withdraw_all(&mut self, testbed: &mut Testbed, is_obsolete: fn(Due) -> bool) {
        self.0.retain(|ticket, due| {
            let is_withdrawn = is_obsolete(*due);
            if is_withdrawn {
                testbed.withdraw(*ticket);
            }
            !is_withdrawn
        });
    }

    /// Takes the earliest reminder, when the testbed has reached it.
    pub(super) fn take(&mut self) -> Option<Due> {
        self.0.pop_first().map(|(_, due)| due)
    }
}
