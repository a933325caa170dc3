//! Scans of `eventual` and `causal`, page by page, and the mixed clients that make one after the other.

use alloc::vec::Vec;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::causality::{CausalContext, PARTITIONS};
use kv_core::model::request::causal::{CausalReply, CausalRequest, CausalScan, Cursor};
use kv_core::model::request::eventual::{EventualReply, EventualRequest, ScanRequest};
use kv_core::model::request::{Coverage, Reply, Request};
use kv_core::primitives::rng::Rng;

use super::one_of;
use super::unique_keys::PREFIX;
use crate::clients::client::{Client, Question, Situation};
use crate::clients::requests::Outcome;

/// The request for the page of a scan that begins at `start`. `eventual` uses only the key of a cursor.
pub(crate) fn page_request(keyspace: Keyspace, start: Cursor, scan: ScanRequest) -> Request {
    if keyspace == Keyspace::Causal {
        let ScanRequest { prefix, limit, coverage, .. } = scan;
        let scan = CausalScan { prefix, start, limit, values: false, coverage };
        return Request::Causal { request: CausalRequest::Scan(scan), timeout: None };
    }
    let after = Some(start.key).filter(|key| !key.is_empty());
    EventualRequest::Scan(ScanRequest { after, ..scan }).into()
}

/// If the outcome is a page: its keys, and where the scan continues.
pub(crate) fn page(outcome: &Outcome) -> Option<(Vec<&Bytes>, Option<Cursor>)> {
    match outcome {
        Ok(Reply::Eventual(EventualReply::Page { records, next })) => Some((
            records.iter().map(|it| &it.key).collect(),
            next.clone().map(|key| Cursor { partition: 0, key }),
        )),
        Ok(Reply::Causal(CausalReply::Page(page))) => Some((
            page.records.iter().map(|(key, _)| key).collect(),
            Some(page.next.clone()).filter(|it| it.partition < PARTITIONS),
        )),
        _ => None,
    }
}

/// After a failure, it continues its scan on another node.
#[derive(Clone, Debug)]
pub(super) struct Scanner {
    keyspace: Keyspace,
    scan: Option<(Coverage, Cursor)>,
}

impl Scanner {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace, scan: None }
    }
}

impl Client for Scanner {
    fn kinds(&self) -> &'static [&'static str] {
        if self.keyspace == Keyspace::Causal { &["causal: scan"] } else { &["eventual: scan"] }
    }

    fn next_request(&mut self, world: &Situation<'_>, rng: &mut Rng) -> Question {
        let begin = || (one_of(&[Coverage::Usual, Coverage::Complete], rng), Cursor::default());
        let (coverage, start) = self.scan.get_or_insert_with(begin).clone();
        let (prefix, limit) = (PREFIX.into(), rng.between(1, 40) as u32);
        let read_quorum = world.quorum().filter(|_| coverage == Coverage::Usual);
        let scan = ScanRequest { prefix, limit, coverage, read_quorum, ..ScanRequest::default() };
        Question::Other(self.kinds()[0], page_request(self.keyspace, start, scan))
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        if let Some((_, next)) = page(outcome) {
            self.scan = self.scan.take().map(|(coverage, _)| coverage).zip(next);
        }
    }
}

/// Scans the causal keys of the generated clients again and again, and always sends its latest context. It is the only
/// one, so the causal checker takes all such pages for the reads of one client.
#[derive(Clone, Debug, Default)]
pub(crate) struct CausalReader {
    start: Cursor,
    context: CausalContext,
}

impl CausalReader {
    pub(crate) const KIND: &str = "causal: scan with a context";
}

impl Client for CausalReader {
    fn kinds(&self) -> &'static [&'static str] {
        &[Self::KIND]
    }

    fn next_request(&mut self, _: &Situation<'_>, rng: &mut Rng) -> Question {
        let (prefix, start, limit) = ("k".into(), self.start.clone(), rng.between(1, 8) as u32);
        let scan = CausalScan { prefix, start, limit, values: true, coverage: Coverage::Usual };
        let request = CausalRequest::ScanAfter(scan, self.context.clone());
        Question::Other(Self::KIND, Request::Causal { request, timeout: None })
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        if let Ok(Reply::Causal(CausalReply::PageAfter(page, context))) = outcome {
            self.context = context.clone();
            self.start =
                Some(page.next.clone()).filter(|it| it.partition < PARTITIONS).unwrap_or_default();
        }
    }
}
