//! `/v1/eventual/watch`: live changes in the `eventual` keyspace, as server-sent events.
//!
//! Every member is asked repeatedly which of its keys have changed ([`kv_core::model::request::watch`]). These keys
//! are then read, so an event shows what any client would read at that moment. Changes that follow each other
//! closely may appear as one event. An event may also be repeated, for example after the client has reconnected.
//!
//! A member is asked again only once its events have been sent, so a slow client costs one answer per member.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::convert::Infallible;
use std::time::Duration;

use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::sse::{Event, Sse};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::future::{BoxFuture, join_all};
use futures_util::stream::FuturesUnordered;
use futures_util::{FutureExt, StreamExt, stream};
use kv_core::collections::Set;
use kv_core::model::error::RequestError;
use kv_core::model::id::NodeId;
use kv_core::model::request::eventual::watch::{ChangedKeys, Cursor, FeedPosition, WatchRequest};
use kv_core::model::request::eventual::{EventualReply, EventualRequest, QuorumOptions, Record};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Micros;
use kv_core::model::version::Dot;
use serde_json::json;

use super::scan::record_json;
use super::{failure, options};
use crate::api::http::error::{Failure, Style};
use crate::api::http::query;
use crate::api::{Api, App, Body, Operation};

/// How long a member waits for a change. Its answer keeps the connection to the client open.
const WAIT: Micros = Micros::from_millis(10_000);
/// The pause before an unreachable member is asked again.
const RETRY: Duration = Duration::from_millis(500);
/// How many keys are read at once.
const READS: usize = 16;
/// For how many keys the last event is remembered, because every owner reports each change.
const REMEMBERED_MAX: usize = 4_096;
const MISSED: &str = "changes may have been missed, because all owners of some keys have restarted or discarded those changes. Start a watch without an id, then read the keys";

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::GET,
        path: "/v1/eventual/watch",
        summary: "The new values of keys as they change, as server-sent events",
        query: &[
            ("prefix", "only keys with this prefix"),
            ("after", "continue after the event with this id; only new changes if omitted"),
        ],
        headers: &[("Last-Event-ID", "the same as after, but takes precedence over it")],
        body: Body::None,
        answers: &[
            (
                200,
                "text/event-stream: {\"key\", \"values_base64\", \"ttl_ms\"} or {\"key\", \"deleted\": true}; an event may be repeated; an event named end says why the stream ends",
            ),
            (400, "The id is malformed, or an option is not supported"),
            (410, "The changes after that id are no longer known"),
            (503, "Some keys have no reachable owner, or the node is busy"),
        ],
    };
    api.on(operation, watch)
}

async fn watch(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    let (mut prefix, mut after) = (Bytes::new(), None);
    for (name, value) in query::pairs(&uri) {
        match name.as_str() {
            "prefix" => prefix = value.into(),
            "after" => after = Some(value),
            _ => return Err(options::unsupported(&name, "prefix, after")),
        }
    }
    let after = headers.get("last-event-id").map(|id| id.as_bytes()).or(after.as_deref());
    let mut watch = Watch {
        app,
        prefix,
        cursor: Cursor::default(),
        asked: BTreeSet::new(),
        silent: Set::new(),
        requests: FuturesUnordered::new(),
        current: None,
        sent: BTreeMap::new(),
        events: VecDeque::new(),
    };
    watch.start(after.map(parse_id).transpose()?).await?;
    let events = stream::unfold(Some(watch), async |watch| {
        let mut watch = watch?;
        let end =
            |message| Event::default().event("end").data(json!({ "error": message }).to_string());
        Some(match watch.next().await {
            Ok(event) => (Ok::<_, Infallible>(event), Some(watch)),
            Err(message) => (Ok(end(message)), None),
        })
    });
    Ok(Sse::new(events).into_response())
}

fn parse_id(id: &[u8]) -> Result<Cursor, Failure> {
    let message = "this is not the id of an event. Send an id exactly as it was received, or none to get only new changes";
    Cursor::from_text(&String::from_utf8_lossy(id)).ok_or_else(|| options::refused(message.into()))
}

/// The answer of a member.
type Answered = (NodeId, Result<Reply, RequestError>);

/// The state of one client's watch.
struct Watch {
    app: App,
    prefix: Bytes,
    /// Everything before this is in `events`, or was sent.
    cursor: Cursor,
    /// The members with an open request.
    asked: BTreeSet<NodeId>,
    /// The members whose last request has failed.
    silent: Set<NodeId>,
    /// The open requests. Dropping them cancels them.
    requests: FuturesUnordered<BoxFuture<'static, Answered>>,
    /// The answer whose keys are being read.
    current: Option<(NodeId, ChangedKeys)>,
    /// The writes in the last event of each key.
    sent: BTreeMap<Bytes, Vec<Dot>>,
    events: VecDeque<Event>,
}

