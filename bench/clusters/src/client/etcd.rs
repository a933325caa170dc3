//! A client of etcd's gRPC service `etcdserverpb.KV`, which kv serves too.
//!
//! The benchmarks use this same client for both systems. The file first declares the messages, with only the fields
//! that the benchmarks need. The field numbers come from etcd's `rpc.proto` and `kv.proto`.
//!
//! In this API, every write raises a counter of the whole store, the *revision*, and a read may ask for the state at an
//! earlier revision. A *range* runs from `key` up to, but not including, `range_end`. With an empty `range_end`, the
//! range is the single key.

use anyhow::{Context, Result};
use bytes::Bytes;
use prost::Message;
use tonic::transport::Channel;

use super::grpc::Caller;
use crate::load;

#[derive(Clone, PartialEq, Message)]
struct PutRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    value: Bytes,
}

/// Any response of which only the header is needed.
#[derive(Clone, PartialEq, Message)]
struct Done {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
}

#[derive(Clone, PartialEq, Message)]
struct Header {
    #[prost(uint64, tag = "2")]
    member_id: u64,
    #[prost(int64, tag = "3")]
    revision: i64,
    #[prost(uint64, tag = "4")]
    raft_term: u64,
}

#[derive(Clone, PartialEq, Message)]
struct StatusResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(uint64, tag = "4")]
    leader: u64,
}

/// A read of a range. A delete uses this message too, because its first two fields are the same. Reads are linearizable
/// by default. A `limit` of 0 means no limit, and a `revision` of 0 means the latest one.
#[derive(Clone, PartialEq, Message)]
struct RangeRequest {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(bytes = "bytes", tag = "2")]
    range_end: Bytes,
    #[prost(int64, tag = "3")]
    limit: i64,
    #[prost(int64, tag = "4")]
    revision: i64,
}

#[derive(Clone, PartialEq, Message)]
struct RangeResponse {
    #[prost(message, optional, tag = "1")]
    header: Option<Header>,
    #[prost(message, repeated, tag = "2")]
    kvs: Vec<KeyValue>,
    #[prost(bool, tag = "3")]
    more: bool,
}

#[derive(Clone, PartialEq, Message)]
struct KeyValue {
    #[prost(bytes = "bytes", tag = "1")]
    key: Bytes,
    #[prost(int64, tag = "3")]
    mod_revision: i64,
    #[prost(bytes = "bytes", tag = "5")]
    value: Bytes,
}

/// A transaction: the server carries out `success` if the comparison holds, and otherwise `failure`.
#[derive(Clone, PartialEq, Message)]
struct TxnRequest {
    #[prost(message, optional, tag = "1")]
    compare: Option<Compare>,
    #[prost(message, optional, tag = "2")]
    success: Option<RequestOp>,
    #[prost(message, optional, tag = "3")]
    failure: Option<RequestOp>,
}

/// Tests whether the last change of `key` has the revision `mod_revision`. The message has no field for the operator,
/// because the default is equality.
#[derive(Clone, PartialEq, Message)]
struct Compare {
    #[prost(int32, tag = "2")]
    target: i32,
    #[prost(bytes = "bytes", tag = "3")]
    key: Bytes,
    #[prost(int64, optional, tag = "6")]
    mod_revision: Option<i64>,
}

/// The target of a [`Compare`] that tests the revision of a key's last change.
const TARGET_MOD_REVISION: i32 = 2;

/// One operation of a transaction. Exactly one field is set.
#[derive(Clone, PartialEq, Message)]
struct RequestOp {
    #[prost(message, optional, tag = "1")]
    range: Option<RangeRequest>,
    #[prost(message, optional, tag = "2")]
    put: Option<PutRequest>,
}

#[derive(Clone, PartialEq, Message)]
struct TxnResponse {
    #[prost(bool, tag = "2")]
    succeeded: bool,
}

#[derive(Clone, PartialEq, Message)]
struct CompactionRequest {
    #[prost(int64, tag = "1")]
    revision: i64,
}

pub(crate) struct Client(Caller);

impl Client {
    pub(crate) fn new(channel: Channel) -> Self {
        Self(Caller::new(channel))
    }

    /// Stores a value. Returns the Raft term of the answering node, which grows with each election.
    pub(crate) async fn put(&mut self, key: &str, value: &[u8]) -> Result<u64> {
        let request = PutRequest {
            key: Bytes::copy_from_slice(key.as_bytes()),
            value: Bytes::copy_from_slice(value),
        };
        let done: Done = self.0.call("/etcdserverpb.KV/Put", request).await?;
        Ok(done.header.unwrap_or_default().raft_term)
    }

