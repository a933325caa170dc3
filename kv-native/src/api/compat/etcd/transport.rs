//! Serves a call over gRPC, and as JSON in the way of etcd's gateway.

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

/// How much larger than a value a request may be, in bytes. One that is a little too large then gets etcd's own error.
const WRAPPING: u64 = 512 << 10;

/// The most bytes of a message in a stream, besides two keys. None of them holds a value.
const STREAMED_BYTES_MAX: u64 = 6 << 10;

static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(proto::DESCRIPTORS).expect("the build has compiled them")
});

/// The messages in one direction of a call.
pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

pub(super) trait Proto: Message + Name + Default + 'static {}

impl<T: Message + Name + Default + 'static> Proto for T {}

/// A call with one request and one response.
type Unary =
    Arc<dyn Fn(Client, Encoded) -> BoxFuture<'static, Result<Encoded, Status>> + Send + Sync>;

/// The two forms of a call.
pub(super) struct Handlers {
    pub(super) grpc: MethodRouter<Arc<App>>,
    pub(super) json: MethodRouter<Arc<App>>,
}

/// Serves a call with one request and one response.
pub(super) fn unary<In: Proto, Out: Proto, F>(call: fn(Client, In) -> F) -> Handlers
where
    F: Future<Output = Result<Out, Status>> + Send + 'static,
{
    let call: Unary = Arc::new(move |client, Encoded(request)| {
        Box::pin(async move { Ok(Encoded::of(&call(client, In::read(request)?).await?)) })
    });
    encoded_unary(call, In::NAME, Out::NAME)
}

/// Like [`unary`], but saves a copy of each gRPC response. That takes much longer to compile.
pub(super) fn frequent<In: Proto, Out: Proto, F>(call: fn(Client, In) -> F) -> Handlers
where
    F: Future<Output = Result<Out, Status>> + Send + 'static,
{
    Handlers { grpc: post(move |app, request| grpc_unary(app, request, call)), ..unary(call) }
}

fn encoded_unary(call: Unary, input: &'static str, output: &'static str) -> Handlers {
    let shared = Arc::clone(&call);
    let grpc = move |app, request| grpc_unary(app, request, move |client, it| shared(client, it));
    let json = move |app, request| async move {
        let (client, mut requests) = read_json(input, app, request).await?;
        let response = call(client, requests.pop().unwrap_or_default()).await?;
        Ok(json_response(Body::from(to_json(output, response))))
    };
    let json = move |app, request| json(app, request).unwrap_or_else(error::json);
    Handlers { grpc: post(grpc), json: post(json) }
}

pub(super) async fn grpc_unary<
    In: Payload,
    Out: Payload,
    F: Future<Output = Result<Out, Status>>,
>(
    app: App,
    request: Request,
    call: impl Fn(Client, In) -> F,
) -> Result<Response, Failure> {
    let limit = usize::try_from(app.service.value_bytes_max() + WRAPPING).unwrap_or(usize::MAX);
    check_content_type(request.headers())?;
    let client = Client::of(app, &request);
    let call = |message| call(client.clone(), message);
    Ok(grpc::unary(Protobuf::<In, Out>::default(), request, limit, call).await)
}

/// Serves a call with a stream in each direction. The responses may go on after the last request.
pub(super) fn streams<In: Proto, Out: Proto>(
    call: fn(Client, Messages<In>) -> Messages<Piece<Out>>,
) -> Handlers {
    let grpc = move |app: App, request: Request| async move {
        check_content_type(request.headers())?;
        let key_bytes = app.service.status().settings.get(Setting::KeyBytesMax);
        let (client, mut body) = (Client::of(app, &request), None);
        // tonic sends only whole messages. So it gets none, and the body of its response is replaced.
        let call = service_fn(|request: tonic::Request<Streaming<In>>| {
            let reservation = client.service.reservation().clone();
            reservation.set_stream();
            let requests = request.into_inner().inspect(move |_| reservation.resize(0));
            let responses = until_stop(&client, call(client.clone(), requests.boxed()));
            body = Some(pieces::grpc_body(responses));
            std::future::ready(Ok(tonic::Response::new(stream::empty())))
        });
        let limit = (STREAMED_BYTES_MAX + 2 * key_bytes) as usize;
        let mut grpc =
            Grpc::new(Protobuf::<In, Encoded>::default()).max_decoding_message_size(limit);
        let response = grpc.streaming(call, request).await;
        Ok::<_, Failure>(response.map(|refusal| body.unwrap_or_else(|| Body::new(refusal))))
    };
    let json = move |app: App, request: Request| async move {
        let (client, requests) = read_json(In::NAME, app, request).await?;
        let requests = stream::iter(requests).map(|Encoded(bytes)| In::read(bytes));
        let responses = until_stop(&client, call(client.clone(), requests.boxed()));
        let texts = pieces::json(responses, ["{\"result\":", "}\n"]);
        let text = |text: Result<_, _>| text.unwrap_or_else(|status| error::json_line(&status));
        Ok(json_response(Body::from_stream(texts.map(text).map(Ok::<_, Infallible>))))
    };
    let json = move |app, request| json(app, request).unwrap_or_else(error::json);
    Handlers { grpc: post(grpc), json: post(json) }
}

/// Only says what to use instead.
pub(super) fn unsupported(advice: &'static str) -> Handlers {
    Handlers {
        grpc: post(move || async move { Status::unimplemented(advice).into_http::<Body>() }),
        json: post(move || async move { error::json(Status::unimplemented(advice)) }),
    }
}

/// Ends a stream at its first error, or when the node stops, so that its client goes to another.
pub(super) fn until_stop<T: Send + 'static>(
    client: &Client,
    responses: Messages<T>,
) -> Messages<T> {
    let next = |state: Option<(crate::service::Service, Messages<T>)>| async {
        let (service, mut responses) = state?;
        let response = tokio::select! {
            response = responses.next() => response?,
            () = service.stopping() => Err(error::STOPPED.into()),
        };
        let state = response.is_ok().then_some((service, responses));
        Some((response, state))
    };
    stream::unfold(Some((client.service.clone(), responses)), next).boxed()
}

/// Reads a body of several messages.
pub(super) async fn read_json(
    name: &str,
    app: App,
    request: Request,
) -> Result<(Client, Vec<Encoded>), Status> {
    let limit = (app.service.value_bytes_max() + WRAPPING).div_ceil(3) * 4;
    let client = Client::of(app, &request);
    let (head, body) = request.into_parts();
    let bytes = body::up_to(limit, &head.headers, body).await.map_err(error::unread)?;
    Ok((client, decoding::json(name, &bytes)?))
}

pub(super) fn to_json(name: &str, Encoded(bytes): Encoded) -> String {
    let (dynamic, mut text) = (DynamicMessage::decode(descriptor(name), bytes), Vec::new());
    let dynamic = dynamic.expect("a message fits its own definition");
    let options = SerializeOptions::new().use_proto_field_name(true);
    dynamic
        .serialize_with_options(&mut serde_json::Serializer::new(&mut text), &options)
        .expect("all its fields have a JSON form");
    String::from_utf8(text).expect("JSON is UTF-8")
}

pub(super) fn descriptor(name: &str) -> MessageDescriptor {
    MESSAGES
        .get_message_by_name(&format!("etcdserverpb.{name}"))
        .expect("each message was generated from its descriptor")
}

pub(super) fn json_response(body: Body) -> Response {
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}