impl Watch {
    /// Begins at the client's cursor, if the members still know what came after it, or else at the present.
    async fn start(&mut self, given: Option<Cursor>) -> Result<(), Failure> {
        self.cursor = given.clone().unwrap_or_default();
        let ask = |member| {
            self.ask(member, given.as_ref().map(|given| given.position(member)), Micros(0))
        };
        for (member, answer) in join_all(self.members().into_iter().map(ask)).await {
            match answer {
                Ok(Reply::Eventual(EventualReply::Changed(changed))) => {
                    self.cursor.advance(member, &changed)
                }
                Ok(_) | Err(RequestError::Unavailable(_)) => {
                    self.silent.insert(member);
                }
                Err(error) => return Err(failure(error)),
            }
        }
        if !self.is_complete() {
            let (status, message) = match given {
                Some(_) => (StatusCode::GONE, MISSED),
                None => (
                    StatusCode::SERVICE_UNAVAILABLE,
                    "some keys have no reachable owner. Try again later",
                ),
            };
            return Err(Failure::new(Style::Error, status, message));
        }
        if let Some(given) = given {
            self.cursor = given;
        }
        self.events.push_back(self.position());
        Ok(())
    }

    /// The next event, or why the stream ends.
    async fn next(&mut self) -> Result<Event, String> {
        loop {
            if let Some(event) = self.events.pop_front() {
                return Ok(event);
            }
            let Some((member, mut changed)) = self.current.take() else {
                self.wait().await?;
                continue;
            };
            if changed.keys.is_empty() {
                self.cursor.advance(member, &changed);
                return if !self.is_complete() { Err(MISSED.into()) } else { Ok(self.position()) };
            }
            let rest = changed.keys.split_off(changed.keys.len().min(READS));
            self.read(std::mem::replace(&mut changed.keys, rest)).await?;
            self.current = Some((member, changed));
        }
    }

    /// Asks the members that have no open request, and waits for the next answer.
    async fn wait(&mut self) -> Result<(), String> {
        let members = self.members();
        if !self.app.handle.status().is_member() {
            return Err(elsewhere("this node was removed from its cluster"));
        }
        for member in members {
            if self.asked.insert(member) {
                let request = self.ask(member, Some(self.cursor.position(member)), WAIT);
                let paced = request.then(async |answered| {
                    if answered.1.is_err() {
                        tokio::time::sleep(RETRY).await;
                    }
                    answered
                });
                self.requests.push(paced.boxed());
            }
        }
        let (member, answer) = tokio::select! {
            _ = self.app.stopping.wait_for(|stopping| *stopping) => {
                return Err(elsewhere("this node is stopping"));
            }
            Some(answered) = self.requests.next() => answered,
        };
        self.asked.remove(&member);
        self.silent.remove(&member);
        match answer {
            Ok(Reply::Eventual(EventualReply::Changed(changed))) => {
                self.current = Some((member, changed))
            }
            Err(error @ RequestError::Denied(_)) => return Err(error.to_string()),
            // The other owners of its keys report the same changes.
            Ok(_) | Err(_) => {
                self.silent.insert(member);
            }
        }
        Ok(())
    }

    /// Reads keys, and queues an event for each one whose values the client does not have yet.
    async fn read(&mut self, keys: Vec<Bytes>) -> Result<(), String> {
        let options = QuorumOptions::default();
        let get =
            |key| self.app.handle.request(Request::Eventual(EventualRequest::Get { key, options }));
        let replies = join_all(keys.clone().into_iter().map(get)).await;
        if self.sent.len() > REMEMBERED_MAX {
            self.sent.clear();
        }
        for (key, reply) in keys.into_iter().zip(replies) {
            let reply = reply
                .map_err(|error| elsewhere(&format!("a changed key cannot be read ({error})")))?;
            let Reply::Eventual(EventualReply::Read { values, .. }) = reply else { continue };
            let dots: Vec<Dot> = values.iter().map(|value| value.dot).collect();
            if self.sent.insert(key.clone(), dots.clone()) != Some(dots) {
                let data = match values.is_empty() {
                    true => json!({ "key": query::encoded(&key), "deleted": true }),
                    false => record_json(&Record { key, values }, true),
                };
                self.events.push_back(self.position().data(data.to_string()));
            }
        }
        Ok(())
    }

    fn ask(
        &self,
        member: NodeId,
        after: Option<FeedPosition>,
        wait: Micros,
    ) -> BoxFuture<'static, Answered> {
        let handle = self.app.handle.clone();
        let request = WatchRequest { member, prefix: self.prefix.clone(), after, wait };
        async move { (member, handle.watch(Request::Eventual(EventualRequest::Watch(request))).await) }.boxed()
    }

    fn members(&self) -> Vec<NodeId> {
        self.app
            .handle
            .status()
            .layout
            .iter()
            .flat_map(|layout| layout.members.keys())
            .copied()
            .collect()
    }

    fn is_complete(&self) -> bool {
        self.app
            .handle
            .status()
            .layout
            .as_ref()
            .is_some_and(|layout| self.cursor.is_complete(layout, &self.silent))
    }

    /// An empty event with the cursor as its id.
    fn position(&self) -> Event {
        Event::default().id(self.cursor.to_text())
    }
}

fn elsewhere(reason: &str) -> String {
    format!("{reason}; continue after the last id on another node")
}
