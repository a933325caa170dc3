//! The reads and writes of single keys by simulated clients, which are called *operations*.
//!
//! [`Operations`] builds the request for each operation, and records its beginning and its outcome for the checkers. It
//! also keeps each client's *contexts*: the record of which writes the client has seen, which later requests send back.
//!
//! In `causal`, every client keeps a context. In `eventual`, a write can name the values that it replaces by a context,
//! or let the node read them first. To test both ways, only the clients with odd numbers keep a context there.

use alloc::collections::BTreeMap;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::auth::KeyRange;
use kv_core::model::causality::{CausalContext, Version};
use kv_core::model::id::{ClusterId, NodeId};
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest, KeyReply};
use kv_core::model::request::eventual::{Basis, EventualReply, EventualRequest, QuorumOptions};
use kv_core::model::request::strong::{
    Action, Condition, Freshness, SessionSeq, StrongRequest, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Mono;
use kv_core::model::version::Context;

use crate::clients::requests::Outcome;
use crate::clients::scan_pages::SCANNING_CLIENT;
use crate::testbed::action::{Choices, ClientOperation, Verb};
use crate::testbed::recent_log::RecentLog;

/// The number of recent operations that are always kept.
const RECORDS_KEPT: u64 = 1_000;
/// The most changes that one answer to a watch has.
const CHANGES_MAX: u32 = 100;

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
    /// Whether this is a write to `eventual` that sends a context, so that the node does not read the key first.
    pub by_context: bool,
    /// When the client sent the request.
    pub called: Mono,
    /// The answer and when it arrived; `None` while the client waits.
    pub outcome: Option<(Mono, Outcome)>,
}

impl OperationRecord {
    /// The causal write that the operation has read or made, and the replica that answered.
    #[must_use]
    pub fn causal_version(&self) -> Option<(&Version, NodeId)> {
        let Some((_, Ok(Reply::Causal(CausalReply::Key(reply))))) = &self.outcome else {
            return None;
        };
        Some((reply.version.as_ref()?, reply.replica))
    }
}

/// An operation that is about to begin.
pub(crate) struct NewOperation<'a> {
    /// The generated client that sends the request, if any.
    pub(crate) client: Option<u16>,
    pub(crate) node: u16,
    pub(crate) operation: ClientOperation,
    /// The quorum and the context that a script has chosen instead of the usual ones.
    pub(crate) choices: &'a Choices,
    /// The session and number of a write to `strong`, if its client uses sessions.
    pub(crate) session: Option<SessionSeq>,
}

/// The only key of `eventual` for which a client keeps a context, and the latest context that it has for that key.
#[derive(Clone, Debug)]
struct KeyContext {
    key: Bytes,
    context: Context,
}

/// The recent operations of all clients.
#[derive(Clone, Debug)]
pub(crate) struct Operations {
    records: RecentLog<OperationRecord>,
    /// What each client remembers of the `eventual` keyspace. Only clients with odd numbers keep a context.
    eventual: BTreeMap<u16, KeyContext>,
    /// What each client remembers of the `causal` keyspace.
    causal: BTreeMap<u16, CausalClient>,
    /// The cluster that the commands of the playground have used last.
    cluster_of_commands: Option<ClusterId>,
}

impl Operations {
    pub(super) fn new() -> Self {
        Self {
            records: RecentLog::keeping(RECORDS_KEPT),
            eventual: BTreeMap::new(),
            causal: BTreeMap::new(),
            cluster_of_commands: None,
        }
    }

    /// Notes the cluster that the next command goes to. Like the real commands, they begin with an empty context in
    /// another cluster, which would wait for ever for the writes of the former one.
    pub(crate) fn direct_commands_to(&mut self, cluster: ClusterId) {
        let former = self.cluster_of_commands.replace(cluster);
        if former.is_some_and(|former| former != cluster) {
            self.causal.remove(&SCANNING_CLIENT);
        }
    }

    /// The operations from this number on, as far as they are still kept.
    pub(crate) fn since(&self, number: u64) -> impl Iterator<Item = &OperationRecord> {
        self.records.since(number)
    }

    pub(crate) fn causal_context(&self, client: u16) -> Option<&CausalContext> {
        self.causal.get(&client).map(|client| &client.context)
    }

