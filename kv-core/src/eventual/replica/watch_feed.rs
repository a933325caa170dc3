//! The *feed* of a node: the latest keys whose values have changed in its store, and the requests that wait for more.
//!
//! No log orders the writes of this keyspace. So a client's watch follows the feeds of all members, with one request
//! for each ([`crate::model::request::eventual::watch`]). A request waits here until the feed has news, or is forwarded
//! if it is for the feed of another member.
//!
//! A position consists of the feed's id and the number of changes so far. The feed is only in memory, and has a limited
//! size. If a request's position is no longer in it, the answer reports a *gap*: changes may have been missed here. The
//! watch then relies on the feeds of the other owners.
//!
//! A node records from its start, because a watch may be waiting for it to return. If the feed fills up before any
//! watch has arrived, it pauses until one does.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, VecDeque};
use alloc::vec::Vec;

use bytes::Bytes;

use crate::eventual::{Env, Outcome};
use crate::io::outbox::Outbox;
use crate::model::error::{RequestError, Unavailable};
use crate::model::id::{BootCount, Incarnation, LogPosition, NodeId, RequestId};
use crate::model::limit::Limit;
use crate::model::memory;
use crate::model::message::CorrelationId;
use crate::model::message::eventual::EventualMessage;
use crate::model::request::eventual::watch::{ChangedKeys, FeedPosition, WatchRequest};
use crate::model::request::eventual::{EventualReply, EventualRequest};
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::model::timers::earliest;
use crate::model::version::Object;
use crate::primitives::hash;
use crate::primitives::invariant;
use crate::requests::{Answer, InFlight, OpenRequest, Origin};

/// The maximum number of keys in one answer.
const PAGE_KEYS: Limit = Limit { usual: 256, lowest: 8 };

/// The maximum number of waiting requests. A watch has one for each member.
const REQUESTS_MAX: usize = 4_096;

/// The longest wait for a change.
const WAIT_MAX: Micros = Micros::from_millis(60_000);

/// How long changes are collected before waiting requests are answered.
const ANSWER_DELAY: Micros = Micros::from_millis(10);

/// The feed of one node.
#[derive(Clone, Debug)]
pub(crate) struct Feed {
    /// The position after the latest change.
    end: FeedPosition,
    /// The keys of the changes right before `end`.
    keys: VecDeque<Bytes>,
    /// The repairs that `push_repaired` has recorded, so that none is recorded twice. Maps a hash of the repaired key
    /// and its object to the number of that change in the feed.
    repaired: BTreeMap<u64, u64>,
    /// Whether this is the first feed of the data folder, so that no change has happened before it.
    is_first_of_folder: bool,
    state: State,
    requests: InFlight<WaitingRequest>,
    /// When to look at the waiting requests again. `None` if there are none.
    answer_at: Option<Mono>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// No watch has arrived yet. The feed records changes until it is full.
    Unwatched,
    /// The feed filled up before the first watch arrived, and records nothing.
    Paused,
    /// A watch has arrived. When the feed is full, it drops its oldest changes.
    Watched,
}

/// A request that waits for a change.
#[derive(Clone, Debug)]
struct WaitingRequest {
    origin: Origin,
    request: WatchRequest,
    deadline: Mono,
    /// Whether the request is for the feed of another member, which sends the answer.
    is_forwarded: bool,
}

impl OpenRequest for WaitingRequest {
    fn origin(&self) -> Origin {
        self.origin
    }

    fn origin_mut(&mut self) -> &mut Origin {
        &mut self.origin
    }

    fn deadline(&self) -> Mono {
        self.deadline
    }
}

impl Feed {
    /// The feed of a node that has just been opened.
    pub(crate) fn new(incarnation: Incarnation, boot: BootCount) -> Self {
        let end = FeedPosition { feed: hash::of_value(&(incarnation, boot)), changes: 0 };
        Self {
            end,
            keys: VecDeque::new(),
            repaired: BTreeMap::new(),
            is_first_of_folder: boot == BootCount(1),
            state: State::Unwatched,
            requests: InFlight::default(),
            answer_at: None,
        }
    }

    pub(super) fn has_room_for_request(&self) -> bool {
        self.requests.len() < REQUESTS_MAX
    }

