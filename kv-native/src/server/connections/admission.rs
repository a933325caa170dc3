//! Lets a request in, and makes its body and its answer count towards the limits.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::header::{CONNECTION, RETRY_AFTER};
use axum::http::{HeaderValue, StatusCode, Version};
use axum::response::Response;

use super::answer::{self, Open};
use super::request::RequestBody;
use super::{Connection, Peer};
use crate::server::limits::{Claim, Class, Reservation};
use crate::server::link::LINK;

/// An answer of up to this size is covered by its connection. HTTP/1 takes no further request while more waits.
const SMALL_BYTES: u64 = 16 << 10;

const NO_SLOT: &str = "this client has as many open requests as it may (--max-connections, --memory); nothing was changed. Try again shortly or ask another node";

/// Serves a request if the limits allow it, with its [`Reservation`] as an extension. Otherwise, `refuse` makes an
/// answer from the reason.
pub(crate) async fn admit<F: Future<Output = Response>>(
    peer: &Peer,
    claim: Claim,
    request: Request,
    refuse: impl Fn(&str) -> Response,
    next: impl FnOnce(Request) -> F,
) -> Response {
    let all = &peer.connection.all;
    // Other nodes must get in whatever clients do. Until their hello, their connections can be closed to make room.
    let is_link = request.uri().path() == LINK;
    let slot = if is_link { None } else { all.limits.slot(&claim) };
    let is_admitted = is_link || slot.is_some();
    let active = peer.connection.begin(claim.is_known && is_admitted);
    let reservation = Reservation::new(&all.limits, &claim);
    let (is_http_1, only_reads) = (request.version() < Version::HTTP_2, request.method().is_safe());
    let (mut head, mut body) = request.into_parts();
    if !body.is_end_stream() {
        body = Body::new(RequestBody::new(body, &head, &reservation, &peer.connection));
    }
    let mut response = if is_admitted {
        head.extensions.insert(reservation.clone());
        next(Request::from_parts(head, body)).await
    } else {
        refuse(NO_SLOT)
    };
    if is_http_1 && !is_link {
        close_if_crowded(&peer.connection, &mut response);
    }
    if let Some(bytes) = response.body().size_hint().exact() {
        if bytes == 0 || bytes <= SMALL_BYTES && is_http_1 {
            return response;
        }
        // Answers with values have their room already. The outcome of a write is never withheld.
        if only_reads
            && claim.class != Class::Control
            && let Err(shortage) = reservation.try_grow(bytes.saturating_sub(reservation.bytes()))
        {
            reservation.count_refusal();
            return refuse(shortage.message());
        }
        reservation.resize(bytes);
    }
    answer::send(response, reservation, Arc::new(Open { active, _slot: slot }))
}

/// Tells a client to close its connection if there is no room to keep it. If it were closed later, that could cross the
/// client's next request.
fn close_if_crowded(connection: &Connection, response: &mut Response) {
    if response.status() == StatusCode::SERVICE_UNAVAILABLE && connection.all.is_crowded() {
        // Connecting again costs more than a request, so these clients return later, and not all at once.
        response.headers_mut().insert(RETRY_AFTER, HeaderValue::from(3 + connection.number % 5));
    } else if !connection.is_surplus.load(Relaxed) {
        return;
    }
    response.headers_mut().insert(CONNECTION, HeaderValue::from_static("close"));
}
