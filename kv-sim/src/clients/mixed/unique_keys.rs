//! The mixed clients of `eventual` or `causal`. One writes each key once, and deletes some. The other scans them.
//!
//! A scan must list every key whose write was acknowledged before it began, and none whose delete was. It must always
//! advance, and once all copies are equal, it finds all keys of a batch or none.

use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::collections::Set;
use kv_core::model::Keyspace;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::error::RequestError;
use kv_core::model::request::causal::{Access, CausalReply, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{
    Basis, EventualReply, EventualRequest, KeyWrite, QuorumOptions, ScanRequest,
};
use kv_core::model::request::{Coverage, Reply, Request};
use kv_core::model::time::{Micros, Mono};
use kv_core::rng::Rng;

use super::{Problem, Situation};
use crate::checker::Guarantee;
use crate::clients::requests::Outcome;
use crate::testbed::action::Action;

/// The beginning of all keys. Each has a tag, so that a batch has one partition.
pub(super) const PREFIX: &str = "{mixed";

/// The writes in one keyspace, and the current scan.
#[derive(Clone, Debug)]
pub(super) struct UniqueKeys {
    keyspace: Keyspace,
    writes: Vec<Write>,
    /// The position of the write that the open request makes or deletes.
    open: usize,
    context: CausalContext,
    scan: Option<Scan>,
}

/// A put of one key, or a batch of several.
#[derive(Clone, Debug)]
struct Write {
    keys: Vec<Bytes>,
    called: Mono,
    ttl: Option<Micros>,
    put: Status,
    /// A key that nobody has tried to delete is like one whose delete has failed.
    delete: Status,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Status {
    Acknowledged(Mono),
    Failed,
    Unknown,
}

#[derive(Clone, Debug)]
struct Scan {
    began: Mono,
    coverage: Coverage,
    /// Where it continues. `eventual` uses only the key.
    next: Cursor,
    found: Set<Bytes>,
}

impl UniqueKeys {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self {
            keyspace,
            writes: Vec::new(),
            open: 0,
            context: CausalContext::default(),
            scan: None,
        }
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = Bytes> {
        self.writes.iter().flat_map(|write| write.keys.iter().cloned())
    }

    /// The keys that were written and acknowledged between two times.
    pub(super) fn written(&self, from: Mono, until: Mono) -> impl Iterator<Item = &Bytes> {
        let writes = self
            .writes
            .iter()
            .filter(move |it| from <= it.called && it.put.was_acknowledged_by(until));
        writes.flat_map(|write| &write.keys)
    }

    /// Chooses the next write.
    pub(super) fn write(
        &mut self,
        world: &Situation<'_>,
        rng: &mut Rng,
    ) -> (&'static str, Request) {
        let is_causal = self.keyspace == Keyspace::Causal;
        let (choice, old) = (rng.below(4), rng.below(self.writes.len() as u64) as usize);
        let may_go = |it: &&mut Write| {
            it.keys.len() == 1
                && it.put.was_acknowledged_by(world.now())
                && it.delete == Status::Failed
        };
        let value = if let Some(write) =
            self.writes.get_mut(old).filter(may_go).filter(|_| rng.below(2) == 0)
        {
            (write.delete, self.open) = (Status::Unknown, old);
            None
        } else {
            self.open = self.writes.len();
            let count = if choice == 0 && !is_causal { 3 } else { 1 };
            let keys =
                (0..count).map(|place| format!("{PREFIX}{}}}{place}", self.open).into()).collect();
            let ttl = (choice == 1 && !is_causal).then(|| Micros(rng.between(1, 3_000_000)));
            self.writes.push(Write {
                keys,
                called: world.now(),
                ttl,
                put: Status::Unknown,
                delete: Status::Failed,
            });
            Some(Bytes::from_static(b"v"))
        };
        self.request(world, value)
    }

    /// The request for the open write. Without a value, it deletes.
    fn request(&self, world: &Situation<'_>, value: Option<Bytes>) -> (&'static str, Request) {
        let Write { keys, ttl, .. } = &self.writes[self.open];
        let (key, ttl, basis) = (keys[0].clone(), *ttl, Basis::ReadFirst);
        if self.keyspace == Keyspace::Causal {
            let (kind, access) = value
                .map_or(("causal: delete", Access::Delete), |it| ("causal: put", Access::Put(it)));
            let request = CausalRequest::Key { key, access, context: self.context.clone() };
            return (kind, Request::Causal { request, timeout: None });
        }
        let options = QuorumOptions {
            read_quorum: world.quorum,
            write_quorum: world.quorum,
            ..QuorumOptions::default()
        };
        let (kind, request) = match value {
            None => ("eventual: delete", EventualRequest::Delete { key, basis, options }),
            Some(_) if keys.len() > 1 => {
                let write = |key: &Bytes| KeyWrite {
                    key: key.clone(),
                    value: value.clone(),
                    basis: Basis::ReadFirst,
                    ttl,
                };
                (
                    "eventual: batch",
                    EventualRequest::Batch { writes: keys.iter().map(write).collect(), options },
                )
            }
            Some(value) => {
                let kind =
                    if ttl.is_some() { "eventual: put with a lifetime" } else { "eventual: put" };
                (
                    kind,
                    EventualRequest::Put {
                        key,
                        value,
                        basis,
                        options: QuorumOptions { ttl, ..options },
                    },
                )
            }
        };
        (kind, Request::Eventual(request))
    }

    pub(super) fn end_write(&mut self, now: Mono, outcome: &Outcome) {
        if let Ok(Reply::Causal(CausalReply::Key(reply))) = outcome {
            self.context.clone_from(&reply.context);
        }
        let write = &mut self.writes[self.open];
        let status = if write.put == Status::Unknown { &mut write.put } else { &mut write.delete };
        *status = match outcome {
            Ok(_) => Status::Acknowledged(now),
            Err(RequestError::Unknown(_)) => Status::Unknown,
            Err(_) => Status::Failed,
        };
    }

    /// Asks for the next page of the current scan, or begins another.
    pub(super) fn scan(&mut self, world: &Situation<'_>, rng: &mut Rng) -> (&'static str, Request) {
        let coverage = [Coverage::Usual, Coverage::Complete][rng.below(2) as usize];
        let begin =
            || Scan { began: world.now(), coverage, next: Cursor::default(), found: Set::new() };
        let Scan { coverage, next, .. } = self.scan.get_or_insert_with(begin);
        let (prefix, limit, coverage) = (PREFIX.into(), rng.between(1, 40) as u32, *coverage);
        if self.keyspace == Keyspace::Causal {
            let scan = CausalScan { prefix, start: next.clone(), limit, values: false, coverage };
            return (
                "causal: scan",
                Request::Causal { request: CausalRequest::Scan(scan), timeout: None },
            );
        }
        let after = Some(next.key.clone()).filter(|key| !key.is_empty());
        let read_quorum = world.quorum.filter(|_| coverage == Coverage::Usual);
        let scan =
            ScanRequest { prefix, after, limit, coverage, read_quorum, ..ScanRequest::default() };
        ("eventual: scan", Request::Eventual(EventualRequest::Scan(scan)))
    }

    /// Takes in a page. After a failure, the scan continues on another node. All copies are equal since `equal_since`.
    pub(super) fn end_page(
        &mut self,
        world: &Situation<'_>,
        outcome: &Outcome,
        equal_since: Option<Mono>,
    ) -> Result<(), Problem> {
        let (keys, next): (Vec<&Bytes>, _) = match outcome {
            Ok(Reply::Eventual(EventualReply::Page { records, next })) => (
                records.iter().map(|it| &it.key).collect(),
                next.clone().map(|key| Cursor { partition: 0, key }),
            ),
            Ok(Reply::Causal(CausalReply::Page(page))) => (
                page.records.iter().map(|(key, _)| key).collect(),
                Some(page.next.clone()).filter(|it| it.partition < PARTITIONS),
            ),
            _ => return Ok(()),
        };
        let Some(mut scan) = self.scan.take() else { return Ok(()) };
        if next.as_ref() == Some(&scan.next)
            || !keys.into_iter().all(|key| scan.found.insert(key.clone()))
        {
            return Err((
                Guarantee::AnswersInTime,
                format!("a scan of {:?} does not advance from {:?}", self.keyspace, scan.next),
            ));
        }
        match next {
            Some(next) => self.scan = Some(Scan { next, ..scan }),
            None => self.check(world, &scan, equal_since)?,
        }
        Ok(())
    }

    fn check(
        &self,
        world: &Situation<'_>,
        scan: &Scan,
        equal_since: Option<Mono>,
    ) -> Result<(), Problem> {
        let has_done =
            |wanted: fn(&Action) -> bool| world.actions().iter().any(|it| wanted(&it.action));
        let clocks_are_right = !has_done(
            |it| matches!(it, Action::Jump { by: ..=-1 | 1.., .. } | Action::Drift { ppm: ..=-1 | 1.., .. }),
        );
        let disks_are_intact = !world.has_lost_disk && !has_done(Action::damages_table);
        // One replica of `causal` is enough for a write, or for a scan that is not complete.
        let sees_all = self.keyspace != Keyspace::Causal
            || scan.coverage == Coverage::Complete && disks_are_intact;
        let are_equal = disks_are_intact && equal_since.is_some_and(|since| since <= scan.began);
        for Write { keys, called, ttl, put, delete } in &self.writes {
            let found = keys.iter().filter(|key| scan.found.contains(*key)).count();
            let is_alive = ttl.is_none_or(|ttl| clocks_are_right && world.now() < *called + ttl);
            let has_expired = ttl.is_some_and(|ttl| {
                clocks_are_right
                    && matches!(put, Status::Acknowledged(at) if *at + ttl < scan.began)
            });
            let (guarantee, problem) = match found {
                0 if sees_all
                    && put.was_acknowledged_by(scan.began)
                    && *delete == Status::Failed
                    && is_alive =>
                {
                    (Guarantee::NoLostWrite, "misses")
                }
                0 => continue,
                _ if *put == Status::Failed => {
                    (Guarantee::FailedWritesHaveNoEffect, "lists the failed write of")
                }
                _ if sees_all && delete.was_acknowledged_by(scan.began) => {
                    (Guarantee::NoResurrection, "lists the deleted")
                }
                _ if has_expired => (Guarantee::TimeToLive, "lists the expired"),
                _ if found < keys.len()
                    && (put.was_acknowledged_by(scan.began)
                        || are_equal && Some(*called) < equal_since) =>
                {
                    (Guarantee::NoLostWrite, "lists only some of")
                }
                _ => continue,
            };
            let Scan { began, coverage, .. } = scan;
            return Err((
                guarantee,
                format!(
                    "a scan of {:?} ({coverage:?}) from {} µs on {problem} {keys:?}",
                    self.keyspace, began.0
                ),
            ));
        }
        Ok(())
    }
}

impl Status {
    fn was_acknowledged_by(self, time: Mono) -> bool {
        matches!(self, Self::Acknowledged(at) if at <= time)
    }
}
