//! A limited amount of something, which clients share fairly.
//!
//! A client never holds more than is left for the others. So one client gets half, two get a third each, and a
//! newcomer always finds some (dynamic thresholds, after Choudhury and Hahne, 1998).
//!
//! A request that does not fit may wait. That absorbs bursts. But if a client's queue does not drain, it sends more
//! than can be done, and its further requests are refused at once (after Nichols and Jacobson's `CoDel`, 2012).
//!
//! Requests that fit may pass one that waits, but not for ever: they would take whatever the others give back, and a
//! large request would never find enough.

use std::collections::{BTreeMap, VecDeque};
use std::fmt;
use std::net::{IpAddr, Ipv6Addr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use tokio::sync::oneshot;
use tokio::time::timeout;

use crate::server::mutex::lock;

/// A waiting request passes those of its client that are this many times as large. A client may be a proxy, and the
/// large requests of one of its users must not shut out the others.
const PASSING_RATIO: u64 = 16;

/// A waiting request is overdue once those that have passed it add up to its amount divided by this.
const OVERDUE_RATIO: u64 = 4;

/// Who uses a pool.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Client {
    /// A machine without a token.
    Address(IpAddr),
    /// A user, from whichever machines.
    User(Arc<str>),
    /// This process.
    Own,
}

/// Something that clients take and give back, in any unit.
#[derive(Debug)]
pub(crate) struct Pool(Mutex<State>);

/// An amount that was taken from a pool. Dropping this gives it back.
#[derive(Debug)]
pub(crate) struct Permit {
    pool: Arc<Pool>,
    client: Client,
    amount: u64,
}

/// An amount that is held for long, such as the memory of a watch. It counts towards its client's share. But it is no
/// request, so the client's only request may still take whatever is free.
#[derive(Debug)]
pub(crate) struct Standing(Permit);

#[derive(Debug, Default)]
struct State {
    capacity: u64,
    used: u64,
    held: BTreeMap<Client, u64>,
    /// How much of that is [`Standing`].
    standing: BTreeMap<Client, u64>,
    /// The clients that wait, in the order of their turns, each with its requests.
    queues: VecDeque<(Client, VecDeque<Waiter>)>,
}

#[derive(Debug)]
struct Waiter {
    amount: u64,
    own: u64,
    since: Instant,
    /// What later requests have taken while this one was the first of its client.
    passed: u64,
    grant: oneshot::Sender<Permit>,
}

impl Client {
    /// The machine with this address. With IPv6, one machine can use all addresses of its /64 network.
    pub(crate) fn at(address: IpAddr) -> Self {
        Self::Address(match address.to_canonical() {
            IpAddr::V6(address) if !address.is_loopback() => {
                Ipv6Addr::from_bits(address.to_bits() >> 64 << 64).into()
            }
            address => address,
        })
    }
}

impl Pool {
    pub(crate) fn new(capacity: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State { capacity, ..State::default() })))
    }

    /// Takes an amount if it fits now. `own` is what the same request holds already: a client's only request may take
    /// whatever is free.
    pub(crate) fn try_take(
        self: &Arc<Self>,
        client: &Client,
        amount: u64,
        own: u64,
    ) -> Option<Permit> {
        let is_taken = lock(&self.0).take(client, amount, own, usize::MAX);
        is_taken.then(|| self.permit(client, amount))
    }

    /// Like [`Self::try_take`], but waits up to `wait`. Gives up at once if an earlier request of the client has
    /// waited for a quarter of that.
    pub(crate) async fn take(
        self: &Arc<Self>,
        client: &Client,
        amount: u64,
        own: u64,
        wait: Duration,
    ) -> Option<Permit> {
        let granted = {
            let mut state = lock(&self.0);
            if state.take(client, amount, own, usize::MAX) {
                return Some(self.permit(client, amount));
            }
            state.enqueue(client, amount, own, wait / 4)?
        };
        // Boxed, so that the future of every other request stays small.
        let permit = Box::pin(timeout(wait, granted)).await.ok().and_then(Result::ok);
        if permit.is_none() {
            // The next request in the queue may be smaller.
            self.change(|_| {});
        }
        permit
    }

    /// Takes an amount whether or not it fits, for what exists already.
    pub(crate) fn force(self: &Arc<Self>, client: &Client, amount: u64) -> Permit {
        lock(&self.0).add(client, amount);
        self.permit(client, amount)
    }

    pub(crate) fn set_capacity(self: &Arc<Self>, capacity: u64) {
        self.change(|state| state.capacity = capacity);
    }

    pub(crate) fn used(&self) -> u64 {
        lock(&self.0).used
    }

    fn permit(self: &Arc<Self>, client: &Client, amount: u64) -> Permit {
        Permit { pool: Arc::clone(self), client: client.clone(), amount }
    }

    /// Changes the state, and serves the waiting requests that fit now.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.0);
        change(&mut state);
        if state.queues.is_empty() {
            return;
        }
        let served = state.serve();
        drop(state);
        for (client, waiter) in served {
            // If the request has ended meanwhile, this drops the permit.
            let _ = waiter.grant.send(self.permit(&client, waiter.amount));
        }
    }
}

