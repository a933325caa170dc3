//! The history of a run: what all clients have asked, what they were answered, and when.
//!
//! The checkers read the history, which has two kinds of entries. An *operation* is a read or write of one key, sent by
//! a script or by a *generated* client, which picks random keys. An *exchange* is a whole request with its outcome. It
//! comes from a *drill*, which is one simulated incident with a required outcome, or from a *mixed* client, which sends
//! batches, transactions, scans or watches.
//!
//! To stay cheap to clone, a world keeps only its latest operations. Whoever wants to check a whole run keeps a
//! [`History`], and lets it *follow* the world: it regularly copies the new entries, before the world drops them.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::error::{RequestError, Unavailable, Unknown};
use kv_core::model::id::Revision;
use kv_core::model::request::strong::{
    SessionSeq, Step, StrongReply, StrongRequest, WriteOperation,
};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Mono;
use kv_core::node::Node;

use crate::clients::Clients;
use crate::clients::disk_losses::DiskLosses;
use crate::clients::mixed::{shared_session, strong_watch};
use crate::clients::operations::OperationRecord;
use crate::clients::requests::Outcome;
use crate::testbed::Testbed;

/// A time that no run reaches.
pub const NEVER: Mono = Mono(u64::MAX);

/// All operations and exchanges of a run.
#[derive(Clone, Debug, Default)]
pub struct History {
    /// The operations, by their numbers.
    records: BTreeMap<u64, OperationRecord>,
    /// The number of the first operation that has not ended yet.
    first_open_operation: u64,
    exchanges: Vec<Arc<Exchange>>,
    /// The position of the first exchange that has not ended yet.
    first_open_exchange: usize,
    /// The disks that were lost, and may have taken causal writes with them.
    disk_losses: DiskLosses,
}

impl History {
    /// Catches up with the clients. Whatever was still open last time is copied again, because it may have ended.
    pub(crate) fn follow_clients(&mut self, clients: &Clients) {
        self.disk_losses.clone_from(&clients.disk_losses);
        self.follow_exchanges(clients);
        self.follow_operations(clients);
    }

    fn follow_exchanges(&mut self, clients: &Clients) {
        let latest = clients.exchanges.iter().skip(self.first_open_exchange);
        self.exchanges.truncate(self.first_open_exchange);
        self.exchanges.extend(latest.clone().cloned());
        let newly_ended = latest.take_while(|exchange| exchange.ended != NEVER).count();
        self.first_open_exchange += newly_ended;
    }

    fn follow_operations(&mut self, clients: &Clients) {
        for record in clients.operations().since(self.first_open_operation) {
            self.records.insert(record.number, record.clone());
        }
        let open = self
            .records
            .range(self.first_open_operation..)
            .find(|(_, record)| record.outcome.is_none());
        self.first_open_operation = open.map_or_else(|| self.end(), |(number, _)| *number);
    }

    /// The history as it was at the earlier time `at`, when the operations with numbers below `end` had begun. An
    /// operation that was answered later is open again. Exchanges are left out.
    #[must_use]
    pub fn until(&self, at: Mono, end: u64) -> Self {
        let mut past = Self { disk_losses: self.disk_losses.clone(), ..Self::default() };
        for (number, record) in self.records.range(..end) {
            let outcome = record.outcome.clone().filter(|(ended, _)| *ended <= at);
            past.records.insert(*number, OperationRecord { outcome, ..record.clone() });
        }

        let open = past.records.values().find(|record| record.outcome.is_none());
        past.first_open_operation = open.map_or(end, |record| record.number);
        past
    }

    /// Drops all but the latest `max` operations. The history is then no longer complete.
    pub fn keep_latest(&mut self, max: usize) {
        while self.records.len() > max {
            self.records.pop_first();
        }
    }

    /// The operations, in the order of their numbers.
    pub fn records(&self) -> impl Iterator<Item = &OperationRecord> {
        self.records.values()
    }

    /// The keys that were read or written in one of the keyspaces.
    pub(crate) fn keys(&self, keyspace: Keyspace) -> Vec<Bytes> {
        let keys: BTreeSet<Bytes> =
            self.records_in(keyspace).map(|record| record.operation.key().clone()).collect();
        keys.into_iter().collect()
    }

    pub(crate) fn records_in(&self, keyspace: Keyspace) -> impl Iterator<Item = &OperationRecord> {
        self.records().filter(move |record| record.operation.keyspace() == keyspace)
    }

    pub(crate) fn exchanges(&self) -> &[Arc<Exchange>] {
        &self.exchanges
    }

    pub(crate) fn of_kind(&self, kind: &'static str) -> impl Iterator<Item = &Exchange> {
        self.exchanges.iter().map(Arc::as_ref).filter(move |exchange| exchange.kind == kind)
    }

    pub(crate) fn has_lost_disk_by(&self, time: Mono) -> bool {
        self.disk_losses.any_by(time)
    }

    /// The operations in a keyspace that its guarantees cover. That excludes the operations which have made or read a
    /// causal write that was then lost with the only disk that had it.
    pub(crate) fn covered_in(&self, keyspace: Keyspace) -> impl Iterator<Item = &OperationRecord> {
        let lost = self.disk_losses.lost_writes(self.records_in(keyspace));
        self.records_in(keyspace).filter(move |record| {
            let is_lost =
                record.causal_version().is_some_and(|(write, _)| lost.contains(&write.dot));
            !is_lost
        })
    }

