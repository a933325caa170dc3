//! Lets an HTTP request in, and makes its body and its answer count towards the limits of the process.
//!
//! [`admit`] wraps every handler. A request first needs a *slot*, of which each client has a limited number, and which
//! pays for the headers and a small body. A larger body or answer also needs memory, which the request's
//! [`Reservation`] takes from a shared pool. The request keeps both until its answer has left. Its [`Claim`] says which
//! client pays, and which kind of slot it needs.
//!
//! A request without a slot gets a short answer through [`refuse`].

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONNECTION, CONTENT_LENGTH, CONTENT_TYPE, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode, Version};
use axum::response::Response;

use super::answer::{self, RequestGuards};
use super::request::RequestBody;
use super::streams::{Lasting, UnsentRefusal};
use super::{Connection, Peer};
use crate::server::limits::{Claim, Class, Reservation, Shortage};
use crate::server::link::LINK;

/// With HTTP/1, an answer of up to this size needs no reserved memory, because the memory that is counted for each
/// connection covers it. HTTP/1 takes no further request while more bytes than this wait, so answers cannot pile up.
const SMALL_ANSWER_BYTES: u64 = 16 << 10;

/// A client that is turned away from a nearly full process should return after this many seconds, plus a part of
/// [`RETRY_SPREAD_S`].
const RETRY_AFTER_S: u64 = 3;
const RETRY_SPREAD_S: u64 = 5;

const NO_SLOT: &str = "this client has as many open requests as it may (--max-connections, --memory); nothing was changed. Try again shortly or ask another node";

/// Marks a request whose body has arrived already, in a message of a WebSocket, and holds the memory reserved for it.
#[derive(Clone)]
pub(crate) struct Prepaid(pub(crate) Reservation);

/// Passes a request to its handler, `next`, if the limits allow it. The handler finds the [`Reservation`] among the
/// request's extensions. For a refused request, `busy_answer` makes an answer from the reason.
///
/// The caller must not replace the body of the result, because the limits count that body.
pub(crate) async fn admit<Responding: Future<Output = Response>>(
    peer: &Peer,
    claim: Claim,
    request: Request,
    busy_answer: impl Fn(&str) -> Response,
    next: impl FnOnce(Request) -> Responding,
) -> Response {
    let all = &peer.connection.all;
    let version = request.version();
    let is_http_1 = version < Version::HTTP_2;
    let only_reads = request.method().is_safe();

    // Another node that opens a link must get in whatever clients do, so it needs no slot. Until that node has
    // introduced itself, its connection can still be closed to make room.
    let is_link = is_http_1 && request.uri().path() == LINK;

    // With HTTP/2, each open call takes one of the connection's *streams*. Calls that may never end, such as watches,
    // get only some of the streams, so that short calls always find one.
    let is_lasting = claim.class == Class::Lasting && !is_http_1;
    let lasting = if is_lasting { Lasting::on(&peer.connection, &claim.client) } else { None };
    let lacks_stream = is_lasting && lasting.is_none();

    let slot = if is_link || lacks_stream { None } else { all.limits.try_take_slot(&claim) };
    let is_admitted = is_link || slot.is_some();
    let may_use_process = claim.is_known && is_admitted;
    // The request counts as open on its connection until `active` is dropped.
    let active = peer.connection.begin(may_use_process);

    // The body is read only into reserved memory.
    let (mut head, mut body) = request.into_parts();
    let reservation = if let Some(Prepaid(reservation)) = head.extensions.remove() {
        reservation
    } else {
        let reservation = Reservation::new(&all.limits, &claim);
        if !body.is_end_stream() {
            body = Body::new(RequestBody::new(body, &head, &claim, &reservation, &peer.connection));
        }
        reservation
    };

    let mut response = if is_admitted {
        head.extensions.insert(reservation.clone());
        next(Request::from_parts(head, body)).await
    } else {
        busy_answer(NO_SLOT)
    };
    if is_http_1 && !is_link {
        ask_to_close_if_full(&peer.connection, &mut response);
    }
    // The answer to a link has no slot either, and `refuse` passes it on as it is.
    let Some(slot) = slot else { return refuse(peer, version, response) };

    // The answer takes over the request's reservation. But if the body is still arriving, as in a stream in both
    // directions, the body keeps that reservation, and the answer gets an empty one.
    let reservation = if reservation.is_receiving() { reservation.separate() } else { reservation };
    // The answer carries the guards, and drops them once it has left.
    let guards = || Arc::new(RequestGuards::Admitted { active, _slot: slot, _lasting: lasting });
    if let Some(bytes) = response.body().size_hint().exact() {
        if bytes <= SMALL_ANSWER_BYTES && is_http_1 {
            return response;
        }
        if bytes == 0 {
            return answer::send_head(response, guards());
        }

        // A read is refused if there is no memory for its answer. A read of values passes, because it has reserved that
        // memory before loading them. A write has already happened, so its outcome is never withheld.
        let may_be_refused = only_reads && claim.class != Class::Control;
        if may_be_refused && let Err(shortage) = make_room_for_answer(&reservation, bytes) {
            reservation.count_refusal();
            return refuse(peer, version, busy_answer(shortage.message()));
        }
        reservation.resize(bytes);
    }

    if peer.connection.is_web_socket.load(Relaxed) {
        // A WebSocket turns the body into messages, and counts their memory for the same client.
        response.extensions_mut().insert(reservation.clone());
    }
    answer::send(response, reservation, guards())
}

/// Grows a reservation to the size of an answer, or as far as one request may.
fn make_room_for_answer(reservation: &Reservation, bytes: u64) -> Result<(), Shortage> {
    let missing = bytes.saturating_sub(reservation.bytes());
    if missing == 0 {
        return Ok(());
    }
    reservation.try_grow(missing.min(reservation.left()))
}

/// Sends a short answer to a request without a slot.
///
/// With HTTP/2, a client can leave many such answers unread, and flow control then keeps their bodies in memory. So
/// all but a few lose their body. Headers are not subject to flow control.
pub(crate) fn refuse(peer: &Peer, version: Version, mut response: Response) -> Response {
    // HTTP/1 and WebSockets take no further requests while answers wait.
    if version < Version::HTTP_2 || peer.connection.is_web_socket.load(Relaxed) {
        // The headers have arrived, so the connection's deadline for them ends.
        peer.connection.note_complete_arrival();
        return response;
    }

    let (refusal, may_have_body) = UnsentRefusal::on(&peer.connection);
    let guards = Arc::new(RequestGuards::Refused(refusal));
    if response.body().is_end_stream() {
        return answer::send_head(response, guards);
    }
    if may_have_body {
        return answer::send(response, Reservation::own(&peer.connection.all.limits), guards);
    }

    for name in [CONTENT_TYPE, CONTENT_LENGTH] {
        response.headers_mut().remove(name);
    }
    answer::send_head(response.map(|_| Body::empty()), guards)
}

/// Tells a client of HTTP/1 to close its connection if there is no room to keep it.
///
/// The server could also close the idle connection later, but might then cut off the client's next request.
fn ask_to_close_if_full(connection: &Connection, response: &mut Response) {
    let is_turned_away =
        response.status() == StatusCode::SERVICE_UNAVAILABLE && connection.all.is_nearly_full();
    if is_turned_away {
        // Connecting again costs more than a request, so these clients return later, and not all at once.
        let seconds = RETRY_AFTER_S + connection.number % RETRY_SPREAD_S;
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(seconds));
    }
    // A *surplus* connection was served although the process has no room to keep it.
    if is_turned_away || connection.is_surplus.load(Relaxed) {
        response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
    }
}
