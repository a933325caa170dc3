//! Parses what all keyspaces share in the JSON body of a *batch*, which is a list of operations on several keys.

use std::fmt::Display;

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use kv_core::model::error::{Invalid, RequestError};
use serde::de::DeserializeOwned;

use super::invalid_body;
use crate::api::http::json::Shape;
use crate::api::http::{Failure, query};
use crate::server::truncate;

/// More than the fields of any operation.
const FIELDS_PER_OPERATION_MAX: usize = 16;

const EXAMPLE: &str = r#"{"operations": [{"action": "put", "key": "foo", "value": "bar"}]}"#;

/// How many operations a body may have.
#[derive(Clone, Copy)]
pub(crate) enum LengthMax {
    Batch(usize),
    Import(usize),
}

/// Parses the operations in a body, and converts each of them. An error names the operation.
pub(crate) fn parse<Batch: DeserializeOwned, Operation, Converted>(
    body: &[u8],
    length_max: LengthMax,
    operations: fn(Batch) -> Vec<Operation>,
    convert: fn(Operation) -> Result<Converted, String>,
) -> Result<Vec<Converted>, Failure> {
    check_shape(&Shape::of(body), length_max)?;
    let batch = serde_json::from_slice(body).map_err(malformed)?;

    let convert_at = |(index, operation)| {
        convert(operation).map_err(|message| invalid_body(&message).in_operation(index as u64))
    };
    operations(batch).into_iter().enumerate().map(convert_at).collect()
}

/// Refuses a body that cannot be a batch, and that could take far more memory than its size if it were parsed.
fn check_shape(shape: &Shape, length_max: LengthMax) -> Result<(), Failure> {
    let operations = shape.operations;
    match length_max {
        LengthMax::Batch(max) if operations > max => {
            let too_long = Invalid::BatchLength { operations: operations as u64, max: max as u64 };
            return Err(RequestError::from(too_long).into());
        }
        LengthMax::Import(max) if operations > max => {
            return Err(invalid_body(&format!("an import has at most {max} operations")));
        }
        LengthMax::Batch(_) | LengthMax::Import(_) => {}
    }

    if let Some(index) = shape.first_nested_operation {
        let problem = "no field of an operation may be an object or a list; to store JSON, send its text as a string";
        return Err(malformed(problem).in_operation(index as u64));
    }
    if shape.commas > FIELDS_PER_OPERATION_MAX * (operations + 1) {
        return Err(malformed("it has too many fields, or items that are no operations"));
    }
    shape.check_strings().map_err(malformed)
}

fn malformed(problem: impl Display) -> Failure {
    invalid_body(&format!("the body must look like {EXAMPLE}: {problem}"))
}

/// Decodes a key, which is percent-encoded as in a path.
pub(crate) fn key_of(key: &str) -> Result<Bytes, String> {
    query::decoded(key).map(Bytes::from).ok_or_else(|| {
        let key = truncate::input(key);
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
