//! The way of every request into the node: rights, room for the reply, and a place in a [`Window`].
//!
//! A read reserves as much as replies of its kind have needed lately. If the node finds more, it says how much, and the
//! read is repeated with that room. A write that the node cannot take yet keeps its place and tries again, so a slow disk
//! or link fills the window, and further clients are refused.

use std::borrow::Cow;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::request::admin::Certainty;
use kv_core::model::request::causal::{Access, CausalRequest};
use kv_core::model::request::eventual::EventualRequest;
use kv_core::model::request::strong::StrongRequest;
use kv_core::model::request::{Reply, Request, Room};
use kv_core::model::time::Micros;
use kv_core::pins;
use tokio::time::{Instant, sleep};

use super::Handle;
use super::handle::micros;
use super::users::CheckedBy;
use crate::server::limits::{Cause, Shortage, Window, with_copies};

/// The least room of a read, in bytes.
const ROOM_MIN: u32 = 4 << 10;

/// A read that is refused with a guessed room of this many bytes tries again with the least.
const LARGE_GUESS: u32 = 64 << 10;

/// What a scan counts in its window at least, in bytes. It may read much more than it returns.
const SCAN_BYTES: u64 = 250 << 10;

/// The memory that a watch takes while it waits for one shard or member, in bytes.
pub(crate) const WATCH_BYTES: u64 = with_copies(ROOM_MIN as u64);

/// For how many request timeouts a watch waits for a busy node.
const WATCH_TIMEOUTS: u32 = 5;

/// The first and the longest pause before a request is offered again to a node that is busy.
const PAUSES: (Duration, Duration) = (Duration::from_millis(2), Duration::from_millis(50));

/// The windows of a node: for each keyspace and for backups, one for each [`Kind`]. So an outage of one does not fill
/// the others.
#[derive(Default)]
pub(super) struct Admission([[Lane; 4]; 4]);

#[derive(Default)]
struct Lane {
    window: Window,
    /// The room that the last read has needed.
    room: AtomicU32,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Kind {
    Write,
    /// A write whose reply may contain values. If it needs more room, it has changed nothing.
    Transaction,
    Read,
    Scan,
}

impl Handle {
    /// Sends a request. It is repeated only while the node is busy, needs more room for the reply, or doubts its users.
    pub(crate) async fn request_once(&self, request: &Request) -> Result<Reply, RequestError> {
        loop {
            let checked_by = self.checked(request)?;
            let result = self.admit(request, &checked_by).await;
            if result.is_ok() && matches!(classify(request), Some((_, Kind::Read | Kind::Scan, _)))
            {
                self.check_again(request, &checked_by).await?;
            }
            if !self.was_returned(&result).await? {
                return result;
            }
        }
    }

    async fn admit(
        &self,
        request: &Request,
        checked_by: &CheckedBy,
    ) -> Result<Reply, RequestError> {
        let Some((keyspace, kind, timeout)) = classify(request) else {
            return self.ask(&self.shared.clients, (request, checked_by), Room::ANY).await;
        };
        let lane = &self.shared.admission.0[keyspace][kind as usize];
        if kind == Kind::Write {
            let result = self
                .ask_in_window((&lane.window, kind), (request, checked_by), Room(0), timeout)
                .await;
            return result.inspect_err(|error| self.count_overload(error));
        }
        let guess = lane.room.load(Relaxed);
        let is_reserved =
            guess > ROOM_MIN && self.reservation.try_grow(with_copies(guess.into())).is_ok();
        let mut room = if is_reserved { guess } else { self.reserve(ROOM_MIN).await? };
        let mut may_be_small = kind == Kind::Read && room >= LARGE_GUESS;
        let mut request = Cow::Borrowed(request);
        loop {
            let start = Instant::now();
            let result = self
                .ask_in_window((&lane.window, kind), (&request, checked_by), Room(room), timeout)
                .await;
            match self.settle(room, &result) {
                // A page may have grown by the next attempt.
                Some(needed) if kind == Kind::Scan => {
                    room = needed.max(room.saturating_mul(4).min(3 << 19))
                }
                Some(needed) => room = needed,
                // It must not be refused for the size of somebody else's value.
                None if may_be_small && matches!(result, Err(RequestError::Busy)) => {
                    room = ROOM_MIN
                }
                None => {
                    if let Ok(reply) = &result {
                        lane.room.store(
                            u32::try_from(reply.bytes() / 8 * 9).unwrap_or_default(),
                            Relaxed,
                        );
                    }
                    return result.inspect_err(|error| self.count_overload(error));
                }
            }
            may_be_small = false;
            request.to_mut().deduct(micros(start.elapsed()), micros(self.default_time_limit()));
            self.reserve(room).await?;
        }
    }

