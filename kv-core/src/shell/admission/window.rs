//! A *window* limits how much work of one kind a node takes on at once. A request inside the node holds a [`Place`].
//!
//! The window is a [`Pool`] that clients share fairly, counted in units of *room*. A request takes whichever is more:
//!
//! - Room for its *work*: a fixed amount, plus the size of its values. A thousand small requests fill a client's room.
//! - Room for its part of the [`Allowance`], which is the number of bytes that the links can carry in time. A request
//!   with a tenth of those bytes takes a tenth of a client's room.
//!
//! A fast node gets a larger window: the room grows by the work that was lately finished in an eighth of the request
//! timeout. Suppose that the timeout is 2 s, and the node finishes 500 requests in 250 ms. It then admits 500 more, and
//! needs about 250 ms to work them off, whether a processor, a disk or a link sets the pace (Little's law).
//!
//! A request comes with a `Ticket`, which says how large it is and how long it may wait for a place. Each window has a
//! name, its `Gate`, which consists of a keyspace and a kind of request.

use alloc::vec::Vec;

use super::allowance::{self, Allowance, Measurement};
use super::{Client, Decision, Demand, Gate, Kind, Pool, REPLY_LIMIT_MIN, Ticket};
use crate::model::rate::Rate;
use crate::model::time::{Micros, Mono};

/// The room that an idle window has for one client. With the greatest allowance, one byte takes one unit of room.
const CLIENT_ROOM: u64 = allowance::BYTES_MAX;

/// The most room for one request. A larger request is charged only this much, so a value of any size fits, and small
/// requests fit beside it.
const REQUEST_ROOM_MAX: u64 = CLIENT_ROOM / 4 * 3;

/// The room for a request without its values.
const EMPTY_REQUEST_ROOM: u64 = 2 << 10;

/// The least room for the values of a scan. It may read much more than it returns.
const SCAN_ROOM_MIN: u64 = 250 << 10;

/// About what a request sends besides its values, in bytes.
const REQUEST_OVERHEAD_BYTES: u64 = 64;

/// With each smaller page, the expected size of a page sinks by one part in this many.
const PAGE_SIZE_DECAY: u64 = 32;

/// The limit on one kind of work. `W` is the shell's handle for a request that waits.
#[derive(Clone, Debug)]
pub(super) struct Window<W> {
    pool: Pool<Queued<W>>,
    allowance: Allowance,
    /// The work that has lately been finished.
    finished_work: Rate,
    /// A guess at the size of the next reply, in bytes. See [`expected_after`].
    expected_reply_bytes: u64,
}

/// A request that waits for a place.
#[derive(Clone, Debug)]
struct Queued<W> {
    cost: Cost,
    ticket: Ticket,
    waiter: W,
}

/// The right of a request to be inside the node. It must be [given up](super::Admission::leave) exactly once.
#[derive(Clone, Debug)]
pub struct Place {
    /// The client, and the room that this request holds.
    demand: Demand,
    gate: Gate,
    /// The request timeout in the settings, even if this request has its own.
    default_timeout: Micros,
    /// The [`Cost::work`] of the request.
    work: u64,
    /// What the allowance has noted at the start of the request, and gets back at its end.
    measurement: Measurement,
}

/// The two measures from which the room for a request follows.
#[derive(Clone, Copy, Debug)]
struct Cost {
    /// The room for a request if links are no concern.
    work: u64,
    /// How much the request probably sends or receives.
    bytes: u64,
}

impl<W> Window<W> {
    pub(super) fn new(timeout: Micros, now: Mono) -> Self {
        let finished_lately = 0;
        Self {
            pool: Pool::new(capacity(finished_lately)),
            allowance: Allowance::new(timeout),
            finished_work: Rate::new(now),
            expected_reply_bytes: 0,
        }
    }

    pub(super) fn expected_reply_bytes(&self) -> u64 {
        self.expected_reply_bytes
    }

    /// How long a queued request may wait. The request gets half as long again while the allowance is a first guess,
    /// because on a link with a high latency the allowance needs more than the normal wait to grow.
    pub(super) fn allowed_wait(&self, ticket: &Ticket) -> Micros {
        let is_guess = self.allowance.is_guess(ticket.default_timeout);
        let extra = if is_guess { ticket.wait.0 / 2 } else { 0 };
        Micros(ticket.wait.0 + extra)
    }

    /// Gives a request a place, queues it, or refuses it. `waiter` is called only if the request is queued.
    pub(super) fn enter(
        &mut self,
        client: &Client,
        ticket: Ticket,
        now: Mono,
        waiter: impl FnOnce() -> W,
    ) -> Decision<Place> {
        let cost = Cost::of(&ticket, self.expected_reply_bytes);
        let demand = Demand {
            client: client.clone(),
            amount: cost.room(&self.allowance),
            already_held: 0,
            stalls: true,
        };
        let queued = || Queued { cost, ticket, waiter: waiter() };
        // A request that the node has worked on is not refused like a new one, because that would waste the work.
        let decision = if ticket.is_continued {
            self.pool.take_or_queue(&demand, now, queued)
        } else {
            self.pool.take(&demand, ticket.wait, now, queued)
        };
        decision.map(|()| self.create_place(demand, cost, &ticket, now))
    }

