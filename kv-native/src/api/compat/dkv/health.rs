//! The gRPC health service (`grpc.health.v1`). Here, a node is healthy while it is a member of
//! a cluster. All its services have the same health, and so does the node as a whole, which has the empty
//! name.

use std::sync::Arc;

use futures_util::stream::{self, BoxStream, StreamExt};
use tokio::sync::watch;
use tonic::{Request, Response, Status, async_trait};
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_server::Health;
use tonic_health::pb::{HealthCheckRequest, HealthCheckResponse};

use super::grpc;
use crate::server::driver::PublishedState;
use crate::server::truncate;
use crate::service::Service;

/// Answers health checks from what the node has published.
#[derive(Clone)]
pub(super) struct NodeHealth(pub(super) Service);

#[async_trait]
impl Health for NodeHealth {
    type WatchStream = BoxStream<'static, Result<HealthCheckResponse, Status>>;

    async fn check(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<HealthCheckResponse>, Status> {
        let service = request.into_inner().service;
        if !is_known(&service) {
            let service = truncate::input(&service);
            let message =
                format!("unknown service {service:?}; the reflection service lists all services");
            return Err(Status::not_found(message));
        }
        Ok(Response::new(response_with(health_of(&self.0.status()))))
    }

    /// Sends the status now and whenever it changes. An unknown service is not an error, because it may
    /// appear later.
    async fn watch(
        &self,
        request: Request<HealthCheckRequest>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let watch = HealthWatch {
            is_known: is_known(&request.into_inner().service),
            published: self.0.status_watch(),
            last_sent: None,
        };
        let statuses = stream::unfold(watch, |mut watch| async move {
            let status = watch.next().await?;
            Some((Ok(response_with(status)), watch))
        });
        Ok(Response::new(statuses.boxed()))
    }
}

/// A client's watch of the health of one service.
struct HealthWatch {
    /// Whether the service exists.
    is_known: bool,
    published: watch::Receiver<Arc<PublishedState>>,
    last_sent: Option<ServingStatus>,
}

impl HealthWatch {
    /// Waits for a status other than the last one sent; `None` when the node has stopped.
    async fn next(&mut self) -> Option<ServingStatus> {
        loop {
            let status = if self.is_known {
                health_of(&self.published.borrow_and_update())
            } else {
                ServingStatus::ServiceUnknown
            };
            if self.last_sent != Some(status) {
                self.last_sent = Some(status);
                return Some(status);
            }
            self.published.changed().await.ok()?;
        }
    }
}

fn is_known(service: &str) -> bool {
    service.is_empty() || grpc::SERVICE_NAMES.contains(&service)
}

fn health_of(published: &PublishedState) -> ServingStatus {
    if published.is_member() { ServingStatus::Serving } else { ServingStatus::NotServing }
}

fn response_with(status: ServingStatus) -> HealthCheckResponse {
    HealthCheckResponse { status: status.into() }
}
