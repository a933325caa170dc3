//! Parses what all keyspaces share in the JSON body of a *batch*, which is a list of operations on several keys.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::de::DeserializeOwned;

use super::invalid_body;
use crate::api::http::{Failure, query};

/// Parses the operations in a body, and converts each of them. An error names the operation.
pub(crate) fn parse<Batch: DeserializeOwned, Operation, Converted>(
    body: &[u8],
    operations: fn(Batch) -> Vec<Operation>,
    convert: fn(Operation) -> Result<Converted, String>,
) -> Result<Vec<Converted>, Failure> {
    let batch = serde_json::from_slice(body).map_err(|error| {
        let example = r#"{"operations": [{"action": "put", "key": "foo", "value": "bar"}]}"#;
        invalid_body(&format!("the body must look like {example}: {error}"))
    })?;

    let convert_at = |(index, operation)| {
        convert(operation).map_err(|message| invalid_body(&message).in_operation(index as u64))
    };
    operations(batch).into_iter().enumerate().map(convert_at).collect()
}

/// Decodes a key, which is percent-encoded as in a path.
pub(crate) fn key_of(key: &str) -> Result<Bytes, String> {
    query::decoded(key).map(Bytes::from).ok_or_else(|| {
        format!(
            "the key {key:?} has a % that is not followed by two hexadecimal digits (write % as %25)"
        )
    })
}

/// The value of a put, given either as text or in base64.
pub(crate) fn value_of(text: Option<String>, base64: Option<String>) -> Result<Bytes, String> {
    match (text, base64) {
        (Some(text), None) => Ok(text.into()),
        (None, Some(base64)) => STANDARD
            .decode(base64)
            .map(Bytes::from)
            .map_err(|error| format!("value_base64 is not valid base64: {error}")),
        _ => Err("a put needs either value or value_base64".into()),
    }
}
