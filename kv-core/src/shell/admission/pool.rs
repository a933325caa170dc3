//! A limited amount of a resource, such as memory or room for requests, which clients share fairly.
//!
//! A request takes an amount, and gives it back when it is done. Three rules decide who gets what:
//!
//! 1. A client's *share* is limited: it never holds more than remains free. So one busy client gets half, two get a
//!    third each, and a newcomer always finds some (dynamic thresholds, after Choudhury and Hahne, 1998). Only a
//!    client's sole request may exceed the share, so that a large request can run at all. Its *stalled* requests, which
//!    hold something and wait for more, do not count. Otherwise, they could fill the share and all wait for each other.
//! 2. A request that does not fit may wait in its client's queue, which absorbs bursts. But if that queue does not
//!    drain, the client sends more than can be done. Its further requests are then refused at once (after Nichols and
//!    Jacobson's `CoDel`, 2012).
//! 3. A request that fits may *overtake* one that waits, but not for ever. Small requests would take whatever is given
//!    back, and a large one would never find enough. So a request that was overtaken too often becomes *overdue*, and
//!    later ones must yield to it.

use alloc::collections::{BTreeMap, VecDeque};
use alloc::string::ToString;
use alloc::sync::Arc;
use alloc::vec::Vec;
use core::fmt;
use core::net::{IpAddr, Ipv6Addr};

use crate::model::request::strong::SessionOwner;
use crate::model::time::{Micros, Mono};
use crate::primitives::hash;

/// A request may overtake a waiting one of its own client that is at least this many times as large, even an overdue
/// one. A client may be a proxy, and the large requests of one of its users must not shut out the others.
const OVERTAKING_RATIO: u64 = 16;

/// A waiting request is overdue once the requests that have overtaken it add up to its amount divided by this ratio.
/// For example, a request for 100 is overdue after others have taken 25 ahead of it.
const OVERDUE_RATIO: u64 = 4;

/// The number of queues ahead of a request that has just arrived: all of them.
const ALL_QUEUES: usize = usize::MAX;

/// Who uses a pool.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Client {
    /// A machine without a token.
    Address(IpAddr),
    /// A user, from whichever machines.
    User(Arc<str>),
    /// This process.
    Own,
}

/// What a request wants from a pool.
#[derive(Clone, Debug)]
pub struct Demand {
    /// Who has sent the request.
    pub client: Client,
    /// How much the request wants.
    pub amount: u64,
    /// How much the same request holds already, if it comes back for more. Zero for a new request.
    pub already_held: u64,
    /// Whether the whole request stands still while this demand waits. Not so if it has several demands at once.
    pub stalls: bool,
}

/// What becomes of a request that may wait.
#[derive(Clone, Debug, PartialEq, Eq)]
#[must_use]
pub enum Decision<T> {
    /// The request has what it wanted.
    Granted(T),
    /// The request waits until it is served or withdrawn.
    Queued,
    /// The request may not wait, because its client sends more than can be done.
    Refused,
}

/// A resource that clients take and give back, in any unit. `W` is the caller's handle for a request that waits. Call
/// [`Self::serve`] after anything that may have made room.
#[derive(Clone, Debug)]
pub struct Pool<W> {
    capacity: u64,
    used: u64,
    /// How much each client holds.
    held: BTreeMap<Client, u64>,
    /// How much of that is [long-lived](Self::begin_long_lived).
    long_lived: BTreeMap<Client, u64>,
    /// A queue for each client that waits, in the order in which they are served.
    queues: VecDeque<Queue<W>>,
}

/// The waiting requests of one client.
#[derive(Clone, Debug)]
struct Queue<W> {
    client: Client,
    requests: VecDeque<WaitingRequest<W>>,
}

/// A waiting request. `amount`, `already_held` and `stalls` are those of its [`Demand`].
#[derive(Clone, Debug)]
struct WaitingRequest<W> {
    amount: u64,
    already_held: u64,
    stalls: bool,
    since: Mono,
    /// The total amount of the requests that have overtaken this one while it was the first in its queue.
    overtaken_by: u64,
    handle: W,
}

