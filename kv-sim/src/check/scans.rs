//! Checks the scans of `eventual` and `causal` against the writes of the same run.
//!
//! One simulated client writes each key only once, and later deletes some keys. Another scans those keys again and
//! again. The history has each of their requests as an *exchange*. This check puts the pages of each scan together.
//!
//! A scan must list every key whose write was acknowledged before the scan began, unless the key may have been deleted
//! or have expired. It must list no key whose delete was acknowledged by then, or whose write has failed. Each page
//! must advance. Once all copies are equal, a scan finds all keys of a batch or none.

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
use crate::clients::mixed::scans::{PageKeys, page};
use crate::clients::mixed::unique_keys::PREFIX;
use crate::testbed::action::Action;

/// A put of one key or a batch of several, with the delete that may have followed.
pub(crate) struct WrittenKeys<'a> {
    pub(crate) keys: Vec<&'a Bytes>,
    pub(super) put: &'a Exchange,
    ttl: Option<Micros>,
    /// The delete that has or may have taken effect, if there is one.
    delete: Option<&'a Exchange>,
}

/// What a request changes.
enum Change<'a> {
    Put { keys: Vec<&'a Bytes>, ttl: Option<Micros> },
    Delete(&'a Bytes),
}

/// The writes of the mixed clients in a keyspace, latest first.
pub(crate) fn writes(history: &History, keyspace: Keyspace) -> Vec<WrittenKeys<'_>> {
    let mut writes = Vec::new();
    let mut deletes: BTreeMap<&Bytes, &Exchange> = BTreeMap::new();

    // The loop goes backwards, so that a delete is known before its put.
    for exchange in history.exchanges().iter().rev() {
        match change_of(&exchange.request, keyspace) {
            Some(Change::Put { keys, ttl }) => {
                // Only single keys are deleted, so the first key is enough to find the delete.
                let delete = deletes.remove(&keys[0]);
                writes.push(WrittenKeys { keys, put: exchange, ttl, delete });
            }
            Some(Change::Delete(key)) if !exchange.has_failed() => {
                deletes.insert(key, exchange);
            }
            _ => {}
        }
    }
    writes
}

/// `None` unless the request writes to this keyspace.
fn change_of(request: &Request, keyspace: Keyspace) -> Option<Change<'_>> {
    match (request, keyspace) {
        (Request::Eventual(request), Keyspace::Eventual) => match request {
            EventualRequest::Put { key, options, .. } => {
                Some(Change::Put { keys: [key].into(), ttl: options.ttl })
            }
            EventualRequest::Delete { key, .. } => Some(Change::Delete(key)),
            EventualRequest::Batch { writes, .. } => {
                let keys = writes.iter().map(|write| &write.key).collect();
                Some(Change::Put { keys, ttl: None })
            }
            _ => None,
        },
        (
            Request::Causal { request: CausalRequest::Key { key, access, .. }, .. },
            Keyspace::Causal,
        ) => match access {
            Access::Put(_) => Some(Change::Put { keys: [key].into(), ttl: None }),
            Access::Delete => Some(Change::Delete(key)),
            Access::Get => None,
        },
        _ => None,
    }
}

/// A scan, as far as its pages have been read.
struct Scan<'a> {
    keyspace: Keyspace,
    /// Which replicas the scan must hear from. A `Complete` one needs all that may hold an acknowledged write.
    coverage: Coverage,
    began: Mono,
    /// Where the next page begins.
    next: Cursor,
    /// The keys in the pages so far.
    found: BTreeSet<&'a Bytes>,
}

/// Puts the pages of each scan together, and checks the scan at its last page.
pub(super) fn check(run: &Evidence<'_>, keyspace: Keyspace) -> Option<Violation> {
    let writes = writes(run.history, keyspace);

    // Each keyspace has one scanning client, so its scans follow each other.
    let mut current = None;
    for exchange in run.history.exchanges() {
        let Some(coverage) = coverage_of(&exchange.request, keyspace) else { continue };
        let scan = current.get_or_insert_with(|| Scan {
            keyspace,
            coverage,
            began: exchange.called,
            next: Cursor::default(),
            found: BTreeSet::new(),
        });

        // After a failure, the client asks for the same page again.
        let Some(PageKeys { keys, next }) = page(&exchange.outcome) else { continue };
        let distinct_if_all_new = scan.found.len() + keys.len();
        scan.found.extend(keys);
        let repeats_key = scan.found.len() < distinct_if_all_new;
        let is_stuck = next.as_ref() == Some(&scan.next);
        if is_stuck || repeats_key {
            let why = format!("a scan of {keyspace:?} does not advance from {:?}", scan.next);
            return run.violation(Guarantee::AnswersInTime, why);
        }

        if let Some(next) = next {
            if keyspace == Keyspace::Eventual && !next.key.starts_with(PREFIX.as_bytes()) {
                let why =
                    format!("a page ends with {:?}, after which the API refuses to scan", next.key);
                return run.violation(Guarantee::AnswersInTime, why);
            }
            scan.next = next;
            continue;
        }

        // This was the last page. The next request begins a new scan.
        if let Some(violation) = scan.compare_with_writes(run, &writes, exchange.ended) {
            return Some(violation);
        }
        current = None;
    }
    None
}

