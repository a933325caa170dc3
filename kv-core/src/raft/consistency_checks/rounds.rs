//! The leader's side of the checks: which group and which part of its state is next, and whose answers are missing.
//!
//! A node leads one check at a time, and pauses after each. So its work does not grow with the number or the size of
//! its shards; only the time for a complete comparison does.

use alloc::collections::{BTreeMap, BTreeSet};
use alloc::vec::Vec;

use bytes::Bytes;

use super::compare_digests;
use super::digest::LOG_ENTRIES;
use crate::model::id::{Era, GroupId, Index, NodeId, Replica};
use crate::model::limit::Limit;
use crate::model::message::check::{Check, CheckBody, CheckMessage, Digests, Verdict};
use crate::model::message::raft::Membership;
use crate::model::settings::Settings;
use crate::model::time::{Micros, Mono};
use crate::raft::Group;
use crate::raft::groups::Groups;

/// The size of the part of a shard that one check compares.
pub(super) const PART_BYTES: Limit = Limit { usual: 4 << 20, lowest: 2 << 10 };

/// The pause after a part that is not the last one, in milliseconds.
const PAUSE_MS: Limit = Limit { usual: 1_000, lowest: 100 };

/// The time between two complete comparisons of a group, in milliseconds.
const REST_MS: Limit = Limit { usual: 30_000, lowest: 300 };

/// A group that has not changed since all its replicas agreed rests this many times longer.
const IDLE_RESTS: u64 = 20;

/// How long a check waits for replicas that are behind.
pub(super) const TIMEOUT: Micros = Micros::from_millis(10_000);

/// Messages, each with its receiver.
pub(super) type Messages = Vec<(NodeId, CheckMessage)>;

/// The checks that this node leads.
#[derive(Clone, Debug)]
pub(super) struct Rounds {
    /// Followers have plans too, so that a new leader goes on where the last one was.
    plans: BTreeMap<GroupId, Plan>,
    open: Option<Round>,
    paused_until: Mono,
    last_id: u64,
}

/// The next check of a group.
#[derive(Clone, Debug, Default)]
struct Plan {
    due_at: Mono,
    from: Bytes,
    /// The entry at which the last check was made.
    since: Index,
    /// Whether all replicas have agreed on all parts before `from` at that entry.
    is_unanimous: bool,
}

/// A check that waits for answers.
#[derive(Clone, Debug)]
struct Round {
    group: GroupId,
    era: Era,
    check: Check,
    membership: Membership,
    awaited: BTreeSet<Replica>,
    answers: BTreeMap<Replica, Digests>,
    /// Where the next part begins, once this node has hashed its own.
    next: Option<Bytes>,
    deadline: Mono,
}

impl Rounds {
    /// The ids of the checks follow `last_id`, which must differ for each start of a node.
    pub(super) fn new(last_id: u64) -> Self {
        Self { plans: BTreeMap::new(), open: None, paused_until: Mono(0), last_id }
    }

    /// Begins the check that is most overdue, unless one is open.
    pub(super) fn begin(
        &mut self,
        now: Mono,
        groups: &Groups,
        reachable: &BTreeSet<NodeId>,
        settings: &Settings,
    ) -> Messages {
        if self.open.is_some() || now < self.paused_until {
            return Vec::new();
        }
        let rest = span(settings, REST_MS);
        let mut due_at = |group: &Group| {
            let first = || Plan { due_at: now + rest, ..Plan::default() };
            let plan = self.plans.entry(group.id()).or_insert_with(first);
            let is_idle =
                plan.is_unanimous && plan.from.is_empty() && plan.since == group.log().last().index;
            plan.due_at + Micros(u64::from(is_idle) * (IDLE_RESTS - 1) * rest.0)
        };
        let led = groups.iter().filter(|it| it.is_leader() && !it.membership().is_joint());
        let led = led.filter(|group| group.membership().replicas().nth(1).is_some());
        let due = led.map(|group| (due_at(group), group)).filter(|(at, _)| *at <= now);
        let Some((_, group)) = due.min_by_key(|(at, _)| *at) else { return Vec::new() };
        let (plan, log) = (&self.plans[&group.id()], group.log());
        // No replica can have applied more, and the request travels ahead of later entries.
        let at = log.last().index;
        let since = plan.since.max(log.base().index).max(Index(at.0.saturating_sub(LOG_ENTRIES)));
        self.last_id += 1;
        let (from, bytes) = (plan.from.clone(), settings.limit(PART_BYTES) as u32);
        let membership = group.membership().clone();
        let round = self.open.insert(Round {
            group: group.id(),
            era: group.era(),
            check: Check { id: self.last_id, at, since, from, bytes },
            awaited: membership.replicas().filter(|it| reachable.contains(&it.node)).collect(),
            membership,
            answers: BTreeMap::new(),
            next: None,
            deadline: now + TIMEOUT,
        });
        let ask = round.message(CheckBody::Ask(round.check.clone()));
        round.awaited.iter().map(|replica| (replica.node, ask.clone())).collect()
    }

