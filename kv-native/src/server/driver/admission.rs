//! Takes a client's request into the node without overloading it, and repeats the request if that may help.
//!
//! The rules are in [`kv_core::shell::admission`], which cannot block. This file does the waiting, in the task of the
//! request. A *window* limits how many requests of one kind the node works on at a time, and each of them has a *place*
//! in it. A request's [`Gate`] names its window. Requests that are not for keys have none.
//!
//! Each *attempt* reserves memory for its reply, waits for a place, and asks the node. The node gets the reserved size
//! as the *limit* of the reply, and refuses to build a larger one. [`Attempts`] then decides whether to try again, for
//! example with a higher limit. Watches have a queue of their own, and need no place.
//!
//! The memory is counted in `self.reservation`, which holds all that the client's request has reserved so far.
//!
//! Rare waits are boxed, so that the future of every request stays small.

use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::{Reply, ReplyLimit, Request};
use kv_core::model::time::Micros;
use kv_core::shell::admission::{
    Attempts, Gate, Kind, PAUSE_MAX, REPLY_LIMIT_MIN, Retry, RetryPolicy, WatchAttempts,
};
use tokio::sync::Semaphore;
use tokio::time::{sleep, timeout};

use super::Handle;
use crate::server::clock::{duration, micros};
use crate::server::limits::{Admitted, Cause, Shortage, now, with_copies};
use crate::server::meter::OperationLabel;

/// The memory that a watch takes while it waits for one shard or member, in bytes.
pub(crate) const WATCH_BYTES: u64 = memory_for(REPLY_LIMIT_MIN);

/// Some APIs take long lists of keys, and send a request for each. The node works on at most this many of those
/// requests at a time, and the others wait.
static LIST_KEY_PERMITS: Semaphore = Semaphore::const_new(256);

/// For how many request timeouts a read in steps may wait for its memory.
const STEPS_WAIT_IN_TIMEOUTS: u32 = 5;

type Answer = Result<Reply, RequestError>;

impl Handle {
    /// Sends a request as often as its [`Attempts`] say, and measures how long that takes.
    ///
    /// This is not an `async fn`, because its future would then store the request twice: as an argument, and in the
    /// `Attempts`. The same holds for each function that passes a request on to this one.
    pub(crate) fn request_with(
        &self,
        request: Request,
        retry_policy: RetryPolicy,
    ) -> impl Future<Output = Answer> {
        let default_time_limit = micros(self.default_time_limit());
        let start = now();
        let mut attempts = Attempts::new(request, retry_policy, default_time_limit, start);

        async move {
            let result = self.make_attempts(&mut attempts, retry_policy).await;
            // The caller encodes the reply next. Large replies take turns at that, so that small ones can pass.
            self.shared.large_replies.wait(result.as_ref().map_or(0, Reply::bytes)).await;

            // A read that starts over has not failed.
            if let Some(Gate { keyspace: Some(keyspace), kind }) = attempts.gate()
                && (result.is_ok() || !self.reservation.must_start_over())
            {
                let operation = match kind {
                    Kind::Read => OperationLabel::Read,
                    Kind::Write | Kind::Renewal | Kind::Transaction => OperationLabel::Write,
                    Kind::Scan => OperationLabel::Scan,
                };
                let took = duration(now() - start);
                self.meter().count_request(keyspace, operation, took, result.as_ref().err());
            }
            result
        }
    }

    /// Runs a read that collects its answer [in steps](crate::server::limits::Reservation::in_steps).
    pub(crate) async fn in_steps<T, E, Read>(&self, read: impl Fn() -> Read) -> Result<T, E>
    where
        Read: Future<Output = Result<T, E>>,
    {
        let wait = self.default_time_limit() * STEPS_WAIT_IN_TIMEOUTS;
        Box::pin(self.reservation.in_steps(wait, read)).await
    }

    /// Makes attempts until one succeeds, or no further one is allowed.
    async fn make_attempts(&self, attempts: &mut Attempts, retry_policy: RetryPolicy) -> Answer {
        // The node checks the rights itself. This early check only keeps callers without rights from taking places.
        self.permissions().check(attempts.request())?;

        // Only a reply with values needs reserved memory.
        let gate_with_values = attempts.gate().filter(|gate| gate.kind.returns_values());
        let needs_memory = gate_with_values.is_some();
        // The size that recent replies suggest. Only the first attempt uses it.
        let mut guess = gate_with_values.and_then(|gate| self.shared.windows.guess(gate));

        loop {
            let list_permit = match retry_policy {
                RetryPolicy::List { is_long: true, .. } => {
                    Some(Box::pin(LIST_KEY_PERMITS.acquire()).await)
                }
                _ => None,
            };
            let reserved = if needs_memory {
                self.reserve_for_reply(attempts, guess.take()).await
            } else {
                Ok(())
            };
            let has_memory = reserved.is_ok();
            if !has_memory && self.reservation.must_start_over() {
                return Err(RequestError::Busy);
            }
            let result = match reserved {
                Ok(()) => self.ask_in_window(attempts).await,
                Err(error) => Err(error),
            };
            drop(list_permit);
            if needs_memory && has_memory {
                self.resize_to_reply(attempts.limit(), &result);
            }

            let retry = match &result {
                // Only a request to move a leader is repeated after a success, because its reply may just say that the
                // move has begun. That request has no gate, so all requests for keys skip the check.
                Ok(reply) if attempts.gate().is_none() => attempts.next_after(reply, now()),
                Ok(_) => None,
                Err(error) => attempts.next(error, now()),
            };
            match retry {
                Some(Retry::Now) => {}
                Some(Retry::After(pause)) if self.may_recover() => {
                    Box::pin(self.await_change(pause)).await
                }
                _ => {
                    // A refusal for lack of memory was counted already.
                    if has_memory && matches!(result, Err(RequestError::Busy)) {
                        self.limits().refusals.count(Cause::Overload, self.reservation.client());
                    }
                    return result;
                }
            }
        }
    }

