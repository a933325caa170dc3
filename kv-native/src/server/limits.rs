//! What clients may use of a process, and who waits or is refused when that runs short.
//!
//! A client is a user or an address. Everything scarce is a [`Pool`], which clients share fairly: none may hold more
//! than is left for the others. So a lone client gets at most half of a pool. A request takes from these pools, in this
//! order:
//!
//! | what | for how long | if there is none |
//! | --- | --- | --- |
//! | a slot, which pays for its headers and a small body | until its answer has left | refused at once |
//! | memory for larger bodies and answers ([`Reservation`]) | likewise | waits briefly |
//! | a place among the requests that the node works on ([`Windows`]) | until the node has answered | waits briefly |
//!
//! All of this happens before the request changes anything. No handler takes part: bodies pass through
//! [`connections`](super::connections), and calls through the [`Handle`](super::driver::Handle).
//! Afterwards, large replies wait in a [`LargeReplyQueue`]. `docs/limits.md` has the figures, and
//! [`kv_core::shell::admission`] the rules.

mod budget;
mod large_replies;
mod logins;
mod pool;
mod refusals;
mod reservation;
mod waiting;
mod windows;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use kv_core::cluster::health::NearLimit;

use super::mutex::lock;

pub(crate) use budget::{Budget, Program};
pub(crate) use kv_core::shell::admission::Client;
pub(crate) use large_replies::LargeReplyQueue;
pub(crate) use logins::Logins;
pub(crate) use pool::{Permit, Pool};
pub(crate) use refusals::{Cause, Refusals};
pub(crate) use reservation::{Reservation, Shortage, WatchMemory, with_copies};
pub(crate) use waiting::now;
pub(crate) use windows::{Admitted, Windows};

/// For how long `kv status` warns about a limit after a request has come near it.
const NEAR_LIMIT_AGE: Duration = Duration::from_secs(3_600);

/// The fewest streams that RFC 9113 recommends for a connection.
const STREAMS_MIN: u64 = 100;

/// The limits of a process, and what is in use of them.
#[derive(Debug)]
pub(crate) struct Limits {
    pub(crate) budget: Budget,
    /// The most connections that may be open.
    pub(crate) connections: u64,
    /// The most connections that may wait, unread, until another one closes. They take file descriptors, but hardly
    /// any memory.
    pub(crate) waiting: u64,
    /// How long a connection may stay open without traffic.
    pub(crate) idle: Duration,
    pub(crate) logins: Logins,
    pub(crate) refusals: Refusals,
    slots: Slots,
    /// The bytes for bodies and answers.
    memory: Arc<Pool>,
    /// Limits how many of the slots for data go to calls of [`Class::Lasting`]. The rest stay for short calls.
    lasting: Arc<Pool>,
    /// The part of `memory` that waiting watches may take. The rest stays for short calls.
    watches: Arc<Pool>,
    /// When a request was last near each limit.
    near_at: Mutex<BTreeMap<NearLimit, Instant>>,
}

/// The slots for requests, by their [`Class`].
#[derive(Debug)]
struct Slots {
    data: Arc<Pool>,
    control: Arc<Pool>,
    outsider: Arc<Pool>,
}

/// Who sends a request, and which slots it may use.
#[derive(Clone, Debug)]
pub(crate) struct Claim {
    pub(crate) client: Client,
    pub(crate) class: Class,
    /// Whether the sender may use this process: it has a token, or needs none.
    pub(crate) is_known: bool,
}

/// The kind of a request. Each class has slots of its own, so that none can lock out another.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Class {
    /// Reads and writes.
    Data,
    /// Watches, and other calls that may stay open for any time. They share the slots of [`Self::Data`].
    Lasting,
    /// Probes, metrics, the status, and changes of the cluster.
    Control,
    /// Any other request from a caller who lacks a required token, such as a login.
    Outsider,
}

impl Limits {
    /// Creates the limits, with fewer slots than connections: three quarters for data, and a sixteenth each for control
    /// and for outsiders. So busy requests never fill the last eighth, and other nodes and new clients can connect.
    pub(crate) fn new(budget: Budget, connections: u64, waiting: u64, idle: Duration) -> Arc<Self> {
        let data_slots = connections * 3 / 4;
        let reserved_slots = connections / 16;
        let slots = Slots {
            data: Pool::new(data_slots.max(1)),
            control: Pool::new(reserved_slots.max(1)),
            outsider: Pool::new(reserved_slots.max(1)),
        };

        Arc::new(Self {
            budget,
            connections,
            waiting,
            idle,
            logins: Logins::default(),
            refusals: Refusals::default(),
            slots,
            memory: Pool::new(budget.requests()),
            lasting: Pool::new((data_slots * 3 / 4).max(1)),
            watches: Pool::new(budget.requests() / 4 * 3),
            near_at: Mutex::default(),
        })
    }

    /// Takes a slot for a request; `None` if its client has no more.
    pub(crate) fn try_take_slot(&self, claim: &Claim) -> Option<Permit> {
        let slots = match claim.class {
            Class::Data | Class::Lasting => &self.slots.data,
            Class::Control => &self.slots.control,
            Class::Outsider => &self.slots.outsider,
        };

        let slot = slots.try_take_one(&claim.client);
        if slot.is_none() {
            self.refusals.count(Cause::Requests, &claim.client);
        }
        slot
    }

    /// Takes the right to keep a stream open for any time; `None` if its client has no more.
    pub(crate) fn try_take_lasting_stream(&self, client: &Client) -> Option<Permit> {
        self.lasting.try_take_one(client)
    }

    /// Notes that a request has come near a limit.
    pub(crate) fn note_near(&self, limit: NearLimit) {
        lock(&self.near_at).insert(limit, Instant::now());
    }

    /// The limits that clients are about to reach, for the warnings of `kv status`.
    pub(crate) fn near_limits(&self) -> Vec<NearLimit> {
        // A client may hold as much as is still free. The warning comes once `largest_share` exceeds 2/5 of `free`.
        let is_near = |pool: &Pool| {
            let (largest_share, free) = pool.largest_share_and_rest();
            2 * free < 5 * largest_share
        };
        let streams_are_near = is_near(&self.lasting) || is_near(&self.watches);

        let mut near = BTreeSet::new();
        if streams_are_near {
            near.insert(NearLimit::Streams);
        }
        for (limit, at) in lock(&self.near_at).iter() {
            if at.elapsed() < NEAR_LIMIT_AGE {
                near.insert(*limit);
            }
        }
        Vec::from_iter(near)
    }

    /// The most open calls on a connection with HTTP/2. A client queues further ones, so a burst on one connection
    /// never runs out of slots.
    pub(crate) fn streams_max(&self) -> u64 {
        (self.connections / 4).max(STREAMS_MIN)
    }

    /// Whether over a quarter of the memory for bodies and answers is in use. One client may have half of that memory,
    /// so a client could then be using over half of its share.
    pub(crate) fn is_short_of_memory(&self) -> bool {
        self.budget.requests() / 4 < self.reserved_bytes()
    }

    /// The bytes that are reserved for bodies and answers.
    pub(crate) fn reserved_bytes(&self) -> u64 {
        self.memory.used()
    }
}
