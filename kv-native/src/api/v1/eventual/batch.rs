//! `/v1/eventual/batch`: puts and deletes of several keys in one partition, all or none.

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, Uri};
use axum::response::{IntoResponse, Response};
use kv_core::model::error::Code;
use kv_core::model::request::eventual::{Basis, KeyWrite};
use kv_core::model::time::Micros;
use kv_core::model::version::Context;
use serde::Deserialize;
use serde_json::json;

use super::options::Options;
use super::{add_receipt, dot_text, options, refuse_headers};
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::names::CONTEXT;
use crate::api::v1::batch::{key_of, parse, value_of};
use crate::api::{Api, App, Body as RequestBody, Operation as Endpoint};
use crate::service::eventual::Written;

/// Registers this path.
pub(super) fn register(api: Api) -> Api {
    let operation = Endpoint {
        method: Method::POST,
        path: "/v1/eventual/batch",
        summary: "Changes several keys that begin with the same {tag}, all or none",
        query: options::OF_DELETES,
        headers: &[],
        body: RequestBody::Json(
            r#"{"operations": [{"action": "put", "key": "{cart7}items", "value": "milk", "ttl_ms": 60000}, {"action": "delete", "key": "{cart7}coupon", "context": "AQAA"}]}"#,
        ),
        answers: &[
            (200, "A write quorum has all operations on disk: {\"dot\"}"),
            (
                400,
                "The body is malformed, or the keys repeat or are in several partitions; nothing was changed",
            ),
            (409, "A key would have too many concurrent values; nothing was changed"),
            (413, "The values together are larger than value_bytes_max"),
            (503, "Too few nodes answered, or the node is busy; nothing was changed"),
            (504, "It is unknown whether the batch took effect; read the keys before you retry"),
            (507, "A disk is full; nothing was acknowledged"),
        ],
    };
    api.on(operation, batch)
}

/// One operation. `context` is the `KV-Context` of an earlier answer for its key.
#[derive(Deserialize)]
#[serde(tag = "action", rename_all = "lowercase", deny_unknown_fields)]
enum Operation {
    Put {
        key: String,
        value: Option<String>,
        value_base64: Option<String>,
        ttl_ms: Option<std::num::NonZeroU64>,
        context: Option<String>,
    },
    Delete {
        key: String,
        context: Option<String>,
    },
}

async fn batch(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    refuse_headers(&headers)?;
    if headers.contains_key(CONTEXT) {
        let message =
            "a batch takes no KV-Context; nothing was changed. Give each operation its own context";
        return Err(Failure::new(Code::InvalidHeader, message));
    }
    let status = app.service.status();
    let options = Options::of_write(&uri, &status.settings, options::DELETE)?;
    let writes = parse(&body::batch(&app, &headers, body).await?, Operation::into_write)?;
    let Written { dot, receipt, .. } = app.service.eventual().batch(writes, options.quorum).await?;
    let mut response = Json(json!({ "dot": dot_text(dot) })).into_response();
    if options.receipt {
        add_receipt(&mut response, &status, &receipt, vec![dot], true);
    }
    Ok(response)
}

impl Operation {
    fn into_write(self) -> Result<KeyWrite, String> {
        let (key, value, ttl_ms, context) = match self {
            Self::Put { key, value, value_base64, ttl_ms, context } => {
                (key, Some(value_of(value, value_base64)?), ttl_ms, context)
            }
            Self::Delete { key, context } => (key, None, None, context),
        };
        let basis = match context {
            None => Basis::ReadFirst,
            Some(text) => {
                Basis::Context(Context::from_text(&text).ok_or("the context is invalid")?)
            }
        };
        let ttl = ttl_ms.map(|millis| Micros::from_millis(millis.get()));
        Ok(KeyWrite { key: key_of(&key)?, value, basis, ttl })
    }
}
