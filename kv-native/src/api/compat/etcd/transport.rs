//! Serves each call of the etcd API in two forms: over gRPC, and as JSON in the way of etcd's gateway.
//!
//! The table of etcd's routes passes the function that carries out a call to [`unary`] (one request, one response) or
//! to [`streams`], and gets a handler for each form. JSON is converted to and from protobuf by the *descriptors* of the
//! messages, their definitions as data, so that function sees only protobuf messages.
//!
//! Generic code is compiled again for each type of message, which is slow. So much of this file works on [`Encoded`]
//! messages, which are plain bytes, and gets the name of the type as an argument. A stream yields [`Piece`]s: whole
//! messages, or parts of one that is too large to hold in memory.

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use futures_util::future::BoxFuture;
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryFutureExt};
use kv_core::model::settings::Setting;
use prost::{Message, Name};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use tonic::server::Grpc;
use tonic::{Status, Streaming};
use tower::service_fn;

use super::client::Client;
use super::decoding::{self, Encoded, Payload, Protobuf};
use super::pieces::{self, Piece};
use super::{error, proto};
use crate::api::http::grpc::{self, check_content_type};
use crate::api::http::{App, Failure, body};

/// How much larger than the largest value a request may be, in bytes. The margin lets a request with a slightly
/// oversized value through, so that it gets etcd's own error.
const WRAPPING_BYTES: u64 = 512 << 10;

/// The most bytes of a request in a stream, not counting the two keys that bound a watch. No such request has a value.
const STREAMED_BYTES_MAX: u64 = 6 << 10;

/// The descriptors of all messages in `etcd.proto`.
static DESCRIPTORS: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(proto::DESCRIPTORS).expect("the build has compiled them")
});

/// The messages in one direction of a call.
pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

/// A message that was generated from `etcd.proto`.
pub(super) trait Proto: Message + Name + Default + 'static {}

impl<T: Message + Name + Default + 'static> Proto for T {}

/// A call with one request and one response.
type Unary =
    Arc<dyn Fn(Client, Encoded) -> BoxFuture<'static, Result<Encoded, Status>> + Send + Sync>;

/// A call with a stream in each direction.
type Streamed<In, Out> = fn(Client, Messages<In>) -> Messages<Piece<Out>>;

/// The two forms of a call.
pub(super) struct Handlers {
    pub(super) grpc: MethodRouter<Arc<App>>,
    pub(super) json: MethodRouter<Arc<App>>,
}

/// Serves a call with one request and one response.
pub(super) fn unary<In: Proto, Out: Proto, Pending>(call: fn(Client, In) -> Pending) -> Handlers
where
    Pending: Future<Output = Result<Out, Status>> + Send + 'static,
{
    let call: Unary = Arc::new(move |client, Encoded(request)| {
        Box::pin(async move {
            let response = call(client, In::read(request)?).await?;
            Ok(Encoded::of(&response))
        })
    });
    encoded_unary(call, In::NAME, Out::NAME)
}

/// Like [`unary`], for frequent calls: it avoids copying each gRPC response, but takes much longer to compile.
pub(super) fn unary_without_copy<In: Proto, Out: Proto, Pending>(
    call: fn(Client, In) -> Pending,
) -> Handlers
where
    Pending: Future<Output = Result<Out, Status>> + Send + 'static,
{
    Handlers { grpc: post(move |app, request| grpc_unary(app, request, call)), ..unary(call) }
}

/// The part of [`unary`] that is compiled only once, and so knows the types of the messages only by name.
fn encoded_unary(call: Unary, request_type: &'static str, response_type: &'static str) -> Handlers {
    let grpc_call = Arc::clone(&call);
    let grpc = move |app, request| {
        grpc_unary(app, request, move |client, message| grpc_call(client, message))
    };

    let try_json = move |app, request| async move {
        let (client, mut requests) = read_json(request_type, app, request).await?;
        // An empty body stands for a message whose fields all have their defaults.
        let response = call(client, requests.pop().unwrap_or_default()).await?;
        Ok(json_response(Body::from(to_json(response_type, response))))
    };
    let json = move |app, request| try_json(app, request).unwrap_or_else(error::json);
    Handlers { grpc: post(grpc), json: post(json) }
}

/// Answers one gRPC request with one response.
pub(super) async fn grpc_unary<
    In: Payload,
    Out: Payload,
    Pending: Future<Output = Result<Out, Status>>,
>(
    app: App,
    request: Request,
    call: impl Fn(Client, In) -> Pending,
) -> Result<Response, Failure> {
    let bytes_max =
        usize::try_from(app.service.value_bytes_max() + WRAPPING_BYTES).unwrap_or(usize::MAX);
    check_content_type(request.headers())?;

    let client = Client::of(app, &request);
    let call = |message| call(client.clone(), message);
    Ok(grpc::unary(Protobuf::<In, Out>::default(), request, bytes_max, call).await)
}

/// Serves a call with a stream in each direction. The responses may go on after the last request.
pub(super) fn streams<In: Proto, Out: Proto>(call: Streamed<In, Out>) -> Handlers {
    let grpc = move |app, request| grpc_stream(app, request, call);
    let json = move |app, request| json_stream(app, request, call).unwrap_or_else(error::json);
    Handlers { grpc: post(grpc), json: post(json) }
}

