//! Serves a call over gRPC, and as JSON in the way of etcd's gateway.

use std::convert::Infallible;
use std::sync::{Arc, LazyLock};

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::header::CONTENT_TYPE;
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodRouter, post};
use futures_util::stream::{self, BoxStream};
use futures_util::{StreamExt, TryFutureExt};
use prost::{Message, Name};
use prost_reflect::{DescriptorPool, DynamicMessage, MessageDescriptor, SerializeOptions};
use tonic::server::Grpc;
use tonic::{Status, Streaming};
use tower::service_fn;

use super::client::Client;
use super::decoding::{self, Protobuf};
use super::{error, proto};
use crate::api::http::app::App;
use crate::api::http::body;
use crate::api::http::error::Failure;
use crate::api::http::grpc::check_content_type;

pub(super) const JSON_PREFIXES: [&str; 2] = ["v3", "v3beta"];

/// How much larger than a value a request may be, in bytes. One that is a little too large then gets etcd's own error.
const WRAPPING: u64 = 512 << 10;

/// The most bytes of a message in a stream. None of them holds a value.
const STREAMED_BYTES_MAX: usize = 8 << 10;

static MESSAGES: LazyLock<DescriptorPool> = LazyLock::new(|| {
    DescriptorPool::decode(proto::DESCRIPTORS).expect("the build has compiled them")
});

/// The messages in one direction of a call.
pub(super) type Messages<T> = BoxStream<'static, Result<T, Status>>;

pub(super) trait Proto: Message + Name + Default + 'static {}

impl<T: Message + Name + Default + 'static> Proto for T {}

/// Collects the routes of calls. Each has a gRPC method, and paths below the [`JSON_PREFIXES`].
#[derive(Default)]
pub(super) struct Methods(Router<Arc<App>>);

impl Methods {
    /// Adds a call with one request and one response.
    pub(super) fn unary<In: Proto, Out: Proto, F>(
        self,
        method: &str,
        paths: &[&str],
        call: impl Fn(Client, In) -> F + Copy + Send + Sync + 'static,
    ) -> Self
    where
        F: Future<Output = Result<Out, Status>> + Send + 'static,
    {
        let grpc = move |app: App, request: Request| async move {
            let limit =
                usize::try_from(app.service.value_bytes_max() + WRAPPING).unwrap_or(usize::MAX);
            check_content_type(request.headers())?;
            let client = Client::of(app, &request);
            let call = service_fn(|request: tonic::Request<In>| {
                call(client.clone(), request.into_inner()).map_ok(tonic::Response::new)
            });
            let mut grpc =
                Grpc::new(Protobuf::<In, Out>::default()).max_decoding_message_size(limit);
            Ok::<_, Failure>(grpc.unary(call, request).await.map(Body::new))
        };
        let json = move |app: App, request: Request| async move {
            let (client, mut requests) = read_json(app, request).await?;
            let response = call(client, requests.pop().unwrap_or_default()).await?;
            Ok(json_response(Body::from(to_json(&response))))
        };
        self.add(
            method,
            paths,
            post(grpc),
            post(move |app, request| json(app, request).unwrap_or_else(error::json)),
        )
    }

    /// Adds a call with a stream in each direction. The responses may go on after the last request.
    pub(super) fn streams<In: Proto, Out: Proto>(
        self,
        method: &str,
        paths: &[&str],
        call: fn(Client, Messages<In>) -> Messages<Out>,
    ) -> Self {
        let grpc = move |app: App, request: Request| async move {
            check_content_type(request.headers())?;
            let client = Client::of(app, &request);
            let call = service_fn(|request: tonic::Request<Streaming<In>>| {
                let reservation = client.service.reservation().clone();
                reservation.set_stream();
                let requests = request.into_inner().inspect(move |_| reservation.resize(0));
                std::future::ready(Ok(tonic::Response::new(until_stop(
                    &client,
                    call(client.clone(), requests.boxed()),
                ))))
            });
            let mut grpc = Grpc::new(Protobuf::<In, Out>::default())
                .max_decoding_message_size(STREAMED_BYTES_MAX);
            Ok::<_, Failure>(grpc.streaming(call, request).await.map(Body::new))
        };
        let json = move |app: App, request: Request| async move {
            let (client, requests) = read_json(app, request).await?;
            let responses =
                until_stop(&client, call(client.clone(), stream::iter(requests).map(Ok).boxed()));
            let line = |response: Result<Out, Status>| match response {
                Ok(response) => format!("{{\"result\":{}}}\n", to_json(&response)),
                Err(status) => error::json_line(&status),
            };
            Ok(json_response(Body::from_stream(responses.map(line).map(Ok::<_, Infallible>))))
        };
        self.add(
            method,
            paths,
            post(grpc),
            post(move |app, request| json(app, request).unwrap_or_else(error::json)),
        )
    }

    /// Adds calls that only say what to use instead.
    pub(super) fn unsupported(self, method: &str, path: &str, advice: &'static str) -> Self {
        let grpc = move || async move { Status::unimplemented(advice).into_http::<Body>() };
        self.add(
            method,
            &[path],
            post(grpc),
            post(move || async move { error::json(Status::unimplemented(advice)) }),
        )
    }

    pub(super) fn finish(self) -> Router<Arc<App>> {
        self.0
    }

    fn add(
        self,
        method: &str,
        paths: &[&str],
        grpc: MethodRouter<Arc<App>>,
        json: MethodRouter<Arc<App>>,
    ) -> Self {
        let paths =
            paths.iter().flat_map(|path| JSON_PREFIXES.map(|prefix| format!("/{prefix}/{path}")));
        Self(paths.fold(self.0.route(&format!("/{method}"), grpc), |router, path| {
            router.route(&path, json.clone())
        }))
    }
}

/// Ends a stream at its first error, or when the node stops, so that its client goes to another.
fn until_stop<T: Proto>(client: &Client, responses: Messages<T>) -> Messages<T> {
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
async fn read_json<T: Proto>(app: App, request: Request) -> Result<(Client, Vec<T>), Status> {
    let limit = (app.service.value_bytes_max() + WRAPPING).div_ceil(3) * 4;
    let client = Client::of(app, &request);
    let (head, body) = request.into_parts();
    let bytes = body::up_to(limit, &head.headers, body).await.map_err(error::unread)?;
    Ok((client, decoding::json(&bytes)?))
}

fn to_json<T: Proto>(message: &T) -> String {
    let (mut dynamic, mut text) = (DynamicMessage::new(descriptor::<T>()), Vec::new());
    dynamic.transcode_from(message).expect("a message fits its own definition");
    let options = SerializeOptions::new().use_proto_field_name(true);
    dynamic
        .serialize_with_options(&mut serde_json::Serializer::new(&mut text), &options)
        .expect("all its fields have a JSON form");
    String::from_utf8(text).expect("JSON is UTF-8")
}

pub(super) fn descriptor<T: Proto>() -> MessageDescriptor {
    MESSAGES
        .get_message_by_name(&T::full_name())
        .expect("each message was generated from its descriptor")
}

fn json_response(body: Body) -> Response {
    ([(CONTENT_TYPE, "application/json")], body).into_response()
}
