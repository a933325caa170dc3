//! The feeds that a watch of `eventual` follows: whom to ask, how far it has come, and whether that is enough.
//!
//! Each member has a *feed*, which lists the keys that have changed on it. [`Feeds`] keeps one request open to each
//! member, and a *cursor* with the position in each feed. Its caller, `EventualWatch`, reads and reports the keys.
//! A member's answer is a *page* of its feed. A member is *silent* if the last request to it has failed.
//!
//! An acknowledged write is in the feeds of W owners. So a watch hears of every such write while fewer than W owners of
//! each partition are missing; it is then *in touch*. If W is less than half of the owners, a majority of feeds is
//! accepted instead. Otherwise, with W = 1, no member could ever stop without ending the watch.
//!
//! A feed has a *gap* if its member has lost changes in a restart. The other owners list the same changes, so their
//! feeds *cover* the gap once they have been read to their ends.
//!
//! The feeds are also read to their ends in a *round*, before the watch gives its client a sign of life. Only a request
//! that was sent after the gap was found, or after the round began, can show that a feed has been read to its end.
//!
//! A watch ends with `End::Missed` if changes may be lost for good. It ends with `End::OUT_OF_TOUCH` if this node does
//! not hear from enough members, so that the client may have more luck at another node.

use alloc::boxed::Box;
use alloc::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;

use super::{End, Env, NO_DELAY, RETRY_PAUSE, Slot, Step};
use crate::model::id::{NodeId, PartitionId};
use crate::model::request::eventual::EventualRequest;
use crate::model::request::eventual::watch::{ChangedKeys, Cursor, FeedPosition, WatchRequest};
use crate::model::ring::quorums::CountedOwners;
use crate::model::settings::Setting;
use crate::model::time::{Micros, Mono};
use crate::primitives::injected_bugs::{Bug, is_injected};

/// How far a watch has read the feed of each member.
#[derive(Clone, Debug)]
pub(super) struct Feeds {
    prefix: Bytes,
    /// The position in each feed. All changes before it were reported to the client.
    cursor: Cursor,
    members: BTreeMap<NodeId, Member>,
    /// The members whose last request has failed.
    silent: BTreeSet<NodeId>,
    /// The members whose feeds have yet to be read to their ends in this round.
    unread_in_round: BTreeSet<NodeId>,
    /// Whether the client has received a position that includes the first answer of each member that is not silent.
    /// Until then, ending the watch could leave the client where it began; see `check_in_touch`.
    has_progressed: bool,
}

/// The state of the requests to one member.
#[derive(Clone, Copy, Debug)]
struct Member {
    state: State,
    asked_at: Mono,
    /// The latest time at which the member is known to have been reachable, with nothing more to report.
    heard_at: Mono,
    /// Like `heard_at`, but this also advances while the watch works through a backlog of the member's keys.
    active_at: Mono,
    /// Whether the latest request can show that the feed was read to its end. It cannot if it was sent before the
    /// latest gap or change of the layout was found, or before the round began.
    can_request_show_end: bool,
    /// Whether the client has been told of any page from this member. This serves `Feeds::has_progressed`.
    has_reported_page: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    /// The member has no open request.
    Idle,
    /// The member was asked to answer at once.
    AskedAtOnce,
    /// The member was asked to answer when a key changes.
    AskedToWait,
    /// The member has answered, and the keys in its answer are yet to be reported.
    Answered,
}

impl Member {
    fn new(now: Mono) -> Self {
        Self {
            state: State::Idle,
            asked_at: now,
            heard_at: now,
            active_at: now,
            can_request_show_end: true,
            has_reported_page: false,
        }
    }
}

impl Feeds {
    pub(super) fn new(prefix: Bytes, cursor: Cursor) -> Self {
        Self {
            prefix,
            cursor,
            members: BTreeMap::new(),
            silent: BTreeSet::new(),
            unread_in_round: BTreeSet::new(),
            has_progressed: false,
        }
    }

    // Asking the members, and taking in their answers.

    pub(super) fn cursor(&self) -> &Cursor {
        &self.cursor
    }

    /// Checks that the first answers of the members are enough to begin. `found` is the cursor after those answers. A
    /// new watch (`begins_now`) begins there, and a watch that continues keeps the cursor of its client.
    pub(super) fn begin(
        &mut self,
        env: &Env<'_>,
        found: &Cursor,
        begins_now: bool,
    ) -> Result<(), End> {
        if !can_do_without(env, &self.silent) {
            return Err(End::OUT_OF_TOUCH);
        }
        if !found.is_complete(env.layout, &self.silent) {
            // A new watch cannot have missed anything. It only lacks answers.
            return Err(if begins_now { End::OUT_OF_TOUCH } else { End::Missed });
        }

        if begins_now {
            self.cursor.clone_from(found);
        }
        Ok(())
    }

