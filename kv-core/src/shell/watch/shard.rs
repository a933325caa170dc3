//! Follows some keys in one shard of `strong`. Every watch of that keyspace is built from [`ShardWatch`]es.
//!
//! The *position* of the watch is the revision up to which it has reported all changes. One request for the changes
//! after the position is always open. The node fails that request if it has lost contact with the shard, which ends the
//! watch. Any other lack of a leader may be an election, so the request is repeated.
//!
//! Beside that request, the watch makes *checks*: when it opens, and when its owner wants to *confirm* that nothing was
//! missed. A confirmation has two steps:
//!
//! 1. A linearizable read finds the shard's latest revision, its *head*.
//! 2. If the position is behind the head, the watch asks whether its replica has applied the head. If so, and the
//!    request for changes still waits there, none of the watched keys has changed up to the head.
//!
//! For example, the position is 10 and the head is 14. The replica has applied 14, and has not answered the request for
//! the changes after 10. So the revisions 11 to 14 have changed only other keys.
//!
//! The request for changes stays open during a confirmation. It has already skipped changes of other keys, which may be
//! compacted by now, so a new request from the same position could fail.
//!
//! A revision that is too large for one answer is *divided*: it is read in parts, and the position stays before it
//! until the last part. If the client must first be told the size of such a revision, it is read twice: as a *preview*,
//! and then for real.
//!
//! A watch sends nothing itself. Its *owner* takes each request as a `Step`, and hands back the answer with the step's
//! `Slot`, which says whether the request was for changes or a check.

mod subject;

use alloc::boxed::Box;
use alloc::collections::VecDeque;
use alloc::vec::Vec;

pub use self::subject::Subject;
use super::{Answer, End, NO_DELAY, RETRY_PAUSE, Slot, Step};
use crate::model::error::{Code, RequestError, Unavailable};
use crate::model::id::Revision;
use crate::model::request::strong::{KeyChange, StrongReply};
use crate::model::request::{Reply, Request};
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};

/// What an answer has brought.
#[derive(Clone, Debug)]
pub enum News {
    /// Nothing for the client.
    Nothing,
    /// The watch has begun: the client may read the keys, and the changes after the position are still kept.
    Begun,
    /// The changes up to the new position, oldest first. There may be none.
    Changes(Vec<KeyChange>),
    /// Some changes of a revision that is reported in several parts. Only the last may be empty.
    #[allow(missing_docs, reason = "the variant explains its fields")]
    Part { revision: Revision, changes: Vec<KeyChange>, is_last: bool },
    /// Like a `Part`, but only to be measured. After the last one, the revision begins again.
    #[allow(missing_docs, reason = "the variant explains its fields")]
    Preview { changes: Vec<KeyChange>, is_last: bool },
}

/// The progress in a revision that is read in parts. That is always the revision after the watch's position.
#[derive(Clone, Copy, Debug, Default)]
struct DividedRevision {
    /// Where in the revision the next part begins.
    from: u32,
    /// Whether any part so far has contained changes.
    had_changes: bool,
    is_preview: bool,
}

/// The watch of one shard. Its methods only schedule requests, so call [`Self::steps`] after each one to collect them.
#[derive(Clone, Debug)]
pub struct ShardWatch {
    subject: Subject,
    /// Every change up to this revision was reported. A watch that begins at the head has `None` until the head is
    /// known.
    position: Option<Revision>,
    /// The latest revision that the shard is known to have.
    head: Revision,
    /// Set while the next revision is read in parts.
    divided: Option<DividedRevision>,
    phase: Phase,
    /// Whether the open request for changes waits until there is a change, instead of returning at once. Only then
    /// does the lack of an answer show that nothing has changed.
    waits_for_change: bool,
    /// Since when all requests for changes have failed.
    failing_since: Option<Mono>,
    /// If a request for changes is scheduled but not sent yet, the pause before it.
    scheduled_changes_request: Option<Micros>,
    /// If a check is scheduled but not sent yet, the pause before it. The phase decides what the check asks.
    scheduled_check: Option<Micros>,
}

/// Which check the watch makes beside its request for changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Phase {
    /// The watch reads the head for the first time, within this timeout.
    Opening(Option<Micros>),
    /// The watch asks whether it may begin at its position, within this timeout.
    ProbingStart(Option<Micros>),
    /// The watch only asks for changes.
    Following,
    /// The first step of a confirmation: the watch reads the head.
    ReadingHead,
    /// The second step: the watch waits until its position, or the replica that it asks, has reached the head.
    ReachingHead,
}

/// Schedules a request without a pause.
const AT_ONCE: Option<Micros> = Some(NO_DELAY);

/// For how many grace periods the shard may be without a leader before the watch ends. One grace period is enough for
/// an election and a request.
const GRACE_PERIODS_FOR_ELECTION: u64 = 3;

