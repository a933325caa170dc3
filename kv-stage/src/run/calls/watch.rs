//! Runs a watch, a stream of the changes under a prefix, for an application that calls a simulated node.
//!
//! The logic of a watch is in a *watcher* of the core, which does no I/O. When polled, the watcher returns a step: send
//! a request, cancel one, report a change, or wait. It names each open request by a `Slot`. This file carries out these
//! steps in the simulator, and turns the reports into notices for the application.
//!
//! A watch may begin with the current values of its keys. These are read here, page by page, before any change is
//! reported. Events carry a *position*, from which a later watch can continue.

use std::collections::BTreeMap;

use bytes::Bytes;
use kv_core::model::Keyspace;
use kv_core::model::auth::KeyRange;
use kv_core::model::error::{Code, RequestError, Unavailable};
use kv_core::model::id::Revision;
use kv_core::model::request::eventual::EventualReply;
use kv_core::model::request::strong::{Freshness, Range, StrongReply, StrongRequest};
use kv_core::model::request::{Reply, Request};
use kv_core::model::time::Mono;
use kv_core::shell::watch::{
    Answer, Changes, End, Env, Event, EventualWatch, Slot, Step, StrongWatch, Watcher,
};
use kv_sim::World;

use super::ask;
use super::parse::{PAGE_KEYS, SHARD, WatchOptions, eventual_scan};
use super::replies::{Failure, eventual_record, strong_record};
use crate::notice::{CallRecord, NoticeBody};

#[derive(Clone)]
pub(super) struct Watch {
    node: u16,
    prefix: Bytes,
    watcher: AnyWatcher,
    phase: Phase,
    /// The watcher's requests that are not due yet. The watcher can ask for a pause before a request is sent.
    unsent: BTreeMap<Slot, Unsent>,
    /// The watcher's requests that were sent, each with the number under which the simulator keeps its answer.
    sent: BTreeMap<Slot, usize>,
}

#[derive(Clone)]
enum AnyWatcher {
    Eventual(Box<EventualWatch>),
    Strong(StrongWatch),
}

#[derive(Clone, Copy, PartialEq)]
enum Phase {
    /// Waits for the watcher's first report. If the current values were read earlier, a change between that read and
    /// the start of the watcher would be missed.
    AwaitingFirstReport,
    /// The request with this number reads a page of the current values.
    ReadingCurrent(usize),
    /// The watcher's reports go to the application.
    Following,
}

#[derive(Clone)]
struct Unsent {
    due: Mono,
    request: Box<Request>,
}

/// Some of the current values.
struct Page {
    records: Vec<CallRecord>,
    /// The key after which the next page begins. `None` on the last page.
    next: Option<Bytes>,
}

impl Watch {
    pub(super) fn open(world: &World, node: u16, options: WatchOptions) -> Result<Self, Failure> {
        let WatchOptions { keyspace, prefix, after, wants_current } = options;
        let layout = env(world, node)?.layout;

        let watcher = if keyspace == Keyspace::Strong {
            // In `strong`, a position is a revision for each shard. The simulated cluster has only one shard.
            let after = after.map(|text| text.parse()).transpose();
            let after = after.map_err(|_| End::InvalidPosition)?;
            let revisions = after.map(|revision| vec![Revision(revision)]);
            let shards = 1;
            AnyWatcher::Strong(StrongWatch::open(shards, &prefix, revisions.as_deref(), None)?)
        } else {
            let watcher = EventualWatch::open(layout, prefix.clone(), after.as_deref())?;
            AnyWatcher::Eventual(Box::new(watcher))
        };

        let phase = if wants_current { Phase::AwaitingFirstReport } else { Phase::Following };
        Ok(Self { node, prefix, watcher, phase, unsent: BTreeMap::new(), sent: BTreeMap::new() })
    }