    /// Lets a request wait for this node's feed, or forwards it to the member whose feed it follows.
    pub(super) fn start_request(
        &mut self,
        env: &mut Env<'_>,
        me: NodeId,
        correlation: CorrelationId,
        origin: Origin,
        request: WatchRequest,
    ) {
        let member = request.member;
        let wait = request.wait.min(WAIT_MAX);
        let is_forwarded = member != me;
        let mut waiting =
            WaitingRequest { origin, request, deadline: env.now.mono + wait, is_forwarded };

        if !is_forwarded {
            // This also ends a pause.
            self.state = State::Watched;
        } else if env.peers.can_reach(member) && matches!(origin, Origin::Client(_)) {
            let epoch = env.layout.epoch;
            let request = Box::new(EventualRequest::Watch(waiting.request.clone()));
            let message = EventualMessage::Forward { correlation, epoch, request, timeout: wait };
            env.out.send(member, None, LogPosition::START, message);

            // The member may answer only at the end of the wait, so allow time for that answer to arrive.
            waiting.deadline = waiting.deadline + env.settings.span(Setting::RequestTimeoutMs);
        } else {
            // The member cannot be reached, or the request has been forwarded once already.
            return Answer::Eventual(Err(unreachable_member())).send(env.out, origin);
        }

        let is_answered = self.try_answer(env, &mut waiting);
        if !is_answered {
            self.requests.insert(correlation, waiting);
        }
    }

    /// Records that the values of a key have changed.
    pub(crate) fn push(&mut self, env: &Env<'_>, key: &[u8]) {
        if self.state == State::Paused {
            return;
        }

        let is_full = self.keys.len() == env.settings.share(memory::EVENTUAL_FEED);
        if is_full {
            if self.state == State::Unwatched {
                // Nobody watches, so free the memory. The new id tells a later watch that it has missed changes.
                self.keys = VecDeque::new();
                self.state = State::Paused;
                return self.mark_gap();
            }
            self.keys.pop_front();
        }

        // A copy, because the key may be part of a much larger buffer.
        self.keys.push_back(Bytes::copy_from_slice(key));
        self.end.changes += 1;

        // If requests are waiting, answer them soon. Otherwise, `answer_at` is `None` and stays so.
        self.answer_at = self.answer_at.map(|answer_at| answer_at.min(env.now.mono + ANSWER_DELAY));
    }

    /// Records that this node gives a key to an owner that lacked it, although nothing changes on this node.
    ///
    /// A watch that has found a gap in one feed relies on the other owners to report the missed keys. The repaired
    /// owner may restart before the watch has read the key there. So the key goes into this node's feed, too.
    pub(crate) fn push_repaired(&mut self, env: &Env<'_>, key: &[u8], object: &Object) {
        // While partitions move to new owners, every key is sent to an owner that lacks it, although none has changed.
        if env.layout.moving.is_some() || self.state == State::Paused {
            return;
        }

        // Forget the repairs that have dropped out of the feed. This scans the whole map, so it happens only when the
        // map is twice as long as the feed, and at least half of it can go.
        let oldest = self.oldest_change();
        if self.repaired.len() > 2 * self.keys.len() {
            self.repaired.retain(|_, position| oldest <= *position);
        }

        // An owner with a full disk is sent the same versions again and again. Once in the feed is enough.
        let version = hash::of_value(&(key, object.digest()));
        let is_in_feed = self.repaired.get(&version).is_some_and(|position| oldest <= *position);
        if !is_in_feed {
            self.repaired.insert(version, self.end.changes);
            self.push(env, key);
        }
    }

    /// The number of the oldest change that the feed still has.
    fn oldest_change(&self) -> u64 {
        self.end.changes - self.keys.len() as u64
    }

    /// Gives the feed a new id, because keys have changed without being recorded. Each watch then finds a gap. The
    /// recorded keys stay, and the watch reads them after the gap, because no other feed may have them.
    pub(crate) fn mark_gap(&mut self) {
        self.end.feed = self.end.feed.wrapping_add(1);
        self.is_first_of_folder = false;
    }

    pub(crate) fn next_deadline(&self) -> Option<Mono> {
        self.answer_at
    }

    /// Answers the requests that have changes to report, or have waited long enough.
    pub(crate) fn answer_due_requests(&mut self, env: &mut Env<'_>) {
        let is_due = self.answer_at.take_if(|answer_at| *answer_at <= env.now.mono).is_some();
        if is_due {
            // `try_answer` needs all of `self`, so the requests are taken out meanwhile. Those that it answers are
            // dropped.
            let mut requests = core::mem::take(&mut self.requests);
            requests.extract(&mut |waiting| self.try_answer(env, waiting));
            self.requests = requests;
        }
    }