impl ShardWatch {
    /// Begins after a revision, or else at the present. `timeout` applies to the requests before [`News::Begun`].
    #[must_use]
    pub fn open(subject: Subject, after: Option<Revision>, timeout: Option<Micros>) -> Self {
        let following = Self::following(subject, Revision(0));
        let phase = Phase::Opening(timeout);
        Self {
            position: after,
            phase,
            scheduled_changes_request: None,
            scheduled_check: AT_ONCE,
            ..following
        }
    }

    /// Continues after a revision that the caller has read itself.
    #[must_use]
    pub fn following(subject: Subject, after: Revision) -> Self {
        Self {
            subject,
            position: Some(after),
            head: after,
            divided: None,
            phase: Phase::Following,
            waits_for_change: true,
            failing_since: None,
            scheduled_changes_request: AT_ONCE,
            scheduled_check: None,
        }
    }

    /// The revision up to which all changes were reported.
    #[must_use]
    pub fn position(&self) -> Revision {
        self.position.unwrap_or_default()
    }

    /// Sets how long later requests wait for a change.
    pub fn set_wait(&mut self, wait: Micros) {
        self.subject.wait = wait;
    }

    pub(super) fn head(&self) -> Revision {
        self.head
    }

    /// Whether the position is in the future: the shard has not reached it, as far as is known.
    pub(super) fn is_ahead_of_shard(&self) -> bool {
        self.head < self.position()
    }

    /// Begins to confirm that the watch has reported every change that is acknowledged by now. [`Self::is_confirmed`]
    /// says when that is done.
    pub(super) fn confirm(&mut self) {
        self.enter_phase_and_check(Phase::ReadingHead);
    }

    /// Enters a phase, and schedules its request.
    fn enter_phase_and_check(&mut self, phase: Phase) {
        self.phase = phase;
        self.scheduled_check = AT_ONCE;
    }

    pub(super) fn is_confirmed(&self) -> bool {
        self.phase == Phase::Following
    }

    /// Asks for changes again after a pause. That request returns at once, even if nothing has changed.
    pub(super) fn ask_again(&mut self, pause: Micros) {
        self.waits_for_change = false;
        self.scheduled_changes_request = Some(pause);
    }

    /// Moves the scheduled requests to `steps`. `number` goes into their slots, and tells the owner which of its
    /// watches an answer is for.
    pub fn steps<E>(&mut self, number: u64, steps: &mut VecDeque<Step<E>>) {
        if let Some(pause) = self.scheduled_changes_request.take() {
            let request = match self.divided {
                Some(DividedRevision { from, .. }) => {
                    self.subject.part(self.position().next(), from)
                }
                None => self.subject.changes(self.position(), self.waits_for_change),
            };
            steps.push_back(Step::Ask(Slot::Changes(number), Box::new(request), pause));
        }

        let Some(pause) = self.scheduled_check.take() else { return };
        let (request, timeout) = match self.phase {
            Phase::Opening(timeout) => (self.subject.read_head(), timeout),
            Phase::ProbingStart(timeout) => (self.subject.probe(self.position), timeout),
            Phase::ReadingHead => (self.subject.read_head(), None),
            Phase::ReachingHead if self.waits_for_change => (self.subject.probe(None), None),
            // A request for changes that does not wait is answered soon, and `on_changes` then schedules the check
            // again.
            Phase::ReachingHead | Phase::Following => return,
        };
        let request = Box::new(Request::Strong { request, timeout });
        steps.push_back(Step::Ask(Slot::Check(number), request, pause));
    }

    /// Takes the answer to one of its requests.
    ///
    /// # Errors
    ///
    /// If the answer is a failure that the watch cannot get past, or does not fit its request. The watch then ends.
    pub fn on_answer(
        &mut self,
        now: Mono,
        settings: &Settings,
        slot: Slot,
        answer: Answer,
    ) -> Result<News, End> {
        let news = match (slot, answer) {
            (Slot::Changes(_), Ok(Reply::Strong(StrongReply::Changes { changes, upto }))) => {
                self.on_changes(changes, upto)
            }
            (Slot::Changes(_), Ok(Reply::Strong(StrongReply::Divided(revision)))) => {
                // No watched key has changed before the divided revision, so the position moves right up to it. The
                // request that `on_changes` schedules is then replaced by one for the first part.
                self.on_changes(Vec::new(), revision.previous());
                self.divided = Some(DividedRevision {
                    is_preview: self.subject.previews,
                    ..DividedRevision::default()
                });
                self.ask_again(NO_DELAY);
                News::Nothing
            }
            (Slot::Changes(_), Ok(Reply::Strong(StrongReply::ChangesOf { changes, next }))) => {
                self.on_part(changes, next)?
            }
            (Slot::Changes(_), Err(error)) => self.on_failure(now, settings, error)?,
            // All other answers are for checks: `Part` for a read of the head, and `Changes` for a probe.
            (_, Err(error)) => self.on_check(Err(error))?,
            (
                _,
                Ok(Reply::Strong(
                    StrongReply::Part { revision, .. }
                    | StrongReply::Changes { upto: revision, .. },
                )),
            ) => self.on_check(Ok(revision))?,
            (_, Ok(_)) => return Err(End::UnexpectedReply),
        };

        // Once the position has reached the head, the confirmation is done.
        if self.phase == Phase::ReachingHead && self.head <= self.position() {
            self.phase = Phase::Following;
        }
        Ok(news)
    }