/// What some requests of a client hold when one of them asks for more.
#[derive(Clone, Copy)]
struct Held {
    /// What the request that asks holds.
    own: u64,
    /// What the other, stalled requests hold.
    stalled: u64,
}

impl Client {
    /// The machine with this address. With IPv6, one machine can use all addresses of its /64 network, so only the
    /// first 64 bits count.
    #[must_use]
    pub fn at(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(address) if !address.is_loopback() => {
                // The two shifts clear the last 64 bits.
                Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into()
            }
            address => address,
        })
    }
}

impl From<&Client> for SessionOwner {
    fn from(client: &Client) -> Self {
        // No address contains a space, and the text of each other client does. So different clients have different texts.
        Self(hash::of(client.to_string().as_bytes()))
    }
}

impl<T> Decision<T> {
    /// Converts what the request was granted.
    pub fn map<U>(self, convert: impl FnOnce(T) -> U) -> Decision<U> {
        match self {
            Self::Granted(granted) => Decision::Granted(convert(granted)),
            Self::Queued => Decision::Queued,
            Self::Refused => Decision::Refused,
        }
    }
}

impl<W> Pool<W> {
    /// A pool of which nothing is taken.
    #[must_use]
    pub fn new(capacity: u64) -> Self {
        Self {
            capacity,
            used: 0,
            held: BTreeMap::new(),
            long_lived: BTreeMap::new(),
            queues: VecDeque::new(),
        }
    }

    /// What all clients hold together.
    #[must_use]
    pub fn used(&self) -> u64 {
        self.used
    }

    /// The most that one client holds, and what nobody holds.
    #[must_use]
    pub fn largest_share_and_rest(&self) -> (u64, u64) {
        let largest_share = self.held.values().copied().max().unwrap_or(0);
        let rest = self.capacity.saturating_sub(self.used);
        (largest_share, rest)
    }

    /// Takes an amount if it fits now.
    pub fn try_take(&mut self, demand: &Demand) -> bool {
        let queue = self.queues.iter().find(|queue| queue.client == demand.client);
        let stalled = queue.map_or(0, |queue| held_by_stalled(queue.requests.iter()));
        let held = Held { own: demand.already_held, stalled };
        self.take_if_allowed(&demand.client, demand.amount, held, ALL_QUEUES)
    }

    /// Like [`Self::try_take`], but queues the request if it does not fit. `wait` is how long it may stay in the queue.
    /// The request is refused instead if the first one in its client's queue blocks it, and has already waited for a
    /// quarter of that time. `make_handle` is called only if the request is queued.
    pub fn take(
        &mut self,
        demand: &Demand,
        wait: Micros,
        now: Mono,
        make_handle: impl FnOnce() -> W,
    ) -> Decision<()> {
        let is_granted = self.try_take(demand);
        if is_granted {
            return Decision::Granted(());
        }

        let is_new = demand.already_held == 0;
        let is_congested = self.queue_of(&demand.client).front().is_some_and(|first| {
            !first.lets_overtake(demand.amount) && first.since + Micros(wait.0 / 4) < now
        });
        if is_new && is_congested {
            return Decision::Refused;
        }

        self.enqueue(demand, now, make_handle());
        Decision::Queued
    }

    /// Like [`Self::take`], but never refuses the request.
    pub fn take_or_queue(
        &mut self,
        demand: &Demand,
        now: Mono,
        make_handle: impl FnOnce() -> W,
    ) -> Decision<()> {
        let is_granted = self.try_take(demand);
        if is_granted {
            return Decision::Granted(());
        }

        self.enqueue(demand, now, make_handle());
        Decision::Queued
    }

    fn enqueue(&mut self, demand: &Demand, now: Mono, handle: W) {
        let Demand { ref client, amount, already_held, stalls } = *demand;
        let requests = self.queue_of(client);
        let position = if already_held > 0 {
            // A request that already holds something goes first, because it gives that back only once it is done.
            0
        } else {
            // Queue before the first request that this one may overtake, or else last.
            let overtaken = requests.iter().position(|earlier| earlier.lets_overtake(amount));
            overtaken.unwrap_or(requests.len())
        };

        let waiting =
            WaitingRequest { amount, already_held, stalls, since: now, overtaken_by: 0, handle };
        requests.insert(position, waiting);
    }

