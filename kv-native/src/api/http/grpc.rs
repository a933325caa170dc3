//! What the dialects that use gRPC share.

use axum::http::{HeaderMap, StatusCode, header};
use kv_core::model::error::Code as KvCode;
use tonic::Code;

use super::error::Failure;

/// Whether a request is a gRPC call.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let kind = headers.get(header::CONTENT_TYPE);
    kind.is_some_and(|kind| kind.as_bytes().starts_with(b"application/grpc"))
}

/// Refuses other requests to a gRPC method, because no memory would be reserved for their messages.
pub(crate) fn check_content_type(headers: &HeaderMap) -> Result<(), Failure> {
    let message = "this path is a gRPC method, which needs the Content-Type application/grpc; nothing was changed";
    if is_grpc(headers) { Ok(()) } else { Err(Failure::new(KvCode::UnsupportedEncoding, message)) }
}

/// The HTTP status for a gRPC code, as gRPC gateways translate it.
pub(crate) fn http_status(code: Code) -> StatusCode {
    match code {
        Code::Ok => StatusCode::OK,
        Code::InvalidArgument | Code::FailedPrecondition | Code::OutOfRange => {
            StatusCode::BAD_REQUEST
        }
        Code::Unauthenticated => StatusCode::UNAUTHORIZED,
        Code::PermissionDenied => StatusCode::FORBIDDEN,
        Code::NotFound => StatusCode::NOT_FOUND,
        Code::AlreadyExists | Code::Aborted => StatusCode::CONFLICT,
        Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
        Code::Unimplemented => StatusCode::NOT_IMPLEMENTED,
        Code::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        Code::DeadlineExceeded => StatusCode::GATEWAY_TIMEOUT,
        Code::Cancelled | Code::Unknown | Code::Internal | Code::DataLoss => {
            StatusCode::INTERNAL_SERVER_ERROR
        }
    }
}