/// `None` unless the request scans this keyspace.
fn coverage_of(request: &Request, keyspace: Keyspace) -> Option<Coverage> {
    match (request, keyspace) {
        (Request::Eventual(EventualRequest::Scan(scan)), Keyspace::Eventual) => Some(scan.coverage),
        (Request::Causal { request: CausalRequest::Scan(scan), .. }, Keyspace::Causal) => {
            Some(scan.coverage)
        }
        _ => None,
    }
}

impl Scan<'_> {
    /// Checks the keys of a scan whose last page has arrived at the time `ended`.
    fn compare_with_writes(
        &self,
        run: &Evidence<'_>,
        writes: &[WrittenKeys<'_>],
        ended: Mono,
    ) -> Option<Violation> {
        let Self { keyspace, coverage, began, .. } = *self;
        let clocks_are_right = !actions_until(run, ended).any(falsifies_clock);
        let are_disks_intact = !run.history.has_lost_disk_by(ended)
            && !actions_until(run, ended).any(Action::damages_table);
        // From `healthy_since` on, the cluster has recovered from its faults.
        let copies_are_equal = are_disks_intact && run.healthy_since <= began;

        // Whether the scan must see every acknowledged write. In `causal`, a write is acknowledged by one replica, and
        // a usual scan may ask another. Only a complete scan must see it there, and only if no disk has lost data.
        let must_see_all =
            keyspace != Keyspace::Causal || (coverage == Coverage::Complete && are_disks_intact);

        for WrittenKeys { keys, put, ttl, delete } in writes {
            let report = |guarantee, problem| {
                let scan = format!("a scan of {keyspace:?} ({coverage:?}) from {} µs on", began.0);
                run.violation(guarantee, format!("{scan} {problem} {keys:?}"))
            };
            let found = keys.iter().filter(|key| self.found.contains(*key)).count();
            let was_written = put.has_succeeded_by(began);

            if found == 0 {
                // A key may be missing once its delete was called, or its time to live may be over. The node starts
                // that time somewhere between the call of the put and its answer. So the key certainly lives until
                // `put.called + ttl`, and has certainly expired after `put.ended + ttl`.
                let is_undeleted = delete.is_none_or(|delete| ended < delete.called);
                let is_unexpired =
                    ttl.is_none_or(|ttl| clocks_are_right && ended < put.called + ttl);
                if must_see_all && was_written && is_undeleted && is_unexpired {
                    return report(Guarantee::NoLostWrite, "misses");
                }
                continue;
            }

            if put.has_failed() {
                return report(Guarantee::FailedWritesHaveNoEffect, "lists the failed write of");
            }
            if must_see_all && delete.is_some_and(|delete| delete.has_succeeded_by(began)) {
                return report(Guarantee::NoResurrection, "lists the deleted");
            }
            if clocks_are_right && was_written && ttl.is_some_and(|ttl| put.ended + ttl < began) {
                return report(Guarantee::TimeToLive, "lists the expired");
            }

            // Only a batch has several keys. A scan must find all or none of them in two cases: the batch was
            // acknowledged before the scan began, or the cluster has made its copies equal since the batch was sent.
            // Otherwise, the batch may have reached only some of the replicas that the scan has asked.
            let must_be_whole = was_written || (copies_are_equal && put.called < run.healthy_since);
            if must_be_whole && found < keys.len() {
                return report(Guarantee::NoLostWrite, "lists only some of");
            }
        }
        None
    }
}

fn actions_until<'a>(run: &Evidence<'a>, end: Mono) -> impl Iterator<Item = &'a Action> {
    run.testbed.actions().iter().filter(move |timed| timed.at <= end).map(|timed| &timed.action)
}

fn falsifies_clock(action: &Action) -> bool {
    match action {
        Action::Jump { by, .. } => *by != 0,
        Action::Drift { ppm, .. } => *ppm != 0,
        _ => false,
    }
}