    /// Waits for a place in the request's window, if it needs one. Then asks the node, again and again while it is
    /// busy.
    async fn ask_in_window(&self, attempts: &mut Attempts) -> Answer {
        let mut place = None;
        if let Some(ticket) = attempts.ticket() {
            let admitted = self.shared.windows.enter(self.reservation.client(), ticket).await;
            place = Some(admitted.ok_or(RequestError::Busy)?);
        }
        attempts.on_admitted(now());

        loop {
            let result = self.ask_once(attempts, &mut place).await;
            if let (Ok(reply), Some(place)) = (&result, &mut place) {
                place.note_reply_size(reply.bytes());
            }
            let Err(RequestError::Busy) = result else { return result };

            let longest = place.as_ref().map_or(PAUSE_MAX, Admitted::longest_pause);
            let pause = attempts.pause_while_busy(longest, now()).ok_or(RequestError::Busy)?;
            Box::pin(sleep(duration(pause))).await;
        }
    }

    /// Asks the node once. A request whose timeout is longer than the default gives up its `place` after the default
    /// time, and keeps waiting. By then it waits for something other than this node, and should not keep others out.
    async fn ask_once(&self, attempts: &Attempts, place: &mut Option<Admitted>) -> Answer {
        let mut answer =
            std::pin::pin!(self.ask(&self.shared.clients, attempts.request(), attempts.limit()));
        if let Some(limit) = attempts.keeps_place_for() {
            match Box::pin(timeout(duration(limit), &mut answer)).await {
                Ok(result) => return result,
                Err(_) => *place = None,
            }
        }
        answer.await
    }

    /// Whether waiting may help: the driver still runs, and the node is a member.
    fn may_recover(&self) -> bool {
        !self.shared.clients.is_closed() && self.shared.status.latest().is_member()
    }

    /// Waits for the end of a pause, or for a change such as a new link.
    async fn await_change(&self, pause: Micros) {
        let mut status = self.status_watch();
        status.mark_unchanged();
        let _ = timeout(duration(pause), status.changed()).await;
    }

    /// Sends a watch. Watches reach the node through a queue of their own, and take no place in a window. If there is
    /// no memory for the reply, the watch waits for some, and finally fails with [`Unavailable::ReplyTooLarge`].
    pub(crate) async fn watch(&self, request: &Request) -> Result<Reply, RequestError> {
        let mut attempts = WatchAttempts::new(micros(self.default_time_limit()));
        loop {
            let limit = attempts.limit();
            if self.reservation.try_grow_for_reply(memory_for(limit)).is_err() {
                let pause = attempts.pause_for_memory(now());
                let pause = pause.inspect_err(|_| self.reservation.count_refusal())?;
                sleep(duration(pause)).await;
                continue;
            }

            let result = self.ask(&self.shared.watches, request, limit).await;
            self.resize_to_reply(limit, &result);
            let tries_again = result.as_ref().is_err_and(|error| attempts.next(error));
            if !tries_again {
                return result;
            }
        }
    }

    /// Reserves the memory for a reply up to the attempt's limit. If a `guess` says that the reply will be larger, and
    /// that much memory is free now, the guess becomes the limit.
    async fn reserve_for_reply(
        &self,
        attempts: &mut Attempts,
        guess: Option<ReplyLimit>,
    ) -> Result<(), RequestError> {
        if let Some(guess) = guess
            && self.reservation.try_grow(memory_for(guess)).is_ok()
        {
            attempts.begin_with(guess);
            return Ok(());
        }

        let limit = attempts.limit();
        match self.reservation.grow_for_reply(memory_for(limit)).await {
            Ok(()) => Ok(()),
            Err(Shortage::Busy) => Err(RequestError::Busy),
            Err(Shortage::TooLarge) => Err(Unavailable::ReplyTooLarge { bytes: limit.0 }.into()),
        }
    }

    /// Keeps only as much of the reserved memory as the reply takes.
    fn resize_to_reply(&self, limit: ReplyLimit, result: &Answer) {
        let limit = u64::from(limit.0);
        let bytes = result.as_ref().map_or(0, Reply::bytes);
        match limit.checked_sub(bytes) {
            Some(unused) => self.reservation.shrink(with_copies(unused)),
            // A reply can exceed its limit: each replica's siblings fit, but the reply merges those of several.
            // The reply exists already, so its memory is counted even if none is free.
            None => self.reservation.force(with_copies(bytes - limit)),
        }
    }
}

/// The memory for a reply of this size, including the copies that are made on its way to the client.
const fn memory_for(limit: ReplyLimit) -> u64 {
    with_copies(limit.0 as u64)
}