    /// The step that asks a member for its changes. A silent member is asked after a pause.
    pub(super) fn request<E>(
        &self,
        member: NodeId,
        after: Option<FeedPosition>,
        wait: Micros,
    ) -> Step<E> {
        let request = WatchRequest { member, prefix: self.prefix.clone(), after, wait };
        let pause = if self.silent.contains(&member) { RETRY_PAUSE } else { NO_DELAY };
        Step::Ask(Slot::Changes(member.0), Box::new(EventualRequest::Watch(request).into()), pause)
    }

    /// Asks each member that has no open request. Normally, the member may wait for a change before it answers. If its
    /// feed must be read to the end, it is asked to answer at once, and that request replaces one that is waiting.
    pub(super) fn ask<E>(&mut self, env: &Env<'_>, steps: &mut VecDeque<Step<E>>) {
        if self.cursor.is_behind(env.layout) {
            self.follow_layout(env);
        }

        // Members that have left are no longer asked.
        for (id, _) in self.members.extract_if(.., |id, _| !env.layout.members.contains_key(id)) {
            steps.push_back(Step::Cancel(Slot::Changes(id.0)));
        }

        // `may_cover_gap(id)` says whether a gap still needs that member's feed to be read to its end.
        let may_cover_gap = self.cursor.needed_now();
        let longest_wait = env.settings.span(Setting::ElectionTimeoutMs);
        for &id in env.layout.members.keys() {
            let member = self.members.entry(id).or_insert_with(|| Member::new(env.now));
            let is_urgent = may_cover_gap(id) || self.unread_in_round.contains(&id);
            let state = match member.state {
                // The member's wait is over, so its answer is under way. Do not replace that request: on a slow link,
                // the watch could lose touch before the answer to a new one arrives.
                State::AskedToWait if member.asked_at + longest_wait < env.now => continue,
                State::Idle | State::AskedToWait if is_urgent => State::AskedAtOnce,
                State::Idle => State::AskedToWait,
                // An open request stays open, and a member whose keys are yet to be reported is not asked for more.
                _ => continue,
            };

            member.state = state;
            member.asked_at = env.now;
            member.can_request_show_end = true;
            let wait = if is_urgent { NO_DELAY } else { longest_wait };
            steps.push_back(self.request(id, Some(self.cursor.position(id)), wait));
        }
    }

    pub(super) fn on_answer(&mut self, id: NodeId) {
        self.silent.remove(&id);
        self.members.entry(id).and_modify(|member| member.state = State::Answered);
    }

    pub(super) fn on_failure(&mut self, id: NodeId) {
        self.silent.insert(id);
        self.members.entry(id).and_modify(|member| member.state = State::Idle);
    }

    /// Moves the cursor past an answer whose keys have been reported. Fails if the watch may now have missed a change.
    pub(super) fn advance(
        &mut self,
        env: &Env<'_>,
        id: NodeId,
        mut page: ChangedKeys,
    ) -> Result<(), End> {
        // The member may have left the cluster while its page waited to be reported.
        let Some(member) = self.members.get_mut(&id) else { return Ok(()) };

        // An answer shows that the member was reachable soon after the request, but not that it still is. The answer
        // may have arrived after the link was cut, or a slow disk may have held up its keys.
        // So an answer counts as a sign of the member only up to `proof_lasts` after the request. Each page moves
        // `active_at` on by that much, but only the last page of the feed moves `heard_at`.
        let proof_lasts = Micros(env.settings.span(Setting::ElectionTimeoutMs).0 / 2);
        member.state = State::Idle;
        member.has_reported_page = true;
        member.active_at = env.now.min(member.asked_at.max(member.active_at) + proof_lasts);
        if page.is_last {
            member.heard_at = env.now.min(member.asked_at + proof_lasts);
        }

        // The answer to an outdated request does not show that the feed has been read to its end.
        page.is_last &= member.can_request_show_end;
        if page.is_last {
            self.unread_in_round.remove(&id);
        }

        // If the page shows a new gap, only requests that are sent from now on can cover it.
        if self.cursor.needs_cover(id, &page) {
            self.mark_requests_outdated();
        }
        self.cursor.advance(id, &page);
        self.follow_layout(env);

        if self.cursor.is_complete(env.layout, &self.silent) {
            Ok(())
        } else if can_do_without(env, &self.silent) {
            Err(End::Missed)
        } else {
            // Another node may reach the members that cover the gap.
            Err(End::OUT_OF_TOUCH)
        }
    }