    /// Whether the node is the leader.
    pub(crate) async fn leads(&mut self) -> Result<bool> {
        let status: StatusResponse = self.0.call("/etcdserverpb.Maintenance/Status", ()).await?;
        Ok(status.header.is_some_and(|header| header.member_id == status.leader))
    }

    /// The latest revision of the store.
    pub(crate) async fn revision(&mut self) -> Result<i64> {
        // The answer to any read has the revision in its header, even if the key is absent.
        let response = self.range(range_of("absent")).await?;
        Ok(response.header.unwrap_or_default().revision)
    }

    /// Reads a key. The value of an absent one is empty.
    pub(crate) async fn value(&mut self, key: &str) -> Result<Bytes> {
        Ok(self.range(range_of(key)).await?.kvs.pop().unwrap_or_default().value)
    }

    /// Replaces a value as Kubernetes does: reads it, and writes it only if nobody else has meanwhile.
    pub(crate) async fn update(&mut self, key: &str, value: &[u8]) -> Result<()> {
        let range = range_of(key);
        let value = Bytes::copy_from_slice(value);
        loop {
            let KeyValue { key, mod_revision, .. } =
                self.range(range.clone()).await?.kvs.pop().context("the key is missing")?;
            let request = TxnRequest {
                compare: Some(Compare {
                    target: TARGET_MOD_REVISION,
                    key: key.clone(),
                    mod_revision: Some(mod_revision),
                }),
                success: Some(RequestOp {
                    range: None,
                    put: Some(PutRequest { key, value: value.clone() }),
                }),
                // Kubernetes asks for the current value on failure. This client ignores that value, and reads again.
                failure: Some(RequestOp { range: Some(range.clone()), put: None }),
            };

            let response: TxnResponse = self.0.call("/etcdserverpb.KV/Txn", request).await?;
            if response.succeeded {
                return Ok(());
            }
        }
    }

    /// Reads a range at one revision, in pages of this size. Returns the number of its keys.
    pub(crate) async fn list(&mut self, from: &str, to: &str, limit: i64) -> Result<u64> {
        let mut request = RangeRequest { range_end: range_of(to).key, limit, ..range_of(from) };
        let mut count = 0;
        loop {
            let page = self.range(request.clone()).await?;
            count += page.kvs.len() as u64;
            let last = match page.kvs.last() {
                Some(last) if page.more => last,
                _ => return Ok(count),
            };

            // The next page begins right after the last key: no key sorts between a key and that key with a zero byte
            // appended. All pages are read at the revision of the first one.
            request.key = [&last.key[..], &[0]].concat().into();
            if request.revision == 0 {
                request.revision = page.header.unwrap_or_default().revision;
            }
        }
    }

    /// Reads `limit` keys from this one on. The request sets an end instead of a limit, because etcd counts all keys in
    /// the range even with a limit. The benchmark's keys are numbered, so the end is the key `limit` numbers later.
    pub(crate) async fn scan(&mut self, from: &str, limit: u64) -> Result<()> {
        let end = load::key(load::number_of(from) + limit);
        let request = RangeRequest { range_end: range_of(&end).key, ..range_of(from) };
        anyhow::ensure!(!self.range(request).await?.kvs.is_empty(), "{from} is missing");
        Ok(())
    }

    /// Reads the first key with a prefix, which must exist.
    pub(crate) async fn read_first(&mut self, prefix: &str) -> Result<()> {
        // Keys are text, so every key with the prefix sorts before the prefix followed by the highest byte.
        let range_end = [prefix.as_bytes(), &[u8::MAX]].concat().into();
        let page = self.range(RangeRequest { range_end, limit: 1, ..range_of(prefix) }).await?;
        anyhow::ensure!(!page.kvs.is_empty(), "no key begins with {prefix}");
        Ok(())
    }

    /// Deletes a range, or one key if `to` is empty. Returns the revision afterwards.
    pub(crate) async fn delete(&mut self, from: &str, to: &str) -> Result<i64> {
        let request = RangeRequest { range_end: range_of(to).key, ..range_of(from) };
        let done: Done = self.0.call("/etcdserverpb.KV/DeleteRange", request).await?;
        Ok(done.header.unwrap_or_default().revision)
    }

    /// Gives up the history before a revision.
    pub(crate) async fn compact(&mut self, revision: i64) -> Result<()> {
        let request = CompactionRequest { revision };
        let _: Done = self.0.call("/etcdserverpb.KV/Compact", request).await?;
        Ok(())
    }

    async fn range(&mut self, request: RangeRequest) -> Result<RangeResponse> {
        self.0.call("/etcdserverpb.KV/Range", request).await
    }
}

/// A request for a single key. Callers also use `range_of(text).key` just to convert a text into `Bytes`.
fn range_of(key: &str) -> RangeRequest {
    RangeRequest { key: Bytes::copy_from_slice(key.as_bytes()), ..RangeRequest::default() }
}