    /// Advances the watch, and returns the next event for the application, if one is ready. An error ends the watch.
    pub(super) fn next_event(&mut self, world: &mut World) -> Result<Option<NoticeBody>, Failure> {
        if let Phase::ReadingCurrent(number) = self.phase {
            return self.report_page(world, number);
        }

        let Some(records) = self.next_report(world)? else { return Ok(None) };
        if self.phase == Phase::AwaitingFirstReport {
            // The first report only shows that the watcher has begun. The application gets the current values instead.
            let first_page = None;
            self.ask_for_page(world, first_page)?;
            return Ok(None);
        }
        Ok(Some(NoticeBody::Event { records, position: Some(self.watcher.position()) }))
    }

    /// Carries out the watcher's steps until it reports or waits.
    fn next_report(&mut self, world: &mut World) -> Result<Option<Vec<CallRecord>>, Failure> {
        let now = world.now();
        loop {
            for (slot, unsent) in self.unsent.extract_if(.., |_, unsent| unsent.due <= now) {
                self.sent.insert(slot, ask(world, self.node, unsent.request)?);
            }

            let env = env(world, self.node)?;
            match self.watcher.poll(&env)? {
                // A new request for a slot replaces the earlier one, whose answer is then ignored.
                Step::Ask(slot, request, pause) => {
                    self.sent.remove(&slot);
                    self.unsent.insert(slot, Unsent { due: now + pause, request });
                }
                Step::Cancel(slot) => {
                    self.sent.remove(&slot);
                    self.unsent.remove(&slot);
                }
                Step::Report(records) => return Ok(Some(records)),
                Step::Wait(_) => {
                    // The watcher can only go on with an answer.
                    let Some((slot, answer)) = self.take_answer(world) else { return Ok(None) };
                    self.watcher.on_answer(&env, slot, answer)?;
                }
            }
        }
    }

    /// Takes the answer to one of the requests that were sent, if any has come.
    fn take_answer(&mut self, world: &World) -> Option<(Slot, Answer)> {
        let mut sent = self.sent.iter();
        let (slot, answer) =
            sent.find_map(|(slot, number)| Some((*slot, world.answer(*number)?)))?;

        self.sent.remove(&slot);
        Some((slot, answer.clone()))
    }

    /// Asks for a page of the current values. In `strong`, all pages show the revision at which the watcher has begun.
    fn ask_for_page(&mut self, world: &mut World, after: Option<Bytes>) -> Result<(), Failure> {
        let request = match &self.watcher {
            AnyWatcher::Eventual(_) => eventual_scan(self.prefix.clone(), after),
            AnyWatcher::Strong(watcher) => {
                let mut keys = KeyRange::of_prefix(&self.prefix);
                if let Some(after) = after {
                    keys = keys.after(&after);
                }

                let range = Box::new(Range {
                    // `position` yields one revision for each shard. There is only one shard, so take the first.
                    revision: watcher.position().next(),
                    limit: Some(PAGE_KEYS.into()),
                    counts: false,
                    ..Range::of(keys)
                });
                let freshness = Freshness::Linearizable;
                let request = StrongRequest::Range { shard: SHARD, range, freshness };
                Request::Strong { request, timeout: None }
            }
        };

        self.phase = Phase::ReadingCurrent(ask(world, self.node, Box::new(request))?);
        Ok(())
    }

    /// Reports a page of the current values, if it has arrived. Only the last page has a position, because a watch that
    /// continued from an earlier page would never get the remaining values.
    fn report_page(
        &mut self,
        world: &mut World,
        number: usize,
    ) -> Result<Option<NoticeBody>, Failure> {
        let Some(outcome) = world.answer(number) else { return Ok(None) };
        let Page { records, next } = Page::of(outcome.clone()?)?;

        if next.is_some() {
            self.ask_for_page(world, next)?;
            return Ok(Some(NoticeBody::Event { records, position: None }));
        }

        self.phase = Phase::Following;
        Ok(Some(NoticeBody::Event { records, position: Some(self.watcher.position()) }))
    }
}