    /// The waiting requests of a client. If it has no queue, it gets an empty one behind all others.
    fn queue_of(&mut self, client: &Client) -> &mut VecDeque<WaitingRequest<W>> {
        if let Some(index) = self.queues.iter().position(|queue| queue.client == *client) {
            return &mut self.queues[index].requests;
        }

        let index = self.queues.len();
        self.queues.push_back(Queue { client: client.clone(), requests: VecDeque::new() });
        &mut self.queues[index].requests
    }

    /// Removes a request that no longer waits from the queue of its client.
    pub fn withdraw(&mut self, client: &Client, is_withdrawn: impl Fn(&W) -> bool) {
        if let Some(queue) = self.queues.iter_mut().find(|queue| queue.client == *client)
            && let Some(index) =
                queue.requests.iter().position(|waiting| is_withdrawn(&waiting.handle))
        {
            queue.requests.remove(index);
        }
    }

    /// Takes an amount whether or not it fits. This accounts for something that is in use already.
    pub fn force(&mut self, client: &Client, amount: u64) {
        if let Some(held) = self.held.get_mut(client) {
            *held += amount;
        } else {
            self.held.insert(client.clone(), amount);
        }
        self.used += amount;
    }

    /// Returns an amount that the client has taken.
    pub fn give_back(&mut self, client: &Client, amount: u64) {
        self.used -= amount;

        // A client that holds nothing loses its entry. The only client keeps it, because it will probably need it
        // again.
        let is_alone = self.held.len() == 1;
        match self.held.get_mut(client) {
            Some(held) if *held > amount || is_alone => *held -= amount,
            _ => {
                self.held.remove(client);
            }
        }
    }

    /// Marks an amount that the client has taken as held for long, such as the memory of a watch. The amount still
    /// counts towards the client's share. But it does not count as a request, so the client's sole request may still
    /// exceed the share.
    pub fn begin_long_lived(&mut self, client: &Client, amount: u64) {
        *self.long_lived.entry(client.clone()).or_default() += amount;
    }

    /// Undoes [`Self::begin_long_lived`].
    pub fn end_long_lived(&mut self, client: &Client, amount: u64) {
        match self.long_lived.get_mut(client) {
            Some(long_lived) if *long_lived > amount => *long_lived -= amount,
            _ => {
                self.long_lived.remove(client);
            }
        }
    }

    /// Serves the clients round robin, until none of their first requests fits. Returns the requests that were served.
    #[must_use]
    pub fn serve(&mut self) -> Vec<(Demand, W)> {
        self.serve_weighed(|_, amount| amount)
    }

    /// Like [`Self::serve`], for amounts that change while their requests wait. `weigh` gets a request and its previous
    /// amount, and returns its current amount.
    pub(super) fn serve_weighed(&mut self, weigh: impl Fn(&W, u64) -> u64) -> Vec<(Demand, W)> {
        let mut served = Vec::new();
        // The queues before this index have a first request that does not fit.
        let mut index = 0;
        while let Some(mut queue) = self.queues.remove(index) {
            // An empty queue is dropped.
            let Some(first) = queue.requests.front_mut() else { continue };
            first.amount = weigh(&first.handle, first.amount);
            let amount = first.amount;

            let is_served = self.take_if_allowed(&queue.client, amount, queue.held(), index);
            if is_served {
                let WaitingRequest { already_held, stalls, handle, .. } =
                    queue.requests.pop_front().expect("the queue has a first request");
                let demand = Demand { client: queue.client.clone(), amount, already_held, stalls };
                served.push((demand, handle));
                // The client goes to the back, so the others get their turn first.
                self.queues.push_back(queue);
            } else {
                self.queues.insert(index, queue);
                index += 1;
            }
        }
        served
    }

    pub(super) fn set_capacity(&mut self, capacity: u64) {
        self.capacity = capacity;
    }