impl State {
    /// Takes an amount if it fits, and if it may pass the first `ahead` queues.
    fn take(&mut self, client: &Client, amount: u64, own: u64, ahead: usize) -> bool {
        let Some(left) = self.capacity.checked_sub(self.used + amount) else { return false };
        let exceeds_share = self.held.get(client).is_some_and(|held| held + amount > left);
        if exceeds_share && !self.is_only(client, own) {
            return false;
        }
        // A request that has begun must go on, because it holds what the others wait for.
        if own == 0 && self.must_yield(client, amount, ahead) {
            return false;
        }
        for first in self.queues.iter_mut().take(ahead).filter_map(|(_, queue)| queue.front_mut()) {
            first.passed += amount;
        }
        self.add(client, amount);
        true
    }

    /// Whether a request that holds `own` is the only one of its client that holds anything.
    fn is_only(&self, client: &Client, own: u64) -> bool {
        let others = self.held.get(client).map_or(0, |held| held.saturating_sub(own));
        // With more than a quarter standing, the only request could leave nothing for the others.
        let standing = self.standing.get(client).filter(|it| **it <= self.capacity / 4);
        others <= standing.copied().unwrap_or(0)
    }

    /// Whether a new request must wait for an overdue one in the first `ahead` queues. That holds up other clients only
    /// if its own client has nothing to give back, so nobody gains from asking for more than its share.
    fn must_yield(&self, client: &Client, amount: u64, ahead: usize) -> bool {
        self.queues.iter().take(ahead).any(|(waiting, queue)| {
            queue.front().filter(|first| first.is_overdue()).is_some_and(|first| {
                match waiting == client {
                    true => !first.lets_pass(amount),
                    false => self.is_only(waiting, first.own),
                }
            })
        })
    }

    fn add(&mut self, client: &Client, amount: u64) {
        match self.held.get_mut(client) {
            Some(held) => *held += amount,
            None => drop(self.held.insert(client.clone(), amount)),
        }
        self.used += amount;
    }

    fn subtract(&mut self, client: &Client, amount: u64) {
        self.used -= amount;
        // The only client keeps its entry for its next request.
        let is_alone = self.held.len() == 1;
        match self.held.get_mut(client) {
            Some(held) if *held > amount || is_alone => *held -= amount,
            _ => drop(self.held.remove(client)),
        }
    }

    fn enqueue(
        &mut self,
        client: &Client,
        amount: u64,
        own: u64,
        standing: Duration,
    ) -> Option<oneshot::Receiver<Permit>> {
        let at = self.queues.iter().position(|(waiting, _)| waiting == client);
        let at = at.unwrap_or_else(|| {
            self.queues.push_back((client.clone(), VecDeque::new()));
            self.queues.len() - 1
        });
        let queue = &mut self.queues[at].1;
        while queue.pop_front_if(|waiter| waiter.grant.is_closed()).is_some() {}
        let ((grant, granted), since) = (oneshot::channel(), Instant::now());
        let waiter = Waiter { amount, own, since, passed: 0, grant };
        if own > 0 {
            // It has begun, and gives back what it holds only once it is done.
            queue.push_front(waiter);
            return Some(granted);
        }
        let is_passed = |earlier: &Waiter| earlier.lets_pass(amount);
        if queue.front().is_some_and(|first| !is_passed(first) && first.since + standing < since) {
            return None;
        }
        let at = queue.iter().position(is_passed).unwrap_or(queue.len());
        queue.insert(at, waiter);
        Some(granted)
    }

