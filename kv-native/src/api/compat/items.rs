//! The items API: `/items` has JSON values by key in the `eventual` keyspace.
//!
//! A value is stored as the JSON text that the client wrote, without white space between its parts, so
//! numbers keep every digit and objects their order. A value written through `/v1` that is not JSON is
//! shown as a string, or as base64 with `"encoding":"base64"` if it is not text either. A put reads first
//! and replaces what it has read, so plain overwrites leave no siblings.

pub(crate) mod config;
pub(crate) mod error;
pub(crate) mod peers;

use std::collections::BTreeMap;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Method, Uri, header};
use axum::response::{IntoResponse, Response};
use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kv_core::model::request::eventual::{Basis, QuorumOptions};
use serde_json::json;
use serde_json::value::RawValue;

use self::error::ItemsError;
use crate::api::http::names::SIBLINGS;
use crate::api::http::{body, query};
use crate::api::{Api, App, Operation};

const PATH: &str = "/items/{key}";

/// Registers these paths.
pub(crate) fn register(api: Api) -> Api {
    api.on(
        Operation {
            method: Method::GET,
            path: PATH,
            summary: "The value of a key; the newest one if concurrent writes left several",
            query: &[],
            headers: &[],
            body: crate::api::Body::None,
            answers: &[(200, "{\"value\": …}"), (404, "{\"detail\": \"Item not found\"}")],
        },
        get,
    )
    .on(
        Operation {
            method: Method::PUT,
            path: PATH,
            summary: "Stores any JSON value under a key",
            query: &[],
            headers: &[],
            body: crate::api::Body::Json("{\"value\": \"bar\"}"),
            answers: &[
                (200, "{\"key\": …, \"value\": …}: a write quorum has it on disk"),
                (413, "The value is larger than value_bytes_max"),
                (422, "The body is not a JSON object with a value"),
                (503, "Too few nodes answered; nothing was changed"),
                (504, "It is unknown whether the value was stored"),
            ],
        },
        put,
    )
}

async fn get(app: App, uri: Uri) -> Result<Response, ItemsError> {
    let key = Bytes::from(query::rest_of_path(&uri, "/items/"));
    let read = app.service.eventual().get(key, QuorumOptions::default()).await?;
    let Some(newest) = read.values.first() else {
        return Err(ItemsError::not_found());
    };
    let siblings = u32::try_from(read.values.len()).unwrap_or(u32::MAX);
    Ok(answer(siblings, format!("{{{}}}", value_fields(&newest.value))))
}

async fn put(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, ItemsError> {
    let key = Bytes::from(query::rest_of_path(&uri, "/items/"));
    let value = value_of(&body::wrapped(&app, &headers, body).await?)?;
    let name = json!(String::from_utf8_lossy(&key));
    let text = format!("{{\"key\":{name},\"value\":{value}}}");
    let value = Bytes::from(value);
    let options = QuorumOptions::default();
    let written = app.service.eventual().put(key, value, Basis::ReadFirst, options).await;
    Ok(answer(written?.siblings, text))
}

/// The JSON text of the value in the body of a put.
fn value_of(body: &[u8]) -> Result<String, ItemsError> {
    let fields: BTreeMap<String, Box<RawValue>> =
        serde_json::from_slice(body).map_err(|error| {
            let message = format!("the body must be a JSON object like {{\"value\": 1}}: {error}");
            ItemsError::malformed("json_invalid", "value", &message)
        })?;
    let value = fields.get("value").ok_or_else(|| {
        ItemsError::malformed("missing", "value", "Field required: send {\"value\": any JSON}")
    })?;
    Ok(compact(value.get()))
}

/// Removes the white space between the parts of a JSON text.
fn compact(json: &str) -> String {
    let mut in_string = false;
    let mut escaped = false;
    json.chars()
        .filter(|&char| {
            if in_string {
                in_string = escaped || char != '"';
                escaped = char == '\\' && !escaped;
                return true;
            }
            in_string = char == '"';
            !char.is_ascii_whitespace()
        })
        .collect()
}

/// The JSON fields that show a stored value.
fn value_fields(stored: &[u8]) -> String {
    if serde_json::from_slice::<&RawValue>(stored).is_ok() {
        return format!("\"value\":{}", String::from_utf8_lossy(stored));
    }
    match std::str::from_utf8(stored) {
        Ok(text) => format!("\"value\":{}", json!(text)),
        Err(_) => format!("\"value\":\"{}\",\"encoding\":\"base64\"", STANDARD.encode(stored)),
    }
}

fn answer(siblings: u32, json: String) -> Response {
    let json_type = HeaderValue::from_static("application/json");
    let mut response = ([(header::CONTENT_TYPE, json_type)], json).into_response();
    if siblings > 1 {
        response.headers_mut().insert(SIBLINGS, HeaderValue::from(siblings));
    }
    response
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_keeps_all_digits_but_no_white_space() {
        let body = br#"{"other": 1, "value" : { "b": [1.00, 12345678901234567890123],  "a": "x \" y\\" } }"#;
        let value = value_of(body).unwrap();
        assert_eq!(value, r#"{"b":[1.00,12345678901234567890123],"a":"x \" y\\"}"#);
    }

    #[test]
    fn null_is_a_value_but_a_missing_field_is_an_error() {
        assert_eq!(value_of(br#"{"value":null}"#).unwrap(), "null");
        for body in [&b"{}"[..], b"", b"[1]", b"{\"value\":bar}", b"\xff"] {
            assert!(value_of(body).is_err(), "{body:?}");
        }
    }

    #[test]
    fn non_json_values_are_shown_as_strings() {
        assert_eq!(value_fields(b"[1,2]"), r#""value":[1,2]"#);
        assert_eq!(value_fields(b"say \"hi\""), r#""value":"say \"hi\"""#);
        assert_eq!(value_fields(b"\xff\x00"), r#""value":"/wA=","encoding":"base64""#);
        assert_eq!(value_fields(b""), r#""value":"""#);
    }
}
