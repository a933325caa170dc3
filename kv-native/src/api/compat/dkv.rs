//! The API of the store `dkv`: the `strong` keyspace over gRPC, and the same over REST.
//!
//! `proto/dkv/v0/dkv.proto` defines the services, and is compiled into the program. Both interfaces use the
//! same few calls ([`service`]) and the error codes of gRPC. REST returns these codes with the HTTP status
//! that gRPC gateways give them. Every address of the node serves gRPC, together with its health and
//! reflection services, in the same router as everything else.
//!
//! Left out: compression and gRPC-Web.

mod base64;
pub(crate) mod error;
mod grpc;
mod health;
mod rest;
mod service;

pub(crate) use grpc::{services as grpc_services, unknown_method};
pub(crate) use rest::routes;

/// The messages, generated from their definition.
#[allow(unreachable_pub, unused_qualifications, reason = "it is generated")]
mod proto {
    include!("../../../proto/generated/dkv.v0.rs");

    /// The compiled definition, for the reflection service.
    pub(crate) const DESCRIPTORS: &[u8] = include_bytes!("../../../proto/generated/dkv.v0.bin");
}
