//! Answers: `strong` equals a sequential model in the order of its revisions, and scans always advance.
//!
//! A watch records every change of a shard. These changes are the model: each answer must agree with the state that
//! they produce at its revision, and each change must have a cause.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Set;
use kv_core::model::Keyspace;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::RequestError;
use kv_core::model::id::{PartitionId, Revision, ShardId};
use kv_core::model::request::eventual::{EventualReply, EventualRequest, ScanRequest};
use kv_core::model::request::strong::{
    Action as Change, Condition, Freshness, KeyChange, Range, StrongReply, StrongRequest,
    WriteOperation,
};
use kv_core::model::request::{Coverage, Reply, Request};
use kv_core::model::settings::Setting;
use kv_core::model::time::Micros;

use super::cluster::Cluster;
use super::keyspace::{delete, strong};
use super::{Verdict, require};
use crate::clients::mixed::{TRANSACTIONS_TAG, is_met};
use crate::clients::requests::Outcome;
use crate::testbed::action::Action;

/// All keys have this tag, so they share a shard.
const TAG: &str = "{model}";
const KEYS: u64 = 5;
const ROUNDS: u64 = 40;

/// With lowered limits, more keys than one tick deletes when they expire together.
const MANY_KEYS: u64 = 600;

/// Clients send conditional batches, deletes, lifetimes and reads, while the leader crashes and returns.
pub(super) fn strong_model(cluster: &mut Cluster) -> Verdict {
    let shard = cluster.layout()?.shard_of(TAG.as_bytes()).ok_or("there are no shards")?;
    let mut model = Model { shard, upto: None, changes: Vec::new(), calls: Vec::new() };
    let mut crashed = None;
    for round in 0..ROUNDS {
        model.follow(cluster)?;
        let floor = model.upto.unwrap_or_default();
        let mut sent = Vec::new();
        for _ in 0..4 {
            let (node, request) = (cluster.any_node(), model.draw(cluster));
            sent.push((cluster.send(node, strong(request.clone())), request));
        }
        if round == ROUNDS / 3 {
            let delay = Micros(cluster.rng.below(cluster.span(4, 4).0));
            cluster.run_for(delay);
            crashed = cluster.leader(shard.group());
            crashed.map_or(Ok(()), |node| cluster.act(Action::Crash { node }))?;
        } else if round == 2 * ROUNDS / 3 {
            crashed.map_or(Ok(()), |node| cluster.act(Action::Restart { node }))?;
        }
        model.collect(cluster, sent, floor)?;
    }
    cluster.settle()?;
    model.expire_many(cluster)?;
    // All lifetimes end, and the shard removes their values.
    cluster.run_for(cluster.span(15_000, 10));
    model.follow(cluster)?;
    let found = cluster
        .scan(0, Keyspace::Strong, Coverage::Usual)?
        .map_err(|error| format!("a scan fails: {error}"))?;
    let expected: Set<Bytes> = (0..MANY_KEYS)
        .map(tagged)
        .filter(|key| model.at(key, Revision(u64::MAX)).is_some())
        .collect();
    require!(found == expected, "the shard has {found:?}, but the watch has reported {expected:?}");
    model.calls.iter().try_for_each(|call| model.check(call))?;
    model.changes.iter().try_for_each(|change| model.check_cause(change))
}

