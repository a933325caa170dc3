//! A blocking gRPC client. It can also send malformed messages.

use std::time::Duration;

use http_body_util::{BodyExt, Full};
use kv_tests::TIMEOUT;
use tokio::runtime::Runtime;
use tokio_stream::StreamExt;
use tonic::body::Body;
use tonic::codegen::Service;
use tonic::codegen::http::{self, HeaderMap};
use tonic::transport::{Channel, Endpoint};
use tonic::{Code, Status};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;
use tonic_reflection::pb::v1::server_reflection_client::ServerReflectionClient;
use tonic_reflection::pb::v1::server_reflection_request::MessageRequest;
use tonic_reflection::pb::v1::server_reflection_response::MessageResponse;
use tonic_reflection::pb::v1::{FileDescriptorResponse, ServerReflectionRequest};

use proto::cluster_service_client::ClusterServiceClient;
use proto::kv_store_client::KvStoreClient;
use proto::{GetRequest, PutRequest, StatusReply, StatusRequest};

#[allow(
    missing_docs,
    unreachable_pub,
    unused_qualifications,
    clippy::all,
    clippy::allow_attributes_without_reason,
    clippy::use_self,
    reason = "this code is generated"
)]
pub(crate) mod proto {
    include!("../../../kv-native/proto/generated/client/dkv.v0.rs");
}

/// The maximum size of a response, in bytes.
const RESPONSE_MAX: usize = 64 << 20;

/// A client of one node. It connects for the first request, and again after the connection is lost.
pub(crate) struct Client {
    runtime: Runtime,
    channel: Channel,
}

impl Client {
    /// Creates a client that uses HTTP/2 without TLS.
    pub(crate) fn new(address: &str) -> Self {
        let runtime = Runtime::new().expect("the runtime can be started");
        let endpoint = Endpoint::from_shared(format!("http://{address}")).expect("a valid address");
        let endpoint = endpoint.connect_timeout(Duration::from_secs(5));
        let channel = {
            // The connection runs as a task of the runtime.
            let _entered = runtime.enter();
            endpoint.connect_lazy()
        };
        Self { runtime, channel }
    }

    fn wait<T>(&self, call: impl Future<Output = T>) -> T {
        let answer = async { tokio::time::timeout(TIMEOUT, call).await };
        self.runtime.block_on(answer).expect("the node responds in time")
    }

    pub(crate) fn put(&self, key: &[u8], value: &[u8]) -> Result<String, Status> {
        let request = PutRequest { key: key.to_vec(), value: value.to_vec() };
        let mut store = KvStoreClient::new(self.channel.clone());
        self.wait(store.put(request)).map(|reply| reply.into_inner().message)
    }

    /// Reads a value, and checks that the response contains the requested key.
    pub(crate) fn get(&self, key: &[u8]) -> Result<Vec<u8>, Status> {
        let mut store =
            KvStoreClient::new(self.channel.clone()).max_decoding_message_size(RESPONSE_MAX);
        let reply = self.wait(store.get(GetRequest { key: key.to_vec() }))?.into_inner();
        assert_eq!(reply.key, key);
        Ok(reply.value)
    }

    pub(crate) fn status(&self) -> Result<StatusReply, Status> {
        let mut cluster = ClusterServiceClient::new(self.channel.clone());
        self.wait(cluster.status(StatusRequest {})).map(tonic::Response::into_inner)
    }

    pub(crate) fn health(&self, service: &str) -> Result<ServingStatus, Status> {
        let mut health = HealthClient::new(self.channel.clone());
        let request = HealthCheckRequest { service: service.into() };
        self.wait(health.check(request)).map(|reply| reply.into_inner().status())
    }

    /// The first status that a watch of a service's health returns.
    pub(crate) fn watched_health(&self, service: &str) -> ServingStatus {
        let mut health = HealthClient::new(self.channel.clone());
        let request = HealthCheckRequest { service: service.into() };
        self.wait(async {
            let mut statuses = health.watch(request).await.expect("a watch").into_inner();
            statuses
                .next()
                .await
                .expect("the stream begins with a status")
                .expect("a status")
                .status()
        })
    }

    /// The services that reflection lists.
    pub(crate) fn services(&self) -> Vec<String> {
        match self.reflect(MessageRequest::ListServices(String::new())) {
            MessageResponse::ListServicesResponse(list) => {
                list.service.into_iter().map(|service| service.name).collect()
            }
            other => panic!("{other:?}"),
        }
    }

    /// The encoded definition of the `.proto` file that defines a symbol.
    pub(crate) fn definition(&self, symbol: &str) -> Vec<Vec<u8>> {
        match self.reflect(MessageRequest::FileContainingSymbol(symbol.into())) {
            MessageResponse::FileDescriptorResponse(FileDescriptorResponse {
                file_descriptor_proto,
            }) => file_descriptor_proto,
            other => panic!("{other:?}"),
        }
    }

    fn reflect(&self, request: MessageRequest) -> MessageResponse {
        let mut reflection = ServerReflectionClient::new(self.channel.clone());
        let request =
            ServerReflectionRequest { host: String::new(), message_request: Some(request) };
        self.wait(async {
            let requests = tokio_stream::iter([request]);
            let replies = reflection.server_reflection_info(requests).await.expect("reflection");
            let reply = replies.into_inner().next().await.expect("a reply").expect("no error");
            reply.message_response.expect("the reply has a message")
        })
    }

    /// Sends these bytes as the body of a gRPC request. Returns the status code and the message.
    pub(crate) fn post(&self, path: &str, bytes: &[u8]) -> (Code, String) {
        let request = http::Request::post(path)
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(Body::new(Full::from(bytes.to_vec())))
            .expect("a valid request");
        let mut channel = self.channel.clone();
        let headers = self.wait(async {
            std::future::poll_fn(|context| channel.poll_ready(context))
                .await
                .expect("the node accepts connections");
            let response = channel.call(request).await.expect("the node responds");
            assert_eq!(response.status(), 200);
            let mut headers: HeaderMap = response.headers().clone();
            let body = response.into_body().collect().await.expect("a complete response");
            headers.extend(body.trailers().cloned().unwrap_or_default());
            headers
        });
        let status = Status::from_header_map(&headers).expect("a status code");
        (status.code(), status.message().to_owned())
    }
}

/// Adds the gRPC frame header to a message.
pub(crate) fn framed(message: &[u8]) -> Vec<u8> {
    let length = u32::try_from(message.len()).expect("a short message");
    let mut frame = vec![0];
    frame.extend(length.to_be_bytes());
    frame.extend(message);
    frame
}
