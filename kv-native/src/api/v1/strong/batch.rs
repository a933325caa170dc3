//! `/v1/strong/batch`: several operations at once, all or none.
//!
//! A batch is one entry in the Raft log of a shard, so all its keys must be in the same shard.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::id::Index;
use kv_core::model::request::strong::{Action, Condition, WriteOperation};
use kv_core::model::time::Micros;
use serde::Deserialize;
use serde_json::json;

use super::options::Options;
use super::{header, receipt, session, write_failed};
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::v1::batch::{key_of, parse, value_of};
use crate::api::{Api, App, Body as RequestBody, Operation as Endpoint};
use crate::service::strong::Written;

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Endpoint {
        method: Method::POST,
        path: "/v1/strong/batch",
        summary: "Changes several keys of one shard atomically",
        query: &[
            ("timeout_ms", "how long to wait"),
            ("receipt", "1: describe in KV-Receipt how the request was carried out"),
        ],
        headers: &[
            ("KV-Session", "the session of the client, for exactly-once writes"),
            ("KV-Seq", "the number of this write in the session, starting with 1"),
            ("KV-Ack", "the client has received the answers to all writes up to this number"),
        ],
        body: RequestBody::Json(
            r#"{"operations": [{"action": "put", "key": "foo", "value": "bar", "if": "absent"}, {"action": "put", "key": "foo2", "value_base64": "AP8=", "ttl_ms": 60000}, {"action": "delete", "key": "foo3", "if": 17}, {"action": "check", "key": "foo4", "if": "present"}]}"#,
        ),
        answers: &[
            (
                200,
                "{\"revision\", \"replaced\"}: a majority of the shard has it on disk; replaced has the previous revision of each operation's key",
            ),
            (
                400,
                "The body is malformed, the keys are in several shards, or a key occurs twice; nothing was changed",
            ),
            (
                409,
                "The session is not open, or this number is too old; this request changed nothing",
            ),
            (
                412,
                "A condition is not met: {\"operation\", \"found\"} give its zero-based index and the current revision; nothing was changed",
            ),
            (413, "The values together are larger than value_bytes_max"),
            (
                503,
                "The shard has no leader backed by a majority, or the node is busy; nothing was changed",
            ),
            (
                504,
                "It is unknown whether the batch took effect; read the keys before you retry, or repeat it in its session",
            ),
            (507, "A disk is full; nothing was acknowledged"),
        ],
    };
    api.on(operation, batch)
}

/// One operation. Keys are percent-encoded, as in a path.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
enum Operation {
    Put {
        key: String,
        value: Option<String>,
        value_base64: Option<String>,
        ttl_ms: Option<u64>,
        #[serde(rename = "if")]
        expected: Option<Expected>,
    },
    Delete {
        key: String,
        #[serde(rename = "if")]
        expected: Option<Expected>,
    },
    Check {
        key: String,
        #[serde(rename = "if")]
        expected: Expected,
    },
}

/// The condition of an operation: what must be under its key.
#[derive(Deserialize)]
#[serde(untagged, expecting = "if must be \"absent\", \"present\" or a revision")]
enum Expected {
    Revision(u64),
    State(KeyState),
}

#[derive(Deserialize)]
#[serde(rename_all = "lowercase")]
enum KeyState {
    Absent,
    Present,
}

async fn batch(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    header::refuse(&headers, &[header::SESSION, header::SEQ, header::ACK])?;
    let options = Options::of(&uri, &["timeout_ms", "receipt"])?;
    let session = session::of(&app, &headers)?;
    let operations = operations_of(&body::batch(&app, &headers, body).await?)?;
    let first = operations.first().map(|operation| operation.key.clone()).unwrap_or_default();
    match app.service.strong().write(operations, session, options.timeout).await {
        Ok(Written { revision, replaced }) => {
            let replaced: Vec<_> = replaced.into_iter().map(|old| old.map(|old| old.0)).collect();
            let body = json!({ "revision": revision.0, "replaced": replaced });
            let mut response = Json(body).into_response();
            if options.receipt {
                receipt::add(&mut response, &app, &first, receipt::of_write(revision));
            }
            Ok(response)
        }
        Err(error) => Ok(write_failed(error, true)),
    }
}

