//! The header `KV-Cluster`, which keeps a client from using two clusters as if they were one.
//!
//! A response names the cluster of its node. A client sends that name with its further requests, and a node of another
//! cluster refuses them before they change anything.

use axum::extract::Request;
use axum::http::HeaderValue;
use kv_core::model::error::{Code, RequestError, Unavailable};
use kv_core::model::release::ClusterVersion;

use super::Failure;
use super::names::CLUSTER;
use crate::server::truncate;
use crate::service::Service;

/// The value of `KV-Cluster` for the response to a request; `None` if the response gets no such header.
pub(crate) fn name_for(service: &Service, request: &Request) -> Option<HeaderValue> {
    let is_asked = request.headers().contains_key(CLUSTER);
    let path = request.uri().path();
    if !(is_asked || path.starts_with("/v1/") || path == "/health") {
        return None;
    }

    let status = service.status();
    let layout = status.layout.as_ref()?;
    // A client would send the name to all members, and those with release 0.5.0 refuse the header.
    if !is_asked && layout.version < ClusterVersion::NAMED_CLUSTER {
        return None;
    }
    HeaderValue::try_from(layout.cluster.to_string()).ok()
}

/// Refuses a request that is meant for another cluster than `own`, which is the result of [`name_for`].
pub(crate) fn check(own: Option<&HeaderValue>, request: &Request) -> Result<(), Failure> {
    let mut wanted = request.headers().get_all(CLUSTER).iter();
    let Some(other) = wanted.find(|wanted| Some(*wanted) != own) else { return Ok(()) };

    let Some(own) = own else {
        // A node without a cluster may show its state. But it could join any cluster while it holds a write.
        if request.method().is_safe() {
            return Ok(());
        }
        return Err(RequestError::from(Unavailable::NotMember).into());
    };

    let own = String::from_utf8_lossy(own.as_bytes());
    let other = String::from_utf8_lossy(other.as_bytes());
    let message = format!(
        "this node belongs to cluster {own}, but the request is for cluster {}; nothing was changed. Use the addresses of one cluster only",
        truncate::input(&other)
    );
    Err(Failure::new(Code::OtherCluster, message))
}
