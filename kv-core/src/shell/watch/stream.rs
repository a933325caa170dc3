//! The watch stream of the etcd API, in which a client creates and cancels any number of watches of the first shard.
//!
//! Each watch is a [`ShardWatch`], which turns the node's answers into [`News`]. This file turns the news into the
//! events that etcd's clients expect:
//!
//! - A watch may begin at a future revision, and waits for a busy node without a limit. A watch whose changes are
//!   compacted ends alone. Any other failure ends the whole stream, and the client continues at another node.
//! - A client can ask for the *progress* of all watches, and an idle watch can give *signs of life*. Both are sent only
//!   after the watches have *confirmed* with the shard that they have missed nothing.
//! - A revision that is too large for one event comes in several parts. Clients join these only if nothing comes
//!   between them, so the rest of the stream waits while a revision is *unfinished*.
//! - Some clients cannot join parts, and need one message whose size comes first. For them, the revision is read twice.
//!   The first read, the *preview*, only measures it.
//!
//! A watch's *position* is the revision up to which it has all changes. The position is *ahead of the shard* while the
//! shard has not reached that revision, as with a watch that begins in the future.

use alloc::collections::{BTreeMap, BTreeSet, VecDeque};
use alloc::vec::Vec;

use super::{
    Answer, End, Env, NO_DELAY, News, RETRY_PAUSE, ShardWatch, Slot, Step, Subject, Watcher,
};
use crate::model::auth::KeyRange;
use crate::model::error::{Conflict, Denied, RequestError};
use crate::model::id::{Revision, ShardId};
use crate::model::request::strong::KeyChange;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};

/// How often an idle watch reports its progress, if it was asked to.
const IDLE_INTERVAL: Micros = Micros::from_millis(5_000);

/// A watch that a client wants.
#[derive(Clone, Debug)]
pub struct Creation {
    /// The id of the watch, unless the stream is to choose one.
    pub id: Option<u64>,
    /// The keys to watch.
    pub keys: KeyRange,
    /// The revision after which the watch begins, if not at the present.
    pub after: Option<Revision>,
    /// Whether each change comes with the record that it has replaced.
    pub previous: bool,
    /// Which changes are reported.
    pub wants: fn(&KeyChange) -> bool,
    /// Whether the watch reports its progress while it is idle.
    pub notifies: bool,
    /// Computes the size of a change in a message. Set only if the client needs each revision in one message.
    pub measure: Option<fn(KeyChange) -> u64>,
}

/// What a stream reports.
#[derive(Clone, Debug, PartialEq, Eq)]
#[allow(missing_docs, reason = "the variants explain their fields")]
pub enum StreamEvent {
    /// The latest creation has succeeded, when the shard had the revision `head`.
    Created { id: u64, head: Revision },
    /// The latest creation has failed.
    Refused(Refusal),
    /// The changes for a watch up to a revision. Without any, this is a sign of life.
    Changed { id: u64, changes: Vec<KeyChange>, upto: Revision },
    /// Announces the total size of the next revision of a watch that has a [`Creation::measure`]. The revision follows
    /// as `Part`s, and a last `Changed`.
    Measured { id: u64, bytes: u64 },
    /// Some changes of the revision after `upto`. The next event for this watch continues them.
    Part { id: u64, changes: Vec<KeyChange>, upto: Revision },
    /// A watch has ended, because only the changes from `oldest` on are kept.
    Compacted { id: u64, oldest: Revision },
    /// All watches have reported everything up to this revision.
    Progress(Revision),
}

/// Why a watch is not created.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Refusal {
    /// The client may not read the keys.
    Denied(Denied),
    /// There can be no key in the range.
    EmptyRange,
    /// Another watch has the id.
    DuplicateId,
}

/// The state of one stream.
#[derive(Clone, Debug, Default)]
pub struct WatchStream {
    watches: BTreeMap<u64, Watch>,
    /// The watch that is being created, if any.
    being_created: Option<NewWatch>,
    /// The search for an id that the stream chooses begins here.
    next_id: u64,
    /// The latest revision of any change that a watch has found.
    latest_change: Revision,
    /// How many of the client's requests for progress are still unanswered.
    progress_requests: u32,
    /// The watches that must confirm their position before the oldest request for progress is answered.
    unconfirmed: BTreeSet<u64>,
    /// The watch that is in the middle of a revision with several parts, if any.
    unfinished: Option<u64>,
    /// The node's answers that have arrived while a revision is unfinished. They are handled after its last part.
    postponed: Vec<(Slot, Answer)>,
    /// What the shell must do next, in order: send or cancel requests to the node, and report events to the client.
    steps: VecDeque<Step<StreamEvent>>,
}

