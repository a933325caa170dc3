//! How a drill sends requests to its cluster, and waits for their outcomes.
//!
//! Each request is recorded with its outcome as a numbered *exchange*. A `send` method returns that number, with which
//! a drill can later wait for the outcome. A `call` method waits at once. The outer error of a `Verdict<Outcome>` fails
//! the drill, while the inner one is the node's answer. Nodes are named by their index, so node 0 is `n1` in messages.

use kv_core::model::error::{Invalid, RequestError};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::shell::admission;

use super::cluster::{Cluster, LONGEST_WAIT};
use super::keyspace::request;
use super::{Verdict, require};
use kv_sim::clients::client::{ChosenRequest, Client};
use kv_sim::clients::history::{Exchange, NEVER};
use kv_sim::clients::requests::Outcome;

impl Cluster {
    /// Sends a request without waiting. Returns the number for [`Self::await_outcome`].
    pub(super) fn send(&mut self, node: u16, request: Request) -> u64 {
        self.record_and_send(None, Exchange::OF_DRILL, node, request)
    }

    /// Like [`Self::send`], but as a server sends a user's request: the size of the reply is limited, and an attempt
    /// that has changed nothing is repeated.
    pub(super) fn send_as(&mut self, user: &str, node: u16, request: Request) -> u64 {
        self.record_and_send(Some(user), Exchange::OF_DRILL, node, request)
    }

    /// Like [`Self::send`], for the next request of a client.
    pub(super) fn send_next(&mut self, client: &mut dyn Client) -> Verdict<u64> {
        let situation = self.world.clients().situation(&self.world);
        let node = client.choose_node(&situation, &mut self.rng).ok_or("no node suits a client")?;
        Ok(match client.next_request(&situation, &mut self.rng) {
            ChosenRequest::Operation(operation) => self.send(node, request(&operation)),
            ChosenRequest::OfUser(..) => {
                // Such a request is not recorded as an exchange, so `await_outcome` could not find its answer.
                return Err("the requests of users are no exchanges".into());
            }
            ChosenRequest::Other(kind, request) => self.record_and_send(None, kind, node, request),
        })
    }

    /// Sends a request, and returns its number. `kind` tells the checkers what sort of client has asked.
    fn record_and_send(
        &mut self,
        user: Option<&str>,
        kind: &'static str,
        node: u16,
        request: Request,
    ) -> u64 {
        let exchange = Exchange::new(kind, node, request, self.world.now());
        // The drill reads the answer from the exchange.
        let waiting_client = None;
        let submission = self.world.clients_mut().exchange(waiting_client, exchange);
        let sender = user.map(|name| admission::Client::User(name.into()));
        self.world.ask_as(sender, submission);

        // The number of an exchange is its place in the list, and this exchange is the last one.
        self.world.clients().exchanges().len() as u64 - 1
    }

    /// Waits for the outcome of a request. Every request must end, in one way or another.
    pub(super) fn await_outcome(&mut self, number: u64) -> Verdict<Outcome> {
        let limit = self.world.now() + LONGEST_WAIT;
        while self.is_unanswered(number) {
            let time_after_step = self.world.step();
            require!(time_after_step < limit, "a request is never answered");
        }
        Ok(self.exchange(number).outcome.clone())
    }

    /// Whether the request with this number is still unanswered.
    pub(super) fn is_unanswered(&self, number: u64) -> bool {
        self.exchange(number).ended == NEVER
    }

    /// The record of the request with this number.
    pub(super) fn exchange(&self, number: u64) -> &Exchange {
        &self.world.clients().exchanges()[number as usize]
    }

    /// Sends a request, and waits for its outcome, which may be an error.
    pub(super) fn call(&mut self, node: u16, request: Request) -> Verdict<Outcome> {
        let number = self.send(node, request);
        self.await_outcome(number)
    }

    /// Sends a request, and requires that it succeeds.
    pub(super) fn call_expecting_ok(&mut self, node: u16, request: Request) -> Verdict<Reply> {
        Ok(self.call_all([(node, request)].into())?.remove(0))
    }

    /// Sends requests at the same time, and requires that all succeed.
    pub(super) fn call_all(&mut self, requests: Vec<(u16, Request)>) -> Verdict<Vec<Reply>> {
        let sent: Vec<u64> =
            requests.iter().map(|(node, request)| self.send(*node, request.clone())).collect();

        let mut replies = Vec::new();
        for (number, (node, request)) in sent.into_iter().zip(requests) {
            let outcome = self.await_outcome(number)?;
            replies.push(outcome.map_err(|error| describe_failure(node, &request, &error))?);
        }
        Ok(replies)
    }

    /// Repeats a request at random nodes until it succeeds. Repeating it must be harmless.
    pub(super) fn call_with_retries(&mut self, request: &Request) -> Verdict<Reply> {
        self.retry_until_ok(request, Self::any_node)
    }

    /// Like [`Self::call_with_retries`], always at the same node.
    pub(super) fn call_with_retries_at(&mut self, node: u16, request: &Request) -> Verdict<Reply> {
        self.retry_until_ok(request, |_| node)
    }

    /// Repeats a request until it succeeds, for a minute or more.
    fn retry_until_ok(
        &mut self,
        request: &Request,
        choose_node: impl Fn(&mut Self) -> u16,
    ) -> Verdict<Reply> {
        let limit = self.world.now() + self.millis(60_000).plus_latencies(200);
        loop {
            let node = choose_node(self);
            match self.call(node, request.clone())? {
                Ok(reply) => return Ok(reply),
                Err(_) if self.world.now() < limit => {}
                Err(error) => return Err(describe_failure(node, request, &error)),
            }
            self.run_for(self.millis(100).plus_latencies(1));
        }
    }

    /// Repeats an operator's request until it is reported as complete, at most 20 times.
    pub(super) fn call_until_done(&mut self, node: u16, request: &Request) -> Verdict {
        let mut outcome = Ok(Reply::InProgress);
        for _ in 0..20 {
            outcome = self.call(node, request.clone())?;
            // If the request removes a member, "unknown member" means that an earlier attempt has succeeded.
            if let Ok(Reply::Done) | Err(RequestError::Invalid(Invalid::UnknownMember)) = outcome {
                return Ok(());
            }
            self.run_for(Micros::from_millis(500));
        }
        Err(format!("{request:?} ends with {outcome:?}"))
    }
}

/// The message for a request that should have succeeded.
pub(super) fn describe_failure(node: u16, request: &Request, error: &RequestError) -> String {
    // `.120` keeps only the first 120 characters of the request.
    format!("n{} fails with \"{error}\": {:.120}", node + 1, format!("{request:?}"))
}
