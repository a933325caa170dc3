//! Reads request bodies up to a limit, and explains why a body is refused.

use axum::body::Body;
use axum::http::{HeaderMap, header};
use bytes::{Bytes, BytesMut};
use futures_util::StreamExt;
use kv_core::model::error::Code;

use super::{App, Failure, HttpCall};
use crate::server::connections;
use crate::service::Error;

/// How many bytes JSON may add around a value.
pub(crate) const WRAPPING_BYTES: u64 = 4_096;

/// How many bytes the JSON of a batch may add around its values: keys and names of fields.
const BATCH_WRAPPING_BYTES: u64 = 4 << 20;

/// The limit for bodies that hold no value, in bytes.
const SMALL_BODY_BYTES_MAX: u64 = 64 << 10;

/// Reads a body that is a value.
pub(crate) async fn value(call: &HttpCall, body: Body) -> Result<Bytes, Failure> {
    let limit = call.service.value_bytes_max();
    up_to(limit, &call.headers, body).await.map_err(|error| refusal(limit, error))
}

/// Reads a body that may be larger than a value by `wrapping_bytes` bytes.
pub(crate) async fn around_value(
    app: &App,
    wrapping_bytes: u64,
    headers: &HeaderMap,
    body: Body,
) -> Result<Bytes, Failure> {
    let limit = app.service.value_bytes_max();
    up_to(limit.saturating_add(wrapping_bytes), headers, body)
        .await
        .map_err(|error| refusal(limit, error))
}

/// Reads a JSON body around several base64 values, which together may be as large as one.
pub(crate) async fn batch(call: &HttpCall, body: Body) -> Result<Bytes, Failure> {
    let limit = call.service.value_bytes_max();
    // Base64 turns every three bytes into four.
    let body_bytes_max = limit.div_ceil(3).saturating_mul(4).saturating_add(BATCH_WRAPPING_BYTES);
    up_to(body_bytes_max, &call.headers, body).await.map_err(|error| refusal(limit, error))
}

/// Reads a body that holds no value.
pub(crate) async fn small(headers: &HeaderMap, body: Body) -> Result<Bytes, Failure> {
    let message =
        format!("the body is larger than {SMALL_BODY_BYTES_MAX} bytes; nothing was changed");
    // `refusal` would speak of a value that is too large, but this body has none.
    match up_to(SMALL_BODY_BYTES_MAX, headers, body).await {
        Err(ReadError::TooLarge) => {
            Err(Failure::new(Code::BodyTooLarge, message).with_limit(SMALL_BODY_BYTES_MAX))
        }
        read => read.map_err(|error| refusal(SMALL_BODY_BYTES_MAX, error)),
    }
}

/// The failure to send to the client. `limit` is the size of the largest value, without any wrapping or encoding.
fn refusal(limit: u64, error: ReadError) -> Failure {
    match error {
        ReadError::TooLarge => Error::ValueTooLarge { limit }.into(),
        ReadError::Broken(message) => Failure::new(Code::InvalidBody, message),
        ReadError::Stalled(message) => Failure::new(Code::BodyTimeout, message),
        ReadError::Busy(message) => Failure::new(Code::Busy, message),
        ReadError::OverBudget(message) => Failure::new(Code::BodyTooLarge, message),
    }
}

/// Why a body was not read.
#[derive(Debug)]
pub(crate) enum ReadError {
    /// The body is larger than the limit.
    TooLarge,

    /// The body did not arrive completely, for this reason.
    Broken(String),

    /// The body arrives too slowly.
    Stalled(String),

    /// There is no memory for the body at the moment.
    Busy(String),

    /// There is never enough memory for the body.
    OverBudget(String),
}

/// Reads a body of at most `limit` bytes.
pub(crate) async fn up_to(limit: u64, headers: &HeaderMap, body: Body) -> Result<Bytes, ReadError> {
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    let announced_bytes = content_length(headers).unwrap_or_default();
    if announced_bytes > limit {
        return Err(ReadError::TooLarge);
    }

    let mut stream = body.into_data_stream();
    let mut bytes = BytesMut::new();
    while let Some(part) = stream.next().await {
        let part = part.map_err(|error| read_error(&error))?;
        if bytes.len() + part.len() > limit {
            return Err(ReadError::TooLarge);
        }
        // Allocate the announced length only once a part has arrived, so that a header alone takes no memory.
        bytes.reserve(announced_bytes.saturating_sub(bytes.len()));
        bytes.extend_from_slice(&part);
    }
    Ok(bytes.freeze())
}

/// Why a body broke off.
///
/// If this node has stopped reading the body, the error contains the reason. HTTP and gRPC share the code that does so,
/// which is why the reason is a gRPC status.
fn read_error(error: &axum::Error) -> ReadError {
    let Some(status) = connections::status_of(error) else {
        let message = format!(
            "the body is incomplete ({error}); nothing was changed. Send the request again"
        );
        return ReadError::Broken(message);
    };

    let message = status.message().to_owned();
    match status.code() {
        tonic::Code::Unavailable => ReadError::Busy(message),
        tonic::Code::OutOfRange => ReadError::OverBudget(message),
        _ => ReadError::Stalled(message),
    }
}

fn content_length(headers: &HeaderMap) -> Option<usize> {
    headers.get(header::CONTENT_LENGTH)?.to_str().ok()?.parse().ok()
}