    /// Records the beginning of an operation. Returns its number and its request.
    pub(super) fn begin(
        &mut self,
        called: Mono,
        new: NewOperation<'_>,
        mut options: QuorumOptions,
    ) -> (u64, Request) {
        let NewOperation { client, node, operation, choices, session } = new;
        // A quorum that a script has chosen is R for a read, and W for a write.
        if *operation.verb() == Verb::Get {
            options.read_quorum = choices.quorum.or(options.read_quorum);
        } else {
            options.write_quorum = choices.quorum.or(options.write_quorum);
        }

        let chosen_context = choices.context.as_deref().and_then(Context::from_text);
        let eventual_context = chosen_context.or_else(|| self.eventual_context(client, &operation));
        let by_context = eventual_context.is_some();
        let causal_context = client.and_then(|client| self.causal_context(client));
        let state = ClientState { eventual_context, causal_context, session };
        let request = request(&operation, options, state);

        let number = self.records.end();
        let record =
            OperationRecord { number, client, node, operation, by_context, called, outcome: None };
        self.records.push(record);
        // `CausalClient::learn` must know whether the client's operations overlap, so note the last one that was sent.
        if let Some(client) = client.and_then(|client| self.causal.get_mut(&client)) {
            client.last_sent = Some(number);
        }
        (number, request)
    }

    /// Like [`Self::begin`], for an application that has built its request itself. Returns the operation's number.
    pub(super) fn note(
        &mut self,
        called: Mono,
        node: u16,
        operation: ClientOperation,
        by_context: bool,
    ) -> u64 {
        let number = self.records.end();
        self.records.push(OperationRecord {
            number,
            client: None,
            node,
            operation,
            by_context,
            called,
            outcome: None,
        });
        number
    }

    /// The context to send with a write to `eventual`. A client keeps one for a single key, so it has none for others.
    fn eventual_context(
        &self,
        client: Option<u16>,
        operation: &ClientOperation,
    ) -> Option<Context> {
        let kept = self.eventual.get(&client?)?;
        let is_eventual_write =
            operation.keyspace() == Keyspace::Eventual && *operation.verb() != Verb::Get;
        let is_same_key = kept.key == operation.key();
        if is_eventual_write && is_same_key { Some(kept.context.clone()) } else { None }
    }

    /// Records the outcome of an operation.
    pub(crate) fn end(&mut self, now: Mono, number: u64, outcome: Outcome) {
        // The record of a very slow operation may have been dropped.
        let Some(record) = self.records.get_mut(number) else { return };

        match (&outcome, record.client) {
            (Ok(Reply::Eventual(reply)), Some(client)) if keeps_eventual_context(client) => {
                keep_context(&mut self.eventual, client, record.operation.key(), reply);
            }
            (Ok(Reply::Causal(CausalReply::Key(reply))), Some(client)) => {
                self.causal.entry(client).or_default().learn(record, reply);
            }
            _ => {}
        }
        record.outcome = Some((now, outcome));
    }

    /// Adds what a page of a scan of `causal` has shown to the context of a client.
    pub(crate) fn learn_from_page(&mut self, client: u16, outcome: &Outcome) {
        if let Ok(Reply::Causal(CausalReply::PageAfter(_, context))) = outcome {
            let client = self.causal.entry(client).or_default();
            client.context.merge(context);
            client.last_sent = None;
        }
    }
}

fn keeps_eventual_context(client: u16) -> bool {
    !client.is_multiple_of(2)
}

/// Keeps the context in a reply of `eventual`, if the client's next write may need it.
fn keep_context(
    contexts: &mut BTreeMap<u16, KeyContext>,
    client: u16,
    key: &Bytes,
    reply: &EventualReply,
) {
    let is_same_key = contexts.get(&client).is_some_and(|kept| kept.key == key);
    let is_careful = client >= ClientOperation::FIRST_CAREFUL_CLIENT;
    let context = match reply {
        EventualReply::Written { context, .. } => context,
        // The next write must also replace what the client has read. An ordinary client cares only about the key that
        // it has written last. A *careful* one, which scripts can choose, keeps the context of any read.
        EventualReply::Read { context, .. } if is_same_key || is_careful => context,
        _ => return,
    };
    contexts.insert(client, KeyContext { key: key.clone(), context: context.clone() });
}

