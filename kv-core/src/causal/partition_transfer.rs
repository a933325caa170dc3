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
//! they have removed. So for the partitions that it does not serve yet, a replica asks for all keys. If a source has
//! seen a value but no longer lists its key, and may have removed a tombstone for it, the replica removes the value.
//!
//! A replica that lacks whole partitions first copies from one of their holders alone. The other members then leave out
//! what it has got there.

use alloc::boxed::Box;
use alloc::collections::BTreeMap;
use alloc::sync::Arc;
use alloc::vec::Vec;

use bytes::Bytes;

use super::state::Claims;
use super::timers::BUSY_TICK;
use super::{Env, send};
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
    /// The keys of further writes in the same range, which the receiver has already.
    pub(super) omitted: Vec<Bytes>,
    pub(super) next: Cursor,
}

/// What a replica asks its source for.
pub(super) struct PageRequest {
    pub(super) start: Cursor,
    /// The writes that the page may leave out.
    pub(super) seen: Seen,
    /// If set, the page names the keys of the writes that it leaves out, except in these partitions.
    pub(super) keys_outside: Option<Span>,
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

    /// The partitions that this node served when the copy began. Of all others, the source lists every key.
    served: Span,

    /// How often the current page has been asked for, up to [`PAUSE_TICKS_MAX`].
    attempts: u64,

    /// By how many ticks the pauses are longer, because pages have arrived twice.
    extra_ticks: u64,

    /// When to ask for the current page again.
    ask_again_at: Mono,
}

impl RunningCopy {
    /// Whether the source has left many requests for the current page unanswered.
    fn is_silent(&self) -> bool {
        self.attempts == PAUSE_TICKS_MAX
    }

    /// The request for the current page.
    fn request(&self, claims: &Claims) -> CausalMessage {
        let Self { correlation, served, .. } = *self;
        let generation = claims.state().generation;
        let start = self.start.clone();
        let mut seen = Box::new(claims.state().seen.clone());

        let needs_keys = served != claims.span();
        if needs_keys {
            seen.keep_only(claims.span());
            return CausalMessage::CopyWithKeys { correlation, generation, start, seen, served };
        }

        // The source leaves out the writes in `seen`.
        seen.keep_only(served);
        CausalMessage::Copy { correlation, generation, start, seen }
    }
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

    /// Asks each source for its current page, unless it was asked only a short time ago, or must wait for another one.
    pub(super) fn ask_for_pages(&mut self, env: &mut Env<'_>, claims: &Claims) {
        let first = self.first_source(env, claims);
        for (source, copy) in &mut self.0 {
            // A silent source is still asked, because it is passed over only for as long as it does not answer.
            let must_wait = first.is_some_and(|first| first != *source) && !copy.is_silent();
            if copy.ask_again_at <= env.now.mono && env.peers.can_reach(*source) && !must_wait {
                copy.attempts = PAUSE_TICKS_MAX.min(copy.attempts + 1);
                let pause_ticks = copy.attempts + copy.extra_ticks;
                copy.ask_again_at = env.now.mono + Micros(BUSY_TICK.0 * pause_ticks);

                // The request depends on nothing in the log, so it need not wait for a sync.
                let request = copy.request(claims);
                send(env.out, *source, LogPosition::START, request);
            }
        }
    }

    /// The source to copy from alone for now: a member that holds partitions which this replica lacks as a whole. The
    /// one that has got furthest is preferred. `None` if there is none, so that all sources are asked.
    fn first_source(&self, env: &Env<'_>, claims: &Claims) -> Option<NodeId> {
        let sharding = &env.layout.causal;
        let holds_lacking_partitions = |source: NodeId| {
            let shared = sharding.settled_span(source).intersection(claims.span());
            shared != Span::default() && claims.state().seen.floor(shared) < sharding.settled
        };
        let candidates = self.0.iter().filter(|&(&source, copy)| {
            let can_answer = env.peers.can_reach(source) && !copy.is_silent();
            can_answer && holds_lacking_partitions(source) && !env.layout.is_refilling(source)
        });
        let progress =
            |copy: &RunningCopy| (copy.start.partition, copy.start.key.clone(), copy.attempts);
        candidates.max_by_key(|(_, copy)| progress(copy)).map(|(source, _)| *source)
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