/// Clients send transactions, use leases and compact the history, while the leader crashes and returns. When they stop
/// renewing their leases, the keys of these must go.
pub(super) fn transactions(cluster: &mut Cluster) -> Verdict {
    let shard =
        cluster.layout()?.shard_of(TRANSACTIONS_TAG.as_bytes()).ok_or("there are no shards")?;
    cluster.act(Action::MixedClients(true))?;
    cluster.run_for(cluster.span(4_000, 200));
    let node = cluster.leader(shard.group()).ok_or("the shard has no leader")?;
    cluster.act(Action::Crash { node })?;
    cluster.run_for(cluster.span(4_000, 100));
    cluster.act(Action::Restart { node })?;
    cluster.settle()?;
    cluster.run_for(cluster.span(2_000, 100));
    cluster.act(Action::MixedClients(false))?;
    cluster.run_for(cluster.span(10_000, 100));
    let mixed = cluster.world.clients().mixed().ok_or("there are no mixed clients")?;
    mixed.check(cluster.world.now()).map_err(|violation| violation.description)?;
    let range = Range::of(KeyRange::of_prefix(TRANSACTIONS_TAG.as_bytes())).into();
    match cluster.call(
        node,
        strong(StrongRequest::Range { shard, range, freshness: Freshness::Linearizable }),
    )? {
        Ok(Reply::Strong(StrongReply::Part { listing, .. }))
            if listing.records.iter().all(|(_, it)| it.lease.is_none() && it.ttl.is_none()) =>
        {
            Ok(())
        }
        other => Err(format!("after all leases should have ended, the keys are {other:?}")),
    }
}

/// A scan of `eventual` meets more tombstones than it can pass within its timeout.
pub(super) fn scan_past_tombstones(cluster: &mut Cluster) -> Verdict {
    cluster.set(Setting::AntiEntropyIntervalMs, 3_600_000)?;
    cluster.run_for(Micros::from_millis(11_000));
    cluster.for_keys(800, 32, |_, key| delete(Keyspace::Eventual, key))?;
    let (node, timeout) = (cluster.any_node(), Some(cluster.span(1, 3)));
    let mut after = None;
    for _ in 0..100 {
        let scan = ScanRequest { after, limit: 1, timeout, ..ScanRequest::default() };
        match cluster
            .call_all([(node, Request::Eventual(EventualRequest::Scan(scan)))].into())?
            .pop()
        {
            Some(Reply::Eventual(EventualReply::Page { records, next })) if records.is_empty() => {
                after = next
            }
            other => return Err(format!("a scan of deleted keys gives {other:?}")),
        }
        if after.is_none() {
            return Ok(());
        }
    }
    Err("a scan of deleted keys does not end".into())
}

/// The owners of a partition crash and return in turn, twice, under mixed load. A watch of `eventual` must go on.
pub(super) fn watch_across_restarts(cluster: &mut Cluster) -> Verdict {
    // In this time, the watch asks each member twice.
    let rounds = Micros(cluster.span(100, 2).0 * 2 * u64::from(cluster.shape.nodes));
    cluster.act(Action::MixedClients(true))?;
    cluster.run_for(rounds);
    for owner in cluster.layout()?.owners(PartitionId(0)).repeat(2) {
        let node = cluster.index_of(owner);
        cluster.act(Action::Crash { node })?;
        cluster.run_for(cluster.span(500, 4));
        cluster.act(Action::Restart { node })?;
        cluster.settle()?;
        cluster.run_for(Micros(2 * rounds.0));
    }
    let now = cluster.world.now();
    cluster.world.clients_mut().mixed_mut().into_iter().for_each(|mixed| mixed.expect_health(now));
    cluster.run_for(Micros(rounds.0 + cluster.span(2_000, 20).0));
    let mixed = cluster.world.clients().mixed().ok_or("there are no mixed clients")?;
    require!(!mixed.has_watch_ended(), "the watch has ended");
    mixed.check(cluster.world.now()).map_err(|violation| violation.description)
}

fn tagged(number: u64) -> Bytes {
    format!("{TAG}{number}").into()
}

/// What the watch has reported, and what the clients were told.
struct Model {
    shard: ShardId,
    upto: Option<Revision>,
    changes: Vec<KeyChange>,
    calls: Vec<Call>,
}

struct Call {
    request: StrongRequest,
    /// A revision that the shard had reached before the call.
    floor: Revision,
    outcome: Outcome,
}

