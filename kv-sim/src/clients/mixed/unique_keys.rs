//! The simulated client that gives scans and watches of `eventual` or `causal` something to find.
//!
//! The client puts a new key with almost every request, and later deletes some of those keys. No key is put twice, so
//! the checks can tell from the times of the requests which keys a scan or a watch must report.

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

use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::operations::{ClientState, quorums, request};
use crate::clients::requests::Outcome;
use crate::testbed::action::ClientOperation;

/// The beginning of all keys, as in `{mixed17}0`. The text in braces is a tag. The keys of a batch share their tag, so
/// that they are in the same partition.
pub(crate) const PREFIX: &str = "{mixed";

const VALUE: Bytes = Bytes::from_static(b"v");

const KEYS_PER_BATCH: u32 = 3;

// The *kinds*: the names under which the history records this client's requests.
const CAUSAL_PUT: &str = "causal: put";
const CAUSAL_DELETE: &str = "causal: delete";
const EVENTUAL_PUT: &str = "eventual: put";
const EVENTUAL_DELETE: &str = "eventual: delete";
const EXPIRING_PUT: &str = "eventual: put with a lifetime";
const BATCH: &str = "eventual: batch";

#[derive(Clone, Debug)]
pub(super) struct Writer {
    keyspace: Keyspace,
    /// What the client has seen in `causal`. It sends this with each request there.
    context: CausalContext,
    /// The keys that were certainly put, and certainly not deleted. The keys of batches are never deleted.
    deletable: Vec<Bytes>,
    /// The put or delete whose answer the client waits for.
    unanswered: Option<ClientOperation>,
}

impl Writer {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self {
            keyspace,
            context: CausalContext::default(),
            deletable: Vec::new(),
            unanswered: None,
        }
    }

    /// Builds the request for a put or a delete, and remembers the operation until it is answered.
    fn begin(
        &mut self,
        kind: &'static str,
        operation: ClientOperation,
        options: QuorumOptions,
    ) -> ChosenRequest {
        let state = ClientState { causal_context: Some(&self.context), ..ClientState::default() };
        let request = request(&operation, options, state);
        self.unanswered = Some(operation);
        ChosenRequest::Other(kind, request)
    }
}

impl Client for Writer {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        if self.keyspace == Keyspace::Causal {
            return &[CAUSAL_PUT, CAUSAL_DELETE];
        }
        &[EVENTUAL_PUT, EVENTUAL_DELETE, EXPIRING_PUT, BATCH]
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        let (put_kind, delete_kind) = if self.keyspace == Keyspace::Causal {
            (CAUSAL_PUT, CAUSAL_DELETE)
        } else {
            (EVENTUAL_PUT, EVENTUAL_DELETE)
        };
        let options = quorums(situation.quorum());

        let tag = situation.unique_number();
        let new_key = |suffix| Bytes::from(format!("{PREFIX}{tag}}}{suffix}"));
        let put = ClientOperation::put(self.keyspace, new_key(0), VALUE);

        // A delete, an expiring put and a batch each have one chance in five. All other requests are plain puts.
        match (rng.below(5), self.keyspace) {
            (0, _) if !self.deletable.is_empty() => {
                // `draw` also removes the key from the list.
                let old_key = rng.draw(&mut self.deletable, 1).remove(0);
                self.begin(delete_kind, ClientOperation::delete(self.keyspace, old_key), options)
            }
            (1, Keyspace::Eventual) => {
                let ttl = Some(Micros(rng.between(1, 3_000_000)));
                self.begin(EXPIRING_PUT, put, QuorumOptions { ttl, ..options })
            }
            (2, Keyspace::Eventual) => {
                let write =
                    |key| KeyWrite { key, value: Some(VALUE), basis: Basis::ReadFirst, ttl: None };
                let writes = (0..KEYS_PER_BATCH).map(new_key).map(write).collect();
                ChosenRequest::Other(BATCH, EventualRequest::Batch { writes, options }.into())
            }
            _ => self.begin(put_kind, put, options),
        }
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        if let Ok(Reply::Causal(CausalReply::Key(reply))) = outcome {
            self.context.clone_from(&reply.context);
        }

        // A batch is not remembered as an operation.
        let Some(operation) = self.unanswered.take() else { return };
        let is_put = operation.value().is_some();
        let certainly_exists = match outcome {
            Ok(_) => is_put,
            // The key may or may not exist, so the client leaves it alone from now on.
            Err(RequestError::Unknown(_)) => false,
            // The request had no effect. So after a failed delete, the key is still there.
            Err(_) => !is_put,
        };
        if certainly_exists {
            self.deletable.push(operation.key().clone());
        }
    }
}
