//! `/v1/strong/watch`: live changes in the `strong` keyspace, as server-sent events.
//!
//! Each shard is asked repeatedly for changes after the last revision that was sent. An event contains
//! everything that one revision has changed, so a client never sees part of a batch. The id of an event is
//! a position in the Raft logs of all shards. A client that reconnects with the last id misses nothing and
//! sees nothing twice; browsers do so by themselves with `Last-Event-ID`.
//!
//! A shard is asked again only when its last answer was taken, so a slow client costs at most one answer
//! per shard. If it falls so far behind that the log no longer has the changes, the stream ends with this
//! reason. Continuing from there is then refused with 410.
//!
//! The stream also ends with a reason if this node can report no more changes: it is stopping, was removed,
//! or finds no replica of a shard that follows a leader. The client can continue at another node.

use std::collections::VecDeque;
use std::convert::Infallible;
use std::time::Duration;

use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, TryStreamExt, stream};
use kv_core::model::error::RequestError;
use kv_core::model::id::{Index, ShardId};
use kv_core::model::request::strong::{KeyChange, StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use serde_json::{Value, json};
use tokio::time::{Interval, MissedTickBehavior, interval};

use super::options::Options;
use super::{SHARDS_AT_ONCE, bad_request, header, record_json, revisions, shards, unexpected};
use crate::api::http::error::{Failure, Style};
use crate::api::http::query;
use crate::api::{Api, App, Body, Operation};

/// The id after which a reconnecting client wants to continue.
const LAST_EVENT_ID: &str = "last-event-id";
/// How often something is sent, at least to keep the connection open.
const HEARTBEAT: Duration = Duration::from_secs(10);
/// How long a shard waits for a change before it is asked again. Ids advance this way even without changes.
const WAIT: Micros = Micros::from_millis(10_000);
/// The least wait per shard. With many shards, each is asked less often.
const WAIT_PER_SHARD: Micros = Micros::from_millis(250);
/// The reason given when a node has no room for another watch.
const TOO_MANY: &str = "this node has reached its maximum number of watches, each of which counts once per shard; nothing was changed. Close some watches, or use another node";
/// The most changes in one answer of a shard.
const CHANGES: u32 = 100;

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/strong/watch",
        summary: "Changes as they happen, as server-sent events",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("after", "continue after the event with this id; only new changes if omitted"),
            ("timeout_ms", "how long each shard may take to return the starting position"),
        ],
        headers: &[("Last-Event-ID", "the same as after, but takes precedence over it")],
        body: Body::None,
        answers: &[
            (
                200,
                "text/event-stream: {\"shard\", \"revision\", \"changes\": [{\"key\", \"value_base64\", \"revision\", \"ttl_ms\"} or {\"key\", \"deleted\": true}]}; an event named end says why the stream ends",
            ),
            (400, "The id is not from this cluster, or an option is not supported"),
            (
                410,
                "The changes after that id are no longer stored: read the keys, then watch without an id",
            ),
            (
                503,
                "A shard has no leader backed by a majority, or this node has reached its maximum number of watches",
            ),
            (504, "The request timed out"),
        ],
    };
    api.on(operation, watch)
}

async fn watch(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &header::OF_READS)?;
    let options = Options::of(&uri, &["prefix", "after", "timeout_ms"])?;
    let given = match header::one(&headers, LAST_EVENT_ID)? {
        Some(id) => Some(id.to_owned()),
        None => options.after.as_deref().map(|id| String::from_utf8_lossy(id).into_owned()),
    };
    let position = start(&app, &options, given.as_deref()).await?;
    let watch = Watch::new(app, options.prefix, position);
    let events = stream::unfold(watch, async |mut watch| {
        let event = watch.next().await?;
        Some((Ok::<_, Infallible>(event), watch))
    });
    Ok(Sse::new(events).into_response())
}

/// The position in each shard after which to watch: the client's, if the log still has it, else the present
/// one.
async fn start(app: &App, options: &Options, given: Option<&str>) -> Result<Vec<Index>, Failure> {
    let shards = shards(app)?;
    let given = match given {
        None => vec![None; shards.len()],
        Some(text) => parse_id(text, shards.len())?.into_iter().map(Some).collect(),
    };
    let begin = async |(shard, after): (ShardId, Option<Index>)| -> Result<Index, Failure> {
        // With a limit of 0 changes, the answer comes at once.
        let request =
            StrongRequest::Watch { shard, prefix: options.prefix.clone(), after, limit: 0 };
        let request = Request::Strong { request, timeout: options.timeout };
        match app.handle.watch(request).await {
            Ok(Reply::Strong(StrongReply::Changes { upto, .. })) => Ok(after.unwrap_or(upto)),
            Ok(Reply::Strong(other)) => Err(unexpected(other)),
            Ok(other) => Err(Failure::unexpected(Style::Error, &other)),

            Err(RequestError::Busy) => {
                Err(Failure::new(Style::Error, StatusCode::SERVICE_UNAVAILABLE, TOO_MANY))
            }
            Err(error) => Err(Failure::of(Style::Error, &error)),
        }
    };
    let each = stream::iter(shards.into_iter().zip(given)).map(begin);
    each.buffered(SHARDS_AT_ONCE).try_collect().await
}

/// Parses an event id: one revision per shard.
fn parse_id(text: &str, shards: usize) -> Result<Vec<Index>, Failure> {
    revisions::parse(text).filter(|position| position.len() == shards).ok_or_else(|| {
        bad_request(format!(
            "{text:?} is not the id of an event from this cluster. Send an id exactly as it was received, or none to get only new changes"
        ))
    })
}