    /// Counts a request for keys that has ended, with all its attempts.
    pub(crate) fn measure(
        &self,
        request: &Request,
        start: Instant,
        result: &Result<Reply, RequestError>,
    ) {
        if let Some((keyspace @ ..3, kind, _)) = classify(request) {
            let operation = match kind {
                Kind::Read => 0,
                Kind::Write | Kind::Transaction => 1,
                Kind::Scan => 2,
            };
            self.meter().request(keyspace, operation, start.elapsed(), result.as_ref().err());
        }
    }

    /// Sends a watch. It waits in a separate queue, so it never takes the place of a read or write. If there is no
    /// memory for its changes, it waits for that, too, and then fails with [`Unavailable::NoRoom`].
    pub(crate) async fn watch(&self, request: &Request) -> Result<Reply, RequestError> {
        let (mut room, mut deadline) = (ROOM_MIN, None);
        loop {
            let checked_by = self.checked(request)?;
            if self.reservation.try_grow_for_reply(with_copies(room.into())).is_err() {
                if *deadline.get_or_insert_with(|| self.watch_deadline()) < Instant::now() {
                    self.reservation.count_refusal();
                    return Err(Unavailable::NoRoom { bytes: room }.into());
                }
                sleep(PAUSES.1).await;
                continue;
            }
            let result = self.ask(&self.shared.watches, (request, &checked_by), Room(room)).await;
            match self.settle(room, &result) {
                Some(needed) => room = needed.max(room.saturating_mul(2).min(3 << 19)),
                None if self.was_returned(&result).await? => {}
                None => {
                    // The wait may have been long, and the caller's rights may have ended.
                    self.await_users(Certainty::Current).await?;
                    return self.check(request).and(result);
                }
            }
        }
    }

    /// When a watch ends if it cannot read a change that it has found now.
    pub(crate) fn watch_deadline(&self) -> Instant {
        Instant::now() + self.default_time_limit() * WATCH_TIMEOUTS
    }

    async fn reserve(&self, room: u32) -> Result<u32, RequestError> {
        match self.reservation.grow_for_reply(with_copies(room.into())).await {
            Ok(()) => Ok(room),
            Err(Shortage::Busy) => Err(RequestError::Busy),
            Err(Shortage::TooLarge) => Err(Unavailable::NoRoom { bytes: room }.into()),
        }
    }

    /// Keeps as much of the room as the reply takes. Returns how much it needs, if that was too little.
    fn settle(&self, room: u32, result: &Result<Reply, RequestError>) -> Option<u32> {
        let (room, bytes) = (u64::from(room), result.as_ref().map_or(0, Reply::bytes));
        match room.checked_sub(bytes) {
            Some(unused) => self.reservation.shrink(with_copies(unused)),
            // Replicas may have different siblings, each of which fits.
            None => self.reservation.force(with_copies(bytes - room)),
        }
        match result {
            Err(RequestError::Unavailable(Unavailable::NoRoom { bytes }))
                if u64::from(*bytes) > room =>
            {
                Some(*bytes)
            }
            _ => None,
        }
    }

    fn count_overload(&self, error: &RequestError) {
        if matches!(error, RequestError::Busy) {
            self.limits().refusals.count(Cause::Overload, self.reservation.client());
        }
    }

