//! `/v1/socket`: many requests and watches on one WebSocket.
//!
//! A client sends each request as a JSON message with an *id* of its choice. The answers carry that id, so they may
//! arrive in any order. Each message becomes an HTTP request, and goes to the handler that serves all connections. So
//! the socket has no rules of its own about origins, users, rights or limits. Its requests are marked as HTTP/2,
//! because they share one connection just as those do.
//!
//! The *handshake* is the HTTP request that opens the socket. Browsers apply no CORS to WebSockets, so any page can
//! open one. But the headers of the handshake name that page. Every request inherits those headers, and a message
//! cannot replace them. So the usual checks of the origin apply to each request.
//!
//! A short message is simply read. A long one first needs *room*: memory that is reserved in the name of its sender.

mod answer;
mod message;

use std::collections::HashMap;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use axum::body::Body;
use axum::extract::{ConnectInfo, Request};
use axum::http::header::{AUTHORIZATION, HOST, ORIGIN};
use axum::http::{HeaderMap, HeaderName, Uri, Version};
use axum::response::Response;
use futures_util::stream::{self, FuturesUnordered};
use futures_util::{FutureExt, StreamExt};
use hyper::upgrade::OnUpgrade;
use kv_core::model::error::Code;
use tokio::sync::Notify;
use tokio::time::timeout;
use tungstenite::handshake::server::create_response_with_body;

use crate::api::http::names::{PROXY, SOCKET};
use crate::api::http::origin_guard::{self, FETCH_SITE};
use crate::api::http::{App, Failure, HttpCall, authentication};
use crate::server::connections::web_socket::{
    self, Allowance, Closing, Conversation, Inbox, Message, Outbox, Refusal, Room,
};
use crate::server::connections::{Handler, Peer, Prepaid};
use crate::server::limits::{Shortage, with_copies};
use message::{Beginning, Command, Id};

/// The headers of the handshake that say who is calling, and from where.
const INHERITED_HEADERS: [HeaderName; 4] = [HOST, ORIGIN, FETCH_SITE, PROXY];

/// How many bytes a message may have in addition to twice the size of the largest value. The sum is enough for the
/// largest batch, even in base64.
const WRAPPING_BYTES: u64 = 8 << 20;

/// How long open requests may take when the node stops. This must stay below the second for which the process waits for
/// its connections.
const STOP_WAIT: Duration = Duration::from_millis(750);

/// The handler for the requests on a socket. `api::handler` attaches it to the handshake as an extension.
#[derive(Clone)]
pub(in crate::api) struct Dispatcher(pub(in crate::api) Handler);

/// What the requests on one socket share.
struct Socket {
    app: Arc<App>,
    handler: Handler,
    peer: Peer,
    /// The headers from the handshake that a request gets unless it has them itself.
    inherited: HeaderMap,
}

/// The ids of the open requests, each with the signal that cancels its watch.
type OpenIds = HashMap<String, Arc<Notify>>;

/// What to do about a message.
enum Work {
    Serve { id: Id, request: Box<Request>, cancel: Arc<Notify> },
    Refuse { id: Option<Id>, failure: Failure },
}

/// Opens a WebSocket that carries requests to `/v1`, and any number of watches.
///
/// Each message is a JSON object. A request has an `id`, a `path`, and optionally `method`, `headers`, and `body` or
/// `body_base64`. Its answer has the same `id`, a `status`, `headers`, and `json`, `body` or `body_base64`. A watch
/// answers with `stream`, then with an `event` for each change, and last with `end`. `cancel` ends it. A token goes
/// into the `headers` of each request.
#[utoipa::path(
    get, path = "/v1/socket", operation_id = "open_socket", tag = "node",
    responses(
        (status = 101, description = "The connection is now a WebSocket"),
        (status = 400, description = "The request is not the handshake of a WebSocket"),
        (status = 503, description = "The node has no room for another connection"),
    ),
)]
pub(super) async fn open(call: HttpCall, mut handshake: Request) -> Result<Response, Failure> {
    // The extractor `HttpCall` has taken the headers out of the request, but the handshake needs them.
    *handshake.headers_mut() = call.headers;
    let response =
        create_response_with_body(&handshake, Body::empty).map_err(|_| no_handshake())?;

    // These extensions are missing if the request has itself arrived on a socket, and has no connection to take over.
    let extensions = handshake.extensions_mut();
    let upgrade = extensions.remove::<OnUpgrade>().ok_or_else(no_handshake)?;
    let Dispatcher(handler) = extensions.remove().ok_or_else(no_handshake)?;
    let ConnectInfo(peer) = extensions.remove::<ConnectInfo<Peer>>().ok_or_else(no_handshake)?;

    let Some(socket_permit) = peer.connection.open_socket() else {
        let message = "this node has as many connections as it may (--max-connections, --memory); nothing was changed. Try again shortly or ask another node";
        return Err(Failure::new(Code::Busy, message));
    };
    let socket = Socket::new(Arc::clone(&call.handler.app), handler, peer, &handshake);
    tokio::spawn(async move {
        // An error means that the client has left during the handshake.
        if let Ok(upgraded) = upgrade.await {
            web_socket::serve(upgraded, &socket.peer.connection, &socket).await;
        }
        // A server that stops waits until this permit is dropped.
        drop(socket_permit);
    });
    Ok(response)
}

