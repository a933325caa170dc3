//! The mixed client that writes to `eventual` or `causal`. It writes each key once, and deletes some.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality::CausalContext;
use kv_core::model::error::RequestError;
use kv_core::model::request::Reply;
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::{Basis, EventualRequest, KeyWrite, QuorumOptions};
use kv_core::model::time::Micros;
use kv_core::primitives::rng::Rng;

use crate::clients::client::{Client, Question, Situation};
use crate::clients::operations::{quorums, request};
use crate::clients::requests::Outcome;
use crate::testbed::action::ClientOperation;

/// The beginning of all keys. Each has a tag, so that a batch has one partition.
pub(super) const PREFIX: &str = "{mixed";

const VALUE: Bytes = Bytes::from_static(b"v");

#[derive(Clone, Debug)]
pub(super) struct Writer {
    keyspace: Keyspace,
    context: CausalContext,
    /// The keys that were certainly put, and certainly not deleted. Those of batches stay.
    deletable: Vec<Bytes>,
    open: Option<ClientOperation>,
}

impl Writer {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace, context: CausalContext::default(), deletable: Vec::new(), open: None }
    }
}

impl Client for Writer {
    fn kinds(&self) -> &'static [&'static str] {
        if self.keyspace == Keyspace::Causal {
            return &["causal: put", "causal: delete"];
        }
        &["eventual: put", "eventual: delete", "eventual: put with a lifetime", "eventual: batch"]
    }

    fn next_request(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Question {
        let key = |place| Bytes::from(format!("{PREFIX}{}}}{place}", world.exchanges.len()));
        let (put, delete, options) = (self.kinds()[0], self.kinds()[1], quorums(world.quorum()));
        let new = ClientOperation::put(self.keyspace, key(0), VALUE);
        let (kind, operation, ttl) = match (rng.below(5), self.keyspace) {
            (0, _) if !self.deletable.is_empty() => {
                let old = rng.draw(&mut self.deletable, 1).remove(0);
                (delete, ClientOperation::delete(self.keyspace, old), None)
            }
            (1, Keyspace::Eventual) => {
                ("eventual: put with a lifetime", new, Some(Micros(rng.between(1, 3_000_000))))
            }
            (2, Keyspace::Eventual) => {
                let write =
                    |key| KeyWrite { key, value: Some(VALUE), basis: Basis::ReadFirst, ttl: None };
                let writes = (0..3).map(key).map(write).collect();
                let batch = EventualRequest::Batch { writes, options };
                return Question::Other("eventual: batch", batch.into());
            }
            _ => (put, new, None),
        };
        let (operation, options) = (self.open.insert(operation), QuorumOptions { ttl, ..options });
        Question::Other(kind, request(operation, options, None, None, Some(&self.context)))
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        if let Ok(Reply::Causal(CausalReply::Key(reply))) = outcome {
            self.context.clone_from(&reply.context);
        }
        let exists = |operation: &ClientOperation| match outcome {
            Ok(_) => operation.value().is_some(),
            Err(RequestError::Unknown(_)) => false,
            Err(_) => operation.value().is_none(),
        };
        self.deletable.extend(self.open.take().filter(exists).map(|it| it.key().clone()));
    }
}
