//! A server behind the proxy: how to reach it, and how it has been doing.
//!
//! A client sends the proxy a list of keys, and the proxy sends each server a *batch* with that server's share.
//! If several servers have a key, it goes to the one with the lowest [`Cost`]. So each [`Server`] tracks its latency,
//! and the batches that it is working on ([`Load`]).
//!
//! A server is *failing* if its last request got no answer. It is then the last choice. It is *silent* if it answers
//! nothing at all. Requests of clients then fail at once, until the server answers one of the proxy's own requests.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;

use axum::body::Body;
use axum::http::header::{AUTHORIZATION, HOST};
use axum::http::{HeaderMap, HeaderName, Method, Request, StatusCode};
use bytes::Bytes;
use kv_core::model::error::{Code, RequestError};
use tokio::time::{Instant, timeout_at};

use super::channel::{Channel, exposure};
use super::placement::address_hash;
use super::pool::{NoResponse, Pool};
use crate::api::compat::pairs::ERROR;
use crate::api::http::error::{ErrorBody, Failure};
use crate::server::limits::{self, Cause, Reservation, Shortage};

/// How long a server may take to answer. It is longer than a node usually waits for other nodes.
const ANSWER_WAIT: Duration = Duration::from_secs(8);
/// A request that times out makes its server silent only if the server has answered nothing else within this time.
/// Otherwise, the server is only slow, and still gets requests.
const SILENCE_MIN: Duration = Duration::from_secs(4);
/// The most requests to a server at a time. Each takes a connection there, too.
const REQUESTS_MAX: u64 = 256;
/// How long a further request waits until one of those has ended.
const PERMIT_WAIT: Duration = Duration::from_secs(1);
/// The most bytes of a request or an answer whose duration says how fast a server is. Longer ones take longer
/// on every server.
const SHORT_BYTES: usize = 4 << 10;

/// A node accepts a token in either of these headers.
pub(super) static TOKEN_HEADERS: [HeaderName; 2] =
    [AUTHORIZATION, HeaderName::from_static("token")];

/// About how long a server needs for each key of a batch, in microseconds.
const KEY_MICROS: u64 = 50;

/// A server, and how it has been doing.
#[derive(Debug)]
pub(super) struct Server {
    /// The address, as `HOST:PORT`.
    pub(super) address: String,
    /// The hash of the address, which decides which keys belong here if there is no cluster.
    pub(super) hash: u64,
    channel: Channel,
    /// The connections to the server.
    pool: Pool,
    /// The `REQUESTS_MAX` permits for requests, which all clients of the proxy share.
    permits: Arc<limits::Pool>,
    /// How many batches the server is working on for this proxy.
    batches: AtomicU64,
    /// How many keys those batches have.
    keys: AtomicU64,
    /// How long short requests take on average, in microseconds; 0 if unknown.
    latency_us: AtomicU64,
    /// Whether the last request got no answer.
    is_failing: AtomicBool,
    /// Whether the last request got no answer within [`ANSWER_WAIT`], and no other one for [`SILENCE_MIN`].
    is_silent: AtomicBool,
}

/// How unattractive a server is for a further key. The server with the lowest cost gets the key.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Cost {
    /// Compared first, so that failing servers come last.
    is_failing: bool,
    /// How long the key is likely to take.
    micros: u64,
}

impl Server {
    /// The server at this address.
    pub(super) fn new(address: String, channel: Channel) -> Self {
        Self {
            hash: address_hash(&address),
            address,
            channel,
            pool: Pool::default(),
            permits: limits::Pool::new(REQUESTS_MAX),
            batches: AtomicU64::new(0),
            keys: AtomicU64::new(0),
            latency_us: AtomicU64::new(0),
            is_failing: AtomicBool::new(false),
            is_silent: AtomicBool::new(false),
        }
    }