    pub(super) fn held_by(&self, client: &Client) -> u64 {
        self.held.get(client).copied().unwrap_or(0)
    }

    /// How many clients hold something. The count may include one that has given everything back.
    #[must_use]
    pub fn clients(&self) -> u64 {
        self.held.len() as u64
    }

    /// Takes an amount if it fits, is within the client's share, and may overtake the first `queues_ahead` queues,
    /// which are those whose turn comes earlier. The first request in each of those queues then counts as overtaken,
    /// which brings it closer to being overdue.
    fn take_if_allowed(
        &mut self,
        client: &Client,
        amount: u64,
        held: Held,
        queues_ahead: usize,
    ) -> bool {
        let Some(left) = self.capacity.checked_sub(self.used + amount) else { return false };
        // Rule 1: afterwards, the client must not hold more than is left. In a pool of 100, a client that holds 40 and
        // is alone may take 10 more, but not 11.
        let exceeds_share = self.held.get(client).is_some_and(|total| total + amount > left);
        if exceeds_share && !self.is_sole_request(client, held) {
            return false;
        }

        // A request that already holds something never yields, because it holds what the others wait for.
        if held.own == 0 && self.must_yield(client, amount, queues_ahead) {
            return false;
        }

        for queue in self.queues.iter_mut().take(queues_ahead) {
            if let Some(first) = queue.requests.front_mut() {
                first.overtaken_by += amount;
            }
        }
        self.force(client, amount);
        true
    }

    /// Whether a request is the only one of its client that holds anything, apart from stalled ones.
    fn is_sole_request(&self, client: &Client, held: Held) -> bool {
        let held_by_other_requests = self.held_by(client).saturating_sub(held.own + held.stalled);
        let long_lived = self.long_lived.get(client).copied().unwrap_or(0);
        // Long-lived amounts do not count as requests. But if they take more than a quarter of the pool, they do.
        // Otherwise, they and the sole request together could leave nothing for other clients.
        let exempt = if long_lived <= self.capacity / 4 { long_lived } else { 0 };
        held_by_other_requests <= exempt
    }

    /// Whether a new request must wait for an overdue one at the front of the first `queues_ahead` queues.
    ///
    /// An overdue request holds up the later requests of its own client, except for much smaller ones. It holds up
    /// other clients only if it is its client's sole request. Otherwise, it can wait for its client's other requests to
    /// give something back. So a client cannot block the others by asking for more than its share.
    fn must_yield(&self, client: &Client, amount: u64, queues_ahead: usize) -> bool {
        self.queues.iter().take(queues_ahead).any(|queue| {
            let Some(first) = queue.requests.front() else { return false };
            if !first.is_overdue() {
                return false;
            }
            if queue.client == *client {
                !first.lets_overtake(amount)
            } else {
                self.is_sole_request(&queue.client, queue.held())
            }
        })
    }
}

impl<W> Queue<W> {
    /// What the first request holds, and the stalled ones behind it.
    fn held(&self) -> Held {
        let mut requests = self.requests.iter();
        let own = requests.next().map_or(0, |first| first.already_held);
        Held { own, stalled: held_by_stalled(requests) }
    }
}

/// What the stalled requests of a queue hold together. Those that hold anything come first.
fn held_by_stalled<'a, W: 'a>(requests: impl Iterator<Item = &'a WaitingRequest<W>>) -> u64 {
    let holders = requests.take_while(|request| request.already_held > 0);
    holders.filter(|request| request.stalls).map(|request| request.already_held).sum()
}

impl<W> WaitingRequest<W> {
    /// Whether a new request of the same client, for this amount, may go before this one.
    fn lets_overtake(&self, amount: u64) -> bool {
        self.already_held == 0 && amount <= self.amount / OVERTAKING_RATIO
    }

    fn is_overdue(&self) -> bool {
        self.amount <= self.overtaken_by.saturating_mul(OVERDUE_RATIO)
    }
}

impl fmt::Display for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Address(address) => address.fmt(f),
            Self::User(name) => write!(f, "user {name}"),
            Self::Own => f.write_str("this process"),
        }
    }
}
