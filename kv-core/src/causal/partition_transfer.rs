//! Keeps track of the *copies* with which a causal replica fetches its partitions from another node, the *source*.
//!
//! A replica copies if it is too far behind for broadcasts, and after each change of the shards. It asks for one *page*
//! of writes at a time, and repeats the request until the page arrives. [`Copies`] is that side. [`SentPages`] keeps
//! the source from answering each repetition. `replica/exchange.rs` reads and stores the pages.
//!
//! After the last page, the replica has everything that the source had when it sent the first one. A copied write is
//! visible as soon as its page is stored, perhaps before the writes that it depends on. That is safe, because its
//! context names those writes, and makes the reader wait for them.
//!
//! After a change of the shards, each replica copies from *all* members. A member answers only once it knows of the
//! change, and so takes no more writes under the old shards. After the last copy, the replica therefore has every
//! earlier write that still exists. Any other was lost with a disk, and readers need not wait for it. A member that is
//! down delays only this conclusion: the replica serves once it has copied from those that it can reach.
//!
//! The replica *serves* a partition when it answers clients for its keys. A `Seen` is a summary of the writes that a
//! node has seen, and a `Span` is a range of partitions.
//!
//! A data folder that has gone back in time may hold a value that the others have since deleted, and whose tombstone
//! they have removed. So for the partitions that it does not serve yet, a replica asks for all writes. If a source has
//! seen a value but no longer lists its key, and may have removed a tombstone for it, the replica removes the value.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use super::timers::BUSY_TICK;
use super::{Env, send};
use crate::format::causal::State;
use crate::model::causality::{Seen, Span, partition_of};
use crate::model::id::{LogPosition, NodeId};
use crate::model::message::CorrelationId;
use crate::model::message::causal::{CausalMessage, Update};
use crate::model::request::causal::Cursor;
use crate::model::time::{Micros, Mono};

/// The pause before a request is repeated grows by one tick of the timer each time, up to this many.
const PAUSE_TICKS_MAX: u64 = 8;

/// By how many ticks the pauses grow each time a page arrives twice, which shows that the link is slow.
const EXTRA_TICKS_PER_DUPLICATE: u64 = 2;

/// The most ticks by which the pauses grow on a slow link.
const EXTRA_TICKS_MAX: u64 = 100;

/// The assumed speed of a link, in bytes per microsecond, which equals MB/s.
const USUAL_LINK_BYTES_PER_MICRO: u64 = 4;

/// The assumed speed of a link that is known to be full, in the same unit.
const FULL_LINK_BYTES_PER_MICRO: u64 = 1;

/// Some writes in the order of their keys, and where the next page begins.
pub(super) struct Page {
    pub(super) updates: Vec<Arc<Update>>,
    pub(super) next: Cursor,
}

/// Identifies a page that is copied from or to a peer.
#[derive(Clone, Copy, Debug)]
pub(super) struct PageId {
    pub(super) peer: NodeId,
    pub(super) correlation: CorrelationId,
}

/// The running copies of a replica, by source: which page each waits for, and when to ask for it again.
#[derive(Clone, Debug, Default)]
pub(super) struct Copies(BTreeMap<NodeId, RunningCopy>);

/// A copy from one member.
#[derive(Clone, Debug, Default)]
struct RunningCopy {
    /// The id under which the current page is asked for.
    correlation: CorrelationId,

    /// Where the current page begins.
    start: Cursor,

    /// The writes that the source had seen when it sent the first page. `None` until that page has been stored.
    seen_at_first_page: Option<Seen>,

    /// The partitions that this node served when the copy began. Of all others, the source sends every write.
    served: Span,

    /// How often the current page has been asked for, up to [`PAUSE_TICKS_MAX`].
    attempts: u64,

    /// By how many ticks the pauses are longer, because pages have arrived twice.
    extra_ticks: u64,

    /// When to ask for the current page again.
    ask_again_at: Mono,
}

impl Copies {
    /// Whether no copy is running.
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Whether a copy from this member is running.
    pub(super) fn is_running_from(&self, source: NodeId) -> bool {
        self.0.contains_key(&source)
    }

    /// The members from which a copy is running.
    pub(super) fn sources(&self) -> impl Iterator<Item = &NodeId> {
        self.0.keys()
    }

    /// Whether this replica is far behind a member: a copy from it has got its first page, and needs more.
    pub(super) fn is_far_behind(&self, source: NodeId) -> bool {
        self.0.get(&source).is_some_and(|copy| copy.seen_at_first_page.is_some())
    }

    /// Begins a copy from `source` with the page at `start`. The next `ask_for_pages` sends the request.
    pub(super) fn begin(
        &mut self,
        source: NodeId,
        correlation: CorrelationId,
        start: Cursor,
        served: Span,
    ) {
        self.0.insert(source, RunningCopy { correlation, start, served, ..RunningCopy::default() });
    }

    /// Moves a copy on to the page at `start`.
    pub(super) fn next_page(
        &mut self,
        source: NodeId,
        correlation: CorrelationId,
        start: Cursor,
        seen_at_first_page: Seen,
    ) {
        if let Some(copy) = self.0.get_mut(&source) {
            *copy = RunningCopy {
                correlation,
                start,
                seen_at_first_page: Some(seen_at_first_page),
                attempts: 0,
                // The new page is due at once.
                ask_again_at: Mono::default(),
                ..*copy
            };
        }
    }

    /// Where the current page of a copy begins, and the partitions that this node served when the copy began.
    pub(super) fn page_of(&self, source: NodeId) -> Option<(&Cursor, Span)> {
        self.0.get(&source).map(|copy| (&copy.start, copy.served))
    }