    /// Gives a client the answer of another member.
    pub(crate) fn pass_on(
        &mut self,
        env: &mut Env<'_>,
        correlation: CorrelationId,
        result: Outcome,
    ) {
        if self.requests.get(&correlation).is_some_and(|waiting| waiting.is_forwarded)
            && let Some(waiting) = self.requests.remove(&correlation)
        {
            Answer::Eventual(result).send(env.out, waiting.origin);
        }
    }

    /// Fails the requests that were forwarded to a member whose link is lost, so that their watches ask again.
    ///
    /// The member may have restarted, which leaves a gap in its feed. The feeds of the other owners make up for one gap
    /// at a time. So the watch must find this gap before another feed has one too.
    pub(crate) fn on_link_down(&mut self, env: &mut Env<'_>, peer: NodeId) {
        let mut follows_peer = |waiting: &mut WaitingRequest| waiting.request.member == peer;
        for waiting in self.requests.extract(&mut follows_peer) {
            Answer::Eventual(Err(unreachable_member())).send(env.out, waiting.origin);
        }
    }

    /// Forgets a request that nobody waits for any more.
    pub(crate) fn cancel(&mut self, id: RequestId) {
        self.requests.cancel(id);
    }

    /// Ends all watches, because this node is no longer a member.
    pub(crate) fn fail_all_requests(&mut self, out: &mut Outbox) {
        self.answer_at = None;
        for waiting in self.requests.take_all() {
            if let Origin::Client(id) = waiting.origin {
                out.reply(id, LogPosition::START, Err(unreachable_member()));
            }
        }
    }

    /// Answers a request if it has news or has waited long enough, and returns whether it did. Otherwise, sets the
    /// timer for the request's deadline.
    fn try_answer(&mut self, env: &mut Env<'_>, waiting: &mut WaitingRequest) -> bool {
        let has_expired = waiting.deadline <= env.now.mono;
        if !waiting.is_forwarded {
            let page = self.page(&waiting.request, env.settings.limit(PAGE_KEYS));
            let has_news = page.gap || !page.keys.is_empty();
            // A request without a position only wants to learn where the feed ends.
            let is_first_request = waiting.request.after.is_none();
            if has_expired || has_news || is_first_request {
                // The answer leaves only once the changes that it reports are durable.
                let after = env.store.end();
                let answer = Answer::Eventual(Ok(EventualReply::Changed(page)));
                answer.send_after(env.out, waiting.origin, None, after);
                return true;
            }

            // No change so far has the request's prefix, so the next look can skip them.
            waiting.request.after = Some(page.upto);
        } else if has_expired {
            Answer::Eventual(Err(unreachable_member())).send(env.out, waiting.origin);
            return true;
        }

        self.answer_at = earliest(self.answer_at, Some(waiting.deadline));
        false
    }

    /// The next keys for a request. After a gap, they begin with the oldest change that the feed still has.
    fn page(&self, request: &WatchRequest, keys_max: usize) -> ChangedKeys {
        let oldest = self.oldest_change();
        let mut after = request.after.unwrap_or(self.end);
        // The default position stands for the beginning of the folder's first feed. It has no id, so give it this
        // feed's. In any later feed, the ids differ, and the request finds a gap.
        if self.is_first_of_folder && after == FeedPosition::default() {
            after.feed = self.end.feed;
        }

        let is_same_feed = after.feed == self.end.feed;
        let gap = !is_same_feed || !(oldest..=self.end.changes).contains(&after.changes);
        let start = if gap { FeedPosition { changes: oldest, ..self.end } } else { after };
        let mut page = ChangedKeys { keys: Vec::new(), upto: start, gap, is_last: false };

        let already_read = (start.changes - oldest) as usize;
        for key in self.keys.range(already_read..) {
            if page.keys.len() == keys_max {
                break;
            }
            page.upto.changes += 1;
            if key.starts_with(&request.prefix) && !page.keys.contains(key) {
                page.keys.push(key.clone());
            }
        }

        page.is_last = page.upto == self.end;
        page
    }

    pub(super) fn check_invariants(&self) {
        invariant!(self.keys.len() as u64 <= self.end.changes, "each key in a feed has a position");
        invariant!(self.state != State::Paused || self.keys.is_empty(), "a paused feed is empty");
    }
}

fn unreachable_member() -> RequestError {
    Unavailable::MemberUnreachable.into()
}
