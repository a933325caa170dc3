//! Watches of the `eventual` keyspace, across all members.
//!
//! Each member has a *feed*, a list of the keys that have changed on it. The watch repeats three things:
//!
//! 1. It asks every member for the next *page* of its feed. [`Feeds`] keeps track of that.
//! 2. It reads the keys in those pages with ordinary gets, several at a time. If the node is busy or the values are
//!    large, it slows down its [`Pace`].
//! 3. It reports each key whose values differ from those in its last event, and then moves its position past the page.
//!
//! So an event shows what any client would read at that moment. Changes that follow each other closely may appear as
//! one event. An event may also be repeated, for example after the client has reconnected.
//!
//! Now and then, the watch reads the feeds to their ends in a *round*. It then sends the client a *sign of life*: an
//! `Event::Progress`, which says that nothing was missed.
//!
//! The watch does no I/O. `poll` hands the shell one `Step` at a time: send a request, cancel one, report an event, or
//! wait. Each request has a `Slot`, the name under which its answer comes back.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::format;
use alloc::string::{String, ToString};
use alloc::vec::Vec;

use bytes::Bytes;

use super::feeds::Feeds;
use super::signs_of_life::SignsOfLife;
use super::{Answer, End, Env, Event, NO_DELAY, RETRY_PAUSE, Slot, Step, Watcher};
use crate::model::error::{RequestError, Unavailable, Unknown};
use crate::model::id::{ClusterId, NodeId};
use crate::model::request::Reply;
use crate::model::request::eventual::watch::{ChangedKeys, Cursor};
use crate::model::request::eventual::{EventualReply, EventualRequest, QuorumOptions, Record};
use crate::model::ring::layout::Layout;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::primitives::hash;

/// How many keys are read at once.
const READS_AT_ONCE: usize = 16;

/// The longest pause before a key is read again from a busy node.
const PAUSE_MAX: Micros = Micros::from_millis(2_000);

/// The watch ends if the node has been too busy for its reads for this many request timeouts.
const BUSY_TIMEOUTS: u64 = 5;

/// For how many keys the last event is remembered. Each owner lists a change in its own feed, so the watch hears of it
/// several times. Remembering lets it tell the client only once.
const REMEMBERED_MAX: usize = 4_096;

/// The memory that a watch of `eventual` takes to remember its last events, at about 24 bytes for each key.
pub const REMEMBERED_BYTES: u64 = 24 * REMEMBERED_MAX as u64;

/// The state of one client's watch.
#[derive(Clone, Debug)]
pub struct EventualWatch {
    cluster: ClusterId,
    phase: Phase,
    feeds: Feeds,
    /// The answers of members whose keys are yet to be reported, oldest first.
    pages: VecDeque<Page>,
    /// The reads that are open, if any.
    reads: Option<OpenReads>,
    pace: Pace,
    /// Whether the last reads were for as many keys as the pace allows, so that more keys are probably waiting.
    has_backlog: bool,
    /// Maps the hash of a key to the hash of the writes in its last event.
    last_reported_writes: BTreeMap<u64, u64>,
    /// The steps that the shell has yet to take.
    steps: VecDeque<Step<Event<Record>>>,
}

#[derive(Clone, Debug)]
enum Phase {
    /// The watch waits for the first answer of each member.
    Opening {
        /// How many members have not answered yet.
        awaited: usize,
        /// The cursor after the answers so far.
        found: Cursor,
        /// Whether the watch begins at the present, and not at a position that the client has given.
        begins_now: bool,
    },
    /// The watch has begun, and reports changes.
    Following(SignsOfLife),
}

/// An answer from the feed of a member.
#[derive(Clone, Debug)]
struct Page {
    member: NodeId,
    changed: ChangedKeys,
}