    /// Lets the clients take turns, until none of their first requests fits.
    fn serve(&mut self) -> Vec<(Client, Waiter)> {
        let (mut served, mut at) = (Vec::new(), 0);
        while let Some((client, mut queue)) = self.queues.remove(at) {
            while queue.pop_front_if(|waiter| waiter.grant.is_closed()).is_some() {}
            match queue.pop_front_if(|waiter| self.take(&client, waiter.amount, waiter.own, at)) {
                Some(waiter) => {
                    served.push((client.clone(), waiter));
                    self.queues.push_back((client, queue));
                }
                None if queue.is_empty() => {}
                None => {
                    self.queues.insert(at, (client, queue));
                    at += 1;
                }
            }
        }
        served
    }
}

impl Waiter {
    /// Whether a new request of the same client goes first.
    fn lets_pass(&self, amount: u64) -> bool {
        self.own == 0 && amount <= self.amount / PASSING_RATIO
    }

    fn is_overdue(&self) -> bool {
        self.amount <= self.passed.saturating_mul(OVERDUE_RATIO) && !self.grant.is_closed()
    }
}

impl Permit {
    pub(crate) fn amount(&self) -> u64 {
        self.amount
    }

    pub(crate) fn into_standing(self) -> Standing {
        *lock(&self.pool.0).standing.entry(self.client.clone()).or_default() += self.amount;
        Standing(self)
    }

    /// Adds another permit of the same client from the same pool.
    pub(crate) fn merge(&mut self, mut other: Self) {
        self.amount += std::mem::take(&mut other.amount);
    }

    /// Gives back up to this amount. Returns how much that was.
    pub(crate) fn give_back(&mut self, amount: u64) -> u64 {
        let amount = amount.min(self.amount);
        if amount > 0 {
            self.amount -= amount;
            self.pool.change(|state| state.subtract(&self.client, amount));
        }
        amount
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.give_back(self.amount);
    }
}