    /// Sends a request, at most once, and waits for the answer. The failure says whether the request may have
    /// taken effect.
    pub(super) async fn call(
        &self,
        method: Method,
        path: &str,
        headers: &HeaderMap,
        body: Bytes,
        reservation: &Reservation,
    ) -> Result<Answer, Failure> {
        let has_token = TOKEN_HEADERS.iter().any(|name| headers.contains_key(name));
        if matches!(self.channel, Channel::PlainWithoutTokens) && has_token {
            return Err(Failure::new(Code::InsecureConnection, exposure(&self.address)));
        }

        let client = reservation.client();
        let Some(_permit) = self.permits.take_one(client, PERMIT_WAIT).await else {
            reservation.limits().refusals.count(Cause::Overload, client);
            return Err(RequestError::Busy.into());
        };

        let has_short_body = body.len() <= SHORT_BYTES;
        // The pairs API reads with POST, because the keys are in the body.
        let is_read = matches!(method, Method::GET | Method::POST);
        let mut request = Request::builder().method(method).uri(path).header(HOST, &self.address);
        for (name, value) in headers {
            request = request.header(name, value);
        }
        let request = request.body(Body::from(body)).map_err(|error| {
            self.unavailable(&format!("is not a valid address: {error}; nothing was changed"))
        })?;

        let start = Instant::now();
        let deadline = start + ANSWER_WAIT;
        let result = timeout_at(
            deadline,
            self.pool.send(&self.address, &self.channel, request, reservation),
        )
        .await;

        let failure = match result {
            Ok(Ok(response)) => {
                let (head, body) = response.into_parts();
                let both_are_short = has_short_body && body.len() <= SHORT_BYTES;
                self.note_answer(both_are_short.then(|| start.elapsed()));
                return Ok(Answer { status: head.status, headers: head.headers, body });
            }
            Ok(Err(NoResponse::ReplyTooLarge(shortage))) => {
                // The proxy lacks memory for the reply. The server has answered, so it is not marked as failing.
                let code = if shortage == Shortage::Busy { Code::Busy } else { Code::BodyTooLarge };
                return Err(Failure::new(code, shortage.message()));
            }
            Ok(Err(NoResponse::NotSent(cause))) => self.unavailable(&format!(
                "cannot be reached ({cause}); nothing was changed. Check that a node is running there"
            )),
            Ok(Err(NoResponse::Interrupted(cause))) => {
                self.no_answer(&format!("did not send a complete answer ({cause})"), is_read)
            }
            Err(_) => {
                let is_silent = !self.pool.has_responded_within(SILENCE_MIN);
                self.is_silent.store(is_silent, Ordering::Relaxed);
                self.no_answer(&format!("did not answer within {ANSWER_WAIT:?}"), is_read)
            }
        };
        self.is_failing.store(true, Ordering::Relaxed);
        Err(failure)
    }

    /// The cost of a key that joins a batch which the caller has already begun for this server.
    pub(super) fn cost_in_open_batch(&self) -> Cost {
        self.cost_with(self.batches.load(Ordering::Relaxed))
    }

    /// The cost of a key, or of any other request, that needs a further batch.
    pub(super) fn cost_in_new_batch(&self) -> Cost {
        self.cost_with(self.batches.load(Ordering::Relaxed) + 1)
    }

    /// The latency counts once for each batch, and each key adds only `KEY_MICROS`. If the latency counted for each
    /// key, a slightly faster server would get far more than its share of a long list.
    fn cost_with(&self, batches: u64) -> Cost {
        let latency_us = self.latency_us.load(Ordering::Relaxed).max(1);
        let waiting = latency_us.saturating_mul(batches);
        let working = KEY_MICROS * self.keys.load(Ordering::Relaxed);
        Cost {
            is_failing: self.is_failing.load(Ordering::Relaxed),
            micros: waiting.saturating_add(working),
        }
    }

    /// Fails if the server has stopped answering, so that no request is sent to it.
    pub(super) fn refuse_if_silent(&self) -> Result<(), Failure> {
        if self.is_silent.load(Ordering::Relaxed) {
            return Err(
                self.unavailable("is not responding; nothing was changed. Try again shortly")
            );
        }
        Ok(())
    }

    /// Records that the server has not answered in time, although it may be only slow. Returns the failure.
    pub(super) fn note_late_answer(&self) -> Failure {
        self.is_failing.store(true, Ordering::Relaxed);
        self.unavailable("is not responding; nothing was changed. Check that its node is running")
    }

    /// Records an answer, with its duration if request and answer were short.
    pub(super) fn note_answer(&self, took: Option<Duration>) {
        self.is_failing.store(false, Ordering::Relaxed);
        self.is_silent.store(false, Ordering::Relaxed);

        let Some(took) = took.and_then(|took| u64::try_from(took.as_micros()).ok()) else { return };
        // A moving average, in which the new duration has a weight of a quarter.
        let average = match self.latency_us.load(Ordering::Relaxed) {
            0 => took,
            before => before - before / 4 + took / 4,
        };
        self.latency_us.store(average, Ordering::Relaxed);
    }