/// Keys that are being read.
#[derive(Clone, Debug)]
struct OpenReads {
    records: Vec<Record>,
    /// How many of the reads have not been answered yet.
    awaited: usize,
    /// How many pages had arrived before the reads began. The keys that were read are removed only from those pages,
    /// because a later page may name a later change of the same key.
    pages_before: usize,
}

/// How keys are read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Pace {
    /// Up to [`READS_AT_ONCE`] keys are read at once.
    Together,
    /// Keys are read one at a time, until the oldest page is done.
    Singly,
    /// A single key is read after a pause, because the node has been busy since this time.
    Busy(Mono),
}

impl EventualWatch {
    /// Watches the keys with a prefix, from now on or after a [`Self::position`].
    ///
    /// # Errors
    ///
    /// [`End::InvalidPosition`] if `after` is malformed, and [`End::Missed`] if it is from another cluster.
    pub fn open(layout: &Layout, prefix: Bytes, after: Option<&str>) -> Result<Self, End> {
        let given = after.map(|text| parse_position(text, layout.cluster)).transpose()?;
        let begins_now = given.is_none();
        let found = given.unwrap_or_default();
        let feeds = Feeds::new(prefix, found.clone());

        let first_request = |&member| {
            let after = if begins_now { None } else { Some(found.position(member)) };
            feeds.request(member, after, NO_DELAY)
        };
        Ok(Self {
            steps: layout.members.keys().map(first_request).collect(),
            cluster: layout.cluster,
            phase: Phase::Opening { awaited: layout.members.len(), found, begins_now },
            feeds,
            pages: VecDeque::new(),
            reads: None,
            pace: Pace::Together,
            has_backlog: false,
            last_reported_writes: BTreeMap::new(),
        })
    }

    /// The position after the last event. A watch that starts from it, on any node, misses nothing.
    #[must_use]
    pub fn position(&self) -> String {
        format!("{}.{}", self.feeds.cursor().to_text(), self.cluster)
    }

    /// Queues the next steps, once all earlier ones have been taken. Returns when to plan again if no answer comes.
    fn plan_steps(&mut self, env: &Env<'_>) -> Result<Option<Mono>, End> {
        let Phase::Following(signs_of_life) = &mut self.phase else { return Ok(None) };

        // A watch is *out of touch*, and ends, if it has not heard from the members for too long. But a member is not
        // asked again while its page waits here, so that time must not count.
        if self.pace != Pace::Together {
            // The pace is slow because of large values, for which another node would need just as long. So the wait
            // is excused in any case.
            self.feeds.excuse_answered(env.now);
        } else if self.has_backlog {
            // Many keys are waiting. That excuses the wait only if this node is not much slower than the others.
            // Otherwise the watch should end, so that its client can continue at a faster node.
            self.feeds.note_backlog(env.now);
        }

        // Move past the pages whose keys were all reported, and end the round if it is complete. Neither happens while
        // reads are open. Reporting to a slow client would delay those reads, and an open read takes room in the node
        // that other requests need.
        if self.reads.is_none() {
            while let Some(page) = self.pages.pop_front_if(|page| page.changed.keys.is_empty()) {
                self.feeds.advance(env, page.member, page.changed)?;
                self.pace = Pace::Together;
            }

            if signs_of_life.is_in_round() && self.feeds.has_finished_round(env) {
                // A round that took too long says nothing about the present, and earns no sign of life.
                let may_give_sign = signs_of_life.end_round(env);
                if may_give_sign {
                    self.steps.push_back(Step::Report(Event::Progress));
                }
            }
        }

        if signs_of_life.is_round_due(env.now) {
            signs_of_life.begin_round(env.now);
            self.feeds.begin_round(env);
        }
        self.feeds.ask(env, &mut self.steps);
        let deadline = earliest(signs_of_life.next_deadline(), self.feeds.check_in_touch(env)?);

        if self.pages.is_empty() {
            self.has_backlog = false;
        } else if self.reads.is_none() {
            self.begin_reads(env.now);
        }
        Ok(deadline)
    }