    /// Removes a request from its queue. Returns the requests that are admitted instead.
    pub(super) fn withdraw(
        &mut self,
        client: &Client,
        now: Mono,
        is_withdrawn: impl Fn(&W) -> bool,
    ) -> Vec<(W, Place)> {
        self.pool.withdraw(client, |queued| is_withdrawn(&queued.waiter));
        self.admit_queued(now)
    }

    /// Gives up a place, and adapts the window to how the request went. `reply_bytes` is `None` if it has failed.
    /// Returns the requests that are admitted now.
    pub(super) fn leave(
        &mut self,
        place: &Place,
        reply_bytes: Option<u64>,
        now: Mono,
    ) -> Vec<(W, Place)> {
        // Only remember the size for reads and transactions. The reply to a causal write repeats its value, which says
        // nothing about the next write.
        if place.gate.kind.returns_values()
            && let Some(reply_bytes) = reply_bytes
        {
            self.expected_reply_bytes =
                expected_after(place.gate.kind, self.expected_reply_bytes, reply_bytes);
        }
        let has_succeeded = reply_bytes.is_some();
        self.allowance.end(place.measurement, has_succeeded, place.default_timeout, now);

        // The room grows by the work that was finished in an eighth of the timeout.
        let work_done = if has_succeeded { place.work } else { 0 };
        let period = Micros(place.default_timeout.0 / 8);
        let finished_lately = self.finished_work.add(work_done, now, period);
        self.pool.set_capacity(capacity(finished_lately));

        self.pool.give_back(&place.demand.client, place.demand.amount);
        self.admit_queued(now)
    }

    /// The longest pause before a request is offered again to a busy node.
    ///
    /// A busy node serves whoever asks first once it has room, so a client with many places must ask less often with
    /// each. Suppose that one client holds 10 small requests and another 100. Their pauses are 20 ms and 200 ms, so
    /// each offers one request every 2 ms. Together, they offer one per millisecond.
    pub(super) fn longest_pause(&self, place: &Place) -> Micros {
        let held_room = self.pool.held_by(&place.demand.client);
        // One millisecond for each small request in the room that the client holds, times the number of clients.
        Micros::from_millis(held_room * self.pool.clients() / EMPTY_REQUEST_ROOM)
    }

    /// Gives places to the waiting requests that fit now.
    fn admit_queued(&mut self, now: Mono) -> Vec<(W, Place)> {
        // The allowance may have changed while a request waited, so its room is computed again.
        let served = self.pool.serve_weighed(|queued, _| queued.cost.room(&self.allowance));
        served
            .into_iter()
            .map(|(demand, queued)| {
                let place = self.create_place(demand, queued.cost, &queued.ticket, now);
                (queued.waiter, place)
            })
            .collect()
    }

    /// Creates the place for a request that has got its room, and begins to measure the request.
    fn create_place(&mut self, demand: Demand, cost: Cost, ticket: &Ticket, now: Mono) -> Place {
        let measurement = self.allowance.begin(cost.bytes, now);
        Place {
            demand,
            gate: ticket.gate,
            default_timeout: ticket.default_timeout,
            work: cost.work,
            measurement,
        }
    }
}

impl Place {
    /// The window that the place is in.
    #[must_use]
    pub fn gate(&self) -> Gate {
        self.gate
    }
}

impl Cost {
    fn of(ticket: &Ticket, expected_reply_bytes: u64) -> Self {
        let room_min = if ticket.gate.kind == Kind::Scan { SCAN_ROOM_MIN } else { 0 };
        // `ticket.bytes` leaves out the first `REPLY_LIMIT_MIN` bytes of the reply. Guess that part from earlier
        // replies.
        let small_reply = expected_reply_bytes.min(REPLY_LIMIT_MIN.0.into());
        Self {
            work: (EMPTY_REQUEST_ROOM + ticket.bytes.max(room_min)).min(REQUEST_ROOM_MAX),
            bytes: REQUEST_OVERHEAD_BYTES + ticket.bytes + small_reply,
        }
    }

    /// The room that the request takes: for its part of the allowance, or for its work if that is more.
    fn room(self, allowance: &Allowance) -> u64 {
        let for_bytes = self.bytes.saturating_mul(CLIENT_ROOM) / allowance.bytes();
        for_bytes.clamp(self.work, REQUEST_ROOM_MAX)
    }
}

/// How many bytes to expect of the next reply, after one with `reply_bytes`.
///
/// Usually, that is just as many. But pages vary in size, and a scan whose page exceeds the guess is read twice. So a
/// scan expects about as much as the largest of the recent pages.
fn expected_after(kind: Kind, expected_bytes: u64, reply_bytes: u64) -> u64 {
    if kind != Kind::Scan {
        return reply_bytes;
    }
    let decayed = expected_bytes - expected_bytes / PAGE_SIZE_DECAY;
    decayed.max(reply_bytes)
}

/// The capacity of a window's pool. It is twice the room for one client, because a client gets half of a pool.
fn capacity(finished_lately: u64) -> u64 {
    2 * (CLIENT_ROOM + finished_lately)
}
