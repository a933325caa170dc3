//! Helpers for the APIs that are served over gRPC, such as those of etcd and `dkv`.

use std::convert::Infallible;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use axum::body::{Body, HttpBody};
use axum::extract::Request;
use axum::http::{HeaderMap, StatusCode, header};
use axum::response::Response;
use bytes::Bytes;
use futures_util::stream::BoxStream;
use futures_util::{StreamExt, TryFutureExt};
use http_body::Frame;
use kv_core::model::error::Code as KvCode;
use tonic::codec::Codec;
use tonic::server::Grpc;
use tonic::{Code, Status};
use tower::service_fn;

use super::Failure;

/// Whether a request is a gRPC call.
pub(crate) fn is_grpc(headers: &HeaderMap) -> bool {
    let content_type = headers.get(header::CONTENT_TYPE);
    content_type
        .is_some_and(|content_type| content_type.as_bytes().starts_with(b"application/grpc"))
}

/// Refuses a request to a gRPC method unless it has the content type of gRPC. Without that type, no memory would be
/// reserved for its messages.
pub(crate) fn check_content_type(headers: &HeaderMap) -> Result<(), Failure> {
    let message = "this path is a gRPC method, which needs the Content-Type application/grpc; nothing was changed";
    if is_grpc(headers) { Ok(()) } else { Err(Failure::new(KvCode::UnsupportedEncoding, message)) }
}

/// Serves a call with one request of at most `bytes_max` bytes, and one response.
pub(crate) async fn unary<
    MessageCodec: Codec,
    Pending: Future<Output = Result<MessageCodec::Encode, Status>>,
>(
    codec: MessageCodec,
    request: Request,
    bytes_max: usize,
    call: impl Fn(MessageCodec::Decode) -> Pending,
) -> Response {
    let service = service_fn(move |request: tonic::Request<MessageCodec::Decode>| {
        call(request.into_inner()).map_ok(tonic::Response::new)
    });
    Grpc::new(codec)
        .max_decoding_message_size(bytes_max)
        .unary(service, request)
        .await
        .map(Body::new)
}

/// The body of a response whose messages are already framed. Its trailers report the first error, or else success.
pub(crate) fn body(data: BoxStream<'static, Result<Bytes, Status>>) -> Body {
    Body::new(WithTrailers(Some(data)))
}

/// A body that ends with *trailers*: headers after the data, in which gRPC reports the status of the call. The stream
/// is `None` once they have been sent.
struct WithTrailers(Option<BoxStream<'static, Result<Bytes, Status>>>);

impl HttpBody for WithTrailers {
    type Data = Bytes;
    type Error = Infallible;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Infallible>>> {
        let Some(data) = &mut self.0 else { return Poll::Ready(None) };
        let status = match ready!(data.poll_next_unpin(context)) {
            Some(Ok(bytes)) => return Poll::Ready(Some(Ok(Frame::data(bytes)))),
            Some(Err(status)) => status,
            None => Status::ok(""),
        };

        self.0 = None;
        let mut trailers = HeaderMap::new();
        // If the status cannot be encoded, the trailers lack it. The client treats that as an error too.
        let _ = status.add_header(&mut trailers);
        Poll::Ready(Some(Ok(Frame::trailers(trailers))))
    }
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