fn no_handshake() -> Failure {
    let message = format!(
        "{SOCKET} serves only the handshake of a WebSocket, over HTTP/1.1; nothing was changed. Connect to it with ws:// or wss://"
    );
    Failure::new(Code::InvalidRequest, message)
}

impl Conversation for Socket {
    /// Serves messages until the client leaves or the node stops.
    async fn converse(&self, inbox: &mut Inbox, outbox: &Outbox) -> Closing {
        // `select!` drops the futures that lose, and a message that has partly arrived would be lost with its future. A
        // stream keeps that future between the passes of the loop.
        let messages = stream::unfold(inbox, |inbox| async {
            let message = inbox.next(|beginning| self.allowance_for(beginning)).await;
            Some((message, inbox))
        });
        let mut messages = pin!(messages);
        let mut stopping = pin!(self.app.service.stopping());
        let mut running = FuturesUnordered::new();
        let mut open_ids = OpenIds::new();
        let running_max = self.app.connections.limits.streams_max() as usize;

        loop {
            // `running` is polled first, so that each request counts against the limits before the next one is read.
            tokio::select! {
                biased;
                () = &mut stopping => break,
                Some(finished) = running.next() => {
                    let finished: Option<Id> = finished;
                    if let Some(id) = finished {
                        open_ids.remove(id.text());
                    }
                }
                Some(message) = messages.next(), if running.len() < running_max => match message {
                    Ok(message) => {
                        if let Some(work) = self.work_for(message, &mut open_ids) {
                            running.push(self.carry_out(work, outbox).boxed());
                        }
                    }
                    Err(closing) => return closing,
                },
            }
        }

        // The node is stopping. Open requests get a moment to finish, and watches end by themselves and say why.
        // `count` only serves to run all the futures to their end.
        let _ = timeout(STOP_WAIT, running.count()).await;
        Closing::STOPPING
    }
}

impl Socket {
    fn new(app: Arc<App>, handler: Handler, mut peer: Peer, handshake: &Request) -> Self {
        // A browser may add its user's credentials to any handshake, even for a page from another site. Such a page
        // must not act as that user, so its requests do not inherit `Authorization`.
        peer.is_foreign_page = origin_guard::is_foreign(handshake);
        let credentials = (!peer.is_foreign_page).then_some(AUTHORIZATION);

        let mut inherited = HeaderMap::new();
        for name in INHERITED_HEADERS.into_iter().chain(credentials) {
            if let Some(value) = handshake.headers().get(&name) {
                inherited.insert(name, value.clone());
            }
        }
        for name in &authentication::FORWARDING_HEADERS {
            for value in handshake.headers().get_all(name) {
                inherited.append(name, value.clone());
            }
        }
        Self { app, handler, peer, inherited }
    }