    async fn ask_in_window(
        &self,
        (window, kind): (&Window, Kind),
        (request, checked_by): (&Request, &CheckedBy),
        room: Room,
        timeout: Option<Micros>,
    ) -> Result<Reply, RequestError> {
        let (usual, client) = (self.default_time_limit(), self.reservation.client());
        let timeout = timeout.map_or(usual, |timeout| Duration::from_micros(timeout.0));
        let (patience, start) = (timeout.min(usual) / 2, Instant::now());
        // The least room says nothing about the size of the reply.
        let bytes = request.bytes() + u64::from(room.0.saturating_sub(ROOM_MIN));
        let bytes = if kind == Kind::Scan { bytes.max(SCAN_BYTES) } else { bytes };
        let (place, mut pause) = (window.enter(client, bytes, patience).await, PAUSES.0);
        let mut result = Err(RequestError::Busy);
        while place.is_some() {
            let mut answer =
                std::pin::pin!(self.ask(&self.shared.clients, (request, checked_by), room));
            result = if timeout <= usual {
                answer.await
            } else if let Ok(result) = Box::pin(tokio::time::timeout(usual, &mut answer)).await {
                result
            } else {
                // It waits for something else than the node, such as a missing dependency.
                drop(place);
                return answer.await;
            };
            if !matches!(result, Err(RequestError::Busy)) || patience < start.elapsed() + pause {
                break;
            }
            Box::pin(sleep(pause)).await;
            pause = (pause * 2).min(PAUSES.1);
        }
        if let Some(place) = place {
            window.leave(place, result.is_ok(), usual);
        }
        result
    }
}

/// The keyspace, the kind and the timeout of a request for keys. `None` for all others, which never wait.
fn classify(request: &Request) -> Option<(usize, Kind, Option<Micros>)> {
    Some(match request {
        Request::Eventual(request) => match request {
            EventualRequest::Get { options, .. } => (0, Kind::Read, options.timeout),
            EventualRequest::Put { options, .. }
            | EventualRequest::Delete { options, .. }
            | EventualRequest::Batch { options, .. } => (0, Kind::Write, options.timeout),
            EventualRequest::Scan(scan) => (0, Kind::Scan, scan.timeout),
            EventualRequest::Watch(_) => return None,
        },
        Request::Causal { request, timeout } => match request {
            CausalRequest::Key { access: Access::Get, .. } => (1, Kind::Read, *timeout),
            CausalRequest::Key { .. } => (1, Kind::Write, *timeout),
            CausalRequest::Scan(_) => (1, Kind::Scan, *timeout),
            CausalRequest::Pin { .. } => (1, Kind::Read, *timeout),
            CausalRequest::Reshard(_) | CausalRequest::Change(_) => return None,
        },
        Request::Strong { request, timeout } => match request {
            StrongRequest::Watch { .. }
            | StrongRequest::Leader { .. }
            | StrongRequest::MoveLeader { .. } => return None,
            StrongRequest::Transact { .. } if request.writes() => (2, Kind::Transaction, *timeout),
            _ if request.writes() => (2, Kind::Write, *timeout),
            StrongRequest::Range { range, .. } if range.keys.only_key().is_none() => {
                (2, Kind::Scan, *timeout)
            }
            StrongRequest::Scan { .. } => (2, Kind::Scan, *timeout),
            _ => (2, Kind::Read, *timeout),
        },
        Request::Export(_) => (3, Kind::Scan, Some(pins::TIMEOUT)),
        Request::Admin(_) => return None,
    })
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;
    use std::sync::Arc;

    use kv_core::model::request::eventual::QuorumOptions;
    use kv_core::model::settings::Settings;
    use tokio::sync::watch;

    use super::*;
    use crate::server::clock::Clock;
    use crate::server::driver::handle::PublishedState;
    use crate::server::driver::links::tests::connection;
    use crate::server::limits::{Budget, Limits, Program};

    #[tokio::test]
    async fn a_small_read_reaches_the_node_while_large_ones_fill_the_window() {
        let (_publisher, state) = watch::channel(Arc::new(PublishedState {
            hello: connection(1, 1, 1, false).peer,
            settings: Settings::default(),
            layout: None,
            addresses: Vec::new(),
            linked: BTreeMap::new(),
            waking: Vec::new(),
            dormant: 0,
            first_shard: None,
        }));
        let limits = Limits::new(Budget { mib: 256, program: Program::Node }, 8, 0, Duration::MAX);
        let (handle, mut queues) = Handle::new(state, &limits, Clock::new());
        let lane = &handle.shared.admission.0[0][Kind::Read as usize];
        let (client, large, mut places) = (handle.reservation.client(), 4 << 20, Vec::new());
        lane.room.store(large, Relaxed);
        while let Some(place) = lane.window.enter(client, large.into(), Duration::ZERO).await {
            places.push(place);
        }

        let (key, options) = ("small".into(), QuorumOptions::default());
        let read = Request::Eventual(EventualRequest::Get { key, options });
        tokio::select! {
            answer = handle.request_once(&read) => panic!("the node was not asked: {answer:?}"),
            asked = queues.clients.recv() => assert_eq!(asked.unwrap().room.0, ROOM_MIN),
        }
    }
}
