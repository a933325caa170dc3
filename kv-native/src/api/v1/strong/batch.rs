//! `/v1/strong/batch`: several operations at once, all or none.
//!
//! A batch is one entry in the Raft log of a shard, so all its keys must be in the same shard.

use axum::Json;
use axum::body::Body;
use axum::response::{IntoResponse, Response};
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{Action, Condition, OPERATIONS_MAX, WriteOperation};
use kv_core::model::time::Micros;

use super::options::Options;
use super::{WriteKind, receipt, session, write_failed};
use crate::api::http::{Failure, HttpCall, WriteErrors, body};
use crate::api::v1::batch::{LengthMax, key_of, parse, value_of};
use crate::api::v1::bodies::strong::{
    Expected, KeyState, StrongBatch, StrongBatchWritten, StrongOperation,
};
use crate::api::v1::params;
use crate::service::strong::Written;

/// Changes several keys of one shard, all or none.
#[utoipa::path(
    post, path = "/v1/strong/batch", operation_id = "strong_batch", tag = "strong",
    params(params::Session, params::Timeout, params::Receipt),
    request_body(content = StrongBatch, example = json!({"operations": [
        {"action": "put", "key": "{cart7}items", "value": "milk", "if": "absent"},
        {"action": "put", "key": "{cart7}icon", "value_base64": "AP8=", "ttl_ms": 60000},
        {"action": "delete", "key": "{cart7}coupon"},
        {"action": "check", "key": "{cart7}paid", "if": "absent"},
    ]})),
    responses(
        WriteErrors,
        (status = 200, body = StrongBatchWritten, description = "A majority has it on disk", headers(("KV-Receipt"))),
        (status = 400, description = "The body is malformed, or keys repeat or are in several shards; nothing was changed"),
        (status = 409, description = "The session is not open, or `KV-Seq` is too old; this request changed nothing"),
        (status = 412, description = "The condition of `operation`, counted from 0, is not met: `found` is the current revision",
            headers(("ETag"))),
        (status = 413, description = "The values together are larger than `value_bytes_max`"),
    ),
)]
pub(super) async fn batch(call: HttpCall, body: Body) -> Result<Response, Failure> {
    let options = Options::of(&call)?;
    let session = session::of(&call)?;
    let operations = operations_of(&body::batch(&call, body).await?)?;
    // A receipt describes a shard. All keys of a batch are in the same one, so the first key is enough to find it.
    let first_key = operations.first().map(|operation| operation.key.clone()).unwrap_or_default();

    let Written { revision, replaced } =
        match call.service.strong().write(operations, session, options.timeout).await {
            Ok(written) => written,
            Err(error) => return Ok(write_failed(error, WriteKind::Batch)),
        };

    // For each operation, the previous revision of its key, if any, as a plain number.
    let replaced: Vec<_> = replaced.into_iter().map(|old| old.map(|old| old.0)).collect();
    let mut response = Json(StrongBatchWritten { revision: revision.0, replaced }).into_response();
    if options.wants_receipt {
        receipt::add(&mut response, &call, &first_key, receipt::of_write(revision));
    }
    Ok(response)
}

/// Parses the operations in a body.
fn operations_of(body: &[u8]) -> Result<Vec<WriteOperation>, Failure> {
    let length_max = LengthMax::Batch(OPERATIONS_MAX);
    parse(body, length_max, |batch: StrongBatch| batch.operations, StrongOperation::into_write)
}

impl StrongOperation {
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
            Some(Expected::Revision(revision)) => Condition::Revision(Revision(revision)),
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
            (Condition::Revision(Revision(17)), Action::Delete)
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