#[derive(Clone, Debug)]
struct Watch {
    /// Follows the shard, and knows the position of the watch.
    shard: ShardWatch,
    creation: Creation,
    last_report: LastReport,
    /// The size of the previews of the next revision so far.
    previewed_bytes: u64,
}

/// When a watch last reported anything to the client.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum LastReport {
    /// The watch is still being created.
    Never,
    At(Mono),
    /// The watch is idle, and confirms its position. After that, it owes a sign of life.
    TooLongAgo,
}

/// A watch that is being created.
#[derive(Clone, Debug)]
struct NewWatch {
    /// An id that no watch has. The requests to the node carry this id, because the id that the client wants may belong
    /// to an existing watch. If the client has chosen no id, the new watch keeps this one.
    unused_id: u64,
    watch: Watch,
}

impl Watch {
    /// The position of the watch, unless that is ahead of the shard.
    fn reached_revision(&self) -> Option<Revision> {
        if self.shard.is_ahead_of_shard() { None } else { Some(self.shard.position()) }
    }

    /// Adds the size of the wanted changes in a preview to `previewed_bytes`.
    fn measure(&mut self, changes: Vec<KeyChange>) {
        if let Some(size_of) = self.creation.measure {
            self.previewed_bytes +=
                changes.into_iter().filter(self.creation.wants).map(size_of).sum::<u64>();
        }
    }

    /// Begins the confirmation for a sign of life, if the client wants those and has heard nothing for half an
    /// interval.
    ///
    /// This runs when the node answers an idle watch, about once per interval. If a whole interval of silence were
    /// required, an answer that came slightly early would delay the sign of life by another interval.
    fn confirm_if_idle(&mut self, now: Mono) {
        let is_due =
            matches!(self.last_report, LastReport::At(at) if (now - at).0 > IDLE_INTERVAL.0 / 2);
        if self.creation.notifies && is_due && !self.shard.is_ahead_of_shard() {
            self.last_report = LastReport::TooLongAgo;
            self.shard.confirm();
        }
    }
}

impl WatchStream {
    /// Whether the stream can take another request of the client. Requests are answered in order, so it cannot while it
    /// creates a watch, reports a revision in parts, or has other steps left.
    #[must_use]
    pub fn is_ready(&self) -> bool {
        self.being_created.is_none() && self.unfinished.is_none() && self.steps.is_empty()
    }

    /// Begins to create a watch.
    pub fn create(&mut self, creation: Creation, settings: &Settings) {
        let subject = Subject {
            previous: creation.previous,
            previews: creation.measure.is_some(),
            ..Subject::new(ShardId(0), creation.keys.clone(), IDLE_INTERVAL)
        };
        // The timeout outlasts an election, because a failure ends the whole stream.
        let timeout = Some(settings.watch_grace_period());
        let mut shard = ShardWatch::open(subject, creation.after, timeout);

        // A stream never has so many watches that the ids run out, so the fallback is not reached.
        let unused_id =
            (self.next_id..u64::MAX).find(|id| !self.watches.contains_key(id)).unwrap_or(0);
        shard.steps(unused_id, &mut self.steps);
        let watch = Watch { shard, creation, last_report: LastReport::Never, previewed_bytes: 0 };
        self.being_created = Some(NewWatch { unused_id, watch });
    }

    /// Ends a watch. Returns its position, if it has existed.
    pub fn cancel(&mut self, id: u64) -> Option<Revision> {
        let watch = self.watches.remove(&id)?;
        // A `Slot` names an open request to the node. A watch may have two: one for changes, and one that checks
        // whether any are missing.
        self.steps.extend([Slot::Changes(id), Slot::Check(id)].map(Step::Cancel));
        self.unconfirmed.remove(&id);
        // A request for progress may have waited only for this watch.
        self.report_progress();
        Some(watch.shard.position())
    }