/// What a client remembers of the `causal` keyspace.
#[derive(Clone, Debug, Default)]
struct CausalClient {
    context: CausalContext,
    /// The number of the last operation that was sent with this context. `None` once a reply has arrived since.
    last_sent: Option<u64>,
}

impl CausalClient {
    /// Takes in the context of a reply.
    fn learn(&mut self, record: &OperationRecord, reply: &KeyReply) {
        // A reply's context includes the one that was sent, so a real client simply replaces its own. But a script can
        // make a client's operations overlap. Each reply may then lack what another has seen, so they are merged.
        // Replacing is safe only if nothing else was sent or received between this request and its reply.
        let is_last_sent = self.last_sent.take() == Some(record.number);
        if is_last_sent {
            self.context.clone_from(&reply.context);
        } else {
            self.context.merge(&reply.context);
        }
    }
}

/// The options that use one quorum for reads and writes. Without a `quorum`, the settings of the cluster apply.
pub fn quorums(quorum: Option<u32>) -> QuorumOptions {
    QuorumOptions { read_quorum: quorum, write_quorum: quorum, ..QuorumOptions::default() }
}

/// Wraps a request to `strong`, with the usual timeout.
pub fn strong(request: StrongRequest) -> Request {
    Request::Strong { request, timeout: None }
}

/// What a client carries over from its earlier requests. The default is that of a client which remembers nothing.
#[derive(Default)]
pub struct ClientState<'a> {
    /// The values that a write to `eventual` replaces.
    pub(crate) eventual_context: Option<Context>,
    /// What the client has seen in `causal`.
    pub(crate) causal_context: Option<&'a CausalContext>,
    /// The session and number of a write to `strong`.
    pub(crate) session: Option<SessionSeq>,
}

/// Builds the request for an operation. The `options` apply only in `eventual`.
pub fn request(
    operation: &ClientOperation,
    options: QuorumOptions,
    state: ClientState<'_>,
) -> Request {
    let ClientState { eventual_context, causal_context, session } = state;
    let key = operation.key().clone();
    let verb = operation.verb();
    let basis = eventual_context.map_or(Basis::ReadFirst, Basis::Context);
    // `eventual` and `causal` know only get, put and delete. Any verb with a value counts as a put there.
    let access = match (verb, operation.value()) {
        (Verb::Get, _) => Access::Get,
        (_, Some(value)) => Access::Put(value.clone()),
        (_, None) => Access::Delete,
    };

    match operation.keyspace() {
        Keyspace::Eventual => Request::Eventual(match access {
            Access::Get => EventualRequest::Get { key, options },
            Access::Put(value) => EventualRequest::Put { key, value, basis, options },
            Access::Delete => EventualRequest::Delete { key, basis, options },
        }),
        Keyspace::Causal => {
            let context = causal_context.cloned().unwrap_or_default();
            Request::Causal { request: CausalRequest::Key { key, access, context }, timeout: None }
        }
        Keyspace::Strong => strong(strong_request(key, verb.clone(), session)),
    }
}

fn strong_request(key: Bytes, verb: Verb, session: Option<SessionSeq>) -> StrongRequest {
    let put = |value, ttl| Action::Put { value, ttl };
    let (condition, action) = match verb {
        Verb::Get => return StrongRequest::Get { key, freshness: Freshness::Linearizable },
        Verb::Put(value) => (Condition::Any, put(value, None)),
        Verb::Delete => (Condition::Any, Action::Delete),
        Verb::PutFor(value, ttl) => (Condition::Any, put(value, Some(ttl))),
        Verb::PutIf(value, None) => (Condition::Absent, put(value, None)),
        Verb::PutIf(value, Some(revision)) => (Condition::Revision(revision), put(value, None)),
        Verb::Claim(value, ttl) => (Condition::Absent, put(value, Some(ttl))),
        Verb::Watch(shard, after) => {
            return StrongRequest::Watch {
                shard,
                keys: KeyRange::of_key(&key),
                previous: false,
                waits: true,
                after,
                limit: CHANGES_MAX,
            };
        }
    };
    StrongRequest::Write { operations: [WriteOperation { key, condition, action }].into(), session }
}
