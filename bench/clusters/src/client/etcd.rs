//! A client of etcd's gRPC service `etcdserverpb.KV`.
//!
//! The messages contain only the fields that the benchmark needs. Their numbers come from etcd's `rpc.proto`
//! and `kv.proto`.

use anyhow::Result;
use bytes::Bytes;
use prost::Message;
use tonic::transport::Channel;

use super::grpc::Caller;

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct PutResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "4")]
    raft_term: u64,
}

/// A read. It is linearizable by default.
#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

pub(crate) struct Client(Caller);

impl Client {
    pub(crate) fn new(channel: Channel) -> Self {
        Self(Caller::new(channel))
    }

    /// Stores a value, and returns the current term.
    pub(crate) async fn put(&mut self, key: &str, value: &[u8]) -> Result<u64> {
        let (key, value) = (Bytes::copy_from_slice(key.as_bytes()), Bytes::copy_from_slice(value));
        let request = PutRequest { key, value };
        let done: PutResponse = self.0.call("/etcdserverpb.KV/Put", request).await?;
        Ok(done.header.unwrap_or_default().raft_term)
    }

    /// Reads a key. The value of an absent one is empty.
    pub(crate) async fn value(&mut self, key: &str) -> Result<Bytes> {
        let request = RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()) };
        let found: RangeResponse = self.0.call("/etcdserverpb.KV/Range", request).await?;
        Ok(found.kvs.first().map(|it| it.value.clone()).unwrap_or_default())
    }
}