    /// Handles a request to say how far all watches have come.
    pub fn request_progress(&mut self) {
        self.progress_requests = self.progress_requests.saturating_add(1);
        // If an earlier request is still open, `report_progress` takes up this one after it.
        if self.progress_requests == 1 {
            self.confirm_all();
            self.report_progress();
        }
    }

    /// Lets every watch confirm its position, for a request for progress.
    fn confirm_all(&mut self) {
        for (&id, Watch { shard, .. }) in &mut self.watches {
            // A request that waits for changes does not advance the position, so replace it with one that returns at
            // once.
            shard.ask_again(NO_DELAY);
            shard.confirm();
            shard.steps(id, &mut self.steps);
            self.unconfirmed.insert(id);
        }
    }

    /// Answers a request for progress once every watch is confirmed.
    ///
    /// After a reconnect, a client continues all its watches after the revision in that answer. So the request gets no
    /// answer if some watch is still behind a change that another one has found, or is ahead of the shard.
    ///
    /// For example, one watch has reported a change at revision 9, and another has only reached 7. The answer 9 would
    /// make the second watch skip changes, and the answer 7 would make the first one repeat its change.
    fn report_progress(&mut self) {
        while self.progress_requests > 0 && self.unconfirmed.is_empty() {
            // `None` sorts first, so one watch that is ahead of the shard makes the minimum `None`.
            let least_reached = self.watches.values().map(Watch::reached_revision).min().flatten();
            if let Some(upto) = least_reached
                && self.latest_change <= upto
            {
                self.report(StreamEvent::Progress(upto));
            }

            // One request is done. All that have arrived meanwhile are merged into one, which needs a new confirmation.
            self.progress_requests = (self.progress_requests - 1).min(1);
            if self.progress_requests == 1 {
                self.confirm_all();
            }
        }
    }

    /// Takes the news of the watch that is being created: keeps waiting, adds the watch, or refuses it.
    fn on_creation_news(
        &mut self,
        now: Mono,
        new_watch: NewWatch,
        news: Result<News, End>,
    ) -> Result<(), End> {
        let NewWatch { unused_id, mut watch } = new_watch;
        let id = watch.creation.id.unwrap_or(unused_id);

        let refusal = match news {
            Ok(News::Nothing) => {
                watch.shard.steps(unused_id, &mut self.steps);
                self.being_created = Some(NewWatch { unused_id, watch });
                return Ok(());
            }
            Err(End::Failed(RequestError::Denied(cause))) => Refusal::Denied(cause),
            _ if watch.creation.keys.is_empty() => Refusal::EmptyRange,
            _ if self.watches.contains_key(&id) => Refusal::DuplicateId,
            // A watch whose changes are compacted is created, and then ends at once.
            Ok(_) | Err(End::Failed(RequestError::Conflict(Conflict::Compacted { .. }))) => {
                if watch.creation.id.is_none() {
                    self.next_id = id + 1;
                }
                self.report(StreamEvent::Created { id, head: watch.shard.head() });
                self.watches.insert(id, Watch { last_report: LastReport::At(now), ..watch });
                return self.on_news(now, id, news);
            }
            Err(end) => return Err(end),
        };

        self.report(StreamEvent::Refused(refusal));
        Ok(())
    }

    /// Takes the news of an existing watch.
    fn on_news(&mut self, now: Mono, id: u64, news: Result<News, End>) -> Result<(), End> {
        let Some(watch) = self.watches.get_mut(&id) else { return Ok(()) };
        let was_unfinished = self.unfinished == Some(id);

        // The changes that the client wants to hear of.
        let mut wanted = Vec::new();
        match news {
            Ok(News::Nothing | News::Begun) => {}
            Ok(News::Preview { changes, is_last }) => {
                watch.measure(changes);
                if is_last && watch.previewed_bytes > 0 {
                    let bytes = core::mem::take(&mut watch.previewed_bytes);
                    self.steps.push_back(Step::Report(StreamEvent::Measured { id, bytes }));
                    self.unfinished = Some(id);
                }
            }
            Ok(News::Part { revision, changes, is_last }) => {
                self.latest_change = self.latest_change.max(revision);
                wanted = changes;
                wanted.retain(watch.creation.wants);
                // The stream is held up only once the client has received something of this revision.
                let has_begun = was_unfinished || !wanted.is_empty();
                self.unfinished = if has_begun && !is_last { Some(id) } else { None };
            }
            Ok(News::Changes(changes)) => {
                for change in &changes {
                    self.latest_change = self.latest_change.max(change.revision);
                }
                wanted = changes;
                wanted.retain(watch.creation.wants);
                if wanted.is_empty() {
                    watch.confirm_if_idle(now);
                }
            }
            // The node has no capacity for this watch now, so the watch tries again after a pause.
            Err(End::Busy | End::TooMany) => watch.shard.ask_again(RETRY_PAUSE),
            Err(End::Failed(RequestError::Conflict(Conflict::Compacted { oldest }))) => {
                self.unfinished = None;
                self.report(StreamEvent::Compacted { id, oldest });
                self.cancel(id);
                return Ok(());
            }
            Err(end) => return Err(end),
        }

        self.report_and_ask(now, id, wanted, was_unfinished);
        Ok(())
    }