impl Model {
    /// Asks for changes until there are no more.
    fn follow(&mut self, cluster: &mut Cluster) -> Verdict {
        for _ in 0..100 {
            let request = StrongRequest::Watch {
                shard: self.shard,
                keys: KeyRange::of_prefix(TAG.as_bytes()),
                previous: false,
                waits: true,
                after: self.upto,
                limit: 100,
            };
            let (node, timeout) = (cluster.any_node(), Some(cluster.span(20, 8)));
            match cluster.call(node, Request::Strong { request, timeout })? {
                Ok(Reply::Strong(StrongReply::Changes { changes, upto })) => {
                    require!(
                        changes
                            .iter()
                            .all(|it| self.upto < Some(it.revision) && it.revision <= upto),
                        "a watch after {:?} gives {changes:?}",
                        self.upto
                    );
                    self.upto = Some(upto);
                    if changes.is_empty() {
                        return Ok(());
                    }
                    self.changes.extend(changes);
                }
                Err(RequestError::Unavailable(_)) => cluster.run_for(Micros::from_millis(100)),
                other => return Err(format!("a watch gives {other:?}")),
            }
        }
        Err("a watch neither delivers nor ends".into())
    }

    /// Deletes keys just after they have expired, while the shard still stores some of them.
    fn expire_many(&mut self, cluster: &mut Cluster) -> Verdict {
        self.follow(cluster)?;
        let leader = cluster.leader(self.shard.group()).ok_or("the shard has no leader")?;
        let floor = self.upto.unwrap_or_default();
        let mut sent = Vec::new();
        for action in
            [Change::Put { value: Bytes::new(), ttl: Some(Micros(1_000)) }, Change::Delete]
        {
            let operation = |number| WriteOperation {
                key: tagged(number),
                condition: Condition::Any,
                action: action.clone(),
            };
            let request = StrongRequest::Write {
                operations: (KEYS..MANY_KEYS).map(operation).collect(),
                session: None,
            };
            sent.push((cluster.send(leader, strong(request.clone())), request));
            cluster.run_for(Micros(1_500));
        }
        self.collect(cluster, sent, floor)
    }

    /// Waits for the outcomes of requests, and records them.
    fn collect(
        &mut self,
        cluster: &mut Cluster,
        sent: Vec<(u64, StrongRequest)>,
        floor: Revision,
    ) -> Verdict {
        for (number, request) in sent {
            let outcome = cluster.outcome(number)?;
            self.calls.push(Call { request, floor, outcome });
        }
        Ok(())
    }

    /// Chooses a read, or a write of one or two keys. Each value is unique.
    fn draw(&self, cluster: &mut Cluster) -> StrongRequest {
        let first = cluster.rng.below(KEYS);
        if cluster.rng.below(4) == 0 {
            return StrongRequest::Get { key: tagged(first), freshness: Freshness::Linearizable };
        }
        let mut operations = Vec::new();
        for key in (first..first + cluster.rng.between(1, 2)).map(|number| tagged(number % KEYS)) {
            let known = self
                .at(&key, Revision(u64::MAX))
                .map(|change| Condition::Revision(change.revision));
            let conditions = [
                Condition::Any,
                Condition::Any,
                Condition::Any,
                Condition::Absent,
                Condition::Present,
                known.unwrap_or_default(),
            ];
            let ttl = Micros(cluster.rng.between(1_000, cluster.span(100, 20).0));
            let action = match cluster.rng.below(6) {
                0 | 1 => Change::Delete,
                2 => Change::Check,
                choice => Change::Put { value: cluster.value(8), ttl: (choice > 3).then_some(ttl) },
            };
            operations.push(WriteOperation {
                key,
                condition: conditions[cluster.rng.below(6) as usize],
                action,
            });
        }
        StrongRequest::Write { operations, session: None }
    }

    /// The change that has written the value of a key at a revision.
    fn at(&self, key: &Bytes, revision: Revision) -> Option<&KeyChange> {
        let last =
            self.changes.iter().rfind(|change| change.key == *key && change.revision <= revision);
        last.filter(|change| change.record.is_some())
    }

    /// The revision of the value of a key at a revision.
    fn found(&self, key: &Bytes, revision: Revision) -> Option<Revision> {
        self.at(key, revision).map(|change| change.revision)
    }

