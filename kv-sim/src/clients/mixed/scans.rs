//! The simulated clients that scan `eventual` and `causal` page by page, and begin again when a scan is complete.
//!
//! A [`Scanner`] lists keys that are each written only once, so a check knows which of them a scan must return. The
//! [`CausalReader`] scans values with a context, so that its pages take part in the check of causal consistency.
//!
//! The two keyspaces have different requests and replies for a scan. [`page_request`] and [`page`] give them one form,
//! in which a `Cursor` says where a page begins. The checks use them too.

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
use crate::clients::client::{ChosenRequest, Client, Situation};
use crate::clients::requests::Outcome;

// The kinds under which the history lists the requests of a `Scanner`.
const CAUSAL_SCAN: &str = "causal: scan";
const EVENTUAL_SCAN: &str = "eventual: scan";

/// The request for the page of a scan that begins at `start`.
///
/// `eventual` uses only the key of a cursor: the page begins after that key, or at the very start if the key is empty.
pub fn page_request(keyspace: Keyspace, start: Cursor, scan: ScanRequest) -> Request {
    if keyspace == Keyspace::Causal {
        let ScanRequest { prefix, limit, coverage, .. } = scan;
        let scan = CausalScan { prefix, start, limit, values: false, coverage };
        return Request::Causal { request: CausalRequest::Scan(scan), timeout: None };
    }

    let after = if start.key.is_empty() { None } else { Some(start.key) };
    EventualRequest::Scan(ScanRequest { after, ..scan }).into()
}

/// The keys in a page of a scan.
pub struct PageKeys<'a> {
    /// The keys, in the order of the answer.
    pub keys: Vec<&'a Bytes>,
    /// Where the scan continues; `None` after its last page.
    pub next: Option<Cursor>,
}

/// Reads the answer to [`page_request`]; `None` if it is not a page.
pub fn page(outcome: &Outcome) -> Option<PageKeys<'_>> {
    match outcome {
        Ok(Reply::Eventual(EventualReply::Page { records, next })) => Some(PageKeys {
            keys: records.iter().map(|record| &record.key).collect(),
            next: next.clone().map(|key| Cursor { partition: 0, key }),
        }),
        Ok(Reply::Causal(CausalReply::Page(page))) => Some(PageKeys {
            keys: page.records.iter().map(|(key, _)| key).collect(),
            next: continuation(&page.next),
        }),
        _ => None,
    }
}

/// Where a scan of `causal` continues. After its last page, the cursor is beyond all partitions.
fn continuation(next: &Cursor) -> Option<Cursor> {
    if next.partition < PARTITIONS { Some(next.clone()) } else { None }
}

/// A client that scans the keys of [`super::unique_keys`]. After a failure, it continues its scan on another node.
#[derive(Clone, Debug)]
pub(super) struct Scanner {
    keyspace: Keyspace,
    scan: Option<OpenScan>,
}

/// A scan that has more pages to fetch.
#[derive(Clone, Debug)]
struct OpenScan {
    /// Which replicas must answer: as many as for a read, or all that may hold an acknowledged write.
    coverage: Coverage,
    /// Where the next page begins.
    start: Cursor,
}

impl Scanner {
    pub(super) fn new(keyspace: Keyspace) -> Self {
        Self { keyspace, scan: None }
    }
}

impl Client for Scanner {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        if self.keyspace == Keyspace::Causal { &[CAUSAL_SCAN] } else { &[EVENTUAL_SCAN] }
    }

    fn next_request(&mut self, situation: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        // Continue the open scan, or begin a new one.
        let open = self.scan.get_or_insert_with(|| OpenScan {
            coverage: one_of(&[Coverage::Usual, Coverage::Complete], rng),
            start: Cursor::default(),
        });
        let OpenScan { coverage, start } = open.clone();

        let scan = ScanRequest {
            prefix: PREFIX.into(),
            limit: rng.between(1, 40) as u32,
            coverage,
            // A complete scan asks all replicas that matter, so a quorum applies only to a usual one.
            read_quorum: if coverage == Coverage::Usual { situation.quorum() } else { None },
            ..ScanRequest::default()
        };
        let kind = if self.keyspace == Keyspace::Causal { CAUSAL_SCAN } else { EVENTUAL_SCAN };
        ChosenRequest::Other(kind, page_request(self.keyspace, start, scan))
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        // After a failure, the client asks for the same page again.
        let Some(page) = page(outcome) else { return };
        match (&mut self.scan, page.next) {
            (Some(scan), Some(next)) => scan.start = next,
            // That was the last page. The next request begins a new scan.
            _ => self.scan = None,
        }
    }
}

/// A client that scans the keys `k1`, `k2`, …, which other clients keep writing, and always sends its latest context.
/// A run has only one such client, so the causal checker can treat all these pages as the reads of one client.
#[derive(Clone, Debug, Default)]
pub(crate) struct CausalReader {
    start: Cursor,
    context: CausalContext,
}

impl CausalReader {
    pub(crate) const KIND: &str = "causal: scan with a context";
}

impl Client for CausalReader {
    fn exchange_kinds(&self) -> &'static [&'static str] {
        &[Self::KIND]
    }

    fn next_request(&mut self, _: &Situation<'_>, rng: &mut Rng) -> ChosenRequest {
        let scan = CausalScan {
            prefix: "k".into(),
            start: self.start.clone(),
            limit: rng.between(1, 8) as u32,
            values: true,
            coverage: Coverage::Usual,
        };
        let request = CausalRequest::ScanAfter(scan, self.context.clone());
        ChosenRequest::Other(Self::KIND, Request::Causal { request, timeout: None })
    }

    fn take_answer(&mut self, outcome: &Outcome) {
        if let Ok(Reply::Causal(CausalReply::PageAfter(page, context))) = outcome {
            self.context = context.clone();
            // After the last page, the next scan begins at the start.
            self.start = continuation(&page.next).unwrap_or_default();
        }
    }
}
