//! Sessions of the `strong` keyspace: a write that is repeated in its session is carried out only once.
//!
//! A client opens a session and numbers its writes from 1. Each write names the session in the header `KV-Session`, and
//! its number in `KV-Seq`. The client may repeat a write with the same number at any node until it has an answer.
//! `KV-Ack: 5` says that it has the answers to all writes up to number 5, so that the nodes can forget them.

use axum::Json;
use axum::http::HeaderMap;
use kv_core::model::request::strong::{SESSION_TTL, SESSION_WINDOW, Session, SessionSeq};

use super::options::Options;
use super::{header, invalid_header};
use crate::api::http::headers::one;
use crate::api::http::{Answer, Failure, HttpCall, WriteErrors};
use crate::api::v1::bodies::strong::SessionOpened;
use crate::api::v1::params;
use crate::service::{Error, decimal};

/// Opens a session for exactly-once writes. Use one session for many writes.
#[utoipa::path(
    post, path = "/v1/strong/sessions", operation_id = "strong_open_session", tag = "strong",
    params(params::Timeout),
    responses(
        WriteErrors,
        (status = 200, body = SessionOpened, description = "The session is open in every shard"),
        (status = 503, description = "A shard has no leader, or the node is busy"),
        (status = 504, description = "The request timed out; if a session was opened, it will expire"),
    ),
)]
pub(super) async fn open(call: HttpCall) -> Answer<SessionOpened> {
    let options = Options::of(&call)?;
    let session = call.service.strong().open_session(options.timeout).await?;
    Ok(Json(SessionOpened { session, window: SESSION_WINDOW, idle_ms: SESSION_TTL.as_millis() }))
}

/// The session and number of a write, from its headers; `None` for a write outside a session.
pub(super) fn of(call: &HttpCall) -> Result<Option<SessionSeq>, Failure> {
    parse(&call.headers, |token| call.service.strong().session(token))
}

/// Reads the three headers. `session_of` decodes the text of `KV-Session`, and lets tests do without a node.
fn parse(
    headers: &HeaderMap,
    session_of: impl Fn(&str) -> Result<Session, Error>,
) -> Result<Option<SessionSeq>, Failure> {
    let session = one(headers, header::SESSION)?;
    let seq = one(headers, header::SEQ)?;
    let acknowledged = one(headers, header::ACK)?;
    let (session, seq) = match (session, seq, acknowledged) {
        (None, None, None) => return Ok(None),
        (Some(session), Some(seq), _) => (session, seq),
        _ => {
            return Err(invalid_header(
                "KV-Session and KV-Seq must be sent together, and KV-Ack only with both; nothing was changed",
            ));
        }
    };
    let session = session_of(session)?;

    let parse_at_least = |name: &str, text: &str, minimum: u64| {
        decimal::parse(text).filter(|number| minimum <= *number).ok_or_else(|| {
            invalid_header(format!(
                "{name} must be an integer of at least {minimum}, not {text:?}; nothing was changed"
            ))
        })
    };
    let seq = parse_at_least("KV-Seq", seq, 1)?;
    let acknowledged = match acknowledged {
        Some(text) => parse_at_least("KV-Ack", text, 0)?,
        None => 0,
    };
    if seq <= acknowledged {
        return Err(invalid_header(format!(
            "KV-Ack {acknowledged} says that the client already has the answer to write {seq}; nothing was changed. Use a higher KV-Seq"
        )));
    }
    Ok(Some(SessionSeq { session, seq, acknowledged }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};
    use kv_core::model::id::Index;

    fn parsed(headers: &[(&'static str, &'static str)]) -> Result<Option<SessionSeq>, Failure> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        parse(&map, |token| match token {
            "1" | "12.7" => Ok(Session(vec![Index(12), Index(7)])),
            _ => Err(Error::InvalidSession),
        })
    }

    #[test]
    fn a_write_is_identified_by_session_and_number() {
        assert_eq!(parsed(&[]).unwrap(), None);
        let session = Session(vec![Index(12), Index(7)]);
        let expected = SessionSeq { session, seq: 3, acknowledged: 2 };
        let headers = [("kv-session", "12.7"), ("kv-seq", "3"), ("kv-ack", "2")];
        assert_eq!(parsed(&headers).unwrap(), Some(expected.clone()));
        let expected = SessionSeq { acknowledged: 0, ..expected };
        assert_eq!(parsed(&headers[..2]).unwrap(), Some(expected));
    }

    #[test]
    fn incomplete_and_invalid_sessions_are_rejected() {
        for headers in [
            &[("kv-session", "1")][..],
            &[("kv-seq", "1")],
            &[("kv-ack", "1")],
            &[("kv-session", "x"), ("kv-seq", "1")],
            &[("kv-session", "1"), ("kv-seq", "0")],
            &[("kv-session", "1"), ("kv-seq", "-1")],
            &[("kv-session", "1"), ("kv-seq", "1"), ("kv-seq", "2")],
            &[("kv-session", "1"), ("kv-seq", "1"), ("kv-ack", "1")],
            &[("kv-session", "1"), ("kv-seq", "2"), ("kv-ack", "")],
        ] {
            assert!(parsed(headers).is_err(), "{headers:?}");
        }
    }
}
