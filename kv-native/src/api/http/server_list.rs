//! The header `KV-Server-List`, with which a standalone node refuses a proxy that has an outdated list of servers.
//!
//! A proxy spreads keys over standalone nodes by its list of them, and stores that list on each, under [`KEY`]. Its
//! requests carry the *tag* of the list. Before a proxy moves keys for another list, it replaces the stored one. So a
//! request after which the stored list still has its tag was complete before any key moved.

use axum::extract::Request;
use axum::http::{HeaderValue, Method};
use axum::response::Response;
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::request::eventual::QuorumOptions;
use kv_core::primitives::hash;

use super::Failure;
use crate::service::Service;

/// The key of the list in `eventual`. It is neither text nor a binary key, so no client of a proxy can name it.
pub(crate) const KEY: &[u8] = b"\xfeproxy/servers";

/// The tag of a stored list. A server without one has the tag of no bytes.
pub(crate) fn tag_of(stored: &[u8]) -> HeaderValue {
    hash::of(stored).into()
}

/// Passes a request on to `next`, and returns the response only if the stored list has had this tag throughout.
pub(crate) async fn serve<Pending: Future<Output = Response>>(
    service: &Service,
    tag: HeaderValue,
    request: Request,
    next: impl FnOnce(Request) -> Pending,
) -> Response {
    // The pairs API reads with POST.
    let is_write = matches!(*request.method(), Method::PUT | Method::DELETE);
    if is_write && let Err(failure) = check(service, &tag).await {
        return failure.into();
    }

    let response = next(request).await;
    match check(service, &tag).await {
        Ok(()) => response,
        Err(_) if is_write => {
            let message = "the list of servers may have changed during this write, so its outcome is unknown; send it again";
            Failure::new(Code::Interrupted, message).into()
        }
        Err(failure) => failure.into(),
    }
}

async fn check(service: &Service, tag: &HeaderValue) -> Result<(), Failure> {
    // The client of the proxy needs no right to read the list.
    let service = service.as_node().with_own_reservation();
    let read = service.eventual().get(Bytes::from_static(KEY), QuorumOptions::default()).await?;
    let stored = read.values.first().map(|newest| &newest.value[..]);
    if tag_of(stored.unwrap_or_default()) == tag {
        return Ok(());
    }

    let message = "a server remembers another list of servers than this proxy has; nothing was changed. Try again shortly, or see the proxy's log";
    Err(Failure::new(Code::Moving, message))
}