    fn unavailable(&self, problem: &str) -> Failure {
        let message = format!("{} {problem}", self.address);
        Failure::new(Code::NodeUnreachable, message)
    }

    /// The failure of a request that was sent but not answered. For a write, the outcome is unknown.
    fn no_answer(&self, problem: &str, is_read: bool) -> Failure {
        if is_read {
            return self.unavailable(&format!("{problem}; nothing was changed. Try again shortly"));
        }

        let message = format!(
            "{} {problem}; a write may have taken effect or may still do so, so retry only if repeating it is harmless",
            self.address
        );
        Failure::new(Code::Timeout, message)
    }
}

/// One batch of keys, which counts towards the [`Cost`] of its server until this is dropped.
pub(super) struct Load {
    pub(super) server: Arc<Server>,
    keys: u64,
}

impl Load {
    /// Begins an empty batch.
    pub(super) fn new(server: Arc<Server>) -> Self {
        server.batches.fetch_add(1, Ordering::Relaxed);
        Self { server, keys: 0 }
    }

    pub(super) fn add_key(&mut self) {
        self.keys += 1;
        self.server.keys.fetch_add(1, Ordering::Relaxed);
    }
}

impl Drop for Load {
    fn drop(&mut self) {
        self.server.batches.fetch_sub(1, Ordering::Relaxed);
        self.server.keys.fetch_sub(self.keys, Ordering::Relaxed);
    }
}

/// The answer of a server.
#[derive(Debug)]
pub(super) struct Answer {
    pub(super) status: StatusCode,
    pub(super) headers: HeaderMap,
    pub(super) body: Bytes,
}

impl Answer {
    /// The failure that an unexpected answer stands for.
    pub(super) fn failure(&self, server: &Server) -> Failure {
        if let Ok(body) = serde_json::from_slice::<ErrorBody>(&self.body) {
            return Failure::relayed(self.status, body);
        }

        let message = format!(
            "{} does not appear to be a kv node ({}); check its address",
            server.address, self.status
        );
        let failure = Failure::new(Code::BadPeer, message);
        // A status of 4xx means that the request was refused. After any other, a write may have taken effect.
        if self.status.is_client_error() { failure } else { failure.unknown() }
    }

    /// Why some keys of a batch failed.
    pub(super) fn partial_failure(&self) -> Failure {
        let reason = self.headers.get(ERROR).and_then(|reason| reason.to_str().ok());
        let message = reason.unwrap_or("the server could not serve this key");
        Failure::new(Code::NodeUnreachable, message)
    }
}

#[cfg(test)]
mod tests {
    use std::future::pending;

    use axum::Router;
    use axum::routing::get;
    use tokio::net::TcpListener;
    use tokio::time::interval;

    use super::*;
    use crate::server::limits::{Budget, Limits, Program};

    #[tokio::test]
    #[ignore = "slow"]
    async fn a_timeout_stops_other_requests_only_if_the_server_answers_none() {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let routes = Router::new().route("/never", get(pending::<()>));
        tokio::spawn(axum::serve(listener, routes).into_future());
        let limits = Limits::new(Budget { mib: 256, program: Program::Proxy }, 8, 0, Duration::MAX);
        let is_answered = async |server: &Server, path| {
            let headers = HeaderMap::new();
            let reservation = Reservation::own(&limits);
            server.call(Method::GET, path, &headers, Bytes::new(), &reservation).await.is_ok()
        };
        let passes_after_timeout = async |server: &Server| {
            assert!(!is_answered(server, "/never").await);
            server.refuse_if_silent().is_ok()
        };
        let slow = Server::new(address.clone(), Channel::Plain);
        let silent = Server::new(address, Channel::Plain);
        let other_client = async {
            let mut ticks = interval(SILENCE_MIN / 10);
            while is_answered(&slow, "/").await {
                ticks.tick().await;
            }
        };
        let both =
            async { tokio::join!(passes_after_timeout(&slow), passes_after_timeout(&silent)) };
        tokio::select! {
            passes = both => assert_eq!(passes, (true, false)),
            () = other_client => panic!("the other client got no answer"),
        }
    }
}
