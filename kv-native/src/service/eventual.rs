//! The `eventual` keyspace: reads and writes with quorums, where concurrent writes leave siblings.
//!
//! Each call sends one request to the core, and unpacks its reply. A write has a *basis*, which says which values it
//! replaces: those that the client's context covers, or else all that a read finds first.

mod bulk;
mod watch;

use bytes::Bytes;
use kv_core::model::request::eventual::{
    Basis, EventualReply, EventualRequest, KeyWrite, QuorumOptions, ReadValue, Receipt, Record,
    ScanRequest,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::version::{Context, Dot};

use super::{Error, Service};
pub(crate) use bulk::Bulk;

/// The calls of this keyspace.
#[derive(Clone, Copy)]
pub(crate) struct Eventual<'a> {
    pub(super) service: &'a Service,
}

/// The result of a read.
pub(crate) struct Read {
    /// The values that no other write has replaced, newest first. Empty if the key is absent.
    pub(crate) values: Vec<ReadValue>,
    /// Whether a client has deleted the key without having seen these values.
    pub(crate) has_concurrent_delete: bool,
    /// A write with this context replaces these values.
    pub(crate) context: Context,
    /// Which replicas took part.
    pub(crate) receipt: Box<Receipt>,
}

/// A write that is durable on a write quorum. For a batch, context and siblings are those of its first key.
pub(crate) struct Written {
    /// Identifies the write.
    pub(crate) dot: Dot,
    /// The context for the client's next write of the key.
    pub(crate) context: Context,
    /// How many values the key has now.
    pub(crate) siblings: u32,
    /// Which replicas took part.
    pub(crate) receipt: Box<Receipt>,
}

/// Some keys with their values.
pub(crate) struct Page {
    /// Ordered by partition, then by key.
    pub(crate) records: Vec<Record>,
    /// The key after which to continue; `None` on the last page.
    pub(crate) next: Option<Bytes>,
}

impl Eventual<'_> {
    /// Reads all values of a key.
    pub(crate) async fn get(self, key: Bytes, options: QuorumOptions) -> Result<Read, Error> {
        Read::of(self.request(EventualRequest::Get { key, options }).await?)
    }

    /// Stores a value in place of those that `basis` names.
    pub(crate) async fn put(
        self,
        key: Bytes,
        value: Bytes,
        basis: Basis,
        options: QuorumOptions,
    ) -> Result<Written, Error> {
        self.service.check_value_bytes(value.len())?;
        Written::of(self.request(EventualRequest::Put { key, value, basis, options }).await?)
    }

    /// Deletes the values that `basis` names.
    pub(crate) async fn delete(
        self,
        key: Bytes,
        basis: Basis,
        options: QuorumOptions,
    ) -> Result<Written, Error> {
        Written::of(self.request(EventualRequest::Delete { key, basis, options }).await?)
    }

    /// Changes different keys of one partition, all or none.
    pub(crate) async fn batch(
        self,
        writes: Vec<KeyWrite>,
        options: QuorumOptions,
    ) -> Result<Written, Error> {
        let bytes = writes.iter().flat_map(|write| &write.value).map(Bytes::len).sum();
        self.service.check_value_bytes(bytes)?;
        Written::of(self.request(EventualRequest::Batch { writes, options }).await?)
    }

    /// Reads one page. Several pages together are not a snapshot.
    pub(crate) async fn scan(self, scan: ScanRequest) -> Result<Page, Error> {
        match self.request(EventualRequest::Scan(scan)).await? {
            Reply::Eventual(EventualReply::Page { records, next }) => Ok(Page { records, next }),
            other => Err(Error::unexpected(&other)),
        }
    }

    /// The addresses of the owners of a key, the preferred one first.
    pub(crate) fn locate(self, key: &[u8]) -> Result<Vec<String>, Error> {
        // The core never sees this call, so the right to view the cluster is checked here.
        self.service.check_view()?;
        let status = self.service.status();
        let Some(layout) = &status.layout else { return Ok(Vec::new()) };
        let owners = layout.owners(layout.ring.partition_of(key));
        let members = owners.iter().filter_map(|node| layout.members.get(node));
        Ok(members.map(|member| member.address.clone()).collect())
    }

    /// Sends a request. Clients get contexts that are tied to this cluster, so that no other one accepts them.
    ///
    /// `toggle_cluster` mixes the cluster's id into a context, and a second call takes it out again. So the same call
    /// unties the contexts in the request, and ties the one in the reply.
    async fn request(self, mut request: EventualRequest) -> Result<Reply, Error> {
        let cluster = self.service.status().hello.cluster.unwrap_or_default();
        let untie = |basis: &mut Basis| {
            if let Basis::Context(context) = basis {
                context.toggle_cluster(cluster);
            }
        };

        match &mut request {
            EventualRequest::Put { basis, .. } | EventualRequest::Delete { basis, .. } => {
                untie(basis)
            }
            EventualRequest::Batch { writes, .. } => {
                for write in writes {
                    untie(&mut write.basis);
                }
            }
            EventualRequest::Get { .. } | EventualRequest::Scan(_) | EventualRequest::Watch(_) => {}
        }

        let mut reply = self.service.handle.request(Request::Eventual(request)).await?;
        if let Reply::Eventual(
            EventualReply::Read { context, .. } | EventualReply::Written { context, .. },
        ) = &mut reply
        {
            context.toggle_cluster(cluster);
        }
        Ok(reply)
    }
}

impl Read {
    fn of(reply: Reply) -> Result<Self, Error> {
        match reply {
            Reply::Eventual(EventualReply::Read {
                values,
                has_concurrent_delete,
                context,
                receipt,
            }) => Ok(Self { values, has_concurrent_delete, context, receipt }),
            other => Err(Error::unexpected(&other)),
        }
    }
}

impl Written {
    fn of(reply: Reply) -> Result<Self, Error> {
        match reply {
            Reply::Eventual(EventualReply::Written { dot, context, siblings, receipt }) => {
                Ok(Self { dot, context, siblings, receipt })
            }
            other => Err(Error::unexpected(&other)),
        }
    }
}
