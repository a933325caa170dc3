//! The native API for single keys of the `eventual` keyspace: `/v1/eventual/keys/{key}`.
//!
//! Keys are percent-encoded bytes, and values are raw bodies. Reads and writes return a `KV-Context`. A
//! write with this context replaces what was known then, and becomes a sibling of what was written
//! meanwhile. A write without one reads first and replaces what it finds. Options that the keyspace or
//! the method does not support are refused, not ignored.

mod batch;
mod options;
mod scan;
mod watch;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, StatusCode, Uri, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kv_core::model::error::Code;
use kv_core::model::id::NodeId;
use kv_core::model::request::eventual::{Basis, ReadValue, Receipt};
use kv_core::model::version::{Context, Dot};
use options::Options;
use serde_json::{Value, json};

use crate::api::http::error::Failure;
use crate::api::http::names::{CONTEXT, RECEIPT, SIBLINGS, TTL};
use crate::api::http::{body, query};
use crate::api::{Api, App, Operation};
use crate::server::driver::NodeStatus;
use crate::service::eventual::{Read, Written};

/// The keyspace of these paths. `strong` has paths of its own.
const KEYSPACE: &str = "eventual";
/// Headers that only the `strong` keyspace understands. Conditions are refused earlier.
const STRONG_HEADERS: [&str; 3] = ["kv-session", "kv-seq", "kv-ack"];

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    [scan::register, batch::register, watch::register]
        .into_iter()
        .fold(api, |all, add| add(all))
        .on(
            operation(
                Method::GET,
                "The value of a key; all values if concurrent writes left several",
            ),
            get,
        )
        .on(operation(Method::PUT, "Stores a value under a key"), put)
        .on(operation(Method::DELETE, "Deletes a key"), delete)
}

/// Refuses an empty key, whatever the method.
pub(crate) async fn empty_key() -> Failure {
    let message = "a key must be 1 to 1024 bytes long, but this one is empty. To list keys, use GET /v1/strong/keys or GET /v1/eventual/keys";
    Failure::new(Code::InvalidKey, message)
}

fn operation(method: Method, summary: &'static str) -> Operation {
    const READ: &[(u16, &str)] = &[
        (
            200,
            "The value, with a KV-Context to send with the next write; KV-TTL is its remaining lifetime in milliseconds, absent if it is unlimited",
        ),
        (
            300,
            "Concurrent writes left several values: {\"siblings\": [{\"value_base64\", \"dot\", \"stamp_ms\", \"ttl_ms\"}]}; write with this KV-Context to replace them all",
        ),
        (404, "The key has no value, or the keyspace does not exist"),
        (503, "Too few nodes answered"),
    ];
    const WRITTEN: &[(u16, &str)] = &[
        (200, "A write quorum has it on disk: {\"dot\", \"siblings\"}"),
        (400, "An option or header is not supported; nothing was changed"),
        (409, "The write would leave too many siblings; nothing was changed"),
        (413, "The value is larger than value_bytes_max"),
        (503, "Too few nodes answered, or the node is busy; nothing was changed"),
        (504, "It is unknown whether the write took effect; read the key before you retry"),
        (507, "A disk is full; nothing was acknowledged"),
    ];
    let reads = method == Method::GET;
    Operation {
        path: "/v1/{keyspace}/keys/{*key}",
        summary,
        query: match method {
            Method::GET => options::OF_READS,
            Method::PUT => options::OF_PUTS,
            _ => options::OF_DELETES,
        },
        headers: if reads {
            &[]
        } else {
            &[(
                "KV-Context",
                "from an earlier answer: the write replaces only what the client had seen at that point; without it, the write replaces what a read would return now",
            )]
        },
        body: if method == Method::PUT { crate::api::Body::Bytes } else { crate::api::Body::None },
        answers: if reads { READ } else { WRITTEN },
        method,
    }
}

async fn get(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    let key = key_of(&uri)?;
    refuse_headers(&headers)?;
    let Options { quorum: options, receipt: receipt_wanted } = Options::of_read(&uri)?;
    let Read { values, context, receipt } = app.service.eventual().get(key, options).await?;
    let mut response = read(&values);
    add_context(&mut response, &context, values.len());
    if receipt_wanted {
        let dots = values.iter().map(|value| value.dot).collect();
        add_receipt(&mut response, &app.service.status(), &receipt, dots, false);
    }
    Ok(response)
}

