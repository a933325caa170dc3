//! Reads a whole range of keys from one shard of `strong`.
//!
//! The node returns a range in [*parts*](Parts), so that no single step takes long. All parts are read at one
//! *revision*, that is, from the same state of the shard. This module collects them, and solves two problems of etcd's
//! API on the way:
//!
//! - A range can be too large to keep in memory, yet gRPC must state the size of an answer first. The records are then
//!   only measured, and *deferred*: the caller reads them again at the same revision while it sends them.
//! - A client can read a range in *pages*, one call for each, and every page must state how many keys remain. Counting
//!   them for each page would take quadratic time, so [`CountCache`] remembers the number for the next page.
//!
//! For example, a client reads 1,000 keys in pages of 100. The first page counts all 1,000, and leaves the number 900
//! for the range after its last key. The second page asks for that range at the same revision, and need not count.

use std::collections::VecDeque;
use std::sync::Mutex;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{Detail, Freshness, Listing, Range, Record};
use kv_core::model::time::Micros;

use super::{Parts, Strong};
use crate::server::limits::{Limits, with_copies};
use crate::server::mutex::lock;
use crate::service::Error;

/// How many counts are cached. With more paged reads under way, the oldest loses its count and must count again.
const COUNTS_MAX: usize = 256;

/// No count is cached for a range whose end key is longer than this. That is twice the usual limit of a key.
const END_BYTES_MAX: usize = 2 << 10;

/// [`Strong::begin_range`] keeps records up to about this fraction of the memory budget: 1/128.
const KEPT_BUDGET_DIVISOR: u64 = 128;

/// How many bytes of records are kept even while memory is short.
const KEPT_BYTES_MIN: u64 = 64 << 10;

/// A cache of how many keys follow each of the latest pages, newest first.
#[derive(Default)]
pub(crate) struct CountCache {
    latest: Mutex<VecDeque<RemainingKeys>>,
}

struct RemainingKeys {
    rest: RestOfRange,
    count: u64,
}

/// The range that follows a page. The request for the next page asks for exactly this, and so finds its count.
#[derive(PartialEq)]
struct RestOfRange {
    shard: ShardId,
    revision: Revision,
    keys: KeyRange,
}

/// Computes the size of a record in an answer, in bytes.
pub(crate) type Measure = fn((Bytes, Record)) -> u64;

/// What [`Strong::begin_range`] reads, and how.
#[derive(Clone, Copy)]
pub(crate) struct RangeRead<'a> {
    pub(crate) shard: ShardId,
    pub(crate) range: &'a Range,
    pub(crate) freshness: Freshness,
    pub(crate) timeout: Option<Micros>,
}

/// The result of [`Strong::begin_range`].
pub(crate) struct BegunRange {
    /// The count and the records of the whole range. The records are missing if `deferred` is set.
    pub(crate) listing: Listing,
    /// The revision of the shard when the read began.
    pub(crate) current: Revision,
    pub(crate) deferred: Option<Box<DeferredRecords>>,
}

/// Records that have been measured, but not kept.
pub(crate) struct DeferredRecords {
    /// Reads the records again.
    pub(crate) parts: Parts,
    /// The measured size of all records.
    pub(crate) bytes: u64,
    /// The number of measured records, and the key of the last one. `CountCache` needs both for the next page.
    records: u64,
    last_key: Bytes,
}

