//! The gRPC services, as routes of the node's router.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::Body;
use axum::extract::Request;
use axum::http::Uri;
use axum::response::Response;
use axum::routing::post;
use tonic::codegen::Service;
use tonic::server::NamedService;
use tonic::{Code, Status, async_trait};
use tonic_health::pb::health_server::HealthServer;
use tonic_reflection::server::{Builder, Error};

use super::proto::cluster_service_server::{ClusterService, ClusterServiceServer};
use super::proto::kv_store_server::{KvStore, KvStoreServer};
use super::proto::{GetReply, GetRequest, PutReply, PutRequest, StatusReply, StatusRequest};
use super::{health, proto, service};
use crate::api::http::app::App;
use crate::api::http::body;
use crate::api::http::grpc::check_content_type;
use crate::server::echo;

/// The limit for messages that hold no value, in bytes.
const SMALL: usize = 1 << 10;

/// Implements the services of `dkv`.
#[derive(Clone)]
pub(super) struct Served(App);

/// The services whose health a client may ask for.
pub(super) const NAMES: [&str; 2] =
    [KvStoreServer::<Served>::NAME, ClusterServiceServer::<Served>::NAME];

/// The routes of all services.
pub(crate) fn services() -> Router<Arc<App>> {
    let router = Router::new()
        .route(&path::<KvStoreServer<Served>>(), post(store))
        .route(&path::<ClusterServiceServer<Served>>(), post(cluster))
        .route(&path::<HealthServer<health::Served>>(), post(check));
    let reflected = reflection();
    reflected.map(|reflection| router.clone().merge(reflection)).unwrap_or_else(|error| {
        tracing::error!("internal error: the gRPC reflection service is not available: {error}");
        router
    })
}

/// The answer to a call of an unknown method.
pub(crate) fn unknown_method(uri: &Uri) -> Response {
    let message = format!(
        "unknown method {}; the reflection service lists all methods",
        echo::input(uri.path())
    );
    Status::new(Code::Unimplemented, message).into_http()
}

/// The route of all methods of a service.
fn path<S: NamedService>() -> String {
    format!("/{}/{{*method}}", S::NAME)
}

async fn store(app: App, request: Request) -> Response {
    // The limit is the largest value allowed at the moment, with room for a key.
    let limit = app.service.value_bytes_max().saturating_add(body::WRAPPING);
    let limit = usize::try_from(limit).unwrap_or(usize::MAX);
    call(KvStoreServer::new(Served(app)).max_decoding_message_size(limit), request).await
}

async fn cluster(app: App, request: Request) -> Response {
    call(ClusterServiceServer::new(Served(app)).max_decoding_message_size(SMALL), request).await
}

async fn check(app: App, request: Request) -> Response {
    call(HealthServer::new(health::Served(app.service)).max_decoding_message_size(SMALL), request)
        .await
}

async fn call<S>(mut service: S, request: Request) -> Response
where
    S: Service<Request, Response = axum::http::Response<tonic::body::Body>, Error = Infallible>,
{
    if let Err(failure) = check_content_type(request.headers()) {
        return failure.into();
    }
    match service.call(request).await {
        Ok(response) => response.map(Body::new),
        Err(never) => match never {},
    }
}

/// The reflection service in both versions that tools ask for.
fn reflection() -> Result<Router<Arc<App>>, Error> {
    let descriptors = || {
        Builder::configure()
            .register_encoded_file_descriptor_set(proto::DESCRIPTORS)
            .register_encoded_file_descriptor_set(tonic_health::pb::FILE_DESCRIPTOR_SET)
    };
    let (new, old) = (descriptors().build_v1()?, descriptors().build_v1alpha()?);
    Ok(mounted(new.max_decoding_message_size(SMALL))
        .merge(mounted(old.max_decoding_message_size(SMALL))))
}

fn mounted<S>(service: S) -> Router<Arc<App>>
where
    S: Service<Request, Response = axum::http::Response<tonic::body::Body>, Error = Infallible>
        + NamedService
        + Clone
        + Send
        + Sync
        + 'static,
    S::Future: Send + 'static,
{
    Router::new().route(&path::<S>(), post(move |request: Request| call(service.clone(), request)))
}

#[async_trait]
impl KvStore for Served {
    async fn put(
        &self,
        request: tonic::Request<PutRequest>,
    ) -> Result<tonic::Response<PutReply>, Status> {
        service::put(&self.0, request.into_inner()).await.map(tonic::Response::new)
    }

    async fn get(
        &self,
        request: tonic::Request<GetRequest>,
    ) -> Result<tonic::Response<GetReply>, Status> {
        service::get(&self.0, request.into_inner()).await.map(tonic::Response::new)
    }
}

#[async_trait]
impl ClusterService for Served {
    async fn status(
        &self,
        request: tonic::Request<StatusRequest>,
    ) -> Result<tonic::Response<StatusReply>, Status> {
        service::status(&self.0, request.into_inner()).await.map(tonic::Response::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reflection_service_accepts_the_compiled_definition() {
        assert!(reflection().is_ok());
    }
}
