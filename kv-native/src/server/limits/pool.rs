//! A limited resource, such as memory or open requests, that the tasks of clients take from and wait for.
//!
//! The [pool of the core](admission::Pool) decides who gets how much, so that clients share fairly, but it cannot
//! block. This file adds a lock, lets tasks wait in its queue, and returns each amount as a [`Permit`], which gives the
//! amount back when it is dropped.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use kv_core::shell::admission::{self, Client, Demand};
use tokio::sync::oneshot::Sender;

use super::waiting::{Waiting, now};
use crate::server::clock::micros;
use crate::server::mutex::lock;

/// The core's pool. Each request in its queue is represented by the channel on which it awaits its permit.
type State = admission::Pool<Sender<Permit>>;

/// What a request holds before its first permit.
const NOTHING_HELD: u64 = 0;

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

/// A permit that is [held for a long time](admission::Pool::begin_long_lived), as by a watch.
#[derive(Debug)]
pub(crate) struct LongLivedPermit(Permit);

/// The demand of a request that holds nothing yet.
pub(super) fn first_demand(client: &Client, amount: u64) -> Demand {
    Demand { client: client.clone(), amount, already_held: NOTHING_HELD, stalls: true }
}

impl Pool {
    pub(crate) fn new(capacity: u64) -> Arc<Self> {
        Arc::new(Self(Mutex::new(State::new(capacity))))
    }

    /// Takes one unit for a request that holds none yet, if it fits now.
    pub(crate) fn try_take_one(self: &Arc<Self>, client: &Client) -> Option<Permit> {
        self.try_take(client, 1, NOTHING_HELD)
    }

    /// Like [`Self::try_take_one`], but waits for at most `wait`.
    pub(crate) async fn take_one(
        self: &Arc<Self>,
        client: &Client,
        wait: Duration,
    ) -> Option<Permit> {
        self.take(first_demand(client, 1), wait).await
    }

    /// Takes an amount if it fits now. `already_held` is what the same request has taken before. The pool needs that
    /// number because a client's only request may exceed the client's share.
    pub(crate) fn try_take(
        self: &Arc<Self>,
        client: &Client,
        amount: u64,
        already_held: u64,
    ) -> Option<Permit> {
        let demand = Demand { already_held, ..first_demand(client, amount) };
        let is_taken = lock(&self.0).try_take(&demand);
        if is_taken { Some(self.permit(demand)) } else { None }
    }

    /// Like [`Self::try_take`], but waits for at most `wait`.
    pub(crate) async fn take(self: &Arc<Self>, demand: Demand, wait: Duration) -> Option<Permit> {
        let client = &demand.client;
        let wait = micros(wait);

        // If the wait times out or this future is dropped, `waiting` takes the request out of the queue. The request is
        // recognized there by its closed channel.
        let withdraw = || self.change(|state| state.withdraw(client, Sender::is_closed));
        let mut waiting = Waiting::new(withdraw);

        // The core calls `begin` only if it queues the request.
        let decision = lock(&self.0).take(&demand, wait, now(), || waiting.begin());
        waiting.end(decision.map(|()| self.permit(demand.clone())), wait).await
    }

    /// Takes an amount whether or not it fits. This accounts for something that exists already.
    pub(crate) fn force(self: &Arc<Self>, client: &Client, amount: u64) -> Permit {
        lock(&self.0).force(client, amount);
        self.permit(first_demand(client, amount))
    }

    pub(crate) fn used(&self) -> u64 {
        lock(&self.0).used()
    }

    /// The most that one client holds, and what nobody holds.
    pub(crate) fn largest_share_and_rest(&self) -> (u64, u64) {
        lock(&self.0).largest_share_and_rest()
    }

    fn permit(self: &Arc<Self>, demand: Demand) -> Permit {
        Permit { pool: Arc::clone(self), client: demand.client, amount: demand.amount }
    }

    /// Changes the state, and wakes the waiting requests that fit now.
    fn change(self: &Arc<Self>, change: impl FnOnce(&mut State)) {
        let mut state = lock(&self.0);
        change(&mut state);
        let served = state.serve();
        // Unlock before sending: a failed send drops its permit, and that takes the lock again.
        drop(state);

        for (demand, waiter) in served {
            // If the request has ended meanwhile, this drops the permit.
            let _ = waiter.send(self.permit(demand));
        }
    }
}

impl Permit {
    pub(crate) fn amount(&self) -> u64 {
        self.amount
    }

    pub(crate) fn into_long_lived(self) -> LongLivedPermit {
        lock(&self.pool.0).begin_long_lived(&self.client, self.amount);
        LongLivedPermit(self)
    }

    /// Adds another permit of the same client from the same pool.
    pub(crate) fn merge(&mut self, mut other: Self) {
        // `other` is left with nothing, so dropping it gives nothing back.
        self.amount += std::mem::take(&mut other.amount);
    }

    /// Gives back up to this amount. Returns how much that was.
    pub(crate) fn give_back(&mut self, amount: u64) -> u64 {
        let amount = amount.min(self.amount);
        if amount > 0 {
            self.amount -= amount;
            self.pool.change(|state| state.give_back(&self.client, amount));
        }
        amount
    }
}

impl Drop for Permit {
    fn drop(&mut self) {
        self.give_back(self.amount);
    }
}

impl Drop for LongLivedPermit {
    // This only ends the long-lived status. The inner permit is dropped next, and gives the amount back.
    fn drop(&mut self) {
        let Permit { pool, client, amount } = &self.0;
        lock(&pool.0).end_long_lived(client, *amount);
    }
}

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[tokio::test]
    async fn a_request_that_has_ended_takes_no_turn_and_keeps_nothing() {
        let pool = Pool::new(1);
        let client = Client::Own;
        let permit = pool.try_take(&client, 1, 0);
        let mut waiting =
            [(); 3].map(|()| Box::pin(pool.take_one(&client, Duration::from_secs(3_600))));
        assert!(waiting.iter_mut().all(|request| request.now_or_never().is_none()));
        let [queued, served, last] = waiting;
        drop((queued, permit, served));
        assert!(last.await.is_some());
        assert_eq!(pool.used(), 0);
    }
}