    /// Decides what to do about a message; `None` if it needs no answer of its own.
    fn work_for(&self, message: Message, open_ids: &mut OpenIds) -> Option<Work> {
        let command = match &message.room {
            Room::Refused(refusal) => Err(self.failure_of(refusal)),
            Room::NotNeeded | Room::Reserved(_) => {
                message::parse(&message.bytes).map_err(malformed)
            }
        };

        // A refusal never has the id of an open request, because the client would take it for that request's answer.
        match command {
            Err(failure) => {
                // The message was not parsed, but its first bytes may still show its id.
                let id =
                    Beginning::of(&message.bytes).id.filter(|id| !open_ids.contains_key(id.text()));
                Some(Work::Refuse { id, failure })
            }
            Ok(Command::Request(id, _)) if open_ids.contains_key(id.text()) => {
                let failure = malformed(format!("an open request has the id {}", id.text()));
                Some(Work::Refuse { id: None, failure })
            }
            Ok(Command::Request(id, request)) => {
                let cancel = Arc::new(Notify::new());
                open_ids.insert(id.text().into(), Arc::clone(&cancel));
                let request = Box::new(self.to_http_request(*request, message.room));
                Some(Work::Serve { id, request, cancel })
            }
            Ok(Command::Cancel(id)) => {
                // The watch may have ended meanwhile. Its last message is then on its way.
                if let Some(cancel) = open_ids.get(id.text()) {
                    cancel.notify_one();
                }
                None
            }
        }
    }

    /// Adds what a request would have brought along over HTTP: its version, the inherited headers, and the memory of
    /// its body. `Prepaid` tells the handler that this memory is reserved already.
    fn to_http_request(&self, request: Request<Vec<u8>>, room: Room) -> Request {
        let body_bytes = request.body().len() as u64;
        let mut request = request.map(Body::from);
        *request.version_mut() = Version::HTTP_2;
        self.inherit(request.headers_mut());

        if let Room::Reserved(reservation) = room {
            reservation.resize(with_copies(body_bytes));
            request.extensions_mut().insert(Prepaid(reservation));
        }
        request
    }

    fn inherit(&self, headers: &mut HeaderMap) {
        for (name, value) in &self.inherited {
            // A message can bring a token of its own, but cannot hide a client that a reverse proxy has named.
            if authentication::FORWARDING_HEADERS.contains(name) {
                headers.append(name, value.clone());
            } else {
                headers.entry(name).or_insert_with(|| value.clone());
            }
        }
    }

    /// Answers a message. Returns the id that is free again afterwards.
    async fn carry_out(&self, work: Work, outbox: &Outbox) -> Option<Id> {
        match work {
            Work::Serve { id, request, cancel } => {
                let response = (self.handler)(self.peer.clone(), *request).await;
                answer::send(outbox, &id, response, cancel.notified()).await;
                Some(id)
            }
            Work::Refuse { id, failure } => {
                outbox.send(answer::refusal(id.as_ref(), &failure)).await;
                None
            }
        }
    }

    /// Decides, from the first bytes of a long message, whose limits it counts against and how long it may be. The
    /// sender is identified by a mock request with the headers that have arrived so far.
    fn allowance_for(&self, beginning: &[u8]) -> Allowance {
        let mut request = Request::new(Body::empty());
        *request.uri_mut() = Uri::from_static(SOCKET);
        *request.headers_mut() = Beginning::of(beginning).headers;
        self.inherit(request.headers_mut());

        Allowance {
            claim: authentication::identify(&self.app, &self.peer, &mut request),
            bytes_max: 2 * self.app.service.value_bytes_max() + WRAPPING_BYTES,
        }
    }

    /// The answer to a long message that got no room.
    fn failure_of(&self, refusal: &Refusal) -> Failure {
        match *refusal {
            Refusal::Outsider => {
                let message = "a long message needs a valid token in its `headers`, before its body; nothing was changed. Get one from /v1/auth/login";
                self.app.audit_log.refused(self.peer.address.ip(), &format!("{SOCKET}: {message}"));
                Failure::new(Code::Unauthenticated, message)
            }
            Refusal::TooLong { limit } => {
                let message = format!(
                    "the message is larger than {limit} bytes; nothing was changed. Send less at a time"
                );
                Failure::new(Code::BodyTooLarge, message).with_limit(limit)
            }
            Refusal::Shortage(shortage @ Shortage::Busy) => {
                Failure::new(Code::Busy, shortage.message())
            }
            Refusal::Shortage(shortage @ Shortage::TooLarge) => {
                Failure::new(Code::BodyTooLarge, shortage.message())
            }
        }
    }
}

fn malformed(problem: String) -> Failure {
    let message = format!(
        r#"the message is not understood: {problem}; nothing was changed. Send a request such as {{"id": 1, "path": "/v1/eventual/keys/cart"}}"#
    );
    Failure::new(Code::InvalidRequest, message)
}