/// The answer of a shard.
type Answered = (ShardId, Result<Reply, RequestError>);

/// The state of one client's watch.
struct Watch {
    app: App,
    prefix: Bytes,
    /// For each shard, the revision up to which everything was sent.
    position: Vec<Index>,
    /// The open requests to shards. Dropping them cancels them.
    requests: FuturesUnordered<BoxFuture<'static, Answered>>,
    /// The events that are still to be sent.
    events: VecDeque<Event>,
    heartbeat: Interval,
    ended: bool,
}

impl Watch {
    fn new(app: App, prefix: Bytes, position: Vec<Index>) -> Self {
        let mut heartbeat = interval(HEARTBEAT);
        heartbeat.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let requests = FuturesUnordered::new();
        let mut watch = Self {
            app,
            prefix,
            position,
            requests,
            events: VecDeque::new(),
            heartbeat,
            ended: false,
        };
        // The first waits differ in length, so that later the shards are not all asked at once.
        let shards = watch.position.len() as u64;
        for (shard, number) in (0..).zip(1..=shards) {
            watch.ask(ShardId(shard), Micros(wait(shards).0 * number / shards));
        }
        watch
    }

    /// The next event; `None` at the end of the stream.
    async fn next(&mut self) -> Option<Event> {
        while self.events.is_empty() && !self.ended {
            let mut stopping = self.app.stopping.clone();
            tokio::select! {
                biased;
                // An error means that the sender is gone, because the node has ended.
                _ = stopping.wait_for(|stopping| *stopping) => self.end_here("this node is stopping"),
                Some((shard, answer)) = self.requests.next() => self.handle_answer(shard, answer),
                // The first heartbeat comes at once, and gives the client its starting position.
                _ = self.heartbeat.tick() => self.events.push_back(self.event().comment("here")),
            }
        }
        self.events.pop_front()
    }

    fn ask(&mut self, shard: ShardId, wait: Micros) {
        let handle = self.app.handle.clone();
        let after = self.position.get(shard.0 as usize).copied();
        let request =
            StrongRequest::Watch { shard, prefix: self.prefix.clone(), after, limit: CHANGES };
        let request = Request::Strong { request, timeout: Some(wait) };
        self.requests.push(async move { (shard, handle.watch(request).await) }.boxed());
    }

    fn handle_answer(&mut self, shard: ShardId, answer: Result<Reply, RequestError>) {
        match answer {
            Ok(Reply::Strong(StrongReply::Changes { changes, upto })) => {
                for same_revision in changes.chunk_by(|one, next| one.revision == next.revision) {
                    self.queue_event(shard, same_revision);
                }
                self.advance(shard, upto);
                self.ask(shard, wait(self.position.len() as u64));
            }
            Ok(other) => {
                tracing::error!(?other, "the core's reply does not match the watch");
                self.end("internal error: unexpected reply; start the watch again");
            }
            Err(
                error @ (RequestError::Invalid(_)
                | RequestError::Conflict(_)
                | RequestError::Denied(_)),
            ) => {
                self.end(&error.to_string());
            }
            Err(RequestError::Busy) => self.end(TOO_MANY),
            // The core has already retried for long, so the client should try another node.
            Err(RequestError::Unavailable(cause)) => self.end_here(&cause.to_string()),
            Err(RequestError::Unknown(cause)) => self.end_here(&cause.to_string()),
            Err(error @ RequestError::Full) => self.end_here(&error.to_string()),
        }
    }

    /// Queues an event with the changes of one revision.
    fn queue_event(&mut self, shard: ShardId, changes: &[KeyChange]) {
        let Some(revision) = changes.first().map(|change| change.revision) else { return };
        self.advance(shard, revision);
        let changes: Vec<Value> = changes.iter().map(change).collect();
        let data = json!({ "shard": shard.0, "revision": revision.0, "changes": changes });
        let event = self.event().data(data.to_string());
        self.events.push_back(event);
    }

    fn advance(&mut self, shard: ShardId, revision: Index) {
        if let Some(position) = self.position.get_mut(shard.0 as usize) {
            *position = revision.max(*position);
        }
    }

    /// Ends the stream with advice to continue at another node.
    fn end_here(&mut self, message: &str) {
        self.end(&format!("{message}; continue after the last id on another node"));
    }

    fn end(&mut self, message: &str) {
        let data = json!({ "error": message }).to_string();
        self.events.push_back(Event::default().event("end").data(data));
        self.ended = true;
    }

    /// An empty event with the present position as its id.
    fn event(&self) -> Event {
        Event::default().id(revisions::text(&self.position))
    }
}

/// How long each of `shards` shards waits for a change.
fn wait(shards: u64) -> Micros {
    WAIT.max(Micros(WAIT_PER_SHARD.0 * shards))
}

fn change(change: &KeyChange) -> Value {
    match &change.record {
        Some(record) => record_json(&change.key, record),
        None => json!({ "key": query::encoded(&change.key), "deleted": true }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_event_id_has_one_revision_per_shard() {
        assert_eq!(parse_id("3.0", 2).unwrap(), [Index(3), Index(0)]);
        for wrong in ["3", "3.0.1", "", "x.y"] {
            assert!(parse_id(wrong, 2).is_err(), "{wrong}");
        }
    }
}