impl Strong<'_> {
    /// Returns the records of a range, and the current revision of the shard when the read began.
    pub(crate) async fn range(
        self,
        shard: ShardId,
        range: &Range,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<(Listing, Revision), Error> {
        let no_measure = None;
        let begun =
            self.begin_range(RangeRead { shard, range, freshness, timeout }, no_measure).await?;
        Ok((begun.listing, begun.current))
    }

    /// Like [`Self::range`], but for ranges of any size. If there is a `measure`, and the records are wanted in the
    /// order of their keys, then records that take too much memory are dropped, and [`BegunRange::deferred`] reads them
    /// again.
    pub(crate) async fn begin_range(
        self,
        read: RangeRead<'_>,
        measure: Option<Measure>,
    ) -> Result<BegunRange, Error> {
        let collect = || self.collect_parts(read, measure);
        let is_single_part = read.range.keys.only_key().is_some();
        if is_single_part {
            return collect().await;
        }
        self.service.handle.in_steps(collect).await
    }

    /// Reads all parts of a range once.
    async fn collect_parts(
        self,
        read: RangeRead<'_>,
        measure: Option<Measure>,
    ) -> Result<BegunRange, Error> {
        let RangeRead { shard, range, freshness, timeout } = read;
        let parts_of = |range| Parts::new(shard, range, freshness, timeout);
        let counts = &self.service.shared.counts;
        let reservation = self.service.reservation();
        let reserved_before = reservation.bytes();
        // A range in another order must be kept whole, so that it can be sorted.
        let measure = if range.is_in_key_order() { measure } else { None };

        // The shard need not count the keys if the previous page has left their number.
        let known_count = range.revision.and_then(|revision| {
            counts.get(&RestOfRange { shard, revision, keys: range.keys.clone() })
        });
        let first = Range { counts: range.counts && known_count.is_none(), ..range.clone() };
        let mut parts = parts_of(first);

        let mut collected = Listing::default();
        let mut revision_at_start = None;
        let mut deferred: Option<Box<DeferredRecords>> = None;
        while let Some((listing, revision)) =
            parts.next(self).await.map_err(|error| with_size_of_earlier_parts(error, &collected))?
        {
            let began_at = *revision_at_start.get_or_insert(revision);
            let records_before_drop = collected.records.len() + listing.records.len();
            collected.append(range, listing);

            // Once the records take too much memory, they are only measured. If the last part has arrived, all records
            // are in memory already, so they are kept.
            if let Some(measure) = measure {
                let must_defer = deferred.is_none()
                    && !parts.have_ended()
                    && kept_bytes_max(reservation.limits()) < collected.bytes();
                if must_defer {
                    let revision = range.revision.or(Some(began_at));
                    let whole_range = Range { revision, counts: false, ..range.clone() };
                    deferred = Some(DeferredRecords::new(parts_of(whole_range)));
                }
                if let Some(deferred) = &mut deferred {
                    deferred.measure_and_drop(std::mem::take(&mut collected.records), measure);
                }
            }

            // Release the memory of records that were only measured, or that `append` has dropped as beyond the limit.
            if collected.records.len() < records_before_drop {
                reservation.resize(reserved_before + with_copies(collected.bytes()));
            }

            // An answer with several records grows with the stored data. Operators are warned before it gets too large.
            if collected.records.len() > 1 {
                reservation.warn_if_answer_is_near_limit();
            }
        }

        let begun = BegunRange {
            listing: Listing {
                count: known_count.unwrap_or(collected.count),
                ..collected.finished(range)
            },
            // A range always has at least one part, so the default is never used.
            current: revision_at_start.unwrap_or_default(),
            deferred: deferred.filter(|deferred| deferred.records > 0),
        };
        counts.add_rest(shard, range, &begun);
        Ok(begun)
    }

    /// The revision of a shard. Any caller may know it, so the read uses the node's rights instead of the caller's.
    pub(crate) async fn revision(
        self,
        shard: ShardId,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Revision, Error> {
        // Every read returns the revision. The empty key never exists, so counting it costs next to nothing.
        let nothing = Range { detail: Detail::Count, ..Range::of(KeyRange::of_key(&[])) };
        let (_, revision) =
            self.service.as_node().strong().range(shard, &nothing, freshness, timeout).await?;
        Ok(revision)
    }
}

impl DeferredRecords {
    fn new(parts: Parts) -> Box<Self> {
        Box::new(Self { parts, bytes: 0, records: 0, last_key: Bytes::new() })
    }

    fn measure_and_drop(&mut self, records: Vec<(Bytes, Record)>, measure: Measure) {
        if let Some((key, _)) = records.last() {
            self.last_key = key.clone();
        }
        self.records += records.len() as u64;
        self.bytes += records.into_iter().map(measure).sum::<u64>();
    }
}

/// How many bytes of records a range may keep now. The limit is low while memory is short, so that ranges which can
/// be deferred leave it to the others.
fn kept_bytes_max(limits: &Limits) -> u64 {
    if limits.is_short_of_memory() {
        KEPT_BYTES_MIN
    } else {
        limits.budget.bytes() / KEPT_BUDGET_DIVISOR
    }
}

/// If a part was too large, adds the size of the `earlier` parts, so that the error states the size of all of them.
fn with_size_of_earlier_parts(error: Error, earlier: &Listing) -> Error {
    match error {
        Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge { bytes })) => {
            let bytes = u32::try_from(earlier.bytes() + u64::from(bytes)).unwrap_or(u32::MAX);
            Unavailable::ReplyTooLarge { bytes }.into()
        }
        error => error,
    }
}

impl CountCache {
    /// Caches how many keys follow a range, if it is a page: a counted read in key order that has stopped at its limit,
    /// and does not filter by revisions.
    fn add_rest(&self, shard: ShardId, range: &Range, begun: &BegunRange) {
        let BegunRange { listing, current, deferred } = begun;
        let is_page = listing.more
            && range.counts
            && range.is_in_key_order()
            && range.written == Range::ALWAYS
            && range.created == Range::ALWAYS;
        if !is_page {
            return;
        }

        let (last_key, records) = match (deferred, listing.records.last()) {
            (Some(deferred), _) => (&deferred.last_key, deferred.records),
            (None, Some((key, _))) => (key, listing.records.len() as u64),
            (None, None) => return,
        };
        let revision = range.revision.unwrap_or(*current);
        let rest = RestOfRange { shard, revision, keys: range.keys.after(last_key) };
        self.add(rest, listing.count - records);
    }

    fn get(&self, rest: &RestOfRange) -> Option<u64> {
        lock(&self.latest).iter().find(|entry| entry.rest == *rest).map(|entry| entry.count)
    }

    fn add(&self, mut rest: RestOfRange, count: u64) {
        if let Some(end) = &mut rest.keys.to {
            if END_BYTES_MAX < end.len() {
                return;
            }
            // `end` is a slice of the request's buffer. Without a copy, the cache would keep that whole buffer alive.
            *end = Bytes::copy_from_slice(end);
        }

        let mut latest = lock(&self.latest);
        latest.truncate(COUNTS_MAX - 1);
        latest.push_front(RemainingKeys { rest, count });
    }
}