impl AnyWatcher {
    /// The watcher's next step. A report has the records that have changed, or none if only the position has advanced.
    fn poll(&mut self, env: &Env<'_>) -> Result<Step<Vec<CallRecord>>, End> {
        Ok(match self {
            Self::Eventual(watcher) => {
                with_records(watcher.poll(env)?, |record| vec![eventual_record(&record)])
            }
            Self::Strong(watcher) => with_records(watcher.poll(env)?, changed_records),
        })
    }

    fn on_answer(&mut self, env: &Env<'_>, slot: Slot, answer: Answer) -> Result<(), End> {
        match self {
            Self::Eventual(watcher) => watcher.on_answer(env, slot, answer),
            Self::Strong(watcher) => watcher.on_answer(env, slot, answer),
        }
    }

    /// The position as text. In `strong`, that is the revision of the only shard.
    fn position(&self) -> String {
        match self {
            Self::Eventual(watcher) => watcher.position(),
            Self::Strong(watcher) => watcher.position().next().unwrap_or_default().0.to_string(),
        }
    }
}

impl Page {
    fn of(reply: Reply) -> Result<Self, Failure> {
        match reply {
            Reply::Eventual(EventualReply::Page { records, next }) => {
                Ok(Self { records: records.iter().map(eventual_record).collect(), next })
            }
            Reply::Strong(StrongReply::Part { listing, mut next, .. }) => {
                // The reply sets `next` if it ran out of bytes or work. If it reached the limit of keys instead, it
                // sets `more`, and the next page begins after the last key that was returned.
                if listing.more
                    && let Some((last, _)) = listing.records.last()
                {
                    next = Some(last.clone());
                }

                let found = listing.records.iter();
                let records = found.map(|(key, record)| strong_record(key, Some(record))).collect();
                Ok(Self { records, next })
            }
            _ => Err(Failure::unexpected_reply()),
        }
    }
}

impl From<End> for Failure {
    fn from(end: End) -> Self {
        match end {
            End::Failed(error) => error.into(),
            End::Missed => Self::new(
                Code::Compacted,
                "changes may have been missed. Start a watch without an id, then read the keys",
            ),
            End::InvalidPosition => Self::new(
                Code::InvalidOption,
                "this is not the id of an event from this keyspace. Send an id exactly as it was received",
            ),
            End::Busy | End::TooMany => RequestError::Busy.into(),
            End::UnexpectedReply => Self::unexpected_reply(),
        }
    }
}

/// Converts the change in a watcher's report into records. All other steps stay as they are.
fn with_records<Change>(
    step: Step<Event<Change>>,
    records_of: fn(Change) -> Vec<CallRecord>,
) -> Step<Vec<CallRecord>> {
    match step {
        Step::Ask(slot, request, pause) => Step::Ask(slot, request, pause),
        Step::Cancel(slot) => Step::Cancel(slot),
        Step::Wait(deadline) => Step::Wait(deadline),
        Step::Report(Event::Changed(change)) => Step::Report(records_of(change)),
        Step::Report(Event::Progress) => Step::Report(Vec::new()),
    }
}

/// The records for changes in `strong`. Each gets the revision of its change, so that even a deleted key has one.
fn changed_records(changes: Changes) -> Vec<CallRecord> {
    let mut records = Vec::new();
    for change in &changes.changes {
        let mut record = strong_record(&change.key, change.record.as_ref());
        record.revision = Some(change.revision.0);
        records.push(record);
    }
    records
}

/// What a watcher needs to know about its node. Fails unless the node runs and has a layout.
fn env(world: &World, node: u16) -> Result<Env<'_>, Failure> {
    let env = world.node(node).and_then(|running| running.watch_env(world.now()));
    env.ok_or_else(|| RequestError::from(Unavailable::NotMember).into())
}