    /// Begins to read the oldest changed keys.
    fn begin_reads(&mut self, now: Mono) {
        let (keys_max, pause) = match self.pace {
            Pace::Together => (READS_AT_ONCE, NO_DELAY),
            Pace::Singly => (1, NO_DELAY),
            // The pause grows, because each attempt loads a value only to learn its size.
            Pace::Busy(since) => (1, (now - since).clamp(RETRY_PAUSE, PAUSE_MAX)),
        };

        // Several members report the same key, but one read is enough.
        let mut records = Vec::<Record>::new();
        for key in self.pages.iter().flat_map(|page| &page.changed.keys) {
            if records.len() < keys_max && records.iter().all(|record| record.key != key) {
                let slot = Slot::Read(records.len() as u64);
                let options = QuorumOptions::default();
                let get = EventualRequest::Get { key: key.clone(), options };
                self.steps.push_back(Step::Ask(slot, Box::new(get.into()), pause));
                records.push(Record { key: key.clone(), ..Record::default() });
            }
        }

        self.has_backlog = records.len() == keys_max;
        self.reads =
            Some(OpenReads { awaited: records.len(), records, pages_before: self.pages.len() });
    }

    /// Stores the reply to a read, and reports the keys once all reads are answered.
    fn on_read(&mut self, number: usize, reply: Reply) -> Result<(), End> {
        let Reply::Eventual(EventualReply::Read { values, has_concurrent_delete, .. }) = reply
        else {
            return Err(End::UnexpectedReply);
        };
        let reads = self.reads.as_mut().ok_or(End::UnexpectedReply)?;
        let record = reads.records.get_mut(number).ok_or(End::UnexpectedReply)?;
        record.values = values;
        record.has_concurrent_delete = has_concurrent_delete;

        reads.awaited -= 1;
        if let Some(reads) = self.reads.take_if(|reads| reads.awaited == 0) {
            self.report_records(reads);
        }
        Ok(())
    }

    /// Removes the keys that were read from their pages, and reports each key whose values the client does not have
    /// yet.
    fn report_records(&mut self, OpenReads { records, pages_before, .. }: OpenReads) {
        for page in self.pages.iter_mut().take(pages_before) {
            page.changed.keys.retain(|key| records.iter().all(|record| record.key != key));
        }

        // The node is no longer busy, but the rest of the oldest page is still read one key at a time.
        if self.pace != Pace::Together {
            self.pace = Pace::Singly;
        }
        // Forgetting is harmless: it only lets some events be repeated.
        if self.last_reported_writes.len() > REMEMBERED_MAX {
            self.last_reported_writes.clear();
        }

        for record in records {
            // A *dot* is the unique id of a write, so the same dots mean the same values.
            let dots: Vec<_> = record.values.iter().map(|value| value.dot).collect();
            let writes = hash::of_value(&(dots, record.has_concurrent_delete));
            let last_sent = self.last_reported_writes.insert(hash::of(&record.key), writes);
            if last_sent != Some(writes) {
                self.steps.push_back(Step::Report(Event::Changed(record)));
                self.feeds.on_change_reported();
            }
        }
    }

    /// Cancels all open reads. They are repeated at a slower pace if that may help; otherwise, the watch ends.
    fn on_failed_read(&mut self, env: &Env<'_>, error: RequestError) -> Result<(), End> {
        let open_reads = self.reads.take().map_or(0, |reads| reads.records.len() as u64);
        self.steps.extend((0..open_reads).map(Slot::Read).map(Step::Cancel));

        let busy_time_max = Micros(env.settings.span(Setting::RequestTimeoutMs).0 * BUSY_TIMEOUTS);
        let since = if let Pace::Busy(since) = self.pace { since } else { env.now };
        self.pace = match error {
            RequestError::Busy if since + busy_time_max < env.now => return Err(End::Busy),
            // Keep the time at which the node first was busy, so that the pauses grow and the limit is reached.
            RequestError::Busy => Pace::Busy(since),
            // Together, the values were too large. One at a time, they may fit.
            RequestError::Unavailable(Unavailable::ReplyTooLarge { .. }) if open_reads > 1 => {
                Pace::Singly
            }
            error => return Err(error.into()),
        };
        Ok(())
    }

