//! Serves dkv's gRPC API, as routes of the node's HTTP router.
//!
//! A gRPC call is a `POST` to `/SERVICE/METHOD`. `dispatch` handles the methods of dkv itself. The library tonic
//! provides two standard services: *health*, for probes, and *reflection*, from which tools learn the methods.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use axum::routing::post;
use kv_core::model::settings::STRONG_KEY_BYTES_MAX;
use prost::Message;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::{Code, Status};
use tonic_health::pb::health_server::HealthServer;
use tonic_prost::ProstCodec;
use tonic_reflection::server::{Builder, Error};

use super::{health, proto, service};
use crate::api::http::grpc::{self, check_content_type};
use crate::api::http::{App, Failure, body};
use crate::server::truncate;

/// The limit for messages that hold no value, in bytes.
const SMALL_MESSAGE_BYTES_MAX: usize = 1 << 10;

/// The services whose health a client may ask for.
pub(super) const SERVICE_NAMES: [&str; 2] = ["dkv.v0.KVStore", "dkv.v0.ClusterService"];

/// The routes of the dkv services, and of the health and reflection services.
pub(crate) fn services() -> Router<Arc<App>> {
    let mut router = Router::new()
        .route(&methods_path(HealthServer::<health::NodeHealth>::NAME), post(serve_health));
    for name in SERVICE_NAMES {
        router = router.route(&methods_path(name), post(dispatch));
    }

    match reflection() {
        Ok(reflection) => router.merge(reflection),
        Err(error) => {
            tracing::error!(
                "internal error: the gRPC reflection service is not available: {error}"
            );
            router
        }
    }
}

/// The answer to a call of an unknown method.
pub(crate) fn unknown_method(uri: &Uri) -> Response {
    let message = format!(
        "unknown method {}; the reflection service lists all methods",
        truncate::input(uri.path())
    );
    Status::new(Code::Unimplemented, message).into_http()
}

/// The route of all methods of a service.
fn methods_path(service: &str) -> String {
    format!("/{service}/{{*method}}")
}

/// Passes a call of a dkv service to the handler of its method.
async fn dispatch(app: App, request: Request) -> Result<Response, Failure> {
    check_content_type(request.headers())?;

    // The limit is the largest value allowed at the moment, with room for any stored key.
    let bytes_max =
        app.service.value_bytes_max().saturating_add(STRONG_KEY_BYTES_MAX + body::WRAPPING_BYTES);
    let bytes_max = usize::try_from(bytes_max).unwrap_or(usize::MAX);

    Ok(match request.uri().path() {
        "/dkv.v0.KVStore/Put" => {
            unary(request, bytes_max, |message| service::put(&app, message)).await
        }
        "/dkv.v0.KVStore/Get" => {
            unary(request, bytes_max, |message| service::get(&app, message)).await
        }
        "/dkv.v0.ClusterService/Status" => {
            unary(request, SMALL_MESSAGE_BYTES_MAX, |message| service::status(&app, message)).await
        }
        _ => Status::unimplemented("").into_http(),
    })
}

/// Serves a method with one request message of at most `bytes_max` bytes, and one response message.
async fn unary<In, Out, Pending>(
    request: Request,
    bytes_max: usize,
    handler: impl Fn(In) -> Pending,
) -> Response
where
    In: Message + Default + 'static,
    Out: Message + 'static,
    Pending: Future<Output = Result<Out, Status>>,
{
    grpc::unary(ProstCodec::<Out, In>::default(), request, bytes_max, handler).await
}

async fn serve_health(app: App, request: Request) -> Response {
    let server = HealthServer::new(health::NodeHealth(app.service));
    call_tonic(server.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX), request).await
}

/// Passes a request to a service that tonic provides.
async fn call_tonic<S>(mut service: S, request: Request) -> Response
where
    S: Service<Request, Response = axum::http::Response<tonic::body::Body>, Error = Infallible>,
{
    if let Err(failure) = check_content_type(request.headers()) {
        return failure.into();
    }
    let Ok(response) = service.call(request).await;
    response.map(Body::new)
}

/// The reflection service in both versions that tools ask for.
fn reflection() -> Result<Router<Arc<App>>, Error> {
    let descriptors = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let v1 = descriptors().build_v1()?.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX);
    let v1alpha = descriptors().build_v1alpha()?.max_decoding_message_size(SMALL_MESSAGE_BYTES_MAX);
    Ok(router_for(v1).merge(router_for(v1alpha)))
}

/// A router with all methods of a service that tonic provides.
fn router_for<S>(service: S) -> Router<Arc<App>>
where
    S: Service<Request, Response = axum::http::Response<tonic::body::Body>, Error = Infallible>
        + NamedService
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
{
    Router::new().route(
        &methods_path(S::NAME),
        post(move |request: Request| call_tonic(service.clone(), request)),
    )
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reflection_service_accepts_the_compiled_definition() {
        assert!(reflection().is_ok());
    }
}
