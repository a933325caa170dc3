//! Turns the HTTP response of a handler into the JSON messages that the WebSocket `/v1/socket` sends.
//!
//! Every message carries the id of its request. An ordinary response becomes one [`Answer`]. A *watch*, whose body is a
//! stream of server-sent events, becomes an `Answer` with `"stream": true`, an [`Event`] per event, and an [`End`].
//!
//! A response may carry a [`Reservation`], its account in the node's memory budget. The response goes to the socket's
//! outbox together with its last message, so that its request counts as open until that message has left.

use std::collections::BTreeMap;
use std::pin::Pin;

use axum::body::Body;
use axum::http::header::CONTENT_TYPE;
use axum::response::Response;
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use futures_util::future::poll_fn;
use http_body::Body as _;
use kv_core::model::error::Code;
use serde::Serialize;
use serde_json::value::RawValue;

use super::message::Id;
use crate::api::http::Failure;
use crate::server::connections::web_socket::Outbox;
use crate::server::limits::Reservation;

/// The headers that an answer keeps, besides kv's own. The others concern only HTTP.
const KEPT_HEADERS: [&str; 5] =
    ["allow", "content-type", "etag", "retry-after", "www-authenticate"];

/// The answer to a request, or the beginning of a watch.
#[derive(Default, Serialize)]
struct Answer<'a> {
    id: Option<&'a Id>,
    status: u16,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    headers: BTreeMap<&'a str, &'a str>,
    #[serde(flatten)]
    content: Option<Content<'a>>,
}

/// The body of an answer. The name of the variant becomes a field of the message: `json`, `body`, and so on.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
enum Content<'a> {
    Json(&'a RawValue),
    Body(&'a str),
    BodyBase64(String),
    /// Always true: the body follows as events.
    Stream(bool),
}

/// The message for an event of a watch.
#[derive(Serialize)]
struct Event<'a> {
    id: &'a Id,
    event: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    event_id: Option<&'a str>,
    #[serde(skip_serializing_if = "Option::is_none")]
    json: Option<&'a RawValue>,
}

/// The last message of a watch.
#[derive(Serialize)]
struct End<'a> {
    id: &'a Id,
    end: bool,
}

/// Sends a response. If it is a watch, `cancelled` ends it.
pub(super) async fn send(outbox: &Outbox, id: &Id, mut response: Response, cancelled: impl Future) {
    if !has_content_type(&response, "text/event-stream") {
        let text = encode_whole_answer(id, &mut response).await;
        return outbox.send_last(text, response).await;
    }

    let first = Answer { content: Some(Content::Stream(true)), ..Answer::of(id, &response) };
    let first = encode(&first);
    outbox.send(first).await;

    tokio::select! {
        biased;
        _ = cancelled => {}
        () = send_events(outbox, id, &mut response) => {}
    }
    outbox.send_last(encode(&End { id, end: true }), response).await;
}

/// The answer to a message that no handler has seen.
pub(super) fn refusal(id: Option<&Id>, failure: &Failure) -> Vec<u8> {
    let json = serde_json::value::to_raw_value(failure.body()).expect("an error is valid JSON");
    let status = failure.status().as_u16();
    encode(&Answer { id, status, content: Some(Content::Json(&json)), ..Answer::default() })
}

/// The answer with the whole body of a response.
async fn encode_whole_answer(id: &Id, response: &mut Response) -> Vec<u8> {
    // Reading the body returns its memory to the budget, although the bytes live on in the answer. So count them a
    // second time before reading, or another request could take that memory in between. `memory` is a separate, empty
    // reservation of the same client, which ends with this function.
    let length = response.body().size_hint().lower();
    let memory = response.extensions().get::<Reservation>().map(Reservation::separate);
    if let Some(memory) = &memory {
        memory.force(length);
    }

    let mut bytes = Vec::with_capacity(length as usize);
    loop {
        match append_next_chunk(response.body_mut(), &mut bytes).await {
            Ok(true) => {}
            Ok(false) => break,
            Err(error) => {
                let message = format!("the answer broke off ({error}); its outcome is unknown");
                return refusal(Some(id), &Failure::new(Code::Interrupted, message));
            }
        }
    }

    let content = Content::of(&bytes, has_content_type(response, "application/json"));
    encode(&Answer { content, ..Answer::of(id, response) })
}

/// Sends the server-sent events of a response, until they end or break off.
async fn send_events(outbox: &Outbox, id: &Id, response: &mut Response) {
    let reservation = response.extensions().get::<Reservation>().cloned();
    let mut bytes = Vec::new();
    while let Ok(true) = append_next_chunk(response.body_mut(), &mut bytes).await {
        // An empty line ends an event. A large event arrives in parts, but no part has more than one event, so it is
        // enough to look at the end of `bytes`.
        if bytes.ends_with(b"\n\n") {
            let text = encode(&Event::of(id, &String::from_utf8_lossy(&bytes)));
            bytes = Vec::new();
            outbox.send_part(text, reservation.as_ref()).await;
        }
    }
}

/// Appends the next part of a body. Returns whether there was one.
async fn append_next_chunk(body: &mut Body, bytes: &mut Vec<u8>) -> Result<bool, axum::Error> {
    let frame = poll_fn(|context| Pin::new(&mut *body).poll_frame(context)).await;
    let Some(frame) = frame.transpose()? else { return Ok(false) };
    if let Some(data) = frame.data_ref() {
        bytes.extend_from_slice(data);
    }
    Ok(true)
}

fn has_content_type(response: &Response, content_type: &str) -> bool {
    response.headers().get(CONTENT_TYPE).is_some_and(|value| value == content_type)
}

fn encode(message: &impl Serialize) -> Vec<u8> {
    let mut text = serde_json::to_vec(message).expect("all keys of a message are strings");
    text.shrink_to_fit();
    text
}

impl<'a> Answer<'a> {
    fn of(id: &'a Id, response: &'a Response) -> Self {
        let mut headers = BTreeMap::new();
        for (name, value) in response.headers() {
            let name = name.as_str();
            if (name.starts_with("kv-") || KEPT_HEADERS.contains(&name))
                && let Ok(value) = str::from_utf8(value.as_bytes())
            {
                headers.insert(name, value);
            }
        }
        Self { id: Some(id), status: response.status().as_u16(), headers, content: None }
    }
}

impl<'a> Content<'a> {
    /// Chooses the most readable form for a body: JSON, text or base64. `None` for an empty body.
    fn of(bytes: &'a [u8], is_json: bool) -> Option<Self> {
        if bytes.is_empty() {
            return None;
        }
        if is_json && let Ok(json) = serde_json::from_slice(bytes) {
            return Some(Self::Json(json));
        }

        // A body with control characters goes as base64: it is hardly text, and JSON needs up to six bytes for each.
        let is_control = |byte: &u8| *byte < b' ' && !b"\t\n\r".contains(byte);
        match str::from_utf8(bytes) {
            Ok(text) if !bytes.iter().any(is_control) => Some(Self::Body(text)),
            _ => Some(Self::BodyBase64(STANDARD.encode(bytes))),
        }
    }
}

impl<'a> Event<'a> {
    /// Reads the lines of a [server-sent event](crate::api::http::server_sent_events), whose data is one line of JSON.
    fn of(id: &'a Id, lines: &'a str) -> Self {
        let field = |start: &str| lines.lines().find_map(|line| line.strip_prefix(start));
        let json = field("data: ").and_then(|data| serde_json::from_str(data).ok());
        let default_name = if json.is_some() { "message" } else { "keep-alive" };
        Self { id, event: field("event: ").unwrap_or(default_name), event_id: field("id: "), json }
    }
}