async fn grpc_stream<In: Proto, Out: Proto>(
    app: App,
    request: Request,
    call: Streamed<In, Out>,
) -> Result<Response, Failure> {
    check_content_type(request.headers())?;
    let key_bytes = app.service.status().settings.get(Setting::KeyBytesMax);
    let client = Client::of(app, &request);

    // tonic, the gRPC library, can send only whole messages, not pieces. So it only decodes the requests and makes the
    // headers. The closure gives it an empty stream of responses, and leaves the real body in `streamed_body`.
    let mut streamed_body = None;
    let service = service_fn(|request: tonic::Request<Streaming<In>>| {
        let reservation = client.service.reservation().clone();
        // The client may pause between its requests. The memory of each is given back once it has been decoded.
        reservation.set_stream();
        let requests = request.into_inner().inspect(move |_| reservation.resize(0));
        let responses = until_stop(&client, call(client.clone(), requests.boxed()));
        streamed_body = Some(pieces::grpc_body(responses));
        std::future::ready(Ok(tonic::Response::new(stream::empty())))
    });

    let bytes_max = (STREAMED_BYTES_MAX + 2 * key_bytes) as usize;
    let mut grpc =
        Grpc::new(Protobuf::<In, Encoded>::default()).max_decoding_message_size(bytes_max);
    let response = grpc.streaming(service, request).await;

    // If tonic has refused the call, the closure has not run, and tonic's body stays.
    Ok(response.map(|refusal| streamed_body.unwrap_or_else(|| Body::new(refusal))))
}

/// Reads all requests from the body, and sends each response as a line of JSON.
async fn json_stream<In: Proto, Out: Proto>(
    app: App,
    request: Request,
    call: Streamed<In, Out>,
) -> Result<Response, Status> {
    let (client, requests) = read_json(In::NAME, app, request).await?;
    let requests = stream::iter(requests).map(|Encoded(bytes)| In::read(bytes));
    let responses = until_stop(&client, call(client.clone(), requests.boxed()));

    // etcd's gateway wraps each message of a stream as `{"result": ...}`.
    let texts = pieces::json(responses, "{\"result\":", "}\n").map(|text| {
        let text = text.unwrap_or_else(|status| error::json_line(&status));
        Ok::<_, Infallible>(text)
    });
    Ok(json_response(Body::from_stream(texts)))
}

/// Refuses a call that kv does not have, with advice on what to use instead.
pub(super) fn unsupported(advice: &'static str) -> Handlers {
    Handlers {
        grpc: post(move || async move { Status::unimplemented(advice).into_http::<Body>() }),
        json: post(move || async move { error::json(Status::unimplemented(advice)) }),
    }
}

/// Ends a stream at its first error, or when the node stops, so that its client goes to another node.
pub(super) fn until_stop<T: Send + 'static>(
    client: &Client,
    responses: Messages<T>,
) -> Messages<T> {
    // The state is `None` after an error.
    let next = |state: Option<(crate::service::Service, Messages<T>)>| async {
        let (service, mut responses) = state?;
        let response = tokio::select! {
            response = responses.next() => response?,
            () = service.stopping() => Err(error::STOPPED.into()),
        };
        let state = if response.is_ok() { Some((service, responses)) } else { None };
        Some((response, state))
    };
    stream::unfold(Some((client.service.clone(), responses)), next).boxed()
}

/// Reads a JSON body with any number of messages of one type. Returns the sender, and the messages as protobuf.
pub(super) async fn read_json(
    type_name: &str,
    app: App,
    request: Request,
) -> Result<(Client, Vec<Encoded>), Status> {
    // Base64 has four characters for three bytes.
    let bytes_max = (app.service.value_bytes_max() + WRAPPING_BYTES).div_ceil(3) * 4;
    let client = Client::of(app, &request);
    let (head, body) = request.into_parts();
    let bytes =
        body::up_to(bytes_max, &head.headers, body).await.map_err(error::unreadable_body)?;
    Ok((client, decoding::json(type_name, &bytes)?))
}

/// Converts a message, whose type has this name, from protobuf to JSON.
pub(super) fn to_json(type_name: &str, Encoded(bytes): Encoded) -> String {
    let dynamic = DynamicMessage::decode(descriptor(type_name), bytes)
        .expect("a message fits its own definition");

    let mut text = Vec::new();
    // Keep the field names of `etcd.proto`, such as `mod_revision`. The default would be `modRevision`.
    let options = SerializeOptions::new().use_proto_field_name(true);
    dynamic
        .serialize_with_options(&mut serde_json::Serializer::new(&mut text), &options)
        .expect("all its fields have a JSON form");
    String::from_utf8(text).expect("JSON is UTF-8")
}

pub(super) fn descriptor(type_name: &str) -> MessageDescriptor {
    DESCRIPTORS
        .get_message_by_name(&format!("etcdserverpb.{type_name}"))
        .expect("each message was generated from its descriptor")
}

pub(super) fn json_response(body: Body) -> Response {
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}
