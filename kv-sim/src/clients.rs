//! The operations of the clients in a simulated run, and their outcomes.
//!
//! A client runs on the same machine as the node that it asks. If the node crashes or does not answer for a
//! long time, the client cannot know whether its request was carried out, and the outcome is
//! [`RequestError::Unknown`].

mod requests;
pub(crate) mod sessions;
pub(crate) mod workload;

use alloc::boxed::Box;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Map;
use kv_core::model::causality::CausalContext;
use kv_core::model::error::RequestError;
use kv_core::model::id::{RequestId, ShardId};
use kv_core::model::request::causal::CausalReply;
use kv_core::model::request::eventual::{Basis, EventualReply, EventualRequest, QuorumOptions};
use kv_core::model::request::strong::{
    self, Condition, Freshness, SessionSeq, StrongRequest, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Mono;
use kv_core::model::version::Context;

use crate::action::{ClientOperation, StrongOperation};
use crate::causal::CausalClient;
use crate::queue::Ticket;
use crate::recent_log::RecentLog;

/// How a request ended.
pub type Outcome = Result<Reply, RequestError>;

/// One operation of a client, with its outcome.
#[derive(Clone, Debug)]
pub struct OperationRecord {
    /// The position of this operation in the run, counted from 0.
    pub number: u64,
    /// The generated client that sent the request, counted from 0; `None` for an action without a client.
    pub client: Option<u16>,
    /// The node that received the request.
    pub node: u16,
    /// What the client asked for.
    pub operation: ClientOperation,
    /// Whether this is a write with the context of an earlier write, which does not read first.
    pub by_context: bool,
    /// When the client sent the request.
    pub called: Mono,
    /// The answer and when it arrived; `None` while the client waits.
    pub outcome: Option<(Mono, Outcome)>,
}

/// Why a request was sent.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Purpose {
    /// The operation with this number, and the generated client that waits for it, if any.
    Operation { number: u64, client: Option<u16> },
    /// A generated client opens a session in a shard.
    Session { client: u16, shard: ShardId },
    /// An action changes settings or shards.
    Settings,
    /// The initial settings of the run are applied.
    FirstSettings,
    /// An action removes a node from the cluster. `force` skips the move of its data.
    Removal { node: u16, force: bool },
    /// A drill has sent the request, and finds its outcome under this number.
    Drill(u64),
    /// One of the mixed clients has sent the request.
    Mixed(usize),
}

/// The operations and the open requests of all clients.
#[derive(Clone, Debug)]
pub(crate) struct Clients {
    records: RecentLog<OperationRecord>,
    open: Map<RequestId, Open>,
    requests: u64,
    /// The key of each client's last write in the `eventual` keyspace, and the latest context that it has for it.
    contexts: Map<u16, (Bytes, Context)>,
    pub(crate) causal: Map<u16, CausalClient>,
    /// Whether any operation has used the `causal` keyspace.
    pub(crate) uses_causal: bool,
    /// Whether a request waits for a busy node, as on a server: for half of its timeout.
    pub(crate) waits_while_busy: bool,
    /// The outcomes that a drill has not taken yet.
    pub(crate) of_drill: Map<u64, Outcome>,
    pub(crate) operator_errors: Vec<RequestError>,
}

/// A request that has not been answered yet.
#[derive(Clone, Debug)]
pub(crate) struct Open {
    pub(crate) node: u16,
    pub(crate) purpose: Purpose,
    /// The queue entry at which the client gives up, if it does.
    pub(crate) gives_up: Option<Ticket>,
    /// The request, which is repeated if it has too little room or the node is busy.
    pub(crate) request: Box<Request>,
    /// Until when it is repeated for a busy node.
    pub(crate) patient_until: Mono,
    /// When it was first sent.
    pub(crate) sent: Mono,
}

/// The number of recent operations that are always kept.
const RECORDS: u64 = 1_000;

impl Clients {
    pub(crate) fn new() -> Self {
        let records = RecentLog::keeping(RECORDS);
        Self {
            records,
            open: Map::new(),
            requests: 0,
            contexts: Map::new(),
            causal: Map::new(),
            uses_causal: false,
            waits_while_busy: true,
            of_drill: Map::new(),
            operator_errors: Vec::new(),
        }
    }

    /// The operations from this number on, as far as they are still kept.
    pub(crate) fn since(&self, number: u64) -> impl Iterator<Item = &OperationRecord> {
        self.records.since(number)
    }

    /// Records the beginning of an operation. Returns its number.
    pub(crate) fn call(
        &mut self,
        called: Mono,
        client: Option<u16>,
        node: u16,
        operation: ClientOperation,
        by_context: bool,
    ) -> u64 {
        self.uses_causal |= matches!(operation, ClientOperation::Causal(_));
        let (number, outcome) = (self.records.end(), None);
        let record =
            OperationRecord { number, client, node, operation, by_context, called, outcome };
        self.records.push(record);
        number
    }

