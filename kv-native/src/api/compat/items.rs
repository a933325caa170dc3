//! The items API: serves JSON values by key from the `eventual` keyspace, to existing clients that use `/items`.
//!
//! A value is stored as the JSON text that the client wrote, without white space between its parts, so
//! numbers keep every digit and objects their order. A value written through `/v1` that is not JSON is
//! shown as a string, or as base64 with `"encoding":"base64"` if it is not text either. A put reads first
//! and replaces what it has read, so plain overwrites leave no siblings.

mod bodies;
mod config;
pub(crate) mod error;
mod peers;

use axum::Json;
use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, Uri};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use kv_core::model::request::eventual::{Basis, QuorumOptions};
use serde::Serialize;

use self::error::ItemsError;
use crate::api::http::json::{Fields, StoredValue};
use crate::api::http::names::SIBLINGS;
use crate::api::http::openapi::{ReadErrors, Routes, WriteErrors, documented_routes, endpoints};
use crate::api::http::{App, body, query};
use bodies::{Item, NewItem, StoredItem};

/// The operations of this module.
pub(crate) fn routes() -> Routes {
    let items = endpoints![get, put, config::values, config::put];
    let peers = endpoints![peers::alive, peers::list, peers::add, peers::health];
    documented_routes::<ItemsError>([items, peers].concat())
}

/// Reads the value of a key. If concurrent writes left several, `value` is the newest, and `siblings` has all.
#[utoipa::path(
    get, path = "/items/{key}", operation_id = "get_item", tag = "items",
    params(("key" = String, Path, description = "1 to 1024 bytes.")),
    responses(
        ReadErrors,
        (status = 200, body = Item<'_>, description = "The value", headers(("KV-Siblings"))),
        (status = 404, description = "The key has no value"),
    ),
)]
async fn get(app: App, uri: Uri) -> Result<Response, ItemsError> {
    let key = Bytes::from(query::rest_of_path(&uri, "/items/"));
    let read = app.service.eventual().get(key, QuorumOptions::default()).await?;
    let values: Vec<&[u8]> = read.values.iter().map(|read| &read.value[..]).collect();
    let Some(newest) = values.first() else {
        return Err(ItemsError::not_found());
    };
    let siblings = u32::try_from(read.values.len()).unwrap_or(u32::MAX);
    Ok(json_with_siblings(siblings, Item::new(newest).with_siblings(&values)))
}

/// Stores any JSON value under a key.
#[utoipa::path(
    put, path = "/items/{key}", operation_id = "put_item", tag = "items",
    params(("key" = String, Path, description = "1 to 1024 bytes.")),
    request_body(content = NewItem<'_>, example = json!({"value": "bar"})),
    responses(
        WriteErrors,
        (status = 200, body = StoredItem<'_>, description = "A write quorum has it on disk", headers(("KV-Siblings"))),
        (status = 413, description = "The value is larger than `value_bytes_max`"),
        (status = 422, description = "The body is not a JSON object with a value"),
    ),
)]
async fn put(app: App, uri: Uri, headers: HeaderMap, body: Body) -> Result<Response, ItemsError> {
    let key = Bytes::from(query::rest_of_path(&uri, "/items/"));
    // The body may exceed the limit for a value by `WRAPPING_BYTES`, which leaves room for the JSON around the value.
    let value = value_of(&body::around_value(&app, body::WRAPPING_BYTES, &headers, body).await?)?;
    let value = Bytes::from(value);
    let options = QuorumOptions::default();

    let written =
        app.service.eventual().put(key.clone(), value.clone(), Basis::ReadFirst, options).await?;
    let stored =
        StoredItem { key: &String::from_utf8_lossy(&key), value: StoredValue::new(&value) };
    Ok(json_with_siblings(written.siblings, stored))
}

/// The JSON text of the value in the body of a put.
fn value_of(body: &[u8]) -> Result<String, ItemsError> {
    let fields = Fields::parse(body).map_err(|error| {
        let message = format!("the body must be a JSON object like {{\"value\": 1}}: {error}");
        ItemsError::malformed("json_invalid", "value", &message)
    })?;
    let NewItem { value } = fields.to().map_err(|_| {
        ItemsError::malformed("missing", "value", "Field required: send {\"value\": any JSON}")
    })?;
    Ok(remove_white_space(value.get()))
}

/// Removes the white space between the parts of a JSON text.
fn remove_white_space(json: &str) -> String {
    let mut in_string = false;
    // Whether the previous character was a backslash that escapes this one. An escaped quote does not end a string.
    let mut escaped = false;
    let mut compacted = String::new();
    for character in json.chars() {
        if in_string || !character.is_ascii_whitespace() {
            compacted.push(character);
        }

        if escaped {
            escaped = false;
        } else if in_string && character == '\\' {
            escaped = true;
        } else if character == '"' {
            in_string = !in_string;
        }
    }
    compacted
}

/// A JSON response. If the key has several concurrent values, the header `KV-Siblings` says how many.
fn json_with_siblings(siblings: u32, body: impl Serialize) -> Response {
    let mut response = Json(body).into_response();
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
        let shown = |stored: &[u8]| serde_json::to_string(&Item::new(stored)).unwrap();
        assert_eq!(shown(b"[1,2]"), r#"{"value":[1,2]}"#);
        assert_eq!(shown(b"say \"hi\""), r#"{"value":"say \"hi\""}"#);
        assert_eq!(shown(b"\xff\x00"), r#"{"value":"/wA=","encoding":"base64"}"#);
        assert_eq!(shown(b""), r#"{"value":""}"#);
    }

    #[test]
    fn siblings_are_shown_only_if_there_are_several() {
        let shown =
            |all: &[&[u8]]| serde_json::to_string(&Item::new(all[0]).with_siblings(all)).unwrap();
        assert_eq!(shown(&[b"1"]), r#"{"value":1}"#);
        assert_eq!(shown(&[b"1", b"a"]), r#"{"value":1,"siblings":[1,"a"]}"#);
        let with_bytes = r#"{"value":1,"siblings":[1,"/w=="],"sibling_encodings":[null,"base64"]}"#;
        assert_eq!(shown(&[b"1", b"\xff"]), with_bytes);
    }
}