    // Whether the watch is still in touch.

    /// Treats the members whose answers wait to be reported as just heard from. Such a member is not asked again
    /// meanwhile, so it would otherwise seem unreachable. The watch calls this while large values slow it down.
    pub(super) fn excuse_answered(&mut self, now: Mono) {
        for member in self.members_with_unreported_keys() {
            member.asked_at = now;
            member.heard_at = now;
            member.active_at = now;
        }
    }

    /// Like [`Self::excuse_answered`], for a watch that has many keys to report, but advances only `active_at`. On a
    /// node that is much slower than the others, [`Self::check_in_touch`] ignores that time, and the watch still ends.
    pub(super) fn note_backlog(&mut self, now: Mono) {
        for member in self.members_with_unreported_keys() {
            member.active_at = now;
        }
    }

    /// Notes that the client gets a change, and with it the cursor. This may set `has_progressed`.
    pub(super) fn on_change_reported(&mut self) {
        let is_reported_or_silent =
            |(id, member): (&NodeId, &Member)| member.has_reported_page || self.silent.contains(id);
        self.has_progressed = self.has_progressed || self.members.iter().all(is_reported_or_silent);
    }

    fn members_with_unreported_keys(&mut self) -> impl Iterator<Item = &mut Member> {
        self.members.values_mut().filter(|member| member.state == State::Answered)
    }

    /// Fails if the watch is out of touch, because too many members have not been heard from for the grace period.
    /// Returns when to check again.
    pub(super) fn check_in_touch(&self, env: &Env<'_>) -> Result<Option<Mono>, End> {
        // On a node that is slower than the others, a backlog is no excuse: the watch ends, so that the client goes to
        // a faster node. But the client may know no other node, and would then reconnect here again and again without
        // getting anywhere. So this applies only once the client has a later position.
        let is_slow = env.is_slower_than_others && self.has_progressed;
        let grace_period = env.settings.watch_grace_period();
        let deadline_of = |member: &Member| {
            let since = if is_slow { member.heard_at } else { member.active_at };
            since + grace_period
        };

        let overdue = self.members.iter().filter(|(_, member)| deadline_of(member) <= env.now);
        let unheard = overdue.map(|(id, _)| *id).collect();
        if !can_do_without(env, &unheard) {
            return Err(End::OUT_OF_TOUCH);
        }

        Ok(self.members.values().map(deadline_of).filter(|deadline| env.now < *deadline).min())
    }

    // Reading the feeds to their ends.

    /// Begins a round, in which the feeds are read to their ends before a sign of life.
    pub(super) fn begin_round(&mut self, env: &Env<'_>) {
        self.unread_in_round = env.layout.members.keys().copied().collect();
        self.mark_requests_outdated();
    }

    /// Whether every write that was acknowledged before the round began was reported.
    pub(super) fn has_finished_round(&self, env: &Env<'_>) -> bool {
        can_do_without(env, &self.unread_in_round)
    }

    /// Brings the cursor up to date with the layout. After partitions have moved, other feeds must cover its gaps anew.
    fn follow_layout(&mut self, env: &Env<'_>) {
        if self.cursor.is_behind(env.layout) {
            self.mark_requests_outdated();
        }
        self.cursor.forget_covered_gaps(env.layout);
    }

    /// Marks all requests so far as too old to show that a feed has been read to its end.
    fn mark_requests_outdated(&mut self) {
        for member in self.members.values_mut() {
            member.can_request_show_end = false;
        }
    }
}

/// Whether the watch can do without the feeds of the `missing` members, for every partition.
fn can_do_without(env: &Env<'_>, missing: &BTreeSet<NodeId>) -> bool {
    if missing.is_empty() || is_injected(Bug::SilentFeedsIgnored) {
        return true;
    }

    let has_enough = |owners: &[NodeId], replicas: u64| {
        let write_quorum = env.settings.quorum(Setting::WriteQuorum).among(replicas) as usize;
        let missing_owners = owners.iter().filter(|owner| missing.contains(owner)).count();
        // With 3 owners, 2 missing ones are too many if W is 1 or 2, and 3 if W is 3.
        let too_many = write_quorum.clamp(owners.len().div_ceil(2), owners.len());
        missing_owners < too_many
    };

    (0..env.layout.ring.partitions()).all(|partition| {
        let CountedOwners { readers, others, replicas, replicas_before, .. } =
            env.layout.counted_owners(PartitionId(partition));
        has_enough(&readers, replicas_before)
            && (others.is_empty() || has_enough(&others, replicas))
    })
}
