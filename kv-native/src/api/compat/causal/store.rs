//! The keys of the causal API: `/key-value-store/{key}`, with values and contexts in JSON.
//!
//! Existing clients compare the messages of this API word for word. They also expect a read to return exactly the
//! `causal-metadata` of the write that it has found, so it does not include what else the client had seen.

use std::collections::BTreeMap;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, Method, StatusCode, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::request::causal::{Access, KeyReply};
use kv_core::model::time::Micros;
use serde::Serialize;
use serde_json::value::RawValue;
use serde_json::{Value, json};

use super::shards;
use crate::api;
use crate::api::http::{body, query};
use crate::api::{Api, App, Failure, Operation};
use crate::service::causal::{CONTEXT_BYTES_MAX, dot_text};

/// The most characters in a key.
const KEY_CHARACTERS_MAX: usize = 50;

/// How long a request waits for the writes that it depends on, or for a change of the shards.
pub(crate) const WAIT: Micros = Micros::from_millis(20_000);

const NOT_A_STRING: &str = "the causal context is not a string; nothing was changed. Send it exactly as this cluster returned it, or start over without one";

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    const ANSWERS: &[(u16, &str)] = &[
        (200, "{\"message\", \"version\", \"causal-metadata\", \"shard-id\", …}"),
        (201, "The same, after a put of a key that had no value"),
        (400, "The value is missing, the key has over 50 characters, or the metadata is invalid"),
        (404, "The key does not exist"),
        (503, "The shard is down, or dependencies did not arrive within 20 seconds"),
    ];
    let operation = |method, summary, body| {
        Operation::plain(method, "/key-value-store/{*key}", summary, body, ANSWERS)
    };
    let put = api::Body::Json(r#"{"value": "eggs", "causal-metadata": ""}"#);
    let delete = api::Body::Json(r#"{"causal-metadata": ""}"#);
    let get = "The JSON value of a causal key; the body may contain causal-metadata";
    api.on(operation(Method::GET, get, api::Body::None), serve)
        .on(operation(Method::PUT, "Stores a JSON value under a causal key", put), serve)
        .on(operation(Method::DELETE, "Deletes a causal key that exists", delete), serve)
}

async fn serve(
    app: App,
    method: Method,
    uri: Uri,
    headers: HeaderMap,
    body: Body,
) -> Result<Response, Failure> {
    let key = query::rest_of_path(&uri, "/key-value-store/").into();

    let wrapping = body::WRAPPING + CONTEXT_BYTES_MAX as u64;
    let body = body::around_value(&app, wrapping, &headers, body).await?;
    carry_out(&app, &method, key, &body).await
}

async fn carry_out(
    app: &App,
    method: &Method,
    key: Bytes,
    body: &[u8],
) -> Result<Response, Failure> {
    let fields: BTreeMap<String, &RawValue> = match body.trim_ascii() {
        [] => BTreeMap::new(),
        body => {
            serde_json::from_slice(body).map_err(|_| bad_request("Body is not a JSON object"))?
        }
    };
    let metadata = fields.get("causal-metadata").map_or("null", |text| text.get());
    let metadata: Option<String> =
        serde_json::from_str(metadata).map_err(|_| bad_request(NOT_A_STRING))?;
    let causal = app.service.causal();
    let context = causal.decode_context(metadata.unwrap_or_default().as_bytes())?;
    if method == Method::PUT {
        let value = fields.get("value").ok_or_else(|| bad_request("Value is missing"))?;
        if String::from_utf8_lossy(&key).chars().count() > KEY_CHARACTERS_MAX {
            return Err(bad_request("Key is too long"));
        }
        let put = Access::Put(value.get().to_owned().into());
        let reply = causal.access_waiting(key, put, context, WAIT).await?;
        let (status, message) = match reply.existed {
            true => (StatusCode::OK, "Updated successfully"),
            false => (StatusCode::CREATED, "Added successfully"),
        };
        return Ok((status, Json(success(app, &reply, message, ("replaced", reply.existed))))
            .into_response());
    }
    if method == Method::DELETE {
        let Some(reply) = causal.delete_existing(key, context, WAIT).await? else {
            return Err(absent());
        };
        return Ok(
            Json(success(app, &reply, "Deleted successfully", ("doesExist", true))).into_response()
        );
    }
    let found = causal.access_waiting(key, Access::Get, context, WAIT).await?;
    let Some(value) = found.value() else { return Err(absent()) };
    let rest = success(app, &found, "Retrieved successfully", ("doesExist", true));
    // Other interfaces store any bytes.
    Ok(match serde_json::from_slice::<&RawValue>(value) {
        Ok(value) => Json(Retrieved { rest, value }).into_response(),
        Err(_) => Json(Retrieved { rest, value: String::from_utf8_lossy(value) }).into_response(),
    })
}

/// The answer to a read. The value keeps its exact text, such as all digits of a number.
#[derive(Serialize)]
struct Retrieved<T> {
    #[serde(flatten)]
    rest: Value,
    value: T,
}

fn absent() -> Failure {
    Failure::new(Code::KeyNotFound, "Key does not exist")
}

fn success(app: &App, reply: &KeyReply, message: &str, (flag, value): (&str, bool)) -> Value {
    let version = reply.version.as_ref();
    json!({
        "message": message,
        "version": version.map(|version| dot_text(version.dot)),
        "causal-metadata": version.map(|version| app.service.causal().encode_context(&version.context)),
        "shard-id": shards::id(app, reply.shard as usize),
        flag: value,
    })
}

pub(crate) fn bad_request(problem: &str) -> Failure {
    Failure::new(Code::InvalidBody, problem)
}