    /// Reports the changes of a watch, or its sign of life, and queues its next requests. `was_unfinished` says whether
    /// the watch was in the middle of a revision before this news. Such a revision must end with a `Changed`, even an
    /// empty one.
    fn report_and_ask(
        &mut self,
        now: Mono,
        id: u64,
        changes: Vec<KeyChange>,
        was_unfinished: bool,
    ) {
        let Some(Watch { shard, last_report, .. }) = self.watches.get_mut(&id) else { return };
        let upto = shard.position();

        if self.unfinished.is_some() {
            if !changes.is_empty() {
                self.steps.push_back(Step::Report(StreamEvent::Part { id, changes, upto }));
            }
            shard.steps(id, &mut self.steps);
            return;
        }

        let owes_sign_of_life = *last_report == LastReport::TooLongAgo && shard.is_confirmed();
        if was_unfinished || !changes.is_empty() || owes_sign_of_life {
            *last_report = LastReport::At(now);
            self.steps.push_back(Step::Report(StreamEvent::Changed { id, changes, upto }));
        }
        shard.steps(id, &mut self.steps);

        if shard.is_confirmed() {
            let was_awaited = self.unconfirmed.remove(&id);
            if was_awaited {
                self.report_progress();
            }
        }
    }

    fn report(&mut self, event: StreamEvent) {
        self.steps.push_back(Step::Report(event));
    }
}

impl Watcher for WatchStream {
    type Event = StreamEvent;

    fn poll(&mut self, _: &Env<'_>) -> Result<Step<StreamEvent>, End> {
        Ok(self.steps.pop_front().unwrap_or(Step::Wait(None)))
    }

    fn on_answer(&mut self, env: &Env<'_>, slot: Slot, answer: Answer) -> Result<(), End> {
        // While a revision is unfinished, only its next part is handled.
        if self.unfinished.is_some_and(|id| slot != Slot::Changes(id)) {
            // No memory budget would count the changes in a postponed answer. So drop them, and pretend that the node
            // was busy. The watch then asks for them again.
            let has_changes = answer.as_ref().is_ok_and(|reply| reply.bytes() > 0);
            let kept = if has_changes { Err(RequestError::Busy) } else { answer };
            self.postponed.push((slot, kept));
            return Ok(());
        }

        let id = slot.number();
        if let Some(mut new_watch) =
            self.being_created.take_if(|new_watch| new_watch.unused_id == id)
        {
            let news = new_watch.watch.shard.on_answer(env.now, env.settings, slot, answer);
            return self.on_creation_news(env.now, new_watch, news);
        }

        let watch = self.watches.get_mut(&id).ok_or(End::UnexpectedReply)?;
        let news = watch.shard.on_answer(env.now, env.settings, slot, answer);
        self.on_news(env.now, id, news)?;

        // Go through the postponed answers. If the revision is still unfinished, each is only postponed again.
        for (slot, answer) in core::mem::take(&mut self.postponed) {
            // An earlier answer may have ended the watch that this one is for.
            let id = slot.number();
            let is_being_created =
                self.being_created.as_ref().is_some_and(|new_watch| new_watch.unused_id == id);
            if is_being_created || self.watches.contains_key(&id) {
                self.on_answer(env, slot, answer)?;
            }
        }
        Ok(())
    }
}