impl Drop for Standing {
    fn drop(&mut self) {
        let Permit { pool, client, amount } = &self.0;
        let mut state = lock(&pool.0);
        match state.standing.get_mut(client) {
            Some(standing) if *standing > *amount => *standing -= amount,
            _ => drop(state.standing.remove(client)),
        }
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

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;
    use futures_util::future::maybe_done;

    use super::*;

    const LONG: Duration = Duration::from_secs(3_600);

    fn user(name: &str) -> Client {
        Client::User(name.into())
    }

    fn take_all(pool: &Arc<Pool>, name: &str) -> Vec<Permit> {
        std::iter::from_fn(|| pool.try_take(&user(name), 1, 0)).collect()
    }

    #[test]
    fn each_client_leaves_as_much_as_it_holds() {
        let pool = Pool::new(64);
        let held = ["a", "b", "c"].map(|name| take_all(&pool, name));
        assert_eq!(held.each_ref().map(Vec::len), [32, 16, 8]);
        assert!(pool.try_take(&user("d"), 8, 0).is_some(), "a single request may take the rest");
        drop(held);
        assert_eq!((pool.used(), lock(&pool.0).held.len()), (0, 1));
    }

    #[tokio::test]
    async fn waiting_clients_take_turns() {
        let (pool, a, b) = (Pool::new(1), user("a"), user("b"));
        let mut permit = pool.try_take(&a, 1, 0);
        let mut waiting = [&a, &a, &a, &b].map(|client| Box::pin(pool.take(client, 1, 0, LONG)));
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        for next in [0, 3, 1, 2] {
            drop(permit);
            permit = (&mut waiting[next]).now_or_never().expect("it is this request's turn");
        }
    }

    #[tokio::test]
    async fn a_standing_queue_refuses_only_its_own_client() {
        let (pool, a, b) = (Pool::new(1), user("a"), user("b"));
        let permit = pool.try_take(&a, 1, 0);
        let mut first = Box::pin(pool.take(&a, 1, 0, LONG));
        assert!((&mut first).now_or_never().is_none());
        let wait = Duration::from_nanos(4);
        assert!(matches!(pool.take(&a, 1, 0, wait).now_or_never(), Some(None)));
        let mut other = Box::pin(pool.take(&b, 1, 0, LONG));
        assert!((&mut other).now_or_never().is_none());
        drop((first, permit));
        assert!(other.await.is_some(), "a request that has ended takes no turn");
        assert_eq!(pool.used(), 0);
    }

    #[tokio::test]
    async fn a_small_request_passes_a_standing_queue_of_large_ones() {
        let (pool, proxy) = (Pool::new(16), user("proxy"));
        let permit = pool.try_take(&proxy, 16, 0);
        let mut large = Box::pin(pool.take(&proxy, 16, 0, LONG));
        assert!((&mut large).now_or_never().is_none());
        let small = lock(&pool.0).enqueue(&proxy, 1, 0, Duration::ZERO).expect("it may wait");
        drop(permit);
        assert_eq!(small.now_or_never().unwrap().unwrap().amount(), 1);
        assert!(large.await.is_some());
    }

    /// Lets a request for 24 of 56 wait while each of `senders` has one for 4 open, and replaces it as soon as it has
    /// ended. Returns how many of them end before the large one is served.
    fn ended_before_a_large_request(senders: &[&str]) -> Option<usize> {
        let (pool, large) = (Pool::new(56), user("large"));
        let senders: Vec<Client> = senders.iter().copied().map(user).collect();
        let send = |client| maybe_done(pool.take(client, 4, 0, LONG).boxed());
        let mut open: Vec<_> = senders.iter().map(send).collect();
        assert!(open.iter_mut().all(|request| request.now_or_never().is_some()));
        let mut waiting = Box::pin(pool.take(&large, 24, 0, LONG));
        (0..1_000).find(|turn| {
            let is_served = (&mut waiting).now_or_never().is_some_and(|permit| permit.is_some());
            let at = turn % open.len();
            if (&mut open[at]).now_or_never().is_some() {
                open[at] = send(&senders[at]);
                (&mut open[at]).now_or_never();
            }
            is_served
        })
    }

    #[tokio::test]
    async fn a_stream_of_smaller_requests_does_not_starve_a_large_one() {
        let machines = ["a", "b", "c", "d", "e", "f", "g", "h", "i", "j"];
        assert_eq!(ended_before_a_large_request(&machines), Some(4));
        assert_eq!(ended_before_a_large_request(&["large"; 4]), Some(5), "of the same client");
    }

    #[tokio::test]
    async fn a_request_that_waits_for_the_share_of_its_client_holds_up_nobody_else() {
        let (pool, greedy) = (Pool::new(56), user("greedy"));
        let _held = pool.try_take(&greedy, 24, 0);
        let mut waiting = Box::pin(pool.take(&greedy, 24, 0, LONG));
        assert!((&mut waiting).now_or_never().is_none());
        assert!((0..100).all(|_| pool.try_take(&user("other"), 4, 0).is_some()));
    }

    #[tokio::test]
    async fn a_waiting_request_holds_up_none_that_has_begun_and_none_after_it_has_ended() {
        let (pool, large, other) = (Pool::new(56), user("large"), user("other"));
        let _held = pool.try_take(&user("slow"), 40, 0);
        let mut waiting = Box::pin(pool.take(&large, 24, 0, LONG));
        assert!((&mut waiting).now_or_never().is_none());
        let begun = pool.try_take(&other, 6, 0).expect("the first one may pass");
        assert!(pool.try_take(&user("third"), 1, 0).is_none());
        assert!(pool.try_take(&other, 1, begun.amount()).is_some());
        drop(waiting);
        assert!(pool.try_take(&user("third"), 1, 0).is_some());
    }

    #[test]
    fn the_addresses_of_one_ipv6_network_are_one_client() {
        let at = |text: &str| Client::at(text.parse().unwrap());
        assert_eq!(at("2001:db8::1"), at("2001:db8::ffff:2"));
        assert_ne!(at("2001:db8::1"), at("2001:db8:0:1::1"));
        assert_eq!(at("::ffff:10.0.0.1"), at("10.0.0.1"));
    }
}