    /// The context for a write that does not read first. Clients with odd numbers send their latest context
    /// if their last write was to the same key.
    pub(crate) fn context(
        &self,
        client: Option<u16>,
        operation: &ClientOperation,
    ) -> Option<Context> {
        let (ClientOperation::Put { key, .. } | ClientOperation::Delete { key }) = operation else {
            return None;
        };
        let (last, context) = self.contexts.get(&client?)?;
        (last == key).then(|| context.clone())
    }

    /// Returns a new request id.
    pub(crate) fn next_id(&mut self) -> RequestId {
        self.requests += 1;
        RequestId(self.requests)
    }

    pub(crate) fn open(&mut self, id: RequestId, request: Open) {
        self.open.insert(id, request);
    }

    /// The key of an open request, if the request is an operation.
    pub(crate) fn key_of(&self, id: RequestId) -> Option<&Bytes> {
        let Purpose::Operation { number, .. } = self.open.get(&id)?.purpose else { return None };
        self.records.since(number).next().map(|record| record.operation.key())
    }

    /// Closes a request that was answered or given up. Returns `None` if it was closed before.
    pub(crate) fn close(&mut self, id: RequestId) -> Option<Open> {
        self.open.remove(&id)
    }

    /// Closes all requests of a node that has crashed.
    pub(crate) fn lose_node(&mut self, node: u16) -> Vec<Open> {
        let lost = self.open.extract(|_, open| open.node == node);
        lost.into_iter().map(|(_, open)| open).collect()
    }

    /// Whether a request to this node is open.
    pub(crate) fn waits_for(&self, node: u16) -> bool {
        self.open.values().any(|open| open.node == node)
    }

    pub(crate) fn awaits_settings(&self) -> bool {
        self.open.values().any(|open| matches!(open.purpose, Purpose::Settings))
    }

    /// Records the outcome of an operation.
    pub(crate) fn end(&mut self, now: Mono, number: u64, outcome: Outcome) {
        let Some(record) = self.records.get_mut(number) else { return };
        if let (Ok(Reply::Eventual(reply)), Some(client)) = (&outcome, record.client)
            && !client.is_multiple_of(2)
        {
            let key = record.operation.key();
            let is_last_written = self.contexts.get(&client).is_some_and(|(last, _)| last == key);
            match reply {
                EventualReply::Written { context, .. } => {
                    drop(self.contexts.insert(client, (key.clone(), context.clone())))
                }
                // The next write must replace what the client has read since its last one.
                EventualReply::Read { context, .. } if is_last_written => {
                    drop(self.contexts.insert(client, (key.clone(), context.clone())))
                }
                _ => {}
            }
        }
        if let (Ok(Reply::Causal(CausalReply::Key(reply))), Some(client)) =
            (&outcome, record.client)
        {
            self.causal.entry(client).or_default().learn(record, reply);
        }
        record.outcome = Some((now, outcome));
    }
}

/// Builds the request for an operation. Without a `quorum`, the settings of the cluster apply. A write in
/// `eventual` may have a context, and a write in `strong` may belong to a session. Operations in `causal`
/// send what their client has `seen`.
pub(crate) fn request(
    operation: &ClientOperation,
    quorum: Option<u32>,
    context: Option<Context>,
    session: Option<SessionSeq>,
    seen: Option<&CausalContext>,
) -> Request {
    let options =
        QuorumOptions { read_quorum: quorum, write_quorum: quorum, ..QuorumOptions::default() };
    let basis = context.map_or(Basis::ReadFirst, Basis::Context);
    match operation.clone() {
        ClientOperation::Get { key } => Request::Eventual(EventualRequest::Get { key, options }),
        ClientOperation::Put { key, value } => {
            Request::Eventual(EventualRequest::Put { key, value, basis, options })
        }
        ClientOperation::Delete { key } => {
            Request::Eventual(EventualRequest::Delete { key, basis, options })
        }
        ClientOperation::Strong(operation) => strong_request(operation, session),
        ClientOperation::Causal(operation) => {
            let request = operation.request(seen.cloned().unwrap_or_default());
            Request::Causal { request, timeout: None }
        }
    }
}

fn strong_request(operation: StrongOperation, session: Option<SessionSeq>) -> Request {
    let freshness = Freshness::Linearizable;
    let write = |key, condition, action| {
        let operation = WriteOperation { key, condition, action };
        StrongRequest::Write { operations: Vec::from([operation]), session }
    };
    let request = match operation {
        StrongOperation::Get { key } => StrongRequest::Get { key, freshness },
        StrongOperation::Put { key, value } => {
            write(key, Condition::Any, strong::Action::Put { value, ttl: None })
        }
        StrongOperation::Delete { key } => write(key, Condition::Any, strong::Action::Delete),
        StrongOperation::PutFor { key, value, ttl } => {
            write(key, Condition::Any, strong::Action::Put { value, ttl: Some(ttl) })
        }
        StrongOperation::PutIf { key, value, revision } => {
            let condition = revision.map_or(Condition::Absent, Condition::Revision);
            write(key, condition, strong::Action::Put { value, ttl: None })
        }
    };
    Request::Strong { request, timeout: None }
}