async fn put(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, Failure> {
    let key = key_of(&uri)?;
    let Options { quorum: options, receipt } =
        Options::of_write(&uri, &app.service.status().settings, options::PUT)?;
    let basis = basis_of(&headers)?;
    let value = body::value(&app, &headers, body).await?;
    Ok(written(&app, app.service.eventual().put(key, value, basis, options).await?, receipt))
}

async fn delete(app: App, uri: Uri, headers: HeaderMap) -> Result<Response, Failure> {
    let key = key_of(&uri)?;
    let Options { quorum: options, receipt } =
        Options::of_write(&uri, &app.service.status().settings, options::DELETE)?;
    let basis = basis_of(&headers)?;
    Ok(written(&app, app.service.eventual().delete(key, basis, options).await?, receipt))
}

fn written(app: &App, written: Written, receipt_wanted: bool) -> Response {
    let Written { dot, context, siblings, receipt } = written;
    let mut response = Json(json!({ "dot": dot_text(dot), "siblings": siblings })).into_response();
    add_context(&mut response, &context, siblings as usize);
    if receipt_wanted {
        add_receipt(&mut response, &app.service.status(), &receipt, vec![dot], true);
    }
    response
}

fn read(values: &[ReadValue]) -> Response {
    match values {
        [] => {
            let message = "there is no value under this key";
            Failure::new(Code::KeyNotFound, message).into()
        }
        [one] => {
            let bytes = HeaderValue::from_static("application/octet-stream");
            let mut response = ([(header::CONTENT_TYPE, bytes)], one.value.clone()).into_response();
            if let Some(ttl) = one.ttl {
                response.headers_mut().insert(TTL, HeaderValue::from(ttl.as_millis()));
            }
            response
        }
        several => {
            let siblings: Vec<Value> = several
                .iter()
                .map(|value| {
                    json!({
                        "value_base64": STANDARD.encode(&value.value),
                        "dot": dot_text(value.dot),
                        "stamp_ms": value.stamp.millis(),
                        "ttl_ms": value.ttl.map(|ttl| ttl.as_millis()),
                    })
                })
                .collect();
            let body = Json(json!({ "siblings": siblings }));
            (StatusCode::MULTIPLE_CHOICES, body).into_response()
        }
    }
}

fn add_context(response: &mut Response, context: &Context, siblings: usize) {
    // The text of a context is base64, which is valid in any header.
    if let Ok(text) = HeaderValue::try_from(context.to_text()) {
        response.headers_mut().insert(CONTEXT, text);
    }
    if siblings > 1 {
        response.headers_mut().insert(SIBLINGS, HeaderValue::from(siblings));
    }
}

fn add_receipt(
    response: &mut Response,
    status: &NodeStatus,
    receipt: &Receipt,
    dots: Vec<Dot>,
    write: bool,
) {
    let names = |nodes: &[NodeId]| -> Vec<String> {
        nodes.iter().map(|node| status.name_of(*node)).collect()
    };
    let acknowledged = names(&receipt.acknowledged);
    let text = json!({
        "coordinator": status.name_of(receipt.coordinator),
        "asked": names(&receipt.asked),
        // A replica acknowledges a write only after its sync.
        "fsynced": if write { acknowledged.clone() } else { Vec::new() },
        "acknowledged": acknowledged,
        "needed": receipt.needed,
        "stand_ins": names(&receipt.stand_ins),
        "repaired": names(&receipt.repaired),
        "dots": dots.into_iter().map(dot_text).collect::<Vec<_>>(),
        "ring_epoch": receipt.epoch.0,
        "settings_version": receipt.settings.0,
    });
    if let Ok(text) = HeaderValue::try_from(text.to_string()) {
        response.headers_mut().insert(RECEIPT, text);
    }
}

/// The key in a path. Fails if the path names another keyspace.
fn key_of(uri: &Uri) -> Result<Bytes, Failure> {
    let keyspace = uri.path().split('/').nth(2).unwrap_or_default();
    check_keyspace(keyspace)?;
    Ok(query::rest_of_path(uri, &format!("/v1/{keyspace}/keys/")).into())
}

/// Fails unless the keyspace is that of these paths.
fn check_keyspace(keyspace: &str) -> Result<(), Failure> {
    if keyspace == KEYSPACE {
        return Ok(());
    }
    let message = format!(
        "this path does not exist for keyspace {keyspace:?}; the keyspaces are causal, {KEYSPACE} and strong"
    );
    Err(Failure::new(Code::UnknownPath, message))
}

pub(crate) fn refuse_headers(headers: &HeaderMap) -> Result<(), Failure> {
    match STRONG_HEADERS.iter().find(|name| headers.contains_key(**name)) {
        None => Ok(()),
        Some(name) => {
            let message = format!(
                "the header {name} is not supported in this keyspace, which is not linearizable; nothing was changed. Use KV-Context instead"
            );
            Err(Failure::new(Code::InvalidHeader, message))
        }
    }
}

/// What a write replaces, according to its headers.
fn basis_of(headers: &HeaderMap) -> Result<Basis, Failure> {
    refuse_headers(headers)?;
    let Some(text) = headers.get(CONTEXT) else { return Ok(Basis::ReadFirst) };
    let context = text.to_str().ok().and_then(Context::from_text);
    context.map(Basis::Context).ok_or_else(|| {
        let message = "the KV-Context is invalid; nothing was changed. Send it exactly as a read or write of this key returned it";
        Failure::new(Code::InvalidContext, message)
    })
}

fn dot_text(dot: Dot) -> String {
    format!("{}:{}", dot.actor, dot.counter)
}