/// Parses the operations in a body.
fn operations_of(body: &[u8]) -> Result<Vec<WriteOperation>, Failure> {
    parse(body, Operation::into_write)
}

impl Operation {
    fn into_write(self) -> Result<WriteOperation, String> {
        let (key, expected, action) = match self {
            Self::Put { key, value, value_base64, ttl_ms, expected } => {
                let value = value_of(value, value_base64)?;
                (key, expected, Action::Put { value, ttl: ttl_ms.map(Micros::from_millis) })
            }
            Self::Delete { key, expected } => (key, expected, Action::Delete),
            Self::Check { key, expected } => (key, Some(expected), Action::Check),
        };
        let condition = match expected {
            None => Condition::Any,
            Some(Expected::Revision(revision)) => Condition::Revision(Index(revision)),
            Some(Expected::State(KeyState::Absent)) => Condition::Absent,
            Some(Expected::State(KeyState::Present)) => Condition::Present,
        };
        Ok(WriteOperation { key: key_of(&key)?, condition, action })
    }
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn operation(json: &str) -> Option<WriteOperation> {
        let body = format!("{{\"operations\": [{json}]}}");
        operations_of(body.as_bytes()).ok().and_then(|mut all| all.pop())
    }

    #[test]
    fn operations_are_parsed() {
        let put =
            operation(r#"{"action":"put","key":"a%2Fb%FF","value":"ü","ttl_ms":5,"if":"absent"}"#);
        let action = Action::Put { value: "ü".into(), ttl: Some(Micros(5_000)) };
        let key = Bytes::from_static(b"a/b\xff");
        assert_eq!(put, Some(WriteOperation { key, condition: Condition::Absent, action }));
        let put = operation(r#"{"action":"put","key":"a","value_base64":"AP8="}"#).unwrap();
        let value = Bytes::from_static(b"\x00\xff");
        assert_eq!(put.action, Action::Put { value, ttl: None });
        let delete = operation(r#"{"action":"delete","key":"a","if":17}"#).unwrap();
        assert_eq!(
            (delete.condition, delete.action),
            (Condition::Revision(Index(17)), Action::Delete)
        );
        let check = operation(r#"{"action":"check","key":"a","if":"present"}"#).unwrap();
        assert_eq!((check.condition, check.action), (Condition::Present, Action::Check));
    }

    #[test]
    fn malformed_operations_are_rejected() {
        for json in [
            r#"{}"#,
            r#"{"key":"a","value":"b"}"#,
            r#"{"action":"post","key":"a","value":"b"}"#,
            r#"{"action":"put","key":"a"}"#,
            r#"{"action":"put","key":"a","value":"b","value_base64":"AA=="}"#,
            r#"{"action":"put","key":"a","value_base64":"?"}"#,
            r#"{"action":"put","key":"a","value":5}"#,
            r#"{"action":"put","key":"a","value":"b","ttl":5}"#,
            r#"{"action":"put","key":"a","value":"b","ttl_ms":-5}"#,
            r#"{"action":"put","key":"100%","value":"b"}"#,
            r#"{"action":"delete","key":"a","value":"b"}"#,
            r#"{"action":"delete","key":"a","if":"gone"}"#,
            r#"{"action":"delete","key":"a","if":1.5}"#,
            r#"{"action":"check","key":"a"}"#,
        ] {
            assert_eq!(operation(json), None, "{json}");
        }
        for body in ["", "[]", "{}", r#"{"operations": {}}"#, r#"{"operations": [], "more": 1}"#] {
            assert!(operations_of(body.as_bytes()).is_err(), "{body}");
        }
    }
}
