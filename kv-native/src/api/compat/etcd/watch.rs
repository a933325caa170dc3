//! The service Watch: one stream, in which a client creates and cancels any number of watches.
//!
//! Each watch has one open request to the shard. It asks again only when its last answer has been sent, so a client
//! that does not read costs one answer per watch, and later continues from the history.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use futures_util::future::{AbortHandle, Abortable, BoxFuture, abortable};
use futures_util::stream::{self, Fuse, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use kv_core::model::error::{Conflict, RequestError};
use kv_core::model::id::Revision;
use kv_core::model::request::strong::KeyChange;
use kv_core::model::time::Micros;
use prost::Message;
use tokio::time::{Instant, sleep};
use tonic::{Code, Status};

use super::client::{Client, SHARD, key_value, keys, number, revision};
use super::error::failure;
use super::proto::event::EventType;
use super::proto::watch_create_request::FilterType;
use super::proto::watch_request::RequestUnion;
use super::proto::{Event, KeyValue, WatchCreateRequest, WatchRequest, WatchResponse};
use super::transport::Messages;
use crate::server::limits::Standing;
use crate::service::Error;
use crate::service::strong::{Followed, Follower};

/// How often an idle watch reports its progress, if it was asked to.
const IDLE: Micros = Micros::from_millis(5_000);

/// The pause before a watch asks again after the shard could not answer.
const PAUSE: Duration = Duration::from_millis(200);

/// The size at which a response is split, if the client allows that.
const FRAGMENT_BYTES: usize = 2 << 20;

/// The id in a response that is about the whole stream, or about no watch.
const NO_WATCH: i64 = -1;

/// The next answer of the shard, with the id of its watch.
type Answer = BoxFuture<'static, (i64, Result<Followed, Error>)>;

/// The state of one stream.
struct Watches {
    client: Client,
    requests: Fuse<Messages<WatchRequest>>,
    all: BTreeMap<i64, Watch>,
    next_id: i64,
    answers: FuturesUnordered<Abortable<Answer>>,
    unsent: VecDeque<WatchResponse>,
    /// The memory of the answer that `unsent` was made from.
    current: Option<Followed>,
    /// The latest revision of any event that was sent.
    delivered: Revision,
    /// How often the client has asked how far all watches have come, and not been told yet.
    progress_requests: u32,
}

struct Watch {
    follower: Follower,
    request: WatchCreateRequest,
    /// Every change up to this revision was sent.
    after: Revision,
    /// Whether the shard has not reached that revision, as far as is known.
    is_early: bool,
    /// Whether it has not answered since the client asked for progress.
    owes_progress: bool,
    reported_at: Instant,
    asking: AbortHandle,
    _memory: Standing,
}

pub(super) fn serve(client: Client, requests: Messages<WatchRequest>) -> Messages<WatchResponse> {
    if let Err(status) = client.strong() {
        return stream::iter([Err(status)]).boxed();
    }
    let watches = Watches {
        client,
        requests: requests.fuse(),
        all: BTreeMap::new(),
        next_id: 0,
        answers: FuturesUnordered::new(),
        unsent: VecDeque::new(),
        current: None,
        delivered: Revision(0),
        progress_requests: 0,
    };
    stream::try_unfold(watches, |mut watches| async {
        Ok(watches.next().await?.map(|response| (response, watches)))
    })
    .boxed()
}

impl Watches {
    /// The next response. `None` once the client has no watch, and can create none.
    async fn next(&mut self) -> Result<Option<WatchResponse>, Status> {
        loop {
            if let Some(response) = self.unsent.pop_front() {
                return Ok(Some(response));
            }
            self.current = None;
            tokio::select! {
                Some(request) = self.requests.next() => self.handle(request?).await?,
                Some(answer) = self.answers.next() => {
                    if let Ok((id, answer)) = answer {
                        self.report(id, answer)?;
                    }
                }
                else => return Ok(None),
            }
            self.report_progress();
        }
    }

    async fn handle(&mut self, request: WatchRequest) -> Result<(), Status> {
        match request.request_union {
            Some(RequestUnion::CreateRequest(request)) => self.create(request).await?,
            Some(RequestUnion::CancelRequest(request)) => {
                if let Some(watch) = self.all.remove(&request.watch_id) {
                    watch.asking.abort();
                    let current = self.client.revision().await.unwrap_or(watch.after);
                    let response = self.response(request.watch_id, current);
                    self.unsent.push_back(WatchResponse { canceled: true, ..response });
                }
            }
            Some(RequestUnion::ProgressRequest(_)) => {
                self.progress_requests = self.progress_requests.saturating_add(1);
                if self.progress_requests == 1 {
                    self.ask_for_progress();
                }
            }
            None => {}
        }
        Ok(())
    }

    async fn create(&mut self, request: WatchCreateRequest) -> Result<(), Status> {
        let keys = keys(
            if request.key.is_empty() { vec![0].into() } else { request.key.clone() },
            request.range_end.clone(),
        );
        let follower = Follower {
            service: self.client.service.clone(),
            shard: SHARD,
            keys,
            previous: request.prev_kv,
        };
        // The Go client gives up all its watches after any other code than this one.
        let current = self.client.revision().await.map_err(|status| match status.code() {
            Code::ResourceExhausted => Status::unavailable(status.message()),
            _ => status,
        })?;
        let after = revision(request.start_revision).map_or(current, Revision::previous);
        let created = WatchResponse { created: true, ..self.response(NO_WATCH, current) };
        let memory = self.client.service.strong().reserve_followers(1).await;
        let cancel_reason = match (follower.check(Some(after), None).await, memory) {
            (Err(error @ Error::Request(RequestError::Denied(_))), _) | (_, Err(error)) => {
                let status = failure(error);
                // The Go client compares this with the whole text of its own error.
                format!("rpc error: code = {:?} desc = {}", status.code(), status.message())
            }
            _ if follower.keys.is_empty() => "mvcc: watcher range is empty".into(),
            _ if request.watch_id != 0 && self.all.contains_key(&request.watch_id) => {
                "mvcc: duplicate watch ID provided on the WatchStream".into()
            }
            (checked, Ok(_memory)) => {
                let id = if request.watch_id == 0 { self.unused_id() } else { request.watch_id };
                self.unsent.push_back(WatchResponse { watch_id: id, ..created });
                let watch = Watch {
                    follower,
                    request,
                    after,
                    is_early: current < after,
                    owes_progress: false,
                    reported_at: Instant::now(),
                    asking: AbortHandle::new_pair().0,
                    _memory,
                };
                self.all.insert(id, watch);
                return checked
                    .map(|_| self.ask(id, Duration::ZERO))
                    .or_else(|error| self.report(id, Err(error)));
            }
        };
        self.unsent.push_back(WatchResponse { canceled: true, cancel_reason, ..created });
        Ok(())
    }

    fn unused_id(&mut self) -> i64 {
        while self.all.contains_key(&self.next_id) {
            self.next_id += 1;
        }
        self.next_id += 1;
        self.next_id - 1
    }

    /// Replaces the open request of a watch.
    fn ask(&mut self, id: i64, pause: Duration) {
        let Some(watch) = self.all.get_mut(&id) else { return };
        let changes =
            watch.follower.clone().next(watch.after, (!watch.owes_progress).then_some(IDLE));
        let answer = async move {
            if !pause.is_zero() {
                sleep(pause).await;
            }
            (id, changes.await)
        };
        let (answer, asking) = abortable(answer.boxed());
        std::mem::replace(&mut watch.asking, asking).abort();
        self.answers.push(answer);
    }

    /// Turns an answer of the shard into responses, and asks again.
    fn report(&mut self, id: i64, answer: Result<Followed, Error>) -> Result<(), Status> {
        let mut answer = match answer {
            Ok(answer) => answer,
            Err(Error::Request(RequestError::Conflict(Conflict::Compacted { oldest }))) => {
                self.all.remove(&id);
                self.unsent.push_back(WatchResponse {
                    canceled: true,
                    compact_revision: number(oldest),
                    ..self.response(id, Revision(0))
                });
                return Ok(());
            }
            Err(error) => {
                let status = failure(error);
                let waits = status.code() == Code::Unavailable
                    && !self.client.needs_leader
                    && self.client.service.status().is_member();
                return (waits || status.code() == Code::ResourceExhausted)
                    .then(|| self.ask(id, PAUSE))
                    .ok_or(status);
            }
        };
        let response = self.response(id, answer.upto);
        let Some(watch) = self.all.get_mut(&id) else { return Ok(()) };
        watch.is_early &= answer.upto <= watch.after;
        (watch.after, watch.owes_progress) = (answer.upto, false);
        self.delivered =
            answer.changes.last().map_or(self.delivered, |last| last.revision.max(self.delivered));
        let is_wanted = |change: &KeyChange| {
            let filter =
                if change.record.is_some() { FilterType::Noput } else { FilterType::Nodelete };
            !watch.request.filters().any(|it| it == filter)
        };
        let events: Vec<Event> =
            std::mem::take(&mut answer.changes).into_iter().filter(is_wanted).map(event).collect();
        let is_due = watch.request.progress_notify
            && !watch.is_early
            && Duration::from_micros(IDLE.0 / 2) < watch.reported_at.elapsed();
        if is_due || !events.is_empty() {
            watch.reported_at = Instant::now();
            self.unsent.extend(fragments(
                &response,
                events,
                if watch.request.fragment { FRAGMENT_BYTES } else { usize::MAX },
            ));
        }
        self.current = Some(answer);
        self.ask(id, Duration::ZERO);
        Ok(())
    }

    /// Lets every watch ask again, because an answer that is under way may already be too old.
    fn ask_for_progress(&mut self) {
        for id in self.all.keys().copied().collect::<Vec<_>>() {
            self.all.entry(id).and_modify(|watch| watch.owes_progress = true);
            self.ask(id, Duration::ZERO);
        }
    }

    /// Answers a request for progress once every watch has answered. Clients continue all watches after the revision
    /// in it, so it is left out if one of them is behind an event of another, or ahead of the shard.
    fn report_progress(&mut self) {
        while self.progress_requests > 0 && self.all.values().all(|watch| !watch.owes_progress) {
            let upto = self
                .all
                .values()
                .map(|watch| (!watch.is_early).then_some(watch.after))
                .min()
                .flatten();
            if let Some(upto) = upto.filter(|upto| self.delivered <= *upto) {
                self.unsent.push_back(self.response(NO_WATCH, upto));
            }
            // All requests that have arrived meanwhile share the next answer.
            self.progress_requests = (self.progress_requests - 1).min(1);
            if self.progress_requests == 1 {
                self.ask_for_progress();
            }
        }
    }

    fn response(&self, watch_id: i64, revision: Revision) -> WatchResponse {
        WatchResponse { header: self.client.header(revision), watch_id, ..WatchResponse::default() }
    }
}

fn event(KeyChange { revision, key, record, previous }: KeyChange) -> Event {
    let prev_kv = previous.map(|previous| key_value((key.clone(), *previous)));
    let (kind, kv) = match record {
        Some(record) => (EventType::Put, key_value((key, record))),
        None => (
            EventType::Delete,
            KeyValue { key, mod_revision: number(revision), ..KeyValue::default() },
        ),
    };
    Event { r#type: kind.into(), kv: Some(kv), prev_kv }
}

/// Puts events into responses of at most about this size. All but the last are marked as fragments.
fn fragments(empty: &WatchResponse, events: Vec<Event>, bytes_max: usize) -> Vec<WatchResponse> {
    let (mut all, mut last, mut bytes) = (Vec::new(), empty.clone(), 0);
    for event in events {
        bytes += event.encoded_len();
        if bytes_max < bytes && !last.events.is_empty() {
            all.push(WatchResponse {
                fragment: true,
                ..std::mem::replace(&mut last, empty.clone())
            });
            bytes = event.encoded_len();
        }
        last.events.push(event);
    }
    all.push(last);
    all
}
