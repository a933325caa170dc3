//! Sessions of the `strong` keyspace: a write that is repeated in its session is carried out only once.
//!
//! A client opens a session and numbers its writes from 1. It may repeat a write with the same number at
//! any node until it has an answer, and reports with `KV-Ack` which answers it has. The session token
//! contains the name of the session in every shard, and is opaque to the client. If the cluster has users,
//! the token is sealed for the user who opened the session, because the names can be guessed.

use axum::Json;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use futures_util::{StreamExt, TryStreamExt, stream};
use kv_core::model::id::{Index, ShardId};
use kv_core::model::request::strong::{
    SESSION_TTL, SESSION_WINDOW, Session, SessionSeq, StrongReply, StrongRequest,
};
use serde_json::json;

use super::options::Options;
use super::{SHARDS_AT_ONCE, ask, bad_request, header, revisions, shards, unexpected};
use crate::api::http::error::Failure;
use crate::api::{Api, App, Body, Operation};
use crate::server::auth::Identity;

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Operation {
        method: Method::POST,
        path: "/v1/strong/sessions",
        summary: "Opens a session for exactly-once writes",
        query: &[("timeout_ms", "how long to wait")],
        headers: &[],
        body: Body::None,
        answers: &[
            (
                200,
                "{\"session\", \"window\", \"idle_ms\"}: the value for KV-Session, how many writes may be outstanding, and the idle time in ms after which the session may end",
            ),
            (
                503,
                "A shard has no leader backed by a majority, or the node is busy, or the session limit has been reached and every session was used within the last minute; use one session for many writes",
            ),
            (504, "The request timed out; if a session was opened, it will expire"),
        ],
    };
    api.on(operation, open)
}

async fn open(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    header::refuse(&headers, &[])?;
    let options = Options::of(&uri, &["timeout_ms"])?;
    let app = &app;
    let open = async |shard: ShardId| -> Result<Index, Failure> {
        match ask(app, StrongRequest::OpenSession { shard }, options.timeout).await? {
            StrongReply::Session(name) => Ok(name),
            other => Err(unexpected(other)),
        }
    };
    let names: Vec<Index> =
        stream::iter(shards(app)?).map(open).buffered(SHARDS_AT_ONCE).try_collect().await?;
    let text = revisions::text(&names);
    let body = json!({
        "session": app.handle.user().map_or_else(|| text.clone(), |user| user.seal(&text)),
        "window": SESSION_WINDOW,
        "idle_ms": SESSION_TTL.as_millis(),
    });
    Ok(Json(body).into_response())
}

/// The session and number of a write, from its headers.
pub(super) fn of(app: &App, headers: &HeaderMap) -> Result<Option<SessionSeq>, Failure> {
    parse(headers, app.handle.user())
}

fn parse(headers: &HeaderMap, user: Option<&Identity>) -> Result<Option<SessionSeq>, Failure> {
    let session = header::one(headers, header::SESSION)?;
    let seq = header::one(headers, header::SEQ)?;
    let acknowledged = header::one(headers, header::ACK)?;
    let (session, seq) = match (session, seq, acknowledged) {
        (None, None, None) => return Ok(None),
        (Some(session), Some(seq), _) => (session, seq),
        _ => {
            return Err(bad_request(
                "KV-Session and KV-Seq must be sent together, and KV-Ack only with both; nothing was changed",
            ));
        }
    };
    let text = match user {
        Some(user) => user.open(session),
        // The session was opened while the cluster served only users.
        None => session.split('-').next(),
    };
    let revisions = text.and_then(revisions::parse).ok_or_else(|| {
        bad_request(
            "the KV-Session is invalid; nothing was changed. Send it exactly as POST /v1/strong/sessions returned it to this user, or open a new session if the password has changed",
        )
    })?;
    let number = |name: &str, text: &str, first: u64| {
        header::number(text).filter(|number| first <= *number).ok_or_else(|| {
            bad_request(format!(
                "{name} must be an integer of at least {first}, not {text:?}; nothing was changed"
            ))
        })
    };
    let seq = number("KV-Seq", seq, 1)?;
    let acknowledged = acknowledged.map_or(Ok(0), |text| number("KV-Ack", text, 0))?;
    if seq <= acknowledged {
        return Err(bad_request(format!(
            "KV-Ack {acknowledged} says that the client already has the answer to write {seq}; nothing was changed. Use a higher KV-Seq"
        )));
    }
    Ok(Some(SessionSeq { session: Session(revisions), seq, acknowledged }))
}

#[cfg(test)]
mod tests {
    use super::*;
    use axum::http::{HeaderName, HeaderValue};

    fn parsed(headers: &[(&'static str, &'static str)]) -> Result<Option<SessionSeq>, Failure> {
        let mut map = HeaderMap::new();
        for (name, value) in headers {
            map.append(HeaderName::from_static(name), HeaderValue::from_static(value));
        }
        parse(&map, None)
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
