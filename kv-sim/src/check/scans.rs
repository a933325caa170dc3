//! Checks the scans of `eventual` and `causal`, in which the mixed clients write each key once.
//!
//! A scan must list every key whose write was acknowledged before it began, and none whose delete was. It must always
//! advance, and once all copies are equal, it finds all keys of a batch or none.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::format;
use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::request::causal::{Access, CausalRequest, Cursor};
use kv_core::model::request::eventual::EventualRequest;
use kv_core::model::request::{Coverage, Request};
use kv_core::model::time::{Micros, Mono};

use crate::check::Evidence;
use crate::check::consistency::{Guarantee, Violation};
use crate::clients::history::{Exchange, History};
use crate::clients::mixed::scans::page;
use crate::testbed::action::Action;

/// A put of one key, or a batch of several.
pub(crate) struct Write<'a> {
    pub(crate) keys: Vec<&'a Bytes>,
    pub(super) put: &'a Exchange,
    ttl: Option<Micros>,
    /// The delete that has not failed, if there is one.
    delete: Option<&'a Exchange>,
}

/// The writes of the mixed clients in a keyspace.
pub(crate) fn writes(history: &History, keyspace: Keyspace) -> Vec<Write<'_>> {
    let (mut writes, mut deletes) = (Vec::new(), BTreeMap::new());
    // Backwards, so that a delete is known before its put.
    for exchange in history.exchanges().iter().rev().map(|it| &**it) {
        let (keys, is_put, ttl) = match (&exchange.request, keyspace) {
            (Request::Eventual(request), Keyspace::Eventual) => match request {
                EventualRequest::Put { key, options, .. } => (Vec::from([key]), true, options.ttl),
                EventualRequest::Delete { key, .. } => ([key].into(), false, None),
                EventualRequest::Batch { writes, .. } => {
                    (writes.iter().map(|it| &it.key).collect(), true, None)
                }
                _ => continue,
            },
            (Request::Causal { request, .. }, Keyspace::Causal) => match request {
                CausalRequest::Key { key, access: Access::Put(_), .. } => {
                    ([key].into(), true, None)
                }
                CausalRequest::Key { key, access: Access::Delete, .. } => {
                    ([key].into(), false, None)
                }
                _ => continue,
            },
            _ => continue,
        };
        if is_put {
            writes.push(Write { delete: deletes.remove(&keys[0]), keys, put: exchange, ttl });
        } else if !exchange.has_failed() {
            deletes.insert(keys[0], exchange);
        }
    }
    writes
}

struct Scan<'a> {
    keyspace: Keyspace,
    coverage: Coverage,
    began: Mono,
    next: Cursor,
    found: BTreeSet<&'a Bytes>,
}

pub(super) fn check(run: &Evidence<'_>, keyspace: Keyspace) -> Option<Violation> {
    let (writes, mut current) = (writes(run.history, keyspace), None);
    run.history.exchanges().iter().find_map(|exchange| {
        let coverage = match (&exchange.request, keyspace) {
            (Request::Eventual(EventualRequest::Scan(scan)), Keyspace::Eventual) => scan.coverage,
            (Request::Causal { request: CausalRequest::Scan(scan), .. }, Keyspace::Causal) => {
                scan.coverage
            }
            _ => return None,
        };
        let (began, next, found) = (exchange.called, Cursor::default(), BTreeSet::new());
        let scan = current.get_or_insert(Scan { keyspace, coverage, began, next, found });
        let (keys, next) = page(&exchange.outcome)?;
        if next.as_ref() == Some(&scan.next) || !keys.into_iter().all(|it| scan.found.insert(it)) {
            let why = format!("a scan of {keyspace:?} does not advance from {:?}", scan.next);
            return run.violation(Guarantee::AnswersInTime, why);
        }
        let Some(next) = next else { return current.take()?.check(run, &writes, exchange.ended) };
        scan.next = next;
        None
    })
}

impl Scan<'_> {
    fn check(self, run: &Evidence<'_>, writes: &[Write<'_>], ended: Mono) -> Option<Violation> {
        let Self { keyspace, coverage, began, .. } = self;
        let done = || run.world.actions().iter().filter(|it| it.at <= ended).map(|it| &it.action);
        let clocks_are_right = done().all(|action| match action {
            Action::Jump { by, .. } => *by == 0,
            Action::Drift { ppm, .. } => *ppm == 0,
            _ => true,
        });
        let is_intact = !run.history.has_lost_disk_by(ended) && !done().any(Action::damages_table);
        // One replica of `causal` is enough for a write, or for a scan that is not complete.
        let sees_all = keyspace != Keyspace::Causal || coverage == Coverage::Complete && is_intact;
        let are_equal = is_intact && run.healthy_since <= began;
        writes.iter().find_map(|Write { keys, put, ttl, delete }| {
            let found = keys.iter().filter(|key| self.found.contains(*key)).count();
            let is_alive = delete.is_none_or(|it| ended < it.called)
                && ttl.is_none_or(|ttl| clocks_are_right && ended < put.called + ttl);
            let is_written = put.has_succeeded_by(began);
            let is_whole = is_written || are_equal && put.called < run.healthy_since;
            let has_expired = is_written && ttl.is_some_and(|ttl| put.ended + ttl < began);
            let is_deleted = delete.is_some_and(|it| it.has_succeeded_by(began));
            let (guarantee, problem) = match found {
                0 if sees_all && is_written && is_alive => (Guarantee::NoLostWrite, "misses"),
                0 => return None,
                _ if put.has_failed() => {
                    (Guarantee::FailedWritesHaveNoEffect, "lists the failed write of")
                }
                _ if sees_all && is_deleted => (Guarantee::NoResurrection, "lists the deleted"),
                _ if clocks_are_right && has_expired => {
                    (Guarantee::TimeToLive, "lists the expired")
                }
                _ if is_whole && found < keys.len() => {
                    (Guarantee::NoLostWrite, "lists only some of")
                }
                _ => return None,
            };
            let scan = format!("a scan of {keyspace:?} ({coverage:?}) from {} µs on", began.0);
            run.violation(guarantee, format!("{scan} {problem} {keys:?}"))
        })
    }
}