    /// Whether the history contains every operation, because it followed the world often enough.
    #[must_use]
    pub fn is_complete(&self) -> bool {
        self.records.len() as u64 == self.end()
    }

    /// The number that the next operation will have.
    #[must_use]
    pub fn end(&self) -> u64 {
        self.records.last_key_value().map_or(0, |(number, _)| number + 1)
    }
}

/// A request with its outcome.
#[derive(Clone, Debug)]
pub struct Exchange {
    /// What sort of request this is, such as "strong: scan". Reports count requests by kind, and checks select by it.
    pub(crate) kind: &'static str,
    /// The node that was asked.
    pub node: u16,
    /// What it was asked.
    pub request: Request,
    /// When the request was sent.
    pub called: Mono,
    /// When the answer arrived. While the client waits, this is [`NEVER`], and `outcome` is an unknown outcome.
    pub ended: Mono,
    /// The answer.
    pub outcome: Outcome,
    /// Whether the request is a scan that timed out while a node was restoring keys that it had lost to disk damage.
    /// The check of deadlines excuses such a scan.
    pub(crate) has_met_lost_keys: bool,
    /// The number of the operation that records the same request, if an application has read or written one key.
    pub(crate) operation: Option<u64>,
}

impl Exchange {
    /// The kind of the requests that a drill chooses itself.
    pub const OF_DRILL: &str = "drill";

    /// A request that has no answer yet.
    pub fn new(kind: &'static str, node: u16, request: Request, called: Mono) -> Self {
        let outcome = Err(Unknown::NoAnswer.into());
        Self {
            kind,
            node,
            request,
            called,
            ended: NEVER,
            outcome,
            has_met_lost_keys: false,
            operation: None,
        }
    }

    /// Records the outcome.
    pub(super) fn end(&mut self, testbed: &Testbed, outcome: Outcome) {
        let has_timed_out = outcome == Err(Unavailable::ScanTimeout.into());
        let mut nodes = (0..testbed.nodes()).filter_map(|node| testbed.node(node));
        // A store lists the ranges of keys that damage may have affected as its `suspects`.
        let has_lost_keys = |node: &Node| !node.status(testbed.now()).storage.suspects.is_empty();
        self.has_met_lost_keys = has_timed_out && nodes.any(has_lost_keys);

        self.ended = testbed.now();
        self.outcome = outcome;
    }

    // How the request has ended.

    pub(crate) fn has_succeeded_by(&self, time: Mono) -> bool {
        self.outcome.is_ok() && self.ended <= time
    }

    /// Whether the request certainly had no effect.
    pub(crate) fn has_failed(&self) -> bool {
        self.outcome.is_err() && !self.is_unknown()
    }

    pub(crate) fn is_unknown(&self) -> bool {
        matches!(self.outcome, Err(RequestError::Unknown(_)))
    }

    // Who has sent it.

    /// Whether the request comes from one of the mixed clients that watch `strong`.
    pub(crate) fn is_of_strong_watcher(&self) -> bool {
        [strong_watch::PLAIN, strong_watch::COMPLETE].contains(&self.kind)
    }

    /// Whether the request comes from the mixed clients that share a session, and repeat each other's writes.
    ///
    /// These requests have their own check. The main check of `strong` could not explain their repeated answers, so
    /// [`Self::strong`] and [`Self::reply`] hide them.
    pub(crate) fn shares_session(&self) -> bool {
        shared_session::KINDS.contains(&self.kind)
    }

    // The parts of a request to `strong`, and of its reply.

    /// The request, if it goes to `strong`, and does not share a session.
    pub(crate) fn strong(&self) -> Option<&StrongRequest> {
        match &self.request {
            Request::Strong { request, .. } if !self.shares_session() => Some(request),
            _ => None,
        }
    }

    /// The reply, if a request to `strong` has succeeded, and does not share a session.
    pub(crate) fn reply(&self) -> Option<&StrongReply> {
        match &self.outcome {
            Ok(Reply::Strong(reply)) if !self.shares_session() => Some(reply),
            _ => None,
        }
    }

    /// The session and the number of a write, if it has them.
    pub(crate) fn session_number(&self) -> Option<&SessionSeq> {
        let Request::Strong { request, .. } = &self.request else { return None };
        match request {
            StrongRequest::Write { session, .. } | StrongRequest::Transact { session, .. } => {
                session.as_ref()
            }
            _ => None,
        }
    }

    /// The steps of a transaction. Other requests have none.
    pub(crate) fn steps(&self) -> &[Step] {
        let Some(StrongRequest::Transact { transaction, .. }) = self.strong() else { return &[] };
        &transaction.0
    }

    /// The operations of a batch in `strong`. Other requests have none.
    pub(crate) fn batch(&self) -> &[WriteOperation] {
        let Some(StrongRequest::Write { operations, .. }) = self.strong() else { return &[] };
        operations
    }

    /// The revision of the shard in an answer of `strong`.
    pub(crate) fn revision(&self) -> Option<Revision> {
        match self.reply()? {
            StrongReply::Outcome(outcome) => Some(outcome.revision),
            StrongReply::Value { revision, .. }
            | StrongReply::Written { revision, .. }
            | StrongReply::Page { revision, .. }
            | StrongReply::Part { revision, .. }
            | StrongReply::Lease { revision, .. }
            | StrongReply::Changes { upto: revision, .. }
            | StrongReply::Divided(revision)
            | StrongReply::Revision(revision) => Some(*revision),
            _ => None,
        }
    }
}