    /// Whether storing a write that one source has sent could bring back a value that another source has deleted.
    ///
    /// That other source has seen the write, and may have removed a tombstone for it. Its copy has already gone past
    /// the key, so no later page would remove the value again.
    pub(super) fn may_have_deleted(&self, Update { key, version }: &Update) -> bool {
        self.0.values().any(|copy| {
            copy.seen_at_first_page.as_ref().is_some_and(|seen| seen.may_have_deleted(key, version))
                && is_before(key, &copy.start)
        })
    }

    /// Asks each source for its current page, unless it was asked only a short time ago.
    pub(super) fn ask_for_pages(&mut self, env: &mut Env<'_>, state: &State) {
        for (source, copy) in &mut self.0 {
            if copy.ask_again_at <= env.now.mono && env.peers.reachable().contains(source) {
                copy.attempts = PAUSE_TICKS_MAX.min(copy.attempts + 1);
                let pause_ticks = copy.attempts + copy.extra_ticks;
                copy.ask_again_at = env.now.mono + Micros(BUSY_TICK.0 * pause_ticks);

                // The source leaves out the writes in `seen`. So name only those of the served partitions, and it sends
                // all writes of the others.
                let mut seen = Box::new(state.seen.clone());
                seen.keep_only(copy.served);
                let request = CausalMessage::Copy {
                    correlation: copy.correlation,
                    generation: state.generation,
                    start: copy.start.clone(),
                    seen,
                };
                // The request depends on nothing in the log, so it need not wait for a sync.
                send(env.out, *source, LogPosition::START, request);
            }
        }
    }

    /// Handles the arrival of a page, whose source has the writes `seen`. Returns what the source had at the first
    /// page, or `None` if this is not the page that the copy waits for.
    pub(super) fn on_page(
        &mut self,
        now: Mono,
        from: NodeId,
        correlation: CorrelationId,
        seen: Seen,
    ) -> Option<Seen> {
        let copy = self.0.get_mut(&from)?;
        if copy.correlation != correlation {
            // An earlier page has arrived twice, so its request was repeated too soon. The current page is queued
            // behind the duplicate, so wait longer before asking again.
            copy.extra_ticks = EXTRA_TICKS_MAX.min(copy.extra_ticks + EXTRA_TICKS_PER_DUPLICATE);
            copy.ask_again_at = now + Micros(BUSY_TICK.0 * (1 + copy.extra_ticks));
            return None;
        }

        // If no earlier page has been stored, this is the first one.
        Some(copy.seen_at_first_page.clone().unwrap_or(seen))
    }

    pub(super) fn end(&mut self, source: NodeId) {
        self.0.remove(&source);
    }
}

/// Whether a key comes before a position. Keys are ordered by partition first.
pub(super) fn is_before(key: &[u8], cursor: &Cursor) -> bool {
    (partition_of(key), key) < (cursor.partition, &cursor.key)
}

/// The last page that was sent to each replica.
///
/// A replica does not know how large the page is that it waits for, and soon asks again. If the source answered each
/// request, the same page would be queued on the link many times.
#[derive(Clone, Debug, Default)]
pub(super) struct SentPages(BTreeMap<NodeId, SentPage>);

#[derive(Clone, Copy, Debug)]
struct SentPage {
    correlation: CorrelationId,
    at: Mono,
    bytes: u64,
}

impl SentPages {
    pub(super) fn note(&mut self, at: Mono, page: PageId, bytes: u64) {
        self.0.insert(page.peer, SentPage { correlation: page.correlation, at, bytes });
    }

    /// Whether this page was sent so recently that it has probably not arrived yet.
    pub(super) fn is_under_way(&self, now: Mono, page: PageId, is_link_full: bool) -> bool {
        let Some(sent) = self.0.get(&page.peer) else { return false };
        let bytes_per_micro =
            if is_link_full { FULL_LINK_BYTES_PER_MICRO } else { USUAL_LINK_BYTES_PER_MICRO };
        sent.correlation == page.correlation && now < sent.at + Micros(sent.bytes / bytes_per_micro)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::causality::Span;
    use crate::model::id::Generation;

    #[test]
    fn a_large_page_is_not_repeated_at_once_but_the_next_one_follows() {
        let mut sent = SentPages::default();
        let peer = NodeId::default();
        sent.note(Mono(0), PageId { peer, correlation: 7 }, 8_000_000);
        let is_under_way = |second: u64, correlation, is_link_full| {
            sent.is_under_way(Mono(second * 1_000_000), PageId { peer, correlation }, is_link_full)
        };

        // The 8 MB take 2 seconds on a usual link, and 8 seconds on a full one.
        assert!(is_under_way(1, 7, false) && !is_under_way(2, 7, false));
        assert!(is_under_way(7, 7, true) && !is_under_way(8, 7, true));

        // The next page has another correlation id.
        assert!(!is_under_way(0, 8, true));
    }

    #[test]
    fn a_copy_claims_only_what_its_source_had_at_the_first_page() {
        let mut copies = Copies::default();
        let source = NodeId::default();
        let now = Mono::default();
        let first = Seen::default();
        let mut later = Seen::default();
        later.raise(Generation(2), Span::ALL);
        copies.begin(source, 7, Cursor::at(0), Span::ALL);
        copies.next_page(source, 8, Cursor::at(1), first.clone());
        assert_eq!(copies.on_page(now, source, 7, later.clone()), None);
        assert_eq!(copies.on_page(now, source, 8, later), Some(first));
    }
}