    /// Moves the position to `upto`, and schedules the next request for changes.
    fn on_changes(&mut self, changes: Vec<KeyChange>, upto: Revision) -> News {
        if self.position() < upto {
            self.position = Some(upto);
            self.head = self.head.max(upto);
        }

        self.waits_for_change = true;
        self.scheduled_changes_request = AT_ONCE;
        self.failing_since = None;
        if self.phase == Phase::ReachingHead {
            // The check counts only if it follows a request for changes that waits at the replica. After an answer with
            // changes, more may be queued. So the next request does not wait, and the check is put off until one does.
            self.waits_for_change = changes.is_empty();
            self.scheduled_check = AT_ONCE;
        }
        News::Changes(changes)
    }

    /// Takes a part of a divided revision. `next` is where the following part begins, unless this is the last.
    fn on_part(&mut self, changes: Vec<KeyChange>, next: Option<u32>) -> Result<News, End> {
        let divided = self.divided.take().ok_or(End::UnexpectedReply)?;
        let Some(next) = next else { return Ok(self.on_last_part(divided, changes)) };

        let had_changes = divided.had_changes || !changes.is_empty();
        self.divided = Some(DividedRevision { from: next, had_changes, ..divided });
        self.failing_since = None;
        // `next` does not advance while the shard is still removing the keys of a large delete. Pause in that case.
        let has_advanced = next != divided.from;
        self.ask_again(if has_advanced { NO_DELAY } else { RETRY_PAUSE });

        if changes.is_empty() {
            Ok(News::Nothing)
        } else if divided.is_preview {
            Ok(News::Preview { changes, is_last: false })
        } else {
            Ok(News::Part { revision: self.position().next(), changes, is_last: false })
        }
    }

    /// Takes the last part of a divided revision. A preview then starts over, and a real read moves the position.
    fn on_last_part(&mut self, divided: DividedRevision, changes: Vec<KeyChange>) -> News {
        if divided.is_preview && divided.had_changes {
            // The revision is now read for real. It may be divided differently this time. `had_changes` makes sure
            // that it still ends with a `News::Part`, as the preview has announced.
            self.divided =
                Some(DividedRevision { had_changes: true, ..DividedRevision::default() });
            self.ask_again(NO_DELAY);
            return News::Preview { changes, is_last: true };
        }

        // If all earlier parts were empty, this one is reported as a whole revision.
        let revision = self.position().next();
        match self.on_changes(changes, revision) {
            News::Changes(changes) if divided.had_changes => {
                News::Part { revision, changes, is_last: true }
            }
            whole => whole,
        }
    }

    /// Repeats a failed request for changes if an election may be the cause. Any other failure ends the watch.
    fn on_failure(
        &mut self,
        now: Mono,
        settings: &Settings,
        error: RequestError,
    ) -> Result<News, End> {
        // `OutOfTouch` has the code `NoQuorum` too, but means that the node has lost contact with the shard.
        let may_be_election =
            error.code() == Code::NoQuorum && error != Unavailable::OutOfTouch.into();
        if !may_be_election {
            return Err(error.into());
        }

        // The node is in touch with the shard, so there is time for several rounds of votes, but not without limit.
        let election_time_max =
            Micros(GRACE_PERIODS_FOR_ELECTION * settings.watch_grace_period().0);
        let failing_since = *self.failing_since.get_or_insert(now);
        if failing_since + election_time_max <= now {
            return Err(End::OUT_OF_TOUCH);
        }
        self.ask_again(RETRY_PAUSE);
        Ok(News::Nothing)
    }

    /// Takes the answer to a check, which is a revision of the shard, and goes on to the next phase.
    fn on_check(&mut self, answer: Result<Revision, RequestError>) -> Result<News, End> {
        match (self.phase, answer) {
            (Phase::Opening(_) | Phase::ProbingStart(_), Err(error)) => return Err(error.into()),
            (Phase::Opening(timeout), Ok(head)) => {
                self.head = head;
                self.position = self.position.or(Some(head));
                self.enter_phase_and_check(Phase::ProbingStart(timeout));
            }
            (Phase::ProbingStart(_), Ok(_)) => {
                self.phase = Phase::Following;
                self.scheduled_changes_request = AT_ONCE;
                return Ok(News::Begun);
            }
            (Phase::ReadingHead, Ok(head)) => {
                self.enter_phase_and_check(Phase::ReachingHead);
                self.head = self.head.max(head);
            }
            // The replica has applied the head, and the request for changes still waits there, so nothing was missed.
            (Phase::ReachingHead, Ok(applied)) if self.waits_for_change && self.head <= applied => {
                self.phase = Phase::Following;
            }
            // The check has failed, or the replica is still behind, so try again. Only the request for changes decides
            // whether the watch ends.
            _ => self.scheduled_check = Some(RETRY_PAUSE),
        }
        Ok(News::Nothing)
    }
}