    /// Makes a group due at once. With `from`, that part is compared next.
    pub(super) fn on_request(&mut self, now: Mono, group: GroupId, from: Option<Bytes>) {
        let plan =
            self.plans.entry(group).or_insert_with(|| Plan { due_at: now, ..Plan::default() });
        (plan.due_at, plan.is_unanimous) = (plan.due_at.min(now), false);
        if let Some(from) = from {
            plan.from = from;
        }
    }

    /// Notes a check that another node leads.
    pub(super) fn follow(&mut self, now: Mono, group: GroupId, check: &Check, settings: &Settings) {
        let due_at = now + span(settings, if check.from.is_empty() { REST_MS } else { PAUSE_MS });
        let (from, since) = (check.from.clone(), check.at);
        self.plans.insert(group, Plan { due_at, from, since, is_unanimous: false });
    }

    /// Notes where this node's own part of a check has ended.
    pub(super) fn set_next(&mut self, id: u64, next: Bytes) {
        if let Some(round) = self.open.as_mut().filter(|round| round.check.id == id) {
            round.next = Some(next);
        }
    }

    pub(super) fn on_answer(&mut self, from: Replica, id: u64, digests: Option<Digests>) {
        if let Some(round) = self.open.as_mut().filter(|round| round.check.id == id)
            && round.awaited.remove(&from)
        {
            round.answers.extend(digests.map(|digests| (from, digests)));
        }
    }

    /// Ends the open check if no answer is missing or its time is up, and returns the verdicts.
    pub(super) fn end(&mut self, now: Mono, settings: &Settings) -> Messages {
        let is_over = |round: &mut Round| round.awaited.is_empty() || round.deadline <= now;
        let Some(round) = self.open.take_if(is_over) else { return Vec::new() };
        let verdicts = compare_digests::verdicts(&round.membership, &round.answers);
        let agreeing = verdicts.iter().filter(|(_, verdict)| *verdict == Verdict::Agrees).count();
        let Check { id, at, from, .. } = &round.check;
        let plan = self.plans.entry(round.group).or_default();
        plan.is_unanimous = agreeing == round.membership.replicas().count()
            && (from.is_empty() || plan.is_unanimous && plan.since == *at);
        plan.since = *at;
        plan.from = round.next.clone().filter(|_| agreeing > 0).unwrap_or_else(|| from.clone());
        plan.due_at = now + span(settings, if plan.from.is_empty() { REST_MS } else { PAUSE_MS });
        if round.next.as_ref().is_none_or(|next| !next.is_empty()) {
            self.paused_until = now + span(settings, PAUSE_MS);
        }
        let message = |verdict| round.message(CheckBody::Verdict { id: *id, verdict });
        verdicts.into_iter().map(|(replica, verdict)| (replica.node, message(verdict))).collect()
    }
}

impl Round {
    fn message(&self, body: CheckBody) -> CheckMessage {
        CheckMessage { group: self.group, era: self.era, body }
    }
}

fn span(settings: &Settings, millis: Limit) -> Micros {
    Micros::from_millis(settings.limit(millis) as u64)
}