    /// The call that has sent the value of a change, and the lifetime that it asked for.
    fn writer(&self, change: &KeyChange) -> Option<(&Call, Option<Micros>)> {
        let written = &change.record.as_ref()?.value;
        self.calls.iter().find_map(|call| {
            call.operations().iter().find_map(|operation| match &operation.action {
                Change::Put { value, ttl } if value == written && operation.key == change.key => {
                    Some((call, *ttl))
                }
                _ => None,
            })
        })
    }

    fn check(&self, call: &Call) -> Verdict {
        let Ok(Reply::Strong(reply)) = &call.outcome else { return Ok(()) };
        let is_right = match (reply, &call.request) {
            (StrongReply::Value { record, revision }, StrongRequest::Get { key, .. }) => {
                let stored = self.at(key, *revision).and_then(|change| change.record.as_ref());
                call.floor <= *revision
                    && self.found(key, *revision) == record.as_ref().map(|it| it.revision)
                    && record
                        .as_ref()
                        .is_none_or(|it| stored.is_some_and(|stored| stored.value == it.value))
            }
            (StrongReply::Written { revision, replaced }, _) => {
                let changes =
                    |(operation, found): (&WriteOperation, &Option<Revision>)| match operation
                        .action
                    {
                        Change::Put { .. } => true,
                        Change::Delete => found.is_some(),
                        Change::Check => false,
                    };
                let has_changed = call.operations().iter().zip(replaced).any(changes);
                let before = if has_changed { revision.previous() } else { *revision };
                call.floor <= before
                    && call.operations().iter().zip(replaced).all(|(operation, found)| {
                        let after = self
                            .at(&operation.key, *revision)
                            .and_then(|change| change.record.as_ref());
                        let is_applied = match &operation.action {
                            Change::Put { value, .. } => after
                                .is_some_and(|it| it.value == value && it.revision == *revision),
                            Change::Delete => after.is_none(),
                            Change::Check => true,
                        };
                        is_applied
                            && is_met(operation.condition, *found)
                            && self.found(&operation.key, before) == *found
                    })
            }
            (StrongReply::Unmet { operation, found }, _) => {
                call.operations().get(*operation as usize).is_some_and(|operation| {
                    let later = self
                        .changes
                        .iter()
                        .map(|change| change.revision)
                        .filter(|at| call.floor < *at);
                    let was_there = |revision| self.found(&operation.key, revision) == *found;
                    !is_met(operation.condition, *found) && later.chain([call.floor]).any(was_there)
                })
            }
            _ => false,
        };
        require!(
            is_right,
            "{:?} is answered with {reply:?}, which the watch contradicts",
            call.request
        );
        Ok(())
    }

    /// Requires that a change comes from a write that may have taken effect at its revision, or ends a lifetime.
    fn check_cause(&self, change: &KeyChange) -> Verdict {
        let may_be_it = |call: &Call| match &call.outcome {
            Ok(Reply::Strong(StrongReply::Written { revision, .. })) => {
                *revision == change.revision
            }
            outcome => matches!(outcome, Err(RequestError::Unknown(_))),
        };
        let has_cause = match (self.writer(change), &change.record) {
            (Some((call, _)), _) => may_be_it(call),
            (None, Some(_)) => false,
            (None, None) => {
                let before =
                    self.at(&change.key, change.revision.previous()).and_then(|it| self.writer(it));
                let deletes = |call: &&Call| {
                    call.operations()
                        .iter()
                        .any(|it| it.key == change.key && it.action == Change::Delete)
                };
                before.is_some_and(|(_, ttl)| ttl.is_some())
                    || self.calls.iter().filter(deletes).any(may_be_it)
            }
        };
        require!(has_cause, "the watch reports {change:?}, which nobody has caused");
        Ok(())
    }
}

impl Call {
    fn operations(&self) -> &[WriteOperation] {
        match &self.request {
            StrongRequest::Write { operations, .. } => operations,
            _ => &[],
        }
    }
}