    /// Takes the answer from a member's feed. While the watch opens, answers only show where each feed is, or whether
    /// it has lost changes. Their keys are not reported, and a watch that continues asks for them again.
    fn on_page(&mut self, now: Mono, member: NodeId, page: ChangedKeys) {
        match &mut self.phase {
            Phase::Opening { found, begins_now: true, .. } => found.begin(member, page.upto),
            Phase::Opening { found, .. } => found.advance(member, &page),
            Phase::Following(signs_of_life) => {
                // The client needs the position after this page, which comes with the next sign of life.
                let has_missed_changes = page.gap;
                if has_missed_changes || !page.keys.is_empty() {
                    signs_of_life.hurry(now);
                }
                self.feeds.on_answer(member);
                self.pages.push_back(Page { member, changed: page });
            }
        }
    }

    /// Takes the failure of a request to a member's feed. The watch goes on if only that feed has a problem, because
    /// other owners report the same changes.
    fn on_failed_page(&mut self, member: NodeId, error: RequestError) -> Result<(), End> {
        let is_following = matches!(self.phase, Phase::Following(_));
        match error {
            RequestError::Unavailable(Unavailable::MemberUnreachable) => {}
            RequestError::Busy | RequestError::Unknown(Unknown::DiskStalled) if is_following => {}
            RequestError::Unknown(Unknown::DiskStalled) => return Err(End::OUT_OF_TOUCH),
            error => return Err(error.into()),
        }
        self.feeds.on_failure(member);
        Ok(())
    }
}

impl Watcher for EventualWatch {
    /// A change is a key with its new values, or with none if it was deleted.
    type Event = Event<Record>;

    const FOLLOWS_LAYOUT: bool = true;

    fn poll(&mut self, env: &Env<'_>) -> Result<Step<Self::Event>, End> {
        let deadline = if self.steps.is_empty() { self.plan_steps(env)? } else { None };
        Ok(self.steps.pop_front().unwrap_or(Step::Wait(deadline)))
    }

    fn on_answer(&mut self, env: &Env<'_>, slot: Slot, answer: Answer) -> Result<(), End> {
        match (slot, answer) {
            (Slot::Read(number), Ok(reply)) => self.on_read(number as usize, reply)?,
            (Slot::Read(_), Err(error)) => self.on_failed_read(env, error)?,
            (Slot::Changes(member), Ok(Reply::Eventual(EventualReply::Changed(page)))) => {
                self.on_page(env.now, NodeId(member), page);
            }
            (Slot::Changes(member), Err(error)) => self.on_failed_page(NodeId(member), error)?,
            _ => return Err(End::UnexpectedReply),
        }

        // The watch begins once every member has answered or failed.
        if let Phase::Opening { awaited, found, begins_now } = &mut self.phase {
            *awaited = awaited.saturating_sub(1);
            if *awaited == 0 {
                self.feeds.begin(env, found, *begins_now)?;
                self.phase = Phase::Following(SignsOfLife::new(env.now));
                self.steps.push_back(Step::Report(Event::Progress));
            }
        }
        Ok(())
    }
}

/// Parses a position, which consists of a cursor and the id of its cluster. The members of another cluster, such as a
/// restored one, cannot say what came after that position.
fn parse_position(position: &str, cluster: ClusterId) -> Result<Cursor, End> {
    let (cursor, cluster_of_position) = position.split_once('.').ok_or(End::InvalidPosition)?;
    let cursor = Cursor::from_text(cursor).ok_or(End::InvalidPosition)?;
    if cluster_of_position == cluster.to_string() { Ok(cursor) } else { Err(End::Missed) }
}
