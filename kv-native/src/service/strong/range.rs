//! Collects the [parts](Parts) of a range. One that is too large for that is measured first, and then read again.

use std::collections::VecDeque;
use std::sync::Mutex;

use bytes::Bytes;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{RequestError, Unavailable};
use kv_core::model::id::{Revision, ShardId};
use kv_core::model::request::strong::{Detail, Freshness, Listing, Range, Record};
use kv_core::model::time::Micros;

use super::{Parts, Strong};
use crate::server::limits::with_copies;
use crate::server::mutex::lock;
use crate::service::Error;

/// How many paged reads may be under way before one has to count again.
const COUNTS_MAX: usize = 256;

/// No count is kept for a range with a longer end. That is twice the usual limit of a key.
const END_BYTES_MAX: usize = 2 << 10;

/// How many keys follow the latest pages. Each page states that number, and counting for each would take quadratic time.
#[derive(Default)]
pub(crate) struct Counts(Mutex<VecDeque<(Rest, u64)>>);

type Rest = (ShardId, Revision, KeyRange);

/// The memory budget divided by this is about how many bytes of records [`Strong::begin_range`] keeps.
const KEPT_SHARE: u64 = 128;

/// How many it keeps even while memory is short.
const KEPT_MIN: u64 = 64 << 10;

/// The size of a record in an answer, in bytes.
pub(crate) type Measure = fn((Bytes, Record)) -> u64;

/// The beginning of a range.
pub(crate) struct Begun {
    /// It describes the whole range, but has no records if they come `later`.
    pub(crate) listing: Listing,
    /// The revision of the shard when the read began.
    pub(crate) current: Revision,
    pub(crate) later: Option<Box<Later>>,
}

/// Records that have been measured, but not kept.
pub(crate) struct Later {
    pub(crate) parts: Parts,
    pub(crate) bytes: u64,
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
        let begun = self.begin_range(shard, range, (freshness, timeout), None).await?;
        Ok((begun.listing, begun.current))
    }

    /// Like [`Self::range`]. With a `measure`, a range in the order of its keys may have any size.
    pub(crate) async fn begin_range(
        self,
        shard: ShardId,
        range: &Range,
        (freshness, timeout): (Freshness, Option<Micros>),
        measure: Option<Measure>,
    ) -> Result<Begun, Error> {
        let (counts, reservation) = (&self.0.shared.counts, self.0.reservation());
        let known =
            range.revision.and_then(|revision| counts.get(&(shard, revision, range.keys.clone())));
        let first = Range { counts: range.counts && known.is_none(), ..range.clone() };
        let mut parts = Parts::new(shard, first, freshness, timeout);
        let (mut all, mut current, reserved) = (Listing::default(), None, reservation.bytes());
        let mut later: Option<Box<Later>> = None;
        let (limits, measure) = (reservation.limits(), measure.filter(|_| range.is_in_key_order()));
        while let Some((listing, revision)) =
            parts.next(self).await.map_err(|error| with_earlier(error, &all))?
        {
            let began_at = *current.get_or_insert(revision);
            let expected = all.records.len() + listing.records.len();
            all.append(range, listing);
            // Ranges that keep memory while they wait for more would all wait for each other.
            let kept_max = || {
                if limits.is_short_of_memory() {
                    KEPT_MIN
                } else {
                    limits.budget.bytes() / KEPT_SHARE
                }
            };
            if later.is_none()
                && measure.is_some()
                && !parts.have_ended()
                && kept_max() < all.bytes()
            {
                let revision = range.revision.or(Some(began_at));
                let again = Range { revision, counts: false, ..range.clone() };
                later = Some(Later::new(Parts::new(shard, again, freshness, timeout)));
            }
            if let Some((later, measure)) = later.as_mut().zip(measure) {
                later.add(std::mem::take(&mut all.records), measure);
            }
            if all.records.len() < expected {
                reservation.resize(reserved + with_copies(all.bytes()));
            }
            if 1 < all.records.len() {
                reservation.note_answer();
            }
        }
        let listing = Listing { count: known.unwrap_or(all.count), ..all.finished(range) };
        let (current, later) = (current.unwrap_or_default(), later.filter(|it| it.records > 0));
        let begun = Begun { listing, current, later };
        counts.add_rest(shard, range, &begun);
        Ok(begun)
    }

    /// The revision of a shard. Any caller may know it.
    pub(crate) async fn revision(
        self,
        shard: ShardId,
        freshness: Freshness,
        timeout: Option<Micros>,
    ) -> Result<Revision, Error> {
        let nothing = Range { detail: Detail::Count, ..Range::of(KeyRange::of_key(&[])) };
        Ok(self.0.as_node().strong().range(shard, &nothing, freshness, timeout).await?.1)
    }
}

impl Later {
    fn new(parts: Parts) -> Box<Self> {
        Box::new(Self { parts, bytes: 0, records: 0, last_key: Bytes::new() })
    }

    fn add(&mut self, records: Vec<(Bytes, Record)>, measure: Measure) {
        if let Some((key, _)) = records.last() {
            self.last_key = key.clone();
        }
        self.records += records.len() as u64;
        self.bytes += records.into_iter().map(measure).sum::<u64>();
    }
}

/// Adds the size of the earlier parts to the error for one that does not fit.
fn with_earlier(error: Error, earlier: &Listing) -> Error {
    match error {
        Error::Request(RequestError::Unavailable(Unavailable::ReplyTooLarge { bytes })) => {
            let bytes = u32::try_from(earlier.bytes() + u64::from(bytes)).unwrap_or(u32::MAX);
            Unavailable::ReplyTooLarge { bytes }.into()
        }
        error => error,
    }
}

impl Counts {
    /// Notes how many keys follow a range, if it is a page.
    fn add_rest(&self, shard: ShardId, range: &Range, Begun { listing, current, later }: &Begun) {
        let is_page = listing.more
            && range.counts
            && range.is_in_key_order()
            && [range.written, range.created] == [Range::ALWAYS; 2];
        let kept = listing.records.last().map(|(key, _)| (key, listing.records.len() as u64));
        let listed = later.as_ref().map(|it| (&it.last_key, it.records)).or(kept);
        let Some((last, records)) = listed.filter(|_| is_page) else { return };
        let rest = (shard, range.revision.unwrap_or(*current), range.keys.after(last));
        self.add(rest, listing.count - records);
    }

    fn get(&self, rest: &Rest) -> Option<u64> {
        lock(&self.0).iter().find(|(other, _)| other == rest).map(|(_, count)| *count)
    }

    fn add(&self, (shard, revision, keys): Rest, count: u64) {
        if keys.to.as_ref().is_some_and(|to| END_BYTES_MAX < to.len()) {
            return;
        }
        // The end of the range shares its memory with a whole request.
        let rest = (
            shard,
            revision,
            KeyRange { to: keys.to.as_deref().map(Bytes::copy_from_slice), ..keys },
        );
        let mut counts = lock(&self.0);
        counts.truncate(COUNTS_MAX - 1);
        counts.push_front((rest, count));
    }
}
